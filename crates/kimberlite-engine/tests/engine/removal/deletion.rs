//! Deleting streams, explicitly and by policy.

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::ErrorCode::{
    InvalidArgument, LimitExceeded, Removed, Retained, StreamNotFound,
};
use kimberlite_wire::*;

use super::requests::{as_r, blockers, reopened};
use super::site::*;
use crate::follow_wakeups::Sleeper;
use crate::state::{names, on, segments_only};
use crate::support::*;

fn set_deleting(site: &Site, request: SetPolicyRequest) -> Result<(), Error> {
    site.call(Tagged::from(Request::SetPolicy(request)).with(tag::DELETE_EMPTY, true)).map(drop)
}

fn streams(site: &Site) -> String {
    site.text("SELECT group_concat(name, ' ') FROM _streams")
}

/// Events, holds and locks prevent a deletion, and only the stream's tenant learns of it.
#[test]
fn only_unprotected_empty_streams_are_deleted() {
    let site = Site::new(1);
    let [cart, locked] = ["cart", "locked"].map(|name| site.stream(name));
    site.visit(cart, "a b");
    let past = site.engine.position();
    for subject in ["a", "b"] {
        assert_eq!(code(site.delete_stream(cart)), InvalidArgument);
        site.erase(of_subject(subject)).unwrap();
    }
    for (stream_id, subject) in [(cart, ""), (cart, "c"), (0, "")] {
        site.hold(stream_id, subject);
        assert_eq!(code(site.delete_stream(cart)), Retained);
        site.release();
    }
    for stream_id in [cart, locked] {
        let locked = stream_id == locked;
        site.policy(SetPolicyRequest {
            stream_id,
            keep_for_ms: HOUR_MS,
            locked,
            ..expiring("", 0)
        });
        assert_eq!(code(site.delete_stream(stream_id)), Retained);
    }
    site.pass_hours(2);
    site.hold(0, "somebody");
    assert_eq!([site.delete_stream(cart), site.delete_stream(cart)], [Ok(true), Ok(false)]);
    assert_eq!(site.text("SELECT group_concat(coalesce(stream, '?')) FROM _policies"), "locked");
    assert_eq!(site.text("SELECT group_concat(stream) FROM _removals"), "cart,cart,cart");
    assert_eq!(site.audited().iter().filter(|r| r["deleted"][0]["name"] == "cart").count(), 1);
    for id in [0, u64::MAX, site.id_of("_audit").unwrap(), site.id_of("_ledger").unwrap()] {
        assert_eq!(code(site.delete_stream(id)), StreamNotFound);
    }
    site.create_tenant(2).unwrap();
    let other = client(&site.engine, "other", 2, Role::Admin);
    let other = Client { caller: other.caller.allowing_removal(true).into(), ..other };
    assert_eq!([cart, locked].map(|id| code(other.delete_stream(id))), [StreamNotFound; 2]);

    site.visit(site.stream("CART"), "new");
    assert_eq!(code(site.append(cart, &[b"stale"])), StreamNotFound);
    assert_eq!(site.texts("cart"), "<new>");
    assert!(site.query_at("SELECT * FROM cart", AtKind::Position, past).is_err());
}

/// Only `delete_empty` deletes, never a new or held stream, and the setting survives a restart.
#[test]
fn policies_delete_the_streams_that_they_empty() {
    let site = Site::new(1);
    assert_eq!(code(set_deleting(&site, expiring("c", 0))), InvalidArgument);
    site.policy(expiring("", 1));
    set_deleting(&site, expiring("c", 1)).unwrap();
    let [plain, old, busy, held, _] =
        ["plain", "c-old", "c-busy", "c-held", "c-unused"].map(|name| site.stream(name));
    [plain, old, busy, held].into_iter().for_each(|stream| site.visit(stream, "a"));
    site.hold(held, "somebody");
    site.pass_hours(25);
    site.visit(busy, "b");
    site.stream("c-new");
    call!(site, Expire, ExpireRequest { dry_run: true, deleted_tenant: 0 }).unwrap();
    assert_eq!(site.count("SELECT count(*) FROM _streams"), 6);
    for site in reopened(&site) {
        block_on(site.engine.run_expiry()).unwrap();
        assert_eq!(streams(&site), "plain c-busy c-held c-new");
        site.release();
        block_on(site.engine.run_expiry()).unwrap();
        assert_eq!(streams(&site), "plain c-busy c-new");
        site.policy(expiring("c", 1));
        site.pass_hours(2);
        assert_eq!(site.expire().unwrap().expired, 1);
        assert_eq!(streams(&site), "plain c-busy c-new");
    }
}

/// A deletion breaks no view, and a broader policy does not discard a stream's own `keep_for`.
#[test]
fn views_and_own_periods_keep_empty_streams() {
    let site = Site::new(1);
    let [viewed, kept, own, _] = ["Viewed", "kept", "own", "plain"].map(|name| site.stream(name));
    site.set_view("report", "SELECT id FROM viewed", "").unwrap();
    let keeping = |stream_id, hours| SetPolicyRequest {
        stream_id,
        keep_for_ms: HOUR_MS,
        ..expiring("", hours)
    };
    site.policy(keeping(kept, 0));
    set_deleting(&site, keeping(own, 1)).unwrap();
    set_deleting(&site, expiring("", 1)).unwrap();
    site.pass_hours(2);
    for dry_run in [true, false] {
        let request = Request::Expire(ExpireRequest { dry_run, deleted_tenant: 0 });
        assert_eq!(site.call(request).unwrap().tags.get(tag::DELETED_STREAMS), Some(2));
    }
    assert_eq!(streams(&site), "Viewed kept");
    assert_eq!(code(site.delete_stream(viewed)), InvalidArgument);
    site.set_view("report", "SELECT 1 AS id", "").unwrap();
    assert_eq!([viewed, kept].map(|id| site.delete_stream(id)), [Ok(true), Ok(true)]);
}

/// An emptied stream does not count toward the limit until it has events again.
#[test]
fn emptied_streams_make_room() {
    let site = Site::new(1);
    let [a, b, c] = ["a", "b", "c"].map(|name| site.stream(name));
    [a, b, c].into_iter().for_each(|stream| site.visit(stream, "x"));
    site.policy(expiring("", 1));
    site.pass_hours(2);
    site.expire().unwrap();
    site.visit(a, "y z");
    site.delete_stream(b).unwrap();
    site.compact();
    site.engine.close();
    for disk in [site.disk.duplicate(), segments_only(&site.disk)] {
        let options =
            EngineOptions { streams_per_tenant: 2, clock: site.clock.clone(), ..on(&disk) };
        let user = officer(Engine::open(options).unwrap());
        let last = user.stream("d");
        assert_eq!(code(user.create_stream("e", DataClass::Phi)), LimitExceeded);
        user.delete_stream(last).unwrap();
        assert!(user.stream("e") > last);
    }
}

/// Compaction still finds the bytes after a restart, and completes the request that kept them.
#[test]
fn the_bytes_of_deleted_streams_leave_the_files() {
    let site = Site::new(1);
    let [cart, other] = ["cart", "other"].map(|name| site.stream(name));
    (0..6).for_each(|_| site.write(cart, &[event("a", &"secret".repeat(5_000))]));
    site.visit(other, "b");
    set_deleting(&site, SetPolicyRequest { keep_for_ms: HOUR_MS, ..expiring("cart", 1) }).unwrap();
    assert_eq!(site.erase(as_r(of_subject("a"))).unwrap().kept, 6);
    site.pass_hours(2);
    site.expire().unwrap();
    site.engine.close();
    for site in [site.disk.duplicate(), segments_only(&site.disk)].map(|disk| site.on(disk)) {
        assert!(site.stores("secret") && blockers(&site) == "member");
        for site in reopened(&site) {
            site.compact();
            assert!(!site.stores("secret") && site.engine.is_complete());
            assert_eq!([streams(&site), blockers(&site)], ["other", "complete"]);
            site.sign().and_then(|_| site.proven(other, 0)).unwrap();
            site.create_tenant(2).unwrap();
            site.delete_tenant(2).unwrap();
            let purged = call!(site, Expire, ExpireRequest { deleted_tenant: 2, dry_run: true });
            assert_eq!(purged.unwrap().expired, 0);
        }
    }
}

/// Subscriptions to the stream end. Those to all streams fail only if they have missed its events.
#[test]
fn subscribers_learn_of_a_deletion() {
    let site = Site::new(1);
    let cart = site.stream("cart");
    let position = site.append(cart, &[b"a", b"b"]).unwrap().position;
    let follow = |site: &Site, request| Sleeper::open(site, Request::Follow(request));
    let mut single = follow(&site, FollowRequest { stream_id: cart, ..Default::default() });
    single.visit_runs(|_| {}).unwrap();
    set_deleting(&site, expiring("", 1)).unwrap();
    site.pass_hours(2);
    site.expire().unwrap();
    assert!(single.is_woken());
    assert_eq!(single.visit_runs(|_| {}), Err(StreamNotFound));
    for site in reopened(&site) {
        let from = |offset| FollowRequest {
            from: Place { position, stream_id: cart, offset },
            ..Default::default()
        };
        let filter = EventFilter::default().stream_prefix("other");
        for (request, expected) in [
            (FollowRequest::default(), Err(Removed)),
            (from(1), Err(Removed)),
            (from(2), Ok(())),
            (FollowRequest { filter, ..from(1) }, Ok(())),
        ] {
            assert_eq!(follow(&site, request).visit_runs(|_| {}), expected);
        }
        assert_eq!(Sleeper::open(&site, skipping_expired(from(1))).visit_runs(|_| {}), Ok(()));
    }
}

/// The newest checkpoint has less than two bytes for each further deleted stream.
#[test]
fn checkpoints_forget_deleted_streams() {
    // A difference of 256 leaves equally many hashes in the incomplete tile of the ledger.
    let [few, many] = [10, 266].map(|count| {
        let site = Site::new(1);
        set_deleting(&site, expiring("", 1)).unwrap();
        (0..count).for_each(|number| site.visit(site.stream(&format!("cart-{number}")), "a"));
        site.sign().unwrap();
        site.pass_hours(2);
        assert_eq!(site.expire().unwrap().expired, count);
        site.compact();
        site.engine.close();
        site.disk.content(names(&site.disk, "state-").last().unwrap()).unwrap().len()
    });
    assert!(many < few + 512, "{few} and {many} bytes");
}

/// A stream's policy and erased ids pass to each later stream with its name, across restarts.
#[test]
fn a_recreated_stream_keeps_its_policy_and_erased_ids() {
    use super::stale_writes::{message, write};
    let site = Site::new(1);
    let first = site.stream("chart");
    site.policy(SetPolicyRequest { stream_id: first, ..expiring("", 2) });
    write(&site, &[first], &[message("a")], None).unwrap();
    site.erase(of_subject("a")).unwrap();
    site.delete_stream(first).unwrap();
    site.delete_stream(site.stream("Chart")).unwrap();
    for site in reopened(&site) {
        let [chart, other] = ["CHART", "other"].map(|name| site.stream(name));
        assert_eq!(site.text("SELECT group_concat(stream) FROM _policies"), "CHART");
        assert_eq!(write(&site, &[chart], &[message("a")], None), Err(ErrorCode::EventIdConflict));
        assert_eq!(write(&site, &[chart, other], &["b", "a"].map(message), None), Ok(vec![0, 0]));
    }
}

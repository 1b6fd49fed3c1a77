//! Which events an erasure selects, and what its receipt says.

use std::task::{Context, Waker};

use bytes::Bytes;
use kimberlite_engine::RemovalSettings;
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use super::site::*;
use crate::support::*;

#[test]
fn invalid_requests_erase_nothing() {
    use ErrorCode::{InvalidArgument, OffsetOutOfRange, PermissionDenied, StreamNotFound};
    let site = Site::new(1);
    let stream_id = site.packed_stream("s");
    site.visit(stream_id, "a");
    site.create_tenant(2).unwrap();
    let foreign = client(&site.engine, "other", 2, Role::Writer).stream("s");
    for (request, expected) in [
        (of_subject(""), InvalidArgument),
        (EraseRequest { prefix: "s".into(), ..of_subject("") }, InvalidArgument),
        (EraseRequest { prefix: "s".into(), stream_id, ..of_subject("a") }, InvalidArgument),
        (EraseRequest { offsets: vec![0], ..of_subject("a") }, InvalidArgument),
        (EraseRequest { reference: "a".into(), ..of_subject("a") }, InvalidArgument),
        (EraseRequest { reference: String::new(), ..of_subject("a") }, InvalidArgument),
        (at_offsets(stream_id, &[0, u64::MAX]), OffsetOutOfRange),
        (at_offsets(foreign, &[]), StreamNotFound),
        (at_offsets(site.id_of("_audit").unwrap(), &[]), StreamNotFound),
        (at_offsets(site.id_of("_ledger").unwrap(), &[]), StreamNotFound),
    ] {
        assert_eq!(code(site.erase(request.clone())), expected, "{request:?}");
    }
    let forged = EventBatch::from_events([event("a", "").event_type(attributes::ERASED_TYPE)]);
    assert_eq!(code(site.append_with(stream_id, ANY, &forged.unwrap(), NO_KEY)), InvalidArgument);
    assert_eq!(code(root(&site.engine).erase(of_subject("a"))), PermissionDenied);
    site.engine.configure_removal(RemovalSettings::default()).unwrap();
    assert_eq!(code(site.erase(of_subject("a"))), PermissionDenied);
    assert_eq!(code(site.expire()), PermissionDenied);
    assert_eq!(code(call!(site, SetPolicy, expiring("", 1))), PermissionDenied);
    assert_eq!((site.texts("s"), site.engine.last_removal()), ("<a>".into(), 0));
}

/// Subjects match byte for byte. A repeat erases what was kept, and its receipt is provable.
#[test]
fn receipts_accumulate() {
    let site = Site::new(1);
    for name in ["free", "held", "young"] {
        site.visit(site.create_stream(name, DataClass::Phi).unwrap().stream_id, "p7 P7 p70");
    }
    for sql in ["subject = 'p7'", "subject = 'p70'", "text LIKE 'p7'"] {
        site.query(&format!("SELECT data FROM free WHERE {sql}")).unwrap();
    }
    let accesses = |subject| {
        site.count(&format!("SELECT sum(events) FROM _access WHERE subject = '{subject}'"))
    };
    assert!(accesses("p7") > 0);
    site.hold(site.id_of("held").unwrap(), "");
    site.policy(SetPolicyRequest { keep_for_ms: HOUR_MS, ..expiring("young", 0) });
    let first = site.erase(of_subject("p7")).unwrap();
    assert_eq!(
        (first.erased, first.kept, first.kept_ranges.len(), first.audit_records),
        (1, 2, 2, 2)
    );
    site.release();
    site.pass_hours(1);
    let second = site.erase(of_subject("p7")).unwrap();
    assert_eq!(
        (second.erased, second.erased_earlier, second.kept, second.audit_records),
        (3, 1, 0, 2)
    );
    assert_eq!((accesses("p7"), accesses("p70") > 0), (0, true));
    assert_eq!(site.texts("_events"), "-<P7><p70>".repeat(3));
    let past = site.query_at("SELECT data FROM free LIMIT 1", AtKind::Position, first.position);
    assert_eq!(past.unwrap().rows, [[Value::Null]]);
    let proven = site.proven(second.audit_stream_id, second.audit_offset).unwrap();
    let record: serde_json::Value = serde_json::from_slice(&proven.data).unwrap();
    assert!(record["event"] == "erasure_completed" && record["erased"] == 3, "{record}");
    let last = site.engine.last_removal();
    assert_eq!(
        (site.erase(of_subject("p7")).unwrap().erased, site.engine.last_removal()),
        (3, last)
    );
    let sql = format!("SELECT count(*) FROM _removals WHERE position > {}", second.position);
    assert_eq!(client(&site.engine, "model", 1, Role::Reader).count(&sql), 2);
}

/// Many ranges take several entries, pages of records and loads of `_removals`.
#[test] // slow
fn large_erasures_are_bounded() {
    let site = Site::new(1);
    site.policy(SetPolicyRequest { pack_blocks: true, ..Default::default() });
    for number in 0..70 {
        site.visit(site.stream(&format!("s{number}")), &["a b"; 500].join(" "));
    }
    site.visit(site.stream("outside"), "a");
    let done = site.erase(EraseRequest { prefix: "S".into(), ..of_subject("a") }).unwrap();
    assert_eq!(
        (done.erased, done.ranges.len() as u64, done.truncated),
        (35_000, limit::REMOVAL_RANGES, true)
    );
    assert_eq!(site.count("SELECT count(*) FROM _removals"), 35_000);
    assert_eq!(site.count("SELECT count(*) FROM _events WHERE type = 'kimberlite.erased'"), 35_000);
    let (mut after, mut pages) = (0, Vec::new());
    while let page @ [.., last] = &site.engine.removal_records(after).unwrap()[..] {
        after = last.position;
        pages.push(page.len());
    }
    assert!(pages.len() > 2 && pages.iter().sum::<usize>() == 72, "{pages:?}");
}

/// Starts a call, and makes a change right after the entry from which the call searches. `None` if
/// the call ran ahead.
fn overtaken(site: &Site, request: Request, change: impl FnOnce()) -> Option<Response> {
    let (position, mut call) = (site.engine.position(), site.start(request, Bytes::new()));
    let is_waiting = call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
    block_on(site.engine.probe()).unwrap();
    (is_waiting && site.engine.position() == position + 1).then(|| {
        change();
        block_on(call).unwrap().body
    })
}

#[test]
fn concurrent_changes_restart_the_search() {
    let prepared = || {
        let site = Site::new(1);
        let stream = site.stream("s");
        site.visit(stream, "a");
        site.policy(SetPolicyRequest { whole_stream: true, ..expiring("", 1) });
        site.pass_hours(1);
        (site, stream)
    };
    let (erase, expire) = (Request::Erase(of_subject("a")), Request::Expire(Default::default()));
    for (request, holds) in [(&erase, true), (&expire, true), (&expire, false)] {
        wait_until("a change overtakes the call", || {
            let (site, stream) = prepared();
            let change = || if holds { site.hold(0, "a") } else { site.visit(stream, "b") };
            let response = overtaken(&site, request.clone(), change);
            response.inspect(|r| assert!(site.texts("s").starts_with("<a>"), "{r:?}")).is_some()
        });
    }
}

/// The maintenance thread compacts after half of the allowed time.
#[test]
fn compaction_is_scheduled_and_reported() {
    let site = Site::new(1);
    site.visit(site.stream("s"), "a");
    site.engine.configure_removal(RemovalSettings { enabled: true, ..Default::default() }).unwrap();
    let request = RemovalStatusRequest { reference: of_subject("a").reference, compact: false };
    let status = || call!(site, RemovalStatus, request.clone()).map(|s| s.members[0].is_removed);
    assert_eq!(code(status()), ErrorCode::InvalidArgument);
    site.erase(of_subject("a")).unwrap();
    site.pass_hours(11);
    wait_until("the removal is noticed", || !site.engine.removal_stats().pending_for.is_zero());
    assert!(status() == Ok(false) && site.stores("<a>") && !site.engine.removal_stats().is_overdue);
    site.pass_hours(1);
    wait_until("the compaction", || status() == Ok(true));
    assert!(!site.stores("<a>"));
}

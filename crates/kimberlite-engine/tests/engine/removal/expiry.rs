//! Policies, the safeguards of automatic expiry, and deleted tenants.

use kimberlite_wire::*;

use super::site::*;
use crate::state::segments_only;
use crate::support::*;

fn daily_pass(site: &Site, hours: u64) -> String {
    site.pass_hours(hours);
    block_on(site.engine.run_expiry()).unwrap();
    site.texts("_events")
}

/// The most specific expiry period and the longest retention period apply.
#[test]
fn policies_combine() {
    let site = Site::new(1);
    let streams = ["plain", "slow", "kept", "cart"].map(|name| site.stream(name));
    streams.iter().for_each(|stream| site.visit(*stream, "old"));
    site.pass_hours(5);
    site.visit(streams[3], "new");
    assert_eq!(site.policy(SetPolicyRequest { dry_run: true, ..expiring("", 2) }).expiring, 4);
    site.policy(expiring("", 2));
    site.policy(expiring("SL", 6));
    site.policy(SetPolicyRequest { keep_for_ms: 6 * HOUR_MS, locked: true, ..expiring("k", 0) });
    site.policy(SetPolicyRequest { preserve_keep_for: true, ..expiring("k", 1) });
    site.policy(SetPolicyRequest { whole_stream: true, ..expiring("cart", 2) });
    for (name, from_position) in [("behind", 0), ("current", constant::FROM_NOW)] {
        let claim =
            ClaimReaderRequest { name: name.into(), owner: 1, from_position, ..Default::default() };
        call!(site, ClaimReader, claim).unwrap();
    }
    for dry_run in [true, false] {
        let done = call!(site, Expire, ExpireRequest { dry_run, deleted_tenant: 0 }).unwrap();
        assert_eq!((done.expired, done.kept, done.readers), (1, 1, vec!["behind".to_string()]));
        assert_eq!(done.bytes, site.info(streams[0]).unwrap().data_bytes);
    }
    let first_offsets = || site.text("SELECT group_concat(first_offset) FROM _streams");
    assert_eq!(first_offsets(), "1,0,0,0");
    site.pass_hours(2);
    assert_eq!((site.expire().unwrap().expired, first_offsets()), (4, "1,1,1,2".into()));
}

/// Setting a policy, or removing a more lenient one, takes effect a day later, across restarts.
#[test]
fn changes_wait_a_day() {
    let site = Site::new(1);
    ["a", "b"].into_iter().for_each(|name| site.visit(site.stream(name), name));
    site.policy(expiring("", 1));
    site.policy(expiring("b", 1_000));
    site.engine.close();
    let site = site.on(site.disk.restart());
    assert_eq!([daily_pass(&site, 23), daily_pass(&site, 1)], ["<a><b>", "<b>"]);
    site.policy(expiring("b", 0));
    assert_eq!([daily_pass(&site, 23), daily_pass(&site, 1)], ["<b>", ""]);
}

/// Idleness is no jump, but a jump or a restore suspends everything that trusts the clock.
#[test]
fn jumps_and_restores_suspend_expiry() {
    for is_restore in [false, true] {
        let mut site = Site::new(1);
        site.visit(site.stream("s"), "a");
        site.policy(SetPolicyRequest { keep_for_ms: HOUR_MS, ..expiring("", 250) });
        (0..10).for_each(|_| assert_eq!(daily_pass(&site, 24), "<a>"));
        assert_eq!(site.engine.removal_stats().suspended_tenants, 0);
        if is_restore {
            site.engine.record_restore([9; 16]).unwrap()
        } else {
            site.pass_hours(35 * 24)
        }
        for copy in [segments_only, |disk: &_| kimberlite_log::FaultyDisk::restart(disk)] {
            assert_eq!(daily_pass(&site, 24), "<a>");
            site.engine.close();
            site = site.on(copy(&site.disk));
        }
        call!(site, Expire, ExpireRequest { dry_run: true, deleted_tenant: 0 }).unwrap();
        assert_eq!(site.erase(of_subject("a")).unwrap().kept, 1);
        assert_eq!(site.engine.removal_stats().suspended_tenants, 1);
        assert_eq!(site.expire().unwrap().expired, 1);
        assert_eq!(site.engine.removal_stats().suspended_tenants, u64::from(!is_restore));
    }
}

#[test]
fn the_audit_trail_needs_its_own_policy_and_no_hold() {
    let site = Site::new(1);
    let (stream_id, visits) =
        (site.id_of("_audit").unwrap(), site.create_stream("s", DataClass::Phi).unwrap().stream_id);
    site.policy(expiring("", 1));
    site.pass_hours(1);
    assert_eq!(site.expire().unwrap().expired, 0);
    site.policy(SetPolicyRequest { stream_id, ..expiring("", 1) });
    site.hold(visits, "anyone");
    assert_eq!(site.expire().unwrap().expired, 0);
    site.release();
    assert_eq!(site.expire().unwrap().expired, 1);
    site.compact();
    assert_eq!(site.count("SELECT min(id) FROM _audit"), 1);
    site.visit(visits, "a");
    site.data(visits);
    assert_eq!(site.count("SELECT sum(events) FROM _access WHERE subject = 'a'"), 1);
    assert!(site.verify(stream_id).unwrap().valid && site.erase(of_subject("a")).is_ok());
}

/// Indexed and recent events leave the files. Other deleted tenants and the audit trail stay.
#[test]
fn deleted_tenants_are_removed_on_request() {
    let site = Site::new(1);
    let purge = |site: &Site, deleted_tenant| {
        call!(site, Expire, ExpireRequest { deleted_tenant, dry_run: false })
    };
    let mut bytes = 0;
    for tenant_id in [3, 2] {
        site.create_tenant(tenant_id).unwrap();
        let user = client(&site.engine, "user", tenant_id, Role::Writer);
        let (streams, data) = (
            ["old", "both", "new"].map(|n| user.stream(n)),
            format!("<{tenant_id}>!").repeat(9_000),
        );
        for at in [0, 1, 1, 1, 1, 2] {
            user.write(streams[at], &[event("a", &data)]);
        }
        bytes = streams.iter().map(|stream| user.info(*stream).unwrap().data_bytes).sum();
        assert_eq!(code(purge(&site, tenant_id)), ErrorCode::InvalidArgument);
        site.delete_tenant(tenant_id).unwrap();
    }
    assert_eq!(code(purge(&site, 4)), ErrorCode::TenantNotFound);
    assert_eq!(purge(&site, 2).map(|done| (done.expired, done.bytes)), Ok((6, bytes)));
    site.compact();
    assert_eq!([site.stores("<2>!<"), site.stores("<3>!<")], [false, true]);
    let replayed = site.on(segments_only(&site.disk));
    assert!(replayed.engine.is_complete() && purge(&replayed, 2).unwrap().expired == 0);
    assert_eq!(client(&replayed.engine, "eve", 2, Role::Auditor).audited().len(), 2);
}

/// The purge of a deleted tenant does not count the events that have expired around a hold, whether
/// their segment is complete or not.
#[test]
fn a_purge_counts_only_retained_events() {
    for is_compacted in [false, true] {
        let site = Site::new(1);
        let purged = [2, 3].map(|tenant_id| {
            site.create_tenant(tenant_id).unwrap();
            let caller = site.engine.caller("officer", tenant_id, Role::Admin, false);
            let caller = std::sync::Arc::new(caller.allowing_removal(true));
            let officer = Client { caller, ..root(&site.engine) };
            let stream = officer.stream("s");
            // Tenant 3 has only the events that the hold keeps.
            let subjects = if tenant_id == 2 { "a b b a b" } else { "a a" };
            subjects.split(' ').for_each(|subject| officer.visit(stream, subject));
            officer.hold(0, "a");
            officer.policy(expiring("s", 1));
            site.pass_hours(2);
            assert_eq!(officer.expire().unwrap().kept, 2);
            officer.release();
            if is_compacted {
                site.compact();
            }
            site.delete_tenant(tenant_id).unwrap();
            let purge = ExpireRequest { deleted_tenant: tenant_id, dry_run: false };
            let done = call!(site, Expire, purge).unwrap();
            (done.expired, done.bytes)
        });
        assert_eq!(purged, [(2, purged[1].1); 2]);
    }
}

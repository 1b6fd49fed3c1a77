//! Work that waits because removal is disabled.

use kimberlite_engine::{Engine, EngineOptions, RemovalSettings};
use kimberlite_wire::*;

use super::site::*;
use crate::state::on;
use crate::support::*;

/// Disables removal for a moment, and returns the number of stalled tenants. The status of tenant
/// 1, which is the only one with any work, must agree.
fn stalled(site: &Site) -> u64 {
    assert_eq!(site.engine.removal_stats().stalled_tenants, 0);
    site.engine.configure_removal(RemovalSettings::default()).unwrap();
    let stalled = site.engine.removal_stats().stalled_tenants;
    let status = call!(site, ClockStatus, ClockStatusRequest::default()).unwrap();
    assert_eq!(status.suspension.contains("removal is disabled"), stalled > 0, "{status:?}");
    site.engine.enable_removal();
    stalled
}

/// An expiry period of any scope counts, including the audit trail's, until it is cleared. Holds
/// and periods that only keep events need no removal.
#[test]
fn only_expiry_periods_stall() {
    let site = Site::new(1);
    let (visits, audit) = (site.stream("visits"), site.id_of("_audit").unwrap());
    site.hold(visits, "");
    site.policy(SetPolicyRequest { prefix: "b".into(), keep_for_ms: 1, ..Default::default() });
    assert_eq!(stalled(&site), 0);
    for (stream_id, prefix) in [(0, ""), (0, "vis"), (visits, ""), (audit, "")] {
        site.policy(SetPolicyRequest { stream_id, ..expiring(prefix, 100_000) });
        assert_eq!(stalled(&site), 1, "{stream_id} {prefix}");
        site.policy(SetPolicyRequest { stream_id, ..expiring(prefix, 0) });
        assert_eq!(stalled(&site), 0, "{stream_id} {prefix}");
    }
}

/// A request counts while the database still has work to do for it.
#[test]
fn an_open_request_stalls() {
    let site = Site::new(1);
    let visits = site.stream("visits");
    site.visit(visits, "ann bob");
    site.erase(of_subject("ann")).unwrap();
    block_on(site.engine.run_erasures()).unwrap();
    assert_eq!(stalled(&site), 0);
    site.hold(visits, "bob");
    site.erase(of_subject("bob")).unwrap();
    assert_eq!(stalled(&site), 1);
}

/// The policies of deleted streams and tenants raise no alarm, nor does a read-only database.
#[test]
fn nothing_stalls_that_removal_would_not_do() {
    let site = Site::new(1);
    let stream_id = site.stream("visits");
    site.policy(SetPolicyRequest { stream_id, ..expiring("", 1) });
    let read_only = EngineOptions { read_only: true, ..on(&site.disk) };
    assert_eq!(Engine::open(read_only).unwrap().removal_stats().stalled_tenants, 0);
    assert!(site.delete_stream(stream_id).unwrap());
    assert_eq!(stalled(&site), 0);

    site.policy(expiring("", 1));
    site.engine.configure_removal(RemovalSettings::default()).unwrap();
    assert_eq!(site.engine.removal_stats().stalled_tenants, 1);
    site.delete_tenant(1).unwrap();
    assert_eq!(site.engine.removal_stats().stalled_tenants, 0);
}

//! Runs the Rust examples.

use kimberlite::{Config, Error};

#[path = "../../../../examples/rust/attributes.rs"]
mod attributes;
#[path = "../../../../examples/rust/audit_trail.rs"]
mod audit_trail;
#[path = "../../../../examples/rust/cluster.rs"]
mod cluster;
#[path = "../../../../examples/rust/compliance_patterns.rs"]
mod compliance_patterns;
#[path = "../../../../examples/rust/connection_pooling.rs"]
mod connection_pooling;
#[path = "../../../../examples/rust/consumers.rs"]
mod consumers;
#[path = "../../../../examples/rust/crud.rs"]
mod crud;
#[path = "../../../../examples/rust/governance.rs"]
mod governance;
#[path = "../../../../examples/rust/live_subscription.rs"]
mod live_subscription;
#[path = "../../../../examples/rust/multi_tenant.rs"]
mod multi_tenant;
#[path = "../../../../examples/rust/quickstart.rs"]
mod quickstart;
#[path = "../../../../examples/rust/read_models.rs"]
mod read_models;
#[cfg(feature = "embedded")]
#[path = "../../../../examples/rust/service.rs"]
mod service;
#[path = "../../../../examples/rust/transactions.rs"]
mod transactions;
#[path = "../../../../examples/rust/troubleshooting.rs"]
mod troubleshooting;

/// The quickstart can run repeatedly on one database; each run adds three events.
#[test]
fn quickstart_runs_again() -> Result<(), Error> {
    // A named database exists as long as it has a client, so that all runs use the same one.
    let config = || Config::new(["memory:quickstart-test"]).tenant(1);
    let keep_alive = kimberlite::blocking::Client::connect(config())?;
    for count in [3, 6, 9] {
        let found = quickstart::run(config())?;
        assert!(found.valid);
        assert_eq!(found.count, count);
    }
    keep_alive.close()
}

/// An event with attributes and a received CloudEvent both come out as CloudEvents.
#[test]
fn attributes_become_cloud_events() -> Result<(), Error> {
    let lines = attributes::run()?;
    assert!(lines[0].contains(r#""time":"2026-03-01T12:00:00Z""#) && lines[1].contains("/desk"));
    Ok(())
}

/// Updates and deletions add events; none is removed.
#[test]
fn crud_keeps_its_history() -> Result<(), Error> {
    assert_eq!(crud::run(Config::new(["memory:"]).tenant(1))?, 5);
    Ok(())
}

/// The program computes the same chain head as the database.
#[test]
fn audit_trail_is_verified() -> Result<(), Error> {
    assert!(audit_trail::run(Config::new(["memory:"]).tenant(1))?);
    Ok(())
}

/// A subscriber that stops and resumes receives every event exactly once.
#[test]
fn live_subscription_resumes() -> Result<(), Error> {
    assert_eq!(live_subscription::run(Config::new(["memory:"]).tenant(1))?, 300);
    Ok(())
}

/// Each tenant sees only its own data.
#[test]
fn multi_tenant_isolates_clinics() -> Result<(), Error> {
    let config = Config::new(["memory:clinics-test"]).tenant(1);
    assert_eq!(multi_tenant::run(config)?, ["Ada", "Grace"]);
    Ok(())
}

/// Threads share one client, and no append is lost.
#[test]
fn connection_pooling_shares_one_client() -> Result<(), Error> {
    assert_eq!(connection_pooling::run(Config::new(["memory:"]).tenant(1))?, 96);
    Ok(())
}

/// Corrections, historic queries, audit, conflicts, isolation and verification work as the guide
/// says.
#[test]
fn compliance_patterns_hold() -> Result<(), Error> {
    assert!(compliance_patterns::run(Config::new(["memory:patterns-test"]).tenant(1))?);
    Ok(())
}

/// An append whose outcome was unknown exists once, or was never sent.
#[test]
fn troubleshooting_resolves_appends() -> Result<(), Error> {
    assert!(troubleshooting::run(Config::new(["memory:"]).tenant(1))? <= 1);
    Ok(())
}

/// The denied call erases nothing, and the permitted one keeps the event that a policy protects.
#[test]
fn governance_proves_and_erases() {
    let keys = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/proofs");
    let (proven, receipt) = governance::run(keys).unwrap();
    assert_eq!([proven.stream_name, proven.subject], ["visits", "patient/7"]);
    assert_eq!((receipt.erased, receipt.erased_earlier, receipt.kept), (1, 0, 1));
}

/// An address can be claimed once.
#[test]
fn a_second_claim_is_refused() -> Result<(), Error> {
    assert_eq!(transactions::run()?, Some(kimberlite::ErrorReason::ValueTaken));
    Ok(())
}

/// The event that was applied but not committed counts once.
#[test]
fn balances_survive_a_crash() {
    let balances: Vec<_> = read_models::run().unwrap().into_values().collect();
    assert_eq!(balances, [(70, 2), (50, 1)]);
}

/// Neither the repeated deposit nor the conflicting withdrawal is appended.
#[test]
fn consumers_see_each_command_once() {
    assert_eq!(consumers::run(), Ok(2));
}

/// The cluster example connects with the settings that it is given.
#[test]
fn cluster_example_connects() {
    assert_eq!(cluster::run(&["memory:".into()], "token", ""), Ok(0));
}

/// The poison event is parked, and the erasure reaches the read model.
#[cfg(feature = "embedded")]
#[test]
fn service_keeps_its_read_model() {
    assert_eq!(service::run().unwrap(), "rows: 4, total: 140, parked: 1");
}

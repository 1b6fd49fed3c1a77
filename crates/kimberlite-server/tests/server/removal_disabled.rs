//! Servers that have expiry policies, but no `[removal]` section.

use std::net::SocketAddr;
use std::process::Command;

use kimberlite_server::TokenHash;
use kimberlite_testbed::{Cluster, wait_until};
use kimberlite_wire::{Request, SetPolicyRequest};

use crate::common::RawClient;
use crate::process::ServerProcess;

const PROGRAM: &str = env!("CARGO_BIN_EXE_kimberlite-server");
const REMOVAL: &str = "[removal]\nenabled = true\n";
const WARNING: &str = "removal is disabled";

fn officer() -> String {
    let hash = TokenHash::of("officer").unwrap();
    format!(
        "tenants = [1]\n[[token]]\nname = 'officer'\nrole = 'admin'\ntenants = '*'\n\
         allow_removal = true\nhash = '{hash}'\n"
    )
}

fn set_expiry(server: SocketAddr, expire_after_ms: u64) {
    let hello = kimberlite_wire::HelloRequest {
        protocol_version: kimberlite_wire::PROTOCOL_VERSION,
        tenant_id: 1,
        auth_token: "officer".into(),
        ..Default::default()
    };
    let mut raw = RawClient::connect(server);
    raw.call(&Request::Hello(hello)).unwrap();
    let policy = SetPolicyRequest { expire_after_ms, ..Default::default() };
    raw.call(&Request::SetPolicy(policy)).unwrap();
}

/// After a restart without the section, the log, the metric and the health check report the policy
/// until it is cleared. The server stays healthy and ready.
#[test] // slow
fn a_restart_without_removal_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let storage = format!("--data-dir={}", directory.path().join("data").display());
    let start = |toml: String| ServerProcess::start_as(Command::new(PROGRAM), &storage, &toml);
    let report = |server: &ServerProcess| {
        let [health, readiness] = ["/healthz", "/readyz"].map(|path| server.get(path));
        assert!(health.starts_with("HTTP/1.1 200 ") && readiness.starts_with("HTTP/1.1 200 "));
        let body = health.split_once("\r\n\r\n").unwrap().1.to_string();
        (server.metrics()["kimberlite_removal_stalled_tenants"], body)
    };
    let server = start(officer() + REMOVAL);
    set_expiry(server.address, 86_400_000);
    assert_eq!(report(&server), (0.0, "ok\n".into()));
    drop(server);

    let server = start(officer());
    let (tenants, body) = report(&server);
    assert!(
        tenants == 1.0 && body.starts_with("ok\nwarning: ") && body.contains(WARNING),
        "{body}"
    );
    server.wait_for_log(WARNING);
    // The job that logs the warning adds to its time with each check.
    let busy = r#"kimberlite_maintenance_seconds_total{task="expiry"}"#;
    for _ in 0..2 {
        let before = server.metrics()[busy];
        server.wait_for_metrics("another check", |now| now[busy] > before);
    }
    assert_eq!(server.errors().matches(WARNING).count(), 1);
    set_expiry(server.address, 0);
    assert_eq!(report(&server), (0.0, "ok\n".into()));
}

/// The one member without the section warns when a policy reaches it, while it only follows.
#[test] // slow
fn a_follower_without_removal_warns() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(PROGRAM.as_ref(), directory.path()).unwrap();
    let officer = officer();
    cluster.configuration = format!("{officer}{REMOVAL}");
    let follower = (cluster.start_all().unwrap() + 1) % 3;
    cluster.members[follower].stop().unwrap();
    cluster.configuration = officer;
    let leader = cluster.start_all().unwrap();
    let warnings = |member: usize| cluster.members[member].log().matches(WARNING).count();
    assert_eq!(warnings(follower), 0);
    set_expiry(cluster.members[leader].clients, 86_400_000);
    wait_until("the follower warns", || warnings(follower) > 0);
    assert_eq!((0..3).map(warnings).sum::<usize>(), 1);
}

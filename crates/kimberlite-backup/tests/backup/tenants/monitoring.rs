//! What the admin ports of both sides report during a move.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kimberlite::SetPolicyOptions;

use super::*;

/// Serves a directory without removal. Returns the frozen, the released and the stalled tenants,
/// after checking that the health check names a tenant whose move is not finished.
fn report(site: &Site, folder: &str) -> [u64; 3] {
    let mut settings = site.settings(folder);
    (settings.admin.listen, settings.removal.enabled) = (vec!["127.0.0.1:0".into()], false);
    let server = Server::start(settings).unwrap();
    let [metrics, health] = ["metrics", "healthz"].map(|page| {
        let mut stream = TcpStream::connect(server.admin_addrs()[0]).unwrap();
        write!(stream, "GET /{page} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        response
    });
    let counts = [
        r#"kimberlite_frozen_tenants{state="frozen"} "#,
        r#"kimberlite_frozen_tenants{state="released"} "#,
        "kimberlite_removal_stalled_tenants ",
    ]
    .map(|name| metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap());
    assert_eq!(health.contains("tenants status 7"), counts[0] + counts[1] > 0, "{health}");
    counts
}

fn report_of_source(site: &mut Site) -> [u64; 3] {
    site.server = None;
    let counts = report(site, "db");
    site.restart();
    counts
}

/// A tenant counts as frozen on both sides, and as released until the source deletes it. Its expiry
/// policy counts as stalled only where the tenant is served.
#[test]
fn an_unfinished_move_is_reported() {
    let mut site = Site::new();
    let policy = SetPolicyOptions::default().expire_after(Duration::from_secs(86_400));
    site.client(MOVING).set_policy(&policy).unwrap();
    site.move_to("abandoned", MoveStage::Verified).unwrap();
    assert_eq!(report_of_source(&mut site), [1, 0, 0]);
    site.cancel().unwrap();
    assert_eq!(report_of_source(&mut site), [0, 0, 1]);
    assert_eq!(report(&site, "abandoned"), [1, 0, 0]);

    site.move_to("new", MoveStage::Activated).unwrap();
    assert_eq!((report_of_source(&mut site), report(&site, "new")), ([0, 1, 0], [0, 0, 1]));
    site.finish_with("new");
    assert_eq!(report_of_source(&mut site), [0, 0, 0]);
}

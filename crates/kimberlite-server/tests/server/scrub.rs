//! The background scrub of a single node.

use std::process::Command;
use std::time::Duration;

use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::common::RawClient;
use crate::process::{ServerProcess, http};

const TOKEN: &str = "the-development-token";

/// Damage that no client reads is reported, survives a restart, and is forgotten after a repair.
#[test]
fn a_single_node_reports_latent_damage() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().to_path_buf();
    let segment = data_dir.join("segment-00000000000000000001");
    let mut config = ServerConfig::development(TOKEN).with_data_dir(data_dir);
    config.admin.listen = vec!["127.0.0.1:0".to_owned()];
    let restart = |server: Server, flipped_bits: u8| {
        server.shutdown(Duration::ZERO).unwrap();
        let mut bytes = std::fs::read(&segment).unwrap();
        let at = bytes.windows(7).position(|window| window == b"patient").unwrap();
        bytes[at - 1] ^= flipped_bits;
        std::fs::write(&segment, bytes).unwrap();
        Server::start(config.clone()).unwrap()
    };
    let shows = |server: &Server, metric: &str| {
        let request = "GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        http(server.admin_addrs()[0], request).contains(&format!("\nkimberlite_{metric}\n"))
    };
    let server = Server::start(config.clone()).unwrap();
    let mut client = RawClient::open(server.local_addr(), 1, TOKEN);
    let stream_id = client.create_stream("visits");
    client.append(stream_id, &[b"the patient is well"]).unwrap();
    drop(client);

    let server = restart(server, 1);
    wait_until("a pass of the scrub", || shows(&server, "scrub_passes_total 1"));
    assert!(shows(&server, "damaged_places 1") && shows(&server, "corruption_total 0"));
    let server = restart(server, 0);
    assert!(shows(&server, "damaged_places 1"));
    let server = restart(server, 1);
    wait_until("the damage is forgotten", || shows(&server, "damaged_places 0"));
}

/// The flag reaches the running scrub.
#[test]
fn the_rate_is_configurable() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kimberlite-server"));
    command.arg("--scrub-mib-per-second=1");
    let server = ServerProcess::start_as(command, "--data-dir=data", "");
    let page = server.get("/metrics");
    assert!(page.contains("\nkimberlite_scrub_limit_bytes_per_second 1048576\n"), "{page}");
}

//! A replaced member copies another one's files, and restarts with them.

use kimberlite_log::KeyRing;
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_testbed::{Cluster, MEMBERS, in_own_process};
use kimberlite_wire::{ErrorCode, Role};

use crate::common::RawClient;
use crate::process::TOKEN;

/// Each member has its own key. The new one serves every event, and completes a majority.
#[test] // slow
fn a_replaced_member_copies_files() {
    let directory = tempfile::tempdir().unwrap();
    let program = env!("CARGO_BIN_EXE_kimberlite-server");
    let mut cluster = Cluster::new(program.as_ref(), directory.path()).unwrap();
    cluster.arguments = vec!["--dev-token".into(), TOKEN.into()];
    cluster.configuration =
        format!("[storage]\nsegment_bytes = {}\n[encryption]\nkey_file = 'data.keys'\n", 32 << 20);
    for member in &cluster.members {
        let key = KeyRing::generate_key().unwrap();
        std::fs::write(member.folder.join("data.keys"), key.as_str()).unwrap();
    }
    let leader = cluster.start_all().unwrap();
    let mut client = RawClient::open(cluster.members[leader].clients, 1, TOKEN);
    let stream_id = client.create_stream("scans");
    let mut events = Vec::from_iter((0..70).map(|number| vec![number; 1 << 20]));
    for event in &events {
        client.append(stream_id, &[event]).unwrap();
    }

    let lost = (leader + 1) % MEMBERS;
    cluster.members[lost].kill().unwrap();
    std::fs::remove_dir_all(cluster.members[lost].folder.join("data")).unwrap();
    cluster.start_all().unwrap();
    let log = cluster.members[lost].log();
    assert!(log.contains("the log now has the files from another member"), "{log}");

    cluster.members[leader].kill().unwrap();
    let leader = cluster.wait_for("another leader", Cluster::leader).unwrap();
    events.push(b"after".to_vec());
    let mut client = RawClient::open(cluster.members[leader].clients, 1, TOKEN);
    client.append(stream_id, &[b"after"]).unwrap();
    let mut client = RawClient::open(cluster.members[lost].clients, 1, TOKEN);
    assert!(client.read_all(stream_id, 0) == events);
}

/// A restart keeps the port, the directory and a revocation.
#[test]
fn a_restart_keeps_what_is_in_force() {
    // A child process of another test would briefly inherit the port.
    in_own_process(restart_after_a_reload);
}

fn restart_after_a_reload() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    let mut config = ServerConfig::development(TOKEN).with_data_dir(data_dir);
    config.tokens.push(TokenConfig::new("leaver", Role::Reader, Tenants::All, "gone").unwrap());
    let server = Server::start(config.clone()).unwrap();
    let address = server.local_addr();
    let stream_id = RawClient::open(address, 1, TOKEN).create_stream("visits");
    RawClient::open(address, 1, TOKEN).append(stream_id, &[b"first"]).unwrap();
    config.tokens.pop();
    config.data_dir = directory.path().join("elsewhere");
    server.reload(&config).unwrap();

    let server = server.restart().unwrap();
    assert_eq!(server.local_addr(), address);
    assert_eq!(RawClient::open(address, 1, TOKEN).read_all(stream_id, 0), [b"first"]);
    let rejected = RawClient::connect(address).hello(1, "gone").unwrap_err();
    assert_eq!(rejected.code, ErrorCode::AuthFailed);
}

//! `backup`, `restore` and `repair --from` with folders, and with processes that are killed.

use std::process::Child;
use std::time::{Duration, Instant};

use kimberlite::DataClass;
use kimberlite_server::{ClusterConfig, Server, ServerConfig};
use rustix::process::Signal;

use crate::common::{Home, TOKEN, client, dead_address, server, signal};

pub fn wait_until(mut is_true: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_true() {
        assert!(started.elapsed() < Duration::from_secs(120), "waited in vain");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn kill_after(mut child: Child, ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
    child.kill().unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(matches!(output.status.code(), None | Some(0)), "{output:?}");
}

/// Offsets, times and data of the stream `visits`.
pub fn visits(home: &Home, address: &str) -> String {
    home.ok(&["read", "visits", "--format", "ndjson", "--address", address])
}

/// Followers of a busy server and restores are killed at many moments; the next run finishes.
#[test]
fn killed_backups_and_restores_go_on() {
    let server = server();
    let (home, client) = (Home::of(&server), client(&server));
    let stream = client.create_stream("visits", DataClass::NonPhi).unwrap();
    let follow = ["backup", "backup", "--follow", "--interval-ms", "1"];
    std::thread::scope(|scope| {
        let killer = scope.spawn(|| (0..20).for_each(|n| kill_after(home.spawn(&follow), n * 7)));
        while !killer.is_finished() {
            client.append(stream, ["event"]).unwrap();
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    let follower = home.spawn(&follow);
    let last = client.append(stream, ["last"]).unwrap().position;
    wait_until(|| server.engine().backup_progress().is_some_and(|backup| backup.position >= last));
    signal(&follower, Signal::TERM);
    assert_eq!(follower.wait_with_output().unwrap().status.code(), Some(143));
    let expected = visits(&home, &home.address);
    for ms in [5, 15, 30, 60, 120] {
        let folder = format!("restored-{ms}");
        kill_after(home.spawn(&["restore", "backup", &folder]), ms);
        if !home.path(&folder).exists() {
            assert!(home.ok(&["restore", "backup", &folder]).contains("verified"));
        }
        assert!(visits(&home, &format!("embedded:{folder}")) == expected);
    }
}

/// A folder is repaired from a backup and from another folder, and mistakes have their exit codes.
#[test]
fn repairs_and_exit_codes() {
    let home = Home::new();
    home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
    assert!(home.ok(&["backup", "backup"]).contains("backed up to position"));
    let expected = visits(&home, &home.address);
    let copied = std::process::Command::new("cp")
        .arg("-r")
        .args(["db", "copy"].map(|n| home.path(n)))
        .status();
    assert!(copied.unwrap().success());
    for from in ["backup", "embedded:copy"] {
        std::fs::remove_file(home.path("db/segment-00000000000000000001")).unwrap();
        assert!(home.ok(&["repair", "db", "--from", from]).contains("repaired segment 1"));
        assert_eq!(visits(&home, &home.address), expected);
    }
    let other = server();
    let other = other.local_addr().to_string();
    let rows: [(&[&str], i32, &str); 11] = [
        (&["backup", "db"], 6, "other files"),
        (&["backup", "backup", "--address", &other], 6, "holds the backup of"),
        (&["backup", "backup", "--address", &other, "--token", "wrong"], 4, "token"),
        (&["backup", "backup", "--follow", "--interval-ms", "30000"], 2, "--timeout-ms"),
        (&["backup", "ftp://host/path"], 2, "s3://"),
        (&["restore", "nothing", "new"], 3, "there is no backup"),
        (&["restore", "backup", "db"], 6, "not empty"),
        (&["restore", "backup", "new", "--at-time", "2001-01-01"], 3, "before the backup's"),
        (&["repair", "db", "--read-only"], 2, "--dry-run"),
        (&["repair", "db", "--address", &other], 2, "--from"),
        (&["repair", "db", "--from", &other], 6, "the copy is of"),
    ];
    for (args, code, words) in rows {
        let ran = home.run(args);
        assert!(ran.code == code && ran.err.contains(words), "{args:?}: {ran:?}");
    }
}

/// A copy that ends at damage does not verify, although the streams that precede it do.
#[test]
fn a_copy_that_ends_early_does_not_verify() {
    let home = Home::new();
    for event in ["first", "second"] {
        home.ok(&["append", "visits", event, "--create", "non-phi", "--quiet"]);
    }
    home.ok(&["verify", "--read-only"]);
    for file in home.path("db").read_dir().unwrap().map(|file| file.unwrap().path()) {
        if file.file_name().unwrap().to_str().unwrap().starts_with("state-") {
            std::fs::remove_file(file).unwrap();
        }
    }
    let segment = home.path("db/segment-00000000000000000001");
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|found| found == b"second").unwrap();
    bytes[at] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    let ran = home.run(&["verify", "--read-only"]);
    assert!(ran.code == 7 && ran.err.contains("can be read only up to position"), "{ran:?}");
}

/// Starts one of the members with these addresses, which share a certificate.
fn member(home: &Home, members: &[String], number: usize) -> Server {
    let cluster = ClusterConfig {
        members: members.to_vec(),
        address: members[number].clone(),
        certificate_file: home.path("member.pem"),
        key_file: home.path("member.key"),
        ca_file: home.path("member.pem"),
        ..ClusterConfig::default()
    };
    let (data_dir, development) =
        (home.path(&format!("member-{number}")), ServerConfig::development(TOKEN));
    Server::start(ServerConfig { memory: false, data_dir, cluster, ..development }).unwrap()
}

/// A backup goes on while a member is stopped, repaired from the others and started again; it
/// restores to a single node with the cluster's events and audit trail.
#[test]
fn a_cluster_is_backed_up_and_repairs_its_member() {
    let mut home = Home::new();
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
    home.write("member.pem", made.cert.pem());
    home.write("member.key", made.signing_key.serialize_pem());
    let members = [(); 3].map(|()| dead_address());
    let [first, second, third] = std::thread::scope(|scope| {
        let (home, members) = (&home, &members);
        [0, 1, 2].map(|n| scope.spawn(move || member(home, members, n))).map(|t| t.join().unwrap())
    });
    home.address = [&first, &second, &third].map(|s| s.local_addr().to_string()).join(",");
    home.ok(&["append", "visits", "before", "--create", "phi", "--quiet"]);
    assert!(home.ok(&["backup", "backup"]).contains("backed up"));
    let position = [&first, &second, &third].map(|s| s.engine().position()).into_iter().max();
    wait_until(|| Some(first.engine().position()) >= position);
    first.shutdown(Duration::from_secs(1)).unwrap();
    home.ok(&["append", "visits", "meanwhile", "--quiet"]);
    let segment = "member-0/segment-00000000000000000001";
    let mut bytes = home.file(segment);
    let at = bytes.windows(6).position(|event| event == b"before").unwrap();
    bytes[at] ^= 1;
    home.write(segment, bytes);
    let repaired = home.ok(&["repair", "member-0", "--from", &home.address]);
    assert!(repaired.contains("repaired segment 1"), "{repaired}");
    let first = member(&home, &members, 0);
    let position = second.engine().position().max(third.engine().position());
    wait_until(|| first.engine().position() >= position);
    let expected = visits(&home, &home.address);
    home.ok(&["backup", "backup"]);
    home.ok(&["restore", "backup", "alone"]);
    assert_eq!(visits(&home, "embedded:alone"), expected);
    let audit = home.ok(&["query", "SELECT text FROM _audit", "--address", "embedded:alone"]);
    assert!(expected.contains("meanwhile") && audit.contains("log_read"), "{audit}");
}

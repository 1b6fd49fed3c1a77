//! `init` and the database marker: a missing disk never becomes an empty database.

use std::path::Path;
use std::process::Command;

use kimberlite_log::KeyRing;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{Cluster, MEMBERS};

use crate::common::RawClient;
use crate::process::TOKEN;

const SERVER: &str = env!("CARGO_BIN_EXE_kimberlite-server");
const MARKER: &str = "database_marker = 'marker'\n";

/// Runs the server with the configuration and data in `directory` until it exits. Returns its
/// standard output if it succeeds, and otherwise its standard error.
fn run(directory: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(SERVER);
    command.args(arguments).args(["--dev-token", TOKEN, "--listen", "127.0.0.1:0"]);
    command.args(["--config", "server.toml", "--data-dir", "data"]).current_dir(directory);
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[track_caller]
fn assert_rejected(directory: &Path, arguments: &[&str], words: &str) {
    let error = run(directory, arguments).unwrap_err();
    assert!(error.contains(words), "{error}");
}

/// A start names both causes and creates nothing. `init` creates an encrypted database, but not
/// over an existing one, among other files or remains, during a restore, or in place of a lost one.
#[test]
fn a_single_server_needs_init() {
    let directory = tempfile::tempdir().unwrap();
    let (root, data) = (directory.path(), directory.path().join("data"));
    let toml = format!("require_init = false\n{MARKER}[encryption]\nkey_file = 'data.keys'\n");
    std::fs::write(root.join("server.toml"), toml).unwrap();
    std::fs::write(root.join("data.keys"), KeyRing::generate_key().unwrap().as_str()).unwrap();
    assert_rejected(root, &[], "disk is not mounted");
    assert_rejected(root, &[], "first start, run `kimberlite-server init`");
    assert_rejected(root, &["init", "--read-only"], "writable data_dir");
    assert!(!data.exists() && !root.join("marker").exists());

    assert!(run(root, &["init"]).unwrap().contains("Created a database"));
    assert!(kimberlite_log::open_directory(&data, None).is_err(), "it is not encrypted");
    assert_rejected(root, &["init"], "already has a database");

    std::fs::rename(&data, root.join("unmounted")).unwrap();
    assert_rejected(root, &[], "is gone");
    assert_rejected(root, &["init"], "is gone");
    std::fs::remove_file(root.join("marker")).unwrap();
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("notes.txt"), "").unwrap();
    assert_rejected(root, &["init"], "other files");

    std::fs::rename(data.join("notes.txt"), data.join(".scrub")).unwrap();
    assert_rejected(root, &[], "remains of a database");
    assert_rejected(root, &["init"], "remains of a database");
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::create_dir(root.join("data.restoring")).unwrap();
    assert_rejected(root, &["init"], "a restore into");
}

/// Root's `init` would leave files that the directory's owner cannot open. Only root can test that.
#[test]
fn root_does_not_init_for_another_user() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("server.toml"), "").unwrap();
    if rustix::process::geteuid().is_root()
        && std::os::unix::fs::chown(&directory, Some(1234), None).is_ok()
    {
        assert_rejected(directory.path(), &["init"], "belongs to user 1234");
        assert!(!directory.path().join("data").exists());
    }
}

fn cluster(directory: &Path, configuration: &str) -> Cluster {
    let mut cluster = Cluster::new(SERVER.as_ref(), directory).unwrap();
    cluster.arguments = vec!["--dev-token".into(), TOKEN.into()];
    cluster.configuration = configuration.into();
    cluster
}

/// Starts all servers, and returns once each has logged that it waits for this reason.
fn assert_waiting(cluster: &mut Cluster, words: &str) {
    let before = cluster.members.each_ref().map(|member| member.log().len());
    (0..MEMBERS).try_for_each(|index| cluster.start(index)).unwrap();
    let waits = |cluster: &Cluster| {
        let mut logs = cluster.members.iter().zip(before);
        logs.all(|(member, before)| member.log()[before..].contains(words)).then_some(())
    };
    cluster.wait_for(words, waits).unwrap();
    for member in &cluster.members {
        assert!(!member.is_ready() && !member.folder.join("data/vote").exists());
    }
}

/// Starts all servers, appends an event to a new stream, and returns the stream's id.
fn append(cluster: &mut Cluster) -> u64 {
    let leader = cluster.start_all().unwrap();
    let mut client = RawClient::open(cluster.members[leader].clients, 1, TOKEN);
    let stream_id = client.create_stream("visits");
    client.append(stream_id, &[b"first"]).unwrap();
    stream_id
}

/// Starts all servers, and checks that each has the event of [`append`] and no request is left.
fn assert_intact(cluster: &mut Cluster, stream_id: u64) {
    cluster.start_all().unwrap();
    for member in &cluster.members {
        assert_eq!(RawClient::open(member.clients, 1, TOKEN).read_all(stream_id, 0), [b"first"]);
        assert!(!member.folder.join("data/.init").exists());
    }
}

/// Kills these servers, and renames a directory of each.
fn rename(cluster: &mut Cluster, indexes: &[usize], from: &str, to: &str) {
    for index in indexes {
        let member = &mut cluster.members[*index];
        member.kill().unwrap();
        std::fs::rename(member.folder.join(from), member.folder.join(to)).unwrap();
    }
}

/// Members wait for `init`, alive but not ready, and two of them give one cluster. A mistaken
/// `init` on a replaced member only makes it join. Without any disk, they wait again.
#[test] // slow
fn members_need_init() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = cluster(directory.path(), "[encryption]\nkey_file = 'data.keys'\n");
    cluster.runs_init = false;
    for member in &cluster.members {
        let key = KeyRing::generate_key().unwrap();
        std::fs::write(member.folder.join("data.keys"), key.as_str()).unwrap();
    }
    assert_waiting(&mut cluster, "run `kimberlite-server init`");
    for (path, status) in [("/healthz", " 200 "), ("/readyz", " 503 "), ("/metrics", " 503 ")] {
        let page = cluster.members[0].get(path).unwrap();
        assert!(page.contains(status) && page.contains("starting: waiting for the"), "{page}");
    }
    cluster.members[0].kill().unwrap();
    for index in [1, 2] {
        assert!(run(&cluster.members[index].folder, &["init"]).unwrap().contains("Requested"));
    }
    let stream_id = append(&mut cluster);
    assert_intact(&mut cluster, stream_id);
    assert_rejected(&cluster.members[1].folder, &["init"], "already has a database");

    rename(&mut cluster, &[0], "data", "broken");
    run(&cluster.members[0].folder, &["init"]).unwrap();
    assert_intact(&mut cluster, stream_id);

    rename(&mut cluster, &[0, 1, 2], "data", "unmounted");
    assert_waiting(&mut cluster, "disk is not mounted");
    rename(&mut cluster, &[0, 1, 2], "unmounted", "data");
    assert_intact(&mut cluster, stream_id);
}

/// A marked member joins its cluster. After all disks are lost, one marker prevents a new database
/// even if another member requests it. Without any marker, the servers create one.
#[test] // slow
fn a_marker_protects_members() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = cluster(directory.path(), MARKER);
    let stream_id = append(&mut cluster);
    rename(&mut cluster, &[0], "data", "broken");
    assert_rejected(&cluster.members[0].folder, &["init"], "is gone");
    assert_intact(&mut cluster, stream_id);

    rename(&mut cluster, &[0, 1, 2], "data", "unmounted");
    rename(&mut cluster, &[0, 1], "marker", "old-marker");
    run(&cluster.members[0].folder, &["init"]).unwrap();
    assert_waiting(&mut cluster, "is gone");
    std::fs::remove_file(cluster.members[2].folder.join("marker")).unwrap();
    assert_eq!(append(&mut cluster), stream_id);
}

/// Marked members form a cluster from an existing database, as after a restore.
#[test] // slow
fn an_existing_database_needs_no_init() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = cluster(directory.path(), MARKER);
    append(&mut cluster);
    rename(&mut cluster, &[0, 1, 2], "data", "lost");
    let stream_id = create_database(&cluster.members[2].folder.join("data"), None);
    assert_intact(&mut cluster, stream_id);
}

/// A sealed migration founds a cluster, whose other members receive its history.
#[test] // slow
fn a_migrated_database_needs_no_init() {
    use kimberlite_engine::{EngineOptions, MigrationOptions, MigrationWriter};
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = cluster(directory.path(), "");
    cluster.runs_init = false;
    let engine = EngineOptions::folder(cluster.members[1].folder.join("data"));
    let options = MigrationOptions { engine, ..Default::default() };
    let mut writer = MigrationWriter::open(options, None).unwrap();
    let event = kimberlite_wire::NewEvent::new("first");
    writer.add("visits", kimberlite_wire::DataClass::NonPhi, 1_000_000_000, &event).unwrap();
    writer.seal().unwrap();
    writer.close().unwrap();
    let leader = cluster.start_all().unwrap();
    let mut client = RawClient::open(cluster.members[leader].clients, 1, TOKEN);
    let stream_id = client.create_stream("visits");
    assert_intact(&mut cluster, stream_id);
    client.append(stream_id, &[b"second"]).unwrap();
}

/// Creates a single server's database with the event of [`append`], and returns the stream's id.
fn create_database(data_dir: &Path, key_file: Option<&Path>) -> u64 {
    let mut config = ServerConfig::development(TOKEN).with_data_dir(data_dir);
    config.encryption.key_file = key_file.map(Path::to_path_buf).unwrap_or_default();
    let server = Server::start(config).unwrap();
    let mut client = RawClient::open(server.local_addr(), 1, TOKEN);
    let stream_id = client.create_stream("restored");
    client.append(stream_id, &[b"first"]).unwrap();
    server.shutdown(std::time::Duration::ZERO).unwrap();
    stream_id
}

/// While a restore runs, a request creates no empty database. The waiting members then form their
/// cluster from the restored one.
#[test] // slow
fn waiting_members_notice_a_restore() {
    let directory = tempfile::tempdir().unwrap();
    let key_file = directory.path().join("data.keys");
    std::fs::write(&key_file, KeyRing::generate_key().unwrap().as_str()).unwrap();
    let toml = format!("[encryption]\nkey_file = {key_file:?}\n");
    let mut cluster = cluster(directory.path(), &toml);
    let staging = cluster.members[1].folder.join("data.restoring");
    let stream_id = create_database(&staging, Some(&key_file));
    assert_waiting(&mut cluster, "a restore into");
    std::fs::rename(&staging, staging.with_extension("")).unwrap();
    assert_intact(&mut cluster, stream_id);
}

/// A member that has lost all but its hidden files joins its cluster again. If all have, a request
/// creates no empty database.
#[test] // slow
fn members_create_nothing_among_remains() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = cluster(directory.path(), "");
    let stream_id = append(&mut cluster);
    let empty = |cluster: &mut Cluster, index: usize| {
        cluster.members[index].kill().unwrap();
        for file in cluster.members[index].folder.join("data").read_dir().unwrap().flatten() {
            if !file.file_name().to_str().unwrap().starts_with('.') {
                std::fs::remove_file(file.path()).unwrap();
            }
        }
    };
    empty(&mut cluster, 0);
    assert_intact(&mut cluster, stream_id);
    (0..MEMBERS).for_each(|index| empty(&mut cluster, index));
    rename(&mut cluster, &[0], "data", "remains");
    cluster.runs_init = true;
    assert_waiting(&mut cluster, "remains of a database");
}

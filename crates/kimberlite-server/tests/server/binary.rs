//! The real binary: flags, output, signals, and recovery after a kill.

use std::collections::{BTreeMap, HashMap};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use kimberlite_server::{Tenants, TokenConfig};
use kimberlite_testbed::{poll, send_signal, wait_for, wait_until};
use kimberlite_wire::block::{BlockView, ChainVerifier, genesis};
use kimberlite_wire::frame::flag;
use kimberlite_wire::{
    DataClass, DeleteTenantRequest, ErrorCode, EventBatch, Request, Response, Role,
    SubscribeRequest, VerifyRequest,
};

use crate::common::{ANY, RawClient, append, assert_error, events_of, read};
use crate::process::{TOKEN, init, wait_for_greeting};

fn binary() -> Command {
    Command::new(env!("CARGO_BIN_EXE_kimberlite-server"))
}

/// Runs the binary until it exits.
fn run(args: &[&str]) -> Output {
    binary().args(args).stdin(Stdio::null()).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

/// A server process with its own folder; killed on drop.
pub struct ServerProcess {
    child: Child,
    pub address: SocketAddr,
    folder: PathBuf,
}

impl ServerProcess {
    /// Starts a server in a folder and waits until it accepts connections.
    pub fn start(folder: &Path, args: &[&str]) -> ServerProcess {
        ServerProcess::start_as(binary(), folder, args)
    }

    /// The same with another command to start it.
    fn start_as(mut command: Command, folder: &Path, args: &[&str]) -> ServerProcess {
        let port_file = folder.join("port");
        let _ = std::fs::remove_file(&port_file);
        let child = command
            .args(["--listen", "127.0.0.1:0", "--port-file"])
            .arg(&port_file)
            .args(args)
            .current_dir(folder)
            .stdin(Stdio::null())
            .stdout(std::fs::File::create(folder.join("stdout")).unwrap())
            .stderr(std::fs::File::create(folder.join("stderr")).unwrap())
            .spawn()
            .unwrap();
        let mut process = ServerProcess {
            child,
            address: SocketAddr::from(([127, 0, 0, 1], 0)),
            folder: folder.into(),
        };
        wait_for_greeting(&mut process.child, folder);
        let port = std::fs::read_to_string(&port_file).unwrap();
        process.address.set_port(port.trim().parse().unwrap());
        process
    }

    fn output(&self) -> String {
        std::fs::read_to_string(self.folder.join("stdout")).unwrap()
    }

    fn errors(&self) -> String {
        std::fs::read_to_string(self.folder.join("stderr")).unwrap()
    }

    /// Waits until the log contains these words.
    #[track_caller]
    pub fn wait_for_log(&self, words: &str) {
        let found = poll(|| self.errors().contains(words).then_some(()));
        assert!(found.is_some(), "{words:?} is not in {}", self.errors());
    }

    /// The metrics page of a server that has an admin port.
    fn metrics(&self) -> String {
        let output = self.output();
        let admin = output[output.find("http://").unwrap() + 7..].split('/').next().unwrap();
        let mut page = String::new();
        let mut stream = std::net::TcpStream::connect(admin).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
        stream.read_to_string(&mut page).unwrap();
        page
    }

    fn signal(&self, name: &str) {
        send_signal(&self.child, name).unwrap();
    }

    /// Waits until the process ends and returns its exit code.
    fn exit_code(&mut self) -> Option<i32> {
        wait_for("the server exits", || self.child.try_wait().unwrap()).code()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Without a configuration the server uses tenant 1 in ./kimberlite-data and prints a working
/// token; a token given by `--dev-token` works and is never printed.
#[test]
fn a_plain_start_prints_how_to_connect() {
    let folder = tempfile::tempdir().unwrap();
    let process = ServerProcess::start(folder.path(), &[]);
    let output = process.output();
    let token = output.split_whitespace().find(|word| word.starts_with("kmb_")).unwrap();
    assert!(output.contains(&process.address.to_string()), "{output}");
    assert!(output.contains("./kimberlite-data"), "{output}");
    assert!(folder.path().join("kimberlite-data").is_dir());
    let mut raw = RawClient::connect(process.address);
    assert_eq!(raw.hello(1, token).unwrap().principal, "development");
    raw.create_stream("visits");
    assert!(!process.errors().contains(token), "the log contains the token");
    drop(process);
    let process = ServerProcess::start(folder.path(), &["--dev-token", TOKEN]);
    RawClient::open(process.address, 1, TOKEN);
    assert!(!process.output().contains(TOKEN) && !process.errors().contains(TOKEN));
}

/// `--version`, the log and the metrics name the same commit, which is one of this repository.
/// Scripts still find the version in the second and in the last word.
#[test]
fn the_commit_is_reported() {
    let (version, printed) = (env!("CARGO_PKG_VERSION"), text(&run(&["--version"]).stdout));
    let words = Vec::from_iter(printed.split_whitespace());
    assert_eq!([words[1], words[words.len() - 1]], [version; 2], "{printed}");
    assert_eq!(text(&run(&["-V"]).stdout), format!("kimberlite-server {version}\n"));
    let commit =
        printed.split("(commit ").nth(1).map_or("", |rest| rest.split(')').next().unwrap());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if root.join(".git").exists() {
        let mut git = Command::new("git");
        git.args(["cat-file", "-t", commit.trim_end_matches("-dirty")]).current_dir(root);
        assert_eq!(text(&git.output().unwrap().stdout), "commit\n", "{printed}");
    }

    let folder = tempfile::tempdir().unwrap();
    let process = ServerProcess::start(folder.path(), &["--memory", "--admin-listen=127.0.0.1:0"]);
    process.wait_for_log(&format!("version=\"{version}\" commit=\"{commit}\""));
    let labels = format!("{{version=\"{version}\",commit=\"{commit}\"}}");
    let page = process.metrics();
    assert!(page.contains(&format!("\nkimberlite_build_info{labels} 1\n")), "{page}");
}

/// Connections are logged with principal and address, as text or as JSON, and never with data.
#[test]
fn connections_are_logged() {
    let folder = tempfile::tempdir().unwrap();
    for format in ["text", "json"] {
        let args = ["--memory", "--dev-token", TOKEN, "--log-format", format];
        let mut process = ServerProcess::start(folder.path(), &args);
        let mut raw = RawClient::open(process.address, 1, TOKEN);
        let stream_id = raw.create_stream("visits");
        raw.append(stream_id, &[b"private event"]).unwrap();
        drop(raw);
        assert!(RawClient::connect(process.address).hello(1, "a-wrong-guess").is_err());
        process.wait_for_log("connection closed");
        process.wait_for_log("AUTH_FAILED");
        process.signal("TERM");
        assert_eq!(process.exit_code(), Some(0));
        let log = process.errors();
        for words in ["connection open", "connection closed", "development", "127.0.0.1", "raw"] {
            assert!(log.contains(words), "{words} is not in {log}");
        }
        for secret in [TOKEN, "private event", "a-wrong-guess"] {
            assert!(!log.contains(secret), "{secret} is in {log}");
        }
        assert!(log.lines().all(|line| line.starts_with('{') == (format == "json")), "{log}");
        if format == "json" {
            for field in [r#""principal":"development""#, r#""client":"raw""#] {
                assert!(log.contains(field), "{field} is not in {log}");
            }
        }
    }
}

/// Keeps thirty-two appends in flight until the connection is lost. Returns the acknowledged ones,
/// and adds itself to `busy` once it has thirty of them.
fn append_until_killed(
    address: SocketAddr,
    stream_id: u64,
    writer: usize,
    busy: &AtomicUsize,
) -> Vec<(u64, Vec<u8>)> {
    let mut raw = RawClient::open(address, 1, TOKEN);
    let mut in_flight = HashMap::new();
    let mut done = Vec::new();
    for number in 0_u64.. {
        let event = format!("{writer} {number} {}", "x".repeat((number % 300) as usize));
        let event = event.into_bytes();
        let batch = EventBatch::from_events([&event]).unwrap();
        let (request, payload) = append(stream_id, ANY, &batch);
        let bytes = crate::common::request_bytes(10 + number, &request, &payload, 0);
        if raw.stream.write_all(&bytes).is_err() {
            break;
        }
        in_flight.insert(10 + number, event);
        if in_flight.len() < 32 {
            continue;
        }
        // The kill may interrupt a response anywhere.
        let Some(frame) = raw.receive() else { break };
        assert!(!frame.header.has(flag::ERROR), "{:?}", crate::common::error_of(&frame));
        let answer = Response::decode(kimberlite_wire::Operation::Append, &frame.body).unwrap();
        let Response::Append(appended) = answer else { unreachable!() };
        let event = in_flight.remove(&frame.header.request_id).unwrap();
        done.push((appended.first_offset, event));
        busy.fetch_add(usize::from(done.len() == 30), Ordering::SeqCst);
    }
    done
}

/// Reads a whole stream as raw blocks and verifies its hash chain from the start.
fn read_verified(
    raw: &mut RawClient<std::net::TcpStream>,
    stream_id: u64,
    name: &str,
) -> Vec<Vec<u8>> {
    let start = genesis(1, stream_id, name, DataClass::NonPhi);
    let mut verifier = ChainVerifier::new(start, 0);
    let mut events = Vec::new();
    loop {
        let from = verifier.next_offset();
        let (_, payload) = raw.call(&read(stream_id, from, u64::MAX)).unwrap();
        if payload.is_empty() {
            break;
        }
        events.extend(events_of(&payload, from));
        let mut rest = &payload[..];
        while let Some((block, consumed)) = BlockView::parse(rest).unwrap() {
            verifier.check(&block).unwrap();
            rest = &rest[consumed..];
        }
    }
    let verify = Request::Verify(VerifyRequest { stream_id });
    let Response::Verify(verified) = raw.call(&verify).unwrap().0 else { panic!() };
    assert!(verified.valid, "{verified:?}");
    assert_eq!((verified.head, verified.count), (*verifier.head(), verifier.next_offset()));
    events
}

/// After repeated kills under load, the server still has every acknowledged event, at its
/// acknowledged offset, in each writer's order, with a valid hash chain.
#[test] // slow
fn acknowledged_events_survive_kills() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--dev-token", TOKEN];
    let mut acknowledged: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
    let mut stream_id = 0;
    for round in 0..6_u64 {
        let mut process = ServerProcess::start(folder.path(), &args);
        stream_id = RawClient::open(process.address, 1, TOKEN).create_stream("visits");
        let (address, busy) = (process.address, Arc::new(AtomicUsize::new(0)));
        let writers: Vec<_> = (0..3)
            .map(|writer| {
                let (name, busy) = ((round * 3 + writer) as usize, busy.clone());
                thread::spawn(move || append_until_killed(address, stream_id, name, &busy))
            })
            .collect();
        wait_until("all writers are busy", || {
            assert!(!writers.iter().any(thread::JoinHandle::is_finished), "a writer has ended");
            busy.load(Ordering::SeqCst) == writers.len()
        });
        // The delay varies the moment of the kill.
        thread::sleep(Duration::from_millis(100 + round * 60));
        process.child.kill().unwrap();
        for writer in writers {
            for (offset, event) in writer.join().unwrap() {
                assert!(acknowledged.insert(offset, event).is_none(), "offset {offset} twice");
            }
        }
    }
    let process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    let events = read_verified(&mut raw, stream_id, "visits");
    assert!(acknowledged.len() > 500, "{} appends", acknowledged.len());
    for (offset, event) in &acknowledged {
        assert_eq!(events.get(*offset as usize), Some(event), "offset {offset}");
    }
    let mut next = BTreeMap::new();
    for event in &events {
        let words: Vec<u64> =
            text(event).split(' ').take(2).map(|word| word.parse().unwrap()).collect();
        let expected = next.entry(words[0]).or_insert(0);
        assert_eq!(words[1], *expected, "writer {} lost its order", words[0]);
        *expected += 1;
    }
}

/// SIGTERM shuts down properly with exit code 0 and notifies the clients; acknowledged events are
/// stored.
#[test]
fn sigterm_shuts_down_properly() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--dev-token", TOKEN];
    let mut process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    let stream_id = raw.create_stream("visits");
    raw.append(stream_id, &[b"one"]).unwrap();
    let subscribe = SubscribeRequest { stream_id, from_offset: 1, credit_bytes: 0 };
    let id = raw.send(&Request::Subscribe(subscribe), &[]);
    assert!(raw.receive_for(id).header.has(flag::MORE));
    process.signal("TERM");
    assert_error(raw.answer(id), ErrorCode::ClusterUnavailable, "shutting down");
    assert_eq!(process.exit_code(), Some(0));
    let process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    assert_eq!(read_verified(&mut raw, stream_id, "visits"), [b"one"]);
}

/// A statement that cannot be interrupted delays SIGTERM only by some seconds, and the log is still
/// closed properly.
#[cfg(target_os = "linux")]
#[test] // slow
fn a_statement_that_does_not_stop_is_abandoned() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("kimberlite.toml"), "shutdown_grace_ms = 100\n").unwrap();
    let args = ["--config", "kimberlite.toml", "--dev-token", TOKEN];
    init(folder.path(), &args);
    let mut process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    let stream_id = raw.create_stream("visits");
    raw.append(stream_id, &[b"one"]).unwrap();
    // SQLite checks for interrupts between rows, and this single row takes minutes.
    let sql = format!("SELECT {}", ["length(hex(randomblob(4000000)))"; 1_000].join(", "));
    let ticks = || crate::process::processor_ticks(&process.child);
    let before = ticks();
    raw.send(&Request::Query(kimberlite_wire::QueryRequest { sql, ..Default::default() }), &[]);
    wait_until("the statement is computing its row", || ticks() > before + 50);
    process.signal("TERM");
    assert_eq!(process.exit_code(), Some(0), "{}", process.errors());
    assert!(process.errors().contains("its thread is abandoned"), "{}", process.errors());
    let process = ServerProcess::start(folder.path(), &["--dev-token", TOKEN]);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    assert_eq!(read_verified(&mut raw, stream_id, "visits"), [b"one"]);
}

/// If the disk has no room for an append, whether for the next segment or for the write itself,
/// clients learn that nothing was written, and acknowledged events are still there. The log has one
/// line about it, however often clients try again.
#[test]
fn an_append_without_room_has_no_effect() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--dev-token", TOKEN];
    let mut process = ServerProcess::start(folder.path(), &args);
    let stream_id = RawClient::open(process.address, 1, TOKEN).create_stream("visits");
    process.signal("TERM");
    assert_eq!(process.exit_code(), Some(0));
    let large = vec![7; 8_000_000];
    // Blocks of 512 or 1,024 bytes, depending on the shell. A limit on file sizes makes the system
    // refuse writes as a full disk does: for the next segment, or within the one that is there.
    for (blocks, too_large) in [(4096, &large[..]), (128, &large[..300 << 10])] {
        let script = format!(r#"trap '' XFSZ; ulimit -f {blocks}; exec "$0" "$@""#);
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_kimberlite-server")]);
        let process = ServerProcess::start_as(shell, folder.path(), &args);
        let mut raw = RawClient::open(process.address, 1, TOKEN);
        raw.append(stream_id, &[b"one"]).unwrap();
        for _ in 0..3 {
            let refused = raw.append(stream_id, &[too_large]).unwrap_err();
            assert_eq!((refused.code, refused.no_effect), (ErrorCode::Storage, true), "{refused}");
            assert!(refused.detail.contains("none of this group was written"), "{refused}");
        }
        // Another thread writes the log, in order.
        process.wait_for_log("a group could not be committed");
        drop(raw);
        process.wait_for_log("connection closed");
        let errors = process.errors();
        assert_eq!(errors.matches("a group could not be committed").count(), 1, "{errors}");
    }
    let process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    raw.append(stream_id, &[b"two"]).unwrap();
    assert_eq!(read_verified(&mut raw, stream_id, "visits"), [b"one", b"one", b"two"]);
}

/// A data directory without segments is refused for as long as any file proves that it had some.
#[test]
fn lost_segments_are_reported() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--dev-token", TOKEN];
    let mut process = ServerProcess::start(folder.path(), &args);
    process.signal("TERM");
    assert_eq!(process.exit_code(), Some(0));
    let remove = |prefix: &str| {
        for entry in std::fs::read_dir(folder.path().join("kimberlite-data")).unwrap() {
            let path = entry.unwrap().path();
            if path.file_name().unwrap().to_str().unwrap().starts_with(prefix) {
                std::fs::remove_file(path).unwrap();
            }
        }
    };
    let assert_refused = |words: &str| {
        let listen = ["--listen", "127.0.0.1:0"];
        let output = binary().args(args).args(listen).current_dir(&folder).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stderr).contains(words), "{}", text(&output.stderr));
    };
    remove("segment-");
    assert_refused("segment 1");
    ["state-", "footer-", "index-"].into_iter().for_each(remove);
    assert_refused("remains of a database");
    remove("reserve");
    assert_refused("hidden files");
    remove(".");
    let process = ServerProcess::start(folder.path(), &args);
    RawClient::open(process.address, 1, TOKEN).create_stream("visits");
}

/// Creating a new database is logged, because a disk may not be mounted; with `create = false` the
/// server refuses to start instead.
#[test]
fn a_missing_mount_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    let (data, args) = (folder.path().join("kimberlite-data"), ["--dev-token", TOKEN]);
    let warning = "created a new, empty database";
    let start = || {
        let mut process = ServerProcess::start(folder.path(), &args);
        process.signal("TERM");
        assert_eq!(process.exit_code(), Some(0));
        process.errors()
    };
    assert!(start().contains(warning));
    assert!(!start().contains(warning));
    std::fs::rename(&data, folder.path().join("elsewhere")).unwrap();
    std::fs::create_dir(&data).unwrap();
    std::fs::write(folder.path().join("kimberlite.toml"), "create = false\n").unwrap();
    for more in [&["--no-create"][..], &["--config", "kimberlite.toml"]] {
        let mut refused = binary();
        refused.args(args).args(["--listen", "127.0.0.1:0"]).args(more).current_dir(&folder);
        let output = refused.output().unwrap();
        let error = text(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains("not mounted"), "{error}");
    }
    std::fs::remove_dir(&data).unwrap();
    std::fs::rename(folder.path().join("elsewhere"), &data).unwrap();
    ServerProcess::start(folder.path(), &[&args[..], &["--no-create"]].concat());
}

/// The marker allows a first start and a restart, but not a vanished database, however its path is
/// spelled. It overwrites no other file.
#[test]
fn a_marker_detects_a_missing_mount() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let args = |directory: &'static str| {
        ["--dev-token", TOKEN, "--database-marker", "marker", "--data-dir", directory]
    };
    let start = |directory: &'static str| {
        let mut process = ServerProcess::start(folder.path(), &args(directory));
        process.signal("TERM");
        assert_eq!(process.exit_code(), Some(0));
    };
    start("data");
    start("data");
    std::fs::rename(path("data"), path("unmounted")).unwrap();
    std::fs::create_dir(path("data")).unwrap();
    let refuse = |directory, reason| {
        let mut refused = binary();
        refused.args(args(directory)).args(["--listen", "127.0.0.1:0"]).current_dir(&folder);
        let output = refused.output().unwrap();
        let error = text(&output.stderr);
        assert!(!output.status.success() && error.contains(reason), "{error}");
    };
    refuse("data", "delete marker");
    refuse("./data/", "delete marker");
    refuse(".", "outside the data directory");
    std::fs::write(path("marker"), "a key").unwrap();
    refuse("data", "not a database marker");
    assert_eq!(path("data").read_dir().unwrap().count(), 0);
    std::fs::remove_file(path("marker")).unwrap();
    start("data");
}

/// Damage found by a request is logged with the file and counted in the metrics.
#[test]
fn damage_is_reported_to_the_operator() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--dev-token", TOKEN, "--admin-listen", "127.0.0.1:0"];
    let mut process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    let stream_id = raw.create_stream("visits");
    raw.append(stream_id, &[b"the patient is well"]).unwrap();
    process.signal("TERM");
    assert_eq!(process.exit_code(), Some(0));
    let segment = std::fs::read_dir(folder.path().join("kimberlite-data"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.file_name().unwrap().to_str().unwrap().starts_with("segment-"))
        .unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(4).position(|window| window == b"well").unwrap();
    bytes[at] = b'b';
    std::fs::write(&segment, bytes).unwrap();
    let process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    assert_error(raw.call(&read(stream_id, 0, 1)), ErrorCode::Corruption, "damaged");
    let name = segment.file_name().unwrap().to_str().unwrap();
    process.wait_for_log("stored data is damaged");
    process.wait_for_log(name);
    let page = process.metrics();
    assert!(page.contains("\nkimberlite_damaged_places 1\n"), "{page}");
    assert!(!page.contains("\nkimberlite_corruption_total 0\n"), "{page}");
}

/// A checkpoint that a start cannot use is logged with its file and counted in the metrics.
#[test]
fn a_rejected_checkpoint_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--dev-token", TOKEN, "--admin-listen", "127.0.0.1:0"];
    // It is later than any real checkpoint, so a start would have preferred it.
    let name = "state-00000000000000001000";
    for rejected in [0, 1] {
        let mut process = ServerProcess::start(folder.path(), &args);
        let page = process.metrics();
        let line = format!("\nkimberlite_rejected_checkpoints {rejected}\n");
        assert!(page.contains(&line), "{page}");
        if rejected > 0 {
            process.wait_for_log(name);
        }
        process.signal("TERM");
        assert_eq!(process.exit_code(), Some(0));
        std::fs::write(folder.path().join("kimberlite-data").join(name), "damaged").unwrap();
    }
}

/// A second signal exits immediately, unless it follows within a second: some senders signal twice
/// to ask once.
#[test]
fn a_second_signal_exits_immediately() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("kimberlite.toml"), "shutdown_grace_ms = 60000\n").unwrap();
    let args = ["--config", "kimberlite.toml", "--dev-token", TOKEN, "--memory"];
    let mut process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    let stream_id = raw.create_stream("visits");
    raw.append(stream_id, &[&vec![7; 3 << 20]]).unwrap();
    // The response waits for credit that never arrives.
    let id = raw.send(&read(stream_id, 0, 1), &[]);
    raw.receive_for(id);
    // A stopped process gets both at once, however long it takes to send them.
    for name in ["STOP", "TERM", "INT", "CONT"] {
        process.signal(name);
    }
    process.wait_for_log("already shutting down");
    // Signals within one second count as one.
    thread::sleep(Duration::from_millis(1_100));
    assert!(process.child.try_wait().unwrap().is_none(), "it did not wait for the request");
    process.signal("TERM");
    assert_eq!(process.exit_code(), Some(1));
}

/// `token` prints a token once with its configuration entry; `--add` appends the entry, and SIGHUP
/// activates it.
#[test]
fn tokens_are_created_added_and_reloaded() {
    let made = run(&["token", "--name", "alice", "--role", "writer", "--tenants", "1,2"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    let made = text(&made.stdout);
    let token = made.split_whitespace().find(|word| word.starts_with("kmb_")).unwrap();
    assert_eq!(made.matches(token).count(), 1);
    let lines = &made[made.find("[[token]]").unwrap()..];
    assert!(lines.contains("tenants = [1, 2]") && lines.contains("hash = \"sha256:"), "{lines}");

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kimberlite.toml");
    std::fs::write(&file, format!("memory = true\n\n{lines}")).unwrap();
    let args = ["--config", "kimberlite.toml", "--no-auto-reload"];
    let process = ServerProcess::start(folder.path(), &args);
    assert_eq!(RawClient::connect(process.address).hello(2, token).unwrap().principal, "alice");
    assert!(!process.output().contains("sha256") && !process.output().contains("token  "));

    let mut adding = binary()
        .args(["token", "--name", "bob", "--role", "reader", "--tenants", "*", "--token-stdin"])
        .args(["--require-actor", "--add", "--config"])
        .arg(&file)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // Clients strip the mark and the space that Windows programs write.
    adding.stdin.take().unwrap().write_all("\u{feff}bobs own token \r\n".as_bytes()).unwrap();
    let mut said = String::new();
    adding.stdout.take().unwrap().read_to_string(&mut said).unwrap();
    assert!(adding.wait().unwrap().success() && !said.contains("bobs own token"), "{said}");
    let hello = || RawClient::connect(process.address).hello(1, "bobs own token");
    assert_error(hello(), ErrorCode::AuthFailed, "");
    process.signal("HUP");
    process.wait_for_log("reloaded tokens and certificates");
    let refused =
        RawClient::open(process.address, 1, "bobs own token").call(&crate::common::read(1, 0, 1));
    assert_error(refused, ErrorCode::PermissionDenied, "require_actor");
}

/// After SIGHUP the log names changed options that need a restart.
#[test]
fn a_reload_names_options_that_need_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kimberlite.toml");
    std::fs::write(&file, "memory = true\n").unwrap();
    let args = ["--config", "kimberlite.toml", "--dev-token", TOKEN];
    let process = ServerProcess::start(folder.path(), &args);
    let reload_logs = |words: &str| {
        process.signal("HUP");
        process.wait_for_log(words);
    };
    reload_logs("reloaded tokens and certificates");
    assert!(!process.errors().contains("restart the server"), "{}", process.errors());
    let text =
        "memory = true\ntenants = [1, 2]\n[limits]\nmax_connections = 9\n[log]\nlevel = \"warn\"";
    std::fs::write(&file, text).unwrap();
    reload_logs("options=\"limits.max_connections, log.level\"");
    RawClient::open(process.address, 2, TOKEN);
}

/// The log names who deleted a tenant, and warns at the next start if the configuration still
/// contains it.
#[test]
fn a_deleted_tenant_is_logged() {
    let folder = tempfile::tempdir().unwrap();
    let mut token = TokenConfig::new("officer", Role::Admin, Tenants::All, TOKEN).unwrap();
    token.allow_removal = true;
    let toml = format!("tenants = [1, 2]\n[[token]]\n{}", toml::to_string(&token).unwrap());
    std::fs::write(folder.path().join("kimberlite.toml"), toml).unwrap();
    let args = ["--config", "kimberlite.toml"];
    init(folder.path(), &args);
    let mut process = ServerProcess::start(folder.path(), &args);
    let mut raw = RawClient::open(process.address, 1, TOKEN);
    raw.call(&Request::DeleteTenant(DeleteTenantRequest { tenant_id: 2 })).unwrap();
    process.signal("TERM");
    assert_eq!(process.exit_code(), Some(0));
    let log = process.errors();
    assert!(log.contains("deleted a tenant") && log.contains("by=\"officer\""), "{log}");
    let process = ServerProcess::start(folder.path(), &args);
    process.wait_for_log("the configuration names a deleted tenant tenant=2");
}

/// Relative paths are relative to the configuration's folder, wherever the server starts. Files in
/// the working directory are ignored. A check opens the same files as a start.
#[test]
fn paths_are_relative_to_the_configuration() {
    let (folder, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let file = folder.path().join("kimberlite.toml");
    let text = "listen = [\"127.0.0.1:0\"]\ndata_dir = \"data\"\n\
                [tls]\ncertificate_file = \"server.pem\"\nkey_file = \"server.key\"\n";
    std::fs::write(&file, text).unwrap();
    let name = file.to_str().unwrap();
    let add = ["token", "--name", "a", "--role", "admin", "--tenants", "1", "--add", "--config"];
    assert!(run(&[&add[..], &[name]].concat()).status.success());
    let check = || {
        let mut check = binary();
        let output = check.args(["config", "--check", name]).current_dir(&elsewhere).output();
        let output = output.unwrap();
        (output.status.success(), text_of(&output))
    };
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
    let write = |folder: &Path| {
        std::fs::write(folder.join("server.pem"), made.cert.pem()).unwrap();
        std::fs::write(folder.join("server.key"), made.signing_key.serialize_pem()).unwrap();
    };
    write(elsewhere.path());
    let (valid, output) = check();
    let certificate = folder.path().join("server.pem");
    assert!(!valid && output.contains(certificate.to_str().unwrap()), "{output}");
    write(folder.path());
    init(elsewhere.path(), &["--config", name]);
    assert_eq!(check(), (true, "The configuration is valid.\n".to_string()));
    drop(ServerProcess::start(elsewhere.path(), &["--config", name]));
    assert!(folder.path().join("data").is_dir());
}

/// A server never serves the database of its working directory in place of its own, and does not
/// choose between them. A flag or the image's variable settles it.
#[test]
fn a_database_in_the_working_directory_is_reported() {
    for (toml, directory) in [("data_dir = 'data'", "data"), ("", "kimberlite-data")] {
        let [staging, production] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let file = staging.path().join("kimberlite.toml");
        std::fs::write(&file, toml).unwrap();
        let args = ["--config", file.to_str().unwrap(), "--dev-token", TOKEN];
        let own = staging.path().join(directory);
        let other = production.path().canonicalize().unwrap().join(directory);
        init(production.path(), &["--data-dir", directory]);
        let assert_refused = |subcommand: &[&str]| {
            let mut command = binary();
            let output = command.args(subcommand).args(args).current_dir(&production).output();
            let errors = text(&output.unwrap().stderr);
            assert!(
                [&own, &other].iter().all(|it| errors.contains(it.to_str().unwrap())),
                "{errors}"
            );
        };
        assert_refused(&[]);
        assert_refused(&["init"]);
        init(staging.path(), &args);
        assert_refused(&[]);
        let settled = [&args[..], &["--data-dir", own.to_str().unwrap()]].concat();
        drop(ServerProcess::start(production.path(), &settled));
        if toml.is_empty() {
            let mut command = binary();
            command.env("KIMBERLITE_DEFAULT_DATA_DIR", &other);
            let process = ServerProcess::start_as(command, production.path(), &args);
            assert!(process.output().contains(other.to_str().unwrap()), "{}", process.output());
        }
    }
}

/// The output of a command, standard error included.
fn text_of(output: &Output) -> String {
    text(&output.stdout) + &text(&output.stderr)
}

/// A configuration in PowerShell 5's encoding is read, and keeps it when a token is added.
#[test]
fn utf16_configurations_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kimberlite.toml");
    let text = "\u{feff}# Zürich\r\nmemory = true\r\n";
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, bytes).unwrap();
    let name = file.to_str().unwrap();
    let add = ["token", "--name", "a", "--role", "admin", "--tenants", "1", "--add", "--config"];
    let made = run(&[&add[..], &[name]].concat());
    let said = text_of(&made);
    let token = said.split_whitespace().find(|word| word.starts_with("kmb_")).expect(&said);
    let process = ServerProcess::start(folder.path(), &["--config", name]);
    RawClient::open(process.address, 1, token);
    assert!(process.output().contains("in memory"), "{}", process.output());
}

/// A command fails if it cannot write to standard output.
#[cfg(target_os = "linux")]
#[test]
fn output_errors_are_reported() {
    let full = || std::fs::File::options().write(true).open("/dev/full").unwrap();
    let output = binary().arg("config").stdout(full()).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("cannot write to standard output"));
}

/// `--add` refuses a name that already exists and leaves the file unchanged, except with `--again`
/// or for the same token with another role.
#[test]
fn token_names_are_unique() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kimberlite.toml");
    let add = |more: &[&str]| {
        let mut adding = binary()
            .args(["token", "--name", "bob", "--role", "reader", "--tenants", "1,7"])
            .args(["--add", "--config"])
            .arg(&file)
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // The command does not read it if it refuses or generates a token itself.
        let _ = adding.stdin.take().unwrap().write_all(b"bobs own token\n");
        text(&adding.wait_with_output().unwrap().stderr)
    };
    assert_eq!(add(&["--token-stdin"]), "");
    let before = std::fs::read_to_string(&file).unwrap();
    let error = add(&[]);
    assert!(error.contains("a token named \"bob\"") && error.contains("--again"), "{error}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), before);
    assert_eq!(add(&["--token-stdin"]), "");
    assert_eq!(add(&["--again"]), "");
    assert_eq!(std::fs::read_to_string(&file).unwrap().matches("[[token]]").count(), 3);
    // A replacement must not lose restrictions by omission.
    let restricted = ["--again", "--grant", "read:a", "--expires", "2200-01-01"];
    assert_eq!([add(&restricted), add(&restricted)], ["", ""]);
    assert!(add(&restricted[..1]).contains("--grant"));
    assert!(add(&restricted[..3]).contains("--expires"));
    assert_eq!(add(&[&restricted[..], &["--require-actor"]].concat()), "");
    assert!(add(&restricted).contains("--require-actor"));
    let with_grant =
        |grant: &str| add(&[&restricted[..], &["--require-actor", "--grant", grant]].concat());
    assert!(with_grant("read:ward/1*").contains("also matches longer numbers"));
    assert_eq!(with_grant("read:ward/1/*"), "");
    assert!(with_grant("ward").starts_with("kimberlite-server: grant 2 must have the form"));
    assert!(add(&["--expires", "soon"]).starts_with("kimberlite-server: expires must be a date"));
    let process = ServerProcess::start(folder.path(), &["--config", "kimberlite.toml", "--memory"]);
    assert!(process.output().contains("tenants   1, 7\n"), "{}", process.output());
}

/// Mistakes in flags or configuration are reported on one line each, by name.
#[test]
fn mistakes_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kimberlite.toml");
    let fails = |toml: &str, args: &[&str], words: &str| {
        std::fs::write(&file, toml).unwrap();
        let output = binary()
            .args(["--config", file.to_str().unwrap()])
            .args(args)
            .current_dir(&folder)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(1));
        let error = text(&output.stderr);
        assert!(error.contains(words), "{error:?} lacks {words:?}");
        assert_eq!(error.lines().count() > 1, error.contains(" problems:"), "{error:?}");
    };
    fails("max_conections = 3", &["--memory"], "unknown field `max_conections`");
    fails("max_conections = 3", &["--memory"], "no token is configured");
    fails("io_threads = -1", &["--dev-token", "x", "--log-level", "a=b=c"], "2 problems");
    fails("", &["--dev-token", "x", "--admin-listen", "0.0.0.0:0"], "--admin-exposed");
    fails("[limits]\nmax_connections = 0", &["--dev-token", "x"], "from 1 to 1000000");
    fails("", &["--memory"], "no token is configured");
    fails("", &["--dev-token", ""], "--dev-token: the token is empty");
    fails("", &["--dev-token", "x", "--listen", "0.0.0.0:0"], "insecure_listen = true");
    fails("", &["--dev-token", "x", "--listen", "nonsense:port"], "host:port");
    fails("", &["--dev-token", "x", "--log-level", "a=b=c"], "log.level");
    fails("", &["--dev-token", "x", "--tenant", "0"], "tenants contains 0");
    fails("[tls]\ncertificate_file = \"c\"\nkey_file = \"k\"", &["--dev-token", "x"], "tls.cert");
    let output = run(&["--config", "/nonexistent/kimberlite.toml"]);
    assert!(text(&output.stderr).contains("/nonexistent/kimberlite.toml"));
    let output = run(&["token", "--name", "a", "--role", "boss", "--tenants", "1"]);
    assert!(text(&output.stderr).contains("reader, writer, auditor or admin"));
}

/// Errors name the port or the folder that is in use.
#[test]
fn what_is_in_use_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let process = ServerProcess::start(folder.path(), &["--dev-token", TOKEN]);
    let address = process.address.to_string();
    let output = run(&["--dev-token", TOKEN, "--memory", "--listen", &address]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains(&address), "{}", text(&output.stderr));
    // `localhost` means both loopback addresses; otherwise another program could answer on one.
    if let Ok(other) = std::net::TcpListener::bind("[::1]:0") {
        let port = other.local_addr().unwrap().port();
        let listen = format!("localhost:{port}");
        let output = run(&["--dev-token", TOKEN, "--memory", "--listen", &listen]);
        let error = text(&output.stderr);
        assert!(error.contains(&format!("[::1]:{port}")), "{error}");
    }
    let data = folder.path().join("kimberlite-data");
    let output = run(&[
        "--dev-token",
        TOKEN,
        "--listen",
        "127.0.0.1:0",
        "--data-dir",
        data.to_str().unwrap(),
    ]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("kimberlite-data"), "{}", text(&output.stderr));
}

/// A check refuses a folder that a start would refuse, and changes nothing in it.
#[test]
fn a_check_finds_a_folder_of_other_files() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    write("notes.txt", "mine");
    write("kimberlite.toml", "listen = [\"127.0.0.1:0\"]\ndata_dir = \".\"\n");
    let file = folder.path().join("kimberlite.toml");
    let file = file.to_str().unwrap();
    let add = ["token", "--name", "a", "--role", "admin", "--tenants", "1", "--add", "--config"];
    assert!(run(&[&add[..], &[file]].concat()).status.success());
    for command in [&["config", "--check", file][..], &["--config", file]] {
        let output = binary().args(command).current_dir(&folder).output().unwrap();
        let text = text_of(&output);
        assert!(!output.status.success() && text.contains("is not a database and has"), "{text}");
    }
    assert_eq!(folder.path().read_dir().unwrap().count(), 2);
}

/// The printed configuration is valid except that it has no tokens.
#[test]
fn the_configuration_is_explained() {
    for args in [&["config"][..], &["--print-config"]] {
        let output = run(args);
        assert!(output.status.success());
        assert!(text(&output.stdout).contains("# max_connections = 4096"));
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kimberlite.toml");
    std::fs::write(&file, run(&["config"]).stdout).unwrap();
    let output = run(&["config", "--check", file.to_str().unwrap()]);
    assert!(text(&output.stderr).contains("no token"), "{}", text(&output.stderr));
}

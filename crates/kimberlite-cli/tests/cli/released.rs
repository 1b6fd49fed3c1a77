//! Directories, backups and frames that a released version wrote, recorded by
//! test-fixtures/record.py.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use kimberlite::blocking::Client;
use kimberlite::{EventFilter, SubscribeOptions};
use kimberlite_server::{ClusterConfig, Server, ServerConfig};
use kimberlite_testbed::{TIMEOUT, wait_until};
use kimberlite_wire::frame::{Frame, FrameDecoder, FrameHeader, encode_frame_head, flag};
use kimberlite_wire::runs::RunView;
use kimberlite_wire::{FrameKind, Operation, Request, Response, Tagged, tag};
use serde_json::Value;

use crate::common::{Home, TOKEN, client, failed, json_lines, words};

/// The address in the recorded membership. It only names the member, which listens on a free port.
const MEMBER_ADDRESS: &str = "127.0.0.1:25433";
const FIXTURE_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// This fixture of every release that has it.
fn fixtures(name: &str) -> Vec<PathBuf> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/data");
    let paths = fs::read_dir(data).unwrap().map(|release| release.unwrap().path().join(name));
    let found = Vec::from_iter(paths.filter(|path| path.exists()));
    assert!(!found.is_empty(), "no release has {name}");
    found
}

/// Decompresses a directory's files whose names start with `prefix`.
fn unpack(from: &Path, to: &Path, prefix: &str) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if path.is_dir() {
            unpack(&path, &to.join(name), prefix);
        } else if name.starts_with(prefix) {
            let mut packed = GzDecoder::new(File::open(&path).unwrap());
            std::io::copy(&mut packed, &mut File::create(to.join(name)).unwrap()).unwrap();
        }
    }
}

/// Like [`Home::ok`], but a read-only database may log the audit records that it cannot store.
fn succeed(home: &Home, arguments: &[&str]) -> String {
    let result = home.run(arguments);
    let is_audit = |line: &str| line.contains("an audit record that a read-only database cannot");
    assert!(result.code == 0 && result.err.lines().all(is_audit), "{arguments:?}: {result:?}");
    result.out
}

fn run(home: &Home, command: &str) -> String {
    succeed(home, &Vec::from_iter(command.split(' ')))
}

fn column(home: &Home, command: &str, name: &str) -> Vec<Value> {
    let rows = json_lines(&run(home, &format!("{command} --format=ndjson")));
    rows.iter().map(|row| row[name].clone()).collect()
}

/// The values of a query's column `n`.
fn numbers(home: &Home, sql: &str) -> Vec<Value> {
    let rows = json_lines(&home.ok(&["query", sql, "--format=ndjson"]));
    rows.iter().map(|row| row["n"].clone()).collect()
}

/// Serves the home's directory `db`, and points its commands at the server. It is encrypted if the
/// home has the file `keys`.
fn serve(home: &mut Home, cluster: ClusterConfig) -> Server {
    let (data_dir, development) = (home.path("db"), ServerConfig::development(TOKEN));
    let mut settings = development.with_data_dir(data_dir);
    settings.cluster = cluster;
    if home.path("keys").exists() {
        settings.encryption.key_file = home.path("keys");
    }
    let server = Server::start(settings).unwrap();
    // The fixtures eventually become older than a server accepts without confirmation.
    server.engine().confirm_clock();
    home.address = server.local_addr().to_string();
    server
}

/// The settings of the recorded cluster's only member, with a new certificate.
fn only_member(home: &Home) -> ClusterConfig {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
    home.write("member.pem", identity.cert.pem());
    home.write("member.key", identity.signing_key.serialize_pem());
    ClusterConfig {
        members: vec![MEMBER_ADDRESS.into()],
        address: MEMBER_ADDRESS.into(),
        listen: "127.0.0.1:0".into(),
        certificate_file: home.path("member.pem"),
        key_file: home.path("member.key"),
        ca_file: home.path("member.pem"),
        ..ClusterConfig::default()
    }
}

/// Each recorded command returns the rows that it returned in the release; new fields are allowed.
/// The rows include each stream's hash chain head, against which all its events are then verified.
fn assert_contents(home: &Home, fixture: &Path) {
    for record in json_lines(&fs::read_to_string(fixture.with_extension("jsonl")).unwrap()) {
        let words = record["command"].as_array().unwrap().iter().filter_map(Value::as_str);
        let command = Vec::from_iter(words.chain(["--format=ndjson"]));
        let (found, expected) =
            (json_lines(&succeed(home, &command)), record["rows"].as_array().unwrap());
        assert_eq!(found.len(), expected.len(), "{fixture:?} {command:?}");
        for (found, expected) in found.iter().zip(expected) {
            for (field, value) in expected.as_object().unwrap() {
                assert_eq!(&found[field], value, "{fixture:?} {command:?} {field}");
            }
        }
    }
    run(home, "verify");
}

fn continue_writing(home: &Home) {
    run(home, "transact --append stock two --expected-offset stock=3 --append orders third");
    let follow = "follow --reader billing --prefix orders --limit 2";
    assert_eq!(column(home, follow, "data"), ["second", "third"]);
}

fn assert_continued(home: &Home) {
    assert_eq!(column(home, "read stock", "data"), ["five", "four", "three", "two"]);
    assert_eq!(column(home, "readers", "lag_events"), [0]);
    run(home, "verify");
}

/// The ways to get a database from a fixture.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Opening {
    FromCheckpoint,
    FromSegments,
    FromBackup,
    ReadOnly,
}

/// Continues to use a writable database, given the path of its fixture.
type Continuation = fn(&Home, &Path);

/// The recorded directories, each with its backup and what must still work in it.
const DIRECTORIES: [(&str, Option<&str>, Continuation); 5] = [
    ("database", Some("backup"), use_database),
    ("protected", Some("protected-backup"), use_protected),
    ("erasures", Some("erasures-backup"), use_erasures),
    // Their features need a server, so other tests continue them.
    ("format-3", None, |_, _| {}),
    ("features", None, |_, _| {}),
];

/// However a release's directory is opened, it has the recorded heads and events, its proofs and
/// statements verify, and its rules still apply.
#[test] // slow
fn every_directory_opens_in_every_way() {
    use Opening::{FromBackup, FromCheckpoint, FromSegments, ReadOnly};
    for (name, backup, continuation) in DIRECTORIES {
        for fixture in fixtures(name) {
            for opening in [FromCheckpoint, FromSegments, FromBackup, ReadOnly] {
                if opening == FromBackup && backup.is_none() {
                    continue;
                }
                println!("{fixture:?} {opening:?}");
                let home = open(&fixture, backup, opening);
                assert_contents(&home, &fixture);
                verify_evidence(&home, &fixture);
                if opening != ReadOnly {
                    continuation(&home, &fixture);
                }
            }
        }
    }
}

fn open(fixture: &Path, backup: Option<&str>, opening: Opening) -> Home {
    let is_encrypted = fixture.ends_with("protected");
    let access = if opening == Opening::ReadOnly { "read_only" } else { "allow_removal" };
    let keys = if is_encrypted { "&key_file=keys" } else { "" };
    let home = Home { address: format!("embedded:db?{access}=true{keys}"), ..Home::new() };
    home.write("keys", FIXTURE_KEY);
    home.write("sign.pub", include_str!("../../../../test-fixtures/proofs/sign.pub"));
    match opening {
        Opening::FromCheckpoint | Opening::ReadOnly => unpack(fixture, &home.path("db"), ""),
        Opening::FromSegments => unpack(fixture, &home.path("db"), "segment"),
        Opening::FromBackup => {
            unpack(&fixture.with_file_name(backup.unwrap()), &home.path("backup"), "");
            let keys = if is_encrypted { " --key-file keys" } else { "" };
            run(&home, &format!("restore backup db{keys}"));
        }
    }
    home
}

/// Verifies the signed checkpoint, proof and statement that were recorded with a directory.
fn verify_evidence(home: &Home, fixture: &Path) {
    let Ok(checkpoint) = fs::read_to_string(fixture.with_extension("checkpoint")) else { return };
    home.write("checkpoint", &checkpoint);
    let verified = home.run(&words("verify --signed-checkpoint checkpoint --public-key sign.pub"));
    // An erasure in `protected` has rewritten the block of one signed event that remains.
    let expected = if fixture.ends_with("protected") { (7, 1) } else { (0, 0) };
    let unverifiable = verified.out.matches("UNVERIFIABLE").count();
    assert_eq!((verified.code, unverifiable), expected, "{verified:?}");

    let origin = checkpoint.lines().next().unwrap();
    let kinds =
        if fixture.ends_with("erasures") { &["proof", "statement"][..] } else { &["proof"] };
    for kind in kinds {
        home.write(kind, fs::read(fixture.with_extension(kind)).unwrap());
        run(home, &format!("verify --proof {kind} --public-key sign.pub --origin {origin}"));
    }
}

fn use_database(home: &Home, _fixture: &Path) {
    continue_writing(home);
    assert_continued(home);
}

/// The hold and the policies still protect their events, and the erasure request is still open.
fn use_protected(home: &Home, fixture: &Path) {
    continue_writing(home);
    run(home, "erase --subject patient/3 --reference request-82 --yes");
    assert_eq!(column(home, "read charts", "data"), ["", "fracture", "", ""]);
    assert_eq!(home.run(&["removals", "status", "request-81"]).code, 6);
    let settled = home.run(&["removals", "settle", "request-81", "--reason", "checked"]);
    // Later releases record which events a call kept, so their request cannot be settled.
    let expected = match fixture.ends_with("0.1.0-792be703/protected") {
        true => "settled calls: 1, kept: 0",
        false => "settled calls: 0, kept: 1\n  kept in bills: 1",
    };
    assert!(settled.out.starts_with(expected), "{settled:?}");
    assert_continued(home);
    run(home, "verify --signed-checkpoint checkpoint --public-key sign.pub");
}

/// The findings of the recorded query decrypt, and the filed request still knows its subject.
fn use_erasures(home: &Home, _fixture: &Path) {
    // Without the findings, the query would count as a search of the whole stream.
    let queries = "SELECT count(*) n FROM _access WHERE operation = 'query' AND id = 23";
    let counts = ["patient/14", "patient/11"]
        .map(|subject| numbers(home, &format!("{queries} AND subject = '{subject}'")));
    assert_eq!(counts, [[1], [0]]);

    run(home, "holds release case-13");
    run(home, "removals resolve request-102 --erase-kept --yes");
    assert_eq!(column(home, "read labs", "data"), ["", "", "a2", "", "Zq7-copied"]);
    continue_writing(home);
    assert_continued(home);
}

/// A released directory has the same contents after it is encrypted.
#[test] // slow
fn a_data_directory_accepts_encryption() {
    for fixture in fixtures("database") {
        let home = Home { address: "embedded:db?key_file=keys".into(), ..Home::new() };
        unpack(&fixture, &home.path("db"), "");
        home.write("keys", format!("{FIXTURE_KEY}\nplaintext"));
        run(&home, "key convert db --data-key-file keys");
        home.write("keys", FIXTURE_KEY);
        assert_contents(&home, &fixture);
        continue_writing(&home);
        assert_continued(&home);
    }
}

/// Every format of encrypted files stays readable and writable.
#[test]
fn every_encryption_format_opens() {
    for format in ["format-2", "format-3", "format-3-upgraded"] {
        let home = Home { address: "embedded:db?key_file=keys".into(), ..Home::new() };
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures");
        unpack(&fixtures.join("encrypted").join(format), &home.path("db"), "");
        home.write("keys", FIXTURE_KEY);
        run(&home, "append visits third");
        assert_eq!(column(&home, "read visits", "data"), ["first", "second", "third"]);
        run(&home, "verify");
    }
}

/// After an upgrade, the next incremental run extends the existing backup.
#[test] // slow
fn a_backup_is_extended() {
    for fixture in fixtures("backup") {
        let mut home = Home::new();
        unpack(&fixture, &home.path("backup"), "");
        unpack(&fixture.with_file_name("database"), &home.path("db"), "");
        continue_writing(&home);
        run(&home, "backup backup");
        run(&home, "restore backup restored");
        run(&home, "backup backup --renew 30d");
        run(&home, "restore backup renewed --generation 1");
        for address in ["embedded:restored", "embedded:renewed"] {
            home.address = address.into();
            assert_continued(&home);
        }
    }
}

/// A cluster's only member reads its vote and membership, leads again, and survives a restart.
/// It then encrypts its directory online.
#[test] // slow
fn a_member_restarts_and_accepts_writes() {
    for fixture in fixtures("member") {
        let mut home = Home::new();
        unpack(&fixture, &home.path("db"), "");
        let cluster = only_member(&home);
        let server = serve(&mut home, cluster.clone());
        assert_contents(&home, &fixture);
        continue_writing(&home);
        drop(server);
        let server = serve(&mut home, cluster.clone());
        assert_continued(&home);
        drop(server);
        for keys in [&format!("{FIXTURE_KEY}\nplaintext"), FIXTURE_KEY] {
            home.write("keys", keys);
            let _server = serve(&mut home, cluster.clone());
            let states = || column(&home, "key status db", "state");
            wait_until("the conversion", || states() == ["in use", "unused"]);
            assert_continued(&home);
        }
    }
}

/// Serves a fixture from its checkpoints and index, from its segments alone, and as the cluster
/// member `NAME-member`. Checks the contents, the quota and the deleted stream, then calls `test`.
fn serve_each(name: &str, test: impl Fn(&Home, &Server)) {
    let member = format!("{name}-member");
    for (name, prefix) in [(name, ""), (name, "segment"), (&member, "")] {
        for fixture in fixtures(name) {
            let mut home = Home::new();
            unpack(&fixture, &home.path("db"), prefix);
            let cluster = if name == member { only_member(&home) } else { Default::default() };
            let server = serve(&mut home, cluster);
            assert_contents(&home, &fixture);
            assert_eq!(column(&home, "quotas", "quota_bytes"), [1_000_000_000]);
            failed(&home.run(&words("read drafts")), 3, &["drafts"]);
            test(&home, &server);
            run(&home, "verify");
        }
    }
}

/// Joins the recorded worker group. The result handles some events, and returns their offsets.
fn worker(client: &Client) -> impl Fn(usize) -> Vec<u64> + use<> {
    let claims = EventFilter::default().stream_prefix("claims");
    let options = SubscribeOptions::group("payments").filter(claims).partitions(1);
    let worker = client.subscribe_with(options).unwrap();
    move |count| {
        let mut offsets = Vec::new();
        wait_until("the worker has handled the events", || {
            if let Some(page) = worker.try_next().unwrap() {
                offsets.extend(page.events().map(|event| event.offset));
                worker.settle(None).unwrap();
            }
            offsets.len() >= count
        });
        offsets
    }
}

/// A view shows a new event. A worker group resumes at that event, and replays its parked one.
#[test] // slow
fn views_and_worker_groups_keep_working() {
    serve_each("format-3", |home, server| {
        run(home, r#"append claims {"mrn":4} --subject patient/2"#);
        assert_eq!(numbers(home, "SELECT sum(mrn) n FROM mrns"), [10]);
        let client = client(server);
        let handle = worker(&client);
        assert_eq!(handle(1), [3]);
        run(home, "readers replay payments");
        assert_eq!(handle(1), [0]);
    });
}

/// The recorded rule rejects events and the dropped one does not. The index finds old and new
/// events. A subject's old and new events wait behind its parked one, while another continues.
#[test] // slow
fn rules_indexes_and_waiting_events_keep_working() {
    serve_each("features", |home, server| {
        failed(&home.run(&words("append claims text --subject patient/2")), 2, &["require_json"]);
        failed(&home.run(&words("append claims {}")), 2, &["require_subject"]);
        run(home, "append stock text");
        run(home, r#"append claims {"mrn":2} --subject patient/1"#);
        run(home, r#"append claims {"mrn":4} --subject patient/2"#);

        let sql = "SELECT id n FROM claims WHERE data ->> 'mrn' = 2 ORDER BY id";
        let plan = || home.ok(&["query", &format!("EXPLAIN QUERY PLAN {sql}"), "--format=csv"]);
        wait_until("the query uses the index", || plan().contains(" field"));
        assert_eq!(numbers(home, sql), [1, 3]);

        let client = client(server);
        let handle = worker(&client);
        assert_eq!(handle(1), [4]);
        run(home, "readers replay payments");
        assert_eq!(handle(3), [0, 1, 3]);
    });
}

/// The runs of 30f790eb do not identify the key of their hashes, so they are replaced. Searches are
/// right in the meantime.
#[test]
fn index_runs_are_rebuilt() {
    let mut outdated = fixtures("features");
    outdated.retain(|fixture| fixture.ends_with("0.1.0-30f790eb/features"));
    assert_eq!(outdated.len(), 1);
    for fixture in outdated {
        let home = Home::new();
        unpack(&fixture, &home.path("db"), "");
        let runs = || {
            let files = fs::read_dir(home.path("db")).unwrap().map(Result::unwrap);
            let runs =
                files.filter(|file| file.file_name().to_string_lossy().starts_with("index-"));
            BTreeSet::from_iter(
                runs.map(|run| (run.path(), run.metadata().unwrap().modified().ok())),
            )
        };
        let recorded = runs();
        assert!(!recorded.is_empty());
        wait_until("the runs are rebuilt", || {
            assert_eq!(numbers(&home, "SELECT id n FROM claims WHERE data ->> 'mrn' = 3"), [2]);
            assert_eq!(numbers(&home, "SELECT id n FROM claims WHERE subject = 'patient/2'"), [2]);
            numbers(&home, "SELECT ready n FROM _indexes") == [1]
        });
        assert!(runs().is_disjoint(&recorded));
    }
}

/// `compress` adds the index's copies to a database from before them, without an earlier open.
#[test]
fn compress_finishes_the_index() {
    let mut candidates = fixtures("database");
    candidates.retain(|fixture| fixture.ends_with("0.1.0-30f790eb/database"));
    let home = Home::new();
    unpack(&candidates[0], &home.path("db"), "");
    let compressed_index_bytes = || {
        assert_eq!(home.run(&["compress", "db"]).code, 0);
        let files = fs::read_dir(home.path("db")).unwrap().map(Result::unwrap);
        let runs = files.filter(|file| file.file_name().to_string_lossy().starts_with("index-"));
        runs.map(|run| run.metadata().unwrap().len()).sum::<u64>()
    };
    let at_once = compressed_index_bytes();
    assert_contents(&home, &candidates[0]);
    assert_eq!(at_once, compressed_index_bytes());
}

/// The old database sends a moved tenant's clients to the new one. That has the tenant's events
/// and rule, and matches a checkpoint from before the move.
#[test] // slow
fn a_moved_tenant_stays_moved() {
    for fixture in fixtures("moved") {
        for prefix in ["", "segment"] {
            let (old, new) = (Home::new(), Home::new());
            unpack(&fixture.with_file_name("features"), &old.path("db"), prefix);
            let append = words("append visits fracture --subject patient/7 --tenant 7");
            failed(&old.run(&append), 3, &["TENANT_MOVED", "moved.example:5432"]);
            assert!(run(&old, "tenants status 7").contains("has moved to moved.example:5432"));

            unpack(&fixture, &new.path("db"), prefix);
            failed(&new.run(&words("append visits x --tenant 7")), 2, &["require_subject"]);
            new.ok(&append);
            assert_eq!(column(&new, "read visits --tenant 7", "data"), ["check-up", "fracture"]);
            new.write("checkpoint", fs::read(fixture.with_extension("checkpoint")).unwrap());
            new.write("sign.pub", include_str!("../../../../test-fixtures/proofs/sign.pub"));
            run(&new, "verify --tenant 7 --signed-checkpoint checkpoint --public-key sign.pub");
        }
    }
}

/// The recorded connections: each is a command, followed by a frame on each line.
fn sessions(fixture: &Path) -> Vec<Vec<Frame>> {
    let frame = |line: &str| {
        let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        let mut decoder = FrameDecoder::for_client();
        decoder.push(&Vec::from_iter((0..line.len()).step_by(2).map(byte)));
        decoder.next().unwrap().expect("a complete frame")
    };
    let text = fs::read_to_string(fixture).unwrap();
    text.split("\n\n").map(|session| session.lines().skip(1).map(frame).collect()).collect()
}

fn is_success(frame: &&Frame) -> bool {
    frame.header.kind == FrameKind::Response && !frame.header.has(flag::ERROR)
}

/// A payload without progress reports, whose positions depend on when audit records commit.
fn without_progress(operation: u16, mut payload: &[u8]) -> Vec<u8> {
    if operation != Operation::Follow as u16 {
        return payload.to_vec();
    }
    let mut events = Vec::new();
    while let Some((run, length)) = RunView::parse(payload).unwrap() {
        if run.events.count() > 0 {
            events.extend_from_slice(&payload[..length]);
        }
        payload = &payload[length..];
    }
    events
}

/// A commit's body ends with the time of the newest entry that the reader has seen. The recorded
/// session wrote that entry, so its time differs in a replay. Zero skips the comparison.
fn without_seen_time(operation: u16, body: &[u8]) -> Vec<u8> {
    let has_tag = || {
        let request = Tagged::<Request>::decode(Operation::CommitReader, body).unwrap();
        request.tags.get(tag::SEEN_TIMESTAMP_NS).is_some()
    };
    let has_time = operation == Operation::CommitReader as u16 && has_tag();
    if has_time { [&body[..body.len() - 8], &[0; 8]].concat() } else { body.to_vec() }
}

/// Sends each request that succeeded in the recording, and expects the recorded payload.
fn replay(session: &[Frame], server: &Server) {
    let mut socket = TcpStream::connect(server.local_addr()).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let (mut decoder, mut buffer) = (FrameDecoder::for_client(), [0; 4096]);
    for Frame { header, body, payload } in session {
        let FrameHeader { kind, flags, operation, request_id, .. } = *header;
        let responses = session.iter().filter(is_success);
        let responses = responses.filter(|frame| frame.header.request_id == request_id);
        let recorded = Vec::from_iter(responses.map(|frame| &frame.payload[..]));
        if kind != FrameKind::Request || recorded.is_empty() {
            continue;
        }
        // The recorded timeout is dropped, because it could expire on a busy machine.
        let (mut bytes, length) = (Vec::new(), header.payload_len);
        let body = &without_seen_time(operation, body);
        encode_frame_head(kind, flags, operation, request_id, 0, body, length, &mut bytes);
        bytes.extend_from_slice(payload);
        socket.write_all(&bytes).unwrap();
        let (expected, mut found) = (without_progress(operation, &recorded.concat()), Vec::new());
        loop {
            let Some(frame) = decoder.next().unwrap() else {
                let count = socket.read(&mut buffer).unwrap();
                assert_ne!(count, 0, "the server closed the connection after {header:?}");
                decoder.push(&buffer[..count]);
                continue;
            };
            if frame.header.request_id == request_id {
                assert!(is_success(&&frame), "{header:?}: {frame:?}");
                found.extend_from_slice(&frame.payload);
                let is_complete = without_progress(operation, &found).len() >= expected.len();
                if frame.header.has(flag::END) || is_complete {
                    break;
                }
            }
        }
        assert_eq!(without_progress(operation, &found), expected, "{header:?}");
    }
}

/// A released client's requests return the same events and have the same effects.
#[test]
fn released_requests_are_served() {
    for fixture in fixtures("wire.txt") {
        let mut home = Home::new();
        unpack(&fixture.with_file_name("database"), &home.path("db"), "");
        let server = serve(&mut home, ClusterConfig::default());
        // The recorded server may have written more audit records, and a reader cannot commit a
        // position that the log has not reached. Appends would take the recorded producer ids.
        (0..16).for_each(|n| _ = run(&home, &format!("streams create padding{n} --class non-phi")));
        sessions(&fixture).iter().for_each(|session| replay(session, &server));
        assert_eq!(column(&home, "follow --type visit.moved --limit 1", "acting_for"), ["dr-kim"]);
        assert_eq!(column(&home, "read orders", "data"), ["first", "second", "third"]);
        assert_eq!(column(&home, "readers", "name"), ["wire"]);
        assert_eq!(column(&home, "readers", "lag_events"), [1]);
    }
}

/// Requests with tagged fields have the same effects.
#[test]
fn released_requests_for_features_are_served() {
    for fixture in fixtures("features-wire.txt") {
        let mut home = Home::new();
        unpack(&fixture.with_file_name("features"), &home.path("db"), "");
        let server = serve(&mut home, ClusterConfig::default());
        sessions(&fixture).iter().for_each(|session| replay(session, &server));
        failed(&home.run(&words("append rooms x")), 2, &["require_subject"]);
        assert!(run(&home, "indexes").contains("payer"));
        assert!(!column(&home, "readers parked payments", "offset").contains(&0.into()));
    }
}

/// A released server's responses decode without loss. Later versions may only append fields.
#[test]
fn released_responses_are_decoded() {
    let recordings = ["wire.txt", "features-wire.txt"].map(fixtures).concat();
    let frames = Vec::from_iter(recordings.iter().flat_map(|f| sessions(f)).flatten());
    for frame in frames.iter().filter(is_success).filter(|frame| !frame.body.is_empty()) {
        let operation = Operation::ALL.into_iter().find(|o| *o as u16 == frame.header.operation);
        let mut encoded = Vec::new();
        Tagged::<Response>::decode(operation.unwrap(), &frame.body).unwrap().encode(&mut encoded);
        assert!(encoded.starts_with(&frame.body), "{frame:?}");
    }
}

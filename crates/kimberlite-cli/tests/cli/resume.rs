//! Interrupted imports and exports continue without duplicates or gaps.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kimberlite::{DataClass, Offset};
use kimberlite_server::Server;
use kimberlite_testbed::{Direction, Filter, Relay, wait_until};

use crate::common::{Home, client, failed, ndjson, server, words};

fn events(home: &Home, stream: &str) -> Vec<String> {
    home.ok(&["read", stream, "--format", "lines"]).lines().map(str::to_string).collect()
}

fn expected(range: std::ops::Range<u64>) -> Vec<String> {
    range.map(|n| format!("event {n}")).collect()
}

/// An address of the server that lets only the first appends of a large import through, until the
/// cell is set. So the import cannot be over before the test has interrupted it.
fn held(server: &Server) -> (Relay, Arc<OnceLock<()>>) {
    const FIRST_BYTES: usize = 20_000;
    let (target, passed, gate) = (server.local_addr(), AtomicUsize::new(0), Arc::default());
    let opened: Arc<OnceLock<()>> = Arc::clone(&gate);
    let filter: Filter = Arc::new(move |way, bytes| {
        if way == Direction::Request && passed.fetch_add(bytes, Ordering::SeqCst) > FIRST_BYTES {
            opened.wait();
        }
        true
    });
    (Relay::start(move |_| Some((target, filter.clone()))).expect("a port"), gate)
}

/// An import that was killed and repeated stores every event once, in order; another run imports
/// nothing.
#[test] // slow
fn import_after_a_kill() {
    const EVENTS: u64 = 20_000;
    let server = server();
    let home = Home::of(&server);
    let client = client(&server);
    let stream = client.create_stream("s", DataClass::NonPhi).expect("made");
    home.write("in.ndjson", ndjson(0..EVENTS));
    let subscription = client.subscribe(stream, Offset(0)).expect("subscribed");
    let (relay, _gate) = held(&server);
    let import = ["import", "s", "in.ndjson", "--batch", "5", "-a", &relay.address.to_string()];
    let mut child = home.spawn(&import);
    let first = subscription.next(Some(Duration::from_secs(60))).expect("live");
    assert!(first.is_some(), "nothing came");
    child.kill().expect("it is there");
    child.wait().expect("it ends");
    let before = client.stream_info(stream).expect("there").next_offset;
    let done = home.ok(&["import", "s", "in.ndjson"]);
    assert_eq!(done, format!("imported: {EVENTS} events, offsets 0 to {}\n", EVENTS - 1));
    assert_eq!(events(&home, "s"), expected(0..EVENTS), "{before} were there after the kill");
    let again = home.ok(&["import", "s", "in.ndjson"]);
    assert!(again.starts_with("was imported before: 20000 events"), "{again}");
    assert_eq!(events(&home, "s").len() as u64, EVENTS);
}

/// An outdated progress file, as after a kill, is corrected from the stream, in either format.
#[test]
fn import_finds_what_it_did() {
    let home = Home::new();
    home.run_with(&["append", "source", "--create", "non-phi"], lines(0..30).as_bytes());
    home.ok(&["export", "source", "--format", "raw", "-o", "in.raw"]);
    home.write("in.ndjson", ndjson(0..30));
    for (format, file) in [("ndjson", "in.ndjson"), ("raw", "in.raw")] {
        let stream = format!("s_{format}");
        let import = ["import", &stream, file, "--format", format, "--create", "non-phi"];
        home.ok(&["append", &stream, "--create", "non-phi", "earlier"]);
        home.ok(&import);
        let progress = format!("{file}.progress");
        let text = String::from_utf8(home.file(&progress)).expect("text");
        let mut value: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        value["finished"] = false.into();
        value["events"] = 0.into();
        value["last_start"] = 0.into();
        value["position"] = if format == "raw" { 16.into() } else { 0.into() };
        home.write(&progress, value.to_string());
        let again = home.ok(&import);
        assert!(again.contains("30 events, offsets 1 to 30"), "{again}");
        assert_eq!(events(&home, &stream)[1..], expected(0..30), "{format}");
    }
}

/// An import stops when somebody else appends meanwhile. The same command then stores the rest of
/// the file once, in order, after those events, also if it is killed again.
#[test] // slow
fn import_continues_after_others() {
    const EVENTS: u64 = 20_000;
    let server = server();
    let home = Home::of(&server);
    let client = client(&server);
    let stream = client.create_stream("s", DataClass::NonPhi).expect("made");
    let rows: String = (0..EVENTS).map(|n| format!("\"a\n{n}\",x\n")).collect();
    home.write("in.csv", format!("n,note\n{rows}"));
    let subscription = client.subscribe(stream, Offset(0)).expect("subscribed");
    let import = |relay: &Relay| {
        home.spawn(&["import", "s", "in.csv", "--batch", "5", "-a", &relay.address.to_string()])
    };
    let (relay, gate) = held(&server);
    let child = import(&relay);
    assert!(subscription.next(Some(Duration::from_secs(60))).expect("live").is_some());
    client.append(stream, ["somebody else's"]).expect("appended");
    gate.set(()).expect("it was closed");
    let stopped = crate::common::ran(child.wait_with_output().expect("it ends"));
    assert!(stopped.code == 6 && stopped.err.contains("run the same command again"), "{stopped:?}");

    // Its progress is that of a run that was killed after its first appends.
    let early = home.file("in.csv.progress");
    let before = client.stream_info(stream).expect("there").next_offset;
    let (relay, _gate) = held(&server);
    let mut child = import(&relay);
    wait_until("more events are imported", || {
        client.stream_info(stream).expect("there").next_offset > before
    });
    child.kill().expect("it is there");
    child.wait().expect("it ends");
    assert_ne!(home.file("in.csv.progress"), early, "where it continues is saved first");
    let done = home.ok(&["import", "s", "in.csv"]);
    assert_eq!(done, format!("imported: {EVENTS} events, the last at offset {EVENTS}\n"));
    let stored = events(&home, "s");
    let rows = stored.iter().filter(|event| *event != "somebody else's");
    let expected = (0..EVENTS).map(|n| format!("{{\"n\":\"a\\n{n}\",\"note\":\"x\"}}"));
    assert!(stored.len() as u64 == EVENTS + 1 && rows.cloned().eq(expected));
    assert!(home.ok(&["import", "s", "in.csv"]).starts_with("was imported before: 20000 events"));

    let row = "{\"n\":\"new\",\"note\":\"x\"}";
    home.ok(&["append", "s", "somebody else's", row]);
    let grown = [home.file("in.csv"), b"new,x\n".to_vec()].concat();
    home.write("in.csv", grown);
    assert_eq!(home.run(&["import", "s", "in.csv"]).code, 6);
    let unclear = home.run(&["import", "s", "in.csv"]);
    assert!(unclear.code == 6 && unclear.err.contains("below line 1, the column names"));
}

fn lines(range: std::ops::Range<u64>) -> String {
    range.map(|n| format!("event {n}\n")).collect()
}

/// A file that has grown is continued; another file, another stream and foreign events are
/// conflicts, and nothing is appended.
#[test]
fn import_refuses_what_does_not_fit() {
    let home = Home::new();
    home.write("in.ndjson", ndjson(0..10));
    let import = ["import", "s", "in.ndjson", "--create", "non-phi"];
    home.ok(&import);
    let unfinished = |home: &Home| {
        let text = String::from_utf8(home.file("in.ndjson.progress")).expect("text");
        home.write("in.ndjson.progress", text.replace("\"finished\":true", "\"finished\":false"));
    };
    unfinished(&home);
    home.write("in.ndjson", ndjson(0..12));
    home.ok(&import);
    assert_eq!(events(&home, "s"), expected(0..12));

    unfinished(&home);
    home.write("in.ndjson", ndjson(100..112).replace("100", "99"));
    let other = home.run(&import);
    assert!(other.code == 6 && other.err.contains("not the file"), "{other:?}");

    home.write("in.ndjson", ndjson(0..20));
    home.ok(&["append", "s", "somebody else's"]);
    let foreign = home.run(&import);
    assert!(foreign.code == 6 && foreign.err.contains("another writer"), "{foreign:?}");

    home.ok(&["streams", "create", "t", "--class", "non-phi"]);
    let moved = home.run(&["import", "t", "in.ndjson"]);
    assert!(moved.code == 6 && moved.err.contains("another stream"), "{moved:?}");
    assert_eq!(events(&home, "s").len(), 13);
}

/// A changed row is a conflict even if the last imported row is intact. A progress file without a
/// digest is accepted, and gets one.
#[test]
fn import_compares_the_whole_prefix() {
    let home = Home::new();
    let import = |rows: &str| {
        home.write("in.csv", format!("a,b\n{rows}"));
        home.run(&words("import s in.csv --create non-phi --decimal text"))
    };
    failed(&import("1,10\n2,20\n3,30\n"), 0, &[]);
    failed(&import("7,77\n2,20\n3,30\n4,40\n"), 6, &["not the file"]);
    let mut progress: serde_json::Value =
        serde_json::from_slice(&home.file("in.csv.progress")).expect("JSON");
    progress.as_object_mut().expect("an object").remove("digest").expect("a digest");
    home.write("in.csv.progress", progress.to_string());
    failed(&import("1,10\n2,20\n3,30\n4,40\n"), 0, &[]);
    failed(&import("1,10\n8,88\n3,30\n4,40\n5,50\n"), 6, &["not the file"]);
    assert_eq!(events(&home, "s").len(), 4);
}

/// A finished import continues when its file grows, even after a line without an end, repeatedly
/// and in either format. Foreign events are only a conflict then.
#[test] // slow
fn import_of_a_file_that_grows() {
    for (home, _server) in Home::backends() {
        let import = ["import", "s", "in.ndjson", "--create", "non-phi"];
        let grow = |text: &str, wanted: u64| {
            let mut bytes = std::fs::read(home.path("in.ndjson")).unwrap_or_default();
            bytes.extend_from_slice(text.as_bytes());
            home.write("in.ndjson", bytes);
            let done = home.ok(&import);
            let last = wanted.saturating_sub(1);
            assert!(done.starts_with(&format!("imported: {wanted} events")), "{done}");
            assert!(wanted == 0 || done.ends_with(&format!(", offsets 0 to {last}\n")), "{done}");
            let again = home.ok(&import);
            assert_eq!(again, format!("was {}", done.replace("imported", "imported before")));
            assert_eq!(events(&home, "s"), expected(0..wanted));
        };
        home.write("in.ndjson", "");
        home.ok(&import);
        grow(&ndjson(0..2), 2);
        grow(&ndjson(2..3), 3);
        grow(ndjson(3..5).trim_end(), 5);
        grow(&format!("\n{}", ndjson(5..6).trim_end()), 6);
        grow(&format!(" \r\n\n{}", ndjson(6..7)), 7);

        home.ok(&["append", "s", "somebody else's"]);
        assert!(home.ok(&import).starts_with("was imported before: 7 events"));
        home.write("in.ndjson", [home.file("in.ndjson"), ndjson(7..8).into_bytes()].concat());
        let foreign = home.run(&import);
        assert!(foreign.code == 6 && foreign.err.contains("another writer"), "{foreign:?}");

        home.run_with(&["append", "source", "--create", "non-phi"], lines(0..3).as_bytes());
        let raw = ["import", "t", "in.raw", "--format", "raw", "--create", "non-phi"];
        for wanted in 3..6 {
            home.ok(&["export", "source", "--format", "raw", "-o", "in.raw", "--resume"]);
            assert!(home.ok(&raw).starts_with(&format!("imported: {wanted} events")));
            assert_eq!(events(&home, "t"), expected(0..wanted));
            home.ok(&["append", "source", &format!("event {wanted}")]);
        }
    }
}

/// A table's last row without a line end is imported, with a note. Once the file has ended with a
/// line end, such rows are left until they are complete.
#[test]
fn import_of_a_table_that_grows() {
    let home = Home::new();
    let import = ["import", "s", "in.csv", "--create", "non-phi", "--decimal", "text"];
    let grow = |text: &str, code: i32, words: &str, rows: &[&str]| {
        let mut bytes = std::fs::read(home.path("in.csv")).unwrap_or_default();
        bytes.extend_from_slice(text.as_bytes());
        home.write("in.csv", bytes);
        let ran = home.run(&import);
        assert!(ran.code == code && ran.err.contains(words), "{text:?}: {ran:?}");
        assert_eq!(ran.err.is_empty(), words.is_empty(), "{text:?}: {ran:?}");
        let row = |row: &&str| format!("{{\"a\":\"{}\",\"b\":\"{}\"}}", &row[..1], &row[2..]);
        assert_eq!(events(&home, "s"), rows.iter().map(row).collect::<Vec<_>>(), "{text:?}");
    };
    grow("a;b\n1;2\n3;12", 0, "is taken as complete", &["1;2", "3;12"]);
    grow("", 0, "", &["1;2", "3;12"]);
    grow("\n4;5", 0, "is taken as complete", &["1;2", "3;12", "4;5"]);
    let grown = ["1;2", "3;12", "4;5", "6;7", "7;8", "9;10"];
    grow("\n6;7\n", 0, "", &grown[..4]);
    grow("7;8\n9;1", 0, "is left for the next import", &grown[..5]);
    grow("", 0, "is left for the next import", &grown[..5]);
    grow("0\n1", 2, "line 8: the file ends after 1 of 2 cells", &grown);
    grow(";1\n", 0, "", &[&grown[..], &["1;1"]].concat());

    // After an interruption the rest of a file is imported whole.
    home.write("whole.csv", "a;b\n1;2\n3;4");
    let import = ["import", "t", "whole.csv", "--create", "non-phi", "--decimal", "text"];
    assert_eq!(home.run(&import).code, 0);
    let mut progress: serde_json::Value =
        serde_json::from_slice(&home.file("whole.csv.progress")).expect("JSON");
    for (field, value) in [("events", 1), ("position", 8), ("last_start", 4), ("last_line", 1)] {
        progress[field] = value.into();
    }
    progress["finished"] = false.into();
    progress["digest"] = serde_json::Value::Null;
    home.write("whole.csv.progress", progress.to_string());
    home.write("whole.csv", "a;b\n1;2\n3;4\n5;6");
    assert!(home.run(&import).out.starts_with("imported: 3 events"));
}

/// If an imported last row has grown, every later run stops and names its event. That also holds
/// if the first run was killed before it could record the row.
#[test] // slow
fn import_stops_at_a_row_that_has_grown() {
    let home = Home::new();
    for (format, first, added, line) in [
        ("csv", "id,amount\n1,100\n2,12", "50\n3,7\n", 3),
        ("lines", "paid 100\npaid 12", "50", 2),
        ("ndjson", "100\n12", "50\n", 2),
        ("hl7", "MSH|^~\\&|A\rPID|1\rMSH|^~\\&|B\rPID|2\r", "OBX|1\r", 3),
    ] {
        let import = ["import", format, format, "--format", format, "--create", "non-phi"];
        home.write(format, first);
        failed(&home.run(&import), 0, &[]);
        let stored = events(&home, format);
        home.write(format, format!("{first}{added}"));
        let path = format!("{format}.progress");
        let finished: serde_json::Value = serde_json::from_slice(&home.file(&path)).expect("JSON");
        let mut killed = finished.clone();
        for field in ["events", "position", "last_start"] {
            killed[field] = 0.into();
        }
        killed["finished"] = false.into();
        for progress in [finished, killed] {
            home.write(&path, progress.to_string());
            let place = format!("line {line} has grown");
            for _ in 0..2 {
                failed(&home.run(&import), 6, &[&place, "the event at offset 1 is incomplete"]);
            }
        }
        assert_eq!(events(&home, format), stored, "{format}");
    }
}

/// With other options the same file has other events. The error names the options of before, and
/// for another file it says what to do in the file's format.
#[test]
fn import_with_other_options() {
    let home = Home::new();
    home.write("in.csv", b"Name;Betrag\nM\xfcller;1,5\n");
    let import = ["import", "s", "in.csv", "--create", "non-phi", "--encoding", "cp1252"];
    let numbers = ["--number", "Betrag", "--null", "n a", "--decimal", "comma"];
    home.ok(&[&import[..], &numbers].concat());
    let other = home.run(&[&import[..], &["--decimal", "text"]].concat());
    let options = ": --encoding windows-1252 --decimal comma --number Betrag --null 'n a'\n";
    assert!(other.code == 6 && other.err.contains(options), "{other:?}");
    assert!(home.ok(&[&import[..], &numbers].concat()).starts_with("was imported before"));

    home.write("in.csv", b"Name;Betrag\nZoe;1,5\n");
    let table = home.run(&[&import[..], &numbers].concat());
    assert!(table.code == 6 && table.err.contains("below the column names"), "{table:?}");
    home.write("in.ndjson", ndjson(0..3));
    home.ok(&["import", "t", "in.ndjson", "--create", "non-phi"]);
    home.write("in.ndjson", ndjson(7..9));
    let lines = home.run(&["import", "t", "in.ndjson"]);
    assert!(lines.code == 6 && !lines.err.contains("column"), "{lines:?}");
    home.ok(&["import", "t", "in.ndjson", "--progress", "new"]);
    assert_eq!(events(&home, "t"), [expected(0..3), expected(7..9)].concat());
}

/// An invalid line is found before anything is written, and the same command imports the corrected
/// file. An incomplete last line is imported once it is complete.
#[test]
fn import_refuses_a_bad_line() {
    let home = Home::new();
    let import = ["import", "s", "in.ndjson", "--create", "non-phi"];
    home.write("in.ndjson", format!("{}oops\n{}", ndjson(0..5), ndjson(5..9)));
    let bad = home.run(&import);
    assert!(bad.code == 2 && bad.err.contains("in.ndjson, line 6"), "{bad:?}");
    assert_eq!(home.run(&["read", "s"]).code, 3);
    let whole = ndjson(0..9);
    home.write("in.ndjson", &whole[..whole.len() - 5]);
    let growing = home.run(&import);
    assert!(growing.code == 2 && growing.err.contains("line 9"), "{growing:?}");
    assert!(growing.err.contains("run the same command again"), "{growing:?}");
    assert_eq!(events(&home, "s"), expected(0..8));
    home.write("in.ndjson", whole);
    home.ok(&import);
    assert_eq!(events(&home, "s"), expected(0..9));
}

/// Standard input can be imported too.
#[test]
fn import_from_a_pipe() {
    let home = Home::new();
    let args = ["import", "s", "-", "--create", "deidentified"];
    assert_eq!(home.run_with(&args, ndjson(0..7).as_bytes()).code, 0);
    assert_eq!(events(&home, "s"), expected(0..7));
}

/// An export that was truncated anywhere is completed to the same bytes; a complete one is
/// unchanged; later events are added.
#[test] // slow
fn export_after_any_cut() {
    let home = Home::new();
    home.run_with(&["append", "s", "--create", "non-phi"], lines(0..12).as_bytes());
    home.run_with(&["append", "s", "-f", "binary"], b"\xff\xfe\n\n");
    for format in ["ndjson", "raw"] {
        let export = |name: &str, resume: &[&str]| {
            home.ok(&[&["export", "s", "--format", format, "-o", name], resume].concat())
        };
        export("whole", &[]);
        let whole = home.file("whole");
        let tail = whole.len() - 90;
        for cut in [0, 1, 15, 16, 17, 60, 100, tail, tail + 40, whole.len() - 1, whole.len()] {
            home.write("cut", &whole[..cut]);
            export("cut", &["--resume"]);
            assert_eq!(home.file("cut"), whole, "{format}, cut at {cut}");
            std::fs::remove_file(home.path("cut")).expect("it is there");
        }
        home.ok(&["append", "s", "more"]);
        export("whole", &["--resume"]);
        export("anew", &["--resume"]);
        assert_eq!(home.file("whole"), home.file("anew"));
        for name in ["whole", "anew"] {
            std::fs::remove_file(home.path(name)).expect("it is there");
        }
    }
}

/// A name ending in .gz creates a compressed file. A truncated one is completed without duplicates;
/// other files are left unchanged.
#[test]
fn packed_exports() {
    use std::io::Read;
    let home = Home::new();
    home.run_with(&["append", "s", "--create", "phi"], lines(0..500).as_bytes());
    let unpacked = |name: &str| {
        let (file, mut text) = (home.file(name), String::new());
        let read = flate2::read::MultiGzDecoder::new(&file[..]).read_to_string(&mut text);
        read.expect("a packed file");
        text
    };
    home.ok(&["export", "s", "-o", "plain"]);
    home.ok(&["export", "s", "-o", "s.gz", "--to", "300"]);
    let first = home.file("s.gz").len();
    home.ok(&["export", "s", "-o", "s.gz", "--resume"]);
    home.ok(&["export", "s", "-o", "s.gz", "--resume"]);
    let plain = String::from_utf8(home.file("plain")).expect("text");
    assert_eq!(unpacked("s.gz"), plain);
    let whole = home.file("s.gz");
    for cut in [0, 5, 30, first - 1, first, first + 1, first + 40, whole.len() - 1] {
        home.write("s.gz", &whole[..cut]);
        home.ok(&["export", "s", "-o", "s.gz", "--resume"]);
        assert_eq!(unpacked("s.gz"), plain, "cut at {cut}");
    }
    home.ok(&["import", "t", "s.gz", "--create", "phi"]);
    assert_eq!(events(&home, "t"), expected(0..500));
    let mut other = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut other, b"an only copy\n").expect("packed");
    let other = other.finish().expect("packed");
    for bytes in [&other[..], b"an only copy\n"] {
        home.write("other.gz", bytes);
        assert_eq!(home.run(&["export", "s", "-o", "other.gz", "--resume"]).code, 2);
        assert_eq!(home.file("other.gz"), bytes);
    }
    home.ok(&["query", "SELECT 1 AS n", "-f", "csv", "-o", "q.csv.gz"]);
    assert_eq!(unpacked("q.csv.gz"), "n\r\n1\r\n");
}

/// Every output is readable only by its owner, whatever the data class, the umask and the
/// permissions of a file that it replaces or continues.
#[cfg(unix)]
#[test]
fn output_files_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let (_server, home) = crate::subject_request::signing_server("reader", "");
    home.write("in.ndjson", ndjson(0..1));
    for shared in ["in.ndjson.progress.partial", "resumed.ndjson"] {
        home.write(shared, "");
        std::fs::set_permissions(home.path(shared), PermissionsExt::from_mode(0o666)).unwrap();
    }
    for (line, file, expected) in [
        ("import s in.ndjson --create non-phi", "in.ndjson.progress", 0o600),
        ("append s x --subject p", "in.ndjson.progress", 0o600),
        ("export s new.ndjson", "new.ndjson", 0o600),
        ("export s new.parquet", "new.parquet", 0o600),
        ("export s resumed.ndjson --resume", "resumed.ndjson", 0o600),
        ("query 'SELECT 1' -o rows.csv", "rows.csv", 0o600),
        ("audit --subject p -o report.csv", "report.csv", 0o600),
        ("sign -o checkpoint", "checkpoint", 0o600),
        ("subject-request --subject p --reference r -o request", "request", 0o700),
    ] {
        let mut command = std::process::Command::new("sh");
        command.args(["-c", &format!("umask 0; exec \"$0\" {line}"), crate::common::BINARY]);
        home.environment(&mut command);
        let ran = crate::common::ran(command.output().expect("it runs"));
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        let mode = std::fs::metadata(home.path(file)).expect(file).permissions().mode();
        assert_eq!(mode & 0o777, expected, "{line}");
    }
}

/// Files that are not exports are left unchanged.
#[test]
fn export_leaves_other_files_alone() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "a", "b"]);
    home.ok(&["export", "s", "-o", "whole"]);
    let noted = [&home.file("whole")[..], b"a note"].concat();
    for other in [&b"an only copy"[..], b"{\"my\":\"settings\"}", &noted] {
        home.write("file", other);
        let ran = home.run(&["export", "s", "-o", "file", "--resume"]);
        assert!(ran.code == 2 && ran.err.contains("not from an export"), "{ran:?}");
        assert_eq!(home.file("file"), other);
    }
    assert_eq!(home.ok(&["export", "s", "-o", "-"]).as_bytes(), home.file("whole"));
}

/// A file that starts after the range would never be complete.
#[test]
fn export_refuses_a_later_beginning() {
    let home = Home::new();
    home.run_with(&["append", "s", "--create", "non-phi"], lines(0..9).as_bytes());
    home.ok(&["export", "s", "-o", "part", "--from", "3"]);
    let ran = home.run(&["export", "s", "-o", "part", "--resume"]);
    assert!(ran.code == 6 && ran.err.contains("starts at offset 3"), "{ran:?}");
    home.ok(&["export", "s", "-o", "part", "--resume", "--from", "3"]);
}

/// A file of another stream or range is not continued.
#[test]
fn export_refuses_what_does_not_fit() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "a", "b"]);
    home.ok(&["append", "t", "--create", "non-phi", "a", "c", "d"]);
    for format in ["ndjson", "raw"] {
        let file = format!("s.{format}");
        home.ok(&["export", "s", "--format", format, "-o", &file]);
        let before = home.file(&file);
        let other = home.run(&["export", "t", "--format", format, "-o", &file, "--resume"]);
        assert!(other.code == 6 && other.err.contains("not in this stream"), "{other:?}");
        let range = ["export", "s", "--format", format, "-o", &file, "--resume", "--to", "1"];
        assert_eq!(home.run(&range).code, 6);
        assert_eq!(home.file(&file), before);
    }
}

/// Events exported from one stream and imported into another are identical.
#[test]
fn there_and_back() {
    let home = Home::new();
    let all: Vec<u8> = (0..=255).collect();
    home.run_with(&["append", "s", "--create", "non-phi", "-f", "binary"], &all);
    home.run_with(&["append", "s", "-f", "binary"], b"");
    home.run_with(&["append", "s"], "grüße \u{2028} \u{1f44b}\n\u{9b}\x7f\n".as_bytes());
    for format in ["ndjson", "raw"] {
        let stream = format!("back_{format}");
        home.ok(&["export", "s", "--format", format, "-o", format]);
        home.ok(&["import", &stream, format, "--format", format, "--create", "non-phi"]);
        let bytes = |stream: &str| {
            let sql = format!("SELECT id, hex(data) FROM {stream} ORDER BY id");
            home.ok(&["query", &sql, "-f", "csv"])
        };
        assert_eq!(bytes(&stream), bytes("s"), "{format}");
    }
}

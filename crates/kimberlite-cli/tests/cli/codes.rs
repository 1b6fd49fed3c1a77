//! Tests every exit code, and that messages name cause and remedy.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::common::{Home, client, dead_address, failed, server};

/// 3: errors name what is missing and what to do.
#[test]
fn not_found() {
    let home = Home::new();
    failed(&home.run(&["read", "s"]), 3, &["no database in \"db\"", "streams create"]);
    // A folder without a database may be an unmounted disk.
    std::fs::create_dir(home.path("empty")).expect("made");
    for command in [&["verify"][..], &["streams", "list"], &["query", "SELECT 1"]] {
        let ran = home.run(&[command, &["-a", "embedded:empty"]].concat());
        failed(&ran, 3, &["no database in \"empty\""]);
    }
    assert_eq!(std::fs::read_dir(home.path("empty")).expect("there").count(), 0);
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    for command in ["read", "tail", "append", "verify", "export"] {
        let ran = home.run(&[command, "missing"]);
        failed(&ran, 3, &["missing", "STREAM_NOT_FOUND", "streams list"]);
    }
    failed(&home.run(&["read", "s", "--from", "2"]), 3, &["--from is 2", "0 to 1"]);
    failed(&home.run(&["import", "s", "none.ndjson"]), 3, &["none.ndjson"]);
    failed(&home.run(&["append", "s", "--file", "none.txt"]), 3, &["none.txt"]);
    let server = server();
    let home = Home::of(&server);
    failed(&home.run(&["streams", "list", "--tenant", "9"]), 3, &["TENANT_NOT_FOUND", "--tenant"]);
}

/// 4: a wrong or missing token, which is never repeated.
#[test]
fn refused() {
    let server = server();
    let home = Home::of(&server);
    let wrong = home.run(&["streams", "list", "--token", "not-this-one"]);
    failed(&wrong, 4, &["AUTH_FAILED", "check the token"]);
    assert!(!wrong.err.contains("not-this-one"));
    let none = home.command(&["streams", "list"]).env_remove("KIMBERLITE_TOKEN").output();
    failed(&crate::common::ran(none.expect("runs")), 4, &["--token-file"]);
    home.write("token", "secret\n");
    home.ok(&["streams", "list", "--token-file", "token"]);
    home.write("token", "The token of clerk, shown only once:\n\nsecret\n");
    let whole_output = home.run(&["streams", "list", "--token-file", "token"]);
    assert!(whole_output.code == 4 && whole_output.err.contains("token has several lines"));
}

/// 5: no server listens.
#[test]
fn unavailable() {
    let home = Home { address: dead_address(), ..Home::new() };
    let ran = home.run(&["read", "s", "--timeout-ms", "500"]);
    failed(&ran, 5, &["CONNECTION_FAILED", &home.address, "kimberlite dev"]);
}

/// 6: existing files are not overwritten; a port in use is reported.
#[test]
fn conflict() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    home.write("there", "precious");
    failed(&home.run(&["export", "s", "-o", "there"]), 6, &["already exists", "--resume"]);
    assert_eq!(home.file("there"), b"precious");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    let ran = home.run(&["dev", "--listen", &address]);
    assert!(ran.code != 0 && ran.err.contains("--listen 127.0.0.1:0"), "{ran:?}");
}

/// `dev` only serves this machine, and its errors only mention its own options.
#[test]
fn dev_stays_on_this_machine() {
    let ran = Home::new().run(&["dev", "--listen", "0.0.0.0:0"]);
    assert!(ran.code != 0 && ran.err.contains("--listen localhost:5432"), "{ran:?}");
    assert!(!ran.err.contains("insecure") && ran.err.contains("kimberlite-server"), "{ran:?}");
}

/// 7: nothing is imported from a damaged or truncated raw file.
#[test]
fn not_verified() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "first", "second"]);
    home.ok(&["export", "s", "--format", "raw", "-o", "s.raw"]);
    let whole = home.file("s.raw");
    let mut bytes = whole.clone();
    let at = bytes.windows(6).position(|part| part == b"second").expect("it is there");
    bytes[at] ^= 1;
    home.write("bad.raw", &bytes);
    let bad = home.run(&["import", "t", "bad.raw", "--format", "raw", "--create", "non-phi"]);
    failed(&bad, 7, &["bad.raw", "offset 1", "checksum"]);
    assert_eq!(home.run(&["read", "t"]).code, 3);
    home.write("cut.raw", &whole[..whole.len() - 30]);
    let cut = home.run(&["import", "u", "cut.raw", "--format", "raw", "--create", "non-phi"]);
    failed(&cut, 2, &["cut.raw is truncated after 1 events", "export --resume"]);
    home.write("cut.raw", &whole);
    home.ok(&["import", "u", "cut.raw", "--format", "raw", "--create", "non-phi"]);
    assert_eq!(home.ok(&["read", "u", "--format", "lines"]), "first\nsecond\n");
}

/// 7: a byte that changed on disk is found with its offset, by the database and locally; other
/// streams and earlier events are intact.
#[test]
fn damaged_log() {
    let home = Home::new();
    home.ok(&["append", "sound", "--create", "non-phi", "whole"]);
    home.ok(&["append", "hurt", "--create", "non-phi", "first", "second"]);
    for event in ["third", "a marked event", "fifth"] {
        home.ok(&["append", "hurt", event]);
    }
    let segment = "db/segment-00000000000000000001";
    let mut bytes = home.file(segment);
    let mark = b"a marked event";
    let at = bytes.windows(mark.len()).position(|part| part == mark).expect("it is there");
    bytes[at] ^= 1;
    home.write(segment, bytes);
    for args in [&["verify"][..], &["verify", "--local"]] {
        let ran = home.run(args);
        failed(&ran, 7, &["1 of ", "kimberlite repair DIRECTORY --from"]);
        assert!(ran.out.contains("ok   sound: 1 events"), "{ran:?}");
        assert!(
            ran.out.contains("BAD  hurt: the block at offset 3 does not match the hash chain"),
            "{ran:?}"
        );
    }
    failed(&home.run(&["read", "hurt", "--from", "3"]), 7, &["CORRUPTION", "offset 3"]);
    let before = home.ok(&["read", "hurt", "--to", "3", "--format", "lines"]);
    assert_eq!(before, "first\nsecond\nthird\n");
}

/// 8: an append without a response. The proxy forwards the request and drops the response.
#[test]
fn unknown_outcome() {
    let words = ["it is unknown whether the last batch was appended", "read the end"];
    without_response(&["append", "s", "the marked event"], &words);
}

/// 8: the same for a transaction.
#[test]
fn unknown_outcome_of_a_transaction() {
    let words = ["it is unknown whether the transaction was committed", "read the end"];
    without_response(&["transact", "--append", "s", "the marked event"], &words);
}

fn without_response(args: &[&str], words: &[&str]) {
    let server = server();
    let home = Home::of(&server);
    home.ok(&["streams", "create", "s", "--class", "non-phi"]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let target = server.local_addr();
    std::thread::spawn(move || {
        for inbound in listener.incoming().flatten() {
            let outbound = TcpStream::connect(target).expect("the server is there");
            drop_responses_after(inbound, outbound, b"the marked event");
        }
    });
    // Connecting, which must succeed, gets only a third of the timeout.
    failed(&home.run(&[args, &["-a", &address, "--timeout-ms", "7500"]].concat()), 8, words);
    assert_eq!(client(&server).stream_by_name("s").expect("there").next_offset, 1);
}

/// Copies both ways, but responses only until the mark was sent.
fn drop_responses_after(inbound: TcpStream, outbound: TcpStream, mark: &'static [u8]) {
    let seen = Arc::new(AtomicBool::new(false));
    let copy = |mut from: TcpStream, mut to: TcpStream, seen: Arc<AtomicBool>, requests: bool| {
        std::thread::spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                let bytes = &buffer[..count];
                if requests && bytes.windows(mark.len()).any(|part| part == mark) {
                    seen.store(true, Ordering::SeqCst);
                }
                if (requests || !seen.load(Ordering::SeqCst)) && to.write_all(bytes).is_err() {
                    return;
                }
            }
        })
    };
    let (in_two, out_two) = (inbound.try_clone(), outbound.try_clone());
    copy(inbound, outbound, seen.clone(), true);
    copy(out_two.expect("a handle"), in_two.expect("a handle"), seen, false);
}

/// 1: general failures, such as a full disk.
#[cfg(target_os = "linux")]
#[test]
fn plain_failure() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    let full = std::fs::File::options().write(true).open("/dev/full").expect("it is there");
    let output = home.command(&["read", "s"]).stdout(full).output().expect("runs");
    failed(&crate::common::ran(output), 1, &["standard output", "No space left"]);
}

/// 1: a file size limit is reported like a full disk, and the export continues when there is room.
#[cfg(target_os = "linux")]
#[test]
fn files_that_grow_too_large() {
    let server = server();
    let home = Home::of(&server);
    let event = "x".repeat(300_000);
    let lines = [event.as_str(); 4].join("\n");
    home.run_with(&["append", "s", "--create", "non-phi"], lines.as_bytes());
    // Blocks of 512 or 1,024 bytes, depending on the shell.
    let script = "ulimit -f 600; exec \"$0\" export s -o out.ndjson";
    let mut command = std::process::Command::new("sh");
    command.args(["-c", script, crate::common::BINARY]);
    home.environment(&mut command);
    let ran = crate::common::ran(command.output().expect("it runs"));
    failed(&ran, 1, &["out.ndjson: File too large", "--resume continues from there"]);
    home.ok(&["export", "s", "-o", "out.ndjson", "--resume"]);
    home.ok(&["export", "s", "-o", "whole.ndjson"]);
    assert!(home.file("out.ndjson") == home.file("whole.ndjson"));
}

/// 1: on a full disk the error says only that nothing was written: no unknown outcome, and no log
/// lines without -v.
#[cfg(unix)]
#[test]
fn a_database_without_room() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "first"]);
    home.write("big", "x".repeat(8_000_000));
    let run = |options: &str| {
        // Blocks of 512 or 1,024 bytes, depending on the shell.
        let script = format!("ulimit -f 4096; exec \"$0\" append s -f binary -F big {options}");
        let mut command = std::process::Command::new("sh");
        command.args(["-c", &script, crate::common::BINARY]);
        home.environment(&mut command);
        crate::common::ran(command.output().expect("it runs"))
    };
    let ran = run("");
    failed(&ran, 1, &["STORAGE", "none of this group was written"]);
    assert!(!ran.err.contains("unknown") && !ran.err.contains("ERROR"), "{ran:?}");
    let loud = run("-v");
    failed(&loud, 1, &["a group could not be committed"]);
    assert_eq!(home.ok(&["read", "s", "--format", "lines"]), "first\n");
    home.ok(&["append", "s", "-q", "-f", "binary", "-F", "big"]);
}

/// 1: a server on a full disk reports the same, and later appends succeed.
#[cfg(unix)]
#[test]
fn a_server_without_room() {
    use kimberlite_testbed::OutputLines;
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "first"]);
    home.write("big", "x".repeat(8_000_000));
    let script = "ulimit -f 4096; exec \"$0\" dev --listen 127.0.0.1:0 --data-dir db";
    let mut command = std::process::Command::new("sh");
    command.args(["-c", script, crate::common::BINARY]);
    home.environment(&mut command);
    command.stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::null());
    let mut server = command.spawn().expect("it starts");
    let mut lines = OutputLines::new("kimberlite", &mut server);
    let mut after = |mark: &str| {
        let line = lines.find(|line| line.contains(mark)).expect(mark);
        line.split_whitespace().nth(1).expect("a value").to_string()
    };
    let (address, token) = (after("address  "), after("token  "));
    let with = |args: &[&str]| home.run(&[args, &["-a", &address, "--token", &token]].concat());
    let ran = with(&["append", "s", "-f", "binary", "-F", "big"]);
    failed(&ran, 1, &["STORAGE", "none of this group was written"]);
    assert!(!ran.err.contains("unknown"), "{ran:?}");
    assert_eq!(with(&["append", "s", "second"]).code, 0);
    assert_eq!(with(&["read", "s", "--format", "lines"]).out, "first\nsecond\n");
    crate::common::signal(&server, rustix::process::Signal::INT);
    assert_eq!(server.wait().expect("it ends").code(), Some(0));
}

/// 2: an empty stream name and `_audit` get specific errors.
#[test]
fn names_that_name_no_stream() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    failed(&home.run(&["append", "", "x"]), 2, &["the stream's name is empty"]);
    failed(&home.run(&["append", "", "x", "--create", "phi"]), 2, &["name is empty"]);
    for command in ["read", "tail", "append", "export"] {
        failed(&home.run(&[command, "_audit"]), 2, &["SELECT text FROM _audit"]);
    }
    home.ok(&["query", "SELECT text FROM _audit"]);
}

/// 143 and 130: the exit code contains the signal, and an embedded database is closed properly.
#[cfg(unix)]
#[test]
fn signals() {
    use rustix::process::Signal;
    for (number, code) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        let home = Home::new();
        home.ok(&["append", "s", "--create", "non-phi", "x"]);
        let mut child = home.spawn(&["tail", "-f", "s"]);
        // The first event shows that the command is running.
        let mut byte = [0];
        child.stdout.as_mut().expect("piped").read_exact(&mut byte).expect("an event comes");
        crate::common::signal(&child, number);
        assert_eq!(child.wait().expect("it ends").code(), Some(code));
        home.ok(&["verify"]);
    }
}

/// Signals that were ignored at startup, as under `nohup` or in a background shell, stay ignored;
/// others are handled.
#[cfg(target_os = "linux")]
#[test]
fn ignored_signals_stay_ignored() {
    use kimberlite_testbed::OutputLines;
    use rustix::process::Signal;
    let server = server();
    let home = Home::of(&server);
    home.ok(&["append", "s", "--create", "non-phi", "first"]);
    let mut command = std::process::Command::new("sh");
    let script = "trap '' INT; exec \"$0\" tail -f s --format lines";
    command.args(["-c", script, crate::common::BINARY]);
    home.environment(&mut command);
    let mut child = command.stdout(std::process::Stdio::piped()).spawn().expect("it starts");
    let mut lines = OutputLines::new("kimberlite", &mut child);
    assert_eq!(lines.next().expect("a line"), "first");
    crate::common::signal(&child, Signal::INT);
    home.ok(&["append", "s", "second"]);
    assert_eq!(lines.next().expect("it goes on"), "second");
    crate::common::signal(&child, Signal::TERM);
    assert_eq!(child.wait().expect("it ends").code(), Some(143));
}

/// 0: a development server prints how to connect, serves requests, stops on Ctrl-C and removes its
/// folder.
#[cfg(unix)]
#[test]
fn dev_server() {
    use kimberlite_testbed::OutputLines;
    let home = Home::new();
    let mut child = home.spawn(&["dev", "--listen", "127.0.0.1:0", "--tenant", "3"]);
    let mut lines = OutputLines::new("kimberlite", &mut child);
    let mut after = |mark: &str| {
        let line = lines.find(|line| line.contains(mark)).expect(mark);
        line.split_whitespace().nth(1).expect("a value").to_string()
    };
    let (address, token) = (after("address  "), after("token  "));
    let folder = after("database  ");
    for language in ["Rust", "Python", "C "] {
        after(language);
    }
    after("Ctrl-C");
    let connection = ["-a", &address, "--token", &token, "--tenant", "3"];
    let with = |args: &[&str]| home.ok(&[args, &connection].concat());
    with(&["append", "s", "hello", "--create", "non-phi"]);
    assert_eq!(with(&["read", "s", "--format", "lines"]), "hello\n");
    assert!(crate::common::exists(&folder));
    crate::common::signal(&child, rustix::process::Signal::INT);
    assert_eq!(child.wait().expect("it ends").code(), Some(0));
    assert!(!crate::common::exists(&folder), "{folder} was left behind");
}

//! `follow`, named readers, and `readers`.

use std::io::{BufRead, BufReader};
use std::process::Child;

use serde_json::{Value, json};

use crate::common::{Home, failed, json_lines, ran, server};

fn fill(home: &Home) {
    home.ok(&["append", "account-1", "a", "b", "--create", "phi", "--type", "opened"]);
    home.ok(&["append", "log", "c", "--create", "non-phi", "--subject", "x"]);
    home.ok(&["append", "account-2", "d", "--create", "deidentified", "--acting-for", "ann"]);
    home.ok(&["append", "account-1", "e"]);
}

/// The data of the events that `follow` shows with these options.
fn data(home: &Home, options: &str) -> String {
    let args: Vec<_> = ["follow", "-f", "raw"].into_iter().chain(options.split(' ')).collect();
    home.ok(&args)
}

fn readers(home: &Home) -> Vec<Value> {
    json_lines(&home.ok(&["readers", "-f", "ndjson"]))
}

/// Starts the reader `r`, and returns once it has shown all events of `fill`.
fn caught_up(home: &Home) -> Child {
    let mut child = home.spawn(&["follow", "--reader", "r", "--limit", "6"]);
    assert_eq!(BufReader::new(child.stdout.as_mut().expect("piped")).lines().take(5).count(), 5);
    child
}

/// All streams come in the order of their commits, from a position on, through every filter.
#[test] // slow
fn order_and_filters() {
    for (home, _server) in Home::backends() {
        fill(&home);
        assert_eq!(data(&home, "-l 5"), "abcde");
        assert_eq!(data(&home, "-l 1"), "a");
        assert_eq!(data(&home, "-l 4 --prefix ACCOUNT-"), "abde");
        assert_eq!(data(&home, "-l 2 --class non-phi --class deidentified"), "cd");
        assert_eq!(data(&home, "-l 1 --subject x"), "c");
        let all: Value = serde_json::from_str(&home.ok(&["follow", "-l", "5", "-f", "json"]))
            .expect("a complete array");
        assert_eq!(data(&home, &format!("-l 2 --from {}", all[3]["position"])), "de");
        let from = all[4]["position"].to_string();
        let time = |at: usize| all[at]["timestamp"].as_str().expect("a time");
        assert_eq!(data(&home, &format!("-l 1 --from {from} --last-timestamp {}", time(3))), "e");
        for wrong in [time(2), "2001-01-01"] {
            let args = ["follow", "-l", "1", "--from", &from, "--last-timestamp", wrong];
            failed(&home.run(&args), 3, &["restored"]);
        }
        failed(&home.run(&["follow", "--from", "999999"]), 3, &["999999", "is at position"]);
    }
}

/// Every format with fields names position, stream, offset and writer, safely for a terminal.
#[test]
fn formats_name_the_origin() {
    let server = server();
    let home = Home::of(&server);
    home.ok(&["append", "other", "x", "--create", "phi"]);
    let (stream, user) = ("a b\u{202e}", "ann\u{202e}");
    home.ok(&["append", stream, "before", "--create", "phi"]);
    let options = ["--type", "t", "--event-id", "i", "--acting-for", user, "--purpose", "care"];
    let report = home.ok(&[&["append", stream, "7"][..], &options].concat());
    let position = report.trim().rsplit(' ').next().expect("a position");
    let show = |format| {
        let out = home.ok(&["follow", "--type", "t", "-l", "1", "-f", format]);
        assert!(!out.contains('\u{202e}'), "{out:?}");
        out
    };
    let text = show("text");
    assert!(text.starts_with(&format!("{position}\ta b\\u{{202e}}\t1\t")), "{text}");
    let end = "\t7\ttype=t\tevent_id=i\twritten_by=development\tacting_for=ann\\u{202e}\t\
               purpose=care\n";
    assert!(text.ends_with(end), "{text}");
    let mut event = json_lines(&show("ndjson")).remove(0);
    assert_eq!(event["position"].take().to_string(), position);
    assert!(event["timestamp"].take().is_string());
    let expected = json!({
        "position": null, "stream": stream, "offset": 1, "timestamp": null, "data": "7",
        "type": "t", "event_id": "i",
        "written_by": "development", "acting_for": user, "purpose": "care",
    });
    assert_eq!(event, expected);
    let expected = json!({
        "specversion": "1.0", "id": "i", "type": "t", "data": 7,
        "source": "/tenants/1/streams/a%20b%E2%80%AE",
        "kimberliteposition": position, "kimberlitestream": stream, "kimberliteoffset": "1",
        "kimberlitewrittenby": "development", "kimberliteactingfor": user,
        "kimberlitepurpose": "care",
    });
    let mut shown = json_lines(&show("cloudevents"));
    let commit = shown[0].as_object_mut().unwrap().remove("kimberlitecommit").unwrap();
    assert!(commit.as_str().unwrap().starts_with("1-"));
    assert_eq!(shown, [expected]);
}

/// `--from now` shows only what is committed after it has begun.
#[test]
fn from_now() {
    let server = server();
    let home = Home::of(&server);
    fill(&home);
    let mut child = home.spawn(&["follow", "--from", "now", "-l", "1", "-f", "raw"]);
    while child.try_wait().expect("it is there").is_none() {
        home.ok(&["append", "later", "new", "--create", "phi"]);
    }
    assert_eq!(ran(child.wait_with_output().expect("it has ended")).out, "new");
}

/// A reader continues after the last event that it showed, also within an append, and is released.
#[test] // slow
fn a_reader_keeps_its_place() {
    for (home, _server) in Home::backends() {
        fill(&home);
        assert!(readers(&home).is_empty());
        assert_eq!(data(&home, "--reader r -l 1"), "a");
        let reader = readers(&home).remove(0);
        assert_eq!(json!([reader["name"], reader["active"]]), json!(["r", false]));
        assert_eq!(reader["lag_events"], 4);
        let first = json_lines(&home.ok(&["follow", "-l", "1", "-f", "ndjson"])).remove(0);
        assert_eq!(reader["position"], first["position"]);
        assert_eq!(reader["principal"], first["written_by"]);
        assert_eq!(data(&home, "--reader r -l 2 --from now"), "bc");
        assert_eq!(data(&home, "--reader late -l 0 --from now"), "");
        home.ok(&["append", "log", "f"]);
        assert_eq!(data(&home, "--reader late -l 1"), "f");
        assert_eq!(home.ok(&["readers", "delete", "r"]), "deleted reader r\n");
        failed(&home.run(&["readers", "delete", "r"]), 3, &["no reader \"r\""]);
        assert_eq!(home.ok(&["readers", "list", "-f", "csv"]).lines().count(), 2);
        assert_eq!(data(&home, "--reader r -l 1"), "a");
    }
}

/// Events that could not be written are not committed; those in a file are.
#[cfg(target_os = "linux")]
#[test]
fn only_written_events_are_committed() {
    let home = Home::new();
    fill(&home);
    let run = |stdout: std::process::Stdio| {
        let mut command = home.command(&["follow", "--reader", "r", "-l", "2", "-f", "raw"]);
        ran(command.stdout(stdout).output().expect("it runs"))
    };
    let create = |path| std::fs::File::create(home.path(path)).expect("it opens").into();
    failed(&run(create("/dev/full")), 1, &["standard output", "No space left"]);
    // Unlike a dropped end of a pipe, this cannot stay open in a child of another test.
    let (socket, _peer) = std::os::unix::net::UnixStream::pair().expect("sockets");
    socket.shutdown(std::net::Shutdown::Write).expect("it is open");
    let closed = run(std::os::fd::OwnedFd::from(socket).into());
    assert_eq!((closed.code, closed.err.as_str()), (0, ""));
    assert_eq!(run(create("out")).code, 0);
    assert_eq!(home.file("out"), b"ab");
    assert_eq!(data(&home, "--reader r -l 1"), "c");
}

/// A reader commits exactly the events that the next program has read, even if that program reads
/// whole buffers, starts late or reads nothing.
#[cfg(target_os = "linux")]
#[test]
fn a_pipe_commits_only_what_was_read() {
    let home = Home::new();
    let lines: String = (0..2_000).map(|n| format!("{n}\n")).collect();
    home.run_with(&["append", "s", "--create", "non-phi"], lines.as_bytes());
    for (rest, expected) in [
        ("| head -1", "0\n"),
        ("| true", ""),
        ("| (sleep 0.2; head -3)", "1\n2\n3\n"),
        ("--limit 500 | head -1", "4\n"),
        ("--limit 2 | sleep 0.2", ""),
        ("--limit 1500 | tail -1", "1504\n"),
        ("| head -1", "1505\n"),
    ] {
        let mut command = std::process::Command::new("sh");
        let line = format!("\"$0\" follow --reader r -f lines {rest}");
        command.args(["-c", &line, crate::common::BINARY]);
        home.environment(&mut command);
        let ran = ran(command.output().expect("it runs"));
        assert_eq!((ran.out.as_str(), ran.err.as_str()), (expected, ""), "{rest}");
    }
}

/// A closed output commits nothing, whereas a redirection to the null device skips events.
#[cfg(unix)]
#[test]
fn a_closed_output_commits_nothing() {
    let home = Home::new();
    fill(&home);
    let follow = |redirection: &str| {
        let mut command = std::process::Command::new("sh");
        let line = format!("\"$0\" follow --reader r --limit 1 {redirection}");
        command.args(["-c", &line, crate::common::BINARY]);
        home.environment(&mut command);
        ran(command.output().expect("it runs"))
    };
    let closed = follow(">&-");
    assert!(closed.code != 0 && closed.err.contains("standard output is closed"), "{}", closed.err);
    assert_eq!(follow("> /dev/null").code, 0);
    assert_eq!(data(&home, "--reader r -l 1"), "b");
}

/// A Unix socket is treated as a pipe, whether its peer closes or a signal arrives with an event
/// still unread. A network socket does not reveal what was read.
#[cfg(target_os = "linux")]
#[test]
fn a_socket_commits_only_what_was_read() {
    use std::io::Read;
    use std::os::fd::OwnedFd;

    use rustix::event::{PollFd, PollFlags, poll};

    let home = Home::new();
    fill(&home);
    let command = || home.command(&["follow", "--reader", "r", "-f", "raw"]);
    for (expected, code) in [(b"a", 0), (b"b", 143)] {
        let (socket, mut peer) = std::os::unix::net::UnixStream::pair().expect("sockets");
        let mut child = command().stdout(OwnedFd::from(socket)).spawn().expect("it starts");
        let mut buffer = [0; 16];
        let count = peer.read(&mut buffer).expect("an event");
        assert_eq!(&buffer[..count], expected);
        poll(&mut [PollFd::new(&peer, PollFlags::IN)], None).expect("the next event");
        match code {
            0 => drop(peer),
            _ => crate::common::signal(&child, rustix::process::Signal::TERM),
        }
        assert_eq!(child.wait().expect("it ends").code(), Some(code));
    }
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).expect("connects");
    failed(&ran(command().stdout(OwnedFd::from(socket)).output().unwrap()), 2, &["--limit"]);
    assert_eq!(data(&home, "--reader r -l 1"), "c");
}

/// After a signal, and when nobody reads its output any more, a reader has committed what it showed
/// and is released.
#[cfg(target_os = "linux")]
#[test]
fn a_reader_ends_properly() {
    for code in [143, 0] {
        let server = server();
        let home = Home::of(&server);
        fill(&home);
        let mut child = caught_up(&home);
        match code {
            0 => drop(child.stdout.take()),
            _ => crate::common::signal(&child, rustix::process::Signal::TERM),
        }
        let ended = ran(child.wait_with_output().expect("it ends"));
        assert_eq!((ended.code, ended.err.as_str()), (code, ""));
        let reader = readers(&home).remove(0);
        assert_eq!(json!([reader["active"], reader["lag_events"]]), json!([false, 0]));
    }
}

/// A reader that is open is active, and its command fails when it is deleted.
#[test]
fn a_deleted_reader_ends() {
    let server = server();
    let home = Home::of(&server);
    fill(&home);
    let mut child = caught_up(&home);
    // On a busy machine a renewal of its lease may be late.
    while readers(&home)[0]["active"] != true {
        assert!(child.try_wait().expect("it is there").is_none());
    }
    home.ok(&["readers", "delete", "r"]);
    failed(&ran(child.wait_with_output().expect("it ends")), 6, &["READER_TAKEN", "deleted"]);
}

//! Attributes are appended, shown, exported and imported, also as CloudEvents.

use kimberlite::{AsEvent, DataClass, NewEvent, Offset, limit};
use serde_json::{Value, json};

use crate::common::{CommandResult, Home, client, server};

/// Splits a command at its spaces.
fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn ok(home: &Home, command: &str) -> String {
    home.ok(&words(command))
}

fn run(home: &Home, command: &str) -> CommandResult {
    home.run(&words(command))
}

#[track_caller]
fn assert_refused(ran: &CommandResult, code: i32, words: &str) {
    assert!(ran.code == code && ran.err.contains(words), "{words}: {ran:?}");
}

/// The objects of JSON lines, without the extension that differs between copies of an event.
fn parsed(lines: &str) -> Vec<Value> {
    let parse = |line| {
        let mut object: Value = serde_json::from_str(line).expect("JSON");
        object.as_object_mut().expect("an object").remove("kimberlitecommit");
        object
    };
    lines.lines().map(parse).collect()
}

/// A stream's events, without what the database assigns.
fn events(home: &Home, stream: &str) -> Vec<Value> {
    let mut events = parsed(&home.ok(&["read", stream, "--format", "ndjson"]));
    for event in &mut events {
        event.as_object_mut().expect("an object").retain(|k, _| k != "offset" && k != "timestamp");
    }
    events
}

fn cloud_event(id: usize) -> String {
    format!(r#"{{"specversion":"1.0","id":"{id}","source":"/s","type":"t","data":{{"a":"}}]"}}}}"#)
}

/// Makes the progress of an import that of one that was killed before it saved any.
fn forget_progress(home: &Home, file: &str) {
    let name = format!("{file}.progress");
    let mut progress: Value = serde_json::from_slice(&home.file(&name)).expect("JSON");
    (progress["finished"], progress["events"]) = (false.into(), 0.into());
    home.write(&name, progress.to_string());
}

/// Every format with offsets shows what `append` was given, and only for the events that have it.
#[test]
fn append_and_read() {
    for (home, _server) in Home::backends() {
        ok(&home, "append s --create non-phi plain");
        let options = "--type a.b --subject p/7 --event-id e1 --time 1969-12-31T23:00:00.5-00:30";
        ok(&home, &format!("append s x {options} --metadata {{\"k\":1}}"));
        assert_eq!(home.run_with(&words("append s --type piped"), b"y\nz\n").code, 0);
        let text = ok(&home, "read s");
        let text: Vec<_> = text.lines().filter_map(|line| line.splitn(3, '\t').nth(2)).collect();
        let all = "x\ttype=a.b\tsubject=p/7\tevent_id=e1\ttime=1969-12-31T23:30:00.500000000Z\t\
                   metadata={\"k\":1}";
        assert_eq!(text, ["plain", all, "y\ttype=piped", "z\ttype=piped"]);
        let members = concat!(
            r#""data":"x","type":"a.b","subject":"p/7","event_id":"e1","#,
            r#""time":"1969-12-31T23:30:00.500000000Z","metadata":"{\"k\":1}"}"#
        );
        for command in ["read s -f ndjson", "read s -f json", "tail s --format ndjson", "export s"]
        {
            let out = ok(&home, command);
            assert!(out.contains(members) && out.contains(r#""data":"plain"}"#), "{out}");
        }
        assert_eq!(ok(&home, "tail s"), ok(&home, "read s --raw"));
        assert_eq!(ok(&home, "read s -f lines"), "plain\nx\ny\nz\n");
    }
}

/// `--time` still names a column of a file, unless it is a time.
#[test]
fn time_is_a_column_or_a_time() {
    let home = Home::new();
    home.write("in.csv", "time,type\n2026-03-01T12:00:00+01:00,a\n");
    ok(&home, "append s --create non-phi -f csv -F in.csv --time time");
    ok(&home, "append s -f csv -F in.csv --time 1900-01-01T00:00:00Z");
    let row = |time| format!(r#"{{"time":"2026-03-01T{time}","type":"a"}}"#);
    let timed = json!({"data": row("12:00:00+01:00"), "time": "1900-01-01T00:00:00.000000000Z"});
    assert_eq!(events(&home, "s"), [json!({"data": row("11:00:00Z")}), timed]);
}

/// Invalid attributes, and one id for several events, are refused before anything is created.
#[test]
fn append_refuses_first() {
    let home = Home::new();
    home.write("one", "a\n");
    let long = format!("x --subject {}", "s".repeat(limit::ATTRIBUTE_BYTES as usize + 1));
    for (options, why) in [
        (long.as_str(), "the given subject"),
        ("x --type a\x1bb", "the given type has a control character"),
        ("x --metadata [1]", "metadata is not a JSON object"),
        ("x --time noon", "RFC 3339"),
        ("-F one --time 2026-03-01T12:00:00", "with a zone"),
        ("-F one --time 2026-03-01", "2026-03-01T12:00:00Z"),
        ("x --time 1500-01-01T00:00:00Z", "1678 to 2261"),
        ("x y --event-id 1", "single event"),
        ("-F one -F one --event-id 1", "single event"),
    ] {
        assert_refused(&run(&home, &format!("append s --create phi {options}")), 2, why);
    }
    assert!(!home.path("db").exists());
    for batch in ["1", "2"] {
        let append = ["append", "s", "--create", "phi", "--event-id", "1", "--batch", batch];
        assert_refused(&home.run_with(&append, b"a\nb\n"), 2, "single event");
    }
    assert_eq!(home.run_with(&words("append s --create phi --event-id 1"), b"a\n").code, 0);
    assert_eq!(events(&home, "s"), [json!({"data": "a", "event_id": "1"})]);
}

/// No attribute controls a terminal or begins a cell, and what is escaped stays JSON.
#[test]
fn attributes_are_escaped() {
    let home = Home::new();
    let metadata = "{\n\t\"k\":\"\u{9b}2J\"}";
    let options = format!("--type =1+1 --subject a\u{202e}b --metadata {metadata}");
    ok(&home, &format!("append s --create non-phi [1,\t2] {options}"));
    for command in ["read s", "read s --raw"] {
        let shown = "\ttype==1+1\tsubject=a\\u{202e}b\tmetadata={\\n\\t\"k\":\"\\x9b2J\"}\n";
        assert!(ok(&home, command).ends_with(shown), "{command}");
    }
    let (own, cloud) = (ok(&home, "read s -f ndjson"), ok(&home, "read s -f cloudevents"));
    assert!(own.is_ascii() && cloud.is_ascii(), "{own}{cloud}");
    assert_eq!(parsed(&own)[0]["metadata"], metadata);
    assert_eq!(parsed(&cloud), parsed(&ok(&home, "export s -f cloudevents")));
    assert_eq!(parsed(&cloud)[0]["data"], json!([1, 2]));
}

/// An export and its import keep every attribute exactly, in both formats, also when resumed.
#[test]
fn export_and_import_keep_attributes() {
    let server = server();
    let (home, client) = (Home::of(&server), client(&server));
    let originals = [
        NewEvent::new("plain"),
        NewEvent::new([0xff, 0]).event_type("ü\"\\").time_ns(i64::MIN),
        NewEvent::new("").metadata(" {\"b\": 1.50,\r\n\"a\": \"\\u00fc\u{2028}\"} ").time_ns(0),
        NewEvent::new("x").subject(" p/7 ").event_id("007").time_ns(i64::MAX),
    ];
    let stream = client.create_stream("s", DataClass::NonPhi).expect("made");
    client.append(stream, &originals).expect("appended");
    for format in ["ndjson", "raw"] {
        ok(&home, &format!("export s -f {format} -o {format} --to 3"));
        ok(&home, &format!("import {format} {format} --create non-phi"));
        ok(&home, &format!("export s -f {format} -o {format} --resume"));
        ok(&home, &format!("import {format} {format}"));
        forget_progress(&home, format);
        assert!(ok(&home, &format!("import {format} {format}")).contains("offsets 0 to 3"));
        let copy = client.create_stream(format, DataClass::NonPhi).expect("found");
        let page = client.read(copy, Offset(0), 1 << 20).expect("read");
        let copied = page.events_with_attributes().map(|(event, a)| (event.data, a));
        assert!(copied.eq(originals.iter().map(|e| (e.event_data(), e.event_attributes()))));
    }
}

/// An event with the same data and other attributes is somebody else's.
#[test]
fn import_compares_attributes() {
    let home = Home::new();
    ok(&home, "append source --create non-phi x --type mine");
    ok(&home, "export source -o in");
    ok(&home, "import s in --create non-phi");
    ok(&home, "append source y --type mine");
    ok(&home, "export source -o in --resume");
    ok(&home, "append s y --type theirs");
    assert_refused(&run(&home, "import s in"), 6, "another writer");
    ok(&home, "import s in");
    assert_eq!(events(&home, "s")[2], json!({"data": "y", "type": "mine"}));
}

/// Lines of other programs are stored whole, whatever their members are called.
#[test]
fn own_files_stay_whole() {
    let home = Home::new();
    let head = r#""offset":1,"timestamp":"2026-03-01T08:15:00.000000000Z","data":"a""#;
    let lines = [
        cloud_event(1),
        r#"{"data":"a","type":"t"}"#.to_string(),
        r#"{"data":"a","type":null}"#.to_string(),
        r#"{"data":"a","time":"2026-03-01T08:15:00.000000000Z"}"#.to_string(),
        format!(r#"{{{head},"time":"08:15"}}"#),
        format!(r#"{{{head},"metadata":{{}}}}"#),
    ];
    for (n, line) in lines.iter().enumerate() {
        home.write(&format!("{n}.json"), format!("{line}\n"));
        let ran = run(&home, &format!("import s{n} {n}.json --create non-phi"));
        assert_eq!((ran.code, ran.err.contains("--format cloudevents")), (0, n == 0));
        assert_eq!(events(&home, &format!("s{n}")), [json!({"data": line})]);
    }
    home.write("edited", format!("{{{head}}}\n{{{head},\"metadata\":\"no\"}}\n"));
    assert_refused(&run(&home, "import s0 edited"), 2, "line 2: its metadata is not a JSON object");
}

/// Small events whose attributes together exceed the limit of an append are divided.
#[test] // slow
fn batches_count_attributes() {
    let home = Home::new();
    let metadata = format!("{{\"k\":\"{}\"}}", "m".repeat(limit::METADATA_BYTES as usize - 8));
    let count = limit::BATCH_BYTES / limit::METADATA_BYTES + 1;
    home.write("lines", "x\n".repeat(count as usize));
    let append = format!("append s --create non-phi -F lines --batch 5000 --metadata {metadata}");
    assert!(ok(&home, &append).starts_with(&format!("appended {count} events")));
    ok(&home, "export s -f raw -o in");
    let imported = ok(&home, "import copy in --create non-phi");
    assert!(imported.starts_with(&format!("imported: {count} events")), "{imported}");
}

/// CloudEvents come out as they went in; other events get an id, a type and a source.
#[test]
fn cloud_events_both_ways() {
    let home = Home::new();
    let full = json!({
        "specversion": "1.0", "id": "a", "source": "/ward", "type": "visit.created",
        "subject": "patient/7", "time": "1960-01-01T00:00:00Z", "traceparent": "00-1",
        "data": {"room": 7},
    });
    let mut second = full.clone();
    second["id"] = "b".into();
    home.write("in", format!("\u{feff}{full}\r\n[]\n[\n{second:#} ,\n{}\n]\n", cloud_event(3)));
    let dry = ok(&home, "import s in -f cloudevents --dry-run");
    assert!(dry.contains("CloudEvents; 3 events") && dry.contains("subject=patient/7"), "{dry}");
    ok(&home, "import s in -f cloudevents --create non-phi");
    ok(&home, "append s 7");
    let out = parsed(&ok(&home, "export s -f cloudevents"));
    let time = ok(&home, "query -f csv SELECT(max(timestamp_ns))FROM(s)");
    let mut plain = json!({
        "specversion": "1.0", "id": format!("3-{}", time.lines().last().unwrap()), "source": "/tenants/1/streams/s",
        "type": "kimberlite.event", "data": 7,
    });
    assert_eq!(out, [full, second, parsed(&cloud_event(3)).remove(0), plain.clone()]);
    plain["source"] = "urn:x".into();
    assert_eq!(parsed(&ok(&home, "tail s -n 1 --format cloudevents --source urn:x")), [plain]);
    assert_refused(&run(&home, "read s --source urn:x"), 2, "--format cloudevents");
}

/// Without `--format`, the error or the note for CloudEvents in any layout names that option.
#[test]
fn cloud_events_ask_for_their_format() {
    let home = Home::new();
    let event = json!({"id": "a", "source": "/s", "specversion": "1.0", "type": "t"});
    for (text, path) in [
        (format!("[{event},{event}]"), "'$[*]'"),
        (format!("[\n{event:#}\n]\n"), "'$[*]'"),
        (format!("{event:#}\n"), "'$'"),
    ] {
        home.write("in", text);
        let ran = run(&home, "import s in --dry-run");
        assert_refused(&ran, 2, "--format cloudevents");
        assert_refused(&ran, 2, path);
    }
    let line = r#"{"id":"a","source":"/s","specversion":"1.0","type":"t"}"#;
    for (n, (text, has_note)) in
        [(line.to_string(), true), (format!(r#"{{"wrapped":{line}}}"#), false)].iter().enumerate()
    {
        home.write(&format!("{n}.json"), format!("{text}\n"));
        let ran = run(&home, &format!("import s{n} {n}.json --create non-phi"));
        assert_eq!((ran.code, ran.err.contains("--format cloudevents")), (0, *has_note), "{text}");
    }
}

/// A mistake anywhere in a file is named by its line, and nothing is written.
#[test]
fn bad_cloud_events_name_their_line() {
    let home = Home::new();
    let good = cloud_event(1);
    let long = good.replace("\"t\"", &format!("\"{}\"", "t".repeat(256)));
    for (text, why) in [
        (format!("{good}\n{{\"id\":\"1\"}}\n"), "in, line 2: it needs the member specversion"),
        (format!("{good}\n\n{long}\n"), "in, line 3: the length of its type"),
        (format!("[{good},{{}}]"), "line 1, CloudEvent 2: it needs"),
        (format!("[{good},\n{{\n\"a\" 1}}]"), "line 3, CloudEvent 2: it is not JSON"),
        (format!("{good}\n{{\"a\":\"b\n{good}\n"), "line 2: it is not JSON"),
        (format!("{good}\n{{\"a\":1\n{good}\n"), "line 2: the input ends before its }"),
        (format!("[{good}\n{good}]"), "line 2: a comma or ]"),
        (format!("[{good},\n]"), "line 2: a CloudEvent must be a JSON object"),
        (format!("[{good},\n{good}"), "line 2: the input ends before the ]"),
    ] {
        home.write("in", text);
        assert_refused(&run(&home, "import s in -f cloudevents --create non-phi"), 2, why);
    }
    assert!(!home.path("db").exists());
}

/// An import of CloudEvents continues within an array and within lines, and an array may have more
/// events than one append (with `KIMBERLITE_LONG=1`).
#[test]
fn cloud_event_imports_continue() {
    let home = Home::new();
    let joined = |count, between| (0..count).map(cloud_event).collect::<Vec<_>>().join(between);
    let import =
        |name| run(&home, &format!("import {name} {name} -f cloudevents --create non-phi"));
    let many = kimberlite_testbed::test_size(1_000, limit::BATCH_EVENTS as usize + 3);
    for count in [2, many] {
        home.write("array", format!("[{}]", joined(count, ",")));
        let last = count - 1;
        assert_eq!(import("array").out, format!("imported: {count} events, offsets 0 to {last}\n"));
    }
    let lines = joined(3, "\n");
    home.write("lines", &lines[..lines.len() - 5]);
    assert_refused(&import("lines"), 2, "line 3");
    home.write("lines", &lines);
    assert_eq!(import("lines").out, "imported: 3 events, offsets 0 to 2\n");
    forget_progress(&home, "lines");
    assert_eq!(import("lines").code, 0);
    assert_eq!(parsed(&ok(&home, "read lines -f cloudevents")), parsed(&lines));
}

/// An export of CloudEvents is completed wherever it was cut, and other files stay as they are.
#[test]
fn cloud_event_exports_continue() {
    let server = server();
    let home = Home::of(&server);
    ok(&home, "append s --create non-phi 0 1 2");
    ok(&home, "append s 3 --event-id own");
    let export = "export s -f cloudevents --from 1";
    let whole = ok(&home, export);
    let line = whole.find('\n').expect("a line") + 1;
    for cut in [0, 5, line, line + 30, whole.len() - 1, whole.len()] {
        home.write("out", &whole[..cut]);
        ok(&home, &format!("{export} -o out --resume"));
        assert_eq!(home.file("out"), whole.as_bytes(), "cut at {cut}");
    }
    assert_refused(&run(&home, &format!("{export} -o out --resume --source x")), 6, "--source");
    assert_eq!(run(&home, "export s -f cloudevents -o out --resume").code, 6);
    home.write("own", cloud_event(1));
    assert_eq!(run(&home, &format!("{export} -o own --resume")).code, 6);
    assert_eq!(home.file("own"), cloud_event(1).as_bytes());
    for end in ["2", "3", "4"] {
        ok(&home, &format!("{export} -o out.gz --resume --to {end}"));
    }
    ok(&home, "import copy out.gz -f cloudevents --create non-phi");
    assert_eq!(parsed(&ok(&home, "export copy -f cloudevents")), parsed(&whole));
}

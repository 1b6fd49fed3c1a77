//! `transact` from arguments and from JSON.

use serde_json::json;

use crate::common::{Home, exists, failed, json_lines};

fn transact(home: &Home, options: &str) -> crate::common::CommandResult {
    home.run(&["transact"].into_iter().chain(options.split(' ')).collect::<Vec<_>>())
}

/// All appends happen at one position, or none if a condition fails, whose stream is named.
#[test]
fn all_or_nothing() {
    for (home, _server) in Home::backends() {
        home.ok(&["append", "a=b", "x", "--create", "non-phi"]);
        let appends = "--append stock -1 --append orders o --append stock -2 --create non-phi";
        for (condition, code, words) in [
            (
                "--unchanged a=b=0",
                6,
                &["nothing was appended", "in stream \"a=b\": ", " is 1;"][..],
            ),
            ("--expected-offset orders=3", 6, &["in stream \"orders\": ", " is 0;"]),
            ("--unchanged missing=0", 3, &["missing"]),
            ("--expected-offset stock=0 --expected-offset stock=0", 2, &["two expected"]),
            ("--event-id i", 2, &["single event"]),
        ] {
            failed(&transact(&home, &format!("{appends} {condition}")), code, words);
        }
        let options = "--unchanged a=b=1 --expected-offset stock=0 --type t";
        let done = transact(&home, &format!("{appends} {options}"));
        let events = json_lines(&home.ok(&["follow", "--type", "t", "-l", "3", "-f", "ndjson"]));
        let position = &events[0]["position"];
        let report = "stock: 2 events, offsets 0 to 1\norders: 1 event at offset 0\n";
        assert_eq!(done.out, format!("{report}committed at position {position}\n"));
        assert!(events.iter().all(|event| event["position"] == *position));
        assert_eq!(home.ok(&["read", "stock", "-f", "lines"]), "-1\n-2\n");
        assert_eq!(transact(&home, "--append orders p --quiet").out, "");
    }
}

/// Data is a string's text, any other value as it is written, or bytes; conditions from the JSON
/// and from options both count.
#[test]
fn from_json() {
    let home = Home::new();
    home.ok(&["append", "c", "x", "--create", "non-phi"]);
    let input = br#"{"unchanged": [{"stream": "c", "offset": 1}], "appends": [
        {"stream": "a", "expected_offset": 0, "events": [
            {"data": "one\ttwo"}, {"data": {"b": 1.50,  "a": 2}}, {"data_base64": "/w=="}]},
        {"stream": "b", "events": [{"data": "", "type": "t", "subject": "s", "event_id": "i",
            "time": "1969-01-01T00:00:00Z", "metadata": {"trace": 7}}]}]}"#;
    let run = |args: &[&str]| {
        home.run_with(&[&["transact", "--create", "non-phi"], args].concat(), input)
    };
    failed(&run(&["--expected-offset", "b=1"]), 6, &["in stream \"b\": ", " is 0;"]);
    let result = json_lines(&run(&["-f", "ndjson"]).out).remove(0);
    let appends = json!([
        {"stream": "a", "first_offset": 0, "count": 3},
        {"stream": "b", "first_offset": 0, "count": 1},
    ]);
    assert_eq!(result["appends"], appends);
    let data = home.command(&["read", "a", "-f", "raw"]).output().expect("it runs").stdout;
    assert_eq!(data, b"one\ttwo{\"b\": 1.50,  \"a\": 2}\xff");
    let expected = json!({
        "offset": 0, "timestamp": result["timestamp"], "data": "", "type": "t", "subject": "s",
        "event_id": "i", "time": "1969-01-01T00:00:00.000000000Z", "metadata": "{\"trace\": 7}",
    });
    assert_eq!(json_lines(&home.ok(&["read", "b", "-f", "ndjson"])), [expected]);
    failed(&run(&[]), 6, &["in stream \"a\": ", " is 3;"]);
    home.ok(&["append", "c", "y"]);
    let input = r#"{"appends": [{"stream": "b", "events": [{"data": 1}]}],
        "unchanged": [{"stream": "c", "offset": 1}]}"#;
    failed(&home.run_with(&["transact"], input.as_bytes()), 6, &["in stream \"c\": ", " is 2;"]);
}

/// Input that is cut short, ambiguous or too large creates nothing, and its data is not repeated.
#[test] // slow
fn bad_json_is_refused() {
    let home = Home::new();
    let good = r#"{"stream": "a", "events": [{"data": "private"}]}"#;
    let appends = |text: &str| format!(r#"{{"appends": [{text}]}}"#);
    let event = |text: &str| appends(&format!(r#"{{"stream": "a", "events": [{text}]}}"#));
    let large = "x".repeat(kimberlite::limit::EVENT_BYTES as usize + 1);
    let many = vec![good; kimberlite::limit::TRANSACTION_STREAMS as usize + 1].join(",");
    for (input, words) in [
        (format!(r#"{{"appends": [{good}"#), "EOF"),
        (appends(good).repeat(2), "trailing characters"),
        (format!(r#"{{"appends": [{good}], "unchange": []}}"#), "unknown field `unchange`"),
        (format!(r#"{{"appends": [{good}], "unchanged": null}}"#), "expected a sequence"),
        (appends(r#"{"stream": "a", "expected_offset": null, "events": []}"#), "expected u64"),
        (appends(""), "appends is empty"),
        (appends(&format!("{good},{good}")), "two appends"),
        (appends(&many), "appends and conditions"),
        (event(""), "no events"),
        (event(r#""private""#), "expected an object"),
        (event(r#"["private"]"#), "expected an object"),
        (event(r#"{"data": null}"#), "appends[0].events[0]: give either"),
        (event(r#"{"data": "private", "data_base64": "YQ=="}"#), "give either"),
        (event(r#"{"data": "private", "data": "b"}"#), "duplicate field"),
        (event(r#"{"data_base64": "private?"}"#), "data_base64 is invalid"),
        (event(r#"{"data": 1, "metadata": ["private"]}"#), "not a JSON object"),
        (event(r#"{"data": 1, "time": "noon"}"#), "events[0]"),
        (event(r#"{"data": 1, "written_by": "ann"}"#), "unknown field `written_by`"),
        (event(&format!(r#"{{"data": "{large}"}}"#)), "LIMIT_EXCEEDED"),
    ] {
        let ran = home.run_with(&["transact", "--create", "phi"], input.as_bytes());
        failed(&ran, 2, &[words]);
        assert!(!ran.err.contains("private") && !exists(home.path("db")), "{ran:?}");
    }
}

/// If the result cannot be printed, the error says that it was committed, so that nobody repeats
/// it.
#[cfg(target_os = "linux")]
#[test]
fn a_result_that_cannot_be_printed() {
    let home = Home::new();
    let mut command = home.command(&["transact", "--append", "s", "e", "--create", "phi"]);
    command.stdout(std::fs::File::options().write(true).open("/dev/full").expect("it is there"));
    let ran = crate::common::ran(command.output().expect("it runs"));
    failed(&ran, 1, &["committed at position", "could not be printed"]);
}

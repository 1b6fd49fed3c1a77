//! JSON that would lose its subjects as whole lines: lists of records, and lines that resemble an
//! export.

use kimberlite::limit;

use crate::common::{Home, exists, failed, json_lines, words};

const RECORDS: [&str; 3] =
    [r#"{"user":"a","amount":1.10}"#, r#"{"user":"b","tags":["]"]}"#, r#"{"user":"c"}"#];

fn data(home: &Home, stream: &str) -> Vec<String> {
    home.ok(&["read", stream, "--format", "lines"]).lines().map(str::to_string).collect()
}

fn attribute(home: &Home, stream: &str, name: &str) -> Vec<String> {
    let events = json_lines(&home.ok(&["read", stream, "--format", "ndjson"]));
    events.iter().map(|event| event[name].as_str().unwrap_or_default().to_string()).collect()
}

/// A list is rejected in any layout, and the option that the error names imports its records.
#[test] // slow
fn lists_are_imported_by_the_named_option() {
    let list = RECORDS.join(",");
    let entries = RECORDS.map(|record| format!(r#"{{"fullUrl":"u","resource":{record}}}"#));
    let bundle = format!(r#"{{"resourceType":"Bundle","entry":[{}]}}"#, entries.join(","));
    for (document, path) in [
        (format!("[{list}]"), "$[*]"),
        (format!(r#"{{"Records":[{list}]}}"#), "$.Records[*]"),
        (format!(r#"{{"Events":[{list}],"NextToken":"t"}}"#), "$.Events[*]"),
        (bundle, "$.entry[*].resource"),
    ] {
        for text in [format!("{document}\n\n"), document.replace('{', "{\r\n  "), document.clone()]
        {
            let home = Home::new();
            home.write("f.json", &text);
            let commands = ["import i f.json --create phi", "append a --file f.json --create phi"];
            let option = format!("--records '{path}'");
            for command in commands {
                failed(&home.run(&words(command)), 2, &[&option, "--records '$'"]);
            }
            failed(&home.run_with(&words("import i - --dry-run"), text.as_bytes()), 2, &[&option]);
            assert!(!exists(home.path("db")), "{text}");
            for command in commands {
                home.ok(&words(&format!("{command} --records {path} --subject-from user")));
            }
            for stream in ["i", "a"] {
                assert_eq!(data(&home, stream), RECORDS, "{text}");
                assert_eq!(attribute(&home, stream, "subject"), ["a", "b", "c"]);
            }
            home.ok(&words("import whole f.json --create phi --records $ --progress p"));
            assert_eq!(data(&home, "whole"), [document.as_str()]);
        }
    }
}

/// Events that merely contain an array are imported as lines, but a log is a list in any line.
#[test]
fn events_with_arrays_stay_lines() {
    let home = Home::new();
    let order = r#"{"order":17,"items":[{"sku":1},{"sku":2}]}"#;
    let readings = r#"{"readings":[{"pulse":60},{"pulse":61}]}"#;
    for (name, lines) in [("order", vec![order]), ("readings", vec![readings; 2])] {
        home.write(name, lines.join("\n"));
        home.ok(&["import", name, name, "--create", "phi"]);
        assert_eq!(data(&home, name), lines);
    }
    home.write("logs", format!("{order}\n{{\"Records\":[{order}]}}"));
    failed(&home.run(&words("import order logs")), 2, &["line 2: it is a list of records"]);
    assert_eq!(data(&home, "order"), [order]);
}

/// An import of records is validated first, and continues within a document and after it.
#[test]
fn imports_of_records_continue() {
    let home = Home::new();
    let import = words("import s f --create phi --records $.Records[*] --subject-from user");
    let log = |records: &[&str]| format!("{{\"Records\":[\n{}\n]}}", records.join(",\n"));
    home.write("f", log(&RECORDS).trim_end_matches('}'));
    failed(&home.run(&import), 2, &["ends within a JSON document"]);
    home.write("f", log(&[RECORDS[0], "{}"]));
    failed(&home.run(&import), 2, &["f, line 3, record 2"]);
    assert!(!exists(home.path("db")));
    for text in [log(&RECORDS[..1]), log(&RECORDS[..2]), log(&RECORDS[..2]) + &log(&RECORDS[2..])] {
        home.write("f", text);
        assert!(home.ok(&import).starts_with("imported: "));
        assert!(home.ok(&import).starts_with("was imported before"));
    }
    assert_eq!(data(&home, "s"), RECORDS);
    home.write("f", log(&RECORDS[..1]));
    failed(&home.run(&import), 6, &["not the file"]);
}

/// A list may be larger than any event or line.
#[test] // slow
fn lists_have_no_size_limit() {
    let home = Home::new();
    let record = format!(r#"{{"note":"{}"}}"#, "x".repeat(limit::EVENT_BYTES as usize / 2));
    home.write("f.json", format!("[{}]", [record.as_str(); 13].join(",")));
    let dry_run = "import s f.json --dry-run";
    failed(&home.run(&words(dry_run)), 2, &["is longer than", "--records '$[*]'"]);
    home.write(
        "f.json",
        format!("[{}]", [r#"{"a":1}"#; 5].join(&format!(",{}", " ".repeat(12 << 20)))),
    );
    assert!(home.ok(&words(&format!("{dry_run} --records $[*]"))).contains("; 5 events, "));
}

/// A line with an export's fields keeps its attributes, or is rejected with options that keep them.
#[test]
fn migrated_lines_keep_their_attributes() {
    let home = Home::new();
    let line = |time: &str| {
        let attributes = r#""type":"moved","subject":"p/7","event_id":"e1","metadata":null"#;
        format!(r#"{{"offset":0,"timestamp":"{time}","data":"a",{attributes},"time":"{time}"}}"#)
    };
    home.write("zoned", line("2020-03-01 09:00:00.123456+00"));
    home.ok(&words("import zoned zoned --create phi"));
    assert_eq!(attribute(&home, "zoned", "time"), ["2020-03-01T09:00:00.123456000Z"]);

    let local = line("2020-03-01 09:00:00");
    home.write("local", &local);
    let import = "import local local --create phi";
    let options = "--subject-from subject --event-id-from event_id --type-from type";
    failed(&home.run(&words(import)), 2, &["line 1: ", "subject, event_id, type", options]);
    home.ok(&words(&format!("{import} {options}")));

    home.write("array", home.ok(&words("read zoned --format json")));
    home.ok(&words("import array array --create phi --records $[*]"));
    for (stream, stored) in [("zoned", "a"), ("local", &local), ("array", "a")] {
        let found = ["data", "type", "subject", "event_id"].map(|it| attribute(&home, stream, it));
        assert_eq!(found.concat(), [stored, "moved", "p/7", "e1"], "{stream}");
    }
}

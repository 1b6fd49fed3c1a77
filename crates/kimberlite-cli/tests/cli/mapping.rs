//! Imports take attributes from columns, JSON paths and templates.

use serde_json::{Value, json};

use crate::common::{CommandResult, Home, failed, json_lines};

const VISITS: &str = "Id,PATIENT,CLASS,START\n\
    e1,007,wellness,1968-05-04 10:00:00+01\n\
    e2, 9 ,emergency,2026-01-10T10:00:00-0130\n";

/// Runs a command whose arguments are separated by spaces; `~` is a space within one.
pub fn run(home: &Home, command: &str) -> CommandResult {
    let words: Vec<String> =
        command.split_whitespace().map(|word| word.replace('~', " ")).collect();
    home.run(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

pub fn import(name: &str, text: &str, options: &str) -> (Home, CommandResult) {
    let home = Home::new();
    home.write(name, text);
    let ran = run(&home, &format!("import s {name} --create phi {options}"));
    (home, ran)
}

pub fn column(home: &Home, stream: &str, name: &str) -> Value {
    let events = json_lines(&home.ok(&["read", stream, "-f", "ndjson"]));
    events.iter().map(|event| event[name].clone()).collect()
}

/// Both commands set all four attributes from the cells as written, even from a numeric column.
#[test]
fn attributes_come_from_columns() {
    let options = "--subject-from patient/{PATIENT} --type-from {{{CLASS}}} --event-id-from $.Id \
                   --time-from START --number PATIENT";
    let (home, ran) = import("f.csv", VISITS, options);
    assert_eq!((ran.code, ran.err.as_str()), (0, ""));
    run(&home, &format!("append t -F f.csv -f csv --create phi {options}"));
    for stream in ["s", "t"] {
        assert_eq!(column(&home, stream, "subject"), json!(["patient/007", "patient/9"]));
        assert_eq!(column(&home, stream, "type"), json!(["{wellness}", "{emergency}"]));
        assert_eq!(column(&home, stream, "event_id"), json!(["e1", "e2"]));
        let times = json!(["1968-05-04T09:00:00.000000000Z", "2026-01-10T11:30:00.000000000Z"]);
        assert_eq!(column(&home, stream, "time"), times);
    }
}

/// Paths reach nested values, long numbers keep their digits, and the data is unchanged.
#[test]
fn attributes_come_from_json() {
    let line = concat!(
        r#"{"a.b":"t", "a":{"b":"no","c d":[0,{"id":"p\u002f7"}],"at":-315619200},"#,
        r#""n":123456789012345678901}"#
    );
    let options = r#"--subject-from $.a."c~d"[1].id --type-from a.b --event-id-from n"#;
    let (home, ran) = import("f", line, &format!("{options} --time-from a.at"));
    assert_eq!(ran.code, 0, "{ran:?}");
    for (name, value) in [
        ("data", line),
        ("subject", "p/7"),
        ("type", "t"),
        ("event_id", "123456789012345678901"),
        ("time", "1960-01-01T00:00:00.000000000Z"),
    ] {
        assert_eq!(column(&home, "s", name), json!([value]));
    }
}

/// A copy of a stream gains subjects through every export format, and keeps its other attributes.
#[test]
fn exports_gain_attributes() {
    let (home, _) = import("f.csv", VISITS, "--type visit");
    for f in ["ndjson", "raw", "cloudevents"] {
        run(&home, &format!("export s {f} -f {f}"));
        run(&home, &format!("import {f} {f} -f {f} --create phi --subject-from PATIENT"));
        assert_eq!(column(&home, f, "subject"), json!(["007", "9"]));
        assert_eq!(column(&home, f, "type"), json!(["visit", "visit"]));
    }
}

/// A mistake in an option or in any event, even an unterminated last one, writes nothing.
#[test]
fn mistakes_write_nothing() {
    let long = format!(r#"{{"p":"{}"}}"#, "x".repeat(256));
    for (text, options, why) in [
        (VISITS, "--subject PATIENT", "--subject-from 'PATIENT'"),
        (VISITS, "--subject patient", "names a column"),
        (VISITS, "--subject p/{PATIENT}", "--subject-from 'p/{PATIENT}'"),
        (VISITS, "--type CLASS", "--type-from 'CLASS'"),
        (VISITS, "--subject-from patient", "its columns are Id, PATIENT"),
        (VISITS, "--subject-from p/{PATIENT", "unmatched"),
        (VISITS, "--subject-from p/{{PATIENT}}", "single braces"),
        (VISITS, "--subject-from $.a[x]", "JSON path"),
        (VISITS, "--subject-from Id --subject x", "cannot be used with"),
        (VISITS, "--time-from START --time-zone UTC+1", "Europe/Berlin"),
        ("a,p\nx,7\ny,", "--subject-from p/{p}", "line 3: \"p\" has no value"),
        ("at\n2026-01-10 10:00\n", "--time-from at", "--time-zone"),
        ("at\n1/2/2026\n", "--time-from at", "--date-order"),
        ("at\n1.2.26\n", "--time-from at", "--first-year"),
        ("at\n010226\n", "--time-from at --time-format %d%m%y", "--first-year"),
        ("at\n010226\n", "--time-from at --time-format %d%m%Y", "--time-format"),
        ("at\n2026030108\n", "--time-from at", "--time-format %s"),
        ("at\n9999-12-31\n", "--time-from at", "1678 to 2261"),
        (r#"{"p":7}"#, "--subject p", "names a field"),
        (r#"{"p":{}}"#, "--subject-from p", "an object"),
        (r#"{"p":7,"p":9}"#, "--subject-from p", "more than once"),
        ("{\"p\":7}\n{\"p\":null}", "--subject-from p", "line 2"),
        (&long, "--subject-from p", "length of its subject"),
    ] {
        let (home, ran) = import(if text.starts_with('{') { "f" } else { "f.csv" }, text, options);
        failed(&ran, 2, &[why]);
        assert!(!home.path("db").exists(), "{options}");
    }
}

/// `append` catches column names too, but keeps a type that is also a JSON field.
#[test]
fn constants_of_append() {
    let (home, _) = import("f.csv", VISITS, "--type-from =CLASS");
    failed(&run(&home, "append s -F f.csv -f csv --event-id Id"), 2, &["--event-id-from 'Id'"]);
    failed(&run(&home, "append s -F f.csv --subject-from Id"), 2, &["--format csv"]);
    failed(&run(&home, "append s {} --subject-from Id"), 2, &["cannot be used with"]);
    home.write("f.json", r#"{"order":17}"#);
    run(&home, "append s -F f.json --type order");
    assert_eq!(column(&home, "s", "type"), json!(["CLASS", "CLASS", "order"]));
}

/// Missing values are reported by line, and an import resumes only with the same attributes.
#[test]
fn missing_values_and_resuming() {
    let (text, options) =
        ("a,p\nx,\ny,NULL\nz,7\n", "--subject-from p/{p} --allow-missing subject --null NULL");
    let (home, ran) = import("f.csv", text, options);
    assert!(ran.err.contains("lines 2, 3 have no value for --subject-from"), "{ran:?}");
    home.write("f.csv", format!("{text}w,9\n"));
    failed(&run(&home, "import s f.csv"), 6, &["--subject-from 'p/{p}'"]);
    run(&home, &format!("import s f.csv {options}"));
    assert_eq!(column(&home, "s", "subject"), json!([null, null, "p/7", "p/9"]));
}

/// A key that became a floating-point number would not match the patient's other events.
#[test]
fn damaged_keys_are_reported() {
    let (_, ran) = import("f.csv", "p\n7.0\n8\n12.0\n", "--subject-from p/{p}");
    assert!(ran.err.contains("lines 2, 4 have a subject that"), "{ran:?}");
}

/// Options supply what a time leaves open, and a named zone follows its clock changes.
#[test]
fn local_times() {
    let berlin = "--time-zone Europe/Berlin";
    let has_zones = std::path::Path::new("/usr/share/zoneinfo/Europe/Berlin").exists();
    for (cells, options, utc) in [
        (
            "3/4/31,1:05 PM",
            "--date-order mdy --first-year 1930 --time-zone -05",
            "1931-03-04T18:05",
        ),
        (
            "04MAR29,13h",
            "--time-format %d%b%y~%Hh --first-year 1930 --time-zone UTC",
            "2029-03-04T13:00",
        ),
        ("20260110,0800", berlin, "2026-01-10T07:00"),
        ("29.3.2026,3:00", berlin, "2026-03-29T01:00"),
        ("29.3.2026,2:30", berlin, "2026-03-29T01:30"),
        ("25.10.2026,2:30", berlin, "2026-10-25T00:30"),
    ] {
        let options = format!("--time-from {{d}}~{{t}} {options}");
        let (home, ran) = import("f.csv", &format!("d,t\n{cells}\n"), &options);
        if options.ends_with(berlin) && !has_zones {
            failed(&ran, 2, &["tzdata"]);
            continue;
        }
        assert_eq!(
            (ran.code, ran.err.contains("clock change")),
            (0, cells.ends_with("2:30")),
            "{ran:?}"
        );
        assert_eq!(column(&home, "s", "time"), json!([format!("{utc}:00.000000000Z")]));
    }
}

//! Views are proposed, saved, listed and dropped, and their columns keep their types in output.

use serde_json::json;

use crate::common::{Home, failed, json_lines, ndjson};
use crate::mapping::{import, run};

/// A view is listed, replaced only on request, shown as a command, and dropped.
#[test]
fn views_are_managed() {
    for (home, _server) in Home::backends() {
        home.ok(&["append", "s", "--create", "non-phi", r#"{"n":"9"}"#, r#"{"n":"pending"}"#]);
        let sql = "SELECT data ->> 'n' AS n FROM s";
        let create = ["views", "create", "v", "--columns", "n integer"];
        assert_eq!(home.run_with(&create, format!("{sql};\n").as_bytes()).out, "saved view v\n");
        assert_ne!(home.run(&["query", "SELECT max(n) FROM v"]).code, 0);
        let lenient = ["views", "create", "v", sql, "--columns", "n integer or null", "--replace"];
        failed(&home.run(&lenient[..6]), 2, &["replace"]);
        home.ok(&lenient);
        assert_eq!(home.ok(&["query", "SELECT max(n) m FROM v", "-f", "ndjson"]), "{\"m\":9}\n");
        assert_eq!(json_lines(&home.ok(&["views", "-f", "ndjson"]))[0]["sql"], sql);
        assert!(home.ok(&["views", "show", "V"]).ends_with(&format!("<<'SQL'\n{sql}\nSQL\n")));
        home.ok(&["views", "drop", "v"]);
        failed(&home.run(&["views", "drop", "v"]), 3, &["no view"]);
    }
}

/// An import types its view by every row, and a later import keeps that view. Erased events
/// are not rows.
#[test]
fn an_import_saves_a_view() {
    let text = "id,Cost ($),paid,born,seen\n\
                007,100,true,1985-03-01,1969-12-31 23:00:00+01\n\
                9,\\N,false,,\n";
    let (home, ran) = import(
        "f.csv",
        text,
        "--view v --subject-from id --time-from born --time-from =1970-01-02 --skip-footer 0",
    );
    assert_eq!(
        (ran.code, ran.err.as_str()),
        (0, "\"id\" stays text, because of the value \"007\"\n")
    );
    let print = |format| home.ok(&["query", "SELECT * FROM v", "-f", format]);
    let expected = "id,Cost,paid,born,seen,event_offset,event_subject,event_time\r\n\
                    007,100,true,1985-03-01,1969-12-31T22:00:00Z,0,007,1985-03-01T00:00:00Z\r\n\
                    9,,false,,,1,9,1970-01-02T00:00:00Z\r\n";
    assert_eq!(print("csv"), expected);
    assert!(print("table").contains("true   1985-03-01  1969-12-31T22:00:00Z"));
    assert!(print("excel").contains(",true,1985-03-01,1969-12-31 22:00:00,"));
    home.write("g", "{\"other\":1}\n");
    assert!(run(&home, "import s g --view v").err.contains("keeps its definition"));
    assert!(print("csv").starts_with(expected));
    let erase = "erase --subject 9 --reference r --yes --address embedded:db?allow_removal=true";
    assert_eq!(run(&home, erase).code, 0);
    assert_eq!(print("ndjson").lines().count(), 2);

    for (text, options, why) in [("{\"a\":1}", "--view S", "its stream"), ("7", "--view v", "JSON")]
    {
        let (home, ran) = import("f", text, options);
        failed(&ran, 2, &[why]);
        assert!(!home.path("db").exists());
    }
}

/// A sample includes the newest events, and awkward names and data make a working view.
#[test]
fn a_proposal_works_as_saved() {
    let last = r#"{"it's":1,"a":{"b":true},"A.B":[1,"\u009b"],"order":"2026-03-01T08:00:00.25Z"}"#;
    let (home, _) = import("f", &format!("plain\n{}{last}\n", ndjson(0..100)), "-f lines");
    let ran = run(&home, "views propose v --stream s --sample 13 --save");
    assert!(ran.code == 0 && ran.err.contains("not JSON"), "{ran:?}");
    let sql = "SELECT it_s, a_b, A_B_2, \"order\" FROM v WHERE it_s = 1";
    let time = "2026-03-01T08:00:00.250Z";
    let row = json!({"it_s": 1, "a_b": true, "A_B_2": [1, "\u{9b}"], "order": time});
    assert_eq!(json_lines(&home.ok(&["query", sql, "-f", "ndjson"])), [row]);
}

/// A view reads values as its import does, and leaves as text what a type would change.
#[test] // slow
fn a_view_agrees_with_its_import() {
    let local = "2026-03-01 08:15";
    for (name, values, options, expected) in [
        ("a", json!(["01.02.2026"]), "--time-from a --date-order mdy", json!(["2026-01-02"])),
        ("a", json!(["01/02/2026"]), "--time-from a --date-order dmy", json!(["2026-02-01"])),
        ("a", json!(["1.2.55"]), "--time-from a --first-year 1950", json!(["1955-02-01"])),
        ("a", json!(["1.2.2026"]), "--time-from a --time-format %m.%d.%Y", json!(["1.2.2026"])),
        ("a", json!([local]), "--time-from a --time-zone -05", json!([local])),
        ("a", json!([local]), "--time-from a --time-zone UTC", json!(["2026-03-01T08:15:00Z"])),
        ("a", json!(["1", "-999", "won't"]), "--null -999 --null won't", json!([1, null, null])),
        ("a", json!(["NA", "\\N"]), "--null \\N", json!(["NA", null])),
        ("a", json!([true, "maybe"]), "", json!(["true", "maybe"])),
        ("ICD9", json!(["250.1", "250.10"]), "", json!(["250.1", "250.10"])),
        ("ICD9_DGNS_CD_1", json!(["416"]), "", json!(["416"])),
        ("a", json!(["0.30000000000000004", "NA"]), "", json!([0.300_000_000_000_000_04, null])),
        ("a", json!(["9.5", "<5", "NA"]), "", json!(["9.5", "<5", null])),
        ("a", json!(["DE", "NA"]), "", json!(["DE", "NA"])),
        ("age_at_diagnosis", json!(["41"]), "", json!([41])),
    ] {
        let lines = values.as_array().expect("an array").iter();
        let lines: Vec<String> = lines.map(|value| json!({name: value}).to_string()).collect();
        let (home, ran) = import("f", &lines.join("\n"), &format!("--view v {options}"));
        assert_eq!(ran.code, 0, "{ran:?}");
        let rows = json_lines(&home.ok(&["query", "SELECT * FROM v", "-f", "ndjson"]));
        let found: Vec<_> = rows.iter().map(|row| &row[name]).collect();
        assert_eq!(json!(found), expected, "{options}");
    }
}

/// An import names the columns that stay text, and a later code is not read as another number.
#[test]
fn a_proposal_loses_nothing_silently() {
    let (home, ran) = import("f.csv", "kind,result,who\n416,9.5,Ann\n4280,<5,Bob\n", "--view v");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.err.contains("\"result\" stays text, because of the value \"<5\""), "{ran:?}");
    assert!(ran.err.contains("boolean: \"who\"") && !ran.err.contains("Ann"), "{ran:?}");
    let query = ["query", "SELECT sum(kind) n FROM v", "-f", "ndjson"];
    assert_eq!(home.ok(&query), "{\"n\":4696}\n");
    home.write("g.csv", "kind,result,who\n0416,1,Eve\n");
    assert_eq!(run(&home, "import s g.csv").code, 0);
    let ran = home.run(&query);
    assert!(ran.code != 0 && ran.err.contains("leading zero"), "{ran:?}");
}

/// A year and a month mean the start of that month.
#[test]
fn a_month_is_a_time() {
    for (month, format) in [("202602", "%Y%m"), ("02/2026", "%m/%Y")] {
        let options = format!("--time-from month --time-format {format}");
        let (home, ran) = import("f", &json!({"month": month}).to_string(), &options);
        assert_eq!(ran.code, 0, "{ran:?}");
        let day = home.ok(&["query", "SELECT date(time) d FROM s", "-f", "ndjson"]);
        assert_eq!(day, "{\"d\":\"2026-02-01\"}\n");
    }
}

/// Amounts keep all their digits from a file to every text format, in which they are numbers.
#[test]
fn amounts_are_decimals() {
    let text = "account,amount\nA,-12.5\nB,12345678901234567.89\nC,NA\n";
    for options in ["--view v", "--view v --number amount --null NA"] {
        let (home, ran) = import("f.csv", text, options);
        assert_eq!(ran.code, 0, "{ran:?}");
        let print = |format| home.ok(&["query", "SELECT amount a FROM v LIMIT 2", "-f", format]);
        assert_eq!(print("ndjson"), "{\"a\":-12.50}\n{\"a\":12345678901234567.89}\n");
        assert_eq!(print("csv"), "a\r\n-12.50\r\n12345678901234567.89\r\n");
        assert!(print("excel-comma").ends_with("\"-12,50\"\r\n\"\t12345678901234567.89\"\r\n"));
        assert!(print("table").contains("\n              -12.50\n"));
    }
    let events = "{\"a\":12345678901234567.89}\n{\"a\":\"n/a\"}\n{\"a\":\"0.1\"}\n";
    let (home, _) = import("f", events, "--view v");
    let sum = ["query", "SELECT sum(a) a FROM v", "-f", "ndjson"];
    assert_eq!(home.ok(&sum), "{\"a\":12345678901234567.99}\n");
    home.ok(&["append", "s", r#"{"a":"041.6"}"#]);
    assert!(home.run(&sum).err.contains("leading zero"));
}

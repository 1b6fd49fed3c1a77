//! A date is compared with a time outside UTC on that time's clock.

use kimberlite_wire::ErrorCode;

use crate::audit_subjects::run;
use crate::support::*;

/// The midnight of 1985-03-10 as a local time, in UTC, and its offset.
const MIDNIGHTS: [(&str, &str, &str); 3] = [
    ("1985-03-10T00:00-05:00", "1985-03-10T05:00:00.000000Z", "-05:00"),
    ("1985-03-10T00:00+13:00", "1985-03-09T11:00:00.000000Z", "+13:00"),
    ("1985-03-10T00:00-00:44:30", "1985-03-10T00:44:30.000000Z", "-00:44:30"),
];

fn database(values: &[&str]) -> Client {
    let admin = root(&memory());
    let events = Vec::from_iter(values.iter().map(|value| format!(r#"{{"x":"{value}"}}"#)));
    let events = Vec::from_iter(events.iter().map(String::as_bytes));
    admin.append(admin.stream("t"), &events).unwrap();
    let sql = "SELECT id, data ->> 'x' AS day, data ->> 'x' AS at FROM t";
    admin.set_view("v", sql, "day date, at timestamp").unwrap();
    admin
}

/// The ids of the rows that satisfy a condition with one parameter, which may have an offset.
fn ids(admin: &Client, from: &str, value: &str, offset: Option<&str>) -> String {
    let comment = offset.map(|offset| format!("; -- utc_offsets: 1={offset}")).unwrap_or_default();
    let sql = format!("SELECT id FROM {from} ORDER BY id{comment}");
    run(admin, &sql, &[value]).join(",")
}

/// Every operator agrees, whether the offset is in the value or in the comment.
#[test]
fn a_date_equals_its_local_midnight() {
    let admin = database(&["1985-03-09", "1985-03-10", "1985-03-11"]);
    for (test, expected) in [
        ("= ?", "1"),
        ("IS ?", "1"),
        ("<> ?", "0,2"),
        ("IN (?, '1985-03-11')", "1,2"),
        ("NOT IN (?, '1985-03-11')", "0"),
        ("< ?", "0"),
        ("<= ?", "0,1"),
        ("> ?", "2"),
        (">= ?", "1,2"),
        ("BETWEEN ? AND ?1", "1"),
    ] {
        for date in ["t WHERE data ->> 'x'", "v WHERE day", "v WHERE date(at)"] {
            for (local, utc, offset) in MIDNIGHTS {
                let from = format!("{date} {test}");
                assert_eq!(ids(&admin, &from, local, None), expected, "{from} {local}");
                assert_eq!(ids(&admin, &from, utc, Some(offset)), expected, "{from} {offset}");
            }
        }
    }
}

/// A local midnight still equals its instant and no other, with or without an index and whichever
/// plan the previous parameter left in the cache.
#[test]
fn a_local_midnight_remains_an_instant() {
    let values = ["1985-03-10", "1985-03-10T05:00Z", "1985-03-10T00:00Z", "1985-03", "1985-03-01"];
    let admin = database(&values);
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "x", false).unwrap();
            admin.wait_for_indexes();
        }
        for from in ["t WHERE data ->> 'x' = ?", "t WHERE data ->> 'x' IN (?, 'other')"] {
            for (value, offset, expected) in [
                ("1985-03-10T05:00Z", None, "1"),
                ("1985-03-10T00:00-05:00", None, "0,1"),
                ("1985-03-10T06:00+01:00", None, "1"),
                ("1985-03-01T00:00-05:00", None, "4"),
                ("1985-03-10", Some("-05:00"), "0,2"),
                ("1985-03-10T00:00Z", Some("-05:00"), "2"),
                ("1985-03-10T05:00Z", Some("-05:00"), "0,1"),
            ] {
                assert_eq!(ids(&admin, from, value, offset), expected, "{from} {value}");
            }
        }
    }
}

/// The comment moves the start of a date, but changes neither a day nor a parameter's text.
#[test]
fn the_comment_applies_only_to_times() {
    let admin = database(&["1985-03-10T04:59Z", "1985-03-10T05:00Z"]);
    for (from, expected) in
        [("v WHERE at >= ?", "1"), ("v WHERE day = ?", "0,1"), ("v WHERE datetime(at) >= ?", "0,1")]
    {
        assert_eq!(ids(&admin, from, "1985-03-10", Some("-05:00")), expected, "{from}");
    }
    let text = "t WHERE ? || '' GLOB '*T05:00Z'";
    assert_eq!(ids(&admin, text, "1985-03-10T05:00Z", Some("-05:00")), "0,1");
    for list in ["1", "0=+01:00", "1=CET", "1=+24:00", "1=+01:00:60", "99999=+01:00"] {
        let sql = format!("SELECT 1; -- utc_offsets: {list}");
        assert_eq!(code(admin.query(&sql)), ErrorCode::QuerySyntax, "{list}");
    }
}

//! Comparisons, date functions and time columns read a value in an event in the same way.

use kimberlite_wire::{DataClass, Error, ErrorCode, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query};

/// Evaluates an expression in which `x` is a JSON value in an event of the year 2001.
fn evaluate(json: &str, expression: &str) -> Result<Value, Error> {
    let block = (1_000_000_000_000_000_000, vec![format!(r#"{{"x":{json}}}"#).into_bytes()]);
    let snapshot = FakeSnapshot::of(vec![FakeTable::new("t", DataClass::NonPhi, &[block])]);
    let sql = format!("SELECT {expression} FROM (SELECT data ->> 'x' AS x, timestamp FROM t)");
    Ok(query(&snapshot, &sql, &[])?.remove(0).remove(0))
}

fn assert_true(json: &str, condition: &str) {
    assert_eq!(evaluate(json, condition), Ok(Value::Int64(1)), "{json}: {condition}");
}

/// Every notation of a time gives the same result in every kind of expression.
#[test]
fn notations_agree() {
    for (time, values) in [
        (
            "2026-01-10 00:00:00",
            r#"20260110|"20260110"|20260110.0|"10.01.2026"|"2026/1/10"|"2026-01-10""#,
        ),
        (
            "2026-01-10 12:00:00",
            r#""2026-01-10 12:00:00+00"|"20260110070000-0500"|20260110120000|"202601101200""#,
        ),
        ("2026-01-10 12:00:00", r#""Jan 10, 2026 12:00 PM"|"1768046400"|1768046400000000"#),
        ("2026-01-10 12:00:00", r#""Sat Jan 10 12:00:00 2026"|"10/Jan/2026:07:00:00 -0500""#),
        (
            "2026-01-10 12:00:00",
            r#""Sat Jan 10 12:00:00 UTC 2026"|"Sat Jan 10 2026 13:00:00 GMT+0100 (CET)""#,
        ),
        ("1960-01-01 00:00:00", r#"-315619200|-315619200000|"-315619200000000000""#),
        ("1967-01-01 00:00:00", "-94694400000"),
        ("9999-12-31 23:59:59", "253402300799|253402300799000"),
    ] {
        for json in values.split('|') {
            for condition in [
                "x = $ AND x IN ($, '1999-01-01') AND x BETWEEN $ AND $",
                "x >= date($) AND x > datetime($, '-1 second')",
                "(x < '2026-06') = ($ < '2026-06')",
                "datetime(x) = $ AND date(x, '-1 day') = date($, '-1 day')",
                "timediff(x, $) = timediff($, $) AND parse_time(x) = $",
                "unixepoch($) = x AND (timestamp < x) = (timestamp < $)",
            ] {
                assert_true(json, &condition.replace('$', &format!("'{time}'")));
            }
        }
    }
}

/// A year or a month counts from its start, but does not equal its first day.
#[test]
fn partial_dates_mean_their_start() {
    for json in [r#""1985""#, r#""1985-01""#, "1985", "198501"] {
        assert_true(json, "round((julianday('2026-01-01') - julianday(x)) / 365.25) = 41");
        assert_true(json, "x >= '1985-01-01' AND x < '1985-01-02' AND x <> '1985-01-01'");
    }
}

/// An ambiguous value is an error that omits the value, and the form that it names works.
#[test]
fn ambiguous_values_name_the_explicit_form() {
    for (json, explicit, time) in [
        ("170812800000", "parse_time(x, 'ms')", "1975-06-01"),
        ("-31536000000", "parse_time(x, 'ms')", "1969-01-01"),
        ("2461050.5", "datetime(x, 'julianday')", "2026-01-10 00:00"),
        (r#""2026011012""#, "parse_time(x, 'ymd')", "2026-01-10 12:00"),
        (r#""01/02/2026""#, "parse_time(x, 'mdy')", "2026-01-02"),
        (r#""1.2.68""#, "parse_time(x, 'dmy', 1950)", "1968-02-01"),
        (r#""2026/01/10 07:00 EST""#, "replace(x, 'EST', '-05:00')", "2026-01-10 12:00"),
    ] {
        for expression in ["x > '1990-01-01'", "date('now') <= x", "timestamp < x", "date(x)"] {
            let error = evaluate(json, expression).expect_err(json);
            assert_eq!(error.code, ErrorCode::QueryExecution);
            assert!(error.detail.contains(explicit), "{json}, {expression}: {error}");
            assert!(!error.detail.contains(json.trim_matches('"')), "{error}");
        }
        assert_true(json, &format!("{explicit} = '{time}'"));
    }
    for (json, expression) in [
        ("170812800000", "x = '1975-06-01'"),
        (r#""01/02/2026""#, "x IN ('2026-01-02', '2026-01-03')"),
        (r#""01/02/2026""#, "x < '03/01/2025'"),
        ("170812800000", "x > '1990-01'"),
        ("86400", "date(x)"),
        ("1", "parse_time(x, 'days')"),
        ("1", "parse_time()"),
    ] {
        assert_eq!(evaluate(json, expression).expect_err(json).code, ErrorCode::QueryExecution);
    }
}

/// Prefixes, local days, identifiers and stated units are not reinterpreted.
#[test]
fn other_comparisons_keep_their_meaning() {
    for (json, condition) in [
        (r#""2026-01-01""#, "x > '2026' AND x NOT BETWEEN '2025-12' AND '2026-01'"),
        (r#""2026-01-10T23:30:00-05:00""#, "x >= '2026-01-10' AND x < '2026-01-11'"),
        (r#""2026-01-10 07:00 EST""#, "x >= '2026-01-10'"),
        (r#""1.2.30""#, "x < '1.3.10' AND x = '1.2.30'"),
        (r#""2026-1-5""#, "x <> '2026-01-5'"),
        (r#""01/02/2026""#, "x = '01/02/2026' AND x <> '01/03/2026'"),
        (r#""pending""#, "x <> '2026-01-01' AND x > 'a' AND parse_time(x) IS NULL"),
        ("15551234567", "x <> '2026-01-01' AND x > '20260101' AND x > 5"),
        ("170812800000", "date(x / 1000, 'unixepoch') = '1975-06-01'"),
        ("2026011012", "date(x) = '2034-03-15'"),
        ("0", "x < '1990-01-01' AND unixepoch('1975-06-01') * 1000 < '1990-01-01'"),
        ("-1500", "parse_time(x, 'ms') LIKE '1969-12-31 23:59:58.5'"),
    ] {
        assert_true(json, condition);
    }
}

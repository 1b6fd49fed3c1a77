//! The declared types of a view's columns.

use kimberlite_wire::{AtKind, ErrorCode};

use crate::audit_subjects::run;
use crate::support::*;

/// A type, values that convert, the results, and values that do not.
const CONVERSIONS: [(&str, &str, &str, &str); 9] = [
    (
        "integer",
        "7|' 007'|7.0|'1e2'|x'37'|NULL",
        "7|7|7|100|7|NULL",
        "7.5|''|'7a'|'9223372036854775808'",
    ),
    ("real", "7|'-.5'", "7.0|-0.5", "'NaN'|'1e999'|'1,5'"),
    ("text", "x'61'|7|'007'", "'a'|'7'|'007'", "x'ff'"),
    ("boolean", "1|'0'|'TRUE'|'n'", "1|0|1|0", "2|''|'maybe'"),
    (
        "timestamp",
        "'2026-01-30 01:00:00.9+01'|1769731200999|'1969-12-31T23:59:59.5Z'",
        "1769731200|1769731200|-1",
        "'soon'|'01/02/2026'",
    ),
    ("timestamp_ns", "'1970-01-01T00:00:01.5Z'", "1500000000", "'9999-12-31'"),
    (
        "date",
        "'20260110'|'1985'|'2026-01-10T23:00-05:00'",
        "'2026-01-10'|'1985-01-01'|'2026-01-11'",
        "'2026-02-30'|1e30",
    ),
    ("json", "'[1, 2]'|7|x'7b7d'", "'[1,2]'|'7'|'{}'", "'word'|''"),
    ("blob", "'a'|x'ff'", "X'61'|X'FF'", "7"),
];

/// A value that does not convert is an error or NULL, as declared.
#[test]
fn values_convert_or_are_invalid() {
    let admin = root(&memory());
    for (name, valid, results, invalid) in CONVERSIONS {
        let define = |values: &str| {
            let rows = values.replace('|', "), (");
            let sql = format!("SELECT column1 AS a, column1 AS b FROM (VALUES ({rows}))");
            admin.set_view("v", &sql, &format!("a {name}, \"B\" {name} OR NULL")).unwrap();
        };
        define(valid);
        assert_eq!(run(&admin, "SELECT quote(a) FROM v WHERE a IS b", &[]).join("|"), results);
        let described = if name == "date" { "calendar_date" } else { name };
        let sql = "SELECT max(c) AS m FROM (SELECT coalesce(a, b) AS c FROM v)";
        assert_eq!(run(&admin, &format!("DESCRIBE {sql}"), &[]), [format!("m {described}")]);
        let columns = admin.query_at(sql, AtKind::Now, 0).unwrap().body.columns;
        assert_eq!(columns[0].declared_type, name.to_uppercase());
        define(invalid);
        assert_eq!(admin.count("SELECT count(b) FROM v"), 0, "{invalid}");
        let error = admin.query("SELECT a FROM v").unwrap_err();
        assert!(error.code == ErrorCode::QueryExecution && error.detail.contains("v.a"), "{error}");
    }
}

fn orders() -> Client {
    let admin = root(&memory());
    let events: [&[u8]; 3] = [
        br#"{"n": "9", "paid": true, "at": "2026-01-30T23:00-05:00", "tags": ["a"]}"#,
        br#"{"n": "101", "paid": "no", "at": "2026-01-31T01:00Z"}"#,
        br#"{"n": "pending"}"#,
    ];
    admin.append(admin.stream("orders"), &events).unwrap();
    let sql = "SELECT id, subject, time, data ->> 'n' AS n, data ->> 'n' AS exact, \
        data ->> 'paid' AS paid, data ->> 'at' AS at, data ->> 'at' AS day, data -> 'tags' AS tags \
        FROM orders";
    let columns = "id integer, subject text, time timestamp, n integer or null, exact integer, \
        paid boolean, at timestamp, day date, tags json";
    admin.set_view("v", sql, columns).unwrap();
    admin
}

/// Comparisons, sorting and functions use the declared type.
#[test]
fn queries_use_the_declared_types() {
    let admin = orders();
    for (sql, expected) in [
        ("SELECT id FROM v WHERE n > 100", "1"),
        ("SELECT max(n) FROM v", "101"),
        ("SELECT sum(exact) FROM v WHERE id < 2", "110"),
        ("SELECT id FROM v WHERE paid = 'true'", "0"),
        ("SELECT id FROM v WHERE at >= '2026-01-31' ORDER BY at", "1,0"),
        ("SELECT count(*) FROM v WHERE day = '2026-01-31'", "2"),
        ("SELECT datetime(min(at)) FROM v", "2026-01-31 01:00:00"),
        ("SELECT json_array(tags) FROM v, json_each(tags) WHERE value = 'a'", "[[\"a\"]]"),
        ("SELECT b.exact FROM v a JOIN v b ON a.n = b.n ORDER BY 1", "9,101"),
        (
            "DESCRIBE SELECT at + n a, at - time b, sum(n) c FROM v",
            "a timestamp,b number,c integer",
        ),
    ] {
        assert_eq!(run(&admin, sql, &[]).join(","), expected, "{sql}");
    }
    for condition in
        ["paid = 'maybe'", "day = '2026-01-31T09:00+09:00'", "day >= '2026-01-31 8:00'"]
    {
        let sql = format!("SELECT id FROM v WHERE {condition}");
        assert_eq!(code(admin.query(&sql)), ErrorCode::QuerySyntax, "{sql}");
    }
    let detail = admin.query("SELECT exact FROM v").unwrap_err().detail;
    assert!(detail.contains("orders") && !detail.contains("pending"), "{detail}");
    // Without its unit, this number would be the year 1985.
    admin.set_view("w", "SELECT unixepoch('1970-01-01 00:33:05') AS a", "a date").unwrap();
    assert_eq!(run(&admin, "SELECT a FROM w", &[]), ["1970-01-01"]);
}

/// Declaring the type that a stream's column already has leaves the plan unchanged.
#[test]
fn indexes_apply_through_views() {
    let admin = orders();
    for condition in ["id = 1", "subject = 'ann'", "time >= '2026-01-01'"] {
        let [view, stream] = ["v", "orders"].map(|table| {
            let sql = format!("EXPLAIN QUERY PLAN SELECT id FROM {table} WHERE {condition}");
            let plan = run(&admin, &sql, &[]).concat();
            plan.split_once("SCAN").unwrap().1.split(':').next().unwrap().to_string()
        });
        assert_eq!(view, stream, "{condition}");
    }
}

/// Rows that a view's own filter excludes are never converted, which audit records depend on.
#[test]
fn filtered_rows_cannot_fail() {
    let admin = orders();
    for filter in ["id <> 2", "data ->> 'n' <> 'pending'"] {
        let sql = format!("SELECT data ->> 'n' AS n FROM orders WHERE {filter}");
        admin.set_view("w", &sql, "n integer").unwrap();
        for rest in [
            "WHERE n > 0",
            "WHERE n = 9 OR n = 101",
            "JOIN w b USING (n)",
            "LEFT JOIN w b ON w.n = b.n WHERE b.n > 0",
            "WHERE EXISTS (SELECT 1 FROM w b WHERE b.n = w.n)",
        ] {
            assert_eq!(admin.count(&format!("SELECT count(*) FROM w {rest}")), 2, "{rest}");
        }
    }
}

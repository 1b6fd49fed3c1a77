//! Typed operands get the right result or an error, and never SQLite's coercion.

use kimberlite_wire::ErrorCode::{QueryExecution, QuerySyntax};

use crate::audit_subjects::run;
use crate::support::*;

/// Creates the stream `t` with these events, and a view `v` with these columns.
fn with_view(admin: &Client, events: &[&str], columns: &str) {
    let events = Vec::from_iter(events.iter().map(|event| event.as_bytes()));
    admin.append(admin.stream("t"), &events).unwrap();
    let names = columns.split("; ").filter_map(|column| column.split(' ').next());
    let fields = Vec::from_iter(names.map(|name| format!("data ->> '{name}' AS {name}")));
    let sql = format!("SELECT id, {} FROM t", fields.join(", "));
    admin.set_view("v", &sql, &columns.replace(';', ",")).unwrap();
}

#[track_caller]
fn check(admin: &Client, cases: &[(&str, &str)]) {
    for (expression, expected) in cases {
        let sql = format!("SELECT CAST({expression} AS TEXT) FROM v ORDER BY id");
        assert_eq!(run(admin, &sql, &[]).join(","), *expected, "{expression}");
    }
}

/// Seconds and nanoseconds meet in sums, comparisons and branches, also after further arithmetic.
#[test]
fn units_are_converted() {
    let admin = root(&memory());
    let events = [
        r#"{"taken": "2026-03-02T08:00Z", "issued": "2026-03-02T08:20:00.25Z", "days": 3}"#,
        r#"{"taken": "2026-01-05T10:00Z", "issued": "2026-01-05T12:30:00Z", "days": 10}"#,
    ];
    with_view(&admin, &events, "taken timestamp; issued timestamp_ns; days integer");
    check(
        &admin,
        &[
            ("issued - taken", "1200.25,9000.0"),
            ("-taken + issued > 3600", "0,1"),
            ("issued - (taken - days * 60)", "1380.25,9600.0"),
            ("(issued - issued) + (taken - (taken - days))", "3.0,10.0"),
            ("issued - date_trunc('hour', issued) > taken - (taken - 1500)", "0,1"),
            ("issued % 1000000000 < taken % 7 + 1", "1,1"),
            ("max(issued % 1000000000, taken - taken)", "0.25,0.0"),
            ("taken / 60 * 60 < issued", "1,1"),
            ("date(issued - 1000000000 * days * 86400)", "2026-02-27,2025-12-26"),
            ("issued + (taken - unixepoch(date(taken))) - issued", "28800000000000,36000000000000"),
            ("time(taken + (issued - taken))", "08:20:00,12:30:00"),
            ("date(max(taken - days * 86400, '2026-01-01'))", "2026-02-27,2026-01-01"),
            (
                "date(coalesce(nullif(taken - days, taken - 3), '2026-01-01'))",
                "2026-01-01,2026-01-05",
            ),
            ("date(max(ceiling(taken), '2026-02-01'))", "2026-03-02,2026-02-01"),
            ("taken - days * 86400 < date(taken)", "1,1"),
        ],
    );
    for sql in [
        "taken + (issued - issued) / 2",
        "max(taken / 86400, '2026-01-01')",
        "1775001600 - issued",
        "issued - days * 86400",
        "issued + -(days * 24 * 3600)",
        "issued - 3600 - taken",
        "issued - (taken + decimal(days, 4, 1) * 3600)",
        "taken + decimal(days, 4, 1) < issued",
        "(WITH r(t) AS (SELECT issued UNION ALL SELECT t + (taken - taken) FROM r LIMIT 2) \
         SELECT max(t) FROM r)",
    ] {
        assert_eq!(admin.query(&format!("SELECT {sql} FROM v")).unwrap_err().code, QuerySyntax);
    }
}

/// Text counts as the number that it spells, and fails the query only in a row where it is none.
#[test]
fn text_must_spell_a_number() {
    let admin = root(&memory());
    with_view(&admin, &[r#"{"x": "7"}"#, r#"{"x": 2.50}"#, r#"{"x": "$103"}"#], "x text");
    for (expression, expected) in [
        ("sum(x)", "9.5"),
        ("sum(-x * 2)", "-19.0"),
        ("max(abs(trim(x)) / 2)", "3.5"),
        ("count(*) FILTER (WHERE x)", "2"),
        ("sum(CASE WHEN x THEN 1 END)", "2"),
        ("max(printf('%d', x))", "7"),
        ("sum(floor(x))", "9.0"),
        ("sum(coalesce(x, 0))", "9.5"),
        ("sum(CASE WHEN id > 0 THEN trim(ifnull(x, 0)) ELSE 0 END)", "2.5"),
        ("sum((SELECT * FROM (SELECT x UNION ALL SELECT 0) LIMIT 1))", "9.5"),
    ] {
        let sql = format!("SELECT CAST({expression} AS TEXT) FROM v");
        assert_eq!(run(&admin, &format!("{sql} WHERE id < 2"), &[]), [expected], "{expression}");
        let error = admin.query(&sql).unwrap_err();
        assert!(error.code == QueryExecution && !error.detail.contains("103"), "{error}");
    }
    for excluding in [
        "SELECT count(*) FROM v WHERE x * 1 > 2 AND length(x) + id < 6",
        "SELECT count(*) FROM v a WHERE a.id < 2 \
         AND (SELECT max(x * 1) FROM v b WHERE b.x = a.x AND x * 1 > 2)",
        "SELECT max(n) FROM (SELECT count(x + 0) FILTER (WHERE id < 2) AS n FROM v)",
        "SELECT max(n) > 9 OR 0 FROM (SELECT sum(x) FILTER (WHERE id < 2) OVER () AS n FROM v)",
    ] {
        let expected = if excluding.contains("OVER") { "1" } else { "2" };
        assert_eq!(run(&admin, excluding, &[]), [expected], "{excluding}");
    }
    let cleaned = "SELECT CAST(sum(replace(x, '$', '')) AS TEXT) FROM v";
    assert_eq!(run(&admin, cleaned, &[]), ["112.5"]);
}

/// A date counts as its year only where that can be meant.
#[test]
fn dates_are_not_numbers() {
    let admin = root(&memory());
    let event = r#"{"due": "2026-01-31", "n": 7, "year": 1980, "ratio": 2.5}"#;
    with_view(&admin, &[event], "due date; n integer; year integer; ratio real");
    let allowed = [("due - year", "46"), ("due / 10 * 10", "2020"), ("iif(due, 1, 2)", "1")];
    check(&admin, &allowed);
    check(&admin, &[("ratio % 2", "0.5"), ("max(id + 9, '5')", "9")]);
    for (expression, code) in [
        ("due + n", QueryExecution),
        ("sum(due)", QuerySyntax),
        ("due * n", QuerySyntax),
        ("time(due) + 1", QuerySyntax),
    ] {
        let error = admin.query(&format!("SELECT {expression} FROM v")).unwrap_err();
        assert_eq!(error.code, code, "{expression}");
    }
}

/// A column can hold a zone or any other modifier, and is checked like a constant. Windows has no
/// time zone database.
#[cfg(unix)]
#[test]
fn modifiers_may_differ_between_rows() {
    let admin = root(&memory());
    let events = ["\"America/New_York\"", "\"UTC\"", "\"+2 days\"", "null"];
    let events = events.map(|zone| format!(r#"{{"at": "2026-03-08T03:30Z", "zone": {zone}}}"#));
    with_view(&admin, &events.each_ref().map(String::as_str), "at timestamp; zone text");
    check(
        &admin,
        &[
            ("date(at, zone)", "2026-03-07,2026-03-08,2026-03-10,-"),
            ("strftime('%d %H', at, zone, '+1 hours')", "07 23,08 04,10 04,-"),
        ],
    );
    for modifier in ["'CET'", "'Mars/Olympus'", "'+-3 days'"] {
        let sql = format!("SELECT date(at, iif(id = 1, {modifier}, zone)) FROM v");
        assert_eq!(admin.query(&sql).unwrap_err().code, QueryExecution, "{modifier}");
    }
}

/// The math functions return computed numbers, which a decimal accepts.
#[test]
fn decimals_meet_math_functions() {
    let admin = root(&memory());
    let event = r#"{"amount": 1000.00, "rate": 0.0350, "years": 3}"#;
    with_view(&admin, &[event], "amount decimal(12, 2); rate decimal(6, 4); years integer");
    check(
        &admin,
        &[
            ("round(amount * power(1 + rate, years), 2)", "1108.72"),
            ("round(amount * exp(-rate * years), 2)", "900.32"),
            ("round(amount / sqrt(years), 2)", "577.35"),
        ],
    );
}

/// A decimal that comes only from a CAST is a number to other branches and to `typeof`.
#[test]
fn a_cast_decimal_is_a_number() {
    let admin = root(&memory());
    let table = r#"(SELECT CAST(2.5 AS DECIMAL(9, 2)) AS d, '{"a": "n/a", "b": 0.1}' AS j)"#;
    for (expression, expected) in [
        ("coalesce(j ->> 'a', d)", "n/a"),
        ("coalesce(CAST('12' AS BLOB), d) || ''", "12"),
        ("coalesce(j -> 'a', d)", "\"n/a\""),
        ("nullif(d, j ->> 'a')", "Float64(2.5)"),
        ("coalesce(j ->> 'b', d) + 0.2", "Float64(0.3)"),
        ("typeof(d) || quote(d) || typeof(decimal(d, 9, 2))", "real2.5text"),
    ] {
        assert_eq!(run(&admin, &format!("SELECT {expression} FROM {table}"), &[]), [expected]);
    }
    let kept = "coalesce(j ->> 'a', d)";
    for expression in [&format!("sum({kept})"), &format!("json_array({kept})"), "max(j ->> 'a', d)"]
    {
        let error = admin.query(&format!("SELECT {expression} FROM {table}")).unwrap_err();
        assert!(error.detail.contains("is not a number"), "{expression}: {error}");
    }
}

/// The digits of a number reach a text column through every clause, and change nothing on the way.
#[test]
fn digits_pass_through_every_clause() {
    let admin = root(&memory());
    let events = [r#"{"c": 250.10}"#, r#"{"c": 9}"#, r#"{"c": "V5"}"#, "{c: 30.50 /* JSON5 */}"];
    admin.append(admin.stream("t"), &events.map(str::as_bytes)).unwrap();
    let all = "250.10,30.50,9,V5";
    for (sql, expected) in [
        ("SELECT c FROM (SELECT @ AS c FROM t UNION ALL SELECT NULL WHERE 0)", all),
        ("SELECT c FROM (SELECT DISTINCT @ AS c FROM t UNION SELECT '9')", all),
        ("SELECT c FROM (SELECT @ AS c FROM t GROUP BY c)", all),
        ("SELECT (SELECT @ FROM t u WHERE u.id = t.id) AS c FROM t", all),
        ("SELECT (SELECT column1 FROM (VALUES (@))) AS c FROM t", all),
        ("SELECT last_value(@) OVER (PARTITION BY id) AS c FROM t", all),
        ("SELECT group_concat(@) AS c FROM t GROUP BY id", all),
        (
            "SELECT c FROM (SELECT id, @ AS c FROM t) a JOIN (t x JOIN t y USING (id)) USING (id)",
            all,
        ),
        ("SELECT c FROM t JOIN ((SELECT id, @ AS c FROM t) a JOIN t y USING (id)) USING (id)", all),
        (
            "WITH r(i, c) AS (SELECT -1, NULL UNION ALL SELECT id, coalesce(c, @) FROM r, t \
             WHERE id = i + 1) SELECT c FROM r WHERE i = 3",
            "250.10",
        ),
        ("SELECT data ->> fullkey AS c FROM t, json_each(data) WHERE t.id < 3", "250.10,9,V5"),
        ("SELECT value AS c FROM t, json_each(data)", all),
        ("SELECT atom AS c FROM t, json_tree(data) WHERE atom NOTNULL", all),
        ("SELECT value AS c FROM (SELECT * FROM t JOIN t u USING (id), json_each(u.data))", all),
        (
            r#"SELECT value AS c FROM json_each('{"x": {"a.\"b": 1.10, "": 2.20, "d": 3.30,
               "d": 4.5}}', '$.x')"#,
            "1.10,2.20,3.30,4.5",
        ),
        ("SELECT max(@) AS c FROM t WHERE id <> 2", "250.10"),
        ("SELECT min(@ COLLATE NOCASE) AS c FROM t WHERE id IN (0, 3)", "30.50"),
        // The other clauses see numbers, which sort before strings and by their size.
        ("SELECT @ AS c FROM t WHERE typeof(c) = 'real' AND c + 0 > 100", "250.10"),
        ("SELECT @ AS c FROM t ORDER BY c LIMIT 2", "30.50,9"),
        ("SELECT c FROM (SELECT @ AS c FROM t) ORDER BY 1 DESC LIMIT 2", "250.10,V5"),
        ("SELECT @ AS c FROM t UNION ALL SELECT 40 ORDER BY 1 LIMIT 3", "30.50,40,9"),
    ] {
        admin.set_view("v", &sql.replace('@', "(data ->> 'c')"), "c text").unwrap();
        assert_eq!(run(&admin, "SELECT c FROM v ORDER BY c", &[]).join(","), expected, "{sql}");
    }
    let twice = "SELECT c, c AS d FROM (SELECT DISTINCT column1 ->> '$' AS c FROM (VALUES ('1.5'), ('1.50')))";
    admin.set_view("v", twice, "c decimal(4, 2), d text").unwrap();
    assert_eq!(run(&admin, "SELECT sum(c) FROM v", &[]), ["1.50"]);
    let both = "SELECT decimal(c, 9, 3) || ' ' || upper(c) || ' ' || (c / 2) \
        FROM (SELECT DISTINCT data ->> 'c' AS c FROM t WHERE id = 0)";
    assert_eq!(run(&admin, both, &[]), ["250.100 250.1 125.05"]);
}

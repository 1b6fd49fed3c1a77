//! The declared types of a view's columns.

use kimberlite_wire::{AtKind, DataClass, ErrorCode, EventBatch, NewEvent};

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
        "'20260110'|'1985'|'2026-01-10T23:00-05:00'|'2026-12-28'|'2024-02-29'",
        "'2026-01-10'|'1985-01-01'|'2026-01-11'|'2026-12-28'|'2024-02-29'",
        "'2026-02-30'|1e30|'2026-02-29'|'2026-13-01'|'2026-00-10'|'2026-01-00'|'2026-0a-01'",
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

/// Defines the view `v` with one column, `a`, and a row for each value.
fn declare(admin: &Client, values: &str, declaration: &str) {
    let sql = format!("SELECT column1 AS a FROM (VALUES ({}))", values.replace('|', "), ("));
    admin.set_view("v", &sql, &format!("a {declaration}")).unwrap();
}

/// The branches of an expression convert to the declared type, which the result then has.
#[test]
fn branches_have_one_type() {
    let admin = root(&memory());
    let sql = "SELECT column1 AS at, column1 AS day, column2 AS n, column2 AS r, column2 AS code, \
        column2 > 0 AS flag, column3 AS raw \
        FROM (VALUES ('2026-01-10', 7, '2026-01-20'), (NULL, NULL, '2026-01-05'))";
    let columns = "at timestamp, day date, n integer, r real, code text, flag boolean";
    admin.set_view("v", sql, columns).unwrap();
    for (expression, described, expected) in [
        ("max(at, '2026-01-01')", "timestamp", "1768003200,NULL"),
        ("min(at, '2026-01-01')", "timestamp", "1767225600,NULL"),
        ("min(at, raw)", "timestamp", "1768003200,NULL"),
        ("max(coalesce(at, raw))", "timestamp", "1768003200"),
        ("ifnull(at, date(raw))", "timestamp", "1768003200,1767571200"),
        ("CASE WHEN n THEN at ELSE '2026-01-01' END", "timestamp", "1768003200,1767225600"),
        ("nullif(at, '2026-01-10')", "timestamp", "NULL,NULL"),
        ("lag(at, 1, '2026-01-01') OVER ()", "timestamp", "1767225600,1768003200"),
        ("coalesce(at, 'never')", "-", "1768003200,'never'"),
        ("max(day, '20260105')", "calendar_date", "'2026-01-10',NULL"),
        ("coalesce(day, date(raw))", "calendar_date", "'2026-01-10','2026-01-05'"),
        ("coalesce(date(at), '2026-01-01')", "date", "'2026-01-10','2026-01-01'"),
        ("coalesce(date(at), '20260101')", "-", "'2026-01-10','20260101'"),
        ("coalesce(at, ifnull(date(at), '2026-01-01'))", "timestamp", "1768003200,1767225600"),
        ("coalesce(n, 0)", "integer", "7,0"),
        ("iif(n > 0, n, -1)", "integer", "7,-1"),
        ("max(n, '5')", "integer", "7,NULL"),
        ("nullif(n, 'n/a')", "integer", "7,NULL"),
        ("coalesce(r, 0)", "real", "7.0,0.0"),
        ("coalesce(r, '-0.50')", "real", "7.0,-0.5"),
        ("coalesce(r, '007.5')", "-", "7.0,'007.5'"),
        ("coalesce(count(*), r)", "real", "2.0"),
        ("iif(n > 0, n, r) / 2", "number", "3.5,NULL"),
        ("coalesce(-r * 2, 1) / 2", "number", "-7.0,0.5"),
        ("coalesce(n, decimal(n, 3, 1), r) / 2", "number", "3.5,NULL"),
        ("abs(r * 1e30) + decimal(n, 3, 1) > 0", "number", "1,NULL"),
        ("coalesce(code, '')", "text", "'7',''"),
        ("coalesce(upper(code), '')", "text", "'7',''"),
        ("coalesce(flag, false)", "boolean", "1,0"),
    ] {
        let sql = format!("SELECT {expression} AS x FROM v");
        assert_eq!(
            run(&admin, &format!("DESCRIBE {sql}"), &[]),
            [format!("x {described}")],
            "{sql}"
        );
        let values = run(&admin, &format!("SELECT quote(x) FROM ({sql})"), &[]);
        assert_eq!(values.join(","), expected, "{sql}");
    }
    for (sql, expected) in [
        ("SELECT max(at) FROM v UNION SELECT '2026-01-01' ORDER BY 1", "1767225600,1768003200"),
        (
            "SELECT max(at) FROM v UNION SELECT date(raw) AS d FROM v WHERE d < '2026-01-06'",
            "1767571200,1768003200",
        ),
        ("DESCRIBE SELECT r FROM v UNION SELECT 0 AS z GROUP BY z", "r real"),
        ("SELECT count(*) FROM (SELECT r FROM v UNION SELECT 9 AS z GROUP BY z)", "3"),
        ("DESCRIBE SELECT n FROM v UNION ALL SELECT count(*) FROM v", "n integer"),
        ("SELECT coalesce(at, raw) FROM v ORDER BY 1", "2026-01-05,1768003200"),
        (
            "SELECT max(at) FROM v UNION SELECT raw FROM v ORDER BY 1",
            "2026-01-05,1768003200,2026-01-20",
        ),
        ("SELECT raw FROM v ORDER BY coalesce(at, raw)", "2026-01-05,2026-01-20"),
    ] {
        assert_eq!(run(&admin, sql, &[]).join(","), expected, "{sql}");
    }
    for (result, expected) in [
        ("max(at, 'soon')", ErrorCode::QuerySyntax),
        ("min(at, 1768003200000)", ErrorCode::QuerySyntax),
        ("max(day, 5)", ErrorCode::QuerySyntax),
        ("max(code, 5)", ErrorCode::QuerySyntax),
        ("max(at, raw || 'x')", ErrorCode::QueryExecution),
        ("max(n, raw)", ErrorCode::QueryExecution),
    ] {
        let sql = format!("SELECT {result} FROM v ORDER BY 1");
        assert_eq!(code(admin.query(&sql)), expected, "{sql}");
    }
}

/// Strings that would be equal as times are different codes.
#[test]
fn text_is_compared_as_text() {
    let admin = root(&memory());
    declare(&admin, "'2026-01-31'|'20260131'|'2026-01-31 00:00'|'1/2/2026'|'NA'", "text");
    for (condition, count) in [
        ("a = '2026-01-31'", 1),
        ("'20260131' = coalesce(a, '')", 1),
        ("a IN ('2026-01-31', 'x')", 1),
        ("a IN (SELECT value FROM json_each('[\"2026-01-31\"]'))", 1),
        ("a < '2026-02-01'", 3),
        ("upper(a) = '2026-01-31'", 1),
        ("length(a) = 10 AND a || ' ' || substr(a, 6, 2) || ':00' > '2026-01-31T00:30'", 1),
        ("upper(a) IN (SELECT '2026-01-31')", 1),
        ("'20260131' IN (trim(a), a || '')", 1),
        ("CAST(a AS TEXT) >= '2026-01-31T00:00+01:00'", 2),
        ("substr(a, 1, 10) = lower(a)", 3),
        ("try_number(substr(a, 6, 2)) = 1", 2),
        ("EXISTS (SELECT 1 FROM v b WHERE b.a || '' = v.a AND b.a = '2026-01-31')", 1),
    ] {
        assert_eq!(
            admin.count(&format!("SELECT count(*) FROM v WHERE {condition}")),
            count,
            "{condition}"
        );
    }
    assert_eq!(code(admin.query("SELECT a FROM v WHERE a > 100")), ErrorCode::QueryExecution);
    declare(&admin, "'9.5'|'120'", "text");
    assert_eq!(run(&admin, "SELECT a FROM v WHERE a > 100", &[]), ["120"]);
}

/// A declaration says what its values mean, and a date column rejects numbers that it would guess.
#[test]
fn declarations_give_the_notation() {
    let admin = root(&memory());
    for (declaration, values, expected) in [
        (
            "date",
            "631152000000|1769731200|20260131|0",
            "1990-01-01,2026-01-30,2026-01-31,1970-01-01",
        ),
        ("date or null", "864000000|31536000|'never'", "1997-05-19,1971-01-01,-"),
        ("date unit days zone '-05:00'", "5538|'2191'|-1", "1985-03-01,1976-01-01,1969-12-31"),
        ("date", "4102444800|-2240524800", "2100-01-01,1899-01-01"),
        ("date unit s", "'1769903999.9999999'|'1.7e9'", "2026-01-31,2023-11-14"),
        ("timestamp_ns unit s", "'1769853600.123456789'", "1769853600123456789"),
        ("date unit ms", "5097600000|'2026-01-31'", "1970-03-01,2026-01-31"),
        ("date format 'mdy'", "'01/02/2026'", "2026-01-02"),
        ("date format '%d%m%Y' or null", "'01022026'|'2026-02-01'", "2026-02-01,-"),
        ("date format '%Y%m'", "202602", "2026-02-01"),
        ("date zone '+09:00'", "'2026-01-30T20:00Z'|'2026-01-30 20:00'", "2026-01-31,2026-01-30"),
        ("timestamp unit ms zone '+01:00'", "2000|'1970-01-01 01:00:03'", "2,3"),
        ("integer strict or null", "'416'|'0416'|'0'", "416,-,0"),
        ("decimal(5, 2) strict or null", "'41.6'|'041.6'|'0.5'", "41.60,-,0.50"),
    ] {
        declare(&admin, values, declaration);
        assert_eq!(run(&admin, "SELECT a FROM v", &[]).join(","), expected, "{declaration}");
    }
    // The last two are the year 1 in milliseconds, at +01:00 and in the Julian calendar.
    let numbers = "5538 2191 5097600000 '5097600000' 45000.5 2419200 '1993121521' \
        -62135600400000 -62135769600000";
    for value in numbers.split(' ') {
        for declaration in ["date", "date or null"] {
            declare(&admin, value, declaration);
            let error = admin.query("SELECT a FROM v").unwrap_err();
            assert!(error.detail.contains("unit days"), "{value} as {declaration}: {error}");
        }
    }
    for declaration in [
        "date unit weeks",
        "date unit s unit ms",
        "date unit",
        "date format 'DD.MM.YYYY'",
        "date zone 'EST'",
        "date zone 'Europe/Nowhere'",
        "date or null zone 'UTC'",
        "text zone 'UTC'",
        "date strict",
    ] {
        let saved = admin.set_view("v", "SELECT 1 AS a", &format!("a {declaration}"));
        assert_eq!(code(saved), ErrorCode::InvalidArgument, "{declaration}");
    }
}

/// In a column of milliseconds or a smaller unit, no date near 1970 becomes another date or NULL,
/// whichever row comes first.
#[test]
fn dates_near_1970_are_not_misread() {
    let admin = root(&memory());
    for (per_second, unit) in [(1_000_i64, "ms"), (1_000_000, "us"), (1_000_000_000, "ns")] {
        let later = 631_152_000 * per_second;
        for (day, offset_seconds) in [(-400, 0), (-1, 0), (0, 18_000), (14, -20_700), (900, 0)] {
            let early = (day * 86_400 + offset_seconds) * per_second;
            for values in [format!("{early}|{later}"), format!("'{later}'|{early}")] {
                for declared in ["date", "date or null", "timestamp"] {
                    declare(&admin, &values, declared);
                    let error = admin.query("SELECT a FROM v").expect_err(&values);
                    assert_eq!(error.code, ErrorCode::QueryExecution, "{values}: {error}");
                    assert!(error.detail.contains("in v.a, "), "{values}: {error}");
                }
            }
        }
        // A number that becomes NULL still shows the column's unit.
        let values = format!("{}|{}", 1_209_600 * per_second, 31_536_000 * per_second);
        declare(&admin, &values, "timestamp or null");
        assert_eq!(code(admin.query("SELECT a FROM v")), ErrorCode::QueryExecution, "{values}");
        let values = format!("{}|{later}", 1_209_600 * per_second);
        declare(&admin, &values, &format!("date unit {unit}"));
        assert_eq!(run(&admin, "SELECT a FROM v", &[]), ["1970-01-15", "1990-01-01"]);
    }
}

/// Neither another column, an earlier query nor a placeholder makes a number of seconds ambiguous.
#[test]
fn units_belong_to_one_column_of_one_query() {
    let admin = root(&memory());
    let sql = "SELECT column1 AS a, 631152000000 AS b \
        FROM (VALUES (1209600000), (253402214400000), (99999999999), (20260131103000))";
    declare(&admin, "631152000000", "date");
    assert_eq!(run(&admin, "SELECT a FROM v", &[]), ["1990-01-01"]);
    admin.set_view("v", sql, "a date or null, b date or null").unwrap();
    let found = run(&admin, "SELECT a FROM v WHERE b = '1990-01-01'", &[]);
    assert_eq!(found, ["2008-05-01", "9999-12-31", "-", "2026-01-31"]);
}

/// A view's text column is grouped and deduplicated as text, whether JSON has a number or a string.
#[test]
fn text_is_grouped_as_text() {
    let admin = root(&memory());
    let codes = ["250.10", "250.1", r#""250.10""#, "7", r#""7""#];
    let events = codes.map(|code| format!(r#"{{"dx": {code}}}"#));
    admin.append(admin.stream("codes"), &events.each_ref().map(String::as_bytes)).unwrap();
    let (counted, distinct) = ("250.1:1,250.10:2,7:2", "250.1:0,250.10:0,7:0");
    for (sql, expected) in [
        ("SELECT @ AS dx, count(*) AS n FROM codes GROUP BY 1", counted),
        ("SELECT @ AS dx, count(*) AS n FROM codes GROUP BY dx", counted),
        ("SELECT trim(@) AS dx, count(*) AS n FROM codes GROUP BY trim(@)", counted),
        ("SELECT '' dx, 0 n WHERE 0 UNION ALL SELECT @, count(*) FROM codes GROUP BY @", counted),
        ("SELECT DISTINCT @ AS dx, 0 AS n FROM codes", distinct),
        ("SELECT DISTINCT @ || '' AS dx, 0 AS n FROM codes", distinct),
        ("SELECT DISTINCT @ AS dx, 0 AS n FROM codes WHERE dx < 10", "7:0"),
        ("SELECT @ AS dx, 0 AS n FROM codes UNION SELECT '250.10', 0", distinct),
        ("SELECT @ AS dx, 0 AS n FROM codes EXCEPT SELECT '250.10', 0", "250.1:0,7:0"),
        ("SELECT @ dx, 0 n FROM codes WHERE id = 0 INTERSECT SELECT '250.10', 0", "250.10:0"),
    ] {
        admin.set_view("v", &sql.replace('@', "data ->> 'dx'"), "dx text").unwrap();
        let found = run(&admin, "SELECT dx || ':' || n FROM v ORDER BY dx", &[]);
        assert_eq!(found.join(","), expected, "{sql}");
    }
}

/// `nullif` finds a numeric marker wherever `=` does.
#[test]
fn markers_match_numbers_and_strings() {
    let admin = root(&memory());
    let events = ["-999.0", r#""-999""#, "1.50"].map(|value| format!(r#"{{"x": {value}}}"#));
    admin.append(admin.stream("t"), &events.each_ref().map(String::as_bytes)).unwrap();
    for marker in ["-999", "'-999'"] {
        let sql = format!("SELECT nullif(nullif(data ->> 'x', 0), {marker}) AS x FROM t");
        admin.set_view("v", &sql, "x decimal(6, 2)").unwrap();
        assert_eq!(run(&admin, "SELECT x FROM v", &[]), ["-", "-", "1.50"], "{marker}");
    }
}

/// `->>` returns a JSON boolean as 1 or 0, which every numeric type accepts alike.
#[test]
fn booleans_are_numbers() {
    let admin = root(&memory());
    admin.append(admin.stream("flags"), &[br#"{"a": true}"#, br#"{"a": false}"#]).unwrap();
    for (declared, expected) in [("integer", "1,0"), ("decimal(3, 1)", "1.0,0.0")] {
        admin
            .set_view("v", "SELECT data ->> 'a' AS a FROM flags", &format!("a {declared}"))
            .unwrap();
        assert_eq!(run(&admin, "SELECT a FROM v", &[]).join(","), expected);
    }
}

/// A text column keeps the digits of a JSON number, through branches, subqueries and set operations.
#[test]
fn text_keeps_the_digits_of_numbers() {
    let admin = root(&memory());
    let stream = admin.create_stream("codes", DataClass::NonPhi).unwrap().stream_id;
    let codes = ["250.10", "250.1", "\"V58.6\"", "416", "null"];
    let events = codes.map(|code| NewEvent::new(format!(r#"{{"dx": {code}}}"#)));
    admin.append_with(stream, ANY, &EventBatch::from_events(events).unwrap(), NO_KEY).unwrap();
    let plain = "SELECT id, data ->> 'dx' AS dx FROM codes";
    let chosen = [
        "@",
        "nullif(nullif(@, 'NA'), '')",
        "coalesce(data ->> 'icd', @)",
        "upper(replace(trim(CAST(@ AS TEXT)), ',', ''))",
        "iif(id < 9, @, 'late')",
        "CASE WHEN id > 9 THEN 0 ELSE ifnull(@, NULL) END",
    ];
    let chosen = chosen.map(|it| plain.replace("data ->> 'dx'", &it.replace('@', "data ->> 'dx'")));
    let combined = [
        plain.replace("SELECT", "SELECT DISTINCT"),
        format!("{plain} UNION {plain}"),
        format!("{plain} WHERE id <> 2 UNION ALL SELECT 2, 'V58.6'"),
    ];
    let nested = |sql: String| [format!("SELECT * FROM ({sql})"), sql];
    for sql in chosen.into_iter().flat_map(nested).chain(combined) {
        admin.set_view("v", &sql, "dx text").unwrap();
        let all = run(&admin, "SELECT dx FROM v ORDER BY id", &[]);
        assert_eq!(all.join(","), "250.10,250.1,V58.6,416,-", "{sql}");
        assert_eq!(run(&admin, "SELECT id FROM v WHERE dx = '250.10'", &[]), ["0"], "{sql}");
    }
    let dx = "SELECT data ->> 'dx' AS dx FROM codes WHERE id < 3";
    let distinct = dx.replace("SELECT", "SELECT DISTINCT");
    let any_case = dx.replace(" AS", " COLLATE NOCASE AS");
    for (sql, declared, expected) in [
        (distinct.clone(), "text", "250.1,250.10,V58.6"),
        (distinct, "decimal(5, 2) or null", "-,250.10"),
        (format!("{dx} EXCEPT SELECT 250.1"), "text", "250.10,V58.6"),
        (format!("{any_case} EXCEPT SELECT 'v58.6'"), "text", "250.1,250.10"),
    ] {
        admin.set_view("v", &sql, &format!("dx {declared}")).unwrap();
        assert_eq!(run(&admin, "SELECT dx FROM v ORDER BY 1", &[]).join(","), expected, "{sql}");
    }
    admin
        .set_view("v", "SELECT id, data ->> 'dx' COLLATE NOCASE AS dx FROM codes", "dx text")
        .unwrap();
    assert_eq!(run(&admin, "SELECT id FROM v WHERE dx IN ('v58.6', '250.10')", &[]), ["0", "2"]);
}

/// The plan of a join of PHI by subject and a range says how to avoid reading all pairs of a
/// subject's events, and following that advice keeps the result.
#[test]
fn joins_of_phi_by_subject_are_explained() {
    let admin = root(&memory());
    for (name, class) in [("phi", DataClass::Phi), ("other", DataClass::NonPhi)] {
        let stream = admin.create_stream(name, class).unwrap().stream_id;
        let events = EventBatch::from_events((0..40).map(|_| NewEvent::new("{}").subject("p7")));
        admin.append_with(stream, ANY, &events.unwrap(), NO_KEY).unwrap();
    }
    for (table, on, pairs, is_quadratic) in [
        ("phi", "b.subject = a.subject AND b.id < a.id", "780", true),
        ("phi", "+b.subject = +a.subject AND b.id < a.id", "780", false),
        ("phi", "b.subject = a.subject", "1600", false),
        ("other", "b.subject = a.subject AND b.id < a.id", "780", false),
    ] {
        let sql = format!("SELECT count(*) FROM {table} a JOIN {table} b ON {on}");
        assert_eq!(run(&admin, &sql, &[]), [pairs]);
        let plan = run(&admin, &format!("EXPLAIN QUERY PLAN {sql}"), &[]).join("\n");
        assert_eq!(plan.contains("QUADRATIC"), is_quadratic, "{sql}: {plan}");
    }
}

/// A join of two streams by a subject with many events is planned again, and then searches its
/// window. The guard overflows for a distant pair, which the first plans reach only after a while.
#[test]
fn windows_by_subject_are_searched() {
    let admin = root(&memory());
    for name in ["doses", "samples"] {
        let stream = admin.create_stream(name, DataClass::NonPhi).unwrap().stream_id;
        let events = EventBatch::from_events((0..400).map(|_| NewEvent::new("{}").subject("p7")));
        admin.append_with(stream, ANY, &events.unwrap(), NO_KEY).unwrap();
        let sql = format!("SELECT subject, id + 0 AS at FROM {name}");
        admin.set_view(&name[..1], &sql, "at integer").unwrap();
    }
    let guard =
        "abs(iif(min(d.at, s.at) > 99 AND abs(d.at - s.at) > 9, -9223372036854775807 - 1, 1))";
    let on = format!("s.subject = d.subject AND {guard} AND s.at BETWEEN d.at AND d.at + 1");
    assert_eq!(run(&admin, &format!("SELECT count(*) FROM d JOIN s ON {on}"), &[]), ["799"]);
}

/// Days and months follow a zone's clock changes. Windows has no time zone database.
#[cfg(unix)]
#[test]
fn times_are_truncated_in_a_zone() {
    let admin = root(&memory());
    declare(&admin, "'2026-03-29 12:00'|'2026-04-01 00:30'", "timestamp zone 'Europe/Berlin'");
    for (expression, expected) in [
        ("datetime(a)", "2026-03-29 10:00:00,2026-03-31 22:30:00"),
        ("date(a, 'Europe/Berlin')", "2026-03-29,2026-04-01"),
        ("date(a, 'Europe/Berlin', 'start of month')", "2026-03-01,2026-04-01"),
        ("strftime('%H:%M', a, 'Asia/Kolkata')", "15:30,04:00"),
        ("date(date(a), 'America/New_York')", "2026-03-29,2026-03-31"),
        (
            "datetime(date_trunc('day', a, 'Europe/Berlin'))",
            "2026-03-28 23:00:00,2026-03-31 22:00:00",
        ),
        (
            "datetime(date_trunc('quarter', a, 'Europe/Berlin'))",
            "2025-12-31 23:00:00,2026-03-31 22:00:00",
        ),
        ("time(date_trunc('hour', a, 'Asia/Kolkata'))", "09:30:00,22:30:00"),
        ("date(date_trunc('week', a))", "2026-03-23,2026-03-30"),
        ("date(date_trunc('MONTH', a))", "2026-03-01,2026-03-01"),
    ] {
        let sql = format!("SELECT {expression} FROM v");
        assert_eq!(run(&admin, &sql, &[]).join(","), expected, "{sql}");
    }
    assert_eq!(run(&admin, "DESCRIBE SELECT date_trunc('day', a) d FROM v", &[]), ["d timestamp"]);
    for (call, expected) in [
        ("date_trunc('days', a)", ErrorCode::QuerySyntax),
        ("date_trunc(a)", ErrorCode::QuerySyntax),
        ("date_trunc('day', a, 'CET')", ErrorCode::QuerySyntax),
        ("date(a, 'Europe/Nowhere')", ErrorCode::QuerySyntax),
        ("date_trunc('day', a, 'Europe/' || 'Nowhere')", ErrorCode::QueryExecution),
    ] {
        assert_eq!(code(admin.query(&format!("SELECT {call} FROM v"))), expected, "{call}");
    }
}

/// A key with a range on a typed column seeks in a sorted lookup, and finds the same rows.
#[test] // slow
fn ranges_of_typed_columns_are_sought() {
    let admin = root(&memory());
    let events = Vec::from_iter((0..60).map(|n| match n % 13 {
        0 => format!(r#"{{"k": {}}}"#, n % 3),
        _ => format!(
            r#"{{"k": {}, "at": "2026-01-{:02}", "n": "{}"}}"#,
            n % 3,
            n * 7 % 31 + 1,
            n * 7 % 31 - 15
        ),
    }));
    let events = Vec::from_iter(events.iter().map(String::as_bytes));
    admin.append(admin.stream("s"), &events).unwrap();
    for (field, declared) in [("at", "timestamp"), ("at", "date"), ("n", "integer"), ("n", "real")]
    {
        let sql = format!("SELECT id, data ->> 'k' AS k, data ->> '{field}' AS x FROM s");
        admin.set_view("v", &sql, &format!("k text, x {declared}")).unwrap();
        admin.set_view("w", "SELECT * FROM v", "").unwrap();
        for shape in [
            "SELECT (SELECT quote(b.x) FROM $ b WHERE @ ORDER BY b.x DESC LIMIT 1) FROM v a",
            "SELECT (SELECT quote(b.x) FROM $ b WHERE @ ORDER BY b.x LIMIT 1) FROM v a",
            "SELECT a.id, b.id, quote(b.x) FROM v a LEFT JOIN $ b ON @ ORDER BY 1, 2",
        ] {
            for (table, range, operands) in
                [("v", "b.x <= a.x", 11), ("v", "a.x < b.x", 7), ("w", "b.x < a.x", 11)]
            {
                let (shape, condition) =
                    (shape.replace('$', table), format!("b.k = a.k AND {range}"));
                let sql = shape.replace('@', &condition);
                // The planner does not look inside CASE.
                let all_pairs = shape.replace('@', &format!("CASE WHEN {condition} THEN 1 END"));
                assert_eq!(
                    run(&admin, &sql, &[]),
                    run(&admin, &all_pairs, &[]),
                    "{declared}: {sql}"
                );
                let plan = run(&admin, &format!("EXPLAIN QUERY PLAN {sql}"), &[]).concat();
                let operands = if shape.contains("DESC") { operands + 32 } else { operands };
                assert!(plan.contains(&format!("INDEX {operands}:")), "{declared}: {sql}: {plan}");
                assert!(shape.contains("JOIN") || !plan.contains("B-TREE"), "{sql}: {plan}");
            }
        }
    }
}

//! An untyped string becomes a number or a time only if all of it spells one.

use kimberlite_wire::ErrorCode::{QueryExecution, QuerySyntax};
use kimberlite_wire::{EventBatch, NewEvent, QueryRequest, Value};
use rusqlite::Connection;

use crate::audit_subjects::run;
use crate::sql_generated::oracle_rows;
use crate::support::*;

/// Creates the stream `t`, whose events have these JSON values in the field `x`, and the view `v`.
fn with_values(values: &[&str]) -> Client {
    let event = |(id, x): (usize, &&str)| format!(r#"{{"x": {x}, "k": {}}}"#, id % 2);
    let admin = with_events(&Vec::from_iter(values.iter().enumerate().map(event)));
    admin.set_view("v", "SELECT id, data ->> 'x' AS x, data ->> 'k' AS k FROM t", "").unwrap();
    admin
}

fn with_events(events: &[impl AsRef<str>]) -> Client {
    let admin = root(&memory());
    let events = Vec::from_iter(events.iter().map(|event| event.as_ref().as_bytes()));
    admin.append(admin.stream("t"), &events).unwrap();
    admin
}

/// The rows of a statement, in which `@` stands for the field `x`.
#[track_caller]
fn rows(admin: &Client, sql: &str) -> String {
    run(admin, &sql.replace('@', "(data ->> 'x')"), &[]).join(",")
}

/// Checks that a statement fails with this remedy, and names the event at `offset`.
#[track_caller]
fn fails(admin: &Client, sql: &str, remedy: &str, offset: u64) -> String {
    let error = admin.query(&sql.replace('@', "(data ->> 'x')")).expect_err(sql);
    let event = format!("the event at offset {offset} of the stream \"t\"");
    assert_eq!(error.code, QueryExecution, "{sql}: {error}");
    assert!(error.detail.contains(remedy) && error.detail.contains(&event), "{sql}: {error}");
    error.detail
}

#[test]
fn numbers_are_read_whole() {
    let admin = with_values(&["7", r#""1e2""#, r#"" 2.5 ""#, r#""1,234.50""#, "null"]);
    for (expression, expected) in [
        ("sum(@)", "109.5"),
        ("avg(@)", "36.5"),
        ("total(@ * 2)", "219.0"),
        ("sum(-@)", "-109.5"),
        ("sum(CAST(@ AS INTEGER))", "109"),
        ("sum(CAST(@ AS NUMERIC))", "109.5"),
        ("sum(CAST(data -> 'x' AS REAL))", "109.5"),
        ("sum(@ % 3)", "4.5"),
        ("sum(@ & 255)", "109"),
        ("sum(sqrt(@) > 2)", "2"),
        ("sum(@ > 5)", "2"),
        ("sum(id < @)", "3"),
        ("sum(@ BETWEEN 1 AND 9)", "2"),
        ("count(*) FILTER (WHERE @)", "3"),
        ("sum(@ IS TRUE)", "3"),
        ("sum(CAST(@ AS BOOLEAN) <> 0)", "3"),
        ("max(printf('%03d', @))", "100"),
        ("sum(coalesce(@, 0))", "109.5"),
        ("sum(max(@, id + 0))", "109.5"),
        ("sum(json_extract(data, '$.x'))", "109.5"),
    ] {
        let sql = format!("SELECT CAST({expression} AS TEXT) FROM t");
        assert_eq!(rows(&admin, &format!("{sql} WHERE id <> 3")), expected, "{expression}");
        assert!(!fails(&admin, &sql, "a string that is not a", 3).contains("234"));
    }
    assert_eq!(rows(&admin, "SELECT count(*) FROM t WHERE @ = 1 OR @ IN (1234.5, 0)"), "0");
    assert_eq!(rows(&admin, "SELECT CAST(sum(try_number(@)) AS TEXT) FROM t"), "109.5");
    assert_eq!(rows(&admin, "SELECT count(try_number(data -> 'x')) FROM t"), "3");
    for constant in ["CAST('$103' AS NUMERIC)", "'8 kg' + 1", "CAST('1e30' AS INTEGER)", "5 < 'x'"]
    {
        assert_eq!(code(admin.query(&format!("SELECT {constant}"))), QueryExecution, "{constant}");
    }
}

/// The event is named even after its value has passed through a sort, a join or a window.
#[test]
fn errors_name_the_event() {
    let admin = with_values(&["1", "2", r#""$103""#, "4", "5", r#""$103""#]);
    for sql in [
        "SELECT sum(@) FROM t GROUP BY data ->> 'k'",
        "SELECT sum(data -> 'x') FROM t GROUP BY data ->> 'k'",
        "SELECT sum(x) FROM v GROUP BY k",
        "SELECT sum(replace(x, '3', '3') || '') FROM v GROUP BY k",
        "SELECT sum(b.x) FROM v a JOIN v b ON a.k = b.k",
        "WITH m AS MATERIALIZED (SELECT x FROM v) SELECT x + t.id FROM t, m",
        "SELECT lag(x) OVER (ORDER BY id) + 1 FROM v",
        "SELECT sum(x) OVER (ORDER BY k) FROM v",
        "SELECT max(x) FROM v",
        "SELECT min(x) FROM v",
    ] {
        assert!(!fails(&admin, sql, "try_number(x)", 2).contains("103"));
    }
    fails(&admin, "SELECT sum(x) FROM v WHERE id <> 2 GROUP BY k", "try_number(x)", 5);
}

#[test]
fn remainders_keep_fractions() {
    let admin = with_values(&["7", "7.5", r#""-7""#]);
    let sql = "SELECT CAST(@ % 2 AS TEXT) || ' ' || (@ % 2.5) FROM t";
    assert_eq!(rows(&admin, sql), "1 2.0,1.5 0.0,-1 -2.0");
    assert_eq!(rows(&admin, "SELECT 7 % 2.5 = 2, 7 % 2, 7.5 % 0, @ % 0 FROM t LIMIT 1"), "1 1 - -");
}

/// SQLite would use the largest integer in place of a larger number.
#[test]
fn numbers_beyond_64_bits_are_no_integers() {
    let admin = with_values(&["9", "1e19", "-12345678901234567891", r#""1e19""#]);
    for (form, expected) in [
        ("CAST(# AS INTEGER)", "9"),
        ("# & 3", "1"),
        ("2 | #", "11"),
        ("~#", "-10"),
        ("# >> 1", "4"),
        ("1 << #", "512"),
        ("# % 7", "2"),
        ("printf('%d', #)", "9"),
        ("printf('%.1f %*x', 1e19, 1, #) LIKE '1%.0 9'", "1"),
        ("printf('%' || 'd', #)", "9"),
    ] {
        for value in ["@", "(data -> 'x')", "(@ + 0)"] {
            let sql = format!("SELECT {} FROM t WHERE id =", form.replace('#', value));
            assert_eq!(rows(&admin, &format!("{sql} 0")), expected, "{sql}");
            for offset in 1..4 {
                fails(&admin, &format!("{sql} {offset}"), "too large for an integer", offset);
            }
        }
        let product = "(id * 4000000000000000000 + 9)";
        for value in ["1e19", "'1e19'", product, &format!("(SELECT coalesce({product}, 0))")] {
            let sql = format!("SELECT {} FROM t WHERE id = 3", form.replace('#', value));
            let error = admin.query(&sql).expect_err(&sql);
            assert!(error.detail.contains("too large for an integer"), "{sql}: {error}");
        }
        let test = form.replace('#', product);
        let excluded = format!("SELECT id FROM t WHERE ({test}) NOTNULL AND +id < 1");
        assert_eq!(rows(&admin, &excluded), "0", "{excluded}");
    }
    let large = "decimal('1e19', 38, 0)";
    assert_eq!(code(admin.query(&format!("SELECT {large} & 1"))), QueryExecution);
    assert_eq!(rows(&admin, &format!("SELECT {large} % 7")), "3");
    // The cached plan for a small product must check a large one.
    for (factor, is_valid) in [(2, true), (5, false)] {
        let sql = "SELECT CAST(? * 4000000000000000000 AS INTEGER)".to_string();
        let request =
            QueryRequest { sql, params: vec![Value::Int64(factor)], ..Default::default() };
        assert_eq!(admin.ask(request).is_ok(), is_valid, "{factor}");
    }
}

#[test]
fn a_computed_format_checks_its_numbers() {
    let admin = with_values(&[r#""1e2""#, "true", r#""$103""#]);
    let printed =
        |format: &str, values: &str| format!("SELECT printf('{format}' || '', {values}) FROM t");
    assert_eq!(rows(&admin, &printed("%d%% %s", "id, @")), "0% 1e2,1% true,2% $103");
    for (format, expected) in [("%s %d", "1e2 100,true 1"), ("%-5s%.1f", "1e2  100.0,true 1.0")] {
        let sql = printed(format, "@, @");
        assert_eq!(rows(&admin, &format!("{sql} WHERE id < 2")), expected);
        fails(&admin, &sql, "try_number(x)", 2);
    }
    let price = "decimal('2.675', 4, 3)";
    assert_eq!(rows(&admin, &format!("{} LIMIT 1", printed("%s", price))), "2.675");
    assert_eq!(code(admin.query(&printed("%.2f", price))), QueryExecution);
    let volatile = "SELECT printf(iif(random() > 0, '%d', '%s'), '$103')";
    assert_eq!(code(admin.query(volatile)), QuerySyntax);
}

/// The aggregates with a built-in check compute what SQLite's own do.
#[test]
fn sums_match_sqlite() {
    let oracle = Connection::open_in_memory().unwrap();
    let admin = root(&memory());
    for list in [
        "[]",
        "[null]",
        "[1, 2, null]",
        r#"["1", 2, "3.0"]"#,
        "[0.1, 0.2, 0.3, 1e100, 1, -1e100]",
        "[9007199254740993, 0.5, 9007199254740993]",
        "[9223372036854775807, 1]",
        "[9223372036854775807, 1, 0.5, -9223372036854775807]",
        "[1e308, 1e308, 1]",
    ] {
        for call in ["sum(value)", "avg(value)", "total(value)", "sum(DISTINCT value)"] {
            let sql = format!("SELECT {call} FROM json_each('{list}')");
            assert_eq!(admin.query(&sql).ok(), oracle_rows(&oracle, &sql).ok(), "{sql}");
        }
    }
}

#[test]
fn strings_are_ranked_only_if_their_numbers_agree() {
    let admin = with_values(&[r#""25""#, r#""9""#, r#""100""#, r#""30""#]);
    for (sql, offset) in [
        ("SELECT max(@) FROM t", 1),
        ("SELECT min(x) FROM v", 2),
        ("SELECT max(data -> 'x') FROM t", 1),
        ("SELECT max(x) OVER (ORDER BY id ROWS 1 PRECEDING) FROM v", 1),
        ("SELECT max(x, '10') FROM v", 1),
        ("SELECT max(x, 20) FROM v", 1),
        ("SELECT id FROM v WHERE x > '10'", 1),
        ("SELECT id FROM v WHERE x < '2000'", 0),
        ("SELECT id FROM t WHERE data -> 'x' > '10'", 1),
    ] {
        fails(&admin, sql, "CAST(x AS NUMERIC)", offset);
    }
    for (sql, expected) in [
        ("SELECT max(x), id FROM v WHERE id IN (0, 3)", "30 3"),
        ("SELECT max(CAST(x AS NUMERIC)), max(CAST(x AS TEXT)) FROM v", "100 9"),
        ("SELECT max(x) OVER (ORDER BY id ROWS 0 PRECEDING) FROM v", "25,9,100,30"),
        ("SELECT x FROM v ORDER BY x", "100,25,30,9"),
        ("SELECT id FROM v WHERE x > 26", "2,3"),
        ("SELECT id FROM v WHERE CAST(x AS TEXT) > '26'", "1,3"),
        ("SELECT id FROM v WHERE x < 'a'", "0,1,2,3"),
    ] {
        assert_eq!(rows(&admin, sql), expected, "{sql}");
    }
}

#[test]
fn durations_need_their_function() {
    let stored = [r#""PT5M""#, r#""PT10H""#, r#""1.00:00:01.5""#, r#"{"secs": 2, "nanos": 0}"#];
    let admin = with_values(&[&stored[..], &["3000000000"]].concat());
    fails(&admin, "SELECT max(@) FROM t WHERE id < 2", "parse_duration(x)", 0);
    fails(&admin, "SELECT sum(@) FROM t", "parse_duration(x)", 0);
    fails(&admin, "SELECT @ < 'PT10H' FROM t", "parse_duration(x)", 0);
    fails(&admin, "SELECT parse_duration(@) FROM t", "'ns'", 4);
    fails(&admin, "SELECT parse_duration(@ || 'x') FROM t WHERE id = 1", "not a duration", 1);
    for field in ["@", "data -> 'x'"] {
        let sql = format!("SELECT CAST(parse_duration({field}, 'ns') AS TEXT) FROM t");
        assert_eq!(rows(&admin, &sql), "300.0,36000.0,86401.5,2.0,3.0");
    }
}

#[test]
fn times_are_read_whole() {
    let valid = [r#""2026-01-31""#, "1769853600", "1769853600000", r#""202601311000""#];
    let invalid = [r#""2026-02-30""#, r#""soon""#, r#""""#, "45000.5", "86400000", "2461041"];
    let admin = with_values(&[&valid[..], &invalid[..]].concat());
    for expression in [
        "date(@) = '2026-01-31'",
        "date(data -> 'x', '+0 days') = '2026-01-31'",
        "strftime('%d', @) = '31'",
        "unixepoch(@) > 0",
        "julianday(@) > 0",
        "timediff(@, '2026-01-01') LIKE '+0000-00-30%'",
        "date_trunc('day', @) = 1769817600",
        "@ >= '2026-01-30'",
        "@ > date('2026-01-30')",
    ] {
        let sql = format!("SELECT {expression} FROM t WHERE id");
        assert_eq!(rows(&admin, &format!("{sql} < 4")), "1,1,1,1", "{expression}");
        for offset in 4..10 {
            fails(&admin, &format!("{sql} = {offset}"), "time", offset);
        }
    }
    fails(&admin, "SELECT timestamp > @ FROM t", "timestamp or null", 4);
    fails(&admin, "SELECT parse_time(@) FROM t", "timestamp or null", 4);
    assert_eq!(rows(&admin, "SELECT count(*) FROM t WHERE id = 5 AND timestamp = @"), "0");
    assert_eq!(rows(&admin, "SELECT date(@, 'unixepoch') FROM t WHERE id = 8"), "1972-09-27");
    assert_eq!(rows(&admin, "SELECT time('10:30'), time('10:30:05+01:00')"), "10:30:00 09:30:05");
}

/// A field gets PostgreSQL's answer. So does one behind a view or a function.
#[test]
fn booleans_equal_their_words() {
    let admin = with_values(&["false", "true", r#""true""#, "1", r#""no""#]);
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "x", false).unwrap();
            admin.wait_for_indexes();
        }
        for (test, expected) in [
            ("@ = 'true'", "1,2"),
            ("@ <> 'true'", "0,3,4"),
            ("@ IN ('false', 'no')", "0,4"),
            ("CAST(@ AS TEXT) = 'false'", "0"),
            ("json_extract(data, '$.x') LIKE 'true'", "1,2"),
            ("nullif(@, 'false') IS NULL", "0"),
        ] {
            assert_eq!(rows(&admin, &format!("SELECT id FROM t WHERE {test}")), expected, "{test}");
        }
        // The plan for one string must not serve the other.
        for (word, expected) in [("no", "4"), ("true", "1,2"), ("false", "0")] {
            let found = run(&admin, "SELECT id FROM t WHERE data ->> 'x' = ?", &[word]);
            assert_eq!(found.join(","), expected, "{word}");
        }
        assert_eq!(rows(&admin, "SELECT id FROM v WHERE x = 'true'"), "1,2");
        assert_eq!(rows(&admin, "SELECT id FROM t WHERE lower(@) <> 'false'"), "1,2,3,4");
    }
}

/// Strings that are known only at run time equal booleans too, in scans, indexes and lookups.
#[test]
fn booleans_equal_computed_words() {
    let admin = with_values(&["false", "true", r#""true""#, "7", r#""no""#, r#""TRUE""#]);
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "x", false).unwrap();
            admin.wait_for_indexes();
        }
        for (test, expected) in [
            (r#"@ IN (SELECT value FROM json_each('["true"]'))"#, "1,2"),
            (r#"@ IN (SELECT value FROM json_each('["no", false, 7]'))"#, "0,3,4"),
            ("@ IN (SELECT value FROM json_each('[true]'))", "1,2"),
            ("@ NOT IN (SELECT 'true')", "0,3,4,5"),
            ("@ = lower('TRUE')", "1,2"),
            ("@ IS coalesce('false', 'x')", "0"),
            ("@ <> lower('TRUE')", "0,3,4,5"),
            ("@ = true", "1,2"),
            ("@ IN (true, 7)", "1,2,3"),
            ("lower(@) = lower('NO')", "4"),
            ("lower(@) IN (SELECT lower('NO'))", "4"),
            (r#"lower(@) IN (SELECT value FROM json_each('["no"]'))"#, "4"),
            // A number is no boolean.
            ("@ = 1", "1"),
            ("@ IN (1, 7)", "1,3"),
            ("@ IN (SELECT id + 0 FROM t)", "0,1"),
        ] {
            for sql in [
                format!("SELECT id FROM t WHERE {test} ORDER BY id"),
                format!("SELECT id FROM v WHERE {} ORDER BY id", test.replace('@', "x")),
            ] {
                assert_eq!(rows(&admin, &sql), expected, "{sql}");
            }
        }
        for (on, expected) in [
            ("a.x = b.x", "1,2"),
            ("a.x = b.x AND a.k + b.k < 9", "1,2"),
            ("a.x = b.x OR a.x = b.k || 'z'", "1,2"),
            ("a.id + 0 = b.x", ""),
        ] {
            for tables in ["v a CROSS JOIN v b", "v b CROSS JOIN v a"] {
                let sql = format!("SELECT a.id FROM {tables} WHERE ({on}) AND b.id = 2 ORDER BY 1");
                assert_eq!(rows(&admin, &sql), expected, "{sql}");
            }
        }
        // The plan for a number must not serve a boolean.
        for (value, count) in [(Value::Int64(1), 1), (Value::Bool(true), 2), (Value::Int64(1), 1)] {
            let sql = "SELECT id FROM t WHERE data ->> 'x' = ?".to_string();
            let request = QueryRequest { sql, params: vec![value], ..Default::default() };
            assert_eq!(admin.ask(request).unwrap().rows.len(), count);
        }
        for test in [
            "concat(@) = 'true'",
            "'' || @ = 'true'",
            "upper(@) = upper('true')",
            "CAST(@ AS TEXT) = lower('TRUE')",
        ] {
            let found = rows(&admin, &format!("SELECT id FROM t WHERE id < 5 AND {test}"));
            assert_eq!(found, "1,2", "{test}");
        }
    }
}

/// `->>` returns both `true` and 1 as 1, but only one of them equals each string.
#[test]
fn booleans_differ_from_numbers() {
    let admin = with_values(&["true", "1", r#""true""#, r#""1""#, "false", "0"]);
    let labels = ["true", "1", "false"].map(|subject| NewEvent::new("{}").subject(subject));
    crate::sql_index::append(&admin, admin.stream("labels"), &labels);
    admin.set_view("w", "SELECT id, data ->> 'x' AS x FROM t", "x text").unwrap();
    assert_eq!(rows(&admin, "SELECT x FROM w"), "true,1,true,1,false,0");
    let word = |id| format!("(SELECT CAST(@ AS TEXT) FROM t WHERE id = {id})");
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "x", false).unwrap();
            admin.wait_for_indexes();
        }
        for (test, expected) in [
            ("{x} = lower('TRUE')".to_string(), "0,2"),
            ("{x} = lower('FALSE')".to_string(), "4"),
            (r#"{x} IN (SELECT value FROM json_each('["true"]'))"#.to_string(), "0,2"),
            (format!("{{x}} = {}", word(2)), "0,2"),
            (format!("lower({{x}}) = {}", word(2)), "0,2"),
            (format!("{{x}} LIKE {}", word(2)), "0,2"),
            (format!("nullif({{x}}, {}) IS NULL", word(2)), "0,2"),
        ] {
            for (table, field) in [("t", "@"), ("v", "x")] {
                let test = test.replace("{x}", field);
                let sql = format!("SELECT id FROM {table} WHERE {test} ORDER BY id");
                assert_eq!(rows(&admin, &sql), expected, "{sql}");
            }
        }
        let joined = "SELECT a.id FROM v a JOIN v b ON a.x = b.x WHERE b.id = 2 ORDER BY 1";
        assert_eq!(rows(&admin, joined), "0,2");
        for (id, expected) in [(0, "0,2"), (1, "1,3"), (2, "4")] {
            let sql = format!(
                "SELECT v.id FROM v JOIN labels l ON v.x = l.subject WHERE l.id = {id} ORDER BY 1"
            );
            assert_eq!(rows(&admin, &sql), expected, "{sql}");
        }
    }
}

/// Strings are computed from the JSON text of booleans and numbers, as they are in PostgreSQL.
#[test]
fn string_functions_see_json_text() {
    let admin = with_values(&["true", "1", "2.50", r#""tea""#]);
    for (form, expected) in [
        ("CAST(# AS TEXT)", "true,1,2.50,tea"),
        ("'<' || #", "<true,<1,<2.50,<tea"),
        ("upper(#)", "TRUE,1,2.50,TEA"),
        ("substr(#, -1)", "e,1,0,a"),
        ("replace('true 1', #, '')", " 1,true ,true 1,true 1"),
        ("printf('%s', #)", "true,1,2.50,tea"),
        ("group_concat(#) OVER (ROWS CURRENT ROW)", "true,1,2.50,tea"),
        ("length(#)", "4,1,4,3"),
        ("instr(#, 'e')", "4,0,0,2"),
        ("# LIKE 'T%'", "1,0,0,1"),
        ("# LIKE '1%'", "0,1,0,0"),
        ("# LIKE '%.50'", "0,0,1,0"),
        ("# LIKE 'tea%'", "0,0,0,1"),
        ("# LIKE '!true' ESCAPE '!'", "1,0,0,0"),
        ("# GLOB '[s-u]r*'", "1,0,0,0"),
        ("'true' LIKE #", "1,0,0,0"),
        // Other uses of the same value still see its number.
        ("lower(#) || ' ' || typeof(#)", "true integer,1 integer,2.50 real,tea text"),
    ] {
        for (value, from) in [
            ("@", "t"),
            ("(text ->> 'x')", "t"),
            ("x", "v"),
            ("value", "t, json_each(data) WHERE key = 'x'"),
        ] {
            let sql = format!("SELECT {} FROM {from}", form.replace('#', value));
            assert_eq!(rows(&admin, &sql), expected, "{sql}");
        }
    }
    let joined = "SELECT upper(b.d ->> 'x') FROM t a \
        CROSS JOIN (SELECT id + 0 AS n, data AS d FROM t) b ON b.n = a.id";
    assert_eq!(rows(&admin, joined), "TRUE,1,2.50,TEA");
    // A view's text column still keeps apart the codes that DISTINCT would merge as numbers.
    let admin = with_values(&["2.50", "2.5"]);
    let codes = "SELECT trim(x) AS code FROM (SELECT DISTINCT data ->> 'x' AS x FROM t)";
    admin.set_view("w", codes, "code text").unwrap();
    assert_eq!(rows(&admin, "SELECT code FROM w ORDER BY 1"), "2.5,2.50");
}

/// A real equals an attribute only as it was written.
#[test]
fn reals_keep_their_digits_versus_attributes() {
    let admin = with_values(&["250.10"]);
    let codes = ["250.1", "250.10"].map(|subject| NewEvent::new("{}").subject(subject));
    crate::sql_index::append(&admin, admin.stream("codes"), &codes);
    for (test, expected) in [
        ("subject = 250.10", "1"),
        ("subject = 250.1", "0"),
        ("subject IN (250.10, 7)", "1"),
        ("subject IN (SELECT @ FROM t)", "1"),
    ] {
        assert_eq!(rows(&admin, &format!("SELECT id FROM codes WHERE {test}")), expected, "{test}");
    }
}

/// The statements that rank the field `x` of two events, apart from `<`.
const MAXIMA: [&str; 4] = [
    "SELECT max(@) FROM t",
    "SELECT max(data -> 'x') ->> '$' FROM t",
    "SELECT max(x) OVER (ORDER BY id ROWS 1 PRECEDING) FROM v ORDER BY id DESC LIMIT 1",
    "SELECT max(a.x, b.x) FROM v a, v b WHERE a.id = 0 AND b.id = 1",
];

fn with_strings(strings: [&str; 2]) -> Client {
    let [first, second] = strings.map(|text| format!("\"{text}\""));
    with_values(&[&first, &second])
}

#[test]
fn extremes_of_times_agree_with_comparisons() {
    for (times, remedy) in [
        (["2026-01-31T23:00:00-05:00", "2026-02-01T01:00:00Z"], "parse_time(x)"),
        (["2026-01-31T10:00:00.5Z", "2026-01-31T10:00:00Z"], "parse_time(x)"),
        (["15.01.2026", "31.12.2025"], "parse_time(x)"),
        (["01/03/2026", "02/01/2026"], "'dmy'"),
        (["01/03/2026", "12/31/2025"], "'dmy'"),
    ] {
        let admin = with_strings(times);
        for sql in MAXIMA {
            fails(&admin, sql, remedy, 1);
        }
        fails(&admin, "SELECT min(@) FROM t", remedy, 0);
    }
    for times in [["2026-01-31", "2026-02-01T01:00:00+01:00"], ["01/02/2026", "01/02/2026"]] {
        let admin = with_strings(times);
        for sql in MAXIMA {
            assert_eq!(rows(&admin, sql), times[1], "{sql}");
        }
    }
}

#[test]
fn formatted_amounts_are_not_ranked_as_text() {
    let less = "SELECT a.x < b.x FROM v a, v b WHERE a.id = 0 AND b.id = 1";
    let amounts = ["1,234.50", "$1034", "1.234,50 €", "1 234", "1'234.5", "1,23,456", "-$5", "9,5"];
    for amount in amounts {
        let admin = with_strings(["900.00", amount]);
        for sql in MAXIMA.into_iter().chain([less, "SELECT id FROM t WHERE @ > '500'"]) {
            fails(&admin, sql, "formatted numbers", 1);
        }
    }
    let admin = with_strings(["$90.00", "$1,000.00"]);
    for sql in MAXIMA.into_iter().chain([less]) {
        fails(&admin, sql, "formatted numbers", 0);
    }
    for ordered in [
        ["$1,000.00", "$2,000.00"],
        ["250.1", "E11.9"],
        ["1234", "12ab"],
        ["192.168.100.200", "192.168.100.201"],
        ["1.2.3", "2"],
        ["100", "555-1234"],
    ] {
        let admin = with_strings(ordered);
        for sql in MAXIMA {
            assert_eq!(rows(&admin, sql), ordered[1], "{sql}");
        }
        assert_eq!(rows(&admin, less), "1", "{ordered:?}");
    }
}

#[test]
fn errors_name_the_event_of_a_cleaned_value() {
    let admin = with_values(&["1", r#""n/a""#, "3"]);
    for value in ["replace(@, '/', '')", "upper(@)"] {
        let sql = format!("SELECT sum({value}) FROM t GROUP BY data ->> 'k'");
        fails(&admin, &sql, "try_number(x)", 1);
    }
}

/// Each row is dirty in the field of one condition, and is excluded by another.
#[test]
fn excluded_rows_cause_no_errors() {
    let admin = with_events(&[
        r#"{"kind": "fee", "a": 7, "b": 7, "at": "2026-01-31", "tags": ["fee"]}"#,
        r#"{"kind": "note", "a": "n/a", "b": "n/a", "at": "soon", "tags": []}"#,
        r#"{"kind": "fee", "a": "n/a", "b": 0, "at": "2026-01-31", "tags": ["fee"]}"#,
        r#"{"kind": "fee", "a": 0, "b": "n/a", "at": "soon", "tags": ["fee"]}"#,
    ]);
    let fields = "data ->> 'kind' AS kind, data ->> 'a' AS a, data ->> 'b' AS b, \
        data ->> 'at' AS at";
    let all = format!("SELECT id, data, {fields} FROM t");
    admin.set_view("plain", &all, "").unwrap();
    admin.set_view("typed", &all, "a integer, b decimal(9, 2), at date").unwrap();
    let has_tag = "EXISTS (SELECT 1 FROM json_each(data, '$.tags') WHERE value = 'fee')";
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "kind", false).unwrap();
            admin.wait_for_indexes();
        }
        for kind in ["kind = 'fee'", has_tag] {
            let mut terms =
                ["a > 5", "b + 0 > 5", "date(at) > date('2026-01-09', '-7 days')", kind];
            for turn in 0..8 {
                if turn == 4 {
                    terms.reverse()
                } else {
                    terms.rotate_left(1)
                }
                let whole = terms.join(" AND ");
                let first = terms[0];
                let rest = terms[1..].join(" AND ");
                let statements = [
                    format!("SELECT id FROM ({all} WHERE {whole})"),
                    format!("SELECT id FROM plain WHERE {whole}"),
                    format!("SELECT id FROM typed WHERE {whole}"),
                    format!("SELECT id FROM (SELECT * FROM plain WHERE {first}) WHERE {rest}"),
                    format!("SELECT p.id FROM (SELECT 1) JOIN plain p ON {first} WHERE {rest}"),
                    format!(
                        "SELECT p.id FROM (SELECT id % 2 AS n FROM t WHERE id < 2) \
                         CROSS JOIN plain p ON p.id % 2 = n WHERE {whole}"
                    ),
                ];
                // A condition with a subquery does not protect those of another query level.
                let is_protected = |sql: &&String| kind != has_tag || !sql.contains("SELECT *");
                for sql in statements.iter().filter(is_protected) {
                    assert_eq!(rows(&admin, sql), "0", "{sql}");
                }
            }
        }
        // A row that no condition excludes still fails.
        fails(&admin, "SELECT id FROM plain WHERE a > 5 AND b >= 0 AND kind = 'fee'", "number", 2);
        fails(&admin, "SELECT * FROM (SELECT id FROM plain WHERE b + 0 > 5)", "number", 1);
    }
    let counted = "SELECT count(*) FILTER (WHERE a > 5 AND id = 0) FROM plain";
    assert_eq!(rows(&admin, counted), "1");
}

#[test]
fn an_alias_may_not_hide_an_attribute_that_exists() {
    let admin = with_values(&["7"]);
    let hiding = [
        "SELECT data ->> 'x' AS type FROM t WHERE type = 7",
        "SELECT data ->> 'x' AS type FROM (SELECT * FROM t) WHERE type = 7",
        "SELECT data ->> 'x' AS type FROM t JOIN (SELECT 7 AS n) ON type = n",
    ];
    hiding.iter().for_each(|sql| assert_eq!(rows(&admin, sql), "7", "{sql}"));
    let batch = EventBatch::from_events([NewEvent::new("{}").event_type("issued")]).unwrap();
    admin.append_with(admin.stream("t"), ANY, &batch, NO_KEY).unwrap();
    for sql in hiding {
        let error = admin.query(sql).expect_err(sql);
        assert!(error.code == QuerySyntax && error.detail.contains("ambiguous"), "{sql}: {error}");
    }
    assert_eq!(rows(&admin, "SELECT id AS type FROM t WHERE t.type = 'issued'"), "1");
    let grouped = admin.query("SELECT 7 + 0 AS type FROM t GROUP BY type").unwrap();
    assert_eq!(grouped, [[Value::Int64(7)]]);
}

//! Exact decimals. `cargo xtask test sql-postgres` compares generated queries with PostgreSQL.

use kimberlite_wire::{AtKind, ErrorCode, QueryRequest, Value};

use crate::audit_subjects::run;
use crate::support::*;

/// The view `v` has the amounts 0.10, 0.20, -0.30, 9.00, 10.00 and NULL.
fn ledger() -> Client {
    let admin = root(&memory());
    let events: [&[u8]; 6] = [
        br#"{"account": "a", "amount": 0.1, "rate": 0.1}"#,
        br#"{"account": "a", "amount": "0.20", "rate": 0.25}"#,
        br#"{"account": "a", "amount": -3e-1, "rate": 1}"#,
        br#"{"account": "b", "amount": 9, "rate": 9}"#,
        br#"{"account": "b", "amount": 10.000}"#,
        br#"{"account": "c", "amount": "n/a", "rate": null}"#,
    ];
    admin.append(admin.stream("entries"), &events).unwrap();
    let sql = "SELECT id, data ->> 'account' AS account, data ->> 'amount' AS amount, \
        json_extract(data, '$.rate') AS rate, data ->> 'rate' AS r, data ->> 'rate' AS raw \
        FROM entries";
    let columns = "amount decimal(12, 2) or null, rate NUMERIC(6, 3), r real, account text";
    admin.set_view("v", sql, columns).unwrap();
    admin
}

/// Each expression has a known scale, which `DESCRIBE` and the result's columns report.
#[test]
fn expressions_are_exact() {
    let admin = ledger();
    for (expression, described, expected) in [
        ("amount", "decimal(12,2)", "0.20"),
        ("amount + rate", "decimal(38,3)", "0.450"),
        ("-amount * rate * (id + 1)", "decimal(38,5)", "-0.10000"),
        ("amount * (1 - 0.07)", "decimal(38,4)", "0.1860"),
        ("amount / 3", "decimal(38,16)", "0.0666666666666667"),
        ("amount / 3 * (rate / 7)", "decimal(38,16)", "0.0023809523809524"),
        ("amount / 0", "decimal(38,16)", "-"),
        ("amount % 0.15", "decimal(38,2)", "0.05"),
        ("amount + raw", "decimal(38,16)", "0.4500000000000000"),
        ("amount * iif(id, 0.1 + 0.2, 0)", "decimal(38,16)", "0.0600000000000000"),
        ("round(rate, 1)", "decimal(38,1)", "0.3"),
        ("round(rate, id)", "decimal(38,3)", "0.300"),
        ("ceiling(amount) + floor(-amount) + trunc(rate)", "decimal(38,0)", "0"),
        ("abs(-amount)", "decimal(12,2)", "0.20"),
        ("coalesce(amount, 0)", "decimal(12,2)", "0.20"),
        ("CASE WHEN id = 0 THEN rate ELSE amount END", "decimal(13,3)", "0.200"),
        ("max(amount, '10', 9)", "decimal(12,2)", "10.00"),
        ("nullif(amount, 0.2)", "decimal(12,2)", "-"),
        ("decimal(raw, 3, 1)", "decimal(3,1)", "0.3"),
        ("CAST(rate AS DECIMAL(3, 1))", "decimal(3,1)", "0.3"),
        ("printf('%.1f %s', r * 2, amount)", "-", "0.5 0.20"),
        ("json_array(amount)", "-", "[0.20]"),
        // Without a view's decimal, a CAST computes exactly, but returns a number.
        ("CAST(raw AS DECIMAL(3, 1)) - 0.1", "number", "Float64(0.2)"),
        ("CAST(raw AS NUMERIC(9, 2)) * 4", "number", "1"),
        ("coalesce(CAST(raw AS DECIMAL(9, 2)), 'none')", "-", "Float64(0.25)"),
        ("CAST(id AS DECIMAL) / 2", "number", "Float64(0.5)"),
        ("CAST(amount * 100 AS INTEGER)", "integer", "20"),
        ("amount * r = 0.05", "number", "1"),
        ("(amount, id) <> (NULL, 0)", "number", "1"),
    ] {
        let sql = format!("SELECT {expression} AS x FROM v WHERE id = 1");
        assert_eq!(
            run(&admin, &format!("DESCRIBE {sql}"), &[]),
            [format!("x {described}")],
            "{sql}"
        );
        assert_eq!(run(&admin, &sql, &[]), [expected], "{sql}");
        let columns = admin.query_at(&sql, AtKind::Now, 0).unwrap().body.columns;
        let is_decimal = columns[0].declared_type == described.to_uppercase();
        assert!(is_decimal || !described.starts_with("decimal"), "{sql}");
    }
}

/// Decimals are compared, sorted, grouped and joined by value, whatever their scale.
#[test]
fn queries_use_values_rather_than_digits() {
    let admin = ledger();
    for (sql, expected) in [
        ("SELECT account FROM v GROUP BY 1 HAVING sum(amount) <> 0", "b"),
        (
            "SELECT sum(amount), avg(amount), total(amount) = 19 FROM v",
            "19.00 3.8000000000000000 1",
        ),
        ("SELECT sum(amount), avg(amount), total(amount) = 0 FROM v WHERE id > 4", "- - 1"),
        (
            "SELECT min(amount), max(amount), sum(DISTINCT amount * 0 + 1) FROM v",
            "-0.30 10.00 1.00",
        ),
        ("SELECT id, max(amount) FROM v", "4 10.00"),
        ("SELECT id FROM v ORDER BY amount DESC", "4,3,1,0,2,5"),
        ("SELECT group_concat(id, '' ORDER BY amount) FROM v", "520134"),
        ("SELECT id FROM (SELECT id, rank() OVER (ORDER BY amount) AS n FROM v) WHERE n = 6", "4"),
        (
            "SELECT sum(amount) OVER (ORDER BY id ROWS 1 PRECEDING) FROM v LIMIT 3",
            "0.10,0.30,-0.10",
        ),
        (
            "SELECT amount FROM v WHERE id > 2 UNION SELECT rate FROM v WHERE id > 1 ORDER BY 1",
            "-,1.000,9.000,10.000",
        ),
        ("SELECT id FROM v WHERE amount BETWEEN 0.3 - 0.2 AND '9'", "0,1,3"),
        ("SELECT id FROM v WHERE amount IN (0.1, '10', 9)", "0,3,4"),
        ("SELECT id FROM v WHERE amount IN (SELECT rate FROM v)", "0,3"),
        ("SELECT id FROM v WHERE (amount, id) > (9, 3) OR amount IS raw", "0,3,4,5"),
        ("SELECT a.id FROM v a JOIN v b ON a.amount = b.rate ORDER BY 1", "0,3"),
        (
            "WITH RECURSIVE t(n, x) AS (SELECT 0, max(amount) FROM v UNION ALL \
             SELECT n + 1, round(x * 1.015, 2) FROM t WHERE n < 2) SELECT x FROM t",
            "10.00,10.15,10.30",
        ),
    ] {
        assert_eq!(run(&admin, sql, &[]).join(","), expected, "{sql}");
    }
    // The second value of each type uses the cached statement, if there is one.
    let sql = "SELECT id, amount * ?1 = ?1 * ?1 FROM v WHERE amount = ?1";
    for (value, id) in [
        (Value::Float64(0.1), 0),
        (Value::Float64(0.2), 1),
        (Value::Int64(9), 3),
        (Value::Int64(10), 4),
        (Value::String("0.1".into()), 0),
        (Value::String("-0.300".into()), 2),
    ] {
        let request = QueryRequest { sql: sql.into(), params: vec![value], ..Default::default() };
        assert_eq!(admin.ask(request).unwrap().rows, [[id, 1].map(Value::Int64)]);
    }
}

/// A JSON number keeps digits that a real lacks, also through subqueries, or else it is an error.
#[test]
fn long_numbers_keep_their_digits() {
    let admin = root(&memory());
    admin.append(admin.stream("t"), &[br#"{"x": 12345678901234500.01}"#]).unwrap();
    admin.set_view("raw", "SELECT max(id), data ->> 'x' AS x FROM t GROUP BY subject", "").unwrap();
    admin
        .set_view(
            "v",
            "SELECT x, max(x, 0) AS y, coalesce(x, 0) AS z FROM raw",
            "x decimal(20, 2), y decimal(20, 2), z decimal(20, 2)",
        )
        .unwrap();
    for sql in [
        "SELECT x FROM v",
        "SELECT y FROM v",
        "SELECT z FROM v",
        "SELECT decimal(replace(data ->> 'x', ',', '.'), 20, 2) FROM t",
        "SELECT decimal('' || (data ->> 'x'), 20, 2) FROM t",
        "SELECT decimal(substr(data ->> 'x', 1), 20, 2) FROM t",
        "SELECT decimal(CAST(data ->> 'x' AS TEXT), 20, 2) FROM t",
        "SELECT decimal(trim(x), 20, 2) FROM raw",
        "SELECT b.x FROM v a JOIN v b USING (x)",
        "SELECT decimal(data ->> 'x', 20, 2) FROM t",
        "SELECT CAST(x AS DECIMAL(20, 2)) || '' FROM raw",
    ] {
        assert_eq!(run(&admin, sql, &[]), ["12345678901234500.01"], "{sql}");
    }
    admin.append(admin.stream("u"), &[br#"{"x": 12345678901234.56}"#]).unwrap();
    admin.set_view("w", "SELECT -(data ->> 'x') AS x FROM u", "x decimal(18, 2)").unwrap();
    for sql in ["SELECT x FROM w", "SELECT decimal(abs(data ->> 'x'), 18, 2) FROM u"] {
        assert!(admin.query(sql).unwrap_err().detail.contains("may have lost digits"), "{sql}");
    }
    let cast = "SELECT CAST(abs(data ->> 'x') AS DECIMAL(18, 2)) || '' FROM u";
    assert_eq!(run(&admin, cast, &[]), ["12345678901234.56"]);
    let rounded = admin.query("SELECT CAST(x AS DECIMAL(20, 2)) FROM raw").unwrap_err();
    assert!(rounded.detail.contains("write decimal("), "{rounded}");
}

/// Overflow, excess digits and operands that are not numbers are errors that quote no value.
#[test]
fn inexact_results_are_errors() {
    use ErrorCode::{QueryExecution, QuerySyntax};
    let admin = ledger();
    let most = "decimal('99999999999999999999999999999999999999', 38)";
    for (result, expected) in [
        (&*format!("{most} + id"), QueryExecution),
        (&format!("sum({most})"), QueryExecution),
        (&format!("CAST({most} AS INTEGER)"), QueryExecution),
        ("CAST(amount AS DECIMAL(2, 1))", QueryExecution),
        ("amount = account", QueryExecution),
        ("CAST(account AS DECIMAL(9, 2))", QueryExecution),
        ("CAST(amount AS DECIMAL(2, 3))", QuerySyntax),
        ("CAST(rate AS DECIMAL(38, 20)) * CAST(rate AS DECIMAL(38, 20))", QuerySyntax),
        ("coalesce(amount, 'none')", QuerySyntax),
        ("amount > date('now')", QuerySyntax),
        ("printf('%d%% %*.2f', id, 9, amount)", QuerySyntax),
        ("count(*) OVER (ORDER BY amount RANGE 1 PRECEDING)", QuerySyntax),
    ] {
        assert_eq!(code(admin.query(&format!("SELECT {result} FROM v"))), expected, "{result}");
    }
    let growing = "WITH RECURSIVE t(x) AS (SELECT max(amount) FROM v UNION ALL \
        SELECT x * 1.5 FROM t LIMIT 3) SELECT x FROM t";
    assert_eq!(code(admin.query(growing)), QuerySyntax);
    let define = |columns| admin.set_view("w", "SELECT data ->> 'rate' AS x FROM entries", columns);
    for columns in ["x decimal(9, 1) or null", "x decimal(2, 2) or null", "x decimal(9)"] {
        define(columns).unwrap();
        let error = admin.query("SELECT x FROM w").unwrap_err();
        assert!(error.code == QueryExecution && !error.detail.contains(".25"), "{error}");
    }
    for columns in
        ["x decimal", "x decimal(39, 2)", "x decimal(2, 3)", "x decimal(2,", "x decimal()"]
    {
        assert_eq!(code(define(columns)), ErrorCode::InvalidArgument, "{columns}");
    }
}

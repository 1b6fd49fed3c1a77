//! Forbidden SQL, the limits of queries, and their error messages.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use kimberlite_engine::sql::{PreparedStatement, QueryLimits, Snapshot, prepare};
use kimberlite_wire::{DataClass, Error, ErrorCode, Value};

use crate::sql_support::{
    FakeSnapshot, FakeTable, ReadFault, cancel_while_running, query, query_within, rows, rows_of,
    value, work_time,
};

fn snapshot() -> Arc<FakeSnapshot> {
    FakeSnapshot::of(vec![FakeTable::numbered("orders", DataClass::NonPhi, 1000)])
}

fn prepared(snapshot: &Arc<FakeSnapshot>, sql: &str) -> PreparedStatement {
    prepare(Arc::clone(snapshot) as Arc<dyn Snapshot>, sql, &[], &QueryLimits::default())
        .unwrap_or_else(|error| panic!("{sql}: {error}"))
}

fn error(sql: &str) -> Error {
    match query(&snapshot(), sql, &[]) {
        Ok(rows) => panic!("{sql} gave {} rows", rows.len()),
        Err(error) => error,
    }
}

/// Syntax errors and unknown names are reported with their position.
#[test]
fn syntax_errors_have_a_position() {
    for (sql, at) in [
        ("SELEC 1", 0),
        ("SELECT * FORM orders", 9),
        ("SELECT nothing FROM orders", 7),
        ("SELECT \"nothing\" FROM orders", 7),
        ("SELECT id FROM orders WHERE missing > 1", 28),
        ("SELECT * FROM orders, absent", 22),
        ("SELECT * FROM main.absent", 19),
        ("SELECT nope(id) FROM orders", 7),
        ("SELECT 'open", 7),
        ("SELECT 1; SELECT 2", 10),
        ("SELECT 1; -- fine\n garbage", 19),
        ("SELECT id FROM orders /* text */ ;; x", 36),
        ("SELECT 1 \0", 9),
    ] {
        let error = error(sql);
        assert_eq!(error.code, ErrorCode::QuerySyntax, "{sql}: {error}");
        assert_eq!(error.value, at, "{sql}: {error}");
        assert!(error.detail.contains(&format!("byte {at}")), "{sql}: {error}");
    }
    for sql in ["", "  ", ";", " -- only this", "/* and this */"] {
        let error = error(sql);
        assert_eq!(error.code, ErrorCode::QuerySyntax, "{sql:?}: {error}");
        assert!(error.detail.contains("empty"), "{sql:?}: {error}");
    }
    let trailing = "SELECT count(*) FROM orders ; ; -- done\n /* really */ ;";
    assert_eq!(value(&snapshot(), trailing), Value::Int64(1000));
}

/// Statements that would change, attach, configure or load anything, or reach a file, are refused
/// in any form.
#[test]
fn only_reading_is_allowed() {
    for sql in [
        "INSERT INTO orders VALUES (1, 2, 3)",
        "UPDATE orders SET id = 1",
        "DELETE FROM orders",
        "REPLACE INTO orders(id) VALUES (1)",
        "WITH x AS (SELECT 1) INSERT INTO orders SELECT * FROM x",
        "WITH x AS (SELECT 1) DELETE FROM orders",
        "CREATE TABLE t(a)",
        "CREATE TEMP TABLE t AS SELECT * FROM orders",
        "CREATE VIRTUAL TABLE t USING fts5(a)",
        "CREATE VIEW v AS SELECT 1",
        "CREATE TRIGGER t AFTER INSERT ON orders BEGIN SELECT 1; END",
        "DROP TABLE orders",
        "ALTER TABLE orders RENAME TO x",
        "ATTACH '/tmp/kimberlite-test.db' AS x",
        "attach ':memory:' as x",
        "DETACH main",
        "PRAGMA temp_store=FILE",
        "/* a comment first */ PRAGMA database_list",
        "EXPLAIN PRAGMA writable_schema=ON",
        "SELECT * FROM pragma_database_list",
        "SELECT count(*) FROM pragma_function_list",
        "SELECT * FROM sqlite_schema",
        "SELECT * FROM main.SQLITE_MASTER",
        "VACUUM",
        "VACUUM INTO '/tmp/kimberlite-test.db'",
        "EXPLAIN VACUUM",
        "EXPLAIN SELECT * FROM orders",
        "BEGIN",
        "COMMIT",
        "ROLLBACK",
        "SAVEPOINT a",
        "RELEASE a",
        "ANALYZE",
        "REINDEX",
        "SELECT sqlite_compileoption_get(1)",
    ] {
        let error = error(sql);
        assert_eq!(error.code, ErrorCode::QueryExecution, "{sql}: {error}");
        assert!(!error.detail.contains("result code"), "{sql}: {error}");
    }
    // Refused or unknown, depending on how SQLite was built.
    for sql in [
        "SELECT load_extension('/tmp/x.so')",
        "SELECT fts3_tokenizer('simple')",
        "SELECT fts5('x')",
        "SELECT rtreecheck('x')",
    ] {
        let error = error(sql);
        let codes = [ErrorCode::QueryExecution, ErrorCode::QuerySyntax];
        assert!(codes.contains(&error.code), "{sql}: {error}");
    }
    for sql in
        ["SELECT readfile('/etc/passwd')", "SELECT writefile('/tmp/x', 'y')", "SELECT edit('x')"]
    {
        assert_eq!(error(sql).code, ErrorCode::QuerySyntax, "{sql}");
    }
    for sql in
        ["SELECT * FROM dbstat", "SELECT * FROM fts3tokenize('simple')", "SELECT * FROM fts5vocab"]
    {
        assert_eq!(error(sql).code, ErrorCode::QuerySyntax, "{sql}");
    }
    assert!(!std::path::Path::new("/tmp/kimberlite-test.db").exists());
}

/// Query plans may be shown, and constant statements run.
#[test]
fn harmless_statements_run() {
    let snapshot = snapshot();
    assert!(!rows(&snapshot, "EXPLAIN QUERY PLAN SELECT * FROM orders WHERE id = 5").is_empty());
    assert_eq!(rows(&snapshot, "VALUES (1), (2)").len(), 2);
    assert_eq!(
        value(&snapshot, "SELECT upper('a') || sqlite_version() LIKE 'A3.%'"),
        Value::Int64(1)
    );
}

/// Parameters must match in number and type, and their values never appear in an error.
#[test]
fn parameters() {
    let snapshot = snapshot();
    let sql = "SELECT ?, ?2, typeof(?3), ?4, ?5, typeof(?6)";
    let params = [
        Value::Int64(-5),
        Value::String(String::new()),
        Value::Bytes(Vec::new()),
        Value::Bool(true),
        Value::Float64(0.5),
        Value::Null,
    ];
    let found = query(&snapshot, sql, &params).expect("they fit");
    assert_eq!(
        found[0],
        [
            Value::Int64(-5),
            Value::String(String::new()),
            Value::String("blob".to_string()),
            Value::Int64(1),
            Value::Float64(0.5),
            Value::String("null".to_string()),
        ]
    );
    for (sql, params) in [("SELECT ?, ?", 1), ("SELECT 1", 1), ("SELECT ?3", 1)] {
        let error = query(&snapshot, sql, &vec![Value::Null; params]).expect_err("they do not fit");
        assert_eq!(error.code, ErrorCode::InvalidArgument, "{sql}");
        assert!(error.detail.contains(&format!("params holds {params} values")), "{sql}: {error}");
    }
    for sql in ["SELECT :name", "SELECT @name, @name", "SELECT $name"] {
        query(&snapshot, sql, &[Value::Null]).expect("a name is one parameter");
    }
    let secret = Value::String("secret-value".to_string());
    for sql in [
        "SELECT json_extract('{}', ?)",
        "SELECT json(?)",
        "SELECT 'a' LIKE 'b' ESCAPE ?",
        "SELECT json_set('{}', ?, 1)",
        "SELECT abs(-9223372036854775807 - 1), ?",
        "SELECT unistr('\\' || ?)",
    ] {
        let error = query(&snapshot, sql, std::slice::from_ref(&secret)).expect_err("it fails");
        assert_eq!(error.code, ErrorCode::QueryExecution, "{sql}: {error}");
        assert!(!error.to_string().contains("secret"), "{sql}: {error}");
    }
}

/// An endless query ends soon after its timeout and reports that.
#[test]
fn time_is_bounded() {
    let endless = [
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n",
        "SELECT count(*) FROM orders a, orders b, orders c, orders d WHERE a.data < d.data",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
            SELECT count(*) FROM n WHERE json_valid('[' || hex(zeroblob(1000000)) || i)",
        "SELECT count(*) FROM orders a, orders b WHERE hex(randomblob(1000000)) = 'x'",
    ];
    for sql in endless {
        let limits = QueryLimits { timeout_ms: 50, ..QueryLimits::default() };
        let start = work_time();
        let error =
            query_within(&snapshot(), sql, &[], &limits).expect_err("it never ends by itself");
        assert_eq!(error.code, ErrorCode::Timeout, "{sql}: {error}");
        assert!(error.detail.contains("50 ms"), "{error}");
        let worked = work_time() - start;
        assert!(worked < Duration::from_secs(5), "{sql}: {worked:?}");
    }
    let none = QueryLimits { timeout_ms: 0, ..QueryLimits::default() };
    let error = query_within(&snapshot(), "SELECT COUNT(*) FROM orders", &[], &none);
    assert_eq!(error.expect_err("there is no time").code, ErrorCode::Timeout);
}

/// The timeout also ends the compilation, here of three hundred large joins.
#[test] // slow
fn compiling_is_bounded_in_time() {
    let tables: Vec<String> = (0..30).map(|number| format!("orders t{number}")).collect();
    let wanted = |number| format!("(t{}.id={number} OR t{}.id<9)", number % 30, number * 7 % 30);
    let wanted: Vec<String> = (0..100).map(wanted).collect();
    let join = format!("(SELECT 1 FROM {} WHERE {})", tables.join(","), wanted.join(" AND "));
    let sql = format!("SELECT {}", vec![join; 300].join(","));
    let time_to_fail = |sql: &str, limits: QueryLimits, code: ErrorCode| {
        let start = work_time();
        let error = query_within(&snapshot(), sql, &[], &limits).unwrap_err();
        assert_eq!(error.code, code, "{error}");
        work_time() - start
    };
    // Parsing is linear and cannot be interrupted, so its time on this machine is the baseline.
    let parsing = time_to_fail(&format!("{sql},"), QueryLimits::default(), ErrorCode::QuerySyntax);
    let limits = QueryLimits { timeout_ms: 50, ..QueryLimits::default() };
    let worked = time_to_fail(&sql, limits, ErrorCode::Timeout);
    assert!(worked < 2 * parsing + Duration::from_secs(1), "{worked:?} versus {parsing:?}");
}

/// Another thread can cancel a running query.
#[test]
fn cancelling() {
    let snapshot = snapshot();
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";
    let outcome = cancel_while_running(&snapshot, &format!("SELECT ({endless})"), &[]);
    assert_eq!(outcome.expect_err("it was cancelled").code, ErrorCode::Cancelled);
}

/// Memory is limited for values, sorting, grouping and batches of rows.
#[test] // slow
fn memory_is_bounded() {
    let limits = QueryLimits { memory_bytes: 8 << 20, ..QueryLimits::default() };
    for sql in [
        "SELECT length(zeroblob(12000000) || 'x')",
        "SELECT hex(randomblob(6000000))",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
            SELECT i, randomblob(1000) FROM n ORDER BY 2",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
            SELECT DISTINCT hex(randomblob(1000)) FROM n WHERE i < 1000000 GROUP BY 1",
        "SELECT group_concat(hex(a.data)) FROM orders a, orders b",
        "SELECT '{}' ->> 'a' IN (SELECT hex(randomblob(1000)) FROM orders a, orders b)",
        "SELECT json_group_array(hex(a.data)) FROM orders a, orders b",
        "SELECT zeroblob(3000000), zeroblob(3000000), zeroblob(3000000), zeroblob(3000000)",
        "SELECT printf('%.*c', 16000000, 'x')",
    ] {
        let start = work_time();
        let error = query_within(&snapshot(), sql, &[], &limits).expect_err("it needs more");
        assert_eq!(error.code, ErrorCode::LimitExceeded, "{sql}: {error}");
        assert_eq!(error.value, 8 << 20, "{sql}: {error}");
        assert!(error.detail.contains("memory_bytes under [query]"), "{sql}: {error}");
        let worked = work_time() - start;
        assert!(worked < Duration::from_secs(10), "{sql}: {worked:?}");
    }
    // The next query on this thread has the whole memory again.
    assert_eq!(
        value(&snapshot(), "SELECT length(hex(zeroblob(1000000)))"),
        Value::Int64(2_000_000)
    );
    let error = error("SELECT zeroblob(100000000)");
    assert_eq!(error.code, ErrorCode::LimitExceeded);
    assert_eq!(error.value, 16 << 20);
}

/// The number of rows is limited, a reader that stops ends the query, and batches have a moderate
/// size.
#[test]
fn rows_are_bounded() {
    let snapshot = snapshot();
    let limits = QueryLimits { rows: 999, ..QueryLimits::default() };
    let error =
        query_within(&snapshot, "SELECT id FROM orders", &[], &limits).expect_err("1000 rows");
    assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 999));
    assert!(error.detail.contains("rows under [query]"), "{error}");
    let none = QueryLimits { rows: 0, ..QueryLimits::default() };
    let error = query_within(&snapshot, "SELECT COUNT(*) FROM orders", &[], &none);
    assert_eq!(error.expect_err("no row is allowed").code, ErrorCode::LimitExceeded);
    assert_eq!(
        query_within(&snapshot, "SELECT id FROM orders LIMIT 999", &[], &limits).map(|r| r.len()),
        Ok(999)
    );

    let sql = "SELECT a.id, a.data FROM orders a, orders b LIMIT 20000";
    let mut batches = Vec::new();
    let mut sink = |batch| {
        batches.push(batch);
        batches.len() < 3
    };
    prepared(&snapshot, sql)
        .run(&mut sink, &AtomicBool::new(false))
        .expect("stopping is not an error");
    assert_eq!(batches.len(), 3);
    for batch in &batches {
        assert!((60_000..140_000).contains(&batch.len()), "{} bytes", batch.len());
        assert!(!rows_of(batch).is_empty());
    }
}

/// Very deep and very wide statements return an error or a result and never crash.
#[test] // slow
fn huge_statements() {
    let snapshot = snapshot();
    let nested =
        |depth: usize| format!("{}SELECT 1{}", "SELECT * FROM (".repeat(depth), ")".repeat(depth));
    let subqueries = |depth: usize| format!("{}1{}", "SELECT (".repeat(depth), ")".repeat(depth));
    let parentheses = |depth: usize| format!("SELECT {}1{}", "(".repeat(depth), ")".repeat(depth));
    for depth in [10, 100, 1_000, 10_000, 100_000] {
        for sql in [
            nested(depth.min(50_000)),
            subqueries(depth),
            parentheses(depth),
            format!("SELECT -{}1", "~".repeat(depth)),
            format!("SELECT {}", vec!["1"; depth].join("+")),
            format!("SELECT {}", vec!["1"; depth].join(" AND ")),
            format!("SELECT {}", vec!["1"; depth].join(",")),
            format!("SELECT 1 {}", "UNION ALL SELECT 1 ".repeat(depth.min(50_000))),
            format!("SELECT coalesce({})", vec!["NULL"; depth].join(",")),
            format!("SELECT 1 FROM {}", vec!["orders"; depth.min(100)].join(",")),
            format!("SELECT 1 WHERE 1 IN ({})", vec!["1"; depth].join(",")),
            format!("SELECT CASE {} END", "WHEN 0 THEN 1 ".repeat(depth.min(50_000))),
        ] {
            let limits = QueryLimits { timeout_ms: 2_000, ..QueryLimits::default() };
            if let Err(error) = query_within(&snapshot, &sql, &[], &limits) {
                assert!(error.detail.len() < 1_000, "{} bytes of detail", error.detail.len());
            }
        }
    }
    let error = error(&format!("SELECT '{}'", "x".repeat(2 << 20)));
    assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 1 << 20));
    let names: Vec<String> = (0..300).map(|number| format!("s{number}")).collect();
    let many = names.iter().map(|name| FakeTable::new(name, DataClass::NonPhi, &[])).collect();
    let sql: Vec<String> = names.iter().map(|name| format!("SELECT id FROM {name}")).collect();
    let error =
        query(&FakeSnapshot::of(many), &sql.join(" UNION ALL "), &[]).expect_err("too many");
    assert_eq!(error.code, ErrorCode::LimitExceeded, "{error}");
}

/// A damaged block, a failing disk and a panic while reading are errors of that query alone.
#[test]
fn read_errors_end_the_query() {
    for (flip, sql) in [(20, "SELECT data FROM t"), (140, "SELECT max(timestamp) FROM t")] {
        let mut table = FakeTable::numbered("t", DataClass::NonPhi, 100);
        table.blocks[9].0[flip] ^= 1;
        let error = query(&FakeSnapshot::of(vec![table]), sql, &[]).expect_err("it is damaged");
        assert_eq!(error.code, ErrorCode::Corruption, "{sql}: {error}");
        assert!(error.detail.contains("\"t\""), "{error}");
    }
    let mut swapped = FakeTable::numbered("t", DataClass::NonPhi, 100);
    swapped.blocks.swap(3, 4);
    let error = query(&FakeSnapshot::of(vec![swapped]), "SELECT data FROM t", &[]);
    assert_eq!(error.expect_err("blocks are out of order").code, ErrorCode::Corruption);
    let mut short = FakeTable::numbered("t", DataClass::NonPhi, 100);
    short.blocks[9].0.truncate(200);
    let error = query(&FakeSnapshot::of(vec![short]), "SELECT data FROM t", &[]);
    assert_eq!(error.expect_err("the last block is short").code, ErrorCode::Corruption);
    for (read_fault, code) in
        [(ReadFault::Fails, ErrorCode::Storage), (ReadFault::Panics, ErrorCode::Panic)]
    {
        let mut table = FakeTable::numbered("t", DataClass::NonPhi, 100);
        table.read_fault = read_fault;
        let snapshot = FakeSnapshot::of(vec![table]);
        let error = query(&snapshot, "SELECT data FROM t WHERE id > 3", &[]).expect_err("it fails");
        assert_eq!(error.code, code, "{error}");
        assert_eq!(value(&snapshot, "SELECT count(*) FROM t"), Value::Int64(100));
    }
}

/// Conditions that SQLite would compare with one another for minutes, without a way to interrupt
/// it, are refused immediately.
#[test]
fn conditions_are_bounded() {
    let within = |count: usize| {
        let mut conditions = vec!["a.id = b.id".to_string(); count];
        // Nested in pairs, because a chain would exceed the depth of expressions.
        while conditions.len() > 1 {
            let pair = |pair: &[String]| format!("({})", pair.join(" AND "));
            conditions = conditions.chunks(2).map(pair).collect();
        }
        query(
            &snapshot(),
            &format!("SELECT 1 FROM orders a, orders b WHERE {}", conditions[0]),
            &[],
        )
    };
    assert_eq!(within(400).expect("they are few").len(), 1000);
    let error = within(2_000).expect_err("they are many");
    assert_eq!(error.code, ErrorCode::LimitExceeded, "{error}");
    assert!(error.detail.contains("conditions on one table"), "{error}");
}

//! Joins and correlated subqueries on expressions read each table once. `sql_generated` compares
//! their results with SQLite's.

use std::sync::Arc;

use kimberlite_engine::sql::{QueryLimits, TemporarySpace};
use kimberlite_wire::{DataClass, ErrorCode, Value};

use crate::sql_support::{
    FakeSnapshot, FakeTable, integers, query, query_within, rows, value, without_timeout,
};

/// Each block is loaded separately, so that repeating a scan always loads some again.
fn stream(name: &str, count: usize, fields: impl Fn(usize) -> String) -> FakeTable {
    let event = |n: usize| {
        let padding = " ".repeat(if n.is_multiple_of(count / 2) { 40_000 } else { 0 });
        format!("{{{}}}{padding}", fields(n).replace('\'', "\"")).into_bytes()
    };
    let blocks = [0..count / 2, count / 2..count].map(|ids| (1, ids.map(event).collect()));
    FakeTable::new(name, DataClass::NonPhi, &blocks)
}

/// Half of the orders have four items each, which name them by a string.
fn shop() -> Arc<FakeSnapshot> {
    FakeSnapshot::of(vec![
        stream("customers", 20, |n| format!("'name':'C{n}','land':{}", n % 2)),
        stream("orders", 100, |n| format!("'k':{n},'by':'c{}','tags':[{n},-1]", n % 20)),
        stream("items", 200, |n| format!("'k':'{}','n':{},'from':{}", n / 4, n % 4, n % 18)),
        stream("suppliers", 18, |n| format!("'k':{n},'land':{}", n % 2)),
        stream("meter", 2, |_| "'one':1".into()),
    ])
}

const TABLES: &str = "WITH c AS (SELECT data ->> 'name' AS name, data ->> 'land' AS land FROM customers), \
    o AS (SELECT id, data ->> 'k' AS k, upper(data ->> 'by') AS name FROM orders), \
    i AS (SELECT id, data ->> 'k' AS k, data ->> 'n' AS n, data ->> 'from' AS s FROM items), \
    s AS (SELECT data ->> 'k' AS k, data ->> 'land' AS land FROM suppliers)";

/// However an equality is written, no table is scanned twice.
#[test]
fn each_table_is_read_once() {
    for (from, count) in [
        ("orders a JOIN items b ON a.data ->> 'k' = b.data ->> 'k'", 200),
        ("orders a, items b WHERE json_extract(a.data, '$.k') = b.text ->> 'k' + 0", 200),
        ("o JOIN i USING (k)", 200),
        ("o LEFT JOIN i ON i.k = o.k AND n = 1", 100),
        ("o LEFT JOIN i ON n = 1 WHERE i.k IN (o.k)", 50),
        ("o JOIN i ON i.k = o.k OR i.k IS NULL AND o.k IS NULL", 200),
        ("i RIGHT JOIN o ON i.k = o.k", 250),
        ("o FULL JOIN i ON i.k = o.k + 1", 251),
        ("o, i WHERE (o.k, o.k % 4) IS (i.k, n)", 50),
        ("o, i WHERE o.k = i.k AND n = 1 OR i.k = o.k AND o.k = 0", 53),
        ("c, orders WHERE name = data ->> 'by' COLLATE NOCASE", 100),
        ("c, s, o, i WHERE c.name = o.name AND o.k = i.k AND i.s = s.k", 200),
        ("o JOIN (SELECT k, sum(n) FROM i GROUP BY k) USING (k)", 50),
        ("c LEFT JOIN (o JOIN i USING (k)) USING (name)", 200),
        ("customers a JOIN (SELECT o.k FROM o JOIN i USING (k)) ON a.id = k", 80),
        ("c JOIN (SELECT o.id FROM o JOIN i ON o.id = i.n) ON id = land", 1000),
        ("i, orders, json_each(data, '$.tags') WHERE value = k", 200),
        ("i WHERE EXISTS (SELECT 1 FROM orders, json_each(data, '$.tags') WHERE value = k)", 200),
        ("o WHERE NOT EXISTS (SELECT * FROM i WHERE i.k = o.k)", 50),
        ("o WHERE k NOT IN (SELECT k FROM i)", 50),
        ("o WHERE k IN (SELECT n FROM i WHERE i.k = o.k)", 4),
        ("o WHERE (SELECT sum(n) FROM i WHERE i.k = o.k) BETWEEN 6 AND 7", 50),
        ("c WHERE (SELECT count(*) FROM i, o WHERE i.k = o.k AND o.name = c.name) = 12", 10),
        ("(SELECT o.k + 0 AS x FROM o, i WHERE x = i.k)", 200),
        ("(WITH r(k) AS (SELECT 0 UNION SELECT o.k + 1 FROM r, o USING (k)) SELECT * FROM r)", 101),
    ] {
        let shop = shop();
        let sql = format!("{TABLES} SELECT count(*) FROM {from}");
        assert_eq!(integers(&shop, &sql), [count], "{from}");
        for table in &shop.tables {
            assert!(table.loaded_blocks() <= 2, "{from}: {} is read again", table.name);
        }
    }
}

/// The query's value, and how often it evaluates `$`, a true condition that reads `columns`.
fn metered(sql: &str, columns: &str) -> (i64, usize) {
    let meter = format!("(SELECT min(data ->> 'one') FROM meter WHERE typeof({columns}) <> text)");
    let (shop, sql) = (shop(), format!("{TABLES} {}", sql.replace('$', &meter)));
    (integers(&shop, &sql)[0], shop.tables[4].loaded_blocks() / 2)
}

/// Customers and suppliers are not paired by their country before their own keys are known.
#[test]
fn a_cycle_does_not_multiply_rows() {
    for from in ["c, s, o, i", "i, s, c, o", "o, c, s, i"] {
        let keys = "c.land = s.land AND c.name = o.name AND o.k = i.k AND i.s = s.k";
        let sql = format!("SELECT count(*) FROM {from} WHERE {keys} AND $");
        assert_eq!(metered(&sql, "c.name || s.k"), (100, 100), "{from}");
    }
}

/// With few keys, a subquery still does not read a key's rows again for each outer row.
#[test]
fn frequent_keys_are_not_read_repeatedly() {
    let above_average =
        "SELECT count(*) FROM i WHERE id > (SELECT avg(b.id * $) FROM i b WHERE b.n = i.n)";
    assert_eq!(metered(above_average, "b.id"), (100, 200));
    let previous = "SELECT sum(id - (SELECT b.id FROM i b WHERE b.n = i.n AND b.id < i.id AND $ \
        ORDER BY b.id DESC LIMIT 1)) FROM i";
    assert_eq!(metered(previous, "b.id"), (4 * 196, 196));
    let listed = "SELECT count(*) FROM i WHERE k IN (SELECT k FROM i b WHERE b.n = i.n AND $)";
    assert_eq!(metered(listed, "b.id"), (200, 200));
}

/// Conditions with several ways to match find each pair once, and visit no other pairs.
#[test] // slow
fn alternative_keys_are_probed() {
    for condition in [
        "i.k = o.k OR i.s = o.k",
        "i.k = o.k AND n = 1 OR i.s = o.k OR i.s = o.k - 1 AND i.n = o.k % 4",
        "i.n = o.k % 4 AND i.id > o.id AND (i.k = o.k OR i.s = o.k)",
        "o.k IN (i.k, i.s)",
        "i.k + 0 IN (o.k + 0, o.k * 2, 7)",
        "i.k = o.k OR i.k > 48 OR o.k > 98",
        "nullif(i.s, 1) = nullif(o.k, 2) OR nullif(i.s, 1) IS NULL AND nullif(o.k, 2) IS NULL",
        "i.k IN (SELECT value FROM json_each(json_array(o.k, o.k || '', o.k * 2, NULL)))",
        "(i.k + 0, i.n + 0) = (o.k + 0, o.k % 4)",
    ] {
        let sum = "SELECT sum(1000000 + o.id * ifnull(i.id, -1))";
        for shape in [
            format!("{sum} FROM o JOIN i ON @"),
            format!("{sum} FROM o LEFT JOIN i ON @"),
            format!("SELECT sum(({sum} FROM i WHERE @)) FROM o"),
        ] {
            // The planner does not look inside CASE.
            let all_pairs = shape.replace('@', &format!("CASE WHEN {condition} THEN 1 END"));
            let sql = shape.replace('@', &format!("({condition})"));
            let run = |sql: &str| rows(&shop(), &format!("{TABLES} {sql}"));
            assert_eq!(run(&sql), run(&all_pairs), "{sql}");
            assert!(probes_by_key(&sql), "{sql}");
        }
    }
}

/// Whether the plan passes a key to a lookup, perhaps with a bound.
fn probes_by_key(sql: &str) -> bool {
    let plan = format!("{:?}", rows(&shop(), &format!("EXPLAIN QUERY PLAN {TABLES} {sql}")));
    [3, 7, 11].iter().any(|operands| plan.contains(&format!("INDEX {operands}:")))
}

/// A correlated NOT IN reads one row that equals its operand or makes the result NULL.
#[test]
fn not_in_probes_for_one_row() {
    for (sought, listed, count) in
        [("k + 10", "k", 40), ("nullif(k + 10, 59)", "k", 36), ("k + 10", "nullif(k + n, 0)", 24)]
    {
        let subquery = format!("SELECT {listed} FROM i b WHERE b.n = i.n AND $");
        let sql = format!("SELECT count(*) FROM i WHERE {sought} NOT IN ({subquery})");
        assert_eq!(metered(&sql, "b.id"), (count, 200 - count as usize), "{sql}");
    }
}

/// LIMIT stops the outer scan, and a lookup that is never probed is never built.
#[test]
fn unneeded_rows_are_not_read() {
    for (rest, blocks) in [("LIMIT 1", [2, 1]), ("WHERE n = 9", [0, 2])] {
        let shop = shop();
        rows(&shop, &format!("{TABLES} SELECT 1 FROM o JOIN i USING (k) {rest}"));
        assert_eq!([1, 2].map(|at| shop.tables[at].loaded_blocks()), blocks, "{rest}");
    }
}

/// A value that cannot be computed fails the query only if the join reads it.
#[test]
fn only_joined_rows_raise_errors() {
    let snapshot = FakeSnapshot::of(vec![
        stream("a", 2, |n| format!("'k':{n}")),
        stream("b", 4, |n| format!("'k':{n},'x':{}", if n == 3 { "'2026-01-31'" } else { "5" })),
    ]);
    let sql = "SELECT sum(x) FROM a LEFT JOIN (SELECT data ->> 'k' AS k, data ->> 'x' - 1 AS x FROM b) \
        ON k = data ->> 'k' + ?";
    assert_eq!(query(&snapshot, sql, &[Value::Int64(0)]), Ok(vec![vec![Value::Int64(8)]]));
    let error = query(&snapshot, sql, &[Value::Int64(2)]).unwrap_err();
    assert_eq!(error.code, ErrorCode::QueryExecution);
    assert!(error.detail.contains("offset 3 of the stream \"b\""), "{error}");
}

/// Copied rows keep their order and their JSON, and correlation through a WITH clause is seen.
#[test]
fn lookups_preserve_meaning() {
    for (result, expected) in [
        ("SELECT group_concat(n) FROM i WHERE i.k = o.k", "0,1,2,3"),
        ("SELECT n || '' FROM (SELECT * FROM i ORDER BY n DESC) b WHERE b.k = o.k", "3"),
        ("SELECT json_array(data -> 'tags') FROM orders WHERE data ->> 'k' = k", "[[7,-1]]"),
        ("max((SELECT 'a' FROM c WHERE name = o.name COLLATE NOCASE), 'B')", "a"),
        ("WITH v AS (SELECT o.k AS k) SELECT max(i.k) FROM i JOIN v USING (k)", "7"),
        ("WITH v AS (SELECT b.k) SELECT (SELECT * FROM v) FROM i b WHERE b.k = o.k", "7"),
        ("SELECT count(*) || '' FROM (SELECT random() & 15 AS k FROM i) JOIN s USING (k)", "200"),
    ] {
        let found = rows(&shop(), &format!("{TABLES} SELECT ({result}) FROM o LIMIT 8"));
        assert_eq!(found[7], [Value::String(expected.into())], "{result}");
    }
}

/// A row may have more fields than a function has arguments, and than a table has path columns.
#[test]
fn wide_rows_are_joined() {
    let list = |item: &dyn Fn(usize) -> String| Vec::from_iter((0..300).map(item)).join(",");
    let snapshot =
        FakeSnapshot::of(vec![stream("t", 2, |n| list(&|f| format!("'f{f}':{}", f + n)))]);
    let fields = list(&|f| format!("b.data ->> 'f{f}'"));
    let sql = format!("SELECT {fields} FROM t a JOIN t b ON a.data ->> 'f1' = b.data ->> 'f0'");
    assert_eq!(rows(&snapshot, &sql), [Vec::from_iter((1..=300).map(Value::Int64))]);
}

/// A lookup that exceeds the memory continues in a file, or fails if the query has no space there.
#[test]
fn large_lookups_use_a_temporary_file() {
    let snapshot = FakeSnapshot::of(vec![stream("t", 1_500, |n| format!("'k':{}", n * 7 % 300))]);
    let directory = tempfile::tempdir().unwrap();
    let space = TemporarySpace::new(directory.path(), 1 << 30);
    let small = QueryLimits { memory_bytes: 1 << 20, ..without_timeout() };
    let with_files = QueryLimits { temporary: Some(space.clone()), ..small.clone() };
    for select in [
        "sum(a.id * b.id + length(b.wide)) + count(*) FROM w a FULL JOIN w b ON a.k = b.k + 200",
        "sum((SELECT id + length(wide) FROM w WHERE k = a.k)) FROM w a",
        "sum((SELECT id + length(wide) FROM w WHERE k = a.k AND id < a.id ORDER BY id DESC)) FROM w a",
    ] {
        let sql = format!(
            "WITH w AS (SELECT id, data ->> 'k' AS k, zeroblob(500 + id) AS wide FROM t) SELECT {select}"
        );
        let (expected, before) = (value(&snapshot, &sql), snapshot.tables[0].loaded_blocks());
        assert_eq!(query_within(&snapshot, &sql, &[], &with_files), Ok(vec![vec![expected]]));
        assert_eq!((snapshot.tables[0].loaded_blocks() - before, space.used()), (4, 0), "{select}");
        let error = query_within(&snapshot, &sql, &[], &small).unwrap_err();
        assert_eq!(error.code, ErrorCode::LimitExceeded, "{select}");
    }
}

/// However a cycle is written, an equality on two values pairs only a few times as many rows as
/// its tables have.
#[test] // slow
fn a_supplementary_key_does_not_multiply_rows() {
    let on = "FROM a JOIN m ON m.a = a.k JOIN b ON";
    for sizes in [[300, 250, 200], [250, 300, 200], [200, 250, 300], [300, 250, 100]] {
        let table = |at: usize| {
            let fields = |n| format!("'k':{n},'cur':{}", n % 2);
            stream(["sa", "sb", "sm"][at], sizes[at], fields)
        };
        for join in [
            format!("{on} b.k = m.a AND b.cur = a.cur WHERE"),
            format!("{on} b.k = m.a WHERE b.cur = a.cur AND"),
            "FROM a, b, m WHERE b.cur = a.cur AND m.a = a.k AND b.k = m.a AND".into(),
            "FROM a JOIN b USING (cur) JOIN m ON m.a = a.k AND m.a = b.k WHERE".into(),
        ] {
            let meter = stream("meter", 2, |_| "'one':1".into());
            let snapshot = FakeSnapshot::of(vec![table(0), table(1), table(2), meter]);
            let sql = format!(
                "WITH a AS (SELECT data ->> 'k' AS k, data ->> 'cur' AS cur FROM sa), \
                 b AS (SELECT data ->> 'k' AS k, data ->> 'cur' AS cur FROM sb), \
                 m AS (SELECT data ->> 'k' AS a FROM sm) SELECT count(*) {join} \
                 (SELECT min(data ->> 'one') FROM meter WHERE typeof(a.k || b.k) <> text) = ?"
            );
            let matches = Value::Int64(sizes.into_iter().min().unwrap() as i64);
            assert_eq!(
                query(&snapshot, &sql, &[Value::Int64(1)]),
                Ok(vec![vec![matches]]),
                "{sql}"
            );
            let pairs = snapshot.tables[3].loaded_blocks() / 2;
            assert!(pairs < 2 * sizes.iter().sum::<usize>() + 256, "{pairs}: {sizes:?} {join}");
        }
    }
}

/// A run that has returned rows is not started again, which would repeat them.
#[test]
fn returned_rows_are_not_repeated() {
    let table = |name, count| stream(name, count, |n| format!("'k':{n},'cur':{}", n % 2));
    let snapshot = FakeSnapshot::of(vec![table("a", 300), table("b", 250), table("m", 200)]);
    let sql = "SELECT zeroblob(1 << 17) UNION ALL SELECT a.id FROM a JOIN b \
        ON a.data ->> 'cur' = b.data ->> 'cur' \
        JOIN m ON m.data ->> 'k' = a.data ->> 'k' AND m.data ->> 'k' = b.data ->> 'k'";
    assert_eq!(rows(&snapshot, sql).len(), 201);
}

/// Of a key's intervals, a probe reads only those from the first that can contain its value.
#[test]
fn intervals_are_searched() {
    let typed = "(SELECT id, n, CAST(id - n AS INTEGER) AS since, \
        CAST(iif(id = 190, 999, id - n + 4) AS INTEGER) AS until FROM i)";
    let sql = format!(
        "SELECT count(b.id) FROM (SELECT n, id AS x FROM i) p LEFT JOIN {typed} b \
         ON b.n = p.n AND {ONLY_NEAR} AND since <= x AND x < until"
    );
    // The interval of event 190 also contains the next two events with its key.
    assert_eq!(integers(&shop(), &format!("{TABLES} {sql}")), [202]);
}

/// Intervals without an end are searched too, and those without a start do not prevent that.
#[test]
fn open_intervals_are_searched() {
    let typed = "(SELECT id, n, CAST(nullif(id - n, 0) AS INTEGER) AS since, \
        CAST(iif(id > 3 AND id < 196, id - n + 4) AS INTEGER) AS until FROM i)";
    let sql = format!(
        "SELECT count(b.id) FROM (SELECT n, id AS x FROM i) p LEFT JOIN {typed} b \
         ON b.n = p.n AND {ONLY_NEAR} AND since <= x AND (until IS NULL OR x < until)"
    );
    assert_eq!(integers(&shop(), &format!("{TABLES} {sql}")), [196]);
}

/// A window whose ends are computed is searched from either table, with the rows of all pairs.
#[test]
fn windows_are_searched() {
    let points = "(SELECT n, CAST(nullif(id, 77) AS INTEGER) AS x FROM i) p";
    let starts = "(SELECT n, CAST(nullif(id, 5) AS INTEGER) AS at, id % 9 / 2.0 AS width FROM i) b";
    let only_near = "abs(iif(x > at + 9 OR x < at - 9, -9223372036854775807 - 1, 1))";
    for range in [
        "p.x BETWEEN b.at AND b.at + 8",
        "p.x > b.at - 4 AND b.at + 4 >= p.x",
        "p.x >= b.at AND p.x < b.at + b.width",
        "b.at BETWEEN p.x - 8 AND p.x",
        "p.x * 2 BETWEEN b.at * 2 AND b.at * 2 + 9",
    ] {
        for (outer, inner) in [(points, starts), (starts, points)] {
            let from =
                format!("SELECT count(b.n + p.n) FROM {outer} LEFT JOIN {inner} ON b.n = p.n");
            let searched = format!("{TABLES} {from} AND {only_near} AND {range}");
            let expected = integers(&shop(), &format!("{TABLES} {from} AND iif({range}, 1, 0)"));
            assert_eq!(integers(&shop(), &searched), expected, "{range} from {outer}");
            assert!(expected[0] > 100, "{range}");
        }
    }
}

/// Overflows if a join pairs a value `x` with an interval that is not near it.
const ONLY_NEAR: &str = "abs(iif(x > until OR x < since, -9223372036854775807 - 1, 1))";

/// Either limit of an interval may be open, and either table may be the one that is searched. The
/// results equal those of comparing all pairs, also for a NULL between two open limits.
#[test]
fn open_limits_are_searched_from_both_sides() {
    let points = "(SELECT n, CAST(nullif(id, 77) AS INTEGER) AS x FROM i) p";
    let intervals = "(SELECT n, CAST(iif(id > 1, id - 4) AS INTEGER) AS since, \
        CAST(iif(id BETWEEN 1 AND 196, id) AS INTEGER) AS until FROM i) b";
    for start in ["b.since <= p.x", "(b.since IS NULL OR p.x >= b.since)"] {
        for end in ["b.until > p.x", "(p.x < b.until OR b.until IS NULL)"] {
            // Each shape has a few rows whose NULL gives the search no bound.
            let guard = format!("iif(since + until IS NULL, 1, {ONLY_NEAR})");
            for (outer, inner) in [(points, intervals), (intervals, points)] {
                let count = |guard: &str, range: &str| {
                    let from = format!("{outer} LEFT JOIN {inner} ON b.n = p.n AND {guard}");
                    let sql = format!("{TABLES} SELECT count(b.n + p.n) FROM {from} AND {range}");
                    query(&shop(), &sql, &[]).map_err(|error| error.code)
                };
                let range = format!("{start} AND {end}");
                let unsorted = (["p.x", "b.since", "b.until"].iter())
                    .fold(range.clone(), |sql, name| {
                        sql.replace(name, &format!("({name} ->> '$')"))
                    });
                assert_eq!(count(&guard, &unsorted), Err(ErrorCode::QueryExecution), "{range}");
                let expected = count("1", &unsorted).unwrap();
                assert_eq!(count(&guard, &range), Ok(expected), "{range} from {outer}");
            }
        }
    }
}

/// One long interval does not make probes read the short ones after it, in memory or in a file.
#[test]
fn long_intervals_are_skipped_over() {
    let snapshot = FakeSnapshot::of(vec![stream("t", 1_500, |_| "'k':1".into())]);
    let sql = format!(
        "SELECT count(wide) FROM (SELECT id AS x, data ->> 'k' AS k FROM t) a LEFT JOIN \
         (SELECT data ->> 'k' AS k, zeroblob(4000 + id) AS wide, \
         CAST(id + 0 AS INTEGER) AS since, \
         CAST(iif(id = 0, 9999, id) AS INTEGER) AS until FROM t) b \
         ON b.k = a.k AND {ONLY_NEAR} AND since <= x AND x <= until"
    );
    let small = QueryLimits { memory_bytes: 4 << 20, ..without_timeout() };
    assert_eq!(
        query_within(&snapshot, &sql, &[], &small).unwrap_err().code,
        ErrorCode::LimitExceeded
    );
    let directory = tempfile::tempdir().unwrap();
    let temporary = Some(TemporarySpace::new(directory.path(), 1 << 30));
    for limits in [without_timeout(), QueryLimits { temporary, ..small }] {
        assert_eq!(
            query_within(&snapshot, &sql, &[], &limits),
            Ok(vec![vec![Value::Int64(2_999)]])
        );
    }
}

/// A plan says when it compares all pairs of two large tables.
#[test]
fn quadratic_plans_are_explained() {
    for (from, is_quadratic) in [
        ("o JOIN i ON i.k > o.k", true),
        ("o WHERE EXISTS (SELECT 1 FROM i WHERE i.k + o.k = 7)", true),
        ("o JOIN i ON i.k = o.k AND i.id < o.id", false),
        ("o JOIN i ON i.k = o.k AND i.n < o.k", true),
        ("o, (SELECT k, count(*) FROM i GROUP BY k) g WHERE g.k > o.k", true),
        ("o WHERE (SELECT n FROM i WHERE n = o.k AND id < o.id ORDER BY id, s LIMIT 1)", true),
        ("o, meter", false),
        ("o, (SELECT avg(k) FROM i)", false),
    ] {
        let plan =
            rows(&shop(), &format!("EXPLAIN QUERY PLAN {TABLES} SELECT count(*) FROM {from}"));
        assert_eq!(format!("{plan:?}").contains("QUADRATIC"), is_quadratic, "{from}: {plan:?}");
    }
}

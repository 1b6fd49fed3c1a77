//! Sorting, grouping and materializing: in little memory, in temporary files within their limit,
//! and within the query's timeout.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_engine::sql::{QueryLimits, TemporarySpace};
use kimberlite_wire::{DataClass, ErrorCode, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query, query_within, work_time};

const EVENTS: u64 = 20_000;
const MIB: u64 = 1 << 20;

/// 40 MB of events of three wards with unsorted notes.
fn snapshot() -> Arc<FakeSnapshot> {
    let event = |id: u64| {
        let (ward, note) = (["ICU", "ER", "SUR"][(id % 3) as usize], id * 7_919 % EVENTS);
        format!(r#"{{"ward":"{ward}","cost":{},"note":"{note:02000}"}}"#, id % 10).into_bytes()
    };
    let blocks: Vec<_> = (0..EVENTS / 100)
        .map(|block| (1_000_000_000 * block, (block * 100..(block + 1) * 100).map(event).collect()))
        .collect();
    FakeSnapshot::of(vec![FakeTable::new("log", DataClass::NonPhi, &blocks)])
}

fn limits(memory_mib: u64, temporary: Option<&Arc<TemporarySpace>>) -> QueryLimits {
    let (memory_bytes, temporary) = (memory_mib * MIB, temporary.cloned());
    // The duration depends on the machine.
    QueryLimits { memory_bytes, temporary, timeout_ms: 3_600_000, ..QueryLimits::default() }
}

fn files_in(folder: &Path) -> usize {
    std::fs::read_dir(folder).unwrap().count()
}

/// A query that exceeds its memory goes on in temporary files without a name, which disappear with
/// it: sorted events, distinct events, a join, a window function and a materialized subquery.
#[test] // slow
fn large_work_goes_to_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let space = TemporarySpace::new(folder.path(), 1 << 30);
    let snapshot = snapshot();
    let ids = |id: u64| id * 7_919 % EVENTS;
    let first = (0..EVENTS).min_by_key(|id| ids(*id)).unwrap();
    for (sql, expected) in [
        ("SELECT id FROM (SELECT id, data FROM log ORDER BY data ->> 'note', data) LIMIT 1", first),
        ("SELECT count(*) FROM (SELECT DISTINCT data FROM log)", EVENTS),
        ("SELECT count(*) FROM (SELECT max(data) FROM log GROUP BY data ->> 'ward')", 3),
        (
            "WITH b AS MATERIALIZED (SELECT data AS d FROM log) \
             SELECT count(*) FROM log a JOIN b ON b.d = a.data",
            EVENTS,
        ),
        (
            "SELECT max(n) FROM (SELECT row_number() OVER (PARTITION BY data ->> 'ward' \
             ORDER BY data) AS n, lag(data) OVER (ORDER BY id DESC) FROM log)",
            6_667,
        ),
    ] {
        let rows = query_within(&snapshot, sql, &[], &limits(16, Some(&space)));
        let rows = rows.unwrap_or_else(|error| panic!("{sql}: {error}"));
        assert_eq!(rows, [[Value::Int64(expected as i64)]], "{sql}");
        assert_eq!((files_in(folder.path()), space.used()), (0, 0), "{sql}");
    }
}

/// The right side of an IN by value moves to a file, and still compares by value and knows NULL.
#[test] // slow
fn large_sets_go_to_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let (space, snapshot) =
        (TemporarySpace::new(directory.path(), 1 << 30), FakeSnapshot::of(vec![]));
    // The set has the even numbers below 12,000 as long strings, in no order and partly twice.
    let tables = "WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 7000), \
        s(x, i) AS (SELECT printf('%-400d', i * 7919 % 6000 * 2), i FROM n)";
    for (test, expected) in [
        ("i IN (SELECT x FROM s)", [3500, 7000]),
        ("nullif(i, 2) IN (SELECT x FROM s)", [3499, 6999]),
        ("i IN (SELECT NULL UNION ALL SELECT x FROM s)", [3500, 3500]),
        ("(i, 1) IN (SELECT x, iif(x + 0, 1, NULL) FROM s)", [3499, 6999]),
    ] {
        let sql = format!(
            "{tables}, r(found) AS MATERIALIZED (SELECT {test} FROM n) \
             SELECT sum(found), count(found) FROM r"
        );
        let run = |space| query_within(&snapshot, &sql, &[], &limits(2, space));
        assert_eq!(run(Some(&space)).unwrap(), [expected.map(Value::Int64)], "{test}");
        assert_eq!(run(None).unwrap_err().code, ErrorCode::LimitExceeded);
        assert_eq!(space.used(), 0);
    }
}

/// A query that exceeds the limit of temporary files fails with the limit and its option, and
/// leaves no file.
#[test]
fn temporary_files_are_bounded() {
    let folder = tempfile::tempdir().unwrap();
    let space = TemporarySpace::new(folder.path(), 10 * MIB);
    let snapshot = snapshot();
    for sql in [
        "SELECT id, data FROM log ORDER BY data",
        "SELECT count(*) FROM (SELECT DISTINCT data FROM log)",
    ] {
        let error = query_within(&snapshot, sql, &[], &limits(16, Some(&space))).unwrap_err();
        assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 10 * MIB), "{error}");
        assert!(error.detail.contains("query_temporary_bytes"), "{error}");
        assert_eq!((files_in(folder.path()), space.used()), (0, 0));
    }
    assert_eq!(query(&snapshot, "SELECT 1", &[]), Ok(vec![vec![Value::Int64(1)]]));
}

/// If the folder accepts no file, the query uses its memory alone.
#[test] // slow
fn without_a_folder_queries_use_memory() {
    let space = TemporarySpace::new("/nowhere/to/be/found", 1 << 30);
    let sql = "SELECT count(*) FROM (SELECT DISTINCT data FROM log)";
    let snapshot = snapshot();
    let error = query_within(&snapshot, sql, &[], &limits(16, Some(&space))).unwrap_err();
    assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 16 * MIB), "{error}");
    let rows = query_within(&snapshot, sql, &[], &limits(512, Some(&space))).unwrap();
    assert_eq!(rows, [[Value::Int64(EVENTS as i64)]]);
}

/// The timeout also ends a query that sorts on the disk.
#[test]
fn sorting_ends_in_time() {
    let folder = tempfile::tempdir().unwrap();
    let space = TemporarySpace::new(folder.path(), 1 << 30);
    let limits = QueryLimits { timeout_ms: 100, ..limits(16, Some(&space)) };
    let sql = "SELECT a.id, a.data FROM log a, log b ORDER BY a.data, b.id";
    let snapshot = snapshot();
    let started = work_time();
    let error = query_within(&snapshot, sql, &[], &limits).unwrap_err();
    assert_eq!(error.code, ErrorCode::Timeout, "{error}");
    let worked = work_time() - started;
    assert!(worked < Duration::from_secs(10), "{worked:?}");
    assert_eq!((files_in(folder.path()), space.used()), (0, 0));
}

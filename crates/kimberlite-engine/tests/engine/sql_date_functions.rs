//! The date functions, compared with those of plain SQLite.

use kimberlite_wire::Value;
use rusqlite::types::ValueRef;

use crate::sql_support::{FakeSnapshot, rows};
use crate::support::rounds;

/// Calls in which `@` stands for the time. Some are computed directly, others by SQLite.
const CALLS: [&str; 17] = [
    "date(@)",
    "time(@)",
    "datetime(@)",
    "unixepoch(@)",
    "julianday(@)",
    "strftime('%Y-%m-%dT%H:%M:%fZ', @)",
    "strftime('%F %T %R %S 100%% é', @)",
    "strftime('%j %u %w %U %W %G-W%V', @)",
    "strftime('%s', @)",
    "strftime('%e %I %p %J', @)",
    "strftime('%F %F %F %F %F %F', @)",
    "strftime('%Y%', @)",
    "strftime('', @)",
    "strftime(NULL, @)",
    "strftime('%Y' || char(0) || '%m', @)",
    "datetime(@, 'subsec')",
    "date(@, 'start of month', '+1 day')",
];

/// Asserts that each of `ours` means what `theirs` means to SQLite, for every `x` of `source`.
fn compare(source: &str, ours: &[&str], theirs: &str) {
    let count = rounds(400, 40_000);
    let statement = |time: &str| {
        format!(
            "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT {count}), \
             t(x) AS ({source}) SELECT x, {} FROM t",
            CALLS.join(", ").replace('@', time)
        )
    };
    // The engine must start SQLite, so that it can install its allocator.
    let snapshot = FakeSnapshot::of(Vec::new());
    let results: Vec<_> = ours.iter().map(|time| rows(&snapshot, &statement(time))).collect();
    let expected = sqlite_rows(&statement(theirs));
    for (time, result) in ours.iter().zip(results) {
        assert_eq!(result.len(), expected.len());
        for (row, expected) in result.iter().zip(&expected) {
            assert_eq!(row, expected, "{time}");
        }
    }
}

fn sqlite_rows(sql: &str) -> Vec<Vec<Value>> {
    let sqlite = rusqlite::Connection::open_in_memory().unwrap();
    let mut statement = sqlite.prepare(sql).unwrap();
    let rows = statement.query_map([], |row| {
        let cells = (0..=CALLS.len()).map(|at| match row.get_ref_unwrap(at) {
            ValueRef::Null => Value::Null,
            ValueRef::Integer(value) => Value::Int64(value),
            ValueRef::Real(value) => Value::Float64(value),
            text => Value::String(text.as_str().unwrap().to_string()),
        });
        Ok(cells.collect())
    });
    rows.unwrap().map(Result::unwrap).collect()
}

/// Unix seconds match across and beyond SQLite's range, around New Year, and where reals round.
#[test]
fn seconds_match_sqlite() {
    for source in [
        // Smaller numbers are Julian days, which the next test covers.
        "SELECT i * 290453297813 % 470000000000 - 213000000000 AS s FROM n WHERE abs(s) > 5373484",
        "SELECT 946252800 + i / 12 * 31556952 + i % 12 * 86400 FROM n",
        "SELECT 951782399.998 + i * 0.00001 FROM n",
        "SELECT -86400000.002 + i * 0.00001 FROM n",
        "VALUES (253402300799), (253402300799.9994), (253402300799.9996), (253402300800), \
         (-62135596800), (-62135596801), (-62167219201), (-210866760000), (-210866760000.0004), \
         (999999999), (4294967296), (5373484.5), (9e999), (-9e999), (NULL)",
    ] {
        compare(source, &["x, 'UnixEpoch'", "kimberlite_moment(x, 1)"], "x, 'unixepoch'");
        let certain = format!("WITH s(x) AS ({source}) SELECT x FROM s WHERE abs(x) < 1e10");
        compare(&certain, &["x"], "x, 'unixepoch'");
    }
}

/// Small numbers are Julian days, unless they are marked as Unix time.
#[test]
fn small_numbers_match_sqlite() {
    for source in [
        "SELECT i * 6641987 % 10746968 - 5373484.0 FROM n",
        "SELECT 1721426 + i * 6641987 % 3652058 FROM n",
        "SELECT i * 33209951237 % 53734845000 / 1e4 FROM n",
        "SELECT (i - 200) * 0.00001 FROM n",
    ] {
        compare(source, &["x"], "x");
        compare(source, &["x, 'unixepoch'", "kimberlite_moment(x, 1)"], "x, 'unixepoch'");
    }
}

/// Strings that SQLite understands keep their meaning, including rounding and modifiers.
#[test]
fn strings_match_sqlite() {
    let source = "SELECT column1 || value \
        FROM (VALUES ('1969-12-31 23:59:59.9996'), \
        ('2026-01-31T00:30:00.12361'), ('0000-01-01 00:00'), ('10:30'), \
        ('9999-12-31 23:00')), json_each('[\"\", \"Z\", \"+05:30\"]') \
        UNION ALL SELECT '2026-01-31'";
    for time in ["x", "x, 'utc'", "x, '+1 month', 'floor'", "x, 'start of day'"] {
        compare(source, &[time], time);
    }
}

/// Nanoseconds stay within their millisecond, so the last instant of a day is in that day.
#[test]
fn nanoseconds_never_round_up() {
    let truncated = "(x / 1000000 - (x % 1000000 < 0)) / 1e3, 'unixepoch'";
    let before = |midnight: &str| format!("SELECT {midnight}000000000 - i * i * i FROM n");
    let moment = "kimberlite_moment(x, 1e9)";
    let extremes = format!("VALUES ({}), ({})", i64::MIN, i64::MAX);
    for source in [before("1798761600"), before("-864000000"), extremes] {
        compare(&source, &["x", "x, 'unixepoch'", moment], truncated);
    }
    for source in [before("0"), before("86400"), before("8640000")] {
        compare(&source, &[moment], truncated);
    }
    compare("SELECT 1798761599900 + i FROM n", &["x * 1e6"], "x / 1e3, 'unixepoch'");
    let sql = "SELECT datetime(1798761599999900000), datetime(1798761599999900000.0)";
    let last = Value::String("2026-12-31 23:59:59".to_string());
    assert_eq!(rows(&FakeSnapshot::of(Vec::new()), sql), [[last.clone(), last]]);
}

//! A time finds the event that it was taken from, in whatever form programs hold it. A form whose
//! meaning is not certain fails, instead of finding everything or nothing.

use std::sync::Arc;

use kimberlite_wire::{DataClass, ErrorCode, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query, value};

/// 2026-12-21T17:12:50Z in nanoseconds.
const EVENING: u64 = 1_797_873_170_000_000_000;

/// Four events of one evening; the second and third are in the same millisecond.
fn evening() -> Arc<FakeSnapshot> {
    let times = [900_000_000, 1_264_123_789, 1_264_700_000, 2_000_000_000];
    let blocks = times.map(|time| (EVENING + time, vec![b"{}".to_vec()]));
    FakeSnapshot::of(vec![FakeTable::new("t", DataClass::NonPhi, &blocks)])
}

fn text(text: &str) -> Value {
    Value::String(text.to_string())
}

/// The ids of the events for which a condition holds.
fn ids(condition: &str, params: &[Value]) -> Value {
    let sql = format!("SELECT coalesce(group_concat(id), '') FROM t WHERE {condition}");
    let mut rows = query(&evening(), &sql, params).unwrap_or_else(|e| panic!("{sql}: {e}"));
    rows.remove(0).remove(0)
}

/// A time in milliseconds or microseconds means that whole unit, for every operator and on either
/// side, as a literal and as a parameter.
#[test]
fn a_fraction_means_its_whole_unit() {
    let (ms, us) = ("2026-12-21T17:12:51.264Z", "2026-12-21T17:12:51.264123Z");
    for (operator, by_ms, by_us) in [
        ("<", "0", "0"),
        ("<=", "0,1,2", "0,1"),
        (">", "3", "2,3"),
        (">=", "1,2,3", "1,2,3"),
        ("=", "1,2", "1"),
        ("<>", "0,3", "0,2,3"),
        ("IS", "1,2", "1"),
        ("IS NOT", "0,3", "0,2,3"),
    ] {
        let mirrored = match operator {
            "<" => ">",
            "<=" => ">=",
            ">" => "<",
            ">=" => "<=",
            other => other,
        };
        for (time, wanted) in [(ms, by_ms), (us, by_us)] {
            for column in ["timestamp", "timestamp_ns", "t.timestamp"] {
                let param = [text(time)];
                for (condition, params) in [
                    (format!("{column} {operator} '{time}'"), &[][..]),
                    (format!("{column} {operator} ?"), &param),
                    (format!("{column} {operator} (?) AND ?1 <> ''"), &param),
                    (format!("? {mirrored} {column}"), &param),
                ] {
                    assert_eq!(ids(&condition, params), text(wanted), "{condition} {time}");
                }
            }
        }
    }
    // .NET counts 100 ns and writes nine digits; with all nine, a time is exact.
    for (time, wanted) in [("264123700", "0,1"), ("264123788", "0"), ("264123789", "0,1")] {
        let time = text(&format!("2026-12-21T17:12:51.{time}Z"));
        assert_eq!(ids("timestamp <= ?", &[time]), text(wanted));
    }
    for (condition, wanted) in [
        ("timestamp_ns IN (?, '2026-12-21T17:12:50.9Z')", "0,1,2"),
        ("(timestamp, id) > (?, 1)", "2,3"),
        ("timestamp BETWEEN ? AND ?1", "1,2"),
        ("id > 0 AND timestamp = ? AND id < 2", "1"),
        ("(timestamp = ?) = 0 AND id < 9", "0,3"),
        ("timestamp = ? = 0", "0,3"),
        ("(id, timestamp) = (1, ?)", "1"),
        ("timestamp NOT BETWEEN ? AND ?1", "0,3"),
    ] {
        assert_eq!(ids(condition, &[text(ms)]), text(wanted), "{condition}");
    }
}

/// Each end of a range counts, whatever the form of the other one.
#[test]
fn ends_of_a_range_may_have_different_forms() {
    for (condition, wanted) in [
        ("timestamp BETWEEN '2026-12-21 17:12:51' AND '2026-12-21 17:12:51.264'", "1,2"),
        ("t.timestamp BETWEEN '2026-12-21 17:12:51.264' AND '2026-12-21 17:12:51'", "1,2"),
        ("timestamp BETWEEN 1797873171 AND '2026-12-21 17:12:51.264123' AND id < 9", "1"),
        ("timestamp NOT BETWEEN 1797873171 AND '2026-12-21 17:12:51.264'", "0,3"),
        ("timestamp BETWEEN '2026-12-22' AND '2026-12-22 10:00:00.5'", ""),
    ] {
        assert_eq!(ids(condition, &[]), text(wanted), "{condition}");
    }
}

/// What `date`, `time` and `datetime` return compares with every form of a time that is certain.
#[test]
fn formatted_times_compare_with_other_forms() {
    for (condition, wanted) in [
        ("date(timestamp) = '20261221'", "0,1,2,3"),
        ("date(timestamp) IN ('20261221', '2026-12-20')", "0,1,2,3"),
        ("date(timestamp) = '2026-12-21T17:12:51.264Z'", "0,1,2,3"),
        ("date(timestamp) <= '2026-12-21T03:00:00+02:00'", "0,1,2,3"),
        ("date(timestamp) = '2026-12-21T00:00+09:00'", "0,1,2,3"),
        ("date(timestamp) > '2026-12-21T00:00+09:00'", ""),
        ("date(timestamp) < '2026-12-22T00:00:00.000000Z'", "0,1,2,3"),
        ("date(timestamp) BETWEEN '2026-12' AND '2026-12-31'", "0,1,2,3"),
        ("date(timestamp) BETWEEN '2026-02-01' AND '2026-02-31'", ""),
        ("date(timestamp) > ''", "0,1,2,3"),
        ("datetime(timestamp) <= '2026-12-21 17:12:51 UTC'", "0,1,2"),
        ("datetime(timestamp) > '20261221'", "0,1,2,3"),
        ("time(timestamp) > '8:00'", "0,1,2,3"),
        ("time(timestamp) < '9:30'", ""),
        ("time(timestamp) BETWEEN '17:12:51' AND '24:00'", "1,2,3"),
        ("time(timestamp) >= '17'", "0,1,2,3"),
    ] {
        assert_eq!(ids(condition, &[]), text(wanted), "{condition}");
    }
}

/// Forms that could only find everything or nothing fail and show the right one.
#[test]
fn uncertain_forms_are_refused() {
    for (condition, shown) in [
        ("date(timestamp) = '21.12.2026'", "2026-01-31"),
        ("date(timestamp) = '12/21/2026'", "2026-01-31"),
        ("date(timestamp) = '2026-02-31'", "2026-01-31"),
        ("date(timestamp) IN ('2026-12-21', 'today')", "2026-01-31"),
        ("date(timestamp) > '202612'", "2026-01-31"),
        ("date(timestamp) = 20261221", "2026-01-31"),
        ("date(timestamp) < '2026-12-21T17:12:51Z'", "timestamp itself"),
        ("datetime(timestamp) = '2026-12-21'", "2026-01-31"),
        ("datetime(timestamp) < '21.12.2026 17:00'", "2026-01-31 12:00:00"),
        ("time(timestamp) > '8'", "08:00"),
        ("time(timestamp) > 8", "08:00"),
        ("time(timestamp) > '8:00 PM'", "08:00"),
        ("timestamp > time('now')", "2026-01-31"),
        ("timestamp > date('now') + 7", "'-7 days'"),
        ("timestamp < date('now') - 7", "'-7 days'"),
        ("timestamp < (CURRENT_TIMESTAMP - 7)", "'-7 days'"),
        ("date(timestamp) >= date('now') - 7", "'-7 days'"),
        ("timestamp BETWEEN '2026-12-21' - 7 AND '2026-12-21'", "'-7 days'"),
        ("timestamp > 1797268371000", "1000"),
        ("timestamp > '1797268371000'", "1000"),
        ("timestamp > 1797268371000 - 86400000", "1000"),
        ("timestamp BETWEEN 0 AND 1797268371000000000", "1000"),
        ("max(timestamp, 0) > 1797268371000", "1000"),
        ("timestamp > '20261221171251'", "2026-01-01"),
        ("timestamp > 20990101", "2026-01-01"),
        ("t.timestamp < (2099)", "2026-01-01"),
        ("timestamp_ns > 202612", "2026-01-01"),
        ("timestamp_ns > 1797959571", "compare timestamp"),
        ("timestamp_ns BETWEEN 1797959571000 AND 1797873171264123789", "compare timestamp"),
        ("timestamp_ns > unixepoch('now', '+1 day')", "nanoseconds with nanoseconds"),
        ("timestamp < timestamp_ns", "nanoseconds with nanoseconds"),
        ("timestamp > julianday('now')", "'-7 days'"),
        ("julianday(timestamp) < '2026-12-21'", "timestamp itself"),
        ("unixepoch(timestamp) < 'yesterday'", "2026-01-31"),
        ("substr(timestamp, 1, 10) = '2026-12-21'", "timestamp itself"),
        ("timestamp BETWEEN '2026-12-21' AND '2026-12-21'", "date(timestamp)"),
        ("timestamp > 1e12", "1000"),
        ("data -> '$.name' = 'a'", "->>"),
        ("data -> 'name' IN ('a', 'b')", "->>"),
        ("timestamp > datetime('now', '-7 days ago')", "'-7 days'"),
        ("date(timestamp, 'CET') = date('now')", "'localtime'"),
        ("CAST(timestamp AS TEXT) > '2026-01-01'", "timestamp itself"),
    ] {
        let sql = format!("SELECT count(*) FROM t WHERE {condition}");
        let error = query(&evening(), &sql, &[]).expect_err(&sql);
        assert_eq!(error.code, ErrorCode::QuerySyntax, "{sql}: {error}");
        assert!(error.detail.contains(shown), "{sql}: {error}");
    }
    for param in [
        Value::Int64(1_797_268_371_000),
        Value::Float64(1_797_268_371_000.5),
        text("1797268371000"),
        text("12/21/2026"),
        Value::Int64(20_261_221),
    ] {
        let sql = "SELECT count(*) FROM t WHERE timestamp > ?";
        let error = query(&evening(), sql, std::slice::from_ref(&param)).expect_err(sql);
        assert_eq!((error.code, error.value), (ErrorCode::InvalidArgument, 1), "{error}");
        assert!(!error.detail.contains("179") && !error.detail.contains("21/"), "{error}");
    }
}

/// A time in an event compares with a time as such, whatever the form of either.
#[test]
fn times_in_events_compare_with_times() {
    let times = [
        r#""2026-01-05T09:00:00Z""#,
        r#""2026-01-05T09:00:00+00:00""#,
        r#""2026-01-05T09:00:00.000Z""#,
        r#""2026-01-05 10:00:00+01:00""#,
        "1767603600",
        "1767603600000",
        "1767603600.0",
        r#""2026-01-05T09:00:00.001Z""#,
    ];
    let events = times.map(|at| (EVENING, vec![format!(r#"{{"at":{at}}}"#).into_bytes()]));
    let snapshot = FakeSnapshot::of(vec![FakeTable::new("t", DataClass::NonPhi, &events)]);
    let same = "0,1,2,3,4,5,6";
    for (condition, wanted) in [
        ("data ->> 'at' = ?", same),
        ("? = data ->> '$.at'", same),
        ("data ->> 'at' IS ?", same),
        ("data ->> 'at' <= ?", same),
        ("data ->> 'at' > ?", "7"),
        ("data ->> 'at' < ?", ""),
        ("data ->> 'at' BETWEEN ? AND '2026-01-05 09:00:00'", same),
        ("unixepoch(data ->> 'at') = ? AND id < 4", "0,1,2,3"),
    ] {
        for time in ["2026-01-05T09:00:00.000000Z", "2026-01-05 11:00+02:00"] {
            let sql = format!("SELECT coalesce(group_concat(id), '') FROM t WHERE {condition}");
            let found =
                query(&snapshot, &sql, &[text(time)]).map(|mut rows| rows.remove(0).remove(0));
            assert_eq!(found, Ok(text(wanted)), "{condition} {time}");
        }
    }
}

/// Numbers of other units remain possible: the end of all time, and calculations with units.
#[test]
fn large_numbers_keep_their_meaning() {
    for (condition, wanted) in [
        ("timestamp < 9223372036854775807", "0,1,2,3"),
        ("timestamp < 9007199254740991", "0,1,2,3"),
        ("timestamp < 253402300799", "0,1,2,3"),
        ("timestamp * 1000 >= 1797873171000", "1,2,3"),
        ("timestamp >= 1797873171000 / 1000", "1,2,3"),
        ("timestamp_ns > 1797873171264123789", "2,3"),
        ("timestamp_ns / 1000000000 = timestamp", "0,1,2,3"),
        ("timestamp_ns - 1797873170900000000 < 1100000000", "0,1,2"),
        ("timestamp > 0 AND timestamp_ns > 1000000", "0,1,2,3"),
        ("timestamp - 1797873170 >= 1 AND timestamp > 2026 * 1", "1,2,3"),
        ("unixepoch(timestamp_ns) = timestamp", "0,1,2,3"),
        (
            "datetime(timestamp_ns, 'unixepoch', '+1 hour') = datetime(timestamp, '+1 hour')",
            "0,1,2,3",
        ),
        ("datetime(timestamp, 'utc') = datetime(timestamp)", "0,1,2,3"),
        ("unixepoch(timestamp) > '2026-12-21 17:12:50'", "1,2,3"),
        ("julianday(timestamp) > julianday('2026-12-21')", "0,1,2,3"),
        (
            "timestamp >= (SELECT min(timestamp) FROM t WHERE timestamp_ns > 1797873171264123789)",
            "1,2,3",
        ),
    ] {
        assert_eq!(ids(condition, &[]), text(wanted), "{condition}");
    }
    let sql =
        "SELECT count(*) FROM (SELECT timestamp * 1000 AS ms FROM t) WHERE ms > 1797873171000";
    assert_eq!(value(&evening(), sql), Value::Int64(1));
}

/// A result may be named like a column; conditions still mean the column. With another name it is
/// compared as what it is.
#[test]
fn results_may_have_any_name() {
    for condition in ["timestamp > '2026-12-21'", "timestamp >= '2026-12-21T17:12:50.9Z'"] {
        for rest in ["", " AND id IN (SELECT id FROM t)"] {
            let sql = format!(
                "SELECT datetime(timestamp) AS timestamp, upper(text) AS data FROM t \
                 WHERE {condition} AND data = '{{}}'{rest}"
            );
            assert_eq!(query(&evening(), &sql, &[]).map(|rows| rows.len()), Ok(4), "{sql}");
        }
    }
    for (sql, wanted) in [
        (
            "SELECT count(*), datetime(created) AS created FROM _streams \
             WHERE created < '2026-01-01'",
            1,
        ),
        ("SELECT count(*), date(timestamp) AS day FROM t GROUP BY day HAVING day = '20261221'", 4),
        ("SELECT count(*), data ->> '$.created' AS created FROM t WHERE created IS NULL", 4),
        (
            "SELECT count(*), (SELECT 1 FROM t) AS one, min(datetime(timestamp)) AS timestamp \
             FROM t WHERE timestamp > '2026-12-21'",
            4,
        ),
        (
            "SELECT count(*) FROM t WHERE timestamp > '2026-12-21T17:12:51.264Z' \
             AND id IN (SELECT id FROM t)",
            1,
        ),
    ] {
        let row = query(&evening(), sql, &[]).map(|mut rows| rows.remove(0).remove(0));
        assert_eq!(row, Ok(Value::Int64(wanted)), "{sql}");
    }
    let sql = "SELECT date(timestamp) AS day FROM t GROUP BY day HAVING day = '21.12.2026'";
    assert!(query(&evening(), sql, &[]).is_err_and(|error| error.detail.contains("2026-01-31")));
}

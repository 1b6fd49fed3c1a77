//! SQL queries: the position or time that they see, limits, streamed results and permissions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_engine::{Clock, Engine, EngineOptions};
use kimberlite_wire::*;

use crate::support::*;

/// Every stream is a table of its events, `_streams` lists them, and parameters are bound.
#[test]
fn streams_are_tables() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("Events");
    writer.append(stream, &[br#"{"kind":"a"}"#, br#"{"kind":"b"}"#]).unwrap();
    writer.append(stream, &[br#"{"kind":"a"}"#]).unwrap();
    assert_eq!(writer.count("SELECT count(*) FROM events"), 3);
    assert_eq!(writer.count("SELECT count(*) FROM events WHERE data ->> 'kind' = 'a'"), 2);
    assert_eq!(writer.count("SELECT sum(id) FROM \"EVENTS\""), 3);
    let rows = writer.query("SELECT name FROM _streams").unwrap();
    assert_eq!(rows, [[Value::String("Events".to_string())]]);
    let request = QueryRequest {
        sql: "SELECT id FROM events WHERE id > ?1".to_string(),
        params: vec![Value::Int64(1)],
        ..Default::default()
    };
    let response = writer.call(Request::Query(request)).unwrap();
    let Response::Query(body) = &response.body else { panic!("a query") };
    assert_eq!(body.columns[0].name, "id");
    assert_eq!(body.position, engine.position());
}

/// A query of the past sees all streams as of one position, without later events or later streams.
#[test]
fn queries_of_the_past_see_one_position() {
    let engine = memory();
    let writer = writer(&engine);
    let (a, b) = (writer.stream("a"), writer.stream("b"));
    let mut positions = vec![(engine.position(), 0, 0)];
    for number in 1..=20i64 {
        writer.append(a, &[b"x"]).unwrap();
        let done = writer.append(b, &[b"y", b"z"]).unwrap();
        positions.push((done.position, number, 2 * number));
    }
    let late = writer.create_stream("late", DataClass::NonPhi).unwrap();
    let sql = "SELECT (SELECT count(*) FROM a), (SELECT max(id) + 1 FROM b)";
    for (position, in_a, in_b) in positions {
        let rows = writer.query_at(sql, AtKind::Position, position).unwrap();
        let in_b = if in_b == 0 { Value::Null } else { Value::Int64(in_b) };
        assert_eq!(rows.rows, [[Value::Int64(in_a), in_b]]);
        assert_eq!(rows.body.position, position);
        let early = writer.query_at("SELECT * FROM late", AtKind::Position, position).unwrap_err();
        assert_eq!(early.code, ErrorCode::QuerySyntax);
        let created = format!("created at position {}, 20", late.position);
        let reason = format!("\"late\" did not exist yet at position {position}");
        assert!(early.detail.contains(&reason) && early.detail.contains(&created), "{early}");
        let sql = "SELECT next_offset FROM _streams WHERE name = 'a'";
        let rows = writer.query_at(sql, AtKind::Position, position).unwrap();
        assert_eq!(rows.rows, [[Value::Int64(in_a)]]);
    }
    writer.query_at("SELECT * FROM late", AtKind::Position, late.position).unwrap();
    let nothing = writer.query_at("SELECT count(*) FROM _streams", AtKind::Position, 0).unwrap();
    assert_eq!(nothing.rows, [[Value::Int64(0)]]);
    let above = writer.query_at("SELECT 1", AtKind::Position, engine.position() + 1).unwrap_err();
    assert_eq!((above.code, above.value), (ErrorCode::InvalidArgument, engine.position()));
    assert_eq!(code(engine_kind(&writer, 3)), ErrorCode::InvalidArgument);
}

fn engine_kind(writer: &Client, at_kind: u8) -> Result<(), Error> {
    let request = QueryRequest { sql: "SELECT 1".to_string(), at_kind, ..Default::default() };
    writer.call(Request::Query(request)).map(|_| ())
}

fn with_clock() -> (Engine, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock(AtomicU64::new(1_000)));
    (open(EngineOptions { clock: clock.clone(), ..small() }), clock)
}

/// A query as of a time sees what was committed until then, gets the same result when repeated
/// later, and cannot see the future.
#[test]
fn queries_as_of_a_time() {
    let (engine, clock) = with_clock();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    for time in [2_000, 3_000, 3_000, 4_000] {
        clock.0.store(time, Ordering::SeqCst);
        assert_eq!(writer.append(stream, &[b"x"]).unwrap().timestamp_ns, time);
    }
    let count_at = |time| -> Result<i64, Error> {
        let rows = writer.query_at("SELECT count(*) FROM events", AtKind::Timestamp, time)?;
        match rows.rows[0][0] {
            Value::Int64(count) => Ok(count),
            _ => panic!("not a count"),
        }
    };
    let expected = [(1_999, 0), (2_000, 1), (2_999, 1), (3_000, 3), (3_999, 3), (4_000, 4)];
    for (time, count) in expected {
        assert_eq!(count_at(time).unwrap(), count, "at {time}");
    }
    // The result for 4,000 is final: an append at that clock time gets a later timestamp.
    let later = writer.append(stream, &[b"x"]).unwrap();
    assert!(later.timestamp_ns > 4_000);
    for (time, count) in expected {
        assert_eq!(count_at(time).unwrap(), count, "at {time}, again");
    }
    clock.0.store(9_000, Ordering::SeqCst);
    assert_eq!(count_at(9_000).unwrap(), 5);
    let future = count_at(3_600_000_000_000).unwrap_err();
    assert_eq!(future.code, ErrorCode::InvalidArgument);
    assert!(future.value >= 9_000 && future.value < 10_000);
    let expected = ["1970-01-01T01:00:00Z", "the database's clock", "1970-01-01T00:00:00.000009"];
    assert!(expected.iter().all(|words| future.detail.contains(words)), "{future}");
}

/// A query as of a time slightly ahead, from a fast clock or one rounded up to milliseconds, waits
/// for it. Its result is final as well.
#[test]
fn a_time_slightly_ahead_is_awaited() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    let sql = "SELECT count(*) FROM events";
    for (number, ahead_ns) in [(1, 0), (3, 999_999), (5, 300_000_000)] {
        let at = writer.append(stream, &[b"x"]).unwrap().timestamp_ns + ahead_ns;
        let then = writer.query_at(sql, AtKind::Timestamp, at).unwrap();
        assert_eq!(then.rows, [[Value::Int64(number)]]);
        // The time has passed, so that no event can get it any more.
        assert!(writer.append(stream, &[b"later"]).is_ok_and(|done| done.timestamp_ns > at));
        let again = writer.query_at(sql, AtKind::Timestamp, at).unwrap();
        assert_eq!((again.rows, again.body.position), (then.rows, then.body.position));
    }
}

/// A query whose timeout is shorter than the wait for its time is rejected.
#[test]
fn a_time_beyond_the_timeout_is_rejected() {
    let (engine, _clock) = with_clock();
    let request = Request::Query(QueryRequest {
        sql: "SELECT 1".to_string(),
        at_kind: AtKind::Timestamp.number(),
        at: 5_000_000_000,
        ..Default::default()
    });
    let soon = Some(Duration::from_secs(1));
    let refused = block_on(engine.execute(
        &writer(&engine).caller,
        request.into(),
        Bytes::new(),
        soon,
        false,
    ));
    assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidArgument);
}

/// A query as of a time before the stream's creation fails with both times and not as a syntax
/// error.
#[test]
fn a_time_before_the_stream() {
    let engine = memory();
    let writer = writer(&engine);
    writer.stream("visits");
    let sql = "SELECT count(*) FROM visits";
    let early = writer.query_at(sql, AtKind::Timestamp, 978_307_200_000_000_000).unwrap_err();
    assert_eq!(early.code, ErrorCode::StreamNotFound);
    let reason = "\"visits\" did not exist yet at 2001-01-01T00:00:00Z: it was created at 20";
    assert!(early.detail.contains(reason), "{early}");
    let sql = "SELECT count(*) FROM nowhere";
    let unknown = writer.query_at(sql, AtKind::Timestamp, 978_307_200_000_000_000);
    assert_eq!(code(unknown), ErrorCode::QuerySyntax);
}

/// Timestamps never decrease although the wall clock does.
#[test]
fn timestamps_never_decrease() {
    let (engine, clock) = with_clock();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    clock.0.store(5_000, Ordering::SeqCst);
    writer.append(stream, &[b"x"]).unwrap();
    clock.0.store(10, Ordering::SeqCst);
    assert_eq!(writer.append(stream, &[b"y"]).unwrap().timestamp_ns, 5_001);
}

/// If the wall clock jumps ahead of the monotonic clock, writes stop until the operator confirms
/// the time. Reads go on.
#[test]
fn a_clock_that_jumps_ahead_stops_writes() {
    #[derive(Debug)]
    struct Jumping(AtomicU64);
    impl Clock for Jumping {
        fn wall_ns(&self) -> u64 {
            self.0.load(Ordering::SeqCst)
        }
        fn monotonic_ns(&self) -> u64 {
            0
        }
    }
    let clock = Arc::new(Jumping(AtomicU64::new(0)));
    let engine = open(EngineOptions { clock: clock.clone(), ..small() });
    let writer = writer(&engine);
    let stream = writer.stream("events");
    writer.append(stream, &[b"x"]).unwrap();
    clock.0.store(2 * 3_600 * 1_000_000_000, Ordering::SeqCst);
    let stopped = writer.append(stream, &[b"y"]).unwrap_err();
    assert_eq!(stopped.code, ErrorCode::Internal);
    assert!(stopped.detail.contains("clock"), "{stopped}");
    assert_eq!(writer.data(stream), [b"x"]);
    engine.confirm_clock();
    writer.append(stream, &[b"y"]).unwrap();
}

/// Results are streamed: one far larger than the buffer arrives completely at the reader's pace,
/// and dropping the reader stops the query.
#[test]
fn results_are_streamed() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    let list: Vec<Vec<u8>> = (0..20_000u32).map(|n| n.to_le_bytes().repeat(50)).collect();
    for part in list.chunks(5_000) {
        writer.append_with(stream, ANY, &events(part), NO_KEY).unwrap();
    }
    let rows = writer.query("SELECT id, data FROM events").unwrap();
    assert_eq!(rows.len(), list.len());
    assert!(
        (0i64..)
            .zip(&rows)
            .zip(&list)
            .all(|((id, row), data)| { *row == [Value::Int64(id), Value::Bytes(data.clone())] })
    );
    for _ in 0..5 {
        let sql = "SELECT e.data FROM events e, events f".to_string();
        let request = QueryRequest { sql, ..Default::default() };
        let mut response = writer.call(Request::Query(request)).unwrap();
        let payload = response.payload.as_mut().unwrap();
        assert!(next_chunk(&mut **payload, 1000).unwrap().is_ok());
    }
    // Their threads are free again.
    assert_eq!(writer.count("SELECT count(*) FROM events"), 20_000);
}

/// A query that exceeds its timeout ends with TIMEOUT and releases its thread.
#[test]
fn slow_queries_end() {
    let engine = memory();
    let writer = writer(&engine);
    let sql =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    for _ in 0..4 {
        let request = QueryRequest { sql: sql.to_string(), ..Default::default() };
        let timeout = Some(Duration::from_millis(50));
        let done = engine.execute(
            &writer.caller,
            Request::Query(request).into(),
            Bytes::new(),
            timeout,
            false,
        );
        let outcome = block_on(done).and_then(|response| drain(response.payload.unwrap(), 1000));
        assert_eq!(code(outcome), ErrorCode::Timeout);
    }
    assert_eq!(writer.query("SELECT 1").unwrap(), [[Value::Int64(1)]]);
}

/// The database's limit caps a longer timeout, and only then does the error name the setting.
#[test]
fn the_time_limit_that_applied_is_named() {
    let sql =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    for (query_timeout_ms, call_ms, is_named) in
        [(20, Some(3_600_000), true), (20, None, true), (3_600_000, Some(20), false)]
    {
        let engine = open(EngineOptions { query_timeout_ms, ..small() });
        let request = Request::Query(QueryRequest { sql: sql.to_string(), ..Default::default() });
        let timeout = call_ms.map(Duration::from_millis);
        let done =
            engine.execute(&writer(&engine).caller, request.into(), Bytes::new(), timeout, false);
        let outcome = block_on(done).and_then(|response| drain(response.payload.unwrap(), 1000));
        let error = outcome.unwrap_err();
        assert_eq!(error.code, ErrorCode::Timeout);
        assert_eq!(error.detail.contains("query.timeout_ms"), is_named, "{error}");
        assert_eq!(error.detail.contains("limit of 20 ms"), is_named, "{error}");
    }
}

/// A malformed or forbidden statement is refused with the reason.
#[test]
fn bad_statements_are_refused() {
    let engine = memory();
    let writer = writer(&engine);
    writer.stream("events");
    assert_eq!(code(writer.query("SELEC 1")), ErrorCode::QuerySyntax);
    assert_eq!(code(writer.query("SELECT * FROM nowhere")), ErrorCode::QuerySyntax);
    for sql in ["DELETE FROM events", "CREATE TABLE x(a)", "PRAGMA user_version", "ATTACH 'x' AS y"]
    {
        assert!(writer.query(sql).is_err(), "{sql}");
    }
    let long = format!("SELECT '{}'", "x".repeat(limit::SQL_BYTES as usize));
    assert_eq!(code(writer.query(&long)), ErrorCode::LimitExceeded);
}

//! Repeated statements reuse the compiled one, and nothing of the previous query.

use kimberlite_engine::EngineOptions;
use kimberlite_wire::*;

use crate::support::*;

const ONE: &str = "SELECT data FROM events WHERE id = ?";

fn with(client: &Client, sql: &str, value: i64) -> Result<Vec<Vec<Value>>, Error> {
    let (sql, params) = (sql.to_string(), vec![Value::Int64(value)]);
    client.ask(QueryRequest { sql, params, ..Default::default() }).map(|rows| rows.rows)
}

fn one(client: &Client, id: i64) -> Result<Vec<Vec<Value>>, Error> {
    with(client, ONE, id)
}

fn bytes(text: &str) -> Vec<Vec<Value>> {
    vec![vec![Value::Bytes(text.as_bytes().to_vec())]]
}

/// The same text returns the rows of the caller's tenant and position, with the rights of the
/// caller's role.
#[test]
fn a_statement_keeps_no_state() {
    let engine = memory();
    let (a, b) = (writer(&engine), client(&engine, "other", 2, Role::Writer));
    let (in_a, in_b) = (a.stream("events"), b.stream("Events"));
    let first = a.append(in_a, &[b"a0"]).unwrap().position;
    b.append(in_b, &[b"b0", b"b1"]).unwrap();
    for round in 0..4 {
        assert_eq!(one(&a, 0).unwrap(), bytes("a0"), "round {round}");
        assert_eq!(one(&a, 1).unwrap().len(), usize::from(round > 0), "round {round}");
        assert_eq!(one(&b, 0).unwrap(), bytes("b0"), "round {round}");
        assert_eq!(one(&b, 1).unwrap(), bytes("b1"), "round {round}");
        a.append(in_a, &[format!("a{}", round + 1).as_bytes()]).unwrap();
        let then = a.query_at("SELECT count(*) + 0 FROM events", AtKind::Position, first).unwrap();
        assert_eq!(then.rows, [[Value::Int64(1)]], "round {round}");
        assert_eq!(a.count("SELECT count(*) + 0 FROM events"), round + 2);
    }
    let audit = "SELECT count(*) >= 0 FROM _audit";
    for _ in 0..3 {
        assert_eq!(root(&engine).query(audit).unwrap(), [[Value::Int64(1)]]);
        assert_eq!(code(a.query(audit)), ErrorCode::PermissionDenied);
    }
    let third = client(&engine, "third", 3, Role::Writer);
    engine.ensure_tenant(3).unwrap();
    assert_eq!(code(one(&third, 0)), ErrorCode::QuerySyntax);
}

/// Parameters, errors and limits are those of each call, also if a statement that was short before
/// takes long.
#[test]
fn each_call_has_its_own_limits() {
    let engine = open(EngineOptions { query_rows: 50_000, ..small() });
    let writer = writer(&engine);
    let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) \
               SELECT i FROM n";
    let count = |limit: i64| with(&writer, sql, limit).map(|rows| rows.len());
    for _ in 0..3 {
        for limit in [1, 3, 2, 20_000, 4] {
            assert_eq!(count(limit), Ok(limit as usize));
        }
        assert_eq!(code(count(60_000)), ErrorCode::LimitExceeded);
    }
    assert_eq!(code(writer.query(sql)), ErrorCode::InvalidArgument);
}

/// A number of milliseconds is refused beside seconds, also if the statement ran with seconds.
#[test]
fn units_are_checked_each_time() {
    let engine = memory();
    let writer = writer(&engine);
    writer.append(writer.stream("events"), &[b"x"]).unwrap();
    for sql in [
        "SELECT count(*) FROM events WHERE timestamp > ?",
        "SELECT id + 1 FROM events WHERE timestamp > ?",
    ] {
        for _ in 0..3 {
            assert_eq!(with(&writer, sql, 0), Ok(vec![vec![Value::Int64(1)]]));
            assert_eq!(code(with(&writer, sql, 1_797_268_371_000)), ErrorCode::InvalidArgument);
        }
    }
}

/// Each read of health data is recorded before it runs, whichever way the statement is executed.
#[test]
fn short_reads_of_health_data_are_audited() {
    let engine = open(EngineOptions { audit_window_ms: 0, ..small() });
    let (writer, root) = (writer(&engine), root(&engine));
    let stream = writer.create_stream("events", DataClass::Phi).unwrap().stream_id;
    writer.append(stream, &[b"x"]).unwrap();
    let records =
        || root.count("SELECT count(*) FROM _audit WHERE data ->> '$.event' = 'query_started'");
    let mut last = records();
    for _ in 0..5 {
        assert_eq!(one(&writer, 0).unwrap(), bytes("x"));
        let now = records();
        assert!(now > last, "{now} after {last}");
        last = now;
    }
}

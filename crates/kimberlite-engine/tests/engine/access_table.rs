//! The table `_access`: its columns, conditions, permissions and limits.

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::*;

use crate::audit_subjects::{filter, read_filtered, run};
use crate::support::*;

/// Appends an event about each of the subjects `p/0` to `p/99`.
fn import(by: &Client, name: &str) -> u64 {
    let stream = by.create_stream(name, DataClass::Phi).unwrap().stream_id;
    let events =
        Vec::from_iter((0..100).map(|n| NewEvent::new("secret").subject(format!("p/{n}"))));
    by.append_with(stream, ANY, &EventBatch::from_events(events).unwrap(), NO_KEY).unwrap();
    stream
}

fn read_one(engine: &Engine, name: &str, stream_id: u64, from_offset: u64) {
    let request = ReadRequest { stream_id, from_offset, max_events: 1, ..Default::default() };
    client(engine, name, 1, Role::Reader).read(request).unwrap();
}

fn auditor(engine: &Engine) -> Client {
    client(engine, "eve", 1, Role::Auditor)
}

/// Ann has read about `p/7`, and Bob about `p/8`, each in a block with all subjects.
fn clinic() -> Engine {
    let engine = memory();
    root(&engine).pack_blocks("");
    read_one(&engine, "ann", import(&writer(&engine), "Visits"), 7);
    read_one(&engine, "bob", import(&writer(&engine), "labs"), 8);
    engine
}

/// `*` describes the accesses to all streams, newest first, also as of a past position.
#[test]
fn rows_describe_accesses() {
    let engine = clinic();
    let (eve, sql) = (auditor(&engine), "SELECT * FROM _ACCESS WHERE subject = 'p/7'");
    let position = engine.position();
    let times = run(&eve, "SELECT timestamp FROM _audit WHERE id > 0", &[]);
    let expected = [
        format!("2 {} p/7 same_block bob - - read labs 1 7 7", times[1]),
        format!("1 {} p/7 certain ann - - read Visits 1 7 7", times[0]),
    ];
    assert_eq!(run(&eve, sql, &[]), expected);
    assert_eq!(eve.query_at(sql, AtKind::Position, position - 2).unwrap().rows.len(), 1);
    let query = "SELECT data FROM labs WHERE subject = ?";
    run(&writer(&engine), query, &["p/7"]);
    let hidden = "SELECT by_subject, sql FROM _access WHERE subject = ? ORDER BY id DESC LIMIT 2";
    assert_eq!(run(&eve, hidden, &["p/7"]), [format!("1 {query}"), "0 -".to_string()]);
}

/// Each way to name exact subjects works. Any other condition is an error, never a partial result.
#[test]
fn subjects_must_be_exact() {
    let engine = clinic();
    let eve = auditor(&engine);
    for (condition, count) in [
        ("subject IN ('p/7', 'p/8', 'p/7', NULL)", 4),
        ("subject = 'p/7' OR subject = 'p/8'", 4),
        ("(subject = 'p/7' AND events = 1) OR (subject IN ('p/7', 'p/8') AND seen = 'certain')", 3),
        ("subject IN (SELECT 'p/' || id FROM _audit WHERE id < 2)", 4),
        ("subject IN ('P/7', 'p/7 ', '')", 0),
        ("subject = NULL", 0),
        ("subject = 1.5", 0),
        ("subject = '7'", 0),
        ("subject = 'p/7' AND timestamp >= '2020-01-01'", 2),
        ("subject = 'p/7' AND timestamp >= (SELECT min(timestamp) FROM _audit)", 2),
        (
            "subject = 'p/7' AND timestamp_ns >= (SELECT max(timestamp_ns) FROM _audit WHERE id < 3)",
            1,
        ),
    ] {
        assert_eq!(
            eve.count(&format!("SELECT count(*) FROM _access WHERE {condition}")),
            count,
            "{condition}"
        );
    }
    for rest in [
        "",
        "WHERE subject LIKE 'p/%'",
        "WHERE subject = 'P/7' COLLATE NOCASE",
        "WHERE subject = 'p/7' OR id = 1",
    ] {
        let error = eve.query(&format!("SELECT count(*) FROM _access {rest}")).unwrap_err();
        assert!(
            error.code == ErrorCode::QueryExecution && error.detail.contains("subject"),
            "{error}"
        );
    }
}

/// Only a tenant's auditors and admins read it, even after another caller compiled the statement.
#[test]
fn roles_and_tenants_are_enforced() {
    let (engine, sql) = (clinic(), "SELECT count(*) FROM _access WHERE subject = 'p/7'");
    for role in [Role::Reader, Role::Writer] {
        (0..3).for_each(|_| assert_eq!(root(&engine).count(sql), 2));
        assert_eq!(code(client(&engine, "bob", 1, role).query(sql)), ErrorCode::PermissionDenied);
    }
    let joined = "SELECT data FROM _access a, labs WHERE a.subject = 'p/7'";
    assert_eq!(code(auditor(&engine).query(joined)), ErrorCode::PermissionDenied);
    let other = client(&engine, "eve", 2, Role::Admin);
    import(&other, "labs");
    assert_eq!(other.count(sql), 0);
    root(&engine).delete_tenant(2).unwrap();
    assert_eq!(code(other.query(sql)), ErrorCode::TenantNotFound);
    // This trail also gets the record of the deleted tenant's backup, which must not count.
    root(&engine)
        .call(Request::ReadLog(ReadLogRequest { from_index: 1, ..Default::default() }))
        .unwrap();
    assert_eq!(root(&engine).count(sql), 4);
}

/// A cached statement is recorded with each run's offsets, and a stream can supply the subjects.
#[test]
fn statements_are_confined_by_their_parameters() {
    let engine = memory();
    import(&writer(&engine), "visits");
    for id in [3, 5, 8] {
        let (sql, params) = ("SELECT data FROM visits WHERE id = ?".into(), vec![Value::Int64(id)]);
        writer(&engine).ask(QueryRequest { sql, params, ..Default::default() }).unwrap();
    }
    let sql = "SELECT a.subject FROM _access a JOIN visits v ON a.subject = v.subject ORDER BY 1";
    assert_eq!(run(&root(&engine), sql, &[]), ["p/3", "p/5", "p/8"]);
}

/// A query of `_events` counts for every stream with the subject, unless it names other subjects.
#[test]
fn queries_of_all_streams_are_reported() {
    let engine = memory();
    (0..70).for_each(|n| _ = import(&writer(&engine), &format!("s{n}")));
    run(&writer(&engine), "SELECT data FROM _events WHERE subject = ?", &["p/7"]);
    let sql = "SELECT subject, count(*) FROM _access WHERE subject IN ('p/7', 'p/8') GROUP BY 1";
    assert_eq!(run(&auditor(&engine), sql, &[]), ["p/7 70"]);
}

/// A query of `_events` is reported only for the subjects and streams that it reached.
#[test]
fn queries_of_all_streams_are_narrowed() {
    for (condition, expected) in [
        ("true", &["a p/1", "a p/2", "b p/1", "b p/2"][..]),
        ("subject = 'p/1'", &["a p/1", "b p/1"]),
        ("stream = 'b'", &["b p/1", "b p/2"]),
    ] {
        let engine = memory();
        ["a", "b"].into_iter().for_each(|name| _ = import(&writer(&engine), name));
        run(&writer(&engine), &format!("SELECT data FROM _events WHERE {condition}"), &[]);
        let sql =
            "SELECT stream, subject FROM _access WHERE subject IN ('p/1', 'p/2') ORDER BY 1, 2";
        assert_eq!(run(&auditor(&engine), sql, &[]), expected, "{condition}");
    }
}

/// A filter that is too long to record makes its range possible.
#[test]
fn unrecorded_filters_are_possible() {
    let engine = memory();
    let subjects = Vec::from_iter((0..30).map(|n| format!("{n:0200}")));
    let subjects = Vec::from_iter(subjects.iter().map(String::as_str).chain(["p/1", "p/3"]));
    read_filtered(&writer(&engine), import(&writer(&engine), "visits"), filter(&[], &subjects));
    let sql = "SELECT subject, seen FROM _access WHERE subject IN ('p/0', 'p/1', 'p/2')";
    assert_eq!(run(&auditor(&engine), sql, &[]), ["p/1 possible", "p/2 possible"]);
}

/// More separate deliveries than one record lists, and a block sent in parts, stay exact.
#[test]
fn many_deliveries_stay_exact() {
    let directory = tempfile::tempdir().unwrap();
    let options = || EngineOptions {
        audit_window_ms: 3_600_000,
        segment_bytes: 1 << 20,
        ..EngineOptions::folder(directory.path())
    };
    let ward = writer(&open(options()));
    root(&ward.engine).pack_blocks("");
    let stream = ward.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    let pair = vec![NewEvent::new("a").subject("skipped"), NewEvent::new("b").subject("wanted")];
    let pair = EventBatch::from_events(pair).unwrap();
    for _ in 0..70 {
        let first = ward.append_with(stream, ANY, &pair, NO_KEY).unwrap().first_offset;
        let (mut subscription, mut bytes) =
            (ward.subscribe(stream, first + 1).unwrap(), Vec::new());
        while block::BlockView::parse(&bytes).unwrap().is_none() {
            bytes.extend_from_slice(&next_chunk(&mut *subscription, 50).unwrap().unwrap());
        }
    }
    ward.engine.close();
    drop(ward);
    let sql = "SELECT subject, seen, sum(events), count(*) FROM _access \
               WHERE subject IN ('skipped', 'wanted') GROUP BY 1, 2";
    let expected = ["skipped same_block 70 3", "wanted certain 70 3"];
    assert_eq!(run(&auditor(&open(options())), sql, &[]), expected);
}

/// A join is complete when only part of the trail's index fits in the query's memory.
#[test]
fn joins_work_in_little_memory() {
    let engine = open(EngineOptions { query_memory_bytes: 1 << 20, audit_window_ms: 0, ..small() });
    let stream = import(&writer(&engine), "visits");
    let subjects = Vec::from_iter((0..200).map(|n| format!("p/{n}")));
    for _ in 0..200 {
        read_filtered(
            &writer(&engine),
            stream,
            EventFilter { subjects: subjects.clone(), ..Default::default() },
        );
    }
    let sql =
        "SELECT count(*) FROM (VALUES ('p/1'), ('p/2'), ('p/3')) JOIN _access ON subject = column1";
    assert_eq!(auditor(&engine).count(sql), 600);
}

/// The queries of released commits do not cover events that were appended after the upgrade.
#[test]
fn released_queries_cover_no_later_events() {
    for release in ["0.1.0-2dc948e", "0.1.0-eb70ed3e"] {
        let (directory, manifest) = (tempfile::tempdir().unwrap(), env!("CARGO_MANIFEST_DIR"));
        unpack(
            format!("{manifest}/../../test-fixtures/data/{release}/closed").as_ref(),
            directory.path(),
        );
        let engine = Engine::open(EngineOptions::folder(directory.path())).unwrap();
        let admin = client(&engine, "ann", 2, Role::Admin);
        assert_eq!(run(&admin, "SELECT operation, stream FROM _audit", &[]), ["query visits"]);
        admin.data(import(&admin, "visits"));
        assert_eq!(
            run(&admin, "SELECT principal, seen FROM _access WHERE subject = 'p/7'", &[]),
            ["ann certain"]
        );
    }
}

/// Scans of overlapping ranges become one row for each subject, unless a column tells them apart.
#[test]
fn a_callers_records_are_merged() {
    let engine = memory();
    import(&writer(&engine), "visits");
    for first in 0..20 {
        let sql = format!("SELECT data FROM visits WHERE id BETWEEN {first} AND {first} + 9");
        client(&engine, "board", 1, Role::Reader).query(&sql).unwrap();
    }
    for (column, expected) in [("stream", "29 200 10"), ("sql", "200 200 1")] {
        let sql = format!(
            "SELECT count({column}), sum(records), max(records) FROM _access \
             WHERE principal = 'board' AND merged = 1"
        );
        assert_eq!(run(&auditor(&engine), &sql, &[]), [expected]);
    }
}

/// Writes have rows only on request. A fingerprint gets those of every token with its name.
#[test]
fn writes_are_reported_by_name() {
    let engine = memory();
    let ward = client(&engine, "ward", 1, Role::Writer);
    let stream = import(&ward, "visits");
    ward.append(stream, &[b"no subject"]).unwrap();
    import(&client(&engine, "lab", 1, Role::Writer), "labs");
    let caller = std::sync::Arc::new(ward.caller.connected_with("f1", "::1"));
    Client { caller, ..ward.clone() }.query("SELECT data FROM labs WHERE id = 0").unwrap();
    for (condition, expected) in [
        ("principal = 'ward'", "possible query labs 1 1"),
        ("principal = 'ward' AND writes = 1", "written append visits 101 100"),
        ("fingerprint = 'f1' AND writes = 1", "possibly_written append visits 101 100"),
        ("fingerprint = 'f2' AND writes = 1", ""),
        ("principal = 'ward' AND writes = 1 AND first_ns <= '2020-01-01'", ""),
    ] {
        let sql = format!(
            "SELECT seen, operation, stream, sum(events), count(subject) FROM _access \
             WHERE {condition} GROUP BY 1, 2, 3"
        );
        assert_eq!(run(&auditor(&engine), &sql, &[]).concat(), expected, "{condition}");
    }
    let of_subject = "SELECT * FROM _access WHERE subject = 'p/7' AND writes = 1";
    assert_eq!(code(auditor(&engine).query(of_subject)), ErrorCode::QueryExecution);
}

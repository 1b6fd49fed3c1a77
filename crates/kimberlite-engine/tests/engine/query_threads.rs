//! A query holds a thread only while it works, and short ones finish while long ones run.

use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use kimberlite_engine::{
    BoxFuture, Engine, EngineOptions, RemovalSettings, Storage, TaggedResponse,
};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use crate::gated_disk::GatedDisk;
use crate::removal::site::{of_subject, officer};
use crate::support::*;

/// A statement that runs until it is cancelled.
const REPORT: &str =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";

type Call = BoxFuture<'static, Result<TaggedResponse, Error>>;

fn query_request(sql: &str) -> Request {
    Request::Query(QueryRequest { sql: sql.to_string(), ..Default::default() })
}

/// Queues a statement that cannot start yet. Dropping the call cancels it.
fn enqueue(client: &Client, sql: &str) -> Call {
    let mut call = client.start(query_request(sql), Bytes::new());
    assert!(is_waiting(&mut call), "{sql}");
    call
}

fn is_waiting(call: &mut Call) -> bool {
    call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

fn unfinished(engine: &Engine) -> usize {
    let load = engine.load();
    load.queries_running + load.queries_waiting + load.queries_aside
}

/// Unread results do not delay other queries and can be read later. The number of open results is
/// limited.
#[test]
fn slow_readers_slow_only_themselves() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    writer.append_with(stream, ANY, &events(vec![[7; 1000]; 4_000]), NO_KEY).unwrap();
    let sql = "SELECT data FROM events";
    let open = || {
        let request = QueryRequest { sql: sql.to_string(), ..Default::default() };
        writer.call(Request::Query(request)).map(|response| response.payload.unwrap())
    };
    let mut unread: Vec<_> = (0..10).map(|_| open().unwrap()).collect();
    for _ in 0..10 {
        assert_eq!(writer.count("SELECT count(*) FROM events WHERE length(data) = 1000"), 4_000);
    }
    wait_until("the unread queries are parked", || engine.load().queries_aside == 10);
    for rows in unread.drain(..) {
        assert!(drain(rows, 1 << 18).unwrap().len() > 4_000_000);
    }
    let refused = loop {
        match open() {
            Ok(rows) => unread.push(rows),
            Err(error) => break error,
        }
        assert!(unread.len() < 200, "any number may be open");
        wait_until("the query is parked", || engine.load().queries_running == 0);
    };
    assert_eq!(refused.code, ErrorCode::Overloaded, "{refused}");
    assert!(refused.is_retryable() && unread.len() >= 40, "{} open", unread.len());
    // Only statements that could have to wait for their readers are rejected.
    assert_eq!(writer.count("SELECT length(data) FROM events WHERE id = 7"), 1000);
    drop(unread);
    // Each query ends once its thread has noticed that its reader is gone.
    wait_until("the dropped queries finish", || unfinished(&engine) == 0);
    assert_eq!(writer.count("SELECT count(*) FROM events WHERE length(data) = 1000"), 4_000);
}

/// A query cannot be interrupted within one step of SQLite, here a read from a stalled disk. It
/// blocks neither other queries nor the close, after which the directory is unlocked.
#[test]
fn an_uninterruptible_query_delays_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Arc::new(GatedDisk::new(folder.path()));
    let engine =
        open(EngineOptions { storage: Storage::Disk(disk.clone()), query_threads: 2, ..small() });
    let writer = writer(&engine);
    writer.append(writer.stream("events"), &[b"event"]).unwrap();
    let stall = disk.stall_queries();
    let request = QueryRequest { sql: "SELECT data FROM events".to_string(), ..Default::default() };
    let responses = [(); 2].map(|()| writer.call(Request::Query(request.clone())).unwrap());
    wait_until("both query threads are blocked", || disk.blocked_reads() == 2);
    drop(responses);
    assert_eq!(writer.query("SELECT 1").unwrap(), [[Value::Int64(1)]]);
    // This result is too large for a trial, so it needs the place of a blocked query.
    let large = writer.query("SELECT zeroblob(2000000) UNION ALL SELECT zeroblob(2000000)");
    assert_eq!(large.unwrap().len(), 2);
    assert!(engine.load().queries_aside > 0, "no blocked thread was replaced");
    engine.close();
    assert_eq!(engine.close_error(), None);
    Engine::open(EngineOptions::folder(folder.path())).unwrap().close();
    assert_eq!(unfinished(&engine), 2, "the queries must outlast the close");
    drop(stall);
    wait_until("the abandoned queries finish", || unfinished(&engine) == 0);
}

/// A result that the close interrupts ends with CLOSED, so that it cannot pass for a complete one.
#[test]
fn a_close_never_truncates_a_result_silently() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    writer.append_with(stream, ANY, &events(vec![[7; 1000]; 4_000]), NO_KEY).unwrap();
    let sql = "SELECT data FROM events".to_string();
    let request = QueryRequest { sql, ..Default::default() };
    let unread = writer.call(Request::Query(request)).unwrap().payload.unwrap();
    engine.close();
    assert_eq!(code(drain(unread, 1 << 18)), ErrorCode::Closed);
}

/// Erasure, expiry, signing, proofs and lags finish while statements have all of their threads.
#[test]
fn the_databases_own_work_never_waits_for_statements() {
    let engine = open(EngineOptions { storage: Storage::Memory, query_threads: 1, ..small() });
    engine.configure_removal(RemovalSettings { enabled: true, ..Default::default() }).unwrap();
    let officer = officer(engine.clone());
    let visits = officer.stream("visits");
    officer.visit(visits, "a b");
    let running = officer.call(query_request(REPORT)).unwrap();
    let mut waiting = enqueue(&officer, REPORT);

    assert_eq!(officer.erase(of_subject("a")).unwrap().erased, 1);
    assert_eq!(officer.expire().unwrap().expired, 0);
    officer.sign().unwrap();
    assert_eq!(officer.proven(visits, 1).unwrap().data, b"<b>");
    officer.call(Request::ListReaders(Default::default())).unwrap();
    let view = SetViewRequest {
        name: "ids".into(),
        sql: "SELECT id FROM visits".into(),
        ..Default::default()
    };
    officer.call(Request::SetView(view)).unwrap();
    let users = officer.stream("users");
    officer.write(users, &[NewEvent::new(r#"{"email":"a@example.com"}"#).subject("a")]);
    let index =
        SetIndexRequest { streams: "users".into(), path: "email".into(), is_dropped: false };
    officer.call(Tagged::from(Request::SetIndex(index)).with(tag::UNIQUE, true)).unwrap();
    assert!(is_waiting(&mut waiting));
    drop(running);
}

/// Lookups, errors and verifications arrive while reports of the same principal, of another one and
/// of another tenant run and wait. Cancelled reports leave the queue although no thread is free.
#[test] // slow
fn short_statements_pass_reports() {
    let engine = memory();
    let clients = [("writer", 1), ("analyst", 1), ("writer", 2)]
        .map(|(principal, tenant_id)| client(&engine, principal, tenant_id, Role::Writer));
    let streams = [&clients[0], &clients[2]].map(|client| {
        let stream = client.stream("events");
        client.append(stream, &[b"one", b"three"]).unwrap();
        (client, stream)
    });
    let running = [&clients[0], &clients[2]].map(|it| it.call(query_request(REPORT)).unwrap());
    let mut waiting = Vec::from_iter(clients.iter().cycle().take(9).map(|it| enqueue(it, REPORT)));

    for (client, stream) in streams {
        assert_eq!(client.count("SELECT length(data) FROM events WHERE id = 1"), 5);
        assert_eq!(client.count("SELECT count(*) FROM _events WHERE stream = 'events'"), 2);
        assert_eq!(code(client.query("SELECT * FROM nowhere")), ErrorCode::QuerySyntax);
        assert!(client.verify(stream).unwrap().valid);
    }
    assert!(waiting.iter_mut().all(is_waiting));
    drop(waiting);
    wait_until("the cancelled reports leave the queue", || unfinished(&engine) == 2);
    drop(running);
    wait_until("the running reports stop", || unfinished(&engine) == 0);
}

/// Reports that hold the shared memory do not fail a short statement that needs some.
#[test]
fn reports_leave_memory_for_short_statements() {
    let engine = open(EngineOptions { query_total_memory_bytes: 8 << 20, ..small() });
    let writer = writer(&engine);
    let holding = format!("SELECT randomblob(7000000), ({REPORT})");
    let _report = writer.call(query_request(&holding)).unwrap();
    wait_until("the report holds its memory", || engine.load().query_bytes >= 6 << 20);
    assert_eq!(writer.count("SELECT length(randomblob(3500000))"), 3_500_000);
    // A statement that exceeds every trial still learns what it lacks.
    let error = writer.query("SELECT length(randomblob(12000000))").unwrap_err();
    assert_eq!(error.code, ErrorCode::Overloaded, "{error}");
    assert!(error.detail.contains("query_total_memory_bytes"), "{error}");
}

/// The number of audit records that contain a text.
fn records_with(auditor: &Client, text: &str) -> usize {
    auditor.audited().iter().filter(|record| record.to_string().contains(text)).count()
}

/// A statement is audited once, whether it finishes in a trial, finishes after failed trials, or is
/// cancelled after them. An attestation is committed once.
#[test] // slow
fn trials_are_audited_once() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::new(GatedDisk::new(directory.path()));
    let storage = Storage::Disk(disk.clone());
    let engine = open(EngineOptions { storage, query_threads: 1, ..small() });
    let admin = root(&engine);
    let visits = admin.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    admin.append(visits, &[b"one", b"two"]).unwrap();
    let report = admin.call(query_request(REPORT)).unwrap();
    // The trail masks literals and aliases, so a function identifies each statement.
    assert_eq!(admin.query("SELECT hex(data) FROM visits WHERE id = 1").unwrap().len(), 1);
    assert_eq!(records_with(&admin, "hex("), 1);

    let try_once = |sql: &str| {
        disk.take_query_bytes();
        let call = enqueue(&admin, sql);
        wait_until("a trial reads the stream", || disk.take_query_bytes() > 0);
        wait_until("the trial ends", || engine.load().queries_waiting == 1);
        call
    };
    let cancelled = try_once(&format!("SELECT ({REPORT}) FROM visits WHERE unicode(text) > 0"));
    assert_eq!(records_with(&admin, "unicode("), 0);
    drop(cancelled);
    wait_until("the cancelled statement is audited", || records_with(&admin, "unicode(") == 1);

    // In a trial, the statement's time is spent after the commit.
    let digest = "ab".repeat(32);
    let attesting = format!(
        "WITH RECURSIVE n(i) AS (SELECT id FROM _attestations WHERE manifest = '{digest}' \
         UNION ALL SELECT i + 1 FROM n LIMIT 200000) SELECT count(*) FROM n"
    );
    assert_eq!(admin.count(&attesting), 200_000);
    assert_eq!(records_with(&admin, "manifest_attested"), 1);

    let large = try_once("SELECT data, zeroblob(2000000) FROM visits");
    drop(report);
    let rows = drain(block_on(large).unwrap().payload.unwrap(), 1 << 18).unwrap();
    assert!((4_000_000..4_001_000).contains(&rows.len()), "{} bytes", rows.len());
    assert_eq!(records_with(&admin, "zeroblob("), 1);
}

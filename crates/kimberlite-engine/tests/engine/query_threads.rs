//! A query holds a thread only while it works.

use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use kimberlite_engine::{Engine, EngineOptions, RemovalSettings, Storage};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use crate::gated_disk::GatedDisk;
use crate::removal::site::{of_subject, officer};
use crate::support::*;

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
    let sql =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    let endless = Request::Query(QueryRequest { sql: sql.to_string(), ..Default::default() });
    let running = officer.call(endless.clone()).unwrap();
    let mut waiting = officer.start(endless, Bytes::new());
    let mut is_waiting =
        || waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
    assert!(is_waiting());

    assert_eq!(officer.erase(of_subject("a")).unwrap().erased, 1);
    assert_eq!(officer.expire().unwrap().expired, 0);
    officer.sign().unwrap();
    assert_eq!(officer.proven(visits, 1).unwrap().data, b"<b>");
    officer.call(Request::ListReaders(Default::default())).unwrap();
    assert!(is_waiting() && engine.load().queries_waiting > 0);
    drop(running);
}

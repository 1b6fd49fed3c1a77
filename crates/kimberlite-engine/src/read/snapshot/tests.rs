//! The work of statements on a tenant with many streams, counted in the streams that they examine.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use kimberlite_wire::rows::RowBatch;
use kimberlite_wire::{
    AppendRequest, CreateStreamRequest, DataClass, EventBatch, Request, Response, Role,
};

use super::{AsOf, TenantSnapshot};
use crate::caller::Caller;
use crate::engine::Engine;
use crate::grants::Grants;
use crate::options::{EngineOptions, Storage};
use crate::sql::{FEW_STREAMS, QueryLimits, StreamDirectory, prepare};
use crate::wait::block_on;

thread_local!(static EXAMINED: Cell<usize> = const { Cell::new(0) });

/// Notes that a snapshot has checked the caller's grants for a stream, which it does for every
/// stream that it examines.
pub(super) fn count_examined_stream() {
    EXAMINED.set(EXAMINED.get() + 1);
}

/// A tenant whose streams have one event each.
struct Database {
    engine: Engine,
    caller: Arc<Caller>,
    stream_ids: Vec<u64>,
    /// The position of each stream's event.
    positions: Vec<u64>,
}

impl Database {
    /// The oldest streams are `rare/0` and `rare/1`. Of the others, half have numbers as names.
    fn with_streams(count: usize) -> Database {
        let options = EngineOptions { storage: Storage::Memory, ..EngineOptions::default() };
        let engine = Engine::open(options).unwrap();
        engine.ensure_tenant(1).unwrap();
        let caller = engine.caller("writer", 1, Role::Writer, false);
        let mut database =
            Database { engine, caller, stream_ids: Vec::new(), positions: Vec::new() };
        for number in 0..count {
            let name = match number {
                0 | 1 => format!("rare/{number}"),
                _ if number.is_multiple_of(2) => format!("order-{number}"),
                _ => number.to_string(),
            };
            let request = CreateStreamRequest { name, data_class: DataClass::NonPhi.number() };
            let response = database.call(Request::CreateStream(request), Bytes::new());
            let Response::CreateStream(created) = response else { panic!("another response") };
            let position = database.append(created.stream_id);
            database.stream_ids.push(created.stream_id);
            database.positions.push(position);
        }
        database
    }

    fn call(&self, request: Request, payload: Bytes) -> Response {
        let call = self.engine.execute(&self.caller, request.into(), payload, None, true);
        block_on(call).unwrap().body
    }

    /// Appends an event, and returns its position.
    fn append(&self, stream_id: u64) -> u64 {
        let batch = EventBatch::from_events([b"event"]).unwrap();
        let request = AppendRequest {
            stream_id,
            expected_offset: u64::MAX,
            producer_id: 0,
            sequence: 0,
            acked_below: 0,
            count: batch.count(),
            payload_crc: batch.crc(),
        };
        match self.call(Request::Append(request), batch.payload().clone()) {
            Response::Append(appended) => appended.position,
            _ => panic!("another response"),
        }
    }

    fn snapshot(&self, grants: &[&str]) -> TenantSnapshot {
        let grants = (!grants.is_empty()).then(|| Grants::parse(grants).unwrap());
        let caller = self.caller.restricted_to(grants);
        let reads = &self.engine.removals().reads;
        TenantSnapshot::new(reads, &caller, self.engine.position(), AsOf::Now)
    }

    /// Runs a statement, and returns how many rows it has and how many streams it has examined.
    /// `$recent` is the position before the last five events, and `$middle` one in the middle.
    fn work_of(&self, grants: &[&str], template: &str) -> (usize, usize) {
        let recent = self.positions[self.positions.len() - 6];
        let middle = self.positions[self.positions.len() / 2];
        let sql = template.replace("$recent", &recent.to_string());
        let sql = sql.replace("$middle", &middle.to_string());
        let snapshot = Arc::new(self.snapshot(grants));
        EXAMINED.set(0);
        let mut rows = 0;
        let mut sink = |bytes: Bytes| {
            let (batch, _) = RowBatch::parse(&bytes).unwrap().unwrap();
            rows += batch.row_count();
            true
        };
        let statement = prepare(snapshot, &sql, &[], &QueryLimits::default()).unwrap();
        statement.run(&mut sink, &AtomicBool::new(false)).unwrap();
        (rows, EXAMINED.get())
    }
}

/// With three times as many streams, each of these statements examines just as many.
#[test] // slow
fn statements_do_not_pay_for_other_streams() {
    let small = Database::with_streams(300);
    let large = Database::with_streams(900);
    let check = |grants: &[&str], sql: &str, rows: usize| {
        let work = small.work_of(grants, sql);
        assert_eq!(work.0, rows, "{sql}");
        assert!(work.1 > 0, "{sql}");
        assert_eq!(large.work_of(grants, sql), work, "{sql}");
    };
    for (sql, rows) in [
        ("SELECT * FROM _streams WHERE name = 'order-100'", 1),
        ("SELECT * FROM _streams WHERE name = '101'", 1),
        ("SELECT * FROM _streams WHERE name IN ('order-2', 'rare/1', 'none')", 2),
        ("SELECT * FROM _streams WHERE name LIKE 'rare/%'", 2),
        ("SELECT * FROM _streams WHERE id = 100", 1),
        ("SELECT * FROM _streams WHERE id > 100 ORDER BY id LIMIT 20", 20),
        ("SELECT * FROM _streams ORDER BY id DESC LIMIT 20", 20),
        ("SELECT (SELECT id FROM _streams WHERE name = column1) FROM (VALUES ('order-2'))", 1),
        ("SELECT * FROM _events WHERE stream = 'order-100'", 1),
        ("SELECT * FROM _events LIMIT 20", 20),
        ("SELECT * FROM _events ORDER BY position LIMIT 20", 20),
        ("SELECT * FROM _events ORDER BY position DESC LIMIT 20", 20),
        ("SELECT * FROM _events ORDER BY position DESC, stream DESC, id DESC LIMIT 20", 20),
        ("SELECT * FROM _events ORDER BY timestamp DESC LIMIT 20", 20),
        ("SELECT * FROM _events ORDER BY timestamp_ns LIMIT 20", 20),
        ("SELECT max(position) FROM _events", 1),
        ("SELECT * FROM _events WHERE position > $recent", 5),
        ("SELECT * FROM _events WHERE position = $middle", 1),
        ("SELECT * FROM _events WHERE position > $middle ORDER BY position LIMIT 20", 20),
        ("SELECT * FROM _events WHERE position < $middle ORDER BY position DESC LIMIT 20", 20),
        ("SELECT * FROM _events WHERE stream LIKE 'order-%' ORDER BY position DESC LIMIT 9", 9),
        ("SELECT * FROM _events WHERE stream LIKE 'rare/%' ORDER BY position DESC LIMIT 9", 2),
    ] {
        check(&[], sql, rows);
    }
    for sql in ["SELECT * FROM _streams", "SELECT * FROM _events ORDER BY position DESC LIMIT 9"] {
        check(&["read:rare/*", "read:order-100"], sql, 3);
    }
}

/// A scan of `_events` may run on the caller's thread only if it lists few streams.
#[test]
fn only_scans_of_few_streams_are_short() {
    let database = Database::with_streams(3 * FEW_STREAMS);
    let recent = database.positions[database.positions.len() - 6];
    let old = database.positions[10];
    let newest = "ORDER BY position DESC LIMIT 20";
    for (clauses, expected_rows) in [
        (newest.to_string(), Some(20)),
        (format!("WHERE position > {recent}"), Some(5)),
        ("WHERE stream = 'order-100'".to_string(), Some(1)),
        (format!("WHERE position < {old} {newest}"), None),
        (format!("WHERE position > {old} ORDER BY position LIMIT 20"), None),
        (format!("WHERE type = 'none' {newest}"), None),
        (format!("WHERE id = 1 {newest}"), None),
    ] {
        let sql = format!("SELECT stream, id, type, data FROM _events {clauses}");
        let snapshot = Arc::new(database.snapshot(&[]));
        let statement = prepare(snapshot, &sql, &[], &QueryLimits::default()).unwrap();
        let count = |bytes: &Bytes| RowBatch::parse(bytes).unwrap().unwrap().0.row_count();
        let rows = statement.run_short().map(|batches| batches.iter().map(count).sum::<usize>());
        assert_eq!(rows, expected_rows, "{sql}");
    }
}

/// A backward walk lists a stream that an append has moved into the part that it has passed.
#[test]
fn a_walk_finds_the_streams_that_move() {
    let database = Database::with_streams(3 * FEW_STREAMS);
    let mut walk = database.snapshot(&[]).walk(0..u64::MAX, true).unwrap();
    let mut listed = BTreeSet::new();
    for moved in &database.stream_ids {
        let unlisted = walk.visit_next(FEW_STREAMS, &mut |span| {
            listed.insert(span.stream_id);
        });
        if unlisted.unwrap().is_empty() {
            break;
        }
        database.append(*moved);
    }
    assert_eq!(Vec::from_iter(listed), database.stream_ids);
}

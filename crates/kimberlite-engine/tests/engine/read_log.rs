//! The operation `read_log`: what it returns, what it records, and what it tells about backups.

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::LogEntry;
use kimberlite_wire::*;

use crate::support::*;

fn request(from_index: u64, max_bytes: u64, wait_ms: u64) -> Request {
    Request::ReadLog(ReadLogRequest { from_index, max_bytes, wait_ms })
}

fn read_log(engine: &Engine, from_index: u64, max_bytes: u64, wait_ms: u64) -> Vec<LogEntry> {
    let response = root(engine).call(request(from_index, max_bytes, wait_ms)).unwrap();
    let bytes = drain(response.payload.unwrap(), 1000).unwrap();
    let (mut entries, mut rest) = (Vec::new(), &bytes[..]);
    while let Some((segment, after)) = rest.split_first_chunk() {
        let (entry, len) = LogEntry::decode(u64::from_le_bytes(*segment), after).unwrap();
        entries.push(entry);
        rest = &after[len..];
    }
    entries
}

fn records(engine: &Engine, tenant_id: u64) -> Vec<serde_json::Value> {
    let mut records = client(engine, "eve", tenant_id, Role::Auditor).audited();
    records.retain(|record| record["event"] == "log_read");
    records
}

/// Pieces of any size, in any order, are the entries that one read returns, across segments.
#[test]
fn pieces_add_up_to_the_log() {
    let engine = open(EngineOptions { segment_bytes: 1 << 16, ..small() });
    let writer = writer(&engine);
    let stream = writer.stream("visits");
    for number in 0..100 {
        writer.append(stream, &[&vec![number as u8; number * 70]]).unwrap();
    }
    read_log(&engine, 1, 0, 0);
    let all = read_log(&engine, 1, 0, 0);
    assert!(all.iter().map(|entry| entry.index).eq(1..=engine.position()));
    assert!(all.last().unwrap().segment > 3);
    for max_bytes in [1, 5_000, 100_000] {
        let mut pieces = Vec::new();
        while pieces.len() < all.len() {
            let piece = read_log(&engine, pieces.len() as u64 + 1, max_bytes, 0);
            let bytes: usize = piece.iter().map(|entry| entry.draft.blocks.len()).sum();
            assert!(piece.len() == 1 || bytes as u64 <= max_bytes);
            pieces.extend(piece);
        }
        assert!(pieces[..all.len()] == all);
    }
    for entry in all.iter().rev() {
        assert!(read_log(&engine, entry.index, 1, 0)[0] == *entry);
    }
    assert!(read_log(&engine, u64::MAX, u64::MAX, 1).is_empty());
    assert_eq!(code(root(&engine).call(request(0, 0, 0))), ErrorCode::InvalidArgument);
}

/// Tenants whose events leave get a record, a deleted one in the caller's trail. The records
/// themselves cause no further ones, even if every window ends at once.
#[test]
fn reads_are_recorded_and_come_to_rest() {
    let engine = open(EngineOptions { audit_window_ms: 0, ..small() });
    for tenant_id in [3, 4] {
        engine.ensure_tenant(tenant_id).unwrap();
        let writer = client(&engine, "writer", tenant_id, Role::Writer);
        writer.append(writer.stream("visits"), &[b"event"]).unwrap();
    }
    root(&engine).delete_tenant(4).unwrap();
    let before = read_log(&engine, 1, 0, 0).len() as u64;
    let about = |trail| -> Vec<u64> {
        records(&engine, trail).iter().map(|r| r["tenant_id"].as_u64().unwrap()).collect()
    };
    assert_eq!((about(1), about(2), about(3)), (vec![4], vec![], vec![3]));
    assert_eq!(records(&engine, 3)[0]["principal"], "root");
    let position = engine.position();
    assert!(!read_log(&engine, before + 1, 0, 0).is_empty());
    assert_eq!(engine.position(), position);
}

/// A read that waits gets the next entry, and says how far its backup has come.
#[test]
fn waiting_reads_report_progress() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("visits");
    let all = read_log(&engine, 1, 0, 0);
    read_log(&engine, engine.position() + 2, 0, 1);
    assert_eq!(engine.backup_progress(), None);
    read_log(&engine, 3, 1, 1);
    let progress = engine.backup_progress().unwrap();
    assert_eq!((progress.position, progress.timestamp_ns), (2, all[2].draft.timestamp_ns));
    let next = engine.position() + 1;
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| read_log(&engine, next, 1, u64::MAX));
        writer.append(stream, &[b"event"]).unwrap();
        assert_eq!(waiting.join().unwrap()[0].index, next);
    });
    read_log(&engine, 1, 1, 1);
    assert_eq!(engine.backup_progress().unwrap().position, next - 1);
}

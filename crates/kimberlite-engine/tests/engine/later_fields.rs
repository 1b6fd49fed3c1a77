//! Folders as a later version may write them, with a field of attributes that this one lacks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::{EntryDraft, EntryKind, FsDisk, LogOptions};
use kimberlite_wire::block::{BlockDraft, BlockWriter, genesis, write_block_by};
use kimberlite_wire::*;

use crate::support::*;

const SEGMENT_BYTES: u64 = 1 << 16;

fn options(folder: &Path) -> EngineOptions {
    EngineOptions { segment_bytes: SEGMENT_BYTES, ..EngineOptions::folder(folder) }
}

/// Writes a stream `s` of tenant 1 with two events, whose block has a field of this number.
fn write_folder(folder: &Path, field: u8) {
    let engine = open(options(folder));
    let stream_id = writer(&engine).stream("s");
    engine.close();

    let log_options = LogOptions { segment_bytes: SEGMENT_BYTES, ..LogOptions::default() };
    let disk = Arc::new(FsDisk::new(folder));
    let (mut log, _) = kimberlite_log::open(disk, log_options, &mut |_, _| Ok(())).unwrap();
    let (epoch, timestamp_ns) = (log.next_index(), log.last_timestamp_ns());
    let events = [NewEvent::new("a").event_type("x"), NewEvent::new("b").event_type("y")];
    let events = EventBatch::from_events(events).unwrap();
    let later = BlockWriter::Field(vec![field, 3, 0, 0, 0, 0xff, 0xff, 0xff]);
    let (content, body_crc) = later.digests(events.payload(), events.crc());
    let block = BlockDraft {
        tenant_id: 1,
        stream_id,
        first_offset: 0,
        timestamp_ns,
        count: 2,
        content,
        body_crc,
    };
    let (mut blocks, start) = (Vec::new(), genesis(1, stream_id, "s", DataClass::NonPhi));
    write_block_by(&mut blocks, &start, &block, events.payload(), &later);
    let entry = |kind| EntryDraft { epoch, timestamp_ns, ..EntryDraft::of_kind(kind) };
    let append = EntryDraft { ordinal: 1, blocks, block_count: 1, ..entry(EntryKind::Append) };
    log.commit(&[entry(EntryKind::Begin), append]).unwrap();
}

/// A new folder with this field. With KIMBERLITE_WRITE_FOLDERS=1 the scenarios get its log.
fn folder_with(field: u8, name: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    write_folder(folder.path(), field);
    if std::env::var_os("KIMBERLITE_WRITE_FOLDERS").is_some() {
        let kept =
            PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/later").join(name);
        let segment = kimberlite_log::segment_file(1);
        std::fs::create_dir_all(&kept).unwrap();
        std::fs::copy(folder.path().join(&segment), kept.join(&segment)).unwrap();
    }
    folder
}

/// The events are read without the field, and the stream goes on behind them.
#[test]
fn a_field_that_may_be_ignored_is_skipped() {
    let folder = folder_with(9, "optional_field");
    let engine = open(options(folder.path()));
    let writer = writer(&engine);
    let stream_id = writer.stream("s");
    writer.append(stream_id, &[b"c"]).unwrap();
    assert_eq!(writer.data(stream_id), [b"a", b"b", b"c"]);
    assert_eq!(writer.query("SELECT id FROM s WHERE type = 'y'").unwrap(), [[Value::Int64(1)]]);
}

/// The block is not taken for a torn write, and so not cut off.
#[test]
fn any_other_field_is_refused() {
    let folder = folder_with(200, "required_field");
    for _ in 0..2 {
        let error = Engine::open(options(folder.path())).unwrap_err();
        assert_eq!(error.code, ErrorCode::VersionMismatch, "{error}");
    }
}

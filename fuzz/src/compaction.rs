//! Redacted blocks, packed segments and the record of compaction. Each is built from a script and
//! then altered, with checksums that match, so that the parsers see the change.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use crc32c::crc32c;
use kimberlite_log::{
    Compactor, Disk, EntryDraft, EntryKind, LogOptions, LogReader, MemoryDisk, ReadOnlyLog,
    Removal, Removals, RequestRow, Scrubber, StreamRemovals, segment_file,
};
use kimberlite_wire::block::{BlockDraft, BlockView, content_hash, write_block};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, EventBatch, NewEvent};

use crate::INJECTED;
use crate::blocks::fix_block;
use crate::input::Input;

/// The first byte selects the subject.
pub fn run(input: &[u8]) {
    let mut input = Input::new(input);
    if input.flag() { redacted_block(&mut input) } else { packed_segment(&mut input) }
}

/// A block of four events in stream 1. `nested` may become an event's data.
fn block(input: &mut Input<'_>, first_offset: u64, nested: &[u8]) -> Vec<u8> {
    let events = [(); 4].map(|()| {
        let event = match input.below(8) {
            0 => NewEvent::new(nested),
            1 => NewEvent::new(vec![0; input.below(200)]),
            len => NewEvent::new(input.take(len - 2)),
        };
        match input.below(4) {
            0 => event,
            len => event.event_type("t".repeat(len)).subject("s".repeat(len * 30)),
        }
    });
    let batch = EventBatch::from_events(&events).expect("valid events");
    let (content, body_crc, mut out) = (content_hash(batch.payload()), batch.crc(), Vec::new());
    let (tenant_id, stream_id, timestamp_ns, count) = (input.number(), 1, first_offset, 4);
    let draft =
        BlockDraft { tenant_id, stream_id, first_offset, timestamp_ns, count, content, body_crc };
    write_block(&mut out, &[0; 32], &draft, batch.payload());
    out
}

fn alter(input: &mut Input<'_>, bytes: &mut [u8]) {
    for _ in 0..input.below(4) {
        bytes[usize::from(input.u16()) % bytes.len()] ^= input.u8();
    }
}

/// Whatever parses has a valid tombstone, which further redaction does not change.
fn redacted_block(input: &mut Input<'_>) {
    let mut ranges = || Vec::from_iter((0..4).filter(|_| input.flag()).map(|n| n..n + 1));
    let (first, second) = (ranges(), ranges());
    let original = block(input, 0, &[]);
    let parse = |bytes| StoredBlock::parse(bytes).expect("a valid block");
    let mut bytes = parse(&original).redacted(&first).expect("the survivors fit");
    let is_injected = INJECTED && first.len() == 1 && second.len() == 3;
    let expected = parse(&original).tombstone(if is_injected { &second } else { &first });
    assert_eq!(StoredBlock::parse(&bytes).and_then(|block| block.tombstone(&[])), expected);
    alter(input, &mut bytes);
    fix_block(&mut bytes);
    let Ok(altered) = StoredBlock::parse(&bytes) else { return };
    assert!(StoredBlock::parse(&altered.expired()).is_ok());
    let Ok(tombstone) = altered.tombstone(&second) else { return };
    assert!(matches!(BlockView::parse(&tombstone), Ok(Some(_))), "a tombstone is invalid");
    let again = altered.redacted(&second).expect("the survivors fit");
    assert_eq!(again.len(), altered.header.block_len());
    assert_eq!(parse(&again).tombstone(&[]), Ok(tombstone));
}

struct OneRemoval(Removal);

impl Removals for OneRemoval {
    fn last_position(&self) -> u64 {
        self.0.position
    }

    fn visit(&self, after: u64, visit: &mut dyn FnMut(Removal)) -> Result<(), Error> {
        Some(self.0.clone()).into_iter().filter(|it| it.position > after).for_each(visit);
        Ok(())
    }

    fn of_block(&self, _stream_id: u64, _offsets: Range<u64>) -> StreamRemovals {
        let Removal { offsets, is_expiry, .. } = self.0.clone();
        match is_expiry {
            true => StreamRemovals { expired_below: offsets.end, erased: Vec::new() },
            false => StreamRemovals { expired_below: 0, erased: vec![offsets] },
        }
    }
}

fn content(disk: &MemoryDisk, name: &str) -> Vec<u8> {
    let file = disk.open(name).expect("the file exists");
    let mut bytes = vec![0; file.len().expect("a length") as usize];
    file.read_at(0, &mut bytes).expect("memory does not fail");
    bytes
}

/// Packing is lossless, even for events that look like parts of a log.
fn packed_segment(input: &mut Input<'_>) {
    let (disk, changes) = (MemoryDisk::new(), &mut Input::new(input.take(24)));
    let opened =
        kimberlite_log::open(Arc::new(disk.clone()), LogOptions::DEFAULT, &mut |_, _| Ok(()));
    let (mut writer, reader) = opened.expect("an empty disk");
    let (position, is_expiry) = (1 + input.below(6) as u64, input.flag());
    let removal = Removal {
        position,
        tenant_id: 1,
        stream_id: 1,
        offsets: 0..1 + input.below(24) as u64,
        is_expiry,
        keeps_hashes: false,
    };
    for ordinal in 1..=position {
        let mut nested = content(&disk, &segment_file(1));
        nested.truncate(512);
        let blocks = block(input, 4 * (ordinal - 1), &nested);
        let [producer_id, sequence, first_offset] = [(); 3].map(|()| input.number());
        let row = RequestRow { producer_id, sequence, first_offset, ..RequestRow::default() };
        let (rows, empty) = (vec![row; input.below(3)], EntryDraft::of_kind(EntryKind::Append));
        let timestamp_ns = 4 * (ordinal - 1);
        let mut draft = EntryDraft { ordinal, timestamp_ns, rows, blocks, block_count: 1, ..empty };
        // In a row without a stream, this tag marks a checksum of the blocks, which must be valid.
        if first_offset >> 32 == 1 {
            draft.rows.truncate(1);
            draft.bind_blocks();
        }
        writer.commit(&[draft]).expect("a valid entry");
    }
    let read = || reader.entries(1..position + 1)?.collect::<Result<Vec<_>, _>>();
    let (before, writer) = (read().expect("an intact log"), Mutex::new(writer));
    let removals = Arc::new(OneRemoval(removal));
    let roll = |position| writer.lock().expect("no panic").roll(position);
    Compactor::new(&reader, removals.clone()).run(&roll).expect("an intact log");
    for (now, before) in read().expect("a packed log").iter().zip(&before) {
        assert!(now.0.is_copy_of(&before.0) && now.1 == before.1, "compaction changes an entry");
    }
    alter_files(changes, &disk);
    read_altered(&reader, disk);
    drop(Compactor::new(&reader, removals).run(&roll));
}

fn alter_files(input: &mut Input<'_>, disk: &MemoryDisk) {
    let mut segment = content(disk, &segment_file(1));
    let chunk = 76..segment.len() - 76;
    let region = [64, 76, 200, 400, usize::MAX][input.below(5)].min(segment.len());
    alter(input, &mut segment[..region]);
    for (at, covered) in [(68, chunk), (72, 64..72), (4, 8..64)] {
        let crc = crc32c(&segment[covered]);
        segment[at..at + 4].copy_from_slice(&crc.to_le_bytes());
    }
    let mut progress = content(disk, ".compacted");
    alter(input, &mut progress);
    let crc = crc32c(&progress[8..]);
    progress[4..8].copy_from_slice(&crc.to_le_bytes());
    for (name, bytes) in [(&*segment_file(1), segment), (".compacted", progress)] {
        disk.create(name).and_then(|file| file.write_at(0, &bytes)).expect("a write");
    }
}

/// A log that opens can be read up to its end.
fn read_altered(reader: &LogReader, disk: MemoryDisk) {
    Scrubber::from(reader).check(1).expect("damage is not an error of the scrub");
    if let Ok(log) = ReadOnlyLog::open(Arc::new(disk)) {
        let mut entries = log.reader.entries(1..log.last_index + 1).expect("a segment");
        assert!(entries.all(|entry| entry.is_ok()), "a recovered entry is unreadable");
    }
}

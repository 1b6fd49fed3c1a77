//! A log from which events are removed, with a model of what must remain.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use kimberlite_log::{
    Compactor, Disk, EntryDraft, EntryKind, LogEntry, LogOptions, LogReader, LogWriter, Removal,
    Removals, RequestRow, Scrubber, StreamRemovals, open_database,
};
use kimberlite_wire::block::{BlockDraft, content_hash, write_block};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, EventBatch, NewEvent};

use super::bare;
use super::counting::Counting;
use super::encrypted::{all_contents, as_configured};

pub const SMALL: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 0, ..LogOptions::DEFAULT };
pub const STREAM: u64 = 2;
/// The epoch of void entries.
const VOID: u64 = 99;

/// The removals, and the entries as they were written.
#[derive(Default)]
pub struct Model {
    pub removals: Mutex<Vec<Removal>>,
    pub entries: Mutex<Vec<LogEntry>>,
}

impl Removals for Model {
    fn last_position(&self) -> u64 {
        self.removals.lock().unwrap().last().map_or(0, |removal| removal.position)
    }

    fn visit(&self, after: u64, visit: &mut dyn FnMut(Removal)) -> Result<(), Error> {
        let removals = self.removals.lock().unwrap().clone();
        removals.into_iter().filter(|removal| removal.position > after).for_each(visit);
        Ok(())
    }

    fn of_block(&self, _stream_id: u64, _offsets: Range<u64>) -> StreamRemovals {
        let mut found = StreamRemovals::default();
        for removal in self.removals.lock().unwrap().iter() {
            match removal.is_expiry {
                true => found.expired_below = removal.offsets.end,
                false => found.erased.push(removal.offsets.clone()),
            }
        }
        found.erased.sort_by_key(|range| range.start);
        found
    }
}

pub fn marker(offset: u64) -> String {
    format!("<marker {offset}>")
}

pub struct RemovingLog {
    pub disk: Arc<dyn Disk>,
    pub writer: Arc<Mutex<LogWriter>>,
    pub reader: LogReader,
    pub compactor: Arc<Compactor>,
    pub model: Arc<Model>,
}

impl RemovingLog {
    pub fn open(disk: impl Disk + 'static, options: LogOptions, model: &Arc<Model>) -> RemovingLog {
        let (disk, database) = (as_configured(Arc::new(disk)), Arc::<Counting>::default());
        let (writer, reader) =
            open_database(disk.clone(), options, &mut Counting::default(), database).unwrap();
        let compactor = Arc::new(Compactor::new(&reader, model.clone()));
        let writer = Arc::new(Mutex::new(writer));
        RemovingLog { disk, writer, reader, compactor, model: model.clone() }
    }

    /// Offsets 0 to 35 in blocks of two, and a void entry with offsets 100 and 101. Those below 6
    /// have expired; 7, 20, 21 and 34 are erased.
    pub fn example(disk: impl Disk + 'static) -> RemovingLog {
        let log = RemovingLog::open(disk, SMALL, &Arc::default());
        for first in (0..36).step_by(2) {
            log.append(first..first + 2, 200);
            if first == 12 {
                log.append_void();
            }
        }
        for offsets in [0..6, 7..8, 20..22, 34..35] {
            log.remove(offsets.clone(), offsets.start == 0);
        }
        log
    }

    /// Gives the drafts their ordinals, and returns the last position.
    pub fn commit(&self, mut drafts: Vec<EntryDraft>) -> u64 {
        let (mut writer, mut entries) =
            (self.writer.lock().unwrap(), self.model.entries.lock().unwrap());
        let mut ordinal = entries.last().map_or(0, |last| last.draft.ordinal);
        for draft in &mut drafts {
            ordinal += u64::from(draft.epoch != VOID && draft.kind != EntryKind::Blank);
            draft.ordinal = ordinal;
            let timestamp_ns = draft.timestamp_ns.max(writer.last_timestamp_ns());
            *draft = super::at_time(draft.clone(), timestamp_ns);
        }
        for (at, draft) in writer.commit(&drafts).unwrap().into_iter().zip(drafts) {
            let draft = Arc::new(draft);
            entries.push(LogEntry { term: 1, index: at.index, segment: at.segment, draft });
        }
        entries.len() as u64
    }

    pub fn append(&self, offsets: Range<u64>, event_bytes: usize) {
        let jitter = offsets.start * 7_919_113 % 900_000;
        let timestamp_ns = (1 << 60) + offsets.start * 1_000_000 + jitter;
        self.commit(vec![draft(offsets, event_bytes, timestamp_ns)]);
    }

    /// Commits a void entry with the offsets 100 and 101.
    pub fn append_void(&self) {
        self.commit(vec![EntryDraft { epoch: VOID, ..draft(100..102, 20, 0) }]);
    }

    pub fn commit_blank(&self) {
        self.commit(vec![EntryDraft::of_kind(EntryKind::Blank)]);
    }

    pub fn remove(&self, offsets: Range<u64>, is_expiry: bool) {
        let position = self.commit(vec![EntryDraft { epoch: 0, ..bare(EntryKind::Time, 0) }]);
        let removal = Removal {
            position,
            tenant_id: 1,
            stream_id: STREAM,
            offsets,
            is_expiry,
            keeps_hashes: false,
        };
        self.model.removals.lock().unwrap().push(removal);
    }

    pub fn compact(&self) -> Result<(), Error> {
        self.compactor.run(&|position| self.writer.lock().unwrap().roll(position))
    }

    /// Compresses every complete segment.
    pub fn compress(&self) -> Result<(), Error> {
        let roll = |position| self.writer.lock().unwrap().roll(position);
        self.compactor.compress(u64::MAX, &roll, &mut |_, _| true)
    }

    pub fn is_compacted(&self) -> bool {
        self.compactor.status().compacted_through >= self.model.last_position()
    }

    pub fn read(&self) -> Result<Vec<LogEntry>, Error> {
        let count = self.model.entries.lock().unwrap().len() as u64;
        self.reader.entries(1..count + 1)?.map(|entry| Ok(entry?.0)).collect()
    }

    /// The offsets whose markers are in any file, after decryption and decompression.
    pub fn markers(&self) -> Vec<u64> {
        let mut found = Vec::new();
        for content in all_contents(&*self.disk) {
            let content = kimberlite_testbed::with_decompressed(&content);
            let text = String::from_utf8_lossy(&content);
            let rests = text.split("<marker ").skip(1);
            found.extend(rests.filter_map(|rest| rest.split_once('>')?.0.parse::<u64>().ok()));
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Every entry is readable and has lost at most what was removed.
    pub fn check_readable(&self) -> Result<(), Error> {
        let (read, removed) = (self.read()?, self.model.of_block(STREAM, 0..0));
        for (now, before) in read.iter().zip(self.model.entries.lock().unwrap().iter()) {
            assert!(now.is_copy_of(before) && before.is_copy_of(now), "entry {}", now.index);
            assert!(compacted(now, &removed) == compacted(before, &removed), "entry {}", now.index);
        }
        Ok(())
    }

    /// Exactly the removed events are gone from all files, and nothing is damaged.
    pub fn assert_clean(&self) {
        assert!(self.is_compacted(), "{:?}", self.compactor);
        let (read, removed) = (self.read().unwrap(), self.model.of_block(STREAM, 0..0));
        let mut expected = Vec::new();
        for (now, before) in read.iter().zip(self.model.entries.lock().unwrap().iter()) {
            assert!(*now.draft == compacted(before, &removed), "entry {}", now.index);
            for row in before.draft.rows.iter().filter(|_| before.draft.epoch != VOID) {
                expected.extend(row.first_offset..row.first_offset + u64::from(row.count));
            }
        }
        let is_erased = |offset: &u64| removed.erased.iter().any(|range| range.contains(offset));
        expected.retain(|offset| *offset >= removed.expired_below && !is_erased(offset));
        assert_eq!(self.markers(), expected);
        for name in self.disk.list().unwrap() {
            let index = name.strip_prefix("state-").map(|rest| rest[..20].parse::<u64>().unwrap());
            assert!(index.is_none_or(|index| index >= self.model.last_position()), "{name}");
        }
        for segment in 1..=read[read.len() - 1].segment {
            Scrubber::from(&self.reader).check(segment).unwrap();
        }
        assert_eq!(self.reader.damage(), []);
    }
}

/// An entry with at most one block, as compaction must leave it.
fn compacted(entry: &LogEntry, removed: &StreamRemovals) -> EntryDraft {
    let mut draft = EntryDraft::clone(&entry.draft);
    let Ok(block) = StoredBlock::parse(&entry.draft.blocks) else { return draft };
    draft.blocks = match draft.epoch == VOID || block.header.end_offset() <= removed.expired_below {
        true => block.expired(),
        false => block.redacted(&removed.erased).unwrap(),
    };
    if draft.blocks != entry.draft.blocks {
        draft.rows[0].digest = 0;
    }
    draft
}

/// One block, whose events have their marker as data and as subject.
fn draft(offsets: Range<u64>, event_bytes: usize, timestamp_ns: u64) -> EntryDraft {
    let event = |n| NewEvent::new(format!("{:.<event_bytes$}", marker(n))).subject(marker(n));
    let batch = EventBatch::from_events(offsets.clone().map(event).collect::<Vec<_>>()).unwrap();
    let (tenant_id, stream_id, first_offset, count) = (1, STREAM, offsets.start, batch.count());
    let (content, body_crc, mut blocks) = (content_hash(batch.payload()), batch.crc(), Vec::new());
    let block =
        BlockDraft { tenant_id, stream_id, first_offset, timestamp_ns, count, content, body_crc };
    write_block(&mut blocks, &[7; 32], &block, batch.payload());
    let row = RequestRow { tenant_id, stream_id, first_offset, count, ..RequestRow::default() };
    let (sequence, acked_below) = (offsets.end, offsets.start);
    let rows = vec![RequestRow { producer_id: 5, sequence, acked_below, digest: body_crc, ..row }];
    let empty = EntryDraft::of_kind(EntryKind::Append);
    EntryDraft { timestamp_ns, rows, blocks, block_count: 1, ..empty }
}

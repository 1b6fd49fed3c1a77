//! Reads committed bytes, from any thread.

use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Weak};

use kimberlite_wire::{Error, ErrorCode};

use crate::damage::SegmentDamage;
use crate::disk::open_files::OpenFiles;
use crate::disk::waits::{has_missed, read_together};
use crate::entries::Entries;
use crate::errors::{corruption, storage};
use crate::format::block_location::BlockLocation;
use crate::format::packed::CHUNK_BYTES;
use crate::index::LogIndex;
use crate::index::segment_indexer::SegmentIndexer;
use crate::known_damage::header_crc;
use crate::maintenance::scheduler::Scheduler;
use crate::watch::LogWatch;

/// A disk with more damage needs no list.
const MAX_PLACES: usize = 1_000;
/// Blocks with a smaller gap between them are read by one call: moving the bytes together is
/// cheaper than another call.
const MAX_GAP_BYTES: usize = 4 << 10;

/// Reads bytes of segments, from any thread. Clones share their open files. A reader keeps working
/// after the writer has failed or was closed; the caller must read only what was committed.
#[derive(Clone, Debug)]
pub struct LogReader {
    pub(crate) files: Arc<OpenFiles>,
    index: LogIndex,
    early_end: Option<Arc<SegmentDamage>>,
    pub(crate) watch: Option<Arc<LogWatch>>,
    /// Alive as long as the writer is.
    pub(crate) indexer: Option<Weak<SegmentIndexer>>,
}

impl LogReader {
    pub(crate) fn new(files: Arc<OpenFiles>, index: LogIndex) -> LogReader {
        LogReader { files, index, early_end: None, watch: None, indexer: None }
    }

    pub(crate) fn indexed_by(self, indexer: Option<&Arc<SegmentIndexer>>) -> LogReader {
        LogReader { indexer: indexer.map(Arc::downgrade), ..self }
    }

    pub(crate) fn ending_early(self, damage: Option<SegmentDamage>) -> LogReader {
        LogReader { early_end: damage.map(Arc::new), ..self }
    }

    /// The damage before which a log that was opened read-only ends, although something proves that
    /// it went on.
    pub fn early_end(&self) -> Option<&SegmentDamage> {
        self.early_end.as_deref()
    }

    /// Follows the entries that others add to a read-only log. `None` for any other log.
    pub fn watch(&self) -> Option<LogWatch> {
        self.watch.as_deref().cloned()
    }

    /// The first known damage of each segment, in order.
    pub fn damage(&self) -> Vec<SegmentDamage> {
        let mut damage = self.index.segments.damage();
        damage.extend(self.early_end().cloned());
        damage
    }

    /// All known damage, in order; at most 1,000 places.
    pub fn damaged_places(&self) -> Vec<SegmentDamage> {
        let known = self.index.segments.known_damage();
        known.ranges().chain(self.early_end().cloned()).take(MAX_PLACES).collect()
    }

    /// Records a damaged block; returns whether the damage is new. Pass its bytes as `rejected` if
    /// its checksums are valid, because a scrub would otherwise consider it intact.
    pub fn note_damage(&self, block: &BlockLocation, why: &str, rejected: Option<&[u8]>) -> bool {
        let (segment, start) = (u64::from(block.segment), u64::from(block.start));
        let mut known = self.index.segments.known_damage();
        if let Some(crc) = rejected.and_then(header_crc) {
            known.segments.entry(segment).or_default().rejected_blocks.insert(start, crc);
        }
        known.add(segment, start..start + block.len() as u64, why)
    }

    /// The scheduler of the log's background jobs.
    pub fn scheduler(&self) -> &Scheduler {
        &self.files.scheduler
    }

    /// The index of blocks in complete segments.
    pub fn index(&self) -> &LogIndex {
        &self.index
    }

    /// Reads the entries with these indexes, which must be durable and may not be cut meanwhile.
    /// Finding the first one reads its segment up to it, so ask for long ranges.
    pub fn entries(&self, indexes: Range<u64>) -> Result<Entries, Error> {
        Entries::new(&self.index.segments, indexes)
    }

    /// Limits the number of segments and index files that stay open.
    pub fn set_max_open_files(&self, max_files: usize) {
        self.files.set_max_files(max_files);
    }

    /// Starts reading part of an open segment in the background.
    pub fn prefetch(&self, segment: u64, position: u32, len: u32) {
        if let Some(file) = self.files.segment_if_open(segment) {
            file.prefetch(position.into()..u64::from(position) + u64::from(len));
        }
    }

    /// Reads blocks into the start of `buffer`, one after the other, and fails like
    /// [`LogReader::read_at`]. Spare space in the buffer lets one call read blocks that are close
    /// together. At the first block that is not cached, it starts the reads of all remaining ones,
    /// and so waits for the disk only once.
    pub fn read_blocks(&self, blocks: &[BlockLocation], buffer: &mut [u8]) -> Result<(), Error> {
        let len = blocks.iter().map(BlockLocation::len).sum::<usize>();
        if len > buffer.len() {
            let detail =
                format!("the blocks take {len} bytes, but the buffer has {}", buffer.len());
            return Err(Error::new(ErrorCode::InvalidArgument, detail));
        }
        let (rest, mut filled) = (Cell::new(blocks), 0);
        let read = || {
            while !rest.get().is_empty() {
                let count = self.read_first_blocks(rest.get(), &mut buffer[filled..])?;
                if has_missed() {
                    break;
                }
                let (done, later) = rest.get().split_at(count);
                filled += done.iter().map(BlockLocation::len).sum::<usize>();
                rest.set(later);
            }
            Ok(())
        };
        read_together(read, || self.prefetch_blocks(rest.get()))
    }

    /// Reads as many blocks into `space` as one read covers, at least one. Returns their number.
    fn read_first_blocks(
        &self,
        blocks: &[BlockLocation],
        space: &mut [u8],
    ) -> Result<usize, Error> {
        let first = &blocks[0];
        let (close, span) = close_blocks(blocks, MAX_GAP_BYTES, space.len());
        let place_of = |block: &BlockLocation| {
            let at = (block.start - first.start) as usize;
            at..at + block.len()
        };
        let mut filled = 0;
        if let Some((in_chunk, span)) = self.blocks_in_chunk(blocks, close.len()) {
            let mut bytes = vec![0; span];
            self.read_at(first.segment.into(), first.start.into(), &mut bytes)?;
            for block in in_chunk {
                space[filled..][..block.len()].copy_from_slice(&bytes[place_of(block)]);
                filled += block.len();
            }
            return Ok(in_chunk.len());
        }
        self.read_at(first.segment.into(), first.start.into(), &mut space[..span])?;
        for block in close {
            let place = place_of(block);
            if place.start != filled {
                space.copy_within(place, filled);
            }
            filled += block.len();
        }
        Ok(close.len())
    }

    /// The first blocks that lie in one coded chunk of a packed segment, if there are more than
    /// `count`, and the length of their read. Separate reads would each fetch the whole chunk.
    fn blocks_in_chunk<'a>(
        &self,
        blocks: &'a [BlockLocation],
        count: usize,
    ) -> Option<(&'a [BlockLocation], usize)> {
        let (first, next) = blocks.first().zip(blocks.get(count))?;
        if next.segment != first.segment || next.start.abs_diff(first.start) as usize >= CHUNK_BYTES
        {
            return None;
        }
        let start = u64::from(first.start);
        let chunk = self.files.segment(first.segment.into()).ok()?.coded_chunk(start)?;
        let found = close_blocks(blocks, CHUNK_BYTES, (chunk.end - start) as usize);
        (found.0.len() > count).then_some(found)
    }

    fn prefetch_blocks(&self, mut blocks: &[BlockLocation]) {
        while let [first, ..] = blocks {
            let (close, span) = close_blocks(blocks, MAX_GAP_BYTES, usize::MAX);
            let start = u64::from(first.start);
            // If the file cannot be opened, the read that follows the prefetch reports the error.
            if let Ok(file) = self.files.segment(first.segment.into()) {
                file.prefetch(start..start + span as u64);
            }
            blocks = &blocks[close.len()..];
        }
    }

    /// Fills the buffer from a position in a segment. Fails with STORAGE if the disk fails, and
    /// with CORRUPTION if the segment is missing or too short; does not check the bytes themselves.
    pub fn read_at(&self, segment: u64, position: u64, buffer: &mut [u8]) -> Result<(), Error> {
        let read = self.files.segment(segment).and_then(|file| file.read_at(position, buffer));
        let count = read.map_err(|e| {
            if e.kind() == io::ErrorKind::NotFound && self.index.segments.summary(segment).is_some()
            {
                return corruption(segment, position, "the file is missing");
            }
            storage(
                format_args!("read {} bytes at {position} of segment {segment}", buffer.len()),
                &e,
            )
        })?;
        if count < buffer.len() {
            let why = format!("the file ends {} bytes too early", buffer.len() - count);
            return Err(corruption(segment, position + count as u64, why));
        }
        Ok(())
    }
}

/// The first blocks, at least one, that one read of at most `max_bytes` covers, and the length of
/// that read.
fn close_blocks(
    blocks: &[BlockLocation],
    max_gap_bytes: usize,
    max_bytes: usize,
) -> (&[BlockLocation], usize) {
    let first = &blocks[0];
    let (mut count, mut span) = (1, first.len());
    for block in &blocks[1..] {
        let gap = (block.start as usize).checked_sub(first.start as usize + span);
        let Some(gap) = gap.filter(|gap| *gap <= max_gap_bytes) else { break };
        if block.segment != first.segment || span + gap + block.len() > max_bytes {
            break;
        }
        (count, span) = (count + 1, span + gap + block.len());
    }
    (&blocks[..count], span)
}

//! Finds blocks by reading the log sequentially, which is faster than merging the indexes of many
//! streams when most blocks are wanted.
//!
//! A scan is only a shortcut. It stops at damage and at an entry larger than its buffer, and the
//! caller continues with the index, which reports any error.

use std::sync::Arc;

use kimberlite_wire::block::{BLOCK_MAGIC, BlockHeader};

use crate::disk::open_files::OpenFiles;
use crate::format::block_location::BlockLocation;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryHeader, REQUEST_ROW_BYTES, RequestRow};
use crate::format::padding::padding_len;
use crate::format::placement::PlacementCheck;
use crate::format::segment::{FRAME_BYTES, FRAME_MAGIC, SEGMENT_HEADER_BYTES, Seal};
use crate::format::sequencer::SequencerPosition;
use crate::index::LogIndex;
use crate::reader::LogReader;

/// Enough for padding, a frame, an entry's header, a few request rows and a block's header.
const LOOKAHEAD_BYTES: usize = 1 << 10;
/// A smaller entry is cheaper to read than to skip.
const MIN_SKIPPED_BYTES: usize = 16 << 10;

/// Receives the blocks of a scan.
pub trait ScanVisitor {
    /// Takes a block that begins at byte `at` of the buffer. Its body has not been validated. The
    /// block counts only if [`BlockScan::next_index`] advances past its entry.
    fn visit(&mut self, header: &BlockHeader, location: BlockLocation, at: usize);

    /// Whether none of the `count` blocks of an entry is wanted, judging by the first one.
    fn skips(&mut self, first: &BlockHeader, index: u64, count: u32) -> bool;
}

impl ScanVisitor for Vec<(u64, BlockLocation)> {
    fn visit(&mut self, header: &BlockHeader, location: BlockLocation, _: usize) {
        self.push((header.stream_id, location));
    }

    fn skips(&mut self, _: &BlockHeader, _: u64, _: u32) -> bool {
        false
    }
}

/// What one step of a scan has done.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ScanOutcome {
    /// The bytes of the buffer that it has consumed; 0 if the scan cannot continue.
    pub bytes: usize,
    /// The number of reads.
    pub reads: usize,
    /// The length of the next entry if that did not fit the buffer; otherwise 0.
    pub oversized: usize,
}

/// The buffer of one step. The scan's position corresponds to byte `outcome.bytes`.
struct Window<'a> {
    buffer: &'a mut [u8],
    filled: usize,
    /// The step ends with the first entry that reaches this byte.
    target: usize,
    outcome: ScanOutcome,
}

impl Window<'_> {
    fn rest(&self) -> &[u8] {
        &self.buffer[self.outcome.bytes..self.filled]
    }
}

/// A position in a sequential read of the log.
#[derive(Debug)]
pub struct BlockScan {
    files: Arc<OpenFiles>,
    segment: u32,
    position: u64,
    next_index: u64,
    /// Unknown until the scan reaches its first entry, which is known not to be void.
    sequencer: Option<SequencerPosition>,
    placement: PlacementCheck,
    timestamp_ns: u64,
    /// The bytes since the last skipped entry, which predict how many more are needed.
    read_ahead: usize,
    is_at_seal: bool,
}

impl LogReader {
    /// Starts a scan at the entry of `first`. Both blocks must come from the index, and `earlier`
    /// from an earlier entry nearby, because only blocks have known positions.
    pub fn scan_blocks(&self, earlier: &BlockLocation, first: &BlockLocation) -> BlockScan {
        self.index().scan_at(earlier.segment, earlier.start.into(), first.index)
    }
}

impl LogIndex {
    /// Starts a scan at the beginning of a segment, at or before the entry with this index.
    pub fn scan_segments(&self, index: u64) -> BlockScan {
        let segments = &self.segments;
        let segment = segments.segment_to_search(index);
        let previous = segments.summary(segment - 1);
        let next_index = previous.map_or(0, |previous| previous.last_index) + 1;
        let sequencer = Some(previous.map(|previous| previous.sequencer).unwrap_or_default());
        BlockScan { sequencer, ..self.scan_at(segment as u32, SEGMENT_HEADER_BYTES, next_index) }
    }

    fn scan_at(&self, segment: u32, position: u64, next_index: u64) -> BlockScan {
        BlockScan {
            files: self.segments.files.clone(),
            segment,
            position,
            next_index,
            sequencer: None,
            placement: PlacementCheck::default(),
            timestamp_ns: 0,
            read_ahead: 0,
            is_at_seal: false,
        }
    }
}

impl BlockScan {
    /// The byte of the segment at which the next read starts.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The first entry whose blocks have not been returned.
    pub fn next_index(&self) -> u64 {
        self.next_index
    }

    /// The commit time of the last entry that it has passed; 0 before the first.
    pub fn timestamp_ns(&self) -> u64 {
        self.timestamp_ns
    }

    /// A [step](BlockScan::step) that fills the buffer, stays in its segment, and adds all blocks to
    /// `found` with their stream ids. Returns the number of bytes that it consumed.
    pub fn read(
        &mut self,
        buffer: &mut [u8],
        last_index: u64,
        found: &mut Vec<(u64, BlockLocation)>,
    ) -> usize {
        let mut visited = Vec::new();
        (self.read_ahead, self.is_at_seal) = (buffer.len(), false);
        let outcome = self.step(buffer, buffer.len(), last_index, &mut visited);
        found.extend(visited.into_iter().filter(|(_, block)| block.index < self.next_index));
        outcome.bytes
    }

    /// Reads about `target_bytes` of whole entries, up to the committed index `last_index`. The rest
    /// of the buffer is for completing the last one.
    pub fn step(
        &mut self,
        buffer: &mut [u8],
        target_bytes: usize,
        last_index: u64,
        visitor: &mut dyn ScanVisitor,
    ) -> ScanOutcome {
        if std::mem::take(&mut self.is_at_seal) {
            (self.segment, self.position) = (self.segment.saturating_add(1), SEGMENT_HEADER_BYTES);
        }
        let target = target_bytes.min(buffer.len());
        let mut window = Window { buffer, filled: 0, target, outcome: ScanOutcome::default() };
        while self.next_index <= last_index
            && window.outcome.bytes < target
            && let Some(len) = self.take(&mut window, visitor)
        {
            window.outcome.bytes += len.min(window.rest().len());
            self.position += len as u64;
        }
        window.outcome
    }

    /// Makes `len` bytes available at the position, as far as the buffer and the file allow.
    fn fill(&self, window: &mut Window<'_>, len: usize) {
        let available = window.rest().len();
        if available >= len || window.filled == window.buffer.len() {
            return;
        }
        let needed = window.outcome.bytes + len;
        let end = needed.saturating_add(self.read_ahead).min(window.target).max(needed);
        let end = (end + 2 * LOOKAHEAD_BYTES).min(window.buffer.len());
        let (start, into) =
            (self.position + available as u64, &mut window.buffer[window.filled..end]);
        let file = self.files.segment(self.segment.into());
        window.filled += file.and_then(|file| file.read_at(start, into)).unwrap_or(0);
        window.outcome.reads += 1;
    }

    /// Returns the length of the padded frame, skipped block or entry at the position.
    fn take(&mut self, window: &mut Window<'_>, visitor: &mut dyn ScanVisitor) -> Option<usize> {
        self.fill(window, LOOKAHEAD_BYTES);
        let bytes = window.rest();
        let padding = padding_len(bytes, self.position) as usize;
        if bytes[padding..].starts_with(&FRAME_MAGIC) {
            let len = padding + FRAME_BYTES as usize;
            self.is_at_seal = Seal::is_seal(bytes.get(len..)?);
            return Some(len);
        } else if bytes.starts_with(&BLOCK_MAGIC) && self.sequencer.is_none() {
            let len = BlockHeader::decode(bytes).ok()?.block_len();
            self.read_ahead = self.read_ahead.saturating_add(len);
            return Some(len);
        }
        let header = EntryHeader::decode(bytes).ok()?;
        let len = (header.entry_len as usize).max(ENTRY_HEADER_BYTES).next_multiple_of(8);
        if header.index != self.next_index {
            return (header.index < self.next_index && self.sequencer.is_none()).then_some(len);
        }
        let previous = header.ordinal.wrapping_sub(1);
        let mut sequencer =
            self.sequencer.unwrap_or(SequencerPosition { epoch: header.epoch, ordinal: previous });
        let has_blocks = sequencer.admit_header(&header) && header.block_count > 0;
        if has_blocks
            && len >= MIN_SKIPPED_BYTES
            && let Some(Ok(first)) = bytes.get(blocks_start(&header)..).map(BlockHeader::decode)
            && visitor.skips(&first, header.index, header.block_count)
        {
            self.read_ahead = 0;
        } else {
            if has_blocks {
                self.visit_blocks(window, (&header, len), visitor)?;
            }
            self.read_ahead = self.read_ahead.saturating_add(len);
        }
        (self.sequencer, self.next_index) = (Some(sequencer), header.index + 1);
        self.timestamp_ns = header.timestamp_ns;
        Some(len)
    }

    fn visit_blocks(
        &mut self,
        window: &mut Window<'_>,
        (header, len): (&EntryHeader, usize),
        visitor: &mut dyn ScanVisitor,
    ) -> Option<()> {
        if len > window.buffer.len() - window.outcome.bytes {
            window.outcome.oversized = len;
            return None;
        }
        self.fill(window, len);
        let (entry, mut at) = (window.rest().get(..len)?, blocks_start(header));
        let rows = entry.get(ENTRY_HEADER_BYTES..at)?.chunks_exact(REQUEST_ROW_BYTES);
        let rows = rows.map(RequestRow::decode).map(|row| (row.stream_id, row.first_offset));
        self.placement.clear();
        for _ in 0..header.block_count {
            let block = BlockHeader::decode(entry.get(at..)?).ok()?;
            let location = BlockLocation {
                first_offset: block.first_offset,
                timestamp_ns: block.timestamp_ns,
                index: header.index,
                segment: self.segment,
                start: u32::try_from(self.position + at as u64).ok()?,
                body_len: block.body_len,
                count: block.count,
            };
            visitor.visit(&block, location, window.outcome.bytes + at);
            at = Some(at + location.len()).filter(|end| *end <= len)?;
            self.placement.add(&block, header.timestamp_ns);
        }
        self.placement.passes(rows).then_some(())
    }
}

fn blocks_start(header: &EntryHeader) -> usize {
    ENTRY_HEADER_BYTES + header.request_count as usize * REQUEST_ROW_BYTES
}

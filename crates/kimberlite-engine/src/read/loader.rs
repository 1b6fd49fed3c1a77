//! Loads blocks from the log's segments.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::{BlockLocation, LogIndex, LogReader};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, hide_writer_number};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};

use super::buffers::BufferPool;
use super::damage::Damage;
use super::tombstones::{is_recorded, may_be_compacted};
use crate::errors;
use crate::sql::PartialReads;
use crate::state::{CachedPage, Stream};

/// Blocks with a smaller gap between them are read by one call: moving the bytes together is
/// cheaper than another call.
const MAX_GAP_BYTES: u32 = 4 << 10;
/// How far around an offset damage is looked for; as much as a statement reads at a time.
const SEARCHED_BYTES: usize = 256 << 10;

/// Determines whether a log's files can be ahead of the applied state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogRole {
    Owner,
    Member,
    ReadOnly,
}

/// Loads blocks of any stream. Clones are cheap.
#[derive(Clone, Debug)]
pub(crate) struct BlockLoader {
    pub(super) log: LogReader,
    pub(super) buffers: Arc<BufferPool>,
    damage: Arc<Damage>,
    pub(crate) partial_reads: Arc<PartialReads>,
    pub(super) role: LogRole,
}

impl BlockLoader {
    pub(crate) fn new(log: LogReader, role: LogRole) -> BlockLoader {
        let damage = Arc::new(Damage::new(log.clone()));
        let partial_reads = Arc::new(PartialReads::new(log.clone()));
        BlockLoader { damage, partial_reads, log, role, buffers: Arc::default() }
    }

    /// The damage that was found so far.
    pub(crate) fn damage(&self) -> &Damage {
        &self.damage
    }

    /// The index of the blocks that are not in memory.
    pub(crate) fn index(&self) -> &LogIndex {
        self.log.index()
    }

    /// Loads whole blocks one after the other, and checks them. CORRUPTION if one is damaged.
    /// Damage is only noted if it is the only block, so that a caller who narrows it down counts
    /// once. The blocks are as readers get them.
    pub(crate) fn load_checked(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
    ) -> Result<Bytes, Error> {
        let stream_id = stream.identity.stream_id;
        let loaded = self.buffers.fill(blocks.iter().map(BlockLocation::len).sum(), |buffer| {
            let (filled, mut at) = (self.fill(blocks, buffer)?, 0);
            for block in blocks {
                hide_writer_number(&mut buffer[at..]);
                at += block.len();
            }
            Ok(filled)
        });
        let bytes = loaded.map_err(|error| match blocks {
            [only] => self.damage.note_unreadable(only, stream_id, error),
            _ => error,
        })?;
        let mut rest = &bytes[..];
        for block in blocks {
            let (loaded, after) = rest.split_at(block.len());
            rest = after;
            let Err(why) = check_block(stream, loaded) else { continue };
            if blocks.len() == 1 {
                return Err(self.damage.note(block, stream_id, why));
            }
            return Err(Error::new(ErrorCode::Corruption, why).with_value(block.first_offset));
        }
        self.with_tombstones(stream, blocks, bytes)
    }

    /// Replaces the loaded blocks that have erased events, which changes their lengths.
    pub(super) fn with_tombstones(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
        stored: Bytes,
    ) -> Result<Bytes, Error> {
        let (mut visible, mut copied, mut at) = (Vec::new(), 0, 0);
        for block in blocks {
            let end = at + block.len();
            if let Some(tombstone) = self.tombstone(stream, block, &stored[at..end])? {
                visible.extend_from_slice(&stored[copied..at]);
                visible.extend_from_slice(&tombstone);
                copied = end;
            }
            at = end;
        }
        if copied == 0 {
            return Ok(stored);
        }
        visible.extend_from_slice(&stored[copied..]);
        Ok(visible.into())
    }

    /// What readers get instead of a stored block, if it has erased events. REMOVED if compaction
    /// has emptied it after its expiry.
    #[inline(always)]
    pub(super) fn tombstone(
        &self,
        stream: &Stream,
        block: &BlockLocation,
        stored: &[u8],
    ) -> Result<Option<Vec<u8>>, Error> {
        match stream.has_removals() || may_be_compacted(stored) {
            true => self.derive_tombstone(stream, block, stored),
            false => Ok(None),
        }
    }

    #[cold]
    fn derive_tombstone(
        &self,
        stream: &Stream,
        block: &BlockLocation,
        stored: &[u8],
    ) -> Result<Option<Vec<u8>>, Error> {
        let erased = stream.erased(block.first_offset..block.end_offset());
        if erased.is_empty() && !may_be_compacted(stored) {
            return Ok(None);
        }
        let damaged = |why| self.damage.note(block, stream.identity.stream_id, why);
        let parsed = StoredBlock::parse(stored).map_err(|error| match Error::from(error) {
            error if error.code == ErrorCode::VersionMismatch => error,
            _ => damaged("the checksum does not match"),
        })?;
        if !is_recorded(stream, &parsed) {
            stream.check_retained(block.first_offset)?;
            return Err(self
                .unrecorded()
                .unwrap_or_else(|| damaged("events were removed without a ledger record")));
        }
        Ok(Some(parsed.tombstone(&erased)?))
    }

    /// The error for a compacted block without a record, unless that can only be damage.
    pub(super) fn unrecorded(&self) -> Option<Error> {
        let detail = "the database was compacted after it was opened read-only; reopen it";
        match self.role {
            LogRole::Owner => None,
            LogRole::Member => Some(errors::removal_pending()),
            LogRole::ReadOnly => Some(Error::new(ErrorCode::Storage, detail)),
        }
    }

    /// Looks for damage at or near the offset at which a statement failed, and records it. False if
    /// nothing is damaged.
    pub(crate) fn find_damage(&self, stream: &Stream, offset: u64) -> bool {
        let at = stream.head().0.saturating_sub(1).min(offset);
        let before = self.find_blocks_back(stream, &mut None, at, SEARCHED_BYTES);
        let after = self.find_blocks(stream, &mut None, at..u64::MAX, SEARCHED_BYTES);
        let blocks = before.into_iter().chain(after).flatten();
        let mut loads = blocks.map(|block| self.load_checked(stream, &[block]));
        loads.any(|loaded| loaded.is_err_and(|error| error.code == ErrorCode::Corruption))
    }

    /// Loads whole blocks one after the other as they are stored, without checking them.
    pub(crate) fn load(&self, blocks: &[BlockLocation]) -> Result<Bytes, Error> {
        let bytes = blocks.iter().map(BlockLocation::len).sum();
        self.buffers.fill(bytes, |buffer| self.fill(blocks, buffer))
    }

    /// Loads a part of one stored block, without its writer number.
    pub(crate) fn load_part(
        &self,
        block: &BlockLocation,
        part: Range<usize>,
    ) -> Result<Bytes, Error> {
        // The header is changed as a whole.
        let whole = match part.start < BLOCK_HEADER_BYTES {
            true => 0..part.end.max(BLOCK_HEADER_BYTES),
            false => part.clone(),
        };
        let start = u64::from(block.start) + whole.start as u64;
        let bytes = self.buffers.fill(whole.len(), |buffer| {
            self.log.read_at(u64::from(block.segment), start, &mut buffer[..whole.len()])?;
            if whole.start == 0 {
                hide_writer_number(buffer);
            }
            Ok(whole.len())
        })?;
        Ok(bytes.slice(part.start - whole.start..part.end - whole.start))
    }

    fn fill(&self, blocks: &[BlockLocation], buffer: &mut [u8]) -> Result<usize, Error> {
        let mut filled = 0;
        let mut rest = blocks;
        while let Some(first) = rest.first() {
            let (count, span) = adjacent_blocks(rest, buffer.len() - filled);
            let into = &mut buffer[filled..filled + span];
            self.log.read_at(u64::from(first.segment), u64::from(first.start), into)?;
            let base = filled;
            for block in &rest[..count] {
                let at = base + (block.start - first.start) as usize;
                if at != filled {
                    buffer.copy_within(at..at + block.len(), filled);
                }
                filled += block.len();
            }
            rest = &rest[count..];
        }
        Ok(filled)
    }

    /// The first blocks that hold offsets of a range and fit into `max_bytes`; at least one if the
    /// range has any.
    pub(crate) fn find_blocks(
        &self,
        stream: &Stream,
        cached_page: &mut CachedPage,
        offsets: Range<u64>,
        max_bytes: usize,
    ) -> Result<Vec<BlockLocation>, Error> {
        let mut found = FoundBlocks { blocks: Vec::new(), bytes: 0, max_bytes };
        let Range { start, end } = offsets;
        match stream.walk(self.index(), cached_page, start, end, |block| found.add(block)) {
            // The blocks before a lost segment come first; the next call begins there and fails.
            Err(error) if error.code != ErrorCode::Corruption || found.blocks.is_empty() => {
                Err(error)
            }
            _ => Ok(found.blocks),
        }
    }

    /// The block that holds an offset and those before it that fit into `max_bytes`, at least one,
    /// in ascending order.
    pub(crate) fn find_blocks_back(
        &self,
        stream: &Stream,
        cached_page: &mut CachedPage,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Vec<BlockLocation>, Error> {
        let mut found = FoundBlocks { blocks: Vec::new(), bytes: 0, max_bytes };
        stream.walk_back(self.index(), cached_page, offset, |block| found.add(block))?;
        found.blocks.reverse();
        Ok(found.blocks)
    }
}

/// Blocks that fit into `max_bytes`, or the first one if that is larger.
struct FoundBlocks {
    blocks: Vec<BlockLocation>,
    bytes: usize,
    max_bytes: usize,
}

impl FoundBlocks {
    /// Adds a block if it fits; returns whether another one may.
    fn add(&mut self, block: &BlockLocation) -> bool {
        self.bytes += block.len();
        let fits = self.blocks.is_empty() || self.bytes <= self.max_bytes;
        if fits {
            self.blocks.push(*block);
        }
        fits && self.bytes < self.max_bytes
    }
}

/// Whether a loaded block belongs to the stream and is as it was written.
fn check_block(stream: &Stream, block: &[u8]) -> Result<(), &'static str> {
    let header = BlockHeader::decode(block).map_err(|_| "the block's header is invalid")?;
    let identity = &stream.identity;
    if (header.tenant_id, header.stream_id) != (identity.tenant_id, identity.stream_id) {
        return Err("the block belongs to another stream");
    }
    let padding_start = BLOCK_HEADER_BYTES + header.body_len as usize;
    let body = block.get(BLOCK_HEADER_BYTES..padding_start);
    match body.map(crc32c::crc32c) {
        Some(crc) if crc == header.body_crc => check_padding(&block[padding_start..]),
        _ => Err("the checksum does not match"),
    }
}

/// No checksum covers a block's padding, but clients reject the block unless it is zero.
pub(super) fn check_padding(padding: &[u8]) -> Result<(), &'static str> {
    if padding.iter().all(|byte| *byte == 0) { Ok(()) } else { Err("the padding is not zero") }
}

/// How many of the first blocks one read of at most `max_bytes` covers, and how many bytes it
/// reads.
fn adjacent_blocks(blocks: &[BlockLocation], max_bytes: usize) -> (usize, usize) {
    let Some(first) = blocks.first() else { return (0, 0) };
    let (mut count, mut span) = (1, first.len());
    for block in &blocks[1..] {
        let end = first.start as usize + span;
        let gap = (block.start as usize).checked_sub(end);
        let is_close = gap.is_some_and(|gap| gap <= MAX_GAP_BYTES as usize);
        if block.segment != first.segment || !is_close {
            break;
        }
        let longer = (block.start - first.start) as usize + block.len();
        if longer > max_bytes {
            break;
        }
        (count, span) = (count + 1, longer);
    }
    (count, span)
}

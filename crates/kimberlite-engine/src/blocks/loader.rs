//! Loads blocks from the log's segments.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::partial_reads::PartialReads;
use kimberlite_log::{BlockLocation, BlockScan, LogIndex, LogReader};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};
use tokio::sync::Semaphore;

use super::buffers::BufferPool;
use super::damage::Damage;
use super::later_removals::{LaterRemovals, outdated};
use super::paused_checks::PausedChecks;
use super::tombstones::is_recorded;
use super::validation::ExpectedBlock;
use crate::errors;
use crate::state::{AppliedState, BlockCache, CachedPage, Stream};

/// The total size of the large blocks and runs that stay in memory while they are sent.
pub(crate) const HELD_BYTES: usize = 16 << 20;
/// Enough for a typical aggregate, whose list then never grows.
const RESERVED_LOCATIONS: u64 = 64;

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
    log: LogReader,
    pub(super) buffers: Arc<BufferPool>,
    /// A permit for each of [`HELD_BYTES`].
    pub(crate) held: Arc<Semaphore>,
    damage: Arc<Damage>,
    pub(crate) partial_reads: Arc<PartialReads>,
    pub(crate) later_removals: Arc<LaterRemovals>,
    pub(crate) paused_checks: Arc<PausedChecks>,
    role: LogRole,
    pub(crate) cache: Option<Arc<BlockCache>>,
}

impl BlockLoader {
    pub(crate) fn new(
        log: LogReader,
        role: LogRole,
        applied: &AppliedState,
        cache_bytes: u64,
    ) -> BlockLoader {
        let damage = Arc::new(Damage::new(log.clone()));
        let partial_reads = Arc::new(PartialReads::new(log.clone(), cache_bytes));
        let later_removals = Arc::new(LaterRemovals::new(log.watch(), applied));
        BlockLoader {
            log,
            buffers: Arc::default(),
            held: Arc::new(Semaphore::new(HELD_BYTES)),
            damage,
            partial_reads,
            later_removals,
            paused_checks: Arc::default(),
            role,
            cache: None,
        }
    }

    /// A loader that prefers cached blocks and the index's copies, and validates them like stored ones.
    pub(crate) fn with_cache(&self, applied: &AppliedState) -> BlockLoader {
        BlockLoader { cache: Some(applied.block_cache.clone()), ..self.clone() }
    }

    pub(crate) fn set_max_open_files(&self, max_files: usize) {
        self.log.set_max_open_files(max_files);
    }

    /// The damage that was found so far.
    pub(crate) fn damage(&self) -> &Damage {
        &self.damage
    }

    /// The index of the blocks that are not in memory.
    pub(crate) fn index(&self) -> &LogIndex {
        self.log.index()
    }

    /// The number of events in the transaction at a position; `None` if the entry is none. It reads
    /// the entry's segment up to it.
    pub(crate) fn transaction_events(&self, position: u64) -> Result<Option<u64>, Error> {
        let Some((entry, _)) = self.log.entries(position..position + 1)?.next().transpose()? else {
            return Ok(None);
        };
        let mut rows = entry.draft.rows.iter();
        let transaction = rows.find(|row| row.stream_id == 0 && row.count > 0);
        Ok(transaction.map(|row| u64::from(row.count)))
    }

    /// Starts a scan of the log at the entry of `first`, which closely follows that of `earlier`.
    pub(crate) fn start_scan(&self, earlier: &BlockLocation, first: &BlockLocation) -> BlockScan {
        self.log.scan_blocks(earlier, first)
    }

    /// Loads the header of a retained block without its body.
    pub(crate) fn header(
        &self,
        stream: &Stream,
        block: &BlockLocation,
    ) -> Result<BlockHeader, Error> {
        let bytes = self.read_start(block, BLOCK_HEADER_BYTES)?;
        self.retained_header(stream, block, &bytes)
    }

    /// The same for many ascending blocks. Headers that are close together take one read.
    pub(crate) fn headers(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
    ) -> Result<Vec<BlockHeader>, Error> {
        let without_body = |block: &BlockLocation| BlockLocation { body_len: 0, ..*block };
        let places = Vec::from_iter(blocks.iter().map(without_body));
        let mut bytes = vec![0; blocks.len() * BLOCK_HEADER_BYTES];
        if !is_readable(self.log.read_blocks(&places, &mut bytes))? {
            return blocks.iter().map(|block| self.header(stream, block)).collect();
        }
        let stored = blocks.iter().zip(bytes.chunks(BLOCK_HEADER_BYTES));
        stored.map(|(block, bytes)| self.retained_header(stream, block, bytes)).collect()
    }

    fn retained_header(
        &self,
        stream: &Stream,
        block: &BlockLocation,
        bytes: &[u8],
    ) -> Result<BlockHeader, Error> {
        let header = ExpectedBlock::new(stream, block).header(bytes, &self.damage)?;
        match header.is_expired() {
            false => Ok(header),
            true if block.first_offset < stream.first_offset() => {
                Err(errors::removed_meanwhile(&stream.identity.name))
            }
            true => Err(self.unrecorded(stream, block)),
        }
    }

    /// The same for a block that may have expired, or whose tenant was deleted.
    pub(crate) fn stored_header(
        &self,
        stream_id: u64,
        location: &BlockLocation,
    ) -> Result<BlockHeader, Error> {
        let bytes = self.read_start(location, BLOCK_HEADER_BYTES)?;
        ExpectedBlock { tenant_id: None, stream_id, location }.header(&bytes, &self.damage)
    }

    /// What readers get instead of a block with erased events. REMOVED if compaction has emptied it
    /// after its expiry.
    #[cold]
    pub(super) fn tombstone(
        &self,
        stream: &Stream,
        block: &BlockLocation,
        stored: &StoredBlock<'_>,
    ) -> Result<Vec<u8>, Error> {
        if !is_recorded(stream, stored) {
            stream.check_retained(block.first_offset)?;
            return Err(self.unrecorded(stream, block));
        }
        Ok(stored.tombstone(&stream.erased(block.first_offset..block.end_offset()))?)
    }

    /// Fails if another process has compacted the block since this one opened the log read-only.
    pub(crate) fn check_current(
        &self,
        stream: &Stream,
        block: &BlockLocation,
        stored: &StoredBlock<'_>,
    ) -> Result<(), Error> {
        let is_current = self.role != LogRole::ReadOnly || is_recorded(stream, stored);
        if is_current { Ok(()) } else { Err(self.unrecorded(stream, block)) }
    }

    /// The error for a compacted block without a ledger record.
    pub(super) fn unrecorded(&self, stream: &Stream, block: &BlockLocation) -> Error {
        let why = "events were removed without a ledger record";
        match self.role {
            LogRole::Owner => self.damage.note(block, stream.identity.stream_id, why),
            LogRole::Member => errors::removal_pending(),
            LogRole::ReadOnly => outdated(),
        }
    }

    /// Reads whole blocks one after the other without validating them, and applies `edit` to each.
    /// If they all belong to a `stream`, a repeated read leaves valid ones in the cache.
    pub(super) fn read(
        &self,
        (blocks, stream): (&[BlockLocation], Option<&Stream>),
        edit: impl Fn(&mut [u8]),
    ) -> Result<Bytes, Error> {
        let len_of =
            |blocks: &[BlockLocation]| blocks.iter().map(BlockLocation::len).sum::<usize>();
        let len = len_of(blocks);
        self.buffers.fill(len, |buffer| {
            let missing = match &self.cache {
                Some(cache) => cache.copy_ends(blocks, &mut buffer[..len]),
                None => 0..blocks.len(),
            };
            let (start, uncached) = (len_of(&blocks[..missing.start]), &blocks[missing.clone()]);
            // Reads use any spare space for the gaps between blocks.
            let end =
                if missing.end == blocks.len() { buffer.len() } else { start + len_of(uncached) };
            let space = &mut buffer[start..end];
            let (is_filled, mut at) = (is_readable(self.log.read_blocks(uncached, space))?, 0);
            if let (Some(cache), Some(stream), true) = (&self.cache, stream, is_filled) {
                cache.offer(uncached, space, |block, bytes| {
                    !stream.has_removed(block.first_offset..block.end_offset())
                        && stream.check_alive().is_ok()
                        && ExpectedBlock::new(stream, block).is_original(bytes)
                });
            }
            for block in blocks {
                let bytes = &mut buffer[at..at + block.len()];
                if !is_filled {
                    self.read_one(block, bytes)?;
                }
                edit(bytes);
                at += block.len();
            }
            Ok(at)
        })
    }

    /// Reads the first bytes of a block without validating them.
    pub(super) fn read_start(&self, block: &BlockLocation, len: usize) -> Result<Bytes, Error> {
        self.buffers.fill(len, |buffer| self.read_one(block, &mut buffer[..len]).map(|()| len))
    }

    /// An unreadable block becomes zeroes, so that validation reports it like any other damage.
    pub(super) fn read_one(&self, block: &BlockLocation, bytes: &mut [u8]) -> Result<(), Error> {
        if !is_readable(self.log.read_at(block.segment.into(), block.start.into(), bytes))? {
            bytes.fill(0);
        }
        Ok(())
    }

    /// The block that holds an offset, which must exist.
    pub(crate) fn block_at(&self, stream: &Stream, offset: u64) -> Result<BlockLocation, Error> {
        self.block_near(stream, &mut None, offset)
    }

    /// The same for one of many offsets that are close together.
    pub(crate) fn block_near(
        &self,
        stream: &Stream,
        cached_page: &mut CachedPage,
        offset: u64,
    ) -> Result<BlockLocation, Error> {
        let mut found = self.find_blocks(stream, cached_page, offset..offset + 1, 0)?;
        found.pop().ok_or_else(|| missing_block(stream, offset))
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
        let Range { start, end } = offsets;
        let blocks = Vec::with_capacity(end.saturating_sub(start).min(RESERVED_LOCATIONS) as usize);
        let mut found = FoundBlocks { blocks, bytes: 0, max_bytes };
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

pub(crate) fn missing_block(stream: &Stream, offset: u64) -> Error {
    let stream_id = stream.identity.stream_id;
    Error::new(ErrorCode::Internal, format!("stream {stream_id} has no block at offset {offset}"))
}

/// Distinguishes lost data from other failures of a read.
fn is_readable(read: Result<(), Error>) -> Result<bool, Error> {
    match read {
        Err(error) if error.code != ErrorCode::Corruption => Err(error),
        read => Ok(read.is_ok()),
    }
}

//! A stream: its identity, its end, its recent blocks, and the tasks that wait for more.

use std::ops::Range;
use std::sync::{Arc, OnceLock, PoisonError};

use kimberlite_log::BlockLocation;
use kimberlite_proof::{Deletion, Head};
use kimberlite_wire::block::{self, BlockHeader, Hash};
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::recent_blocks::RecentBlocks;
use super::removals::RemovedEvents;
use super::stream_names::{self, AUDIT_STREAM, LEDGER_STREAM, REQUESTS_STREAM};
use crate::sync::{
    AtomicBool, AtomicU64, Mutex, MutexGuard, Ordering, RwLock, RwLockReadGuard, RwLockWriteGuard,
    lock,
};
use crate::waiters::Waiters;

/// What never changes about a stream.
#[derive(Clone, Debug)]
pub(crate) struct StreamIdentity {
    pub(crate) stream_id: u64,
    pub(crate) tenant_id: u64,
    pub(crate) name: String,
    pub(crate) data_class: DataClass,
    pub(crate) created_ns: u64,
    /// The position of its creation.
    pub(crate) created_at: u64,
}

impl StreamIdentity {
    pub(crate) fn genesis(&self) -> Hash {
        block::genesis(self.tenant_id, self.stream_id, &self.name, self.data_class)
    }
}

#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) identity: StreamIdentity,
    blocks: RwLock<StreamBlocks>,
    /// Woken after blocks were added, and when the stream is deleted.
    pub(crate) waiters: Waiters,
    /// Whether its tenant was deleted.
    deleted: AtomicBool,
    /// TENANT_MOVED, if a move has deleted its tenant.
    moved: OnceLock<Arc<Error>>,
    /// The position of its own deletion; 0 while it exists.
    ended_at: AtomicU64,
    /// Set by the first removal, so that reads of other streams take no lock.
    pub(super) removed: OnceLock<Arc<Mutex<RemovedEvents>>>,
}

/// A stream's end, and its blocks in segments that the log's index does not cover yet.
#[derive(Debug)]
pub(super) struct StreamBlocks {
    pub(crate) recent: RecentBlocks,
    pub(crate) next_offset: u64,
    pub(crate) data_bytes: u64,
    pub(crate) head: Hash,
    /// The timestamp of the last block; 0 without blocks.
    pub(crate) last_timestamp_ns: u64,
    /// The position of the last block; 0 without blocks.
    pub(crate) last_index: u64,
}

impl StreamBlocks {
    /// Members of different releases compare the history digest, so this must not change.
    fn digest(&self) -> u64 {
        let start = std::array::from_fn(|at| self.head[at]);
        if self.next_offset == 0 { 0 } else { u64::from_le_bytes(start) }
    }
}

/// The effect of [`Stream::add`].
pub(super) struct AddedBlock {
    pub(super) is_first_in_segment: bool,
    /// The position of the stream's previous block; 0 if there is none.
    pub(super) previous_index: u64,
    /// The bits of the history digest that the block flips.
    pub(super) digest_change: u64,
}

impl Stream {
    pub(crate) fn new(identity: StreamIdentity) -> Stream {
        let head = identity.genesis();
        let blocks = StreamBlocks {
            recent: RecentBlocks::default(),
            next_offset: 0,
            data_bytes: 0,
            head,
            last_timestamp_ns: 0,
            last_index: 0,
        };
        Stream::with_blocks(identity, blocks)
    }

    /// A stream from a checkpoint.
    pub(super) fn with_blocks(identity: StreamIdentity, blocks: StreamBlocks) -> Stream {
        Stream {
            identity,
            blocks: RwLock::new(blocks),
            waiters: Waiters::default(),
            deleted: AtomicBool::new(false),
            moved: OnceLock::new(),
            ended_at: AtomicU64::new(0),
            removed: OnceLock::new(),
        }
    }

    /// A stream that was deleted at a position. It has only its identity and its end.
    pub(crate) fn from_deletion(tenant_id: u64, deletion: &Deletion, position: u64) -> Stream {
        let identity = StreamIdentity {
            stream_id: deletion.stream_id,
            tenant_id,
            name: deletion.name.clone(),
            data_class: deletion.class(),
            created_ns: 0,
            created_at: deletion.created_position,
        };
        let blocks = StreamBlocks {
            recent: RecentBlocks::default(),
            next_offset: deletion.next_offset,
            data_bytes: 0,
            head: deletion.chain,
            last_timestamp_ns: 0,
            last_index: deletion.last_position,
        };
        Stream { ended_at: AtomicU64::new(position), ..Stream::with_blocks(identity, blocks) }
    }

    /// The ledger record that deletes it at its current end.
    pub(crate) fn deletion(&self) -> Deletion {
        let StreamBlocks { next_offset, last_index, head, .. } = *self.blocks();
        Deletion {
            stream_id: self.identity.stream_id,
            name: self.identity.name.clone(),
            data_class: self.identity.data_class.number(),
            created_position: self.identity.created_at,
            last_position: last_index,
            next_offset,
            chain: head,
        }
    }

    /// Whether it is its tenant's audit stream.
    pub(crate) fn is_audit(&self) -> bool {
        self.identity.name == AUDIT_STREAM
    }

    /// Whether it is its tenant's ledger.
    pub(crate) fn is_ledger(&self) -> bool {
        self.identity.name == LEDGER_STREAM
    }

    /// Whether it stores the subjects of its tenant's erasure requests.
    pub(crate) fn is_requests(&self) -> bool {
        self.identity.name == REQUESTS_STREAM
    }

    /// Whether only the engine writes it.
    #[inline]
    pub(crate) fn is_internal(&self) -> bool {
        stream_names::is_internal(&self.identity.name)
    }

    /// Its end and recent blocks. The committer waits while this is held.
    #[inline]
    pub(super) fn blocks(&self) -> RwLockReadGuard<'_, StreamBlocks> {
        // A writer that panicked has either added a block or not, so that the list is valid.
        self.blocks.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first offset whose block's location is in memory, or else the stream's next offset.
    pub(crate) fn recent_start(&self) -> u64 {
        let blocks = self.blocks();
        blocks.recent.first().map_or(blocks.next_offset, |first| first.first_offset)
    }

    fn blocks_mut(&self) -> RwLockWriteGuard<'_, StreamBlocks> {
        self.blocks.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a committed block. CORRUPTION if it does not begin at the next offset.
    pub(super) fn add(
        &self,
        header: &BlockHeader,
        index: u64,
        segment: u64,
        start: u64,
    ) -> Result<AddedBlock, Error> {
        let mut blocks = self.blocks_mut();
        if header.first_offset != blocks.next_offset {
            let detail = format!(
                "entry {index} holds a block at offset {} of stream {}, whose next offset is {}",
                header.first_offset, self.identity.stream_id, blocks.next_offset
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        let to_u32 = |what: &str, number: u64| {
            u32::try_from(number).map_err(|_| {
                let detail = format!("the {what} of entry {index} is {number}, above 32 bits");
                Error::new(ErrorCode::Corruption, detail)
            })
        };
        let block = BlockLocation {
            first_offset: header.first_offset,
            timestamp_ns: header.timestamp_ns,
            index,
            segment: to_u32("segment", segment)?,
            start: to_u32("position", start)?,
            body_len: header.body_len,
            count: header.count,
        };
        let (previous_index, previous_digest) = (blocks.last_index, blocks.digest());
        let is_first_in_segment = blocks.recent.push(block);
        blocks.next_offset = block.end_offset();
        blocks.data_bytes += block.data_bytes();
        blocks.head = header.chain;
        (blocks.last_timestamp_ns, blocks.last_index) = (block.timestamp_ns, index);
        let digest_change = previous_digest ^ blocks.digest();
        Ok(AddedBlock { is_first_in_segment, previous_index, digest_change })
    }

    /// Drops the locations of blocks in segments up to this one, which the log's index now has.
    pub(super) fn forget_segments(&self, last_segment: u64) {
        // The lock is released before the memory is freed.
        let forgotten = self.blocks_mut().recent.forget(last_segment);
        drop(forgotten);
    }

    /// Its share of the history digest.
    pub(super) fn digest(&self) -> u64 {
        self.blocks().digest()
    }

    /// The next offset, and the hash at the end of the chain.
    pub(crate) fn head(&self) -> (u64, Hash) {
        let blocks = self.blocks();
        (blocks.next_offset, blocks.head)
    }

    /// The ledger record that describes its current end.
    pub(crate) fn newest_head(&self) -> Head {
        let (stream_id, genesis) = (self.identity.stream_id, self.identity.genesis());
        let StreamBlocks { next_offset, last_timestamp_ns, head, .. } = *self.blocks();
        Head { stream_id, genesis, next_offset, timestamp_ns: last_timestamp_ns, chain: head }
    }

    /// The position of its last block; 0 without blocks.
    pub(crate) fn last_index(&self) -> u64 {
        self.blocks().last_index
    }

    /// The commit time of its last block; 0 without blocks.
    pub(crate) fn last_timestamp_ns(&self) -> u64 {
        self.blocks().last_timestamp_ns
    }

    #[inline]
    pub(crate) fn has_removals(&self) -> bool {
        self.removed.get().is_some()
    }

    /// Its removed events, if it has any. The committer waits while this is held.
    #[inline]
    pub(crate) fn removed(&self) -> Option<MutexGuard<'_, RemovedEvents>> {
        self.removed.get().map(|removed| lock(removed))
    }

    /// The first offset that has not expired.
    #[inline]
    pub(crate) fn first_offset(&self) -> u64 {
        self.removed().map_or(0, |removed| removed.first_offset)
    }

    /// The first retained offset, and the chain hash before it.
    pub(crate) fn chain_start(&self) -> (u64, Hash) {
        let start = self.removed().map(|removed| (removed.first_offset, removed.chain));
        start.filter(|(offset, _)| *offset > 0).unwrap_or_else(|| (0, self.identity.genesis()))
    }

    /// The end of the expired blocks that still await their record; 0 if there are none.
    pub(crate) fn emptied_below(&self) -> u64 {
        let last = self.removed().and_then(|r| r.unrecorded_expired.within(0..u64::MAX).last());
        last.map_or(0, |range| range.end)
    }

    /// Whether any of these offsets is in a block that compaction has emptied before its record.
    pub(crate) fn awaits_record(&self, offsets: Range<u64>) -> bool {
        self.removed().is_some_and(|removed| {
            let mut sets = [&removed.unrecorded_expired, &removed.unrecorded_erased].into_iter();
            sets.any(|set| set.within(offsets.clone()).next().is_some())
        })
    }

    /// The erased offsets within a range.
    #[inline]
    pub(crate) fn erased(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        self.removed().map_or_else(Vec::new, |removed| removed.erased.within(offsets).collect())
    }

    /// Whether all of these events were erased, even if their tombstones have expired since.
    pub(crate) fn was_erased(&self, offsets: Range<u64>) -> bool {
        self.removed().is_some_and(|removed| removed.erased.covers(offsets))
    }

    /// Whether any of these events was erased or has expired.
    pub(crate) fn has_removed(&self, offsets: Range<u64>) -> bool {
        self.removed().is_some_and(|removed| {
            offsets.start < removed.first_offset
                || removed.erased.within(offsets.clone()).next().is_some()
                || removed.expired_ranges.within(offsets).next().is_some()
        })
    }

    /// A number that changes with every erasure of the subject whose newest event is at an offset.
    pub(crate) fn erasure_stamp(&self, newest: u64) -> u64 {
        self.removed().map_or(0, |removed| removed.gaps.erasure_stamp(newest))
    }

    /// A number that changes with every erasure and expiry in the stream.
    pub(crate) fn removal_stamp(&self) -> u64 {
        self.removed().map_or(0, |removed| removed.gaps.last_removal())
    }

    /// Sets the chain hash if the stream ends at this offset. Compacted blocks have lost theirs.
    pub(super) fn restore_head(&self, next_offset: u64, chain: Hash) {
        let mut blocks = self.blocks_mut();
        if blocks.next_offset == next_offset && blocks.head == Hash::default() {
            blocks.head = chain;
        }
    }

    /// Whether, with this next offset, it is a client's stream whose events have all expired.
    #[inline]
    pub(super) fn is_emptied_at(&self, next_offset: u64) -> bool {
        next_offset > 0 && self.first_offset() == next_offset && !self.is_internal()
    }

    pub(super) fn end(&self, position: u64) {
        self.ended_at.store(position, Ordering::SeqCst);
    }

    /// Whether it was deleted, other than with its tenant.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended_at.load(Ordering::SeqCst) > 0
    }

    /// STREAM_NOT_FOUND if it was deleted at or before a position.
    pub(crate) fn check_exists_at(&self, position: u64) -> Result<(), Error> {
        if (1..=position).contains(&self.ended_at.load(Ordering::SeqCst)) {
            let detail = format!("stream {:?} was deleted", self.identity.name);
            return Err(Error::new(ErrorCode::StreamNotFound, detail));
        }
        Ok(())
    }

    /// Ends the stream, whose tenant was deleted.
    pub(super) fn mark_deleted(&self, moved: Option<&Arc<Error>>) {
        if let Some(moved) = moved {
            self.moved.get_or_init(|| moved.clone());
        }
        self.deleted.store(true, Ordering::SeqCst);
        self.waiters.wake_all();
    }

    /// TENANT_NOT_FOUND once its tenant was deleted, or TENANT_MOVED after a move.
    pub(crate) fn check_alive(&self) -> Result<(), Error> {
        if self.deleted.load(Ordering::SeqCst) {
            if let Some(moved) = self.moved.get() {
                return Err(Error::clone(moved));
            }
            let detail = format!("tenant {} was deleted", self.identity.tenant_id);
            return Err(Error::new(ErrorCode::TenantNotFound, detail));
        }
        Ok(())
    }
}

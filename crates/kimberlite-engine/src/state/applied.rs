//! The applied state that every thread may read.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, PoisonError};

use kimberlite_log::{LogIndex, LogReader};
use kimberlite_wire::{Error, ErrorCode};

use super::block_cache::BlockCache;
use super::catalogue::Catalogue;
use super::recent_times::RecentTimes;
use super::stream::Stream;
use super::tail_cache::TailCache;
use crate::errors;
use crate::sync::{
    AtomicBool, AtomicU64, Mutex, Ordering, RwLock, RwLockReadGuard, RwLockWriteGuard, lock,
};
use crate::waiters::Waiters;

/// OFFSET_OUT_OF_RANGE if a position from which to go on is beyond the one after the newest.
pub(crate) fn check_position(what: &str, position: u64, newest: u64) -> Result<(), Error> {
    if position <= newest + 1 {
        return Ok(());
    }
    let detail = format!(
        "{what} is {position}, but the database is at position {newest}, so the position is wrong \
         or the database was restored from an older backup or copy"
    );
    Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(newest + 1))
}

/// By tenant and name: the digest of a reader's filter, and its types.
type ReaderTypes = BTreeMap<(u64, String), (u64, Vec<String>)>;

/// The state up to the applied position.
#[derive(Debug)]
pub(crate) struct AppliedState {
    pub(super) catalogue: RwLock<Catalogue>,
    pub(super) times: RwLock<RecentTimes>,
    /// By segment: the streams that keep the locations of their blocks in it in memory.
    pub(super) streams_by_segment: Mutex<BTreeMap<u64, Vec<Arc<Stream>>>>,
    /// The committer waits while this is locked.
    pub(crate) tails: Mutex<TailCache>,
    pub(crate) block_cache: Arc<BlockCache>,
    /// The log's index, unless this state only serves to write checkpoints.
    pub(crate) index: OnceLock<LogIndex>,
    /// The log itself, which is set together with its index.
    pub(crate) log: OnceLock<LogReader>,
    /// Whether this engine may add the entry that copies in the index require.
    pub(crate) may_require_format_5: AtomicBool,
    /// The address of a cluster member that cannot apply entries of format 6, if there is one.
    pub(crate) member_below_format_6: Mutex<Option<String>>,
    /// Whether the last attempt to register summary types had to wait for that member.
    pub(crate) has_skipped_summaries: AtomicBool,
    /// Whether any unique index has existed since the start. Other databases' appends skip them.
    pub(super) has_unique_indexes: AtomicBool,
    position: AtomicU64,
    /// Woken when the position has grown, and when the engine closes.
    pub(crate) waiters: Waiters,
    /// Woken when a named reader or worker group has changed, and when the engine closes.
    pub(crate) reader_waiters: Waiters,
    /// The event types of the named readers that were opened here. The log has only their digests.
    pub(crate) reader_types: Mutex<ReaderTypes>,
    closed: AtomicBool,
    /// The defect that ended the engine, if one did.
    failure: OnceLock<Error>,
    /// Whether other members of a cluster may have applied more.
    pub(crate) may_lag: bool,
    /// A local setting, which governs only what this engine decides.
    pub(crate) removal_enabled: AtomicBool,
    /// A local setting, which governs only the layout of the blocks that this engine writes.
    pub(crate) has_signing_key: AtomicBool,
    /// Set while a restore or repair adds its records, which frozen tenants need too.
    pub(crate) is_recovering: AtomicBool,
}

impl AppliedState {
    pub(crate) fn new() -> AppliedState {
        AppliedState {
            catalogue: RwLock::default(),
            times: RwLock::default(),
            streams_by_segment: Mutex::default(),
            tails: Mutex::default(),
            block_cache: Arc::default(),
            index: OnceLock::new(),
            log: OnceLock::new(),
            may_require_format_5: AtomicBool::new(false),
            member_below_format_6: Mutex::default(),
            has_skipped_summaries: AtomicBool::new(false),
            has_unique_indexes: AtomicBool::new(false),
            position: AtomicU64::new(0),
            waiters: Waiters::default(),
            reader_waiters: Waiters::default(),
            reader_types: Mutex::default(),
            closed: AtomicBool::new(false),
            failure: OnceLock::new(),
            may_lag: false,
            removal_enabled: AtomicBool::new(false),
            has_signing_key: AtomicBool::new(false),
            is_recovering: AtomicBool::new(false),
        }
    }

    pub(crate) fn of_member() -> AppliedState {
        AppliedState { may_lag: true, ..AppliedState::new() }
    }

    /// Whether the index waits for an entry that earlier releases refuse.
    pub(crate) fn awaits_format_5(&self) -> bool {
        self.may_require_format_5.load(Ordering::Relaxed)
            && self.index.get().is_some_and(LogIndex::awaits_exclusion)
    }

    /// VERSION_MISMATCH while a cluster member cannot apply the entries that `feature` needs.
    /// Outside the committer, the result can be out of date.
    pub(crate) fn check_format_6(&self, feature: &str) -> Result<(), Error> {
        let Some(address) = lock(&self.member_below_format_6).clone() else { return Ok(()) };
        let detail = format!(
            "{feature} is not available yet, because the cluster member at {address} last ran an \
             earlier release. Upgrade that member, or remove it with `kimberlite cluster remove \
             {address}`"
        );
        Err(Error::new(ErrorCode::VersionMismatch, detail))
    }

    /// The tenants and streams. The committer waits while this is held.
    pub(crate) fn catalogue(&self) -> RwLockReadGuard<'_, Catalogue> {
        // Only the committer writes, and a panic there stops the engine for good.
        self.catalogue.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn catalogue_mut(&self) -> RwLockWriteGuard<'_, Catalogue> {
        self.catalogue.write().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(crate) fn has_unique_indexes(&self) -> bool {
        self.has_unique_indexes.load(Ordering::SeqCst)
    }

    pub(crate) fn is_removal_enabled(&self) -> bool {
        self.removal_enabled.load(Ordering::Relaxed)
    }

    /// Whether this engine has a signing key.
    pub(crate) fn signs(&self) -> bool {
        self.has_signing_key.load(Ordering::Relaxed)
    }

    /// Fails while applied blocks await their removal records.
    pub(crate) fn check_complete(&self) -> Result<(), Error> {
        match self.catalogue().removals.is_complete() {
            true => Ok(()),
            false if self.may_lag => Err(errors::removal_pending()),
            false => {
                let detail = "the log has removed events but ends before their ledger records; \
                              restore a backup that includes the removal";
                Err(Error::new(ErrorCode::Corruption, detail))
            }
        }
    }

    /// The newest applied position. Everything up to it is visible; later entries may be visible in
    /// part.
    pub(crate) fn position(&self) -> u64 {
        self.position.load(Ordering::SeqCst)
    }

    /// [`AppliedState::position`], and the newest entry that the committer has begun to apply.
    pub(crate) fn visible_and_applied(&self) -> (u64, u64) {
        (self.position(), self.times().last_index())
    }

    /// The newest position whose timestamp is at most `timestamp_ns`.
    pub(crate) fn position_at(&self, index: &LogIndex, timestamp_ns: u64) -> Result<u64, Error> {
        let applied = self.position();
        // Taken apart from the match, which would hold the lock while the index is read.
        let recent = self.times().position_at(timestamp_ns);
        let position = match recent {
            Some(position) => position,
            None => index.position_at(timestamp_ns)?,
        };
        Ok(applied.min(position))
    }

    /// The timestamp of the entry at an applied position.
    pub(crate) fn timestamp_at(&self, index: &LogIndex, position: u64) -> Result<u64, Error> {
        if let Some(recent) = self.times().time_of(position) {
            return Ok(recent);
        }
        let (mut low, mut high) = (0, self.last_timestamp_ns());
        while low < high {
            let middle = low.midpoint(high);
            match self.position_at(index, middle)? < position {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }

    /// The timestamp of the newest applied entry.
    pub(crate) fn last_timestamp_ns(&self) -> u64 {
        self.times().last_ns()
    }

    pub(super) fn times(&self) -> RwLockReadGuard<'_, RecentTimes> {
        self.times.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the locations and times of segments up to this one, which the log's index now has.
    pub(crate) fn forget_segments(&self, last_segment: u64) {
        let streams = {
            let mut by_segment = lock(&self.streams_by_segment);
            let later = by_segment.split_off(&(last_segment + 1));
            std::mem::replace(&mut *by_segment, later)
        };
        streams.values().flatten().for_each(|stream| stream.forget_segments(last_segment));
        let mut times = self.times.write().unwrap_or_else(PoisonError::into_inner);
        let forgotten = times.forget(last_segment);
        // Freed without the lock.
        drop(times);
        drop(forgotten);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Ends every wait and subscription.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.waiters.wake_all();
        self.reader_waiters.wake_all();
        // Not in the head of the loop, which would hold the catalogue throughout: a writer that
        // waits for it would block the read inside the loop, and wait for the loop in turn.
        let tenant_ids = self.catalogue().tenant_ids();
        for tenant_id in tenant_ids {
            let catalogue = self.catalogue();
            if let Some(tenant) = catalogue.tenant(tenant_id) {
                tenant.changes.subscribers.wake_all();
                tenant.streams_after(0).for_each(|stream| stream.waiters.wake_all());
            }
        }
    }

    /// Closes because of a defect, which every later call returns.
    pub(crate) fn fail(&self, error: Error) {
        self.failure.get_or_init(|| error);
        self.close();
    }

    /// CLOSED once the engine closes, or the defect that ended it.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        if self.is_closed() { Err(self.end_error()) } else { Ok(()) }
    }

    /// The error of calls after the end: the defect that ended the engine, or else CLOSED.
    pub(crate) fn end_error(&self) -> Error {
        self.failure.get().cloned().unwrap_or_else(errors::closed)
    }

    /// Makes everything up to a position visible, and wakes those who wait for it.
    pub(super) fn publish(&self, position: u64) {
        // Sequentially consistent, as are the reads: a task that registers its waker and then still
        // reads the old position is seen by `wake_all`.
        self.position.store(position, Ordering::SeqCst);
        self.waiters.wake_all();
    }
}

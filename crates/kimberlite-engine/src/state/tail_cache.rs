//! The event ids and subjects at the end of streams, which let the committer check conditional
//! writes without reading the log.
//!
//! A tail exists only for a stream with such writes, and has the events since the first of them.
//! Earlier events are found through the index, so a tail can be evicted whenever no write has
//! pinned it. Invariant: a tail ends at its stream's applied end, because the cache is locked while
//! blocks are applied.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::block::{BlockHeader, BlockView};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Attribute, Error, ErrorCode, limit};

use super::claim_tails::ClaimTails;
use super::value_window::{ValueHash, ValueWindow};
use crate::sync::{Mutex, lock};

/// Conditions that reach back further search the attribute index.
const SUBJECT_WINDOW_EVENTS: u32 = 16_384;
/// The approximate size of an empty tail and its map entries.
const TAIL_OVERHEAD_BYTES: usize = 768;

/// A stream id, and either `EventId` or `Subject`.
pub(crate) type TailKey = (u64, Attribute);

/// The first offset of each value since [`TailCache::watch`].
pub(crate) type FirstOffsets = Arc<Mutex<HashMap<ValueHash, u64>>>;

#[derive(Debug)]
pub(crate) struct Tail {
    window: ValueWindow,
    /// The subjects of pending conditions. Unlike the window, these entries outlast any number of
    /// appends, so a slow index search never has to be repeated.
    watched: HashMap<ValueHash, WatchedSubject>,
    /// Those of running expiries, which also outlast any number of appends.
    watches: Vec<FirstOffsets>,
    /// The offsets from which pending writes need the window, each with their number.
    held_from: BTreeMap<u64, usize>,
    /// Set if a block could not be decoded, which leaves the window incomplete.
    failure: Option<Error>,
    pins: usize,
    /// Its key in `TailCache::unpinned`, and the stream's end at that time.
    released: (u64, u64),
}

#[derive(Debug)]
struct WatchedSubject {
    pins: usize,
    newest: Option<u64>,
}

impl Tail {
    fn new(attribute: Attribute, end: u64) -> Tail {
        Tail {
            window: ValueWindow::new(end, window_events(attribute)),
            watched: HashMap::new(),
            watches: Vec::new(),
            held_from: BTreeMap::new(),
            failure: None,
            pins: 0,
            released: (0, end),
        }
    }

    pub(crate) fn window(&self) -> &ValueWindow {
        &self.window
    }

    /// The newest offset of a pinned subject, among those in the window at or after the pinning.
    pub(crate) fn newest(&self, subject: ValueHash) -> Option<u64> {
        self.watched.get(&subject)?.newest
    }

    fn add_block(
        &mut self,
        attribute: Attribute,
        header: &BlockHeader,
        bytes: &[u8],
    ) -> Result<(), Error> {
        if !header.has_attributes() || header.is_expired() {
            (0..header.count).for_each(|_| self.window.push(ValueHash::ABSENT));
            return Ok(());
        }
        let tombstone =
            header.is_redacted().then(|| StoredBlock::parse(bytes)?.tombstone(&[])).transpose()?;
        let section = parse_block(tombstone.as_deref().unwrap_or(bytes))?.attributes();
        for hash in ValueHash::of_column(section, attribute, header.count)? {
            if let Some(watched) = self.watched.get_mut(&hash) {
                watched.newest = Some(self.window.end());
            }
            for first_offsets in &self.watches {
                lock(first_offsets).entry(hash).or_insert(self.window.end());
            }
            self.window.push(hash);
        }
        Ok(())
    }

    fn update_hold(&mut self) {
        self.window.keep_from = self.held_from.first_key_value().map_or(u64::MAX, |it| *it.0);
    }
}

/// The block at the start of `bytes`.
pub(crate) fn parse_block(bytes: &[u8]) -> Result<BlockView<'_>, Error> {
    let parsed = BlockView::parse(bytes)?.map(|(view, _)| view);
    parsed.ok_or_else(|| Error::new(ErrorCode::Corruption, "a block is truncated"))
}

fn window_events(attribute: Attribute) -> u32 {
    match attribute {
        Attribute::EventId => limit::IDEMPOTENCY_WINDOW_EVENTS as u32,
        _ => SUBJECT_WINDOW_EVENTS,
    }
}

#[derive(Debug, Default)]
pub(crate) struct TailCache {
    tails: HashMap<TailKey, Tail>,
    /// The tails that may be evicted, least recently used first.
    unpinned: BTreeMap<u64, TailKey>,
    releases: u64,
    bytes: usize,
    pub(crate) max_bytes: usize,
    /// The tails of unique indexes, which share this cache's lock but are never evicted.
    pub(crate) claims: ClaimTails,
}

impl TailCache {
    /// A pinned tail.
    pub(crate) fn get(&self, key: TailKey) -> Result<&Tail, Error> {
        let missing = || Error::new(ErrorCode::Internal, "a stream's tail is not pinned");
        let tail = self.tails.get(&key).ok_or_else(missing)?;
        tail.failure.clone().map_or(Ok(tail), Err)
    }

    /// Keeps a tail, and tracks a subject in it, until [`TailCache::unpin`]. `end` is the stream's
    /// next offset, read under this cache's lock.
    pub(crate) fn pin(&mut self, key: TailKey, subject: Option<ValueHash>, end: u64) -> &mut Tail {
        let tail = self.tails.entry(key).or_insert_with(|| {
            let tail = Tail::new(key.1, end);
            self.bytes += TAIL_OVERHEAD_BYTES + tail.window.bytes();
            tail
        });
        self.unpinned.remove(&tail.released.0);
        tail.pins += 1;
        if let Some(subject) = subject {
            let newest = tail.window.offsets(subject).next();
            tail.watched.entry(subject).or_insert(WatchedSubject { pins: 0, newest }).pins += 1;
        }
        tail
    }

    /// Pins a tail, and keeps its window from sliding until [`TailCache::release`]. Returns the
    /// offset from which the window has all events until then.
    pub(crate) fn hold(&mut self, key: TailKey, end: u64) -> u64 {
        let tail = self.pin(key, None, end);
        // The window may be longer than usual, and must shrink although holds overlap.
        let start = tail.window.start().max(end.saturating_sub(window_events(key.1).into()));
        *tail.held_from.entry(start).or_default() += 1;
        tail.update_hold();
        start
    }

    pub(crate) fn release(&mut self, key: TailKey, start: u64) {
        if let Some(tail) = self.tails.get_mut(&key)
            && let Some(count) = tail.held_from.get_mut(&start)
        {
            *count -= 1;
            if *count == 0 {
                tail.held_from.remove(&start);
                tail.update_hold();
            }
        }
        self.unpin(key, None);
    }

    /// Pins a tail, and notes the first offset of each later value until [`TailCache::unwatch`].
    pub(crate) fn watch(&mut self, key: TailKey, end: u64) -> FirstOffsets {
        let first_offsets = FirstOffsets::default();
        self.pin(key, None, end).watches.push(first_offsets.clone());
        first_offsets
    }

    pub(crate) fn unwatch(&mut self, key: TailKey, first_offsets: &FirstOffsets) {
        if let Some(tail) = self.tails.get_mut(&key) {
            tail.watches.retain(|other| !Arc::ptr_eq(other, first_offsets));
        }
        self.unpin(key, None);
    }

    pub(crate) fn unpin(&mut self, key: TailKey, subject: Option<ValueHash>) {
        let Some(tail) = self.tails.get_mut(&key) else { return };
        if let Some(subject) = subject
            && let Some(watched) = tail.watched.get_mut(&subject)
        {
            watched.pins -= 1;
            if watched.pins == 0 {
                tail.watched.remove(&subject);
            }
        }
        tail.pins -= 1;
        if tail.pins > 0 {
            return;
        }
        if tail.failure.is_some() {
            return self.remove(key);
        }
        self.releases += 1;
        tail.released = (self.releases, tail.window.end());
        tail.watched.shrink_to(1);
        self.unpinned.insert(self.releases, key);
        self.evict();
    }

    /// Extends a stream's tails, if it has any, by the block at the start of `bytes`.
    pub(super) fn add_block(&mut self, header: &BlockHeader, bytes: &[u8]) {
        self.claims.add_block(header, bytes);
        for attribute in [Attribute::EventId, Attribute::Subject] {
            let key = (header.stream_id, attribute);
            let Some(tail) = self.tails.get_mut(&key) else { continue };
            // Plain appends stop paying for a tail that has gone unused for a whole window.
            let unused_events = header.first_offset - tail.released.1;
            if tail.pins == 0 && unused_events > window_events(attribute).into() {
                self.remove(key);
                continue;
            }
            self.bytes -= tail.window.bytes();
            if let Err(error) = tail.add_block(attribute, header, bytes) {
                tail.failure = Some(error);
            }
            self.bytes += tail.window.bytes();
            self.evict();
        }
    }

    /// Forgets the ids and subjects of removed events. A pending condition that has seen one of
    /// them still fails.
    pub(crate) fn forget(&mut self, stream_id: u64, offsets: Range<u64>) {
        self.claims.retire_first_owners(stream_id, None);
        for attribute in [Attribute::EventId, Attribute::Subject] {
            if let Some(tail) = self.tails.get_mut(&(stream_id, attribute)) {
                tail.window.forget(&offsets);
            }
        }
    }

    fn evict(&mut self) {
        while self.bytes > self.max_bytes
            && let Some((_, key)) = self.unpinned.pop_first()
        {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: TailKey) {
        if let Some(tail) = self.tails.remove(&key) {
            self.unpinned.remove(&tail.released.0);
            self.bytes -= TAIL_OVERHEAD_BYTES + tail.window.bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cache stays within its limit by evicting the oldest tails, but never a pinned one.
    #[test]
    fn evicts_only_unpinned_tails() {
        let mut cache =
            TailCache { max_bytes: 4 * (TAIL_OVERHEAD_BYTES + 8), ..TailCache::default() };
        let key = |stream_id| (stream_id, Attribute::EventId);
        cache.pin(key(1), None, 1_000);
        for stream_id in 1..=50 {
            cache.pin(key(stream_id), None, 1_000);
            cache.unpin(key(stream_id), None);
            assert!(cache.bytes <= cache.max_bytes);
        }
        let kept: Vec<u64> = (1..=50).filter(|id| cache.get(key(*id)).is_ok()).collect();
        assert_eq!(kept, [1, 48, 49, 50]);
        cache.max_bytes = 0;
        cache.unpin(key(1), None);
        assert_eq!((cache.bytes, cache.tails.len(), cache.unpinned.len()), (0, 0, 0));
    }
}

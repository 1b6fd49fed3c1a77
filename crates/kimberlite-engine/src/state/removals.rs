//! Which events were erased or have expired. This outlives deleted tenants, because compaction and
//! repair still need it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Erase, Expire, ExpireRanges};
use kimberlite_wire::block::Hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::backups::Backups;
use super::erasure_notes::{ErasureNote, ErasureNotes};
use super::erasure_requests::ErasureRequests;
use super::expiry_marks::SortedOffsets;
use super::history_gaps::HistoryGaps;
use crate::sync::{Mutex, MutexGuard, lock};

/// The removed events of one stream.
#[derive(Debug, Default)]
pub(crate) struct RemovedEvents {
    /// The first retained offset.
    pub(crate) first_offset: u64,
    /// The chain hash before that offset, unless it is 0.
    pub(crate) chain: Hash,
    /// The whole blocks that have expired after that offset. Retained events separate the ranges,
    /// so they bound their number. A running query shares the set that it has started with.
    pub(crate) expired_ranges: Arc<OffsetSet>,
    /// The position of the last record that has added to them; 0 for none.
    pub(crate) ranges_expired_at: u64,
    /// Expiry does not shrink this, because running queries may still read expired blocks.
    pub(crate) erased: OffsetSet,
    /// The position of the newest erasure. Checkpoints omit it, so after loading one it is only an
    /// upper bound.
    erased_at: u64,
    /// By a shared block's first offset: its newest record's ledger index, and its body hash.
    pub(crate) shared: BTreeMap<u64, (u64, Hash)>,
    /// In a compacted log, blocks precede their records. These offsets await an `erase` record,
    /// or one of expired ranges.
    pub(super) unrecorded_erased: OffsetSet,
    /// These await an `expire` record.
    pub(super) unrecorded_expired: OffsetSet,
    /// This has its own checkpoint sections.
    pub(crate) gaps: HistoryGaps,
}

impl RemovedEvents {
    pub(super) fn erase(&mut self, index: u64, position: u64, erase: &Erase, has_marks: bool) {
        self.erased_at = position;
        let first_offset = erase.ranges.iter().map(|range| range.first_offset).min();
        self.gaps.erase(position, first_offset.unwrap_or(u64::MAX), has_marks);
        for range in &erase.ranges {
            self.gaps.unmark(range.first_offset..range.end_offset);
            self.gaps.expiry.erase(range.first_offset..range.end_offset);
            self.gaps.interruptions.erase(range.first_offset..range.end_offset);
            self.erased.insert(range.first_offset..range.end_offset);
            self.unrecorded_erased.remove(range.first_offset..range.end_offset);
        }
        self.shared.extend(erase.shared.iter().map(|b| (b.first_offset, (index, b.body_hash))));
    }

    pub(super) fn expire(&mut self, position: u64, expire: &Expire, next_offset: u64) {
        self.gaps.expired_at = position;
        self.gaps.unmark(0..expire.end_offset);
        self.gaps.expiry.expire(position, expire.first_offset..expire.end_offset, next_offset);
        self.gaps.interruptions.erase(0..expire.end_offset);
        self.advance_prefix(expire);
    }

    pub(super) fn expire_ranges(&mut self, position: u64, expiry: &ExpireRanges, next_offset: u64) {
        let ranges = expiry.ranges.iter().map(|range| range.first_offset..range.end_offset);
        let offsets = OffsetSet::from_iter(ranges);
        if !offsets.is_empty() {
            self.ranges_expired_at = position;
            self.gaps.expired_at = position;
            self.gaps.expiry.expire_ranges(position, &offsets, next_offset);
            self.gaps.interruptions.expire_ranges(position, &offsets, next_offset);
        }
        for range in offsets.ranges() {
            self.gaps.unmark(range.clone());
            self.unrecorded_erased.remove(range.clone());
            Arc::make_mut(&mut self.expired_ranges).insert(range);
        }
        expiry.prefix.iter().for_each(|prefix| self.advance_prefix(prefix));
    }

    fn advance_prefix(&mut self, expire: &Expire) {
        if expire.end_offset > self.first_offset {
            (self.first_offset, self.chain) = (expire.end_offset, expire.chain);
        }
        if !self.expired_ranges.is_empty() {
            Arc::make_mut(&mut self.expired_ranges).remove(0..expire.end_offset);
        }
        self.unrecorded_expired.remove(0..expire.end_offset);
        self.unrecorded_erased.remove(0..expire.end_offset);
    }

    /// The erased offsets and those of the expired ranges, as ascending, disjoint ranges.
    pub(crate) fn redacted(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        let erased = self.erased.within(offsets.clone());
        if self.expired_ranges.is_empty() {
            return erased.collect();
        }
        OffsetSet::from_iter(erased.chain(self.expired_ranges.within(offsets))).ranges().collect()
    }

    /// Whether it has any of the state that [`RemovedEvents::put_ranges`] writes.
    pub(super) fn has_ranges(&self) -> bool {
        self.ranges_expired_at > 0 || !self.gaps.interruptions.is_unknown(0)
    }

    /// Writes the state that only an expiry around retained events creates.
    pub(super) fn put_ranges(&self, out: &mut Vec<u8>) {
        let mut bounds = SortedOffsets::default();
        bounds.add(self.expired_ranges.ranges().flat_map(|range| [range.start, range.end]));
        bounds.put(out);
        self.ranges_expired_at.put(out);
        self.gaps.interruptions.put(out);
    }

    pub(super) fn take_ranges(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        let bounds = SortedOffsets::take(reader)?;
        let (pairs, []) = bounds.as_slice().as_chunks::<2>() else {
            return Err(DecodeError::new("has an expired range without an end"));
        };
        self.expired_ranges = Arc::new(pairs.iter().map(|[start, end]| *start..*end).collect());
        self.ranges_expired_at = Field::take(reader)?;
        self.gaps.interruptions = Field::take(reader)?;
        Ok(())
    }

    /// Whether an erasure after a position may have affected the subject of the event at `offset`,
    /// provided that the subject has no newer event.
    pub(crate) fn may_affect_subject(&self, offset: u64, position: u64) -> bool {
        self.gaps.has_erasure_after(position)
            && (self.erased.contains(offset)
                || self.gaps.marks.contains(offset)
                || self.gaps.may_lack_mark(offset, position))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.unrecorded_erased.is_empty() && self.unrecorded_expired.is_empty()
    }
}

/// The positions of a tenant's newest removal records; 0 for none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastRemovals {
    pub(crate) any: u64,
    pub(crate) expiry: u64,
}

/// The removals of all tenants.
#[derive(Debug, Default)]
pub(crate) struct RemovalState {
    pub(crate) streams: BTreeMap<u64, Arc<Mutex<RemovedEvents>>>,
    tenants: BTreeMap<u64, LastRemovals>,
    /// The position of the newest record of any tenant.
    pub(crate) last_position: u64,
    /// The streams with compacted blocks that await their records.
    incomplete: BTreeSet<u64>,
    /// The conversion changes these while it holds the catalogue only for reading.
    requests: Mutex<ErasureRequests>,
    pub(crate) notes: ErasureNotes,
    pub(crate) backups: Backups,
}

impl RemovalState {
    pub(crate) fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.tenants.is_empty()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.incomplete.is_empty()
    }

    pub(crate) fn last_of(&self, tenant_id: u64) -> LastRemovals {
        self.tenants.get(&tenant_id).copied().unwrap_or_default()
    }

    /// No event of the stream was erased after this position.
    pub(crate) fn last_erasure_of(&self, stream_id: u64) -> u64 {
        self.streams.get(&stream_id).map_or(0, |removed| lock(removed).erased_at)
    }

    pub(crate) fn requests(&self) -> MutexGuard<'_, ErasureRequests> {
        lock(&self.requests)
    }

    pub(super) fn add_note(&mut self, tenant_id: u64, position: u64, mut note: ErasureNote) {
        self.notes.apply(tenant_id, &mut note);
        // A restore can repeat a note after the removal of its events, which must stay removed.
        if self.requests().unconverted_from(tenant_id).is_none() {
            for stream in &mut note.streams {
                let Some(removed) = self.streams.get(&stream.stream_id) else { continue };
                let removed = lock(removed);
                stream.kept.remove(0..removed.first_offset);
                let erased = stream.kept.ranges().flat_map(|kept| removed.redacted(kept));
                Vec::from_iter(erased).into_iter().for_each(|range| stream.kept.remove(range));
            }
        }
        self.requests().add_note(tenant_id, position, note);
    }

    pub(super) fn note_record(&mut self, tenant_id: u64, position: u64, is_expiry: bool) {
        let last = self.tenants.entry(tenant_id).or_default();
        *last =
            LastRemovals { any: position, expiry: if is_expiry { position } else { last.expiry } };
        self.last_position = position;
    }

    pub(super) fn change(
        &mut self,
        stream_id: u64,
        change: impl FnOnce(&mut RemovedEvents),
    ) -> &Arc<Mutex<RemovedEvents>> {
        let shared = &*self.streams.entry(stream_id).or_default();
        let mut removed = lock(shared);
        change(&mut removed);
        match removed.is_complete() {
            true => self.incomplete.remove(&stream_id),
            false => self.incomplete.insert(stream_id),
        };
        shared
    }
}

impl Field for RemovedEvents {
    fn put(&self, out: &mut Vec<u8>) {
        self.first_offset.put(out);
        self.chain.put(out);
        self.erased.put(out);
        self.unrecorded_erased.put(out);
        self.unrecorded_expired.put(out);
        (self.shared.len() as u64).put(out);
        for (first_offset, (index, body_hash)) in &self.shared {
            first_offset.put(out);
            index.put(out);
            body_hash.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<RemovedEvents, DecodeError> {
        let mut removed = RemovedEvents {
            first_offset: Field::take(reader)?,
            chain: Field::take(reader)?,
            erased: Field::take(reader)?,
            unrecorded_erased: Field::take(reader)?,
            unrecorded_expired: Field::take(reader)?,
            erased_at: 0,
            expired_ranges: Arc::default(),
            ranges_expired_at: 0,
            shared: BTreeMap::new(),
            gaps: HistoryGaps::default(),
        };
        for _ in 0..u64::take(reader)? {
            removed.shared.insert(u64::take(reader)?, (u64::take(reader)?, Field::take(reader)?));
        }
        Ok(removed)
    }
}

/// Requests, notes, gaps and backups have their own checkpoint sections.
impl Field for RemovalState {
    fn put(&self, out: &mut Vec<u8>) {
        (self.tenants.len() as u64).put(out);
        for (tenant_id, last) in &self.tenants {
            [*tenant_id, last.any, last.expiry].iter().for_each(|word| word.put(out));
        }
        (self.streams.len() as u64).put(out);
        for (stream_id, removed) in &self.streams {
            stream_id.put(out);
            lock(removed).put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<RemovalState, DecodeError> {
        let mut state = RemovalState::default();
        for _ in 0..u64::take(reader)? {
            let (tenant_id, any) = (u64::take(reader)?, u64::take(reader)?);
            state.tenants.insert(tenant_id, LastRemovals { any, expiry: u64::take(reader)? });
            state.last_position = state.last_position.max(any);
            // The section of the requests replaces this, unless an earlier release wrote them.
            state.requests().0.entry(tenant_id).or_default().unconverted_from = Some(0);
        }
        for _ in 0..u64::take(reader)? {
            let (stream_id, saved) = (u64::take(reader)?, RemovedEvents::take(reader)?);
            let erased_at = if saved.erased.is_empty() { 0 } else { state.last_position };
            let gaps =
                HistoryGaps::unknown(state.last_position, erased_at > 0, saved.first_offset > 0);
            state
                .change(stream_id, |removed| *removed = RemovedEvents { erased_at, gaps, ..saved });
        }
        Ok(state)
    }
}

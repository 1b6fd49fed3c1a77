//! Which events of a stream have expired: those before its first offset, and the ranges that an
//! expiry has taken after an event that stays.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use super::stream::Stream;

impl Stream {
    /// The expired ranges after the first offset as they are now, if there are any.
    #[inline]
    pub(crate) fn expired_ranges(&self) -> Option<Arc<OffsetSet>> {
        let removed = self.removed().filter(|removed| !removed.expired_ranges.is_empty())?;
        Some(removed.expired_ranges.clone())
    }

    /// The position of the last record that has added any of those ranges; 0 for none.
    pub(crate) fn ranges_expired_at(&self) -> u64 {
        self.removed().map_or(0, |removed| removed.ranges_expired_at)
    }

    /// Whether any event has ever expired.
    pub(crate) fn has_expiries(&self) -> bool {
        self.removed().is_some_and(|it| it.first_offset > 0 || !it.expired_ranges.is_empty())
    }

    #[inline]
    pub(crate) fn has_expired(&self, offset: u64) -> bool {
        self.removed()
            .is_some_and(|it| offset < it.first_offset || it.expired_ranges.contains(offset))
    }

    /// The first consecutive expired events among these offsets.
    pub(crate) fn first_expired(&self, offsets: Range<u64>) -> Option<Range<u64>> {
        let removed = self.removed().filter(|_| !offsets.is_empty())?;
        if offsets.start < removed.first_offset {
            return Some(offsets.start..offsets.end.min(removed.first_offset));
        }
        removed.expired_ranges.within(offsets).next()
    }

    /// The first consecutive retained events among these offsets. Without any, the empty range at
    /// their end.
    pub(crate) fn first_retained(&self, offsets: Range<u64>) -> Range<u64> {
        let Some(removed) = self.removed() else { return offsets };
        let mut rest = offsets.start.max(removed.first_offset)..offsets.end;
        removed.expired_ranges.take_outside(&mut rest, false)
    }

    /// The last consecutive retained events among these offsets. Without any, an empty range.
    pub(crate) fn last_retained(&self, offsets: Range<u64>) -> Range<u64> {
        let Some(removed) = self.removed() else { return offsets };
        let mut rest = offsets.start.max(removed.first_offset)..offsets.end;
        removed.expired_ranges.take_outside(&mut rest, true)
    }

    /// The offsets that have not expired.
    pub(crate) fn retained(&self, offsets: Range<u64>) -> OffsetSet {
        let expired = self.expired_ranges().unwrap_or_default();
        let mut rest = offsets.start.max(self.first_offset())..offsets.end;
        let mut retained = OffsetSet::default();
        while !rest.is_empty() {
            retained.insert(expired.take_outside(&mut rest, false));
        }
        retained
    }

    /// The number of these offsets that have not expired.
    pub(crate) fn count_retained(&self, offsets: Range<u64>) -> u64 {
        let start = offsets.start.max(self.first_offset()).min(offsets.end);
        let expired = self.expired_ranges().map_or(0, |expired| {
            expired.within(start..offsets.end).map(|range| range.end - range.start).sum()
        });
        offsets.end - start - expired
    }

    /// The offsets that have neither expired nor been erased.
    pub(crate) fn readable(&self, offsets: Range<u64>) -> OffsetSet {
        let mut readable = self.retained(offsets.clone());
        self.erased(offsets).into_iter().for_each(|erased| readable.remove(erased));
        readable
    }

    /// The offsets whose data compaction deletes from blocks that keep their hashes.
    pub(crate) fn redacted(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        self.removed().map_or_else(Vec::new, |removed| removed.redacted(offsets))
    }

    /// REMOVED if the event at this offset has expired. The error's value is the offset after the
    /// expired events.
    #[inline]
    pub(crate) fn check_retained(&self, offset: u64) -> Result<(), Error> {
        if self.has_expired(offset) { Err(self.expired(offset)) } else { Ok(()) }
    }

    /// REMOVED if this offset precedes the first one.
    pub(crate) fn check_after_prefix(&self, offset: u64) -> Result<(), Error> {
        if offset < self.first_offset() { Err(self.expired(offset)) } else { Ok(()) }
    }

    /// The error for an offset that has expired.
    #[cold]
    pub(crate) fn expired(&self, offset: u64) -> Error {
        let name = &self.identity.name;
        let range = self.expired_ranges().and_then(|expired| expired.range_at(offset));
        let (which, next) = match range {
            Some(range) => ("next", range.end),
            None => ("first", self.first_offset()),
        };
        let detail = format!(
            "offset {offset} of stream {name:?} has expired; the {which} retained offset is {next}"
        );
        Error::new(ErrorCode::Removed, detail)
            .with_reason(ErrorReason::EventsExpired)
            .with_value(next)
    }
}

//! Decides which expired events a merge passes, and at which it fails.

use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::{Error, EventFilter};

use crate::blocks::BlockSearch;
use crate::read::read_path::ReadPath;
use crate::read::subject_history::is_spared_from;
use crate::state::Stream;

/// Bounds the search for the offset at which a failed read can continue.
const MAX_STEPS: usize = 256;

/// The expired events that a reader passes.
#[derive(Clone, Copy, Default)]
pub(super) struct Passed {
    pub(super) all: bool,
    /// The expired tombstones of erased events.
    pub(super) erased: bool,
    /// The expired ranges, as long as this is the position of the stream's last one.
    pub(super) ranges_at: Option<u64>,
}

impl Passed {
    /// The first expired offset among these that the reader would miss.
    pub(super) fn first_missed(self, stream: &Stream, mut offsets: Range<u64>) -> Option<u64> {
        while !self.all
            && let Some(expired) = stream.first_expired(offsets.clone())
        {
            let is_prefix = expired.start < stream.first_offset();
            if !is_prefix && self.ranges_at == Some(stream.ranges_expired_at()) {
                return None;
            }
            if !(self.erased && stream.was_erased(expired.clone())) {
                return Some(expired.start);
            }
            offsets.start = expired.end;
        }
        None
    }
}

/// The value of [`Passed::ranges_at`] for a read from an offset. It passes the expired ranges if
/// none had an event of its subjects, so that other people's expiries do not fail it.
pub(super) fn spared_ranges(
    reads: &ReadPath,
    stream: &Stream,
    filter: &EventFilter,
    offset: u64,
    is_history: bool,
) -> Option<u64> {
    // The position comes first, because the marks of a later expiry may be missed.
    let position = stream.ranges_expired_at();
    stream.expired_ranges()?.last_within(offset..u64::MAX)?;
    let is_spared =
        |subject| is_spared_from(reads, stream, subject, offset, is_history) == Ok(true);
    (!filter.subjects.is_empty() && filter.subjects.iter().all(is_spared)).then_some(position)
}

/// The error of a search whose first offset has expired. Its value is the end of the last expired
/// range before the next match, because a client would otherwise need a request for each range.
pub(super) fn missed(
    reads: &ReadPath,
    stream: &Stream,
    filter: &AttributeFilter,
    offsets: Range<u64>,
) -> Error {
    let error = stream.expired(offsets.start);
    let Some(expired) = stream.expired_ranges().filter(|it| it.contains(offsets.start)) else {
        return error;
    };
    let mut search = BlockSearch::new(filter, offsets.clone());
    let mut next_match = None;
    for _ in 0..MAX_STEPS {
        match search.step(&reads.cached_loader, stream, |block| Ok(Some(block.first_offset))) {
            Ok(None) if !search.rest.is_empty() => continue,
            found => next_match = found.ok().flatten(),
        }
        break;
    }
    let unmatched = offsets.start..next_match.unwrap_or(search.rest.start).min(offsets.end);
    match expired.last_within(unmatched) {
        Some(last) => error.with_value(last.end),
        None => error,
    }
}

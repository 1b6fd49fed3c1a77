//! The spans in which the log's time stood still, because the clock was behind it. An event with
//! a timestamp in such a span may have been committed as late as its end.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::codec::{DecodeError, Field, Reader};

use crate::clock::{MAX_RANDOM_STEP_NS, STALL_STEP_NS, TOLERANCE_NS};

/// The end of a stall that continues.
const OPEN: u64 = u64::MAX;

/// Disjoint spans, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeStalls(Arc<Vec<Range<u64>>>);

impl TimeStalls {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.last().is_some_and(|stall| stall.end == OPEN)
    }

    /// Whether a step of the log's time begins or ends a stall.
    pub(super) fn is_changed_by(&self, step_ns: u64) -> bool {
        if self.is_open() { step_ns > MAX_RANDOM_STEP_NS } else { step_ns == STALL_STEP_NS }
    }

    /// Begins a stall, or ends the open one.
    pub(super) fn toggle(&mut self, timestamp_ns: u64) {
        let stalls = Arc::make_mut(&mut self.0);
        match stalls.pop_if(|stall| stall.end == OPEN) {
            None => stalls.push(timestamp_ns..OPEN),
            // The clock has caught up by itself, so the timestamps were not too early.
            Some(stall) if timestamp_ns.saturating_sub(stall.start) <= TOLERANCE_NS => {}
            Some(stall) => stalls.push(stall.start..timestamp_ns),
        }
    }

    /// The earliest timestamp of an event that may have been committed at or after a time.
    pub(super) fn round_down(&self, time_ns: u64) -> u64 {
        let next = self.0.get(self.0.partition_point(|stall| stall.end < time_ns));
        next.map_or(time_ns, |stall| stall.start.min(time_ns))
    }

    /// The latest time at which an event with this timestamp may have been committed.
    pub(super) fn round_up(&self, timestamp_ns: u64, now_ns: u64) -> u64 {
        let next = self.0.get(self.0.partition_point(|stall| stall.end <= timestamp_ns));
        match next.filter(|stall| stall.start <= timestamp_ns) {
            Some(Range { end: OPEN, .. }) => now_ns.max(timestamp_ns),
            Some(stall) => stall.end,
            None => timestamp_ns,
        }
    }
}

impl Field for TimeStalls {
    fn put(&self, out: &mut Vec<u8>) {
        (self.0.len() as u64).put(out);
        self.0.iter().flat_map(|stall| [stall.start, stall.end]).for_each(|ns| ns.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<TimeStalls, DecodeError> {
        let mut stalls = Vec::new();
        for _ in 0..u64::take(reader)? {
            stalls.push(u64::take(reader)?..u64::take(reader)?);
        }
        Ok(TimeStalls(Arc::new(stalls)))
    }
}

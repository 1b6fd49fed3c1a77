//! The options of a read.

use kimberlite_wire::constant::FIRST_POSITION;

use crate::filter::EventFilter;

/// Selects the events of a read. The default is the first 1,000 events.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ReadOptions {
    /// The first offset of a forward read.
    pub from_offset: u64,
    /// The exclusive upper bound of a backward read; `None` for the end of the stream.
    pub before_offset: Option<u64>,
    /// Returns the newest events first.
    pub backwards: bool,
    /// The maximum number of events in a page; at least 1.
    pub max_events: u64,
    /// The approximate maximum size of a page; 0 for the limit.
    pub max_bytes: u64,
    /// The types and subjects to match. With any filter, pages also report each event's writer.
    pub filter: Option<EventFilter>,
    /// Skips expired events instead of failing with REMOVED.
    pub skip_expired: bool,
    /// The commit time of the last event that the application has read, or 0. The read fails with
    /// OFFSET_OUT_OF_RANGE if the stream was recreated or restored, and no longer has that event.
    pub last_timestamp_ns: u64,
    /// Omits the events after this position. Removed events stay removed. 0 means unset; no result
    /// has that position.
    pub as_of: u64,
    /// Omits the events that were committed after this time in nanoseconds, unless it is 0. It
    /// cannot be combined with `as_of`.
    pub as_of_time_ns: u64,
    /// Fails with REMOVED if an erasure took some events of the subjects and left others; a forward
    /// read checks only those from `from_offset` on. Without subjects, a forward read fails if earlier
    /// events were erased after its first one was appended, and a backward read if any event before
    /// its start was removed.
    pub whole_history: bool,
    /// Fails a forward read with REMOVED if events before `from_offset` were removed after this
    /// position, unless it is 0. With subjects, only their erasures count, and `from_offset` must
    /// directly follow the last event that was read.
    pub history_position: u64,
}

impl Default for ReadOptions {
    fn default() -> ReadOptions {
        ReadOptions {
            from_offset: 0,
            before_offset: None,
            backwards: false,
            max_events: 1_000,
            max_bytes: 0,
            filter: None,
            skip_expired: false,
            last_timestamp_ns: 0,
            as_of: 0,
            as_of_time_ns: 0,
            whole_history: false,
            history_position: 0,
        }
    }
}

impl ReadOptions {
    /// Reads forwards, starting at an offset.
    pub fn from_offset(offset: impl Into<u64>) -> ReadOptions {
        ReadOptions { from_offset: offset.into(), ..ReadOptions::default() }
    }

    /// Reads backwards, starting with the newest event.
    pub fn backwards() -> ReadOptions {
        ReadOptions { backwards: true, ..ReadOptions::default() }
    }

    /// Starts a backward read with the event before this offset.
    pub fn before_offset(self, offset: impl Into<u64>) -> ReadOptions {
        ReadOptions { before_offset: Some(offset.into()), ..self }
    }

    /// Limits the number of events in a page.
    pub fn max_events(self, max_events: u64) -> ReadOptions {
        ReadOptions { max_events, ..self }
    }

    /// Reads only the events that match a filter.
    pub fn filter(self, filter: EventFilter) -> ReadOptions {
        ReadOptions { filter: Some(filter), ..self }
    }

    /// Skips expired events instead of failing with REMOVED.
    pub fn skip_expired(self, skip_expired: bool) -> ReadOptions {
        ReadOptions { skip_expired, ..self }
    }

    /// Checks that the stream still has the event that was committed at this time.
    pub fn last_timestamp_ns(self, last_timestamp_ns: u64) -> ReadOptions {
        ReadOptions { last_timestamp_ns, ..self }
    }

    /// Omits the events after this position. For 0, that is all of them.
    pub fn as_of(self, as_of: u64) -> ReadOptions {
        ReadOptions { as_of: as_of.max(FIRST_POSITION), ..self }
    }

    /// Omits the events that were committed after this time, in nanoseconds since the Unix epoch.
    pub fn as_of_time_ns(self, as_of_time_ns: u64) -> ReadOptions {
        ReadOptions { as_of_time_ns: as_of_time_ns.max(1), ..self }
    }

    /// Rejects a history in which an erasure has left a gap.
    pub fn whole_history(self, whole_history: bool) -> ReadOptions {
        ReadOptions { whole_history, ..self }
    }

    /// Checks that the events which were read at this position have not been removed since.
    pub fn history_position(self, history_position: u64) -> ReadOptions {
        ReadOptions { history_position, ..self }
    }

    /// Whether the response consists of whole blocks.
    pub(super) fn is_plain(&self) -> bool {
        let is_current = self.as_of == 0 && self.as_of_time_ns == 0;
        self.filter.is_none() && !self.backwards && is_current && !self.whole_history
    }
}

//! What compaction needs to know from the database.

use std::ops::Range;

use kimberlite_wire::Error;

/// Consecutive events that one entry has erased or expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    /// The index of that entry.
    pub position: u64,
    /// The stream's tenant.
    pub tenant_id: u64,
    /// The stream.
    pub stream_id: u64,
    /// The events.
    pub offsets: Range<u64>,
    /// Whether they have expired.
    pub is_expiry: bool,
    /// Whether they have expired after a retained event. Its proofs need their blocks' hashes, so
    /// compaction treats them as erased. Any other expiry removes all events before its end.
    pub keeps_hashes: bool,
}

/// The removed events of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamRemovals {
    /// The first retained offset.
    pub expired_below: u64,
    /// The offsets of the events whose blocks keep their hashes, as ascending, disjoint ranges.
    pub erased: Vec<Range<u64>>,
}

impl StreamRemovals {
    /// The part that concerns these offsets.
    pub(super) fn within(&self, offsets: Range<u64>) -> StreamRemovals {
        let later = &self.erased[self.erased.partition_point(|range| range.end <= offsets.start)..];
        let erased = later.iter().take_while(|range| range.start < offsets.end).cloned().collect();
        StreamRemovals { expired_below: self.expired_below, erased }
    }
}

/// The removals that a database has applied, including those of deleted tenants.
pub trait Removals: Send + Sync {
    /// The position of the newest one; 0 if there is none. It must be cheap.
    fn last_position(&self) -> u64;

    /// Visits those after a position, in any order. It may read the log.
    fn visit(&self, after: u64, visit: &mut dyn FnMut(Removal)) -> Result<(), Error>;

    /// At least those that concern these offsets. It must not read the log, which may be damaged.
    fn of_block(&self, stream_id: u64, offsets: Range<u64>) -> StreamRemovals;
}

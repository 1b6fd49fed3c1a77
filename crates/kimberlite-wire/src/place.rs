//! The order of a tenant's events: by position, then stream id, then offset.

use std::cmp::Ordering;
use std::ops::Range;

use crate::messages::Place;

/// Check values fit a signed 32-bit column, and differ from the bounds that programs construct.
/// Their count is prime, so that the resolution of a clock does not make collisions more likely.
const CHECK_VALUES: Range<u64> = 1 << 30..(1 << 31) - 35;

impl Place {
    /// The place before all events of a position.
    pub const fn before(position: u64) -> Place {
        Place { position, stream_id: 0, offset: 0 }
    }

    /// Adds a check value to a place before a position, given the commit time of the preceding
    /// entry. It selects the same events. Other places, and the time 0, change nothing.
    pub fn with_check_value(self, timestamp_ns: u64) -> Place {
        if self != Place::before(self.position) || timestamp_ns == 0 {
            return self;
        }
        let Range { start, end } = CHECK_VALUES;
        Place { offset: start + timestamp_ns % (end - start), ..self }
    }

    /// The same place without its check value, if it has one.
    pub fn without_check_value(self) -> Place {
        match self.stream_id == 0 && self.position > 0 && CHECK_VALUES.contains(&self.offset) {
            true => Place::before(self.position),
            false => self,
        }
    }
}

impl From<u64> for Place {
    /// See [`Place::before`].
    fn from(position: u64) -> Place {
        Place::before(position)
    }
}

impl Copy for Place {}

impl Eq for Place {}

impl Ord for Place {
    fn cmp(&self, other: &Place) -> Ordering {
        let key = |place: &Place| (place.position, place.stream_id, place.offset);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Place {
    fn partial_cmp(&self, other: &Place) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

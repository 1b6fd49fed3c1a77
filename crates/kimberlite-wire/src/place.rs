//! The order of a tenant's events: by position, then stream id, then offset.

use std::cmp::Ordering;

use crate::generated_messages::Place;

impl Place {
    /// The place before all events of a position.
    pub const fn before(position: u64) -> Place {
        Place { position, stream_id: 0, offset: 0 }
    }

    /// The place that follows the event at this one.
    #[doc(hidden)]
    #[must_use]
    pub const fn after_event(self) -> Place {
        Place { offset: self.offset.saturating_add(1), ..self }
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

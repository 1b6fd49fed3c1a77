//! The events that were sent under an audit record.

use std::ops::Range;

use serde_json::{Value, json};

/// The most separate ranges under one start record. A further one needs a new record.
const MAX_DELIVERIES: usize = 32;

/// Consecutive offsets of a stream, or positions of the log, that a caller receives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) requested: Range<u64>,
    /// Includes `requested`, and is wider if whole blocks are sent.
    pub(crate) sent: Range<u64>,
}

impl Delivery {
    /// A delivery of nothing but the requested range.
    pub(crate) fn exactly(range: Range<u64>) -> Delivery {
        Delivery { requested: range.clone(), sent: range }
    }

    /// The same delivery, continued up to `end`.
    pub(crate) fn up_to(&self, end: u64) -> Delivery {
        Delivery { requested: self.requested.start..end, sent: self.sent.start..end }
    }

    fn touches(&self, other: &Delivery) -> bool {
        self.requested.start <= other.requested.end && other.requested.start <= self.requested.end
    }
}

/// Deliveries whose requested ranges neither overlap nor touch.
#[derive(Clone, Debug, Default)]
pub(super) struct Deliveries(Vec<Delivery>);

impl Deliveries {
    pub(super) fn of(first: &Delivery) -> Deliveries {
        Deliveries(if first.requested.is_empty() { Vec::new() } else { vec![first.clone()] })
    }

    /// Returns false, and changes nothing, if the list is full.
    #[must_use]
    pub(super) fn add(&mut self, delivery: &Delivery) -> bool {
        if delivery.requested.is_empty() {
            return true;
        }
        let hull = |a: &Range<u64>, b: &Range<u64>| a.start.min(b.start)..a.end.max(b.end);
        let mut merged = delivery.clone();
        for known in self.0.iter().filter(|known| known.touches(delivery)) {
            merged.requested = hull(&merged.requested, &known.requested);
            merged.sent = hull(&merged.sent, &known.sent);
        }
        self.0.retain(|known| !known.touches(delivery));
        let fits = self.0.len() < MAX_DELIVERIES;
        self.0.extend(fits.then_some(merged));
        fits
    }

    /// Open-ended accesses never stop within a block, so both ranges have the same end.
    pub(super) fn to_json(&self) -> Value {
        let range = |Delivery { requested, sent }: &Delivery| json!({ "from": requested.start, "end": requested.end, "sent_from": sent.start });
        self.0.iter().map(range).collect()
    }
}

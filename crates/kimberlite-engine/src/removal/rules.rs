//! A tenant's holds and policies at one moment, arranged for searches.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use kimberlite_log::AttributeFilter;

use crate::state::{Retention, Stream};

/// The subjects that holds on one stream, or on all streams, name.
#[derive(Default)]
pub(super) struct HeldSubjects {
    /// The empty subject stands for every event.
    subjects: HashSet<Box<[u8]>>,
    pub(super) filter: AttributeFilter,
}

pub(super) struct Rules {
    pub(super) retention: Arc<Retention>,
    /// Searches cover the events up to this position.
    pub(super) position: u64,
    pub(super) now_ns: u64,
    /// By stream; 0 for all streams.
    holds: HashMap<u64, HeldSubjects>,
}

impl Rules {
    pub(super) fn new(retention: Arc<Retention>, position: u64, now_ns: u64) -> Rules {
        let mut holds: HashMap<u64, HeldSubjects> = HashMap::new();
        for hold in retention.holds.values() {
            holds
                .entry(hold.stream_id)
                .or_default()
                .subjects
                .insert(hold.subject.as_bytes().into());
        }
        for held in holds.values_mut() {
            held.filter = AttributeFilter::new(&[""; 0], &Vec::from_iter(&held.subjects));
        }
        Rules { retention, position, now_ns, holds }
    }

    pub(super) fn holds_on(&self, stream_id: u64) -> impl Iterator<Item = &HeldSubjects> {
        [0, stream_id].into_iter().filter_map(|scope| self.holds.get(&scope))
    }

    /// With an empty subject, whether every event of the stream is held.
    pub(super) fn is_held(&self, stream: &Stream, subject: &[u8]) -> bool {
        let covers = |held: &HeldSubjects| {
            held.subjects.contains(&b""[..]) || held.subjects.contains(subject)
        };
        self.holds_on(stream.identity.stream_id).any(covers)
            || (stream.is_audit() && !self.holds.is_empty())
    }

    /// The commit time from which events are younger than a period.
    pub(super) fn younger_from_ns(&self, period_ns: u64) -> u64 {
        self.now_ns.saturating_add(1).saturating_sub(period_ns)
    }

    /// The commit time from which `keep_for` protects a stream's events, if it has such a period.
    pub(super) fn kept_from_ns(&self, stream: &Stream) -> Option<u64> {
        let period_ns =
            self.retention.keep_for_ns(stream.identity.stream_id, &stream.identity.name);
        (period_ns > 0).then(|| self.younger_from_ns(period_ns))
    }
}

//! A tenant's holds and policies at one moment, arranged for searches.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;

use super::removal_path::RemovalPath;
use crate::clock::ClockReading;
use crate::state::{DAY_NS, Retention, RetentionTime, Stream, Suspension, Views};

/// The subjects that holds on one stream, or on all streams, name.
#[derive(Clone, Default)]
pub(crate) struct HeldSubjects {
    /// The empty subject stands for every event.
    subjects: HashSet<Box<[u8]>>,
    pub(crate) filter: AttributeFilter,
    /// The filter that every event passes.
    unfiltered: AttributeFilter,
}

impl HeldSubjects {
    /// Many holds on many short streams must not cost their product, so a few events are read
    /// instead of looking up every subject.
    pub(crate) fn filter_for(&self, offsets: &Range<u64>) -> &AttributeFilter {
        let is_short = offsets.end.saturating_sub(offsets.start) < self.subjects.len() as u64;
        if is_short { &self.unfiltered } else { &self.filter }
    }
}

#[derive(Clone)]
pub(crate) struct Rules {
    pub(crate) retention: Arc<Retention>,
    /// Searches cover the events up to this position.
    pub(crate) position: u64,
    pub(crate) time: RetentionTime,
    /// By stream; 0 for all streams.
    holds: HashMap<u64, HeldSubjects>,
    views: Arc<Views>,
}

impl Rules {
    pub(crate) fn new(retention: Arc<Retention>, position: u64, time: RetentionTime) -> Rules {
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
        Rules { retention, position, time, holds, views: Arc::default() }
    }

    /// The rules of a search in which nothing protects an event.
    pub(crate) fn none(position: u64) -> Rules {
        Rules::new(Arc::default(), position, RetentionTime::default())
    }

    pub(crate) fn holds_on(&self, stream_id: u64) -> impl Iterator<Item = &HeldSubjects> {
        [0, stream_id].into_iter().filter_map(|scope| self.holds.get(&scope))
    }

    /// With an empty subject, whether every event of the stream is held.
    pub(crate) fn is_held(&self, stream: &Stream, subject: &[u8]) -> bool {
        let covers = |held: &HeldSubjects| {
            held.subjects.contains(&b""[..]) || held.subjects.contains(subject)
        };
        self.holds_on(stream.identity.stream_id).any(covers)
            || (stream.is_audit() && !self.holds.is_empty())
    }

    /// Why a stream must stay even without events. Rules that name it would not protect a new
    /// stream with its name.
    pub(crate) fn deletion_obstacle(&self, stream: &Stream) -> Option<&'static str> {
        let stream_id = stream.identity.stream_id;
        if self.holds.contains_key(&stream_id) || self.is_held(stream, b"") {
            return Some("a legal hold covers it; see _holds");
        }
        let own = self.retention.own_policy(stream_id);
        own.is_some_and(|policy| policy.locked).then_some("it has its own locked policy")
    }

    /// The name of a view that would fail without this stream.
    pub(crate) fn dependent_view(&self, stream: &Stream) -> Option<&str> {
        let is_stream = |table: &String| table.eq_ignore_ascii_case(&stream.identity.name);
        let view = self.views.all.iter().find(|view| view.reads.iter().any(is_stream))?;
        Some(&view.name)
    }

    /// Whether `delete_empty` may delete a stream. A broader policy does not override the stream's
    /// own `keep_for`.
    pub(crate) fn allows_deletion_by_policy(&self, stream: &Stream) -> bool {
        let own = self.retention.own_policy(stream.identity.stream_id);
        own.is_none_or(|policy| policy.delete_empty || policy.keep_for_ms == 0)
            && self.deletion_obstacle(stream).is_none()
            && self.dependent_view(stream).is_none()
    }

    /// The commit time from which events are younger than a period.
    pub(crate) fn younger_from_ns(&self, period_ns: u64) -> u64 {
        self.time.younger_from_ns(period_ns)
    }

    /// Whether a stream's policies have been unchanged for a day, as automatic expiry requires.
    pub(crate) fn is_settled(&self, stream_id: u64, name: &str) -> bool {
        let changed_ns = self.retention.last_change_ns(stream_id, name);
        changed_ns.is_none_or(|changed_ns| changed_ns < self.younger_from_ns(DAY_NS))
    }

    /// The commit time from which `keep_for` protects a stream's events, if it has such a period.
    pub(crate) fn kept_from_ns(&self, stream: &Stream) -> Option<u64> {
        self.keep_for_ns(stream).map(|period_ns| self.time.kept_from_ns(period_ns))
    }

    /// The same without regard to gaps or a suspension.
    pub(crate) fn period_from_ns(&self, stream: &Stream) -> Option<u64> {
        self.keep_for_ns(stream).map(|period_ns| self.younger_from_ns(period_ns))
    }

    fn keep_for_ns(&self, stream: &Stream) -> Option<u64> {
        let period_ns =
            self.retention.keep_for_ns(stream.identity.stream_id, &stream.identity.name);
        (period_ns > 0).then_some(period_ns)
    }
}

impl RemovalPath {
    /// The rules that a client's removal would follow now. Its commit moves the log to the clock.
    pub(crate) fn rules(&self, tenant_id: u64) -> Rules {
        let clock = self.read_clock();
        self.rules_at(tenant_id, &clock, clock.wall_ns)
    }

    /// The rules for a removal that commits with at least this timestamp.
    pub(crate) fn rules_at(
        &self,
        tenant_id: u64,
        clock: &ClockReading,
        timestamp_ns: u64,
    ) -> Rules {
        let position = self.reads.applied.position();
        let (retention, time) = self.retention_at(tenant_id, clock, timestamp_ns);
        let views = self.reads.applied.catalogue().tenant(tenant_id).map(|t| t.views.clone());
        Rules { views: views.unwrap_or_default(), ..Rules::new(retention, position, time) }
    }

    pub(crate) fn suspension(&self, tenant_id: u64) -> Option<Suspension> {
        let clock = self.read_clock();
        self.retention_at(tenant_id, &clock, clock.wall_ns).1.suspension
    }

    /// Must precede a decision by the committer, which does not read the log's index.
    pub(crate) fn load_gaps(&self, tenant_id: u64) {
        self.reads.applied.load_gaps(self.reads.loader.index(), tenant_id);
    }

    fn retention_at(
        &self,
        tenant_id: u64,
        clock: &ClockReading,
        timestamp_ns: u64,
    ) -> (Arc<Retention>, RetentionTime) {
        self.load_gaps(tenant_id);
        let catalogue = self.reads.applied.catalogue();
        let retention: Arc<Retention> =
            catalogue.tenant(tenant_id).map(|t| t.retention.clone()).unwrap_or_default();
        let time = RetentionTime::at(&catalogue, (tenant_id, &*retention), clock, timestamp_ns);
        (retention, time)
    }
}

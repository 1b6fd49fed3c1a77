//! Finds the accesses that covered events which were removed later. Their subjects are unknown.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use kimberlite_sql::execution::ALL_EVENTS;
use kimberlite_wire::Error;

use super::coverage::Coverage;
use super::erasures::{Erasures, PresentTenant};
use super::record::AccessPart;
use super::sources::AuditedStreams;
use crate::state::{AppliedState, Stream};

/// An access may load its events before a removal, and be recorded after it.
const RECORDING_DELAY_NS: u64 = 60_000_000_000;

/// The audited streams that have erased or expired events, or were deleted.
pub(super) struct RemovedStreams {
    /// Sorted by name.
    streams: Vec<Arc<Stream>>,
    last_expiry_ns: u64,
    last_deletion_ns: u64,
    tenant_id: u64,
    applied: Arc<AppliedState>,
    /// Loaded from `present` when an access first depends on them.
    erasures: OnceLock<Erasures>,
    present: Arc<dyn PresentTenant>,
}

/// A part of an access whose offsets include removed events.
pub(super) struct Losses<'a> {
    removed: &'a RemovedStreams,
    erasures: &'a Erasures,
    coverage: &'a Coverage<'a>,
    part: &'a AccessPart<'a>,
}

impl RemovedStreams {
    pub(super) fn of(audited: &AuditedStreams) -> RemovedStreams {
        let mut streams = audited.with_removals.clone();
        streams.sort_by(|a, b| a.identity.name.cmp(&b.identity.name));
        RemovedStreams {
            streams,
            last_expiry_ns: audited.last_expiry_ns,
            last_deletion_ns: audited.last_deletion_ns,
            tenant_id: audited.tenant_id,
            applied: Arc::clone(&audited.applied),
            erasures: OnceLock::new(),
            present: Arc::clone(&audited.present),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.last_deletion_ns == 0
    }

    pub(super) fn may_have(&self, name: &[u8]) -> bool {
        self.last_deletion_ns > 0 || self.number(name).is_some()
    }

    fn number(&self, name: &[u8]) -> Option<usize> {
        self.streams.binary_search_by(|known| known.identity.name.as_bytes().cmp(name)).ok()
    }

    /// Whether a name in a record meant a stream that has since been deleted.
    fn was_deleted(&self, name: &str, coverage: &Coverage<'_>) -> bool {
        let catalogue = self.applied.catalogue();
        if let Some(stream_id) = coverage.record.stream_id {
            return catalogue.is_deleted(stream_id);
        }
        let current = catalogue.tenant(self.tenant_id).and_then(|tenant| tenant.by_name(name));
        name.starts_with(|first: char| first != '_')
            && current.is_none_or(|stream| stream.identity.created_ns >= coverage.timestamp_ns)
    }

    /// Returns `None` if a part of an access cannot have received removed events.
    pub(super) fn losses<'a>(
        &'a self,
        coverage: &'a Coverage<'a>,
        part: &'a AccessPart<'a>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Option<Losses<'a>>, Error> {
        if let Some(erasures) = self.erasures.get() {
            return Ok(Some(Losses { removed: self, erasures, coverage, part }));
        }
        if self.first_table(coverage, part, &|_, _| true).is_none() {
            return Ok(None);
        }
        check()?;
        let loaded = Erasures::load(&self.present)?;
        let erasures = self.erasures.get_or_init(|| loaded);
        Ok(Some(Losses { removed: self, erasures, coverage, part }))
    }

    /// The first table of a part that was deleted later, or in which it covers offsets that have
    /// removed events and pass `was_received`.
    fn first_table<'a>(
        &self,
        coverage: &Coverage<'_>,
        part: &AccessPart<'a>,
        was_received: &dyn Fn(&Stream, &Range<u64>) -> bool,
    ) -> Option<&'a str> {
        let sent = || part.offsets.iter().filter(|offsets| !offsets.is_empty());
        let is_covered = |stream: &Stream| {
            stream.identity.created_ns <= coverage.until_ns()
                && sent().any(|ids| stream.has_removed(ids.clone()) && was_received(stream, ids))
        };
        let precedes_deletion = self.last_deletion_ns > 0
            && precedes(coverage, self.last_deletion_ns)
            && sent().next().is_some();
        let Some(names) = &part.streams else {
            let was_readable = coverage.record.readable_streams();
            let mut readable = self.streams.iter().filter(|s| was_readable(&s.identity.name));
            return (precedes_deletion || readable.any(|s| is_covered(s))).then_some(ALL_EVENTS);
        };
        names.iter().copied().find(|name| {
            self.number(name.as_bytes()).is_some_and(|at| is_covered(&self.streams[at]))
                || (precedes_deletion && self.was_deleted(name, coverage))
        })
    }
}

impl<'a> Losses<'a> {
    /// The first table whose removed events the part may have received, and that may have belonged
    /// to a subject whose oldest event is at this position.
    pub(super) fn table_for(&self, oldest: u64) -> Option<&'a str> {
        let &Losses { removed, erasures, coverage, part } = self;
        if !precedes(coverage, erasures.last_ns.max(removed.last_expiry_ns)) {
            return None;
        }
        let was_received = |stream: &Stream, ids: &Range<u64>| {
            let is_late_enough = |removed_ns| precedes(coverage, removed_ns);
            (stream.first_expired(ids.clone()).is_some() && is_late_enough(removed.last_expiry_ns))
                || erasures.may_have_taken(
                    (stream.identity.stream_id, ids),
                    oldest,
                    &is_late_enough,
                )
        };
        removed.first_table(coverage, part, &was_received)
    }
}

/// Whether an access may have loaded its events before a removal at this time.
fn precedes(coverage: &Coverage<'_>, removed_ns: u64) -> bool {
    coverage.timestamp_ns <= removed_ns.saturating_add(RECORDING_DELAY_NS)
}

//! Finds the accesses that covered events which were removed later. Their subjects are unknown.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_sql::execution::ALL_EVENTS;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::Error;

use super::coverage::Coverage;
use super::erasures::{ErasedRange, erased_ranges};
use super::memory::ChargedMemory;
use super::record::AccessPart;
use super::sources::AuditedStreams;
use crate::state::{AppliedState, Stream};

/// An access may load its events before a removal, and be recorded after it.
const RECORDING_DELAY_NS: u64 = 60_000_000_000;

/// The audited streams that have erased or expired events, or were deleted.
pub(super) struct RemovedStreams {
    /// Sorted by name.
    streams: Vec<Arc<Stream>>,
    erased: Vec<ErasedRange>,
    _memory: ChargedMemory,
    last_expiry_ns: u64,
    last_removal_ns: u64,
    last_deletion_ns: u64,
    tenant_id: u64,
    applied: Arc<AppliedState>,
}

impl RemovedStreams {
    pub(super) fn of(
        audited: &AuditedStreams,
        trail: &mut BlockReader,
        mut memory: ChargedMemory,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<RemovedStreams, Error> {
        let mut streams = audited.with_removals.clone();
        streams.sort_by(|a, b| a.identity.name.cmp(&b.identity.name));
        let AuditedStreams { last_expiry_ns, last_deletion_ns, tenant_id, .. } = *audited;
        let applied = audited.applied.clone();
        let erased = match streams.is_empty() && last_deletion_ns == 0 {
            true => Vec::new(),
            false => erased_ranges(audited, trail, &mut memory, check)?,
        };
        let last_removal_ns =
            erased.iter().map(|it| it.timestamp_ns).fold(last_expiry_ns, u64::max);
        Ok(RemovedStreams {
            streams,
            erased,
            _memory: memory,
            last_expiry_ns,
            last_removal_ns,
            last_deletion_ns,
            tenant_id,
            applied,
        })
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

    /// The first table whose removed events a part of an access may have received, and that may
    /// have belonged to a subject whose oldest event is at this position.
    pub(super) fn covered_by<'a>(
        &self,
        coverage: &Coverage<'_>,
        part: &AccessPart<'a>,
        oldest: u64,
    ) -> Option<&'a str> {
        let &Coverage { record, timestamp_ns, .. } = coverage;
        let precedes =
            |removed_ns: u64| timestamp_ns <= removed_ns.saturating_add(RECORDING_DELAY_NS);
        if !precedes(self.last_removal_ns) {
            return None;
        }
        let sent = || part.offsets.iter().filter(|offsets| !offsets.is_empty());
        let is_covered = |stream: &Stream| {
            let id = stream.identity.stream_id;
            let own = &self.erased[self.erased.partition_point(|it| it.stream_id < id)..];
            let own =
                &own[..own.partition_point(|it| it.stream_id == id && it.spares_until < oldest)];
            let was_received = |ids: &Range<u64>| {
                let overlaps =
                    |it: &ErasedRange| it.offsets.start < ids.end && ids.start < it.offsets.end;
                (ids.start < stream.first_offset() && precedes(self.last_expiry_ns))
                    || own.iter().rev().any(|it| precedes(it.timestamp_ns) && overlaps(it))
            };
            stream.identity.created_ns <= coverage.until_ns()
                && sent().any(|ids| stream.has_removed(ids.clone()) && was_received(ids))
        };
        let precedes_deletion =
            self.last_deletion_ns > 0 && precedes(self.last_deletion_ns) && sent().next().is_some();
        let Some(names) = &part.streams else {
            let was_readable = record.readable_streams();
            let mut readable = self.streams.iter().filter(|s| was_readable(&s.identity.name));
            return (precedes_deletion || readable.any(|s| is_covered(s))).then_some(ALL_EVENTS);
        };
        names.iter().copied().find(|name| {
            self.number(name.as_bytes()).is_some_and(|at| is_covered(&self.streams[at]))
                || (precedes_deletion && self.was_deleted(name, coverage))
        })
    }
}

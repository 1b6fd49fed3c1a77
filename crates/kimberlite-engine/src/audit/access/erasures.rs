//! Finds the erased events that may have belonged to a subject.
//!
//! A call that erases whole subjects from all streams and keeps nothing leaves them no event from
//! before its search. A subject that still has such an event was therefore not among them. The
//! records of the requests say which calls these were, so the ledger is read only for the others.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use kimberlite_proof::Hash;
use kimberlite_wire::Error;

use crate::state::{ErasureRequest, RequestList};

/// A tenant at the applied position, whatever the query's position and the caller's grants.
pub(crate) trait PresentTenant: Send + Sync {
    fn erasure_requests(&self) -> Result<RequestList, Error>;

    /// The ranges that one request has erased at some positions.
    fn erased_ranges(&self, hash: Hash, positions: Range<u64>) -> Result<Vec<ErasedRange>, Error>;
}

pub(crate) struct ErasedRange {
    pub(crate) stream_id: u64,
    pub(crate) offsets: Range<u64>,
    pub(crate) position: u64,
    pub(crate) timestamp_ns: u64,
}

struct Request {
    hash: Hash,
    record: Arc<ErasureRequest>,
    /// No subject with an event up to this position has lost events to any of its calls.
    spares_until: u64,
    /// It has erased nothing after this time.
    last_ns: u64,
    /// Loaded when an access first depends on them, and ordered by stream. `None` if that failed.
    ranges: OnceLock<Option<Vec<ErasedRange>>>,
}

/// A tenant's erasures, for one report.
pub(super) struct Erasures {
    tenant: Arc<dyn PresentTenant>,
    /// By stream, in the order of [`Request::spares_until`].
    by_stream: HashMap<u64, Vec<Arc<Request>>>,
    /// No event was erased after this time.
    pub(super) last_ns: u64,
}

impl Erasures {
    pub(super) fn load(tenant: &Arc<dyn PresentTenant>) -> Result<Erasures, Error> {
        let erasing = tenant.erasure_requests()?.into_iter().filter(|(_, it)| it.erased > 0);
        let mut requests = Vec::from_iter(erasing.map(|(hash, record)| Request::new(hash, record)));
        requests.sort_by_key(|request| request.spares_until);
        let last_ns = requests.iter().map(|request| request.last_ns).max().unwrap_or(0);
        let mut by_stream = HashMap::<_, Vec<_>>::new();
        for request in requests.into_iter().map(Arc::new) {
            for stream_id in request.record.removed.keys() {
                by_stream.entry(*stream_id).or_default().push(Arc::clone(&request));
            }
        }
        Ok(Erasures { tenant: Arc::clone(tenant), by_stream, last_ns })
    }

    /// Whether any of these events was erased at a time that passes `is_late_enough`, and may have
    /// belonged to a subject whose oldest event is at the position `oldest`.
    pub(super) fn may_have_taken(
        &self,
        (stream_id, offsets): (u64, &Range<u64>),
        oldest: u64,
        is_late_enough: &dyn Fn(u64) -> bool,
    ) -> bool {
        let requests = self.by_stream.get(&stream_id).map_or(&[][..], Vec::as_slice);
        let end = requests.partition_point(|request| request.spares_until < oldest);
        requests[..end].iter().rev().any(|request| {
            if !is_late_enough(request.last_ns)
                || request.record.removed[&stream_id].lowest_offset >= offsets.end
            {
                return false;
            }
            // An unreadable ledger can only widen the report.
            let Some(ranges) = request.ranges(&*self.tenant) else { return true };
            let own = &ranges[ranges.partition_point(|range| range.stream_id < stream_id)..];
            own.iter().take_while(|range| range.stream_id == stream_id).any(|range| {
                range.offsets.start < offsets.end
                    && offsets.start < range.offsets.end
                    && is_late_enough(range.timestamp_ns)
                    && request.record.spares_until(range.position) < oldest
            })
        })
    }
}

impl Request {
    fn new(hash: Hash, record: Arc<ErasureRequest>) -> Request {
        let closings = record.closings.iter().filter(|closing| closing.has_erased);
        let mut spares_until = closings.clone().map(|it| it.spares_until).min().unwrap_or(0);
        let mut last_ns = closings.map(|closing| closing.timestamp_ns).max().unwrap_or(0);
        if !record.unclosed.is_empty() {
            spares_until = 0;
            last_ns = u64::MAX;
        }
        Request { hash, record, spares_until, last_ns, ranges: OnceLock::new() }
    }

    fn ranges(&self, tenant: &dyn PresentTenant) -> Option<&[ErasedRange]> {
        let load = || {
            let positions = self.record.first_position..self.record.position + 1;
            let mut ranges = tenant.erased_ranges(self.hash, positions).ok()?;
            ranges.sort_by_key(|range| range.stream_id);
            Some(ranges)
        };
        self.ranges.get_or_init(load).as_deref()
    }
}

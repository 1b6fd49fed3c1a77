//! Finds the erased events of PHI streams, and the subjects to which they cannot have belonged.
//!
//! A call that erases whole subjects from all streams and keeps nothing leaves them no event from
//! before its search. A subject that still has such an event was therefore not among them.
//!
//! The ledger has the ranges, and the trail has the records that close the calls. Neither changes
//! once it is written, so the result stays in memory, and a later report reads only what was added.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_proof::{Hash, reference_hash};
use kimberlite_sql::EventTable;
use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::{DataClass, Error};
use memchr::memmem::Finder;
use serde_json::Value;

use crate::state::RemovalRow;
use crate::sync::{Mutex, lock};

/// A tenant at the applied position, whatever the query's position and the caller's grants.
pub(crate) trait PresentTenant: Send + Sync {
    fn position(&self) -> u64;

    /// The id and the records of its audit stream.
    fn trail(&self) -> Result<(u64, Arc<dyn EventTable>), Error>;

    /// The next removed ranges from a position on. The result is empty only if there are no more.
    fn removals_from(&self, position: u64) -> Result<Vec<RemovalRow>, Error>;
}

#[derive(Clone, Debug)]
pub(super) struct ErasedRange {
    stream_id: u64,
    /// No subject with an event up to this position has lost these events; 0 if any may have.
    spares_until: u64,
    pub(super) timestamp_ns: u64,
    pub(super) offsets: Range<u64>,
}

/// A range whose call has no closing record yet.
#[derive(Clone, Debug)]
struct OpenRange {
    range: ErasedRange,
    position: u64,
    reference: Hash,
}

/// A tenant's erased ranges up to a position.
#[derive(Clone, Debug, Default)]
pub(super) struct Erasures {
    /// In the order of their streams, and then of [`ErasedRange::spares_until`].
    closed: Arc<Vec<ErasedRange>>,
    /// In the order of time.
    open: Vec<OpenRange>,
    /// The time of the newest range; 0 if there is none.
    pub(super) last_ns: u64,
    /// The first position and the first audit record that are not accounted for.
    next_position: u64,
    next_id: u64,
}

/// The erasures that reports have loaded, by the id of their tenant's audit stream.
#[derive(Debug, Default)]
pub(crate) struct ErasureCache(Mutex<HashMap<u64, Arc<Erasures>>>);

impl ErasureCache {
    /// Returns at least the erasures that a tenant has at its position.
    pub(super) fn load(
        &self,
        tenant: &dyn PresentTenant,
        state: &Arc<QueryState>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Arc<Erasures>, Error> {
        let (trail_id, trail) = tenant.trail()?;
        let known = lock(&self.0).get(&trail_id).cloned().unwrap_or_default();
        if known.next_position > tenant.position() {
            return Ok(known);
        }
        // The lock is not held meanwhile, because a waiting report could not be cancelled.
        let mut erasures = Arc::unwrap_or_clone(known);
        erasures.add_removals(tenant, check)?;
        erasures.close_ranges(&mut BlockReader::new(trail, Arc::clone(state)), check)?;
        let mut cached = lock(&self.0);
        let newest = cached.entry(trail_id).or_default();
        if newest.next_position < erasures.next_position {
            *newest = Arc::new(erasures);
        }
        Ok(Arc::clone(newest))
    }
}

impl Erasures {
    /// The ranges of a stream that may have belonged to a subject whose oldest event is at this
    /// position.
    pub(super) fn of_subject(
        &self,
        stream_id: u64,
        oldest: u64,
    ) -> impl Iterator<Item = &ErasedRange> {
        let own = &self.closed[self.closed.partition_point(|it| it.stream_id < stream_id)..];
        let end = own.partition_point(|it| it.stream_id == stream_id && it.spares_until < oldest);
        let open = self.open.iter().map(|open| &open.range);
        own[..end].iter().rev().chain(open.filter(move |range| range.stream_id == stream_id))
    }

    fn add_removals(
        &mut self,
        tenant: &dyn PresentTenant,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            let rows = tenant.removals_from(self.next_position)?;
            let Some(last) = rows.last() else { break };
            self.next_position = last.position + 1;
            for row in rows {
                check()?;
                let RemovalRow { stream_id, timestamp_ns, offsets, position, .. } = row;
                let is_phi = row.stream.is_none_or(|it| it.identity.data_class == DataClass::Phi);
                let Some(reference) = row.reference.filter(|_| is_phi) else { continue };
                let range = ErasedRange { stream_id, spares_until: 0, timestamp_ns, offsets };
                self.open.push(OpenRange { range, position, reference });
                self.last_ns = self.last_ns.max(timestamp_ns);
            }
        }
        self.next_position = tenant.position() + 1;
        Ok(())
    }

    /// Judges each open range by the next closing record of its reference. It reads only the new
    /// parts of the trail in which a range awaits that record.
    fn close_ranges(
        &mut self,
        trail: &mut BlockReader,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let first_id = trail.table().first_id();
        let count = trail.table().count();
        let mut id = std::mem::replace(&mut self.next_id, count);
        let mut later = std::mem::take(&mut self.open).into_iter().peekable();
        let mut waiting = HashMap::<Hash, Vec<OpenRange>>::new();
        let mut closed = Vec::new();
        // In a compacted segment, a read of one record costs as much as one of many.
        trail.start(u64::MAX, false);
        if id < first_id {
            // The closing record of an earlier range may have expired.
            let first_ns = if first_id < count { trail.timestamp_ns(first_id)? } else { u64::MAX };
            while let Some(open) = later.next_if(|it| it.range.timestamp_ns <= first_ns) {
                closed.push(open.range);
            }
            id = first_id;
        }
        let finder = Finder::new(br#""event":"erasure_"#);
        loop {
            check()?;
            if waiting.is_empty() {
                let Some(next) = later.peek() else { break };
                id = id.max(trail.table().first_id_at_or_after(next.range.timestamp_ns)?);
            }
            if id >= count {
                break;
            }
            let timestamp_ns = trail.timestamp_ns(id)?;
            while let Some(open) = later.next_if(|it| it.range.timestamp_ns <= timestamp_ns) {
                waiting.entry(open.reference).or_default().push(open);
            }
            let json = trail.data(id)?;
            if let Some((reference, searched)) = finder.find(json).and_then(|_| closing(json)) {
                for open in waiting.remove(&reference).unwrap_or_default() {
                    let spares_until = searched.min(open.position);
                    closed.push(ErasedRange { spares_until, ..open.range });
                }
            }
            id += 1;
        }
        self.open = waiting.into_values().flatten().chain(later).collect();
        self.open.sort_by_key(|open| open.position);
        if !closed.is_empty() {
            let all = Arc::make_mut(&mut self.closed);
            all.append(&mut closed);
            all.sort_by_key(|range| (range.stream_id, range.spares_until));
        }
        Ok(())
    }
}

/// The reference and the [`searched_position`] of a record that closes a call.
fn closing(json: &[u8]) -> Option<(Hash, u64)> {
    let record: Value = serde_json::from_slice(json).ok()?;
    if !matches!(record["event"].as_str()?, "erasure_completed" | "erasure_settled") {
        return None;
    }
    Some((reference_hash(record["reference"].as_str()?), searched_position(&record)))
}

/// The position up to which a call has erased every event of its subjects; 0 if that is in doubt.
fn searched_position(record: &Value) -> u64 {
    let is_whole = record["scope"]["stream_id"] == 0
        && record["scope"]["prefix"] == ""
        && !record["other_mentions"].is_null()
        && record["kept"] == 0
        && record["has_unfinished_calls"] != true;
    record["position"].as_u64().filter(|_| is_whole).unwrap_or(0)
}

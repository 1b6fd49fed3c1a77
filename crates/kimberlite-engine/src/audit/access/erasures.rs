//! Finds the erased events of PHI streams, and the subjects to which they cannot have belonged.
//!
//! A call that erases whole subjects from all streams and keeps nothing leaves them no event from
//! before its search. A subject that still has such an event was therefore not among them.

use std::collections::HashMap;
use std::ops::Range;

use kimberlite_proof::reference_hash;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::{DataClass, Error};
use memchr::memmem::Finder;
use serde_json::Value;

use super::memory::ChargedMemory;
use super::sources::AuditedStreams;

pub(super) struct ErasedRange {
    pub(super) stream_id: u64,
    /// No subject with an event up to this position has lost these events; 0 if any may have.
    pub(super) spares_until: u64,
    pub(super) timestamp_ns: u64,
    pub(super) offsets: Range<u64>,
    position: u64,
    reference: [u8; 32],
}

/// The ranges in the order of their streams, and then of [`ErasedRange::spares_until`].
pub(super) fn erased_ranges(
    audited: &AuditedStreams,
    trail: &mut BlockReader,
    memory: &mut ChargedMemory,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<Vec<ErasedRange>, Error> {
    let (mut ranges, mut next) = (Vec::new(), 0);
    loop {
        let rows = audited.present.removals_from(next)?;
        let Some(last) = rows.last() else { break };
        next = last.position + 1;
        for row in rows {
            check()?;
            let is_phi = row.stream.is_none_or(|it| it.identity.data_class == DataClass::Phi);
            let Some(reference) = row.reference.filter(|_| is_phi) else { continue };
            let (stream_id, timestamp_ns, offsets, position) =
                (row.stream_id, row.timestamp_ns, row.offsets, row.position);
            let range = ErasedRange {
                stream_id,
                spares_until: 0,
                timestamp_ns,
                offsets,
                position,
                reference,
            };
            memory.push(&mut ranges, range)?;
        }
    }
    explain(&mut ranges, trail, check)?;
    ranges.sort_by_key(|range| (range.stream_id, range.spares_until));
    Ok(ranges)
}

/// Judges each range, in the order of time, by the next closing record of its reference. It reads
/// only the parts of the trail in which a range awaits that record.
fn explain(
    ranges: &mut [ErasedRange],
    trail: &mut BlockReader,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<(), Error> {
    let (first_id, count) = (trail.table().first_id(), trail.table().count());
    let (finder, mut id) = (Finder::new(br#""event":"erasure_"#), first_id);
    let (mut waiting, mut next) = (HashMap::<[u8; 32], Vec<usize>>::new(), 0);
    trail.start(1, false);
    if first_id > 0 && first_id < count {
        // The closing record of an earlier range may have expired.
        let first_ns = trail.timestamp_ns(first_id)?;
        next = ranges.partition_point(|range| range.timestamp_ns <= first_ns);
    }
    loop {
        check()?;
        if waiting.is_empty() {
            let Some(range) = ranges.get(next) else { return Ok(()) };
            id = id.max(trail.table().first_id_at_or_after(range.timestamp_ns)?);
        }
        if id >= count {
            return Ok(());
        }
        let timestamp_ns = trail.timestamp_ns(id)?;
        while let Some(range) = ranges.get(next).filter(|it| it.timestamp_ns <= timestamp_ns) {
            waiting.entry(range.reference).or_default().push(next);
            next += 1;
        }
        let json = Some(trail.data(id)?).filter(|json| finder.find(json).is_some());
        let record: Value = json.and_then(|it| serde_json::from_slice(it).ok()).unwrap_or_default();
        if let (Some("erasure_completed" | "erasure_settled"), Some(reference)) =
            (record["event"].as_str(), record["reference"].as_str())
        {
            for at in waiting.remove(&reference_hash(reference)).unwrap_or_default() {
                ranges[at].spares_until = searched_position(&record).min(ranges[at].position);
            }
        }
        id += 1;
    }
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

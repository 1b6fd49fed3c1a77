//! Completes the records of the requests that earlier releases stored, or that a restore repeated.
//!
//! Their checkpoints lack what the ledger says about a request, and their calls described
//! themselves only in audit records. Each member converts these when it first needs them, and
//! writes no entry, so this also works on followers, read-only and during a rolling upgrade.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::Hash;
use kimberlite_wire::Error;
use serde_json::Value;

use super::unnotified::UNNOTIFIED;
use crate::read::{LoggedRemoval, ReadPath, audit_record, visit_removals};
use crate::state::{CallAudit, CallScope, ErasureRequest, LedgerRemoval};

/// How many ranges a closing audit record lists, in every release. The ledger has all of them.
pub(super) const AUDITED_RANGES: usize = 1_024;

/// One step converts about this many ledger records.
const RECORDS_PER_STEP: usize = 4_096;

/// Applies the removals that a tenant's records lack, if there are any.
pub(super) fn convert_ledger(reads: &ReadPath, tenant_id: u64) -> Result<(), Error> {
    loop {
        let unconverted = reads.applied.catalogue().removals.requests().unconverted_from(tenant_id);
        let Some(start) = unconverted else { return Ok(()) };
        reads.applied.check_open()?;
        let mut end = reads.applied.position() + 1;
        let mut step = Vec::<LoggedRemoval>::new();
        visit(reads, tenant_id, start..end, |removal| {
            let is_same_entry = step.last().is_some_and(|last| last.position == removal.position);
            if step.len() >= RECORDS_PER_STEP && !is_same_entry {
                end = removal.position;
                return false;
            }
            step.push(removal);
            true
        })?;
        let removals = Vec::from_iter(step.iter().map(|removal| LedgerRemoval {
            position: removal.position,
            timestamp_ns: removal.timestamp_ns,
            record: &removal.record,
        }));
        let catalogue = reads.applied.catalogue();
        let last_removal = catalogue.removals.last_of(tenant_id).any;
        catalogue.removals.requests().convert_ledger(
            tenant_id,
            start..end,
            &removals,
            last_removal,
        );
    }
}

/// Returns a request's record, after applying the audit records that it lacks.
pub(super) fn convert_calls(
    reads: &ReadPath,
    tenant_id: u64,
    hash: Hash,
) -> Result<Option<Arc<ErasureRequest>>, Error> {
    loop {
        let request = reads.applied.catalogue().removals.requests().get(tenant_id, &hash);
        let Some(&position) = request.as_ref().and_then(|it| it.unconverted.first()) else {
            return Ok(request);
        };
        reads.applied.check_open()?;
        let applied = reads.applied.position();
        if position > applied {
            // The entry is being applied, and its audit record cannot be read yet.
            std::thread::yield_now();
            continue;
        }
        let audit = call_audit(&audit_record(reads, tenant_id, position)?);
        let is_counted = request.is_some_and(|it| it.is_counted_at(position));
        let kept = audit.kept.as_ref().filter(|kept| is_counted && !kept.is_empty());
        let removed = match kept {
            Some(kept) => removals_of(reads, tenant_id, position..applied + 1, kept)?,
            None => Vec::new(),
        };
        let catalogue = reads.applied.catalogue();
        // A removal since the search above may have taken more of the kept events.
        if kept.is_none() || catalogue.removals.last_of(tenant_id).any <= applied {
            catalogue.removals.requests().convert_call(
                (tenant_id, hash),
                position,
                &audit,
                removed,
            );
        }
    }
}

/// The position, stream and offsets of each removal that includes any of these events.
fn removals_of(
    reads: &ReadPath,
    tenant_id: u64,
    positions: Range<u64>,
    events: &BTreeMap<u64, OffsetSet>,
) -> Result<Vec<(u64, u64, Range<u64>)>, Error> {
    let mut found = Vec::new();
    visit(reads, tenant_id, positions, |removal| {
        for (stream_id, offsets) in removal.ranges() {
            if events.get(&stream_id).is_some_and(|it| it.within(offsets.clone()).next().is_some())
            {
                found.push((removal.position, stream_id, offsets));
            }
        }
        true
    })?;
    Ok(found)
}

fn visit(
    reads: &ReadPath,
    tenant_id: u64,
    positions: Range<u64>,
    visit: impl FnMut(LoggedRemoval) -> bool,
) -> Result<(), Error> {
    let ledger = reads.applied.catalogue().ledger(tenant_id).cloned();
    ledger.map_or(Ok(()), |ledger| visit_removals(&reads.loader, &ledger, positions, None, visit))
}

/// The record is null if it has expired. That of a restore has none of these fields.
fn call_audit(record: &Value) -> CallAudit {
    let scope = CallScope {
        prefix: record["scope"]["prefix"].as_str().map(String::from),
        position: record["position"].as_u64(),
        is_by_subject: record["other_mentions"].is_object(),
    };
    let is_whole = record["event"] == "erasure_completed"
        && record["scope"]["stream_id"] == 0
        && record["scope"]["prefix"] == ""
        && scope.is_by_subject
        && record["kept"] == 0
        && record["has_unfinished_calls"] != true;
    CallAudit {
        spares_until: scope.position.filter(|_| is_whole).unwrap_or(0),
        reference: record["reference"].as_str().unwrap_or("").to_string(),
        audit_records: record["audit_records"].as_u64().unwrap_or(0),
        kept: kept_events(record),
        unnotified: serde_json::from_value(record[UNNOTIFIED].clone()).ok(),
        scope: (record["event"] != "erasure_settled").then_some(scope),
    }
}

/// The kept events in a closing audit record, if it lists all of them.
fn kept_events(record: &Value) -> Option<BTreeMap<u64, OffsetSet>> {
    let ranges: Vec<[u64; 3]> = serde_json::from_value(record["kept_ranges"].clone()).ok()?;
    if ranges.len() >= AUDITED_RANGES {
        return None;
    }
    let mut kept = BTreeMap::<u64, OffsetSet>::new();
    for [stream_id, first, end] in ranges {
        kept.entry(stream_id).or_default().insert(first..end);
    }
    Some(kept)
}

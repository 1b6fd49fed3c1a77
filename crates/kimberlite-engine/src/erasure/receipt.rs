//! The receipt of a call, which covers its whole request, and the audit record that proves it.

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Erase, Hash, LedgerEntry};
use kimberlite_wire::{EraseResponse, Error, OffsetRange};
use serde_json::{Value, json};

use super::conversion::AUDITED_RANGES;
use super::records;
use crate::read::{ReadPath, visit_removals};
use crate::removal::task::Tally;
use crate::state::{ErasureNote, ErasureRequest, OwnRecord, RequestEvent, Selection, StreamNote};

/// A request as it will be once an attempt has committed what it has found so far.
#[derive(Default)]
pub(super) struct Receipt {
    pub(super) request: ErasureRequest,
    /// Whether the request did not exist before the attempt.
    pub(super) is_new: bool,
    /// The erased events that the receipt lists.
    listed: Tally,
    /// Stands for the positions that the attempt's entries will get.
    position: u64,
}

impl Receipt {
    /// Starts from a request's record, for an attempt that begins at a position.
    pub(super) fn load(
        reads: &ReadPath,
        (tenant_id, hash): (u64, Hash),
        position: u64,
        lists_earlier_events: bool,
    ) -> Result<Receipt, Error> {
        let request = ErasureRequest::clone(&*records::load(reads, tenant_id, hash)?);
        let mut listed = Tally::default();
        let ledger = reads.applied.catalogue().ledger(tenant_id).cloned();
        if let Some(ledger) = ledger.filter(|_| lists_earlier_events && request.erased > 0) {
            let positions = request.first_position..request.position + 1;
            visit_removals(&reads.loader, &ledger, positions, Some(hash), |removal| {
                if let LedgerEntry::Erase(record) = &removal.record
                    && !record.is_of_requests(tenant_id)
                {
                    list(&mut listed, record);
                }
                !listed.is_truncated
            })?;
        }
        let position = position.max(request.position) + 1;
        Ok(Receipt { is_new: !request.exists(), request, listed, position })
    }

    pub(super) fn add_note(&mut self, note: ErasureNote) {
        self.request.apply(self.position, RequestEvent::Noted(note));
        self.position += 1;
    }

    /// Whether the request does not list all of these kept events yet.
    pub(super) fn lacks(&self, stream: &StreamNote) -> bool {
        let known = self.request.kept.get(&stream.stream_id);
        stream.kept.ranges().any(|range| !known.is_some_and(|known| known.covers(range)))
    }

    pub(super) fn add_record(&mut self, record: &Erase) {
        list(&mut self.listed, record);
        let own = OwnRecord {
            record,
            is_of_subjects: false,
            timestamp_ns: self.request.started_ns,
            last_expiry: 0,
            last_erasure: 0,
        };
        self.request.apply(self.position, RequestEvent::Recorded(own));
    }

    /// The numbers and ranges of the response.
    pub(super) fn into_response(self) -> EraseResponse {
        let Receipt { request, listed, .. } = self;
        let mut kept = Tally::default();
        for (stream_id, offsets) in &request.kept {
            add_offsets(&mut kept, *stream_id, offsets);
        }
        let has_unlisted = request.unsettled_calls() > 0;
        EraseResponse {
            erased: request.erased,
            kept: request.kept_events(),
            shared: request.shared,
            unsalted: request.unsalted,
            audit_records: request.audit_records,
            truncated: listed.is_truncated || kept.is_truncated || has_unlisted,
            ranges: listed.ranges,
            kept_ranges: kept.ranges,
            ..EraseResponse::default()
        }
    }
}

fn list(tally: &mut Tally, record: &Erase) {
    for range in &record.ranges {
        tally.add(record.stream_id, range.first_offset, range.end_offset);
    }
}

fn add_offsets(tally: &mut Tally, stream_id: u64, offsets: &OffsetSet) {
    offsets.ranges().for_each(|range| tally.add(stream_id, range.start, range.end));
}

/// The record that a receipt proves. It names no subject.
///
/// The preview of an existing request lists no ranges. If its events stayed readable, they would
/// link their subject to the offsets that the request has erased.
pub(super) fn closing_audit(
    (reference, is_dry_run): (&str, bool),
    scope: &Selection,
    done: &EraseResponse,
    is_new: bool,
) -> Value {
    let limit = if is_dry_run && !is_new { 0 } else { AUDITED_RANGES };
    let list = |ranges: &[OffsetRange]| {
        let first = ranges.iter().take(limit);
        Vec::from_iter(first.map(|r| [r.stream_id, r.first_offset, r.end_offset]))
    };
    json!({
        "event": if is_dry_run { "erasure_previewed" } else { "erasure_completed" },
        "reference": reference,
        "scope": { "stream_id": scope.stream_id, "prefix": scope.prefix },
        "position": done.position,
        "erased": done.erased,
        "erased_earlier": done.erased_earlier,
        "kept": done.kept,
        "shared": done.shared,
        "unsalted": done.unsalted,
        "audit_records": done.audit_records,
        "ranges": list(&done.ranges),
        "kept_ranges": list(&done.kept_ranges),
        "truncated": done.truncated || done.ranges.len().max(done.kept_ranges.len()) > limit,
    })
}

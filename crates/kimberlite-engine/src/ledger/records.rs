//! Reads and searches a ledger's records.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_proof::{Head, LedgerEntry};
use kimberlite_wire::{
    Error, ErrorCode, Operation, ReadLedgerRequest, ReadLedgerResponse, ReadRequest, Response,
};

use crate::blocks::{BlockLoader, BlockSearch};
use crate::caller::Caller;
use crate::permissions;
use crate::read::{LogReads, ReadPath, block_payload, read_range};
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Ledger, RecordKey, decode_record};

pub(crate) fn read_ledger(
    (reads, log): (Arc<ReadPath>, Arc<LogReads>),
    caller: &Caller,
    request: &ReadLedgerRequest,
) -> OperationResult {
    reads.check(caller, Operation::ReadLedger)?;
    let (tenant_id, position) = (caller.tenant_id(), reads.applied.position());
    // If the log ends at damage, the ledger would appear to have been rolled back.
    log.check_end(position)?;
    let stream = if request.audit {
        permissions::check_audit(caller, Operation::Read)?;
        permissions::check_actor(caller, Operation::Read)?;
        Some(reads.applied.catalogue().audit(tenant_id)?.clone())
    } else {
        reads.applied.catalogue().ledger(tenant_id).map(|ledger| ledger.stream.clone())
    };
    let ReadLedgerRequest { from_offset, max_bytes, .. } = *request;
    let body = |next_offset| Response::ReadLedger(ReadLedgerResponse { next_offset, position });
    let Some(stream) = stream else {
        if from_offset > 0 {
            let detail = format!("from_offset is {from_offset}, but the ledger is empty");
            return Err(Error::new(ErrorCode::OffsetOutOfRange, detail));
        }
        return Ok(TaggedResponse::new(body(0)));
    };
    let page = ReadRequest { from_offset, max_bytes, max_events: u64::MAX, ..Default::default() };
    let range = read_range(&stream, &reads.loader, position, &page)?;
    let payload = block_payload(&reads, stream, from_offset..range.end_offset);
    Ok(TaggedResponse::streaming(body(range.next_offset), payload))
}

/// Passes the records with a key to `pick`, in order and with their indexes, until it returns a
/// value.
fn find_record<T>(
    loader: &BlockLoader,
    ledger: &Ledger,
    key: RecordKey,
    indexes: Range<u64>,
    mut pick: impl FnMut(u64, LedgerEntry) -> Option<T>,
) -> Result<Option<T>, Error> {
    let filter = AttributeFilter::new(&[] as &[&[u8]], &[key.subject().as_bytes()]);
    BlockSearch::new(&filter, indexes.clone()).find(loader, &ledger.stream, |block, view| {
        let records = (block.first_offset..).zip(view.events());
        for (index, encoded) in records.filter(|(index, _)| indexes.contains(index)) {
            let Some(record) = decode_record(index, encoded)? else { continue };
            if RecordKey::of(&record) == Some(key)
                && let Some(picked) = pick(index, record)
            {
                return Ok(Some(picked));
            }
        }
        Ok(None)
    })
}

/// The first head in a range of records that covers an offset, and its index.
pub(super) fn covering_head(
    loader: &BlockLoader,
    ledger: &Ledger,
    (stream_id, offset): (u64, u64),
    mut indexes: Range<u64>,
) -> Result<Option<(u64, Head)>, Error> {
    let pick = |index, record| match record {
        LedgerEntry::Head(head) => Some((index, head)),
        _ => None,
    };
    // The first head usually matches. Otherwise, this is a binary search, because one signing can
    // add any number of heads.
    let (mut best, mut probe) = (None, indexes.start);
    while !indexes.is_empty() {
        match find_record(loader, ledger, RecordKey::Heads(stream_id), probe..indexes.end, pick)? {
            Some((index, head)) if head.next_offset <= offset => indexes.start = index + 1,
            found => (best, indexes.end) = (found.or(best), probe),
        }
        probe = indexes.start.midpoint(indexes.end);
    }
    Ok(best)
}

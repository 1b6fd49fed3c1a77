//! The operation `read_log`: the log's applied entries, for backups and repairs.
//! They never contain removed events, even before compaction.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_log::{Compactor, ENTRY_HEADER_BYTES, LogEntry, packed_bytes};
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{
    Error, ErrorCode, Operation, ReadLogRequest, ReadLogResponse, Response, Tags, limit, tag,
};

use super::log_reads::LogReads;
use super::read_path::ReadPath;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{OperationResult, PayloadStream, TaggedResponse};
use crate::state::Catalogue;

/// About how much is encoded at a time, unless an entry is longer.
const RUN_BYTES: usize = 256 << 10;

fn unprotected(state: &str, risk: &str) -> Error {
    let detail = format!(
        "the database {state}, and a backup program that does not protect its copy would {risk}. \
         Set protects_copy in read_log, or call copy_log"
    );
    Error::new(ErrorCode::VersionMismatch, detail)
}

/// `wait` ends after the request's `wait_ms`.
pub(crate) async fn read_log(
    (reads, log): (Arc<ReadPath>, Arc<LogReads>),
    caller: Arc<Caller>,
    (request, tags): (ReadLogRequest, Tags),
    (is_encrypted, compactor): (bool, Arc<Compactor>),
    mut wait: Deadline,
    mut deadline: Deadline,
) -> OperationResult {
    reads.applied.check_open()?;
    caller.check_admin_of_all(Operation::ReadLog)?;
    reads.loader.later_removals.check_all()?;
    let protects_copy = tags.or_default(tag::PROTECTS_COPY);
    if !protects_copy && is_encrypted {
        return Err(unprotected("is encrypted", "copy it in plaintext"));
    }
    let ReadLogRequest { from_index, max_bytes, wait_ms } = request;
    if from_index == 0 {
        return Err(Error::invalid("from_index is 0; the log's entries are numbered from 1"));
    }
    let waited = async {
        match reads.wait_for_position(from_index, &mut wait).await {
            Err(error) if error.code == ErrorCode::Timeout => Ok(()),
            other => other,
        }
    };
    deadline.bound("waiting for the log to grow", waited).await?;
    let position = reads.applied.position();
    if from_index == position + 1 {
        log.check_end(position)?;
    }
    let last_removal = || reads.applied.catalogue().removals.last_position;
    let (compacted_through, mut entries) = (last_removal().min(position), Vec::new());
    if from_index <= position {
        let max_bytes = if max_bytes == 0 { u64::MAX } else { max_bytes }.min(limit::READ_BYTES);
        let log = log.clone();
        let read = move |_: &_| {
            let mut entries = log.entries.read(from_index..position + 1, max_bytes)?;
            log.redactor.redact(&mut entries, &compactor).map(|()| entries)
        };
        entries = deadline.bound("reading the log", reads.on_pool(&caller, read)).await?;
        let tenants = audited_tenants(&reads.applied.catalogue(), &caller, &entries)?;
        let from_ns = entries.iter().map(|entry| entry.draft.timestamp_ns).min().unwrap_or(0);
        let positions = from_index..entries.last().map_or(from_index, |entry| entry.index + 1);
        let recorded = reads.audit.log_access(&caller, &tenants, positions, from_ns);
        deadline.bound("the audit records of a read of the log", recorded).await?;
    }
    // A backup waits before it reports success. A repair can still use an incomplete log.
    if reads.applied.may_lag || wait_ms > 0 {
        reads.applied.check_complete()?;
    }
    let last_removal = last_removal();
    // The backup asks for the records of what was redacted, which must be visible by then.
    reads.wait_for_position(last_removal, &mut deadline).await?;
    if !protects_copy && last_removal > 0 {
        return Err(unprotected("has removed events", "restore them"));
    }
    // Only a backup waits, and only after it has stored what it got: its other reads run ahead of
    // its writes, which may fail.
    if wait_ms > 0 && from_index <= position + 1 {
        log.note_progress(from_index, entries.first());
    }
    let body = Response::ReadLog(ReadLogResponse { log_id: log.log_id, position });
    let may_pack = protects_copy && tags.or_default(tag::ACCEPTS_PACKED_RUNS);
    let payload = EntriesPayload { entries, encoded_count: 0, encoded: Bytes::new(), may_pack };
    let mut response = TaggedResponse::streaming(body, Box::new(payload));
    response.tags.set(tag::IS_ENCRYPTED, is_encrypted);
    response.tags.set(tag::LAST_REMOVAL, last_removal);
    response.tags.set(tag::COMPACTED_THROUGH, compacted_through);
    Ok(response)
}

/// The tenants whose events are in these entries, each after the tenant whose trail records that.
/// Audit records do not count, or else a backup that follows the log would never come to rest.
fn audited_tenants(
    catalogue: &Catalogue,
    caller: &Caller,
    entries: &[LogEntry],
) -> Result<Vec<(u64, u64)>, Error> {
    let mut tenants = BTreeSet::new();
    for entry in entries {
        let mut blocks = &entry.draft.blocks[..];
        while !blocks.is_empty() {
            let block = BlockHeader::decode(blocks)?;
            if !catalogue.stream(block.stream_id).is_some_and(|stream| stream.is_internal()) {
                tenants.insert(block.tenant_id);
            }
            blocks = blocks.get(block.block_len()..).unwrap_or_default();
        }
    }
    // The trail of a deleted tenant is closed, so the caller's own takes its record.
    let with_trail = |tenant_id| match catalogue.tenant(tenant_id) {
        Some(_) => Ok((tenant_id, tenant_id)),
        None => catalogue.live(caller.tenant_id()).map(|_| (caller.tenant_id(), tenant_id)),
    };
    tenants.into_iter().map(with_trail).collect()
}

/// Each entry after the number of its segment, or in a packed run.
struct EntriesPayload {
    entries: Vec<LogEntry>,
    encoded_count: usize,
    /// What is encoded and not sent yet.
    encoded: Bytes,
    may_pack: bool,
}

impl EntriesPayload {
    /// Encodes the next entries of one segment.
    fn encode_run(&mut self) -> Vec<u8> {
        let (rest, mut len) = (&self.entries[self.encoded_count..], 0);
        let belongs = |entry: &&LogEntry| {
            let has_room = len < RUN_BYTES;
            len += ENTRY_HEADER_BYTES + entry.draft.command.len() + entry.draft.blocks.len();
            has_room && entry.segment == rest[0].segment
        };
        let run = &rest[..rest.iter().take_while(belongs).count()];
        self.encoded_count += run.len();
        if self.may_pack
            && run.iter().any(LogEntry::is_compacted)
            && let Some(packed) = pack_run(run)
        {
            return packed;
        }
        let mut encoded = Vec::new();
        for entry in run {
            encoded.extend_from_slice(&entry.segment.to_le_bytes());
            entry.encode(&mut encoded);
        }
        encoded
    }
}

/// `None` if that would save too little.
fn pack_run(run: &[LogEntry]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    run.iter().for_each(|entry| entry.encode(&mut bytes));
    let stored = packed_bytes::pack(&bytes)?;
    let segments = [0, run.first()?.segment].map(u64::to_le_bytes);
    let numbers = [bytes.len() as u32, crc32c::crc32c(&bytes), stored.len() as u32];
    Some([segments.as_flattened(), numbers.map(u32::to_le_bytes).as_flattened(), &stored].concat())
}

impl PayloadStream for EntriesPayload {
    fn poll_chunk(
        &mut self,
        _cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        let max_bytes = max_bytes.max(1);
        if self.encoded.is_empty() {
            self.encoded = self.encode_run().into();
        }
        let chunk = self.encoded.split_to(self.encoded.len().min(max_bytes));
        Poll::Ready((!chunk.is_empty()).then_some(Ok(chunk)))
    }
}

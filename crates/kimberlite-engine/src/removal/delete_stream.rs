//! The operation `delete_stream`.
//!
//! Invariant: `expire` records cover all of a stream's events before its deletion. Compaction,
//! backups, restores and removal notices therefore need only those records.

use std::sync::Arc;

use kimberlite_proof::{Deletion, LedgerEntry};
use kimberlite_wire::{
    DeleteStreamRequest, DeleteStreamResponse, Error, ErrorCode, Operation, Response, StreamOffset,
};
use serde_json::json;

use super::expire_search::expiry_record;
use super::expiry_survivors::STEP_RANGES;
use super::removal_path::RemovalPath;
use super::rules::Rules;
use super::task::Task;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::read::{ReadPath, StreamFinder};
use crate::response::{OperationResult, TaggedResponse};
use crate::state::stream_not_found;

pub(crate) async fn delete_stream(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    DeleteStreamRequest { stream_id, dry_run }: DeleteStreamRequest,
    deadline: Deadline,
) -> OperationResult {
    let mut task = Task::new(path, caller, deadline);
    task.authorize(Operation::DeleteStream)?;
    let deleted = loop {
        let (tenant_id, rules) = (task.tenant_id, task.begin().await?);
        let planned = task.run(move |reads| plan(reads, &rules, tenant_id, stream_id)).await?;
        let Some((tombstones, deletion)) = planned else { break false };
        if dry_run || record_deletions(&mut task, tombstones, vec![deletion]).await? {
            break true;
        }
    };
    let position = task.path.reads.applied.position();
    if !dry_run {
        task.finish().await?;
    }
    Ok(TaggedResponse::new(Response::DeleteStream(DeleteStreamResponse { deleted, position })))
}

/// The expiry of the stream's tombstones, and its deletion. `None` if it is already deleted.
fn plan(
    reads: &ReadPath,
    rules: &Rules,
    tenant_id: u64,
    stream_id: u64,
) -> Result<Option<(Option<LedgerEntry>, Deletion)>, Error> {
    let found = StreamFinder::new(&reads.applied, &reads.loader, tenant_id).find(stream_id, 0)?;
    let found = found.filter(|stream| !stream.is_internal());
    let stream = found.ok_or_else(|| stream_not_found(tenant_id, stream_id))?;
    if stream.has_ended() {
        return Ok(None);
    }
    let rejected = |code, reason: &str| {
        Error::new(code, format!("stream {:?} was not deleted: {reason}", stream.identity.name))
    };
    if let Some(reason) = rules.deletion_obstacle(&stream) {
        return Err(rejected(ErrorCode::Retained, reason));
    }
    if let Some(view) = rules.dependent_view(&stream) {
        let reason = format!("view {view:?} reads it; drop or replace the view first");
        return Err(rejected(ErrorCode::InvalidArgument, &reason));
    }
    let deletion = stream.deletion();
    let retained = stream.first_offset()..deletion.next_offset;
    if retained.is_empty() {
        return Ok(Some((None, deletion)));
    }
    if rules.kept_from_ns(&stream).is_some_and(|from_ns| stream.last_timestamp_ns() >= from_ns) {
        return Err(rejected(ErrorCode::Retained, "a retention period protects its events"));
    }
    if !stream.readable(retained.clone()).is_empty() {
        let reason = "it has events; erase them or let them expire first";
        return Err(rejected(ErrorCode::InvalidArgument, reason));
    }
    let tombstones = stream.retained(retained);
    if tombstones.ranges().nth(STEP_RANGES).is_some() {
        let reason = "its erased events lie between many expired ones; let them expire first";
        return Err(rejected(ErrorCode::InvalidArgument, reason));
    }
    Ok(Some((expiry_record(&reads.loader, &stream, &tombstones, u64::MAX)?, deletion)))
}

/// Returns `false` if a stream has grown or the rules have changed, so that nothing was deleted.
pub(super) async fn record_deletions(
    task: &mut Task,
    tombstones: Option<LedgerEntry>,
    deletions: Vec<Deletion>,
) -> Result<bool, Error> {
    let mut records = Vec::from_iter(tombstones);
    let (mut unchanged, mut listed) = (Vec::new(), Vec::new());
    for deletion in deletions {
        let Deletion { stream_id, next_offset: offset, .. } = deletion;
        unchanged.push(StreamOffset { stream_id, offset });
        listed.push(json!({ "id": stream_id, "name": deletion.name }));
        records.push(LedgerEntry::Delete(deletion));
    }
    let mut audit = json!({ "event": "streams_deleted" });
    audit["deleted"] = listed.into();
    Ok(task.record(records, unchanged, audit).await?.is_some())
}

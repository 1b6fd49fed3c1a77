//! The operation `settle_erasure`, for calls whose subjects the database does not have. It clears
//! only what the database cannot know, so events that notes list as kept stay kept.

use std::sync::Arc;

use kimberlite_proof::{Erase, LedgerEntry, reference_hash};
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{Error, Operation, Response, SettleErasureRequest, SettleErasureResponse};
use serde_json::json;

use super::attempt::new_note;
use super::records;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::removal::removal_path::RemovalPath;
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Command, ErasureNote, Transition};

pub(crate) async fn settle_erasure(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: SettleErasureRequest,
    deadline: Deadline,
) -> OperationResult {
    let mut task = Task::new(path, caller, deadline);
    task.authorize(Operation::SettleErasure)?;
    check_name("reference", &request.reference)?;
    check_name("reason", &request.reason)?;
    loop {
        if let Some(response) = attempt(&mut task, &request).await? {
            task.finish().await?;
            return Ok(TaggedResponse::new(Response::SettleErasure(response)));
        }
    }
}

/// `None` if the tenant's rules changed meanwhile.
async fn attempt(
    task: &mut Task,
    SettleErasureRequest { reference, reason }: &SettleErasureRequest,
) -> Result<Option<SettleErasureResponse>, Error> {
    // This waits for a call that is still running.
    task.begin().await?;
    let (tenant_id, name) = (task.tenant_id, reference.clone());
    let request = task.run(move |reads| records::find(reads, tenant_id, &name)).await?;
    let (calls, counted) = (request.unsettled_calls() as u64, request.counted_events());
    let kept = request.kept_events() - counted;
    let mut closings = Vec::new();
    if calls > 0 {
        let note = ErasureNote {
            replaced: request.unfinished.iter().map(|call| call.id).collect(),
            settled: request.counted().map(|closing| closing.position).collect(),
            ..new_note(reference, request.started_ns)?
        };
        task.later_notes.push(Command::NoteErasure { tenant_id, note });
        for mut lost in request.filings.iter().filter(|filing| filing.is_lost).cloned() {
            lost.apply(Transition::Settled);
            task.later_notes.push(task.filing_note(reference_hash(reference), lost));
        }
        // The request then waits for the compaction of whatever has removed the events.
        let closing = Erase { reference: reference_hash(reference), ..Erase::default() };
        closings.push(LedgerEntry::Erase(closing));
    }
    let audit = json!({
        "event": "erasure_settled", "reference": reference, "reason": reason,
        "calls": calls, "events": counted, "kept": kept,
    });
    let recorded = task.record(closings, Vec::new(), audit).await?;
    Ok(recorded.map(|_| SettleErasureResponse { calls, kept }))
}

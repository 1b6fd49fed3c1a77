//! Takes open erasure requests as far as they can go without a person.
//!
//! The expiry job does this on the leader. Calls and queries that report on a request do it first,
//! because a short-lived program may exit before the job runs.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_proof::{Hash, LedgerEntry, reference_hash};
use kimberlite_wire::{Error, ErrorCode};
use serde_json::json;

use super::attempt::{Erasure, closing_record, new_note};
use super::last_search::{NextStages, next_stages};
use super::records::filings;
use super::stored_subjects;
use super::unnotified::UNNOTIFIED;
use crate::queue::Deadline;
use crate::removal::removal_path::RemovalPath;
use crate::removal::resent::CallStart;
use crate::removal::task::Task;
use crate::state::{ClosingNote, Command, ErasureNote, Filing, Stage, Transition};
use crate::sync::lock;

/// The longest wait for a commit on behalf of a query, which cannot be cancelled meanwhile.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effort {
    Everything,
    /// Does not count undecided events again, which would repeat a search every second.
    Scheduled,
    /// Does not resume an erasure, which could outlast the query.
    ForQuery,
}

/// Advances one request, and returns whether that changed anything.
pub(super) async fn advance(
    task: &mut Task,
    reference: &str,
    effort: Effort,
) -> Result<bool, Error> {
    let is_erasing = |filing: &Filing| filing.stage() == Stage::Erasing;
    let mut has_changed = false;
    if effort != Effort::ForQuery
        && filings(&task.path.reads, task.tenant_id, reference).iter().any(is_erasing)
    {
        // Only a leader's state shows which filings are still erasing.
        task.begin().await?;
        let mut erasure = Erasure::new(reference, CallStart::default(), false);
        erasure.add_interrupted(task).await?;
        if !erasure.parts.is_empty() {
            erasure.run(task).await?;
            has_changed = true;
        }
    }
    loop {
        let (tenant_id, hash) = (task.tenant_id, reference_hash(reference));
        let (now_ns, recounts) = (task.path.read_clock().wall_ns, effort != Effort::Scheduled);
        let found = task.run(move |reads| next_stages(reads, (tenant_id, hash), now_ns, recounts));
        let Some(next) = found.await? else { return Ok(has_changed) };
        // A member writes nothing until there is work, and decides only once it is known to lead.
        if task.has_begun() && commit_stages(task, reference, next).await? {
            has_changed = true;
        } else {
            task.begin().await?;
        }
    }
}

/// Records the results of last searches, and erases the subjects that are no longer needed.
/// Returns `false` if the tenant's removals changed meanwhile.
async fn commit_stages(
    task: &mut Task,
    reference: &str,
    NextStages { request, changed }: NextStages,
) -> Result<bool, Error> {
    let (tenant_id, hash) = (task.tenant_id, reference_hash(reference));
    let audit = json!({
        "event": "erasure_searched",
        "reference": reference,
        "position": changed.iter().map(|filing| filing.searched).max(),
        "new_events": changed.iter().map(|filing| filing.new_events).sum::<u64>(),
        UNNOTIFIED: [],
    });
    let searched = Vec::from_iter(changed.iter().filter(|f| f.stage() == Stage::Searched).cloned());
    task.notes = changed.into_iter().map(|filing| task.filing_note(hash, filing)).collect();
    for mut filing in searched.iter().cloned() {
        filing.apply(Transition::Forgotten);
        let note = task.filing_note(hash, filing);
        task.later_notes.push(note);
    }
    // The search could not see expired events, so compaction and restores must cover their expiry.
    let has_searched = |filing: &&Filing| filing.subjects > 0 && !filing.is_abandoned();
    let streams =
        Vec::from_iter(searched.iter().filter(has_searched).map(|it| it.selection.stream_id));
    let last_expiry = task.path.reads.applied.catalogue().removals.last_of(tenant_id).expiry;
    let mut closing = None;
    if !streams.is_empty() && request.precedes(last_expiry) {
        closing = Some(closing_record(&task.path.reads, hash, &streams));
        let note = ErasureNote {
            closing: Some(ClosingNote::default()),
            ..new_note(reference, request.started_ns)?
        };
        task.notes.push(Command::NoteErasure { tenant_id, note });
    }
    let erased = task.run(move |reads| {
        if searched.is_empty() {
            return Ok(Vec::new());
        }
        stored_subjects::erase(reads, (tenant_id, hash), &searched)
    });
    let records = erased.await?.into_iter().chain(closing).map(LedgerEntry::Erase).collect();
    Ok(task.record(records, Vec::new(), audit).await?.is_some())
}

/// Advances a tenant's open requests, or only the one with this hash, before a query reads them.
pub(super) async fn advance_for_query(
    path: &Arc<RemovalPath>,
    tenant_id: u64,
    only: Option<Hash>,
) -> Result<(), Error> {
    let open = match only {
        None => path.reads.applied.catalogue().removals.requests().open(Some(tenant_id)),
        Some(hash) => {
            let request = path.reads.applied.catalogue().removals.requests().get(tenant_id, &hash);
            let open = request.filter(|request| request.has_open_filing());
            Vec::from_iter(open.map(|request| (tenant_id, request.reference.clone())))
        }
    };
    advance_all(path, &open, Effort::ForQuery).await
}

/// Advances requests, which are ordered by tenant, unless another removal is running there.
/// A failure of one request does not stop the others. Polling it may block on the disk.
async fn advance_all(
    path: &Arc<RemovalPath>,
    open: &[(u64, String)],
    effort: Effort,
) -> Result<(), Error> {
    let mut result = Ok(());
    for requests in open.chunk_by(|a, b| a.0 == b.0) {
        let mut task = Task::local(path, requests[0].0);
        task.is_automatic = true;
        if effort == Effort::ForQuery {
            task.deadline = Deadline::after(Some(QUERY_TIMEOUT), &path.writes.queue);
        }
        if !may_advance(&task) || !task.try_turn() {
            continue;
        }
        let mut has_changed = false;
        for (_, reference) in requests {
            let advanced = advance(&mut task, reference, effort).await;
            note_damage(path, (task.tenant_id, reference.clone()), &advanced, effort);
            match advanced {
                Ok(changed) => has_changed |= changed,
                // This member does not lead, or is shutting down.
                Err(e) if matches!(e.code, ErrorCode::ClusterUnavailable | ErrorCode::Closed) => {
                    return Ok(());
                }
                Err(error) => result = Err(error),
            }
        }
        if has_changed && effort == Effort::ForQuery {
            task.finish().await?;
        }
    }
    result
}

/// Remembers whether damage has stopped a request, for its blockers.
fn note_damage(
    path: &RemovalPath,
    request: (u64, String),
    advanced: &Result<bool, Error>,
    effort: Effort,
) {
    let mut stopped = lock(&path.stopped_requests);
    match advanced {
        Err(error) if error.code == ErrorCode::Corruption => {
            stopped.insert(request, error.detail.clone());
        }
        // A query does not resume an erasure, so it may not have reached the damage.
        Ok(has_changed) if *has_changed || effort != Effort::ForQuery => {
            stopped.remove(&request);
        }
        Ok(_) | Err(_) => {}
    }
}

pub(super) fn may_advance(task: &Task) -> bool {
    let applied = &task.path.reads.applied;
    let catalogue = applied.catalogue();
    applied.is_removal_enabled()
        && catalogue.tenant(task.tenant_id).is_some()
        && catalogue.check_not_frozen(task.tenant_id).is_ok()
}

/// See [`crate::Engine::run_erasures`].
pub(crate) async fn advance_requests(path: Arc<RemovalPath>) -> Result<(), Error> {
    let open = path.reads.applied.catalogue().removals.requests().open(None);
    advance_all(&path, &open, Effort::Scheduled).await
}

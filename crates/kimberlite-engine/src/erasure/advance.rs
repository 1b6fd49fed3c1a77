//! Takes open erasure requests as far as they can go without a person.
//!
//! The expiry job does this on the leader. Calls and queries that report on a request do it first,
//! because a short-lived program may exit before the job runs.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_proof::{LedgerEntry, reference_hash};
use kimberlite_wire::{Error, ErrorCode};
use serde_json::json;

use super::attempt::{Erasure, closing_record};
use super::last_search::next_stages;
use super::request::{RequestState, filings};
use super::stored_subjects;
use super::unnotified::UNNOTIFIED;
use crate::queue::Deadline;
use crate::removal::removal_path::RemovalPath;
use crate::removal::resent::CallStart;
use crate::removal::task::Task;
use crate::state::{Filing, Stage};

/// The longest wait for a commit on behalf of a query, which cannot be cancelled meanwhile.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effort {
    Everything,
    /// Does not count new events again, which would repeat a search every second.
    Scheduled,
    /// Does not resume an erasure, which could outlast the query.
    ForQuery,
}

/// Advances one request, and returns whether that changed anything.
pub(crate) async fn advance(
    task: &mut Task,
    reference: &str,
    effort: Effort,
) -> Result<bool, Error> {
    let is_erasing = |filing: &Filing| filing.stage == Stage::Erasing;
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
        let Some((state, changed)) = found.await? else { return Ok(has_changed) };
        // A member writes nothing until there is work, and decides only once it is known to lead.
        if task.has_begun() && commit_stages(task, reference, &state, changed).await? {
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
    state: &RequestState,
    changed: Vec<Filing>,
) -> Result<bool, Error> {
    let (tenant_id, hash) = (task.tenant_id, reference_hash(reference));
    let audit = json!({
        "event": "erasure_searched",
        "reference": reference,
        "position": changed.iter().map(|filing| filing.searched).max(),
        "new_events": changed.iter().map(|filing| filing.new_events).sum::<u64>(),
        UNNOTIFIED: [],
    });
    let searched = Vec::from_iter(changed.iter().filter(|f| f.stage == Stage::Searched).cloned());
    task.notes = changed.into_iter().map(|filing| task.filing_note(hash, filing)).collect();
    let done = |filing: &Filing| Filing { stage: Stage::Done, ..filing.clone() };
    task.later_notes = searched.iter().map(|filing| task.filing_note(hash, done(filing))).collect();
    // The search could not see expired events, so compaction and restores must cover their expiry.
    let finished = searched.iter().filter(|filing| !filing.is_abandoned());
    let streams = Vec::from_iter(finished.map(|filing| filing.selection.stream_id));
    let closing = (!streams.is_empty() && state.precedes_expiry(task))
        .then(|| closing_record(&task.path.reads, hash, &streams));
    let erased = task.run(move |reads| stored_subjects::erase(reads, (tenant_id, hash), &searched));
    let records = erased.await?.into_iter().chain(closing).map(LedgerEntry::Erase).collect();
    Ok(task.record(records, Vec::new(), audit).await?.is_some())
}

/// Advances the open requests of one tenant or of all, unless another removal is running there.
/// A failure of one request does not stop the others. Polling it may block on the disk.
pub(crate) async fn advance_all(
    path: &Arc<RemovalPath>,
    only: Option<u64>,
    effort: Effort,
) -> Result<(), Error> {
    let open = path.reads.applied.catalogue().removals.notes.open_requests(only);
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
            match advance(&mut task, reference, effort).await {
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

pub(crate) fn may_advance(task: &Task) -> bool {
    let applied = &task.path.reads.applied;
    let catalogue = applied.catalogue();
    applied.is_removal_enabled()
        && catalogue.tenant(task.tenant_id).is_some()
        && catalogue.check_not_frozen(task.tenant_id).is_ok()
}

/// See [`crate::Engine::run_erasures`].
pub(crate) async fn advance_requests(path: Arc<RemovalPath>) -> Result<(), Error> {
    advance_all(&path, None, Effort::Scheduled).await
}

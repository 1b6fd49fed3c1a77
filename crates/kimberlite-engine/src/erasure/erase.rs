//! The operation `erase`, which files a selection under a request or applies a decision to it.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::reference_hash;
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    EraseRequest, ErasureDecision, Error, Operation, Response, Tagged, Tags, limit, tag,
};
use serde_json::json;

use super::advance::{Effort, advance};
use super::attempt::{Erasure, Outcome, new_note, opening_notes};
use super::request::{RequestState, filings};
use super::stored_subjects::load;
use crate::caller::Caller;
use crate::ledger::cover_audit;
use crate::queue::Deadline;
use crate::removal::part::Part;
use crate::removal::removal_path::RemovalPath;
use crate::removal::resent::CallStart;
use crate::removal::task::Task;
use crate::response::OperationResult;
use crate::state::{Filing, Selection, Stage, stream_names};

pub(crate) async fn erase(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: EraseRequest,
    tags: Tags,
    deadline: Deadline,
) -> OperationResult {
    let mut task = Task::new(path, caller, deadline);
    task.authorize(Operation::Erase)?;
    check_name("reference", &request.reference)?;
    let erasure = Erasure::new(&request.reference, CallStart::of(&tags), request.dry_run);
    let Outcome { mut response, mut findings } =
        match (tags.get(tag::DECISION), tags.get(tag::SUBJECTS)) {
            (Some(decision), subjects) => {
                check_decision(&request, &decision, subjects.is_some())?;
                decide(&mut task, erasure, decision).await?
            }
            (None, subjects) => file(&mut task, erasure, &request, subjects).await?,
        };
    if !request.dry_run {
        advance(&mut task, &request.reference, Effort::Everything).await?;
    }
    for filing in filings(&task.path.reads, task.tenant_id, &request.reference) {
        findings.new_events += filing.undecided();
        findings.unconfirmed += filing.unconfirmed();
    }
    if !request.dry_run {
        if cover_audit(&task.path.ledgers, &task.caller, &mut task.deadline).await? {
            let catalogue = task.path.reads.applied.catalogue();
            response.audit_stream_id = catalogue.audit(task.tenant_id)?.identity.stream_id;
        }
        task.finish().await?;
    }
    Ok(Tagged::from(Response::Erase(response)).with(tag::FINDINGS, findings).into())
}

/// `listed` has the subjects of a call that replaces the request's `subject` with a list.
async fn file(
    task: &mut Task,
    mut erasure: Erasure,
    request: &EraseRequest,
    listed: Option<Vec<String>>,
) -> Result<Outcome, Error> {
    let must_match = listed.is_some();
    let given = check_selection(request, listed)?;
    let (mut indexes, mut subjects) = (HashMap::new(), Vec::new());
    for subject in &given {
        indexes.entry(subject).or_insert_with(|| {
            subjects.push(subject.clone());
            subjects.len() - 1
        });
    }
    let offsets = match &request.offsets[..] {
        [] => OffsetSet::all(),
        offsets => offsets.iter().map(|&offset| offset..offset.saturating_add(1)).collect(),
    };
    let (stream_id, prefix) = (request.stream_id, stream_names::fold(&request.prefix));
    let selection = Selection { stream_id, prefix, has_subject: !given.is_empty(), offsets };
    let (id, count) = (erasure.start.id()?, subjects.len() as u64);
    let new = Filing { id, selection, subjects: count, must_match, ..Filing::default() };

    task.take_turn(task.tenant_id).await?;
    let mut own = Part { filing: new, subjects, is_filed: false };
    if !request.dry_run {
        erasure.add_interrupted(task).await?;
        erasure.parts.retain(|part| part.filing.id != id);
        if let Some(filing) = earlier_attempt(task, &request.reference, &own).await? {
            (own.filing, own.is_filed) = (filing, true);
        }
    }
    erasure.parts.push(own);
    erasure.last_offset = request.offsets.iter().max().copied();
    let mut outcome = erasure.run(task).await?;
    let distinct = std::mem::take(&mut outcome.findings.subjects);
    outcome.findings.subjects = given.iter().map(|s| distinct[indexes[s]].clone()).collect();
    Ok(outcome)
}

/// The filing of a resent call, unless its subjects must be stored again.
async fn earlier_attempt(
    task: &mut Task,
    reference: &str,
    own: &Part,
) -> Result<Option<Filing>, Error> {
    let tenant_id = task.tenant_id;
    let mut all = filings(&task.path.reads, tenant_id, reference).into_iter();
    let Some(filing) = all.find(|other| other.id == own.filing.id && !other.is_lost) else {
        return Ok(None);
    };
    let subjects = own.subjects.clone();
    task.run(move |reads| {
        let is_stored = filing.stage >= Stage::Searched
            || load(reads, tenant_id, &filing)?.is_some_and(|stored| stored == subjects);
        Ok(is_stored.then_some(filing))
    })
    .await
}

/// Returns the call's subjects.
fn check_selection(
    request: &EraseRequest,
    listed: Option<Vec<String>>,
) -> Result<Vec<String>, Error> {
    let EraseRequest { reference, subject, prefix, stream_id, offsets, .. } = request;
    let subjects = match listed {
        None => Vec::from_iter((!subject.is_empty()).then(|| subject.clone())),
        Some(listed) if listed.is_empty() || !subject.is_empty() => {
            return Err(Error::invalid("subjects needs at least one subject, and no `subject`"));
        }
        Some(listed) => listed,
    };
    if subjects.len() as u64 > limit::ERASURE_SUBJECTS {
        let count = subjects.len() as u64;
        return Err(Error::limit("the number of subjects", count, limit::ERASURE_SUBJECTS));
    }
    subjects.iter().try_for_each(|subject| check_name("subject", subject))?;
    if !prefix.is_empty() {
        check_name("prefix", prefix)?;
    }
    Err(Error::invalid(match *stream_id {
        0 if !offsets.is_empty() => "offsets needs a stream",
        0 if subjects.is_empty() => "the erasure has neither a subject nor a stream; give one",
        1.. if !prefix.is_empty() => "the erasure has both a stream and a prefix; give only one",
        _ if subjects.contains(reference) => {
            "reference is the subject, but it is kept permanently; use a request number"
        }
        _ => return Ok(subjects),
    }))
}

fn check_decision(
    request: &EraseRequest,
    decision: &ErasureDecision,
    has_subjects: bool,
) -> Result<(), Error> {
    let (reference, dry_run) = (request.reference.clone(), request.dry_run);
    Err(Error::invalid(match decision {
        _ if has_subjects
            || *request != (EraseRequest { reference, dry_run, ..Default::default() }) =>
        {
            "a decision concerns the request's own events, so it cannot select any"
        }
        ErasureDecision { erase_new: true, keep_new: true, .. } => {
            "the decision has both erase_new and keep_new; give only one"
        }
        _ if *decision == ErasureDecision::default() => {
            "nothing is decided; give erase_kept, erase_new, keep_new or accept_unmatched"
        }
        _ => return Ok(()),
    }))
}

/// Records a decision, so that the database carries it out even if this call is interrupted.
///
/// It makes no search first, because that could find events which the person has not seen.
async fn decide(
    task: &mut Task,
    mut erasure: Erasure,
    decision: ErasureDecision,
) -> Result<Outcome, Error> {
    let (tenant_id, reference) = (task.tenant_id, erasure.reference.clone());
    let (id, position) = (erasure.start.id()?, task.begin().await?.position);
    let state = task.run(move |reads| RequestState::find(reads, tenant_id, &reference)).await?;
    let mut changed = Vec::new();
    let (mut new_events, mut unmatched) = (0, 0);
    for before in &state.filings {
        let mut filing = before.clone();
        if decision.accept_unmatched && filing.unconfirmed() > 0 {
            (unmatched, filing.must_match) = (unmatched + filing.unconfirmed(), false);
        }
        // A resent call must not erase what the search after its first attempt has found.
        if filing.stage == Stage::Found && filing.decision != id {
            if decision.erase_new {
                new_events += std::mem::take(&mut filing.new_events);
                (filing.stage, filing.position) = (Stage::Erasing, filing.searched);
                filing.decision = id;
            } else if decision.keep_new {
                (new_events, filing.stage) = (new_events + filing.new_events, Stage::Searched);
            }
        }
        changed.extend((filing != *before).then_some(filing));
    }
    if decision.erase_kept && state.has_kept() {
        changed.push(Filing { id, is_of_kept: true, position, ..Filing::default() });
    }
    if erasure.is_dry_run {
        erasure.add(task, changed).await?;
    } else {
        let ErasureDecision { erase_kept, erase_new, keep_new, accept_unmatched } = decision;
        let audit = json!({
            "event": "erasure_resolved", "reference": erasure.reference,
            "erase_kept": erase_kept, "erase_new": erase_new, "keep_new": keep_new,
            "accept_unmatched": accept_unmatched, "new_events": new_events, "unmatched": unmatched,
        });
        let notes = opening_notes(task, &new_note(&erasure.reference, state.started_ns)?, &state)?;
        task.file((reference_hash(&erasure.reference), notes), changed, None, audit).await?;
        erasure.add_interrupted(task).await?;
    }
    let mut outcome = erasure.run(task).await?;
    outcome.findings.subjects.clear();
    Ok(outcome)
}

//! The operation `erase`, which files a selection under a request or passes a decision on.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    EraseRequest, Error, ErrorCode, Operation, Response, Tagged, Tags, limit, tag,
};

use super::advance::{Effort, advance};
use super::attempt::{Erasure, Outcome};
use super::decision::{Decision, decide};
use super::records::filings;
use super::stored_subjects::load;
use crate::caller::Caller;
use crate::ledger::cover_audit;
use crate::prefixes;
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
    let Outcome { mut response, mut findings } = match Decision::of(&request, &tags)? {
        Some(decision) => decide(&mut task, erasure, decision).await?,
        None => {
            let filed = file(&mut task, erasure, &request, tags.get(tag::SUBJECTS)).await;
            filed.map_err(with_last_resort)?
        }
    };
    if !request.dry_run {
        advance(&mut task, &request.reference, Effort::Everything).await?;
    }
    for filing in filings(&task.path.reads, task.tenant_id, &request.reference) {
        findings.new_events += filing.undecided();
        findings.unconfirmed += filing.unconfirmed() + filing.undecided_similar().subjects;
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

/// A damaged block fails every search that it may concern, so its error names the way out.
fn with_last_resort(error: Error) -> Error {
    if error.code != ErrorCode::Corruption {
        return error;
    }
    let detail = format!(
        "{}. If no copy has the block, `kimberlite verify` names it, and `kimberlite give-up` \
         erases it",
        error.detail.trim_end_matches('.')
    );
    error.with_detail(detail)
}

/// `listed` has the subjects of a call that replaces the request's `subject` with a list.
async fn file(
    task: &mut Task,
    mut erasure: Erasure,
    request: &EraseRequest,
    listed: Option<Vec<String>>,
) -> Result<Outcome, Error> {
    let given = check_selection(request, listed)?;
    prefixes::check(&task.path.reads.applied, &task.caller, &request.prefix)?;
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
    let id = erasure.start.id()?;
    let new = Filing::new(id, selection, subjects.len() as u64);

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
        let is_stored = filing.stage() >= Stage::Searched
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

//! The decisions that only a person can make about an erasure request.

use kimberlite_proof::reference_hash;
use kimberlite_wire::{EraseRequest, ErasureDecision, Error, Tags, tag};
use serde_json::json;

use super::attempt::{Erasure, Outcome, new_note, opening_note};
use super::records;
use crate::removal::task::Task;
use crate::state::{Command, Filing, Stage, Transition};

pub(super) struct Decision {
    events: ErasureDecision,
    accept_similar: bool,
}

/// What a decision has applied to, for its audit record.
#[derive(Default)]
struct Decided {
    new_events: u64,
    unmatched: u64,
    similar_events: u64,
}

impl Decision {
    /// The decision of a call; `None` if the call selects events instead.
    pub(super) fn of(request: &EraseRequest, tags: &Tags) -> Result<Option<Decision>, Error> {
        let accept_similar = tags.or_default(tag::ACCEPT_SIMILAR);
        let events = tags.get(tag::DECISION);
        if events.is_none() && !accept_similar {
            return Ok(None);
        }
        let events = events.unwrap_or_default();
        let (reference, dry_run) = (request.reference.clone(), request.dry_run);
        let selects = *request != EraseRequest { reference, dry_run, ..Default::default() };
        let problem = if selects || tags.get(tag::SUBJECTS).is_some() {
            "a decision concerns the request's own events, so it cannot select any"
        } else if events.erase_new && events.keep_new {
            "the decision has both erase_new and keep_new; give only one"
        } else if events == ErasureDecision::default() && !accept_similar {
            "nothing is decided; give erase_kept, erase_new, keep_new, accept_unmatched or \
             accept_similar"
        } else {
            return Ok(Some(Decision { events, accept_similar }));
        };
        Err(Error::invalid(problem))
    }

    fn apply(&self, call: u64, filing: &mut Filing, decided: &mut Decided) {
        if self.events.accept_unmatched && filing.unconfirmed() > 0 {
            decided.unmatched += filing.unconfirmed();
            filing.apply(Transition::AcceptUnmatched);
        }
        // A resent call must not decide on what the search after its first attempt has found.
        if filing.decision == call {
            return;
        }
        match filing.stage() {
            Stage::Similar if self.accept_similar => {
                decided.similar_events += filing.undecided_similar().events;
                filing.apply(Transition::AcceptSimilar { call });
            }
            Stage::Found if self.events.erase_new => {
                decided.new_events += filing.new_events;
                filing.apply(Transition::EraseNew { call });
            }
            Stage::Found if self.events.keep_new => {
                decided.new_events += filing.new_events;
                filing.apply(Transition::KeepNew);
            }
            _ => {}
        }
    }
}

/// Records a decision, so that the database carries it out even if this call is interrupted.
///
/// It makes no search first, because that could find events which the person has not seen.
pub(super) async fn decide(
    task: &mut Task,
    mut erasure: Erasure,
    decision: Decision,
) -> Result<Outcome, Error> {
    let (tenant_id, reference) = (task.tenant_id, erasure.reference.clone());
    let call = erasure.start.id()?;
    let position = task.begin().await?.position;
    let request = task.run(move |reads| records::find(reads, tenant_id, &reference)).await?;
    let mut changed = Vec::new();
    let mut decided = Decided::default();
    for before in &request.filings {
        let mut filing = before.clone();
        decision.apply(call, &mut filing, &mut decided);
        if filing != *before {
            changed.push(filing);
        }
    }
    if decision.events.erase_kept && request.has_kept() {
        changed.push(Filing::of_kept(call, position));
    }
    if erasure.is_dry_run {
        erasure.add(task, changed).await?;
    } else {
        let ErasureDecision { erase_kept, erase_new, keep_new, accept_unmatched } = decision.events;
        let audit = json!({
            "event": "erasure_resolved", "reference": erasure.reference,
            "erase_kept": erase_kept, "erase_new": erase_new, "keep_new": keep_new,
            "accept_unmatched": accept_unmatched, "accept_similar": decision.accept_similar,
            "new_events": decided.new_events, "unmatched": decided.unmatched,
            "similar_events": decided.similar_events,
        });
        let note = opening_note(&new_note(&erasure.reference, request.started_ns)?, &request)?;
        let notes = vec![Command::NoteErasure { tenant_id, note }];
        task.file((reference_hash(&erasure.reference), notes), changed, None, audit).await?;
        erasure.add_interrupted(task).await?;
    }
    let mut outcome = erasure.run(task).await?;
    outcome.findings.subjects.clear();
    Ok(outcome)
}

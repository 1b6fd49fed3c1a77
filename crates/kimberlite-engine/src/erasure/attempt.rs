//! Erases the events that filings select, and closes the work with a receipt.
//!
//! Invariant: a filing is durable before its first event is erased, and stays in the stage
//! `Erasing` until its closing record. Repeating its search after a crash is harmless.

use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Erase, Hash, LedgerEntry, reference_hash};
use kimberlite_wire::{
    EraseResponse, ErasureFindings, Error, ErrorCode, OffsetRange, SubjectFinding,
};
use serde_json::{Value, json};

use super::earlier_releases::{continued_calls, unknown_call};
use super::request::{AUDITED_RANGES, RequestState, filings};
use super::stored_subjects;
use super::unnotified::{UNNOTIFIED, unnotified_readers};
use crate::read::ReadPath;
use crate::removal::erase_search::EraseSearch;
use crate::removal::mentions::{HeldMentions, Mentions};
use crate::removal::part::Part;
use crate::removal::random::random;
use crate::removal::resent::CallStart;
use crate::removal::rules::Rules;
use crate::removal::task::{Tally, Task};
use crate::state::{
    CallProgress, Command, ErasureCall, ErasureNote, Filing, Selection, Stage, Stream, StreamNote,
};

/// An unmatched subject is looked for in this many of the request's newest open filings.
const COMPARED_FILINGS: usize = 64;

pub(super) struct Outcome {
    pub(super) response: EraseResponse,
    /// Its subjects are those of the last part.
    pub(super) findings: ErasureFindings,
}

/// The work of one call, or of the database itself, on one request.
pub(super) struct Erasure {
    pub(super) reference: String,
    pub(super) start: CallStart,
    pub(super) is_dry_run: bool,
    pub(super) parts: Vec<Part>,
    /// The highest offset that a new call lists.
    pub(super) last_offset: Option<u64>,
    /// The request's erased events before the call's first attempt.
    erased_earlier: Option<u64>,
}

pub(super) fn new_note(reference: &str, started_ns: u64) -> Result<ErasureNote, Error> {
    let (reference, progress) = (reference.to_string(), CallProgress::Finished);
    let call = ErasureCall { progress, ..ErasureCall::default() };
    Ok(ErasureNote { reference, started_ns, id_key: random()?, call, ..ErasureNote::default() })
}

/// The notes that precede a filing. They create the request, and preserve an interruption of an
/// earlier release that the next closing record would hide.
pub(super) fn opening_notes(
    task: &Task,
    common: &ErasureNote,
    state: &RequestState,
) -> Result<Vec<Command>, Error> {
    let mut note =
        ErasureNote { id_key: common.id_key, ..new_note(&common.reference, common.started_ns)? };
    if state.has_unnoted_interruption() {
        note.call = unknown_call(u64::from_le_bytes(random()?));
    }
    Ok(vec![Command::NoteErasure { tenant_id: task.tenant_id, note }])
}

impl Erasure {
    pub(super) fn new(reference: &str, start: CallStart, is_dry_run: bool) -> Erasure {
        let (reference, parts) = (reference.to_string(), Vec::new());
        Erasure { reference, start, is_dry_run, parts, last_offset: None, erased_earlier: None }
    }

    /// Adds the request's filings that are still erasing. The task must have its turn.
    pub(super) async fn add_interrupted(&mut self, task: &mut Task) -> Result<(), Error> {
        self.add(task, filings(&task.path.reads, task.tenant_id, &self.reference)).await
    }

    /// Adds those of these filings that are erasing, unless their subjects are lost.
    pub(super) async fn add(&mut self, task: &mut Task, mut all: Vec<Filing>) -> Result<(), Error> {
        all.retain(|filing| filing.stage == Stage::Erasing);
        for filing in all {
            let tenant_id = task.tenant_id;
            let part = task.run(move |reads| {
                let subjects = stored_subjects::load(reads, tenant_id, &filing)?;
                Ok(subjects.map(|subjects| Part { filing, subjects, is_filed: true }))
            });
            self.parts.extend(part.await?);
        }
        Ok(())
    }

    pub(super) async fn run(mut self, task: &mut Task) -> Result<Outcome, Error> {
        loop {
            if let Some(outcome) = self.attempt(task).await? {
                return Ok(outcome);
            }
        }
    }

    /// `None` if the tenant's rules changed meanwhile.
    async fn attempt(&mut self, task: &mut Task) -> Result<Option<Outcome>, Error> {
        let (tenant_id, hash) = (task.tenant_id, reference_hash(&self.reference));
        let (rules, start) = (task.begin().await?, self.start);
        let loaded = task.run(move |reads| {
            Ok((RequestState::load(reads, tenant_id, hash)?, start.erased(reads, tenant_id, hash)?))
        });
        let (mut state, resent) = loaded.await?;
        // A person decides by the listed events, so a decision's preview omits the earlier ones.
        if self.is_dry_run && self.parts.iter().all(|part| part.is_filed) {
            state.erased.ranges.clear();
        }
        self.erased_earlier.get_or_insert(state.erased.events.saturating_sub(resent));
        let (mut note, position) = (new_note(&self.reference, task.time_ns)?, rules.position);
        let key = task.path.reads.applied.catalogue().removals.notes.keys.get(&tenant_id).copied();
        note.id_key = key.unwrap_or(note.id_key);
        if state.first_position > 0 {
            note.started_ns = state.started_ns;
        }
        let mut attempt = Attempt {
            task,
            erasure: self,
            hash,
            state,
            note,
            kept: 0,
            keeps_more: false,
            findings: ErasureFindings::default(),
            held_mentions: Tally::default(),
        };
        for at in 0..attempt.erasure.parts.len() {
            if !attempt.erase(at, rules.clone()).await? {
                return Ok(None);
            }
        }
        attempt.close(position).await
    }
}

/// One attempt to erase all parts.
struct Attempt<'a> {
    task: &'a mut Task,
    erasure: &'a mut Erasure,
    hash: Hash,
    /// Includes what the attempt has found so far.
    state: RequestState,
    /// What the notes of the current part have in common.
    note: ErasureNote,
    /// The number of selected events that are protected.
    kept: u64,
    /// Whether it has kept an event that no earlier call lists.
    keeps_more: bool,
    findings: ErasureFindings,
    held_mentions: Tally,
}

impl Attempt<'_> {
    /// Erases one part. Returns `false` if the attempt must restart.
    async fn erase(&mut self, at: usize, mut rules: Rules) -> Result<bool, Error> {
        let (tenant_id, part) = (self.task.tenant_id, &mut self.erasure.parts[at]);
        // A resumed filing must not erase the events of a person who has returned since.
        if part.is_filed {
            rules.position = part.filing.position.min(rules.position);
        } else {
            part.filing.position = rules.position;
        }
        let (part, last_offset) = (part.clone(), self.erasure.last_offset);
        let (hash, kept) = (self.hash, self.state.kept.clone());
        let held = self.erasure.is_dry_run.then(|| HeldMentions::new(&rules.retention));
        self.note.call.id = part.filing.id;
        self.note.call.selection = part.filing.selection.clone();
        let unfinished = self.state.unfinished.clone();
        let prepared = self.task.run(move |reads| {
            if !part.is_filed {
                check_scope(reads, tenant_id, &part.filing, last_offset)?;
            }
            let mut search = EraseSearch::of_filing(reads, (tenant_id, hash), &part, kept, rules)?;
            search.held = held;
            Ok((search, continued_calls(reads, &unfinished, &part)?))
        });
        let (mut search, continued) = prepared.await?;
        search.id_key = Some(self.note.id_key);
        search.survivors = (!self.erasure.is_dry_run).then(Default::default);
        let mut continued = Some(continued);
        loop {
            let step = self.task.run(move |reads| Ok((search.step(&reads.loader)?, search)));
            let (records, rest) = step.await?;
            search = rest;
            if let Some(continued) = continued.take() {
                self.note.replaced = continued;
                if !self.erasure.parts[at].is_filed && !self.erasure.is_dry_run {
                    let is_empty =
                        search.is_done() && records.is_empty() && search.notes.is_empty();
                    self.file(at, is_empty).await?;
                }
                self.state.unfinished.retain(|call| !self.note.replaced.contains(&call.id));
            }
            self.note_findings(at, &mut search, !records.is_empty());
            self.task.notes.extend(search.take_marks(tenant_id));
            if !self.commit(records).await? {
                return Ok(false);
            } else if search.is_done() {
                break;
            }
        }
        self.findings.subjects = self.count_unmatched(at, search).await?;
        Ok(true)
    }

    /// Makes a new call durable with its subjects. `is_empty` says that it selects no event.
    async fn file(&mut self, at: usize, is_empty: bool) -> Result<(), Error> {
        let mut notes = opening_notes(self.task, &self.note, &self.state)?;
        if self.state.has_unnoted_interruption() {
            self.state.unfinished.push(unknown_call(0));
        }
        let Part { filing, subjects, .. } = &mut self.erasure.parts[at];
        let closing =
            closing_record(&self.task.path.reads, self.hash, &[filing.selection.stream_id]);
        // Storing the subjects of a repeat would reopen its request until the next compaction.
        let is_repeat = is_empty
            && self.state.filings.iter().all(|other| other.stage == Stage::Done)
            && !self.state.differs_from(self.task, &closing);
        filing.stage = if is_repeat { Stage::Done } else { Stage::Erasing };
        let stores = !(is_repeat || subjects.is_empty());
        let stored = stores.then(|| stored_subjects::encode(filing.id, subjects));
        let Selection { stream_id, prefix, .. } = &filing.selection;
        let audit = json!({
            "event": "erasure_filed", "reference": self.erasure.reference,
            "scope": { "stream_id": stream_id, "prefix": prefix }, "subject_count": filing.subjects,
        });
        let note = self.note.clone();
        notes.push(Command::NoteErasure { tenant_id: self.task.tenant_id, note });
        let filed =
            self.task.file((self.hash, notes), vec![filing.clone()], stored.transpose()?, audit);
        let filed = filed.await?;
        let part = &mut self.erasure.parts[at];
        part.filing =
            filed.ok_or_else(|| Error::new(ErrorCode::Internal, "a filing was not applied"))?;
        part.is_filed = true;
        Ok(())
    }

    /// Prepares the notes that must precede the records of a step.
    fn note_findings(&mut self, at: usize, search: &mut EraseSearch, has_records: bool) {
        let mut found = std::mem::take(&mut search.notes);
        self.kept += found.iter().map(|stream| stream.kept.count()).sum::<u64>();
        found.retain(|stream| {
            let is_new = self.state.keep(stream.stream_id, &stream.kept);
            self.keeps_more |= is_new;
            is_new || !stream.ids.is_empty()
        });
        if !found.is_empty() {
            self.add_note(found);
        }
        for (stream_id, offset) in search.mentioning.drain(..) {
            self.held_mentions.add(stream_id, offset, offset + 1);
        }
        let Part { filing, is_filed, .. } = &mut self.erasure.parts[at];
        for (index, _) in (0..).zip(&search.subjects.findings).filter(|(_, it)| it.events > 0) {
            filing.matched.insert(index..index + 1);
        }
        // A repeat of the search cannot see which subjects the erased events had.
        if has_records && filing.subjects > 0 && *is_filed && !self.erasure.is_dry_run {
            let note = self.task.filing_note(self.hash, filing.clone());
            self.task.notes.push(note);
        }
    }

    /// Completes the findings of a part. A subject that an open filing also has is counted there.
    async fn count_unmatched(
        &mut self,
        at: usize,
        search: EraseSearch,
    ) -> Result<Vec<SubjectFinding>, Error> {
        let (tenant_id, mut subjects) = (self.task.tenant_id, search.subjects);
        let mut filing = self.erasure.parts[at].filing.clone();
        let is_open = |other: &&Filing| other.id != filing.id && other.stage < Stage::Searched;
        let open = self.state.filings.iter().rev().filter(is_open).take(COMPARED_FILINGS);
        let mut others = Vec::from_iter(open.cloned());
        for other in &mut others {
            let earlier = self.erasure.parts.iter().find(|part| part.filing.id == other.id);
            earlier.inspect(|part| other.matched = part.filing.matched.clone());
        }
        for (index, finding) in (0..).zip(&mut subjects.findings) {
            finding.is_unmatched = !filing.matched.contains(index);
        }
        if subjects.findings.iter().any(|finding| finding.is_unmatched) {
            let compared = self.task.run(move |reads| {
                for other in others {
                    let names = stored_subjects::load(reads, tenant_id, &other)?;
                    for (theirs, name) in (0..).zip(names.unwrap_or_default()) {
                        let Some(ours) = subjects.index_of(&name) else { continue };
                        let has_matched = other.matched.contains(theirs);
                        subjects.findings[ours].is_unmatched &= !has_matched;
                        if has_matched || other.must_match || !filing.must_match {
                            filing.matched.insert(ours as u64..ours as u64 + 1);
                        }
                    }
                }
                Ok((subjects, filing))
            });
            (subjects, self.erasure.parts[at].filing) = compared.await?;
        }
        let matched = subjects.findings.iter_mut().filter(|finding| !finding.is_unmatched);
        matched.for_each(|finding| finding.similar.clear());
        Ok(subjects.findings)
    }

    fn add_note(&mut self, streams: Vec<StreamNote>) {
        if !self.erasure.is_dry_run {
            let note = ErasureNote { streams, ..self.note.clone() };
            self.task.notes.push(Command::NoteErasure { tenant_id: self.task.tenant_id, note });
        }
    }

    async fn commit(&mut self, records: Vec<Erase>) -> Result<bool, Error> {
        let before = self.state.erased.events;
        records.iter().for_each(|record| self.state.add(record));
        if records.is_empty() || self.erasure.is_dry_run {
            return self.task.commit_notes().await.map(|()| true);
        }
        let (name, events) = (&self.erasure.reference, self.state.erased.events - before);
        let audit = json!({ "event": "events_erased", "reference": name, "events": events });
        let records = records.into_iter().map(LedgerEntry::Erase).collect();
        Ok(self.task.record(records, vec![], audit).await?.is_some())
    }

    /// Includes the closing audit record, which can mention a subject too.
    async fn count_audit_records(&mut self, mentions: &Mentions) -> Result<u64, Error> {
        let (by, prefix) = (self.task.caller.origin(), &self.note.call.selection.prefix);
        let own = [by.written_by, by.acting_for, by.purpose, &self.erasure.reference, prefix];
        let own = u64::from(mentions.is_in_value(&json!(own)));
        Ok(mentions.count_audit_records(self.task).await? + own)
    }

    /// Commits the closing records, and returns the receipt for the whole request.
    async fn close(mut self, position: u64) -> Result<Option<Outcome>, Error> {
        let (tenant_id, parts) = (self.task.tenant_id, self.erasure.parts.clone());
        let mentions = Mentions::new(parts.iter().flat_map(|part| &part.subjects));
        let state = std::mem::take(&mut self.state);
        let mut streams = Vec::new();
        for Filing { selection, is_of_kept, .. } in parts.iter().map(|part| &part.filing) {
            match is_of_kept {
                true => streams.extend(state.kept.keys()),
                false => streams.push(selection.stream_id),
            }
        }
        let mut closing = closing_record(&self.task.path.reads, self.hash, &streams);
        let found = self.task.run(move |reads| {
            let unnotified = unnotified_readers(reads, tenant_id, &state)?;
            let has_keys = !stored_subjects::keys(reads, tenant_id)?.is_empty();
            Ok((mentions.count_names(reads, tenant_id)?, unnotified, mentions, state, has_keys))
        });
        let (names, unnotified, mentions, mut state, has_keys) = found.await?;
        let audit_records = state.audit_records.max(self.count_audit_records(&mentions).await?);
        closing.survivors = self.kept;
        let closes = !(self.erasure.is_dry_run || parts.is_empty())
            && (self.keeps_more || state.needs_closing(self.task, &closing));
        let scope = self.note.call.selection.clone();
        self.note_closing(&closing, closes, audit_records);
        self.note_stages(has_keys);
        state.add(&closing);
        let is_new = state.first_position == 0;
        let (kept, is_interrupted) = (state.kept_events(), state.needs_repeat());
        let response = EraseResponse {
            erased: state.erased.events,
            erased_earlier: self.erasure.erased_earlier.unwrap_or(0),
            kept: kept.events,
            shared: state.shared,
            unsalted: state.unsalted,
            audit_records,
            truncated: state.erased.is_truncated || kept.is_truncated || is_interrupted,
            ranges: state.erased.ranges,
            kept_ranges: kept.ranges,
            position: parts.last().map_or(position, |part| part.filing.position),
            ..EraseResponse::default()
        };
        let mut audit = closing_audit(self.erasure, &scope, &response, is_new);
        let is_by_subject =
            scope.has_subject && parts.iter().all(|it| it.filing.selection == scope);
        audit["other_mentions"] = if is_by_subject { names } else { Value::Null };
        audit["has_unfinished_calls"] = json!(is_interrupted);
        audit[UNNOTIFIED] = json!(unnotified);
        if self.erasure.is_dry_run {
            audit["held_mentions"] = json!(self.held_mentions.events);
        }
        let findings =
            ErasureFindings { held_mentions: self.held_mentions.ranges, ..self.findings };
        let records = Vec::from_iter(closes.then_some(LedgerEntry::Erase(closing)));
        let Some(audit_offset) = self.task.record(records, vec![], audit).await? else {
            return Ok(None);
        };
        Ok(Some(Outcome { response: EraseResponse { audit_offset, ..response }, findings }))
    }

    /// Prepares the note that precedes the closing record.
    fn note_closing(&mut self, closing: &Erase, closes: bool, audit_records: u64) {
        if self.note.call.selection.stream_id != closing.stream_id {
            let (stream_id, offsets) = (closing.stream_id, OffsetSet::all());
            self.note.call.selection = Selection { stream_id, offsets, ..Selection::default() };
        }
        self.note.call.progress = CallProgress::Finished;
        self.note.closing_kept = if closes { closing.survivors } else { 0 };
        self.note.audit_records = audit_records;
        self.add_note(Vec::new());
    }

    /// Prepares the stages that follow the closing record. A filing without subjects has no last
    /// search, but still erases the keys of findings.
    fn note_stages(&mut self, has_keys: bool) {
        for Part { filing, is_filed, .. } in &self.erasure.parts {
            if *is_filed && filing.stage == Stage::Erasing && !self.erasure.is_dry_run {
                let stage = match filing.subjects {
                    0 if has_keys => Stage::Searched,
                    0 => Stage::Done,
                    _ => Stage::Waiting,
                };
                let note = self.task.filing_note(self.hash, Filing { stage, ..filing.clone() });
                self.task.later_notes.push(note);
            }
        }
    }
}

/// The closing record for work on these streams, in which 0 stands for all.
pub(super) fn closing_record(reads: &ReadPath, reference: Hash, streams: &[u64]) -> Erase {
    let only = streams.first().filter(|first| streams.iter().all(|other| other == *first));
    let stream = only.and_then(|id| reads.applied.catalogue().stream(*id).cloned());
    let identity = stream.as_ref().map(|stream| &stream.identity);
    let (stream_id, genesis) = identity.map(|it| (it.stream_id, it.genesis())).unwrap_or_default();
    Erase { reference, stream_id, genesis, ..Erase::default() }
}

/// Rejects a new call whose stream or offsets do not exist.
fn check_scope(
    reads: &ReadPath,
    tenant_id: u64,
    filing: &Filing,
    last_offset: Option<u64>,
) -> Result<(), Error> {
    let stream: Arc<Stream> = match filing.selection.stream_id {
        0 => return reads.applied.catalogue().live(tenant_id).map(drop),
        stream_id => reads.applied.catalogue().client_stream(tenant_id, stream_id)?.clone(),
    };
    let (name, end) =
        (&stream.identity.name, stream.end_at(reads.loader.index(), filing.position)?);
    let Some(offset) = last_offset.filter(|offset| *offset >= end) else { return Ok(()) };
    let detail = format!("offsets contains {offset}, but stream {name:?} has {end} events");
    Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(end))
}

/// The record that a receipt proves. It names no subject.
///
/// The preview of an existing request lists no ranges. If its events stayed readable, they would
/// link their subject to the offsets that the request has erased.
fn closing_audit(
    erasure: &Erasure,
    scope: &Selection,
    done: &EraseResponse,
    is_new: bool,
) -> Value {
    let limit = if erasure.is_dry_run && !is_new { 0 } else { AUDITED_RANGES };
    let list = |ranges: &[OffsetRange]| {
        let first = ranges.iter().take(limit);
        Vec::from_iter(first.map(|r| [r.stream_id, r.first_offset, r.end_offset]))
    };
    json!({
        "event": if erasure.is_dry_run { "erasure_previewed" } else { "erasure_completed" },
        "reference": erasure.reference,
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

//! Erases the events that filings select, and closes the work with a receipt.
//!
//! Invariant: a filing is durable before its first event is erased, and stays in the stage
//! `Erasing` until its closing record. Repeating its search after a crash is harmless.

use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Erase, Hash, LedgerEntry, reference_hash};
use kimberlite_wire::{EraseResponse, ErasureFindings, Error, ErrorCode};
use serde_json::{Value, json};

use super::earlier_releases::{continued_calls, unknown_call};
use super::matching::{find_repeats, matched_subjects, similar_spellings};
use super::receipt::{Receipt, closing_audit};
use super::records::filings;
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
    CallProgress, ClosingNote, Command, ErasureCall, ErasureNote, ErasureRequest, Filing,
    Selection, Stage, Stream, StreamNote, Transition,
};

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

/// The note that precedes a filing. It creates the request, and preserves an interruption of an
/// earlier release that the next closing record would hide.
pub(super) fn opening_note(
    common: &ErasureNote,
    request: &ErasureRequest,
) -> Result<ErasureNote, Error> {
    let mut note =
        ErasureNote { id_key: common.id_key, ..new_note(&common.reference, common.started_ns)? };
    if request.has_unnoted_interruption() {
        note.call = unknown_call(u64::from_le_bytes(random()?));
    }
    Ok(note)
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
        all.retain(|filing| filing.stage() == Stage::Erasing);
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

    /// Erases all parts, and starts again whenever a new rule covers the events of a batch.
    pub(super) async fn run(mut self, task: &mut Task) -> Result<Outcome, Error> {
        'attempts: loop {
            let rules = task.begin().await?;
            let mut attempt = Attempt::begin(task, &mut self, rules.position).await?;
            for at in 0..attempt.erasure.parts.len() {
                if attempt.erase(at, rules.clone()).await? == Step::RulesChanged {
                    continue 'attempts;
                }
            }
            if let Some(outcome) = attempt.close(rules.position).await? {
                return Ok(outcome);
            }
        }
    }
}

#[derive(PartialEq, Eq)]
enum Step {
    Committed,
    RulesChanged,
}

/// One attempt to erase all parts.
struct Attempt<'a> {
    task: &'a mut Task,
    erasure: &'a mut Erasure,
    hash: Hash,
    receipt: Receipt,
    /// What the notes of the current part have in common.
    note: ErasureNote,
    /// The filings whose events are erased, in the stages that follow the closing record.
    closed: Vec<Filing>,
    /// The streams in which the request kept events before the attempt.
    kept_streams: Vec<u64>,
    /// The number of selected events that are protected.
    kept: u64,
    /// Whether it has kept an event that no earlier call lists.
    keeps_more: bool,
    findings: ErasureFindings,
    held_mentions: Tally,
}

impl<'a> Attempt<'a> {
    async fn begin(
        task: &'a mut Task,
        erasure: &'a mut Erasure,
        position: u64,
    ) -> Result<Attempt<'a>, Error> {
        let tenant_id = task.tenant_id;
        let hash = reference_hash(&erasure.reference);
        let start = erasure.start;
        // A person decides by the listed events, so a decision's preview omits the earlier ones.
        let previews_decision = erasure.is_dry_run && erasure.parts.iter().all(|it| it.is_filed);
        let loaded = task.run(move |reads| {
            let receipt = Receipt::load(reads, (tenant_id, hash), position, !previews_decision)?;
            Ok((receipt, start.erased(reads, tenant_id, hash)?))
        });
        let (receipt, resent) = loaded.await?;
        erasure.erased_earlier.get_or_insert(receipt.request.erased.saturating_sub(resent));
        let started_ns = if receipt.is_new { task.time_ns } else { receipt.request.started_ns };
        let mut note = new_note(&erasure.reference, started_ns)?;
        if let Some(key) = task.path.reads.applied.catalogue().removals.notes.keys.get(&tenant_id) {
            note.id_key = *key;
        }
        Ok(Attempt {
            task,
            erasure,
            hash,
            kept_streams: receipt.request.kept.keys().copied().collect(),
            receipt,
            note,
            closed: Vec::new(),
            kept: 0,
            keeps_more: false,
            findings: ErasureFindings::default(),
            held_mentions: Tally::default(),
        })
    }

    /// Erases one part.
    async fn erase(&mut self, at: usize, rules: Rules) -> Result<Step, Error> {
        let mut search = self.prepare(at, rules).await?;
        loop {
            let step = self.task.run(move |reads| Ok((search.step(&reads.loader)?, search)));
            let (records, rest) = step.await?;
            search = rest;
            // A call whose first step fails, as on a damaged block, has no effect.
            if !self.erasure.parts[at].is_filed && !self.erasure.is_dry_run {
                self.file(at).await?;
            }
            self.note_findings(at, &mut search, !records.is_empty());
            let marks = search.take_marks(self.task.tenant_id);
            self.task.notes.extend(marks);
            if self.commit(records).await? == Step::RulesChanged {
                return Ok(Step::RulesChanged);
            }
            if search.is_done() {
                self.finish_part(at, search).await?;
                return Ok(Step::Committed);
            }
        }
    }

    /// Returns the search for a part, and makes the following notes that part's.
    async fn prepare(&mut self, at: usize, mut rules: Rules) -> Result<EraseSearch, Error> {
        let part = &mut self.erasure.parts[at];
        // A resumed filing must not erase the events of a person who has returned since.
        if part.is_filed {
            rules.position = part.filing.position.min(rules.position);
        } else {
            part.filing.position = rules.position;
        }
        let part = part.clone();
        self.note.call.id = part.filing.id;
        self.note.call.selection = part.filing.selection.clone();
        let (tenant_id, hash) = (self.task.tenant_id, self.hash);
        let last_offset = self.erasure.last_offset;
        let kept = self.receipt.request.kept.clone();
        let unfinished = self.receipt.request.unfinished.clone();
        let held = self.erasure.is_dry_run.then(|| HeldMentions::new(&rules.retention));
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
        self.note.replaced = continued;
        Ok(search)
    }

    /// Makes a new call durable with its subjects.
    async fn file(&mut self, at: usize) -> Result<(), Error> {
        let tenant_id = self.task.tenant_id;
        let mut notes = Vec::new();
        for note in [opening_note(&self.note, &self.receipt.request)?, self.note.clone()] {
            self.receipt.add_note(note.clone());
            notes.push(Command::NoteErasure { tenant_id, note });
        }
        let Part { filing, subjects, .. } = &self.erasure.parts[at];
        let stored = (!subjects.is_empty()).then(|| stored_subjects::encode(filing.id, subjects));
        let Selection { stream_id, prefix, .. } = &filing.selection;
        let audit = json!({
            "event": "erasure_filed", "reference": self.erasure.reference,
            "scope": { "stream_id": stream_id, "prefix": prefix }, "subject_count": filing.subjects,
        });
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
        self.keeps_more |= found.iter().any(|stream| self.receipt.lacks(stream));
        found.retain(|stream| self.receipt.lacks(stream) || !stream.ids.is_empty());
        if !found.is_empty() {
            self.add_note(found);
        }
        for (stream_id, offset) in search.mentioning.drain(..) {
            self.held_mentions.add(stream_id, offset, offset + 1);
        }
        let filing = &mut self.erasure.parts[at].filing;
        // A resent call may find its filing in a later stage.
        if filing.stage() == Stage::Erasing {
            filing.apply(Transition::Matched(matched_subjects(&search.subjects)));
            // A repeat of the search cannot see which subjects the erased events had.
            if has_records && filing.subjects > 0 && !self.erasure.is_dry_run {
                let note = self.task.filing_note(self.hash, filing.clone());
                self.task.notes.push(note);
            }
        }
    }

    /// Completes the findings of a part, and determines the next stage of its filing.
    async fn finish_part(&mut self, at: usize, search: EraseSearch) -> Result<(), Error> {
        let tenant_id = self.task.tenant_id;
        let mut filing = self.erasure.parts[at].filing.clone();
        let mut others = self.receipt.request.filings.clone();
        for other in &mut others {
            if let Some(closed) = self.closed.iter().find(|closed| closed.id == other.id) {
                other.clone_from(closed);
            }
        }
        let mut matches = search.subjects;
        let finished = self.task.run(move |reads| {
            let repeats = find_repeats(reads, tenant_id, (&filing, &others), &mut matches)?;
            if filing.stage() != Stage::Erasing {
                return Ok((matches, None));
            }
            filing.apply(Transition::Matched(repeats));
            filing.apply(Transition::Closed(similar_spellings(&matches)));
            Ok((matches, Some(filing)))
        });
        let (matches, closed) = finished.await?;
        self.closed.extend(closed);
        self.findings.subjects = matches.findings;
        Ok(())
    }

    fn add_note(&mut self, streams: Vec<StreamNote>) {
        let note = ErasureNote { streams, ..self.note.clone() };
        self.receipt.add_note(note.clone());
        if !self.erasure.is_dry_run {
            self.task.notes.push(Command::NoteErasure { tenant_id: self.task.tenant_id, note });
        }
    }

    async fn commit(&mut self, records: Vec<Erase>) -> Result<Step, Error> {
        let before = self.receipt.request.erased;
        records.iter().for_each(|record| self.receipt.add_record(record));
        if records.is_empty() || self.erasure.is_dry_run {
            self.task.commit_notes().await?;
            return Ok(Step::Committed);
        }
        let events = self.receipt.request.erased - before;
        let reference = &self.erasure.reference;
        let audit = json!({ "event": "events_erased", "reference": reference, "events": events });
        let records = records.into_iter().map(LedgerEntry::Erase).collect();
        Ok(match self.task.record(records, vec![], audit).await? {
            Some(_) => Step::Committed,
            None => Step::RulesChanged,
        })
    }

    /// Includes the closing audit record, which can mention a subject too.
    async fn count_audit_records(&mut self, mentions: &Mentions) -> Result<u64, Error> {
        let (by, prefix) = (self.task.caller.origin(), &self.note.call.selection.prefix);
        let own = [by.written_by, by.acting_for, by.purpose, &self.erasure.reference, prefix];
        let own = u64::from(mentions.is_in_value(&json!(own)));
        Ok(mentions.count_audit_records(self.task).await? + own)
    }

    /// Commits the closing records, and returns the receipt for the whole request. `None` if the
    /// attempt must restart.
    async fn close(mut self, position: u64) -> Result<Option<Outcome>, Error> {
        let tenant_id = self.task.tenant_id;
        let parts = self.erasure.parts.clone();
        let mentions = Mentions::new(parts.iter().flat_map(|part| &part.subjects));
        let receipt = std::mem::take(&mut self.receipt);
        let found = self.task.run(move |reads| {
            let unnotified = unnotified_readers(reads, tenant_id, &receipt.request)?;
            Ok((mentions.count_names(reads, tenant_id)?, unnotified, mentions, receipt))
        });
        let (names, unnotified, mentions, receipt) = found.await?;
        self.receipt = receipt;
        self.note.audit_records = self.count_audit_records(&mentions).await?;
        let scope = self.note.call.selection.clone();
        let is_by_subject =
            scope.has_subject && parts.iter().all(|it| it.filing.selection == scope);
        let request = &self.receipt.request;
        let is_whole = is_by_subject
            && scope.stream_id == 0
            && scope.prefix.is_empty()
            && request.kept_events() == 0
            && request.unfinished.is_empty()
            && !request.filings.iter().any(|filing| filing.is_lost);
        let searched = parts.iter().map(|part| part.filing.position).min();
        let spares_until = searched.filter(|_| is_whole).unwrap_or(0);
        let records =
            self.note_closing(ClosingNote { spares_until, unnotified: unnotified.clone() });
        let is_new = self.receipt.is_new;
        let is_interrupted = self.receipt.request.interrupted_calls() > 0;
        // A decision that erases nothing searches nothing either.
        let filings = self.receipt.request.filings.iter();
        let newest_search = filings.map(|filing| filing.position.max(filing.searched)).max();
        let position =
            parts.last().map(|part| part.filing.position).or(newest_search).unwrap_or(position);
        let response = EraseResponse {
            erased_earlier: self.erasure.erased_earlier.unwrap_or(0),
            position,
            ..self.receipt.into_response()
        };
        let call = (&self.erasure.reference[..], self.erasure.is_dry_run);
        let mut audit = closing_audit(call, &scope, &response, is_new);
        audit["other_mentions"] = if is_by_subject { names } else { Value::Null };
        audit["has_unfinished_calls"] = json!(is_interrupted);
        audit[UNNOTIFIED] = json!(unnotified);
        if self.erasure.is_dry_run {
            audit["held_mentions"] = json!(self.held_mentions.events);
        }
        let findings =
            ErasureFindings { held_mentions: self.held_mentions.ranges, ..self.findings };
        let Some(audit_offset) = self.task.record(records, vec![], audit).await? else {
            return Ok(None);
        };
        Ok(Some(Outcome { response: EraseResponse { audit_offset, ..response }, findings }))
    }

    /// Prepares the note before the closing record and the filings after it. Returns that record,
    /// unless the attempt has changed nothing.
    fn note_closing(&mut self, facts: ClosingNote) -> Vec<LedgerEntry> {
        let mut streams = Vec::new();
        for Part { filing, .. } in &self.erasure.parts {
            if filing.is_of_kept {
                streams.extend(self.kept_streams.iter());
            } else {
                streams.push(filing.selection.stream_id);
            }
        }
        let reads = &self.task.path.reads;
        let closing = Erase { survivors: self.kept, ..closing_record(reads, self.hash, &streams) };
        let last = reads.applied.catalogue().removals.requests().last_removal(self.task.tenant_id);
        let is_needed = self.keeps_more || self.receipt.request.needs_closing(&closing, last);
        let closes = is_needed && !self.erasure.is_dry_run && !self.erasure.parts.is_empty();
        if self.note.call.selection.stream_id != closing.stream_id {
            let (stream_id, offsets) = (closing.stream_id, OffsetSet::all());
            self.note.call.selection = Selection { stream_id, offsets, ..Selection::default() };
        }
        self.note.closing_kept = closing.survivors;
        self.note.closing = Some(facts);
        // A dry run's receipt shows the request as it would be after the closing record.
        if !closes && !self.erasure.is_dry_run {
            self.note.closing_kept = 0;
            self.note.closing = None;
        }
        self.add_note(Vec::new());
        if closes || self.erasure.is_dry_run {
            self.receipt.add_record(&closing);
        }
        if !self.erasure.is_dry_run {
            let closed = std::mem::take(&mut self.closed).into_iter();
            let notes = Vec::from_iter(closed.map(|it| self.task.filing_note(self.hash, it)));
            self.task.later_notes.extend(notes);
        }
        Vec::from_iter(closes.then_some(LedgerEntry::Erase(closing)))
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

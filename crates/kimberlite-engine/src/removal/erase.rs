//! The operation `erase`.
//!
//! Invariant: a call is noted before it searches, and stays unfinished until its closing record.
//! Between batches, its note names a selected event that is still readable, by which
//! [`take_over`] recognizes a repeat.

use std::hash::BuildHasher;
use std::sync::Arc;

use kimberlite_proof::{Erase, LedgerEntry, reference_hash};
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    EraseRequest, EraseResponse, Error, ErrorCode, OffsetRange, Operation, Response, Tags,
};
use serde_json::{Value, json};

use super::erase_search::EraseSearch;
use super::mentions::Mention;
use super::removal_path::RemovalPath;
use super::request::{AUDITED_RANGES, RequestState};
use super::resent::CallStart;
use super::takeover::{call_id, take_over};
use super::task::Task;
use super::unnotified::{UNNOTIFIED, unnotified_readers};
use crate::caller::Caller;
use crate::ledger::cover_audit;
use crate::queue::Deadline;
use crate::read::ReadPath;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{
    CallProgress, Command, ErasureCall, ErasureNote, OffsetSet, Selection, Stream, StreamNote,
    stream_names,
};

pub(crate) async fn erase(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: EraseRequest,
    tags: Tags,
    deadline: Deadline,
) -> OperationResult {
    let mut task = Task::new(path, caller, deadline);
    task.authorize(Operation::Erase)?;
    check(&request)?;
    let start = CallStart::of(&tags);
    let EraseRequest { reference, subject, stream_id, prefix, offsets, .. } = &request;
    let call = (task.tenant_id, reference, subject, stream_id, prefix, offsets);
    let (mut earlier, id) = (None, call_id(task.path.call_ids.hash_one(call), start.token));
    let mut response = loop {
        if let Some(response) = attempt(&mut task, &request, id, start, &mut earlier).await? {
            break response;
        }
    };
    if !request.dry_run {
        if cover_audit(&task.path.ledgers, &task.caller, &mut task.deadline).await? {
            let catalogue = task.path.reads.applied.catalogue();
            response.audit_stream_id = catalogue.audit(task.tenant_id)?.identity.stream_id;
        }
        task.finish().await?;
    }
    Ok(TaggedResponse::new(Response::Erase(response)))
}

fn check(request: &EraseRequest) -> Result<(), Error> {
    let EraseRequest { reference, subject, prefix, stream_id, offsets, .. } = request;
    check_name("reference", reference)?;
    for (name, value) in [("subject", subject), ("prefix", prefix)] {
        if !value.is_empty() {
            check_name(name, value)?;
        }
    }
    Err(Error::invalid(match *stream_id {
        0 if !offsets.is_empty() => "offsets needs a stream",
        0 if subject.is_empty() => "the erasure has neither a subject nor a stream; give one",
        1.. if !prefix.is_empty() => "the erasure has both a stream and a prefix; give only one",
        _ if reference == subject => {
            "reference is the subject, but it is kept permanently; use a request number"
        }
        _ => return Ok(()),
    }))
}

/// Searches and erases; `None` if the tenant's rules changed meanwhile.
async fn attempt(
    task: &mut Task,
    request: &EraseRequest,
    id: u64,
    start: CallStart,
    earlier: &mut Option<u64>,
) -> Result<Option<EraseResponse>, Error> {
    let (tenant_id, reference) = (task.tenant_id, reference_hash(&request.reference));
    let (rules, wanted) = (task.begin().await?, request.clone());
    let position = rules.position;
    let prepared = task.run(move |reads| {
        let (streams, offsets) = select(reads, tenant_id, &wanted, position)?;
        let only = streams.first().filter(|_| wanted.stream_id != 0);
        let genesis = only.map(|stream| stream.identity.genesis()).unwrap_or_default();
        let mut note = new_note(&wanted.reference, rules.time.now_ns)?;
        let selection = Selection {
            stream_id: wanted.stream_id,
            prefix: stream_names::fold(&wanted.prefix),
            has_subject: !wanted.subject.is_empty(),
            offsets: offsets.clone(),
        };
        note.call = ErasureCall { id, selection, progress: CallProgress::Started };
        let search = EraseSearch::new(reference, (streams, &wanted.subject, offsets), rules);
        let mut state = RequestState::load(reads, tenant_id, reference)?;
        let has_unnoted = state.has_unnoted_interruption();
        take_over(reads, &mut state.unfinished, &mut note, &wanted.subject)?;
        let before = state.erased.events.saturating_sub(start.erased(reads, tenant_id, reference)?);
        Ok((search, state, note, genesis, has_unnoted, before))
    });
    let (search, state, note, genesis, has_unnoted, before) = prepared.await?;
    let closing = Erase { reference, stream_id: request.stream_id, genesis, ..Erase::default() };
    let mut call = Attempt { task, request, state, note, closing, keeps_more: false };
    if has_unnoted && earlier.is_none() {
        call.note_unknown_call();
    }
    let erased_earlier = *earlier.get_or_insert(before);
    match call.erase(search).await? {
        true => call.close(position, erased_earlier).await,
        false => Ok(None),
    }
}

pub(super) fn new_note(reference: &str, started_ns: u64) -> Result<ErasureNote, Error> {
    let reference = reference.to_string();
    Ok(ErasureNote { reference, started_ns, id_key: random()?, ..ErasureNote::default() })
}

fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|e| Error::new(ErrorCode::Internal, format!("no random bytes: {e}")))?;
    Ok(bytes)
}

/// One attempt of a call.
struct Attempt<'a> {
    task: &'a mut Task,
    request: &'a EraseRequest,
    /// Includes what the call has found so far.
    state: RequestState,
    /// What all of its notes have in common.
    note: ErasureNote,
    closing: Erase,
    /// Whether it has kept an event that no earlier call lists.
    keeps_more: bool,
}

impl Attempt<'_> {
    /// Preserves an interruption that this call's closing record would hide.
    fn note_unknown_call(&mut self) {
        let offsets = std::iter::once(0..u64::MAX).collect();
        let selection = Selection { has_subject: true, offsets, ..Selection::default() };
        let unknown = ErasureCall { id: !self.note.call.id, selection, ..ErasureCall::default() };
        self.task
            .notes
            .extend(self.command(ErasureNote { call: unknown.clone(), ..self.note.clone() }));
        self.state.unfinished.push(unknown);
    }

    /// Returns `false` if the search must restart.
    async fn erase(&mut self, search: EraseSearch) -> Result<bool, Error> {
        self.add_note(Vec::new());
        self.task.commit_notes().await?;
        let mut search = self.task.run(move |reads| Ok(search.narrow(&reads.loader))).await?;
        let applied = &self.task.path.reads.applied;
        search.id_key = applied.catalogue().removals.notes.keys.get(&self.task.tenant_id).copied();
        self.note.id_key = search.id_key.unwrap_or(self.note.id_key);
        let mut pending = Vec::new();
        while !search.is_done() {
            self.task.commit_notes().await?;
            let step = self.task.run(move |reads| Ok((search.step(&reads.loader)?, search)));
            let (records, rest) = step.await?;
            search = rest;
            if let Some(Erase { stream_id, ranges, .. }) = records.first() {
                ranges.iter().take(1).for_each(|r| self.note_progress(*stream_id, r.first_offset));
                if !self.commit(std::mem::replace(&mut pending, records)).await? {
                    return Ok(false);
                }
            }
            let mut found = std::mem::take(&mut search.notes);
            if self.note.call.progress == CallProgress::Started
                && let Some(stream) = found.first()
                && let Some(kept) = stream.kept.ranges().next()
            {
                self.note_progress(stream.stream_id, kept.start);
            }
            let kept = found.iter().flat_map(|stream| stream.kept.ranges());
            self.closing.survivors += kept.map(|range| range.end - range.start).sum::<u64>();
            found.retain(|stream| {
                let is_new = self.state.keep(stream.stream_id, &stream.kept);
                self.keeps_more |= is_new;
                is_new || !stream.ids.is_empty()
            });
            if !found.is_empty() {
                self.add_note(found);
            }
        }
        self.note.call.progress = CallProgress::Searched;
        if pending.is_empty() {
            self.add_note(Vec::new());
            self.task.commit_notes().await?;
        } else {
            self.task.later_note = self.command(self.note.clone());
        }
        self.commit(pending).await
    }

    fn command(&self, note: ErasureNote) -> Option<Command> {
        let tenant_id = self.task.tenant_id;
        (!self.request.dry_run).then_some(Command::NoteErasure { tenant_id, note })
    }

    fn add_note(&mut self, streams: Vec<StreamNote>) {
        self.task.notes.extend(self.command(ErasureNote { streams, ..self.note.clone() }));
    }

    /// Also lists the event as kept, so that no settlement can hide it.
    fn note_progress(&mut self, stream_id: u64, offset: u64) {
        self.note.call.progress = CallProgress::At { stream_id, offset };
        let kept = std::iter::once(offset..offset + 1).collect();
        self.add_note(vec![StreamNote { stream_id, kept, ids: Vec::new() }]);
    }

    async fn commit(&mut self, records: Vec<Erase>) -> Result<bool, Error> {
        let before = self.state.erased.events;
        records.iter().for_each(|record| self.state.add(record));
        if records.is_empty() || self.request.dry_run {
            return Ok(true);
        }
        let (name, events) = (&self.request.reference, self.state.erased.events - before);
        let audit = json!({ "event": "events_erased", "reference": name, "events": events });
        let records = records.into_iter().map(LedgerEntry::Erase).collect();
        Ok(self.task.record(records, vec![], audit).await?.is_some())
    }

    /// Includes the closing audit record, which can mention the subject too.
    async fn count_audit_records(&mut self, mention: &Mention) -> Result<u64, Error> {
        let (by, request) = (self.task.caller.origin(), self.request);
        let own = [by.written_by, by.acting_for, by.purpose, &request.reference, &request.prefix];
        let own = u64::from(mention.is_in_value(&json!(own)));
        Ok(mention.count_audit_records(self.task).await? + own)
    }

    /// Commits the closing records, and returns the receipt for the whole request.
    async fn close(
        mut self,
        position: u64,
        erased_earlier: u64,
    ) -> Result<Option<EraseResponse>, Error> {
        let (tenant_id, mention) = (self.task.tenant_id, Mention::new(&self.request.subject));
        let state = std::mem::take(&mut self.state);
        let found = self.task.run(move |reads| {
            let unnotified = unnotified_readers(reads, tenant_id, &state)?;
            Ok((mention.count_names(reads, tenant_id)?, unnotified, mention, state))
        });
        let (names, unnotified, mention, mut state) = found.await?;
        let audit_records = state.audit_records.max(self.count_audit_records(&mention).await?);
        let closes = !self.request.dry_run
            && (self.keeps_more || state.needs_closing(self.task, &self.closing));
        self.note.call.progress = CallProgress::Finished;
        self.note.closing_kept = if closes { self.closing.survivors } else { 0 };
        self.note.audit_records = audit_records;
        self.add_note(Vec::new());
        let Attempt { task, request, closing, .. } = self;
        state.add(&closing);
        let (kept, is_interrupted) = (state.kept_events(), state.is_interrupted());
        let response = EraseResponse {
            erased: state.erased.events,
            erased_earlier,
            kept: kept.events,
            shared: state.shared,
            unsalted: state.unsalted,
            audit_records,
            truncated: state.erased.is_truncated || kept.is_truncated || is_interrupted,
            ranges: state.erased.ranges,
            kept_ranges: kept.ranges,
            position,
            ..EraseResponse::default()
        };
        let mut audit = closing_audit(request, &response);
        audit["other_mentions"] = if request.subject.is_empty() { Value::Null } else { names };
        audit["has_unfinished_calls"] = json!(is_interrupted);
        audit[UNNOTIFIED] = json!(unnotified);
        let records = Vec::from_iter(closes.then_some(LedgerEntry::Erase(closing)));
        let recorded = task.record(records, vec![], audit).await?;
        Ok(recorded.map(|audit_offset| EraseResponse { audit_offset, ..response }))
    }
}

/// The streams to search, ordered by id, and the offsets.
fn select(
    reads: &ReadPath,
    tenant_id: u64,
    request: &EraseRequest,
    position: u64,
) -> Result<(Vec<Arc<Stream>>, OffsetSet), Error> {
    let all = std::iter::once(0..u64::MAX).collect();
    if request.stream_id == 0 {
        let (prefix, catalogue) = (stream_names::fold(&request.prefix), reads.applied.catalogue());
        let names = catalogue.live(tenant_id)?.names_from(&prefix);
        let named = names.take_while(|(name, _)| name.starts_with(&prefix));
        let mut streams: Vec<_> = named.map(|(_, stream)| stream.clone()).collect();
        drop(catalogue);
        streams.sort_by_key(|stream| stream.identity.stream_id);
        return Ok((streams, all));
    }
    let stream = reads.applied.catalogue().client_stream(tenant_id, request.stream_id)?.clone();
    let (name, end) = (&stream.identity.name, stream.end_at(reads.loader.index(), position)?);
    if let Some(offset) = request.offsets.iter().find(|offset| **offset >= end) {
        let detail = format!("offsets contains {offset}, but stream {name:?} has {end} events");
        return Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(end));
    }
    let listed = request.offsets.iter().map(|&offset| offset..offset + 1);
    Ok((vec![stream], if request.offsets.is_empty() { all } else { listed.collect() }))
}

/// The record that a receipt proves. It does not name the subject.
fn closing_audit(request: &EraseRequest, done: &EraseResponse) -> Value {
    let list = |ranges: &[OffsetRange]| {
        let first = ranges.iter().take(AUDITED_RANGES);
        Vec::from_iter(first.map(|r| [r.stream_id, r.first_offset, r.end_offset]))
    };
    json!({
        "event": if request.dry_run { "erasure_previewed" } else { "erasure_completed" },
        "reference": request.reference,
        "scope": { "stream_id": request.stream_id, "prefix": request.prefix },
        "position": done.position,
        "erased": done.erased,
        "erased_earlier": done.erased_earlier,
        "kept": done.kept,
        "shared": done.shared,
        "unsalted": done.unsalted,
        "audit_records": done.audit_records,
        "ranges": list(&done.ranges),
        "kept_ranges": list(&done.kept_ranges),
        "truncated": done.truncated
            || done.ranges.len().max(done.kept_ranges.len()) > AUDITED_RANGES,
    })
}

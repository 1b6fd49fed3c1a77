//! The state of an erasure request, folded from all ledger records and notes with its reference.
//! Receipts, `removal_status` and `_erasures` derive from it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Erase, Hash, LedgerEntry, reference_hash};
use kimberlite_wire::Error;
use serde_json::Value;

use crate::read::{ReadPath, audit_record, visit_removals};
use crate::removal::task::{Tally, Task};
use crate::state::{ErasureCall, Filing, Ledger, ListedCount, RequestNotes, Stage};

/// How many ranges the closing audit record lists. The ledger has all of them.
pub(crate) const AUDITED_RANGES: usize = 1_024;

/// A closing record.
#[derive(Clone, Copy)]
pub(crate) struct Closing {
    pub(crate) position: u64,
    pub(crate) stream_id: u64,
    kept: u64,
}

#[derive(Default)]
pub(crate) struct RequestState {
    /// Empty for a request without notes.
    pub(crate) reference: String,
    pub(crate) started_ns: u64,
    /// The position of its first note or record; 0 if there is no such request.
    pub(crate) first_position: u64,
    pub(crate) erased: Tally,
    pub(crate) shared: u64,
    pub(crate) unsalted: u64,
    /// The highest number in any receipt.
    pub(crate) audit_records: u64,
    /// By stream, the events that any call selected and that are still readable.
    pub(crate) kept: BTreeMap<u64, OffsetSet>,
    /// The calls whose kept events no note lists: those made before every member supported notes,
    /// or whose notes a restore could not read. Only an operator can settle them.
    pub(crate) counted: Vec<Closing>,
    /// Compaction up to this position deletes everything that was removed for the request.
    pub(crate) position: u64,
    /// By stream, the lowest removed offset and the position of the newest removal.
    pub(crate) removed: BTreeMap<u64, (u64, u64)>,
    /// The newest expiry or other request's erasure before its last call, which could not search
    /// those events. Only [`RequestState::load_all`] sets it.
    pub(crate) earlier_removal: u64,
    pub(crate) filings: Vec<Filing>,
    /// The position of the first filing. Earlier calls have none.
    pub(crate) first_filing: Option<u64>,
    /// Whether a filing changed while the state was loaded, so that its records may be missing.
    pub(crate) is_changing: bool,
    /// As in `removed`, for the erased events that stored its subjects.
    pub(crate) removed_subjects: Option<(u64, u64)>,
    /// The interrupted calls that have no filing.
    pub(crate) unfinished: Vec<ErasureCall>,
    /// By stream, the lowest offset in the records that no closing record has followed.
    pub(crate) unclosed: BTreeMap<u64, u64>,
    pub(crate) closings: Vec<Closing>,
    listed: Vec<ListedCount>,
    settled: Vec<u64>,
    first_note: Option<u64>,
}

type Requests = BTreeMap<Hash, RequestState>;

impl RequestState {
    pub(crate) fn load(reads: &ReadPath, tenant_id: u64, reference: Hash) -> Result<Self, Error> {
        Ok(fold(reads, tenant_id, Some(reference))?.remove(&reference).unwrap_or_default())
    }

    /// INVALID_ARGUMENT if there is no such request.
    pub(crate) fn find(reads: &ReadPath, tenant_id: u64, reference: &str) -> Result<Self, Error> {
        let state = RequestState::load(reads, tenant_id, reference_hash(reference))?;
        if state.first_position == 0 {
            return Err(Error::invalid(format!(
                "reference is {reference:?}, but tenant {tenant_id} has no such erasure"
            )));
        }
        Ok(state)
    }

    pub(crate) fn load_all(reads: &ReadPath, tenant_id: u64) -> Result<Requests, Error> {
        fold(reads, tenant_id, None)
    }

    fn from_notes(notes: Arc<RequestNotes>, end: u64) -> RequestState {
        let notes = Arc::unwrap_or_clone(notes);
        RequestState {
            reference: notes.reference,
            started_ns: notes.started_ns,
            first_position: notes.position,
            audit_records: notes.audit_records,
            kept: notes.kept,
            filings: notes.filings,
            first_filing: Some(notes.first_filed_at).filter(|position| *position > 0),
            is_changing: notes.last_filed_at >= end,
            unfinished: notes.unfinished,
            listed: notes.listed,
            settled: notes.settled,
            first_note: Some(notes.position),
            ..RequestState::default()
        }
    }

    /// False if it was withdrawn, or a failed call has left only the note before its filing.
    fn exists(&self) -> bool {
        let is_withdrawn = |filing: &Filing| filing.is_abandoned() && !filing.is_lost;
        self.has_records()
            || self.has_kept()
            || !self.unfinished.is_empty()
            || !self.filings.iter().all(is_withdrawn)
    }

    /// Whether the ledger has any record of it, other than for its stored subjects.
    pub(crate) fn has_records(&self) -> bool {
        !(self.closings.is_empty() && self.removed.is_empty())
    }

    /// Adds the calls that left no notes, from their closing records and audit records.
    fn add_unnoted_calls(&mut self, reads: &ReadPath, tenant_id: u64) -> Result<(), Error> {
        let mut calls = Vec::new();
        for &closing in self.closings.iter().rev() {
            let is_early = self.first_note.is_none_or(|first| closing.position < first);
            // Records are matched with notes by value, because a restore changes their positions.
            let count = ListedCount { stream_id: closing.stream_id, kept: closing.kept };
            match self.listed.iter().rposition(|other| *other == count && !is_early) {
                Some(at) => _ = self.listed.remove(at),
                None if is_early || closing.kept > 0 => calls.push(closing),
                None => {}
            }
        }
        for closing @ Closing { position, kept, .. } in calls.into_iter().rev() {
            let record = audit_record(reads, tenant_id, position)?;
            let mentions = record["audit_records"].as_u64().unwrap_or(0);
            self.audit_records = self.audit_records.max(mentions);
            if let Some(ranges) = kept_ranges(&record) {
                for [stream_id, first, end] in ranges {
                    self.kept.entry(stream_id).or_default().insert(first..end);
                }
            } else if kept > 0 && !self.settled.contains(&position) {
                self.counted.push(closing);
            }
        }
        Ok(())
    }

    /// Adds a record of this request, which need not be committed.
    pub(crate) fn add(&mut self, record: &Erase) {
        let stream_id = record.stream_id;
        if record.is_closing() {
            return self.unclosed.retain(|other, _| stream_id != 0 && *other != stream_id);
        }
        for range in &record.ranges {
            self.erased.add(stream_id, range.first_offset, range.end_offset);
            self.release(stream_id, range.first_offset..range.end_offset);
            let lowest = self.unclosed.entry(stream_id).or_insert(range.first_offset);
            *lowest = range.first_offset.min(*lowest);
        }
        self.shared += record.survivors;
        self.unsalted += record.unsalted;
    }

    /// Adds kept events, and returns whether any of them is new.
    pub(crate) fn keep(&mut self, stream_id: u64, offsets: &OffsetSet) -> bool {
        let mut is_new = false;
        for range in offsets.ranges() {
            let kept = self.kept.entry(stream_id).or_default();
            is_new |= !kept.covers(range.clone());
            kept.insert(range);
        }
        is_new
    }

    /// Subtracts removed events from the kept ones, and returns the first that was kept.
    fn release(&mut self, stream_id: u64, offsets: Range<u64>) -> Option<u64> {
        let kept = self.kept.get_mut(&stream_id)?;
        let first = kept.within(offsets.clone()).next()?.start;
        kept.remove(offsets);
        Some(first)
    }

    fn note_removal(&mut self, stream_id: u64, offset: u64, position: u64) {
        let (lowest, newest) = self.removed.entry(stream_id).or_insert((offset, position));
        (*lowest, *newest) = (offset.min(*lowest), position.max(*newest));
        self.position = self.position.max(position);
    }

    pub(crate) fn counted_events(&self) -> u64 {
        self.counted.iter().map(|closing| closing.kept).sum()
    }

    /// The number of calls that may have left events which `kept` does not list.
    pub(crate) fn unsettled_calls(&self) -> usize {
        let lost = self.filings.iter().filter(|filing| filing.is_lost).count();
        let unnoted = usize::from(self.has_unnoted_interruption());
        self.counted.len() + self.unfinished.len() + lost + unnoted
    }

    /// Whether only the ledger shows that a call was interrupted.
    pub(crate) fn has_unnoted_interruption(&self) -> bool {
        let explains = |filing: &Filing| filing.stage == Stage::Erasing || filing.is_lost;
        self.unfinished.is_empty()
            && !self.unclosed.is_empty()
            && !self.filings.iter().any(explains)
    }

    pub(crate) fn is_erasing(&self) -> bool {
        self.filings.iter().any(|filing| filing.stage == Stage::Erasing)
    }

    /// Whether any listed event is still kept.
    pub(crate) fn has_kept(&self) -> bool {
        self.kept.values().any(|kept| !kept.is_empty())
    }

    /// All kept events. The ranges omit those that are only counted.
    pub(crate) fn kept_events(&self) -> Tally {
        let events = self.counted_events();
        let mut tally = Tally { events, is_truncated: events > 0, ..Tally::default() };
        for (stream_id, kept) in &self.kept {
            kept.ranges().for_each(|range| tally.add(*stream_id, range.start, range.end));
        }
        tally
    }

    /// Whether a call was interrupted that the database cannot finish by itself.
    pub(crate) fn needs_repeat(&self) -> bool {
        self.unsettled_calls() > self.counted.len()
    }

    /// Whether events of the tenant have expired since the newest closing record.
    pub(crate) fn precedes_expiry(&self, task: &Task) -> bool {
        let last = task.path.reads.applied.catalogue().removals.last_of(task.tenant_id);
        self.closings.last().is_none_or(|newest| newest.position < last.expiry)
    }

    /// Whether a call needs a closing record. That record makes compaction and restores cover
    /// earlier removals, whose events the search could not see.
    pub(crate) fn needs_closing(&self, task: &Task, closing: &Erase) -> bool {
        self.differs_from(task, closing) || self.precedes_erasure(task, closing.stream_id)
    }

    /// Whether another request has erased events of a stream, or for 0 of any, since this one's
    /// newest record. Stored subjects do not count, or repeats would reopen each other forever.
    fn precedes_erasure(&self, task: &Task, stream_id: u64) -> bool {
        let catalogue = task.path.reads.applied.catalogue();
        let removals = &catalogue.removals;
        let is_later = |id: &u64| {
            let is_own = || catalogue.client_stream(task.tenant_id, *id).is_ok();
            removals.last_erasure_of(*id) > self.position && (is_own() || catalogue.is_deleted(*id))
        };
        match stream_id {
            _ if removals.last_of(task.tenant_id).any <= self.position => false,
            0 => removals.streams.keys().any(is_later),
            _ => is_later(&stream_id),
        }
    }

    /// Whether a call with this closing record is more than a repeat.
    pub(crate) fn differs_from(&self, task: &Task, closing: &Erase) -> bool {
        let is_same = |newest: &Closing| {
            (newest.stream_id, newest.kept) == (closing.stream_id, closing.survivors)
        };
        !self.unclosed.is_empty()
            || !self.closings.last().is_some_and(is_same)
            || self.precedes_expiry(task)
    }
}

/// A request's filings, without reading the ledger.
pub(crate) fn filings(reads: &ReadPath, tenant_id: u64, reference: &str) -> Vec<Filing> {
    let catalogue = reads.applied.catalogue();
    let request = catalogue.removals.notes.requests.get(&(tenant_id, reference_hash(reference)));
    request.map(|request| request.filings.clone()).unwrap_or_default()
}

/// The tenant's requests, or only the one with this reference.
fn fold(reads: &ReadPath, tenant_id: u64, only: Option<Hash>) -> Result<Requests, Error> {
    let keys = (tenant_id, only.unwrap_or([0; 32]))..=(tenant_id, only.unwrap_or([u8::MAX; 32]));
    // Notes precede their records, so the position is read first.
    let end = reads.applied.position() + 1;
    let (notes, ledger) = {
        let catalogue = reads.applied.catalogue();
        let notes = catalogue.removals.notes.requests.range(keys);
        let notes = Vec::from_iter(notes.map(|((_, hash), notes)| (*hash, notes.clone())));
        (notes, catalogue.ledger(tenant_id).cloned())
    };
    let mut requests: Requests = notes
        .into_iter()
        .map(|(hash, notes)| (hash, RequestState::from_notes(notes, end)))
        .collect();
    let Some(ledger) = ledger else {
        requests.retain(|_, state| state.exists());
        return Ok(requests);
    };
    let (mut last_expiry, mut last_erasure) = (0, 0);
    visit_removals(&reads.loader, &ledger, 0..end, only, |removal| {
        let (position, LedgerEntry::Erase(record)) = (removal.position, &removal.record) else {
            last_expiry = removal.position;
            return true;
        };
        if record.is_given_up() {
            last_erasure = position;
            return true;
        }
        let (state, stream_id) = (requests.entry(record.reference).or_default(), record.stream_id);
        if !(1..=position).contains(&state.first_position) {
            (state.first_position, state.started_ns) = (position, removal.timestamp_ns);
        }
        let by_others = if last_erasure > state.position { last_erasure } else { 0 };
        state.earlier_removal = state.earlier_removal.max(by_others).max(last_expiry);
        state.position = position;
        if let Some(first) = record.ranges.first().filter(|_| record.is_of_requests(tenant_id)) {
            let lowest = state.removed_subjects.map_or(u64::MAX, |(lowest, _)| lowest);
            state.removed_subjects = Some((lowest.min(first.first_offset), position));
            return true;
        }
        state.add(record);
        if !record.is_closing() {
            last_erasure = position;
        }
        match record.ranges.first() {
            Some(first) => state.note_removal(stream_id, first.first_offset, position),
            None => state.closings.push(Closing { position, stream_id, kept: record.survivors }),
        }
        true
    })?;
    requests.retain(|_, state| state.exists());
    for state in requests.values_mut() {
        state.add_unnoted_calls(reads, tenant_id)?;
        if state.filings.iter().any(|filing| filing.is_carried_over) {
            state.earlier_removal = state.position;
        }
    }
    release_removed(reads, &ledger, end, &mut requests)?;
    Ok(requests)
}

/// Subtracts the kept events that have expired, or that another request has erased. The request
/// then also waits for their compaction.
fn release_removed(
    reads: &ReadPath,
    ledger: &Ledger,
    end: u64,
    requests: &mut Requests,
) -> Result<(), Error> {
    let mut states = Vec::from_iter(requests.values_mut());
    let (mut affected, mut start) = (BTreeMap::<u64, Vec<usize>>::new(), end);
    for (at, state) in states.iter().enumerate() {
        for (stream_id, kept) in &state.kept {
            if has_removed(reads, *stream_id, kept) {
                affected.entry(*stream_id).or_default().push(at);
                start = start.min(state.first_position);
            }
        }
    }
    visit_removals(&reads.loader, ledger, start..end, None, |removal| {
        for (stream_id, offsets) in removal.ranges() {
            let Some(waiting) = affected.get_mut(&stream_id) else { continue };
            waiting.retain(|&at| {
                let state = &mut states[at];
                let Some(first) = state.release(stream_id, offsets.clone()) else { return true };
                state.note_removal(stream_id, first, removal.position);
                has_removed(reads, stream_id, &state.kept[&stream_id])
            });
            if waiting.is_empty() {
                affected.remove(&stream_id);
            }
        }
        // Later removals cannot concern these requests.
        !affected.is_empty()
    })
}

/// Whether any of these events of a stream is no longer readable.
fn has_removed(reads: &ReadPath, stream_id: u64, offsets: &OffsetSet) -> bool {
    let stream = reads.applied.catalogue().stream(stream_id).cloned();
    offsets.ranges().any(|range| stream.as_ref().is_none_or(|stream| stream.has_removed(range)))
}

/// The kept ranges in a closing audit record, if it lists all of them.
fn kept_ranges(record: &Value) -> Option<Vec<[u64; 3]>> {
    let ranges: Vec<[u64; 3]> = serde_json::from_value(record["kept_ranges"].clone()).ok()?;
    (ranges.len() < AUDITED_RANGES).then_some(ranges)
}

//! The one record of an erasure request. Calls, the last search, the blockers, `_erasures` and the
//! statement all read it, and only [`ErasureRequest::apply`] changes it.
//!
//! It is applied state, so it is the same on every member. Nothing in it identifies a subject.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::Erase;

use super::erasure_notes::{CallProgress, ErasureCall, ErasureNote, ListedCount};
use super::filing::{Filing, Stage};

/// Something that happens to a request, at a position of the log.
pub(crate) enum RequestEvent<'a> {
    /// A call has started, has found kept events, or is about to close.
    Noted(ErasureNote),
    /// A filing was added, or [`Filing::apply`] has changed it.
    Filed(Filing),
    /// The ledger has a record with the request's reference.
    Recorded(OwnRecord<'a>),
    /// An expiry or another request has removed events, which may be kept ones.
    Removed { stream_id: u64, offsets: Range<u64> },
    /// The audit record at the position was read, because no note describes its call.
    Converted(&'a CallAudit),
}

/// One of a request's ledger records, with what preceded it in its tenant.
pub(crate) struct OwnRecord<'a> {
    pub(crate) record: &'a Erase,
    /// Whether it erases the request's stored subjects, instead of a client's events.
    pub(crate) is_of_subjects: bool,
    pub(crate) timestamp_ns: u64,
    /// The positions of the tenant's newest expiry, and of its newest erasure of clients' events.
    pub(crate) last_expiry: u64,
    pub(crate) last_erasure: u64,
}

/// What an audit record says about a call that an earlier release made or a restore repeated.
#[derive(Default)]
pub(crate) struct CallAudit {
    pub(crate) reference: String,
    pub(crate) audit_records: u64,
    /// By stream, the events that it kept; `None` unless it lists all of them.
    pub(crate) kept: Option<BTreeMap<u64, OffsetSet>>,
    pub(crate) unnotified: Option<Vec<String>>,
    /// See [`Closing::spares_until`].
    pub(crate) spares_until: u64,
    /// `None` if it searched nothing.
    pub(crate) scope: Option<CallScope>,
}

/// What a call without a filing has selected. `None` stands for what it did not record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallScope {
    pub(crate) prefix: Option<String>,
    pub(crate) position: Option<u64>,
    pub(crate) is_by_subject: bool,
}

/// A closing record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Closing {
    pub(crate) position: u64,
    pub(crate) timestamp_ns: u64,
    pub(crate) stream_id: u64,
    pub(crate) kept: u64,
    /// Whether any erased events were waiting for it.
    pub(crate) has_erased: bool,
    /// No subject that has an event up to this position has lost those events; 0 if any may have.
    pub(crate) spares_until: u64,
    /// Whether nothing lists the kept events, so that only an operator can settle the call.
    pub(crate) is_counted: bool,
    /// Whether `unnotified` has the readers that had copies when the call closed.
    pub(crate) has_names: bool,
    /// Only for a call without a filing.
    pub(crate) scope: Option<CallScope>,
}

/// The events that were removed from one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Removed {
    pub(crate) lowest_offset: u64,
    /// The position of the newest removal.
    pub(crate) position: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ErasureRequest {
    /// Empty if the database has only its hash.
    pub(crate) reference: String,
    pub(crate) started_ns: u64,
    /// The position of its first note or record; 0 if there is no such request.
    pub(crate) first_position: u64,
    pub(crate) filings: Vec<Filing>,
    /// The numbers of its receipt.
    pub(crate) erased: u64,
    pub(crate) shared: u64,
    pub(crate) unsalted: u64,
    pub(crate) audit_records: u64,
    /// By stream, the events that any call selected and that are still readable.
    pub(crate) kept: BTreeMap<u64, OffsetSet>,
    /// By stream, the selected events that are no longer readable.
    pub(crate) removed: BTreeMap<u64, Removed>,
    /// The erased events that stored its subjects.
    pub(crate) removed_subjects: Option<Removed>,
    /// Compaction up to this position deletes everything that was removed for the request.
    pub(crate) position: u64,
    /// See [`ErasureRequest::earlier_removal`].
    pub(super) earlier_removal: u64,
    pub(crate) closings: Vec<Closing>,
    /// By stream, the lowest offset in the records that no closing record has followed.
    pub(crate) unclosed: BTreeMap<u64, u64>,
    /// The readers without notices that had copies when a call closed.
    pub(crate) unnotified: BTreeSet<String>,
    /// The interrupted calls that have no filing.
    pub(crate) unfinished: Vec<ErasureCall>,
    /// The positions of the audit records that await [`RequestEvent::Converted`].
    pub(crate) unconverted: BTreeSet<u64>,
    /// The positions of its first note and its first filing; 0 without one.
    pub(super) first_noted_at: u64,
    pub(super) first_filed_at: u64,
    /// Notes announce closing records: their counts of listed events, and how many have names.
    /// Records are matched with notes by value, because a restore changes their positions.
    pub(super) listed: Vec<ListedCount>,
    pub(super) named_closings: u64,
    /// What the newest note says of [`Closing::spares_until`], until a record follows it.
    pub(super) next_spares_until: u64,
    /// The positions of the closing records that an operator has settled.
    pub(super) settled: Vec<u64>,
}

impl ErasureRequest {
    /// The transition function. The stages are those of the filings: see [`Filing::apply`].
    pub(crate) fn apply(&mut self, position: u64, event: RequestEvent<'_>) {
        match event {
            RequestEvent::Noted(note) => self.add_note(position, note),
            RequestEvent::Filed(filing) => self.set_filing(position, filing),
            RequestEvent::Recorded(own) => self.add_record(position, &own),
            RequestEvent::Removed { stream_id, offsets } => {
                if let Some(first) = self.release(stream_id, offsets) {
                    self.note_removal(stream_id, first, position);
                }
            }
            RequestEvent::Converted(audit) => self.convert(position, audit),
        }
        debug_assert!(self.first_position > 0, "every event creates its request");
        debug_assert!(self.earlier_removal <= self.position);
        debug_assert!(self.first_noted_at > 0 || !self.has_open_filing());
        debug_assert!(self.unclosed.is_empty() || self.erased > 0);
        debug_assert!(self.closings.last().is_none_or(|last| last.position <= self.position));
    }

    fn begin(&mut self, position: u64, started_ns: u64) {
        if self.first_position == 0 || position < self.first_position {
            self.first_position = position;
            self.started_ns = started_ns;
        }
    }

    fn add_note(&mut self, position: u64, note: ErasureNote) {
        self.begin(position, note.started_ns);
        if self.first_noted_at == 0 {
            self.first_noted_at = position;
            self.reference = note.reference;
        }
        for stream in &note.streams {
            self.keep(stream.stream_id, &stream.kept);
        }
        let call = note.call;
        if note.closing_kept > 0 {
            let stream_id = call.selection.stream_id;
            self.listed.push(ListedCount { stream_id, kept: note.closing_kept });
        }
        self.next_spares_until = note.closing.as_ref().map_or(0, |closing| closing.spares_until);
        if let Some(closing) = note.closing {
            self.named_closings += 1;
            self.unnotified.extend(closing.unnotified);
        }
        self.settled.extend(note.settled);
        self.audit_records = self.audit_records.max(note.audit_records);
        self.unfinished.retain(|other| other.id != call.id && !note.replaced.contains(&other.id));
        // Calls take turns, so the others have ended. A loop of failing retries must not add up.
        self.unfinished.dedup_by(|later, kept| {
            let is_alike = later.progress == kept.progress && later.selection == kept.selection;
            // Their subjects may differ, so a repeat of one must not finish both.
            kept.id = kept.id.wrapping_add(u64::from(is_alike) * (1 << 32 | 1));
            is_alike
        });
        if call.progress != CallProgress::Finished {
            self.unfinished.push(call);
        }
    }

    fn set_filing(&mut self, position: u64, filing: Filing) {
        // An unknown filing has no note, and the records before it may await their conversion.
        self.begin(position, 0);
        match self.filings.iter_mut().rfind(|other| other.id == filing.id) {
            Some(other) => *other = filing,
            None => self.filings.push(filing),
        }
        if self.first_filed_at == 0 {
            self.first_filed_at = position;
        }
    }

    fn add_record(&mut self, position: u64, own: &OwnRecord<'_>) {
        let record = own.record;
        if !self.is_noted_at(position) && !self.has_records() {
            // Only the audit record has the reference.
            self.unconverted.insert(position);
        }
        self.begin(position, own.timestamp_ns);
        if own.last_erasure > self.position {
            self.earlier_removal = self.earlier_removal.max(own.last_erasure);
        }
        self.earlier_removal = self.earlier_removal.max(own.last_expiry);
        self.position = self.position.max(position);
        let spares_until = std::mem::take(&mut self.next_spares_until);
        let Some(first) = record.ranges.first() else {
            return self.close(Closing {
                position,
                timestamp_ns: own.timestamp_ns,
                stream_id: record.stream_id,
                kept: record.survivors,
                spares_until,
                ..Closing::default()
            });
        };
        if own.is_of_subjects {
            let earlier = self.removed_subjects.map_or(u64::MAX, |it| it.lowest_offset);
            let lowest_offset = earlier.min(first.first_offset);
            self.removed_subjects = Some(Removed { lowest_offset, position });
            return;
        }
        for range in &record.ranges {
            self.erased += range.end_offset - range.first_offset;
            self.release(record.stream_id, range.first_offset..range.end_offset);
            let lowest = self.unclosed.entry(record.stream_id).or_insert(range.first_offset);
            *lowest = range.first_offset.min(*lowest);
        }
        self.shared += record.survivors;
        self.unsalted += record.unsalted;
        self.note_removal(record.stream_id, first.first_offset, position);
    }

    fn close(&mut self, mut closing: Closing) {
        let Closing { position, stream_id, kept, .. } = closing;
        closing.has_erased = !self.unclosed.is_empty();
        self.unclosed.retain(|other, _| stream_id != 0 && *other != stream_id);
        closing.is_counted = kept > 0;
        if self.is_noted_at(position) {
            let count = ListedCount { stream_id, kept };
            if let Some(at) = self.listed.iter().position(|other| *other == count) {
                self.listed.remove(at);
                closing.is_counted = false;
            }
            closing.has_names = self.named_closings > 0;
            self.named_closings = self.named_closings.saturating_sub(1);
        }
        if closing.is_counted || !closing.has_names || !self.is_filed_at(position) {
            self.unconverted.insert(position);
        }
        self.closings.push(closing);
    }

    fn convert(&mut self, position: u64, audit: &CallAudit) {
        self.unconverted.remove(&position);
        if self.reference.is_empty() {
            self.reference.clone_from(&audit.reference);
        }
        let is_filed = self.is_filed_at(position);
        let mut is_listed_now = false;
        for closing in self.closings.iter_mut().filter(|closing| closing.position == position) {
            if closing.is_counted && audit.kept.is_some() {
                closing.is_counted = false;
                is_listed_now = true;
            }
            closing.spares_until = audit.spares_until;
            closing.has_names |= audit.unnotified.is_some();
            closing.scope = audit.scope.clone().filter(|_| !is_filed);
            self.unnotified.extend(audit.unnotified.iter().flatten().cloned());
            self.audit_records = self.audit_records.max(audit.audit_records);
        }
        if is_listed_now {
            for (stream_id, offsets) in audit.kept.iter().flatten() {
                self.keep(*stream_id, offsets);
            }
        }
    }

    fn keep(&mut self, stream_id: u64, offsets: &OffsetSet) {
        offsets.ranges().for_each(|range| self.kept.entry(stream_id).or_default().insert(range));
    }

    /// Subtracts removed events from the kept ones, and returns the first that was kept.
    fn release(&mut self, stream_id: u64, offsets: Range<u64>) -> Option<u64> {
        let kept = self.kept.get_mut(&stream_id)?;
        let first = kept.within(offsets.clone()).next()?.start;
        kept.remove(offsets);
        if kept.is_empty() {
            self.kept.remove(&stream_id);
        }
        Some(first)
    }

    fn note_removal(&mut self, stream_id: u64, offset: u64, position: u64) {
        let first = Removed { lowest_offset: offset, position };
        let removed = self.removed.entry(stream_id).or_insert(first);
        removed.lowest_offset = removed.lowest_offset.min(offset);
        removed.position = removed.position.max(position);
        self.position = self.position.max(position);
    }

    fn is_noted_at(&self, position: u64) -> bool {
        (1..position).contains(&self.first_noted_at)
    }

    fn is_filed_at(&self, position: u64) -> bool {
        (1..position).contains(&self.first_filed_at)
    }

    /// False if it was withdrawn, or a failed call has left only the note before its filing.
    pub(crate) fn exists(&self) -> bool {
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

    /// Whether any listed event is still kept.
    pub(crate) fn has_kept(&self) -> bool {
        !self.kept.is_empty()
    }

    pub(crate) fn has_stage(&self, stage: Stage) -> bool {
        self.filings.iter().any(|filing| filing.stage() == stage)
    }

    pub(crate) fn has_open_filing(&self) -> bool {
        self.filings.iter().rev().any(|filing| filing.stage() != Stage::Done)
    }

    /// Whether only readers and workers can still delay a last search.
    pub(crate) fn awaits_last_search(&self) -> bool {
        self.filings.iter().any(Filing::awaits_search)
            && !self.has_stage(Stage::Erasing)
            && !self.has_kept()
    }

    /// The position of the newest expiry or other request's erasure before its last record. The
    /// request could not search those events, so their copies count as its own.
    pub(crate) fn earlier_removal(&self) -> u64 {
        // The backups of the log from which it was carried over have its subjects or its events.
        let is_carried_over = self.filings.iter().any(|filing| filing.is_carried_over);
        if is_carried_over { self.position } else { self.earlier_removal }
    }

    /// Whether the closing record at a position only counts its kept events.
    pub(crate) fn is_counted_at(&self, position: u64) -> bool {
        self.closings.iter().any(|closing| closing.position == position && closing.is_counted)
    }

    /// The closing records whose kept events are only counted, and that nobody has settled.
    pub(crate) fn counted(&self) -> impl Iterator<Item = &Closing> {
        self.closings.iter().filter(|it| it.is_counted && !self.settled.contains(&it.position))
    }

    pub(crate) fn counted_events(&self) -> u64 {
        self.counted().map(|closing| closing.kept).sum()
    }

    /// The number of all kept events, listed or only counted.
    pub(crate) fn kept_events(&self) -> u64 {
        self.counted_events() + self.kept.values().map(OffsetSet::count).sum::<u64>()
    }

    /// The number of interrupted calls that the database cannot finish by itself.
    pub(crate) fn interrupted_calls(&self) -> usize {
        let lost = self.filings.iter().filter(|filing| filing.is_lost).count();
        self.unfinished.len() + lost + usize::from(self.has_unnoted_interruption())
    }

    /// The number of calls that may have left events which `kept` does not list.
    pub(crate) fn unsettled_calls(&self) -> usize {
        self.counted().count() + self.interrupted_calls()
    }

    /// Whether only the ledger shows that a call was interrupted.
    pub(crate) fn has_unnoted_interruption(&self) -> bool {
        let explains = |filing: &Filing| filing.stage() == Stage::Erasing || filing.is_lost;
        self.unfinished.is_empty()
            && !self.unclosed.is_empty()
            && !self.filings.iter().any(explains)
    }

    /// Whether a call needs this closing record, given the position of the tenant's newest removal
    /// of events. The record makes compaction, restores and workers cover that removal too, because
    /// the call could not search its events.
    pub(crate) fn needs_closing(&self, closing: &Erase, last_removal: u64) -> bool {
        let is_same = |newest: &Closing| {
            newest.stream_id == closing.stream_id && newest.kept == closing.survivors
        };
        !self.unclosed.is_empty()
            || !self.closings.last().is_some_and(is_same)
            || self.precedes(last_removal)
    }

    /// See [`Closing::spares_until`], for the events that it erased at a position.
    pub(crate) fn spares_until(&self, position: u64) -> u64 {
        let next = self.closings.partition_point(|closing| closing.position < position);
        self.closings.get(next).map_or(0, |closing| closing.spares_until)
    }

    /// Whether it has no closing record at or after a position.
    pub(crate) fn precedes(&self, position: u64) -> bool {
        self.closings.last().is_none_or(|newest| newest.position < position)
    }
}

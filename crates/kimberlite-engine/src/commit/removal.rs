//! Sequences erasures and expiries, whose events were selected outside the committer.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_proof::LedgerEntry;
use kimberlite_wire::{AppendResponse, Attribute, Error, Response};

use super::rule_changes::RuleChanges;
use super::sequencer::CommitGroup;
use crate::queue::{CommitResult, ExpirySurvivors, RemovalBatch, RemovalChange};
use crate::state::{Command, ExpiryNote, GapMarks, QuotaChange, ValueHash};
use crate::sync::lock;

impl CommitGroup<'_> {
    /// Responds like an append of the step's audit record, or with `None` to an outdated batch.
    pub(super) fn remove(&mut self, tenant_id: u64, change: &RemovalChange) -> CommitResult {
        self.check_space()?;
        let mut first_offset = 0;
        match change {
            RemovalChange::Begin => self.pass_time(0),
            RemovalChange::Resume { audit, confirmed_ns } => {
                self.audit(tenant_id, audit)?;
                self.push_command(&Command::ResumeExpiry { tenant_id });
                if let Some(clock_ns) = *confirmed_ns {
                    self.push_command(&Command::ConfirmClock { tenant_id, clock_ns });
                }
            }
            RemovalChange::Notes(notes) => self.push_notes(notes),
            RemovalChange::File(batch) => self.file(tenant_id, batch)?,
            RemovalChange::Record(batch) => {
                self.check_tenant(batch.audit_tenant_id)?;
                let trail = self.catalogue.audit(batch.audit_tenant_id)?.identity.stream_id;
                // A receipt discloses the audit record's whole block.
                self.finish_append_entry();
                if !batch.records.is_empty() && self.is_outdated(tenant_id, batch) {
                    return Ok(None);
                }
                let has_ranges = |record| matches!(record, &LedgerEntry::ExpireRanges(_));
                // The next search finds that a member is behind, and expires only prefixes.
                if batch.records.iter().any(has_ranges)
                    && self.require_format_6("an expiry around retained events").is_err()
                {
                    return Ok(None);
                }
                if batch.records.iter().any(|record| deleted_stream(record).is_some()) {
                    self.forget_erased(tenant_id)?;
                }
                self.push_notes(&batch.notes);
                self.push_expiry_marks(tenant_id, batch);
                if !batch.records.is_empty() {
                    self.push_release(tenant_id, batch.released_bytes);
                    self.ledger(tenant_id, &batch.records)?;
                    self.staged.removing.insert(tenant_id);
                    batch.records.iter().for_each(|record| self.stage_removal(record));
                    for stream_id in batch.records.iter().filter_map(deleted_stream) {
                        self.staged.streams.remove(&stream_id);
                        self.staged.deleted.insert(stream_id);
                    }
                }
                first_offset = self.stream(trail).map_or(0, |trail| trail.next_offset);
                self.audit(batch.audit_tenant_id, &batch.audit)?;
                self.finish_append_entry();
                self.push_notes(&batch.later_notes);
            }
        }
        let (timestamp_ns, position) = (self.timestamp_ns(), self.decided_position());
        Ok(Some(Response::Append(AppendResponse {
            first_offset,
            count: 1,
            timestamp_ns,
            position,
        })))
    }

    /// Whether this group or an earlier one has deleted a stream.
    pub(super) fn is_deleted(&self, stream_id: u64) -> bool {
        self.staged.deleted.contains(&stream_id) || self.catalogue.is_deleted(stream_id)
    }

    /// Whether a stream may have replaced the one that had its name at a position.
    pub(super) fn may_be_replacement(&self, tenant_id: u64, stream_id: u64, position: u64) -> bool {
        let last = self.catalogue.tenant(tenant_id).map_or(0, |t| t.deletions.last_position);
        let is_deleting =
            !self.staged.deleted.is_empty() && self.staged.removing.contains(&tenant_id);
        position > 0
            && (last > position || is_deleting)
            && self.catalogue.stream(stream_id).is_none_or(|s| s.identity.created_at > position)
    }

    fn push_notes(&mut self, notes: &[Command]) {
        for note in notes {
            if !matches!(note, Command::MarkGaps { marks, .. } if !self.stage_marks(marks)) {
                self.push_command(note);
            }
        }
    }

    /// Returns whether the marks need an entry. Most erasures leave no survivor and race no append.
    fn stage_marks(&mut self, marks: &GapMarks) -> bool {
        let end = self.stream(marks.stream_id).map_or(0, |stream| stream.next_offset);
        let is_needed = !marks.offsets.is_empty() || marks.searched_end < end;
        if is_needed {
            let affected = self.staged.erasing.entry(marks.stream_id).or_default();
            marks.offsets.ranges().for_each(|range| affected.insert(range));
            affected.insert(marks.searched_end.min(end)..end);
        }
        is_needed
    }

    fn push_expiry_marks(&mut self, tenant_id: u64, batch: &RemovalBatch) {
        let survivors = &batch.survivors;
        // If a new block cannot be decoded, its stream expires without marks.
        let notes = Vec::from_iter(survivors.iter().filter_map(|it| self.complete_note(it).ok()));
        if !notes.is_empty() {
            self.push_command(&Command::MarkExpiries { tenant_id, notes });
        }
        // A prefix interrupts no history. Ranges get a note even without marks, to show that.
        let mut notes = Vec::new();
        for record in &batch.records {
            let LedgerEntry::ExpireRanges(expiry) = record else { continue };
            let Some(found) = survivors.iter().find(|it| it.note.stream_id == expiry.stream_id)
            else {
                continue;
            };
            let ExpiryNote { stream_id, first_offset, end_offset, .. } = found.note;
            let survivors = found.interruptions.clone();
            notes.push(ExpiryNote { stream_id, first_offset, end_offset, survivors });
        }
        if !notes.is_empty() {
            self.push_command(&Command::MarkInterruptions { tenant_id, notes });
        }
    }

    /// Adds the first event of each emptied subject that was appended to since the search.
    fn complete_note(&mut self, survivors: &ExpirySurvivors) -> Result<ExpiryNote, Error> {
        let ExpirySurvivors { note, emptied, watch, .. } = survivors;
        // The watch is incomplete if its tail has failed.
        lock(&watch.applied.tails).get((note.stream_id, Attribute::Subject))?;
        let mut revived = HashMap::<ValueHash, u64>::new();
        let mut add = |offset: u64, subject: ValueHash| {
            if emptied.contains(&subject) {
                revived.entry(subject).or_insert(offset);
            }
        };
        lock(&watch.first_offsets).iter().for_each(|(subject, offset)| add(*offset, *subject));
        if let Some(staged) = self.staged_values(note.stream_id, Attribute::Subject)? {
            staged.values().for_each(|(offset, subject)| add(offset, subject));
        }
        let mut note = note.clone();
        note.survivors.add(revived.into_values());
        Ok(note)
    }

    /// A stream's first retained offset after the expiries of this group.
    pub(super) fn first_retained(&self, stream_id: u64) -> u64 {
        let applied = self.catalogue.stream(stream_id).map_or(0, |stream| stream.first_offset());
        applied.max(self.staged.expiring.get(&stream_id).copied().unwrap_or(0))
    }

    fn stage_removal(&mut self, record: &LedgerEntry) {
        if let Some(expire) = record.expired_prefix() {
            self.staged.expiring.insert(expire.stream_id, expire.end_offset);
        }
        if let LedgerEntry::ExpireRanges(expiry) = record {
            let ranges = expiry.ranges.iter().map(|it| it.first_offset..it.end_offset);
            self.staged.expiring_ranges.insert(expiry.stream_id, ranges.collect());
        }
        if let LedgerEntry::Erase(erase) = record
            && !erase.is_closing()
        {
            let affected = self.staged.erasing.entry(erase.stream_id).or_default();
            erase.ranges.iter().for_each(|it| affected.insert(it.first_offset..it.end_offset));
        }
    }

    /// Every batch of a tenant with a quota states what it frees, even if that is nothing, because
    /// a crash may have left the statement of an earlier batch without its records.
    fn push_release(&mut self, tenant_id: u64, bytes: Option<u64>) {
        if let Some(bytes) = bytes.filter(|_| self.catalogue.quota(tenant_id).is_some()) {
            self.push_command(&Command::ChangeQuota {
                tenant_id,
                change: QuotaChange::Release { bytes },
            });
        }
    }

    /// Whether an expiry's stream has gained summary types after its search began.
    fn lacks_summaries(&self, record: &LedgerEntry, searched_at: u64) -> bool {
        let Some(stream_id) = record.expired_stream() else { return false };
        self.staged.summaries.contains_key(&stream_id)
            || self.catalogue.summaries.changed_at(stream_id) > searched_at
    }

    fn is_outdated(&mut self, tenant_id: u64, batch: &RemovalBatch) -> bool {
        let retention = self.retention(tenant_id);
        let time = self.retention_time(tenant_id, &retention);
        // The batch shares the rules that it has followed, so any change has copied them.
        let has_same_rules = Arc::ptr_eq(&retention, &batch.rules);
        self.staged.removing.contains(&tenant_id)
            || self.catalogue.removals.last_of(tenant_id).any > batch.valid_at
            || (batch.released_bytes.is_none() && self.catalogue.quota(tenant_id).is_some())
            || time.now_ns < batch.time_ns
            || self.has_new_owners(tenant_id, batch)
            || batch.records.iter().any(|record| self.lacks_summaries(record, batch.searched_at))
            || (!has_same_rules
                && RuleChanges::new(batch, &retention, &time)
                    .cover_batch(&self.catalogue, tenant_id))
            || batch.unchanged.iter().any(|end| {
                self.stream(end.stream_id).is_none_or(|stream| stream.next_offset != end.offset)
            })
    }
}

fn deleted_stream(record: &LedgerEntry) -> Option<u64> {
    match record {
        LedgerEntry::Delete(deletion) => Some(deletion.stream_id),
        _ => None,
    }
}

//! Repeats an expiry around the events that the restored database protects.
//!
//! The summary, the new unique value or the release of a hold that let them expire may follow the
//! restore's target. They stay if they were certainly not erased; see [`super::later_subjects`].

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Attribute, Error, ErrorCode};
use serde_json::json;

use super::later_changes::LaterChanges;
use super::later_subjects::Fate;
use super::losses::ProtectedLoss;
use crate::blocks::BlockSearch;
use crate::read::ReadPath;
use crate::removal::expire_search::expiry_record;
use crate::removal::expiry_survivors::{STEP_RANGES, StepBudget, end_of, find_survivors};
use crate::removal::removal_path::RemovalPath;
use crate::removal::rules::Rules;
use crate::removal::staying::{find_staying, summary_types};
use crate::removal::survivors::scan_blocks;
use crate::removal::task::Task;
use crate::state::{RetentionTime, Stream, SummaryTypes, ValueHash, column_values};

/// A later expiry that the restore must repeat.
pub(super) struct RepeatedExpiry<'a> {
    pub(super) later: &'a LaterChanges,
    pub(super) stream: Arc<Stream>,
    /// Its position and time in the original log.
    pub(super) position: u64,
    pub(super) timestamp_ns: u64,
    /// The position of the last removal that the restore repeats.
    pub(super) last_position: u64,
    /// Whether an erasure may have had to take its events, other than those in `selected`.
    pub(super) precedes_erasure: bool,
    /// The events that an erasure request waits for, or has selected by offset.
    pub(super) selected: OffsetSet,
    /// The restored events that it has taken.
    pub(super) expiring: OffsetSet,
}

/// What protects a stream's events in the restored database.
struct Protection {
    rules: Rules,
    /// The first offset whose retention period had not elapsed at the expiry.
    kept_from: u64,
    types: SummaryTypes,
}

/// The protected blocks among the expiring ones, apart from those that rightly expire.
#[derive(Default)]
struct ProtectedBlocks {
    staying: OffsetSet,
    lost: OffsetSet,
    /// The subjects that were looked up so far.
    fates: HashMap<ValueHash, Fate>,
}

impl RepeatedExpiry<'_> {
    /// Takes the protected blocks that may stay out of `expiring`, and returns those that may not.
    pub(super) fn spare(&mut self, reads: &ReadPath) -> Result<Option<ProtectedLoss>, Error> {
        let found = match self.find_protected(reads) {
            Err(error) if error.code == ErrorCode::Corruption => self.unexamined(),
            found => found?,
        };
        found.staying.ranges().for_each(|blocks| self.expiring.remove(blocks));
        if found.lost.is_empty() {
            return Ok(None);
        }
        Ok(Some(ProtectedLoss {
            tenant_id: self.stream.identity.tenant_id,
            position: self.position,
            stream: self.stream.identity.name.clone(),
            offsets: found.lost.ranges().collect(),
        }))
    }

    fn find_protected(&self, reads: &ReadPath) -> Result<ProtectedBlocks, Error> {
        let stream = &*self.stream;
        let mut found = ProtectedBlocks::default();
        let Some(first) = self.expiring.ranges().next() else { return Ok(found) };
        let Some(protection) = self.protection(reads)? else { return Ok(found) };
        let mut rest = first.start..end_of(&self.expiring);
        if stream.emptied_below() > stream.first_offset() || stream.awaits_record(rest.clone()) {
            return Ok(self.unexamined());
        }
        // Holds are applied to single events, so that they do not extend to a block's other ones.
        let no_rules = Rules::none(reads.applied.position());
        while !rest.is_empty() {
            let needed = find_staying(reads, &no_rules, stream, &protection.types, rest.clone())?;
            rest.start = needed.window.end;
            for offsets in self.expiring.within(needed.window.clone()) {
                scan_blocks(&reads.loader, stream, offsets, |block, view| {
                    let subjects =
                        column_values(view.attributes(), Attribute::Subject, block.count)?;
                    let is_needed = needed.blocks.contains(block.first_offset);
                    let block = (block.first_offset..block.end_offset(), &subjects[..]);
                    self.add_block(reads, &protection, block, is_needed, &mut found)?;
                    Ok(true)
                })?;
            }
        }
        Ok(found)
    }

    /// For blocks that are damaged, or whose data compaction has deleted. Any may be protected.
    fn unexamined(&self) -> ProtectedBlocks {
        let mut lost = self.expiring.clone();
        self.selected.ranges().for_each(|offsets| lost.remove(offsets));
        ProtectedBlocks { lost, ..ProtectedBlocks::default() }
    }

    /// `None` if nothing can protect an expiring event.
    fn protection(&self, reads: &ReadPath) -> Result<Option<Protection>, Error> {
        let stream = &*self.stream;
        if stream.is_internal() {
            return Ok(None);
        }
        let identity = &stream.identity;
        let retention = reads.applied.catalogue().live(identity.tenant_id)?.retention.clone();
        let kept_from = match retention.keep_for_ns(identity.stream_id, &identity.name) {
            0 => u64::MAX,
            period_ns => {
                let from_ns = self.timestamp_ns.saturating_add(1).saturating_sub(period_ns);
                stream.first_at_or_after(reads.loader.index(), from_ns, stream.head().0)?
            }
        };
        let rules = Rules::new(retention, reads.applied.position(), RetentionTime::default());
        let types = self.summary_types(reads)?;
        let is_protected = rules.holds_on(identity.stream_id).next().is_some()
            || kept_from < end_of(&self.expiring)
            || !types.is_empty()
            || !reads.applied.catalogue().unique_indexes_of(stream).is_empty();
        Ok(is_protected.then_some(Protection { rules, kept_from, types }))
    }

    /// Includes the types that the restore is going to carry over.
    fn summary_types(&self, reads: &ReadPath) -> Result<SummaryTypes, Error> {
        let identity = &self.stream.identity;
        let mut retention =
            (*reads.applied.catalogue().live(identity.tenant_id)?.retention).clone();
        for ((tenant_id, scope), (position, rule)) in &self.later.summary_rules {
            if *tenant_id == identity.tenant_id && !rule.types.is_empty() {
                retention.set_summary_rule(scope.clone(), rule.clone(), *position);
            }
        }
        let mut types = summary_types(reads, &retention, &self.stream);
        if let Some(later) = self.later.summaries.get(&(identity.tenant_id, identity.stream_id)) {
            if types == SummaryTypes::unknown() {
                types = SummaryTypes::default();
            }
            types.add(later);
        }
        Ok(types)
    }

    /// Decides on a block, given its offsets and subjects. `is_needed` says whether a history or a
    /// unique value needs any of its events.
    fn add_block(
        &self,
        reads: &ReadPath,
        protection: &Protection,
        (offsets, subjects): (Range<u64>, &[&[u8]]),
        is_needed: bool,
        found: &mut ProtectedBlocks,
    ) -> Result<(), Error> {
        let is_held = |offset: u64, subject: &[u8]| {
            offset >= protection.kept_from || protection.rules.is_held(&self.stream, subject)
        };
        let events = || offsets.clone().zip(subjects.iter().copied());
        if !is_needed && !events().any(|(offset, subject)| is_held(offset, subject)) {
            return Ok(());
        }
        let mut must_go = false;
        let mut must_stay = false;
        for (offset, subject) in events() {
            if self.stream.was_erased(offset..offset + 1) {
                continue;
            }
            let fate = self.fate(reads, offset, subject, &mut found.fates)?;
            must_go |= fate != Fate::Spared;
            must_stay |= match fate {
                Fate::Erased => false,
                // The original has lost this history too.
                Fate::Ended => is_held(offset, subject),
                Fate::Spared | Fate::Unknown => is_needed || is_held(offset, subject),
            };
        }
        if !must_go {
            found.staying.insert(offsets);
        } else if must_stay {
            found.lost.insert(offsets);
        }
        Ok(())
    }

    /// What has happened to an expiring event's subject. `known` is a cache.
    fn fate(
        &self,
        reads: &ReadPath,
        offset: u64,
        subject: &[u8],
        known: &mut HashMap<ValueHash, Fate>,
    ) -> Result<Fate, Error> {
        let hash = ValueHash::of(subject);
        if self.selected.contains(offset) {
            return Ok(Fate::Erased);
        } else if !self.precedes_erasure {
            return Ok(Fate::Spared);
        } else if let Some(fate) = known.get(&hash) {
            return Ok(*fate);
        }
        let stream_id = self.stream.identity.stream_id;
        let positions = self.position..=self.last_position;
        let subjects = &self.later.subjects;
        // The later events decide on most subjects, which saves a lookup.
        let mut fate = subjects.fate(stream_id, subject, None, positions.clone());
        if matches!(fate, Fate::Ended | Fate::Unknown) && !subject.is_empty() {
            let newest = newest_event(reads, &self.stream, subject)?;
            fate = subjects.fate(stream_id, subject, newest, positions);
        }
        known.insert(hash, fate);
        Ok(fate)
    }

    /// Records the expiry of the remaining events, and returns their number.
    pub(super) async fn commit(mut self, path: &Arc<RemovalPath>) -> Result<u64, Error> {
        let total = self.expiring.count();
        while !self.expiring.is_empty() {
            let step = OffsetSet::from_iter(self.expiring.ranges().take(STEP_RANGES));
            self.expiring.remove(0..end_of(&step));
            let mut task = Task::local(path, self.stream.identity.tenant_id);
            task.begin().await?;
            let reads = &path.reads;
            let found = find_survivors(reads, &self.stream, &step, &mut StepBudget::unlimited())?;
            task.survivors.extend(found.map(Arc::new));
            let record = expiry_record(&reads.loader, &self.stream, &step, end_of(&step))?;
            let audit = json!({
                "event": "removals_reapplied",
                "position": self.position,
                "events": step.count(),
            });
            let recorded = task.record(Vec::from_iter(record), Vec::new(), audit).await?;
            recorded.ok_or_else(|| Error::invalid("the restored database is already in use"))?;
        }
        Ok(total)
    }
}

/// The offset of a subject's newest event. The search passes blocks that are redacted before their
/// records.
fn newest_event(reads: &ReadPath, stream: &Stream, subject: &[u8]) -> Result<Option<u64>, Error> {
    let filter = AttributeFilter::new(&[""; 0], &[subject]);
    let mut search = BlockSearch::new(&filter, stream.first_offset()..stream.head().0).backwards();
    let mut newest = None;
    while newest.is_none() && !search.rest.is_empty() {
        newest = search.step(&reads.loader, stream, |candidate| {
            let mut found = None;
            let offsets = candidate.first_offset..candidate.end_offset();
            scan_blocks(&reads.loader, stream, offsets, |block, view| {
                let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
                if let Some(index) = subjects.iter().rposition(|other| *other == subject) {
                    found = Some(block.first_offset + index as u64);
                }
                Ok(true)
            })?;
            Ok(found)
        })?;
    }
    Ok(newest)
}

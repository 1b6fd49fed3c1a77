//! Repeats an expiry around the events that the restored database still needs.
//!
//! The summary or the new unique value that let them expire may follow the restore's target. They
//! stay if their subjects were certainly not erased; see [`super::later_subjects`].

use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Attribute, Error, ErrorCode};
use serde_json::json;

use super::later_changes::LaterChanges;
use super::later_subjects::Fate;
use crate::read::ReadPath;
use crate::removal::expire_search::expiry_record;
use crate::removal::expiry_survivors::{STEP_RANGES, StepBudget, end_of, find_survivors};
use crate::removal::removal_path::RemovalPath;
use crate::removal::rules::Rules;
use crate::removal::staying::{find_staying, summary_types};
use crate::removal::survivors::scan_blocks;
use crate::removal::task::Task;
use crate::state::{Stream, SummaryTypes, column_values};

/// A later expiry that the restore must repeat.
pub(super) struct RepeatedExpiry<'a> {
    pub(super) later: &'a LaterChanges,
    pub(super) stream: Arc<Stream>,
    /// Its position in the original log.
    pub(super) position: u64,
    /// The position of the last removal that the restore repeats.
    pub(super) last_position: u64,
    /// The restored events that it has taken.
    pub(super) expiring: OffsetSet,
}

impl RepeatedExpiry<'_> {
    /// Takes the blocks that must stay out of `expiring`, and returns whether there are any.
    /// `awaited` has the events that an erasure request waits for.
    pub(super) fn spare(&mut self, reads: &ReadPath, awaited: &OffsetSet) -> Result<bool, Error> {
        let stream = self.stream.clone();
        let Some(first) = self.expiring.ranges().next() else { return Ok(false) };
        let mut rest = first.start..end_of(&self.expiring);
        // Compaction has deleted the data of such blocks already.
        if stream.emptied_below() > stream.first_offset() || stream.awaits_record(rest.clone()) {
            return Ok(false);
        }
        let types = self.summary_types(reads)?;
        let rules = Rules::none(reads.applied.position());
        let before = self.expiring.count();
        while !rest.is_empty() {
            let staying = find_staying(reads, &rules, &stream, &types, rest.clone())?;
            rest.start = staying.window.end;
            let needed = staying.blocks.ranges().flat_map(|blocks| self.expiring.within(blocks));
            for offsets in Vec::from_iter(needed) {
                scan_blocks(&reads.loader, &stream, offsets, |block, view| {
                    let offsets = block.first_offset..block.end_offset();
                    let subjects =
                        column_values(view.attributes(), Attribute::Subject, block.count)?;
                    if awaited.within(offsets.clone()).next().is_none()
                        && self.can_stay(&subjects)?
                    {
                        self.expiring.remove(offsets);
                    }
                    Ok(true)
                })?;
            }
        }
        Ok(self.expiring.count() < before)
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

    /// Whether a block with these subjects stays. Fails if it can neither stay nor go.
    fn can_stay(&self, subjects: &[&[u8]]) -> Result<bool, Error> {
        let identity = &self.stream.identity;
        let RepeatedExpiry { later, position, last_position, .. } = *self;
        // An erased event has no subject.
        let named = subjects.iter().filter(|subject| !subject.is_empty());
        let fate = |subject: &&[u8]| {
            later.subjects.fate(identity.stream_id, subject, position, last_position)
        };
        let fates = Vec::from_iter(named.map(fate));
        if fates.iter().all(|fate| *fate == Fate::Lost) {
            return Ok(false);
        } else if fates.iter().all(|fate| *fate == Fate::Spared) {
            return Ok(true);
        } else if later.accepts_loss {
            return Ok(false);
        }
        let detail = format!(
            "a later erasure makes the restore repeat the expiry at position {position}, but \
             stream {:?} still needs some of those events, and they cannot be told apart from \
             erased ones. Use a position of at least {position}, or --skip-erasures-after",
            identity.name
        );
        Err(Error::new(ErrorCode::Removed, detail))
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

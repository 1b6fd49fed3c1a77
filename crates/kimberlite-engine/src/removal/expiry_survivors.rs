//! Finds the events that an expiry marks: the oldest survivor of each subject that loses events.

use std::collections::HashSet;
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Error, ErrorCode};

use super::survivors::{Survivors, scan_subjects};
use crate::blocks::BlockLoader;
use crate::queue::{ExpirySurvivors, SubjectWatch};
use crate::read::ReadPath;
use crate::state::{ExpiryNote, Stream, ValueHash};

type Subjects = HashSet<Box<[u8]>>;

/// What one step of an expiry may still read. The limits bound its memory, its time and the size of
/// its note, and let a call that times out make progress.
pub(crate) struct StepBudget {
    subjects: usize,
    bytes: usize,
}

impl StepBudget {
    pub(crate) fn of_step() -> StepBudget {
        StepBudget { subjects: 1 << 18, bytes: 1 << 30 }
    }

    pub(crate) fn unlimited() -> StepBudget {
        StepBudget { subjects: usize::MAX, bytes: usize::MAX }
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.subjects == 0 || self.bytes == 0
    }
}

/// Finds the survivors of the events in `expiring`, or of as many of its first blocks as the budget
/// allows. `None` if a block is damaged: that must not keep events beyond their period, so they
/// expire without marks.
pub(crate) fn find_survivors(
    reads: &ReadPath,
    stream: &Stream,
    expiring: Range<u64>,
    budget: &mut StepBudget,
) -> Result<Option<ExpirySurvivors>, Error> {
    match search(reads, stream, expiring, budget) {
        Err(error) if error.code == ErrorCode::Corruption => {
            let stream = stream.identity.stream_id;
            tracing::warn!(stream, %error, "an expiry cannot mark the histories that it shortens");
            Ok(None)
        }
        found => found.map(Some),
    }
}

fn search(
    reads: &ReadPath,
    stream: &Stream,
    expiring: Range<u64>,
    budget: &mut StepBudget,
) -> Result<ExpirySurvivors, Error> {
    let first_offset = expiring.start;
    let (mut subjects, end_offset) = expiring_subjects(&reads.loader, stream, expiring, budget)?;
    let watch = SubjectWatch::start(&reads.applied, stream);
    let stream_id = stream.identity.stream_id;
    let mut note = ExpiryNote { stream_id, first_offset, end_offset, ..ExpiryNote::default() };
    let survivors = Survivors::new(&reads.loader, stream);
    note.survivors.add(survivors.take_oldest(&mut subjects, end_offset..watch.start)?);
    let emptied = subjects.iter().map(|subject| ValueHash::of(subject)).collect();
    Ok(ExpirySurvivors { note, emptied, watch })
}

/// Returns the subjects of the events, and the offset up to which the budget has lasted.
fn expiring_subjects(
    loader: &BlockLoader,
    stream: &Stream,
    expiring: Range<u64>,
    budget: &mut StepBudget,
) -> Result<(Subjects, u64), Error> {
    let mut subjects = Subjects::new();
    let mut end = expiring.end;
    for offsets in may_have_subjects(loader, stream, expiring)?.ranges() {
        scan_subjects(loader, stream, offsets, &[], |block, values| {
            for value in values {
                if !value.is_empty() && !subjects.contains(*value) {
                    subjects.insert(Box::from(*value));
                    budget.subjects = budget.subjects.saturating_sub(1);
                }
            }
            budget.bytes = budget.bytes.saturating_sub(block.len());
            if budget.is_spent() {
                end = block.end_offset();
            }
            !budget.is_spent()
        })?;
        if budget.is_spent() {
            break;
        }
    }
    Ok((subjects, end))
}

/// Omits the events that the index knows to have no subject, if no indexed event has one. A stream
/// without subjects then expires without being read.
fn may_have_subjects(
    loader: &BlockLoader,
    stream: &Stream,
    offsets: Range<u64>,
) -> Result<OffsetSet, Error> {
    let all = OffsetSet::from_iter(std::iter::once(offsets.clone()));
    let mut readable = all.clone();
    stream.erased(offsets).into_iter().for_each(|erased| readable.remove(erased));
    let (count, unlisted) =
        loader.index().count_without_subject(stream.identity.stream_id, &readable)?;
    Ok(if count + unlisted.count() == readable.count() { unlisted } else { all })
}

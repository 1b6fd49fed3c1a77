//! Finds the events that an expiry marks in each subject that loses events: its oldest survivor,
//! and the newest one before the last event that it loses.

use std::collections::{HashMap, HashSet};

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Error, ErrorCode};

use super::survivors::{
    MAX_SEARCHED_SUBJECTS, SCANNED_EVENTS_PER_SUBJECT, Survivors, scan_subjects,
};
use crate::blocks::{BlockLoader, BlockSearch};
use crate::queue::{ExpirySurvivors, SubjectWatch};
use crate::read::ReadPath;
use crate::state::{ExpiryNote, SortedOffsets, Stream, ValueHash};

/// The offset of each subject's last expiring event.
type Subjects = HashMap<Box<[u8]>, u64>;

/// The most expired ranges in one step, which bounds the size of its entry and of its notices.
pub(crate) const STEP_RANGES: usize = 4_096;

/// What one step of an expiry may still read. The limits bound its memory, its time and the size of
/// its note, and let a call that times out make progress.
pub(crate) struct StepBudget {
    subjects: usize,
    bytes: usize,
    pub(crate) ranges: usize,
}

impl StepBudget {
    pub(crate) fn of_step() -> StepBudget {
        StepBudget { subjects: 1 << 18, bytes: 1 << 30, ranges: STEP_RANGES }
    }

    pub(crate) fn unlimited() -> StepBudget {
        StepBudget { subjects: usize::MAX, bytes: usize::MAX, ranges: usize::MAX }
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.subjects == 0 || self.bytes == 0 || self.ranges == 0
    }
}

/// Finds the survivors of the events in `expiring`, or of as many of its first blocks as the budget
/// allows.
///
/// `None` if a block is damaged and no survivor precedes an expiring event. Damage must not keep
/// events beyond their period, so they expire without marks. Other expiries fail instead, because
/// without marks, no earlier summary could be trusted.
pub(crate) fn find_survivors(
    reads: &ReadPath,
    stream: &Stream,
    expiring: &OffsetSet,
    budget: &mut StepBudget,
) -> Result<Option<ExpirySurvivors>, Error> {
    match search(reads, stream, expiring, budget) {
        Err(error)
            if error.code == ErrorCode::Corruption
                && staying_before(stream, expiring, end_of(expiring)).is_empty() =>
        {
            let stream = stream.identity.stream_id;
            tracing::warn!(stream, %error, "an expiry cannot mark the histories that it shortens");
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// The offset after the last one of a set; 0 if it is empty.
pub(crate) fn end_of(offsets: &OffsetSet) -> u64 {
    offsets.last_within(0..u64::MAX).map_or(0, |last| last.end)
}

/// The events before an offset that remain after an expiry.
fn staying_before(stream: &Stream, expiring: &OffsetSet, end: u64) -> OffsetSet {
    let mut staying = stream.retained(stream.emptied_below()..end);
    expiring.ranges().for_each(|range| staying.remove(range));
    staying
}

fn search(
    reads: &ReadPath,
    stream: &Stream,
    expiring: &OffsetSet,
    budget: &mut StepBudget,
) -> Result<ExpirySurvivors, Error> {
    let loader = &reads.loader;
    let first_offset = expiring.ranges().next().map_or(0, |first| first.start);
    let (subjects, end_offset) = expiring_subjects(loader, stream, expiring, budget)?;
    let watch = SubjectWatch::start(&reads.applied, stream);
    let stream_id = stream.identity.stream_id;
    let mut note = ExpiryNote { stream_id, first_offset, end_offset, ..ExpiryNote::default() };
    let staying = staying_before(stream, expiring, end_offset);
    let earlier = find_earlier(loader, stream, &subjects, staying)?;
    note.survivors.add(earlier.values().map(|found| found.oldest));
    let mut interruptions = SortedOffsets::default();
    interruptions.add(earlier.values().filter_map(|found| found.before_loss));
    let others = subjects.into_iter().filter(|(_, last)| !earlier.contains_key(last));
    let mut others = HashSet::from_iter(others.map(|(subject, _)| subject));
    let survivors = Survivors::new(loader, stream);
    note.survivors.add(survivors.take_oldest(&mut others, end_offset..watch.start)?);
    let emptied = others.iter().map(|subject| ValueHash::of(subject)).collect();
    Ok(ExpirySurvivors { note, interruptions, emptied, watch })
}

/// A subject's survivors before the end of an expiry.
struct EarlierSurvivors {
    oldest: u64,
    /// The newest one that precedes an expiring event of the subject.
    before_loss: Option<u64>,
}

/// Returns the survivors among `staying`, by the offset of their subject's last expiring event.
fn find_earlier(
    loader: &BlockLoader,
    stream: &Stream,
    subjects: &Subjects,
    mut staying: OffsetSet,
) -> Result<HashMap<u64, EarlierSurvivors>, Error> {
    if staying.count() > SCANNED_EVENTS_PER_SUBJECT * subjects.len() as u64 {
        staying = candidate_blocks(loader, stream, subjects, &staying)?;
    }
    let mut found = HashMap::new();
    for offsets in staying.ranges() {
        scan_subjects(loader, stream, offsets, &[], |block, values| {
            for (offset, value) in (block.first_offset..).zip(values) {
                let Some(&last_lost) = subjects.get(*value) else { continue };
                let first = EarlierSurvivors { oldest: offset, before_loss: None };
                let survivors = found.entry(last_lost).or_insert(first);
                if offset < last_lost {
                    survivors.before_loss = Some(offset);
                }
            }
            true
        })?;
    }
    Ok(found)
}

/// Those blocks of `staying` in which the index lists any of the subjects.
fn candidate_blocks(
    loader: &BlockLoader,
    stream: &Stream,
    subjects: &Subjects,
    staying: &OffsetSet,
) -> Result<OffsetSet, Error> {
    let span = staying.ranges().next().map_or(0, |first| first.start)..end_of(staying);
    let mut blocks = OffsetSet::default();
    for chunk in Vec::from_iter(subjects.keys()).chunks(MAX_SEARCHED_SUBJECTS) {
        let filter = AttributeFilter::new(&[""; 0], chunk);
        let mut search = BlockSearch::new(&filter, span.clone());
        while !search.rest.is_empty() {
            search.step(loader, stream, |block| {
                if staying.contains(block.first_offset) {
                    blocks.insert(block.first_offset..block.end_offset());
                }
                Ok(None::<()>)
            })?;
        }
    }
    Ok(blocks)
}

/// Returns the subjects of the events, and the offset up to which the budget has lasted.
fn expiring_subjects(
    loader: &BlockLoader,
    stream: &Stream,
    expiring: &OffsetSet,
    budget: &mut StepBudget,
) -> Result<(Subjects, u64), Error> {
    let mut subjects = Subjects::new();
    let mut end = end_of(expiring);
    for offsets in may_have_subjects(loader, stream, expiring)?.ranges() {
        scan_subjects(loader, stream, offsets, &[], |block, values| {
            for (offset, value) in (block.first_offset..).zip(values) {
                if let Some(last) = subjects.get_mut(*value) {
                    *last = offset;
                } else if !value.is_empty() {
                    subjects.insert(Box::from(*value), offset);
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
    offsets: &OffsetSet,
) -> Result<OffsetSet, Error> {
    let mut readable = offsets.clone();
    let erased = offsets.ranges().flat_map(|range| stream.erased(range));
    erased.for_each(|erased| readable.remove(erased));
    let (count, unlisted) =
        loader.index().count_without_subject(stream.identity.stream_id, &readable)?;
    Ok(if count + unlisted.count() == readable.count() { unlisted } else { offsets.clone() })
}

//! Finds the events that an expiry marks in each subject that loses events: its oldest survivor,
//! and the newest one before the last event that it loses.
//!
//! Survivors can be anywhere in the stream, so one search finds those of several steps. Otherwise
//! each step would read all kept events again, and the later ones.

use std::collections::{HashMap, HashSet, VecDeque};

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

type Histories<'a> = HashMap<&'a [u8], History>;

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

/// [`SurvivorPlan::find`] for a step that no other follows.
pub(crate) fn find_survivors(
    reads: &ReadPath,
    stream: &Stream,
    expiring: &OffsetSet,
    budget: &mut StepBudget,
) -> Result<Option<ExpirySurvivors>, Error> {
    SurvivorPlan::default().find(reads, stream, expiring, budget, || Ok(Vec::new()))
}

/// The marks of a stream's next steps, in order. Those of a step assume that the earlier steps have
/// committed. Any other removal restarts the expiry, and so discards the plan.
#[derive(Default)]
pub(super) struct SurvivorPlan(VecDeque<StepMarks>);

impl SurvivorPlan {
    /// Finds the survivors of the events in `expiring`, or of as many of its first blocks as the
    /// budget allows. Unless the plan has this step, it searches, also for the events that
    /// `later_steps` are expected to take.
    ///
    /// `None` if a block is damaged and no survivor precedes an expiring event. Damage must not
    /// keep events beyond their period, so they expire without marks. Other expiries fail instead,
    /// because without marks, no earlier summary could be trusted.
    pub(super) fn find(
        &mut self,
        reads: &ReadPath,
        stream: &Stream,
        expiring: &OffsetSet,
        budget: &mut StepBudget,
        later_steps: impl FnOnce() -> Result<Vec<OffsetSet>, Error>,
    ) -> Result<Option<ExpirySurvivors>, Error> {
        let marks = match self.0.pop_front().filter(|marks| marks.expiring == *expiring) {
            Some(marks) => {
                budget.subjects = budget.subjects.saturating_sub(marks.subjects);
                Ok(marks)
            }
            None => self.search(&reads.loader, stream, expiring, budget, later_steps),
        };
        match marks.and_then(|marks| marks.complete(reads, stream)) {
            Err(error)
                if error.code == ErrorCode::Corruption
                    && staying_before(stream, [expiring], end_of(expiring)).is_empty() =>
            {
                let stream = stream.identity.stream_id;
                tracing::warn!(
                    stream,
                    %error,
                    "an expiry cannot mark the histories that it shortens"
                );
                Ok(None)
            }
            found => found.map(Some),
        }
    }

    /// Returns the marks of the next step, and replaces the plan by those of the later ones.
    fn search(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        expiring: &OffsetSet,
        budget: &mut StepBudget,
        later_steps: impl FnOnce() -> Result<Vec<OffsetSet>, Error>,
    ) -> Result<StepMarks, Error> {
        self.0.clear();
        let next = StepLosses::read(loader, stream, expiring.clone(), budget)?;
        let mut later = Vec::new();
        if next.is_whole() {
            later = unless_damaged(later_steps().and_then(|it| read_later(loader, stream, it)))?;
        }
        if !later.is_empty() {
            let steps = Vec::from_iter(std::iter::once(&next).chain(&later));
            self.0 = unless_damaged(find_marks(loader, stream, &steps))?;
        }
        if self.0.is_empty() {
            self.0 = find_marks(loader, stream, &[&next])?;
        }
        self.0.pop_front().ok_or_else(|| Error::new(ErrorCode::Internal, "a step has no marks"))
    }
}

/// Damage that only later steps would reach must not stop this one.
fn unless_damaged<T: Default>(result: Result<T, Error>) -> Result<T, Error> {
    match result {
        Err(error) if error.code == ErrorCode::Corruption => Ok(T::default()),
        result => result,
    }
}

/// The offset after the last one of a set; 0 if it is empty.
pub(crate) fn end_of(offsets: &OffsetSet) -> u64 {
    offsets.last_within(0..u64::MAX).map_or(0, |last| last.end)
}

/// The events before an offset that remain after these steps.
fn staying_before<'a>(
    stream: &Stream,
    steps: impl IntoIterator<Item = &'a OffsetSet>,
    end: u64,
) -> OffsetSet {
    let mut staying = stream.retained(stream.emptied_below()..end);
    for expiring in steps {
        expiring.ranges().for_each(|range| staying.remove(range));
    }
    staying
}

/// What a step takes from each subject.
struct StepLosses {
    expiring: OffsetSet,
    /// The offset up to which the budget has lasted.
    end_offset: u64,
    /// The offsets of each subject's first and last expiring event.
    subjects: HashMap<Box<[u8]>, (u64, u64)>,
}

impl StepLosses {
    fn read(
        loader: &BlockLoader,
        stream: &Stream,
        expiring: OffsetSet,
        budget: &mut StepBudget,
    ) -> Result<StepLosses, Error> {
        let mut subjects = HashMap::<Box<[u8]>, (u64, u64)>::new();
        let mut end_offset = end_of(&expiring);
        let unknown = may_have_subjects(loader, stream, &expiring)?;
        scan_subjects(loader, stream, unknown.ranges(), &[], |block, values| {
            for (offset, value) in (block.first_offset..).zip(values) {
                if let Some((_, last)) = subjects.get_mut(*value) {
                    *last = offset;
                } else if !value.is_empty() {
                    subjects.insert(Box::from(*value), (offset, offset));
                    budget.subjects = budget.subjects.saturating_sub(1);
                }
            }
            budget.bytes = budget.bytes.saturating_sub(block.len());
            if budget.is_spent() {
                end_offset = block.end_offset();
            }
            !budget.is_spent()
        })?;
        Ok(StepLosses { expiring, end_offset, subjects })
    }

    fn is_whole(&self) -> bool {
        self.end_offset == end_of(&self.expiring)
    }
}

/// Reads as many of these steps as one more budget covers.
fn read_later(
    loader: &BlockLoader,
    stream: &Stream,
    steps: Vec<OffsetSet>,
) -> Result<Vec<StepLosses>, Error> {
    let mut budget = StepBudget::of_step();
    let mut later = Vec::new();
    for expiring in steps {
        let step = StepLosses::read(loader, stream, expiring, &mut budget)?;
        if budget.is_spent() {
            break;
        }
        later.push(step);
    }
    Ok(later)
}

/// The events of a subject up to the end of some steps.
#[derive(Default)]
struct History {
    /// One for each step that takes any of them, in order.
    losses: Vec<Loss>,
    /// The oldest one that none of the steps takes.
    oldest_staying: Option<u64>,
}

struct Loss {
    /// The number of the step, and the first and the last event that it takes.
    step: usize,
    first: u64,
    last: u64,
    /// The newest survivor before `last`.
    interruption: Option<u64>,
}

/// The marks of one step, as far as the stream had grown at the search.
struct StepMarks {
    expiring: OffsetSet,
    /// The number of subjects that lose events.
    subjects: usize,
    end_offset: u64,
    survivors: Vec<u64>,
    interruptions: Vec<u64>,
    /// The subjects that have no survivor before `searched_end`.
    emptied: HashSet<Box<[u8]>>,
    searched_end: u64,
}

impl StepMarks {
    /// Adds the survivors that were appended since the search. The committer adds any later ones.
    fn complete(mut self, reads: &ReadPath, stream: &Stream) -> Result<ExpirySurvivors, Error> {
        let watch = SubjectWatch::start(&reads.applied, stream);
        let appended = self.searched_end..watch.start;
        let revived =
            Survivors::new(&reads.loader, stream).take_oldest(&mut self.emptied, appended)?;
        let mut note = ExpiryNote {
            stream_id: stream.identity.stream_id,
            first_offset: self.expiring.ranges().next().map_or(0, |first| first.start),
            end_offset: self.end_offset,
            survivors: SortedOffsets::default(),
        };
        note.survivors.add(self.survivors.into_iter().chain(revived.into_values()));
        let mut interruptions = SortedOffsets::default();
        interruptions.add(self.interruptions);
        let emptied = self.emptied.iter().map(|subject| ValueHash::of(subject)).collect();
        Ok(ExpirySurvivors { note, interruptions, emptied, watch })
    }
}

/// Returns the marks of each of some consecutive steps. Only a single step may be incomplete.
fn find_marks(
    loader: &BlockLoader,
    stream: &Stream,
    steps: &[&StepLosses],
) -> Result<VecDeque<StepMarks>, Error> {
    debug_assert!(steps.len() == 1 || steps.iter().all(|step| step.is_whole()));
    let end = steps.last().map_or(0, |last| last.end_offset);
    let searched_end = stream.head().0;
    let mut histories = histories_of(steps);
    let staying = staying_before(stream, steps.iter().map(|step| &step.expiring), end);
    add_staying(loader, stream, &mut histories, staying)?;
    let without_staying = histories.iter().filter(|(_, history)| history.oldest_staying.is_none());
    let mut wanted =
        HashSet::from_iter(without_staying.map(|(subject, _)| Box::<[u8]>::from(*subject)));
    let later = Survivors::new(loader, stream).take_oldest(&mut wanted, end..searched_end)?;

    let mut marks = VecDeque::from_iter(steps.iter().map(|step| StepMarks {
        expiring: step.expiring.clone(),
        subjects: step.subjects.len(),
        end_offset: step.end_offset,
        survivors: Vec::new(),
        interruptions: Vec::new(),
        emptied: HashSet::new(),
        searched_end,
    }));
    for (subject, history) in histories {
        let lasting = history.oldest_staying.or_else(|| later.get(subject).copied());
        for (number, loss) in history.losses.iter().enumerate() {
            let step = &mut marks[loss.step];
            step.interruptions.extend(loss.interruption);
            // What a later step takes is still there after this one.
            let next_lost = history.losses.get(number + 1).map(|next| next.first);
            if let Some(oldest) = lasting.into_iter().chain(next_lost).min() {
                step.survivors.push(oldest);
            } else {
                step.emptied.insert(Box::from(subject));
            }
        }
    }
    Ok(marks)
}

fn histories_of<'a>(steps: &[&'a StepLosses]) -> Histories<'a> {
    let mut histories = Histories::new();
    for (step, losses) in steps.iter().copied().enumerate() {
        for (subject, &(first, last)) in &losses.subjects {
            let history = histories.entry(&**subject).or_default();
            // Most subjects lose events in only one step.
            history.losses.reserve_exact(1);
            history.losses.push(Loss { step, first, last, interruption: None });
        }
    }
    histories
}

/// Adds the events among `staying` to the histories of their subjects.
fn add_staying(
    loader: &BlockLoader,
    stream: &Stream,
    histories: &mut Histories<'_>,
    mut staying: OffsetSet,
) -> Result<(), Error> {
    if staying.count() > SCANNED_EVENTS_PER_SUBJECT * histories.len() as u64 {
        staying = candidate_blocks(loader, stream, histories, &staying)?;
    }
    scan_subjects(loader, stream, staying.ranges(), &[], |block, values| {
        for (offset, value) in (block.first_offset..).zip(values) {
            let Some(history) = histories.get_mut(*value) else { continue };
            history.oldest_staying.get_or_insert(offset);
            for loss in history.losses.iter_mut().rev().take_while(|loss| offset < loss.last) {
                loss.interruption = Some(offset);
            }
        }
        true
    })
}

/// Those blocks of `staying` in which the index lists any of the subjects.
fn candidate_blocks(
    loader: &BlockLoader,
    stream: &Stream,
    histories: &Histories<'_>,
    staying: &OffsetSet,
) -> Result<OffsetSet, Error> {
    let span = staying.ranges().next().map_or(0, |first| first.start)..end_of(staying);
    let mut blocks = OffsetSet::default();
    for chunk in Vec::from_iter(histories.keys()).chunks(MAX_SEARCHED_SUBJECTS) {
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

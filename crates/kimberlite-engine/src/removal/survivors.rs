//! Finds the events that an erasure marks, because their subjects lose other events.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_proof::Erase;
use kimberlite_wire::{Attribute, Error};

use crate::blocks::{BlockBatch, BlockLoader, BlockSearch};
use crate::state::{GapMarks, Stream, column_values, parse_block};

/// Follows an erasure through its streams, step by step.
#[derive(Default)]
pub(crate) struct SurvivorSearch {
    /// By subject: the offsets that the current step erases in the current stream, ascending.
    erased: HashMap<Vec<u8>, Vec<u64>>,
    /// Whether the current step erases events whose subjects are unknown.
    is_incomplete: bool,
    /// The stream of `newest`.
    stream_id: u64,
    /// By subject: the event that an earlier step has marked as the newest.
    newest: HashMap<Vec<u8>, u64>,
}

impl SurvivorSearch {
    /// Notes an event that the step erases. Its subject is `None` if that is unknown.
    pub(crate) fn add(&mut self, subject: Option<&[u8]>, offset: u64) {
        match subject {
            None => self.is_incomplete = true,
            Some([]) => {}
            Some(subject) => self.erased.entry(subject.to_vec()).or_default().push(offset),
        }
    }

    /// Marks the newest survivor of each subject in a record, which every load of it reads.
    ///
    /// A restore may drop that event, so it also marks a neighbor of the erased ones: the survivor
    /// before each, or without any, the first one after them. Only an erasure by offset can leave
    /// an earlier event.
    pub(crate) fn marks(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        record: &Erase,
        is_by_offset: bool,
    ) -> Result<GapMarks, Error> {
        let (stream_id, end) = (record.stream_id, stream.head().0);
        if std::mem::replace(&mut self.stream_id, stream_id) != stream_id {
            self.newest.clear();
        }
        let erased = std::mem::take(&mut self.erased);
        let ranges = record.ranges.iter().map(|range| range.first_offset..range.end_offset);
        let survivors = Survivors { loader, stream, erasing: ranges.collect() };
        self.newest.retain(|_, offset| !survivors.erasing.contains(*offset));
        let subjects = erased.keys().map(Vec::as_slice).filter(|it| !self.newest.contains_key(*it));
        let mut offsets = OffsetSet::default();
        for (subject, offset) in survivors.find(&Vec::from_iter(subjects), 0..end, true)? {
            offsets.insert(offset..offset + 1);
            self.newest.insert(subject.to_vec(), offset);
        }
        for (subject, taken) in &erased {
            let Some(&newest) = self.newest.get(subject) else { continue };
            let starts = [0].into_iter().chain(taken.iter().map(|offset| offset + 1));
            let mut has_earlier = false;
            for (start, offset) in starts.zip(taken).filter(|_| is_by_offset) {
                for (_, found) in survivors.find(&[subject], start..*offset, true)? {
                    offsets.insert(found..found + 1);
                    has_earlier |= start == 0;
                }
            }
            if !has_earlier {
                for (_, found) in survivors.find(&[subject], taken[0]..newest, false)? {
                    offsets.insert(found..found + 1);
                }
            }
        }
        let searched_end = if std::mem::take(&mut self.is_incomplete) { 0 } else { end };
        Ok(GapMarks { stream_id, offsets, searched_end })
    }
}

/// Adds the newest event of each marked subject, for a restore that has dropped the later ones.
pub(crate) fn mark_newest(
    loader: &BlockLoader,
    stream: &Stream,
    marks: &mut OffsetSet,
) -> Result<(), Error> {
    let (first, end) = (stream.first_offset().max(stream.emptied_below()), stream.head().0);
    let (mut subjects, mut next) = (HashSet::new(), first);
    while let Some(marked) = marks.within(next..end).next() {
        let blocks = loader.find_blocks(stream, &mut None, marked.start..marked.start + 1, 1)?;
        let Some(block) = blocks.first() else { break };
        let events = subjects_of(loader, stream, block)?.into_iter();
        subjects.extend(events.filter(|(offset, _)| marks.contains(*offset)).map(|event| event.1));
        next = block.end_offset();
    }
    let subjects = Vec::from_iter(subjects.iter().map(Vec::as_slice).filter(|it| !it.is_empty()));
    let survivors = Survivors { loader, stream, erasing: OffsetSet::default() };
    survivors.find(&subjects, 0..end, true)?.values().for_each(|at| marks.insert(*at..at + 1));
    Ok(())
}

/// The offsets and subjects of a block. In a restore, it may be redacted before its record.
fn subjects_of(
    loader: &BlockLoader,
    stream: &Stream,
    block: &BlockLocation,
) -> Result<Vec<(u64, Vec<u8>)>, Error> {
    let batch = BlockBatch::read(loader, &[*block])?;
    let visible = batch.stored(loader, stream, (0, block))?.tombstone(&[])?;
    let values =
        column_values(parse_block(&visible)?.attributes(), Attribute::Subject, block.count)?;
    Ok((block.first_offset..).zip(values.into_iter().map(<[u8]>::to_vec)).collect())
}

/// The events of a stream that remain after a step.
struct Survivors<'a> {
    loader: &'a BlockLoader,
    stream: &'a Stream,
    erasing: OffsetSet,
}

impl Survivors<'_> {
    /// Returns the oldest or newest offset in a range for each of the subjects that has one.
    fn find<'s>(
        &self,
        subjects: &[&'s [u8]],
        offsets: Range<u64>,
        wants_newest: bool,
    ) -> Result<HashMap<&'s [u8], u64>, Error> {
        let Survivors { loader, stream, erasing } = self;
        let offsets =
            offsets.start.max(stream.first_offset()).max(stream.emptied_below())..offsets.end;
        let is_left = |offset| !erasing.contains(offset) && !stream.was_erased(offset..offset + 1);
        let mut missing = HashSet::<&'s [u8]>::from_iter(subjects.iter().copied());
        let (filter, mut found) = (AttributeFilter::new(&[""; 0], subjects), HashMap::new());
        let search = BlockSearch::new(&filter, offsets.clone());
        let mut search = if wants_newest { search.backwards() } else { search };
        while !missing.is_empty() && !search.rest.is_empty() {
            search.step(loader, stream, |block| {
                let all = block.first_offset..block.end_offset();
                if !erasing.covers(all.clone()) && !stream.was_erased(all.clone()) {
                    let mut events = subjects_of(loader, stream, block)?;
                    if wants_newest {
                        events.reverse();
                    }
                    for (offset, value) in &events {
                        let (offset, value) = (*offset, value.as_slice());
                        if missing.contains(value) && offsets.contains(&offset) && is_left(offset) {
                            found.extend(missing.take(value).map(|subject| (subject, offset)));
                        }
                    }
                }
                Ok(missing.is_empty().then_some(()))
            })?;
        }
        Ok(found)
    }
}

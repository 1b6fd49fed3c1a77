//! Finds the events that a removal marks, because their subjects lose other events.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_proof::Erase;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{Attribute, Error};

use crate::blocks::{BlockBatch, BlockLoader, BlockSearch, RetainedBlocks};
use crate::state::{GapMarks, Stream, column_values, parse_block};

/// One search of the index looks for at most so many subjects, because each of its steps looks up
/// all of them.
pub(super) const MAX_SEARCHED_SUBJECTS: usize = 1_024;
/// A scan of the stream is cheaper than the index while it finds a subject in so many events, and
/// in so many bytes.
pub(super) const SCANNED_EVENTS_PER_SUBJECT: u64 = 64;
const SCANNED_BYTES_PER_SUBJECT: usize = 64 << 10;
/// How much a scan reads at once.
const SCAN_BYTES: usize = 1 << 20;
/// A search looks up its remaining subjects again after so many blocks that had none of them.
const MAX_FUTILE_BLOCKS: usize = 32;

/// Follows an erasure through its streams, step by step.
#[derive(Default)]
pub(crate) struct SurvivorSearch {
    /// By subject: the offsets that the current step erases in the current stream, ascending.
    erased: HashMap<Vec<u8>, Vec<u64>>,
    /// Whether the current step erases events whose subjects are unknown.
    is_incomplete: bool,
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
        let erased = std::mem::take(&mut self.erased);
        let ranges = record.ranges.iter().map(|range| range.first_offset..range.end_offset);
        let survivors = Survivors { erasing: ranges.collect(), ..Survivors::new(loader, stream) };
        let subjects = Vec::from_iter(erased.keys().map(Vec::as_slice));
        let mut offsets = OffsetSet::default();
        // Every step marks the newest event again, so that it changes the subject's version.
        for (subject, newest) in survivors.find(&subjects, 0..end, true)? {
            offsets.insert(newest..newest + 1);
            let taken = &erased[subject];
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
        let events = subjects_of(loader, stream, block, &[])?.into_iter();
        subjects.extend(events.filter(|(offset, _)| marks.contains(*offset)).map(|event| event.1));
        next = block.end_offset();
    }
    let subjects = Vec::from_iter(subjects.iter().map(Vec::as_slice).filter(|it| !it.is_empty()));
    let survivors = Survivors::new(loader, stream);
    survivors.find(&subjects, 0..end, true)?.values().for_each(|at| marks.insert(*at..at + 1));
    Ok(())
}

/// The subjects of a block's events. With any types, the events of other types have none.
fn subjects_in<'a>(view: &BlockView<'a>, types: &[String]) -> Result<Vec<&'a [u8]>, Error> {
    let column = |attribute| column_values(view.attributes(), attribute, view.header.count);
    let mut subjects = column(Attribute::Subject)?;
    if !types.is_empty() {
        for (subject, event_type) in subjects.iter_mut().zip(column(Attribute::Type)?) {
            if !has_type(types, event_type) {
                *subject = &[];
            }
        }
    }
    Ok(subjects)
}

pub(super) fn has_type(types: &[String], event_type: &[u8]) -> bool {
    types.iter().any(|name| name.as_bytes() == event_type)
}

/// The offsets and subjects of a block. In a restore, it may be redacted before its record.
fn subjects_of(
    loader: &BlockLoader,
    stream: &Stream,
    block: &BlockLocation,
    types: &[String],
) -> Result<Vec<(u64, Vec<u8>)>, Error> {
    let batch = BlockBatch::read(loader, &[*block])?;
    let visible = batch.stored(loader, stream, (0, block))?.tombstone(&[])?;
    let values = subjects_in(&parse_block(&visible)?, types)?;
    Ok((block.first_offset..).zip(values.into_iter().map(<[u8]>::to_vec)).collect())
}

/// Like [`scan_ranges`], with each block's subjects. Erased events have none.
pub(super) fn scan_subjects(
    loader: &BlockLoader,
    stream: &Stream,
    ranges: impl Iterator<Item = Range<u64>>,
    types: &[String],
    mut visit: impl FnMut(&BlockLocation, &[&[u8]]) -> bool,
) -> Result<(), Error> {
    scan_ranges(loader, stream, ranges, |block, view| Ok(visit(block, &subjects_in(view, types)?)))
}

/// Passes each retained block that has any of these offsets to `visit` as readers get it, until
/// that returns `false`.
pub(crate) fn scan_blocks(
    loader: &BlockLoader,
    stream: &Stream,
    offsets: Range<u64>,
    visit: impl FnMut(&BlockLocation, &BlockView<'_>) -> Result<bool, Error>,
) -> Result<(), Error> {
    scan_ranges(loader, stream, std::iter::once(offsets), visit)
}

/// The same for ascending ranges of offsets.
fn scan_ranges(
    loader: &BlockLoader,
    stream: &Stream,
    ranges: impl Iterator<Item = Range<u64>>,
    mut visit: impl FnMut(&BlockLocation, &BlockView<'_>) -> Result<bool, Error>,
) -> Result<(), Error> {
    let mut retained = RetainedBlocks::new(loader, stream, ranges);
    loop {
        let blocks = retained.next_batch(SCAN_BYTES)?;
        if blocks.is_empty() {
            return Ok(());
        }
        let batch = BlockBatch::read(loader, &blocks)?;
        let mut at = 0;
        for block in &blocks {
            let stored = batch.stored(loader, stream, (at, block))?;
            at += block.len();
            let erased = stream.erased(block.first_offset..block.end_offset());
            let tombstone;
            let view = match stored.original() {
                Some(view) if erased.is_empty() => view,
                _ => {
                    tombstone = stored.tombstone(&erased)?;
                    parse_block(&tombstone)?
                }
            };
            if !visit(block, &view)? {
                return Ok(());
            }
        }
    }
}

/// The events of a stream that remain after a step.
pub(super) struct Survivors<'a> {
    loader: &'a BlockLoader,
    stream: &'a Stream,
    erasing: OffsetSet,
    /// If there are any, only events of these types count.
    types: &'a [String],
}

impl<'a> Survivors<'a> {
    pub(super) fn new(loader: &'a BlockLoader, stream: &'a Stream) -> Survivors<'a> {
        Survivors { loader, stream, erasing: OffsetSet::default(), types: &[] }
    }

    pub(super) fn of_types(self, types: &'a [String]) -> Survivors<'a> {
        Survivors { types, ..self }
    }

    /// Returns the oldest offset in a range of each subject that has one, and leaves the other
    /// subjects in the set. The range begins with a block.
    pub(super) fn take_oldest(
        &self,
        subjects: &mut HashSet<Box<[u8]>>,
        mut offsets: Range<u64>,
    ) -> Result<HashMap<Box<[u8]>, u64>, Error> {
        debug_assert!(self.erasing.is_empty());
        let mut found = HashMap::new();
        if subjects.len() > MAX_SEARCHED_SUBJECTS {
            // The allowance starts at an eighth of what all subjects would earn.
            let credit = subjects.len() / 8;
            let start = offsets.start;
            let mut bytes = 0;
            scan_subjects(
                self.loader,
                self.stream,
                std::iter::once(offsets.clone()),
                self.types,
                |block, values| {
                    for (offset, value) in (block.first_offset..).zip(values) {
                        if let Some(subject) = subjects.take(*value) {
                            found.insert(subject, offset);
                        }
                    }
                    offsets.start = block.end_offset();
                    bytes += block.len();
                    let earned = credit + found.len();
                    !subjects.is_empty()
                        && offsets.start - start < SCANNED_EVENTS_PER_SUBJECT * earned as u64
                        && bytes < SCANNED_BYTES_PER_SUBJECT.saturating_mul(earned)
                },
            )?;
        }
        if offsets.is_empty() {
            return Ok(found);
        }
        let rest = Vec::from_iter(std::mem::take(subjects));
        for chunk in rest.chunks(MAX_SEARCHED_SUBJECTS) {
            let wanted = Vec::from_iter(chunk.iter().map(|subject| &**subject));
            let oldest = self.find(&wanted, offsets.clone(), false)?;
            found.extend(oldest.iter().map(|(subject, offset)| (Box::from(*subject), *offset)));
            subjects.extend(chunk.iter().filter(|it| !oldest.contains_key(&***it)).cloned());
        }
        Ok(found)
    }

    /// Returns the oldest or newest offset in a range for each of the subjects that has one.
    fn find<'s>(
        &self,
        subjects: &[&'s [u8]],
        offsets: Range<u64>,
        wants_newest: bool,
    ) -> Result<HashMap<&'s [u8], u64>, Error> {
        let Survivors { loader, stream, erasing, types } = self;
        let offsets =
            offsets.start.max(stream.first_offset()).max(stream.emptied_below())..offsets.end;
        let is_left = |offset| !erasing.contains(offset) && !stream.was_erased(offset..offset + 1);
        let mut missing = HashSet::<&'s [u8]>::from_iter(subjects.iter().copied());
        let mut found = HashMap::new();
        let mut rest = offsets.clone();
        while !missing.is_empty() && !rest.is_empty() {
            // A subject that was found may have many more blocks, which the filter must not pass.
            let filter = AttributeFilter::new(types, &Vec::from_iter(missing.iter().copied()));
            let search = BlockSearch::new(&filter, rest);
            let mut search = if wants_newest { search.backwards() } else { search };
            let wanted = missing.len();
            let mut futile_blocks = 0;
            search.step(loader, stream, |block| {
                let all = block.first_offset..block.end_offset();
                let before = missing.len();
                if !erasing.covers(all.clone()) && !stream.was_erased(all.clone()) {
                    let mut events = subjects_of(loader, stream, block, types)?;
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
                futile_blocks += usize::from(missing.len() == before);
                let is_outdated = missing.len() < wanted && futile_blocks >= MAX_FUTILE_BLOCKS;
                Ok((missing.is_empty() || is_outdated).then_some(()))
            })?;
            rest = search.rest;
        }
        Ok(found)
    }
}

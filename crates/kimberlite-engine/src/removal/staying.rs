//! Finds the due events of a stream that must stay: those of held subjects, those that an aggregate
//! still needs, and those that own a unique value.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::{Attribute, Error, KeptEvents};

use super::expiry_survivors::STEP_RANGES;
use super::rules::Rules;
use super::survivors::{Survivors, has_type, scan_blocks};
use crate::blocks::{BlockLoader, BlockSearch};
use crate::queue::LapsingOwners;
use crate::read::ReadPath;
use crate::state::{Command, Retention, Stream, SummaryTypes, column_values};
use crate::unique::DueOwners;

/// The limits of one search for summaries, which bound its memory and its time.
const WINDOW_EVENTS: usize = 1 << 20;
const WINDOW_SUBJECTS: usize = 1 << 18;
const WINDOW_BYTES: usize = 1 << 30;

/// With a new subject in each range, this many steps fill a search for survivors.
const MAX_FORECAST_STEPS: usize = 64;

/// Stands for the subject of an erased event, which nothing protects.
const ERASED: u32 = u32::MAX;

#[derive(Clone, Copy)]
enum Reason {
    Hold,
    Summary,
    UniqueValue,
}

/// The events that stay among some due ones.
#[derive(Default)]
pub(crate) struct Staying {
    /// The offsets that were examined.
    pub(crate) window: Range<u64>,
    /// The offsets of the blocks that have a protected event.
    pub(crate) blocks: OffsetSet,
    /// By [`Reason`]: the events that no earlier reason protects.
    events: [OffsetSet; 3],
    /// `None` without a unique index.
    owners: Option<DueOwners>,
}

impl Staying {
    fn keep(&mut self, reason: Reason, block: Range<u64>, offset: u64) {
        self.blocks.insert(block);
        if !self.events.iter().any(|events| events.contains(offset)) {
            self.events[reason as usize].insert(offset..offset + 1);
        }
    }

    /// Adds the events that stay among these offsets.
    pub(super) fn count(&self, offsets: Range<u64>, kept: &mut KeptEvents) {
        let count = |set: &OffsetSet| -> u64 {
            set.within(offsets.clone()).map(|range| range.end - range.start).sum()
        };
        let [held, needed, owning] = self.events.each_ref().map(count);
        kept.hold += held;
        kept.summary += needed;
        kept.unique_value += owning;
        kept.shared_block += count(&self.blocks) - held - needed - owning;
    }

    /// Keeps the owning events that a step, which takes a part of the window, must leave. Returns
    /// whether it has found more of them.
    fn keep_owners(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        step: &Range<u64>,
    ) -> Result<bool, Error> {
        let Some(owners) = &self.owners else { return Ok(false) };
        let outlived = owners.outlived(step, &self.blocks);
        let mut page = None;
        for &offset in &outlived {
            let block = loader.block_near(stream, &mut page, offset)?;
            self.keep(Reason::UniqueValue, block.first_offset..block.end_offset(), offset);
        }
        Ok(!outlived.is_empty())
    }

    /// The subjects that lose a unique value in a step, if there are any.
    pub(super) fn lapsing_owners(&self, step: &Range<u64>) -> Option<Arc<LapsingOwners>> {
        self.owners.as_ref()?.lapsing(step, &self.blocks)
    }

    /// The notes that keep the expiry of these events from reviving unique values.
    pub(super) fn released_values(&self, stream: &Stream, expiring: &OffsetSet) -> Vec<Command> {
        self.owners.as_ref().map_or_else(Vec::new, |it| it.released_values(stream, expiring))
    }

    /// Returns the end of a step that expires at most so many ranges of the window, and keeps the
    /// owning events that it must leave.
    pub(super) fn next_step(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        start: u64,
        max_ranges: usize,
    ) -> Result<u64, Error> {
        let mut end = self.step_end(stream, start, max_ranges);
        while self.keep_owners(loader, stream, &(start..end))? {
            end = self.step_end(stream, start, max_ranges).min(end);
        }
        Ok(end)
    }

    /// The events that each of the next steps from an offset is going to expire, unless its budget
    /// ends it early.
    pub(super) fn forecast(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        start: u64,
    ) -> Result<Vec<OffsetSet>, Error> {
        // The owning events that a step must leave depend on where it really ends.
        let blocks = self.blocks.clone();
        let events = self.events.clone();
        let steps = self.take_steps(loader, stream, start);
        self.blocks = blocks;
        self.events = events;
        steps
    }

    fn take_steps(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        mut start: u64,
    ) -> Result<Vec<OffsetSet>, Error> {
        let mut steps = Vec::new();
        while start < self.window.end && steps.len() < MAX_FORECAST_STEPS {
            let end = self.next_step(loader, stream, start, STEP_RANGES)?;
            let expiring = self.expiring(stream, start..end);
            // A step that expires nothing needs no marks.
            if !expiring.is_empty() {
                steps.push(expiring);
            }
            start = end;
        }
        Ok(steps)
    }

    fn step_end(&self, stream: &Stream, start: u64, max_ranges: usize) -> u64 {
        let mut rest = start..self.window.end;
        let mut ranges = 0;
        while !rest.is_empty() {
            let mut unprotected = self.blocks.take_outside(&mut rest, false);
            loop {
                let range = stream.first_retained(unprotected.clone());
                if range.is_empty() {
                    break;
                } else if ranges == max_ranges {
                    return range.start;
                }
                ranges += 1;
                unprotected.start = range.end;
            }
        }
        self.window.end
    }

    /// The due events of a step that expire.
    pub(crate) fn expiring(&self, stream: &Stream, step: Range<u64>) -> OffsetSet {
        let mut expiring = stream.retained(step.clone());
        self.blocks.within(step).for_each(|block| expiring.remove(block));
        expiring
    }
}

/// Examines the first of these due blocks, or all of them. `types` protect the stream's histories.
pub(crate) fn find_staying(
    reads: &ReadPath,
    rules: &Rules,
    stream: &Stream,
    types: &SummaryTypes,
    due: Range<u64>,
) -> Result<Staying, Error> {
    let mut staying = find_protected(reads, rules, stream, types, due)?;
    let window = staying.window.clone();
    staying.owners = DueOwners::find(reads, stream, &staying.expiring(stream, window.clone()))?;
    // A block that stays can keep other subjects alive, and so more blocks.
    while staying.keep_owners(&reads.loader, stream, &window)? {}
    Ok(staying)
}

/// Like [`find_staying`], regardless of unique values.
pub(super) fn find_protected(
    reads: &ReadPath,
    rules: &Rules,
    stream: &Stream,
    types: &SummaryTypes,
    due: Range<u64>,
) -> Result<Staying, Error> {
    let loader = &reads.loader;
    let mut staying = Staying { window: due.clone(), ..Staying::default() };
    if rules.is_held(stream, b"") {
        staying.blocks = stream.retained(due);
        staying.events[Reason::Hold as usize] = staying.blocks.clone();
        return Ok(staying);
    }
    let mut histories = None;
    if !types.is_empty() {
        let found = histories.insert(DueHistories::read(loader, stream, types, due)?);
        staying.window.end = found.blocks.last().map_or(staying.window.end, |last| last.end);
    }
    keep_held(loader, rules, stream, &mut staying)?;
    if let Some(histories) = histories {
        histories.keep_needed(loader, stream, types, &mut staying)?;
    }
    Ok(staying)
}

fn keep_held(
    loader: &BlockLoader,
    rules: &Rules,
    stream: &Stream,
    staying: &mut Staying,
) -> Result<(), Error> {
    let window = staying.window.clone();
    for held in rules.holds_on(stream.identity.stream_id) {
        let search = BlockSearch::new(held.filter_for(&window), window.clone());
        search.visit_all(loader, stream, |view| {
            let block = view.header.first_offset..view.end_offset();
            let subjects = column_values(view.attributes(), Attribute::Subject, view.header.count)?;
            for (offset, subject) in block.clone().zip(subjects) {
                if rules.is_held(stream, subject) {
                    staying.keep(Reason::Hold, block.clone(), offset);
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// The subjects of a window's events.
#[derive(Default)]
struct DueHistories {
    blocks: Vec<Range<u64>>,
    /// For each event of those blocks, the number of its subject.
    events: Vec<u32>,
    /// The empty subject has a number too.
    numbers: HashMap<Box<[u8]>, u32>,
    /// By number: the offset of the subject's newest summary in the window; 0 without one.
    needed_from: Vec<u64>,
}

impl DueHistories {
    fn read(
        loader: &BlockLoader,
        stream: &Stream,
        types: &SummaryTypes,
        due: Range<u64>,
    ) -> Result<DueHistories, Error> {
        let mut found = DueHistories::default();
        let mut bytes = 0;
        scan_blocks(loader, stream, due, |block, view| {
            let column = |attribute| column_values(view.attributes(), attribute, block.count);
            let events = column(Attribute::Subject)?.into_iter().zip(column(Attribute::Type)?);
            for (offset, (subject, event_type)) in (block.first_offset..).zip(events) {
                if event_type == ERASED_TYPE.as_bytes() && stream.was_erased(offset..offset + 1) {
                    found.events.push(ERASED);
                    continue;
                }
                let number = found.number_of(subject);
                if has_type(&types.of_subject, event_type) {
                    found.needed_from[number as usize] = offset;
                }
                found.events.push(number);
            }
            found.blocks.push(block.first_offset..block.end_offset());
            bytes += block.len();
            Ok(found.events.len() < WINDOW_EVENTS
                && found.numbers.len() < WINDOW_SUBJECTS
                && bytes < WINDOW_BYTES)
        })?;
        Ok(found)
    }

    fn number_of(&mut self, subject: &[u8]) -> u32 {
        if let Some(number) = self.numbers.get(subject) {
            return *number;
        }
        let number = self.needed_from.len() as u32;
        self.numbers.insert(subject.into(), number);
        self.needed_from.push(0);
        number
    }

    /// Keeps the newest summary of each history and the events after it, or else all of its events.
    fn keep_needed(
        mut self,
        loader: &BlockLoader,
        stream: &Stream,
        types: &SummaryTypes,
        staying: &mut Staying,
    ) -> Result<(), Error> {
        let window = staying.window.clone();
        match types.of_subject.is_empty() {
            true => self.needed_from.fill(u64::MAX),
            false => self.add_later_summaries(loader, stream, &types.of_subject, &window)?,
        }
        let stream_needs_from = match types.of_stream.is_empty() {
            true => u64::MAX,
            false => newest_summary(loader, stream, &types.of_stream, window.start)?,
        };
        let mut numbers = self.events.iter();
        for block in &self.blocks {
            for (offset, number) in block.clone().zip(&mut numbers) {
                if *number != ERASED
                    && offset >= self.needed_from[*number as usize].min(stream_needs_from)
                {
                    staying.keep(Reason::Summary, block.clone(), offset);
                }
            }
        }
        Ok(())
    }

    /// A summary after the window replaces all of its subject's events in it.
    fn add_later_summaries(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        types: &[String],
        window: &Range<u64>,
    ) -> Result<(), Error> {
        let subjects = self.numbers.keys().filter(|subject| !subject.is_empty());
        let mut without_later = HashSet::from_iter(subjects.cloned());
        let summaries = Survivors::new(loader, stream).of_types(types);
        summaries.take_oldest(&mut without_later, window.end..stream.head().0)?;
        for (subject, number) in &self.numbers {
            let needed_from = &mut self.needed_from[*number as usize];
            if subject.is_empty() {
                // These events may belong to an aggregate of the whole stream.
                *needed_from = newest_summary(loader, stream, types, window.start)?;
            } else if !without_later.contains(subject) {
                *needed_from = u64::MAX;
            }
        }
        Ok(())
    }
}

/// The offset of the stream's newest event that has one of these types, if that is at or after
/// `start`; otherwise 0.
fn newest_summary(
    loader: &BlockLoader,
    stream: &Stream,
    types: &[String],
    start: u64,
) -> Result<u64, Error> {
    let filter = AttributeFilter::new(types, &[""; 0]);
    let search = BlockSearch::new(&filter, start..stream.head().0).backwards();
    let newest = search.find(loader, stream, |block, view| {
        let found = column_values(view.attributes(), Attribute::Type, block.count)?;
        let index = found.iter().rposition(|event_type| has_type(types, event_type));
        Ok(index.map(|index| block.first_offset + index as u64))
    })?;
    Ok(newest.unwrap_or(0))
}

/// The summary types that protect a stream's histories under these policies.
pub(crate) fn summary_types(
    reads: &ReadPath,
    retention: &Retention,
    stream: &Stream,
) -> SummaryTypes {
    if stream.is_internal() {
        return SummaryTypes::default();
    }
    let identity = &stream.identity;
    let catalogue = reads.applied.catalogue();
    let rule = retention.summary_rule_of(identity.stream_id, &identity.name);
    let registered = catalogue.summaries.of(identity.stream_id).cloned();
    let types = registered.unwrap_or_default().under(&rule);
    // Migrated events can be due before any command has registered its types. A dormant aggregate
    // would then lose its whole history, and load as empty.
    let is_migrated = catalogue.migration_end().is_some_and(|end| identity.created_at < end);
    if is_migrated && types.is_empty() && !rule.expires {
        return SummaryTypes::unknown();
    }
    types
}

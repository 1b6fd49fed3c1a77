//! Checks that a read returns a whole history, and that the part before it is unchanged.

use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::{Attribute, Error, ErrorCode, ErrorReason, Tags, tag};

use super::read_path::ReadPath;
use crate::blocks::BlockSearch;
use crate::state::{Stream, column_values};

/// Up to this many marks are looked up one by one, instead of searching all of a subject's events.
const FEW_MARKS: usize = 16;

/// What the fields `whole_history` and `history_position` demand of a read.
pub(super) struct HistoryCheck {
    from_offset: u64,
    /// The position at which the read has started.
    position: u64,
    must_be_whole: bool,
    /// The position at which the caller has read the events before `from_offset`.
    earlier_position: Option<u64>,
}

impl HistoryCheck {
    pub(super) fn of(tags: &Tags, from_offset: u64, position: u64) -> Option<HistoryCheck> {
        let must_be_whole = tags.or_default(tag::WHOLE_HISTORY);
        let earlier_position = tags.get(tag::HISTORY_POSITION).filter(|_| from_offset > 0);
        (must_be_whole || earlier_position.is_some()).then_some(HistoryCheck {
            from_offset,
            position,
            must_be_whole,
            earlier_position,
        })
    }

    /// Fails unless the events before an offset are whole, for a backward read.
    pub(super) fn run_backwards(
        reads: &ReadPath,
        stream: &Stream,
        subjects: &[String],
        end_offset: u64,
    ) -> Result<(), Error> {
        let has_gap = match subjects {
            [] => stream.has_removed(0..end_offset),
            _ => has_mark(reads, stream, subjects, 0)?,
        };
        if has_gap { Err(gap(stream)) } else { Ok(()) }
    }

    /// A read of subjects must call this after it has loaded its blocks, because it omits the
    /// events that are erased meanwhile. `first_sent` is the offset of its first event.
    pub(super) fn run(
        &self,
        reads: &ReadPath,
        stream: &Stream,
        subjects: &[String],
        first_sent: Option<u64>,
    ) -> Result<(), Error> {
        if let Some(position) = self.earlier_position
            && has_changed(reads, stream, subjects, self.from_offset - 1, position)?
        {
            return Err(changed(stream, position));
        }
        if !stream.has_removals() {
            return Ok(());
        }
        let is_affected = |first| may_affect(stream, first, self.position);
        if !subjects.is_empty() && first_sent.is_some_and(is_affected) {
            return Err(changed(stream, self.position));
        }
        if !self.must_be_whole {
            return Ok(());
        }
        let has_gap = match subjects {
            [] => self.follows_erased(reads, stream)?,
            _ => has_mark(reads, stream, subjects, self.from_offset)?,
        };
        if has_gap { Err(gap(stream)) } else { Ok(()) }
    }

    /// Whether an earlier event was erased while the read's first event existed.
    fn follows_erased(&self, reads: &ReadPath, stream: &Stream) -> Result<bool, Error> {
        let erasure = |last| stream.removed()?.gaps.erasure_up_to(last, 0);
        match self.from_offset.checked_sub(1).and_then(erasure) {
            Some(position) => Ok(stream.end_at(reads.loader.index(), position)? > self.from_offset),
            None => Ok(false),
        }
    }
}

fn may_affect(stream: &Stream, offset: u64, position: u64) -> bool {
    stream.removed().is_some_and(|removed| removed.may_affect_subject(offset, position))
}

/// Whether a removal after a position may have taken any of the events up to `last`.
fn has_changed(
    reads: &ReadPath,
    stream: &Stream,
    subjects: &[String],
    last: u64,
    position: u64,
) -> Result<bool, Error> {
    if stream.identity.created_at > position {
        return Ok(true);
    }
    let Some(removed) = stream.removed() else { return Ok(false) };
    if removed.gaps.expired_at > position {
        return Ok(true);
    } else if subjects.is_empty() || !removed.gaps.has_erasure_after(position) {
        return Ok(removed.gaps.erasure_up_to(last, position).is_some());
    }
    drop(removed);
    // The erasure has marked the subject's newest event, which may be later than `last`.
    Ok(may_affect(stream, last, position) || has_mark(reads, stream, subjects, last)?)
}

/// Whether any of the subjects has an event at or after an offset that an erasure has marked.
pub(crate) fn has_mark(
    reads: &ReadPath,
    stream: &Stream,
    subjects: &[String],
    from_offset: u64,
) -> Result<bool, Error> {
    let first_marks = |offsets| stream.removed()?.gaps.marks.within(offsets).next();
    has_any_mark(reads, stream, subjects, from_offset, &first_marks)
}

/// The same for the marks of which `first_marks` returns the first consecutive ones in a range.
pub(super) fn has_any_mark(
    reads: &ReadPath,
    stream: &Stream,
    subjects: &[String],
    from_offset: u64,
    first_marks: &dyn Fn(Range<u64>) -> Option<Range<u64>>,
) -> Result<bool, Error> {
    let next_mark = |offsets| first_marks(offsets).map(|marks| marks.start);
    let first = first_marks(from_offset..u64::MAX);
    let all = std::iter::successors(first, |last| first_marks(last.end..u64::MAX));
    let mut ranges = Vec::from_iter(all.take(FEW_MARKS + 1));
    if ranges.is_empty() {
        return Ok(false);
    } else if ranges.len() > FEW_MARKS {
        ranges.truncate(1);
        ranges[0].end = stream.head().0;
    }
    let (filter, loader) = (AttributeFilter::new(&[""; 0], subjects), &reads.cached_loader);
    let mut is_found = false;
    for range in ranges {
        let mut search = BlockSearch::new(&filter, range);
        while !is_found && next_mark(search.rest.clone()).is_some() {
            search.step(loader, stream, |block| {
                if next_mark(block.first_offset.max(from_offset)..block.end_offset()).is_some() {
                    loader.visit(stream, &[*block], |view| {
                        let values =
                            column_values(view.attributes(), Attribute::Subject, block.count)?;
                        is_found = (block.first_offset..).zip(values).any(|(offset, value)| {
                            subjects.iter().any(|subject| subject.as_bytes() == value)
                                && offset >= from_offset
                                && next_mark(offset..offset + 1).is_some()
                        });
                        Ok(())
                    })?;
                }
                Ok(is_found.then_some(()))
            })?;
        }
    }
    Ok(is_found)
}

fn changed(stream: &Stream, position: u64) -> Error {
    let detail = format!(
        "events of stream {:?} may have been removed after position {position}; discard what was \
         read and read it again",
        stream.identity.name
    );
    Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::HistoryChanged)
}

fn gap(stream: &Stream) -> Error {
    let name = &stream.identity.name;
    let detail = format!("an event of this history in stream {name:?} was erased");
    Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::EventErased)
}

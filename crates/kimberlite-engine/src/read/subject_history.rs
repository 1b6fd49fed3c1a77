//! Answers what a load needs to know about one subject's history, beyond its events.

use std::ops::Range;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::{Attribute, Error};

use super::history_check::has_any_mark;
use super::read_path::ReadPath;
use crate::blocks::BlockSearch;
use crate::state::{Stream, column_values};

pub(crate) use super::history_check::has_mark as has_erasure_mark;

/// What expiry has taken from a subject that has retained events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expired {
    Nothing,
    Some,
    /// The subject had events at an expiry that set no marks.
    Unknown,
}

/// What has expired before a subject's oldest retained event, which is at `oldest`.
pub(crate) fn expired_before(
    reads: &ReadPath,
    stream: &Stream,
    oldest: u64,
) -> Result<Expired, Error> {
    let unmarked_at = match stream.removed() {
        None => return Ok(Expired::Nothing),
        Some(removed) if removed.gaps.expiry.contains(oldest) => return Ok(Expired::Some),
        Some(removed) => removed.gaps.expiry.unmarked_at,
    };
    if unmarked_at > 0 && oldest < stream.end_at(reads.loader.index(), unmarked_at)? {
        return Ok(Expired::Unknown);
    }
    Ok(Expired::Nothing)
}

/// Whether a subject may have lost an event to expiry after its retained one at `offset`.
pub(crate) fn is_interrupted(
    reads: &ReadPath,
    stream: &Stream,
    subjects: &[String],
    offset: u64,
) -> Result<bool, Error> {
    if stream.first_expired(offset..u64::MAX).is_none() {
        return Ok(false);
    }
    let unmarked_at = stream.removed().map_or(0, |it| it.gaps.interruptions.unmarked_at);
    if unmarked_at > 0 && offset < stream.end_at(reads.loader.index(), unmarked_at)? {
        return Ok(true);
    }
    let first_mark = |offsets| {
        let mark = stream.removed()?.gaps.interruptions.first_within(offsets)?;
        Some(mark..mark + 1)
    };
    has_any_mark(reads, stream, subjects, offset, &first_mark)
}

/// Whether the marks show that the expired ranges from an offset on had no event of a subject. A
/// subject that has lost all of its events and returned has no mark, so unless the reader wants
/// only its current history, it needs an event at or before the offset.
pub(crate) fn is_spared_from(
    reads: &ReadPath,
    stream: &Stream,
    subject: &String,
    offset: u64,
    is_history: bool,
) -> Result<bool, Error> {
    let Some(oldest) = oldest_event(reads, stream, subject.as_bytes())? else { return Ok(false) };
    if oldest > offset {
        return Ok(is_history && expired_before(reads, stream, oldest)? == Expired::Nothing);
    }
    Ok(!is_interrupted(reads, stream, std::slice::from_ref(subject), oldest)?)
}

/// Whether an erasure may have affected the subject of this event without marking it.
pub(crate) fn may_lack_erasure_mark(stream: &Stream, offset: u64) -> bool {
    stream.removed().is_some_and(|removed| removed.gaps.may_lack_mark(offset, 0))
}

/// A number that changes whenever a subject loses events to expiry and keeps others. Its oldest
/// retained event is at `oldest`.
pub(crate) fn expiry_stamp_of(
    reads: &ReadPath,
    stream: &Stream,
    oldest: u64,
) -> Result<u64, Error> {
    match expired_before(reads, stream, oldest)? {
        Expired::Nothing => Ok(0),
        Expired::Some | Expired::Unknown => Ok(oldest + 1),
    }
}

/// The offset of a subject's oldest retained event.
pub(crate) fn oldest_event(
    reads: &ReadPath,
    stream: &Stream,
    subject: &[u8],
) -> Result<Option<u64>, Error> {
    let filter = AttributeFilter::new(&[""; 0], &[subject]);
    let wanted = [(Attribute::Subject, subject)];
    Ok(find_oldest(reads, stream, &filter, &wanted, 0..u64::MAX)?.map(|(offset, _)| offset))
}

/// The oldest retained event among these offsets that has an id and, if one is given, a subject.
/// Returns its offset and its block.
pub(crate) fn find_event_id(
    reads: &ReadPath,
    stream: &Stream,
    id: &[u8],
    subject: Option<&[u8]>,
    offsets: Range<u64>,
) -> Result<Option<(u64, BlockLocation)>, Error> {
    let mut wanted = vec![(Attribute::EventId, id)];
    wanted.extend(subject.map(|subject| (Attribute::Subject, subject)));
    find_oldest(reads, stream, &AttributeFilter::for_event_ids(&[id]), &wanted, offsets)
}

fn find_oldest(
    reads: &ReadPath,
    stream: &Stream,
    filter: &AttributeFilter,
    wanted: &[(Attribute, &[u8])],
    offsets: Range<u64>,
) -> Result<Option<(u64, BlockLocation)>, Error> {
    let offsets = offsets.start.max(stream.first_offset())..offsets.end.min(stream.head().0);
    BlockSearch::new(filter, offsets.clone()).find(&reads.cached_loader, stream, |block, view| {
        let mut matches = Vec::from_iter(block.first_offset..block.end_offset());
        matches.retain(|offset| offsets.contains(offset));
        for (attribute, value) in wanted {
            let values = column_values(view.attributes(), *attribute, block.count)?;
            matches.retain(|offset| values[(offset - block.first_offset) as usize] == *value);
        }
        Ok(matches.first().map(|offset| (*offset, *block)))
    })
}

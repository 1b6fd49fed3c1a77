//! Interrupted calls that have no filing, because an earlier release made them.
//!
//! Their subjects are unknown. A new call finishes one only if it provably selects all that the
//! other has left. Otherwise, an operator must repeat the call and settle the request.

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Attribute, Error};

use crate::read::ReadPath;
use crate::removal::part::Part;
use crate::state::{CallProgress, ErasureCall, Selection, column_values, parse_block};

/// The ids of the interrupted calls that a part finishes.
pub(super) fn continued_calls(
    reads: &ReadPath,
    unfinished: &[ErasureCall],
    Part { filing, subjects, .. }: &Part,
) -> Result<Vec<u64>, Error> {
    let mut ids = Vec::new();
    for call in unfinished.iter().filter(|call| filing.selection.covers(&call.selection)) {
        let is_continued = match call.progress {
            // The lower half of an id is the token of a resent call.
            _ if subjects.is_empty() || call.id as u32 == filing.id as u32 => true,
            CallProgress::At { stream_id, offset } => {
                has_subject(reads, stream_id, offset, subjects)?
            }
            progress => progress == CallProgress::Searched,
        };
        ids.extend(is_continued.then_some(call.id));
    }
    Ok(ids)
}

/// A call of which only ledger records are known.
pub(super) fn unknown_call(id: u64) -> ErasureCall {
    let selection =
        Selection { has_subject: true, offsets: OffsetSet::all(), ..Default::default() };
    ErasureCall { id, selection, progress: CallProgress::Started }
}

/// A removed event has no subject.
fn has_subject(
    reads: &ReadPath,
    stream_id: u64,
    offset: u64,
    subjects: &[String],
) -> Result<bool, Error> {
    let (stream, offsets) =
        (reads.applied.catalogue().stream(stream_id).cloned(), offset..offset + 1);
    let Some(stream) = stream.filter(|stream| !stream.has_removed(offsets.clone())) else {
        return Ok(false);
    };
    let blocks = reads.loader.find_blocks(&stream, &mut None, offsets, 0)?;
    let Some(&block) = blocks.first() else { return Ok(false) };
    let bytes = reads.loader.load_checked(&stream, &[block])?;
    let stored = column_values(parse_block(&bytes)?.attributes(), Attribute::Subject, block.count)?;
    let stored = stored.get((offset - block.first_offset) as usize);
    Ok(subjects.iter().any(|subject| stored == Some(&subject.as_bytes())))
}

//! Decides which interrupted calls a new call continues.
//!
//! Nothing that could confirm a guessed subject is stored. A call therefore
//! takes over another only if it repeats it, or provably selects everything that the other has left.
//! All other interrupted calls keep their request open until an operator settles them.

use kimberlite_wire::{Attribute, Error};

use crate::read::ReadPath;
use crate::state::{CallProgress, ErasureCall, ErasureNote, column_values, parse_block};

const TOKEN_BITS: u64 = u32::MAX as u64;

/// One half of an id recognizes the same arguments within this process. The other is the client's
/// token, which recognizes a resent call after a restart or on another member.
pub(super) fn call_id(arguments_hash: u64, token: Option<u32>) -> u64 {
    token.map_or(arguments_hash, |token| arguments_hash & !TOKEN_BITS | u64::from(token))
}

fn is_repeat(call: &ErasureCall, other: &ErasureCall) -> bool {
    [TOKEN_BITS, !TOKEN_BITS].iter().any(|half| call.id & half == other.id & half)
}

/// Moves the calls that a new one continues from `unfinished` to its first note.
pub(super) fn take_over(
    reads: &ReadPath,
    unfinished: &mut Vec<ErasureCall>,
    note: &mut ErasureNote,
    subject: &str,
) -> Result<(), Error> {
    for other in unfinished.iter().filter(|other| note.call.selection.covers(&other.selection)) {
        if let CallProgress::At { stream_id, offset } = other.progress
            && !subject.is_empty()
            && has_subject(reads, stream_id, offset, subject)?
        {
            // The evidence must survive another interruption.
            note.call.progress = other.progress;
            note.replaced.push(other.id);
        } else if subject.is_empty()
            || other.progress == CallProgress::Searched
            || is_repeat(&note.call, other)
        {
            note.replaced.push(other.id);
        }
    }
    unfinished.retain(|other| other.id != note.call.id && !note.replaced.contains(&other.id));
    Ok(())
}

/// A removed event has no subject.
fn has_subject(
    reads: &ReadPath,
    stream_id: u64,
    offset: u64,
    subject: &str,
) -> Result<bool, Error> {
    let (stream, offsets) =
        (reads.applied.catalogue().stream(stream_id).cloned(), offset..offset + 1);
    let Some(stream) = stream.filter(|stream| !stream.has_removed(offsets.clone())) else {
        return Ok(false);
    };
    let blocks = reads.loader.find_blocks(&stream, &mut None, offsets, 0)?;
    let Some(&block) = blocks.first() else { return Ok(false) };
    let bytes = reads.loader.load_checked(&stream, &[block])?;
    let subjects =
        column_values(parse_block(&bytes)?.attributes(), Attribute::Subject, block.count)?;
    Ok(subjects.get((offset - block.first_offset) as usize) == Some(&subject.as_bytes()))
}

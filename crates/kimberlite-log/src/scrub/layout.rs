//! Reconstructs the frames of a damaged range.
//!
//! Footers, checkpoints and memory refer to blocks by position, so an entry with blocks must return
//! to its original position. The space between two such entries holds only other entries and
//! frames. Its size gives the number of frames; their exact order does not matter.

use std::ops::Range;

use crate::format::segment::{FRAME_BYTES, GroupFrame, SegmentHeader};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// The entry's original position.
    At(u64),
    /// Nothing refers to the entry's position.
    Free,
    /// Something may refer to it, but the footer that recorded it is lost.
    Unknown,
}

#[derive(Debug)]
pub(super) struct PlacedEntry {
    /// The encoded entry, with padding.
    pub bytes: Vec<u8>,
    pub placement: Placement,
}

/// Encodes frames that fill `bytes` exactly. `None` if the entries do not fit, or if the position
/// of a block is uncertain.
pub(super) fn encode_frames(
    header: &SegmentHeader,
    bytes: Range<u64>,
    first_index: u64,
    entries: &[PlacedEntry],
) -> Option<Vec<u8>> {
    let frames = count_frames(&bytes, entries)?;
    let mut out = Vec::with_capacity((bytes.end - bytes.start) as usize);
    for (number, count) in frames.iter().enumerate() {
        for remaining in (0..*count).rev() {
            // Only the frame directly before an entry has content.
            let content = (number..entries.len())
                .take_while(|next| remaining == 0 && (*next == number || frames[*next] == 0));
            let length: usize = content.map(|next| entries[next].bytes.len()).sum();
            let frame = GroupFrame {
                segment: header.segment,
                durable_upto: bytes.start + out.len() as u64,
                committed: first_index + number as u64 - 1,
                length: length.try_into().ok()?,
                salt: header.identity.salt,
            };
            out.extend_from_slice(&frame.encode());
        }
        out.extend_from_slice(entries.get(number).map_or(&[][..], |entry| &entry.bytes));
    }
    Some(out)
}

/// The number of frames directly before each entry, and after the last one.
fn count_frames(bytes: &Range<u64>, entries: &[PlacedEntry]) -> Option<Vec<u64>> {
    let mut frames = vec![0; entries.len() + 1];
    frames[0] = u64::from(!entries.is_empty());
    let (mut position, mut run_start) = (bytes.start + frames[0] * FRAME_BYTES, 0);
    for number in 0..=entries.len() {
        let entry = entries.get(number);
        if let Placement::At(target) = entry.map_or(Placement::At(bytes.end), |e| e.placement) {
            let slack = target.checked_sub(position).filter(|n| n.is_multiple_of(FRAME_BYTES))?;
            let mut spare = slack / FRAME_BYTES;
            let run = &entries[run_start..number];
            if spare > 0 && run.iter().any(|entry| entry.placement == Placement::Unknown) {
                return None;
            }
            // A member's entries need one frame each. They follow those of an adopted single node,
            // which may share frames.
            for later in (run_start.max(1)..entries.len().min(number + 1)).rev() {
                frames[later] = spare.min(1);
                spare -= frames[later];
            }
            frames[number] += spare;
            (position, run_start) = (target, number + 1);
        }
        position += entry.map_or(0, |entry| entry.bytes.len() as u64);
    }
    Some(frames)
}

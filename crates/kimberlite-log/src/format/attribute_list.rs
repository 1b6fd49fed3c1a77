//! The attribute list in footers of earlier releases: where each type, subject and time of each
//! stream occurs. It is only read, until [runs](super::run) have replaced it.
//!
//! It is a sorted list of postings, each a key and a number. At level 0 the number counts the
//! stream's blocks in the segment; above, it counts the sixteen footers of the level below. The
//! list follows the pages, so that they have the same positions with and without it.
//!
//! ```text
//! pages of 2,048 postings, each two varints: the difference from the key before, and the number
//!     or, after the same key, its difference
//! directory: pages 4; for each page: first_posting 8, len 4, crc 4
//! ```

use std::ops::Range;

use kimberlite_wire::varint::take_varint;

use super::bytes::{u32_at, u64_at};

const POSTINGS_PER_PAGE: usize = 2048;
const PAGE_COUNT_BYTES: usize = 4;
const PAGE_REF_BYTES: usize = 16;

/// A key in the upper half and a number in the lower one, so that postings sort by both.
pub(crate) type Posting = u64;

/// Marks the number of a time's posting. Lookups of a type or a subject end below it.
pub(crate) const TIME_FLAG: u32 = 1 << 31;

pub(crate) fn posting(key: u32, number: u32) -> Posting {
    u64::from(key) << 32 | u64::from(number)
}

pub(crate) fn key_of(posting: Posting) -> u32 {
    (posting >> 32) as u32
}

/// The numbers of those sorted postings that are in a range.
pub(crate) fn numbers_in(
    postings: &[Posting],
    wanted: Range<Posting>,
) -> impl Iterator<Item = u32> {
    let rest = &postings[postings.partition_point(|posting| *posting < wanted.start)..];
    rest.iter().map_while(move |next| (*next < wanted.end).then_some(*next as u32))
}

/// What a footer knows about the types and subjects of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamAttributes {
    /// The footer has no list, so any block may have any value.
    Unknown,
    /// No event has a listed attribute.
    Absent,
    /// The list lacks some of them.
    Unlisted,
    /// The list has them all.
    Listed(ListRef),
}

/// Refers to the directory of a footer's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ListRef {
    pub at: u64,
    pub crc: u32,
}

/// Refers to a page of postings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PostingPageRef {
    pub first: Posting,
    pub at: u64,
    pub len: u32,
    pub crc: u32,
}

impl StreamAttributes {
    /// From the position of the directory and its checksum. Positions within the root mean the
    /// other cases.
    pub(super) fn decode(at: u32, crc: u32) -> StreamAttributes {
        match at {
            0 => StreamAttributes::Unknown,
            1 => StreamAttributes::Absent,
            2 => StreamAttributes::Unlisted,
            _ => StreamAttributes::Listed(ListRef { at: u64::from(at), crc }),
        }
    }

    pub(crate) fn list(self) -> Option<ListRef> {
        if let StreamAttributes::Listed(list) = self { Some(list) } else { None }
    }
}

/// The length of the directory that begins with these bytes.
pub(crate) fn directory_len(start: [u8; PAGE_COUNT_BYTES]) -> u64 {
    PAGE_COUNT_BYTES as u64 + u64::from(u32::from_le_bytes(start)) * PAGE_REF_BYTES as u64
}

/// Decodes the directory at a position; `None` if its pages do not fit before it.
pub(crate) fn decode_directory(bytes: &[u8], mut at: u64) -> Option<Vec<PostingPageRef>> {
    let mut pages = Vec::with_capacity(bytes.len() / PAGE_REF_BYTES);
    for page in bytes.get(PAGE_COUNT_BYTES..)?.rchunks_exact(PAGE_REF_BYTES) {
        let (first, len, crc) = (u64_at(page, 0), u32_at(page, 8), u32_at(page, 12));
        at = at.checked_sub(u64::from(len))?;
        pages.push(PostingPageRef { first, at, len, crc });
    }
    pages.reverse();
    Some(pages)
}

/// Decodes a page; `None` if the bytes are not one.
pub(crate) fn decode_postings(mut bytes: &[u8]) -> Option<Vec<Posting>> {
    let mut postings = Vec::with_capacity(POSTINGS_PER_PAGE.min(bytes.len() / 2));
    while !bytes.is_empty() {
        let previous = postings.last().copied().unwrap_or(0);
        let key_step = u32::try_from(take_varint(&mut bytes)?).ok()?;
        let step = u32::try_from(take_varint(&mut bytes)?).ok()?;
        let base = if key_step == 0 { previous as u32 } else { 0 };
        postings.push(posting(key_of(previous).checked_add(key_step)?, base.checked_add(step)?));
    }
    Some(postings)
}

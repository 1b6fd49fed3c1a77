//! The postings of the attribute lists that are kept in memory for segments without a run. Each
//! has the key of a type, subject or time, and the number of a block, event or stream.

use std::ops::Range;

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

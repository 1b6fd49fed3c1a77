//! The pages of a [run](super::run). Numbers are varints.
//!
//! ```text
//! page     its copies, if any posting has one; and then its keys
//! copies   three zeroes; a length, and the length of each posting's copy or 0; a length, and one
//!          zstd frame with the copies
//! key      the difference in major; minor, or its difference after the same major; the length of
//!          the rest; for a stream's key, the bytes of its events in the run's earlier pages; and
//!          the postings
//! posting  the difference in the segment, and then either a block location or the gap and length
//!          of a range
//! ```

use std::ops::Range;

use kimberlite_wire::varint::{put_varint, take_varint};

use super::block_location::{BlockLocation, LocationCoder};
use super::packed::compressed::Decompressor;
use super::run_key::{KeyKind, RunKey, RunPlace};

/// No key begins with these bytes, because none lacks postings.
const COPIES_MARK: [u8; 3] = [0; 3];
/// More than the copies of any page take.
const MAX_COPIES_BYTES: usize = 64 << 10;

/// A posting with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunPosting {
    pub key: RunKey,
    pub location: BlockLocation,
    /// Where its [copy](crate::event_copies) is among those of its page; empty without one.
    pub copy: Range<usize>,
}

impl RunPosting {
    pub(crate) fn place(&self) -> RunPlace {
        (self.key, self.location.first_offset)
    }
}

/// What precedes the keys of a page with copies.
pub(super) fn put_copies(lengths: &[u8], frame: &[u8], out: &mut Vec<u8>) {
    out.extend(COPIES_MARK);
    for bytes in [lengths, frame] {
        put_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}

/// The lengths of a page's copies, their frame, and its keys. A malformed page is empty.
fn sections(page: &[u8]) -> [&[u8]; 3] {
    let Some(mut rest) = page.strip_prefix(&COPIES_MARK) else { return [&[], &[], page] };
    let mut take = || {
        let len = usize::try_from(take_varint(&mut rest)?).ok()?;
        rest.split_off(..len)
    };
    take().zip(take()).map_or([&[]; 3], |(lengths, frame)| [lengths, frame, rest])
}

/// Where each posting's copy is among those of its page. It continues with empty ranges.
fn copy_ranges(mut lengths: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::repeat_with(move || {
        let start = end;
        end += take_varint(&mut lengths).map_or(0, |len| usize::from(len as u16));
        start..end
    })
}

/// [`copy_ranges`] for a whole page.
pub(crate) fn copy_ranges_of(page: &[u8]) -> impl Iterator<Item = Range<usize>> {
    copy_ranges(sections(page)[0])
}

/// All postings of a page.
pub(crate) fn postings_of_page(page: &[u8]) -> impl Iterator<Item = RunPosting> {
    let keys = keys_in(page, RunKey::default());
    let postings = keys.flat_map(|postings| std::iter::repeat(postings.key).zip(postings));
    let all = postings.zip(copy_ranges_of(page));
    all.map(|((key, location), copy)| RunPosting { key, location, copy })
}

/// The copies of a page; `None` if they are malformed.
pub(crate) fn decompress_copies(page: &[u8], zstd: &mut Decompressor) -> Option<Vec<u8>> {
    let [lengths, frame, _] = sections(page);
    match copy_ranges(lengths).nth(lengths.len())?.end {
        0 if frame.is_empty() => Some(Vec::new()),
        len @ ..=MAX_COPIES_BYTES => zstd.decode_frame(frame, len),
        _ => None,
    }
}

/// The postings of one key in one page. A range is returned as a location that has only a segment,
/// a first offset and a count.
#[derive(Clone, Debug)]
pub(crate) struct Postings<'a> {
    pub key: RunKey,
    /// For a stream's key: the total length of its events in the run's earlier pages.
    pub data_bytes_before: u64,
    bytes: &'a [u8],
    coder: PostingCoder,
}

impl Iterator for Postings<'_> {
    type Item = BlockLocation;

    #[inline]
    fn next(&mut self) -> Option<BlockLocation> {
        let coder = &mut self.coder;
        coder.enter(coder.segment.wrapping_add(take_varint(&mut self.bytes)? as u32));
        if self.key.has_locations() {
            return coder.previous.take(coder.segment, &mut self.bytes);
        }
        let first_offset = coder.previous.next_offset.wrapping_add(take_varint(&mut self.bytes)?);
        let (segment, count) = (coder.segment, take_varint(&mut self.bytes)? as u32);
        coder.previous.next_offset = first_offset.wrapping_add(count.into());
        let (timestamp_ns, index, start, body_len) = Default::default();
        Some(BlockLocation { first_offset, timestamp_ns, index, segment, start, body_len, count })
    }
}

/// The keys of a page from `from` on, with their postings.
pub(crate) fn keys_in(page: &[u8], from: RunKey) -> impl Iterator<Item = Postings<'_>> {
    let ([_, _, mut page], mut key) = (sections(page), RunKey::default());
    std::iter::from_fn(move || {
        loop {
            let (step, minor) = (take_varint(&mut page)?, take_varint(&mut page)?);
            let minor = if step == 0 { key.minor.wrapping_add(minor) } else { minor };
            key = RunKey { major: key.major.wrapping_add(step), minor };
            let len = usize::try_from(take_varint(&mut page)?).ok()?;
            let mut bytes = page.split_off(..len)?;
            if key >= from {
                let is_stream = key.is(KeyKind::Stream);
                let data_bytes_before = if is_stream { take_varint(&mut bytes)? } else { 0 };
                return Some(Postings { key, data_bytes_before, bytes, coder: Default::default() });
            }
        }
    })
}

/// The values from which the next posting's differences count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PostingCoder {
    segment: u32,
    pub(super) previous: LocationCoder,
}

impl PostingCoder {
    #[inline]
    fn enter(&mut self, segment: u32) {
        if std::mem::replace(&mut self.segment, segment) != segment {
            self.previous.start = 0;
        }
    }

    pub(super) fn put(&mut self, key: RunKey, posting: &BlockLocation, out: &mut Vec<u8>) {
        put_varint(posting.segment.wrapping_sub(self.segment).into(), out);
        self.enter(posting.segment);
        if key.has_locations() {
            return self.previous.put(posting, out);
        }
        put_varint(posting.first_offset.wrapping_sub(self.previous.next_offset), out);
        put_varint(posting.count.into(), out);
        self.previous.next_offset = posting.first_offset.wrapping_add(posting.count.into());
    }
}

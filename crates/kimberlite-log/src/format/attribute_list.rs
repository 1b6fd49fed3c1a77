//! The attribute list of a footer: where each type, subject and time of each stream occurs.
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

use kimberlite_wire::varint::{put_varint, take_varint};

use super::bytes::{u32_at, u64_at};

const POSTINGS_PER_PAGE: usize = 2048;
const POSTINGS_PER_MARK: usize = 64;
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

/// What a footer knows about the types and subjects of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamAttributes {
    /// The footer's writer made no lists, so any block may have any value.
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
    /// The position of the directory and its checksum. Positions within the root mean the other
    /// cases.
    pub(super) fn encode(self) -> [u32; 2] {
        match self {
            StreamAttributes::Unknown => [0, 0],
            StreamAttributes::Absent => [1, 0],
            StreamAttributes::Unlisted => [2, 0],
            StreamAttributes::Listed(list) => match u32::try_from(list.at) {
                Ok(at) => [at, list.crc],
                Err(_) => StreamAttributes::Unlisted.encode(),
            },
        }
    }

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

/// Appends a list to the pages of a footer.
pub(crate) struct ListWriter<'a> {
    out: &'a mut Vec<u8>,
    directory: Vec<u8>,
    page_at: usize,
    in_page: usize,
    last: Option<Posting>,
}

impl ListWriter<'_> {
    pub(crate) fn new(out: &mut Vec<u8>) -> ListWriter<'_> {
        let (directory, page_at) = (vec![0; PAGE_COUNT_BYTES], out.len());
        ListWriter { out, directory, page_at, in_page: 0, last: None }
    }

    /// The length of the footer's pages so far, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.out.len()
    }

    /// Adds a posting that is not below the one before; a repetition is dropped.
    pub(crate) fn push(&mut self, posting: Posting) {
        let before = match self.last.replace(posting) {
            Some(last) if last == posting => return,
            Some(last) if self.in_page > 0 => last,
            _ => {
                self.directory.extend_from_slice(&posting.to_le_bytes());
                0
            }
        };
        let key_step = key_of(posting) - key_of(before);
        let number = if key_step == 0 { posting - before } else { u64::from(posting as u32) };
        put_varint(u64::from(key_step), self.out);
        put_varint(number, self.out);
        self.in_page += 1;
        if self.in_page == POSTINGS_PER_PAGE {
            self.finish_page();
        }
    }

    fn finish_page(&mut self) {
        let page = &self.out[self.page_at..];
        self.directory.extend_from_slice(&(page.len() as u32).to_le_bytes());
        self.directory.extend_from_slice(&crc32c::crc32c(page).to_le_bytes());
        (self.page_at, self.in_page) = (self.out.len(), 0);
    }

    /// Appends the directory, whose position counts from the first page of the footer. Without
    /// postings there is no list.
    pub(crate) fn finish(mut self) -> Option<ListRef> {
        self.last?;
        if self.in_page > 0 {
            self.finish_page();
        }
        let pages = (self.directory.len() / PAGE_REF_BYTES) as u32;
        self.directory[..PAGE_COUNT_BYTES].copy_from_slice(&pages.to_le_bytes());
        let at = self.out.len() as u64;
        self.out.extend_from_slice(&self.directory);
        Some(ListRef { at, crc: crc32c::crc32c(&self.directory) })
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

/// Takes the two varints of a posting. The length of the first is unpredictable, so the common
/// case of up to four bytes, followed by a small number with or without the flag, does not
/// branch on it.
#[inline(always)]
fn take_steps(bytes: &mut &[u8]) -> Option<(u32, u32)> {
    if let Some(word) = bytes.first_chunk().map(|word| u64::from_le_bytes(*word))
        && let bits @ ..=32 = (!word & 0x8080_8080).trailing_zeros() + 1
        && let is_time = (word >> bits) & 0xff_ffff_ff80 == 0x08_8080_8080
        && is_time | ((word >> bits) & 0x80 == 0)
    {
        let first = (word & ((1 << bits) - 1)) as u32;
        let group = |number: u32| (first >> number) & (0x7f << (7 * number));
        *bytes = &bytes[bits as usize / 8 + 1 + 4 * usize::from(is_time)..];
        let step = ((word >> bits) as u32 & 0x7f) | (TIME_FLAG * u32::from(is_time));
        return Some((group(0) | group(1) | group(2) | group(3), step));
    }
    let key_step = u32::try_from(take_varint(bytes)?).ok()?;
    Some((key_step, u32::try_from(take_varint(bytes)?).ok()?))
}

/// Decodes a page; `None` if the bytes are not one.
pub(crate) fn decode_postings(bytes: &[u8]) -> Option<Vec<Posting>> {
    let mut postings = Vec::with_capacity(POSTINGS_PER_PAGE.min(bytes.len() / 2));
    visit_postings(bytes, |posting| postings.push(posting))?;
    Some(postings)
}

/// Like [`decode_postings`], without collecting them.
#[inline]
pub(crate) fn visit_postings(mut bytes: &[u8], mut visit: impl FnMut(Posting)) -> Option<()> {
    let mut last = 0;
    while !bytes.is_empty() {
        last = take_posting(&mut bytes, last)?;
        visit(last);
    }
    Some(())
}

#[inline(always)]
fn take_posting(bytes: &mut &[u8], previous: Posting) -> Option<Posting> {
    let (key_step, step) = take_steps(bytes)?;
    let base = if key_step == 0 { previous as u32 } else { 0 };
    Some(posting(key_of(previous).checked_add(key_step)?, base.checked_add(step)?))
}

/// A valid page that is searched in its encoded form, which takes half the memory.
#[derive(Debug)]
pub(crate) struct PostingPage {
    encoded: Vec<u8>,
    /// Positions at which decoding can start, each with the posting before it.
    marks: Vec<(Posting, usize)>,
}

impl PostingPage {
    pub(crate) fn new(encoded: Vec<u8>) -> Option<PostingPage> {
        let (mut rest, mut last, mut count) = (&encoded[..], 0, 0);
        let mut marks = Vec::with_capacity(POSTINGS_PER_PAGE / POSTINGS_PER_MARK);
        while !rest.is_empty() {
            if count % POSTINGS_PER_MARK == 0 {
                marks.push((last, encoded.len() - rest.len()));
            }
            (last, count) = (take_posting(&mut rest, last)?, count + 1);
        }
        Some(PostingPage { encoded, marks })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.encoded.len() + self.marks.capacity() * size_of::<(Posting, usize)>()
    }

    /// Adds the numbers of the postings in a range to `found`.
    pub(crate) fn find(&self, wanted: &Range<Posting>, found: &mut Vec<u32>) {
        let after = self.marks.partition_point(|(before, _)| *before < wanted.start);
        let (mut last, at) = self.marks[..after].last().copied().unwrap_or_default();
        let mut rest = &self.encoded[at..];
        while let Some(next) = take_posting(&mut rest, last).filter(|next| *next < wanted.end) {
            if next >= wanted.start {
                found.push(next as u32);
            }
            last = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The flag survives after key differences of every length.
    #[test]
    fn time_postings_survive_a_round_trip() {
        let all = Vec::from_iter((0..32).map(|n| posting(1 << n, TIME_FLAG + n % 3 * 127)));
        let mut bytes = Vec::new();
        let mut writer = ListWriter::new(&mut bytes);
        all.iter().for_each(|posting| writer.push(*posting));
        assert_eq!(decode_postings(&bytes), Some(all));
    }

    /// Postings survive a round trip through several pages, without their repetitions.
    #[test]
    fn postings_survive_a_round_trip() {
        let keys = [0, 1, 300, 70_000, 200_000_000, u32::MAX];
        let numbers = || (0..POSTINGS_PER_PAGE as u32 - 2).map(|n| n * 3).chain([u32::MAX]);
        let all: Vec<Posting> =
            keys.iter().flat_map(|key| numbers().map(|number| posting(*key, number))).collect();
        let mut bytes = vec![9; 5];
        let mut writer = ListWriter::new(&mut bytes);
        all.iter().flat_map(|posting| [*posting; 2]).for_each(|posting| writer.push(posting));
        let list = writer.finish().expect("a list");
        let pages = decode_directory(&bytes[list.at as usize..], list.at).expect("a directory");
        let mut decoded = Vec::new();
        for page in &pages {
            let postings = decode_postings(&bytes[page.at as usize..][..page.len as usize]);
            assert_eq!(postings.as_ref().map(|postings| postings[0]), Some(page.first));
            decoded.extend(postings.unwrap_or_default());
        }
        assert_eq!((pages.len(), decoded), (6, all));
        assert_eq!(ListWriter::new(&mut bytes).finish(), None);
    }
}

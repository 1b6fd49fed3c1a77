//! Runs: the sorted index of consecutive segments, in files of their own.
//!
//! A run maps [keys](super::run_key) to postings in the order of their offsets. A posting is the
//! location of a block, or a range of offsets within one segment. Every part has a checksum in the
//! part that refers to it; the header has its own.
//!
//! ```text
//! file     header | 64 pages | their directory | 64 pages | their directory | ... | root
//! header    0 magic "KMBI" 4    4 crc 4 (CRC-32C of 8..96)    8 version 8    16 binding 16
//!          32 first segment 8  40 last segment 8   48 first_index 8   56 last_index 8
//!          64 last_timestamp_ns 8   72 end 8 (of the last segment)
//!          80 root_at 8   88 root_len 4   92 root_crc 4
//! entry    for each page in a directory, and each directory in the root:
//!           0 last key 16   16 the offset after its last posting, or 2^64 - 1 if the key ends there
//!          24 at 8   32 len 4   36 crc 4
//! page     for each key, as varints: the difference in major; minor, or its difference after the
//!          same major; the length of the rest; for a stream's key, the bytes of its events in the
//!          run's earlier pages; and the postings
//! posting  the difference in the segment, and then either a block location or the gap and length
//!          of a range
//! ```
//! The binding is a hash of the log's id and salt, from which the key of the run's hashes follows,
//! and of the summary of each segment. Version 1 has only the log's id there, which all members
//! share, so it is rebuilt instead of read.

use std::ops::RangeInclusive;

use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::varint::{put_varint, take_varint};

use super::block_location::{BlockLocation, LocationCoder};
use super::bytes::{u32_at, u64_at};
use super::footer::PartRef;
use super::run_key::{KeyKind, RunKey};
use super::segment::LogIdentity;
use super::segment_summary::SegmentSummary;

const MAGIC: &[u8] = b"KMBI";
const VERSION: u64 = 2;
pub(crate) const HEADER_BYTES: usize = 96;
const ENTRY_BYTES: usize = 40;
pub(crate) const PAGES_PER_DIRECTORY: usize = 64;
/// A page ends after the key with which it reaches this length, so most keys need one read.
const PAGE_BYTES: usize = 2 << 10;
/// At this length, it ends within a key.
const MAX_PAGE_BYTES: usize = 3 << 10;
/// In an entry, this offset says that the key does not continue in the next page.
pub(crate) const KEY_END: u64 = u64::MAX;

/// The segments that a run covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct RunId {
    pub first: u64,
    pub last: u64,
}

impl RunId {
    pub(crate) fn of_segment(segment: u64) -> RunId {
        RunId { first: segment, last: segment }
    }

    pub(crate) fn segments(self) -> RangeInclusive<u64> {
        self.first..=self.last
    }

    pub(crate) fn includes(self, other: RunId) -> bool {
        self.first <= other.first && other.last <= self.last
    }
}

/// Ties a run to the segments from which it was built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunSource {
    pub id: RunId,
    binding: [u8; 16],
    first_index: u64,
    last_index: u64,
    last_timestamp_ns: u64,
    end: u64,
}

impl RunSource {
    /// `None` without the summaries of any segments.
    pub(crate) fn new(
        identity: LogIdentity,
        id: RunId,
        segments: &[SegmentSummary],
    ) -> Option<RunSource> {
        let mut bound = [MAGIC, &identity.log_id, &identity.salt.to_le_bytes()].concat();
        segments.iter().for_each(|summary| summary.encode(&mut bound));
        let mut digest = Sha256::new();
        digest.update(&bound);
        let (binding, first_index) =
            (*digest.finish().first_chunk()?, segments.first()?.first_index);
        let SegmentSummary { last_index, last_timestamp_ns, end, .. } = *segments.last()?;
        Some(RunSource { id, binding, first_index, last_index, last_timestamp_ns, end })
    }

    fn header(&self, root: PartRef) -> Vec<u8> {
        let RunSource { id, binding, first_index, last_index, last_timestamp_ns, end } = *self;
        let mut checked = [&VERSION.to_le_bytes()[..], &binding].concat();
        for number in [id.first, id.last, first_index, last_index, last_timestamp_ns, end] {
            checked.extend(number.to_le_bytes());
        }
        put_part(root, &mut checked);
        [MAGIC, &crc32c::crc32c(&checked).to_le_bytes(), &checked].concat()
    }

    /// Where the root is; `None` unless this is the intact header of a run of these segments.
    pub(crate) fn root_in(&self, header: &[u8; HEADER_BYTES]) -> Option<PartRef> {
        Some(part_at(header, 80)).filter(|root| self.header(*root) == header)
    }
}

/// Whether a header is that of a run which an earlier release has written.
pub(crate) fn is_earlier_version(header: &[u8; HEADER_BYTES]) -> bool {
    header.starts_with(MAGIC) && u64_at(header, 8) < VERSION
}

/// All postings of a run that this process has just encoded.
pub(crate) fn postings_of(file: &[u8]) -> impl Iterator<Item = (RunKey, BlockLocation)> {
    let read = |part: PartRef| &file[part.at as usize..][..part.len as usize];
    let directories = PageEntry::decode_all(read(part_at(file, 80))).into_iter();
    let pages = directories.flat_map(move |entry| PageEntry::decode_all(read(entry.part)));
    let keys = pages.flat_map(move |page| keys_in(read(page.part), RunKey::default()));
    keys.flat_map(|postings| std::iter::repeat(postings.key).zip(postings))
}

fn put_part(part: PartRef, out: &mut Vec<u8>) {
    out.extend(part.at.to_le_bytes());
    out.extend([part.len, part.crc].into_iter().flat_map(u32::to_le_bytes));
}

fn part_at(bytes: &[u8], at: usize) -> PartRef {
    PartRef { at: u64_at(bytes, at), len: u32_at(bytes, at + 8), crc: u32_at(bytes, at + 12) }
}

/// Refers to a page or a directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageEntry {
    /// The last key, and the offset after its last posting or [`KEY_END`].
    pub last: (RunKey, u64),
    pub part: PartRef,
}

impl PageEntry {
    pub(crate) fn decode_all(bytes: &[u8]) -> Vec<PageEntry> {
        let decode = |bytes: &[u8]| PageEntry {
            last: (RunKey { major: u64_at(bytes, 0), minor: u64_at(bytes, 8) }, u64_at(bytes, 16)),
            part: part_at(bytes, 24),
        };
        bytes.chunks_exact(ENTRY_BYTES).map(decode).collect()
    }

    /// Whether a key's postings continue after this page.
    pub(crate) fn continues(&self, key: RunKey) -> bool {
        self.last.0 == key && self.last.1 != KEY_END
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
pub(crate) fn keys_in(mut page: &[u8], from: RunKey) -> impl Iterator<Item = Postings<'_>> {
    let mut key = RunKey::default();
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
struct PostingCoder {
    segment: u32,
    previous: LocationCoder,
}

impl PostingCoder {
    #[inline]
    fn enter(&mut self, segment: u32) {
        if std::mem::replace(&mut self.segment, segment) != segment {
            self.previous.start = 0;
        }
    }

    fn put(&mut self, key: RunKey, posting: &BlockLocation, out: &mut Vec<u8>) {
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

/// Encodes a run. Apart from `out`, it holds one page, one directory and the root.
#[derive(Debug, Default)]
pub(crate) struct RunWriter {
    /// The bytes that were not taken yet, and their position in the file.
    out: Vec<u8>,
    out_at: u64,
    root: Vec<u8>,
    directory: Vec<u8>,
    page: Vec<u8>,
    /// The last key in `page`.
    page_key: RunKey,
    /// The current key, and its postings that are not in `page` yet.
    key: RunKey,
    postings: Vec<u8>,
    coder: PostingCoder,
    data_bytes: u64,
    /// The key's last range, which the next one may extend.
    open_range: Option<BlockLocation>,
}

impl RunWriter {
    pub(crate) fn new() -> RunWriter {
        RunWriter { out: vec![0; HEADER_BYTES], ..RunWriter::default() }
    }

    /// Adds the next posting, in the order of keys and offsets.
    pub(crate) fn push(&mut self, key: RunKey, posting: &BlockLocation) {
        debug_assert!(key >= self.key);
        if key != self.key {
            self.finish_key();
            if self.page.len() >= PAGE_BYTES {
                self.finish_page(KEY_END);
            }
            (self.key, self.data_bytes) = (key, 0);
        }
        if key.has_locations() {
            return self.put(posting);
        }
        // A search across streams needs no offsets, so its ranges may span gaps.
        if let Some(open) = self.open_range.as_mut().filter(|open| open.segment == posting.segment)
            && (open.end_offset() == posting.first_offset || key.is(KeyKind::Period))
            && let Ok(count) = posting.end_offset().wrapping_sub(open.first_offset).try_into()
        {
            open.count = count;
        } else if let Some(closed) = self.open_range.replace(*posting) {
            self.put(&closed);
        }
    }

    fn put(&mut self, posting: &BlockLocation) {
        if self.page.len() + self.postings.len() >= MAX_PAGE_BYTES && !self.postings.is_empty() {
            self.move_postings();
            self.finish_page(self.coder.previous.next_offset);
        }
        if self.postings.is_empty() {
            self.coder = PostingCoder::default();
            if self.key.is(KeyKind::Stream) {
                put_varint(self.data_bytes, &mut self.postings);
            }
        }
        self.coder.put(self.key, posting, &mut self.postings);
        self.data_bytes += posting.data_bytes();
    }

    fn finish_key(&mut self) {
        if let Some(open) = self.open_range.take() {
            self.put(&open);
        }
        if !self.postings.is_empty() {
            self.move_postings();
        }
    }

    fn move_postings(&mut self) {
        let (key, before) = (self.key, std::mem::replace(&mut self.page_key, self.key));
        let step = key.major - before.major;
        put_varint(step, &mut self.page);
        put_varint(if step == 0 { key.minor - before.minor } else { key.minor }, &mut self.page);
        put_varint(self.postings.len() as u64, &mut self.page);
        self.page.append(&mut self.postings);
    }

    fn finish_page(&mut self, end_offset: u64) {
        let RunKey { major, minor } = std::mem::take(&mut self.page_key);
        self.directory.extend([major, minor, end_offset].into_iter().flat_map(u64::to_le_bytes));
        put_part(append(&mut self.page, &mut self.out, self.out_at), &mut self.directory);
        if self.directory.len() == PAGES_PER_DIRECTORY * ENTRY_BYTES {
            self.finish_directory();
        }
    }

    fn finish_directory(&mut self) {
        let Some(entry) = self.directory.last_chunk::<ENTRY_BYTES>() else { return };
        self.root.extend_from_slice(&entry[..24]);
        put_part(append(&mut self.directory, &mut self.out, self.out_at), &mut self.root);
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.out.len()
    }

    /// The bytes since the last call, and their position in the file.
    pub(crate) fn take(&mut self) -> (u64, Vec<u8>) {
        let at = self.out_at;
        self.out_at += self.out.len() as u64;
        (at, std::mem::take(&mut self.out))
    }

    /// Ends the run, and returns the header, which replaces the zeroes at the start of the file.
    pub(crate) fn finish(&mut self, source: &RunSource) -> Vec<u8> {
        self.finish_key();
        if !self.page.is_empty() {
            self.finish_page(KEY_END);
        }
        self.finish_directory();
        source.header(append(&mut self.root, &mut self.out, self.out_at))
    }
}

/// Moves a part to the end of `out`, which begins at `out_at` in the file.
fn append(part: &mut Vec<u8>, out: &mut Vec<u8>, out_at: u64) -> PartRef {
    let (at, len, crc) = (out_at + out.len() as u64, part.len() as u32, crc32c::crc32c(part));
    out.append(part);
    PartRef { at, len, crc }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::segment_summary::LogCursor;

    const SOURCE: RunSource = RunSource {
        id: RunId { first: 5, last: 8 },
        binding: [3; 16],
        first_index: 9,
        last_index: 99,
        last_timestamp_ns: 1 << 60,
        end: 4096,
    };

    fn block(number: u64) -> BlockLocation {
        BlockLocation {
            first_offset: 3 * number,
            timestamp_ns: (1 << 60) + 1000 * number,
            index: number,
            segment: 5 + (number / 10_000) as u32,
            start: (number % 10_000) as u32 * 400,
            body_len: 100,
            count: 3,
        }
    }

    /// Writes a run, and decodes all of its postings.
    fn round_trip(postings: &[(RunKey, BlockLocation)]) -> Vec<(RunKey, BlockLocation)> {
        let mut writer = RunWriter::new();
        postings.iter().for_each(|(key, posting)| writer.push(*key, posting));
        let (header, (_, mut file)) = (writer.finish(&SOURCE), writer.take());
        file[..HEADER_BYTES].copy_from_slice(&header);
        postings_of(&file).collect()
    }

    /// Locations survive across pages and directories, under long keys and short ones.
    #[test]
    fn locations_survive_a_round_trip() {
        let long = (0..30_000).map(|n| (RunKey::of_stream(u64::MAX), block(n)));
        let key = |n| RunKey { major: KeyKind::Subject.major(n / 6), minor: n / 2 % 3 };
        let postings = Vec::from_iter(long.chain((0..30_000).map(|n| (key(n), block(n)))));
        assert_eq!(round_trip(&postings), postings);
        assert_eq!(round_trip(&[]), []);
    }

    /// Adjacent ranges are joined, but not across segments, which compaction replaces one by one.
    #[test]
    fn ranges_are_joined_within_a_segment() {
        let key = RunKey { major: KeyKind::Type.major(1), minor: 1 };
        let ranges = round_trip(&[1, 2, 9_999, 10_000].map(|n| (key, block(n))));
        let ranges =
            ranges.iter().map(|(_, range)| (range.segment, range.first_offset, range.count));
        assert!(ranges.eq([(5, 3, 6), (5, 29_997, 3), (6, 30_000, 3)]));
    }

    /// Members share the log's id but not its salt, and a repair can move the end of any segment.
    #[test]
    fn the_binding_covers_the_key_and_every_segment() {
        let source = |salt, first_end| {
            let segments = [first_end, 900].map(|end| LogCursor::START.summary(1, end));
            RunSource::new(
                LogIdentity { log_id: [3; 16], salt },
                RunId { first: 1, last: 2 },
                &segments,
            )
        };
        let header = *RunWriter::new().finish(&source(1, 800).unwrap()).first_chunk().unwrap();
        let accepts = |(salt, end)| source(salt, end).unwrap().root_in(&header).is_some();
        assert_eq!([(1, 800), (2, 800), (1, 808)].map(accepts), [true, false, false]);
    }

    /// A header is rejected if any bit is flipped, or if it describes other segments.
    #[test]
    fn a_header_belongs_to_its_segments() {
        let header = *RunWriter::new().finish(&SOURCE).first_chunk().unwrap();
        assert!(RunSource { end: 4097, ..SOURCE }.root_in(&header).is_none());
        for bit in 0..HEADER_BYTES * 8 {
            let mut flipped = header;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(SOURCE.root_in(&flipped).is_none(), "bit {bit}");
        }
    }
}

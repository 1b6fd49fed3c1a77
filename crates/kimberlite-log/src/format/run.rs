//! Runs: the sorted index of consecutive segments, in files of their own.
//!
//! A run maps [keys](super::run_key) to postings in the order of their offsets. A posting is the
//! location of a block, or a range of offsets within one segment. The checksum of a page, a
//! directory or the root is where that is referred to; the header has its own.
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
//! ```
//! A large run is split by key range into *parts*, which are files with only [pages](super::run_page)
//! and directories. The run's own file then has only the header and the root. Above its lowest 36
//! bits, `at` has the number of the part, or 0 for the run's own file.
//!
//! The binding is a hash of the log's id and salt, from which the key of the run's hashes follows,
//! and of the summary of each segment. Version 1 has only the log's id there, which all members
//! share, so it is rebuilt instead of read.

use std::ops::RangeInclusive;

use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::varint::put_varint;

use super::block_location::BlockLocation;
use super::bytes::{u32_at, u64_at};
use super::footer::PartRef;
use super::packed::compressed::Compressor;
use super::run_key::{KeyKind, RunKey, RunPlace};
use super::run_page::{PostingCoder, put_copies};
use super::segment::LogIdentity;
use super::segment_summary::SegmentSummary;

const MAGIC: &[u8] = b"KMBI";
const VERSION: u64 = 2;
pub(crate) const HEADER_BYTES: usize = 96;
pub(crate) const ENTRY_BYTES: usize = 40;
const POSITION_BITS: u32 = 36;
pub(crate) const PAGES_PER_DIRECTORY: usize = 64;
/// A page ends after the key with which it reaches this length, so most keys need one read.
const PAGE_BYTES: usize = 2 << 10;
/// At this length, it ends within a key.
const MAX_PAGE_BYTES: usize = 3 << 10;
/// The same limits for a page's copies. A lookup decompresses them all.
const COPIES_BYTES: usize = 2 << 10;
const MAX_COPIES_BYTES: usize = 24 << 10;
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

/// The pages of a run in one file that this process has just encoded.
pub(crate) fn pages_of(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    let read = |part: PartRef| &file[part.at as usize..][..part.len as usize];
    let directories = PageEntry::decode_all(read(part_at(file, 80))).into_iter();
    let pages = directories.flat_map(move |entry| PageEntry::decode_all(read(entry.part)));
    pages.map(move |page| read(page.part))
}

/// Divides a position in a run into the number of its file, and the position in that file.
pub(crate) fn file_of(at: u64) -> (u32, u64) {
    ((at >> POSITION_BITS) as u32, at & ((1 << POSITION_BITS) - 1))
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
    pub last: RunPlace,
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

    fn put(&self, out: &mut Vec<u8>) {
        let (RunKey { major, minor }, end_offset) = self.last;
        out.extend([major, minor, end_offset].into_iter().flat_map(u64::to_le_bytes));
        put_part(self.part, out);
    }

    /// Whether a key's postings continue after this page.
    pub(crate) fn continues(&self, key: RunKey) -> bool {
        self.last.0 == key && self.last.1 != KEY_END
    }
}

/// Encodes a run. Apart from `out`, it holds one page, one directory and the root.
#[derive(Debug, Default)]
pub(crate) struct RunWriter {
    /// The bytes that were not taken yet, and their position in the run.
    out: Vec<u8>,
    out_at: u64,
    root: Vec<u8>,
    directory: Vec<u8>,
    page: Vec<u8>,
    /// The copies of the postings in `page` and in `postings`, and the length of each.
    copies: Vec<u8>,
    copy_lengths: Vec<u8>,
    compressor: Option<Compressor>,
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
    /// Begins with a part, or with 0 a run in one file.
    pub(crate) fn new(file: u32) -> RunWriter {
        let mut writer = RunWriter::default();
        writer.begin_file(file);
        writer
    }

    /// Continues in another file. All earlier bytes must have been taken.
    pub(crate) fn begin_file(&mut self, file: u32) {
        debug_assert!(self.out.is_empty() && self.page.is_empty() && self.directory.is_empty());
        self.out_at = u64::from(file) << POSITION_BITS;
        self.out.resize(if file == 0 { HEADER_BYTES } else { 0 }, 0);
    }

    /// Ends the pages of the current file, before a posting with the key `next`.
    pub(crate) fn finish_file(&mut self, next: Option<RunKey>) {
        self.finish_key();
        if !self.page.is_empty() {
            let continues = next == Some(self.page_key);
            self.finish_page(if continues { self.coder.previous.next_offset } else { KEY_END });
        }
        self.finish_directory();
    }

    /// Adds the directories of parts that exist already.
    pub(crate) fn keep(&mut self, directories: &[PageEntry]) {
        debug_assert!(self.file_bytes() == 0 && self.page.is_empty() && self.postings.is_empty());
        directories.iter().for_each(|entry| entry.put(&mut self.root));
    }

    /// Continues the key of a stream that has this many bytes of events in the kept parts.
    pub(crate) fn resume(&mut self, key: RunKey, data_bytes: u64) {
        (self.key, self.data_bytes) = (key, data_bytes);
    }

    /// Adds the next posting, in the order of keys and offsets, with its copy if it has one.
    pub(crate) fn push(&mut self, key: RunKey, posting: &BlockLocation, copy: &[u8]) {
        debug_assert!(key >= self.key && posting.count > 0);
        debug_assert!(copy.is_empty() || key.has_locations());
        if key != self.key {
            self.finish_key();
            if self.page.len() >= PAGE_BYTES || self.copies.len() >= COPIES_BYTES {
                self.finish_page(KEY_END);
            }
            (self.key, self.data_bytes) = (key, 0);
        }
        if key.has_locations() {
            return self.put(posting, copy);
        }
        // A search across streams needs no offsets, so its ranges may span gaps.
        if let Some(open) = self.open_range.as_mut().filter(|open| open.segment == posting.segment)
            && (open.end_offset() == posting.first_offset || key.is(KeyKind::Period))
            && let Ok(count) = posting.end_offset().wrapping_sub(open.first_offset).try_into()
        {
            open.count = count;
        } else if let Some(closed) = self.open_range.replace(*posting) {
            self.put(&closed, &[]);
        }
    }

    fn put(&mut self, posting: &BlockLocation, copy: &[u8]) {
        let is_full = self.page.len() + self.postings.len() >= MAX_PAGE_BYTES
            || self.copies.len() >= MAX_COPIES_BYTES;
        if is_full && !self.postings.is_empty() {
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
        put_varint(copy.len() as u64, &mut self.copy_lengths);
        self.copies.extend_from_slice(copy);
        self.data_bytes += posting.data_bytes();
    }

    fn finish_key(&mut self) {
        if let Some(open) = self.open_range.take() {
            self.put(&open, &[]);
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
        debug_assert!(!self.page.is_empty() && self.postings.is_empty());
        if !self.copies.is_empty() {
            // Without memory for it, the page is malformed, and its run is rebuilt.
            self.compressor = self.compressor.take().or_else(|| Compressor::new().ok());
            let frame = self.compressor.as_mut().and_then(|it| it.encode_frame(&self.copies));
            let keys = std::mem::take(&mut self.page);
            put_copies(&self.copy_lengths, &frame.unwrap_or_default(), &mut self.page);
            self.page.extend_from_slice(&keys);
        }
        self.copies.clear();
        self.copy_lengths.clear();
        let last = (std::mem::take(&mut self.page_key), end_offset);
        let part = append(&mut self.page, &mut self.out, self.out_at);
        PageEntry { last, part }.put(&mut self.directory);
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

    /// The number of the current file.
    pub(crate) fn file(&self) -> u32 {
        file_of(self.out_at).0
    }

    /// The length of the current file so far.
    pub(crate) fn file_bytes(&self) -> u64 {
        file_of(self.out_at).1 + self.out.len() as u64
    }

    /// The key of the last posting.
    pub(crate) fn key(&self) -> RunKey {
        self.key
    }

    /// The bytes since the last call, and their position in the run.
    pub(crate) fn take(&mut self) -> (u64, Vec<u8>) {
        let at = self.out_at;
        self.out_at += self.out.len() as u64;
        (at, std::mem::take(&mut self.out))
    }

    /// Ends the run, and returns the header, which replaces the zeroes at the start of the file.
    pub(crate) fn finish(&mut self, source: &RunSource) -> Vec<u8> {
        debug_assert_eq!(self.file(), 0);
        self.finish_file(None);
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
    use crate::format::run_page::postings_of_page;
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
        let mut writer = RunWriter::new(0);
        postings.iter().for_each(|(key, posting)| writer.push(*key, posting, &[]));
        let (header, (_, mut file)) = (writer.finish(&SOURCE), writer.take());
        file[..HEADER_BYTES].copy_from_slice(&header);
        pages_of(&file).flat_map(postings_of_page).map(|it| (it.key, it.location)).collect()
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
        let header = *RunWriter::new(0).finish(&source(1, 800).unwrap()).first_chunk().unwrap();
        let accepts = |(salt, end)| source(salt, end).unwrap().root_in(&header).is_some();
        assert_eq!([(1, 800), (2, 800), (1, 808)].map(accepts), [true, false, false]);
    }

    /// A header is rejected if any bit is flipped, or if it describes other segments.
    #[test]
    fn a_header_belongs_to_its_segments() {
        let header = *RunWriter::new(0).finish(&SOURCE).first_chunk().unwrap();
        assert!(RunSource { end: 4097, ..SOURCE }.root_in(&header).is_none());
        for bit in 0..HEADER_BYTES * 8 {
            let mut flipped = header;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(SOURCE.root_in(&flipped).is_none(), "bit {bit}");
        }
    }
}

//! Footers: the contents of complete segments, in files of their own.
//!
//! A footer belongs to one segment and follows from its bytes alone: the locations of each stream's
//! blocks, the timestamps of the entries, and digests of the entries.
//!
//! Footers of 0.1.0 also have an attribute list, to which the unused fields refer. It is ignored.
//!
//! Footers are local to a member and written after their segment was sealed. A damaged footer is
//! rebuilt from its segment. Every part has a checksum in the part that refers to it; the root,
//! which comes first, has its own.
//!
//! ```text
//! root
//!    0 magic "KMBF" 4   4 crc 4 (CRC-32C of 8..root_len)    8 version 2
//!   10 zero 2           12 root_len 4
//!   16 log_id 16       32 number 8 (of the segment)
//!   40 first_index 8   48 last_index 8   56 last_timestamp_ns 8   64 end 8 (of the segment's file)
//!   72 digest 32      104 stream_count 8
//!  112 unused 8
//!  120 timestamp pages 4                    124 entry digests 4
//!  128 per 64 streams: first_stream 8, crc 4, unused 4, at 8, len 4
//!      per 1,024 entries: first_timestamp 8, at 8, len 4, crc 4
//!      per entry digest: last_index 8, entry_bytes 8, sha256 32
//! pages of block locations and of timestamps, as differences
//! for each chunk of 64 streams, by stream id:
//!   the page refs of streams that have several, 48 bytes for each page of 256 block locations
//!      0 first_offset 8   8 first_timestamp 8   16 first_index 8   24 data_bytes before it 8
//!     32 at 8 (of the page)   40 len 4   44 crc 4
//!   a byte for each stream: 4 if it has one page ref, which its summary then contains; the two
//!     lowest bits are unused
//!   the summaries, as varints: differences from the previous stream in stream, first_offset,
//!     first_timestamp, first_index and at; then events, last_index - first_index, data_bytes and
//!     len; then crc 4, unless len is 0
//! ```
//! Every stream that ever had events stays in its segments' footers, so summaries are kept small.
//! Version 1 is only read. Its root has streams_at 8 at byte 112 and omits each chunk's at and len.
//! Every stream has separate page refs, and a summary of 80 bytes:
//! ```text
//!    0 stream 8   8 first_offset 8   16 first_timestamp 8   24 first_index 8   32 end_offset 8
//!   40 last_index 8   48 data_bytes 8   56 page_refs_at 8   64 page refs 4   68 crc 4
//!   72 unused 8
//! ```
//! An entry digest covers about 4 MiB of entries without frames and padding: the same bytes on
//! every member, however its groups were framed. The root's digest is the SHA-256 of all entry
//! digests. A digest is zero if it covers a redacted or expired block, because copies then differ.

use kimberlite_wire::varint::{put_varint, take_varint};

use super::bytes::{u16_at, u32_at, u64_at};

const VERSION: u16 = 2;
const FIXED_WIDTH_VERSION: u16 = 1;
const MAGIC: [u8; 4] = *b"KMBF";
const ROOT_BYTES: usize = 128;
const FIXED_STREAM_BYTES: usize = 80;
const PAGE_REF_BYTES: usize = 48;
const CHUNK_REF_BYTES: usize = 28;
const FIXED_CHUNK_REF_BYTES: usize = 16;
const TIMESTAMP_REF_BYTES: usize = 24;
const DIGEST_BYTES: usize = 48;
/// A flag in the byte that describes a stream.
const ONE_PAGE: u8 = 4;
/// The number of stream summaries that share a checksum and are read together.
const STREAMS_PER_CHUNK: usize = 64;
/// The number of block locations in a page.
pub(crate) const BLOCKS_PER_PAGE: usize = 256;
/// The number of timestamps in a page.
pub(crate) const TIMESTAMPS_PER_PAGE: usize = 1024;

/// Identifies the footer of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct FooterId {
    pub number: u64,
}

impl FooterId {
    pub(crate) const fn of_segment(number: u64) -> FooterId {
        FooterId { number }
    }
}

/// The sort key of blocks: within a stream, all three fields grow together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BlockKey {
    pub first_offset: u64,
    pub timestamp_ns: u64,
    pub index: u64,
}

/// The blocks that a stream has in the segment of a footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamSummary {
    pub stream_id: u64,
    pub first_block: BlockKey,
    pub end_offset: u64,
    pub last_index: u64,
    pub data_bytes: u64,
    /// Its page refs or, if it has only one, what that refers to.
    pub pages: PartRef,
    pub has_one_page: bool,
}

/// Refers to a part of a footer's file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartRef {
    pub at: u64,
    pub len: u32,
    pub crc: u32,
}

/// Refers to a page of block locations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageRef {
    pub first_block: BlockKey,
    /// The total length of the events in the stream's earlier blocks.
    pub data_bytes_before: u64,
    /// The position of the page.
    pub at: u64,
    pub len: u32,
    pub crc: u32,
}

/// Refers to a chunk of stream summaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamChunkRef {
    pub first_stream: u64,
    pub part: PartRef,
}

/// Refers to a page of entries' timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampPageRef {
    pub first_timestamp_ns: u64,
    pub at: u64,
    pub len: u32,
    pub crc: u32,
}

/// The digest of consecutive entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryDigest {
    pub last_index: u64,
    pub entry_bytes: u64,
    pub sha256: [u8; 32],
}

/// Leads to the summaries of a footer's streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamTable {
    pub chunks: Vec<StreamChunkRef>,
    count: u64,
    is_fixed_width: bool,
}

/// The first part of a footer, which leads to all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FooterRoot {
    pub id: FooterId,
    pub log_id: [u8; 16],
    pub first_index: u64,
    pub last_index: u64,
    pub last_timestamp_ns: u64,
    pub end: u64,
    pub digest: [u8; 32],
    pub streams: StreamTable,
    pub timestamp_pages: Vec<TimestampPageRef>,
    pub digests: Vec<EntryDigest>,
}

fn put_u64s<const N: usize>(numbers: [u64; N], out: &mut Vec<u8>) {
    numbers.into_iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

fn put_u32s<const N: usize>(numbers: [u32; N], out: &mut Vec<u8>) {
    numbers.into_iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

impl BlockKey {
    fn encode(self, out: &mut Vec<u8>) {
        put_u64s([self.first_offset, self.timestamp_ns, self.index], out);
    }

    fn decode(bytes: &[u8], at: usize) -> BlockKey {
        BlockKey {
            first_offset: u64_at(bytes, at),
            timestamp_ns: u64_at(bytes, at + 8),
            index: u64_at(bytes, at + 16),
        }
    }
}

impl StreamSummary {
    /// `before` has the fields of the previous summary that are stored as differences.
    fn encode(&self, before: &mut [u64; 5], out: &mut Vec<u8>) {
        let BlockKey { first_offset, timestamp_ns, index } = self.first_block;
        let fields = [self.stream_id, first_offset, timestamp_ns, index, self.pages.at];
        for (field, before) in fields.into_iter().zip(before) {
            let difference = field.wrapping_sub(std::mem::replace(before, field)).cast_signed();
            put_varint(((difference << 1) ^ (difference >> 63)).cast_unsigned(), out);
        }
        let events = self.end_offset.wrapping_sub(first_offset);
        let entries = self.last_index.wrapping_sub(index);
        for number in [events, entries, self.data_bytes, self.pages.len.into()] {
            put_varint(number, out);
        }
        if self.pages.len > 0 {
            put_u32s([self.pages.crc], out);
        }
    }

    fn decode(before: &mut [u64; 5], from: &mut &[u8]) -> Option<StreamSummary> {
        let mut numbers = [0; 9];
        for number in &mut numbers {
            *number = take_varint(from)?;
        }
        for (field, zigzag) in before.iter_mut().zip(numbers) {
            *field = field.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg());
        }
        let [stream_id, first_offset, timestamp_ns, index, at] = *before;
        let [.., events, entries, data_bytes, len] = numbers;
        let crc = if len > 0 { u32_at(from.split_off(..4)?, 0) } else { 0 };
        Some(StreamSummary {
            stream_id,
            first_block: BlockKey { first_offset, timestamp_ns, index },
            end_offset: first_offset.wrapping_add(events),
            last_index: index.wrapping_add(entries),
            data_bytes,
            pages: PartRef { at, len: len.try_into().ok()?, crc },
            has_one_page: false,
        })
    }

    fn decode_fixed(bytes: &[u8]) -> StreamSummary {
        let len = u32_at(bytes, 64).saturating_mul(PAGE_REF_BYTES as u32);
        StreamSummary {
            stream_id: u64_at(bytes, 0),
            first_block: BlockKey::decode(bytes, 8),
            end_offset: u64_at(bytes, 32),
            last_index: u64_at(bytes, 40),
            data_bytes: u64_at(bytes, 48),
            pages: PartRef { at: u64_at(bytes, 56), len, crc: u32_at(bytes, 68) },
            has_one_page: false,
        }
    }

    /// Its page ref, unless the footer stores them separately.
    pub(crate) fn only_page(&self) -> Option<PageRef> {
        let (first_block, PartRef { at, len, crc }) = (self.first_block, self.pages);
        self.has_one_page.then_some(PageRef { first_block, data_bytes_before: 0, at, len, crc })
    }
}

impl StreamTable {
    /// The only chunk that may have the summary of a stream.
    pub(crate) fn chunk_of(&self, stream_id: u64) -> Option<usize> {
        self.chunks.partition_point(|chunk| chunk.first_stream <= stream_id).checked_sub(1)
    }

    fn count_in(&self, chunk: usize) -> usize {
        let rest = self.count.saturating_sub((chunk * STREAMS_PER_CHUNK) as u64);
        rest.min(STREAMS_PER_CHUNK as u64) as usize
    }

    /// `None` if the bytes are not a valid chunk.
    pub(crate) fn decode_chunk(&self, chunk: usize, bytes: &[u8]) -> Option<Vec<StreamSummary>> {
        if self.is_fixed_width {
            let rows = bytes.chunks_exact(FIXED_STREAM_BYTES);
            return Some(rows.map(StreamSummary::decode_fixed).collect());
        }
        let (flags, mut rest) = bytes.split_at_checked(self.count_in(chunk))?;
        let (mut streams, mut before) = (Vec::with_capacity(flags.len()), [0; 5]);
        for flags in flags {
            let stream = StreamSummary::decode(&mut before, &mut rest)?;
            let has_one_page = flags & ONE_PAGE != 0;
            streams.push(StreamSummary { has_one_page, ..stream });
        }
        rest.is_empty().then_some(streams)
    }

    /// `refs` is the part of `root` that refers to the chunks.
    fn decode(root: &[u8], refs: &[u8], is_fixed_width: bool) -> StreamTable {
        let count = u64_at(root, 104);
        let mut table = StreamTable { chunks: Vec::new(), count, is_fixed_width };
        for (number, bytes) in refs.chunks_exact(chunk_ref_bytes(is_fixed_width)).enumerate() {
            let (at, len) = if is_fixed_width {
                let skipped = (number * STREAMS_PER_CHUNK * FIXED_STREAM_BYTES) as u64;
                let len = table.count_in(number) * FIXED_STREAM_BYTES;
                (u64_at(root, 112).wrapping_add(skipped), len as u32)
            } else {
                (u64_at(bytes, 16), u32_at(bytes, 24))
            };
            table.chunks.push(StreamChunkRef {
                first_stream: u64_at(bytes, 0),
                part: PartRef { at, len, crc: u32_at(bytes, 8) },
            });
        }
        table
    }
}

fn chunk_ref_bytes(is_fixed_width: bool) -> usize {
    if is_fixed_width { FIXED_CHUNK_REF_BYTES } else { CHUNK_REF_BYTES }
}

impl PageRef {
    fn encode(&self, out: &mut Vec<u8>) {
        self.first_block.encode(out);
        put_u64s([self.data_bytes_before, self.at], out);
        put_u32s([self.len, self.crc], out);
    }

    pub(crate) fn decode_all(bytes: &[u8]) -> Vec<PageRef> {
        let decode = |bytes: &[u8]| PageRef {
            first_block: BlockKey::decode(bytes, 0),
            data_bytes_before: u64_at(bytes, 24),
            at: u64_at(bytes, 32),
            len: u32_at(bytes, 40),
            crc: u32_at(bytes, 44),
        };
        bytes.chunks_exact(PAGE_REF_BYTES).map(decode).collect()
    }
}

/// Why a root could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FooterRootError {
    Damaged,
    /// The root claims this length, which is more than was read.
    Truncated(usize),
}

impl FooterRoot {
    fn len_of(chunk_ref_bytes: usize, timestamp_pages: usize, digests: usize) -> usize {
        ROOT_BYTES
            + chunk_ref_bytes
            + timestamp_pages * TIMESTAMP_REF_BYTES
            + digests * DIGEST_BYTES
    }

    fn encode(&self) -> Vec<u8> {
        let (timestamp_pages, digests) = (self.timestamp_pages.len(), self.digests.len());
        let StreamTable { chunks, count, .. } = &self.streams;
        let len = FooterRoot::len_of(chunks.len() * CHUNK_REF_BYTES, timestamp_pages, digests);
        let mut out = Vec::with_capacity(len);
        out.extend_from_slice(&MAGIC);
        put_u32s([0], &mut out);
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&[0; 2]);
        put_u32s([len as u32], &mut out);
        out.extend_from_slice(&self.log_id);
        put_u64s([self.id.number, self.first_index, self.last_index], &mut out);
        put_u64s([self.last_timestamp_ns, self.end], &mut out);
        out.extend_from_slice(&self.digest);
        put_u64s([*count], &mut out);
        put_u32s([0, 0, timestamp_pages as u32, digests as u32], &mut out);
        for chunk in chunks {
            put_u64s([chunk.first_stream], &mut out);
            put_u32s([chunk.part.crc, 0], &mut out);
            put_u64s([chunk.part.at], &mut out);
            put_u32s([chunk.part.len], &mut out);
        }
        for page in &self.timestamp_pages {
            put_u64s([page.first_timestamp_ns, page.at], &mut out);
            put_u32s([page.len, page.crc], &mut out);
        }
        for digest in &self.digests {
            put_u64s([digest.last_index, digest.entry_bytes], &mut out);
            out.extend_from_slice(&digest.sha256);
        }
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes the root at the start of `bytes`. A root of an unknown version counts as damaged,
    /// because the footer can be rebuilt.
    pub(crate) fn decode(bytes: &[u8]) -> Result<FooterRoot, FooterRootError> {
        if bytes.len() < ROOT_BYTES || bytes[..4] != MAGIC || u16_at(bytes, 10) != 0 {
            return Err(FooterRootError::Damaged);
        }
        let is_fixed_width = match u16_at(bytes, 8) {
            VERSION => false,
            FIXED_WIDTH_VERSION => true,
            _ => return Err(FooterRootError::Damaged),
        };
        let len = u32_at(bytes, 12) as usize;
        let Some(bytes) = bytes.get(..len) else { return Err(FooterRootError::Truncated(len)) };
        if len < ROOT_BYTES || u32_at(bytes, 4) != crc32c::crc32c(&bytes[8..]) {
            return Err(FooterRootError::Damaged);
        }
        let chunks = u64_at(bytes, 104).div_ceil(STREAMS_PER_CHUNK as u64) as usize;
        let ref_bytes = chunks.saturating_mul(chunk_ref_bytes(is_fixed_width));
        let (timestamp_pages, digests) = (u32_at(bytes, 120) as usize, u32_at(bytes, 124) as usize);
        // `ref_bytes` is compared first so that the sum cannot overflow.
        if ref_bytes > len || FooterRoot::len_of(ref_bytes, timestamp_pages, digests) != len {
            return Err(FooterRootError::Damaged);
        }
        let (chunk_part, rest) = bytes[ROOT_BYTES..].split_at(ref_bytes);
        let (timestamp_part, digest_part) = rest.split_at(timestamp_pages * TIMESTAMP_REF_BYTES);
        let timestamp_refs = timestamp_part.chunks_exact(TIMESTAMP_REF_BYTES);
        Ok(FooterRoot {
            id: FooterId::of_segment(u64_at(bytes, 32)),
            log_id: array_at(bytes, 16),
            first_index: u64_at(bytes, 40),
            last_index: u64_at(bytes, 48),
            last_timestamp_ns: u64_at(bytes, 56),
            end: u64_at(bytes, 64),
            digest: array_at(bytes, 72),
            streams: StreamTable::decode(bytes, chunk_part, is_fixed_width),
            timestamp_pages: timestamp_refs.map(decode_timestamp_ref).collect(),
            digests: digest_part.chunks_exact(DIGEST_BYTES).map(decode_digest).collect(),
        })
    }
}

fn decode_timestamp_ref(bytes: &[u8]) -> TimestampPageRef {
    TimestampPageRef {
        first_timestamp_ns: u64_at(bytes, 0),
        at: u64_at(bytes, 8),
        len: u32_at(bytes, 16),
        crc: u32_at(bytes, 20),
    }
}

fn decode_digest(bytes: &[u8]) -> EntryDigest {
    EntryDigest {
        last_index: u64_at(bytes, 0),
        entry_bytes: u64_at(bytes, 8),
        sha256: array_at(bytes, 16),
    }
}

fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(&bytes[at..at + N]);
    array
}

/// Encodes a footer from its streams, by stream id with their page refs, and its pages.
pub(crate) fn assemble(
    root: FooterRoot,
    streams: Vec<(StreamSummary, Vec<PageRef>)>,
    pages: Vec<u8>,
) -> Vec<u8> {
    let mut encoder = FooterEncoder::new(root, streams.len(), pages);
    streams.into_iter().for_each(|(stream, page_refs)| encoder.push(stream, &page_refs));
    encoder.finish()
}

/// Encodes a footer in place, one stream at a time, so that no part of it is held twice. Positions
/// of pages in the root, the summaries and the page refs are given relative to the first page.
struct FooterEncoder {
    root: FooterRoot,
    out: Vec<u8>,
    pages_at: u64,
    /// The streams of the next chunk.
    pending: Vec<StreamSummary>,
}

impl FooterEncoder {
    /// Reserves space in the root for exactly this many streams.
    fn new(mut root: FooterRoot, stream_count: usize, mut pages: Vec<u8>) -> Self {
        let ref_bytes = stream_count.div_ceil(STREAMS_PER_CHUNK) * CHUNK_REF_BYTES;
        let pages_at =
            FooterRoot::len_of(ref_bytes, root.timestamp_pages.len(), root.digests.len());
        pages.splice(..0, std::iter::repeat_n(0, pages_at));
        let pages_at = pages_at as u64;
        root.streams = StreamTable { count: stream_count as u64, ..StreamTable::default() };
        root.timestamp_pages.iter_mut().for_each(|page| page.at += pages_at);
        FooterEncoder { root, out: pages, pages_at, pending: Vec::new() }
    }

    /// Adds the stream with the next higher id.
    fn push(&mut self, mut stream: StreamSummary, page_refs: &[PageRef]) {
        let base = self.pages_at;
        stream.has_one_page = page_refs.len() == 1;
        stream.pages = if let [page] = page_refs {
            PartRef { at: base + page.at, len: page.len, crc: page.crc }
        } else {
            let at = self.out.len();
            for page_ref in page_refs {
                PageRef { at: base + page_ref.at, ..*page_ref }.encode(&mut self.out);
            }
            self.part_from(at)
        };
        self.pending.push(stream);
        if self.pending.len() == STREAMS_PER_CHUNK {
            self.finish_chunk();
        }
    }

    fn part_from(&self, at: usize) -> PartRef {
        let bytes = &self.out[at..];
        PartRef { at: at as u64, len: bytes.len() as u32, crc: crc32c::crc32c(bytes) }
    }

    fn finish_chunk(&mut self) {
        let Some(first_stream) = self.pending.first().map(|first| first.stream_id) else { return };
        let at = self.out.len();
        let mut before = [0; 5];
        self.out.extend(self.pending.iter().map(|s| if s.has_one_page { ONE_PAGE } else { 0 }));
        self.pending.drain(..).for_each(|stream| stream.encode(&mut before, &mut self.out));
        let part = self.part_from(at);
        self.root.streams.chunks.push(StreamChunkRef { first_stream, part });
    }

    fn finish(mut self) -> Vec<u8> {
        self.finish_chunk();
        let root = self.root.encode();
        debug_assert_eq!(root.len() as u64, self.pages_at);
        self.out[..root.len()].copy_from_slice(&root);
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> FooterRoot {
        let timestamp_page = TimestampPageRef { first_timestamp_ns: 3, at: 4, len: 5, crc: 6 };
        FooterRoot {
            id: FooterId::of_segment(7),
            log_id: [3; 16],
            first_index: 9,
            last_index: 99,
            last_timestamp_ns: 1 << 60,
            end: 4096,
            digest: [5; 32],
            streams: StreamTable::default(),
            timestamp_pages: vec![timestamp_page],
            digests: vec![EntryDigest { last_index: 99, entry_bytes: 1 << 40, sha256: [8; 32] }],
        }
    }

    /// A root survives a round trip, and every flipped bit and every truncation is detected.
    #[test]
    fn root_round_trip_detects_damage() {
        let bytes = assemble(root(), Vec::new(), Vec::new());
        let decoded = FooterRoot::decode(&bytes).expect("a whole root");
        assert_eq!((decoded.id, decoded.digests), (root().id, root().digests));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(FooterRoot::decode(&flipped).is_err(), "bit {bit}");
        }
        for end in 0..u32_at(&bytes, 12) as usize {
            assert!(FooterRoot::decode(&bytes[..end]).is_err(), "truncated at {end}");
        }
    }

    fn summary(stream_id: u64, number: u64) -> (StreamSummary, Vec<PageRef>) {
        let first_block = BlockKey { first_offset: number, timestamp_ns: !number, index: number };
        let page = PageRef { first_block, data_bytes_before: 0, at: 40, len: 30, crc: 77 };
        let summary = StreamSummary {
            stream_id,
            first_block,
            end_offset: number.saturating_add(2),
            last_index: number.saturating_add(1),
            data_bytes: number,
            pages: PartRef::default(),
            has_one_page: false,
        };
        (summary, vec![page])
    }

    /// Summaries and page refs survive a round trip across chunks, with extreme values in any order.
    #[test]
    fn summaries_round_trip() {
        let numbers = [0, u64::MAX, 1 << 63, 300, 7].into_iter().cycle();
        let mut streams: Vec<_> = (1..=150).zip(numbers).map(|(id, n)| summary(id, n)).collect();
        streams.iter_mut().step_by(3).for_each(|(_, page_refs)| page_refs.push(page_refs[0]));
        let bytes = assemble(root(), streams.clone(), Vec::new());
        let (table, pages_at) = (FooterRoot::decode(&bytes).unwrap().streams, u32_at(&bytes, 12));
        let read = |part: PartRef| &bytes[part.at as usize..][..part.len as usize];
        for (expected, mut page_refs) in streams {
            let chunk = table.chunk_of(expected.stream_id).unwrap();
            let encoded = read(table.chunks[chunk].part);
            assert_eq!(table.decode_chunk(chunk, &encoded[..encoded.len() - 1]), None);
            let decoded = table.decode_chunk(chunk, encoded).unwrap();
            let found = decoded[(expected.stream_id - 1) as usize % STREAMS_PER_CHUNK];
            page_refs.iter_mut().for_each(|page| page.at += u64::from(pages_at));
            let StreamSummary { pages, has_one_page, .. } = found;
            assert_eq!(found, StreamSummary { pages, has_one_page, ..expected });
            let only = found.only_page().map(|page| vec![page]);
            assert_eq!(only.unwrap_or_else(|| PageRef::decode_all(read(pages))), page_refs);
        }
    }

    /// Deleted streams stay in the footers, so a short stream must cost little.
    #[test]
    fn short_streams_take_few_bytes() {
        let streams = (1..=6400).map(|id| summary(id, id * 10)).collect();
        assert!(assemble(root(), streams, Vec::new()).len() < 6400 * 20);
    }
}

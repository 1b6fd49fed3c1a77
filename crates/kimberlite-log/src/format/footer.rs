//! Footers: the index of complete segments, in files of their own.
//!
//! A footer of level 0 belongs to one segment and follows from its bytes alone: the locations of
//! each stream's blocks, the timestamps of the entries, and digests of the entries. A footer of a
//! higher level merges sixteen of the level below and says for each stream which of them have
//! blocks of it, so that a search for a block of a rarely used stream reads few files.
//!
//! Footers are local to a member and written after their segment was sealed. A damaged footer is
//! rebuilt from its segment. Every part has a checksum in the part that refers to it; the root,
//! which comes first, has its own.
//!
//! ```text
//! root
//!    0 magic "KMBF" 4   4 crc 4 (CRC-32C of 8..root_len)    8 version 2
//!   10 level 2          12 root_len 4
//!   16 log_id 16       32 number 8 (of the segment, or of the footer within its level, from 1)
//!   40 first_index 8   48 last_index 8   56 last_timestamp_ns 8   64 end 8 (of the segment's file)
//!   72 digest 32      104 stream_count 8    112 streams_at 8
//!  120 timestamp pages 4                    124 entry digests 4
//!  128 per 64 streams: first_stream 8, crc 4, what the list covers 4 (1 times, 2 words)
//!      per 1,024 entries: first_timestamp 8, at 8, len 4, crc 4
//!      per entry digest: last_index 8, entry_bytes 8, sha256 32
//! stream summaries, 80 bytes each, by stream id, at streams_at
//!    0 stream 8   8 first_offset 8   16 first_timestamp 8   24 first_index 8   32 end_offset 8
//!   40 last_index 8   48 data_bytes 8   56 page_refs_at 8   64 page refs 4   68 crc 4
//!   72 attribute_list_at 4 (0 unknown, 1 nothing to list, 2 not listed)   76 its crc 4
//! page refs, 48 bytes for each page of 256 block locations, or for each footer of the level below
//!    0 first_offset 8   8 first_timestamp 8   16 first_index 8   24 data_bytes before it 8
//!   32 at 8 (of the page, or the number of the footer below)   40 len 4   44 crc 4
//! pages of block locations and of timestamps, as differences
//! the attribute list, if a stream has types, subjects, times or audit records
//! ```
//! An entry digest covers about 4 MiB of entries without frames and padding: the same bytes on
//! every member, however its groups were framed. The root's digest is the SHA-256 of all entry
//! digests. A digest is zero if it covers a redacted or expired block, because copies then differ.

use super::attribute_list::StreamAttributes;
use super::bytes::{u16_at, u32_at, u64_at};

const VERSION: u16 = 1;
const MAGIC: [u8; 4] = *b"KMBF";
const ROOT_BYTES: usize = 128;
const STREAM_BYTES: usize = 80;
const PAGE_REF_BYTES: usize = 48;
const CHUNK_REF_BYTES: usize = 16;
const TIMESTAMP_REF_BYTES: usize = 24;
const DIGEST_BYTES: usize = 48;
/// The number of stream summaries that share a checksum and are read together.
const STREAMS_PER_CHUNK: usize = 64;
/// The number of block locations in a page.
pub(crate) const BLOCKS_PER_PAGE: usize = 256;
/// The number of timestamps in a page.
pub(crate) const TIMESTAMPS_PER_PAGE: usize = 1024;
/// The number of footers that one of the next level merges.
const FAN_OUT: u64 = 16;
/// A higher level would merge more segments than can exist.
pub(crate) const MAX_LEVEL: u8 = 7;

/// Identifies a footer: of a segment at level 0, of sixteen footers of the level below otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct FooterId {
    pub level: u8,
    /// From 1. The segment's number at level 0.
    pub number: u64,
}

impl FooterId {
    pub(crate) fn of_segment(number: u64) -> FooterId {
        FooterId { level: 0, number }
    }

    /// The segments that it covers.
    pub(crate) fn segments(self) -> std::ops::RangeInclusive<u64> {
        let each = FAN_OUT.pow(u32::from(self.level));
        (self.number - 1) * each + 1..=self.number * each
    }

    /// The footers that it merges.
    pub(crate) fn children(self) -> impl Iterator<Item = FooterId> {
        let numbers = (self.number - 1) * FAN_OUT + 1..=self.number * FAN_OUT;
        numbers.map(move |number| FooterId { level: self.level - 1, number })
    }

    /// The footer that merges it with others, if it is the last of them.
    pub(crate) fn completed_parent(self) -> Option<FooterId> {
        let is_last = self.number.is_multiple_of(FAN_OUT) && self.level < MAX_LEVEL;
        is_last.then(|| FooterId { level: self.level + 1, number: self.number / FAN_OUT })
    }
}

/// The sort key of blocks: within a stream, all three fields grow together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockKey {
    pub first_offset: u64,
    pub timestamp_ns: u64,
    pub index: u64,
}

/// The blocks that a stream has in the segments of a footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamSummary {
    pub stream_id: u64,
    pub first_block: BlockKey,
    pub end_offset: u64,
    pub last_index: u64,
    pub data_bytes: u64,
    /// The position of its page refs in the footer's file.
    pub page_refs_at: u64,
    pub page_ref_count: u32,
    /// The checksum of the page refs.
    pub crc: u32,
    pub attributes: StreamAttributes,
    /// What else `attributes` applies to. It is stored once for each chunk.
    pub covered: Covered,
}

/// The kinds of keys, beyond types and subjects, that the writer of an attribute list included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Covered(u32);

impl Covered {
    pub(crate) const TIMES: Covered = Covered(1);
    pub(crate) const WORDS: Covered = Covered(2);
    pub(crate) const ALL: Covered = Covered(3);

    pub(crate) fn includes(self, other: Covered) -> bool {
        self.0 & other.0 == other.0
    }

    /// Keeps only the kinds that both have.
    pub(crate) fn restrict(&mut self, other: Covered) {
        self.0 &= other.0;
    }
}

/// Refers to a page of block locations or, above level 0, to a footer of the level below.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageRef {
    pub first_block: BlockKey,
    /// The total length of the events in the stream's earlier blocks.
    pub data_bytes_before: u64,
    /// The position of the page, or the number of the footer below.
    pub at: u64,
    pub len: u32,
    pub crc: u32,
}

/// Refers to a chunk of stream summaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamChunkRef {
    pub first_stream: u64,
    pub covered: Covered,
    pub crc: u32,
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
    pub stream_count: u64,
    pub streams_at: u64,
    pub stream_chunks: Vec<StreamChunkRef>,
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
    fn encode(&self, out: &mut Vec<u8>) {
        put_u64s([self.stream_id], out);
        self.first_block.encode(out);
        put_u64s([self.end_offset, self.last_index, self.data_bytes, self.page_refs_at], out);
        put_u32s([self.page_ref_count, self.crc], out);
        put_u32s(self.attributes.encode(), out);
    }

    pub(crate) fn decode_all(bytes: &[u8], covered: Covered) -> Vec<StreamSummary> {
        let decode = |bytes: &[u8]| StreamSummary {
            stream_id: u64_at(bytes, 0),
            first_block: BlockKey::decode(bytes, 8),
            end_offset: u64_at(bytes, 32),
            last_index: u64_at(bytes, 40),
            data_bytes: u64_at(bytes, 48),
            page_refs_at: u64_at(bytes, 56),
            page_ref_count: u32_at(bytes, 64),
            crc: u32_at(bytes, 68),
            attributes: StreamAttributes::decode(u32_at(bytes, 72), u32_at(bytes, 76)),
            covered,
        };
        bytes.chunks_exact(STREAM_BYTES).map(decode).collect()
    }

    /// The length of its page refs, in bytes.
    pub(crate) fn page_refs_len(&self) -> usize {
        (self.page_ref_count as usize).saturating_mul(PAGE_REF_BYTES)
    }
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
    fn len_of(chunks: usize, timestamp_pages: usize, digests: usize) -> usize {
        ROOT_BYTES
            + chunks * CHUNK_REF_BYTES
            + timestamp_pages * TIMESTAMP_REF_BYTES
            + digests * DIGEST_BYTES
    }

    fn encode(&self) -> Vec<u8> {
        let (timestamp_pages, digests) = (self.timestamp_pages.len(), self.digests.len());
        let len = FooterRoot::len_of(self.stream_chunks.len(), timestamp_pages, digests);
        let mut out = Vec::with_capacity(len);
        out.extend_from_slice(&MAGIC);
        put_u32s([0], &mut out);
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&u16::from(self.id.level).to_le_bytes());
        put_u32s([len as u32], &mut out);
        out.extend_from_slice(&self.log_id);
        put_u64s([self.id.number, self.first_index, self.last_index], &mut out);
        put_u64s([self.last_timestamp_ns, self.end], &mut out);
        out.extend_from_slice(&self.digest);
        put_u64s([self.stream_count, self.streams_at], &mut out);
        put_u32s([timestamp_pages as u32, digests as u32], &mut out);
        for chunk in &self.stream_chunks {
            put_u64s([chunk.first_stream], &mut out);
            put_u32s([chunk.crc, chunk.covered.0], &mut out);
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
        if bytes.len() < ROOT_BYTES || bytes[..4] != MAGIC || u16_at(bytes, 8) != VERSION {
            return Err(FooterRootError::Damaged);
        }
        let len = u32_at(bytes, 12) as usize;
        let Some(bytes) = bytes.get(..len) else { return Err(FooterRootError::Truncated(len)) };
        if len < ROOT_BYTES || u32_at(bytes, 4) != crc32c::crc32c(&bytes[8..]) {
            return Err(FooterRootError::Damaged);
        }
        let stream_count = u64_at(bytes, 104);
        let chunks = stream_count.div_ceil(STREAMS_PER_CHUNK as u64) as usize;
        let (timestamp_pages, digests) = (u32_at(bytes, 120) as usize, u32_at(bytes, 124) as usize);
        let level = u8::try_from(u16_at(bytes, 10)).map_err(|_| FooterRootError::Damaged)?;
        // `chunks` is compared first so that the sum cannot overflow.
        if chunks > len || FooterRoot::len_of(chunks, timestamp_pages, digests) != len {
            return Err(FooterRootError::Damaged);
        }
        let (chunk_part, rest) = bytes[ROOT_BYTES..].split_at(chunks * CHUNK_REF_BYTES);
        let (timestamp_part, digest_part) = rest.split_at(timestamp_pages * TIMESTAMP_REF_BYTES);
        let timestamp_refs = timestamp_part.chunks_exact(TIMESTAMP_REF_BYTES);
        Ok(FooterRoot {
            id: FooterId { level, number: u64_at(bytes, 32) },
            log_id: array_at(bytes, 16),
            first_index: u64_at(bytes, 40),
            last_index: u64_at(bytes, 48),
            last_timestamp_ns: u64_at(bytes, 56),
            end: u64_at(bytes, 64),
            digest: array_at(bytes, 72),
            stream_count,
            streams_at: u64_at(bytes, 112),
            stream_chunks: chunk_part.chunks_exact(CHUNK_REF_BYTES).map(decode_chunk_ref).collect(),
            timestamp_pages: timestamp_refs.map(decode_timestamp_ref).collect(),
            digests: digest_part.chunks_exact(DIGEST_BYTES).map(decode_digest).collect(),
        })
    }

    /// The position and length of a chunk of stream summaries.
    pub(crate) fn stream_chunk_range(&self, chunk: usize) -> (u64, usize) {
        let first = (chunk * STREAMS_PER_CHUNK) as u64;
        let count = self.stream_count.saturating_sub(first).min(STREAMS_PER_CHUNK as u64);
        (self.streams_at + first * STREAM_BYTES as u64, count as usize * STREAM_BYTES)
    }

    /// The only chunk that may have the summary of a stream.
    pub(crate) fn chunk_of_stream(&self, stream_id: u64) -> Option<usize> {
        let after = self.stream_chunks.partition_point(|chunk| chunk.first_stream <= stream_id);
        after.checked_sub(1)
    }
}

fn decode_chunk_ref(bytes: &[u8]) -> StreamChunkRef {
    let covered = Covered(u32_at(bytes, 12));
    StreamChunkRef { first_stream: u64_at(bytes, 0), covered, crc: u32_at(bytes, 8) }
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
    let page_ref_count = streams.iter().map(|(_, page_refs)| page_refs.len()).sum();
    let mut encoder = FooterEncoder::new(root, streams.len(), page_ref_count, pages);
    streams.into_iter().for_each(|(stream, page_refs)| encoder.push(stream, &page_refs));
    encoder.finish()
}

/// Encodes a footer in place, one stream at a time, so that no part of it is held twice. Positions
/// of pages in the root, the summaries and the page refs are given relative to the first page.
pub(crate) struct FooterEncoder {
    root: FooterRoot,
    out: Vec<u8>,
    stream_count: usize,
    next_page_ref_at: usize,
    pages_at: u64,
    scratch: Vec<u8>,
}

impl FooterEncoder {
    /// Reserves space for exactly this many streams and page refs.
    pub(crate) fn new(
        mut root: FooterRoot,
        stream_count: usize,
        page_ref_count: usize,
        mut pages: Vec<u8>,
    ) -> FooterEncoder {
        let chunks = stream_count.div_ceil(STREAMS_PER_CHUNK);
        let root_len = FooterRoot::len_of(chunks, root.timestamp_pages.len(), root.digests.len());
        let streams_at = root_len.next_multiple_of(8);
        let next_page_ref_at = streams_at + stream_count * STREAM_BYTES;
        let pages_at = next_page_ref_at + page_ref_count * PAGE_REF_BYTES;
        pages.reserve_exact(pages_at);
        pages.splice(..0, std::iter::repeat_n(0, pages_at));
        let (pages_at, scratch) = (pages_at as u64, Vec::new());
        (root.stream_count, root.streams_at) = (stream_count as u64, streams_at as u64);
        root.stream_chunks = Vec::with_capacity(chunks);
        root.timestamp_pages.iter_mut().for_each(|page| page.at += pages_at);
        FooterEncoder { root, out: pages, stream_count: 0, next_page_ref_at, pages_at, scratch }
    }

    /// Adds the stream with the next higher id.
    pub(crate) fn push(&mut self, mut stream: StreamSummary, page_refs: &[PageRef]) {
        let base = if self.root.id.level == 0 { self.pages_at } else { 0 };
        self.scratch.clear();
        for page_ref in page_refs {
            PageRef { at: base + page_ref.at, ..*page_ref }.encode(&mut self.scratch);
        }
        stream.page_refs_at = self.next_page_ref_at as u64;
        stream.page_ref_count = page_refs.len() as u32;
        stream.crc = crc32c::crc32c(&self.scratch);
        self.out[self.next_page_ref_at..][..self.scratch.len()].copy_from_slice(&self.scratch);
        self.next_page_ref_at += self.scratch.len();

        if let StreamAttributes::Listed(list) = &mut stream.attributes {
            list.at += self.pages_at;
        }
        self.scratch.clear();
        stream.encode(&mut self.scratch);
        let at = self.root.streams_at as usize + self.stream_count * STREAM_BYTES;
        self.out[at..at + STREAM_BYTES].copy_from_slice(&self.scratch);
        if self.stream_count.is_multiple_of(STREAMS_PER_CHUNK) {
            let chunk =
                StreamChunkRef { first_stream: stream.stream_id, covered: Covered::ALL, crc: 0 };
            self.root.stream_chunks.push(chunk);
        }
        let chunk = &mut self.root.stream_chunks[self.stream_count / STREAMS_PER_CHUNK];
        chunk.covered.restrict(stream.covered);
        chunk.crc = crc32c::crc32c_append(chunk.crc, &self.scratch);
        self.stream_count += 1;
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        debug_assert_eq!(self.stream_count as u64, self.root.stream_count);
        debug_assert_eq!(self.next_page_ref_at as u64, self.pages_at);
        let root = self.root.encode();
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
            id: FooterId { level: 0, number: 7 },
            log_id: [3; 16],
            first_index: 9,
            last_index: 99,
            last_timestamp_ns: 1 << 60,
            end: 4096,
            digest: [5; 32],
            stream_count: 0,
            streams_at: 0,
            stream_chunks: Vec::new(),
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
            let is_padding = bit / 8 >= u32_at(&bytes, 12) as usize;
            assert_eq!(FooterRoot::decode(&flipped).is_ok(), is_padding, "bit {bit}");
        }
        for end in 0..u32_at(&bytes, 12) as usize {
            assert!(FooterRoot::decode(&bytes[..end]).is_err(), "truncated at {end}");
        }
    }

    /// A footer covers sixteen of the level below, and the last of these completes it.
    #[test]
    fn levels_of_footers() {
        let footer = FooterId { level: 2, number: 2 };
        assert_eq!(footer.segments(), 257..=512);
        assert_eq!(footer.children().next(), Some(FooterId { level: 1, number: 17 }));
        let parent = Some(FooterId { level: 1, number: 1 });
        assert_eq!(FooterId::of_segment(16).completed_parent(), parent);
        assert_eq!(FooterId::of_segment(17).completed_parent(), None);
    }
}

//! Makes the footer of a segment from its entries.

use std::collections::BTreeMap;

use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};

use crate::errors::corruption;
use crate::format::attribute_key::keys_of_block;
use crate::format::attribute_list::{ListRef, ListWriter, Posting, StreamAttributes, posting};
use crate::format::block_location::{BlockLocation, encode_block_locations, encode_timestamps};
use crate::format::entry::{EntryKind, EntryLocation, EntryView, block_headers};
use crate::format::footer::{
    BLOCKS_PER_PAGE, Covered, EntryDigest, FooterId, FooterRoot, PageRef, StreamSummary,
    TIMESTAMPS_PER_PAGE, TimestampPageRef, assemble,
};
use crate::format::placement::RepeatCheck;
use crate::format::segment_summary::SegmentSummary;
use crate::format::sequencer::SequencerPosition;
use crate::format::word_key::may_have_words;

/// The least length of entries that a digest covers, so that a copy can be resumed and checked in
/// parts.
const DIGESTED_BYTES: u64 = 4 << 20;

#[derive(Debug)]
pub(crate) struct FooterBuilder {
    segment: u64,
    sequencer: SequencerPosition,
    repeats: RepeatCheck,
    streams: BTreeMap<u64, StreamBlocks>,
    postings: Vec<Posting>,
    timestamps: Vec<u64>,
    /// The digest of the entries since the last one in `digests`.
    open_digest: Sha256,
    open_bytes: u64,
    /// Whether those entries have a redacted or expired block.
    is_open_compacted: bool,
    pub has_expired_blocks: bool,
    digests: Vec<EntryDigest>,
    /// Those of the segment's previous footer.
    known_digests: Vec<EntryDigest>,
}

#[derive(Debug, Default)]
struct StreamBlocks {
    locations: Vec<BlockLocation>,
    has_postings: bool,
    /// Whether the attributes of a block could not be read.
    lacks_postings: bool,
}

impl StreamBlocks {
    /// Adds the postings of the block at the start of `bytes`, which is the stream's next.
    fn list(&mut self, bytes: &[u8], postings: &mut Vec<Posting>) {
        let (before, number) = (postings.len(), self.locations.len() as u32);
        let add = |key, flag| postings.push(posting(key, number | flag));
        let listed = StoredBlock::parse(bytes).ok().and_then(|block| keys_of_block(&block, add));
        self.has_postings |= postings.len() > before;
        self.lacks_postings |= listed.is_none();
    }

    fn attributes(&self, list: Option<ListRef>) -> StreamAttributes {
        match list.filter(|_| self.has_postings) {
            _ if self.lacks_postings => StreamAttributes::Unlisted,
            Some(list) => StreamAttributes::Listed(list),
            None => StreamAttributes::Absent,
        }
    }
}

impl FooterBuilder {
    /// `sequencer` is its position before the segment.
    pub(crate) fn new(segment: u64, sequencer: SequencerPosition) -> FooterBuilder {
        FooterBuilder {
            segment,
            sequencer,
            repeats: RepeatCheck::default(),
            streams: BTreeMap::new(),
            postings: Vec::new(),
            timestamps: Vec::new(),
            open_digest: Sha256::new(),
            open_bytes: 0,
            is_open_compacted: false,
            has_expired_blocks: false,
            digests: Vec::new(),
            known_digests: Vec::new(),
        }
    }

    /// Reuses the digests of the segment's previous footer instead of hashing the entries again.
    /// Compaction preserves the length of every entry, and the parts that it changes get no digest.
    pub(crate) fn replacing(self, previous: Option<FooterRoot>) -> FooterBuilder {
        FooterBuilder { known_digests: previous.map_or_else(Vec::new, |root| root.digests), ..self }
    }

    /// Adds the next entry. Fails if a location exceeds the 32 bits that it has in a footer.
    pub(crate) fn add(
        &mut self,
        view: &EntryView<'_>,
        location: EntryLocation,
    ) -> Result<(), Error> {
        let header = view.header();
        self.timestamps.push(header.timestamp_ns);
        let takes_effect = self.sequencer.admit_header(header) && header.kind == EntryKind::Append;
        for (at, block) in block_headers(view.blocks()) {
            self.is_open_compacted |= block.is_compacted();
            self.has_expired_blocks |= block.is_expired();
            if !takes_effect {
                continue;
            }
            let start = location.position + (view.blocks_position() + at) as u64;
            if self.repeats.is_repeat(&block) {
                return Err(corruption(self.segment, start, "a block occurs twice"));
            }
            let stream = self.streams.entry(block.stream_id).or_default();
            let bytes = &view.blocks()[at..];
            if (block.has_attributes() && !block.is_expired()) || may_have_words(&block, bytes) {
                stream.list(bytes, &mut self.postings);
            }
            stream.locations.push(BlockLocation {
                first_offset: block.first_offset,
                timestamp_ns: block.timestamp_ns,
                index: header.index,
                segment: narrow("segment", self.segment)?,
                start: narrow("position", start)?,
                body_len: block.body_len,
                count: block.count,
            });
        }
        if !self.is_open_compacted && self.known_digests.is_empty() {
            self.open_digest.update(view.bytes());
        }
        self.open_bytes += view.bytes().len() as u64;
        if self.open_bytes >= DIGESTED_BYTES {
            self.finish_digest(header.index);
        }
        Ok(())
    }

    fn finish_digest(&mut self, last_index: u64) {
        let computed = std::mem::take(&mut self.open_digest).finish();
        let entry_bytes = std::mem::take(&mut self.open_bytes);
        let is_compacted = std::mem::take(&mut self.is_open_compacted);
        let is_same = |known: &&EntryDigest| {
            (known.last_index, known.entry_bytes) == (last_index, entry_bytes)
        };
        let sha256 = match self.known_digests.is_empty() {
            true => Some(computed),
            false => self.known_digests.iter().find(is_same).map(|known| known.sha256),
        };
        let sha256 = sha256.filter(|_| !is_compacted).unwrap_or_default();
        self.digests.push(EntryDigest { last_index, entry_bytes, sha256 });
    }

    /// Encodes the footer.
    pub(crate) fn finish(mut self, summary: &SegmentSummary, log_id: [u8; 16]) -> Vec<u8> {
        if self.open_bytes > 0 {
            self.finish_digest(summary.last_index);
        }
        let mut digest = Sha256::new();
        self.digests.iter().for_each(|part| digest.update(&part.sha256));
        let mut pages = Vec::new();
        let streams = self.streams.iter();
        let mut streams: Vec<_> =
            streams.map(|(id, blocks)| summarize(*id, &blocks.locations, &mut pages)).collect();
        let timestamp_pages = self.timestamps.chunks(TIMESTAMPS_PER_PAGE).map(|timestamps| {
            let at = pages.len();
            encode_timestamps(timestamps.iter().copied(), &mut pages);
            let (len, crc) = ((pages.len() - at) as u32, crc32c::crc32c(&pages[at..]));
            TimestampPageRef { first_timestamp_ns: timestamps[0], at: at as u64, len, crc }
        });
        let root = FooterRoot {
            id: FooterId::of_segment(self.segment),
            log_id,
            first_index: summary.first_index,
            last_index: summary.last_index,
            last_timestamp_ns: summary.last_timestamp_ns,
            end: summary.end,
            digest: digest.finish(),
            streams: Default::default(),
            timestamp_pages: timestamp_pages.collect(),
            digests: self.digests,
        };
        self.postings.sort_unstable();
        let mut list = ListWriter::new(&mut pages);
        self.postings.into_iter().for_each(|posting| list.push(posting));
        let list = list.finish();
        for ((summary, _), blocks) in streams.iter_mut().zip(self.streams.values()) {
            summary.attributes = blocks.attributes(list);
        }
        assemble(root, streams, pages)
    }
}

/// The summary of a stream and its page refs; appends the pages of its blocks to `pages`.
fn summarize(
    stream_id: u64,
    blocks: &[BlockLocation],
    pages: &mut Vec<u8>,
) -> (StreamSummary, Vec<PageRef>) {
    let mut data_bytes = 0;
    let mut page_refs = Vec::with_capacity(blocks.len().div_ceil(BLOCKS_PER_PAGE));
    for page in blocks.chunks(BLOCKS_PER_PAGE) {
        let at = pages.len();
        encode_block_locations(page.iter().copied(), pages);
        page_refs.push(PageRef {
            first_block: page[0].key(),
            data_bytes_before: data_bytes,
            at: at as u64,
            len: (pages.len() - at) as u32,
            crc: crc32c::crc32c(&pages[at..]),
        });
        data_bytes += page.iter().map(BlockLocation::data_bytes).sum::<u64>();
    }
    // A stream is added together with its first block, so it has at least one.
    let last = blocks[blocks.len() - 1];
    let summary = StreamSummary {
        stream_id,
        first_block: blocks[0].key(),
        end_offset: last.end_offset(),
        last_index: last.index,
        data_bytes,
        pages: Default::default(),
        has_one_page: false,
        attributes: StreamAttributes::Unknown,
        covered: Covered::ALL,
    };
    (summary, page_refs)
}

fn narrow(what: &str, number: u64) -> Result<u32, Error> {
    u32::try_from(number).map_err(|_| {
        let detail = format!("the {what} of a block is {number}, but the index has only 32 bits");
        Error::new(ErrorCode::LimitExceeded, detail)
    })
}

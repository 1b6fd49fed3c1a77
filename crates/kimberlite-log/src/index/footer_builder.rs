//! Makes the footer and the run of a segment from its entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::{Error, ErrorCode};

use super::fields::{FieldLister, IndexedField};
use super::run_builder::RunBuilder;
use crate::errors::corruption;
use crate::event_copies::FEW_BLOCKS;
use crate::format::block_location::{BlockLocation, encode_block_locations, encode_timestamps};
use crate::format::entry::{EntryKind, EntryLocation, EntryView, block_headers};
use crate::format::footer::{
    BLOCKS_PER_PAGE, EntryDigest, FooterId, FooterRoot, PageRef, StreamSummary,
    TIMESTAMPS_PER_PAGE, TimestampPageRef, assemble,
};
use crate::format::placement::RepeatCheck;
use crate::format::run::{RunId, RunSource};
use crate::format::run_key::KeyHasher;
use crate::format::segment::LogIdentity;
use crate::format::segment_summary::SegmentSummary;
use crate::format::sequencer::SequencerPosition;

/// The least length of entries that a digest covers, so that a copy can be resumed and checked in
/// parts.
const DIGESTED_BYTES: u64 = 4 << 20;

#[derive(Debug)]
pub(crate) struct FooterBuilder {
    identity: LogIdentity,
    segment: u64,
    sequencer: SequencerPosition,
    repeats: RepeatCheck,
    streams: BTreeMap<u64, Vec<BlockLocation>>,
    run: RunBuilder,
    timestamps: Vec<u64>,
    /// The digest of the entries since the last one in `digests`.
    open_digest: Sha256,
    open_bytes: u64,
    /// Whether those entries have a redacted or expired block.
    is_open_compacted: bool,
    pub has_expired_blocks: bool,
    /// The size of the redacted blocks. Those that expire after a retained event are among them.
    redacted_bytes: usize,
    digests: Vec<EntryDigest>,
    /// Those of the segment's previous footer.
    known_digests: Vec<EntryDigest>,
}

/// The encoded files that describe a segment.
pub(crate) struct SegmentFiles {
    pub footer: Vec<u8>,
    /// `None` if the attributes of a block are malformed.
    pub run: Option<Vec<u8>>,
}

impl FooterBuilder {
    /// `sequencer` is its position before the segment.
    pub(crate) fn new(identity: LogIdentity, segment: u64, sequencer: SequencerPosition) -> Self {
        FooterBuilder {
            identity,
            segment,
            sequencer,
            repeats: RepeatCheck::default(),
            streams: BTreeMap::new(),
            run: RunBuilder::new(KeyHasher::new(identity)),
            timestamps: Vec::new(),
            open_digest: Sha256::new(),
            open_bytes: 0,
            is_open_compacted: false,
            has_expired_blocks: false,
            redacted_bytes: 0,
            digests: Vec::new(),
            known_digests: Vec::new(),
        }
    }

    pub(crate) fn with_fields(mut self, fields: Vec<Arc<dyn IndexedField>>) -> FooterBuilder {
        self.run.fields = FieldLister::new(fields);
        self
    }

    pub(crate) fn with_copies(mut self, has_copies: bool) -> FooterBuilder {
        self.run.has_copies = has_copies;
        self
    }

    /// Sets the position of the last compaction pass that has rewritten the segment.
    pub(crate) fn compacted_through(mut self, position: u64) -> FooterBuilder {
        self.run.compacted_through = position;
        self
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
            self.redacted_bytes += if block.is_redacted() { block.block_len() } else { 0 };
            self.has_expired_blocks |= block.is_expired() || self.redacted_bytes >= 1 << 20;
            if !takes_effect {
                continue;
            }
            let start = location.position + (view.blocks_position() + at) as u64;
            if self.repeats.is_repeat(&block) {
                return Err(corruption(self.segment, start, "a block occurs twice"));
            }
            let location = BlockLocation {
                first_offset: block.first_offset,
                timestamp_ns: block.timestamp_ns,
                index: header.index,
                segment: narrow("segment", self.segment)?,
                start: narrow("position", start)?,
                body_len: block.body_len,
                count: block.count,
            };
            let blocks = self.streams.entry(block.stream_id).or_default();
            blocks.push(location);
            self.run.add((&block, &view.blocks()[at..]), location, blocks.len() <= FEW_BLOCKS);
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

    pub(crate) fn finish(mut self, summary: &SegmentSummary) -> SegmentFiles {
        let log_id = self.identity.log_id;
        if self.open_bytes > 0 {
            self.finish_digest(summary.last_index);
        }
        let mut digest = Sha256::new();
        self.digests.iter().for_each(|part| digest.update(&part.sha256));
        let mut pages = Vec::new();
        let streams = self.streams.iter();
        let streams = streams.map(|(id, blocks)| summarize(*id, blocks, &mut pages)).collect();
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
        let source = RunSource::new(self.identity, RunId::of_segment(self.segment), &[*summary]);
        let is_sparse = |stream_id| self.streams[&stream_id].len() <= FEW_BLOCKS;
        let run = source.and_then(|source| self.run.finish(&source, is_sparse));
        SegmentFiles { footer: assemble(root, streams, pages), run }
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
    };
    (summary, page_refs)
}

fn narrow(what: &str, number: u64) -> Result<u32, Error> {
    u32::try_from(number).map_err(|_| {
        let detail = format!("the {what} of a block is {number}, but the index has only 32 bits");
        Error::new(ErrorCode::LimitExceeded, detail)
    })
}

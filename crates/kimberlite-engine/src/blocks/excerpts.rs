//! Loads a few subjects' events without their blocks, each as a block of its own.
//!
//! They come from the index's copies, or else from a large block. The first read of such a block
//! validates all of it, and caches its [`EventDirectory`]. Later ones read and validate only the
//! data of their events.

use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_log::event_copies::events_in;
use kimberlite_log::event_directory::{EventDirectory, finish_excerpt, subject_tag};
use kimberlite_wire::block::{BLOCK_FLAG_ATTRIBUTES, BLOCK_HEADER_BYTES, BlockHeader};

use super::batch::BlockBatch;
use super::loader::BlockLoader;
use super::validation::ExpectedBlock;
use crate::state::{Stream, parse_block};

const MAX_SUBJECTS: usize = 16;
/// A block is read whole if it has fewer events than this for each wanted one.
const MIN_EVENTS_PER_MATCH: usize = 32;
/// The bytes that are expected of one subject in a block. No copy is longer.
const BYTES_PER_SUBJECT: usize = 4 << 10;

/// An excerpt or a whole block, and its position among the loaded bytes.
type Loaded = (BlockLocation, usize);

/// A block, or an excerpt that stands for a part of it.
pub(crate) struct NarrowedPart {
    /// The block's index among those that were passed to [`BlockLoader::narrow`].
    pub(crate) source: usize,
    pub(crate) location: BlockLocation,
    /// Its position in [`NarrowedBlocks::loaded`], unless it has yet to be read.
    pub(crate) loaded_at: Option<usize>,
}

/// The result of [`BlockLoader::narrow`].
#[derive(Default)]
pub(crate) struct NarrowedBlocks {
    /// In the order of the read.
    pub(crate) parts: Vec<NarrowedPart>,
    /// The number of blocks that the parts stand for. The others are left to the next step.
    pub(crate) taken: usize,
    pub(crate) loaded: Option<BlockBatch>,
}

/// The most bytes that a read of these subjects expects to load for one block.
///
/// Steps are planned with this estimate. If they counted whole blocks, each large one would take a
/// step of its own, which would find and decompress the same page of copies again.
pub(crate) fn expected_block_bytes(subjects: &[String]) -> usize {
    match subjects.len() {
        count @ 1..=MAX_SUBJECTS => count * BYTES_PER_SUBJECT,
        _ => usize::MAX,
    }
}

impl BlockLoader {
    /// Loads copies and excerpts in place of blocks, where that is possible. The blocks are in the
    /// order of the read. It takes no further one once they cost `max_bytes`, which includes those
    /// that have yet to be read.
    pub(crate) fn narrow(
        &self,
        stream: &Stream,
        subjects: &[String],
        blocks: &[BlockLocation],
        backwards: bool,
        max_bytes: usize,
    ) -> NarrowedBlocks {
        debug_assert!(max_bytes > 0);
        let mut excerpts = Excerpts::new(self, stream, subjects);
        let copies = match excerpts {
            None => Vec::new(),
            Some(_) if backwards => {
                let ascending = Vec::from_iter(blocks.iter().rev().copied());
                let mut copies = self.copies(stream, subjects, &ascending);
                copies.resize(blocks.len(), Vec::new());
                copies.reverse();
                copies
            }
            Some(_) => self.copies(stream, subjects, blocks),
        };
        let mut narrowed = NarrowedBlocks::default();
        narrowed.parts.reserve(blocks.len());
        let mut unread_bytes = 0;
        for (source, block) in blocks.iter().enumerate() {
            if unread_bytes + excerpts.as_ref().map_or(0, Excerpts::cost) >= max_bytes {
                break;
            }
            narrowed.taken += 1;
            let copy = copies.get(source).map_or(&[][..], Vec::as_slice);
            let Some(mut parts) = excerpts.as_mut().and_then(|it| it.add(block, copy)) else {
                unread_bytes += block.len();
                narrowed.parts.push(NarrowedPart { source, location: *block, loaded_at: None });
                continue;
            };
            if backwards {
                parts.reverse();
            }
            for (location, at) in parts {
                narrowed.parts.push(NarrowedPart { source, location, loaded_at: Some(at) });
            }
        }
        narrowed.loaded = excerpts.and_then(Excerpts::into_batch);
        narrowed
    }
}

/// Excerpts and blocks of one stream, one after the other.
struct Excerpts<'a> {
    loader: &'a BlockLoader,
    stream: &'a Stream,
    /// Empty if all subjects are wanted.
    tags: Vec<u16>,
    bytes: Vec<u8>,
    /// The size of the blocks that were read only to build their directories.
    scanned_bytes: usize,
}

impl<'a> Excerpts<'a> {
    /// `None` if there are so many subjects that blocks are better read whole.
    fn new(loader: &'a BlockLoader, stream: &'a Stream, subjects: &[String]) -> Option<Self> {
        (subjects.len() <= MAX_SUBJECTS).then_some(())?;
        let mut tags = Vec::new();
        for tag in subjects.iter().map(|subject| subject_tag(subject.as_bytes())) {
            tags.extend((!tags.contains(&tag)).then_some(tag));
        }
        Some(Excerpts { loader, stream, tags, bytes: Vec::new(), scanned_bytes: 0 })
    }

    /// The bytes that it has read so far.
    fn cost(&self) -> usize {
        self.bytes.len() + self.scanned_bytes
    }

    /// Adds what stands for a block, given its [copy](BlockLoader::copies). `None` if it has to be
    /// read as usual, as it does with removed events or damage, which is not recorded here.
    fn add(&mut self, block: &BlockLocation, copy: &[u8]) -> Option<Vec<Loaded>> {
        match (copy.is_empty(), self.tags.is_empty()) {
            (true, true) => None,
            (false, true) => Some(self.add_whole(block, copy)),
            (true, false) => self.add_from_log(block),
            (false, false) => self.add_copied(block, copy),
        }
    }

    fn add_whole(&mut self, block: &BlockLocation, bytes: &[u8]) -> Vec<Loaded> {
        self.bytes.extend_from_slice(bytes);
        vec![(*block, self.bytes.len() - bytes.len())]
    }

    fn add_copied(&mut self, block: &BlockLocation, copy: &[u8]) -> Option<Vec<Loaded>> {
        let (identity, mut loaded) = (&self.stream.identity, Vec::new());
        self.bytes.reserve(8 << 10);
        for event in events_in(copy) {
            let (index, body) = event.filter(|(index, _)| *index < block.count)?;
            let (first_offset, at) = (block.first_offset + u64::from(index), self.bytes.len());
            (!self.stream.has_removed(first_offset..first_offset + 1)).then_some(())?;
            let (body_len, body_crc, count, key_id, content, chain) = Default::default();
            let header = BlockHeader {
                flags: BLOCK_FLAG_ATTRIBUTES,
                tenant_id: identity.tenant_id,
                stream_id: identity.stream_id,
                timestamp_ns: block.timestamp_ns,
                first_offset,
                body_len,
                body_crc,
                count,
                key_id,
                content,
                chain,
            };
            self.bytes.resize(at + BLOCK_HEADER_BYTES, 0);
            self.bytes.extend_from_slice(body);
            loaded.push((location_of(finish_excerpt(header, at, &mut self.bytes), block), at));
            // A malformed copy must not count as damage in the log.
            parse_block(&self.bytes[at..]).ok()?;
        }
        // The copies of several subjects follow each other.
        loaded.sort_unstable_by_key(|(location, _)| location.first_offset);
        Some(loaded)
    }

    fn add_from_log(&mut self, block: &BlockLocation) -> Option<Vec<Loaded>> {
        let (loader, stream, mut whole) = (self.loader, self.stream, None);
        let is_retained = || {
            !stream.has_removed(block.first_offset..block.end_offset())
                && stream.check_alive().is_ok()
        };
        (block.count as usize >= MIN_EVENTS_PER_MATCH && is_retained()).then_some(())?;
        let mut directory = loader.partial_reads.directory(block);
        if directory.is_none() {
            let bytes = whole.insert(loader.read_start(block, block.len()).ok()?);
            let view = parse_block(bytes).ok();
            let view = view.filter(|it| ExpectedBlock::new(stream, block).matches(&it.header))?;
            directory = EventDirectory::new(&view).map(Arc::new);
            if let Some(directory) = &directory {
                loader.partial_reads.remember_directory(block, directory.clone(), is_retained);
            }
        }
        if let Some(directory) = directory
            && let indexes = directory.find(&self.tags)
            && indexes.len() * MIN_EVENTS_PER_MATCH <= block.count as usize
        {
            if whole.is_some() {
                self.scanned_bytes += block.len();
            }
            return indexes.into_iter().map(|at| self.add_event(block, &directory, at)).collect();
        }
        Some(self.add_whole(block, &whole?))
    }

    fn add_event(
        &mut self,
        block: &BlockLocation,
        directory: &EventDirectory,
        index: usize,
    ) -> Option<Loaded> {
        let start = self.bytes.len();
        let read = |at, data: &mut [u8]| {
            self.loader.read_one(&BlockLocation { start: block.start + at, ..*block }, data).ok()
        };
        Some((location_of(directory.write_excerpt(index, read, &mut self.bytes)?, block), start))
    }

    /// `None` if nothing was added.
    fn into_batch(self) -> Option<BlockBatch> {
        (!self.bytes.is_empty()).then(|| BlockBatch { bytes: self.bytes.into() })
    }
}

fn location_of(excerpt: BlockHeader, block: &BlockLocation) -> BlockLocation {
    let BlockHeader { first_offset, body_len, count, .. } = excerpt;
    BlockLocation { first_offset, body_len, count, ..*block }
}

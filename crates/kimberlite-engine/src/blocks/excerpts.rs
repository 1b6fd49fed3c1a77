//! Loads a few subjects' events from large blocks, each as a block of its own.
//!
//! The first read of a block validates all of it, and caches its [`EventDirectory`]. Later ones read
//! and validate only the data of their events.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::BlockLocation;
use kimberlite_log::event_directory::{EventDirectory, subject_tag};
use kimberlite_wire::block::{BlockHeader, BlockView};

use super::batch::BlockBatch;
use super::loader::BlockLoader;
use super::validation::ExpectedBlock;
use crate::state::{Stream, parse_block};

const MAX_SUBJECTS: usize = 16;
/// A block is read whole if it has fewer events than this for each wanted one.
const MIN_EVENTS_PER_MATCH: usize = 32;

/// Blocks and excerpts, one after the other.
pub(crate) struct Excerpts<'a> {
    loader: &'a BlockLoader,
    tags: Vec<u16>,
    bytes: Vec<u8>,
}

impl<'a> Excerpts<'a> {
    /// `None` if these blocks are better read whole.
    pub(crate) fn new<'b>(
        loader: &'a BlockLoader,
        subjects: &[String],
        mut blocks: impl Iterator<Item = &'b BlockLocation>,
    ) -> Option<Excerpts<'a>> {
        ((1..=MAX_SUBJECTS).contains(&subjects.len()) && blocks.any(is_large)).then_some(())?;
        let mut tags = Vec::new();
        for tag in subjects.iter().map(|subject| subject_tag(subject.as_bytes())) {
            tags.extend((!tags.contains(&tag)).then_some(tag));
        }
        Some(Excerpts { loader, tags, bytes: Vec::with_capacity(4 << 10) })
    }

    /// Adds a block or its excerpts, and returns their locations within the batch. `None` if it
    /// has removed events or is damaged, which is not recorded here.
    pub(crate) fn add(
        &mut self,
        stream: &Stream,
        block: &BlockLocation,
    ) -> Option<Vec<BlockLocation>> {
        let (loader, mut whole) = (self.loader, None);
        let is_retained = || {
            !stream.has_removed(block.first_offset..block.end_offset())
                && stream.check_alive().is_ok()
        };
        is_retained().then_some(())?;
        let mut directory = loader.partial_reads.directory(block);
        if directory.is_none() {
            let view = original(stream, block, whole.insert(self.read(block)?))?;
            directory = is_large(block).then(|| EventDirectory::new(&view)).flatten().map(Arc::new);
            if let Some(directory) = &directory {
                loader.partial_reads.remember_directory(block, directory.clone(), is_retained);
            }
        }
        if let Some(directory) = directory
            && let indexes = directory.find(&self.tags)
            && indexes.len() * MIN_EVENTS_PER_MATCH <= block.count as usize
        {
            return indexes
                .into_iter()
                .map(|index| self.add_event(block, &directory, index))
                .collect();
        }
        let read = || self.read(block).filter(|bytes| original(stream, block, bytes).is_some());
        let (start, whole) = (self.bytes.len() as u32, whole.or_else(read)?);
        self.bytes.extend_from_slice(&whole);
        Some(vec![BlockLocation { start, ..*block }])
    }

    fn read(&self, block: &BlockLocation) -> Option<Bytes> {
        self.loader.read_start(block, block.len()).ok()
    }

    fn add_event(
        &mut self,
        block: &BlockLocation,
        directory: &EventDirectory,
        index: usize,
    ) -> Option<BlockLocation> {
        let start = self.bytes.len() as u32;
        let read = |at, data: &mut [u8]| {
            self.loader.read_one(&BlockLocation { start: block.start + at, ..*block }, data).ok()
        };
        let BlockHeader { first_offset, body_len, count, .. } =
            directory.write_excerpt(index, read, &mut self.bytes)?;
        Some(BlockLocation { first_offset, start, body_len, count, ..*block })
    }

    pub(crate) fn into_batch(self) -> BlockBatch {
        BlockBatch { bytes: self.bytes.into() }
    }
}

fn is_large(block: &BlockLocation) -> bool {
    block.count as usize >= MIN_EVENTS_PER_MATCH
}

fn original<'a>(stream: &Stream, block: &BlockLocation, bytes: &'a [u8]) -> Option<BlockView<'a>> {
    parse_block(bytes).ok().filter(|view| ExpectedBlock::new(stream, block).matches(&view.header))
}

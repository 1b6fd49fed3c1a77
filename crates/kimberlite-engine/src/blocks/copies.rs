//! Takes events from the copies in the index instead of the log.
//!
//! A copy with a removed event is never used, so whole blocks from the log remain the only source
//! of tombstones and errors.

use bytes::Bytes;
use kimberlite_log::BlockLocation;
use kimberlite_wire::Error;
use kimberlite_wire::block::hide_writer_number;

use super::loader::BlockLoader;
use super::validation::ExpectedBlock;
use crate::state::Stream;

impl BlockLoader {
    /// The copies of the first of these ascending blocks, as [`kimberlite_log::LogIndex::copies_of`]
    /// returns them. Only a loader with a cache has any. Copies of whole blocks are validated.
    pub(crate) fn copies(
        &self,
        stream: &Stream,
        subjects: &[String],
        blocks: &[BlockLocation],
    ) -> Vec<Vec<u8>> {
        let indexed = self.index().indexed_segments();
        let blocks = &blocks[..blocks.partition_point(|it| u64::from(it.segment) <= indexed)];
        let Some(cache) = self.cache.as_ref().filter(|_| !blocks.is_empty()) else {
            return Vec::new();
        };
        let older = &blocks[..cache.count_older(blocks)];
        let found = self.index().copies_of(stream.identity.stream_id, subjects, older);
        let mut copies = found.filter(|_| stream.check_alive().is_ok()).unwrap_or_default();
        for (copy, block) in copies.iter_mut().zip(older).filter(|_| subjects.is_empty()) {
            let is_valid = copy.len() == block.len()
                && !stream.has_removed(block.first_offset..block.end_offset())
                && ExpectedBlock::new(stream, block).is_original(copy);
            copy.truncate(if is_valid { block.len() } else { 0 });
        }
        copies
    }

    /// Reads a stream's blocks one after the other, without their writers' numbers. Those from the
    /// log are not validated.
    pub(super) fn read_or_copy(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
    ) -> Result<Bytes, Error> {
        let mut copies = self.copies(stream, &[], blocks);
        if copies.iter().all(Vec::is_empty) {
            return self.read((blocks, Some(stream)), hide_writer_number);
        }
        copies.resize(blocks.len(), Vec::new());
        let others = blocks.iter().zip(&copies).filter(|(_, copy)| copy.is_empty());
        let others = Vec::from_iter(others.map(|(block, _)| *block));
        let mut stored = self.read((&others, Some(stream)), hide_writer_number)?;
        let mut all = Vec::with_capacity(blocks.iter().map(BlockLocation::len).sum());
        for (block, mut copy) in blocks.iter().zip(copies) {
            hide_writer_number(&mut copy);
            match copy.is_empty() {
                true => all.extend_from_slice(&stored.split_to(block.len())),
                false => all.append(&mut copy),
            }
        }
        Ok(all.into())
    }
}

//! Stored bytes of several blocks, each of which is validated when it is accessed.

use bytes::Bytes;
use kimberlite_log::BlockLocation;
use kimberlite_wire::Error;
use kimberlite_wire::block::{BlockHeader, BlockView};
use kimberlite_wire::stored_block::{StoredBlock, outline};

use super::loader::BlockLoader;
use super::validation::ExpectedBlock;
use crate::state::{Stream, parse_block};

/// The blocks may belong to different streams. `at` is a block's position in the batch.
pub(crate) struct BlockBatch {
    pub(super) bytes: Bytes,
}

impl BlockBatch {
    /// Reads blocks one after the other. Damage fails only the access to the damaged block.
    pub(crate) fn read(loader: &BlockLoader, blocks: &[BlockLocation]) -> Result<Self, Error> {
        BlockBatch::read_from(loader, blocks, None)
    }

    /// The same, with their stream if they all have the same one. The cache may then keep them.
    pub(crate) fn read_from(
        loader: &BlockLoader,
        blocks: &[BlockLocation],
        stream: Option<&Stream>,
    ) -> Result<Self, Error> {
        Ok(BlockBatch { bytes: loader.read((blocks, stream), |_| ())? })
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes of a block, which are not validated.
    pub(crate) fn bytes_of(&self, (at, block): (usize, &BlockLocation)) -> &[u8] {
        &self.bytes[at..at + block.len()]
    }

    /// A block in its stored form, which may still contain erased events.
    #[inline]
    pub(crate) fn stored(
        &self,
        loader: &BlockLoader,
        stream: &Stream,
        (at, block): (usize, &BlockLocation),
    ) -> Result<StoredBlock<'_>, Error> {
        ExpectedBlock::new(stream, block).block(self.bytes_of((at, block)), loader.damage())
    }

    /// A block as readers get it. `tombstone` provides the memory if it has erased events.
    #[inline]
    pub(crate) fn visible<'a>(
        &'a self,
        loader: &BlockLoader,
        stream: &Stream,
        (at, block): (usize, &BlockLocation),
        tombstone: &'a mut Vec<u8>,
    ) -> Result<BlockView<'a>, Error> {
        loader
            .later_removals
            .check(stream.identity.stream_id, block.first_offset..block.end_offset())?;
        let stored = self.stored(loader, stream, (at, block))?;
        match stored.original() {
            Some(view) if !has_erased(stream, block) => Ok(view),
            _ => {
                *tombstone = loader.tombstone(stream, block, &stored)?;
                parse_block(tombstone)
            }
        }
    }

    /// Records a block that is valid, but does not match its hash or its stream's hash chain.
    pub(crate) fn reject(
        &self,
        loader: &BlockLoader,
        stream: &Stream,
        (at, block): (usize, &BlockLocation),
    ) -> Error {
        let (why, bytes) = ("it does not match the stream's hash chain", &self.bytes[at..]);
        loader.damage().note_block(block, stream.identity.stream_id, why, Some(bytes))
    }

    /// The whole batch after `validate` has accepted each block, or has written its tombstone.
    fn into_visible(
        self,
        blocks: &[BlockLocation],
        mut validate: impl FnMut(&Self, (usize, &BlockLocation), &mut Vec<u8>) -> Result<(), Error>,
    ) -> Result<Bytes, Error> {
        let (mut visible, mut tombstone, mut copied, mut at) = (Vec::new(), Vec::new(), 0, 0);
        for block in blocks {
            validate(&self, (at, block), &mut tombstone)?;
            if !tombstone.is_empty() {
                visible.extend_from_slice(&self.bytes[copied..at]);
                visible.append(&mut tombstone);
                copied = at + block.len();
            }
            at += block.len();
        }
        if copied == 0 {
            return Ok(self.bytes);
        }
        visible.extend_from_slice(&self.bytes[copied..]);
        Ok(visible.into())
    }
}

impl BlockLoader {
    /// Loads blocks as clients get them. Tombstones differ in length from the stored blocks.
    pub(crate) fn load_checked(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
    ) -> Result<Bytes, Error> {
        let batch = BlockBatch { bytes: self.read_or_copy(stream, blocks)? };
        batch.into_visible(blocks, |batch, (at, block), tombstone| {
            self.later_removals
                .check(stream.identity.stream_id, block.first_offset..block.end_offset())?;
            let bytes = &batch.bytes[at..at + block.len()];
            if has_erased(stream, block) || !ExpectedBlock::new(stream, block).is_original(bytes) {
                batch.visible(self, stream, (at, block), tombstone)?;
            }
            Ok(())
        })
    }

    /// Loads the hashes of blocks that have expired after a retained one, for a verifier.
    pub(crate) fn load_outlines(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
    ) -> Result<Bytes, Error> {
        let batch = BlockBatch::read(self, blocks)?;
        let mut outlines = Vec::new();
        let mut at = 0;
        for block in blocks {
            let header = batch.stored(self, stream, (at, block))?.header;
            if header.is_expired() {
                stream.check_after_prefix(block.first_offset)?;
                return Err(self.unrecorded(stream, block));
            }
            outlines.append(&mut outline(&header));
            at += block.len();
        }
        Ok(outlines.into())
    }

    /// Like [`BlockLoader::load_checked`] with writer numbers, and passes each block to `visit`.
    pub(crate) fn visit(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
        mut visit: impl FnMut(BlockView<'_>) -> Result<(), Error>,
    ) -> Result<Bytes, Error> {
        self.visit_in_place(stream, blocks, |view| visit(*view))
    }

    /// Like [`BlockLoader::visit`], without a copy of each view. That matters to a scan of blocks
    /// with one event each, as does checking for removals once for all blocks.
    pub(crate) fn visit_in_place(
        &self,
        stream: &Stream,
        blocks: &[BlockLocation],
        mut visit: impl FnMut(&BlockView<'_>) -> Result<(), Error>,
    ) -> Result<Bytes, Error> {
        let batch = BlockBatch::read(self, blocks)?;
        let start = blocks.iter().map(|block| block.first_offset).min().unwrap_or(0);
        let end = blocks.iter().map(BlockLocation::end_offset).max().unwrap_or(0);
        let has_no_removals = !stream.has_removed(start..end)
            && self.later_removals.check(stream.identity.stream_id, start..end).is_ok();
        batch.into_visible(blocks, |batch, (at, block), tombstone| {
            let bytes = batch.bytes_of((at, block));
            if has_no_removals
                && let Ok(header) = &BlockHeader::decode(bytes)
                && ExpectedBlock::new(stream, block).matches(header)
                && let Ok(view) = &header.view(bytes)
            {
                return visit(view);
            }
            // This also reports and records any damage.
            visit(&batch.visible(self, stream, (at, block), tombstone)?)
        })
    }
}

#[inline]
fn has_erased(stream: &Stream, block: &BlockLocation) -> bool {
    stream.has_removals() && !stream.erased(block.first_offset..block.end_offset()).is_empty()
}

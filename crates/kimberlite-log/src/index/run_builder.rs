//! Makes the run of one segment from its blocks.

use kimberlite_wire::Attribute;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::stored_block::StoredBlock;

use crate::format::attribute_key::{visit_periods, visit_values, with_view};
use crate::format::block_location::BlockLocation;
use crate::format::run::{RunSource, RunWriter};
use crate::format::run_key::{KeyHasher, KeyKind, RunKey};
use crate::format::word_key::{may_have_words, word_hashes};
use crate::index::fields::{FieldLister, as_candidate, visit_field_keys};

/// A key of a block. It takes 16 bytes, because a segment can have millions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct BlockKey {
    major: u64,
    /// The period for [`KeyKind::StreamPeriod`], and the event's index for [`KeyKind::Field`].
    detail: u32,
    /// An index into the builder's blocks.
    block: u32,
}

#[derive(Debug)]
pub(crate) struct RunBuilder {
    hasher: KeyHasher,
    pub(crate) fields: FieldLister,
    /// The position of the last compaction pass that has rewritten the segment; 0 for none.
    pub(crate) compacted_through: u64,
    /// With their streams' ids, in the order of the log.
    blocks: Vec<(u64, BlockLocation)>,
    keys: Vec<BlockKey>,
    /// False once the attributes of a block could not be read.
    is_complete: bool,
}

impl RunBuilder {
    pub(crate) fn new(hasher: KeyHasher) -> RunBuilder {
        let (fields, blocks, keys) = Default::default();
        RunBuilder { hasher, fields, compacted_through: 0, blocks, keys, is_complete: true }
    }

    /// Adds the block at the start of `bytes`.
    pub(crate) fn add(&mut self, header: &BlockHeader, bytes: &[u8], location: BlockLocation) {
        let (hasher, block, stream_id) = (self.hasher, self.blocks.len() as u32, header.stream_id);
        self.blocks.push((stream_id, location));
        let mut add = |major, detail| self.keys.push(BlockKey { major, detail, block });
        add(RunKey::of_stream(stream_id).major, 0);
        let fields = self.fields.fields_of(header.tenant_id, stream_id);
        let has_values = (header.has_attributes() || fields.len() > 0) && !header.is_expired();
        if !has_values && !may_have_words(header, bytes) {
            return;
        }
        let listed = StoredBlock::parse(bytes).ok().and_then(|stored| {
            for field in fields {
                let id = field.id();
                visit_field_keys(field, &stored, |key, event| add(hasher.field(id, key), event))?;
            }
            word_hashes(&stored, &mut |hash| add(hasher.word(hash), 0));
            with_view(&stored, |view| {
                for attribute in [Attribute::Type, Attribute::Subject, Attribute::EventId] {
                    visit_values(view, attribute, |value| add(hasher.value(attribute, value), 0))?;
                }
                visit_periods(view, |period| {
                    add(KeyKind::Period.major(period.into()), 0);
                    add(KeyKind::StreamPeriod.major(stream_id), period);
                })
            })
        });
        self.is_complete &= listed.is_some();
    }

    /// The memory that the blocks and their keys take.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.blocks[..]) + size_of_val(&self.keys[..])
    }

    /// Passes the postings of all blocks to `take`, in the order of keys and offsets.
    pub(crate) fn visit_postings(&mut self, mut take: impl FnMut(RunKey, &BlockLocation)) {
        self.keys.sort_unstable();
        self.keys.dedup();
        for same in self.keys.chunk_by_mut(|a, b| a.major == b.major) {
            let kind = RunKey { major: same[0].major, minor: 0 };
            if !kind.is(KeyKind::StreamPeriod) {
                same.sort_by_key(|key| (self.blocks[key.block as usize].0, key.block));
            }
            for BlockKey { major, detail, block } in &*same {
                let (mut minor, mut posting) = self.blocks[*block as usize];
                if kind.is(KeyKind::StreamPeriod) {
                    minor = (*detail).into();
                } else if kind.is(KeyKind::Field) {
                    posting.first_offset += u64::from(*detail);
                    posting.count = 1;
                }
                take(RunKey { major: *major, minor }, &posting);
            }
        }
    }

    /// Encodes the run. `None` if it would lack keys, and so hide a malformed block from searches.
    pub(crate) fn finish(mut self, source: &RunSource) -> Option<Vec<u8>> {
        self.is_complete.then_some(())?;
        let mut writer = RunWriter::new();
        self.visit_postings(|key, posting| writer.push(key, posting));
        let (segment, mut ids) = (source.id.first, Vec::from_iter(self.fields.complete_ids()));
        let covered =
            BlockLocation { segment: segment as u32, ..as_candidate(segment..segment + 1) };
        ids.sort_unstable();
        ids.into_iter().for_each(|id| writer.push(RunKey::of_coverage(id), &covered));
        if let first_offset @ 1.. = self.compacted_through {
            writer.push(RunKey::of_compaction(segment), &BlockLocation { first_offset, ..covered });
        }
        let (header, (_, mut bytes)) = (writer.finish(source), writer.take());
        bytes[..header.len()].copy_from_slice(&header);
        Some(bytes)
    }
}

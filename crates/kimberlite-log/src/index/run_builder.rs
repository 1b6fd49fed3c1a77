//! Makes the run of one segment from its blocks.

use kimberlite_wire::Attribute;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::stored_block::StoredBlock;

use crate::event_copies::{EventCopier, MAX_BLOCK_BYTES, MAX_COPY_BYTES};
use crate::format::attribute_key::{visit_periods, visit_values, with_view};
use crate::format::block_location::BlockLocation;
use crate::format::bytes::u16_at;
use crate::format::run::{RunSource, RunWriter};
use crate::format::run_key::{COPIES_ID, KeyHasher, KeyKind, NO_SUBJECT, RunKey, SPELLINGS_ID};
use crate::format::spelling_key::{ListedEvents, second_spelling, visit_without_subject};
use crate::format::word_key::{may_have_words, word_hashes};
use crate::index::fields::{FieldLister, as_candidate, visit_field_keys};

/// The events after this much of a segment get no copies, which bounds the builder's memory.
const MAX_COPIED_BYTES: usize = 128 << 20;

/// The `detail` of a [`KeyKind::Field`] key that lists all events of its block.
const ALL_EVENTS: u32 = u32::MAX;

/// A key of a block. It takes 16 bytes, because a segment can have millions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BlockKey {
    major: u64,
    /// The period for [`KeyKind::StreamPeriod`], and the event's index for [`KeyKind::Field`]. For
    /// a key with a copy, the position of that among the builder's.
    detail: u32,
    /// An index into the builder's blocks.
    block: u32,
}

impl BlockKey {
    /// Its fields as one number, which sorts without branches.
    fn rank(&self) -> u128 {
        u128::from(self.major) << 64 | u128::from(self.detail) << 32 | u128::from(self.block)
    }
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
    pub(crate) has_copies: bool,
    /// Each copy follows its length, in two bytes.
    copies: Vec<u8>,
    /// False once the attributes of a block could not be read.
    is_complete: bool,
}

impl RunBuilder {
    pub(crate) fn new(hasher: KeyHasher) -> RunBuilder {
        let (fields, blocks, keys, has_copies, copies, compacted_through) = Default::default();
        let is_complete = true;
        RunBuilder {
            hasher,
            fields,
            compacted_through,
            blocks,
            keys,
            has_copies,
            copies,
            is_complete,
        }
    }

    /// Adds the block at the start of `bytes`. `is_sparse` says whether its stream has had few
    /// blocks in the segment so far.
    pub(crate) fn add(
        &mut self,
        (header, bytes): (&BlockHeader, &[u8]),
        location: BlockLocation,
        is_sparse: bool,
    ) {
        self.add_parsed((header, bytes), location, is_sparse, || StoredBlock::parse(bytes).ok());
    }

    /// The same for a caller that may have parsed the block already. Blocks without keys of their
    /// own are not parsed.
    pub(crate) fn add_parsed<'a>(
        &mut self,
        (header, bytes): (&BlockHeader, &[u8]),
        location: BlockLocation,
        is_sparse: bool,
        parse: impl FnOnce() -> Option<StoredBlock<'a>>,
    ) {
        let (hasher, block, stream_id) = (self.hasher, self.blocks.len() as u32, header.stream_id);
        self.blocks.push((stream_id, location));
        let mut add = |major, detail| self.keys.push(BlockKey { major, detail, block });
        let (copies, has_copies) = (&mut self.copies, self.has_copies);
        let whole = bytes.get(..header.block_len()).filter(|block| {
            has_copies && is_sparse && block.len() <= MAX_BLOCK_BYTES && !header.is_compacted()
        });
        let copy = whole.map_or(0, |block| keep(copies, |out| out.extend_from_slice(block)));
        add(RunKey::of_stream(stream_id).major, copy);
        let fields = self.fields.fields_of(header.tenant_id, stream_id);
        let has_values = header.has_attributes() || header.is_redacted() || fields.len() > 0;
        if (!has_values || header.is_expired()) && !may_have_words(header, bytes) {
            if !header.is_expired() {
                add(NO_SUBJECT, ALL_EVENTS);
            }
            return;
        }
        let listed = parse().and_then(|stored| {
            for field in fields {
                let id = field.id();
                visit_field_keys(field, &stored, |key, event| add(hasher.field(id, key), event))?;
            }
            word_hashes(&stored, &mut |hash| add(hasher.word(hash), 0));
            with_view(&stored, |view| {
                let subjects = view.attributes().column(Attribute::Subject).filter(|_| has_copies);
                let copier = subjects.as_ref().and_then(|_| EventCopier::new(view));
                for attribute in [Attribute::Type, Attribute::Subject, Attribute::EventId] {
                    if attribute != Attribute::Subject || copier.is_none() {
                        visit_values(view, attribute, |it| add(hasher.value(attribute, it), 0))?;
                    }
                }
                if let Some((copier, subjects)) = copier.zip(subjects) {
                    for same in by_subject(hasher, subjects).chunk_by(|a, b| a.0 == b.0) {
                        let indexes = same.iter().map(|(_, index)| *index);
                        add(same[0].0, keep(copies, |out| copier.copy(indexes, out)));
                    }
                }
                visit_values(view, Attribute::Subject, |subject| {
                    if let Some(folded) = second_spelling(subject) {
                        add(hasher.spelling(&folded), ALL_EVENTS);
                    }
                })?;
                visit_without_subject(view, |events| match events {
                    ListedEvents::All => add(NO_SUBJECT, ALL_EVENTS),
                    ListedEvents::One(index) => add(NO_SUBJECT, index),
                });
                visit_periods(view, |period| {
                    add(KeyKind::Period.major(period.into()), 0);
                    add(KeyKind::StreamPeriod.major(stream_id), period);
                })
            })
        });
        self.is_complete &= listed.is_some();
    }

    /// The memory that the blocks, their keys and their copies take.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.blocks[..]) + size_of_val(&self.keys[..]) + self.copies.len()
    }

    /// Passes the postings of all blocks to `take` with their copies, in the order of keys and
    /// offsets.
    pub(crate) fn visit_postings<'a>(
        &'a mut self,
        mut take: impl FnMut(RunKey, &BlockLocation, &'a [u8]),
    ) {
        self.keys.sort_unstable_by_key(BlockKey::rank);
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
                } else if kind.is(KeyKind::Field) && *detail != ALL_EVENTS {
                    posting.first_offset += u64::from(*detail);
                    posting.count = 1;
                }
                let mut copy = &[][..];
                if let (at @ 1.., true) = (*detail as usize, kind.has_locations()) {
                    copy = &self.copies[at..][..u16_at(&self.copies, at - 2).into()];
                }
                take(RunKey { major: *major, minor }, &posting, copy);
            }
        }
    }

    /// Encodes the run. `None` if it would lack keys, and so hide a malformed block from searches.
    pub(crate) fn finish(
        mut self,
        source: &RunSource,
        is_sparse: impl Fn(u64) -> bool,
    ) -> Option<Vec<u8>> {
        self.is_complete.then_some(())?;
        let mut writer = RunWriter::new(0);
        self.visit_postings(|key, posting, copy| {
            let is_dropped = !copy.is_empty() && key.is(KeyKind::Stream) && !is_sparse(key.minor);
            writer.push(key, posting, if is_dropped { &[] } else { copy });
        });
        let (segment, mut ids) = (source.id.first, Vec::from_iter(self.fields.complete_ids()));
        let covered =
            BlockLocation { segment: segment as u32, ..as_candidate(segment..segment + 1) };
        ids.extend(self.has_copies.then_some(COPIES_ID));
        ids.push(SPELLINGS_ID);
        ids.sort_unstable();
        ids.into_iter().for_each(|id| writer.push(RunKey::of_coverage(id), &covered, &[]));
        if let first_offset @ 1.. = self.compacted_through {
            let pass = BlockLocation { first_offset, ..covered };
            writer.push(RunKey::of_compaction(segment), &pass, &[]);
        }
        let (header, (_, mut bytes)) = (writer.finish(source), writer.take());
        bytes[..header.len()].copy_from_slice(&header);
        Some(bytes)
    }
}

/// Adds what `write` appends to the copies, and returns its position; 0 if that is nothing.
fn keep(copies: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) -> u32 {
    let at = copies.len() + 2;
    copies.resize(at, 0);
    if at < MAX_COPIED_BYTES {
        write(copies);
    }
    let len = copies.len() - at;
    debug_assert!(len <= MAX_COPY_BYTES);
    copies[at - 2..at].copy_from_slice(&(len as u16).to_le_bytes());
    copies.truncate(if len == 0 { at - 2 } else { at + len });
    if len == 0 { 0 } else { at as u32 }
}

/// The sorted keys of a block's subjects, each with the index of its event.
fn by_subject<'a>(
    hasher: KeyHasher,
    subjects: impl Iterator<Item = &'a [u8]>,
) -> Vec<(u64, usize)> {
    let present = subjects.enumerate().filter(|(_, subject)| !subject.is_empty());
    let mut keys =
        Vec::from_iter(present.map(|(at, it)| (hasher.value(Attribute::Subject, it), at)));
    keys.sort_unstable();
    keys
}

//! Selects the events of an erasure and builds its records, in bounded steps.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_proof::{Erase, ErasedRange, Hash, SharedBlock};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Attribute, Error, limit};

use super::mentions::HeldMentions;
use super::part::Part;
use super::rules::Rules;
use super::scope_streams::candidate_streams;
use super::subject_matches::SubjectMatches;
use super::survivors::SurvivorSearch;
use crate::blocks::{BlockBatch, BlockLoader, BlockSearch, is_authentic, tombstone_hash};
use crate::read::ReadPath;
use crate::state::{
    Command, ErasedId, GapMarks, IdKey, Stream, StreamNote, column_values, id_hash, parse_block,
};

/// The work of one step, in bytes read.
const STEP_COST: usize = 16 << 20;

/// What a lookup, a block and an erased range each count for. This also bounds a step's records.
const ITEM_COST: usize = 4 << 10;

/// Without subjects, a larger selection marks no survivors, because each step would search the
/// whole stream for them. Only the erasure of a whole stream is that large.
const MAX_MARKED_SELECTION: u64 = 1 << 17;

pub(crate) struct EraseSearch {
    reference: Hash,
    pub(crate) subjects: SubjectMatches,
    filter: AttributeFilter,
    /// The selected offsets of the first stream.
    offsets: OffsetSet,
    /// Replaces `offsets` in the streams that it has.
    offsets_by_stream: BTreeMap<u64, OffsetSet>,
    rules: Rules,
    /// Ordered by id.
    streams: VecDeque<Arc<Stream>>,
    /// Where the search of the first stream continues.
    next_offset: u64,
    cost: usize,
    /// In a restore, blocks may be redacted already. These are the body hashes in their records.
    pub(crate) restored_hashes: Option<Arc<HashSet<Hash>>>,
    /// Without it, event ids are not collected.
    pub(crate) id_key: Option<IdKey>,
    /// The kept events and erased ids so far, which the caller may take.
    pub(crate) notes: Vec<StreamNote>,
    /// With it, `mentioning` collects the erased events whose data mentions a held subject.
    pub(crate) held: Option<HeldMentions>,
    pub(crate) mentioning: Vec<(u64, u64)>,
    /// With it, `marks` collects those of each record.
    pub(crate) survivors: Option<SurvivorSearch>,
    marks: Vec<GapMarks>,
    has_subjects: bool,
    /// The number of selected offsets in the first stream.
    selected_count: u64,
}

impl EraseSearch {
    pub(crate) fn new(
        reference: Hash,
        (streams, subjects, offsets): (Vec<Arc<Stream>>, &[String], OffsetSet),
        rules: Rules,
    ) -> EraseSearch {
        EraseSearch {
            reference,
            subjects: SubjectMatches::new(subjects),
            filter: AttributeFilter::for_similar_subjects(subjects),
            offsets,
            offsets_by_stream: BTreeMap::new(),
            rules,
            streams: streams.into(),
            next_offset: 0,
            cost: 0,
            restored_hashes: None,
            id_key: None,
            notes: Vec::new(),
            held: None,
            mentioning: Vec::new(),
            survivors: None,
            marks: Vec::new(),
            has_subjects: !subjects.is_empty(),
            selected_count: 0,
        }
    }

    /// The search for a filing's events. `kept` has those that its request has kept. A stream that
    /// has been deleted since the filing is left out.
    pub(crate) fn of_filing(
        reads: &ReadPath,
        (tenant_id, reference): (u64, Hash),
        Part { filing, subjects, .. }: &Part,
        kept: BTreeMap<u64, OffsetSet>,
        rules: Rules,
    ) -> Result<EraseSearch, Error> {
        let selection = &filing.selection;
        let selected = (Vec::new(), &subjects[..], selection.offsets.clone());
        let mut search = EraseSearch::new(reference, selected, rules);
        let by_id =
            |id: &u64| reads.applied.catalogue().client_stream(tenant_id, *id).ok().cloned();
        if filing.is_of_kept {
            search.streams.extend(kept.keys().filter_map(by_id));
            search.offsets_by_stream = kept;
        } else if selection.stream_id != 0 {
            search.streams.extend(by_id(&selection.stream_id));
        } else {
            let scope = (tenant_id, selection.prefix.as_str());
            let streams = candidate_streams(reads, scope, &search.filter, search.rules.position)?;
            search.streams = streams.into();
        }
        Ok(search)
    }

    /// Drops the streams that have no events after a position.
    pub(crate) fn changed_after(mut self, position: u64) -> EraseSearch {
        self.streams.retain(|stream| stream.last_index() > position);
        self
    }

    fn note(&mut self, stream_id: u64) -> &mut StreamNote {
        if self.notes.last().is_none_or(|last| last.stream_id != stream_id) {
            self.notes.push(StreamNote { stream_id, ..StreamNote::default() });
        }
        let last = self.notes.len() - 1;
        &mut self.notes[last]
    }

    /// Takes the commands that must precede the records so far.
    pub(crate) fn take_marks(&mut self, tenant_id: u64) -> impl Iterator<Item = Command> {
        self.marks.drain(..).map(move |marks| Command::MarkGaps { tenant_id, marks })
    }

    pub(crate) fn is_done(&self) -> bool {
        self.streams.is_empty()
    }

    /// The next records, possibly none.
    pub(crate) fn step(&mut self, loader: &BlockLoader) -> Result<Vec<Erase>, Error> {
        let mut records = Vec::new();
        self.cost = 0;
        while self.cost < STEP_COST
            && let Some(stream) = self.streams.front().cloned()
        {
            let (reference, stream_id) = (self.reference, stream.identity.stream_id);
            if let Some(offsets) = self.offsets_by_stream.remove(&stream_id) {
                self.offsets = offsets;
            }
            let mut record = Erase { reference, stream_id, ..Erase::default() };
            if self.search(loader, &stream, &mut record)? {
                self.streams.pop_front();
                self.next_offset = 0;
            }
            if !record.ranges.is_empty() {
                let is_by_offset = self.offsets != OffsetSet::all();
                if let Some(survivors) = &mut self.survivors {
                    self.marks.push(survivors.marks(loader, &stream, &record, is_by_offset)?);
                }
                records.push(Erase { genesis: stream.identity.genesis(), ..record });
            }
        }
        Ok(records)
    }

    /// Returns whether it has reached the stream's end.
    fn search(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        record: &mut Erase,
    ) -> Result<bool, Error> {
        let end = stream.end_at(loader.index(), self.rules.position)?;
        let kept_from_ns = self.rules.kept_from_ns(stream);
        self.selected_count = self.offsets.within(0..end).map(|it| it.end - it.start).sum();
        while self.cost < STEP_COST {
            self.cost += ITEM_COST;
            let from = self.next_offset.max(stream.first_offset());
            let Some(offsets) = self.offsets.within(from..end).next() else { return Ok(true) };
            let filter = self.filter.clone();
            let mut search = BlockSearch::new(&filter, offsets);
            search.step(loader, stream, |block| {
                let is_kept = kept_from_ns.is_some_and(|from_ns| block.timestamp_ns >= from_ns);
                self.add_block(loader, stream, block, is_kept, record)?;
                Ok((self.cost >= STEP_COST).then_some(()))
            })?;
            self.next_offset = search.rest.start;
        }
        Ok(false)
    }

    fn add_block(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        block: &BlockLocation,
        is_kept: bool,
        record: &mut Erase,
    ) -> Result<(), Error> {
        let (stream_id, offsets) = (record.stream_id, block.first_offset..block.end_offset());
        let mut erased = OffsetSet::from_iter(stream.erased(offsets.clone()));
        if erased.covers(offsets.clone()) {
            return Ok(());
        }
        self.cost += ITEM_COST + block.len();
        let batch = BlockBatch::read(loader, &[*block])?;
        let stored = batch.stored(loader, stream, (0, block))?;
        // Otherwise, the record would vouch for altered survivors.
        if !self.is_intact(stream, &stored, &offsets) {
            return Err(loader.damage().note(block, stream_id, "it does not match its hash"));
        }
        let visible = stored.tombstone(&[])?;
        let view = parse_block(&visible)?;
        let (section, chain) = (view.attributes(), stored.header.chain);
        let subjects = column_values(section, Attribute::Subject, block.count)?;
        let ids = column_values(section, Attribute::EventId, block.count)?;
        let window_start = stream.head().0.saturating_sub(limit::IDEMPOTENCY_WINDOW_EVENTS);
        let (mut added, mut survivors) = (0, 0);
        let is_large = !self.has_subjects && self.selected_count > MAX_MARKED_SELECTION;
        // In a restore, the erasure may have redacted the block already.
        let redacted = OffsetSet::from_iter(stored.erased());
        let events = offsets.clone().zip(view.events());
        for (((offset, data), subject), id) in events.zip(subjects).zip(ids) {
            if erased.contains(offset) {
                continue;
            }
            let is_selected = self.offsets.contains(offset) && self.subjects.add(subject);
            if !is_selected || is_kept || self.rules.is_held(stream, subject) {
                survivors += 1;
                if is_selected {
                    self.note(stream_id).kept.insert(offset..offset + 1);
                }
                continue;
            }
            added += 1;
            if let Some(search) = &mut self.survivors {
                search.add((!is_large && !redacted.contains(offset)).then_some(subject), offset);
            }
            if self.held.as_ref().is_some_and(|held| held.is_in(data, subject)) {
                self.mentioning.push((stream_id, offset));
            }
            if let Some(key) = self.id_key.filter(|_| offset >= window_start && !id.is_empty()) {
                let hash = id_hash(&key, stream_id, id);
                self.note(stream_id).ids.push(ErasedId { hash, offset });
            }
            erased.insert(offset..offset + 1);
            let joined = record.ranges.pop_if(|last| last.end_offset == offset);
            self.cost += if joined.is_some() { 0 } else { ITEM_COST };
            let first_offset = joined.map_or(offset, |last| last.first_offset);
            record.ranges.push(ErasedRange { first_offset, end_offset: offset + 1, chain });
        }
        record.unsalted += if section.has_salt() { 0 } else { added };
        if added > 0 && survivors > 0 {
            let body_hash = tombstone_hash(&stored, &Vec::from_iter(erased.within(offsets)))?;
            record.shared.push(SharedBlock { first_offset: block.first_offset, chain, body_hash });
            record.survivors += survivors;
        }
        Ok(())
    }

    fn is_intact(&self, stream: &Stream, block: &StoredBlock<'_>, offsets: &Range<u64>) -> bool {
        let is_restored = |hashes: &Arc<HashSet<Hash>>| {
            tombstone_hash(block, &[])
                .is_ok_and(|hash| block.erased().first() == Some(offsets) || hashes.contains(&hash))
        };
        is_authentic(stream, block) || self.restored_hashes.as_ref().is_some_and(is_restored)
    }
}

//! Checks that the runs list a stream's blocks under all of their keys, and that their copies are
//! right, for a verification.
//!
//! It looks up the keys in sorted batches, and reads a page at most once for each batch. Where that
//! would take more reads than the run has pages, [`ListingSums`] confirm most keys instead. The
//! cost therefore depends on the size of the stream, not on that of the log.

use std::sync::Arc;

use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use super::LogIndex;
use super::fields::FieldLister;
use super::rebuild::{IndexResult, Unreadable};
use super::run_builder::RunBuilder;
use super::runs::checked_pages::CheckedPage;
use super::runs::listing_sums::{ListingSums, SummedKeys, Wanted};
use super::runs::reader::RunReader;
use super::runs::search::{offsets_in, overlap};
use super::segment_index::SegmentIndex;
use crate::errors::storage;
use crate::event_copies::events_in;
use crate::format::block_location::BlockLocation;
use crate::format::file_names;
use crate::format::run_key::{KeyKind, RunKey, SPELLINGS_ID};
use crate::format::run_page::RunPosting;
use crate::offset_set::OffsetSet;

/// The memory for the keys and copies of a batch. Looking them up takes up to 4.5 times as much
/// again.
const BATCH_BYTES: usize = 4 << 20;

/// Takes the blocks of one stream in order, and fails with CORRUPTION if a run hides or
/// changes an event.
#[derive(Debug)]
pub struct ListingCheck {
    index: Arc<SegmentIndex>,
    stream_id: u64,
    position: u64,
    field_ids: Vec<u64>,
    batch: Option<RunBuilder>,
    /// The erased offsets in the batch.
    erased: OffsetSet,
    /// Only runs that had blocks of the last batch keep their sums.
    sums: Vec<ListingSums>,
}

impl ListingCheck {
    /// The blocks must lack the events that were removed up to `position`.
    pub fn new(index: &LogIndex, stream_id: u64, position: u64) -> ListingCheck {
        let index = index.segments.clone();
        let (field_ids, batch, erased, sums) = Default::default();
        ListingCheck { index, stream_id, position, field_ids, batch, erased, sums }
    }

    /// Adds the next block, with the bytes from which it was parsed.
    pub fn add(
        &mut self,
        block: &StoredBlock<'_>,
        bytes: &[u8],
        location: &BlockLocation,
    ) -> Result<(), Error> {
        // Later segments are searched through lists that are built from their blocks.
        if u64::from(location.segment) > self.index.indexed() {
            return Ok(());
        }
        let batch = self.batch.get_or_insert_with(|| {
            let (mut batch, fields) = (RunBuilder::new(self.index.hasher), self.index.fields());
            self.field_ids = fields.iter().map(|field| field.id()).chain([SPELLINGS_ID]).collect();
            (batch.fields, batch.has_copies) =
                (FieldLister::new(fields), self.index.is_exclusive());
            self.erased = OffsetSet::default();
            batch
        });
        block.erased().into_iter().for_each(|offsets| self.erased.insert(offsets));
        batch.add_parsed((&block.header, bytes), *location, true, || Some(*block));
        if batch.bytes() < BATCH_BYTES { Ok(()) } else { self.flush() }
    }

    /// Checks the blocks that are not checked yet. A run that hides one is no longer used.
    pub fn flush(&mut self) -> Result<(), Error> {
        let Some(mut batch) = self.batch.take() else { return Ok(()) };
        let tombstones = self.tombstones();
        let mut wanted = Vec::new();
        let has_copies = batch.has_copies;
        batch.visit_postings(|key, posting, copy| {
            wanted.extend((key.major != tombstones).then_some((key, *posting, copy)));
        });
        let mut result = Ok(());
        let mut earlier_sums = std::mem::take(&mut self.sums);
        for reader in self.index.roots().iter().filter_map(|part| part.reader(&self.index)) {
            let at = earlier_sums.iter().position(|sums| sums.serial == reader.run.serial);
            let mut sums = at.map(|at| earlier_sums.swap_remove(at));
            match self.first_hidden(reader, &wanted, has_copies, &mut sums) {
                Ok(None) => self.sums.extend(sums),
                Ok(Some(offset)) => {
                    reader.reject();
                    result = Err(self.error(reader, offset));
                }
                Err(Unreadable::Io(error)) => return Err(storage("read the index", &error)),
                // Damage hides nothing, because readers notice it too.
                Err(_) => self.index.discard_run(reader.run.serial),
            }
        }
        result
    }

    /// The major part of the tombstones' key. Searches for tombstones do not use the index.
    fn tombstones(&self) -> u64 {
        self.index.hasher.value(Attribute::Type, ERASED_TYPE.as_bytes())
    }

    /// The offset of the first of these postings that a search would miss because of a run, or
    /// whose copy is wrong. It starts, advances or drops the run's sums.
    fn first_hidden(
        &self,
        reader: RunReader<'_>,
        wanted: &[Wanted<'_>],
        has_copies: bool,
        sums: &mut Option<ListingSums>,
    ) -> IndexResult<Option<u64>> {
        let is_inside = |it: &BlockLocation| reader.run.id.segments().contains(&it.segment.into());
        let blocks = wanted.iter().take_while(|(key, ..)| key.is(KeyKind::Stream));
        let (mut blocks, claimed) = (blocks.map(|it| &it.1), reader.offsets_of(self.stream_id)?);
        // A search asks only the run that claims an offset.
        let is_claimed = |block: &BlockLocation| {
            claimed.as_ref().is_some_and(|claimed| overlap(claimed, &offsets_in(block)).is_some())
        };
        if let Some(block) = blocks.clone().find(|block| is_claimed(block) && !is_inside(block)) {
            return Ok(Some(block.first_offset));
        } else if !blocks.any(is_inside) {
            *sums = None;
            return Ok(None);
        }
        // Searches ignore the run for a field that it lacks in any segment.
        let mut field_ids = Vec::new();
        let mut lacking = Vec::new();
        for id in &self.field_ids {
            match reader.has_field(*id)? {
                true => field_ids.push(*id),
                false => lacking.push(*id),
            }
        }
        let mut inside = Vec::from_iter(wanted.iter().filter(|(_, posting, _)| is_inside(posting)));
        if let Some(claimed) = claimed.filter(|_| sums.is_none()) {
            let stream_id = self.stream_id;
            let keys = SummedKeys { stream_id, tombstones: self.tombstones(), field_ids };
            *sums = ListingSums::start_if_cheaper(reader, keys, &claimed, &inside)?;
        }
        if let Some(sums) = sums {
            sums.add_batch(reader, &inside)?;
            inside.retain(|(key, posting, _)| !sums.confirms(*key, posting, has_copies));
        }
        inside.retain(|(key, ..)| !key.is(KeyKind::Field) || key.is_of_other_field(&lacking));
        self.look_up(reader, &inside, has_copies)
    }

    /// Searches the run for each of these sorted postings, and returns the offset of the first one
    /// that it lacks, or whose copy is wrong.
    fn look_up(
        &self,
        reader: RunReader<'_>,
        wanted: &[&Wanted<'_>],
        has_copies: bool,
    ) -> IndexResult<Option<u64>> {
        let passes = reader.compactions()?;
        let (mut page, mut page_end, mut next) = (CheckedPage::default(), None, 0);
        for (key, posting, copy) in wanted.iter().copied() {
            // A later pass may have removed events that the block still had.
            if passes.get(&posting.segment.into()).is_some_and(|at| *at > self.position) {
                continue;
            }
            let place = (*key, posting.first_offset);
            if page_end.is_none_or(|end| end <= place) {
                let Some(at) = reader.seek(*key, place.1)? else { return Ok(Some(place.1)) };
                let Some(checked) = reader.read_checked(at)? else { return Ok(Some(place.1)) };
                (page, page_end, next) = (checked, Some(at.entry.last), 0);
            }
            let is_before = |it: &&RunPosting| (it.key, it.location.end_offset()) <= place;
            next += page.postings[next..].iter().take_while(is_before).count();
            let is_right = page.postings.get(next).is_some_and(|listed| {
                let stored = &page.copies[listed.copy.clone()];
                (listed.key == *key && lists(*key, &listed.location, posting))
                    && (stored == *copy || !has_copies || self.is_unused(listed, stored))
            });
            if !is_right {
                return Ok(Some(place.1));
            }
        }
        Ok(None)
    }

    /// Whether reads ignore a posting's copy, as they do until compaction if it has an erased event.
    fn is_unused(&self, posting: &RunPosting, copy: &[u8]) -> bool {
        let is_erased = |offsets| self.erased.within(offsets).next().is_some();
        let offset = |index: u32| posting.location.first_offset + u64::from(index);
        copy.is_empty()
            || match posting.key.is(KeyKind::Stream) {
                true => is_erased(offsets_in(&posting.location)),
                false => {
                    events_in(copy).flatten().any(|(at, _)| is_erased(offset(at)..offset(at) + 1))
                }
            }
    }

    fn error(&self, reader: RunReader<'_>, offset: u64) -> Error {
        let (file, stream_id) = (file_names::run(reader.run.id), self.stream_id);
        let detail = format!(
            "the index file {file} does not agree with the log at offset {offset} of stream \
             {stream_id}, so reads may have been wrong, and erasures may have missed events. A writable database \
             rebuilds the file; verify again, and repeat the erasures since it was changed"
        );
        Error::new(ErrorCode::Corruption, detail).with_value(offset)
    }
}

/// Whether a run's posting leads to a block or an event.
fn lists(key: RunKey, listed: &BlockLocation, wanted: &BlockLocation) -> bool {
    match key.has_locations() {
        true => listed == wanted,
        false => {
            listed.segment == wanted.segment
                && overlap(&offsets_in(listed), &offsets_in(wanted)) == Some(offsets_in(wanted))
        }
    }
}

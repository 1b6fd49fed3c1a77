//! Checks that the runs list a stream's blocks under all of their keys, for a verification.
//!
//! It looks up the keys in sorted batches, and reads a page at most once for each batch. The cost
//! therefore depends on the size of the stream, not on that of the log.

use std::sync::Arc;

use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use super::LogIndex;
use super::fields::FieldLister;
use super::rebuild::{IndexResult, Unreadable};
use super::run_builder::RunBuilder;
use super::runs::reader::RunReader;
use super::runs::search::{offsets_in, overlap};
use super::segment_index::SegmentIndex;
use crate::errors::storage;
use crate::format::block_location::BlockLocation;
use crate::format::file_names;
use crate::format::run_key::{KeyKind, RunKey};

/// The memory for the keys of a batch. Looking them up takes up to 3.5 times as much again.
const BATCH_BYTES: usize = 4 << 20;

/// Takes the blocks of one stream in order, and fails with CORRUPTION if a run hides an event.
#[derive(Debug)]
pub struct ListingCheck {
    index: Arc<SegmentIndex>,
    stream_id: u64,
    position: u64,
    field_ids: Vec<u64>,
    batch: Option<RunBuilder>,
}

impl ListingCheck {
    /// The blocks must lack the events that were removed up to `position`.
    pub fn new(index: &LogIndex, stream_id: u64, position: u64) -> ListingCheck {
        let index = index.segments.clone();
        ListingCheck { index, stream_id, position, field_ids: Vec::new(), batch: None }
    }

    /// Adds the next block, which must be valid.
    pub fn add(&mut self, bytes: &[u8], location: &BlockLocation) -> Result<(), Error> {
        // Later segments are searched through lists that are built from their blocks.
        if u64::from(location.segment) > self.index.indexed() {
            return Ok(());
        }
        let batch = self.batch.get_or_insert_with(|| {
            let (mut batch, fields) = (RunBuilder::new(self.index.hasher), self.index.fields());
            self.field_ids = fields.iter().map(|field| field.id()).collect();
            batch.fields = FieldLister::new(fields);
            batch
        });
        batch.add(&BlockHeader::decode(bytes)?, bytes, *location);
        if batch.bytes() < BATCH_BYTES { Ok(()) } else { self.flush() }
    }

    /// Checks the blocks that are not checked yet. A run that hides one is no longer used.
    pub fn flush(&mut self) -> Result<(), Error> {
        let Some(mut batch) = self.batch.take() else { return Ok(()) };
        // Searches for tombstones do not use the index.
        let tombstones = self.index.hasher.value(Attribute::Type, ERASED_TYPE.as_bytes());
        let mut wanted = Vec::new();
        batch.visit_postings(|key, posting| {
            wanted.extend((key.major != tombstones).then_some((key, *posting)));
        });
        let mut result = Ok(());
        for reader in self.index.roots().iter().filter_map(|part| part.reader(&self.index)) {
            match self.first_hidden(reader, &wanted) {
                Ok(None) => {}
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

    /// The offset of the first of these postings that a search would miss because of a run.
    fn first_hidden(
        &self,
        reader: RunReader<'_>,
        wanted: &[(RunKey, BlockLocation)],
    ) -> IndexResult<Option<u64>> {
        let is_inside = |it: &BlockLocation| reader.run.id.segments().contains(&it.segment.into());
        let blocks = wanted.iter().take_while(|(key, _)| key.is(KeyKind::Stream));
        let (mut blocks, claimed) = (blocks.map(|it| &it.1), reader.offsets_of(self.stream_id)?);
        // A search asks only the run that claims an offset.
        let is_claimed = |block: &BlockLocation| {
            claimed.as_ref().is_some_and(|claimed| overlap(claimed, &offsets_in(block)).is_some())
        };
        if let Some(block) = blocks.clone().find(|block| is_claimed(block) && !is_inside(block)) {
            return Ok(Some(block.first_offset));
        } else if !blocks.any(is_inside) {
            return Ok(None);
        }
        // Searches ignore the run for a field that it lacks in any segment.
        let mut lacking = Vec::new();
        for id in &self.field_ids {
            lacking.extend((!reader.has_field(*id)?).then_some(*id));
        }
        let passes = reader.compactions()?;
        let (mut page, mut page_end, mut next) = (Vec::new(), None, 0);
        for (key, posting) in wanted.iter().filter(|(_, posting)| is_inside(posting)) {
            // A later pass may have removed events that the block still had.
            let is_newer =
                passes.get(&posting.segment.into()).is_some_and(|at| *at > self.position);
            if is_newer || key.is(KeyKind::Field) && !key.is_of_other_field(&lacking) {
                continue;
            }
            let place = (*key, posting.first_offset);
            if page_end.is_none_or(|end| end <= place) {
                let Some(at) = reader.seek(*key, place.1)? else { return Ok(Some(place.1)) };
                if !reader.read_checked(at, &mut page)? {
                    return Ok(Some(place.1));
                }
                (page_end, next) = (Some(at.entry.last), 0);
            }
            next += page[next..].iter().take_while(|(k, p)| (*k, p.end_offset()) <= place).count();
            if !page.get(next).is_some_and(|(k, listed)| k == key && lists(*key, listed, posting)) {
                return Ok(Some(place.1));
            }
        }
        Ok(None)
    }

    fn error(&self, reader: RunReader<'_>, offset: u64) -> Error {
        let (file, stream_id) = (file_names::run(reader.run.id), self.stream_id);
        let detail = format!(
            "the index file {file} does not agree with the log at offset {offset} of stream \
             {stream_id}, so reads and erasures may have missed events. A writable database \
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

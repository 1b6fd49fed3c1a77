//! Finds the first event of an added type that a named reader or worker group has passed.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::{Attribute, Error, Place};

use crate::blocks::BlockLoader;
use crate::state::{LackedTypes, Stream, column_values};

/// Writes wait while the committer searches, so it assumes a gap once it has read this much.
const BUDGET_BYTES: usize = 64 << 20;
/// What an index lookup and a block each count for, at least.
const ITEM_BYTES: usize = 4 << 10;
/// With more streams, one lookup for all of them comes first.
const FEW_STREAMS: usize = 64;

pub(super) struct TypeGapSearch<'a> {
    loader: &'a BlockLoader,
    lacked: &'a LackedTypes<'a>,
    /// The subjects of the reader's filter; empty for any.
    subjects: &'a [String],
    filter: AttributeFilter,
    spent_bytes: usize,
}

impl<'a> TypeGapSearch<'a> {
    pub(super) fn new(
        loader: &'a BlockLoader,
        lacked: &'a LackedTypes<'a>,
        subjects: &'a [String],
    ) -> TypeGapSearch<'a> {
        let filter = AttributeFilter::new(&lacked.names, subjects);
        TypeGapSearch { loader, lacked, subjects, filter, spent_bytes: 0 }
    }

    /// A position that is not after any lacked event before `passed`; `None` if there is no such
    /// event. The streams have been applied up to `position`.
    pub(super) fn run(
        mut self,
        mut streams: Vec<Arc<Stream>>,
        passed: Place,
        position: u64,
    ) -> Result<Option<u64>, Error> {
        let index = self.loader.index();
        // Stream ids ascend in order of creation.
        streams.sort_unstable_by_key(|stream| stream.identity.stream_id);
        // The index does not list tombstones.
        if streams.len() > FEW_STREAMS && !self.filter.has_type(ERASED_TYPE.as_bytes()) {
            let ids = Vec::from_iter(streams.iter().map(|stream| stream.identity.stream_id));
            if let Some(found) = index.candidate_streams(&ids, &self.filter, position, &|| true) {
                streams.retain(|stream| found.binary_search(&stream.identity.stream_id).is_ok());
            }
        }
        let mut first_gap: Option<u64> = None;
        for stream in streams {
            // Neither this stream nor a later one has a lacked event before this position.
            let earliest = self.lacked.from.position.max(stream.identity.created_at);
            if first_gap.is_some_and(|gap| gap <= earliest) {
                break;
            }
            let start = stream.offset_at(index, self.lacked.from)?.max(stream.first_offset());
            let offsets = start..stream.offset_at(index, passed)?;
            let gap = self.first_in(&stream, offsets)?;
            if self.spent_bytes > BUDGET_BYTES {
                return Ok(Some(earliest));
            }
            first_gap = first_gap.into_iter().chain(gap).min();
        }
        Ok(first_gap)
    }

    /// The position of a stream's first lacked event. The search ends early beyond the budget.
    fn first_in(&mut self, stream: &Stream, offsets: Range<u64>) -> Result<Option<u64>, Error> {
        let mut rest = offsets.clone();
        while !rest.is_empty() && self.spend(ITEM_BYTES) {
            let found =
                stream.candidates((self.loader.index(), None), &self.filter, rest, false)?;
            for block in &found.blocks {
                if !self.spend(block.len().max(ITEM_BYTES)) {
                    return Ok(None);
                }
                // A block that cannot be read may have such an event.
                if self.has_lacked(stream, block, &offsets).unwrap_or(true) {
                    return Ok(Some(block.index));
                }
            }
            rest = found.rest;
        }
        Ok(None)
    }

    /// Returns whether the work is within the budget.
    fn spend(&mut self, bytes: usize) -> bool {
        self.spent_bytes += bytes;
        self.spent_bytes <= BUDGET_BYTES
    }

    /// Whether a block has a lacked event at one of these offsets.
    fn has_lacked(
        &self,
        stream: &Stream,
        block: &BlockLocation,
        offsets: &Range<u64>,
    ) -> Result<bool, Error> {
        let is_wanted = |subject: &[u8]| {
            self.subjects.is_empty() || self.subjects.iter().any(|one| one.as_bytes() == subject)
        };
        let mut has_lacked = false;
        self.loader.visit(stream, &[*block], |view| {
            let types = column_values(view.attributes(), Attribute::Type, block.count)?;
            let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
            let mut events = (block.first_offset..).zip(types.into_iter().zip(subjects));
            has_lacked = events.any(|(offset, (event_type, subject))| {
                offsets.contains(&offset) && is_wanted(subject) && self.lacked.includes(event_type)
            });
            Ok(())
        })?;
        Ok(has_lacked)
    }
}

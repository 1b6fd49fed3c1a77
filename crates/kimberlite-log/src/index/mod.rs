//! The index of complete segments: finds blocks by offset, time, position and attributes through
//! runs and footers, and makes those and checkpoints in the background. Users get a [`LogIndex`]
//! from the reader.
//! It covers segments that have a footer; the database itself knows the blocks of later ones.
//! The segments decide: a missing or damaged footer or run is rebuilt from them.

pub(crate) mod attribute_filter;
mod attribute_search;
mod backlog;
pub(crate) mod checkpoint_files;
pub(crate) mod fields;
pub(crate) mod footer_builder;
mod footer_cache;
mod footer_parts;
pub(crate) mod footer_reader;
pub(crate) mod listing_check;
mod lookup;
mod parity_files;
mod parity_state;
mod rebuild;
mod recent_list;
pub(crate) mod recent_search;
mod run_builder;
mod run_set;
pub(crate) mod run_state;
mod runs;
pub(crate) mod segment_check;
pub(crate) mod segment_index;
pub(crate) mod segment_indexer;
pub(crate) mod state_machine;
mod stream_lists;
mod stream_search;
mod time_matches;
mod time_search;
mod without_subject;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kimberlite_wire::{Error, ErrorCode};

use crate::format::block_location::BlockLocation;
use crate::format::run_key::COPIES_ID;
use crate::offset_set::OffsetSet;
use attribute_filter::{AttributeFilter, Candidates};
use attribute_search::AttributeSearch;
use fields::FieldSource;
use recent_search::RecentSearch;
use segment_index::SegmentIndex;
use stream_search::search_streams;

/// The index of a log's complete segments. Cheap to clone; safe to use from every thread.
#[derive(Clone, Debug)]
pub struct LogIndex {
    pub(crate) segments: Arc<SegmentIndex>,
}

/// The locations of consecutive blocks of a stream.
#[derive(Clone, Debug)]
pub struct BlockPage {
    blocks: Arc<Vec<BlockLocation>>,
    stream_id: u64,
}

impl BlockPage {
    /// The locations, in order; at least one.
    pub fn blocks(&self) -> &[BlockLocation] {
        &self.blocks
    }

    /// Whether one of the blocks holds this offset.
    pub fn holds(&self, stream_id: u64, offset: u64) -> bool {
        let (first, last) = (self.blocks.first(), self.blocks.last());
        self.stream_id == stream_id
            && first.is_some_and(|first| first.first_offset <= offset)
            && last.is_some_and(|last| offset < last.end_offset())
    }
}

impl LogIndex {
    /// The last indexed segment: the index finds the blocks of all segments up to this one.
    pub fn indexed_segments(&self) -> u64 {
        self.segments.indexed()
    }

    /// The number of checkpoints that recovery rejected, and that would have shortened its replay.
    #[doc(hidden)]
    pub fn rejected_checkpoints(&self) -> u64 {
        self.segments.rejected_checkpoints
    }

    /// The page with the block that holds an offset of a stream; `None` if no indexed segment has
    /// it. `near` is a page that the caller has used before, and which may be the one.
    pub fn page_of(
        &self,
        stream_id: u64,
        offset: u64,
        near: Option<&BlockPage>,
    ) -> Result<Option<BlockPage>, Error> {
        if let Some(near) = near.filter(|near| near.holds(stream_id, offset)) {
            return Ok(Some(near.clone()));
        }
        match self.segments.page_of(stream_id, offset) {
            Err(error) if error.code == ErrorCode::Corruption => {
                self.segments.page_beside_damage(stream_id, offset).map(Some).ok_or(error)
            }
            found => found,
        }
    }

    /// The last block of a stream that was visible at a position; `None` if no indexed segment has
    /// one.
    pub fn last_at(&self, stream_id: u64, position: u64) -> Result<Option<BlockLocation>, Error> {
        self.segments.last_where(stream_id, &|key| key.index <= position)
    }

    /// The last block of a stream from before a time; `None` if no indexed segment has one.
    pub fn last_before(
        &self,
        stream_id: u64,
        timestamp_ns: u64,
    ) -> Result<Option<BlockLocation>, Error> {
        self.segments.last_where(stream_id, &|key| key.timestamp_ns < timestamp_ns)
    }

    /// One step of a search for the blocks of a stream that may pass a filter, from the start of
    /// `offsets` or, if `backwards`, from their end. `None` if no indexed segment has that offset,
    /// or the filter allows all.
    pub fn candidates(
        &self,
        stream_id: u64,
        filter: &AttributeFilter,
        offsets: Range<u64>,
        backwards: bool,
    ) -> Result<Option<Candidates>, Error> {
        if offsets.is_empty() || filter.allows_all() {
            return Ok(None);
        }
        let (index, keys) = (&*self.segments, filter.keys(self.segments.hasher));
        AttributeSearch { index, stream_id, filter, keys, offsets, backwards }.run()
    }

    /// Those of `stream_ids`, which ascend, that may have an event which passes a filter, in any
    /// segment up to a committed position. `None` if each stream has to be searched instead, for
    /// example because of corruption. The search ends early once `may_continue` returns false.
    pub fn candidate_streams(
        &self,
        stream_ids: &[u64],
        filter: &AttributeFilter,
        position: u64,
        may_continue: &dyn Fn() -> bool,
    ) -> Option<Vec<u64>> {
        search_streams(&self.segments, Some(stream_ids), filter, position, may_continue)
    }

    /// [`LogIndex::candidate_streams`] among the streams of all tenants, in ascending order. Its
    /// time does not depend on their number. It is also `None` while a segment lacks its run.
    pub fn streams_with(
        &self,
        filter: &AttributeFilter,
        position: u64,
        may_continue: &dyn Fn() -> bool,
    ) -> Option<Vec<u64>> {
        search_streams(&self.segments, None, filter, position, may_continue)
    }

    /// Counts the events without a subject among these offsets of a stream, without reading a
    /// block. Also returns the offsets that the count omits, because no run has their keys yet. The
    /// offsets must exclude removed events.
    #[doc(hidden)]
    pub fn count_without_subject(
        &self,
        stream_id: u64,
        offsets: &OffsetSet,
    ) -> Result<(u64, OffsetSet), Error> {
        self.segments.count_without_subject(stream_id, offsets)
    }

    /// From now on, runs get the keys of this database's fields. Only the first call has an effect.
    #[doc(hidden)]
    pub fn set_field_source(&self, source: Arc<dyn FieldSource>) {
        let has_fields = source.fields().is_some_and(|(_, fields)| !fields.is_empty());
        if self.segments.field_source.set(source).is_ok() && has_fields {
            self.segments.wake_for_runs();
        }
    }

    /// Starts updating the runs after a field was added or dropped. A disk without background jobs
    /// does that at once.
    #[doc(hidden)]
    pub fn update_fields(&self) -> Result<(), Error> {
        self.segments.update_runs()
    }

    /// Whether all indexed segments have the keys of a field. If not, it makes sure that they get
    /// them.
    #[doc(hidden)]
    pub fn has_field(&self, id: u64) -> bool {
        self.segments.has_field(id)
    }

    /// Turns the runs' [copies of events](crate::event_copies) on or off, which the directory
    /// remembers. They are on by default.
    #[doc(hidden)]
    pub fn set_copies(&self, is_on: bool) -> Result<(), Error> {
        self.segments.set_copies(is_on)
    }

    /// Whether segments would get parity files now, and runs their copies, if only earlier releases
    /// refused the log.
    #[doc(hidden)]
    pub fn awaits_exclusion(&self) -> bool {
        let index = &self.segments;
        !index.is_exclusive() && index.complete_count() > 0
    }

    /// Notes that the log has an entry which earlier releases refuse. From then on, runs may have
    /// parts and copies. It does not access the disk.
    #[doc(hidden)]
    pub fn exclude_earlier_releases(&self) {
        let index = &self.segments;
        index.runs.is_exclusive.store(true, Ordering::SeqCst);
        if index.field_source.get().is_some() && index.indexed() > 0 {
            index.wake_for_runs();
        }
    }

    /// Whether the runs of all indexed segments have copies.
    #[doc(hidden)]
    pub fn has_all_copies(&self) -> bool {
        self.segments.has_copies() && self.segments.has_field(COPIES_ID)
    }

    /// For each of a stream's ascending blocks, the copies of its events with these subjects or,
    /// without subjects, the block itself. A copy is empty if the block has to be read from the
    /// log; so are all if the result is `None`. Copies may have removed events.
    #[doc(hidden)]
    pub fn copies_of(
        &self,
        stream_id: u64,
        subjects: &[String],
        blocks: &[BlockLocation],
    ) -> Option<Vec<Vec<u8>>> {
        self.segments.copies_of(stream_id, subjects, blocks)
    }

    /// [`LogIndex::candidates`] in a segment without a footer. `None` if a block cannot be located.
    pub fn recent_candidates(&self, search: &RecentSearch<'_>) -> Option<Candidates> {
        search.run(&self.segments)
    }

    /// The total length of a stream's events in blocks that begin before an offset, in indexed
    /// segments.
    pub fn data_bytes_before(&self, stream_id: u64, offset: u64) -> Result<u64, Error> {
        self.segments.data_bytes_before(stream_id, offset)
    }

    /// The last entry with at most this timestamp, in indexed segments; 0 if there is none.
    pub fn position_at(&self, timestamp_ns: u64) -> Result<u64, Error> {
        let (before, segment) = self.segments.around(timestamp_ns);
        let Some((segment, first_index)) = segment else { return Ok(before) };
        let within = self.segments.entries_until(segment, timestamp_ns)?;
        Ok(if within == 0 { before } else { first_index + within - 1 })
    }
}

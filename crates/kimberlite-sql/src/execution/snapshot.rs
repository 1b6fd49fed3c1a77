//! What SQL sees of the database. The engine implements these traits.

use std::any::Any;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::partial_reads::PartialReads;
use kimberlite_log::{AttributeFilter, BlockLocation, Candidates};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{DataClass, Error, ErrorCode, StreamInfo};

use super::field_keys::PathIndex;
use crate::ViewDefinition;

/// One consistent view of a tenant's streams, which never changes.
pub trait Snapshot: Send + Sync {
    /// The stream with this name, whatever the case of its ASCII letters, if there is one.
    fn stream(&self, name: &str) -> Result<Option<Arc<dyn EventTable>>, Error>;

    /// Every stream by id: the rows of the table `_streams`, which the next three methods search.
    fn streams(&self) -> Result<Vec<StreamInfo>, Error>;

    /// One of [`Snapshot::streams`].
    #[doc(hidden)]
    fn stream_info(&self, stream_id: u64) -> Result<Option<StreamInfo>, Error> {
        Ok(self.streams()?.into_iter().find(|info| info.stream_id == stream_id))
    }

    /// The first `count` ids of streams in a range, from its start or, if `backwards`, from its
    /// end. They can include streams that the snapshot does not show.
    #[doc(hidden)]
    fn first_stream_ids(
        &self,
        ids: Range<u64>,
        backwards: bool,
        count: usize,
    ) -> Result<Vec<u64>, Error> {
        let all = self.streams()?.into_iter().map(|info| info.stream_id);
        let ids = all.filter(|stream_id| ids.contains(stream_id));
        Ok(if backwards { ids.rev().take(count).collect() } else { ids.take(count).collect() })
    }

    /// Passes the name and id of each stream in a range to `visit`, which must not block. They can
    /// include streams that are newer than the snapshot. Returns false if it has given up, which it
    /// may do after examining `max_streams`.
    #[doc(hidden)]
    fn visit_names(
        &self,
        names: &NameRange,
        _access: StreamAccess,
        _max_streams: usize,
        visit: &mut dyn FnMut(&str, u64),
    ) -> Result<bool, Error> {
        for info in self.streams()? {
            let folded = info.name.to_ascii_lowercase();
            if folded >= names.start && folded.as_bytes() < &names.end[..] {
                visit(&info.name, info.stream_id);
            }
        }
        Ok(true)
    }

    /// The tenant's audit stream, if the caller may read it.
    fn audit(&self) -> Result<Option<Arc<dyn EventTable>>, Error>;

    /// The source of the table `_events`, which only the engine's snapshots have.
    #[doc(hidden)]
    fn directory(&self) -> Result<Option<Arc<dyn StreamDirectory>>, Error> {
        Ok(None)
    }

    /// The saved view with this name, if the caller may see it.
    #[doc(hidden)]
    fn view(&self, _name: &str) -> Option<Arc<dyn SavedView>> {
        None
    }

    /// The tenant's indexes on JSON fields that are complete.
    #[doc(hidden)]
    fn indexes(&self) -> Vec<Arc<dyn PathIndex>> {
        Vec::new()
    }

    /// A stream's first offset that has not expired.
    #[doc(hidden)]
    fn first_offset(&self, _stream_id: u64) -> u64 {
        0
    }

    /// How many of a stream's events before an offset have expired.
    #[doc(hidden)]
    fn expired_events(&self, _stream_id: u64, _end_offset: u64) -> u64 {
        0
    }

    /// The event types that protect a stream's histories from expiry, as a JSON array.
    #[doc(hidden)]
    fn summary_types(&self, _stream_id: u64) -> Option<String> {
        None
    }

    /// What the engine's system tables read. Only they know its type.
    #[doc(hidden)]
    fn system_rows(self: Arc<Self>) -> Option<Box<dyn Any>> {
        None
    }
}

/// One definition of a view. A cached statement is valid while snapshots return the same object.
pub trait SavedView: Debug + Send + Sync {
    fn name(&self) -> &str;

    fn version(&self) -> u64;

    fn definition(&self) -> ViewDefinition;
}

/// The events of one stream in a [`Snapshot`].
pub trait EventTable: Send + Sync {
    /// The stream's name as it was created.
    fn name(&self) -> &str;

    /// The data class of its events.
    fn data_class(&self) -> DataClass;

    /// How many events the snapshot has: their ids are `0..count`.
    fn count(&self) -> u64;

    /// The events before this id have expired, and are not rows of the table.
    #[doc(hidden)]
    fn first_id(&self) -> u64 {
        0
    }

    /// Returns the first consecutive rows of `ids`, or if `backwards` the last ones, and leaves the
    /// ids beyond them. Expired events after [`EventTable::first_id`] are not rows either.
    #[doc(hidden)]
    fn take_retained(&self, ids: &mut Range<u64>, _backwards: bool) -> Range<u64> {
        std::mem::take(ids)
    }

    /// The number of rows among `ids`.
    #[doc(hidden)]
    fn count_rows(&self, mut ids: Range<u64>) -> u64 {
        let mut rows = 0;
        while !ids.is_empty() {
            let run = self.take_retained(&mut ids, false);
            rows += run.end - run.start;
        }
        rows
    }

    /// Whether any of these events has been removed by now.
    #[doc(hidden)]
    fn has_removed(&self, _ids: Range<u64>) -> bool {
        false
    }

    /// The first id whose timestamp is at or after `timestamp_ns`; `count` if there is none.
    fn first_id_at_or_after(&self, timestamp_ns: u64) -> Result<u64, Error>;

    /// Reads whole blocks, at least one and about `max_bytes` in total: the one with the event
    /// `id`, which is below `count`, and those after it or, if `backwards`, those before it.
    /// Returns the bytes, in ascending order in either case, and the number of blocks.
    fn load(&self, id: u64, max_bytes: usize, backwards: bool) -> Result<(Bytes, usize), Error>;

    /// Like `load`, and passes each validated block to `visit`.
    #[doc(hidden)]
    fn visit(
        &self,
        id: u64,
        max_bytes: usize,
        backwards: bool,
        visit: &mut dyn FnMut(&BlockView<'_>),
    ) -> Result<Bytes, Error> {
        let ((bytes, _), mut at, mut next) = (self.load(id, max_bytes, backwards)?, 0, None);
        while at < bytes.len() {
            let (view, len) = BlockView::parse(&bytes[at..])
                .map_err(|error| corrupt(self.name(), id, &error.to_string()))?
                .filter(|(view, _)| next.is_none_or(|next| next == view.header.first_offset))
                .ok_or_else(|| corrupt(self.name(), id, "a block is incomplete or out of order"))?;
            visit(&view);
            (at, next) = (at + len, Some(view.end_offset()));
        }
        Ok(bytes)
    }

    /// Reads parts of the blocks that a search returns.
    #[doc(hidden)]
    fn partial_reads(&self) -> Option<Arc<PartialReads>> {
        None
    }

    /// The block that contains an event, if the table supports partial reads.
    #[doc(hidden)]
    fn locate(&self, _id: u64) -> Result<Option<BlockLocation>, Error> {
        Ok(None)
    }

    /// The principal that blocks without attributes name by this number, if there is one.
    fn principal(&self, _number: u32) -> Option<Arc<str>> {
        None
    }

    /// One step of a search for the blocks that may hold an event which passes a filter, from the
    /// start of `ids` or, if `backwards`, from their end. `None` if the table has no index.
    fn candidates(
        &self,
        _filter: &AttributeFilter,
        _ids: Range<u64>,
        _backwards: bool,
    ) -> Result<Option<Candidates>, Error> {
        Ok(None)
    }
}

pub(super) fn corrupt(stream: &str, id: u64, what: &str) -> Error {
    let detail = format!("stream {stream:?}, at or near offset {id}: {what}");
    Error::new(ErrorCode::Corruption, detail).with_value(id)
}

pub type BlockVisitor<'a> = &'a mut dyn FnMut(&BlockLocation, BlockView<'_>) -> Result<(), Error>;

/// All of a tenant's streams except `_audit`. Lists can include streams that are newer than the
/// snapshot.
pub trait StreamDirectory: Send + Sync {
    /// The ids of all streams, in order.
    fn stream_ids(&self) -> Result<Vec<u64>, Error>;

    /// About how many streams the tenant has.
    fn stream_count(&self) -> u64;

    /// Those of the ascending ids whose events may pass a filter; `None` if that is unknown.
    fn candidates(
        &self,
        stream_ids: &[u64],
        filter: &AttributeFilter,
        may_continue: &dyn Fn() -> bool,
    ) -> Option<Vec<u64>>;

    /// The same among all streams, in a time that does not depend on their number.
    fn streams_with(
        &self,
        _filter: &AttributeFilter,
        _may_continue: &dyn Fn() -> bool,
    ) -> Option<Vec<u64>> {
        None
    }

    /// Visits each of these streams, in this order.
    fn visit_spans(&self, stream_ids: &[u64], visit: SpanVisitor<'_>);

    /// The position that separates the events before a commit time from the others, which begin
    /// there.
    fn first_position_from(&self, timestamp_ns: u64) -> Result<u64, Error>;

    /// Whether at most [`FEW_STREAMS`] have changed from a position on, or after the snapshot's.
    fn has_few_changes_from(&self, position: u64) -> bool;

    /// Starts listing the streams that may have events at these positions, for a scan in this
    /// direction.
    fn walk(&self, positions: Range<u64>, backwards: bool) -> Result<Box<dyn StreamWalk>, Error>;

    /// An upper bound on the number of events in these streams.
    fn estimate_events(&self, stream_ids: &[u64]) -> u64;

    /// The events of a stream; `None` if it is newer than the snapshot.
    fn open(&self, stream_id: u64) -> Result<Option<Arc<dyn PositionedTable>>, Error>;
}

/// A stream, with a range that contains the positions of all its events.
pub struct StreamSpan<'a> {
    pub stream_id: u64,
    pub name: &'a str,
    pub positions: Range<u64>,
}

pub type SpanVisitor<'a> = &'a mut dyn FnMut(StreamSpan<'_>);

/// Lists streams in steps, so that a scan which ends early does not pay for the others. Forwards,
/// their ids ascend. Backwards, a stream can be listed more than once.
pub trait StreamWalk: Send {
    /// Visits about `count` further streams. Returns the positions at which the remaining ones can
    /// have events. The walk has ended if that range is empty.
    fn visit_next(&mut self, count: usize, visit: SpanVisitor<'_>) -> Result<Range<u64>, Error>;
}

/// What a statement needs of a stream, which decides which grants make the stream visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamAccess {
    /// Its row in `_streams`.
    List,
    /// Its events.
    Read,
}

/// Up to this many streams are searched one by one, without first asking which of them can match.
pub const FEW_STREAMS: usize = 64;

/// A half-open range of stream names whose ASCII letters are in lower case.
pub struct NameRange {
    pub start: String,
    pub end: Vec<u8>,
}

impl NameRange {
    /// The names that begin with a prefix in lower case. No byte of a name is 0xff.
    pub fn with_prefix(prefix: &str) -> NameRange {
        NameRange::below(prefix, 0xff)
    }

    /// The names that begin with `prefix`, and either end there or continue with a byte below
    /// `next`.
    pub(crate) fn below(prefix: &str, next: u8) -> NameRange {
        NameRange { start: prefix.to_string(), end: [prefix.as_bytes(), &[next]].concat() }
    }
}

/// A stream that also knows the log positions of its events.
pub trait PositionedTable: EventTable {
    /// Visits the blocks that may hold an event which passes a filter, until `check` fails.
    fn search(
        &self,
        filter: &AttributeFilter,
        check: &dyn Fn() -> Result<(), Error>,
        visit: BlockVisitor<'_>,
    ) -> Result<(), Error>;

    /// How many of its events have at most this position.
    fn count_at(&self, position: u64) -> Result<u64, Error>;

    /// The block that contains an event.
    fn block_of(&self, id: u64) -> Result<BlockLocation, Error>;
}

/// A stream that a statement reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableRead {
    /// The stream's name as it was created.
    pub name: String,
    /// The data class of its events.
    pub data_class: DataClass,
}

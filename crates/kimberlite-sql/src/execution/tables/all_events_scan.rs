//! A scan of `_events`: the selected streams in the order of their creation, or merged by position.

use std::ffi::c_int;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::attribute_scan::check;
use super::block_reader::{READ_COST, ReadEffort};
use super::bounds::EventTimeBounds;
use super::cell::Cell;
use super::columns::{COLUMN_SUBJECT, COLUMN_TIMESTAMP_NS};
use super::event_scan::EventScan;
use super::join_scan::{Extents, RowSource};
use super::join_table::JoinTable;
use super::name_conditions::NameConditions;
use super::position_merge::{PositionMerge, WaitingStream};
use super::scan_audit::open_ended;
use super::stream_listing::{EventScope, LISTING_COST, Listing, StreamLister};
use super::wanted::EventMatcher;
use crate::execution::running::{ALL_OFFSETS, QueryState};
use crate::execution::{ALL_EVENTS, EventTable, PositionedTable};

pub(super) const COLUMN_STREAM: c_int = 0;
pub(super) const COLUMN_POSITION: c_int = 1;
/// The columns of a stream's table follow from here, in the same order.
pub(super) const FIRST_EVENT_COLUMN: c_int = 2;

/// SQLite needs unique row ids for OR and RIGHT JOIN. These low bits hold the event's offset, and
/// the others the stream's id.
const OFFSET_BITS: u32 = 37;
/// A scan of more streams is audited as one of all, which spares opening each.
const MAX_AUDITED_STREAMS: usize = 4_096;
const EVENTS_BETWEEN_CHECKS: u64 = 256;

/// The stream that is being read.
struct CurrentStream {
    stream_id: u64,
    table: Arc<dyn PositionedTable>,
    events: EventScan,
    /// The block whose position was looked up last.
    block: Option<BlockLocation>,
}

impl CurrentStream {
    /// Goes to the first remaining event whose time is within the bounds, or to the end.
    fn find_match(
        &mut self,
        times: &EventTimeBounds,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let (events, mut skipped) = (&mut self.events, 0u64);
        loop {
            if events.is_at_end() {
                events.find_more(may_continue)?;
            }
            if events.is_at_end()
                || times.allows_all()
                || events.time_ns()?.is_some_and(|time_ns| times.contains(time_ns))
            {
                return Ok(());
            }
            events.advance();
            skipped += 1;
            check(skipped % EVENTS_BETWEEN_CHECKS != 0 || may_continue())?;
        }
    }

    fn position(&mut self) -> Result<u64, Error> {
        let id = self.events.at;
        match self.block.filter(|block| (block.first_offset..block.end_offset()).contains(&id)) {
            Some(block) => Ok(block.index),
            None => Ok(self.block.insert(self.table.block_of(id)?).index),
        }
    }
}

pub(super) struct AllEventsScan {
    state: Arc<QueryState>,
    lister: Option<StreamLister>,
    listing: Listing,
    scope: EventScope,
    matcher: Option<Arc<EventMatcher>>,
    backwards: bool,
    /// The ids of the remaining streams that are listed, the next one last.
    remaining: Vec<u64>,
    /// In an ordered scan, this has the streams instead.
    merge: Option<PositionMerge>,
    /// The stream that was opened last, with its id. A merge usually needs it again at once.
    opened: Option<(u64, Arc<dyn PositionedTable>)>,
    current: Option<CurrentStream>,
    /// Whether the current event's time has yet to be compared.
    is_unchecked: bool,
    charged_bytes: usize,
    /// The cost of opening streams.
    cost: u64,
}

/// The lister of a cursor, which its first scan creates.
fn lister_in<'a>(
    slot: &'a mut Option<StreamLister>,
    state: &Arc<QueryState>,
) -> Result<&'a mut StreamLister, Error> {
    match slot {
        Some(lister) => Ok(lister),
        None => {
            let missing = || Error::new(ErrorCode::Internal, "the snapshot has no table _events");
            let directory = state.snapshot()?.directory()?.ok_or_else(missing)?;
            Ok(slot.insert(StreamLister::new(Arc::clone(state), directory)))
        }
    }
}

impl AllEventsScan {
    pub(super) fn new(state: Arc<QueryState>) -> AllEventsScan {
        AllEventsScan {
            state,
            lister: None,
            listing: Listing::default(),
            scope: EventScope::default(),
            matcher: None,
            backwards: false,
            remaining: Vec::new(),
            merge: None,
            opened: None,
            current: None,
            is_unchecked: false,
            charged_bytes: 0,
            cost: 0,
        }
    }

    /// Adds the next streams to those that remain.
    fn list_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        let lister = lister_in(&mut self.lister, &self.state)?;
        let matcher = self.matcher.as_deref();
        let streams = lister.next_streams(&mut self.listing, &self.scope, matcher, may_continue)?;
        match &mut self.merge {
            Some(merge) => merge.add(streams, &self.listing.unlisted),
            None => self.remaining = streams.iter().rev().map(|it| it.stream_id).collect(),
        }
        self.state.account.release(std::mem::take(&mut self.charged_bytes));
        let merge_bytes = self.merge.as_ref().map_or(0, PositionMerge::bytes);
        let listing_bytes = lister.bytes() + self.listing.bytes();
        let bytes = size_of_val(&self.remaining[..]) + merge_bytes + listing_bytes;
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        self.charged_bytes = bytes;
        Ok(())
    }

    /// The events of a stream; `None` if the snapshot does not have it.
    fn open(&mut self, stream_id: u64) -> Result<Option<Arc<dyn PositionedTable>>, Error> {
        if let Some(current) = self.current.as_ref().filter(|it| it.stream_id == stream_id) {
            return Ok(Some(Arc::clone(&current.table)));
        }
        if self.opened.as_ref().is_none_or(|(opened_id, _)| *opened_id != stream_id) {
            let table = lister_in(&mut self.lister, &self.state)?.directory.open(stream_id)?;
            self.opened = table.map(|table| (stream_id, table));
        }
        Ok(self.opened.as_ref().map(|(_, table)| Arc::clone(table)))
    }

    /// Starts reading a stream, if it has events within the scope. `waiting` is its entry in the
    /// merge.
    fn enter(
        &mut self,
        stream_id: u64,
        waiting: Option<WaitingStream>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let Some(table) = self.open(stream_id)? else { return Ok(()) };
        self.cost += READ_COST;
        let filter = self.matcher.as_ref().map(|matcher| &matcher.filter);
        let (ids, bytes) = match (&mut self.merge, waiting) {
            (Some(merge), Some(waiting)) => {
                merge.take(waiting, &*table, filter, &|| self.scope.ids(&*table))?
            }
            _ => (self.scope.ids(&*table)?, 0),
        };
        if ids.is_empty() {
            return Ok(());
        }
        check_row_ids(stream_id, ids.end - 1)?;
        let current = self.current.get_or_insert_with(|| {
            let events = EventScan::new(table.clone(), &self.state);
            CurrentStream { stream_id, table: table.clone(), events, block: None }
        });
        if current.stream_id != stream_id {
            current.events.reader.switch(table.clone());
            (current.stream_id, current.table, current.block) = (stream_id, table, None);
        }
        current.events.start(&ids, self.matcher.clone(), self.backwards, may_continue)?;
        if self.merge.is_some() && self.matcher.is_none() {
            current.events.reader.expect_bytes(bytes);
        }
        Ok(())
    }
}

fn check_row_ids(stream_id: u64, offset: u64) -> Result<(), Error> {
    for (what, actual, limit) in [
        ("a stream id in _events", stream_id, u64::MAX >> OFFSET_BITS),
        ("an offset in _events", offset, (1 << OFFSET_BITS) - 1),
    ] {
        if actual > limit {
            return Err(Error::limit(what, actual, limit));
        }
    }
    Ok(())
}

impl RowSource for AllEventsScan {
    type Scope = EventScope;
    const SUBJECT_COLUMN: c_int = FIRST_EVENT_COLUMN + COLUMN_SUBJECT;
    const SCOPE_COLUMNS: u64 =
        1 << COLUMN_POSITION | 1 << (FIRST_EVENT_COLUMN + COLUMN_TIMESTAMP_NS);

    fn start(
        &mut self,
        scope: &EventScope,
        matcher: Option<Arc<EventMatcher>>,
        backwards: bool,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        debug_assert!(!backwards || scope.order.is_some(), "only a merge goes backwards");
        lister_in(&mut self.lister, &self.state)?;
        self.listing = Listing::new(scope.positions.clone(), backwards);
        self.merge = scope.order.map(|_| PositionMerge::new(backwards));
        self.remaining.clear();
        (self.scope, self.matcher, self.backwards) = (scope.clone(), matcher, backwards);
        self.current.iter_mut().for_each(|current| current.events.stop());
        self.find_more(may_continue)
    }

    fn advance(&mut self) {
        self.current.iter_mut().for_each(|current| current.events.advance());
        self.is_unchecked = !self.scope.times.allows_all();
    }

    fn is_at_end(&self) -> bool {
        self.is_unchecked || self.current.as_ref().is_none_or(|current| current.events.is_at_end())
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        self.is_unchecked = false;
        loop {
            if let Some(current) = &mut self.current {
                current.find_match(&self.scope.times, may_continue)?;
            }
            if !self.is_at_end() {
                return Ok(());
            }
            let waiting = self.merge.as_mut().and_then(PositionMerge::pop);
            let next_id = waiting.as_ref().map(|it| it.stream_id).or_else(|| self.remaining.pop());
            if next_id.is_none() && self.listing.is_complete() {
                return Ok(());
            }
            check(may_continue())?;
            match next_id {
                Some(stream_id) => self.enter(stream_id, waiting, may_continue)?,
                None => self.list_more(may_continue)?,
            }
        }
    }

    fn id(&self) -> i64 {
        let id = |current: &CurrentStream| current.stream_id << OFFSET_BITS | current.events.at;
        self.current.as_ref().map_or(0, id).cast_signed()
    }

    fn cell(&mut self, column: c_int) -> Result<Cell<'_>, Error> {
        let Some(current) = &mut self.current else { return Ok(Cell::Null) };
        match column {
            COLUMN_STREAM => Ok(Cell::Text(current.table.name().as_bytes())),
            COLUMN_POSITION => current.position().map(Cell::unsigned),
            _ => current.events.cell(column - FIRST_EVENT_COLUMN),
        }
    }

    fn extent(&self, _: &EventScope) -> (&str, Range<u64>) {
        (ALL_EVENTS, ALL_OFFSETS)
    }

    fn extents(&mut self, scope: &EventScope) -> Result<Extents, Error> {
        let all = vec![(ALL_EVENTS.into(), ALL_OFFSETS)];
        if (EventScope { times: EventTimeBounds::default(), order: None, ..scope.clone() })
            == EventScope::default()
        {
            return Ok(all);
        }
        self.state.begin_long_work()?;
        let lister = lister_in(&mut self.lister, &self.state)?;
        let mut listing = Listing::new(scope.positions.clone(), false);
        let mut stream_ids = Vec::new();
        while !listing.is_complete() {
            let streams = lister.next_streams(&mut listing, scope, None, &|| true)?;
            stream_ids.extend(streams.iter().map(|stream| stream.stream_id));
            if stream_ids.len() > MAX_AUDITED_STREAMS {
                return Ok(all);
            }
        }
        let mut extents = Vec::new();
        for stream_id in stream_ids {
            let table = lister.directory.open(stream_id)?;
            let table = table.filter(|it| it.data_class() == DataClass::Phi);
            if let Some(table) = table {
                extents.push((table.name().into(), open_ended(scope.ids(&*table)?, table.count())));
            }
        }
        Ok(extents)
    }

    fn place(&self) -> Option<(&dyn EventTable, u64)> {
        self.current.as_ref()?.events.place()
    }

    fn widen(&self, a: &EventScope, b: &EventScope) -> EventScope {
        let names = if a.names == b.names { a.names.clone() } else { NameConditions::default() };
        EventScope { names, ..EventScope::default() }
    }

    fn accepts(&self, scope: &EventScope, table: &JoinTable) -> Result<bool, Error> {
        let timestamp_ns = table.cell(FIRST_EVENT_COLUMN + COLUMN_TIMESTAMP_NS)?;
        let (Cell::Integer(position), Cell::Integer(timestamp_ns)) =
            (table.cell(COLUMN_POSITION)?, timestamp_ns)
        else {
            return Err(Error::new(ErrorCode::Internal, "a row of _events has no position"));
        };
        Ok(scope.positions.contains(&position.cast_unsigned())
            && scope.keys.contains(table.id() & ((1 << OFFSET_BITS) - 1), timestamp_ns))
    }

    fn estimate_rows(&mut self, scope: &EventScope) -> Result<u64, Error> {
        let lister = lister_in(&mut self.lister, &self.state)?;
        let stream_ids = lister.all_named(&scope.names)?;
        Ok(lister.directory.estimate_events(&stream_ids))
    }

    fn cost_of_estimate(&self, scope: &EventScope) -> u64 {
        let lister = self.lister.as_ref().filter(|_| scope.names == NameConditions::default());
        lister.map_or(0, |lister| LISTING_COST * lister.directory.stream_count())
    }

    fn note_current(&self, _: i64) {
        // The row's stream is no longer open.
        self.state.current_event().clear();
    }

    fn effort(&self) -> ReadEffort {
        let read = self.current.as_ref().map(|current| current.events.effort()).unwrap_or_default();
        let listing_cost = self.lister.as_ref().map_or(0, |lister| lister.cost);
        ReadEffort { cost: read.cost + self.cost + listing_cost, ..read }
    }

    fn reset(&mut self) {
        self.current.iter_mut().for_each(|current| current.events.reset());
    }
}

impl Drop for AllEventsScan {
    fn drop(&mut self) {
        self.state.account.release(self.charged_bytes);
    }
}

//! A scan of `_events`: the selected streams in the order of their creation, or merged by position.

use std::ffi::c_int;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::attribute_scan::check;
use super::block_reader::{READ_COST, ReadEffort};
use super::bounds::{EventTimeBounds, KeyBounds};
use super::cell::Cell;
use super::columns::{COLUMN_SUBJECT, COLUMN_TIMESTAMP_NS};
use super::event_scan::EventScan;
use super::join_scan::{Extents, RowSource};
use super::join_table::JoinTable;
use super::name_conditions::{NameConditions, NameFinder};
use super::position_merge::{PositionMerge, TieOrder};
use super::scan_audit::open_ended;
use super::wanted::EventMatcher;
use crate::execution::running::{ALL_OFFSETS, QueryState};
use crate::execution::{ALL_EVENTS, EventTable, FEW_STREAMS, PositionedTable, StreamDirectory};

pub(super) const COLUMN_STREAM: c_int = 0;
pub(super) const COLUMN_POSITION: c_int = 1;
/// The columns of a stream's table follow from here, in the same order.
pub(super) const FIRST_EVENT_COLUMN: c_int = 2;

/// SQLite needs unique row ids for OR and RIGHT JOIN. These low bits hold the event's offset, and
/// the others the stream's id.
const OFFSET_BITS: u32 = 37;
/// The cost of listing a stream and including it in a search.
const LISTING_COST: u64 = 256;
/// A scan of more streams is audited as one of all, which spares opening each.
const MAX_AUDITED_STREAMS: usize = 4_096;
const EVENTS_BETWEEN_CHECKS: u64 = 256;

/// The conditions on `_events` other than those on type and subject.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct EventScope {
    pub(super) names: NameConditions,
    pub(super) keys: KeyBounds,
    pub(super) positions: Range<u64>,
    /// SQLite rechecks these.
    pub(super) times: EventTimeBounds,
    /// Set if the rows must be ordered by position.
    pub(super) order: Option<TieOrder>,
}

impl Default for EventScope {
    fn default() -> EventScope {
        let (names, times) = Default::default();
        EventScope { names, times, order: None, keys: KeyBounds::new(), positions: 0..u64::MAX }
    }
}

impl EventScope {
    /// The events of a stream that are within the bounds.
    fn ids(&self, table: &dyn PositionedTable) -> Result<Range<u64>, Error> {
        let count_before = |position: u64| match position {
            0 => Ok(0),
            u64::MAX => Ok(table.count()),
            _ => table.count_at(position - 1),
        };
        let ids = self.keys.ids(table)?;
        let (start, end) = (count_before(self.positions.start)?, count_before(self.positions.end)?);
        Ok(ids.start.max(start)..ids.end.min(end))
    }
}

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
    directory: Option<Arc<dyn StreamDirectory>>,
    finder: NameFinder,
    scope: EventScope,
    matcher: Option<Arc<EventMatcher>>,
    backwards: bool,
    /// The ids of the remaining streams, the next one last.
    remaining: Vec<u64>,
    /// In an ordered scan, this has the streams instead.
    merge: Option<PositionMerge>,
    current: Option<CurrentStream>,
    /// Whether the current event's time has yet to be compared.
    is_unchecked: bool,
    charged_bytes: usize,
    /// The cost of finding and opening streams.
    cost: u64,
}

impl AllEventsScan {
    pub(super) fn new(state: Arc<QueryState>) -> AllEventsScan {
        AllEventsScan {
            state,
            directory: None,
            finder: NameFinder::default(),
            scope: EventScope::default(),
            matcher: None,
            backwards: false,
            remaining: Vec::new(),
            merge: None,
            current: None,
            is_unchecked: false,
            charged_bytes: 0,
            cost: 0,
        }
    }

    fn directory(&mut self) -> Result<Arc<dyn StreamDirectory>, Error> {
        if self.directory.is_none() {
            self.directory = self.state.snapshot()?.directory()?;
        }
        let missing = || Error::new(ErrorCode::Internal, "the snapshot has no table _events");
        self.directory.clone().ok_or_else(missing)
    }

    /// The ascending ids of the streams that may have a matching event.
    fn find_streams(
        &mut self,
        directory: &dyn StreamDirectory,
        names: &NameConditions,
        matcher: Option<&EventMatcher>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Vec<u64>, Error> {
        // An index can name the streams only if it includes all that the names allow.
        let fields = matcher.and_then(|matcher| matcher.field.as_ref());
        let mut filters = fields
            .iter()
            .flat_map(|field| &field.indexes)
            .filter_map(|(index, filter)| names.implies_prefix(index.prefix()?).then_some(filter));
        let found = filters.next().and_then(|it| directory.streams_with(it, may_continue));
        if let Some(ids) = found {
            self.cost += READ_COST + LISTING_COST * ids.len() as u64;
            return Ok(ids);
        }
        let filter = matcher.map(|matcher| &matcher.filter).filter(|it| !it.allows_all());
        let of_any_name = filter.filter(|_| *names == NameConditions::default());
        if let Some(ids) = of_any_name.and_then(|it| directory.streams_with(it, may_continue)) {
            self.cost += READ_COST + LISTING_COST * ids.len() as u64;
            return Ok(ids);
        }
        let ids = self.finder.find(directory, names)?;
        self.cost += LISTING_COST * ids.len() as u64;
        let filter = filter.filter(|_| ids.len() > FEW_STREAMS);
        Ok(filter.and_then(|it| directory.candidates(&ids, it, may_continue)).unwrap_or(ids))
    }

    /// Starts reading a stream, if it has events within the scope. `slot` is its number in the merge.
    fn enter(
        &mut self,
        (slot, stream_id): (usize, u64),
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let known = self.current.as_ref().filter(|current| current.stream_id == stream_id);
        let table = match known {
            Some(current) => Some(Arc::clone(&current.table)),
            None => self.directory()?.open(stream_id)?,
        };
        let Some(table) = table else { return Ok(()) };
        self.cost += READ_COST;
        let filter = self.matcher.as_ref().map(|matcher| &matcher.filter);
        let (ids, bytes) = match &mut self.merge {
            Some(merge) => merge.take(slot, &*table, filter, &|| self.scope.ids(&*table))?,
            None => (self.scope.ids(&*table)?, 0),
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
        // The work depends on the number of streams, so it does not belong on the caller's thread.
        check(!self.state.is_short())?;
        let directory = self.directory()?;
        let mut ids =
            self.find_streams(&*directory, &scope.names, matcher.as_deref(), may_continue)?;
        self.merge = scope.order.map(|ties| {
            let spans = directory.spans(&std::mem::take(&mut ids), ties == TieOrder::Name);
            PositionMerge::new(spans, &scope.positions, backwards)
        });
        if !backwards {
            ids.reverse();
        }
        self.state.account.release(std::mem::take(&mut self.charged_bytes));
        let merge_bytes = self.merge.as_ref().map_or(0, PositionMerge::bytes);
        let bytes = size_of_val(&ids[..]) + merge_bytes + self.finder.bytes();
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        (self.remaining, self.charged_bytes) = (ids, bytes);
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
            let next = self.is_at_end().then(|| match &mut self.merge {
                Some(merge) => merge.pop(),
                None => self.remaining.pop().map(|stream_id| (0, stream_id)),
            });
            let Some(next) = next.flatten() else { return Ok(()) };
            check(may_continue())?;
            self.enter(next, may_continue)?;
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
        check(!self.state.is_short())?;
        let (directory, mut extents) = (self.directory()?, Vec::new());
        let mut spans = directory.spans(&self.finder.find(&*directory, &scope.names)?, false);
        spans.retain(|(_, it)| it.start < scope.positions.end && scope.positions.start < it.end);
        if spans.len() > MAX_AUDITED_STREAMS {
            return Ok(all);
        }
        for (stream_id, _) in spans {
            let table = directory.open(stream_id)?.filter(|it| it.data_class() == DataClass::Phi);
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
        let directory = self.directory()?;
        Ok(directory.estimate_events(&self.finder.find(&*directory, &scope.names)?))
    }

    fn note_current(&self, _: i64) {
        // The row's stream is no longer open.
        self.state.current_event().clear();
    }

    fn effort(&self) -> ReadEffort {
        let read = self.current.as_ref().map(|current| current.events.effort()).unwrap_or_default();
        ReadEffort { cost: read.cost + self.cost, ..read }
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

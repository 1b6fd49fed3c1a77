//! A scan of one stream: a range of ids, or the parts of it that a search leaves, and a direction.
//!
//! A block is only read when a column or a search needs something in it, so that counting, skipping
//! and everything else that needs only `id` reads nothing.

use std::ffi::c_int;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::{Attribute, Error};

use super::attribute_scan::AttributeScan;
use super::block_reader::{BlockReader, ReadEffort};
use super::cell::Cell;
use super::columns::{
    COLUMN_ACTING_FOR, COLUMN_DATA, COLUMN_EVENT_ID, COLUMN_ID, COLUMN_METADATA, COLUMN_PURPOSE,
    COLUMN_SUBJECT, COLUMN_TEXT, COLUMN_TIME, COLUMN_TIME_NS, COLUMN_TIMESTAMP,
    COLUMN_TIMESTAMP_NS, COLUMN_TYPE, COLUMN_WRITTEN_BY, path_of,
};
use super::join_scan::RowSource;
use super::join_table::JoinTable;
use super::scan_audit::open_ended;
use super::wanted::EventMatcher;
use crate::execution::EventTable;
use crate::execution::running::{ALL_OFFSETS, QueryState};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

pub(super) struct EventScan {
    pub(super) reader: BlockReader,
    state: Arc<QueryState>,
    /// The id of the current event.
    pub(super) at: u64,
    /// How many events are left, including the current one, of the current run.
    left: u64,
    /// Without a search: the ids beyond that run, which expired events separate from it.
    rest: Range<u64>,
    /// 1, or -1 as two's complement.
    step: u64,
    /// Set while the index may name further events.
    search: Option<AttributeScan>,
}

impl EventScan {
    pub(super) fn new(table: Arc<dyn EventTable>, state: &Arc<QueryState>) -> EventScan {
        let reader = BlockReader::new(table, Arc::clone(state));
        EventScan {
            reader,
            state: Arc::clone(state),
            at: 0,
            left: 0,
            rest: 0..0,
            step: 1,
            search: None,
        }
    }

    /// Skips all remaining events.
    pub(super) fn stop(&mut self) {
        (self.left, self.search) = (0, None);
        self.rest = 0..0;
    }

    /// Goes to the first of these events in the direction of the scan.
    fn scan(&mut self, ids: &Range<u64>) {
        self.left = ids.end - ids.start;
        self.at = if self.step == 1 { ids.start } else { ids.end.wrapping_sub(1) };
    }

    #[inline(always)]
    fn text(&mut self, attribute: Attribute) -> Result<Cell<'_>, Error> {
        self.reader.text_attribute(attribute, self.at).map(Cell::text_or_null)
    }

    #[inline(always)]
    pub(super) fn time_ns(&mut self) -> Result<Option<i64>, Error> {
        let value = self.reader.attribute(Attribute::Time, self.at)?;
        match value.try_into() {
            Ok(bytes) => Ok(Some(i64::from_le_bytes(bytes))),
            Err(_) if value.is_empty() => Ok(None),
            Err(_) => Err(self.reader.malformed(Attribute::Time, self.at)),
        }
    }

    #[inline]
    fn path(&mut self, number: u8) -> Result<Cell<'_>, Error> {
        let Some(path) = self.state.paths().get(usize::from(number)) else { return Ok(Cell::Null) };
        Ok(match self.reader.find_path(path, self.at)? {
            (event, Some(Some(value))) => Cell::PathValue(number, &event[value]),
            (_, Some(None)) => Cell::Null,
            (event, None) => Cell::PathEvent(number, event),
        })
    }
}

impl RowSource for EventScan {
    type Scope = Range<u64>;
    const SUBJECT_COLUMN: c_int = COLUMN_SUBJECT;
    const SCOPE_COLUMNS: u64 = 0;

    fn start(
        &mut self,
        ids: &Range<u64>,
        matcher: Option<Arc<EventMatcher>>,
        backwards: bool,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        self.step = if backwards { u64::MAX } else { 1 };
        self.scan(ids);
        self.reader.start(self.left, backwards);
        let name = self.reader.table().name();
        self.search = matcher.map(|it| AttributeScan::new(it, name, ids.clone(), backwards));
        self.rest = ids.clone();
        self.left = 0;
        self.find_more(may_continue)
    }

    #[inline]
    fn advance(&mut self) {
        self.left = self.left.saturating_sub(1);
        if self.left == 0 {
            self.state.current_event().clear();
        }
        self.at = self.at.wrapping_add(self.step);
    }

    fn is_at_end(&self) -> bool {
        self.left == 0
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        let Some(search) = &mut self.search else {
            if self.left == 0 && !self.rest.is_empty() {
                let run = self.reader.table().take_retained(&mut self.rest, self.step != 1);
                if !run.is_empty() {
                    self.scan(&run);
                }
            }
            return Ok(());
        };
        self.left = 0;
        if let Some(run) = search.next_run(&mut self.reader, may_continue)? {
            self.scan(&run);
        }
        Ok(())
    }

    fn id(&self) -> i64 {
        i64::try_from(self.at).unwrap_or(i64::MAX)
    }

    #[inline(always)]
    fn cell(&mut self, column: c_int) -> Result<Cell<'_>, Error> {
        let id = self.at;
        let seconds = |nanos: i64| Cell::Integer(nanos.div_euclid(NANOS_PER_SECOND as i64));
        Ok(match column {
            COLUMN_ID => Cell::unsigned(id),
            COLUMN_TIMESTAMP => Cell::unsigned(self.reader.timestamp_ns(id)? / NANOS_PER_SECOND),
            COLUMN_DATA => self.reader.data_unless_erased(id)?.map_or(Cell::Null, Cell::Blob),
            COLUMN_TIMESTAMP_NS => Cell::unsigned(self.reader.timestamp_ns(id)?),
            COLUMN_TEXT => self
                .reader
                .data_unless_erased(id)?
                .and_then(|data| str::from_utf8(data).ok())
                .map_or(Cell::Null, |text| Cell::Text(text.as_bytes())),
            COLUMN_TYPE => self.text(Attribute::Type)?,
            COLUMN_SUBJECT => self.text(Attribute::Subject)?,
            COLUMN_EVENT_ID => self.text(Attribute::EventId)?,
            COLUMN_TIME => self.time_ns()?.map_or(Cell::Null, seconds),
            COLUMN_TIME_NS => self.time_ns()?.map_or(Cell::Null, Cell::Integer),
            COLUMN_METADATA => self.text(Attribute::Metadata)?,
            COLUMN_WRITTEN_BY => Cell::text_or_null(self.reader.origin(id)?.written_by.as_bytes()),
            COLUMN_ACTING_FOR => Cell::text_or_null(self.reader.origin(id)?.acting_for.as_bytes()),
            COLUMN_PURPOSE => Cell::text_or_null(self.reader.origin(id)?.purpose.as_bytes()),
            _ => self.path(path_of(column))?,
        })
    }

    fn extent(&self, ids: &Range<u64>) -> (&str, Range<u64>) {
        let table = self.reader.table();
        // A subject that is searched in an empty stream is recorded too.
        (
            table.name(),
            if table.count() == 0 { ALL_OFFSETS } else { open_ended(ids.clone(), table.count()) },
        )
    }

    fn place(&self) -> Option<(&dyn EventTable, u64)> {
        Some((self.reader.table(), self.at))
    }

    fn widen(&self, _: &Range<u64>, _: &Range<u64>) -> Range<u64> {
        self.reader.table().first_id()..self.reader.table().count()
    }

    fn accepts(&self, ids: &Range<u64>, table: &JoinTable) -> Result<bool, Error> {
        Ok(ids.contains(&table.id().cast_unsigned()))
    }

    fn estimate_rows(&mut self, ids: &Range<u64>) -> Result<u64, Error> {
        Ok(ids.end - ids.start)
    }

    fn note_current(&self, id: i64) {
        self.reader.note_current(id.cast_unsigned());
    }

    fn effort(&self) -> ReadEffort {
        self.reader.effort
    }

    fn reset(&mut self) {
        self.reader.unload();
    }
}

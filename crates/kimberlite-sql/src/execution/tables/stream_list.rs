//! The table `_streams`: one row for each stream in the snapshot.
//!
//! A plan is a string with `column:operator` for each operand, in SQLite's numbers. The plan's
//! number says whether the scan goes backwards.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::{CStr, c_int};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use kimberlite_wire::{DataClass, Error, StreamInfo};

use super::all_events::ASSUMED_STREAMS;
use super::attribute_scan::check;
use super::bounds::{Comparison, narrow_range};
use super::columns::COLUMN_ROWID;
use super::name_conditions::{NameConditions, NameFinder, wildcards_of};
use super::operands::Operands;
use super::scan_plan::comparison_of;
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use crate::execution::running::QueryState;
use crate::execution::{FEW_STREAMS, StreamAccess};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

// `column` knows each by its number here, so new ones come last.
const SCHEMA: &CStr = c"CREATE TABLE x(id INTEGER, name TEXT, data_class TEXT, \
    next_offset INTEGER, created INTEGER, last_timestamp INTEGER, data_bytes INTEGER, \
    head BLOB, created_ns INTEGER HIDDEN, last_timestamp_ns INTEGER HIDDEN, \
    kimberlite$first_offset INTEGER HIDDEN, expired_events INTEGER HIDDEN, \
    summary_types TEXT HIDDEN)";

const COLUMN_ID: c_int = 0;
const COLUMN_NAME: c_int = 1;

/// A condition that narrows a scan.
#[derive(Clone, Copy, PartialEq)]
enum Condition {
    Id(Comparison),
    Name,
    /// A pattern with these wildcards.
    NamePattern(&'static [char]),
}

impl Condition {
    fn new(column: c_int, operator: u8) -> Option<Condition> {
        match (column, comparison_of(operator)) {
            (COLUMN_ID | COLUMN_ROWID, comparison) => comparison.map(Condition::Id),
            (COLUMN_NAME, Some(Comparison::Equal)) => Some(Condition::Name),
            (COLUMN_NAME, _) => wildcards_of(operator).map(Condition::NamePattern),
            _ => None,
        }
    }

    fn parse(word: &str) -> Option<Condition> {
        let (column, operator) = word.split_once(':')?;
        Condition::new(column.parse().ok()?, operator.parse().ok()?)
    }

    fn is_equality(self) -> bool {
        matches!(self, Condition::Id(Comparison::Equal) | Condition::Name)
    }
}

/// The virtual table `_streams`.
pub struct StreamListTable {
    state: Arc<QueryState>,
}

impl StreamListTable {
    pub(crate) fn new(state: Arc<QueryState>) -> StreamListTable {
        StreamListTable { state }
    }
}

impl VirtualTable for StreamListTable {
    type Cursor = StreamListCursor;

    fn schema() -> &'static CStr {
        SCHEMA
    }

    fn state(&self) -> &QueryState {
        &self.state
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let mut taken = Vec::new();
        let mut text = String::new();
        let mut rows = ASSUMED_STREAMS;
        for (index, (column, operator, usable)) in request.conditions().into_iter().enumerate() {
            let Some(condition) = Condition::new(column, operator) else { continue };
            let is_allowed = !condition.is_equality() || self.state.may_search();
            if !usable || !is_allowed || taken.contains(&condition) {
                continue;
            }
            let operand = taken.len() as c_int;
            if let Condition::Id(_) = condition {
                request.consume(index, operand);
            } else if !request.observe(index, operand) {
                continue;
            }
            taken.push(condition);
            text += &format!("{column}:{operator} ");
            rows /= if condition.is_equality() { ASSUMED_STREAMS } else { 4.0 };
        }
        let mut backwards = false;
        if let Some(&(COLUMN_ID | COLUMN_ROWID, descends)) = request.order().first() {
            request.consume_order();
            backwards = descends;
        }
        request.set_plan_text(&text);
        request.respond(c_int::from(backwards), rows.ceil() as u64, 20.0 + rows, false);
    }

    fn open(&self) -> StreamListCursor {
        StreamListCursor {
            state: Arc::clone(&self.state),
            finder: NameFinder::new(StreamAccess::List),
            scan: ListScan::default(),
            row: None,
        }
    }
}

/// The rows that a query has loaded, by id. They must not change between its scans, and the row of
/// a stream that has grown since the snapshot takes a read.
#[derive(Default)]
struct LoadedRows(Mutex<HashMap<u64, Option<Arc<StreamInfo>>>>);

/// The streams that a scan has yet to return.
#[derive(Default)]
struct ListScan {
    names: NameConditions,
    backwards: bool,
    /// The next ids, and those beyond them.
    listed: std::vec::IntoIter<u64>,
    unlisted: Range<u64>,
    steps: usize,
    loaded: Arc<LoadedRows>,
}

/// A scan of the streams by id.
pub struct StreamListCursor {
    state: Arc<QueryState>,
    finder: NameFinder,
    scan: ListScan,
    row: Option<Arc<StreamInfo>>,
}

impl StreamListCursor {
    /// Lists the next ids. The conditions on names, or the caller's grants, may leave few streams,
    /// so the names are tried whenever the scan by id has doubled its length.
    fn list_more(&mut self) -> Result<(), Error> {
        let ListScan { names, backwards, unlisted, steps, .. } = &mut self.scan;
        *steps += 1;
        let is_long = unlisted.end - unlisted.start > FEW_STREAMS as u64;
        let mut named = None;
        if names.listed.is_some() || (is_long && steps.is_power_of_two()) {
            named = self.finder.find(&self.state, names, *steps * FEW_STREAMS)?;
        }
        if let Some(mut ids) = named {
            ids.retain(|id| unlisted.contains(id));
            if *backwards {
                ids.reverse();
            }
            *unlisted = 0..0;
            self.scan.listed = ids.into_iter();
            return Ok(());
        }
        let snapshot = self.state.snapshot()?;
        let ids = snapshot.first_stream_ids(unlisted.clone(), *backwards, FEW_STREAMS)?;
        match ids.last().filter(|_| ids.len() == FEW_STREAMS) {
            None => *unlisted = 0..0,
            Some(last) if *backwards => unlisted.end = *last,
            Some(last) => unlisted.start = last + 1,
        }
        self.scan.listed = ids.into_iter();
        Ok(())
    }

    /// The row of a stream, if the snapshot shows it.
    fn load(&self, stream_id: u64) -> Result<Option<Arc<StreamInfo>>, Error> {
        let mut rows = self.scan.loaded.0.lock().unwrap_or_else(PoisonError::into_inner);
        match rows.entry(stream_id) {
            Entry::Occupied(known) => Ok(known.get().clone()),
            Entry::Vacant(new) => {
                let row = self.state.snapshot()?.stream_info(stream_id)?.map(Arc::new);
                Ok(new.insert(row).clone())
            }
        }
    }
}

impl TableCursor for StreamListCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let text = operands.plan_text().ok_or_else(|| self.state.memory_exceeded())?;
        let mut names = NameConditions::default();
        let mut ids = 0..u64::MAX;
        for (number, condition) in text.split(' ').filter_map(Condition::parse).enumerate() {
            match condition {
                Condition::Id(comparison) => {
                    ids = narrow_range(ids, comparison, operands.key(number));
                }
                Condition::Name => names.listed = operands.texts(number),
                Condition::NamePattern(wildcards) => {
                    let pattern = operands.short_string(number).unwrap_or_default();
                    names.add_pattern(&pattern, wildcards);
                }
            }
        }
        self.scan = ListScan {
            names,
            backwards: plan != 0,
            listed: Vec::new().into_iter(),
            unlisted: ids,
            steps: 0,
            loaded: self.state.load_once(|| Ok(LoadedRows::default()))?,
        };
        self.row = None;
        self.find_more(may_continue)
    }

    fn advance(&mut self) {
        self.row = None;
    }

    fn is_at_end(&self) -> bool {
        self.row.is_none()
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        while self.row.is_none() {
            if let Some(stream_id) = self.scan.listed.next() {
                self.row = self.load(stream_id)?;
            } else if self.scan.unlisted.is_empty() {
                break;
            } else {
                check(self.scan.steps == 0 || may_continue())?;
                self.list_more()?;
            }
        }
        Ok(())
    }

    fn id(&self) -> i64 {
        signed(self.row.as_ref().map_or(0, |row| row.stream_id))
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some(row) = &self.row else {
            output.null();
            return Ok(());
        };
        // A stream without events has no last timestamp.
        let has_events = row.next_offset > 0;
        match column {
            COLUMN_ID => output.integer(signed(row.stream_id)),
            COLUMN_NAME => output.text(&row.name),
            2 => match DataClass::from_number(row.data_class) {
                Some(class) => output.text(class.name()),
                None => output.null(),
            },
            3 => output.integer(signed(row.next_offset)),
            4 => output.integer(signed(row.created_ns / NANOS_PER_SECOND)),
            5 if has_events => output.integer(signed(row.last_timestamp_ns / NANOS_PER_SECOND)),
            6 => output.integer(signed(row.data_bytes)),
            7 => output.blob(&row.head),
            8 => output.integer(signed(row.created_ns)),
            9 if has_events => output.integer(signed(row.last_timestamp_ns)),
            10 => {
                let first_offset = self.state.snapshot()?.first_offset(row.stream_id);
                output.integer(signed(first_offset.min(row.next_offset)));
            }
            11 => {
                let snapshot = self.state.snapshot()?;
                output.integer(signed(snapshot.expired_events(row.stream_id, row.next_offset)));
            }
            12 => match self.state.snapshot()?.summary_types(row.stream_id) {
                Some(types) => output.text(&types),
                None => output.null(),
            },
            _ => output.null(),
        }
        Ok(())
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

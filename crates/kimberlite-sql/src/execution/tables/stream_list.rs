//! The table `_streams`: one row for each stream in the snapshot.

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_wire::{DataClass, Error, StreamInfo};

use super::operands::Operands;
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use crate::execution::running::QueryState;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

// `column` knows each by its number here, so new ones come last.
const SCHEMA: &CStr = c"CREATE TABLE x(id INTEGER, name TEXT, data_class TEXT, \
    next_offset INTEGER, created INTEGER, last_timestamp INTEGER, data_bytes INTEGER, \
    head BLOB, created_ns INTEGER HIDDEN, last_timestamp_ns INTEGER HIDDEN, \
    kimberlite$first_offset INTEGER HIDDEN, expired_events INTEGER HIDDEN, \
    summary_types TEXT HIDDEN)";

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
        // If this fails, reading the rows returns the error.
        let rows = self.state.streams().map_or(0, |rows| rows.len() as u64);
        request.respond(0, rows, 20.0 + rows as f64, false);
    }

    fn open(&self) -> StreamListCursor {
        StreamListCursor { state: Arc::clone(&self.state), rows: Arc::default(), at: 0 }
    }
}

/// A scan of the streams by id.
pub struct StreamListCursor {
    state: Arc<QueryState>,
    rows: Arc<Vec<StreamInfo>>,
    at: usize,
}

impl TableCursor for StreamListCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(&mut self, _: i32, _: &Operands<'_>, _: &dyn Fn() -> bool) -> Result<(), Error> {
        self.rows = self.state.streams()?;
        self.at = 0;
        Ok(())
    }

    fn advance(&mut self) {
        self.at = self.at.saturating_add(1);
    }

    fn is_at_end(&self) -> bool {
        self.at >= self.rows.len()
    }

    fn id(&self) -> i64 {
        signed(self.rows.get(self.at).map_or(0, |row| row.stream_id))
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some(row) = self.rows.get(self.at) else {
            output.null();
            return Ok(());
        };
        // A stream without events has no last timestamp.
        let has_events = row.next_offset > 0;
        match column {
            0 => output.integer(signed(row.stream_id)),
            1 => output.text(&row.name),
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

//! The table through which a generated join probes a [`Lookup`].

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_value::Scalar;
use kimberlite_wire::{Error, ErrorCode};

use super::bounds::Comparison::{Above, AtLeast, AtMost, Below, Equal};
use super::operands::Operands;
use super::scan_plan::comparison_of;
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use crate::execution::running::{Crowded, Field, JoinFeedback, QueryState, RowCursor, RowIndex};
use crate::{Lookup, SortType};

/// The table function's argument, whose evaluation builds the lookup.
const COLUMN_BUILT: c_int = 0;
const COLUMN_KEY: c_int = 1;
const FIRST_FIELD: c_int = 2;

/// A plan has a bit for each of its operands, which are in this order, and one for the direction.
const BUILT: c_int = 1;
const KEY: c_int = 2;
const LOW: c_int = 4;
const HIGH: c_int = 8;
const END: c_int = 16;
const BACKWARDS: c_int = 32;

pub(crate) struct LookupTable {
    pub(crate) state: Arc<QueryState>,
    pub(crate) number: usize,
    pub(crate) lookup: Arc<Lookup>,
}

impl VirtualTable for LookupTable {
    type Cursor = LookupCursor;

    fn schema() -> &'static CStr {
        c"CREATE TABLE x(kimberlite_built HIDDEN, kimberlite_key)"
    }

    fn extra_columns(&self) -> String {
        self.lookup.columns.clone()
    }

    fn state(&self) -> &QueryState {
        &self.state
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let (conditions, mut plan): (_, c_int) = (request.conditions(), 0);
        let is_sorted = |plan: c_int| self.lookup.sorted_by.is_some() && plan & KEY != 0;
        for (bit, wanted, comparisons) in [
            (BUILT, COLUMN_BUILT, [Equal, Equal]),
            (KEY, COLUMN_KEY, [Equal, Equal]),
            (LOW, FIRST_FIELD, [Above, AtLeast]),
            (HIGH, FIRST_FIELD, [Below, AtMost]),
            (END, FIRST_FIELD + 1, [Above, AtLeast]),
        ] {
            let found = conditions.iter().position(|&(column, operator, usable)| {
                let comparison = comparison_of(operator).filter(|_| usable && column == wanted);
                comparison.is_some_and(|comparison| comparisons.contains(&comparison))
            });
            let (Some(index), operand) = (found, plan.count_ones().cast_signed()) else { continue };
            if wanted < FIRST_FIELD {
                request.consume(index, operand);
                plan |= bit;
            } else if is_sorted(plan)
                && (bit != END || self.lookup.interval_end.is_some())
                && request.observe(index, operand)
            {
                plan |= bit;
            }
        }
        if let ([(FIRST_FIELD, descends)], true) = (&request.order()[..], is_sorted(plan)) {
            request.consume_order();
            plan |= if *descends { BACKWARDS } else { 0 };
        }
        // The front end has fixed the order. These costs only make SQLite pass every operand.
        let (rows, cost) = match (plan & BUILT, plan & KEY) {
            (0, _) => (1 << 40, 1e50),
            (_, 0) => (1 << 20, 1e30),
            _ => (
                64 >> (plan & (LOW | HIGH | END)).count_ones(),
                16.0 / f64::from(plan.count_ones()),
            ),
        };
        request.respond(plan, rows, cost, false);
    }

    fn open(&self) -> LookupCursor {
        let (state, number) = (Arc::clone(&self.state), self.number);
        LookupCursor {
            state,
            number,
            lookup: Arc::clone(&self.lookup),
            probes: 0,
            returned: 0,
            index: None,
            rows: RowCursor::default(),
        }
    }
}

pub(crate) struct LookupCursor {
    state: Arc<QueryState>,
    number: usize,
    lookup: Arc<Lookup>,
    /// How often it has been started, and how many rows that has returned.
    probes: u64,
    returned: u64,
    index: Option<Arc<RowIndex>>,
    rows: RowCursor,
}

impl TableCursor for LookupCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        _: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        if self.index.is_none() {
            self.index = self.state.lookups().built(self.number);
        }
        let index = self.index.as_ref().ok_or_else(unreadable)?;
        let operand = |bit: c_int| {
            (plan & bit != 0).then(|| operands.scalar((plan & (bit - 1)).count_ones() as usize))
        };
        // SQLite checks the bounds again, so they may include too much.
        let bound = |bit, sort_type: Option<SortType>, default| {
            let bound = operand(bit).flatten().zip(sort_type);
            bound.and_then(|(value, sort_type)| sort_type.position(value)).unwrap_or(default)
        };
        let Lookup { sorted_by, interval_end, ref avoidable_keys, .. } = *self.lookup;
        let firsts = bound(LOW, sorted_by, i64::MIN)..=bound(HIGH, sorted_by, i64::MAX);
        let bounds = (firsts, bound(END, interval_end, i64::MIN));
        if !avoidable_keys.is_empty()
            && JoinFeedback::is_excessive(self.returned, self.probes, index.total_rows)
        {
            self.returned = 0;
            self.state.feedback().report(Crowded::Keys(avoidable_keys.clone()))?;
        }
        self.probes += 1;
        match operand(KEY) {
            Some(Some(key)) => self.rows.seek(index, key, bounds, plan & BACKWARDS != 0),
            Some(None) => self.rows.clear(),
            None => self.rows.rewind(index),
        }
        self.rows.refill(index)
    }

    fn advance(&mut self) {
        self.state.count_lookup_row();
        self.returned += 1;
        if let Some(index) = &self.index {
            self.rows.advance(index);
        }
    }

    fn is_at_end(&self) -> bool {
        self.rows.is_at_end()
    }

    fn find_more(&mut self, _: &dyn Fn() -> bool) -> Result<(), Error> {
        self.rows.refill(self.index.as_ref().ok_or_else(unreadable)?)
    }

    fn id(&self) -> i64 {
        self.rows.id()
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let index = self.index.as_ref().ok_or_else(unreadable)?;
        let field = match column {
            COLUMN_BUILT => Some(Field::Value(Some(Scalar::Integer(self.number as i64)))),
            // SQLite's own operator would miss other keys that are equal by value.
            COLUMN_KEY => self.lookup.is_hashed.then(|| Field::Value(Some(self.rows.key(index)))),
            _ => self.rows.field(index, (column - FIRST_FIELD) as usize),
        };
        // An error about this value must not name another table's event.
        self.state.current_event().clear();
        output.field(field.ok_or_else(unreadable)?).or_else(|error| self.state.defer(error))
    }
}

fn unreadable() -> Error {
    Error::new(ErrorCode::Internal, "the rows of a lookup cannot be read")
}

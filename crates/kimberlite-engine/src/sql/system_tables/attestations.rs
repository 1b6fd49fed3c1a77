//! The table `_attestations`. Looking up a row records it in `_audit`, and the row has that
//! record's id, so that the caller can prove it under a signed checkpoint.

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::attribute_scan::check;
use kimberlite_sql::execution::tables::bounds::Comparison;
use kimberlite_sql::execution::tables::cell::Cell;
use kimberlite_sql::execution::tables::operands::Operands;
use kimberlite_sql::execution::tables::scan_plan::comparison_of;
use kimberlite_sql::execution::tables::virtual_table::{
    ColumnOutput, PlanRequest, TableCursor, VirtualTable,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::sql::Attestation;
use crate::sql::system_rows::system_rows;

pub(crate) const ATTESTATIONS_TABLE: &str = "_attestations";

// A plan's number is the column that it looks up, or `COLUMN_ID` if there is none.
const COLUMN_ID: c_int = 0;
const COLUMN_MANIFEST: c_int = 1;
const COLUMN_ERASURE: c_int = 2;

pub(crate) struct AttestationsTable(pub(crate) Arc<QueryState>);

impl VirtualTable for AttestationsTable {
    type Cursor = AttestationsCursor;

    fn schema() -> &'static CStr {
        c"CREATE TABLE x(id INTEGER, manifest TEXT, erasure TEXT)"
    }

    fn state(&self) -> &QueryState {
        &self.0
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        for (index, (column, operator, usable)) in request.conditions().into_iter().enumerate() {
            let is_equal = usable && matches!(comparison_of(operator), Some(Comparison::Equal));
            if is_equal && matches!(column, COLUMN_MANIFEST | COLUMN_ERASURE) {
                request.consume(index, 0);
                return request.respond(column, 1, 1.0, true);
            }
        }
        request.respond(COLUMN_ID, 1 << 40, 1e60, false);
    }

    fn open(&self) -> AttestationsCursor {
        AttestationsCursor { state: self.0.clone(), row: None, is_at_end: true }
    }
}

pub(crate) struct AttestationsCursor {
    state: Arc<QueryState>,
    row: Option<(u64, Attestation)>,
    is_at_end: bool,
}

impl TableCursor for AttestationsCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        // The commit blocks, so it needs a query thread.
        self.state.begin_long_work()?;
        // A second lookup is rejected, because a join could otherwise fill the audit trail.
        let attestation = match (plan, operands.short_string(0), &self.row) {
            (COLUMN_MANIFEST, Some(sha256), None) => Attestation::Manifest(sha256),
            (COLUMN_ERASURE, Some(reference), None) => Attestation::Erasure(reference),
            _ => {
                let detail = "the table _attestations needs exactly one string to look up; add \
                              WHERE manifest = ? or WHERE erasure = ?";
                return Err(Error::new(ErrorCode::QueryExecution, detail));
            }
        };
        // A statement that is stopped and started again would commit a second record.
        check(may_continue())?;
        self.state.lift_time_slice();
        let id = system_rows(&self.state)?.attest(&attestation, &|| check(may_continue()))?;
        (self.row, self.is_at_end) = (Some((id, attestation)), false);
        Ok(())
    }

    fn advance(&mut self) {
        self.is_at_end = true;
    }

    fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    fn id(&self) -> i64 {
        0
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let cell = match (column, &self.row) {
            (COLUMN_ID, Some((id, _))) => Cell::unsigned(*id),
            (COLUMN_MANIFEST, Some((_, Attestation::Manifest(text))))
            | (COLUMN_ERASURE, Some((_, Attestation::Erasure(text)))) => {
                Cell::Text(text.as_bytes())
            }
            _ => Cell::Null,
        };
        cell.output(&self.state, output)
    }
}

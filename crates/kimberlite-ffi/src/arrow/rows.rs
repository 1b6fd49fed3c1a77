//! Rows of queries as batches of columns.

use std::collections::VecDeque;
use std::sync::Arc;

use kimberlite_client::{RowBatch, ValueRef};
use kimberlite_value::ArrowType;
use kimberlite_wire::Error;

use super::c_interface::ArrowField;
use super::columns::{BATCH_DATA_BYTES, ColumnBuilder, declared, does_not_fit, type_of};
use super::export::{ArrowBatch, BatchSource};
use crate::calls::wait;
use crate::objects::KmbCursor;
use crate::objects::cursor::{self, CursorState};
use crate::results::{CellRef, ResultTable};

/// Rows of a batch, and rows within which a cursor's columns must show their types.
const BATCH_ROWS: usize = 65_536;

/// Rows whose cells can be borrowed.
trait Rows {
    fn row_count(&self) -> usize;
    fn cell(&self, row: usize, column: usize) -> CellRef<'_>;
}

impl Rows for ResultTable {
    fn row_count(&self) -> usize {
        self.row_count
    }

    fn cell(&self, row: usize, column: usize) -> CellRef<'_> {
        ResultTable::cell(self, row, column).unwrap_or(CellRef::Null)
    }
}

impl Rows for RowBatch {
    fn row_count(&self) -> usize {
        RowBatch::row_count(self)
    }

    fn cell(&self, row: usize, column: usize) -> CellRef<'_> {
        match RowBatch::cell(self, row, column).unwrap_or(ValueRef::Null) {
            ValueRef::Null => CellRef::Null,
            ValueRef::Int64(value) => CellRef::Int64(value),
            ValueRef::Float64(value) => CellRef::Float64(value),
            ValueRef::Bool(value) => CellRef::Bool(value),
            ValueRef::String(value) => CellRef::Text(value.as_bytes()),
            ValueRef::Bytes(value) => CellRef::Bytes(value),
        }
    }
}

/// The type that holds a column's values in these rows and, before them, values of `arrow_type`.
/// INVALID_ARGUMENT names the first value that does not fit those before it.
fn joined(
    rows: &dyn Rows,
    column: usize,
    name: &str,
    first_row: usize,
    mut arrow_type: ArrowType,
) -> Result<ArrowType, Error> {
    for row in 0..rows.row_count() {
        let found = type_of(rows.cell(row, column));
        if found != arrow_type {
            arrow_type = arrow_type
                .joined(found)
                .ok_or_else(|| does_not_fit(first_row + row, column, name, found, arrow_type))?;
        }
    }
    Ok(arrow_type)
}

/// Builds batches from rows, whose column types are known.
fn build_batches(
    rows: &dyn Rows,
    fields: &[ArrowField],
    is_decimal: &dyn Fn(usize) -> bool,
    first_row: usize,
    out: &mut VecDeque<ArrowBatch>,
) -> Result<(), Error> {
    let fresh = || fields.iter().map(|field| ColumnBuilder::new(field.arrow_type)).collect();
    let mut builders: Vec<ColumnBuilder> = fresh();
    let mut length = 0;
    for row in 0..rows.row_count() {
        for (column, builder) in builders.iter_mut().enumerate() {
            let cell = rows.cell(row, column);
            if !(builder.push(cell) || is_decimal(column) && builder.push_decimal(cell)) {
                let ArrowField { name, arrow_type, .. } = &fields[column];
                let row = first_row + row;
                return Err(does_not_fit(row, column, name, type_of(cell), *arrow_type));
            }
        }
        length += 1;
        let is_full = length == BATCH_ROWS
            || builders.iter().any(|builder| builder.data_bytes() > BATCH_DATA_BYTES);
        if is_full {
            let full = std::mem::replace(&mut builders, fresh());
            let columns = full.into_iter().map(ColumnBuilder::finish).collect();
            out.push_back(ArrowBatch { length: std::mem::take(&mut length), columns });
        }
    }
    if length > 0 {
        let columns = builders.into_iter().map(ColumnBuilder::finish).collect();
        out.push_back(ArrowBatch { length, columns });
    }
    Ok(())
}

fn fields_of(names: Vec<String>, types: Vec<ArrowType>) -> Vec<ArrowField> {
    let field = |(name, arrow_type)| ArrowField { name, arrow_type, nullable: true };
    names.into_iter().zip(types).map(field).collect()
}

/// The batches of a whole result.
pub(crate) struct ResultBatches {
    fields: Vec<ArrowField>,
    batches: VecDeque<ArrowBatch>,
}

impl ResultBatches {
    pub(crate) fn new(
        table: &ResultTable,
        wanted: Option<Vec<ArrowType>>,
    ) -> Result<ResultBatches, Error> {
        let names: Vec<String> =
            table.columns.iter().map(|c| c.name.to_string_lossy().into_owned()).collect();
        let types = match wanted {
            Some(types) => types,
            None => names
                .iter()
                .zip(&table.columns)
                .enumerate()
                .map(|(index, (name, column))| {
                    let found = joined(table, index, name, 0, ArrowType::Null)?;
                    let declared = declared(&column.declared_type.to_string_lossy());
                    Ok(match found {
                        ArrowType::Null => declared.unwrap_or(ArrowType::Null),
                        _ if table.is_decimal(index) => declared.unwrap_or(found),
                        ArrowType::Int64 if declared == Some(ArrowType::Float64) => {
                            ArrowType::Float64
                        }
                        found => found,
                    })
                })
                .collect::<Result<_, Error>>()?,
        };
        let fields = fields_of(names, types);
        let mut batches = VecDeque::new();
        build_batches(table, &fields, &|column| table.is_decimal(column), 0, &mut batches)?;
        Ok(ResultBatches { fields, batches })
    }
}

impl BatchSource for ResultBatches {
    fn fields(&mut self) -> Result<Vec<ArrowField>, Error> {
        Ok(self.fields.clone())
    }

    fn next(&mut self) -> Result<Option<ArrowBatch>, Error> {
        Ok(self.batches.pop_front())
    }
}

/// The batches of a cursor.
pub(crate) struct CursorBatches {
    cursor: Arc<CursorState>,
    /// The cursor's handle, as the number that it is: a pointer could not go to another thread.
    handle: usize,
    /// Set once the types are known.
    fields: Option<Vec<ArrowField>>,
    ready: VecDeque<ArrowBatch>,
    rows: usize,
}

impl CursorBatches {
    pub(crate) fn new(
        handle: *const KmbCursor,
        cursor: Arc<CursorState>,
        wanted: Option<Vec<ArrowType>>,
    ) -> CursorBatches {
        let fields = wanted.map(|types| fields_of(column_names(&cursor), types));
        CursorBatches { cursor, handle: handle.addr(), fields, ready: VecDeque::new(), rows: 0 }
    }
}

fn column_names(cursor: &CursorState) -> Vec<String> {
    cursor.columns().iter().map(|column| column.name.clone()).collect()
}

/// Reads ahead until every column has a type, without consuming rows.
pub(crate) fn cursor_fields(cursor: &CursorState) -> Result<Vec<ArrowField>, Error> {
    let columns = cursor.columns();
    let declared: Vec<Option<ArrowType>> =
        columns.iter().map(|column| declared(&column.declared_type)).collect();
    let mut types: Vec<ArrowType> =
        declared.iter().map(|declared| declared.unwrap_or(ArrowType::Null)).collect();
    let (mut rows, mut peeked) = (0, 0);
    while types.contains(&ArrowType::Null) && rows < BATCH_ROWS {
        let Some(next) = wait(cursor.peek(peeked))? else { break };
        for batch in next.batches() {
            for index in (0..types.len()).filter(|index| declared[*index].is_none()) {
                types[index] = joined(batch, index, &columns[index].name, rows, types[index])?;
            }
            rows += batch.row_count();
        }
        peeked += 1;
    }
    Ok(fields_of(column_names(cursor), types))
}

impl Drop for CursorBatches {
    fn drop(&mut self) {
        // The caller may have closed it already.
        let _ = cursor::close(std::ptr::without_provenance_mut(self.handle));
    }
}

impl BatchSource for CursorBatches {
    fn fields(&mut self) -> Result<Vec<ArrowField>, Error> {
        if self.fields.is_none() {
            self.fields = Some(cursor_fields(&self.cursor)?);
        }
        Ok(self.fields.clone().unwrap_or_default())
    }

    fn next(&mut self) -> Result<Option<ArrowBatch>, Error> {
        let fields = self.fields()?;
        let columns = self.cursor.columns();
        let is_decimal = |column: usize| columns[column].declared_type.starts_with("DECIMAL(");
        while self.ready.is_empty() {
            let Some(next) = wait(self.cursor.next())? else { return Ok(None) };
            for batch in next.batches() {
                build_batches(batch, &fields, &is_decimal, self.rows, &mut self.ready)?;
                self.rows += batch.row_count();
            }
        }
        Ok(self.ready.pop_front())
    }
}

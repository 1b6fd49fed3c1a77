//! Writes rows as an Arrow IPC file.
//!
//! In SQL each cell has its own type, in Arrow each column. A column gets its declared type or the
//! type of its first cells. A later cell that does not fit is an error that names its position and
//! the remedy.

use std::sync::Arc;

use arrow_array::builder::{BinaryBuilder, Float64Builder, Int64Builder, StringBuilder};
use arrow_array::{ArrayRef, NullArray, RecordBatch, RecordBatchOptions};
use arrow_ipc::writer::FileWriter;
use arrow_schema::{ArrowError, DataType, Field, Schema};
use kimberlite::{Column, QueryResult, Row, ValueRef};

use super::format::{RowWriter, unique_names};
use crate::failure::{CliResult, Failure};
use crate::output::{self, Output};

/// Number of rows that determine the column types.
const TYPED_ROWS: usize = 4_096;

pub(super) struct ArrowWriter {
    names: Vec<String>,
    declared: Vec<Option<ColumnType>>,
    /// The first rows, until the types are known.
    held: Vec<QueryResult>,
    file: Option<OpenFile>,
    rows_done: u64,
}

/// A column's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ColumnType {
    Null,
    Int,
    Float,
    Text,
    Bytes,
}

impl ColumnType {
    fn of(value: ValueRef<'_>) -> ColumnType {
        match value {
            ValueRef::Null => ColumnType::Null,
            ValueRef::Int64(_) | ValueRef::Bool(_) => ColumnType::Int,
            ValueRef::Float64(_) => ColumnType::Float,
            ValueRef::String(_) => ColumnType::Text,
            ValueRef::Bytes(_) => ColumnType::Bytes,
        }
    }

    fn declared(column: &Column) -> Option<ColumnType> {
        match column.declared_type.as_str() {
            "INTEGER" => Some(ColumnType::Int),
            // Any row of a NUMERIC column may have a fraction.
            "REAL" | "NUMERIC" => Some(ColumnType::Float),
            "TEXT" => Some(ColumnType::Text),
            "BLOB" => Some(ColumnType::Bytes),
            _ => None,
        }
    }

    /// The type that can hold both.
    fn with(self, other: ColumnType) -> ColumnType {
        match (self, other) {
            (ColumnType::Null, column_type) | (column_type, ColumnType::Null) => column_type,
            (ColumnType::Int, ColumnType::Float) | (ColumnType::Float, ColumnType::Int) => {
                ColumnType::Float
            }
            (ColumnType::Text, ColumnType::Bytes) | (ColumnType::Bytes, ColumnType::Text) => {
                ColumnType::Bytes
            }
            // If there is none, the first type is kept, and the other cell is reported.
            (column_type, _) => column_type,
        }
    }

    fn name(self) -> &'static str {
        match self {
            ColumnType::Null => "NULL",
            ColumnType::Int => "INTEGER",
            ColumnType::Float => "REAL",
            ColumnType::Text => "TEXT",
            ColumnType::Bytes => "BLOB",
        }
    }

    fn data_type(self) -> DataType {
        match self {
            ColumnType::Null => DataType::Null,
            ColumnType::Int => DataType::Int64,
            ColumnType::Float => DataType::Float64,
            ColumnType::Text => DataType::Utf8,
            ColumnType::Bytes => DataType::Binary,
        }
    }
}

/// The file, once the types are known. It is built in memory and passed on batch by batch.
struct OpenFile {
    types: Vec<ColumnType>,
    schema: Arc<Schema>,
    writer: FileWriter<Vec<u8>>,
}

impl ArrowWriter {
    pub(super) fn new(columns: &[Column]) -> ArrowWriter {
        let declared = columns.iter().map(ColumnType::declared).collect();
        let names = unique_names(columns);
        ArrowWriter { names, declared, held: Vec::new(), file: None, rows_done: 0 }
    }

    fn held_rows(&self) -> usize {
        self.held.iter().map(QueryResult::row_count).sum()
    }

    /// Determines the types and writes the first rows.
    fn begin(&mut self, out: &mut Output) -> CliResult<()> {
        let mut types: Vec<ColumnType> = self
            .declared
            .iter()
            .map(|column_type| column_type.unwrap_or(ColumnType::Null))
            .collect();
        for row in self.held.iter().flat_map(QueryResult::rows) {
            for (index, column_type) in types.iter_mut().enumerate() {
                *column_type = column_type.with(ColumnType::of(row.value(index)?));
            }
        }
        let fields: Vec<Field> = self
            .names
            .iter()
            .zip(&types)
            .map(|(name, column_type)| Field::new(name, column_type.data_type(), true))
            .collect();
        let schema = Arc::new(Schema::new(fields));
        let writer = FileWriter::try_new(Vec::new(), &schema).map_err(failed)?;
        self.file = Some(OpenFile { types, schema, writer });
        for rows in std::mem::take(&mut self.held) {
            self.write(out, &rows)?;
        }
        Ok(())
    }

    fn write(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        let Some(open) = &mut self.file else { return Ok(()) };
        let mut columns = Vec::with_capacity(open.types.len());
        for (index, column_type) in open.types.iter().enumerate() {
            let built = build(*column_type, rows, index).map_err(|(row, value)| {
                let row = self.rows_done + row as u64;
                let found = match (column_type, value) {
                    (ColumnType::Float, ColumnType::Int) => "an integer that REAL would round",
                    _ => value.name(),
                };
                let (name, column_type) = (&self.names[index], column_type.name());
                Failure::usage(format!(
                    "column {name:?} is {column_type}, but row {row} (from 0) contains {found}"
                ))
                .hint(format!("give it one type in SQL, as in CAST({name} AS TEXT)"))
            })?;
            columns.push(built);
        }
        self.rows_done += rows.row_count() as u64;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.row_count()));
        let batch = RecordBatch::try_new_with_options(open.schema.clone(), columns, &options);
        open.writer.write(&batch.map_err(failed)?).map_err(failed)?;
        flush_to(open, out)
    }
}

/// Passes the finished bytes to the output.
fn flush_to(open: &mut OpenFile, out: &mut Output) -> CliResult<()> {
    let bytes = open.writer.get_mut();
    out.bytes(bytes)?;
    bytes.clear();
    Ok(())
}

/// Builds one column, or returns the first row whose cell does not fit, and the cell's type.
fn build(
    column_type: ColumnType,
    rows: &QueryResult,
    column: usize,
) -> Result<ArrayRef, (usize, ColumnType)> {
    let mut cells = ColumnBuilder::new(column_type);
    for (index, row) in rows.rows().enumerate() {
        cells.push(&row, column).map_err(|other| (index, other))?;
    }
    Ok(cells.finish(rows.row_count()))
}

enum ColumnBuilder {
    Null,
    Int(Int64Builder),
    Float(Float64Builder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
}

impl ColumnBuilder {
    fn new(column_type: ColumnType) -> ColumnBuilder {
        match column_type {
            ColumnType::Null => ColumnBuilder::Null,
            ColumnType::Int => ColumnBuilder::Int(Int64Builder::new()),
            ColumnType::Float => ColumnBuilder::Float(Float64Builder::new()),
            ColumnType::Text => ColumnBuilder::Text(StringBuilder::new()),
            ColumnType::Bytes => ColumnBuilder::Bytes(BinaryBuilder::new()),
        }
    }

    fn push(&mut self, row: &Row<'_>, column: usize) -> Result<(), ColumnType> {
        // The row has this column.
        let value = row.value(column).unwrap_or(ValueRef::Null);
        match (self, value) {
            (ColumnBuilder::Null, ValueRef::Null) => {}
            (ColumnBuilder::Int(cells), ValueRef::Null) => cells.append_null(),
            (ColumnBuilder::Float(cells), ValueRef::Null) => cells.append_null(),
            (ColumnBuilder::Text(cells), ValueRef::Null) => cells.append_null(),
            (ColumnBuilder::Bytes(cells), ValueRef::Null) => cells.append_null(),
            (ColumnBuilder::Int(cells), ValueRef::Int64(v)) => cells.append_value(v),
            (ColumnBuilder::Int(cells), ValueRef::Bool(v)) => cells.append_value(i64::from(v)),
            (ColumnBuilder::Float(cells), ValueRef::Float64(v)) => cells.append_value(v),
            (ColumnBuilder::Float(cells), ValueRef::Int64(v))
                if v as f64 as i128 == i128::from(v) =>
            {
                cells.append_value(v as f64);
            }
            (ColumnBuilder::Text(cells), ValueRef::String(v)) => cells.append_value(v),
            (ColumnBuilder::Bytes(cells), ValueRef::Bytes(v)) => cells.append_value(v),
            (ColumnBuilder::Bytes(cells), ValueRef::String(v)) => cells.append_value(v.as_bytes()),
            (_, other) => return Err(ColumnType::of(other)),
        }
        Ok(())
    }

    fn finish(self, rows: usize) -> ArrayRef {
        match self {
            ColumnBuilder::Null => Arc::new(NullArray::new(rows)),
            ColumnBuilder::Int(mut cells) => Arc::new(cells.finish()),
            ColumnBuilder::Float(mut cells) => Arc::new(cells.finish()),
            ColumnBuilder::Text(mut cells) => Arc::new(cells.finish()),
            ColumnBuilder::Bytes(mut cells) => Arc::new(cells.finish()),
        }
    }
}

fn failed(error: ArrowError) -> Failure {
    match error {
        ArrowError::IoError(_, error) => output::failure("the Arrow file", &error),
        other => Failure::failed(format!("cannot create the Arrow file: {other}")),
    }
}

impl RowWriter for ArrowWriter {
    fn rows(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        if self.file.is_some() {
            return self.write(out, rows);
        }
        self.held.push(rows.clone());
        if self.held_rows() >= TYPED_ROWS { self.begin(out) } else { Ok(()) }
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        if self.file.is_none() {
            self.begin(out)?;
        }
        let Some(open) = &mut self.file else { return Ok(()) };
        open.writer.finish().map_err(failed)?;
        flush_to(open, out)
    }
}

//! Whole results.

use std::fmt;
use std::sync::Arc;

use kimberlite_wire::rows::{RowBatch, RowBatchBuilder, ValueRef};
use kimberlite_wire::{Column, Error, Value};

use super::from_row::FromRow;
use super::row::{Row, find_column, rows_of};
use super::row_batches::{RowBatchReader, check_width, columns_and_position};
use crate::answer::Answer;

/// The whole result of a query.
#[derive(Clone)]
pub struct QueryResult {
    columns: Arc<[Column]>,
    position: u64,
    batches: Vec<RowBatch>,
    /// For each batch how many rows it and those before it have.
    ends: Vec<usize>,
}

impl QueryResult {
    /// A result that the program makes up, for code that takes results: a printer, or a test. Its
    /// position is 0. INVALID_ARGUMENT without columns, and for a row of another width;
    /// LIMIT_EXCEEDED for a row of 4 GiB.
    pub fn from_rows(names: &[&str], rows: &[Vec<Value>]) -> Result<QueryResult, Error> {
        let width = u32::try_from(names.len()).ok().filter(|width| *width > 0);
        let width = width.ok_or_else(|| Error::invalid("names is empty; name every column"))?;
        let mut builder = RowBatchBuilder::new(width);
        let mut batches = Vec::new();
        for (index, row) in rows.iter().enumerate() {
            if row.len() != names.len() {
                let detail = format!("row {index} has {} cells for {width} columns", row.len());
                return Err(Error::invalid(detail));
            }
            row.iter().for_each(|value| builder.push_value(value));
            builder.finish_row();
            let (bytes, bound) = (builder.byte_len() as u64, u64::from(u32::MAX));
            if bytes > bound {
                return Err(Error::limit("a row's length in bytes", bytes, bound));
            }
            let batch = RowBatch::parse(&builder.finish().unwrap_or_default())?;
            batches.extend(batch.map(|(batch, _)| batch));
        }
        let column = |name: &&str| Column { name: name.to_string(), ..Column::default() };
        Ok(QueryResult::new(names.iter().map(column).collect(), 0, batches))
    }

    /// The columns in order.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The position that the result reflects.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// How many rows there are.
    pub fn row_count(&self) -> usize {
        self.ends.last().copied().unwrap_or(0)
    }

    /// How many columns there are.
    pub fn column_count(&self) -> usize {
        self.columns.len()
    }

    /// The index of the column with this name, compared exactly first and then without ASCII case.
    /// `None` if no column or several have it; [`QueryResult::find_column`] says which.
    pub fn column_index(&self, name: &str) -> Option<usize> {
        find_column(&self.columns, name).ok()
    }

    /// The index of the column with this name. INVALID_ARGUMENT if no column has it, or several do:
    /// then the query must give each its own name, with AS.
    pub fn find_column(&self, name: &str) -> Result<usize, Error> {
        find_column(&self.columns, name)
    }

    /// A row, counted from 0.
    pub fn row(&self, index: usize) -> Option<Row<'_>> {
        if index >= self.row_count() {
            return None;
        }
        let batch = self.ends.partition_point(|end| *end <= index);
        let before = if batch == 0 { 0 } else { self.ends[batch - 1] };
        Some(Row { columns: &self.columns, batch: &self.batches[batch], index: index - before })
    }

    /// The rows in order.
    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.batches.iter().flat_map(|batch| rows_of(&self.columns, batch))
    }

    /// The rows as tuples or structs. Fails at the first cell that cannot be converted.
    pub fn rows_as<T: FromRow>(&self) -> Result<Vec<T>, Error> {
        self.rows().map(|row| T::from_row(&row)).collect()
    }

    /// A cell. INVALID_ARGUMENT if row or column is out of range.
    pub fn value(&self, row: usize, column: usize) -> Result<ValueRef<'_>, Error> {
        let row = self.row(row).ok_or_else(|| {
            Error::invalid(format!("row is {row}; the result has {} rows", self.row_count()))
        })?;
        row.value(column)
    }

    /// The batches that the rows came in.
    pub fn batches(&self) -> &[RowBatch] {
        &self.batches
    }

    /// Reads the result from a whole response.
    pub(crate) fn from_answer(answer: Answer) -> Result<QueryResult, Error> {
        let (columns, position) = columns_and_position(answer.body)?;
        let mut reader = RowBatchReader::default();
        answer.payload.iter().try_for_each(|chunk| reader.feed(chunk))?;
        reader.finish()?;
        let batches = Vec::from(reader.ready);
        check_width(&columns, &batches)?;
        Ok(QueryResult::new(columns, position, batches))
    }

    pub(super) fn new(
        columns: Arc<[Column]>,
        position: u64,
        batches: Vec<RowBatch>,
    ) -> QueryResult {
        let ends = batches.iter().scan(0, |sum, batch| {
            *sum += batch.row_count();
            Some(*sum)
        });
        QueryResult { ends: ends.collect(), columns, position, batches }
    }
}

impl fmt::Debug for QueryResult {
    /// Shows the shape, never the cells.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryResult")
            .field("columns", &self.columns)
            .field("row_count", &self.row_count())
            .field("position", &self.position)
            .finish()
    }
}

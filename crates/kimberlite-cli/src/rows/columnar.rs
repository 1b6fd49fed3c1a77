//! Writes rows to a file whose columns have types.
//!
//! In SQL each cell has its own type, in Arrow and Parquet each column. A column gets its declared
//! type or the type of its first cells. A later cell that does not fit is an error that names its
//! position and the remedy.

use kimberlite::{Client, Column, QueryResult, ValueRef};
use kimberlite_value::ArrowType;

use super::column_type::{convert, widened};
use super::format::{RowWriter, unique_names};
use crate::failure::{CliResult, Failure};
use crate::output::Output;

/// Fewer rows determine the column types if they are larger than this.
const MAX_HELD_BYTES: usize = 64 << 20;

/// A file's metadata, which says where its rows come from. Listings have none.
#[derive(Default)]
pub(crate) struct Provenance(pub(crate) Vec<(String, String)>);

impl Provenance {
    /// For rows that reflect every removal up to a position.
    pub(crate) fn at(client: &Client, position: u64) -> Provenance {
        Provenance(vec![
            ("kimberlite.log_id".into(), format!("{:032x}", u128::from_be_bytes(client.log_id()))),
            ("kimberlite.tenant_id".into(), client.as_core().tenant_id().to_string()),
            ("kimberlite.position".into(), position.to_string()),
        ])
    }

    /// For events that are yet to be read. A later position could hide the removal of one that the
    /// file already has.
    pub(crate) async fn before_reading(client: &Client, is_needed: bool) -> CliResult<Provenance> {
        if !is_needed {
            return Ok(Provenance::default());
        }
        Ok(Provenance::at(client, client.query("SELECT 1", ()).await?.position()))
    }
}

/// A file format with typed columns. A file is unreadable until it is finished.
pub(crate) trait ColumnarFile: Sized {
    /// The number of rows that determine the column types.
    const TYPED_ROWS: usize;

    fn create(columns: &[(String, ArrowType)], provenance: &Provenance) -> CliResult<Self>;
    /// Adds a row. Each cell is NULL or has its column's representation.
    fn push(&mut self, out: &mut Output, row: &[ValueRef<'_>]) -> CliResult<()>;
    fn finish(&mut self, out: &mut Output) -> CliResult<()>;
}

/// Estimates the memory that a buffered cell takes.
pub(super) fn cell_bytes(cell: &ValueRef<'_>) -> usize {
    match cell {
        ValueRef::String(text) => 64 + text.len(),
        ValueRef::Bytes(bytes) => 64 + bytes.len(),
        _ => 10,
    }
}

pub(super) struct ColumnarWriter<F> {
    columns: Vec<(String, ArrowType)>,
    provenance: Provenance,
    /// The first rows, until the types are known.
    held: Vec<QueryResult>,
    held_rows: usize,
    held_bytes: usize,
    file: Option<F>,
    rows_done: u64,
}

impl<F: ColumnarFile> ColumnarWriter<F> {
    pub(super) fn new(
        columns: &[Column],
        described: &[Option<ArrowType>],
        provenance: Provenance,
    ) -> Self {
        let types = columns.iter().enumerate().map(|(index, column)| {
            let described = described.get(index).copied().flatten();
            described.or(ArrowType::named(&column.declared_type)).unwrap_or(ArrowType::Null)
        });
        let columns = unique_names(columns).into_iter().zip(types).collect();
        Self {
            columns,
            provenance,
            held: Vec::new(),
            held_rows: 0,
            held_bytes: 0,
            file: None,
            rows_done: 0,
        }
    }

    /// Fixes the types and writes the first rows.
    fn begin(&mut self, out: &mut Output) -> CliResult<()> {
        self.file = Some(F::create(&self.columns, &self.provenance)?);
        std::mem::take(&mut self.held).into_iter().try_for_each(|rows| self.rows(out, &rows))
    }

    fn hold(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        for row in rows.rows() {
            for (index, (_, column_type)) in self.columns.iter_mut().enumerate() {
                let value = row.value(index)?;
                *column_type = widened(*column_type, value);
                self.held_bytes += cell_bytes(&value);
            }
        }
        self.held.push(rows.clone());
        self.held_rows += rows.row_count();
        let is_enough = self.held_rows >= F::TYPED_ROWS || self.held_bytes >= MAX_HELD_BYTES;
        if is_enough { self.begin(out) } else { Ok(()) }
    }
}

impl<F: ColumnarFile> RowWriter for ColumnarWriter<F> {
    fn rows(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        let Some(file) = &mut self.file else { return self.hold(out, rows) };
        let mut cells = Vec::with_capacity(self.columns.len());
        for row in rows.rows() {
            cells.clear();
            for (index, (name, column_type)) in self.columns.iter().enumerate() {
                cells.push(converted(row.value(index)?, name, *column_type, self.rows_done)?);
            }
            file.push(out, &cells)?;
            self.rows_done += 1;
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        if self.file.is_none() {
            self.begin(out)?;
        }
        self.file.as_mut().map_or(Ok(()), |file| file.finish(out))
    }
}

fn converted<'a>(
    value: ValueRef<'a>,
    name: &str,
    column_type: ArrowType,
    row: u64,
) -> CliResult<ValueRef<'a>> {
    convert(column_type, value).map_err(|found| {
        let wider = widened(column_type, value);
        let wanted = if wider == column_type { ArrowType::Utf8 } else { wider };
        let (current, wanted) = (column_type.sql_name(), wanted.sql_name());
        let message =
            format!("column {name:?} is {current}, but row {row} (from 0) contains {found}");
        Failure::usage(message)
            .hint(format!("give it one type in SQL, as in CAST({name} AS {wanted})"))
    })
}

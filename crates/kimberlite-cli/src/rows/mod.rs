//! Writes the rows of a query in every format, batch by batch. Callers get a `RowWriter` from
//! `writer`; memory does not grow with the number of rows.

mod arrow;
mod column_type;
mod columnar;
mod csv;
mod format;
mod formulas;
mod json;
mod parquet;
mod spreadsheet;
mod table;

use std::io::{self, IsTerminal};

use kimberlite::{Column, QueryResult, Value};
use kimberlite_value::ArrowType;

use self::arrow::ArrowFile;
pub(crate) use self::column_type::{described, displayed};
use self::columnar::ColumnarWriter;
pub(crate) use self::columnar::{ColumnarFile, Provenance};
pub(crate) use self::format::{RowFormat, RowWriter};
pub(crate) use self::parquet::ParquetFile;
use crate::failure::{CliResult, Failure};
use crate::output::Output;

/// The writer of a format. With `raw`, control characters in the data are not escaped. Only
/// Parquet uses the `described` types, because programs rely on streams' times being integers.
pub(crate) fn writer(
    format: RowFormat,
    raw: bool,
    columns: &[Column],
    described: &[Option<ArrowType>],
    provenance: Provenance,
) -> Box<dyn RowWriter> {
    match format {
        RowFormat::Table => Box::new(table::TableWriter::new(columns, raw)),
        RowFormat::Json => Box::new(json::JsonWriter::new(columns, false)),
        RowFormat::Ndjson => Box::new(json::JsonWriter::new(columns, true)),
        RowFormat::Csv | RowFormat::ExactCsv | RowFormat::Excel | RowFormat::ExcelComma => {
            Box::new(csv::CsvWriter::new(columns, raw, format))
        }
        RowFormat::Arrow => Box::new(ColumnarWriter::<ArrowFile>::new(columns, &[], provenance)),
        RowFormat::Parquet => {
            Box::new(ColumnarWriter::<ParquetFile>::new(columns, described, provenance))
        }
    }
}

/// Refuses a format for [`print()`] that a terminal cannot show.
pub(crate) fn check_printable(format: RowFormat) -> CliResult<()> {
    if let Some(name) = format.binary_name()
        && io::stdout().is_terminal()
    {
        return Err(Failure::usage(format!("--format {name} needs a file or a pipe"))
            .hint("redirect it to a file, or pipe it to a program"));
    }
    Ok(())
}

/// Writes a complete table to standard output.
pub(crate) fn print(format: RowFormat, table: &QueryResult) -> CliResult<()> {
    let mut out = Output::stdout();
    let mut writer = writer(format, false, table.columns(), &[], Provenance::default());
    writer.rows(&mut out, table)?;
    writer.finish(&mut out)?;
    out.flush()
}

/// A number as a cell or a parameter; one that is too large becomes the largest.
pub(crate) fn integer(number: u64) -> Value {
    Value::Int64(i64::try_from(number).unwrap_or(i64::MAX))
}

/// A string as a cell, or NULL.
pub(crate) fn text(value: Option<impl ToString>) -> Value {
    value.map_or(Value::Null, |value| Value::String(value.to_string()))
}

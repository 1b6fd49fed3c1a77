//! Writes the rows of a query in every format, batch by batch. Callers get a `RowWriter` from
//! `writer`; memory does not grow with the number of rows.

mod arrow;
mod csv;
mod format;
mod json;
mod spreadsheet;
mod table;

use kimberlite::Column;

pub(crate) use self::format::{RowFormat, RowWriter};

/// The writer of a format. With `raw`, control characters in the data are not escaped.
pub(crate) fn writer(format: RowFormat, raw: bool, columns: &[Column]) -> Box<dyn RowWriter> {
    match format {
        RowFormat::Table => Box::new(table::TableWriter::new(columns, raw)),
        RowFormat::Json => Box::new(json::JsonWriter::new(columns, false)),
        RowFormat::Ndjson => Box::new(json::JsonWriter::new(columns, true)),
        RowFormat::Csv | RowFormat::Excel | RowFormat::ExcelComma => {
            Box::new(csv::CsvWriter::new(columns, raw, format))
        }
        RowFormat::Arrow => Box::new(arrow::ArrowWriter::new(columns)),
    }
}

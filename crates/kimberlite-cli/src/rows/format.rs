//! The formats of rows, and what their writers share.

use std::collections::{HashMap, HashSet};

use clap::ValueEnum;
use kimberlite::{Column, QueryResult};

use crate::failure::CliResult;
use crate::output::Output;

/// The output format of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RowFormat {
    /// Aligned columns; control characters are escaped
    #[value(alias = "text")]
    Table,
    /// One JSON array of objects
    Json,
    /// One JSON object per line
    Ndjson,
    /// Comma-separated values with a header line, as in RFC 4180. In reports and listings, a string
    /// that a spreadsheet would run as a formula gets an apostrophe
    Csv,
    /// CSV whose strings are unchanged; see [`RowFormat::for_data`].
    #[value(skip)]
    ExactCsv,
    /// CSV for spreadsheets; preserves strings such as 007
    Excel,
    /// Like excel, with decimal commas and ; as the separator
    ExcelComma,
    /// An Arrow IPC file, for pandas, Polars and DuckDB
    Arrow,
    /// A compressed Parquet file, with time columns as UTC timestamps
    Parquet,
}

impl RowFormat {
    /// The format that belongs to a file name extension.
    pub(crate) fn of_extension(extension: &str) -> Option<RowFormat> {
        match extension {
            "json" => Some(RowFormat::Json),
            "ndjson" | "jsonl" => Some(RowFormat::Ndjson),
            "csv" => Some(RowFormat::Csv),
            "arrow" => Some(RowFormat::Arrow),
            "parquet" | "parq" | "pq" => Some(RowFormat::Parquet),
            _ => None,
        }
    }

    /// The format for rows that the user selected, which programs must be able to read back
    /// exactly. All other rows are reports, which people open in spreadsheets.
    pub(crate) fn for_data(self) -> RowFormat {
        if self == RowFormat::Csv { RowFormat::ExactCsv } else { self }
    }

    /// The option's value, if the format is a binary file with one table.
    pub(crate) fn binary_name(self) -> Option<&'static str> {
        match self {
            RowFormat::Arrow => Some("arrow"),
            RowFormat::Parquet => Some("parquet"),
            _ => None,
        }
    }

    /// Selects a time column for a report: as a string, unless the format has timestamps.
    pub(crate) fn time_sql(self, column: &str) -> String {
        match self {
            RowFormat::Parquet => column.to_string(),
            _ => format!("strftime('%Y-%m-%dT%H:%M:%SZ', {column}, 'unixepoch')"),
        }
    }
}

/// Writes the rows of one statement.
pub(crate) trait RowWriter {
    /// Writes some rows.
    fn rows(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()>;
    /// Writes the remaining rows and the end.
    fn finish(&mut self, out: &mut Output) -> CliResult<()>;
}

/// The columns' names, made unique: the second `n` becomes `n_2`, unless a column has that name.
pub(super) fn unique_names(columns: &[Column]) -> Vec<String> {
    let explicit: HashSet<&String> = columns.iter().map(|column| &column.name).collect();
    let mut last_numbers: HashMap<&String, usize> = HashMap::new();
    let mut names = Vec::with_capacity(columns.len());
    for column in columns {
        let mut name = column.name.clone();
        let is_repeat = last_numbers.contains_key(&column.name);
        let number = last_numbers.entry(&column.name).or_insert(1);
        while is_repeat && explicit.contains(&name) {
            *number += 1;
            name = format!("{}_{number}", column.name);
        }
        names.push(name);
    }
    names
}

//! Writes rows as comma-separated values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite::{Column, QueryResult, ValueRef};
use kimberlite_value::ArrowType;

use super::column_type::{displayed, is_decimal};
use super::format::{RowFormat, RowWriter};
use super::{formulas, spreadsheet};
use crate::failure::CliResult;
use crate::output::{Output, escape, note};

/// From this size on, spreadsheets round whole numbers, because they keep 15 digits.
const ROUNDED_FROM: u64 = 1_000_000_000_000_000;

pub(super) struct CsvWriter {
    names: Vec<String>,
    begun: bool,
    raw: bool,
    guards_formulas: bool,
    for_spreadsheets: bool,
    /// Spreadsheets expect semicolons between cells where numbers have a decimal comma.
    decimal_comma: bool,
}

impl CsvWriter {
    pub(super) fn new(columns: &[Column], raw: bool, format: RowFormat) -> CsvWriter {
        CsvWriter {
            names: columns.iter().map(|column| column.name.clone()).collect(),
            begun: false,
            raw,
            guards_formulas: format != RowFormat::ExactCsv,
            for_spreadsheets: matches!(format, RowFormat::Excel | RowFormat::ExcelComma),
            decimal_comma: format == RowFormat::ExcelComma,
        }
    }

    fn push_text(&self, line: &mut String, text: &str, index: usize) {
        if self.for_spreadsheets {
            self.push_field(line, &spreadsheet::protected(text), index);
        } else if self.guards_formulas {
            self.push_field(line, &formulas::guarded(text), index);
        } else {
            warn_of_formula(text);
            self.push_field(line, text, index);
        }
    }

    fn push_integer(&self, line: &mut String, number: i64, index: usize) {
        if self.for_spreadsheets && number.unsigned_abs() >= ROUNDED_FROM {
            self.push_text(line, &number.to_string(), index);
        } else {
            self.push_field(line, &number.to_string(), index);
        }
    }

    fn push_decimal(&self, line: &mut String, text: &str, index: usize) {
        // The 16 places of a quotient are rounded already, so a spreadsheet may round them further.
        let quotient = text.split_once('.').filter(|(_, fraction)| fraction.len() == 16);
        let exact = quotient.map_or(text, |(whole, _)| whole).trim_matches(['-', '0', '.']);
        if self.for_spreadsheets && exact.matches(char::is_numeric).count() > 15 {
            self.push_text(line, text, index);
        } else {
            self.push_number(line, text.to_string(), index);
        }
    }

    fn push_number(&self, line: &mut String, mut text: String, index: usize) {
        if self.decimal_comma {
            text = text.replace('.', ",");
        }
        self.push_field(line, &text, index);
    }

    fn push_separator(&self, line: &mut String, index: usize) {
        if index > 0 {
            line.push(if self.decimal_comma { ';' } else { ',' });
        }
    }

    /// An empty text is quoted, because without quotes it would mean NULL. LibreOffice also
    /// separates cells at semicolons.
    fn push_field(&self, line: &mut String, text: &str, index: usize) {
        self.push_separator(line, index);
        let has_semicolon = self.guards_formulas && text.contains(';');
        let is_plain = !text.is_empty() && !text.contains([',', '"', '\n', '\r']);
        if is_plain && !has_semicolon && text.trim().len() == text.len() {
            line.push_str(text);
        } else {
            line.push('"');
            line.push_str(&text.replace('"', "\"\""));
            line.push('"');
        }
    }

    fn begin(&mut self, out: &mut Output) -> CliResult<()> {
        if self.begun {
            return Ok(());
        }
        self.begun = true;
        let mut line = String::new();
        if self.for_spreadsheets && !out.is_terminal {
            out.text("\u{feff}")?;
        }
        for (index, name) in self.names.iter().enumerate() {
            self.push_text(&mut line, name, index);
        }
        self.write(out, &line)
    }

    /// Programs get the exact data; on a terminal control characters are escaped.
    fn write(&self, out: &mut Output, line: &str) -> CliResult<()> {
        let safe = out.is_terminal && !self.raw;
        if safe {
            out.text(&escape::lines(line))?
        } else {
            out.text(line)?
        }
        out.text(if safe { "\n" } else { "\r\n" })
    }
}

/// Warns once per process, because programs need the exact string.
fn warn_of_formula(text: &str) {
    static WARNED: std::sync::Once = std::sync::Once::new();
    if !WARNED.is_completed() && formulas::guarded(text) != text {
        let warning = "warning: a spreadsheet may run a cell as a formula; use --format excel";
        WARNED.call_once(|| note(warning));
    }
}

/// Whether a spreadsheet should read the cell as a date or a time. No formula starts with a digit.
fn is_time(column: &Column, text: &str) -> bool {
    let declared = ArrowType::named(&column.declared_type);
    matches!(declared, Some(ArrowType::Date | ArrowType::Timestamp | ArrowType::TimestampNs))
        && text.starts_with(|c: char| c.is_ascii_digit())
}

impl RowWriter for CsvWriter {
    fn rows(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        self.begin(out)?;
        let (mut line, mut buffer) = (String::new(), String::new());
        for row in rows.rows() {
            line.clear();
            for (index, column) in rows.columns().iter().enumerate() {
                match displayed(row.value(index)?, column, &mut buffer) {
                    ValueRef::Null => self.push_separator(&mut line, index),
                    ValueRef::Int64(v) => self.push_integer(&mut line, v, index),
                    ValueRef::Float64(v) => self.push_number(&mut line, format!("{v:?}"), index),
                    ValueRef::String(v) if is_decimal(column, v) => {
                        self.push_decimal(&mut line, v, index)
                    }
                    ValueRef::Bool(v) => self.push_field(&mut line, &v.to_string(), index),
                    // Spreadsheets do not recognize a time with a zone.
                    ValueRef::String(v) if self.for_spreadsheets && is_time(column, v) => {
                        let time = v.trim_end_matches('Z').replace('T', " ");
                        self.push_field(&mut line, &formulas::guarded(&time), index);
                    }
                    ValueRef::String(v) => self.push_text(&mut line, v, index),
                    ValueRef::Bytes(v) => match std::str::from_utf8(v) {
                        Ok(text) => self.push_text(&mut line, text, index),
                        Err(_) => {
                            let text = format!("base64:{}", STANDARD.encode(v));
                            self.push_field(&mut line, &text, index);
                        }
                    },
                }
            }
            self.write(out, &line)?;
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        self.begin(out)
    }
}

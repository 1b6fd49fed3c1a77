//! Writes rows as aligned columns for people.

use kimberlite::{Column, QueryResult, ValueRef};
use unicode_width::UnicodeWidthStr;

use super::column_type::{displayed, is_decimal};
use super::format::RowWriter;
use crate::failure::CliResult;
use crate::output::Output;
use crate::output::{escape, terminal};

/// Limits of the first rows, which determine the column widths.
const MEASURED_ROWS: usize = 1_000;
const MEASURED_BYTES: usize = 1 << 20;
/// The space between columns.
const GAP: &str = "  ";
/// Minimum width of a text column. If the table is still too wide, each cell gets its own line.
const MIN_TEXT_WIDTH: usize = 12;

pub(super) struct TableWriter {
    names: Vec<String>,
    widths: Vec<usize>,
    /// Whether a column has only numbers, which are right-aligned.
    numeric: Vec<bool>,
    /// The first rows, until the widths are known.
    held: Vec<Vec<String>>,
    held_bytes: usize,
    begun: bool,
    rows: u64,
    raw: bool,
    /// The width of the terminal, if it must not be exceeded.
    max_width: Option<usize>,
    /// Whether each cell gets its own line because the columns do not fit side by side.
    is_vertical: bool,
}

impl TableWriter {
    pub(super) fn new(columns: &[Column], raw: bool) -> TableWriter {
        let names: Vec<String> = columns.iter().map(|c| escape::text(&c.name)).collect();
        TableWriter {
            widths: names.iter().map(|name| name.width()).collect(),
            numeric: vec![true; names.len()],
            names,
            held: Vec::new(),
            held_bytes: 0,
            begun: false,
            rows: 0,
            raw,
            max_width: None,
            is_vertical: false,
        }
    }

    fn hold(&mut self, cells: Vec<String>) {
        for (width, cell) in self.widths.iter_mut().zip(&cells) {
            *width = (*width).max(cell.width());
        }
        self.held_bytes += cells.iter().map(String::len).sum::<usize>();
        self.held.push(cells);
    }

    fn begin(&mut self, out: &mut Output) -> CliResult<()> {
        self.begun = true;
        self.max_width = (out.is_terminal && !self.raw).then(terminal::width);
        self.fit();
        if !self.is_vertical {
            let header = self.line(&self.names);
            out.line(&out.styled("1", &header))?;
            let rules: Vec<String> = self.widths.iter().map(|width| "-".repeat(*width)).collect();
            out.line(&rules.join(GAP))?;
        }
        for (index, cells) in std::mem::take(&mut self.held).iter().enumerate() {
            self.row(out, index as u64 + 1, cells)?;
        }
        Ok(())
    }

    /// Narrows wide text columns until the table fits. Numbers are never truncated.
    fn fit(&mut self) {
        let Some(max_width) = self.max_width else { return };
        let gaps = GAP.len() * self.widths.len().saturating_sub(1);
        loop {
            let total = self.widths.iter().sum::<usize>() + gaps;
            if total <= max_width {
                return;
            }
            let texts = (0..self.widths.len()).filter(|at| !self.numeric[*at]);
            let widest = texts.max_by_key(|at| self.widths[*at]);
            match widest.filter(|at| self.widths[*at] > MIN_TEXT_WIDTH) {
                Some(widest) => self.widths[widest] -= 1,
                None => {
                    self.is_vertical = true;
                    return;
                }
            }
        }
    }

    fn row(&self, out: &mut Output, number: u64, cells: &[String]) -> CliResult<()> {
        if !self.is_vertical {
            return out.line(&self.line(cells));
        }
        out.line(&out.styled("1", &format!("row {number}")))?;
        let width = self.names.iter().map(|name| name.width()).max().unwrap_or(0);
        for (name, cell) in self.names.iter().zip(cells) {
            let pad = " ".repeat(width - name.width());
            let line = format!("{GAP}{name}{pad}{GAP}{cell}");
            out.line(
                &self
                    .max_width
                    .map_or(line.clone(), |max_width| terminal::truncate(&line, max_width)),
            )?;
        }
        Ok(())
    }

    fn line(&self, cells: &[String]) -> String {
        let mut line = String::new();
        for (index, cell) in cells.iter().enumerate() {
            let cell = match self.max_width {
                Some(_) if !self.numeric[index] => &terminal::truncate(cell, self.widths[index]),
                _ => cell,
            };
            let pad = self.widths[index].saturating_sub(cell.width());
            if index > 0 {
                line.push_str(GAP);
            }
            if self.numeric[index] {
                line.extend(std::iter::repeat_n(' ', pad));
                line.push_str(cell);
            } else {
                line.push_str(cell);
                line.extend(std::iter::repeat_n(' ', pad));
            }
        }
        line.truncate(line.trim_end().len());
        line
    }

    fn cell(&self, value: ValueRef<'_>) -> String {
        let mut text = String::new();
        match value {
            ValueRef::Null => text.push_str("NULL"),
            ValueRef::Int64(v) => text = v.to_string(),
            ValueRef::Float64(v) => text = format!("{v:?}"),
            ValueRef::Bool(v) => text = v.to_string(),
            ValueRef::String(v) if self.raw => text.push_str(v),
            ValueRef::String(v) => escape::push_text(&mut text, v),
            ValueRef::Bytes(v) if self.raw => text = String::from_utf8_lossy(v).into_owned(),
            ValueRef::Bytes(v) => escape::push_bytes(&mut text, v),
        }
        text
    }
}

impl RowWriter for TableWriter {
    fn rows(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        let mut buffer = String::new();
        for row in rows.rows() {
            self.rows += 1;
            let mut cells = Vec::with_capacity(row.len());
            for (index, column) in rows.columns().iter().enumerate() {
                let value = displayed(row.value(index)?, column, &mut buffer);
                if !self.begun {
                    self.numeric[index] &= match value {
                        ValueRef::String(text) => is_decimal(column, text),
                        ValueRef::Bool(_) | ValueRef::Bytes(_) => false,
                        ValueRef::Int64(_) | ValueRef::Float64(_) | ValueRef::Null => true,
                    };
                }
                cells.push(self.cell(value));
            }
            if self.begun {
                self.row(out, self.rows, &cells)?;
                continue;
            }
            self.hold(cells);
            if self.held.len() >= MEASURED_ROWS || self.held_bytes >= MEASURED_BYTES {
                self.begin(out)?;
            }
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        if !self.begun {
            self.begin(out)?;
        }
        let end = if self.rows == 1 { "1 row".to_string() } else { format!("{} rows", self.rows) };
        out.line(&out.styled("2", &format!("({end})")))
    }
}

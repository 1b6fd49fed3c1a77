//! Keeps totals and closing remarks from becoming events. Only `--skip-footer` leaves rows out:
//! rows that merely look like a footer stop the import.

use std::collections::VecDeque;

use super::cells::is_missing;
use super::column_sums::{ColumnSums, TotalEvidence};
use super::line_list::LineList;
use super::table_rows::TableRow;
use super::table_sample::SampleRow;
use super::times::is_time;
use crate::failure::{CliResult, Failure};
use crate::time::is_digits;

/// The number of rows that can be held back.
pub(super) const MAX_FOOTER_ROWS: usize = 100;

/// The first words of summary rows. In a later cell, "Total" may be a payee.
const TOTALS: [&str; 13] = [
    "total", "totals", "subtotal", "sum", "trailer", "summe", "gesamt", "totaal", "totale",
    "summa", "suma", "合计", "合計",
];
/// What marks a summary row in any cell.
const BALANCES: [&str; 5] =
    ["grand total", "closing balance", "ending balance", "endsaldo", "kontostand"];

fn is_label(cell: &str, labels: &[&str]) -> bool {
    let word = cell.trim_matches(|c: char| !c.is_alphanumeric());
    labels.iter().any(|label| label.eq_ignore_ascii_case(word))
}

/// The features that tell data from a footer.
#[derive(Clone, Copy)]
struct RowShape {
    cells: usize,
    filled: usize,
    /// Whether the first cell is a date, a number or an identifier with digits.
    has_key: bool,
    has_label: bool,
}

impl RowShape {
    fn of<'a>(cells: impl ExactSizeIterator<Item = &'a str> + Clone) -> RowShape {
        let first = cells.clone().next().unwrap_or_default();
        let is_phrase = first.contains(' ') && first.contains(char::is_alphabetic);
        let has_key =
            first.contains(|c: char| c.is_ascii_digit()) && (!is_phrase || is_time(first));
        let mut filled = cells.clone().filter(|cell| !cell.is_empty());
        RowShape {
            cells: cells.len(),
            filled: filled.clone().count(),
            has_key,
            has_label: filled.clone().any(|cell| is_label(cell, &BALANCES))
                || !has_key && filled.next().is_some_and(|cell| is_label(cell, &TOTALS)),
        }
    }
}

/// Delays rows until it is clear that they are not the footer.
pub(super) struct FooterGuard {
    /// The value of `--skip-footer`.
    skip: Option<usize>,
    usual: RowShape,
    /// The first column that usually has dates.
    date_column: Option<usize>,
    /// Rows, and whether they look like a footer.
    held: VecDeque<(TableRow, bool)>,
    /// Whether the next row was imported before, and is therefore data.
    pub(super) is_resuming: bool,
    sums: ColumnSums,
    /// The last row, if its values may be totals.
    possible_total: LineList,
    unusual: LineList,
    skipped: LineList,
}

impl FooterGuard {
    /// Learns the usual shape from the first data rows, so that a resumed import decides the same.
    pub(super) fn new(sample: &[SampleRow], columns: usize, skip: Option<usize>) -> FooterGuard {
        // In a short file the sample includes the footer.
        let sample = &sample[..sample.len().div_ceil(2)];
        let shapes: Vec<_> =
            sample.iter().map(|row| RowShape::of(row.cells.iter().map(String::as_str))).collect();
        let median = |feature: fn(&RowShape) -> usize| {
            let mut values: Vec<usize> = shapes.iter().map(feature).collect();
            values.sort_unstable();
            values.get(values.len() / 2).copied()
        };
        let usual = RowShape {
            cells: median(|shape| shape.cells).unwrap_or(columns).min(columns),
            filled: median(|shape| shape.filled).unwrap_or(columns),
            has_key: median(|shape| shape.has_key.into()) == Some(1),
            has_label: !shapes.is_empty() && shapes.iter().all(|shape| shape.has_label),
        };
        let has_dates = |column: &usize| {
            let cells = sample.iter().filter_map(|row| row.cells.get(*column));
            2 * cells.filter(|cell| !is_digits(cell) && is_time(cell)).count() > sample.len()
        };
        FooterGuard {
            skip,
            usual,
            date_column: (0..columns).find(has_dates),
            held: VecDeque::new(),
            is_resuming: false,
            sums: ColumnSums::new(if skip.is_none() { columns } else { 0 }),
            possible_total: LineList::default(),
            unusual: LineList::default(),
            skipped: LineList::default(),
        }
    }

    fn looks_like_footer(&self, row: &TableRow) -> bool {
        let (shape, usual) = (RowShape::of(row.cells.iter().map(|c| c.text.trim())), self.usual);
        let first = row.cells[0].text.trim();
        let is_sparse = shape.filled < usual.filled;
        if shape.has_label && !usual.has_label {
            return true;
        }
        let starts_as_usual = shape.has_key || !usual.has_key && !first.contains(' ');
        if !row.is_ended && shape.cells < usual.cells && starts_as_usual {
            // It may still be being written, and is rejected as truncated in any case.
            return false;
        }
        let date = self.date_column.and_then(|at| row.cells.get(at)).map_or("", |c| c.text.trim());
        if !is_missing(date) && date.matches(char::is_numeric).count() < 3 {
            return true;
        }
        match (usual.has_key, shape.has_key) {
            (true, true) => shape.cells == 1 && usual.cells > 2,
            (true, false) if first.is_empty() => shape.filled + 1 < usual.filled,
            (true, false) => {
                is_sparse
                    || first.contains(' ')
                        && (self.date_column == Some(0) || first.starts_with(['(', '-', '*']))
            }
            (false, _) => {
                let is_remark = shape.filled == 1 && usual.filled > 2;
                is_sparse && (2 * shape.cells <= usual.cells || is_remark || row.follows_gap)
            }
        }
    }

    pub(super) fn push(&mut self, row: TableRow) {
        let total = self.sums.add(row.cells.iter().map(|cell| cell.text.as_str()));
        self.possible_total = LineList::default();
        if total == Some(TotalEvidence::Weak) {
            self.possible_total.push(row.line);
        }
        let is_suspect = !self.is_resuming
            && (total == Some(TotalEvidence::Strong) || self.looks_like_footer(&row));
        self.held.push_back((row, is_suspect));
    }

    /// The next row that is known to be data.
    pub(super) fn pop(&mut self) -> Option<TableRow> {
        let (_, is_last_suspect) = self.held.back()?;
        let wanted = self.skip.unwrap_or(if *is_last_suspect { MAX_FOOTER_ROWS } else { 0 });
        let was_imported = std::mem::take(&mut self.is_resuming);
        if self.held.len() <= wanted && !was_imported {
            return None;
        }
        let (row, is_suspect) = self.held.pop_front()?;
        let is_short = row.is_ended && row.cells.len() < self.usual.cells;
        let lacks_key = self.usual.has_key && row.cells[0].text.trim().is_empty();
        if (is_suspect || is_short || lacks_key) && self.skip != Some(0) && !was_imported {
            self.unusual.push(row.line);
        }
        Some(row)
    }

    /// At the end of the file, skips or rejects the rows that are still held.
    pub(super) fn finish(&mut self, file: &str) -> CliResult<()> {
        let count = self.held.len();
        self.held.drain(..).for_each(|(row, _)| self.skipped.push(row.line));
        match self.skipped.note(file, ["looks", "look"], "like a footer, not like data") {
            Some(message) if self.skip.is_none() => Err(Failure::usage(message).hint(format!(
                "--skip-footer {count} leaves it out; --skip-footer 0 imports every row"
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn notes(&self, file: &str) -> [Option<String>; 3] {
        let unusual = "imported, although incomplete or unlike the other rows";
        let total = "imported, although it has the sum of a column; --skip-footer 1 omits a total";
        [
            self.possible_total.note(file, ["is", "are"], total),
            self.unusual.note(file, ["is", "are"], unusual),
            self.skipped.note(file, ["is", "are"], "skipped as the footer"),
        ]
    }
}

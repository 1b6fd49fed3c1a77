//! Examines the first rows of a table for its separator, a preamble and a missing header. Apart
//! from the separator, a finding never changes what is imported: it asks the user for an option.

use std::collections::HashSet;

use csv_core::ReadFieldResult;

use super::cells::{is_missing, is_value};
use super::table_rows::{Quotes, parser_for};
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};
use crate::time::is_digits;

/// Separators that are detected automatically.
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Number of rows that are examined.
const SAMPLE_ROWS: usize = 50;
/// Words that are common as column names and rare as values.
const USUAL_NAMES: [&str; 8] = ["id", "name", "date", "type", "text", "value", "status", "subject"];

/// A row that is not empty.
pub(super) struct SampleRow {
    /// The number of lines before it.
    line: u64,
    pub(super) cells: Vec<String>,
    /// Whether it is the first row, or equal to it.
    repeats_first: bool,
}

impl SampleRow {
    /// The number of cells up to the last one with text.
    fn extent(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)
    }

    /// The number of columns where this row has a word and most later rows have amounts or dates.
    fn named_values(&self, below: &[SampleRow]) -> usize {
        let names = &self.cells[..self.extent()];
        let is_word = |name: &String| !is_missing(name) && !name.starts_with(char::is_numeric);
        if self.repeats_first || !names.iter().all(is_word) {
            return 0;
        }
        let has_values = |column: &usize| {
            let cells = below.iter().filter_map(|row| row.cells.get(*column));
            2 * cells.filter(|cell| is_value(cell)).count() > below.len()
        };
        // A placeholder such as "unknown" counts once.
        (0..names.len()).filter(has_values).map(|at| &names[at]).collect::<HashSet<_>>().len()
    }

    fn could_be_header(&self) -> bool {
        let words = self.cells.iter().filter(|cell| cell.contains(char::is_alphabetic)).count();
        2 * words > self.extent() && !self.cells.iter().any(|cell| is_value(cell))
    }
}

/// The first rows, split at one separator.
pub(super) struct TableSample {
    pub(super) separator: u8,
    pub(super) rows: Vec<SampleRow>,
}

impl TableSample {
    /// Splits the buffered input at the given separator, or else at each usual one.
    pub(super) fn candidates(
        input: &mut PreparedInput,
        separator: Option<u8>,
        quotes: Quotes,
    ) -> CliResult<Vec<TableSample>> {
        let head = input.peek_lines(2)?;
        let separators = if separator.is_some() { separator.as_slice() } else { &SEPARATORS };
        Ok(separators
            .iter()
            .map(|separator| TableSample::of(&head, *separator, quotes, input))
            .collect())
    }

    /// The last row is ignored if it may be incomplete.
    fn of(head: &[u8], separator: u8, quotes: Quotes, input: &PreparedInput) -> TableSample {
        let (mut parser, mut out) = (parser_for(separator, quotes), vec![0; head.len() + 1]);
        let (mut rows, mut cells) = (Vec::<SampleRow>::new(), Vec::new());
        let (mut start, mut at, mut length) = (0, 0, 0);
        while rows.len() < SAMPLE_ROWS && at < head.len() {
            let (result, read, written) = parser.read_field(&head[at..], &mut out[length..]);
            (at, length) = (at + read, length + written);
            let ends_row = match result {
                ReadFieldResult::Field { record_end } => record_end,
                ReadFieldResult::InputEmpty => continue,
                ReadFieldResult::End | ReadFieldResult::OutputFull => break,
            };
            let text = String::from_utf8_lossy(&out[..std::mem::take(&mut length)]);
            cells.push(text.trim_matches(['\u{feff}', '"']).trim().to_string());
            if ends_row {
                let cells = std::mem::take(&mut cells);
                if cells.iter().any(|cell| !cell.is_empty()) {
                    start += head[start..].iter().take_while(|b| b"\r\n".contains(b)).count();
                    let line = input.lines + input.ends_in(&head[..start]);
                    let repeats_first = rows.first().is_none_or(|first| first.cells == cells);
                    rows.push(SampleRow { line, cells, repeats_first });
                }
                start = at;
            }
        }
        TableSample { separator, rows }
    }

    /// Chooses the separator that splits the first row, and every row before the footer into the
    /// same number of cells.
    pub(super) fn choose(
        mut candidates: Vec<TableSample>,
        footer_rows: usize,
        file: &str,
    ) -> CliResult<TableSample> {
        if candidates.iter().all(|sample| sample.width() <= 1) {
            return Ok(candidates.swap_remove(0));
        }
        candidates.retain(|sample| sample.width() > 1);
        if candidates.len() > 1 {
            candidates.retain(|sample| sample.is_rectangular(footer_rows));
        }
        let widest = candidates.iter().map(TableSample::width).max().unwrap_or(0);
        candidates.retain(|sample| sample.width() == widest || !sample.splits_only_numbers());
        candidates.pop().filter(|_| candidates.is_empty()).ok_or_else(|| {
            Failure::usage(format!("{file}: several characters could be the separator"))
                .hint("choose one with --separator, for example --separator ';'")
        })
    }

    /// The number of cells in the first row.
    pub(super) fn width(&self) -> usize {
        self.rows.first().map_or(0, |row| row.cells.len())
    }

    /// Whether the separator in the first row is more likely a decimal comma.
    fn splits_only_numbers(&self) -> bool {
        let is_split = |pair: &[String]| {
            pair[0].ends_with(char::is_numeric) && pair[1].starts_with(char::is_numeric)
        };
        self.separator == b',' && self.rows[0].cells.windows(2).all(is_split)
    }

    fn is_rectangular(&self, footer_rows: usize) -> bool {
        self.rows.iter().rev().skip(footer_rows).all(|row| row.cells.len() == self.width())
    }

    /// The number of lines before a later row that is more likely the start of the table.
    pub(super) fn preamble(candidates: &[TableSample]) -> Option<u64> {
        let table = candidates.iter().find(|sample| sample.width() > 1 && sample.is_rectangular(0));
        let candidates = table.map_or(candidates, std::slice::from_ref);
        let separators = |sample: &&TableSample| -> usize {
            sample.rows.iter().map(|row| row.cells.len() - 1).sum()
        };
        let rows = &candidates.iter().max_by_key(separators)?.rows;
        let first = rows.first()?;
        let is_header = |at: &usize| {
            let (row, below) = (&rows[*at], &rows[at + 1..]);
            let matching = below.iter().filter(|other| other.cells.len() >= row.extent()).count();
            // A summary above the table may be as wide as the table, or wider.
            let evidence = row.named_values(below) + usize::from(row.line > rows[at - 1].line + 1);
            (row.extent() > first.extent() || evidence >= 2)
                && row.could_be_header()
                && matching >= below.len().div_ceil(3).max(1)
                && below.iter().all(|other| other.extent() <= row.extent())
        };
        let is_wide =
            |row: &SampleRow| row.cells.len() > 2 && row.cells.len() == rows[1].cells.len();
        let is_title = first.cells.len() == 1 && rows.len() > 2 && rows[1..].iter().all(is_wide);
        (1..rows.len()).find(is_header).or(is_title.then_some(1)).map(|at| rows[at].line)
    }

    /// Whether the first row has names where the second has numbers or dates.
    pub(super) fn has_clear_header(&self) -> bool {
        let [first, second, ..] = &self.rows[..] else { return false };
        let differs = |(name, cell): (&String, &String)| !name.is_empty() && is_value(cell);
        first.could_be_header() && first.cells.iter().zip(&second.cells).any(differs)
    }

    /// Whether the first row has a usual column name, or a word above cells with digits.
    pub(super) fn has_distinct_first_row(&self) -> bool {
        let has_digit = |cell: &&String| cell.contains(char::is_numeric);
        self.rows.iter().take(1).flat_map(|row| &row.cells).enumerate().any(|(at, name)| {
            let is_word = !is_missing(name) && !has_digit(&name);
            let with_digits = self.cells_under(at).filter(has_digit).count();
            is_word && 2 * with_digits > self.cells_under(at).count()
                || USUAL_NAMES.iter().any(|usual| usual.eq_ignore_ascii_case(name))
        })
    }

    /// The non-empty cells under the first row in a column, except in repetitions of that row.
    fn cells_under(&self, column: usize) -> impl Iterator<Item = &String> {
        let rows = self.rows.iter().filter(|row| !row.repeats_first);
        rows.filter_map(move |row| row.cells.get(column)).filter(|cell| !cell.is_empty())
    }

    /// A column whose first cell differs from most cells under it only in digits, as p7 from p12.
    pub(super) fn column_of_keys(&self) -> Option<usize> {
        let first = &self.rows.first()?.cells;
        // Several numbers, such as years, name the columns of a pivot table.
        let is_pivot = first.iter().filter(|name| is_digits(name)).count() > 1;
        (0..first.len()).find(|column| {
            let (name, wanted) = (&first[*column], pattern(&first[*column]));
            let is_year = |text: &str| matches!(text.parse(), Ok(1_900..=2_100));
            let is_like =
                |cell: &&String| pattern(cell) == wanted && (is_year(cell) || !is_year(name));
            let same = self.cells_under(*column).filter(is_like).count();
            let is_label =
                !name.contains(char::is_numeric) || is_digits(name) && is_pivot && *column > 0;
            !is_label && 2 * same > self.cells_under(*column).count()
        })
    }

    /// A column whose first cell occurs again under it, which is weak evidence of a missing header.
    pub(super) fn column_with_own_name(&self) -> Option<usize> {
        let first = &self.rows.first()?.cells;
        (0..first.len()).find(|at| self.cells_under(*at).any(|cell| *cell == first[*at]))
    }
}

/// A text with 0 for each number. In a code with many digits, such as an IBAN, letters vary too.
pub(super) fn pattern(text: &str) -> Vec<char> {
    let is_code = text.matches(char::is_numeric).count() >= 6;
    let is_variable = |c: char| c.is_numeric() || ".,".contains(c) || is_code && c.is_alphabetic();
    let mut chars: Vec<_> = text.chars().map(|c| if is_variable(c) { '0' } else { c }).collect();
    if is_code && text.contains(char::is_alphabetic) {
        chars.push('a');
    }
    chars.dedup_by(|a, b| *a == '0' && *b == '0');
    chars
}

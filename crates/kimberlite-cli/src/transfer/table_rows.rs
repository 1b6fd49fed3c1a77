//! Splits CSV into rows and cells, with their positions in the file.

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use kimberlite::limit;

use super::cells::Cell;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};

/// What the quotes in a table mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Quotes {
    /// They enclose cells with separators and line breaks, as in RFC 4180
    #[default]
    Standard,
    /// They are ordinary characters, and each line is a row
    Literal,
}

/// A row and its position.
#[derive(Default)]
pub(super) struct TableRow {
    pub(super) cells: Vec<Cell>,
    pub(super) start: u64,
    pub(super) text_end: u64,
    pub(super) line: u64,
    pub(super) is_ended: bool,
    /// The start of the next row.
    pub(super) end: u64,
    /// Whether it may still be incomplete.
    pub(super) is_cut: bool,
    /// Whether an empty line or row precedes it.
    pub(super) follows_gap: bool,
}

impl TableRow {
    pub(super) fn is_empty(&self) -> bool {
        self.cells.iter().all(|cell| cell.text.trim().is_empty())
    }
}

/// Reads rows.
pub(super) struct RowReader {
    parser: Reader,
    quotes: Quotes,
    pub(super) separator: u8,
    /// Whether each separator is followed by a space that is not part of the cell, as the header
    /// shows.
    pub(super) has_spaces: bool,
    /// Whether the last row had no line end, so that it may still be incomplete.
    pub(super) is_cut: bool,
}

impl RowReader {
    pub(super) fn new(separator: u8, quotes: Quotes) -> RowReader {
        RowReader {
            parser: parser_for(separator, quotes),
            quotes,
            separator,
            has_spaces: false,
            is_cut: false,
        }
    }

    /// The next row that is not empty.
    pub(super) fn next(&mut self, input: &mut PreparedInput) -> CliResult<Option<TableRow>> {
        let line = input.lines;
        while let Some(row) = self.row(input)? {
            if !row.is_empty() {
                let (end, follows_gap) = (input.position, row.line > line);
                return Ok(Some(TableRow { end, follows_gap, is_cut: self.is_cut, ..row }));
            }
            self.is_cut = false;
        }
        Ok(None)
    }

    /// The next row. Every quote is checked: an unclosed one would swallow the rest of the file.
    fn row(&mut self, input: &mut PreparedInput) -> CliResult<Option<TableRow>> {
        let mut row = TableRow::default();
        input.skip_mark()?;
        loop {
            let (start, line) = (input.position, input.lines);
            let Some(field) = field(&mut self.parser, input)? else { return Ok(None) };
            let mut raw = field.raw.as_slice();
            if row.cells.is_empty() {
                // Empty lines before a row do not belong to it.
                let blank = raw.iter().take_while(|b| matches!(b, b'\r' | b'\n')).count();
                row.start = start + blank as u64;
                row.line = line + input.ends_in(&raw[..blank]);
                raw = &raw[blank..];
            }
            // An open quote that swallowed other lines is a mistake, not a row that still grows.
            self.is_cut = !field.is_ended && !raw.iter().any(|b| matches!(b, b'\r' | b'\n'));
            let end = match (field.is_ended, field.ends_row) {
                (false, _) => 0,
                (true, false) => 1,
                (true, true) => raw.iter().rev().take_while(|b| matches!(b, b'\r' | b'\n')).count(),
            };
            let place = || format!("{}, line {}", input.name, row.line + 1);
            let text = String::from_utf8(field.text).map_err(|_| {
                Failure::usage(format!("{}: a cell is not UTF-8", place()))
                    .hint("cells become JSON strings, so --encoding must name their encoding")
            })?;
            let mut cell = match self.quotes {
                Quotes::Standard => cell_of(&raw[..raw.len() - end], text, &place)?,
                Quotes::Literal => Cell { text, is_quoted: false },
            };
            if self.has_spaces && !row.cells.is_empty() && !cell.is_quoted {
                cell.text = cell.text.trim_start().to_string();
            }
            row.cells.push(cell);
            if input.position - row.start > limit::EVENT_BYTES {
                let what = format!("the row is longer than {} bytes", limit::EVENT_BYTES);
                return Err(Failure::usage(format!("{}: {what}", place())));
            }
            if field.ends_row {
                row.is_ended = field.is_ended;
                row.text_end = input.position - end as u64;
                if raw.last() == Some(&b'\r') {
                    input.skip_lf()?;
                }
                return Ok(Some(row));
            }
        }
    }
}

pub(super) fn parser_for(separator: u8, quotes: Quotes) -> Reader {
    ReaderBuilder::new().delimiter(separator).quoting(quotes == Quotes::Standard).build()
}

/// A cell with its exact bytes in the file.
struct RawCell {
    /// Including the separator or line end after it, if any.
    raw: Vec<u8>,
    text: Vec<u8>,
    is_ended: bool,
    ends_row: bool,
}

/// The next cell; `None` at the end.
fn field(parser: &mut Reader, input: &mut PreparedInput) -> CliResult<Option<RawCell>> {
    let (mut raw, mut text, mut length) = (Vec::new(), vec![0; 64], 0);
    let first_line = input.lines;
    loop {
        let here = input.fill()?;
        let at_end = here.is_empty();
        let (result, read, written) = parser.read_field(here, &mut text[length..]);
        raw.extend_from_slice(&here[..read]);
        input.advance(read);
        length += written;
        match result {
            ReadFieldResult::InputEmpty => {}
            ReadFieldResult::OutputFull => text.resize(2 * text.len(), 0),
            ReadFieldResult::End => return Ok(None),
            ReadFieldResult::Field { record_end } => {
                text.truncate(length);
                return Ok(Some(RawCell { raw, text, is_ended: !at_end, ends_row: record_end }));
            }
        }
        if raw.len() as u64 > limit::EVENT_BYTES {
            return Err(open_quote(&format!("{}, line {}", input.name, first_line + 1)));
        }
    }
}

/// Checks that a cell's bytes are a correct encoding of its text.
fn cell_of(raw: &[u8], text: String, place: &dyn Fn() -> String) -> CliResult<Cell> {
    let is_quoted = raw.first() == Some(&b'"');
    let quotes = text.matches('"').count();
    let is_closed = raw.len() > 1 && raw.last() == Some(&b'"');
    if is_quoted && !(is_closed && raw.len() == text.len() + quotes + 2) {
        return Err(open_quote(&place()));
    }
    if raw.trim_ascii_start().starts_with(b"\"") && !is_quoted {
        let message = format!(
            "{}: there is a space before a quote, which must be at the start of its cell",
            place()
        );
        return Err(Failure::usage(message).hint("remove the spaces after the separators"));
    }
    Ok(Cell { text, is_quoted })
}

fn open_quote(place: &str) -> Failure {
    let message = format!("{place}: a quote is not closed, or is followed by text");
    Failure::usage(message)
        .hint("write a quote within a quoted cell twice, or use --quotes literal")
}

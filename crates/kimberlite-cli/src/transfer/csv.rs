//! Reads tables as spreadsheets write them: each row becomes a JSON object with the column names of
//! the first row.

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use kimberlite::{NewEvent, limit};

use super::cells::{self, Cell, CellSettings, Decimal};
use super::file_event::FileEvent;
use super::settings::ReadSettings;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};
use crate::output::events::json_string;

/// Separators that are detected automatically.
const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// What people and programs write where there is no number.
const MISSING: [&str; 6] = ["null", "n/a", "na", "nan", "none", "-"];
/// Number of rows used for the detection.
const DETECTION_ROWS: usize = 50;
/// Number of lines that a note names.
const SHOWN_LINES: usize = 12;

/// A row and its position.
struct TableRow {
    cells: Vec<Cell>,
    start: u64,
    text_end: u64,
    line: u64,
    is_ended: bool,
}

impl TableRow {
    fn is_empty(&self) -> bool {
        self.cells.iter().all(|cell| cell.text.trim().is_empty())
    }
}

/// A named column.
struct TableColumn {
    name: String,
    /// The name as a JSON key, with its colon.
    key: String,
    /// Whether its cells so far are numbers or empty; `None` before the first number.
    has_numbers: Option<bool>,
}

impl TableColumn {
    fn new(name: String) -> TableColumn {
        TableColumn { key: format!("{}:", json_string(&name)), name, has_numbers: None }
    }

    /// Notes whether a cell, as JSON, has a number.
    fn look_at(&mut self, value: &str) {
        let text = value.trim_matches('"').trim();
        let is_missing = text.is_empty() || MISSING.iter().any(|m| text.eq_ignore_ascii_case(m));
        if self.has_numbers != Some(false) && !is_missing {
            self.has_numbers = Some(cells::is_plain_number(text));
        }
    }
}

/// Reads the rows of a table.
pub(crate) struct TableReader {
    /// `None` for a column without a name, which must be empty.
    columns: Vec<Option<TableColumn>>,
    separator: u8,
    names_line: u64,
    /// Whether each separator is followed by a space that is not part of the cell, as the header
    /// shows.
    has_spaces: bool,
    /// The first lines that repeat the column names, and the number of all of them.
    repeated: (Vec<u64>, u64),
    /// Whether the last row had no line end, so that it may still be incomplete.
    pub(super) is_cut: bool,
    parser: Reader,
    settings: CellSettings,
}

impl TableReader {
    /// Reads the header.
    pub(super) fn begin(
        input: &mut PreparedInput,
        settings: &ReadSettings,
    ) -> CliResult<TableReader> {
        let declared = separator_line(input)?;
        let separator = match (&settings.separator, declared) {
            (Some(wanted), _) => one_byte(wanted)?,
            (None, Some(declared)) => declared,
            (None, None) => separator_of(input)?,
        };
        let parser = parser_for(separator);
        let mut cells = settings.cells.clone();
        for name in cells.numbers.iter_mut().chain(&mut cells.time) {
            *name = column_name(name);
        }
        let mut table = TableReader {
            columns: Vec::new(),
            separator,
            names_line: 0,
            has_spaces: false,
            repeated: (Vec::new(), 0),
            is_cut: false,
            parser,
            settings: cells,
        };
        while let Some(row) = table.row(input)? {
            if !row.is_empty() {
                if let Some(cell) = row.cells.iter().find(|cell| cells::is_value(&cell.text)) {
                    let (line, text) = (row.line + 1, &cell.text);
                    let message =
                        format!("{}, line {line}: {text:?} is not a column name", input.name);
                    let hint = "the first line must contain the column names; --format lines keeps \
                                the lines as they are";
                    return Err(Failure::usage(message).hint(hint));
                }
                table.columns = columns_of(&row, input)?;
                table.names_line = row.line + 1;
                let mut others = row.cells.iter().skip(1).filter(|cell| !cell.text.is_empty());
                table.has_spaces =
                    row.cells.len() > 1 && others.all(|cell| cell.text.starts_with(' '));
                table.check_names(input)?;
                break;
            }
        }
        Ok(table)
    }

    /// The line of the column names.
    pub(crate) fn header_line(&self) -> u64 {
        self.names_line
    }

    /// The separator, for messages.
    pub(crate) fn separator_name(&self) -> String {
        match self.separator {
            b'\t' => "tabs".to_string(),
            other => format!("`{}`", char::from(other)),
        }
    }

    /// The columns that hold only numbers, but are stored as text because no option says otherwise.
    pub(super) fn numbers_as_text(&self) -> Vec<&str> {
        if !self.settings.numbers.is_empty() || self.settings.decimal == Some(Decimal::Text) {
            return Vec::new();
        }
        let columns = self.columns.iter().flatten();
        columns.filter(|c| c.has_numbers == Some(true)).map(|c| c.name.as_str()).collect()
    }

    /// Refuses options that name an unknown column.
    fn check_names(&self, input: &PreparedInput) -> CliResult<()> {
        let is_there = |name: &String| self.columns.iter().flatten().any(|c| c.name == *name);
        let wanted = self.settings.numbers.iter().chain(&self.settings.time);
        match wanted.into_iter().find(|name| !is_there(name)) {
            None => Ok(()),
            Some(name) => {
                let names: Vec<&str> =
                    self.columns.iter().flatten().map(|c| c.name.as_str()).collect();
                Err(Failure::usage(format!("{} has no column {name:?}", input.name))
                    .hint(format!("its columns are {}", names.join(", "))))
            }
        }
    }

    /// The next row that is not empty.
    pub(super) fn next(&mut self, input: &mut PreparedInput) -> CliResult<Option<FileEvent>> {
        while let Some(row) = self.row(input)? {
            let has_names = self.has_names(&row);
            if has_names {
                self.repeated.1 += 1;
                if self.repeated.0.len() < SHOWN_LINES {
                    self.repeated.0.push(row.line + 1);
                }
            }
            if has_names || row.is_empty() || self.declares_separator(&row) {
                self.is_cut = false;
                continue;
            }
            let data = self.object(&row).map_err(|(what, hint)| {
                let place = format!("{}, line {}", input.name, row.line + 1);
                Failure::usage(format!("{place}: {what}")).hint(hint)
            })?;
            let TableRow { start, text_end, line, .. } = row;
            let end = input.position;
            return Ok(Some(FileEvent { event: NewEvent::new(data), start, text_end, end, line }));
        }
        Ok(None)
    }

    /// Whether a row repeats the column names, as in files that were put together from several.
    fn has_names(&self, row: &TableRow) -> bool {
        let names = self.columns.iter().map(|c| c.as_ref().map_or("", |c| c.name.as_str()));
        let is_name = |(cell, name): (&Cell, &str)| column_name(&cell.text) == name;
        row.cells.len() == names.len() && row.cells.iter().zip(names).all(is_name)
    }

    /// Whether a row is the line `sep=;`, which spreadsheets write before the column names.
    fn declares_separator(&self, row: &TableRow) -> bool {
        let whole = format!("sep={}", char::from(self.separator));
        let is_rest_empty = row.cells.iter().skip(1).all(|cell| cell.text.is_empty());
        let first = row.cells.first().map_or("", |cell| cell.text.as_str());
        is_rest_empty && (first == whole || first == "sep=" && row.cells.len() == 2)
    }

    /// A note about the rows that repeat the column names.
    pub(super) fn repeated_names(&self, file: &str) -> Option<String> {
        let (lines, count) = &self.repeated;
        let shown: Vec<String> = lines.iter().map(u64::to_string).collect();
        let more = if *count > lines.len() as u64 { ", …" } else { "" };
        let (lines, repeat) = match count {
            0 => return None,
            1 => ("line", "repeats the column names and is"),
            _ => ("lines", "repeat the column names and are"),
        };
        Some(format!("{file}: {lines} {}{more} {repeat} left out", shown.join(", ")))
    }

    fn object(&mut self, row: &TableRow) -> Result<Vec<u8>, (String, String)> {
        if row.cells.len() < self.columns.len() && !row.is_ended {
            let (there, wanted) = (row.cells.len(), self.columns.len());
            let what = format!("the file ends after {there} of {wanted} cells");
            let hint = "the row is truncated, or is still being written";
            return Err((what, hint.to_string()));
        }
        let mut object = String::from("{");
        let none = Cell::default();
        for index in 0..self.columns.len().max(row.cells.len()) {
            let cell = row.cells.get(index).unwrap_or(&none);
            let Some(column) = self.columns.get_mut(index).and_then(Option::as_mut) else {
                if cell.text.trim().is_empty() {
                    continue;
                }
                return Err((
                    format!(
                        "column {} has a value, but no name in line {}",
                        index + 1,
                        self.names_line
                    ),
                    "the first row must contain a name for each column; use --separator if the cells \
                     are split incorrectly"
                        .to_string(),
                ));
            };
            if object.len() > 1 {
                object.push(',');
            }
            object.push_str(&column.key);
            let value = cells::json(cell, &column.name, self.separator, &self.settings)
                .map_err(|(what, hint)| (format!("column {:?} {what}", column.name), hint))?;
            column.look_at(&value);
            object.push_str(&value);
        }
        object.push('}');
        Ok(object.into_bytes())
    }

    /// The next row. Every quote is checked: an unclosed one would swallow the rest of the file.
    fn row(&mut self, input: &mut PreparedInput) -> CliResult<Option<TableRow>> {
        let mut row =
            TableRow { cells: Vec::new(), start: 0, text_end: 0, line: 0, is_ended: true };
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
            let text = String::from_utf8(field.text).map_err(|e| {
                let message = format!("{}, line {}: a cell is not UTF-8", input.name, row.line + 1);
                Failure::usage(message).hint(input.encoding_hint(e.as_bytes(), row.line))
            })?;
            let place = || format!("{}, line {}", input.name, row.line + 1);
            let mut cell = cell_of(&raw[..raw.len() - end], text, &place)?;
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

fn parser_for(separator: u8) -> Reader {
    ReaderBuilder::new().delimiter(separator).build()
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
    Failure::usage(message).hint("write a quote within a quoted cell twice")
}

/// The columns of the header.
fn columns_of(row: &TableRow, input: &PreparedInput) -> CliResult<Vec<Option<TableColumn>>> {
    let mut columns: Vec<Option<TableColumn>> = Vec::with_capacity(row.cells.len());
    for (index, cell) in row.cells.iter().enumerate() {
        let name = column_name(&cell.text);
        let same = columns.iter().position(|c| c.as_ref().is_some_and(|c| c.name == name));
        if let Some(before) = same {
            let (line, first, second) = (row.line + 1, before + 1, index + 1);
            let message = format!(
                "{}, line {line}: columns {first} and {second} are both called {name:?}",
                input.name
            );
            return Err(Failure::usage(message).hint("give each column a unique name"));
        }
        columns.push((!name.is_empty()).then(|| TableColumn::new(name)));
    }
    Ok(columns)
}

/// A column's name with plain spaces: others look the same, but no query would find the column.
fn column_name(text: &str) -> String {
    let is_blank = |c: char| c.is_whitespace() && !matches!(c, '\r' | '\n');
    let plain = text.replace(['\u{200b}', '\u{feff}'], "").replace(is_blank, " ");
    plain.trim().to_string()
}

fn one_byte(separator: &[u8]) -> CliResult<u8> {
    match separator {
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(*byte),
        _ => {
            Err(Failure::usage("--separator must be one character between cells, such as ; or \\t"))
        }
    }
}

/// The separator that spreadsheets declare in a separate line, `sep=;`.
fn separator_line(input: &mut PreparedInput) -> CliResult<Option<u8>> {
    let head = input.head.strip_prefix(b"\"").unwrap_or(&input.head);
    let is_declared = head.get(..4).is_some_and(|word| word.eq_ignore_ascii_case(b"sep="));
    let (separator, after) = (head.get(4).copied(), head.get(5).copied());
    match (is_declared, separator, after) {
        (true, Some(separator), Some(b'\r' | b'\n' | b'"')) => {
            input.line(limit::EVENT_BYTES)?;
            Ok(Some(separator))
        }
        _ => Ok(None),
    }
}

/// Detects the separator: the one that splits the header, and every row into the same number of
/// cells.
fn separator_of(input: &PreparedInput) -> CliResult<u8> {
    let counts = SEPARATORS.map(|separator| counts(separator, &input.head, input.head_is_all));
    let dividing: Vec<usize> =
        (0..SEPARATORS.len()).filter(|at| counts[*at].first().is_some_and(|n| *n > 1)).collect();
    let fits = |at: &&usize| counts[**at].iter().all(|count| *count == counts[**at][0]);
    let fitting: Vec<&usize> = dividing.iter().filter(fits).collect();
    match (dividing.as_slice(), fitting.as_slice()) {
        ([], _) => Ok(b','),
        ([one], _) => Ok(SEPARATORS[*one]),
        (_, [one]) => Ok(SEPARATORS[**one]),
        _ => {
            let message = format!("{}: several characters could be the separator", input.name);
            Err(Failure::usage(message)
                .hint("choose one with --separator, for example --separator ';'"))
        }
    }
}

/// The number of cells in the first rows. The last row is ignored if it may be incomplete.
fn counts(separator: u8, head: &[u8], is_all: bool) -> Vec<usize> {
    let (mut parser, mut at) = (parser_for(separator), 0);
    let (mut counts, mut cells, mut out) = (Vec::new(), 0, vec![0; head.len().max(1)]);
    while counts.len() < DETECTION_ROWS {
        if at == head.len() && !is_all {
            break;
        }
        let (result, read, _) = parser.read_field(&head[at..], &mut out);
        at += read;
        match result {
            ReadFieldResult::Field { record_end } => {
                cells += 1;
                if record_end {
                    counts.push(std::mem::take(&mut cells));
                }
            }
            ReadFieldResult::End => break,
            ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
        }
    }
    counts
}

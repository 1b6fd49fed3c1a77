//! Reads tables as spreadsheets write them: each row becomes a JSON object with the column names of
//! the first row.

use std::collections::HashSet;

use kimberlite::NewEvent;

use super::cells::{self, Cell, CellSettings, Decimal};
use super::file_event::FileEvent;
use super::line_list::LineList;
use super::stray_quotes::QuoteGuard;
use super::table_footer::FooterGuard;
use super::table_header::{TableHeader, TableLayout, column_name};
use super::table_rows::{RowReader, TableRow};
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};
use crate::output::events::json_string;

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
        if self.has_numbers != Some(false) && !cells::is_missing(text) {
            self.has_numbers = Some(cells::is_plain_number(text));
        }
    }
}

/// Reads the rows of a table.
pub(crate) struct TableReader {
    /// `None` for a column without a name, which must be empty.
    columns: Vec<Option<TableColumn>>,
    /// The column names before repeated ones were numbered.
    written_names: Vec<String>,
    header_line: Option<u64>,
    header_notes: Vec<String>,
    /// The lines that repeat the column names.
    repeated: LineList,
    underline: LineList,
    /// Whether the user has confirmed that unusual rows are data.
    keeps_all_rows: bool,
    rows: RowReader,
    footer: FooterGuard,
    /// `None` if the user has said what quotes mean.
    quotes: Option<QuoteGuard>,
    /// The cells of the last event.
    last_cells: Vec<Cell>,
    /// Whether the last row had no line end, so that it may still be incomplete.
    pub(super) is_cut: bool,
    settings: CellSettings,
}

impl TableReader {
    /// Reads the preamble and the header.
    pub(super) fn begin(
        input: &mut PreparedInput,
        separator: Option<&[u8]>,
        layout: &TableLayout,
        mut cells: CellSettings,
    ) -> CliResult<TableReader> {
        let (header, rows) = TableHeader::read(input, separator, layout)?;
        for name in cells.numbers.iter_mut().chain(&mut cells.time) {
            *name = column_name(name);
        }
        let named = header.names.iter().rposition(|name| !name.is_empty()).map_or(0, |at| at + 1);
        let column = |name: String| (!name.is_empty()).then(|| TableColumn::new(name));
        let table = TableReader {
            footer: FooterGuard::new(&header.first_rows, named, layout.skip_footer),
            columns: header.names.into_iter().map(column).collect(),
            quotes: layout.quotes.is_none().then(QuoteGuard::default),
            header_line: header.line,
            header_notes: header.notes,
            repeated: LineList::default(),
            underline: LineList::default(),
            keeps_all_rows: layout.skip_footer == Some(0),
            written_names: header.written_names,
            rows,
            last_cells: Vec::new(),
            is_cut: false,
            settings: cells,
        };
        for name in table.settings.numbers.iter().chain(&table.settings.time) {
            table.require_column(name, &input.name)?;
        }
        Ok(table)
    }

    /// Declares that the next row was imported before, along with the notes about the header.
    pub(super) fn resume(&mut self) {
        self.footer.is_resuming = true;
        self.header_notes.clear();
    }

    /// The line of the column names, if the file has them.
    pub(crate) fn header_line(&self) -> Option<u64> {
        self.header_line
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().flatten().map(|column| column.name.as_str())
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        let find = |name: &str| {
            self.columns.iter().position(|c| c.as_ref().is_some_and(|c| c.name == name))
        };
        find(name).or_else(|| find(&column_name(name)))
    }

    /// A cell of the last event, as the file has it.
    pub(super) fn cell(&self, column: &str) -> Option<&str> {
        Some(&self.last_cells.get(self.index_of(column)?)?.text)
    }

    /// Whether the last event's row lacks a named column, or is longer than the header.
    pub(super) fn is_ragged(&self) -> bool {
        self.columns
            .get(self.last_cells.len()..)
            .is_none_or(|rest| rest.iter().any(Option::is_some))
    }

    /// The separator, for messages.
    pub(crate) fn separator_name(&self) -> String {
        match self.rows.separator {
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

    /// Rejects an option that names an unknown column, unless the file is empty.
    pub(super) fn require_column(&self, name: &str, file: &str) -> CliResult<()> {
        if self.columns.is_empty() || self.index_of(name).is_some() {
            return Ok(());
        }
        Err(Failure::usage(format!("{file} has no column {name:?}"))
            .hint(format!("its columns are {}", self.names().collect::<Vec<_>>().join(", "))))
    }

    /// The event of the next data row.
    pub(super) fn next(&mut self, input: &mut PreparedInput) -> CliResult<Option<FileEvent>> {
        let Some(row) = self.data_row(input)? else { return Ok(None) };
        if !self.keeps_all_rows && self.is_other_header(&row) {
            let (file, line) = (&input.name, row.line + 1);
            let message = format!("{file}, line {line} looks like a header with different columns");
            return Err(Failure::usage(message)
                .hint("import each table from its own file; --skip-footer 0 imports every row"));
        }
        if let Some(quotes) = &mut self.quotes {
            quotes.check(&row, self.columns.len(), self.rows.separator, &input.name)?;
        }
        self.is_cut = row.is_cut;
        let data = self.object(&row).map_err(|(what, hint)| {
            let place = format!("{}, line {}", input.name, row.line + 1);
            Failure::usage(format!("{place}: {what}")).hint(hint)
        })?;
        let TableRow { cells, start, text_end, end, line, .. } = row;
        self.last_cells = cells;
        Ok(Some(FileEvent { event: NewEvent::new(data), start, text_end, end, line }))
    }

    fn data_row(&mut self, input: &mut PreparedInput) -> CliResult<Option<TableRow>> {
        loop {
            if let Some(row) = self.footer.pop() {
                return Ok(Some(row));
            }
            match self.rows.next(input).inspect_err(|_| self.is_cut = self.rows.is_cut)? {
                Some(row) if self.has_names(&row) => self.repeated.push(row.line),
                Some(row) if self.declares_separator(&row) => {}
                Some(row) if !self.keeps_all_rows && self.is_underline(&row) => {
                    self.underline.push(row.line)
                }
                Some(row) => self.footer.push(row),
                None => return self.footer.finish(&input.name).map(|()| None),
            }
        }
    }

    /// Whether a row repeats the column names, as in files that were put together from several.
    fn has_names(&self, row: &TableRow) -> bool {
        let names = self.written_names.iter().map(String::as_str);
        let is_name = |(cell, name): (&Cell, &str)| column_name(&cell.text) == name;
        row.cells.len() == names.len() && row.cells.iter().zip(names).all(is_name)
    }

    /// Whether a row is the header of an appended table whose columns were moved, added or removed.
    fn is_other_header(&self, row: &TableRow) -> bool {
        let column_of = |cell: &Cell| {
            let text = cell.text.trim();
            self.written_names
                .iter()
                .position(|name| !name.is_empty() && name.eq_ignore_ascii_case(text))
        };
        let is_data = |cell: &Cell| cell.text.trim_start().starts_with(char::is_numeric);
        // Looking up every cell of every row would be quadratic in the number of columns.
        if row.cells.iter().any(is_data) || row.cells.iter().take(4).find_map(column_of).is_none() {
            return false;
        }
        let found: Vec<Option<usize>> = row.cells.iter().map(column_of).collect();
        let names = found.iter().flatten().collect::<HashSet<_>>().len();
        // In a survey, a ticked box often has the name of its own column.
        let is_moved = found.iter().enumerate().any(|(at, column)| column.is_some_and(|c| c != at));
        names > 1 && (names == found.len() || is_moved && 2 * names > found.len())
    }

    /// Whether a row is the line of dashes that SQL shells print under the column names.
    fn is_underline(&self, row: &TableRow) -> bool {
        self.header_line == Some(row.line)
            && row.cells.iter().any(|cell| cell.text.contains("---"))
            && row.cells.iter().all(|cell| cell.text.chars().all(|c| "-+ ".contains(c)))
    }

    /// Whether a row is the line `sep=;`, which spreadsheets write before the column names.
    fn declares_separator(&self, row: &TableRow) -> bool {
        let whole = format!("sep={}", char::from(self.rows.separator));
        let is_rest_empty = row.cells.iter().skip(1).all(|cell| cell.text.is_empty());
        let first = row.cells.first().map_or("", |cell| cell.text.as_str());
        is_rest_empty && (first == whole || first == "sep=" && row.cells.len() == 2)
    }

    /// Notes about lines that were left out, renamed or unusual.
    pub(super) fn line_notes(&self, file: &str) -> Vec<String> {
        let verb = ["repeats the column names and is", "repeat the column names and are"];
        let repeated = self.repeated.note(file, verb, "left out");
        let footer = self.footer.notes(file).into_iter().flatten();
        let quotes = self.quotes.as_ref().and_then(|quotes| quotes.note(file));
        let underline =
            self.underline.note(file, ["is", "are"], "skipped as the header's underline");
        underline
            .into_iter()
            .chain(repeated)
            .chain(self.header_notes.clone())
            .chain(footer)
            .chain(quotes)
            .collect()
    }

    fn unnamed(&self, index: usize) -> (String, String) {
        let place = self.header_line.map_or(String::new(), |line| format!(" in line {line}"));
        let skip = self.header_line.map_or(String::new(), |line| format!("--skip-lines {line} "));
        let hint = format!(
            "{skip}--columns A,B,… names every column; use --skip-lines alone for a preamble, or \
             --separator if the cells are split incorrectly"
        );
        (format!("column {} has a value, but no name{place}", index + 1), hint)
    }

    fn object(&mut self, row: &TableRow) -> Result<Vec<u8>, (String, String)> {
        if row.cells.len() < self.columns.len() && !row.is_ended {
            let (there, wanted) = (row.cells.len(), self.columns.len());
            let what = format!("the file ends after {there} of {wanted} cells");
            let hint =
                "the row is truncated, or is still being written; --skip-footer omits a footer";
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
                return Err(self.unnamed(index));
            };
            if self.settings.skips_json {
                continue;
            }
            if object.len() > 1 {
                object.push(',');
            }
            object.push_str(&column.key);
            let value = cells::json(cell, &column.name, self.rows.separator, &self.settings)
                .map_err(|(what, hint)| (format!("column {:?} {what}", column.name), hint))?;
            column.look_at(&value);
            object.push_str(&value);
        }
        object.push('}');
        Ok(object.into_bytes())
    }
}

//! The formats of input files, and the settings for reading them.

use kimberlite::core::import::RecordPath;

use super::cells;
use super::encoding::Encoding;
use super::mapping::{AttributeMapping, MappedAttribute};
use super::table_header::TableLayout;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};

/// What counts as one event in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventFileFormat {
    /// Each non-empty line.
    Lines,
    /// Each line, which must be one JSON value.
    Json,
    /// The same, but exported lines are converted back to their events.
    Exported,
    /// Each record of the raw format.
    Raw,
    /// Each CloudEvent in JSON, alone or in an array. Only an option chooses this format.
    CloudEvents,
    /// Each row, as a JSON object.
    Csv,
    /// Each message.
    Hl7,
    /// The whole file.
    Whole,
}

/// How to read files.
#[derive(Clone, Debug)]
pub(crate) struct ReadSettings {
    /// The format; `None` to detect it.
    pub(crate) format: Option<EventFileFormat>,
    /// The format if none is detected.
    pub(crate) fallback: EventFileFormat,
    pub(crate) encoding: Option<Encoding>,
    /// The path of the events in JSON documents; `None` if they are lines.
    pub(crate) records: Option<RecordPath>,
    /// The separator between events, or between the cells of a row.
    pub(crate) separator: Option<Vec<u8>>,
    pub(crate) cells: cells::CellSettings,
    pub(crate) layout: TableLayout,
    pub(crate) mapping: AttributeMapping,
}

impl ReadSettings {
    /// Whether `--records '$'` makes each JSON document an event, unchanged.
    pub(super) fn keeps_documents_whole(&self) -> bool {
        self.records.as_ref().is_some_and(RecordPath::is_whole)
    }

    /// Refuses options that do not apply to the format.
    pub(super) fn check(&self, format: EventFileFormat, input: &PreparedInput) -> CliResult<()> {
        let cells = &self.cells;
        let has_rows = format == EventFileFormat::Csv;
        let has_fields =
            has_rows || matches!(format, EventFileFormat::Json | EventFileFormat::Exported);
        let has_times = has_rows
            || self.mapping.maps(MappedAttribute::Time)
            || self.mapping.maps(MappedAttribute::CommitTime);
        if self.records.is_some() && (has_rows || !has_fields) {
            let message =
                format!("--records does not apply to {}, which is not read as JSON", input.name);
            return Err(Failure::usage(message).hint("use it with --format ndjson"));
        }
        let wrong = [
            (
                "--separator",
                self.separator.is_some() && !has_rows && format != EventFileFormat::Lines,
            ),
            ("--number", !cells.numbers.is_empty() && !has_rows),
            ("--decimal", cells.decimal.is_some() && !has_rows),
            ("--date-order", cells.times.date_order.is_some() && !has_times),
            ("--first-year", cells.times.first_year.is_some() && !has_times),
            ("--time-format", cells.times.format.is_some() && !has_times),
            ("--quotes", self.layout.quotes.is_some() && !has_rows),
            ("--skip-lines", self.layout.skip_lines.is_some() && !has_rows),
            ("--skip-footer", self.layout.skip_footer.is_some() && !has_rows),
            ("--header", self.layout.has_header == Some(true) && !has_rows),
            ("--no-header", self.layout.has_header == Some(false) && !has_rows),
            ("--columns", !self.layout.columns.is_empty() && !has_rows),
            ("--time", cells.time.is_some() && !has_fields),
        ];
        match wrong.iter().find(|(_, is_wrong)| *is_wrong) {
            None => Ok(()),
            Some((option, _)) => {
                let message = format!("{option} does not apply to {}", input.name);
                let is_append = self.fallback == EventFileFormat::Lines;
                Err(Failure::usage(message).hint(match *option == "--time" && is_append {
                    true => "use it with --format csv, or give a time such as 2026-03-01T12:00:00Z",
                    false => "use it with --format csv",
                }))
            }
        }
    }
}

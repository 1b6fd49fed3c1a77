//! Writes the events of `read`, `tail` and `follow` in every format.

mod event_rows;

use std::fmt::Write;

use clap::ValueEnum;
use kimberlite::core::export::{for_each_writer_field, push_event};
use kimberlite::{Attributes, Client, Event, EventSource, Page};

use self::event_rows::EventRows;
use crate::failure::{CliResult, Failure};
use crate::output::cloud_events::CloudEventWriter;
use crate::output::events::{push_text_attributes, push_text_field};
use crate::output::{Output, escape};
use crate::rows::{self, Provenance, RowFormat};
use crate::time;

/// The output format of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum EventFormat {
    /// Offset, time, data and attributes, separated by tabs; control characters are escaped
    Text,
    /// One JSON array of objects
    Json,
    /// One JSON object per line: offset, timestamp, data (data_base64 if it is not UTF-8), and
    /// attributes
    Ndjson,
    /// The data of each event, followed by a newline
    Lines,
    /// Only the data, byte for byte, without separators
    Raw,
    /// One CloudEvent in JSON per line
    #[value(name = "cloudevents")]
    CloudEvents,
    /// Aligned columns
    Table,
    /// Comma-separated values with a header line; strings are unchanged
    Csv,
    /// CSV for spreadsheets
    Excel,
    /// Like excel, with ; as the separator
    ExcelComma,
    /// An Arrow IPC file
    Arrow,
    /// A compressed Parquet file
    Parquet,
}

impl EventFormat {
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_string()).unwrap_or_default()
    }

    /// The format of the same name, if events are written as rows. The JSON of events differs from
    /// that of rows, because `import` reads it back.
    fn of_rows(self) -> Option<RowFormat> {
        let is_own = matches!(self, EventFormat::Text | EventFormat::Json | EventFormat::Ndjson);
        RowFormat::from_str(&self.name(), false).ok().filter(|_| !is_own).map(RowFormat::for_data)
    }

    /// The metadata of the output. Call it before reading any events.
    pub(crate) async fn provenance(self, client: &Client) -> CliResult<Provenance> {
        Provenance::before_reading(client, matches!(self, Self::Arrow | Self::Parquet)).await
    }

    /// Rejects binary output to a terminal. With an `objection`, it also rejects the formats that
    /// are complete only when the output ends.
    pub(crate) fn check(self, objection: Option<&str>) -> CliResult<()> {
        let needs_end = matches!(self, Self::Json | Self::Table | Self::Arrow | Self::Parquet);
        match objection.filter(|_| needs_end) {
            Some(objection) => Err(Failure::usage(format!("--format {} {objection}", self.name()))
                .hint("use --format ndjson")),
            None => self.of_rows().map_or(Ok(()), rows::check_printable),
        }
    }
}

/// Writes events in a format.
pub(crate) struct EventWriter {
    format: EventFormat,
    /// Whether control characters are written to a terminal unescaped.
    raw: bool,
    /// The source of CloudEvents.
    pub(crate) source: String,
    cloud_events: CloudEventWriter,
    rows: Option<EventRows>,
    count: u64,
    /// Reused for every event.
    line: String,
}

impl EventWriter {
    /// With `has_origins`, every event comes with its origin.
    pub(crate) fn new(
        format: EventFormat,
        raw: bool,
        source: String,
        has_origins: bool,
        provenance: Provenance,
    ) -> EventWriter {
        EventWriter {
            format,
            raw,
            source,
            cloud_events: CloudEventWriter::default(),
            rows: format
                .of_rows()
                .map(|format| EventRows::new(format, raw, has_origins, provenance)),
            count: 0,
            line: String::new(),
        }
    }

    /// Writes the events of a page that come before the offset `end`.
    pub(crate) fn page(&mut self, out: &mut Output, page: &Page, end: u64) -> CliResult<()> {
        page.events_with_attributes()
            .take_while(|(event, _)| event.offset < end)
            .try_for_each(|(event, attributes)| self.event(out, &event, &attributes, None))?;
        self.rows.as_mut().map_or(Ok(()), |rows| rows.write(out))
    }

    /// Flushes the events so far, unless the format needs the end of the output.
    pub(crate) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        self.rows.as_mut().map_or(Ok(()), |rows| rows.write(out))?;
        out.flush()
    }

    /// Writes an event; with `origin` also where it is and who wrote it.
    pub(crate) fn event(
        &mut self,
        out: &mut Output,
        event: &Event<'_>,
        attributes: &Attributes<'_>,
        origin: Option<&EventSource<'_>>,
    ) -> CliResult<()> {
        let first = self.count == 0;
        self.count += 1;
        self.line.clear();
        match self.format {
            EventFormat::Text => self.text(out, event, attributes, origin),
            EventFormat::Ndjson => {
                push_event(&mut self.line, event, attributes, origin);
                out.line(&self.line)
            }
            EventFormat::Json => {
                self.line.push_str(if first { "[\n  " } else { ",\n  " });
                push_event(&mut self.line, event, attributes, origin);
                out.text(&self.line)
            }
            EventFormat::Lines if out.is_terminal && !self.raw => {
                escape::push_bytes(&mut self.line, event.data);
                out.line(&self.line)
            }
            EventFormat::Lines => {
                out.bytes(event.data)?;
                out.bytes(b"\n")
            }
            EventFormat::Raw => out.bytes(event.data),
            EventFormat::CloudEvents => {
                let line = self.cloud_events.line(event, attributes, origin, &self.source)?;
                out.line(&if self.raw { line } else { escape::json(&line) })
            }
            _ => {
                self.rows.iter_mut().for_each(|rows| rows.push(event, attributes, origin));
                Ok(())
            }
        }
    }

    fn text(
        &mut self,
        out: &mut Output,
        event: &Event<'_>,
        attributes: &Attributes<'_>,
        origin: Option<&EventSource<'_>>,
    ) -> CliResult<()> {
        if let Some(origin) = origin {
            // Writing to a string cannot fail.
            let _ = write!(self.line, "{}\t", origin.position);
            escape::push_text(&mut self.line, origin.stream);
            self.line.push('\t');
        }
        let _ = write!(self.line, "{}\t{}", event.offset, time::short(event.timestamp_ns));
        if out.colours {
            self.line = out.styled("2", &self.line);
        }
        self.line.push('\t');
        if self.raw {
            out.text(&self.line)?;
            out.bytes(event.data)?;
            self.line.clear();
        } else {
            escape::push_bytes(&mut self.line, event.data);
        }
        push_text_attributes(&mut self.line, attributes);
        for_each_writer_field(origin, |name, value| push_text_field(&mut self.line, name, value));
        out.line(&self.line)
    }

    /// Writes the end of the output.
    pub(crate) fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        if self.format == EventFormat::Json {
            out.line(if self.count == 0 { "[]" } else { "\n]" })?;
        }
        self.rows.as_mut().map_or(Ok(()), |rows| rows.finish(out))?;
        out.flush()
    }
}

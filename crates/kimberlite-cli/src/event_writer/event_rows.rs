//! Turns events into rows, for the formats that `read`, `tail` and `follow` share with `query`.

use kimberlite::{Attributes, Column, Event, EventSource, QueryResult, Value};

use crate::failure::CliResult;
use crate::output::Output;
use crate::rows::{self, Provenance, RowFormat, RowWriter, integer, text};
use crate::time;

/// The first two columns and the last three are an event's origin.
const COLUMNS: [(&str, &str); 13] = [
    ("position", "INTEGER"),
    ("stream", "TEXT"),
    ("offset", "INTEGER"),
    ("timestamp", "TIMESTAMP_NS"),
    ("data", "BLOB"),
    ("type", "TEXT"),
    ("subject", "TEXT"),
    ("event_id", "TEXT"),
    ("time", "TIMESTAMP_NS"),
    ("metadata", "TEXT"),
    ("written_by", "TEXT"),
    ("acting_for", "TEXT"),
    ("purpose", "TEXT"),
];

pub(super) struct EventRows {
    writer: Box<dyn RowWriter>,
    names: Vec<&'static str>,
    has_time_type: bool,
    pending: Vec<Vec<Value>>,
}

impl EventRows {
    pub(super) fn new(
        format: RowFormat,
        raw: bool,
        has_origins: bool,
        provenance: Provenance,
    ) -> EventRows {
        let shown = if has_origins { &COLUMNS[..] } else { &COLUMNS[2..10] };
        let column = |(name, declared): &(&str, &str)| Column {
            name: name.to_string(),
            declared_type: declared.to_string(),
        };
        let columns = Vec::from_iter(shown.iter().map(column));
        EventRows {
            writer: rows::writer(format, raw, &columns, &[], provenance),
            names: shown.iter().map(|(name, _)| *name).collect(),
            has_time_type: format.binary_name().is_some(),
            pending: Vec::new(),
        }
    }

    pub(super) fn push(
        &mut self,
        event: &Event<'_>,
        attributes: &Attributes<'_>,
        origin: Option<&EventSource<'_>>,
    ) {
        let time = |ns: Option<i64>| match self.has_time_type {
            true => ns.map_or(Value::Null, Value::Int64),
            false => text(ns.map(time::rfc3339_signed)),
        };
        let mut row = origin.map_or(vec![], |it| vec![integer(it.position), text(Some(it.stream))]);
        row.extend([
            integer(event.offset),
            time(i64::try_from(event.timestamp_ns).ok()),
            Value::Bytes(event.data.to_vec()),
            text(attributes.event_type),
            text(attributes.subject),
            text(attributes.event_id),
            time(attributes.time_ns),
            text(attributes.metadata),
        ]);
        let writer = origin.map(|it| [it.written_by, it.acting_for, it.purpose].map(text));
        row.extend(writer.into_iter().flatten());
        self.pending.push(row);
    }

    /// Writes the events that were pushed since the last call.
    pub(super) fn write(&mut self, out: &mut Output) -> CliResult<()> {
        let rows = QueryResult::from_rows(&self.names, &std::mem::take(&mut self.pending))?;
        self.writer.rows(out, &rows)
    }

    pub(super) fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        self.write(out)?;
        self.writer.finish(out)
    }
}

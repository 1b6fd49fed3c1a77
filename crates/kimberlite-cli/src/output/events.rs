//! Writes events for people and for programs.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::ValueEnum;
use kimberlite::{Attributes, Event, EventSource, Page};

use crate::failure::CliResult;
use crate::output::cloud_events::CloudEventWriter;
use crate::output::{Output, cloud_events, escape};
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
}

/// Writes events in a format.
pub(crate) struct EventWriter {
    format: EventFormat,
    /// Whether control characters are written to a terminal unescaped.
    raw: bool,
    /// The source of CloudEvents.
    pub(crate) source: String,
    cloud_events: CloudEventWriter,
    count: u64,
    /// Reused for every event.
    line: String,
}

impl EventWriter {
    pub(crate) fn new(format: EventFormat, raw: bool, source: String) -> EventWriter {
        EventWriter {
            format,
            raw,
            source,
            cloud_events: CloudEventWriter::default(),
            count: 0,
            line: String::new(),
        }
    }

    /// Writes the events of a page that come before the offset `end`.
    pub(crate) fn page(&mut self, out: &mut Output, page: &Page, end: u64) -> CliResult<()> {
        page.events_with_attributes()
            .take_while(|(event, _)| event.offset < end)
            .try_for_each(|(event, attributes)| self.event(out, &event, &attributes, None))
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
                push_json(&mut self.line, event, attributes, origin);
                out.line(&self.line)
            }
            EventFormat::Json => {
                self.line.push_str(if first { "[\n  " } else { ",\n  " });
                push_json(&mut self.line, event, attributes, origin);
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
                out.line(&if self.raw { line } else { cloud_events::escaped(&line) })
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
        let mut head = format!("{}\t{}", event.offset, time::short(event.timestamp_ns));
        if let Some(origin) = origin {
            head = format!("{}\t{}\t{head}", origin.position, escape::text(origin.stream));
        }
        self.line = out.styled("2", &head);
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
        out.flush()
    }
}

/// Calls `each` with the name and the text of every attribute that is present.
fn for_each_attribute(attributes: &Attributes<'_>, mut each: impl FnMut(&str, &str)) {
    let time = attributes.time_ns.map(time::rfc3339_signed);
    for (name, value) in [
        ("type", attributes.event_type),
        ("subject", attributes.subject),
        ("event_id", attributes.event_id),
        ("time", time.as_deref()),
        ("metadata", attributes.metadata),
    ] {
        if let Some(value) = value {
            each(name, value);
        }
    }
}

/// The same for what is known about an event's writer.
fn for_each_writer_field(origin: Option<&EventSource<'_>>, mut each: impl FnMut(&str, &str)) {
    let Some(origin) = origin else { return };
    for (name, value) in [
        ("written_by", origin.written_by),
        ("acting_for", origin.acting_for),
        ("purpose", origin.purpose),
    ] {
        if let Some(value) = value {
            each(name, value);
        }
    }
}

/// Appends a tab and `name=value` for each attribute.
pub(crate) fn push_text_attributes(line: &mut String, attributes: &Attributes<'_>) {
    for_each_attribute(attributes, |name, value| push_text_field(line, name, value));
}

/// The name also keeps a spreadsheet from running the value as a formula.
fn push_text_field(line: &mut String, name: &str, value: &str) {
    line.extend(["\t", name, "="]);
    escape::push_text(line, value);
}

/// Appends an event as a JSON object on one line, from which the same bytes can be read back.
pub(crate) fn push_json(
    line: &mut String,
    event: &Event<'_>,
    attributes: &Attributes<'_>,
    origin: Option<&EventSource<'_>>,
) {
    line.push('{');
    if let Some(EventSource { position, stream, .. }) = origin {
        line.push_str(&format!("\"position\":{position},\"stream\":{},", json_string(stream)));
    }
    line.push_str(&format!(
        "\"offset\":{},\"timestamp\":\"{}\",",
        event.offset,
        time::rfc3339(event.timestamp_ns)
    ));
    match std::str::from_utf8(event.data) {
        Ok(text) => {
            line.push_str("\"data\":");
            line.push_str(&json_string(text));
        }
        Err(_) => {
            line.push_str("\"data_base64\":\"");
            STANDARD.encode_string(event.data, line);
            line.push('"');
        }
    }
    let mut push = |name: &str, value: &str| line.extend([",\"", name, "\":", &json_string(value)]);
    for_each_attribute(attributes, &mut push);
    for_each_writer_field(origin, push);
    line.push('}');
}

/// A JSON string that is safe for a terminal.
pub(crate) fn json_string(text: &str) -> String {
    escape::json(&serde_json::Value::from(text).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Events are written exactly as in the fixture. The Python SDK is tested against it too, so
    /// that each can continue the other's files.
    #[test]
    fn writes_the_shared_export_format() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/events.ndjson");
        let fixture = std::fs::read_to_string(path).expect("the fixture");
        let mut lines = 0;
        for line in fixture.lines() {
            let value: serde_json::Value = serde_json::from_str(line).expect("JSON");
            let timestamp = value["timestamp"].as_str().expect("a time");
            let data = match value["data"].as_str() {
                Some(text) => text.as_bytes().to_vec(),
                None => {
                    let text = value["data_base64"].as_str().expect("data");
                    STANDARD.decode(text).expect("base64")
                }
            };
            let event = Event {
                offset: value["offset"].as_u64().expect("an offset"),
                timestamp_ns: time::parse(timestamp).expect("a time"),
                data: &data,
            };
            let mut written = String::new();
            push_json(&mut written, &event, &Attributes::default(), None);
            assert_eq!(written, line);
            lines += 1;
        }
        assert_eq!(lines, 6);
    }
}

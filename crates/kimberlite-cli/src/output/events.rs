//! An event's fields as text and as JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite::{Attributes, Event, EventSource};

use crate::output::escape;
use crate::time;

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
pub(crate) fn for_each_writer_field(
    origin: Option<&EventSource<'_>>,
    mut each: impl FnMut(&str, &str),
) {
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
pub(crate) fn push_text_field(line: &mut String, name: &str, value: &str) {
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

//! An event's fields, and the JSON object that they form.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite_wire::Attributes;

use super::escape::push_json_string;
use super::time_text::TimeText;
use crate::read::page::Event;
use crate::read::page_origins::EventSource;

/// Appends an event as a JSON object on one line, from which the same bytes can be read back. An
/// export passes no `origin`.
pub fn push_event(
    line: &mut String,
    event: &Event<'_>,
    attributes: &Attributes<'_>,
    origin: Option<&EventSource<'_>>,
) {
    line.push('{');
    if let Some(origin) = origin {
        // Writing to a string cannot fail.
        let _ = write!(line, "\"position\":{}", origin.position);
        push_member(line, "stream", origin.stream);
        line.push(',');
    }
    let _ = write!(line, "\"offset\":{}", event.offset);
    push_member(line, "timestamp", TimeText::of_commit(event.timestamp_ns).as_str());
    match str::from_utf8(event.data) {
        Ok(text) => push_member(line, "data", text),
        Err(_) => {
            line.push_str(",\"data_base64\":\"");
            STANDARD.encode_string(event.data, line);
            line.push('"');
        }
    }
    for_each_attribute(attributes, |name, value| push_member(line, name, value));
    for_each_writer_field(origin, |name, value| push_member(line, name, value));
    line.push('}');
}

/// Appends a member that is not the first of its object.
fn push_member(line: &mut String, name: &str, value: &str) {
    line.push_str(",\"");
    line.push_str(name);
    line.push_str("\":");
    push_json_string(line, value);
}

/// Calls `each` with the name and the text of every attribute that is present.
pub fn for_each_attribute(attributes: &Attributes<'_>, mut each: impl FnMut(&str, &str)) {
    let time = attributes.time_ns.map(TimeText::of_attribute);
    for (name, value) in [
        ("type", attributes.event_type),
        ("subject", attributes.subject),
        ("event_id", attributes.event_id),
        ("time", time.as_ref().map(TimeText::as_str)),
        ("metadata", attributes.metadata),
    ] {
        if let Some(value) = value {
            each(name, value);
        }
    }
}

/// Calls `each` with the name and the text of everything that is known about an event's writer.
pub fn for_each_writer_field(origin: Option<&EventSource<'_>>, mut each: impl FnMut(&str, &str)) {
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

#[cfg(test)]
mod tests {
    use chrono::DateTime;
    use kimberlite_wire::Place;

    use super::*;
    use crate::types::StreamId;

    /// Events are written exactly as in the fixture, so that the files of every release can be
    /// continued.
    #[test]
    fn writes_the_released_format() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/events.ndjson");
        let fixture = std::fs::read_to_string(path).expect("the fixture");
        assert_eq!(fixture.lines().count(), 6);
        for line in fixture.lines() {
            let value: serde_json::Value = serde_json::from_str(line).expect("JSON");
            let time = value["timestamp"].as_str().expect("a time");
            let time = DateTime::parse_from_rfc3339(time).expect("RFC 3339");
            let seconds = time.timestamp().cast_unsigned();
            let data = match value["data"].as_str() {
                Some(text) => text.as_bytes().to_vec(),
                None => {
                    let text = value["data_base64"].as_str().expect("data");
                    STANDARD.decode(text).expect("base64")
                }
            };
            let event = Event {
                offset: value["offset"].as_u64().expect("an offset"),
                timestamp_ns: seconds * 1_000_000_000 + u64::from(time.timestamp_subsec_nanos()),
                data: &data,
            };
            let mut written = String::new();
            push_event(&mut written, &event, &Attributes::default(), None);
            assert_eq!(written, line);
        }
    }

    /// The place comes first, and the attributes and the writer follow the data.
    #[test]
    fn members_have_a_fixed_order() {
        let event = Event { offset: 2, timestamp_ns: 3, data: b"d" };
        let mut attributes = Attributes::default();
        attributes.event_type = Some("t");
        attributes.subject = Some("s");
        attributes.event_id = Some("e");
        attributes.time_ns = Some(-1);
        attributes.metadata = Some("{\n}");
        let origin = EventSource {
            stream_id: StreamId(1),
            stream: "a\"b",
            position: 9,
            written_by: Some("w"),
            acting_for: None,
            purpose: Some("p"),
            next_place: Place { position: 9, stream_id: 1, offset: 3 },
        };
        let mut written = String::new();
        push_event(&mut written, &event, &attributes, Some(&origin));
        let expected = concat!(
            r#"{"position":9,"stream":"a\"b","offset":2,"#,
            r#""timestamp":"1970-01-01T00:00:00.000000003Z","data":"d","#,
            r#""type":"t","subject":"s","event_id":"e","time":"1969-12-31T23:59:59.999999999Z","#,
            r#""metadata":"{\n}","written_by":"w","purpose":"p"}"#,
        );
        assert_eq!(written, expected);
    }
}

//! Reads JSON lines: exported lines are converted back to their events, all others are events
//! themselves.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite_wire::{ExportedEvent, NewEvent};
use memchr::memmem::Finder;
use serde::{Deserialize, Deserializer};

use super::exports::{commit_ns, identity};
use crate::cloud_events::members::members_of;
use crate::cloud_events::parse::parse_time;

/// The fields of [`ExportedLine`].
const EXPORT_FIELDS: [&str; 9] = [
    "offset",
    "timestamp",
    "data",
    "data_base64",
    "type",
    "subject",
    "event_id",
    "time",
    "metadata",
];

/// The fields of an exported event, and no others. Hand-written lines may have only the data. An
/// attribute is `Some(None)` if it is null, as a database writes a missing one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedLine {
    offset: Option<u64>,
    timestamp: Option<String>,
    data: Option<String>,
    data_base64: Option<String>,
    #[serde(default, deserialize_with = "never_null", rename = "type")]
    event_type: Option<Option<String>>,
    #[serde(default, deserialize_with = "never_null")]
    subject: Option<Option<String>>,
    #[serde(default, deserialize_with = "never_null")]
    event_id: Option<Option<String>>,
    #[serde(default, deserialize_with = "never_null")]
    time: Option<Option<String>>,
    #[serde(default, deserialize_with = "never_null")]
    metadata: Option<Option<String>>,
}

/// Reads a field that may be absent, and distinguishes that from null.
pub fn never_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    value: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(value).map(Some)
}

impl ExportedLine {
    fn has_attributes(&self) -> bool {
        let attributes =
            [&self.event_type, &self.subject, &self.event_id, &self.time, &self.metadata];
        attributes.iter().any(|attribute| attribute.is_some())
    }

    /// An event with the line's attributes; `None` if its time is not an unambiguous one.
    fn take_attributes(&mut self) -> Option<NewEvent> {
        let mut event = NewEvent::default();
        if let Some(Some(text)) = &self.time {
            event.time_ns = Some(parse_time(text)?.timestamp_nanos_opt()?);
        }
        event.event_type = self.event_type.take().flatten();
        event.subject = self.subject.take().flatten();
        event.event_id = self.event_id.take().flatten();
        event.metadata = self.metadata.take().flatten();
        Some(event)
    }
}

/// The reason why a line is not an event.
#[derive(Debug, PartialEq, Eq)]
pub enum LineError {
    /// The text completes "the line", and does not repeat its content.
    Invalid(String),
    /// The line resembles an export, but cannot be converted. Stored whole, it would lose the
    /// attributes in these fields, so that an erasure would miss it.
    LosesAttributes(Vec<&'static str>),
}

/// Returns the fields that are meant as attributes in a line that is not an export, with the
/// subject first. A `type` or an `event_id` next to `data` is common in other lines too.
fn intended_attributes(line: &[u8]) -> Vec<&'static str> {
    static WORDS: LazyLock<[Finder<'static>; 4]> =
        LazyLock::new(|| ["\"data", "\"offset\"", "\"subject\"", "\"event_id\""].map(Finder::new));
    // This test spares most lines from being parsed again.
    let [data, others @ ..] = &*WORDS;
    if data.find(line).is_none() || others.iter().all(|word| word.find(line).is_none()) {
        return Vec::new();
    }
    let Some(members) = str::from_utf8(line).ok().and_then(members_of) else { return Vec::new() };
    let has = |name: &str| members.get(name).is_some_and(|it| !matches!(it.get(), "null" | "\"\""));
    let Some(data) = members.get("data").or(members.get("data_base64")) else { return Vec::new() };
    let is_string = data.get().starts_with('"');
    let is_intended = if members.keys().all(|name| EXPORT_FIELDS.contains(&name.as_str())) {
        has("offset") || has("subject") || has("event_id") && is_string
    } else {
        has("offset") && has("timestamp") && (has("subject") || has("event_id") || is_string)
    };
    ["subject", "event_id", "type"].into_iter().filter(|name| is_intended && has(name)).collect()
}

/// The kind of a line.
#[derive(Debug, PartialEq)]
enum LineKind {
    /// It has all fields of an export.
    Export(NewEvent, ExportedEvent),
    /// It has only the data.
    DataAlone(NewEvent),
    Other,
}

fn kind_of(line: &[u8]) -> Result<LineKind, &'static str> {
    // Serde would accept a list as the fields in order.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Ok(LineKind::Other);
    }
    let Ok(mut fields) = serde_json::from_slice::<ExportedLine>(line) else {
        return Ok(LineKind::Other);
    };
    let has_attributes = fields.has_attributes();
    let commit = match (fields.offset, fields.timestamp.take()) {
        (None, None) if !has_attributes => None,
        (Some(offset), Some(mut timestamp)) => {
            // SQL databases write a space for the T. Without attributes, this may be any log line.
            if has_attributes && timestamp.contains(' ') {
                timestamp = timestamp.replacen(' ', "T", 1);
            }
            let Some(timestamp_ns) = commit_ns(&timestamp) else { return Ok(LineKind::Other) };
            Some((offset, timestamp_ns))
        }
        _ => return Ok(LineKind::Other),
    };
    let Some(mut event) = fields.take_attributes() else { return Ok(LineKind::Other) };
    event.data = match (fields.data, fields.data_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(text)) => STANDARD.decode(text).map_err(|_| "has an invalid data_base64")?,
        (Some(_), Some(_)) => return Err("has both data and data_base64"),
        (None, None) => return Ok(LineKind::Other),
    };
    Ok(match commit.map(|(offset, timestamp_ns)| identity(offset, timestamp_ns, &event)) {
        Some(exported) => LineKind::Export(event, exported),
        None => LineKind::DataAlone(event),
    })
}

/// Distinguishes exported lines from others. Lines with only `data` are ambiguous, so the first
/// line decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JsonLines {
    /// No line has been read.
    #[default]
    Unknown,
    /// The first line is an exported one.
    Export,
    /// The first line has only the data.
    DataAlone,
    /// The first line is something else.
    Other,
}

impl JsonLines {
    /// The event of a line, with its identity if it was exported. `supplied` names the attributes
    /// that the caller sets itself, as an export's fields.
    pub fn event(
        &mut self,
        line: Vec<u8>,
        supplied: &[&str],
    ) -> Result<(NewEvent, Option<ExportedEvent>), LineError> {
        let kind = kind_of(&line).map_err(|what| LineError::Invalid(what.to_string()))?;
        if kind == LineKind::Other {
            check_json(&line).map_err(LineError::Invalid)?;
            let intended = intended_attributes(&line);
            if intended.first().is_some_and(|first| !supplied.contains(first)) {
                return Err(LineError::LosesAttributes(intended));
            }
        }
        if *self == JsonLines::Unknown {
            *self = match kind {
                LineKind::Export(..) => JsonLines::Export,
                LineKind::DataAlone(_) => JsonLines::DataAlone,
                LineKind::Other => JsonLines::Other,
            };
        }
        match (kind, *self) {
            (LineKind::Export(event, exported), _) => Ok((event, Some(exported))),
            (LineKind::DataAlone(event), JsonLines::Export | JsonLines::DataAlone) => {
                Ok((event, None))
            }
            (LineKind::Other, JsonLines::DataAlone) => Err(LineError::Invalid(
                "has other fields than the lines before it, which have only data: it is unclear \
                 whether the lines or their data are the events"
                    .to_string(),
            )),
            _ => Ok((NewEvent::new(line), None)),
        }
    }
}

/// Refuses a line that is not one JSON value, without repeating its content.
pub fn check_json(line: &[u8]) -> Result<(), String> {
    serde_json::from_slice::<serde::de::IgnoredAny>(line)
        .map(|_| ())
        .map_err(|e| format!("is not one JSON value (column {})", e.column()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(lines: &[&str]) -> Result<Vec<String>, String> {
        let mut kinds = JsonLines::default();
        let event =
            |line: &&str| kinds.event(line.as_bytes().to_vec(), &[]).map_err(|e| format!("{e:?}"));
        lines
            .iter()
            .map(event)
            .map(|e| Ok(String::from_utf8_lossy(&e?.0.data).into_owned()))
            .collect()
    }

    /// Only lines with exactly the fields of an export are converted.
    #[test]
    fn keeps_other_lines_unchanged() {
        let export = r#"{"offset":7,"timestamp":"2026-03-01T08:15:00.000000000Z","data":"a"}"#;
        let bytes =
            r#"{"offset":8,"timestamp":"2026-03-01T08:15:00.000000000Z","data_base64":"Yg=="}"#;
        assert_eq!(events(&[export, bytes]), Ok(vec!["a".into(), "b".into()]));
        assert_eq!(events(&[r#"{"data":"a"}"#]), Ok(vec!["a".into()]));
        for other in [
            r#"{"id":"A-1","data":"record opened"}"#,
            r#"{"timestamp":"2026-03-01T08:15:00Z","data":"a"}"#,
            r#"{"offset":7,"timestamp":"Monday","data":"a"}"#,
            r#"{"data":{"patient":7}}"#,
            r#"{"data":null}"#,
            r#"{"type":"login","data":"a"}"#,
            r#"{"event_id":"e1","type":"login","data":{"user":7}}"#,
            r#"{"specversion":"1.0","type":"t","subject":"p/7","data":"a"}"#,
            r#"[7,"2026-03-01T08:15:00Z","a",null]"#,
            r#""text""#,
        ] {
            assert_eq!(events(&[other]), Ok(vec![other.into()]), "{other}");
            assert_eq!(events(&[other, export]), Ok(vec![other.into(), "a".into()]), "{other}");
        }
    }

    /// A line with an export's fields keeps its attributes, or is rejected.
    #[test]
    fn attributes_are_never_lost() {
        let event = |line: &str, supplied| JsonLines::default().event(line.into(), supplied);
        let line = |timestamp: &str, time: &str| {
            let attributes = r#""type":"t","subject":"p/7","event_id":"e1","metadata":null"#;
            format!(
                r#"{{"offset":0,"timestamp":{timestamp},"data":"a",{attributes},"time":{time}}}"#
            )
        };
        let mut expected = NewEvent::new("a").event_type("t").subject("p/7").event_id("e1");
        expected.time_ns = Some(1_500_000_000);
        let valid = [
            r#""1970-01-01T00:00:01.500000000Z""#,
            r#""1970-01-01T00:00:01.5+00:00""#,
            r#""1970-01-01 01:00:01.500+01""#,
        ];
        for time in valid {
            assert_eq!(event(&line(time, time), &[]).unwrap().0, expected, "{time}");
        }
        let exact = line(valid[0], valid[0]);
        let mut similar = vec![
            exact.replace(r#""a""#, r#"{"a":1}"#),
            exact.replace(r#""a""#, "null"),
            exact.replace(r#""p/7""#, "7"),
            exact.replace(":0,", r#":"0","#),
            exact.replace(":0,", r#":0,"stream":"s","#),
            exact.replace(r#""offset":0,"#, ""),
        ];
        for time in [r#""2020-03-01 09:00:00""#, r#""01.03.2020""#, "1583053200"] {
            similar.extend([line(time, valid[0]), line(valid[0], time)]);
        }
        for line in similar {
            let lost = LineError::LosesAttributes(vec!["subject", "event_id", "type"]);
            assert_eq!(event(&line, &["type"]), Err(lost), "{line}");
            assert_eq!(event(&line, &["subject"]), Ok((NewEvent::new(line.clone()), None)));
        }
    }

    /// The first line decides how lines with only data are interpreted; ambiguous mixtures are
    /// refused.
    #[test]
    fn refuses_ambiguous_lines() {
        let (alone, other) = (r#"{"data":"a"}"#, r#"{"data":"b","id":1}"#);
        assert_eq!(events(&[other, alone]), Ok(vec![other.into(), alone.into()]));
        assert!(events(&[alone, other]).is_err_and(|e| e.contains("unclear")));
        assert!(events(&["{oops"]).is_err_and(|e| e.contains("column 2")));
        assert!(events(&[r#"{"data_base64":"?"}"#]).is_err());
    }
}

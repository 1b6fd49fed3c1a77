//! Reads JSON lines: exported lines are converted back to their events, all others are events
//! themselves.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat};
use kimberlite_wire::{ExportedEvent, NewEvent};
use serde::{Deserialize, Deserializer};

use super::exports::{commit_ns, identity};
use crate::cloud_events::parse::parse_time;

/// The fields of an exported event, and no others. Hand-written lines may have only the data.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedLine {
    offset: Option<u64>,
    timestamp: Option<String>,
    data: Option<String>,
    data_base64: Option<String>,
    #[serde(default, deserialize_with = "never_null", rename = "type")]
    event_type: Option<String>,
    #[serde(default, deserialize_with = "never_null")]
    subject: Option<String>,
    #[serde(default, deserialize_with = "never_null")]
    event_id: Option<String>,
    #[serde(default, deserialize_with = "never_null")]
    time: Option<String>,
    #[serde(default, deserialize_with = "never_null")]
    metadata: Option<String>,
}

/// Reads a field that may be absent, but not null. An export leaves absent attributes out, so a
/// line with a null is somebody's own.
pub fn never_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    value: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(value).map(Some)
}

impl ExportedLine {
    /// An event with the line's attributes. `None` if they are not from an export: other programs
    /// also write `type` and `time`, so both times must have exactly the form that it writes.
    fn take_attributes(&mut self) -> Option<NewEvent> {
        let mut event = NewEvent::default();
        let exact = |text: &str| {
            let ns = parse_time(text)?.timestamp_nanos_opt()?;
            let time = DateTime::from_timestamp_nanos(ns);
            (time.to_rfc3339_opts(SecondsFormat::Nanos, true) == text).then_some(ns)
        };
        if let Some(text) = &self.time {
            event.time_ns = Some(exact(text)?);
        }
        (event.event_type, event.subject) = (self.event_type.take(), self.subject.take());
        (event.event_id, event.metadata) = (self.event_id.take(), self.metadata.take());
        let is_plain = event == NewEvent::default();
        (is_plain || self.timestamp.as_deref().and_then(exact).is_some()).then_some(event)
    }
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
    let Some(mut event) = fields.take_attributes() else { return Ok(LineKind::Other) };
    let commit = match (fields.offset, fields.timestamp.as_deref().map(commit_ns)) {
        (None, None) => None,
        (Some(offset), Some(Some(timestamp_ns))) => Some((offset, timestamp_ns)),
        _ => return Ok(LineKind::Other),
    };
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
    /// The event of a line, with its identity if it was exported. The error completes "the line",
    /// and does not repeat its content.
    pub fn event(&mut self, line: Vec<u8>) -> Result<(NewEvent, Option<ExportedEvent>), String> {
        let kind = kind_of(&line)?;
        if kind == LineKind::Other {
            check_json(&line)?;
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
            (LineKind::Other, JsonLines::DataAlone) => {
                Err("has other fields than the lines before \
                 it, which have only data: it is unclear whether the lines or their data are the \
                 events"
                    .to_string())
            }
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
        let event = |line: &&str| kinds.event(line.as_bytes().to_vec());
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
            r#"[7,"2026-03-01T08:15:00Z","a",null]"#,
            r#""text""#,
        ] {
            assert_eq!(events(&[other]), Ok(vec![other.into()]), "{other}");
            assert_eq!(events(&[other, export]), Ok(vec![other.into(), "a".into()]), "{other}");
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

//! Reads JSON lines: exported lines are converted back to their events, all others are events
//! themselves.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite::NewEvent;
use serde::{Deserialize, Deserializer};

use crate::time;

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
pub(super) fn never_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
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
            time::parse_signed(text).ok().filter(|ns| time::rfc3339_signed(*ns) == text)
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
#[derive(Debug, PartialEq, Eq)]
enum LineKind {
    /// It has all fields of an export.
    Export(NewEvent),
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
    let is_time = |text: &str| text.contains('T') && time::parse(text).is_ok();
    let make = match (fields.offset, fields.timestamp) {
        (None, None) => LineKind::DataAlone,
        (Some(_), Some(timestamp)) if is_time(&timestamp) => LineKind::Export,
        _ => return Ok(LineKind::Other),
    };
    event.data = match (fields.data, fields.data_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(text)) => STANDARD.decode(text).map_err(|_| "has an invalid data_base64")?,
        (Some(_), Some(_)) => return Err("has both data and data_base64"),
        (None, None) => return Ok(LineKind::Other),
    };
    Ok(make(event))
}

/// Distinguishes exported lines from others. Lines with only `data` are ambiguous, so the first
/// line decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum JsonLines {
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
    /// The event of a line, or an error that does not repeat its content.
    pub(crate) fn event(&mut self, line: Vec<u8>) -> Result<NewEvent, String> {
        let kind = kind_of(&line)?;
        if kind == LineKind::Other {
            check(&line)?;
        }
        if *self == JsonLines::Unknown {
            *self = match kind {
                LineKind::Export(_) => JsonLines::Export,
                LineKind::DataAlone(_) => JsonLines::DataAlone,
                LineKind::Other => JsonLines::Other,
            };
        }
        match (kind, *self) {
            (LineKind::Export(event), _) => Ok(event),
            (LineKind::DataAlone(event), JsonLines::Export | JsonLines::DataAlone) => Ok(event),
            (LineKind::Other, JsonLines::DataAlone) => {
                Err("has other fields than the lines before \
                 it, which have only data: it is unclear whether the lines or their data are the \
                 events"
                    .to_string())
            }
            _ => Ok(NewEvent::new(line)),
        }
    }
}

/// Whether the event is the `data` field of a line with other fields: early imports of version 0.1
/// stored only that.
pub(crate) fn has_data(line: &[u8], event: &[u8]) -> bool {
    let line: Option<serde_json::Value> = serde_json::from_slice(line).ok();
    let data = line.as_ref().and_then(|line| line.get("data")?.as_str());
    data.is_some_and(|data| data.as_bytes() == event)
}

/// Refuses a line that is not one JSON value, without repeating its content.
pub(crate) fn check(line: &[u8]) -> Result<(), String> {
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
            .map(|e| Ok(String::from_utf8_lossy(&e?.data).into_owned()))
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

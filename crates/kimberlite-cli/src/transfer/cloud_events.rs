//! Reads CloudEvents in JSON, one after the other or in arrays. Only one of them is in memory at a
//! time, however long an array is.

use std::collections::BTreeMap;

use kimberlite::NewEvent;
use kimberlite::core::from_cloud_event;
use kimberlite::core::import::{ExportedEvent, JsonScanner, identify};
use memchr::memchr;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::MAX_LINE_BYTES;
use super::file_event::FileEvent;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};
use crate::output::cloud_events::without_origin;

/// Whether JSON text starts with a whole CloudEvent, which may be the first element of an array.
pub(super) fn starts_with_cloud_event(json: &[u8]) -> bool {
    let json = json.trim_ascii_start();
    let mut first = serde_json::Deserializer::from_slice(json.strip_prefix(b"[").unwrap_or(json));
    BTreeMap::<String, IgnoredAny>::deserialize(&mut first)
        .is_ok_and(|members| members.contains_key("specversion"))
}

/// Refuses CloudEvents that are not one per line, in an input that is read as JSON lines. The
/// errors for other JSON would name only `--records`, which imports no attributes.
pub(super) fn check_lines(input: &PreparedInput) -> CliResult<()> {
    let head = input.head.trim_ascii_start();
    let line = head.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    let is_array = head.starts_with(b"[");
    if !starts_with_cloud_event(head) || !is_array && starts_with_cloud_event(line) {
        return Ok(());
    }
    let path = if is_array { "$[*]" } else { "$" };
    let message = format!("{} has CloudEvents, but not one per line", input.name);
    Err(Failure::usage(message).hint(format!(
        "--format cloudevents imports them with their attributes; --records '{path}' stores each \
         one whole, as data"
    )))
}

/// What the text between two CloudEvents had last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Place {
    #[default]
    OutsideArray,
    ArrayStart,
    AfterElement,
    AfterComma,
}

/// Finds the JSON objects of a file.
#[derive(Debug, Default)]
pub(super) struct CloudEvents {
    place: Place,
    /// The number of objects that were begun.
    count: u64,
    /// Whether the file ends within a line of one CloudEvent, which may still be being written.
    pub(super) is_cut: bool,
}

impl CloudEvents {
    /// The next object, whose text is the data; `None` at the end.
    pub(super) fn next(&mut self, input: &mut PreparedInput) -> CliResult<Option<FileEvent>> {
        if !self.find_object(input)? {
            return Ok(None);
        }
        let (start, line) = (input.position, input.lines);
        let event = NewEvent::new(self.object(input)?);
        let end = input.position;
        Ok(Some(FileEvent { event, start, text_end: end, end, line }))
    }

    /// Skips the objects that begin before a position. Only they show whether it is in an array.
    pub(super) fn skip_to(&mut self, input: &mut PreparedInput, position: u64) -> CliResult<()> {
        while self.find_object(input)? && input.position < position {
            self.object(input)?;
        }
        Ok(())
    }

    /// The event of the object that was found last, with its identity if it was exported.
    pub(super) fn event(
        &self,
        found: &FileEvent,
        name: &str,
    ) -> CliResult<(NewEvent, Option<ExportedEvent>)> {
        let refuse = |line, why: &str| Failure::usage(format!("{}: {why}", self.at(name, line)));
        let json = std::str::from_utf8(&found.event.data)
            .map_err(|_| refuse(found.line, "it is not UTF-8"))?;
        let mut event = from_cloud_event(json).map_err(|error| {
            match serde_json::from_str::<IgnoredAny>(json) {
                Err(e) => refuse(found.line + e.line().saturating_sub(1) as u64, "it is not JSON"),
                Ok(_) => refuse(found.line, &error.detail),
            }
        })?;
        let exported = identify(&event);
        event.metadata = event.metadata.as_deref().and_then(without_origin).or(event.metadata);
        Ok((event, exported))
    }

    /// Names the last object by the line after `lines` others. An array may be a single line.
    pub(super) fn at(&self, name: &str, lines: u64) -> String {
        match self.place {
            Place::OutsideArray => format!("{name}, line {}", lines + 1),
            _ => format!("{name}, line {}, CloudEvent {}", lines + 1, self.count),
        }
    }

    /// Consumes what stands before the next object; false at the end.
    fn find_object(&mut self, input: &mut PreparedInput) -> CliResult<bool> {
        loop {
            if self.place == Place::OutsideArray {
                input.skip_mark()?;
            }
            let next = input.fill()?.first().copied();
            let refuse = |why: &str| {
                Failure::usage(format!("{}, line {}: {why}", input.name, input.lines + 1))
            };
            self.place = match (next, self.place) {
                (None, Place::OutsideArray) => return Ok(false),
                (None, _) => return Err(refuse("the input ends before the ] of its array")),
                (Some(b' ' | b'\t' | b'\r' | b'\n'), place) => place,
                (Some(b'['), Place::OutsideArray) => Place::ArrayStart,
                (Some(b']'), Place::ArrayStart | Place::AfterElement) => Place::OutsideArray,
                (Some(b','), Place::AfterElement) => Place::AfterComma,
                (Some(_), Place::AfterElement) => {
                    return Err(refuse("a comma or ] must follow a CloudEvent in an array"));
                }
                (Some(b'{'), _) => return Ok(true),
                (Some(_), _) => {
                    return Err(refuse("a CloudEvent must be a JSON object")
                        .hint("write one CloudEvent per line, or a JSON array of them"));
                }
            };
            input.advance(1);
        }
    }

    /// Consumes the object that begins here, and returns its text.
    fn object(&mut self, input: &mut PreparedInput) -> CliResult<Vec<u8>> {
        let line = input.lines;
        let mut text = Vec::new();
        let mut scanner = JsonScanner::default();
        self.count += 1;
        loop {
            let here = input.fill()?;
            let end = scanner.end_in(here);
            let count = end.unwrap_or(here.len());
            text.extend_from_slice(&here[..count]);
            input.advance(count);
            if text.len() as u64 > MAX_LINE_BYTES {
                let place = self.at(&input.name, line);
                let message = format!("{place}: it does not end within {MAX_LINE_BYTES} bytes");
                return Err(Failure::usage(message).hint("close it with }, or remove it"));
            }
            if end.is_some() {
                if self.place != Place::OutsideArray {
                    self.place = Place::AfterElement;
                }
                return Ok(text);
            }
            if count == 0 {
                self.is_cut = self.place == Place::OutsideArray && memchr(b'\n', &text).is_none();
                let place = self.at(&input.name, line);
                return Err(Failure::usage(format!("{place}: the input ends before its }}")));
            }
        }
    }
}

//! Splits and writes JSON without reinterpreting the values, so that they stay byte for byte.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite_client::export::TimeText;
use kimberlite_client::is_portable_json;
use kimberlite_wire::Error;
use serde::Serialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// The names and texts of an object's members, or an array's elements with empty names.
type Parts<'a> = Vec<(String, &'a str)>;

/// Keeps one part more than the limit, so that memory does not grow with a longer list.
struct Splitter(u64);

impl<'a> Visitor<'a> for Splitter {
    type Value = Parts<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<Parts<'a>, A::Error> {
        let mut parts = Parts::new();
        while let Some(item) = items.next_element::<&RawValue>()? {
            parts.extend((parts.len() as u64 <= self.0).then(|| (String::new(), item.get())));
        }
        Ok(parts)
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<Parts<'a>, A::Error> {
        let mut parts = Parts::new();
        while let Some((name, value)) = members.next_entry::<String, &RawValue>()? {
            parts.extend((parts.len() as u64 <= self.0).then(|| (name, value.get())));
        }
        Ok(parts)
    }
}

/// Splits the array or object that begins with `bracket`. Errors never quote the text.
pub(super) fn split<'a>(
    what: &str,
    json: &'a str,
    bracket: char,
    max_parts: u64,
) -> Result<Parts<'a>, Error> {
    if !json.trim_ascii_start().starts_with(bracket) {
        let kind = if bracket == '[' { "array" } else { "object" };
        return Err(Error::invalid(format!("{what} must be a JSON {kind}")));
    }
    let mut parser = serde_json::Deserializer::from_str(json);
    let parts = parser.deserialize_any(Splitter(max_parts));
    let parts = parts.and_then(|parts| parser.end().map(|()| parts)).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        Error::invalid(format!("{what} is not valid JSON at line {line}, column {column}"))
    })?;
    if parts.len() as u64 > max_parts {
        let what = format!("the number of entries in {what}, as far as it was read,");
        return Err(Error::limit(&what, parts.len() as u64, max_parts));
    }
    Ok(parts)
}

/// Writes JSON and inserts the commas. An empty name stands for an element of an array.
#[derive(Default)]
pub(super) struct JsonWriter {
    pub(super) bytes: Vec<u8>,
    needs_comma: bool,
}

impl JsonWriter {
    /// Writes text after which no comma is needed.
    #[inline]
    pub(super) fn raw(&mut self, text: &str) {
        self.bytes.extend_from_slice(text.as_bytes());
        self.needs_comma = false;
    }

    /// Inlined, so that a constant name is copied without a call.
    #[inline(always)]
    fn key(&mut self, name: &str) {
        if self.needs_comma {
            self.raw(",");
        }
        if !name.is_empty() {
            self.raw("\"");
            self.raw(name);
            self.raw("\":");
        }
        self.needs_comma = true;
    }

    pub(super) fn open(&mut self, name: &str, bracket: &str) {
        self.key(name);
        self.raw(bracket);
    }

    pub(super) fn close(&mut self, bracket: &str) {
        self.raw(bracket);
        self.needs_comma = true;
    }

    #[inline]
    pub(super) fn value(&mut self, name: &str, value: impl Serialize) {
        self.key(name);
        // Strings, numbers and booleans can always be written to memory.
        let _ = serde_json::to_writer(&mut self.bytes, &value);
    }

    pub(super) fn optional(&mut self, name: &str, value: Option<impl Serialize>) {
        value.into_iter().for_each(|value| self.value(name, value));
    }

    /// A 64-bit integer is a string, because JavaScript would round it.
    #[inline]
    pub(super) fn number(&mut self, name: &str, number: impl Serialize + Into<i128>) {
        self.open(name, "\"");
        self.value("", number);
        self.close("\"");
    }

    /// Writes RFC 3339 in UTC, to the nanosecond.
    pub(super) fn time(&mut self, name: &str, unix_ns: i64) {
        self.key(name);
        self.bytes.push(b'"');
        self.bytes.extend_from_slice(TimeText::of_attribute(unix_ns).as_str().as_bytes());
        self.bytes.push(b'"');
    }

    pub(super) fn base64(&mut self, name: &str, bytes: &[u8]) {
        self.value(name, STANDARD.encode(bytes));
    }

    /// Embeds bytes that are portable JSON, and writes others in Base64 as `NAME_base64`.
    /// Server-sent events cannot carry a carriage return.
    pub(super) fn embed(&mut self, name: &str, bytes: &[u8], is_sse: bool) {
        if str::from_utf8(bytes).is_ok_and(is_portable_json) && !(is_sse && bytes.contains(&b'\r'))
        {
            self.key(name);
            self.bytes.extend_from_slice(bytes);
        } else {
            self.base64(&format!("{name}_base64"), bytes);
        }
    }

    /// Escapes the chosen characters in the JSON after byte `start`. It considers only those beyond
    /// ASCII, which can occur only in strings.
    pub(super) fn escape_from(&mut self, start: usize, is_chosen: impl Fn(char) -> bool) {
        let is_escaped = |c: char| !c.is_ascii() && is_chosen(c);
        let written = &self.bytes[start..];
        if written.is_ascii() || !String::from_utf8_lossy(written).contains(is_escaped) {
            return;
        }
        for c in String::from_utf8_lossy(&self.bytes.split_off(start)).chars() {
            if is_escaped(c) {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    self.bytes.extend_from_slice(format!("\\u{unit:04x}").as_bytes());
                }
            } else {
                self.bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Times equal chrono's, also before 1970 and at both ends of their range.
    #[test]
    fn times_are_rfc_3339() {
        for unix_ns in [0, -1, 1_767_225_599_000_000_010, i64::MIN, i64::MAX] {
            let mut json = JsonWriter::default();
            json.time("", unix_ns);
            let time = chrono::DateTime::from_timestamp_nanos(unix_ns);
            let expected = time.to_rfc3339_opts(chrono::SecondsFormat::Nanos, true);
            assert_eq!(String::from_utf8(json.bytes).unwrap(), format!("\"{expected}\""));
        }
    }
}

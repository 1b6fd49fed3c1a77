//! Reads the records of JSON documents that arrive in pieces. Only one record is in memory at a
//! time, however large a document is.

use kimberlite_wire::limit;
use memchr::{memchr_iter, memchr2};
use serde::de::IgnoredAny;

use super::json_scanner::JsonScanner;
use super::record_lists::find_record_list;
use super::record_path::{RecordPath, Step};

/// The longest possible JSON of an event: JSON needs at most six bytes for one.
pub const MAX_LINE_BYTES: u64 =
    6 * (limit::EVENT_BYTES + limit::METADATA_BYTES + 3 * limit::ATTRIBUTE_BYTES) + 1_024;

/// A record of a document.
#[derive(Debug, PartialEq, Eq)]
pub struct JsonRecord {
    /// Its JSON, on one line.
    pub json: Vec<u8>,
    /// The number of bytes that it has in the document.
    pub written_bytes: u64,
    /// The number of line feeds that it has in the document.
    pub line_feeds: u64,
}

/// What the reader expects after any white space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// A value that the path has selected so far. Outside all containers, this is a document.
    Selected,
    /// The first member or element of a container, or its end.
    First,
    Name,
    Colon {
        is_selected: bool,
    },
    /// The value of a member that the path does not select.
    Skipped,
    CommaOrEnd,
}

/// Splits a sequence of documents into the records that a path selects.
#[derive(Debug)]
pub struct RecordReader {
    path: RecordPath,
    /// For each open container, whether the path has found its member; always true for an array.
    /// The path's step with the same index says which kind the container is.
    containers: Vec<bool>,
    expected: Expected,
    /// The expected name or value, once it has started.
    value: Option<(JsonScanner, Vec<u8>)>,
}

impl RecordReader {
    /// Starts before the first document.
    pub fn new(path: RecordPath) -> RecordReader {
        RecordReader { path, containers: Vec::new(), expected: Expected::Selected, value: None }
    }

    /// Consumes bytes from the start of `piece`, at most to the end of a record. An empty piece
    /// means that the input has ended. The error refers to the last consumed line, and shows none
    /// of its content.
    pub fn read(&mut self, piece: &mut &[u8]) -> Result<Option<JsonRecord>, String> {
        if piece.is_empty() {
            return self.finish();
        }
        while let Some(&byte) = piece.first() {
            let Some((scanner, text)) = &mut self.value else {
                match self.punctuation(byte)? {
                    Punctuation::Consumed => *piece = &piece[1..],
                    Punctuation::ValueStarts => self.value = Some(Default::default()),
                }
                continue;
            };
            let end = scanner.end_in(piece);
            let (part, rest) = piece.split_at(end.unwrap_or(piece.len()));
            text.extend_from_slice(part);
            *piece = rest;
            if text.len() as u64 > MAX_LINE_BYTES {
                return Err(format!("a JSON value does not end within {MAX_LINE_BYTES} bytes"));
            }
            if end.is_some()
                && let Some(record) = self.end_value()?
            {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    fn finish(&mut self) -> Result<Option<JsonRecord>, String> {
        if self.containers.is_empty() {
            // Only the end of the input shows that a number is complete.
            self.end_value()
        } else {
            Err("the input ends within a JSON document".to_string())
        }
    }

    /// The path's step for the innermost open container.
    fn step(&self) -> Option<&Step> {
        self.path.steps.get(self.containers.len().checked_sub(1)?)
    }

    /// Handles a byte between names and values.
    fn punctuation(&mut self, byte: u8) -> Result<Punctuation, String> {
        // Files that were concatenated may each start with a byte order mark.
        let is_mark = self.containers.is_empty() && "\u{feff}".as_bytes().contains(&byte);
        if is_mark || b" \t\r\n".contains(&byte) {
            return Ok(Punctuation::Consumed);
        }
        let is_array = self.step() == Some(&Step::Each);
        let item = if is_array { Expected::Selected } else { Expected::Name };
        let close = if is_array { b']' } else { b'}' };
        match (self.expected, byte) {
            (Expected::First | Expected::CommaOrEnd, _) if byte == close => self.close()?,
            (Expected::First, _) => {
                self.expected = item;
                return self.punctuation(byte);
            }
            (Expected::CommaOrEnd, b',') => self.expected = item,
            (Expected::Colon { is_selected: true }, b':') => self.expected = Expected::Selected,
            (Expected::Colon { is_selected: false }, b':') => self.expected = Expected::Skipped,
            (Expected::Colon { .. } | Expected::CommaOrEnd, _) => return Err(invalid_json()),
            (Expected::Selected, _) if self.containers.len() < self.path.steps.len() => {
                self.open(byte)?;
            }
            (Expected::Selected | Expected::Name | Expected::Skipped, _) => {
                return Ok(Punctuation::ValueStarts);
            }
        }
        Ok(Punctuation::Consumed)
    }

    fn open(&mut self, byte: u8) -> Result<(), String> {
        let (before, rest) = self.path.steps.split_at(self.containers.len());
        let is_array = rest[0] == Step::Each;
        let (open, kind) = if is_array { (b'[', "an array") } else { (b'{', "an object") };
        if byte != open {
            let place = RecordPath { steps: before.to_vec() };
            return Err(format!("the path {} needs {kind} at {place}", self.path));
        }
        self.containers.push(is_array);
        self.expected = Expected::First;
        Ok(())
    }

    fn close(&mut self) -> Result<(), String> {
        if let Some(Step::Member(name)) = self.step()
            && self.containers.last() == Some(&false)
        {
            let steps = self.path.steps[..self.containers.len() - 1].to_vec();
            return Err(format!(
                "an object lacks the member {name:?} of the path {}; remove it from the input, or \
                 import such objects whole with the path {}",
                self.path,
                RecordPath { steps }
            ));
        }
        self.containers.pop();
        self.expected = self.after_value();
        Ok(())
    }

    fn after_value(&self) -> Expected {
        if self.containers.is_empty() { Expected::Selected } else { Expected::CommaOrEnd }
    }

    /// Validates the name or value that has just ended, and returns it if it is a record.
    fn end_value(&mut self) -> Result<Option<JsonRecord>, String> {
        let Some((_, text)) = self.value.take() else { return Ok(None) };
        if self.expected == Expected::Name {
            let name = serde_json::from_slice(&text).map_err(|_| invalid_json())?;
            let is_selected = self.step() == Some(&Step::Member(name));
            if let Some(is_found) = self.containers.last_mut() {
                *is_found |= is_selected;
            }
            self.expected = Expected::Colon { is_selected };
            return Ok(None);
        }
        serde_json::from_slice::<IgnoredAny>(&text).map_err(|_| invalid_json())?;
        let is_record = self.expected == Expected::Selected;
        if is_record {
            self.reject_nested_list(&text)?;
        }
        self.expected = self.after_value();
        Ok(is_record.then(|| JsonRecord {
            written_bytes: text.len() as u64,
            line_feeds: memchr_iter(b'\n', &text).count() as u64,
            json: on_one_line(text),
        }))
    }

    /// A Bundle can contain Bundles, whose resources would lose their subjects in one event. Only
    /// the path `$` asks for whole documents.
    fn reject_nested_list(&self, record: &[u8]) -> Result<(), String> {
        if self.path.steps.is_empty() || !record.starts_with(b"{") {
            return Ok(());
        }
        let Some(list) = find_record_list(record, false) else { return Ok(()) };
        let steps = [&self.path.steps[..], &list.path.steps[..]].concat();
        Err(format!(
            "the record that ends here is itself a list of records; the path {} selects them",
            RecordPath { steps }
        ))
    }
}

/// The meaning of a byte between names and values.
enum Punctuation {
    Consumed,
    /// The byte is the first of the expected name or value.
    ValueStarts,
}

fn invalid_json() -> String {
    "the JSON is invalid here, or in the value that ends here".to_string()
}

/// Removes the white space between the tokens of valid JSON, if it has several lines.
fn on_one_line(mut json: Vec<u8>) -> Vec<u8> {
    if memchr2(b'\n', b'\r', &json).is_none() {
        return json;
    }
    let mut is_in_string = false;
    let mut is_escaped = false;
    json.retain(|byte| {
        if !std::mem::take(&mut is_escaped) {
            is_in_string ^= *byte == b'"';
            is_escaped = *byte == b'\\';
        }
        is_in_string || !byte.is_ascii_whitespace()
    });
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads in pieces of every size, which must all give the same result.
    fn records(path: &str, text: &str) -> Result<Vec<String>, String> {
        let in_pieces = |size: usize| {
            let mut reader = RecordReader::new(RecordPath::parse(path)?);
            let mut found = Vec::new();
            for mut piece in text.as_bytes().chunks(size) {
                while !piece.is_empty() {
                    found.extend(reader.read(&mut piece)?);
                }
            }
            found.extend(reader.read(&mut &[][..])?);
            Ok(Vec::from_iter(found.into_iter().map(|it| String::from_utf8(it.json).unwrap())))
        };
        let whole = in_pieces(text.len());
        for size in 1..text.len() {
            assert_eq!(in_pieces(size), whole, "{text} in pieces of {size}");
        }
        whole
    }

    /// Records keep their numbers, strings and member order, and lose only their indentation.
    #[test]
    fn records_are_read_in_any_pieces() {
        let bundle =
            r#"{"id":7,"entry":[{"a":[{}],"resource":{"entry":1}},{"resource":2}],"z":""}"#;
        let cases: [(&str, &str, &[&str]); 6] = [
            (
                "$[*]",
                r#"[{"b": 1.10, "a": "]"}, 7] [] [null]"#,
                &[r#"{"b": 1.10, "a": "]"}"#, "7", "null"],
            ),
            ("$[*]", "[\r\n {\r\n  \"a \\\" b\": \"\\\\\" }\r\n]", &[r#"{"a \" b":"\\"}"#]),
            ("$.R[*]", "{\"R\":[1]}\u{feff}{\"\\u0052\":[2]}", &["1", "2"]),
            ("$.entry[*].resource", bundle, &[r#"{"entry":1}"#, "2"]),
            ("$[*][*]", "[[1,2],[],[3]]", &["1", "2", "3"]),
            ("$", "[{}]\n{\n}\"a\" 12", &["[{}]", "{}", "\"a\"", "12"]),
        ];
        for (path, text, expected) in cases {
            assert_eq!(records(path, text).unwrap(), expected, "{text}");
        }
    }

    /// A truncated or invalid document is an error, and so is one that lacks a part of the path.
    #[test]
    fn no_record_is_skipped() {
        for (path, text, words) in [
            ("$[*]", "[1,2", "ends within"),
            ("$[*]", "[1 2]", "invalid"),
            ("$[*]", "[1,]", "invalid"),
            ("$[*]", "[1}", "invalid"),
            ("$", "{\"a\":", "invalid"),
            ("$", "{},{}", "invalid"),
            ("$.a[*]", r#"{"a":[],}"#, "invalid"),
            ("$.a[*]", r#"{"b":tru,"a":[]}"#, "invalid"),
            ("$.a[*]", r#"{"a":{}}"#, "needs an array at $.a"),
            ("$.a[*]", "[]", "needs an object at $"),
            ("$[*].a", r#"[{"a":1},{"b":2}]"#, "lacks the member \"a\""),
            ("$[*].a", r#"[{"b":2}]"#, "whole with the path $[*]"),
            ("$[*]", r#"[{"resourceType":"Bundle","entry":[{}]}]"#, "$[*].entry[*].resource"),
        ] {
            assert!(records(path, text).unwrap_err().contains(words), "{text}");
        }
    }
}

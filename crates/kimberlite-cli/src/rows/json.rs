//! Writes rows as JSON objects.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite::core::export::push_json_string;
use kimberlite::{Column, QueryResult, ValueRef};
use serde_json::value::RawValue;

use super::column_type::{displayed, is_decimal};
use super::format::{RowWriter, unique_names};
use crate::failure::CliResult;
use crate::output::events::json_string;
use crate::output::{Output, escape};

pub(super) struct JsonWriter {
    /// The columns' names as JSON keys, with quotes and colons.
    keys: Vec<String>,
    /// Whether to write one object per line instead of an array.
    lines: bool,
    first: bool,
}

impl JsonWriter {
    pub(super) fn new(columns: &[Column], lines: bool) -> JsonWriter {
        let names = unique_names(columns);
        let keys = names.iter().map(|name| format!("{}:", json_string(name))).collect();
        JsonWriter { keys, lines, first: true }
    }
}

impl RowWriter for JsonWriter {
    fn rows(&mut self, out: &mut Output, rows: &QueryResult) -> CliResult<()> {
        let (mut line, mut buffer) = (String::new(), String::new());
        for row in rows.rows() {
            line.clear();
            if !self.lines {
                line.push_str(if self.first { "[\n  " } else { ",\n  " });
            }
            self.first = false;
            line.push('{');
            for (index, (key, column)) in self.keys.iter().zip(rows.columns()).enumerate() {
                if index > 0 {
                    line.push(',');
                }
                line.push_str(key);
                match displayed(row.value(index)?, column, &mut buffer) {
                    ValueRef::String(json) if column.declared_type == "JSON" => {
                        push_json(&mut line, json)
                    }
                    ValueRef::String(digits) if is_decimal(column, digits) => line.push_str(digits),
                    value => push_value(&mut line, value),
                }
            }
            line.push('}');
            if self.lines {
                line.push('\n');
            }
            out.text(&line)?;
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        match (self.lines, self.first) {
            (true, _) => Ok(()),
            (false, true) => out.line("[]"),
            (false, false) => out.line("\n]"),
        }
    }
}

/// Embeds JSON in one line, without characters that could control a terminal.
fn push_json(line: &mut String, json: &str) {
    if serde_json::from_str::<&RawValue>(json).is_err() {
        return push_json_string(line, json);
    }
    line.push_str(&escape::json(&json.replace(['\t', '\r', '\n'], "")));
}

/// Valid UTF-8 becomes a string; other bytes become an object with base64, which cannot be mistaken
/// for a string.
fn push_value(line: &mut String, value: ValueRef<'_>) {
    match value {
        ValueRef::Null => line.push_str("null"),
        ValueRef::Int64(v) => line.push_str(&v.to_string()),
        // JSON knows neither infinities nor NaN.
        ValueRef::Float64(v) if !v.is_finite() => line.push_str("null"),
        ValueRef::Float64(v) => line.push_str(&format!("{v:?}")),
        ValueRef::Bool(v) => line.push_str(if v { "true" } else { "false" }),
        ValueRef::String(v) => push_json_string(line, v),
        ValueRef::Bytes(v) => match std::str::from_utf8(v) {
            Ok(text) => push_json_string(line, text),
            Err(_) => {
                line.push_str("{\"base64\":\"");
                STANDARD.encode_string(v, line);
                line.push_str("\"}");
            }
        },
    }
}

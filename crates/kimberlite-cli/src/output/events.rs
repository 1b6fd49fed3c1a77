//! An event's fields as text, and strings as JSON.

use kimberlite::Attributes;
use kimberlite::core::export::{for_each_attribute, push_json_string};

use crate::output::escape;

/// Appends a tab and `name=value` for each attribute.
pub(crate) fn push_text_attributes(line: &mut String, attributes: &Attributes<'_>) {
    for_each_attribute(attributes, |name, value| push_text_field(line, name, value));
}

/// The name also keeps a spreadsheet from running the value as a formula.
pub(crate) fn push_text_field(line: &mut String, name: &str, value: &str) {
    line.extend(["\t", name, "="]);
    escape::push_text(line, value);
}

/// A JSON string that is safe for a terminal.
pub(crate) fn json_string(text: &str) -> String {
    let mut json = String::with_capacity(text.len() + 2);
    push_json_string(&mut json, text);
    json
}

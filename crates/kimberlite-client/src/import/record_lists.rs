//! Recognizes JSON documents that are lists of records. As a single event, such a document would
//! have no subject, so that no erasure would find its records.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::json_scanner::JsonScanner;
use super::record_path::{RecordPath, Step};

/// The members with which web APIs refer to their next page, without punctuation and capitals.
const PAGING_MEMBERS: [&str; 8] = [
    "hasmore",
    "next",
    "nextcursor",
    "nextlink",
    "nextpagetoken",
    "nexttoken",
    "odatacontext",
    "odatanextlink",
];

/// The members that count a page's records. Ordinary events have them too, beside other fields.
const COUNTING_MEMBERS: [&str; 7] =
    ["count", "limit", "offset", "page", "pagesize", "total", "totalcount"];

static BUNDLE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"Bundle\""));

/// A document that is a list of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordList {
    /// The path of its records.
    pub path: RecordPath,
    /// If false, ordinary events have this shape too, and it is a list of records only if it is
    /// the whole input.
    pub is_certain: bool,
}

/// Returns the list of records that a document is. `json` may be only the document's beginning.
/// `is_first` says whether the document starts the input.
pub fn find_record_list(json: &[u8], is_first: bool) -> Option<RecordList> {
    let json = json.trim_ascii_start();
    let list = |steps, is_certain| Some(RecordList { path: RecordPath { steps }, is_certain });
    let member = |name: &str| Step::Member(name.to_string());
    if first_record(json).is_some() {
        return list(vec![Step::Each], true);
    }
    // These tests spare ordinary lines from being parsed again.
    let inner = json.strip_prefix(b"{")?.trim_ascii_start();
    let starts_as_log = inner.get(..9).is_some_and(|it| it.eq_ignore_ascii_case(b"\"records\""));
    if !is_first && !starts_as_log && BUNDLE.find(inner).is_none() {
        return None;
    }
    let members = members(inner);
    let value = |wanted: &str| Some(members.iter().find(|(name, _)| name == wanted)?.1);
    if value("resourceType") == Some(b"\"Bundle\"") {
        // FHIR defines a document and a message as one unit.
        if matches!(value("type"), Some(b"\"document\"" | b"\"message\"")) {
            return None;
        }
        first_record(value("entry")?)?;
        return list(vec![member("entry"), Step::Each, member("resource")], true);
    }
    let mut lists = members.iter().filter(|(_, value)| first_record(value).is_some());
    let (name, records) = lists.next()?;
    let steps = vec![member(name), Step::Each];
    if members.len() == 1 && starts_as_log {
        return list(steps, true);
    }
    let mut others = members.iter().map(|(other, _)| other).filter(|other| *other != name);
    let is_envelope = others.clone().all(|other| is_one_of(other, &COUNTING_MEMBERS))
        || others.any(|other| is_one_of(other, &PAGING_MEMBERS));
    if is_first && is_envelope && lists.next().is_none() && has_second_record(records) {
        return list(steps, false);
    }
    None
}

fn is_one_of(name: &str, names: &[&str]) -> bool {
    let letters = name.replace(|c: char| !c.is_ascii_alphabetic(), "").to_ascii_lowercase();
    names.contains(&letters.as_str())
}

/// Returns the text from an array's first element on, if that element is an object.
fn first_record(value: &[u8]) -> Option<&[u8]> {
    let elements = value.strip_prefix(b"[")?.trim_ascii_start();
    elements.starts_with(b"{").then_some(elements)
}

fn has_second_record(array: &[u8]) -> bool {
    first_record(array).is_some_and(|elements| split_value(elements).1.starts_with(b","))
}

/// Splits a text after its first value, which may be truncated.
fn split_value(text: &[u8]) -> (&[u8], &[u8]) {
    let (value, rest) = text.split_at(JsonScanner::default().end_in(text).unwrap_or(text.len()));
    (value, rest.trim_ascii_start())
}

/// Returns the names and values after an object's `{`, as far as the text has them.
fn members(mut rest: &[u8]) -> Vec<(String, &[u8])> {
    let mut members = Vec::new();
    loop {
        let (name, after) = split_value(rest.trim_ascii_start());
        let Ok(name) = serde_json::from_slice(name) else { return members };
        let Some(after) = after.strip_prefix(b":") else { return members };
        let (value, after) = split_value(after.trim_ascii_start());
        members.push((name, value));
        let Some(next) = after.strip_prefix(b",") else { return members };
        rest = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(json: &str, is_first: bool) -> Option<(String, bool)> {
        let list = find_record_list(json.as_bytes(), is_first)?;
        Some((list.path.to_string(), list.is_certain))
    }

    /// Arrays, logs and bundles are lists anywhere; other envelopes only at the start of the input.
    #[test]
    fn lists_are_recognized() {
        for (json, path, is_certain) in [
            (r#" [ {"a":1}]"#, "$[*]", true),
            (r#"{"Records": [{"a":1}]}"#, "$.Records[*]", true),
            ("{\n \"records\": [\n  {\n   \"trunc", "$.records[*]", true),
            (r#"{"entry":[{}],"link":[{}],"resourceType":"Bundle"}"#, "$.entry[*].resource", true),
            (r#"{"my rows":[{},{}]}"#, r#"$."my rows"[*]"#, false),
            (r#"{"Events":[{},{}],"NextToken":"a"}"#, "$.Events[*]", false),
            (r#"{"total":2,"results":[{},{}]}"#, "$.results[*]", false),
            (r#"{"@odata.context":"a","value":[{},{}]}"#, "$.value[*]", false),
        ] {
            let expected = Some((path.to_string(), is_certain));
            assert_eq!(found(json, true), expected, "{json}");
            assert_eq!(found(json, false), expected.filter(|_| is_certain), "{json}");
        }
    }

    /// An event that merely contains an array is not a list of records.
    #[test]
    fn events_with_arrays_are_ordinary() {
        for json in [
            r#"{"order":17,"total":2,"items":[{"sku":1},{"sku":2}]}"#,
            r#"{"records":[{},{}],"patient":7}"#,
            r#"{"items":[{"sku":1}]}"#,
            r#"{"Records":[1,2]}"#,
            r#"{"resourceType":"Patient","identifier":[{},{}]}"#,
            r#"{"resourceType":"List","entry":[{"item":{"type":"Bundle"}}]}"#,
            r#"{"resourceType":"Bundle","type":"document","entry":[{},{}]}"#,
            "[1,{}]",
            "[]",
            "",
        ] {
            assert_eq!(found(json, true), None, "{json}");
        }
    }
}

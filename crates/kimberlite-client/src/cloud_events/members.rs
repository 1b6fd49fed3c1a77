//! What reading and writing agree on about the members of a CloudEvent.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::syntax::{is_media_type, is_reference, is_string, is_uri};

/// The members of a JSON object, each as it was written. Names have JSON escapes, because a string
/// cannot hold a lone surrogate.
pub(crate) type Members<'a> = BTreeMap<String, &'a RawValue>;

/// The extension that holds, as the text of a JSON object, metadata that CloudEvents cannot.
pub(super) const OTHER_METADATA: &str = "kimberlitemetadata";

/// The extension with the stored event id, if the CLI replaced an `id` that was not unique.
pub(super) const STORED_ID: &str = "kimberliteeventid";
/// True if the id, type, subject and other metadata have JSON escapes for forbidden characters.
pub(super) const ESCAPED: &str = "kimberliteescaped";
/// True if `source` is not the event's own, and its metadata has no room for it.
pub(super) const NO_SOURCE: &str = "kimberlitenosource";

pub(super) const CONTENT_TYPE: &str = "datacontenttype";
/// The content type of data that is always written in Base64.
pub(super) const BINARY: &str = "application/octet-stream";

/// The text of a JSON string.
pub(crate) fn text(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// The members of a JSON object; `None` for any other text.
pub(crate) fn members_of(json: &str) -> Option<Members<'_>> {
    let mut rest = serde_json::from_str::<&RawValue>(json).ok()?.get().strip_prefix('{')?;
    // The object is valid, so one punctuation mark follows each name and each value.
    let mut next = || {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
        let value = values.next()?.ok()?;
        rest = rest[values.byte_offset()..].trim_ascii_start().get(1..)?;
        Some(value)
    };
    let mut members = Members::new();
    while let Some(name) = next() {
        let name = text(name).map_or_else(|| name.get().to_string(), |name| quoted(&name));
        members.insert(name[1..name.len() - 1].to_string(), next()?);
    }
    Some(members)
}

/// The content type without its parameters, in lower case.
pub(super) fn media_type(members: &Members<'_>) -> Option<String> {
    let content_type = text(members.get(CONTENT_TYPE)?)?;
    Some(content_type.split(';').next()?.trim().to_ascii_lowercase())
}

/// Whether the member `data` holds JSON, and not the text of something else.
pub(super) fn has_json_data(members: &Members<'_>) -> bool {
    media_type(members).is_none_or(|name| name.ends_with("/json") || name.ends_with("+json"))
}

/// The text of an object.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let member = |(name, json)| format!("\"{name}\":{json}");
    format!("{{{}}}", members.into_iter().map(member).collect::<Vec<_>>().join(","))
}

/// A JSON string.
pub(super) fn quoted(text: &str) -> String {
    // Serializing a string cannot fail.
    serde_json::to_string(text).unwrap_or_default()
}

/// The names and texts of members.
pub(super) fn texts<'a>(members: &'a Members<'_>) -> impl Iterator<Item = (&'a str, &'a str)> {
    members.iter().map(|(name, value)| (name.as_str(), value.get()))
}

/// Whether a member of metadata can be one of the CloudEvent, whose names and types are few.
pub(super) fn is_context(name: &str, value: &RawValue) -> bool {
    let json = value.get();
    let is = |valid: fn(&str) -> bool| text(value).is_some_and(|text| valid(&text));
    match name {
        "" | "specversion" | "id" | "type" | "subject" | "time" | "data" => false,
        OTHER_METADATA | STORED_ID | ESCAPED | NO_SOURCE => false,
        "source" => is(is_reference),
        "dataschema" => is(is_uri),
        CONTENT_TYPE => is(is_media_type),
        _ => {
            name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
                && (json.starts_with(['t', 'f']) || json.parse::<i32>().is_ok() || is(is_string))
        }
    }
}

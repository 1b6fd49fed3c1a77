//! What reading and writing agree on about the members of a CloudEvent.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// The members of a JSON object, each as it was written.
pub(super) type Members<'a> = BTreeMap<String, &'a RawValue>;

/// The extension that holds, as the text of a JSON object, metadata that CloudEvents cannot.
pub(super) const OTHER_METADATA: &str = "kimberlitemetadata";

/// The text of a JSON string.
pub(super) fn text(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// Whether the member `data` holds JSON, and not the text of something else.
pub(super) fn has_json_data(members: &Members<'_>) -> bool {
    members.get("datacontenttype").and_then(|value| text(value)).is_none_or(|content_type| {
        let media_type = content_type.split(';').next().unwrap_or_default();
        let media_type = media_type.trim().to_ascii_lowercase();
        media_type.ends_with("/json") || media_type.ends_with("+json")
    })
}

/// The text of an object.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let member = |(name, json)| format!("{}:{json}", quoted(name));
    format!("{{{}}}", members.into_iter().map(member).collect::<Vec<_>>().join(","))
}

/// A JSON string.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The names and texts of members.
pub(super) fn texts<'a>(members: &'a Members<'_>) -> impl Iterator<Item = (&'a str, &'a str)> {
    members.iter().map(|(name, value)| (name.as_str(), value.get()))
}

//! Writes CloudEvents.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat};
use kimberlite_wire::{Attributes, Error};
use serde_json::value::RawValue;

use super::members::{
    BINARY, Members, OTHER_METADATA, has_json_data, is_context, media_type, object, quoted, texts,
};

/// The type of an event that has none, because CloudEvents require one.
const DEFAULT_TYPE: &str = "kimberlite.event";

/// An event as a CloudEvent, in one line of JSON. Its offset serves as the id unless it has one,
/// and `source` unless its metadata has one. INVALID_ARGUMENT if `source` is empty or the metadata
/// is not a JSON object.
pub fn to_cloud_event(
    data: &[u8],
    attributes: &Attributes<'_>,
    offset: u64,
    source: &str,
) -> Result<String, Error> {
    if source.is_empty() {
        return Err(Error::invalid("source is empty; name the stream by a URI, such as /visits"));
    }
    let metadata: Members<'_> = serde_json::from_str(attributes.metadata.unwrap_or("{}"))
        .map_err(|_| Error::invalid("the event's metadata is not a JSON object"))?;
    let (context, other): (Members<'_>, Members<'_>) =
        metadata.into_iter().partition(|(name, value)| is_context(name, value));
    let time = |ns| DateTime::from_timestamp_nanos(ns).to_rfc3339_opts(SecondsFormat::AutoSi, true);
    let own = [
        ("specversion", Some("1.0".to_string())),
        ("id", Some(attributes.event_id.map_or_else(|| offset.to_string(), str::to_string))),
        ("source", (!context.contains_key("source")).then(|| source.to_string())),
        ("type", Some(attributes.event_type.unwrap_or(DEFAULT_TYPE).to_string())),
        ("subject", attributes.subject.map(str::to_string)),
        ("time", attributes.time_ns.map(time)),
        (OTHER_METADATA, (!other.is_empty()).then(|| object(texts(&other)))),
    ];
    let own: Vec<_> =
        own.iter().filter_map(|(name, t)| Some((*name, quoted(t.as_ref()?)))).collect();
    let data = data_member(data, &context);
    let (own, data) = (own.iter().map(borrowed), data.iter().map(borrowed));
    Ok(object(own.chain(texts(&context)).chain(data)))
}

fn borrowed<'a>((name, json): &'a (&'static str, String)) -> (&'a str, &'a str) {
    (name, json)
}

fn data_member(data: &[u8], context: &Members<'_>) -> Option<(&'static str, String)> {
    let text =
        std::str::from_utf8(data).ok().filter(|_| media_type(context).as_deref() != Some(BINARY));
    let json = match has_json_data(context) {
        // JSON has line ends only between its tokens.
        true => text
            .and_then(|text| serde_json::from_str::<&RawValue>(text).ok())
            .map(|json| json.get().replace(['\n', '\r'], "")),
        false => text.map(quoted),
    };
    match json {
        _ if data.is_empty() => None,
        Some(json) => Some(("data", json)),
        None => Some(("data_base64", quoted(&STANDARD.encode(data)))),
    }
}

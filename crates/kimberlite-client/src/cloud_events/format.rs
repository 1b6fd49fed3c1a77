//! Writes CloudEvents.

use chrono::{DateTime, SecondsFormat};
use kimberlite_wire::block::content_hash;
use kimberlite_wire::{Attributes, Error, limit};

use super::members::{
    BINARY, ESCAPED, Members, NO_SOURCE, OTHER_METADATA, has_json_data, is_context, media_type,
    members_of, object, quoted, text, texts,
};
use super::syntax::{escaped, is_string, to_reference};
use crate::portable_json::has_portable_structure;

/// The type of an event that has none, because CloudEvents require one.
const DEFAULT_TYPE: &str = "kimberlite.event";

/// [`crate::Event::to_cloud_event`] without a commit time. Its generated ids repeat in a stream that was
/// recreated or restored, so prefer that method.
pub fn to_cloud_event(
    data: &[u8],
    attributes: &Attributes<'_>,
    offset: u64,
    source: &str,
) -> Result<String, Error> {
    format(data, attributes, (offset, 0), source)
}

pub(crate) fn format(
    data: &[u8],
    attributes: &Attributes<'_>,
    (offset, timestamp_ns): (u64, u64),
    source: &str,
) -> Result<String, Error> {
    if source.is_empty() {
        return Err(Error::invalid("source is empty; name the stream by a URI, such as /visits"));
    }
    let place =
        if timestamp_ns == 0 { offset.to_string() } else { format!("{offset}-{timestamp_ns}") };
    let stored = attributes.metadata.unwrap_or("{}");
    let metadata = members_of(stored)
        .ok_or_else(|| Error::invalid("the event's metadata is not a JSON object"))?;
    let own_source = metadata.get("source").and_then(|own| text(own)).filter(|own| !own.is_empty());
    let id = match (attributes.event_id, &own_source) {
        (Some(id), _) => id.to_string(),
        (None, None) => place,
        // Other streams may have the same source and offset.
        (None, Some(_)) => format!("{place}@{:016x}", short_hash(source)),
    };
    let source = to_reference(own_source.as_deref().unwrap_or(source));
    let imported_bytes = stored.len() + r#","source":"""#.len() + source.len();
    let is_full = !metadata.contains_key("source") && imported_bytes as u64 > limit::METADATA_BYTES;
    let (context, other): (Members<'_>, Members<'_>) =
        metadata.into_iter().partition(|(name, value)| is_context(name, value));
    let time = |ns| DateTime::from_timestamp_nanos(ns).to_rfc3339_opts(SecondsFormat::AutoSi, true);
    let own = [
        ("specversion", Some("1.0".to_string())),
        ("id", Some(id)),
        ("source", (!context.contains_key("source")).then_some(source)),
        ("type", Some(attributes.event_type.unwrap_or(DEFAULT_TYPE).to_string())),
        ("subject", attributes.subject.map(str::to_string)),
        ("time", attributes.time_ns.map(time)),
        (
            OTHER_METADATA,
            (!other.is_empty()).then(|| object(texts(&other)).replace(['\t', '\n', '\r'], "")),
        ),
    ];
    let is_escaped = own.iter().any(|(_, text)| text.as_ref().is_some_and(|t| !is_string(t)));
    let json = |text: &str| if is_escaped { quoted(&escaped(text)) } else { quoted(text) };
    let mut own: Vec<_> =
        own.iter().filter_map(|(name, t)| Some((*name, json(t.as_ref()?)))).collect();
    for (name, is_set) in [(ESCAPED, is_escaped), (NO_SOURCE, is_full)] {
        if is_set {
            own.push((name, "true".to_string()));
        }
    }
    let data = data_member(data, &context);
    let (own, data) = (own.iter().map(borrowed), data.iter().map(borrowed));
    Ok(object(own.chain(texts(&context)).chain(data)))
}

/// A stream's source may be longer than the limit of an event id.
fn short_hash(source: &str) -> u64 {
    content_hash(source.as_bytes())[..8].iter().fold(0, |hash, byte| hash << 8 | u64::from(*byte))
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
            .filter(|text| has_portable_structure(text))
            .map(|json| json.trim_ascii().replace(['\n', '\r'], "")),
        false => text.map(quoted),
    };
    match json {
        _ if data.is_empty() => None,
        Some(json) => Some(("data", json)),
        None => Some(("data_base64", quoted(&kimberlite_proof::to_base64(data)))),
    }
}

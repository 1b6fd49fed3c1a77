//! The HTTP binding of CloudEvents. The client core maps them to events, as it does for imports.

use std::collections::BTreeMap;

use hyper::HeaderMap;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use kimberlite_client::from_cloud_event;
use kimberlite_wire::{Error, NewEvent, limit};
use percent_encoding::percent_decode;
use serde_json::Value;

use super::json::split;
use super::trace_context::{TRACEPARENT, TRACESTATE};

pub(super) const STRUCTURED: &str = "application/cloudevents+json";
pub(super) const BATCH: &str = "application/cloudevents-batch+json";

/// More members than the metadata of an event has room for.
const MAX_MEMBERS: u64 = limit::METADATA_BYTES / 4;
/// Exports have these extensions. Only the database states an event's place and writer, so they
/// are not stored.
const ORIGIN_EXTENSIONS: [&str; 6] = [
    "kimberliteposition",
    "kimberlitestream",
    "kimberliteoffset",
    "kimberlitewrittenby",
    "kimberliteactingfor",
    "kimberlitepurpose",
];

pub(super) fn structured(what: &str, json: &str) -> Result<NewEvent, Error> {
    split(what, json, '{', MAX_MEMBERS)?;
    let mut event =
        from_cloud_event(json).map_err(|e| Error::invalid(format!("{what}: {}", e.detail)))?;
    let Some(metadata) = &mut event.metadata else { return Ok(event) };
    if metadata.contains("kimberlite") {
        *metadata = without(what, metadata, &ORIGIN_EXTENSIONS)?;
    }
    // Trace context must not fail an append, and a `tracestate` means nothing without its parent.
    for name in [TRACESTATE, TRACEPARENT] {
        if metadata.len() as u64 > limit::METADATA_BYTES {
            *metadata = without(what, metadata, &[name])?;
        }
    }
    Ok(event)
}

/// Removes members from a JSON object.
fn without(what: &str, object: &str, names: &[&str]) -> Result<String, Error> {
    let mut members = split(what, object, '{', MAX_MEMBERS)?;
    members.retain(|(name, _)| !names.contains(&name.as_str()));
    let members = members.into_iter().map(|(name, json)| format!("{}:{json}", Value::from(name)));
    Ok(format!("{{{}}}", Vec::from_iter(members).join(",")))
}

pub(super) fn batch(json: &str) -> Result<Vec<NewEvent>, Error> {
    let documents = split("the batch", json, '[', limit::BATCH_EVENTS)?.into_iter().enumerate();
    documents.map(|(index, (_, json))| structured(&format!("CloudEvent {index}"), json)).collect()
}

pub(super) fn is_binary(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| name.as_str().starts_with("ce-"))
}

/// The event whose attributes are in the headers, and whose data is the body.
pub(super) fn binary(headers: &HeaderMap, data: &[u8]) -> Result<NewEvent, Error> {
    let mut members = BTreeMap::new();
    for (header, value) in headers {
        let invalid = |why| Error::invalid(format!("the header {header} {why}"));
        let (name, text) = match header.as_str().strip_prefix("ce-") {
            Some("" | "data" | "data_base64" | "datacontenttype") => {
                return Err(invalid("is not allowed; use the body and Content-Type"));
            }
            Some(TRACEPARENT | TRACESTATE) => continue,
            Some(name) => (name, decoded(value)),
            None if header == CONTENT_TYPE => ("datacontenttype", value.as_bytes().to_vec()),
            None => continue,
        };
        let text = String::from_utf8(text).map_err(|_| invalid("is not UTF-8"))?;
        // Headers have no types, but the mapping's own flags are booleans.
        let is_flag = matches!(name, "kimberliteescaped" | "kimberlitenosource") && text == "true";
        if members.insert(name, if is_flag { Value::Bool(true) } else { text.into() }).is_some() {
            return Err(invalid("is given twice"));
        }
    }
    // A `tracestate` may span several headers. Trace context that is not text is ignored.
    for name in [TRACEPARENT, TRACESTATE] {
        let values = Vec::from_iter(headers.get_all(format!("ce-{name}")).iter().map(decoded));
        let Ok(text) = String::from_utf8(values.join(&b',')) else { break };
        members.extend((!values.is_empty()).then(|| (name, text.into())));
    }
    let mut event = structured("the CloudEvent", &Value::from_iter(members).to_string())?;
    event.data = data.to_vec();
    Ok(event)
}

fn decoded(value: &HeaderValue) -> Vec<u8> {
    percent_decode(&unquoted(value.as_bytes())).collect()
}

/// The content of a header's quoted string, or any other value unchanged.
pub(super) fn unquoted(value: &[u8]) -> Vec<u8> {
    let [b'"', inner @ .., b'"'] = value else { return value.to_vec() };
    let mut is_escaped = false;
    let is_kept = |byte: &u8| {
        is_escaped = *byte == b'\\' && !is_escaped;
        !is_escaped
    };
    inner.iter().copied().filter(is_kept).collect()
}

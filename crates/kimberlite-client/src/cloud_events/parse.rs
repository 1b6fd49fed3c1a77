//! Reads CloudEvents. Errors name members, never their values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, FixedOffset};
use kimberlite_wire::{Error, NewEvent, limit};
use serde_json::value::RawValue;

use super::members::{
    BINARY, CONTENT_TYPE, ESCAPED, Members, NO_SOURCE, OTHER_METADATA, STORED_ID, has_json_data,
    is_context, members_of, object, quoted, text, texts,
};
use crate::portable_json::has_portable_structure;

/// The events of one CloudEvent in JSON, or of an array of them. INVALID_ARGUMENT names the event
/// and the member that is wrong; LIMIT_EXCEEDED for more than one append takes.
pub fn from_cloud_events(json: &str) -> Result<Vec<NewEvent>, Error> {
    let json = json.trim_start_matches('\u{feff}').trim_start();
    let documents: Result<Vec<&RawValue>, _> = match json.starts_with('[') {
        true => serde_json::from_str(json),
        false => serde_json::from_str(json).map(|only| vec![only]),
    };
    let documents = documents.map_err(|error| {
        let (line, column) = (error.line(), error.column());
        Error::invalid(format!("the CloudEvents are not JSON at line {line}, column {column}"))
    })?;
    if documents.len() as u64 > limit::BATCH_EVENTS {
        let count = documents.len() as u64;
        return Err(Error::limit("the number of CloudEvents", count, limit::BATCH_EVENTS));
    }
    let parse = |(index, document)| {
        event(document).map_err(|why| Error::invalid(format!("CloudEvent {index}: {why}")))
    };
    documents.into_iter().enumerate().map(parse).collect()
}

/// The event of one CloudEvent in JSON. The error does not say where the CloudEvent is, so that the
/// caller can.
pub fn from_cloud_event(json: &str) -> Result<NewEvent, Error> {
    let document = serde_json::from_str(json).map_err(|_| Error::invalid("it is not JSON"))?;
    event(document).map_err(Error::invalid)
}

fn event(document: &RawValue) -> Result<NewEvent, String> {
    let mut members = members_of(document.get()).ok_or("it must be a JSON object")?;
    // Only data can be null; of any other member, that means that it is absent.
    members.retain(|name, value| name == "data" || value.get() != "null");
    for required in ["specversion", "id", "source", "type"] {
        if members.get(required).and_then(|value| text(value)).is_none_or(|text| text.is_empty()) {
            return Err(format!("it needs the member {required}, a non-empty string"));
        }
    }
    if take_text(&mut members, "specversion")?.as_deref() != Some("1.0") {
        return Err("its specversion must be \"1.0\"".into());
    }
    let is_untyped = members.contains_key("data_base64") && !members.contains_key(CONTENT_TYPE);
    let mut event = NewEvent::new(take_data(&mut members)?);
    // Without a content type, such bytes would come back as JSON.
    let looks_like_json =
        is_untyped && str::from_utf8(&event.data).is_ok_and(has_portable_structure);
    let binary = looks_like_json.then(|| quoted(BINARY));
    event.time_ns = take_text(&mut members, "time")?.as_deref().map(time_ns).transpose()?;
    let mut take_flag = |name: &str| members.remove(name).is_some_and(|flag| flag.get() == "true");
    let (is_escaped, has_no_source) = (take_flag(ESCAPED), take_flag(NO_SOURCE));
    let mut take = |name: &str| match take_text(&mut members, name)? {
        Some(text) if is_escaped => serde_json::from_str(&format!("\"{text}\""))
            .map(Some)
            .map_err(|_| format!("its {name} has an invalid escape")),
        text => Ok(text),
    };
    event.event_id = take(STORED_ID)?.or(take("id")?);
    event.event_type = take("type")?;
    event.subject = take("subject")?;
    let other = take(OTHER_METADATA)?;
    let other = members_of(other.as_deref().unwrap_or("{}"))
        .ok_or_else(|| format!("its {OTHER_METADATA} must be the text of a JSON object"))?;
    // Only a source that was made up for the event may give way.
    let is_made_up =
        has_no_source || other.get("source").is_some_and(|own| !is_context("source", own));
    members.retain(|name, _| !(is_made_up && name == "source"));
    if other.keys().any(|name| members.contains_key(name)) {
        return Err(format!("its {OTHER_METADATA} repeats one of its members"));
    }
    let binary = binary.as_deref().map(|json| (CONTENT_TYPE, json));
    Ok(event.metadata(object(binary.into_iter().chain(texts(&members)).chain(texts(&other)))))
}

fn take_text(members: &mut Members<'_>, name: &str) -> Result<Option<String>, String> {
    let as_text = |value| text(value).ok_or_else(|| format!("its {name} must be a string"));
    members.remove(name).map(as_text).transpose()
}

fn take_data(members: &mut Members<'_>) -> Result<Vec<u8>, String> {
    match (members.remove("data"), take_text(members, "data_base64")?) {
        (Some(data), Some(_)) if data.get() != "null" => {
            Err("it has both data and data_base64".into())
        }
        (_, Some(encoded)) => {
            STANDARD.decode(encoded).map_err(|_| "its data_base64 is not Base64".into())
        }
        (Some(data), None) if has_json_data(members) => Ok(data.get().into()),
        (Some(data), None) if data.get() != "null" => text(data)
            .map(String::into_bytes)
            .ok_or_else(|| "its data must be a string, as its datacontenttype is not JSON".into()),
        (_, None) => Ok(Vec::new()),
    }
}

/// Parses a time in RFC 3339.
pub(crate) fn parse_time(text: &str) -> Option<DateTime<FixedOffset>> {
    // PostgreSQL writes the offset +01, and strftime +0100.
    let mut text = text.to_string();
    match text.as_bytes() {
        [.., b'+' | b'-', _, _] => text.push_str(":00"),
        [.., b'+' | b'-', _, _, b'0'..=b'9', _] => text.insert(text.len() - 2, ':'),
        _ => {}
    }
    DateTime::parse_from_rfc3339(&text).ok()
}

fn time_ns(text: &str) -> Result<i64, String> {
    let time = parse_time(text)
        .ok_or("its time must exist and have an offset, like 2026-03-01T12:00:00Z (RFC 3339)")?;
    time.timestamp_nanos_opt().ok_or_else(|| "its time must be in the years 1678 to 2261".into())
}

//! Names the values that a driver returns, and derives the result fields that steps refer to.

use serde_json::{Map, Value as Json, json};

use super::check::Names;
use super::language::{FAILURE, Shape};
use super::values::{abbreviated, elements};

/// A step's result fields by name.
pub type Fields = Map<String, Json>;

/// The lists into which the contents of events are split.
const CONTENTS: [&str; 6] = ["events", "types", "subjects", "event_ids", "times", "metadata"];

/// The lists into which stored events are split.
const STORED: [&str; 8] = [
    "contents",
    "offsets",
    "timestamps",
    "streams",
    "positions",
    "written_by",
    "acting_for",
    "purposes",
];

/// The fields of an aggregate's snapshot.
const SNAPSHOT: [&str; 8] = [
    "total",
    "resume_offset",
    "position",
    "event_count",
    "last_offset",
    "last_timestamp_ns",
    "version",
    "whole",
];

/// Whether a field needs more than the number of events.
pub fn needs_events(field: &str) -> bool {
    CONTENTS.contains(&field) || STORED.contains(&field)
}

/// Returns the fields of an SDK's error.
pub fn failure(values: Vec<Json>) -> Result<Fields, String> {
    named(&Vec::from_iter(FAILURE.iter().map(|(name, _)| *name)), values)
}

/// Returns the fields of a call that succeeded.
pub fn success(
    shape: &Shape,
    args: &Json,
    values: Vec<Json>,
    names: &Names,
) -> Result<Fields, String> {
    let layout = match shape.name {
        "read" | "read_filtered" => vec!["stored", "resume_offset", "stream_end_offset"],
        "read_all" => vec!["stored"],
        "next" => vec!["stored", "state"],
        "take" => vec!["stored", "transaction_ends", "state"],
        "from_cloud_events" => vec!["contents"],
        "aggregate" => vec!["snapshot", "decided_on", "commit_position", "repeated"],
        "consume" => vec!["offsets", "removed_ranges", "batches", "identities"],
        "query" => vec!["values", "columns", "position", "first_times"],
        _ => shape.results.iter().map(|key| key.0).filter(|name| *name != "first_line").collect(),
    };
    let mut fields = named(&layout, values)?;
    if let Some(events) = fields.remove("stored") {
        let count = list(&events)?.len();
        if shape.name == "take" && args["wanted"].as_u64().is_some_and(|n| n > count as u64) {
            return failure(vec![
                json!("CLOSED"),
                json!("the loop ended"),
                json!(false),
                json!(0),
                json!(0),
            ]);
        }
        fields.insert("count".into(), count.into());
        if args["count_only"] != true {
            fields.extend(columns(&STORED, &events)?);
        }
    }
    if let Some(contents) = fields.remove("contents") {
        let count = list(&contents)?.len();
        fields.insert("count".into(), count.into());
        fields.entry("offsets").or_insert_with(|| (0..count).collect());
        fields.extend(columns(&CONTENTS, &contents)?);
    }
    if let Some(snapshot) = fields.get("snapshot") {
        fields.extend(named(&SNAPSHOT, list(snapshot)?.clone())?);
    }
    if let Some(ranges) = fields.remove("removed_ranges") {
        let ranges: Vec<(u64, u64)> = serde_json::from_value(ranges).map_err(|e| e.to_string())?;
        fields
            .insert("removed_offsets".into(), ranges.into_iter().flat_map(|(a, b)| a..b).collect());
    }
    for name in ["lines", "identities"] {
        if let Some(Json::Array(texts)) = fields.get_mut(name) {
            texts.iter_mut().for_each(mask_commit_times);
        }
    }
    for identity in fields.get_mut("identities").and_then(Json::as_array_mut).into_iter().flatten()
    {
        let parts = identity.as_str().and_then(|text| text.split_once('-'));
        if let Some((_, rest)) = parts.filter(|(id, _)| id.parse::<u64>().is_ok_and(|id| id > 0)) {
            *identity = format!("STREAM-{rest}").into();
        }
    }
    if let Some(times) = fields.remove("first_times") {
        fields.insert("rows".into(), list(&fields["values"])?.len().into());
        fields.insert("times".into(), elements(&times).map(|time| json!([time])).collect());
    }
    if let Some(Json::String(text)) = fields.get("value") {
        fields.insert("first_line".into(), text.lines().next().into());
    }
    for (field, names) in [("data_class", &names.data_classes), ("state", &names.states)] {
        if let Some(number) = fields.get(field).and_then(Json::as_u64) {
            fields.insert(field.into(), names.get(number as usize).cloned().into());
        }
    }
    Ok(fields)
}

/// Replaces the commit time after a hyphen in a generated id, which differs in every run.
fn mask_commit_times(text: &mut Json) {
    let mask = |part: &str| match part.bytes().take_while(u8::is_ascii_digit).count() {
        19 => format!("TIME{}", &part[19..]),
        _ => part.to_string(),
    };
    *text = text.as_str().map(|text| Vec::from_iter(text.split('-').map(mask)).join("-")).into();
}

pub fn named(names: &[&str], values: Vec<Json>) -> Result<Fields, String> {
    if names.len() != values.len() {
        let values = abbreviated(&Json::from(values));
        return Err(format!("the driver returned {values} for the fields {names:?}"));
    }
    Ok(names.iter().map(|name| name.to_string()).zip(values).collect())
}

pub fn list(value: &Json) -> Result<&Vec<Json>, String> {
    value.as_array().ok_or_else(|| format!("the driver returned {} for a list", abbreviated(value)))
}

/// Splits records into a list for each of their fields.
fn columns(names: &[&str], records: &Json) -> Result<Fields, String> {
    let records = list(records)?.iter().map(|record| named(names, list(record)?.clone()));
    let records = records.collect::<Result<Vec<_>, _>>()?;
    let column = |name: &str| records.iter().map(|record| record[name].clone()).collect();
    Ok(names.iter().map(|name| (name.to_string(), column(name))).collect())
}

//! Converts a step's arguments to a driver's call: fills in defaults, and turns parallel lists into
//! records. test-fixtures/README.md lists the calls.

use std::ops::Range;

use serde_json::{Value as Json, json};

use super::values::elements;

/// Each attribute's list in a step, and its key in an event.
const ATTRIBUTES: [(&str, &str); 5] = [
    ("types", "type"),
    ("subjects", "subject"),
    ("event_ids", "event_id"),
    ("times", "time_ns"),
    ("metadata", "metadata"),
];

/// Completes the arguments, and returns the name of the call.
pub fn normalize<'a>(operation: &'a str, args: &mut Json) -> Result<&'a str, String> {
    let (call, defaults) = match operation {
        "create_stream" => (operation, json!({ "exact_name": false })),
        "append" | "append_with_key" => {
            args["events"] = events(args, 0..usize::MAX);
            ("append", json!({ "conditions": conditions(args)? }))
        }
        "transact" => {
            let lists = [("unchanged_streams", "stream"), ("unchanged_offsets", "offset")];
            let (appends, unchanged) = (appends(args)?, records(args, &lists, 2)?);
            let conditions = conditions(args)?;
            (
                operation,
                json!({ "appends": appends, "unchanged": unchanged, "conditions": conditions }),
            )
        }
        "read" | "read_filtered" | "read_all" => {
            let defaults = json!({
                "from_offset": 0,
                "max_events": args["page_events"].as_u64().unwrap_or(1000),
                "max_bytes": 0,
                "min_position": 0,
                "filter": filter(args, operation == "read_filtered"),
            });
            (if operation == "read_all" { operation } else { "read" }, defaults)
        }
        "subscribe" => (operation, json!({ "from_offset": 0, "filter": filter(args, false) })),
        "follow" | "reader" => {
            let filter = filter(args, true);
            (
                operation,
                json!({ "from_position": 0, "from_stream": 0, "from_offset": 0, "filter": filter }),
            )
        }
        "next" => ("next_page", json!({ "wanted": 1, "timeout_ms": 10_000 })),
        "take" => (operation, json!({ "wanted": 1 })),
        "consume" => {
            let defaults = json!({
                "filter": filter(args, true),
                "wanted": 1,
                "fail_offsets": [],
                "removals": false,
                "partitions": 0,
                "max_attempts": 0,
                "backoff_ms": 0,
                "max_backoff_ms": 0,
                "handler_timeout_ms": 0,
                "batch_size": 0,
                "unordered_streams": false,
                "accept_gap": false,
                "signal": "",
            });
            (operation, defaults)
        }
        "aggregate" => {
            if let Some(total) = args.get("false_total").cloned() {
                let saved = args["snapshot"].get_mut(0).ok_or("false_total needs a snapshot")?;
                *saved = total;
            }
            (operation, json!({ "skip_removed": false, "max_attempts": 100, "during_decide": [] }))
        }
        "query" => (operation, json!({ "params": [], "times": [], "min_position": 0 })),
        "close" if args["subscription"].is_null() => ("close_client", json!({})),
        "close" => ("close_subscription", json!({})),
        _ => (operation, json!({})),
    };
    for (key, default) in defaults.as_object().into_iter().flatten() {
        if args[key].is_null() {
            args[key] = default.clone();
        }
    }
    remove_nulls(args);
    rename_stream(args);
    for list in ["appends", "unchanged", "conditions"] {
        args.get_mut(list)
            .and_then(Json::as_array_mut)
            .into_iter()
            .flatten()
            .for_each(rename_stream);
    }
    Ok(call)
}

/// Replaces `stream: {name: NAME}` with `stream_name: NAME`.
fn rename_stream(record: &mut Json) {
    if let Some(name) = record["stream"].get("name").cloned()
        && let Some(fields) = record.as_object_mut()
    {
        fields.remove("stream");
        fields.insert("stream_name".into(), name);
    }
}

/// An argument without a value is absent, at any depth.
fn remove_nulls(value: &mut Json) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(remove_nulls),
        Json::Object(map) => {
            map.retain(|_, value| !value.is_null());
            map.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

fn filter(args: &Json, is_required: bool) -> Json {
    let (types, subjects) = (&args["with_types"], &args["with_subjects"]);
    if !is_required && types.is_null() && subjects.is_null() {
        return Json::Null;
    }
    json!({
        "types": types,
        "subjects": subjects,
        "data_classes": args["data_classes"],
        "prefix": args["prefix"],
    })
}

/// Returns a range of the step's events. Copies without attributes remain one record.
fn events(args: &Json, range: Range<usize>) -> Json {
    let lengths = ATTRIBUTES.iter().map(|(list, _)| elements(&args[list]).count());
    let with_attributes = lengths.max().unwrap_or(0);
    let all: Vec<_> =
        elements(&args["events"]).enumerate().take(range.end).skip(range.start).collect();
    let runs = all.chunk_by(|(index, a), (_, b)| *index >= with_attributes && std::ptr::eq(*a, *b));
    runs.map(|run| {
        let (index, data) = run[0];
        let data = json!({ "hex": data["hex"], "times": data["times"].as_u64().unwrap_or(1) });
        let mut event = json!({ "data": data, "copies": run.len() });
        for (list, key) in ATTRIBUTES {
            event[key] = args[list][index].clone();
        }
        event
    })
    .collect()
}

fn appends(args: &Json) -> Result<Vec<Json>, String> {
    let lists = [("streams", "stream"), ("counts", "events"), ("offsets", "expected_offset")];
    let mut appends = records(args, &lists, 2)?;
    let mut start = 0;
    for append in &mut appends {
        let end = start + append["events"].as_u64().ok_or("a count is negative")? as usize;
        append["events"] = events(args, start..end);
        start = end;
    }
    if start != elements(&args["events"]).count() {
        return Err("the sum of counts must be the number of events".into());
    }
    Ok(appends)
}

fn conditions(args: &Json) -> Result<Vec<Json>, String> {
    let lists = [
        ("condition_subjects", "subject"),
        ("condition_offsets", "offset"),
        ("condition_streams", "stream"),
    ];
    records(args, &lists, 2)
}

/// Zips lists into records. Only the lists after the first `required` ones may be shorter.
fn records(args: &Json, lists: &[(&str, &str)], required: usize) -> Result<Vec<Json>, String> {
    let length = |list: &str| elements(&args[list]).count();
    let count = lists.iter().map(|(list, _)| length(list)).max().unwrap_or(0);
    if let Some((list, _)) = lists[..required].iter().find(|(list, _)| length(list) < count) {
        return Err(format!("{list} needs {count} elements"));
    }
    let record =
        |index| lists.iter().map(|(list, key)| (*key, args[list][index].clone())).collect();
    Ok((0..count).map(|index: usize| record(index)).collect())
}

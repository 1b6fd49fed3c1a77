//! Converts values of the scenario file: integers, floats and bytes have one JSON form each.

use std::collections::HashMap;

use data_encoding::HEXLOWER;
use kimberlite_client::{Value, ValueRef};
use serde_json::{Map, Value as Json, json};

/// Larger integers are written as `{"int": "…"}`.
const SAFE_INTEGER: i128 = 1 << 53;

/// Fails on an unknown key.
pub fn check_keys(map: &Map<String, Json>, known: &[&str]) -> Result<(), String> {
    match map.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(format!("unknown key {key:?}; known are {}", known.join(", "))),
        None => Ok(()),
    }
}

/// The JSON form of an integer.
pub fn integer(n: impl Into<i128>) -> Json {
    let n = n.into();
    match i64::try_from(n) {
        Ok(small) if n.abs() <= SAFE_INTEGER => small.into(),
        _ => json!({ "int": n.to_string() }),
    }
}

/// The integer that a value holds, if it is one.
pub fn as_integer(value: &Json) -> Option<i128> {
    match value {
        Json::Number(n) => n.as_i64().map(i128::from),
        Json::Object(map) if map.len() == 1 => map.get("int")?.as_str()?.parse().ok(),
        _ => None,
    }
}

/// The JSON form of bytes.
pub fn hex(bytes: &[u8]) -> Json {
    Map::from_iter([("hex".into(), HEXLOWER.encode(bytes).into())]).into()
}

/// The bytes that a value holds.
pub fn bytes(value: &Json) -> Result<Vec<u8>, String> {
    let digits = value["hex"].as_str().ok_or_else(|| format!("{value} is not bytes"))?;
    value.as_object().map_or(Ok(()), |map| check_keys(map, &["hex", "times"]))?;
    let unit = HEXLOWER.decode(digits.as_bytes()).map_err(|e| format!("hex: {e}"))?;
    let times = value["times"].as_u64().map_or(1, |n| usize::try_from(n).unwrap_or(0));
    Ok(unit.repeat(times))
}

/// Replaces references to saved values and writes out repeated bytes.
pub fn resolve(value: &Json, saved: &HashMap<String, Json>) -> Result<Json, String> {
    match value {
        Json::String(text) if text.starts_with('$') => reference(text, saved),
        Json::Array(items) => {
            items.iter().map(|item| resolve(item, saved)).collect::<Result<_, _>>().map(Json::Array)
        }
        Json::Object(map) if map.contains_key("times") => Ok(hex(&bytes(value)?)),
        other => Ok(other.clone()),
    }
}

/// Resolves `$name`, `$name+1` or `$name-1`.
fn reference(text: &str, saved: &HashMap<String, Json>) -> Result<Json, String> {
    let body = &text[1..];
    let end = body.find(['+', '-']).unwrap_or(body.len());
    let (name, change) = body.split_at(end);
    let value = saved.get(name).ok_or_else(|| format!("nothing was saved as {name}"))?;
    if change.is_empty() {
        return Ok(value.clone());
    }
    let change: i128 = change.parse().map_err(|e| format!("{text}: {e}"))?;
    let number = as_integer(value).ok_or_else(|| format!("{name} is not a number"))?;
    Ok(integer(number + change))
}

/// Converts a SQL parameter.
pub fn parameter(value: &Json) -> Result<Value, String> {
    if let Some(n) = as_integer(value) {
        return i64::try_from(n).map(Value::Int64).map_err(|e| format!("{n}: {e}"));
    }
    match value {
        Json::Null => Ok(Value::Null),
        Json::Bool(b) => Ok(Value::Bool(*b)),
        Json::String(text) => Ok(Value::String(text.clone())),
        Json::Object(map) if map.contains_key("float") => {
            check_keys(map, &["float"])?;
            let float = value["float"].as_f64();
            float.map(Value::Float64).ok_or_else(|| format!("{value} is not a float"))
        }
        _ => bytes(value).map(Value::Bytes),
    }
}

/// Converts a cell of a result.
pub fn cell(value: ValueRef<'_>) -> Json {
    match value {
        ValueRef::Null => Json::Null,
        ValueRef::Int64(n) => integer(n),
        ValueRef::Float64(float) => json!({ "float": float }),
        ValueRef::String(text) => text.into(),
        ValueRef::Bytes(bytes) => hex(bytes),
        ValueRef::Bool(b) => b.into(),
    }
}

/// Whether two values are equal; floats are compared by value, so that 2 equals 2.0.
pub fn same(expected: &Json, actual: &Json) -> bool {
    match (expected, actual) {
        (Json::Array(a), Json::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
        }
        (Json::Object(a), Json::Object(b)) if a.contains_key("float") => {
            let float = |map: &Map<String, Json>| map.get("float")?.as_f64();
            float(a).is_some() && float(a) == float(b)
        }
        _ => expected == actual,
    }
}

/// A value, shortened for a message.
pub fn abbreviated(value: &Json) -> String {
    let text = value.to_string();
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}… ({} bytes)", &text[..end], text.len()),
        None => text,
    }
}

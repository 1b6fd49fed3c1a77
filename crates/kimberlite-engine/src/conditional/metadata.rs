//! Compares the metadata of a retry with what is stored. The stored bytes are never normalized, so
//! this also works for events of earlier versions.

use std::fmt;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Each attempt has its own trace.
const TRACE_CONTEXT: [&str; 2] = ["traceparent", "tracestate"];
/// Every level parses its values again, so deeper ones are compared as text.
const MAX_DEPTH: usize = 16;

type Members<'a> = Vec<(String, &'a RawValue)>;

/// Ignores key order, whitespace, escapes and trace context. Absent metadata equals `{}`.
pub(super) fn is_equal_metadata(stored: &[u8], sent: &[u8]) -> bool {
    stored == sent
        || without_trace_context(stored)
            .zip(without_trace_context(sent))
            .is_some_and(|(stored, sent)| are_equal_members(&stored, &sent, 1))
}

fn without_trace_context(metadata: &[u8]) -> Option<Members<'_>> {
    let text = if metadata.is_empty() { "{}" } else { std::str::from_utf8(metadata).ok()? };
    let mut members = sorted_members(text)?;
    members.retain(|(key, _)| !TRACE_CONTEXT.contains(&key.as_str()));
    Some(members)
}

fn are_equal_members(a: &Members<'_>, b: &Members<'_>, depth: usize) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && is_equal(a.1, b.1, depth))
}

/// Numbers are compared as text, because different ones can round to the same `f64`.
fn is_equal(a: &RawValue, b: &RawValue, depth: usize) -> bool {
    let (a, b) = (a.get(), b.get());
    if a == b || depth == MAX_DEPTH {
        return a == b;
    }
    match a.as_bytes().first() {
        Some(b'{') => sorted_members(a)
            .zip(sorted_members(b))
            .is_some_and(|(a, b)| are_equal_members(&a, &b, depth + 1)),
        Some(b'[') => match [a, b].map(serde_json::from_str::<Vec<&RawValue>>) {
            [Ok(a), Ok(b)] if a.len() == b.len() => {
                a.iter().zip(b).all(|(a, b)| is_equal(a, b, depth + 1))
            }
            _ => false,
        },
        _ => matches!([a, b].map(serde_json::from_str::<String>), [Ok(a), Ok(b)] if a == b),
    }
}

/// Duplicate keys keep their order, because parsers disagree on which one counts.
fn sorted_members(object: &str) -> Option<Members<'_>> {
    serde_json::Deserializer::from_str(object).deserialize_map(MemberVisitor).ok()
}

struct MemberVisitor;

impl<'a> Visitor<'a> for MemberVisitor {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Members<'a>, A::Error> {
        let mut members: Members<'a> = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        members.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the spelling and the trace context may differ.
    #[test]
    fn compares_values() {
        let nested = |inner| format!("{{\"a\":{}{inner}{}}}", "[".repeat(999), "]".repeat(999));
        for (a, b, expected) in [
            (r#"{"a":1,"b":[{"c":2,"d":3}]}"#, r#" {"b": [ {"d":3, "c":2} ], "a": 1 }"#, true),
            (r#"{"é":"<"}"#, r#"{"\u00e9":"\u003c"}"#, true),
            ("", r#"{"traceparent":"1","tracestate":"2"}"#, true),
            (r#"{"a":1,"traceparent":"1"}"#, r#"{"traceparent":"2","a":1}"#, true),
            (r#"{"a":{"traceparent":"1"}}"#, r#"{"a":{"traceparent":"2"}}"#, false),
            ("", r#"{"a":null}"#, false),
            (r#"{"a":1}"#, r#"{"b":1}"#, false),
            (r#"{"a":1}"#, r#"{"a":"1"}"#, false),
            (r#"{"a":[]}"#, r#"{"a":{}}"#, false),
            (r#"{"a":[1,2]}"#, r#"{"a":[2,1]}"#, false),
            (r#"{"a":[1,2]}"#, r#"{"a":[1]}"#, false),
            (r#"{"a":0.10000000000000000001}"#, r#"{"a":0.1}"#, false),
            (r#"{"a":1,"a":2}"#, r#"{"a":2,"a":1}"#, false),
            (r#"{"a":1,"a":2}"#, r#"{"a":2}"#, false),
            (r#"{"a":"\ud800"}"#, r#"{"a":"\ud801"}"#, false),
            (nested(1).as_str(), nested(2).as_str(), false),
        ] {
            assert_eq!(is_equal_metadata(a.as_bytes(), b.as_bytes()), expected, "{a} {b}");
            assert_eq!(is_equal_metadata(b.as_bytes(), a.as_bytes()), expected, "{b} {a}");
        }
    }
}

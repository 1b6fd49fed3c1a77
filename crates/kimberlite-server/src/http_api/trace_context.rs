//! Reads W3C Trace Context, which must never make a request fail.

use hyper::HeaderMap;

pub(super) const TRACEPARENT: &str = "traceparent";
pub(super) const TRACESTATE: &str = "tracestate";

/// The flags that the specification defines: sampled and random.
const KNOWN_FLAGS: u8 = 0b11;

/// The request's `traceparent` in version 00. An invalid or repeated header is ignored.
pub(super) fn traceparent(headers: &HeaderMap) -> Option<String> {
    let mut values = headers.get_all(TRACEPARENT).iter();
    let mut parts = values.next().filter(|_| values.next().is_none())?.to_str().ok()?.split('-');
    let is_hex = |text: &str| text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let mut next = |digits| parts.next().filter(|text| text.len() == digits && is_hex(text));
    let (version, trace_id, parent_id, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
    let has_zero_id = [trace_id, parent_id].iter().any(|id| id.bytes().all(|byte| byte == b'0'));
    // Only later versions may add fields.
    if has_zero_id || version == "ff" || version == "00" && parts.next().is_some() {
        return None;
    }
    let flags = u8::from_str_radix(flags, 16).ok()?;
    let flags = if version == "00" { flags } else { flags & KNOWN_FLAGS };
    Some(format!("00-{trace_id}-{parent_id}-{flags:02x}"))
}

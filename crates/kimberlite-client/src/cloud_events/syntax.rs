//! The strings, URIs and media types that CloudEvents allow. A URI library would not fit into the
//! WebAssembly module's size limit.

use std::fmt::Write;

const UNRESERVED: &[u8] = b"-._~";
const DELIMITERS: &[u8] = b":/?#@!$&'()*+,;=";

/// Control characters and Unicode's noncharacters are not allowed in a string attribute.
fn is_allowed(c: char) -> bool {
    !matches!(c as u32, 0..0x20 | 0x7f..0xa0 | 0xfdd0..0xfdf0) && c as u32 & 0xfffe != 0xfffe
}

/// Whether a string can be the value of an attribute.
pub(super) fn is_string(text: &str) -> bool {
    text.chars().all(is_allowed)
}

/// The content of a JSON string for `text` that has only allowed characters.
pub(super) fn escaped(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        if is_allowed(c) && c != '"' && c != '\\' {
            out.push(c);
            continue;
        }
        for unit in c.encode_utf16(&mut [0; 2]) {
            let _ = write!(out, "\\u{:04x}", u32::from(*unit));
        }
    }
    out
}

/// Splits before the first of `delimiters`, or at the end.
fn until<'a>(text: &'a [u8], delimiters: &[u8]) -> (&'a [u8], &'a [u8]) {
    text.split_at(text.iter().position(|byte| delimiters.contains(byte)).unwrap_or(text.len()))
}

/// Whether there are only ASCII letters, digits and `others`.
fn consists_of(text: &[u8], others: &[u8]) -> bool {
    text.iter().all(|byte| byte.is_ascii_alphanumeric() || others.contains(byte))
}

/// Whether this is a URI with a scheme.
pub(super) fn is_uri(text: &str) -> bool {
    text.is_ascii() && is_reference(text) && until(text.as_bytes(), b":/?#").1.starts_with(b":")
}

/// Whether this is a non-empty URI reference (RFC 3986). Characters beyond ASCII pass (RFC 3987),
/// so that a stored source with such characters is exported unchanged.
pub(super) fn is_reference(text: &str) -> bool {
    let bytes = text.as_bytes();
    let is_valid = |(at, byte): (usize, &u8)| match byte {
        b'%' => bytes.get(at + 1..at + 3).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit)),
        _ => !b" \"<>\\^`{|}".contains(byte),
    };
    let rest = match until(bytes, b":/?#") {
        (scheme @ [b'a'..=b'z' | b'A'..=b'Z', ..], [b':', rest @ ..])
            if consists_of(scheme, b"+-.") =>
        {
            rest
        }
        (_, [b':', ..]) | ([], []) => return false,
        _ => bytes,
    };
    let (authority, path) = match rest {
        [b'/', b'/', rest @ ..] => until(rest, b"/?#"),
        _ => rest.split_at(0),
    };
    is_string(text)
        && bytes.iter().enumerate().all(is_valid)
        && is_authority(authority)
        && until(path, b"[]").1.is_empty()
        && path.iter().filter(|byte| **byte == b'#').count() <= 1
}

fn is_authority(authority: &[u8]) -> bool {
    let host = until(authority, b"@[]").1.strip_prefix(b"@").unwrap_or(authority);
    let is_address = |text: &[u8]| {
        text.contains(&b':') && text.iter().all(|b| b.is_ascii_hexdigit() || b":.".contains(b))
    };
    let port = match until(host, b"]") {
        ([b'[', address @ ..], [_, port @ ..]) if is_address(address) => port,
        _ => until(host, b":@[]").1,
    };
    port.split_first().is_none_or(|(b, digits)| *b == b':' && digits.iter().all(u8::is_ascii_digit))
}

/// Percent-encodes a non-empty string as far as necessary to make it a URI reference.
pub(super) fn to_reference(text: &str) -> String {
    let mut uri = text.to_string();
    for kept in [DELIMITERS, b"/"] {
        if uri.is_ascii() && is_reference(&uri) {
            break;
        }
        uri.clear();
        for byte in text.bytes() {
            match consists_of(&[byte], UNRESERVED) || kept.contains(&byte) {
                true => uri.push(char::from(byte)),
                false => _ = write!(uri, "%{byte:02X}"),
            }
        }
    }
    uri
}

/// Whether this is `type/subtype`, followed by any number of `; name=value` (RFC 2045).
pub(super) fn is_media_type(text: &str) -> bool {
    let is_token = |text: &[u8]| !text.is_empty() && consists_of(text, b"!#$%&'*+-.^_`|~");
    let (name, mut rest) = until(text.as_bytes(), b"; ");
    while let [b';', parameter @ ..] = rest.trim_ascii_start() {
        let (name, [_, value @ ..]) = until(parameter.trim_ascii_start(), b"=") else {
            return false;
        };
        let quoted = value.strip_prefix(b"\"").map(|inner| until(inner, b"\""));
        rest = match (quoted, until(value, b"; ")) {
            _ if !is_token(name) => return false,
            (Some((_, [_, rest @ ..])), _) => rest,
            (None, (value, rest)) if is_token(value) => rest,
            _ => return false,
        };
    }
    let has_subtype = matches!(until(name, b"/"), (a, [_, b @ ..]) if is_token(a) && is_token(b));
    has_subtype && rest.is_empty() && is_string(text)
}

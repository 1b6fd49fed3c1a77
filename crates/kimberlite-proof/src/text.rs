//! The text conventions that the C2SP formats share.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kimberlite_wire::sha256::{Hash, Sha256};
use kimberlite_wire::{Error, ErrorCode};

pub(crate) fn invalid(detail: impl Into<String>) -> Error {
    Error::new(ErrorCode::ProofInvalid, detail)
}

pub(crate) fn digest(parts: &[&[u8]]) -> Hash {
    let mut hash = Sha256::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finish()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[doc(hidden)]
pub fn to_base64(bytes: &[u8]) -> String {
    // The message for an impossible failure in `Engine::encode` would enlarge the browser package.
    let mut encoded = vec![0; bytes.len().div_ceil(3) * 4];
    let written = STANDARD.encode_slice(bytes, &mut encoded);
    debug_assert!(written.is_ok_and(|len| len == encoded.len()));
    String::from_utf8(encoded).unwrap_or_default()
}

/// Accepts only the canonical encoding.
pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

pub(crate) fn parse_hash(text: &str) -> Option<Hash> {
    from_base64(text)?.try_into().ok()
}

pub(crate) fn hash_lines(hashes: &[Hash]) -> String {
    hashes.iter().map(|hash| to_base64(hash) + "\n").collect()
}

/// Accepts no sign and no leading zeroes.
pub(crate) fn parse_decimal(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number: &u64| number.to_string() == text)
}

/// Undoes what editors and shells do to a file: a byte order mark, CRLF, and whitespace added to or
/// removed from its ends. Signatures are checked against the result, so this weakens nothing.
pub(crate) fn normalize(what: &str, text: &str, max_bytes: usize) -> Result<String, Error> {
    if text.len() > max_bytes {
        let length = text.len();
        return Err(invalid(format!("the {what} has {length} bytes; the limit is {max_bytes}")));
    }
    if text.contains('\0') {
        return Err(invalid(format!("the {what} is binary or UTF-16; save it as UTF-8 text")));
    }
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).trim_ascii();
    if text.is_empty() {
        return Err(invalid(format!("the {what} is empty")));
    }
    Ok(text.lines().flat_map(|line| [line, "\n"]).collect())
}

/// The lines of a key list, without blank lines and comments.
pub(crate) fn key_lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim_ascii());
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

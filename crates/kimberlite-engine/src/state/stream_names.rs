//! Which names streams may have.

pub(crate) use kimberlite_sql::{AUDIT_STREAM, is_audit};
use kimberlite_wire::{Error, limit};

/// The name of a tenant's ledger, which only the engine writes.
pub(crate) const LEDGER_STREAM: &str = "_ledger";
/// The name of the stream with the subjects of open erasure requests, which no client can read.
pub(crate) const REQUESTS_STREAM: &str = kimberlite_proof::REQUESTS_STREAM;

const RESERVED_PREFIXES: [&str; 3] = ["_", "sqlite_", "pragma_"];
/// SQL has table-valued functions with these names, which would hide streams of the same name.
const TABLE_FUNCTIONS: [&str; 4] = ["json_each", "json_tree", "jsonb_each", "jsonb_tree"];

/// Folds the ASCII letters of a name to lower case, as SQL does. No two streams of a tenant have
/// the same folded name.
pub(crate) fn fold(name: &str) -> String {
    name.to_ascii_lowercase()
}

/// Whether only the engine writes the stream with this name.
#[inline]
pub(crate) fn is_internal(name: &str) -> bool {
    name.starts_with('_')
}

/// Whether a client may create a stream with this name. INVALID_ARGUMENT or LIMIT_EXCEEDED if not.
pub(crate) fn check(name: &str) -> Result<(), Error> {
    if name.is_empty() {
        let bound = limit::STREAM_NAME_BYTES;
        let detail = format!("name is empty; a stream's name has 1 to {bound} bytes");
        return Err(Error::invalid(detail));
    }
    if name.len() as u64 > limit::STREAM_NAME_BYTES {
        let bound = limit::STREAM_NAME_BYTES;
        return Err(Error::limit("the length of name in bytes", name.len() as u64, bound));
    }
    if let Some((at, _)) = name.char_indices().find(|(_, character)| character.is_control()) {
        let detail = format!("name has a control character at byte {at}; remove it");
        return Err(Error::invalid(detail));
    }
    let folded = fold(name);
    if TABLE_FUNCTIONS.contains(&&*folded) {
        let detail =
            format!("name is {name:?}, which is reserved for an SQL function; use another");
        return Err(Error::invalid(detail));
    }
    match RESERVED_PREFIXES.iter().find(|prefix| folded.starts_with(*prefix)) {
        Some(prefix) => {
            let detail = format!("name starts with {prefix:?}, which is reserved; use another");
            Err(Error::invalid(detail))
        }
        None => Ok(()),
    }
}

/// Validates the argument `streams`: a stream's name, or a prefix followed by `*`.
pub(crate) fn check_pattern(streams: &str) -> Result<(), Error> {
    let named = |error: Error| error.with_context("streams");
    if streams == "*" { Ok(()) } else { check(streams).map_err(named) }
}

/// Whether a name, or a prefix followed by `*`, includes a stream. It never includes internal ones.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let has_prefix = |prefix: &str| {
        let start = name.as_bytes().get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
    };
    !is_internal(name)
        && pattern.strip_suffix('*').map_or_else(|| pattern.eq_ignore_ascii_case(name), has_prefix)
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::ErrorCode;

    use super::*;

    /// Length, control characters and reserved names are checked, whatever their case.
    #[test]
    fn names_are_checked() {
        let long = "x".repeat(255);
        for good in
            ["a", "Events", "patients.vitals", "größe", "with space", "a_", "json_eaches", &long]
        {
            check(good).unwrap_or_else(|e| panic!("{good:?}: {e}"));
        }
        let bad = ["", "_a", "_", "sqlite_x", "SQLite_x", "PRAGMA_x", "a\nb", "a\u{7f}", "\u{85}"];
        for bad in bad {
            assert_eq!(check(bad).unwrap_err().code, ErrorCode::InvalidArgument, "{bad:?}");
        }
        for function in ["json_each", "JSON_Each", "json_tree", "jsonb_each", "JSONB_TREE"] {
            let error = check(function).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidArgument, "{function}");
            assert!(error.detail.contains("reserved"), "{error}");
        }
        let long = check(&"x".repeat(256)).unwrap_err();
        assert_eq!((long.code, long.value), (ErrorCode::LimitExceeded, 255));
    }

    /// Only ASCII letters are folded, as in SQL.
    #[test]
    fn folding_is_ascii() {
        assert_eq!(fold("VitalsÄ"), "vitalsÄ");
    }
}

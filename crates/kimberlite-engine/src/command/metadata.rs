//! The members of an event's metadata that a command writes.

use std::collections::BTreeMap;

use kimberlite_wire::Error;
use memchr::memmem;
use serde::Deserialize;
use serde_json::value::RawValue;

pub(super) const SEQUENCE_FIELD: &str = "subjectsequence";
pub(super) const CHECK_FIELD: &str = "subjectcheck";
pub(super) const DIGEST_FIELD: &str = "commanddigest";
const FIELDS: [&str; 3] = [SEQUENCE_FIELD, CHECK_FIELD, DIGEST_FIELD];

/// Those members in stored metadata. Programs copy metadata, so they may belong to another event.
#[derive(Default, Deserialize)]
pub(super) struct CommandMembers<'a> {
    pub(super) subjectsequence: Option<u64>,
    pub(super) subjectcheck: Option<u32>,
    #[serde(borrow)]
    pub(super) commanddigest: Option<&'a str>,
}

impl<'a> CommandMembers<'a> {
    pub(super) fn of(metadata: &'a [u8]) -> CommandMembers<'a> {
        if metadata.is_empty() {
            return CommandMembers::default();
        }
        serde_json::from_slice(metadata).unwrap_or_default()
    }
}

/// Returns an event's metadata with these members, which are JSON text, in place of any that a
/// command writes. The caller validates the result.
pub(super) fn with_members(given: &[u8], members: &[String]) -> Result<Vec<u8>, Error> {
    let invalid = || Error::invalid("metadata must be a JSON object");
    let stripped;
    let mut given = given;
    if FIELDS.iter().any(|field| memmem::find(given, field.as_bytes()).is_some()) {
        let mut others: BTreeMap<String, &RawValue> =
            serde_json::from_slice(given).map_err(|_| invalid())?;
        others.retain(|name, _| !FIELDS.contains(&name.as_str()));
        stripped = serde_json::to_vec(&others).map_err(|_| invalid())?;
        given = &stripped;
    }
    if members.is_empty() {
        return Ok(given.to_vec());
    }
    let rest: &[u8] = match given {
        [] => b"}",
        json => json.trim_ascii_start().strip_prefix(b"{").ok_or_else(invalid)?.trim_ascii_start(),
    };
    let separator: &[u8] = if rest.starts_with(b"}") { b"" } else { b"," };
    Ok([&b"{"[..], members.join(",").as_bytes(), separator, rest].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The caller's members stay, except copies of those that a command writes.
    #[test]
    fn members_are_replaced() {
        let own = [r#""subjectsequence":1"#.to_string()];
        for (given, expected) in [
            ("", r#"{"subjectsequence":1}"#),
            (" { } ", r#"{"subjectsequence":1} "#),
            (r#"{"a":1.0}"#, r#"{"subjectsequence":1,"a":1.0}"#),
            (
                r#"{"commanddigest":"x","a":1.0,"subjectcheck":2}"#,
                r#"{"subjectsequence":1,"a":1.0}"#,
            ),
        ] {
            assert_eq!(with_members(given.as_bytes(), &own).unwrap(), expected.as_bytes());
        }
        assert!(with_members(b"[1]", &own).is_err());
    }
}

//! A `[[token]]` section.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kimberlite_engine::Grants;
use kimberlite_value::ParsedTime;
use kimberlite_wire::{Error, Role};
use serde::{Deserialize, Serialize};

use crate::token::{Tenants, TokenHash};

/// A token: its holder and what it grants.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TokenConfig {
    /// The principal: the name of the holder in the log and in `_audit`.
    pub name: String,
    /// The granted role.
    #[serde(with = "role_name")]
    pub role: Role,
    /// The tenants on which it grants the role.
    pub tenants: Tenants,
    /// Whether it reads and writes events only on behalf of a person, whom `acting_for` names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_actor: bool,
    /// The salted hash of the token.
    pub hash: TokenHash,
    /// Whether it may erase and expire events. Needs the role admin without grants.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_removal: bool,
    /// The streams to which its role is limited; `None` for every stream.
    #[serde(default, with = "grant_list", skip_serializing_if = "Option::is_none")]
    pub grants: Option<Grants>,
    /// When it stops being valid; `None` for never.
    #[serde(default, with = "expiry", skip_serializing_if = "Option::is_none")]
    pub expires: Option<SystemTime>,
}

impl TokenConfig {
    /// An entry for a known token. INVALID_ARGUMENT or LIMIT_EXCEEDED if the token is unusable.
    pub fn new(
        name: &str,
        role: Role,
        tenants: Tenants,
        token: &str,
    ) -> Result<TokenConfig, Error> {
        Ok(TokenConfig {
            name: name.to_string(),
            role,
            tenants,
            require_actor: false,
            hash: TokenHash::of(token)?,
            allow_removal: false,
            grants: None,
            expires: None,
        })
    }

    pub(crate) fn expires_s(&self) -> Option<u64> {
        Some(self.expires?.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
    }
}

/// The role with this name in the configuration: `reader`, `writer`, `auditor` or `admin`.
/// INVALID_ARGUMENT for another.
pub fn parse_role(text: &str) -> Result<Role, Error> {
    match text {
        "reader" => Ok(Role::Reader),
        "writer" => Ok(Role::Writer),
        "admin" => Ok(Role::Admin),
        "auditor" => Ok(Role::Auditor),
        _ => Err(Error::invalid(format!(
            "unknown role {text:?}; use reader, writer, auditor or admin"
        ))),
    }
}

/// A role's name in the configuration: its name in the contract in lower case.
pub(crate) mod role_name {
    use super::{Deserialize, Role};

    pub(crate) fn serialize<S: serde::Serializer>(role: &Role, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&role.name().to_ascii_lowercase())
    }

    pub(crate) fn deserialize<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Role, D::Error> {
        let text = String::deserialize(d)?;
        // The string is not repeated: it may be a token in the wrong place.
        let unknown = "unknown role; use reader, writer, auditor or admin";
        super::parse_role(&text).map_err(|_| serde::de::Error::custom(unknown))
    }
}

/// Parses a token's `expires`: a date, which means its start in UTC, or a time with an offset.
pub fn parse_expiry(text: &str) -> Result<SystemTime, Error> {
    let is_exact = |time: &ParsedTime| time.is_date() || time.offset_seconds.is_some();
    let since_1970 = ParsedTime::parse(text.as_bytes()).filter(is_exact).and_then(|time| {
        Some(Duration::new(time.seconds().try_into().ok()?, (time.nanos % 1_000_000_000) as u32))
    });
    since_1970.and_then(|span| UNIX_EPOCH.checked_add(span)).ok_or_else(|| {
        Error::invalid(
            "expires must be a date such as 2030-01-31, or a time with an offset such as \
             2030-01-31T12:00:00Z",
        )
    })
}

mod grant_list {
    use serde::{Deserializer, Serializer, de};

    use super::{Deserialize, Grants, Serialize};

    pub(super) fn serialize<S: Serializer>(
        grants: &Option<Grants>,
        s: S,
    ) -> Result<S::Ok, S::Error> {
        grants.as_ref().map(Grants::to_strings).serialize(s)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Grants>, D::Error> {
        let list = Vec::<String>::deserialize(d)?;
        Grants::parse(&list).map(Some).map_err(|error| de::Error::custom(error.detail))
    }
}

mod expiry {
    use chrono::{DateTime, SecondsFormat};
    use serde::{Deserializer, Serializer, de, ser};

    use super::{Deserialize, SystemTime, UNIX_EPOCH, parse_expiry};

    pub(super) fn serialize<S: Serializer>(
        time: &Option<SystemTime>,
        s: S,
    ) -> Result<S::Ok, S::Error> {
        let Some(time) = time else { return s.serialize_none() };
        // Every time before 1970 has passed, just as 1970 has.
        let span = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = i64::try_from(span.as_secs()).ok();
        match seconds.and_then(|seconds| DateTime::from_timestamp(seconds, span.subsec_nanos())) {
            Some(time) => s.serialize_some(&time.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
            None => Err(ser::Error::custom("expires is too far in the future")),
        }
    }

    /// Quotation marks are optional.
    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        d: D,
    ) -> Result<Option<SystemTime>, D::Error> {
        let text = match toml::Value::deserialize(d)? {
            toml::Value::Datetime(time) => time.to_string(),
            toml::Value::String(text) => text,
            _ => String::new(),
        };
        parse_expiry(&text).map(Some).map_err(|error| de::Error::custom(error.detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry that is written and read again keeps its restrictions.
    #[test]
    fn restrictions_are_written() {
        let mut entry = TokenConfig::new("ann", Role::Reader, Tenants::All, "secret").unwrap();
        entry.allow_removal = true;
        entry.grants = Some(Grants::parse(&["read:north".to_string()]).unwrap());
        entry.expires = Some(parse_expiry("2030-01-31T12:00:00.5+01:00").unwrap());
        let text = toml::to_string(&entry).unwrap();
        assert_eq!(toml::from_str::<TokenConfig>(&text).unwrap(), entry, "{text}");
    }
}

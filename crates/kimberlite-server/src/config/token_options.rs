//! The options of a `[[token]]` section for which [`TokenConfig`] has no field.

use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, NaiveDate, NaiveTime};
use kimberlite_engine::Grants;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::TokenConfig;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct TokenOptions {
    pub(super) allow_removal: bool,
    #[serde(deserialize_with = "grants")]
    pub(super) grants: Option<Grants>,
    #[serde(deserialize_with = "expiry")]
    pub(super) expires: Option<SystemTime>,
}

impl TokenOptions {
    pub(super) const KEYS: [&str; 3] = ["allow_removal", "grants", "expires"];
}

impl TokenConfig {
    /// The `grants` of its section; `None` if its role applies to every stream.
    pub fn grants(&self) -> Option<&Grants> {
        self.hash.grants.as_ref()
    }

    /// The `expires` of its section; `None` for never.
    pub fn expires(&self) -> Option<SystemTime> {
        self.hash.expires
    }

    pub(crate) fn expires_s(&self) -> Option<u64> {
        Some(self.expires()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
    }
}

fn grants<'de, D: Deserializer<'de>>(source: D) -> Result<Option<Grants>, D::Error> {
    let list = Vec::<String>::deserialize(source)?;
    Grants::parse(&list).map(Some).map_err(|error| D::Error::custom(error.detail))
}

/// A date means its start in UTC. Quotation marks are optional.
fn expiry<'de, D: Deserializer<'de>>(source: D) -> Result<Option<SystemTime>, D::Error> {
    let text = match toml::Value::deserialize(source)? {
        toml::Value::Datetime(time) => time.to_string(),
        toml::Value::String(text) => text,
        _ => String::new(),
    };
    let time = match text.parse::<NaiveDate>() {
        Ok(date) => Some(date.and_time(NaiveTime::MIN).and_utc()),
        Err(_) => DateTime::parse_from_rfc3339(&text).ok().map(|time| time.to_utc()),
    };
    let since_1970 = time.and_then(|time| (time - DateTime::UNIX_EPOCH).to_std().ok());
    since_1970.and_then(|span| UNIX_EPOCH.checked_add(span)).map(Some).ok_or_else(|| {
        D::Error::custom(
            "expires must be a date such as 2030-01-31, or a time with an offset such as \
             2030-01-31T12:00:00Z",
        )
    })
}

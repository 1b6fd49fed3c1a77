//! The options of a `[[token]]` section for which [`TokenConfig`] has no field.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kimberlite_engine::Grants;
use kimberlite_value::ParsedTime;
use kimberlite_wire::Error;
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

/// Quotation marks are optional.
fn expiry<'de, D: Deserializer<'de>>(source: D) -> Result<Option<SystemTime>, D::Error> {
    let text = match toml::Value::deserialize(source)? {
        toml::Value::Datetime(time) => time.to_string(),
        toml::Value::String(text) => text,
        _ => String::new(),
    };
    parse_expiry(&text).map(Some).map_err(|error| D::Error::custom(error.detail))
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

//! The arguments of a step, and why a step fails.

use kimberlite_client::constant::FROM_NOW;
use kimberlite_client::{
    AppendKey, CallOptions, DataClass, Error, EventFilter, NewEvent, ReadOptions,
};
use serde_json::Value as Json;

use crate::values::{as_integer, bytes};

/// Why a step could not be carried out.
pub enum Failure {
    /// An error from Kimberlite, which a scenario may expect.
    Kimberlite(Error),
    /// A mistake in the scenario.
    Scenario(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Kimberlite(error)
    }
}

impl From<String> for Failure {
    fn from(mistake: String) -> Failure {
        Failure::Scenario(mistake)
    }
}

pub type Result<T> = std::result::Result<T, Failure>;

/// A step's arguments.
pub struct Arguments<'a>(pub &'a Json);

/// The operations and their own arguments.
const OPERATIONS: &[(&str, &[&str])] = &[
    ("connect", &["tenant", "token", "addresses", "options"]),
    ("close", &["subscription"]),
    ("create_stream", &["name", "data_class", "exact_name"]),
    (
        "append",
        &[
            "stream",
            "events",
            "types",
            "subjects",
            "event_ids",
            "times",
            "metadata",
            "expected_offset",
            "condition_subjects",
            "condition_offsets",
        ],
    ),
    (
        "append_with_key",
        &[
            "stream",
            "events",
            "types",
            "subjects",
            "event_ids",
            "times",
            "metadata",
            "expected_offset",
            "producer_id",
            "sequence",
            "condition_subjects",
            "condition_offsets",
        ],
    ),
    ("read", &["stream", "from_offset", "max_events", "max_bytes", "min_position"]),
    ("read_all", &["stream", "from_offset", "page_events", "with_types", "with_subjects"]),
    ("subscribe", &["stream", "from_offset", "subscription", "with_types", "with_subjects"]),
    ("take", &["subscription", "wanted"]),
    ("next", &["subscription", "wanted"]),
    ("query", &["sql", "params", "times", "at_position", "at_timestamp_ns", "min_position"]),
    ("stream_info", &["stream", "name"]),
    ("from_cloud_events", &["json"]),
    ("to_cloud_events", &["stream", "source"]),
    ("acting_for", &["user", "purpose", "as"]),
    (
        "transact",
        &[
            "streams",
            "counts",
            "offsets",
            "events",
            "types",
            "subjects",
            "unchanged_streams",
            "unchanged_offsets",
            "producer_id",
            "sequence",
            "condition_subjects",
            "condition_offsets",
            "condition_streams",
            "event_ids",
        ],
    ),
    ("read_filtered", &["stream", "from_offset", "max_events", "with_types", "with_subjects"]),
    (
        "follow",
        &[
            "subscription",
            "prefix",
            "data_classes",
            "with_types",
            "with_subjects",
            "from_position",
            "from_now",
            "from_stream",
            "from_offset",
        ],
    ),
    ("place", &["subscription"]),
    (
        "reader",
        &[
            "name",
            "subscription",
            "prefix",
            "data_classes",
            "with_types",
            "with_subjects",
            "from_position",
            "from_now",
        ],
    ),
    (
        "consume",
        &[
            "name",
            "prefix",
            "wanted",
            "fail_offsets",
            "removals",
            "partitions",
            "max_attempts",
            "backoff_ms",
            "max_backoff_ms",
        ],
    ),
    ("commit", &["subscription", "event"]),
];

/// The arguments that every operation takes.
const COMMON: [&str; 2] = ["client", "timeout_ms"];

impl<'a> Arguments<'a> {
    /// Fails on unknown operations and arguments. Keys of expectations and of values to save are
    /// checked against the result later.
    pub fn check(&self, operation: &str, calls: &[(&str, &[&str])]) -> Result<()> {
        let (_, known) = OPERATIONS
            .iter()
            .chain(calls)
            .find(|(name, _)| *name == operation)
            .ok_or_else(|| format!("unknown operation {operation}"))?;
        let keys =
            self.0.as_object().ok_or_else(|| "the arguments are not an object".to_string())?;
        let unknown = keys.keys().map(String::as_str).find(|key| {
            let expected = key.starts_with("expected_") && *key != "expected_offset";
            let lists: [&[&str]; 3] = [known, &COMMON, Self::option_keys(operation)];
            !(expected || key.starts_with("save_") || lists.iter().any(|list| list.contains(key)))
        });
        match unknown {
            Some(key) => Err(format!("{operation} has no argument {key}").into()),
            None => Ok(()),
        }
    }

    pub fn text(&self, key: &str, default: &'a str) -> &'a str {
        self.0.get(key).and_then(Json::as_str).unwrap_or(default)
    }

    pub fn list(&self, key: &str) -> &'a [Json] {
        self.0.get(key).and_then(Json::as_array).map_or(&[], Vec::as_slice)
    }

    pub fn u64(&self, key: &str, default: u64) -> Result<u64> {
        self.0.get(key).map_or(Ok(default), |value| self.number(value))
    }

    pub fn number(&self, value: &Json) -> Result<u64> {
        let number = as_integer(value).and_then(|n| u64::try_from(n).ok());
        number.ok_or_else(|| format!("{value} is not a non-negative integer").into())
    }

    pub fn key(&self) -> Result<AppendKey> {
        Ok(AppendKey {
            producer_id: self.u64("producer_id", 0)?,
            sequence: self.u64("sequence", 0)?,
        })
    }

    /// `None` if the step has none.
    pub fn filter(&self) -> Result<Option<EventFilter>> {
        let texts =
            |key| self.list(key).iter().filter_map(Json::as_str).map(String::from).collect();
        let (types, subjects) = (texts("with_types"), texts("with_subjects"));
        let mut filter = EventFilter { types, subjects, ..EventFilter::default() };
        for name in self.list("data_classes") {
            filter = filter.data_class(data_class(name.as_str().unwrap_or_default())?);
        }
        let filter = filter.stream_prefix(self.text("prefix", ""));
        Ok((filter != EventFilter::default()).then_some(filter))
    }

    pub fn optional(&self, key: &str) -> Result<Option<u64>> {
        self.0.get(key).map(|value| self.number(value)).transpose()
    }

    /// `limit` names the argument that limits a page's events.
    pub fn read_options(&self, limit: &str) -> Result<ReadOptions> {
        let mut read = ReadOptions::from_offset(self.u64("from_offset", 0)?);
        (read.max_events, read.max_bytes) = (self.u64(limit, 1000)?, self.u64("max_bytes", 0)?);
        read.filter = self.filter()?;
        self.with_read_options(read)
    }

    pub fn start_position(&self) -> Result<u64> {
        if self.0["from_now"] == true { Ok(FROM_NOW) } else { self.u64("from_position", 0) }
    }

    pub fn options(&self) -> Result<CallOptions> {
        let timeout_ms = self.optional("timeout_ms")?;
        Ok(CallOptions { timeout_ms, min_position: self.u64("min_position", 0)?, stale: false })
    }
}

pub fn new_events(a: &Arguments<'_>) -> Result<Vec<NewEvent>> {
    let mut events = Vec::new();
    for (index, data) in a.list("events").iter().enumerate() {
        let text = |key| a.list(key).get(index).and_then(Json::as_str).map(String::from);
        let mut event = NewEvent::new(bytes(data)?);
        (event.event_type, event.subject) = (text("types"), text("subjects"));
        (event.event_id, event.metadata) = (text("event_ids"), text("metadata"));
        event.time_ns = a.list("times").get(index).and_then(as_integer).map(|ns| ns as i64);
        events.push(event);
    }
    Ok(events)
}

pub fn data_class(name: &str) -> Result<DataClass> {
    let found = DataClass::ALL.into_iter().find(|class| class.name() == name);
    found.ok_or_else(|| format!("unknown data class {name}").into())
}

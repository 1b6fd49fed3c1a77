//! Reads a transaction from JSON. It is one value, so that an input that was cut short cannot pass
//! for a smaller transaction.

use std::fmt;
use std::io::Read;
use std::marker::PhantomData;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite::core::import::{check_attributes, never_null};
use kimberlite::{NewEvent, limit};
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::source::Source;
use crate::failure::{CliResult, Failure};
use crate::time;

/// JSON needs at most six bytes for one; the rest is for names and white space.
const MAX_INPUT_BYTES: u64 = 8 * limit::BATCH_BYTES;

/// A transaction whose streams are given by name.
#[derive(Debug, Default)]
pub(crate) struct NamedTransaction {
    pub(crate) appends: Vec<NamedAppend>,
    pub(crate) unchanged: Vec<NextOffset>,
}

/// The events for one stream.
#[derive(Debug)]
pub(crate) struct NamedAppend {
    pub(crate) stream: String,
    pub(crate) expected_offset: Option<u64>,
    pub(crate) events: Vec<NewEvent>,
}

/// The next offset that a stream must have.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NextOffset {
    pub(crate) stream: String,
    pub(crate) offset: u64,
}

/// Unknown fields and nulls are refused everywhere: either may be a condition that was meant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TransactionJson {
    appends: Vec<Object<AppendJson>>,
    #[serde(default)]
    unchanged: Vec<Object<NextOffset>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AppendJson {
    stream: String,
    #[serde(default, deserialize_with = "never_null")]
    expected_offset: Option<u64>,
    events: Vec<Object<EventJson>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct EventJson {
    data: Option<Box<RawValue>>,
    data_base64: Option<String>,
    #[serde(deserialize_with = "never_null", rename = "type")]
    event_type: Option<String>,
    #[serde(deserialize_with = "never_null")]
    subject: Option<String>,
    #[serde(deserialize_with = "never_null")]
    event_id: Option<String>,
    #[serde(deserialize_with = "never_null")]
    time: Option<String>,
    #[serde(deserialize_with = "never_null")]
    metadata: Option<Box<RawValue>>,
}

/// A struct that must be a JSON object. Serde would also accept a list as the fields in order.
struct Object<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Object<T>, D::Error> {
        struct ObjectVisitor<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
            type Value = T;

            fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
                to.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(fields))
            }
        }
        source.deserialize_map(ObjectVisitor(PhantomData)).map(Object)
    }
}

/// Reads a source to its end.
pub(crate) fn read(source: &Source) -> CliResult<NamedTransaction> {
    let (name, mut bytes) = (source.name(), Vec::new());
    source.is_regular()?;
    let read = source.open()?.0.take(MAX_INPUT_BYTES + 1).read_to_end(&mut bytes);
    if read.map_err(|e| Failure::failed(format!("{name}: {e}")))? as u64 > MAX_INPUT_BYTES {
        return Err(Failure::usage(format!("{name} has more than {MAX_INPUT_BYTES} bytes")));
    }
    let text = kimberlite_wire::text::decode(&bytes);
    let text = text.map_err(|e| Failure::usage(format!("{name}: {e}")))?;
    parse(&text).map_err(|why| {
        Failure::usage(format!("{name}: {why}"))
            .hint("`kimberlite transact --help` shows the JSON of a transaction")
    })
}

fn parse(text: &str) -> Result<NamedTransaction, String> {
    let Object::<TransactionJson>(json) = serde_json::from_str(text).map_err(without_data)?;
    let mut appends = Vec::new();
    for (at, Object(append)) in json.appends.into_iter().enumerate() {
        let AppendJson { stream, expected_offset, events } = append;
        let events = events.into_iter().enumerate().map(|(index, Object(event))| {
            event.into_event().map_err(|why| format!("appends[{at}].events[{index}]: {why}"))
        });
        let events = events.collect::<Result<_, _>>()?;
        appends.push(NamedAppend { stream, expected_offset, events });
    }
    let unchanged = json.unchanged.into_iter().map(|Object(condition)| condition).collect();
    Ok(NamedTransaction { appends, unchanged })
}

/// Serde's message without the value that it quotes, which may be an event's data.
fn without_data(error: serde_json::Error) -> String {
    let message = error.to_string();
    match message.rsplit_once(", expected ").filter(|_| message.starts_with("invalid ")) {
        Some((_, expected)) => format!("expected {expected}"),
        None => message,
    }
}

impl EventJson {
    fn into_event(self) -> Result<NewEvent, String> {
        let mut event = NewEvent::new(match (self.data, self.data_base64) {
            (Some(data), None) => text_of(&data)?.into_bytes(),
            (None, Some(text)) => STANDARD.decode(text).map_err(|_| "data_base64 is invalid")?,
            _ => return Err("give either data, which is not null, or data_base64".to_string()),
        });
        (event.event_type, event.subject) = (self.event_type, self.subject);
        event.event_id = self.event_id;
        event.metadata = self.metadata.as_deref().map(text_of).transpose()?;
        event.time_ns = self.time.as_deref().map(time::parse_signed).transpose()?;
        check_attributes(&mut event, "its").map_err(|error| error.detail)?;
        Ok(event)
    }
}

/// The text of a string, and any other value as it is written.
fn text_of(value: &RawValue) -> Result<String, String> {
    match value.get() {
        json if json.starts_with('"') => {
            serde_json::from_str(json).map_err(|_| "a string is not valid Unicode".to_string())
        }
        json => Ok(json.to_string()),
    }
}

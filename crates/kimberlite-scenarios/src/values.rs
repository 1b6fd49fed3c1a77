//! Converts between the driver's JSON and the client's types.

use data_encoding::HEXLOWER;
use kimberlite_client::{
    CallOptions, DataClass, Error, ErrorCode, EventFilter, NewEvent, Page, StreamId, Value,
    ValueRef,
};
use serde_json::{Value as Json, json};

/// Typed access to arguments. A wrong type is a bug in the interpreter, and panics.
pub trait Argument {
    fn number(&self) -> u64;
    fn text(&self) -> &str;
    /// An absent list is empty.
    fn items(&self) -> &[Json];

    fn stream(&self) -> StreamId {
        StreamId(self.number())
    }
}

impl Argument for Json {
    fn number(&self) -> u64 {
        self.as_u64().expect("an unsigned integer")
    }

    fn text(&self) -> &str {
        self.as_str().expect("a string")
    }

    fn items(&self) -> &[Json] {
        self.as_array().map_or(&[], Vec::as_slice)
    }
}

pub fn call_options(a: &Json) -> CallOptions {
    let min_position = a["min_position"].as_u64().unwrap_or(0);
    CallOptions { timeout_ms: a["timeout_ms"].as_u64(), min_position, stale: false }
}

/// `DataClass` cannot hold an unknown number, so the error is built here.
pub fn data_class(number: &Json) -> Result<DataClass, Error> {
    let class = u8::try_from(number.number()).ok().and_then(DataClass::from_number);
    class.ok_or_else(|| Error::new(ErrorCode::InvalidDataClass, format!("data_class is {number}")))
}

pub fn filter(given: &Json) -> Result<EventFilter, Error> {
    let texts = |key| given[key].items().iter().map(|text| text.text());
    let mut filter = EventFilter::default();
    if !given["types"].is_null() {
        filter = filter.event_types(texts("types"));
    }
    if !given["subjects"].is_null() {
        filter = filter.subjects(texts("subjects"));
    }
    if !given["data_classes"].is_null() {
        let classes = given["data_classes"].items().iter().map(data_class);
        filter = filter.data_classes(classes.collect::<Result<Vec<_>, _>>()?);
    }
    if !given["prefix"].is_null() {
        filter = filter.stream_prefix(given["prefix"].text());
    }
    Ok(filter)
}

pub fn hex(bytes: &[u8]) -> Json {
    json!({ "hex": HEXLOWER.encode(bytes) })
}

fn bytes(value: &Json) -> Vec<u8> {
    let unit = HEXLOWER.decode(value["hex"].text().as_bytes()).expect("hexadecimal digits");
    unit.repeat(value["times"].number() as usize)
}

pub fn new_events(a: &Json) -> Vec<NewEvent> {
    let copies = |given: &Json| {
        let text = |key| given[key].as_str().map(String::from);
        let mut event = NewEvent::new(bytes(&given["data"]));
        (event.event_type, event.subject) = (text("type"), text("subject"));
        (event.event_id, event.metadata) = (text("event_id"), text("metadata"));
        event.time_ns = given["time_ns"].as_i64();
        vec![event; given["copies"].number() as usize]
    };
    a["events"].items().iter().flat_map(copies).collect()
}

pub fn contents(page: &Page) -> impl Iterator<Item = Json> {
    page.events_with_attributes().map(|(event, a)| {
        json!([hex(event.data), a.event_type, a.subject, a.event_id, a.time_ns, a.metadata])
    })
}

pub fn stored(page: &Page, a: &Json) -> Vec<Json> {
    if a["count_only"] == true {
        return vec![Json::Null; page.count()];
    }
    let mut sources = page.events_with_sources();
    let events = page.events().zip(contents(page)).zip(page.timestamps());
    let records = events.map(|((event, contents), timestamp)| {
        let source = sources.next().map(|(.., source)| source);
        let (stream, position, writer, user, purpose) = source
            .map(|s| (s.stream, s.position, s.written_by, s.acting_for, s.purpose))
            .unwrap_or_default();
        json!([contents, event.offset, timestamp, stream, position, writer, user, purpose])
    });
    records.collect()
}

pub fn parameter(value: &Json) -> Value {
    match value {
        Json::Null => Value::Null,
        Json::Bool(b) => Value::Bool(*b),
        Json::Number(n) => Value::Int64(n.as_i64().expect("a signed integer")),
        Json::String(text) => Value::String(text.clone()),
        _ if value["hex"].is_string() => Value::Bytes(bytes(value)),
        _ => Value::Float64(value["float"].text().parse().expect("a float")),
    }
}

pub fn cell(value: ValueRef<'_>) -> Json {
    match value {
        ValueRef::Null => Json::Null,
        ValueRef::Int64(n) => n.into(),
        ValueRef::Float64(float) => json!({ "float": format!("{float:?}") }),
        ValueRef::String(text) => text.into(),
        ValueRef::Bytes(bytes) => hex(bytes),
        ValueRef::Bool(b) => b.into(),
    }
}

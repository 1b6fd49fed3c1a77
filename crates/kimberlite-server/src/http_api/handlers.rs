//! The calls behind the routes. Each takes its fields at once, and returns the work to do, so that
//! an invalid request has no effect and a long response does not keep the request's body.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use kimberlite_client::{
    AppendOptions, At, BoundStatement, CallOptions, Client, Event, EventFilter, EventSource,
    Executor, Page, ReadOptions, Stop, ValueRef, bind_labeled,
};
use kimberlite_wire::{
    Attributes, DataClass, Error, ErrorCode, EventBatch, ListStreamsRequest, NewEvent, Request,
    Response, SubjectCondition,
};

use super::fields::Fields;
use super::json::JsonWriter;
use super::output::{Output, Work};
use super::problem::Problem;
use super::schema::MAX_SAFE_INTEGER;
use super::session::{RequestExecutor, page_bytes};

/// The usual size of an event's JSON without its data and attributes.
const EVENT_FIELD_BYTES: usize = 256;

/// What a handler works with, in addition to its fields.
pub(super) struct Call {
    pub(super) client: Client,
    pub(super) executor: Arc<RequestExecutor>,
    pub(super) options: CallOptions,
    pub(super) cloud_events: Option<Vec<NewEvent>>,
    pub(super) out: Output,
}

impl Call {
    /// Closes the response's object.
    fn end(mut self) -> Result<Output, Problem> {
        self.out.json.close("}\n");
        Ok(self.out)
    }
}

pub(super) fn list_streams(mut call: Call, _: &mut Fields) -> Result<Work, Error> {
    let timeout = Duration::from_millis(call.options.timeout_ms.unwrap_or_default());
    Ok(Box::pin(async move {
        call.out.json.raw("{\"streams\":[");
        // The client's own method would collect all of them in memory.
        let mut next = Some(0);
        while let Some(after_stream_id) = next {
            let request = ListStreamsRequest { after_stream_id, max_streams: 500 };
            let request = Request::ListStreams(request).into();
            let listed = call.executor.clone().execute(request, Bytes::new(), timeout).await?.0;
            let Response::ListStreams(page) = listed.body else {
                return Err(Error::protocol("unexpected response to list_streams").into());
            };
            next = page.streams.last().filter(|_| page.more).map(|last| last.stream_id);
            for stream in page.streams {
                let json = &mut call.out.json;
                json.open("", "{");
                json.number("stream_id", stream.stream_id);
                json.value("name", stream.name);
                json.value(
                    "data_class",
                    DataClass::from_number(stream.data_class).map(DataClass::name),
                );
                json.number("next_offset", stream.next_offset);
                json.number("data_bytes", stream.data_bytes);
                json.time("created_at", stream.created_ns.cast_signed());
                if stream.last_timestamp_ns != 0 {
                    json.time("last_timestamp", stream.last_timestamp_ns.cast_signed());
                }
                json.close("}");
            }
            call.out.flush_if_full(0).await;
        }
        call.out.json.close("]");
        call.end()
    }))
}

pub(super) fn create_stream(mut call: Call, fields: &mut Fields) -> Result<Work, Error> {
    let name = fields.text("name").unwrap_or_default();
    let class = fields.class("data_class").unwrap_or(DataClass::Phi);
    let is_exact = fields.flag("exact_name").unwrap_or_default();
    Ok(Box::pin(async move {
        let (stream_id, created) =
            call.client.create_stream_with(&name, class, is_exact, &call.options).await?;
        call.out.status = if created { StatusCode::CREATED } else { StatusCode::OK };
        call.out.json.raw("{");
        call.out.json.number("stream_id", stream_id.0);
        call.out.json.value("created", created);
        call.end()
    }))
}

pub(super) fn append(mut call: Call, fields: &mut Fields) -> Result<Work, Error> {
    let stream = fields.text("stream").unwrap_or_default().as_str().into();
    let events = match call.cloud_events.take() {
        Some(events) => events,
        None => json_events(fields)?,
    };
    let batch = EventBatch::from_events(events)?;
    let mut options = AppendOptions::default();
    options.expected_offset = fields.number("expected_offset");
    options.read_position = fields.number("read_position").unwrap_or_default();
    options.idempotent = fields.flag("idempotent").unwrap_or_default();
    options.create_stream = fields.class("create_stream");
    options.request_id = fields.text("Idempotency-Key");
    options.traceparent = fields.text("traceparent");
    let conditions =
        fields.objects("conditions").or_else(|| fields.objects("Kimberlite-Conditions"));
    for mut condition in conditions.into_iter().flatten() {
        let subject = condition.text("subject").unwrap_or_default();
        let since_offset = condition.number("since_offset").unwrap_or_default();
        options.conditions.push(SubjectCondition::new(subject, since_offset));
    }
    Ok(Box::pin(async move {
        let stop = Stop::default();
        let result =
            call.client.append_result(&stop, &stream, batch.clone(), &options, &call.options).await;
        let used_ids = call.executor.used_ids.get().map_or(&[][..], Vec::as_slice);
        let result = result.map_err(|error| Problem::of_append(error, &batch, used_ids))?;
        let json = &mut call.out.json;
        json.raw("{");
        json.number("first_offset", result.appended.first_offset);
        json.number("count", result.appended.count);
        json.time("timestamp", result.appended.timestamp_ns.cast_signed());
        json.number("position", result.appended.position);
        json.optional("repeated", result.repeated);
        call.end()
    }))
}

fn json_events(fields: &mut Fields) -> Result<Vec<NewEvent>, Error> {
    let Some(batch) = fields.objects("events") else { return Ok(vec![new_event(fields)?]) };
    let complete = |mut fields| new_event(&mut fields).and_then(|e| fields.finish().map(|()| e));
    batch.into_iter().map(complete).collect()
}

fn new_event(fields: &mut Fields) -> Result<NewEvent, Error> {
    let data = fields.bytes("data").or_else(|| fields.bytes("data_base64"));
    let data = data.ok_or_else(|| Error::invalid("an event needs data or data_base64"))?;
    let mut event = NewEvent::new(data);
    event.event_type = fields.text("type");
    event.subject = fields.text("subject");
    event.event_id = fields.text("event_id");
    event.time_ns = fields.time("time");
    event.metadata = fields.text("metadata");
    Ok(event)
}

/// The filter of types and subjects. Even an empty one makes events report their writers.
pub(super) fn filter(fields: &mut Fields) -> EventFilter {
    let mut filter = EventFilter::default();
    if let Some(types) = fields.texts("types") {
        filter = filter.event_types(types);
    }
    if let Some(subjects) = fields.texts("subjects") {
        filter = filter.subjects(subjects);
    }
    filter
}

fn take_freshness(options: &mut CallOptions, fields: &mut Fields) {
    options.min_position = fields.number("min_position").unwrap_or_default();
    options.stale = fields.flag("stale").unwrap_or_default();
}

pub(super) fn read(mut call: Call, fields: &mut Fields) -> Result<Work, Error> {
    let stream = fields.text("stream").unwrap_or_default();
    take_freshness(&mut call.options, fields);
    let mut read = ReadOptions::default().filter(filter(fields));
    read.from_offset = fields.number("from_offset").unwrap_or_default();
    read.before_offset = fields.number("before_offset");
    read.backwards = fields.flag("backwards").unwrap_or_default();
    read.max_events = fields.number("max_events").unwrap_or(read.max_events);
    read.skip_expired = fields.flag("skip_expired").unwrap_or_default();
    read.last_timestamp_ns = fields.timestamp("last_timestamp")?.unwrap_or_default();
    Ok(Box::pin(async move {
        call.out.json.raw("{\"events\":[");
        let mut start = None;
        let mut first_offset = None;
        loop {
            read.max_bytes = page_bytes(&call.executor.session.shared) as u64;
            // The client fails if the name belongs to another stream than on the page before.
            let page = call.client.read_named(&stream, &read, &call.options).await;
            let page = page.map_err(|error| with_unsent_events(error, first_offset))?;
            first_offset = first_offset.or(page.events().next().map(|event| event.offset));
            let (position, end) = *start.get_or_insert((page.position(), page.stream_end_offset()));
            call.out.reserve(held_bytes(&page) + page.count() * EVENT_FIELD_BYTES);
            for event in page.events_with_sources() {
                call.out.flush_if_full(held_bytes(&page)).await;
                write_event(&mut call.out.json, &event, false);
            }
            let resume_offset = page.resume_offset();
            read.max_events -= page.count() as u64;
            let is_at_end = if read.backwards { resume_offset == 0 } else { resume_offset >= end };
            if is_at_end || page.is_empty() || read.max_events == 0 {
                call.out.json.close("]");
                call.out.json.number("resume_offset", resume_offset);
                call.out.json.number("position", position);
                return call.end();
            }
            read.last_timestamp_ns = 0;
            match read.backwards {
                true => read.before_offset = Some(resume_offset),
                false => read.from_offset = resume_offset,
            }
        }
    }))
}

/// The value of REMOVED is the offset at which a reader continues. A failed response delivers none
/// of its events, so that offset must not lie beyond the first of them.
fn with_unsent_events(error: Error, first_offset: Option<u64>) -> Error {
    match first_offset {
        Some(offset) if error.code == ErrorCode::Removed => {
            let context = format!("the read passed retained events from offset {offset}");
            error.with_context(context).with_value(offset)
        }
        _ => error,
    }
}

pub(super) fn held_bytes(page: &Page) -> usize {
    page.data().len() + page.attribute_columns().data().len()
}

pub(super) fn write_event(
    json: &mut JsonWriter,
    (event, attributes, source): &(Event<'_>, Attributes<'_>, EventSource<'_>),
    is_sse: bool,
) {
    json.open("", "{");
    json.value("stream", source.stream);
    json.number("offset", event.offset);
    json.number("position", source.position);
    json.time("timestamp", event.timestamp_ns.cast_signed());
    json.optional("written_by", source.written_by);
    json.optional("acting_for", source.acting_for);
    json.optional("purpose", source.purpose);
    json.optional("type", attributes.event_type);
    json.optional("subject", attributes.subject);
    json.optional("event_id", attributes.event_id);
    if let Some(time_ns) = attributes.time_ns {
        json.time("time", time_ns);
    }
    if let Some(metadata) = attributes.metadata {
        json.embed("metadata", metadata.as_bytes(), is_sse);
    }
    json.embed("data", event.data, is_sse);
    json.close("}");
}

pub(super) fn query(mut call: Call, fields: &mut Fields) -> Result<Work, Error> {
    let sql = fields.text("sql").unwrap_or_default();
    let (names, values) = fields.params("params").unwrap_or_default();
    let BoundStatement { sql, params } = bind_labeled(&sql, &names, values)?;
    take_freshness(&mut call.options, fields);
    let at = fields.timestamp("as_of_time")?.map(At::TimestampNs);
    let at = at.or_else(|| fields.number("as_of_position").map(At::Position)).unwrap_or_default();
    Ok(Box::pin(async move {
        let mut cursor = call.client.query_cursor(&sql, &params, at, &call.options).await?;
        drop((sql, params));
        let json = &mut call.out.json;
        json.raw("{\"columns\":[");
        for column in cursor.columns() {
            json.open("", "{");
            json.value("name", &column.name);
            json.value("type", &column.declared_type);
            json.close("}");
        }
        json.raw("],\"rows\":[");
        while let Some(batch) = cursor.next_batch().await? {
            for row in batch.rows() {
                call.out.flush_if_full(page_bytes(&call.executor.session.shared)).await;
                call.out.json.open("", "[");
                for column in 0..row.len() {
                    write_value(&mut call.out.json, row.value(column)?);
                }
                call.out.json.close("]");
            }
        }
        call.out.json.close("]");
        call.out.json.number("position", cursor.position());
        call.end()
    }))
}

/// A column can mix types, so a value that JSON lacks is an object that names its type.
fn write_value(json: &mut JsonWriter, value: ValueRef<'_>) {
    let mut typed = |write: &dyn Fn(&mut JsonWriter)| {
        json.open("", "{");
        write(json);
        json.close("}");
    };
    match value {
        ValueRef::Int64(integer) if integer.unsigned_abs() > MAX_SAFE_INTEGER => {
            typed(&|json| json.number("int64", integer));
        }
        ValueRef::Float64(real) if !real.is_finite() => {
            typed(&|json| json.value("float64", real.to_string().replace("inf", "Infinity")));
        }
        ValueRef::Bytes(bytes) => typed(&|json| json.base64("base64", bytes)),
        ValueRef::Null => json.value("", ()),
        ValueRef::Int64(integer) => json.value("", integer),
        ValueRef::Float64(real) => json.value("", real),
        ValueRef::String(text) => json.value("", text),
        ValueRef::Bool(flag) => json.value("", flag),
    }
}

//! Takes the values that operations need from their arguments.

use kimberlite_client::{
    AppendKey, AppendOptions, At, CallOptions, Error, ErrorCode, EventBatch, EventFilter, Place,
    ReadOptions, StreamAppend, StreamId, StreamOffset, StreamRef, SubjectCondition, Transaction,
    Value, bind_params, constant,
};
use kimberlite_wire::{AtKind, TransactRequest, ValueType};

use crate::generated_options;
use crate::message::Arguments;

pub fn stream(a: &mut Arguments) -> Result<StreamRef, Error> {
    Ok(if a.flag() { StreamRef::Name(a.text()?) } else { StreamRef::Id(StreamId(a.number())) })
}

/// The options of a call, which precede the operation's own arguments.
pub fn options(a: &mut Arguments) -> CallOptions {
    let (timeout_ms, min_position, stale) = (a.number(), a.number(), a.number());
    CallOptions {
        timeout_ms: (timeout_ms != 0).then_some(timeout_ms),
        min_position,
        stale: stale != 0,
    }
}

/// Whether a write has options; if so, its key, its conditions and the generated ones.
pub fn write_options(a: &mut Arguments) -> Result<AppendOptions, Error> {
    let mut options = AppendOptions::default();
    if !a.flag() {
        return Ok(options);
    }
    options.key = a.flag().then(|| AppendKey { producer_id: a.number(), sequence: a.number() });
    for _ in 0..a.number() {
        let (stream_id, since_offset) = (a.number(), a.number());
        options.conditions.push(SubjectCondition { stream_id, since_offset, subject: a.text()? });
    }
    generated_options::append(a, options)
}

/// The start, the limits, the filter and the generated options of a read.
pub fn read_options(a: &mut Arguments) -> Result<ReadOptions, Error> {
    let mut options = ReadOptions::default();
    options.from_offset = a.number();
    options.max_events = a.number();
    options.max_bytes = a.number();
    options.filter = filter(a)?;
    Ok(generated_options::read(a, options))
}

/// Packed events: the set of their attributes, their lengths, and their data and values.
pub fn batch(a: &mut Arguments) -> Result<EventBatch, Error> {
    let attributes = a.number() as u32;
    columns(a, attributes)
}

/// Takes the lengths and the data of events that have these attributes.
pub fn columns(a: &mut Arguments, attributes: u32) -> Result<EventBatch, Error> {
    let lengths: Vec<u32> = a
        .bytes()
        .chunks_exact(4)
        .map(|length| u32::from_le_bytes(length.try_into().unwrap_or_default()))
        .collect();
    EventBatch::from_columns(&a.bytes(), &lengths, attributes)
}

pub fn at(a: &mut Arguments) -> Result<At, Error> {
    let (kind, value) = (a.number(), a.number());
    match u8::try_from(kind).ok().and_then(AtKind::from_number) {
        Some(AtKind::Now) => Ok(At::Now),
        Some(AtKind::Position) => Ok(At::Position(value)),
        Some(AtKind::Timestamp) => Ok(At::TimestampNs(value)),
        None => Err(Error::new(ErrorCode::InvalidArgument, format!("at_kind is {kind}"))),
    }
}

/// The parameters of a query: a type and a number each, and a piece for text, bytes and names.
pub fn parameters(sql: &str, a: &mut Arguments) -> Result<Vec<Value>, Error> {
    let (mut names, mut values) = (Vec::new(), Vec::new());
    for _ in 0..a.number() {
        let (kind, number) = (a.number(), a.number());
        if kind == u64::from(constant::PARAM_NAME) {
            names.push(a.text()?);
            continue;
        }
        values.push(match u8::try_from(kind).ok().and_then(ValueType::from_number) {
            Some(ValueType::Int64) => Value::Int64(number as i64),
            Some(ValueType::Float64) => Value::Float64(f64::from_bits(number)),
            Some(ValueType::Bool) => Value::Bool(number != 0),
            Some(ValueType::String) => Value::String(a.text()?),
            Some(ValueType::Bytes) => Value::Bytes(a.bytes().into()),
            Some(ValueType::Null) | None => Value::Null,
        });
    }
    bind_params(sql, &names, values)
}

pub fn place(a: &mut Arguments) -> Place {
    Place { position: a.number(), stream_id: a.number(), offset: a.number() }
}

/// Whether there is a filter; then its classes, its prefix, its types and its subjects.
pub fn filter(a: &mut Arguments) -> Result<Option<EventFilter>, Error> {
    if a.number() == 0 {
        return Ok(None);
    }
    Ok(Some(EventFilter::from_wire(kimberlite_wire::EventFilter {
        data_classes: a.number() as u32,
        stream_prefix: a.text()?,
        types: a.texts()?,
        subjects: a.texts()?,
    })))
}

/// The numbers of all parts and of appends; for each part a stream, an offset and a number of
/// events; then the events.
pub fn transaction(a: &mut Arguments, has_names: bool) -> Result<Transaction, Error> {
    let (parts, appends) = (a.number(), a.number());
    let mut request = TransactRequest::default();
    for index in 0..parts {
        let (stream_id, offset, count) = (a.number(), a.number(), a.number() as u32);
        if index < appends {
            request.appends.push(StreamAppend { stream_id, expected_offset: offset, count });
        } else {
            request.unchanged.push(StreamOffset { stream_id, offset });
        }
    }
    // Its errors say more than those about the events as a whole. Parts with names all have the id
    // 0, so the core checks them later.
    if !has_names {
        request.check()?;
    }
    Ok(Transaction::from_parts(request.appends, request.unchanged, batch(a)?))
}

//! The operations. Each returns what the native addon of @kimberlite/client returns for the same
//! arguments.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_client::{
    AppendKey, At, CallOptions, Client, Config, DataClass, Error, ErrorCode, EventBatch,
    ExpectedOffset, PackedCells, Page, QueryResult, Stop, StreamId, StreamInfo, Value,
    VerifyResponse,
};
use kimberlite_wire::constant::FOREVER;
use kimberlite_wire::{AtKind, CompletionKind, ValueType};

use crate::handles::{self, Exclusive, Handle};
use crate::message::{Arguments, write};
use crate::response::{CallResponse, CallResult};
use crate::tasks;

/// Starts an operation.
pub fn start(operation: u8, tag: u32, mut a: Arguments) {
    let Some(operation) = CompletionKind::from_number(operation) else {
        return tasks::start(tag, None, async move { Err(unknown(operation)) });
    };
    if operation == CompletionKind::Append {
        let stop = Arc::new(Stop::default());
        return tasks::start(tag, Some(Arc::clone(&stop)), append(a, stop));
    }
    tasks::start(tag, None, async move { call(operation, &mut a).await });
}

fn unknown(operation: u8) -> Error {
    let detail = format!("the module has no operation {operation}");
    Error::new(ErrorCode::VersionMismatch, detail)
}

async fn call(operation: CompletionKind, a: &mut Arguments) -> CallResult {
    match operation {
        CompletionKind::Connect => connect(a).await,
        CompletionKind::Close => {
            let (number, timeout_ms) = (a.number(), a.number());
            match handles::remove(number) {
                Some(Handle::Client(client)) => client.close(timeout_ms).await?,
                _ => return Ok(CallResponse::default()),
            }
            Ok(CallResponse::default())
        }
        CompletionKind::ReaderNext => {
            let page = handles::pages(a.number())?.with(async |pages| pages.next().await).await?;
            Ok(page.as_ref().map(of_page).unwrap_or_default())
        }
        CompletionKind::CursorNext => {
            let cursor = handles::cursor(a.number())?;
            let rows = cursor.with(async |cursor| cursor.next_batch().await).await?;
            rows.as_ref().map_or_else(|| Ok(CallResponse::default()), of_rows)
        }
        CompletionKind::SubscriptionNext => {
            let (number, timeout_ms) = (a.number(), a.number());
            let timeout = (timeout_ms != FOREVER).then(|| Duration::from_millis(timeout_ms));
            let page = handles::subscription(number)?.next(timeout).await?;
            Ok(page.as_ref().map(of_page).unwrap_or_default())
        }
        _ => of_client(operation, a).await,
    }
}

async fn of_client(operation: CompletionKind, a: &mut Arguments) -> CallResult {
    let client = handles::client(a.number())?;
    let options = options(a);
    let numbers = |numbers: &[u64]| Ok(CallResponse::of(numbers, Vec::new()));
    match operation {
        CompletionKind::CreateStream => {
            let number = a.number();
            let class = u8::try_from(number).ok().and_then(DataClass::from_number);
            let class = class.ok_or_else(|| {
                let detail =
                    format!("data_class is {number}; use PHI (0), NonPHI (1) or Deidentified (2)");
                Error::new(ErrorCode::InvalidDataClass, detail)
            })?;
            numbers(&[client.create_stream(&a.text()?, class, &options).await?.0])
        }
        CompletionKind::OpenProducer => numbers(&[client.open_producer(&options).await?]),
        CompletionKind::ReadPage => {
            let (stream, from, events, bytes) =
                (StreamId(a.number()), a.number(), a.number(), a.number());
            Ok(of_page(&client.read(stream, from, events, bytes, &options).await?))
        }
        CompletionKind::Subscribe => {
            let subscription = client.subscribe(StreamId(a.number()), a.number(), &options).await?;
            numbers(&[handles::add(Handle::Subscription(subscription.into()))])
        }
        CompletionKind::Query => {
            let (at, sql) = (at(a)?, a.text()?);
            let result = client.query(&sql, &parameters(a)?, at, &options).await?;
            with_columns(of_rows(&result)?, &result)
        }
        CompletionKind::QueryCursor => {
            let (at, sql) = (at(a)?, a.text()?);
            let cursor = client.query_cursor(&sql, &parameters(a)?, at, &options).await?;
            let schema = cursor.schema();
            let number = handles::add(Handle::Cursor(Exclusive::new(cursor).into()));
            with_columns(CallResponse::of(&[number, schema.position()], Vec::new()), &schema)
        }
        CompletionKind::Verify => {
            let (stream, locally) = (StreamId(a.number()), a.number() != 0);
            Ok(of_verification(&if locally {
                client.verify_locally(stream, &options).await?
            } else {
                client.verify(stream, &options).await?
            }))
        }
        CompletionKind::ListStreams => Ok(of_streams(&client.list_streams(&options).await?)),
        CompletionKind::StreamInfo => {
            let by_name = a.number() != 0;
            Ok(of_streams(&[if by_name {
                client.stream_by_name(&a.text()?, &options).await?
            } else {
                client.stream_info(StreamId(a.number()), &options).await?
            }]))
        }
        CompletionKind::CreateTenant => {
            numbers(&[u64::from(client.create_tenant(a.number(), &options).await?)])
        }
        CompletionKind::DeleteTenant => {
            client.delete_tenant(a.number(), &options).await?;
            numbers(&[])
        }
        CompletionKind::ListTenants => {
            Ok(CallResponse::of(&[], write(&client.list_tenants(&options).await?, &[])))
        }
        _ => Err(unknown(operation.number())),
    }
}

/// The options of a call, which precede the operation's own arguments.
fn options(a: &mut Arguments) -> CallOptions {
    let (timeout_ms, min_position, stale) = (a.number(), a.number(), a.number());
    CallOptions {
        timeout_ms: (timeout_ms != 0).then_some(timeout_ms),
        min_position,
        stale: stale != 0,
    }
}

async fn connect(a: &mut Arguments) -> CallResult {
    let tenant_id = a.number();
    let addresses: Result<Vec<String>, Error> = (0..a.number()).map(|_| a.text()).collect();
    let mut config = Config::new(addresses?).tenant(tenant_id);
    let token = a.text()?;
    config.auth_token = (!token.is_empty()).then_some(token);
    for _ in 0..a.number() {
        let (is_text, name) = (a.number() != 0, a.text()?);
        if is_text {
            config.options.set_string(&name, &a.text()?)?;
        } else {
            config.options.set_u64(&name, a.number())?;
        }
    }
    let client = Client::connect(config).await?;
    Ok(CallResponse::of(&[handles::add(Handle::Client(client))], Vec::new()))
}

async fn append(mut a: Arguments, stop: Arc<Stop>) -> CallResult {
    let client = handles::client(a.number())?;
    let options = options(&mut a);
    let has_key = a.number() != 0;
    let key = has_key.then(|| AppendKey { producer_id: a.number(), sequence: a.number() });
    let (stream, expected) = (StreamId(a.number()), ExpectedOffset::from_number(a.number()));
    let events = batch(&mut a)?;
    let done = client.append_until(&stop, key, stream, expected, events, &options).await?;
    Ok(CallResponse::of(&[done.first_offset, done.position, done.timestamp_ns], Vec::new()))
}

/// Packed events: the set of their attributes, their lengths, and their data and values.
pub fn batch(a: &mut Arguments) -> Result<EventBatch, Error> {
    let attributes = a.number() as u32;
    let lengths: Vec<u32> = a
        .bytes()
        .chunks_exact(4)
        .map(|length| u32::from_le_bytes(length.try_into().unwrap_or_default()))
        .collect();
    EventBatch::from_columns(&a.bytes(), &lengths, attributes)
}

fn at(a: &mut Arguments) -> Result<At, Error> {
    let (kind, value) = (a.number(), a.number());
    match u8::try_from(kind).ok().and_then(AtKind::from_number) {
        Some(AtKind::Now) => Ok(At::Now),
        Some(AtKind::Position) => Ok(At::Position(value)),
        Some(AtKind::Timestamp) => Ok(At::TimestampNs(value)),
        None => Err(Error::new(ErrorCode::InvalidArgument, format!("at_kind is {kind}"))),
    }
}

/// The parameters of a query: a type and a number each, and a piece for text and bytes.
fn parameters(a: &mut Arguments) -> Result<Vec<Value>, Error> {
    (0..a.number())
        .map(|_| {
            let (kind, number) = (a.number(), a.number());
            Ok(match u8::try_from(kind).ok().and_then(ValueType::from_number) {
                Some(ValueType::Int64) => Value::Int64(number as i64),
                Some(ValueType::Float64) => Value::Float64(f64::from_bits(number)),
                Some(ValueType::Bool) => Value::Bool(number != 0),
                Some(ValueType::String) => Value::String(a.text()?),
                Some(ValueType::Bytes) => Value::Bytes(a.bytes().into()),
                Some(ValueType::Null) | None => Value::Null,
            })
        })
        .collect()
}

/// The bytes of a column of numbers.
fn bytes_of<const N: usize>(numbers: impl Iterator<Item = [u8; N]>) -> Vec<u8> {
    numbers.flatten().collect()
}

/// A page. JavaScript reads the pieces as one: timestamps, lengths, the ends of the attributes'
/// values, data, and those values.
pub fn of_page(page: &Page) -> CallResponse {
    let words = |words: &[u32]| bytes_of(words.iter().map(|word| word.to_le_bytes()));
    let timestamps = bytes_of(page.timestamps().iter().map(|time| time.to_le_bytes()));
    let columns = page.attribute_columns();
    let numbers = [
        page.count() as u64,
        page.first_offset(),
        page.end_offset(),
        page.position(),
        u64::from(columns.set()),
        page.data().len() as u64,
    ];
    let (lengths, ends) = (words(page.lens()), words(columns.ends()));
    let pieces = [&timestamps, &lengths, &ends, page.data(), columns.data()];
    CallResponse::of(&numbers, write(&[], &pieces))
}

/// The rows of a result: values, types and heap.
fn of_rows(result: &QueryResult) -> CallResult {
    let cells = PackedCells::of(result)?;
    let values = bytes_of(cells.values.iter().map(|value| value.to_le_bytes()));
    let numbers = [result.row_count() as u64, result.column_count() as u64, result.position()];
    Ok(CallResponse::of(&numbers, write(&[], &[&values, &cells.types, &cells.heap])))
}

/// Adds a second message: the name and the declared type of each column.
fn with_columns(mut response: CallResponse, result: &QueryResult) -> CallResult {
    let texts: Vec<&[u8]> = result
        .columns()
        .iter()
        .flat_map(|column| [column.name.as_bytes(), column.declared_type.as_bytes()])
        .collect();
    response.more = write(&[], &texts);
    Ok(response)
}

fn of_streams(streams: &[StreamInfo]) -> CallResponse {
    let numbers: Vec<u64> = streams
        .iter()
        .flat_map(|stream| {
            [
                stream.stream_id,
                u64::from(stream.data_class),
                stream.next_offset,
                stream.created_ns,
                stream.last_timestamp_ns,
                stream.data_bytes,
            ]
        })
        .collect();
    let pieces: Vec<&[u8]> =
        streams.iter().flat_map(|stream| [stream.name.as_bytes(), &stream.head]).collect();
    CallResponse::of(&[], write(&numbers, &pieces))
}

fn of_verification(found: &VerifyResponse) -> CallResponse {
    let numbers = [found.count, found.first_bad_offset, found.position, u64::from(found.valid)];
    CallResponse::of(&numbers, write(&[], &[&found.head]))
}

/// Creates a reader, without a request to the database.
pub fn reader(a: &mut Arguments) -> CallResult {
    let client = handles::client(a.number())?;
    let options = options(a);
    let pages = client.pages(StreamId(a.number()), a.number(), a.number()).with_options(options);
    Ok(CallResponse::of(&[handles::add(Handle::Pages(Exclusive::new(pages).into()))], Vec::new()))
}

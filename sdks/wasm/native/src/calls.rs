//! The operations. Each returns what the native addon of @kimberlite/client returns for the same
//! arguments.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_client::aggregate::{self, Command};
use kimberlite_client::{
    Client, Config, ConnectOptions, Error, ErrorCode, Place, Stop, StreamId, StreamRef,
    SubscribeOptions,
};
use kimberlite_wire::CompletionKind;
use kimberlite_wire::constant::{ANY_OFFSET, FOREVER, REPEAT_UNKNOWN};

use crate::generated_options;
use crate::handles::{self, Exclusive, Handle};
use crate::message::{Arguments, write};
use crate::response::{CallResponse, CallResult};
use crate::results::{of_page, of_rows, of_stream, with_columns};
use crate::tasks;
use crate::values::{
    at, batch, columns, filter, options, parameters, place, read_options, stream, transaction,
    write_options,
};

/// Starts an operation.
pub fn start(operation: u8, tag: u32, mut a: Arguments) {
    let Some(operation) = CompletionKind::from_number(operation) else {
        return tasks::start(tag, None, async move { Err(unknown(operation)) });
    };
    if matches!(operation, CompletionKind::Append | CompletionKind::Transact) {
        let stop = Arc::new(Stop::default());
        return tasks::start(tag, Some(Arc::clone(&stop)), append(operation, a, stop));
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
            let (number, ticket, timeout_ms) = (a.number(), a.number(), a.number());
            let timeout = (timeout_ms != FOREVER).then(|| Duration::from_millis(timeout_ms));
            handles::subscription(number)?.wait(ticket, timeout).await?;
            Ok(CallResponse::default())
        }
        CompletionKind::CommitReader => {
            let (reader, options) = (handles::subscription(a.number())?, options(a));
            reader.commit_with(place(a), &options).await?;
            Ok(CallResponse::default())
        }
        CompletionKind::Subscribe => subscribe(a).await,
        _ => of_client(operation, a).await,
    }
}

async fn of_client(operation: CompletionKind, a: &mut Arguments) -> CallResult {
    let client = handles::client(a.number())?;
    let options = options(a);
    match operation {
        CompletionKind::CreateStream => {
            let class = a.data_class()?;
            let (id, _) = client.create_stream_with(&a.text()?, class, a.flag(), &options).await?;
            Ok(CallResponse::of(&[id.0], Vec::new()))
        }
        CompletionKind::ReadPage => {
            let (stream, read) = (stream(a)?, read_options(a)?);
            Ok(of_page(&match stream {
                StreamRef::Id(id) => client.read_with(id, &read, &options).await?,
                StreamRef::Name(name) => client.read_named(&name, &read, &options).await?,
            }))
        }
        CompletionKind::Query => {
            let (at, sql) = (at(a)?, a.text()?);
            let result = client.query(&sql, &parameters(&sql, a)?, at, &options).await?;
            with_columns(of_rows(&result)?, &result)
        }
        CompletionKind::QueryCursor => {
            let (at, sql) = (at(a)?, a.text()?);
            let cursor = client.query_cursor(&sql, &parameters(&sql, a)?, at, &options).await?;
            let schema = cursor.schema();
            let number = handles::add(Handle::Cursor(Exclusive::new(cursor).into()));
            with_columns(CallResponse::of(&[number, schema.position()], Vec::new()), &schema)
        }
        CompletionKind::StreamInfo => Ok(of_stream(&match stream(a)? {
            StreamRef::Id(id) => client.stream_info(id, &options).await?,
            StreamRef::Name(name) => client.stream_by_name(&name, &options).await?,
        })),
        CompletionKind::Invoke => {
            let (number, arguments) = (a.number() as u32, a.bytes());
            Ok(of_record(&kimberlite_client::invoke(&client, number, &arguments, &options).await?))
        }
        _ => Err(unknown(operation.number())),
    }
}

async fn connect(a: &mut Arguments) -> CallResult {
    let tenant_id = a.number();
    let mut config = Config::new(a.texts()?).tenant(tenant_id);
    let token = a.text()?;
    config.auth_token = (!token.is_empty()).then_some(token);
    let mut extra = ConnectOptions::default();
    for _ in 0..a.number() {
        let (is_text, name) = (a.flag(), a.text()?);
        if is_text {
            extra.set_string(&mut config.options, &name, &a.text()?)?;
        } else {
            config.options.set_u64(&name, a.number())?;
        }
    }
    let client = Client::connect_with(config, extra).await?;
    Ok(CallResponse::of(&[handles::add(Handle::Client(client))], Vec::new()))
}

/// Subscribes to one stream, follows many, or opens a named reader.
async fn subscribe(a: &mut Arguments) -> CallResult {
    let (client, options) = (handles::client(a.number())?, options(a));
    let (of_many, has_name, from) = (a.flag(), a.flag(), place(a));
    let filter = filter(a)?;
    let mut subscribe = match (has_name, of_many) {
        (true, false) => SubscribeOptions::stream_named(a.text()?, from.offset),
        (true, true) => SubscribeOptions::all_streams(from).name(a.text()?),
        (false, true) => SubscribeOptions::all_streams(from),
        (false, false) => SubscribeOptions::stream(StreamId(from.stream_id), from.offset),
    };
    if let Some(filter) = filter {
        subscribe = subscribe.filter(filter);
    }
    let subscription =
        client.subscribe_with(generated_options::subscribe(a, subscribe), &options).await?;
    Ok(CallResponse::of(&[handles::add(Handle::Subscription(subscription.into()))], Vec::new()))
}

/// Appends to one stream, or in a transaction to several, or takes a command's step.
async fn append(operation: CompletionKind, mut a: Arguments, stop: Arc<Stop>) -> CallResult {
    let client = handles::client(a.number())?;
    let options = options(&mut a);
    let mut checks = write_options(&mut a)?;
    if operation == CompletionKind::Transact {
        let transaction = transaction(&mut a, checks.stream_names.is_some())?;
        let done = client.transact_with(&stop, transaction, &checks, &options).await?;
        let numbers = [done.position, done.timestamp_ns, 0, repeat(done.repeated)];
        return Ok(CallResponse::of(&numbers, write(&done.first_offsets, &[])));
    }
    // Only a step has the numbers of a command.
    let mut numbers = Vec::from_iter((0..a.number()).map(|_| a.number()));
    if !numbers.is_empty() {
        let mut command = Command::unpack(&numbers, &a.bytes())?;
        let has_events = command.event_count() > 0;
        let attributes = aggregate::packed_attributes(&numbers)?;
        let events = has_events.then(|| columns(&mut a, attributes)).transpose()?;
        let page = aggregate::step(&client, &stop, &mut command, events, &options).await?;
        command.update(&mut numbers);
        let mut response = of_page(&page);
        response.more = write(&numbers, &[]);
        return Ok(response);
    }
    let stream = stream(&mut a)?;
    checks.expected_offset = Some(a.number()).filter(|offset| *offset != ANY_OFFSET);
    let events = batch(&mut a)?;
    let result = client.append_result(&stop, &stream, events, &checks, &options).await?;
    let (done, repeat) = (result.appended, repeat(result.repeated));
    Ok(CallResponse::of(&[done.first_offset, done.position, done.timestamp_ns, repeat], Vec::new()))
}

fn repeat(repeated: Option<bool>) -> u64 {
    repeated.map_or(REPEAT_UNKNOWN.into(), u64::from)
}

/// Runs an administrative call that needs no client.
pub fn invoke_offline(a: &mut Arguments) -> CallResult {
    Ok(of_record(&kimberlite_client::invoke_offline(a.number() as u32, &a.bytes())?))
}

fn of_record(record: &[u8]) -> CallResponse {
    CallResponse::of(&[], write(&[], &[record]))
}

/// Creates a reader, without a request to the database.
pub fn reader(a: &mut Arguments) -> CallResult {
    let client = handles::client(a.number())?;
    let options = options(a);
    let (stream, read) = (stream(a)?, read_options(a)?);
    let pages = match stream {
        StreamRef::Id(id) => client.pages_with(id, read),
        StreamRef::Name(name) => client.pages_named(&name, read),
    };
    let pages = pages.with_options(options);
    Ok(CallResponse::of(&[handles::add(Handle::Pages(Exclusive::new(pages).into()))], Vec::new()))
}

/// Creates a client that acts for a person, without a request to the database.
pub fn acting_for(a: &mut Arguments) -> CallResult {
    let acting = handles::client(a.number())?.acting_for(&a.text()?, &a.text()?)?;
    Ok(CallResponse::of(&[handles::add(Handle::Client(acting))], Vec::new()))
}

/// The place after the last page that was taken from a subscription.
pub fn subscription_place(a: &mut Arguments) -> CallResult {
    let Place { position, stream_id, offset } = handles::subscription(a.number())?.place();
    Ok(CallResponse::of(&[position, stream_id, offset], Vec::new()))
}

/// Polls a subscription. The response is its page, if any; the second message has the rest.
pub fn subscription_poll(a: &mut Arguments) -> CallResult {
    let delivery = handles::subscription(a.number())?.poll(a.flag())?;
    let mut response = delivery.page.as_ref().map(of_page).unwrap_or_default();
    let Place { position, stream_id, offset } = delivery.place;
    let (action, state) = (delivery.action.number().into(), delivery.state.number().into());
    let numbers = [action, state, delivery.ticket, delivery.valid_ms, position, stream_id, offset];
    response.more = write(&numbers, &[]);
    Ok(response)
}

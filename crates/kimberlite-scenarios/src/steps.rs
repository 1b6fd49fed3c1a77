//! The driver's calls, each through the client's public API.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use kimberlite::{Consumer, Message};
use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::constant::FROM_NOW;
use kimberlite_client::{
    AppendKey, AppendOptions, At, ClientOptions, Config, ConnectOptions, Error, EventBatch, Page,
    Place, ReadOptions, Stop, SubjectCondition, SubscribeOptions, SubscriptionState, Transaction,
    Value, block_on, from_cloud_events,
};
use serde_json::{Value as Json, json};

use crate::values::{
    Argument, call_options, cell, contents, data_class, filter, hex, new_events, parameter, stored,
};
use crate::{aggregate, generated_admin, generated_options};

const CLOSE_TIMEOUT_MS: u64 = 60_000;
const NS_IN_SECOND: i64 = 1_000_000_000;

/// The clients and subscriptions by handle.
#[derive(Default)]
pub struct Driver {
    clients: HashMap<u64, Client>,
    subscriptions: HashMap<u64, Live>,
}

struct Live {
    subscription: Subscription,
    /// The place after each event that `next_page` has returned.
    places: Vec<Place>,
    /// The rest of the page in which `take` stopped, and whether each event ends a transaction.
    buffer: VecDeque<(Json, bool)>,
}

impl Driver {
    pub fn call(&mut self, op: &str, a: &Json) -> Result<Json, Error> {
        match op {
            "connect" => {
                self.clients.insert(a["handle"].number(), connect(a)?);
            }
            "acting_for" => {
                let purpose = a["purpose"].as_str().unwrap_or_default();
                let acting = self.client(a).acting_for(a["user"].text(), purpose)?;
                self.clients.insert(a["handle"].number(), acting);
            }
            "subscribe" | "follow" | "reader" => {
                let subscription = subscribe(self.client(a), op, a)?;
                let live = Live { subscription, places: Vec::new(), buffer: VecDeque::new() };
                self.subscriptions.insert(a["handle"].number(), live);
            }
            "close_client" => self.client(a).close(CLOSE_TIMEOUT_MS)?,
            "close_subscription" => self.live(a).subscription.close(),
            "commit" => {
                let live = self.live(a);
                live.subscription.commit(live.places[a["event"].number() as usize])?;
            }
            "place" => {
                let place = self.live(a).subscription.place();
                return Ok(json!([place.position, place.stream_id, place.offset]));
            }
            "aggregate" => {
                let client = facade(self.client(a), a);
                return aggregate::call(client, a, |op, nested| self.call(op, nested));
            }
            "next_page" => return self.live(a).next_page(a),
            "take" => return self.live(a).take(a),
            _ => return call(self.client(a), op, a),
        }
        Ok(json!([]))
    }

    fn client(&self, a: &Json) -> &Client {
        &self.clients[&a["client"].number()]
    }

    fn live(&mut self, a: &Json) -> &mut Live {
        self.subscriptions.get_mut(&a["subscription"].number()).expect("an open subscription")
    }
}

impl Live {
    fn next_page(&mut self, a: &Json) -> Result<Json, Error> {
        let page = self.subscription.next(Some(Duration::from_millis(a["timeout_ms"].number())))?;
        let sources = page.iter().flat_map(Page::events_with_sources);
        self.places.extend(sources.map(|(.., source)| source.next_place));
        let events = page.map(|page| stored(&page, a)).unwrap_or_default();
        Ok(json!([events, self.subscription.state().name()]))
    }

    /// Rust delivers whole pages, so a per-event loop checks the state between events.
    fn take(&mut self, a: &Json) -> Result<Json, Error> {
        let (mut events, mut ends) = (Vec::new(), Vec::new());
        for _ in 0..a["wanted"].number() {
            if self.buffer.is_empty() || self.subscription.state() == SubscriptionState::Closed {
                let Some(page) = self.subscription.next(None)? else { break };
                let ends = (0..page.count()).map(|index| page.ends_transaction(index));
                self.buffer = stored(&page, &Json::Null).into_iter().zip(ends).collect();
            }
            let (event, is_end) = self.buffer.pop_front().expect("a page has events");
            events.push(event);
            ends.push(is_end);
        }
        let is_drained = self.buffer.is_empty();
        let state =
            if is_drained { self.subscription.state() } else { SubscriptionState::CatchingUp };
        Ok(json!([events, ends, state.name()]))
    }
}

fn connect(a: &Json) -> Result<Client, Error> {
    let mut options = ClientOptions::default();
    let mut extra = ConnectOptions::default();
    for (name, value) in a["options"].as_object().into_iter().flatten() {
        match value {
            Json::String(text) => extra.set_string(&mut options, name, text)?,
            Json::Bool(flag) => extra.set_string(&mut options, name, &flag.to_string())?,
            _ => options.set_u64(name, value.number())?,
        }
    }
    let addresses = a["addresses"].items().iter().map(Json::text);
    let config = Config::new(addresses).tenant(a["tenant"].number()).options(options);
    let config = if a["token"] == "" { config } else { config.token(a["token"].text()) };
    Client::connect_with(config, extra)
}

fn subscribe(client: &Client, op: &str, a: &Json) -> Result<Subscription, Error> {
    let position = || if a["from_now"] == true { FROM_NOW } else { a["from_position"].number() };
    let offset = a["from_offset"].number();
    let start = match op {
        "subscribe" => SubscribeOptions::stream(a["stream"].stream(), offset),
        "reader" => SubscribeOptions::reader(a["name"].text(), position()),
        _ => {
            let stream_id = a["from_stream"].number();
            SubscribeOptions::all_streams(Place { position: position(), stream_id, offset })
        }
    };
    let mut options = generated_options::subscribe(a, start)?;
    if let Some(given) = a.get("filter") {
        options = options.filter(filter(given)?);
    }
    client.subscribe_with(options, &call_options(a))
}

/// The calls that open and close nothing.
fn call(client: &Client, op: &str, a: &Json) -> Result<Json, Error> {
    let options = &call_options(a);
    Ok(match op {
        "create_stream" => {
            let (name, class) = (a["name"].text(), data_class(&a["data_class"])?);
            let (client, exact) = (client.to_async(), a["exact_name"] == true);
            let (id, _) = block_on(client.create_stream_with(name, class, exact, options))?;
            json!([id.0])
        }
        "append" => append(client, a)?,
        "transact" => transact(client, a)?,
        "read" => {
            let page = client.read_with(a["stream"].stream(), &read_options(a)?, options)?;
            json!([stored(&page, a), page.resume_offset(), page.stream_end_offset()])
        }
        "read_all" => {
            let pages = client.pages_with(a["stream"].stream(), read_options(a)?);
            let pages = pages.with_options(call_options(a)).map(|page| Ok(stored(&page?, a)));
            json!([pages.collect::<Result<Vec<_>, Error>>()?.concat()])
        }
        "from_cloud_events" => {
            let parsed = from_cloud_events(a["json"].text())?;
            let batch =
                (!parsed.is_empty()).then(|| EventBatch::from_events(parsed)).transpose()?;
            let page = Page::of_batch(batch.as_ref())?;
            json!([contents(&page).collect::<Json>()])
        }
        "to_cloud_events" => {
            let page = client.read(a["stream"].stream(), 0, 1000, 0, options)?;
            let lines = page
                .events_with_attributes()
                .map(|(event, attributes)| event.to_cloud_event(&attributes, a["source"].text()));
            json!([lines.collect::<Result<Vec<_>, _>>()?])
        }
        "stream_info" => {
            let s = match a["name"].as_str() {
                Some(name) => client.stream_by_name(name, options)?,
                None => client.stream_info(a["stream"].stream(), options)?,
            };
            let (created, last, head) = (s.created_ns, s.last_timestamp_ns, hex(&s.head));
            json!([
                s.stream_id,
                s.name,
                s.data_class,
                s.next_offset,
                s.data_bytes,
                created,
                last,
                head
            ])
        }
        "query" => query(client, a)?,
        "consume" => consume(client, a)?,
        _ => generated_admin::call(client, op, a)?,
    })
}

fn read_options(a: &Json) -> Result<ReadOptions, Error> {
    let mut read = ReadOptions::from_offset(a["from_offset"].number());
    (read.max_events, read.max_bytes) = (a["max_events"].number(), a["max_bytes"].number());
    read.filter = a.get("filter").map(filter).transpose()?;
    generated_options::read(a, read)
}

fn append_options(a: &Json) -> Result<AppendOptions, Error> {
    let mut options = generated_options::append(a, AppendOptions::default())?;
    let key = |producer_id| AppendKey { producer_id, sequence: a["sequence"].number() };
    options.key = a["producer_id"].as_u64().map(key);
    options.expected_offset = a["expected_offset"].as_u64();
    options.conditions.extend(a["conditions"].items().iter().map(|given| SubjectCondition {
        stream_id: given["stream"].as_u64().unwrap_or(0),
        since_offset: given["offset"].number(),
        subject: given["subject"].text().to_string(),
    }));
    Ok(options)
}

fn append(client: &Client, a: &Json) -> Result<Json, Error> {
    let (events, append) = (EventBatch::from_events(new_events(a))?, append_options(a)?);
    let stream = match a["stream_name"].as_str() {
        Some(name) => name.into(),
        None => a["stream"].stream().into(),
    };
    let (client, never, options) = (client.to_async(), Stop::default(), call_options(a));
    let result = block_on(client.append_result(&never, &stream, events, &append, &options))?;
    let done = result.appended;
    Ok(json!([done.first_offset, done.count, done.timestamp_ns, done.position, result.repeated]))
}

fn transact(client: &Client, a: &Json) -> Result<Json, Error> {
    let mut transaction = Transaction::new();
    for part in a["appends"].items() {
        let (stream, events) = (part["stream"].stream(), new_events(part));
        transaction = match part["expected_offset"].as_u64() {
            Some(offset) => transaction.append_at(stream, offset, events),
            None => transaction.append(stream, events),
        };
    }
    for part in a["unchanged"].items() {
        transaction = transaction.unchanged(part["stream"].stream(), part["offset"].number());
    }
    let (client, never, options) = (client.to_async(), Stop::default(), call_options(a));
    let done = block_on(client.transact_with(&never, transaction, &append_options(a)?, &options))?;
    Ok(json!([done.first_offsets, done.repeated, done.timestamp_ns, done.position]))
}

fn query(client: &Client, a: &Json) -> Result<Json, Error> {
    // The column `timestamp` counts seconds, so the times to compare with it do, too.
    let times = a["times"].items().iter().map(|ns| Value::Int64(ns.number() as i64 / NS_IN_SECOND));
    let params: Vec<Value> = a["params"].items().iter().map(parameter).chain(times).collect();
    let at = a["at_position"].as_u64().map(At::Position);
    let at = at.or(a["at_timestamp_ns"].as_u64().map(At::TimestampNs)).unwrap_or(At::Now);
    let result = client.query(a["sql"].text(), &params, at, &call_options(a))?;
    let columns: Vec<&str> = result.columns().iter().map(|c| c.name.as_str()).collect();
    let (mut rows, mut times) = (Vec::new(), Vec::new());
    for row in result.rows() {
        let cells = (0..columns.len()).map(|column| row.value(column).map(cell));
        rows.push(cells.collect::<Result<Json, _>>()?);
        if !a["times"].items().is_empty() {
            let seconds: i64 = row.get(0)?;
            times.push(seconds * NS_IN_SECOND);
        }
    }
    Ok(json!([rows, columns, result.position(), times]))
}

/// Workers and aggregates belong to the crate `kimberlite`.
fn facade(core: &Client, a: &Json) -> kimberlite::blocking::Client {
    let client = kimberlite::blocking::Client::from(kimberlite::Client::from(core.to_async()));
    client.with_options(call_options(a))
}

fn consume(core: &Client, a: &Json) -> Result<Json, Error> {
    let options = SubscribeOptions::group(a["name"].text())
        .filter(filter(&a["filter"])?)
        .removal_notices(a["removals"] == true)
        .partitions(a["partitions"].number())
        .max_attempts(a["max_attempts"].number())
        .backoff_ms(a["backoff_ms"].number())
        .max_backoff_ms(a["max_backoff_ms"].number())
        .handler_timeout_ms(a["handler_timeout_ms"].number())
        .batch_size(a["batch_size"].number())
        .accept_gap(a["accept_gap"] == true)
        .unordered_streams(a["unordered_streams"] == true);
    let (consumer, mut left) = (Consumer::new(options), a["wanted"].number());
    let mut failing = a["fail_offsets"].items().to_vec();
    let [mut offsets, mut removed, mut batches, mut identities] = [(); 4].map(|()| Vec::new());
    let mut handle = |messages: Vec<Message>| {
        left = left.saturating_sub(1);
        if left == 0 {
            consumer.stop();
        }
        let mut events = Vec::new();
        for message in messages {
            match message {
                Message::Event(event, ()) => events.push(event),
                Message::Removal(notice) => {
                    removed.extend(
                        notice.ranges.iter().map(|r| json!([r.first_offset, r.end_offset])),
                    );
                }
            }
        }
        let own = Vec::from_iter(events.iter().map(|event| json!(event.event().offset)));
        identities.extend(events.iter().map(|event| json!(event.identity())));
        batches.extend(events.first().map(|_| json!(events.len())));
        offsets.extend(own.clone());
        let Some(index) = failing.iter().position(|offset| own.contains(offset)) else {
            return Ok(());
        };
        match a["signal"].text() {
            "retry_later" => events[0].retry_later(),
            "park" => events[0].park(),
            _ => {}
        }
        Err(failing.remove(index).number())
    };
    match a["batch_size"].number() {
        0 => facade(core, a).consume(&consumer, |message| handle(vec![message]))?,
        _ => facade(core, a).consume_batches(&consumer, handle)?,
    }
    Ok(json!([offsets, removed, batches, identities]))
}

//! The operations of the scenario language, each a call of the client.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{
    AppendKey, AppendOptions, At, ClientOptions, Config, DataClass, Error, ErrorCode, EventBatch,
    Page, Place, Stop, StreamId, StreamInfo, SubjectCondition, SubscribeOptions, SubscriptionState,
    Transaction, Value, block_on, from_cloud_events, to_cloud_event,
};
use serde_json::{Map, Value as Json, json};

use crate::arguments::{Arguments, Failure, Result, data_class, new_events};
use crate::consume::consume;
use crate::events::Events;
use crate::generated_admin;
use crate::values::{cell, hex, integer, parameter};

/// The time limit for closing a client.
const CLOSE_TIMEOUT_MS: u64 = 5000;
const NS_IN_SECOND: u64 = 1_000_000_000;

/// The clients, subscriptions and streams that a scenario has opened.
#[derive(Default)]
pub struct ScenarioState {
    clients: HashMap<String, Client>,
    subscriptions: HashMap<String, Subscription>,
    streams: HashMap<String, u64>,
    /// By subscription: the places after the events of its last `next`.
    places: HashMap<String, Vec<Place>>,
    /// By subscription: the page in which `take` stopped, and the index of its next event.
    buffers: HashMap<String, (Page, usize)>,
}

impl ScenarioState {
    /// Runs one operation and returns the fields of its result, or those of Kimberlite's error.
    pub fn call(
        &mut self,
        operation: &str,
        arguments: &Json,
    ) -> std::result::Result<Map<String, Json>, String> {
        let result = match self.operate(operation, &Arguments(arguments)) {
            Ok(result) => result,
            Err(Failure::Kimberlite(error)) => json!({
                "error": error.code.name(),
                "error_detail": error.detail,
                "error_retryable": error.is_retryable(),
                "error_reason": error.reason().number(),
                "error_stream_id": integer(error.stream_id().unwrap_or(0)),
            }),
            Err(Failure::Scenario(mistake)) => return Err(mistake),
        };
        result.as_object().cloned().ok_or_else(|| "the result is not an object".to_string())
    }

    /// Closes all subscriptions and clients.
    pub fn close(&mut self) {
        for subscription in self.subscriptions.values() {
            subscription.close();
        }
        for client in self.clients.values() {
            // A step may have closed the client already; what stays open ends with the process.
            let _ = client.close(CLOSE_TIMEOUT_MS);
        }
    }

    fn operate(&mut self, operation: &str, a: &Arguments<'_>) -> Result<Json> {
        a.check(operation, generated_admin::CALLS)?;
        match operation {
            "connect" => self.connect(a),
            "close" => self.close_one(a),
            "create_stream" => self.create_stream(a),
            "append" => self.append(a, None),
            "append_with_key" => self.append(a, Some(a.key()?)),
            "read" | "read_filtered" => self.read(a, operation != "read"),
            "read_all" => self.read_all(a),
            "subscribe" => self.subscribe(a),
            "next" => self.next(a),
            "take" => self.take(a),
            "from_cloud_events" => from_json(a),
            "to_cloud_events" => self.to_json(a),
            "query" => self.query(a),
            "stream_info" => self.stream_info(a),
            "acting_for" => {
                let acting =
                    self.client(a)?.acting_for(a.text("user", ""), a.text("purpose", ""))?;
                self.clients.insert(a.text("as", "").to_string(), acting);
                Ok(json!({}))
            }
            "transact" => self.transact(a),
            "follow" | "reader" => self.follow(a, operation == "reader"),
            "consume" => consume(self.client(a)?, a),
            "place" => {
                let Place { position, stream_id, offset } = self.subscription(a)?.place();
                let [position, stream_id, offset] = [position, stream_id, offset].map(integer);
                Ok(json!({ "position": position, "stream_id": stream_id, "next_offset": offset }))
            }
            "commit" => {
                let (places, event) =
                    (self.places.get(a.text("subscription", "sub")), a.u64("event", 0)?);
                let place = places.and_then(|places| places.get(event as usize));
                self.subscription(a)?
                    .commit(*place.ok_or(format!("there is no event {event}"))?)?;
                Ok(json!({}))
            }
            other => generated_admin::run(other, a, self.client(a)?, |key| {
                self.stream_of(a, a.0.get(key))
            }),
        }
    }

    fn client(&self, a: &Arguments<'_>) -> Result<&Client> {
        let name = a.text("client", "main");
        self.clients.get(name).ok_or_else(|| format!("no client is called {name}").into())
    }

    fn stream(&self, a: &Arguments<'_>) -> Result<StreamId> {
        self.stream_of(a, a.0.get("stream"))
    }

    /// A stream by its name or id; 0 for none.
    fn stream_of(&self, a: &Arguments<'_>, stream: Option<&Json>) -> Result<StreamId> {
        match stream.and_then(Json::as_str) {
            Some(name) => {
                let id = self.streams.get(name);
                id.copied()
                    .map(StreamId)
                    .ok_or_else(|| format!("no stream is called {name}").into())
            }
            None => Ok(StreamId(stream.map_or(Ok(0), |id| a.number(id))?)),
        }
    }

    fn connect(&mut self, a: &Arguments<'_>) -> Result<Json> {
        let mut options = ClientOptions::default();
        for (name, value) in a.0["options"].as_object().into_iter().flatten() {
            match value.as_str() {
                Some(text) => options.set_string(name, text)?,
                None => options.set_u64(name, a.number(value)?)?,
            }
        }
        let addresses = a.list("addresses").iter().filter_map(Json::as_str);
        let mut config = Config::new(addresses).tenant(a.u64("tenant", 1)?).options(options);
        let token = a.text("token", "");
        if !token.is_empty() {
            config = config.token(token);
        }
        let client = Client::connect(config)?;
        self.clients.insert(a.text("client", "main").to_string(), client);
        Ok(json!({}))
    }

    fn close_one(&mut self, a: &Arguments<'_>) -> Result<Json> {
        if a.0.get("subscription").is_some() {
            self.subscription(a)?.close();
        } else {
            self.client(a)?.close(CLOSE_TIMEOUT_MS)?;
        }
        Ok(json!({}))
    }

    fn create_stream(&mut self, a: &Arguments<'_>) -> Result<Json> {
        let name = a.text("name", "");
        let class = match a.0["data_class"].as_str() {
            Some(name) => data_class(name)?,
            None => {
                // `DataClass` cannot hold an unknown number, so the error is built here.
                let number = a.u64("data_class", 0)?;
                u8::try_from(number).ok().and_then(DataClass::from_number).ok_or_else(|| {
                    let detail = format!("data_class is {number}");
                    Error::new(ErrorCode::InvalidDataClass, detail)
                })?
            }
        };
        let (client, exact) = (self.client(a)?.to_async(), a.0["exact_name"] == true);
        let (StreamId(id), _) =
            block_on(client.create_stream_with(name, class, exact, &a.options()?))?;
        self.streams.insert(name.to_string(), id);
        Ok(json!({ "stream_id": integer(id) }))
    }

    fn append_options(&self, a: &Arguments<'_>, key: Option<AppendKey>) -> Result<AppendOptions> {
        let mut options = a.with_append_options(AppendOptions::default())?;
        options.key = key;
        options.expected_offset = a.optional("expected_offset")?;
        for (index, subject) in a.list("condition_subjects").iter().enumerate() {
            options.conditions.push(SubjectCondition {
                stream_id: self.stream_of(a, a.list("condition_streams").get(index))?.0,
                since_offset: a.number(&a.0["condition_offsets"][index])?,
                subject: subject.as_str().unwrap_or_default().to_string(),
            });
        }
        Ok(options)
    }

    fn append(&self, a: &Arguments<'_>, key: Option<AppendKey>) -> Result<Json> {
        let events = EventBatch::from_events(new_events(a)?)?;
        let (client, options) = (self.client(a)?.to_async(), a.options()?);
        let (never, append) = (Stop::default(), self.append_options(a, key)?);
        let stream = match a.0["stream"].as_str() {
            Some(name) if append.create_stream.is_some() => name.into(),
            _ => self.stream(a)?.into(),
        };
        let result = block_on(client.append_result(&never, &stream, events, &append, &options))?;
        let appended = result.appended;
        Ok(json!({
            "first_offset": integer(appended.first_offset),
            "count": appended.count,
            "timestamp_ns": integer(appended.timestamp_ns),
            "position": integer(appended.position),
            "repeated": result.repeated,
        }))
    }

    fn transact(&self, a: &Arguments<'_>) -> Result<Json> {
        let (mut transaction, mut events) = (Transaction::new(), new_events(a)?.into_iter());
        for (index, (stream, count)) in a.list("streams").iter().zip(a.list("counts")).enumerate() {
            let stream = self.stream_of(a, Some(stream))?;
            let events = events.by_ref().take(a.number(count)? as usize);
            transaction = match a.list("offsets").get(index).filter(|offset| !offset.is_null()) {
                Some(offset) => transaction.append_at(stream, a.number(offset)?, events),
                None => transaction.append(stream, events),
            };
        }
        for (stream, offset) in a.list("unchanged_streams").iter().zip(a.list("unchanged_offsets"))
        {
            transaction =
                transaction.unchanged(self.stream_of(a, Some(stream))?, a.number(offset)?);
        }
        let key = Some(a.key()?).filter(|key| key.producer_id != 0);
        let (client, never, options) = (self.client(a)?.to_async(), Stop::default(), a.options()?);
        let append = self.append_options(a, key)?;
        let done = block_on(client.transact_with(&never, transaction, &append, &options))?;
        Ok(json!({
            "repeated": done.repeated,
            "first_offsets": done.first_offsets.into_iter().map(integer).collect::<Json>(),
            "timestamp_ns": integer(done.timestamp_ns),
            "position": integer(done.position),
        }))
    }

    fn follow(&mut self, a: &Arguments<'_>, is_named: bool) -> Result<Json> {
        let position = a.start_position()?;
        if is_named {
            return self.open(a, SubscribeOptions::reader(a.text("name", ""), position));
        }
        let StreamId(stream_id) = self.stream_of(a, a.0.get("from_stream"))?;
        let offset = a.u64("from_offset", 0)?;
        self.open(a, SubscribeOptions::all_streams(Place { position, stream_id, offset }))
    }

    fn read(&self, a: &Arguments<'_>, is_filtered: bool) -> Result<Json> {
        let mut read = a.read_options("max_events")?;
        if is_filtered {
            read.filter.get_or_insert_default();
        }
        let page = self.client(a)?.read_with(self.stream(a)?, &read, &a.options()?)?;
        let timestamps: Vec<Json> = page.timestamps().iter().map(|t| integer(*t)).collect();
        let mut result = Events::default();
        result.add(&page);
        let mut result = result.json();
        result["timestamps"] = timestamps.into();
        result["next_offset"] = integer(page.next_offset());
        result["resume_offset"] = integer(page.resume_offset());
        result["stream_end_offset"] = integer(page.stream_end_offset());
        Ok(result)
    }

    fn read_all(&self, a: &Arguments<'_>) -> Result<Json> {
        let pages = self.client(a)?.pages_with(self.stream(a)?, a.read_options("page_events")?);
        let mut events = Events::default();
        for page in pages.with_options(a.options()?) {
            events.add(&page?);
        }
        Ok(events.json())
    }

    fn to_json(&self, a: &Arguments<'_>) -> Result<Json> {
        let page = self.client(a)?.read(self.stream(a)?, 0, 1000, 0, &a.options()?)?;
        let lines = page.events_with_attributes().map(|(event, attributes)| {
            to_cloud_event(event.data, &attributes, event.offset, a.text("source", ""))
        });
        Ok(json!({ "lines": lines.collect::<std::result::Result<Vec<_>, _>>()? }))
    }

    fn subscription(&self, a: &Arguments<'_>) -> Result<&Subscription> {
        let name = a.text("subscription", "sub");
        let found = self.subscriptions.get(name);
        found.ok_or_else(|| format!("no subscription is called {name}").into())
    }

    fn subscribe(&mut self, a: &Arguments<'_>) -> Result<Json> {
        self.open(a, SubscribeOptions::stream(self.stream(a)?, a.u64("from_offset", 0)?))
    }

    fn open(&mut self, a: &Arguments<'_>, start: SubscribeOptions) -> Result<Json> {
        let mut subscribe = a.with_subscribe_options(start)?;
        if let Some(filter) = a.filter()? {
            subscribe = subscribe.filter(filter);
        }
        let subscription = self.client(a)?.subscribe_with(subscribe, &a.options()?)?;
        self.subscriptions.insert(a.text("subscription", "sub").to_string(), subscription);
        Ok(json!({}))
    }

    fn next(&mut self, a: &Arguments<'_>) -> Result<Json> {
        let subscription = self.subscription(a)?;
        let wanted = a.u64("wanted", 1)?;
        let end = Instant::now() + Duration::from_millis(a.u64("timeout_ms", 10_000)?);
        let mut events = Events::default();
        while (events.offsets.len() as u64) < wanted {
            let left = end.saturating_duration_since(Instant::now());
            match subscription.next(Some(left))? {
                Some(page) => events.add(&page),
                None if left.is_zero() => break,
                None => {}
            }
        }
        let (places, mut result) = (events.places.clone(), events.json());
        result["state"] = subscription.state().name().into();
        self.places.insert(a.text("subscription", "sub").to_string(), places);
        Ok(result)
    }

    /// Rust delivers whole pages, so a per-event loop checks the state between events.
    fn take(&mut self, a: &Arguments<'_>) -> Result<Json> {
        let name = a.text("subscription", "sub");
        let mut buffer = self.buffers.remove(name);
        let subscription = self.subscription(a)?;
        let (mut offsets, mut events, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..a.u64("wanted", 1)? {
            let (page, index) = match buffer {
                Some(buffer) if subscription.state() != SubscriptionState::Closed => buffer,
                _ => {
                    let page = subscription.next(Some(Duration::from_secs(10)))?;
                    if page.is_none() && subscription.state() == SubscriptionState::Closed {
                        return Err(Error::new(ErrorCode::Closed, "the loop ended").into());
                    }
                    (page.ok_or("no event arrived".to_string())?, 0)
                }
            };
            offsets.extend(page.events().nth(index).map(|event| integer(event.offset)));
            events.extend(page.event(index).map(hex));
            ends.push(page.ends_transaction(index));
            buffer = (index + 1 < page.count()).then_some((page, index + 1));
        }
        let state =
            if buffer.is_some() { SubscriptionState::CatchingUp } else { subscription.state() };
        self.buffers.extend(buffer.map(|buffer| (name.to_string(), buffer)));
        Ok(json!({
            "count": offsets.len(),
            "offsets": offsets,
            "events": events,
            "transaction_ends": ends,
            "state": state.name(),
        }))
    }

    fn query(&self, a: &Arguments<'_>) -> Result<Json> {
        let mut params =
            a.list("params").iter().map(parameter).collect::<std::result::Result<Vec<_>, _>>()?;
        // The column `timestamp` counts seconds, so the times to compare with it do, too.
        for time in a.list("times") {
            params.push(Value::Int64((a.number(time)? / NS_IN_SECOND) as i64));
        }
        let at = match (a.0.get("at_position"), a.0.get("at_timestamp_ns")) {
            (Some(position), _) => At::Position(a.number(position)?),
            (_, Some(time)) => At::TimestampNs(a.number(time)?),
            _ => At::Now,
        };
        let result = self.client(a)?.query(a.text("sql", ""), &params, at, &a.options()?)?;
        let columns: Vec<&str> = result.columns().iter().map(|c| c.name.as_str()).collect();
        let mut rows = Vec::with_capacity(result.row_count());
        for row in result.rows() {
            let cells: std::result::Result<Vec<Json>, Error> =
                (0..columns.len()).map(|column| row.value(column).map(cell)).collect();
            rows.push(Json::Array(cells?));
        }
        let mut fields = json!({
            "rows": result.row_count(),
            "values": rows,
            "columns": columns,
            "position": integer(result.position()),
        });
        if !a.list("times").is_empty() {
            let time = |seconds: i64| json!([integer(i128::from(seconds) * NS_IN_SECOND as i128)]);
            let times: std::result::Result<Vec<Json>, Error> =
                result.rows().map(|row| row.get(0).map(time)).collect();
            fields["times"] = Json::Array(times?);
        }
        Ok(fields)
    }

    fn stream_info(&self, a: &Arguments<'_>) -> Result<Json> {
        let client = self.client(a)?;
        let info: StreamInfo = match a.0["name"].as_str() {
            Some(name) => client.stream_by_name(name, &a.options()?)?,
            None => client.stream_info(self.stream(a)?, &a.options()?)?,
        };
        let class = DataClass::from_number(info.data_class).map_or("unknown", DataClass::name);
        Ok(json!({
            "stream_id": integer(info.stream_id),
            "name": info.name,
            "data_class": class,
            "next_offset": integer(info.next_offset),
            "data_bytes": integer(info.data_bytes),
            "created_ns": integer(info.created_ns),
            "last_timestamp_ns": integer(info.last_timestamp_ns),
            "head": hex(&info.head),
        }))
    }
}

fn from_json(a: &Arguments<'_>) -> Result<Json> {
    let parsed = from_cloud_events(a.text("json", ""))?;
    let batch = (!parsed.is_empty()).then(|| EventBatch::from_events(parsed)).transpose()?;
    let mut events = Events::default();
    events.add(&Page::of_batch(batch.as_ref())?);
    Ok(events.json())
}

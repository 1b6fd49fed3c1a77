//! kimberlite: typed events and aggregates.

use kimberlite::core::aggregate::{Progress, Scope, step};
use kimberlite::core::{self, block_on};
use kimberlite::typed::{
    Aggregate, AggregatePart, CommandOptions, EventCodec, execute_all, execute_all_blocking,
};
use kimberlite::{Consumer, Error, ErrorCode, Event, SubscribeOptions, blocking};
use serde::{Deserialize, Serialize};

use super::table::Table;

#[derive(Serialize, Deserialize)]
enum Reading {
    Measured { value: f64 },
}

pub fn of_client(table: &mut Table, client: &core::Client, stream: core::StreamId) {
    let (plain, ready) = (core::AppendOptions::default, core::constant::AGGREGATE_DECIDE);
    let (stream, stop, call) = (&stream.into(), core::Stop::default(), Default::default());
    for (word, subject, append, flags) in [
        ("non-empty", "", plain(), ready),
        ("options", "a", plain().idempotent(), ready),
        ("AGGREGATE_DECIDE", "a", plain(), 0),
        ("sets the subject", "a", plain(), ready),
        ("request_id", "a", plain().request_id(""), ready),
    ] {
        let scope = Scope { stream, subject: Some(subject), append: &append };
        let progress = Progress { flags, ..Progress::default() };
        let events = core::EventBatch::from_events([core::NewEvent::new("").subject("b")]).ok();
        table.refused("aggregate::step", word, ErrorCode::InvalidArgument, &[word], || {
            block_on(step(client, &stop, scope, progress, events, &call))
        });
    }
}

pub fn of_friendly(table: &mut Table, blocking: &blocking::Client) {
    let mut row = |function: &str, word: &str, result: Result<(), Error>| {
        let function = format!("typed::{function}");
        table.refused(&function, word, ErrorCode::InvalidArgument, &[word], || result);
    };
    let codec = || EventCodec::<Reading>::new().expect("an enum");
    let nan = || Reading::Measured { value: f64::NAN };
    let event = Event { offset: 3, timestamp_ns: 0, data: b"{" };
    let decoded = codec().decode(event, Some("Measured")).map_err(Error::from);
    row("EventCodec::decode", "offset 3", decoded.map(drop));
    row("EventCodec::encode", "Measured", codec().encode(&nan()).map(drop));
    row("EventCodec::upcast", "not registered", codec().upcast("a", "a", Some).map(drop));
    row("EventCodec::ignore", "twice", codec().ignore("Measured").map(drop));

    let count = || Aggregate::new(codec(), || 0, |count: &mut u32, _| *count += 1);
    let (client, empty) = (blocking.to_async(), ("events", ""));
    row("Aggregate::max_attempts", "at least 1", count().max_attempts(0).map(drop));
    row("Aggregate::load", "subject", block_on(count().load(&client, empty)).map(drop));
    row("Aggregate::load_blocking", "subject", count().load_blocking(blocking, empty).map(drop));
    let creating = count().create_stream(kimberlite::DataClass::Phi);
    row(
        "Aggregate::create_stream",
        "name is empty",
        creating.load_blocking(blocking, "").map(drop),
    );
    let (source, decide) = (("events", "sensor/1"), |_: &u32| Ok::<_, Error>(vec![nan()]));
    let executed = block_on(count().execute(&client, source, decide));
    row("Aggregate::execute", "Measured", executed.map(drop));
    let executed = count().execute_blocking(blocking, source, decide);
    row("Aggregate::execute_blocking", "Measured", executed.map(drop));
    let nameless = CommandOptions::default().request_id("");
    let executed = block_on(count().execute_with(&client, source, &nameless, decide));
    row("Aggregate::execute_with", "request_id", executed.map(drop));
    let executed = count().execute_with_blocking(blocking, source, &nameless, decide);
    row("Aggregate::execute_with_blocking", "request_id", executed.map(drop));
    let executed = count().execute_with_blocking(blocking, source, &nameless, decide);
    row("CommandOptions::request_id", "request_id", executed.map(drop));
    let (list, valid) = (CommandOptions::default().metadata("[]"), |_: &u32| {
        Ok::<_, Error>(vec![Reading::Measured { value: 1.0 }])
    });
    let executed = count().execute_with_blocking(blocking, source, &list, valid);
    row("CommandOptions::metadata", "metadata", executed.map(drop));
    let past = block_on(count().load_as_of(&client, source, 0));
    row("Aggregate::load_as_of", "position", past.map(drop));
    let past = count().load_as_of_blocking(blocking, source, 0);
    row("Aggregate::load_as_of_blocking", "position", past.map(drop));
    row("Aggregate::summary_type", "not registered", count().summary_type("measured").map(drop));
    let executed = count().copy(Clone::clone).execute_blocking(blocking, source, decide);
    row("Aggregate::copy", "Measured", executed.map(drop));
    let (count, plain) = (count(), CommandOptions::default());
    let both = (count.part(source), count.part(source));
    let executed = execute_all_blocking(blocking, both, &plain, |_| Ok::<_, Error>(()));
    row("Aggregate::part", "share events", executed.map(drop));
    let none = Vec::<AggregatePart<'_, u32, Reading>>::new;
    let executed = block_on(execute_all(&client, none(), &plain, |_| Ok(())));
    row("execute_all", "at least one", executed.map(drop));
    let executed = execute_all_blocking(blocking, none(), &plain, |_| Ok(()));
    row("execute_all_blocking", "at least one", executed.map(drop));
    let executed = execute_all_blocking(blocking, count.part(source), &plain, |part| {
        part.emit(nan());
        Ok(())
    });
    row("AggregatePart::emit", "Measured", executed.map(drop));
    let versioned = plain.expected_version(0);
    let executed = execute_all_blocking(blocking, count.part(source), &versioned, |_| Ok(()));
    row("CommandOptions::expected_version", "one aggregate", executed.map(drop));

    let plain = Consumer::new(SubscribeOptions::group(""));
    let typed = Consumer::typed(SubscribeOptions::all_streams(0), codec());
    for (function, result) in [
        ("Consumer::new", blocking.consume(&plain, |_| Err(()))),
        ("Consumer::typed", block_on(client.consume(&typed, async |_| Err(())))),
        ("Client::consume", block_on(client.consume(&plain, async |_| Err(())))),
        ("blocking::Client::consume", blocking.consume(&typed, |_| Err(()))),
        ("Client::consume_batches", block_on(client.consume_batches(&plain, async |_| Err(())))),
        ("blocking::Client::consume_batches", blocking.consume_batches(&plain, |_| Err(()))),
    ] {
        table.refused(function, "no name", ErrorCode::InvalidArgument, &["name"], || result);
    }
}

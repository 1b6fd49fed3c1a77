//! kimberlite: typed events and aggregates.

use std::time::UNIX_EPOCH;

use kimberlite::core::aggregate::{Command, Part, packed_attributes, step};
use kimberlite::core::constant::{
    COMMAND_AS_OF_POSITION, COMMAND_AS_OF_TIME, COMMAND_DECIDE, COMMAND_DONE,
};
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
    let invalid = ErrorCode::InvalidArgument;
    let deciding = |subject: &str, flags: u32| {
        let part = Part { new_events: 1, ..Part::new(stream.into(), Some(subject.into())) };
        Command { flags, parts: vec![part], ..Command::default() }
    };
    let valid = || deciding("a", COMMAND_DECIDE);
    for (function, word, mut command) in [
        ("Part::new", "non-empty", deciding("", COMMAND_DECIDE)),
        ("step", "COMMAND_DECIDE", deciding("a", 0)),
        ("step", "is done", deciding("a", COMMAND_DONE)),
        ("step", "cannot append", deciding("a", COMMAND_DECIDE | COMMAND_AS_OF_TIME)),
        ("step", "as_of", deciding("a", COMMAND_DECIDE | COMMAND_AS_OF_POSITION)),
        ("step", "as_of", Command { as_of: 1, ..valid() }),
        ("step", "subject", valid()),
        ("step", "request_id", Command { request_id: Some(String::new()), ..valid() }),
        ("step", "new_events", Command { parts: Vec::new(), ..valid() }),
    ] {
        let events = core::EventBatch::from_events([core::NewEvent::new("").subject("b")]).ok();
        table.refused(&format!("aggregate::{function}"), word, invalid, &[word], || {
            let stop = core::Stop::default();
            block_on(step(client, &stop, &mut command, events, &Default::default()))
        });
    }
    for (word, at, number, text) in [
        ("flags", 0, 1 << 40, ""),
        ("request_id_len", 3, u64::MAX, ""),
        ("longer", 3, 1, "ab"),
        ("reserved", 8, 1, ""),
        ("subject_len", 12, 3, "ab"),
        ("expected_version", 16, 1, ""),
    ] {
        let mut numbers = [0; 25];
        numbers[at] = number;
        table.refused("aggregate::Command::unpack", word, invalid, &[word], || {
            Command::unpack(&numbers, text.as_bytes())
        });
    }
    table.refused("aggregate::Command::unpack", "half a part", invalid, &["fields"], || {
        Command::unpack(&[0; 17], b"")
    });
    table.refused("aggregate::packed_attributes", "64 bits", invalid, &["attributes"], || {
        packed_attributes(&[u64::MAX; 9])
    });
    table.holds("aggregate::Command::update", "too few numbers", || {
        let mut numbers = [7; 8];
        valid().update(&mut numbers);
        numbers == [7; 8]
    });
    table.holds("aggregate::Command::has", "unknown flags", || !valid().has(1 << 31));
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
    let anonymous = CommandOptions::default().fingerprint("body");
    let executed = count().execute_with_blocking(blocking, source, &anonymous, valid);
    row("CommandOptions::fingerprint", "request_id", executed.map(drop));
    let past = block_on(count().load_as_of(&client, empty, 1));
    row("Aggregate::load_as_of", "subject", past.map(drop));
    let past = count().load_as_of_blocking(blocking, empty, 1);
    row("Aggregate::load_as_of_blocking", "subject", past.map(drop));
    let past = block_on(count().load_as_of_time(&client, empty, UNIX_EPOCH));
    row("Aggregate::load_as_of_time", "subject", past.map(drop));
    let past = count().load_as_of_time_blocking(blocking, empty, UNIX_EPOCH);
    row("Aggregate::load_as_of_time_blocking", "subject", past.map(drop));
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
    let mut stray = count.part(("events", "sensor/2"));
    let executed = execute_all_blocking(blocking, count.part(source), &plain, |part| {
        part.emit(Reading::Measured { value: 1.0 });
        stray.emit(Reading::Measured { value: 1.0 });
        Ok(())
    });
    row("AggregatePart::emit", "not one of the command's parts", executed.map(drop));
    let executed = execute_all_blocking(blocking, stray, &plain, |_| Ok(()));
    row("AggregatePart::emit", "before the command", executed.map(drop));
    let executed = execute_all_blocking(blocking, vec![count.part(source)], &plain, |parts| {
        parts.clear();
        Ok(())
    });
    row("execute_all_blocking", "added or removed", executed.map(drop));
    let both = (count.part(source), count.append_only(source));
    let executed = execute_all_blocking(blocking, both, &plain, |_| Ok(()));
    row("Aggregate::append_only", "share events", executed.map(drop));
    let summarized = Aggregate::new(codec(), || 0, |_: &mut u32, _| {});
    let summarized = summarized.summary_type("Measured").expect("a variant");
    let executed = execute_all_blocking(blocking, summarized.append_only(source), &plain, |part| {
        part.emit(Reading::Measured { value: 1.0 });
        Ok(())
    });
    row("AppendOnlyPart::emit", "summary", executed.map(drop));
    let versioned = plain.expected_version(0);
    let executed = execute_all_blocking(blocking, count.part(source), &versioned, |_| Ok(()));
    row("CommandOptions::expected_version", "one aggregate", executed.map(drop));

    let function = "typed::AggregatePart::expected_version";
    table.refused(function, "another", ErrorCode::OffsetMismatch, &["version is 7"], || {
        let part = count.part(source).expected_version(7);
        execute_all_blocking(blocking, part, &CommandOptions::default(), |_| Ok::<_, Error>(()))
    });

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

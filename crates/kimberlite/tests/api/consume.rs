//! Handlers that run as workers of a group.

use std::num::ParseIntError;
use std::panic::{AssertUnwindSafe, catch_unwind};

use kimberlite::core::block_on;
use kimberlite::typed::EventCodec;
use kimberlite::{
    Consumer, DataClass, Error, EventFilter, Message, NewEvent, SubscribeOptions, testing,
};

/// An asynchronous handler can keep state and stop its worker, and its error's type is parked.
#[test]
fn an_asynchronous_handler_stops_its_worker() {
    fn spawnable<F: Send + 'static>(future: F) -> F {
        future
    }
    let database = testing::database().unwrap();
    let stream = database.create_stream("numbers", DataClass::NonPhi).unwrap();
    database.append(stream, ["1", "two", "3", "4"]).unwrap();
    let jobs = SubscribeOptions::group("sum").unordered_streams(true);
    let consumer = Consumer::new(jobs.max_attempts(1));
    let (client, mut sum) = (database.to_async(), 0);
    let handler = async |message: Message| {
        let Message::Event(event, ()) = message else { panic!("no notices were requested") };
        sum += String::from_utf8_lossy(event.event().data).parse::<u32>()?;
        if event.event().offset == 2 {
            consumer.stop();
        }
        Ok::<(), ParseIntError>(())
    };
    block_on(client.consume(&consumer, handler)).unwrap();
    let status = database.group_status("sum").unwrap();
    assert_eq!((sum, status.workers, status.lag_events), (4, 0, 1));
    assert!(status.parked[0].error_type.ends_with("ParseIntError"));
    let handler = async move |_: Message| -> Result<(), Error> { panic!("it stopped at {sum}") };
    block_on(spawnable(async move { client.consume(&consumer, handler).await })).unwrap();
}

/// A blocking handler can use its client, and closing that ends the worker normally.
#[test]
fn closing_the_client_ends_the_worker() {
    let client = testing::database().unwrap();
    client.append(client.create_stream("numbers", DataClass::NonPhi).unwrap(), ["1"]).unwrap();
    client.consume(&Consumer::new(SubscribeOptions::group("sum")), |_| client.close()).unwrap();
}

/// A panic counts toward max_attempts, so restarted workers get past its event.
#[test]
fn a_panic_is_an_attempt() {
    let client = testing::database().unwrap();
    client.append(client.create_stream("numbers", DataClass::NonPhi).unwrap(), ["x", "1"]).unwrap();
    let jobs = SubscribeOptions::group("sum").unordered_streams(true);
    let consumer = Consumer::new(jobs.max_attempts(2));
    let run = || {
        let handler = |message: Message| {
            let Message::Event(event, ()) = message else { panic!("no notices were requested") };
            assert_eq!(event.event().data, b"1");
            consumer.stop();
            Ok::<(), Error>(())
        };
        catch_unwind(AssertUnwindSafe(|| client.consume(&consumer, handler).unwrap())).is_ok()
    };
    assert_eq!([run(), run(), run()], [false, false, true]);
    assert_eq!(client.group_status("sum").unwrap().parked[0].error_type, "WorkerLost");
}

/// A filter by type also selects the old types that convert to it, and no others.
#[test]
fn a_filter_includes_upcast_types() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Change {
        Billed {},
        Paid {},
    }
    let mut codec = EventCodec::<Change>::new().unwrap();
    for (old, new) in [("v2", "Billed"), ("v1", "v2"), ("settled", "Paid")] {
        codec = codec.upcast(old, new, Some).unwrap();
    }
    let client = testing::database().unwrap();
    let events =
        ["v1", "settled", "v2", "Paid", "Billed"].map(|t| NewEvent::new("{}").event_type(t));
    client.append(client.create_stream("bills", DataClass::NonPhi).unwrap(), events).unwrap();
    let options = SubscribeOptions::group("g").filter(EventFilter::default().event_type("Billed"));
    let (consumer, mut offsets) = (Consumer::typed(options, codec), Vec::new());
    let handler = |message: Message<Change>| {
        let Message::Event(event, _) = message else { panic!("no notices were requested") };
        offsets.push(event.event().offset);
        if event.event().offset == 4 {
            consumer.stop();
        }
        Ok::<(), Error>(())
    };
    client.consume(&consumer, handler).unwrap();
    assert_eq!(offsets, [0, 2, 4]);
}

//! Handlers that run as workers of a group.

use std::num::ParseIntError;

use kimberlite::core::block_on;
use kimberlite::{Consumer, DataClass, Error, Message, SubscribeOptions, testing};

/// An asynchronous handler can keep state and stop its worker, and its error's type is parked.
#[test]
fn an_asynchronous_handler_stops_its_worker() {
    fn spawnable<F: Send + 'static>(future: F) -> F {
        future
    }
    let database = testing::database().unwrap();
    let stream = database.create_stream("numbers", DataClass::NonPhi).unwrap();
    database.append(stream, ["1", "two", "3", "4"]).unwrap();
    let consumer = Consumer::new(SubscribeOptions::group("sum").max_attempts(1));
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

//! Subscriptions to a database that an older copy of its directory replaces.

use std::path::Path;

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::constant::FROM_NOW;
use kimberlite_client::{
    Config, ErrorCode, EventBatch, EventFilter, ExpectedOffset, NewEvent, Place, StreamId,
    SubscribeOptions, SubscriptionState,
};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{TIMEOUT, wait_until};

use crate::common::proxy::Proxy;
use crate::common::*;

fn server_in(directory: &Path) -> Server {
    Server::start(ServerConfig::development(TOKEN).with_data_dir(directory)).unwrap()
}

pub fn copy_directory(from: &Path, to: &Path) {
    for file in from.read_dir().unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

fn append(server: &Server, s: StreamId, numbers: std::ops::Range<u64>) {
    let client = connect(server);
    for n in numbers {
        client.append(s, ExpectedOffset::Any, events(n..n + 1), &NONE).unwrap();
    }
}

/// Takes pages until the subscription has passed a position and an offset.
fn catch_up(subscription: &Subscription, position: u64, offset: u64) {
    wait_until("the subscription has caught up", || {
        subscription.try_next().unwrap();
        let place = subscription.place();
        subscription.state() == SubscriptionState::CaughtUp
            && (place.position > position || place.position == 0 && place.offset == offset)
    });
}

/// Every kind of subscription survives a restart, and ends after a rollback although the copy has
/// grown past its place. This includes those that have delivered nothing. A named reader cannot
/// store a place from the lost history.
#[test]
fn every_subscription_detects_a_rollback() {
    let (data, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = server_in(data.path());
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(Config::new([proxy.address()]).token(TOKEN)).unwrap();
    let s = stream(&client, "s");
    append(&server, s, 0..1);
    let open = |options| client.subscribe_with(options, &NONE).unwrap();
    let nothing = || EventFilter::default().event_type("absent");
    let mut subscriptions = Vec::from(
        [
            SubscribeOptions::reader("committing", 0),
            SubscribeOptions::reader("idle", 0).filter(nothing()),
            SubscribeOptions::stream(s, 0u64),
            SubscribeOptions::stream(s, 0u64).filter(EventFilter::default()),
            SubscribeOptions::stream(s, 0u64).filter(nothing()),
            SubscribeOptions::all_streams(0),
            SubscribeOptions::all_streams(0).filter(nothing()).skip_expired(true),
        ]
        .map(open),
    );
    subscriptions.iter().for_each(|subscription| catch_up(subscription, 0, 1));
    server.shutdown(TIMEOUT).unwrap();
    copy_directory(data.path(), copy.path());

    let server = server_in(data.path());
    proxy.retarget(server.local_addr());
    let position = client.append(s, ExpectedOffset::Any, events(1..3), &NONE).unwrap().position;
    subscriptions.push(open(SubscribeOptions::stream(s, 3u64)));
    subscriptions.push(open(SubscribeOptions::all_streams(FROM_NOW)));
    subscriptions.iter().for_each(|subscription| catch_up(subscription, position, 3));
    server.shutdown(TIMEOUT).unwrap();

    let server = server_in(copy.path());
    append(&server, s, 10..30);
    proxy.retarget(server.local_addr());
    let committed = subscriptions[0].commit(subscriptions[0].place());
    assert_eq!(committed.unwrap_err().code, ErrorCode::OffsetOutOfRange);
    for (number, subscription) in subscriptions.iter().enumerate() {
        let error = subscription.next(Some(TIMEOUT)).expect_err(&number.to_string());
        assert!(
            error.code == ErrorCode::OffsetOutOfRange && error.detail.contains("restored"),
            "{number}: {error}"
        );
    }
    let reader = open(SubscribeOptions::reader("committing", 0));
    assert_eq!(texts(&reader.next(Some(TIMEOUT)).unwrap().unwrap())[0], expected(0..1)[0]);
}

/// A subscription to a stream without events does not deliver those of the stream that gets its id.
#[test]
fn an_empty_stream_is_not_mistaken_for_another() {
    let (data, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    server_in(data.path()).shutdown(TIMEOUT).unwrap();
    copy_directory(data.path(), copy.path());
    let server = server_in(data.path());
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(Config::new([proxy.address()]).token(TOKEN)).unwrap();
    let s = stream(&client, "lost");
    let plain = || SubscribeOptions::stream(s, 0u64);
    let subscriptions = [plain(), plain().filter(EventFilter::default())]
        .map(|options| client.subscribe_with(options, &NONE).unwrap());
    server.shutdown(TIMEOUT).unwrap();

    let server = server_in(copy.path());
    assert_eq!(stream(&connect(&server), "other"), s);
    append(&server, s, 0..1);
    proxy.retarget(server.local_addr());
    for subscription in subscriptions {
        assert_eq!(subscription.next(Some(TIMEOUT)).unwrap_err().code, ErrorCode::OffsetOutOfRange);
    }
}

/// Appends one event, and returns the place after it and its commit time.
fn append_typed(client: &Client, s: StreamId, event_type: &str) -> (Place, u64) {
    let batch = EventBatch::from_events([NewEvent::new("x").event_type(event_type)]).unwrap();
    let done = client.append(s, ExpectedOffset::Any, batch, &NONE).unwrap();
    (
        Place { position: done.position, stream_id: s.0, offset: done.first_offset + 1 },
        done.timestamp_ns,
    )
}

/// Saved starts work after a restart. In a copy that has regrown to the same numbers, exactly those
/// fail that have seen a lost event or would skip a new one.
#[test]
fn a_new_subscription_detects_a_rollback() {
    let (data, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = server_in(data.path());
    let client = connect(&server);
    let s = stream(&client, "s");
    let caught_up = |client: &Client, from: u64| {
        let subscription = client.follow(from, EventFilter::default(), &NONE).unwrap();
        catch_up(&subscription, 0, u64::MAX);
        SubscribeOptions::all_streams(subscription.place())
    };
    let (kept, kept_ns) = append_typed(&client, s, "kept");
    let early = caught_up(&client, 0);
    server.shutdown(TIMEOUT).unwrap();
    copy_directory(data.path(), copy.path());

    let server = server_in(data.path());
    let client = connect(&server);
    let (lost, lost_ns) = append_typed(&client, s, "lost");
    let late = caught_up(&client, 0);
    let now = caught_up(&client, FROM_NOW);
    let mut cases = vec![(early.last_timestamp_ns(kept_ns), true)];
    server.shutdown(TIMEOUT).unwrap();
    let starts = |place: Place| {
        [
            SubscribeOptions::stream(s, place.offset),
            SubscribeOptions::stream(s, place.offset).filter(EventFilter::default()),
            SubscribeOptions::all_streams(place),
            SubscribeOptions::all_streams(place.position + 1),
        ]
    };
    for start in starts(kept).into_iter().chain([SubscribeOptions::reader("r", 0)]) {
        cases.push((start.clone().last_timestamp_ns(kept_ns), true));
        cases.push((start.last_timestamp_ns(lost_ns), false));
    }
    for start in starts(lost).into_iter().chain([late.clone(), now]) {
        cases.push((start.clone().last_timestamp_ns(lost_ns), false));
        let (start, filter) =
            (start.last_timestamp_ns(kept_ns), EventFilter::default().event_type("kept"));
        cases.push((start.clone().filter(filter.clone()), true));
        cases.push((start.filter(filter.event_type("new")), false));
    }
    cases.push((late.name("late").last_timestamp_ns(lost_ns), false));

    for (directory, is_original) in [(data.path(), true), (copy.path(), false)] {
        let server = server_in(directory);
        let client = connect(&server);
        assert_eq!(append_typed(&client, s, "new").0 == lost, !is_original);
        append_typed(&client, s, "kept");
        for (options, survives) in &cases {
            let error = client.subscribe_with(options.clone(), &NONE).err();
            assert_eq!(error.is_none(), is_original || *survives, "{options:?}: {error:?}");
            assert!(error.is_none_or(
                |e| e.code == ErrorCode::OffsetOutOfRange && e.detail.contains("restored")
            ));
        }
    }
}

/// Programs compare the offsets of places and events, so a place must carry no other data.
#[test]
fn a_caught_up_place_has_offset_zero() {
    let client = memory();
    append_typed(&client, stream(&client, "s"), "a");
    let reader = client.reader("r", 0, EventFilter::default(), &NONE).unwrap();
    catch_up(&reader, 0, u64::MAX);
    let place = reader.place();
    assert_eq!(place, Place::before(place.position));
}

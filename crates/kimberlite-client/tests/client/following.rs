//! Followers and named readers over lost connections, and with more than fits a window.

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::constant::READER_LEASE_MS;
use kimberlite_client::{
    CallOptions, Config, ErrorCode, EventBatch, EventFilter, ExpectedOffset, NewEvent, Place,
    StreamId, SubscribeOptions, SubscriptionState, Transaction, limit,
};
use kimberlite_testbed::{TIMEOUT, wait_for, wait_until};

use crate::common::proxy::Proxy;
use crate::common::{NONE, TOKEN, backends, connect, events, expected, server, stream, texts};

const ANY: ExpectedOffset = ExpectedOffset::Any;

fn all() -> EventFilter {
    EventFilter::default()
}

fn through(proxy: &Proxy) -> Client {
    Client::connect(Config::new([proxy.address()]).token(TOKEN)).expect("connects")
}

/// The texts of the next events, and the place after the last.
fn take(follower: &Subscription, count: usize) -> (Vec<String>, Place) {
    let (mut taken, mut place) = (Vec::new(), Place::default());
    while taken.len() < count {
        let page = follower.next(Some(TIMEOUT)).expect("no error").expect("a page");
        taken.extend(texts(&page));
        place = page.source(page.count() - 1).expect("a source").next_place;
    }
    (taken, place)
}

fn append_typed(client: &Client, s: StreamId, event_type: &str, bytes: usize, count: usize) {
    let events = vec![NewEvent::new(vec![b'x'; bytes]).event_type(event_type); count];
    client.append(s, ANY, EventBatch::from_events(events).expect("valid"), &NONE).expect("done");
}

/// Connections end in the middle of runs; no event is skipped or repeated.
#[test]
fn a_follower_resumes_at_its_place() {
    let server = server();
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let streams = [stream(&client, "a"), stream(&client, "b")];
    let follower = through(&proxy).follow(0, all(), &NONE).expect("follows");
    for round in 0..12 {
        proxy.cut_after(100 + 97 * round);
        for part in 0..4 {
            let from = (4 * round + part) * 10;
            client
                .append(streams[part as usize % 2], ANY, events(from..from + 10), &NONE)
                .expect("done");
        }
        assert_eq!(take(&follower, 40).0, expected(40 * round..40 * round + 40));
    }
    assert!(proxy.accepted() > 2);
}

/// Run batches become pages of whole transactions with the right sources, even if a connection
/// ends within one.
#[test]
fn interleaved_streams_arrive_in_whole_transactions() {
    let server = server();
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let streams = Vec::from_iter((0..70).map(|n| stream(&client, &format!("s{n}"))));
    for round in 0..60 {
        let event = |n| NewEvent::new(format!("s{n} {round}")).subject(format!("s{n}"));
        let add = |all: Transaction, n: usize| all.append(streams[n], [event(n)]);
        client.transact((0..70).rev().fold(Transaction::new(), add), &NONE).expect("done");
    }
    let (remote, mut count) = (through(&proxy), 0);
    proxy.cut_after(100_000);
    let follower = remote.follow(0, all(), &NONE).expect("follows");
    while count < 70 * 60 {
        let page = follower.next(Some(TIMEOUT)).expect("no error").expect("a page");
        assert_eq!((page.count() % 70, page.origin_columns().stream_ids().len()), (0, 70));
        for (event, attributes, source) in page.events_with_sources() {
            assert_eq!((source.stream_id, event.offset), (streams[count % 70], count as u64 / 70));
            assert_eq!(event.data, format!("{} {}", source.stream, event.offset).as_bytes());
            assert_eq!(attributes.subject, Some(source.stream));
            assert!(source.written_by.is_some());
            count += 1;
        }
    }
    assert!(proxy.accepted() > 1);
}

/// The largest event passes, and so do many times the window of a subscription.
#[test] // slow
fn large_events_are_followed_and_filtered() {
    for backend in backends() {
        let (client, largest) = (&backend.client, limit::EVENT_BYTES as usize);
        let s = stream(client, "s");
        append_typed(client, s, "large", largest, 1);
        append_typed(client, s, "small", 1000, 6000);
        append_typed(client, s, "last", 1, 1);
        let follower = client.follow(0, all(), &NONE).expect("follows");
        assert_eq!(take(&follower, 6002).0[0].len(), largest, "{}", backend.name);
        let pages =
            client.pages(s, 0, 5000).with_filter(all().event_type("large").event_type("last"));
        let offsets =
            pages.flat_map(|page| page.expect("a page").origin_columns().offsets().to_vec());
        assert_eq!(offsets.collect::<Vec<u64>>(), [0, 6001], "{}", backend.name);
    }
}

/// Without a commit of its own a reader gets past events that do not pass, but never past one that
/// it has not handled. At rest it writes nothing.
#[test]
fn a_place_moves_on_where_nothing_passes() {
    let client = crate::common::memory();
    let s = stream(&client, "s");
    let reader = client.reader("r", 0, all().event_type("rare"), &NONE).expect("opens");
    let lag = || {
        assert!(reader.try_next().expect("no error").is_none());
        client.list_readers(&NONE).expect("a list")[0].lag_events
    };
    append_typed(&client, s, "common", 1, 5);
    wait_until("the place moves", || lag() == 0);

    append_typed(&client, s, "rare", 1, 1);
    append_typed(&client, s, "common", 1, 3);
    let (_, place) = take(&reader, 1);
    let two_renewals = std::time::Duration::from_millis(READER_LEASE_MS / 2 + 200);
    assert!(reader.next(Some(two_renewals)).expect("no error").is_none());
    assert_eq!(lag(), 4);
    reader.commit(place).expect("commits");
    wait_until("the place moves again", || lag() == 0);

    let position = || client.read(s, 0, 1, 0, &NONE).expect("a page").position();
    let at_rest = wait_for("the log rests", || {
        let before = position();
        assert!(reader.next(Some(two_renewals)).expect("no error").is_none());
        (position() == before).then_some(before)
    });
    let beyond = reader.commit(Place::before(at_rest + 2)).expect_err("refused");
    assert_eq!(beyond.code, ErrorCode::InvalidArgument);
}

/// An owner that is cut off loses its reader to a standby, which begins after its last commit. When
/// it is back it gets no event and can commit none.
#[test]
fn a_standby_takes_over_from_a_silent_owner() {
    let server = server();
    let (standby, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let s = stream(&standby, "s");
    let owner = through(&proxy).reader("r", 0, all(), &NONE).expect("opens");
    standby.append(s, ANY, events(0..2), &NONE).expect("done");
    owner.commit(take(&owner, 2).1).expect("commits");
    standby.append(s, ANY, events(2..3), &NONE).expect("done");
    let (_, uncommitted) = take(&owner, 1);

    proxy.refuse(true);
    proxy.cut();
    let successor = standby.reader("r", 0, all(), &NONE).expect("takes over");
    standby.append(s, ANY, events(3..4), &NONE).expect("done");
    assert_eq!(take(&successor, 2).0, expected(2..4));

    proxy.refuse(false);
    assert_eq!(owner.next(Some(TIMEOUT)).expect_err("no page").code, ErrorCode::ReaderTaken);
    assert_eq!(owner.commit(uncommitted).expect_err("fenced").code, ErrorCode::ReaderTaken);
}

/// An owner that works on one event for longer than a lease keeps its reader.
#[test]
fn a_busy_owner_keeps_its_reader() {
    let client = crate::common::memory();
    let _owner = client.reader("r", 0, all(), &NONE).expect("opens");
    let patient = CallOptions::timeout_ms(READER_LEASE_MS + 1000);
    let refused = client.reader("r", 0, all(), &patient).expect_err("it has an owner");
    assert_eq!(refused.code, ErrorCode::ReaderTaken);
}

/// Wherever its request or its response is cut, a transaction happens once and has its offsets.
#[test]
fn a_transaction_survives_a_lost_connection() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let client = through(&proxy);
    let (a, b) = (stream(&client, "a"), stream(&client, "b"));
    for round in 0..16 {
        proxy.cut_after(1 + 15 * round);
        let transaction = Transaction::new().append_at(a, round, ["x"]).append(b, ["y", "z"]);
        let done = client.transact(transaction, &NONE).expect("done");
        assert_eq!(done.first_offsets, [round, 2 * round]);
    }
    assert!(proxy.accepted() > 8);
}

/// A bounded follower keeps its bound over lost connections, and ends exactly there.
#[test]
fn a_bounded_follower_ends_at_its_position() {
    let server = server();
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let streams = Vec::from_iter((0..70).map(|n| stream(&client, &format!("s{n}"))));
    let append = |n: u64| {
        let appended = client.append(streams[n as usize % 70], ANY, events(n..n + 1), &NONE);
        appended.expect("done").position
    };
    let positions = Vec::from_iter((0..300).map(append));
    let remote = through(&proxy);
    for (until_position, count) in [(0, 300), (positions[199], 200)] {
        let bounded = SubscribeOptions::all_streams(0).until_now(true);
        proxy.cut_after(2_000);
        let follower =
            remote.subscribe_with(bounded.until_position(until_position), &NONE).unwrap();
        append(300);
        let mut taken = Vec::new();
        while let Some(page) = follower.next(Some(TIMEOUT)).expect("no error") {
            assert_ne!(follower.state(), SubscriptionState::Closed);
            taken.extend(texts(&page));
        }
        assert_eq!((taken, follower.state()), (expected(0..count), SubscriptionState::Closed));
        let rest = client.follow(follower.place(), all(), &NONE).expect("follows");
        assert_eq!(take(&rest, 1).0[..1], expected(count..count + 1));
    }
}

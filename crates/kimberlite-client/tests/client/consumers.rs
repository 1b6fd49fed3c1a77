//! The consumer contract of docs/SDK.md.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kimberlite_client::SubscriptionState::{CatchingUp, CaughtUp, Closed, Disconnected};
use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, Config, Delivery, DeliveryAction, ErrorCode, EventBatch, EventFilter, ExpectedOffset,
    NewEvent, Subscription, Transaction, block_on,
};
use kimberlite_testbed::{TIMEOUT, wait_until};

use crate::common::proxy::Proxy;
use crate::common::{NONE, TOKEN, backends, connect, events, server, stream};

const ANY: ExpectedOffset = ExpectedOffset::Any;

fn all() -> EventFilter {
    EventFilter::default()
}

fn through(proxy: &Proxy) -> Client {
    Client::connect(Config::new([proxy.address()]).token(TOKEN)).unwrap()
}

fn poll_once<F: Future>(future: &mut Pin<Box<F>>) -> Poll<F::Output> {
    future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

fn next_delivery(subscription: &Subscription, buffered: bool) -> Delivery {
    loop {
        let delivery = subscription.poll(buffered).unwrap();
        if delivery.action != DeliveryAction::Wait {
            return delivery;
        }
        block_on(subscription.wait(delivery.ticket, None)).unwrap();
    }
}

/// Neither the page size nor a lost connection splits a transaction.
#[test]
fn pages_hold_whole_transactions() {
    let (server, mut random) = (server(), fastrand::Rng::with_seed(1));
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let streams = ["a", "b", "c"].map(|name| stream(&client, name));
    for _ in 0..100 {
        let add = |t: Transaction, s| t.append(s, [vec![0; random.usize(..40_000)]]);
        client.transact(streams.into_iter().fold(Transaction::new(), add), &NONE).unwrap();
    }
    proxy.cut_after(700_000);
    let (follower, mut seen) = (through(&proxy).follow(0, all(), &NONE).unwrap(), 0);
    while seen < 300 {
        let page = follower.next(Some(TIMEOUT)).unwrap().unwrap();
        for (index, event) in page.events().enumerate() {
            assert_eq!((event.offset, page.ends_transaction(index)), (seen / 3, seen % 3 == 2));
            seen += 1;
        }
        assert_eq!(page.position(), page.source(page.count() - 1).unwrap().position);
    }
    assert!(proxy.accepted() > 1);
}

/// Events keep their stream and actor when a page has more sources than its cache has slots.
#[test]
fn pages_tell_many_sources_apart() {
    let client = Client::connect(Config::new(["memory:"])).unwrap();
    let streams: Vec<_> = (0..600).map(|n| stream(&client, &format!("s{n}"))).collect();
    let (mut random, mut left) = (fastrand::Rng::with_seed(1), 1500);
    for _ in 0..left {
        let (n, user) = (random.usize(..streams.len()), ["ann", "bob"][random.usize(..2)]);
        let event = EventBatch::from_events([format!("s{n} {user}")]).unwrap();
        client.acting_for(user, "").unwrap().append(streams[n], ANY, event, &NONE).unwrap();
    }
    let subscription = client.follow(0, all(), &NONE).unwrap();
    while left > 0 {
        let page = subscription.next(Some(TIMEOUT)).unwrap().unwrap();
        for (event, _, source) in page.events_with_sources() {
            let described = format!("{} {}", source.stream, source.acting_for.unwrap());
            assert_eq!(event.data, described.as_bytes());
            left -= 1;
        }
    }
}

/// State changes are announced once each, in order with the pages.
#[test]
fn states_follow_the_connection() {
    let server = server();
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let s = stream(&client, "s");
    client.append(s, ANY, events(0..2), &NONE).unwrap();
    let subscription = through(&proxy).subscribe(s, 0, &NONE).unwrap().into_async();
    let next = || {
        let delivery = next_delivery(&subscription, false);
        (delivery.page.map_or(0, |page| page.count()), delivery.state)
    };
    assert_eq!([next(), next()], [(2, CaughtUp), (0, CaughtUp)]);
    proxy.refuse(true);
    proxy.cut();
    assert_eq!(next(), (0, Disconnected));
    client.append(s, ANY, events(2..5), &NONE).unwrap();
    proxy.refuse(false);
    assert_eq!([next(), next(), next()], [(0, CatchingUp), (3, CaughtUp), (0, CaughtUp)]);
    subscription.close();
    assert_eq!(subscription.state(), Closed);

    let unmatched = client.follow(0, all().event_type("none"), &NONE).unwrap().into_async();
    assert_eq!(next_delivery(&unmatched, false).state, CaughtUp);
}

/// An expired lease pauses both buffered events and a page that was read ahead, until it is renewed.
#[test]
fn an_expired_lease_pauses_delivery() {
    let server = server();
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    client.append(stream(&client, "s"), ANY, events(0..2), &NONE).unwrap();
    let reader = through(&proxy).reader("r", 0, all(), &NONE).unwrap().into_async();
    block_on(reader.ready());
    proxy.refuse(true);
    proxy.cut();
    wait_until("the lease expires", || !client.list_readers(&NONE).unwrap()[0].is_active);
    assert_eq!(reader.poll(true).unwrap().state, Disconnected);
    assert_eq!(reader.poll(true).unwrap().action, DeliveryAction::Wait);
    assert!(reader.try_next().unwrap().is_none());
    proxy.refuse(false);
    while next_delivery(&reader, true).action != DeliveryAction::Resume {}
    assert_eq!(block_on(reader.next(None)).unwrap().unwrap().count(), 2);
}

/// Only the filter with which a reader last advanced may skip events, also after a restart.
#[test]
fn a_new_filter_skips_nothing_until_it_commits() {
    let directory = tempfile::tempdir().unwrap();
    let address = format!("embedded:{}", directory.path().display());
    let lag_after = |types: [&str; 2], commits: bool| {
        let client = Client::connect(Config::new([&address])).unwrap();
        let unmatched = EventBatch::from_events([NewEvent::new("x").event_type("other")]);
        client.append(stream(&client, "s"), ANY, unmatched.unwrap(), &NONE).unwrap();
        let filter = all().event_type(types[0]).event_type(types[1]);
        let reader = client.reader("r", 0, filter, &NONE).unwrap();
        wait_until("it catches up", || reader.state() == CaughtUp);
        if commits {
            reader.commit(reader.place()).unwrap();
        }
        reader.close();
        let info = || client.list_readers(&NONE).unwrap().remove(0);
        wait_until("it is released", || !info().is_active);
        let lag = info().lag_events;
        client.close(60_000).unwrap();
        lag
    };
    assert_eq!(lag_after(["a", "b"], false), 0);
    assert_eq!(lag_after(["b", "a"], false), 0);
    assert_eq!(lag_after(["a", "c"], false), 1);
    assert_eq!(lag_after(["a", "c"], false), 2);
    assert_eq!(lag_after(["a", "c"], true), 0);
    assert_eq!(lag_after(["a", "c"], false), 0);
    assert_eq!(lag_after(["a", "b"], false), 1);
}

/// An open that is abandoned during its claim releases the reader. A lease that merely expired
/// would write nothing to the log.
#[test]
fn an_abandoned_open_releases_its_lease() {
    let server = server();
    let (client, proxy) = (connect(&server), Proxy::start(server.local_addr()));
    let (s, slow) = (stream(&client, "s"), through(&proxy).to_async());
    let position = || client.read(s, 0, 1, 0, &NONE).unwrap().position();
    let before = position();
    proxy.delay_ms(50);
    let _ = poll_once(&mut Box::pin(slow.reader("r", 0, all(), &NONE)));
    wait_until("the claim and the release are written", || position() >= before + 2);
    assert!(!client.list_readers(&NONE).unwrap()[0].is_active);
}

/// Random abandoned waits, and commits that race with close, deliver every event once and in order.
#[test]
fn cancel_close_and_commit_in_random_order() {
    for (seed, backend) in backends().into_iter().enumerate() {
        let (client, mut random) = (&backend.client, fastrand::Rng::with_seed(seed as u64));
        let (s, mut appended, mut committed) = (stream(client, "s"), 0, 0);
        for _ in 0..12 {
            let reader = client.reader("r", 0, all(), &NONE).unwrap().into_async();
            let mut places = Vec::new();
            while places.len() < 8 {
                let mut next = Box::pin(reader.next(Some(Duration::from_millis(random.u64(..3)))));
                let early = poll_once(&mut next);
                client.append(s, ANY, events(appended..appended + 3), &NONE).unwrap();
                appended += 3;
                let page = match early {
                    Poll::Ready(page) => page.unwrap(),
                    Poll::Pending if random.u64(..2) == 0 => continue,
                    Poll::Pending => block_on(next).unwrap(),
                };
                for (event, _, source) in page.iter().flat_map(|page| page.events_with_sources()) {
                    assert_eq!(event.offset, committed + places.len() as u64, "{}", backend.name);
                    places.push(source.next_place);
                }
            }
            let place = places[places.len() - 1 - random.usize(..4)];
            let mut commit = Box::pin(reader.commit(place));
            let early = poll_once(&mut commit);
            reader.close();
            assert_eq!(if let Poll::Ready(done) = early { done } else { block_on(commit) }, Ok(()));
            assert_eq!(reader.try_next().unwrap_err().code, ErrorCode::Closed);
            committed = place.offset;
        }
    }
}

/// A cursor that failed in the middle of its result never reports a normal end.
#[test]
fn a_failed_cursor_stays_failed() {
    for backend in backends() {
        let client = &backend.client;
        client.append(stream(client, "s"), ANY, events(0..3001), &NONE).unwrap();
        let sql = "SELECT zeroblob(1000), abs(-9223372036854772808 - id) FROM s";
        let mut cursor = client.query_cursor(sql, &[], At::Now, &NONE).unwrap();
        let errors: Vec<_> = cursor.by_ref().filter_map(|batch| Some(batch.err()?.code)).collect();
        assert_eq!(errors, [ErrorCode::QueryExecution]);
        assert_eq!(cursor.next_batch().unwrap_err().code, ErrorCode::Closed);
    }
}

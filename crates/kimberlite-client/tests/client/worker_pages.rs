//! Workers that take several events from one page.

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::system_event_type::REMOVAL;
use kimberlite_client::{ErrorCode, EventBatch, ExpectedOffset, NewEvent, Page, SubscribeOptions};
use kimberlite_testbed::wait_until;
use kimberlite_wire::partition::partition_of;

use crate::common::*;
use crate::workers::{
    GROUP, SUBJECTS, append, database, erase, group, handle, join, next, subject_of,
};

/// The loop of an SDK.
struct Consumer {
    worker: Subscription,
    page: Option<Page>,
    pages: usize,
}

impl Consumer {
    fn join(client: &Client, options: SubscribeOptions) -> Consumer {
        Consumer { worker: join(client, options), page: None, pages: 0 }
    }

    /// Returns the offset of the next event, or `None` for a removal notice.
    fn take(&mut self) -> Option<u64> {
        let index = self.worker.next_in_page().unwrap().unwrap_or_else(|| {
            self.page = Some(next(&self.worker));
            self.pages += 1;
            0
        });
        let page = self.page.as_ref().unwrap();
        if page.attributes(index).unwrap().event_type == Some(REMOVAL) {
            return None;
        }
        let offset = page.origin_columns().offsets()[index];
        assert_eq!(page.event(index).unwrap(), offset.to_string().as_bytes());
        Some(offset)
    }

    fn handle(&mut self, error_type: Option<&str>) -> Option<u64> {
        let offset = self.take();
        self.worker.settle(error_type).unwrap();
        offset
    }

    fn expect(&mut self, offsets: impl IntoIterator<Item = u64>) {
        for offset in offsets {
            assert_eq!(self.handle(None), Some(offset));
        }
    }

    /// Whether the last page has an event, so that a test knows that the worker has a copy of it.
    fn has_copy(&self, offset: u64) -> bool {
        self.page.as_ref().unwrap().origin_columns().offsets().contains(&offset)
    }
}

/// A backlog needs few pages, and leaving inside a page commits exactly the settled events.
#[test]
fn a_backlog_needs_few_pages() {
    let (client, _) = database(2_000);
    let mut consumer = Consumer::join(&client, group().max_attempts(3));
    consumer.expect(0..1_500);
    assert!(consumer.pages < 40, "{} pages", consumer.pages);
    assert_eq!(consumer.take(), Some(1_500));
    consumer.worker.report_stop().unwrap();
    consumer.worker.leave(&NONE).unwrap();
    assert_eq!(consumer.worker.next_in_page().unwrap(), None);
    assert_eq!(handle(&join(&client, group()), None), 1_500);
}

/// A page continues neither past an unsettled event nor after a newer page was prepared.
#[test]
fn only_the_last_page_continues() {
    let (client, _) = database(100);
    let mut consumer = Consumer::join(&client, group());
    consumer.expect(0..10);
    assert_eq!(consumer.take(), Some(10));
    assert!(consumer.has_copy(11));
    assert_eq!(consumer.worker.next_in_page().unwrap(), None);
    consumer.worker.settle(None).unwrap();
    consumer.expect(11..12);
    assert!(consumer.has_copy(12));
    // This prepares a page, which starts with the next event.
    consumer.worker.state();
    assert_eq!(consumer.worker.next_in_page().unwrap(), None);
    consumer.expect(12..100);
}

/// A failure blocks its partition's later events, although the consumer already has them.
#[test]
fn a_page_skips_a_blocked_partition() {
    let (client, id) = database(200);
    let mut consumer = Consumer::join(&client, group().backoff_ms(LONG_MS));
    consumer.expect(0..40);
    assert_eq!(consumer.handle(Some("Failure")), Some(40));
    assert!(consumer.has_copy(40 + SUBJECTS));
    let partition = |offset| partition_of(Some(subject_of(offset).as_bytes()), id.0, 64);
    let (blocked, others): (Vec<u64>, Vec<u64>) =
        (40..200).partition(|offset| partition(*offset) == partition(40));
    consumer.expect(others);
    consumer.worker.leave(&NONE).unwrap();
    Consumer::join(&client, group()).expect(blocked);
}

/// The rest of a page is discarded once a heartbeat has reported an erasure.
#[test]
fn an_erasure_ends_a_page() {
    let (client, id) = database(100);
    let mut consumer = Consumer::join(&client, group());
    consumer.expect(0..40);
    assert!(consumer.has_copy(50));
    erase(&client, id, 50);
    // A heartbeat is sent only after the response to the previous one was applied.
    for offset in 40..44 {
        consumer.expect([offset]);
        let lag = || client.group_status(GROUP, &NONE).unwrap().lag_events;
        wait_until("a commit", || lag() < 100 - offset);
    }
    consumer.expect((44..100).filter(|offset| *offset != 50));
}

/// Tombstones are skipped inside a page, and a notice takes its place among the events.
#[test]
fn a_page_has_notices_in_order() {
    let (client, id) = database(40);
    erase(&client, id, 35);
    append(&client, id, 40..60);
    let mut consumer = Consumer::join(&client, group().removal_notices(true));
    consumer.expect((0..40).filter(|offset| *offset != 35));
    assert_eq!(consumer.handle(None), None);
    consumer.expect(40..60);
}

/// A replay that starts inside a page keeps each subject's order.
#[test]
fn a_replay_keeps_the_order() {
    let (client, _) = database(200);
    let mut consumer = Consumer::join(&client, group().partitions(1).max_attempts(1));
    assert_eq!(consumer.handle(Some("Failure")), Some(0));
    consumer.expect((1..60_u64).filter(|offset| !offset.is_multiple_of(SUBJECTS)));
    client.replay_parked(GROUP, &Default::default(), &NONE).unwrap();
    let rest = Vec::from_iter((0..200_u64).filter(|at| *at >= 60 || at.is_multiple_of(SUBJECTS)));
    let handled = Vec::from_iter(rest.iter().map(|_| consumer.handle(None).unwrap()));
    for subject in 0..SUBJECTS {
        let of_subject =
            |all: &[u64]| Vec::from_iter(all.iter().copied().filter(|at| at % SUBJECTS == subject));
        assert_eq!(of_subject(&handled), of_subject(&rest));
    }
}

/// Large events are not copied ahead, batches stay batches, and only a worker has this call.
#[test]
fn some_pages_never_continue() {
    let (client, id) = database(0);
    let large = (0..4).map(|_| NewEvent::new("x".repeat(70_000)));
    client.append(id, ExpectedOffset::Any, EventBatch::from_events(large).unwrap(), &NONE).unwrap();
    append(&client, id, 4..12);
    for (options, pages) in [(group(), 3), (group().name("batches").batch_size(1), 12)] {
        let worker = join(&client, options);
        for _ in 0..pages {
            assert_eq!(worker.next_in_page().unwrap(), None);
            assert_eq!(next(&worker).count(), 1);
            worker.settle(None).unwrap();
        }
    }
    let follower = join(&client, SubscribeOptions::all_streams(0));
    assert_eq!(follower.next_in_page().unwrap_err().code, ErrorCode::InvalidArgument);
}

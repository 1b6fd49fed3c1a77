//! Workers of a group, against real databases.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::system_event_type::REMOVAL;
use kimberlite_client::{
    Config, ErrorCode, EventBatch, EventFilter, ExpectedOffset, NewEvent, Page, SetPolicyOptions,
    StreamId, SubscribeOptions, SubscriptionState, block_on,
};
use kimberlite_testbed::{TIMEOUT, wait_until};
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::partition::partition_of;

use crate::common::*;

pub const GROUP: &str = "statements";
pub const SUBJECTS: u64 = 8;

/// Appends events whose data is their offset, to the subjects in turn.
pub fn append(client: &Client, id: StreamId, offsets: Range<u64>) {
    let events = offsets.map(|n| NewEvent::new(n.to_string()).subject(subject_of(n)));
    client
        .append(id, ExpectedOffset::Any, EventBatch::from_events(events).unwrap(), &NONE)
        .unwrap();
}

pub fn subject_of(offset: u64) -> String {
    format!("account/{}", offset % SUBJECTS)
}

pub fn database(events: u64) -> (Client, StreamId) {
    let client = Client::connect(Config::new(["memory:?allow_removal"])).unwrap();
    let id = stream(&client, "accounts");
    if events > 0 {
        append(&client, id, 0..events);
    }
    (client, id)
}

pub fn group() -> SubscribeOptions {
    SubscribeOptions::group(GROUP).backoff_ms(1)
}

pub fn join(client: &Client, options: SubscribeOptions) -> Subscription {
    client.subscribe_with(options, &NONE).unwrap()
}

pub fn next(worker: &Subscription) -> Page {
    worker.next(Some(TIMEOUT)).unwrap().expect("an event")
}

/// Settles the next event, and returns its offset.
pub fn handle(worker: &Subscription, error_type: Option<&str>) -> u64 {
    let page = next(worker);
    let offset = page.first_offset();
    assert_eq!(texts(&page), [offset.to_string()]);
    assert_eq!(page.attributes(0).unwrap().subject, Some(&*subject_of(offset)));
    assert_eq!(page.source(0).unwrap().stream, "accounts");
    worker.settle(error_type).unwrap();
    offset
}

pub fn erase(client: &Client, id: StreamId, offset: u64) {
    client.erase_offsets("r", id, &[offset], &Default::default(), &NONE).unwrap();
}

/// Leaving commits exactly the settled events.
#[test]
fn the_next_worker_starts_with_the_unsettled_event() {
    for Backend { name, client, .. } in &backends() {
        append(client, stream(client, "accounts"), 0..3);
        let first = join(client, group());
        assert_eq!((handle(&first, None), next(&first).first_offset()), (0, 1), "{name}");
        assert!(first.try_next().unwrap().is_none());
        first.leave(&NONE).unwrap();
        assert_eq!(first.settle(None).unwrap_err().code, ErrorCode::Closed);
        let second = join(client, group());
        assert_eq!([handle(&second, None), handle(&second, None)], [1, 2], "{name}");
        wait_until("the end", || second.state() == SubscriptionState::CaughtUp);
        wait_until("a commit", || client.group_status(GROUP, &NONE).unwrap().lag_events == 0);
    }
}

/// A second call of settle cannot acknowledge an event that was only prefetched.
#[test]
fn only_a_delivered_event_can_be_settled() {
    let (client, _) = database(1);
    let worker = join(&client, group()).into_async();
    block_on(worker.ready());
    assert_eq!(worker.settle(None).unwrap_err().code, ErrorCode::InvalidArgument);
    assert!(worker.try_next().unwrap().is_some() && worker.settle(None).is_ok());
}

/// Closing a client commits its workers' progress and frees their partitions.
#[test]
fn closing_the_client_leaves_the_group() {
    let server = server();
    let (client, other) = (connect(&server), connect(&server));
    append(&client, stream(&client, "accounts"), 0..2);
    let worker = join(&client, group());
    handle(&worker, None);
    client.close(LONG_MS).unwrap();
    assert_eq!(other.group_status(GROUP, &NONE).unwrap().workers, 0);
    assert_eq!(handle(&join(&other, group()), None), 1);
}

/// A handover in the middle of a page repeats nothing, and gives each subject to one worker.
#[test]
fn workers_share_the_subjects() {
    let (client, _) = database(5 * SUBJECTS);
    let first = join(&client, group());
    let mut offsets = Vec::from_iter((0..SUBJECTS).map(|_| handle(&first, None)));
    let workers = [first, join(&client, group())];
    wait_until("a handover", || {
        let partitions = client.group_status(GROUP, &NONE).unwrap().partitions;
        !["", &partitions[0].worker].contains(&&*partitions[63].worker)
    });
    let mut owners = BTreeMap::new();
    wait_until("all events", || {
        for (number, worker) in workers.iter().enumerate() {
            while let Some(page) = worker.try_next().unwrap() {
                assert_eq!(*owners.entry(page.first_offset() % SUBJECTS).or_insert(number), number);
                offsets.push(page.first_offset());
                worker.settle(None).unwrap();
            }
        }
        offsets.len() as u64 >= 5 * SUBJECTS
    });
    offsets.sort_unstable();
    assert_eq!(offsets, Vec::from_iter(0..5 * SUBJECTS));
    assert_ne!(owners.values().min(), owners.values().max());
}

/// The other partitions continue, and the blocked one resumes in order with the next worker.
#[test]
fn a_failure_blocks_only_its_partition() {
    let (client, id) = database(3 * SUBJECTS);
    let partition = |offset| partition_of(Some(subject_of(offset).as_bytes()), id.0, 64);
    let (blocked, others): (Vec<u64>, Vec<u64>) =
        (0..3 * SUBJECTS).partition(|offset| partition(*offset) == partition(0));
    let worker = join(&client, group().backoff_ms(LONG_MS));
    assert_eq!(handle(&worker, Some("Failure")), 0);
    assert_eq!(Vec::from_iter(others.iter().map(|_| handle(&worker, None))), others);
    worker.leave(&NONE).unwrap();
    let worker = join(&client, group());
    assert_eq!(Vec::from_iter(blocked.iter().map(|_| handle(&worker, None))), blocked);
}

/// A retry delivers neither the failed event nor a later one if it was erased meanwhile. Notices
/// are retried beyond max_attempts.
#[test]
fn a_retry_sees_erasures() {
    let (client, id) = database(3);
    let worker = join(&client, group().partitions(1).max_attempts(2).removal_notices(true));
    assert_eq!(next(&worker).first_offset(), 0);
    client.erase_offsets("r", id, &[0, 1], &Default::default(), &NONE).unwrap();
    append(&client, id, 3..4);
    worker.settle(Some("Failure")).unwrap();
    assert_eq!(handle(&worker, None), 2);
    for outcome in [Some("Failure"), Some("Failure"), Some("Failure"), None] {
        assert_eq!(next(&worker).attributes(0).unwrap().event_type, Some(REMOVAL));
        worker.settle(outcome).unwrap();
    }
    assert_eq!(handle(&worker, None), 3);
}

/// A failed replay stays parked, and that of an erased event ends without a delivery.
#[test]
fn parked_events_are_replayed_by_reference() {
    let (client, id) = database(3);
    let parked = || {
        let events = client.group_status(GROUP, &NONE).unwrap().parked.into_iter();
        Vec::from_iter(events.map(|event| (event.offset, event.attempts, event.error_type)))
    };
    let worker = join(&client, group().partitions(1).max_attempts(2));
    let long = "é\n".repeat(200);
    assert_eq!(["A", "B", "", &long].map(|name| handle(&worker, Some(name))), [0, 0, 1, 1]);
    assert_eq!(handle(&worker, None), 2);
    assert_eq!(parked(), [(0, 2, "B".to_string()), (1, 2, "é".repeat(127))]);
    erase(&client, id, 0);
    for (outcome, remaining) in [(Some("C"), vec![(1, 3, "C".to_string())]), (None, vec![])] {
        client.replay_parked(GROUP, &Default::default(), &NONE).unwrap();
        assert_eq!(handle(&worker, outcome), 1);
        wait_until("the replay's outcome", || parked() == remaining);
    }
}

/// A running worker restarts after a rewind, and fails once its group is deleted.
#[test]
fn a_worker_follows_rewinds_and_deletion() {
    let (client, _) = database(1);
    let worker = join(&client, group());
    next(&worker);
    client.rewind_reader(GROUP, &Default::default(), &NONE).unwrap();
    worker.settle(None).unwrap();
    assert_eq!(handle(&worker, None), 0);
    client.delete_reader(GROUP, &NONE).unwrap();
    assert_eq!(worker.next(Some(TIMEOUT)).unwrap_err().code, ErrorCode::ReaderTaken);
    worker.leave(&NONE).unwrap();
}

/// A worker that loses its partition during a handler gets that event's notice before anything else.
#[test]
fn an_overdue_handler_is_followed_by_its_notice() {
    let (client, id) = database(3);
    let worker = join(&client, group().partitions(1).removal_notices(true));
    next(&worker);
    client.erase_offsets("other", id, &[1], &Default::default(), &NONE).unwrap();
    erase(&client, id, 0);
    client.rewind_reader(GROUP, &Default::default(), &NONE).unwrap();
    // Within one lease, the worker either learns of the rewind or loses the lease.
    std::thread::sleep(Duration::from_millis(READER_LEASE_MS));
    worker.settle(None).unwrap();
    for outcome in [Some("Failure"), None] {
        assert!(texts(&next(&worker))[0].contains("[[0,1]]"));
        worker.settle(outcome).unwrap();
    }
    assert_eq!(handle(&worker, None), 2);
}

/// Opens a worker or named reader, acknowledges its first page, and closes it.
fn take_one(client: &Client, options: SubscribeOptions, is_worker: bool) -> Page {
    let subscription = join(client, options);
    let page = next(&subscription);
    if is_worker {
        subscription.settle(None).unwrap();
        subscription.leave(&NONE).unwrap();
    } else {
        subscription.commit(subscription.place()).unwrap();
    }
    page
}

/// Handling a notice does not commit past the events that a mistyped filter has skipped.
#[test]
fn a_notice_does_not_confirm_a_new_filter() {
    for is_worker in [true, false] {
        let (client, id) = database(1);
        let options = || SubscribeOptions::reader(GROUP, 0).worker(is_worker).removal_notices(true);
        take_one(&client, options(), is_worker);
        append(&client, id, 1..2);
        erase(&client, id, 0);
        take_one(&client, options().filter(EventFilter::default().event_type("typo")), is_worker);
        assert_eq!(texts(&take_one(&client, options(), is_worker))[0], "1");
    }
}

/// A group that turns on notices gets those that it has passed. A named reader needs a rewind.
#[test]
fn turning_on_notices_misses_none() {
    for is_worker in [true, false] {
        let (client, id) = database(1);
        let options = || SubscribeOptions::reader(GROUP, 0).worker(is_worker);
        take_one(&client, options(), is_worker);
        erase(&client, id, 0);
        append(&client, id, 1..2);
        take_one(&client, options(), is_worker);
        let open = || client.subscribe_with(options().removal_notices(true), &NONE);
        if !is_worker {
            assert!(open().unwrap_err().detail.contains("rewind it to position"));
            client.rewind_reader(GROUP, &Default::default(), &NONE).unwrap();
            open().unwrap();
            continue;
        }
        let (worker, pending) =
            (open().unwrap(), || client.pending_readers("r", &NONE).unwrap().readers);
        assert!(texts(&next(&worker))[0].contains("[[0,1]]") && pending() == [GROUP]);
        worker.settle(None).unwrap();
        wait_until("the report", || worker.try_next().unwrap().is_none() && pending().is_empty());
    }
}

/// A new group starts at the expired events, and its error says so.
#[test]
fn expiry_before_a_new_group_is_explained() {
    let (client, id) = database(1);
    let period = Duration::from_secs(1);
    client.set_policy(&SetPolicyOptions::default().stream(id).expire_after(period), &NONE).unwrap();
    wait_until("the expiry", || client.expire(&Default::default(), &NONE).unwrap().expired > 0);
    let error = join(&client, group()).next(Some(TIMEOUT)).unwrap_err();
    assert!(error.code == ErrorCode::Removed && error.detail.contains("it is new"), "{error}");
}

/// The error for events that expired behind a blocked partition names a remedy that works.
#[test]
fn expiry_behind_a_blocked_partition_is_explained() {
    let (client, id) = database(1);
    let worker = join(&client, group());
    handle(&worker, Some("Failure"));
    worker.leave(&NONE).unwrap();
    let period = Duration::from_secs(1);
    client.set_policy(&SetPolicyOptions::default().stream(id).expire_after(period), &NONE).unwrap();
    wait_until("the expiry", || client.expire(&Default::default(), &NONE).unwrap().expired > 0);
    let error = join(&client, group()).next(Some(TIMEOUT)).unwrap_err();
    assert!(error.code == ErrorCode::Removed && error.detail.contains("skip_expired"), "{error}");
    append(&client, id, 1..2);
    assert_eq!(handle(&join(&client, group().skip_expired(true)), None), 1);
}

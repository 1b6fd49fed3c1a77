//! Readers of a stream in which events have expired after retained ones.

use std::time::Duration;

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{
    Error, ErrorCode, ErrorReason, EventFilter, ExpireOptions, Page, Place, PlaceHoldOptions,
    ReadOptions, SetPolicyOptions, StreamId, SubscribeOptions,
};
use kimberlite_testbed::{TIMEOUT, wait_until};

use crate::common::*;
use crate::workers::{append, database, group, handle, join, next, subject_of};

/// The offsets that [`expire_around_a_hold`] leaves.
const RETAINED: [u64; 4] = [0, 8, 12, 13];

/// Expires the first twelve events except those of the first subject, and appends two more.
fn expire_around_a_hold(client: &Client, id: StreamId) {
    let hold = PlaceHoldOptions::default().subject(subject_of(0));
    client.place_hold("case", &hold, &NONE).unwrap();
    let policy = SetPolicyOptions::default().stream(id).expire_after(Duration::from_millis(1));
    client.set_policy(&policy, &NONE).unwrap();
    let expire =
        |dry_run| client.expire(&ExpireOptions::default().dry_run(dry_run), &NONE).unwrap().expired;
    wait_until("the events are due", || expire(true) == 10);
    assert_eq!(expire(false), 10);
    append(client, id, 12..14);
}

fn with_ranges() -> (Client, StreamId) {
    let (client, id) = database(12);
    expire_around_a_hold(&client, id);
    (client, id)
}

/// Each event's data is its offset.
fn offsets(page: &Page) -> Vec<u64> {
    let offsets = Vec::from_iter(page.events().map(|event| event.offset));
    assert_eq!(texts(page), Vec::from_iter(offsets.iter().map(u64::to_string)));
    offsets
}

#[track_caller]
fn assert_expired(error: &Error) {
    let cause = (error.code, error.reason());
    assert_eq!(cause, (ErrorCode::Removed, ErrorReason::EventsExpired), "{error}");
}

/// Reads page after page. Returns the offsets, and the error that has ended the read, if any.
fn read_all(client: &Client, id: StreamId, mut read: ReadOptions) -> (Vec<u64>, Option<Error>) {
    let mut found = Vec::new();
    loop {
        let page = match client.read_with(id, &read, &NONE) {
            Ok(page) if page.is_empty() => return (found, None),
            Ok(page) => page,
            Err(error) => return (found, Some(error)),
        };
        found.extend(offsets(&page));
        if read.backwards {
            read.before_offset = found.last().copied();
        } else {
            read.from_offset = page.resume_offset();
        }
    }
}

/// A read ends before a range. One that starts in it fails, and learns where to continue.
#[test]
fn a_read_stops_at_a_range() {
    let (client, id) = with_ranges();
    let cases: [(u64, &[u64], u64); 4] = [(0, &[0], 8), (3, &[], 8), (8, &[8], 12), (11, &[], 12)];
    for (from_offset, expected, next_offset) in cases {
        let plain = ReadOptions::from_offset(from_offset);
        for read in [plain.clone(), plain.filter(EventFilter::default())] {
            let (found, error) = read_all(&client, id, read.clone());
            let error = error.expect("the read reaches a range");
            assert_expired(&error);
            assert_eq!((&found[..], error.value), (expected, next_offset), "{read:?}");
        }
    }
    assert_eq!(read_all(&client, id, ReadOptions::from_offset(12u64)), (vec![12, 13], None));
}

#[test]
fn a_backward_read_stops_at_a_range() {
    let (client, id) = with_ranges();
    let cases: [(u64, &[u64]); 3] = [(14, &[13, 12]), (11, &[]), (9, &[8])];
    for (before_offset, expected) in cases {
        let read = ReadOptions::backwards().before_offset(before_offset).max_events(1);
        let (found, error) = read_all(&client, id, read);
        assert_expired(&error.expect("the read reaches a range"));
        assert_eq!(found, expected, "before {before_offset}");
    }
    let first = ReadOptions::backwards().before_offset(1u64);
    assert_eq!(read_all(&client, id, first), (vec![0], None));
}

/// With `skip_expired`, every page size returns exactly the retained events, in either direction.
#[test]
fn reads_can_skip_the_ranges() {
    let (client, id) = with_ranges();
    for max_events in [1, 3, 100] {
        let plain = ReadOptions::default().max_events(max_events).skip_expired(true);
        for read in [plain.clone(), plain.filter(EventFilter::default())] {
            assert_eq!(read_all(&client, id, read), (RETAINED.to_vec(), None), "{max_events}");
        }
        let read = ReadOptions::backwards().max_events(max_events).skip_expired(true);
        assert_eq!(read_all(&client, id, read), (vec![13, 12, 8, 0], None), "{max_events}");
    }
}

/// Other people's expiries do not fail a read of one subject, but its own do.
#[test]
fn a_subject_passes_the_ranges_of_others() {
    let (client, id) = with_ranges();
    let of_subject = |offset: u64| {
        ReadOptions::default().filter(EventFilter::default().subject(subject_of(offset)))
    };
    assert_eq!(read_all(&client, id, of_subject(0)), (vec![0, 8], None));
    assert_expired(&read_all(&client, id, of_subject(4)).1.expect("offset 4 has expired"));
    assert_eq!(read_all(&client, id, of_subject(4).skip_expired(true)), (vec![12], None));
}

/// The offsets of the next `count` events, or the error before them.
fn receive(subscription: &Subscription, count: usize) -> (Vec<u64>, Option<Error>) {
    let mut found = Vec::new();
    while found.len() < count {
        match subscription.next(Some(TIMEOUT)) {
            Ok(page) => found.extend(offsets(&page.expect("an event"))),
            Err(error) => return (found, Some(error)),
        }
    }
    (found, None)
}

/// A subscriber gets the events before a range, and then fails unless it skips expired events.
#[test]
fn a_subscription_stops_at_a_range() {
    let (client, id) = with_ranges();
    let kinds: [fn(StreamId) -> SubscribeOptions; 3] = [
        |id| SubscribeOptions::stream(id, 0u64),
        |id| SubscribeOptions::stream(id, 0u64).filter(EventFilter::default()),
        |_| SubscribeOptions::all_streams(Place::default()),
    ];
    for (kind, options) in kinds.into_iter().enumerate() {
        let (found, error) = receive(&join(&client, options(id)), RETAINED.len());
        assert_expired(&error.expect("the subscription reaches a range"));
        // A merge of streams fails as soon as it has looked ahead to the range.
        assert!(found == [0] || (kind == 2 && found.is_empty()), "kind {kind}: {found:?}");
        let skipping = join(&client, options(id).skip_expired(true));
        assert_eq!(receive(&skipping, RETAINED.len()), (RETAINED.to_vec(), None), "kind {kind}");
    }
}

/// A named reader has committed a kept event, and the events after it expire.
#[test]
fn a_named_reader_stops_at_a_range() {
    let (client, id) = database(1);
    let options = || SubscribeOptions::reader("slow", 0);
    let reader = join(&client, options());
    assert_eq!(offsets(&next(&reader)), [0]);
    reader.commit(reader.place()).unwrap();
    drop(reader);
    append(&client, id, 1..12);
    expire_around_a_hold(&client, id);

    let resumed = client.subscribe_with(options(), &NONE);
    assert_expired(&resumed.and_then(|reader| reader.next(Some(TIMEOUT))).unwrap_err());
    let skipping = join(&client, options().skip_expired(true));
    assert_eq!(receive(&skipping, 3), (RETAINED[1..].to_vec(), None));
}

/// The same for a worker group.
#[test]
fn a_group_stops_at_a_range() {
    let (client, id) = database(1);
    let worker = join(&client, group());
    assert_eq!(handle(&worker, None), 0);
    worker.leave(&NONE).unwrap();
    append(&client, id, 1..12);
    expire_around_a_hold(&client, id);

    let error = join(&client, group()).next(Some(TIMEOUT)).unwrap_err();
    assert_eq!(error.code, ErrorCode::Removed, "{error}");
    let skipping = join(&client, group().skip_expired(true));
    let mut handled = [(); 3].map(|()| handle(&skipping, None));
    // Partitions have no common order.
    handled.sort_unstable();
    assert_eq!(handled, RETAINED[1..]);
}

//! What worker groups do with failing events, changing filters and removed events.

use std::time::Duration;

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{
    At, Config, ErrorCode, EventBatch, EventFilter, ExpectedOffset, HandlerOutcome, NewEvent,
    SetPolicyOptions, StreamId, SubscriptionState, limit,
};
use kimberlite_testbed::{wait_for, wait_until};

use crate::common::*;
use crate::workers::{GROUP, SUBJECTS, append, database, erase, group, handle, join, next};

/// The offset, state, attempts and number of waiting events of each blocking event.
fn blocking(client: &Client) -> Vec<(u64, String, u64, u64)> {
    let events = client.blocking_events(GROUP, &NONE).unwrap().events.into_iter();
    events.map(|event| (event.offset, event.state, event.attempts, event.waiting)).collect()
}

/// Lets an idle worker run until the group has exactly one blocking event.
fn wait_until_blocked(client: &Client, worker: &Subscription, wanted: (u64, &str, u64, u64)) {
    wait_until("the blocking event", || {
        assert!(worker.try_next().unwrap().is_none(), "an event has overtaken {wanted:?}");
        blocking(client) == [(wanted.0, wanted.1.to_string(), wanted.2, wanted.3)]
    });
}

/// Parks offset 0 of three rounds of subjects, so that two events wait.
fn with_parked_subject() -> (Client, StreamId, Subscription) {
    let (client, id) = database(3 * SUBJECTS);
    let worker = join(&client, group().partitions(1).max_attempts(2));
    next(&worker);
    worker.settle_with(HandlerOutcome::Park, "Invalid").unwrap();
    for offset in (0..3 * SUBJECTS).filter(|offset| offset % SUBJECTS != 0) {
        assert_eq!(handle(&worker, None), offset);
    }
    wait_until_blocked(&client, &worker, (0, "parked", 1, 2));
    (client, id, worker)
}

fn expire_all(client: &Client, id: StreamId) -> Vec<String> {
    let policy = SetPolicyOptions::default().stream(id).expire_after(Duration::from_millis(1));
    client.set_policy(&policy, &NONE).unwrap();
    let expire = || client.expire(&Default::default(), &NONE).ok().filter(|done| done.expired > 0);
    wait_for("the expiry", expire).readers
}

/// A failed replay parks its event again, but a waiting event has all of its attempts.
#[test]
fn a_replay_continues_in_order() {
    let (client, _, worker) = with_parked_subject();
    let replay = || client.replay_parked(GROUP, &Default::default(), &NONE).unwrap();
    replay();
    assert_eq!(handle(&worker, Some("Again")), 0);
    wait_until_blocked(&client, &worker, (0, "parked", 2, 2));
    replay();
    assert_eq!([None, Some("A"), Some("B")].map(|outcome| handle(&worker, outcome)), [0, 8, 8]);
    wait_until_blocked(&client, &worker, (8, "parked", 2, 1));
    assert_eq!(client.group_status(GROUP, &NONE).unwrap().lag_events, 1);
    client.discard_parked(GROUP, &Default::default(), &NONE).unwrap();
    assert_eq!(handle(&worker, None), 16);
    wait_until("the end of the queue", || blocking(&client).is_empty());
}

/// The waiting events continue by themselves once the parked one is erased.
#[test]
fn erasing_a_parked_event_releases_its_subject() {
    let (client, id, worker) = with_parked_subject();
    worker.leave(&NONE).unwrap();
    erase(&client, id, 0);
    append(&client, id, 24..25);
    let worker = join(&client, group());
    assert_eq!([(); 3].map(|()| handle(&worker, None)), [8, 16, 24]);
}

/// A parked event that expires stays listed until somebody discards it.
#[test]
fn an_expired_parked_event_is_reported() {
    let (client, id, worker) = with_parked_subject();
    assert_eq!(expire_all(&client, id), [GROUP]);
    assert_eq!(client.replay_parked(GROUP, &Default::default(), &NONE).unwrap().events, 0);
    wait_until_blocked(&client, &worker, (0, "expired", 1, 2));
    assert_eq!(client.group_status(GROUP, &NONE).unwrap().parked[0].error_type, "EventExpired");
    client.discard_parked(GROUP, &Default::default(), &NONE).unwrap();
    assert_eq!(blocking(&client), []);
}

/// Neither a parked event nor a new group is troubled by a stream that was erased and deleted.
#[test]
fn a_deleted_stream_leaves_nothing_to_miss() {
    let (client, id, worker) = with_parked_subject();
    worker.leave(&NONE).unwrap();
    client.erase_stream("all", id, &Default::default(), &NONE).unwrap();
    client.delete_stream(id, &Default::default(), &NONE).unwrap();
    assert_eq!(blocking(&client), []);
    let id = stream(&client, "accounts");
    append(&client, id, 0..1);
    assert_eq!(handle(&join(&client, group().name("rebuild")), None), 0);
    expire_all(&client, id);
    client.delete_stream(id, &Default::default(), &NONE).unwrap();
    let error = join(&client, group().name("late")).next(None).unwrap_err();
    assert_eq!(error.code, ErrorCode::Removed);
}

/// Beyond the limit of waiting events, the partition stops, and nothing is skipped.
#[test] // slow
fn a_full_queue_blocks_its_partition() {
    let (client, id) = database(0);
    for _ in 0..2 {
        let half = (0..=limit::WAITING_EVENTS / 2).map(|_| NewEvent::new("").subject("busy"));
        let events = EventBatch::from_events(half);
        client.append(id, ExpectedOffset::Any, events.unwrap(), &NONE).unwrap();
    }
    let worker = join(&client, group().partitions(1).max_attempts(1));
    next(&worker);
    worker.settle(Some("Failure")).unwrap();
    wait_until_blocked(&client, &worker, (0, "parked", 1, limit::WAITING_EVENTS));
    assert_eq!(client.group_status(GROUP, &NONE).unwrap().lag_events, limit::WAITING_EVENTS + 1);
    client.skip_event(GROUP, id, 0, &NONE).unwrap();
    for offset in 1..600 {
        assert_eq!(next(&worker).first_offset(), offset);
        worker.settle(None).unwrap();
    }
}

/// A replay commits many events at a time, instead of adding an entry to the log for each.
#[test]
fn a_replay_commits_in_batches() {
    let (client, id) = database(0);
    let events = EventBatch::from_events((0..101).map(|_| NewEvent::new("").subject("busy")));
    client.append(id, ExpectedOffset::Any, events.unwrap(), &NONE).unwrap();
    let worker = join(&client, group().partitions(1).max_attempts(1));
    next(&worker);
    worker.settle(Some("Failure")).unwrap();
    wait_until_blocked(&client, &worker, (0, "parked", 1, 100));
    let position = || client.read(id, 0, 1, 0, &NONE).unwrap().position();
    let before = position();
    client.replay_parked(GROUP, &Default::default(), &NONE).unwrap();
    for offset in 0..=100 {
        assert_eq!(next(&worker).first_offset(), offset);
        worker.settle(None).unwrap();
    }
    wait_until("the end of the queue", || blocking(&client).is_empty());
    assert!(position() - before < 50, "{} entries", position() - before);
}

/// The status names an event that is retried forever, and skipping it frees its partition.
#[test]
fn a_blocking_event_is_named_and_skipped() {
    let (client, id) = database(2);
    let worker = join(&client, group().partitions(1).backoff_ms(LONG_MS));
    handle(&worker, Some("Failure"));
    wait_until_blocked(&client, &worker, (0, "retrying", 1, 0));
    assert_eq!([1, 0].map(|at| client.skip_event(GROUP, id, at, &NONE).unwrap().events), [0, 1]);
    assert_eq!(handle(&worker, None), 1);
}

/// The next owner continues the count, in which outages have no part.
#[test]
fn attempts_outlast_their_worker() {
    let (client, _) = database(1);
    let options = || group().max_attempts(3);
    for outcome in [HandlerOutcome::Failed, HandlerOutcome::RetryLater, HandlerOutcome::Failed] {
        let worker = join(&client, options().backoff_ms(LONG_MS));
        next(&worker);
        worker.settle_with(outcome, "Failure").unwrap();
        worker.leave(&NONE).unwrap();
    }
    let worker = join(&client, options());
    handle(&worker, Some("Failure"));
    wait_until_blocked(&client, &worker, (0, "parked", 3, 0));
}

/// A handler that never ends loses its event to the parked list, and its partitions to others.
#[test]
fn a_stuck_handler_holds_up_only_its_subject() {
    let (client, id) = database(SUBJECTS + 2);
    let options = || group().partitions(1).max_attempts(1).handler_timeout_ms(1);
    let stuck = join(&client, options());
    next(&stuck);
    let other = join(&client, group());
    for offset in (1..SUBJECTS).chain([SUBJECTS + 1]) {
        assert_eq!(handle(&other, None), offset);
    }
    // Its successor could finish first.
    assert_eq!(
        client.skip_event(GROUP, id, 0, &NONE).unwrap_err().code,
        ErrorCode::InvalidArgument
    );
    assert_eq!(client.replay_parked(GROUP, &Default::default(), &NONE).unwrap().events, 0);
    wait_until_blocked(&client, &other, (0, "running", 1, 1));
    stuck.settle(None).unwrap();
    wait_until_blocked(&client, &other, (0, "parked", 1, 1));
    let event = client.blocking_events(GROUP, &NONE).unwrap().events.remove(0);
    assert_eq!((event.offset, &*event.state, &*event.error_type), (0, "parked", "HandlerTimeout"));
}

/// A wider filter takes over from live workers. If they come back, it later gets what they passed.
#[test]
fn a_rolling_deploy_and_its_rollback_lose_no_event() {
    let (client, id) = database(0);
    let add = |event_type: &str| {
        let events = EventBatch::from_events([NewEvent::new(event_type).event_type(event_type)]);
        client.append(id, ExpectedOffset::Any, events.unwrap(), &NONE).unwrap();
    };
    let take =
        |worker: &Subscription| (next(worker).first_offset(), worker.settle(None).unwrap()).0;
    let narrow = EventFilter::default().event_type("paid");
    let (old_options, new_options) =
        (group().filter(narrow.clone()), group().filter(narrow.event_type("refunded")));
    let (old, new) = (join(&client, old_options.clone()), join(&client, new_options.clone()));
    let restarted = join(&client, old_options);
    let typo = client.subscribe_with(group().filter(EventFilter::default().event_type("x")), &NONE);
    assert_eq!(typo.unwrap_err().code, ErrorCode::InvalidArgument);
    ["refunded", "paid"].into_iter().for_each(add);
    if old.try_next().unwrap().is_some() {
        old.settle(None).unwrap();
    }
    old.leave(&NONE).unwrap();
    assert_eq!([take(&new), take(&new)], [0, 1]);
    new.leave(&NONE).unwrap();
    ["refunded", "paid"].into_iter().for_each(add);
    assert_eq!(take(&restarted), 3);
    wait_until("the commit", || {
        restarted.try_next().unwrap().is_none()
            && client.group_status(GROUP, &NONE).unwrap().lag_events == 0
    });
    let new = join(&client, new_options);
    assert_eq!([take(&new), take(&new)], [2, 3]);
}

/// A worker without notices stands by once another one asks for them, and cannot take over again.
#[test]
fn a_rolling_deploy_adds_notices() {
    let (client, id) = database(0);
    let (old, new) = (join(&client, group()), join(&client, group().removal_notices(true)));
    append(&client, id, 0..1);
    assert_eq!(handle(&new, None), 0);
    assert_eq!(client.group_status(GROUP, &NONE).unwrap().workers, 2);
    new.leave(&NONE).unwrap();
    assert_eq!(old.next(None).unwrap_err().code, ErrorCode::InvalidArgument);
}

/// A request stays open while a worker may still handle an event that it has prefetched.
#[test]
fn no_erased_event_is_delivered_after_its_request_is_complete() {
    let (client, id) = database(3);
    let worker = join(&client, group().partitions(1));
    assert_eq!(handle(&worker, None), 0);
    erase(&client, id, 1);
    let is_open = || {
        let sql = "SELECT 1 FROM _erasures WHERE blocker = 'reader'";
        client.query(sql, &[], At::Now, &NONE).unwrap().row_count() > 0
    };
    loop {
        let offset = next(&worker).first_offset();
        assert!(is_open(), "event {offset} was delivered after the request was complete");
        worker.settle(None).unwrap();
        if offset == 2 {
            break;
        }
    }
    wait_until("the end of the blocker", || !is_open());
}

/// A worker that leaves during a handler tells the database, whose requests then wait for it.
#[test]
fn a_request_waits_for_a_handler_that_was_left_running() {
    for is_settled in [false, true] {
        let (client, id) = database(1);
        let worker = join(&client, group().partitions(1));
        next(&worker);
        if is_settled {
            worker.settle(None).unwrap();
        }
        worker.leave(&NONE).unwrap();
        erase(&client, id, 0);
        let sql = "SELECT 1 FROM _erasures WHERE blocker = 'worker'";
        let is_blocked = client.query(sql, &[], At::Now, &NONE).unwrap().row_count() > 0;
        assert_eq!(is_blocked, !is_settled);
    }
}

/// The remaining workers repeat a notice, in case a worker that left during a handler has a copy.
#[test]
fn a_notice_is_repeated_after_a_worker_is_lost() {
    let (client, id) = database(1);
    let options = || group().partitions(1).removal_notices(true);
    let lost = join(&client, options());
    next(&lost);
    lost.leave(&NONE).unwrap();
    erase(&client, id, 0);
    let worker = join(&client, options());
    for _ in ["first", "repeated"] {
        assert!(texts(&next(&worker))[0].contains("[[0,1]]"));
        worker.settle(None).unwrap();
    }
}

/// A wait ends with the event's own partition, but not while the event is parked.
#[test]
fn a_wait_covers_the_events_at_its_position() {
    let server = server();
    let (client, timeout) = (connect(&server), kimberlite_client::CallOptions::timeout_ms(200));
    let id = stream(&client, "accounts");
    let add = |subject: &str| {
        let events = EventBatch::from_events([NewEvent::new("").subject(subject)]).unwrap();
        client.append(id, ExpectedOffset::Any, events, &NONE).unwrap().position
    };
    let positions = ["a", "b", "a"].map(add);
    let wait = |at: usize, options| {
        client.wait_for_reader(GROUP, positions[at], options).map_err(|e| e.code)
    };
    assert_eq!(wait(1, &timeout).unwrap_err(), ErrorCode::Timeout);
    let worker = join(&client, group().partitions(1).max_attempts(1));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| wait(1, &NONE));
        for outcome in [Some("Failure"), None] {
            next(&worker);
            worker.settle(outcome).unwrap();
        }
        waiting.join().unwrap().unwrap();
    });
    wait_until_blocked(&client, &worker, (0, "parked", 1, 1));
    assert_eq!([0, 2].map(|at| wait(at, &timeout).unwrap_err()), [ErrorCode::Timeout; 2]);
}

/// Events that expire unhandled are not reported as handled, even after their stream is deleted.
#[test]
fn a_wait_does_not_pass_expired_events() {
    let (client, id) = database(0);
    join(&client, group()).leave(&NONE).unwrap();
    let position = client.append(id, ExpectedOffset::Any, events(0..1), &NONE).unwrap().position;
    let timeout = kimberlite_client::CallOptions::timeout_ms(200);
    let wait = || client.wait_for_reader(GROUP, position, &timeout).unwrap_err().code;
    expire_all(&client, id);
    assert_eq!(wait(), ErrorCode::Timeout);
    client.delete_stream(id, &Default::default(), &NONE).unwrap();
    assert_eq!(wait(), ErrorCode::Timeout);
}

/// Once a stream's events wait, even a worker with `unordered_streams` keeps their order.
#[test]
fn a_queue_of_a_stream_binds_every_worker() {
    let (client, id) = database(0);
    let add = |range| client.append(id, ExpectedOffset::Any, events(range), &NONE).unwrap();
    add(0..2);
    let worker = join(&client, group().max_attempts(1));
    next(&worker);
    worker.settle(Some("Failure")).unwrap();
    wait_until_blocked(&client, &worker, (0, "parked", 1, 1));
    worker.leave(&NONE).unwrap();
    add(2..3);
    let job_worker = join(&client, group().unordered_streams(true));
    wait_until_blocked(&client, &job_worker, (0, "parked", 1, 2));
}

/// Commits of five groups of four workers add less than twice what an event takes in the log.
#[test]
fn commits_add_little_to_the_log() {
    let directory = tempfile::tempdir().unwrap();
    let client =
        Client::connect(Config::new([format!("embedded:{}", directory.path().display())])).unwrap();
    let id = stream(&client, "accounts");
    let log_bytes = || {
        let files = std::fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().path());
        let segments =
            files.filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with("segment"));
        let used = |bytes: Vec<u8>| bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        segments.map(|path| used(std::fs::read(path).unwrap())).sum::<usize>()
    };
    let measure = |workers: &[Subscription], groups: &[&str]| {
        let before = log_bytes();
        for subject in ["a", "b", "c"] {
            let events = EventBatch::from_events([NewEvent::new([b'x'; 200]).subject(subject)]);
            let position =
                client.append(id, ExpectedOffset::Any, events.unwrap(), &NONE).unwrap().position;
            wait_until("every partition", || {
                workers
                    .iter()
                    .filter(|w| w.try_next().unwrap().is_some())
                    .for_each(|w| w.settle(None).unwrap());
                let mut partitions =
                    groups.iter().flat_map(|g| client.group_status(g, &NONE).unwrap().partitions);
                partitions.all(|partition| partition.position > position)
            });
        }
        log_bytes() - before
    };
    let (alone, groups) = (measure(&[], &[]), ["a", "b", "c", "d", "e"]);
    let workers = Vec::from_iter(
        groups.repeat(4).iter().map(|name| join(&client, group().name(*name).from_now(true))),
    );
    wait_until("balanced groups", || {
        workers.iter().all(|w| w.state() == SubscriptionState::CaughtUp)
    });
    let with_groups = measure(&workers, &groups);
    assert!(with_groups < 3 * alone, "{with_groups} bytes, and {alone} without groups");
}

/// Leaving with an unsettled event is an attempt, unless the program has reported a stop.
#[test]
fn an_abandoned_event_is_parked() {
    let (client, _) = database(2);
    let options = || group().partitions(1).max_attempts(2);
    for is_stop in [true, false, true, false] {
        let worker = join(&client, options());
        assert_eq!(next(&worker).first_offset(), 0);
        if is_stop {
            worker.report_stop().unwrap();
        }
        worker.leave(&NONE).unwrap();
    }
    let worker = join(&client, options());
    assert_eq!(handle(&worker, None), 1);
    wait_until_blocked(&client, &worker, (0, "parked", 2, 0));
}

/// After an abandoned batch, only the event that makes the handler crash is parked.
#[test]
fn an_abandoned_batch_is_delivered_event_by_event() {
    let (client, _) = database(4);
    let options = || group().partitions(1).max_attempts(1).batch_size(4);
    let worker = join(&client, options());
    assert_eq!(next(&worker).count(), 4);
    worker.leave(&NONE).unwrap();
    let worker = join(&client, options());
    assert_eq!([handle(&worker, None), handle(&worker, None)], [0, 1]);
    assert_eq!(next(&worker).first_offset(), 2);
    worker.leave(&NONE).unwrap();
    let worker = join(&client, options());
    assert_eq!(handle(&worker, None), 3);
    wait_until_blocked(&client, &worker, (2, "parked", 1, 0));
}

/// A replay reads many waiting events at once, but none of another subject, and it delivers none
/// that was erased before the worker's last heartbeat.
#[test]
fn a_replay_reads_ahead() {
    let client = Client::connect(Config::new(["memory:?allow_removal"])).unwrap();
    let id = client.create_stream("s", kimberlite_client::DataClass::Phi, &NONE).unwrap();
    let events = (0..600).map(|n| NewEvent::new("").subject(["busy", "other"][n % 2]));
    client
        .append(id, ExpectedOffset::Any, EventBatch::from_events(events).unwrap(), &NONE)
        .unwrap();
    let worker = join(&client, group().partitions(1).max_attempts(1));
    let settle = |error_type| {
        let offset = next(&worker).first_offset();
        worker.settle(error_type).unwrap();
        offset
    };
    settle(Some("Failure"));
    (0..300).for_each(|_| assert_eq!(settle(None) % 2, 1));
    wait_until_blocked(&client, &worker, (0, "parked", 1, 299));
    client.replay_parked(GROUP, &Default::default(), &NONE).unwrap();
    assert_eq!(settle(None), 0);
    erase(&client, id, 10);
    wait_until("the end of the blocker", || {
        let sql = "SELECT 1 FROM _erasures WHERE blocker = 'reader'";
        client.query(sql, &[], At::Now, &NONE).unwrap().row_count() == 0
    });
    let rest = Vec::from_iter((2..600).step_by(2).filter(|offset| *offset != 10));
    let audited = || client.query("SELECT 1 FROM _audit", &[], At::Now, &NONE).unwrap().row_count();
    let before = audited();
    assert_eq!(Vec::from_iter(rest.iter().map(|_| settle(None))), rest);
    let records = audited() - before;
    assert!(records < 20, "{records} audit records");
}

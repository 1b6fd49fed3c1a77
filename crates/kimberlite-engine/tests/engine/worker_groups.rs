//! Worker groups: the partition filter, parking, replays, rewinds, permissions and auditing.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Grants};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::partition::partition_of;
use kimberlite_wire::*;
use serde_json::json;

use crate::follow_small_blocks::receive;
use crate::removal::site::{call, event};
use crate::sql_index::Random;
use crate::state::on;
use crate::support::*;

fn idle() -> GroupHeartbeatRequest {
    GroupHeartbeatRequest { name: "g".into(), worker: 1, partition_count: 1, ..Default::default() }
}

/// The only worker of a group with one partition, and a stream whose events share a position.
struct Worker {
    client: Client,
    epoch: u64,
    first: Place,
}

impl Worker {
    fn new(options: EngineOptions, count: usize) -> Worker {
        let client = writer(&open(options));
        let stream_id = client.stream("s");
        let position = client.append(stream_id, &vec![&b"x"[..]; count]).unwrap().position;
        let epoch = call!(client, GroupHeartbeat, idle()).unwrap().owned[0].epoch;
        Worker { client, epoch, first: Place { position, stream_id, offset: 0 } }
    }

    /// Commits up to an offset. Each outcome has an offset, a replay and a number of attempts.
    fn beat(&self, offset: u64, outcomes: &[(u64, u64, u32)]) -> GroupHeartbeatResponse {
        let (epoch, place) = (self.epoch, Place { offset, ..self.first });
        let commits = vec![PartitionLease { partition: 0, epoch, place, release: false }];
        let outcomes = Vec::from_iter(outcomes.iter().map(|&(offset, replay, attempts)| {
            let (event, error_type) = (Place { offset, ..place }, "KeyError".into());
            EventOutcome { partition: 0, epoch, event, replay, attempts, error_type }
        }));
        let request = GroupHeartbeatRequest { commits, outcomes, ..idle() };
        call!(self.client, GroupHeartbeat, request).unwrap()
    }

    /// A heartbeat of a current SDK. Returns the worker's queues.
    fn report(&self, request: GroupHeartbeatRequest, waiting: &[u64]) -> Vec<ParkedQueue> {
        let (Client { engine, caller, .. }, queue) = (&self.client, self.first);
        let waiting = waiting.iter().map(|&offset| WaitingEvent {
            partition: 0,
            epoch: self.epoch,
            queue,
            event: Place { offset, ..queue },
        });
        let mut request = Tagged::from(Request::GroupHeartbeat(request));
        request.tags.set(tag::WORKER_REPORT, WorkerReport::default());
        request.tags.set(tag::WAITING_EVENTS, waiting.collect());
        let response = block_on(engine.execute(caller, request, Default::default(), None, false));
        response.unwrap().tags.get(tag::GROUP_STATE).unwrap().queues
    }

    fn resolve(&self, offsets: &[u64], discard: bool) -> u64 {
        let (stream_id, offsets) = (self.first.stream_id, offsets.to_vec());
        let request = ResolveParkedRequest { name: "g".into(), stream_id, offsets, discard };
        call!(self.client, ResolveParked, request).unwrap().events
    }

    fn status(&self) -> DescribeGroupResponse {
        call!(self.client, DescribeGroup, DescribeGroupRequest { name: "g".into() }).unwrap()
    }

    /// The offsets and attempts of parked events.
    fn parked(&self) -> Vec<(u64, u32)> {
        self.status().parked.iter().map(|entry| (entry.event.offset, entry.attempts)).collect()
    }
}

fn on_new_disk() -> EngineOptions {
    on(&FaultyDisk::new(1))
}

fn rewind(client: &Client, name: &str, to_position: u64) -> Result<RewindReaderResponse, Error> {
    call!(client, RewindReader, RewindReaderRequest { name: name.into(), to_position })
}

fn following(partitions: &[u32], filter: EventFilter) -> Tagged<Request> {
    Tagged::from(Request::Follow(FollowRequest { filter, ..Default::default() }))
        .with(tag::PARTITION_COUNT, 4)
        .with(tag::PARTITIONS, partitions.to_vec())
}

/// A subscription gets exactly its partitions, from single events and from blocks that mix
/// subjects with events that have none.
#[test]
fn a_subscription_receives_only_its_partitions() {
    let (client, mut random) = (writer(&memory()), Random(7));
    let streams = Vec::from_iter((0..40).map(|n| client.stream(&format!("s{n}"))));
    let (mut model, mut upto) = (Vec::new(), 0);
    for _ in 0..400 {
        let (stream_id, mut batch) = (streams[random.below(40)], Vec::new());
        for _ in 0..[1, 1, 6][random.below(3)] {
            let subject = (random.below(3) > 0).then(|| format!("p/{}", random.below(30)));
            let data = model.len().to_string();
            batch.push(subject.as_ref().map_or(NewEvent::new(&*data), |s| event(s, &data)));
            let partition = partition_of(subject.as_deref().map(str::as_bytes), stream_id, 4);
            model.push((partition, subject.is_some(), data.into_bytes()));
        }
        let batch = EventBatch::from_events(batch).unwrap();
        upto = client.append_with(stream_id, ANY, &batch, NO_KEY).unwrap().position;
    }
    for partitions in [&[][..], &[0], &[3, 1], &[0, 1, 2, 3]] {
        for filter in [EventFilter::default(), EventFilter::default().event_type("visit")] {
            let (found, error) = receive(&client, following(partitions, filter.clone()), upto);
            let wanted = model.iter().filter(|(partition, is_visit, _)| {
                partitions.contains(partition) && (*is_visit || filter.types.is_empty())
            });
            assert!(
                found.iter().map(|e| &e.2).eq(wanted.map(|e| &e.2)),
                "{partitions:?} {error:?}"
            );
        }
    }
}

/// `_access` reports a worker only for the subjects of its partitions.
#[test]
fn the_audit_trail_knows_the_partitions() {
    let admin = root(&memory());
    let stream_id = admin.create_stream("charts", DataClass::Phi).unwrap().stream_id;
    let subjects = "a b c d e f g h";
    admin.visit(stream_id, &format!("{subjects} {subjects}"));
    for partition in 0..4 {
        let worker = client(&admin.engine, &partition.to_string(), 1, Role::Reader);
        receive(&worker, following(&[partition], EventFilter::default()), admin.engine.position());
    }
    for subject in subjects.split(' ') {
        let columns = "group_concat(DISTINCT principal || ' ' || seen)";
        let found =
            admin.text(&format!("SELECT {columns} FROM _access WHERE subject = '{subject}'"));
        assert_eq!(found, format!("{} certain", partition_of(Some(subject.as_bytes()), 0, 4)));
    }
}

/// Parked events survive a restart, and leave only by a successful replay or an audited discard.
/// Resent heartbeats change nothing.
#[test]
fn events_are_parked_replayed_and_discarded() {
    let disk = FaultyDisk::new(1);
    let mut worker = Worker::new(on(&disk), 9);
    let parks = [(1, 0, 3), (2, 0, 3), (4, 0, 3)];
    assert_eq!(worker.beat(1, &parks).owned[0].place.offset, 5);
    assert_eq!((worker.resolve(&[2, 3], true), worker.resolve(&[], false)), (1, 2));
    worker.client.engine.close();
    worker.client = writer(&open(on(&disk)));
    let replays = worker.beat(1, &parks).replays;
    assert_eq!((replays.len(), worker.parked()), (2, vec![(1, 3), (4, 3)]));
    let outcomes = [(1, replays[0].replay, 0), (4, replays[1].replay, 2)];
    assert!(worker.beat(5, &outcomes).replays.is_empty());
    worker.resolve(&[4], false);
    assert_eq!((worker.beat(5, &outcomes).replays.len(), worker.parked()), (1, vec![(4, 5)]));
    assert_eq!(worker.status().reader.lag_events, 4);
    assert_eq!(worker.client.engine.worker_groups()[0].parked_events, 1);
    let (audited, id) = (root(&worker.client.engine).audited(), worker.first.stream_id);
    let found = Vec::from_iter(audited.iter().map(|r| json!([r["event"], r["parked"]])));
    assert_eq!(found[0], json!(["parked_discarded", [[id, 2]]]));
    assert_eq!(found[1], json!(["parked_replayed", [[id, 1], [id, 4]]]));
}

/// A partition does not pass an event that cannot be parked.
#[test]
fn a_full_parked_list_stops_the_partition() {
    let most = limit::PARKED_EVENTS;
    let worker = Worker::new(on_new_disk(), most as usize + 5);
    let parks = Vec::from_iter((0..=most).map(|offset| (offset, 0, 1)));
    assert_eq!(worker.beat(most + 5, &parks).owned[0].place.offset, most);
    worker.resolve(&[0], true);
    assert_eq!(worker.beat(most + 5, &parks).owned[0].place.offset, most + 5);
    assert_eq!(worker.parked().last(), Some(&(most, 1)));
}

/// A rewind never skips events, and commits that were under way cannot undo it.
#[test]
fn a_rewind_fences_workers_and_readers() {
    let worker = Worker::new(on_new_disk(), 5);
    let (client, admin, first) = (&worker.client, root(&worker.client.engine), worker.first);
    let newest = worker.beat(3, &[(1, 0, 1)]).position;
    rewind(client, "g", newest).unwrap();
    assert_eq!((worker.status().reader.place.offset, worker.parked().len()), (3, 1));
    rewind(&admin, "g", first.position).unwrap();
    assert_eq!(worker.beat(5, &[(3, 0, 1)]).owned[0].place, Place::before(first.position));
    assert!(worker.parked().is_empty());
    assert_eq!(code(rewind(client, "g", 1 << 40)), ErrorCode::OffsetOutOfRange);

    let claim = ClaimReaderRequest { name: "r".into(), owner: 1, ..Default::default() };
    let commit = CommitReaderRequest { name: "r".into(), owner: 1, place: first, release: false };
    call!(client, ClaimReader, claim).unwrap();
    call!(client, CommitReader, commit.clone()).unwrap();
    rewind(&admin, "r", 0).unwrap();
    assert_eq!(code(call!(client, CommitReader, commit)), ErrorCode::ReaderTaken);
    let readers = call!(client, ListReaders, ListReadersRequest {}).unwrap().readers;
    assert_eq!(readers[1].place, Place::before(0));
    let record = admin.audited().pop().unwrap();
    let found = json!([record["event"], record["principal"], record["from_position"]]);
    assert_eq!(found, json!(["reader_rewound", "root", first.position]));
}

/// Only its principal works in a group, and a running worker does not recreate a deleted one.
#[test]
fn groups_belong_to_their_principal() {
    let worker = Worker::new(on_new_disk(), 1);
    let (admin, other) =
        (root(&worker.client.engine), client(&worker.client.engine, "bob", 1, Role::Writer));
    let resolve = ResolveParkedRequest { name: "g".into(), ..Default::default() };
    assert_eq!(code(call!(admin, GroupHeartbeat, idle())), ErrorCode::PermissionDenied);
    assert_eq!(code(call!(other, ResolveParked, resolve.clone())), ErrorCode::PermissionDenied);
    assert_eq!(code(rewind(&other, "g", 0)), ErrorCode::PermissionDenied);
    call!(admin, ResolveParked, resolve).unwrap();
    let running = GroupHeartbeatRequest { group_id: worker.beat(0, &[]).group_id, ..idle() };
    call!(admin, DeleteReader, DeleteReaderRequest { name: "g".into() }).unwrap();
    for _ in ["deleted", "recreated"] {
        assert_eq!(
            code(call!(worker.client, GroupHeartbeat, running.clone())),
            ErrorCode::ReaderTaken
        );
        call!(worker.client, GroupHeartbeat, idle()).unwrap();
    }
}

/// Each invalid request gets an error that names the problem.
#[test]
fn invalid_requests_are_rejected() {
    let client = Worker::new(on_new_disk(), 1).client;
    let beat = |change: fn(&mut GroupHeartbeatRequest)| {
        let mut request = idle();
        change(&mut request);
        Tagged::from(Request::GroupHeartbeat(request))
    };
    let claim = |name: &str, removal_notices| {
        let name = name.to_string();
        claiming(ClaimReaderRequest { name, owner: 1, ..Default::default() }, removal_notices)
    };
    client.call(claim("r", true)).unwrap();
    client
        .call(beat(|b| (b.name, b.partition_count, b.removal_notices) = ("n".into(), 1024, true)))
        .unwrap();
    let offsets = ResolveParkedRequest { name: "g".into(), offsets: vec![1], ..Default::default() };
    for (request, detail) in [
        (claim("g", false), "is a worker group"),
        (claim("r", false), "receives removal notices"),
        (beat(|b| (b.name, b.partition_count) = ("n".into(), 0)), "receives removal notices"),
        (beat(|b| b.name = "r".into()), "is a named reader"),
        (beat(|b| b.worker = 0), "is 0"),
        (beat(|b| b.partition_count = 2), "partitions, not 2"),
        (beat(|b| b.partition_count = 1025), "the number of partitions"),
        (beat(|b| (b.seen_position, b.seen_timestamp_ns) = (2, 5)), "the history before"),
        (beat(|b| b.commits.push(PartitionLease { partition: 1, ..Default::default() })), "only 1"),
        (
            beat(|b| b.outcomes.push(EventOutcome { event: 999.into(), ..Default::default() })),
            "999",
        ),
        (
            beat(|b| {
                b.outcomes.push(EventOutcome { error_type: "\n".into(), ..Default::default() })
            }),
            "error_type",
        ),
        (following(&[4], EventFilter::default()), "partition_count is 4"),
        (Request::ResolveParked(offsets).into(), "need a stream"),
    ] {
        let error = client.call(request).unwrap_err();
        assert!(error.detail.contains(detail), "{error}");
    }
}

/// A caller that cannot read one of a group's streams can neither pass its events nor see or
/// discard its parked ones, even after a restart.
#[test]
fn narrower_grants_cannot_skip_events() {
    let disk = FaultyDisk::new(1);
    let mut worker = Worker::new(on(&disk), 2);
    worker.beat(0, &[(0, 0, 1)]);
    worker.client.engine.close();
    worker.client = writer(&open(on(&disk)));
    assert_eq!(worker.parked(), [(0, 1)]);
    let grants = Grants::parse(&["read:t*"]).unwrap();
    worker.client.caller = Arc::new(worker.client.caller.restricted_to(Some(grants)));
    assert_eq!((worker.parked().len(), worker.resolve(&[], true)), (0, 0));
    let join =
        |filter| call!(worker.client, GroupHeartbeat, GroupHeartbeatRequest { filter, ..idle() });
    for filter in [EventFilter::default(), EventFilter::default().event_type("x")] {
        assert_eq!(code(join(filter)), ErrorCode::PermissionDenied);
    }
    join(EventFilter::default().stream_prefix("t")).unwrap();
}

/// A worker that knows no queues would handle a subject's next event before the waiting ones.
#[test]
fn an_older_worker_is_rejected_while_events_wait() {
    let worker = Worker::new(on_new_disk(), 2);
    worker.beat(0, &[(0, 0, 1)]);
    worker.report(idle(), &[1]);
    assert_eq!(code(call!(worker.client, GroupHeartbeat, idle())), ErrorCode::VersionMismatch);
    call!(worker.client, GroupHeartbeat, GroupHeartbeatRequest { leave: true, ..idle() }).unwrap();
}

/// A queue names no event of a stream for which the worker has lost its grant.
#[test]
fn queues_follow_the_grants() {
    let mut worker = Worker::new(on_new_disk(), 2);
    worker.beat(0, &[(0, 0, 1)]);
    worker.report(idle(), &[1]);
    worker.resolve(&[], false);
    assert_eq!(worker.report(idle(), &[])[0].next.len(), 2);
    let grants = Grants::parse(&["read:t*"]).unwrap();
    worker.client.caller = Arc::new(worker.client.caller.restricted_to(Some(grants)));
    let filter = EventFilter::default().stream_prefix("t");
    let queues = worker.report(GroupHeartbeatRequest { filter, ..idle() }, &[]);
    assert_eq!((queues[0].next.len(), queues[0].sample), (0, Place::default()));
}

/// An event stops counting as lag once its own partition has passed it.
#[test]
fn lag_ignores_handled_events() {
    let client = root(&memory());
    let stream_id = client.stream("s");
    client.visit(stream_id, "a b a");
    let join = GroupHeartbeatRequest { partition_count: 64, ..idle() };
    let joined = call!(client, GroupHeartbeat, join).unwrap();
    for (subject, lag) in [("a", 1), ("b", 0)] {
        let lease = &joined.owned[partition_of(Some(subject.as_bytes()), stream_id, 64) as usize];
        let commits = vec![PartitionLease { place: Place::before(joined.position), ..*lease }];
        let commit = GroupHeartbeatRequest { commits, partition_count: 0, ..idle() };
        call!(client, GroupHeartbeat, commit).unwrap();
        let readers = call!(client, ListReaders, ListReadersRequest {}).unwrap().readers;
        assert_eq!(readers[0].lag_events, lag);
    }
}

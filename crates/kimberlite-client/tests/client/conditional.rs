//! Idempotent and conditional appends from concurrent clients, across a failover.

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendOptions, Appended, DataClass, Error, ErrorCode, EventBatch, NewEvent, Stop, StreamId,
    StreamRef, SubjectCondition, block_on,
};

use crate::common::cluster::Cluster;
use crate::common::{Backend, NO_DEADLINE, NONE, backends, stream};

const SEATS: usize = 40;

fn reserve(client: &Client, seats: StreamId, seat: usize, guest: usize) -> Result<Appended, Error> {
    let subject = format!("seat/{seat}");
    let event = NewEvent::new("reserved").subject(&subject).event_id(format!("{seat}-{guest}"));
    let options =
        AppendOptions::default().idempotent().condition(SubjectCondition::new(subject, 0u64));
    client.append_with(seats, EventBatch::from_events([event])?, &options, &NO_DEADLINE)
}

/// Two guests, with two clients each, race for every seat while the leader stops. One guest wins,
/// and both of its clients get the same result, as does a new client after all members restart.
#[test] // slow
fn each_seat_is_reserved_once() {
    let mut cluster = Cluster::start();
    let clients = [0, 1, 2, 0].map(|number| cluster.client(number));
    let (seats, leader) = (stream(&clients[0], "seats"), cluster.leader());
    let mut leader = cluster.servers[leader].take();
    let results = std::thread::scope(|scope| {
        let threads = [0, 1, 2, 3].map(|number| {
            let (client, mut leader) = (&clients[number], leader.take());
            let attempt = move |seat| {
                drop(leader.take_if(|_| seat == SEATS / 2));
                reserve(client, seats, seat, number % 2).map_err(|e| (e.code, e.stream_id()))
            };
            scope.spawn(|| (0..SEATS).map(attempt).collect::<Vec<_>>())
        });
        threads.map(|thread| thread.join().unwrap())
    });
    assert_eq!(results[..2], results[2..]);
    cluster.servers.fill_with(|| None);
    cluster.start_all();
    let client = cluster.client(0);
    for (seat, (first, second)) in results[0].iter().zip(&results[1]).enumerate() {
        let (guest, won, lost) =
            if first.is_ok() { (0, first, second) } else { (1, second, first) };
        assert_eq!(*lost, Err((ErrorCode::OffsetMismatch, Some(seats.0))));
        assert_eq!(reserve(&client, seats, seat, guest), Ok(won.unwrap()));
    }
    assert_eq!(client.stream_info(seats, &NONE).unwrap().next_offset, SEATS as u64);
}

/// Every member creates a stream and reports a repeat, including those that relay the write.
#[test] // slow
fn members_report_repeats() {
    let cluster = Cluster::start();
    let options = AppendOptions::default().idempotent().create_stream(DataClass::NonPhi);
    for (member, name) in ["a", "b", "c"].into_iter().enumerate() {
        let [first, again] = [(); 2].map(|()| {
            let (client, stop) = (cluster.client(member).to_async(), Stop::default());
            let events = EventBatch::from_events([NewEvent::new("x").event_id("1")]).unwrap();
            block_on(client.append_result(&stop, &name.into(), events, &options, &NO_DEADLINE))
                .unwrap()
        });
        assert_eq!((first.repeated, again.repeated), (Some(false), Some(true)));
        assert_eq!(first.appended, again.appended);
    }
}

/// A request id stands for all events of its append, but own ids may be retried in parts.
#[test]
fn a_shorter_append_does_not_repeat_a_request() {
    for Backend { name, client, .. } in &backends() {
        let id = stream(client, "s");
        let client = client.to_async();
        let append = |stream: &StreamRef, events: Vec<NewEvent>, options: &AppendOptions| {
            let events = EventBatch::from_events(events).unwrap();
            block_on(client.append_result(&Stop::default(), stream, events, options, &NO_DEADLINE))
        };
        let first = |count: usize| {
            Vec::from_iter(["a", "b", "c"].into_iter().take(count).map(NewEvent::new))
        };
        let request = AppendOptions::default().request_id("r").expected_offset(0u64);
        let original = append(&StreamRef::Id(id), first(3), &request).unwrap();
        for stream in [StreamRef::Id(id), "s".into()] {
            for count in [1, 2] {
                let error = append(&stream, first(count), &request).unwrap_err();
                let expected = (ErrorCode::EventIdConflict, Some(id.0));
                assert_eq!((error.code, error.stream_id()), expected, "{name}: {count}");
            }
            let retry = append(&stream, first(3), &request).unwrap();
            assert_eq!((retry.appended, retry.repeated), (original.appended, Some(true)), "{name}");
        }
        let own = vec![NewEvent::new("a").event_id("r/0")];
        let part = append(&StreamRef::Id(id), own, &AppendOptions::default().idempotent()).unwrap();
        assert_eq!(part.repeated, Some(true), "{name}");
        let next = append(&StreamRef::Id(id), first(1), &AppendOptions::default()).unwrap();
        assert_eq!(next.appended.first_offset, 3, "{name}");
    }
}

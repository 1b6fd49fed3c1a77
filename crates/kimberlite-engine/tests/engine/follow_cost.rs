//! The work of catching up on many streams, counted in reads and steps.

use std::sync::Arc;

use kimberlite_crypto::KeyRing;
use kimberlite_engine::{EngineOptions, PayloadStream, Storage};
use kimberlite_wire::run_batch::RunBatch;
use kimberlite_wire::*;

use crate::conditional::Write;
use crate::follow_small_blocks::runs_in;
use crate::gated_disk::{DiskWork, GatedDisk, work_of};
use crate::support::*;

#[derive(Debug, Default)]
struct CatchUp {
    events: usize,
    chunks: usize,
    batches: usize,
    disk: DiskWork,
}

fn catch_up(client: &Client, from: u64, filter: &EventFilter) -> CatchUp {
    let (mut place, upto) = (Place::before(from), client.engine.position());
    let request = FollowRequest { from: place, filter: filter.clone(), ..Default::default() };
    let mut payload = client.call(Request::Follow(request)).unwrap().payload.unwrap();
    let mut done = CatchUp::default();
    done.disk = work_of(|| {
        while place.position <= upto {
            let chunk = next_chunk(&mut *payload, usize::MAX).unwrap().unwrap();
            done.chunks += 1;
            done.batches += usize::from(RunBatch::is_at(&chunk));
            for run in runs_in(&chunk) {
                assert!(run.place >= place);
                let offset = run.offsets().last().map_or(run.place.offset, |last| last + 1);
                place = Place { offset, ..run.place };
                done.events += run.events.count() as usize;
            }
        }
    });
    done
}

fn accounts(client: &Client, count: usize, class: DataClass) -> Vec<u64> {
    let create = |n| {
        let request =
            CreateStreamRequest { name: format!("account-{n}"), data_class: class.number() };
        client.start(Request::CreateStream(request), Default::default())
    };
    let id_of = |started| match block_on(started) {
        Ok::<_, Error>(kimberlite_engine::TaggedResponse {
            body: Response::CreateStream(new),
            ..
        }) => new.stream_id,
        other => panic!("{other:?}"),
    };
    Vec::from_iter((0..count).map(create)).into_iter().map(id_of).collect()
}

/// Appends an event to each stream, and returns the last position.
fn write_each(client: &Client, streams: &[u64], event_type: &str, bytes: usize) -> u64 {
    let event = [NewEvent::new(vec![b'x'; bytes]).event_type(event_type)];
    let transact = |streams: &[u64]| {
        let write = streams.iter().rev().fold(Write::default(), |write, id| write.to(*id, &event));
        write.run(client).unwrap().position
    };
    streams.chunks(250).map(transact).max().unwrap()
}

/// Interleaved streams are read in large pieces, across segments and with any filter, and large
/// appends to other streams are not read at all.
#[test] // slow
fn interleaved_streams_are_read_sequentially() {
    for keys in [None, Some(KeyRing::parse(&"7".repeat(64)).unwrap())] {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::Disk(Arc::new(GatedDisk::new(directory.path())));
        let client =
            writer(&open(EngineOptions { storage, ..small() }.with_keys(keys.as_ref()).unwrap()));
        let (streams, other) = (accounts(&client, 250, DataClass::NonPhi), client.stream("other"));
        for round in 0..16 {
            write_each(&client, &streams, ["even", "odd"][round % 2], 50);
            client.append(other, &[&[0; 150_000][..]; 2]).unwrap();
        }
        let all = EventFilter::default().stream_prefix("account");
        for (filter, events) in [(all.clone(), 4000), (all.event_type("odd"), 2000)] {
            let done = catch_up(&client, 0, &filter);
            assert_eq!((done.events, done.batches), (events, done.chunks));
            assert!(done.disk.reads < 150 && done.disk.read_bytes < 2 << 20, "{done:?}");
        }
    }
}

/// Subscribers that stop receiving share one bounded, counted buffer, and lose nothing.
#[test]
fn stalled_subscribers_hold_bounded_memory() {
    let client = writer(&memory());
    let streams = accounts(&client, 10, DataClass::NonPhi);
    (0..3).for_each(|_| _ = write_each(&client, &streams, "large", 60_000));
    let start = || {
        let follow = client.call(Request::Follow(FollowRequest::default()));
        let mut payload = follow.unwrap().payload.unwrap();
        let first = next_chunk(&mut *payload, 5_000).unwrap().unwrap();
        (payload, first.to_vec())
    };
    let finish = |(mut payload, mut bytes): (Box<dyn PayloadStream>, Vec<u8>)| {
        while bytes.len() < 30 * 60_000 {
            bytes.extend_from_slice(&next_chunk(&mut *payload, 100_000).unwrap().unwrap());
        }
        bytes
    };
    let expected = finish(start());
    let mut stalled = Vec::from_iter((0..100).map(|_| start()));
    let (held, limit) = client.engine.unsent_bytes();
    assert!((limit / 2..=limit).contains(&held), "{held} of {limit} bytes");
    assert!(finish(stalled.pop().unwrap())[..30 * 60_000] == expected[..30 * 60_000]);
    drop(stalled);
    assert_eq!(client.engine.unsent_bytes().0, 0);
}

/// Nothing is lost or repeated when a subscription changes between scans and indexes, at entries
/// that need a larger buffer or fit none.
#[test]
fn scans_and_indexes_alternate() {
    let client = writer(&memory());
    let (streams, mut positions) = (accounts(&client, 100, DataClass::NonPhi), Vec::new());
    for round in 0..60 {
        let bytes = match round {
            15 => 6_000,
            20 | 41 => 25_000,
            _ => 10,
        };
        positions.push(write_each(&client, &streams, ["even", "odd"][round % 2], bytes));
    }
    for (from, rounds) in [(0, 60), (positions[4], 56)] {
        for (filter, each) in
            [(EventFilter::default(), 100), (EventFilter::default().event_type("odd"), 50)]
        {
            let done = catch_up(&client, from, &filter);
            assert_eq!(done.events, rounds * each);
            assert!((3..done.chunks).contains(&done.batches), "{done:?}");
        }
    }
}

/// A batch leaves only after the audit records of its streams.
#[test]
fn scans_are_audited() {
    let engine = memory();
    let client = writer(&engine);
    write_each(&client, &accounts(&client, 70, DataClass::Phi), "visit", 10);
    assert_eq!(catch_up(&client, 0, &EventFilter::default()).batches, 1);
    let trail = Vec::from_iter(root(&engine).audited().iter().map(|record| record.to_string()));
    for name in (0..70).map(|n| format!("\"account-{n}\"")) {
        assert!(trail.iter().any(|r| r.contains("\"follow\"") && r.contains(&name)), "{name}");
    }
}

/// A step makes a few searches at most, so a busy stream that had to search again for each block
/// would need many more steps next to thousands of quiet ones.
#[test] // slow
fn quiet_streams_do_not_slow_down_a_busy_one() {
    let client = writer(&memory());
    let (quiet, ledger) = (accounts(&client, 9_000, DataClass::NonPhi), client.stream("ledger"));
    let (from, filter) =
        (client.engine.position() + 1, EventFilter::default().event_type("posted"));
    for _ in 0..1_000 {
        // Blocks of this size are found through the index.
        write_each(&client, &[ledger], "posted", 2_100);
    }
    let alone = catch_up(&client, from, &filter);
    write_each(&client, &quiet, "joined", 2);
    let crowded = catch_up(&client, from, &filter);
    assert_eq!((alone.events, crowded.events), (1_000, 1_000));
    assert!(crowded.chunks < 4 * alone.chunks, "{alone:?} {crowded:?}");
}

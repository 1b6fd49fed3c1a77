//! Subscriptions to thousands of small blocks that are interleaved with another tenant's.

use kimberlite_log::FaultyDisk;
use kimberlite_wire::run_batch::RunBatch;
use kimberlite_wire::runs::{RawRun, RunView};
use kimberlite_wire::*;

use crate::damage::flip;
use crate::removal::site::{Site, at_offsets, expiring};
use crate::sql_index::{Random, on};
use crate::support::*;

const STREAMS: usize = 100;

/// An event's place, stream name and data.
type ModelEvent = (Place, String, Vec<u8>);

/// Appends to random streams concurrently, and returns each tenant's events in order.
fn write(tenants: &[Client; 2], random: &mut Random) -> [Vec<ModelEvent>; 2] {
    let names: Vec<_> = (0..STREAMS).map(|n| format!("s-{n:02}")).collect();
    let ids = tenants.each_ref().map(|t| names.iter().map(|n| t.stream(n)).collect::<Vec<_>>());
    let mut model = [Vec::new(), Vec::new()];
    for round in 0..100 {
        let mut started = Vec::new();
        for number in 0..random.below(80) {
            let (tenant, stream) = (usize::from(random.below(8) == 0), random.below(STREAMS));
            let padding = if random.below(500) == 0 { 60_000 } else { random.below(40) };
            let data = format!("<event {round}/{number}>{:padding$}", "").into_bytes();
            let append =
                tenants[tenant].start_append(ids[tenant][stream], ANY, &events([&data]), NO_KEY);
            started.push((tenant, stream, data, append));
        }
        for (tenant, stream, data, append) in started {
            let Response::Append(done) = block_on(append).unwrap().body else { panic!() };
            let AppendResponse { position, first_offset, .. } = done;
            let place = Place { position, stream_id: ids[tenant][stream], offset: first_offset };
            model[tenant].push((place, names[stream].clone(), data));
        }
    }
    model.iter_mut().for_each(|events| events.sort());
    model
}

/// The events up to a position, and the error that came before it, if any.
pub fn follow(
    client: &Client,
    from: Place,
    prefix: &str,
    upto: u64,
) -> (Vec<ModelEvent>, Option<ErrorCode>) {
    let filter = EventFilter::default().stream_prefix(prefix);
    let request = Request::Follow(FollowRequest { from, filter, ..Default::default() });
    receive(client, request, upto)
}

/// The runs of a chunk, which may contain batches.
pub fn runs_in(mut chunk: &[u8]) -> Vec<RawRun<'_>> {
    let mut runs = Vec::new();
    while !chunk.is_empty() {
        if RunBatch::is_at(chunk) {
            let mut batch = RunBatch::parse(chunk).unwrap();
            runs.extend(std::iter::from_fn(|| batch.next_run().unwrap()));
        } else {
            runs.push(RawRun::parse(chunk).unwrap().unwrap().0);
        }
        chunk = &chunk[RunView::min_len(chunk).unwrap()..];
    }
    runs
}

/// The events of a subscription up to a position, and the error that came before it, if any.
pub fn receive(
    client: &Client,
    request: impl Into<Tagged<Request>>,
    upto: u64,
) -> (Vec<ModelEvent>, Option<ErrorCode>) {
    let mut payload = client.call(request).unwrap().payload.unwrap();
    let mut found = Vec::new();
    loop {
        let chunk = match next_chunk(&mut *payload, 1 << 20).unwrap() {
            Ok(chunk) => chunk,
            Err(error) => return (found, Some(error.code)),
        };
        for run in runs_in(&chunk) {
            for (offset, data) in run.offsets().zip(run.events.iter()) {
                let stream = run.source().unwrap().stream.into();
                found.push((Place { offset, ..run.place }, stream, data.to_vec()));
            }
            if run.place.position > upto {
                return (found, None);
            }
        }
    }
}

/// Whatever share of the log a subscription wants, it gets exactly its events. Damage ends it at
/// the damaged block, and does not affect a subscription that only reads across that block.
#[test] // slow
fn dense_and_sparse_subscriptions_match_the_model() {
    for seed in 0..u64::from(rounds(2, 20)) {
        let (disk, mut random) = (FaultyDisk::new(seed), Random(seed));
        let engine = open(on(&disk, 1 << 19));
        let tenants = [writer(&engine), client(&engine, "other", 2, Role::Writer)];
        let model = write(&tenants, &mut random);
        // The second tenant's damage is in the gaps between the first one's blocks.
        for (client, events) in tenants.iter().zip(&model).rev() {
            let (start, upto) = (Place::default(), events.last().unwrap().0.position);
            for prefix in ["", "s-3", "s-42"] {
                for from in [start, events[random.below(events.len())].0] {
                    let mut expected = events.clone();
                    expected.retain(|(place, name, _)| *place >= from && name.starts_with(prefix));
                    let found = follow(client, from, prefix, upto);
                    assert!(found == (expected, None), "seed {seed}: {prefix:?} from {from:?}");
                }
            }
            let (place, _, data) = &events[random.below(events.len())];
            flip(&disk, data);
            let intact = events.partition_point(|event| event.0 < Place { offset: 0, ..*place });
            let expected = (events[..intact].to_vec(), Some(ErrorCode::Corruption));
            assert!(follow(client, start, "", upto) == expected, "seed {seed}: {place:?}");
        }
    }
}

/// A scan of the log substitutes tombstones, and skips expired events only on request.
#[test] // slow
fn scans_respect_removals() {
    let site = Site::new(1);
    site.create_tenant(2).unwrap();
    let tenants = [writer(&site.engine), client(&site.engine, "other", 2, Role::Writer)];
    let ([mut events, _], erased) = (write(&tenants, &mut Random(1)), site.stream("s-42"));
    let upto = events.last().unwrap().0.position;
    site.erase(at_offsets(erased, &[])).unwrap();
    site.policy(expiring("s-1", 1));
    site.pass_hours(1);
    site.expire().unwrap();
    events.retain(|(_, name, _)| !name.starts_with("s-1"));
    events.iter_mut().filter(|event| event.0.stream_id == erased).for_each(|event| event.2.clear());
    for _ in 0..2 {
        assert_eq!(follow(&site, Place::default(), "", upto), (vec![], Some(ErrorCode::Removed)));
        assert_eq!(follow(&site, Place::default(), "s-4", upto).1, None);
        assert!(
            receive(&site, skipping_expired(Default::default()), upto) == (events.clone(), None)
        );
        site.compact();
    }
}

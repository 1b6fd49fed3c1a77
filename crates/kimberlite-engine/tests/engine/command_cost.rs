//! The work of loading one aggregate, and the correctness of the shortcuts that reduce it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_engine::{Engine, EngineOptions, KeyRing, Storage};
use kimberlite_log::{ColdDisk, FaultyDisk};
use kimberlite_testbed::wait_until;
use kimberlite_wire::runs::RunView;
use kimberlite_wire::*;

use crate::audit_subjects::filter;
use crate::conditional::once;
use crate::gated_disk::{GatedDisk, work_of};
use crate::sql_index::{append, damage, on};
use crate::support::*;

fn counted(folder: &Path, segment_bytes: u64) -> Engine {
    let storage = Storage::Disk(Arc::new(GatedDisk::new(folder)));
    open(EngineOptions { storage, segment_bytes, ..small() })
}

/// Appends an event for each of 250 subjects.
fn append_round(client: &Client, stream: u64, round: usize) {
    let event = |n: usize| {
        let event = NewEvent::new(format!("<{round} {n}>")).subject(format!("s/{n}"));
        event.event_type(["", "paid", &"long".repeat(30)][(n + round) % 3]).time_ns(n as i64)
    };
    append(client, stream, &Vec::from_iter((0..250).map(event)));
}

/// The offset of each event in a response, and everything else about it.
pub fn received(client: &Client, request: Request) -> Result<Vec<(u64, String)>, Error> {
    let bytes = drain(client.call(request)?.payload.unwrap(), 1 << 18)?;
    let (mut rest, mut events) = (&bytes[..], Vec::new());
    while let Some((run, len)) = RunView::parse(rest)? {
        for (index, (offset, data)) in run.offsets().zip(run.events.iter()).enumerate() {
            let values = Attribute::ALL.map(|attribute| {
                run.attributes.column(attribute).map_or(&[][..], |mut c| c.nth(index).unwrap())
            });
            let source = (run.place.position, run.timestamp_ns, run.origin.written_by);
            events.push((offset, format!("{source:?} {data:?} {values:?}")));
        }
        rest = &rest[len..];
    }
    events.sort();
    Ok(events)
}

fn read(client: &Client, stream_id: u64, subject: &str) -> Result<Vec<u64>, Error> {
    let filter = filter(&[], &[subject]);
    let request = ReadFilteredRequest { stream_id, filter, max_events: 99, ..Default::default() };
    Ok(received(client, Request::ReadFiltered(request))?.iter().map(|event| event.0).collect())
}

/// A read that takes many search steps has one exact record, which a lone caller syncs itself.
#[test]
fn a_read_writes_one_audit_record() {
    let folder = tempfile::tempdir().unwrap();
    let client = Client { may_block: true, ..root(&counted(folder.path(), 1 << 20)) };
    let stream = client.create_stream("phi", DataClass::Phi).unwrap().stream_id;
    (0..90).for_each(|round| append_round(&client, stream, round));
    let before = client.audited().len();
    assert_eq!(read(&client, stream, "s/7").unwrap().len(), 90);
    let [record] = &client.audited()[before..] else { panic!("not exactly one record") };
    assert!(record["from_offset"] == 7 && record["end_offset"] == 89 * 250 + 8, "{record}");
    let mut names = (0..).map(|n| format!("reader-{n}"));
    wait_until("the calling thread commits a record", || {
        let caller = client.engine.caller(&names.next().unwrap(), 1, Role::Reader, false);
        work_of(|| drop(read(&Client { caller, ..client.clone() }, stream, "s/8"))).syncs == 1
    });
}

/// With a warm index, each event takes one small read, whether or not it shares its block.
#[test]
fn a_subject_takes_one_small_read_per_event() {
    for has_own_block in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let client = writer(&counted(folder.path(), 1 << 17));
        if has_own_block {
            client.engine.enable_removal();
        }
        let stream = client.stream("shared");
        (0..20).for_each(|round| append_round(&client, stream, round));
        let expected = Vec::from_iter((0..20).map(|round| round * 250 + 7));
        wait_until("the footers are written and cached", || {
            let work = work_of(|| assert_eq!(read(&client, stream, "s/7").unwrap(), expected));
            work.reads == 20 && work.read_bytes < 20 * 400
        });
    }
}

/// A step counts the bytes that it loads. A subject with one event in each large block takes a
/// single step, and one that fills its blocks takes steps of the usual size.
#[test]
fn steps_count_the_bytes_that_they_load() {
    let client = writer(&memory());
    let stream_id = client.stream("shared");
    let sparse = (0..250).map(|n| NewEvent::new(vec![0_u8; 100]).subject(format!("s/{n}")));
    let sparse = Vec::from_iter(sparse);
    let dense = vec![NewEvent::new(vec![0_u8; 3_500]).subject("dense"); 10];
    for _ in 0..20 {
        append(&client, stream_id, &sparse);
        append(&client, stream_id, &dense);
    }
    let requests = |subject: &str| {
        let filter = filter(&[], &[subject]);
        let forwards = ReadFilteredRequest {
            stream_id,
            filter: filter.clone(),
            max_events: 999,
            ..Default::default()
        };
        let backwards = ReadBackwardsRequest {
            stream_id,
            filter,
            before_offset: u64::MAX,
            max_events: 999,
            ..Default::default()
        };
        [Request::ReadFiltered(forwards), Request::ReadBackwards(backwards)]
    };
    let offsets = |request: &Request| {
        Vec::from_iter(received(&client, request.clone()).unwrap().iter().map(|event| event.0))
    };
    let chunk_sizes = |request: Request| {
        let mut payload = client.call(request).unwrap().payload.unwrap();
        let chunks = std::iter::from_fn(|| next_chunk(&mut *payload, 1 << 20));
        Vec::from_iter(chunks.map(|chunk| chunk.unwrap().len()))
    };
    for request in requests("s/7") {
        // The first read also builds the blocks' directories.
        assert_eq!(offsets(&request), Vec::from_iter((0..20_u64).map(|round| round * 260 + 7)));
        wait_until("the segments are indexed", || chunk_sizes(request.clone()).len() == 1);
    }
    for request in requests("dense") {
        assert_eq!(offsets(&request), Vec::from_iter((0..5_200_u64).filter(|at| at % 260 >= 250)));
        let sizes = chunk_sizes(request);
        assert!(sizes.iter().all(|size| *size < 256 << 10), "{sizes:?}");
    }
}

/// A short stream reads the index once, however many segments it spans.
#[test]
fn a_short_stream_takes_one_read_per_block() {
    let folder = tempfile::tempdir().unwrap();
    let client = writer(&counted(folder.path(), 1 << 16));
    let (stream, filler) = (client.stream("account"), client.stream("filler"));
    let expected = Vec::from_iter((0..20).map(|n| vec![n]));
    for data in &expected {
        client.append(stream, &[data]).unwrap();
        client.append(filler, &[&[0; 40_000]]).unwrap();
    }
    let reads = |client: &Client| work_of(|| assert_eq!(client.data(stream), expected)).reads;
    client.engine.close();
    let client = writer(&counted(folder.path(), 1 << 16));
    assert!(reads(&client) > 20);
    wait_until("the runs are merged and cached", || reads(&client) == 20);
}

/// Excerpts return what whole blocks do, which a long list of subjects forces.
#[test]
fn excerpts_equal_whole_blocks() {
    let client = writer(&memory());
    let stream_id = client.stream("shared");
    for round in 0..4 {
        append_round(&client, stream_id, round);
        append(&client, stream_id, &vec![NewEvent::new("").subject("s/7"); 1 + 20 * round]);
    }
    for (offset, max_events) in [(0, 999), (8, 3), (249, 1), (300, 25), (1_000, 2), (1_124, 999)] {
        for types in [&[][..], &["paid"]] {
            let [excerpts, whole] = [0, 20].map(|unknown| {
                let mut filter = filter(types, &["s/0", "s/7", "S/8", "s/249"]);
                filter.subjects.extend((0..unknown).map(|n| format!("unknown/{n}")));
                let forwards = ReadFilteredRequest {
                    stream_id,
                    filter: filter.clone(),
                    from_offset: offset,
                    max_events,
                    ..Default::default()
                };
                let backwards = ReadBackwardsRequest {
                    stream_id,
                    filter,
                    before_offset: offset,
                    max_events,
                    ..Default::default()
                };
                [Request::ReadFiltered(forwards), Request::ReadBackwards(backwards)]
                    .map(|request| received(&client, request).unwrap())
            });
            assert_eq!(excerpts, whole, "{offset} {max_events} {types:?}");
            assert!(whole.iter().any(|events| !events.is_empty()));
        }
    }
}

/// A cached directory hides neither damage nor an erasure.
#[test] // slow
fn excerpts_notice_damage_and_erasure() {
    let disk = FaultyDisk::new(1);
    let client = root(&ledger::signing(open(on(&disk, 1 << 20))));
    let (damaged, erased) = (client.stream("damaged"), client.stream("erased"));
    for (round, stream) in [damaged, erased].into_iter().enumerate() {
        append_round(&client, stream, round);
        assert_eq!(read(&client, stream, "s/7"), Ok(vec![7]));
    }
    client.engine.enable_removal();
    let client = Client { caller: Arc::new(client.caller.allowing_removal(true)), ..client };
    let request = EraseRequest {
        reference: "r".into(),
        stream_id: erased,
        offsets: vec![7],
        ..Default::default()
    };
    client.call(Request::Erase(request)).unwrap();
    assert_eq!(read(&client, erased, "s/7"), Ok(vec![]));
    assert_eq!(read(&client, erased, "s/8"), Ok(vec![8]));

    assert_eq!(read(&client, damaged, "s/7"), Ok(vec![7]));
    damage(&disk, "<0 7>");
    assert_eq!(code(read(&client, damaged, "s/7")), ErrorCode::Corruption);
    assert_eq!(client.engine.damage().places().len(), 1);
}

/// The newest blocks are read from memory within the limit, except by verification, and until a
/// removal.
#[test]
fn the_block_cache_serves_only_reads() {
    let folder = tempfile::tempdir().unwrap();
    let client = root(&ledger::signing(counted(folder.path(), 64 << 20)));
    let caller = client.caller.allowing_removal(true);
    let client = Client { caller: Arc::new(caller), ..client };
    client.engine.enable_removal();
    client.engine.set_block_cache_bytes(146_000);
    let (stream, filler) = (client.stream("account"), client.stream("filler"));
    let expected = Vec::from_iter((0..5).map(|n| format!("<event {n}>").into_bytes()));
    for data in &expected {
        client.append(filler, &[&[0; 40_000]]).unwrap();
        append(&client, stream, &[NewEvent::new(data.clone()).subject("s")]);
    }
    assert_eq!(work_of(|| assert_eq!(client.data(stream), expected)).reads, 2);
    assert_eq!(work_of(|| assert_eq!(read(&client, stream, "s").unwrap().len(), 5)).reads, 2);
    let request = EraseRequest {
        reference: "r".into(),
        stream_id: stream,
        offsets: vec![4],
        ..Default::default()
    };
    client.call(Request::Erase(request)).unwrap();
    assert!(work_of(|| assert_eq!(read(&client, stream, "s").unwrap().len(), 4)).reads >= 4);

    let disk = FaultyDisk::new(1);
    let client = root(&open(on(&disk, 1 << 20)));
    client.engine.set_block_cache_bytes(1 << 20);
    let stream = client.stream("account");
    append(&client, stream, &[NewEvent::new("<event>").subject("s")]);
    damage(&disk, "<event>");
    let request = ReadRequest { stream_id: stream, max_events: 1, ..Default::default() };
    assert_eq!(client.read(request).unwrap().1.len(), 1);
    assert!(!client.verify(stream).is_ok_and(|verified| verified.valid));
    assert_eq!(code(client.read_from_disk(stream, 0)), ErrorCode::Corruption);
}

/// Listing the block of the previous command takes no read either.
#[test]
fn cached_commands_by_subject_read_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let client = writer(&counted(folder.path(), 64 << 20));
    client.engine.enable_removal();
    client.engine.set_block_cache_bytes(1 << 20);
    let stream = client.stream("shared");
    append_round(&client, stream, 0);
    for count in 1..40 {
        let work = work_of(|| assert_eq!(read(&client, stream, "s/7").unwrap().len(), count));
        assert_eq!(work.reads, 0);
        append(&client, stream, &[NewEvent::new("next").subject("s/7")]);
    }
}

/// After a restart, an aggregate in 60 segments takes one wait for the index and one for its
/// events, however they are stored, and even if its files do not all stay open.
#[test] // slow
fn a_cold_load_waits_at_most_three_times() {
    let ring = KeyRing::parse(&"7".repeat(64)).unwrap();
    for keys in [None, Some(&ring)] {
        let disk = FaultyDisk::new(1);
        let start = || {
            let storage = Storage::Disk(Arc::new(ColdDisk(Arc::new(disk.clone()))));
            let options = EngineOptions { storage, segment_bytes: 1 << 16, ..small() };
            let engine = open(options.with_keys(keys).unwrap());
            engine.enable_removal();
            writer(&engine)
        };
        let client = start();
        let (stream, filler) = (client.stream("shared"), client.stream("filler"));
        for round in 0..60 {
            let event = |n| NewEvent::new(format!("<{round} {n}>")).subject(format!("s/{n}"));
            append(&client, stream, &Vec::from_iter((0..40).map(event)));
            (0..3).for_each(|_| _ = client.append(filler, &[&[round; 40_000]]).unwrap());
        }
        if keys.is_some() {
            client.engine.compress_now(Duration::ZERO, &mut |_, _| true).unwrap();
        }
        client.engine.close();
        let client = start();
        for n in [0, 19, 39] {
            let (loaded, cost) = ColdDisk::measure(|| read(&client, stream, &format!("s/{n}")));
            assert_eq!(loaded, Ok(Vec::from_iter((0..60).map(|round| 40 * round + n))));
            assert!(n == 0 || cost.waits <= 3 && cost.reads < 80, "{cost:?}");
        }
    }
}

/// An idempotent append looks up its id instead of reading the stream's recent events.
#[test]
fn an_id_is_looked_up_in_the_index() {
    // This disk indexes each segment as soon as it is complete.
    let disk = FaultyDisk::new(1);
    let client = writer(&open(on(&disk, 1 << 16)));
    let (stream, filler) = (client.stream("orders"), client.stream("filler"));
    let event = |n: usize| NewEvent::new([7; 200]).event_id(format!("e{n}"));
    for first in (0..5_000).step_by(50) {
        append(&client, stream, &Vec::from_iter((first..first + 50).map(event)));
    }
    (0..3).for_each(|_| _ = client.append(filler, &[&[0; 40_000]]).unwrap());
    client.engine.close();
    let disk = Arc::new(GatedDisk::over(disk));
    let client = writer(&open(EngineOptions { storage: Storage::Disk(disk.clone()), ..small() }));
    let work = work_of(|| {
        assert_eq!(once(stream, &[event(77)]).run(&client).unwrap().first_offsets, [77]);
        assert_eq!(once(stream, &[event(9_999)]).run(&client).unwrap().first_offsets, [5_000]);
    });
    let bytes = work.read_bytes + disk.take_query_bytes();
    println!("{bytes} bytes");
    assert!((1..100_000).contains(&bytes), "{bytes} bytes of a megabyte");
}

/// The reads of an idempotent append grow with the index's runs, not with the stream's events.
#[test] // slow
fn an_id_takes_few_reads_in_an_old_stream() {
    let event = |n: usize| NewEvent::new("").event_id(format!("e{n}"));
    let reads = [15_000, 150_000].map(|count| {
        let disk = FaultyDisk::new(1);
        let client = writer(&open(on(&disk, 1 << 16)));
        let (stream, filler) = (client.stream("orders"), client.stream("filler"));
        for first in (0..count).step_by(500) {
            append(&client, stream, &Vec::from_iter((first..first + 500).map(event)));
        }
        (0..3).for_each(|_| _ = client.append(filler, &[&[0; 40_000]]).unwrap());
        client.engine.close();
        let disk = Arc::new(GatedDisk::over(disk));
        let storage = Storage::Disk(disk.clone());
        let client = writer(&open(EngineOptions { storage, ..small() }));
        let work = work_of(|| {
            assert_eq!(once(stream, &[event(77)]).run(&client).unwrap().first_offsets, [77]);
            let appended = once(stream, &[event(count)]).run(&client).unwrap();
            assert_eq!(appended.first_offsets, [count as u64]);
        });
        work.read_bytes + disk.take_query_bytes()
    });
    println!("{reads:?} bytes");
    // The index's secret decides which pages are read, and gives ratios between 2 and 4.
    assert!(reads[0] > 0 && reads[1] < 6 * reads[0], "{reads:?} bytes");
}

/// Blocks that are read repeatedly stay in memory, also when they are old.
#[test]
fn repeated_reads_fill_the_block_cache() {
    let folder = tempfile::tempdir().unwrap();
    let client = writer(&counted(folder.path(), 1 << 16));
    let stream = client.stream("account");
    (0..5).for_each(|n| _ = client.append(stream, &[&[n]]).unwrap());
    client.engine.close();
    let client = writer(&counted(folder.path(), 1 << 16));
    client.engine.set_block_cache_bytes(1 << 20);
    let reads = [0; 3].map(|_| work_of(|| assert_eq!(client.data(stream).len(), 5)).reads);
    assert!(reads[0] > 0 && reads[2] == 0, "{reads:?}");
}

/// A subject's newest event takes a few reads, however many events it has.
#[test]
fn a_limit_bounds_the_reads() {
    let folder = tempfile::tempdir().unwrap();
    let admin = root(&counted(folder.path(), 64 << 20));
    let stream_id = admin.stream("readings");
    (0..100).for_each(|round| append_round(&admin, stream_id, round));
    let newest = |subject| {
        let (filter, before_offset) = (filter(&[], &[subject]), u64::MAX);
        let request = ReadBackwardsRequest {
            stream_id,
            filter,
            before_offset,
            max_events: 1,
            ..Default::default()
        };
        work_of(|| assert_eq!(received(&admin, Request::ReadBackwards(request)).unwrap().len(), 1))
    };
    newest("s/1");
    assert_eq!(newest("s/2").reads, 1);
}

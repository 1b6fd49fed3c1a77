//! Checkpoints and footers: an engine that starts from them behaves like one that reads the
//! whole log, however damaged they are, and log files that they prove missing are reported.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::{Disk, DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_testbed::{test_size, wait_until};
use kimberlite_wire::*;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::support::*;

pub fn on(disk: &FaultyDisk) -> EngineOptions {
    let storage = Storage::Disk(Arc::new(disk.clone()));
    // A tiny cache, so that files are read again and again.
    EngineOptions { storage, segment_bytes: 1 << 16, index_cache_bytes: 8 << 10, ..small() }
}

fn is_derived(name: &str) -> bool {
    ["state-", "footer-", "index-"].iter().any(|prefix| name.starts_with(prefix))
}

/// The footers and the runs.
pub fn index_files(disk: &FaultyDisk) -> Vec<String> {
    [names(disk, "footer-"), names(disk, "index-")].concat()
}

pub fn names(disk: &FaultyDisk, prefix: &str) -> Vec<String> {
    let mut names = disk.list().expect("the disk works");
    names.retain(|name| name.starts_with(prefix));
    names.sort();
    names
}

/// A copy of the disk without checkpoints and footers.
pub fn segments_only(disk: &FaultyDisk) -> FaultyDisk {
    let segments_only = disk.duplicate();
    for name in names(&segments_only, "").iter().filter(|name| is_derived(name)) {
        segments_only.remove(name).expect("the file is there");
    }
    segments_only.sync_names().expect("the disk works");
    segments_only
}

/// The audit trail, without the records that reading it adds.
fn trail(engine: &Engine) -> Vec<Vec<Value>> {
    let sql = "SELECT text FROM _audit WHERE text ->> 'event' <> 'trail_read'";
    root(engine).query(sql).expect("the audit")
}

/// Everything that can be read from an engine without changing its log.
#[derive(Debug, PartialEq)]
struct Everything {
    position: u64,
    streams: Vec<StreamInfo>,
    events: Vec<Vec<Event>>,
    verified: Vec<VerifyResponse>,
    queries: Vec<Vec<Vec<Value>>>,
    past_queries: Vec<Vec<Vec<Value>>>,
}

fn everything(engine: &Engine) -> Everything {
    let ours = root(engine);
    let streams = ours.list(0, 0).expect("the streams").streams;
    let ids: Vec<u64> = streams.iter().map(|stream| stream.stream_id).collect();
    let position = engine.position();
    let events: Vec<Vec<Event>> =
        ids.iter().map(|id| ours.read_all(*id, 0).expect("a read")).collect();
    let mut queries = Vec::new();
    for (stream, events) in streams.iter().zip(&events) {
        let middle = events.len() as u64 / 2;
        let time = events.get(middle as usize).map_or(0, |event| event.timestamp_ns);
        for sql in [
            "SELECT COUNT(*) FROM {}".to_string(),
            format!("SELECT COUNT(*), min(id), max(id) FROM {{}} WHERE timestamp_ns >= {time}"),
            format!("SELECT id, timestamp_ns, data FROM {{}} WHERE id >= {middle} LIMIT 3"),
            format!("SELECT id, data FROM {{}} WHERE id < {middle} ORDER BY id DESC LIMIT 3"),
            "SELECT id, length(data) FROM {} ORDER BY id DESC".to_string(),
        ] {
            queries.push(ours.query(&sql.replace("{}", &stream.name)).expect("a query"));
        }
    }
    let mut past_queries = Vec::new();
    for part in 1..6 {
        let at = position * part / 6;
        let sql = "SELECT * FROM _streams";
        past_queries.push(ours.query_at(sql, AtKind::Position, at).expect("a query").rows);
    }
    let times: Vec<u64> = events.iter().flatten().map(|event| event.timestamp_ns).collect();
    for time in times.iter().step_by(times.len() / 4 + 1) {
        // A query as of the newest timestamp would commit an entry, which comes later.
        if Some(time) != times.iter().max() {
            let found = ours.query_at("SELECT id FROM s0", AtKind::Timestamp, *time);
            let rows = found.map(|rows| rows.rows.len() as i64 + rows.body.position as i64);
            past_queries.push(vec![vec![Value::Int64(rows.unwrap_or(-1))]]);
        }
    }
    let verified = ids.iter().map(|id| ours.verify(*id).expect("a walk")).collect();
    Everything { position, streams, events, verified, queries, past_queries }
}

/// Asserts that an engine on this disk behaves like one that reads the whole log, also after a few
/// appends and repeated ones.
fn assert_same_as_log(disk: &FaultyDisk, keys: &[(u64, ProducerKey, EventBatch)], about: &str) {
    let plain = Engine::open(on(&segments_only(disk))).expect(about);
    let engine = Engine::open(on(disk)).expect(about);
    assert_eq!(everything(&engine), everything(&plain), "{about}");
    assert_eq!(trail(&engine), trail(&plain), "{about}");
    for (stream_id, key, batch) in keys {
        let settle = |engine: &Engine| {
            let done = writer(engine).append_with(*stream_id, ANY, batch, *key);
            done.map_err(|error| (error.code, error.detail))
        };
        let (ours, theirs) = (settle(&engine), settle(&plain));
        match (&ours, &theirs) {
            (Ok(ours), Ok(theirs)) if ours.timestamp_ns != theirs.timestamp_ns => {
                assert_eq!((ours.first_offset, ours.count), (theirs.first_offset, theirs.count));
            }
            _ => assert_eq!(ours, theirs, "{about}: a repeat"),
        }
    }
    let id = |engine: &Engine| writer(engine).stream("one more");
    assert_eq!(id(&engine), id(&plain), "{about}");
    engine.close();
    plain.close();
}

#[derive(Clone, Debug)]
enum Step {
    /// The stream, the number of events, their length, and whether the append has a key.
    Append(usize, usize, usize, bool),
    Tenant(u64),
    Close,
    Crash(u8),
    /// Which checkpoint or footer is damaged, and how.
    Damage(usize, Damage),
}

#[derive(Clone, Debug)]
enum Damage {
    Delete,
    Flip(usize, u8),
    Truncate(usize),
    Zero(usize),
    Version,
    /// It gets another file's content.
    Swap(usize),
}

fn steps() -> impl Strategy<Value = Step> {
    let len = prop_oneof![3 => 0..300usize, 3 => 300..9000usize, 1 => 9000..40_000usize];
    let damage = prop_oneof![
        3 => Just(Damage::Delete),
        3 => (any::<usize>(), 0..8u8).prop_map(|(at, bit)| Damage::Flip(at, bit)),
        2 => any::<usize>().prop_map(Damage::Truncate),
        2 => any::<usize>().prop_map(Damage::Zero),
        1 => Just(Damage::Version),
        1 => any::<usize>().prop_map(Damage::Swap),
    ];
    prop_oneof![
        20 => (0..4usize, 1..4usize, len, any::<bool>())
            .prop_map(|(s, n, l, k)| Step::Append(s, n, l, k)),
        1 => (3..6u64).prop_map(Step::Tenant),
        2 => Just(Step::Close),
        1 => (0..3u8).prop_map(Step::Crash),
        4 => (any::<usize>(), damage).prop_map(|(file, damage)| Step::Damage(file, damage)),
    ]
}

fn apply_damage(disk: &FaultyDisk, file: usize, damage: &Damage) {
    let names: Vec<String> = names(disk, "").into_iter().filter(|name| is_derived(name)).collect();
    let Some(name) = names.get(file % names.len().max(1)) else { return };
    let mut bytes = disk.content(name).expect("it was listed");
    let len = bytes.len().max(1);
    match damage {
        Damage::Delete => {
            disk.remove(name).expect("the file is there");
            disk.sync_names().expect("the disk works");
            return;
        }
        Damage::Flip(at, bit) => drop(disk.flip(name, (at % len) as u64, 1 << bit)),
        Damage::Truncate(at) => bytes.truncate(at % len),
        Damage::Zero(at) => bytes[at % len..].fill(0),
        Damage::Version => bytes[8] = 9,
        Damage::Swap(other) => {
            bytes = disk.content(&names[other % names.len()]).expect("it was listed");
        }
    }
    if !matches!(damage, Damage::Flip(..)) {
        disk.set_content(name, &bytes);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: rounds(2, 12), ..ProptestConfig::default() })]

    /// Whatever happens to checkpoints and footers, while the engine runs or after, it behaves
    /// like one that reads the whole log.
    #[test] // slow
    fn checkpoints_and_footers_change_nothing(seed: u64, steps in vec(steps(), 30..120)) {
        let mut disk = FaultyDisk::new(seed);
        let mut engine = open(on(&disk));
        let streams: Vec<u64> = (0..4).map(|n| writer(&engine).stream(&format!("s{n}"))).collect();
        let producer = writer(&engine).open_producer().expect("a producer");
        let mut keys = Vec::new();
        for (number, step) in steps.iter().enumerate() {
            match step {
                Step::Append(stream, count, len, keyed) => {
                    let batch = events(vec![vec![number as u8; *len]; *count]);
                    let sequence = keys.len() as u64 + 1;
                    let acked_below = sequence.saturating_sub(5).max(1);
                    let key = if *keyed { key(producer, sequence, acked_below) } else { NO_KEY };
                    writer(&engine).append_with(streams[*stream], ANY, &batch, key).expect("done");
                    if *keyed {
                        keys.push((streams[*stream], key, batch));
                    }
                }
                Step::Tenant(tenant_id) => {
                    let root = root(&engine);
                    if root.create_tenant(*tenant_id).is_ok() && number % 2 == 0 {
                        root.delete_tenant(*tenant_id).expect("it exists");
                    }
                }
                Step::Close => {
                    engine.close();
                    assert_same_as_log(&disk.duplicate(), &keys, &format!("step {number}"));
                    engine = Engine::open(on(&disk)).expect("it opens again");
                }
                Step::Crash(tear) => {
                    let tear = [UnsyncedWrites::Lose, UnsyncedWrites::Keep, UnsyncedWrites::Random][usize::from(*tear)];
                    // The power fails before the engine can close.
                    disk = disk.power_cycle(tear);
                    drop(engine);
                    engine = Engine::open(on(&disk)).expect("it opens after a crash");
                }
                Step::Damage(file, what) => apply_damage(&disk, *file, what),
            }
        }
        let records = trail(&engine);
        let before = everything(&engine);
        let disk = disk.power_cycle(UnsyncedWrites::Random);
        drop(engine);
        let again = Engine::open(on(&disk)).expect("it opens after a crash");
        prop_assert_eq!(before, everything(&again));
        prop_assert_eq!(records, trail(&again));
        again.close();
        assert_same_as_log(&disk, &keys, "at the end");
    }
}

/// A database of many segments: several streams in all of them and one in only a few.
fn many_segments(disk: &FaultyDisk, rounds: u64) -> Engine {
    let engine = open(on(disk));
    let ours = writer(&engine);
    let (some, rare) = (ours.stream("s0"), ours.stream("s1"));
    for round in 0..rounds {
        ours.append(some, &[&[round as u8; 20_000], b"x"]).expect("done");
        if round % 97 == 3 {
            ours.append(rare, &[&round.to_le_bytes()]).expect("done");
        }
    }
    engine
}

/// Complete segments get runs, which are merged. A start gives the same result with all of them,
/// with unreadable ones, and with damaged footers.
#[test] // slow
fn runs_are_merged_level_by_level() {
    let disk = FaultyDisk::new(1);
    many_segments(&disk, 800).close();
    let (complete, runs) = (names(&disk, "segment-").len() - 1, names(&disk, "index-"));
    assert_eq!(runs[0], format!("index-{:010}-{:010}", 1, 256));
    // Each digit of the number of segments in base 4 stands for as many runs.
    assert_eq!(runs.len(), (0..5).map(|digit| complete >> (2 * digit) & 3).sum::<usize>());
    assert_eq!(["footer-", "state-"].map(|kind| names(&disk, kind).len()), [complete, 2]);
    assert_same_as_log(&disk.duplicate(), &[], "whole");
    for name in [&runs[0], &runs[runs.len() - 1]] {
        let disk = disk.duplicate();
        disk.set_content(name, b"KMBI, but not really");
        assert_same_as_log(&disk, &[], name);
    }
    disk.flip(&runs[0], 600, 1);
    for name in names(&disk, "footer-0-").iter().step_by(5) {
        disk.flip(name, 600, 1);
    }
    assert_same_as_log(&disk, &[], "damaged footers");
}

/// A merged run finds many streams, whichever segments they are in.
#[test]
fn runs_of_many_streams_are_merged() {
    let disk = FaultyDisk::new(1);
    let engine = open(on(&disk));
    let ours = writer(&engine);
    let streams: Vec<u64> = (0..150).map(|n| ours.stream(&format!("s{n}"))).collect();
    let event = |n: usize| format!("{n:3000}").into_bytes();
    for n in 0..400 {
        ours.append(streams[n % 150], &[&event(n)]).expect("done");
    }
    engine.close();
    assert_eq!(names(&disk, "index-")[0], format!("index-{:010}-{:010}", 1, 16));
    let ours = writer(&open(on(&disk.duplicate())));
    for (first, stream) in streams.into_iter().enumerate() {
        assert!(ours.data(stream).into_iter().eq((first..400).step_by(150).map(event)), "s{first}");
    }
}

/// If checkpoints and footers cannot be written, the engine still finds everything it wrote.
#[test]
fn a_full_disk_without_footers() {
    let disk = FaultyDisk::new(2);
    let engine = many_segments(&disk, 10);
    disk.set_capacity(Some(disk.used() + (600 << 10)));
    let ours = writer(&engine);
    let stream = ours.stream("s0");
    let mut done = 0;
    while ours.append(stream, &[&[7; 3_000]]).is_ok() {
        done += 1;
        assert!(done < 1000, "the disk gets full");
    }
    assert_eq!(ours.data(stream).len(), 20 + done);
    disk.set_capacity(None);
    ours.append(stream, &[&[7; 3_000]]).expect("there is room again");
    assert!(ours.verify(stream).expect("a walk").valid);
    engine.close();
    assert_same_as_log(&disk, &[], "after a full disk");
}

/// Each disk operation in turn fails, by an error or a power failure, while segments are completed,
/// merged and closed. Every acknowledged event stays, and a damaged checkpoint or footer is not
/// used.
#[test] // slow
fn every_operation_may_fail() {
    let life = |disk: &FaultyDisk| {
        let mut done = 0u64;
        for _ in 0..2 {
            let Ok(engine) = Engine::open(on(disk)) else { return done };
            if engine.ensure_tenant(1).is_err() {
                return done;
            }
            let ours = writer(&engine);
            let Ok(made) = ours.create_stream("s0", DataClass::NonPhi) else { return done };
            for _ in 0..7 {
                if ours.append(made.stream_id, &[&[7; 25_000]]).is_err() {
                    return done;
                }
                done += 1;
            }
            engine.close();
        }
        done
    };
    let disk = FaultyDisk::new(0);
    assert_eq!(life(&disk), 14);
    assert!(names(&disk, "footer-0-").len() >= 4);
    // The default stride is coprime to the number of tears, so that each of them occurs.
    for operation in (0..disk.operations()).step_by(test_size(5, 1)) {
        let tear = [UnsyncedWrites::Lose, UnsyncedWrites::Random, UnsyncedWrites::Keep]
            [operation as usize % 3];
        for fault in [DiskFault::Crash, DiskFault::Error] {
            let about = format!("{fault:?} at {operation}, {tear:?}");
            let disk = FaultyDisk::new(operation);
            disk.fail_at(operation, fault);
            let done = life(&disk);
            let disk = disk.power_cycle(tear);
            let plain = Engine::open(on(&segments_only(&disk))).expect(&about);
            let engine = Engine::open(on(&disk)).expect(&about);
            if done > 0 {
                let next_offset = writer(&engine).info(3).or(writer(&engine).info(2));
                assert!(next_offset.expect(&about).next_offset >= done, "{about}");
                assert_eq!(everything(&engine), everything(&plain), "{about}");
                assert_eq!(trail(&engine), trail(&plain), "{about}");
            }
        }
    }
}

fn assert_missing(disk: &FaultyDisk, segment: usize, about: &str) {
    match Engine::open(on(disk)) {
        Ok(_) => panic!("{about}: it opened"),
        Err(error) => {
            assert_eq!(error.code, ErrorCode::Corruption, "{about}: {error}");
            // A repair needs a segment or a checkpoint to identify the log.
            let is_lost = ["segment-", "state"].iter().all(|kind| names(disk, kind).is_empty());
            let advice = if is_lost { "restore BACKUP" } else { "DIRECTORY --from" };
            for words in [format!("segment {segment} "), advice.to_string()] {
                assert!(error.detail.contains(&words), "{about}: {error}");
            }
        }
    }
}

fn without(disk: &FaultyDisk, gone: &[String]) -> FaultyDisk {
    let disk = disk.duplicate();
    for name in gone {
        disk.remove(name).expect("the file is there");
    }
    disk.sync_names().expect("the disk works");
    disk
}

/// Missing segments, at the end or all of them, are reported as damage if a checkpoint, an index
/// file or the seal of a segment proves that they existed.
#[test]
fn missing_segments_are_reported() {
    for close in [true, false] {
        let disk = FaultyDisk::new(3);
        let engine = many_segments(&disk, 20);
        let disk = if close {
            engine.close();
            disk
        } else {
            let disk = disk.power_cycle(UnsyncedWrites::Lose);
            drop(engine);
            disk
        };
        let segments = names(&disk, "segment-");
        let (states, footers) = (names(&disk, "state-"), index_files(&disk));
        for lost in 1..=segments.len() {
            let left = segments.len() - lost;
            let gone = &segments[left..];
            let about = format!("closed {close}, {lost} segments lost");
            assert_missing(&without(&disk, gone), left + 1, &about);
            let no_states = [gone, &states].concat();
            assert_missing(&without(&disk, &no_states), left + 1, &format!("{about}, no states"));
            let no_footers = [gone, &footers].concat();
            assert_missing(&without(&disk, &no_footers), left + 1, &format!("{about}, no footers"));
            if left > 0 {
                let neither = [gone, &states, &footers].concat();
                assert_missing(&without(&disk, &neither), left + 1, &format!("{about}, neither"));
            }
        }
    }
}

/// Truncated segments and older copies of segments are reported as damage if a checkpoint proves
/// that there was more. The database opens only if the segment was complete, so that the checkpoint
/// has all its effects.
#[test] // slow
fn truncated_segments_are_reported() {
    let disk = FaultyDisk::new(4);
    let engine = many_segments(&disk, 20);
    let segments = names(&disk, "segment-");
    let early = disk.content(&segments[segments.len() - 1]).expect("it was listed");
    let ours = writer(&engine);
    ours.append(ours.stream("s1"), &[b"one more"]).expect("done");
    engine.close();
    let segments = names(&disk, "segment-");
    for (number, name) in (1..).zip(&segments) {
        for part in [0, 3, 40] {
            let truncated = disk.duplicate();
            let bytes = truncated.content(name).expect("it was listed");
            truncated.set_content(name, &bytes[..bytes.len() * part / 100]);
            let about = format!("{part} % of {name}");
            if number < segments.len() {
                Engine::open(on(&truncated.duplicate())).expect(&about);
                assert_missing(&without(&truncated, &names(&disk, "state-")), number, &about);
            } else {
                assert_missing(&truncated, number, &about);
            }
        }
    }
    // An older copy of the last segment: valid, but without the last events.
    let last = segments.len();
    let old = disk.duplicate();
    old.set_content(&segments[last - 1], &early);
    assert_missing(&old, last, "an old copy of the last segment");
}

/// A database from the version before checkpoints and footers opens completely and gets them.
#[test]
fn an_older_database_opens() {
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/golden/0.1/database");
    let disk = FaultyDisk::new(5);
    for entry in std::fs::read_dir(golden).expect("the fixture").flatten() {
        let bytes = std::fs::read(entry.path()).expect("the fixture");
        disk.set_content(&entry.file_name().to_string_lossy(), &bytes);
    }
    for round in 0..3 {
        let engine = Engine::open(on(&disk)).expect("an older database");
        // Reading health data has added audit records since.
        assert!(engine.position() >= 146);
        assert!(engine.tenant_exists(1) && engine.tenant_exists(2) && !engine.tenant_exists(9));
        let ours = writer(&engine);
        let (events, patients) = (ours.info(3).expect("events"), ours.info(4).expect("patients"));
        assert_eq!((events.next_offset, events.data_bytes), (240, 48_930), "round {round}");
        assert_eq!((patients.next_offset, patients.data_bytes), (12, 141));
        assert_eq!(events.head[..4], [89, 40, 14, 131]);
        for info in [events, patients] {
            let found = ours.verify(info.stream_id).expect("a walk");
            assert!(found.valid);
            assert_eq!((found.count, found.head), (info.next_offset, info.head));
        }
        assert_eq!(code(root(&engine).create_tenant(9)), ErrorCode::InvalidArgument);
        engine.close();
        assert_eq!(names(&disk, "footer-0-").len(), 1);
    }
}

/// Segments that were not indexed before the close are known after the next start without reading
/// them again, and are indexed then.
#[test] // slow
fn closing_before_segments_are_indexed() {
    let folder = tempfile::tempdir().expect("a folder");
    let open_it = || {
        let options =
            EngineOptions { segment_bytes: 1 << 16, ..EngineOptions::folder(folder.path()) };
        open(options)
    };
    let mut before = None;
    for round in 0..6u64 {
        let engine = open_it();
        let ours = writer(&engine);
        let stream = ours.stream("s0");
        if let Some(before) = &before {
            assert_eq!(&everything(&engine).events, before, "round {round}");
        }
        for number in 0..60 {
            ours.append(stream, &[&[number; 30_000]]).expect("done");
        }
        before = Some(everything(&engine).events);
        engine.close();
    }
    let footers = || {
        let names = std::fs::read_dir(folder.path()).expect("the folder").flatten();
        names.filter(|e| e.file_name().to_string_lossy().starts_with("footer-0-")).count()
    };
    let engine = open_it();
    wait_until("the segments have footers", || footers() >= 170);
    assert_eq!(before, Some(everything(&engine).events));
}

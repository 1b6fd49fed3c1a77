//! Damage that a request finds is reported to the operator, with the file to restore.

use std::sync::Arc;

use kimberlite_engine::{DamagedPlace, Engine, EngineOptions, Storage};
use kimberlite_log::{Disk, FaultyDisk};
use kimberlite_wire::*;

use crate::support::*;

pub fn on(disk: &FaultyDisk) -> EngineOptions {
    EngineOptions { storage: Storage::Disk(Arc::new(disk.clone())), ..small() }
}

/// Flips one bit in the middle of an event and returns the name of its file.
pub fn flip(disk: &FaultyDisk, event: &[u8]) -> String {
    for name in disk.list().unwrap() {
        let content = disk.content(&name).unwrap();
        if let Some(at) = memchr::memmem::find(&content, event) {
            assert!(disk.flip(&name, (at + event.len() / 2) as u64, 1));
            return name;
        }
    }
    panic!("the event is on no disk");
}

/// An engine with five events of which the third is damaged, their stream, and the damaged file.
fn damaged(len: usize) -> (Engine, u64, String) {
    let disk = FaultyDisk::new(4);
    let engine = open(on(&disk));
    let ours = writer(&engine);
    let stream = ours.stream("events");
    for number in 1..6u8 {
        ours.append(stream, &[&vec![number; len]]).unwrap();
    }
    assert_eq!((engine.damage().met(), engine.damage().places()), (0, vec![]));
    let file = flip(&disk, &vec![3; len]);
    (engine, stream, file)
}

fn is_known(engine: &Engine, file: &str) -> bool {
    matches!(&engine.damage().places()[..], [DamagedPlace { file: found, .. }] if found == file)
}

/// Reads, subscriptions, queries and verifications each find the damage, count it and name its
/// file; the events before it are still delivered.
#[test]
fn every_kind_of_request_records_damage() {
    let (engine, stream, file) = damaged(600);
    let ours = writer(&engine);
    let read = |from_offset| {
        let request =
            ReadRequest { stream_id: stream, from_offset, max_events: 9, ..Default::default() };
        ours.read(request)
    };
    assert_eq!(read(0).unwrap().1.len(), 2);
    let error = read(2).unwrap_err();
    assert_eq!((error.code, error.value), (ErrorCode::Corruption, 2));
    assert!(error.detail.contains(&file), "{error}");
    let mut met = engine.damage().met();
    assert!(met > 0 && is_known(&engine, &file));
    let mut is_counted = || {
        let before = std::mem::replace(&mut met, engine.damage().met());
        before < met
    };

    let mut subscription = ours.subscribe(stream, 2).unwrap();
    let ended = next_chunk(&mut *subscription, 1 << 18).unwrap();
    assert_eq!(code(ended), ErrorCode::Corruption);
    assert!(is_counted());
    let sum = ours.query("SELECT sum(length(data)) FROM events WHERE text <> 'x'");
    assert_eq!(code(sum), ErrorCode::Corruption);
    assert!(is_counted());
    let verified = ours.verify(stream).unwrap();
    assert_eq!((verified.valid, verified.first_bad_offset), (false, 2));
    assert!(is_counted() && is_known(&engine, &file));
}

/// Only some slow readers keep a large block in memory. The others read it again, and validate it.
#[test]
fn parts_that_are_read_again_are_validated() {
    let disk = FaultyDisk::new(4);
    let ours = writer(&open(on(&disk)));
    let (stream_id, data) = (ours.stream("events"), b"abc".repeat(2 << 20));
    ours.append(stream_id, &[&data]).unwrap();
    let [held, _also_held, intact, misdirected] = [(); 4].map(|()| {
        let request = ReadRequest { stream_id, max_events: 1, ..Default::default() };
        let mut payload = ours.call(Request::Read(request)).unwrap().payload.unwrap();
        let start = next_chunk(&mut *payload, 1 << 16).unwrap().unwrap();
        move || drain(payload, 50_000).map(|rest| parse(&[&start[..], &rest].concat()).remove(0))
    });
    assert!(intact().unwrap().data == data);
    disk.misdirect_reads(1);
    assert!(held().unwrap().data == data);
    assert_eq!(code(misdirected().map(drop)), ErrorCode::Corruption);
}

/// No part of a damaged block is delivered, even if it takes several chunks.
#[test]
fn damage_in_large_events_is_recorded() {
    let (engine, stream, file) = damaged(400_000);
    let request = ReadRequest { stream_id: stream, max_events: 9, ..Default::default() };
    let response = writer(&engine).call(Request::Read(request)).unwrap();
    assert_eq!(parse(&drain(response.payload.unwrap(), 1 << 16).unwrap()).len(), 2);
    assert_eq!(engine.damage().met(), 1);
    assert!(is_known(&engine, &file));
}

/// Clients reject a block with damaged padding, so a read must record it for repair, whether the
/// block is delivered whole or in parts.
#[test] // slow
fn damaged_padding_is_recorded() {
    for len in [601, 400_001] {
        let disk = FaultyDisk::new(4);
        let engine = open(on(&disk));
        let ours = writer(&engine);
        let stream_id = ours.stream("events");
        ours.append(stream_id, &[&[&vec![3; len][..], b"the end."].concat()]).unwrap();
        let find = |name: String| {
            Some((disk.content(&name)?.windows(9).position(|w| w == b"the end.\0")?, name))
        };
        let (at, file) = disk.list().unwrap().into_iter().find_map(find).unwrap();
        assert!(disk.flip(&file, at as u64 + 8, 1));
        let request = ReadRequest { stream_id, max_events: 1, ..Default::default() };
        let response = ours.call(Request::Read(request));
        let read = response.and_then(|response| drain(response.payload.unwrap(), 1 << 16));
        assert_eq!(code(read), ErrorCode::Corruption);
        assert!(is_known(&engine, &file));
    }
}

/// Opening reports whether it created the database, and fails if creating one is not allowed.
#[test]
fn opening_reports_a_new_database() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data");
    let forbidden = || EngineOptions { create: false, ..EngineOptions::folder(&path) };
    let error = Engine::open(forbidden()).unwrap_err();
    assert_eq!(error.code, ErrorCode::Storage);
    assert!(!path.exists());
    assert!(Engine::open(EngineOptions::folder(&path)).unwrap().is_new());
    assert!(!Engine::open(forbidden()).unwrap().is_new());
}

/// On a full disk that copies on write, appends fail with the certainty that nothing was stored,
/// reads of health data go on from the reserve, and a restart works. Once there is space,
/// everything works.
#[test]
fn a_full_copy_on_write_disk() {
    let disk = FaultyDisk::new(9).with_copies();
    let engine = open(on(&disk));
    let ours = writer(&engine);
    let visits = ours.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    ours.append(visits, &[b"first"]).unwrap();
    disk.set_capacity(Some(disk.used()));
    let error = ours.append(visits, &[&[7; 5_000]]).unwrap_err();
    assert!(error.code == ErrorCode::Storage && error.no_effect, "{error:?}");
    assert_eq!(ours.data(visits), [b"first"]);
    engine.close();
    drop((engine, ours));

    let engine = Engine::open(on(&disk)).unwrap();
    let ours = writer(&engine);
    assert_eq!(ours.data(visits), [b"first"]);
    assert_eq!(code(ours.append(visits, &[&[7; 5_000]])), ErrorCode::Storage);
    disk.set_capacity(None);
    ours.append(visits, &[b"second"]).unwrap();
    assert_eq!(ours.data(visits), [&b"first"[..], b"second"]);
}

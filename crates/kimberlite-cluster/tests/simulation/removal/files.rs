//! Damages and examines the files of compacted members.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kimberlite_engine::member::Replica;
use kimberlite_engine::{Engine, EngineOptions, Storage, member};
use kimberlite_log::{Disk, LogEntry, UnsyncedWrites};
use kimberlite_wire::{Error, ErrorCode, ReadRequest, Request, Response, Role, VerifyResponse};
use tracing::info;

use super::clients::ready_payload;
use super::model::{Model, Residue};
use crate::connection::TENANT;
use crate::disk::SimulatedDisk;
use crate::encryption::{decrypting, stored_at};
use crate::machine::Machine;
use crate::random::{index, within};
use crate::trace::{self, count};
use crate::world::World;

fn content(disk: &dyn Disk, name: &str, max_bytes: u64) -> Vec<u8> {
    let file = disk.open_for_reading(name).unwrap();
    let mut bytes = vec![0; file.len().unwrap().min(max_bytes) as usize];
    file.read_at(0, &mut bytes).unwrap();
    bytes
}

pub fn packed_segments(machine: &Machine) -> Vec<String> {
    let disk = decrypting(machine.disk.faulty.clone());
    let mut names = disk.list().unwrap();
    names.retain(|name| {
        name.starts_with("segment-") && content(&*disk, name, 16).ends_with(b"PACK")
    });
    names
}

/// Flips a bit in a packed segment, truncates it, or deletes it.
pub fn damage_packed(machine: &Machine, name: &str) {
    let (disk, kind) = (&machine.disk.faulty, index(3));
    let mut bytes = disk.content(name).unwrap();
    let at = within(stored_at(&bytes, 0)..=bytes.len() as u64 - 1) as usize;
    info!("damage of kind {kind} at byte {at} of the packed {name} of m{}", machine.number);
    count("storage faults: packed segment");
    match kind {
        0 => bytes[at] ^= 1 << within(0..=7),
        1 => bytes.truncate(at),
        _ => return disk.remove(name).and_then(|()| disk.sync_names()).unwrap(),
    }
    disk.set_content(name, &bytes);
}

/// Searches all files for markers, below the packing and without parsing them, after
/// decompressing their zstd frames.
pub fn residue(machine: &Machine) -> Residue {
    let compacted_through = machine.member().unwrap().engine().compacted_through();
    let (disk, mut markers) = (decrypting(machine.disk.faulty.clone()), Vec::new());
    for name in disk.list().unwrap() {
        let bytes = kimberlite_testbed::with_decompressed(&content(&*disk, &name, u64::MAX));
        let number =
            |rest: &str| rest.strip_prefix("marker ")?.split_once('>')?.0.parse::<u64>().ok();
        let before = markers.len();
        markers.extend(String::from_utf8_lossy(&bytes).split('<').filter_map(number));
        if name.starts_with("index-") {
            let what =
                if machine.copies > 0 { "copies after a join" } else { "copies in the index" };
            trace::add(what, (markers.len() - before) as u64);
        }
    }
    count("residue searches");
    Residue { machine: machine.number, compacted_through, markers: markers.into_iter().collect() }
}

/// Whether nothing is pending. A delayed request may remove more, which is then requested too.
pub fn is_compacted(machine: &Machine, position: u64) -> bool {
    machine.member().map(|member| member.engine()).is_some_and(|engine| {
        engine.compaction_status(None, position, true).is_removed && !engine.compactor().has_work()
    })
}

/// Every member must match the model, both as it runs and after replaying its compacted log.
pub fn check_members(world: &World, model: &mut Model) {
    let first = world.machines[0].member().unwrap().engine();
    first.removal_records(0).unwrap().iter().for_each(|record| model.apply(record));
    let mut logs: Vec<Vec<LogEntry>> = Vec::new();
    for machine in &world.machines {
        let (engine, number) = (machine.member().unwrap().engine(), machine.number);
        assert_eq!(engine.damage().places(), [], "m{number} reports damage");
        let repairs = engine.scrubber().stats().repairs;
        assert!(repairs == 0 || machine.disk.state().was_corrupted, "m{number} repaired good data");
        trace::add("ranges repaired", repairs);
        trace::add("packed segments", packed_segments(machine).len() as u64);
        model.residues.push(residue(machine));

        let storage = Storage::Disk(without_derived_files(machine));
        let replayed =
            member::open(&EngineOptions { storage, ..machine.engine_options() }).unwrap();
        assert!(replayed.engine.is_complete(), "the log of m{number} lacks a record");
        let reads = [engine, &replayed.engine].map(|engine| check_streams(engine, model));
        assert!(reads[0] == reads[1], "m{number} differs after a replay");
        count("replays without checkpoints");
        let entries = replayed.reader.entries(1..first.last_removal() + 1).unwrap();
        logs.push(entries.map(|entry| entry.unwrap().0).collect());
        let differs = logs[0].iter().zip(&logs[number]).find(|(a, b)| a != b);
        assert_eq!(differs, None, "m0 and m{number} are compacted differently");
        std::mem::forget(replayed);
    }
    trace::add("entries", logs[0].len() as u64);
    model.check();
}

fn without_derived_files(machine: &Machine) -> Arc<dyn Disk> {
    let copy = machine.disk.faulty.duplicate().power_cycle(UnsyncedWrites::Lose);
    let is_derived =
        |name: &&String| ["state-", "footer-", "index-"].iter().any(|it| name.starts_with(it));
    copy.list().unwrap().iter().filter(is_derived).for_each(|name| copy.remove(name).unwrap());
    decrypting(SimulatedDisk::copy(copy))
}

/// Each stream must have exactly the model's retained offsets. Returns its blocks and chain hash.
fn check_streams(engine: &Engine, model: &mut Model) -> Vec<(Vec<u8>, [u8; 32])> {
    let caller = engine.caller("examiner", TENANT, Role::Admin, true);
    let call = |request: Request| {
        engine.execute(&caller, request.into(), Bytes::new(), None, false).now_or_never().unwrap()
    };
    let mut found = Vec::new();
    for stream_id in Vec::from_iter(model.policies.keys().copied()) {
        let read = |from_offset| {
            let request = ReadRequest { stream_id, from_offset, ..ReadRequest::default() };
            call(Request::Read(ReadRequest { max_events: u64::MAX, ..request }))
        };
        let end = model.stream(stream_id).count() as u64;
        let retained = model.stream(stream_id).filter(|(_, event)| event.expired_at == u64::MAX);
        let retained = Vec::from_iter(retained.map(|(offset, _)| offset));
        let mut payload = Vec::new();
        let mut offsets = Vec::new();
        let mut next = 0;
        while next < end {
            match read(next) {
                Err(Error { code, value, .. }) => {
                    assert!(code == ErrorCode::Removed && value > next, "{code:?} at {next}");
                    next = value;
                }
                Ok(mut response) => {
                    let blocks = ready_payload(&mut response).unwrap();
                    assert!(matches!(response.body, Response::Read(it) if it.next_offset == end));
                    offsets.extend(model.note_blocks(&blocks, u64::MAX - 1));
                    assert!(offsets.last() >= Some(&next), "a read returns nothing");
                    next = offsets[offsets.len() - 1] + 1;
                    payload.extend(blocks);
                }
            }
        }
        assert_eq!(offsets, retained);
        let from = VerifyResponse { position: engine.position(), ..Default::default() };
        let (chain, _) = Replica::from(engine).verify_part(stream_id, &from).unwrap();
        assert!(chain.valid && chain.count == end, "{chain:?}");
        found.push((payload, chain.head));
    }
    found
}

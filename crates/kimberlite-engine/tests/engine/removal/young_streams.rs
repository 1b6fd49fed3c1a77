//! An erasure among many young streams skips the index of the history before them.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_wire::SetPolicyRequest;

use super::mentions::{CHANCE_BYTES, wait_for_footers};
use super::site::*;
use crate::gated_disk::{GatedDisk, work_of};
use crate::state::on;

/// Erases a subject that is in an old stream and in each of 100 young ones, which follow this many
/// deleted streams. Returns the bytes that the erasure of an unknown subject reads.
fn erase_after(deleted: usize) -> usize {
    let site = Site::new(1);
    let visits = site.stream("visits");
    site.visit(visits, "patient/0");
    site.policy(SetPolicyRequest { whole_stream: true, ..expiring("old-", 1) });
    let old = Vec::from_iter((0..deleted).map(|number| {
        let stream_id = site.packed_stream(&format!("old-{number}"));
        let events = (0..3_000).map(|n| event(&format!("{number}/{n}"), "data"));
        site.write(stream_id, &Vec::from_iter(events));
        // These entries make the history longer than the life of the young streams.
        (0..60).for_each(|_| _ = site.append(stream_id, &[b""]).unwrap());
        stream_id
    }));
    site.pass_hours(2);
    site.expire().unwrap();
    old.into_iter().for_each(|stream_id| assert_eq!(site.delete_stream(stream_id), Ok(true)));
    let filler = site.stream("filler");
    let end_segment = || site.append(filler, &[&[0; 40_000]]).unwrap();
    for number in 0..100 {
        site.visit(site.stream(&format!("cart-{number}")), "patient/0");
        if number % 10 == 0 {
            end_segment();
        }
    }
    site.visit(visits, "patient/0");
    (0..3).for_each(|_| _ = end_segment());
    wait_for_footers(&site.disk);
    site.engine.close();

    let storage = Storage::Disk(Arc::new(GatedDisk::over(site.disk.clone())));
    let options = EngineOptions { storage, clock: site.clock.clone(), ..on(&site.disk) };
    let officer = officer(Engine::open(options).unwrap());
    let erased = |subject| officer.erase(of_subject(subject)).unwrap().erased;
    let work = work_of(|| assert_eq!(erased("unknown"), 0));
    assert_eq!(erased("patient/0"), 102, "after {deleted} streams");
    work.read_bytes
}

/// The young streams may start anywhere in a merged run.
#[test] // slow
fn every_stream_is_searched() {
    (0..20).step_by(4).for_each(|deleted| _ = erase_after(deleted));
}

/// Ten times the deleted streams and their subjects cost little more.
#[test] // slow
fn deleted_streams_are_not_searched() {
    let [short, long] = [5, 50].map(erase_after);
    println!("{short} and {long} bytes");
    assert!(long < 2 * short + CHANCE_BYTES, "{short} and {long} bytes");
}

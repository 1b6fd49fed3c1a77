//! An erasure among many young streams skips the index of the history before them.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_wire::SetPolicyRequest;

use super::mentions::wait_for_footers;
use super::site::*;
use crate::gated_disk::{GatedDisk, work_of};
use crate::state::on;

/// Erases a subject that is in an old stream and in each of 100 young ones, which follow this many
/// segments of expired streams. Returns the bytes that the erasure of an unknown subject reads.
fn erase_after(segments: usize) -> usize {
    let site = Site::new(1);
    let (visits, filler) = (site.stream("visits"), site.stream("filler"));
    let end_segment = || site.append(filler, &[&[0; 40_000]]).unwrap();
    site.visit(visits, "patient/0");
    site.policy(SetPolicyRequest { whole_stream: true, ..expiring("old-", 1) });
    let old = Vec::from_iter((0..segments).map(|number| {
        let stream_id = site.packed_stream(&format!("old-{number}"));
        let events = (0..600).map(|n| event(&format!("{number}/{n}"), ""));
        site.write(stream_id, &Vec::from_iter(events));
        // These entries make the history longer than the life of the young streams.
        (0..40).for_each(|_| _ = site.append(filler, &[b""]).unwrap());
        end_segment();
        stream_id
    }));
    site.pass_hours(2);
    site.expire().unwrap();
    old.into_iter().for_each(|stream_id| assert_eq!(site.delete_stream(stream_id), Ok(true)));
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
    assert_eq!(erased("patient/0"), 102, "after {segments} segments");
    work.read_bytes
}

/// The young streams may start anywhere in a merged footer.
#[test]
fn every_stream_is_searched() {
    (0..20).step_by(3).for_each(|segments| _ = erase_after(segments));
}

/// Ten times the deleted streams and their subjects cost little more.
#[test]
fn deleted_streams_are_not_searched() {
    let [short, long] = [8, 80].map(erase_after);
    println!("{short} {long}");
    assert!(long < 2 * short, "{short} and {long} bytes");
}

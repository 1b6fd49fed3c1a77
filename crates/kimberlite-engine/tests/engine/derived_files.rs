//! No file that is derived from the segments can hide an event or keep the hashes of an erased one:
//! foreign and stale files are rejected, and `verify` and the scrub notice edited ones.

use std::collections::BTreeSet;

use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use crate::removal::mentions::{note, wait_for_footers};
use crate::removal::residue::run_keys;
use crate::removal::site::*;
use crate::state::names;

const MERGED: &str = "index-0000000001-0000000004";
const FOOTER: &str = "footer-0-00000000000000000002";
const EVENTS: i64 = 140;

/// A closed database of several segments whose events have every kind of key. Each seed gives
/// another log with the same layout.
fn database(seed: u64) -> FaultyDisk {
    let site = Site::new(seed);
    let visits = site.stream("visits");
    site.set_index("visits", "mrn", false).unwrap();
    note(&site, "about patient/7");
    for n in 0..EVENTS {
        let data = format!(r#"{{"mrn": {}, "text": "{:2000}"}}"#, n % 7, "");
        let event = event(&format!("p/{}", n % 7), &data).event_id(format!("e{n}"));
        site.write(visits, &[event.time_ns(n % 7 * 86_400_000_000_000)]);
    }
    settle(&site);
    site.engine.close();
    assert!(site.disk.content(MERGED).is_some());
    site.disk.duplicate()
}

fn open(disk: &FaultyDisk) -> Site {
    Site::open(disk.clone(), START_NS + 1, None)
}

/// The simulated disk has no background jobs, so runs are built when a segment is completed.
fn settle(site: &Site) {
    let filler = site.stream("filler");
    (0..3).for_each(|_| _ = site.append(filler, &[&[0; 30_000]]).unwrap());
    wait_for_footers(&site.disk);
    site.wait_for_indexes();
}

/// Runs a whole pass of the scrub, and returns the number of mismatches so far.
pub fn scrub(site: &Site) -> u64 {
    let scrubber = site.engine.scrubber();
    let passes = scrubber.stats().passes;
    while scrubber.stats().passes == passes {
        scrubber.step();
    }
    scrubber.stats().index_mismatches
}

fn verify(site: &Site) -> Result<bool, Error> {
    let streams = ["visits", "_audit"].map(|name| site.verify(site.id_of(name).unwrap()));
    streams.into_iter().try_fold(true, |valid, found| Ok(valid && found?.valid))
}

#[track_caller]
fn assert_finds_everything(site: &Site) {
    for (condition, share) in [
        ("subject = 'p/3'", 7),
        ("type = 'visit'", 1),
        ("date(time) = '1970-01-04'", 7),
        ("data ->> 'mrn' = 3", 7),
    ] {
        let sql = format!("SELECT count(*) FROM visits WHERE {condition}");
        assert_eq!(site.count(&sql), EVENTS / share, "{condition}");
    }
    assert_eq!(verify(site), Ok(true));
}

pub fn number(bytes: &[u8], at: usize, len: usize) -> usize {
    bytes[at..at + len].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
}

/// Corrects the checksum of the part that the reference at `at` leads to, and those below it.
fn seal_part(run: &mut [u8], at: usize, levels: u8) {
    let (start, len) = (number(run, at, 8), number(run, at + 8, 4));
    for entry in (start..start + len).step_by(40).filter(|_| levels > 0) {
        seal_part(run, entry + 24, levels - 1);
    }
    let crc = crc32c::crc32c(&run[start..start + len]);
    run[at + 12..at + 16].copy_from_slice(&crc.to_le_bytes());
}

/// A copy of the database in which someone has edited the merged run and corrected its checksums.
fn with_edited_run(disk: &FaultyDisk, edit: impl FnOnce(&mut Vec<u8>)) -> FaultyDisk {
    with_edited_file(disk, MERGED, edit)
}

/// The same for any run in one file.
pub fn with_edited_file(
    disk: &FaultyDisk,
    name: &str,
    edit: impl FnOnce(&mut Vec<u8>),
) -> FaultyDisk {
    let (disk, mut run) = (disk.duplicate(), disk.content(name).unwrap());
    edit(&mut run);
    seal_part(&mut run, 80, 2);
    let crc = crc32c::crc32c(&run[8..96]);
    run[4..8].copy_from_slice(&crc.to_le_bytes());
    disk.set_content(name, &run);
    disk
}

/// The position of each page's entry in the only directory of a run.
fn page_entries(run: &[u8]) -> impl Iterator<Item = usize> + use<> {
    let root = number(run, 80, 8);
    let (start, len) = (number(run, root + 24, 8), number(run, root + 32, 4));
    (start..start + len).step_by(40)
}

/// The position of the first posting of each key of a kind.
fn postings_of_kind(run: &[u8], kind: u64) -> Vec<usize> {
    let varint = |at: &mut usize| {
        let len = run[*at..].iter().position(|byte| *byte < 0x80).unwrap() + 1;
        *at += len;
        run[*at - len..*at].iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 127))
    };
    let mut found = Vec::new();
    for entry in page_entries(run) {
        let (mut at, mut major) = (number(run, entry + 24, 8), 0);
        let end = at + number(run, entry + 32, 4);
        while at < end {
            let [step, _, len] = [0; 3].map(|_| varint(&mut at));
            major += step;
            found.extend((major >> 56 == kind).then_some(at));
            at += len as usize;
        }
    }
    found
}

/// The run of another log with the same segments has other hashes, whatever its header claims about
/// them, so it is rebuilt. So is one in the format of 30f790eb, which does not identify its key.
#[test]
fn foreign_runs_are_rebuilt() {
    let (ours, theirs) = (database(1), database(2));
    let segment = ours.content(&names(&ours, "segment-")[0]).unwrap();
    let (own, foreign) = (ours.content(MERGED).unwrap(), theirs.content(MERGED).unwrap());
    let unbound = [&1u64.to_le_bytes()[..], &segment[16..32]].concat();
    for binding in [&foreign[8..32], &unbound] {
        let site = open(&with_edited_run(&ours, |run| {
            *run = [&own[..8], binding, &own[32..80], &foreign[80..]].concat();
        }));
        assert_finds_everything(&site);
        settle(&site);
        assert_eq!((scrub(&site), site.disk.content(MERGED).as_ref()), (0, Some(&own)));
        assert_eq!(site.erase(of_subject("p/3")).unwrap().erased, EVENTS as u64 / 7);
    }
}

/// Runs and checkpoints from before an erasure are deleted when the database opens, and the scrub
/// replaces such footers. A run from after it would hide events from the earlier state.
#[test]
fn files_of_another_state_are_replaced() {
    let before = database(1);
    let site = open(&before.duplicate());
    site.erase(of_subject("p/3")).unwrap();
    site.compact();
    settle(&site);
    site.engine.close();
    let after = site.disk.duplicate();
    let keys = |disk: &FaultyDisk| BTreeSet::from_iter(run_keys(disk, MERGED));
    assert!(!keys(&before).is_subset(&keys(&after)));

    let (stale, old_checkpoints) = (after.duplicate(), names(&before, "state-"));
    for name in [MERGED, FOOTER].into_iter().chain(old_checkpoints.iter().map(|name| &**name)) {
        stale.set_content(name, &before.content(name).unwrap());
    }
    let site = open(&stale);
    assert_ne!(stale.content(MERGED), before.content(MERGED));
    assert!(old_checkpoints.iter().all(|name| stale.content(name).is_none()));
    settle(&site);
    assert_eq!((scrub(&site), keys(&stale)), (0, keys(&after)));
    assert_eq!(stale.content(FOOTER), after.content(FOOTER));

    before.set_content(MERGED, &after.content(MERGED).unwrap());
    assert_finds_everything(&open(&before));
}

/// The runs that compaction leaves are current, and stay after a restart. Neither check mistakes
/// an erasure, an expiry or a deleted stream for a mismatch, before or after its compaction.
#[test]
fn removals_are_no_mismatch() {
    let site = open(&database(1));
    let check = |site: &Site| assert_eq!((verify(site), scrub(site)), (Ok(true), 0));
    let (shared, old) = (site.packed_stream("shared"), site.stream("old"));
    site.set_index("*", "mrn", false).unwrap();
    for _ in 0..8 {
        site.visit(shared, "p/3 p/4");
        site.write(old, &[event("p/5", &format!(r#"{{"mrn": 1, "text": "{:30000}"}}"#, ""))]);
    }
    settle(&site);
    site.erase(of_subject("p/3")).unwrap();
    site.policy(expiring("old", 1));
    site.pass_hours(2);
    site.expire().unwrap();
    assert!(site.delete_stream(old).unwrap());
    check(&site);
    assert!(site.verify(shared).unwrap().valid);
    site.compact();
    settle(&site);
    check(&site);
    assert!(site.verify(shared).unwrap().valid);
    site.engine.close();
    let runs = names(&site.disk, "index-");
    let options =
        kimberlite_engine::EngineOptions { read_only: true, ..crate::state::on(&site.disk) };
    let read_only = crate::support::root(&kimberlite_engine::Engine::open(options).unwrap());
    // An index is ready only while every segment has a run.
    read_only.wait_for_indexes();
    assert_eq!(names(&site.disk, "index-"), runs);
}

/// A posting of any kind that was moved to another offset fails `verify`, and so does a directory
/// that leads searches past a page. The scrub finds the same edits, and both rebuild the run.
#[test]
fn edited_runs_are_reported_and_rebuilt() {
    let disk = database(1);
    let original = disk.content(MERGED).unwrap();
    let moved = (2..=8).map(|kind| {
        let at = postings_of_kind(&original, kind)[0];
        (format!("kind {kind}"), with_edited_run(&disk, |run| run[at + 1] += 1))
    });
    let entry = page_entries(&original).next().unwrap();
    let misled = with_edited_run(&disk, |run| run[entry..entry + 7].fill(0));
    for (what, edited) in moved.chain([("directory".to_string(), misled)]) {
        let (verified, scrubbed) = (open(&edited.duplicate()), open(&edited));
        let error = verify(&verified).expect_err(&what);
        assert!(error.code == ErrorCode::Corruption && error.detail.contains(MERGED), "{error}");
        assert_eq!((scrub(&scrubbed), scrub(&verified)), (1, 1), "{what}");
        for site in [verified, scrubbed] {
            assert_finds_everything(&site);
            settle(&site);
            assert_eq!(site.disk.content(MERGED).as_ref(), Some(&original), "{what}");
        }
    }
}

/// The scrub replaces a footer whose entry times were edited, which would move a query's snapshot.
#[test]
fn edited_footers_are_reported_and_rebuilt() {
    let disk = database(1);
    let original = disk.content(FOOTER).unwrap();
    let (mut footer, root_len) = (original.clone(), number(&original, 12, 4));
    // The first page of timestamps is referred to after the only chunk of streams.
    footer[128 + 28] ^= 1;
    let crc = crc32c::crc32c(&footer[8..root_len]);
    footer[4..8].copy_from_slice(&crc.to_le_bytes());
    disk.set_content(FOOTER, &footer);
    assert_eq!((scrub(&open(&disk)), disk.content(FOOTER)), (1, Some(original)));
}

//! The verification of a large stream reads each index run about once, and still finds every edit
//! that looking up each key would find.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_engine::member::Replica;
use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_log::{BlockLocation, FaultyDisk, ListingCheck, ReadOnlyLog};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::*;

use crate::derived_files::{number, with_edited_file};
use crate::gated_disk::{GatedDisk, work_of};
use crate::index_copies::settle;
use crate::removal::mentions::wait_for_footers;
use crate::removal::site::*;
use crate::sql_index::Random;
use crate::state::names;
use crate::support::*;

const DAY_NS: i64 = 86_400_000_000_000;
/// These fit into one batch of a verification.
const FEW_EVENTS: usize = 1_600;
/// These take several batches, and several parts of a member's verification.
const MANY_EVENTS: usize = 24_000;

type Block = (BlockLocation, Vec<u8>);

fn open_site(disk: FaultyDisk, segment_bytes: u64) -> Site {
    let clock = Arc::new(ManualClock(START_NS.into()));
    let storage = Storage::Disk(Arc::new(GatedDisk::over(disk.clone())));
    let engine = open(EngineOptions { storage, segment_bytes, clock: clock.clone(), ..small() });
    engine.configure_index_copies(None).unwrap();
    Site { disk, clock, officer: officer(engine) }
}

/// A stream in indexed segments. Each event has a block of its own, and every kind of key.
fn database(events: usize, segment_bytes: u64) -> (Site, u64) {
    let site = open_site(FaultyDisk::new(1), segment_bytes);
    let stream = site.stream("visits");
    site.set_index("visits", "mrn", false).unwrap();
    let visit = |n: usize| {
        let data = format!(r#"{{"mrn": {n}, "text": "{:40}"}}"#, "");
        let visit = NewEvent::new(data).subject(format!("p/{}", n * 7 % (events / 5)));
        let event_type = ["opened", "closed"][n % 2];
        visit.event_type(event_type).event_id(format!("e{n}")).time_ns((n % 7) as i64 * DAY_NS)
    };
    for first in (0..events).step_by(100) {
        site.write(stream, &Vec::from_iter((first..first + 100).map(visit)));
    }
    let filler = site.stream("filler");
    let zeroes = vec![0; segment_bytes as usize / 8];
    for _ in 0..9 {
        site.append(filler, &[&zeroes[..]]).unwrap();
    }
    settle(&site);
    wait_for_footers(&site.disk);
    site.wait_for_indexes();
    (site, stream)
}

/// The name of the oldest run, and for each page the kind of its last key and its place.
fn first_run(disk: &FaultyDisk) -> (String, Vec<(u8, Range<usize>)>) {
    let name = names(disk, "index-").remove(0);
    let run = disk.content(&name).unwrap();
    let part_at = |at: usize| {
        let start = number(&run, at, 8);
        start..start + number(&run, at + 8, 4)
    };
    let mut pages = Vec::new();
    for directory in part_at(80).step_by(40) {
        for entry in part_at(directory + 24).step_by(40) {
            pages.push((run[entry + 7], part_at(entry + 24)));
        }
    }
    (name, pages)
}

fn open_log(disk: &FaultyDisk) -> ReadOnlyLog {
    let log = ReadOnlyLog::open(Arc::new(GatedDisk::over(disk.duplicate()))).unwrap();
    // Otherwise, reads use no copies, and nothing checks them.
    log.reader.index().exclude_earlier_releases();
    log
}

fn blocks_of(disk: &FaultyDisk, stream: u64) -> Vec<Block> {
    let log = open_log(disk);
    let read = |offset: u64| {
        let page = log.reader.index().page_of(stream, offset, None).unwrap().unwrap();
        let block = *page.blocks().iter().find(|block| block.first_offset == offset).unwrap();
        let mut bytes = vec![0; block.len()];
        log.reader.read_blocks(&[block], &mut bytes).unwrap();
        (block, bytes)
    };
    (0..FEW_EVENTS as u64).map(read).collect()
}

/// Checks the index in batches of so many blocks. A single batch looks up every key.
fn check(log: &ReadOnlyLog, stream: u64, blocks: &[Block], batch: usize) -> Result<(), Error> {
    let mut check = ListingCheck::new(log.reader.index(), stream, log.last_index);
    for batch in blocks.chunks(batch) {
        for (location, bytes) in batch {
            check.add(&StoredBlock::parse(bytes).unwrap(), bytes, location)?;
        }
        check.flush()?;
    }
    Ok(())
}

/// Each further batch costs a few pages instead of most of the run, with or without copies.
#[test]
fn batches_share_one_walk_of_the_run() {
    const BATCHES: usize = 10;
    for has_copies in [true, false] {
        let (site, stream) = database(FEW_EVENTS, 1 << 20);
        site.engine.configure_index_copies(Some(has_copies)).unwrap();
        site.engine.close();
        let blocks = blocks_of(&site.disk, stream);
        let [single, batched] = [FEW_EVENTS, FEW_EVENTS / BATCHES].map(|batch| {
            let log = open_log(&site.disk);
            work_of(|| check(&log, stream, &blocks, batch).unwrap()).reads
        });
        assert!(single > 2 * BATCHES && batched < single + 8 * BATCHES, "{single} and {batched}");
    }
}

/// Wherever a page is edited, in its keys, postings or copies, the sums lead to the same result as
/// the lookups.
#[test] // slow
fn sums_miss_no_edit_that_lookups_find() {
    let (site, stream) = database(FEW_EVENTS, 1 << 20);
    site.engine.close();
    let blocks = blocks_of(&site.disk, stream);
    let (name, pages) = first_run(&site.disk);
    let mut random = Random(1);
    let mut found = 0;
    for (_, page) in &pages {
        // The keys of a page follow its copies.
        for len in [page.len(), page.len().min(60)] {
            let at = page.end - 1 - random.below(len);
            let edited = with_edited_file(&site.disk, &name, |run| run[at] ^= 1);
            let [single, batched] = [FEW_EVENTS, 150].map(|batch| {
                check(&open_log(&edited), stream, &blocks, batch).map_err(|error| error.code)
            });
            assert_eq!(single, batched, "byte {at}");
            found += usize::from(single == Err(ErrorCode::Corruption));
        }
    }
    assert!(found > pages.len() / 2, "{found} in {} pages", pages.len());
}

/// Verifies a stream as a member does for another, and returns the number of parts.
fn verify_in_parts(site: &Site, stream: u64) -> Result<usize, Error> {
    let replica = Replica::from(&site.engine);
    let mut from = VerifyResponse { position: site.engine.position(), ..Default::default() };
    let mut parts = 0;
    loop {
        let (found, is_complete) = replica.verify_part(stream, &from)?;
        assert!(found.valid);
        parts += 1;
        if is_complete {
            return Ok(parts);
        }
        from = found;
    }
}

/// The parts of a member's verification share the walk too. An erasure is no mismatch, before or
/// after its compaction, but a changed posting of any kind is.
#[test] // slow
fn a_large_stream_is_checked_with_few_reads() {
    const SEGMENT_BYTES: u64 = 8 << 20;
    let (site, stream) = database(MANY_EVENTS, SEGMENT_BYTES);
    let reads = work_of(|| assert!(verify_in_parts(&site, stream).unwrap() > 2)).reads;
    assert!(reads < MANY_EVENTS / 6, "{reads} reads");
    site.engine.close();

    let (name, pages) = first_run(&site.disk);
    // Subjects, types, event ids, periods and fields.
    for kind in [2, 3, 4, 7, 8] {
        let of_kind = Vec::from_iter(pages.iter().filter(|page| page.0 == kind));
        let at = of_kind[of_kind.len() / 2].1.end - 1;
        let edited = with_edited_file(&site.disk, &name, |run| run[at] ^= 1);
        let [whole, in_parts] = [edited.duplicate(), edited].map(|it| open_site(it, SEGMENT_BYTES));
        let errors =
            [whole.verify(stream).unwrap_err(), verify_in_parts(&in_parts, stream).unwrap_err()];
        for error in errors {
            assert!(error.code == ErrorCode::Corruption && error.detail.contains(&name), "{error}");
        }
    }

    let site = open_site(site.disk.duplicate(), SEGMENT_BYTES);
    assert_eq!(site.erase(of_subject("p/3")).unwrap().erased, 5);
    assert!(site.verify(stream).unwrap().valid);
    site.compact();
    assert!(site.verify(stream).unwrap().valid);
}

//! Crashes and failures at every operation of a script that uses a log.

use std::sync::Arc;

use kimberlite_log::{DiskFault, EntryDraft, EntryKind, FaultyDisk, LogOptions, UnsyncedWrites};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::encrypted::also_encrypted;
use crate::common::{
    EntryContent, Opened, append, bare, check_recovered, command, open_log, rounds,
};

const OPTIONS: LogOptions = LogOptions {
    segment_bytes: 8 << 10,
    reserve_bytes: 4 << 10,
    index_cache_bytes: 1 << 20,
    ..LogOptions::DEFAULT
};

/// How far the script has come.
#[derive(Default)]
struct Progress {
    acknowledged: Vec<EntryContent>,
    unfinished: Vec<EntryContent>,
}

/// Groups of one entry and of many, within a segment, across its end, and larger than one.
fn groups() -> Vec<Vec<EntryDraft>> {
    let mut ordinal = 0;
    let mut next = || {
        ordinal += 1;
        ordinal
    };
    let mut groups = vec![vec![bare(EntryKind::Begin, 0)], vec![append(next(), 100)]];
    groups.push((0..12).map(|_| append(next(), 300)).collect());
    groups.push(vec![command(next(), 13), append(next(), 0), bare(EntryKind::Time, next())]);
    groups.push(vec![append(next(), 3000)]);
    groups.push((0..5).map(|_| append(next(), 2500)).collect());
    groups.push(vec![append(next(), 20_000), command(next(), 1)]);
    groups.push(vec![append(next(), 10)]);
    groups
}

/// Opens the log, writes half, closes it, opens it again and writes the rest. Stops at the first
/// error.
fn script(disk: &FaultyDisk, progress: &mut Progress) -> Result<(), Error> {
    let groups = groups();
    let (first, second) = groups.split_at(groups.len() / 2);
    for half in [first, second] {
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS)?;
        for group in half {
            progress.unfinished = group.iter().map(EntryContent::from).collect();
            log.writer.commit(group)?;
            progress.acknowledged.append(&mut progress.unfinished);
        }
        log.writer.close()?;
    }
    Ok(())
}

fn operations() -> u64 {
    let disk = FaultyDisk::new(0);
    script(&disk, &mut Progress::default()).expect("a disk without faults");
    disk.operations()
}

/// Writes more, closes the log, and finds everything again.
fn goes_on(disk: &FaultyDisk, mut log: Opened, about: &str) {
    let mut expected: Vec<EntryContent> =
        log.entries.iter().map(|(content, _)| content.clone()).collect();
    for len in [700, 5000, 1] {
        let draft = append(1000 + expected.len() as u64, len);
        log.writer.commit(std::slice::from_ref(&draft)).expect(about);
        expected.push(EntryContent::from(&draft));
    }
    log.writer.close().expect(about);
    let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(about);
    check_recovered(&log, &expected, &[], about);
}

/// The power fails at every operation of the script, and unsynced writes are lost, kept or torn.
/// All acknowledged entries survive, of the unfinished group only complete entries, and the log
/// goes on.
#[test] // slow
fn a_crash_at_every_operation_loses_nothing_acknowledged() {
    let fixed = [(0, UnsyncedWrites::Lose), (0, UnsyncedWrites::Keep)];
    let outcomes: Vec<_> = fixed
        .into_iter()
        .chain(rounds(1, 3).map(|round| (round, UnsyncedWrites::Random)))
        .collect();
    for operation in 0..operations() {
        for (round, unsynced) in outcomes.iter().copied() {
            let seed = round * 1_000 + operation;
            let about = format!("seed {seed}, a crash at operation {operation}, {unsynced:?}");
            let disk = FaultyDisk::new(seed).with_torn_sectors();
            disk.fail_at(operation, DiskFault::Crash);
            let mut progress = Progress::default();
            script(&disk, &mut progress).expect_err(&about);
            let disk = disk.power_cycle(unsynced);
            let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
            check_recovered(&log, &progress.acknowledged, &progress.unfinished, &about);
            goes_on(&disk, log, &about);
        }
    }
}

/// The power fails again at every operation of the recovery after a crash.
#[test] // slow
fn a_crash_in_the_recovery_loses_nothing_acknowledged() {
    let lives = rounds(1, 1).flat_map(|round| (0..operations()).map(move |at| (round, at)));
    for (round, operation) in lives {
        let mut again = 0;
        loop {
            let seed = round * 1_000_000 + operation * 1_000 + again;
            let about = format!("seed {seed}, crashes at {operation} and {again} later");
            let disk = FaultyDisk::new(seed).with_torn_sectors();
            disk.fail_at(operation, DiskFault::Crash);
            let mut progress = Progress::default();
            script(&disk, &mut progress).expect_err(&about);
            let disk = disk.power_cycle(UnsyncedWrites::Random);
            disk.fail_at(disk.operations() + again, DiskFault::Crash);
            drop(open_log(Arc::new(disk.clone()), OPTIONS));
            if !disk.crashed() {
                break;
            }
            let disk = disk.power_cycle(UnsyncedWrites::Random);
            let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
            check_recovered(&log, &progress.acknowledged, &progress.unfinished, &about);
            goes_on(&disk, log, &about);
            again += 1;
        }
    }
}

/// Every operation fails once. The log reports it and stays failed. Opened again, with or without a
/// new process, it has everything acknowledged. What it shows then survives a power failure,
/// because recovery writes again what a failed sync may have left out.
#[test] // slow
fn a_failure_at_every_operation_is_final_until_reopened() {
    for operation in 0..operations() {
        for round in rounds(2, 4) {
            let seed = round * 1_000 + operation;
            let about = format!("seed {seed}, a failure at operation {operation}");
            let disk = FaultyDisk::new(seed).with_torn_sectors();
            disk.fail_at(operation, DiskFault::Error);
            let mut progress = Progress::default();
            if script(&disk, &mut progress).is_ok() {
                // Only the reserve has failed, which does not prevent opening the log.
                continue;
            }
            let disk = if round % 2 == 0 { disk } else { disk.restart() };
            let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
            check_recovered(&log, &progress.acknowledged, &progress.unfinished, &about);
            let shown: Vec<EntryContent> =
                log.entries.iter().map(|(content, _)| content.clone()).collect();
            drop(log);
            let disk = disk.power_cycle(UnsyncedWrites::Lose);
            let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
            check_recovered(&log, &shown, &[], &about);
            goes_on(&disk, log, &about);
        }
    }
}

/// After a failed write or sync, every commit and the close fail with the same error, without
/// touching the disk. The error names the step and says what to do.
#[test]
fn a_failed_log_takes_nothing_more() -> Result<(), Error> {
    for (ahead, step) in [(0, "the write failed"), (1, "the sync (fdatasync) failed")] {
        let disk = FaultyDisk::new(ahead);
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS)?;
        log.writer.commit(&[append(1, 10)])?;
        assert!(log.writer.failure().is_none());
        disk.fail_at(disk.operations() + ahead, DiskFault::Error);
        let first = log.writer.commit(&[append(2, 10)]).expect_err("the disk fails");
        assert_eq!(first.code, ErrorCode::Storage);
        for words in [step, "accepts no more changes until", "is restarted"] {
            assert!(first.detail.contains(words), "{first} lacks {words:?}");
        }
        assert_eq!(log.writer.failure(), Some(&first));
        let operations = disk.operations();
        assert_eq!(log.writer.commit(&[append(3, 10)]), Err(first.clone()));
        assert_eq!(log.writer.commit_reserved(&[append(3, 10)]), Err(first.clone()));
        let reader = log.reader.clone();
        assert_eq!(log.writer.close(), Err(first));
        assert_eq!(disk.operations(), operations);
        let mut magic = [0; 4];
        reader.read_at(1, 0, &mut magic)?;
        assert_eq!(&magic, b"KMBS", "what is committed can still be read");
    }
    Ok(())
}

/// Every subset of the sectors of an unsynced group survives, in the middle of a segment and at its
/// start. Recovery finds complete entries from the start of the group on, and reports no damage.
#[test]
fn every_subset_of_an_unsynced_groups_sectors_recovers() {
    for before in [100, 3800] {
        let disk = FaultyDisk::new(1);
        let options = LogOptions {
            segment_bytes: 4 << 10,
            reserve_bytes: 0,
            index_cache_bytes: 1 << 20,
            ..LogOptions::DEFAULT
        };
        let mut log = open_log(Arc::new(disk.clone()), options).expect("an empty disk");
        let first = append(1, before);
        log.writer.commit(std::slice::from_ref(&first)).expect("no fault yet");
        // If the group does not fit next to a large one, it begins a segment. Its sync is the last
        // operation in both cases.
        let group: Vec<EntryDraft> = (2..7).map(|ordinal| append(ordinal, 300)).collect();
        let probe = disk.duplicate();
        drop(log);
        let mut log = open_log(Arc::new(probe.clone()), options).expect("the same state");
        log.writer.commit(&group).expect("no fault yet");
        let last = probe.operations() - 1;
        drop(log);
        let mut log = open_log(Arc::new(disk.clone()), options).expect("the same state");
        disk.fail_at(last, DiskFault::Crash);
        log.writer.commit(&group).expect_err("the power fails at the sync");
        let sectors = disk.unsynced_sectors();
        assert!((5..12).contains(&sectors), "{sectors} sectors");
        let expected: Vec<EntryContent> = group.iter().map(EntryContent::from).collect();
        for mask in 0..1u64 << sectors {
            let about = format!("{before} before, sectors {mask:b} of {sectors}");
            let disk = disk.duplicate().power_cycle(UnsyncedWrites::Sectors(mask));
            let log = open_log(Arc::new(disk.clone()), options).expect(&about);
            check_recovered(&log, &[EntryContent::from(&first)], &expected, &about);
            if mask == (1 << sectors) - 1 {
                assert_eq!(log.entries.len(), 6, "{about}: nothing was torn");
            }
            goes_on(&disk, log, &about);
        }
    }
}

/// Random subsets of the sectors survive, of unsynced groups with too many sectors to try all
/// subsets.
#[test]
fn parts_of_large_unsynced_groups_recover() {
    let options = LogOptions {
        segment_bytes: 64 << 10,
        reserve_bytes: 0,
        index_cache_bytes: 1 << 20,
        ..LogOptions::DEFAULT
    };
    for seed in rounds(60, 300) {
        let about = format!("seed {seed}");
        let disk = FaultyDisk::new(seed).with_torn_sectors();
        let mut log = open_log(Arc::new(disk.clone()), options).expect(&about);
        let first = append(1, (seed * 613 % 3_000) as usize);
        log.writer.commit(std::slice::from_ref(&first)).expect(&about);
        let len = |ordinal: u64| (ordinal * seed * 7_919 % 6_000) as usize;
        let group: Vec<_> = (2..3 + seed % 9).map(|number| append(number, len(number))).collect();
        // The sync, because the write comes first and needs no new segment.
        disk.fail_at(disk.operations() + 1, DiskFault::Crash);
        log.writer.commit(&group).expect_err(&about);
        let expected: Vec<EntryContent> = group.iter().map(EntryContent::from).collect();
        let disk = disk.power_cycle(UnsyncedWrites::Random);
        let log = open_log(Arc::new(disk.clone()), options).expect(&about);
        check_recovered(&log, &[EntryContent::from(&first)], &expected, &about);
        drop(log);
        let log =
            open_log(Arc::new(disk.power_cycle(UnsyncedWrites::Lose)), options).expect(&about);
        check_recovered(&log, &[EntryContent::from(&first)], &expected, &about);
    }
}

/// Recovery zeroes the rest of a torn group. Otherwise a later group of the right length would end
/// where a frame of the torn one begins, and an entry that was never acknowledged would reappear.
#[test]
fn the_rest_of_a_torn_group_never_comes_back() {
    let options = LogOptions {
        segment_bytes: 8 << 20,
        reserve_bytes: 0,
        index_cache_bytes: 1 << 20,
        ..LogOptions::DEFAULT
    };
    let disk = FaultyDisk::new(2);
    let mut log = open_log(Arc::new(disk.clone()), options).expect("an empty disk");
    let mut first: Vec<EntryDraft> = (1..3).map(|ordinal| append(ordinal, 300_000)).collect();
    log.writer.commit(&first).expect("no fault yet");
    // Each entry gets a frame of its own. The first sector is lost, and with it the first frame.
    let torn: Vec<EntryDraft> = (3..5).map(|ordinal| append(ordinal, 900_000)).collect();
    let probe = disk.duplicate();
    drop(log);
    let mut log = open_log(Arc::new(probe.clone()), options).expect("the same state");
    log.writer.commit(&torn).expect("no fault yet");
    drop(log);
    let mut log = open_log(Arc::new(disk.clone()), options).expect("the same state");
    disk.fail_at(probe.operations() - 1, DiskFault::Crash);
    log.writer.commit(&torn).expect_err("the power fails at the sync");
    let disk = disk.power_cycle(UnsyncedWrites::Sectors(!1));
    let mut log = open_log(Arc::new(disk.clone()), options).expect("a torn tail is not damage");
    assert_eq!(log.entries.len(), 2);
    first.push(append(3, 900_000));
    log.writer.commit(&first[2..]).expect("a healthy disk");
    drop(log);
    let log = open_log(Arc::new(disk), options).expect("a healthy disk");
    let expected: Vec<EntryContent> = first.iter().map(EntryContent::from).collect();
    check_recovered(&log, &expected, &[], "after the torn group");
}

also_encrypted!(
    a_crash_at_every_operation_loses_nothing_acknowledged,
    a_crash_in_the_recovery_loses_nothing_acknowledged,
    a_failure_at_every_operation_is_final_until_reopened,
    a_failed_log_takes_nothing_more,
    every_subset_of_an_unsynced_groups_sectors_recovers,
    parts_of_large_unsynced_groups_recover,
    the_rest_of_a_torn_group_never_comes_back,
);

//! A disk that fills up: nothing acknowledged is lost, no entry is half written, audit and control
//! entries still succeed for a while, and all others succeed again once there is space.

use std::sync::Arc;

use kimberlite_log::{DiskFault, EntryDraft, FaultyDisk, LogOptions, UnsyncedWrites};
use kimberlite_wire::ErrorCode;

use crate::common::encrypted::{also_encrypted, frame_after, on_disk, with_headers};
use crate::common::{EntryContent, Opened, append, check_recovered, command, open_log};

const OPTIONS: LogOptions = LogOptions {
    segment_bytes: 16 << 10,
    reserve_bytes: 8 << 10,
    index_cache_bytes: 1 << 20,
    ..LogOptions::DEFAULT
};

/// Writes groups until the disk is full. Adds the entries that became durable to `acknowledged`,
/// and returns those of the refused group that may reappear.
fn fill(
    log: &mut Opened,
    acknowledged: &mut Vec<EntryContent>,
    events: usize,
    event_len: usize,
) -> Vec<EntryContent> {
    loop {
        assert!(acknowledged.len() < 10_000, "the disk never fills up");
        let first = 1 + acknowledged.len() as u64;
        let group: Vec<EntryDraft> =
            (0..events).map(|i| append(first + i as u64, event_len)).collect();
        match log.writer.commit(&group) {
            Ok(_) => acknowledged.extend(group.iter().map(EntryContent::from)),
            Err(e) => {
                assert_eq!(e.code, ErrorCode::Storage);
                assert!(e.detail.contains("once there is space"), "{e}");
                assert!(log.writer.failure().is_none(), "a full disk is not final");
                return refused(log, acknowledged, &group);
            }
        }
    }
}

/// Adds the durable part of a refused group to `acknowledged`, and returns the entries that are in
/// doubt.
fn refused(
    log: &Opened,
    acknowledged: &mut Vec<EntryContent>,
    group: &[EntryDraft],
) -> Vec<EntryContent> {
    let (durable, rest) = group.split_at(log.writer.durable_prefix().len());
    acknowledged.extend(durable.iter().map(EntryContent::from));
    let rest = if log.writer.is_in_doubt() { rest } else { &[] };
    rest.iter().map(EntryContent::from).collect()
}

/// If even overwriting takes new space, a full disk can stop any write half way. Nothing
/// acknowledged is lost, the log opens and can be read on the full disk, refused entries do not
/// reappear unless they were in doubt, and writing goes on once there is space.
#[test] // slow
fn a_full_disk_that_copies_is_not_final() {
    for capacity in (24 << 10..90 << 10).step_by(997).map(with_headers) {
        for (events, event_len) in [(1, 100), (3, 1500), (30, 900), (1, 30_000)] {
            let about = format!("{capacity} bytes, groups of {events} × {event_len}");
            let disk = FaultyDisk::new(capacity).with_torn_sectors().with_copies();
            let mut log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
            disk.set_capacity(Some(capacity));
            let mut acknowledged = Vec::new();
            let doubt = fill(&mut log, &mut acknowledged, events, event_len);

            for (disk, unsynced) in [
                (disk.duplicate().restart(), None),
                (disk.duplicate(), Some(UnsyncedWrites::Lose)),
                (disk.duplicate(), Some(UnsyncedWrites::Random)),
            ] {
                let disk =
                    unsynced.map_or_else(|| disk.clone(), |unsynced| disk.power_cycle(unsynced));
                let again = open_log(Arc::new(disk.clone()), OPTIONS);
                let mut again = again.expect("a full disk can be opened");
                check_recovered(&again, &acknowledged, &doubt, &about);
                let mut shown: Vec<EntryContent> =
                    again.entries.iter().map(|(k, _)| k.clone()).collect();
                fill(&mut again, &mut shown, events, event_len);
                disk.set_capacity(None);
                goes_on(&disk, again, shown, &about);
            }
            disk.set_capacity(None);
            goes_on(&disk, log, acknowledged, &about);
        }
    }
}

fn goes_on(disk: &FaultyDisk, mut log: Opened, mut acknowledged: Vec<EntryContent>, about: &str) {
    for len in [20, 3_000, 0] {
        let draft = append(1 + acknowledged.len() as u64, len);
        log.writer.commit(std::slice::from_ref(&draft)).expect(about);
        acknowledged.push(EntryContent::from(&draft));
    }
    log.writer.close().expect(about);
    let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(about);
    check_recovered(&log, &acknowledged, &[], about);
}

/// Descriptors run out at each operation that needs one. As on a full disk, refused entries leave
/// no trace, and writing continues afterwards.
#[test]
fn a_shortage_of_descriptors_is_not_final() {
    for (opens, keeps_power) in (0..24).flat_map(|opens| [(opens, true), (opens, false)]) {
        let (about, disk) = (format!("after {opens} opens"), FaultyDisk::new(opens));
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS).unwrap();
        let mut acknowledged = Vec::new();
        disk.limit_opens(Some(opens));
        let (error, group) = loop {
            let first = 1 + acknowledged.len() as u64;
            assert!(first < 1_000, "{about}: no write fails");
            let group = [append(first, 5_000), append(first + 1, 5_000)];
            match log.writer.commit(&group) {
                Ok(_) => acknowledged.extend(group.iter().map(EntryContent::from)),
                Err(error) => break (error, group),
            }
        };
        assert!(error.detail.contains("can open files again"), "{about}: {error}");
        assert!(refused(&log, &mut acknowledged, &group).is_empty(), "{about}");
        disk.limit_opens(None);
        if keeps_power {
            goes_on(&disk, log, acknowledged, &about);
        } else {
            let log = open_log(Arc::new(disk.power_cycle(UnsyncedWrites::Random)), OPTIONS);
            check_recovered(&log.expect(&about), &acknowledged, &[], &about);
        }
    }
}

/// The disk is full at each operation in turn. The same call succeeds when it is repeated, and
/// refused entries leave no trace, whether or not the power fails in between.
#[test] // slow
fn a_disk_may_be_full_at_any_operation() {
    let sizes: [&[usize]; 7] =
        [&[100], &[300; 12], &[3_000], &[2_500; 9], &[0], &[20_000, 1], &[10, 7_000, 7_000]];
    let mut operation = 0;
    loop {
        let disk = FaultyDisk::new(operation).with_torn_sectors();
        disk.fail_at(operation, DiskFault::Full);
        let about = format!("a full disk at operation {operation}");
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS)
            .or_else(|_| open_log(Arc::new(disk.clone()), OPTIONS))
            .expect(&about);
        let mut acknowledged: Vec<EntryContent> = Vec::new();
        for (round, lens) in sizes.iter().enumerate() {
            let first = 1 + acknowledged.len() as u64;
            let drafts = (first..).zip(*lens).map(|(ordinal, len)| append(ordinal, *len));
            let mut group: Vec<EntryDraft> = drafts.collect();
            while log.writer.commit(&group).is_err() {
                assert!(log.writer.failure().is_none(), "{about}");
                let durable = log.writer.durable_prefix().len();
                let doubt = refused(&log, &mut acknowledged, &group);
                group.drain(..durable);
                let torn = disk.duplicate().power_cycle(UnsyncedWrites::Random);
                let again = open_log(Arc::new(torn), OPTIONS).expect(&about);
                check_recovered(&again, &acknowledged, &doubt, &about);
            }
            acknowledged.extend(group.iter().map(EntryContent::from));
            if round % 3 == 2 {
                log.writer.close().expect(&about);
                log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
                check_recovered(&log, &acknowledged, &[], &about);
            }
        }
        if disk.operations() <= operation {
            assert!(operation > 50, "{operation} operations");
            return;
        }
        goes_on(&disk, log, acknowledged, &about);
        operation += 1;
    }
}

/// With any amount of space and groups of any shape, refused groups leave no trace, and writing
/// goes on once there is space, with or without a power failure in between.
#[test] // slow
fn a_full_disk_is_not_final() {
    for capacity in (20 << 10..90 << 10).step_by(1777).map(with_headers) {
        for (events, event_len) in [(1, 100), (3, 1500), (30, 900), (1, 30_000)] {
            let about = format!("{capacity} bytes, groups of {events} × {event_len}");
            let disk = FaultyDisk::new(capacity).with_torn_sectors();
            disk.set_capacity(Some(capacity));
            let mut log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
            let mut acknowledged = Vec::new();
            fill(&mut log, &mut acknowledged, events, event_len);
            assert!(disk.used() <= capacity, "{about}");

            let torn = disk.duplicate().power_cycle(UnsyncedWrites::Random);
            let mut again = open_log(Arc::new(torn.clone()), OPTIONS).expect(&about);
            check_recovered(&again, &acknowledged, &[], &about);
            let mut acknowledged_again = acknowledged.clone();
            fill(&mut again, &mut acknowledged_again, events, event_len);
            let small =
                |acknowledged: &Vec<EntryContent>| append(1 + acknowledged.len() as u64, 20);

            for (disk, mut log, mut acknowledged) in
                [(torn, again, acknowledged_again), (disk, log, acknowledged)]
            {
                disk.set_capacity(None);
                for _ in 0..20 {
                    log.writer.commit(&[small(&acknowledged)]).expect(&about);
                    acknowledged.push(EntryContent::from(&small(&acknowledged)));
                }
                log.writer.close().expect(&about);
                let log = open_log(Arc::new(disk.clone()), OPTIONS).expect(&about);
                check_recovered(&log, &acknowledged, &[], &about);
            }
        }
    }
}

/// On a full disk, only audit and control entries may use the reserve: other groups are refused
/// until there is enough space to create the reserve again.
#[test]
fn the_reserve_is_for_control_entries() {
    let disk = FaultyDisk::new(3);
    disk.set_capacity(Some(with_headers(60 << 10)));
    let mut log = open_log(Arc::new(disk.clone()), OPTIONS).expect("enough to begin with");
    let mut acknowledged = Vec::new();
    fill(&mut log, &mut acknowledged, 2, 500);
    // There may still be space for smaller groups; after these there is none.
    fill(&mut log, &mut acknowledged, 1, 0);
    let mut reserved_bytes = 0;
    loop {
        let draft = command(1 + acknowledged.len() as u64, 368);
        match log.writer.commit_reserved(std::slice::from_ref(&draft)) {
            Ok(_) => acknowledged.push(EntryContent::from(&draft)),
            Err(e) => {
                assert_eq!(e.code, ErrorCode::Storage);
                break;
            }
        }
        reserved_bytes += 480;
        let refused = log.writer.commit(&[append(1 + acknowledged.len() as u64, 0)]);
        assert_eq!(refused.map_err(|e| e.code), Err(ErrorCode::Storage));
    }
    assert!(reserved_bytes >= 7 << 10, "only {reserved_bytes} bytes of the reserve were used");
    assert!(log.writer.failure().is_none());

    // The same after a restart on a disk that is still full.
    drop(log);
    let disk = disk.restart();
    let mut log = open_log(Arc::new(disk.clone()), OPTIONS).expect("a full disk can be opened");
    check_recovered(&log, &acknowledged, &[], "reopened on a full disk");
    let refused = log.writer.commit(&[append(1 + acknowledged.len() as u64, 0)]);
    assert_eq!(refused.map_err(|e| e.code), Err(ErrorCode::Storage));
    disk.set_capacity(Some(with_headers(120 << 10)));
    let draft = append(1 + acknowledged.len() as u64, 0);
    log.writer.commit(std::slice::from_ref(&draft)).expect("there is space again");
    acknowledged.push(EntryContent::from(&draft));
    assert!(
        disk.content("reserve")
            .is_some_and(|bytes| bytes.len() as u64 == on_disk(frame_after(8 << 10)))
    );
    log.writer.close().expect("a healthy log");
    let log = open_log(Arc::new(disk), OPTIONS).expect("a healthy log");
    check_recovered(&log, &acknowledged, &[], "at last");
}

/// Creating a log fails on a disk without enough space, and succeeds once there is enough.
#[test]
fn a_log_is_created_once_there_is_space() {
    let disk = FaultyDisk::new(4);
    disk.set_capacity(Some(5000));
    let Err(e) = open_log(Arc::new(disk.clone()), OPTIONS) else {
        panic!("there was no space for a segment");
    };
    assert_eq!(e.code, ErrorCode::Storage);
    disk.set_capacity(Some(with_headers(30 << 10)));
    let mut log = open_log(Arc::new(disk), OPTIONS).expect("enough space");
    log.writer.commit(&[append(1, 100)]).expect("enough space");
}

also_encrypted!(
    a_full_disk_that_copies_is_not_final,
    a_disk_may_be_full_at_any_operation,
    a_full_disk_is_not_final,
    a_shortage_of_descriptors_is_not_final,
    the_reserve_is_for_control_entries,
    a_log_is_created_once_there_is_space,
);

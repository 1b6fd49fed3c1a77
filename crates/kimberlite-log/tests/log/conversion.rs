//! Converting a log to a new key loses nothing, whatever fails or changes meanwhile.

use std::sync::Arc;

use kimberlite_log::{
    Disk, DiskFault, DiskLock, EncryptedDisk, FaultyDisk, FsDisk, KeyStatus, LogOptions,
    PendingConversion, UnsyncedWrites, open_database, segment_file,
};
use kimberlite_testbed::wait_until;
use kimberlite_wire::{Error, ErrorCode};

use crate::common::counting::Counting;
use crate::common::encrypted::{content, keys, stored_at};
use crate::common::{EntryContent, check_recovered, command, open_log, rounds};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 4096, ..LogOptions::DEFAULT };
const COPY: &str = "conversion.unfinished";
const FIRST: &str = "segment-00000000000000000001";
const SECOND: &str = "segment-00000000000000000002";

fn encrypted(disk: &(impl Disk + Clone + 'static), names: &str) -> Arc<EncryptedDisk> {
    Arc::new(EncryptedDisk::new(Arc::new(disk.clone()), keys(names)).unwrap())
}

fn convert(disk: &EncryptedDisk) -> Result<(), Error> {
    while disk.convert_step()?.is_some() {}
    Ok(())
}

fn assert_only_key(disk: &dyn Disk, name: &str) {
    let status = KeyStatus::read(disk).unwrap();
    let is_converted =
        status.plaintext.files == 0 && status.keys.keys().eq([&keys(name).current()]);
    assert!(is_converted, "{status:?}");
}

fn data_files(disk: &dyn Disk) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name != ".headers").collect()
}

fn entries(ordinals: std::ops::RangeInclusive<u64>) -> Vec<EntryContent> {
    ordinals.map(|n| EntryContent::from(&command(n, 300))).collect()
}

/// Converts to key 2 with a commit after each step, and returns the last acknowledged entry. As in
/// a server, commits continue after the conversion has failed.
fn convert_while_writing(disk: &FaultyDisk) -> u64 {
    let disk = encrypted(disk, "21p");
    let Ok(mut log) = open_log(disk.clone(), OPTIONS) else { return 11 };
    for last in 11.. {
        if disk.convert_step() == Ok(None) || log.writer.commit(&[command(last + 1, 300)]).is_err()
        {
            return last;
        }
    }
    unreachable!()
}

fn fail_every_operation(disk: &FaultyDisk, as_written: Arc<dyn Disk>) {
    let database = Arc::<Counting>::default();
    let (mut writer, _) =
        open_database(as_written, OPTIONS, &mut Counting::default(), database).unwrap();
    (1..=11).for_each(|n| drop(writer.commit(&[command(n, 300)]).unwrap()));
    writer.close().unwrap();
    let complete = disk.duplicate();
    convert_while_writing(&complete);
    assert_only_key(&complete.power_cycle(UnsyncedWrites::Lose), "2");
    assert!(complete.operations() > disk.operations() + 50);
    for operation in disk.operations()..complete.operations() {
        for (fault, unsynced) in [
            (DiskFault::Crash, UnsyncedWrites::Random),
            (DiskFault::Crash, UnsyncedWrites::Sectors(0)),
            (DiskFault::Error, UnsyncedWrites::Lose),
            (DiskFault::Full, UnsyncedWrites::Random),
        ] {
            let (disk, about) =
                (disk.duplicate(), format!("{fault:?} at {operation}, {unsynced:?}"));
            disk.fail_at(operation, fault);
            let last = convert_while_writing(&disk);
            let disk = disk.power_cycle(unsynced);
            let resumed = encrypted(&disk, "21p");
            let log = open_log(resumed.clone(), OPTIONS).expect(&about);
            convert(&resumed).expect(&about);
            drop(log);
            let disk = disk.power_cycle(UnsyncedWrites::Lose);
            assert_only_key(&disk, "2");
            let log = open_log(encrypted(&disk, "2"), OPTIONS).expect(&about);
            check_recovered(&log, &entries(1..=last), &entries(last + 1..=last + 1), &about);
        }
    }
}

/// Each disk operation in turn crashes, fails or finds the disk full.
#[test] // slow
fn encryption_resumes_after_a_failure_at_every_operation() {
    for disk in rounds(1, 20).map(|seed| FaultyDisk::new(seed).with_torn_sectors()) {
        fail_every_operation(&disk, Arc::new(disk.clone()));
    }
}

/// The same for a log that is encrypted with another key.
#[test] // slow
fn rotation_resumes_after_a_failure_at_every_operation() {
    for disk in rounds(1, 20).map(|seed| FaultyDisk::new(seed).with_torn_sectors()) {
        fail_every_operation(&disk, encrypted(&disk, "1"));
    }
}

/// A file of sevens under key 1, and its locked disk with key 2 first.
fn rotating(len: usize) -> (FaultyDisk, Arc<EncryptedDisk>, Box<dyn DiskLock>) {
    let raw = FaultyDisk::new(1);
    let file = encrypted(&raw, "1").create(FIRST).unwrap();
    file.write_at(0, &vec![7; len]).and_then(|()| file.sync_data()).unwrap();
    raw.sync_names().unwrap();
    let disk = encrypted(&raw, "21");
    (raw, disk.clone(), disk.lock().unwrap())
}

/// If the directory cannot be synced after the rename, the next commit syncs it.
#[test]
fn a_write_to_the_copy_makes_its_name_durable() {
    let (raw, disk, _lock) = rotating(2);
    let file = disk.open(FIRST).unwrap();
    assert_eq!(disk.convert_step(), Ok(Some(2)));
    raw.fail_at(raw.operations() + 3, DiskFault::Error);
    disk.convert_step().unwrap();
    file.write_at(2, &[8]).and_then(|()| file.sync_data()).unwrap();
    assert_eq!(content(&*encrypted(&raw.power_cycle(UnsyncedWrites::Lose), "2"), FIRST), [7, 7, 8]);
}

/// After a failed rename, handles use the original again, and earlier writes to it are durable.
#[test]
fn a_failed_rename_returns_to_the_original() {
    let (raw, disk, _lock) = rotating(2);
    let file = disk.open(FIRST).unwrap();
    let durable = || {
        let restarted = raw.duplicate().power_cycle(UnsyncedWrites::Lose);
        content(&*encrypted(&restarted, "1"), FIRST)
    };
    file.write_at(2, &[8]).unwrap();
    assert_eq!(disk.convert_step(), Ok(Some(3)));
    raw.fail_at(raw.operations(), DiskFault::Error);
    disk.convert_step().unwrap();
    assert_eq!(durable(), [7, 7, 8]);
    file.write_at(3, &[9]).and_then(|()| file.sync_data()).unwrap();
    assert_eq!(durable(), [7, 7, 8, 9]);
}

/// Writes before, behind and beyond the copied part all reach the new file.
#[test]
fn a_large_file_changes_during_its_conversion() {
    let mut expected = vec![7; 3_000_000];
    let (raw, disk, _lock) = rotating(expected.len());
    let file = disk.open(FIRST).unwrap();
    for position in [2_500_000, 983_000, 2_000_000, 5_000_000, 3, 2_999_990, 17, 900] {
        disk.convert_step().unwrap();
        expected.extend(vec![0; (position + 100usize).saturating_sub(expected.len())]);
        expected[position..][..100].fill(9);
        file.write_at(position as u64, &[9; 100]).unwrap();
    }
    convert(&disk).unwrap();
    assert!(content(&*encrypted(&raw, "2"), FIRST) == expected);
}

/// Steps are small only while something else syncs, and a write between two of them is not lost.
#[test]
fn a_busy_disk_gets_small_steps() {
    let mut expected = vec![7; 2_000_000];
    let (raw, disk, _lock) = rotating(expected.len());
    let file = disk.open(FIRST).unwrap();
    for position in [70_000, 5, 61_440] {
        expected[position] = 9;
        file.write_at(position as u64, &[9]).and_then(|()| file.sync_data()).unwrap();
        assert_eq!(disk.convert_step(), Ok(Some(61_440)));
    }
    assert_eq!(disk.convert_step(), Ok(Some(13 * 61_440)));
    convert(&disk).unwrap();
    assert!(content(&*encrypted(&raw, "2"), FIRST) == expected);
}

/// Replacing, renaming or removing a file deletes its copy at once, and is never undone.
#[test]
fn a_changed_name_cancels_the_conversion() {
    type Change = fn(&dyn Disk) -> std::io::Result<()>;
    let changes: [(Change, &[(&str, u8)]); 4] = [
        (|disk| disk.remove(FIRST), &[(SECOND, 8)]),
        (|disk| disk.rename(SECOND, FIRST), &[(FIRST, 8)]),
        (|disk| disk.rename(FIRST, SECOND), &[(SECOND, 7)]),
        (|disk| disk.create(FIRST)?.write_at(0, &[9]), &[(FIRST, 9), (SECOND, 8)]),
    ];
    for (change, expected) in changes {
        for is_external in [false, true] {
            let (raw, disk, _lock) = rotating(1);
            disk.create(SECOND).unwrap().write_at(0, &[8]).unwrap();
            assert_eq!(disk.convert_step(), Ok(Some(1)));
            change(&*if is_external { encrypted(&raw, "21") } else { disk.clone() }).unwrap();
            assert_eq!(raw.content(COPY).is_some(), is_external);
            convert(&disk).unwrap();
            assert_eq!(data_files(&raw).len(), expected.len());
            for (name, byte) in expected {
                assert_eq!(content(&*encrypted(&raw, "2"), name), [*byte]);
            }
        }
    }
}

/// Without space, with read errors, or if the disk loses a write, the original stays untouched.
#[test]
fn a_conversion_waits_for_a_healthy_disk() {
    let (raw, disk, _lock) = rotating(50_000);
    let (before, len) = (raw.content(FIRST), content(&raw, FIRST).len() as u64);
    let assert_fails = |cause: &str| {
        let error = convert(&disk).unwrap_err();
        assert!(error.detail.contains(cause) && error.detail.contains(FIRST), "{error}");
        assert!(data_files(&raw) == [FIRST] && raw.content(FIRST) == before);
        assert_eq!(disk.pending().old_key_bytes, len);
        assert!(disk.set_keys(keys("2")).is_err());
    };
    raw.fail_at(raw.operations() + 4, DiskFault::Lie);
    assert_fails("read back");
    raw.set_capacity(Some(raw.used() + 2 * len - 1));
    assert_fails("free space");
    raw.set_capacity(Some(raw.used() + 2 * len));
    raw.fail_reads(true);
    assert_fails("simulated error");
    raw.fail_reads(false);
    convert(&disk).unwrap();
    assert_eq!(disk.pending(), PendingConversion::default());
    assert_eq!(disk.set_keys(keys("3")).unwrap_err().code, ErrorCode::KeyUnavailable);
    disk.set_keys(keys("2")).unwrap();
}

/// A damaged sector neither blocks a rotation nor becomes valid, and can be repaired in pieces.
#[test]
fn damage_survives_a_rotation() {
    let (raw, disk, _lock) = rotating(1440);
    assert!(raw.flip(FIRST, stored_at(500) as u64, 1));
    convert(&disk).unwrap();
    assert_only_key(&raw, "2");
    let file = disk.open(FIRST).unwrap();
    assert_eq!(
        [0, 480, 960].map(|at| file.is_damaged(at + 8..at + 480).unwrap()),
        [false, true, false]
    );
    [720, 480].into_iter().for_each(|at| file.write_at(at, &[7; 240]).unwrap());
    assert_eq!(content(&*disk, FIRST), [7; 1440]);
}

/// On real files, the background thread converts and rotates while the log is written and read. The
/// active segment is converted first, and keeps its lock.
#[test]
fn keys_change_under_load() {
    let directory = tempfile::tempdir().unwrap();
    let raw = FsDisk::new(directory.path());
    let mut log = open_log(Arc::new(raw.clone()), OPTIONS).unwrap();
    (1..=20).for_each(|n| drop(log.writer.commit(&[command(n, 300)]).unwrap()));
    drop(log);
    let disk = encrypted(&raw, "1p");
    let mut log = open_log(disk.clone(), OPTIONS).unwrap();
    let mut active = log.entries[19].1;
    for names in ["1p", "21", "32"] {
        disk.set_keys(keys(names)).unwrap();
        disk.start_conversion();
        let name = segment_file(active.segment);
        assert_eq!(content(&raw, &name)[16..24], keys(names).current().0);
        assert!(raw.open(&name).unwrap().lock().is_err());
        wait_until("the conversion is complete", || {
            active = log.writer.commit(&[command(active.index + 1, 300)]).unwrap()[0];
            log.reader.entries(1..active.index + 1).unwrap().for_each(|entry| drop(entry.unwrap()));
            disk.pending() == PendingConversion::default()
        });
    }
    drop(log);
    let log = open_log(encrypted(&raw, "3"), OPTIONS).unwrap();
    check_recovered(&log, &entries(1..=active.index), &[], "with the last key");
}

//! A sector that is torn, lost or misdirected costs the same with and without a key.

use std::sync::Arc;

use kimberlite_log::{
    Disk, DiskFault, EncryptedDisk, FaultyDisk, LogEntry, LogOptions, MemberLog, Scrubber,
    UnsyncedWrites, segment_file,
};
use kimberlite_wire::ErrorCode;

use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, keys};
use crate::common::removing::RemovingLog;
use crate::common::{EntryContent, append, check_recovered, command, open_log, rounds};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 64 << 10, reserve_bytes: 0, ..LogOptions::DEFAULT };

also_encrypted!(
    stored_bytes_never_change,
    a_lost_range_loses_only_its_entries,
    misdirected_writes_never_alter_entries,
    misdirected_reads_never_alter_entries,
    a_misplaced_sector_is_found,
);

/// Appends, shutdown frames, seals and recovery write only into unused space.
#[test]
fn stored_bytes_never_change() {
    let (disk, name) = (Arc::new(FaultyDisk::new(1)), segment_file(1));
    let mut before = Vec::new();
    for n in 1..=40 {
        let mut log = open_log(disk.clone(), OPTIONS).unwrap();
        log.writer.commit(&[append(n, n as usize * 91)]).unwrap();
        if n % 3 == 0 {
            log.writer.close().unwrap();
        }
        let after = disk.content(&name).unwrap();
        assert!(before.iter().zip(&after).all(|(old, new)| *old == 0 || old == new), "entry {n}");
        before = after;
    }
    assert!(disk.content(&segment_file(2)).is_some());
}

/// Wherever 8 KiB of an ordinary or packed segment are lost, the other entries stay readable.
#[test]
fn a_lost_range_loses_only_its_entries() {
    for is_packed in [false, true] {
        let (disk, name, model) = (FaultyDisk::new(1), segment_file(1), Arc::default());
        let log = RemovingLog::open(disk.clone(), OPTIONS, &model);
        (0..12).for_each(|n| log.append(n..n + 1, 5_300));
        if is_packed {
            log.remove(0..1, false);
            log.compact().unwrap();
        }
        let (intact, entries) = (disk.content(&name).unwrap(), log.read().unwrap());
        for (start, filler) in (0..intact.len() - 8192).step_by(8192).zip([0, 9].repeat(9)) {
            let (disk, mut bytes) = (disk.duplicate(), intact.clone());
            bytes[start..start + 8192].fill(filler);
            disk.set_content(&name, &bytes);
            let reader = RemovingLog::open(disk, OPTIONS, &model).reader;
            let is_lost = |entry: &&LogEntry| {
                let read = reader.entries(entry.index..entry.index + 1).unwrap().next().unwrap();
                read.inspect(|(read, _)| assert!(read == *entry)).is_err()
            };
            let lost = entries.iter().filter(is_lost).count();
            assert!(lost <= 3, "{lost} entries are lost at byte {start}, packed: {is_packed}");
        }
    }
}

/// After a commit that went elsewhere, the log has a prefix of its entries or reports CORRUPTION.
#[test]
fn misdirected_writes_never_alter_entries() {
    let mut reported = 0;
    for seed in rounds(60, 600) {
        let (disk, drafts) =
            (FaultyDisk::new(seed), Vec::from_iter((1..=9).map(|n| command(n, 400))));
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS).unwrap();
        for (draft, n) in drafts.iter().zip(0..) {
            if n == seed % 9 {
                disk.misdirect_next_write();
            }
            log.writer.commit(std::slice::from_ref(draft)).unwrap();
        }
        let written = Vec::from_iter(drafts.iter().map(EntryContent::from));
        match open_log(Arc::new(disk.restart()), OPTIONS) {
            // The last write can destroy the group before it together with the proof.
            Ok(log) => check_recovered(&log, &written[..6], &written[6..], &format!("seed {seed}")),
            Err(error) => {
                assert_eq!(error.code, ErrorCode::Corruption, "seed {seed}");
                reported += 1;
            }
        }
    }
    assert!(reported > 0);
}

/// A read from the wrong position fails or finds the right entry.
#[test]
fn misdirected_reads_never_alter_entries() {
    let disk = FaultyDisk::new(1);
    let mut log = open_log(Arc::new(disk.clone()), OPTIONS).unwrap();
    (1..=20).for_each(|n| drop(log.writer.commit(&[command(n, 400)]).unwrap()));
    disk.misdirect_reads(2);
    let read = (1..=20).filter(|&n| {
        let entry = log.reader.entries(n..n + 1).unwrap().next().unwrap();
        entry.inspect(|(entry, _)| assert!(*entry.draft == command(n, 400))).is_ok()
    });
    assert!((1..20).contains(&read.count()));
}

/// The scrub reports an intact sector in the place of another.
#[test]
fn a_misplaced_sector_is_found() {
    for seed in rounds(20, 200) {
        let disk = FaultyDisk::new(seed);
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS).unwrap();
        (1..=20).for_each(|n| drop(log.writer.commit(&[command(n, 400)]).unwrap()));
        let intact = disk.content(&segment_file(1));
        let (name, _) = disk.misplace_block().unwrap();
        assert!(disk.content(&name) != intact);
        let is_reported = !Scrubber::from(&log.reader).check(1).unwrap().is_empty();
        // An encryption header is restored from its copy.
        assert!(is_reported || disk.content(&name) == intact, "seed {seed}");
    }
}

/// A converted segment has frames that share sectors. The power fails at each operation while a
/// member appends after them, or truncates between them.
#[test] // slow
fn converted_frames_survive_torn_sectors() {
    let entry = |index| LogEntry { term: 2, index, segment: 1, draft: Arc::new(append(index, 9)) };
    let encrypted = |disk: &FaultyDisk| EncryptedDisk::new(Arc::new(disk.clone()), keys("1p"));
    let open = |disk: &FaultyDisk| {
        let disk = Arc::new(encrypted(disk)?);
        MemberLog::open(disk, OPTIONS, &mut Counting::default(), Arc::<Counting>::default())
    };
    for seed in rounds(12, 100) {
        let (disk, kept) = (FaultyDisk::new(seed).with_torn_sectors(), 2 + seed % 3);
        let alone = open_log(Arc::new(disk.clone()), OPTIONS).unwrap().writer;
        MemberLog::adopt(alone).unwrap().append(&[1, 2, 3, 4].map(entry)).unwrap();
        let converting = encrypted(&disk).unwrap();
        let _lock = converting.lock().unwrap();
        while converting.convert_step().unwrap().is_some() {}
        for operation in disk.operations().. {
            let disk = disk.duplicate();
            disk.fail_at(operation, DiskFault::Crash);
            let _ = open(&disk).and_then(|(mut log, _)| {
                log.cut_after(kept)?;
                log.append(&[entry(kept + 1)])
            });
            if !disk.crashed() {
                break;
            }
            for _ in 0..2 {
                let about = format!("seed {seed}, operation {operation}");
                let (log, _) = open(&disk.power_cycle(UnsyncedWrites::Random)).expect(&about);
                assert!(log.last_index() >= kept, "{about}");
            }
        }
    }
}

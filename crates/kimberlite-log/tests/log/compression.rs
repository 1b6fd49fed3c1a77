//! Compression shrinks cold segments, and changes nothing that a reader, an erasure or a repair sees.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kimberlite_log::{
    DiskFault, FaultyDisk, FsDisk, JobKind, JobStatus, LogOptions, ReadOnlyLog, UnsyncedWrites,
    segment_file,
};
use kimberlite_testbed::{test_size, wait_until};
use kimberlite_wire::ErrorCode;

use crate::common::encrypted::{also_encrypted, content, on_disk};
use crate::common::removing::{RemovingLog, SMALL};
use crate::compaction_repair::repair;

also_encrypted!(
    every_operation_may_crash,
    every_operation_may_fail,
    erasures_overtake_compression,
    damage_is_found_and_repaired,
);

const LARGE: LogOptions = LogOptions { segment_bytes: 256 << 10, ..SMALL };

/// Whether each complete segment has the header of a compressed one.
fn compressed(log: &RemovingLog) -> Vec<bool> {
    let files = (1..=log.reader.index().indexed_segments()).map(segment_file);
    files.map(|name| content(&*log.disk, &name)[8..16] == *b"\x02\0\x01\0PACK").collect()
}

fn is_all_compressed(log: &RemovingLog) -> bool {
    let segments = compressed(log);
    segments.len() > 1 && segments.iter().all(|is_compressed| *is_compressed)
}

/// Runs `check` after each compression in which one operation has this fault. The first segments
/// are compacted, and the others are not packed yet.
fn with_each_fault(fault: DiskFault, check: impl Fn(FaultyDisk, RemovingLog)) {
    let disk = FaultyDisk::new(1);
    let log = RemovingLog::example(disk.clone());
    log.compact().unwrap();
    (36..39).for_each(|offset| log.append(offset..offset + 1, 3000));
    for number in 0.. {
        let disk = disk.duplicate();
        let log = RemovingLog::open(disk.clone(), SMALL, &log.model);
        let operation = disk.operations() + number;
        disk.fail_at(operation, fault);
        let result = log.compress();
        println!("{fault:?} at operation {number}: {result:?}");
        if disk.operations() <= operation {
            return assert!(number > 40 && result.is_ok() && is_all_compressed(&log));
        }
        check(disk, log);
    }
}

/// Every entry is intact, no removal is pending again, and the work can be finished.
fn check_after_power_failure(disk: FaultyDisk, log: RemovingLog) {
    let log = RemovingLog::open(disk.power_cycle(UnsyncedWrites::Random), SMALL, &log.model);
    log.assert_clean();
    log.compress().unwrap();
    assert!(is_all_compressed(&log));
    log.assert_clean();
}

/// A crash at any operation loses nothing.
#[test] // slow
fn every_operation_may_crash() {
    with_each_fault(DiskFault::Crash, check_after_power_failure);
}

/// After an I/O error, a full disk or a lost write at any operation, every entry stays readable.
#[test] // slow
fn every_operation_may_fail() {
    for fault in [DiskFault::Error, DiskFault::Full] {
        with_each_fault(fault, |disk, log| {
            log.check_readable().unwrap();
            log.compress().unwrap();
            assert!(is_all_compressed(&log));
            check_after_power_failure(disk, log);
        });
    }
}

/// Reads of any range return the original entries, whatever mix of small, large, incompressible and
/// expired blocks determines the chunks.
#[test]
fn every_range_reads_as_before() {
    let disk = FaultyDisk::new(1);
    let log = RemovingLog::open(
        disk.clone(),
        LogOptions { segment_bytes: 1 << 20, ..SMALL },
        &Arc::default(),
    );
    let sizes = [20; 500].into_iter().chain([1200; 60]).chain([60_000]).chain([20; 300]);
    (0..).zip(sizes).for_each(|(offset, bytes)| log.append(offset..offset + 1, bytes));
    let mut state = 1u64;
    let mut random = || {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        state >> 33
    };
    let command = Vec::from_iter((0..150_000).map(|_| random() as u8));
    let kind = kimberlite_log::EntryKind::Command;
    log.commit(vec![kimberlite_log::EntryDraft {
        command,
        ..kimberlite_log::EntryDraft::of_kind(kind)
    }]);
    log.remove(0..250, true);
    log.compact().unwrap();
    let (_, last) = log.reader.entries(863..864).unwrap().next().unwrap().unwrap();
    let read = |at: u64, len: u64| {
        let mut bytes = vec![0; len.min(last.position - at) as usize];
        log.reader.read_at(1, at, &mut bytes).map(|()| bytes).unwrap()
    };
    let (original, size) = (read(0, u64::MAX), disk.content(&segment_file(1)).unwrap().len());
    log.compress().unwrap();
    let shrunk = disk.content(&segment_file(1)).unwrap().len();
    assert!(shrunk - 150_000 < (size - 150_000) / 3, "{size} bytes became {shrunk}");
    assert_eq!(read(0, u64::MAX), original);
    for len in [1, 300, 4096, 40_000, 200_000].repeat(40) {
        let at = random() % last.position;
        let bytes = read(at, len);
        assert!(bytes == original[at as usize..][..bytes.len()], "{len} bytes at {at}");
    }
    log.assert_clean();
}

/// An erasure after any step of a compression leaves no copy of its events, not even an unfinished
/// one, and compressed segments stay compressed.
#[test]
fn erasures_overtake_compression() {
    for steps in 1..test_size(6, 12) {
        let log = RemovingLog::open(FaultyDisk::new(1), LARGE, &Arc::default());
        (0..60).for_each(|offset| log.append(offset..offset + 1, 10_000));
        let mut left = steps;
        let mut progress = |_, _| {
            left -= 1;
            left > 0
        };
        log.compactor.compress(u64::MAX, &|_| Ok(()), &mut progress).unwrap();
        let before = compressed(&log);
        [1, 27].into_iter().for_each(|offset| log.remove(offset..offset + 1, false));
        log.compact().unwrap();
        log.assert_clean();
        assert!(before.iter().zip(compressed(&log)).all(|(before, now)| now >= *before));
        log.compress().unwrap();
        log.assert_clean();

        let log = RemovingLog::open(reopened(&log), LARGE, &log.model);
        assert!(log.is_compacted());
        log.remove(2..3, false);
        log.compact().unwrap();
        assert!(compressed(&log)[0], "compression is off, but the segment must not expand");
        log.assert_clean();
    }
}

/// A copy of the log's files, as they are stored.
fn reopened(log: &RemovingLog) -> FaultyDisk {
    let copy = FaultyDisk::new(2);
    let target = crate::common::encrypted::as_configured(Arc::new(copy.clone()));
    for name in log.disk.list().unwrap().iter().filter(|name| *name != ".headers") {
        target.create(name).unwrap().write_at(0, &content(&*log.disk, name)).unwrap();
    }
    copy
}

/// A flipped bit or a truncation anywhere is reported, even if the chunk is cached, and never read
/// as data. After the repair, the segment is compressed again.
#[test]
fn damage_is_found_and_repaired() {
    let (disk, name) = (FaultyDisk::new(1), segment_file(1));
    let intact = RemovingLog::example(disk.clone());
    intact.compact().and_then(|()| intact.compress()).unwrap();
    let (stored, copies) = (disk.content(&name).unwrap(), intact.read().unwrap());
    for at in (on_disk(0) as usize..stored.len()).step_by(test_size(53, 1)) {
        for truncates in [false, true] {
            println!("byte {at}, truncated: {truncates}");
            let disk = disk.duplicate();
            let log = RemovingLog::open(disk.clone(), SMALL, &intact.model);
            log.check_readable().unwrap();
            disk.flip(&name, at as u64, 4);
            if truncates {
                disk.set_content(&name, &stored[..at]);
            }
            assert!(log.check_readable().err().is_none_or(|e| e.code == ErrorCode::Corruption));
            let log = RemovingLog::open(disk.restart(), SMALL, &intact.model);
            assert!(repair(&log, &copies).unwrap());
            log.compact().and_then(|()| log.compress()).unwrap();
            assert!(is_all_compressed(&log));
            log.assert_clean();
        }
    }
}

/// A damaged segment is left as it is, and does not keep the others from being compressed.
#[test]
fn damaged_segments_are_skipped() {
    let disk = FaultyDisk::new(1);
    let log = RemovingLog::example(disk.clone());
    disk.flip(&segment_file(1), 500, 1);
    log.compress().unwrap();
    assert_eq!(compressed(&log)[..2], [false, true]);
    assert_eq!(log.reader.damage().len(), 1);
}

/// The background job compresses each segment once it is cold, and reports its failures.
#[test]
fn only_cold_segments_are_compressed() {
    let disk = FaultyDisk::new(1);
    let (log, cold_before) = (RemovingLog::example(disk.clone()), Arc::new(AtomicU64::new(0)));
    let (scheduler, mut now) = (log.reader.scheduler(), Instant::now());
    let driver = scheduler.driver(Duration::from_secs(1), Duration::from_secs(1));
    let clock = cold_before.clone();
    log.compactor
        .compress_in_background(Duration::ZERO, Box::new(move || clock.load(Ordering::SeqCst)))
        .unwrap();
    let mut run_until = |time_ns| {
        cold_before.store(time_ns, Ordering::SeqCst);
        for _ in 0..20 {
            now += Duration::from_secs(60);
            if let Ok(mut turn) = driver.next(now) {
                turn.run();
                turn.finish(now);
            }
        }
        let status = scheduler.status().into_iter().find(|job| job.kind == JobKind::Compression);
        let JobStatus { failure, pending_bytes, .. } = status.unwrap();
        assert_eq!(pending_bytes > 0, failure.is_some());
        (compressed(&log)[..2].to_vec(), failure.map(|error| error.code))
    };
    let first = log.read().unwrap().into_iter().rfind(|entry| entry.segment == 1).unwrap();
    assert_eq!(run_until(first.draft.timestamp_ns), (vec![false, false], None));
    disk.set_capacity(Some(disk.used() + 100));
    assert_eq!(
        run_until(first.draft.timestamp_ns + 1),
        (vec![false, false], Some(ErrorCode::Storage))
    );
    disk.set_capacity(None);
    assert_eq!(run_until(first.draft.timestamp_ns + 1), (vec![true, false], None));
    assert_eq!(run_until(u64::MAX), (vec![true, true], None));
}

/// Wine cannot, nor can some file systems on Windows.
fn can_replace_open_files() -> bool {
    let directory = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| directory.path().join(name));
    let _open = std::fs::File::create(&old).unwrap();
    std::fs::write(&new, "").unwrap();
    std::fs::rename(new, old).is_ok()
}

/// On real files, a thread compresses segments as they are completed, while they are read.
#[test]
fn segments_are_compressed_while_the_log_is_used() {
    let directory = tempfile::tempdir().unwrap();
    let log = RemovingLog::open(FsDisk::new(directory.path()), SMALL, &Arc::default());
    assert!(log.compactor.is_compression_enabled());
    log.compactor.compress_in_background(Duration::ZERO, Box::new(|| u64::MAX)).unwrap();
    (0..20).for_each(|offset| log.append(offset..offset + 1, 3000));
    let open = || ReadOnlyLog::open(Arc::new(FsDisk::new(directory.path()))).unwrap();
    let early = can_replace_open_files().then(open);
    wait_until("compression", || {
        log.check_readable().unwrap();
        compressed(&log) == [true; 19]
    });
    let read_only = early.unwrap_or_else(open);
    let entries = read_only.reader.entries(1..21).unwrap().map(|entry| entry.unwrap().0);
    assert_eq!(Vec::from_iter(entries), log.read().unwrap());
    log.compactor.set_compression_enabled(false).unwrap();
    assert!(!log.disk.list().unwrap().contains(&".compress".into()));
}

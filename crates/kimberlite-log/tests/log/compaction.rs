//! Compaction deletes exactly the removed events, whatever fails meanwhile.

use std::sync::Arc;

use kimberlite_log::{
    AttributeFilter, CompactionStep, Disk, DiskFault, EntryDraft, EntryKind, FaultyDisk, FsDisk,
    LogOptions, MemoryDisk, ReadOnlyLog, Removals, RestoredLog, UnsyncedWrites, open_database,
    segment_file,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::bare;
use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, as_configured, content};
use crate::common::removing::{Model, RemovingLog, SMALL, STREAM, marker};

also_encrypted!(
    every_operation_may_crash,
    every_operation_may_fail,
    a_full_disk_only_delays_compaction,
    real_files_are_replaced_while_they_are_read,
    a_start_after_an_expiry_uses_its_checkpoint,
    a_checkpoint_of_another_history_is_rejected,
);

/// A log whose only checkpoint is in its active segment, after a group of `group` entries.
fn expired_log(disk: &FaultyDisk, group: usize) -> RemovingLog {
    let options = LogOptions { segment_bytes: 32 << 10, ..SMALL };
    let log = RemovingLog::open(disk.clone(), options, &Arc::default());
    (0..7).for_each(|offset| log.append(offset..offset + 1, 10_000));
    log.remove(0..2, true);
    log.commit(vec![bare(EntryKind::Time, 0); group]);
    let segments = log.reader.index().indexed_segments();
    log.compact().unwrap();
    assert_eq!(log.reader.index().indexed_segments(), segments, "the segment stays active");
    log
}

/// Returns the numbers of replayed entries and rejected checkpoints, and whether the log ends cleanly.
fn start(disk: FaultyDisk) -> (u64, u64, bool) {
    let (disk, mut machine) = (as_configured(Arc::new(disk)), Counting::default());
    let options = LogOptions { segment_bytes: 32 << 10, ..SMALL };
    let opened = open_database(disk, options, &mut machine, Arc::<Counting>::default());
    let (writer, reader) = opened.unwrap();
    (machine.applied, reader.index().rejected_checkpoints(), writer.ends_cleanly())
}

/// The checkpoint of an expiry has no shutdown frame before it, and is not taken for a shutdown.
#[test]
fn a_start_after_an_expiry_uses_its_checkpoint() {
    for group in [1, 3, 120] {
        let disk = FaultyDisk::new(1);
        let log = expired_log(&disk, group);
        let crashed = || disk.duplicate().power_cycle(UnsyncedWrites::Lose);
        assert_eq!(start(crashed()), (0, 0, false));
        log.writer.lock().unwrap().mark_clean_shutdown().unwrap();
        assert_eq!(start(crashed()), (0, 0, true));
        (7..20).for_each(|offset| {
            log.append(offset..offset + 1, 3_000);
            let (replayed, rejected, _) = start(crashed());
            assert!(replayed <= offset - 6 && rejected == 0, "{replayed}, {rejected}");
        });
    }
}

/// A damaged checkpoint counts only if it is newer than the one that is used.
#[test]
fn an_unneeded_checkpoint_is_not_counted() {
    let disk = FaultyDisk::new(1);
    drop(expired_log(&disk, 1));
    for (index, rejected) in [(1, 0), (1000, 1)] {
        disk.create(&format!("state-{index:020}")).unwrap();
        assert_eq!(start(disk.duplicate().restart()), (0, rejected, false));
    }
}

/// Two copies of a log continue with different entries, and one gets the other's checkpoint.
#[test]
fn a_checkpoint_of_another_history_is_rejected() {
    let ours = FaultyDisk::new(1);
    let log = expired_log(&ours, 1);
    let (theirs, model) = (ours.duplicate(), Arc::<Model>::default());
    model.entries.lock().unwrap().clone_from(&log.model.entries.lock().unwrap());
    model.removals.lock().unwrap().clone_from(&log.model.removals.lock().unwrap());
    let options = LogOptions { segment_bytes: 32 << 10, ..SMALL };
    let other = RemovingLog::open(theirs.restart(), options, &model);
    for (log, offset) in [(&log, 7), (&other, 8)] {
        log.append(offset..offset + 1, 100);
        log.remove(2..3, true);
        log.compact().unwrap();
    }
    let name = other.disk.list().unwrap().into_iter().find(|it| it.starts_with("state-")).unwrap();
    let (checkpoint, file) = (content(&*other.disk, &name), log.disk.create(&name).unwrap());
    file.write_at(0, &checkpoint).unwrap();
    assert_eq!(start(ours.restart()), (log.model.last_position(), 1, false));
}

/// Compacts while another thread reads the whole log. Reads may fail only with the disk.
fn compact_while_reading(log: &RemovingLog, is_off: impl Fn() -> bool) -> Result<(), Error> {
    std::thread::scope(|scope| {
        let compacting = scope.spawn(|| log.compact());
        while !compacting.is_finished() {
            let read = log.check_readable();
            assert!(read.is_ok() || is_off(), "{read:?}");
            std::thread::yield_now();
        }
        compacting.join().unwrap()
    })
}

/// Runs `check` on the result of each compaction in which one operation has this fault.
fn with_each_fault(fault: DiskFault, check: impl Fn(FaultyDisk, RemovingLog)) {
    for number in 0.. {
        let disk = FaultyDisk::new(number);
        let (log, operation) = (RemovingLog::example(disk.clone()), disk.operations() + number);
        disk.fail_at(operation, fault);
        let result = compact_while_reading(&log, || disk.crashed());
        println!("{fault:?} at operation {number}: {result:?}");
        if disk.operations() <= operation {
            return assert!(number > 60 && result.is_ok());
        }
        check(disk, log);
    }
}

/// A compaction that was reported complete stays complete, and any other can be finished.
fn check_after_power_failure(disk: FaultyDisk, log: RemovingLog) {
    let reopened = RemovingLog::open(disk.power_cycle(UnsyncedWrites::Random), SMALL, &log.model);
    assert!(reopened.is_compacted() || !log.is_compacted());
    reopened.compact().unwrap();
    reopened.assert_clean();
}

/// A crash at any operation loses no retained event.
#[test] // slow
fn every_operation_may_crash() {
    with_each_fault(DiskFault::Crash, check_after_power_failure);
}

/// After an I/O error or ENOSPC at any operation, the next attempt succeeds without a restart,
/// unless the writer itself has failed.
#[test] // slow
fn every_operation_may_fail() {
    for fault in [DiskFault::Error, DiskFault::Full] {
        with_each_fault(fault, |disk, log| {
            if log.writer.lock().unwrap().failure().is_none() {
                assert!(log.is_compacted() || log.compactor.status().obstacle.is_some());
                log.compact().unwrap();
                assert_eq!(log.compactor.status().obstacle, None);
                log.append(36..38, 20);
            }
            check_after_power_failure(disk, log);
        });
    }
}

/// With too little space, compaction reports why, leaves no copy behind, and finishes later.
#[test]
fn a_full_disk_only_delays_compaction() {
    for free in (0..).step_by(1500) {
        let disk = FaultyDisk::new(free);
        let log = RemovingLog::example(disk.clone());
        disk.set_capacity(Some(disk.used() + free));
        let Err(error) = log.compact() else { return assert!(free > 4096) };
        assert!(error.code == ErrorCode::Storage && !log.is_compacted(), "{error}");
        assert!(!disk.list().unwrap().iter().any(|name| name.ends_with(".unfinished")));
        disk.set_capacity(None);
        log.compact().unwrap();
        log.assert_clean();
    }
}

const RESERVING: LogOptions =
    LogOptions { segment_bytes: 48 << 10, reserve_bytes: 24 << 10, ..SMALL };

/// A full disk. The first segment keeps more than the reserve holds, and the others very little.
fn full_log(seed: u64) -> (FaultyDisk, RemovingLog) {
    let disk = FaultyDisk::new(seed);
    let log = RemovingLog::open(disk.clone(), RESERVING, &Arc::default());
    (0..11).for_each(|offset| log.append(offset..offset + 1, 11_000));
    log.remove(3..11, false);
    disk.set_capacity(Some(disk.used()));
    (disk, log)
}

/// One pass frees the space for the segments that did not fit at first, despite waiting appends.
#[test]
fn a_full_disk_is_compacted_in_the_reserve() {
    let (_disk, log) = full_log(1);
    let result = log.compactor.run(&|position| {
        let mut writer = log.writer.lock().unwrap();
        let is_lent = log.reader.index().indexed_segments() == 3;
        writer.roll(position)?;
        let timestamp_ns = writer.last_timestamp_ns();
        let entry = EntryDraft { timestamp_ns, ..bare(EntryKind::Time, 0) };
        assert!(!is_lent || writer.commit(&[entry]).unwrap_err().detail.contains("compaction"));
        Ok(())
    });
    result.unwrap();
    log.append(11..12, 11_000);
    log.assert_clean();
}

/// After a crash at any operation, the disk is still freed without outside help.
#[test] // slow
fn a_full_disk_is_compacted_after_any_crash() {
    for number in 0.. {
        let (disk, log) = full_log(number);
        disk.fail_at(disk.operations() + number, DiskFault::Crash);
        let result = log.compact();
        if !disk.crashed() {
            return assert!(number > 40 && result.is_ok(), "{result:?}");
        }
        let log =
            RemovingLog::open(disk.power_cycle(UnsyncedWrites::Random), RESERVING, &log.model);
        log.compact().unwrap_or_else(|error| panic!("operation {number}: {error}"));
        log.assert_clean();
    }
}

/// Open cursors, readers, the writer and the background thread work together on real files.
#[test]
fn real_files_are_replaced_while_they_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let log = RemovingLog::example(FsDisk::new(folder.path()));
    assert_eq!(log.markers(), Vec::from_iter((0..36).chain(100..102)));
    let mut cursor = log.reader.entries(1..2).unwrap();
    compact_while_reading(&log, || false).unwrap();
    assert!(cursor.next().unwrap().unwrap().0.is_compacted());
    log.assert_clean();

    (36..60).for_each(|offset| log.append(offset..offset + 1, 3000));
    log.remove(6..7, false);
    log.remove(40..50, false);
    assert!(!log.compactor.has_work());
    log.compactor.request(u64::MAX);
    let writer = log.writer.clone();
    log.compactor.run_in_background(move |position| writer.lock().unwrap().roll(position));
    (60..70).for_each(|offset| log.append(offset..offset + 1, 20));
    kimberlite_testbed::wait_until("compaction", || log.is_compacted());
    log.compactor.stop();
    let model = log.model.clone();
    drop((log, cursor));
    let log = RemovingLog::open(FsDisk::new(folder.path()), SMALL, &model);
    log.check_readable().unwrap();
    assert!(log.is_compacted());
    let read_only = ReadOnlyLog::open(log.disk.clone()).unwrap();
    let entries = read_only.reader.entries(1..read_only.last_index + 1).unwrap();
    assert_eq!(entries.filter(|entry| entry.as_ref().unwrap().0.is_compacted()).count(), 17);
}

/// A log in memory has no footers, and is searched instead.
#[test]
fn memory_is_compacted() {
    let log = RemovingLog::example(MemoryDisk::new());
    log.compact().unwrap();
    log.remove(6..7, false);
    log.compact().unwrap();
    log.assert_clean();
}

/// A merged run loses the erased subject, and unaffected segments are not rewritten.
#[test]
fn runs_forget_erased_subjects() {
    let disk = FaultyDisk::new(1);
    let log = RemovingLog::open(disk.clone(), SMALL, &Arc::default());
    (0..20).for_each(|n| log.append(2 * n..2 * n + 2, 1500));
    let found = |offset| {
        let filter = AttributeFilter::new(&[""; 0], &[marker(offset)]);
        let found = log.reader.index().candidates(STREAM, &filter, 0..32, false).unwrap().unwrap();
        (found.blocks.len(), found.rest.start)
    };
    let unaffected = disk.content(&segment_file(2));
    assert_eq!([4, 5].map(found), [(1, 32); 2]);
    log.remove(4..5, false);
    log.compact().unwrap();
    assert_eq!([4, 5].map(found), [(0, 32), (1, 32)]);
    assert_eq!(disk.content(&segment_file(2)), unaffected);
    log.assert_clean();
}

/// A footer that reuses digests equals one that is rebuilt from the compacted segment, in which
/// only the second of two digested parts has changed.
#[test]
fn reused_digests_match_a_rebuilt_footer() {
    let (disk, options) = (FaultyDisk::new(1), LogOptions { segment_bytes: 8 << 20, ..SMALL });
    let log = RemovingLog::open(disk.clone(), options, &Arc::default());
    (0..200).for_each(|offset| log.append(offset..offset + 1, 60_000));
    log.remove(199..200, false);
    log.compact().unwrap();
    let (_, erased) = log.reader.entries(200..201).unwrap().next().unwrap().unwrap();
    assert!(erased.position > (4 << 20) + 60_000, "{erased:?}");
    let (disk, footer) = (disk.restart(), &format!("footer-0-{:020}", erased.segment));
    let reused = disk.content(footer);
    disk.remove(footer).unwrap();
    let log = RemovingLog::open(disk.clone(), options, &log.model);
    let filter = AttributeFilter::new(&[""; 0], &[marker(198)]);
    log.reader.index().candidates(STREAM, &filter, 198..200, false).unwrap();
    assert_eq!(disk.content(footer), reused);
}

/// An interrupted pass resumes by itself after a restart, without repeating finished segments.
#[test]
fn passes_resume() {
    let disk = FaultyDisk::new(1);
    let log = RemovingLog::example(disk.clone());
    log.compactor.request(u64::MAX);
    while log.compactor.status().done_bytes == 0 {
        if let CompactionStep::Roll(position) = log.compactor.step().unwrap() {
            log.writer.lock().unwrap().roll(position).unwrap();
        }
    }
    let before = log.compactor.status();
    let log = RemovingLog::open(disk.restart(), SMALL, &log.model);
    log.compactor.step().unwrap();
    assert_eq!(log.compactor.status().total_bytes, before.total_bytes - before.done_bytes);
    while log.compactor.step().unwrap() != CompactionStep::Idle {}
    log.assert_clean();
}

/// Expired single appends of 100 bytes keep under 3 % of their space, also in a restored log. A
/// segment that was completed early returns its unused space.
#[test]
fn expired_segments_shrink() {
    let disk = FaultyDisk::new(1);
    let options = LogOptions { segment_bytes: 512 << 10, ..SMALL };
    let log = RemovingLog::open(disk.clone(), options, &Arc::default());
    (0..1400).for_each(|offset| log.append(offset..offset + 1, 100));
    log.remove(0..1400, true);
    log.compact().unwrap();
    log.remove(0..0, false);
    log.compact().unwrap();
    log.assert_clean();
    let copy = MemoryDisk::new();
    let mut restored = RestoredLog::create(Arc::new(copy.clone()), None).unwrap();
    restored.append(&log.read().unwrap()).unwrap();
    restored.finish().unwrap();
    for (disk, segment) in [(&disk as &dyn Disk, 1), (&disk, 3), (&copy, 1)] {
        let percent = content(disk, &segment_file(segment)).len() as f64 / 5242.88;
        println!("segment {segment} keeps {percent:.2} %");
        assert!(percent < 3.0);
    }
    assert_eq!(RemovingLog::open(copy, options, &log.model).read(), log.read());
}

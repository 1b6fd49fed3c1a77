//! Damage in packed segments is repaired like any other, and repairs restore no removed event.

use std::sync::Arc;

use kimberlite_log::{
    Disk, DiskFault, FaultyDisk, LogEntry, LogRepair, ReadOnlyLog, Removals, SalvageOptions,
    Scrubber, UnsyncedWrites, salvage, segment_file,
};
use kimberlite_testbed::test_size;
use kimberlite_wire::{Error, ErrorCode};

use crate::common::encrypted::{also_encrypted, as_configured, on_disk};
use crate::common::removing::{RemovingLog, SMALL, marker};

fn compacted() -> (FaultyDisk, RemovingLog) {
    let disk = FaultyDisk::new(1);
    let log = RemovingLog::example(disk.clone());
    log.compact().unwrap();
    (disk, log)
}

fn originals(log: &RemovingLog) -> Vec<LogEntry> {
    log.model.entries.lock().unwrap().clone()
}

/// Repairs the first segment; returns whether it was damaged.
pub fn repair(log: &RemovingLog, copies: &[LogEntry]) -> Result<bool, Error> {
    let locate = |stream_id, offset| {
        let page = log.reader.index().page_of(stream_id, offset, None)?;
        Ok(page.and_then(|page| page.blocks().iter().find(|b| b.first_offset == offset).copied()))
    };
    let scrubber = Scrubber::from(&log.reader);
    let ranges = scrubber.check(1)?;
    let was_damaged = !ranges.is_empty();
    for range in ranges {
        assert_eq!(range.with_removals(log.compactor.clone()).repair(copies, &locate)?, None);
    }
    assert!(scrubber.check(1)?.is_empty());
    Ok(was_damaged)
}

/// The scrub finds a flipped byte or a truncation anywhere in a packed file. A repair from an
/// uncompacted copy writes no removed event, and the segment is then packed again.
#[test]
fn packed_segments_are_repaired() {
    let ((disk, intact), name) = (compacted(), segment_file(1));
    let (packed, markers) = (disk.content(&name).unwrap(), intact.markers());
    let (start, step) = (on_disk(0) as usize, test_size(47, 1));
    for (at, cuts) in (start..packed.len()).step_by(step).flat_map(|at| [(at, true), (at, false)]) {
        println!("byte {at}, truncated: {cuts}");
        let disk = disk.duplicate();
        disk.flip(&name, at as u64, 4);
        if cuts {
            disk.set_content(&name, &packed[..at]);
        }
        let log = RemovingLog::open(disk.clone(), SMALL, &intact.model);
        assert!(log.check_readable().err().is_none_or(|e| e.code == ErrorCode::Corruption));
        assert!(repair(&log, &originals(&log)).unwrap());
        assert_eq!(log.markers(), markers);
        assert!(log.compactor.has_work());
        log.compact().unwrap();
        log.assert_clean();
        assert_eq!(disk.content(&name).unwrap().len(), packed.len());
    }
}

/// Losing either header or table loses no event, nor does a crash while the file is unpacked.
#[test]
fn redundant_parts_may_be_lost() {
    let ((disk, intact), name) = (compacted(), segment_file(1));
    let len = disk.content(&name).unwrap().len() as u64;
    for operation in 0..12 {
        let disk = disk.duplicate();
        disk.flip(&name, [5, 66, len - 70, len - 1][operation as usize % 4], 1);
        let log = RemovingLog::open(disk.clone(), SMALL, &intact.model);
        log.check_readable().unwrap();
        disk.fail_at(disk.operations() + operation, DiskFault::Crash);
        assert_eq!(repair(&log, &[]).is_err(), disk.crashed());
        let log = RemovingLog::open(disk.power_cycle(UnsyncedWrites::Random), SMALL, &log.model);
        repair(&log, &[]).unwrap();
        log.compact().unwrap();
        log.assert_clean();
    }
}

/// A damaged segment stays pending without delaying the others. A compacted copy repairs it only
/// once its removals are known here.
#[test]
fn damage_blocks_only_its_segment() {
    let (disk, copies) = (FaultyDisk::new(1), compacted().1.read().unwrap());
    let log = RemovingLog::example(disk.clone());
    disk.flip(&segment_file(1), on_disk(500), 1);
    assert_eq!(log.compact().unwrap_err().code, ErrorCode::Corruption);
    assert_eq!([4, 20].map(|offset| log.markers().contains(&offset)), [true, false]);
    let removals = std::mem::take(&mut *log.model.removals.lock().unwrap());
    assert!(repair(&log, &copies).unwrap_err().detail.contains("not applied here"));
    *log.model.removals.lock().unwrap() = removals;
    repair(&log, &copies).unwrap();
    log.compact().unwrap();
    log.assert_clean();
}

/// A skipped segment delays the tenants with removed events there. It delays all of them unless
/// its readable entries prove that none is void, because a void entry could be anyone's.
#[test] // slow
fn damage_delays_other_tenants_only_if_entries_may_be_void() {
    for has_void_entry in [false, true] {
        let (disk, name) = (FaultyDisk::new(1), segment_file(1));
        let log = RemovingLog::open(disk.clone(), SMALL, &Arc::default());
        // With this entry, the segment's summary no longer rules out void ones.
        log.commit_blank();
        (0..3).for_each(|block| log.append(2 * block..2 * block + 2, 40));
        if has_void_entry {
            log.append_void();
        }
        (3..5).for_each(|block| log.append(2 * block..2 * block + 2, 40));
        log.remove(2..3, false);
        let position = log.model.last_position();
        log.writer.lock().unwrap().roll(position).unwrap();
        log.append(10..12, 40);
        let stored = disk.content(&name).unwrap();
        let find = |text: String| stored.windows(text.len()).position(|it| it == text.as_bytes());
        let [start, end] = [2, 8].map(marker).map(find);
        for at in (start.unwrap()..end.unwrap()).step_by(test_size(23, 1)) {
            let disk = disk.duplicate();
            disk.flip(&name, at as u64, 1);
            let log = RemovingLog::open(disk.clone(), SMALL, &log.model);
            assert_eq!(log.compact().unwrap_err().code, ErrorCode::Corruption, "byte {at}");
            for log in [&RemovingLog::open(disk.duplicate(), SMALL, &log.model), &log] {
                let is_done =
                    |tenant| log.compactor.status_of(tenant).compacted_through >= position;
                assert_eq!([1, 2].map(is_done), [false, !has_void_entry], "byte {at}");
            }
        }
    }
}

/// Either side of an offline repair may be compacted, and the removals are pending afterwards.
#[test]
fn offline_repairs_accept_any_copy() {
    let (_, source) = compacted();
    for copy in [source.read().unwrap(), originals(&source)] {
        for is_compacted in [false, true] {
            let disk = FaultyDisk::new(1);
            let log = RemovingLog::example(disk.clone());
            if is_compacted {
                log.compact().unwrap();
            }
            let disk = disk.restart();
            disk.flip(&segment_file(1), on_disk(200), 1);
            let mut repair = LogRepair::open(as_configured(Arc::new(disk.clone()))).unwrap();
            assert_eq!(repair.next_damaged().unwrap().unwrap().segment, 1);
            repair.rewrite(&copy).unwrap();
            repair.finish().unwrap();
            let log = RemovingLog::open(disk, SMALL, &log.model);
            assert_eq!((log.is_compacted(), log.compactor.has_work()), (false, is_compacted));
            log.compact().unwrap();
            log.assert_clean();
        }
    }
}

/// An older version of a segment is noticed when an operator puts it back.
#[test]
fn restored_files_are_compacted_again() {
    let (disk, log) = compacted();
    let older = disk.content(&segment_file(1)).unwrap();
    log.remove(6..7, false);
    log.compact().unwrap();
    disk.set_content(&segment_file(1), &older);
    let log = RemovingLog::open(disk.restart(), SMALL, &log.model);
    assert!(log.markers().contains(&6) && !log.is_compacted());
    log.compact().unwrap();
    log.assert_clean();
}

/// A log can be ended inside a packed segment. Removals stay pending while files are set aside.
#[test]
fn packed_segments_can_be_salvaged() {
    let (disk, log) = compacted();
    let disk = disk.restart();
    disk.flip(&segment_file(1), 5, 1);
    let options = SalvageOptions { at_first_damage: true, dry_run: false };
    let report = salvage(Arc::new(disk.clone()), options).unwrap();
    log.model.entries.lock().unwrap().truncate(report.last_index as usize);
    log.model.removals.lock().unwrap().clear();
    let log = RemovingLog::open(disk.clone(), SMALL, &log.model);
    log.remove(0..8, true);
    assert!(log.compact().unwrap_err().detail.contains("set-aside-1-"));
    report.set_aside.iter().for_each(|file| disk.remove(&file.kept_as).unwrap());
    log.compact().unwrap();
    log.assert_clean();
}

/// A packed segment with an unknown flag is reported as too new, which is how earlier releases see
/// every packed segment.
#[test]
fn unknown_flags_are_not_damage() {
    let (disk, _log) = compacted();
    let mut bytes = disk.content(&segment_file(1)).unwrap();
    bytes[10] = 2;
    let crc = crc32c::crc32c(&bytes[8..64]);
    bytes[4..8].copy_from_slice(&crc.to_le_bytes());
    disk.set_content(&segment_file(1), &bytes);
    assert_eq!(ReadOnlyLog::open(Arc::new(disk)).unwrap_err().code, ErrorCode::VersionMismatch);
}

also_encrypted!(
    packed_segments_are_repaired,
    damage_blocks_only_its_segment,
    offline_repairs_accept_any_copy
);

//! Disks that lie: syncs that report success without storing everything, and flipped bits. Nothing
//! can restore what such a disk has lost. But a log opens only with entries that were written, from
//! the first one on and without a gap; otherwise it reports CORRUPTION.

use std::sync::Arc;

use kimberlite_log::{Disk, DiskFault, EntryDraft, FaultyDisk, LogOptions, UnsyncedWrites};
use kimberlite_testbed::test_size;
use kimberlite_wire::{Error, ErrorCode};

use crate::common::encrypted::also_encrypted;
use crate::common::{EntryContent, Opened, append, command, open_log, rounds};

const OPTIONS: LogOptions = LogOptions {
    segment_bytes: 8 << 10,
    reserve_bytes: 4 << 10,
    index_cache_bytes: 1 << 20,
    ..LogOptions::DEFAULT
};

/// How often a log had all entries, only the first ones, or was corrupt.
#[derive(Debug, Default)]
struct Seen {
    whole: u64,
    shorter: u64,
    corrupt: u64,
}

/// Opens a log on such a disk. It must have the first entries that were written; `None` if it
/// reports CORRUPTION.
fn look(
    disk: &FaultyDisk,
    written: &[EntryContent],
    seen: &mut Seen,
    about: &str,
) -> Option<Opened> {
    match open_log(Arc::new(disk.clone()), OPTIONS) {
        Ok(log) => {
            assert!(
                log.entries.len() <= written.len(),
                "{about}: there are entries that were never written"
            );
            for (at, ((found, _), expected)) in log.entries.iter().zip(written).enumerate() {
                assert!(found == expected, "{about}: entry {} came back changed", at + 1);
            }
            match log.entries.len() == written.len() {
                true => seen.whole += 1,
                false => seen.shorter += 1,
            }
            Some(log)
        }
        Err(e) => {
            assert_eq!(e.code, ErrorCode::Corruption, "{about}: {e}");
            seen.corrupt += 1;
            None
        }
    }
}

/// Writes groups within a segment, across its end and longer than one, with a restart in between.
fn script(disk: &FaultyDisk, written: &mut Vec<EntryContent>) -> Result<(), Error> {
    for half in 0..2 {
        let mut log = open_log(Arc::new(disk.clone()), OPTIONS)?;
        for (number, len) in [100, 3000, 300, 9000, 10].into_iter().enumerate() {
            let first = 1 + written.len() as u64;
            let group = match (half + number) % 3 {
                0 => vec![append(first, len), command(first + 1, 20)],
                _ => vec![append(first, len)],
            };
            written.extend(group.iter().map(EntryContent::from));
            log.writer.commit(&group)?;
        }
        log.writer.close()?;
    }
    Ok(())
}

/// Every sync of the script lies once, and the power fails at every later operation. The log then
/// has its first entries or reports CORRUPTION, but never has gaps or other entries. In the first
/// case it takes new entries, and has these and no others afterwards.
#[test] // slow
fn a_sync_that_lies_is_found_out_or_forgotten() {
    let disk = FaultyDisk::new(0);
    script(&disk, &mut Vec::new()).expect("a disk that does not lie");
    let operations = disk.operations();
    let mut seen = Seen::default();
    for lie in 0..operations {
        for crash in (lie + 1..=operations).step_by(test_size(7, 1)) {
            for (number, unsynced) in
                [UnsyncedWrites::Lose, UnsyncedWrites::Keep, UnsyncedWrites::Random]
                    .into_iter()
                    .enumerate()
            {
                let seed = (lie * operations + crash) * 3 + number as u64;
                let about = format!("a lie at {lie}, a power failure at {crash}, {unsynced:?}");
                let disk = FaultyDisk::new(seed).with_torn_sectors();
                disk.fail_at(lie, DiskFault::Lie);
                disk.fail_at(crash, DiskFault::Crash);
                let mut written = Vec::new();
                let crashed = script(&disk, &mut written).is_err();
                assert_eq!(crashed, crash < operations, "{about}");
                let disk = disk.power_cycle(unsynced);
                let Some(mut log) = look(&disk, &written, &mut seen, &about) else { continue };
                written.truncate(log.entries.len());
                let new = append(500 + seed, 700);
                log.writer.commit(std::slice::from_ref(&new)).expect(&about);
                written.push(EntryContent::from(&new));
                drop(log);
                let log = open_log(Arc::new(disk.restart()), OPTIONS).expect(&about);
                assert_eq!(log.entries.len(), written.len(), "{about}");
                assert!(log.entries.iter().map(|(content, _)| content).eq(&written), "{about}");
            }
        }
    }
    println!("{operations} operations: {seen:?}");
    assert!(seen.whole > 0 && seen.shorter > 0 && seen.corrupt > 0, "{seen:?}");
}

/// Random numbers that follow from a seed.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound.max(1)
    }
}

/// Uses logs on disks that lie, flip bits, lose power and restart processes at random, until they
/// report CORRUPTION. KIMBERLITE_SEED repeats a case, KIMBERLITE_ROUNDS runs more.
#[test] // slow
fn lives_on_a_disk_that_lies() {
    let mut seen = Seen::default();
    for seed in rounds(60, 400) {
        let mut random = Random(seed);
        let mut disk = FaultyDisk::new(seed).with_torn_sectors();
        let (mut written, mut ordinal) = (Vec::new(), 0);
        for life in 0..12 {
            let about = format!("seed {seed}, life {life}");
            let Some(mut log) = look(&disk, &written, &mut seen, &about) else { break };
            written.truncate(log.entries.len());
            for _ in 0..random.below(8) {
                if random.below(4) == 0 {
                    disk.fail_at(disk.operations() + random.below(4), DiskFault::Lie);
                }
                let group: Vec<EntryDraft> = (0..1 + random.below(4))
                    .map(|_| {
                        ordinal += 1;
                        append(ordinal, random.below(2_500) as usize)
                    })
                    .collect();
                written.extend(group.iter().map(EntryContent::from));
                log.writer.commit(&group).expect(&about);
            }
            if random.below(3) == 0 {
                log.writer.close().expect(&about);
            } else {
                drop(log);
            }
            disk = match random.below(3) {
                0 => disk.restart(),
                1 => disk.power_cycle(UnsyncedWrites::Lose),
                _ => disk.power_cycle(UnsyncedWrites::Random),
            };
            let files = disk.list().expect("the disk works");
            if random.below(4) == 0 && !files.is_empty() {
                let file = &files[random.below(files.len() as u64) as usize];
                let len = disk.content(file).map_or(0, |bytes| bytes.len() as u64);
                disk.flip(file, random.below(len), 1 << random.below(8));
            }
        }
    }
    println!("{seen:?}");
    assert!(seen.whole > 0 && seen.shorter > 0 && seen.corrupt > 0, "{seen:?}");
}

/// If the disk cannot be read, opening the log fails with STORAGE and changes nothing, and the next
/// start finds everything.
#[test]
fn a_disk_that_cannot_be_read_is_no_damage() -> Result<(), Error> {
    let disk = FaultyDisk::new(0);
    let mut written = Vec::new();
    script(&disk, &mut written)?;
    disk.fail_reads(true);
    let operations = disk.operations();
    let Err(e) = open_log(Arc::new(disk.clone()), OPTIONS) else { panic!("the log opened") };
    assert_eq!(e.code, ErrorCode::Storage, "{e}");
    assert_eq!(disk.operations(), operations, "nothing was changed");
    disk.fail_reads(false);
    let mut seen = Seen::default();
    look(&disk, &written, &mut seen, "read again");
    assert_eq!(seen.whole, 1);
    Ok(())
}

also_encrypted!(
    a_sync_that_lies_is_found_out_or_forgotten,
    lives_on_a_disk_that_lies,
    a_disk_that_cannot_be_read_is_no_damage,
);

//! Neither a conversion, nor compaction, nor compression writes removed events under a new key.

use std::sync::Arc;

use kimberlite_log::{CompactionStep, Disk, EncryptedDisk, FaultyDisk, KeyStatus};
use kimberlite_testbed::with_decompressed;

use crate::common::encrypted::{content, keys};
use crate::common::removing::{RemovingLog, SMALL, marker};

/// Whether key 2 decrypts an event in any file, including unfinished ones.
fn is_under_new_key(raw: &FaultyDisk, disk: &EncryptedDisk, offset: u64) -> bool {
    raw.list().unwrap().iter().any(|name| {
        content(raw, name).get(16..24) == Some(&keys("2").current().0)
            && String::from_utf8_lossy(&with_decompressed(&content(disk, name)))
                .contains(&marker(offset))
    })
}

/// The erasures precede the new key, or follow any number of steps of the conversion and of the
/// compaction that it requests. They concern complete segments and the active one.
#[test] // slow
fn removed_events_are_never_copied() {
    for (was_encrypted, erase_at) in (0..24).map(|n| (n % 2 == 0, n / 2)) {
        let (raw, model) = (FaultyDisk::new(1), Arc::default());
        let encrypted = |names| EncryptedDisk::new(Arc::new(raw.clone()), keys(names)).unwrap();
        let log = match was_encrypted {
            true => RemovingLog::open(encrypted("1"), SMALL, &model),
            false => RemovingLog::open(raw.clone(), SMALL, &model),
        };
        (0..14).for_each(|n| log.append(n..n + 1, 300));
        let mut erased = vec![7, 13];
        erased.iter().for_each(|n| log.remove(*n..n + 1, false));
        drop(log);

        let disk = encrypted("21p");
        let log = RemovingLog::open(disk.clone(), SMALL, &model);
        log.compactor.precede_conversion(&disk, || {});
        disk.start_conversion();
        for step in 0.. {
            assert!(step < 500, "the conversion does not finish");
            for offset in [0, 6, 12].into_iter().filter(|_| step == erase_at) {
                log.remove(offset..offset + 1, false);
                erased.extend((!is_under_new_key(&raw, &disk, offset)).then_some(offset));
            }
            if step % 3 == 2 {
                let roll = |position| log.writer.lock().unwrap().roll(position);
                log.compactor.compress(u64::MAX, &roll, &mut |_, _| false).unwrap();
            }
            let converted = disk.convert_step();
            for offset in &erased {
                assert!(!is_under_new_key(&raw, &disk, *offset), "{offset}, step {erase_at}");
            }
            if let CompactionStep::Roll(position) = log.compactor.step().unwrap() {
                log.writer.lock().unwrap().roll(position).unwrap();
            }
            if converted == Ok(None) {
                break;
            }
        }
        let status = KeyStatus::read(&raw).unwrap();
        assert!(status.plaintext.files == 0 && status.keys.len() == 1, "{status:?}");
        assert!(is_under_new_key(&raw, &disk, 1));
    }
}

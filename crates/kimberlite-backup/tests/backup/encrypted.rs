//! Compressed and encrypted backups, and encrypted data directories.

use std::path::Path;

use kimberlite::ErrorCode::{
    Corruption, InvalidArgument, KeyUnavailable, Storage, VersionMismatch,
};
use kimberlite_backup::RestorePoint::Latest;
use kimberlite_backup::*;
use kimberlite_crypto::decrypt_object;
use kimberlite_log::segment_file;

use crate::common::*;

/// Whether a file contains the stream's name or a part of its first event.
fn has_plaintext(folder: &Path) -> bool {
    contains(folder, "visits") || contains(folder, &"a".repeat(40))
}

fn encrypted_backup() -> Place {
    let place = Place::new();
    Database::open(&place.path("db")).append(42, 5000);
    place.back_up_to(&place.keyed("1")).unwrap();
    place
}

fn decrypted(place: &Place, object: &Path) -> Vec<u8> {
    let name = object.strip_prefix(place.path("backup")).unwrap().to_str().unwrap();
    decrypt_object(&keys("1"), &name.replace('\\', "/"), &std::fs::read(object).unwrap()).unwrap()
}

/// Data stays encrypted from directory to directory, with three different keys, unless plaintext is
/// chosen.
#[test]
fn encrypted_data_is_not_copied_in_plaintext_by_default() {
    let place = Place::new();
    Database::open_with(&place.path("db"), Some(&keys("1"))).append(42, 5000);
    let back_up_to = |store: Store| {
        block_on(async {
            let mut source = Source::folder_with(&place.path("db"), Some(keys("1"))).await?;
            back_up(&mut source, &store, small(), &mut |_, _| {}).await
        })
    };
    assert_refused(place.back_up("db"), KeyUnavailable, "");
    assert_refused(back_up_to(place.store()), InvalidArgument, "--plaintext");
    assert!(!place.path("backup").exists());
    assert!(back_up_to(place.keyed("2")).unwrap().written_bytes < 42 * 500);
    assert!(!has_plaintext(&place.path("backup")));
    let all = entries_with(&place.path("db"), Some(&keys("1")));
    for (folder, encryption, needed) in [
        ("default", Encryption::Unspecified, Some(keys("2"))),
        ("other", Encryption::Keys(keys("3")), Some(keys("3"))),
        ("plain", Encryption::Plaintext, None),
    ] {
        place.restore_from(&place.keyed("2"), folder, Latest, encryption).unwrap();
        assert_eq!(has_plaintext(&place.path(folder)), needed.is_none());
        assert!(kept_entries(&place.path(folder), needed.as_ref()) == all);
    }

    std::fs::remove_file(place.path("db").join(segment_file(1))).unwrap();
    change(&place.path("db").join(segment_file(2)), |bytes| bytes[20_000] ^= 1);
    let repair = |list| {
        block_on(async {
            let mut source = Source::backup(&place.keyed("2")).await?;
            repair_with(&place.path("db"), list, &mut source).await
        })
    };
    for wrong in [None, Some(keys("2"))] {
        assert_refused(repair(wrong), KeyUnavailable, "");
    }
    assert_eq!(repair(Some(keys("1"))).unwrap().len(), 2);
    assert!(entries_with(&place.path("db"), Some(&keys("1"))) == all);
    assert!(!has_plaintext(&place.path("db")));

    std::fs::remove_dir_all(place.path("backup")).unwrap();
    let plaintext = place.store().with_encryption(Encryption::Plaintext);
    assert!(back_up_to(plaintext).unwrap().written_bytes < 42 * 500);
    assert!(place.restored(Latest).unwrap() == all);
}

/// The error names the missing key, and neither a backup nor a restore writes anything.
#[test]
fn wrong_keys_change_nothing() {
    let place = encrypted_backup();
    Database::open(&place.path("db")).append(1, 1);
    let (before, key) = (contents(&place.path("backup")), keys("1").current().to_string());
    let plaintext = place.store().with_encryption(Encryption::Plaintext);
    for store in [place.store(), plaintext, place.keyed("2"), renewing(place.keyed("2p"))] {
        assert_refused(place.back_up_to(&store), KeyUnavailable, &key);
        assert_refused(place.restored_from(&store, Latest), KeyUnavailable, &key);
    }
    assert!(contents(&place.path("backup")) == before);
}

/// Changed, swapped and decrypted objects are rejected, and so is a whole plaintext generation.
#[test]
fn substitutes_are_rejected() {
    let place = encrypted_backup();
    place.back_up_to(&renewing(place.keyed("1"))).unwrap();
    let (earlier, objects) = (place.generation(1, "large"), place.generation(2, "large"));
    let read = |object| std::fs::read(object).unwrap();
    let (good, frame) = (read(&objects[1]), decrypted(&place, &objects[1]));
    let uncompressed = zstd::decode_all(&frame[..]).unwrap();
    let truncated = good[..good.len() - 1].to_vec();
    for substitute in [read(&objects[2]), read(&earlier[1]), frame, uncompressed, truncated] {
        std::fs::write(&objects[1], substitute).unwrap();
        let restored = place.restored_from(&place.keyed("1p"), Latest);
        assert_refused(restored, Corruption, "cannot be decrypted");
    }
    std::fs::remove_dir_all(place.path("backup")).unwrap();
    for store in [place.store(), renewing(place.store())] {
        place.back_up_to(&store).unwrap();
        let restored = place.restored_from(&place.keyed("1"), Latest);
        assert_refused(restored, KeyUnavailable, "substituted");
        place.restored_from(&place.keyed("1p"), Latest).unwrap();
    }
}

/// A restore resumes only from files that have the requested encryption.
#[test]
fn staged_files_are_encrypted() {
    let place = encrypted_backup();
    let objects = place.generation(1, "large");
    let restore = |encryption| place.restore_from(&place.keyed("1"), "new", Latest, encryption);
    std::fs::rename(&objects[3], place.path("aside")).unwrap();
    std::fs::create_dir(&objects[3]).unwrap();
    for list in [Some("3"), None, Some("2p"), Some("32p")] {
        let encryption = list.map_or(Encryption::Plaintext, |list| Encryption::Keys(keys(list)));
        assert_refused(restore(encryption), Storage, "not a file");
        assert_eq!(has_plaintext(&place.path("new.restoring")), list.is_none());
    }
    std::fs::remove_dir(&objects[3]).unwrap();
    std::fs::rename(place.path("aside"), &objects[3]).unwrap();
    change(&objects[0], Vec::clear);
    restore(Encryption::Keys(keys("3"))).unwrap();
    assert!(kept_entries(&place.path("new"), Some(&keys("3"))) == entries(&place.path("db")));
}

/// A run that finds its object already written accepts the same entries, and no others.
#[test]
fn concurrent_writes_compare_decrypted_content() {
    for faster in ["db", "fork"] {
        let place = encrypted_backup();
        place.copy("db", "fork");
        ["db", "fork"].iter().for_each(|name| _ = Database::open(&place.path(name)).append(1, 1));
        let run = |folder, progress: &mut dyn FnMut(u64, u64)| {
            block_on(async {
                let mut source = Source::folder(&place.path(folder)).await?;
                back_up(&mut source, &place.keyed("1"), small(), progress).await
            })
        };
        let overtake = || run(faster, &mut |_, _| {}).unwrap();
        let slower = run("db", &mut |_, _| std::thread::scope(|scope| drop(scope.spawn(overtake))));
        match faster {
            "db" => assert!(slower.unwrap().written_bytes > 0),
            _ => assert_refused(slower, kimberlite::ErrorCode::OffsetMismatch, "different content"),
        }
    }
}

/// The listing reveals a truncated object of any tier, although its size depends on compression.
#[test]
fn resized_objects_fail_the_run() {
    let place = encrypted_backup();
    Database::open(&place.path("db")).append(1, 1);
    place.back_up_to(&place.keyed("1")).unwrap();
    for tier in ["large", "small"] {
        let object = &place.generation(1, tier)[0];
        let intact = std::fs::read(object).unwrap();
        change(object, |bytes| bytes[100] ^= 1);
        place.back_up_to(&place.keyed("1")).unwrap();
        change(object, |bytes| _ = bytes.pop());
        assert_refused(place.back_up_to(&place.keyed("1")), Corruption, tier);
        std::fs::write(object, intact).unwrap();
    }
}

/// Seeded changes to headers and objects give an error or the original result, and never a panic.
#[test]
fn mutated_files_are_rejected() {
    let rounds = if std::env::var_os("KIMBERLITE_LONG").is_some() { 20_000 } else { 100 };
    let mut state: u64 = 1;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    for encryption in [Encryption::Plaintext, Encryption::Keys(keys("1"))] {
        let place = Place::new();
        Database::open(&place.path("db")).append(3, 100);
        let store = place.store().with_encryption(encryption);
        place.back_up_to(&store).unwrap();
        let check = || block_on(verify(&store, &mut |_, _| {}));
        let (expected, files) = (check().unwrap(), place.objects("generations"));
        for file in files.iter().cycle().take(rounds) {
            let intact = std::fs::read(file).unwrap();
            change(file, |bytes| match (below(4), below(intact.len()), below(256) as u8) {
                (0, at, _) => bytes.truncate(at),
                (1, at, byte) => bytes.insert(at, byte),
                (_, at, byte) => bytes[at] = byte,
            });
            match check() {
                Ok(report) => assert_eq!(report, expected),
                Err(e) => assert!([Corruption, KeyUnavailable, VersionMismatch].contains(&e.code)),
            }
            std::fs::write(file, intact).unwrap();
        }
    }
}

/// The first backup of format 2 still restores. It is a copy of the backup of format 1.
#[test]
fn the_kept_backup_restores() {
    let place = Place::new();
    let kept = |name| {
        let path = format!("{}/../../test-fixtures/backups/{name}", env!("CARGO_MANIFEST_DIR"));
        Store::open(&path, &StoreOptions::default()).unwrap()
    };
    let expected = place.restored_from(&kept("format-1"), Latest).unwrap();
    let encrypted = kept("format-2").with_encryption(Encryption::Keys(keys("1")));
    for store in [kept("format-2").with_generation(1), encrypted] {
        assert!(place.restored_from(&store, Latest).unwrap() == expected);
    }
}

//! What a backup run concludes from the names and sizes in its destination.

use std::time::Duration;

use kimberlite::ErrorCode::Corruption;
use kimberlite_backup::*;
use kimberlite_log::os;
use kimberlite_testbed::TIMEOUT;

use crate::common::*;

/// An older object of any tier fails the run if its size has changed. Otherwise only a verification
/// reads it.
#[test]
fn resized_objects_fail_the_run() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let options = BackupOptions { object_bytes: 100_000, ..small() };
    for (count, bytes) in [(2, 150_000), (260, 1), (1, 1)] {
        database.append(count, bytes);
        place.back_up_with("db", options).unwrap();
    }
    for tier in ["large", "medium", "small"] {
        let object = &place.objects(tier)[0];
        let intact = std::fs::read(object).unwrap();
        change(object, |bytes| bytes[100] ^= 1);
        place.back_up_with("db", options).unwrap();
        assert_refused(place.verify(), Corruption, tier);
        for len in [intact.len() + 8, intact.len() - 8, 0] {
            change(object, |bytes| bytes.resize(len, 0));
            assert_refused(place.back_up_with("db", options), Corruption, tier);
        }
        std::fs::write(object, intact).unwrap();
    }
    assert_eq!(place.verify().unwrap().position, database.0.position());
}

/// Every run reads the newest object, so any change to it fails the run, whatever its tier.
#[test]
fn a_changed_newest_object_fails_the_run() {
    let changes: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes[100] ^= 1, |bytes| bytes.truncate(bytes.len() - 8), |bytes| bytes.push(0)];
    for (tier, event_bytes) in [("large", 60_000), ("small", 1)] {
        let place = Place::new();
        let database = Database::open(&place.path("db"));
        database.append(1, event_bytes);
        let position = place.back_up("db").unwrap().position;
        let object = place.objects(tier).pop().unwrap();
        assert!(object.to_string_lossy().ends_with(&format!("-{position:020}")));
        let intact = std::fs::read(&object).unwrap();
        for damage in changes {
            change(&object, damage);
            assert_refused(place.back_up("db"), Corruption, tier);
            std::fs::write(&object, &intact).unwrap();
        }
    }
}

/// Earlier releases recorded no sizes, but an uncompressed large object has a minimum size.
#[test]
fn a_truncated_object_without_a_size_record_fails_the_run() {
    let place = Place::new();
    Database::open(&place.path("db")).append(2, 150_000).append(1, 1);
    let options = BackupOptions { object_bytes: 100_000, ..small() };
    place.start_format_1();
    place.back_up_with("db", options).unwrap();
    place.objects("sizes").iter().for_each(|record| std::fs::remove_file(record).unwrap());
    place.back_up_with("db", options).unwrap();
    change(&place.objects("large")[0], |bytes| bytes.truncate(1 << 16));
    assert_refused(place.back_up_with("db", options), Corruption, "large");
}

/// A continuous backup notices damage that occurs while it runs.
#[test]
fn a_continuous_backup_checks_the_listing_again() {
    let place = Place::new();
    Database::open(&place.path("db")).append(3, 60_000);
    let options = BackupOptions { interval: Duration::from_micros(10), ..small() };
    let result = block_on(async {
        let (mut source, store) = (Source::folder(&place.path("db")).await?, place.store());
        let mut truncate = |_: Result<_, &_>| change(&place.objects("large")[0], Vec::clear);
        let following = follow(&mut source, &store, options, &mut truncate);
        tokio::time::timeout(TIMEOUT, following).await.unwrap()
    });
    assert_refused(result, Corruption, "cannot be decompressed");
}

/// The root of a newly formatted drive counts as empty.
#[test]
fn system_directories_are_ignored() {
    let place = Place::new();
    Database::open(&place.path("db"));
    for name in ["System Volume Information", "$Recycle.Bin", "lost+found", ".Trashes"] {
        std::fs::create_dir_all(place.path("backup").join(name)).unwrap();
    }
    place.back_up("db").unwrap();
}

/// The fallback for an exclusive rename replaces nothing. Directories take the same path as files
/// on a file system without hard links.
#[test]
fn the_rename_fallback_replaces_nothing() {
    let creators: [fn(&std::path::Path) -> std::io::Result<()>; 2] =
        [|path| std::fs::write(path, ""), |path| std::fs::create_dir(path)];
    for create in creators {
        let place = Place::new();
        let [old, taken, new] = ["old", "taken", "new"].map(|name| place.path(name));
        create(&old).and(create(&taken)).unwrap();
        let error = os::rename_new(&old, &taken).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::AlreadyExists);
        os::rename_new(&old, &new).unwrap();
        assert!(new.exists() && !old.exists());
    }
}

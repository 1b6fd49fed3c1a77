//! Damaged and forged backups, wrong places and wrong arguments are refused, and change nothing.

use std::sync::Arc;

use kimberlite::ErrorCode::{
    AuthFailed, Corruption, InvalidArgument, OffsetMismatch, OffsetOutOfRange, Storage,
    VersionMismatch,
};
use kimberlite_backup::RestorePoint::{Latest, Position, Time};
use kimberlite_backup::*;
use kimberlite_log::{EntryDraft, LogEntry};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, content_hash};

use crate::common::*;

fn backed_up() -> Place {
    let place = Place::new();
    Database::open(&place.path("db")).append(40, 5000);
    place.back_up("db").unwrap();
    place
}

/// Changes an object and gives it a matching SHA-256.
fn forge(bytes: &mut Vec<u8>, change: impl FnOnce(&mut Vec<u8>)) {
    bytes.truncate(bytes.len() - 32);
    change(bytes);
    bytes.extend(content_hash(bytes));
}

/// The same for its first entry, whose checksums match afterwards.
fn forge_entry(bytes: &mut Vec<u8>, change: impl FnOnce(&mut EntryDraft)) {
    forge(bytes, |bytes| {
        let (mut entry, len) = LogEntry::decode(0, &bytes[80..]).unwrap();
        change(Arc::make_mut(&mut entry.draft));
        let mut encoded = Vec::new();
        entry.encode(&mut encoded);
        bytes.splice(80..80 + len, encoded);
    });
}

fn forge_block(bytes: &mut Vec<u8>, change: impl FnOnce(&mut BlockHeader)) {
    forge_entry(bytes, |draft| {
        let mut header = BlockHeader::decode(&draft.blocks).unwrap();
        change(&mut header);
        draft.blocks[..BLOCK_HEADER_BYTES].copy_from_slice(&header.encode());
    });
}

/// Whatever is wrong with an object stops the restore, and what precedes it can still be restored.
#[test]
fn damaged_and_forged_objects_are_refused() {
    let place = Place::new();
    Database::open(&place.path("db")).append(40, 5000);
    // Uncompressed objects can be forged byte by byte.
    place.start_format_1();
    place.back_up("db").unwrap();
    let object = &place.objects("large")[2];
    let good = std::fs::read(object).unwrap();
    type Damage = fn(&mut Vec<u8>);
    let rows: [(Damage, &str); 13] = [
        (|bytes| bytes.clear(), "too short"),
        (|bytes| bytes.truncate(9000), "SHA-256"),
        (|bytes| bytes[9000] ^= 1, "SHA-256"),
        (|bytes| forge(bytes, |bytes| bytes[9000] ^= 1), "checksums of a block"),
        (|bytes| forge(bytes, |bytes| bytes[8] ^= 1), "entries do not match its name"),
        (|bytes| forge(bytes, |bytes| bytes[40] ^= 1), "another history"),
        (|bytes| forge(bytes, |bytes| bytes[78] = 1), "cannot follow segment"),
        (|bytes| forge(bytes, |bytes| bytes.truncate(72)), "last entry does not match"),
        (|bytes| forge(bytes, |bytes| bytes.push(0)), "truncated"),
        (|bytes| forge_entry(bytes, |draft| draft.timestamp_ns = 1), "belong to its entry"),
        (|bytes| forge_block(bytes, |block| block.content[0] ^= 1), "hash chain"),
        (|bytes| forge_block(bytes, |block| block.timestamp_ns += 1), "belong to its entry"),
        (|bytes| forge_block(bytes, |block| block.tenant_id = 99), "hash chain"),
    ];
    for (damage, words) in rows {
        change(object, damage);
        assert_refused(place.restored(Latest), Corruption, words);
        // Only writing a log checks the order of segments.
        if words != "cannot follow segment" {
            assert_refused(place.verify(), Corruption, words);
        }
        std::fs::write(object, &good).unwrap();
    }
    change(object, |bytes| forge(bytes, |bytes| bytes[4] = 2));
    assert_refused(place.restored(Latest), VersionMismatch, "format 2");
    std::fs::File::create(object).unwrap().set_len(1 << 30).unwrap();
    assert_refused(place.restored(Latest), Corruption, "at most");
    let first: u64 = object.file_name().unwrap().to_str().unwrap()[..20].parse().unwrap();
    assert_eq!(place.restored(Position(first - 1)).unwrap().len() as u64, first - 1);
    std::fs::remove_file(object).unwrap();
    for point in [Latest, Position(first), Time(u64::MAX)] {
        assert_refused(place.restored(point), Corruption, &format!("the entries {first} to"));
    }
    assert_refused(place.back_up("db"), Corruption, "lacks the object");
}

/// The smaller objects prove that the last large one existed, and a mistyped bucket is no folder.
#[test]
fn losses_that_look_like_success_are_refused() {
    let place = Place::new();
    Database::open(&place.path("db")).append(12, 12_500).append(250, 1);
    place.back_up_with("db", BackupOptions { object_bytes: 75_000, ..small() }).unwrap();
    assert!(!place.objects("small").is_empty());
    let object = place.objects("large").pop().unwrap();
    let first: u64 = object.file_name().unwrap().to_str().unwrap()[..20].parse().unwrap();
    std::fs::remove_file(object).unwrap();
    for point in [Latest, Position(first), Time(u64::MAX)] {
        assert_refused(place.restored(point), Corruption, &format!("the entries {first} to"));
    }
    assert_eq!(place.restored(Position(first - 1)).unwrap().len() as u64, first - 1);
    assert_refused(place.verify(), Corruption, "lacks the object");
    assert_refused(
        Store::open("s3:/bucket/x", &StoreOptions::default()),
        InvalidArgument,
        "two slashes",
    );
}

/// A follower ends when its backup is removed, instead of writing fragments in its place.
#[test]
fn a_follower_notices_that_its_backup_is_gone() {
    let place = backed_up();
    let options = BackupOptions { interval: std::time::Duration::from_millis(10), ..small() };
    let followed = block_on(async {
        let mut source = Source::folder(&place.path("db")).await?;
        let mut remove = |_: Result<_, &_>| std::fs::remove_dir_all(place.path("backup")).unwrap();
        follow(&mut source, &place.store(), options, &mut remove).await
    });
    assert_refused(followed, Corruption, "is gone");
}

/// Other names among the objects are ignored; a marker of another version or a damaged one is not.
#[test]
fn names_and_markers_are_checked() {
    let place = backed_up();
    let object = &place.objects("large")[0];
    let (zero, most) = ("0".repeat(20), u64::MAX);
    for name in ["notes".to_owned(), "1-9999".to_owned(), format!("{zero}-{most}")] {
        std::fs::write(object.with_file_name(name), "x").unwrap();
    }
    assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
    let marker = place.path("backup/kimberlite-backup");
    std::fs::write(&marker, "Kimberlite backup\nformat 2\n").unwrap();
    assert_refused(place.restored(Latest), VersionMismatch, "format 2");
    std::fs::write(&marker, [0xff; 40]).unwrap();
    assert_refused(place.back_up("db"), Corruption, "is damaged");
    std::fs::remove_file(&marker).unwrap();
    assert_refused(place.restored(Latest), OffsetOutOfRange, "there is no backup");
    assert_refused(place.back_up("db"), OffsetMismatch, "other files");
}

/// Another database, an older copy and a copy that went on by itself add nothing to a backup.
#[test]
fn other_databases_and_histories_are_refused() {
    let place = backed_up();
    place.copy("db", "copy");
    Database::open(&place.path("db")).append(5, 10);
    place.back_up("db").unwrap();
    let before = contents(&place.path("backup"));
    Database::open(&place.path("other"));
    assert_refused(place.back_up("other"), OffsetMismatch, "contains a backup of database");
    assert_refused(place.back_up("copy"), OffsetMismatch, "the source ends with entry");
    Database::open(&place.path("copy")).append(9, 10);
    assert_refused(place.back_up("copy"), OffsetMismatch, "differs");
    assert_refused(place.back_up("nothing"), Storage, "nothing");
    assert!(contents(&place.path("backup")) == before);
}

/// A backup of a folder whose end is damaged keeps what can be read, and fails.
#[test]
fn a_damaged_source_is_reported() {
    let place = Place::new();
    Database::open(&place.path("db")).append(40, 5000);
    let all = entries(&place.path("db"));
    std::fs::remove_file(place.path("db").join(kimberlite_log::segment_file(3))).unwrap();
    assert_refused(place.back_up("db"), Corruption, "segment 3");
    assert!(all.starts_with(&place.restored(Latest).unwrap()));
}

/// A restore replaces nothing, and needs a point that the backup has.
#[test]
fn wrong_folders_and_points_are_refused() {
    let place = backed_up();
    for position in [0, 9999, u64::MAX] {
        assert_refused(place.restored(Position(position)), OffsetOutOfRange, "positions 1 to");
    }
    assert_refused(place.restored(Time(1)), OffsetOutOfRange, "before the backup's first");
    for position in [1, 2] {
        assert_refused(place.restored(Position(position)), OffsetOutOfRange, "nothing to restore");
    }
    assert_refused(place.restore("db", Latest), OffsetMismatch, "not empty");
    assert_refused(place.restore("db/lock", Latest), Storage, "cannot restore");
    place.copy("backup", "new.restoring");
    assert_refused(place.restore("new", Latest), OffsetMismatch, "move it away");
    // What a killed restore has left is replaced, and an empty folder is filled.
    place.copy("db", "empty.restoring/database");
    std::fs::create_dir(place.path("empty")).unwrap();
    assert_eq!(place.restore("empty", Position(9)).unwrap().position, 9);
    assert!(
        kept_entries(&place.path("empty"), None).len() == 9
            && !place.path("empty.restoring").exists()
    );
}

/// Locations and options are checked before anything is sent or written.
#[test]
fn wrong_locations_and_options_are_refused() {
    let open = |location| Store::open(location, &StoreOptions::default());
    for (location, words) in [
        ("", "empty"),
        ("ftp://host/path", "ftp://"),
        ("s3://", "bucket name"),
        ("s3://user:secret@bucket/path", "bucket name"),
        ("gs://bucket/a/../b", "path"),
    ] {
        assert_refused(open(location), InvalidArgument, words);
    }
    for location in ["s3://bucket/path", "az://container", "gs://bucket/"] {
        assert_refused(open(location), AuthFailed, "--instance-credentials");
    }
    let place = backed_up();
    for object_bytes in [0, u64::MAX] {
        let options = BackupOptions { object_bytes, ..small() };
        assert_refused(place.back_up_with("db", options), InvalidArgument, "object_bytes");
    }
}

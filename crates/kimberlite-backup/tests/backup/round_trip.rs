//! What is backed up comes back.

use std::path::Path;

use kimberlite::ErrorCode;
use kimberlite_backup::RestorePoint::{Latest, Position, Time};
use kimberlite_backup::*;
use kimberlite_log::{EntryKind, FsDisk, RestoredLog};

use crate::common::*;

/// Each run adds files and changes none; every state in between can be restored, and goes on as a
/// database of its own.
#[test] // slow
fn increments_restore_to_any_point() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    for (count, bytes) in [(0, 0), (100, 2000), (1, 10), (1, 200_000), (300, 1), (3, 10)] {
        database.append(count, bytes);
        let before = contents(&place.path("backup"));
        assert_eq!(place.back_up("db").unwrap().position, database.0.position());
        let after = contents(&place.path("backup"));
        assert!(before.iter().all(|file| after.contains(file)));
        assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
    }
    assert_eq!(place.back_up("db").unwrap().written_bytes, 0);
    let (log_id, all) = (database.0.log_id(), entries(&place.path("db")));
    drop(database);
    for position in [5, 30, 256, 257, all.len()] {
        assert!(place.restored(Position(position as u64)).unwrap() == all[..position]);
    }
    let time = all[70].draft.timestamp_ns;
    let count = all.partition_point(|entry| entry.draft.timestamp_ns <= time);
    assert!(place.restored(Time(time)).unwrap() == all[..count]);
    place.restore("new", Latest).unwrap();
    assert_eq!(verified(&place.path("new")), verified(&place.path("db")));
    assert_ne!(Database::open(&place.path("new")).append(20, 5000).0.log_id(), log_id);
    assert_eq!(verified(&place.path("new")).0, 425);
    assert_refused(place.back_up("new"), ErrorCode::OffsetMismatch, "after a restore");
}

/// A restored log has footers and a checkpoint before it is first opened, and they are right.
#[test]
fn segments_are_indexed_while_they_are_restored() {
    let place = Place::new();
    Database::open(&place.path("db")).append(200, 5000);
    let disk = std::sync::Arc::new(FsDisk::new(place.path("new")));
    let database = kimberlite_engine::database_for_indexer();
    let mut log = RestoredLog::create(disk, Some(database)).unwrap();
    log.append(&entries(&place.path("db"))).unwrap();
    log.finish().unwrap();
    for name in [format!("footer-0-{:020}", 1), "state-".to_string()] {
        let has_name = |file: &std::path::PathBuf| file.to_string_lossy().contains(&name);
        assert!(files(&place.path("new")).iter().any(has_name), "{name}");
    }
    assert_eq!(verified(&place.path("new")), verified(&place.path("db")));
}

/// Small objects are replaced by larger ones, after which nobody reads them, also if runs differ in
/// the size of large ones.
#[test] // slow
fn many_runs_leave_few_objects_to_read() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    for object_bytes in [&[200_000; 8][..], &[1_000], &[200_000; 8]].concat() {
        database.append(61, 1);
        place.back_up_with("db", BackupOptions { object_bytes, ..small() }).unwrap();
    }
    for tier in ["small", "medium"] {
        let objects = place.objects(tier);
        let newest = objects.last().unwrap().parent();
        let replaced: Vec<_> = objects.iter().filter(|o| o.parent() != newest).collect();
        assert!(!replaced.is_empty());
        replaced.iter().for_each(|object| std::fs::write(object, "never read").unwrap());
    }
    assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
}

/// A kill leaves the objects up to any one, and perhaps half a file under a temporary name.
#[test]
fn a_backup_goes_on_after_any_object() {
    let place = Place::new();
    Database::open(&place.path("db")).append(12, 12_500).append(250, 1);
    let (all, how) =
        (entries(&place.path("db")), BackupOptions { object_bytes: 75_000, ..small() });
    place.back_up_with("db", how).unwrap();
    let whole = contents(&place.path("backup"));
    let objects = ["large", "medium", "small"].map(|tier| place.objects(tier));
    assert!(objects.iter().all(|tier| !tier.is_empty()));
    let objects = objects.concat();
    for kept in 0..objects.len() {
        objects[kept..].iter().for_each(|object| std::fs::remove_file(object).unwrap());
        // Only the next object's size record can precede it, and a killed run has not reported.
        let is_report = |file: &std::path::PathBuf| file.to_string_lossy().contains(".backup-");
        let reports = files(&place.path("db")).into_iter().filter(is_report);
        for file in place.objects("sizes").into_iter().skip(kept + 1).chain(reports) {
            std::fs::remove_file(file).unwrap();
        }
        let half = objects[kept].with_file_name(".unfinished-1");
        std::fs::write(&half, "half").unwrap();
        // The folders of later objects do not exist yet either; one that is in use stays.
        objects[kept..]
            .iter()
            .for_each(|object| drop(std::fs::remove_dir(object.parent().unwrap())));
        if kept > 0 {
            assert!(all.starts_with(&place.restored(Latest).unwrap()));
        }
        place.back_up_with("db", how).unwrap();
        std::fs::remove_file(half).unwrap();
        assert!(contents(&place.path("backup")) == whole);
    }
}

/// Two backups at a time of a folder that is being written to each have what was acknowledged
/// before they began.
#[test] // slow
fn a_busy_folder_is_backed_up() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    place.back_up("db").unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| database.append(600, 1500));
        let back_up_often = || loop {
            let (was_done, acknowledged) = (writer.is_finished(), database.0.position());
            assert!(place.back_up("db").unwrap().position >= acknowledged);
            if was_done {
                break;
            }
        };
        std::thread::scope(|scope| drop([(); 2].map(|()| scope.spawn(back_up_often))));
    });
    assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
}

/// A member's committed entries become a single node's, in the same segments, empty ones too.
#[test]
fn a_cluster_is_restored_as_a_single_node() {
    let place = Place::new();
    Database::open(&place.path("db")).append(50, 3000);
    let committed = member(&place.path("member"), entries(&place.path("db")));
    place.back_up("member").unwrap();
    place.restore("new", Latest).unwrap();
    let restored = kept_entries(&place.path("new"), None);
    assert_eq!(restored.len(), committed.len());
    for (new, old) in restored.iter().zip(&committed) {
        assert_eq!((new.term, new.segment), (1, old.segment));
        assert_eq!(new.draft.timestamp_ns, old.draft.timestamp_ns);
        let was_membership = old.draft.kind == EntryKind::Membership;
        assert!(if was_membership {
            new.draft.kind == EntryKind::Blank
        } else {
            new.draft == old.draft
        });
    }
    assert_eq!(verified(&place.path("new")), verified(&place.path("db")));
}

/// The backup that the first version of the format wrote still restores.
#[test]
fn the_kept_backup_restores() {
    let place = Place::new();
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/backups/format-1");
    let store = Store::open(kept.to_str().unwrap(), &StoreOptions::default()).unwrap();
    let report = block_on(restore(&store, &place.path("new"), Latest, &mut |_, _| {})).unwrap();
    let (count, head) = verified(&place.path("new"));
    let head: String = head.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!((report.position, count), (265, 262));
    assert_eq!(head, "3b5ab2b415393b09b438838fbe17e02112c65ad91ea09b97a0341db2c936dfe6");
}

/// A restore has the views of its target position.
#[test]
fn views_are_restored() {
    let place = Place::new();
    let client = embedded(&place.path("db"));
    client.create_stream("visits", kimberlite::DataClass::NonPhi).unwrap();
    let options = kimberlite::CreateViewOptions::default().columns("n integer").replace(true);
    let first = client.create_view("v", "SELECT '1' AS n", &options).unwrap().position;
    client.create_view("v", "SELECT '2' AS n", &options).unwrap();
    client.close().unwrap();
    place.back_up("db").unwrap();
    for (name, point, expected) in [("old", Position(first), 1), ("new", Latest, 2)] {
        place.restore(name, point).unwrap();
        let rows: Vec<(i64,)> =
            embedded(&place.path(name)).query_as("SELECT n FROM v", ()).unwrap();
        assert_eq!(rows, [(expected,)]);
    }
}

/// While a restore runs, all but two segments are compressed. At its end, all but the last one are.
#[test]
fn a_restore_compresses_as_it_writes() {
    const SEGMENT_BYTES: u64 = 1 << 16;
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database
        .append(200, 10_000)
        .0
        .compress_now(std::time::Duration::ZERO, &mut |_, _| true)
        .unwrap();
    place.back_up("db").unwrap();
    let size = |folder: &str| -> u64 {
        let is_segment = |file: &std::path::PathBuf| file.to_string_lossy().contains("segment-");
        let segments = files(&place.path(folder)).into_iter().filter(is_segment);
        segments.map(|file| file.metadata().map_or(0, |metadata| metadata.len())).sum()
    };
    let allowed = size("db") * 12 / 10 + 2 * SEGMENT_BYTES;
    assert!(allowed < 200 * 10_000 / 4, "{allowed}");
    let mut check = |_, _| assert!(size("new.restoring") <= allowed);
    block_on(restore(&place.store(), &place.path("new"), Latest, &mut check)).unwrap();
    assert!(size("new") <= allowed);
    assert_eq!(verified(&place.path("new")).0, 200);
}

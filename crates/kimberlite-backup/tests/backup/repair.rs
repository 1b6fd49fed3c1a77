//! Damaged and missing segments are taken from a copy.

use std::path::PathBuf;

use kimberlite::Error;
use kimberlite::ErrorCode::{Corruption, OffsetMismatch, OffsetOutOfRange, Storage};
use kimberlite_backup::{RepairedSegment, Source, repair};
use kimberlite_log::segment_file;
use kimberlite_testbed::wait_until;

use crate::common::*;

fn segment(place: &Place, number: u64) -> PathBuf {
    place.path("damaged").join(segment_file(number))
}

fn from_backup(place: &Place) -> Result<Vec<RepairedSegment>, Error> {
    block_on(async {
        repair(&place.path("damaged"), &mut Source::backup(&place.store()).await?).await
    })
}

fn from_folder(place: &Place, copy: &str) -> Result<Vec<RepairedSegment>, Error> {
    block_on(async {
        repair(&place.path("damaged"), &mut Source::folder(&place.path(copy)).await?).await
    })
}

/// Keeps a database open until its first segments have footers.
fn indexed(place: &Place, folder: &str, upto: u64) -> Database {
    let database = Database::open(&place.path(folder));
    database.append(upto as usize * 16 + 50, 4000);
    let footer = place.path(folder).join(format!("footer-0-{upto:020}"));
    wait_until("the footer is written", || footer.exists());
    database
}

fn remove_index(place: &Place) {
    let is_index = |file: &&PathBuf| {
        let name = file.file_name().unwrap().to_str().unwrap();
        ["footer-", "index-", "state-"].iter().any(|prefix| name.starts_with(prefix))
    };
    let files = files(&place.path("damaged"));
    files.iter().filter(is_index).for_each(|file| std::fs::remove_file(file).unwrap());
}

/// Each kind of damage in the first, a middle and the last segment, with and without an index. The
/// new frames move the blocks, which the database must find afterwards.
#[test] // slow
fn any_segment_is_repaired() {
    let place = Place::new();
    drop(indexed(&place, "db", 17));
    place.back_up("db").unwrap();
    let all = entries(&place.path("db"));
    place.copy("db", "damaged");
    assert_eq!(from_backup(&place).unwrap(), []);
    let (head, last) = (verified(&place.path("damaged")), all.last().unwrap().segment);
    let damages: [fn(&PathBuf); 4] = [
        |file| std::fs::remove_file(file).unwrap(),
        |file| change(file, |bytes| bytes[20] ^= 1),
        |file| change(file, |bytes| bytes[64..300].fill(0)),
        |file| change(file, |bytes| bytes.truncate(200)),
    ];
    for (kind, damage) in damages.into_iter().enumerate() {
        for (numbers, has_index) in [(&[1, 7, 8][..], true), (&[last], true), (&[1, 7, 8], false)] {
            place.copy("db", "damaged");
            numbers.iter().for_each(|number| damage(&segment(&place, *number)));
            if !has_index {
                remove_index(&place);
            }
            let repaired = from_backup(&place).unwrap();
            let found: Vec<u64> = repaired.iter().map(|r| r.damage.segment).collect();
            assert!(found.starts_with(numbers), "{kind}: {found:?}");
            if numbers[0] == 1 {
                assert!(repaired.iter().all(|r| r.result.matches_digests == has_index));
            }
            assert!(kept_entries(&place.path("damaged"), None) == all, "{kind} {numbers:?}");
            assert_eq!(verified(&place.path("damaged")), head);
            assert_eq!(from_backup(&place).unwrap(), []);
        }
    }
}

/// Entries that are newer than the backup stay if they are intact. If one is not, nothing changes,
/// not even another segment that could be repaired.
#[test]
fn an_older_backup_gives_what_it_has() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.append(20, 4000).append(1, 100);
    place.back_up("db").unwrap();
    database.append(3, 100);
    drop(database);
    let all = entries(&place.path("db"));
    let last = all.last().unwrap().segment;
    assert_eq!(all[all.len() - 5].segment, last);
    place.copy("db", "damaged");
    change(&segment(&place, last), |bytes| bytes[400] ^= 1);
    assert!(!from_backup(&place).unwrap()[0].result.may_lack_entries);
    assert!(entries(&place.path("damaged")) == all);

    place.copy("db", "damaged");
    std::fs::remove_file(segment(&place, 1)).unwrap();
    change(&segment(&place, last), |bytes| {
        let at = bytes.windows(100).rposition(|event| event == [b'b'; 100]).unwrap();
        bytes[at] ^= 1;
    });
    let before = contents(&place.path("damaged"));
    assert_refused(from_backup(&place), OffsetOutOfRange, "newer copy");
    assert!(contents(&place.path("damaged")) == before);
    assert_eq!(from_folder(&place, "db").unwrap().len(), 2);
    assert!(entries(&place.path("damaged")) == all);
}

/// Another database is refused by its id, another history by the digests or by what is left of the
/// segment, and a folder in use by its lock.
#[test]
fn wrong_copies_are_refused() {
    let place = Place::new();
    Database::open(&place.path("damaged"));
    place.copy("damaged", "fork");
    let database = indexed(&place, "damaged", 4);
    drop(indexed(&place, "fork", 4));
    assert_refused(from_folder(&place, "fork"), Storage, "has this directory open");
    drop(database);
    Database::open(&place.path("other"));
    assert_refused(from_folder(&place, "other"), OffsetMismatch, "the copy is of the database");
    change(&segment(&place, 3), |bytes| bytes[400] ^= 1);
    assert_refused(from_folder(&place, "fork"), Corruption, "another history");
    std::fs::remove_file(segment(&place, 3)).unwrap();
    assert_refused(from_folder(&place, "fork"), Corruption, "another history");
    assert!(!segment(&place, 3).exists());
}

/// Where a segment is lost with its index, the entries around it tell the histories apart: they
/// part in the first, which only the entry after it shows, and the last has only one before it.
#[test]
fn another_history_does_not_fill_a_gap() {
    let place = Place::new();
    Database::open(&place.path("db"));
    place.copy("db", "fork");
    ["db", "fork"].iter().for_each(|name| _ = Database::open(&place.path(name)).append(40, 4000));
    for number in [1, entries(&place.path("db")).last().unwrap().segment] {
        place.copy("db", "damaged");
        remove_index(&place);
        std::fs::remove_file(segment(&place, number)).unwrap();
        assert_refused(from_folder(&place, "fork"), Corruption, "another history");
        assert_eq!(from_folder(&place, "db").unwrap().len(), 1);
    }
}

/// A member keeps its terms, and its last entry stays uncommitted. One that has lost its end is not
/// repaired.
#[test]
fn a_member_is_repaired() {
    let place = Place::new();
    Database::open(&place.path("db")).append(40, 4000);
    let committed = member(&place.path("member"), entries(&place.path("db")));
    let last = committed.last().unwrap().segment;
    place.copy("member", "damaged");
    [2, 3].iter().for_each(|number| std::fs::remove_file(segment(&place, *number)).unwrap());
    change(&segment(&place, last), |bytes| bytes[400] ^= 1);
    let repaired = from_folder(&place, "member").unwrap();
    assert_eq!((repaired.len(), repaired[2].result.last_index), (3, committed.len() as u64 + 1));
    assert!(entries(&place.path("damaged")) == committed);
    place.copy("member", "damaged");
    std::fs::remove_file(segment(&place, last)).unwrap();
    assert_refused(from_folder(&place, "member"), Corruption, "replace the member");
}

//! Repairs that truncate the log before removals and holds.

use kimberlite::ErrorCode::Corruption;
use kimberlite::{Client, Config, Error};
use kimberlite_backup::RestorePoint::Latest;
use kimberlite_backup::{SalvageOutcome, Source, back_up, repair, salvage_database};
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::{PendingRepair, SalvageOptions, open_directory, segment_file};
use kimberlite_server::{Server, ServerConfig};

use crate::common::*;
use crate::ledger::{damage_after, truncate};
use crate::removal::subjects;

fn salvage(place: &Place) -> Result<SalvageOutcome, Error> {
    let options = SalvageOptions { at_first_damage: true, dry_run: false };
    salvage_database(open_directory(&place.path("db"), None)?, options, false)
}

/// Later erasures and holds survive a damaged entry or a lost segment, and so does an expiry whose
/// events are gone. The result can be backed up and restored.
#[test]
fn truncated_removals_and_holds_are_reapplied() {
    for (is_compacted, loses_segment) in [(true, false), (true, true), (false, false)] {
        let place = Place::new();
        let (db, database) = (place.path("db"), Database::open(&place.path("db")));
        database.visit(&["old"]);
        let end = database.visit(&["bob", "ann"]);
        // These events fill segments, and stay because of the hold.
        for _ in 0..6 {
            database.visit(&["bob"; 1_800]);
        }
        database.hold("case", 0, "bob");
        database.erase("ann").expire(2);
        if is_compacted {
            database.compact();
        }
        drop(database);
        match loses_segment {
            true => std::fs::remove_file(db.join(segment_file(2))).unwrap(),
            false => damage_after(&db, end),
        }
        let hold = &salvage(&place).unwrap().later_rules[0];
        assert!(hold.description.contains("case") && hold.obstacle.is_none(), "{hold:?}");
        place.back_up("db").unwrap();
        place.restore("new", Latest).unwrap();
        let expected = if is_compacted { &["bob"][..] } else { &["old", "bob", "-"] };
        for folder in [db, place.path("new")] {
            assert_eq!(&subjects(&folder)[..expected.len()], expected);
        }
    }
}

/// A repair reports a held event that it must expire again, because an erasure may have concerned
/// it, or because compaction has emptied its block.
#[test] // slow
fn protected_losses_are_reported() {
    for is_compacted in [false, true] {
        let place = Place::new();
        let db = place.path("db");
        let database = Database::open(&db);
        database.hold("case", 0, "ann");
        let end = database.visit(&["ann"]);
        database.hold("unrelated", 0, "cy");
        database.release("case");
        database.expire(1);
        database.append(1, 30_000);
        if is_compacted {
            database.compact();
        } else {
            database.erase("bob");
        }
        drop(database);
        damage_after(&db, end);
        let losses = salvage(&place).unwrap().losses;
        let described = Vec::from_iter(losses.iter().map(ToString::to_string));
        assert_eq!(described, [r#"stream "visits" of tenant 1 (offsets: 0)"#], "{is_compacted}");
        assert!(subjects(&db).is_empty());
    }
}

/// A backup that was reported after the damage still has the remaining events. The damage may
/// hide the reports of others.
#[test]
fn truncated_backup_reports_are_kept() {
    let place = Place::new();
    let (db, database) = (place.path("db"), Database::open(&place.path("db")));
    let end = database.visit(&["ann"]);
    database.append(2, 100).0.enable_removal();
    place.back_up("db").unwrap();
    database.0.resume_maintenance().unwrap();
    drop(database);
    damage_after(&db, end);
    salvage(&place).unwrap();
    Database::open(&db).erase("ann");
    let sql = "SELECT substr(name, 1, 16) FROM _erasures WHERE blocker = 'backup' ORDER BY 1";
    let names = embedded(&db).query_as::<(String,)>(sql, ()).unwrap();
    assert_eq!(names, [("generation 1 of ".into(),), ("unlisted-backups".into(),)]);
}

/// Nothing changes if the record itself is damaged, or if the log would end among expired events.
/// The advised repair from a backup works.
#[test]
fn a_removal_that_cannot_be_reapplied_prevents_truncation() {
    for is_expiry in [false, true] {
        let place = Place::new();
        let (db, database) = (place.path("db"), Database::open(&place.path("db")));
        let mut end = database.visit(&["ann"]);
        database.hold("unrelated", 0, "cy");
        database.visit(&["bob"]);
        match is_expiry {
            true => _ = database.expire(2),
            false => end = database.erase("ann").0.removal_records(0).unwrap()[0].position - 1,
        }
        // A segment with little empty space is stored verbatim, so the entry can be found.
        database.append(1, 30_000).compact();
        drop(database);
        place.back_up("db").unwrap();
        damage_after(&db, end);
        let before = contents(&db);
        assert_refused(salvage(&place), Corruption, "--from");
        assert!(contents(&db) == before);
        block_on(async { repair(&db, &mut Source::backup(&place.store()).await?).await }).unwrap();
        verified(&db);
    }
}

/// After a repair that stopped before reapplying, backups and repairs fail, and the advice works.
#[test]
fn an_incomplete_database_is_reported() {
    let place = Place::new();
    let (db, database) = (place.path("db"), Database::open(&place.path("db")));
    let end = database.visit(&["ann", "bob"]);
    database.append(1, 30_000).erase("ann").compact();
    drop(database);
    truncate(&db, end);
    assert_refused(place.back_up("db"), Corruption, "ledger records");
    place.copy("db", "served");
    let data_dir = place.path("served");
    let config = ServerConfig::development("token").with_data_dir(data_dir);
    let server = Server::start(config).unwrap();
    let served = block_on(async {
        let config = Config::new([server.local_addr().to_string()]).token("token");
        let mut source = Source::server(Client::connect(config).await?).await?;
        back_up(&mut source, &place.store(), small(), &mut |_, _| {}).await
    });
    assert_refused(served, Corruption, "ledger records");
    assert_refused(salvage(&place), Corruption, "original names");
    for file in files(&db) {
        std::fs::rename(&file, file.to_str().unwrap().replace("set-aside-1-", "")).unwrap();
    }
    salvage(&place).unwrap();
    assert_eq!(subjects(&db), ["-", "bob"]);
}

/// A repair that stops before or after truncating keeps the database closed, and the next one
/// finds the erasure and the hold.
#[test]
fn an_interrupted_truncation_is_finished() {
    for is_truncated in [false, true] {
        let place = Place::new();
        let (db, database) = (place.path("db"), Database::open(&place.path("db")));
        let end = database.visit(&["bob", "ann"]);
        database.append(6, 30_000).hold("case", 0, "bob");
        database.erase("ann");
        drop(database);
        damage_after(&db, end);
        let disk = || open_directory(&db, None).unwrap();
        let options = SalvageOptions { at_first_damage: true, dry_run: true };
        let end = kimberlite_log::salvage(disk(), options).unwrap().last_index;
        PendingRepair::begin(&*disk(), end, true).unwrap();
        if is_truncated {
            kimberlite_log::salvage(disk(), SalvageOptions { dry_run: false, ..options }).unwrap();
        }
        let opened = Engine::open(EngineOptions::folder(&db));
        assert_refused(opened, Corruption, "kimberlite repair DIRECTORY");
        let outcome = salvage_database(disk(), SalvageOptions::default(), false).unwrap();
        assert!(outcome.later_rules[0].description.contains("case"));
        assert_eq!(subjects(&db), ["bob", "-"]);
    }
}

/// A repair does not drop the newest removal record, unless the advised file is deleted. An erasure
/// ends with a closing record. The earlier record that erased the event stays in the log.
#[test]
fn an_unreadable_erasure_prevents_truncation() {
    let place = Place::new();
    let (db, database) = (place.path("db"), Database::open(&place.path("db")));
    database.visit(&["ann"]);
    let closed_at = database.erase("ann").0.last_removal();
    let erased_at = database.0.removal_records(0).unwrap()[0].position;
    database.append(1, 100);
    drop(database);
    damage_after(&db, closed_at - 1);
    assert_refused(salvage(&place), Corruption, ".last-removal");
    std::fs::remove_file(db.join(".last-removal")).unwrap();
    let outcome = salvage(&place).unwrap();
    assert!((erased_at..closed_at).contains(&outcome.report.last_index));
    assert_eq!(*outcome.unreadable[0].start(), closed_at);
    assert_eq!(subjects(&db), ["-"]);
}

/// If only the closing record of an erasure is intact, the event returns, and its request stays
/// open. The outcome names the unreadable entry, also in a dry run.
#[test]
fn unreadable_entries_are_reported() {
    let place = Place::new();
    let (db, database) = (place.path("db"), Database::open(&place.path("db")));
    database.visit(&["ann"]);
    let erased_at = database.erase("ann").0.removal_records(0).unwrap()[0].position;
    database.append(1, 100);
    drop(database);
    damage_after(&db, erased_at - 1);
    let options = SalvageOptions { at_first_damage: true, dry_run: true };
    let planned = salvage_database(open_directory(&db, None).unwrap(), options, false).unwrap();
    let unreadable = salvage(&place).unwrap().unreadable;
    assert!(unreadable.len() == 1 && *unreadable[0].start() == erased_at, "{unreadable:?}");
    assert_eq!(planned.unreadable, unreadable);
    assert_eq!(subjects(&db), ["ann"]);
    let sql = "SELECT count(*) FROM _erasures WHERE blocker = 'interrupted'";
    assert_eq!(embedded(&db).query_as::<(i64,)>(sql, ()).unwrap(), [(1,)]);
}

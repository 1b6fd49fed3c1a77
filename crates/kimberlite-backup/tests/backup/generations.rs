//! Renewals, key changes, and the deletion of earlier generations.

use std::time::Duration;

use kimberlite::ErrorCode::{Corruption, KeyUnavailable, OffsetMismatch, OffsetOutOfRange};
use kimberlite_backup::GenerationState::{Damaged, Deletable, Incomplete, Needed};
use kimberlite_backup::RestorePoint::{Latest, Position};
use kimberlite_backup::*;
use kimberlite_testbed::TIMEOUT;
use kimberlite_wire::{AppendRequest, EventBatch, Request};

use crate::common::*;

/// A new backup is compressed without any option. One in format 1 is extended, not copied again.
#[test]
fn only_an_existing_backup_has_format_1() {
    let [new, old] = [false, true].map(|is_old| {
        let place = Place::new();
        let database = Database::open(&place.path("db"));
        if is_old {
            place.start_format_1();
        }
        let events = EventBatch::from_events([[7; 50_000]]).unwrap();
        let append = AppendRequest {
            stream_id: database.1,
            count: 1,
            payload_crc: events.crc(),
            ..AppendRequest::default()
        };
        database.call(Request::Append(append), events.payload());
        let written_bytes = place.back_up("db").unwrap().written_bytes;
        assert_eq!(place.states(), [(u64::from(!is_old), Needed)]);
        assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
        written_bytes
    });
    assert!(new < 5_000 && old > 50_000, "{new} and {old} bytes");
}

/// A generation is started only when one is due, and restores every position by itself.
#[test]
fn a_generation_replaces_the_earlier_ones() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    place.start_format_1();
    let daily = place.store().with_renewal(Duration::from_secs(86_400));
    for store in [place.store(), daily.clone(), daily, renewing(place.store()), place.store()] {
        database.append(2, 20_000);
        let before = contents(&place.path("backup"));
        assert_eq!(place.back_up_to(&store).unwrap().position, database.0.position());
        let after = contents(&place.path("backup"));
        assert!(before.iter().all(|file| after.contains(file)));
    }
    assert_eq!(place.states(), [(0, Deletable), (1, Deletable), (2, Needed)]);
    let (all, first) = (entries(&place.path("db")), place.store().with_generation(0));
    assert!(place.restored_from(&first, Latest).unwrap() == all[..all.len() - 6]);

    // A lifecycle rule deletes one object after another.
    for object in [place.objects("header"), place.generation(1, "large")] {
        std::fs::remove_file(&object[0]).unwrap();
        place.back_up("db").and(place.verify()).unwrap();
    }
    place.delete_old_generations();
    assert_eq!(place.states(), [(2, Needed)]);
    assert_refused(place.restored_from(&first, Latest), OffsetOutOfRange, "generation 0");
    for position in all.len() - 10..=all.len() {
        assert!(place.restored(Position(position as u64)).unwrap() == all[..position]);
    }
}

/// After a kill at any object of a renewal, a restore uses the previous generation or fails without
/// it, and the next run finishes the renewal.
#[test]
fn an_interrupted_renewal_loses_nothing() {
    let place = Place::new();
    Database::open(&place.path("db")).append(7, 20_000);
    let (all, store) = (entries(&place.path("db")), renewing(place.keyed("1")));
    place.back_up_to(&store).and(place.back_up_to(&store)).unwrap();
    let (large, headers) = (place.generation(2, "large"), place.objects("header"));
    for kept in 0..=large.len() {
        large[kept..].iter().for_each(|object| std::fs::remove_file(object).unwrap());
        // A size record can precede its object.
        let sizes = place.generation(2, "sizes");
        sizes.iter().skip(kept + 1).for_each(|record| std::fs::remove_file(record).unwrap());
        std::fs::remove_dir_all(headers[1].with_file_name("small")).unwrap();
        assert_eq!(place.states(), [(1, Needed), (2, Incomplete)]);
        assert!(place.restored_from(&store, Latest).unwrap() == all);
        std::fs::rename(headers[0].parent().unwrap(), place.path("aside")).unwrap();
        assert_refused(place.restored_from(&store, Latest), Corruption, "lacks the object");
        std::fs::rename(place.path("aside"), headers[0].parent().unwrap()).unwrap();
        place.back_up_to(&store).unwrap();
        assert_eq!(place.states(), [(1, Deletable), (2, Needed)]);
    }
}

/// A damaged generation makes no other deletable. A renewal replaces it if the history matches.
#[test]
fn a_damaged_generation_is_renewed() {
    let place = Place::new();
    Database::open(&place.path("db"));
    place.copy("db", "fork");
    ["db", "fork"].iter().for_each(|name| _ = Database::open(&place.path(name)).append(9, 20_000));
    let store = renewing(place.store());
    place.back_up_to(&store).and(place.back_up_to(&store)).unwrap();
    std::fs::remove_file(&place.generation(2, "large")[1]).unwrap();
    assert_eq!(place.states(), [(1, Needed), (2, Damaged)]);
    place.back_up_to(&store).unwrap();
    change(&place.generation(3, "large")[2], |bytes| _ = bytes.pop());
    assert_eq!(place.states(), [(1, Needed), (2, Damaged), (3, Damaged)]);
    let from_fork = block_on(async {
        back_up(&mut Source::folder(&place.path("fork")).await?, &store, small(), &mut |_, _| {})
            .await
    });
    assert_refused(from_fork, OffsetMismatch, "another history");
    place.back_up_to(&store).unwrap();
    place.delete_old_generations();
    assert_eq!(place.states(), [(4, Needed)]);
    assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
}

/// A new first key starts a generation that needs no other key, and the earlier ones stop growing.
#[test]
fn a_new_key_starts_a_generation() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    // The first append takes two entries.
    let start = database.append(1, 10).0.position();
    for store in [place.store(), place.keyed("1"), place.keyed("21"), place.keyed("2")] {
        database.append(1, 10);
        place.back_up_to(&store).unwrap();
    }
    let listed = block_on(list_generations(&place.store())).unwrap();
    let found: Vec<_> = listed.iter().map(|found| (found.key, found.position - start)).collect();
    assert_eq!(found, [(None, 1), (Some(keys("1").current()), 2), (Some(keys("2").current()), 4)]);
    assert!(place.restored_from(&place.keyed("2"), Latest).unwrap() == entries(&place.path("db")));
    for outdated in [place.store(), place.keyed("1")] {
        assert_refused(place.restored_from(&outdated, Latest), KeyUnavailable, "generation 3");
    }
}

/// Entries that are appended during a renewal reach the previous generation first.
#[test]
fn the_previous_generation_is_updated_during_a_renewal() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    place.back_up("db").unwrap();
    let options = BackupOptions { interval: Duration::from_nanos(1), ..small() };
    block_on(async {
        let mut source = Source::folder(&place.path("db")).await.unwrap();
        database.append(1, 1);
        back_up(&mut source, &renewing(place.store()), options, &mut |_, _| {}).await.unwrap();
        let listed = list_generations(&place.store()).await.unwrap();
        assert_eq!([listed[0].position, listed[1].position], [database.0.position(); 2]);
    });
}

/// A continuous backup renews by itself, and moves to a generation that another run has started.
#[test]
fn a_continuous_backup_changes_generations() {
    for period in [Duration::from_millis(20), Duration::ZERO] {
        let place = Place::new();
        let database = Database::open(&place.path("db"));
        let (store, done) = (place.store().with_renewal(period), tokio::sync::Notify::new());
        let mut goal = None;
        let mut observe = |state: Result<BackupReport, &kimberlite::Error>| {
            if goal.is_none() && period.is_zero() {
                std::thread::scope(|scope| drop(scope.spawn(|| place.back_up_to(&store).unwrap())));
            }
            let goal = *goal.get_or_insert_with(|| database.append(1, 1).0.position());
            let renewed = period.is_zero() || place.objects("header").len() > 1;
            if state.unwrap().position == goal && renewed {
                done.notify_one();
            }
        };
        block_on(async {
            let mut source = Source::folder(&place.path("db")).await.unwrap();
            tokio::select! {
                ended = follow(&mut source, &store, small(), &mut observe) => panic!("{ended:?}"),
                done = tokio::time::timeout(TIMEOUT, done.notified()) => done.unwrap(),
            }
        });
        assert_eq!(place.states()[0].1, Deletable);
        place.delete_old_generations();
        assert!(place.restored(Latest).unwrap() == entries(&place.path("db")));
    }
}

/// A generation blocks the erasure of all that it may contain, however little of it can be listed.
#[test]
fn a_partly_deleted_generation_keeps_requests_open() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.append(1, 60_000).visit(&["ann"]);
    place.back_up("db").unwrap();
    database.erase("ann").compact();
    drop(database);
    place.back_up_to(&renewing(place.store())).unwrap();
    let blocking_backups = || {
        place.back_up("db").unwrap();
        let client = embedded(&place.path("db"));
        let found = client.query("SELECT 1 FROM _erasures WHERE blocker = 'backup'", ()).unwrap();
        client.close().unwrap();
        found.row_count()
    };
    let header = place.generation(1, "header").remove(0);
    let old = header.parent().unwrap();
    std::fs::remove_dir_all(old.join("large")).unwrap();
    std::fs::remove_file(&header).unwrap();
    assert_eq!(blocking_backups(), 1);
    std::fs::remove_dir_all(old).unwrap();
    assert_eq!(blocking_backups(), 0);
}

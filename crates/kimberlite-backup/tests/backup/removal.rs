//! Backups, restores and repairs after erasures and expiry.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kimberlite::ErrorCode::{Corruption, InvalidArgument, KeyUnavailable, OffsetMismatch, Removed};
use kimberlite::{Client, Config, Error, EventBatch, NewEvent, Role};
use kimberlite_backup::RestorePoint::{Latest, Position, Time};
use kimberlite_backup::*;
use kimberlite_engine::ChainCheck;
use kimberlite_log::{LogEntry, segment_file};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{test_size, wait_until};
use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{
    AppendRequest, EraseRequest, ExpireRequest, GiveUpBlockRequest, Request, Response,
    SetPolicyRequest,
};

use crate::common::*;

impl Database {
    /// Appends one event per subject, in one batch, and returns its position.
    pub fn visit(&self, subjects: &[&str]) -> u64 {
        let event = |name: &&str| NewEvent::new(format!("secret-{name}")).subject(*name);
        let batch = EventBatch::from_events(subjects.iter().map(event)).unwrap();
        let (stream_id, count, payload_crc) = (self.1, batch.count(), batch.crc());
        let append = AppendRequest {
            stream_id,
            count,
            payload_crc,
            expected_offset: ANY_OFFSET,
            ..Default::default()
        };
        self.call(Request::Append(append), batch.payload());
        self.0.position()
    }

    /// Sends a request that needs `allow_removal`. Nothing is compacted.
    pub fn remove(&self, request: Request) -> Response {
        self.0.enable_removal();
        let caller = self.0.caller("local", 1, Role::Admin, true).allowing_removal(true).into();
        let response = self.0.execute(&caller, request.into(), Default::default(), None, false);
        kimberlite::core::block_on(response).unwrap().body
    }

    pub fn erase(&self, subject: &str) -> &Database {
        let reference = format!("request-{}", self.0.position());
        self.remove(Request::Erase(EraseRequest {
            reference,
            subject: subject.into(),
            ..Default::default()
        }));
        self
    }

    /// Expires all `count` retained events, and returns the position of the record.
    pub fn expire(&self, count: u64) -> u64 {
        self.remove(Request::SetPolicy(SetPolicyRequest {
            expire_after_ms: 1,
            ..Default::default()
        }));
        let expire =
            |dry_run| self.remove(Request::Expire(ExpireRequest { dry_run, deleted_tenant: 0 }));
        wait_until(
            "the events are due",
            || matches!(expire(true), Response::Expire(due) if due.expired == count),
        );
        expire(false);
        self.0.last_removal()
    }

    pub fn compact(&self) {
        self.0.compact_now().unwrap();
    }
}

/// Restores into `new`, which is emptied first.
pub fn restore_new(
    place: &Place,
    store: &Store,
    point: RestorePoint,
    skip_after: Option<u64>,
) -> Result<RestoreOutcome, Error> {
    let (mut options, folder) = (RestoreOptions::default(), place.path("new"));
    (options.encryption, options.skip_erasures_after) = (Encryption::Plaintext, skip_after);
    let _ = std::fs::remove_dir_all(&folder);
    block_on(restore_with(store, &folder, point, &options, &mut |_, _| {}))
        .inspect_err(|_| assert!(!folder.exists()))
}

/// The same as [`restore_new`], but accepts the loss of the entries after `intact_end`.
pub fn restore_accepting(
    place: &Place,
    point: RestorePoint,
    intact_end: u64,
) -> Result<RestoreOutcome, Error> {
    let (mut options, folder) = (RestoreOptions::default(), place.path("new"));
    options.expected_end = ExpectedEnd::position(intact_end);
    let _ = std::fs::remove_dir_all(&folder);
    block_on(restore_with(&place.store(), &folder, point, &options, &mut |_, _| {}))
}

/// The subjects of a valid database's events, with `-` for an erased one.
pub fn subjects(folder: &Path) -> Vec<String> {
    verified(folder);
    let client = embedded(folder);
    let rows: Vec<(String,)> =
        client.query_as("SELECT coalesce(subject, '-') FROM visits", ()).unwrap();
    client.close().unwrap();
    rows.into_iter().map(|(subject,)| subject).collect()
}

/// Erased events stay erased at every position, whether a generation has their bytes or not, and
/// even if it ended before the erasures. The first block is shared, and rewritten twice.
#[test] // slow
fn no_position_brings_erased_events_back() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let mut positions = vec![database.visit(&["ann", "bob", "cy"]); 3];
    positions.extend(["ann", "cy"].map(|name| database.visit(&[name])));
    place.start_format_1();
    let old_end = place.back_up("db").unwrap().position;
    place.back_up_to(&renewing(place.store())).unwrap();
    positions.extend([database.erase("ann").visit(&["bob", "cy"]); 2]);
    database.erase("bob").compact();
    let end = place.back_up_to(&renewing(place.store())).unwrap().position;
    assert!(contains(&place.path("backup"), "secret-ann"));
    for (generation, end) in [(0, old_end), (1, end), (2, end)] {
        let store = place.store().with_generation(generation);
        for position in positions[0]..=end {
            restore_new(&place, &store, Position(position), None).unwrap();
            let (new, count) = (place.path("new"), positions.partition_point(|p| *p <= position));
            let found = ["secret-ann", "secret-bob", "secret-cy"].map(|text| contains(&new, text));
            assert_eq!(found, [false, false, true], "generation {generation} at {position}");
            assert_eq!(subjects(&new), ["-", "-", "cy", "-", "cy", "-", "cy"][..count]);
        }
    }
    place.delete_old_generations();
    place.verify().unwrap();
    assert!(!contains(&place.path("backup"), "secret-ann"));
    let time = entries(&place.path("db"))[old_end as usize - 1].draft.timestamp_ns;
    let reapplied = restore_new(&place, &place.store(), Time(time), None).unwrap().reapplied;
    assert_eq!(Vec::from_iter(reapplied.iter().map(|removal| removal.events)), [2, 1]);
}

/// A backup that has stopped at a damaged block continues once the block is given up, and every
/// restore has its tombstone.
#[test] // slow
fn given_up_blocks_are_backed_up_and_restored() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.visit(&["ann"]);
    place.back_up("db").unwrap();
    database.visit(&["bob"]);
    let position = database.visit(&["cy"]);
    change(&place.path("db").join(segment_file(1)), |bytes| {
        let at = bytes.windows(10).position(|window| window == b"secret-bob").unwrap();
        bytes[at] ^= 1;
    });
    assert!(!place.back_up("db").is_ok_and(|report| report.position >= position));
    let request = GiveUpBlockRequest { stream_id: database.1, offset: 1, dry_run: false };
    database.remove(Request::GiveUpBlock(request));
    place.back_up("db").unwrap();
    for point in [Latest, Position(position)] {
        restore_new(&place, &place.store(), point, None).unwrap();
        assert_eq!(subjects(&place.path("new")), ["ann", "-", "cy"]);
        let client = embedded(&place.path("new"));
        assert_eq!(client.verify_cluster(kimberlite::StreamId(database.1)).unwrap().given_up, 1);
        client.close().unwrap();
    }
}

/// A generation keeps its original bytes when it merges objects after a compaction, so a mistake
/// can be undone until that generation is deleted.
#[test]
fn a_mistaken_erasure_is_skipped() {
    let place = Place::new();
    let (database, store) = (Database::open(&place.path("db")), place.store());
    let before = database.visit(&["ann", "bob"]);
    place.back_up("db").unwrap();
    let justified = database.erase("bob").0.position();
    database.erase("ann").append(1, 60_000).compact();
    place.back_up("db").unwrap();
    let skip = |point| restore_new(&place, &store, point, Some(justified));
    assert_refused(skip(Latest), InvalidArgument, "--at-position");
    assert_eq!(skip(Position(before)).unwrap().skipped, 1);
    assert_eq!(subjects(&place.path("new")), ["ann", "-"]);
    assert!(contains(&place.path("new"), "erasures_skipped"));
    place.back_up_to(&renewing(place.store())).unwrap();
    assert_refused(skip(Position(before)), Removed, "--generation");
}

/// Damaged, missing and undecryptable records stop a restore that needs them.
#[test]
fn unreadable_records_are_never_ignored() {
    let place = Place::new();
    let (database, store) = (Database::open(&place.path("db")), place.keyed("21"));
    let before = database.visit(&["ann", "bob"]);
    place.back_up_to(&place.keyed("1")).unwrap();
    place.back_up_to(&store).unwrap();
    for subject in ["ann", "bob"] {
        database.erase(subject);
        place.back_up_to(&store).unwrap();
    }
    let restore = |store: &Store, skip| restore_new(&place, store, Position(before), skip);
    assert_refused(restore(&place.keyed("1").with_generation(1), None), KeyUnavailable, "erasures");
    let objects = place.objects("erasures");
    std::fs::remove_file(&objects[1]).unwrap();
    assert_refused(block_on(verify(&store, &mut |_, _| {})), Corruption, "erasures");
    assert_refused(place.back_up_to(&store), Corruption, "has refilled it");
    change(&objects[0], |bytes| bytes[100] ^= 1);
    assert_refused(restore(&store, None), Corruption, "--skip-erasures-after");
    std::fs::remove_file(&objects[0]).unwrap();
    assert_refused(restore(&store, None), Corruption, "--skip-erasures-after");
    assert!(restore(&store, Some(before)).unwrap().skipped_unreadable);
    assert_eq!(place.states()[1], (2, GenerationState::Damaged));
    place.back_up_to(&renewing(store.clone())).unwrap();
    restore(&store, None).unwrap();
    assert_eq!(subjects(&place.path("new")), ["-", "-"]);
}

/// A run that was killed after storing the records already protects the subject.
#[test]
fn records_count_before_their_entries_arrive() {
    let place = Place::new();
    Database::open(&place.path("db")).visit(&["ann", "bob"]);
    let end = Position(place.back_up("db").unwrap().position);
    place.copy("db", "outdated");
    Database::open(&place.path("db")).erase("ann");
    place.back_up("db").unwrap();
    std::fs::remove_file(place.objects("small").pop().unwrap()).unwrap();
    assert_eq!(restore_new(&place, &place.store(), end, None).unwrap().reapplied.len(), 1);
    assert_eq!(subjects(&place.path("new")), ["-", "bob"]);
    assert_refused(place.back_up("outdated"), OffsetMismatch, "lacks the removal");
    assert_refused(place.back_up("db"), Corruption, "has refilled it");
}

/// Only a generation with the expired bytes restores earlier positions, and only until an erasure
/// relies on the expiry.
#[test]
fn expired_events_return_only_from_their_generation() {
    let place = Place::new();
    let (database, old) = (Database::open(&place.path("db")), place.store().with_generation(1));
    let first = database.visit(&["ann"]);
    place.back_up("db").unwrap();
    let expiry = database.append(1, 100).expire(2);
    let last = database.visit(&["bob"]);
    database.compact();
    place.back_up_to(&renewing(place.store())).unwrap();
    place.verify().unwrap();
    let advice = format!("--at-position {} or at least {expiry}", first - 1);
    for position in first - 1..=last {
        let restored = restore_new(&place, &place.store(), Position(position), None);
        if (first..expiry).contains(&position) {
            assert_refused(restored, Removed, &advice);
        } else {
            restored.unwrap();
            assert_eq!(subjects(&place.path("new")), ["bob"][..usize::from(position == last)]);
        }
    }
    restore_new(&place, &old, Latest, None).unwrap();
    assert!(!contains(&place.path("new"), "secret-ann"));
    restore_new(&place, &old, Position(first), None).unwrap();
    assert_eq!(subjects(&place.path("new")), ["ann"]);
    database.erase("ann");
    place.back_up("db").unwrap();
    assert!(restore_new(&place, &old, Position(first), None).unwrap().reapplied[0].is_expiry);
    assert!(!contains(&place.path("new"), "secret-ann"));
}

/// No new backup or generation gets removed bytes that the source has yet to compact.
#[test]
fn new_copies_lack_removed_events() {
    for is_served in [false, true] {
        let place = Place::new();
        let (stream_id, data_dir) = (Database::open(&place.path("db")).1, place.path("db"));
        let config = ServerConfig::development("token").with_data_dir(data_dir);
        let server = Server::start(config).unwrap();
        let database = Database(server.engine().clone(), stream_id);
        database.visit(&["old"]);
        database.expire(1);
        database.visit(&["ann", "bob", "cy"]);
        let periodic = place.store().with_renewal(Duration::from_nanos(1));
        for (subject, store) in [("ann", place.store()), ("bob", periodic)] {
            database.erase(subject);
            block_on(async {
                let config = Config::new([server.local_addr().to_string()]).token("token");
                let mut source = match is_served {
                    true => Source::server(Client::connect(config).await?).await?,
                    false => Source::folder(&place.path("db")).await?,
                };
                back_up(&mut source, &store, small(), &mut |_, _| {}).await
            })
            .unwrap();
            place.delete_old_generations();
            for text in ["secret-old", &format!("secret-{subject}")] {
                assert!(
                    contains(&place.path("db"), text) && !contains(&place.path("backup"), text)
                );
            }
            place.verify().unwrap();
        }
        restore_new(&place, &place.store(), Latest, None).unwrap();
        assert_eq!(subjects(&place.path("new")), ["-", "-", "cy"]);
    }
}

/// Whichever objects of `erasures` are missing, verification fails, and a restore either fails or
/// finds the records in the log, also in that of a later generation.
#[test]
fn missing_records_bring_nothing_back() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let before = database.visit(&["ann", "bob", "cy"]);
    let time = place.back_up_to(&place.keyed("1")).unwrap().timestamp_ns;
    let (new, old) = (place.keyed("21"), place.keyed("21").with_generation(1));
    place.back_up_to(&new).unwrap();
    for subject in ["ann", "bob"] {
        database.erase(subject);
        place.back_up_to(&new).unwrap();
    }
    place.copy("backup", "intact");
    let objects = place.objects("erasures");
    for (missing, is_gap) in [(&objects[..1], true), (&objects[1..], false), (&objects[..], false)]
    {
        place.copy("intact", "backup");
        missing.iter().for_each(|object| std::fs::remove_file(object).unwrap());
        assert_refused(block_on(verify(&new, &mut |_, _| {})), Corruption, "erasures");
        for (store, point) in [(&new, Position(before)), (&new, Time(time)), (&old, Latest)] {
            let restored = restore_new(&place, store, point, None);
            if is_gap {
                assert_refused(restored, Corruption, "erasures");
            } else {
                assert_eq!(restored.unwrap().reapplied.len(), 2);
                assert_eq!(subjects(&place.path("new")), ["-", "-", "cy"]);
            }
        }
    }
    change(&place.generation(2, "small").pop().unwrap(), |bytes| bytes[100] ^= 1);
    assert_refused(restore_new(&place, &new, Position(before), None), Corruption, "erasures");
}

/// A segment is repaired from a copy that is less compacted than the directory, or more.
#[test]
fn a_repair_resurrects_nothing() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.visit(&["old"]);
    database.expire(1);
    database.visit(&["ann", "bob"]);
    database.append(3, 30_000);
    place.back_up("db").unwrap();
    database.erase("ann");
    drop(database);
    place.copy("db", "pending");
    Database::open(&place.path("db")).compact();
    let damaged = place.path("damaged");
    let damages: [fn(&Path); 2] =
        [|file| std::fs::remove_file(file).unwrap(), |file| change(file, |bytes| bytes[300] ^= 1)];
    for (original, damage) in damages.into_iter().flat_map(|d| [("db", d), ("pending", d)]) {
        place.copy(original, "damaged");
        damage(&damaged.join(segment_file(1)));
        let repaired = block_on(async {
            let mut source = match original {
                "db" => Source::backup(&place.store()).await?,
                _ => Source::folder(&place.path("db")).await?,
            };
            repair(&damaged, &mut source).await
        });
        assert_eq!(repaired.unwrap().len(), 1);
        assert!(!contains(&damaged, "secret-ann") && !contains(&damaged, "secret-old"));
        assert_eq!(subjects(&damaged)[..2], ["-", "bob"]);
    }
}

/// A block that has lost more events than the log's records say does not verify.
#[test]
fn a_redaction_needs_its_own_record() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.visit(&["ann", "bob", "cy"]);
    let between = database.erase("bob").0.position() as usize;
    database.erase("ann").compact();
    let unrecorded = |entries: &[LogEntry]| {
        let mut chains = ChainCheck::default();
        entries.iter().for_each(|entry| chains.check_links(entry).unwrap());
        chains.unrecorded_erasure()
    };
    let all = entries(&place.path("db"));
    assert_eq!((unrecorded(&all[..between]), unrecorded(&all)), (Some(database.1), None));
}

/// A continuous backup of a directory or a server runs while segments are replaced. Every state
/// that it reports is restorable, and the last one has exactly the retained events.
#[test]
fn a_continuous_backup_races_compaction() {
    for is_served in [false, true] {
        let (place, rounds) = (Place::new(), test_size(2, 12));
        let (stream_id, data_dir) = (Database::open(&place.path("db")).1, place.path("db"));
        let config = ServerConfig::development("token").with_data_dir(data_dir);
        let server = Server::start(config).unwrap();
        let (database, stored) = (Database(server.engine().clone(), stream_id), AtomicU64::new(0));
        let (sender, finished) = tokio::sync::oneshot::channel::<()>();
        let remove = || {
            let _sender = sender;
            for round in 0..rounds {
                let before = database.visit(&["old"]);
                database.expire(if round == 0 { 1 } else { 3 });
                database.compact();
                database.visit(&["ann", "bob"]);
                database.erase("ann").compact();
                let goal = if round + 1 == rounds { database.0.last_removal() } else { before };
                wait_until("the backup continues", || stored.load(Ordering::SeqCst) >= goal);
            }
        };
        let mut reported = Vec::new();
        let mut observe = |state: Result<BackupReport, &Error>| {
            reported.push(state.unwrap().position);
            stored.store(state.unwrap().position, Ordering::SeqCst);
        };
        let following = async {
            let config = Config::new([server.local_addr().to_string()]).token("token");
            let source = match is_served {
                true => Source::server(Client::connect(config).await.unwrap()).await,
                false => Source::folder(&place.path("db")).await,
            };
            let (mut source, store) = (source.unwrap(), place.store());
            tokio::select! {
                ended = follow(&mut source, &store, small(), &mut observe) => panic!("{ended:?}"),
                _ = finished => {}
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(remove);
            block_on(following);
        });
        place.verify().unwrap();
        for position in reported {
            restore_new(&place, &place.store(), Position(position), None).unwrap();
            assert!(!contains(&place.path("new"), "secret-ann"), "at {position}");
        }
        assert_eq!(subjects(&place.path("new")), ["-", "bob"]);
    }
}

/// The first backup with `erasures` objects, in plaintext and encrypted, keeps its erasure.
#[test]
fn the_kept_erasures_are_reapplied() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/backups/erasures");
    let (place, kept) = (Place::new(), Store::open(path, &StoreOptions::default()).unwrap());
    for generation in [1, 2] {
        let store =
            kept.clone().with_encryption(Encryption::Keys(keys("1p"))).with_generation(generation);
        block_on(verify(&store, &mut |_, _| {})).unwrap();
        assert_eq!(restore_new(&place, &store, Position(8), None).unwrap().reapplied.len(), 1);
        assert_eq!(subjects(&place.path("new")), ["-", "bob"]);
    }
}

/// A restore has a deleted stream only before its deletion, and never has its erased events.
#[test]
fn deletions_are_restored() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let before = database.visit(&["ann"]);
    place.back_up("db").unwrap();
    let request = kimberlite_wire::DeleteStreamRequest { stream_id: database.1, dry_run: false };
    database.erase("ann").remove(Request::DeleteStream(request));
    place.back_up("db").unwrap();
    place.back_up_to(&renewing(place.store())).unwrap();
    for generation in [1, 2] {
        let (store, new) = (place.store().with_generation(generation), place.path("new"));
        for (point, exists) in [(Position(before), true), (Latest, false)] {
            let restored = restore_new(&place, &store, point, None);
            if exists && generation == 2 {
                // A generation that starts after the deletion has none of the stream's events.
                assert_refused(restored, Removed, "--generation");
                continue;
            }
            restored.unwrap();
            assert!(!contains(&new, "secret-ann"));
            if exists {
                verified(&new);
            }
            let client = embedded(&new);
            assert_eq!(client.stream_by_name("visits").is_ok(), exists);
            client.close().unwrap();
        }
    }
    place.delete_old_generations();
    place.verify().unwrap();
    assert!(!contains(&place.path("backup"), "secret-ann"));
}

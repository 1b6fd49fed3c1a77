//! Backups that have lost their newest objects, as a restore and the next run see them.

use std::fs;
use std::path::PathBuf;

use kimberlite::ErrorCode::{Corruption, ProofInvalid, Storage};
use kimberlite::{Client, Config, Error, Role};
use kimberlite_backup::RestorePoint::{Latest, Position, Time};
use kimberlite_backup::*;
use kimberlite_proof::Signer;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::TIMEOUT;
use kimberlite_wire::{Request, Response};

use crate::common::*;
use crate::ledger::KEY;
use crate::removal::subjects;

const SIGNING_KEY: &str = include_str!("../../../../test-fixtures/proofs/sign.key");

fn sign(database: &Database, tenant_id: u64) -> String {
    database.0.set_signing_keys(Signer::parse_list(SIGNING_KEY).unwrap());
    database.0.ensure_tenant(tenant_id).unwrap();
    let caller = database.0.caller("local", tenant_id, Role::Admin, true);
    let request = Request::SignLedger(Default::default());
    let response = database.0.execute(&caller, request.into(), Default::default(), None, false);
    match kimberlite::core::block_on(response).unwrap().body {
        Response::SignLedger(signed) => signed.checkpoint,
        other => panic!("{other:?}"),
    }
}

fn expecting(checkpoints: &[&str]) -> ExpectedEnd {
    let mut expected = ExpectedEnd::default();
    checkpoints.iter().for_each(|signed| expected.add_checkpoint(signed, KEY).unwrap());
    expected
}

/// Restores into `new`, and returns its subjects. A failure must leave nothing behind.
fn restore_expecting(
    (place, store): (&Place, &Store),
    (point, tenant_id): (RestorePoint, Option<u64>),
    expected: &ExpectedEnd,
) -> Result<Vec<String>, Error> {
    let (new, mut options) = (place.path("new"), RestoreOptions::default());
    (options.encryption, options.tenant_id) = (Encryption::Plaintext, tenant_id);
    options.expected_end = expected.clone();
    _ = fs::remove_dir_all(&new);
    block_on(restore_with(store, &new, point, &options, &mut |_, _| {}))
        .inspect_err(|_| assert!(!new.exists() && !place.path("new.restoring").exists()))?;
    Ok(subjects(&new))
}

/// The backup's files that a step adds.
fn added_by<T>(place: &Place, step: impl FnOnce() -> T) -> (Vec<PathBuf>, T) {
    let (before, result) = (files(&place.path("backup")), step());
    let mut added = files(&place.path("backup"));
    added.retain(|file| !before.contains(file));
    (added, result)
}

/// Deletes files, and the directories that become empty, as a bucket does.
fn lose<'a>(objects: impl IntoIterator<Item = &'a PathBuf>) {
    for object in objects {
        fs::remove_file(object).unwrap();
        object.ancestors().skip(1).take_while(|empty| fs::remove_dir(empty).is_ok()).for_each(drop);
    }
}

fn is_record(object: &&PathBuf) -> bool {
    object.iter().any(|part| part == "erasures")
}

/// At every target, a restore that expects the backup's end either reapplies the erasure or fails.
/// The loss may be that of a whole generation, of the entries alone, or of the records alone.
#[test] // slow
fn a_short_backup_is_not_restored() {
    for (keys, lost) in [("", "all"), ("1", "all"), ("21", "all"), ("", "log"), ("1", "records")] {
        let place = Place::new();
        let keyed = |list: &str| if list.is_empty() { place.store() } else { place.keyed(list) };
        let (database, store) = (Database::open(&place.path("db")), keyed(keys));
        let target = database.visit(&["ann"]);
        let time = place.back_up_to(&keyed(keys.trim_start_matches('2'))).unwrap().timestamp_ns;
        database.visit(&["bob", "cy"]);
        let signed = sign(database.erase("ann"), 1);
        let (newest, report) = added_by(&place, || place.back_up_to(&store).unwrap());
        let check = |is_whole: bool, verifies: bool| {
            for expected in [ExpectedEnd::position(report.position), expecting(&[&signed])] {
                for scope in [(Latest, None), (Position(target), Some(1)), (Time(time), None)] {
                    match restore_expecting((&place, &store), scope, &expected) {
                        restored if is_whole => assert_eq!(restored.unwrap()[0], "-"),
                        restored => assert_refused(restored, Corruption, "does not reach"),
                    }
                }
                let verified = block_on(verify_with(&store, &expected, &mut |_, _| {}));
                assert_eq!(verified.is_ok(), verifies, "{keys}, {lost}: {verified:?}");
            }
        };
        check(true, true);
        lose(newest.iter().filter(|it| lost == "all" || is_record(it) == (lost == "records")));
        check(lost == "records", false);
        assert_refused(place.back_up_to(&store), Corruption, "has refilled it");
        place.back_up_to(&store).unwrap();
        check(true, true);
    }
}

/// Each checkpoint is checked in its tenant's ledger, and proves nothing about what came after it.
#[test]
fn checkpoints_are_checked_one_by_one() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.visit(&["ann"]);
    let (first, second) = (sign(&database, 1), sign(&database, 2));
    place.back_up("db").unwrap();
    place.copy("db", "fork");
    let later = sign(database.erase("ann"), 1);
    let store = place.store();
    let restore = |tenant_id, checkpoints: &[&str]| {
        restore_expecting((&place, &store), (Latest, tenant_id), &expecting(checkpoints))
    };
    assert_eq!(restore(None, &[&first, &second]).unwrap(), ["ann"]);
    assert_refused(restore(None, &[&later, &first, &second]), Corruption, "of tenant 1");
    assert_refused(restore(Some(1), &[&second]), ProofInvalid, "does not belong to tenant 1");
    place.back_up("db").unwrap();
    assert_eq!(restore(None, &[&later, &first, &second]).unwrap(), ["-"]);

    let [forked, foreign] =
        ["fork", "other"].map(|name| sign(Database::open(&place.path(name)).append(1, 1), 1));
    assert_refused(restore(None, &[&forked]), ProofInvalid, "rewritten");
    assert_refused(restore(None, &[&foreign]), ProofInvalid, "another database");
    let forged = first.replacen("/1\n", "/2\n", 1);
    assert_refused(ExpectedEnd::default().add_checkpoint(&forged, KEY), ProofInvalid, "");

    // The backup of a restored database still contains the original's ledger.
    place.restore("restored", Latest).unwrap();
    fs::remove_dir_all(place.path("backup")).unwrap();
    place.back_up("restored").unwrap();
    assert_eq!(restore(None, &[&later]).unwrap(), ["-"]);
}

/// A checkpoint also covers the ledger records that an interrupted restore has written. Damage
/// after the target fails a restore, wherever the expected end is.
#[test]
fn resumed_and_damaged_restores_are_checked() {
    let place = Place::new();
    let (database, store) = (Database::open(&place.path("db")), place.store());
    let target = database.visit(&["ann"]);
    let early = sign(&database, 1);
    let late = sign(database.append(5, 60_000), 1);
    let end = place.back_up("db").unwrap().position;
    let object = &place.objects("large")[3];
    fs::rename(object, place.path("aside")).unwrap();
    let restore = |point, expected| restore_expecting((&place, &store), (point, None), &expected);
    assert_refused(restore(Position(target), expecting(&[&early])), Corruption, "is incomplete");
    assert_refused(
        restore(Position(target), ExpectedEnd::position(end)),
        Corruption,
        "intact only",
    );
    fs::create_dir(object).unwrap();
    assert_refused(place.restore("new", Latest), Storage, "not a file");
    fs::remove_dir(object).unwrap();
    fs::rename(place.path("aside"), object).unwrap();
    // Only a resumed restore can do without the first object.
    change(&place.objects("large")[0], |bytes| bytes[0] ^= 1);
    assert_eq!(restore(Latest, expecting(&[&early, &late])).unwrap().len(), 6);
}

/// A run reports nothing after an unreported run, an interrupted renewal, the deletion of old
/// generations, or a new start. It does report lost entries after each of those.
#[test]
fn only_a_loss_is_a_gap() {
    let place = Place::new();
    let (database, store) = (Database::open(&place.path("db")), place.store());
    let unreported = || {
        block_on(async {
            let source = Source::folder(&place.path("db")).await.unwrap();
            back_up(&mut source.read_only(true), &store, small(), &mut |_, _| {}).await.unwrap();
        });
    };
    let interrupted_renewal = || {
        let (added, _) = added_by(&place, || place.back_up_to(&renewing(place.store())).unwrap());
        let of_new = place.generation(2, "small");
        lose(added.iter().filter(|object| of_new.contains(object)));
    };
    let steps: [&dyn Fn(); 5] = [
        &unreported,
        &|| lose(&added_by(&place, unreported).0),
        &interrupted_renewal,
        &|| place.delete_old_generations(),
        &|| fs::remove_dir_all(place.path("backup")).unwrap(),
    ];
    for step in steps {
        database.append(1, 10);
        step();
        let before = place.back_up_to(&store).unwrap().position;
        let end = database.append(1, 10).0.position();
        lose(&added_by(&place, || place.back_up_to(&store).unwrap()).0);
        let loss = format!("it had reached position {end}, but ended at {before}");
        assert_refused(place.back_up_to(&store), Corruption, &loss);
    }
}

/// Lost objects may only be hidden, so refilling their generation does not complete an erasure.
#[test]
fn a_refilled_generation_keeps_a_request_open() {
    let place = Place::new();
    Database::open(&place.path("db")).visit(&["ann", "bob"]);
    place.back_up_to(&place.keyed("1")).unwrap();
    Database::open(&place.path("db")).erase("ann").compact();
    lose(&place.objects("small"));
    assert_refused(place.back_up_to(&place.keyed("1")), Corruption, "ended at 0");
    let client = embedded(&place.path("db"));
    let blockers = client.query_as::<(String,)>("SELECT blocker FROM _erasures", ());
    assert_eq!(blockers.unwrap(), [("backup".into(),)]);
}

/// A continuous backup reports its events to a server's log, without audit records. After a loss,
/// it ends, and the audit trail shows the step back.
#[test]
fn a_continuous_backup_reports_its_position() {
    let place = Place::new();
    let development = ServerConfig::development("secret");
    let mut settings = development.with_data_dir(place.path("db"));
    settings.removal.enabled = true;
    let (server, store) = (Server::start(settings).unwrap(), place.store());
    let options = BackupOptions { interval: std::time::Duration::from_millis(1), ..small() };
    let connect = async || {
        let config = Config::new([server.local_addr().to_string()]).token("secret");
        let client = Client::connect(config).await.unwrap();
        (client.clone(), Source::server(client).await.unwrap())
    };
    let before = block_on(async {
        let (client, mut source) = connect().await;
        let stream = client.create_stream("visits", kimberlite::DataClass::NonPhi).await.unwrap();
        back_up(&mut source, &store, options, &mut |_, _| {}).await.unwrap();
        let record = fs::read_to_string(place.objects("copy-ids").pop().unwrap()).unwrap();
        let directory = place.path("backup").canonicalize().unwrap();
        let name = format!("{}#{}", directory.display(), &record[..8]);
        let (before, mut ignore) = (files(&place.path("backup")), |_: Result<_, &_>| {});
        let story = async {
            for _ in 0..2 {
                let position = client.append(stream, ["event"]).await.unwrap().position;
                while server.engine().backup_position(&name).unwrap() < position {
                    tokio::time::sleep(options.interval).await;
                }
            }
        };
        tokio::select! {
            ended = follow(&mut source, &store, options, &mut ignore) => panic!("{ended:?}"),
            done = tokio::time::timeout(TIMEOUT, story) => done.unwrap(),
        }
        before
    });
    lose(place.objects("small").iter().filter(|object| !before.contains(object)));
    block_on(async {
        let (client, mut source) = connect().await;
        let mut ignore = |_: Result<_, &_>| {};
        let ended =
            tokio::time::timeout(TIMEOUT, follow(&mut source, &store, options, &mut ignore));
        assert_refused(ended.await.unwrap(), Corruption, "has refilled it");
        let sql = "SELECT count(*), sum(data->>'position' < data->>'previous_position') \
                   FROM _audit WHERE event = 'backup_reported'";
        assert_eq!(client.query_as::<(i64, i64)>(sql, ()).await.unwrap(), [(2, 1)]);
    });
}

/// Size records show the loss of large objects, except for the one that a run may still be writing.
#[test]
fn size_records_prove_a_loss() {
    let place = Place::new();
    Database::open(&place.path("db")).append(4, 60_000);
    place.back_up("db").unwrap();
    lose(&place.objects("small"));
    lose(&place.objects("large").pop());
    place.verify().unwrap();
    lose(&place.objects("large").pop());
    assert_refused(place.verify(), Corruption, "lacks the object");
    assert_refused(place.restored(Latest), Corruption, "--at-position");
}

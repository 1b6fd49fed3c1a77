//! What the audit trail says after a restore or a truncating repair.

use std::path::Path;

use kimberlite::blocking::Client;
use kimberlite::{DataClass, NewEvent};
use kimberlite_backup::RestorePoint::{Latest, Position};
use kimberlite_backup::salvage_database;
use kimberlite_log::{SalvageOptions, open_directory};

use crate::common::*;
use crate::ledger::damage_after;

fn visit(client: &Client, subject: &str) -> u64 {
    let stream = client.create_stream("charts", DataClass::Phi).unwrap();
    client.append(stream, [NewEvent::new("{}").subject(subject)]).unwrap().position
}

fn look_up(client: &Client, person: &str, condition: &str) {
    let sql = format!("SELECT data FROM charts WHERE {condition}");
    client.acting_for(person, "").unwrap().query(&sql, ()).unwrap();
}

/// The rows of `_access` for a condition, oldest first.
fn report(directory: &Path, condition: &str) -> Vec<String> {
    let sql = format!(
        "SELECT concat_ws(' ', acting_for, subject, seen, events) FROM _access \
         WHERE {condition} AND operation <> 'read_log' ORDER BY id, subject"
    );
    let client = embedded(directory);
    let rows: Vec<(String,)> = client.query_as(&sql, ()).unwrap();
    client.close().unwrap();
    rows.into_iter().map(|(row,)| row).collect()
}

/// Returns the position after which dr-a reads ann, and dr-b a patient who is added later.
fn clinic(place: &Place) -> u64 {
    let client = embedded(&place.path("db"));
    let target = visit(&client, "ann");
    look_up(&client, "dr-a", "1");
    visit(&client, "bob");
    look_up(&client, "dr-b", "subject = 'bob'");
    client.close().unwrap();
    target
}

/// Later accesses keep their times, cover no event of the new history, and survive another restore.
#[test]
fn a_restore_carries_later_accesses_over() {
    let (place, second) = (Place::new(), Place::new());
    let (target, new) = (clinic(&place), place.path("new"));
    let time = "SELECT timestamp_ns FROM _access WHERE acting_for = 'dr-a' AND seen = 'possible'";
    let time_in = |directory: &Path| embedded(directory).query_as::<(u64,)>(time, ()).unwrap();
    let original = time_in(&place.path("db"));
    place.back_up("db").unwrap();
    place.restore("new", Position(target)).unwrap();
    let client = embedded(&new);
    visit(&client, "bob");
    client.close().unwrap();
    assert_eq!(report(&new, "subject = 'ann'"), ["dr-a ann possible 1", "ann incomplete 0"]);
    assert_eq!(report(&new, "subject = 'bob'"), ["dr-b bob possible 0", "bob incomplete 0"]);
    assert_eq!(report(&new, "subject = 'cyd'"), ["cyd incomplete 0"]);
    assert_eq!(report(&new, "acting_for = 'dr-b'"), ["dr-b bob possible 0", "dr-b incomplete 0"]);
    assert_eq!(time_in(&new), original);

    std::fs::rename(&new, second.path("db")).unwrap();
    second.back_up("db").unwrap();
    second.restore("new", Position(target)).unwrap();
    assert_eq!(time_in(&second.path("new")), original);
}

/// Findings narrow the report of a restored database that has their key, and otherwise the whole
/// search is reported, even once a new key has taken the place of theirs.
#[test]
fn findings_need_their_own_key() {
    let place = Place::new();
    let client = embedded(&place.path("db"));
    visit(&client, "ann");
    let before_key = visit(&client, "bob");
    look_up(&client, "dr-a", "subject = 'bob'/*found*/");
    let after_key = visit(&client, "cyd");
    look_up(&client, "dr-b", "subject = 'ann'/*found*/");
    visit(&client, "dee");
    look_up(&client, "dr-d", "subject = 'dee'/*found*/");
    client.close().unwrap();
    place.back_up("db").unwrap();
    let all = "subject IN ('ann', 'bob') AND seen = 'possible' AND acting_for < 'dr-c'";
    for (name, target, expected) in [
        ("after", after_key, &["dr-a bob", "dr-b ann"][..]),
        ("before", before_key, &["dr-a ann", "dr-a bob", "dr-b ann", "dr-b bob"]),
    ] {
        place.restore(name, Position(target)).unwrap();
        let client = embedded(&place.path(name));
        look_up(&client, "dr-c", "subject = 'ann'/*found*/");
        client.close().unwrap();
        let expected = Vec::from_iter(expected.iter().map(|it| format!("{it} possible 1")));
        assert_eq!(report(&place.path(name), all), expected);
    }
    let of_dropped = report(&place.path("after"), "subject = 'dee'");
    assert_eq!(of_dropped, ["dr-d dee possible 0", "dee incomplete 0"]);
}

/// Accesses after the backup's end are unknown, so even the newest target leaves a mark.
#[test]
fn every_restore_is_marked() {
    let place = Place::new();
    clinic(&place);
    place.back_up("db").unwrap();
    place.restore("new", Latest).unwrap();
    let found = report(&place.path("new"), "subject = 'bob'");
    assert_eq!(found, ["dr-b bob possible 1", "bob incomplete 0"]);
}

/// A repair carries over the accesses that follow the damaged entry.
#[test]
fn a_truncation_is_marked() {
    let place = Place::new();
    let (target, db) = (clinic(&place), place.path("db"));
    damage_after(&db, target);
    let options = SalvageOptions { at_first_damage: true, dry_run: false };
    salvage_database(open_directory(&db, None).unwrap(), options, false).unwrap();
    let found = report(&db, "subject IN ('ann', 'bob')");
    assert_eq!(found, ["dr-b bob possible 0", "ann incomplete 0", "bob incomplete 0"]);
    assert!(contains(&db, "log_truncated"));
}

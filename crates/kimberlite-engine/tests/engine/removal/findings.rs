//! Values that a caller has found narrow the access report until an erasure destroys their key.

use std::sync::atomic::Ordering;

use data_encoding::HEXLOWER;
use kimberlite_crypto::{KeyRing, decrypt_object};
use kimberlite_wire::*;

use super::access_report::report;
use super::site::*;
use super::stored::{fixture, open_directory, save};
use crate::audit_subjects::run;
use crate::state::names;
use crate::support::*;

fn clinic() -> (Site, u64) {
    let site = Site::new(1);
    let visits = site.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    site.visit(visits, "p/a");
    site.pass_hours(5);
    site.visit(visits, "p/b p/c p/d");
    (site, visits)
}

fn join(site: &Site, principal: &str, subjects: &[&str]) {
    let reader = client(&site.engine, principal, 1, Role::Reader);
    for subject in subjects {
        run(&reader, "SELECT id FROM visits WHERE subject = ?/*found*/", &[subject]);
    }
}

/// What somebody with the database's files can decrypt.
fn recoverable(site: &Site) -> String {
    let records =
        run(site, "SELECT data ->> 'findings' FROM _audit WHERE event = 'query_found'", &[]);
    let mut found = Vec::new();
    for name in names(&site.disk, "") {
        let file = kimberlite_testbed::with_decompressed(&site.disk.content(&name).unwrap());
        let texts = file.split(|byte| *byte == 2).filter_map(|rest| rest.get(..44));
        for key in texts.filter_map(|text| KeyRing::parse(str::from_utf8(text).ok()?).ok()) {
            let objects = records.iter().map(|text| HEXLOWER.decode(text.as_bytes()).unwrap());
            found.extend(objects.flat_map(|it| decrypt_object(&key, "the field findings", &it)));
        }
    }
    lossy(&found.concat())
}

/// Whomever an erasure concerns, the join then counts as one search of the whole stream.
#[test]
fn every_erasure_destroys_the_findings() {
    for erased in ["p/a", "p/d", "by offset"] {
        let (site, visits) = clinic();
        join(&site, "ann", &["p/a", "p/b", "p/b"]);
        site.engine.close();
        let site = site.on(site.disk.duplicate());
        assert_eq!([report(&site, "p/b"), report(&site, "p/c")], ["possible ann visits 1", ""]);
        assert!(recoverable(&site).contains("p/a"));

        let is_by_offset = erased == "by offset";
        site.erase(if is_by_offset { at_offsets(visits, &[0]) } else { of_subject(erased) })
            .unwrap();
        assert_eq!([report(&site, "p/b"), report(&site, "p/c")], ["possible ann visits 1"; 2]);
        site.compact();
        assert_eq!(recoverable(&site), "");
        assert_eq!(site.text("SELECT state FROM _erasures"), "complete");
    }
}

/// A caller's table can still list an erased subject, which must not return to the trail.
#[test]
fn later_findings_omit_an_erased_subject() {
    let (site, _) = clinic();
    join(&site, "ann", &["p/a"]);
    site.erase(of_subject("p/a")).unwrap();
    site.compact();
    site.pass_hours(1);
    join(&site, "bob", &["p/a", "p/b"]);
    let reader = client(&site.engine, "cy", 1, Role::Reader);
    let of_all = "SELECT id FROM _events WHERE subject IN (?/*found*/, ?/*found*/)";
    run(&reader, of_all, &["p/a", "p/c"]);
    let found = recoverable(&site);
    assert!(found.contains("p/b") && found.contains("p/c") && !found.contains("p/a"), "{found}");
    assert_eq!(report(&site, "p/a"), "incomplete visits 0");
    assert_eq!(report(&site, "p/c"), "possible ann visits 1, possible cy visits 1");
    assert_eq!(report(&site, "p/d"), "possible ann visits 1");
}

/// An access to expired events stays listed, until a request for any subject erases the key.
#[test]
fn findings_outlive_an_expiry() {
    let (site, _) = clinic();
    join(&site, "ann", &["p/a", "p/b"]);
    site.policy(expiring("visits", 3));
    site.expire().unwrap();
    assert_eq!(report(&site, "p/a"), "incomplete visits 0, possible ann visits 0");
    super::filings::file(&site, &["p/a"]);
    super::filings::decide(&site, super::filings::ACCEPT);
    site.compact();
    assert_eq!((&*recoverable(&site), &*report(&site, "p/a")), ("", "incomplete visits 0"));
}

/// A lookup stays in the report after its statement's start record has expired and its key is gone.
#[test]
fn a_lookup_outlives_its_start_record() {
    let (site, _) = clinic();
    join(&site, "ann", &["p/a"]);
    site.clock.0.fetch_add(30_000_000_000, Ordering::SeqCst);
    join(&site, "ann", &["p/b"]);
    let stream_id = site.id_of("_audit").unwrap();
    site.policy(SetPolicyRequest { stream_id, expire_after_ms: 20_000, ..Default::default() });
    site.expire().unwrap();
    assert_eq!(site.count("SELECT count(*) FROM _audit WHERE event = 'query_started'"), 0);
    site.erase(of_subject("p/d")).unwrap();
    assert!(report(&site, "p/b").contains("possible ann visits 1"), "{}", report(&site, "p/b"));
}

/// The subjects of a request that a hold keeps open are not taken for keys, in either direction.
#[test]
fn keys_are_erased_around_open_requests() {
    let (site, _) = clinic();
    join(&site, "ann", &["p/a"]);
    site.hold(0, "p/d");
    site.erase(of_subject("p/d")).unwrap();
    join(&site, "bob", &["p/a", "p/b"]);
    assert_eq!(report(&site, "p/a"), "possible ann visits 1, possible bob visits 1");
    assert_eq!(report(&site, "p/c"), "");
    site.erase(of_subject("p/a")).unwrap();
    site.compact();
    assert_eq!(recoverable(&site), "");
    assert_eq!(site.text("SELECT group_concat(blocker) FROM _erasures"), "hold");
}

/// The records of two lookups differ in neither their size nor their totals.
#[test]
fn records_of_findings_look_alike() {
    let (site, visits) = clinic();
    let long = "x".repeat(255);
    site.visit(visits, &format!("{long} {long}"));
    join(&site, "ann", &["p/a", &long, &long]);
    site.engine.close();
    let sql = "SELECT event, count(*), count(rows), count(DISTINCT length(data ->> 'findings')) \
               FROM _audit WHERE principal = 'ann' GROUP BY 1";
    let expected = ["query_ended 1 0 0", "query_found 2 0 1", "query_started 1 0 0"];
    assert_eq!(run(&site.on(site.disk.duplicate()), sql, &[]), expected);
}

/// A stored key still decrypts its stored findings.
#[test]
fn the_format_of_findings_does_not_change() {
    let fixture = fixture("findings");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let (site, _) = clinic();
        join(&site, "ann", &["p/a", "p/c"]);
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        let sql = "SELECT subject FROM _access WHERE principal = 'ann' ORDER BY 1";
        assert_eq!(run(&admin, sql, &[]), ["p/a", "p/c"]);
    }
}

//! An erasure finds the audit records that mention its subject without reading the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite_engine::{AdminAct, Engine, EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_testbed::{seeds, wait_until};
use kimberlite_wire::*;
use serde_json::{Value as Json, json};

use super::site::*;
use crate::audit_subjects::run;
use crate::gated_disk::{GatedDisk, work_of};
use crate::released::versions;
use crate::sql_index::Random;
use crate::state::{names, on};
use crate::support::*;

/// Adds an audit record that contains a text.
pub fn note(site: &Site, text: &str) {
    let (option, before) = ("note".into(), Json::Null);
    let act = AdminAct::OptionChanged { option, before, value: json!([{ "text": text }]) };
    block_on(site.engine.record_act(1, None, "", &act)).unwrap();
}

pub fn wait_for_footers(disk: &FaultyDisk) {
    wait_until("every complete segment has a footer and a merged run", || {
        let is_counted = |name: &&String| !name.contains('.') && name.matches('-').count() < 3;
        let count = |prefix| names(disk, prefix).iter().filter(is_counted).count();
        let complete = count("segment-") - 1;
        let merged = (0..8).map(|digit| complete >> (2 * digit) & 3).sum::<usize>();
        count("footer-0-") >= complete && count("index-") == merged
    });
}

fn strings(value: &Json) -> Vec<String> {
    match value {
        Json::String(text) => vec![text.clone()],
        Json::Array(values) => values.iter().flat_map(strings).collect(),
        Json::Object(fields) => fields.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

/// The rule of the receipt, applied to one string.
fn mentions(text: &str, subject: &str) -> bool {
    let hex: String = subject.bytes().map(|byte| format!("{byte:02x}")).collect();
    let (subject, is_word) = (subject.to_ascii_lowercase(), |c: char| c.is_ascii_alphanumeric());
    let joins = |left: &str, right: &str| left.ends_with(is_word) && right.starts_with(is_word);
    let is_in = |text: &str| {
        let mut found = text.match_indices(&subject);
        found.any(|(at, s)| !joins(&text[..at], s) && !joins(s, &text[at + s.len()..]))
    };
    kimberlite_log::unquoted_layers(text).any(|text| {
        let mut blobs = text.split("x'").skip(1).filter_map(|rest| rest.split('\'').next());
        is_in(&text) || is_in(&text.replace("''", "'")) || blobs.any(|blob| blob.contains(&hex))
    })
}

/// Compares each subject's receipt with a scan of the whole trail, and returns the total.
fn compare_with_scan(officer: &Client, subjects: impl IntoIterator<Item = String>) -> usize {
    let (mut trail, mut total) = (Vec::new(), 0);
    for subject in subjects {
        let request =
            EraseRequest { reference: "ref".into(), dry_run: true, ..of_subject(&subject) };
        let found = officer.erase(request).unwrap().audit_records;
        let new =
            run(officer, "SELECT text FROM _audit WHERE id >= ?", &[&trail.len().to_string()]);
        trail.extend(new.iter().map(|record| strings(&serde_json::from_str(record).unwrap())));
        let count = |records: &[Vec<String>]| {
            records.iter().filter(|texts| texts.iter().any(|t| mentions(t, &subject))).count()
        };
        // The last record is that of this dry run.
        let expected =
            count(&trail[..trail.len() - 1]) + count(&[vec!["root".into(), "ref".into()]]);
        assert_eq!(found, expected as u64, "{subject:?}");
        total += expected;
    }
    total
}

/// Texts in any case, script and quoting are found in recent segments and in runs.
#[test] // slow
fn the_index_finds_what_a_scan_finds() {
    const WORDS: [&str; 10] = ["a", "B", "7", "n", "é", "患", "/", "'", "\\", "-"];
    const QUOTING: [&str; 12] =
        ["''", "\\\\", "\\u0061", "\\U00E9", "\\n", "\n", "\u{8}", "\u{c}", "X'", "61", "\"", " "];
    for seed in seeds(1, 40) {
        let (site, mut random) = (Site::new(seed), Random(seed + 1));
        let (filler, all) = (site.stream("filler"), [&WORDS[..], &QUOTING].concat());
        let mut text = |parts: &[&'static str], max_len| -> String {
            let len = 1 + random.below(max_len);
            (0..len).map(|_| random.of(parts)).collect()
        };
        for _ in 0..40 {
            (0..10).for_each(|_| note(&site, &text(&all, 12)));
            site.append(filler, &[&[0; 30_000]]).unwrap();
        }
        let long = "a/b/c/d/e/f/g/h/i/j/k/7";
        note(&site, long);
        wait_for_footers(&site.disk);
        assert!(names(&site.disk, "segment-").len() > 17);
        let subjects = (0..60).map(|_| text(&WORDS, 3)).chain([long.to_string()]);
        assert!(compare_with_scan(&site, subjects) > 400);
    }
}

/// A backslash within a word or a blob literal does not hide a mention.
#[test]
fn escaped_letters_are_found() {
    let site = Site::new(1);
    for text in [r"LIKE 'p\7' ESCAPE '\'", r"p\\7", r"x'70\37'", r"p\70"] {
        note(&site, text);
    }
    assert_eq!(compare_with_scan(&site, ["p7".to_string()]), 3);
}

/// The footers of released versions list no words.
#[test]
fn trails_of_released_versions_are_searched() {
    for version in versions() {
        let folder = tempfile::tempdir().unwrap();
        unpack(&version.join("closed"), folder.path());
        let options =
            EngineOptions { segment_bytes: 1 << 16, ..EngineOptions::folder(folder.path()) };
        let officer = officer(open(options));
        let texts = BTreeSet::from_iter(officer.audited().iter().flat_map(strings));
        let subjects = Vec::from_iter(texts.into_iter().filter(|t| (1..60).contains(&t.len())));
        assert!(compare_with_scan(&officer, subjects.clone()) > subjects.len(), "{version:?}");
    }
}

/// Each database hashes with its own random key, which decides whether two keys share a page of the
/// index. Comparisons of reads allow for this much.
pub const CHANCE_BYTES: usize = 16 << 10;

/// The bytes that an erasure and an expiry read after a restart.
fn work_after(rounds: usize) -> [usize; 2] {
    let site = Site::new(1);
    let visits = site.stream("visits");
    let policy = SetPolicyRequest { whole_stream: true, ..expiring("cart-", 1) };
    site.policy(policy);
    site.visit(visits, "patient/0");
    (0..3).for_each(|_| note(&site, "SELECT * FROM visits WHERE subject = 'patient/0'"));
    for round in 1..=rounds {
        for n in 0..50 {
            note(
                &site,
                &format!("SELECT * FROM visits WHERE subject = 'patient/{round}{n}' LIMIT 0"),
            );
        }
        let (cart, subject) = (site.stream(&format!("cart-{round}")), format!("patient/{round}"));
        site.visit(cart, &subject);
        site.erase(of_subject(&subject)).unwrap();
        site.pass_hours(2);
        site.expire().unwrap();
        assert_eq!(site.delete_stream(cart), Ok(true));
    }
    // Segments without a footer are read once, so the last one gets no audit records.
    (0..3).for_each(|_| _ = site.append(visits, &[&[0; 40_000]]).unwrap());
    site.visit(site.stream("cart-last"), "other");
    site.pass_hours(2);
    wait_for_footers(&site.disk);
    site.engine.close();
    let storage = Storage::Disk(Arc::new(GatedDisk::over(site.disk.clone())));
    let (clock, index_cache_bytes) = (site.clock.clone(), 1 << 20);
    let options = EngineOptions { storage, clock, index_cache_bytes, ..on(&site.disk) };
    let officer = officer(Engine::open(options).unwrap());
    let erase = || {
        let done = officer.erase(of_subject("patient/0")).unwrap();
        assert_eq!((done.erased, done.audit_records), (1, 3));
    };
    let expire = || assert_eq!(officer.expire().unwrap().expired, 1);
    [work_of(erase), work_of(expire)].map(|work| work.read_bytes)
}

/// Ten times the audit records, erasures, expiries and deleted streams cost little more.
#[test] // slow
fn work_does_not_follow_history() {
    let [short, long] = [7, 70].map(work_after);
    println!("{short:?} {long:?}");
    let is_similar = |at: usize| long[at] < 2 * short[at] + CHANCE_BYTES;
    assert!((0..2).all(is_similar), "{short:?} and {long:?}");
}

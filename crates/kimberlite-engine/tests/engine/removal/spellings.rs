//! What an erasure's exact subjects miss: similar spellings, and events without a subject.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{AttributeFilter, FsDisk, ReadOnlyLog};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;
use serde_json::Value as Json;

use super::mentions::wait_for_footers;
use super::residue::{SPELLING_KEYS, run_keys};
use super::site::*;
use super::stored::{fixture, open_directory};
use crate::damage::flip;
use crate::gated_disk::GatedDisk;
use crate::state::{names, on, segments_only};
use crate::support::*;

/// A subject as it is given, and as it is stored.
const SPELLINGS: [(&str, &str); 7] = [
    ("patient/7", "patient/ 7"),
    ("Ada Lovelace", "Ada  Lovelace"),
    ("émile Zola", "Émile zoLA"),
    ("mrn/ 5", "MRN/5"),
    ("lab/1", "lab/1\u{a0}"),
    ("STRASSE/2", "Straße/2"),
    ("1000", "1 000"),
];

fn phi_stream(client: &Client, name: &str) -> u64 {
    client.create_stream(name, DataClass::Phi).unwrap().stream_id
}

/// Moves everything that was written so far into indexed segments.
fn complete_segments(site: &Site) {
    let filler = site.stream("filler");
    (0..10).for_each(|_| _ = site.append(filler, &[&[0; 40_000]]).unwrap());
    wait_for_footers(&site.disk);
}

fn similar_spellings(client: &Client, subjects: &[&str]) -> Vec<String> {
    let request = EraseRequest { reference: "preview".into(), dry_run: true, ..Default::default() };
    let subjects = Vec::from_iter(subjects.iter().map(ToString::to_string));
    let done = client.call(Tagged::from(Request::Erase(request)).with(tag::SUBJECTS, subjects));
    let findings: ErasureFindings = done.unwrap().tags.or_default(tag::FINDINGS);
    findings.subjects.iter().map(|finding| finding.similar.join("|")).collect()
}

/// Erases a subject that has an event, and returns the reference of the complete request.
fn complete_erasure(client: &Client, subject: &str, prefix: &str) -> String {
    let request = EraseRequest { prefix: prefix.into(), ..of_subject(subject) };
    let reference = request.reference.clone();
    assert!(client.erase(request).unwrap().erased > 0);
    client.compact();
    reference
}

fn without_subject(client: &Client, reference: &str) -> u64 {
    let id = client.count(&format!("SELECT id FROM _attestations WHERE erasure = '{reference}'"));
    let text = client.text(&format!("SELECT text FROM _audit WHERE id = {id}"));
    serde_json::from_str::<Json>(&text).unwrap()["without_subject"].as_u64().unwrap()
}

/// A search finds each spelling among few and many streams, in the newest segment, in runs, and
/// after the index was deleted.
#[test]
fn every_similar_spelling_is_found() {
    let (given, stored): (Vec<_>, Vec<_>) = SPELLINGS.into_iter().unzip();
    for streams in [1, 70] {
        let site = Site::new(1);
        let ids = Vec::from_iter((0..streams).map(|number| site.stream(&format!("s{number}"))));
        for (subject, stream_id) in stored.iter().zip(ids.iter().cycle()) {
            // Fewer blocks would be read without asking the index.
            (0..20).for_each(|_| site.visit(*stream_id, "patient/70"));
            site.write(*stream_id, &[event("other", "x"), event(subject, "x")]);
        }
        assert_eq!(similar_spellings(&site, &given), stored);
        complete_segments(&site);
        assert_eq!(similar_spellings(&site, &given), stored);
        assert!(ids.iter().all(|stream_id| site.verify(*stream_id).unwrap().valid));
        site.engine.close();
        assert_eq!(similar_spellings(&site.on(segments_only(&site.disk)), &given), stored);
    }
}

/// The key of a folded spelling could confirm a guess, so it leaves with its event.
#[test]
fn spellings_leave_with_their_events() {
    let site = Site::new(1);
    site.write(site.stream("visits"), &[event("Ada Lovelace", "x"), event("patient/7", "x")]);
    complete_segments(&site);
    let spellings = || {
        let runs = names(&site.disk, "index-").into_iter();
        let keys = runs.flat_map(|run| run_keys(&site.disk, &run));
        // The key of the events without a subject is even.
        keys.filter(|(major, _)| major >> 40 == SPELLING_KEYS && major % 2 == 1).count()
    };
    assert_eq!(spellings(), 1);
    complete_erasure(&site, "Ada Lovelace", "");
    assert_eq!(spellings(), 0);
}

/// The count has the readable events of the scope's PHI streams, up to the request's position.
#[test]
fn a_statement_counts_the_events_without_a_subject() {
    for (other_streams, is_indexed) in [(0, false), (0, true), (70, false), (70, true)] {
        let site = Site::new(1);
        (0..other_streams).for_each(|number| _ = phi_stream(&site, &format!("care-{number}")));
        let expired = phi_stream(&site, "care-expired");
        site.append(expired, &[b"old", b"old"]).unwrap();
        site.policy(expiring("care-expired", 1));
        site.pass_hours(2);
        site.expire().unwrap();
        site.pack_blocks("care-mixed");
        let [plain, mixed, outside] =
            ["care-plain", "care-mixed", "billing"].map(|name| phi_stream(&site, name));
        for stream_id in [plain, expired, outside, site.stream("care-public")] {
            site.append(stream_id, &[b"1", b"2", b"3"]).unwrap();
        }
        let subjects = ["", "a", "", "b", "", "", "c"];
        let with_subject = |subject: &str| match subject {
            "" => NewEvent::new("x").event_type("visit"),
            _ => event(subject, "x"),
        };
        site.write(mixed, &subjects.map(with_subject));
        if is_indexed {
            complete_segments(&site);
        }
        site.erase(at_offsets(plain, &[1])).unwrap();
        site.erase(EraseRequest { reference: "mixed".into(), ..at_offsets(mixed, &[4]) }).unwrap();
        assert!(site.verify(plain).unwrap().valid && site.verify(mixed).unwrap().valid);
        let care = complete_erasure(&site, "a", "care-");
        let everywhere = complete_erasure(&site, "b", "");
        site.append(plain, &[b"later"]).unwrap();
        let counts = [&care, &everywhere].map(|reference| without_subject(&site, reference));
        assert_eq!(counts, [2 + 3 + 3, 2 + 3 + 3 + 3], "{other_streams} {is_indexed}");
        assert!(site.verify(plain).unwrap().valid && site.verify(mixed).unwrap().valid);
    }
}

/// The index has the count, so a statement neither reads old events nor fails if they are damaged.
#[test]
fn a_statement_reads_no_indexed_events() {
    let site = Site::new(1);
    let [notes, visits] = ["notes", "visits"].map(|name| phi_stream(&site, name));
    site.append(notes, &[&[b'd'; 2_000]]).unwrap();
    (0..100).for_each(|_| _ = site.append(notes, &[&[b'n'; 20_000]]).unwrap());
    complete_segments(&site);
    site.visit(visits, "a");
    let reference = complete_erasure(&site, "a", "");
    site.engine.close();
    flip(&site.disk, &[b'd'; 2_000]);

    let disk = Arc::new(GatedDisk::over(site.disk.clone()));
    let (storage, clock) = (Storage::Disk(disk.clone()), site.clock.clone());
    let options = EngineOptions { storage, clock, index_cache_bytes: 1 << 20, ..on(&site.disk) };
    let officer = officer(Engine::open(options).unwrap());
    assert_eq!(without_subject(&officer, &reference), 101);
    let bytes = disk.take_query_bytes();
    assert!((1..200_000).contains(&bytes), "{bytes} bytes");
}

/// The runs of a released database lack these keys, so they rule out nothing until they have them.
#[test]
fn runs_of_released_databases_get_the_keys() {
    let directory = tempfile::tempdir().unwrap();
    unpack(&fixture("data/0.1.1-0767c815/running"), directory.path());
    let options = EngineOptions { read_only: true, ..EngineOptions::folder(directory.path()) };
    let reader = root(&Engine::open(options).unwrap());
    let visits = reader.id_of("visits").unwrap();
    assert!(reader.verify(visits).unwrap().valid);
    reader.engine.close();

    let log = ReadOnlyLog::open(Arc::new(FsDisk::new(directory.path()))).unwrap();
    let (index, first) = (log.reader.index(), OffsetSet::from_iter(std::iter::once(0..1)));
    assert_eq!(index.count_without_subject(visits, &first), Ok((0, first.clone())));
    let unknown = ["nobody".to_string()];
    let exact = AttributeFilter::new(&[""; 0], &unknown);
    let similar = AttributeFilter::for_similar_subjects(&unknown);
    for (filter, is_candidate) in [(exact, false), (similar, true)] {
        let streams = index.streams_with(&filter, log.last_index, &|| true).unwrap();
        let blocks = index.candidates(visits, &filter, 0..1, false).unwrap().unwrap().blocks;
        assert_eq!([streams.contains(&visits), !blocks.is_empty()], [is_candidate; 2]);
    }
    // Wine cannot replace a file that is still open.
    drop((reader, log));

    let admin = open_directory(directory.path(), false);
    admin.visit(phi_stream(&admin, "new"), "a");
    let reference = complete_erasure(&admin, "a", "");
    assert_eq!(without_subject(&admin, &reference), 4);
    wait_until("the old segments have the keys", || {
        let log = ReadOnlyLog::open(Arc::new(FsDisk::new(directory.path())));
        let counted = log.and_then(|log| log.reader.index().count_without_subject(visits, &first));
        counted == Ok((1, OffsetSet::default()))
    });
    assert_eq!(without_subject(&admin, &reference), 4);
}

/// The receipt counts the names that mention the subject now, among streams that come and go.
#[test]
fn a_receipt_counts_the_streams_that_name_the_subject() {
    let site = Site::new(1);
    let named_streams = || {
        let done = site.erase(of_subject("patient-7")).unwrap();
        let signed = site.proven(done.audit_stream_id, done.audit_offset).unwrap().data;
        serde_json::from_slice::<Json>(&signed).unwrap()["other_mentions"]["streams"].clone()
    };
    let ids = Vec::from_iter((0..80).map(|number| site.stream(&format!("patient-{number}"))));
    site.stream("doctor-7");
    assert_eq!(named_streams(), 1);
    site.stream("letters-Patient-7-sent");
    assert_eq!(named_streams(), 2);
    ids.into_iter().for_each(|stream_id| assert_eq!(site.delete_stream(stream_id), Ok(true)));
    assert_eq!(named_streams(), 1);
    site.stream("patient-7");
    assert_eq!(named_streams(), 2);
}

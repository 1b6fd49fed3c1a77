//! Requests that the database owns: several subjects, crashes, the last search and decisions.

use bytes::Bytes;
use kimberlite_log::{DiskFault, UnsyncedWrites};
use kimberlite_wire::*;
use serde_json::{Value as Json, json};

use super::requests::{blockers, reapply, reopened, settle, status};
use super::site::*;
use super::stored::{fixture, open_directory, save};
use crate::support::*;

const ERASE_KEPT: ErasureDecision = ErasureDecision {
    erase_kept: true,
    erase_new: false,
    keep_new: false,
    accept_unmatched: false,
};
pub const ERASE_NEW: ErasureDecision =
    ErasureDecision { erase_kept: false, erase_new: true, ..ERASE_KEPT };
const KEEP_NEW: ErasureDecision =
    ErasureDecision { erase_kept: false, keep_new: true, ..ERASE_KEPT };
pub const ACCEPT: ErasureDecision =
    ErasureDecision { erase_kept: false, accept_unmatched: true, ..ERASE_KEPT };

type Done = Result<(EraseResponse, ErasureFindings), Error>;

pub fn r() -> EraseRequest {
    EraseRequest { reference: "r".into(), ..Default::default() }
}

pub fn listing(request: EraseRequest, subjects: &[&str]) -> Tagged<Request> {
    let mut tagged = Tagged::from(Request::Erase(request));
    tagged.tags.set(tag::SUBJECTS, Vec::from_iter(subjects.iter().map(ToString::to_string)));
    tagged
}

pub fn deciding(request: EraseRequest, decision: ErasureDecision) -> Tagged<Request> {
    let mut tagged = Tagged::from(Request::Erase(request));
    tagged.tags.set(tag::DECISION, decision);
    tagged
}

pub fn send(site: &Client, request: Tagged<Request>) -> Done {
    let done = block_on(site.engine.execute(&site.caller, request, Bytes::new(), None, true))?;
    let Response::Erase(body) = done.body else { panic!("another response") };
    Ok((body, done.tags.or_default(tag::FINDINGS)))
}

pub fn file(site: &Client, subjects: &[&str]) -> (EraseResponse, ErasureFindings) {
    send(site, listing(r(), subjects)).unwrap()
}

pub fn decide(site: &Client, decision: ErasureDecision) -> (EraseResponse, ErasureFindings) {
    send(site, deciding(r(), decision)).unwrap()
}

fn accept_similar(site: &Client) -> ErasureFindings {
    let request = deciding(r(), ErasureDecision::default()).with(tag::ACCEPT_SIMILAR, true);
    send(site, request).unwrap().1
}

/// The statement after a compaction, without its time and signer.
pub fn statement(site: &Client) -> Result<Json, ErrorCode> {
    status_of(site);
    site.compact();
    let ids = site.query("SELECT id FROM _attestations WHERE erasure = 'r'").map_err(|e| e.code)?;
    let Value::Int64(id) = ids[0][0] else { panic!("{ids:?}") };
    let text = site.text(&format!("SELECT text FROM _audit WHERE id = {id}"));
    let all: Json = serde_json::from_str(&text).unwrap();
    let mut scope = all["scope"].clone();
    for element in scope.as_array_mut().unwrap() {
        assert!(element.as_object_mut().unwrap().remove("position").unwrap().is_u64());
    }
    Ok(json!([scope, all["erased"], all["kept"], all["unmatched"]]))
}

fn status_of(site: &Client) {
    let request = RemovalStatusRequest { reference: "r".into(), compact: false };
    drop(call!(site, RemovalStatus, request));
}

pub fn everywhere() -> Json {
    json!([{ "by": "subject", "streams": "*" }])
}

/// Starts or renews a worker of `visits`, which commits all events if `catches_up` is set.
fn worker(site: &Client, catches_up: bool) {
    let heartbeat = |commits| {
        let request = GroupHeartbeatRequest {
            name: "letters".into(),
            worker: 1,
            partition_count: 1,
            filter: EventFilter::default().stream_prefix("visits"),
            commits,
            ..Default::default()
        };
        call!(site, GroupHeartbeat, request).unwrap().owned.remove(0)
    };
    let lease = heartbeat(Vec::new());
    if catches_up {
        heartbeat(vec![PartitionLease {
            place: Place::before(site.engine.position() + 1),
            ..lease
        }]);
    }
}

/// A request that has found a letter, which a worker wrote after the erasure of `person/a`.
fn with_new_letter() -> Site {
    let site = Site::new(1);
    let [visits, letters] = ["visits", "letters"].map(|name| site.stream(name));
    site.visit(visits, "person/a b");
    worker(&site, false);
    assert_eq!(file(&site, &["person/a"]).0.erased, 1);
    site.pass_hours(1);
    site.compact();
    worker(&site, false);
    assert_eq!(blockers(&site), "reader letters");
    site.visit(letters, "person/a");
    worker(&site, true);
    assert_eq!(blockers(&site), "new_events 1");
    site
}

/// After a crash at any disk operation, either nothing has happened, or the database erases every
/// subject by itself. It leaves alone a person who has returned since, and forgets the subjects.
#[test] // slow
fn a_request_survives_a_crash() {
    let prepared = Site::new(1);
    let large = prepared.packed_stream("large");
    (0..5).for_each(|_| prepared.visit(large, &["first/a b"; 1_100].join(" ")));
    prepared.visit(prepared.stream("other"), "second/a");
    prepared.engine.close();
    let left = |site: &Site| site.count("SELECT count(*) FROM _events WHERE subject LIKE '%/a'");
    let mut stages = std::collections::BTreeSet::new();
    for operation in 0.. {
        let before = prepared.on(prepared.disk.duplicate());
        before.disk.fail_at(before.disk.operations() + operation, DiskFault::Crash);
        if send(&before, listing(r(), &["first/a", "second/a"])).is_ok() {
            break;
        }
        let site = before.on(before.disk.power_cycle(UnsyncedWrites::Random));
        let stage = (left(&site), blockers(&site));
        if !stages.insert(stage.clone()) || stage.1.is_empty() {
            assert!(stage.0 == 5_501 || !stage.1.is_empty());
            continue;
        }
        if stage.1.starts_with("erasing") {
            site.visit(site.stream("other"), "second/a");
            block_on(site.engine.run_erasures()).unwrap();
            assert_eq!((left(&site), &*blockers(&site)), (1, "new_events 1, member"));
            decide(&site, ERASE_NEW);
        }
        let [scope, _, kept, unmatched] =
            serde_json::from_value::<[Json; 4]>(statement(&site).unwrap()).unwrap();
        assert_eq!((scope, kept, unmatched, left(&site)), (everywhere(), json!(0), json!(0), 0));
        assert!(!site.stores("first/a") && !site.stores("second/a"), "{stage:?}");
    }
    assert!(stages.contains(&(5_501, "erasing".into())), "{stages:?}");
    assert!(stages.iter().any(|(left, _)| (1..5_500).contains(left)), "{stages:?}");
}

/// New events stay until a person decides. A resent decision does not erase the next findings.
#[test]
fn new_events_wait_for_a_person() {
    for site in reopened(&with_new_letter()) {
        assert_eq!(statement(&site), Err(ErrorCode::Retained));
        let preview = send(&site, deciding(EraseRequest { dry_run: true, ..r() }, ERASE_NEW));
        assert_eq!(preview.map(|(done, _)| done.erased - done.erased_earlier), Ok(1));
        assert_eq!(site.texts("letters"), "<person/a>");
        let call = deciding(r(), ERASE_NEW).with(tag::START_POSITION, 1).with(tag::CALL_TOKEN, 7);
        site.visit(site.stream("letters"), "person/a");
        send(&site, call.clone()).unwrap();
        site.pass_hours(1);
        worker(&site, true);
        for _ in 0..2 {
            assert_eq!(send(&site, call.clone()).unwrap().1.new_events, 1);
            assert_eq!(site.texts("letters"), "-<person/a>");
        }
        assert_eq!(decide(&site, KEEP_NEW).1.new_events, 0);
        assert_eq!(statement(&site), Ok(json!([everywhere(), 2, 1, 0])));
        // The offset of the kept event would link its subject to the erased ones.
        let sql = "SELECT text ->> 'ranges' FROM _audit WHERE event = 'erasure_previewed'";
        assert_eq!(site.text(sql), "[]");
    }
}

/// A request notices that its new events were erased in another way.
#[test]
fn erased_findings_need_no_decision() {
    let site = with_new_letter();
    site.erase(at_offsets(site.id_of("letters").unwrap(), &[0])).unwrap();
    worker(&site, true);
    assert_eq!(statement(&site), Ok(json!([everywhere(), 1, 0, 0])));
    assert!(!site.stores("person/a"));
}

/// The reference suffices to erase what a hold has kept, and that erases nothing else. No hold or
/// period keeps the stored subjects, and no client sees them or their erasure.
#[test]
fn kept_events_wait_for_a_person() {
    let site = Site::new(1);
    let visits = site.stream("visits");
    site.visit(visits, "person/a");
    site.hold(0, "");
    assert_eq!(file(&site, &["person/a"]).0.kept, 1);
    assert_eq!(decide(&site, ERASE_KEPT).0.kept, 1);
    site.visit(visits, "person/a");
    site.release();
    site.compact();
    assert_eq!(blockers(&site), "repeat visits 1");
    let (done, findings) = decide(&site, ERASE_KEPT);
    assert_eq!((done.erased, findings.new_events, &*site.texts("visits")), (1, 1, "-<person/a>"));
    decide(&site, ERASE_NEW);
    assert_eq!(statement(&site), Ok(json!([everywhere(), 2, 0, 0])));

    site.hold(0, "");
    site.policy(SetPolicyRequest { keep_for_ms: HOUR_MS, locked: true, ..Default::default() });
    file(&site, &["person/nobody"]);
    decide(&site, ACCEPT);
    site.compact();
    assert!(!site.stores("person/"));
    assert_eq!(site.count("SELECT count(*) FROM _removals"), 2);
    assert_eq!(site.text("SELECT group_concat(name) FROM _streams"), "visits");
    for stream_id in visits + 1..visits + 4 {
        assert_eq!(code(site.raw_read(stream_id, 0, 100)), ErrorCode::StreamNotFound);
        assert_eq!(code(site.erase(at_offsets(stream_id, &[]))), ErrorCode::StreamNotFound);
    }
}

/// Only subjects that differ in case or spaces are suggested. The statement waits for a
/// confirmation, and then counts the subjects.
#[test]
fn an_unmatched_subject_needs_a_confirmation() {
    let site = Site::new(1);
    let subjects = ["patient/7", "Lab/1047", "lab/1047 ", "lab/1048", "mrn/5", "émile"];
    site.write(site.stream("visits"), &subjects.map(|subject| event(subject, "x")));
    let sent = ["patient/7", "lab/1047", "mrn/\u{a0}5", "Émile", "lab/104", "patient/7"];
    for dry_run in [true, false] {
        let findings = send(&site, listing(EraseRequest { dry_run, ..r() }, &sent)).unwrap().1;
        let shown = |it: &SubjectFinding| (it.events, it.is_unmatched, it.similar.join("|"));
        let expected =
            [(1, ""), (0, "Lab/1047|lab/1047 "), (0, "mrn/5"), (0, "émile"), (0, ""), (1, "")];
        let expected = expected.map(|(events, similar)| (events, events == 0, similar.to_string()));
        assert_eq!(Vec::from_iter(findings.subjects.iter().map(shown)), expected);
        assert_eq!(findings.unconfirmed, if dry_run { 0 } else { 4 + 3 });
    }
    for site in reopened(&site) {
        assert_eq!(statement(&site), Err(ErrorCode::Retained));
        assert_eq!(blockers(&site), "similar 4, unmatched");
        assert_eq!(decide(&site, ACCEPT).1.unconfirmed, 3);
        assert_eq!(accept_similar(&site).unconfirmed, 0);
        assert_eq!(statement(&site), Ok(json!([everywhere(), 1, 0, 4])));
    }
}

/// A spelling with events blocks the statement, although the subject itself has matched. Erasing it
/// under any reference ends that.
#[test]
fn a_similar_spelling_must_be_erased() {
    for reference in ["r", "other"] {
        let site = Site::new(1);
        site.visit(site.stream("visits"), "person/a Person/A Person/A");
        assert_eq!(file(&site, &["person/a"]).1.subjects[0].similar, ["Person/A"]);
        for site in reopened(&site) {
            assert_eq!(statement(&site), Err(ErrorCode::Retained));
            assert_eq!(blockers(&site), "similar 2");
            send(
                &site,
                listing(EraseRequest { reference: reference.into(), ..r() }, &["Person/A"]),
            )
            .unwrap();
            assert!(statement(&site).is_ok());
            assert!(!site.stores("erson/"));
        }
    }
}

/// An accepted spelling may gain events, but one more spelling needs a new decision.
#[test]
fn a_similar_spelling_may_be_another_person() {
    let site = Site::new(1);
    let visits = site.stream("visits");
    site.visit(visits, "person/a Person/A");
    worker(&site, false);
    file(&site, &["person/a"]);
    accept_similar(&site);
    site.visit(visits, "Person/A PERSON/A");
    worker(&site, true);
    assert_eq!(statement(&site), Err(ErrorCode::Retained));
    assert_eq!(blockers(&site), "similar 3");
    site.visit(visits, "Person/A");
    accept_similar(&site);
    assert_eq!(statement(&site), Ok(json!([everywhere(), 1, 0, 0])));
    assert_eq!(site.texts("visits"), "-<Person/A><Person/A><PERSON/A><Person/A>");
}

/// A call with one subject has the rules of a call with a list. A repeat is recognized while the
/// request stores its subject, and must be accepted afterwards.
#[test]
fn every_call_has_the_same_rules() {
    let site = Site::new(1);
    site.visit(site.stream("visits"), "a");
    worker(&site, false);
    let repeat = || site.erase(EraseRequest { subject: "a".into(), ..r() }).unwrap();
    assert_eq!([repeat().erased, repeat().erased], [1, 1]);
    worker(&site, true);
    assert_eq!(statement(&site), Ok(json!([everywhere(), 1, 0, 0])));
    repeat();
    worker(&site, true);
    assert_eq!((statement(&site), &*blockers(&site)), (Err(ErrorCode::Retained), "unmatched"));
    decide(&site, ACCEPT);
    assert_eq!(statement(&site), Ok(json!([everywhere(), 1, 0, 1])));
}

/// A call cannot see the events that another request has erased, so it waits for their compaction.
#[test]
fn a_repeat_waits_for_what_another_request_has_erased() {
    for by_subject in [true, false] {
        let site = Site::new(1);
        let stream_id = site.stream("visits");
        site.visit(stream_id, "a b");
        let selecting = |offset: u64| match by_subject {
            true => EraseRequest { subject: ["a", "b"][offset as usize].into(), ..r() },
            false => EraseRequest { stream_id, offsets: vec![offset], ..r() },
        };
        site.erase(selecting(0)).unwrap();
        statement(&site).unwrap();
        site.erase(EraseRequest { reference: "other".into(), ..selecting(1) }).unwrap();
        site.erase(selecting(1)).unwrap();
        decide(&site, ACCEPT);
        let attested = site.query("SELECT id FROM _attestations WHERE erasure = 'r'");
        assert!(attested.unwrap_err().detail.contains("blocker member"));
        statement(&site).unwrap();
        if !by_subject {
            // Repeats do not reopen each other.
            site.erase(EraseRequest { reference: "other".into(), ..selecting(1) }).unwrap();
            site.compact();
            site.erase(selecting(1)).unwrap();
            assert_eq!(site.text("SELECT group_concat(DISTINCT state) FROM _erasures"), "complete");
        }
    }
}

/// The statement has an element for each kind of selection, with the position of its search.
#[test]
fn the_statement_names_its_scope() {
    let site = Site::new(1);
    let streams = ["visits", "bills", "notes"].map(|name| site.stream(name));
    streams.iter().for_each(|stream| site.visit(*stream, "a b"));
    send(&site, listing(EraseRequest { stream_id: streams[0], ..r() }, &["a"])).unwrap();
    send(&site, listing(EraseRequest { prefix: "Bi".into(), ..r() }, &["a"])).unwrap();
    site.erase(EraseRequest { stream_id: streams[1], offsets: vec![1], ..r() }).unwrap();
    site.erase(EraseRequest { stream_id: streams[2], ..r() }).unwrap();
    let scope =
        [("subject", "bi*"), ("subject", "visits"), ("offset", "bills"), ("stream", "notes")];
    let scope = scope.map(|(by, streams)| json!({ "by": by, "streams": streams }));
    assert_eq!(statement(&site), Ok(json!([scope, 5, 0, 0])));
}

/// A preview lists the events whose data mentions another, held subject.
#[test]
fn a_preview_reports_held_subjects() {
    let site = Site::new(1);
    let data = [r#"{"with":"Patient\/9"}"#, r#"{"with":"patient/90"}"#, "seen with patient/9."];
    let stream_id = site.stream("visits");
    site.write(stream_id, &data.map(|data| event("patient/7", data)));
    site.hold(0, "patient/9");
    let preview = send(&site, listing(EraseRequest { dry_run: true, ..r() }, &["patient/7"]));
    let at = |first_offset| OffsetRange { stream_id, first_offset, end_offset: first_offset + 1 };
    assert_eq!(preview.unwrap().1.held_mentions, [at(0), at(2)]);
}

/// A database that was restored to before a request continues it with its subjects. Without them,
/// only an operator can settle it.
#[test]
fn a_restore_keeps_the_subjects() {
    for with_notes in [true, false] {
        let site = Site::new(1);
        let visits = site.stream("visits");
        site.visit(visits, "person/a");
        worker(&site, false);
        let before = site.on(site.disk.duplicate());
        file(&site, &["person/a"]);
        let restored = if with_notes { before } else { site.on(site.disk.duplicate()) };
        if !with_notes {
            worker(&site, true);
            assert!(statement(&site).is_ok());
            let records = site.engine.removal_records(restored.engine.position()).unwrap();
            let unread = 0..=u64::MAX;
            restored.engine.reapply_erasures(&records, &Default::default(), &[unread]).unwrap();
            restored.pass_hours(1);
            worker(&restored, true);
            assert_eq!(blockers(&restored), "interrupted, member");
            assert!(status(&restored).is_err() && settle(&restored) == (1, 0));
            continue;
        }
        reapply(&site, &restored, true);
        restored.visit(visits, "person/a");
        restored.pass_hours(1);
        worker(&restored, true);
        assert_eq!(blockers(&restored), "new_events 1");
        decide(&restored, ERASE_NEW);
        worker(&restored, true);
        assert!(statement(&restored).is_ok() && !restored.stores("person/a"));
    }
}

/// Records without their entries do not show that a subject was misspelled, so the request waits
/// for a repeat. That also applies to a later call of a request that was complete.
#[test]
fn a_restore_with_only_the_records_leaves_the_request_open() {
    for has_earlier_call in [false, true] {
        let site = Site::new(1);
        let visits = site.stream("visits");
        for subject in ["person/a", "person/b", "person/c"] {
            site.visit(visits, subject);
        }
        if has_earlier_call {
            file(&site, &["person/a"]);
            site.compact();
        }
        let restored = site.on(site.disk.duplicate());
        file(&site, &["person/b", "persno/c"]);
        let records = site.engine.removal_records(restored.engine.position()).unwrap();
        let unread = 0..=u64::MAX;
        restored.engine.reapply_erasures(&records, &Default::default(), &[unread]).unwrap();
        restored.compact();
        let restored = restored.on(restored.disk.duplicate());
        assert!(!restored.stores("person/b"));
        assert_eq!(statement(&restored).unwrap_err(), ErrorCode::Retained);

        file(&restored, &["person/c"]);
        restored.compact();
        assert_eq!(blockers(&restored), "interrupted");
        assert_eq!(settle(&restored), (1, 0));
        restored.compact();
        assert!(statement(&restored).is_ok() && !restored.stores("person/c"));
    }
}

/// Bad input is rejected before anything is filed.
#[test]
fn invalid_calls_have_no_effect() {
    let site = Site::new(1);
    site.visit(site.stream("visits"), "a");
    let most = vec!["a"; limit::ERASURE_SUBJECTS as usize];
    let both = ErasureDecision { keep_new: true, ..ERASE_NEW };
    for (request, expected) in [
        (listing(r(), &[]), ErrorCode::InvalidArgument),
        (listing(r(), &["a", ""]), ErrorCode::InvalidArgument),
        (listing(r(), &["a", "r"]), ErrorCode::InvalidArgument),
        (listing(EraseRequest { subject: "a".into(), ..r() }, &["a"]), ErrorCode::InvalidArgument),
        (listing(EraseRequest { stream_id: 99, ..r() }, &["a"]), ErrorCode::StreamNotFound),
        (listing(r(), &[&most[..], &["a"]].concat()), ErrorCode::LimitExceeded),
        (deciding(r(), ERASE_NEW), ErrorCode::InvalidArgument),
    ] {
        assert_eq!(code(send(&site, request)), expected);
    }
    assert_eq!((&*blockers(&site), file(&site, &most).0.erased), ("", 1));
    for request in [
        deciding(r(), both),
        deciding(r(), ErasureDecision::default()),
        deciding(EraseRequest { subject: "a".into(), ..r() }, ERASE_NEW),
    ] {
        assert_eq!(code(send(&site, request)), ErrorCode::InvalidArgument);
    }
}

/// Filings and stored subjects are read from a stored checkpoint and log.
#[test]
fn the_format_of_filings_does_not_change() {
    let fixture = fixture("erasure-filings");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        save(&with_new_letter(), &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(decide(&admin, KEEP_NEW).0.erased, 1);
        worker(&admin, true);
        assert_eq!(statement(&admin), Ok(json!([everywhere(), 1, 1, 0])));
    }
}

/// A request's record is read from a stored checkpoint, and from the extended commands in the log.
#[test]
fn the_format_of_records_does_not_change() {
    let fixture = fixture("erasure-records");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let site = Site::new(1);
        site.visit(site.stream("visits"), "person/a Person/A");
        worker(&site, true);
        file(&site, &["person/a"]);
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        let sql = "SELECT concat_ws(' ', erased, events, unnotified) FROM _erasures \
                   WHERE blocker = 'similar'";
        assert_eq!(admin.text(sql), r#"1 1 ["letters"]"#);
        assert_eq!(admin.engine.rejected_checkpoints(), 0);
    }
}

/// The events that an earlier release has kept can be erased by the reference alone.
#[test]
fn a_request_from_before_the_upgrade_completes() {
    let directory = tempfile::tempdir().unwrap();
    unpack(&fixture("erasure-notes").join("database"), directory.path());
    let admin = open_directory(directory.path(), false);
    admin.release();
    let request = EraseRequest { reference: of_subject("a").reference, ..Default::default() };
    assert_eq!(
        send(&admin, deciding(request, ERASE_KEPT)).map(|it| (it.0.erased, it.0.kept)),
        Ok((2, 0))
    );
    let backup = BackupState { location: "b".into(), ..Default::default() };
    call!(admin, ReportBackup, ReportBackupRequest { backup }).unwrap();
    admin.compact();
    let id = admin.count(&format!(
        "SELECT id FROM _attestations WHERE erasure = '{}'",
        of_subject("a").reference
    ));
    let sql = format!(
        "SELECT concat(text ->> '$.scope[0].by', text ->> '$.scope[0].streams') \
         FROM _audit WHERE id = {id}"
    );
    assert_eq!(admin.text(&sql), "subject*");
}

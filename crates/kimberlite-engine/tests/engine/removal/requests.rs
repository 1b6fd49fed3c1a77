//! The state of erasure requests: receipts, `removal_status` and `_erasures`.

use kimberlite_log::{CommittedEntries, ReadOnlyLog};
use kimberlite_wire::*;

use super::filings::{ACCEPT, decide};
use super::site::*;
use crate::state::segments_only;
use crate::support::*;

/// The same selection under the reference `r`.
pub fn as_r(request: EraseRequest) -> EraseRequest {
    EraseRequest { reference: "r".into(), ..request }
}

pub fn status(site: &Site) -> Result<RemovalStatusResponse, Error> {
    call!(site, RemovalStatus, RemovalStatusRequest { reference: "r".into(), compact: false })
}

/// The number of settled calls, and of the events that are still kept.
pub fn settle(site: &Site) -> (u64, u64) {
    let request = SettleErasureRequest { reference: "r".into(), reason: "repeated".into() };
    call!(site, SettleErasure, request).map(|done| (done.calls, done.kept)).unwrap()
}

/// The blockers of `r`, or `complete`.
pub fn blockers(site: &Site) -> String {
    site.text(
        "SELECT group_concat(concat_ws(' ', coalesce(blocker, state), name, stream, events), ', ') \
         FROM _erasures WHERE coalesce(reference, 'r') = 'r'",
    )
}

/// Compacts and closes a database, and opens it from its checkpoint and from its log.
pub fn reopened(site: &Site) -> [Site; 2] {
    site.compact();
    site.engine.close();
    [site.disk.duplicate(), segments_only(&site.disk)].map(|disk| site.on(disk))
}

/// Carries the later erasures of a database over to an earlier copy, as a restore does. Returns the
/// offsets of the protected events that this has taken.
pub fn reapply(from: &Site, to: &Site, with_notes: bool) -> Vec<u64> {
    let position = to.engine.position();
    let log = ReadOnlyLog::open(std::sync::Arc::new(from.disk.duplicate())).unwrap();
    let (reader, mut later) = (CommittedEntries::from(log.reader.clone()), Vec::new());
    while let next = position + 1 + later.len() as u64
        && next <= log.last_index
    {
        later.extend(reader.read(next..log.last_index + 1, 1 << 20).unwrap());
    }
    let notes = if with_notes { &later[..] } else { &[] };
    let mut chains = kimberlite_engine::ChainCheck::default();
    for entry in log.reader.entries(1..position + 1).unwrap() {
        chains.check_links(&entry.unwrap().0).unwrap();
    }
    let mut changes = kimberlite_engine::LaterChanges::from(&chains);
    notes.iter().for_each(|entry| changes.add(entry).unwrap());
    to.engine.reapply_erasure_notes(notes).unwrap();
    let records = from.engine.removal_records(position).unwrap();
    let losses = to.engine.reapply_erasures(&records, &changes, &[]).unwrap().losses;
    to.engine.restore_erasure_subjects(notes).unwrap();
    to.compact();
    losses.into_iter().flat_map(|loss| loss.offsets).flatten().collect()
}

/// `bills` has a period of two hours, and a hold protects the subject `a` in `visits`.
fn protected() -> (Site, [u64; 3]) {
    let site = Site::new(1);
    let streams = ["bills", "visits", "notes"].map(|name| site.packed_stream(name));
    streams.iter().for_each(|stream| site.visit(*stream, "a b a c"));
    site.policy(SetPolicyRequest { keep_for_ms: 2 * HOUR_MS, ..expiring("bills", 3) });
    site.hold(streams[1], "a");
    (site, streams)
}

/// Other scopes and subjects never hide kept events, and overlapping calls count them once.
#[test]
fn kept_events_are_the_union_of_all_calls() {
    let (site, [bills, visits, notes]) = protected();
    for (request, kept) in [
        (of_subject("a"), 4),
        (at_offsets(notes, &[3]), 4),
        (of_subject("a"), 4),
        (of_subject("nobody"), 4),
        (at_offsets(bills, &[0, 3]), 5),
        (of_subject("b"), 6),
    ] {
        let preview = site.erase(EraseRequest { dry_run: true, ..as_r(request.clone()) }).unwrap();
        let done = site.erase(as_r(request)).unwrap();
        let signed = site.proven(done.audit_stream_id, done.audit_offset).unwrap().data;
        let signed: serde_json::Value = serde_json::from_slice(&signed).unwrap();
        assert_eq!([preview.kept, done.kept, status(&site).unwrap().kept], [kept; 3]);
        assert_eq!(signed["kept"], kept);
    }
    decide(&site, ACCEPT);
    for site in reopened(&site) {
        site.compact();
        assert_eq!(blockers(&site), "period bills 4, hold case visits 2");
        assert_eq!(site.count("SELECT max(until - requested) FROM _erasures"), 7_200);
        site.release();
        site.hold(0, "b");
        assert_eq!(blockers(&site), "hold case bills 1, period bills 4, repeat visits 2");
        site.release();
        site.pass_hours(4);
        assert_eq!(blockers(&site), "repeat bills 4, repeat visits 2");
        let stream_id = site.id_of("_audit").unwrap();
        site.policy(SetPolicyRequest { stream_id, ..expiring("", 1) });
        site.expire().unwrap();
        site.compact();
        assert_eq!(blockers(&site), "repeat visits 2");
        // The request also waits for the compaction of what others have removed for it.
        site.erase(at_offsets(visits, &[])).unwrap();
        let now = status(&site).unwrap();
        assert_eq!((now.kept, now.members[0].is_removed, &*blockers(&site)), (0, false, "member"));
        site.compact();
        assert_eq!(site.text("SELECT state FROM _erasures WHERE reference = 'r'"), "complete");
    }
}

/// A suspension is named once it alone protects an event.
#[test]
fn a_suspension_is_named() {
    let (site, [stream_id, ..]) = protected();
    site.engine.record_restore([7; 16]).unwrap();
    site.pass_hours(3);
    site.erase(EraseRequest { stream_id, ..as_r(of_subject("a")) }).unwrap();
    site.compact();
    assert_eq!(blockers(&site), "suspension bills 2");
}

/// A condition on the reference selects the same rows as a scan, also in joins and with other
/// types or collations. Each request shows the first stage that applies to it.
#[test]
fn the_table_looks_up_references() {
    let (site, [_, _, notes]) = protected();
    let erase = |reference: &str, request| {
        site.erase(EraseRequest { reference: reference.into(), ..request }).unwrap();
    };
    erase("7", at_offsets(notes, &[3]));
    site.compact();
    erase("held", of_subject("a"));
    erase("typo", of_subject("nobody"));
    erase("recent", at_offsets(notes, &[1]));
    let stages =
        |from: &str| site.text(&format!("SELECT group_concat(DISTINCT request_stage) FROM {from}"));
    assert_eq!(stages("_erasures"), "complete,kept,undecided,removing");
    assert_eq!(stages("_erasures WHERE reference = 'held'"), "kept");
    assert_eq!(stages("_erasures WHERE reference = 'HELD'"), "");
    assert_eq!(stages("_erasures WHERE reference = 'HELD' COLLATE NOCASE"), "kept");
    assert_eq!(stages("_erasures WHERE reference IN ('typo', '7')"), "complete,undecided");
    let joined = "(SELECT 'typo' AS wanted UNION ALL SELECT 'none' UNION ALL SELECT 'recent') \
                  CROSS JOIN _erasures ON reference = wanted";
    assert_eq!(stages(joined), "undecided,removing");
}

/// Only admins and auditors of the tenant see its requests, also through a cached statement.
#[test]
fn the_table_is_restricted() {
    let (site, _) = protected();
    let done = site.erase(as_r(of_subject("nobody"))).unwrap();
    site.create_tenant(2).unwrap();
    let sql = "SELECT count(DISTINCT reference) FROM _erasures";
    let other = |tenant_id, role| client(&site.engine, "other", tenant_id, role);
    for _ in 0..3 {
        assert_eq!((other(1, Role::Auditor).count(sql), other(2, Role::Admin).count(sql)), (1, 0));
        assert_eq!(code(other(1, Role::Writer).query(sql)), ErrorCode::PermissionDenied);
    }
    let past = site.query_at(sql, AtKind::Position, done.position);
    assert_eq!(code(past), ErrorCode::InvalidArgument);
}

/// An operator must settle a call without notes, of which the ledger has only the first batch.
#[test]
fn an_interruption_without_notes_needs_a_settlement() {
    let (original, _) = protected();
    let site = original.on(original.disk.duplicate());
    original.erase(as_r(of_subject("a"))).unwrap();
    site.engine
        .reapply_erasures(
            &original.engine.removal_records(0).unwrap()[..1],
            &Default::default(),
            &[],
        )
        .unwrap();
    site.erase(as_r(of_subject("nobody"))).unwrap();
    decide(&site, ACCEPT);
    assert_eq!(blockers(&site), "interrupted, member");
    assert_eq!((settle(&site), &*blockers(&site)), ((1, 0), "member"));
}

/// A restore keeps the list of kept events, without those that it did not restore.
#[test]
fn a_restore_keeps_the_state() {
    let (site, [bills, _, notes]) = protected();
    let restored = site.on(site.disk.duplicate());
    site.visit(bills, "a");
    site.visit(site.stream("bills-2"), "a");
    site.erase(as_r(of_subject("a"))).unwrap();
    assert_eq!(site.erase(as_r(at_offsets(notes, &[3]))).unwrap().kept, 6);
    reapply(&site, &restored, true);
    restored.visit(bills, "z");
    assert_eq!(blockers(&restored), "period bills 2, hold case visits 2");
    assert_eq!(status(&restored).map(|status| (status.erased, status.kept)), Ok((3, 4)));
}

/// The backups of the original log have the events that a request has erased after a restore's
/// target, although the restored log lacks them, or even their stream.
#[test]
fn a_restored_request_waits_for_the_backups_of_later_events() {
    for has_stream in [true, false] {
        let site = Site::new(1);
        site.stream(if has_stream { "notes" } else { "other" });
        let restored = site.on(site.disk.duplicate());
        let notes = site.stream("notes");
        site.visit(notes, "a");
        site.erase(as_r(at_offsets(notes, &[0]))).unwrap();
        super::report_files::leave(&restored, &[(1, 0)]);
        reapply(&site, &restored, true);
        assert_eq!(blockers(&restored), "backup generation 1 of b");
    }
}

/// Without notes, a count stands until it is settled. Listed events stay kept even then.
#[test]
fn counts_without_notes_are_conservative() {
    let (original, [_, _, notes]) = protected();
    let site = original.on(original.disk.duplicate());
    for request in [of_subject("a"), of_subject("a"), at_offsets(notes, &[3])] {
        original.erase(as_r(request)).unwrap();
    }
    reapply(&original, &site, false);
    assert_eq!(blockers(&site), "unknown 4");
    let narrower = EraseRequest { prefix: "notes".into(), ..as_r(of_subject("a")) };
    assert_eq!(site.erase(narrower).unwrap().kept, 4);
    site.release();
    assert_eq!(site.erase(as_r(of_subject("a"))).unwrap().kept, 4 + 2);
    assert_eq!([settle(&site), settle(&site)], [(1, 2), (0, 2)]);
    decide(&site, ACCEPT);
    assert_eq!(blockers(&site), "period bills 2, member");
}

/// Another subject with the same count and protection settles nothing. A settlement is audited and
/// durable, and the request then waits for the backups of events that others have erased.
#[test]
fn only_an_operator_settles_a_count() {
    let original = Site::new(1);
    original.visit(original.stream("held"), "a e");
    original.hold(0, "");
    let site = original.on(original.disk.duplicate());
    original.erase(as_r(of_subject("a"))).unwrap();
    reapply(&original, &site, false);
    site.release();
    assert_eq!(site.erase(as_r(of_subject("e"))).unwrap().kept, 1);
    assert_eq!(blockers(&site), "unknown 1, member");
    super::report_files::leave(&site, &[(1, site.engine.last_removal())]);
    site.erase(of_subject("a")).unwrap();
    assert_eq!((settle(&site), &*blockers(&site)), ((1, 0), "member, backup generation 1 of b"));
    let sql = "SELECT text ->> 'reason' FROM _audit WHERE event = 'erasure_settled'";
    assert_eq!(site.text(sql), "repeated");
    reopened(&site).iter().for_each(|site| assert_eq!(status(site).unwrap().kept, 0));
}

/// Later calls of a request keep the mentions that an earlier one has counted.
#[test]
fn mentions_cover_earlier_calls() {
    let (site, [.., notes]) = protected();
    assert_eq!(site.erase(as_r(of_subject("a"))).unwrap().audit_records, 1);
    for site in reopened(&site) {
        for request in [at_offsets(notes, &[3]), of_subject("nobody")] {
            assert_eq!(site.erase(as_r(request)).unwrap().audit_records, 1);
        }
    }
}

/// A generation blocks a request if it started before the erasure and reached the events.
#[test]
fn backup_generations_block_until_they_are_deleted() {
    let report = |site: &Site, last_removal, generations: &[(u64, u64, u64)]| {
        let convert = |&(number, position, clean_through): &_| BackupGeneration {
            number,
            position,
            clean_through,
        };
        let generations = generations.iter().map(convert).collect();
        let backup = BackupState { location: "b".into(), last_removal, generations };
        call!(site, ReportBackup, ReportBackupRequest { backup }).map(|r| r.was_known)
    };
    let site = Site::new(1);
    let (stream, early) = (site.stream("s"), site.engine.position());
    site.visit(stream, "a");
    assert_eq!(report(&site, 0, &[(1, early, 0), (2, ANY, 0)]), Ok(false));
    site.erase(as_r(of_subject("a"))).unwrap();
    assert!(!status(&site).unwrap().is_backed_up);
    let last = site.engine.last_removal();
    report(&site, last, &[(1, early, 0), (2, last, 0), (3, ANY, last)]).unwrap();
    assert_eq!(code(report(&site, ANY, &[])), ErrorCode::InvalidArgument);
    assert_eq!(code(report(&site, 0, &vec![(1, 1, 0); 20_000])), ErrorCode::LimitExceeded);
    for site in reopened(&site) {
        site.compact();
        assert!(status(&site).unwrap().is_backed_up);
        assert_eq!(blockers(&site), "backup generation 2 of b");
        let positions = [(); 2].map(|()| {
            report(&site, last, &[(3, ANY, 0)]).unwrap();
            site.engine.position()
        });
        assert_eq!((&*blockers(&site), positions[0]), ("complete", positions[1]));
        assert_eq!([report(&site, 0, &[]), report(&site, 0, &[])], [Ok(true), Ok(false)]);
        assert!(!status(&site).unwrap().is_backed_up);
    }
}

/// Mentions count in any field and quoting, but not as part of another subject.
#[test]
fn receipts_count_every_mention() {
    let (site, subject) = (Site::new(1), "o'né/7");
    site.create_stream("s", DataClass::Phi).unwrap();
    let preview = EraseRequest { dry_run: true, ..of_subject(subject) };
    for (literal, expected) in [
        ("'o''né/70'", 0),
        ("'%o''né/7%'", 1),
        ("'O''Né/7'", 2),
        (r#"'{"id":"o\u0027n\u00e9\/7"}'"#, 3),
        ("X'6F276EC3A92F37'", 4),
        ("'' /* about o'né/7 */", 5),
        (r"'\u12é\'", 5),
    ] {
        // Earlier releases recorded such literals in statements. A purpose still has any text.
        let actor = Actor { user: "ann".into(), purpose: literal.into() };
        let caller = site.caller.acting_for(actor.into()).unwrap();
        Client { caller, ..root(&site.engine) }.query("SELECT data FROM s").unwrap();
        site.query(&format!("SELECT data FROM s WHERE text = {literal}")).unwrap();
        assert_eq!(site.erase(preview.clone()).unwrap().audit_records, expected, "{literal}");
    }
    site.hold(0, subject);
    let actor = Actor { user: "dpo".into(), purpose: format!("request of {subject}") };
    let caller = site.caller.acting_for(actor.into()).unwrap();
    let done = Client { caller, ..root(&site.engine) }.erase(of_subject(subject)).unwrap();
    let signed = site.proven(done.audit_stream_id, done.audit_offset).unwrap().data;
    let signed: serde_json::Value = serde_json::from_slice(&signed).unwrap();
    assert!(signed["audit_records"] == 8 && signed["other_mentions"]["holds"] == 1, "{signed}");
}

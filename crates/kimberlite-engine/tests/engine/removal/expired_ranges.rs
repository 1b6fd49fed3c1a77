//! Expiry of the due blocks around protected ones: what remains in reads, files and state.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_proof::{ExpireRanges, LedgerEntry};
use kimberlite_wire::*;

use super::requests::reopened;
use super::site::*;
use super::stored::{fixture, open_directory, save};
use super::summaries::{expire, set_policy};
use crate::commands::{emit, part, state};
use crate::state::names;
use crate::support::*;

/// A site whose segments and caches suit thousands of events.
pub fn large_site() -> Site {
    open_large(FaultyDisk::new(1), Arc::new(ManualClock(START_NS.into())))
}

pub fn open_large(disk: FaultyDisk, clock: Arc<ManualClock>) -> Site {
    let storage = Storage::Disk(Arc::new(disk.clone()));
    let engine = Engine::open(EngineOptions { storage, clock: clock.clone(), ..small() }).unwrap();
    engine.ensure_tenant(1).unwrap();
    Site { disk, clock, officer: officer(engine) }
}

/// Gives the stream `s` one due event for each subject, and holds the subject `held`.
pub fn with_due_events(site: &Site, subjects: &str) -> u64 {
    let stream = site.stream("s");
    site.visit(stream, subjects);
    site.hold(0, "held");
    site.policy(expiring("s", 1));
    site.pass_hours(2);
    stream
}

/// The ledger's records of type 10.
pub fn range_records(client: &Client) -> Vec<ExpireRanges> {
    let ranges = client.ledger().into_iter().filter_map(|record| match record {
        LedgerEntry::ExpireRanges(expiry) => Some(expiry),
        _ => None,
    });
    ranges.collect()
}

fn by_hold(hold: u64) -> KeptEvents {
    KeptEvents { hold, ..KeptEvents::default() }
}

/// The first offset of the stream `s`, and the number of its expired events.
fn expired_counts(client: &Client) -> [i64; 2] {
    ["first_offset", "expired_events"]
        .map(|column| client.count(&format!("SELECT {column} FROM _streams WHERE name = 's'")))
}

/// One customer's hold keeps one of 51 due events, wherever it is in the stream.
#[test]
fn a_hold_keeps_only_its_subject() {
    for held in [0, 25, 50] {
        let site = Site::new(1);
        let mut subjects = Vec::from_iter((0..51).map(|number| format!("p{number}")));
        subjects[held] = "held".to_string();
        with_due_events(&site, &subjects.join(" "));
        assert_eq!(expire(&site, true), (50, by_hold(1)));
        assert_eq!(expire(&site, false), (50, by_hold(1)));
        assert_eq!(expire(&site, false), (0, by_hold(1)));
        assert_eq!(site.texts("s"), "<held>");
        assert_eq!(expired_counts(&site), [held as i64, 50]);
        // Earlier verifiers can read the record of a mere prefix.
        assert_eq!(range_records(&site).len(), usize::from(held < 50));
    }
}

/// The result has the ranges and their size, and so does `_removals`.
#[test]
fn the_result_lists_the_ranges() {
    let site = Site::new(1);
    let stream = with_due_events(&site, "a held b c held d");
    let done = site.expire().unwrap();
    let ranges = Vec::from_iter(done.ranges.iter().map(|it| it.first_offset..it.end_offset));
    assert_eq!(ranges, [0..1, 2..4, 5..6]);
    let listed = "SELECT group_concat(first_offset || '-' || end_offset, ' ') FROM _removals";
    assert_eq!(site.text(listed), "0-1 2-4 5-6");
    site.release();
    let rest = site.expire().unwrap();
    assert!(rest.bytes > 0 && done.bytes > 0);
    assert_eq!(done.bytes + rest.bytes, site.info(stream).unwrap().data_bytes);
}

/// Every way to scan a table omits the ranges, before and after compaction and restarts.
#[test]
fn queries_omit_the_ranges() {
    let site = Site::new(1);
    let stream = with_due_events(&site, "a held b c held d");
    site.visit(stream, "b");
    site.expire().unwrap();
    let check = |site: &Site| {
        let cases: [(&str, &[i64]); 17] = [
            ("SELECT count(*) FROM s", &[3]),
            ("SELECT count(*) FROM s WHERE id BETWEEN 2 AND 5", &[1]),
            ("SELECT count(*) FROM s WHERE type = 'visit'", &[3]),
            ("SELECT count(*) FROM _events", &[3]),
            ("SELECT count(*) FROM s GROUP BY data ->> 'x'", &[3]),
            ("SELECT count(*) FROM s a JOIN s b ON b.id = a.id + 2", &[1]),
            ("SELECT count(*) FROM s a JOIN s b ON a.subject = b.subject", &[5]),
            ("SELECT min(id) FROM s WHERE id > 1", &[4]),
            ("SELECT max(id) FROM s WHERE id < 6", &[4]),
            ("SELECT id FROM s ORDER BY id", &[1, 4, 6]),
            ("SELECT id FROM s ORDER BY id DESC", &[6, 4, 1]),
            ("SELECT id FROM s ORDER BY id LIMIT 1 OFFSET 1", &[4]),
            ("SELECT id FROM s WHERE id = 3", &[]),
            ("SELECT id FROM s WHERE id IN (1, 2, 5, 6) ORDER BY id", &[1, 6]),
            ("SELECT id FROM s WHERE subject = 'b'", &[6]),
            ("SELECT id FROM s WHERE subject IS NULL", &[]),
            ("SELECT id FROM _events ORDER BY position, id", &[1, 4, 6]),
        ];
        for (sql, expected) in cases {
            let expected = Vec::from_iter(expected.iter().map(|id| vec![Value::Int64(*id)]));
            assert_eq!(site.query(sql).unwrap(), expected, "{sql}");
        }
        assert_eq!(expired_counts(site), [1, 4]);
    };
    check(&site);
    reopened(&site).iter().for_each(check);
}

/// A range frees as much quota as a prefix with the same events, and frees it only once.
#[test]
fn a_range_frees_quota() {
    let usage = |site: &Site| {
        call!(site, TenantUsage, TenantUsageRequest { tenant_id: 1 }).unwrap().used_bytes
    };
    let [after_prefix, after_ranges] = ["a b c held", "a held b c"].map(|subjects| {
        let site = Site::new(1);
        let stream = with_due_events(&site, subjects);
        let quota_bytes = usage(&site);
        call!(site, SetQuota, SetQuotaRequest { tenant_id: 1, quota_bytes }).unwrap();
        let append = || {
            let batch = EventBatch::from_events([event("d", "<d>")]).unwrap();
            site.append_with(stream, ANY, &batch, NO_KEY)
        };
        assert_eq!(append().unwrap_err().reason(), ErrorReason::QuotaExceeded);
        site.expire().unwrap();
        let remaining = usage(&site);
        append().unwrap();
        site.release();
        site.pass_hours(2);
        assert_eq!(site.expire().unwrap().expired, 2);
        assert_eq!(usage(&site), 0);
        remaining
    });
    assert!(after_prefix > 0);
    assert_eq!(after_ranges, after_prefix);
}

/// Compaction leaves neither the data nor the subjects of a range in any file.
#[test]
fn compaction_deletes_the_ranges() {
    let site = Site::new(1);
    let stream = with_due_events(&site, "held gone-secret held other-secret");
    site.expire().unwrap();
    assert!(site.stores("<gone-secret>") && site.stores("<other-secret>"));
    site.compact();
    assert!(!site.stores("-secret") && site.stores("<held>"));
    for site in reopened(&site) {
        assert!(site.engine.is_complete() && site.verify(stream).unwrap().valid);
        assert_eq!(site.texts("s"), "<held><held>");
        assert_eq!(code(site.raw_read(stream, 1, 1_000)), ErrorCode::Removed);
        assert!(!site.stores("-secret"));
    }
}

/// After a release, the prefix passes the earlier ranges, up to the first young event.
#[test]
fn the_prefix_advances_after_a_release() {
    let site = Site::new(1);
    let stream = with_due_events(&site, "held a held b");
    site.visit(stream, "young");
    site.expire().unwrap();
    assert_eq!(expired_counts(&site), [0, 2]);
    site.release();
    for site in reopened(&site) {
        assert_eq!(expire(&site, false), (2, KeptEvents::default()));
        for site in reopened(&site) {
            assert_eq!(expired_counts(&site), [4, 4]);
            assert_eq!(site.raw_read(stream, 1, 1_000).unwrap_err().value, 4);
            assert_eq!(site.texts("s"), "<young>");
            assert!(site.verify(stream).unwrap().valid);
        }
    }
}

/// Compacts and restarts. Returns the size of the checkpoint that the restart has used.
fn checkpoint_bytes(site: &mut Site) -> usize {
    site.compact();
    site.engine.close();
    let newest = names(&site.disk, "state-").pop().unwrap();
    let bytes = site.disk.content(&newest).unwrap().len();
    *site = open_large(site.disk.restart(), site.clock.clone());
    bytes
}

/// The state grows with the kept events, which separate the ranges, and not with the expired ones.
#[test] // slow
fn the_state_follows_the_kept_events() {
    const KEPT: usize = 1_000;
    let mut site = large_site();
    let stream = with_due_events(&site, &["held a"; KEPT].join(" "));
    assert_eq!(expire(&site, false), (KEPT as u64, by_hold(KEPT as u64)));
    let with_ranges = checkpoint_bytes(&mut site);

    for _ in 0..20 {
        site.visit(stream, &["a b"; 50].join(" "));
    }
    site.pass_hours(2);
    assert_eq!(site.expire().unwrap().expired, 2_000);
    let with_more_expired = checkpoint_bytes(&mut site);
    assert!(with_more_expired < with_ranges + KEPT / 2, "{with_ranges}, {with_more_expired}");

    site.release();
    assert_eq!(site.expire().unwrap().expired, KEPT as u64);
    // Each range has taken two bytes.
    let without_ranges = checkpoint_bytes(&mut site);
    assert!(without_ranges + KEPT < with_more_expired, "{with_more_expired}, {without_ranges}");
}

/// Summary types, expired ranges and the marks of interrupted histories are read from a stored
/// checkpoint and log. With KIMBERLITE_WRITE_FIXTURE set, a missing fixture is created.
#[test]
fn the_format_of_ranges_does_not_change() {
    let fixture = fixture("expired-ranges");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let site = Site::new(1);
        for (subject, text) in [("a", "1"), ("a", "S"), ("b", "2"), ("b", "S")] {
            emit(&site, subject, text);
        }
        let packed = site.packed_stream("t");
        site.visit(packed, "held cut");
        site.visit(packed, "cut");
        site.hold(0, "held");
        set_policy(&site, expiring("u", 0), &["named"], false).unwrap();
        site.policy(expiring("", 1));
        site.pass_hours(2);
        assert_eq!(site.expire().unwrap().expired, 3);
        site.compact();
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(admin.engine.rejected_checkpoints(), 0);
        assert_eq!([admin.texts("s"), admin.texts("t")], ["SS", "<held><cut>"]);
        assert_eq!(expired_counts(&admin), [1, 2]);

        let registered = admin.text("SELECT summary_types FROM _streams WHERE name = 's'");
        assert_eq!(registered, r#"["closed","closed.v1"]"#);
        let named = admin.text("SELECT summary_types FROM _policies WHERE prefix = 'u'");
        assert_eq!(named, r#"["named"]"#);

        let in_packed = |subject| CommandPart { stream: "t".into(), ..part(subject) };
        let parts = [part("a"), part("b"), in_packed("held"), in_packed("cut")];
        assert_eq!(parts.map(|part| state(&admin, part)), ["S", "S", "<held>", "expired"]);

        let shapes = range_records(&admin)
            .into_iter()
            .map(|record| (record.ranges.len(), record.prefix.map(|prefix| prefix.end_offset)));
        assert_eq!(Vec::from_iter(shapes), [(2, Some(1)), (1, None)]);
        assert!(admin.verify(admin.id_of("s").unwrap()).unwrap().valid);
    }
}

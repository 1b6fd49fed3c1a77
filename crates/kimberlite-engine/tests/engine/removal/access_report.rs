//! What `_access` reports after erasure and expiry.

use std::sync::Arc;

use kimberlite_engine::{AdminAct, EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use super::site::*;
use crate::gated_disk::{GatedDisk, work_of};
use crate::support::*;

/// A subject's rows, which a scan and an indexed join must both find.
pub fn report(site: &Site, subject: &str) -> String {
    let [scanned, joined] = [
        format!("_access WHERE subject = '{subject}'"),
        format!(
            "(VALUES ('b'), ('{subject}')) CROSS JOIN _access ON subject = column1 \
             WHERE concat(subject, events) LIKE '{subject}%'"
        ),
    ]
    .map(|rows| {
        let row = "concat_ws(' ', seen, nullif(principal, ''), stream, events)";
        site.query(&format!("SELECT DISTINCT {row}, id FROM {rows} ORDER BY id")).unwrap()
    });
    assert_eq!(scanned, joined);
    let text = |row: &Vec<Value>| match &row[0] {
        Value::String(text) => text.clone(),
        other => panic!("{other:?}"),
    };
    Vec::from_iter(scanned.iter().map(text)).join(", ")
}

fn clinic() -> (Site, u64) {
    let site = Site::new(1);
    let visits = site.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    site.visit(visits, "a");
    site.pass_hours(5);
    site.visit(visits, "b");
    (site, visits)
}

/// Accesses that named a removed subject stay listed, and one row stands for the others. The report
/// of a subject for which all accesses are still listed does not change.
#[test]
fn removed_events_leave_named_accesses_and_a_marker() {
    for is_erasure in [true, false] {
        let (site, visits) = clinic();
        let reader = |name| client(&site.engine, name, 1, Role::Reader);
        let filter = EventFilter { subjects: vec!["a".into()], ..Default::default() };
        let read =
            ReadFilteredRequest { stream_id: visits, max_events: 9, filter, ..Default::default() };
        let response = reader("ann").call(Request::ReadFiltered(read)).unwrap();
        drain(response.payload.unwrap(), 1 << 16).unwrap();
        reader("bob").query("SELECT text FROM _events WHERE subject = 'a'").unwrap();
        reader("cy").data(visits);
        reader("dee").query("SELECT text FROM visits").unwrap();
        let of_other = report(&site, "b");
        if is_erasure {
            site.erase(of_subject("a")).unwrap();
        } else {
            site.policy(expiring("", 3));
            site.expire().unwrap();
        }
        site.compact();
        let expected = "possible ann visits 0, possible bob _events 0, incomplete visits 0";
        assert_eq!((report(&site, "a"), report(&site, "b")), (expected.into(), of_other));
    }
}

/// Neither a read of other offsets nor a later one can have received the removed events.
#[test]
fn removing_unread_events_leaves_the_report_complete() {
    let (site, visits) = clinic();
    site.read_all(visits, 1).unwrap();
    site.erase(of_subject("a")).unwrap();
    site.pass_hours(1);
    site.query("SELECT text FROM visits").unwrap();
    assert_eq!(report(&site, "a"), "");
}

/// Expired audit records are reported, unless the requested period begins after them.
#[test]
fn an_expired_trail_is_reported() {
    let (site, visits) = clinic();
    site.data(visits);
    site.pass_hours(2);
    site.policy(SetPolicyRequest { stream_id: site.id_of("_audit").unwrap(), ..expiring("", 1) });
    site.expire().unwrap();
    assert_eq!(report(&site, "a"), "incomplete _audit 0");
    for (hours, expected) in [(5, 1), (8, 0)] {
        let since_ns = START_NS + hours * HOUR_MS * 1_000_000;
        let rows = format!("_access WHERE subject = 'a' AND timestamp_ns >= {since_ns}");
        assert_eq!(site.count(&format!("SELECT count(*) FROM {rows}")), expected);
    }
}

/// Accesses to a deleted stream stay listed, and say nothing about a new stream with its name.
#[test]
fn deleted_streams_keep_their_accesses() {
    let (site, visits) = clinic();
    let reader = |name| client(&site.engine, name, 1, Role::Reader);
    reader("ann").query("SELECT text FROM visits WHERE subject = 'a'").unwrap();
    reader("bob").data(visits);
    site.erase(at_offsets(visits, &[0, 1])).unwrap();
    let before = report(&site, "a");
    assert_eq!(before, "possible ann visits 0, incomplete visits 0");
    site.delete_stream(visits).unwrap();
    assert_eq!(report(&site, "a"), before);
    let again = site.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    site.visit(again, "c");
    reader("cy").data(again);
    for site in super::requests::reopened(&site) {
        assert_eq!(report(&site, "a"), before);
        assert_eq!(report(&site, "c"), "incomplete visits 0, certain cy visits 1");
    }
}

/// A subject that has outlived an erasure of whole subjects cannot have lost events to it. After
/// any other removal of what was read, it may have.
#[test]
fn only_doubtful_removals_mark_other_subjects() {
    type Removal = fn(&Site, u64);
    let cases: [(Removal, bool); 6] = [
        (|_, _| {}, false),
        (|site, _| _ = site.erase(of_subject("c")).unwrap(), false),
        (|site, visits| _ = site.erase(at_offsets(visits, &[2])).unwrap(), true),
        (
            |site, stream_id| {
                _ = site.erase(EraseRequest { stream_id, ..of_subject("c") }).unwrap()
            },
            true,
        ),
        (
            |site, _| {
                _ = site.erase(EraseRequest { prefix: "v".into(), ..of_subject("c") }).unwrap()
            },
            true,
        ),
        (
            |site, _| {
                let labs = site.create_stream("labs", DataClass::Phi).unwrap().stream_id;
                site.visit(labs, "c");
                site.policy(SetPolicyRequest {
                    stream_id: labs,
                    keep_for_ms: 9 * HOUR_MS,
                    ..expiring("", 0)
                });
                assert_eq!(site.erase(of_subject("c")).unwrap().kept, 1);
            },
            true,
        ),
    ];
    for (number, (remove, is_marked)) in cases.into_iter().enumerate() {
        let (site, visits) = clinic();
        site.visit(visits, "c");
        site.query("SELECT text FROM visits WHERE id IN (0, 2)").unwrap();
        remove(&site, visits);
        site.erase(of_subject("a")).unwrap();
        site.pass_hours(1);
        site.visit(visits, "a");
        let mark = "incomplete visits 0";
        assert_eq!(report(&site, "b"), if is_marked { mark } else { "" }, "case {number}");
        // The erased subject has returned, but has no older event.
        assert_eq!(report(&site, "a"), mark, "case {number}");
    }
}

/// A later removal elsewhere does not make an access after an erasure look like one before it.
#[test]
fn removals_in_other_streams_cause_no_marks() {
    for class in [DataClass::NonPhi, DataClass::Phi] {
        let (site, visits) = clinic();
        site.erase(at_offsets(visits, &[0])).unwrap();
        site.pass_hours(1);
        site.query("SELECT text FROM visits").unwrap();
        let other = site.create_stream("other", class).unwrap().stream_id;
        site.visit(other, "c");
        site.erase(at_offsets(other, &[0])).unwrap();
        assert_eq!(report(&site, "a"), "");
    }
}

/// Reports agree before and after a restart, whichever kinds of erasure came before.
#[test]
fn earlier_reports_do_not_change_later_ones() {
    let (site, visits) = clinic();
    site.visit(visits, "c d e");
    site.query("SELECT text FROM visits WHERE id >= 2").unwrap();
    let mark = "incomplete visits 0";
    for (request, of_b, of_c) in [
        (of_subject("c"), "", mark),
        (of_subject("d"), "", mark),
        (at_offsets(visits, &[4]), mark, mark),
    ] {
        site.erase(request).unwrap();
        for site in [&site, &site.on(site.disk.duplicate())] {
            assert_eq!([report(site, "b"), report(site, "c")], [of_b, of_c]);
        }
    }
}

/// Every kind of access, and a gap, is found between long runs of other records.
#[test]
fn accesses_among_other_records_are_all_reported() {
    let (site, visits) = clinic();
    let erase_nobody = |site: &Site, times: usize| {
        let preview = EraseRequest { dry_run: true, ..of_subject("nobody") };
        (0..times).for_each(|_| drop(site.erase(preview.clone()).unwrap()));
    };
    let mut expected = Vec::new();
    for round in 0..12 {
        let name = format!("user-{round}");
        let user = client(&site.engine, &name, 1, Role::Admin);
        match round % 4 {
            0 => drop(user.data(visits)),
            1 => drop(take(&mut *user.subscribe(visits, 0).unwrap(), 2)),
            2 => drop(user.query("SELECT text FROM visits").unwrap()),
            _ => drop(user.query("SELECT text FROM visits WHERE subject = 'b'/*found*/").unwrap()),
        }
        let seen = ["certain", "{subscription}", "possible", "possible"][round % 4];
        expected.push(format!("{seen} {name} visits 1"));
        user.query("SELECT count(*) FROM _audit").unwrap();
        erase_nobody(&site, [0, 63, 64, 200, 7][round % 5]);
    }
    let backup = Request::ReadLog(ReadLogRequest { from_index: 1, max_bytes: 1 << 16, wait_ms: 0 });
    drain(site.call(backup).unwrap().payload.unwrap(), 1 << 18).unwrap();
    erase_nobody(&site, 200);
    block_on(site.engine.record_act(1, None, "", &AdminAct::LossAccepted)).unwrap();
    expected.push(format!("certain {} visits 1, incomplete _audit 0", site.caller.principal()));
    let check = |site: &Site, of_subscriptions: &str| {
        erase_nobody(site, 200);
        let expected = expected.join(", ").replace("{subscription}", of_subscriptions);
        assert_eq!(report(site, "b"), expected);
        let of_trail =
            "_access WHERE principal = 'user-0' AND stream = '_audit' AND seen = 'possible'";
        assert_eq!(site.count(&format!("SELECT count(*) FROM {of_trail}")), 1);
    };
    check(&site, "possible");
    site.erase(of_subject("a")).unwrap();
    // Closing writes the records that list the deliveries of the subscriptions.
    for site in super::requests::reopened(&site) {
        check(&site, "certain");
    }
}

/// The bytes that the first and the second report of an old patient read after some erasures. A
/// query of `stream` precedes them; that patient has no event in `labs`.
fn report_bytes(erasures: usize, stream: &str) -> [usize; 2] {
    let disk = Arc::new(GatedDisk::over(FaultyDisk::new(1)));
    let officer = officer(open(EngineOptions { storage: Storage::Disk(disk.clone()), ..small() }));
    let [visits, labs] = ["visits", "labs"]
        .map(|name| officer.create_stream(name, DataClass::Phi).unwrap().stream_id);
    let patients = Vec::from_iter((0..erasures).map(|number| format!("p/{number}")));
    officer.visit(visits, "old");
    officer.visit(visits, &patients.join(" "));
    officer.visit(labs, &patients.join(" "));
    officer.query(&format!("SELECT count(text) FROM {stream}")).unwrap();
    for patient in &patients {
        officer.erase(of_subject(patient)).unwrap();
    }
    officer.engine.compact_now().unwrap();
    [(); 2].map(|()| {
        disk.take_query_bytes();
        let work = work_of(|| {
            let rows = officer.count("SELECT count(*) FROM _access WHERE subject = 'old'");
            assert_eq!(rows, i64::from(stream == "visits"));
        });
        work.read_bytes + disk.take_query_bytes()
    })
}

/// A report does not read the records of other patients' erasures, even if an access covered their
/// events.
#[test] // slow
fn a_report_does_not_grow_with_other_erasures() {
    for stream in ["visits", "labs"] {
        let [few, many] = [40, 400].map(|erasures| report_bytes(erasures, stream));
        assert!(many[0] <= 2 * few[0] && many[1] <= 2 * few[1], "{few:?} and {many:?} bytes");
    }
}

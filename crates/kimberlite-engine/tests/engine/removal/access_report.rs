//! What `_access` reports after erasure and expiry.

use kimberlite_wire::*;

use super::site::*;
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

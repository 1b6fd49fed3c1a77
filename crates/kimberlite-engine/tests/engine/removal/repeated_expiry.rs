//! A restore repeats the expiries before an erasure. It leaves the protected events that were not
//! erased, and reports the protected ones that it must take.

use kimberlite_wire::*;

use super::requests::{reapply, reopened};
use super::site::*;
use super::summaries::{expire, set_policy};
use crate::commands::{decided, emit, part, state};

const NO_LOSS: [u64; 0] = [];

/// The summary that has allowed an expiry may follow the target, so the events stay unless their
/// subject was erased. A history whose erasure still waits can neither stay nor go silently.
#[test]
fn a_repeated_expiry_leaves_what_a_history_needs() {
    for is_waiting in [true, false] {
        let site = Site::new(1);
        for subject in ["kept", "erased", "returned", "held"] {
            emit(&site, subject, "1");
        }
        emit(&site, "closed", "1");
        emit(&site, "closed", "S");
        site.policy(expiring("s", 1));
        site.pass_hours(2);
        let copy = site.disk.duplicate();
        for subject in ["kept", "erased", "returned", "held"] {
            emit(&site, subject, "S");
        }
        assert_eq!(expire(&site, false).0, 5);
        site.erase(of_subject("erased")).unwrap();
        site.erase(of_subject("returned")).unwrap();
        emit(&site, "returned", "2");
        site.hold(0, "held");
        assert_eq!(site.erase(of_subject("held")).unwrap().kept, 1);
        if !is_waiting {
            site.release();
            site.erase(of_subject("held")).unwrap();
        }
        let restored = site.on(copy);
        assert_eq!(reapply(&site, &restored, true), Vec::from_iter(is_waiting.then_some(3)));
        for restored in reopened(&restored) {
            let subjects = ["kept", "erased", "returned", "held", "closed"];
            assert_eq!(subjects.map(|it| state(&restored, part(it))), ["1", "", "", "", "S"]);
        }
    }
}

/// A history is reported if it cannot be told apart from an erased one.
#[test]
fn a_history_that_cannot_be_spared_is_reported() {
    for (case, expected) in [("packed", &[0, 1][..]), ("unseen", &[0]), ("unreadable", &[0, 1])] {
        let site = Site::new(1);
        let stream = if case == "packed" { site.packed_stream("s") } else { site.stream("s") };
        site.write(stream, &["kept", "erased"].map(|subject| decided("1").subject(subject)));
        set_policy(&site, expiring("s", 1), &["closed"], false).unwrap();
        site.pass_hours(2);
        let copy = site.disk.duplicate();
        emit(&site, "kept", "S");
        emit(&site, "erased", "S");
        assert_eq!(expire(&site, false).0, 2);
        site.erase(of_subject("erased")).unwrap();
        if case == "unseen" {
            // The summary that shows that the subject was not erased is gone too.
            site.pass_hours(2);
            emit(&site, "kept", "S");
            expire(&site, false);
            site.compact();
        }
        let restored = site.on(copy);
        assert_eq!(reapply(&site, &restored, case != "unreadable"), expected, "{case}");
        assert_eq!(state(&restored, part("erased")), "", "{case}");
    }
}

/// A summary still shows that its subject was not erased if a stranger's erasure has redacted its
/// block.
#[test]
fn a_summary_in_a_redacted_block_spares_its_history() {
    let site = Site::new(1);
    let stream = site.packed_stream("s");
    site.write(stream, &[decided("1").subject("kept")]);
    set_policy(&site, expiring("s", 1), &["closed"], false).unwrap();
    site.pass_hours(2);
    let copy = site.disk.duplicate();
    site.write(stream, &["kept", "erased"].map(|subject| decided("S").subject(subject)));
    assert_eq!(expire(&site, false).0, 1);
    site.erase(of_subject("erased")).unwrap();
    site.compact();
    let restored = site.on(copy);
    assert_eq!(reapply(&site, &restored, true), NO_LOSS);
    assert_eq!(state(&restored, part("kept")), "1");
}

/// A restored hold keeps an event that has expired after its release, unless an erasure has
/// selected that event or its subject since.
#[test]
fn a_restored_hold_keeps_what_was_not_erased() {
    for (erased, expected) in [("other", "1S-"), ("held", "-2"), ("offset", "S2")] {
        let site = Site::new(1);
        emit(&site, "held", "1");
        emit(&site, "held", "S");
        emit(&site, "other", "2");
        site.hold(0, "held");
        site.policy(expiring("s", 1));
        site.pass_hours(2);
        let copy = site.disk.duplicate();
        site.release();
        assert_eq!(expire(&site, false).0, 1);
        let request = match erased {
            "offset" => at_offsets(site.stream("s"), &[0]),
            subject => of_subject(subject),
        };
        site.erase(request).unwrap();
        let restored = site.on(copy);
        assert_eq!(reapply(&site, &restored, true), NO_LOSS, "{erased}");
        assert_eq!(restored.texts("s"), expected, "{erased}");
    }
}

/// An erasure leaves no trace of a subject without events. If a restored hold or period protects
/// its expired events, they are therefore reported. An event without a subject stays.
#[test]
fn protected_events_of_an_ended_subject_are_reported() {
    for is_held in [true, false] {
        let site = Site::new(1);
        let stream = site.stream("s");
        site.visit(stream, "ended");
        site.write(stream, &[NewEvent::new("plain")]);
        site.policy(expiring("s", 1));
        if is_held {
            site.hold(stream, "");
        } else {
            site.policy(SetPolicyRequest { keep_for_ms: 9 * HOUR_MS, ..Default::default() });
        }
        site.pass_hours(2);
        let copy = site.disk.duplicate();
        if is_held {
            site.release();
        } else {
            site.policy(SetPolicyRequest::default());
        }
        assert_eq!(expire(&site, false).0, 2);
        site.erase(of_subject("ended")).unwrap();
        let restored = site.on(copy);
        assert_eq!(reapply(&site, &restored, true), [0], "{is_held}");
        assert_eq!(restored.texts("s"), "plain", "{is_held}");
        assert!(!restored.stores("<ended>"));
    }
}

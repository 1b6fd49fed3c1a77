//! When a version changes, and what a commit accepts.

use std::task::{Context, Poll, Waker};

use kimberlite_wire::ErrorCode::OffsetMismatch;
use kimberlite_wire::*;

use super::*;
use crate::removal::site::*;

/// Both kinds of commit must reject a state.
#[track_caller]
fn assert_outdated(site: &Site, part: CommandPart, known: HistoryVersion) {
    for is_snapshot in [false, true] {
        let outdated = command([CommandPart { known, is_snapshot, ..part.clone() }]);
        let error = outdated.commit(site, &["x"]).unwrap_err();
        assert!(error.code == OffsetMismatch && error.no_effect, "{error}");
    }
}

/// Every event and every removal of a subject gives a new version, and those of others do not.
#[test]
fn a_version_follows_its_subject() {
    let site = Site::new(1);
    let stream = site.stream("s");
    let mut seen = vec![version_of(&site, part("a"))];
    assert_eq!(seen[0].version, 0);
    let mut expect_change = || {
        let now = version_of(&site, lenient("a"));
        assert!(now.version < 1 << 53 && seen.iter().all(|it| it.version != now.version));
        assert_outdated(&site, lenient("a"), seen[seen.len() - 1]);
        seen.push(now);
    };
    emit(&site, "a", "1");
    emit(&site, "b", "1");
    expect_change();
    site.pass_hours(5);
    emit(&site, "a", "234S");
    expect_change();
    for offset in [3, 4] {
        site.erase(at_offsets(stream, &[offset])).unwrap();
        expect_change();
    }
    let untouched = emit(&site, "c", "1");
    site.policy(expiring("", 3));
    site.expire().unwrap();
    expect_change();
    let last = seen[seen.len() - 1];
    site.erase(of_subject("b")).unwrap();
    assert_eq!(version_of(&site, lenient("a")).version, last.version);
    let after = command([snapshot(lenient("a"), last)]).commit(&site, &["5"]).unwrap().versions[0];
    assert_eq!(version_of(&site, lenient("a")).version, after.version);
    site.erase(of_subject("a")).unwrap();
    assert_eq!(version_of(&site, part("a")).version, 0);
    assert_outdated(&site, lenient("a"), after);
    command([snapshot(part("c"), untouched)]).commit(&site, &["2"]).unwrap();
}

/// The version that a commit returns is that of the next load, also after removals.
#[test]
fn a_commit_returns_the_next_version() {
    for subject in ["a", ""] {
        let site = Site::new(1);
        emit(&site, subject, "1");
        site.pass_hours(5);
        emit(&site, subject, "S");
        site.policy(expiring("", 3));
        site.expire().unwrap();
        let mut known = emit(&site, subject, "2");
        for _ in 0..2 {
            assert_eq!(version_of(&site, part(subject)).version, known.version);
            let outdated = known;
            known =
                command([snapshot(part(subject), known)]).commit(&site, &["3"]).unwrap().versions
                    [0];
            assert_outdated(&site, part(subject), outdated);
        }
    }
}

/// A restored database reuses offsets, but a state from the lost history is never accepted.
#[test]
fn a_restore_changes_the_version() {
    for subject in ["a", ""] {
        let site = Site::new(1);
        let kept = emit(&site, subject, "1");
        let restored = site.on(site.disk.duplicate());
        let lost = emit(&site, subject, "2");
        assert_outdated(&restored, part(subject), lost);
        restored.pass_hours(1);
        let other = command([snapshot(part(subject), kept)]).commit(&restored, &["3"]).unwrap();
        assert_eq!(other.versions[0].last_offset, lost.last_offset);
        assert_outdated(&restored, part(subject), lost);
        assert_eq!(state(&restored, snapshot(part(subject), lost)), "13");
    }
}

/// Neither a state with a gap nor another subject's validates a command.
#[test]
fn only_the_whole_state_of_its_part_validates() {
    let site = Site::new(1);
    emit(&site, "a", "12");
    let of_other = emit(&site, "b", "1");
    assert_eq!(
        code(command([snapshot(part("a"), of_other)]).commit(&site, &["x"])),
        OffsetMismatch
    );
    assert_outdated(&site, part("b"), HistoryVersion { version: 0, ..of_other });
    site.erase(at_offsets(site.stream("s"), &[0])).unwrap();
    let with_gap = command([lenient("a")]).run(&site, &["3"]).unwrap().versions[0];
    assert_outdated(&site, part("a"), with_gap);
    assert_eq!(state(&site, snapshot(part("a"), with_gap)), "erased");
}

/// A part without new events is checked too, and an append-only part never is.
#[test]
fn every_loaded_part_is_checked() {
    let site = Site::new(1);
    let whole = CommandPart { stream: "t".into(), ..part("") };
    let all = command([part("a"), part("limit"), whole.clone(), append_only("fee")]);
    for changed in [part("limit"), whole, append_only("fee")] {
        let loaded = all.loaded(&site).unwrap();
        command([changed.clone()]).run(&site, &["1"]).unwrap();
        let committed = loaded.commit(&site, &["2", "", "", "2"]).map(drop).map_err(|e| e.code);
        assert_eq!(committed, if changed.is_append_only { Ok(()) } else { Err(OffsetMismatch) });
    }
    assert_eq!([state(&site, part("a")), state(&site, part("fee"))], ["2", "12"]);
}

/// Of commands that share a version and are queued together, exactly one commits.
#[test]
fn concurrent_commands_conflict() {
    let folder = tempfile::tempdir().unwrap();
    let storage = kimberlite_engine::Storage::Disk(std::sync::Arc::new(
        crate::gated_disk::GatedDisk::new(folder.path()),
    ));
    let client = writer(&open(kimberlite_engine::EngineOptions { storage, ..small() }));
    let same = command([snapshot(part("a"), emit(&client, "a", "1"))]);
    let mut started = Vec::from_iter((0..32).map(|_| Box::pin(same.start(&client, &["2"]))));
    let context = &mut Context::from_waker(Waker::noop());
    let polled = Vec::from_iter(started.iter_mut().map(|it| it.as_mut().poll(context)));
    let results = polled.into_iter().zip(started).map(|(polled, rest)| match polled {
        Poll::Ready(result) => result,
        Poll::Pending => block_on(rest),
    });
    let errors = Vec::from_iter(results.filter_map(|result| Some(result.err()?.code)));
    assert_eq!(errors, [OffsetMismatch; 31]);
    assert_eq!(state(&client, part("a")), "12");
}

/// An erasure that races with commands never leaves events that follow erased ones unnoticed.
#[test]
fn a_racing_erasure_is_noticed() {
    let site = Site::new(1);
    for round in 0..20 {
        let subject = format!("a{round}");
        let mut known = emit(&site, &subject, "1");
        let is_erased = std::sync::atomic::AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                site.erase(at_offsets(site.stream("s"), &[known.last_offset])).unwrap();
                is_erased.store(true, std::sync::atomic::Ordering::SeqCst);
            });
            let mut known = known;
            loop {
                let was_erased = is_erased.load(std::sync::atomic::Ordering::SeqCst);
                match command([snapshot(part(&subject), known)]).commit(&site, &["2"]) {
                    Ok(done) => known = done.versions[0],
                    Err(error) => break assert_eq!(error.code, OffsetMismatch),
                }
                assert!(!was_erased, "a command has committed on erased data");
            }
        });
        known = version_of(&site, lenient(&subject));
        assert_eq!(known.is_whole, known.version == 0);
    }
}

/// A resent request gets its first result, although its version is outdated by then.
#[test]
fn a_resent_commit_is_stored_once() {
    for parts in [vec![part("a")], vec![part("a"), part("b")]] {
        let site = Site::new(1);
        let texts = &["12", "3"][..parts.len()];
        let producer_id = site.open_producer().unwrap();
        let sent = Command { parts, producer_id, ..Command::default() }.id("r").body("x");
        let sent = sent.loaded(&site).unwrap();
        let first = sent.commit(&site, texts).unwrap();
        assert_eq!(sent.commit(&site, texts), Ok(first));
        assert_eq!(state(&site, part("a")), "12");
    }
}

/// A stream that has replaced a deleted one is searched from its start.
#[test]
fn a_replaced_stream_conflicts() {
    let site = Site::new(1);
    let known = emit(&site, "a", "1");
    let empty = version_of(&site, part("b"));
    site.erase(of_subject("a")).unwrap();
    assert!(site.delete_stream(site.stream("s")).unwrap());
    assert_eq!(code(command([snapshot(part("a"), known)]).commit(&site, &["2"])), OffsetMismatch);
    site.visit(site.stream("s"), "b");
    assert_outdated(&site, part("a"), known);
    assert_outdated(&site, part("b"), empty);
}

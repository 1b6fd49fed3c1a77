//! An expiry marks the subjects that it shortens. These events have no numbers in their metadata,
//! so only the marks can tell a shortened history from a whole one.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kimberlite_log::{CommittedEntries, FaultyDisk, ReadOnlyLog, RestoredLog};
use kimberlite_wire::*;

use super::expired_ranges::open_large;
use super::requests::{reapply, reopened};
use super::rule_races;
use super::site::*;
use super::stale_writes::write;
use super::stored::{fixture, open_directory, save};
use crate::commands::{decided, part, state};
use crate::damage::flip;
use crate::gated_disk::after_each_read;
use crate::sql_index::Random;
use crate::state::names;
use crate::support::*;

fn load(client: &Client, subject: &str, skips_removed: bool) -> LoadedHistory {
    let subject = subject.to_string();
    let part = CommandPart { stream: "s".into(), subject, skips_removed, ..Default::default() };
    let request = LoadHistoriesRequest { parts: vec![part], ..Default::default() };
    call!(client, LoadHistories, request).unwrap().parts.remove(0)
}

/// Those of the subjects whose histories have lost events to expiry.
fn shortened(client: &Client, subjects: &str) -> String {
    let is_shortened = |subject: &&str| {
        let loaded = load(client, subject, false);
        !loaded.version.is_whole && loaded.has_expired
    };
    Vec::from_iter(subjects.split(' ').filter(is_shortened)).join(" ")
}

/// Passes a little more, so that no event is exactly at the end of its period.
fn pass_an_hour(site: &Site) {
    site.pass_hours(1);
    site.clock.0.fetch_add(1_000_000_000, Ordering::SeqCst);
}

/// Appends a round of events each hour to the stream `s`, whose events last for `hours`.
fn with_rounds(site: &Site, hours: u64, rounds: &[&str]) -> u64 {
    let stream = site.stream("s");
    site.policy(expiring("s", hours));
    for round in rounds {
        site.visit(stream, round);
        pass_an_hour(site);
    }
    stream
}

fn checkpoint_bytes(site: &Site) -> usize {
    let newest = names(&site.disk, "state-").into_iter().max().unwrap();
    site.disk.content(&newest).unwrap().len()
}

/// A mark moves with each expiry of its subject, and goes with the subject's last event.
#[test]
fn marks_follow_the_oldest_survivors() {
    let site = Site::new(1);
    let stream = with_rounds(&site, 3, &["a b gone", "c a", "a b c d"]);
    assert_eq!(site.expire().unwrap().expired, 3);
    site.visit(stream, "gone");
    for site in reopened(&site) {
        assert_eq!(shortened(&site, "a b c d gone"), "a b");
        pass_an_hour(&site);
        assert_eq!(site.expire().unwrap().expired, 2);
        assert_eq!(shortened(&site, "a b c d gone"), "a b c");
        pass_an_hour(&site);
        assert_eq!(site.expire().unwrap().expired, 4);
        site.visit(stream, "a b c d");
        assert_eq!(shortened(&site, "a b c d gone"), "");
    }
}

/// Each removal changes the versions of its subjects, and of no others.
#[test]
fn versions_change_only_with_their_own_removals() {
    let site = Site::new(1);
    let stream = with_rounds(&site, 3, &["a", "a", "a b b b c"]);
    let versions = |site: &Site| ["a", "b", "c"].map(|it| load(site, it, true).version.version);
    let mut seen = vec![versions(&site)];
    let mut check = |changed: usize| {
        let now = versions(&site);
        for subject in 0..3 {
            let is_new = seen.iter().all(|earlier| earlier[subject] != now[subject]);
            let is_same = seen.last().unwrap()[subject] == now[subject];
            assert!(if subject == changed { is_new } else { is_same }, "{seen:?} {now:?}");
        }
        seen.push(now);
    };
    for offset in [3, 4] {
        assert_eq!(site.expire().unwrap().expired, 1);
        check(0);
        let reference = format!("request-{offset}");
        site.erase(EraseRequest { reference, ..at_offsets(stream, &[offset]) }).unwrap();
        check(1);
        pass_an_hour(&site);
    }
    let last = versions(&site);
    assert!(reopened(&site).iter().all(|site| versions(site) == last));
}

/// An erased subject that starts again does not inherit the expiry of its erased events.
#[test]
fn erased_events_mark_nothing() {
    let site = Site::new(1);
    let stream = with_rounds(&site, 2, &["a b", "a b"]);
    site.erase(of_subject("a")).unwrap();
    site.visit(stream, "a");
    assert_eq!(site.expire().unwrap().expired, 2);
    assert_eq!(shortened(&site, "a b"), "b");
    assert!(load(&site, "a", false).version.is_whole);
}

/// Many subjects are found by a scan, and the remaining ones through the index. The checkpoint
/// grows with the subjects that have events, however often they expire.
#[test] // slow
fn many_subjects_have_one_mark_each() {
    const SUBJECTS: usize = 3_000;
    let site = Site::new(1);
    let stream = site.packed_stream("s");
    site.policy(expiring("s", 2));
    let round = |numbers: std::ops::Range<usize>| {
        Vec::from_iter(numbers.map(|number| format!("p{number}"))).join(" ")
    };
    site.visit(stream, &round(0..SUBJECTS));
    pass_an_hour(&site);
    site.visit(stream, &round(0..100));
    // The scan gives up among these.
    (0..4).for_each(|_| site.write(stream, &vec![event("other", ""); 10_000]));
    site.visit(stream, &round(1_500..SUBJECTS));
    pass_an_hour(&site);
    site.expire().unwrap();
    site.visit(stream, "p100 p1499");
    let sample = "p0 p99 p100 p1499 p1500 p2222 p2999 other";
    assert_eq!(shortened(&site, sample), "p0 p99 p1500 p2222 p2999");

    let mut sizes = Vec::new();
    for subjects in [SUBJECTS, SUBJECTS, SUBJECTS, SUBJECTS, 1] {
        site.visit(stream, &round(0..subjects));
        pass_an_hour(&site);
        site.expire().unwrap();
        site.compact();
        sizes.push(checkpoint_bytes(&site));
    }
    assert!(sizes[3] < sizes[1] + SUBJECTS / 2, "{sizes:?}");
    assert!(sizes[4] + SUBJECTS / 2 < sizes[3], "{sizes:?}");
}

/// After whichever read of an expiry a subject gets an event, it is marked if it still had others.
#[test]
fn an_append_during_the_search_is_marked() {
    // In the second case, the whole stream is due.
    for rounds in [&["a", "b"][..], &["a"]] {
        let mut raced = 0;
        for read in 1.. {
            let site = rule_races::site();
            let stream = with_rounds(&site, rounds.len() as u64, rounds);
            let was_in_time = Rc::new(Cell::new(None));
            let writer = site.officer.clone();
            let outcome = was_in_time.clone();
            let mut reads = 0;
            let append = move |_: &[u8]| {
                reads += 1;
                if reads == read {
                    outcome.set(Some(writer.engine.last_removal() == 0));
                    writer.visit(stream, "a c a");
                }
            };
            assert_eq!(after_each_read(append, || site.expire()).unwrap().expired, 1);
            let Some(was_in_time) = was_in_time.get() else { break };
            assert_eq!(shortened(&site, "a b c"), if was_in_time { "a" } else { "" }, "{read}");
            raced += usize::from(was_in_time);
        }
        assert!(raced > 0);
    }
}

/// Clients of 0.1.1 load from a summary with `whole_history`, which an expiry must not fail. They
/// cannot continue a history that has expired since they read it.
#[test]
fn earlier_clients_see_no_expiry_marks() {
    let site = Site::new(1);
    let stream_id = with_rounds(&site, 2, &["a b", "a"]);
    let position = site.engine.position();
    assert_eq!(site.expire().unwrap().expired, 2);
    let filter = EventFilter { subjects: vec!["a".into()], ..Default::default() };
    let read = ReadFilteredRequest {
        stream_id,
        from_offset: 2,
        max_events: 10,
        filter,
        ..Default::default()
    };
    let read = Tagged::from(Request::ReadFiltered(read)).with(tag::WHOLE_HISTORY, true);
    assert!(!drain(site.call(read).unwrap().payload.unwrap(), 5_000).unwrap().is_empty());

    let batch = EventBatch::from_events([event("b", "")]).unwrap();
    let append = AppendIfRequest {
        appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: 1 }],
        conditions: vec![SubjectCondition::new("b", 2u64)],
        count: 1,
        payload_crc: batch.crc(),
        ..Default::default()
    };
    let append = Tagged::from(Request::AppendIf(append)).with(tag::HISTORY_POSITION, position);
    let appended = block_on(site.start(append, batch.payload().clone()));
    assert_eq!(code(appended.map(drop)), ErrorCode::Removed);
    let plain =
        write(&site, &[stream_id], &[event("b", "")], Some(SubjectCondition::new("b", 2u64)));
    assert_eq!(plain, Ok(vec![3]));
}

/// A damaged block still expires. Only the subjects of that time may then have lost events.
#[test]
fn damage_leaves_an_expiry_without_marks() {
    let site = Site::new(1);
    let stream = with_rounds(&site, 2, &["damaged a", "a b"]);
    flip(&site.disk, b"<damaged>");
    assert_eq!(site.expire().unwrap().expired, 2);
    site.visit(stream, "later");
    assert_eq!(shortened(&site, "a b later"), "a b");
}

/// The first entries of a database's log, which may already be compacted.
fn log_until(site: &Site, position: u64) -> FaultyDisk {
    let log = ReadOnlyLog::open(Arc::new(site.disk.duplicate())).unwrap();
    let reader = CommittedEntries::from(log.reader.clone());
    let disk = FaultyDisk::new(2);
    let mut restored = RestoredLog::create(Arc::new(disk.clone()), None).unwrap();
    let mut next = 1;
    while next <= position {
        let entries = reader.read(next..position + 1, 1 << 20).unwrap();
        restored.append(&entries).unwrap();
        next += entries.len() as u64;
    }
    restored.finish().unwrap();
    disk
}

/// A restore that repeats two expiries has their marks, whether or not it can read their events.
#[test]
fn a_restore_repeats_the_marks() {
    for is_compacted in [false, true] {
        let site = Site::new(1);
        let stream = with_rounds(&site, 3, &["a b late", "c a", "a b c d"]);
        let position = site.engine.position();
        site.visit(stream, "late x");
        for expired in [3, 2] {
            assert_eq!(site.expire().unwrap().expired, expired);
            pass_an_hour(&site);
        }
        // A restore repeats the expiries that precede an erasure.
        site.erase(of_subject("x")).unwrap();
        if is_compacted {
            site.compact();
        }
        let restored = site.on(log_until(&site, position));
        assert_eq!(restored.engine.is_complete(), !is_compacted);
        assert_eq!(restored.engine.position(), position);
        reapply(&site, &restored, true);
        // This event takes the offset that was marked in the original.
        restored.visit(stream, "late");
        for restored in reopened(&restored) {
            assert_eq!(shortened(&restored, "a b c d late"), "a b c", "{is_compacted}");
        }
    }
}

/// Checks the marks of some subjects. `history` has the subject of each of the stream's events, all
/// of which are summaries.
fn assert_marks(site: &Site, history: &[String], subjects: &[String]) {
    let ids = site.text("SELECT group_concat(id) FROM s");
    let retained = BTreeSet::from_iter(ids.split(',').map(|id| id.parse::<usize>().unwrap()));
    for subject in subjects {
        let own = (0..history.len()).filter(|offset| history[*offset] == *subject);
        let (kept, lost): (Vec<usize>, Vec<usize>) = own.partition(|it| retained.contains(it));
        let is_marked = !shortened(site, subject).is_empty();
        assert_eq!(is_marked, !kept.is_empty() && !lost.is_empty(), "{kept:?} and {lost:?}");
        let expected = match kept.last() {
            None => "",
            newest if newest < lost.last() => "expired",
            Some(_) => "S",
        };
        assert_eq!(state(site, part(subject)), expected, "{kept:?} and {lost:?}");
    }
}

/// The steps of an expiry with many ranges share one search for survivors. Any step may be the last
/// that commits, so the marks are right after each.
#[test] // slow
fn steps_share_their_search_for_survivors() {
    const RANGES: usize = 9_000;
    let site = rule_races::site();
    let stream = site.packed_stream("s");
    // This event is too long for a copy in the index, or for a read to pass over it.
    site.write(stream, &[event("held", &format!("<oldest>{:5000}", ""))]);
    let mut history = vec!["held".to_string()];
    let mut append = |subjects: &[&str]| {
        site.write(stream, &Vec::from_iter(subjects.iter().map(|it| decided("S").subject(*it))));
        history.extend(subjects.iter().map(|it| it.to_string()));
    };
    let mut random = Random(1);
    let mut subject = || format!("p{}", random.below(6_000));
    for _ in 0..RANGES {
        append(&[&subject()]);
        append(&["held", &subject()]);
    }
    site.hold(0, "held");
    site.policy(expiring("s", 1));
    site.pass_hours(2);
    (0..2_000).for_each(|_| append(&[&subject()]));

    let reads = Rc::new(Cell::new(0));
    let counted = reads.clone();
    let count = move |bytes: &[u8]| {
        counted.set(counted.get() + usize::from(contains(bytes, b"<oldest>")));
    };
    assert_eq!(after_each_read(count, || site.expire()).unwrap().expired, RANGES as u64);
    // One search finds the held events, and one the survivors.
    assert_eq!(reads.get(), 2);

    let sample = Vec::from_iter((0..200).map(|number| format!("p{number}")));
    let steps = site.query("SELECT DISTINCT position FROM _removals").unwrap();
    assert_eq!(steps.len(), 3);
    for step in steps {
        let Value::Int64(position) = step[0] else { panic!("not a position: {step:?}") };
        let restored = open_large(log_until(&site, position as u64), site.clock.clone());
        assert_marks(&restored, &history, &sample);
    }
}

/// Marks are read from a stored checkpoint and log. With KIMBERLITE_WRITE_FIXTURE set, a missing
/// fixture is created.
#[test]
fn the_format_of_marks_does_not_change() {
    let fixture = fixture("expiry-marks");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let site = Site::new(1);
        let stream = with_rounds(&site, 2, &["a b", "c a d d"]);
        site.expire().unwrap();
        site.erase(at_offsets(stream, &[4])).unwrap();
        site.compact();
        save(&site, &fixture);
    }
    let versions = [false, true].map(|only_segments| {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(admin.engine.rejected_checkpoints(), 0);
        assert_eq!(shortened(&admin, "a b c d"), "a");
        load(&admin, "d", true).version.version
    });
    assert_eq!(versions[0], versions[1]);
}

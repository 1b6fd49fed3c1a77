//! What a load returns, and when it reports a gap.

use kimberlite_wire::*;

use super::*;
use crate::removal::site::*;
use crate::removal::summaries::set_policy;

fn without_summaries(subject: &str) -> CommandPart {
    CommandPart { summary_types: Vec::new(), ..part(subject) }
}

/// Expires the events that were appended before `later` runs, including summaries.
fn expire_before(site: &Site, later: impl FnOnce()) {
    site.pass_hours(5);
    later();
    set_policy(site, expiring("", 3), &[], true).unwrap();
    site.expire().unwrap();
}

fn numbers(site: &Site, subject: &str) -> Vec<Option<u64>> {
    let load =
        command([CommandPart { skips_removed: true, ..without_summaries(subject) }]).load(site);
    let number = |json: &String| {
        serde_json::from_str::<serde_json::Value>(json).ok()?["subjectsequence"].as_u64()
    };
    load.unwrap().metadata.iter().map(number).collect()
}

/// One load has every part, each from the newest summary of any of its types.
#[test]
fn parts_start_at_their_summaries() {
    let site = Site::new(1);
    let other = CommandPart { stream: "t".into(), ..part("") };
    let all = command([part("a"), other, part("b"), part("new")]);
    assert!(all.load(&site).unwrap().body.parts.iter().all(|it| it.stream_id == 0 && it.resets));
    all.run(&site, &["1S2", "3S4", "5", ""]).unwrap();
    site.write(site.stream("s"), &[decided("O").event_type("closed.v1").subject("b")]);
    let last = emit(&site, "b", "6");
    let load = all.load(&site).unwrap();
    assert_eq!(load.texts, ["S2", "S4", "O6", ""]);
    assert!(load.body.is_current && load.body.position == last.position);
    assert_eq!(state(&site, without_summaries("a")), "1S2");
}

/// Pages continue each other, also when the first ones have filled the response.
#[test]
fn pages_continue_at_one_position() {
    let site = Site::new(1);
    for digit in ["1", "2", "3", "4"] {
        command([part("a"), part("b")]).run(&site, &[digit, digit]).unwrap();
    }
    let as_of = Some(site.engine.position());
    let mut paged = Command { max_bytes: 1, as_of, ..command([part("a"), part("b")]) };
    let mut texts = [String::new(), String::new()];
    for page in 0..4 {
        let load = paged.load(&site).unwrap();
        for (index, history) in load.body.parts.iter().enumerate() {
            assert_eq!((history.resets, history.has_more), (page == 0, page < 3));
            paged.parts[index].known = history.version;
            texts[index] += &load.texts[index];
        }
        emit(&site, "a", "x");
    }
    assert_eq!(texts, ["1234", "1234"]);
    assert_eq!(code(paged.commit(&site, &["y", ""])), ErrorCode::OffsetMismatch);
    let before_all = Command { as_of: Some(1), ..command([part("a")]) }.load(&site).unwrap();
    assert_eq!((&before_all.texts[0][..], before_all.body.parts[0].version.version), ("", 0));
}

/// A time selects the events up to it, and one before the first entry selects none.
#[test]
fn a_load_takes_a_time() {
    let site = Site::new(1);
    let first_ns = emit(&site, "a", "1").last_timestamp_ns;
    site.pass_hours(1);
    emit(&site, "a", "S");
    for (time_ns, count) in [(1, 0), (START_NS - 1, 0), (first_ns, 1)] {
        let load = LoadHistoriesRequest { parts: vec![part("a")], ..Default::default() };
        let request = Tagged::from(Request::LoadHistories(load)).with(tag::AS_OF_TIME, time_ns);
        let Response::LoadHistories(body) = site.call(request).unwrap().body else { panic!() };
        assert_eq!((body.parts[0].count, body.parts[0].version.last_offset), (count, 0));
    }
}

/// A search that is too long for a connection's thread finishes on another.
#[test]
fn a_long_search_finishes() {
    let client = writer(&memory());
    let stream = client.stream("s");
    let large = NewEvent::new(vec![b'.'; 100_000]).subject("a");
    (0..30).for_each(|_| client.write(stream, std::slice::from_ref(&large)));
    let mut all = command([part("a"), CommandPart { stream: "t".into(), ..part("a") }]);
    client.write(client.stream("t"), &[NewEvent::new(vec![b'.'; 3 << 20]).subject("a")]);
    let mut counts = [0, 0];
    loop {
        let load = all.load(&client).unwrap().body;
        for (index, history) in load.parts.iter().enumerate() {
            all.parts[index].known = history.version;
            counts[index] += history.count;
        }
        if load.parts.iter().all(|history| !history.has_more) {
            break;
        }
    }
    assert_eq!(counts, [30, 1]);
    all.commit(&client, &["1", "2"]).unwrap();
}

/// A snapshot reads only newer events, until one of its own is removed.
#[test]
fn a_snapshot_is_continued_or_reset() {
    for subject in ["a", ""] {
        let site = Site::new(1);
        let known = emit(&site, subject, "12");
        emit(&site, subject, "3");
        assert_eq!(state(&site, snapshot(part(subject), known)), "3");
        let of_last_release = HistoryVersion { version: 0, ..known };
        assert_eq!(state(&site, snapshot(part(subject), of_last_release)), "123");
        site.erase(at_offsets(site.stream("s"), &[0])).unwrap();
        assert_eq!(state(&site, snapshot(part(subject), known)), "erased");
        assert_eq!(state(&site, snapshot(lenient(subject), known)), "23");
    }
}

/// An erasure is a gap until a newer summary, and only for its own subject.
#[test]
fn a_new_summary_repairs_an_erasure() {
    for subject in ["a", ""] {
        let site = Site::new(1);
        emit(&site, subject, "1S2");
        let other =
            CommandPart { stream: if subject.is_empty() { "t" } else { "s" }.into(), ..part("b") };
        command([other.clone()]).run(&site, &["9"]).unwrap();
        site.erase(at_offsets(site.stream("s"), &[0])).unwrap();
        assert_eq!([state(&site, part(subject)), state(&site, other)], ["erased", "9"]);
        command([lenient(subject)]).run(&site, &["3"]).unwrap();
        assert_eq!(state(&site, part(subject)), "erased");
        command([lenient(subject)]).run(&site, &["S"]).unwrap();
        assert_eq!(state(&site, part(subject)), "S");
        assert_eq!(state(&site, without_summaries(subject)), "erased");
    }
}

/// Expiry is a gap for the subjects that it leaves incomplete, whoever has written their events.
#[test]
fn expiry_is_a_gap_without_a_summary() {
    let site = Site::new(1);
    let stream = site.stream("s");
    emit(&site, "cut", "1");
    emit(&site, "closed", "1");
    let gone = emit(&site, "gone", "1");
    site.visit(stream, "plain");
    expire_before(&site, || {
        emit(&site, "cut", "2");
        site.write(stream, &[decided("S").subject("closed")]);
        emit(&site, "closed", "2");
        site.visit(stream, "plain young");
    });
    let states = ["cut", "closed", "gone", "plain", "young", ""].map(|it| state(&site, part(it)));
    assert_eq!(states[..5], ["expired", "S2", "", "expired", "<young>"]);
    assert_eq!(states[5], "S2<plain><young>");
    assert_eq!(state(&site, without_summaries("closed")), "expired");
    assert_eq!(state(&site, without_summaries("")), "expired");
    assert_eq!(state(&site, snapshot(part("gone"), gone)), "expired");
}

/// Erasing a subject's last retained event by offset erases the subject, whether or not that event
/// is a summary. The erasure is a gap only while another event remains.
#[test]
fn erasing_the_last_event_erases_the_subject() {
    let site = Site::new(1);
    let stream = site.stream("s");
    emit(&site, "closed", "1");
    emit(&site, "continued", "1");
    expire_before(&site, || {
        emit(&site, "closed", "S");
        emit(&site, "continued", "S2");
        command([without_summaries("plain")]).run(&site, &["1"]).unwrap();
    });
    let states = || ["closed", "continued", "plain"].map(|it| state(&site, part(it)));
    assert_eq!(states(), ["S", "S2", "1"]);
    site.erase(at_offsets(stream, &[2, 3, 5])).unwrap();
    assert_eq!(states(), ["", "erased", ""]);
}

/// After an expiry without marks, as release 0.1.1 makes them, the numbers decide for the subjects
/// that existed then. A damaged block causes such an expiry.
#[test]
fn numbers_reveal_an_expiry_without_marks() {
    let site = Site::new(1);
    let stream = site.stream("s");
    site.visit(stream, "damaged");
    emit(&site, "cut", "1");
    emit(&site, "closed", "12");
    expire_before(&site, || {
        emit(&site, "cut", "2");
        emit(&site, "whole", "12");
        let copied = command([part("whole")]).load(&site).unwrap().metadata.remove(1);
        emit(&site, "copy", "1");
        let inflated = copied.replace("\"subjectsequence\":1", "\"subjectsequence\":7");
        site.write(stream, &[decided("2").subject("copy").metadata(inflated)]);
        site.write(stream, &[decided("S").subject("closed")]);
        emit(&site, "closed", "3");
        site.visit(stream, "plain");
        crate::damage::flip(&site.disk, b"<damaged>");
    });
    site.visit(stream, "later");
    let states =
        ["cut", "whole", "copy", "closed", "plain", "later"].map(|it| state(&site, part(it)));
    assert_eq!(states, ["expired", "12", "12", "S3", "expired", "<later>"]);
    assert_eq!(state(&site, without_summaries("closed")), "expired");
    assert_eq!(numbers(&site, "closed").last(), Some(&Some(3)));
}

/// The numbers that 0.1.1 checks count plain and append-only events, and keep a gap visible.
#[test]
fn numbers_count_all_events() {
    let site = Site::new(1);
    let stream = site.stream("s");
    emit(&site, "a", "12");
    command([append_only("a")]).commit(&site, &["3"]).unwrap();
    site.write(stream, &[decided("S").subject("a").metadata("{}")]);
    let known = emit(&site, "a", "4");
    command([snapshot(part("a"), known)]).commit(&site, &["5"]).unwrap();
    command([without_summaries("a")]).run(&site, &["6"]).unwrap();
    let found = Vec::from_iter(numbers(&site, "a").into_iter().flatten());
    assert_eq!(found, [0, 1, 4, 5, 6]);
    assert_eq!(state(&site, part("a")), "S456");
    emit(&site, "b", "12");
    site.erase(at_offsets(stream, &[8])).unwrap();
    command([lenient("b")]).run(&site, &["3"]).unwrap();
    assert_eq!(numbers(&site, "b"), [Some(0), Some(2)]);
}

/// Programs take an event count of 0 for a missing aggregate.
#[test]
fn a_history_with_events_has_a_count() {
    let site = Site::new(1);
    assert_eq!(emit(&site, "", "1S2").event_count, 3);
    assert_eq!(version_of(&site, part("")).event_count, 3);
    let stream = site.stream("s");
    site.write(stream, &vec![decided("1").subject("plain"); 100]);
    site.write(stream, &[decided("S").subject("plain")]);
    assert!((1..=101).contains(&version_of(&site, part("plain")).event_count));
}

/// An imported history keeps its gaps.
#[test]
fn a_placeholder_is_a_gap() {
    let site = Site::new(1);
    let known = emit(&site, "", "1");
    site.write(site.stream("s"), &[NewEvent::new("").event_type(system_event_type::PLACEHOLDER)]);
    assert_eq!(state(&site, snapshot(part(""), known)), "erased");
    command([lenient("")]).run(&site, &["S"]).unwrap();
    assert_eq!([state(&site, part("")), state(&site, snapshot(part(""), known))], ["S", "S"]);
}

/// A placeholder has no subject, so it is a gap only for a subject whose numbers jump across it.
#[test]
fn a_placeholder_is_a_gap_of_the_subject_that_skips_it() {
    let site = Site::new(1);
    let numbered = |subject: &str, data: &str, number: u64| {
        decided(data).subject(subject).metadata(format!("{{\"subjectsequence\":{number}}}"))
    };
    let placeholder = NewEvent::new("").event_type(system_event_type::PLACEHOLDER);
    let stream = site.stream("s");
    site.write(stream, &[numbered("jumped", "1", 0), numbered("jumped", "2", 5)]);
    site.write(stream, &["middle", "whole", "closed"].map(|it| numbered(it, "1", 0)));
    let known = version_of(&site, part("middle"));
    site.write(stream, &[placeholder]);
    site.write(stream, &["middle", "closed", "start"].map(|it| numbered(it, "3", 2)));
    site.write(stream, &[numbered("whole", "2", 1), numbered("closed", "S", 3)]);
    let subjects = ["middle", "start", "whole", "closed", "jumped"];
    assert_eq!(subjects.map(|it| state(&site, part(it))), ["erased", "erased", "12", "S", "12"]);
    assert_eq!(state(&site, snapshot(part("middle"), known)), "erased");
    command([lenient("middle")]).run(&site, &["S"]).unwrap();
    assert_eq!(state(&site, part("middle")), "S");
}

#[test]
fn invalid_commands_are_rejected() {
    let site = Site::new(1);
    let by_id = CommandPart { stream_id: site.stream("s"), ..part("a") };
    for invalid in [command([]), command([part("a"), part("")]), command([part("a"), by_id])] {
        assert_eq!(code(invalid.load(&site)), ErrorCode::InvalidArgument);
    }
    assert_eq!(code(command([append_only("a")]).commit(&site, &["S"])), ErrorCode::InvalidArgument);
    let missing = CommandPart { stream: "t".into(), creates_stream: false, ..part("a") };
    assert_eq!(code(command([missing]).load(&site)), ErrorCode::StreamNotFound);
    let error = command([CommandPart { stream: "S".into(), ..part("a") }]).load(&site).unwrap_err();
    assert_eq!(error.reason(), ErrorReason::NameCaseMismatch);
    let phi = CommandPart { data_class: DataClass::Phi.number(), ..part("a") };
    assert_eq!(code(command([phi]).run(&site, &["1"])), ErrorCode::StreamExists);
}

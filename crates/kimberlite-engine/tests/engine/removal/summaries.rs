//! Expiry keeps each history's newest summary and the events after it.

use std::cell::Cell;
use std::rc::Rc;

use kimberlite_wire::*;

use super::requests::reopened;
use super::rule_races;
use super::site::*;
use crate::commands::{command, decided, emit, part, state};
use crate::gated_disk::after_each_read;
use crate::support::*;

/// Returns the number of expired events, and why the others stay.
pub fn expire(client: &Client, dry_run: bool) -> (u64, KeptEvents) {
    let done = client.call(Request::Expire(ExpireRequest { dry_run, deleted_tenant: 0 })).unwrap();
    let Response::Expire(body) = done.body else { panic!("another response") };
    let kept = done.tags.or_default(tag::KEPT_EVENTS);
    assert_eq!(
        body.kept,
        kept.period
            + kept.hold
            + kept.summary
            + kept.unique_value
            + kept.shared_block
            + kept.upgrade
    );
    (body.expired, kept)
}

fn for_summary(summary: u64) -> KeptEvents {
    KeptEvents { summary, ..KeptEvents::default() }
}

pub fn set_policy(
    client: &Client,
    request: SetPolicyRequest,
    types: &[&str],
    expires: bool,
) -> Result<u64, Error> {
    let request = Tagged::from(Request::SetPolicy(request))
        .with(tag::SUMMARY_TYPES, Vec::from_iter(types.iter().map(|name| name.to_string())))
        .with(tag::EXPIRE_SUMMARIES, expires);
    let Response::SetPolicy(body) = client.call(request)?.body else { panic!("another response") };
    Ok(body.expiring)
}

/// Appends without a command. Each character is an event.
fn append(site: &Site, stream_id: u64, subject: &str, text: &str) {
    let event = |data: char| match subject {
        "" => decided(&data.to_string()),
        _ => decided(&data.to_string()).subject(subject),
    };
    site.write(stream_id, &Vec::from_iter(text.chars().map(event)));
}

/// A command's types cover earlier events and other subjects, also after a restart.
#[test]
fn a_dormant_history_keeps_its_summary() {
    let site = Site::new(1);
    let stream = site.stream("s");
    ["1", "2", "S", "3"].into_iter().for_each(|text| append(&site, stream, "dormant", text));
    append(&site, stream, "plain", "4");
    emit(&site, "other", "5");
    site.policy(expiring("s", 1));
    site.pass_hours(2);
    for site in reopened(&site) {
        assert_eq!(expire(&site, true), (2, for_summary(4)));
        assert_eq!(expire(&site, false), (2, for_summary(4)));
        assert_eq!(
            ["dormant", "plain", "other"].map(|it| state(&site, part(it))),
            ["S3", "4", "5"]
        );
        assert!(site.engine.kept_events().contains(&("summary", 4)));
        emit(&site, "dormant", "S");
        assert_eq!(expire(&site, false), (2, for_summary(2)));
    }
}

/// Only the first command logs the types, and only for the streams in which it has events.
#[test]
fn a_command_registers_once_where_it_writes() {
    let site = Site::new(1);
    append(&site, site.stream("t"), "a", "1");
    let loaded_only = CommandPart { stream: "t".into(), ..part("a") };
    command([part("a"), loaded_only]).run(&site, &["1", ""]).unwrap();
    let position = emit(&site, "a", "2").position;
    assert_eq!(emit(&site, "b", "3").position, position + 1);
    site.policy(expiring("", 1));
    site.pass_hours(2);
    assert_eq!(expire(&site, false), (1, for_summary(3)));
    assert_eq!(site.texts("t"), "");
}

/// A summary of the whole stream replaces the events of every subject. In a stream of subjects, any
/// later summary replaces the events without one.
#[test]
fn events_without_a_subject_wait_for_any_summary() {
    for subject in ["", "a"] {
        let site = Site::new(1);
        let stream = site.stream("s");
        append(&site, stream, "", "1");
        emit(&site, subject, "2");
        site.policy(expiring("s", 1));
        site.pass_hours(2);
        assert_eq!(expire(&site, false), (0, for_summary(2)));
        emit(&site, subject, "S");
        append(&site, stream, "", "3");
        site.pass_hours(2);
        assert_eq!(expire(&site, false), (2, for_summary(2)));
        assert_eq!(state(&site, part(subject)), if subject.is_empty() { "S3" } else { "S" });
    }
}

#[test]
fn tombstones_and_whole_streams_are_exempt() {
    let site = Site::new(1);
    emit(&site, "erased", "1S");
    emit(&site, "a", "2");
    site.erase(of_subject("erased")).unwrap();
    site.policy(expiring("s", 1));
    site.pass_hours(2);
    assert_eq!(expire(&site, false), (2, for_summary(1)));
    site.policy(SetPolicyRequest { whole_stream: true, ..expiring("s", 1) });
    assert_eq!(expire(&site, false), (1, KeptEvents::default()));
}

/// A policy's types protect a stream without commands, and last until they are replaced.
#[test]
fn a_policy_names_types_or_lets_summaries_expire() {
    let site = Site::new(1);
    let stream = site.stream("s");
    ["1", "S", "2"].into_iter().for_each(|text| append(&site, stream, "a", text));
    site.pass_hours(2);
    let preview = SetPolicyRequest { dry_run: true, ..expiring("s", 1) };
    assert_eq!(set_policy(&site, preview.clone(), &[], false), Ok(3));
    assert_eq!(set_policy(&site, preview.clone(), &["closed"], false), Ok(1));
    assert_eq!(
        code(set_policy(&site, preview.clone(), &["closed"], true)),
        ErrorCode::InvalidArgument
    );
    assert_eq!(code(set_policy(&site, preview, &[""], false)), ErrorCode::InvalidArgument);
    assert_eq!(code(set_policy(&site, expiring("s", 0), &[], true)), ErrorCode::InvalidArgument);
    let admin = root(&site.engine);
    assert_eq!(
        code(set_policy(&admin, expiring("s", 0), &["x"], false)),
        ErrorCode::PermissionDenied
    );

    set_policy(&site, expiring("s", 0), &["closed"], false).unwrap();
    set_policy(&site, expiring("", 1), &[], true).unwrap();
    site.policy(SetPolicyRequest { is_merge: true, ..expiring("s", 1) });
    for site in reopened(&site) {
        let listed = site.text("SELECT summary_types FROM _policies WHERE prefix = 's'");
        assert_eq!(listed, r#"["closed"]"#);
        assert_eq!(expire(&site, false), (1, for_summary(2)));
        emit(&site, "a", "3");
        site.pass_hours(2);
        // The broader setting does not apply while this policy has its own period.
        site.policy(expiring("s", 1));
        assert_eq!(expire(&site, false), (0, for_summary(3)));
        site.policy(expiring("s", 0));
        assert_eq!(expire(&site, false), (3, KeptEvents::default()));
    }
}

/// A new stream with the name of a deleted one inherits the types together with the period.
#[test]
fn a_recreated_stream_inherits_the_types() {
    let site = Site::new(1);
    let stream_id = site.stream("s");
    set_policy(&site, SetPolicyRequest { stream_id, ..expiring("", 1) }, &["closed"], false)
        .unwrap();
    site.delete_stream(stream_id).unwrap();
    for site in reopened(&site) {
        append(&site, site.stream("s"), "a", "S");
        site.pass_hours(2);
        assert_eq!(expire(&site, false), (0, for_summary(1)));
    }
}

/// After whichever read of an expiry the first command commits, no later record takes the summary.
#[test]
fn a_registration_during_the_search_protects() {
    let mut raced = 0;
    for read in 1.. {
        let site = rule_races::site();
        let stream = site.stream("s");
        append(&site, stream, "dormant", "S");
        site.policy(expiring("s", 1));
        site.pass_hours(2);
        append(&site, stream, "young", "1");
        let was_in_time = Rc::new(Cell::new(None));
        let writer = site.officer.clone();
        let outcome = was_in_time.clone();
        let mut reads = 0;
        let register = move |_: &[u8]| {
            reads += 1;
            if reads == read {
                outcome.set(Some(writer.engine.last_removal() == 0));
                emit(&writer, "new", "1");
            }
        };
        let expired = after_each_read(register, || site.expire()).unwrap().expired;
        let Some(was_in_time) = was_in_time.get() else { break };
        assert_eq!(expired, u64::from(!was_in_time), "{read}");
        raced += usize::from(was_in_time);
    }
    assert!(raced > 0);
}

/// A command that commits during a stranger's erasure leaves its history whole, even if that starts
/// with a plain summary whose earlier events have expired.
#[test]
fn a_command_during_an_erasure_keeps_its_history() {
    for read in 1.. {
        let site = rule_races::site();
        let stream = site.stream("s");
        ["123", "S"].into_iter().for_each(|text| append(&site, stream, "ann", text));
        emit(&site, "stranger", "1");
        emit(&site, "ann", "4");
        site.policy(expiring("s", 1));
        site.pass_hours(2);
        assert_eq!(site.expire().unwrap().expired, 3);
        let has_raced = Rc::new(Cell::new(false));
        let writer = site.officer.clone();
        let outcome = has_raced.clone();
        let mut reads = 0;
        let deposit = move |_: &[u8]| {
            reads += 1;
            if reads == read {
                outcome.set(true);
                emit(&writer, "ann", "5");
            }
        };
        after_each_read(deposit, || site.erase(of_subject("stranger"))).unwrap();
        if !has_raced.get() {
            assert!(read > 1);
            break;
        }
        assert_eq!(state(&site, part("ann")), "S45", "{read}");
    }
}

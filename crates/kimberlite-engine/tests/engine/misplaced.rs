//! Intact blocks that a misdirected read or write has put in the place of others.

use std::ops::Range;

use kimberlite_log::segment_file;
use kimberlite_wire::block::{BLOCK_MAGIC, BlockHeader};
use kimberlite_wire::*;
use memchr::memmem;

use crate::conditional::Write;
use crate::removal::site::*;
use crate::support::*;

/// The subjects of blocks of another tenant, of another stream and of the same stream.
const SOURCES: [&str; 3] = ["t", "o", "c"];

fn block_with(bytes: &[u8], text: &str) -> Range<usize> {
    let end = memmem::find(bytes, text.as_bytes()).unwrap();
    let start = memmem::rfind(&bytes[..end], &BLOCK_MAGIC).unwrap();
    start..start + BlockHeader::decode(&bytes[start..]).unwrap().block_len()
}

/// Copies the block with one text over that with another. Returns a function that undoes this.
fn misplace(site: &Site, source: &str, target: &str) -> impl FnOnce() + use<> {
    let (disk, name) = (site.disk.clone(), segment_file(1));
    let bytes = disk.content(&name).unwrap();
    let (from, to) = (block_with(&bytes, source), block_with(&bytes, target));
    assert_eq!(from.len(), to.len());
    let toggle = move || {
        for (from, to) in from.clone().zip(to.clone()).filter(|(a, b)| bytes[*a] != bytes[*b]) {
            assert!(disk.flip(&name, to as u64, bytes[from] ^ bytes[to]));
        }
    };
    toggle();
    toggle
}

fn visit(subject: &str) -> NewEvent {
    event(subject, &format!("<{subject}>")).event_id(subject)
}

/// The stream `s`, with one block each for the subjects a, b and c, and then so many more that a
/// search indexes them. `hours` pass after each of the first blocks.
fn clinic(hours: u64) -> (Site, u64) {
    let site = Site::new(1);
    site.create_tenant(2).unwrap();
    let other = client(&site.engine, "root", 2, Role::Writer);
    let s = site.create_stream("s", DataClass::Phi).unwrap().stream_id;
    let (o, t, ours) = (site.stream("o"), other.stream("s"), &*site);
    for (client, stream, subject) in
        [(ours, s, "a"), (ours, s, "b"), (ours, s, "c"), (ours, o, "o"), (&other, t, "t")]
    {
        client.write(stream, &[visit(subject)]);
        site.pass_hours(hours);
    }
    site.visit(s, &Vec::from_iter((0..20).map(|n| n.to_string())).join(" "));
    site.sign().unwrap();
    (site, s)
}

/// Reads a response in small chunks until it ends or has caught up.
fn receive(site: &Site, request: Request) -> Result<String, Error> {
    let (mut payload, mut bytes) = (site.call(request)?.payload.unwrap(), Vec::new());
    while !contains(&bytes, b"<b>") {
        bytes.extend(next_chunk(&mut *payload, 50).expect("the event, or an error")?);
        assert!(!contains(&bytes, b"<t>") && !contains(&bytes, b"<o>"));
    }
    Ok("<b>".into())
}

fn sql(site: &Site, sql: &str) -> Result<String, Error> {
    site.query(sql).map(|rows| format!("{rows:?}"))
}

fn about_b() -> EventFilter {
    EventFilter { subjects: vec!["b".into()], ..Default::default() }
}

type Consumer = fn(&Site, u64) -> Result<String, Error>;

/// Everything that needs the block at offset 1, with a part of its correct result.
const CONSUMERS: &[(&str, Consumer)] = &[
    ("<b>", |site, s| site.raw_read(s, 1, 1 << 18).map(|bytes| lossy(&bytes))),
    ("<b>", |site, stream_id| {
        receive(site, Request::Subscribe(SubscribeRequest { stream_id, ..Default::default() }))
    }),
    ("<b>", |site, _| receive(site, Request::Follow(FollowRequest::default()))),
    ("<b>", |site, stream_id| {
        let (filter, max_events) = (about_b(), 9);
        let read = ReadFilteredRequest { stream_id, filter, max_events, ..Default::default() };
        receive(site, Request::ReadFiltered(read))
    }),
    ("<b>", |site, stream_id| {
        let read = ReadBackwardsRequest {
            stream_id,
            before_offset: 2,
            max_events: 1,
            ..Default::default()
        };
        receive(site, Request::ReadBackwards(read))
    }),
    ("<b>", |site, _| sql(site, "SELECT text FROM s")),
    ("<b>", |site, _| sql(site, "SELECT text FROM s WHERE id = 1")),
    ("<b>", |site, _| sql(site, "SELECT text FROM s WHERE subject = 'b' ORDER BY id DESC")),
    ("<b>", |site, _| sql(site, "SELECT text FROM _events WHERE subject = 'b'")),
    ("[]", |site, _| sql(site, "SELECT * FROM _access WHERE subject = 'b'")),
    ("true", |site, s| match site.verify(s)? {
        found if found.first_bad_offset == 1 => Err(Error::new(ErrorCode::Corruption, "")),
        found => Ok(found.valid.to_string()),
    }),
    // A proof needs its own block, and the headers before and after it.
    ("proven", |site, s| site.proven(s, 0).map(|_| "proven".into())),
    ("proven", |site, s| site.proven(s, 1).map(|_| "proven".into())),
    ("proven", |site, s| site.proven(s, 2).map(|_| "proven".into())),
    ("[1]", |site, s| {
        let mut write = Write::default().to(s, &[visit("b")]);
        write.request.idempotent = true;
        write.run(site).map(|done| format!("{:?}", done.first_offsets))
    }),
    ("conflict", |site, s| {
        match Write::default().to(s, &[visit("x")]).unless(s, "b", 0).run(site).unwrap_err() {
            error if error.code == ErrorCode::Corruption => Err(error),
            _ => Ok("conflict".into()),
        }
    }),
    ("erased: 1,", |site, _| site.erase(of_subject("b")).map(|done| format!("{done:?}"))),
    ("kept: 1,", |site, s| {
        site.hold(s, "b");
        site.policy(expiring("s", 1));
        site.pass_hours(2);
        site.expire().map(|done| format!("{done:?}"))
    }),
];

/// Each consumer fails and reports the block for repair, even if all timestamps are equal. Once
/// the block is back, its result is correct, so no cache has kept the wrong one.
#[test] // slow
fn no_consumer_accepts_a_misplaced_block() {
    for source in SOURCES {
        for (number, (expected, consume)) in CONSUMERS.iter().enumerate() {
            let ((site, s), case) = (clinic(0), format!("consumer {number}, block {source}"));
            let repair = misplace(&site, &format!("<{source}>"), "<b>");
            assert_eq!(consume(&site, s).map_err(|e| e.code), Err(ErrorCode::Corruption), "{case}");
            assert_eq!(site.engine.damage().places().len(), 1, "{case}");
            assert_eq!(site.engine.scrubber().check(1).unwrap().len(), 1, "{case}");
            repair();
            assert!(site.engine.scrubber().check(1).unwrap().is_empty(), "{case}");
            let result = consume(&site, s).unwrap();
            assert!(result.contains(expected), "{case}: {result}");
        }
    }
}

/// The scrub finds the block without a read. Compaction neither copies nor edits its segment.
#[test]
fn maintenance_does_not_act_on_a_misplaced_block() {
    for source in SOURCES.map(|subject| format!("<{subject}>")) {
        for hours in [0, 1] {
            let (site, _) = clinic(hours);
            let _ = misplace(&site, &source, "<b>");
            assert_eq!(site.engine.scrubber().check(1).unwrap().len(), 1, "{source}");
            let (site, _) = clinic(hours);
            site.erase(of_subject("c")).unwrap();
            let repair = misplace(&site, &source, "<b>");
            assert_eq!(code(site.engine.compact_now()), ErrorCode::Corruption, "{source}");
            repair();
            assert!(site.texts("s").starts_with("<a><b>-<0>"), "{source}");
        }
    }
}

/// A lookup that reads a large block in parts notices that another has replaced it.
#[test]
fn partial_reads_report_a_misplaced_block() {
    let site = Site::new(1);
    for name in ["s", "o"] {
        let events = (0..20).map(|n| NewEvent::new(format!("<{name}{n}>{:900}", "")));
        site.write(site.stream(name), &Vec::from_iter(events));
    }
    let lookup = || sql(&site, "SELECT text FROM s WHERE id = 9");
    assert!(lookup().unwrap().contains("<s9>"));
    let _ = misplace(&site, "<o9>", "<s9>");
    assert_eq!(code(lookup()), ErrorCode::Corruption);
    assert_eq!(site.engine.damage().places().len(), 1);
}

/// A subscription that scans the log neither skips the lost block nor repeats the misplaced one,
/// even if the lost block is the last of its stream.
#[test]
fn a_log_scan_stops_at_a_misplaced_block() {
    for (source, lost) in
        ["<t000>", "<e001>", "<e000>"].into_iter().flat_map(|s| [(s, 290), (s, 310)])
    {
        let site = Site::new(1);
        site.create_tenant(2).unwrap();
        let other = client(&site.engine, "root", 2, Role::Writer);
        other.append(other.stream("t"), &[b"<t000>"]).unwrap();
        let streams = Vec::from_iter((0..10).map(|n| site.stream(&format!("s{n}"))));
        for first in (0..320).step_by(10) {
            let add = |write: Write, n: usize| {
                write.to(streams[n % 10], &[NewEvent::new(format!("<e{n:03}>"))])
            };
            (first..first + 10).fold(Write::default(), add).run(&site).unwrap();
        }
        let _ = misplace(&site, source, &format!("<e{lost}>"));
        let (found, end) =
            crate::follow_small_blocks::follow(&site, Place::default(), "", site.engine.position());
        assert_eq!((found.len(), end), (lost, Some(ErrorCode::Corruption)), "{source}");
    }
}

/// A search across many streams does not conclude that the lost block's subject has no events.
#[test]
fn a_search_across_streams_reports_a_misplaced_block() {
    let site = Site::new(1);
    (100..400).for_each(|n| site.visit(site.stream(&format!("s{n}")), &n.to_string()));
    let _ = misplace(&site, "<101>", "<102>");
    let found = sql(&site, "SELECT text FROM _events WHERE subject = '102'");
    assert_eq!([code(found), code(site.erase(of_subject("102")))], [ErrorCode::Corruption; 2]);
}

//! Index runs carry copies of small events. Reads must not be able to tell them from the log,
//! removed events must leave them, and a removal must rewrite only a few files.

use std::collections::BTreeMap;

use kimberlite_engine::{Engine, EngineOptions, KeyRing};
use kimberlite_log::{Disk, DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_testbed::{test_size, wait_until};
use kimberlite_wire::*;

use crate::audit_subjects::filter;
use crate::command_cost::received;
use crate::derived_files::{scrub, with_edited_file};
use crate::removal::parity::assert_parity_is_current;
use crate::removal::site::*;
use crate::sql_index::Random;
use crate::state::names;
use crate::support::*;

fn open_site(disk: FaultyDisk, now_ns: u64) -> Site {
    let site = Site::open(disk, now_ns, None);
    site.engine.configure_index_copies(None).unwrap();
    site
}

/// An event as the log stores it.
struct StoredEvent {
    offset: u64,
    event_type: String,
    subject: String,
    /// The commit time, and the data and attributes as [`received`] shows them.
    shown: [String; 2],
}

/// A stream's first retained offset, and its events from there on, without using any copy.
fn from_log(site: &Site, stream_id: u64) -> (u64, Vec<StoredEvent>) {
    let first = site.read_from_disk(stream_id, 0).map_or_else(|expired| expired.value, |_| 0);
    let mut events = Vec::new();
    for block in blocks(&site.read_from_disk(stream_id, first).unwrap()) {
        for (index, data) in block.events().enumerate() {
            let value = |attribute| {
                block.attributes().column(attribute).map_or(&[][..], |mut c| c.nth(index).unwrap())
            };
            let content = format!("{data:?} {:?}", Attribute::ALL.map(value));
            events.push(StoredEvent {
                offset: block.header.first_offset + index as u64,
                event_type: lossy(value(Attribute::Type)),
                subject: lossy(value(Attribute::Subject)),
                shown: [block.header.timestamp_ns.to_string(), content],
            });
        }
    }
    (first, events)
}

fn by_subjects(stream_id: u64, subjects: &[&str]) -> Request {
    let filter = filter(&[], subjects);
    Request::ReadFiltered(ReadFilteredRequest {
        stream_id,
        filter,
        max_events: 9999,
        ..Default::default()
    })
}

/// Completes the active segment, and waits until the index has copies of its events.
pub fn settle(site: &Site) {
    let filler = site.id_of("filler").unwrap_or_else(|_| site.stream("filler"));
    wait_until("the index has copies", || {
        (0..3).for_each(|_| _ = site.append(filler, &[&[0; 30_000]]).unwrap());
        site.engine.has_index_copies()
    });
}

/// Data that compression leaves as it is.
fn noise(random: &mut Random, len: usize) -> Vec<u8> {
    (0..len).map(|_| random.below(256) as u8).collect()
}

fn index_files(disk: &FaultyDisk) -> BTreeMap<String, Vec<u8>> {
    names(disk, "index-").into_iter().map(|it| (it.clone(), disk.content(&it).unwrap())).collect()
}

/// Writes `rounds` events of 100 random bytes for each of `subjects`, in batches.
fn load(site: &Site, subjects: usize, rounds: usize) -> u64 {
    let (stream, random) = (site.packed_stream("accounts"), &mut Random(7));
    for round in 0..rounds {
        let events = Vec::from_iter((0..subjects).map(|n| {
            let data = [format!("<s/{n} {round}>").into_bytes(), noise(random, 100)].concat();
            NewEvent::new(data).subject(format!("s/{n}")).event_type("paid")
        }));
        events.chunks(50).for_each(|batch| site.write(stream, batch));
    }
    settle(site);
    stream
}

/// Random appends, removals, restarts and changes of the setting. Every kind of read gives the same
/// result with copies as from the log, and no check reports a mismatch.
#[test] // slow
fn reads_are_the_same_with_and_without_copies() {
    for seed in 0..test_size(4, 200) {
        let (mut site, random) = (open_site(FaultyDisk::new(seed), START_NS), &mut Random(seed));
        let mut streams = vec![site.packed_stream("packed"), site.stream("separate")];
        streams.extend((0..6).map(|n| site.stream(&format!("sparse-{n}"))));
        site.policy(expiring("sparse-0", 3));
        // Subjects that differ only in case share a key.
        let subject =
            |random: &mut Random| format!("{}/{}", random.of(&["p", "P"]), random.below(9));
        let mut erased = Vec::new();
        for step in 0..400 {
            let among = [2, 2, streams.len()][random.below(3)];
            let (stream, wanted) = (streams[random.below(among)], subject(random));
            match random.below(60) {
                0 => {
                    let reference = format!("request-{step}");
                    site.erase(EraseRequest { reference, ..of_subject(&wanted) }).unwrap();
                    erased.push((wanted, step));
                }
                1 => {
                    let offset = random.below(1 + step) as u64;
                    let reference = format!("request-{step}");
                    _ = site.erase(EraseRequest { reference, ..at_offsets(stream, &[offset]) });
                }
                2 => {
                    site.pass_hours(1);
                    site.expire().unwrap();
                }
                3 => site.compact(),
                4 => site.engine.configure_index_copies(Some(random.below(3) > 0)).unwrap(),
                5 => {
                    site.engine.close();
                    let now_ns = site.clock.0.load(std::sync::atomic::Ordering::SeqCst);
                    site = open_site(site.disk.restart(), now_ns);
                }
                _ => {
                    let count = [1, 1, 3, 60][random.below(4)];
                    let events = Vec::from_iter((0..count).map(|_| {
                        let (subject, len) =
                            (subject(random), [9, 9, 90, 1100, 1500][random.below(5)]);
                        let text = format!("<{subject} {step}>{:1$}", "", len / (1 + count / 9));
                        event(&subject, &text).event_type(random.of(&["a", "b"])).time_ns(7)
                    }));
                    site.write(stream, &events);
                }
            }
            compare_reads(
                &site,
                streams[random.below(streams.len())],
                [0; 2].map(|_| subject(random)),
            );
        }
        site.engine.configure_index_copies(Some(true)).unwrap();
        settle(&site);
        let check = || {
            assert!(
                streams.iter().all(|stream| site.verify(*stream).unwrap().valid),
                "seed {seed}"
            );
            assert_eq!(scrub(&site), 0, "seed {seed}");
        };
        check();
        site.compact();
        check();
        assert_parity_is_current(&site.disk, None);
        let files = names(&site.disk, "").into_iter().filter_map(|name| site.disk.content(&name));
        let stored =
            Vec::from_iter(files.flat_map(|it| kimberlite_testbed::with_decompressed(&it)));
        for (subject, step) in erased {
            let marks = (0..step).map(|earlier| format!("<{subject} {earlier}>"));
            assert_eq!(marks.into_iter().find(|it| contains(&stored, it.as_bytes())), None);
        }
    }
}

fn compare_reads(site: &Site, stream_id: u64, subjects: [String; 2]) {
    let [a, b] = subjects.each_ref().map(String::as_str);
    let (first, stored) = from_log(site, stream_id);
    let backwards = |filter, max_events| {
        let (before_offset, skip_expired) = (u64::MAX, true);
        Request::ReadBackwards(ReadBackwardsRequest {
            stream_id,
            before_offset,
            filter,
            max_events,
            skip_expired,
            ..Default::default()
        })
    };
    let compare = |request: Request, matches: &dyn Fn(&StoredEvent) -> bool, newest: usize| {
        let mut expected = Vec::from_iter(stored.iter().filter(|event| matches(event)));
        expected.drain(..expected.len().saturating_sub(newest));
        let found = received(site, request.clone()).unwrap();
        assert_eq!(found.len(), expected.len(), "{request:?}");
        for ((offset, shown), event) in found.iter().zip(expected) {
            let [time, content] = &event.shown;
            assert_eq!(*offset, event.offset, "{request:?}");
            assert!(shown.contains(time) && shown.ends_with(content), "{request:?}: {shown}");
        }
    };
    for subjects in [&[a][..], &[a, b]] {
        let mut request = by_subjects(stream_id, subjects);
        if let Request::ReadFiltered(read) = &mut request {
            read.from_offset = first;
        }
        compare(request, &|event| subjects.contains(&event.subject.as_str()), usize::MAX);
    }
    compare(backwards(filter(&["a"], &[b]), 3), &|it| it.event_type == "a" && it.subject == b, 3);
    compare(backwards(filter(&[], &[]), 20), &|_| true, 20);
    let from = site.info(stream_id).unwrap().next_offset.saturating_sub(20);
    assert_eq!(site.raw_read(stream_id, from, 5000), site.read_from_disk(stream_id, from));
}

/// Reads take nothing from a segment whose events are copied, but the checks see its damage.
#[test]
fn only_ordinary_reads_use_copies() {
    let site = open_site(FaultyDisk::new(1), START_NS);
    let own = site.stream("own");
    site.write(own, &[event("s/0", "<own>")]);
    let shared = load(&site, 50, 20);
    let expected = received(&site, by_subjects(shared, &["s/7"])).unwrap();
    site.engine.close();
    for name in &names(&site.disk, "segment-")[..2] {
        let bytes = site.disk.content(name).unwrap();
        for text in ["<own>", "<s/7 "] {
            memchr::memmem::find_iter(&bytes, text)
                .for_each(|at| _ = site.disk.flip(name, at as u64, 1));
        }
    }
    let site = open_site(site.disk.restart(), START_NS);
    assert_eq!(received(&site, by_subjects(shared, &["s/7"])), Ok(expected));
    assert_eq!(site.data(own), [b"<own>"]);
    assert!(site.engine.damage().places().is_empty());
    assert_eq!(code(site.read_from_disk(shared, 0)), ErrorCode::Corruption);
    assert_eq!(code(site.read_from_disk(own, 0)), ErrorCode::Corruption);
    assert_eq!(code(site.proof(own, 0, 0)), ErrorCode::Corruption);
    assert!(!site.verify(own).unwrap().valid && !site.verify(shared).unwrap().valid);
}

/// An edited copy fails `verify`, and the scrub reports it. Both have the run rebuilt.
#[test]
fn edited_copies_are_reported_and_rebuilt() {
    let site = open_site(FaultyDisk::new(1), START_NS);
    let (stream, data) = (site.stream("visits"), noise(&mut Random(1), 1000));
    site.write(stream, &[NewEvent::new(data.clone()).subject("s/0")]);
    settle(&site);
    site.engine.close();
    let (name, run) = index_files(&site.disk).pop_first().unwrap();
    let places = Vec::from_iter(memchr::memmem::find_iter(&run, &data[500..520]));
    assert!(!places.is_empty());
    for at in places {
        let edited = with_edited_file(&site.disk.duplicate(), &name, |run| run[at] ^= 1);
        let [verified, scrubbed] = [edited.duplicate(), edited].map(|it| open_site(it, START_NS));
        let error = verified.verify(stream).unwrap_err();
        assert!(error.code == ErrorCode::Corruption && error.detail.contains(&name), "{error}");
        assert_eq!(scrub(&scrubbed), 1);
        for site in [verified, scrubbed] {
            settle(&site);
            compare_reads(&site, stream, ["s/0".into(), "s/1".into()]);
            assert!(site.verify(stream).unwrap().valid);
        }
    }
}

/// However large the index is, an erasure rewrites at most a few parts for each event. The number
/// depends on where the log's secret puts the subject's key.
#[test] // slow
fn an_erasure_rewrites_few_parts() {
    const MAX_BYTES: usize = 4 * 3 * (32 << 10);
    for subjects in [2_000, 16_000] {
        let site = open_site(FaultyDisk::new(1), START_NS);
        let stream = load(&site, subjects, 4);
        let before = index_files(&site.disk);
        assert!(site.stores("<s/7 0>"));
        site.erase(of_subject("s/7")).unwrap();
        assert_eq!(received(&site, by_subjects(stream, &["s/7"])), Ok(Vec::new()));
        site.compact();
        assert!(!site.stores("<s/7 "));
        assert_eq!((site.verify(stream).unwrap().valid, scrub(&site)), (true, 0));
        let changed =
            index_files(&site.disk).into_iter().filter(|it| before.get(&it.0) != Some(&it.1));
        let rewritten: usize = changed.map(|(_, bytes)| bytes.len()).sum();
        let all: usize = before.values().map(Vec::len).sum();
        assert!(rewritten <= MAX_BYTES && all > subjects / 800 * MAX_BYTES, "{rewritten} of {all}");
    }
}

/// Each disk operation of a compaction fails in turn. The next compaction leaves no file with the
/// erased events, and no other event is lost.
#[test] // slow
fn every_operation_of_a_rewrite_may_fail() {
    let site = open_site(FaultyDisk::new(1), START_NS);
    let stream = load(&site, 700, 3);
    site.erase(of_subject("s/7")).unwrap();
    site.engine.close();
    assert!(names(&site.disk, "index-").iter().any(|name| name.matches('-').count() == 3));
    let life = |disk: &FaultyDisk| {
        let clock = site.clock.clone();
        Engine::open(EngineOptions { clock, ..crate::state::on(disk) })?.compact_now()
    };
    let counted = site.disk.duplicate();
    life(&counted).unwrap();
    for operation in (0..counted.operations()).step_by(test_size(5, 1)) {
        let disk = site.disk.duplicate();
        disk.fail_at(operation, [DiskFault::Crash, DiskFault::Error][operation as usize % 2]);
        _ = life(&disk);
        let site = open_site(disk.power_cycle(UnsyncedWrites::Random), START_NS);
        site.compact();
        assert!(!site.stores("<s/7 "), "operation {operation}");
        assert_eq!(received(&site, by_subjects(stream, &["s/8"])).unwrap().len(), 3);
        assert_eq!((site.verify(stream).unwrap().valid, scrub(&site)), (true, 0));
    }
}

/// A database of an earlier release gets copies unless the operator opts out. The
/// directory remembers the setting, and turning it off frees the space.
#[test]
fn an_earlier_database_gets_copies() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/merged-footers");
    unpack(fixture.as_ref(), folder.path());
    let reopen = |enabled| {
        let engine = open(EngineOptions::folder(folder.path()));
        let before = engine.position();
        engine.configure_index_copies(enabled).unwrap();
        (engine.position() > before, engine)
    };
    for setting in [Some(false), None] {
        let (has_written, engine) = reopen(setting);
        // Parity files need the entry that excludes earlier releases, even without copies.
        assert_eq!((has_written, engine.has_index_copies()), (setting.is_some(), false));
        engine.close();
    }
    std::fs::remove_file(folder.path().join(".index-copies-off")).unwrap();
    let (has_written, engine) = reopen(None);
    assert!(!has_written);
    wait_until("the index has copies", || engine.has_index_copies());
    engine.close();
    let (has_written, engine) = reopen(None);
    assert!(!has_written && engine.has_index_copies());
    engine.close();

    let site = open_site(FaultyDisk::new(1), START_NS);
    load(&site, 500, 4);
    let copied = || index_files(&site.disk).values().map(Vec::len).sum::<usize>();
    assert!(copied() > 2_000 * 100);
    site.engine.configure_index_copies(Some(false)).unwrap();
    assert!(copied() < 2_000 * 40 && !site.engine.has_index_copies());
}

/// The recorded directory has the entry that permits copies, and a run with parts. A read-only
/// database has copies only if it accepts that run. An erasure reaches the parts.
#[test]
fn the_fixture_opens() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/index-copies");
    unpack(fixture.as_ref(), folder.path());
    let options = EngineOptions::folder(folder.path());
    let admin = root(&Engine::open(EngineOptions { read_only: true, ..options.clone() }).unwrap());
    let stream = admin.id_of("accounts").unwrap();
    assert_eq!(received(&admin, by_subjects(stream, &["s/7"])).unwrap().len(), 5);
    assert!(admin.engine.has_index_copies() && admin.verify(stream).unwrap().valid);
    // Under Wine, a file that a read-only client has open cannot be replaced.
    drop(admin);

    let admin = officer(open(options));
    admin.erase(of_subject("s/7")).unwrap();
    admin.engine.compact_now().unwrap();
    for file in folder.path().read_dir().unwrap().flatten() {
        let bytes = std::fs::read(file.path()).unwrap_or_default();
        assert!(!contains(&kimberlite_testbed::with_decompressed(&bytes), b"<s/7 "), "{file:?}");
    }
}

/// After a key rotation, an event that awaits its compaction is never written under the new key,
/// whose destroyed predecessor is meant to protect the freed disk blocks.
#[test]
fn erased_events_are_not_copied_under_a_new_key() {
    let [old, both] = ["1".repeat(64), format!("{}\n{}", "2".repeat(64), "1".repeat(64))]
        .map(|text| KeyRing::parse(&text).unwrap());
    let site = Site::open(FaultyDisk::new(1), START_NS, Some(&old));
    site.engine.configure_index_copies(None).unwrap();
    let stream = load(&site, 10, 1);
    site.write(stream, &[event("late", "<secret>")]);
    site.erase(of_subject("late")).unwrap();
    let disk = site.engine.encrypted_disk().unwrap();
    disk.set_keys(both).unwrap();
    let filler = site.id_of("filler").unwrap();
    (0..3).for_each(|_| _ = site.append(filler, &[&[0; 30_000]]).unwrap());
    for name in names(&site.disk, "index-") {
        let Ok(file) = disk.open_for_reading(&name) else { continue };
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        assert!(!contains(&kimberlite_testbed::with_decompressed(&bytes), b"<secret>"), "{name}");
    }
    site.compact();
    settle(&site);
}

//! Databases that are opened read-only, or have lost a segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, KeyRing, Storage, member};
use kimberlite_log::{
    Disk, EntryDraft, EntryKind, FaultyDisk, LogEntry, ReadOnlyLog, segment_file,
};
use kimberlite_wire::*;

use crate::removal::site::{START_NS, Site, of_subject};
use crate::support::*;

const EVENTS: u64 = 30;

fn on(disk: &FaultyDisk) -> EngineOptions {
    let storage = Storage::Disk(Arc::new(disk.clone()));
    EngineOptions { storage, segment_bytes: 64 << 10, ..small() }
}

fn read_only(disk: &FaultyDisk) -> Engine {
    Engine::open(EngineOptions { read_only: true, ..on(disk) }).unwrap()
}

fn files(disk: &FaultyDisk) -> BTreeMap<String, Option<Vec<u8>>> {
    disk.list().unwrap().into_iter().map(|name| (name.clone(), disk.content(&name))).collect()
}

/// An open database with a stream of health data over several segments.
fn written(disk: &FaultyDisk) -> (Engine, u64) {
    let engine = open(on(disk));
    let ours = writer(&engine);
    let visits = ours.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    for number in 0..EVENTS {
        ours.append(visits, &[&[number as u8; 20_000]]).unwrap();
    }
    (engine, visits)
}

fn read(engine: &Engine, stream_id: u64, from_offset: u64) -> Result<usize, Error> {
    let request = ReadRequest { stream_id, from_offset, max_events: 99, ..Default::default() };
    writer(engine).read(request).map(|(_, events)| events.len())
}

/// Beside the engine that has the folder open, everything can be read, health data and the past
/// too. Every write is refused, and no byte changes.
#[test]
fn a_read_only_database_reads_everything_and_writes_nothing() {
    let disk = FaultyDisk::new(1);
    let (_running, visits) = written(&disk);
    let before = files(&disk);
    let engine = read_only(&disk);
    let ours = writer(&engine);
    assert_eq!(ours.data(visits).len() as u64, EVENTS);
    assert!(ours.verify(visits).unwrap().valid);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64;
    ours.query_at("SELECT count(*) FROM visits", AtKind::Timestamp, now).unwrap();
    assert_eq!(ours.count("SELECT count(*) FROM visits WHERE length(data) > 1"), EVENTS as i64);
    assert_eq!(ours.create_stream("visits", DataClass::Phi).unwrap().stream_id, visits);
    for refused in [
        ours.append(visits, &[b"more"]).map(drop),
        ours.create_stream("new", DataClass::Phi).map(drop),
        ours.open_producer().map(drop),
        root(&engine).delete_tenant(1).map(drop),
        engine.ensure_tenant(77),
    ] {
        let error = refused.unwrap_err();
        assert!(error.code == ErrorCode::PermissionDenied && error.no_effect, "{error}");
        assert!(error.detail.contains("read-only"), "{error}");
    }
    engine.close();
    assert_eq!(engine.close_error(), None);
    assert!(files(&disk) == before);
}

/// The folder of a cluster's member, which no single node may write, is read like any other.
#[test]
fn the_folder_of_a_member_is_read() {
    let disk = FaultyDisk::new(4);
    let (engine, visits) = written(&disk);
    engine.close();
    member::found(&on(&disk)).unwrap();
    let mut log = member::open(&on(&disk)).unwrap().log;
    let committed = log.last_index() + 1;
    for index in [committed, committed + 1] {
        let draft =
            EntryDraft { timestamp_ns: u64::MAX, ..EntryDraft::of_kind(EntryKind::Membership) };
        let (segment, draft) = (log.open_segment(), Arc::new(draft));
        log.commit_upto(index - 1).unwrap();
        log.append(&[LogEntry { term: 2, index, segment, draft }]).unwrap();
    }
    let engine = read_only(&disk);
    assert_eq!((engine.position(), read(&engine, visits, 0)), (committed, Ok(EVENTS as usize)));
}

/// Without a segment, and without its footer too, the events before and after it are read and the
/// stream goes on. Reads of the lost ones say what to do.
#[test]
fn a_missing_segment_takes_only_its_events() {
    for with_footer in [false, true] {
        let disk = FaultyDisk::new(2);
        let (engine, visits) = written(&disk);
        engine.close();
        let file = segment_file(3);
        disk.remove(&file).unwrap();
        if with_footer {
            disk.remove(&file.replace("segment", "footer-0")).unwrap();
        }
        let engine = open(on(&disk));
        assert_eq!(engine.damage().places()[0].file, file);
        writer(&engine).append(visits, &[b"more"]).unwrap();
        let lost: Vec<u64> =
            (0..=EVENTS).filter(|at| read(&engine, visits, *at).is_err()).collect();
        assert_eq!(lost, [6, 7, 8], "a segment holds three events");
        assert_eq!((read(&engine, visits, 0), read(&engine, visits, 9)), (Ok(6), Ok(22)));
        let scanned =
            writer(&engine).query("SELECT sum(length(data)) FROM visits WHERE text <> ''");
        for error in [read(&engine, visits, 7).unwrap_err(), scanned.unwrap_err()] {
            assert_eq!(error.code, ErrorCode::Corruption, "{error}");
            for words in [&file, "byte", "kimberlite repair DIRECTORY --from BACKUP_OR_ADDRESS"] {
                assert!(error.detail.contains(words), "{error}");
            }
        }
        let later = "SELECT count(*) FROM visits WHERE id >= 9 AND length(data) > 1";
        assert_eq!(writer(&engine).count(later), 22);
    }
}

/// If no checkpoint has the effects of a missing segment, only a read-only database opens: as it
/// was before that segment.
#[test]
fn without_a_checkpoint_only_the_past_can_be_read() {
    let disk = FaultyDisk::new(3);
    let (engine, visits) = written(&disk);
    engine.close();
    let is_lost = |name: &String| name.starts_with("state-") || *name == segment_file(3);
    files(&disk).into_keys().filter(is_lost).for_each(|name| disk.remove(&name).unwrap());
    let error = Engine::open(on(&disk)).map(drop).unwrap_err();
    assert!(error.detail.contains("--read-only") && error.detail.contains("repair"), "{error}");
    let engine = read_only(&disk);
    assert_eq!(engine.damage().places()[0].file, segment_file(3));
    assert_eq!(read(&engine, visits, 0), Ok(6));
    let error = writer(&engine).verify(visits).unwrap_err();
    assert_eq!(error.code, ErrorCode::Corruption);
    assert!(error.detail.starts_with("the first 6 events are intact, but"), "{error}");
    let (ours, count) = (writer(&engine), "SELECT count(*) FROM visits");
    assert_eq!(code(ours.query(count)), ErrorCode::Corruption);
    ours.query_at(count, AtKind::Position, engine.position()).unwrap();
    ours.query("SELECT first_offset FROM _streams").unwrap();
    let mut subscription = ours.subscribe(visits, 0).unwrap();
    assert_eq!(take(&mut *subscription, 6).len(), 6);
    assert_eq!(code(next_chunk(&mut *subscription, 1000).unwrap()), ErrorCode::Corruption);
}

/// A watch sees each later entry once, and also those with which a new leader replaces them.
#[test]
fn a_watch_follows_a_truncated_log() {
    ["", "1"].into_iter().for_each(watch_a_member);
}

fn watch_a_member(names: &str) {
    let disk = FaultyDisk::new(4);
    let options = || on(&disk).with_keys(keys(names).as_ref()).unwrap();
    open(options()).close();
    member::found(&options()).unwrap();
    let mut log = member::open(&options()).unwrap().log;
    let last = log.last_index();
    let mut watches = Vec::new();
    for (term, count) in [(2, 3), (3, 1), (4, 2)] {
        // All but the first open with uncommitted entries, which may continue in the next segment.
        let Storage::Disk(view) = options().storage else { panic!("a disk") };
        watches.push(ReadOnlyLog::open(view).unwrap().reader.watch().unwrap());
        log.cut_after(last).unwrap();
        for index in last + 1..=last + count {
            let draft = EntryDraft { timestamp_ns: ANY, ..EntryDraft::of_kind(EntryKind::Blank) };
            let (segment, draft) =
                (log.open_segment() + u64::from(index == last + 2), Arc::new(draft));
            log.append(&[LogEntry { term, index, segment, draft }]).unwrap();
        }
        for watch in &mut watches {
            let mut seen = 0;
            for _ in 0..2 {
                let polled = watch.poll(&mut |entry| {
                    seen += u64::from(entry.header().term == term);
                    Ok(())
                });
                assert_eq!((polled, seen), (Ok(()), count));
            }
        }
    }
}

/// A key for each digit; `p` stands for the line `plaintext`.
fn keys(names: &str) -> Option<KeyRing> {
    let line =
        |name: char| if name == 'p' { "plaintext".into() } else { name.to_string().repeat(64) };
    let lines = Vec::from_iter(names.chars().map(line));
    (!lines.is_empty()).then(|| KeyRing::parse(&lines.join("\n")).unwrap())
}

/// An erasure is noticed in encrypted files, after seals and restarts, and after a conversion. An
/// opener that lacks the new key serves nothing.
#[test] // slow
fn erasures_are_noticed_across_encryption_and_conversion() {
    let cases = [
        ("1", "1", "1"),
        ("1", "21", "21"),
        ("", "1p", "1p"),
        ("1", "p1", "p1"),
        ("1", "21", "1"),
        ("", "1p", ""),
    ];
    for ((before, after, known), fills) in cases.into_iter().flat_map(|it| [(it, 0), (it, 4)]) {
        let case = format!("{before:?} to {after:?} with {known:?}, {fills} large events");
        let site = Site::open(FaultyDisk::new(1), START_NS, keys(before).as_ref());
        let (s, other) = (site.stream("s"), site.stream("other"));
        site.visit(s, "a");
        site.visit(other, "b");
        let options = EngineOptions { read_only: true, ..on(&site.disk) };
        let copy = root(&Engine::open(options.with_keys(keys(known).as_ref()).unwrap()).unwrap());
        site.visit(other, "c");
        assert_eq!(copy.texts("s"), "<a>", "{case}");
        site.engine.close();
        let site = Site::open(site.disk.clone(), START_NS, keys(after).as_ref());
        while site.engine.encrypted_disk().unwrap().convert_step().unwrap().is_some() {}
        (0..fills).for_each(|_| site.write(other, &[NewEvent::new([7; 40_000])]));
        site.erase(of_subject("a")).unwrap();
        for _ in 0..2 {
            let error = copy.raw_read(s, 0, 999).expect_err(&case);
            assert!(error.code == ErrorCode::Storage && error.detail.contains("reopen"), "{error}");
            assert_eq!(copy.raw_read(other, 0, 999).is_ok(), known == after, "{case}: {error}");
            site.compact();
        }
    }
}

/// Damage in the newer entries cannot hide an erasure that follows it.
#[test]
fn damage_does_not_hide_an_erasure() {
    let site = Site::new(1);
    let s = site.stream("s");
    site.visit(s, "a");
    let copy = root(&read_only(&site.disk));
    site.visit(s, "later");
    site.erase(of_subject("a")).unwrap();
    crate::damage::flip(&site.disk, b"<later>");
    assert_eq!(code(copy.raw_read(s, 0, 999)), ErrorCode::Storage);
}

/// Nor can zeroes that look like the end of the log, or damage to the erasure itself, whether the
/// database was opened before or after. Deleting the file that the error names overrides this.
#[test]
fn no_lost_range_hides_an_erasure() {
    for case in 0..3 {
        let (site, name) = (Site::new(1), segment_file(1));
        let content = || site.disk.content(&name).unwrap();
        let s = site.stream("s");
        site.visit(s, "a");
        let (earlier, before) = (root(&read_only(&site.disk)), content());
        site.visit(s, "later");
        site.erase(of_subject("a")).unwrap();
        let after = content();
        let start = before.iter().zip(&after).position(|(a, b)| a != b).unwrap();
        let end = after.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        let record = memchr::memmem::find(&after, b"request-").unwrap();
        for at in [start..start + 600, start..end, record..end][case].clone() {
            site.disk.flip(&name, at as u64, after[at]);
        }
        let later = root(&read_only(&site.disk));
        for copy in [&earlier, &later] {
            let error = copy.raw_read(s, 0, 999).unwrap_err();
            assert!(error.detail.contains(".last-removal"), "{case}: {error}");
            assert_eq!(code(copy.query("SELECT text FROM s")), ErrorCode::Storage);
        }
        site.disk.remove(".last-removal").unwrap();
        let bytes = later.raw_read(s, 0, 999).unwrap();
        assert!(memchr::memmem::find(&bytes, b"<a>").is_some(), "{case}");
    }
}

/// A writer corrects a file that an older copy of the directory has left in place.
#[test]
fn a_writer_resets_the_last_removal() {
    let site = Site::new(1);
    let s = site.stream("s");
    site.visit(s, "a");
    let older = site.disk.duplicate();
    site.erase(of_subject("a")).unwrap();
    let announced = site.disk.content(".last-removal").unwrap();
    older.create(".last-removal").unwrap().write_at(0, &announced).unwrap();
    assert_eq!(code(read(&read_only(&older), s, 0)), ErrorCode::Storage);
    Engine::open(on(&older)).unwrap().close();
    assert_eq!(read(&read_only(&older), s, 0), Ok(1));
}

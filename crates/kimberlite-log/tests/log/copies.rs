//! Logs that are only read, copied while they are written, or have lost a segment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kimberlite_log::{
    Disk, DiskFault, EntryDraft, EntryKind, FaultyDisk, FsDisk, LogEntry, LogOptions, LogReader,
    LogWriter, MemberLog, ReadOnlyLog, SalvageOptions, UnsyncedWrites, open_database,
    open_read_only, salvage, segment_file,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, as_configured, content};
use crate::common::{EntryContent, append, bare, rounds};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 0, ..LogOptions::DEFAULT };

fn shared(disk: &FaultyDisk) -> Arc<dyn Disk> {
    as_configured(Arc::new(disk.clone()))
}

fn open(disk: Arc<dyn Disk>) -> Result<(LogWriter, LogReader), Error> {
    open_database(disk, OPTIONS, &mut Counting::default(), Arc::<Counting>::default())
}

fn open_member(disk: &FaultyDisk) -> Result<(MemberLog, LogReader), Error> {
    MemberLog::open(shared(disk), OPTIONS, &mut Counting::default(), Arc::<Counting>::default())
}

/// The entry with this index. That after the first has the block with offset 1.
fn draft(index: u64) -> EntryDraft {
    match index {
        1 => bare(EntryKind::Begin, 0),
        _ => append(index - 1, (index * 397 % 900) as usize),
    }
}

fn write(writer: &mut LogWriter, entries: u64) {
    for _ in 0..entries {
        writer.commit(&[draft(writer.next_index())]).unwrap();
    }
}

/// A log of about twenty segments, as a crash leaves it.
fn written() -> FaultyDisk {
    let disk = FaultyDisk::new(0);
    write(&mut open(shared(&disk)).unwrap().0, 100);
    disk
}

fn files(disk: &FaultyDisk) -> BTreeMap<String, Vec<u8>> {
    let (names, disk) = (disk.list().unwrap().into_iter(), shared(disk));
    names.map(|name| (name.clone(), content(&*disk, &name))).collect()
}

fn remove_all(disk: &FaultyDisk, prefix: &str) {
    let names = disk.list().unwrap().into_iter().filter(|name| name.starts_with(prefix));
    names.for_each(|name| disk.remove(&name).unwrap());
    disk.sync_names().unwrap();
}

fn check_entries(reader: &LogReader, last_index: u64, about: &str) {
    for entry in reader.entries(1..last_index + 1).expect(about) {
        let entry = entry.expect(about).0;
        let expected = EntryContent::from(&draft(entry.index));
        assert!(EntryContent::from(&*entry.draft) == expected, "{about}: entry {}", entry.index);
    }
}

/// A read-only log has every entry and finds every block, also without footers or checkpoints. It
/// leaves a torn write where it is, and refuses commits.
#[test]
fn reading_changes_nothing() {
    for removed in [&[][..], &["footer-"], &["index-"], &["state-"], &["footer-", "state-"]] {
        let disk = written();
        removed.iter().for_each(|prefix| remove_all(&disk, prefix));
        let last = files(&disk).into_keys().rfind(|name| name.starts_with("segment-")).unwrap();
        assert!(disk.flip(&last, 4090, 1));
        let before = files(&disk);
        let mut machine = Counting::default();
        let (mut writer, reader) = open_read_only(shared(&disk), OPTIONS, &mut machine).unwrap();
        assert_eq!((machine.index, reader.damage()), (100, Vec::new()));
        check_entries(&reader, 100, "read-only");
        if removed.len() < 2 {
            assert!(reader.index().page_of(2, 1, None).unwrap().is_some(), "without {removed:?}");
        }
        let refused = writer.commit(&[draft(101)]).unwrap_err();
        assert!(refused.code == ErrorCode::PermissionDenied && refused.no_effect, "{refused}");
        writer.close_with_checkpoint(Some(&machine)).unwrap();
        assert!(files(&disk) == before, "without {removed:?}");
    }
}

/// Beside a busy writer, a read-only log has all that was acknowledged and never sees damage.
#[test] // slow
fn a_folder_is_read_while_it_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Arc::new(FsDisk::new(folder.path()));
    let mut writer = open(as_configured(disk.clone())).unwrap().0;
    let (acknowledged, done) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for index in 1..=400 {
                write(&mut writer, 1);
                acknowledged.store(index, Ordering::Release);
            }
            done.store(true, Ordering::Release);
        });
        while !done.load(Ordering::Acquire) {
            let before = acknowledged.load(Ordering::Acquire);
            let log = ReadOnlyLog::open(as_configured(disk.clone())).unwrap();
            assert!(log.last_index >= before, "{} of {before}", log.last_index);
            assert_eq!(log.reader.damage(), []);
            check_entries(&log.reader, log.last_index, "beside a writer");
        }
    });
}

/// A member with 40 entries, four to a segment, of which its frames call 37 committed.
fn member() -> FaultyDisk {
    let disk = FaultyDisk::new(0);
    let mut log = MemberLog::adopt(open(shared(&disk)).unwrap().0).unwrap();
    for index in 1..=40u64 {
        log.commit_upto(index.saturating_sub(3)).unwrap();
        let (segment, draft) = (index.div_ceil(4), Arc::new(draft(index)));
        log.append(&[LogEntry { term: 1, index, segment, draft }]).unwrap();
    }
    disk
}

/// A member's folder is read up to its committed entry, and opens without a segment that a
/// checkpoint covers. Nothing ends its log early.
#[test]
fn a_member_is_read_and_keeps_its_log() {
    let disk = member();
    assert_eq!(ReadOnlyLog::open(shared(&disk)).unwrap().last_index, 37);
    disk.remove(&segment_file(3)).unwrap();
    let (log, reader) = open_member(&disk).unwrap();
    assert_eq!((log.last_index(), log.committed(), reader.damage()[0].segment), (40, 37, 3));
    assert_eq!(reader.entries(9..10).unwrap_err().code, ErrorCode::Corruption);
    assert!(reader.entries(13..41).unwrap().all(|entry| entry.is_ok()));
    drop(log);
    remove_all(&disk, "state-");
    let before = files(&disk);
    let salvaged = salvage(shared(&disk), SalvageOptions::default());
    for refused in [open_member(&disk).unwrap_err(), salvaged.unwrap_err()] {
        for words in ["segment 3 ", "--from", "--read-only", "replace this member"] {
            assert!(refused.detail.contains(words), "{refused}");
        }
    }
    assert!(files(&disk) == before);
    assert_eq!(ReadOnlyLog::open(shared(&disk)).unwrap().last_index, 8);
}

/// Loses a segment in one of several ways.
fn lose(disk: &FaultyDisk, segment: u64, way: &str) {
    let name = segment_file(segment);
    match way {
        "removed" => disk.remove(&name).unwrap(),
        "removed with its footer" => {
            disk.remove(&name).unwrap();
            remove_all(disk, &name.replace("segment", "footer-0"));
        }
        "truncated" => disk.set_content(&name, &disk.content(&name).unwrap()[..100]),
        _ => disk.set_content(&name, &[0; 4096]),
    }
}

/// Whichever complete segment is lost, the log opens, goes on, and finds and reads all other
/// blocks. Without a checkpoint it opens only for reading, up to the loss.
#[test] // slow
fn a_lost_segment_takes_only_what_it_held() {
    let whole = written();
    let reader = ReadOnlyLog::open(shared(&whole)).unwrap().reader;
    let locations: Vec<_> = reader.entries(1..101).unwrap().map(|e| e.unwrap().1).collect();
    let complete = reader.index().indexed_segments();
    assert!(complete > 16, "a merged footer takes part");
    let ways = ["removed", "removed with its footer", "truncated", "zeroed"];
    for (lost, way) in (1..=complete).flat_map(|lost| ways.map(|way| (lost, way))) {
        let (disk, about) = (whole.duplicate(), format!("segment {lost} {way}"));
        lose(&disk, lost, way);
        let report = salvage(shared(&disk), SalvageOptions::default()).expect(&about);
        let remaining: Vec<u64> = report.remaining.iter().map(|damage| damage.segment).collect();
        assert_eq!((report.ended_at, remaining), (None, vec![lost]), "{about}");

        let bare = disk.duplicate();
        write(&mut open(shared(&disk)).expect(&about).0, 30);
        let (writer, reader) = open(shared(&disk)).expect(&about);
        assert_eq!(writer.next_index(), 131, "{about}");
        assert!(reader.index().indexed_segments() > complete, "{about}");
        for location in &locations[1..] {
            let (index, is_lost) = (location.index, location.segment == lost);
            let read = reader.entries(index..index + 1).and_then(|mut e| e.next().unwrap());
            assert_eq!(read.as_ref().is_err(), is_lost, "{about}: entry {index}");
            let page = reader.index().page_of(2, index - 1, None);
            assert!(is_lost || matches!(page, Ok(Some(_))), "{about}: entry {index}");
            for error in read.err().into_iter().chain(page.err()) {
                assert_eq!(error.code, ErrorCode::Corruption, "{about}: {error}");
                assert!(error.detail.contains(&segment_file(lost)), "{about}: {error}");
            }
        }

        remove_all(&bare, "state-");
        let refused = open(shared(&bare)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::Corruption, "{about}");
        if lost > 1 {
            assert!(refused.detail.contains("--read-only"), "{about}: {refused}");
            let log = ReadOnlyLog::open(shared(&bare)).expect(&about);
            let before = locations.iter().filter(|location| location.segment < lost).count();
            assert_eq!(log.last_index, before as u64, "{about}");
            assert_eq!(log.reader.early_end().map(|damage| damage.segment), Some(lost), "{about}");
        }
    }
}

/// A program that copies a folder, while a writer commits between its steps.
struct Copier {
    random: u64,
    source: FaultyDisk,
    writer: LogWriter,
    /// The writer commits between one in this many steps.
    pace: u64,
}

impl Copier {
    fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % bound
    }

    fn let_writer_work(&mut self) {
        if self.below(self.pace) == 0 {
            let entries = 1 + self.below(5);
            write(&mut self.writer, entries);
        }
    }

    /// Reads a file in pieces; `None` if it has vanished since it was listed.
    fn read(&mut self, name: &str) -> Option<Vec<u8>> {
        self.let_writer_work();
        let file = self.source.open(name).ok()?;
        let mut bytes = vec![0; file.len().unwrap() as usize];
        let piece = 256 << self.below(5);
        for (at, part) in (0..).step_by(piece).zip(bytes.chunks_mut(piece)) {
            file.read_at(at, part).unwrap();
            self.let_writer_work();
        }
        Some(bytes)
    }

    /// Copies the files of one list in any order, and sometimes also files that came later.
    fn copy(&mut self) -> FaultyDisk {
        let copy = FaultyDisk::new(0);
        let mut names: Vec<String> = self.source.list().unwrap();
        let segments = names.iter().filter(|name| name.starts_with("segment-")).count() as u64;
        let mut later = self.below(2) * self.below(8);
        while !names.is_empty() {
            let name = names.swap_remove(self.below(names.len() as u64) as usize);
            self.read(&name).inspect(|bytes| copy.set_content(&name, bytes));
            let new = |name: &String| !names.contains(name) && copy.content(name).is_none();
            let new: Vec<String> = self.source.list().unwrap().into_iter().filter(new).collect();
            if later > 0 && !new.is_empty() {
                names.push(new[self.below(new.len() as u64) as usize].clone());
                later -= 1;
            }
        }
        // The spare was opened under that name, and has become the next segment while it was read.
        if self.below(2) == 0 {
            self.read(&segment_file(segments + 1)).inspect(|b| copy.set_content("spare", b));
        }
        copy
    }
}

/// Salvages a copy, and checks that every byte that it had is still there under a reported name.
fn salvage_copy(copy: &FaultyDisk, at_first_damage: bool, about: &str) {
    let before = files(copy);
    let options = SalvageOptions { dry_run: true, at_first_damage };
    let planned = salvage(shared(copy), options).expect(about);
    assert!(files(copy) == before, "{about}: a dry run");
    let report = salvage(shared(copy), SalvageOptions { dry_run: false, ..options }).expect(about);
    assert!(report == planned && report.ended_at.is_some(), "{about}");
    let after = files(copy);
    let is_replaced = |name: &str| [".headers", "lineage"].contains(&name);
    for (name, bytes) in before.into_iter().filter(|(name, _)| !is_replaced(name)) {
        let set_aside = report.set_aside.iter().find(|file| file.name == name);
        let kept_as = set_aside.map_or(&name, |file| &file.kept_as);
        assert!(after[kept_as] == bytes, "{about}: {name}");
    }
}

/// A copy of a log that is being written opens, or says that it needs a repair and opens after it,
/// with all that was acknowledged before the copy began. It then goes on like any log.
#[test] // slow
fn copies_of_a_running_log_open() {
    let (mut opened, mut repaired) = (0, 0);
    for seed in rounds(60, 300) {
        let (source, about) = (FaultyDisk::new(seed), &format!("seed {seed}"));
        let writer = open(shared(&source)).unwrap().0;
        let mut copier = Copier { random: seed, source, writer, pace: 2 << (seed % 6) };
        let acknowledged = 1 + copier.below(20);
        write(&mut copier.writer, acknowledged);
        let copy = copier.copy();
        let read_only = ReadOnlyLog::open(shared(&copy)).expect(about);
        assert!(read_only.last_index >= acknowledged, "{about}");
        check_entries(&read_only.reader, acknowledged, about);
        match open(shared(&copy)) {
            Ok(_) => opened += 1,
            Err(error) => {
                assert!(error.detail.contains("`kimberlite repair DIRECTORY`"), "{about}: {error}");
                assert!(read_only.reader.early_end().is_some(), "{about}");
                salvage_copy(&copy, false, about);
                repaired += 1;
            }
        }
        // A checkpoint that came later than the list may cover a segment that was copied too early.
        if !salvage(shared(&copy), SalvageOptions::default()).expect(about).remaining.is_empty() {
            salvage_copy(&copy, true, about);
        }
        for _ in 0..8 {
            let (mut writer, reader) = open(shared(&copy)).expect(about);
            assert!(writer.next_index() > acknowledged, "{about}");
            check_entries(&reader, writer.next_index() - 1, about);
            write(&mut writer, 1);
            let written = writer.next_index() - 1;
            drop(writer);
            assert_eq!(
                ReadOnlyLog::open(shared(&copy)).expect(about).last_index,
                written,
                "{about}"
            );
        }
    }
    let copies = opened + repaired;
    assert!(
        copies < 60 || (opened > copies / 15 && repaired > copies / 15),
        "{opened}, {repaired}"
    );
}

/// A repair that a power cut interrupts at any step has lost no byte, and can be run again.
#[test]
fn an_interrupted_repair_is_finished_by_the_next() {
    let damaged = written();
    remove_all(&damaged, "state-");
    assert!(damaged.flip(&segment_file(15), 1500, 1));
    let before = files(&damaged);
    let expected = salvage(shared(&damaged.duplicate()), SalvageOptions::default()).unwrap();
    for step in 0.. {
        let disk = damaged.duplicate();
        disk.fail_at(disk.operations() + step, DiskFault::Crash);
        if salvage(shared(&disk), SalvageOptions::default()).is_ok() {
            assert!(step > 5, "{step} steps");
            break;
        }
        let disk = disk.power_cycle(UnsyncedWrites::Random);
        salvage(shared(&disk), SalvageOptions::default()).unwrap();
        let after = files(&disk);
        assert!(before.values().all(|bytes| after.values().any(|kept| kept == bytes)), "{step}");
        assert_eq!(open(shared(&disk)).unwrap().0.next_index(), expected.last_index + 1, "{step}");
    }
}

also_encrypted!(
    a_folder_is_read_while_it_is_written,
    a_member_is_read_and_keeps_its_log,
    a_lost_segment_takes_only_what_it_held,
    copies_of_a_running_log_open,
);

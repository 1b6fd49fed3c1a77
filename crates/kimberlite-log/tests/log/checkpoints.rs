//! Checkpoints and footers, as a database sees them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kimberlite_log::{
    Database, Disk, EntryKind, EntryLocation, EntryView, FaultyDisk, LogOptions, LogReader,
    LogWriter, StateMachine, open_database,
};
use kimberlite_wire::Error;

use crate::common::counting::Counting;
use crate::common::{append, bare};

const OPTIONS: LogOptions = LogOptions {
    segment_bytes: 4 << 10,
    reserve_bytes: 0,
    index_cache_bytes: 4 << 10,
    ..LogOptions::DEFAULT
};

#[derive(Default)]
struct IndexedSegments(Mutex<u64>);

impl Database for IndexedSegments {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        Box::new(Counting::default())
    }

    fn segments_indexed(&self, segment: u64) {
        let mut indexed = self.0.lock().expect("no panic under it");
        assert_eq!(segment, *indexed + 1, "segments are indexed one by one");
        *indexed = segment;
    }
}

fn open(disk: &FaultyDisk, indexed: u64) -> (LogWriter, LogReader, Counting) {
    let mut machine = Counting::default();
    let database = Arc::new(IndexedSegments(Mutex::new(indexed)));
    let opened = open_database(Arc::new(disk.clone()), OPTIONS, &mut machine, database);
    let (writer, reader) = opened.expect("it opens");
    (writer, reader, machine)
}

/// Keeps the segment of every block, by its offset, until the index has the block.
#[derive(Default)]
struct Locating {
    index: u64,
    locations: BTreeMap<u64, u64>,
}

impl StateMachine for Locating {
    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), Error> {
        let mut numbers = checkpoint
            .chunks_exact(8)
            .map(|bytes| bytes.try_into().map(u64::from_le_bytes).expect("eight bytes"));
        self.index = numbers.next().unwrap_or(0);
        while let (Some(offset), Some(segment)) = (numbers.next(), numbers.next()) {
            self.locations.insert(offset, segment);
        }
        Ok(())
    }

    fn apply(&mut self, entry: &EntryView<'_>, location: EntryLocation) -> Result<(), Error> {
        assert_eq!(entry.header().index, self.index + 1, "every entry once, in order");
        self.index += 1;
        for row in entry.rows() {
            self.locations.insert(row.first_offset, location.segment);
        }
        Ok(())
    }

    fn encode(&self, first_segment: u64) -> Vec<u8> {
        let later = self.locations.iter().filter(|(_, segment)| **segment >= first_segment);
        let numbers = std::iter::once(self.index).chain(later.flat_map(|(o, s)| [*o, *s]));
        numbers.flat_map(u64::to_le_bytes).collect()
    }

    fn drop_block_locations(&mut self, upto_segment: u64) {
        self.locations.retain(|_, segment| *segment > upto_segment);
    }
}

struct AnySegments;

impl Database for AnySegments {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        Box::new(Locating::default())
    }

    fn segments_indexed(&self, _segment: u64) {}
}

fn open_locating(disk: &FaultyDisk, about: &str) -> (LogWriter, LogReader, Locating) {
    let mut machine = Locating::default();
    let opened =
        open_database(Arc::new(disk.clone()), OPTIONS, &mut machine, Arc::new(AnySegments));
    let (writer, reader) = opened.expect(about);
    (writer, reader, machine)
}

/// Writes an entry that begins an epoch, and then appends of one block each.
fn write(writer: &mut LogWriter, from: u64, upto: u64) -> Counting {
    for ordinal in from..upto {
        let mut draft = append(ordinal, 1500);
        if ordinal == 0 {
            (draft.kind, draft.rows, draft.blocks) = (EntryKind::Begin, Vec::new(), Vec::new());
            draft.block_count = 0;
        }
        writer.commit(&[draft]).expect("the disk works");
    }
    Counting { index: writer.next_index() - 1, applied: 0 }
}

fn count(disk: &FaultyDisk, prefix: &str) -> usize {
    disk.list().expect("the disk works").iter().filter(|name| name.starts_with(prefix)).count()
}

/// After a clean shutdown, a start reads no entries; after a crash, only those after the last
/// complete segment.
#[test]
fn a_start_reads_only_what_comes_after_the_checkpoint() {
    let disk = FaultyDisk::new(0);
    let (mut writer, _, _) = open(&disk, 0);
    let machine = write(&mut writer, 0, 100);
    writer.close_with_checkpoint(Some(&machine)).expect("the disk works");
    let indexed = count(&disk, "footer-0-") as u64;
    assert!(indexed > 40, "{indexed}");
    let (mut writer, reader, machine) = open(&disk, indexed);
    assert_eq!((machine.index, machine.applied), (100, 0));
    assert_eq!(reader.index().indexed_segments(), indexed);
    write(&mut writer, 100, 141);
    drop(writer);
    let disk = disk.restart();
    let (_, _, machine) = open(&disk, count(&disk, "footer-0-") as u64);
    assert_eq!(machine.index, 141);
    assert!(machine.applied < 4, "{} entries were read again", machine.applied);
}

/// A checkpoint that is larger than the available memory is rebuilt, whether or not its header
/// states that size.
#[cfg(target_os = "linux")]
#[test]
fn an_oversized_checkpoint_is_rebuilt() {
    use std::os::unix::fs::FileExt;

    use rustix::process::{Resource, Rlimit, setrlimit};
    const SIZE: u64 = 3 << 30;
    kimberlite_testbed::in_own_process(|| {
        let limit = Rlimit { current: Some(SIZE), maximum: Some(SIZE) };
        setrlimit(Resource::As, limit).expect("a limit can be lowered");
        let directory = tempfile::tempdir().expect("a directory");
        let run = |entries| {
            let disk = kimberlite_log::open_directory(directory.path(), None).expect("it opens");
            let (mut machine, database) =
                (Counting::default(), Arc::new(IndexedSegments::default()));
            let opened = open_database(disk, OPTIONS, &mut machine, database);
            let (mut writer, _) = opened.expect("it opens");
            let state = if entries > 0 { &write(&mut writer, 0, entries) } else { &machine };
            writer.close_with_checkpoint(Some(state)).expect("the disk works");
            (machine.index, machine.applied)
        };
        run(2);
        for is_size_stated in [false, true] {
            let mut files = directory.path().read_dir().expect("it exists").flatten();
            let found = files.find(|file| file.file_name().to_string_lossy().starts_with("state-"));
            let path = found.expect("a checkpoint").path();
            let file = std::fs::File::options().write(true).open(path).expect("it opens");
            file.set_len(SIZE).expect("the file is sparse");
            if is_size_stated {
                file.write_all_at(&(SIZE - 112).to_le_bytes(), 88).expect("the disk works");
            }
            assert_eq!([run(0), run(0)], [(2, 2), (2, 0)]);
        }
    });
}

/// Damaging any byte of a checkpoint, footer or run, or truncating the file there, changes nothing:
/// each block is found through the index or known to the state machine, and the log goes on.
#[test] // slow
fn every_byte_of_checkpoints_and_footers_may_be_lost() {
    let disk = FaultyDisk::new(0);
    let (mut writer, _, mut machine) = open_locating(&disk, "an empty disk");
    writer.commit(&[bare(EntryKind::Begin, 0)]).expect("the disk works");
    for ordinal in 1..9 {
        let locations = writer.commit(&[append(ordinal, 1500)]).expect("the disk works");
        machine.locations.insert(ordinal, locations[0].segment);
        machine.index = ordinal + 1;
    }
    writer.close_with_checkpoint(Some(&machine)).expect("the disk works");
    let indexed = count(&disk, "footer-0-");
    assert!(
        indexed >= 3 && count(&disk, "state-") >= 1 && count(&disk, "index-") >= 1,
        "{indexed} footers"
    );
    let names = disk.list().expect("the disk works");
    let beside =
        names.iter().filter(|n| ["footer-", "index-", "state-"].iter().any(|p| n.starts_with(p)));
    for name in beside {
        let whole = disk.content(name).expect("it is listed");
        for (at, cut) in (0..whole.len()).flat_map(|at| [(at, false), (at, true)]) {
            let about = format!("{name}, byte {at}, {}", if cut { "truncated" } else { "damaged" });
            let disk = disk.duplicate();
            match cut {
                true => disk.set_content(name, &whole[..at]),
                false => assert!(disk.flip(name, at as u64, 1 << (at % 8))),
            }
            let (mut writer, reader, machine) = open_locating(&disk, &about);
            assert_eq!(machine.index, 9, "{about}");
            for offset in 1..9 {
                let page = reader.index().page_of(2, offset, None).expect(&about);
                let found = page.is_some_and(|page| page.holds(2, offset));
                assert!(
                    found || machine.locations.contains_key(&offset),
                    "{about}: block {offset}"
                );
            }
            writer.commit(&[append(9, 1500)]).expect(&about);
        }
    }
}

/// Four thousand segments are merged into one run, through which every block is found by offset,
/// position and time.
#[test]
#[ignore = "takes minutes"]
fn three_levels_are_merged() {
    let disk = FaultyDisk::new(1);
    let (mut writer, reader, _) = open(&disk, 0);
    write(&mut writer, 0, 8300);
    let index = reader.index();
    assert!(index.indexed_segments() > 4096, "{} segments", index.indexed_segments());
    assert_eq!(count(&disk, &format!("index-{:010}-{:010}", 1, 4096)), 1);
    let mut near = None;
    for offset in 1..8000u64 {
        let page = index.page_of(2, offset, near.as_ref()).expect("it works").expect("a block");
        assert!(page.holds(2, offset));
        if offset.is_multiple_of(401) {
            let location = index.last_at(2, offset + 1).expect("it works").expect("a block");
            assert_eq!((location.first_offset, location.index), (offset, offset + 1));
            let before = index.last_before(2, offset).expect("it works");
            assert_eq!(before.map_or(0, |location| location.first_offset), offset - 1);
            assert_eq!(index.data_bytes_before(2, offset).expect("it works"), 1500 * (offset - 1));
            assert_eq!(index.position_at(offset).expect("it works"), offset + 1);
        }
        near = Some(page);
    }
    assert!(index.page_of(3, 0, None).expect("it works").is_none(), "no such stream");
}

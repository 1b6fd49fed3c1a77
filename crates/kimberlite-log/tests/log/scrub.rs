//! The scrub finds any damage in committed data, and a repair restores it at the same positions.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kimberlite_log::{
    BlockLocation, Disk, DiskFault, DiskFile, DiskLock, ENTRY_HEADER_BYTES, EntryLocation,
    FaultyDisk, LogEntry, LogOptions, LogReader, MemberLog, REQUEST_ROW_BYTES, Scrubber,
    UnsyncedWrites, segment_file,
};
use kimberlite_testbed::test_size;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Error, ErrorCode};

use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, as_configured, content, forge, on_disk};
use crate::common::{append, append_event, command, open_log};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 0, ..LogOptions::DEFAULT };
const LAST: u64 = 18;

/// A member with two complete segments and an active one. Entries 1 to 6 were adopted and share
/// frames; every third entry has no blocks; shutdown frames are scattered throughout.
struct Member {
    disk: FaultyDisk,
    log: MemberLog,
    reader: LogReader,
    scrubber: Scrubber,
    /// The entries as they were before any damage.
    original: Vec<(LogEntry, EntryLocation)>,
}

impl Member {
    fn new() -> Member {
        let draft = |n: u64| if n % 3 == 2 { command(n, 11) } else { append(n, 30) };
        let disk = FaultyDisk::new(1).with_torn_sectors();
        let mut alone = open_log(Arc::new(disk.clone()), OPTIONS).unwrap().writer;
        alone.commit(&[1, 2, 3, 4].map(draft)).unwrap();
        alone.mark_clean_shutdown().unwrap();
        alone.commit(&[5, 6].map(draft)).unwrap();
        drop(MemberLog::adopt(alone).unwrap());
        let mut member = Member::open(disk, Vec::new());
        for index in 7..=LAST {
            let (segment, draft) = (index / 5, Arc::new(draft(index)));
            member.log.append(&[LogEntry { term: 2, index, segment, draft }]).unwrap();
            member.log.commit_upto(index).unwrap();
            if index % 2 == 0 {
                member.log.store_committed().unwrap();
            }
        }
        Member { original: member.read(1..LAST + 1).unwrap(), ..member }
    }

    fn open(disk: FaultyDisk, original: Vec<(LogEntry, EntryLocation)>) -> Member {
        let (shared, database) =
            (as_configured(Arc::new(disk.clone())), Arc::<Counting>::default());
        let (log, reader) =
            MemberLog::open(shared, OPTIONS, &mut Counting::default(), database).unwrap();
        let scrubber = Scrubber::from(&reader);
        scrubber.load();
        Member { disk, log, reader, scrubber, original }
    }

    /// A copy of the directory, opened as after a power failure.
    fn restarted(&self) -> Member {
        Member::open(
            self.disk.duplicate().power_cycle(UnsyncedWrites::Random),
            self.original.clone(),
        )
    }

    fn read(&self, indexes: Range<u64>) -> Result<Vec<(LogEntry, EntryLocation)>, Error> {
        self.reader.entries(indexes)?.collect()
    }

    /// Where the file stores an entry.
    fn position(&self, index: u64) -> usize {
        on_disk(self.original[index as usize - 1].1.position) as usize
    }

    /// The stream's offsets equal the entries' indexes.
    fn block(&self, index: u64) -> BlockLocation {
        let (entry, location) = &self.original[index as usize - 1];
        let BlockHeader { first_offset, timestamp_ns, body_len, count, .. } =
            BlockHeader::decode(&entry.draft.blocks).unwrap();
        let start = (location.position as usize + ENTRY_HEADER_BYTES + REQUEST_ROW_BYTES) as u32;
        let segment = entry.segment as u32;
        BlockLocation { first_offset, timestamp_ns, index, segment, start, body_len, count }
    }

    fn damage(&self, segment: u64, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.disk.content(&segment_file(segment)).unwrap();
        change(&mut bytes);
        self.disk.set_content(&segment_file(segment), &bytes);
    }

    fn damaged_segments(&self) -> Vec<u64> {
        self.reader.damage().iter().map(|damage| damage.segment).collect()
    }

    /// Returns the indexes of the entries that it had to fetch.
    fn repair(&self, segment: u64) -> Result<Vec<u64>, Error> {
        let mut fetched = Vec::new();
        for mut range in self.scrubber.check(segment)? {
            let mut copies = Vec::new();
            while let Some(missing) = range.repair(&copies, &|_, at| Ok(Some(self.block(at))))? {
                copies = vec![self.original[missing.start as usize - 1].0.clone()];
                fetched.push(missing.start);
            }
        }
        self.scrubber.check(segment).map(|_| fetched)
    }

    /// Recovery without checkpoints validates every byte independently of the scrub.
    fn assert_intact(&self, about: &str) {
        assert_eq!(self.reader.damage(), [], "{about}");
        let disk = self.disk.duplicate().power_cycle(UnsyncedWrites::Lose);
        for name in disk.list().unwrap().iter().filter(|name| name.starts_with("state-")) {
            disk.remove(name).unwrap();
        }
        let reopened = Member::open(disk, Vec::new());
        assert_eq!(reopened.log.committed(), LAST, "{about}");
        for member in [self, &reopened] {
            for (now, before) in member.read(1..LAST + 1).expect(about).iter().zip(&self.original) {
                assert_eq!(now.0, before.0, "{about}");
                assert!(now.1 == before.1 || now.0.draft.blocks.is_empty(), "{about}");
            }
        }
    }
}

fn scrub_once(scrubber: &Scrubber) {
    let passes = scrubber.stats().passes;
    while scrubber.stats().passes == passes {
        scrubber.step();
    }
}

/// Covers headers, frames, entries and seals, in complete segments and in the active one.
#[test] // slow
fn damage_anywhere_is_found_and_repaired() {
    type Damage = fn(&mut Vec<u8>, usize);
    let kinds: [(&str, Damage); 3] = [
        ("a flipped bit", |bytes, at| bytes[at] ^= 4),
        ("zeroes", |bytes, at| bytes[at..].iter_mut().take(700).for_each(|byte| *byte = 0)),
        ("truncation", |bytes, at| bytes.truncate(at)),
    ];
    let original = Member::new();
    for segment in 1..=3 {
        let intact = original.disk.content(&segment_file(segment)).unwrap();
        let used =
            content(&*as_configured(Arc::new(original.disk.clone())), &segment_file(segment));
        let end = used.iter().rposition(|byte| *byte != 0).unwrap();
        for at in (0..end).step_by(test_size(37, 1)) {
            let at = on_disk(at as u64) as usize;
            let member = original.restarted();
            for (kind, damage) in kinds {
                let about = format!("{kind} at byte {at} of segment {segment}");
                member.damage(segment, |bytes| damage(bytes, at));
                scrub_once(&member.scrubber);
                assert_eq!(member.damaged_segments(), [segment], "{about}");
                member.repair(segment).expect(&about);
                member.assert_intact(&about);
                member.disk.set_content(&segment_file(segment), &intact);
            }
        }
    }
}

/// A power failure at any point of the repair leaves a log that opens and can be repaired.
#[test]
fn a_missing_segment_is_rebuilt_despite_power_failures() {
    for operation in 0.. {
        let member = Member::new();
        member.disk.remove(&segment_file(1)).and_then(|()| member.disk.sync_names()).unwrap();
        member.disk.fail_at(member.disk.operations() + operation, DiskFault::Crash);
        if member.repair(1).is_ok() {
            assert!(operation > 2);
            return member.restarted().assert_intact("without a failure");
        }
        let member = member.restarted();
        member.repair(1).unwrap();
        member.assert_intact(&format!("a failure at operation {operation}"));
    }
}

/// Wherever the power fails in a repair, the damage does not spread to other entries.
#[test]
fn a_torn_repair_spares_intact_entries() {
    let original = Member::new();
    for (index, operation) in (10..15).flat_map(|index| (0..12).map(move |at| (index, at))) {
        let member = original.restarted();
        member.damage(2, |bytes| bytes[member.position(index) + 9] ^= 1);
        member.disk.fail_at(member.disk.operations() + operation, DiskFault::Crash);
        let _ = member.repair(2);
        let member = member.restarted();
        assert!(member.repair(2).unwrap().iter().all(|fetched| *fetched == index));
        member.assert_intact(&format!("entry {index}, operation {operation}"));
    }
}

/// A repair can be interrupted between its write and its sync. The damage is forgotten only once
/// the repaired bytes are durable.
#[test]
fn an_interrupted_repair_is_made_durable() {
    let (member, name) = (Member::new(), segment_file(1));
    let intact = member.disk.content(&name).unwrap();
    member.damage(1, |bytes| bytes[member.position(3)] ^= 1);
    assert_eq!(member.scrubber.check(1).unwrap().len(), 1);
    member.disk.open(&name).unwrap().write_at(0, &intact).unwrap();
    assert!(member.scrubber.check(1).unwrap().is_empty());
    assert!(member.disk.power_cycle(UnsyncedWrites::Lose).content(&name) == Some(intact));
}

/// Another member may lack exactly the entries that are intact here.
#[test]
fn intact_entries_next_to_damage_are_served_and_not_fetched() {
    let member = Member::new();
    member.damage(1, |bytes| {
        bytes[member.position(3) + 200..member.position(4) + 8].fill(0);
        bytes[member.position(7) - 40..member.position(8) + 8].fill(0);
    });
    member.damage(3, |bytes| bytes[..member.position(16) + 8].fill(0));
    for intact in [5..7, 9..15, 17..19] {
        let expected = &member.original[intact.start as usize - 1..intact.end as usize - 1];
        assert_eq!(member.read(intact).unwrap(), expected);
    }
    assert_eq!(member.read(16..17).unwrap_err().code, ErrorCode::Corruption);
    assert_eq!(member.repair(1).unwrap(), [3, 4, 7, 8]);
    assert_eq!(member.repair(3).unwrap(), [15, 16]);
    member.assert_intact("after the repair");
}

/// Nothing is written unless the copies match and every block's position is certain.
#[test]
fn uncertain_repairs_are_rejected() {
    let member = Member::new();
    member.damage(2, |bytes| bytes[member.position(10)..member.position(13) + 8].fill(0));
    let damaged = member.disk.content(&segment_file(2));
    let mut copies: Vec<_> = member.original.iter().map(|(entry, _)| entry.clone()).collect();
    let range = || member.scrubber.check(2).unwrap().remove(0);
    let no_footer = |_, _| Err(Error::new(ErrorCode::Corruption, "no footer"));
    assert!(range().repair(&copies, &no_footer).unwrap_err().detail.contains("layout"));
    for (index, other, why) in [(11, command(11, 3000), "layout"), (12, append(12, 31), "entry 12")]
    {
        copies[index - 1].draft = Arc::new(other);
        let error = range().repair(&copies, &|_, at| Ok(Some(member.block(at)))).unwrap_err();
        assert!(error.detail.contains(why), "{error}");
    }
    assert_eq!(member.disk.content(&segment_file(2)), damaged);
    assert_eq!(member.damaged_segments(), [2]);
}

/// This includes a forged block with valid checksums, which only a verification can find.
#[test]
fn damage_stays_known_until_it_is_repaired() {
    let member = Member::new();
    let (block, forged) = (member.block(12), append_event(12, &[0; 30]).blocks);
    member.damage(1, |bytes| bytes[member.position(7) + 270] ^= 1);
    forge(&member.disk, &segment_file(2), |bytes| {
        bytes[block.start as usize..][..block.len()].copy_from_slice(&forged)
    });
    member.reader.note_damage(&block, "it breaks the chain", Some(&forged));
    scrub_once(&member.scrubber);
    let member = member.restarted();
    assert_eq!(member.damaged_segments(), [1, 2]);
    assert_eq!([1, 2].map(|segment| member.repair(segment).unwrap()), [[7], [12]]);
    member.scrubber.save();
    member.restarted().assert_intact("after the repair");
}

/// A new leader may replace uncommitted entries at any time.
#[test]
fn uncommitted_entries_are_not_scrubbed() {
    let mut member = Member::new();
    let entry = LogEntry { term: 2, index: 19, segment: 3, draft: Arc::new(append(19, 9)) };
    let position = member.log.append(&[entry]).unwrap()[0].position;
    member.disk.flip(&segment_file(3), on_disk(position), 1);
    assert!(member.scrubber.check(3).unwrap().is_empty());
    member.log.commit_upto(19).unwrap();
    assert_eq!(member.scrubber.check(3).unwrap().len(), 1);
}

/// Each process runs only one step. The pass also rebuilds a damaged footer.
#[test]
fn a_pass_continues_across_restarts() {
    let (mut member, footer) = (Member::new(), "footer-0-00000000000000000002");
    let read = |member: &Member| content(&*as_configured(Arc::new(member.disk.clone())), footer);
    let intact = read(&member);
    member.disk.flip(footer, on_disk(20), 1);
    for passes in [0, 0, 1] {
        member = member.restarted();
        member.scrubber.step();
        assert_eq!(member.scrubber.stats().passes, passes);
    }
    assert_eq!(read(&member), intact);
}

/// Steps divide a large segment, and their pauses limit both the rate and the share of time.
#[test]
fn the_scrub_is_rate_limited() {
    let disk = Arc::new(kimberlite_log::MemoryDisk::new());
    let mut log = open_log(disk, LogOptions::DEFAULT).unwrap();
    log.writer.commit(&vec![append_event(1, &vec![1; 600_000]); 8]).unwrap();
    let scrubber = Scrubber::from(&log.reader);
    scrubber.set_rate(0);
    scrubber.step();
    assert_eq!(scrubber.stats().bytes, 0);
    scrubber.set_rate(100_000);
    let step = scrubber.step();
    assert_eq!(step.pause(Duration::ZERO).as_secs(), 24);
    assert_eq!(step.pause(Duration::from_secs(1)).as_secs(), 49);
    scrub_once(&scrubber);
    assert_eq!((scrubber.stats().bytes / 100_000, log.reader.damage()), (48, Vec::new()));
}

/// A disk or file whose second page fails to read once it has left the cache, until it is written.
#[derive(Debug)]
struct BadSector<T> {
    inner: T,
    is_bad: Arc<AtomicBool>,
    is_evicted: Arc<AtomicBool>,
}

fn bad_page() -> Range<u64> {
    on_disk(0) + 4096..on_disk(0) + 8192
}

impl Disk for BadSector<FaultyDisk> {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let (is_bad, is_evicted) = (self.is_bad.clone(), self.is_evicted.clone());
        Ok(Arc::new(BadSector { inner: self.inner.open(name)?, is_bad, is_evicted }))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.inner.create(name).and_then(|_| self.open(name))
    }

    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.inner.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.inner.sync_names()
    }
}

impl DiskFile for BadSector<Arc<dyn DiskFile>> {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let overlaps =
            position < bad_page().end && position + buffer.len() as u64 > bad_page().start;
        if overlaps && self.is_bad.load(Ordering::SeqCst) && self.is_evicted.load(Ordering::SeqCst)
        {
            return Err(io::Error::other("bad sector"));
        }
        self.inner.read_at(position, buffer)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let covers =
            position <= bad_page().start && position + bytes.len() as u64 >= bad_page().end;
        self.is_bad.fetch_and(!covers, Ordering::SeqCst);
        self.inner.write_at(position, bytes)
    }

    fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        self.is_evicted.fetch_or(range.contains(&bad_page().start), Ordering::SeqCst);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.inner.allocate(len)
    }
}

/// The page cache hides the bad sector from ordinary reads, but not from the scrub.
#[test]
fn an_unreadable_sector_is_found_and_rewritten() {
    let (is_bad, is_evicted) = Default::default();
    let disk = Arc::new(BadSector { inner: FaultyDisk::new(1), is_bad, is_evicted });
    let mut log = open_log(disk.clone(), LogOptions { segment_bytes: 1 << 20, ..OPTIONS }).unwrap();
    (1..=4).for_each(|n| drop(log.writer.commit(&[command(n, 3000)]).unwrap()));
    disk.is_bad.store(true, Ordering::SeqCst);
    let read = |indexes| -> Vec<LogEntry> {
        log.reader.entries(indexes).unwrap().map(|read| read.unwrap().0).collect()
    };
    let (copies, scrubber) = (read(1..5), Scrubber::from(&log.reader));
    let mut ranges = scrubber.check(1).unwrap();
    assert_eq!((ranges.len(), &read(4..5)[..]), (1, &copies[3..]));
    assert_eq!(ranges[0].repair(&copies[1..3], &|_, _| Ok(None)), Ok(None));
    assert!(scrubber.check(1).unwrap().is_empty());
    assert_eq!(read(1..5), copies);
}

also_encrypted!(
    damage_anywhere_is_found_and_repaired,
    a_missing_segment_is_rebuilt_despite_power_failures,
    a_torn_repair_spares_intact_entries,
    an_interrupted_repair_is_made_durable,
    intact_entries_next_to_damage_are_served_and_not_fetched,
    uncertain_repairs_are_rejected,
    damage_stays_known_until_it_is_repaired,
    uncommitted_entries_are_not_scrubbed,
    a_pass_continues_across_restarts,
    the_scrub_is_rate_limited,
    an_unreadable_sector_is_found_and_rewritten,
);

//! Restores and offline repairs need space and writes only for the events that remain.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use kimberlite_log::{
    Disk, DiskFault, DiskFile, DiskLock, FaultyDisk, LogEntry, LogOptions, LogRepair, ReadOnlyLog,
    RestoredLog, UnsyncedWrites, segment_file,
};
use kimberlite_wire::Error;

use crate::common::encrypted::{also_encrypted, as_configured};
use crate::common::removing::{Model, RemovingLog, SMALL};

const OPTIONS: LogOptions = LogOptions { segment_bytes: 2 << 20, ..SMALL };

/// The entries of a compacted log. Two segments and most of the third have expired.
static EXPIRED: LazyLock<(Vec<LogEntry>, Arc<Model>)> = LazyLock::new(|| {
    let make = || {
        let log = RemovingLog::open(FaultyDisk::new(1), OPTIONS, &Arc::default());
        log.remove(0..0, false);
        (0..300).for_each(|offset| log.append(offset..offset + 1, 20_000));
        log.append(300..301, 100);
        log.remove(0..300, true);
        log.compact().unwrap();
        (log.read().unwrap(), log.model)
    };
    // The new thread does not encrypt, whichever test comes first.
    std::thread::spawn(make).join().unwrap()
});

/// A disk or file that counts the bytes written to it.
#[derive(Debug)]
struct Metered<T>(T, Arc<AtomicU64>);

impl Disk for Metered<FaultyDisk> {
    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.0.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Metered(self.0.open(name)?, self.1.clone())))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Metered(self.0.create(name)?, self.1.clone())))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.0.sync_names()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.0.free_bytes()
    }
}

impl DiskFile for Metered<Arc<dyn DiskFile>> {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(position, buffer)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.1.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.0.write_at(position, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.allocate(len)
    }
}

/// Runs `work` with free space for 3 % of the expired data, and checks that it writes no more.
fn within_budget(disk: &FaultyDisk, work: impl FnOnce(Arc<dyn Disk>)) {
    let (budget, written) = (300 * 20_000 * 3 / 100, Arc::<AtomicU64>::default());
    disk.set_capacity(Some(disk.used() + budget));
    work(as_configured(Arc::new(Metered(disk.clone(), written.clone()))));
    disk.set_capacity(None);
    let written = written.load(Ordering::Relaxed);
    println!("{written} bytes written");
    assert!(written < budget);
}

fn shared(disk: &FaultyDisk) -> Arc<dyn Disk> {
    as_configured(Arc::new(disk.clone()))
}

/// Resumes or begins a restore, in small steps. Returns how many entries were kept.
fn restore(disk: Arc<dyn Disk>, entries: &[LogEntry]) -> Result<usize, Error> {
    let mut kept = 0;
    let resumed = RestoredLog::resume(disk.clone(), None, &mut |entry| {
        assert!(entry.draft == entries[kept].draft);
        kept += 1;
        Ok(())
    });
    let mut log = resumed.or_else(|_| {
        disk.list().into_iter().flatten().for_each(|name| drop(disk.remove(&name)));
        RestoredLog::create(disk, None)
    })?;
    let (first, rest) = entries[kept..].split_at((entries.len() - kept).min(1));
    [first].into_iter().chain(rest.chunks(3)).try_for_each(|part| log.append(part))?;
    log.finish().map(|()| kept)
}

/// The log has these entries, and takes all removals as pending until it has compacted.
fn check(disk: FaultyDisk, entries: &[LogEntry], model: &Arc<Model>, options: LogOptions) {
    let log = RemovingLog::open(disk, options, model);
    assert!(log.read().unwrap() == entries && !log.is_compacted());
    log.compact().unwrap();
    log.assert_clean();
}

/// No segment is ever stored at its full length, not even the last.
#[test]
fn a_restore_writes_only_live_data() {
    let (disk, (entries, model)) = (FaultyDisk::new(1), &*EXPIRED);
    within_budget(&disk, |disk| assert_eq!(restore(disk, entries), Ok(0)));
    check(disk, entries, model, OPTIONS);
}

fn repair(disk: Arc<dyn Disk>, entries: &[LogEntry]) -> Result<(), Error> {
    let mut repair = LogRepair::open(disk)?;
    while let Some(damaged) = repair.next_damaged()? {
        repair.rewrite(&entries[damaged.first_index as usize - 1..])?;
    }
    repair.finish()
}

/// A restored log that has lost its first two segments.
fn damaged(entries: &[LogEntry]) -> FaultyDisk {
    let disk = FaultyDisk::new(1);
    restore(shared(&disk), entries).unwrap();
    (1..=2).for_each(|segment| disk.remove(&segment_file(segment)).unwrap());
    disk.sync_names().unwrap();
    disk
}

/// The segments that wait for the end of a repair are packed already.
#[test]
fn a_repair_writes_only_live_data() {
    let (entries, model) = &*EXPIRED;
    let disk = damaged(entries);
    within_budget(&disk, |disk| repair(disk, entries).unwrap());
    check(disk, entries, model, OPTIONS);
}

/// Small segments: some with expired or redacted blocks, also after live ones, and some without.
fn mixed() -> (Vec<LogEntry>, Arc<Model>) {
    let log = RemovingLog::example(FaultyDisk::new(1));
    log.compact().unwrap();
    (log.read().unwrap(), log.model)
}

/// Makes each operation of `work` crash, and passes on the disk as the next start finds it.
fn crash_everywhere<T>(
    start: &FaultyDisk,
    work: impl Fn(Arc<dyn Disk>) -> Result<T, Error>,
    mut recover: impl FnMut(FaultyDisk),
) {
    for operation in 0.. {
        for unsynced in [UnsyncedWrites::Lose, UnsyncedWrites::Random] {
            println!("operation {operation}, {unsynced:?}");
            let disk = start.duplicate();
            disk.fail_at(disk.operations() + operation, DiskFault::Crash);
            let result = work(shared(&disk));
            if !disk.crashed() {
                return assert!(result.is_ok() && operation > 10);
            }
            recover(disk.power_cycle(unsynced));
        }
    }
}

/// After a crash at any operation, a restore resumes, and keeps its complete segments.
#[test] // slow
fn an_interrupted_restore_resumes() {
    let ((entries, model), mut most_kept) = (mixed(), 0);
    let work = |disk| restore(disk, &entries);
    crash_everywhere(&FaultyDisk::new(1), work, |disk| {
        most_kept = most_kept.max(work(shared(&disk)).unwrap());
        assert!(disk.content(".compress").is_some(), "a new database is compressed");
        check(disk, &entries, &model, SMALL);
    });
    assert_eq!(most_kept, entries.len());
}

/// After a crash at any operation, the next repair completes the work.
#[test] // slow
fn an_interrupted_repair_is_repeated() {
    let (entries, model) = mixed();
    let work = |disk| repair(disk, &entries);
    crash_everywhere(&damaged(&entries), work, |disk| {
        work(shared(&disk)).unwrap();
        check(disk, &entries, &model, SMALL);
    });
}

/// A restore seals its last segment to pack it, but can still resume with a backup that has grown.
#[test]
fn a_segment_that_was_sealed_early_continues_in_the_next() {
    let (disk, entries) = (FaultyDisk::new(1), mixed().0);
    restore(shared(&disk), &entries[..2]).unwrap();
    assert_eq!((restore(shared(&disk), &entries), entries[2].segment), (Ok(2), 1));
    let log = ReadOnlyLog::open(shared(&disk)).unwrap();
    let read = log.reader.entries(1..log.last_index + 1).unwrap();
    assert!(read.map(|it| it.unwrap().0.draft).eq(entries.into_iter().map(|it| it.draft)));
}

also_encrypted!(
    a_restore_writes_only_live_data,
    a_repair_writes_only_live_data,
    an_interrupted_restore_resumes,
    an_interrupted_repair_is_repeated,
);

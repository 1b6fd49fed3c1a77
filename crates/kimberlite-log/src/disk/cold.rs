//! A disk without a page cache, which counts how often reads would have to wait for it.

use std::cell::RefCell;
use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::waits::wait_for_disk;
use super::{Disk, DiskFile, DiskLock, Preallocation};

const PAGE_BYTES: u64 = 4096;

/// Passes everything to another disk. See [`ColdDisk::measure`].
#[derive(Debug)]
pub struct ColdDisk(pub Arc<dyn Disk>);

/// What some work has asked of the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCost {
    /// Successful reads.
    pub reads: u64,
    /// Their total length.
    pub bytes: u64,
    /// Files that were opened.
    pub opens: u64,
    /// Waits, each of which could begin only after the one before it. A wait also completes all
    /// reads that were started by a prefetch.
    pub waits: u64,
}

/// Pages are identified by their file's name and their number.
#[derive(Default)]
struct Measurement {
    cost: DiskCost,
    cached: HashSet<(Arc<str>, u64)>,
    prefetched: Vec<(Arc<str>, u64)>,
}

thread_local! {
    static MEASUREMENT: RefCell<Option<Measurement>> = const { RefCell::new(None) };
}

fn note<T>(change: impl FnOnce(&mut Measurement) -> T) -> Option<T> {
    MEASUREMENT.with_borrow_mut(|measurement| measurement.as_mut().map(change))
}

impl ColdDisk {
    /// Runs work for which no page of any cold disk is cached at first. Other threads do not count.
    pub fn measure<T>(work: impl FnOnce() -> T) -> (T, DiskCost) {
        MEASUREMENT.set(Some(Measurement::default()));
        (work(), MEASUREMENT.take().unwrap_or_default().cost)
    }
}

#[derive(Debug)]
struct ColdFile {
    name: Arc<str>,
    inner: Arc<dyn DiskFile>,
}

impl ColdFile {
    fn wrap(name: &str, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        note(|measured| measured.cost.opens += 1);
        Arc::new(ColdFile { name: name.into(), inner })
    }

    fn pages(&self, range: Range<u64>) -> impl Iterator<Item = (Arc<str>, u64)> {
        let numbers = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES);
        numbers.map(|number| (self.name.clone(), number))
    }
}

impl Disk for ColdDisk {
    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.0.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(ColdFile::wrap(name, self.0.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(ColdFile::wrap(name, self.0.create(name)?))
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

    fn preallocation(&self) -> Preallocation {
        self.0.preallocation()
    }
}

impl DiskFile for ColdFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let pages = || self.pages(position..position + buffer.len() as u64);
        if note(|measured| pages().any(|page| !measured.cached.contains(&page))) == Some(true) {
            wait_for_disk(|| {
                Ok(note(|Measurement { cost, cached, prefetched }| {
                    cached.extend(prefetched.drain(..).chain(pages()));
                    cost.waits += 1;
                }))
            })?;
        }
        let count = self.inner.read_at(position, buffer)?;
        note(|measured| {
            measured.cost.reads += 1;
            measured.cost.bytes += count as u64;
        });
        Ok(count)
    }

    fn prefetch(&self, range: Range<u64>) {
        note(|measured| measured.prefetched.extend(self.pages(range)));
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_at(position, bytes)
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

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.inner.truncate(len)
    }
}

//! A disk on which a test can count and follow its own I/O, and block the reads of query threads.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use kimberlite_log::{Disk, DiskFile, DiskLock, FsDisk, Preallocation, wait_for_disk};

#[derive(Clone, Copy, Debug, Default)]
pub struct DiskWork {
    pub reads: usize,
    pub read_bytes: usize,
    pub syncs: usize,
}

thread_local!(static WORK: Cell<DiskWork> = Cell::default());

/// The I/O that a function does on the calling thread.
pub fn work_of(function: impl FnOnce()) -> DiskWork {
    WORK.take();
    function();
    WORK.take()
}

type ReadHook = Box<dyn FnMut(&[u8])>;

thread_local!(static READ_HOOK: Cell<Option<ReadHook>> = Cell::default());

/// Runs a function, and passes the bytes of each of its reads on the calling thread to `hook`.
pub fn after_each_read<T>(hook: impl FnMut(&[u8]) + 'static, function: impl FnOnce() -> T) -> T {
    READ_HOOK.set(Some(Box::new(hook)));
    let result = function();
    READ_HOOK.take();
    result
}

#[derive(Debug, Default)]
struct Gate {
    lock: Mutex<()>,
    blocked: AtomicUsize,
    query_bytes: AtomicUsize,
}

#[derive(Debug)]
pub struct GatedDisk {
    disk: Box<dyn Disk>,
    gate: Arc<Gate>,
}

#[derive(Debug)]
struct GatedFile {
    file: Arc<dyn DiskFile>,
    gate: Arc<Gate>,
}

impl GatedDisk {
    pub fn new(directory: &Path) -> GatedDisk {
        GatedDisk::over(FsDisk::new(directory))
    }

    pub fn over(disk: impl Disk + 'static) -> GatedDisk {
        GatedDisk { disk: Box::new(disk), gate: Arc::default() }
    }

    /// Blocks every read of a query thread until the guard is dropped. Meanwhile, nothing is
    /// cached.
    pub fn stall_queries(&self) -> MutexGuard<'_, ()> {
        self.gate.lock.lock().unwrap()
    }

    pub fn blocked_reads(&self) -> usize {
        self.gate.blocked.load(Ordering::SeqCst)
    }

    /// The bytes that query threads have read since the last call.
    pub fn take_query_bytes(&self) -> usize {
        self.gate.query_bytes.swap(0, Ordering::SeqCst)
    }

    fn wrap(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(GatedFile { file, gate: self.gate.clone() })
    }
}

impl Disk for GatedDisk {
    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.disk.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.disk.create(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.disk.sync_names()
    }

    fn preallocation(&self) -> Preallocation {
        self.disk.preallocation()
    }
}

impl DiskFile for GatedFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        if std::thread::current().name() == Some("kimberlite-query") {
            self.gate.query_bytes.fetch_add(buffer.len(), Ordering::SeqCst);
            self.gate.blocked.fetch_add(1, Ordering::SeqCst);
            drop(self.gate.lock.lock());
            self.gate.blocked.fetch_sub(1, Ordering::SeqCst);
        } else if self.gate.lock.try_lock().is_err() {
            wait_for_disk(|| Ok(()))?;
        }
        // An attempt that misses the page cache is repeated, and must not count twice.
        let count = self.file.read_at(position, buffer)?;
        let DiskWork { reads, read_bytes, syncs } = WORK.get();
        WORK.set(DiskWork { reads: reads + 1, read_bytes: read_bytes + buffer.len(), syncs });
        if let Some(mut hook) = READ_HOOK.take() {
            hook(&buffer[..count]);
            READ_HOOK.set(Some(hook));
        }
        Ok(count)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(position, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        WORK.set(DiskWork { syncs: WORK.get().syncs + 1, ..WORK.get() });
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }
}

//! A [`FaultyDisk`] with a small reserve, and with faults that wait for a certain kind of write.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use kimberlite_engine::{EngineOptions, Storage, member};
use kimberlite_log::{Disk, DiskFault, DiskFile, DiskLock, FaultyDisk, FolderKind, UnsyncedWrites};

use crate::encryption::decrypting;
use crate::trace::{count, lock};

/// The least that an engine allows.
pub const SEGMENT_BYTES: u64 = 64 << 10;
/// Filling the real 16 MiB would take most of a run's time.
const RESERVE_BYTES: u64 = 128 << 10;

/// What a trap waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Any,
    Vote,
    /// Zeroes over bytes that were not.
    Cut,
    /// Of a new segment, a footer or a checkpoint.
    Rename,
}

/// A fault that strikes some operations after one of a kind.
#[derive(Clone, Copy, Debug)]
pub struct Trap {
    pub after: Operation,
    pub operations: u64,
    pub fault: DiskFault,
}

#[derive(Debug, Default)]
pub struct DiskState {
    pub trap: Option<Trap>,
    /// Whether it has failed or been full since the process started.
    pub was_faulty: bool,
    /// Whether durable data was ever damaged.
    pub was_corrupted: bool,
    pub reads: u64,
    pub writes: u64,
    /// The longest usual time of a piece of work, and what a slow disk adds.
    pub delay_ms: u64,
    pub slow_ms: u64,
    /// What every piece of work takes in addition.
    pub added_ms: u64,
    pub is_stalled: bool,
}

#[derive(Clone, Debug)]
pub struct SimulatedDisk {
    pub faulty: FaultyDisk,
    state: Arc<Mutex<DiskState>>,
    /// Whether it only serves to try a crash.
    is_copy: bool,
}

impl SimulatedDisk {
    pub fn new(faulty: FaultyDisk, delay_ms: u64) -> SimulatedDisk {
        let state = DiskState { delay_ms, ..DiskState::default() };
        SimulatedDisk { faulty, state: Arc::new(Mutex::new(state)), is_copy: false }
    }

    pub fn copy(faulty: FaultyDisk) -> SimulatedDisk {
        SimulatedDisk { is_copy: true, ..SimulatedDisk::new(faulty, 0) }
    }

    pub fn state(&self) -> MutexGuard<'_, DiskState> {
        lock(&self.state)
    }

    fn before(&self, operation: Operation) {
        let mut state = self.state();
        state.writes += 1;
        let Some(trap) = &mut state.trap else { return };
        if trap.after != operation && trap.after != Operation::Any {
            return;
        }
        trap.after = Operation::Any;
        if trap.operations > 0 {
            trap.operations -= 1;
            return;
        }
        tracing::info!("the disk strikes: {:?}", trap.fault);
        count(&format!("disk operations that end in {:?}", trap.fault));
        self.faulty.fail_at(self.faulty.operations(), trap.fault);
        (state.trap, state.was_faulty) = (None, true);
    }

    /// The directory must open if the process ends now, and recovery must accept its checkpoints.
    /// Cuts are too rare, and checkpoints too short-lived, to leave that to chance.
    fn check_crash(&self, unsynced: UnsyncedWrites) {
        if self.is_copy || self.state().was_corrupted {
            return;
        }
        let copy = self.faulty.duplicate().power_cycle(unsynced);
        copy.set_capacity(None);
        let copy = SimulatedDisk::copy(copy);
        let storage = Storage::Disk(decrypting(copy));
        let options = EngineOptions { storage, segment_bytes: SEGMENT_BYTES, ..Default::default() };
        if member::folder_kind(&options) == Ok(FolderKind::Member) {
            let opened = member::open(&options);
            let opened = opened.unwrap_or_else(|e| panic!("a power cut now would leave {e}"));
            assert_eq!(opened.engine.rejected_checkpoints(), 0, "recovery rejects a checkpoint");
        }
    }

    fn file(&self, name: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(SimulatedFile { disk: self.clone(), name: name.to_string(), file })
    }
}

impl Disk for SimulatedDisk {
    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.faulty.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.faulty.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(name, self.faulty.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.before(Operation::Any);
        Ok(self.file(name, self.faulty.create(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.before(Operation::Rename);
        self.faulty.rename(from, to)?;
        if to.starts_with("state-") && !self.is_copy {
            count("checkpoints tried");
            self.check_crash(UnsyncedWrites::Keep);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.before(Operation::Any);
        self.faulty.remove(name)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.faulty.free_bytes()
    }

    fn sync_names(&self) -> io::Result<()> {
        self.before(Operation::Any);
        self.faulty.sync_names()
    }
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    /// The name under which it was opened.
    name: String,
    file: Arc<dyn DiskFile>,
}

impl SimulatedFile {
    fn is_cut(&self, position: u64, bytes: &[u8]) -> bool {
        let (zeroes, mut old) = ([0; 32], [0; 32]);
        bytes.starts_with(&zeroes) && self.file.read_at(position, &mut old).is_ok() && old != zeroes
    }
}

impl DiskFile for SimulatedFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.disk.state().reads += 1;
        self.file.read_at(position, buffer)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        if self.name == "vote" {
            self.disk.before(Operation::Vote);
        } else if !self.disk.is_copy && self.is_cut(position, bytes) {
            count(if position == 0 { "cuts across segments" } else { "frames cut" });
            self.disk.check_crash(UnsyncedWrites::Random);
            self.disk.before(Operation::Cut);
        } else {
            self.disk.before(Operation::Any);
        }
        self.file.write_at(position, bytes)
    }

    fn write_parts_at(&self, position: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.write_at(position, &parts.concat())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.before(Operation::Any);
        self.file.sync_data()
    }

    fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        self.file.drop_cache(range)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.disk.before(Operation::Any);
        self.file.truncate(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.disk.before(Operation::Any);
        self.file.allocate(if self.name == "reserve" { RESERVE_BYTES } else { len })
    }
}

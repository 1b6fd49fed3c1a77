//! A simulated disk for tests that tears, loses and corrupts data, fails, and fills up. All of its
//! random choices follow from a seed.
//!
//! It behaves as badly as a real disk may. A write stays in the cache until its file is synced.
//! When the power fails, each unsynced sector of 512 bytes survives or is lost independently, and
//! any of several writes to a sector may be the surviving one. Unsynced changes to names are lost
//! from some point on. A failed sync stores some sectors, forgets that it never wrote the others,
//! and keeps showing them, as Linux does. Each sector is atomic, unless
//! [`FaultyDisk::with_torn_sectors`] is used.

mod misdirection;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Disk, DiskFile, DiskLock, Preallocation};

const SECTOR: usize = 512;

/// What goes wrong with an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// It fails with an I/O error after a part of it was done.
    Error,
    /// The power fails after a part of it was done; nothing works until `power_cycle`.
    Crash,
    /// It reports success. A sync, however, stores only some sectors and forgets that it never
    /// wrote the others, which stay visible until the power fails. No later sync writes them
    /// either.
    Lie,
    /// The disk is full: a write stores only its beginning, a sync stores some sectors and forgets
    /// the others, and any other operation does nothing.
    Full,
}

/// What happens to unsynced writes when the power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnsyncedWrites {
    /// All are lost.
    Lose,
    /// All are kept.
    Keep,
    /// A random part survives, chosen by the seed.
    Random,
    /// Names are kept, and so are the unsynced sectors whose bit is set in the mask. Sectors are
    /// ordered by file and position; bit 63 also stands for all sectors after it.
    Sectors(u64),
}

/// A simulated disk. Clones share the disk. After a `power_cycle` or `restart`, only the handle
/// that it returned works, and its clones.
#[derive(Clone, Debug)]
pub struct FaultyDisk {
    state: Arc<Mutex<DiskState>>,
    boot: u64,
}

#[derive(Clone, Debug)]
struct DiskState {
    files: HashMap<u64, FaultyFileState>,
    next_file: u64,
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    /// Changes to names since they were last synced.
    name_changes: Vec<NameChange>,
    capacity: Option<u64>,
    /// Copy-on-write: overwriting takes new space until the next sync of the file.
    copies_on_write: bool,
    tears_sectors: bool,
    misdirects_write: bool,
    /// One in this many reads is misdirected; 0 for none.
    misdirected_reads: u64,
    random: u64,
    operations: u64,
    faults: HashMap<u64, DiskFault>,
    reads_fail: bool,
    /// How many more operations may open a file or the folder.
    opens_left: Option<u64>,
    crashed: bool,
    boot: u64,
    locked: bool,
    preallocation: Preallocation,
}

#[derive(Clone, Debug)]
enum NameChange {
    Set(String, u64),
    Remove(String),
    Rename(String, String),
}

#[derive(Clone, Debug, Default)]
struct FaultyFileState {
    /// What reads return.
    visible: Vec<u8>,
    /// What survives a power failure.
    durable: Vec<u8>,
    /// For each sector, every version written since the last sync.
    unsynced: BTreeMap<usize, Vec<[u8; SECTOR]>>,
}

#[derive(Debug)]
struct FaultyFile {
    state: Arc<Mutex<DiskState>>,
    boot: u64,
    file: u64,
}

#[derive(Debug)]
struct FaultyLock {
    state: Arc<Mutex<DiskState>>,
    boot: u64,
}

impl FaultyDisk {
    /// An empty disk without faults. Segments are preallocated in the foreground, so that the same
    /// calls always cause the same operations.
    pub fn new(seed: u64) -> FaultyDisk {
        let state = DiskState {
            files: HashMap::new(),
            next_file: 0,
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            name_changes: Vec::new(),
            capacity: None,
            copies_on_write: false,
            tears_sectors: false,
            misdirects_write: false,
            misdirected_reads: 0,
            random: seed,
            operations: 0,
            faults: HashMap::new(),
            reads_fail: false,
            opens_left: None,
            crashed: false,
            boot: 0,
            locked: false,
            preallocation: Preallocation::Foreground,
        };
        FaultyDisk { state: Arc::new(Mutex::new(state)), boot: 0 }
    }

    /// Preallocates segments in the log's background thread.
    pub fn with_background(self) -> FaultyDisk {
        self.state().preallocation = Preallocation::Background;
        self
    }

    /// Makes the disk copy on write: overwritten data takes twice its space until it is synced.
    pub fn with_copies(self) -> FaultyDisk {
        self.state().copies_on_write = true;
        self
    }

    /// Lets [`UnsyncedWrites::Random`] store only the start or the end of a sector, and a failed
    /// write stop inside one. The other bytes keep their previous values.
    pub fn with_torn_sectors(self) -> FaultyDisk {
        self.state().tears_sectors = true;
        self
    }

    /// The number of operations so far, without reads.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Makes an operation fail. Operations are counted from 0 over the life of the disk.
    pub fn fail_at(&self, operation: u64, fault: DiskFault) {
        self.state().faults.insert(operation, fault);
    }

    /// Makes all reads fail, or work again.
    pub fn fail_reads(&self, fail: bool) {
        self.state().reads_fail = fail;
    }

    /// Runs out of file descriptors after this many more operations that need one; `None` ends that.
    pub fn limit_opens(&self, count: Option<u64>) {
        self.state().opens_left = count;
    }

    /// Limits the total length of all files; `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// The total length of all files.
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// Whether a fault has made the power fail.
    pub fn crashed(&self) -> bool {
        self.state().crashed
    }

    /// Makes the power fail, and starts the machine again.
    pub fn power_cycle(&self, unsynced: UnsyncedWrites) -> FaultyDisk {
        let mut state = self.state();
        state.lose_power(unsynced);
        state.boot_again();
        FaultyDisk { state: Arc::clone(&self.state), boot: state.boot }
    }

    /// Ends only the process: the system still has everything that was written, synced or not.
    pub fn restart(&self) -> FaultyDisk {
        let mut state = self.state();
        state.boot_again();
        FaultyDisk { state: Arc::clone(&self.state), boot: state.boot }
    }

    /// An independent copy of the disk in its present state, but unlocked.
    pub fn duplicate(&self) -> FaultyDisk {
        let mut state = self.state().clone();
        state.locked = false;
        FaultyDisk { boot: state.boot, state: Arc::new(Mutex::new(state)) }
    }

    /// Flips bits of a byte, in the cache and in durable storage; `false` if there is no such byte.
    pub fn flip(&self, name: &str, position: u64, mask: u8) -> bool {
        let mut state = self.state();
        let Some(file) = state.names.get(name).copied() else { return false };
        let Some(file) = state.files.get_mut(&file) else { return false };
        let mut found = false;
        for bytes in [&mut file.visible, &mut file.durable] {
            if let Some(byte) = bytes.get_mut(position as usize) {
                *byte ^= mask;
                found = true;
            }
        }
        found
    }

    /// The content of a file.
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        let file = state.names.get(name)?;
        state.files.get(file).map(|file| file.visible.clone())
    }

    /// Replaces the content of a file, durably.
    pub fn set_content(&self, name: &str, bytes: &[u8]) {
        let mut state = self.state();
        let file = state.names.get(name).copied().unwrap_or(state.next_file);
        state.next_file = state.next_file.max(file + 1);
        state.names.insert(name.to_owned(), file);
        state.durable_names.insert(name.to_owned(), file);
        let unsynced = BTreeMap::new();
        let (visible, durable) = (bytes.to_vec(), bytes.to_vec());
        state.files.insert(file, FaultyFileState { visible, durable, unsynced });
    }

    /// The number of sectors with unsynced writes.
    pub fn unsynced_sectors(&self) -> usize {
        self.state().files.values().map(|file| file.unsynced.len()).sum()
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        lock(&self.state)
    }

    fn running(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        running(&self.state, self.boot)
    }
}

fn lock(state: &Mutex<DiskState>) -> MutexGuard<'_, DiskState> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state, unless the power has failed or this handle is from an earlier boot.
fn running(state: &Mutex<DiskState>, boot: u64) -> io::Result<MutexGuard<'_, DiskState>> {
    let state = lock(state);
    if state.crashed || state.boot != boot {
        return Err(io::Error::other("the simulated machine is off"));
    }
    Ok(state)
}

impl DiskState {
    fn random(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % below.max(1)
    }

    /// Counts an operation; returns what goes wrong with it.
    fn begin(&mut self) -> Option<DiskFault> {
        let fault = self.faults.remove(&self.operations);
        self.operations += 1;
        self.crashed |= fault == Some(DiskFault::Crash);
        fault
    }

    fn take_descriptor(&mut self) -> io::Result<()> {
        if self.opens_left == Some(0) {
            return Err(io::Error::from_raw_os_error(crate::errors::TOO_MANY_OPEN_FILES[0]));
        }
        self.opens_left = self.opens_left.map(|left| left - 1);
        Ok(())
    }

    /// [`DiskState::begin`] for an operation that is either done completely or not at all.
    fn begin_atomic(&mut self) -> io::Result<()> {
        match self.begin() {
            Some(DiskFault::Error | DiskFault::Crash) => Err(io::Error::other("a simulated error")),
            Some(DiskFault::Full) => Err(io::ErrorKind::StorageFull.into()),
            Some(DiskFault::Lie) | None => Ok(()),
        }
    }

    fn used(&self) -> u64 {
        self.names
            .values()
            .filter_map(|id| self.files.get(id))
            .map(|f| f.visible.len() as u64)
            .sum()
    }

    /// How much of a write fits on the disk; `grows` is the part that makes the file longer.
    fn writable(&self, len: u64, grows: u64) -> u64 {
        let Some(all) = self.capacity else { return len };
        let free = all.saturating_sub(self.used());
        if !self.copies_on_write {
            return len - grows.saturating_sub(free).min(len);
        }
        let twice: usize = self.files.values().map(|file| file.unsynced.len() * SECTOR).sum();
        len.min(free.saturating_sub(twice as u64))
    }

    fn file(&mut self, file: u64) -> io::Result<&mut FaultyFileState> {
        self.files.get_mut(&file).ok_or(io::ErrorKind::NotFound.into())
    }

    fn boot_again(&mut self) {
        self.boot += 1;
        self.crashed = false;
        self.locked = false;
        self.reads_fail = false;
        (self.misdirects_write, self.misdirected_reads) = (false, 0);
        self.faults.clear();
    }

    /// Puts a part of the old bytes back into half of the sectors.
    fn tear(&mut self, sector: &mut [u8; SECTOR], old: &[u8]) {
        let cut = self.random(SECTOR as u64) as usize;
        let unwritten = match self.random(4) {
            0 => 0..cut,
            1 => cut..SECTOR,
            _ => return,
        };
        unwritten.for_each(|at| sector[at] = old.get(at).copied().unwrap_or(0));
    }

    fn lose_power(&mut self, unsynced: UnsyncedWrites) {
        let kept = match unsynced {
            UnsyncedWrites::Lose => 0,
            UnsyncedWrites::Keep | UnsyncedWrites::Sectors(_) => self.name_changes.len(),
            UnsyncedWrites::Random => self.random(self.name_changes.len() as u64 + 1) as usize,
        };
        let changes = std::mem::take(&mut self.name_changes);
        for change in changes.into_iter().take(kept) {
            change.apply(&mut self.durable_names);
        }
        self.names = self.durable_names.clone();
        // The probability that a sector survives varies from crash to crash.
        let eighths = [1, 4, 7][self.random(3) as usize];
        let mut seen = 0;
        let mut files: Vec<u64> = self.files.keys().copied().collect();
        files.sort_unstable();
        for id in files {
            let Some(mut file) = self.files.remove(&id) else { continue };
            for (sector, versions) in std::mem::take(&mut file.unsynced) {
                let keep = match unsynced {
                    UnsyncedWrites::Lose => false,
                    UnsyncedWrites::Keep => true,
                    UnsyncedWrites::Random => self.random(8) < eighths,
                    UnsyncedWrites::Sectors(mask) => mask >> seen.min(63) & 1 == 1,
                };
                seen += 1;
                let last = versions.len() - 1;
                let version = match unsynced {
                    UnsyncedWrites::Random => self.random(last as u64 + 1) as usize,
                    _ => last,
                };
                if keep {
                    let mut bytes = versions[version];
                    if self.tears_sectors && unsynced == UnsyncedWrites::Random {
                        self.tear(&mut bytes, file.durable.get(sector * SECTOR..).unwrap_or(&[]));
                    }
                    file.store(sector, &bytes);
                }
            }
            let keeps_length = match unsynced {
                UnsyncedWrites::Keep => true,
                UnsyncedWrites::Random => self.random(2) == 0,
                UnsyncedWrites::Lose | UnsyncedWrites::Sectors(_) => false,
            };
            if keeps_length {
                grow(&mut file.durable, file.visible.len());
            }
            file.visible = file.durable.clone();
            self.files.insert(id, file);
        }
    }
}

impl NameChange {
    fn apply(self, names: &mut BTreeMap<String, u64>) {
        match self {
            NameChange::Set(name, file) => {
                names.insert(name, file);
            }
            NameChange::Remove(name) => {
                names.remove(&name);
            }
            NameChange::Rename(from, to) => {
                if let Some(file) = names.remove(&from) {
                    names.insert(to, file);
                }
            }
        }
    }
}

impl FaultyFileState {
    /// Makes a sector durable, up to the end of the file.
    fn store(&mut self, sector: usize, bytes: &[u8; SECTOR]) {
        let from = sector * SECTOR;
        let upto = (from + SECTOR).min(self.visible.len());
        if from < upto {
            grow(&mut self.durable, upto);
            self.durable[from..upto].copy_from_slice(&bytes[..upto - from]);
        }
    }

    fn write(&mut self, position: usize, bytes: &[u8]) {
        let end = position + bytes.len();
        grow(&mut self.visible, end);
        self.visible[position..end].copy_from_slice(bytes);
        for sector in position / SECTOR..end.div_ceil(SECTOR) {
            let from = sector * SECTOR;
            let upto = (from + SECTOR).min(self.visible.len());
            let mut content = [0; SECTOR];
            content[..upto - from].copy_from_slice(&self.visible[from..upto]);
            self.unsynced.entry(sector).or_default().push(content);
        }
    }

    /// Shows what is durable, except for unsynced writes.
    fn drop_cache(&mut self, range: Range<u64>) {
        let len = self.visible.len();
        for sector in range.start as usize / SECTOR..(range.end as usize).div_ceil(SECTOR) {
            let (from, upto) = (sector * SECTOR, ((sector + 1) * SECTOR).min(len));
            if from < upto && !self.unsynced.contains_key(&sector) {
                let durable = from.min(self.durable.len())..upto.min(self.durable.len());
                let end = from + durable.len();
                self.visible[from..end].copy_from_slice(&self.durable[durable]);
                self.visible[end..upto].fill(0);
            }
        }
    }

    fn sync(&mut self) {
        for (sector, versions) in std::mem::take(&mut self.unsynced) {
            self.store(sector, &versions[versions.len() - 1]);
        }
        grow(&mut self.durable, self.visible.len());
    }
}

impl Disk for FaultyDisk {
    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        let mut state = self.running()?;
        if state.locked {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        state.locked = true;
        Ok(Box::new(FaultyLock { state: Arc::clone(&self.state), boot: self.boot }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.running()?.take_descriptor()?;
        Ok(self.running()?.names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.running()?;
        state.take_descriptor()?;
        let file = *state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(FaultyFile { state: Arc::clone(&self.state), boot: self.boot, file }))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.running()?;
        state.take_descriptor()?;
        state.begin_atomic()?;
        let file = state.next_file;
        state.next_file += 1;
        state.files.insert(file, FaultyFileState::default());
        let change = NameChange::Set(name.to_owned(), file);
        change.clone().apply(&mut state.names);
        state.name_changes.push(change);
        Ok(Arc::new(FaultyFile { state: Arc::clone(&self.state), boot: self.boot, file }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.running()?;
        state.begin_atomic()?;
        if !state.names.contains_key(from) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let change = NameChange::Rename(from.to_owned(), to.to_owned());
        change.clone().apply(&mut state.names);
        state.name_changes.push(change);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.running()?;
        state.begin_atomic()?;
        let change = NameChange::Remove(name.to_owned());
        change.clone().apply(&mut state.names);
        state.name_changes.push(change);
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        let mut state = self.running()?;
        state.take_descriptor()?;
        match state.begin() {
            None => {}
            Some(DiskFault::Lie) => {
                let changes = std::mem::take(&mut state.name_changes);
                let kept = state.random(changes.len() as u64 + 1) as usize;
                for change in changes.into_iter().take(kept) {
                    change.apply(&mut state.durable_names);
                }
                return Ok(());
            }
            Some(DiskFault::Full) => return Err(io::ErrorKind::StorageFull.into()),
            Some(_) => return Err(io::Error::other("a simulated error")),
        }
        state.name_changes.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn free_bytes(&self) -> Option<u64> {
        let state = self.state();
        state.capacity.map(|capacity| capacity.saturating_sub(state.used()))
    }

    fn preallocation(&self) -> Preallocation {
        self.state().preallocation
    }
}

impl DiskLock for FaultyLock {}

impl Drop for FaultyLock {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        if state.boot == self.boot {
            state.locked = false;
        }
    }
}

impl DiskFile for FaultyFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = running(&self.state, self.boot)?;
        if state.reads_fail {
            return Err(io::Error::other("a simulated error"));
        }
        let bytes = &state.file(self.file)?.visible;
        let bytes = bytes.get(position as usize..).unwrap_or(&[]);
        let count = bytes.len().min(buffer.len());
        buffer[..count].copy_from_slice(&bytes[..count]);
        state.misdirect_read(self.file, position, &mut buffer[..count]);
        Ok(count)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = running(&self.state, self.boot)?;
        let fault = state.begin().filter(|fault| *fault != DiskFault::Lie);
        let len = state.file(self.file)?.visible.len() as u64;
        let position = state.write_position(position, len);
        let grows = (position + bytes.len() as u64).saturating_sub(len);
        let mut count = state.writable(bytes.len() as u64, grows);
        let full = count < bytes.len() as u64 || fault == Some(DiskFault::Full);
        if fault.is_some() {
            count = state.random(count + 1);
        }
        // An overwrite of whole sectors stops between two of them.
        let is_aligned = (position | bytes.len() as u64).is_multiple_of(SECTOR as u64);
        if is_aligned && position + count < len && !state.tears_sectors {
            count -= count % SECTOR as u64;
        }
        state.file(self.file)?.write(position as usize, &bytes[..count as usize]);
        match (fault, full) {
            (None | Some(DiskFault::Full), true) => Err(io::ErrorKind::StorageFull.into()),
            (Some(_), _) => Err(io::Error::other("a simulated error")),
            (None, false) => Ok(()),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = running(&self.state, self.boot)?;
        match state.begin() {
            None => {
                state.file(self.file)?.sync();
                Ok(())
            }
            Some(fault) => {
                if fault != DiskFault::Crash {
                    let unsynced = std::mem::take(&mut state.file(self.file)?.unsynced);
                    for (sector, versions) in unsynced {
                        if state.random(2) == 0 {
                            state.file(self.file)?.store(sector, &versions[versions.len() - 1]);
                        }
                    }
                }
                match fault {
                    DiskFault::Lie => return Ok(()),
                    DiskFault::Full => return Err(io::ErrorKind::StorageFull.into()),
                    _ => {}
                }
                Err(io::Error::other("a simulated error"))
            }
        }
    }

    fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        running(&self.state, self.boot)?.file(self.file)?.drop_cache(range);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(running(&self.state, self.boot)?.file(self.file)?.visible.len() as u64)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let mut state = running(&self.state, self.boot)?;
        state.begin_atomic()?;
        let file = state.file(self.file)?;
        file.visible.truncate(len as usize);
        file.durable.truncate(len as usize);
        file.unsynced.retain(|sector, _| sector * SECTOR < len as usize);
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = running(&self.state, self.boot)?;
        state.begin_atomic()?;
        let now = state.file(self.file)?.visible.len() as u64;
        let free = state.capacity.map_or(u64::MAX, |all| all.saturating_sub(state.used()));
        if len.saturating_sub(now) > free {
            return Err(io::ErrorKind::StorageFull.into());
        }
        grow(&mut state.file(self.file)?.visible, len as usize);
        Ok(())
    }
}

/// Adds zeroes up to a length, if the bytes are shorter. `resize` would slow the tests down: in a
/// development build it goes byte by byte.
fn grow(bytes: &mut Vec<u8>, len: usize) {
    bytes.extend_from_slice(&vec![0; len.saturating_sub(bytes.len())]);
}

//! The descriptors of this process's database files, for handlers of fork.
//!
//! A forked child has a copy of every descriptor. With it, the child would keep a directory locked
//! after its parent has ended, and a replaced file's erased events on the disk. The child's handler
//! therefore gives them all up. Truncating replaced files instead would break the read-only
//! processes that still use them.
//!
//! The state consists of atomics, because a child's handler may neither allocate nor lock.

use std::fs::File;
use std::io;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

/// Descriptors are numbered from the lowest free one, and Linux allows this many by default.
const MAX_DESCRIPTORS: usize = 1 << 20;
/// A file system that hangs must not stop the host from forking.
const MAX_FORK_DELAY: Duration = Duration::from_secs(2);
const POLL_PAUSE: Duration = Duration::from_micros(50);

/// One bit for each descriptor.
static OPEN: [AtomicU64; MAX_DESCRIPTORS / 64] =
    [const { AtomicU64::new(0) }; MAX_DESCRIPTORS / 64];
/// The words of [`OPEN`] from this one on are zero.
static USED_WORDS: AtomicUsize = AtomicUsize::new(0);
/// The number of files that are being opened or closed, so that [`OPEN`] may be wrong about them.
static CHANGES: AtomicUsize = AtomicUsize::new(0);
/// The number of forks in progress. No change begins meanwhile.
static FORKS: AtomicUsize = AtomicUsize::new(0);

/// A file that a forked child does not keep open.
#[derive(Debug)]
pub struct UninheritedFile {
    file: File,
    /// Set by `drop`. Declared after the file, so that it lasts until that is closed.
    closing: Option<Change>,
}

impl UninheritedFile {
    /// Opens a file with this function. Forks wait until it has returned.
    pub fn open(open: impl FnOnce() -> io::Result<File>) -> io::Result<UninheritedFile> {
        let _opening = Change::begin();
        let file = open()?;
        if let Some((word, bit)) = slot(&file) {
            USED_WORDS.fetch_max(word + 1, SeqCst);
            OPEN[word].fetch_or(bit, SeqCst);
        }
        Ok(UninheritedFile { file, closing: None })
    }
}

impl Deref for UninheritedFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for UninheritedFile {
    fn drop(&mut self) {
        self.closing.get_or_insert_with(Change::begin);
        // Another file may get the descriptor's number as soon as this one is closed.
        if let Some((word, bit)) = slot(&self.file) {
            OPEN[word].fetch_and(!bit, SeqCst);
        }
    }
}

/// The index of the descriptor's word in [`OPEN`], and its bit.
#[cfg(unix)]
fn slot(file: &File) -> Option<(usize, u64)> {
    let descriptor = usize::try_from(std::os::fd::AsRawFd::as_raw_fd(file)).ok()?;
    (descriptor < MAX_DESCRIPTORS).then_some((descriptor / 64, 1 << (descriptor % 64)))
}

/// Windows has no fork.
#[cfg(not(unix))]
fn slot(_file: &File) -> Option<(usize, u64)> {
    None
}

/// Counts in [`CHANGES`] until it is dropped.
#[derive(Debug)]
struct Change;

impl Change {
    /// Either this sees a fork's count, or the fork sees this one's.
    fn begin() -> Change {
        loop {
            CHANGES.fetch_add(1, SeqCst);
            let change = Change;
            if FORKS.load(SeqCst) == 0 {
                return change;
            }
            drop(change);
            thread::sleep(POLL_PAUSE);
        }
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        CHANGES.fetch_sub(1, SeqCst);
    }
}

/// Waits until no file is being opened or closed, and keeps it so until [`after_fork`].
pub fn before_fork() {
    FORKS.fetch_add(1, SeqCst);
    let started = Instant::now();
    while CHANGES.load(SeqCst) > 0 && started.elapsed() < MAX_FORK_DELAY {
        thread::sleep(POLL_PAUSE);
    }
}

/// Lets the parent open and close files again.
pub fn after_fork() {
    // The engine library may have been loaded after the handler that precedes the fork.
    let _ = FORKS.try_update(SeqCst, SeqCst, |forks| forks.checked_sub(1));
}

/// In a child, returns each inherited descriptor once. The caller must close or replace them all.
pub fn take_inherited() -> Option<i32> {
    // The threads that these count do not exist here.
    FORKS.store(0, SeqCst);
    CHANGES.store(0, SeqCst);
    while let Some(word) = USED_WORDS.load(SeqCst).checked_sub(1) {
        let bits = OPEN[word].load(SeqCst);
        if bits != 0 {
            OPEN[word].store(bits & (bits - 1), SeqCst);
            return Some((word * 64) as i32 + bits.trailing_zeros() as i32);
        }
        USED_WORDS.store(word, SeqCst);
    }
    None
}

//! Distinguishes reads that the system's cache can serve from those that wait for the disk.
//!
//! The state belongs to the thread, so it passes through encryption and compression unchanged.

use std::cell::Cell;
use std::io;

/// Runs work that waits for the disk, after it has handed the thread's other duties to another.
pub type WaitHook = fn(&mut dyn FnMut());

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    MayWait,
    /// The hook is running.
    Waiting,
    CachedOnly,
    /// A read was not cached. All later ones fail too, so that none acts on partial results.
    Missed,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::MayWait) };
    static HOOK: Cell<Option<WaitHook>> = const { Cell::new(None) };
}

/// Restores the thread's mode, also after a panic.
struct ModeGuard(Mode);

impl Drop for ModeGuard {
    fn drop(&mut self) {
        MODE.set(self.0);
    }
}

/// Makes this thread's waits for a log's files go through a hook.
pub fn set_wait_hook(hook: WaitHook) {
    HOOK.set(Some(hook));
}

/// Runs work in which reads of a log fail unless they are cached. `None` if one has failed.
pub fn without_waiting<T>(work: impl FnOnce() -> T) -> Option<T> {
    let _guard = may_wait().then(|| ModeGuard(MODE.replace(Mode::CachedOnly)));
    let result = work();
    if has_missed() { None } else { Some(result) }
}

/// Runs work that waits for the disk. Within [`without_waiting`], it fails with `WouldBlock`
/// instead. A [`crate::DiskFile`] calls it for reads that are not cached.
pub fn wait_for_disk<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    if may_wait() {
        return through_hook(work);
    }
    MODE.set(Mode::Missed);
    Err(io::ErrorKind::WouldBlock.into())
}

/// Runs work without waiting. If that fails, it lets `prefetch` start all of the work's reads, and
/// runs the work again, which then waits for them once instead of for each in turn.
pub(crate) fn read_together<T>(mut work: impl FnMut() -> T, prefetch: impl FnOnce()) -> T {
    if !may_wait() {
        return work();
    }
    without_waiting(&mut work).unwrap_or_else(|| {
        through_hook(|| {
            prefetch();
            work()
        })
    })
}

/// Whether a failure of the current work is due to an uncached read, and so says nothing about
/// the files.
pub(crate) fn has_missed() -> bool {
    MODE.get() == Mode::Missed
}

/// Whether a file should first try to read from the system's cache alone.
pub(crate) fn prefers_cache() -> bool {
    MODE.get() == Mode::CachedOnly || (MODE.get() == Mode::MayWait && HOOK.get().is_some())
}

fn may_wait() -> bool {
    matches!(MODE.get(), Mode::MayWait | Mode::Waiting)
}

fn through_hook<T>(work: impl FnOnce() -> T) -> T {
    let Some(hook) = HOOK.get().filter(|_| MODE.get() == Mode::MayWait) else { return work() };
    let _guard = ModeGuard(MODE.replace(Mode::Waiting));
    let (mut work, mut result) = (Some(work), None);
    hook(&mut || result = result.take().or_else(|| work.take().map(|work| work())));
    match (result, work) {
        (Some(result), _) => result,
        (None, Some(work)) => work(),
        (None, None) => unreachable!("a wait hook has swallowed a panic"),
    }
}

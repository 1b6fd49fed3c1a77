//! Writes log lines to standard error on a separate thread, so that a full disk, a closed pipe or a
//! hanging reader neither blocks nor ends the thread that logs.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, ErrorKind, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

/// Maximum bytes of waiting lines; further lines are lost.
const MAX_WAITING_BYTES: usize = 1 << 20;
/// How long the thread pauses if the output accepts nothing at the moment.
const FULL_PAUSE: Duration = Duration::from_millis(20);

/// Lines lost since the process started.
static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// The number of log lines lost since the process started.
pub(crate) fn lost_lines() -> u64 {
    LOST_LINES.load(Ordering::Relaxed)
}

/// Accepts log lines without ever blocking or failing; clones write to the same output. Lines that
/// cannot be written are counted, and reported in a log line once writing works again.
#[derive(Clone, Debug)]
pub struct LogOutput {
    queue: Arc<LineQueue>,
}

#[derive(Debug, Default)]
struct LineQueue {
    waiting: Mutex<PendingLines>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct PendingLines {
    lines: Vec<u8>,
    /// Whether the thread is currently writing.
    is_writing: bool,
}

impl LogOutput {
    /// Starts the thread that writes to standard error. INTERNAL if it cannot be started.
    pub fn stderr() -> Result<LogOutput, Error> {
        LogOutput::over(io::stderr())
    }

    /// Starts the thread that writes to a file instead. INTERNAL if it cannot be started.
    pub fn file(file: std::fs::File) -> Result<LogOutput, Error> {
        LogOutput::over(file)
    }

    fn over(out: impl Write + Send + 'static) -> Result<LogOutput, Error> {
        let queue = Arc::new(LineQueue::default());
        let taken = queue.clone();
        let thread = std::thread::Builder::new().name("kimberlite-log".to_string());
        thread.spawn(move || write_lines(&taken, out)).map_err(|e| {
            Error::new(ErrorCode::Internal, format!("cannot start the log thread: {e}"))
        })?;
        Ok(LogOutput { queue })
    }

    /// Waits at most `bound` until everything is written, and returns whether it is.
    pub fn finish(&self, bound: Duration) -> bool {
        let start = Instant::now();
        let mut waiting = self.queue.lock();
        while waiting.is_writing || !waiting.lines.is_empty() {
            let left = bound.saturating_sub(start.elapsed());
            if left.is_zero() {
                return false;
            }
            let woken = self.queue.changed.wait_timeout(waiting, left);
            waiting = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        true
    }
}

impl Write for LogOutput {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let mut waiting = self.queue.lock();
        if waiting.lines.len() + lines.len() > MAX_WAITING_BYTES {
            count_lost(lines);
        } else {
            waiting.lines.extend_from_slice(lines);
            self.queue.changed.notify_all();
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl LineQueue {
    fn lock(&self) -> MutexGuard<'_, PendingLines> {
        // Nothing can panic while it is held.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the previous lines as done and waits for more.
    fn take(&self, lines: &mut Vec<u8>) {
        lines.clear();
        let mut waiting = self.lock();
        waiting.is_writing = false;
        self.changed.notify_all();
        while waiting.lines.is_empty() {
            waiting = self.changed.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
        std::mem::swap(&mut waiting.lines, lines);
        waiting.is_writing = true;
    }
}

fn count_lost(lines: &[u8]) {
    let count = lines.iter().filter(|byte| **byte == b'\n').count();
    LOST_LINES.fetch_add(count as u64, Ordering::Relaxed);
}

/// Writes queued lines for as long as the process runs.
fn write_lines(queue: &LineQueue, mut out: impl Write) {
    let (mut lines, mut reported, mut is_torn) = (Vec::new(), lost_lines(), false);
    loop {
        queue.take(&mut lines);
        // After a partial line, the next one starts on a new line.
        let added = usize::from(is_torn);
        if is_torn {
            lines.insert(0, b'\n');
        }
        let written = write_available(&mut out, &lines);
        if let Some(last) = written.checked_sub(1) {
            is_torn = lines[last] != b'\n';
        }
        if written < lines.len() {
            count_lost(&lines[written.max(added)..]);
            continue;
        }
        let lost = lost_lines();
        if lost > reported {
            reported = lost;
            tracing::error!(
                lost_since_start = lost,
                "log lines were lost because standard error could not be written"
            );
        }
    }
}

/// Writes until everything is written or the output fails, and returns the number of bytes.
fn write_available(out: &mut impl Write, lines: &[u8]) -> usize {
    let mut written = 0;
    while written < lines.len() {
        match out.write(&lines[written..]) {
            Ok(0) => break,
            Ok(count) => written += count,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // Another program may have made the pipe non-blocking.
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(FULL_PAUSE),
            Err(_) => break,
        }
    }
    written
}

/// Reports panics through the log from now on. By default the panicking thread writes to standard
/// error itself, where a hanging reader would block it.
pub fn log_panics() {
    std::panic::set_hook(Box::new(log_panic));
}

fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let place = panic.location().map(ToString::to_string).unwrap_or_default();
    // Formatted messages may contain data.
    let message = panic.payload().downcast_ref::<&str>().copied().unwrap_or("(formatted message)");
    let backtrace = Backtrace::capture();
    let thread = thread.name().unwrap_or("unnamed");
    if backtrace.status() == BacktraceStatus::Captured {
        tracing::error!(thread, place, %backtrace, "panic: {message}");
    } else {
        tracing::error!(thread, place, "panic: {message}");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// The results of the next writes, in reverse order, and what was written.
    #[derive(Default)]
    struct Script(Vec<io::Result<usize>>, Vec<u8>);

    #[derive(Clone, Default)]
    struct Output(Arc<Mutex<Script>>);

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let mut inner = self.0.lock().unwrap();
            let count = inner.0.pop().unwrap_or(Ok(bytes.len()))?;
            inner.1.extend_from_slice(&bytes[..count]);
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Lines are written whole and in order; after a failure within a line the next one starts on a
    /// new line.
    #[test]
    fn partial_lines_are_terminated() {
        let output = Output::default();
        let full = || Err(io::Error::from(ErrorKind::StorageFull));
        output.0.lock().unwrap().0 = vec![full(), full(), Ok(3)];
        let mut writer = LogOutput::over(output.clone()).unwrap();
        let lost = lost_lines();
        for line in ["one\n", "two\n", "three\n"] {
            writer.write_all(line.as_bytes()).unwrap();
            assert!(writer.finish(Duration::from_secs(60)));
        }
        assert_eq!(output.0.lock().unwrap().1, b"one\nthree\n");
        assert!(lost_lines() >= lost + 2);
    }

    /// A hanging reader blocks nobody: lines that do not fit are counted, and `finish` gives up.
    #[test]
    fn a_hanging_reader_blocks_nobody() {
        struct Hangs(mpsc::Receiver<()>);
        impl Write for Hangs {
            fn write(&mut self, _: &[u8]) -> io::Result<usize> {
                let _ = self.0.recv();
                Err(ErrorKind::BrokenPipe.into())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let (release, held) = mpsc::channel();
        let mut writer = LogOutput::over(Hangs(held)).unwrap();
        let lost = lost_lines();
        let line = [&[b'x'; 1023][..], b"\n"].concat();
        for _ in 0..4_096 {
            writer.write_all(&line).unwrap();
        }
        assert!(lost_lines() >= lost + 2_000, "{}", lost_lines() - lost);
        assert!(!writer.finish(Duration::from_millis(20)));
        drop(release);
        assert!(writer.finish(Duration::from_secs(60)));
    }
}

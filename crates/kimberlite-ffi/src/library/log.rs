//! Log lines: from any thread through a bounded queue to the caller's function, which has a thread
//! of its own.

use std::collections::VecDeque;
use std::ffi::{c_char, c_void};
use std::sync::{OnceLock, PoisonError};
use std::time::{Duration, Instant};

use kimberlite_client::LogSubscriber;
use kimberlite_client::process::PerProcess;
use kimberlite_wire::{Error, ErrorCode, LogLevel};

use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::sync::{
    AtomicU8, AtomicU64, Builder, Condvar, Mutex, MutexGuard, Ordering, ThreadId, current,
};

#[cfg(all(test, shuttle))]
#[path = "log_schedules.rs"]
mod schedules;

/// Called for each log line; NULL for none. It runs on a dedicated library thread, one call at a
/// time. Lines that arrive while a thousand are queued are dropped and counted.
///
/// level: `KMB_LOG_LEVEL_*`. target, message: UTF-8 of target_len and message_len bytes without a
/// NUL, valid during the call. No line holds a token, event data or a parameter's value.
pub type KmbLogCallback = Option<
    unsafe extern "C" fn(
        user_data: *mut c_void,
        level: u32,
        target: *const c_char,
        target_len: usize,
        message: *const c_char,
        message_len: usize,
    ),
>;

/// At most this many lines wait for the callback.
const WAITING_LINES: usize = 1_000;
/// How long removing the callback waits for those lines.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
struct LogSink {
    callback: unsafe extern "C" fn(*mut c_void, u32, *const c_char, usize, *const c_char, usize),
    user_data: *mut c_void,
}

// SAFETY: the caller of kmb_log_set_callback promises that the callback may run on the log's
// thread.
unsafe impl Send for LogSink {}

struct LogLine {
    level: LogLevel,
    target: String,
    message: String,
}

/// The queue of lines between the threads that log and the callback.
#[derive(Default)]
struct Log {
    state: Mutex<LogState>,
    arrived: Condvar,
    /// A call has returned, or the thread has ended.
    returned: Condvar,
    /// The highest level that the callback gets; 0 for none.
    max_level: AtomicU8,
    dropped: AtomicU64,
}

#[derive(Default)]
struct LogState {
    sink: Option<LogSink>,
    /// How often the sink was replaced.
    replaced: u64,
    lines: VecDeque<LogLine>,
    /// The log's thread while it runs.
    thread: Option<ThreadId>,
    /// While a callback runs: the value of `replaced` when the call began.
    calling: Option<u64>,
}

static LOG: PerProcess<Log> = PerProcess::new();

const SUBSCRIBER: LogSubscriber = LogSubscriber {
    max_level: || LOG.max_level.load(Ordering::Relaxed),
    write: |level, target, message| LOG.push(LogLine { level, target: target.into(), message }),
};

impl Log {
    fn state(&self) -> MutexGuard<'_, LogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: LogLine) {
        let mut state = self.state();
        if state.sink.is_none() {
            return;
        }
        if state.lines.len() >= WAITING_LINES {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        state.lines.push_back(line);
        drop(state);
        self.arrived.notify_one();
    }

    /// The log's thread: passes lines to the callback until that is removed.
    fn run(&self) {
        let mut state = self.state();
        while let Some(sink) = state.sink {
            let Some(line) = state.lines.pop_front() else {
                state = self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            state.calling = Some(state.replaced);
            drop(state);
            call_back(sink, &line);
            let dropped = self.dropped.swap(0, Ordering::Relaxed);
            if dropped > 0 {
                let message = format!("{dropped} log lines were dropped: the callback is too slow");
                let target = "kimberlite_ffi::log".to_string();
                call_back(sink, &LogLine { level: LogLevel::Warn, target, message });
            }
            state = self.state();
            state.calling = None;
            self.returned.notify_all();
        }
        state.thread = None;
        self.returned.notify_all();
    }

    /// Waits for the queued lines, so that a program that exits does not lose its last warnings.
    fn flush(&self, timeout: Duration) {
        let (started, mut state) = (Instant::now(), self.state());
        while !state.lines.is_empty()
            && state.thread != Some(current().id())
            && let Some(left) = timeout.checked_sub(started.elapsed())
        {
            let waited = self.returned.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Replaces the callback and waits until no earlier one runs any more and, if there is no new
    /// one, until the log's thread has ended. On that thread itself it does not wait.
    fn replace(&'static self, sink: Option<LogSink>, max_level: u8) -> Result<(), Error> {
        let mut state = self.state();
        self.max_level.store(if sink.is_some() { max_level } else { 0 }, Ordering::Relaxed);
        state.sink = sink;
        state.replaced += 1;
        let this_one = state.replaced;
        if sink.is_none() {
            state.lines.clear();
        }
        self.arrived.notify_all();
        self.returned.notify_all();
        let on_log_thread = state.thread == Some(current().id());
        // A later replacement may keep the thread, whose call is then not this one's concern.
        while !on_log_thread
            && (state.calling.is_some_and(|began| began < this_one)
                || (sink.is_none() && state.thread.is_some() && state.replaced == this_one))
        {
            state = self.returned.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if state.sink.is_some() && state.thread.is_none() {
            let builder = Builder::new().name("kimberlite-log".to_string());
            match builder.spawn(|| self.run()) {
                Ok(handle) => state.thread = Some(handle.thread().id()),
                Err(e) => {
                    state.sink = None;
                    let detail = format!("the logging thread could not be started: {e}");
                    return Err(Error::new(ErrorCode::Overloaded, detail));
                }
            }
        }
        Ok(())
    }
}

fn call_back(sink: LogSink, line: &LogLine) {
    let (target, message) = (&line.target, &line.message);
    // SAFETY: the caller of kmb_log_set_callback keeps both valid until the callback is replaced,
    // which waits for this call.
    unsafe {
        (sink.callback)(
            sink.user_data,
            u32::from(line.level.number()),
            target.as_ptr().cast(),
            target.len(),
            message.as_ptr().cast(),
            message.len(),
        );
    }
}

/// Removes the callback in a forked child, which lacks the log's thread even if the parent never
/// connected.
#[cfg(unix)]
pub(super) fn abandon() {
    LOG.abandon();
}

/// Removes the callback.
pub(crate) fn stop() {
    LOG.flush(FLUSH_TIMEOUT);
    let _ = LOG.replace(None, 0);
}

fn subscribe() -> Result<(), Error> {
    static SUBSCRIBED: OnceLock<bool> = OnceLock::new();
    kimberlite_local::forward_logs(SUBSCRIBER);
    match SUBSCRIBED.get_or_init(|| tracing::subscriber::set_global_default(SUBSCRIBER).is_ok()) {
        true => Ok(()),
        false => Err(Error::invalid(
            "the program already has a global `tracing` subscriber, which gets the log lines",
        )),
    }
}

/// Sets the function that gets the library's log lines, on a thread named `kimberlite-log`. NULL
/// removes it, after waiting up to 250 ms for queued lines. Waits until the previous callback has
/// returned, unless called from it. A forked child starts without a callback.
///
/// user_data: passed to the callback; must stay valid until the callback is replaced. max_level:
/// the least important KMB_LOG_LEVEL_* to report.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_log_set_callback(
    callback: KmbLogCallback,
    user_data: *mut c_void,
    max_level: u32,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    let sink = callback.map(|callback| LogSink { callback, user_data });
    boundary!(detail_out, {
        let level = u8::try_from(max_level).ok().and_then(LogLevel::from_number);
        let Some(level) = level.or(sink.is_none().then_some(LogLevel::Error)) else {
            let detail = format!("max_level is {max_level}; it must be one of KMB_LOG_LEVEL_*");
            return Err(Error::invalid(detail));
        };
        if sink.is_some() {
            crate::library::start();
            subscribe()?;
        } else {
            LOG.flush(FLUSH_TIMEOUT);
        }
        LOG.replace(sink, level.number())
    })
}

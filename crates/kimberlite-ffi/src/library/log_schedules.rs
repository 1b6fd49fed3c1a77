//! Log lines from several threads while the callback is replaced by several others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use shuttle::thread;

use super::*;
use crate::schedules::explore;

/// The callback's user data. It notes what is wrong, because a panic must not leave a C function.
#[derive(Default)]
struct LogHost {
    lines: AtomicUsize,
    running: AtomicBool,
    gone: AtomicBool,
    wrong: AtomicBool,
    /// The log from which the callback removes itself.
    leaves: Option<&'static Log>,
}

impl LogHost {
    fn sink(self: &Arc<LogHost>) -> Option<LogSink> {
        Some(LogSink { callback: note, user_data: Arc::as_ptr(self).cast_mut().cast() })
    }

    fn look(&self) {
        self.wrong.fetch_or(self.gone.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    /// Its callback has been replaced: no call may run or follow.
    fn over(&self) {
        assert!(!self.running.load(Ordering::SeqCst), "a call is under way");
        self.gone.store(true, Ordering::SeqCst);
    }

    fn lines(&self) -> usize {
        assert!(!self.wrong.load(Ordering::SeqCst), "two calls at a time, or one after the end");
        self.lines.load(Ordering::SeqCst)
    }
}

unsafe extern "C" fn note(
    host: *mut c_void,
    _level: u32,
    _target: *const c_char,
    _target_len: usize,
    _message: *const c_char,
    _message_len: usize,
) {
    // SAFETY: each test keeps its host until the end.
    let host = unsafe { &*host.cast::<LogHost>() };
    host.look();
    host.wrong.fetch_or(host.running.swap(true, Ordering::SeqCst), Ordering::SeqCst);
    host.lines.fetch_add(1, Ordering::SeqCst);
    // Others get a chance to run, as they do while a callback works.
    thread::yield_now();
    if let Some(log) = host.leaves {
        let _ = log.replace(None, 0);
    }
    host.look();
    host.running.store(false, Ordering::SeqCst);
}

/// A log for one schedule: like the real one it is never freed.
fn log() -> &'static Log {
    Box::leak(Box::<Log>::default())
}

fn logger(log: &'static Log, lines: usize) -> thread::JoinHandle<()> {
    thread::spawn(move || {
        for _ in 0..lines {
            let (target, message) = (String::new(), String::new());
            log.push(LogLine { level: LogLevel::Error, target, message });
        }
    })
}

/// While two threads log, one callback follows another: the first no longer runs when the second is
/// set, nor the second when it is removed, and then the log's thread has ended.
#[test]
fn a_replaced_callback_is_over() {
    explore(|| {
        let log = log();
        let (first, second) = (Arc::new(LogHost::default()), Arc::new(LogHost::default()));
        log.replace(first.sink(), 5).unwrap();
        let loggers = [logger(log, 2), logger(log, 1)];
        log.replace(second.sink(), 5).unwrap();
        first.over();
        loggers.into_iter().for_each(|logger| logger.join().unwrap());
        log.replace(None, 0).unwrap();
        second.over();
        assert!(log.state().thread.is_none());
        assert!(first.lines() + second.lines() <= 3);
    });
}

/// Every line reaches a callback that is removed after a flush.
#[test]
fn no_line_is_lost() {
    explore(|| {
        let log = log();
        let host = Arc::new(LogHost::default());
        log.replace(host.sink(), 5).unwrap();
        let loggers = [logger(log, 2), logger(log, 1)];
        loggers.into_iter().for_each(|logger| logger.join().unwrap());
        log.flush(Duration::MAX);
        log.replace(None, 0).unwrap();
        host.over();
        assert_eq!(host.lines(), 3);
    });
}

/// One thread removes the callback while another sets one: neither waits for the other's callback
/// to be removed, and the log goes on with whichever came last.
#[test]
fn two_replacements_do_not_wait_for_each_other() {
    explore(|| {
        let log = log();
        let (first, second) = (Arc::new(LogHost::default()), Arc::new(LogHost::default()));
        log.replace(first.sink(), 5).unwrap();
        let logger = logger(log, 1);
        let remover = thread::spawn(move || log.replace(None, 0).unwrap());
        log.replace(second.sink(), 5).unwrap();
        first.over();
        remover.join().unwrap();
        logger.join().unwrap();
        let state = log.state();
        assert_eq!(state.sink.is_some(), state.thread.is_some());
        drop(state);
        log.replace(None, 0).unwrap();
        second.over();
        assert!(first.lines() + second.lines() <= 1);
    });
}

/// A callback may remove itself.
#[test]
fn a_callback_removes_itself() {
    explore(|| {
        let log = log();
        let host = Arc::new(LogHost { leaves: Some(log), ..LogHost::default() });
        log.replace(host.sink(), 5).unwrap();
        let loggers = [logger(log, 2), logger(log, 1)];
        loggers.into_iter().for_each(|logger| logger.join().unwrap());
        log.replace(None, 0).unwrap();
        host.over();
        assert!(host.lines() <= 1);
    });
}

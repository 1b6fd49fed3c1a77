//! The simulated time, and the record of what happens in it. A process runs one seed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard};

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::random::mix;

thread_local! {
    static NOW_MS: Cell<u64> = const { Cell::new(0) };
    /// The machine whose code runs.
    static RUNNING: Cell<Option<usize>> = const { Cell::new(None) };
    static DIGEST: Cell<u64> = const { Cell::new(0) };
    static COUNTS: RefCell<BTreeMap<String, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Milliseconds since the run began.
pub fn now() -> u64 {
    NOW_MS.get()
}

pub fn advance() {
    NOW_MS.set(now() + 1);
}

pub fn set_running(machine: Option<usize>) {
    RUNNING.set(machine);
}

/// Makes the run's digest depend on these bytes and on the time.
pub fn absorb(bytes: &[u8]) {
    let checksum = u64::from(crc32c::crc32c(bytes));
    DIGEST.set(mix(DIGEST.get() ^ (now() << 32 | checksum)));
}

/// Counts something that shows what the runs have reached.
pub fn count(what: &str) {
    add(what, 1);
}

pub fn add(what: &str, times: u64) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(what.to_string()).or_default() += times);
}

/// The digest and the counts, one a line, each after `= `.
pub fn summary() -> String {
    let line = |(what, times)| format!("= {times} {what}\n");
    let counts: String = COUNTS.take().into_iter().map(line).collect();
    format!("\ndigest {:016x}\n{counts}", DIGEST.get())
}

/// Prints the records that a filter such as `info,openraft=debug` selects, with time and machine.
pub fn print(filter: &str) {
    let timer: fn(&mut Writer<'_>) -> fmt::Result = |out| match RUNNING.get() {
        Some(machine) => write!(out, "{:5} ms m{machine}", now()),
        None => write!(out, "{:5} ms   ", now()),
    };
    let layer = tracing_subscriber::fmt::layer().with_timer(timer).with_target(false);
    let filter: Targets = filter.parse().expect("KIMBERLITE_TRACE is a filter");
    tracing_subscriber::registry().with(layer).with(filter).init();
}

/// One thread takes all locks, and the first panic ends the process.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}

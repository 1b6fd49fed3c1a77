//! Passes log lines to JavaScript.

use std::sync::atomic::{AtomicU8, Ordering};

use kimberlite_client::LogSubscriber;

use crate::imports;

/// The highest level to log; 0 for none.
static MAX_LEVEL: AtomicU8 = AtomicU8::new(0);

const SUBSCRIBER: LogSubscriber = LogSubscriber {
    max_level: || MAX_LEVEL.load(Ordering::Relaxed),
    write: |level, target, message| imports::log(level.number(), target, &message),
};

/// Passes lines up to this level to JavaScript; 0 stops that.
pub fn set_level(level: u32) {
    // This fails if it was set before, which has no effect: the module has no other subscriber.
    let _ = tracing::subscriber::set_global_default(SUBSCRIBER);
    MAX_LEVEL.store(u8::try_from(level).unwrap_or(u8::MAX), Ordering::Relaxed);
}

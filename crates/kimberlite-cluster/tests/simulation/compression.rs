//! Compression in the simulation: each process turns it on or off, regardless of the others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kimberlite_engine::{CompressionSettings, Engine};

use crate::encryption::decrypting;
use crate::machine::Machine;
use crate::random::one_in;
use crate::trace;

/// Each run has its own process.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Decides whether the members of this run may compress.
pub fn choose() {
    IS_ENABLED.store(one_in(2), Ordering::Relaxed);
}

/// Every segment is cold as soon as it is complete. Such runs also switch the index's copies.
pub fn configure(engine: &Engine) {
    if IS_ENABLED.load(Ordering::Relaxed) {
        let mut settings = CompressionSettings::default();
        (settings.enabled, settings.after) = (Some(!one_in(4)), Duration::ZERO);
        // The disk may be failing.
        let _ = engine.configure_compression(settings);
        let _ = engine.configure_index_copies(one_in(4).then(|| one_in(2)));
    }
}

pub fn count_segments(machine: &Machine) {
    let disk = decrypting(machine.disk.faulty.duplicate());
    let is_compressed = |name: &String| {
        let mut header = [0; 16];
        let read = disk.open_for_reading(name).and_then(|file| file.read_at(0, &mut header));
        read.is_ok() && name.starts_with("segment-") && header.ends_with(b"\x01\0PACK")
    };
    let names = disk.list().unwrap_or_default();
    trace::add(
        "compressed segments",
        names.iter().filter(|name| is_compressed(name)).count() as u64,
    );
}

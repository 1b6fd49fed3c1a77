//! Encryption in the simulation: each machine enables it and rotates its keys on its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kimberlite_log::{Disk, EncryptedDisk, KeyRing};

/// In place of a story's name, selects random faults with encryption.
pub const ENCRYPTED: &str = "encrypted";

/// Each run has its own process.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);

pub fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Keys 1 to 3 and plaintext, with this key first.
pub fn keys(first: u64) -> KeyRing {
    let lines = [first, 1, 2, 3].map(|key| format!("{key:064}\n"));
    KeyRing::parse(&(lines.concat() + "plaintext")).unwrap()
}

/// A disk that reads every machine's files.
pub fn decrypting(disk: impl Disk + 'static) -> Arc<dyn Disk> {
    match is_enabled() {
        true => Arc::new(EncryptedDisk::new(Arc::new(disk), keys(1)).unwrap()),
        false => Arc::new(disk),
    }
}

/// Where a file stores a byte of its content.
pub fn stored_at(file: &[u8], position: u64) -> u64 {
    if &file[12..16] == b"AGCM" { 8192 + position / 480 * 512 + position % 480 } else { position }
}

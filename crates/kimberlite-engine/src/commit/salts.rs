//! Block salts. Once a salt is erased, the block's hashes cannot confirm a guess of its events.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_wire::Origin;
use kimberlite_wire::attributes::SALT_FIELD;
use kimberlite_wire::block::BlockWriter;

const SALT_BYTES: usize = 16;
const FIELD_HEADER: [u8; 5] = [SALT_FIELD, SALT_BYTES as u8, 0, 0, 0];
const SALTS_PER_SYSTEM_CALL: usize = 256;

/// Unused salts from an earlier generation are discarded.
static GENERATION: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static UNUSED: RefCell<(u64, Vec<[u8; SALT_BYTES]>)> = const { RefCell::new((0, Vec::new())) };
}

/// Discards every thread's unused salts. A forked child has a copy of them, and would otherwise
/// give its blocks the same salts as its parent and its siblings.
pub(crate) fn discard_unused_salts() {
    GENERATION.fetch_add(1, Ordering::Relaxed);
}

/// The fields that end a block. The salt is zero until [`draw`] sets it.
pub(super) fn trailer(origin: Origin<'_>) -> Vec<u8> {
    [&FIELD_HEADER[..], &[0; SALT_BYTES], &origin.field()].concat()
}

/// Gives a [`trailer`] a new salt.
pub(super) fn draw(trailer: &mut [u8]) {
    trailer[FIELD_HEADER.len()..][..SALT_BYTES].copy_from_slice(&new_salt());
}

pub(crate) fn new_salt() -> [u8; SALT_BYTES] {
    UNUSED.with_borrow_mut(|(generation, unused)| {
        let current = GENERATION.load(Ordering::Relaxed);
        if std::mem::replace(generation, current) != current {
            unused.clear();
        }
        loop {
            if let Some(salt) = unused.pop() {
                return salt;
            }
            let mut salts = [[0; SALT_BYTES]; SALTS_PER_SYSTEM_CALL];
            // The standard library's hash tables rely on this source too, and panic without it.
            getrandom::fill(salts.as_flattened_mut()).expect("the system provides random bytes");
            unused.extend(salts);
        }
    })
}

/// The writer of one block: with a new salt, if it has a trailer.
pub(super) fn salted(writer: &BlockWriter) -> BlockWriter {
    let mut writer = writer.clone();
    if let BlockWriter::Field(trailer) = &mut writer {
        draw(trailer);
    }
    writer
}

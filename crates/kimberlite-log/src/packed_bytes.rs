//! Shortens encoded entries for a transfer, by omitting the zeroes that removed events leave.
//!
//! The code is that of a packed segment's chunks, so it is as stable as the file format.

use crate::format::packed::chunk;

/// Packs consecutive encoded entries, each padded to a multiple of 8 bytes. `None` if too little of
/// them is empty for that to be worthwhile.
pub fn pack(bytes: &[u8]) -> Option<Vec<u8>> {
    chunk::encode(bytes, 0)
}

/// Restores `len` bytes, which it allocates; `None` if `stored` is malformed. It recomputes some
/// checksums, so the caller must protect `stored` with one of its own.
pub fn unpack(stored: &[u8], len: usize) -> Option<Vec<u8>> {
    chunk::decode(stored, 0, len)
}

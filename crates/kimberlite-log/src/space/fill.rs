//! Fills files with zeroes.

use std::io;

use crate::disk::DiskFile;
use crate::disk::reserve::Reserve;
use crate::errors::is_disk_full;
use crate::format::bytes::is_zero;

/// How much is filled and synced at a time, because a commit may have to wait for it.
pub(super) const FILL_STEP_BYTES: u64 = 512 << 10;
/// How far the writer fills at once if the background thread has fallen behind. Within these limits,
/// it doubles the filled part, because compaction completes many segments while they are short.
pub(crate) const MIN_FILL_AHEAD_BYTES: u64 = 256 << 10;
const MAX_FILL_AHEAD_BYTES: u64 = 8 << 20;
/// The same once the reserve is spent, when compaction needs the remaining space.
pub(super) const SCARCE_FILL_AHEAD_BYTES: u64 = 8 << 10;

/// Writes zeroes to a range and makes them durable.
pub(crate) fn zero_fill(file: &dyn DiskFile, from: u64, upto: u64) -> io::Result<()> {
    file.clear(from..upto)?;
    file.sync_data()
}

/// Fills a segment from `from` up to `least`, and further towards `size` if there is space; returns
/// how far.
///
/// Zeroes pay off even for large groups: compared with only reserving the space, they measured no
/// slower with groups of 8 MiB, and much faster with groups of 1 MiB.
pub(super) fn fill_ahead(
    file: &dyn DiskFile,
    from: u64,
    least: u64,
    size: u64,
    reserve: &Reserve,
) -> io::Result<u64> {
    let step = match reserve.is_spent() {
        true => SCARCE_FILL_AHEAD_BYTES,
        false => least.clamp(MIN_FILL_AHEAD_BYTES, MAX_FILL_AHEAD_BYTES),
    };
    let ahead = least.max(size.min(from + step));
    match zero_fill(file, from, ahead) {
        Ok(()) => Ok(ahead),
        Err(e) if is_disk_full(&e) && least < ahead => zero_fill(file, from, least).map(|()| least),
        Err(e) => Err(e),
    }
}

/// Whether a file has only zeroes from a position on.
pub(crate) fn is_blank(file: &dyn DiskFile, from: u64) -> io::Result<bool> {
    let (mut at, len) = (from, file.len()?);
    let mut bytes = vec![0; len.saturating_sub(from).min(FILL_STEP_BYTES) as usize];
    while at < len {
        let count = file.read_sparse_at(at, &mut bytes)?;
        if !is_zero(&bytes[..count]) {
            return Ok(false);
        }
        at += bytes.len() as u64;
    }
    Ok(true)
}

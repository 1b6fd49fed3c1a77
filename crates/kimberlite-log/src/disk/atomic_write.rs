//! Writes a file so that it exists completely or not at all.

use std::io;
use std::ops::ControlFlow;

use super::Disk;
use crate::format::file_names;

/// How much is written and synced at a time, because a commit may have to wait for it.
const STEP_BYTES: usize = 256 << 10;

/// Called between the steps of background work: it may pause the work, or stop it with `Break`.
pub(crate) type Throttle<'a> = &'a mut dyn FnMut() -> ControlFlow<()>;

/// The throttle of work that somebody waits for.
pub(crate) fn unthrottled() -> ControlFlow<()> {
    ControlFlow::Continue(())
}

/// Writes a file under a temporary name, makes it durable, and then renames it, replacing an
/// existing file. Returns `false` if the throttle has stopped the work.
pub(crate) fn write_atomically(
    disk: &dyn Disk,
    name: &str,
    bytes: &[u8],
    throttle: Throttle<'_>,
) -> io::Result<bool> {
    write_parts_atomically(disk, name, &[bytes], throttle)
}

/// The same for bytes that are too large to be joined first.
pub(crate) fn write_parts_atomically(
    disk: &dyn Disk,
    name: &str,
    parts: &[&[u8]],
    throttle: Throttle<'_>,
) -> io::Result<bool> {
    let unfinished = file_names::unfinished(name);
    let written = write(disk, &unfinished, parts, throttle);
    if !matches!(written, Ok(true)) {
        // If this fails, the next start removes the file.
        let _ = disk.remove(&unfinished);
        return written;
    }
    disk.rename(&unfinished, name)?;
    disk.sync_names()?;
    Ok(true)
}

fn write(disk: &dyn Disk, name: &str, parts: &[&[u8]], throttle: Throttle<'_>) -> io::Result<bool> {
    let file = disk.create(name)?;
    let mut at = 0;
    for step in parts.iter().flat_map(|part| part.chunks(STEP_BYTES)) {
        if at > 0 && throttle().is_break() {
            return Ok(false);
        }
        file.write_at(at, step)?;
        file.sync_data()?;
        at += step.len() as u64;
    }
    Ok(true)
}

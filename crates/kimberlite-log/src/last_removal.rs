//! The file `.last-removal`, which tells read-only processes how far they must follow the log.
//! Damage can look exactly like the log's end, and would otherwise hide the removals after it.
//!
//! ```text
//! position of the newest removal 8 | crc 4 (CRC-32C of the position, seeded with the log's salt)
//! ```
//! It is not synced: other processes read it from the cache, and the next writer corrects it.

use std::io;

use crate::disk::Disk;
use crate::format::bytes::u64_at;
use crate::format::file_names::LAST_REMOVAL;

fn encode(salt: u32, position: u64) -> Vec<u8> {
    let position = position.to_le_bytes();
    [&position[..], &crc32c::crc32c_append(salt, &position).to_le_bytes()].concat()
}

/// 0 if the file is missing, damaged, or from another directory.
pub(crate) fn read(disk: &dyn Disk, salt: u32) -> io::Result<u64> {
    let file = match disk.open_for_reading(LAST_REMOVAL) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(0),
        file => file?,
    };
    let mut bytes = [0; 12];
    // The first read may overlap a write.
    for _ in 0..2 {
        file.read_at(0, &mut bytes)?;
        if encode(salt, u64_at(&bytes, 0)) == bytes {
            return Ok(u64_at(&bytes, 0));
        }
    }
    Ok(0)
}

/// Overwrites the file in place, which usually works on a full disk.
pub(crate) fn write(disk: &dyn Disk, salt: u32, position: u64) -> io::Result<()> {
    if disk.is_read_only() || read(disk, salt).is_ok_and(|stored| stored == position) {
        return Ok(());
    }
    let file = disk.open(LAST_REMOVAL).or_else(|_| disk.create(LAST_REMOVAL))?;
    file.write_at(0, &encode(salt, position))
}

//! The file that keeps the scrub's progress and the known damage across restarts.
//!
//! ```text
//! magic 4 "KMBR" | crc 4 (CRC-32C of the rest) | salt 4
//! segment 8 | position 8 | next_index 8 | last_segment 8
//! records: kind 1 | segment 8 | position 8 | for a range: end 8, reason; for a block: crc 4
//! ```
//! Its content is only a hint: segments are checked again before anything is repaired.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

use crate::disk::Disk;
use crate::known_damage::KnownDamage;

/// A hidden name, which every release tolerates in an otherwise empty directory.
pub(super) const NAME: &str = crate::format::file_names::SCRUB;
const MAGIC: [u8; 4] = *b"KMBR";
const MAX_BYTES: u64 = 16 << 20;
/// One range is enough to have a segment checked, so further ones are omitted beyond this size.
const DETAILED_BYTES: usize = 256 << 10;
const RANGE: u8 = 1;
const REJECTED_BLOCK: u8 = 2;

/// Where the scrub continues. The default is the state between two passes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ScrubCursor {
    pub segment: u64,
    pub position: u64,
    /// The first entry after `position`, unless that is 0.
    pub next_index: u64,
    /// The pass ends after this segment, even if the log grows faster than the scrub reads.
    pub last_segment: u64,
}

pub(super) fn encode(salt: u32, cursor: ScrubCursor, damage: &KnownDamage) -> Vec<u8> {
    let out = &mut Vec::new();
    salt.put(out);
    let ScrubCursor { segment, position, next_index, last_segment } = cursor;
    [segment, position, next_index, last_segment].iter().for_each(|number| number.put(out));
    for (segment, record) in &damage.segments {
        let count = if out.len() < DETAILED_BYTES { usize::MAX } else { 1 };
        for (start, (end, why)) in record.ranges.iter().take(count) {
            out.push(RANGE);
            [segment, start, end].iter().for_each(|number| number.put(out));
            why.put(out);
        }
        for (position, crc) in record.rejected_blocks.iter().take(count) {
            out.push(REJECTED_BLOCK);
            [segment, position].iter().for_each(|number| number.put(out));
            crc.put(out);
        }
    }
    [&MAGIC[..], &crc32c::crc32c(out).to_le_bytes(), out].concat()
}

/// `None` if the file is missing, damaged, or from another directory.
pub(super) fn read(disk: &dyn Disk, salt: u32) -> Option<(ScrubCursor, KnownDamage)> {
    let file = disk.open_for_reading(NAME).ok()?;
    let mut bytes = vec![0; file.len().ok()?.min(MAX_BYTES) as usize];
    file.read_at(0, &mut bytes).ok()?;
    let (crc, body) = bytes.strip_prefix(&MAGIC)?.split_first_chunk()?;
    if u32::from_le_bytes(*crc) != crc32c::crc32c(body) {
        return None;
    }
    decode(&mut Reader::new(body.strip_prefix(&salt.to_le_bytes())?)).ok()
}

fn decode(reader: &mut Reader<'_>) -> Result<(ScrubCursor, KnownDamage), DecodeError> {
    let cursor = ScrubCursor {
        segment: u64::take(reader)?,
        position: u64::take(reader)?,
        next_index: u64::take(reader)?,
        last_segment: u64::take(reader)?,
    };
    let mut damage = KnownDamage::default();
    while !reader.is_empty() {
        let (kind, segment, position) = (u8::take(reader)?, u64::take(reader)?, u64::take(reader)?);
        let record = damage.segments.entry(segment).or_default();
        match kind {
            RANGE => {
                record.ranges.insert(position, (u64::take(reader)?, String::take(reader)?));
            }
            REJECTED_BLOCK => {
                record.rejected_blocks.insert(position, u32::take(reader)?);
            }
            _ => return Err(DecodeError::new("is an unknown kind of record")),
        }
    }
    Ok((cursor, damage))
}

//! Entries in a message, in one of two forms:
//!
//! ```text
//! plain:  (segment 8 | entry)*
//! packed: 0 8 | (segment 8 | length 8 | stored length 8 | stored bytes | CRC-32C 4)*
//! ```
//!
//! Each part of the packed form has the consecutive entries of one segment, and is verbatim if both
//! lengths are equal. It has a checksum because unpacking recomputes those of the entries.

use std::borrow::Cow;

use crc32c::crc32c;
use kimberlite_log::{LogEntry, packed_bytes};
use kimberlite_wire::Error;
use kimberlite_wire::codec::{Field, Reader, put_bytes};

use super::frame::MAX_BODY_BYTES;
use crate::types::UNPLACED;

/// No entry in a message has this segment.
const PACKED: u64 = UNPLACED;

pub(super) fn put(entries: &[LogEntry], is_packed: bool, out: &mut Vec<u8>) {
    if !is_packed || entries.is_empty() {
        for entry in entries {
            entry.segment.put(out);
            entry.encode(out);
        }
        return;
    }
    PACKED.put(out);
    for part in entries.chunk_by(|a, b| a.segment == b.segment) {
        let mut plain = Vec::new();
        part.iter().for_each(|entry| entry.encode(&mut plain));
        part[0].segment.put(out);
        (plain.len() as u64).put(out);
        let packed = packed_bytes::pack(&plain).filter(|packed| packed.len() < plain.len());
        let stored = packed.unwrap_or(plain);
        put_bytes(out, &stored);
        crc32c(&stored).put(out);
    }
}

/// Takes `count` entries, or all that remain, and validates their checksums.
pub(super) fn take(reader: &mut Reader<'_>, count: Option<u64>) -> Result<Vec<LogEntry>, Error> {
    let (mut entries, mut is_packed, mut room) = (Vec::new(), false, MAX_BODY_BYTES);
    while count.map_or(!reader.is_empty(), |count| (entries.len() as u64) < count) {
        let segment: u64 = reader.required("segment")?;
        if segment == PACKED {
            if std::mem::replace(&mut is_packed, true) || !entries.is_empty() {
                return Err(Error::protocol("an entry has no segment"));
            }
        } else if is_packed {
            let part = take_part(reader, &mut room)?;
            let part = &mut Reader::new(&part);
            while !part.is_empty() {
                entries.push(take_entry(segment, part)?);
            }
        } else {
            entries.push(take_entry(segment, reader)?);
        }
    }
    if count.is_some_and(|count| count != entries.len() as u64) {
        return Err(Error::protocol("a message has more entries than it states"));
    }
    Ok(entries)
}

fn take_entry(segment: u64, reader: &mut Reader<'_>) -> Result<LogEntry, Error> {
    let bytes = reader.take(reader.len())?;
    let (entry, len) = LogEntry::decode(segment, bytes)?;
    *reader = Reader::new(&bytes[len..]);
    Ok(entry)
}

/// `room` keeps a message from unpacking to more than the plain form could carry.
fn take_part<'a>(reader: &mut Reader<'a>, room: &mut usize) -> Result<Cow<'a, [u8]>, Error> {
    let len = usize::try_from(reader.required::<u64>("length")?).unwrap_or(usize::MAX);
    let too_long = || Error::protocol(format!("packed entries exceed {MAX_BODY_BYTES} bytes"));
    *room = room.checked_sub(len).ok_or_else(too_long)?;
    let (stored, checksum) = (reader.take_bytes()?, reader.required::<u32>("checksum")?);
    let part = match checksum == crc32c(stored) {
        true if stored.len() == len => Some(stored.into()),
        true => packed_bytes::unpack(stored, len).map(Cow::Owned),
        false => None,
    };
    part.ok_or_else(|| Error::protocol("packed entries are malformed"))
}

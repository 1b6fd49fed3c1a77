//! Decodes the payload of `copy_log`, in which runs of entries may be packed. See docs/PROTOCOL.md.

use kimberlite_log::{LogEntry, packed_bytes};
use kimberlite_wire::{Error, ErrorCode};

use crate::object::{MAX_OBJECT_BYTES, take_entry, take_segment};

/// The entries of one response, which must start at the index `first`.
pub(crate) fn decode_payload(mut bytes: &[u8], first: u64) -> Result<Vec<LogEntry>, Error> {
    // A response has some megabytes or a single entry, so it is never longer than an object.
    let (mut entries, mut allowed_bytes) = (Vec::new(), MAX_OBJECT_BYTES as usize);
    while !bytes.is_empty() {
        let segment = take_segment(&mut bytes)?;
        if segment != 0 {
            take_entry(segment, &mut bytes, first, &mut entries)?;
            continue;
        }
        let segment = take_segment(&mut bytes)?;
        let unpacked = take_run(&mut bytes, &mut allowed_bytes).ok_or_else(|| {
            let index = first.saturating_add(entries.len() as u64);
            let detail = format!("the packed entries from {index} on are damaged or too long");
            Error::new(ErrorCode::Corruption, detail)
        })?;
        let mut run = &unpacked[..];
        while !run.is_empty() {
            take_entry(segment, &mut run, first, &mut entries)?;
        }
    }
    Ok(entries)
}

fn take_run(bytes: &mut &[u8], allowed_bytes: &mut usize) -> Option<Vec<u8>> {
    let mut number = || Some(u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?));
    let (len, crc, stored_len) = (number()? as usize, number()?, number()? as usize);
    *allowed_bytes = allowed_bytes.checked_sub(len)?;
    let unpacked = packed_bytes::unpack(bytes.split_off(..stored_len)?, len)?;
    (crc32c::crc32c(&unpacked) == crc).then_some(unpacked)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kimberlite_log::{EntryDraft, EntryKind};

    use super::*;

    /// An entry whose body is zeroes, and a packed run of it.
    fn example() -> (LogEntry, Vec<u8>) {
        let command = vec![0; 4000];
        let draft = Arc::new(EntryDraft { command, ..EntryDraft::of_kind(EntryKind::Command) });
        let (entry, mut bytes) = (LogEntry { term: 1, index: 5, segment: 2, draft }, Vec::new());
        entry.encode(&mut bytes);
        let stored = packed_bytes::pack(&bytes).unwrap();
        let numbers = [0, 0, 2, 0, bytes.len() as u32, crc32c::crc32c(&bytes), stored.len() as u32];
        (entry, [numbers.map(u32::to_le_bytes).as_flattened(), &stored].concat())
    }

    /// No truncation or changed byte of a run yields other entries.
    #[test]
    fn damaged_runs_are_rejected() {
        let (entry, run) = example();
        assert_eq!(decode_payload(&run, 5).unwrap(), std::slice::from_ref(&entry));
        assert!(decode_payload(&run, 4).is_err());
        for at in 1..run.len() {
            assert_eq!(decode_payload(&run[..at], 5).unwrap_err().code, ErrorCode::Corruption);
            let mut changed = run.clone();
            changed[at] ^= 0x80;
            // As without packing, no checksum covers the segment number. Padding is ignored.
            let decoded = decode_payload(&changed, 5);
            assert!(decoded.ok().is_none_or(|it| it.len() == 1 && it[0].draft == entry.draft));
        }
    }

    /// The runs of a response share one limit.
    #[test]
    fn unpacking_is_bounded() {
        let (run, mut allowed_bytes) = (example().1, 10_000);
        let fits = [(); 3].map(|()| take_run(&mut &run[16..], &mut allowed_bytes).is_some());
        assert_eq!(fits, [true, true, false]);
    }
}

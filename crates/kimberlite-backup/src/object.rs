//! The bytes of an object, before compression and encryption. Numbers are little-endian.
//!
//! ```text
//!  0 magic "KMBB" 4    4 version 2    6 reserved 2    8 log_id 16    24 first 8    32 last 8
//! 40 previous 32: the fingerprint of the entry before the first; zero before entry 1
//! 72 for each entry: its segment 8, and its bytes as a segment holds them, with padding
//! at the end: the SHA-256 of everything before, 32
//! ```

use kimberlite_log::LogEntry;
use kimberlite_wire::block::content_hash;
use kimberlite_wire::sha256::Hash;
use kimberlite_wire::{Error, ErrorCode};

use crate::layout::{GENERATION_FORMAT, ObjectName, check_version};

const MAGIC: [u8; 4] = *b"KMBB";
/// The part of the header that follows from the object's name.
const NAMED_BYTES: usize = 40;
const HASH_BYTES: usize = 32;
/// The size of every entry and object is a multiple of this.
pub(crate) const ALIGNMENT: u64 = 8;
/// The bytes of entries at which a large object ends.
pub(crate) const LARGE_BYTES: u64 = 16 << 20;
/// No object is longer: a large one that ends with the longest entry of a log, and some to spare.
pub(crate) const MAX_OBJECT_BYTES: u64 = 320 << 20;

/// The content of an object.
#[derive(Debug, PartialEq)]
pub(crate) struct Object {
    /// The fingerprint of the entry before the first.
    pub previous: Hash,
    /// At least one, without gaps.
    pub entries: Vec<LogEntry>,
}

/// Tells an entry from the one with its index in another history of the log, which differs at
/// least in its time. Only releases without generations need it to cover the events.
pub(crate) fn fingerprint(entry: &LogEntry, covers_events: bool) -> Hash {
    if covers_events { full_fingerprint(entry) } else { header_fingerprint(entry) }
}

fn full_fingerprint(entry: &LogEntry) -> Hash {
    let mut bytes = Vec::new();
    encode_entry(entry, &mut bytes);
    content_hash(&bytes)
}

fn header_fingerprint(LogEntry { term, index, segment, draft }: &LogEntry) -> Hash {
    let fields = [*segment, *term, *index, draft.epoch, draft.ordinal, draft.timestamp_ns];
    content_hash(fields.map(u64::to_le_bytes).as_flattened())
}

/// The length of an entry in an object, without padding.
pub(crate) fn entry_bytes(entry: &LogEntry) -> u64 {
    let draft = &entry.draft;
    let rows = draft.rows.len() * kimberlite_log::REQUEST_ROW_BYTES;
    (8 + kimberlite_log::ENTRY_HEADER_BYTES + rows + draft.command.len() + draft.blocks.len())
        as u64
}

/// The size of an object with these entries.
pub(crate) fn object_bytes(entries: &[LogEntry]) -> u64 {
    let padded = entries.iter().map(|entry| entry_bytes(entry).next_multiple_of(ALIGNMENT));
    (NAMED_BYTES + 2 * HASH_BYTES) as u64 + padded.sum::<u64>()
}

fn encode_entry(entry: &LogEntry, out: &mut Vec<u8>) {
    out.extend_from_slice(&entry.segment.to_le_bytes());
    entry.encode(out);
}

fn decode_entries(mut bytes: &[u8], first: u64) -> Result<Vec<LogEntry>, Error> {
    let mut entries = Vec::new();
    while !bytes.is_empty() {
        take_entry(take_segment(&mut bytes)?, &mut bytes, first, &mut entries)?;
    }
    Ok(entries)
}

/// Takes the number of a segment off the front of `bytes`.
pub(crate) fn take_segment(bytes: &mut &[u8]) -> Result<u64, Error> {
    let number = bytes.split_off(..8).and_then(|number| number.try_into().ok());
    let truncated = || Error::new(ErrorCode::Corruption, "an entry is truncated");
    number.map(u64::from_le_bytes).ok_or_else(truncated)
}

/// Moves an entry from the front of `bytes` to `entries`, which start at the index `first`.
pub(crate) fn take_entry(
    segment: u64,
    bytes: &mut &[u8],
    first: u64,
    entries: &mut Vec<LogEntry>,
) -> Result<(), Error> {
    let (entry, len) = LogEntry::decode(segment, bytes)?;
    let next = first.saturating_add(entries.len() as u64);
    if entry.index != next {
        let detail = format!("it has entry {} where {next} is expected", entry.index);
        return Err(Error::new(ErrorCode::Corruption, detail));
    }
    entries.push(entry);
    *bytes = &bytes[len..];
    Ok(())
}

/// What to do about an object that is damaged or missing and begins with this entry.
pub(crate) fn remedies(first: u64) -> String {
    let always = "recover it from another copy of the backup, or start a new backup elsewhere";
    match first - 1 {
        0 => always.to_string(),
        before => format!("{always}; --at-position {before} restores what comes before it"),
    }
}

/// CORRUPTION for an object. `place` names it.
pub(crate) fn damaged(name: &ObjectName, place: &str, why: &str) -> Error {
    let detail = format!("{place} is damaged: {why}; {}", remedies(name.first));
    Error::new(ErrorCode::Corruption, detail)
}

fn named_header(name: &ObjectName, format: u16) -> Vec<u8> {
    let (first, last) = (name.first.to_le_bytes(), name.last.to_le_bytes());
    [&MAGIC[..], &format.to_le_bytes(), &[0; 2], &name.generation.log_id, &first, &last].concat()
}

/// An intact object without entries, whose version is unknown to releases without generations.
pub(crate) fn encode_guard(name: &ObjectName) -> Vec<u8> {
    Object { previous: Hash::default(), entries: Vec::new() }.encode_as(name, GENERATION_FORMAT)
}

impl Object {
    /// Whether `entry` is the one before the first.
    pub(crate) fn follows(&self, entry: Option<&LogEntry>) -> bool {
        let Some(entry) = entry else { return self.previous == Hash::default() };
        self.previous == header_fingerprint(entry) || self.previous == full_fingerprint(entry)
    }

    /// Whether both have the same entries, which may be differently compacted.
    pub(crate) fn is_copy_of(&self, other: &Object) -> bool {
        self.entries.len() == other.entries.len()
            && self.entries.iter().zip(&other.entries).all(|(a, b)| a.is_copy_of(b))
    }

    pub(crate) fn encode(&self, name: &ObjectName) -> Vec<u8> {
        self.encode_as(name, name.generation.format())
    }

    fn encode_as(&self, name: &ObjectName, format: u16) -> Vec<u8> {
        let mut out = named_header(name, format);
        out.reserve(object_bytes(&self.entries) as usize - NAMED_BYTES);
        out.extend_from_slice(&self.previous);
        self.entries.iter().for_each(|entry| encode_entry(entry, &mut out));
        let sha256 = content_hash(&out);
        out.extend_from_slice(&sha256);
        out
    }

    /// CORRUPTION unless these are the bytes of an object with this name. `place` names it.
    pub(crate) fn decode(name: &ObjectName, bytes: &[u8], place: &str) -> Result<Object, Error> {
        let (damaged, format) = (|why: &str| damaged(name, place, why), name.generation.format());
        let too_short = || damaged("it is too short");
        let (content, sha256) = bytes.split_last_chunk::<HASH_BYTES>().ok_or_else(too_short)?;
        let (named, rest) = content.split_first_chunk::<NAMED_BYTES>().ok_or_else(too_short)?;
        let (previous, entries) = rest.split_first_chunk().ok_or_else(too_short)?;
        if content_hash(content) != *sha256 || named[..4] != MAGIC {
            return Err(damaged("its SHA-256 does not match"));
        }
        check_version(u16::from_le_bytes([named[4], named[5]]), format, place)?;
        if named[..] != named_header(name, format) {
            return Err(damaged("its entries do not match its name"));
        }
        let entries = decode_entries(entries, name.first).map_err(|error| match error.code {
            ErrorCode::Corruption => damaged(&error.detail),
            _ => error,
        })?;
        if entries.last().map(|entry| entry.index) != Some(name.last) {
            return Err(damaged("its last entry does not match its name"));
        }
        Ok(Object { previous: *previous, entries })
    }
}

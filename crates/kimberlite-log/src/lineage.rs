//! The file `lineage`: the id of a log whose history was changed, and the logs that it continues.
//!
//! Segments, footers and checkpoints keep the id with which they were created. One atomic write
//! therefore changes a log's id, whatever its size or damage.
//!
//! ```text
//! 0 crc 4 (CRC-32C of the rest)   4 magic 4 "KML1"   8 the id in the segments 16   24 log_id 16
//! 40 number of ancestors 8        48 for each: log_id 16, position 8
//! ```
//! The file cannot be rebuilt, so it has two copies of this, each padded to whole pages.

use std::io;

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode};

use crate::disk::Disk;
use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::errors::storage;
use crate::format::file_names::LINEAGE;

const MAGIC: [u8; 4] = *b"KML1";
const PAGE_BYTES: usize = 4096;
const MAX_FILE_BYTES: u64 = 64 << 20;

/// An earlier log whose history a log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ancestor {
    /// Its id.
    pub log_id: [u8; 16],
    /// The last entry that the two logs share.
    pub position: u64,
}

/// The ids of a log that was restored or truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// The id in the headers of the log's files.
    pub file_id: [u8; 16],
    /// The id that clients, backups and signed checkpoints use.
    pub log_id: [u8; 16],
    /// Oldest first.
    pub ancestors: Vec<Ancestor>,
}

impl Lineage {
    pub(crate) fn original(file_id: [u8; 16]) -> Lineage {
        Lineage { file_id, log_id: file_id, ancestors: Vec::new() }
    }

    /// Reads the file without opening the log. It is never encrypted, so this needs no keys.
    /// Returns `None` if it is missing or damaged.
    pub fn read(disk: &dyn Disk) -> Result<Option<Lineage>, Error> {
        match read_file(disk) {
            Ok(bytes) => Ok(Lineage::decode_either_copy(&bytes)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => {
                Err(storage(format_args!("read the file {LINEAGE} in {}", disk.description()), &e))
            }
        }
    }

    /// CORRUPTION if the file is damaged or belongs to other segments.
    pub(crate) fn load(disk: &dyn Disk, file_id: [u8; 16]) -> Result<Lineage, Error> {
        let bytes = match read_file(disk) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Lineage::original(file_id)),
            read => read.map_err(|e| storage(format_args!("read the file {LINEAGE}"), &e))?,
        };
        let found = Lineage::decode_either_copy(&bytes);
        found.filter(|lineage| lineage.file_id == file_id).ok_or_else(|| {
            let detail = format!(
                "the file {LINEAGE} in {} is damaged or belongs to another database; take it from \
                 a copy, or run `kimberlite repair DIRECTORY --new-origin`",
                disk.description()
            );
            Error::new(ErrorCode::Corruption, detail)
        })
    }

    /// Adds the newest ancestor. The log shares no more with the older ones than with this one.
    pub(crate) fn push(&mut self, parent: Ancestor) {
        for older in &mut self.ancestors {
            older.position = older.position.min(parent.position);
        }
        self.ancestors.push(parent);
    }

    /// Gives a closed log a new id, because its history after `position` will change. Call it
    /// before removing entries, so that a crash cannot leave the old id with another history.
    pub(crate) fn branch(disk: &dyn Disk, file_id: [u8; 16], position: u64) -> Result<(), Error> {
        let mut lineage = match Lineage::load(disk, file_id) {
            Err(error) if error.code == ErrorCode::Corruption => Lineage::original(file_id),
            loaded => loaded?,
        };
        lineage.push(Ancestor { log_id: lineage.log_id, position });
        getrandom::fill(&mut lineage.log_id).map_err(|e| {
            Error::new(ErrorCode::Storage, format!("cannot get random bytes for a log id: {e}"))
        })?;
        lineage.store(disk)
    }

    pub(crate) fn store(&self, disk: &dyn Disk) -> Result<(), Error> {
        let mut copy = [[0; 4], MAGIC].concat();
        self.file_id.put(&mut copy);
        self.log_id.put(&mut copy);
        self.ancestors.put(&mut copy);
        copy.resize(copy.len().next_multiple_of(PAGE_BYTES), 0);
        let crc = crc32c::crc32c(&copy[4..]);
        copy[..4].copy_from_slice(&crc.to_le_bytes());
        let written = write_atomically(disk, LINEAGE, &copy.repeat(2), &mut unthrottled);
        written.map(drop).map_err(|e| storage(format_args!("write the file {LINEAGE}"), &e))
    }

    fn decode_either_copy(bytes: &[u8]) -> Option<Lineage> {
        let (first, second) = bytes.split_at(bytes.len() / 2);
        Lineage::decode(first).or_else(|| Lineage::decode(second))
    }

    fn decode(copy: &[u8]) -> Option<Lineage> {
        let (crc, rest) = copy.split_first_chunk()?;
        let is_intact = u32::from_le_bytes(*crc) == crc32c::crc32c(rest);
        let reader = &mut Reader::new(rest.strip_prefix(&MAGIC).filter(|_| is_intact)?);
        Some(Lineage {
            file_id: Field::take(reader).ok()?,
            log_id: Field::take(reader).ok()?,
            ancestors: Field::take(reader).ok()?,
        })
    }
}

fn read_file(disk: &dyn Disk) -> io::Result<Vec<u8>> {
    let file = disk.open_for_reading(LINEAGE)?;
    let mut bytes = vec![0; file.len()?.min(MAX_FILE_BYTES) as usize];
    file.read_at(0, &mut bytes).map(|_| bytes)
}

impl Field for Ancestor {
    fn put(&self, out: &mut Vec<u8>) {
        self.log_id.put(out);
        self.position.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Ancestor, DecodeError> {
        Ok(Ancestor { log_id: Field::take(reader)?, position: Field::take(reader)? })
    }
}

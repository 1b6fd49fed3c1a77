//! Temporary files, encrypted with a key that exists only in memory.

use std::fs::File;
use std::io;
use std::ops::Range;

use kimberlite_crypto::FileKey;

use super::sectors::{PartialSector, Sectors, damaged, stored_range};
use crate::disk::file_system::FsFile;
use crate::format::encryption_header::CONTENT_BYTES;

const CONTENT: u64 = CONTENT_BYTES as u64;

/// A file that nobody can decrypt after this value is dropped.
#[derive(Debug)]
pub struct EncryptedTemporaryFile {
    file: FsFile,
    key: Box<FileKey>,
    /// The sectors that were never written. Any other zeroed sector is damage.
    unwritten: Vec<Range<u64>>,
}

impl EncryptedTemporaryFile {
    /// Takes over an empty file.
    pub fn new(file: File) -> io::Result<EncryptedTemporaryFile> {
        let key = Box::new(FileKey::ephemeral().map_err(io::Error::other)?);
        let unwritten = Vec::from_iter(Some(0..u64::MAX));
        Ok(EncryptedTemporaryFile { file: FsFile::open(|| Ok(file))?, key, unwritten })
    }

    /// Reads until the buffer is full or the file ends. Fails if a sector is damaged.
    pub fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.sectors().read(position, buffer)?;
        let runs = read.unwritten.iter();
        let mut zeroed = runs.flat_map(|run| sectors_of(position + run.start as u64, run.len()));
        if read.invalid.is_empty() && zeroed.all(|sector| self.is_unwritten(sector)) {
            Ok(read.count)
        } else {
            Err(damaged())
        }
    }

    /// Writes all bytes at a position. Fails if they share a damaged sector with other bytes.
    pub fn write_at(&mut self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let written = sectors_of(position, bytes.len());
        for edge in written.clone().take(1).chain(written.clone().next_back()) {
            // Inside the file, the write could not tell such a sector from a zeroed one.
            if self.unwritten.iter().any(|gap| gap.contains(&edge) && gap.end < u64::MAX) {
                self.sectors().write(
                    edge * CONTENT,
                    &[&[0; CONTENT_BYTES]],
                    PartialSector::Verify,
                )?;
            }
        }
        self.sectors().write(position, &[bytes], PartialSector::Verify)?;
        if !written.is_empty() {
            let rest = self.unwritten.iter().flat_map(|gap| {
                [gap.start..gap.end.min(written.start), gap.start.max(written.end)..gap.end]
            });
            self.unwritten = rest.filter(|gap| !gap.is_empty()).collect();
        }
        Ok(())
    }

    /// Truncates the file, or extends it with zeroes.
    pub fn set_len(&mut self, len: u64) -> io::Result<()> {
        let start = len.saturating_sub(1) / CONTENT * CONTENT;
        let last_sector = &mut [0; CONTENT_BYTES][..(len - start) as usize];
        self.read_at(start, last_sector)?;
        self.file.file.set_len(stored_range(0..start).end)?;
        let kept = start / CONTENT;
        self.unwritten.iter_mut().for_each(|gap| gap.end = gap.end.min(kept));
        self.unwritten.push(kept..u64::MAX);
        self.write_at(start, last_sector)
    }

    fn is_unwritten(&self, sector: u64) -> bool {
        self.unwritten.iter().any(|gap| gap.contains(&sector))
    }

    fn sectors(&self) -> Sectors<'_> {
        Sectors { file: &self.file, key: Some(&self.key) }
    }
}

fn sectors_of(position: u64, len: usize) -> Range<u64> {
    match len {
        0 => 0..0,
        _ => position / CONTENT..position.saturating_add(len as u64).div_ceil(CONTENT),
    }
}

//! Temporary files, encrypted with a key that exists only in memory.

use std::fs::File;
use std::io;

use kimberlite_crypto::FileKey;

use super::sectors::{CONTENT_BYTES, OnDamage, Sectors, damaged, stored_range};
use crate::disk::file_system::FsFile;

/// A file that nobody can decrypt after this value is dropped.
#[derive(Debug)]
pub struct EncryptedTemporaryFile {
    file: FsFile,
    key: Box<FileKey>,
}

impl EncryptedTemporaryFile {
    /// Takes over an empty file.
    pub fn new(file: File) -> io::Result<EncryptedTemporaryFile> {
        let key = Box::new(FileKey::ephemeral().map_err(io::Error::other)?);
        Ok(EncryptedTemporaryFile { file: FsFile::new(file), key })
    }

    /// Reads until the buffer is full or the file ends. Fails if a sector is damaged.
    pub fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.sectors().read(position, buffer)?;
        if read.invalid.is_empty() { Ok(read.count) } else { Err(damaged()) }
    }

    /// Writes all bytes at a position. Fails if they share a damaged sector with other bytes.
    pub fn write_at(&mut self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.sectors().write(position, &[bytes], OnDamage::Fail)
    }

    /// Truncates the file, or extends it with zeroes.
    pub fn set_len(&mut self, len: u64) -> io::Result<()> {
        let start = len.saturating_sub(1) / CONTENT_BYTES as u64 * CONTENT_BYTES as u64;
        let last_sector = &mut [0; CONTENT_BYTES][..(len - start) as usize];
        self.read_at(start, last_sector)?;
        self.file.file.set_len(stored_range(0..start).end)?;
        self.write_at(start, last_sector)
    }

    fn sectors(&self) -> Sectors<'_> {
        Sectors { file: &self.file, key: Some(&self.key) }
    }
}

//! Reads a ZIP or gzipped tar file into memory, and writes it again with the same bytes each time.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use xtask::files::{create, named};
use zip::write::SimpleFileOptions;

use crate::package::archive::TIME_SECONDS;

/// A file of an archive.
pub struct Entry {
    pub path: String,
    pub mode: u32,
    pub bytes: Vec<u8>,
}

impl Entry {
    pub fn new(path: impl Into<String>, bytes: impl Into<Vec<u8>>) -> Entry {
        Entry { path: path.into(), mode: 0o644, bytes: bytes.into() }
    }

    /// Replaces the first `count` occurrences, if this is a text.
    pub fn replace(&mut self, from: &str, to: &str, count: usize) {
        if let Ok(text) = std::str::from_utf8(&self.bytes) {
            self.bytes = text.replacen(from, to, count).into();
        }
    }
}

fn is_tar(path: &Path) -> bool {
    path.extension().is_some_and(|end| end == "gz" || end == "tgz")
}

pub fn read(path: &Path) -> Result<Vec<Entry>, String> {
    File::open(path).and_then(if is_tar(path) { read_tar } else { read_zip }).map_err(named(path))
}

fn read_tar(file: File) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in tar::Archive::new(GzDecoder::new(file)).entries()? {
        let (mut entry, mut bytes) = (entry?, Vec::new());
        if entry.header().entry_type().is_file() {
            entry.read_to_end(&mut bytes)?;
            let path = entry.path()?.to_string_lossy().into_owned();
            entries.push(Entry { path, mode: entry.header().mode()?, bytes });
        }
    }
    Ok(entries)
}

fn read_zip(file: File) -> io::Result<Vec<Entry>> {
    let (mut archive, mut entries) = (zip::ZipArchive::new(file)?, Vec::new());
    for i in 0..archive.len() {
        let (mut entry, mut bytes) = (archive.by_index(i)?, Vec::new());
        if entry.is_file() {
            entry.read_to_end(&mut bytes)?;
            let path = String::from_utf8_lossy(entry.name_raw()).into_owned();
            let mode = entry.unix_mode().unwrap_or_default() & 0o777 | 0o644;
            entries.push(Entry { path, mode, bytes });
        }
    }
    Ok(entries)
}

/// Writes an archive, and makes its folder.
pub fn write(path: &Path, entries: &[Entry]) -> Result<(), String> {
    path.parent().map_or(Ok(()), create)?;
    let write = if is_tar(path) { write_tar } else { write_zip };
    File::create(path).and_then(|file| write(file, entries)).map_err(named(path))
}

fn write_tar(file: File, entries: &[Entry]) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::best()));
    for Entry { path, mode, bytes } in entries {
        let mut header = tar::Header::new_ustar();
        header.set_size(bytes.len() as u64);
        header.set_mode(*mode);
        header.set_mtime(TIME_SECONDS);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, path, &bytes[..])?;
    }
    archive.into_inner()?.finish().map(drop)
}

fn write_zip(file: File, entries: &[Entry]) -> io::Result<()> {
    let mut archive = zip::ZipWriter::new(file);
    let options = SimpleFileOptions::DEFAULT.system(zip::System::Unix);
    for Entry { path, mode, bytes } in entries {
        archive.start_file(path, options.unix_permissions(*mode))?;
        archive.write_all(bytes)?;
    }
    Ok(archive.finish().map(drop)?)
}

/// Copies an archive byte by byte if it keeps its name, and otherwise with these changes.
pub fn copy_renamed(
    from: &Path,
    to: &Path,
    change: impl FnOnce(&mut Vec<Entry>),
) -> Result<(), String> {
    if from.file_name() == to.file_name() {
        return xtask::files::copy(from, to);
    }
    let mut entries = read(from)?;
    change(&mut entries);
    write(to, &entries)
}

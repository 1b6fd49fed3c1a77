//! Objects as files, which only their owner may read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use bytes::Bytes;
use kimberlite_log::{Disk, FsDisk, os};
use kimberlite_wire::{Error, ErrorCode};

/// Begins the name of a file that is being written. One that a killed backup has left is ignored.
const UNFINISHED: &str = ".unfinished-";

fn failed(what: &str, path: &Path, error: &io::Error) -> Error {
    Error::new(ErrorCode::Storage, format!("cannot {what} {}: {error}", path.display()))
}

pub(super) fn list(path: &Path) -> Result<BTreeMap<String, u64>, Error> {
    // A file may be gone by now, or belong to the system. If it is an object, size 0 gets it read.
    let with_len = |name: String| {
        let len = path.join(&name).metadata().map_or(0, |metadata| metadata.len());
        (name, len)
    };
    match FsDisk::new(path).list() {
        Ok(names) => Ok(names.into_iter().map(with_len).collect()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(e) => Err(failed("list", path, &e)),
    }
}

/// `first` is padded with zeros, like the names.
pub(super) fn has_number_from(path: &Path, first: &str) -> Result<bool, Error> {
    let is_later = |name: &String| name.parse::<u64>().is_ok() && name.as_str() >= first;
    match FsDisk::new(path).list() {
        Ok(names) => Ok(names.iter().any(is_later)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(e) => Err(failed("list", path, &e)),
    }
}

pub(super) fn get(
    path: &Path,
    check_len: impl FnOnce(u64) -> Result<(), Error>,
) -> Result<Option<Bytes>, Error> {
    let unreadable = |e: io::Error| failed("read", path, &e);
    let len = match path.metadata() {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        // Opening a named pipe would wait for ever.
        Ok(_) => return Err(unreadable(io::Error::other("it is not a file"))),
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(unreadable(e)),
    };
    check_len(len)?;
    let mut bytes = Vec::with_capacity(len as usize);
    File::open(path).and_then(|file| file.take(len).read_to_end(&mut bytes)).map_err(unreadable)?;
    Ok(Some(bytes.into()))
}

/// Returns `false` if the file exists.
pub(super) fn create(path: &Path, bytes: &[u8]) -> Result<bool, Error> {
    let folder = FsDisk::new(path.parent().unwrap_or(path));
    let write = || {
        folder.make_folder()?;
        let (parent, path) = (os::long_path(folder.folder())?, os::long_path(path)?);
        let mut file = tempfile::Builder::new().prefix(UNFINISHED).tempfile_in(parent)?;
        file.write_all(bytes)?;
        os::sync_data(file.as_file())?;
        // File systems without an exclusive rename, such as SMB on macOS, fail in various ways.
        let renamed = file.into_temp_path().persist_noclobber(&path);
        let is_new = match renamed.or_else(|e| os::rename_new(&e.path, &path)) {
            Ok(()) => true,
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => false,
            Err(e) => return Err(e),
        };
        folder.sync_names()?;
        Ok(is_new)
    };
    write().map_err(|e| failed("write", path, &e))
}

//! Output files, which only their owner can read.
//!
//! No kind of output is exempt: streams that are not PHI have personal data too, and a report or a
//! proof names subjects.

use std::fs::File;
use std::io;
use std::path::Path;

pub(crate) use kimberlite_log::os::create_private_file as create;

/// Creates a file in place of any existing one. Truncating that file instead would keep its
/// permissions and its readers.
pub(crate) fn replace(path: &Path) -> io::Result<File> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => create(path),
    }
}

/// Withdraws other users' access to an existing file, before more is written to it.
#[cfg(unix)]
pub(crate) fn restrict(file: &File) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.mode() & 0o077 == 0 {
        return Ok(());
    }
    match file.set_permissions(PermissionsExt::from_mode(metadata.mode() & 0o700)) {
        // The owner is rejected only by a file system without permissions, such as FAT.
        Err(_) if metadata.uid() == rustix::process::geteuid().as_raw() => Ok(()),
        result => result,
    }
}

/// An existing file keeps its access control list.
#[cfg(not(unix))]
pub(crate) fn restrict(_: &File) -> io::Result<()> {
    Ok(())
}

/// Creates a directory that is removed when it is dropped.
pub(crate) fn partial_directory(parent: &Path) -> io::Result<tempfile::TempDir> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    builder.suffix(".partial").tempdir_in(parent)
}

//! A data directory, which may be encrypted.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use kimberlite_crypto::KeyRing;
use kimberlite_engine::{Clock, Engine, EngineOptions, Storage};
use kimberlite_log::{Disk, has_database_files, open_directory};
use kimberlite_wire::{Error, ErrorCode};

#[derive(Clone, Debug)]
pub(crate) struct DataDirectory {
    pub path: PathBuf,
    pub keys: Option<KeyRing>,
}

impl DataDirectory {
    /// Reads the header of every file. KEY_UNAVAILABLE if a key is missing.
    pub(crate) fn disk(&self) -> Result<Arc<dyn Disk>, Error> {
        open_directory(&self.path, self.keys.as_ref())
    }

    pub(crate) fn open_engine(&self, clock: Arc<dyn Clock>) -> Result<Engine, Error> {
        let options = EngineOptions { create: false, clock, ..EngineOptions::folder(&self.path) };
        Engine::open(options.with_keys(self.keys.as_ref())?)
    }
}

/// Opens a database without locking or changing it.
pub(crate) fn inspect(disk: Arc<dyn Disk>) -> Result<Engine, Error> {
    let (storage, defaults) = (Storage::Disk(disk), EngineOptions::default());
    Engine::open(EngineOptions { storage, create: false, read_only: true, ..defaults })
}

/// The data directory that is or contains a path, which need not exist.
pub fn enclosing_database(path: &Path) -> Option<PathBuf> {
    // `..` can lead from a directory that will be created back to an existing one.
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path).ok()?.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    let is_database = |path: &&Path| path.read_dir().is_ok() && has_database_files(path);
    resolved.ancestors().find(is_database).map(Path::to_owned)
}

/// Examines the destination rather than the source, whose address may not reveal its directory.
pub(crate) fn check_outside_database(destination: &Path) -> Result<(), Error> {
    let Some(directory) = enclosing_database(destination) else { return Ok(()) };
    let detail = format!(
        "the destination is inside the data directory {directory:?}, and would be lost with it; \
         use a destination outside that directory"
    );
    Err(Error::new(ErrorCode::OffsetMismatch, detail))
}

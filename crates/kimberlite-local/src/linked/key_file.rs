//! The encryption keys of an embedded database, on which all of its clients must agree.

use std::path::{Path, PathBuf};

use kimberlite_engine::{Engine, KeyRing, KeySource};
use kimberlite_wire::{Error, ErrorCode};

/// A key file as one client has read it.
pub(super) struct KeyFile {
    /// `None` for the output of a command.
    pub path: Option<PathBuf>,
    pub keys: KeyRing,
}

impl KeyFile {
    pub(super) fn load(source: &KeySource, directory: &Path) -> Result<KeyFile, Error> {
        source.check_outside(directory)?;
        // Links are not resolved, because secret stores update a file by changing a link.
        let path = match source {
            KeySource::File(path) => {
                Some(std::path::absolute(path).unwrap_or_else(|_| path.clone()))
            }
            KeySource::Command(_) => None,
        };
        Ok(KeyFile { path, keys: KeyRing::load(source)? })
    }
}

/// Admits another client to an open database. If the file that the database was `opened_with` has
/// changed, its keys are reloaded, so that a rotation does not lock out new clients.
pub(super) fn check_agreement(
    engine: &Engine,
    opened_with: Option<&Path>,
    given: Option<KeyFile>,
) -> Result<(), Error> {
    let problem = match (engine.encrypted_disk(), given) {
        (None, None) => return Ok(()),
        (Some(disk), Some(given)) if disk.keys() == given.keys => return Ok(()),
        (Some(disk), Some(given))
            if opened_with.is_some() && opened_with == given.path.as_deref() =>
        {
            return disk.set_keys(given.keys).map(|()| disk.start_conversion());
        }
        (Some(_), Some(_)) => "with other keys; give every client the same key_file",
        (Some(_), None) => "with encryption; add the same ?key_file=FILE to this address",
        (None, Some(_)) => "without encryption; close its clients before you add key_file",
    };
    let detail = format!("this process already has the database open {problem}");
    Err(Error::new(ErrorCode::KeyUnavailable, detail))
}

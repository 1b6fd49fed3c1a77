//! The place beside its final name where a database is restored.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kimberlite_crypto::KeyRing;
use kimberlite_log::{Disk, DiskLock, FsDisk, os};
use kimberlite_wire::{Error, ErrorCode};

use crate::directory::DataDirectory;
use crate::layout::LogId;

/// `NAME.restoring`, with a lock and the folder `database` or `tenant-NUMBER`. A log does not show
/// which tenants it lacks, so only that name keeps one kind of restore from resuming another.
pub(super) struct Staging {
    /// Whether to keep the directory for the next restore when this is dropped.
    pub is_resumable: bool,
    pub database: DataDirectory,
    /// The id of the log that an earlier restore has left here, if that was readable.
    pub found_log_id: Option<LogId>,
    target: PathBuf,
    folder: PathBuf,
    lock: Option<Box<dyn DiskLock>>,
}

impl Staging {
    pub(super) fn create(
        target: &Path,
        keys: Option<KeyRing>,
        tenant_id: Option<u64>,
    ) -> Result<Staging, Error> {
        // A symbolic link is followed, not replaced.
        let resolved = target.canonicalize().or_else(|_| std::path::absolute(target));
        let target = resolved.map_err(|e| failed(target, &e))?;
        check_free(&target)?;
        let Some(mut name) = target.file_name().map(ToOwned::to_owned) else {
            return Err(Error::invalid(format!("{} is not a new directory", target.display())));
        };
        name.push(".restoring");
        let folder = target.with_file_name(name);
        let names = FsDisk::new(&folder).list().unwrap_or_default();
        let is_log = |name: &str| {
            let tenant = name.strip_prefix("tenant-");
            name == "database" || tenant.is_some_and(|id| id.parse::<u64>().is_ok())
        };
        if names.iter().any(|name| name != "lock" && !is_log(name)) {
            let detail = format!("a restore needs the name {}; move it away", folder.display());
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
        let lock = FsDisk::new(&folder).lock().map_err(|e| match e.kind() {
            io::ErrorKind::WouldBlock => {
                failed(&target, &io::Error::other(format!("another restore is running {e}")))
            }
            _ => failed(&target, &e),
        })?;
        let own = log_name(tenant_id);
        for other in names.iter().filter(|name| is_log(name) && **name != own) {
            fs::remove_dir_all(folder.join(other)).map_err(|e| failed(&target, &e))?;
        }
        let database = DataDirectory { path: folder.join(own), keys };
        Ok(Staging {
            is_resumable: false,
            database,
            found_log_id: None,
            target,
            folder,
            lock: Some(lock),
        })
    }

    /// Removes what an earlier restore has written.
    pub(super) fn clear(&mut self) -> Result<(), Error> {
        self.is_resumable = false;
        match fs::remove_dir_all(&self.database.path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(failed(&self.target, &e)),
            _ => Ok(()),
        }
    }

    /// Gives the database its name, durably. Fails if that has got files meanwhile.
    pub(super) fn publish(self) -> Result<(), Error> {
        let parent = FsDisk::new(self.target.parent().unwrap_or(&self.target));
        // Not every system renames onto an empty folder.
        let _ = fs::remove_dir(&self.target);
        let renamed =
            os::rename(&self.database.path, &self.target).and_then(|()| parent.sync_names());
        renamed.map_err(|e| failed(&self.target, &e))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.is_resumable && fs::remove_dir_all(&self.folder).is_err() {
            // Some file systems of Windows keep the lock's name until the file is closed.
            drop(self.lock.take());
            let _ = fs::remove_dir(&self.folder);
        }
    }
}

/// The name of the log's directory within `NAME.restoring`.
pub(super) fn log_name(tenant_id: Option<u64>) -> String {
    tenant_id.map_or("database".to_string(), |id| format!("tenant-{id}"))
}

/// Fails now where renaming would fail after all the work.
fn check_free(target: &Path) -> Result<(), Error> {
    let why = match FsDisk::new(target).list() {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(failed(target, &e)),
        Ok(_) if is_mount_point(target) => "is a mount point; use a new directory inside it",
        Ok(names) if names.is_empty() => return Ok(()),
        Ok(_) => "is not empty and will not be overwritten; use a new directory",
    };
    Err(Error::new(ErrorCode::OffsetMismatch, format!("{} {why}", target.display())))
}

#[cfg(unix)]
fn is_mount_point(folder: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
    folder.parent().is_none_or(|parent| device(parent) != device(folder))
}

/// The path is resolved already, so a link that is left is a volume mounted in a folder.
#[cfg(windows)]
fn is_mount_point(folder: &Path) -> bool {
    folder.parent().is_none() || folder.is_symlink()
}

fn failed(target: &Path, error: &io::Error) -> Error {
    Error::new(ErrorCode::Storage, format!("cannot restore into {}: {error}", target.display()))
}

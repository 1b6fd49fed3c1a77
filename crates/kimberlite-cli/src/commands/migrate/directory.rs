//! The data directory during a migration.
//!
//! The database is built in a subdirectory, where no release looks for one, and whose name makes
//! every release refuse the data directory. Sealing moves the files up instead of renaming a
//! directory, because the data directory is often a mount point.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kimberlite_engine::{
    MigrationOptions, MigrationWriter, Storage, check_folder, has_database_files,
};
use kimberlite_log::{
    Disk, DiskLock, FsDisk, SEALING_MIGRATION, UNSEALED_MIGRATION, os, segment_file,
};
use kimberlite_server::ServerConfig;

use crate::failure::{CliResult, Failure, exit};

/// The log ignores files that start with a dot.
const PROGRESS_FILE: &str = ".progress";

/// A locked data directory that has a migration, or may get one.
pub(super) struct MigrationDirectory {
    path: PathBuf,
    options: MigrationOptions,
    /// `None` for a dry run before the first import, which stays in memory.
    lock: Option<Box<dyn DiskLock>>,
}

impl MigrationDirectory {
    /// Fails unless a migration has started.
    pub(super) fn existing(config: &Path) -> CliResult<MigrationDirectory> {
        let directory = MigrationDirectory::of(config)?;
        if !directory.has_migration() {
            directory.check_usable()?;
            let message = format!("there is no migration in {:?}", directory.path);
            return Err(Failure::new(exit::NOT_FOUND, message)
                .hint("`kimberlite migrate import` starts one"));
        }
        directory.locked()
    }

    /// Creates the directory if necessary, except for a dry run.
    pub(super) fn for_import(config: &Path, is_dry_run: bool) -> CliResult<MigrationDirectory> {
        let directory = MigrationDirectory::of(config)?;
        directory.check_usable()?;
        if is_dry_run && !directory.has_migration() {
            return Ok(directory);
        }
        directory.locked()
    }

    fn of(config: &Path) -> CliResult<MigrationDirectory> {
        let config = ServerConfig::from_file(config)?;
        let options = config.migration_options()?;
        Ok(MigrationDirectory { path: config.data_dir, options, lock: None })
    }

    fn locked(mut self) -> CliResult<MigrationDirectory> {
        let lock = FsDisk::new(&self.path).lock().map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => {
                Failure::new(exit::CONFLICT, format!("{:?} is in use {error}", self.path))
            }
            _ => Failure::file(&self.path, &error),
        })?;
        self.lock = Some(lock);
        // Another command may have sealed or created a database before the lock was taken.
        self.check_usable()?;
        Ok(self)
    }

    fn has_migration(&self) -> bool {
        self.unsealed().exists() || self.is_sealing()
    }

    /// Whether the database is sealed, but an interruption has kept its files from their place.
    pub(super) fn is_sealing(&self) -> bool {
        self.path.join(SEALING_MIGRATION).exists()
    }

    fn unsealed(&self) -> PathBuf {
        self.path.join(UNSEALED_MIGRATION)
    }

    pub(super) fn progress_path(&self) -> PathBuf {
        self.unsealed().join(PROGRESS_FILE)
    }

    /// Refuses a directory with a live database or with other files.
    fn check_usable(&self) -> CliResult<()> {
        if self.is_sealing() {
            return Ok(());
        }
        let is_live = match self.has_migration() {
            // Sealing would overwrite a database that somebody has copied here.
            true => self.path.join(segment_file(1)).exists(),
            false => has_database_files(&self.path),
        };
        if is_live {
            let message =
                format!("{:?} has a live database, which accepts no commit times", self.path);
            return Err(Failure::new(exit::CONFLICT, message).hint(
                "a migration needs a new or empty data_dir, without `kimberlite-server init`; \
                 `kimberlite import` appends to a live database",
            ));
        }
        if !self.has_migration() {
            check_folder(&self.path, true)?;
        }
        Ok(())
    }

    pub(super) fn open(&self, tenant_id: Option<u64>) -> CliResult<MigrationWriter> {
        if self.is_sealing() {
            let message = "the migration is sealed, but its files are not in place yet";
            return Err(
                Failure::new(exit::CONFLICT, message).hint("run `kimberlite migrate seal` again")
            );
        }
        let mut options = self.options.clone();
        match self.lock {
            Some(_) => options.engine.storage = Storage::Folder(self.unsealed()),
            None => options.keys = None,
        }
        Ok(MigrationWriter::open(options, tenant_id)?)
    }

    /// Moves the files of the sealed and closed database into place. It can be repeated.
    pub(super) fn publish(self) -> CliResult<()> {
        let sealing = self.path.join(SEALING_MIGRATION);
        let publish = || {
            if !self.is_sealing() {
                os::rename(&self.unsealed(), &sealing)?;
                os::sync_folder(&self.path)?;
            }
            for name in FsDisk::new(&sealing).list()? {
                // The digests in the progress could confirm a guess of an erased event.
                if name == "lock" || name.starts_with(PROGRESS_FILE) {
                    fs::remove_file(sealing.join(name))?;
                } else {
                    os::rename(&sealing.join(&name), &self.path.join(&name))?;
                }
            }
            os::sync_folder(&self.path)?;
            fs::remove_dir(&sealing)?;
            os::sync_folder(&self.path)
        };
        publish().map_err(|error| {
            Failure::file(&sealing, &error).hint("run `kimberlite migrate seal` again")
        })
    }
}

//! Decides whether a server may create a database, so that a missing disk never becomes an empty
//! one.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kimberlite_cluster::Founding;
use kimberlite_engine::{Engine, EngineOptions, check_folder, has_database_files, member};
use kimberlite_log::{FolderKind, FsDisk};
use kimberlite_wire::{Error, ErrorCode};

use super::ServerConfig;

/// The marker's text. A file with other content is never overwritten, in case of a mistyped path.
const MARKER_TEXT: &[u8] = b"A Kimberlite server has had a database. See --database-marker.\n";
/// The file with which `init` requests a new cluster. It is in the data directory, so that it
/// disappears with the disk.
const REQUEST_FILE: &str = ".init";
/// How long the files that appear in a waiting member's directory must stay unchanged before it
/// takes them for a complete database.
const COPY_PAUSE: Duration = Duration::from_secs(3);

impl ServerConfig {
    /// Whether a database may be created if the data directory has none.
    pub(crate) fn founding(&self) -> Result<Founding, Error> {
        let directory = self.data_dir.display();
        let mount = "If its disk is not mounted, mount it and start again";
        Ok(if let Some(staging) = self.unfinished_restore() {
            Founding::Busy(format!(
                "a restore into {directory} is running or was interrupted; let it finish or repeat \
                 it, or delete {}",
                staging.display()
            ))
        } else if self.is_marked()? {
            let file = self.database_marker.display();
            Founding::Forbidden(format!(
                "the database in {directory} is gone. {mount}; to begin with an empty database, \
                 delete {file}"
            ))
        } else if self.cluster.is_on() && self.data_dir.join(REQUEST_FILE).exists() {
            Founding::Requested
        } else if self.require_init && self.has_own_directory() {
            Founding::NeedsRequest(format!(
                "there is no database in {directory}. {mount}; if this is the first start, run \
                 `kimberlite-server init` with the server's options"
            ))
        } else {
            Founding::Allowed
        })
    }

    /// [`ServerConfig::founding`] for a member that waits for its cluster. If its directory had no
    /// database at the start, somebody may be in the middle of copying one there.
    pub(crate) fn founding_while_waiting(&self, had_database: bool) -> Founding {
        if !had_database && has_database_files(&self.data_dir) && is_changing(&self.data_dir) {
            let directory = self.data_dir.display();
            return Founding::Busy(format!("a database is being copied into {directory}"));
        }
        self.founding().unwrap_or_else(|error| Founding::Forbidden(error.detail))
    }

    /// STORAGE if a single server has no database and may not create one.
    pub(crate) fn check_database(&self) -> Result<(), Error> {
        match self.founding()? {
            Founding::Busy(why) | Founding::Forbidden(why) | Founding::NeedsRequest(why)
                if !self.cluster.is_on() && !has_database_files(&self.data_dir) =>
            {
                // Among remains or other files, `init` would be the wrong advice.
                check_folder(&self.data_dir, true)?;
                Err(Error::new(ErrorCode::Storage, why))
            }
            _ => Ok(()),
        }
    }

    /// The directory in which `kimberlite restore` prepares the data directory, if it exists.
    fn unfinished_restore(&self) -> Option<PathBuf> {
        if !self.has_own_directory() || has_database_files(&self.data_dir) {
            return None;
        }
        let directory = &self.data_dir;
        let target = directory.canonicalize().or_else(|_| std::path::absolute(directory)).ok()?;
        let mut name = target.file_name()?.to_owned();
        name.push(".restoring");
        Some(target.with_file_name(name)).filter(|staging| staging.exists())
    }

    /// Writes the marker and consumes the request of `init`, now that there is a database.
    pub(crate) fn note_database(&self) -> Result<(), Error> {
        let request = self.data_dir.join(REQUEST_FILE);
        if self.has_own_directory()
            && let Err(error) = std::fs::remove_file(&request)
            && request.exists()
        {
            return Err(failed(&request, &error));
        }
        if let Some(marker) = self.marker()
            && !self.is_marked()?
            && let Err(error) = std::fs::write(marker, MARKER_TEXT)
        {
            tracing::warn!(%error, "cannot write database_marker, so a missing disk may be missed");
        }
        Ok(())
    }

    /// Creates the database of a single server. For a member, it only leaves a request, because
    /// the members must first establish that none of them belongs to a cluster.
    pub(crate) fn init(&self, options: EngineOptions) -> Result<(), Error> {
        if !self.has_own_directory() {
            return Err(Error::invalid("init needs a writable data_dir, not memory or read_only"));
        }
        #[cfg(unix)]
        [&*self.data_dir].into_iter().chain(self.marker()).try_for_each(check_owner)?;
        let options = EngineOptions { create: true, ..options };
        let is_empty = || member::folder_kind(&options).map(|kind| kind == FolderKind::Empty);
        if matches!(member::folder_kind(&options)?, FolderKind::Database | FolderKind::Member) {
            let detail = format!("{} already has a database", self.data_dir.display());
            return Err(Error::new(ErrorCode::Storage, detail));
        }
        check_folder(&self.data_dir, true)?;
        if let Founding::Busy(why) | Founding::Forbidden(why) = self.founding()? {
            return Err(Error::new(ErrorCode::Storage, why));
        }
        if !self.cluster.is_on() {
            let engine = Engine::open(options)?;
            engine.close();
            return engine.close_error().map_or_else(|| self.note_database(), Err);
        }
        let request = self.data_dir.join(REQUEST_FILE);
        let created = FsDisk::new(&self.data_dir).make_folder();
        created.and_then(|()| std::fs::write(&request, "")).map_err(|e| failed(&request, &e))?;
        // A running server that has joined in the meantime may have missed the request.
        if is_empty()? { Ok(()) } else { self.note_database() }
    }

    fn has_own_directory(&self) -> bool {
        !self.memory && !self.read_only
    }

    fn marker(&self) -> Option<&Path> {
        let is_set = !self.database_marker.as_os_str().is_empty();
        (is_set && self.has_own_directory()).then_some(&self.database_marker)
    }

    fn is_marked(&self) -> Result<bool, Error> {
        let Some(marker) = self.marker() else { return Ok(false) };
        let resolved = |path: &Path| std::path::absolute(path).map_err(|e| failed(path, &e));
        if resolved(marker)?.starts_with(resolved(&self.data_dir)?) {
            return Err(Error::invalid("the database marker must be outside the data directory"));
        }
        // A crash may have left the marker empty.
        match std::fs::read(marker) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            content => match &content.map_err(|e| failed(marker, &e))?[..] {
                [] => Ok(false),
                MARKER_TEXT => Ok(true),
                _ => Err(Error::invalid(format!("{} is not a database marker", marker.display()))),
            },
        }
    }
}

/// Whether the directory or one of its files was written within [`COPY_PAUSE`].
fn is_changing(directory: &Path) -> bool {
    let files = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let age = |path: PathBuf| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    files.chain([directory.to_path_buf()]).filter_map(age).any(|age| age < COPY_PAUSE)
}

/// Keeps root from creating files that the server's user could not open.
#[cfg(unix)]
pub(super) fn check_owner(path: &Path) -> Result<(), Error> {
    use std::os::unix::fs::MetadataExt;
    let path = std::path::absolute(path).map_err(|e| failed(path, &e))?;
    match path.ancestors().find_map(|at| Some((at.display(), at.metadata().ok()?.uid()))) {
        Some((at, owner)) if owner != 0 && rustix::process::geteuid().is_root() => {
            Err(Error::invalid(format!(
                "{at} belongs to user {owner}, who could not open root's files; run the command \
                 as that user, for example with `runuser -u kimberlite --`"
            )))
        }
        _ => Ok(()),
    }
}

fn failed(path: &Path, error: &io::Error) -> Error {
    Error::new(ErrorCode::Storage, format!("cannot use {}: {error}", path.display()))
}

//! The databases that this copy of the library has open: one engine for each folder or shared name,
//! however many clients use it.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use kimberlite_engine::{Engine, EngineOptions, KeySource, has_database_files, make_folder};
use kimberlite_wire::constant::MAX_TIMEOUT_MS;
use kimberlite_wire::{Error, ErrorCode};

use super::key_file::{KeyFile, check_agreement};
use crate::options::EmbeddedAddress;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum DatabaseKey {
    /// By its canonical path.
    Folder(PathBuf),
    Memory(String),
}

/// A directory's device and inode.
type DirectoryId = (u64, u64);

impl DatabaseKey {
    /// The directory that the path leads to now. Windows cannot replace one that has open files.
    fn directory(&self) -> Option<DirectoryId> {
        match self {
            #[cfg(unix)]
            DatabaseKey::Folder(path) => {
                use std::os::unix::fs::MetadataExt;
                path.metadata().ok().map(|found| (found.dev(), found.ino()))
            }
            _ => None,
        }
    }
}

enum DatabaseStatus {
    Open {
        engine: Engine,
        key_file: Option<PathBuf>,
        directory: Option<DirectoryId>,
        clients: usize,
    },
    /// A thread is opening or closing it.
    Busy,
}

static DATABASES: LazyLock<Mutex<HashMap<DatabaseKey, DatabaseStatus>>> =
    LazyLock::new(Mutex::default);
/// A database was opened or closed.
static CHANGED: Condvar = Condvar::new();

fn lock_databases() -> MutexGuard<'static, HashMap<DatabaseKey, DatabaseStatus>> {
    DATABASES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One client's share of an open database. Dropping the last one closes the database, which blocks.
pub(super) struct Lease {
    engine: Engine,
    /// `None` for a database that no other client shares.
    key: Option<DatabaseKey>,
}

impl Lease {
    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Opens the database, or shares it if it is open. Blocks; while another thread opens or closes
    /// the same database, it waits until `deadline`.
    pub(super) fn acquire(
        address: EmbeddedAddress,
        key_source: Option<&KeySource>,
        must_exist: bool,
        deadline: Instant,
    ) -> Result<Lease, Error> {
        let key_file = match &address {
            EmbeddedAddress::Folder(folder) | EmbeddedAddress::ReadOnlyFolder(folder) => {
                key_source.map(|source| KeyFile::load(source, folder)).transpose()?
            }
            EmbeddedAddress::PrivateMemory | EmbeddedAddress::SharedMemory(_) => None,
        };
        let keys = key_file.as_ref().map(|file| &file.keys);
        let (key, options) = match address {
            EmbeddedAddress::PrivateMemory => {
                return Ok(Lease { engine: open_engine(EngineOptions::default())?, key: None });
            }
            // It is not shared, so that each client sees the folder as it was when it connected.
            EmbeddedAddress::ReadOnlyFolder(folder) => {
                let folder = std::path::absolute(&folder).unwrap_or(folder);
                let options = EngineOptions { read_only: true, ..EngineOptions::folder(folder) };
                return Ok(Lease { engine: open_engine(options.with_keys(keys)?)?, key: None });
            }
            EmbeddedAddress::SharedMemory(name) => {
                (DatabaseKey::Memory(name), EngineOptions::default())
            }
            EmbeddedAddress::Folder(folder) => {
                if must_exist && !has_database_files(&folder) {
                    let absolute = std::path::absolute(&folder).unwrap_or(folder);
                    return Err(missing(&format!("in {absolute:?}")));
                }
                let folder = canonical(&folder)?;
                (DatabaseKey::Folder(folder.clone()), EngineOptions::folder(folder))
            }
        };
        if let Some((lease, opened_with)) = share(&key, deadline)? {
            check_agreement(&lease.engine, opened_with.as_deref(), key_file)?;
            return Ok(lease);
        }
        let mut busy = BusyDatabase { key: &key, opened: None };
        if let (DatabaseKey::Memory(name), true) = (&key, must_exist) {
            return Err(missing(&format!("named {name:?} in this process's memory")));
        }
        let engine = open_engine(options.with_keys(keys)?)?;
        busy.opened = Some((engine.clone(), key_file.and_then(|file| file.path)));
        drop(busy);
        Ok(Lease { engine, key: Some(key) })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(key) = self.key.take() else {
            return self.engine.close();
        };
        {
            let mut databases = lock_databases();
            match databases.get_mut(&key) {
                Some(DatabaseStatus::Open { clients, .. }) if *clients > 1 => {
                    *clients -= 1;
                    return;
                }
                // This drops the table's engine under the lock, but `self.engine` keeps it alive.
                _ => databases.insert(key.clone(), DatabaseStatus::Busy),
            }
        };
        let busy = BusyDatabase { key: &key, opened: None };
        if let Err(error) = self.engine.finish_maintenance() {
            tracing::warn!(%error, "due events could not be expired before closing");
        }
        self.engine.close();
        drop(busy);
    }
}

fn missing(place: &str) -> Error {
    let detail = format!(
        "there is no database {place}; check the address, or set the option if_missing to create"
    );
    Error::new(ErrorCode::Storage, detail)
}

/// An embedded database has no operator to cap queries, so each call's own timeout applies.
fn open_engine(options: EngineOptions) -> Result<Engine, Error> {
    Engine::open(EngineOptions { query_timeout_ms: MAX_TIMEOUT_MS, ..options })
}

/// Shares an open database, and returns its key file. `None` if it is not open: it is marked as
/// busy then, and the caller must open it.
fn share(key: &DatabaseKey, deadline: Instant) -> Result<Option<(Lease, Option<PathBuf>)>, Error> {
    let found = key.directory();
    let mut databases = lock_databases();
    loop {
        match databases.get_mut(key) {
            None => {
                databases.insert(key.clone(), DatabaseStatus::Busy);
                return Ok(None);
            }
            Some(DatabaseStatus::Open { directory, .. }) if *directory != found => {
                let detail = "the directory was replaced, but other clients in this process still \
                              have the previous database open; close them first";
                return Err(Error::new(ErrorCode::Storage, detail));
            }
            Some(DatabaseStatus::Open { engine, key_file, clients, .. }) => {
                *clients += 1;
                let lease = Lease { engine: engine.clone(), key: Some(key.clone()) };
                return Ok(Some((lease, key_file.clone())));
            }
            Some(DatabaseStatus::Busy) => {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    let detail = "the database is being opened or closed by another client";
                    return Err(Error::new(ErrorCode::Timeout, detail));
                }
                let waited = CHANGED.wait_timeout(databases, left);
                databases = waited.unwrap_or_else(PoisonError::into_inner).0;
            }
        }
    }
}

/// A database that this thread has marked as busy. Dropping this ends that, so that no failure
/// leaves it busy: the database is open afterwards if `opened` is set, else closed.
struct BusyDatabase<'a> {
    key: &'a DatabaseKey,
    opened: Option<(Engine, Option<PathBuf>)>,
}

impl Drop for BusyDatabase<'_> {
    fn drop(&mut self) {
        let directory = self.key.directory();
        let mut databases = lock_databases();
        let before = match self.opened.take() {
            Some((engine, key_file)) => {
                let open = DatabaseStatus::Open { engine, key_file, directory, clients: 1 };
                databases.insert(self.key.clone(), open)
            }
            None => databases.remove(self.key),
        };
        drop(databases);
        drop(before);
        CHANGED.notify_all();
    }
}

/// The folder's canonical path, so that all spellings of it share one engine. Creates the folder if
/// it is missing.
fn canonical(folder: &Path) -> Result<PathBuf, Error> {
    make_folder(folder)?;
    folder.canonicalize().map_err(|e| {
        let detail = format!("the directory {} cannot be used: {e}", folder.display());
        Error::new(ErrorCode::Storage, detail)
    })
}

//! How an engine is opened.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kimberlite_crypto::KeyRing;
use kimberlite_log::{Disk, EncryptedDisk, FsDisk, MemoryDisk};
use kimberlite_wire::Error;

use crate::clock::{Clock, SystemClock};

pub(crate) const DEFAULT_AUDIT_WINDOW_MS: u64 = 60_000;

/// Where the log is stored.
#[derive(Clone, Debug)]
pub enum Storage {
    /// In a folder, which is created if it does not exist and locked while the engine is open.
    Folder(PathBuf),
    /// In this process's memory, until the engine closes.
    Memory,
    /// On an encrypted disk, or one that the caller implements so that tests can make it fail.
    Disk(Arc<dyn Disk>),
}

impl Storage {
    /// In memory, every call returns a new disk.
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        match self {
            Storage::Folder(path) => Arc::new(FsDisk::new(path)),
            Storage::Memory => Arc::new(MemoryDisk::new()),
            Storage::Disk(disk) => disk.clone(),
        }
    }
}

/// How far opening a database has come, for another thread to report.
#[derive(Debug, Default)]
pub struct RecoveryProgress {
    /// The number of segments that must be replayed; 0 until the checkpoint is loaded.
    pub segments: AtomicU64,
    /// How many of them are done.
    pub replayed_segments: AtomicU64,
}

/// How an engine is opened.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Where the log is stored; in memory by default.
    pub storage: Storage,
    /// Whether a database may be created in a folder without one. If not, opening such a folder
    /// fails with STORAGE, because its disk may not be mounted.
    pub create: bool,
    /// Whether to take no lock and write nothing, for read-only media, copies, and folders that
    /// another process has open. The database stays as it was when it was opened. Writes fail with
    /// PERMISSION_DENIED, audit records go to the process's log, and queries sort in memory.
    pub read_only: bool,
    /// Whether admins with `allow_removal` may delete tenants. If not, nobody may.
    pub allow_delete_tenant: bool,
    /// The size of a segment of the log, in bytes.
    pub segment_bytes: u64,
    /// How long one query may take, in milliseconds. A caller's deadline can only shorten that.
    pub query_timeout_ms: u64,
    /// How much memory one query may hold, in bytes. If the log is in a folder, what a query sorts
    /// or keeps beyond a few MiB goes to temporary files; otherwise that counts as well.
    pub query_memory_bytes: u64,
    /// How much memory all queries together may hold, in bytes, besides 1 MiB for each and 48 MiB
    /// for trials. A query that needs more fails with OVERLOADED, unless it finishes in a trial.
    pub query_total_memory_bytes: u64,
    /// The same for the queries of one tenant.
    pub query_tenant_memory_bytes: u64,
    /// How large the temporary files of one query may be together, in bytes; those of all queries
    /// may be twice as large. They are in the database's folder, have no name, and go with the
    /// query. Without them (0) everything that a query sorts counts as its memory.
    pub query_temporary_bytes: u64,
    /// How many rows one query may return.
    pub query_rows: u64,
    /// How many queries may run at a time, each on a thread that is started on demand. A query does
    /// not count while it waits for its reader, or if it cannot be interrupted at the end of its
    /// time; there may be 96 of those, and a tenant gets at most half of what the others leave. If
    /// three or more queries may run, one tenant gets all but one of the threads.
    ///
    /// A query that is stuck behind long ones gets trials on five further threads, and finishes
    /// there if it needs at most 250 ms of CPU time, 24 MiB of memory and 1 MiB for its rows.
    pub query_threads: usize,
    /// How many queries that have run for a second may continue besides those, on threads of their
    /// own, while others wait. One tenant gets at most half of them.
    pub query_slow_threads: usize,
    /// For how long, in milliseconds, one audit record covers what a principal repeats: reads of
    /// one stream, or runs of one statement.
    pub audit_window_ms: u64,
    /// How much memory the recently used parts of the index may take, in bytes. The locations of
    /// the blocks in the newest segments are in memory besides that. The layouts of large blocks
    /// are cached in as much again, and so are the newest event ids and subjects of streams with
    /// conditional appends.
    pub index_cache_bytes: u64,
    /// How many streams a tenant may have besides its audit stream. Each takes about 1 KB of memory
    /// for as long as the tenant exists.
    pub streams_per_tenant: u64,
    /// The source of the time.
    pub clock: Arc<dyn Clock>,
    /// Receives the progress of opening the database.
    pub recovery: Arc<RecoveryProgress>,
}

impl Default for EngineOptions {
    fn default() -> EngineOptions {
        EngineOptions {
            storage: Storage::Memory,
            create: true,
            read_only: false,
            allow_delete_tenant: true,
            segment_bytes: 64 << 20,
            query_timeout_ms: 30_000,
            query_memory_bytes: 256 << 20,
            query_total_memory_bytes: 512 << 20,
            query_tenant_memory_bytes: 384 << 20,
            query_temporary_bytes: 8 << 30,
            query_rows: 10_000_000,
            query_threads: 2,
            query_slow_threads: 0,
            audit_window_ms: DEFAULT_AUDIT_WINDOW_MS,
            index_cache_bytes: 32 << 20,
            streams_per_tenant: 200_000,
            clock: Arc::new(SystemClock),
            recovery: Arc::default(),
        }
    }
}

impl EngineOptions {
    /// The defaults, with the log in a folder.
    pub fn folder(path: impl Into<PathBuf>) -> EngineOptions {
        EngineOptions { storage: Storage::Folder(path.into()), ..EngineOptions::default() }
    }

    /// Encrypts the storage if there are keys. Reads the header of every file, and fails with
    /// KEY_UNAVAILABLE if the keys do not match. INVALID_ARGUMENT for a database in memory.
    pub fn with_keys(self, keys: Option<&KeyRing>) -> Result<EngineOptions, Error> {
        let Some(keys) = keys else { return Ok(self) };
        let inner: Arc<dyn Disk> = match &self.storage {
            Storage::Folder(path) => Arc::new(FsDisk::new(path)),
            Storage::Disk(disk) => disk.clone(),
            Storage::Memory => {
                return Err(Error::invalid("a database in memory has no files to encrypt"));
            }
        };
        let storage = Storage::Disk(Arc::new(EncryptedDisk::new(inner, keys.clone())?));
        Ok(EngineOptions { storage, ..self })
    }

    /// The storage, if it is encrypted.
    pub fn encrypted_disk(&self) -> Option<&EncryptedDisk> {
        match &self.storage {
            Storage::Disk(disk) => EncryptedDisk::of(&**disk),
            Storage::Folder(_) | Storage::Memory => None,
        }
    }
}

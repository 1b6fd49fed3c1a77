//! Where entries come from: a server, a database's folder, or a backup.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite::Client;
use kimberlite_crypto::KeyRing;
use kimberlite_log::{CommittedEntries, Disk, LogEntry, ReadOnlyLog};
use kimberlite_wire::{CopyLogRequest, Error, ErrorCode};

use crate::blocking::blocking;
use crate::catalogue::Catalogue;
use crate::directory::DataDirectory;
use crate::inventory::Inventory;
use crate::layout::{LogId, hex};
use crate::object::decode_entries;
use crate::server::{MemberAccess, ServerLog};
use crate::store::Store;

/// How much one read asks for.
const READ_BYTES: u64 = 8 << 20;
/// Looking for a folder's new entries reads its newest segments. A follower pauses this many times
/// as long, so that it takes a fifth of a core at most.
const FOLDER_PAUSE_FACTOR: u32 = 4;

/// A copy of a database's log, whose committed entries can be read in order.
#[derive(Debug)]
pub struct Source {
    log_id: LogId,
    kind: SourceKind,
    is_encrypted: bool,
}

#[derive(Debug)]
enum SourceKind {
    Server(ServerLog),
    Folder(Folder),
    Backup(Catalogue),
}

/// What one read returns.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The source's last entry.
    pub position: u64,
    /// From the wanted one on, without gaps; none if it is after `position`.
    pub entries: Vec<LogEntry>,
}

impl Source {
    /// A server or a cluster, through a client whose token is an admin's of all tenants.
    pub async fn server(client: Client) -> Result<Source, Error> {
        let server = ServerLog { client, members: None };
        let (found, _) = server.read(request(u64::MAX, 1, 0)).await?;
        let kind = SourceKind::Server(server);
        Ok(Source { log_id: found.log_id, kind, is_encrypted: found.is_encrypted })
    }

    /// Lets a cluster source read an entry directly from another member if it is damaged on the
    /// leader. Otherwise it only waits briefly for a repair or a new leader.
    #[must_use]
    pub fn with_members(mut self, access: MemberAccess) -> Source {
        if let SourceKind::Server(server) = &mut self.kind {
            server.members = Some(Box::new(access));
        }
        self
    }

    /// The folder of a database, which another process may have open. Nothing is written to it.
    pub async fn folder(path: &Path) -> Result<Source, Error> {
        Source::folder_with(path, None).await
    }

    /// The same, with the directory's keys if it is encrypted.
    pub async fn folder_with(path: &Path, keys: Option<KeyRing>) -> Result<Source, Error> {
        let is_encrypted = keys.is_some();
        let directory = DataDirectory { path: path.to_owned(), keys };
        let folder = Folder::open(blocking(move || directory.disk()).await?).await?;
        Ok(Source { log_id: folder.log.log_id, kind: SourceKind::Folder(folder), is_encrypted })
    }

    /// The backup in a store, as it is now.
    pub async fn backup(store: &Store) -> Result<Source, Error> {
        let catalogue = Inventory::for_reading(store).await?.into_longest();
        let (log_id, is_encrypted) = (catalogue.generation.log_id, catalogue.header.key.is_some());
        Ok(Source { log_id, kind: SourceKind::Backup(catalogue), is_encrypted })
    }

    /// Whether it was encrypted at any read so far.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// The position of its last entry.
    pub async fn position(&mut self) -> Result<u64, Error> {
        Ok(self.read(u64::MAX).await?.position)
    }

    /// The id of its database.
    pub fn log_id(&self) -> [u8; 16] {
        self.log_id
    }

    /// Reads some megabytes of entries from an index on.
    pub(crate) async fn read(&mut self, from_index: u64) -> Result<Batch, Error> {
        let (log_id, batch) = match &self.kind {
            SourceKind::Server(server) => {
                let (read, bytes) = server.read(request(from_index, READ_BYTES, 0)).await?;
                self.is_encrypted |= read.is_encrypted;
                let entries = blocking(move || decode_entries(&bytes, from_index)).await?;
                (read.log_id, Batch { position: read.position, entries })
            }
            SourceKind::Folder(folder) => (folder.log.log_id, folder.read(from_index).await?),
            SourceKind::Backup(backup) => {
                let entries = backup.entries_from(from_index).await?;
                self.is_encrypted |= backup.header.key.is_some();
                (backup.generation.log_id, Batch { position: backup.end(), entries })
            }
        };
        if log_id != self.log_id {
            let (before, now) = (hex(&self.log_id), hex(&log_id));
            let detail = format!("the source was the database {before}, and is now {now}");
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
        if batch.entries.is_empty() && from_index <= batch.position {
            return Err(Error::protocol(format!("the source has withheld entry {from_index}")));
        }
        Ok(batch)
    }

    /// Tells a server that everything before `from_index` is stored, and waits for that entry, for
    /// about `wait` at most. Returns the source's last entry.
    pub(crate) async fn wait_for(&mut self, from_index: u64, wait: Duration) -> Result<u64, Error> {
        match &self.kind {
            SourceKind::Server(server) => {
                let wait_ms = (wait.as_millis() as u64).max(1);
                return Ok(server.read(request(from_index, 1, wait_ms)).await?.0.position);
            }
            _ if wait.is_zero() => {}
            SourceKind::Folder(folder) => {
                tokio::time::sleep(folder.opening_took * FOLDER_PAUSE_FACTOR).await;
                self.refresh().await?;
            }
            SourceKind::Backup(_) => self.refresh().await?,
        }
        self.position().await
    }

    /// Looks at a folder or a backup again, which may have grown since it was opened.
    pub(crate) async fn refresh(&mut self) -> Result<(), Error> {
        match &mut self.kind {
            SourceKind::Server(_) => {}
            SourceKind::Folder(folder) => *folder = Folder::open(folder.disk.clone()).await?,
            SourceKind::Backup(backup) => {
                *backup = Inventory::for_reading(&backup.store).await?.into_longest()
            }
        }
        Ok(())
    }

    /// CORRUPTION if the source's last entry is its last only because damage follows.
    pub(crate) fn check_end(&self) -> Result<(), Error> {
        let SourceKind::Folder(Folder { log, .. }) = &self.kind else { return Ok(()) };
        let Some(damage) = log.reader.early_end() else { return Ok(()) };
        Err(damage.as_early_end(log.last_index))
    }
}

fn request(from_index: u64, max_bytes: u64, wait_ms: u64) -> CopyLogRequest {
    CopyLogRequest { from_index, max_bytes, wait_ms }
}

/// A database's folder, as it was when it was opened.
#[derive(Debug)]
struct Folder {
    disk: Arc<dyn Disk>,
    log: ReadOnlyLog,
    entries: Arc<CommittedEntries>,
    opening_took: Duration,
}

impl Folder {
    async fn open(disk: Arc<dyn Disk>) -> Result<Folder, Error> {
        let (opened, started) = (disk.clone(), Instant::now());
        let log = blocking(move || ReadOnlyLog::open(opened)).await?;
        let entries = Arc::new(log.reader.clone().into());
        Ok(Folder { disk, log, entries, opening_took: started.elapsed() })
    }

    async fn read(&self, from_index: u64) -> Result<Batch, Error> {
        let (position, entries) = (self.log.last_index, self.entries.clone());
        if from_index > position {
            return Ok(Batch { position, entries: Vec::new() });
        }
        let entries = blocking(move || entries.read(from_index..position + 1, READ_BYTES)).await?;
        Ok(Batch { position, entries })
    }
}

//! Where entries come from: a server, a database's folder, or a backup.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite::{CallOptions, Client, CopyLogRequest, CopyLogResponse};
use kimberlite_crypto::KeyRing;
use kimberlite_engine::{Engine, leave_backup_report};
use kimberlite_log::{CommittedEntries, Disk, LogEntry, ReadOnlyLog, Redactor};
use kimberlite_wire::{BackupState, Error, ErrorCode, ErrorReason, RemovalRecord};

use crate::blocking::blocking;
use crate::catalogue::Catalogue;
use crate::directory::{DataDirectory, inspect};
use crate::erasures::ErasureObjects;
use crate::inventory::Inventory;
use crate::layout::{LogId, hex};
use crate::payload::decode_payload;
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
    is_read_only: bool,
    on_unreported: fn(&Error),
    /// Whether `on_unreported` has been called.
    is_unreported: bool,
    on_gap: fn(&Error),
    /// The loss that the current run has found in its destination.
    pub(crate) gap: Option<Error>,
}

#[derive(Debug)]
enum SourceKind {
    /// With its latest response.
    Server(ServerLog, CopyLogResponse),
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
    fn new(log_id: LogId, kind: SourceKind, is_encrypted: bool) -> Source {
        let on_unreported = |error: &Error| tracing::warn!(%error, "the backup is not recorded");
        Source {
            log_id,
            kind,
            is_encrypted,
            is_read_only: false,
            on_unreported,
            is_unreported: false,
            on_gap: |error| tracing::warn!(%error, "refilling the backup"),
            gap: None,
        }
    }

    /// A server or a cluster, through a client whose token is an admin's of all tenants.
    pub async fn server(client: Client) -> Result<Source, Error> {
        let server = ServerLog { client, members: None };
        let (found, _) = server.read(request(u64::MAX, 1, 0)).await?;
        let CopyLogResponse { log_id, is_encrypted, .. } = found;
        Ok(Source::new(log_id, SourceKind::Server(server, found), is_encrypted))
    }

    /// Lets a cluster source read an entry directly from another member if it is damaged on the
    /// leader. Otherwise it only waits briefly for a repair or a new leader.
    #[must_use]
    pub fn with_members(mut self, access: MemberAccess) -> Source {
        if let SourceKind::Server(server, _) = &mut self.kind {
            server.members = Some(Box::new(access));
        }
        self
    }

    /// Keeps backups from leaving their report in a directory, so its erasure requests ignore them.
    #[must_use]
    pub fn read_only(self, is_read_only: bool) -> Source {
        Source { is_read_only, ..self }
    }

    /// Replaces the warning that is logged when a read-only database does not learn of a backup.
    /// Any other failure to report fails the run.
    #[must_use]
    pub fn on_unreported(self, on_unreported: fn(&Error)) -> Source {
        Source { on_unreported, ..self }
    }

    /// Replaces the warning that is logged when a run finds that its backup has lost objects. The
    /// run refills them and then fails with CORRUPTION, but may be killed before that.
    #[must_use]
    pub fn on_gap(self, on_gap: fn(&Error)) -> Source {
        Source { on_gap, ..self }
    }

    /// Announces that the backup in a store lacks something that it once had.
    pub(crate) fn note_gap(&mut self, store: &Store, loss: &str) {
        let detail = format!("the backup in {} has lost objects: {loss}", store.location());
        let error = self.gap.insert(Error::new(ErrorCode::Corruption, detail));
        (self.on_gap)(error);
    }

    /// Ends a run that has reached a position, and has thereby refilled any gap.
    pub(crate) fn check_gap(&mut self, position: u64) -> Result<(), Error> {
        let Some(gap) = self.gap.take() else { return Ok(()) };
        let detail = format!(
            "{}. This run has refilled it up to position {position}; find out what deleted them",
            gap.detail
        );
        Err(gap.with_detail(detail))
    }

    /// The position that the backup with this name has reported to the database, or 0.
    pub(crate) async fn reported_position(&mut self, name: &str) -> Result<u64, Error> {
        match &mut self.kind {
            SourceKind::Backup(_) => Ok(0),
            SourceKind::Folder(folder) => {
                let (engine, name) = (folder.engine().await?, name.to_owned());
                blocking(move || engine.backup_position(&name)).await
            }
            SourceKind::Server(server, _) => {
                let (client, call) = (server.client.as_core(), CallOptions::default());
                client.backup_position(name, &call).await
            }
        }
    }

    /// The directory of a database, which another process may have open. A backup writes only a
    /// small report file to it.
    pub async fn folder(path: &Path) -> Result<Source, Error> {
        Source::folder_with(path, None).await
    }

    /// The same, with the directory's keys if it is encrypted.
    pub async fn folder_with(path: &Path, keys: Option<KeyRing>) -> Result<Source, Error> {
        let is_encrypted = keys.is_some();
        let directory = DataDirectory { path: path.to_owned(), keys };
        let folder = Folder::open(blocking(move || directory.disk()).await?).await?;
        Ok(Source::new(folder.log.log_id, SourceKind::Folder(folder), is_encrypted))
    }

    /// The backup in a store, as it is now.
    pub async fn backup(store: &Store) -> Result<Source, Error> {
        Ok(Source::generation(Inventory::for_reading(store).await?.into_longest()))
    }

    pub(crate) fn generation(catalogue: Catalogue) -> Source {
        let (log_id, is_encrypted) = (catalogue.generation.log_id, catalogue.header.key.is_some());
        Source::new(log_id, SourceKind::Backup(catalogue), is_encrypted)
    }

    /// Its entries contain nothing that was removed up to this position.
    pub(crate) async fn clean_through(&mut self) -> Result<u64, Error> {
        let position = self.position().await?;
        Ok(match &mut self.kind {
            SourceKind::Server(_, latest) => latest.compacted_through,
            SourceKind::Folder(folder) => folder.engine().await?.last_removal().min(position),
            SourceKind::Backup(_) => 0,
        })
    }

    /// Whether it was encrypted at any read so far.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// The position of its last entry.
    pub async fn position(&mut self) -> Result<u64, Error> {
        Ok(self.read(u64::MAX).await?.position)
    }

    /// Tells the database about a backup. The description is awaited only if it is needed.
    pub(crate) async fn report(
        &mut self,
        backup: impl Future<Output = Result<BackupState, Error>>,
    ) -> Result<(), Error> {
        match &self.kind {
            SourceKind::Backup(_) => Ok(()),
            SourceKind::Folder(_) if self.is_read_only => {
                let error = Error::new(ErrorCode::PermissionDenied, "the source is read-only");
                Err(error.with_reason(ErrorReason::ReadOnly))
            }
            SourceKind::Folder(folder) => folder.report(backup.await?).await,
            SourceKind::Server(server, _) => {
                let client = server.client.as_core();
                client.report_backup(backup.await?, &CallOptions::default()).await.map(drop)
            }
        }
    }

    /// Fails a run whose report has failed, unless its operator has made the database read-only.
    pub(crate) fn tolerate_unreported(&mut self, error: Error, position: u64) -> Result<(), Error> {
        if error.reason() == ErrorReason::ReadOnly {
            if !std::mem::replace(&mut self.is_unreported, true) {
                (self.on_unreported)(&error);
            }
            return Ok(());
        }
        let advice = match self.kind {
            SourceKind::Folder(_) => ", or pass --read-only if the directory cannot be written",
            _ if error.code == ErrorCode::TenantMoved => " with --tenant for a tenant that stays",
            _ => "",
        };
        let detail = format!(
            "the backup has reached position {position}, but the database has not recorded that, \
             so its erasure requests may not wait for it: {}. Run the backup again{advice}",
            error.detail
        );
        Err(error.with_detail(detail))
    }

    /// The id of its database.
    pub fn log_id(&self) -> [u8; 16] {
        self.log_id
    }

    /// Reads some megabytes of entries from an index on.
    pub(crate) fn read(&mut self, from_index: u64) -> impl Future<Output = Result<Batch, Error>> {
        self.read_batch(from_index, READ_BYTES)
    }

    /// Reads one entry; `None` if the source ends before it.
    pub(crate) async fn entry(&mut self, index: u64) -> Result<Option<LogEntry>, Error> {
        let batch = self.read_batch(index, 1).await?;
        Ok(batch.entries.into_iter().next())
    }

    /// The first entry may exceed `max_bytes`. A backup returns the rest of an object instead.
    async fn read_batch(&mut self, from_index: u64, max_bytes: u64) -> Result<Batch, Error> {
        let (log_id, batch) = match &mut self.kind {
            SourceKind::Server(server, latest) => {
                let (read, bytes) = server.read(request(from_index, max_bytes, 0)).await?;
                self.is_encrypted |= read.is_encrypted;
                let entries = blocking(move || decode_payload(&bytes, from_index)).await?;
                *latest = read;
                (latest.log_id, Batch { position: latest.position, entries })
            }
            SourceKind::Folder(folder) => {
                let mut batch = folder.read(from_index, max_bytes).await;
                // A compaction may have replaced the files.
                if batch.is_err()
                    && let Ok(reopened) = Folder::open(folder.disk.clone()).await
                {
                    *folder = reopened;
                    batch = folder.read(from_index, max_bytes).await;
                }
                (folder.log.log_id, batch?)
            }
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

    /// The next removal records after a position; none at the end. A server is asked only if its
    /// latest response announced some.
    pub(crate) async fn removals(&mut self, after: u64) -> Result<Vec<RemovalRecord>, Error> {
        match &mut self.kind {
            SourceKind::Server(_, latest) if latest.last_removal <= after => Ok(Vec::new()),
            SourceKind::Server(server, _) => {
                server.client.as_core().copy_removals(after, &CallOptions::default()).await
            }
            SourceKind::Folder(folder) => {
                let engine = folder.engine().await?;
                let mut records = blocking(move || engine.removal_records(after)).await?;
                records.retain(|record| record.position <= folder.log.last_index);
                Ok(records)
            }
            SourceKind::Backup(backup) => {
                let objects = ErasureObjects::list(&backup.store, backup.generation).await?;
                objects.read(&backup.codec()?, after).await
            }
        }
    }

    /// Tells a server that everything before `from_index` is stored, and waits for that entry, for
    /// about `wait` at most. Returns the source's last entry.
    pub(crate) async fn wait_for(&mut self, from_index: u64, wait: Duration) -> Result<u64, Error> {
        match &mut self.kind {
            SourceKind::Server(server, latest) => {
                let wait_ms = (wait.as_millis() as u64).max(1);
                *latest = server.read(request(from_index, 1, wait_ms)).await?.0;
                return Ok(latest.position);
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
            SourceKind::Server(..) => {}
            SourceKind::Folder(folder) => *folder = Folder::open(folder.disk.clone()).await?,
            SourceKind::Backup(backup) => {
                *backup = Inventory::for_reading(&backup.store).await?.into_longest()
            }
        }
        Ok(())
    }

    /// CORRUPTION if the source ends only because damage follows, or lacks removal records.
    pub(crate) async fn check_end(&mut self) -> Result<(), Error> {
        let SourceKind::Folder(folder) = &mut self.kind else { return Ok(()) };
        if let Some(damage) = folder.log.reader.early_end() {
            return Err(damage.as_early_end(folder.log.last_index));
        }
        // A compaction may have overtaken the first look.
        let disk = folder.disk.clone();
        if folder.engine().await?.is_complete() || blocking(|| inspect(disk)).await?.is_complete() {
            return Ok(());
        }
        let detail = "the log has removed events but ends before their ledger records, so this \
                      backup cannot be restored. Let a cluster member catch up; for a single \
                      node, restore a backup that includes the removal";
        Err(Error::new(ErrorCode::Corruption, detail))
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
    redactor: Arc<Redactor>,
    /// Opened on demand, to find the removals.
    engine: Option<Engine>,
    opening_took: Duration,
}

impl Folder {
    async fn open(disk: Arc<dyn Disk>) -> Result<Folder, Error> {
        let (opened, started) = (disk.clone(), Instant::now());
        let log = blocking(move || ReadOnlyLog::open(opened)).await?;
        let entries = Arc::new(log.reader.clone().into());
        let redactor = Arc::new(log.reader.clone().into());
        Ok(Folder { disk, log, entries, redactor, engine: None, opening_took: started.elapsed() })
    }

    async fn report(&self, backup: BackupState) -> Result<(), Error> {
        let (disk, log_id) = (self.disk.clone(), self.log.log_id);
        blocking(move || leave_backup_report(&*disk, log_id, backup)).await
    }

    async fn engine(&mut self) -> Result<Engine, Error> {
        if let Some(engine) = &self.engine {
            return Ok(engine.clone());
        }
        let (disk, started) = (self.disk.clone(), Instant::now());
        let engine = blocking(move || inspect(disk)).await?;
        self.opening_took += started.elapsed();
        Ok(self.engine.insert(engine).clone())
    }

    async fn read(&mut self, from_index: u64, max_bytes: u64) -> Result<Batch, Error> {
        let (position, entries) = (self.log.last_index, self.entries.clone());
        if from_index > position {
            return Ok(Batch { position, entries: Vec::new() });
        }
        let (engine, redactor) = (self.engine().await?, self.redactor.clone());
        let watch = self.log.reader.early_end().and(self.log.reader.watch());
        blocking(move || {
            // The removals after the damage are unknown, so nothing could redact their events.
            watch.map_or(Ok(()), |mut watch| watch.poll(&mut |_| Ok(())))?;
            let mut entries = entries.read(from_index..position + 1, max_bytes)?;
            redactor.redact(&mut entries, engine.compactor())?;
            Ok(Batch { position, entries })
        })
        .await
    }
}

//! Adds to a backup what its source has beyond it, once or continuously.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use kimberlite_log::LogEntry;
use kimberlite_wire::{Error, ErrorCode};

use crate::catalogue::Catalogue;
use crate::layout::{MARKER, encode_marker, hex};
use crate::object::LARGE_BYTES;
use crate::source::Source;
use crate::store::Store;
use crate::uploader::Uploader;

/// The least pause before a follower tries again after an error, in intervals.
const RETRY_INTERVALS: u32 = 5;
/// A continuous backup checks the listing again after this many intervals, and at least hourly.
const RECHECK_INTERVALS: u32 = 3600;
const MAX_RECHECK_PERIOD: Duration = Duration::from_secs(3600);
/// Names that operating systems and file servers create in an otherwise empty directory.
const SYSTEM_NAMES: [&str; 9] = [
    "#recycle",
    "#snapshot",
    "$RECYCLE.BIN",
    "@eaDir",
    "@Recycle",
    "desktop.ini",
    "lost+found",
    "System Volume Information",
    "Thumbs.db",
];

/// How a backup is written.
#[derive(Clone, Copy, Debug)]
pub struct BackupOptions {
    /// The bytes of entries at which an object is complete: from 1 to 16 MiB, the default. Backups
    /// that write to one store at the same time must agree on it.
    pub object_bytes: u64,
    /// How long [`follow`] lets entries gather between two writes; a second by default. A server is
    /// asked to wait as long for new ones, so the client's timeout must be longer.
    pub interval: Duration,
}

impl Default for BackupOptions {
    fn default() -> BackupOptions {
        BackupOptions { object_bytes: LARGE_BYTES, interval: Duration::from_secs(1) }
    }
}

/// How far a backup has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupReport {
    /// The last entry that it had before this run.
    pub previous_position: u64,
    /// Its last entry.
    pub position: u64,
    /// That entry's time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The bytes that this run has written.
    pub written_bytes: u64,
}

/// Brings the backup in a store up to at least the position that the source has now, or begins one
/// in an empty store. `progress` gets the position that has been read and the one to reach.
///
/// OFFSET_MISMATCH if the store holds other files, another database, or another history of this
/// one; CORRUPTION if the source or the backup is damaged; STORAGE if the store fails.
pub async fn back_up(
    source: &mut Source,
    store: &Store,
    options: BackupOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BackupReport, Error> {
    let run = BackupRun::start(source, store, options, progress).await?;
    // This informs the server's metrics, and lets a read-only one say that damage follows.
    match source.wait_for(run.position() + 1, Duration::ZERO).await {
        Err(error) if error.code == ErrorCode::Corruption => return Err(error),
        Err(error) => {
            tracing::warn!(%error, "the server has not learned that the backup is complete")
        }
        Ok(_) => {}
    }
    Ok(run.report())
}

/// Does the same, and then keeps the backup up to date until the future is dropped. `observe` gets
/// each new state, and each error after which it tries again: a server or store that is away for a
/// while. Any other error ends it. Call [`back_up`] first to learn of a wrong address at once.
pub async fn follow(
    source: &mut Source,
    store: &Store,
    options: BackupOptions,
    observe: &mut dyn FnMut(Result<BackupReport, &Error>),
) -> Result<Infallible, Error> {
    loop {
        let mut stored = |report| observe(Ok(report));
        let Err(error) = follow_until_recheck(source, store, options, &mut stored).await else {
            continue;
        };
        if store.take_permanent_failure() || !(error.is_retryable() || may_pass(error.code)) {
            return Err(error);
        }
        observe(Err(&error));
        tokio::time::sleep(options.interval.saturating_mul(RETRY_INTERVALS)).await;
    }
}

fn may_pass(code: ErrorCode) -> bool {
    use ErrorCode::{Closed, ConnectionFailed, Storage, Timeout};
    matches!(code, Closed | ConnectionFailed | Storage | Timeout)
}

async fn follow_until_recheck(
    source: &mut Source,
    store: &Store,
    options: BackupOptions,
    stored: &mut dyn FnMut(BackupReport),
) -> Result<(), Error> {
    let mut run = BackupRun::start(source, store, options, &mut |_, _| {}).await?;
    let checked_at = Instant::now();
    let period = options.interval.saturating_mul(RECHECK_INTERVALS).min(MAX_RECHECK_PERIOD);
    stored(run.report());
    loop {
        tokio::time::sleep(options.interval).await;
        // The wait tells the server that the backup has everything.
        Catalogue::check_present(store).await?;
        let position = source.wait_for(run.position() + 1, options.interval).await?;
        if checked_at.elapsed() >= period {
            // A new run would take a destination that has vanished for an empty one.
            return Catalogue::check_present(store).await;
        }
        if position != run.position() {
            run.catch_up(source, &mut |_, _| {}).await?;
            stored(run.report());
        }
    }
}

struct BackupRun {
    store: Store,
    uploader: Uploader,
    /// The backup's last entry when the run began.
    resumed_at: Option<LogEntry>,
    /// The last entry that the uploader has.
    last: Option<LogEntry>,
}

impl BackupRun {
    /// Checks that the source continues the backup, catches up, and checks the listing. Reading
    /// begins after the large objects, so that the next one can have all its entries.
    async fn start(
        source: &mut Source,
        store: &Store,
        options: BackupOptions,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<BackupRun, Error> {
        if !(1..=LARGE_BYTES).contains(&options.object_bytes) || options.interval.is_zero() {
            let BackupOptions { object_bytes, interval } = options;
            return Err(Error::invalid(format!(
                "object_bytes is {object_bytes} and interval {interval:?}; the first must be from \
                 1 to {LARGE_BYTES}, the second above 0"
            )));
        }
        let catalogue = open_or_create(source, store).await?;
        catalogue.check_whole()?;
        let (mut resumed_at, mut last) = (None, None);
        if let Some(name) = catalogue.objects.last() {
            resumed_at = catalogue.read(*name).await?.entries.pop();
            let mut batch = source.read(name.last).await?;
            if batch.entries.is_empty() {
                // Another backup may have seen the source later than this one has.
                source.refresh().await?;
                batch = source.read(name.last).await?;
            }
            check_same(store, resumed_at.as_ref(), batch.entries.first(), batch.position)?;
            last = resumed_at.clone();
        }
        if catalogue.large_end < catalogue.end() {
            last = match catalogue.large_end {
                0 => None,
                index => source.read(index).await?.entries.into_iter().next(),
            };
        }
        let uploader = Uploader::new(&catalogue, last.as_ref(), options.object_bytes);
        let mut run = BackupRun { store: store.clone(), uploader, resumed_at, last };
        run.catch_up(source, progress).await?;
        let expected_bytes = |name: &_| run.uploader.expected_bytes(name);
        catalogue.check_sizes(options.object_bytes, expected_bytes).await?;
        Ok(run)
    }

    fn position(&self) -> u64 {
        self.last.as_ref().map_or(0, |entry| entry.index)
    }

    fn report(&self) -> BackupReport {
        BackupReport {
            previous_position: self.resumed_at.as_ref().map_or(0, |entry| entry.index),
            position: self.position(),
            timestamp_ns: self.last.as_ref().map_or(0, |entry| entry.draft.timestamp_ns),
            written_bytes: self.uploader.written_bytes(),
        }
    }

    /// Stores what the source has at the first read.
    async fn catch_up(
        &mut self,
        source: &mut Source,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<(), Error> {
        let resumed_at = self.report().previous_position;
        let mut goal = None;
        while goal.is_none_or(|goal| self.position() < goal) {
            let (position, entries) = self.read_next(source).await?;
            if position < resumed_at {
                check_same(&self.store, self.resumed_at.as_ref(), None, position)?;
            }
            for entry in entries {
                if entry.index == resumed_at {
                    check_same(&self.store, self.resumed_at.as_ref(), Some(&entry), position)?;
                }
                self.last = Some(entry.clone());
                self.uploader.add(entry).await?;
            }
            let goal = *goal.get_or_insert(position);
            progress(self.position().min(goal), goal);
        }
        self.uploader.flush().await?;
        source.check_end()
    }

    /// The source's position and its next entries. Each read begins with the last entry of the one
    /// before: between the two, the server may have been started from an older copy of its folder.
    async fn read_next(&self, source: &mut Source) -> Result<(u64, Vec<LogEntry>), Error> {
        let position = self.position();
        if position > 0 {
            let mut batch = source.read(position).await?;
            check_same(&self.store, self.last.as_ref(), batch.entries.first(), batch.position)?;
            if batch.entries.len() > 1 || batch.position == position {
                return Ok((batch.position, batch.entries.split_off(1)));
            }
        }
        source.read(position + 1).await.map(|batch| (batch.position, batch.entries))
    }
}

/// The backup in the store, which must be the source's, or a new one if the store is empty.
async fn open_or_create(source: &Source, store: &Store) -> Result<Catalogue, Error> {
    let (log_id, location) = (source.log_id(), store.location());
    let refused = |detail| Err(Error::new(ErrorCode::OffsetMismatch, detail));
    match Catalogue::find(store).await? {
        Some(catalogue) if catalogue.log_id == log_id => return Ok(catalogue),
        Some(other) => {
            return refused(format!(
                "{location} holds the backup of the database {}, but the source is the database \
                 {}; back up to a new place, as you must after a restore, too",
                hex(&other.log_id),
                hex(&log_id)
            ));
        }
        None => {}
    }
    let is_harmless = |name: &str| {
        name.starts_with('.')
            || name == MARKER
            || SYSTEM_NAMES.iter().any(|system| system.eq_ignore_ascii_case(name))
    };
    if let Some(name) = store.list("").await?.keys().find(|name| !is_harmless(name)) {
        return refused(format!(
            "{location} has no backup, but other files ({name:?}); name a new or empty place"
        ));
    }
    store.create(MARKER, encode_marker(&log_id).into()).await?;
    Ok(Catalogue::empty(store, log_id))
}

/// Checks that the source, which ends at `position`, has an entry as the backup has it.
fn check_same(
    store: &Store,
    stored: Option<&LogEntry>,
    found: Option<&LogEntry>,
    position: u64,
) -> Result<(), Error> {
    let Some(LogEntry { index, .. }) = stored.filter(|_| stored != found) else { return Ok(()) };
    let difference = match found {
        Some(_) => format!("entry {index} differs"),
        None => format!("it has entry {index}, but the source ends with entry {position}"),
    };
    let detail = format!(
        "{} holds another history of this database: {difference}. The source is an older copy of \
         the database's folder, or was started from one; check that it is the right one, and then \
         back it up to a new place",
        store.location()
    );
    Err(Error::new(ErrorCode::OffsetMismatch, detail))
}

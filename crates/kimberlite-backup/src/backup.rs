//! Adds to a backup what its source has beyond it, once or continuously.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use crate::blocking::blocking;
use crate::catalogue::Catalogue;
use crate::copier::{Copier, check_encryption, check_history};
use crate::directory::check_outside_database;
use crate::erasures::ErasureObjects;
use crate::generation::GenerationHeader;
use crate::identity::find_name;
use crate::inventory::{Inventory, find_log_id};
use crate::layout::{MARKER, encode_marker, hex};
use crate::object::LARGE_BYTES;
use crate::renewal;
use crate::reporter::Reporter;
use crate::source::Source;
use crate::store::Store;

/// The least pause before a follower tries again after an error, in intervals.
const RETRY_INTERVALS: u32 = 5;
/// A continuous backup checks the listing again after this many intervals, and at least hourly.
const RECHECK_INTERVALS: u32 = 3600;
const MAX_RECHECK_PERIOD: Duration = Duration::from_secs(3600);
/// During a renewal, the previous generation is updated after this many intervals.
const RENEWAL_INTERVALS: u32 = 10;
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
/// one, or is inside a data directory; CORRUPTION if the source or the backup is damaged; STORAGE
/// if the store fails; KEY_UNAVAILABLE without the backup's key; INVALID_ARGUMENT if the source is
/// encrypted and [`Store::with_encryption`] was not called. If the backup had lost objects, or the
/// database cannot record the run, the call fails after it has stored the entries.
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
            tracing::warn!(%error, "the server was not notified that the backup is complete")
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
    let store = &mut store.clone();
    store.renewal = store.renewal.filter(|period| !period.is_zero());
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
        if !run.is_newest().await? {
            break;
        }
        let position = source.wait_for(run.position() + 1, options.interval).await?;
        if checked_at.elapsed() >= period || renewal::is_due(store, &run.copier.catalogue.header) {
            break;
        }
        if position != run.position() {
            run.copier.catch_up(source, &mut |_, _| {}).await?;
            stored(run.report());
        }
        run.reporter.update(source, &run.copier, options.interval).await?;
    }
    // A new run would take a destination that has vanished for an empty one.
    Catalogue::check_present(store).await
}

struct BackupRun {
    /// Writes the newest generation.
    copier: Copier,
    reporter: Reporter,
    previous_position: u64,
    /// What was written to the previous generation during a renewal.
    previous_bytes: u64,
}

impl BackupRun {
    /// Checks that the source continues the backup, renews it if needed, catches up, and checks the
    /// listing.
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
        check_encryption(source, store)?;
        if store.service().is_none() {
            let destination = PathBuf::from(store.location());
            blocking(move || check_outside_database(&destination)).await?;
        }
        let inventory = list_and_compare(source, store).await?;
        let previous_position = inventory.longest().end();
        let (mut copier, mut previous) = open_copiers(source, inventory, options, progress).await?;
        let stored = previous.as_ref().map_or(0, Copier::position).max(previous_position);
        Reporter::start(source, &copier, stored).await?;
        if let Some(previous) = &mut previous {
            renew(source, (&mut copier, previous), options, progress).await?;
        }
        copier.catch_up(source, progress).await?;
        let Copier { catalogue, uploader, .. } = &copier;
        if copier.position() < catalogue.header.position {
            return Err(catalogue.gap(copier.position() + 1, catalogue.header.position));
        }
        catalogue.check_sizes(options.object_bytes, |name| uploader.expected_bytes(name)).await?;
        let previous_bytes = previous.map_or(0, |previous| previous.uploader.written_bytes());
        let mut reporter = Reporter::default();
        let reported = reporter.update(source, &copier, options.interval).await;
        source.check_gap(copier.position()).and(reported)?;
        Ok(BackupRun { copier, reporter, previous_position, previous_bytes })
    }

    fn position(&self) -> u64 {
        self.copier.position()
    }

    fn report(&self) -> BackupReport {
        BackupReport {
            previous_position: self.previous_position,
            position: self.position(),
            timestamp_ns: self.copier.last.as_ref().map_or(0, |entry| entry.draft.timestamp_ns),
            written_bytes: self.previous_bytes + self.copier.uploader.written_bytes(),
        }
    }

    /// Whether the generation still exists, and no other run has started the next one.
    async fn is_newest(&self) -> Result<bool, Error> {
        let Catalogue { store, generation, .. } = &self.copier.catalogue;
        let ((), own, next) = tokio::try_join!(
            Catalogue::check_present(store),
            GenerationHeader::read(store, *generation),
            GenerationHeader::read(store, generation.next()),
        )?;
        Ok(own.is_some() && next.is_none())
    }
}

/// Opens the newest generation, which may be a new one. During a renewal, also brings the previous
/// one up to date and returns it, unless it is damaged or does not use the current key.
async fn open_copiers(
    source: &mut Source,
    inventory: Inventory,
    options: BackupOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(Copier, Option<Copier>), Error> {
    let (mut newest, longest) = (inventory.newest.clone(), inventory.longest());
    let store = &longest.store;
    newest.codec()?;
    let renews = renewal::is_required(store, &newest)
        || (renewal::is_due(store, &newest.header) && !renewal::is_in_progress(&inventory));
    let mut previous = None;
    if longest.end() > 0 && (renews || inventory.longer.is_some()) {
        let readable = longest.clone().without_damaged_end().await?;
        let is_intact = readable.end() == longest.end()
            && longest.check_whole().is_ok()
            && ErasureObjects::list(store, longest.generation).await?.check_whole().is_ok();
        if is_intact && longest.header.key == store.current_key() {
            let copier = Copier::open(source, readable, options.object_bytes).await?;
            Reporter::start(source, &copier, longest.end()).await?;
            previous.insert(copier).catch_up(source, progress).await?;
        } else {
            check_history(source, &readable).await?;
        }
    }
    if renews || !newest.generation.is_format_1() {
        renewal::exclude_old_releases(store, source.log_id()).await?;
    }
    if renews {
        let position = previous.as_ref().map_or(longest.end(), Copier::position);
        let position = position.max(newest.header.position);
        newest = renewal::start_generation(store, newest.generation.next(), position).await?;
        tracing::info!(generation = newest.generation.number, "started a new generation");
    }
    Ok((Copier::open(source, newest, options.object_bytes).await?, previous))
}

/// Copies the log until the new generation reaches the previous one. That can take hours, during
/// which only the previous generation can protect new entries.
async fn renew(
    source: &mut Source,
    (new, previous): (&mut Copier, &mut Copier),
    options: BackupOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), Error> {
    let (goal, mut updated_at) = (previous.position(), Instant::now());
    while new.position() < goal {
        if updated_at.elapsed() >= options.interval.saturating_mul(RENEWAL_INTERVALS) {
            source.wait_for(previous.position() + 1, Duration::from_millis(1)).await?;
            previous.catch_up(source, &mut |_, _| {}).await?;
            updated_at = Instant::now();
        }
        if new.copy_batch(source).await? < goal {
            // The source was replaced by an older copy, which this reports.
            previous.catch_up(source, &mut |_, _| {}).await?;
        }
        progress(new.position().min(goal), goal);
    }
    Ok(())
}

/// Lists the backup, and notes a gap if it ends before the position that it has reported.
async fn list_and_compare(source: &mut Source, store: &Store) -> Result<Inventory, Error> {
    let existed = open_or_create(source, store).await?;
    // The report is read first, because a concurrent run may store and report more.
    let name = find_name(store, &source.log_id()).await?.unwrap_or_default();
    let reported = source.reported_position(&name).await?;
    let inventory = Inventory::list(store, source.log_id()).await?;
    let end = inventory.longest().end();
    // A new backup in a bucket has the name of the one that it replaces.
    if existed && end < reported {
        source.note_gap(store, &format!("it had reached position {reported}, but ended at {end}"));
    }
    Ok(inventory)
}

/// Checks that the backup in the store is the source's, or begins one if the store is empty.
/// Returns whether the backup existed.
async fn open_or_create(source: &Source, store: &Store) -> Result<bool, Error> {
    let (log_id, location) = (source.log_id(), store.location());
    let refused = |detail| Err(Error::new(ErrorCode::OffsetMismatch, detail));
    match find_log_id(store).await? {
        Some(found) if found == log_id => return Ok(true),
        Some(other) => {
            return refused(format!(
                "{location} contains a backup of database {}, but the source is database {}; back \
                 up to a new location (also required after a restore)",
                hex(&other),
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
        // A concurrent run may have begun the backup meanwhile.
        if find_log_id(store).await? == Some(log_id) {
            return Ok(false);
        }
        return refused(format!(
            "{location} is not a backup and has other files ({name:?}); use a new or empty location"
        ));
    }
    store.create(MARKER, encode_marker(&log_id).into()).await.map(|()| false)
}

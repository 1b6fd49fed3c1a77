//! Writes a new database from a backup.

mod staging;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use kimberlite_engine::{ChainCheck, Engine, EngineOptions, database_for_indexer};
use kimberlite_log::{FsDisk, LogEntry, RestoredLog};
use kimberlite_wire::{Error, ErrorCode};

use self::staging::Staging;
use crate::blocking::{blocking, joined};
use crate::catalogue::Catalogue;
use crate::layout::{ObjectName, Tier};
use crate::object::{Object, entry_bytes, fingerprint};
use crate::store::Store;

/// How many objects are fetched and checked while one is written: large ones, and smaller ones,
/// whose time is that of a round trip.
const LARGE_AHEAD: usize = 4;
const SMALL_AHEAD: usize = 16;

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    /// The newest.
    Latest,
    /// The one at this position.
    Position(u64),
    /// The newest up to this time, in nanoseconds since the Unix epoch.
    Time(u64),
}

impl RestorePoint {
    fn includes(self, entry: &LogEntry) -> bool {
        match self {
            RestorePoint::Latest => true,
            RestorePoint::Position(position) => entry.index <= position,
            RestorePoint::Time(timestamp_ns) => entry.draft.timestamp_ns <= timestamp_ns,
        }
    }
}

/// What was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreReport {
    /// The last entry.
    pub position: u64,
    /// Its time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The backup's last entry.
    pub backup_position: u64,
    /// The length of the entries.
    pub bytes: u64,
}

/// Writes a single node's database into a new or empty folder. It has the backup's offsets, times,
/// hashes, positions and audit trails, but a new id: its history parts from the original's, so
/// clients, members and backups of that one must not take it for theirs. `progress` gets the
/// position that has been written and the backup's last.
///
/// CORRUPTION if the part of the backup that is needed is damaged or missing; OFFSET_OUT_OF_RANGE
/// if there is no backup or it lacks the point; OFFSET_MISMATCH if the folder has files; STORAGE
/// if the store or the disk fails. The folder is unchanged after an error.
pub async fn restore(
    store: &Store,
    folder: &Path,
    point: RestorePoint,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RestoreReport, Error> {
    let proven_end = Catalogue::proven_end(store).await?;
    let catalogue = Catalogue::load(store).await?;
    let end = catalogue.end().max(proven_end);
    let wanted = if let RestorePoint::Position(position) = point { position } else { end };
    if !(1..=end).contains(&wanted) {
        let detail = match end {
            0 => format!("the backup in {} has no entries yet", store.location()),
            _ => format!("the position is {wanted}, but the backup has the positions 1 to {end}"),
        };
        return Err(Error::new(ErrorCode::OffsetOutOfRange, detail));
    }
    let folder = folder.to_owned();
    let mut writer = blocking(move || Restoring::begin(&folder, point)).await?;
    let mut names = catalogue.objects.iter().take_while(|name| name.first <= wanted).peekable();
    let mut ahead = VecDeque::new();
    while writer.position() < wanted && !writer.is_past_point {
        let most =
            |name: &ObjectName| if name.tier == Tier::Large { LARGE_AHEAD } else { SMALL_AHEAD };
        while let Some(name) = names.next_if(|name| ahead.len() < most(name)) {
            ahead.push_back((*name, tokio::spawn(checked(catalogue.read(*name), point))));
        }
        let Some((name, object)) = ahead.pop_front() else {
            // The wanted entry is in a gap.
            return catalogue.check_whole().and(Err(catalogue.gap(catalogue.end() + 1, end)));
        };
        catalogue.check_next(&name, writer.position() + 1)?;
        let (object, place) = (joined(object).await?, store.place(&name.path()));
        writer = blocking(move || writer.write(object, &place).map(|()| writer)).await?;
        progress(writer.position(), end);
    }
    blocking(move || writer.finish(end)).await
}

/// Does the part of checking the chains that needs no order.
async fn checked(
    object: impl Future<Output = Result<Object, Error>>,
    point: RestorePoint,
) -> Result<Object, Error> {
    let object = object.await?;
    blocking(move || {
        let mut wanted = object.entries.iter().take_while(|entry| point.includes(entry));
        wanted.try_for_each(ChainCheck::check_contents)?;
        Ok(object)
    })
    .await
}

/// A database that is being written.
struct Restoring {
    /// Declared first, so that its files are closed before the staging folder is removed.
    log: RestoredLog,
    staging: Staging,
    point: RestorePoint,
    chains: ChainCheck,
    last: Option<LogEntry>,
    is_past_point: bool,
    bytes: u64,
}

impl Restoring {
    fn begin(folder: &Path, point: RestorePoint) -> Result<Restoring, Error> {
        let staging = Staging::create(folder)?;
        let disk = Arc::new(FsDisk::new(staging.database()));
        let log = RestoredLog::create(disk, Some(database_for_indexer()))?;
        let chains = ChainCheck::default();
        Ok(Restoring { log, staging, point, chains, last: None, is_past_point: false, bytes: 0 })
    }

    fn position(&self) -> u64 {
        self.last.as_ref().map_or(0, |entry| entry.index)
    }

    /// Writes the new entries of an object that has the next one.
    fn write(&mut self, object: Object, place: &str) -> Result<(), Error> {
        let known = object.entries.partition_point(|entry| entry.index <= self.position());
        let (known, new) = object.entries.split_at(known);
        let previous = known.last().map_or(object.previous, fingerprint);
        if previous != self.last.as_ref().map(fingerprint).unwrap_or_default() {
            let detail = format!(
                "{place} belongs to another history of the database than the objects before it; \
                 --at-position {} restores what comes before it",
                self.position()
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        let count = new.iter().take_while(|entry| self.point.includes(entry)).count();
        self.is_past_point = count < new.len();
        let new = &new[..count];
        new.iter().try_for_each(|entry| self.chains.check_links(entry))?;
        self.log.append(new)?;
        self.bytes += new.iter().map(entry_bytes).sum::<u64>();
        self.last = new.last().cloned().or(self.last.take());
        Ok(())
    }

    fn finish(self, backup_position: u64) -> Result<RestoreReport, Error> {
        let Some(last) = self.last else {
            let detail = "the time is before the backup's first entry; name a later one";
            return Err(Error::new(ErrorCode::OffsetOutOfRange, detail));
        };
        self.log.finish()?;
        // Opening applies the entries that the indexer has not, or could not.
        let options = EngineOptions::folder(self.staging.database());
        let engine = Engine::open(EngineOptions { create: false, ..options })?;
        let position = engine.position();
        engine.close();
        engine.close_error().map_or(Ok(()), Err)?;
        if position < last.index {
            let detail = format!("the restored log ends at {position} instead of {}", last.index);
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        self.staging.publish()?;
        let (position, timestamp_ns) = (last.index, last.draft.timestamp_ns);
        Ok(RestoreReport { position, timestamp_ns, backup_position, bytes: self.bytes })
    }
}

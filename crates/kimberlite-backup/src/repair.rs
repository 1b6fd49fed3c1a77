//! Takes the damaged and missing segments of a folder from a source.

use std::path::Path;

use kimberlite_crypto::KeyRing;
use kimberlite_engine::{LaterChanges, ProtectedLoss, TrailGap};
use kimberlite_log::{
    DamagedSegment, LogEntry, LogRepair, ReadOnlyLog, RewrittenSegment, salvage_with_new_id,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::blocking::blocking;
use crate::directory::{DataDirectory, inspect};
use crate::layout::hex;
use crate::object::entry_bytes;
use crate::recovery_clock::RecoveryClock;
use crate::restore::known_backups;
use crate::source::Source;

/// No segment holds more, so a source that sends more is not believed.
const MAX_SEGMENT_BYTES: u64 = 1 << 32;

/// A segment that was damaged or missing, and is whole again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairedSegment {
    /// What was wrong.
    pub damage: DamagedSegment,
    /// What it holds now.
    pub result: RewrittenSegment,
}

/// Checks every segment of a closed database or member, and writes the damaged and missing ones
/// again with the source's entries. The next start rebuilds their index. A database that
/// may have lost its newest entries gets a new id.
///
/// OFFSET_MISMATCH if the source is another database, CORRUPTION if it has another history,
/// OFFSET_OUT_OF_RANGE if it is too old, STORAGE if the folder is in use. Unless every segment can
/// be repaired, nothing is changed. CORRUPTION after the repair if the source's later removals have
/// taken protected events.
pub async fn repair(folder: &Path, source: &mut Source) -> Result<Vec<RepairedSegment>, Error> {
    repair_with(folder, None, source).await
}

/// The same as [`repair`], with the directory's keys if it is encrypted.
pub async fn repair_with(
    folder: &Path,
    keys: Option<KeyRing>,
    source: &mut Source,
) -> Result<Vec<RepairedSegment>, Error> {
    let directory = DataDirectory { path: folder.to_owned(), keys };
    let locked = directory.clone();
    let mut log = blocking(move || LogRepair::open(locked.disk()?)).await?;
    let former = log.former_ids().iter().find(|former| former.log_id == source.log_id());
    let shared = former.map_or(u64::MAX, |former| former.position);
    if log.log_id() != source.log_id() && former.is_none() {
        let detail = format!(
            "{} holds the database {}, but the copy is of the database {}; use a backup or a \
             member of this one (a restored database is a new one)",
            folder.display(),
            hex(&log.log_id()),
            hex(&source.log_id())
        );
        return Err(Error::new(ErrorCode::OffsetMismatch, detail));
    }
    let mut repaired = Vec::<RepairedSegment>::new();
    loop {
        let found;
        (found, log) = blocking(move || Ok((log.next_damaged()?, log))).await?;
        let Some(damage) = found else {
            let is_member = log.is_member();
            blocking(move || log.finish()).await?;
            // A member compacts when it starts, and gets later removals from its leader.
            if !repaired.is_empty() && !is_member {
                let may_lack_entries = repaired.iter().any(|it| it.result.may_lack_entries);
                remove_again(directory, source, shared, may_lack_entries).await?;
            }
            return Ok(repaired);
        };
        check_history(source, &damage).await?;
        let mut copy = entries_of(source, &damage).await?;
        copy.retain(|entry| entry.index <= shared);
        let result;
        (result, log) = blocking(move || Ok((log.rewrite(&copy)?, log))).await?;
        repaired.push(RepairedSegment { damage, result });
    }
}

/// The copy may contain removed events, and may know of erasures that the directory has lost.
/// Its history differs after the position `shared`.
async fn remove_again(
    directory: DataDirectory,
    source: &mut Source,
    shared: u64,
    may_lack_entries: bool,
) -> Result<(), Error> {
    let has_new_id = shared < u64::MAX || may_lack_entries;
    let inspected = directory.clone();
    let inspect = move || inspect(inspected.disk()?).map(|e| (e.position(), e.last_removal()));
    let (position, last_removal) = blocking(inspect).await?;
    let (mut after, mut later) = (position.min(shared), Vec::new());
    loop {
        let records = source.removals(after).await?;
        let Some(last) = records.last().filter(|last| last.position > after) else { break };
        after = last.position;
        later.extend(records);
    }
    // Opening the database also records a new id in its ledgers.
    if last_removal == 0 && later.is_empty() && !has_new_id {
        return Ok(());
    }
    blocking(move || {
        if !later.is_empty() && !has_new_id {
            // The repeated records take positions at which the copy has other entries.
            salvage_with_new_id(directory.disk()?, Default::default())?;
        }
        let log_ns = ReadOnlyLog::open(directory.disk()?)?.last_timestamp_ns;
        let engine = directory.open_engine(RecoveryClock::new(None, (log_ns, 0), &later))?;
        // The copy supplies only the records of the later entries.
        let unread = 0..=u64::MAX;
        let changes = LaterChanges::default();
        let removed = engine.reapply_erasures(&later, &changes, &[unread]).and_then(|done| {
            if engine.is_complete() {
                // Removals that only the copy has show that the directory has lost entries.
                if may_lack_entries || !later.is_empty() {
                    engine.record_gap(TrailGap::Truncated, position, &changes)?;
                }
                if has_new_id || !later.is_empty() {
                    known_backups::record(&engine, Vec::new(), None, position, None)?;
                }
                engine.compact_now()?;
                return check_nothing_lost(&done.losses);
            }
            let detail = "the copy lacks events that expired after the directory's last entry, so \
                          the repair is incomplete; restore the backup into a new directory";
            Err(Error::new(ErrorCode::Corruption, detail))
        });
        engine.close();
        engine.close_error().map_or(removed, Err)
    })
    .await
}

/// The most losses that an error names.
const LISTED_LOSSES: usize = 20;

/// The copy still has what the directory has lost, so a restore is the remedy.
fn check_nothing_lost(losses: &[ProtectedLoss]) -> Result<(), Error> {
    if losses.is_empty() {
        return Ok(());
    }
    let listed = Vec::from_iter(losses.iter().take(LISTED_LOSSES).map(ProtectedLoss::to_string));
    let mut lost = listed.join("; ");
    if losses.len() > LISTED_LOSSES {
        lost += &format!("; and {} more", losses.len() - LISTED_LOSSES);
    }
    let detail = format!(
        "the segments are repaired and the database has a new id, but it lacks the copy's newest \
         entries. Repeating their expiries has taken events that a summary, a unique value, a hold \
         or a retention period may protect, in {lost}. Restore the backup into a new directory"
    );
    Err(Error::new(ErrorCode::Corruption, detail))
}

/// A segment that is lost with its footer has nothing left to compare, so the entry before it must
/// show that the source continues this log.
async fn check_history(source: &mut Source, damage: &DamagedSegment) -> Result<(), Error> {
    let (segment, index) = (damage.segment, damage.first_index - 1);
    let before =
        if index == 0 { None } else { source.read(index).await?.entries.into_iter().next() };
    if before.is_none_or(|entry| entry.draft.timestamp_ns == damage.previous_timestamp_ns) {
        return Ok(());
    }
    let detail = format!(
        "cannot repair segment {segment}: the copy's entry {index} is not the one before it, so the \
         copy has another history; repair from another copy"
    );
    Err(Error::new(ErrorCode::Corruption, detail))
}

/// The source's entries of a segment, and the one after them if it has that.
async fn entries_of(source: &mut Source, damage: &DamagedSegment) -> Result<Vec<LogEntry>, Error> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    loop {
        let batch = source.read(damage.first_index + entries.len() as u64).await?;
        for entry in batch.entries {
            bytes += entry_bytes(&entry);
            let is_later = entry.segment != damage.segment;
            entries.push(entry);
            if is_later {
                return Ok(entries);
            }
        }
        if bytes > MAX_SEGMENT_BYTES {
            return Err(Error::limit("the length of a segment in bytes", bytes, MAX_SEGMENT_BYTES));
        }
        if damage.first_index + entries.len() as u64 > batch.position {
            return Ok(entries);
        }
    }
}

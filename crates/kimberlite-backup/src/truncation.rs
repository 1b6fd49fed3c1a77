//! Truncates a damaged log without losing the removals, holds and locks after the damage.

use std::ops::RangeInclusive;
use std::sync::Arc;

use kimberlite_engine::{
    ChainCheck, Engine, EngineOptions, LaterChanges, LaterRule, ProtectedLoss, Storage, TrailGap,
};
use kimberlite_log::{
    Disk, LogRepair, PendingRepair, SalvageOptions, SalvageReport, announced_removal, salvage,
    salvage_with_new_id, visit_intact_entries,
};
use kimberlite_wire::{Error, ErrorCode, RemovalRecord};

use crate::directory::inspect;
use crate::recovery_clock::RecoveryClock;
use crate::restore::{ReappliedRemoval, known_backups, reapply};

/// What [`salvage_database`] did. A dry run fills in only the report and the unreadable entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SalvageOutcome {
    /// The damage, and the files that were set aside.
    pub report: SalvageReport,
    /// The database's id, if it has changed.
    pub new_id: Option<[u8; 16]>,
    /// The truncated removals that affected remaining events.
    pub reapplied: Vec<ReappliedRemoval>,
    /// The protected events that those removals took. A repair cannot fail for them as a restore
    /// does, because it has truncated the log by then.
    pub losses: Vec<ProtectedLoss>,
    /// The truncated holds and policies. Check those that have an obstacle.
    pub later_rules: Vec<LaterRule>,
    /// The truncated entries that are missing or damaged, and whose removals, holds and locks are
    /// therefore lost. It omits any after the last intact entry, because their number is unknown.
    pub unreadable: Vec<RangeInclusive<u64>>,
}

/// Runs [`salvage`] or [`salvage_with_new_id`], records the new id in the ledgers, and reapplies
/// the intact removals, holds and locks from the truncated part, as a restore does. It blocks.
/// After an interruption, the database does not open until another call has finished the repair.
///
/// CORRUPTION, without any change, if a removal would be undone or lose its record.
pub fn salvage_database(
    disk: Arc<dyn Disk>,
    options: SalvageOptions,
    needs_new_id: bool,
) -> Result<SalvageOutcome, Error> {
    let run = if needs_new_id { salvage_with_new_id } else { salvage };
    let unfinished = PendingRepair::check_absent(&*disk);
    let report = run(disk.clone(), SalvageOptions { dry_run: true, ..options })?;
    let is_truncating = unfinished.is_err() || report.ended_at.is_some();
    let mut later = match report.ended_at {
        _ if unfinished.is_err() => TruncatedPart::default(),
        Some(_) => TruncatedPart::read(disk.clone(), report.last_index)?,
        None => check_complete(disk.clone()).map(|()| TruncatedPart::default())?,
    };
    let found = later.removals.last().map(|record| record.position).or(later.end);
    if found.is_some() && Some(announced_removal(disk.clone())?) > found {
        let detail = "cannot truncate the log: its newest erasure or expiry is unreadable, and \
                      would be undone. Nothing was changed. Repair with --from, restore a backup, \
                      or delete the file .last-removal, truncate, and repeat the removal";
        return Err(Error::new(ErrorCode::Corruption, detail));
    }
    if options.dry_run || !(needs_new_id || is_truncating) {
        let outcome = SalvageOutcome {
            report,
            new_id: None,
            reapplied: Vec::new(),
            losses: Vec::new(),
            later_rules: Vec::new(),
            unreadable: later.unreadable,
        };
        return unfinished.map(|()| outcome);
    }
    let begin = || PendingRepair::begin(&*disk, report.last_index, options.at_first_damage);
    let pending = is_truncating.then(begin).transpose()?;
    let at_first_damage = pending.map_or(options.at_first_damage, |it| it.at_first_damage);
    let report = run(disk.clone(), SalvageOptions { at_first_damage, ..options })?;
    if let (Err(_), Some(pending)) = (unfinished, pending) {
        later = TruncatedPart::read(disk.clone(), pending.end)?;
    }
    let clock =
        RecoveryClock::new(None, (report.last_timestamp_ns, later.newest_ns), &later.removals);
    let (storage, defaults) = (Storage::Disk(disk.clone()), EngineOptions::default());
    let options = EngineOptions { storage, clock, create: false, ..defaults };
    let engine = Engine::open_for_repair(options)?;
    let (outcome, is_complete) = (later.apply(&engine, report), engine.is_complete());
    engine.close();
    let outcome = engine.close_error().map_or(outcome, Err)?;
    pending.map_or(Ok(()), |_| PendingRepair::finish(&*disk))?;
    if is_complete { Ok(outcome) } else { Err(incomplete()) }
}

#[derive(Default)]
struct TruncatedPart {
    end: Option<u64>,
    changes: LaterChanges,
    removals: Vec<RemovalRecord>,
    newest_ns: u64,
    unreadable: Vec<RangeInclusive<u64>>,
}

impl TruncatedPart {
    /// Reads the entries after `end`, and checks that the log can do without the damaged ones.
    fn read(disk: Arc<dyn Disk>, end: u64) -> Result<TruncatedPart, Error> {
        let (mut chains, mut later) = (ChainCheck::default(), None);
        let (mut checked, mut position, mut newest_ns) = (0, 0, 0);
        let (mut unreadable, mut last_read) = (Vec::new(), end);
        visit_intact_entries(disk, &mut |entry| {
            let follows = entry.index == position + 1;
            (position, newest_ns) = (entry.index, entry.draft.timestamp_ns);
            if position == checked + 1 && position <= end && chains.check_links(&entry).is_ok() {
                checked = position;
                return;
            }
            let changes = later.get_or_insert_with(|| LaterChanges::from(&chains));
            if !follows {
                changes.skip();
            }
            if let Err(error) = changes.add(&entry) {
                tracing::warn!(%error, position, "skipping a malformed entry");
                changes.skip();
            } else if position > end {
                unreadable.extend((last_read + 1 < position).then(|| last_read + 1..=position - 1));
                last_read = position;
            }
        })?;
        unreadable.extend((last_read < position).then(|| last_read + 1..=position));
        let mut changes = later.unwrap_or_default();
        let mut removals = changes.take_removals();
        removals.retain(|record| record.position > end);
        // Earlier damage may hide records whose effects a checkpoint has.
        if checked == end {
            removals.iter().try_for_each(|it| chains.add_reapplied(it.position, &it.record))?;
            if chains.unrecorded_erasure().or(chains.unrecorded_expiry()).is_some() {
                let detail = format!(
                    "cannot truncate the log after position {end}: earlier events were removed \
                     later, and that removal cannot be reapplied. Nothing was changed. Repair \
                     with --from, restore a backup, or save the readable events with `kimberlite \
                     export --read-only`"
                );
                return Err(Error::new(ErrorCode::Corruption, detail));
            }
        }
        Ok(TruncatedPart { end: Some(end), changes, removals, newest_ns, unreadable })
    }

    fn apply(&self, engine: &Engine, report: SalvageReport) -> Result<SalvageOutcome, Error> {
        let end = self.end.unwrap_or(report.last_index);
        engine.begin_recovery();
        let notes = self.changes.erasure_notes();
        let remaining = notes.partition_point(|note| note.index <= end);
        let (reapplied, losses) =
            reapply(engine, &notes[remaining..], &self.removals, &self.changes, &self.unreadable)?;
        let later_rules = engine.carry_over(&self.changes)?;
        // A directory that only needs a new id is a copy, which may be older than its original.
        let gap = if self.end.is_some() { TrailGap::Truncated } else { TrailGap::Restored };
        engine.record_gap(gap, end, &self.changes)?;
        let newest = self.removals.last().map(|record| record.position);
        let reports = self.changes.backup_reports.clone();
        known_backups::record(engine, reports, None, end, newest)?;
        let (new_id, unreadable) = (Some(engine.log_id()), self.unreadable.clone());
        Ok(SalvageOutcome { report, new_id, reapplied, losses, later_rules, unreadable })
    }
}

/// Detects an earlier truncation that did not reapply its removals. A member may just be behind.
fn check_complete(disk: Arc<dyn Disk>) -> Result<(), Error> {
    let is_incomplete = inspect(disk.clone()).is_ok_and(|engine| !engine.is_complete());
    if is_incomplete && !LogRepair::open(disk)?.is_member() { Err(incomplete()) } else { Ok(()) }
}

fn incomplete() -> Error {
    let detail = "the log has removed events but ends before their ledger records. Restore a \
                  backup; or, if a repair was interrupted and nothing was written since, give its \
                  set-aside files their original names and repeat it";
    Error::new(ErrorCode::Corruption, detail)
}

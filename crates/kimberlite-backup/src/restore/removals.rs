//! Finds the removals after a restore point, and applies the erasures among them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kimberlite_engine::{ChainCheck, Engine, LaterChanges, LaterRule, ProtectedLoss, TrailGap};
use kimberlite_log::LogEntry;
use kimberlite_proof::LedgerEntry;
use kimberlite_wire::{Error, ErrorCode, RemovalRecord};

use super::history::{RestorePoint, RestoreReport};
use super::known_backups;
use super::later_log::LaterLog;
use crate::catalogue::Catalogue;
use crate::erasures::ErasureObjects;
use crate::generation::unusable_header;
use crate::inventory::{self, all_generations};
use crate::layout::Generation;
use crate::removal_marker::{has_marker, shows_removals};

/// What was restored, and which later changes were applied to it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreOutcome {
    /// The restored part of the log.
    pub report: RestoreReport,
    /// The later removals that affected restored events.
    pub reapplied: Vec<ReappliedRemoval>,
    /// The number of erasure records that were skipped on request.
    pub skipped: u64,
    /// Whether unreadable records were skipped in addition to those.
    pub skipped_unreadable: bool,
    /// The later holds and policies. Check those that have an obstacle.
    pub later_rules: Vec<LaterRule>,
    /// The later positions whose loss the caller has accepted, with any holds and policies.
    pub unreadable: Vec<RangeInclusive<u64>>,
    /// The time of the records that the restore added, if the clock was implausibly far ahead.
    pub backdated_to_ns: Option<u64>,
}

/// A removal after the restore point that was applied to the restored database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReappliedRemoval {
    /// The tenant.
    pub tenant_id: u64,
    /// Its position in the original database.
    pub position: u64,
    /// Its time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The number of restored events that it removed.
    pub events: u64,
    /// Whether it is an expiry, which is reapplied if an erasure relies on it.
    pub is_expiry: bool,
}

pub(super) struct LaterRemovals {
    point: RestorePoint,
    /// Set if only this tenant is restored.
    tenant_id: Option<u64>,
    backup_end: u64,
    skip_after: u64,
    /// All records up to this position have been seen.
    seen: u64,
    /// The position of the last copied record. Copies are stored before their entries.
    pub copied_end: u64,
    /// Whether the backup shows removals even without their records.
    is_marked: bool,
    /// Whether it has the marker that precedes the first record, which is certain evidence.
    has_marker: bool,
    pub records: Vec<RemovalRecord>,
    /// The number of skipped erasure records, by tenant.
    skipped: BTreeMap<u64, u64>,
    skipped_unreadable: bool,
}

impl LaterRemovals {
    /// Searches every generation, because the restored one may be older than an erasure.
    pub(super) async fn load(
        restored: &Catalogue,
        point: RestorePoint,
        skip_after: Option<u64>,
        tenant_id: Option<u64>,
    ) -> Result<LaterRemovals, Error> {
        let (backup_end, skip_after) = (restored.end(), skip_after.unwrap_or(u64::MAX));
        let seen = skip_after.min(match point {
            RestorePoint::Latest => backup_end,
            RestorePoint::Position(position) => position,
            RestorePoint::Time(_) => 0,
        });
        let (records, skipped, skipped_unreadable) = Default::default();
        let mut later = LaterRemovals {
            point,
            tenant_id,
            backup_end,
            skip_after,
            seen,
            copied_end: 0,
            is_marked: shows_removals(&restored.store, restored.generation.log_id).await?,
            has_marker: has_marker(&restored.store, restored.generation.log_id).await?,
            records,
            skipped,
            skipped_unreadable,
        };
        let mut generations = all_generations(&restored.store, restored.generation.log_id).await?;
        generations.sort_by_key(|generation| *generation == restored.generation);
        let mut failures = Vec::new();
        for generation in generations.into_iter().rev() {
            let objects = ErasureObjects::list(&restored.store, generation).await?;
            later.copied_end = later.copied_end.max(objects.end());
            match later.read(restored, generation, &objects).await {
                Err(e) if matches!(e.code, ErrorCode::Corruption | ErrorCode::KeyUnavailable) => {
                    failures.push((objects.end(), e));
                }
                result => result?,
            }
        }
        if let Some((_, error)) = failures.into_iter().find(|(end, _)| *end > later.seen) {
            if later.seen < skip_after {
                let detail = format!(
                    "cannot read later erasures: {}. --skip-erasures-after {} restores without \
                     them, which brings erased events back",
                    error.detail, later.seen
                );
                return Err(Error::new(error.code, detail));
            }
            later.skipped_unreadable = true;
        }
        Ok(later)
    }

    async fn read(
        &mut self,
        restored: &Catalogue,
        generation: Generation,
        objects: &ErasureObjects,
    ) -> Result<(), Error> {
        if objects.end() <= self.seen {
            return Ok(());
        }
        let missing = || unusable_header(&restored.store.place(&generation.header_path()));
        let catalogue = inventory::open(&restored.store, generation).await?.ok_or_else(missing)?;
        catalogue.check_trusted()?;
        while self.seen < objects.end() {
            for record in objects.read(&catalogue.codec()?, self.seen).await? {
                self.add(record)?;
            }
        }
        Ok(())
    }

    /// Adds the records that only the log has. A listing cannot show that the newest objects of
    /// `erasures` are missing, so any unreadable entry after them may be an erasure.
    pub(super) fn complete_from(
        &mut self,
        log: &mut LaterLog,
        restored: &ChainCheck,
    ) -> Result<(), Error> {
        let mut missing = log.changes.take_removals();
        if missing.is_empty() && log.unreadable.is_empty() && self.lacks_all_removals(restored) {
            let next = log.intact_end() + 1;
            log.unreadable.push(next..=next);
        }
        let has_removals = self.is_marked
            || self.copied_end > 0
            || restored.last_removal() > 0
            || !missing.is_empty();
        missing.retain(|record| record.position > self.seen);
        let gap = log.unreadable.iter().find(|gap| *gap.end() > self.seen);
        if let Some(gap) = gap.filter(|_| has_removals) {
            let known = self.seen.max(gap.start() - 1);
            if known < self.skip_after {
                let detail = format!(
                    "cannot rule out later erasures: the database has removed events, and the \
                     entries {} to {} are missing, damaged or need another key. Supply them, or \
                     pass --skip-erasures-after {known}, which may bring erased events back",
                    known + 1,
                    gap.end()
                );
                return Err(Error::new(ErrorCode::Corruption, detail));
            }
            self.skipped_unreadable = true;
        }
        missing.into_iter().try_for_each(|record| self.add(record))
    }

    /// Whether only the marker shows that the database has removed events, so that the log went
    /// further. One tenant's entries cannot show that, because the removal may be another's.
    pub(super) fn lacks_all_removals(&self, restored: &ChainCheck) -> bool {
        let has_evidence = self.copied_end > 0 || restored.last_removal() > 0;
        self.has_marker && !has_evidence && self.tenant_id.is_none()
    }

    fn add(&mut self, record: RemovalRecord) -> Result<(), Error> {
        let RemovalRecord { tenant_id, position, timestamp_ns, .. } = record;
        let is_restored = position <= self.backup_end && self.point.reaches(position, timestamp_ns);
        self.seen = position;
        match LedgerEntry::decode(&record.record)? {
            _ if self.tenant_id.is_some_and(|restored| restored != tenant_id) => {}
            LedgerEntry::Erase(erase) if position > self.skip_after && !is_of_requests(&record) => {
                let has_events = !erase.is_closing();
                if is_restored && has_events {
                    return Err(Error::invalid(format!(
                        "the erasure at position {position} is part of the restored log; to skip \
                         it, restore with --at-position {}",
                        position - 1
                    )));
                }
                *self.skipped.entry(tenant_id).or_default() += u64::from(has_events);
            }
            _ if is_restored => {}
            _ => self.records.push(record),
        }
        Ok(())
    }

    /// Fails if the restored entries lack events whose removal the new database would not record.
    pub(super) fn check_recorded(&self, chains: &mut ChainCheck) -> Result<(), Error> {
        if let Some(before) = chains.unrecorded_expiry() {
            return Err(self.expired_too_early(chains, before)?);
        }
        for record in self.records.iter().filter(|record| !is_expiry(record)) {
            chains.add_record(record.position, &record.record)?;
        }
        let Some(stream_id) = chains.unrecorded_erasure() else { return Ok(()) };
        // Blocks that have expired after a retained one look like erased ones.
        for record in self.records.iter().filter(|record| is_expiry(record)) {
            chains.add_record(record.position, &record.record)?;
            if chains.unrecorded_erasure().is_none() {
                let detail = format!(
                    "this generation lacks events that expired after the target; use a position of \
                     at least {}, or an earlier generation with --generation",
                    record.position
                );
                return Err(Error::new(ErrorCode::Removed, detail));
            }
        }
        let (code, why) = if self.skipped.is_empty() && !self.skipped_unreadable {
            (ErrorCode::Corruption, "no erasure record matches; run the backup again, or use")
        } else {
            (ErrorCode::Removed, "the erasure cannot be skipped; use")
        };
        let detail = format!(
            "events of stream {stream_id} were erased before this generation copied them, and \
             {why} an earlier generation with --generation"
        );
        Err(Error::new(code, detail))
    }

    fn expired_too_early(&self, chains: &mut ChainCheck, before: u64) -> Result<Error, Error> {
        let mut after = String::new();
        for record in self.records.iter().take_while(|record| record.position <= self.backup_end) {
            chains.add_record(record.position, &record.record)?;
            if chains.unrecorded_expiry().is_none() {
                after = format!(" or at least {}", record.position);
                break;
            }
        }
        let detail = format!(
            "this generation lacks events that expired after the target; use --at-position \
             {before}{after}, or an earlier generation with --generation"
        );
        Ok(Error::new(ErrorCode::Removed, detail))
    }

    /// Also compacts, because the backup may contain events that the restored log has removed.
    pub(super) fn apply(
        mut self,
        engine: &Engine,
        report: RestoreReport,
        log: LaterLog,
    ) -> Result<RestoreOutcome, Error> {
        let notes = log.changes.erasure_notes();
        let unskipped = notes.partition_point(|note| note.index <= self.skip_after);
        self.records.retain(|record| record.position <= self.skip_after || is_of_requests(record));
        let notes = &notes[..unskipped];
        let (reapplied, losses) =
            reapply(engine, notes, &self.records, &log.changes, &log.unread())?;
        check_nothing_lost(&losses, log.intact_end())?;
        for tenant_id in engine.tenant_ids().into_iter().filter(|_| self.skipped_unreadable) {
            self.skipped.entry(tenant_id).or_default();
        }
        for (&tenant_id, &count) in self.skipped.iter().filter(|(id, _)| engine.tenant_exists(**id))
        {
            engine.record_skipped_erasures(tenant_id, self.skip_after, count)?;
        }
        let later_rules = engine.carry_over(&log.changes)?;
        engine.record_gap(TrailGap::Restored, report.position, &log.changes)?;
        if engine.last_removal() > 0 {
            engine.compact_now()?;
        }
        let (reports, newest) = (log.changes.backup_reports, self.records.last());
        let newest = newest.map(|record| record.position);
        known_backups::record(engine, reports, Some(log.source), report.position, newest)?;
        Ok(RestoreOutcome {
            report,
            reapplied,
            skipped: self.skipped.values().sum(),
            skipped_unreadable: self.skipped_unreadable,
            later_rules,
            unreadable: log.unreadable,
            backdated_to_ns: None,
        })
    }
}

/// The backup still has the protected events, so a restore never gives them up. It can restore the
/// positions up to `intact_end`.
fn check_nothing_lost(losses: &[ProtectedLoss], intact_end: u64) -> Result<(), Error> {
    let Some((first, last)) = losses.first().zip(losses.last()) else { return Ok(()) };
    let mut remedy = format!("--skip-erasures-after {}", first.position.saturating_sub(1));
    if last.position <= intact_end {
        remedy = format!("a position of at least {}, or {remedy}", last.position);
    }
    let detail = format!(
        "a later erasure makes the restore repeat the expiry at position {}, but a summary, a \
         unique value, a hold or a retention period protects events of {first} that cannot be told \
         apart from erased ones. Use {remedy} and repeat the skipped erasures",
        first.position
    );
    Err(Error::new(ErrorCode::Removed, detail))
}

/// Repeats later removals with their notes. Lists those that affected any events, and the protected
/// events that they took.
pub(crate) fn reapply(
    engine: &Engine,
    notes: &[LogEntry],
    records: &[RemovalRecord],
    later: &LaterChanges,
    unread: &[RangeInclusive<u64>],
) -> Result<(Vec<ReappliedRemoval>, Vec<ProtectedLoss>), Error> {
    engine.reapply_erasure_notes(notes)?;
    let removed = engine.reapply_erasures(records, later, unread)?;
    engine.restore_erasure_subjects(notes)?;
    let effective = records.iter().zip(removed.events).filter(|(_, events)| *events > 0);
    let reapplied = effective.map(|(record, events)| {
        let RemovalRecord { tenant_id, position, timestamp_ns, .. } = *record;
        ReappliedRemoval { tenant_id, position, timestamp_ns, events, is_expiry: is_expiry(record) }
    });
    Ok((reapplied.collect(), removed.losses))
}

/// The erasure of a request's stored subjects is never skipped, because a backup may lack them.
fn is_of_requests(record: &RemovalRecord) -> bool {
    let decoded = LedgerEntry::decode(&record.record);
    matches!(decoded, Ok(LedgerEntry::Erase(erase)) if erase.is_of_requests(record.tenant_id))
}

fn is_expiry(record: &RemovalRecord) -> bool {
    LedgerEntry::decode(&record.record).is_ok_and(|record| record.is_expiry())
}

/// Checks that a generation has intact copies of the removal records up to the log's last one.
/// Returns the position of the last copy.
pub(super) async fn verify_copies(catalogue: &Catalogue, last_removal: u64) -> Result<u64, Error> {
    let objects = ErasureObjects::list(&catalogue.store, catalogue.generation).await?;
    let mut end = 0;
    while let Some(last) = objects.read(&catalogue.codec()?, end).await?.pop() {
        end = last.position;
    }
    if end < last_removal { Err(objects.damaged(end + 1, last_removal)) } else { Ok(end) }
}

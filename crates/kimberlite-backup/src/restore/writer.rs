//! Writes a database in its staging directory, and publishes it.

use std::path::Path;
use std::sync::Arc;

use kimberlite_crypto::KeyRing;
use kimberlite_engine::{
    ChainCheck, Clock, Engine, LaterChanges, LedgerPrefixes, TenantFilter, database_for_indexer,
};
use kimberlite_log::{Ancestor, EntryKind, LogEntry, RestoredLog};
use kimberlite_proof::Move;
use kimberlite_wire::{Error, ErrorCode, Request, Response, Role};

use super::completeness::RestoreTarget;
use super::history::{RestorePoint, Scope, VerifiedHistory};
use super::known_backups;
use super::later_log::LaterLog;
use super::removals::{LaterRemovals, RestoreOutcome};
use super::staging::Staging;
use crate::blocking::blocking;
use crate::layout::LogId;
use crate::object::Object;
use crate::recovery_clock::RecoveryClock;
use crate::source::Source;

pub(super) struct RestoreWriter {
    /// Declared first, so that its files are closed before the staging directory is removed.
    log: RestoredLog,
    staging: Staging,
    point: RestorePoint,
    /// Set if only this tenant is restored.
    tenant_id: Option<u64>,
    pub history: VerifiedHistory,
}

impl RestoreWriter {
    /// Resumes an interrupted restore if it wrote a prefix of what is wanted, or else starts anew.
    pub(super) async fn open(
        folder: &Path,
        keys: Option<&KeyRing>,
        source: &mut Source,
        point: RestorePoint,
        tenant_id: Option<u64>,
    ) -> Result<RestoreWriter, Error> {
        let scope = (tenant_id, LedgerPrefixes::default());
        RestoreWriter::open_hashing(folder, keys, source, point, scope).await
    }

    /// The same, with ledger prefixes that the history hashes.
    pub(super) async fn open_hashing(
        folder: &Path,
        keys: Option<&KeyRing>,
        source: &mut Source,
        point: RestorePoint,
        scope: Scope,
    ) -> Result<RestoreWriter, Error> {
        let (tenant_id, resumed) = (scope.0, scope.clone());
        // Files that an interrupted restore wrote with another key, or none, must not be reused.
        let (folder, keys) = (folder.to_owned(), keys.map(KeyRing::current_only));
        let reopen = move || {
            RestoreWriter::reopen(Staging::create(&folder, keys, tenant_id)?, point, resumed)
        };
        let mut writer = blocking(reopen).await?;
        let Some(last) = writer.history.last.take() else { return Ok(writer) };
        let original = source.entry(last.index).await?;
        writer.history.last =
            original.filter(|original| is_restored_from(&last, original, tenant_id.is_some()));
        // A copy of the original database has the right entries, but must not keep its id.
        if writer.history.last.is_some() && writer.log.log_id() != source.log_id() {
            tracing::info!(position = last.index, "resuming an interrupted restore");
            return Ok(writer);
        }
        blocking(move || {
            drop(writer.log);
            RestoreWriter::create(writer.staging, point, scope)
        })
        .await
    }

    fn reopen(
        mut staging: Staging,
        point: RestorePoint,
        scope: Scope,
    ) -> Result<RestoreWriter, Error> {
        let (tenant_id, mut history) = (scope.0, VerifiedHistory::new(scope.clone()));
        let mut verify = |entry: LogEntry| {
            if !point.includes(&entry) {
                return Err(Error::invalid("the interrupted restore has passed the restore point"));
            }
            ChainCheck::check_contents(&entry)?;
            history.add_entry(&entry).map(drop)
        };
        let resume = |disk| RestoredLog::resume(disk, Some(database_for_indexer()), &mut verify);
        let resumed = staging.database.disk().and_then(resume);
        staging.found_log_id = resumed.as_ref().ok().map(RestoredLog::log_id);
        let Some(log) = resumed.ok().filter(|_| history.last.is_some()) else {
            return RestoreWriter::create(staging, point, scope);
        };
        staging.is_resumable = true;
        Ok(RestoreWriter { log, staging, point, tenant_id, history })
    }

    fn create(
        mut staging: Staging,
        point: RestorePoint,
        scope: Scope,
    ) -> Result<RestoreWriter, Error> {
        staging.clear()?;
        let disk = staging.database.disk()?;
        let log = RestoredLog::create(disk, Some(database_for_indexer()))?;
        let (tenant_id, history) = (scope.0, VerifiedHistory::new(scope));
        Ok(RestoreWriter { log, staging, point, tenant_id, history })
    }

    pub(super) fn log_id(&self) -> LogId {
        self.log.log_id()
    }

    /// Stores the log's id where it can be read without keys, which identifies an unfinished copy.
    pub(super) fn record_id(&mut self) -> Result<(), Error> {
        self.log.set_ancestors(&[])
    }

    /// The id of an earlier restore's log that this one has deleted instead of resuming it.
    pub(super) fn replaced_log_id(&self) -> Option<LogId> {
        self.staging.found_log_id.filter(|id| *id != self.log_id())
    }

    /// Removes the staging directory when this is dropped.
    pub(super) fn abandon(&mut self) {
        self.staging.is_resumable = false;
    }

    pub(super) fn write(&mut self, object: &Object, place: &str) -> Result<(), Error> {
        let new = self.history.add_object(object, place, self.point);
        self.append(new)
    }

    /// Writes the next entries of a running database, whose contents nothing has checked yet.
    pub(super) fn write_unchecked(&mut self, entries: &[LogEntry]) -> Result<(), Error> {
        let add = |entry| {
            let kept = self.history.add_entry(entry)?;
            ChainCheck::check_contents(&kept).map(|()| kept)
        };
        let new = entries.iter().map(add).collect();
        self.append(new)
    }

    fn append(&mut self, new: Result<Vec<LogEntry>, Error>) -> Result<(), Error> {
        let written = new.and_then(|new| self.log.append(&new));
        // After a failed write or sync, reads may return data that is not on the disk.
        self.staging.is_resumable = written.is_ok();
        written
    }

    /// See [`RestoredLog::settle`].
    pub(super) fn settle(&mut self) -> Result<(), Error> {
        self.log.settle().inspect_err(|_| self.abandon())
    }

    /// Reads the names of the tenant's writers again if an interrupted restore has blanked them.
    pub(super) async fn fetch_names(&mut self, source: &mut Source) -> Result<(), Error> {
        let Some(filter) = &mut self.history.filter else { return Ok(()) };
        let mut missing = filter.missing_names();
        while let Some(first) = missing.pop_first() {
            for entry in source.read(first).await?.entries {
                if entry.index == first || missing.remove(&entry.index) {
                    filter.learn_name(&entry)?;
                }
            }
        }
        Ok(())
    }

    /// Publishes the copy of a tenant, unless its ledger has gone on after this freeze. The copy has
    /// lost nothing, and its server compacts it, so this takes the same time at any size.
    pub(super) fn finish_move(mut self, freeze: &Move, tenant_id: u64) -> Result<(), Error> {
        self.abandon();
        let (report, chains) = (self.history.report(0), &self.history.chains);
        let mut changes = LaterChanges::from(chains);
        changes.writer_names.extend(self.history.filter.iter().flat_map(TenantFilter::names));
        let parent = Ancestor { log_id: freeze.source_log_id, position: report.position };
        self.log.set_ancestors(&[changes.ancestors(), &[parent]].concat())?;
        self.log.finish()?;
        let clock = RecoveryClock::new(None, (report.timestamp_ns, 0), &[]);
        let engine = self.staging.database.open_engine(clock)?;
        if engine.last_move(tenant_id).as_ref() != Some(freeze) {
            let detail = "another command has cancelled or continued the move";
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
        if chains.unrecorded_erasure().or(chains.unrecorded_expiry()).is_some() {
            let detail = "the copy lacks events whose removal its ledger does not record";
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        engine.begin_recovery();
        engine.carry_over(&changes)?;
        known_backups::record(&engine, Vec::new(), None, report.position, None)?;
        engine.close();
        engine.close_error().map_or_else(|| self.staging.publish(), Err)
    }

    pub(super) fn finish(
        mut self,
        backup_position: u64,
        original: LogId,
        mut later: LaterRemovals,
        mut rest: LaterLog,
        target: &RestoreTarget,
        clock: Option<Arc<dyn Clock>>,
    ) -> Result<RestoreOutcome, Error> {
        self.abandon();
        let report = self.history.report(backup_position);
        let nothing_to_restore = || {
            let detail = "there is nothing to restore: the target is before the backup's first \
                          stream, or all its tenants were deleted by then; choose another target";
            Err(Error::new(ErrorCode::OffsetOutOfRange, detail))
        };
        if report.position == 0 {
            return nothing_to_restore();
        }
        later.complete_from(&mut rest, &self.history.chains)?;
        later.check_recorded(&mut self.history.chains)?;
        target.check(&self.history, &rest)?;
        rest.changes.writer_names.extend(self.history.filter.iter().flat_map(TenantFilter::names));
        self.tenant_id.into_iter().for_each(|tenant_id| rest.changes.report_source_of(tenant_id));
        let parent = Ancestor { log_id: original, position: report.position };
        self.log.set_ancestors(&[rest.changes.ancestors(), &[parent]].concat())?;
        self.log.finish()?;
        let clock =
            RecoveryClock::new(clock, (report.timestamp_ns, rest.newest_ns), &later.records);
        let fixed_ns = clock.fixed_ns;
        // Opening applies the entries that the indexer has not, and records the ancestors.
        let engine = self.staging.database.open_engine(clock)?;
        if let Some(tenant_id) = self.tenant_id.filter(|id| !engine.tenant_exists(*id)) {
            let why = if engine.tenant_was_deleted(tenant_id) {
                "was deleted by"
            } else {
                "does not exist at"
            };
            let detail = format!("tenant {tenant_id} {why} position {}", report.position);
            return Err(Error::new(ErrorCode::TenantNotFound, detail));
        }
        engine.begin_recovery();
        let position = engine.position();
        let is_empty = report.position < backup_position && has_no_streams(&engine);
        let recorded = later.apply(&engine, report, rest);
        engine.close();
        let mut outcome = engine.close_error().map_or(recorded, Err)?;
        outcome.backdated_to_ns = fixed_ns.filter(|_| engine.position() > report.position);
        if position < report.position {
            let detail =
                format!("the restored log ends at {position} instead of {}", report.position);
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        if is_empty {
            return nothing_to_restore();
        }
        self.staging.publish().map(|()| outcome)
    }
}

/// A restore changes terms and blanks membership entries. Other histories differ in timestamps.
fn is_restored_from(restored: &LogEntry, original: &LogEntry, is_filtered: bool) -> bool {
    let place = |LogEntry { segment, draft, .. }: &LogEntry| {
        (*segment, draft.timestamp_ns, draft.epoch, draft.ordinal)
    };
    let is_changed = is_filtered || original.draft.kind == EntryKind::Membership;
    place(restored) == place(original) && (is_changed || restored.draft == original.draft)
}

fn has_no_streams(engine: &Engine) -> bool {
    engine.tenant_ids().into_iter().all(|tenant_id| {
        let caller = engine.caller("restore", tenant_id, Role::Reader, false);
        let request = Request::ListStreams(Default::default());
        let response = engine.execute(&caller, request.into(), Default::default(), None, false);
        let body = kimberlite::core::block_on(response).map(|response| response.body);
        matches!(body, Ok(Response::ListStreams(list)) if list.streams.is_empty())
    })
}

//! The engine's methods for erasure, expiry, compaction and quotas.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_log::{Compactor, LogEntry};
use kimberlite_proof::{Move, MoveStep};
use kimberlite_wire::{Error, MemberCompaction, RemovalRecord};

use crate::audit::TrailGap;
use crate::engine::Engine;
use crate::removal::{self, MemberSurvey, RemovalSettings, RemovalStats};
use crate::report_files::ReportFile;
use crate::response::BoxFuture;
use crate::restore::{LaterChanges, LaterRule, ReappliedRecords};
use crate::state::Successor;
use crate::stats::QuotaStats;
use crate::sync::{Ordering, lock};
use crate::wait::block_on;
use crate::{backup_report, erasure, removal_job, restore};

impl Engine {
    /// Applies removal settings, and starts the job that schedules expiry and compaction.
    pub fn configure_removal(&self, settings: RemovalSettings) -> Result<(), Error> {
        removal_job::configure(self.removals(), settings)
    }

    /// Allows erasure and expiry without starting a thread. Unless the engine was configured,
    /// searches then run in the calls' futures, and the caller schedules expiry and compaction.
    pub fn enable_removal(&self) {
        self.removals().set_enabled(true);
    }

    /// The tenants that have a quota, in order.
    pub fn quotas(&self) -> Vec<QuotaStats> {
        let catalogue = self.writes().applied.catalogue();
        let stats = |tenant_id| {
            let quota = catalogue.quota(tenant_id)?;
            let (used_bytes, quota_bytes) = (quota.used_bytes(), quota.max_bytes);
            Some(QuotaStats { tenant_id, used_bytes, quota_bytes })
        };
        catalogue.tenant_ids().into_iter().filter_map(stats).collect()
    }

    /// Whether erasure and expiry are allowed.
    pub fn is_removal_enabled(&self) -> bool {
        self.writes().applied.is_removal_enabled()
    }

    /// Runs one pass of automatic expiry, with its safeguards. Polling it may block on the disk.
    pub fn run_expiry(&self) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(removal::expire_automatically(self.removals().clone()))
    }

    /// Continues interrupted erasures and makes the last searches that are due, as the job does
    /// every second. Polling it may block on the disk.
    #[doc(hidden)]
    pub fn run_erasures(&self) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(erasure::advance_requests(self.removals().clone()))
    }

    /// Lets time pass for the leases of worker groups, which follow the real clock, so that a
    /// simulation need not wait for them.
    #[doc(hidden)]
    pub fn age_worker_leases(&self, elapsed: Duration) {
        for (.., reader) in self.writes().applied.catalogue().readers() {
            reader.group.iter().for_each(|group| group.members().age(elapsed));
        }
    }

    /// The position of the newest removal; 0 if there is none.
    pub fn last_removal(&self) -> u64 {
        self.removals().last_removal()
    }

    /// The files contain no events that were removed at or before this position.
    pub fn compacted_through(&self) -> u64 {
        self.compactor().status().compacted_through
    }

    /// The compactor, which the cluster runs on a member.
    pub fn compactor(&self) -> &Arc<Compactor> {
        &self.removals().compactor
    }

    /// Whether the removals of one tenant, or of all, up to a position have left the files. `start`
    /// makes them due now.
    pub fn compaction_status(
        &self,
        tenant_id: Option<u64>,
        position: u64,
        start: bool,
    ) -> MemberCompaction {
        self.removals().compaction_status(tenant_id, position, start)
    }

    /// Lets `_erasures` report on every member of a cluster. Only the first call has an effect.
    pub fn set_member_survey(&self, survey: Box<dyn MemberSurvey>) {
        self.removals().survey.get_or_init(|| survey);
    }

    /// Deletes the backup reports with these file names from the directory, and returns the rest,
    /// for another member's [`MemberSurvey`]. It blocks.
    pub fn report_files(&self, obsolete: &[String]) -> Result<Vec<ReportFile>, Error> {
        backup_report::own_report_files(self.removals(), obsolete)
    }

    /// The position that the backup at a location has reported to have reached, or 0. It blocks.
    #[doc(hidden)]
    pub fn backup_position(&self, location: &str) -> Result<u64, Error> {
        Ok(backup_report::known_backups(self.removals(), Vec::new())?.0.position(location))
    }

    /// Compacts all removals without throttling, and blocks until that is done. INVALID_ARGUMENT on
    /// a member or a read-only database.
    pub fn compact_now(&self) -> Result<(), Error> {
        self.removals().compact_now()
    }

    /// Whether every applied block that was compacted has its ledger record.
    pub fn is_complete(&self) -> bool {
        self.writes().applied.catalogue().removals.is_complete()
    }

    /// The state of compaction and expiry, for monitoring.
    pub fn removal_stats(&self) -> RemovalStats {
        self.removals().stats()
    }

    /// The due events that the last expiry of each tenant has kept, by reason, for monitoring.
    #[doc(hidden)]
    pub fn kept_events(&self) -> Vec<(&'static str, u64)> {
        self.removals().kept_events()
    }

    /// The next removal records of all tenants after a position, in order; none at the end.
    pub fn removal_records(&self, after_position: u64) -> Result<Vec<RemovalRecord>, Error> {
        restore::removal_records(&self.read_paths().0, after_position)
    }

    /// Lets a restore or repair add its records to frozen tenants too, until the engine closes.
    #[doc(hidden)]
    pub fn begin_recovery(&self) {
        self.writes().applied.is_recovering.store(true, Ordering::Relaxed);
    }

    /// Replaces the databases to which tenants with protected events may move; none by default.
    /// `None` allows any, which suits only callers who could delete the files themselves.
    #[doc(hidden)]
    pub fn set_successors(&self, successors: Option<Vec<Successor>>) {
        *lock(&self.removals().ledgers.successors) = successors.map(Arc::from);
    }

    /// Describes each listed successor in one line.
    #[doc(hidden)]
    pub fn successors(&self) -> Vec<String> {
        let listed = lock(&self.removals().ledgers.successors).clone().unwrap_or_default();
        listed.iter().map(Successor::to_string).collect()
    }

    /// The newest record of a tenant's move.
    #[doc(hidden)]
    pub fn last_move(&self, tenant_id: u64) -> Option<Move> {
        self.writes().applied.catalogue().moves.get(tenant_id).map(|moving| moving.record.clone())
    }

    /// The tenants that a move keeps from serving their clients: first those that are not released
    /// yet, then those that are released, but neither deleted nor activated in this database.
    #[doc(hidden)]
    pub fn frozen_tenants(&self) -> (Vec<u64>, Vec<u64>) {
        let catalogue = self.writes().applied.catalogue();
        let tenant_ids = catalogue.tenant_ids().into_iter();
        let frozen = tenant_ids.filter(|id| catalogue.check_not_frozen(*id).is_err());
        frozen.partition(|id| catalogue.moves.step(*id) == Some(MoveStep::Frozen))
    }

    /// TENANT_MOVED if the tenant was deleted after a move.
    #[doc(hidden)]
    pub fn check_not_moved(&self, tenant_id: u64) -> Result<(), Error> {
        self.writes().applied.catalogue().check_not_moved(tenant_id)
    }

    /// Tells a restored database which events later erasures kept, and which event ids they erased.
    /// Call it before [`Engine::reapply_erasures`], with the later entries. It blocks.
    pub fn reapply_erasure_notes(&self, entries: &[LogEntry]) -> Result<(), Error> {
        block_on(restore::reapply_notes(self.removals(), entries))
    }

    /// Repeats later removals in a restored database that is not in use yet. Erasures are repeated
    /// regardless of holds and policies. It blocks.
    ///
    /// An expiry is repeated only if an erasure relies on it, or its events are already compacted.
    /// It leaves protected events if `later` shows that no erasure concerned them. The caller must
    /// fail or report the others, which are in [`ReappliedRecords::losses`]. CORRUPTION if a record
    /// belongs to another history.
    ///
    /// `unread` has the positions whose entries [`Engine::reapply_erasure_notes`] did not get. A
    /// request with a call among them stays open until an operator has repeated and settled it.
    pub fn reapply_erasures(
        &self,
        records: &[RemovalRecord],
        later: &LaterChanges,
        unread: &[RangeInclusive<u64>],
    ) -> Result<ReappliedRecords, Error> {
        block_on(restore::reapply(self.removals(), records, later, unread))
    }

    /// Gives a restored database the subjects of the later requests that are still open. Call it
    /// after [`Engine::reapply_erasures`], with the same entries as before that. It blocks.
    #[doc(hidden)]
    pub fn restore_erasure_subjects(&self, entries: &[LogEntry]) -> Result<(), Error> {
        block_on(restore::restore_subjects(self.removals(), entries))
    }

    /// Repeats later holds and locked retention periods in a restored database that is not in use
    /// yet. Blocks, and lists every later rule that the database lacked. Call it after
    /// [`Engine::reapply_erasures`], because verifiers reject an erasure that follows a lock.
    pub fn carry_over(&self, later: &LaterChanges) -> Result<Vec<LaterRule>, Error> {
        block_on(restore::carry_over(self.removals(), later))
    }

    /// Copies the records of later accesses into the audit trails of a database that is not in use
    /// yet, and marks each trail as incomplete after `kept_position`. Blocks.
    pub fn record_gap(
        &self,
        gap: TrailGap,
        kept_position: u64,
        later: &LaterChanges,
    ) -> Result<(), Error> {
        let audit = self.audit();
        let write =
            |tenant_id| block_on(later.accesses.write(audit, tenant_id, (gap, kept_position)));
        self.tenant_ids().into_iter().try_for_each(write)
    }

    /// Records in a tenant's audit trail that a restore skipped `count` erasure records.
    pub fn record_skipped_erasures(
        &self,
        tenant_id: u64,
        after_position: u64,
        count: u64,
    ) -> Result<(), Error> {
        block_on(restore::record_skipped(self.removals(), tenant_id, after_position, count))
    }
}

//! One running erasure or expiry: where its searches run, and how its batches commit.

use std::sync::Arc;
use std::time::Instant;

use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::{
    AppendResponse, Error, ErrorCode, EventBatch, OffsetRange, Operation, Response, Role,
    StreamOffset, limit,
};
use serde_json::Value;
use tokio::sync::OwnedMutexGuard;

use super::batch_contents::{expired_events, read_contents};
use super::removal_path::RemovalPath;
use super::rules::Rules;
use crate::audit::records::encode_record;
use crate::caller::{Caller, LOCAL_PRINCIPAL, Requester};
use crate::permissions;
use crate::queue::{
    Deadline, ExpirySurvivors, FilingBatch, LapsingOwners, RemovalBatch, RemovalChange,
    WriteOperation,
};
use crate::read::ReadPath;
use crate::read::usage::released_usage;
use crate::state::{Command, Filing, Retention};
use crate::sync::lock;
use crate::unique;

const ACTIVITY: &str = "the removal, which continues where it stopped if you repeat the call,";

/// The most that a ledger event adds to its record.
const EVENT_OVERHEAD_BYTES: usize = 48;

/// An expiry selects its events from the index, so repeating its search is cheaper than reading
/// more events than this. It does so only a few times, because rules may keep changing.
const MAX_READ_EVENTS: u64 = 1 << 20;
const MAX_CHEAP_SEARCHES: u32 = 3;

pub(crate) struct Task {
    pub(crate) path: Arc<RemovalPath>,
    pub(crate) caller: Arc<Caller>,
    /// Differs from the caller's only for a deleted tenant.
    pub(crate) tenant_id: u64,
    pub(crate) deadline: Deadline,
    /// Whether searches run on the thread that polls the task, instead of [`ReadPath::pool`].
    is_inline: bool,
    /// See [`RemovalBatch::valid_at`].
    valid_at: u64,
    /// See [`RemovalBatch::searched_at`].
    searched_at: u64,
    /// See [`RemovalBatch::rules`].
    rules: Arc<Retention>,
    /// The number of searches that it has begun.
    searches: u32,
    /// See [`RemovalBatch::time_ns`].
    pub(crate) time_ns: u64,
    /// Whether no client has asked for it, so that it cannot move the log to the clock's time.
    pub(crate) is_automatic: bool,
    /// Completes the TIMEOUT message.
    pub(crate) activity: &'static str,
    turn: Option<OwnedMutexGuard<()>>,
    /// Commands for the next commit.
    pub(crate) notes: Vec<Command>,
    /// See [`RemovalBatch::survivors`].
    pub(crate) survivors: Vec<Arc<ExpirySurvivors>>,
    /// See [`RemovalBatch::lapsing_owners`].
    pub(crate) lapsing_owners: Vec<Arc<LapsingOwners>>,
    /// See [`RemovalBatch::later_notes`].
    pub(crate) later_notes: Vec<Command>,
}

impl Task {
    pub(crate) fn new(path: Arc<RemovalPath>, caller: Arc<Caller>, deadline: Deadline) -> Task {
        let (tenant_id, is_inline) = (caller.tenant_id(), path.settings().is_none());
        Task {
            path,
            caller,
            tenant_id,
            deadline,
            is_inline,
            valid_at: 0,
            searched_at: 0,
            rules: Arc::default(),
            searches: 0,
            time_ns: 0,
            is_automatic: false,
            activity: ACTIVITY,
            turn: None,
            notes: Vec::new(),
            survivors: Vec::new(),
            lapsing_owners: Vec::new(),
            later_notes: Vec::new(),
        }
    }

    /// A task of the engine's own, without a deadline.
    pub(crate) fn local(path: &Arc<RemovalPath>, tenant_id: u64) -> Task {
        let caller = Arc::new(Caller::new(LOCAL_PRINCIPAL, tenant_id, Role::Admin, false));
        let deadline = Deadline::after(None, &path.writes.queue);
        Task { is_inline: true, ..Task::new(path.clone(), caller, deadline) }
    }

    /// A task of the engine's own that runs like this call, and ends by its deadline.
    pub(crate) fn as_database(&self) -> Task {
        let left = self.deadline.at().map(|at| at.saturating_duration_since(Instant::now()));
        let deadline = Deadline::after(left, &self.path.writes.queue);
        let local = Task::local(&self.path, self.tenant_id);
        Task { deadline, is_inline: self.is_inline, is_automatic: true, ..local }
    }

    pub(crate) fn authorize(&self, operation: Operation) -> Result<(), Error> {
        self.path.reads.check(&self.caller, operation)?;
        self.caller.check_removal(operation)?;
        permissions::check_removal_enabled(&self.path.reads.applied, operation.name())
    }

    /// Does work that may block on the disk.
    pub(crate) async fn run<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&ReadPath) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (reads, shared) = (&self.path.reads, self.path.reads.clone());
        reads.applied.check_open()?;
        if self.is_inline {
            return work(reads);
        }
        let done = reads.on_pool(&self.caller, move |_| work(&shared));
        self.deadline.bound(self.activity, done).await
    }

    /// Waits for the other tasks with this key of [`RemovalPath::turns`].
    pub(crate) async fn take_turn(&mut self, key: u64) -> Result<(), Error> {
        if self.turn.is_none() {
            let turn = lock(&self.path.turns).entry(key).or_default().clone();
            let turn = async { Ok(turn.lock_owned().await) };
            self.turn = Some(self.deadline.bound("waiting for another removal", turn).await?);
        }
        Ok(())
    }

    /// Takes the tenant's turn unless another removal has it.
    pub(crate) fn try_turn(&mut self) -> bool {
        if self.turn.is_none() {
            let turn = lock(&self.path.turns).entry(self.tenant_id).or_default().clone();
            self.turn = turn.try_lock_owned().ok();
        }
        self.turn.is_some()
    }

    /// Whether [`Task::begin`] has shown that this member leads.
    pub(crate) fn has_begun(&self) -> bool {
        self.valid_at > 0
    }

    /// Starts or restarts a search, as of a new entry.
    pub(crate) async fn begin(&mut self) -> Result<Rules, Error> {
        self.take_turn(self.tenant_id).await?;
        let begun = self.commit(RemovalChange::Begin).await?.unwrap_or_default();
        self.valid_at = begun.position;
        self.searched_at = begun.position;
        let clock = self.path.read_clock();
        let timestamp_ns = match self.is_automatic {
            true => begun.timestamp_ns,
            false => clock.check().map(|()| clock.wall_ns)?,
        };
        let mut rules = self.path.rules_at(self.tenant_id, &clock, timestamp_ns);
        (rules.position, self.time_ns) = (begun.position, rules.time.now_ns);
        self.rules = rules.retention.clone();
        self.searches += 1;
        Ok(rules)
    }

    /// Commits records with an audit record, and returns the offset of the latter. `None` if the
    /// search must restart.
    pub(crate) async fn record(
        &mut self,
        records: Vec<LedgerEntry>,
        unchanged: Vec<StreamOffset>,
        audit: Value,
    ) -> Result<Option<u64>, Error> {
        let is_validated = !records.is_empty();
        let (records, released_bytes) = self.with_released_usage(records).await?;
        let records = self.release_values(records).await?;
        let notes = std::mem::take(&mut self.notes);
        let sizes = records.iter().map(|record| record.encode().len() + EVENT_OVERHEAD_BYTES);
        let note_sizes = notes.iter().chain(&self.later_notes).map(|note| note.encode().len());
        let survivors = std::mem::take(&mut self.survivors);
        let mark_sizes = survivors
            .iter()
            .map(|it| it.note.stored_bytes() + 2 * it.interruptions.as_slice().len());
        // A receipt's proof goes to outsiders, who must not learn the token or the address.
        let source = self.caller.source().filter(|_| audit["event"] != "erasure_completed");
        let by = Requester::new(self.caller.origin(), source.map(|source| &**source));
        let batch = RemovalBatch {
            valid_at: self.valid_at,
            searched_at: self.searched_at,
            rules: self.rules.clone(),
            contents: None,
            time_ns: self.time_ns,
            is_automatic: self.is_automatic,
            unchanged,
            bytes: sizes.chain(note_sizes).chain(mark_sizes).sum(),
            later_notes: std::mem::take(&mut self.later_notes),
            released_bytes,
            notes,
            survivors,
            lapsing_owners: std::mem::take(&mut self.lapsing_owners),
            records,
            audit_tenant_id: self.caller.tenant_id(),
            audit: encode_record(by, audit)?,
        };
        let Some(done) = self.commit_batch(Box::new(batch)).await? else { return Ok(None) };
        if is_validated {
            self.valid_at = done.position;
        }
        Ok(Some(done.first_offset))
    }

    /// The committer cannot read events, so it rejects a batch that a new rule may cover. The batch
    /// is then sent again with its contents, and only a rule that covers them rejects it.
    async fn commit_batch(
        &mut self,
        mut batch: Box<RemovalBatch>,
    ) -> Result<Option<AppendResponse>, Error> {
        if let Some(done) = self.commit(RemovalChange::Record(batch.clone())).await? {
            return Ok(Some(done));
        }
        let is_large = expired_events(&batch.records) > MAX_READ_EVENTS;
        if !self.have_rules_changed() || (is_large && self.searches <= MAX_CHEAP_SEARCHES) {
            return Ok(None);
        }
        let read = self.run(move |reads| {
            batch.contents = Some(read_contents(reads, &batch.records)?);
            Ok(batch)
        });
        match read.await {
            Ok(batch) => self.commit(RemovalChange::Record(batch)).await,
            // A new search may not need the damaged block.
            Err(error) if error.code == ErrorCode::Corruption => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn have_rules_changed(&self) -> bool {
        let catalogue = self.path.reads.applied.catalogue();
        let tenant = catalogue.tenant(self.tenant_id);
        tenant.is_some_and(|tenant| !Arc::ptr_eq(&tenant.retention, &self.rules))
    }

    pub(crate) fn filing_note(&self, reference: Hash, filing: Filing) -> Command {
        Command::SetFiling { tenant_id: self.tenant_id, reference, filing }
    }

    /// Commits a request's filings after its notes. With `subjects`, there is one filing, and the
    /// result is that filing with the place of its event.
    pub(crate) async fn file(
        &mut self,
        (reference, notes): (Hash, Vec<Command>),
        filings: Vec<Filing>,
        subjects: Option<Vec<u8>>,
        audit: Value,
    ) -> Result<Option<Filing>, Error> {
        let id = filings.first().map(|filing| filing.id);
        let audit = encode_record(self.caller.requester(), audit)?;
        let noted = filings.iter().map(|filing| self.filing_note(reference, filing.clone()));
        let bytes = noted.chain(notes.clone()).map(|note| note.encode().len()).sum::<usize>()
            + subjects.as_ref().map_or(0, Vec::len)
            + audit.payload().len();
        let subjects = subjects.map(|event| EventBatch::from_events([event])).transpose()?;
        let batch = FilingBatch { reference, notes, filings, subjects, audit, bytes };
        self.commit(RemovalChange::File(Box::new(batch))).await?;
        let catalogue = self.path.reads.applied.catalogue();
        let request = catalogue.removals.requests().get(self.tenant_id, &reference);
        Ok(request.and_then(|it| it.filings.iter().rfind(|filing| Some(filing.id) == id).cloned()))
    }

    /// Adds the usage that records free, if the tenant has a quota.
    async fn with_released_usage(
        &mut self,
        records: Vec<LedgerEntry>,
    ) -> Result<(Vec<LedgerEntry>, Option<u64>), Error> {
        let has_quota = self.path.reads.applied.catalogue().quota(self.tenant_id).is_some();
        if !has_quota || records.is_empty() {
            return Ok((records, None));
        }
        self.run(move |reads| released_usage(reads, &records).map(|bytes| (records, Some(bytes))))
            .await
    }

    /// Adds the notes that keep these records from reviving unique values.
    async fn release_values(
        &mut self,
        records: Vec<LedgerEntry>,
    ) -> Result<Vec<LedgerEntry>, Error> {
        let tenant_id = self.tenant_id;
        let is_needed = self.path.reads.applied.catalogue().unique_indexes(tenant_id).count() > 0;
        if !is_needed || records.is_empty() {
            return Ok(records);
        }
        let released = self.run(move |reads| {
            unique::released_values(reads, tenant_id, &records).map(|notes| (records, notes))
        });
        let (records, mut notes) = released.await?;
        self.notes.append(&mut notes);
        Ok(records)
    }

    /// Commits the notes, if there are any, without records.
    pub(crate) async fn commit_notes(&mut self) -> Result<(), Error> {
        let notes = std::mem::take(&mut self.notes);
        if notes.is_empty() {
            return Ok(());
        }
        self.commit(RemovalChange::Notes(notes)).await.map(drop)
    }

    pub(crate) async fn commit(
        &self,
        change: RemovalChange,
    ) -> Result<Option<AppendResponse>, Error> {
        let operation = WriteOperation::Removal { tenant_id: self.tenant_id, change };
        match self.path.writes.run_on_commit_thread(operation, self.deadline.at()).await? {
            Ok(Some(Response::Append(done))) => Ok(Some(done)),
            Ok(_) => Ok(None),
            Err(error) if error.code == ErrorCode::Timeout => Err(self.deadline.error(ACTIVITY)),
            Err(mut error) => {
                // Earlier batches may have committed.
                error.no_effect = false;
                Err(error)
            }
        }
    }

    /// Compacts, if the settings ask for that before a call returns.
    pub(crate) async fn finish(mut self) -> Result<(), Error> {
        self.turn = None;
        let (path, tenant_id) = (self.path.clone(), self.tenant_id);
        if !path.owns_log() || !path.settings().is_some_and(|settings| settings.compacts_in_call) {
            return Ok(());
        }
        self.run(move |_| path.compact_tenant(tenant_id)).await.map_err(|error| {
            let detail =
                format!("the events are unreadable, but still in the files: {}", error.detail);
            error.with_detail(detail)
        })
    }
}

/// Counts events, and lists their ranges up to the limit.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) events: u64,
    pub(crate) ranges: Vec<OffsetRange>,
    pub(crate) is_truncated: bool,
}

impl Tally {
    pub(crate) fn add(&mut self, stream_id: u64, first_offset: u64, end_offset: u64) {
        self.events += end_offset - first_offset;
        let is_full = self.ranges.len() as u64 >= limit::REMOVAL_RANGES;
        match self.ranges.last_mut() {
            Some(last) if (last.stream_id, last.end_offset) == (stream_id, first_offset) => {
                last.end_offset = end_offset;
            }
            _ if is_full => self.is_truncated = true,
            _ => self.ranges.push(OffsetRange { stream_id, first_offset, end_offset }),
        }
    }
}

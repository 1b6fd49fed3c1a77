//! Decides on operations in their order, and builds the log's entries from them: offsets, times and
//! chain hashes.
//!
//! Decisions of a group rest on the applied state and on what earlier operations of the group have
//! decided. Nothing of it counts until the log holds the entries.

use std::cell::Cell;
use std::collections::hash_map::Entry;

use kimberlite_log::{EntryDraft, EntryKind, LogSpace, RequestRow};
use kimberlite_wire::block::BlockWriter;
use kimberlite_wire::{Error, EventBatch};

use super::bodies;
use super::staged::{BlockSink, StagedChanges, StagedStream, StagedTenant};
use crate::clock::{ClockReading, STALL_STEP_NS, TOLERANCE_NS};
use crate::queue::{AppendEvents, CommitJob, CommitResult, WriteOperation};
use crate::state::{
    AppliedState, Catalogue, Command, EngineStateMachine, Producers, Retention, RetentionTime,
    tenant_not_found,
};
use crate::sync::{Ordering, RwLockReadGuard};

/// A group that has reached this many bytes of blocks takes no more operations.
pub(super) const GROUP_BYTES: usize = 8 << 20;
/// A group that has reached this many operations takes no more.
const GROUP_OPERATIONS: usize = 65_536;

/// What the next entry gets: carried from group to group.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextEntry {
    pub(super) index: u64,
    /// `None` if the next group must begin an epoch.
    pub(super) epoch: Option<u64>,
    /// The number of the last entry within the epoch.
    pub(super) ordinal: u64,
    /// The time of all entries of the group.
    pub(super) timestamp_ns: u64,
    pub(super) clock: ClockReading,
}

/// The log space that a group may use.
pub(super) struct SpaceLimit<'a> {
    pub(super) left: LogSpace,
    /// The result of operations whose entries do not fit.
    pub(super) error: &'a Error,
}

/// A group of operations that one write makes durable.
pub(super) struct CommitGroup<'a> {
    pub(super) catalogue: RwLockReadGuard<'a, Catalogue>,
    pub(super) applied: &'a AppliedState,
    pub(super) producers: &'a Producers,
    pub(super) streams_per_tenant: u64,
    pub(super) staged: StagedChanges,
    pub(super) is_recovering: bool,
    next_entry: NextEntry,
    drafts: Vec<EntryDraft>,
    /// The producers' appends in the current append entry.
    pub(super) rows: Vec<RequestRow>,
    /// The streams of the current append entry, in the order of their first append.
    streams: Vec<u64>,
    sink: BlockSink,
    pub(super) bytes: usize,
    operations: usize,
    /// Whether it takes no more operations, however few it has.
    pub(super) is_ended: bool,
    /// Set while the current operation must not add an entry.
    no_space: Option<Error>,
    /// Set when [`CommitGroup::check_space`] rejects an operation.
    pub(super) has_denied_space: Cell<bool>,
}

impl<'a> CommitGroup<'a> {
    /// Starts a group that writes its blocks into `buffer`, which is empty.
    pub(super) fn new(
        machine: &'a EngineStateMachine,
        next_entry: NextEntry,
        buffer: Vec<u8>,
    ) -> CommitGroup<'a> {
        let catalogue = machine.applied.catalogue();
        let staged = StagedChanges {
            last_stream_id: catalogue.last_stream_id(),
            last_producer_id: machine.producers.last_id(),
            ..StagedChanges::default()
        };
        CommitGroup {
            catalogue,
            applied: &machine.applied,
            producers: &machine.producers,
            streams_per_tenant: machine.streams_per_tenant,
            staged,
            is_recovering: machine.applied.is_recovering.load(Ordering::Relaxed),
            next_entry,
            drafts: Vec::new(),
            rows: Vec::new(),
            streams: Vec::new(),
            sink: BlockSink::new(buffer, next_entry.timestamp_ns),
            bytes: 0,
            operations: 0,
            is_ended: false,
            no_space: None,
            has_denied_space: Cell::new(false),
        }
    }

    /// Whether it holds as much as one write should.
    pub(super) fn is_full(&self) -> bool {
        self.is_ended || self.bytes >= GROUP_BYTES || self.operations >= GROUP_OPERATIONS
    }

    /// The entries to write, and what the entry after them gets.
    pub(super) fn finish(mut self) -> (Vec<EntryDraft>, NextEntry) {
        self.finish_append_entry();
        (self.drafts, self.next_entry)
    }

    /// Like [`CommitGroup::add`], within a limit. A job that needs no entry, such as a retry, gets
    /// its usual result even if no space is left.
    pub(super) fn add_within(
        &mut self,
        job: &CommitJob,
        limit: &mut SpaceLimit<'_>,
    ) -> CommitResult {
        let bytes = job.bytes() as u64;
        let fits = limit.left.holds(bytes, job.may_use_reserve());
        self.no_space = (!fits).then(|| limit.error.clone().without_effect());
        let result = self.add(&job.operation);
        self.no_space = None;
        if fits && result.is_ok() {
            limit.left = limit.left.after(bytes);
        }
        result
    }

    /// Every operation calls this before it stages its first change.
    pub(super) fn check_space(&self) -> Result<(), Error> {
        let Some(error) = &self.no_space else { return Ok(()) };
        self.has_denied_space.set(true);
        Err(error.clone())
    }

    /// Decides on an operation. The result holds once the group's entries are durable.
    pub(super) fn add(&mut self, operation: &WriteOperation) -> CommitResult {
        self.operations += 1;
        self.check_not_frozen(operation)?;
        match operation {
            WriteOperation::Move(step) => self.move_tenant(step).map(|()| None),
            WriteOperation::Append(append) => self.append(append).map(Some),
            WriteOperation::Transact(transaction) => self.transact(transaction).map(Some),
            WriteOperation::AppendIf(write, guards) => self.append_if(write, guards).map(Some),
            WriteOperation::Reader { caller, change } => self.change_reader(caller, change),
            WriteOperation::SetView { caller, view } => self.set_view(caller, view),
            WriteOperation::SetIndex { caller, index, is_dropped, checked } => {
                self.set_index(caller, index, *is_dropped, checked.as_deref())
            }
            WriteOperation::SetAppendRule { caller, rule } => {
                self.set_append_rule(caller, rule).map(Some)
            }
            WriteOperation::Quota { tenant_id, request } => self.change_quota(*tenant_id, request),
            WriteOperation::Retention { caller, change } => {
                self.change_retention(caller, change).map(Some)
            }
            WriteOperation::CreateStream { caller, name, data_class, hashes_writers } => {
                self.create_stream(caller, name, *data_class, *hashes_writers).map(Some)
            }
            WriteOperation::OpenProducer { caller } => self.open_producer(caller).map(Some),
            WriteOperation::CreateTenant { caller, tenant_id } => {
                self.create_tenant(caller.as_deref(), *tenant_id).map(Some)
            }
            WriteOperation::DeleteTenant { caller, tenant_id } => {
                self.delete_tenant(caller, *tenant_id).map(Some)
            }
            WriteOperation::Audit { tenant_id, events, .. } => {
                self.audit(*tenant_id, events).map(|()| None)
            }
            WriteOperation::OwnAudit { tenant_id, events } => {
                // The proof of an attestation discloses its whole block.
                self.finish_append_entry();
                let result = self.audit(*tenant_id, events);
                self.finish_append_entry();
                result.map(|()| None)
            }
            WriteOperation::FindingsKey { tenant_id, event } => {
                self.store_findings_key(*tenant_id, event).map(|()| None)
            }
            WriteOperation::LedgerHeads { tenant_id, heads, .. } => {
                self.add_heads(*tenant_id, heads).map(|()| None)
            }
            WriteOperation::LedgerRestore { tenant_id, previous_log_id } => {
                self.add_restore(*tenant_id, *previous_log_id).map(|()| None)
            }
            WriteOperation::Removal { tenant_id, change } => self.remove(*tenant_id, change),
            WriteOperation::PassTime { timestamp_ns } => {
                self.check_space()?;
                self.pass_time(*timestamp_ns);
                Ok(None)
            }
            WriteOperation::ExpireProducers => {
                self.check_space()?;
                self.expire_idle_producers();
                Ok(None)
            }
        }
    }

    /// The end of a stream, if the stream exists.
    pub(super) fn stream(&mut self, stream_id: u64) -> Option<&mut StagedStream> {
        match self.staged.streams.entry(stream_id) {
            Entry::Occupied(staged) => Some(staged.into_mut()),
            Entry::Vacant(_) if self.staged.deleted.contains(&stream_id) => None,
            Entry::Vacant(vacant) => {
                let stream = self.catalogue.stream(stream_id)?;
                let (tenant_id, class) = (stream.identity.tenant_id, stream.identity.data_class);
                let staged = StagedStream::new(
                    tenant_id,
                    stream_id,
                    stream.is_internal(),
                    class,
                    stream.head(),
                );
                Some(vacant.insert(staged))
            }
        }
    }

    /// Adds events to the current append entry.
    pub(super) fn add_events(
        &mut self,
        stream_id: u64,
        events: &AppendEvents,
        writer: &BlockWriter,
    ) {
        // The caller has looked the stream up, which staged it.
        let Some(stream) = self.staged.streams.get_mut(&stream_id) else { return };
        if !std::mem::replace(&mut stream.is_in_entry, true) {
            self.streams.push(stream_id);
        }
        stream.set_writer(writer, &mut self.sink);
        match events {
            AppendEvents::Small(batch) => {
                let separates = self.applied.signs()
                    && !stream.is_internal
                    && bodies::unpacked_class(&self.catalogue, stream_id).is_some();
                stream.push_small(batch, separates, &mut self.sink);
            }
            AppendEvents::Separate(bodies) => stream.push_separate(bodies, &mut self.sink),
            AppendEvents::Bodies(bodies) => {
                for body in bodies {
                    stream.push_body(body, &mut self.sink);
                }
            }
        }
    }

    /// TENANT_NOT_FOUND unless the tenant exists.
    pub(super) fn check_tenant(&self, tenant_id: u64) -> Result<(), Error> {
        match self.staged.tenants.get(&tenant_id) {
            Some(StagedTenant::Created { .. }) => Ok(()),
            Some(StagedTenant::Deleted { .. }) => Err(tenant_not_found(tenant_id)),
            None => self.catalogue.live(tenant_id).map(|_| ()),
        }
    }

    /// Adds records to a tenant's audit stream. TENANT_NOT_FOUND unless the tenant exists.
    pub(super) fn audit(&mut self, tenant_id: u64, events: &EventBatch) -> Result<(), Error> {
        let stream_id = match self.staged.tenants.get(&tenant_id) {
            Some(StagedTenant::Created { audit_stream_id, .. }) => *audit_stream_id,
            Some(StagedTenant::Deleted { .. }) => return Err(tenant_not_found(tenant_id)),
            None => {
                // Callers that write to every trail expect this error, also after a move.
                let tenant = self.catalogue.tenant(tenant_id);
                tenant.ok_or_else(|| tenant_not_found(tenant_id))?.audit.identity.stream_id
            }
        };
        self.check_space()?;
        let events = self.with_clock(events)?;
        self.entry_index();
        if self.stream(stream_id).is_some() {
            self.add_events(
                stream_id,
                &AppendEvents::Small(events.clone()),
                &BlockWriter::Number(0),
            );
        }
        self.bytes += events.payload().len();
        Ok(())
    }

    /// Adds the field `clock_ns` to audit records whose timestamp is not the clock's time.
    fn with_clock(&self, records: &EventBatch) -> Result<EventBatch, Error> {
        let wall_ns = self.next_entry.clock.wall_ns;
        if wall_ns.abs_diff(self.timestamp_ns()) <= TOLERANCE_NS {
            return Ok(records.clone());
        }
        let end = format!(",\"clock_ns\":{wall_ns}}}");
        let extend = |record: &[u8]| match record.strip_suffix(b"}") {
            Some(fields) => [fields, end.as_bytes()].concat(),
            None => record.to_vec(),
        };
        EventBatch::from_events(Vec::from_iter(records.iter().map(extend)))
    }

    /// The time by which the group measures a tenant's periods.
    pub(super) fn retention_time(&self, tenant_id: u64, retention: &Retention) -> RetentionTime {
        let clock = &self.next_entry.clock;
        RetentionTime::at(&self.catalogue, (tenant_id, retention), clock, self.timestamp_ns())
    }

    /// The index of the current entry. Begins an epoch first if one is due.
    pub(super) fn entry_index(&mut self) -> u64 {
        let is_first = self.drafts.is_empty();
        if self.next_entry.epoch.is_none() {
            self.next_entry.epoch = Some(self.next_entry.index);
            self.next_entry.ordinal = 0;
            self.push_draft(EntryKind::Begin, Vec::new());
        }
        let NextEntry { clock, timestamp_ns, .. } = self.next_entry;
        let random_ns = timestamp_ns.saturating_sub(STALL_STEP_NS);
        if is_first && clock.is_behind_log() && random_ns > clock.log_ns {
            // An empty entry takes the random step, so that the usual one still marks the stall.
            if self.drafts.is_empty() {
                self.next_entry.ordinal += 1;
                self.push_draft(EntryKind::Time, Vec::new());
            }
            self.drafts[0].timestamp_ns = random_ns;
        }
        self.next_entry.index
    }

    /// A position by which all that was decided so far is in the log, without adding an entry.
    pub(super) fn decided_position(&self) -> u64 {
        self.next_entry.index - u64::from(self.streams.is_empty())
    }

    /// The time of the group's entries.
    pub(super) fn timestamp_ns(&self) -> u64 {
        self.next_entry.timestamp_ns
    }

    /// Adds an entry that holds a command; returns its index.
    pub(super) fn push_command(&mut self, command: &Command) -> u64 {
        self.finish_append_entry();
        let index = self.entry_index();
        self.next_entry.ordinal += 1;
        self.push_draft(EntryKind::Command, command.encode());
        index
    }

    /// Prepares for an entry that 0.1.1 would misread: makes that release refuse the log. Fails,
    /// and stages nothing, while a cluster member runs it or if no space is left.
    pub(super) fn require_format_6(&mut self, feature: &str) -> Result<(), Error> {
        if self.catalogue.has_format_6 || self.staged.has_format_6 {
            return Ok(());
        }
        self.applied.check_format_6(feature)?;
        self.check_space()?;
        self.push_command(&Command::RequireFormat6);
        self.staged.has_format_6 = true;
        Ok(())
    }

    pub(super) fn pass_time(&mut self, timestamp_ns: u64) {
        // Even if the group's time is past it already, the log must say so before anybody relies on
        // it.
        self.finish_append_entry();
        self.entry_index();
        let later_ns = self.next_entry.timestamp_ns.max(timestamp_ns.saturating_add(1));
        self.next_entry.timestamp_ns = later_ns;
        self.sink.timestamp_ns = later_ns;
        self.next_entry.ordinal += 1;
        self.push_draft(EntryKind::Time, Vec::new());
    }

    /// Gives the following entries a time that a migration supplies, and lets the clock show it.
    pub(super) fn supply_time(&mut self, timestamp_ns: u64) {
        debug_assert!(timestamp_ns >= self.next_entry.timestamp_ns);
        debug_assert!(self.catalogue.migration_end().is_none());
        self.finish_append_entry();
        self.next_entry.timestamp_ns = timestamp_ns;
        self.next_entry.clock.wall_ns = timestamp_ns;
        self.sink.timestamp_ns = timestamp_ns;
    }

    /// Ends the current append entry, if it has events.
    pub(super) fn finish_append_entry(&mut self) {
        if self.streams.is_empty() {
            return;
        }
        for stream_id in self.streams.drain(..) {
            if let Some(stream) = self.staged.streams.get_mut(&stream_id) {
                stream.flush(&mut self.sink);
                stream.is_in_entry = false;
            }
        }
        self.next_entry.ordinal += 1;
        self.push_draft(EntryKind::Append, Vec::new());
    }

    fn push_draft(&mut self, kind: EntryKind, command: Vec<u8>) {
        let (mut rows, mut blocks, mut block_count) = (Vec::new(), Vec::new(), 0);
        if kind == EntryKind::Append {
            rows = std::mem::take(&mut self.rows);
            blocks = std::mem::take(&mut self.sink.blocks);
            block_count = std::mem::take(&mut self.sink.block_count);
        }
        let mut draft = EntryDraft {
            kind,
            // Every entry comes after one that began the epoch.
            epoch: self.next_entry.epoch.unwrap_or(self.next_entry.index),
            ordinal: self.next_entry.ordinal,
            timestamp_ns: self.next_entry.timestamp_ns,
            rows,
            command,
            blocks,
            block_count,
        };
        draft.bind_blocks();
        self.drafts.push(draft);
        self.next_entry.index += 1;
    }
}

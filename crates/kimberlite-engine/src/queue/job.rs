//! What the committer is asked to do.

use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;

use kimberlite_proof::{Head, LedgerEntry};
use kimberlite_wire::block::{BlockWriter, Hash};
use kimberlite_wire::{
    AppendKey, ClaimReaderRequest, CommitReaderRequest, DataClass, Error, EventBatch,
    GroupHeartbeatRequest, GroupState, MoveAction, MoveEndAction, MoveTenantRequest, Operation,
    PlaceHoldRequest, ReleaseHoldRequest, ResolveParkedRequest, Response, RewindReaderRequest,
    SetPolicyRequest, StreamOffset, Tags, WaitingEvent, WorkerReport,
};
use tokio::sync::watch;

use super::batch_contents::BatchContents;
use super::guards::WriteGuards;
use super::reply::ReplySender;
use super::subject_watch::ExpirySurvivors;
use super::unique_guards::{CheckedStream, LapsingOwners, UniqueGuard};
use crate::caller::Caller;
use crate::clock::TimeDemand;
use crate::state::{
    AppendRule, Command, FieldIndex, Filing, Requirements, Retention, Successor, View,
};

/// The largest append, in bytes, that is copied about as quickly as one thread wakes another.
const MAX_INLINE_APPEND_BYTES: usize = 256 << 10;

/// One operation on its way to the log.
#[derive(Debug)]
pub(crate) struct CommitJob {
    pub(crate) operation: WriteOperation,
    pub(crate) reply: ReplyTo,
    /// An operation that has not begun by then is refused with TIMEOUT.
    pub(crate) deadline: Option<Instant>,
}

/// An operation that adds entries to the log.
#[derive(Debug)]
pub(crate) enum WriteOperation {
    Append(AppendOperation),
    Transact(Transaction),
    /// A transaction or, if its request names a stream, a single append.
    AppendIf(Transaction, Box<WriteGuards>),
    /// Changes a named reader.
    Reader {
        caller: Arc<Caller>,
        change: ReaderChange,
    },
    SetView {
        caller: Arc<Caller>,
        view: Box<View>,
    },
    SetIndex {
        caller: Arc<Caller>,
        index: Box<FieldIndex>,
        is_dropped: bool,
        /// Makes the index unique. The operation then shares its group with no other.
        checked: Option<Box<CheckedStream>>,
    },
    SetAppendRule {
        caller: Arc<Caller>,
        rule: Box<AppendRule>,
    },
    Quota {
        tenant_id: u64,
        request: QuotaRequest,
    },
    Retention {
        caller: Arc<Caller>,
        change: RetentionChange,
    },
    CreateStream {
        caller: Arc<Caller>,
        name: String,
        data_class: DataClass,
        hashes_writers: bool,
    },
    OpenProducer {
        caller: Arc<Caller>,
    },
    /// Without a caller where the configuration or an embedding program asks for the tenant.
    CreateTenant {
        caller: Option<Arc<Caller>>,
        tenant_id: u64,
    },
    DeleteTenant {
        caller: Arc<Caller>,
        tenant_id: u64,
    },
    /// Adds records to a tenant's audit stream.
    Audit {
        tenant_id: u64,
        events: EventBatch,
        /// Set for refusals, which leave the reserve of a full disk to the records of reads.
        spares_reserve: bool,
    },
    /// Like `Audit`, for what the server does on its own, such as applying its configuration.
    /// The records share their block with no others.
    OwnAudit {
        tenant_id: u64,
        events: EventBatch,
    },
    /// Stores a key for the findings in a tenant's audit records.
    FindingsKey {
        tenant_id: u64,
        event: EventBatch,
    },
    /// Creates a tenant's ledger if necessary, and adds the heads that are still new.
    LedgerHeads {
        tenant_id: u64,
        heads: Vec<Head>,
        /// Whether an erasure needs them, which must also finish on a full disk.
        is_for_receipt: bool,
    },
    /// Adds a `restore` record to a tenant's ledger.
    LedgerRestore {
        tenant_id: u64,
        previous_log_id: [u8; 16],
    },
    /// A step of a tenant's move. It shares its group with no other operation.
    Move(Box<MoveRequest>),
    Removal {
        tenant_id: u64,
        change: RemovalChange,
    },
    /// Makes every later entry have a later timestamp than this one.
    PassTime {
        timestamp_ns: u64,
    },
    /// Forgets producers that were idle for too long.
    ExpireProducers,
}

/// The action that a request's number stands for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MoveKind {
    Step(MoveAction),
    End(MoveEndAction),
}

/// A step of a tenant's move, with the identity of the database that takes it.
#[derive(Debug)]
pub(crate) struct MoveRequest {
    pub(crate) caller: Arc<Caller>,
    pub(crate) action: MoveKind,
    pub(crate) request: MoveTenantRequest,
    pub(crate) log_id: [u8; 16],
    /// The database's public keys.
    pub(crate) keys: Vec<String>,
    /// The databases that may take over protected events; `None` allows any.
    pub(crate) successors: Option<Arc<[Successor]>>,
    pub(crate) tags: Tags,
    pub(crate) now_ns: u64,
}

/// The tagged fields of `set_policy`.
#[derive(Clone, Debug, Default)]
pub(crate) struct PolicyTags {
    pub(crate) delete_empty: bool,
    pub(crate) summaries: crate::state::SummaryRule,
}

/// A change to a tenant's holds or policies.
#[derive(Debug)]
pub(crate) enum RetentionChange {
    SetPolicy(SetPolicyRequest, PolicyTags),
    PlaceHold(PlaceHoldRequest),
    ReleaseHold(ReleaseHoldRequest),
}

/// A step of setting a tenant's quota.
#[derive(Debug)]
pub(crate) enum QuotaRequest {
    /// Starts counting blocks. The response has the position up to which to measure the others.
    Start,
    /// `measured` is needed unless the tenant has a quota.
    Set { caller: Arc<Caller>, max_bytes: u64, measured: Option<MeasuredUsage> },
}

/// A tenant's usage at a position, according to the index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasuredUsage {
    pub(crate) position: u64,
    pub(crate) bytes: u64,
}

/// A step of an erasure or expiry.
#[derive(Debug)]
pub(crate) enum RemovalChange {
    /// Logs the time if it is proven. Unlike `PassTime`, it also confirms that this member leads.
    Begin,
    /// Ends a suspension of expiry, with an audit record.
    Resume {
        audit: EventBatch,
        confirmed_ns: Option<u64>,
    },
    File(Box<FilingBatch>),
    Record(Box<RemovalBatch>),
    /// Commands of format 3, which are dropped while a member does not support it.
    Notes(Vec<Command>),
}

/// New or changed filings of one erasure request. They need member format 5.
#[derive(Debug)]
pub(crate) struct FilingBatch {
    pub(crate) reference: kimberlite_proof::Hash,
    /// The notes that precede the filings.
    pub(crate) notes: Vec<Command>,
    pub(crate) filings: Vec<Filing>,
    /// The event that stores the subjects of the only filing.
    pub(crate) subjects: Option<EventBatch>,
    pub(crate) audit: EventBatch,
    /// The approximate stored size.
    pub(crate) bytes: usize,
}

/// Ledger records and their audit record, which get an entry of their own.
#[derive(Clone, Debug)]
pub(crate) struct RemovalBatch {
    /// The records are rejected if the tenant has a removal after this position.
    pub(crate) valid_at: u64,
    /// The position at which the search began. Later summary types reject a stream's expiry.
    pub(crate) searched_at: u64,
    /// The rules that the search followed. A later rule rejects the records that it covers.
    pub(crate) rules: Arc<Retention>,
    /// Without them, a later rule rejects the records that it may cover.
    pub(crate) contents: Option<BatchContents>,
    /// The time by which they were selected, which the log and the clock must both have reached.
    pub(crate) time_ns: u64,
    pub(crate) is_automatic: bool,
    /// They are also rejected unless these streams still have these next offsets.
    pub(crate) unchanged: Vec<StreamOffset>,
    pub(crate) records: Vec<LedgerEntry>,
    /// As in [`RemovalChange::Notes`]. They precede the records.
    pub(crate) notes: Vec<Command>,
    /// The marks of the expiry records, which also precede them.
    pub(crate) survivors: Vec<Arc<ExpirySurvivors>>,
    /// The records are also rejected if any of these subjects has a new event.
    pub(crate) lapsing_owners: Vec<Arc<LapsingOwners>>,
    /// These follow the records, so that they never survive a crash without them.
    pub(crate) later_notes: Vec<Command>,
    /// The usage that the records free. They are rejected without it if the tenant has a quota.
    pub(crate) released_bytes: Option<u64>,
    /// The approximate stored size of the records and notes.
    pub(crate) bytes: usize,
    pub(crate) audit_tenant_id: u64,
    pub(crate) audit: EventBatch,
}

/// What is asked about a named reader or worker group.
#[derive(Debug)]
pub(crate) enum ReaderChange {
    Claim {
        claim: ClaimReaderRequest,
        removal_notices: bool,
        accepts_gap: bool,
    },
    Heartbeat(Arc<Heartbeat>),
    ResolveParked {
        request: ResolveParkedRequest,
        skips_blocking: bool,
    },
    Rewind(RewindReaderRequest),
    Commit {
        commit: CommitReaderRequest,
        accepts_gap: bool,
    },
    Delete {
        name: String,
    },
    /// Nothing: the caller only needs this member to lead, with the leases that it knows.
    Look(Operation),
}

/// A worker's heartbeat with its tagged fields.
#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    pub(crate) request: GroupHeartbeatRequest,
    pub(crate) report: Option<WorkerReport>,
    pub(crate) waiting: Vec<WaitingEvent>,
    pub(crate) settled_removal: Option<u64>,
    pub(crate) accepts_gap: bool,
    pub(crate) abandons_batch: bool,
    pub(crate) leaves_handler: bool,
    /// The committer puts the tagged field of the response here.
    pub(crate) state: crate::sync::Mutex<Option<GroupState>>,
}

impl ReaderChange {
    /// An estimate of what it adds to the log beyond a reader's record.
    fn bytes(&self) -> usize {
        match self {
            ReaderChange::Heartbeat(beat) => {
                let attempts = beat.report.as_ref().map_or(0, |report| report.attempts.len());
                56 * (beat.request.commits.len() + beat.waiting.len())
                    + 384 * (beat.request.outcomes.len() + attempts)
            }
            ReaderChange::ResolveParked { .. } | ReaderChange::Rewind(_) => 64 << 10,
            _ => 0,
        }
    }
}

/// A request with events: who sent it, and what tells it from others and from its repeats.
#[derive(Debug)]
pub(crate) struct EventsRequest {
    pub(crate) caller: Arc<Caller>,
    /// 0 for a transaction.
    pub(crate) stream_id: u64,
    pub(crate) producer_id: u64,
    pub(crate) sequence: u64,
    pub(crate) acked_below: u64,
    pub(crate) count: u32,
    pub(crate) digest: u32,
    pub(crate) payload_len: usize,
}

/// Events for one stream that the receiving thread has checked and, if they are many, split and
/// hashed.
#[derive(Debug)]
pub(crate) struct StreamEvents {
    pub(crate) stream_id: u64,
    pub(crate) expected_offset: u64,
    pub(crate) events: AppendEvents,
    /// `None` for the principal's number, which only the committer knows.
    pub(crate) writer: Option<BlockWriter>,
    /// What every event is already known to have, so that the committer need not check it.
    pub(crate) verified: Requirements,
    /// One for each unique index that the stream had when the append was submitted.
    pub(crate) unique: Vec<UniqueGuard>,
}

#[derive(Debug)]
pub(crate) struct AppendOperation {
    pub(crate) request: EventsRequest,
    pub(crate) append: StreamEvents,
}

#[derive(Debug)]
pub(crate) struct Transaction {
    pub(crate) request: EventsRequest,
    pub(crate) appends: Vec<StreamEvents>,
    pub(crate) unchanged: Vec<StreamOffset>,
}

/// The events of an append.
#[derive(Debug)]
pub(crate) enum AppendEvents {
    /// Few bytes, which may share a block with the events of other appends.
    Small(EventBatch),
    /// The bodies of blocks of their own.
    Bodies(Vec<BlockBody>),
    /// Blocks that each have one subject.
    Separate(Box<BlockBodies>),
}

impl AppendEvents {
    /// The events in order, in one or several batches.
    pub(crate) fn batches(&self) -> impl Iterator<Item = &EventBatch> {
        let (whole, bodies) = match self {
            AppendEvents::Small(batch) => (Some(batch), &[][..]),
            AppendEvents::Separate(bodies) => (Some(&bodies.events), &[][..]),
            AppendEvents::Bodies(bodies) => (None, &bodies[..]),
        };
        whole.into_iter().chain(bodies.iter().map(|body| &body.events))
    }

    pub(crate) fn count(&self) -> u32 {
        match self {
            AppendEvents::Small(batch) => batch.count(),
            AppendEvents::Separate(bodies) => bodies.events.count(),
            AppendEvents::Bodies(bodies) => bodies.iter().map(|body| body.events.count()).sum(),
        }
    }
}

/// The events of one block, with the digests of its body.
#[derive(Debug)]
pub(crate) struct BlockBody {
    pub(crate) events: EventBatch,
    pub(crate) digests: (Hash, u32),
    /// The writer with this block's salt.
    pub(crate) writer: BlockWriter,
}

/// The complete bodies of an append's blocks, in one buffer.
#[derive(Debug)]
pub(crate) struct BlockBodies {
    pub(crate) events: EventBatch,
    pub(crate) bytes: Vec<u8>,
    /// The end of each body in `bytes`, its number of events, and its digests.
    pub(crate) blocks: Vec<(usize, u32, (Hash, u32))>,
}

/// The response of an operation whose entries are durable; `None` for those that have none.
pub(crate) type CommitResult = Result<Option<Response>, Error>;

/// Who waits for the result of a job.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// The caller of an operation.
    Caller(ReplySender<CommitResult>),
    /// Everybody who waits for an audit record to be durable.
    AuditedReaders(watch::Sender<Option<Result<(), Error>>>),
    Nobody,
}

impl ReplyTo {
    /// Delivers the result and wakes the receiver.
    pub(crate) fn send(self, result: CommitResult) {
        if let Some(waker) = self.deliver(result) {
            waker.wake();
        }
    }

    /// Delivers the result and returns the waker of a caller that waits for it.
    pub(crate) fn deliver(self, result: CommitResult) -> Option<Waker> {
        match self {
            ReplyTo::Caller(sender) => sender.deliver(result),
            ReplyTo::AuditedReaders(sender) => {
                // Without readers nobody needs to know.
                let _ = sender.send(Some(result.map(drop)));
                None
            }
            ReplyTo::Nobody => None,
        }
    }
}

impl WriteOperation {
    /// The request of an append or a transaction.
    pub(crate) fn events_request(&self) -> Option<&EventsRequest> {
        match self {
            WriteOperation::Append(append) => Some(&append.request),
            WriteOperation::Transact(transaction) | WriteOperation::AppendIf(transaction, _) => {
                Some(&transaction.request)
            }
            _ => None,
        }
    }

    /// The request of an append or a transaction, and its events by stream.
    pub(crate) fn appends_mut(&mut self) -> Option<(&EventsRequest, &mut [StreamEvents])> {
        match self {
            WriteOperation::Append(AppendOperation { request, append }) => {
                Some((request, std::slice::from_mut(append)))
            }
            WriteOperation::Transact(write) | WriteOperation::AppendIf(write, _) => {
                Some((&write.request, &mut write.appends))
            }
            _ => None,
        }
    }

    /// Whether it must see every earlier write applied, and every later one must see it.
    pub(crate) fn needs_own_group(&self) -> bool {
        matches!(self, WriteOperation::Move(_) | WriteOperation::SetIndex { checked: Some(_), .. })
    }

    /// The key under which a repeat gets the same response, for events with a producer.
    pub(crate) fn append_key(&self) -> Option<AppendKey> {
        let request = self.events_request().filter(|request| request.producer_id != 0)?;
        Some(AppendKey { producer_id: request.producer_id, sequence: request.sequence })
    }
}

impl CommitJob {
    /// A job of the engine's own, whose result nobody waits for.
    pub(crate) fn internal(operation: WriteOperation) -> CommitJob {
        CommitJob { operation, reply: ReplyTo::Nobody, deadline: None }
    }

    /// Whether a client has asked for this change. No other may move the log to an unproven time.
    pub(crate) fn is_requested(&self) -> bool {
        self.time_demand() != TimeDemand::Own
    }

    /// Whether members of every format can apply its entries. These jobs keep reads, the start of a
    /// server and membership changes audited while a cluster waits for an upgrade.
    pub(crate) fn suits_every_format(&self) -> bool {
        matches!(
            self.operation,
            WriteOperation::Audit { .. }
                | WriteOperation::OwnAudit { .. }
                | WriteOperation::PassTime { .. }
                | WriteOperation::ExpireProducers
                | WriteOperation::CreateTenant { caller: None, .. }
                | WriteOperation::Reader { change: ReaderChange::Look(_), .. }
                | WriteOperation::Removal { change: RemovalChange::Begin, .. }
        )
    }

    pub(crate) fn time_demand(&self) -> TimeDemand {
        match &self.operation {
            WriteOperation::Removal { change: RemovalChange::Record(batch), .. }
                if batch.is_automatic =>
            {
                TimeDemand::Own
            }
            WriteOperation::Removal {
                change: RemovalChange::Begin | RemovalChange::Notes(_),
                ..
            }
            | WriteOperation::Reader { change: ReaderChange::Look(_), .. }
            | WriteOperation::CreateTenant { caller: None, .. }
            | WriteOperation::OwnAudit { .. }
            | WriteOperation::Audit { spares_reserve: true, .. }
            | WriteOperation::ExpireProducers => TimeDemand::Own,
            WriteOperation::Audit { .. } | WriteOperation::FindingsKey { .. } => TimeDemand::Read,
            _ => TimeDemand::Write,
        }
    }

    /// About how many bytes it holds while it waits.
    pub(crate) fn bytes(&self) -> usize {
        /// What a job takes besides its events.
        const OVERHEAD: usize = 512;
        /// A head with its length and the longest subject.
        const HEAD_BYTES: usize = 120;
        OVERHEAD
            + match &self.operation {
                WriteOperation::Audit { events, .. } | WriteOperation::OwnAudit { events, .. } => {
                    events.payload().len()
                }
                WriteOperation::Reader { change, .. } => change.bytes(),
                // The audit record has two definitions, whose escapes may take six bytes each.
                WriteOperation::SetView { .. } => 14 * kimberlite_wire::limit::VIEW_BYTES as usize,
                WriteOperation::SetIndex { .. } | WriteOperation::SetAppendRule { .. } => 16 << 10,
                WriteOperation::Move(_) => 64 << 10,
                // The change and its audit record both contain its names.
                WriteOperation::Retention {
                    change: RetentionChange::SetPolicy(_, tags), ..
                } => (4 << 10) + tags.summaries.types.iter().map(|it| 8 * it.len()).sum::<usize>(),
                WriteOperation::Retention { .. } | WriteOperation::Quota { .. } => 4 << 10,
                WriteOperation::AppendIf(write, guards) => {
                    write.request.payload_len + guards.bytes()
                }
                WriteOperation::Removal { change: RemovalChange::Record(batch), .. } => {
                    batch.bytes + batch.audit.payload().len()
                }
                WriteOperation::Removal { change: RemovalChange::File(batch), .. } => batch.bytes,
                WriteOperation::Removal { change: RemovalChange::Notes(notes), .. } => {
                    notes.iter().map(|note| note.encode().len()).sum()
                }
                WriteOperation::LedgerHeads { heads, .. } => heads.len() * HEAD_BYTES,
                other => other.events_request().map_or(0, |request| request.payload_len),
            }
    }

    /// Whether committing it without a disk takes no longer than waking another thread for it. Its
    /// blocks were hashed before.
    pub(crate) fn is_quick(&self) -> bool {
        let request = self.operation.events_request();
        request.is_some_and(|request| request.payload_len <= MAX_INLINE_APPEND_BYTES)
            || matches!(self.reply, ReplyTo::AuditedReaders(_))
    }

    /// Whether it may use the space that the log reserves for a full disk: what keeps the database
    /// audited, and lets an administrator free space.
    pub(crate) fn may_use_reserve(&self) -> bool {
        matches!(
            self.operation,
            WriteOperation::Audit { spares_reserve: false, .. }
                | WriteOperation::OwnAudit { .. }
                | WriteOperation::PassTime { .. }
                | WriteOperation::Retention { .. }
                | WriteOperation::Quota { .. }
                | WriteOperation::Removal { .. }
                | WriteOperation::LedgerHeads { is_for_receipt: true, .. }
                | WriteOperation::DeleteTenant { .. }
                | WriteOperation::Move(_)
                | WriteOperation::ExpireProducers
        )
    }
}

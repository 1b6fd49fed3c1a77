//! What the committer is asked to do.

use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;

use kimberlite_wire::block::Hash;
use kimberlite_wire::{AppendKey, DataClass, Error, EventBatch, Response};
use tokio::sync::watch;

use super::reply::ReplySender;
use crate::caller::Caller;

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
    CreateStream {
        caller: Arc<Caller>,
        name: String,
        data_class: DataClass,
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
    },
    /// Makes every later entry have a later timestamp than this one.
    PassTime {
        timestamp_ns: u64,
    },
    /// Forgets producers that were idle for too long.
    ExpireProducers,
}

/// An append that the receiving thread has checked and, if it is large, split and hashed.
#[derive(Debug)]
pub(crate) struct AppendOperation {
    pub(crate) caller: Arc<Caller>,
    pub(crate) stream_id: u64,
    pub(crate) expected_offset: u64,
    pub(crate) producer_id: u64,
    pub(crate) sequence: u64,
    pub(crate) acked_below: u64,
    pub(crate) count: u32,
    pub(crate) digest: u32,
    pub(crate) payload_len: usize,
    pub(crate) events: AppendEvents,
}

/// The events of an append.
#[derive(Debug)]
pub(crate) enum AppendEvents {
    /// Few bytes, which may share a block with the events of other appends.
    Small(EventBatch),
    /// The bodies of blocks of their own.
    Bodies(Vec<BlockBody>),
}

/// The body of one block with its hash.
#[derive(Debug)]
pub(crate) struct BlockBody {
    pub(crate) events: EventBatch,
    pub(crate) content: Hash,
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
    /// The key under which a repeat gets the same response, for an append with a producer.
    pub(crate) fn append_key(&self) -> Option<AppendKey> {
        match self {
            WriteOperation::Append(append) if append.producer_id != 0 => {
                let (producer_id, sequence) = (append.producer_id, append.sequence);
                Some(AppendKey { producer_id, sequence })
            }
            _ => None,
        }
    }
}

impl CommitJob {
    /// A job of the engine's own, whose result nobody waits for.
    pub(crate) fn internal(operation: WriteOperation) -> CommitJob {
        CommitJob { operation, reply: ReplyTo::Nobody, deadline: None }
    }

    /// About how many bytes it holds while it waits.
    pub(crate) fn bytes(&self) -> usize {
        /// What a job takes besides its events.
        const OVERHEAD: usize = 512;
        OVERHEAD
            + match &self.operation {
                WriteOperation::Append(append) => append.payload_len,
                WriteOperation::Audit { events, .. } => events.payload().len(),
                _ => 0,
            }
    }

    /// Whether committing it without a disk takes no longer than waking another thread for it. Its
    /// blocks were hashed before.
    pub(crate) fn is_quick(&self) -> bool {
        matches!(
            &self.operation,
            WriteOperation::Append(append) if append.payload_len <= MAX_INLINE_APPEND_BYTES
        )
    }

    /// Whether it may use the space that the log reserves for a full disk: what keeps the database
    /// audited, and lets an administrator free space.
    pub(crate) fn may_use_reserve(&self) -> bool {
        matches!(
            self.operation,
            WriteOperation::Audit { .. }
                | WriteOperation::PassTime { .. }
                | WriteOperation::DeleteTenant { .. }
                | WriteOperation::ExpireProducers
        )
    }
}

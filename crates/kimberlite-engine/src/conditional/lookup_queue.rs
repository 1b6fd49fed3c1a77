//! Holds writes whose lookups are unfinished, and the writes that must not overtake them.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::lookup;
use crate::commit::WritePath;
use crate::errors;
use crate::panics::guarded;
use crate::pool::{Pipe, QueryPool};
use crate::queue::{CommitJob, WriteOperation};
use crate::read::ReadPath;
use crate::response::{BoxFuture, OperationResult, ready};
use crate::sync::{AtomicU64, Mutex, Ordering, lock};
use crate::unique;

/// How long a lane keeps its thread before other lanes get a turn.
const TIME_SLICE: Duration = Duration::from_millis(10);

/// Identifies writes that commit in call order: one connection's appends to one stream, or its
/// transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lane {
    tenant_id: u64,
    connection: usize,
    stream_id: u64,
}

#[derive(Debug)]
pub(crate) struct LookupQueue {
    pub(crate) reads: Arc<ReadPath>,
    pub(crate) writes: Arc<WritePath>,
    /// Separate from the pool for queries, so that slow queries cannot delay writes.
    pub(crate) pool: QueryPool,
    /// Each lane has exactly one task in the pool, which removes the lane when it is empty.
    lanes: Mutex<HashMap<Lane, VecDeque<CommitJob>>>,
    /// The size of the jobs that have not reached the commit queue. At 0, writes skip the lock.
    held_bytes: AtomicU64,
}

impl LookupQueue {
    pub(crate) fn new(reads: &Arc<ReadPath>, writes: &Arc<WritePath>) -> LookupQueue {
        LookupQueue {
            reads: reads.clone(),
            writes: writes.clone(),
            pool: QueryPool::for_own_work(),
            lanes: Mutex::default(),
            held_bytes: AtomicU64::new(0),
        }
    }

    /// [`WritePath::submit`], after the operation's lookups and the earlier writes of its lane.
    pub(crate) fn submit(
        self: &Arc<Self>,
        mut operation: WriteOperation,
        deadline: Option<Instant>,
        may_block: bool,
    ) -> BoxFuture<'static, OperationResult> {
        if let Err(error) = unique::add_guards(&self.reads, &mut operation) {
            return ready(Err(error.without_effect()));
        }
        let needs_lookup = needs_lookup(&mut operation);
        if (needs_lookup || self.held_bytes.load(Ordering::SeqCst) > 0)
            && let Some(request) = operation.events_request()
        {
            let lane = Lane {
                tenant_id: request.caller.tenant_id(),
                connection: Arc::as_ptr(request.caller.connection()).addr(),
                stream_id: request.stream_id,
            };
            let mut lanes = lock(&self.lanes);
            if needs_lookup || lanes.contains_key(&lane) {
                let (job, response) = self.writes.new_job(operation, deadline);
                return match self.hold(lanes.entry(lane), job) {
                    Ok(()) => response,
                    Err(error) => ready(Err(error.without_effect())),
                };
            }
        }
        self.writes.submit(operation, deadline, may_block)
    }

    /// Fails the held writes. The commit queue must be closed already.
    pub(crate) fn close(&self) {
        self.pool.close();
        let lanes = std::mem::take(&mut *lock(&self.lanes));
        for job in lanes.into_values().flatten() {
            job.reply.send(Err(errors::closed().without_effect()));
        }
    }

    fn hold(
        self: &Arc<Self>,
        lane: Entry<'_, Lane, VecDeque<CommitJob>>,
        job: CommitJob,
    ) -> Result<(), Error> {
        self.writes.queue.admit(self.held_bytes.load(Ordering::SeqCst) as usize)?;
        if matches!(lane, Entry::Vacant(_)) {
            self.schedule(*lane.key())?;
        }
        self.held_bytes.fetch_add(job.bytes() as u64, Ordering::SeqCst);
        lane.or_default().push_back(job);
        Ok(())
    }

    fn schedule(self: &Arc<Self>, lane: Lane) -> Result<(), Error> {
        let queue = self.clone();
        let task = move || while queue.run_slice(lane) && queue.schedule(lane).is_err() {};
        self.pool.submit(&Arc::new(Pipe::new(lane.tenant_id, None)), Box::new(task))
    }

    /// Returns whether the lane still exists.
    fn run_slice(&self, lane: Lane) -> bool {
        let yield_at = Instant::now() + TIME_SLICE;
        while Instant::now() < yield_at {
            let Some(mut job) = self.pop(lane) else { return false };
            let bytes = job.bytes() as u64;
            match guarded(|| self.look_up(&mut job, yield_at)) {
                Ok(true) => self.writes.queue.push_admitted(job),
                Ok(false) => {
                    lock(&self.lanes).entry(lane).or_default().push_front(job);
                    break;
                }
                Err(error) => job.reply.send(Err(error.without_effect())),
            }
            self.held_bytes.fetch_sub(bytes, Ordering::SeqCst);
        }
        true
    }

    fn pop(&self, lane: Lane) -> Option<CommitJob> {
        let mut lanes = lock(&self.lanes);
        let job = lanes.get_mut(&lane)?.pop_front();
        if job.is_none() {
            lanes.remove(&lane);
        }
        job
    }

    /// Returns whether the job is ready for the committer.
    fn look_up(&self, job: &mut CommitJob, yield_at: Instant) -> Result<bool, Error> {
        // An index may have become unique while the job was held.
        unique::add_guards(&self.reads, &mut job.operation)?;
        while needs_lookup(&mut job.operation) {
            self.reads.applied.check_open()?;
            let now = Instant::now();
            if job.deadline.is_some_and(|deadline| deadline <= now) {
                let detail = "the deadline passed while event ids, subjects or values were looked \
                              up; nothing was written";
                return Err(Error::new(ErrorCode::Timeout, detail));
            }
            if now >= yield_at {
                return Ok(false);
            }
            match &mut job.operation {
                WriteOperation::AppendIf(write, guards) if guards.needs_lookup() => {
                    lookup::step(&self.reads, &write.request.caller, guards)?;
                }
                operation => unique::step(&self.reads, operation)?,
            }
        }
        Ok(true)
    }
}

fn needs_lookup(operation: &mut WriteOperation) -> bool {
    matches!(operation, WriteOperation::AppendIf(_, guards) if guards.needs_lookup())
        || unique::needs_lookup(operation)
}

//! Hands operations to the committer, on the commit thread or on the caller's own.
//!
//! Without a disk an append takes a few microseconds, or tens for a thousand events, and waking
//! another thread takes at least as long. With a disk, waking the commit thread and being woken by
//! it takes a good part of the time that the disk takes. So a lone caller commits by itself.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use kimberlite_wire::{Error, ErrorCode};

use super::committer::{Committer, CommitterSlot};
use super::decider::Decider;
use crate::audit::InlineCommitter;
use crate::errors;
use crate::panics::panic_text;
use crate::queue::{CommitJob, CommitQueue, CommitResult, ReplyTo, WriteOperation, reply};
use crate::response::{BoxFuture, OperationResult, TaggedResponse, ready};
use crate::state::AppliedState;
use crate::sync::thread::{Builder, JoinHandle};
use crate::sync::{Mutex, lock};
use crate::wait::PositionReached;

/// How many times a caller also commits what others have queued meanwhile, before it leaves the
/// rest to the commit thread.
const MAX_INLINE_ROUNDS: usize = 4;

/// What all writes share.
#[derive(Debug)]
pub(crate) struct WritePath {
    pub(crate) queue: Arc<CommitQueue>,
    /// Why the log was not closed cleanly, if it was not.
    pub(crate) close_error: OnceLock<Error>,
    pub(crate) applied: Arc<AppliedState>,
    /// Empty on a cluster's member, whose committer takes the jobs from outside.
    committer: CommitterSlot,
    /// Whether commits wait for a disk, unlike those of a database in memory.
    has_disk: bool,
}

impl WritePath {
    pub(crate) fn new(decider: &Decider, has_disk: bool) -> WritePath {
        WritePath {
            queue: decider.queue.clone(),
            close_error: OnceLock::new(),
            applied: decider.machine.applied.clone(),
            committer: Mutex::new(None),
            has_disk,
        }
    }

    /// Starts the commit thread, which ends when the queue is closed and empty.
    pub(crate) fn start(self: Arc<Self>, committer: Committer) -> Result<JoinHandle<()>, Error> {
        committer.decider.audit.committer.get_or_init(|| Arc::<Self>::downgrade(&self));
        *lock(&self.committer) = Some(committer);
        let builder = Builder::new().name("kimberlite-commit".to_string());
        builder.spawn(move || self.commit_until_closed()).map_err(|error| {
            let detail = format!("the commit thread could not be started: {error}");
            Error::new(ErrorCode::Internal, detail)
        })
    }

    /// Queues an operation before it returns; the future waits for the response. `may_block` lets
    /// this thread commit a small append, and wait for the disk.
    pub(crate) fn submit(
        &self,
        operation: WriteOperation,
        deadline: Option<Instant>,
        may_block: bool,
    ) -> BoxFuture<'static, OperationResult> {
        let (job, response) = self.new_job(operation, deadline);
        let submitted = match may_block || !self.has_disk {
            true => self.commit_or_queue(job),
            false => self.queue.push(job, false).map(drop),
        };
        submitted.map_or_else(|error| ready(Err(error.without_effect())), |()| response)
    }

    /// On a single node, completes the segment that contains a position. Blocks between two groups.
    pub(crate) fn roll(&self, position: u64) -> Result<(), Error> {
        lock(&self.committer).as_mut().ok_or_else(errors::closed)?.roll(position)
    }

    /// A job that is not queued yet, and its response.
    pub(crate) fn new_job(
        &self,
        operation: WriteOperation,
        deadline: Option<Instant>,
    ) -> (CommitJob, BoxFuture<'static, OperationResult>) {
        let (sender, receiver) = reply::channel();
        let append_key = operation.append_key();
        let job = CommitJob { operation, reply: ReplyTo::Caller(sender), deadline };
        let applied = self.applied.clone();
        let response = Box::pin(async move {
            match receiver.await {
                Some(result) => match result? {
                    Some(response) => Ok(TaggedResponse::new(response)),
                    None => Err(Error::new(ErrorCode::Internal, "the operation has no response")),
                },
                None => {
                    // An append may have become durable before the commit thread ended.
                    let mut error = dropped_job_error(&applied).await;
                    error.outcome_unknown = append_key;
                    Err(error)
                }
            }
        });
        (job, response)
    }

    /// Has the commit thread process an operation, and waits for the result. An error instead of a
    /// result means that the operation was not processed.
    pub(crate) async fn run_on_commit_thread(
        &self,
        operation: WriteOperation,
        deadline: Option<Instant>,
    ) -> Result<CommitResult, Error> {
        let (sender, receiver) = reply::channel();
        let job = CommitJob { operation, reply: ReplyTo::Caller(sender), deadline };
        self.queue.push(job, false)?;
        match receiver.await {
            Some(result) => Ok(result),
            None => Err(dropped_job_error(&self.applied).await),
        }
    }

    /// Queues an operation without a response. It is committed even if nobody awaits the result.
    pub(crate) fn enqueue(
        &self,
        operation: WriteOperation,
    ) -> BoxFuture<'static, Result<(), Error>> {
        let (sender, receiver) = reply::channel();
        let job = CommitJob { operation, reply: ReplyTo::Caller(sender), deadline: None };
        let queued = self.queue.push(job, false).map(drop);
        Box::pin(async move {
            queued?;
            receiver.await.unwrap_or_else(|| Err(errors::closed())).map(drop)
        })
    }

    /// Commits what [`CommitQueue::push`] gave back, and replies to it.
    fn commit_inline(&self, jobs: &mut VecDeque<CommitJob>) {
        // A caller that waits for a disk does not wait for the commits of others as well.
        let max_rounds = if self.has_disk { 1 } else { MAX_INLINE_ROUNDS };
        let mut slot = lock(&self.committer);
        for round in 1.. {
            match slot.as_mut() {
                Some(committer) if committer.allows_inline(jobs, self.has_disk) => {
                    while !jobs.is_empty() {
                        committer.commit_group(jobs);
                    }
                }
                Some(_) => return drop(self.queue.end_inline(false, std::mem::take(jobs))),
                None => {
                    let error = self.queue.end_error().unwrap_or_else(errors::closed);
                    jobs.drain(..).for_each(|job| job.reply.send(Err(error.clone())));
                }
            }
            match self.queue.end_inline(round < max_rounds, VecDeque::new()) {
                Some(more) => *jobs = more,
                None => return,
            }
        }
    }

    /// The commit thread. However it ends, nobody is left waiting for it.
    fn commit_until_closed(&self) {
        match catch_unwind(AssertUnwindSafe(|| Committer::run(&self.committer, &self.queue))) {
            Ok(closed) => {
                if let Err(error) = closed {
                    self.close_error.get_or_init(|| error);
                }
                self.applied.close();
                self.queue.abandon(None);
            }
            Err(panic) => self.end_after_panic(&*panic),
        }
    }

    /// Fails everything that runs, waits or comes later.
    fn end_after_panic(&self, panic: &(dyn Any + Send)) {
        // The committer's work is half done, and nobody may continue with it.
        drop(lock(&self.committer).take());
        let panic = panic_text(panic);
        tracing::error!(panic, "committing panicked");
        let detail = format!(
            "the commit thread panicked, so the database accepts no more calls: close and reopen \
             it; the panic was: {panic}"
        );
        let error = Error::new(ErrorCode::Panic, detail);
        self.close_error.get_or_init(|| error.clone());
        self.applied.fail(error.clone());
        self.queue.abandon(Some(error));
    }
}

impl InlineCommitter for WritePath {
    fn commit_or_queue(&self, job: CommitJob) -> Result<(), Error> {
        if let Some(job) = self.queue.push(job, true)? {
            let mut jobs = VecDeque::from([job]);
            let commit = AssertUnwindSafe(|| self.commit_inline(&mut jobs));
            catch_unwind(commit).unwrap_or_else(|panic| self.end_after_panic(&*panic));
        }
        Ok(())
    }
}

/// Why the commit thread has dropped a job, which it does only when it ends.
async fn dropped_job_error(applied: &Arc<AppliedState>) -> Error {
    // No position is as high as this one, so that the wait ends with the engine.
    match PositionReached::new(applied, u64::MAX).await {
        Ok(()) => errors::closed(),
        Err(error) => error,
    }
}

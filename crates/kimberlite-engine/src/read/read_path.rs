//! What all reads share, and the checks that they begin with.

use std::sync::Arc;

use kimberlite_wire::{Error, Operation};
use tokio::sync::oneshot;

use crate::audit::AuditRecorder;
use crate::blocks::BlockLoader;
use crate::caller::Caller;
use crate::grants::Action;
use crate::panics::guarded;
use crate::permissions;
use crate::pool::{Pipe, PipeReader, QueryPool, RepeatableScan};
use crate::queue::Deadline;
use crate::state::{AppliedState, Stream};
use crate::wait::PositionReached;

/// What all reads share.
#[derive(Debug)]
pub(crate) struct ReadPath {
    pub(crate) applied: Arc<AppliedState>,
    pub(crate) audit: Arc<AuditRecorder>,
    pub(crate) loader: BlockLoader,
    /// Only for returning events. Anything that verifies or proves them must read the files.
    pub(crate) cached_loader: BlockLoader,
    /// Runs the scans whose length a caller chooses: SQL statements and verifications.
    pub(crate) statements: QueryPool,
    /// Runs the database's own work, which must not wait for those.
    pub(crate) pool: QueryPool,
    pub(crate) log_reads: Arc<super::log_reads::LogReads>,
}

impl ReadPath {
    /// Whether the engine is open and the caller may run this operation on its own tenant.
    pub(crate) fn check(&self, caller: &Caller, operation: Operation) -> Result<(), Error> {
        self.applied.check_open()?;
        if self.applied.may_lag {
            self.applied.check_complete()?;
        }
        permissions::check(&self.applied.catalogue(), caller, operation)?;
        // A frozen tenant's successor has its audit trail, and may have newer events.
        if operation.needs_actor() {
            self.applied.catalogue().check_not_frozen(caller.tenant_id())?;
        }
        self.loader.later_removals.refresh()
    }

    /// The stream with this id, if the caller may read it.
    pub(crate) fn stream(&self, caller: &Caller, stream_id: u64) -> Result<Arc<Stream>, Error> {
        permissions::stream(&self.applied.catalogue(), caller, Action::Read, stream_id).cloned()
    }

    /// The stream with this id, for a write whose grants were checked.
    pub(crate) fn known_stream(&self, caller: &Caller, id: u64) -> Result<Arc<Stream>, Error> {
        permissions::stream(&self.applied.catalogue(), caller, Action::Any, id).cloned()
    }

    /// Does the database's own work on another thread, so that it delays no other connection.
    /// Dropping the future cancels it, which the work can see in the pipe.
    pub(crate) async fn on_pool<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce(&Pipe) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.on(&self.pool, caller, work).await
    }

    /// [`ReadPath::on_pool`] with another pool.
    pub(crate) async fn on<T: Send + 'static>(
        &self,
        pool: &QueryPool,
        caller: &Caller,
        work: impl FnOnce(&Pipe) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let guard = PipeReader(Arc::new(Pipe::of_caller(caller, None)));
        let (pipe, (sender, response)) = (guard.0.clone(), oneshot::channel());
        pool.submit(&guard.0, Box::new(move || drop(sender.send(guarded(|| work(&pipe))))))?;
        // The pool drops waiting work when it closes.
        response.await.unwrap_or_else(|_| Err(self.applied.end_error()))
    }

    /// Runs a scan among the statements. It must call its argument regularly and stop once that
    /// returns false, after which it may be started again. Dropping the future cancels it.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        caller: &Caller,
        scan: impl Fn(&dyn Fn() -> bool) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let guard = PipeReader(Arc::new(Pipe::of_caller(caller, None)));
        let (sender, response) = oneshot::channel();
        let task = Box::new(RepeatableScan::new(scan, guard.0.clone(), sender));
        self.statements.submit_repeatable(&guard.0, task)?;
        response.await.unwrap_or_else(|_| Err(self.applied.end_error()))
    }

    /// Waits until the applied state has reached a position.
    pub(crate) async fn wait_for_position(
        &self,
        position: u64,
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        if self.applied.position() >= position {
            return Ok(());
        }
        let what = format!("waiting for position {position}");
        deadline.bound(&what, PositionReached::new(&self.applied, position)).await
    }
}

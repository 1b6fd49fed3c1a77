//! The work that a pool runs.

use std::sync::Arc;

use kimberlite_wire::Error;
use tokio::sync::oneshot;

use super::pipe::Pipe;
use super::trial::Trial;
use crate::panics::guarded;
use crate::sql::TimeSlice;

/// The work of a task that runs once.
pub(super) type TaskFn = Box<dyn FnOnce() + Send>;

/// Work that can be stopped and started again, because it only reads. It reports exactly one result
/// to its caller, from one of these methods.
pub(crate) trait RepeatableTask: Send {
    /// Runs the work to its end. If other tasks hold a resource that it needs, it may return the
    /// error instead of reporting it, and then gets its remaining trials.
    fn run(&mut self) -> Result<(), Error>;

    /// Runs the work within a trial's limits, and reports the result only if it finishes.
    fn run_trial(&mut self, trial: &Arc<Trial>) -> TrialOutcome;

    /// Reports an error, because the work will not run again.
    fn fail(&mut self, error: Error);
}

/// How a trial has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TrialOutcome {
    /// The task has reported its result, which may be an error.
    Finished,
    /// The task needs more time or memory.
    Unfinished,
    /// The task would have to wait for its reader, which no trial may do.
    TooLarge,
}

/// The work of any task.
pub(super) enum Work {
    Once(TaskFn),
    Repeatable(Box<dyn RepeatableTask>),
}

impl Work {
    /// Ends work that will not run. The caller of a function notices that it was dropped.
    pub(super) fn fail(self, error: Error) {
        if let Work::Repeatable(mut task) = self {
            task.fail(error);
        }
    }
}

/// A function as a repeatable task. Its argument says whether it may continue.
pub(crate) struct RepeatableScan<T, F> {
    scan: F,
    pipe: Arc<Pipe>,
    sender: Option<oneshot::Sender<Result<T, Error>>>,
}

impl<T, F> RepeatableScan<T, F> {
    pub(crate) fn new(
        scan: F,
        pipe: Arc<Pipe>,
        sender: oneshot::Sender<Result<T, Error>>,
    ) -> RepeatableScan<T, F> {
        RepeatableScan { scan, pipe, sender: Some(sender) }
    }

    fn report(&mut self, result: Result<T, Error>) {
        if let Some(sender) = self.sender.take() {
            drop(sender.send(result));
        }
    }
}

impl<T, F> RepeatableTask for RepeatableScan<T, F>
where
    T: Send,
    F: Fn(&dyn Fn() -> bool) -> Result<T, Error> + Send,
{
    fn run(&mut self) -> Result<(), Error> {
        let may_continue = || !self.pipe.is_cancelled();
        let result = guarded(|| (self.scan)(&may_continue));
        self.report(result);
        Ok(())
    }

    fn run_trial(&mut self, trial: &Arc<Trial>) -> TrialOutcome {
        let may_continue = || !self.pipe.is_cancelled() && !trial.is_spent();
        let result = guarded(|| (self.scan)(&may_continue));
        if trial.was_stopped() {
            return TrialOutcome::Unfinished;
        }
        self.report(result);
        TrialOutcome::Finished
    }

    fn fail(&mut self, error: Error) {
        self.report(Err(error));
    }
}

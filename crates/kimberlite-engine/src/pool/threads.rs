//! A pool of a few threads, which are started on demand.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::pipe::Pipe;
use super::task::{RepeatableTask, TaskFn, TrialOutcome, Work};
use super::task_queue::{PoolLimits, PoolLoad, TaskQueue, Turn, WaitingTask};
use super::trial::{TRIAL_LEVELS, Trial};
use crate::errors;
use crate::panics::log_panic;
use crate::sync::thread::{self, JoinHandle};
use crate::sync::{Condvar, Mutex, lock};

/// A statement that runs for longer than this is slow.
const SLOW_STATEMENT: Duration = Duration::from_secs(1);
/// The database's own work has no trials, so its long tasks must make room soon, and in numbers.
const OWN_WORK: PoolLimits =
    PoolLimits { max_active: 4, max_slow: 64, slow_after: Duration::from_millis(200), trials: &[] };
/// How often a thread checks whether a waiting task may start.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long closing waits for the threads to end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A bounded pool of threads, until [`QueryPool::close`].
///
/// The bound is on active tasks. A task is parked while it waits for its reader, or if it runs past
/// its time and cannot be interrupted; a slow task stops counting once others wait. Another task
/// then starts on one more thread. The numbers of trials, and of parked and slow tasks, are bounded
/// as well.
#[derive(Debug)]
pub(crate) struct QueryPool {
    shared: Arc<PoolShared>,
}

#[derive(Debug)]
struct PoolShared {
    limits: PoolLimits,
    state: Mutex<PoolState>,
    changed: Condvar,
    /// Locked before `state`.
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct PoolState {
    tasks: TaskQueue,
    /// The number of threads, including those that have not begun to run yet.
    threads: usize,
    /// How many of them wait for a task.
    idle: usize,
    /// How many of those check the queue regularly, because nobody notifies them when a task has
    /// run for long.
    watching: usize,
    closed: bool,
}

impl PoolState {
    /// How many threads there are besides those of parked and slow tasks.
    fn useful_threads(&self) -> usize {
        self.threads.saturating_sub(self.tasks.load().aside)
    }
}

impl QueryPool {
    /// A pool for statements and verifications, with at most this many active ones, at least one,
    /// and this many slow ones besides.
    pub(crate) fn for_statements(max_active: usize, max_slow: usize) -> QueryPool {
        QueryPool::new(PoolLimits {
            max_active: max_active.max(1),
            max_slow,
            slow_after: SLOW_STATEMENT,
            trials: TRIAL_LEVELS,
        })
    }

    /// A pool for tasks that run once.
    pub(crate) fn for_own_work() -> QueryPool {
        QueryPool::new(OWN_WORK)
    }

    pub(super) fn new(limits: PoolLimits) -> QueryPool {
        let shared = PoolShared {
            limits,
            state: Mutex::default(),
            changed: Condvar::new(),
            threads: Mutex::default(),
        };
        QueryPool { shared: Arc::new(shared) }
    }

    /// Runs a task on a thread of the pool, unless the pipe is cancelled before it starts.
    /// OVERLOADED if too many tasks wait.
    pub(crate) fn submit(&self, pipe: &Arc<Pipe>, run: TaskFn) -> Result<(), Error> {
        debug_assert!(self.shared.limits.trials.is_empty(), "only repeatable tasks can be tried");
        self.push(pipe, Work::Once(run))
    }

    /// Like [`QueryPool::submit`], but the task gets trials while it is stuck behind long ones.
    pub(crate) fn submit_repeatable(
        &self,
        pipe: &Arc<Pipe>,
        task: Box<dyn RepeatableTask>,
    ) -> Result<(), Error> {
        debug_assert!(!self.shared.limits.trials.is_empty(), "a rejection follows the last trial");
        self.push(pipe, Work::Repeatable(task))
    }

    fn push(&self, pipe: &Arc<Pipe>, work: Work) -> Result<(), Error> {
        let mut state = lock(&self.shared.state);
        if state.closed {
            return Err(errors::closed());
        }
        state.tasks.check_room(pipe.owner().tenant_id)?;
        state.tasks.push(pipe.clone(), work);
        drop(state);
        self.shared.changed.notify_one();
        self.shared.add_thread()
    }

    pub(crate) fn load(&self) -> PoolLoad {
        lock(&self.shared.state).tasks.load()
    }

    #[cfg(test)]
    pub(super) fn thread_count(&self) -> usize {
        lock(&self.shared.state).threads
    }

    /// Parks the pipe's running task while it waits for its reader, so that another one may run.
    /// OVERLOADED if too many are parked: the task should then end, because it would take a place
    /// for nothing.
    pub(crate) fn park(&self, pipe: &Arc<Pipe>) -> Result<(), Error> {
        {
            let mut state = lock(&self.shared.state);
            state.tasks.check_parked(pipe.owner().tenant_id)?;
            state.tasks.set_parked(pipe, true);
        }
        self.shared.changed.notify_one();
        if let Err(error) = self.shared.add_thread() {
            tracing::warn!(%error, "no thread for waiting queries");
        }
        Ok(())
    }

    /// Resumes a parked task. It goes on at once, even if as many others are active by now as may
    /// be: it can do little before it waits for its reader again.
    pub(crate) fn unpark(&self, pipe: &Arc<Pipe>) {
        lock(&self.shared.state).tasks.set_parked(pipe, false);
        // A thread that is no longer needed may end.
        self.shared.changed.notify_one();
    }

    /// Fails the tasks that wait, cancels those that run, and waits for the threads to end, but not
    /// for ever: SQLite cannot be interrupted within some functions. A thread that is left behind
    /// owns what it uses, and ends after its statement.
    pub(crate) fn close(&self) {
        let (waiting, running) = {
            let mut state = lock(&self.shared.state);
            state.closed = true;
            (state.tasks.take_all_waiting(), state.tasks.running_pipes())
        };
        for task in waiting {
            task.work.fail(errors::closed());
        }
        running.iter().for_each(|pipe| pipe.cancel());
        self.shared.changed.notify_all();
        self.shared.join_threads();
    }
}

fn is_this(handle: &JoinHandle<()>) -> bool {
    handle.thread().id() == thread::current().id()
}

impl PoolShared {
    /// Starts a thread if one is useful: as many as there may be running tasks, and one more that
    /// watches for the next task that may start. An error only if there is no thread at all.
    fn add_thread(self: &Arc<PoolShared>) -> Result<(), Error> {
        let mut threads = lock(&self.threads);
        {
            let mut state = lock(&self.state);
            let has_enough = state.tasks.load().waiting <= state.idle
                || state.useful_threads() > self.limits.max_running();
            if state.closed || has_enough {
                return Ok(());
            }
            state.threads += 1;
        }
        let shared = self.clone();
        let builder = thread::Builder::new().name("kimberlite-query".to_string());
        let error = match builder.spawn(move || shared.run()) {
            Ok(handle) => {
                threads.push(handle);
                return Ok(());
            }
            Err(error) => error,
        };
        let mut state = lock(&self.state);
        state.threads -= 1;
        if state.threads > 0 {
            tracing::warn!(%error, "a query thread could not be started");
            return Ok(());
        }
        let waiting = state.tasks.take_all_waiting();
        drop(state);
        drop(threads);
        let detail = format!("no thread could be started for a query: {error}");
        let error = Error::new(ErrorCode::Overloaded, detail);
        for task in waiting {
            task.work.fail(error.clone());
        }
        Err(error)
    }

    fn join_threads(&self) {
        let mut others = std::mem::take(&mut *lock(&self.threads));
        // A task may drop the last handle of the engine, and so close the pool on its own thread.
        let own = usize::from(others.iter().any(is_this));
        others.retain(|handle| !is_this(handle));
        if others.is_empty() {
            return;
        }
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        let mut state = lock(&self.state);
        while state.threads > own {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                tracing::warn!("a query did not stop; its thread is abandoned");
                return;
            }
            let waited = self.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        drop(state);
        for handle in others {
            log_panic(handle.join());
        }
    }

    fn run(self: &Arc<PoolShared>) {
        while let Some((task, turn)) = self.next() {
            // This thread is busy from now on, so another one may be useful.
            let _ = self.add_thread();
            let pipe = task.pipe.clone();
            // A task reports its own panic; the thread goes on with the next one.
            let unfinished = catch_unwind(AssertUnwindSafe(|| self.take_turn(task, turn)));
            self.end_turn(&pipe, unfinished.ok().flatten());
        }
        // Nobody joins a spare thread, whose stack is released only if its handle is dropped.
        let is_spare = !lock(&self.state).closed;
        if is_spare {
            lock(&self.threads).retain(|handle| !is_this(handle));
        }
    }

    /// Runs a task, and returns it if it needs another turn.
    fn take_turn(&self, mut task: WaitingTask, turn: Turn) -> Option<WaitingTask> {
        if task.pipe.is_cancelled() {
            task.work.fail(Error::new(ErrorCode::Cancelled, "the query was cancelled"));
            return None;
        }
        let mut repeatable = match task.work {
            Work::Once(run) => {
                run();
                return None;
            }
            Work::Repeatable(repeatable) => repeatable,
        };
        let levels = self.limits.trials;
        match turn {
            Turn::Full => match repeatable.run() {
                Ok(()) => return None,
                Err(error) => task.rejection = Some(error),
            },
            Turn::Trial(at) => match repeatable.run_trial(&Arc::new(Trial::start(&levels[at]))) {
                TrialOutcome::Finished => return None,
                TrialOutcome::Unfinished => task.next_trial = at + 1,
                TrialOutcome::TooLarge => task.next_trial = levels.len(),
            },
        }
        if task.next_trial == levels.len()
            && let Some(error) = task.rejection.take()
        {
            repeatable.fail(error);
            return None;
        }
        task.work = Work::Repeatable(repeatable);
        Some(task)
    }

    fn end_turn(&self, pipe: &Arc<Pipe>, unfinished: Option<WaitingTask>) {
        let mut state = lock(&self.state);
        state.tasks.end_turn(pipe);
        let Some(task) = unfinished else { return };
        if state.closed {
            drop(state);
            task.work.fail(errors::closed());
            return;
        }
        state.tasks.put_back(task);
        drop(state);
        // Its next trial can start while this thread gives the last one's place to another task.
        self.changed.notify_one();
    }

    /// The next task, which counts as running from now on; `None` if the thread is to end.
    fn next(&self) -> Option<(WaitingTask, Turn)> {
        let mut state = lock(&self.state);
        loop {
            let is_spare =
                !state.tasks.has_waiting() && state.useful_threads() > self.limits.max_running();
            if state.closed || is_spare {
                state.threads -= 1;
                if state.closed {
                    // The closing thread waits for the number of threads.
                    self.changed.notify_all();
                }
                return None;
            }
            if let Some(started) = state.tasks.start_turn(&self.limits, Instant::now()) {
                // This thread may have been the only one that watched the remaining tasks.
                if state.tasks.has_waiting() && state.watching == 0 {
                    self.changed.notify_one();
                }
                return Some(started);
            }
            state.idle += 1;
            if state.tasks.has_waiting() {
                state.watching += 1;
                let waited = self.changed.wait_timeout(state, CHECK_INTERVAL);
                state = waited.unwrap_or_else(PoisonError::into_inner).0;
                state.watching -= 1;
            } else {
                state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
            state.idle -= 1;
        }
    }
}

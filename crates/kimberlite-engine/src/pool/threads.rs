//! A pool of a few threads, which are started on demand.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::pipe::Pipe;
use crate::errors;
use crate::panics::log_panic;
use crate::sync::{Condvar, Mutex, lock};

/// How many tasks may wait for a thread before new ones are refused.
const MAX_WAITING: usize = 4_096;
/// How many of them may belong to one tenant.
const MAX_WAITING_OF_TENANT: usize = MAX_WAITING / 2;
/// How many tasks may be parked before new ones are refused.
const MAX_PARKED: usize = 96;
/// The room that other tenants leave, divided by this, is what a tenant may park: 48 tasks if it is
/// alone, the next tenant 24, and so on. Eight tenants that use their whole shares fill all of it.
const PARKED_SHARE_OF_TENANT: usize = 2;
/// A task that runs for longer than this is slow: it may not make others wait.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// How often a thread checks whether a waiting task may start.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long closing waits for the threads to end, and how often it checks.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_micros(200);
/// How long a refused caller is advised to wait.
const RETRY_AFTER_MS: u32 = 100;

/// The work of a task.
pub(super) type TaskFn = Box<dyn FnOnce() + Send>;

struct WaitingTask {
    pipe: Arc<Pipe>,
    run: TaskFn,
}

/// A bounded pool of threads, until [`QueryPool::close`].
///
/// The bound is on active tasks. A task is parked while it waits for its reader, or if it runs past
/// its time and cannot be interrupted; a slow task stops counting once others wait. Another task
/// then starts on one more thread. The numbers of parked and slow tasks are bounded as well. If
/// three or more tasks may be active, one tenant gets all but one of them.
#[derive(Debug)]
pub(crate) struct QueryPool {
    shared: Arc<PoolShared>,
}

/// The numbers of a pool's tasks. Slow ones are not counted.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolLoad {
    pub(crate) running: usize,
    pub(crate) waiting: usize,
    pub(crate) parked: usize,
}

#[derive(Debug)]
struct PoolShared {
    max_active: usize,
    max_slow: usize,
    state: Mutex<PoolState>,
    changed: Condvar,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct PoolState {
    waiting: VecDeque<WaitingTask>,
    running: Vec<RunningTask>,
    /// The number of threads, including those that have not begun to run yet.
    threads: usize,
    /// How many of them wait for a task.
    idle: usize,
    closed: bool,
}

struct RunningTask {
    pipe: Arc<Pipe>,
    started: Instant,
    is_parked: bool,
    is_slow: bool,
}

impl RunningTask {
    /// Whether it counts towards the bound.
    fn is_active(&self) -> bool {
        !self.is_parked && !self.is_slow
    }

    fn is_of(&self, tenant_id: u64) -> bool {
        self.pipe.tenant_id() == tenant_id
    }
}

impl fmt::Debug for PoolState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PoolState").field("waiting", &self.waiting.len()).finish_non_exhaustive()
    }
}

impl PoolState {
    fn count(&self, counts: impl Fn(&RunningTask) -> bool) -> usize {
        self.running.iter().filter(|task| counts(task)).count()
    }

    fn active(&self) -> usize {
        self.count(RunningTask::is_active)
    }

    fn parked(&self) -> usize {
        self.count(|task| task.is_parked)
    }

    /// How many threads there are besides those of parked and slow tasks.
    fn useful_threads(&self) -> usize {
        self.threads.saturating_sub(self.running.len() - self.active())
    }

    /// Marks tasks as slow that have run for long while others wait.
    fn mark_slow(&mut self, max_slow: usize) {
        if self.waiting.is_empty() || max_slow == 0 {
            return;
        }
        let now = Instant::now();
        for at in 0..self.running.len() {
            let task = &self.running[at];
            let is_long = now.saturating_duration_since(task.started) > SLOW_AFTER;
            if !task.is_active() || !is_long {
                continue;
            }
            let tenant_id = task.pipe.tenant_id();
            let slow = self.count(|task| task.is_slow);
            let slow_of_tenant = self.count(|task| task.is_slow && task.is_of(tenant_id));
            if slow < max_slow && slow_of_tenant < max_slow.div_ceil(2) {
                self.running[at].is_slow = true;
            }
        }
    }

    /// Takes the first waiting task whose tenant may have one more active one.
    fn take_waiting(&mut self, max_active: usize) -> Option<WaitingTask> {
        let max_of_tenant = if max_active < 3 { max_active } else { max_active - 1 };
        let may_start = |waiting: &WaitingTask| {
            let tenant_id = waiting.pipe.tenant_id();
            self.count(|task| task.is_active() && task.is_of(tenant_id)) < max_of_tenant
        };
        let first = self.waiting.iter().position(may_start)?;
        self.waiting.remove(first)
    }

    /// Parks tasks that should have ended but go on.
    fn park_overdue(&mut self) {
        let now = Instant::now();
        let mut parked = self.parked();
        for task in self.running.iter_mut().filter(|task| !task.is_parked) {
            if parked < MAX_PARKED && task.pipe.is_overdue(now) {
                tracing::warn!("a query missed its deadline; its thread is replaced");
                task.is_parked = true;
                parked += 1;
            }
        }
    }

    fn set_parked(&mut self, pipe: &Arc<Pipe>, is_parked: bool) {
        if let Some(task) = self.running.iter_mut().find(|task| Arc::ptr_eq(&task.pipe, pipe)) {
            task.is_parked = is_parked;
        }
    }

    /// Whether one more task of this tenant may be parked.
    fn check_parked(&self, tenant_id: u64) -> Result<(), Error> {
        let all = self.parked();
        let of_tenant = self.count(|task| task.is_parked && task.is_of(tenant_id));
        let share = MAX_PARKED.saturating_sub(all - of_tenant) / PARKED_SHARE_OF_TENANT;
        let (count, whose) = if all >= MAX_PARKED {
            (MAX_PARKED, "")
        } else if of_tenant >= share.max(1) {
            (of_tenant, " of this tenant")
        } else {
            return Ok(());
        };
        Err(overloaded(format!(
            "{count} queries{whose} are blocked on unread rows or past their deadline; read each \
             result to its end, or drop it"
        )))
    }

    fn check_room(&self, tenant_id: u64) -> Result<(), Error> {
        if self.waiting.len() >= MAX_WAITING {
            return Err(overloaded(format!("{MAX_WAITING} queries are waiting for a thread")));
        }
        let is_of_tenant = |task: &&WaitingTask| task.pipe.tenant_id() == tenant_id;
        if self.waiting.iter().filter(is_of_tenant).count() >= MAX_WAITING_OF_TENANT {
            let detail =
                format!("{MAX_WAITING_OF_TENANT} queries of this tenant are waiting for a thread");
            return Err(overloaded(detail));
        }
        self.check_parked(tenant_id)
    }
}

fn overloaded(detail: String) -> Error {
    errors::overloaded(detail, RETRY_AFTER_MS)
}

impl QueryPool {
    /// A pool with at most this many active tasks, at least one, and this many slow ones besides.
    pub(crate) fn new(max_active: usize, max_slow: usize) -> QueryPool {
        let shared = PoolShared {
            max_active: max_active.max(1),
            max_slow,
            state: Mutex::default(),
            changed: Condvar::new(),
            threads: Mutex::default(),
        };
        QueryPool { shared: Arc::new(shared) }
    }

    /// Runs a task on a thread of the pool, unless the pipe is cancelled before it starts.
    /// OVERLOADED if too many tasks wait or are parked.
    pub(crate) fn submit(&self, pipe: &Arc<Pipe>, run: TaskFn) -> Result<(), Error> {
        let mut state = lock(&self.shared.state);
        if state.closed {
            return Err(errors::closed());
        }
        state.park_overdue();
        state.check_room(pipe.tenant_id())?;
        state.waiting.push_back(WaitingTask { pipe: pipe.clone(), run });
        drop(state);
        self.shared.changed.notify_one();
        self.shared.add_thread()
    }

    pub(crate) fn load(&self) -> PoolLoad {
        let state = lock(&self.shared.state);
        PoolLoad { running: state.active(), waiting: state.waiting.len(), parked: state.parked() }
    }

    /// Parks the pipe's running task while it waits for its reader, so that another one may run.
    /// OVERLOADED if too many are parked: the task should then end, because it would take a place
    /// for nothing.
    pub(crate) fn park(&self, pipe: &Arc<Pipe>) -> Result<(), Error> {
        {
            let mut state = lock(&self.shared.state);
            state.check_parked(pipe.tenant_id())?;
            state.set_parked(pipe, true);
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
        lock(&self.shared.state).set_parked(pipe, false);
        // A thread that is no longer needed may end.
        self.shared.changed.notify_one();
    }

    /// Drops the tasks that wait, cancels those that run, and waits for the threads to end, but not
    /// for ever: SQLite cannot be interrupted within some functions. A thread that is left behind
    /// owns what it uses, and ends after its statement.
    pub(crate) fn close(&self) {
        let (waiting, running) = {
            let mut state = lock(&self.shared.state);
            state.closed = true;
            let running: Vec<_> = state.running.iter().map(|task| task.pipe.clone()).collect();
            (std::mem::take(&mut state.waiting), running)
        };
        drop(waiting);
        running.iter().for_each(|pipe| pipe.cancel());
        self.shared.changed.notify_all();
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        let threads = std::mem::take(&mut *lock(&self.shared.threads));
        for thread in threads {
            while !thread.is_finished() && !is_this(&thread) && Instant::now() < deadline {
                std::thread::sleep(CLOSE_CHECK_INTERVAL);
            }
            if thread.is_finished() {
                log_panic(thread.join());
            } else {
                tracing::warn!("a query did not stop; its thread is abandoned");
            }
        }
    }
}

fn is_this(thread: &JoinHandle<()>) -> bool {
    thread.thread().id() == std::thread::current().id()
}

impl PoolShared {
    /// Starts a thread if one is useful: as many as there may be active tasks, and one more that
    /// watches for the next task that may start. An error only if there is no thread at all.
    fn add_thread(self: &Arc<PoolShared>) -> Result<(), Error> {
        let mut threads = lock(&self.threads);
        {
            let mut state = lock(&self.state);
            let useful = state.useful_threads();
            if state.closed || state.waiting.len() <= state.idle || useful > self.max_active {
                return Ok(());
            }
            state.threads += 1;
        }
        threads.retain(|thread| !thread.is_finished());
        let shared = self.clone();
        let thread = std::thread::Builder::new().name("kimberlite-query".to_string());
        match thread.spawn(move || shared.run()) {
            Ok(thread) => threads.push(thread),
            Err(error) => {
                let mut state = lock(&self.state);
                state.threads -= 1;
                if state.threads == 0 {
                    state.waiting.clear();
                    let detail = format!("no thread could be started for a query: {error}");
                    return Err(Error::new(ErrorCode::Overloaded, detail));
                }
                tracing::warn!(%error, "a query thread could not be started");
            }
        }
        Ok(())
    }

    fn run(self: &Arc<PoolShared>) {
        while let Some(WaitingTask { pipe, run }) = self.next() {
            // This thread is busy from now on, so another one may be useful.
            let _ = self.add_thread();
            if !pipe.is_cancelled() {
                // A task reports its own panic; the thread goes on with the next one.
                let _ = catch_unwind(AssertUnwindSafe(run));
            }
            lock(&self.state).running.retain(|task| !Arc::ptr_eq(&task.pipe, &pipe));
        }
    }

    /// The next task, which counts as running from now on; `None` if the thread is to end.
    fn next(&self) -> Option<WaitingTask> {
        let mut state = lock(&self.state);
        loop {
            state.park_overdue();
            state.mark_slow(self.max_slow);
            let has_room = state.active() < self.max_active;
            let is_spare = state.waiting.is_empty() && state.useful_threads() > self.max_active;
            if state.closed || is_spare {
                state.threads -= 1;
                return None;
            }
            if has_room && let Some(task) = state.take_waiting(self.max_active) {
                let (pipe, started) = (task.pipe.clone(), Instant::now());
                let running = RunningTask { pipe, started, is_parked: false, is_slow: false };
                state.running.push(running);
                return Some(task);
            }
            state.idle += 1;
            state = if state.waiting.is_empty() {
                self.changed.wait(state).unwrap_or_else(PoisonError::into_inner)
            } else {
                // Nobody notifies when a task becomes overdue or slow.
                let waited = self.changed.wait_timeout(state, CHECK_INTERVAL);
                waited.unwrap_or_else(PoisonError::into_inner).0
            };
            state.idle -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use kimberlite_testbed::{TIMEOUT, wait_until};

    use super::*;
    use crate::panics::guarded;

    /// Threads start on demand up to the bound, survive a panicking task, and end on close.
    #[test]
    fn runs_everything_on_few_threads() {
        let pool = QueryPool::new(2, 0);
        let (sender, receiver) = mpsc::channel();
        for number in 0..20 {
            let sender = sender.clone();
            let run = Box::new(move || {
                sender.send(number).unwrap();
                assert!(number != 3, "task three panics");
            });
            pool.submit(&Arc::default(), run).unwrap();
        }
        let mut seen: Vec<i32> = (0..20).map(|_| receiver.recv_timeout(TIMEOUT).unwrap()).collect();
        seen.sort_unstable();
        assert!(seen.into_iter().eq(0..20));
        assert!(lock(&pool.shared.state).threads <= 3);
        pool.close();
        let error = pool.submit(&Arc::default(), Box::new(|| ())).unwrap_err();
        assert_eq!(error.code, ErrorCode::Closed);
    }

    /// The error of a panic repeats a literal message, but no values.
    #[test]
    fn panics_reveal_no_values() {
        let detail = |run: fn() -> Result<(), Error>| guarded(run).unwrap_err().detail;
        assert!(detail(|| panic!("a literal")).contains("a literal"));
        let secret = detail(|| panic!("patient {}", std::hint::black_box(7)));
        assert!(!secret.contains("patient"), "{secret}");
    }

    /// Closing drops what waits and cancels what runs.
    #[test]
    fn closing_cancels() {
        let pool = QueryPool::new(1, 0);
        let pipe = Arc::new(Pipe::default());
        let (sender, started) = mpsc::channel();
        let running = pipe.clone();
        let run = Box::new(move || {
            sender.send(()).unwrap();
            wait_until("the task is cancelled", || running.is_cancelled());
        });
        pool.submit(&pipe, run).unwrap();
        started.recv_timeout(TIMEOUT).unwrap();
        pool.submit(&Arc::default(), Box::new(|| panic!("this never runs"))).unwrap();
        pool.close();
        assert!(pipe.is_cancelled());
    }

    /// Submits a task that runs until the returned sender is dropped. The receiver gets a message
    /// when the task starts.
    fn submit_endless(
        pool: &QueryPool,
        pipe: &Arc<Pipe>,
    ) -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
        let (sender, started) = mpsc::channel();
        let (release, released) = mpsc::channel();
        let run = Box::new(move || {
            sender.send(()).unwrap();
            let _ = released.recv();
        });
        pool.submit(pipe, run).unwrap();
        (started, release)
    }

    /// Parked tasks make room for others, up to a bound. Once they have resumed or ended, the
    /// threads that are no longer needed end.
    #[test]
    fn parked_tasks_make_room() {
        let pool = QueryPool::new(1, 0);
        let mut parked = Vec::new();
        let mut taken = Vec::new();
        for tenant_id in 1..=MAX_PARKED as u64 {
            let pipe = || Arc::new(Pipe::new(tenant_id, None));
            let before = parked.len();
            while lock(&pool.shared.state).check_parked(tenant_id).is_ok() {
                let pipe = pipe();
                let (started, release) = submit_endless(&pool, &pipe);
                started.recv_timeout(TIMEOUT).unwrap();
                pool.park(&pipe).unwrap();
                parked.push((pipe, release));
            }
            if parked.len() == MAX_PARKED {
                break;
            }
            taken.push(parked.len() - before);
            let error = pool.submit(&pipe(), Box::new(|| ())).unwrap_err();
            assert!(error.detail.contains("of this tenant"), "{error}");
        }
        // The first tenants get half of what is left, and the last ones get one each.
        assert_eq!(taken[..6], [48, 24, 12, 6, 3, 1]);
        assert_eq!(parked.len(), MAX_PARKED);
        let error = pool.submit(&Arc::default(), Box::new(|| ())).unwrap_err();
        assert_eq!(error.code, ErrorCode::Overloaded);
        assert!(error.retry_after_ms > 0 && error.detail.contains("drop"), "{error}");
        pool.unpark(&parked[0].0);
        drop(parked);
        wait_until("the parked tasks finish", || pool.load() == PoolLoad::default());
        let (started, _release) = submit_endless(&pool, &Arc::default());
        started.recv_timeout(TIMEOUT).unwrap();
        wait_until("spare threads exit", || lock(&pool.shared.state).threads <= 2);
    }

    /// A task that does not end when it should makes room for one that waits, and closing does not
    /// wait for it for ever.
    #[test]
    fn uninterruptible_tasks_are_replaced() {
        let pool = QueryPool::new(1, 0);
        let overdue = Arc::new(Pipe::new(1, Some(Instant::now())));
        let (started, release) = submit_endless(&pool, &overdue);
        started.recv_timeout(TIMEOUT).unwrap();
        let (started, _other) = submit_endless(&pool, &Arc::default());
        started.recv_timeout(TIMEOUT).unwrap();
        pool.close();
        assert_eq!(lock(&pool.shared.state).running.len(), 2);
        drop(release);
    }

    /// Slow tasks make room for those that wait, but only as many as may, of which one tenant gets
    /// half; and one tenant does not get every thread.
    #[test]
    fn slow_tasks_make_room() {
        let pool = QueryPool::new(3, 2);
        let mut endless = Vec::new();
        let mut begin = |tenant_id: u64| {
            let (started, release) = submit_endless(&pool, &Arc::new(Pipe::new(tenant_id, None)));
            endless.push(release);
            started
        };
        // Two are active. After a while one of them is slow, which makes room for a third, but for
        // no more of this tenant.
        for _ in 0..3 {
            begin(1).recv_timeout(TIMEOUT).unwrap();
        }
        let waiting = begin(1);
        assert!(waiting.recv_timeout(SLOW_AFTER * 2).is_err(), "tenant 1 got every thread");
        // Neither these tasks nor its own slow one make another tenant wait.
        for _ in 0..2 {
            begin(2).recv_timeout(TIMEOUT).unwrap();
        }
        assert_eq!(pool.load().running, 3);
        drop(endless);
        waiting.recv_timeout(TIMEOUT).unwrap();
        pool.close();
    }
}

//! Tests of the pool with real threads, and of its choices at given times.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use kimberlite_testbed::{TIMEOUT, wait_until};
use kimberlite_wire::{Error, ErrorCode, Role};

use super::task::Work;
use super::task_queue::{MAX_PARKED, PoolLimits, PoolLoad, TaskQueue, Turn, WaitingTask};
use super::trial::TRIAL_LEVELS;
use super::{Pipe, QueryPool};
use crate::caller::Caller;
use crate::panics::guarded;

fn limits(max_active: usize, max_slow: usize) -> PoolLimits {
    PoolLimits { max_active, max_slow, slow_after: Duration::from_secs(1), trials: &[] }
}

/// Threads start on demand up to the bound, survive a panicking task, and end on close.
#[test]
fn runs_everything_on_few_threads() {
    let pool = QueryPool::new(limits(2, 0));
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
    assert!(pool.thread_count() <= 3);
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
    let pool = QueryPool::new(limits(1, 0));
    let pipe = Arc::new(Pipe::default());
    let (sender, started) = mpsc::channel();
    let running = pipe.clone();
    let run = Box::new(move || {
        sender.send(()).unwrap();
        wait_until("the task is cancelled", || running.is_cancelled());
    });
    pool.submit(&pipe, run).unwrap();
    started.recv_timeout(TIMEOUT).unwrap();
    let (never_started, _release) = submit_endless(&pool, &Arc::default());
    pool.close();
    assert!(pipe.is_cancelled());
    assert!(never_started.recv().is_err());
}

/// Submits a task that runs until the returned sender is dropped. The receiver gets a message when
/// the task starts.
fn submit_endless(pool: &QueryPool, pipe: &Arc<Pipe>) -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
    let (sender, started) = mpsc::channel();
    let (release, released) = mpsc::channel();
    let run = Box::new(move || {
        sender.send(()).unwrap();
        let _ = released.recv();
    });
    pool.submit(pipe, run).unwrap();
    (started, release)
}

/// Parked tasks make room for others, up to a bound. Once they have resumed or ended, the threads
/// that are no longer needed end.
#[test]
fn parked_tasks_make_room() {
    let pool = QueryPool::new(limits(1, 0));
    let mut parked = Vec::new();
    let mut shares = Vec::new();
    for tenant_id in 1..=8 {
        let before = parked.len();
        let error = loop {
            let pipe = Arc::new(Pipe::new(tenant_id, None));
            let (started, release) = submit_endless(&pool, &pipe);
            started.recv_timeout(TIMEOUT).unwrap();
            match pool.park(&pipe) {
                Ok(()) => parked.push((pipe, release)),
                Err(error) => break error,
            }
        };
        shares.push(parked.len() - before);
        assert_eq!(error.code, ErrorCode::Overloaded);
        assert!(error.retry_after_ms > 0 && error.detail.contains("drop"), "{error}");
        assert_eq!(error.detail.contains("of this tenant"), parked.len() < MAX_PARKED, "{error}");
    }
    // The first tenants get half of what is left, and the last ones get one each.
    assert_eq!(shares, [48, 24, 12, 6, 3, 1, 1, 1]);
    pool.unpark(&parked[0].0);
    drop(parked);
    wait_until("the parked tasks finish", || pool.load() == PoolLoad::default());
    let (started, _release) = submit_endless(&pool, &Arc::default());
    started.recv_timeout(TIMEOUT).unwrap();
    wait_until("spare threads exit", || pool.thread_count() <= 2);
}

/// A task that does not end when it should makes room for one that waits, and closing does not wait
/// for it for ever.
#[test]
fn uninterruptible_tasks_are_replaced() {
    let pool = QueryPool::new(limits(1, 0));
    let overdue = Arc::new(Pipe::new(1, Some(Instant::now())));
    let (started, release) = submit_endless(&pool, &overdue);
    started.recv_timeout(TIMEOUT).unwrap();
    let (started, _other) = submit_endless(&pool, &Arc::default());
    started.recv_timeout(TIMEOUT).unwrap();
    pool.close();
    assert_eq!(pool.load(), PoolLoad { running: 1, waiting: 0, aside: 1 });
    drop(release);
}

/// The database's own work starts although many tasks of the same tenant never end.
#[test]
fn long_own_work_makes_room() {
    let pool = QueryPool::for_own_work();
    let tasks = Vec::from_iter((0..12).map(|_| submit_endless(&pool, &Arc::default())));
    for (started, _) in &tasks {
        started.recv_timeout(TIMEOUT).unwrap();
    }
    drop(tasks);
    pool.close();
}

/// A queue whose time only the test moves.
struct TimedQueue {
    tasks: TaskQueue,
    limits: PoolLimits,
    now: Instant,
}

impl TimedQueue {
    fn new(limits: PoolLimits) -> TimedQueue {
        TimedQueue { tasks: TaskQueue::default(), limits, now: Instant::now() }
    }

    fn with_trials(max_active: usize) -> TimedQueue {
        TimedQueue::new(PoolLimits { trials: TRIAL_LEVELS, ..limits(max_active, 0) })
    }

    fn add(&mut self, tenant_id: u64, principal: &str) -> Arc<Pipe> {
        let caller = Caller::new(principal, tenant_id, Role::Writer, false);
        let pipe = Arc::new(Pipe::of_caller(&caller, None));
        self.tasks.push(pipe.clone(), Work::Once(Box::new(|| ())));
        pipe
    }

    /// Checks which task starts next, and how.
    #[track_caller]
    fn starts(&mut self, pipe: &Arc<Pipe>, expected: Turn) -> WaitingTask {
        let (task, turn) = self.tasks.start_turn(&self.limits, self.now).expect("a task starts");
        assert!(Arc::ptr_eq(&task.pipe, pipe), "another task starts");
        assert_eq!(turn, expected);
        task
    }

    fn is_stuck(&mut self) -> bool {
        self.tasks.start_turn(&self.limits, self.now).is_none()
    }
}

/// Slow tasks make room for those that wait, but only as many as may, of which one tenant gets
/// half; and one tenant does not get every thread.
#[test]
fn slow_tasks_make_room() {
    let mut queue = TimedQueue::new(limits(3, 2));
    let first = [(); 4].map(|()| queue.add(1, "a"));
    queue.starts(&first[0], Turn::Full);
    queue.starts(&first[1], Turn::Full);
    assert!(queue.is_stuck());
    queue.now += Duration::from_secs(2);
    queue.starts(&first[2], Turn::Full);
    queue.now += Duration::from_secs(2);
    assert!(queue.is_stuck(), "tenant 1 got every thread");
    let second = [(); 2].map(|()| queue.add(2, "a"));
    queue.starts(&second[0], Turn::Full);
    queue.now += Duration::from_secs(2);
    queue.starts(&second[1], Turn::Full);
    assert_eq!(queue.tasks.load(), PoolLoad { running: 3, waiting: 1, aside: 2 });
}

/// A free thread goes to the tenant, and then to the principal, that has the fewest.
#[test]
fn owners_take_turns() {
    let mut queue = TimedQueue::new(limits(8, 0));
    let reports = [(); 3].map(|()| queue.add(1, "analyst"));
    let of_principal = queue.add(1, "service");
    let of_tenant = queue.add(2, "analyst");
    for pipe in [&reports[0], &of_tenant, &of_principal, &reports[1], &reports[2]] {
        queue.starts(pipe, Turn::Full);
    }
}

/// A stuck task gets each trial once and keeps its place. Its later trials delay no first one.
#[test]
fn stuck_tasks_get_trials() {
    let mut queue = TimedQueue::with_trials(1);
    let [report, second_report] = [(); 2].map(|()| queue.add(1, "a"));
    let started = queue.now;
    queue.starts(&report, Turn::Full);
    for (at, level) in TRIAL_LEVELS.iter().enumerate() {
        assert!(queue.is_stuck(), "trial {at} starts although the queue may be moving");
        queue.now = started + level.patience;
        let mut task = queue.starts(&second_report, Turn::Trial(at));
        let lookup = queue.add(1, "a");
        queue.starts(&lookup, Turn::Trial(0));
        queue.tasks.end_turn(&lookup);
        if at + 1 == TRIAL_LEVELS.len() {
            // A task that arrives during a trial must not overtake the one that is tried.
            queue.add(1, "a");
        }
        task.next_trial = at + 1;
        queue.tasks.end_turn(&second_report);
        queue.tasks.put_back(task);
    }
    queue.tasks.end_turn(&report);
    queue.starts(&second_report, Turn::Full);
}

/// A principal that yields to another one's quick statements is stuck although the queue moves.
#[test]
fn the_progress_of_others_prevents_no_trial() {
    let mut queue = TimedQueue::with_trials(2);
    let [report, lookup] = [(); 2].map(|()| queue.add(1, "analyst"));
    queue.starts(&report, Turn::Full);
    queue.now += TRIAL_LEVELS[0].patience;
    let quick = queue.add(1, "service");
    queue.starts(&quick, Turn::Full);
    queue.starts(&lookup, Turn::Trial(0));
}

/// Trials are bounded, but those that are blocked make room.
#[test]
fn blocked_trials_are_replaced() {
    let mut queue = TimedQueue::with_trials(1);
    let level = &TRIAL_LEVELS[0];
    let report = queue.add(1, "a");
    queue.starts(&report, Turn::Full);
    queue.now += level.patience;
    for _ in 0..level.threads {
        let blocked = queue.add(1, "a");
        queue.starts(&blocked, Turn::Trial(0));
    }
    let lookup = queue.add(1, "a");
    assert!(queue.is_stuck());
    queue.now += level.blocked_after * 2;
    queue.starts(&lookup, Turn::Trial(0));
}

/// A cancelled task leaves the queue without waiting for its turn.
#[test]
fn cancelled_tasks_do_not_wait() {
    let mut queue = TimedQueue::with_trials(1);
    let [report, waiting] = [(); 2].map(|()| queue.add(1, "a"));
    queue.starts(&report, Turn::Full);
    assert!(queue.is_stuck());
    waiting.cancel();
    queue.starts(&waiting, Turn::Trial(0));
}

//! Tasks that move between the queue and their trials, while others never end or the pool closes.
//! No wait times out here, so a lost wakeup is a deadlock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::{Error, ErrorCode};
use shuttle::sync::mpsc;
use shuttle::thread;

use super::task_queue::{PoolLimits, PoolLoad};
use super::trial::TrialLevel;
use super::{MAX_AHEAD_BYTES, Pipe, QueryPool, RepeatableTask, SendOutcome, Trial, TrialOutcome};
use crate::schedules::explore;

const NEVER: Duration = Duration::from_secs(86_400);

/// The clock decides nothing about these trials.
const LEVEL: TrialLevel = TrialLevel {
    threads: 1,
    cpu_time: NEVER,
    memory_bytes: 0,
    patience: Duration::ZERO,
    blocked_after: NEVER,
};

fn pool() -> Arc<QueryPool> {
    let trials = &[LEVEL, LEVEL];
    Arc::new(QueryPool::new(PoolLimits { max_active: 1, max_slow: 0, slow_after: NEVER, trials }))
}

#[derive(Clone, Copy)]
enum Kind {
    /// It runs until it is cancelled.
    Report,
    /// It fails this many trials.
    Lookup(usize),
    /// It lacks shared memory, and fails this many trials.
    Starved(usize),
}

struct TestTask {
    kind: Kind,
    trials: usize,
    pipe: Arc<Pipe>,
    results: mpsc::Sender<Result<(), ErrorCode>>,
}

impl RepeatableTask for TestTask {
    fn run(&mut self) -> Result<(), Error> {
        match self.kind {
            Kind::Report => {
                // Nobody reads the rows, so the second batch waits for the cancellation.
                static BATCH: [u8; MAX_AHEAD_BYTES] = [0; MAX_AHEAD_BYTES];
                let deadline = std::time::Instant::now() + NEVER;
                while self.pipe.send(Bytes::from_static(&BATCH), deadline) == SendOutcome::Sent {}
                self.results.send(Err(ErrorCode::Cancelled)).unwrap();
            }
            Kind::Lookup(_) => self.results.send(Ok(())).unwrap(),
            Kind::Starved(_) => return Err(Error::new(ErrorCode::Overloaded, "no memory")),
        }
        Ok(())
    }

    fn run_trial(&mut self, _trial: &Arc<Trial>) -> TrialOutcome {
        self.trials += 1;
        match self.kind {
            Kind::Lookup(failures) | Kind::Starved(failures) if self.trials > failures => {
                self.results.send(Ok(())).unwrap();
                TrialOutcome::Finished
            }
            _ => TrialOutcome::Unfinished,
        }
    }

    fn fail(&mut self, error: Error) {
        self.results.send(Err(error.code)).unwrap();
    }
}

type Results = mpsc::Receiver<Result<(), ErrorCode>>;

fn submit(pool: &QueryPool, kind: Kind) -> Result<Results, Error> {
    let (results, receiver) = mpsc::channel();
    let pipe = Arc::new(Pipe::default());
    let task = TestTask { kind, trials: 0, pipe: pipe.clone(), results };
    pool.submit_repeatable(&pipe, Box::new(task)).map(|()| receiver)
}

/// Waits until a task is dropped, and returns its only result.
fn result_of(results: &Results) -> Result<(), ErrorCode> {
    let all = Vec::from_iter(results.iter());
    assert_eq!(all.len(), 1, "{all:?}");
    all[0]
}

/// Lookups finish while one report runs and another waits, whichever thread submits them.
#[test]
fn lookups_pass_reports() {
    explore(|| {
        let pool = pool();
        let reports = [(); 2].map(|()| submit(&pool, Kind::Report).unwrap());
        let shared = pool.clone();
        let other = thread::spawn(move || result_of(&submit(&shared, Kind::Lookup(1)).unwrap()));
        assert_eq!(result_of(&submit(&pool, Kind::Lookup(0)).unwrap()), Ok(()));
        assert_eq!(other.join().unwrap(), Ok(()));
        pool.close();
        assert!(reports.iter().all(|report| result_of(report).is_err()));
    });
}

/// A task that lacks shared memory finishes in a trial, or fails with its error after the last.
#[test]
fn starved_tasks_get_their_trials() {
    explore(|| {
        let pool = pool();
        let short = submit(&pool, Kind::Starved(1)).unwrap();
        let long = submit(&pool, Kind::Starved(2)).unwrap();
        assert_eq!(result_of(&short), Ok(()));
        assert_eq!(result_of(&long), Err(ErrorCode::Overloaded));
        pool.close();
    });
}

/// After a close in the middle, each accepted task has one result, and no thread remains.
#[test]
fn a_close_ends_every_task() {
    explore(|| {
        let pool = pool();
        let shared = pool.clone();
        let closer = thread::spawn(move || shared.close());
        let tasks = [Kind::Report, Kind::Report, Kind::Lookup(1)].map(|kind| submit(&pool, kind));
        closer.join().unwrap();
        for results in tasks.into_iter().flatten() {
            let result = result_of(&results);
            assert!(matches!(result, Ok(()) | Err(ErrorCode::Closed | ErrorCode::Cancelled)));
        }
        assert_eq!(pool.load(), PoolLoad::default());
        assert_eq!(pool.thread_count(), 0);
    });
}

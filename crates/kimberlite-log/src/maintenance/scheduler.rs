//! Runs the queue's jobs: in threads, or in a task of the caller.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::job::{JobKind, JobStatus, JobStep, Lane, MAX_PAUSE};
use super::queue::{Claim, Queue, RETRY_PAUSES};

/// How long a thread outlives its work. A busy writer must not have to start one for each request.
const LINGER: Duration = Duration::from_secs(10);

/// Schedules the background jobs of one directory. Clones are the same scheduler.
#[derive(Clone, Default)]
pub struct Scheduler {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// For each lane, so that the writer's requests wake no other thread.
    changed: [Condvar; 3],
}

#[derive(Default)]
struct State {
    queue: Queue,
    /// A thread exits when it no longer finds itself here.
    threads: [Option<JoinHandle<()>>; 3],
    /// Whether a [`JobDriver`] runs the disk lane.
    is_driven: bool,
}

impl State {
    fn is_current_thread(&self, lane: Lane) -> bool {
        let thread = self.threads[lane as usize].as_ref();
        thread.is_some_and(|thread| thread.thread().id() == thread::current().id())
    }
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Scheduler")
    }
}

impl Scheduler {
    /// Adds a job, which is idle until it is woken. After an error, the step is logged and retried
    /// with a growing pause.
    pub fn add(
        &self,
        kind: JobKind,
        step: Box<dyn FnMut() -> Result<JobStep, Error> + Send>,
    ) -> Job {
        let id = self.lock().queue.add(kind, step);
        Job { scheduler: self.clone(), id, kind }
    }

    /// The status of every kind of job, in descending order of priority.
    pub fn status(&self) -> Vec<JobStatus> {
        self.lock().queue.status.clone()
    }

    /// Lets the caller run compaction, re-encryption, compression and the scrub on its own clock,
    /// until the driver is dropped. Pauses after failures grow from `min_retry` to `max_retry`.
    pub fn driver(&self, min_retry: Duration, max_retry: Duration) -> JobDriver {
        let mut state = self.lock();
        state.is_driven = true;
        state.queue.retry_pauses =
            [min_retry, max_retry.max(min_retry)].map(|it| it.min(MAX_PAUSE));
        self.shared.changed[Lane::Disk as usize].notify_all();
        JobDriver { scheduler: self.clone() }
    }

    /// Ends the pause of the failed jobs of a kind.
    pub(crate) fn retry_now(&self, kind: JobKind) {
        self.lock().queue.retry_now(Some(kind));
        self.shared.changed[kind.lane() as usize].notify_all();
    }

    /// Makes the idle jobs of a kind due. Fails if their thread cannot be started.
    pub(crate) fn wake(&self, kind: JobKind) -> Result<(), Error> {
        let (mut state, lane) = (self.lock(), kind.lane());
        if !state.queue.wake(kind) {
            return Ok(());
        }
        self.shared.changed[lane as usize].notify_all();
        if (lane == Lane::Disk && state.is_driven) || state.threads[lane as usize].is_some() {
            return Ok(());
        }
        let (scheduler, name) = (self.clone(), lane.thread_name());
        let thread = thread::Builder::new().name(name.into()).spawn(move || scheduler.work(lane));
        state.threads[lane as usize] = Some(thread.map_err(|e| {
            Error::new(ErrorCode::Internal, format!("cannot start the thread {name}: {e}"))
        })?);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // No job runs under the lock.
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, State>,
        lane: Lane,
        time: Duration,
    ) -> MutexGuard<'a, State> {
        let waited = self.shared.changed[lane as usize].wait_timeout(state, time);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn work(&self, lane: Lane) {
        let (mut state, mut busy_at) = (self.lock(), Instant::now());
        while state.is_current_thread(lane) && !(lane == Lane::Disk && state.is_driven) {
            let now = Instant::now();
            state = match state.queue.claim(lane, now) {
                Ok(claim) => {
                    drop(state);
                    let mut turn = JobTurn::new(self, claim);
                    if catch_unwind(AssertUnwindSafe(|| turn.run())).is_err() {
                        turn.fail(Error::new(ErrorCode::Panic, "it panicked; see the log"));
                    }
                    busy_at = Instant::now();
                    turn.finish(busy_at);
                    self.lock()
                }
                Err(Some(due)) => self.wait(state, lane, due.saturating_duration_since(now)),
                Err(None) if state.queue.has_jobs(lane) && now < busy_at + LINGER => {
                    self.wait(state, lane, busy_at + LINGER - now)
                }
                Err(None) => break,
            };
        }
        if state.is_current_thread(lane) {
            state.threads[lane as usize] = None;
        }
    }
}

/// A job of a [`Scheduler`]. Dropping it removes the job.
///
/// If a thread is running a step that accesses files, dropping waits for that step, so that the
/// directory can be released. It never waits for expiry, which may itself wait for a commit.
#[derive(Debug)]
pub struct Job {
    scheduler: Scheduler,
    id: u64,
    kind: JobKind,
}

impl Job {
    /// Makes the job due if it is idle, without ending a pause. INTERNAL if its thread cannot be
    /// started.
    pub fn wake(&self) -> Result<(), Error> {
        self.scheduler.wake(self.kind)
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let (scheduler, lane) = (&self.scheduler, self.kind.lane());
        let mut state = scheduler.lock();
        let step = state.queue.remove(self.id);
        let may_wait = lane != Lane::Commits && !state.is_current_thread(lane);
        let has_thread = |state: &State| state.threads[lane as usize].is_some();
        while may_wait && has_thread(&state) && state.queue.running(lane) == Some(self.id) {
            state = scheduler.wait(state, lane, LINGER);
        }
        let is_unused = may_wait && !state.queue.has_jobs(lane);
        let thread = state.threads[lane as usize].take_if(|_| is_unused);
        scheduler.shared.changed[lane as usize].notify_all();
        drop(state);
        drop(step);
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread {} has panicked", lane.thread_name());
        }
    }
}

/// Runs the jobs that share the I/O budget; see [`Scheduler::driver`].
#[derive(Debug)]
pub struct JobDriver {
    scheduler: Scheduler,
}

impl JobDriver {
    /// The step to take now, or else the time at which one is due, if any. Jobs can also become
    /// due without notice, so ask at regular intervals.
    pub fn next(&self, now: Instant) -> Result<JobTurn, Option<Instant>> {
        let mut state = self.scheduler.lock();
        // The lane's thread may still be finishing its last step.
        if state.queue.running(Lane::Disk).is_some() {
            return Err(None);
        }
        state.queue.claim(Lane::Disk, now).map(|claim| JobTurn::new(&self.scheduler, claim))
    }

    /// Retries the jobs that have failed, because their obstacle may be gone.
    pub fn retry_now(&self) {
        self.scheduler.lock().queue.retry_now(None);
    }
}

impl Drop for JobDriver {
    fn drop(&mut self) {
        let mut state = self.scheduler.lock();
        (state.is_driven, state.queue.retry_pauses) = (false, RETRY_PAUSES);
    }
}

/// The right to take one step of a job. Dropping it unfinished leaves the job due.
pub struct JobTurn {
    scheduler: Scheduler,
    claim: Option<Claim>,
    result: Result<JobStep, Error>,
}

impl fmt::Debug for JobTurn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JobTurn")
    }
}

impl JobTurn {
    fn new(scheduler: &Scheduler, claim: Claim) -> JobTurn {
        let result = Ok(JobStep::again_after(Duration::ZERO));
        JobTurn { scheduler: scheduler.clone(), claim: Some(claim), result }
    }

    /// Whether the job is of this kind.
    pub fn is(&self, kind: JobKind) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.kind == kind)
    }

    /// Takes the step. It blocks on the disk.
    pub fn run(&mut self) {
        if let Some(claim) = &mut self.claim {
            self.result = (claim.step)();
        }
    }

    /// Makes the step count as failed.
    pub fn fail(&mut self, error: Error) {
        self.result = Err(error);
    }

    /// Schedules the job's next step.
    pub fn finish(mut self, now: Instant) {
        self.end(Some(now));
    }

    fn end(&mut self, now: Option<Instant>) {
        let Some(claim) = self.claim.take() else { return };
        let (kind, now) = (claim.kind, now.unwrap_or(claim.started));
        let result = std::mem::replace(&mut self.result, Ok(JobStep::IDLE));
        if let Err(error) = &result {
            tracing::warn!(%error, "{} is incomplete and will be retried", kind.name());
        }
        let removed = self.scheduler.lock().queue.finish(claim, result, now);
        if removed.is_some() {
            self.scheduler.shared.changed[kind.lane() as usize].notify_all();
        }
    }
}

impl Drop for JobTurn {
    fn drop(&mut self) {
        self.end(None);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// A job that reports each step, and then waits for permission to end it.
    fn gated(scheduler: &Scheduler, kind: JobKind) -> (Job, mpsc::Receiver<()>, mpsc::Sender<()>) {
        let ((began, steps), (permit, permits)) = (mpsc::channel(), mpsc::channel());
        let step = move || {
            let _ = (began.send(()), permits.recv());
            Ok(JobStep::IDLE)
        };
        let job = scheduler.add(kind, Box::new(step));
        job.wake().unwrap();
        (job, steps, permit)
    }

    /// A stalled step in each lane does not keep the other lanes from working.
    #[test]
    fn lanes_are_independent() {
        let scheduler = Scheduler::default();
        let kinds = [JobKind::Scrub, JobKind::Expiry, JobKind::Preparation];
        let jobs = kinds.map(|kind| gated(&scheduler, kind));
        jobs.iter().for_each(|(_, steps, _)| steps.recv().unwrap());
        jobs.iter().for_each(|(.., permit)| permit.send(()).unwrap());
    }

    /// When a job has been dropped, its step has ended and its thread has exited.
    #[test]
    fn dropping_a_job_waits_for_its_step() {
        let scheduler = Scheduler::default();
        let (job, steps, permit) = gated(&scheduler, JobKind::Compaction);
        steps.recv().unwrap();
        let dropping = thread::spawn(move || {
            drop(job);
            steps.try_recv()
        });
        kimberlite_testbed::wait_until("the removal", || {
            !scheduler.lock().queue.has_jobs(Lane::Disk)
        });
        permit.send(()).unwrap();
        assert_eq!(dropping.join().unwrap(), Err(mpsc::TryRecvError::Disconnected));
        assert_eq!(Arc::strong_count(&scheduler.shared), 1);
    }

    /// A job that panics is reported, and the other jobs of its lane continue.
    #[test]
    fn a_panic_fails_only_its_job() {
        let scheduler = Scheduler::default();
        let broken = scheduler.add(JobKind::Compaction, Box::new(|| panic!("a defect")));
        broken.wake().unwrap();
        let (_job, steps, permit) = gated(&scheduler, JobKind::Scrub);
        steps.recv().unwrap();
        let failure = scheduler.status()[JobKind::Compaction as usize].failure.clone();
        permit.send(()).unwrap();
        assert_eq!(failure.map(|error| error.code), Some(ErrorCode::Panic));
    }

    /// A driver replaces the thread, and an abandoned turn is offered again.
    #[test]
    fn a_driver_takes_the_steps() {
        let (scheduler, now) = (Scheduler::default(), Instant::now());
        let driver = scheduler.driver(Duration::ZERO, Duration::ZERO);
        let (_job, steps, permit) = gated(&scheduler, JobKind::Scrub);
        assert!(scheduler.lock().threads.iter().all(Option::is_none));
        drop(driver.next(now).unwrap());
        let mut turn = driver.next(now).unwrap();
        permit.send(()).unwrap();
        turn.run();
        turn.finish(now);
        assert_eq!((steps.try_iter().count(), driver.next(now).unwrap_err()), (1, None));
    }
}

//! Decides which job runs when. It uses no threads and reads no clock.

use std::time::{Duration, Instant};

use kimberlite_wire::Error;

use super::job::{JobKind, JobStatus, JobStep, Lane, cost_of};

/// A job that has been due for this long runs before those of a higher priority.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The disk lane rests for as long as it has worked, or this many times as long while the writer's
/// lane has work. It therefore gets between a quarter and a half of the time.
const CONTENDED_REST_RATIO: u32 = 3;
/// The pause after a failure doubles from the first to the second.
pub(super) const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];

pub(super) type StepFn = Box<dyn FnMut() -> Result<JobStep, Error> + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Never,
    /// As soon as the lane's driver, which has the clock, sees it.
    Now,
    At(Instant),
}

struct Slot {
    id: u64,
    kind: JobKind,
    /// `None` while it runs.
    step: Option<StepFn>,
    due: Due,
    /// The last pause after a failure; zero once the job has overcome it.
    retry: Duration,
}

/// A job that was taken from the queue for one step.
pub(super) struct Claim {
    pub id: u64,
    pub kind: JobKind,
    pub step: StepFn,
    pub started: Instant,
}

pub(super) struct Queue {
    slots: Vec<Slot>,
    last_id: u64,
    /// The job that each lane is running.
    running: [Option<u64>; 3],
    /// The end of the disk lane's rest.
    rests_until: Option<Instant>,
    /// Whether the writer's lane has worked since the disk lane's last step.
    is_contended: bool,
    pub retry_pauses: [Duration; 2],
    pub status: Vec<JobStatus>,
}

impl Default for Queue {
    fn default() -> Queue {
        let idle = |&kind| JobStatus {
            kind,
            bytes: 0,
            busy: Duration::ZERO,
            pending_bytes: 0,
            failure: None,
        };
        Queue {
            slots: Vec::new(),
            last_id: 0,
            running: [None; 3],
            rests_until: None,
            is_contended: false,
            retry_pauses: RETRY_PAUSES,
            status: JobKind::ALL.iter().map(idle).collect(),
        }
    }
}

impl Queue {
    /// Adds an idle job, and returns its id.
    pub(super) fn add(&mut self, kind: JobKind, step: StepFn) -> u64 {
        self.last_id += 1;
        let (id, step) = (self.last_id, Some(step));
        self.slots.push(Slot { id, kind, step, due: Due::Never, retry: Duration::ZERO });
        id
    }

    /// Returns the job's function, unless it is running. The caller drops it without the lock.
    pub(super) fn remove(&mut self, id: u64) -> Option<StepFn> {
        let slot = self.slots.remove(self.slots.iter().position(|slot| slot.id == id)?);
        let status = &mut self.status[slot.kind as usize];
        (status.pending_bytes, status.failure) = (0, None);
        slot.step
    }

    /// Makes the idle jobs of a kind due; a running one takes another step. Pauses stay in force.
    /// Returns whether there is a job of that kind.
    pub(super) fn wake(&mut self, kind: JobKind) -> bool {
        let idle = self.slots.iter_mut().filter(|slot| slot.kind == kind && slot.due == Due::Never);
        idle.for_each(|slot| slot.due = Due::Now);
        self.slots.iter().any(|slot| slot.kind == kind)
    }

    /// Ends the pauses of the jobs that have failed, of one kind or of all.
    pub(super) fn retry_now(&mut self, kind: Option<JobKind>) {
        let jobs = self.slots.iter_mut().filter(|slot| kind.is_none_or(|kind| kind == slot.kind));
        let failed = jobs.filter(|slot| !slot.retry.is_zero());
        failed.for_each(|slot| slot.due = Due::Now);
    }

    pub(super) fn has_jobs(&self, lane: Lane) -> bool {
        self.slots.iter().any(|slot| slot.kind.lane() == lane)
    }

    pub(super) fn running(&self, lane: Lane) -> Option<u64> {
        self.running[lane as usize]
    }

    /// The lane's next job, or else when to ask again; `None` if no job is scheduled.
    pub(super) fn claim(&mut self, lane: Lane, now: Instant) -> Result<Claim, Option<Instant>> {
        let (mut earliest, mut best) = (None::<Instant>, None);
        let in_lane = self.slots.iter_mut().filter(|slot| slot.kind.lane() == lane);
        for slot in in_lane.filter(|slot| slot.step.is_some()) {
            if slot.due == Due::Now {
                slot.due = Due::At(now);
            }
            let Due::At(due) = slot.due else { continue };
            earliest = Some(earliest.map_or(due, |earliest| earliest.min(due)));
            // Overdue jobs come first, in the order of their due times.
            let rank = ((due + MAX_WAIT).min(now), slot.kind);
            if due <= now && best.as_ref().is_none_or(|(best, _)| rank < *best) {
                best = Some((rank, slot));
            }
        }
        let rests_until = self.rests_until.filter(|until| lane == Lane::Disk && *until > now);
        match best {
            Some((_, slot)) if rests_until.is_none() && self.running[lane as usize].is_none() => {
                let step = slot.step.take().ok_or(earliest)?;
                (slot.due, self.running[lane as usize]) = (Due::Never, Some(slot.id));
                Ok(Claim { id: slot.id, kind: slot.kind, step, started: now })
            }
            _ => Err(earliest.map(|due| due.max(rests_until.unwrap_or(due)))),
        }
    }

    /// Ends a step. Returns the job's function if the job was removed meanwhile.
    pub(super) fn finish(
        &mut self,
        Claim { id, kind, step, started }: Claim,
        result: Result<JobStep, Error>,
        now: Instant,
    ) -> Option<StepFn> {
        let (elapsed, bytes) = (now - started, result.as_ref().map_or(0, |step| step.bytes));
        self.charge(kind, bytes, elapsed, now);
        let Some(slot) = self.slots.iter_mut().find(|slot| slot.id == id) else {
            return Some(step);
        };
        slot.step = Some(step);
        let status = &mut self.status[kind as usize];
        match result {
            Ok(JobStep { pending_bytes, interval, obstacle, .. }) => {
                if obstacle.is_none() {
                    slot.retry = Duration::ZERO;
                }
                (status.pending_bytes, status.failure) = (pending_bytes, obstacle);
                let pause = if bytes > 0 { kind.pause_after(elapsed) } else { Duration::ZERO };
                if let Some(interval) = interval {
                    slot.due = Due::At((started + interval).max(now + pause));
                }
            }
            Err(error) => {
                slot.retry = (slot.retry * 2).clamp(self.retry_pauses[0], self.retry_pauses[1]);
                (slot.due, status.failure) = (Due::At(now + slot.retry), Some(error));
            }
        }
        None
    }

    /// Frees the lane, and charges a step to the status and the I/O budget.
    fn charge(&mut self, kind: JobKind, bytes: u64, elapsed: Duration, now: Instant) {
        self.running[kind.lane() as usize] = None;
        let status = &mut self.status[kind as usize];
        (status.bytes, status.busy) = (status.bytes + bytes, status.busy + elapsed);
        match kind.lane() {
            Lane::Writer => self.is_contended = true,
            Lane::Disk if bytes > 0 => {
                let is_contended =
                    std::mem::take(&mut self.is_contended) || self.running(Lane::Writer).is_some();
                let ratio = if is_contended { CONTENDED_REST_RATIO } else { 1 };
                self.rests_until = Some(now + cost_of(elapsed) * ratio);
            }
            Lane::Disk | Lane::Commits => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::ErrorCode;

    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const MINUTE: Duration = Duration::from_secs(60);

    /// A queue with a simulated clock, in which every step takes the same time.
    struct Simulation {
        queue: Queue,
        now: Instant,
        step_time: Duration,
        is_writer_busy: bool,
    }

    impl Simulation {
        /// These jobs always have work, at this rate in steps per second.
        fn new(kinds: &[JobKind], rate: u64, step_time: Duration) -> Simulation {
            let mut queue = Queue::default();
            for kind in kinds {
                queue.add(*kind, Box::new(move || Ok(JobStep::processed(1, rate))));
                queue.wake(*kind);
            }
            Simulation { queue, now: Instant::now(), step_time, is_writer_busy: false }
        }

        /// Runs the disk lane, and returns how many steps each job has taken so far.
        fn run(&mut self, time: Duration) -> Vec<u64> {
            let end = self.now + time;
            while self.now < end {
                if self.is_writer_busy {
                    self.queue.charge(JobKind::Preparation, 0, MS, self.now);
                }
                match self.queue.claim(Lane::Disk, self.now) {
                    Ok(mut claim) => {
                        let result = (claim.step)();
                        self.now += self.step_time;
                        self.queue.finish(claim, result, self.now);
                    }
                    Err(next) => self.now = next.unwrap_or(end).min(end),
                }
            }
            self.queue.status[2..].iter().map(|status| status.bytes).collect()
        }
    }

    /// However many jobs there are, they take half of the time together, and a quarter while the
    /// writer needs the disk.
    #[test]
    fn jobs_share_one_budget() {
        for count in 1..=4 {
            let mut simulation = Simulation::new(&JobKind::ALL[2..2 + count], u64::MAX, 10 * MS);
            assert_eq!(simulation.run(MINUTE).iter().sum::<u64>(), 3000);
            simulation.is_writer_busy = true;
            assert_eq!(simulation.run(MINUTE).iter().sum::<u64>(), 4500);
        }
    }

    /// The first job gets most of the time. The others keep moving, even if steps are very slow.
    #[test]
    fn priorities_starve_no_job() {
        let steps = Simulation::new(&JobKind::ALL[2..], u64::MAX, 10 * MS).run(MINUTE);
        assert!(steps[0] > 2800 && steps[1..].iter().all(|steps| *steps >= 35), "{steps:?}");
        let mut overloaded = Simulation::new(&JobKind::ALL[2..], u64::MAX, 5000 * MS);
        overloaded.is_writer_busy = true;
        let steps = overloaded.run(10 * MINUTE);
        assert!(steps.iter().all(|steps| *steps >= 4), "{steps:?}");
    }

    /// A job keeps to its rate, and leaves the remaining time to the next. The scrub takes 2 %.
    #[test]
    fn rates_limit_jobs() {
        let kinds = [JobKind::Compaction, JobKind::Compression];
        assert_eq!(Simulation::new(&kinds, 10, MS).run(MINUTE), [600, 0, 600, 0]);
        assert_eq!(Simulation::new(&[JobKind::Scrub], u64::MAX, 10 * MS).run(MINUTE)[3], 120);
    }

    /// A failing job backs off even if it is woken, and is reported until it recovers.
    #[test]
    fn failures_back_off() {
        let (mut queue, mut now) = (Queue::default(), Instant::now());
        queue.add(JobKind::Compaction, Box::new(|| Ok(JobStep::IDLE)));
        let mut step = |result| {
            queue.wake(JobKind::Compaction);
            let (before, next) = (now, queue.claim(Lane::Disk, now));
            let claim = next.unwrap_or_else(|due| {
                now = due.unwrap();
                queue.claim(Lane::Disk, now).ok().unwrap()
            });
            queue.finish(claim, result, now);
            ((now - before).as_secs(), queue.status[2].failure.is_some())
        };
        let failed = || Err(Error::new(ErrorCode::Storage, "the disk is full"));
        let waits: Vec<u64> = (0..9).map(|_| step(failed()).0).collect();
        assert_eq!(waits, [0, 1, 2, 4, 8, 16, 32, 60, 60]);
        let blocked = JobStep::again_after(Duration::ZERO).with_obstacle(failed().err());
        assert_eq!(step(Ok(blocked)), (60, true));
        assert_eq!(step(Ok(JobStep::IDLE)), (0, false));
    }

    /// A job that is woken during a step takes another, and a removed one is returned.
    #[test]
    fn wakeups_during_a_step_are_kept() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        let id = queue.add(JobKind::Preparation, Box::new(|| Ok(JobStep::IDLE)));
        assert!(matches!(queue.claim(Lane::Writer, now), Err(None)));
        queue.wake(JobKind::Preparation);
        let claim = queue.claim(Lane::Writer, now).ok().unwrap();
        queue.wake(JobKind::Preparation);
        assert!(queue.finish(claim, Ok(JobStep::IDLE), now).is_none());
        let claim = queue.claim(Lane::Writer, now).ok().unwrap();
        assert!(queue.remove(id).is_none());
        assert!(queue.finish(claim, Ok(JobStep::IDLE), now).is_some());
    }
}

//! The tasks of a pool that wait and run, and the choice of the next one.
//!
//! | state | becomes | when |
//! | --- | --- | --- |
//! | waiting | active | There is room, and its owner has the fewest active tasks. |
//! | waiting | trial | The active tasks ahead of it have run for long, or it was rejected. |
//! | trial | waiting | It exceeds the trial's limits. |
//! | active | waiting | It lacks shared memory. It is then rejected, and gets only trials. |
//! | active | slow | It has run for long while others wait. |
//! | active, slow, trial | parked | It waits for its reader, or should have ended. |

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::Error;

use super::pipe::{Owner, Pipe};
use super::task::Work;
use super::trial::TrialLevel;
use crate::errors;

/// How many tasks may wait for a thread before new ones are refused.
const MAX_WAITING: usize = 4_096;
/// How many of them may belong to one tenant.
const MAX_WAITING_OF_TENANT: usize = MAX_WAITING / 2;
/// How many tasks may be parked.
pub(super) const MAX_PARKED: usize = 96;
/// The room that other tenants leave, divided by this, is what a tenant may park: 48 tasks if it is
/// alone, the next tenant 24, and so on. Eight tenants that use their whole shares fill all of it.
const PARKED_SHARE_OF_TENANT: usize = 2;
/// How long a refused caller is advised to wait.
const RETRY_AFTER_MS: u32 = 100;

/// How many tasks a pool runs at a time.
#[derive(Debug)]
pub(super) struct PoolLimits {
    /// The number of active tasks. If it is three or more, one tenant gets all but one of them.
    pub(super) max_active: usize,
    /// The number of slow tasks in addition, of which one tenant gets half.
    pub(super) max_slow: usize,
    /// An active task that has run for this long becomes slow if others wait.
    pub(super) slow_after: Duration,
    pub(super) trials: &'static [TrialLevel],
}

impl PoolLimits {
    /// The number of tasks that may run without being slow or parked.
    pub(super) fn max_running(&self) -> usize {
        self.max_active + self.trials.iter().map(|level| level.threads).sum::<usize>()
    }
}

/// The numbers of a pool's tasks.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolLoad {
    /// The active tasks and the trials.
    pub(crate) running: usize,
    pub(crate) waiting: usize,
    /// The slow and the parked tasks.
    pub(crate) aside: usize,
}

/// How a task runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// It runs to its end.
    Full,
    /// It runs within the limits of the level with this index.
    Trial(usize),
}

pub(super) struct WaitingTask {
    pub(super) pipe: Arc<Pipe>,
    pub(super) work: Work,
    /// Its place in the order of arrival, which it keeps after a trial.
    number: u64,
    /// The index of the first level that it has not tried.
    pub(super) next_trial: usize,
    /// Why it cannot have a full turn. It fails with this error after its last trial.
    pub(super) rejection: Option<Error>,
}

struct RunningTask {
    pipe: Arc<Pipe>,
    turn: Turn,
    started: Instant,
    is_parked: bool,
    is_slow: bool,
}

impl RunningTask {
    /// Whether it has stopped counting towards the bound of its turn.
    fn is_aside(&self) -> bool {
        self.is_parked || self.is_slow
    }

    fn is_of(&self, tenant_id: u64) -> bool {
        self.pipe.owner().tenant_id == tenant_id
    }

    fn is_overdue(&self, limits: &PoolLimits, now: Instant) -> bool {
        let is_blocked = match self.turn {
            Turn::Full => false,
            Turn::Trial(level) => self.age(now) > limits.trials[level].blocked_after,
        };
        is_blocked || self.pipe.is_overdue(now)
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.started)
    }
}

#[derive(Default)]
pub(super) struct TaskQueue {
    /// In the order of arrival.
    waiting: VecDeque<WaitingTask>,
    running: Vec<RunningTask>,
    arrivals: u64,
}

impl fmt::Debug for TaskQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskQueue").field("waiting", &self.waiting.len()).finish_non_exhaustive()
    }
}

impl TaskQueue {
    pub(super) fn load(&self) -> PoolLoad {
        let aside = self.count(RunningTask::is_aside);
        PoolLoad { running: self.running.len() - aside, waiting: self.waiting.len(), aside }
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// OVERLOADED unless one more task of this tenant may wait.
    pub(super) fn check_room(&self, tenant_id: u64) -> Result<(), Error> {
        if self.waiting.len() >= MAX_WAITING {
            return Err(overloaded(format!("{MAX_WAITING} queries are waiting for a thread")));
        }
        let is_of_tenant = |task: &&WaitingTask| task.pipe.owner().tenant_id == tenant_id;
        if self.waiting.iter().filter(is_of_tenant).count() >= MAX_WAITING_OF_TENANT {
            let detail =
                format!("{MAX_WAITING_OF_TENANT} queries of this tenant are waiting for a thread");
            return Err(overloaded(detail));
        }
        Ok(())
    }

    /// OVERLOADED unless one more task of this tenant may be parked.
    pub(super) fn check_parked(&self, tenant_id: u64) -> Result<(), Error> {
        let all = self.count(|task| task.is_parked);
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

    /// Adds a new task.
    pub(super) fn push(&mut self, pipe: Arc<Pipe>, work: Work) {
        let rejection = match work {
            Work::Once(_) => None,
            // A statement that could not wait for its reader may still be short.
            Work::Repeatable(_) => self.check_parked(pipe.owner().tenant_id).err(),
        };
        self.arrivals += 1;
        let number = self.arrivals;
        self.waiting.push_back(WaitingTask { pipe, work, number, next_trial: 0, rejection });
    }

    /// Returns a task that has not finished to its former place.
    pub(super) fn put_back(&mut self, task: WaitingTask) {
        let at = self.waiting.partition_point(|other| other.number < task.number);
        self.waiting.insert(at, task);
    }

    pub(super) fn take_all_waiting(&mut self) -> VecDeque<WaitingTask> {
        std::mem::take(&mut self.waiting)
    }

    pub(super) fn running_pipes(&self) -> Vec<Arc<Pipe>> {
        self.running.iter().map(|task| task.pipe.clone()).collect()
    }

    pub(super) fn set_parked(&mut self, pipe: &Arc<Pipe>, is_parked: bool) {
        if let Some(task) = self.running.iter_mut().find(|task| Arc::ptr_eq(&task.pipe, pipe)) {
            task.is_parked = is_parked;
        }
    }

    /// Takes the next task that may start. It counts as running until [`TaskQueue::end_turn`].
    pub(super) fn start_turn(
        &mut self,
        limits: &PoolLimits,
        now: Instant,
    ) -> Option<(WaitingTask, Turn)> {
        if self.waiting.is_empty() {
            return None;
        }
        self.park_overdue(limits, now);
        self.mark_slow(limits, now);
        let (at, turn) = self.choose(limits, now)?;
        let task = self.waiting.remove(at)?;
        let pipe = task.pipe.clone();
        self.running.push(RunningTask {
            pipe,
            turn,
            started: now,
            is_parked: false,
            is_slow: false,
        });
        Some((task, turn))
    }

    pub(super) fn end_turn(&mut self, pipe: &Arc<Pipe>) {
        self.running.retain(|task| !Arc::ptr_eq(&task.pipe, pipe));
    }

    fn count(&self, counts: impl Fn(&RunningTask) -> bool) -> usize {
        self.running.iter().filter(|task| counts(task)).count()
    }

    /// Parks tasks that should have ended but go on.
    fn park_overdue(&mut self, limits: &PoolLimits, now: Instant) {
        let mut parked = self.count(|task| task.is_parked);
        for task in self.running.iter_mut().filter(|task| !task.is_parked) {
            if parked < MAX_PARKED && task.is_overdue(limits, now) {
                tracing::warn!("a query is blocked or missed its deadline; its thread is replaced");
                task.is_parked = true;
                parked += 1;
            }
        }
    }

    /// Marks the active tasks as slow that have run for long.
    fn mark_slow(&mut self, limits: &PoolLimits, now: Instant) {
        for at in 0..self.running.len() {
            let task = &self.running[at];
            if task.turn != Turn::Full || task.is_aside() || task.age(now) <= limits.slow_after {
                continue;
            }
            let tenant_id = task.pipe.owner().tenant_id;
            let slow = self.count(|task| task.is_slow);
            let slow_of_tenant = self.count(|task| task.is_slow && task.is_of(tenant_id));
            if slow < limits.max_slow && slow_of_tenant < limits.max_slow.div_ceil(2) {
                self.running[at].is_slow = true;
            }
        }
    }

    /// The index of the waiting task that starts next, and its turn.
    fn choose(&self, limits: &PoolLimits, now: Instant) -> Option<(usize, Turn)> {
        let active = self.holders(Turn::Full);
        let max_of_tenant =
            if limits.max_active < 3 { limits.max_active } else { limits.max_active - 1 };
        let may_run = |task: &WaitingTask| {
            task.rejection.is_none() && shares(&active, task.pipe.owner()).0 < max_of_tenant
        };
        if active.len() < limits.max_active
            && let Some(at) = self.fairest(&active, may_run)
        {
            return Some((at, Turn::Full));
        }
        for (index, level) in limits.trials.iter().enumerate() {
            let holders = self.holders(Turn::Trial(index));
            let may_try = |task: &WaitingTask| {
                // A task that is cancelled or out of time only has to report that.
                if index == 0 && task.pipe.has_ended(now) {
                    return true;
                }
                let is_stuck = || standstill(&active, task.pipe.owner(), now) >= level.patience;
                task.next_trial == index && (task.rejection.is_some() || is_stuck())
            };
            if holders.len() < level.threads
                && let Some(at) = self.fairest(&holders, may_try)
            {
                return Some((at, Turn::Trial(index)));
            }
        }
        None
    }

    /// The tasks that count towards the bound of a turn.
    fn holders(&self, turn: Turn) -> Vec<&RunningTask> {
        self.running.iter().filter(|task| task.turn == turn && !task.is_aside()).collect()
    }

    /// The index of the oldest candidate whose tenant, and then principal, has the fewest holders.
    fn fairest(
        &self,
        holders: &[&RunningTask],
        is_candidate: impl Fn(&WaitingTask) -> bool,
    ) -> Option<usize> {
        let candidates = self.waiting.iter().enumerate().filter(|(_, task)| is_candidate(task));
        candidates.min_by_key(|(_, task)| shares(holders, task.pipe.owner())).map(|(at, _)| at)
    }
}

/// How many of these tasks belong to the owner's tenant, and how many to the owner itself.
fn shares(holders: &[&RunningTask], owner: Owner) -> (usize, usize) {
    let of_tenant = holders.iter().filter(|task| task.is_of(owner.tenant_id)).count();
    let of_owner = holders.iter().filter(|task| task.pipe.owner() == owner).count();
    (of_tenant, of_owner)
}

/// For how long the owner's part of the queue has not moved: the age of its newest active task, or
/// else of its tenant's, or else of anybody's. An owner that has active tasks yields to others, so
/// their progress says nothing about its own.
fn standstill(active: &[&RunningTask], owner: Owner, now: Instant) -> Duration {
    let newest = active
        .iter()
        .max_by_key(|task| (task.pipe.owner() == owner, task.is_of(owner.tenant_id), task.started));
    newest.map_or(Duration::ZERO, |task| task.age(now))
}

fn overloaded(detail: String) -> Error {
    errors::overloaded(detail, RETRY_AFTER_MS)
}

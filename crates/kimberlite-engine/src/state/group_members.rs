//! What only the leader's memory knows about a group's workers. Their heartbeats restore it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{ClientOptions, EventAttempts, EventFilter, Place};

pub(super) const LEASE: Duration = Duration::from_millis(READER_LEASE_MS);

/// A worker's call can arrive this long after it was sent, which is the clients' default timeout.
pub(crate) fn request_timeout() -> Duration {
    Duration::from_millis(ClientOptions::default().timeout_ms)
}

/// A worker that has lost its lease, or has left during a handler, so its calls may still arrive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lapse {
    pub(crate) until: Instant,
    /// See [`Member::settled_removal`].
    pub(crate) settled_removal: u64,
}

#[derive(Debug)]
pub(crate) struct Member {
    lease_end: Instant,
    /// Its filter is not the group's, so its progress does not count.
    pub(crate) is_superseded: bool,
    /// Its handler has exceeded its deadline.
    pub(crate) is_stalled: bool,
    pub(crate) attempts: Vec<EventAttempts>,
    /// Its handlers have no event that was read before the removal at this position.
    pub(crate) settled_removal: u64,
}

#[derive(Debug, Default)]
pub(crate) struct GroupMembers {
    workers: BTreeMap<u64, Member>,
    /// By worker.
    lapses: BTreeMap<u64, Lapse>,
    /// The newest epoch that an earlier leader or process has assigned, and when this one took
    /// over. That assignment may have replaced a worker whose lapse only the other one knew.
    pub(crate) inherited: Option<(u64, Instant)>,
    /// By partition, an epoch and the place up to which it had nothing to handle. Logging this
    /// would multiply the log, and losing it repeats no event.
    passed: BTreeMap<u32, (u64, Place)>,
    /// The group's filter and its digest. The log has only the digest, because of the subjects.
    pub(crate) filter: Option<(u64, EventFilter)>,
    /// The position at which an owner's lease last expired.
    pub(crate) crash_position: u64,
}

impl GroupMembers {
    /// The selected workers with unexpired leases, in ascending order.
    pub(crate) fn live(&mut self, is_selected: impl Fn(&Member) -> bool) -> Vec<u64> {
        self.expire_leases();
        self.workers.iter().filter(|(_, member)| is_selected(member)).map(|(id, _)| *id).collect()
    }

    fn expire_leases(&mut self) {
        let now = Instant::now();
        let expired = self.workers.extract_if(.., |_, member| member.lease_end <= now);
        for (worker, Member { lease_end, settled_removal, .. }) in expired {
            let until = lease_end + request_timeout();
            self.lapses.insert(worker, Lapse { until, settled_removal });
        }
        self.lapses.retain(|_, lapse| now < lapse.until);
    }

    /// The workers whose leases have expired less than one request timeout ago.
    pub(crate) fn lapses(&mut self) -> Vec<Lapse> {
        self.expire_leases();
        self.lapses.values().copied().collect()
    }

    /// Ends the lease of a worker whose handler may still run.
    pub(crate) fn lapse(&mut self, worker: u64) {
        if let Some(member) = self.workers.get_mut(&worker) {
            member.lease_end = Instant::now();
        }
        self.expire_leases();
    }

    /// Lets time pass for the leases and lapses, which follow the real clock.
    pub(crate) fn age(&mut self, elapsed: Duration) {
        let elapsed = elapsed.min(LEASE + request_timeout());
        let leases = self.workers.values_mut().map(|member| &mut member.lease_end);
        let lapses = self.lapses.values_mut().map(|lapse| &mut lapse.until);
        for time in leases.chain(lapses).chain(self.inherited.as_mut().map(|it| &mut it.1)) {
            *time = time.checked_sub(elapsed).unwrap_or(*time);
        }
    }

    /// The oldest [`Member::settled_removal`] of the workers with unexpired leases.
    pub(crate) fn settled_removal(&self) -> Option<u64> {
        let live = self.workers.values().filter(|member| Instant::now() < member.lease_end);
        live.map(|member| member.settled_removal).min()
    }

    /// The workers whose leases have not been found expired.
    #[cfg(test)]
    pub(crate) fn all(&self) -> Vec<u64> {
        self.workers.keys().copied().collect()
    }

    pub(crate) fn renew_lease(&mut self, worker: u64) -> &mut Member {
        // A worker that returns reports its unfinished work itself.
        self.lapses.remove(&worker);
        let lease_end = Instant::now() + LEASE;
        let new = Member {
            lease_end,
            is_superseded: false,
            is_stalled: false,
            attempts: vec![],
            settled_removal: 0,
        };
        self.workers.entry(worker).and_modify(|member| member.lease_end = lease_end).or_insert(new)
    }

    pub(crate) fn end_lease(&mut self, worker: u64) {
        self.workers.remove(&worker);
        self.lapses.remove(&worker);
    }

    /// Gives exactly the owners a new lease. Other workers rejoin by themselves.
    pub(super) fn take_over(&mut self, owners: impl Iterator<Item = u64>, newest_epoch: u64) {
        self.workers.clear();
        for worker in owners.filter(|worker| *worker != 0) {
            self.renew_lease(worker);
        }
        self.inherited = Some((newest_epoch, Instant::now()));
    }

    /// Forgets workers that are known to have no call under way.
    pub(super) fn forget_workers(&mut self) {
        self.workers.clear();
        self.lapses.clear();
        self.inherited = None;
    }

    pub(crate) fn is_superseded(&self, worker: u64) -> bool {
        self.workers.get(&worker).is_some_and(|member| member.is_superseded)
    }

    pub(crate) fn supersede_all(&mut self) {
        self.workers.values_mut().for_each(|member| member.is_superseded = true);
    }

    /// Whether a handler that has exceeded its deadline still has an event.
    pub(crate) fn is_stalled_at(&self, event: Place) -> bool {
        let stalled =
            self.workers.values().filter(|m| m.is_stalled && Instant::now() < m.lease_end);
        stalled.flat_map(|member| &member.attempts).any(|failed| failed.event == event)
    }

    pub(super) fn reported_attempts(&self) -> impl Iterator<Item = (u64, &EventAttempts)> {
        self.workers.iter().flat_map(|(id, member)| member.attempts.iter().map(|one| (*id, one)))
    }

    /// Notes that a partition has nothing to handle before a place.
    pub(crate) fn pass(&mut self, partition: u32, epoch: u64, place: Place) {
        let passed = self.passed.entry(partition).or_default();
        *passed = (epoch, if passed.0 == epoch { passed.1.max(place) } else { place });
    }

    /// The place of a partition whose logged epoch and place are these.
    pub(super) fn place(&self, partition: u32, epoch: u64, logged: Place) -> Place {
        let passed = self.passed.get(&partition).filter(|passed| passed.0 == epoch);
        passed.map_or(logged, |passed| logged.max(passed.1))
    }
}

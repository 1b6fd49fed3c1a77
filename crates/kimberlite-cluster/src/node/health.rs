//! What is wrong with a member, and what it tells the others about itself.

use kimberlite_wire::Error;

use super::state::Node;
use crate::environment::unavailable;
use crate::link::reply::{ClockState, Report};
use crate::members::is_voter;
use crate::write_times::DiskLatency;

/// After this many election timeouts without a write, a disk's latency is unknown.
const LATENCY_TIMEOUTS: u32 = 60;

impl Node {
    /// Whether the disk has kept a write waiting for so long that others must do without it.
    pub(super) fn is_disk_stalled(&self) -> bool {
        let since = self.tail.lock().writing_since;
        since.is_some_and(|since| since.elapsed() > self.options.election_timeout * 2)
    }

    /// A member's disk latency, as of the last survey if it is another one.
    pub(super) fn latency(&self, id: u64) -> Option<DiskLatency> {
        if id != self.id {
            return self.observed().peers.get(&id)?.report.latency;
        }
        self.tail.lock().write_times.latency(self.options.election_timeout * LATENCY_TIMEOUTS)
    }

    /// Describes a member's disk if it is much slower than a voter's. This is not a
    /// [`Node::problem`], because a slow leader is better than one that has a problem.
    pub(super) fn slow_disk(&self, id: u64) -> Option<String> {
        let (latency, members) = (self.latency(id)?, self.members());
        let voters =
            members.membership().nodes().filter(|(id, _)| is_voter(members.membership(), **id));
        let known = voters.filter_map(|(id, info)| Some((self.latency(*id)?, &info.address)));
        let (best, address) = known.min_by_key(|(latency, _)| latency.high)?;
        latency.is_much_worse_than(best).then(|| {
            let (own_ms, best_ms) = (latency.low.as_millis(), best.high.as_millis().max(1));
            format!("its disk is slow: a sync takes {own_ms} ms, versus {best_ms} ms at {address}")
        })
    }

    /// Why clients and members are better served by another leader, if they are.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        let is_full = self.tail.lock().is_full();
        let client_problem = self.observed().client_problem;
        if client_problem.is_some() {
            client_problem
        } else if is_full {
            Some("its disk is full")
        } else if self.is_disk_stalled() {
            Some("its disk has stalled")
        } else if !self.engine.damage().places().is_empty() {
            Some("its data is damaged; see its log for details")
        } else {
            match self.clock_state() {
                ClockState::Right => None,
                ClockState::Doubted => Some(self.clock_doubt()),
                ClockState::Jumped => {
                    Some("its clock has jumped more than an hour ahead; see `kimberlite clock`")
                }
            }
        }
    }

    /// Whether the member that has sent this report has caught up.
    pub(super) fn is_current(&self, report: &Report) -> bool {
        u128::from(report.lag_ms) <= self.options.max_lag().as_millis()
    }

    /// A report whose space was measured after the call began.
    pub(super) async fn measured_report(&self) -> Result<Report, Error> {
        if self.is_disk_stalled() || self.tail.measure_space().await.is_err() {
            return Err(unavailable("the member's disk does not respond"));
        }
        Ok(self.report())
    }

    pub(crate) fn report(&self) -> Report {
        let has_room = !self.tail.lock().is_full();
        let space = Some(self.tail.lock().space());
        let config_digest = self.observed().config_digest;
        let token_digest = self.observed().token_digest;
        let settings = self.observed().settings.own();
        let stall = self.links.stalls.own_problem();
        let copy = self.file_copy.borrow().describe();
        let other_problem = copy.or(self.recovery_problem()).or(self.problem().map(Into::into));
        Report {
            member_id: self.id,
            log_id: self.engine.log_id(),
            cluster_id: self.links.cluster_id,
            info: self.info.clone(),
            listed: Vec::new(),
            has_database: true,
            position: self.engine.position(),
            lag_ms: self.lag().map_or(u64::MAX, |lag| lag.as_millis() as u64),
            wall_ns: self.options.engine.clock.wall_ns(),
            config_digest,
            token_digest,
            settings,
            has_room,
            space,
            clock: self.clock_state(),
            is_clock_unproven: !self.engine.clock_stats().is_proven,
            latency: self.latency(self.id),
            last_removal: self.engine.last_removal(),
            is_init_requested: false,
            is_stalled: stall.is_some(),
            is_incomplete: !self.engine.is_complete(),
            problem: stall.or(other_problem).unwrap_or_default(),
        }
    }
}

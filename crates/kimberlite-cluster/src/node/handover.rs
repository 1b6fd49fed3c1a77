//! A leader gives the lead to another member, so that no election is needed.

use kimberlite_wire::Error;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::state::Node;
use crate::environment::unavailable;
use crate::members::{is_majority, is_voter};

/// A vote takes two writes, so an election interrupts the cluster for longer than the election
/// timeout if a write takes more than this fraction of it.
const WRITES_PER_TIMEOUT: u32 = 8;
/// After this many election timeouts, earlier handovers no longer delay one for a slow disk.
const FORGETTING_TIMEOUTS: u32 = 3_600;
/// Each earlier handover multiplies the delay by this, up to the power of `MAX_BACKOFFS`.
const BACKOFF_FACTOR: u32 = 4;
const MAX_BACKOFFS: u32 = 4;

/// Delays the handovers for a slow disk. The leader's own load may be what slows its disk, so each
/// one lengthens the wait for the next.
#[derive(Default)]
pub(super) struct Slowness {
    /// Since when this member has led although another one would be much faster.
    since: Option<Instant>,
    /// The last attempt to hand over, and the number of recent ones.
    handovers: Option<(Instant, u32)>,
}

impl Slowness {
    fn recent_handovers(&self, node: &Node) -> u32 {
        let forgetting = node.options.election_timeout * FORGETTING_TIMEOUTS;
        self.handovers.filter(|(at, _)| at.elapsed() < forgetting).map_or(0, |(_, count)| count)
    }

    /// A member with a much faster disk, once a majority has had such disks for long enough. With
    /// fewer, commits would be no faster, and the election would be slow.
    fn faster_member(&mut self, node: &Node) -> Option<u64> {
        let since = self.since.take().unwrap_or_else(Instant::now);
        let own = node.latency(node.id).filter(|_| holds_lead(node))?;
        let bound = node.options.election_timeout / WRITES_PER_TIMEOUT / 2;
        let is_faster = |id: u64| {
            node.latency(id).is_some_and(|its| own.is_much_worse_than(its) && its.high <= bound)
        };
        let is_able = |id: u64| is_faster(id) && objection(node, id).is_none();
        let members = node.members();
        is_majority(members.membership(), is_able).then_some(())?;
        let faster = members.membership().voter_ids().find(|id| is_able(*id))?;
        self.since = Some(since);
        let backoff = BACKOFF_FACTOR.pow(self.recent_handovers(node).min(MAX_BACKOFFS));
        (since.elapsed() >= node.options.patience() * backoff).then_some(faster)
    }
}

/// Whether openraft takes this member for the leader, whatever it can do for clients.
fn holds_lead(node: &Node) -> bool {
    node.raft.server_metrics().borrow_watched().state.is_leader()
}

/// Why another member could not lead at once, as of the last survey.
fn objection(node: &Node, id: u64) -> Option<String> {
    let Some(peer) = node.observed().peers.get(&id).cloned() else {
        return Some("it does not respond".into());
    };
    if !is_voter(node.members().membership(), id) || !node.is_current(&peer.report) {
        return Some("it has not caught up".into());
    }
    let problem = Some(peer.report.problem).filter(|problem| !problem.is_empty());
    // A slow member that can still be elected remains the last resort.
    let bound = node.options.election_timeout / WRITES_PER_TIMEOUT;
    let is_too_slow = peer.report.latency.is_some_and(|latency| latency.high > bound);
    problem.or_else(|| node.slow_disk(id).filter(|_| is_too_slow))
}

/// The member that could lead at once: the wanted one, or the most advanced with a fast disk.
fn successor(node: &Node, wanted: Option<u64>) -> Result<u64, Error> {
    let (members, mut able, mut objections) = (node.members(), Vec::new(), Vec::new());
    let is_asked = |id: u64| id != node.id && wanted.is_none_or(|wanted| wanted == id);
    for (id, info) in members.membership().nodes().filter(|(id, _)| is_asked(**id)) {
        match objection(node, *id) {
            Some(why) => objections.push(format!("{} cannot lead: {why}", info.address)),
            None => able.push(*id),
        }
    }
    let position = |id: &u64| node.observed().peers.get(id).map(|peer| peer.report.position);
    let rank = |id: &u64| (node.slow_disk(*id).is_none(), position(id));
    able.into_iter().max_by_key(rank).ok_or_else(|| {
        let why = match objections.is_empty() {
            true => "there is no other member".into(),
            false => objections.join("; "),
        };
        Error::invalid(format!("leadership transfer failed: {why}"))
    })
}

/// Hands over if this member leads, has a problem or a slow disk, and knows a better one. Returns
/// whether it has.
pub(super) async fn give_way(node: &Node, slowness: &mut Slowness) -> bool {
    let faster = slowness.faster_member(node);
    if !holds_lead(node) || (node.problem().is_none() && faster.is_none()) {
        return false;
    }
    if let Some(why) = faster.and(node.slow_disk(node.id)) {
        warn!("this member gives up leadership, because {why}");
        let handovers = Some((Instant::now(), slowness.recent_handovers(node) + 1));
        *slowness = Slowness { since: None, handovers };
    }
    hand_over(node, faster).await.inspect_err(|error| debug!(%error, "cannot step down")).is_ok()
}

/// Hands over for an operator, who may know of a member's return before the next survey does.
pub(super) async fn transfer(node: &Node, wanted: Option<u64>) -> Result<(), Error> {
    let deadline = Instant::now() + node.options.election_timeout;
    while wanted != Some(node.id) && successor(node, wanted).is_err() && Instant::now() < deadline {
        sleep(node.options.heartbeat() / 4).await;
    }
    if node.leader() != Some(node.id) {
        return Err(node.refusal());
    }
    hand_over(node, wanted).await
}

/// Gives the lead to another voter, between two groups, and waits until it has it.
pub(crate) async fn hand_over(node: &Node, wanted: Option<u64>) -> Result<(), Error> {
    if wanted == Some(node.id) {
        return Ok(());
    }
    let next = successor(node, wanted)?;
    let handed_over = async {
        let mut epoch_term = node.proposer.lock().await;
        *epoch_term = None;
        info!(to = %format!("{next:016x}"), "transferring leadership");
        node.raft.trigger().transfer_leader(next).await.ok()?;
        // Nothing else tells a member whose disk has stalled.
        while node.observed().heard.is_none_or(|heard| {
            heard.leader != next || heard.at.elapsed() > node.options.heartbeat()
        }) {
            sleep(node.options.heartbeat() / 20).await;
        }
        Some(())
    };
    let done = timeout(node.options.election_timeout * 2, handed_over).await;
    done.ok()
        .flatten()
        .ok_or_else(|| unavailable(format!("member {next:016x} did not become leader")))
}

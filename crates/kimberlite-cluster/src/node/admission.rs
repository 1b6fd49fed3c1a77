//! Limits each group to what the leader and a majority can store.
//!
//! A member cannot reject an entry: on a full disk it uses its reserve, and then stalls. Members
//! therefore report their space, and the leader subtracts what it has logged since. Another program
//! can fill a disk at any time, so a report is trusted only for a fraction of the reserve. Reports
//! are renewed in the background; only a large group or a lack of space waits for new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kimberlite_engine::member::GroupSize;
use kimberlite_log::{LogOptions, LogSpace};
use kimberlite_wire::{Error, ErrorCode};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::handover::hand_over;
use super::state::{Node, PeerReport, Role};
use crate::link::reply::Report;
use crate::link::request::Request;
use crate::members::{Membership, is_majority};

/// How much may be logged on the basis of an earlier measurement.
const TRUSTED_BYTES: u64 = LogOptions::DEFAULT.reserve_bytes / 4;
/// How much is logged between measurements in the background.
const RENEWAL_BYTES: u64 = TRUSTED_BYTES / 4;

/// By member: the space that remains once it has stored the leader's whole log.
type Spaces = BTreeMap<u64, LogSpace>;

pub(super) struct Admission {
    /// The result of writes that do not fit.
    pub error: Error,
    /// The tail's added bytes when measurements were last requested.
    renewed_at_bytes: u64,
    renewals: JoinSet<()>,
}

impl Admission {
    pub(super) fn new() -> Admission {
        let detail = "the disks of too many members are full; nothing was written: free space. \
                      Erasure and expiry need 16 MiB on each, including its remaining reserve";
        let error = Error::new(ErrorCode::Storage, detail);
        Admission { error, renewed_at_bytes: 0, renewals: JoinSet::new() }
    }

    /// The space that the next group may use. `None` if no majority has responded, or if this
    /// member no longer leads.
    pub(super) async fn space_for(
        &mut self,
        node: &Arc<Node>,
        term: u64,
        group: GroupSize,
    ) -> Option<LogSpace> {
        let members = node.members();
        let members = members.membership();
        let fits = |space: &LogSpace| space.holds(group.bytes, group.may_use_reserve);
        let trusted = quorum_space(members, node.id, &reported(node, TRUSTED_BYTES));
        if trusted.as_ref().is_some_and(fits) {
            self.renew(node, members);
            return quorum_space(members, node.id, &reported(node, u64::MAX));
        }
        let spaces = tokio::select! {
            biased;
            spaces = measure_voters(node, members, fits) => spaces,
            () = node.role_ends(Role::Leader { term }) => return None,
        };
        let has_space = |id| spaces.get(&id).is_some_and(fits);
        if !has_space(node.id) && is_majority(members, has_space) {
            let emptiest = spaces.iter().max_by_key(|(_, space)| space.bytes).map(|(id, _)| *id);
            if emptiest != Some(node.id) && hand_over(node, emptiest).await.is_ok() {
                return None;
            }
        }
        quorum_space(members, node.id, &spaces)
    }

    fn renew(&mut self, node: &Arc<Node>, members: &Membership) {
        let added_bytes = node.tail.lock().added_bytes;
        if added_bytes - self.renewed_at_bytes < RENEWAL_BYTES {
            return;
        }
        self.renewed_at_bytes = added_bytes;
        while self.renewals.try_join_next().is_some() {}
        for id in responsive_voters(node, members) {
            let node = node.clone();
            self.renewals.spawn(async move {
                let _ = timeout(node.options.election_timeout, measure(&node, id)).await;
            });
        }
    }
}

/// Whether the leader and a majority can store this much with their reserves, as far as is known.
pub(super) fn has_reserved_space(node: &Node, bytes: u64) -> bool {
    let spaces = reported(node, u64::MAX);
    let fits = |id| spaces.get(&id).is_none_or(|space| space.holds(bytes, true));
    fits(node.id) && is_majority(node.members().membership(), fits)
}

fn responsive_voters(node: &Node, members: &Membership) -> BTreeSet<u64> {
    let observed = node.observed();
    members.voter_ids().filter(|id| *id == node.id || observed.peers.contains_key(id)).collect()
}

/// A server that is not a member yet reports no space.
fn space_of(report: &Report) -> (u64, LogSpace) {
    report.space.unwrap_or((report.position, LogSpace::RESERVE_ONLY))
}

/// The spaces according to the latest reports, each of which counts for at most `max_bytes`.
fn reported(node: &Node, max_bytes: u64) -> Spaces {
    let observed = node.observed();
    let tail = node.tail.lock();
    let remaining = |(id, (index, space)): (u64, (u64, LogSpace))| {
        let bytes_with_reserve = space.bytes_with_reserve.min(max_bytes);
        let space = LogSpace { bytes: space.bytes.min(max_bytes), bytes_with_reserve };
        (id, space.after(tail.bytes_after(index)))
    };
    let peers = observed.peers.iter().map(|(id, peer)| (*id, space_of(&peer.report)));
    peers.chain([(node.id, tail.space())]).map(remaining).collect()
}

/// Asks all voters, and waits until the space suffices or no more responses are expected.
async fn measure_voters(
    node: &Node,
    members: &Membership,
    suffices: impl Fn(&LogSpace) -> bool,
) -> Spaces {
    let ask = |id| async move { (id, measure(node, id).await) };
    // A leader that is being removed no longer votes, but still stores the entries.
    let asked: BTreeSet<u64> = members.voter_ids().chain([node.id]).collect();
    let mut responses: FuturesUnordered<_> = asked.into_iter().map(ask).collect();
    let (mut expected, mut spaces) = (responsive_voters(node, members), Spaces::new());
    let _ = timeout(node.options.election_timeout, async {
        while let Some((id, space)) = responses.next().await {
            expected.remove(&id);
            spaces.extend(space.ok().map(|space| (id, space)));
            let space = quorum_space(members, node.id, &spaces);
            if space.is_some_and(|space| suffices(&space) || expected.is_empty()) {
                break;
            }
        }
    })
    .await;
    spaces
}

/// Renews a member's report, and returns its remaining space.
async fn measure(node: &Node, id: u64) -> Result<LogSpace, Error> {
    let report = match id == node.id {
        true => node.measured_report().await?,
        false => node.link(id)?.call(Request::MeasureSpace).await?,
    };
    let (index, space) = space_of(&report);
    if id != node.id {
        let peers = &mut node.observed().peers;
        let surveyed = peers.get(&id).map(|peer| (peer.clock_offset_ns, peer.round_trip));
        let (clock_offset_ns, round_trip) = surveyed.unwrap_or_default();
        peers.insert(id, PeerReport { report, clock_offset_ns, round_trip });
    }
    Ok(space.after(node.tail.lock().bytes_after(index)))
}

/// The space that the leader and a majority have; `None` unless `spaces` covers both.
fn quorum_space(members: &Membership, leader: u64, spaces: &Spaces) -> Option<LogSpace> {
    let shared = |figure: fn(&LogSpace) -> u64| {
        let has_majority = |bytes: &u64| {
            is_majority(members, |id| spaces.get(&id).is_some_and(|space| figure(space) >= *bytes))
        };
        let majority = spaces.values().map(figure).filter(has_majority).max()?;
        Some(majority.min(figure(spaces.get(&leader)?)))
    };
    let bytes_with_reserve = shared(|space| space.bytes_with_reserve)?;
    Some(LogSpace { bytes: shared(|space| space.bytes)?, bytes_with_reserve })
}

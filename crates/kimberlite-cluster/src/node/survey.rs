//! Members ask each other how they are, compare clocks, and act on what they hear.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kimberlite_wire::{ClusterStatusResponse, Error, MemberStatus};
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::changes::{self, promote};
use super::state::{Node, PeerReport, Role};
use super::{clocks, formats, handover};
use crate::environment::lock;
use crate::link::reply::Report;
use crate::link::request::{Announcement, Request};
use crate::members::{MemberInfo, Membership, is_voter};
use crate::settings::SecuritySettings;

/// An answer that takes longer says too little about the other clock.
const MAX_CLOCK_ROUND_TRIP: Duration = Duration::from_millis(500);

fn pause(node: &Node) -> Duration {
    node.options.election_timeout / 4
}

/// Keeps the reports of the other members and the verdict on the own clock up to date.
pub(super) async fn watch_members(node: Arc<Node>) -> Error {
    let (mut silent, mut differences) = (BTreeSet::new(), BTreeMap::new());
    loop {
        let (clock_ns, members) = (node.clock_ns(), node.members());
        node.links.retain(members.membership());
        let others = members.membership().nodes().filter(|(id, _)| **id != node.id);
        let answers = join_all(others.map(|(id, info)| describe(&node, *id, info))).await;
        let mut peers = BTreeMap::new();
        for (id, info, answer) in answers {
            match &answer {
                Ok(_) if silent.remove(&id) => info!(info.address, "a member is back online"),
                Err(error) if silent.insert(id) => warn!(error.detail, "a member does not respond"),
                _ => {}
            }
            peers.extend(answer.ok().map(|peer| (id, peer)));
        }
        clocks::judge(&node, clock_ns, &peers);
        clocks::confirm(&node, &peers);
        compare_settings(&node, &mut differences);
        let stalled = peers.values().map(|peer| &peer.report).find(|report| report.is_stalled);
        node.links
            .stalls
            .set_reported(stalled.map(|r| (r.info.address.clone(), r.problem.clone())));
        node.tail.lock().election_pace.round_trip =
            majority_round_trip(members.membership(), &peers);
        node.observed().peers = peers;
        // Background work, such as expiry, plans its writes by this.
        let below_format_6 = formats::member_below_format_6(&node);
        lock(&node.committer).set_member_below_format_6(below_format_6);
        // As a last resort it stands anyway, to pass on entries that only it has.
        let may_stand = node.has_agreed_clock() || node.role() == Role::Unavailable;
        let may_stand = may_stand && node.tail.lock().may_stand();
        node.observed().may_stand = may_stand;
        sleep(pause(&node)).await;
    }
}

/// The round trip time to the slowest of the voters that this member needs for a majority.
fn majority_round_trip(members: &Membership, peers: &BTreeMap<u64, PeerReport>) -> Duration {
    let voters = members.voter_ids().filter_map(|id| peers.get(&id));
    let mut times = Vec::from_iter(voters.map(|peer| peer.round_trip));
    times.sort_unstable();
    times.into_iter().take(members.voter_ids().count() / 2).max().unwrap_or_default()
}

/// Logs each difference once. `logged` has the current ones, by address.
fn compare_settings(node: &Node, logged: &mut BTreeMap<String, String>) {
    let (members, before) = (node.members(), std::mem::take(logged));
    node.observed().settings.retain(|id| members.membership().get_node(&id).is_some());
    for (id, MemberInfo { address, .. }) in members.membership().nodes() {
        let difference = node.observed().settings.describe(*id, &node.info.address);
        match (&difference, before.get(address)) {
            (Some(now), old) if old != Some(now) => warn!(member = address, "{now}"),
            (None, Some(_)) => info!(member = address, "its security settings no longer differ"),
            _ => {}
        }
        logged.extend(difference.map(|difference| (address.clone(), difference)));
    }
}

async fn describe<'a>(
    node: &Node,
    id: u64,
    info: &'a MemberInfo,
) -> (u64, &'a MemberInfo, Result<PeerReport, Error>) {
    let (asked_at, asked_ns) = (Instant::now(), node.options.engine.clock.wall_ns());
    let reply = node.links.to(id, info).call::<Report>(Request::Describe);
    let silent = |_| Err(Error::invalid(format!("the member at {} is unresponsive", info.address)));
    let answer = timeout(node.options.election_timeout, reply).await.unwrap_or_else(silent);
    let answer = answer.inspect_err(|error| node.links.note_error(id, error));
    let round_trip = asked_at.elapsed();
    let peer = answer.map(|report| {
        node.observed().settings.note_report(id, &report.settings);
        let then_ns = asked_ns.wrapping_add((round_trip / 2).as_nanos() as u64);
        let offset_ns = report.wall_ns.wrapping_sub(then_ns).cast_signed();
        PeerReport {
            report,
            clock_offset_ns: (round_trip < MAX_CLOCK_ROUND_TRIP).then_some(offset_ns),
            round_trip,
        }
    });
    (id, info, peer)
}

/// As the leader, looks after the members; as any other, makes itself known to the leader.
pub(super) async fn supervise(node: Arc<Node>) -> Error {
    let (mut is_refused, mut unlisted) = (false, BTreeSet::new());
    let mut slowness = handover::Slowness::default();
    loop {
        sleep(pause(&node)).await;
        warn_of_unlisted(&node, &mut unlisted);
        if !handover::give_way(&node, &mut slowness).await
            && node.leader() == Some(node.id)
            && let Err(error) = promote(&node).await
        {
            debug!(%error, "the members could not be changed");
        }
        let Some(is_member) = announce(&node).await else { continue };
        if !is_member && !is_refused {
            let address = &node.info.address;
            warn!("this server is not a member; `kimberlite cluster add {address}` makes it one");
        }
        is_refused = !is_member;
    }
}

/// A server that has lost its disk finds its cluster only by its configuration.
fn warn_of_unlisted(node: &Node, warned: &mut BTreeSet<String>) {
    let members = node.members();
    for (id, MemberInfo { address, .. }) in members.membership().nodes() {
        let is_listed = *id == node.id || node.options.members.contains(address);
        if !is_listed && warned.insert(address.clone()) {
            warn!(address, "cluster.members lacks this member; add it for the next start");
        }
    }
}

/// Tells the leader of this member if its entry is missing or out of date, or if it hears from
/// nobody. Returns whether it is a member, if the leader says.
async fn announce(node: &Node) -> Option<bool> {
    let committed = node.raft.server_metrics().borrow_watched().committed_membership_config.clone();
    let known = committed.membership().get_node(&node.id);
    node.observed().is_new &= known.is_none();
    if known == Some(&node.info) && node.role() != Role::Unavailable {
        return Some(true);
    }
    let (member_id, is_new) = (node.id, node.observed().is_new);
    let own = Announcement { member_id, info: node.info.clone(), is_new, is_forwarded: false };
    if node.leader() == Some(node.id) {
        return changes::welcome(node, own).await.ok();
    }
    let members = node.members();
    let logged = members.membership().nodes().map(|(_, info)| &info.address);
    let addresses: BTreeSet<&String> = logged.chain(&node.options.members).collect();
    let others = addresses.into_iter().filter(|address| **address != node.info.address);
    for address in others {
        let reply = node.links.any_at(address).call(Request::Announce(own.clone()));
        if let Ok(Ok(is_member)) = timeout(node.options.election_timeout, reply).await {
            return Some(is_member);
        }
    }
    None
}

/// The cluster as of this member's last survey.
pub(crate) fn status(node: &Node) -> ClusterStatusResponse {
    let (members, own) = (node.members(), node.report());
    let (position, term) = (own.position, node.tail.lock().vote.term);
    let mut peers = node.observed().peers.clone();
    peers.insert(
        node.id,
        PeerReport { report: own, clock_offset_ns: None, round_trip: Duration::ZERO },
    );
    let diverged = node.links.diverged();
    let describe = |(id, info): (&u64, &MemberInfo)| {
        let peer = peers.get(id);
        let report = peer.map(|peer| &peer.report);
        let problem = match diverged.contains(id) {
            true => Some("it has stopped, because its history contradicts the leader's".into()),
            false => report.map(|report| report.problem.clone()).filter(|text| !text.is_empty()),
        };
        // These are not in the reports, because they do not keep a member from leading.
        let clock = (*id == node.id).then(|| node.engine.clock_stats().warning).flatten();
        let settings = node.observed().settings.describe(*id, &node.info.address);
        let elections = (*id == node.id && node.leader().is_none())
            .then(|| node.tail.lock().election_pace.describe(node.options.election_timeout));
        let reload = report.and_then(|report| SecuritySettings::describe_reload(&report.settings));
        let problems = [problem, node.slow_disk(*id), elections.flatten(), clock, settings, reload];
        MemberStatus {
            member_id: *id,
            address: info.address.clone(),
            client_address: info.client_address.clone(),
            is_voter: is_voter(members.membership(), *id),
            is_reachable: peer.is_some(),
            position: report.map_or(0, |report| report.position),
            version: report.map_or(info, |report| &report.info).release.clone(),
            config_digest: report.map_or(0, |report| report.config_digest),
            clock_offset_ms: peer.and_then(|peer| peer.clock_offset_ns).unwrap_or(0) / 1_000_000,
            problem: Vec::from_iter(problems.into_iter().flatten()).join("; "),
        }
    };
    let mut members: Vec<MemberStatus> = members.membership().nodes().map(describe).collect();
    members.sort_by(|a, b| a.address.cmp(&b.address));
    let leader_id = node.leader().unwrap_or(0);
    ClusterStatusResponse { member_id: node.id, leader_id, term, position, members }
}

//! What a leader does to its cluster: admits, promotes and removes members.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kimberlite_wire::{ChangeClusterRequest, ClusterChange, Error, ErrorCode};
use openraft::ChangeMembers;
use tokio::time::{sleep, timeout};
use tracing::info;

use super::handover::{hand_over, transfer};
use super::reads::catch_up;
use super::state::Node;
use crate::environment::{lock, unavailable};
use crate::link::reply::Report;
use crate::link::request::{Addressee, Announcement, Request};
use crate::members::{FORMAT, MemberInfo, Membership, OLDEST_FORMAT, is_majority, is_voter};
use crate::options::check_address;

/// The most members, those that are catching up included.
const MAX_MEMBERS: usize = 15;

type Change = ChangeMembers<u64, MemberInfo>;

/// Logs a change between two groups, whose answers name the positions of their entries. It is
/// refused unless the members are still those on which it was decided; callers then decide again.
async fn log_change(node: &Node, decided_on: &Membership, change: Change) -> Result<u64, Error> {
    let logged = async {
        let mut epoch_term = node.proposer.lock().await;
        if node.members().membership() != decided_on {
            return Err(unavailable("a concurrent membership change won"));
        }
        *epoch_term = None;
        let done = node.raft.change_membership(change, false).await;
        done.map(|done| done.log_id.index())
            .map_err(|why| unavailable(format!("the members could not be changed: {why}")))
    };
    timeout(node.options.patience(), logged).await.unwrap_or_else(|_| Err(node.refusal()))
}

/// Does what an operator asks for. A repeat changes nothing more.
pub(crate) async fn change(node: &Node, request: &ChangeClusterRequest) -> Result<u64, Error> {
    catch_up(node, node.options.patience()).await?;
    if node.leader() != Some(node.id) {
        return Err(node.refusal());
    }
    let (members, name) = (node.members(), request.member.trim());
    let members = members.membership();
    match ClusterChange::from_number(request.action) {
        Some(ClusterChange::Add) => add(node, name).await,
        Some(ClusterChange::Remove) => match find(members, name)? {
            Some(id) => remove(node, members, id).await,
            None => Ok(node.engine.position()),
        },
        Some(ClusterChange::Transfer) => {
            let not_found = || Error::invalid(format!("{name:?} is not a member of this cluster"));
            let wanted = (!name.is_empty()).then(|| find(members, name)?.ok_or_else(not_found));
            transfer(node, wanted.transpose()?).await.map(|()| node.engine.position())
        }
        None => Err(Error::invalid(format!("action is {}, which is unknown", request.action))),
    }
}

/// The member with this id or address; of two with one address, the one that is being replaced.
fn find(members: &Membership, name: &str) -> Result<Option<u64>, Error> {
    if let Some(id) = u64::from_str_radix(name, 16).ok().filter(|_| name.len() == 16) {
        return Ok(members.get_node(&id).map(|_| id));
    }
    check_address(name)?;
    let found = members.nodes().filter(|(_, info)| info.address == name).map(|(id, _)| *id);
    Ok(found.max_by_key(|id| is_voter(members, *id)))
}

async fn add(node: &Node, address: &str) -> Result<u64, Error> {
    check_address(address)?;
    let asked = node.links.open(Addressee::default(), address).call(Request::Describe).await;
    let refused = |why: &str| Error::invalid(format!("{address} was not added: {why}"));
    let report: Report = asked.map_err(|error| {
        refused(&format!("{}; start it first, with [cluster] and an empty directory", error.detail))
    })?;
    if report.member_id == 0 {
        return Err(refused("it has not found this cluster yet; check its cluster.members"));
    }
    if report.cluster_id != node.links.cluster_id {
        return Err(refused("it belongs to another cluster; start it with an empty directory"));
    }
    if report.info.address != address {
        return Err(refused(&format!("its cluster.address is {}; use that", report.info.address)));
    }
    admit(node, report.member_id, report.info).await
}

/// Sends a server the log. It votes once it has caught up.
async fn admit(node: &Node, id: u64, info: MemberInfo) -> Result<u64, Error> {
    let needs_newest = lock(&node.committer).has_format_6();
    let needed = if needs_newest { FORMAT } else { OLDEST_FORMAT.min(node.info.format) };
    if info.format < needed {
        let detail = format!(
            "the server at {} is too old for this cluster, whose entries it cannot read; \
             upgrade it",
            info.address
        );
        return Err(Error::new(ErrorCode::VersionMismatch, detail));
    }
    let members = node.members();
    let members = members.membership();
    match members.get_node(&id) {
        Some(known) if *known == info => return Ok(node.engine.position()),
        Some(known) if known.address != info.address => {
            let (address, id) = (&known.address, format_args!("{id:016x}"));
            return Err(Error::invalid(format!(
                "member {id} is at {address}; this is a copy of it"
            )));
        }
        None if members.nodes().count() >= MAX_MEMBERS => {
            return Err(Error::limit(
                "the number of members",
                MAX_MEMBERS as u64 + 1,
                MAX_MEMBERS as u64,
            ));
        }
        _ => {}
    }
    info!(member = %format!("{id:016x}"), info.address, info.release, "admitting a member");
    // A server that was emptied before it had caught up is gone under its earlier id.
    let is_gone = |old: &u64| *old != id && has_address(members, *old, &info.address);
    let gone = Change::RemoveNodes(members.learner_ids().filter(is_gone).collect());
    log_change(
        node,
        members,
        Change::Batch(vec![gone, Change::SetNodes(BTreeMap::from([(id, info)]))]),
    )
    .await
}

fn has_address(members: &Membership, id: u64, address: &str) -> bool {
    members.get_node(&id).is_some_and(|info| info.address == address)
}

/// Admits a new server that the configuration lists or that replaces a member, and notes what has
/// changed about a member. Returns whether it is one.
pub(super) async fn welcome(node: &Node, from: Announcement) -> Result<bool, Error> {
    catch_up(node, node.options.patience()).await?;
    let (members, address) = (node.members(), &from.info.address);
    let is_expected = node.options.members.contains(address)
        || members.membership().nodes().any(|(_, info)| info.address == *address);
    let is_member = members.membership().get_node(&from.member_id).is_some();
    if is_member || (from.is_new && is_expected) {
        admit(node, from.member_id, from.info).await?;
        return Ok(true);
    }
    Ok(false)
}

/// Finds the members that respond now and have caught up, until they suffice. The last survey may
/// predate a crash, and a logged change without a quorum stops the cluster.
async fn confirm_members(
    node: &Node,
    members: &Membership,
    suffice: impl Fn(&BTreeSet<u64>) -> bool,
) -> BTreeSet<u64> {
    let position = node.engine.position();
    let confirm = |id| async move {
        loop {
            let report: Report = node.link(id).ok()?.call(Request::Describe).await.ok()?;
            if report.position >= position || node.is_current(&report) {
                return Some(id);
            }
            sleep(node.options.heartbeat() / 4).await;
        }
    };
    let others = members.nodes().map(|(id, _)| *id).filter(|id| *id != node.id);
    let mut responses: FuturesUnordered<_> = others.map(confirm).collect();
    let mut confirmed = BTreeSet::from([node.id]);
    let _ = timeout(node.options.election_timeout, async {
        while !suffice(&confirmed) {
            let Some(id) = responses.next().await else { break };
            confirmed.extend(id);
        }
    })
    .await;
    confirmed
}

fn has_quorum(voters: &BTreeSet<u64>, confirmed: &BTreeSet<u64>) -> bool {
    voters.intersection(confirmed).count() * 2 > voters.len()
}

async fn remove(node: &Node, members: &Membership, id: u64) -> Result<u64, Error> {
    if !is_voter(members, id) {
        return log_change(node, members, Change::RemoveNodes(BTreeSet::from([id]))).await;
    }
    let left: BTreeSet<u64> = members.voter_ids().filter(|other| *other != id).collect();
    let confirmed = confirm_members(node, members, |ids| has_quorum(&left, ids)).await;
    if !has_quorum(&left, &confirmed) {
        let (count, answering) = (left.len(), left.intersection(&confirmed).count());
        return Err(Error::invalid(format!(
            "member {id:016x} was not removed: {answering} of the {count} other voters respond and \
             are up to date, which is not a majority; add or repair members first"
        )));
    }
    if id == node.id {
        // The caller asks again, and the new leader removes this member.
        hand_over(node, None).await?;
        return Err(node.refusal());
    }
    info!(member = %format!("{id:016x}"), "removing a member");
    log_change(node, members, Change::RemoveVoters(BTreeSet::from([id]))).await
}

/// Finishes a change that an earlier leader began, and lets members vote that have caught up, each
/// in place of the member that had its address.
pub(super) async fn promote(node: &Node) -> Result<(), Error> {
    let members = node.members();
    let members = members.membership();
    let mut voters = members.get_joint_config().last().cloned().unwrap_or_default();
    if members.get_joint_config().len() == 1 {
        // A leader is a learner if it was added again just after it had finished its own removal.
        let has_caught_up = |id: &u64| {
            *id == node.id
                || node.observed().peers.get(id).is_some_and(|p| node.is_current(&p.report))
        };
        for (id, info) in
            members.nodes().filter(|(id, _)| !is_voter(members, **id) && has_caught_up(id))
        {
            voters.retain(|old| !has_address(members, *old, &info.address));
            voters.insert(*id);
        }
    }
    if members.get_joint_config()[..] == [voters.clone()] {
        return Ok(());
    }
    let promoted: BTreeSet<u64> = members.learner_ids().filter(|id| voters.contains(id)).collect();
    let suffice = |ids: &BTreeSet<u64>| {
        promoted.is_subset(ids)
            && has_quorum(&voters, ids)
            && is_majority(members, |id| ids.contains(&id))
    };
    if !suffice(&confirm_members(node, members, suffice).await) {
        return Err(unavailable("too few of the old and new voters respond"));
    }
    for (id, info) in members.nodes().filter(|(id, _)| promoted.contains(id)) {
        info!(member = %format!("{id:016x}"), info.address, "a member is promoted to voter");
    }
    log_change(node, members, Change::ReplaceAllVoters(voters)).await.map(drop)
}

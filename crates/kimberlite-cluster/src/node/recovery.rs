//! Recovery of a member that may have lost entries which it acknowledged.
//!
//! Such a member cannot judge candidates by its own log. It recovers by catching up with a leader.
//! If there is none, it compares the logs of all voters: a committed entry was stored by a majority,
//! so while only a minority has lost data, the most advanced log contains it. The member then votes
//! only for a log at least as advanced. See Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage" (FAST 2018).

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kimberlite_wire::Error;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::state::{Node, Role};
use crate::link::client::Link;
use crate::link::log_report::LogReport;
use crate::link::request::Request;
use crate::members::{is_majority, is_voter};
use crate::types::{LogId, log_id, term_of};

const ACCEPT_ADVICE: &str = "`kimberlite cluster accept-loss` continues without them";

/// The reports of one round, by address.
type Reports = BTreeMap<String, LogReport>;

pub(super) async fn run(node: Arc<Node>) -> Error {
    if node.tail.lock().trust.is_recovering() {
        recover(&node).await;
        info!("this member has recovered, and votes normally again");
    }
    std::future::pending().await
}

async fn recover(node: &Node) {
    let (mut links, mut reports, mut previous) = (BTreeMap::new(), Reports::new(), None);
    while node.tail.lock().trust.is_recovering() {
        reports = ask_all(node, &mut links, &reports).await;
        {
            let trust = &mut node.tail.lock().trust;
            let leaders = reports.values().filter(|report| report.is_leader);
            leaders.filter_map(|leader| leader.last).for_each(|last| trust.note_leader_log(last));
            let best = best_log(&reports, trust.saved.loss.is_some_and(|loss| loss.is_accepted));
            // During one round, an entry can move from a member that has not been asked yet to one
            // that has, and commit. The next round finds it.
            let before = std::mem::replace(&mut previous, best.clone().ok());
            trust.best_log = before.zip(previous).map(|(a, b)| a.max(b)).or(trust.best_log);
            let waiting = match best {
                _ if node.leader().is_some() => "it is catching up with the leader".into(),
                Ok(_) => "it is waiting for a leader with the most advanced log".into(),
                Err(why) => why,
            };
            if waiting != trust.waiting {
                warn!("this member may have lost acknowledged entries; {waiting}");
                trust.waiting = waiting;
            }
        }
        sleep(node.options.heartbeat()).await;
    }
}

/// The lost entries may have changed the membership, so this also asks the configured addresses and
/// the members that the last round has named.
async fn ask_all(node: &Node, links: &mut BTreeMap<String, Link>, last: &Reports) -> Reports {
    let own = log_report(node);
    let memberships = last.values().chain([&own]).filter_map(|report| report.membership.as_ref());
    let named = memberships.flat_map(|members| members.nodes().map(|(_, info)| &info.address));
    for address in named.chain(&node.options.members).filter(|at| **at != node.info.address) {
        links.entry(address.clone()).or_insert_with(|| node.links.any_at(address));
    }
    let mut calls = Vec::new();
    for (address, link) in links {
        let reply = timeout(node.options.election_timeout, link.call(Request::DescribeLog));
        calls.push(async move { Some((address.clone(), reply.await.ok()?.ok()?)) });
    }
    join_all(calls).await.into_iter().flatten().chain([(node.info.address.clone(), own)]).collect()
}

/// The end of a log that contains all committed entries, or what the member is waiting for.
fn best_log(reports: &Reports, is_accepted: bool) -> Result<LogId, String> {
    let candidates = reports.values().filter_map(|report| {
        let members = report.membership.as_ref().filter(|m| is_voter(m, report.member_id))?;
        Some((report.last?, members))
    });
    let (best, members) =
        candidates.max_by_key(|(last, _)| *last).ok_or("it is waiting for a voter to respond")?;
    let address = |id| members.get_node(&id).map_or("", |info| &info.address);
    let mut absent = Vec::from_iter(members.voter_ids().map(address));
    absent.retain(|address| !reports.contains_key(*address));
    absent.sort_unstable();
    let has_lost_more = |id| {
        reports.get(address(id)).is_some_and(|report| {
            // Another id at the address means that the voter's directory was emptied.
            report.member_id != id
                || report.lost.is_some_and(|lost| lost > best && lost.index() > best.index())
        })
    };
    if is_accepted {
        Ok(best)
    } else if !absent.is_empty() {
        let absent = absent.join(", ");
        Err(format!("it is waiting for {absent}, which may have the only copy; {ACCEPT_ADVICE}"))
    } else if is_majority(members, has_lost_more) {
        Err(format!("a majority has lost the entries after {}; {ACCEPT_ADVICE}", best.index()))
    } else {
        Ok(best)
    }
}

pub(super) fn log_report(node: &Node) -> LogReport {
    let members = node.members();
    let tail = node.tail.lock();
    let (last, loss) = (tail.last_id(), tail.trust.integrity.loss);
    LogReport {
        member_id: node.id,
        last: Some(last),
        is_leader: node.role() == Role::Leader { term: term_of(&last) }
            && tail.vote.term == term_of(&last),
        lost: loss.map(|loss| log_id(loss.term, loss.proven_index)),
        membership: members.log_id().is_some().then(|| members.membership().clone()),
    }
}

impl Node {
    /// Describes an unfinished recovery for `cluster status`.
    pub(super) fn recovery_problem(&self) -> Option<String> {
        let trust = &self.tail.lock().trust;
        let describe = || format!("it may have lost acknowledged entries; {}", trust.waiting);
        trust.is_recovering().then(describe)
    }
}

//! `kimberlite cluster accept-loss`: lets recovering members vote without comparing all logs.
//!
//! There is no leader to write the audit record. Each member therefore saves the operator's identity
//! together with the decision, and writes the record once the cluster accepts writes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kimberlite_engine::{AdminAct, Caller};
use kimberlite_wire::codec::{Field, Reader};
use kimberlite_wire::{Actor, Error, ErrorCode, Role};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::state::Node;
use crate::link::reply::Report;
use crate::link::request::Request;
use crate::members::is_majority;

/// Accepts the possible loss on every reachable member, and waits for a leader.
pub(crate) async fn accept(node: Arc<Node>, caller: Arc<Caller>) -> Result<u64, Error> {
    let rejected = |why: &str| Err(Error::invalid(format!("no loss was accepted: {why}")));
    let (members, mut calls) = (node.members(), Vec::new());
    for id in members.membership().voter_ids().filter(|id| *id != node.id) {
        let reply = node.link(id)?.call::<Report>(Request::Describe);
        calls.push(timeout(node.options.election_timeout, reply));
    }
    let reports = Vec::from_iter(join_all(calls).await.into_iter().flatten().flatten());
    let reachable = Vec::from_iter(reports.iter().map(|report| report.member_id));
    if let Some(stall) = node.links.stalls.explanation(&node.info.address) {
        return rejected(&format!("a committed entry cannot be skipped; {stall}"));
    }
    if node.leader().is_some() {
        return rejected("the cluster has a leader, from which its members recover");
    }
    if !is_majority(members.membership(), |id| id == node.id || reachable.contains(&id)) {
        return rejected("an election needs a majority of the voters; start more members");
    }
    let best = reports.into_iter().chain([node.report()]).max_by_key(|report| report.position);
    if let Some(Report { position, is_incomplete: true, .. }) = best {
        return rejected(&format!(
            "the log would end at position {position}, before the record of a removal whose events \
             are gone; start a member that has later entries, or restore a backup"
        ));
    }
    let mut operator = Vec::new();
    caller.principal().to_string().put(&mut operator);
    caller.actor().into_iter().for_each(|actor| actor.put(&mut operator));
    let (mut is_accepted, mut is_unknown) = (accept_here(&node, operator.clone()), false);
    for id in reachable {
        match node.link(id)?.call::<bool>(Request::AcceptLoss(operator.clone())).await {
            Ok(accepted) => is_accepted |= accepted,
            Err(_) => is_unknown = true,
        }
    }
    if !is_accepted && !is_unknown {
        return rejected("no reachable member is waiting for lost entries");
    }
    let elected = async {
        while node.leader().is_none() {
            sleep(node.options.heartbeat()).await;
        }
        node.engine.position()
    };
    // The decision takes effect when the writer's maintenance has saved it.
    timeout(node.options.patience() * 3 + Duration::from_secs(1), elected).await.map_err(|_| {
        Error::new(ErrorCode::Timeout, "no leader has been elected yet; repeating this is harmless")
    })
}

/// Returns whether this member has a possible loss.
pub(super) fn accept_here(node: &Node, operator: Vec<u8>) -> bool {
    let integrity = &mut node.tail.lock().trust.integrity;
    let Some(loss) = &mut integrity.loss else { return false };
    if !std::mem::replace(&mut loss.is_accepted, true) {
        warn!("an operator has accepted the possible loss of acknowledged entries");
        integrity.unaudited = operator;
    }
    true
}

/// Writes the audit records of an accepted loss, at least once in every tenant.
pub(super) async fn audit(node: Arc<Node>) -> Error {
    loop {
        sleep(node.options.election_timeout / 4).await;
        let integrity = node.tail.lock().trust.integrity.clone();
        // Only a member that has recovered knows all tenants.
        if !integrity.unaudited.is_empty() && integrity.loss.is_none() && node.leader().is_some() {
            match record(&node, &integrity.unaudited).await {
                Ok(()) => node.tail.lock().trust.integrity.unaudited.clear(),
                Err(error) => warn!(%error, "cannot audit the accepted loss yet"),
            }
        }
    }
}

async fn record(node: &Node, operator: &[u8]) -> Result<(), Error> {
    let reader = &mut Reader::new(operator);
    let mut caller = node.engine.caller(&String::take(reader)?, 0, Role::Admin, true);
    if !reader.is_empty() {
        caller = caller.acting_for(Arc::new(Actor::take(reader)?))?;
    }
    for tenant_id in node.engine.tenant_ids() {
        let (server, act) = (&node.info.address, AdminAct::LossAccepted);
        node.engine.record_act(tenant_id, Some(&caller), server, &act).await?;
    }
    Ok(())
}

//! Finds out what the member can do for its clients, and minds the time for its engine.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{info, warn};

use super::state::{Node, Role};
use crate::environment::lock;
use crate::members::is_majority;

const TICK: Duration = Duration::from_millis(20);
/// A write that waits for a leader is refused this long before its deadline, so that its client
/// learns that nothing was done.
const REFUSAL_MARGIN: Duration = Duration::from_millis(500);
/// A leader that has missed this many heartbeats is not named to clients.
pub(super) const MISSED_HEARTBEATS: u32 = 3;

/// Runs until openraft stops; returns why it did.
pub(super) async fn watch(node: Arc<Node>) -> Error {
    let (mut ticks, mut changes) = (interval(TICK), node.raft.server_metrics());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let has_ended = tokio::select! {
            biased;
            changed = changes.changed() => changed.is_err(),
            _ = ticks.tick() => false,
        };
        if let Some(error) = node.tail.lock().ended.clone() {
            return error;
        }
        let running = node.raft.metrics().borrow_watched().running_state.clone();
        if has_ended || running.is_err() {
            let why = running.err().map_or("it panicked".to_string(), |fatal| fatal.to_string());
            return Error::new(ErrorCode::Internal, format!("replication has stopped: {why}"));
        }
        update(&node);
        let is_due = node.tail.lock().election_pace.is_due(node.id, node.options.election_timeout);
        node.raft.runtime_config().elect(is_due && node.observed().may_stand);
        lock(&node.committer).tick();
        if node.role() == Role::Electing {
            lock(&node.committer).refuse(&node.refusal(), Some(REFUSAL_MARGIN));
        }
    }
}

pub(super) fn update(node: &Node) {
    let (now, found) = (Instant::now(), find(node));
    let mut observed = node.observed();
    let role = match found {
        Some(role) => {
            observed.led_at = now;
            role
        }
        None if now - observed.led_at < node.options.patience() => Role::Electing,
        None => Role::Unavailable,
    };
    if let Role::Leader { .. } = role {
        observed.current_at = Some(now);
    }
    let position = node.engine.position();
    if let Some((_, at)) = observed.target.take_if(|(target, _)| *target <= position) {
        observed.current_at = observed.current_at.max(Some(at));
    }
    // This precedes the change of role, so that a leader decides nothing without it.
    if observed.current_at.is_some() {
        node.engine.note_caught_up();
    }
    if observed.target.is_none() {
        observed.target = observed.heard.and_then(|heard| Some((heard.committed?, heard.at)));
    }
    if role == node.role() {
        return;
    }
    let term = node.tail.lock().vote.term;
    if found.is_some() && std::mem::replace(&mut observed.led_term, term) != term {
        observed.leader_changes += 1;
    }
    drop(observed);
    node.role.send_replace(role);
    match role {
        Role::Leader { term } => info!(term, "this member leads"),
        Role::Follower { leader } => {
            info!(term, leader = %format!("{leader:016x}"), "this member follows")
        }
        Role::Electing => info!(term, "this member has no leader"),
        Role::Unavailable => warn!(term, "this member has no quorum and rejects clients"),
    }
}

/// openraft goes on naming a leader that is gone, also itself.
fn find(node: &Node) -> Option<Role> {
    if node.is_disk_stalled() {
        return None;
    }
    let heard = node.observed().heard;
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow_watched();
    if metrics.state == ServerState::Leader {
        let silence = metrics.last_quorum_acked.map(|at| at.into_inner().elapsed());
        // Nobody answers the only voter.
        let has_majority = silence.is_some_and(|silence| silence < node.options.election_timeout)
            || is_majority(metrics.membership_config.membership(), |id| id == node.id);
        return has_majority.then_some(Role::Leader { term: metrics.current_term });
    }
    let leader = metrics.current_leader?;
    let silence = heard.filter(|heard| heard.leader == leader)?.at.elapsed();
    (silence < node.options.heartbeat() * MISSED_HEARTBEATS).then_some(Role::Follower { leader })
}

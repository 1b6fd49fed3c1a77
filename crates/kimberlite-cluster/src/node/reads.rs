//! Makes reads see all that was acknowledged before they began, on any member.
//!
//! The leader names its committed position, and then asks a majority whether anybody has voted in a
//! later term. No clock takes part: that of a suspended machine stands still. Nor does openraft's
//! own confirmation, which can take the answer to an earlier message for that to a later one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kimberlite_engine::member::position_reached;
use kimberlite_wire::Error;
use openraft::ReadPolicy;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::state::{Node, Role};
use crate::link::request::Request;
use crate::members::is_majority;
use crate::storage::writer::stopped;
use crate::types::term_of;

/// Waits until this member has applied all that was acknowledged before the call.
/// CLUSTER_UNAVAILABLE if that takes longer than `bound`.
pub(crate) async fn catch_up(node: &Node, bound: Duration) -> Result<(), Error> {
    let caught_up = async { position_reached(&node.engine, read_position(node).await?).await };
    timeout(bound, caught_up).await.unwrap_or_else(|_| Err(node.refusal()))
}

/// A position that holds all that was acknowledged before the call.
pub(super) async fn read_position(node: &Node) -> Result<u64, Error> {
    let (sender, position) = oneshot::channel();
    // A reader that is dropped ends its wait.
    let _ = node.readers.send(sender);
    position.await.map_err(|_| node.refusal())
}

/// Asks once for all who wait. Those who come meanwhile need the next round.
pub(super) async fn run(
    node: Arc<Node>,
    mut readers: mpsc::UnboundedReceiver<oneshot::Sender<u64>>,
) -> Error {
    let mut waiting = Vec::new();
    while readers.recv_many(&mut waiting, usize::MAX).await > 0 {
        let asked = node.ask_leader(|| Request::ReadIndex, || confirmed_position(&node));
        let position = timeout(node.options.patience(), asked).await;
        for reader in waiting.drain(..) {
            if let Ok(Ok(position)) = position {
                let _ = reader.send(position);
            }
        }
    }
    stopped()
}

async fn confirmed_position(node: &Node) -> Result<u64, Error> {
    // The lease only spares openraft its own round of messages.
    let committed = node.raft.ensure_linearizable(ReadPolicy::LeaseRead).await;
    let committed = *committed.map_err(|_| node.refusal())?.log_id();
    if confirm_term(node, term_of(&committed)).await {
        Ok(committed.index())
    } else {
        Err(node.refusal())
    }
}

/// Whether a majority has not voted in a later term at some moment after the call began, so that
/// no other leader had committed anything before it.
pub(super) async fn confirm_term(node: &Node, term: u64) -> bool {
    let members = node.members();
    let members = members.membership();
    let ask = |id| {
        let reply = members.get_node(&id).map(|info| node.links.to(id, info).call(Request::Term));
        async move { reply?.await.is_ok_and(|theirs: u64| theirs <= term).then_some(id) }
    };
    let others = members.voter_ids().filter(|id| *id != node.id);
    let mut replies: FuturesUnordered<_> = others.map(ask).collect();
    let mut agreed = BTreeSet::from([node.id]);
    let confirmed = async {
        while !is_majority(members, |id| agreed.contains(&id)) {
            agreed.extend(replies.next().await?);
        }
        Some(())
    };
    tokio::select! {
        biased;
        confirmed = confirmed => confirmed.is_some() && node.tail.lock().vote.term == term,
        () = node.role_ends(Role::Leader { term }) => false,
    }
}

//! Commits the engine's writes, one group at a time, or finds them a leader.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use kimberlite_engine::member::{ForwardedWrite, commit_forwarded, position_reached};
use kimberlite_log::{EntryDraft, EntryKind};
use kimberlite_wire::{Error, ErrorCode};
use openraft::impls::ProgressResponder;
use openraft::vote::leader_id_std::CommittedLeaderId;
use tokio::time::{Instant, sleep, timeout};

use super::admission::Admission;
use super::formats::{Formats, check_formats, member_below_format_6};
use super::gathering::Gathering;
use super::reads::confirm_term;
use super::state::{Node, Role};
use crate::environment::lock;
use crate::link::request::Request;
use crate::types::Proposal;

pub(super) async fn run(node: Arc<Node>) -> Error {
    let (mut gathering, mut admission) = (Gathering::default(), Admission::new());
    loop {
        poll_fn(|cx| lock(&node.committer).poll_waiting(cx, 1)).await;
        match node.role() {
            Role::Leader { term } => match commit_group(&node, term, &mut admission).await {
                Some((answered, waiting, took)) => {
                    gathering.wait(&node, answered, waiting, took).await
                }
                // The role may take a tick to follow.
                None => sleep(node.options.heartbeat() / 10).await,
            },
            Role::Follower { .. } => {
                let forwarded = lock(&node.committer).take_forwarded(&node.refusal());
                if !forwarded.is_empty() {
                    let under_way = node.forwarding.clone().read_owned().await;
                    let all = forwarded.into_iter().map(|write| forward(node.clone(), write));
                    tokio::spawn(join_all(all).map(|_| drop(under_way)));
                }
            }
            Role::Electing => node.role_ends(Role::Electing).await,
            Role::Unavailable => lock(&node.committer).refuse(&node.refusal(), None),
        }
    }
}

/// Returns how many writes were answered, how many others wait, and how long it took. `None` if the
/// writes that wait, if any are left, need another attempt.
async fn commit_group(
    node: &Arc<Node>,
    term: u64,
    admission: &mut Admission,
) -> Option<(usize, usize, Duration)> {
    let group = lock(&node.committer).next_group();
    let space = admission.space_for(node, term, group).await?;
    let mut epoch_term = node.proposer.lock().await;
    if node.role() != (Role::Leader { term }) || !node.is_clock_settled() {
        return None;
    }
    if epoch_term.take() != Some(term) {
        // Once it is applied, so is all before it, and whatever else was proposed is void.
        propose(node, term, vec![EntryDraft::of_kind(EntryKind::Begin)]).await?;
        // The clock may have jumped meanwhile.
        node.is_clock_settled().then_some(())?;
    }
    if !node.engine.is_complete() {
        // A leader has every committed entry, unless an operator has accepted a loss.
        let detail = "the log has lost the record of a removal whose events are gone, so its hash \
                      chains cannot continue; restore a backup";
        *epoch_term = Some(term);
        lock(&node.committer).refuse(&Error::new(ErrorCode::Corruption, detail), None);
        return None;
    }
    let (started, position) = (Instant::now(), node.engine.position());
    match check_formats(node) {
        Formats::Current => lock(&node.committer).set_outdated_member(None),
        Formats::Outdated(address) => lock(&node.committer).set_outdated_member(Some(address)),
        Formats::BeingAnnounced => {
            *epoch_term = Some(term);
            return None;
        }
    }
    let (drafts, writes) = {
        let below_format_6 = member_below_format_6(node);
        // One lock covers both steps, so that no survey of earlier members comes between them.
        let mut committer = lock(&node.committer);
        committer.set_member_below_format_6(below_format_6);
        committer.decide_within(group, space, &admission.error)
    };
    let count = drafts.len() as u64;
    // Mismatches, refusals and repeats log nothing, but were decided on a state that may be stale.
    let is_done = match count {
        0 => confirm_term(node, term).await,
        _ => propose(node, term, drafts).await == Some(position + count),
    };
    let mut committer = lock(&node.committer);
    match (is_done, count) {
        (true, _) => {
            *epoch_term = Some(term);
            let (waiting, took) = (committer.waiting(), started.elapsed());
            return Some((committer.confirm(writes, took), waiting, took));
        }
        (false, 0) => committer.retract(writes),
        (false, _) => committer.abandon(writes),
    }
    None
}

/// Proposes entries for this term alone, and returns the index of the last once all are applied.
/// `None` leaves open which of them will be.
pub(super) async fn propose(node: &Node, term: u64, drafts: Vec<EntryDraft>) -> Option<u64> {
    let all_applied = async {
        let mut results = Vec::with_capacity(drafts.len());
        for draft in drafts {
            let (responder, result) = ProgressResponder::complete_only();
            let write = node.raft.write(Proposal(draft)).with_leader(CommittedLeaderId::new(term));
            write.responder(responder).await.ok()?;
            results.push(result);
        }
        let mut last = None;
        for result in results {
            last = Some(result.await.ok()?.ok()?.log_id.index());
        }
        last
    };
    tokio::select! {
        biased;
        last = all_applied => last,
        () = node.role_ends(Role::Leader { term }) => None,
    }
}

/// Has the leader make a write, whoever that is, and waits until this member has applied it.
async fn forward(node: Arc<Node>, write: ForwardedWrite) {
    let written = async {
        let position = node.ask_leader(
            || Request::Forward(write.bytes.clone()),
            || commit_forwarded(&node.engine, &write.bytes),
        );
        position_reached(&node.engine, position.await?).await
    };
    let result = timeout(node.options.patience(), written).await;
    write.finish(result.unwrap_or_else(|_| Err(node.refusal())));
}

//! Extends a client's `verify` to the other members' copies. They are verified in parts, so that no
//! request outlasts a link's timeout and the work stops when the client leaves.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kimberlite_engine::member::{Replica, position_reached};
use kimberlite_wire::{Error, ErrorCode, VerifyResponse};
use tokio::time::timeout;

use super::state::Node;
use crate::environment::{run_blocking, unavailable};
use crate::link::repair::{RepairRequest, VerifyReply};
use crate::link::request::Request;

/// Fails if this member's copy is valid and another member's is not. Members that are unreachable
/// or far behind are skipped, so that `verify` works with a minority down.
/// Returns each of them as `address: reason`.
pub(crate) async fn verify_peers(
    node: Arc<Node>,
    stream_id: u64,
    own: VerifyResponse,
    bound: Duration,
) -> Result<Vec<String>, Error> {
    let members = node.members();
    let others: Vec<_> = members.membership().nodes().filter(|(id, _)| **id != node.id).collect();
    let verifying = others.iter().map(|(id, _)| verify_peer(&node, **id, stream_id, own.position));
    let results = timeout(bound, join_all(verifying)).await;
    if !own.valid {
        // The client gets this member's result. The others have recorded their own damage.
        return Ok(Vec::new());
    }
    let results = results.map_err(|_| {
        Error::new(ErrorCode::Timeout, "the other members did not finish the verification in time")
    })?;
    let (mut problems, mut skipped, mut first_bad_offset) = (Vec::new(), Vec::new(), own.count);
    for ((_, info), result) in others.iter().zip(results) {
        let member = &info.address;
        let (offset, problem) = match result {
            Ok(VerifyResponse { valid: false, first_bad_offset: at, .. }) => {
                (at, format!("has a damaged block at offset {at}, which it will try to repair"))
            }
            Ok(found) if (found.count, found.head) == (own.count, own.head) => continue,
            Ok(_) => (0, "has a different hash chain".to_owned()),
            Err(error) if matches!(error.code, ErrorCode::Corruption | ErrorCode::Storage) => {
                (0, format!("cannot read it: {}", error.detail))
            }
            Err(error) => {
                tracing::warn!(member, stream_id, %error, "a verification has skipped a member");
                skipped.push(format!("{member}: {}", error.detail));
                continue;
            }
        };
        first_bad_offset = first_bad_offset.min(offset);
        problems.push(format!("the member at {member} {problem}"));
    }
    if problems.is_empty() {
        return Ok(skipped);
    }
    let (address, problems) = (&node.info.address, problems.join("; "));
    let detail = format!("stream {stream_id} is intact at {address}, but {problems}");
    Err(Error::new(ErrorCode::Corruption, detail).with_value(first_bad_offset))
}

/// See [`kimberlite_engine::MemberSurvey::intact_copy`].
pub(super) async fn intact_copy(
    node: &Node,
    stream_id: u64,
    from: VerifyResponse,
) -> Result<Option<String>, Error> {
    let members = node.members();
    let others: Vec<_> = members.membership().nodes().filter(|(id, _)| **id != node.id).collect();
    let asking = others.iter().map(|(id, _)| verify_next(node, **id, stream_id, from.clone()));
    let replies = join_all(asking).await;
    let mut result = Ok(None);
    for ((_, info), reply) in others.iter().zip(replies) {
        match reply {
            Ok(VerifyReply { found, .. }) if found.first_bad_offset == from.count => {}
            Ok(_) => return Ok(Some(info.address.clone())),
            Err(error) => {
                result = Err(unavailable(format!(
                    "the member at {} may have the block intact, but could not verify it: {}",
                    info.address, error.detail
                )));
            }
        }
    }
    result
}

async fn verify_next(
    node: &Node,
    member_id: u64,
    stream_id: u64,
    from: VerifyResponse,
) -> Result<VerifyReply, Error> {
    let link = node.link(member_id)?;
    let reply = link.call(RepairRequest::Verify { stream_id, from }.encode());
    timeout(node.options.patience(), reply).await.map_err(|_| unavailable("it does not respond"))?
}

async fn verify_peer(
    node: &Node,
    member_id: u64,
    stream_id: u64,
    position: u64,
) -> Result<VerifyResponse, Error> {
    let (link, silent) = (node.link(member_id)?, |_| unavailable("it does not respond"));
    let was_reachable = node.observed().peers.contains_key(&member_id);
    if !was_reachable {
        // A frozen member would otherwise cost the full timeout for every stream.
        let probe = timeout(node.options.heartbeat() * 2, link.call::<u64>(Request::Term));
        probe.await.map_err(silent)??;
    }
    let mut from = VerifyResponse { position, ..VerifyResponse::default() };
    loop {
        let count = from.count;
        let VerifyReply { is_complete, found } =
            verify_next(node, member_id, stream_id, from).await?;
        if is_complete || found.count <= count {
            return Ok(found);
        }
        from = found;
    }
}

/// Verifies the next part of this member's copy for another member.
pub(super) async fn serve(
    node: &Node,
    stream_id: u64,
    from: VerifyResponse,
) -> Result<VerifyReply, Error> {
    let is_current = node.lag().is_some_and(|lag| lag <= node.options.max_lag());
    let bound = node.options.heartbeat() * if is_current { 20 } else { 2 };
    let reached = timeout(bound, position_reached(&node.engine, from.position)).await;
    reached.map_err(|_| unavailable("it has not caught up"))??;
    let replica = Replica::from(&node.engine);
    let work = move || replica.verify_part(stream_id, &from);
    let (found, is_complete) = run_blocking(&*node.environment, work).await??;
    Ok(VerifyReply { is_complete, found })
}

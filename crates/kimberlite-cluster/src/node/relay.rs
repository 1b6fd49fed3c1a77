//! Passes the writes of clients on to the leader, for those that reach members only through a
//! balancer.
//!
//! A client's writes stay on one connection to the leader, which is never made again, so that none
//! overtakes another. When it ends, or the leader refuses, so does the client's own connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_engine::{BoxFuture, Caller, Grants, TaggedResponse};
use kimberlite_wire::{
    Error, ErrorCode, ErrorReason, Operation, Request as ClientRequest, Response, Routing,
    SentTwice, Tagged,
};
use tokio::time::sleep;

use super::reads::catch_up;
use super::role::MISSED_HEARTBEATS;
use super::state::{Node, Role};
use crate::environment::{lock, unavailable};
use crate::link::client::Link;
use crate::link::relay::{RelayReply, RelayedWrite};
use crate::link::request::Request;

/// The most identities whose writes come over one link; its peer then opens another.
const MAX_CALLERS: usize = 65_536;

/// The way of one client's writes to the leader.
pub struct WriteRelay {
    node: Arc<Node>,
    leader: u64,
    link: Link,
}

impl std::fmt::Debug for WriteRelay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "WriteRelay(to {:016x})", self.leader)
    }
}

impl WriteRelay {
    /// `None` unless this member follows. Clients share a link for as long as it works.
    pub(crate) fn open(node: &Arc<Node>) -> Option<WriteRelay> {
        let Role::Follower { leader } = node.role() else { return None };
        let mut shared = lock(&node.relay);
        shared.take_if(|(to, link)| *to != leader || link.has_ended());
        if shared.is_none() {
            let members = node.members();
            *shared =
                Some((leader, node.links.once(leader, members.membership().get_node(&leader)?)));
        }
        shared.clone().map(|(leader, link)| WriteRelay { node: node.clone(), leader, link })
    }

    /// Whether a request is one for [`WriteRelay::execute`].
    pub fn takes(request: &ClientRequest) -> bool {
        let operation = request.operation();
        operation.sent_twice() != SentTwice::Read && operation.routing() != Routing::Member
    }

    /// Has the leader do a write, with the errors of [`crate::Member::execute`].
    pub fn execute(
        &self,
        caller: &Caller,
        request: Tagged<ClientRequest>,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        let (node, leader, link) = (self.node.clone(), self.leader, self.link.clone());
        if link.has_ended() {
            return Box::pin(std::future::ready(Err(unavailable(
                "the leader has changed; reconnect",
            ))));
        }
        let operation = request.body.operation();
        let write = RelayedWrite {
            principal: caller.principal().to_string(),
            tenant_id: caller.tenant_id(),
            role: caller.role(),
            is_admin_of_all: caller.is_admin_of_all(),
            requires_actor: caller.requires_actor(),
            allows_removal: caller.allows_removal(),
            grants: caller.grants().map(Grants::to_strings),
            actor: caller.actor().cloned(),
            source: [caller.fingerprint(), caller.peer()].map(str::to_string),
            timeout,
            request,
            payload,
        };
        let reply = link.call(Request::Relay(Box::new(write)));
        Box::pin(async move {
            let reply = tokio::select! {
                biased;
                reply = reply => reply.map_or_else(|error| rejection(operation, error), Some),
                () = leader_lost(&node, leader, &link) => None,
            };
            let lost = || Error::new(ErrorCode::Closed, "the leader was lost during the write");
            let result = reply.map_or_else(|| Err(lost()), |RelayReply(result)| result);
            if result
                .as_ref()
                .is_err_and(|e| matches!(e.code, ErrorCode::ClusterUnavailable | ErrorCode::Closed))
            {
                // The leader refuses this caller's later appends on that link.
                lock(&node.relay).take_if(|(_, shared)| shared.is(&link));
            }
            Ok(Tagged::<Response>::decode(operation, &result?)?.into())
        })
    }
}

/// Waits until the leader is replaced, or is silent on the relay's link as well. A large write can
/// delay the heartbeats on a slow network.
async fn leader_lost(node: &Node, leader: u64, link: &Link) {
    let heartbeat = node.options.heartbeat();
    loop {
        node.role_ends(Role::Follower { leader }).await;
        if node.role() != Role::Electing || !link.has_heard_within(heartbeat * MISSED_HEARTBEATS) {
            return;
        }
        sleep(heartbeat / 4).await;
    }
}

/// The result of a write that was not sent because of the leader's release, or that the leader
/// could not decode. Any other failure of the link leaves the outcome unknown.
fn rejection(operation: Operation, error: Error) -> Option<RelayReply> {
    if error.reason() == ErrorReason::UnknownRelayedWrite {
        let detail = format!("the leader does not support {}; upgrade it", operation.name());
        return Some(RelayReply(Err(Error::new(ErrorCode::VersionMismatch, detail))));
    }
    (error.code == ErrorCode::VersionMismatch).then_some(RelayReply(Err(error)))
}

/// The callers whose writes have come over one link.
#[derive(Default)]
pub(super) struct RelayedCallers(HashMap<CallerKey, Arc<Caller>>);

/// The principal, tenant, role, flags, grants and [`RelayedWrite::source`].
type CallerKey = (String, u64, u8, [bool; 3], Option<Grants>, [String; 2]);

impl RelayedCallers {
    /// Queues a write before it returns, so that writes keep their order.
    pub(super) fn handle(
        &mut self,
        node: &Arc<Node>,
        write: RelayedWrite,
    ) -> BoxFuture<'static, RelayReply> {
        let RelayedWrite { principal, tenant_id, role, is_admin_of_all, requires_actor, .. } =
            write;
        let RelayedWrite { allows_removal, actor, source, timeout, request, payload, .. } = write;
        if self.0.len() >= MAX_CALLERS || !WriteRelay::takes(&request.body) {
            return Box::pin(std::future::ready(RelayReply(Err(node.refusal()))));
        }
        let grants = write.grants.as_deref().map(Grants::parse).transpose();
        let (grants, request) = match grants.and_then(|grants| Ok((grants, request.checked()?))) {
            Ok(checked) => checked,
            Err(error) => return Box::pin(std::future::ready(RelayReply(Err(error)))),
        };
        let flags = [is_admin_of_all, requires_actor, allows_removal];
        let caller = self.0.entry((principal, tenant_id, role.number(), flags, grants, source));
        let caller = caller.or_insert_with_key(|key| {
            let caller = node.engine.caller(&key.0, tenant_id, role, is_admin_of_all);
            let caller = caller.restricted_to(key.4.clone()).connected_with(&key.5[0], &key.5[1]);
            Arc::new(caller.requiring_actor(requires_actor).allowing_removal(allows_removal))
        });
        // An entry that this member has yet to apply must not look like a rollback.
        let is_behind = request.seen_position() > node.engine.position();
        let caller = actor.map_or(Ok(caller.clone()), |actor| caller.acting_for(actor));
        let response: BoxFuture<'static, Result<TaggedResponse, Error>> = match caller {
            Ok(caller) if is_behind => {
                let node = Arc::clone(node);
                Box::pin(async move {
                    catch_up(&node, timeout.min(node.options.patience())).await?;
                    node.engine.execute(&caller, request, payload, Some(timeout), false).await
                })
            }
            Ok(caller) => node.engine.execute(&caller, request, payload, Some(timeout), false),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        };
        Box::pin(async move {
            RelayReply(response.await.map(|response| {
                let mut body = Vec::new();
                response.split().0.encode(&mut body);
                body
            }))
        })
    }
}

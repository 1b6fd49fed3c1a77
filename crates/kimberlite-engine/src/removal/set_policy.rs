//! The operation `set_policy`.

use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode, Response, SetPolicyRequest};

use super::expire::count_expiring;
use super::removal_path::RemovalPath;
use super::task::Task;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{BoxFuture, OperationResult, TaggedResponse};

/// Waits until the committer has validated the policy and, unless it is a dry run, set it.
pub(crate) async fn finish_policy(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: SetPolicyRequest,
    committed: BoxFuture<'static, OperationResult>,
    deadline: Deadline,
) -> OperationResult {
    let Response::SetPolicy(mut body) = committed.await?.body else {
        return Err(Error::new(ErrorCode::Internal, "set_policy has no result"));
    };
    if request.dry_run {
        let task = Task::new(path, caller, deadline);
        body.expiring = count_expiring(task, &request, body.position).await?;
    }
    Ok(TaggedResponse::new(Response::SetPolicy(body)))
}

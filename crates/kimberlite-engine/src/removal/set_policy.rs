//! The operation `set_policy`.

use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode, Response, SetPolicyRequest, Tags, limit, tag};

use super::expire::count_expiring;
use super::removal_path::RemovalPath;
use super::task::Task;
use crate::caller::Caller;
use crate::queue::{Deadline, PolicyTags};
use crate::response::{BoxFuture, OperationResult, TaggedResponse};
use crate::state::{SummaryRule, add_types};

pub(crate) fn policy_tags(tags: &Tags) -> Result<PolicyTags, Error> {
    let given = tags.or_default(tag::SUMMARY_TYPES);
    let count = given.len() as u64;
    if count > limit::FILTER_VALUES {
        return Err(Error::limit("the number of summary types", count, limit::FILTER_VALUES));
    }
    let mut types = Vec::new();
    add_types(&mut types, &given);
    let summaries = SummaryRule { types, expires: tags.or_default(tag::EXPIRE_SUMMARIES) };
    Ok(PolicyTags { delete_empty: tags.or_default(tag::DELETE_EMPTY), summaries })
}

/// Waits until the committer has validated the policy and, unless it is a dry run, set it.
pub(crate) async fn finish_policy(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    (request, tags): (SetPolicyRequest, PolicyTags),
    committed: BoxFuture<'static, OperationResult>,
    deadline: Deadline,
) -> OperationResult {
    let Response::SetPolicy(mut body) = committed.await?.body else {
        return Err(Error::new(ErrorCode::Internal, "set_policy has no result"));
    };
    if request.dry_run {
        let task = Task::new(path, caller, deadline);
        body.expiring = count_expiring(task, &request, &tags.summaries, body.position).await?;
    }
    Ok(TaggedResponse::new(Response::SetPolicy(body)))
}

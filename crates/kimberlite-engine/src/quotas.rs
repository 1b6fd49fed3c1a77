//! The operations `set_quota` and `tenant_usage`.

use std::sync::Arc;

use kimberlite_wire::{
    Error, Operation, Response, SetQuotaRequest, SetQuotaResponse, TenantUsageRequest,
    TenantUsageResponse,
};

use crate::caller::Caller;
use crate::permissions;
use crate::queue::{Deadline, MeasuredUsage, QuotaRequest, WriteOperation};
use crate::read::usage::UsageMeasurement;
use crate::removal::removal_path::RemovalPath;
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};

pub(crate) async fn set_quota(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    SetQuotaRequest { tenant_id, quota_bytes }: SetQuotaRequest,
    deadline: Deadline,
) -> OperationResult {
    caller.check_admin_of_all(Operation::SetQuota)?;
    let (mut task, mut measured) = (task_for(path, caller, tenant_id, deadline), None);
    loop {
        let caller = task.caller.clone();
        let request = QuotaRequest::Set { caller, max_bytes: quota_bytes, measured };
        if let Some(done) = commit(&task, request).await? {
            return Ok(TaggedResponse::new(Response::SetQuota(done)));
        }
        // A removal would invalidate the measurement.
        task.take_turn(tenant_id).await?;
        let position = match quota_bytes {
            0 => Some(task.path.reads.applied.position()),
            _ => commit(&task, QuotaRequest::Start).await?.map(|started| started.position),
        };
        if let Some(position) = position {
            measured = Some(MeasuredUsage { position, bytes: measure(&mut task, position).await? });
        }
    }
}

pub(crate) async fn tenant_usage(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    TenantUsageRequest { tenant_id }: TenantUsageRequest,
    deadline: Deadline,
) -> OperationResult {
    path.reads.applied.check_open()?;
    let position = path.reads.applied.position();
    let counted = {
        let catalogue = path.reads.applied.catalogue();
        permissions::check_usage(&catalogue, &caller, tenant_id)?;
        catalogue.quota(tenant_id).map(|quota| (quota.used_bytes(), quota.max_bytes))
    };
    let (used_bytes, quota_bytes) = match counted {
        Some(counted) => counted,
        None => (measure(&mut task_for(path, caller, tenant_id, deadline), position).await?, 0),
    };
    let response = TenantUsageResponse { used_bytes, quota_bytes, position };
    Ok(TaggedResponse::new(Response::TenantUsage(response)))
}

fn task_for(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    tenant_id: u64,
    deadline: Deadline,
) -> Task {
    let mut task = Task::new(path, caller, deadline);
    (task.tenant_id, task.activity) = (tenant_id, "measuring the tenant's usage");
    task
}

async fn measure(task: &mut Task, position: u64) -> Result<u64, Error> {
    let mut measurement = UsageMeasurement::new(&task.path.reads, task.tenant_id, position)?;
    while !measurement.is_done() {
        measurement = task.run(move |reads| measurement.step(reads).map(|()| measurement)).await?;
    }
    Ok(measurement.bytes)
}

async fn commit(task: &Task, request: QuotaRequest) -> Result<Option<SetQuotaResponse>, Error> {
    let operation = WriteOperation::Quota { tenant_id: task.tenant_id, request };
    match task.path.writes.run_on_commit_thread(operation, task.deadline.at()).await?? {
        Some(Response::SetQuota(done)) => Ok(Some(done)),
        _ => Ok(None),
    }
}

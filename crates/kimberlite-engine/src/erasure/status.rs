//! The operations `pending_readers` and `removal_status`. A cluster adds its other members.

use std::sync::Arc;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    Error, Operation, PendingReadersRequest, PendingReadersResponse, RemovalStatusRequest,
    RemovalStatusResponse, Response,
};

use super::advance::{Effort, advance, may_advance};
use super::records::{self, filings};
use super::waits::{Recipients, WaitReason};
use crate::backup_report::known_backups;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::read::BackupProgress;
use crate::removal::removal_path::RemovalPath;
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::Stage;

pub(crate) async fn removal_status(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    RemovalStatusRequest { reference, compact }: RemovalStatusRequest,
    backup: Option<BackupProgress>,
    deadline: Deadline,
) -> OperationResult {
    path.reads.check(&caller, Operation::RemovalStatus)?;
    if compact {
        caller.check_removal(Operation::RemovalStatus)?;
    }
    let (tenant_id, mut position) = (caller.tenant_id(), path.last_removal());
    let (mut erased, mut kept) = (0, 0);
    let mut task = Task::new(path.clone(), caller, deadline);
    if !reference.is_empty() {
        check_name("reference", &reference)?;
        catch_up(&task, &reference).await;
        let name = reference.clone();
        let request = task.run(move |reads| records::find(reads, tenant_id, &name)).await?;
        if request.interrupted_calls() > 0 {
            return Err(Error::invalid(format!(
                "a call of the erasure {reference:?} has not finished; repeat it with the same \
                 options, and if this error remains, call settle_erasure or run `kimberlite \
                 removals settle`"
            )));
        } else if request.has_stage(Stage::Erasing) {
            return Err(Error::invalid(format!(
                "the erasure {reference:?} has not finished; the database continues it while \
                 removal is enabled, so ask again later"
            )));
        }
        position = request.position;
        erased = request.erased;
        kept = request.kept_events();
    }
    // Without a reference, the status describes the removals of all tenants.
    let scope = (!reference.is_empty()).then_some(tenant_id);
    let members = vec![path.compaction_status(scope, position, compact)];
    let is_expiry_suspended = path.suspension(tenant_id).is_some();
    let logged = path.reads.applied.catalogue().removals.backups.last_removal();
    // A backup program without `report_backup` is known only to the member that it reads from.
    let mut backed_up = logged.max(backup.map(|backup| backup.position));
    if backed_up.unwrap_or(0) < position {
        // The status is most useful when the disk is failing, so an error only means "no".
        let known = task.run(move |_| known_backups(&path, Vec::new())).await;
        backed_up = known.ok().and_then(|(known, _)| known.last_removal());
    }
    Ok(TaggedResponse::new(Response::RemovalStatus(RemovalStatusResponse {
        members,
        is_backed_up: backed_up >= Some(position),
        is_expiry_suspended,
        position,
        erased,
        kept,
    })))
}

/// Does the database's own work on a request. If that fails, as on a follower, the job does it.
async fn catch_up(call: &Task, reference: &str) {
    let mut task = call.as_database();
    let all = filings(&task.path.reads, task.tenant_id, reference);
    let work = async {
        if all.iter().any(|filing| filing.stage() == Stage::Erasing) {
            task.take_turn(task.tenant_id).await?;
        }
        if may_advance(&task)
            && task.try_turn()
            && advance(&mut task, reference, Effort::Everything).await?
        {
            task.finish().await?;
        }
        Ok::<_, Error>(())
    };
    if let Err(error) = work.await {
        tracing::debug!(%error, "an erasure request was not advanced");
    }
}

pub(crate) async fn pending_readers(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    PendingReadersRequest { reference }: PendingReadersRequest,
    deadline: Deadline,
) -> OperationResult {
    path.reads.check(&caller, Operation::PendingReaders)?;
    check_name("reference", &reference)?;
    let tenant_id = caller.tenant_id();
    let now_ns = path.read_clock().wall_ns;
    let mut task = Task::new(path, caller, deadline);
    let waits = task.run(move |reads| {
        let request = records::find(reads, tenant_id, &reference)?;
        Recipients::load(reads, tenant_id, now_ns).waits(&request)
    });
    let pending = waits.await?.into_iter().filter(|wait| wait.reason == WaitReason::Notices);
    let body = PendingReadersResponse { readers: pending.map(|wait| wait.name).collect() };
    Ok(TaggedResponse::new(Response::PendingReaders(body)))
}

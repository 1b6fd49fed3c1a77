//! Ends a move once its successor is serving.

use kimberlite::{Client, Config, ExpireOptions, RemovalStatusOptions};
use kimberlite_engine::source_copy_name;
use kimberlite_proof::{Checkpoint, Move, MoveStep};
use kimberlite_wire::{Error, ErrorCode, MoveEndAction, MoveTenantRequest};

use super::tenant_move::{ask, describe_move, forget_copy, sign_with};
use crate::server::MemberAccess;

/// Removes a released tenant from its source, despite holds and retention periods, once the
/// database at the recorded addresses has proved that it serves the tenant. `addresses` replaces
/// those if they are wrong or unreachable from here; the successor must have the recorded key.
///
/// Returns `true` if the events have also left the source's files; the successor's erasure requests
/// then stop waiting for them. Otherwise, call this again after the source's compaction.
/// RETAINED if the source is a restored copy, because the original may still have the events.
///
/// `successor` has the token and the TLS settings of an admin of all its tenants. Its tenant is
/// ignored, and so are its addresses, unless one is the recorded address with `tcp://` before it.
pub async fn finish_move(
    source: &Client,
    tenant_id: u64,
    successor: &MemberAccess,
    addresses: Option<&str>,
) -> Result<bool, Error> {
    let state = describe_move(source, tenant_id).await?;
    let record = state.record.filter(|it| it.step == MoveStep::Released).ok_or_else(|| {
        Error::invalid(format!(
            "tenant {tenant_id} has not been released from this database; connect to the old \
             database, and run `kimberlite tenants move` first"
        ))
    })?;
    let addresses = addresses.unwrap_or(&record.addresses);
    let at_successor = |error: Error| {
        let detail = format!("the successor at {addresses}: {}", error.detail);
        error.with_detail(detail)
    };
    let config = Config { addresses: vec![addresses.to_string()], ..successor.config.clone() };
    let connected = successor.connect(config.tenant(tenant_id)).await.map_err(at_successor)?;
    let finished = finish(source, &connected, (tenant_id, &record), &at_successor).await;
    connected.close().await.and(finished)
}

async fn finish(
    source: &Client,
    successor: &Client,
    (tenant_id, record): (u64, &Move),
    at_successor: &(dyn Fn(Error) -> Error + Sync),
) -> Result<bool, Error> {
    let source_checkpoint = sign_with(source, request(tenant_id, MoveEndAction::Challenge)).await?;
    let is_original =
        Checkpoint::parse_unverified(&source_checkpoint)?.is_from(&record.source_log_id, tenant_id);
    let respond =
        MoveTenantRequest { source_checkpoint, ..request(tenant_id, MoveEndAction::Respond) };
    let successor_checkpoint = sign_with(successor, respond.clone()).await.map_err(at_successor)?;
    let action = MoveEndAction::Confirm.number();
    ask(source, MoveTenantRequest { action, successor_checkpoint, ..respond }).await?;
    source.expire(&ExpireOptions::default().deleted_tenant(tenant_id)).await?;
    let is_removed = source.removal_status(&RemovalStatusOptions::default()).await?.is_removed;
    if is_removed && !is_original {
        let detail = format!(
            "tenant {tenant_id} is removed here, but this database was restored or repaired, so \
             the successor still waits for the original. Finish the move there too, or if it has \
             been destroyed, run `kimberlite tenants forget-copy {tenant_id} {}` on the successor",
            source_copy_name(record)
        );
        return Err(Error::new(ErrorCode::Retained, detail));
    } else if is_removed {
        forget_copy(successor, tenant_id, &source_copy_name(record)).await.map_err(at_successor)?;
    }
    Ok(is_removed)
}

fn request(tenant_id: u64, action: MoveEndAction) -> MoveTenantRequest {
    MoveTenantRequest { tenant_id, action: action.number(), ..MoveTenantRequest::default() }
}

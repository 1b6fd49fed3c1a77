//! Expiry, and the state of removals.

use bytes::Bytes;
use kimberlite_wire::{
    BackupState, CopyRemovalsRequest, DeleteStreamRequest, Error, ExpireRequest,
    GiveUpBlockRequest, GiveUpBlockResponse, ListStreamsRequest, MemberCompaction,
    MoveTenantRequest, MoveTenantResponse, OffsetRange, RemovalRecord, RemovalStatusRequest,
    ReportBackupRequest, ReportBackupResponse, Request, Response, SettleErasureRequest, Tagged,
    Tags, tag,
};

use super::generated_types::{
    DeleteStreamOptions, DeleteStreamResult, ErasureSettlement, EventRange, ExpireOptions,
    ExpireResult, ExpireWithReasonsOptions, ExpiryReport, GiveUpBlockOptions, GivenUpBlock,
    MemberRemoval, RemovalStatus, RemovalStatusOptions,
};
use crate::answer::Answer;
use crate::client::Client;
use crate::config::CallOptions;
use crate::subscription::history::remaining;
use crate::types::{StreamId, unexpected_response};
use crate::wait::background::{now_ms, random};

/// [`Client::move_tenant`] with tagged fields.
#[doc(hidden)]
pub async fn move_step(
    client: &Client,
    request: Tagged<MoveTenantRequest>,
    call: &CallOptions,
) -> Result<Tagged<MoveTenantResponse>, Error> {
    let Tagged { body: request, tags } = request;
    // The ledger keeps the addresses for good.
    for address in request.addresses.split_terminator(',') {
        let named = |e: Error| Error::invalid(format!("the new addresses: {}", e.detail));
        crate::address::parse_server(address).map_err(named)?;
    }
    let request = Tagged { body: Request::MoveTenant(request), tags };
    let answer = client.backend.call(request, Bytes::new(), call, None).await?;
    match answer.body {
        Response::MoveTenant(body) => Ok(Tagged { body, tags: answer.tags }),
        other => Err(unexpected_response(&other)),
    }
}

/// Asks what the database knows of the backup at a location, without changing anything.
pub async fn query_backup(
    client: &Client,
    location: &str,
    call: &CallOptions,
) -> Result<Tagged<ReportBackupResponse>, Error> {
    let backup = BackupState { location: location.into(), ..BackupState::default() };
    let request = Tagged::from(Request::ReportBackup(ReportBackupRequest { backup }));
    let request = request.with(tag::QUERIES_BACKUP, true);
    let answer = client.backend.call(request, Bytes::new(), call, None).await?;
    match answer.body {
        Response::ReportBackup(body) => Ok(Tagged { body, tags: answer.tags }),
        other => Err(unexpected_response(&other)),
    }
}

impl Client {
    /// Records a backup's generations or, without any, forgets the backup. Returns whether it was
    /// recorded before. Needs the admin role on all tenants.
    pub async fn report_backup(
        &self,
        backup: BackupState,
        call: &CallOptions,
    ) -> Result<bool, Error> {
        match self.request(Request::ReportBackup(ReportBackupRequest { backup }), call).await? {
            Response::ReportBackup(body) => Ok(body.was_known),
            other => Err(unexpected_response(&other)),
        }
    }

    /// The position in the latest report of the backup at a location, or 0. Needs the admin role on
    /// all tenants.
    pub async fn backup_position(&self, location: &str, call: &CallOptions) -> Result<u64, Error> {
        Ok(query_backup(self, location, call).await?.tags.or_default(tag::BACKUP_POSITION))
    }

    /// Takes one step of a tenant's move to another database. Needs the admin role on all tenants.
    pub async fn move_tenant(
        &self,
        request: MoveTenantRequest,
        call: &CallOptions,
    ) -> Result<MoveTenantResponse, Error> {
        Ok(move_step(self, Tagged { body: request, tags: Tags::default() }, call).await?.body)
    }

    /// The next removal records of all tenants after a position, for a backup; none at the end.
    /// Needs the admin role on all tenants.
    pub async fn copy_removals(
        &self,
        after_position: u64,
        call: &CallOptions,
    ) -> Result<Vec<RemovalRecord>, Error> {
        let request = Request::CopyRemovals(CopyRemovalsRequest { after_position });
        match self.request(request, call).await? {
            Response::CopyRemovals(body) => Ok(body.records),
            other => Err(unexpected_response(&other)),
        }
    }
}

/// Sends a removal with the current position and a random token, so that a resent one finishes and
/// reports all its attempts.
pub(super) async fn remove(
    client: &Client,
    mut request: Tagged<Request>,
    dry_run: bool,
    call: &CallOptions,
) -> Result<Answer, Error> {
    let started_ms = now_ms();
    if !dry_run {
        // Every role and grant may list streams, so a denial is audited as that of the removal.
        let listing = ListStreamsRequest { after_stream_id: 0, max_streams: 1 };
        match client.request(Request::ListStreams(listing), call).await? {
            Response::ListStreams(body) => request.tags.set(tag::START_POSITION, body.position),
            other => return Err(unexpected_response(&other)),
        }
        request.tags.set(tag::CALL_TOKEN, random() as u32);
    }
    let call = remaining(&client.backend, call, started_ms)?;
    client.backend.call(request, Bytes::new(), &call, None).await
}

pub(super) async fn settle_erasure(
    client: &Client,
    reference: &str,
    reason: &str,
    call: &CallOptions,
) -> Result<ErasureSettlement, Error> {
    let request = SettleErasureRequest { reference: reference.into(), reason: reason.into() };
    match client.request(Request::SettleErasure(request), call).await? {
        Response::SettleErasure(body) => {
            Ok(ErasureSettlement { calls: body.calls, kept: body.kept })
        }
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn expire(
    client: &Client,
    options: &ExpireOptions,
    call: &CallOptions,
) -> Result<ExpireResult, Error> {
    // In the request, 0 would select the client's own tenant.
    if options.deleted_tenant == Some(0) {
        return Err(Error::invalid("deleted_tenant is 0; tenants are numbered from 1"));
    }
    let request = ExpireRequest {
        deleted_tenant: options.deleted_tenant.unwrap_or(0),
        dry_run: options.dry_run,
    };
    Ok(report_expiry(client, request, call).await?.expiry)
}

pub(super) async fn expire_with_reasons(
    client: &Client,
    options: &ExpireWithReasonsOptions,
    call: &CallOptions,
) -> Result<ExpiryReport, Error> {
    report_expiry(client, ExpireRequest { deleted_tenant: 0, dry_run: options.dry_run }, call).await
}

async fn report_expiry(
    client: &Client,
    request: ExpireRequest,
    call: &CallOptions,
) -> Result<ExpiryReport, Error> {
    let dry_run = request.dry_run;
    let answer = remove(client, Request::Expire(request).into(), dry_run, call).await?;
    let body = match answer.body {
        Response::Expire(body) => body,
        other => return Err(unexpected_response(&other)),
    };
    let kept = answer.tags.or_default(tag::KEPT_EVENTS);
    Ok(ExpiryReport {
        expiry: ExpireResult {
            expired: body.expired,
            bytes: body.bytes,
            kept: body.kept,
            ranges: ranges(&body.ranges),
            truncated: body.truncated,
            readers: body.readers,
            position: body.position,
            deleted_streams: answer.tags.or_default(tag::DELETED_STREAMS),
        },
        kept_by_period: kept.period,
        kept_by_hold: kept.hold,
        kept_for_summary: kept.summary,
        kept_for_unique_value: kept.unique_value,
        kept_in_shared_blocks: kept.shared_block,
        kept_until_upgrade: kept.upgrade,
    })
}

pub(super) async fn delete_stream(
    client: &Client,
    stream: StreamId,
    options: &DeleteStreamOptions,
    call: &CallOptions,
) -> Result<DeleteStreamResult, Error> {
    let request = DeleteStreamRequest { stream_id: stream.0, dry_run: options.dry_run };
    match client.request(Request::DeleteStream(request), call).await? {
        Response::DeleteStream(body) => {
            Ok(DeleteStreamResult { deleted: body.deleted, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn give_up_block(
    client: &Client,
    stream: StreamId,
    offset: u64,
    options: &GiveUpBlockOptions,
    call: &CallOptions,
) -> Result<GivenUpBlock, Error> {
    let request = GiveUpBlockRequest { stream_id: stream.0, offset, dry_run: options.dry_run };
    match client.request(Request::GiveUpBlock(request), call).await? {
        Response::GiveUpBlock(GiveUpBlockResponse {
            first_offset,
            end_offset,
            events,
            position,
        }) => Ok(GivenUpBlock { first_offset, end_offset, events, position }),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn removal_status(
    client: &Client,
    options: &RemovalStatusOptions,
    call: &CallOptions,
) -> Result<RemovalStatus, Error> {
    let request = RemovalStatusRequest {
        reference: options.reference.clone().unwrap_or_default(),
        compact: options.compact,
    };
    let convert = |MemberCompaction { name, is_removed, obstacle, done_bytes, total_bytes }| {
        MemberRemoval { name, is_removed, obstacle, done_bytes, total_bytes }
    };
    match client.request(Request::RemovalStatus(request), call).await? {
        Response::RemovalStatus(body) => Ok(RemovalStatus {
            is_removed: !body.members.is_empty() && body.members.iter().all(|m| m.is_removed),
            members: body.members.into_iter().map(convert).collect(),
            is_backed_up: body.is_backed_up,
            is_expiry_suspended: body.is_expiry_suspended,
            erased: body.erased,
            kept: body.kept,
            position: body.position,
        }),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) fn ranges(ranges: &[OffsetRange]) -> Vec<EventRange> {
    let convert = |&OffsetRange { stream_id, first_offset, end_offset }| EventRange {
        stream_id: StreamId(stream_id),
        first_offset,
        end_offset,
    };
    ranges.iter().map(convert).collect()
}

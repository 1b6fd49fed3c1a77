//! Storage quotas.

use kimberlite_wire::{
    Error, Request, Response, SetQuotaRequest, SetQuotaResponse, TenantUsageRequest,
    TenantUsageResponse,
};

use super::generated_types::TenantUsage;
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

pub(super) async fn set_quota(
    client: &Client,
    tenant_id: u64,
    quota_bytes: u64,
    call: &CallOptions,
) -> Result<TenantUsage, Error> {
    let request = Request::SetQuota(SetQuotaRequest { tenant_id, quota_bytes });
    match client.request(request, call).await? {
        Response::SetQuota(SetQuotaResponse { used_bytes, position }) => {
            Ok(TenantUsage { used_bytes, quota_bytes, position })
        }
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn tenant_usage(
    client: &Client,
    tenant_id: u64,
    call: &CallOptions,
) -> Result<TenantUsage, Error> {
    match client.request(Request::TenantUsage(TenantUsageRequest { tenant_id }), call).await? {
        Response::TenantUsage(TenantUsageResponse { used_bytes, quota_bytes, position }) => {
            Ok(TenantUsage { used_bytes, quota_bytes, position })
        }
        other => Err(unexpected_response(&other)),
    }
}

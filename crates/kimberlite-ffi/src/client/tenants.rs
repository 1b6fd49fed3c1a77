//! Tenants: creating, deleting and listing them.

use kimberlite_wire::{CompletionKind, Error};

use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbTenantList, OwnedTenantList};

fn create_tenant(call: Call<bool>, client: *mut KmbClient, tenant_id: u64) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        client.create_tenant(tenant_id, &options).await
    })
}

fn delete_tenant(call: Call<()>, client: *mut KmbClient, tenant_id: u64) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        client.delete_tenant(tenant_id, &options).await
    })
}

fn list_tenants(
    call: Call<ResultPointer<KmbTenantList>>,
    client: *mut KmbClient,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        let ids = client.list_tenants(&options).await?;
        let public = KmbTenantList { tenant_ids: ids.as_ptr(), count: ids.len() };
        Ok(OwnedTenantList::new(public, ids).into_pointer())
    })
}

/// Creates a tenant. The token must have the role admin on it or on every tenant.
///
/// created_out: receives whether this call created it; may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_create_tenant(
    client: *mut KmbClient,
    tenant_id: u64,
    call: *const KmbCallOptions,
    created_out: *mut bool,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::optional(created_out)).with_options(call)?;
        create_tenant(call, client, tenant_id)
    })
}

/// Submits kmb_create_tenant. The completion's values: 1 if this call created it, else 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_create_tenant(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    tenant_id: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::CreateTenant;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        create_tenant(call, client, tenant_id)
    })
}

/// Deletes a tenant. Its streams become inaccessible, and its id is never reused.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_delete_tenant(
    client: *mut KmbClient,
    tenant_id: u64,
    call: *const KmbCallOptions,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::none()).with_options(call)?;
        delete_tenant(call, client, tenant_id)
    })
}

/// Submits kmb_delete_tenant.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_delete_tenant(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    tenant_id: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::DeleteTenant;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        delete_tenant(call, client, tenant_id)
    })
}

/// Lists the tenants on which the caller is admin, by id.
///
/// list_out: receives the list; the caller frees it with kmb_tenant_list_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_list_tenants(
    client: *mut KmbClient,
    call: *const KmbCallOptions,
    list_out: *mut *mut KmbTenantList,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let list_out = OutParam::new("list_out", list_out)?;
        list_tenants(Call::blocking(list_out).with_options(call)?, client)
    })
}

/// Submits kmb_list_tenants. The completion's result: the KmbTenantList.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_list_tenants(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ListTenants;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        list_tenants(call, client)
    })
}

//! Clients: their options, connecting, closing, and managing tenants. Besides the exports, only
//! what `shutdown` calls is used from outside. Closing a client completes every operation that was
//! submitted to it.

mod client_options;
mod tenants;

use std::ffi::c_char;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_client::{Client, Config, ConnectOptions};
use kimberlite_wire::{CompletionKind, Error, limit};

pub use client_options::*;
pub use tenants::*;

use crate::boundary::arguments::{OutParam, bounded, c_text, null, slice, text};
use crate::boundary::{boundary, quietly};
use crate::calls::{Call, wait};
use crate::detail::KmbDetail;
use crate::generated::{KMB_CLOSE_TIMEOUT_MS, KMB_MAX_TIMEOUT_MS};
use crate::library;
use crate::numbers::KmbError;
use crate::objects::client::{CLIENTS, ClientState, KmbClient, close_in_background};
use crate::owned::ResultPointer;
use crate::queue::{KmbQueue, in_callback};

fn connect(call: Call<ResultPointer<KmbClient>>, (config, options): Settings) -> Result<(), Error> {
    library::start();
    call.run(config, async move |config, _| {
        let state = ClientState::new(Client::connect_with(config, options).await?);
        Ok(ResultPointer(CLIENTS.insert(Arc::new(state))?))
    })
}

/// Closes a client and waits for that, except within a queue's callback: then it closes in the
/// background.
fn close(client: &Arc<ClientState>, timeout_ms: u64) -> Result<(), Error> {
    if client.is_acting() {
        return Ok(());
    }
    client.refuse();
    if in_callback() {
        close_in_background(client, timeout_ms);
        return Ok(());
    }
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.min(KMB_MAX_TIMEOUT_MS));
    let closed = wait(client.close(timeout_ms));
    closed.and(client.await_idle(deadline))
}

/// Closes the client of a handle; a stale one is harmless.
fn close_handle(client: *mut KmbClient, timeout_ms: u64) -> Result<(), Error> {
    match CLIENTS.remove("client", client)? {
        Some(client) => close(&client, timeout_ms),
        None => Ok(()),
    }
}

/// Closes every client within one timeout, and returns the first failure.
pub(crate) fn close_all(timeout_ms: u64) -> Result<(), Error> {
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.min(KMB_MAX_TIMEOUT_MS));
    let mut result = Ok(());
    for client in CLIENTS.drain() {
        let left = deadline.saturating_duration_since(Instant::now());
        result = result.and(close(&client, left.as_millis() as u64));
    }
    result
}

/// Connects with default options. NULL on failure; kmb_last_error_detail says why.
///
/// addresses: address_count NUL-terminated addresses as for kmb_options_add_address, copied.
/// auth_token: the NUL-terminated token, copied; NULL for none. error_out: receives KMB_OK or the
/// error's number; may be NULL. The caller closes the client with kmb_client_disconnect or
/// kmb_client_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_connect(
    addresses: *const *const c_char,
    address_count: usize,
    tenant_id: u64,
    auth_token: *const c_char,
    error_out: *mut KmbError,
) -> *mut KmbClient {
    let mut client = std::ptr::null_mut();
    let client_out = &raw mut client;
    let error = boundary!({
        let config = config(addresses, address_count, tenant_id, auth_token)?;
        let settings = (config, ConnectOptions::default());
        connect(Call::blocking(OutParam::optional(client_out)), settings)
    });
    // SAFETY: the caller passes NULL or a pointer to a number.
    unsafe { OutParam::optional(error_out) }.write(error);
    client
}

/// The configuration of kmb_client_connect.
///
/// # Safety
/// As kmb_client_connect says.
unsafe fn config(
    addresses: *const *const c_char,
    address_count: usize,
    tenant_id: u64,
    auth_token: *const c_char,
) -> Result<Config, Error> {
    if addresses.is_null() {
        return Err(null("addresses"));
    }
    bounded("the number of addresses", address_count, limit::ADDRESSES)?;
    let mut config = Config::new(None::<String>).tenant(tenant_id);
    // SAFETY: the caller's promise.
    let addresses = unsafe { slice("addresses", addresses, address_count)? };
    for (index, &address) in addresses.iter().enumerate() {
        // SAFETY: the caller's promise.
        let address = unsafe { c_text(&format!("addresses[{index}]"), address)? };
        config.addresses.push(address.to_string());
    }
    if !auth_token.is_null() {
        // SAFETY: the caller's promise.
        let token = unsafe { c_text("auth_token", auth_token)? };
        config.auth_token = (!token.is_empty()).then(|| token.to_string());
    }
    Ok(config)
}

/// Calls kmb_client_close with KMB_CLOSE_TIMEOUT_MS and logs the result. Waits for running
/// callbacks, unless called from one. NULL and repeated calls are ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_disconnect(client: *mut KmbClient) {
    quietly(|| {
        if client.is_null() {
            return;
        }
        match close_handle(client, KMB_CLOSE_TIMEOUT_MS) {
            Ok(()) => tracing::debug!("disconnected a client"),
            Err(e) => tracing::warn!("disconnecting a client: {e}"),
        }
    });
}

/// Connects with options, within their `connect_timeout_ms`.
///
/// client_out: receives the client; the caller closes it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_connect(
    options: *const KmbOptions,
    client_out: *mut *mut KmbClient,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("client_out", client_out)?);
        connect(call, config_of(options)?)
    })
}

/// Returns a handle that acts on behalf of a person. The name and purpose are stored with its
/// writes, and in `_audit` for its reads. It shares the client's connections and performs no I/O,
/// so a service can create one per request.
///
/// user, purpose: UTF-8 by pointer and length, copied; purpose may be empty. client_out: receives a
/// new handle, which the caller closes like any client. Closing it does not block; its calls,
/// readers and subscriptions continue until the original client is closed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_acting_for(
    client: *mut KmbClient,
    user: *const c_char,
    user_len: usize,
    purpose: *const c_char,
    purpose_len: usize,
    client_out: *mut *mut KmbClient,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let client_out = OutParam::new("client_out", client_out)?;
        let (user, purpose) =
            (text("user", user, user_len)?, text("purpose", purpose, purpose_len)?);
        let acting = CLIENTS.get("client", client)?.acting_for(user, purpose)?;
        client_out.write(CLIENTS.insert(Arc::new(acting))?);
        Ok(())
    })
}

/// Closes a client. Pending calls, readers, cursors and subscriptions end with CLOSED. Waits at
/// most timeout_ms until the connections are closed and every completion is posted and, for the
/// last client of an embedded database, until the database is closed. TIMEOUT if that takes longer;
/// closing then continues in the background. Waits for running callbacks, unless called from one.
/// Closing it again returns OK.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_close(
    client: *mut KmbClient,
    timeout_ms: u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, { close_handle(client, timeout_ms) })
}

/// Submits kmb_connect. The completion's result: the KmbClient.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_connect(
    options: *const KmbOptions,
    queue: *mut KmbQueue,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::submitted(queue, CompletionKind::Connect, tag, operation_out)?;
        connect(call, config_of(options)?)
    })
}

/// Submits kmb_client_close. The handle becomes invalid immediately. Pending operations complete
/// with their result or CLOSED, possibly after this one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_close(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    timeout_ms: u64,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::submitted(queue, CompletionKind::Close, tag, operation_out)?;
        let client = CLIENTS.remove("client", client)?;
        if let Some(client) = &client {
            client.refuse();
        }
        call.run(client, async move |client, _| match client {
            Some(client) => client.close(timeout_ms).await,
            None => Ok(()),
        })
    })
}

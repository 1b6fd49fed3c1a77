//! The builder of a client's options.

use std::ffi::c_char;
use std::sync::{Arc, Mutex, PoisonError};

use kimberlite_client::{Config, ConnectOptions};
use kimberlite_wire::Error;

use crate::boundary::arguments::{OutParam, text};
use crate::boundary::handles::HandleTable;
use crate::boundary::{boundary, quietly};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;

/// Connection settings: addresses, tenant, token and options.
///
/// Ownership: created by kmb_options_new, freed by kmb_options_free. Threads: safe from every
/// thread.
pub struct KmbOptions {
    _private: [u8; 0],
}

/// Everything that a builder holds.
pub(crate) type Settings = (Config, ConnectOptions);

static OPTIONS: HandleTable<Mutex<Settings>> = HandleTable::new(2, "KmbOptions");

/// The configuration that a builder holds.
pub(crate) fn config_of(options: *const KmbOptions) -> Result<Settings, Error> {
    let config = OPTIONS.get("options", options)?;
    let config = config.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(config.clone())
}

fn change<R>(
    options: *mut KmbOptions,
    change: impl FnOnce(&mut Settings) -> Result<R, Error>,
) -> Result<R, Error> {
    let config = OPTIONS.get("options", options)?;
    let mut config = config.lock().unwrap_or_else(PoisonError::into_inner);
    change(&mut config)
}

/// Frees every builder.
pub(crate) fn free_all_options() {
    drop(OPTIONS.drain());
}

/// Creates an options builder with default options, no address, tenant 1 and no token.
///
/// options_out: receives the builder; the caller frees it with kmb_options_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_new(
    options_out: *mut *mut KmbOptions,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let out = OutParam::new("options_out", options_out)?;
        let settings = (Config::new(None::<String>), ConnectOptions::default());
        out.write(OPTIONS.insert(Arc::new(Mutex::new(settings)))?);
        Ok(())
    })
}

/// Adds an address: `host:port`, `tls://host:port`, `embedded:<directory>`, `memory:` (private to
/// the client) or `memory:<name>` (shared within the process). All addresses must belong to the
/// same database; an embedded one must be the only address.
/// A bare host uses TLS except on loopback; `tcp://` opts out.
///
/// address: UTF-8 of address_len bytes, copied.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_add_address(
    options: *mut KmbOptions,
    address: *const c_char,
    address_len: usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let address = text("address", address, address_len)?;
        change(options, |(config, _)| {
            config.addresses.push(address.to_string());
            Ok(())
        })
    })
}

/// Sets the tenant. The default is 1.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_set_tenant(
    options: *mut KmbOptions,
    tenant_id: u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        change(options, |(config, _)| {
            config.tenant_id = tenant_id;
            Ok(())
        })
    })
}

/// Sets the token.
///
/// token: UTF-8 of token_len bytes, copied; a length of 0 means none.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_set_auth_token(
    options: *mut KmbOptions,
    token: *const c_char,
    token_len: usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let token = text("token", token, token_len)?;
        change(options, |(config, _)| {
            config.auth_token = (!token.is_empty()).then(|| token.to_string());
            Ok(())
        })
    })
}

/// Sets a numeric option by name, such as `timeout_ms`. INVALID_ARGUMENT names an unknown option or
/// the bounds.
///
/// name: UTF-8 of name_len bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_set_u64(
    options: *mut KmbOptions,
    name: *const c_char,
    name_len: usize,
    value: u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let name = text("name", name, name_len)?;
        change(options, |(config, _)| config.options.set_u64(name, value))
    })
}

/// Sets a string option by name, such as `tls_ca_file`, or a boolean option to `true` or `false`.
/// INVALID_ARGUMENT names an unknown option.
///
/// name, value: UTF-8 of name_len and value_len bytes, copied.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_set_string(
    options: *mut KmbOptions,
    name: *const c_char,
    name_len: usize,
    value: *const c_char,
    value_len: usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let name = text("name", name, name_len)?;
        let value = text("value", value, value_len)?;
        change(options, |(config, extra)| extra.set_string(&mut config.options, name, value))
    })
}

/// Frees a builder; clients made from it stay open. NULL and repeated calls are ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_options_free(options: *mut KmbOptions) {
    quietly(|| {
        if !options.is_null() {
            drop(OPTIONS.remove("options", options));
        }
    });
}

//! Completions as JavaScript gets them: numbers in a record of eight words, which needs no object,
//! and a payload if there is more.

use std::ptr::null_mut;

use kimberlite_ffi::{
    KMB_COMPLETION_APPEND, KMB_COMPLETION_CONNECT, KMB_COMPLETION_CREATE_STREAM,
    KMB_COMPLETION_CREATE_TENANT, KMB_COMPLETION_CURSOR_NEXT, KMB_COMPLETION_LIST_STREAMS,
    KMB_COMPLETION_LIST_TENANTS, KMB_COMPLETION_OPEN_PRODUCER, KMB_COMPLETION_QUERY,
    KMB_COMPLETION_QUERY_CURSOR, KMB_COMPLETION_READ_PAGE, KMB_COMPLETION_READER_NEXT,
    KMB_COMPLETION_STREAM_INFO, KMB_COMPLETION_SUBSCRIBE, KMB_COMPLETION_SUBSCRIPTION_NEXT,
    KMB_COMPLETION_VERIFY, KMB_ERR_LIMIT_EXCEEDED, KmbCompletion, KmbStreamInfo, KmbStreamList,
    KmbTenantList, KmbVerification,
};
use napi::bindgen_prelude::ToNapiValue;
use napi::{Result, check_status, sys};
use napi_derive::napi;

use crate::buffers::Bytes;
use crate::failure::Failure;
use crate::numbers::U64;
use crate::pages::page;
use crate::query_rows;

/// The words of a record: the tag, the error's number, and six numbers by kind.
#[napi]
pub const RECORD_WORDS: u32 = 8;

/// A stream's description.
#[napi(object, object_from_js = false)]
pub struct StreamRecord {
    /// Its id.
    pub stream_id: U64,
    /// Its name.
    pub name: String,
    /// The number of its data class.
    pub data_class: u32,
    /// The offset that the next event gets.
    pub next_offset: U64,
    /// When it was created.
    pub created_ns: U64,
    /// When its newest event was committed.
    pub last_timestamp_ns: U64,
    /// Bytes of event data that it holds.
    pub data_bytes: U64,
    /// The last hash of its chain, in a Buffer.
    pub head: Bytes,
}

/// Reports a failure when JavaScript has no memory for a result, so that the caller does not wait
/// forever.
pub fn undeliverable(
    env: sys::napi_env,
    error: &napi::Error,
    record: &mut [u64],
) -> Result<Option<sys::napi_value>> {
    let mut thrown = null_mut();
    // SAFETY: the environment is live; where nothing was thrown, that is harmless.
    check_status!(unsafe { sys::napi_get_and_clear_last_exception(env, &mut thrown) })?;
    record[1] = u64::from(KMB_ERR_LIMIT_EXCEEDED);
    let detail = format!("JavaScript could not take the result: {}", error.reason);
    let failure = Failure::new(KMB_ERR_LIMIT_EXCEEDED, detail);
    // SAFETY: the environment is live.
    unsafe { Failure::to_napi_value(env, failure) }.map(Some)
}

/// The numbers and the payload of a success.
///
/// # Safety
/// The completion's result must not be freed yet.
pub unsafe fn success(
    env: sys::napi_env,
    completion: &mut KmbCompletion,
    numbers: &mut [u64],
    lent: Option<sys::napi_value>,
) -> Result<Option<sys::napi_value>> {
    let given = completion.result;
    match completion.kind {
        KMB_COMPLETION_CONNECT | KMB_COMPLETION_SUBSCRIBE | KMB_COMPLETION_QUERY_CURSOR => {
            numbers[0] = given as u64;
            // From here on the handle belongs to JavaScript.
            completion.result = null_mut();
            Ok(None)
        }
        KMB_COMPLETION_CREATE_STREAM
        | KMB_COMPLETION_APPEND
        | KMB_COMPLETION_OPEN_PRODUCER
        | KMB_COMPLETION_CREATE_TENANT => {
            numbers[..3].copy_from_slice(&completion.values);
            Ok(None)
        }
        _ if given.is_null() => Ok(None),
        // SAFETY: for all of these the kind gives the result's type, and the caller that it is
        // there.
        kind => unsafe {
            match kind {
                KMB_COMPLETION_READ_PAGE
                | KMB_COMPLETION_READER_NEXT
                | KMB_COMPLETION_SUBSCRIPTION_NEXT => page(env, given.cast(), numbers, lent),
                KMB_COMPLETION_QUERY => query_rows::rows(env, given.cast(), numbers, true),
                KMB_COMPLETION_CURSOR_NEXT => query_rows::rows(env, given.cast(), numbers, false),
                KMB_COMPLETION_VERIFY => verification(env, &*given.cast(), numbers),
                KMB_COMPLETION_LIST_STREAMS | KMB_COMPLETION_STREAM_INFO => {
                    streams(env, &*given.cast())
                }
                KMB_COMPLETION_LIST_TENANTS => tenants(env, &*given.cast()),
                _ => Ok(None),
            }
        },
    }
    .map(|payload| payload.filter(|value| !value.is_null()))
}

/// # Safety
/// The environment must be live.
unsafe fn verification(
    env: sys::napi_env,
    found: &KmbVerification,
    numbers: &mut [u64],
) -> Result<Option<sys::napi_value>> {
    let header = [found.count, found.first_bad_offset, found.position, u64::from(found.valid)];
    numbers[..4].copy_from_slice(&header);
    // SAFETY: the caller's promise.
    unsafe { Bytes::to_napi_value(env, Bytes(found.head.to_vec())) }.map(Some)
}

/// # Safety
/// The environment must be live, and the list not freed yet.
unsafe fn streams(env: sys::napi_env, list: &KmbStreamList) -> Result<Option<sys::napi_value>> {
    let records: Vec<StreamRecord> = if list.count == 0 {
        Vec::new()
    } else {
        // SAFETY: the list has that many streams, each with its name.
        unsafe { std::slice::from_raw_parts(list.streams, list.count).iter().map(stream).collect() }
    };
    // SAFETY: the caller's promise.
    unsafe { Vec::to_napi_value(env, records) }.map(Some)
}

fn stream(info: &KmbStreamInfo) -> StreamRecord {
    // SAFETY: the name has that many bytes and lives as long as the list.
    let name = unsafe { std::slice::from_raw_parts(info.name.cast::<u8>(), info.name_len) };
    StreamRecord {
        stream_id: U64(info.stream_id),
        name: String::from_utf8_lossy(name).into_owned(),
        data_class: u32::from(info.data_class),
        next_offset: U64(info.next_offset),
        created_ns: U64(info.created_ns),
        last_timestamp_ns: U64(info.last_timestamp_ns),
        data_bytes: U64(info.data_bytes),
        head: Bytes(info.head.to_vec()),
    }
}

/// # Safety
/// The environment must be live, and the list not freed yet.
unsafe fn tenants(env: sys::napi_env, list: &KmbTenantList) -> Result<Option<sys::napi_value>> {
    let ids: Vec<U64> = if list.count == 0 {
        Vec::new()
    } else {
        // SAFETY: the list has that many ids.
        unsafe { std::slice::from_raw_parts(list.tenant_ids, list.count) }
            .iter()
            .map(|&id| U64(id))
            .collect()
    };
    // SAFETY: the caller's promise.
    unsafe { Vec::to_napi_value(env, ids) }.map(Some)
}

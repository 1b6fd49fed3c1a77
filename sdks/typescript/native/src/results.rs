//! Completions as JavaScript gets them: numbers in a record of ten words, which needs no object,
//! and a payload if there is more.

use std::ffi::c_char;
use std::ptr::null_mut;

use kimberlite_ffi::{
    KMB_COMPLETION_APPEND, KMB_COMPLETION_CONNECT, KMB_COMPLETION_CREATE_STREAM,
    KMB_COMPLETION_CURSOR_NEXT, KMB_COMPLETION_INVOKE, KMB_COMPLETION_QUERY,
    KMB_COMPLETION_QUERY_CURSOR, KMB_COMPLETION_READ_PAGE, KMB_COMPLETION_READER_NEXT,
    KMB_COMPLETION_STREAM_INFO, KMB_COMPLETION_SUBSCRIBE, KMB_COMPLETION_TRANSACT,
    KMB_ERR_LIMIT_EXCEEDED, KmbCompletion, KmbRecord, KmbStreamInfo, KmbStreamList, KmbTransacted,
    kmb_transacted_repeat, stepped_numbers,
};
use napi::bindgen_prelude::ToNapiValue;
use napi::{Result, check_status, sys};
use napi_derive::napi;

use crate::buffers::Bytes;
use crate::failure::Failure;
use crate::numbers::U64;
use crate::pages::OwnedPage;
use crate::query_rows;

/// The words of a record: the tag, the error's number, and eight numbers by kind.
#[napi]
pub const RECORD_WORDS: u32 = 10;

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
    let detail = format!("JavaScript could not read the result: {}", error.reason);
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
) -> Result<Option<sys::napi_value>> {
    let given = completion.result;
    match completion.kind {
        KMB_COMPLETION_CONNECT | KMB_COMPLETION_SUBSCRIBE | KMB_COMPLETION_QUERY_CURSOR => {
            numbers[0] = given as u64;
            // From here on the handle belongs to JavaScript.
            completion.result = null_mut();
            Ok(None)
        }
        KMB_COMPLETION_CREATE_STREAM | KMB_COMPLETION_APPEND => {
            numbers[..3].copy_from_slice(&completion.values);
            // For an append, this is KMB_REPEAT_*.
            numbers[3] = given as u64;
            Ok(None)
        }
        _ if given.is_null() => Ok(None),
        // SAFETY: for all of these the kind gives the result's type, and the caller that it is
        // there.
        kind => unsafe {
            match kind {
                KMB_COMPLETION_READ_PAGE | KMB_COMPLETION_READER_NEXT => {
                    completion.result = null_mut();
                    // Only a command's step has parts, which are freed with its page.
                    let [address, part_count, _] = completion.values;
                    let stepped =
                        (part_count > 0).then(|| stepped_numbers(address, part_count as usize));
                    let page =
                        OwnedPage::new(given.cast()).into_js(env, completion.tag, numbers)?;
                    let Some(stepped) = stepped else { return Ok(Some(page)) };
                    let stepped = Vec::from_iter(stepped.into_iter().map(U64));
                    Vec::to_napi_value(env, vec![page, Vec::to_napi_value(env, stepped)?]).map(Some)
                }
                KMB_COMPLETION_QUERY => query_rows::rows(env, given.cast(), numbers, true),
                KMB_COMPLETION_CURSOR_NEXT => query_rows::rows(env, given.cast(), numbers, false),
                KMB_COMPLETION_STREAM_INFO => {
                    let list: &KmbStreamList = &*given.cast();
                    StreamRecord::to_napi_value(env, stream(&*list.streams)).map(Some)
                }
                KMB_COMPLETION_INVOKE => {
                    Bytes::to_napi_value(env, record_bytes(&*given.cast())).map(Some)
                }
                KMB_COMPLETION_TRANSACT => {
                    let done: &KmbTransacted = &*given.cast();
                    numbers[..2].copy_from_slice(&[done.position, done.timestamp_ns]);
                    numbers[3] = kmb_transacted_repeat(given.cast()).into();
                    array(env, done.first_offsets, done.count, |&offset| U64(offset))
                }
                _ => Ok(None),
            }
        },
    }
    .map(|payload| payload.filter(|value| !value.is_null()))
}

/// Copies the result of an administrative call.
///
/// # Safety
/// The record must be from the library.
pub unsafe fn record_bytes(record: &KmbRecord) -> Bytes {
    // SAFETY: the caller's promise.
    Bytes(unsafe { std::slice::from_raw_parts(record.data, record.data_len) }.to_vec())
}

/// Converts the items of a list to an array.
///
/// # Safety
/// The environment must be live, and the list must have that many items.
unsafe fn array<T, V: ToNapiValue>(
    env: sys::napi_env,
    items: *const T,
    count: usize,
    convert: impl FnMut(&T) -> V,
) -> Result<Option<sys::napi_value>> {
    // SAFETY: the caller's promise; only an empty list may be NULL.
    unsafe {
        let items = if count == 0 { &[] } else { std::slice::from_raw_parts(items, count) };
        Vec::to_napi_value(env, items.iter().map(convert).collect()).map(Some)
    }
}

/// # Safety
/// The text must have that many bytes.
unsafe fn text(text: *const c_char, length: usize) -> String {
    // SAFETY: the caller's promise.
    String::from_utf8_lossy(unsafe { std::slice::from_raw_parts(text.cast(), length) }).into_owned()
}

fn stream(info: &KmbStreamInfo) -> StreamRecord {
    StreamRecord {
        stream_id: U64(info.stream_id),
        // SAFETY: the name has that many bytes and lives as long as the list.
        name: unsafe { text(info.name, info.name_len) },
        data_class: u32::from(info.data_class),
        next_offset: U64(info.next_offset),
        created_ns: U64(info.created_ns),
        last_timestamp_ns: U64(info.last_timestamp_ns),
        data_bytes: U64(info.data_bytes),
        head: Bytes(info.head.to_vec()),
    }
}

//! The detail of one failure, as C gets it, and the last one of each thread.

use std::cell::RefCell;
use std::ffi::{CString, c_char};

use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use crate::generated::{KMB_DETAIL_OUTCOME_UNKNOWN, KMB_DETAIL_RETRYABLE, KMB_OK};
use crate::numbers::KmbError;
use crate::owned::OwnedResult;

/// The details of an error.
///
/// Ownership: the caller frees a detail from a `detail_out` or a completion with kmb_detail_free.
/// The result of kmb_last_error_detail belongs to its thread. Threads: it never changes, so any
/// thread may read it.
#[repr(C)]
pub struct KmbDetail {
    /// The error's number.
    pub code: KmbError,
    /// `KMB_DETAIL_*`, or-ed together.
    pub flags: u32,
    /// If retryable: how long to wait first, in milliseconds; 0 for no advice.
    pub retry_after_ms: u32,
    /// 0.
    pub reserved: u32,
    /// By error: the actual next offset (OFFSET_MISMATCH, OFFSET_OUT_OF_RANGE), the byte in the
    /// statement (QUERY_SYNTAX), the limit (LIMIT_EXCEEDED), the first retained or erased offset
    /// (REMOVED), the offset (CORRUPTION, EVENT_ID_CONFLICT); else 0.
    pub value: u64,
    /// If the outcome is unknown: the key's producer; else 0.
    pub key_producer_id: u64,
    /// If the outcome is unknown: the key's sequence number; else 0.
    pub key_sequence: u64,
    /// The error message: NUL-terminated UTF-8, valid until the detail is freed. It never holds a
    /// token, event data or a parameter's value.
    pub message: *const c_char,
    /// Bytes of the message, without the NUL.
    pub message_len: usize,
}

/// Owns the message, and the stream id and reason, for which KmbDetail has no fields.
pub(crate) type OwnedDetail = OwnedResult<KmbDetail, (CString, u64, ErrorReason)>;

/// The number that C gets for an error. An error's fields are public, so its number can be 0; a
/// failure must not look like a success, whose outputs the caller would read.
pub(crate) fn number(e: &Error) -> KmbError {
    if e.number == KMB_OK { ErrorCode::Internal.number() } else { e.number }
}

fn owned(e: Error) -> Box<OwnedDetail> {
    let (code, stream_id) = (number(&e), e.stream_id().unwrap_or(0));
    let (reason, retry_after_ms) = (e.reason(), e.retry_after_ms);
    let message = c_string(e.detail);
    let mut flags = 0;
    if e.code.is_retryable() {
        flags |= KMB_DETAIL_RETRYABLE;
    }
    if e.outcome_unknown.is_some() {
        flags |= KMB_DETAIL_OUTCOME_UNKNOWN;
    }
    let public = KmbDetail {
        code,
        flags,
        retry_after_ms,
        reserved: 0,
        value: e.value,
        key_producer_id: e.outcome_unknown.map_or(0, |key| key.producer_id),
        key_sequence: e.outcome_unknown.map_or(0, |key| key.sequence),
        message: message.as_ptr(),
        message_len: message.as_bytes().len(),
    };
    OwnedResult::new(public, (message, stream_id, reason))
}

/// A text for C; a NUL inside it, which only a faulty server sends, becomes a space.
fn c_string(text: String) -> CString {
    CString::new(text).unwrap_or_else(|e| {
        let bytes = e.into_vec().iter().map(|&b| if b == 0 { b' ' } else { b }).collect::<Vec<_>>();
        CString::new(bytes).unwrap_or_default()
    })
}

/// The detail of an error, for the caller, who frees it.
pub(crate) fn into_raw(e: Error) -> *mut KmbDetail {
    owned(e).into_pointer().0
}

thread_local! {
    pub(crate) static LAST: RefCell<Option<Box<OwnedDetail>>> = const { RefCell::new(None) };
}

/// Keeps an error as this thread's last one. A thread that is ending cannot keep any.
pub(crate) fn keep_last(e: Error) {
    let _ = LAST.try_with(|last| last.replace(Some(owned(e))));
}

/// Notes that this thread's last call succeeded.
pub(crate) fn clear_last() {
    let _ = LAST.try_with(|last| last.take());
}

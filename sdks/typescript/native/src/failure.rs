//! Why a call failed, in the form from which TypeScript makes an error.

use kimberlite_ffi::{
    KMB_DETAIL_OUTCOME_UNKNOWN, KMB_DETAIL_RETRYABLE, KMB_OK, KmbDetail, KmbError, kmb_detail_free,
    kmb_detail_reason, kmb_detail_stream_id,
};
use napi_derive::napi;

use crate::numbers::U64;

/// The fields of a KmbDetail.
#[napi(object, object_from_js = false)]
pub struct Failure {
    /// The error's number.
    pub number: u32,
    /// What was wrong with which field or bound.
    pub detail: String,
    /// Whether a fresh call may succeed later.
    pub retryable: bool,
    /// How long to wait first.
    pub retry_after_ms: u32,
    /// A number by error.
    pub value: U64,
    /// Of an append whose outcome is unknown: the key's producer.
    pub producer_id: Option<U64>,
    /// Of an append whose outcome is unknown: the key's sequence number.
    pub sequence: Option<U64>,
    /// The stream of a conflict, otherwise 0.
    pub stream_id: U64,
    /// The reason's number.
    pub reason: u32,
}

impl Failure {
    /// Reads a detail.
    ///
    /// # Safety
    /// It must be NULL or a detail that was not freed yet.
    pub unsafe fn read(number: KmbError, detail: *const KmbDetail) -> Failure {
        // SAFETY: the caller's promise.
        let (stream_id, reason) =
            unsafe { (U64(kmb_detail_stream_id(detail)), kmb_detail_reason(detail)) };
        // SAFETY: as above.
        let Some(detail) = (unsafe { detail.as_ref() }) else {
            return Failure::new(number, String::new());
        };
        // SAFETY: a detail's message has that many bytes and lives as long as the detail.
        let message =
            unsafe { std::slice::from_raw_parts(detail.message.cast::<u8>(), detail.message_len) };
        let unknown = detail.flags & KMB_DETAIL_OUTCOME_UNKNOWN != 0;
        Failure {
            number,
            detail: String::from_utf8_lossy(message).into_owned(),
            retryable: detail.flags & KMB_DETAIL_RETRYABLE != 0,
            retry_after_ms: detail.retry_after_ms,
            value: U64(detail.value),
            producer_id: unknown.then_some(U64(detail.key_producer_id)),
            sequence: unknown.then_some(U64(detail.key_sequence)),
            stream_id,
            reason,
        }
    }

    /// A failure with nothing but a number and a text.
    pub fn new(number: KmbError, detail: String) -> Failure {
        Failure {
            number,
            detail,
            retryable: false,
            retry_after_ms: 0,
            value: U64(0),
            producer_id: None,
            sequence: None,
            stream_id: U64(0),
            reason: 0,
        }
    }
}

impl From<Failure> for napi::Error {
    fn from(failure: Failure) -> napi::Error {
        napi::Error::from_reason(failure.detail)
    }
}

/// Calls a function of the library and reads its detail if it fails.
pub fn call(function: impl FnOnce(*mut *mut KmbDetail) -> KmbError) -> Result<(), Failure> {
    let mut detail = std::ptr::null_mut();
    let number = function(&mut detail);
    if number == KMB_OK {
        return Ok(());
    }
    // SAFETY: the function gave it just now, and it is freed once.
    unsafe {
        let failure = Failure::read(number, detail);
        kmb_detail_free(detail);
        Err(failure)
    }
}

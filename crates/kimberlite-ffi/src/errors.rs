//! What callers ask about errors: their static texts and a thread's last detail. They free details
//! here too.

use std::collections::HashMap;
use std::ffi::{CString, c_char};

use kimberlite_client::process::PerProcess;
use kimberlite_wire::ErrorCode;

use crate::boundary::quietly;
use crate::detail::{KmbDetail, LAST, OwnedDetail};
use crate::numbers::KmbError;

/// The detail of the last call on this thread to a function without a `detail_out`; NULL if it
/// succeeded. These functions are kmb_client_connect, kmb_client_create_stream, kmb_client_append,
/// kmb_client_read, kmb_client_query, kmb_client_query_at, kmb_client_query_at_timestamp,
/// kmb_query_result_get_i64 and kmb_query_result_get_string.
///
/// Ownership: belongs to the thread; valid until the thread's next call to one of these functions.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_last_error_detail() -> *const KmbDetail {
    let last = LAST.try_with(|last| match last.borrow().as_deref() {
        Some(detail) => std::ptr::from_ref(detail).cast::<KmbDetail>(),
        None => std::ptr::null(),
    });
    last.unwrap_or(std::ptr::null())
}

/// The stream of an OFFSET_MISMATCH or EVENT_ID_CONFLICT; 0 for other errors and for NULL.
///
/// detail: a pointer that the library returned, not a pointer to a copy of the struct.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_detail_stream_id(detail: *const KmbDetail) -> u64 {
    // SAFETY: every detail from the library is the first field of an `OwnedDetail`.
    unsafe { detail.cast::<OwnedDetail>().as_ref() }.map_or(0, |detail| detail.memory.1)
}

/// The error's cause, as a `KMB_REASON_*` constant; 0 if it is unspecified, and for NULL.
///
/// detail: a pointer that the library returned, not a pointer to a copy of the struct.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_detail_reason(detail: *const KmbDetail) -> u32 {
    // SAFETY: every detail from the library is the first field of an `OwnedDetail`.
    let detail = unsafe { detail.cast::<OwnedDetail>().as_ref() };
    detail.map_or(0, |detail| detail.memory.2.number().into())
}

/// Frees a detail from a `detail_out` or a completion. Call it only once; NULL is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_detail_free(detail: *mut KmbDetail) {
    // SAFETY: the caller passes NULL or a detail of its own.
    quietly(|| unsafe { OwnedDetail::free(detail) });
}

/// Every name, message and remedy with a NUL behind it. They are never freed.
static TEXTS: PerProcess<ErrorTexts> = PerProcess::new();

struct ErrorTexts(HashMap<&'static str, CString>);

impl Default for ErrorTexts {
    fn default() -> ErrorTexts {
        let texts = |code: ErrorCode| [code.name(), code.message(), code.remedy()];
        // The contract's texts hold no NUL.
        let c_string = |text: &'static str| (text, CString::new(text).unwrap_or_default());
        ErrorTexts(ErrorCode::ALL.into_iter().flat_map(texts).map(c_string).collect())
    }
}

/// A static text of an error.
fn static_text(error: KmbError, text: fn(ErrorCode) -> &'static str) -> *const c_char {
    let code = ErrorCode::from_number(error).unwrap_or(ErrorCode::Unknown);
    TEXTS.0.get(text(code)).map(CString::as_c_str).unwrap_or_default().as_ptr()
}

/// The error's name in the contract, such as `STREAM_NOT_FOUND`; `UNKNOWN` for a number that this
/// version does not know. Static: always valid, never freed.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_error_name(error: KmbError) -> *const c_char {
    static_text(error, ErrorCode::name)
}

/// What the error means. Static: always valid, never freed.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_error_message(error: KmbError) -> *const c_char {
    static_text(error, ErrorCode::message)
}

/// What to do about the error. Static: always valid, never freed.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_error_remedy(error: KmbError) -> *const c_char {
    static_text(error, ErrorCode::remedy)
}

/// Whether a retry of any operation may succeed and cannot create duplicates.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_error_is_retryable(error: KmbError) -> bool {
    ErrorCode::from_number(error).is_some_and(ErrorCode::is_retryable)
}

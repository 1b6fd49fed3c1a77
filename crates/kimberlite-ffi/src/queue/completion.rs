//! The end of an operation, as a queue hands it out.

use std::ffi::c_void;

use kimberlite_wire::{CompletionKind, Error};

use crate::boundary::quietly;
use crate::detail::{self, KmbDetail, OwnedDetail};
use crate::generated::KMB_OK;
use crate::numbers::KmbError;
use crate::objects::{client, cursor, subscription};
use crate::results::{
    OwnedBlocks, OwnedPage, OwnedReaderList, OwnedRecord, OwnedStreamList, OwnedTenantList,
    OwnedTransacted, OwnedVerification, query_result,
};

/// The outcome of a submitted operation.
///
/// Ownership: result and detail belong to whoever took the completion from the queue: the result is
/// freed or closed by the function of its type, the detail by kmb_detail_free, or both by
/// kmb_completion_free.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbCompletion {
    /// The operation's id from kmb_submit_*.
    pub operation: u64,
    /// The tag that was given to kmb_submit_*.
    pub tag: u64,
    /// KMB_OK or the error's number.
    pub error: KmbError,
    /// `KMB_COMPLETION_*`: the type of operation, which determines result and values.
    pub kind: u32,
    /// The result, whose type depends on kind; NULL if there is none or error is not KMB_OK.
    pub result: *mut c_void,
    /// The error's detail; NULL if error is KMB_OK.
    pub detail: *mut KmbDetail,
    /// Numbers, whose meaning depends on kind; unused ones are 0.
    pub values: [u64; 3],
}

/// What a completion carries of a successful operation: a pointer to its result, and numbers.
#[derive(Clone, Copy)]
pub(crate) struct CompletionPayload {
    pub(crate) result: *mut c_void,
    pub(crate) values: [u64; 3],
}

// SAFETY: a result belongs to whoever has the pointer, on any thread.
unsafe impl Send for CompletionPayload {}

impl Default for CompletionPayload {
    fn default() -> CompletionPayload {
        CompletionPayload { result: std::ptr::null_mut(), values: [0; 3] }
    }
}

/// A completion that frees what it owns unless the caller gets it.
pub(crate) struct Completion(KmbCompletion);

// SAFETY: as for `CompletionPayload`.
unsafe impl Send for Completion {}

impl Completion {
    pub(crate) fn new(
        operation: u64,
        tag: u64,
        kind: CompletionKind,
        result: Result<CompletionPayload, Error>,
    ) -> Completion {
        let kind = u32::from(kind.number());
        let null = std::ptr::null_mut();
        Completion(match result {
            Ok(CompletionPayload { result, values }) => {
                KmbCompletion { operation, tag, error: KMB_OK, kind, result, detail: null, values }
            }
            Err(e) => {
                let (error, detail) = (detail::number(&e), detail::into_raw(e));
                let values = [0; 3];
                KmbCompletion { operation, tag, error, kind, result: null.cast(), detail, values }
            }
        })
    }

    /// Gives it to the caller, with all that it owns.
    pub(crate) fn into_raw(self) -> KmbCompletion {
        let raw = self.0;
        std::mem::forget(self);
        raw
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        // SAFETY: the caller did not get it, so what it owns is still there.
        unsafe { release(&mut self.0) };
    }
}

/// Frees what a completion owns.
///
/// # Safety
/// Its pointers must be NULL or what the library put there, and not freed yet.
unsafe fn release(completion: &mut KmbCompletion) {
    let result = std::mem::replace(&mut completion.result, std::ptr::null_mut());
    let detail = std::mem::replace(&mut completion.detail, std::ptr::null_mut());
    // SAFETY: the caller's promise, for all of these; the kind gives the result's type.
    unsafe {
        OwnedDetail::free(detail);
        if result.is_null() {
            return;
        }
        match u8::try_from(completion.kind).ok().and_then(CompletionKind::from_number) {
            Some(CompletionKind::Connect) => client::discard(result.cast()),
            Some(CompletionKind::Subscribe) => drop(subscription::close(result.cast())),
            Some(CompletionKind::QueryCursor) => drop(cursor::close(result.cast())),
            Some(
                CompletionKind::ReadPage
                | CompletionKind::ReaderNext
                | CompletionKind::SubscriptionNext,
            ) => OwnedPage::free(result.cast()),
            Some(CompletionKind::Query | CompletionKind::CursorNext) => {
                query_result::free(result.cast());
            }
            Some(CompletionKind::Verify) => OwnedVerification::free(result.cast()),
            Some(CompletionKind::ListStreams | CompletionKind::StreamInfo) => {
                OwnedStreamList::free(result.cast());
            }
            Some(CompletionKind::ListTenants) => OwnedTenantList::free(result.cast()),
            Some(CompletionKind::Transact) => OwnedTransacted::free(result.cast()),
            Some(CompletionKind::ListReaders) => OwnedReaderList::free(result.cast()),
            Some(CompletionKind::Invoke) => OwnedRecord::free(result.cast()),
            Some(CompletionKind::ReadBlocks) => OwnedBlocks::free(result.cast()),
            Some(
                CompletionKind::CreateStream
                | CompletionKind::Append
                | CompletionKind::OpenProducer
                | CompletionKind::CreateTenant
                | CompletionKind::DeleteTenant
                | CompletionKind::CommitReader
                | CompletionKind::DeleteReader
                | CompletionKind::SubscriptionReady
                | CompletionKind::Close,
            )
            | None => {}
        }
    }
}

/// Frees the detail and the result of a completion that the caller does not need; a client, cursor
/// or subscription is closed in the background. Both become NULL, so a second call has no effect.
/// Accepts NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_completion_free(completion: *mut KmbCompletion) {
    quietly(|| {
        if !completion.is_null() {
            // SAFETY: the caller passes NULL or a completion that a queue gave.
            unsafe {
                let mut copy = completion.read_unaligned();
                release(&mut copy);
                completion.write_unaligned(copy);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::ErrorCode;

    use super::*;
    use crate::boundary::{report, report_last};
    use crate::generated::KMB_ERR_INTERNAL;

    /// A failure never comes out as KMB_OK, even if its error has the number 0.
    #[test]
    fn a_failure_is_never_ok() {
        let mut numberless = Error::invalid("no number");
        numberless.code = ErrorCode::Ok;
        numberless.number = 0;
        let mut detail = std::ptr::null_mut();
        assert_eq!(report(&raw mut detail, || Err(numberless.clone())), KMB_ERR_INTERNAL);
        // SAFETY: `report` gave it, and it is freed once.
        unsafe {
            assert_eq!((*detail).code, KMB_ERR_INTERNAL);
            OwnedDetail::free(detail);
        }
        assert_eq!(report_last(|| Err(numberless.clone())), KMB_ERR_INTERNAL);
        let kind = CompletionKind::Append;
        let completion = Completion::new(1, 2, kind, Err(numberless)).into_raw();
        assert_eq!(completion.error, KMB_ERR_INTERNAL);
        // SAFETY: the completion gave it, and it is freed once.
        unsafe { OwnedDetail::free(completion.detail) };
    }
}

//! Passes the encoded arguments and results of administrative calls through.

use kimberlite_ffi::{KmbRecord, kmb_invoke_offline, kmb_record_free, kmb_submit_invoke};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

use crate::buffers::Bytes;
use crate::calls::{Queue, deadline, handle, start};
use crate::failure::{Failure, call};
use crate::js_thread::Started;
use crate::numbers::U64;
use crate::results::record_bytes;

#[napi]
impl Queue {
    /// Starts an administrative call.
    #[napi]
    pub fn invoke(
        &self,
        client: U64,
        number: u32,
        record: &[u8],
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (data, length) = (record.as_ptr(), record.len());
        start!(self, kmb_submit_invoke(client, number, data, length), deadline(timeout_ms), tag)
    }
}

/// Runs an administrative call that needs no client.
#[napi]
pub fn invoke_offline(number: u32, record: &[u8]) -> Either<Bytes, Failure> {
    let mut result: *mut KmbRecord = std::ptr::null_mut();
    let (data, length) = (record.as_ptr(), record.len());
    // SAFETY: the arguments have that length, and the result is freed once, after it is copied.
    unsafe {
        if let Err(failure) =
            call(|detail| kmb_invoke_offline(number, data, length, &mut result, detail))
        {
            return Either::B(failure);
        }
        let bytes = record_bytes(&*result);
        kmb_record_free(result);
        Either::A(bytes)
    }
}

//! What a member of a worker group needs in addition to its subscription.

use std::ptr::null;

use kimberlite_ffi::{
    kmb_submit_subscription_leave, kmb_subscription_next_in_page, kmb_subscription_settle_with,
};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

use crate::calls::{Queue, deadline, handle, start};
use crate::failure::{Failure, call};
use crate::js_thread::Started;
use crate::numbers::U64;

#[napi]
impl Queue {
    /// Reports the outcome of the delivered page, and the type of its error.
    #[napi]
    pub fn settle(&self, worker: U64, outcome: u32, error_type: Option<String>) -> Option<Failure> {
        let text = error_type.as_ref().map_or(null(), |text| text.as_ptr().cast());
        let length = error_type.as_ref().map_or(0, String::len);
        // SAFETY: handles are looked up and never followed, and the text outlives the call.
        call(|detail| unsafe {
            kmb_subscription_settle_with(handle(worker), outcome, text, length, detail)
        })
        .err()
    }

    /// The index of the next event in the last page, or 0 if the worker needs a new page.
    #[napi]
    pub fn next_in_page(&self, worker: U64) -> Either<u32, Failure> {
        let mut index = 0_usize;
        // SAFETY: handles are looked up and never followed, and the output is valid.
        let result = call(|detail| unsafe {
            kmb_subscription_next_in_page(handle(worker), &raw mut index, detail)
        });
        result.map_or_else(Either::B, |()| Either::A(index as u32))
    }

    /// Commits the settled events and releases the partitions.
    #[napi]
    pub fn leave(&self, worker: U64, tag: u32) -> Started {
        start!(self, kmb_submit_subscription_leave(worker), deadline(U64(0)), tag)
    }
}

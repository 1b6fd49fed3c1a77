//! The two calls that a worker makes for each event; see `_following.py`. A call that fails has no
//! effect, so the Python implementation repeats it and raises the error.

use std::ptr::{null, null_mut};

use super::api::Object;
use super::object::{Outcome, none, require, unsigned};
use crate::generated::KMB_OK;
use crate::reads::{kmb_subscription_next_in_page, kmb_subscription_settle};

pub(super) fn settle_handled(_: &Object, arguments: &Object) -> Outcome {
    let [worker] = arguments.unpack()?;
    let worker = worker.to_pointer()?;
    // SAFETY: handles are looked up and never followed, and the other pointers may be NULL.
    let code = unsafe { kmb_subscription_settle(worker, null(), 0, null_mut()) };
    require(code == KMB_OK)?;
    Ok(none())
}

pub(super) fn next_in_page(_: &Object, arguments: &Object) -> Outcome {
    let [worker] = arguments.unpack()?;
    let worker = worker.to_pointer()?;
    let mut index = 0_usize;
    // SAFETY: handles are looked up and never followed, and the output is valid.
    let code = unsafe { kmb_subscription_next_in_page(worker, &raw mut index, null_mut()) };
    require(code == KMB_OK)?;
    unsigned(index as u64)
}

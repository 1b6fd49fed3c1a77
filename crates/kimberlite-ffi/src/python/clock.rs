//! The clock and the timer of `_clock.py`. Test libraries can replace those of Python, even in
//! CPython's method tables, but not these.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use kimberlite_wire::CompletionKind;

use super::api::Object;
use super::object::{Outcome, float};
use crate::boundary::boundary;
use crate::calls::Call;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::queue::KmbQueue;

/// Returns the seconds since the first call.
#[unsafe(no_mangle)]
extern "C" fn kmb_python_v1_now() -> f64 {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed().as_secs_f64()
}

pub(super) fn now(_: &Object, _: &Object) -> Outcome {
    float(kmb_python_v1_now())
}

/// Submits an operation that completes after a time, without a result.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_submit_sleep(
    duration_ms: u64,
    queue: *mut KmbQueue,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::submitted(queue, CompletionKind::Invoke, tag, operation_out)?;
        call.run(None, move |_, _| kimberlite_client::sleep(Duration::from_millis(duration_ms)))
    })
}

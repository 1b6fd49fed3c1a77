//! The calls that only a subscription with KMB_SUBSCRIBE_WORKER accepts.

use std::ffi::c_char;

use kimberlite_wire::{CompletionKind, Error, HandlerOutcome};

use crate::boundary::arguments::{OutParam, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::KMB_HANDLER_STOPPED;
use crate::numbers::KmbError;
use crate::objects::subscription::{KmbSubscription, get};
use crate::queue::KmbQueue;

/// Reports the outcome of a worker's last page, without waiting. The worker delivers nothing more
/// until then. Progress is committed in the background, and a failed event is retried or parked.
/// INVALID_ARGUMENT if the subscription is not a worker or has no unsettled page.
///
/// error_type: NULL for success. Otherwise the UTF-8 name of the error's type, which is copied. It
/// is logged and stored with a parked event, so it must not contain personal data.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_settle(
    subscription: *mut KmbSubscription,
    error_type: *const c_char,
    error_type_len: usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let worker = get(subscription)?;
        let name = text("error_type", error_type, error_type_len)?;
        worker.subscription.settle((!error_type.is_null()).then_some(name))
    })
}

/// Like kmb_subscription_settle, with one of the `KMB_HANDLER_*` outcomes. KMB_HANDLER_RETRY_LATER
/// reports an outage, which does not count toward max_attempts. KMB_HANDLER_PARK parks the event at
/// once. A notice is never parked, and the events of a failed batch are delivered one by one.
///
/// KMB_HANDLER_STOPPED settles nothing, and needs no unsettled page. Pass it before leaving, unless
/// the handler has crashed; otherwise an unsettled event counts as a failed attempt.
///
/// error_type: as for kmb_subscription_settle, but ignored after a success.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_settle_with(
    subscription: *mut KmbSubscription,
    outcome: u32,
    error_type: *const c_char,
    error_type_len: usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let (worker, name) = (get(subscription)?, text("error_type", error_type, error_type_len)?);
        if outcome == KMB_HANDLER_STOPPED {
            return worker.subscription.report_stop();
        }
        let known = u8::try_from(outcome).ok().and_then(HandlerOutcome::from_number);
        let unknown =
            || Error::invalid(format!("outcome is {outcome}, which is not a KMB_HANDLER_* value"));
        worker.subscription.settle_with(known.ok_or_else(unknown)?, name)
    })
}

/// Delivers a worker's next event from its last page, without waiting. This is much cheaper than
/// a new page. Call it after settling, and settle the event that it delivers too.
///
/// Once a worker calls this, its pages can have several events. Only the first is delivered with
/// the page; never handle another unless this function returns its index. One thread at a time may
/// consume such a worker. With a batch_size, pages stay batches, and the index is always 0.
/// INVALID_ARGUMENT if the subscription is not a worker.
///
/// index_out: receives the event's index in the page, or 0 if the caller must discard the page and
/// take the next one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_next_in_page(
    subscription: *mut KmbSubscription,
    index_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let worker = get(subscription)?;
        let index_out = OutParam::new("index_out", index_out)?;
        index_out.write(worker.subscription.next_in_page()?.unwrap_or(0));
        Ok(())
    })
}

fn leave(call: Call<()>, worker: *mut KmbSubscription) -> Result<(), Error> {
    call.run(get(worker)?, async move |worker, options| worker.subscription.leave(&options).await)
}

/// Stops a worker's deliveries, and waits until its progress is durable and its partitions are
/// released, for at most KMB_READER_LEASE_MS. The caller must still close the subscription. Closing
/// alone does the same in the background. INVALID_ARGUMENT if the subscription is not a worker.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_leave(
    subscription: *mut KmbSubscription,
    call: *const KmbCallOptions,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        leave(Call::blocking(OutParam::none()).with_options(call)?, subscription)
    })
}

/// Submits kmb_subscription_leave. The completion's kind is KMB_COMPLETION_COMMIT_READER.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_subscription_leave(
    subscription: *mut KmbSubscription,
    queue: *mut KmbQueue,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::CommitReader;
        leave(Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?, subscription)
    })
}

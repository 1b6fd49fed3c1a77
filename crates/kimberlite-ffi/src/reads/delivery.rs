//! Polling a subscription for pages and state changes, and waiting without consuming them.

use std::time::Duration;

use kimberlite_wire::{CompletionKind, Error, Place};

use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::Call;
use crate::detail::KmbDetail;
use crate::generated::{KMB_FOREVER, KMB_POLL_BUFFERED};
use crate::numbers::KmbError;
use crate::objects::subscription::{KmbSubscription, get};
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer};

/// The result of kmb_subscription_poll.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct KmbDelivery {
    /// What to do next: `KMB_DELIVERY_*`.
    pub action: u32,
    /// The state after the page, or the current state if there is none: `KMB_SUBSCRIPTION_*`.
    pub state: u32,
    /// The argument for kmb_subscription_wait.
    pub ticket: u64,
    /// How long buffered events may be delivered without another poll, counted from before this
    /// one. It is KMB_FOREVER unless the subscription is a named reader.
    pub valid_ms: u64,
    /// The position of the place after all returned pages.
    pub position: u64,
    /// The stream of that place.
    pub stream_id: u64,
    /// The offset of that place.
    pub offset: u64,
}

/// Takes the next page or state change, without waiting for events. Any error ends the
/// subscription; discard its undelivered events. Only a worker's page can end inside a transaction.
///
/// flags: KMB_POLL_BUFFERED if the caller still has undelivered events and only asks whether it may
/// deliver them. page_out: receives a page for KMB_DELIVERY_PAGE, and otherwise NULL; the caller
/// frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_poll(
    subscription: *mut KmbSubscription,
    flags: u32,
    delivery_out: *mut KmbDelivery,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let subscription = get(subscription)?;
        let delivery_out = OutParam::new("delivery_out", delivery_out)?;
        let page_out = OutParam::new("page_out", page_out)?;
        if flags & !KMB_POLL_BUFFERED != 0 {
            return Err(Error::invalid("flags must be 0 or KMB_POLL_BUFFERED"));
        }
        let delivery = subscription.poll(flags != 0)?;
        let Place { position, stream_id, offset } = delivery.place;
        delivery_out.write(KmbDelivery {
            action: delivery.action.number().into(),
            state: delivery.state.number().into(),
            ticket: delivery.ticket,
            valid_ms: delivery.valid_ms,
            position,
            stream_id,
            offset,
        });
        page_out.write(page_pointer(delivery.page).0);
        Ok(())
    })
}

fn wait(
    call: Call<()>,
    subscription: *mut KmbSubscription,
    ticket: u64,
    timeout_ms: u64,
) -> Result<(), Error> {
    let timeout = (timeout_ms != KMB_FOREVER).then(|| Duration::from_millis(timeout_ms));
    call.run(get(subscription)?, async move |open, _| open.subscription.wait(ticket, timeout).await)
}

/// Waits until kmb_subscription_poll has a result, or has given one to another caller since the
/// ticket was issued. It consumes nothing, so it can be cancelled safely. A timeout also returns OK.
///
/// ticket: from the last KmbDelivery. timeout_ms: KMB_FOREVER waits without a limit.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_wait(
    subscription: *mut KmbSubscription,
    ticket: u64,
    timeout_ms: u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::none());
        wait(call, subscription, ticket, timeout_ms)
    })
}

/// Submits kmb_subscription_wait. The completion's result is NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_subscription_wait(
    subscription: *mut KmbSubscription,
    queue: *mut KmbQueue,
    ticket: u64,
    timeout_ms: u64,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::SubscriptionNext;
        let call = Call::submitted(queue, kind, tag, operation_out)?;
        wait(call, subscription, ticket, timeout_ms)
    })
}

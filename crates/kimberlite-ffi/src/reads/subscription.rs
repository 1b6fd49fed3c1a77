//! Subscriptions: a stream as it grows.

use std::sync::Arc;

use kimberlite_client::SubscribeOptions;
use kimberlite_wire::{CompletionKind, Error, Place};

use super::filter::KmbPlace;
use super::generated_options::KmbSubscribeOptions;
use super::options::subscribe_selection;
use super::subscription_watch;
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::objects::subscription::{KmbSubscription, SubscriptionState, close, get, insert};
use crate::owned::ResultPointer;
use crate::queue::{self, KmbQueue};
use crate::results::{KmbPage, page_pointer};

fn open(
    call: Call<ResultPointer<KmbSubscription>>,
    client: *mut KmbClient,
    selection: SubscribeOptions,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        let subscription = client.subscribe_with(selection, &options).await?;
        insert(client, subscription).map(ResultPointer)
    })
}

fn next_page(
    call: Call<ResultPointer<KmbPage>>,
    subscription: Arc<SubscriptionState>,
    timeout_ms: u64,
) -> Result<(), Error> {
    call.run(subscription, async move |subscription, _| {
        Ok(page_pointer(subscription.next(timeout_ms).await?))
    })
}

/// Subscribes to one stream or to all of them, or opens a named reader. After a lost connection, it
/// resumes without gaps or duplicates. The call's deadline bounds only the opening.
///
/// A named reader has one owner at a time. This waits until another owner has closed it or has been
/// unresponsive for KMB_READER_LEASE_MS, and fails with READER_TAKEN at the deadline.
///
/// subscription_out: receives the subscription; the caller closes it with kmb_subscription_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_open(
    client: *mut KmbClient,
    options: *const KmbSubscribeOptions,
    call: *const KmbCallOptions,
    subscription_out: *mut *mut KmbSubscription,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("subscription_out", subscription_out)?)
            .with_options(call)?;
        open(call, client, subscribe_selection(options)?)
    })
}

/// Submits kmb_subscription_open. The completion's result: the KmbSubscription.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_subscription_open(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    options: *const KmbSubscribeOptions,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Subscribe;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        open(call, client, subscribe_selection(options)?)
    })
}

/// The place after the last page that was taken, where a subscription can resume. While a call
/// waits for a page, it advances past events that do not match the filter. For a single stream,
/// only the offset is meaningful.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_place(
    subscription: *mut KmbSubscription,
    place_out: *mut KmbPlace,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let place_out = OutParam::new("place_out", place_out)?;
        let Place { position, stream_id, offset } = get(subscription)?.subscription.place();
        place_out.write(KmbPlace { position, stream_id, offset });
        Ok(())
    })
}

/// Waits for the next page; returns NULL with OK on timeout. CLOSED after the subscription or its
/// client was closed; any other error ends the subscription too. At the end of a bounded
/// subscription, it returns NULL at once, and kmb_subscription_poll reports the state CLOSED.
///
/// timeout_ms: 0 does not wait, KMB_FOREVER waits without a limit. page_out: receives the page; the
/// caller frees it with kmb_page_free, which lets the database send more events.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_next(
    subscription: *mut KmbSubscription,
    timeout_ms: u64,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let subscription = get(subscription)?;
        let page_out = OutParam::new("page_out", page_out)?;
        if timeout_ms > 0 {
            return next_page(Call::blocking(page_out), subscription, timeout_ms);
        }
        // Without a wait this works within a queue's callback too.
        let page = subscription.rearmed(subscription.subscription.try_next())?;
        page_out.write(page_pointer(page).0);
        Ok(())
    })
}

/// Submits kmb_subscription_next. The completion's result: the KmbPage, NULL on timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_subscription_next(
    subscription: *mut KmbSubscription,
    queue: *mut KmbQueue,
    timeout_ms: u64,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::SubscriptionNext;
        let call = Call::submitted(queue, kind, tag, operation_out)?;
        next_page(call, get(subscription)?, timeout_ms)
    })
}

/// Watches a subscription: posts a KMB_COMPLETION_SUBSCRIPTION_READY to the queue when it has pages
/// or has ended, and posts another only after kmb_subscription_next has returned no page. After
/// each completion, take pages with a timeout of 0 until none remains; there may be none at all.
/// Each completion carries this operation's id and tag. kmb_cancel ends the watch with a last
/// completion, whose error is CANCELLED. A subscription has one watch at a time, else
/// INVALID_ARGUMENT.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_watch(
    subscription: *mut KmbSubscription,
    queue: *mut KmbQueue,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let operation_out = OutParam::optional(operation_out);
        operation_out.write(subscription_watch::start(
            get(subscription)?,
            queue::get(queue)?,
            tag,
        )?);
        Ok(())
    })
}

/// Ends a subscription. Waiting calls get CLOSED; pages stay valid. Closing it again has no effect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_close(
    subscription: *mut KmbSubscription,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, { close(subscription) })
}

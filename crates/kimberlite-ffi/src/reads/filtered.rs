//! Reading and following the events that pass a filter.

use kimberlite_client::StreamId;
use kimberlite_wire::{CompletionKind, Error, EventFilter, Place};

use super::filter::{KmbFilter, KmbPlace, read_filter, read_place};
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{BlockingCall, Call, KmbCallOptions, SubmittedCall};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::objects::subscription::{self, KmbSubscription};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer};

fn read_filtered(
    call: impl Call<ResultPointer<KmbPage>>,
    client: *mut KmbClient,
    (stream_id, from_offset): (u64, u64),
    filter: EventFilter,
    (max_events, max_bytes): (u64, u64),
) -> Result<(), Error> {
    let stream = StreamId(stream_id);
    call.run(client::get(client)?, async move |client, options| {
        let page =
            client.read_filtered(stream, from_offset, filter, max_events, max_bytes, &options);
        Ok(page_pointer(Some(page.await?)))
    })
}

fn subscribe_filtered(
    call: impl Call<ResultPointer<KmbSubscription>>,
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    filter: EventFilter,
) -> Result<(), Error> {
    let stream = StreamId(stream_id);
    call.run(client::get(client)?, async move |client, options| {
        let opened = client.subscribe_filtered(stream, from_offset, filter, &options).await?;
        subscription::insert(client, opened).map(ResultPointer)
    })
}

fn follow(
    call: impl Call<ResultPointer<KmbSubscription>>,
    client: *mut KmbClient,
    from: Place,
    filter: EventFilter,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        let opened = client.follow(from, filter, &options).await?;
        subscription::insert(client, opened).map(ResultPointer)
    })
}

/// kmb_read_page for the events that pass a filter of types and subjects. The page is empty only if
/// none follows; read on at its next_offset. kmb_page_origins gives the offsets and the writers.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_read_filtered(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    filter: *const KmbFilter,
    max_events: u64,
    max_bytes: u64,
    call: *const KmbCallOptions,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = BlockingCall::new(OutParam::new("page_out", page_out)?).with_options(call)?;
        let (from, bounds) = ((stream_id, from_offset), (max_events, max_bytes));
        read_filtered(call, client, from, read_filter(filter)?, bounds)
    })
}

/// Submits kmb_read_filtered. The completion's result: the KmbPage.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_read_filtered(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    from_offset: u64,
    filter: *const KmbFilter,
    max_events: u64,
    max_bytes: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadPage;
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        let (from, bounds) = ((stream_id, from_offset), (max_events, max_bytes));
        read_filtered(call, client, from, read_filter(filter)?, bounds)
    })
}

/// kmb_subscribe for the events that pass a filter of types and subjects. kmb_page_origins gives
/// their offsets and writers.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscribe_filtered(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    filter: *const KmbFilter,
    call: *const KmbCallOptions,
    subscription_out: *mut *mut KmbSubscription,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = BlockingCall::new(OutParam::new("subscription_out", subscription_out)?)
            .with_options(call)?;
        subscribe_filtered(call, client, stream_id, from_offset, read_filter(filter)?)
    })
}

/// Submits kmb_subscribe_filtered. The completion's result: the KmbSubscription.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_subscribe_filtered(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    from_offset: u64,
    filter: *const KmbFilter,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Subscribe;
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        subscribe_filtered(call, client, stream_id, from_offset, read_filter(filter)?)
    })
}

/// Subscribes to all streams of the tenant that pass a filter, also to those that are created later.
/// Events come by position, stream id and offset, which kmb_page_origins gives; the offsets in the
/// KmbPage itself mean nothing.
///
/// from: where to begin: zeros for all events, the position KMB_FROM_NOW for new ones only.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_follow(
    client: *mut KmbClient,
    from: *const KmbPlace,
    filter: *const KmbFilter,
    call: *const KmbCallOptions,
    subscription_out: *mut *mut KmbSubscription,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = BlockingCall::new(OutParam::new("subscription_out", subscription_out)?)
            .with_options(call)?;
        follow(call, client, read_place("from", from)?, read_filter(filter)?)
    })
}

/// Submits kmb_follow. The completion's result: the KmbSubscription.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_follow(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    from: *const KmbPlace,
    filter: *const KmbFilter,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Subscribe;
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        follow(call, client, read_place("from", from)?, read_filter(filter)?)
    })
}

/// The place after the last page that was taken, from which kmb_follow can go on. While a call
/// waits for a page, it moves past events that do not pass. Of one stream only the offset counts.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscription_place(
    subscription: *mut KmbSubscription,
    place_out: *mut KmbPlace,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let place_out = OutParam::new("place_out", place_out)?;
        let Place { position, stream_id, offset } =
            subscription::get(subscription)?.subscription.place();
        place_out.write(KmbPlace { position, stream_id, offset });
        Ok(())
    })
}

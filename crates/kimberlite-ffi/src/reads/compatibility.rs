//! Older forms of kmb_stream_read, kmb_reader_open and kmb_subscription_open.

use std::ffi::c_char;

use kimberlite_client::{ReadOptions, StreamId, SubscribeOptions};
use kimberlite_wire::CompletionKind;

use super::filter::{KmbFilter, KmbPlace, read_filter, read_place};
use super::page::read;
use super::reader::open_reader;
use super::subscription::open;
use crate::boundary::arguments::{OutParam, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::{KmbClient, KmbReader, KmbSubscription};
use crate::queue::KmbQueue;
use crate::results::KmbPage;

fn range(from_offset: u64, max_events: u64, max_bytes: u64) -> ReadOptions {
    let mut read = ReadOptions::from_offset(from_offset).max_events(max_events);
    read.max_bytes = max_bytes;
    read
}

/// Reads a page of events in order, as many as the bounds allow. At the end of the stream the page
/// is empty; beyond it, OFFSET_OUT_OF_RANGE.
///
/// max_events: at least 1. max_bytes: the approximate maximum size, which the first event may
/// exceed; 0 for the limit. page_out: receives the page; the caller frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_read_page(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    max_events: u64,
    max_bytes: u64,
    call: *const KmbCallOptions,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("page_out", page_out)?).with_options(call)?;
        read(call, client, stream_id.into(), range(from_offset, max_events, max_bytes))
    })
}

/// Submits kmb_read_page. The completion's result: the KmbPage.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_read_page(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    from_offset: u64,
    max_events: u64,
    max_bytes: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadPage;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        read(call, client, stream_id.into(), range(from_offset, max_events, max_bytes))
    })
}

/// Like kmb_read_page, with a filter on types and subjects. The page is empty only if no match
/// remains. Continue at its next_offset. kmb_page_origins returns the offsets and the writers.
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
        let call = Call::blocking(OutParam::new("page_out", page_out)?).with_options(call)?;
        let selection = range(from_offset, max_events, max_bytes);
        read(call, client, stream_id.into(), selection.filter(read_filter(filter)?))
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
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let selection = range(from_offset, max_events, max_bytes);
        read(call, client, stream_id.into(), selection.filter(read_filter(filter)?))
    })
}

/// Like kmb_subscribe, with a filter on types and subjects. kmb_page_origins returns their offsets
/// and writers.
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
        let call = Call::blocking(OutParam::new("subscription_out", subscription_out)?)
            .with_options(call)?;
        let selection = SubscribeOptions::stream(StreamId(stream_id), from_offset);
        open(call, client, selection.filter(read_filter(filter)?))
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
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let selection = SubscribeOptions::stream(StreamId(stream_id), from_offset);
        open(call, client, selection.filter(read_filter(filter)?))
    })
}

/// Subscribes to all of the tenant's streams that match a filter, including future ones. Events are
/// ordered by position, stream id and offset. Get these from kmb_page_origins, and ignore the
/// offsets in KmbPage.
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
        let call = Call::blocking(OutParam::new("subscription_out", subscription_out)?)
            .with_options(call)?;
        let selection = SubscribeOptions::all_streams(read_place("from", from)?);
        open(call, client, selection.filter(read_filter(filter)?))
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
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let selection = SubscribeOptions::all_streams(read_place("from", from)?);
        open(call, client, selection.filter(read_filter(filter)?))
    })
}

/// Subscribes to a stream. After a lost connection it resumes without gaps or duplicates. The
/// call's deadline applies only to opening it.
///
/// subscription_out: receives the subscription; the caller closes it with kmb_subscription_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_subscribe(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    call: *const KmbCallOptions,
    subscription_out: *mut *mut KmbSubscription,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let subscription_out = OutParam::new("subscription_out", subscription_out)?;
        let call = Call::blocking(subscription_out).with_options(call)?;
        open(call, client, SubscribeOptions::stream(StreamId(stream_id), from_offset))
    })
}

/// Submits kmb_subscribe. The completion's result: the KmbSubscription.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_subscribe(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    from_offset: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Subscribe;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        open(call, client, SubscribeOptions::stream(StreamId(stream_id), from_offset))
    })
}

/// Like kmb_follow, but resumes at a named reader's saved place. A reader has one owner at a time:
/// this waits until another has closed it or is unresponsive for KMB_READER_LEASE_MS, and fails
/// with READER_TAKEN at the deadline. The library renews the lease until the subscription is
/// closed.
///
/// name: UTF-8 by pointer and length, copied. from_position: where a new reader begins: 0, a
/// position, or KMB_FROM_NOW.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_named_reader_open(
    client: *mut KmbClient,
    name: *const c_char,
    name_len: usize,
    from_position: u64,
    filter: *const KmbFilter,
    call: *const KmbCallOptions,
    subscription_out: *mut *mut KmbSubscription,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("subscription_out", subscription_out)?)
            .with_options(call)?;
        let selection = SubscribeOptions::reader(text("name", name, name_len)?, from_position);
        open(call, client, selection.filter(read_filter(filter)?))
    })
}

/// Submits kmb_named_reader_open. The completion's result: the KmbSubscription.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_named_reader_open(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    name: *const c_char,
    name_len: usize,
    from_position: u64,
    filter: *const KmbFilter,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Subscribe;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let selection = SubscribeOptions::reader(text("name", name, name_len)?, from_position);
        open(call, client, selection.filter(read_filter(filter)?))
    })
}

/// Creates a reader for a stream. It sends no request yet, so the first page reports an invalid
/// stream or offset.
///
/// page_events: the maximum number of events per page; at least 1. call: applies to each page.
/// reader_out: receives the reader; the caller closes it with kmb_reader_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_new(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    page_events: u64,
    call: *const KmbCallOptions,
    reader_out: *mut *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        open_reader(client, stream_id.into(), range(from_offset, page_events, 0), call, reader_out)
    })
}

/// Like kmb_reader_new, with a filter as in kmb_read_filtered.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_new_filtered(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    filter: *const KmbFilter,
    page_events: u64,
    call: *const KmbCallOptions,
    reader_out: *mut *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let selection = range(from_offset, page_events, 0).filter(read_filter(filter)?);
        open_reader(client, stream_id.into(), selection, call, reader_out)
    })
}

//! Released functions that kmb_stream_append and kmb_transact_with supersede.

use std::mem::MaybeUninit;

use kimberlite_client::AppendOptions;
use kimberlite_wire::{AppendKey, CompletionKind, Error, EventBatch, limit};

use super::append::{KmbAppended, append, packed_batch};
use super::transact::{KmbStreamPart, transact, transaction_of};
use crate::boundary::arguments::{OutParam, bounded, null, slice};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::KMB_ANY_OFFSET;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::KmbQueue;
use crate::results::KmbTransacted;

fn options(key: Option<AppendKey>, expected_offset: u64) -> AppendOptions {
    let mut options = AppendOptions::default();
    options.key = key;
    options.expected_offset = (expected_offset != KMB_ANY_OFFSET).then_some(expected_offset);
    options
}

fn transaction_options(key: AppendKey) -> AppendOptions {
    options(Some(key).filter(|key| (key.producer_id, key.sequence) != (0, 0)), KMB_ANY_OFFSET)
}

/// The events of a batch that is given by pointers, copied.
///
/// # Safety
/// As kmb_client_append says.
unsafe fn batch_from_pointers(
    events: *const *const u8,
    event_lengths: *const usize,
    event_count: usize,
) -> Result<EventBatch, Error> {
    bounded("the number of events", event_count, limit::BATCH_EVENTS)?;
    // SAFETY: the caller's promise.
    let (events, lengths) = unsafe {
        (slice("events", events, event_count)?, slice("event_lengths", event_lengths, event_count)?)
    };
    let mut list = Vec::with_capacity(events.len());
    for (index, (&event, &length)) in events.iter().zip(lengths).enumerate() {
        if event.is_null() && length > 0 {
            return Err(null(&format!("events[{index}]")));
        }
        // SAFETY: the caller's promise.
        list.push(unsafe { slice("an event", event, length)? });
    }
    EventBatch::from_events(list)
}

/// Appends an array of events atomically, and returns when they are durable.
///
/// expected_offset: the required offset of the first event (otherwise OFFSET_MISMATCH), or
/// KMB_ANY_OFFSET. events, event_lengths: event_count pointers and lengths; an event of length 0
/// may be NULL. All of it is copied before the call returns. first_offset_out: receives the first
/// offset.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_append(
    client: *mut KmbClient,
    stream_id: u64,
    expected_offset: u64,
    events: *const *const u8,
    event_lengths: *const usize,
    event_count: usize,
    first_offset_out: *mut u64,
) -> KmbError {
    boundary!({
        let first_offset_out = OutParam::new("first_offset_out", first_offset_out)?;
        let client = client::get(client)?;
        let events = batch_from_pointers(events, event_lengths, event_count)?;
        let mut appended = MaybeUninit::uninit();
        let call = Call::blocking(OutParam::optional(appended.as_mut_ptr()));
        append(call, client, stream_id.into(), events, options(None, expected_offset).into())?;
        first_offset_out.write(appended.assume_init().first_offset);
        Ok(())
    })
}

/// Appends packed events atomically, and returns when they are durable.
///
/// expected_offset: the required offset of the first event, or KMB_ANY_OFFSET. On OFFSET_MISMATCH,
/// the detail's value is the actual next offset. data: data_len bytes of concatenated event data.
/// lens: the length of each of the count events; their sum is data_len. appended_out: receives the
/// result. TIMEOUT, CANCELLED and CLOSED may leave the outcome unknown: see
/// KMB_DETAIL_OUTCOME_UNKNOWN.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_append(
    client: *mut KmbClient,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    call: *const KmbCallOptions,
    appended_out: *mut KmbAppended,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let appended_out = OutParam::new("appended_out", appended_out)?;
        let call = Call::blocking(appended_out).with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, stream_id.into(), events, options(None, expected_offset).into())
    })
}

/// Retries an append whose outcome is unknown. Pass the same events and the key from the error's
/// detail. If the append already committed, appended_out receives the original result.
/// INVALID_ARGUMENT if the key belongs to other events. The other arguments are those of
/// kmb_append.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_append_with_key(
    client: *mut KmbClient,
    key_producer_id: u64,
    key_sequence: u64,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    call: *const KmbCallOptions,
    appended_out: *mut KmbAppended,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let appended_out = OutParam::new("appended_out", appended_out)?;
        let call = Call::blocking(appended_out).with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, stream_id.into(), events, options(Some(key), expected_offset).into())
    })
}

/// Submits kmb_append. The data is copied before this returns, and one thread's appends to a stream
/// happen in the order of their submission. The completion's values: first offset, position,
/// commit time in nanoseconds.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_append(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Append;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, stream_id.into(), events, options(None, expected_offset).into())
    })
}

/// Submits kmb_append_with_key. The completion's values are those of kmb_submit_append.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_append_with_key(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    key_producer_id: u64,
    key_sequence: u64,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Append;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, stream_id.into(), events, options(Some(key), expected_offset).into())
    })
}

/// Appends events with attributes, as kmb_append does.
///
/// attributes: a mask of 1 << KMB_ATTRIBUTE_… that selects the columns; 0 for none. data, lens: the
/// data of the count events, followed by count values for each column, in attribute number order.
/// The lengths add up to data_len. A length of 0 means that the event lacks the attribute.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_append_events(
    client: *mut KmbClient,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    call: *const KmbCallOptions,
    appended_out: *mut KmbAppended,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let appended_out = OutParam::new("appended_out", appended_out)?;
        let call = Call::blocking(appended_out).with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, stream_id.into(), events, options(None, expected_offset).into())
    })
}

/// Like kmb_append_with_key, with attributes as in kmb_append_events.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_append_events_with_key(
    client: *mut KmbClient,
    key_producer_id: u64,
    key_sequence: u64,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    call: *const KmbCallOptions,
    appended_out: *mut KmbAppended,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let appended_out = OutParam::new("appended_out", appended_out)?;
        let call = Call::blocking(appended_out).with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, stream_id.into(), events, options(Some(key), expected_offset).into())
    })
}

/// Submits kmb_append_events, as kmb_submit_append does.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_append_events(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Append;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, stream_id.into(), events, options(None, expected_offset).into())
    })
}

/// Submits kmb_append_events_with_key. The completion's values are those of kmb_submit_append.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_append_events_with_key(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    key_producer_id: u64,
    key_sequence: u64,
    stream_id: u64,
    expected_offset: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Append;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, stream_id.into(), events, options(Some(key), expected_offset).into())
    })
}

/// Appends to several streams atomically and exactly once if all conditions hold, at a position of
/// its own. Otherwise OFFSET_MISMATCH names a stream, whose next offset is the detail's value.
///
/// key_producer_id, key_sequence: both 0, or a key as for kmb_append_with_key. parts: append_count
/// appends to distinct streams, then unchanged_count conditions. data, data_len, lens, attributes:
/// the events of all appends in order, as for one call of kmb_append_events. transacted_out:
/// receives the result; the caller frees it with kmb_transacted_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_transact(
    client: *mut KmbClient,
    key_producer_id: u64,
    key_sequence: u64,
    parts: *const KmbStreamPart,
    append_count: usize,
    unchanged_count: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    attributes: u32,
    call: *const KmbCallOptions,
    transacted_out: *mut *mut KmbTransacted,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call =
            Call::blocking(OutParam::new("transacted_out", transacted_out)?).with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let parts = (parts, append_count, unchanged_count);
        transact(
            call,
            client,
            transaction_options(key),
            transaction_of(parts, data, data_len, lens, attributes, false)?,
        )
    })
}

/// Submits kmb_transact. The completion's result: the KmbTransacted.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_transact(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    key_producer_id: u64,
    key_sequence: u64,
    parts: *const KmbStreamPart,
    append_count: usize,
    unchanged_count: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    attributes: u32,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Transact;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let parts = (parts, append_count, unchanged_count);
        transact(
            call,
            client,
            transaction_options(key),
            transaction_of(parts, data, data_len, lens, attributes, false)?,
        )
    })
}

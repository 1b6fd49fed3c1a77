//! Appending: packed, by pointers, and with a key that settles an unknown outcome.

use std::mem::MaybeUninit;
use std::sync::Arc;

use kimberlite_client::{Appended, ExpectedOffset, Stop, StreamId};
use kimberlite_wire::{AppendKey, Attribute, CompletionKind, Error, EventBatch, limit};

use crate::boundary::arguments::{OutParam, bounded, null, slice};
use crate::boundary::boundary;
use crate::calls::{BlockingCall, Call, CallResult, KmbCallOptions, SubmittedCall};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, ClientState, KmbClient};
use crate::queue::{CompletionPayload, KmbQueue};

/// Where an append landed.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KmbAppended {
    /// The offset of the first event; the others follow without gaps.
    pub first_offset: u64,
    /// The position of the append.
    pub position: u64,
    /// The commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// How many events were appended.
    pub count: u32,
    /// 0.
    pub reserved: u32,
}

impl CallResult for KmbAppended {
    type Output = KmbAppended;

    fn into_output(self) -> KmbAppended {
        self
    }

    fn into_payload(self) -> CompletionPayload {
        let values = [self.first_offset, self.position, self.timestamp_ns];
        CompletionPayload { values, ..CompletionPayload::default() }
    }
}

/// Appends a batch; with a key it settles an earlier append of the same events. The client comes
/// looked up, so that no events are copied for one that is closed.
pub(super) fn append(
    mut call: impl Call<KmbAppended>,
    client: Arc<ClientState>,
    key: Option<AppendKey>,
    stream_id: u64,
    expected_offset: u64,
    events: EventBatch,
) -> Result<(), Error> {
    let (stream, expected) = (StreamId(stream_id), ExpectedOffset::from_number(expected_offset));
    let stop = call.cancelled_by_stop();
    call.run(client, async move |client, options| {
        let never = Stop::default();
        let stop = stop.as_deref().unwrap_or(&never);
        let appended = client.append_until(stop, key, stream, expected, events, &options).await?;
        let Appended { first_offset, position, timestamp_ns, count } = appended;
        Ok(KmbAppended { first_offset, position, timestamp_ns, count, reserved: 0 })
    })
}

fn open_producer(call: impl Call<u64>, client: *mut KmbClient) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        client.open_producer(&options).await
    })
}

/// The events of a packed batch, copied.
///
/// # Safety
/// As kmb_append_events says.
pub(crate) unsafe fn packed_batch(
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
) -> Result<EventBatch, Error> {
    bounded("the number of events", count, limit::BATCH_EVENTS)?;
    let count = count * (1 + Attribute::of_set(attributes)?.count());
    // SAFETY: the caller's promise.
    let (data, lens) = unsafe { (slice("data", data, data_len)?, slice("lens", lens, count)?) };
    EventBatch::from_columns(data, lens, attributes)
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

/// Appends events that are given by pointers, all or none, and returns when they are durable.
///
/// expected_offset: the offset that the first event must get, else OFFSET_MISMATCH; KMB_ANY_OFFSET
/// for any. events, event_lengths: event_count pointers and lengths; an event of length 0 may be
/// NULL. All of it is copied before the call returns. first_offset_out: receives the first offset.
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
        let call = BlockingCall::new(OutParam::optional(appended.as_mut_ptr()));
        append(call, client, None, stream_id, expected_offset, events)?;
        first_offset_out.write(appended.assume_init().first_offset);
        Ok(())
    })
}

/// Appends packed events, all or none, and returns when they are durable.
///
/// expected_offset: the offset that the first event must get, else OFFSET_MISMATCH with the actual
/// next offset as the detail's value; KMB_ANY_OFFSET for any. data: the events' data, one after the
/// other, data_len bytes. lens: the length of each of the count events; their sum is data_len.
/// appended_out: receives where they landed. TIMEOUT, CANCELLED and CLOSED may leave the outcome
/// unknown: see KMB_DETAIL_OUTCOME_UNKNOWN.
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
        let call = BlockingCall::new(appended_out).with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, None, stream_id, expected_offset, events)
    })
}

/// Opens a producer, whose appends the caller numbers itself, from 1, with kmb_append_with_key.
/// Only callers that must settle an append after a crash of their own need one; the library numbers
/// plain appends.
///
/// producer_id_out: receives the producer's id.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_open_producer(
    client: *mut KmbClient,
    call: *const KmbCallOptions,
    producer_id_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let producer_id_out = OutParam::new("producer_id_out", producer_id_out)?;
        open_producer(BlockingCall::new(producer_id_out).with_options(call)?, client)
    })
}

/// Settles an append whose outcome is unknown. Pass the same events and the key from its detail:
/// they are appended unless they were before, and appended_out receives where they landed either
/// way. INVALID_ARGUMENT if the key belongs to other events. The other arguments are those of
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
        let call = BlockingCall::new(appended_out).with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, Some(key), stream_id, expected_offset, events)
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
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, None, stream_id, expected_offset, events)
    })
}

/// Submits kmb_open_producer. The completion's values: the producer's id.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_open_producer(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::OpenProducer;
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        open_producer(call, client)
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
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, 0)?;
        append(call, client, Some(key), stream_id, expected_offset, events)
    })
}

//! Appends and producers.

use std::sync::Arc;

use kimberlite_client::{Appended, Stop, StreamRef};
use kimberlite_wire::{Attribute, CompletionKind, Error, EventBatch, limit};

use super::append_options::{Packing, WriteOptions, read_append_options};
use super::generated_options::KmbAppendOptions;
use super::send_buffer::{copy_batch, take_batch};
use crate::boundary::arguments::{OutParam, bounded, slice};
use crate::boundary::boundary;
use crate::boundary::stream_argument::StreamArgument;
use crate::calls::{Call, CallResult, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, ClientState, KmbClient};
use crate::queue::{CompletionPayload, KmbQueue};
use crate::results::repeat_number;

/// The result of an append.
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
    /// With KMB_APPEND_REPORT_REPEAT, one of `KMB_REPEAT_*`; otherwise 0.
    pub reserved: u32,
}

impl CallResult for KmbAppended {
    type Output = KmbAppended;

    fn into_output(self) -> KmbAppended {
        self
    }

    fn into_payload(self) -> CompletionPayload {
        let values = [self.first_offset, self.position, self.timestamp_ns];
        // KmbCompletion has no fourth value, so the repeat takes the place of the result.
        CompletionPayload {
            values,
            result: std::ptr::without_provenance_mut(self.reserved as usize),
        }
    }
}

/// Appends a batch; with a key it settles an earlier append of the same events. The client comes
/// looked up, so that no events are copied for one that is closed.
pub(super) fn append(
    mut call: Call<KmbAppended>,
    client: Arc<ClientState>,
    stream: StreamArgument,
    events: EventBatch,
    append: WriteOptions,
) -> Result<(), Error> {
    let stop = call.cancelled_by_stop();
    call.run(client, async move |client, options| {
        let never = Stop::default();
        let stop = stop.as_deref().unwrap_or(&never);
        let stream = StreamRef::from(stream);
        let result = client.append_result(stop, &stream, events, &append.core, &options).await?;
        let Appended { first_offset, position, timestamp_ns, count } = result.appended;
        let reserved = if append.reports_repeat { repeat_number(result.repeated) } else { 0 };
        Ok(KmbAppended { first_offset, position, timestamp_ns, count, reserved })
    })
}

fn open_producer(call: Call<u64>, client: *mut KmbClient) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        client.open_producer(&options).await
    })
}

/// The events of a packed batch, copied.
///
/// # Safety
/// As kmb_stream_append says.
pub(crate) unsafe fn packed_batch(
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
) -> Result<EventBatch, Error> {
    let packing = Packing { attributes, in_send_buffer: false };
    // SAFETY: the caller's promise.
    unsafe { read_batch(data, data_len, lens, count, packing) }
}

/// # Safety
/// As kmb_stream_append says.
pub(super) unsafe fn read_batch(
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    Packing { attributes, in_send_buffer }: Packing,
) -> Result<EventBatch, Error> {
    bounded("the number of events", count, limit::BATCH_EVENTS)?;
    let count = count * (1 + Attribute::of_set(attributes)?.count());
    if in_send_buffer {
        // SAFETY: the caller's promise.
        return take_batch(data, data_len, unsafe { slice("lens", lens, count)? }, attributes);
    }
    // SAFETY: the caller's promise.
    let (data, lens) = unsafe { (slice("data", data, data_len)?, slice("lens", lens, count)?) };
    copy_batch(data, lens, attributes)
}

/// Appends events atomically, and returns when they are durable.
///
/// data, lens: the data of the count events, concatenated, and the length of each. Both continue
/// with count values for each column in options.attributes, in the order of the attributes'
/// numbers; a length of 0 means that the event lacks the attribute. The lengths add up to data_len.
/// options: may be NULL. appended_out: receives the result. TIMEOUT, CANCELLED and CLOSED may leave
/// the outcome unknown: see KMB_DETAIL_OUTCOME_UNKNOWN.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_stream_append(
    client: *mut KmbClient,
    stream_id: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    options: *const KmbAppendOptions,
    call: *const KmbCallOptions,
    appended_out: *mut KmbAppended,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let appended_out = OutParam::new("appended_out", appended_out)?;
        let call = Call::blocking(appended_out).with_options(call)?;
        let (stream, options, packing) = read_append_options(stream_id, options)?;
        let client = client::get(client)?;
        let events = read_batch(data, data_len, lens, count, packing)?;
        append(call, client, stream, events, options)
    })
}

/// Submits kmb_stream_append. The data is copied or consumed before this returns, and one thread's
/// appends to a stream commit in submission order. The completion's values: first offset, position,
/// commit time in nanoseconds.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_stream_append(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    options: *const KmbAppendOptions,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Append;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let (stream, options, packing) = read_append_options(stream_id, options)?;
        let client = client::get(client)?;
        let events = read_batch(data, data_len, lens, count, packing)?;
        append(call, client, stream, events, options)
    })
}

/// Like [`kmb_submit_stream_append`], for events that are already a batch.
///
/// # Safety
/// As kmb_stream_append says.
#[cfg(feature = "python")]
#[allow(clippy::too_many_arguments)]
pub(crate) unsafe fn submit_batch(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    events: EventBatch,
    options: *const KmbAppendOptions,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Append;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let (stream, options, _) = read_append_options(stream_id, options)?;
        append(call, client::get(client)?, stream, events, options)
    })
}

/// Opens a producer, whose appends the caller numbers itself, from 1, with KMB_APPEND_WITH_KEY.
/// This is needed only to retry appends after the caller crashes; the library numbers other
/// appends.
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
        open_producer(Call::blocking(producer_id_out).with_options(call)?, client)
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
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        open_producer(call, client)
    })
}

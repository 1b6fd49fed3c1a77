//! Appending events with attributes.

use kimberlite_wire::{AppendKey, CompletionKind};

use super::append::{KmbAppended, append, packed_batch};
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{BlockingCall, KmbCallOptions, SubmittedCall};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::KmbQueue;

/// Appends events with attributes, as kmb_append does.
///
/// attributes: those that have a column, each as the bit 1 << KMB_ATTRIBUTE_…; 0 for none. data and
/// lens begin with the data of the count events, and go on with count values for each column, in
/// the order of the attributes' numbers. So lens has count elements for the data and for each
/// column, whose sum is data_len. A length of 0 means that the event lacks the attribute.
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
        let call = BlockingCall::new(appended_out).with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, None, stream_id, expected_offset, events)
    })
}

/// kmb_append_with_key for events with attributes, which are given as to kmb_append_events.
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
        let call = BlockingCall::new(appended_out).with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, Some(key), stream_id, expected_offset, events)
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
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, None, stream_id, expected_offset, events)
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
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        let key = AppendKey { producer_id: key_producer_id, sequence: key_sequence };
        let client = client::get(client)?;
        let events = packed_batch(data, data_len, lens, count, attributes)?;
        append(call, client, Some(key), stream_id, expected_offset, events)
    })
}

//! The append of the basic C API, which takes an array of pointers to events.

use std::mem::MaybeUninit;

use kimberlite_client::AppendOptions;
use kimberlite_wire::{Error, EventBatch, limit};

use super::append::append;
use super::append_options::WriteOptions;
use crate::boundary::arguments::{OutParam, bounded, null, slice};
use crate::boundary::boundary;
use crate::calls::Call;
use crate::generated::KMB_ANY_OFFSET;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};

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
        let mut core = AppendOptions::default();
        core.expected_offset = (expected_offset != KMB_ANY_OFFSET).then_some(expected_offset);
        let options = WriteOptions { core, reports_repeat: false };
        append(call, client, stream_id.into(), events, options)?;
        first_offset_out.write(appended.assume_init().first_offset);
        Ok(())
    })
}

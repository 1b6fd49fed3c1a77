//! The steps of a command on one or more aggregates.

use kimberlite_client::Stop;
use kimberlite_client::aggregate::{self, Command};
use kimberlite_wire::{CompletionKind, Error, limit};

use super::append::packed_batch;
use super::command_structs::{
    KmbCommand, KmbCommandPart, command_numbers, into_structs, structs_at,
};
use crate::boundary::arguments::{OutParam, bounded, null, slice};
use crate::boundary::boundary;
use crate::calls::{Call, CallResult, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::{CompletionPayload, KmbQueue};
use crate::results::{KmbPage, OwnedPage, step_pointer};

/// A step's page, which also owns the updated structs.
pub(super) struct Stepped {
    pub(super) page: ResultPointer<KmbPage>,
    pub(super) part_count: usize,
}

impl CallResult for Stepped {
    type Output = *mut KmbPage;

    fn into_output(self) -> *mut KmbPage {
        self.page.0
    }

    fn into_payload(self) -> CompletionPayload {
        let part_count = self.part_count as u64;
        let page = self.into_output();
        // SAFETY: the page has just been created.
        let address = unsafe { structs_of(page) }.expose_provenance();
        CompletionPayload { result: page.cast(), values: [address as u64, part_count, 0] }
    }
}

/// # Safety
/// The page must be that of a step, and not freed yet.
pub(super) unsafe fn structs_of(page: *const KmbPage) -> *const u64 {
    // SAFETY: the caller guarantees it.
    unsafe { (*page.cast::<OwnedPage>()).memory.1.as_ptr() }
}

/// Copies a struct that the step also returns, so both sides must agree on its size.
///
/// # Safety
/// The pointer must be NULL, or valid for reading as many bytes as its first field says.
unsafe fn read_exact<T: Copy>(name: &str, pointer: *const T) -> Result<T, Error> {
    if pointer.is_null() {
        return Err(null(name));
    }
    // SAFETY: the caller guarantees it.
    let size = unsafe { pointer.cast::<u32>().read_unaligned() };
    if size as usize != size_of::<T>() {
        return Err(Error::invalid(format!("{name}.size is {size}; set it to the struct's size")));
    }
    // SAFETY: the caller guarantees it.
    Ok(unsafe { pointer.read_unaligned() })
}

/// # Safety
/// As kmb_command_step says.
unsafe fn step(
    mut call: Call<Stepped>,
    client: *mut KmbClient,
    (command, parts, part_count): (*const KmbCommand, *const KmbCommandPart, usize),
    (text, text_len): (*const u8, usize),
    (data, data_len, lens): (*const u8, usize, *const u32),
) -> Result<(), Error> {
    bounded("the number of parts", part_count, limit::SUBJECT_CONDITIONS)?;
    let client = client::get(client)?;
    // SAFETY: the caller guarantees it.
    let (mut numbers, mut command, events) = unsafe {
        let parts = (0..part_count).map(|index| read_exact("parts", parts.wrapping_add(index)));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        let numbers = command_numbers(&read_exact("command", command)?, &parts);
        let command = Command::unpack(&numbers, slice("text", text, text_len)?)?;
        let count = usize::try_from(command.event_count()).unwrap_or(usize::MAX);
        let attributes = aggregate::packed_attributes(&numbers)?;
        let events = (count > 0).then(|| packed_batch(data, data_len, lens, count, attributes));
        (numbers, command, events.transpose()?)
    };
    let stop = call.cancelled_by_stop();
    call.run(client, async move |client, options| {
        let never = Stop::default();
        let stop = stop.as_deref().unwrap_or(&never);
        let page = aggregate::step(&client, stop, &mut command, events, &options).await?;
        command.update(&mut numbers);
        Ok(Stepped { page: step_pointer(page, into_structs(numbers)), part_count })
    })
}

/// Takes one step of a command that loads the states of its parts, decides, and appends to them
/// atomically. Call it in a loop. After each step:
///
/// 1. For each part, reset its state if it has KMB_PART_RESET, and apply its page_events events.
///    The page has the events of all parts in their order.
/// 2. With KMB_COMMAND_DONE, stop. If KMB_COMMAND_DECLINED is set too, the last decision stands.
/// 3. With KMB_COMMAND_DECIDE, decide, set each part's new_events, and pass the events to the next
///    step. If the decision fails or has no events, take that step without any, because the states
///    may have been stale.
///
/// Apply the events to a state either after KMB_COMMAND_COMMITTED, or before the step with
/// KMB_PART_MODIFIED. A step with events returns an empty page. After a conflict it pauses and
/// succeeds, or fails with OFFSET_MISMATCH or REMOVED if no attempt remains.
///
/// command, parts: both are updated on success. text: the request id, the fingerprint, then each
/// part's stream name, subject and summary types, and last the trace context. All but the
/// fingerprint are UTF-8. data, data_len, lens: the events of all parts in order, as for one call
/// of kmb_stream_append; the database sets their subjects, and adds to their metadata. page_out:
/// receives the page; the caller frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_command_step(
    client: *mut KmbClient,
    command: *mut KmbCommand,
    parts: *mut KmbCommandPart,
    part_count: usize,
    text: *const u8,
    text_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    call: *const KmbCallOptions,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("page_out", page_out)?).with_options(call)?;
        let structs = (command.cast_const(), parts.cast_const(), part_count);
        step(call, client, structs, (text, text_len), (data, data_len, lens))?;
        let (new_command, new_parts) =
            structs_at(structs_of(page_out.read_unaligned()), part_count);
        command.write_unaligned(*new_command);
        for (index, part) in new_parts.iter().enumerate() {
            parts.add(index).write_unaligned(*part);
        }
        Ok(())
    })
}

/// Submits kmb_command_step, which changes neither command nor parts. The completion's result: the
/// KmbPage. Its values: the address of the new KmbCommand, and the number of the new parts, which
/// follow it directly. They are valid as long as the page.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_command_step(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    command: *const KmbCommand,
    parts: *const KmbCommandPart,
    part_count: usize,
    text: *const u8,
    text_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadPage;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        step(call, client, (command, parts, part_count), (text, text_len), (data, data_len, lens))
    })
}

//! The steps of an aggregate's command.

use std::ffi::c_char;

use kimberlite_client::aggregate::{self, Scope};
use kimberlite_client::{Stop, StreamRef};
use kimberlite_wire::{CompletionKind, Error};

use super::append::read_batch;
use super::append_options::read_append_options;
use super::generated_options::KmbAppendOptions;
use crate::boundary::arguments::{OutParam, null, text};
use crate::boundary::boundary;
use crate::boundary::sized::read_sized;
use crate::calls::{Call, CallResult, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::{
    KMB_AGGREGATE_COMMITTED, KMB_AGGREGATE_DECIDE, KMB_AGGREGATE_MODIFIED, KMB_AGGREGATE_REPEATED,
    KMB_AGGREGATE_RESET, KMB_AGGREGATE_SKIP_REMOVED, KMB_AGGREGATE_SKIPPED, KMB_AGGREGATE_STARTED,
    KMB_AGGREGATE_UNCHECKED,
};
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::{CompletionPayload, KmbQueue};
use crate::results::{KmbAggregate, KmbPage, OwnedPage, step_pointer};

const FLAGS: u32 = KMB_AGGREGATE_SKIP_REMOVED
    | KMB_AGGREGATE_STARTED
    | KMB_AGGREGATE_RESET
    | KMB_AGGREGATE_DECIDE
    | KMB_AGGREGATE_COMMITTED
    | KMB_AGGREGATE_REPEATED
    | KMB_AGGREGATE_MODIFIED
    | KMB_AGGREGATE_UNCHECKED
    | KMB_AGGREGATE_SKIPPED;

/// A step's page, which also owns the new progress.
struct Step(ResultPointer<KmbPage>);

impl CallResult for Step {
    type Output = *mut KmbPage;

    fn into_output(self) -> *mut KmbPage {
        self.0.0
    }

    fn into_payload(self) -> CompletionPayload {
        let page = self.into_output();
        // SAFETY: the page has just been created.
        let address = unsafe { progress_of(page) }.expose_provenance();
        CompletionPayload { result: page.cast(), values: [address as u64, 0, 0] }
    }
}

/// # Safety
/// The page must be that of a step, and not freed yet.
unsafe fn progress_of(page: *const KmbPage) -> *const KmbAggregate {
    // SAFETY: the caller guarantees it.
    unsafe { &raw const (*page.cast::<OwnedPage>()).memory.1 }
}

/// # Safety
/// As kmb_aggregate_step says.
unsafe fn step(
    mut call: Call<Step>,
    client: *mut KmbClient,
    stream_id: u64,
    (subject, subject_len): (*const c_char, usize),
    (data, data_len, lens, count): (*const u8, usize, *const u32, usize),
    options: *const KmbAppendOptions,
    progress: *const KmbAggregate,
) -> Result<(), Error> {
    if progress.is_null() {
        return Err(null("aggregate"));
    }
    // The blocking function writes the whole struct.
    // SAFETY: the caller guarantees it.
    if (unsafe { progress.cast::<u32>().read_unaligned() } as usize) < size_of::<KmbAggregate>() {
        return Err(Error::invalid("aggregate.size is too small; set it to the struct's size"));
    }
    let client = client::get(client)?;
    // SAFETY: the caller guarantees it.
    let (stream, subject, events, append, progress) = unsafe {
        let (stream, append, packing) = read_append_options(stream_id, options)?;
        let subject = text("subject", subject, subject_len).map(|text| {
            // An empty subject is an error, because ignoring it would select the whole stream.
            (!subject.is_null()).then(|| text.to_owned())
        })?;
        let progress = <[u64; 9]>::from(read_sized(progress, FLAGS)?).into();
        let events = (count != 0).then(|| read_batch(data, data_len, lens, count, packing));
        (StreamRef::from(stream), subject, events.transpose()?, append.core, progress)
    };
    let stop = call.cancelled_by_stop();
    call.run(client, async move |client, options| {
        let never = Stop::default();
        let stop = stop.as_deref().unwrap_or(&never);
        let scope = Scope { stream: &stream, subject: subject.as_deref(), append: &append };
        let (page, next) =
            aggregate::step(&client, stop, scope, progress, events, &options).await?;
        Ok(Step(step_pointer(page, <[u64; 9]>::from(next).into())))
    })
}

/// Takes one step of a command that loads a state, decides and appends. Without events, it reads
/// the next page; the first step also validates a saved state. With events, it appends them unless
/// the aggregate has changed, and returns an empty page. After a conflict it pauses and succeeds,
/// or fails with OFFSET_MISMATCH or REMOVED if no attempt remains.
///
/// After each step, reset the state if aggregate.flags has KMB_AGGREGATE_RESET, and apply the page.
/// With KMB_AGGREGATE_COMMITTED, apply the appended events and stop. With KMB_AGGREGATE_DECIDE,
/// decide, and pass the events to the next step, but stop if KMB_AGGREGATE_REPEATED is set too.
/// Otherwise take the next step without events. To reject a bad event before it is stored, apply the
/// events to the state before that step instead, and set KMB_AGGREGATE_MODIFIED.
///
/// subject: subject_len bytes of UTF-8, or NULL for the whole stream. data, lens, count: as for
/// kmb_stream_append, or count is 0; with a subject, the library sets it, and adds to the metadata.
/// options: may be NULL; the key, conditions, history_position and idempotency must be unset. Its
/// expected offset is the version that the state must have: 0 without events, and otherwise
/// last_offset + 1 + last_timestamp_ns / 1000.
/// Its read_position omits the events after that position, and then nothing can be appended.
/// aggregate: the progress, which is updated on success. page_out: receives the page; the caller
/// frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_aggregate_step(
    client: *mut KmbClient,
    stream_id: u64,
    subject: *const c_char,
    subject_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    options: *const KmbAppendOptions,
    aggregate: *mut KmbAggregate,
    call: *const KmbCallOptions,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("page_out", page_out)?).with_options(call)?;
        let events = (data, data_len, lens, count);
        step(call, client, stream_id, (subject, subject_len), events, options, aggregate)?;
        let size = aggregate.cast::<u32>().read_unaligned();
        aggregate.write_unaligned(KmbAggregate { size, ..*progress_of(page_out.read_unaligned()) });
        Ok(())
    })
}

/// Submits kmb_aggregate_step, which does not change aggregate. The completion's result: the
/// KmbPage. Its first value: the address of the new KmbAggregate, which is valid as long as the
/// page.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_aggregate_step(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    subject: *const c_char,
    subject_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    options: *const KmbAppendOptions,
    aggregate: *const KmbAggregate,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadPage;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let events = (data, data_len, lens, count);
        step(call, client, stream_id, (subject, subject_len), events, options, aggregate)
    })
}

//! Appending to several streams, all or nothing.

use kimberlite_client::{AppendOptions, Stop, Transaction};
use kimberlite_wire::{CompletionKind, Error, StreamAppend, StreamOffset, TransactRequest, limit};

use super::append::packed_batch;
use super::append_options::read_transact_options;
use super::generated_options::KmbAppendOptions;
use crate::boundary::arguments::{OutParam, bounded, slice};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbTransacted, transacted_pointer};

/// An append or a condition of a transaction.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbStreamPart {
    /// The stream, or 0 if the option stream_names has its name.
    pub stream_id: u64,
    /// The next offset that it must have; for an append also KMB_ANY_OFFSET.
    pub offset: u64,
    /// For an append, how many events it has; for a condition 0.
    pub count: u64,
}

/// # Safety
/// As kmb_transact_with says.
unsafe fn transaction_of(
    (parts, append_count, unchanged_count): (*const KmbStreamPart, usize, usize),
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    attributes: u32,
    has_names: bool,
) -> Result<Transaction, Error> {
    let (what, count) = (
        "the number of the transaction's appends and conditions",
        append_count.saturating_add(unchanged_count),
    );
    bounded(what, count, limit::TRANSACTION_STREAMS)?;
    // SAFETY: the caller's promise.
    let (appends, unchanged) = unsafe { slice("parts", parts, count)? }.split_at(append_count);
    if unchanged.iter().any(|part| part.count != 0) {
        return Err(Error::invalid(
            "the count of a condition is not 0; appends come first in parts",
        ));
    }
    let events = appends.iter().map(|part| part.count).fold(0, u64::saturating_add);
    let events = usize::try_from(events).unwrap_or(usize::MAX);
    bounded("the number of events", events, limit::BATCH_EVENTS)?;
    let append = |part: &KmbStreamPart| StreamAppend {
        stream_id: part.stream_id,
        expected_offset: part.offset,
        count: part.count as u32,
    };
    let condition =
        |part: &KmbStreamPart| StreamOffset { stream_id: part.stream_id, offset: part.offset };
    let (appends, unchanged) =
        (appends.iter().map(append).collect(), unchanged.iter().map(condition).collect());
    let request = TransactRequest { appends, unchanged, ..TransactRequest::default() };
    // Parts with names all have the id 0, so the core checks them later.
    if !has_names {
        request.check()?;
    }
    // SAFETY: the caller's promise.
    let events = unsafe { packed_batch(data, data_len, lens, events, attributes)? };
    Ok(Transaction::from_parts(request.appends, request.unchanged, events))
}

fn transact(
    mut call: Call<ResultPointer<KmbTransacted>>,
    client: *mut KmbClient,
    append: AppendOptions,
    transaction: Transaction,
) -> Result<(), Error> {
    let stop = call.cancelled_by_stop();
    call.run(client::get(client)?, async move |client, options| {
        let never = Stop::default();
        let stop = stop.as_deref().unwrap_or(&never);
        client.transact_with(stop, transaction, &append, &options).await.map(transacted_pointer)
    })
}

/// Appends to several streams atomically if all conditions hold, at a position of its own.
/// Otherwise the error is OFFSET_MISMATCH, and kmb_detail_stream_id returns the stream.
///
/// parts: append_count appends to distinct streams, then unchanged_count conditions. data,
/// data_len, lens: the events of all appends in order, as for one call of kmb_stream_append.
/// options: may be NULL. transacted_out: receives the result; free it with kmb_transacted_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_transact_with(
    client: *mut KmbClient,
    parts: *const KmbStreamPart,
    append_count: usize,
    unchanged_count: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    options: *const KmbAppendOptions,
    call: *const KmbCallOptions,
    transacted_out: *mut *mut KmbTransacted,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let transacted_out = OutParam::new("transacted_out", transacted_out)?;
        let call = Call::blocking(transacted_out).with_options(call)?;
        let (options, attributes) = read_transact_options(options)?;
        let parts = (parts, append_count, unchanged_count);
        let has_names = options.stream_names.is_some();
        let transaction = transaction_of(parts, data, data_len, lens, attributes, has_names)?;
        transact(call, client, options, transaction)
    })
}

/// Submits kmb_transact_with. The completion's result: the KmbTransacted.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_transact_with(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    parts: *const KmbStreamPart,
    append_count: usize,
    unchanged_count: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    options: *const KmbAppendOptions,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Transact;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let (options, attributes) = read_transact_options(options)?;
        let parts = (parts, append_count, unchanged_count);
        let has_names = options.stream_names.is_some();
        let transaction = transaction_of(parts, data, data_len, lens, attributes, has_names)?;
        transact(call, client, options, transaction)
    })
}

//! Reading one page of events.

use kimberlite_client::StreamId;
use kimberlite_wire::{CompletionKind, Error};

use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{BlockingCall, Call, KmbCallOptions, SubmittedCall};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer};

fn read_page(
    call: impl Call<ResultPointer<KmbPage>>,
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    max_events: u64,
    max_bytes: u64,
) -> Result<(), Error> {
    let stream = StreamId(stream_id);
    call.run(client::get(client)?, async move |client, options| {
        let page = client.read(stream, from_offset, max_events, max_bytes, &options).await?;
        Ok(page_pointer(Some(page)))
    })
}

/// Reads a page of events in order, as many as the bounds allow. At the end of the stream the page
/// is empty; beyond it, OFFSET_OUT_OF_RANGE.
///
/// max_events: at least 1. max_bytes: at most about this many bytes of data, but at least one
/// event; 0 for the limit. page_out: receives the page; the caller frees it with kmb_page_free.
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
        let call = BlockingCall::new(OutParam::new("page_out", page_out)?).with_options(call)?;
        read_page(call, client, stream_id, from_offset, max_events, max_bytes)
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
        let call = SubmittedCall::new(queue, kind, tag, operation_out)?.with_options(call)?;
        read_page(call, client, stream_id, from_offset, max_events, max_bytes)
    })
}

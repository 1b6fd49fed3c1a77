//! Reading one page of events.

use kimberlite_client::ReadOptions;
use kimberlite_wire::{CompletionKind, Error};

use super::generated_options::KmbReadOptions;
use super::options::read_selection;
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::boundary::stream_argument::StreamArgument;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer};

fn read(
    call: Call<ResultPointer<KmbPage>>,
    client: *mut KmbClient,
    stream: StreamArgument,
    read: ReadOptions,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        let page = match stream {
            StreamArgument::Id(id) => client.read_with(id, &read, &options).await?,
            StreamArgument::Name(name) => client.read_named(&name, &read, &options).await?,
        };
        Ok(page_pointer(Some(page)))
    })
}

/// Reads one page, forwards or backwards. It is empty only if no matching event remains. Continue
/// at the page's next_offset. An offset beyond the end of the stream is OFFSET_OUT_OF_RANGE.
///
/// page_out: receives the page; the caller frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_stream_read(
    client: *mut KmbClient,
    stream_id: u64,
    options: *const KmbReadOptions,
    call: *const KmbCallOptions,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("page_out", page_out)?).with_options(call)?;
        let (stream, selection) = read_selection(stream_id, options)?;
        read(call, client, stream, selection)
    })
}

/// Submits kmb_stream_read. The completion's result: the KmbPage.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_stream_read(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    options: *const KmbReadOptions,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadPage;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let (stream, selection) = read_selection(stream_id, options)?;
        read(call, client, stream, selection)
    })
}

//! Readers: a stream page by page.

use std::sync::Arc;

use kimberlite_client::{CallOptions, Pages, StreamId};
use kimberlite_wire::{CompletionKind, Error};

use super::filter::{KmbFilter, read_filter};
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{BlockingCall, Call, KmbCallOptions, SubmittedCall, read_options};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, ClientState, KmbClient};
use crate::objects::closable::Closable;
use crate::objects::reader::{KmbReader, READERS, ReaderState, close, get};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer};

fn pages(
    client: &ClientState,
    stream_id: u64,
    from_offset: u64,
    page_events: u64,
    options: CallOptions,
) -> Result<Pages, Error> {
    if page_events == 0 {
        return Err(Error::invalid("page_events is 0; ask for at least 1 event"));
    }
    Ok(client.pages(StreamId(stream_id), from_offset, page_events).with_options(options))
}

fn insert(client: Arc<ClientState>, pages: Pages) -> Result<*mut KmbReader, Error> {
    READERS.insert(Arc::new(ReaderState { client, pages: Closable::new("reader", pages) }))
}

fn next_page(call: impl Call<ResultPointer<KmbPage>>, reader: *mut KmbReader) -> Result<(), Error> {
    call.run(get(reader)?, async move |reader, _| Ok(page_pointer(reader.next().await?)))
}

/// Makes a reader of a stream. This sends no request yet, so an error about the stream or the
/// offset comes with the first page.
///
/// page_events: at most this many events a page, at least 1. call: holds for each page.
/// reader_out: receives the reader; the caller closes it with kmb_reader_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_new(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    page_events: u64,
    call: *const KmbCallOptions,
    reader_out: *mut *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let client = client::get(client)?;
        let reader_out = OutParam::new("reader_out", reader_out)?;
        let pages = pages(&client, stream_id, from_offset, page_events, read_options(call)?)?;
        insert(client, pages).map(|reader| reader_out.write(reader))
    })
}

/// kmb_reader_new for the events that pass a filter, whose pages are those of kmb_read_filtered.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_new_filtered(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    filter: *const KmbFilter,
    page_events: u64,
    call: *const KmbCallOptions,
    reader_out: *mut *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let client = client::get(client)?;
        let reader_out = OutParam::new("reader_out", reader_out)?;
        let pages = pages(&client, stream_id, from_offset, page_events, read_options(call)?)?;
        insert(client, pages.with_filter(read_filter(filter)?))
            .map(|reader| reader_out.write(reader))
    })
}

/// The next page. From the end of the stream on it is NULL, with OK. After an error the next call
/// tries the same page again.
///
/// page_out: receives the page; the caller frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_next(
    reader: *mut KmbReader,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        next_page(BlockingCall::new(OutParam::new("page_out", page_out)?), reader)
    })
}

/// Submits kmb_reader_next. The completion's result: the KmbPage, NULL at the end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_reader_next(
    reader: *mut KmbReader,
    queue: *mut KmbQueue,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = SubmittedCall::new(queue, CompletionKind::ReaderNext, tag, operation_out)?;
        next_page(call, reader)
    })
}

/// Closes a reader. A waiting call gets CLOSED; pages stay valid. A second close is harmless.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_close(
    reader: *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, { close(reader) })
}

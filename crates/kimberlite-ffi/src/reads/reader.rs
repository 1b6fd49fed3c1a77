//! Readers: a stream page by page.

use std::sync::Arc;

use kimberlite_client::ReadOptions;
use kimberlite_wire::{CompletionKind, Error};

use super::generated_options::KmbReadOptions;
use super::options::read_selection;
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::boundary::stream_argument::StreamArgument;
use crate::calls::{Call, KmbCallOptions, read_options};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::objects::closable::Closable;
use crate::objects::reader::{KmbReader, READERS, ReaderState, close, get};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer};

/// # Safety
/// The pointers must be valid as kmb_reader_open describes.
unsafe fn open_reader(
    client: *mut KmbClient,
    stream: StreamArgument,
    read: ReadOptions,
    call: *const KmbCallOptions,
    reader_out: *mut *mut KmbReader,
) -> Result<(), Error> {
    let client = client::get(client)?;
    // SAFETY: guaranteed by the caller.
    let (reader_out, call) =
        unsafe { (OutParam::new("reader_out", reader_out)?, read_options(call)?) };
    if read.max_events == 0 {
        return Err(Error::invalid("page_events is 0; it must be at least 1"));
    }
    let pages = match stream {
        StreamArgument::Id(id) => client.pages_with(id, read),
        StreamArgument::Name(name) => client.pages_named(&name, read),
    };
    let reader = ReaderState { client, pages: Closable::new("reader", pages.with_options(call)) };
    READERS.insert(Arc::new(reader)).map(|reader| reader_out.write(reader))
}

fn next_page(call: Call<ResultPointer<KmbPage>>, reader: *mut KmbReader) -> Result<(), Error> {
    call.run(get(reader)?, async move |reader, _| Ok(page_pointer(reader.next().await?)))
}

/// Creates a reader that returns a stream page by page. It sends no request yet, so the first page
/// reports an invalid stream or offset. The size limits and the call options apply to each page.
///
/// reader_out: receives the reader; the caller closes it with kmb_reader_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_open(
    client: *mut KmbClient,
    stream_id: u64,
    options: *const KmbReadOptions,
    call: *const KmbCallOptions,
    reader_out: *mut *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let (stream, selection) = read_selection(stream_id, options)?;
        open_reader(client, stream, selection, call, reader_out)
    })
}

/// Returns the next page, or NULL with OK at the end of the stream. After an error, the next call
/// retries the same page.
///
/// page_out: receives the page; the caller frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_next(
    reader: *mut KmbReader,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        next_page(Call::blocking(OutParam::new("page_out", page_out)?), reader)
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
        let call = Call::submitted(queue, CompletionKind::ReaderNext, tag, operation_out)?;
        next_page(call, reader)
    })
}

/// Closes a reader. A waiting call gets CLOSED; pages stay valid. Closing it again has no effect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_close(
    reader: *mut KmbReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, { close(reader) })
}

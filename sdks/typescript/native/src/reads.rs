//! Reads of one page, and readers of a whole stream.

use kimberlite_ffi::{
    KmbReadOptions, kmb_reader_close, kmb_reader_open, kmb_submit_reader_next,
    kmb_submit_stream_read,
};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

use crate::calls::{Queue, handle, reading, start};
use crate::failure::{Failure, call};
use crate::filters::{Filter, with_filter};
use crate::js_thread::Started;
use crate::numbers::U64;
use crate::pages::page_tag;
use crate::stream::Stream;

/// The result points into `stream`.
fn range(
    stream: &Stream,
    from: U64,
    events: U64,
    bytes: U64,
    flags: u32,
    numbers: Option<Vec<U64>>,
) -> KmbReadOptions {
    let (stream_name, stream_name_len) = stream.raw_name();
    KmbReadOptions {
        from_offset: from.0,
        max_events: events.0,
        max_bytes: bytes.0,
        stream_name,
        stream_name_len,
        ..KmbReadOptions::from_packed(flags, numbers.into_iter().flatten().map(|n| n.0))
    }
}

#[napi]
impl Queue {
    /// Reads a page of events.
    #[napi]
    pub fn read(
        &self,
        client: U64,
        stream: Stream,
        zero_copy: bool,
        timeout_ms: U64,
        tag: u32,
        from_offset: U64,
        max_events: U64,
        max_bytes: U64,
        filter: Option<Filter>,
        min_position: U64,
        stale: bool,
        flags: u32,
        numbers: Option<Vec<U64>>,
    ) -> Started {
        let range = range(&stream, from_offset, max_events, max_bytes, flags, numbers);
        let (call, tag) = (reading(timeout_ms, min_position, stale), page_tag(tag, zero_copy));
        with_filter(filter, |filter| {
            let options = KmbReadOptions { filter, ..range };
            start!(self, kmb_submit_stream_read(client, stream.id, &options), call, tag)
        })
    }

    /// Opens a reader of a stream and returns its handle.
    #[napi]
    pub fn reader(
        &self,
        client: U64,
        stream: Stream,
        timeout_ms: U64,
        from_offset: U64,
        max_events: U64,
        max_bytes: U64,
        filter: Option<Filter>,
        min_position: U64,
        stale: bool,
        flags: u32,
        numbers: Option<Vec<U64>>,
    ) -> Either<U64, Failure> {
        let range = range(&stream, from_offset, max_events, max_bytes, flags, numbers);
        let (each, mut reader) = (reading(timeout_ms, min_position, stale), std::ptr::null_mut());
        let opened = with_filter(filter, |filter| {
            let options = KmbReadOptions { filter, ..range };
            // SAFETY: handles are looked up and never followed, and the options outlive the call.
            call(|detail| unsafe {
                kmb_reader_open(handle(client), stream.id, &options, &each, &mut reader, detail)
            })
        });
        opened.map_or_else(Either::B, |()| Either::A(U64(reader.addr() as u64)))
    }

    /// Reads the next page of a reader.
    #[napi]
    pub fn reader_next(&self, reader: U64, zero_copy: bool, tag: u32) -> Started {
        let (queue, tag) = (self.thread.queue, page_tag(tag, zero_copy));
        // SAFETY: handles are looked up and never followed; `start` provides the outputs.
        self.thread.start(|operation, detail| unsafe {
            kmb_submit_reader_next(handle(reader), queue, tag, operation, detail)
        })
    }

    /// Closes a reader.
    #[napi]
    pub fn reader_close(&self, reader: U64) {
        // SAFETY: handles are looked up and never followed.
        unsafe { kmb_reader_close(handle(reader), std::ptr::null_mut()) };
    }
}

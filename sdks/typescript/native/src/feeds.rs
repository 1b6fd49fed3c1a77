//! Queries, cursors, readers and subscriptions: whatever gives rows or pages one after the other.

use kimberlite_ffi::{
    KmbQueryParam, kmb_cursor_close, kmb_cursor_schema, kmb_reader_close, kmb_reader_new,
    kmb_reader_new_filtered, kmb_submit_cursor_next, kmb_submit_query, kmb_submit_query_cursor,
    kmb_submit_reader_next, kmb_submit_subscribe, kmb_submit_subscribe_filtered,
    kmb_submit_subscription_next, kmb_subscription_close,
};
use napi::Result;
use napi::bindgen_prelude::{ArrayBuffer, Either};
use napi_derive::napi;

use crate::calls::{Queue, deadline, handle, reading, start};
use crate::failure::{Failure, call};
use crate::filters::Filter;
use crate::js_thread::Started;
use crate::numbers::U64;
use crate::params::Param;
use crate::query_rows::{self, Schema};

// SAFETY, for every block of this file without a comment of its own: handles are looked up and
// never followed; texts, parameters and options live until the call returns, which copies them; the
// outputs are those that `JsThread::start` gives.
#[allow(clippy::undocumented_unsafe_blocks)]
#[napi]
impl Queue {
    /// Runs a statement, for a whole result or a cursor.
    #[napi]
    pub fn query(
        &self,
        client: U64,
        cursor: bool,
        sql: String,
        params: Vec<Param>,
        at_kind: u8,
        at: U64,
        min_position: U64,
        stale: bool,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let params: Vec<KmbQueryParam> = params.iter().map(Param::raw).collect();
        let submit = if cursor { kmb_submit_query_cursor } else { kmb_submit_query };
        start!(
            self,
            submit(
                client,
                sql.as_ptr().cast(),
                sql.len(),
                params.as_ptr(),
                params.len(),
                at_kind,
                at.0
            ),
            reading(timeout_ms, min_position, stale),
            tag
        )
    }

    /// The columns and the position of a cursor.
    #[napi]
    pub fn cursor_schema(&self, cursor: U64) -> Either<Schema, Failure> {
        let mut result = std::ptr::null_mut();
        let told = call(|detail| unsafe { kmb_cursor_schema(handle(cursor), &mut result, detail) })
            .and_then(|()| unsafe { query_rows::schema(result) });
        told.map_or_else(Either::B, Either::A)
    }

    /// The next rows of a cursor.
    #[napi]
    pub fn cursor_next(&self, cursor: U64, tag: u32) -> Started {
        let queue = self.thread.queue;
        self.thread.start(|operation, detail| unsafe {
            kmb_submit_cursor_next(handle(cursor), queue, u64::from(tag), operation, detail)
        })
    }

    /// Closes a cursor.
    #[napi]
    pub fn cursor_close(&self, cursor: U64) {
        unsafe { kmb_cursor_close(handle(cursor), std::ptr::null_mut()) };
    }

    /// Makes a reader of a stream and returns its handle.
    #[napi]
    pub fn reader(
        &self,
        client: U64,
        stream_id: U64,
        from_offset: U64,
        filter: Option<Filter>,
        page_events: U64,
        timeout_ms: U64,
    ) -> Either<U64, Failure> {
        let (mut reader, options) = (std::ptr::null_mut(), deadline(timeout_ms));
        let (client, stream, from, events) =
            (handle(client), stream_id.0, from_offset.0, page_events.0);
        let made = call(|detail| match filter {
            None => unsafe {
                kmb_reader_new(client, stream, from, events, &options, &mut reader, detail)
            },
            Some(filter) => filter.with_raw(|filter| unsafe {
                kmb_reader_new_filtered(
                    client,
                    stream,
                    from,
                    filter,
                    events,
                    &options,
                    &mut reader,
                    detail,
                )
            }),
        });
        made.map_or_else(Either::B, |()| Either::A(U64(reader.addr() as u64)))
    }

    /// The next page of a reader, in `memory` if that is given and large enough. Nobody else may
    /// use it until the page has come.
    #[napi]
    pub fn reader_next(
        &self,
        reader: U64,
        tag: u32,
        memory: Option<ArrayBuffer<'_>>,
    ) -> Result<Started> {
        let (queue, tag) = (self.thread.queue, u64::from(tag));
        if let Some(memory) = memory {
            self.thread.lend(tag, &memory)?;
        }
        let started = self.thread.start(|operation, detail| unsafe {
            kmb_submit_reader_next(handle(reader), queue, tag, operation, detail)
        });
        if matches!(started, Either::B(_)) {
            self.thread.take_lent(tag)?;
        }
        Ok(started)
    }

    /// Closes a reader.
    #[napi]
    pub fn reader_close(&self, reader: U64) {
        unsafe { kmb_reader_close(handle(reader), std::ptr::null_mut()) };
    }

    /// Subscribes to a stream.
    #[napi]
    pub fn subscribe(
        &self,
        client: U64,
        stream_id: U64,
        from_offset: U64,
        filter: Option<Filter>,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (stream, from, call) = (stream_id.0, from_offset.0, deadline(timeout_ms));
        match filter {
            None => start!(self, kmb_submit_subscribe(client, stream, from), call, tag),
            Some(filter) => filter.with_raw(|filter| {
                start!(self, kmb_submit_subscribe_filtered(client, stream, from, filter), call, tag)
            }),
        }
    }

    /// The next page of a subscription.
    #[napi]
    pub fn subscription_next(&self, subscription: U64, timeout_ms: U64, tag: u32) -> Started {
        let queue = self.thread.queue;
        let (subscription, tag) = (handle(subscription), u64::from(tag));
        self.thread.start(|operation, detail| unsafe {
            kmb_submit_subscription_next(subscription, queue, timeout_ms.0, tag, operation, detail)
        })
    }

    /// Closes a subscription.
    #[napi]
    pub fn subscription_close(&self, subscription: U64) {
        unsafe { kmb_subscription_close(handle(subscription), std::ptr::null_mut()) };
    }
}

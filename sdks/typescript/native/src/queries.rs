//! Queries and cursors.

use kimberlite_ffi::{
    KmbQueryParam, kmb_cursor_close, kmb_cursor_schema, kmb_submit_cursor_next, kmb_submit_query,
    kmb_submit_query_cursor,
};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

use crate::calls::{Queue, handle, reading, start};
use crate::failure::{Failure, call};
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
}

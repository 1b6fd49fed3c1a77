//! Cursors: the rows of a query in batches.

use std::ffi::c_char;
use std::sync::Arc;

use kimberlite_wire::{CompletionKind, Error};

use super::{KmbQueryParam, Statement, at_of};
use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::objects::cursor::{CURSORS, CursorState, KmbCursor, close, get};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbQueryResult, result_pointer};

fn query_cursor(
    call: Call<ResultPointer<KmbCursor>>,
    client: *mut KmbClient,
    statement: Statement,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        let Statement { bound, at } = statement;
        let rows = client.query_cursor(&bound.sql, &bound.params, at, &options).await?;
        Ok(ResultPointer(CURSORS.insert(Arc::new(CursorState::new(client, rows)))?))
    })
}

fn next_batch(
    call: Call<ResultPointer<KmbQueryResult>>,
    cursor: *mut KmbCursor,
) -> Result<(), Error> {
    call.run(get(cursor)?, async move |cursor, _| match cursor.next().await? {
        Some(batch) => result_pointer(&batch),
        None => Ok(ResultPointer(std::ptr::null_mut())),
    })
}

/// Runs one SELECT statement and returns its rows in batches, with bounded memory. The query
/// advances only as the caller consumes them. The call's deadline applies to the first response and
/// to each batch, and the database's query timeout to the whole query.
///
/// The arguments are those of kmb_query. cursor_out: receives the cursor; the caller closes it with
/// kmb_cursor_close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_cursor(
    client: *mut KmbClient,
    sql: *const c_char,
    sql_len: usize,
    params: *const KmbQueryParam,
    param_count: usize,
    at_kind: u8,
    at: u64,
    call: *const KmbCallOptions,
    cursor_out: *mut *mut KmbCursor,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("cursor_out", cursor_out)?).with_options(call)?;
        let statement = Statement::new((sql, sql_len), (params, param_count), at_of(at_kind, at)?)?;
        query_cursor(call, client, statement)
    })
}

/// Submits kmb_query_cursor. The completion's result: the KmbCursor.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_query_cursor(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    sql: *const c_char,
    sql_len: usize,
    params: *const KmbQueryParam,
    param_count: usize,
    at_kind: u8,
    at: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::QueryCursor;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let statement = Statement::new((sql, sql_len), (params, param_count), at_of(at_kind, at)?)?;
        query_cursor(call, client, statement)
    })
}

/// The cursor's columns and position, as a result without rows. This does not wait.
///
/// result_out: receives the result; the caller frees it with kmb_query_result_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cursor_schema(
    cursor: *mut KmbCursor,
    result_out: *mut *mut KmbQueryResult,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let cursor = get(cursor)?;
        let result_out = OutParam::new("result_out", result_out)?;
        result_out.write(result_pointer(&cursor.schema)?.0);
        Ok(())
    })
}

/// Returns the next batch of rows as a separate result, or NULL with OK after the last. After a
/// TIMEOUT, the query is stopped, and the next call gets CLOSED.
///
/// result_out: receives the result; the caller frees it with kmb_query_result_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cursor_next(
    cursor: *mut KmbCursor,
    result_out: *mut *mut KmbQueryResult,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        next_batch(Call::blocking(OutParam::new("result_out", result_out)?), cursor)
    })
}

/// Submits kmb_cursor_next. The completion's result: the KmbQueryResult, NULL after the last.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_cursor_next(
    cursor: *mut KmbCursor,
    queue: *mut KmbQueue,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::submitted(queue, CompletionKind::CursorNext, tag, operation_out)?;
        next_batch(call, cursor)
    })
}

/// Closes a cursor and stops its query. A waiting call gets CLOSED; batches stay valid. Closing it
/// again has no effect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cursor_close(
    cursor: *mut KmbCursor,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, { close(cursor) })
}

//! SQL: running statements with their parameters, for a whole result or for a cursor. Only the
//! exports are used from outside.

mod cursor;
mod labels;
mod mask;
mod times;

use std::ffi::c_char;

use kimberlite_client::{At, BoundStatement, LabeledParam, bind_labeled};
use kimberlite_wire::{CompletionKind, Error, Value, limit};

pub use cursor::*;
pub use mask::*;
pub use times::*;

use self::labels::labeled;
use crate::boundary::arguments::{OutParam, bounded, c_text, slice, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::{
    KMB_AT_NOW, KMB_AT_POSITION, KMB_AT_TIMESTAMP, KMB_PARAM_BOOL, KMB_PARAM_BYTES,
    KMB_PARAM_DURATION, KMB_PARAM_FLOAT64, KMB_PARAM_INT64, KMB_PARAM_LABEL, KMB_PARAM_NAME,
    KMB_PARAM_NANOSECONDS, KMB_PARAM_NULL, KMB_PARAM_STRING, KMB_PARAM_TEXT, KMB_PARAM_TIME_OF_DAY,
};
use crate::numbers::{KmbError, KmbParamType};
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbQueryResult, result_pointer};

/// The bytes of a parameter.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbBytes {
    /// The bytes; may be NULL if len is 0.
    pub data: *const u8,
    /// How many there are.
    pub len: usize,
}

/// The value of a parameter; its type says which member is set.
#[repr(C)]
#[derive(Clone, Copy)]
pub union KmbParamValue {
    /// KMB_PARAM_INT64 and KMB_PARAM_NANOSECONDS.
    pub i64: i64,
    /// KMB_PARAM_STRING: NUL-terminated UTF-8.
    pub str: *const c_char,
    /// KMB_PARAM_BYTES, KMB_PARAM_TEXT, KMB_PARAM_NAME, KMB_PARAM_LABEL, KMB_PARAM_DURATION and
    /// KMB_PARAM_TIME_OF_DAY.
    pub bytes: KmbBytes,
    /// KMB_PARAM_BOOL: 0 is false, anything else true.
    pub boolean: bool,
    /// KMB_PARAM_FLOAT64.
    pub f64: f64,
}

/// A parameter of a statement, for `?` in order or `?1` by number. The call copies it.
///
/// For named parameters such as `:patient`, precede every value with a KMB_PARAM_NAME entry. The
/// pairs may be in any order. A missing, unknown or repeated name is INVALID_ARGUMENT.
///
/// For an enum, follow its number with a KMB_PARAM_LABEL entry for each string that stands for it.
/// The parameter then equals the number and exactly those strings. With a 0.1.0 server, it equals
/// only the number, and the library logs a warning.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbQueryParam {
    /// The type of the value.
    pub r#type: KmbParamType,
    /// The value; ignored for KMB_PARAM_NULL.
    pub value: KmbParamValue,
}

/// Copies a parameter's value.
///
/// # Safety
/// The member for the parameter's type must be set, and its pointer be as [`KmbParamValue`] says.
unsafe fn value(index: usize, param: &KmbQueryParam) -> Result<Value, Error> {
    let name = || format!("params[{index}]");
    // SAFETY: the caller's promise, for every member.
    unsafe {
        Ok(match param.r#type {
            KMB_PARAM_INT64 | KMB_PARAM_NANOSECONDS => Value::Int64(param.value.i64),
            KMB_PARAM_STRING => Value::String(c_text(&name(), param.value.str)?.to_string()),
            KMB_PARAM_BYTES => {
                let bytes = param.value.bytes;
                let what = format!("the length of {} in bytes", name());
                bounded(&what, bytes.len, limit::REQUEST_FRAME_BYTES)?;
                Value::Bytes(slice(&name(), bytes.data, bytes.len)?.to_vec())
            }
            KMB_PARAM_TEXT | KMB_PARAM_LABEL | KMB_PARAM_DURATION | KMB_PARAM_TIME_OF_DAY => {
                let bytes = param.value.bytes;
                Value::String(text(&name(), bytes.data.cast(), bytes.len)?.to_string())
            }
            // C may put any byte into a bool, but a Rust bool must be 0 or 1.
            KMB_PARAM_BOOL => {
                Value::Bool((&raw const param.value.boolean).cast::<u8>().read() != 0)
            }
            KMB_PARAM_NULL => Value::Null,
            KMB_PARAM_FLOAT64 => Value::Float64(param.value.f64),
            other => {
                let detail = format!("{}.type is {other}; it must be one of KMB_PARAM_*", name());
                return Err(Error::invalid(detail));
            }
        })
    }
}

/// Copies the values of `count` entries, in the order of the statement's placeholders.
///
/// # Safety
/// As [`value`], for each of them.
unsafe fn bind(
    sql: &str,
    params: *const KmbQueryParam,
    count: usize,
) -> Result<BoundStatement, Error> {
    // SAFETY: the caller's promise.
    let is_named = count as u64 <= 2 * limit::QUERY_PARAMS
        && unsafe { slice("params", params, count.min(1)) }
            .is_ok_and(|first| first.iter().any(|param| param.r#type == KMB_PARAM_NAME));
    let value_count = if is_named { count / 2 } else { count };
    bounded("the number of parameters", value_count, limit::QUERY_PARAMS)?;
    // SAFETY: the caller's promise.
    let params = unsafe { slice("params", params, count)? };
    let (mut names, mut values) = (Vec::new(), Vec::with_capacity(value_count));
    for (index, param) in params.iter().enumerate() {
        if param.r#type != KMB_PARAM_NAME {
            // SAFETY: the caller's promise.
            let value = unsafe { value(index, param)? };
            match values.last_mut() {
                _ if param.r#type != KMB_PARAM_LABEL => {
                    values.push(labeled(index, param.r#type, value)?)
                }
                Some(LabeledParam { labels, .. }) => labels.push(value),
                None => return Err(Error::invalid("params[0] is a label, but follows no value")),
            }
            continue;
        }
        let entry = format!("params[{index}]");
        let next = params.get(index + 1).map(|next| next.r#type);
        if matches!(next, None | Some(KMB_PARAM_NAME | KMB_PARAM_LABEL)) {
            return Err(Error::invalid(format!("{entry} is a name, but no value follows it")));
        }
        // SAFETY: the caller's promise.
        let name = unsafe { text(&entry, param.value.bytes.data.cast(), param.value.bytes.len)? };
        names.push(name.to_string());
    }
    bind_labeled(sql, &names, values)
}

/// The state that a statement sees.
fn at_of(at_kind: u8, at: u64) -> Result<At, Error> {
    match at_kind {
        KMB_AT_NOW => Ok(At::Now),
        KMB_AT_POSITION => Ok(At::Position(at)),
        KMB_AT_TIMESTAMP => Ok(At::TimestampNs(at)),
        other => Err(Error::invalid(format!("at_kind is {other}; it must be one of KMB_AT_*"))),
    }
}

/// A statement with its parameters, copied out of the caller's memory.
pub(crate) struct Statement {
    bound: BoundStatement,
    at: At,
}

impl Statement {
    /// # Safety
    /// As kmb_query says.
    unsafe fn new(
        (sql, sql_len): (*const c_char, usize),
        (params, param_count): (*const KmbQueryParam, usize),
        at: At,
    ) -> Result<Statement, Error> {
        bounded("the length of sql in bytes", sql_len, limit::SQL_BYTES)?;
        // SAFETY: the caller's promise.
        let sql = unsafe { text("sql", sql, sql_len)? };
        // SAFETY: the caller's promise.
        let bound = unsafe { bind(sql, params, param_count)? };
        Ok(Statement { bound, at })
    }
}

fn query(
    call: Call<ResultPointer<KmbQueryResult>>,
    client: *mut KmbClient,
    statement: Statement,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        let Statement { bound, at } = statement;
        let rows = client.query(&bound.sql, &bound.params, at, &options).await?;
        result_pointer(&rows)
    })
}

/// The body of the three functions whose text ends with a NUL.
///
/// # Safety
/// As kmb_client_query says.
unsafe fn query_c_text(
    client: *mut KmbClient,
    sql: *const c_char,
    params: *const KmbQueryParam,
    param_count: usize,
    at: At,
    result_out: *mut *mut KmbQueryResult,
) -> Result<(), Error> {
    // SAFETY: the caller's promise.
    unsafe {
        let result_out = OutParam::new("result_out", result_out)?;
        let sql_len = c_text("sql", sql)?.len();
        let statement = Statement::new((sql, sql_len), (params, param_count), at)?;
        query(Call::blocking(result_out), client, statement)
    }
}

/// Runs one SELECT statement over the newest state. Streams are tables with the columns id,
/// timestamp and data.
///
/// sql: NUL-terminated UTF-8. params: param_count parameters; NULL if there are none. result_out:
/// receives the result; the caller frees it with kmb_query_result_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_query(
    client: *mut KmbClient,
    sql: *const c_char,
    params: *const KmbQueryParam,
    param_count: usize,
    result_out: *mut *mut KmbQueryResult,
) -> KmbError {
    boundary!({ query_c_text(client, sql, params, param_count, At::Now, result_out) })
}

/// Runs one SELECT statement as of a position. The other arguments are those of kmb_client_query.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_query_at(
    client: *mut KmbClient,
    sql: *const c_char,
    params: *const KmbQueryParam,
    param_count: usize,
    position: u64,
    result_out: *mut *mut KmbQueryResult,
) -> KmbError {
    boundary!({
        query_c_text(client, sql, params, param_count, At::Position(position), result_out)
    })
}

/// Runs one SELECT statement as of a time, in nanoseconds since the Unix epoch. The other arguments
/// are those of kmb_client_query.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_query_at_timestamp(
    client: *mut KmbClient,
    sql: *const c_char,
    params: *const KmbQueryParam,
    param_count: usize,
    timestamp_ns: u64,
    result_out: *mut *mut KmbQueryResult,
) -> KmbError {
    boundary!({
        query_c_text(client, sql, params, param_count, At::TimestampNs(timestamp_ns), result_out)
    })
}

/// Runs one SELECT statement and returns its whole result. LIMIT_EXCEEDED if that is larger than
/// the option max_response_bytes; use kmb_query_cursor for such results.
///
/// sql: UTF-8 of sql_len bytes. params: param_count parameters; NULL if there are none. at_kind,
/// at: the state that the statement sees: KMB_AT_NOW, KMB_AT_POSITION with a position,
/// KMB_AT_TIMESTAMP with nanoseconds since the Unix epoch. result_out: receives the result; the
/// caller frees it with kmb_query_result_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query(
    client: *mut KmbClient,
    sql: *const c_char,
    sql_len: usize,
    params: *const KmbQueryParam,
    param_count: usize,
    at_kind: u8,
    at: u64,
    call: *const KmbCallOptions,
    result_out: *mut *mut KmbQueryResult,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("result_out", result_out)?).with_options(call)?;
        let statement = Statement::new((sql, sql_len), (params, param_count), at_of(at_kind, at)?)?;
        query(call, client, statement)
    })
}

/// Submits kmb_query. The completion's result: the KmbQueryResult.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_query(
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
        let kind = CompletionKind::Query;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let statement = Statement::new((sql, sql_len), (params, param_count), at_of(at_kind, at)?)?;
        query(call, client, statement)
    })
}

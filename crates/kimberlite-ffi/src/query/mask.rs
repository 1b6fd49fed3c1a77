//! Masks SQL for traces.

use std::ffi::c_char;

use kimberlite_client::mask_sql;

use crate::boundary::arguments::{OutParam, null, text};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;

/// Returns the first 2,048 characters of a statement, with ? for each literal, quoted name and
/// comment. This is reliable only for valid SQL. It needs no client.
///
/// sql: sql_len bytes of UTF-8. buffer: has room for sql_len bytes, and may be sql itself; receives
/// the result, without a NUL. len_out: receives the result's length in bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_mask_sql(
    sql: *const c_char,
    sql_len: usize,
    buffer: *mut u8,
    len_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let len_out = OutParam::new("len_out", len_out)?;
        let masked = mask_sql(text("sql", sql, sql_len)?);
        if !masked.is_empty() {
            if buffer.is_null() {
                return Err(null("buffer"));
            }
            buffer.copy_from_nonoverlapping(masked.as_ptr(), masked.len());
        }
        len_out.write(masked.len());
        Ok(())
    })
}

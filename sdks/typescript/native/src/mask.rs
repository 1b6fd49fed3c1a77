//! Masks SQL for traces.

use kimberlite_ffi::kmb_mask_sql;
use napi_derive::napi;

use crate::failure::call;

/// Replaces the values in a valid statement.
#[napi]
pub fn mask_sql(sql: String) -> napi::Result<String> {
    let (mut bytes, mut len) = (sql.into_bytes(), 0);
    let buffer = bytes.as_mut_ptr();
    // SAFETY: the buffer has this length, and may be both input and output.
    call(|detail| unsafe {
        kmb_mask_sql(buffer.cast(), bytes.len(), buffer, &raw mut len, detail)
    })?;
    Ok(String::from_utf8_lossy(&bytes[..len]).into_owned())
}

//! Results of queries, with all cells in one Buffer, however many there are.

use kimberlite_ffi::{
    KmbCells, KmbQueryResult, kmb_query_result_cells, kmb_query_result_column_name,
    kmb_query_result_column_type, kmb_query_result_free, kmb_query_result_position,
};
use napi::bindgen_prelude::ToNapiValue;
use napi::{Result, sys};

use crate::buffers::buffer;
use crate::failure::{Failure, call};
use crate::numbers::U64;

/// The rows, columns and position as numbers; the cells, and the columns where wanted, as payload.
///
/// # Safety
/// The environment must be live, and the result not freed yet.
pub unsafe fn rows(
    env: sys::napi_env,
    result: *const KmbQueryResult,
    numbers: &mut [u64],
    with_columns: bool,
) -> Result<Option<sys::napi_value>> {
    let mut cells = std::mem::MaybeUninit::<KmbCells>::uninit();
    let mut position = 0;
    // SAFETY: the caller's promise, and every output is valid.
    let cells = unsafe {
        call(|detail| kmb_query_result_cells(result, cells.as_mut_ptr(), detail))?;
        call(|detail| kmb_query_result_position(result, &mut position, detail))?;
        cells.assume_init()
    };
    numbers[..3].copy_from_slice(&[cells.row_count as u64, cells.column_count as u64, position]);
    // SAFETY: the caller's promise.
    unsafe {
        let packed = packed(env, &cells)?;
        if !with_columns {
            return Ok(Some(packed));
        }
        let columns = columns(result, cells.column_count)?;
        let columns = Vec::to_napi_value(env, columns)?;
        pair(env, packed, columns).map(Some)
    }
}

/// The values of all cells, then their types, then the heap.
///
/// # Safety
/// The environment must be live, and the cells' result not freed yet.
unsafe fn packed(env: sys::napi_env, cells: &KmbCells) -> Result<sys::napi_value> {
    let count = cells.row_count * cells.column_count;
    let part = |data: *const u8, length: usize| match length {
        0 => &[][..],
        // SAFETY: the library says how much there is.
        _ => unsafe { std::slice::from_raw_parts(data, length) },
    };
    let values = part(cells.values.cast(), count * 8);
    let types = part(cells.types, count);
    let heap = part(cells.heap, cells.heap_len);
    // SAFETY: the caller's promise.
    unsafe {
        buffer(env, values.len() + types.len() + heap.len(), |room| {
            let (first, rest) = room.split_at_mut(values.len());
            let (second, third) = rest.split_at_mut(types.len());
            first.copy_from_slice(values);
            second.copy_from_slice(types);
            third.copy_from_slice(heap);
        })
    }
}

/// # Safety
/// The environment and both values must be live.
unsafe fn pair(
    env: sys::napi_env,
    first: sys::napi_value,
    second: sys::napi_value,
) -> Result<sys::napi_value> {
    let mut made = std::ptr::null_mut();
    // SAFETY: the caller's promise.
    unsafe {
        napi::check_status!(sys::napi_create_array_with_length(env, 2, &mut made))?;
        napi::check_status!(sys::napi_set_element(env, made, 0, first))?;
        napi::check_status!(sys::napi_set_element(env, made, 1, second))?;
    }
    Ok(made)
}

/// Each column's name, followed by its declared type.
///
/// # Safety
/// The result must not be freed yet.
pub unsafe fn columns(
    result: *const KmbQueryResult,
    count: usize,
) -> std::result::Result<Vec<String>, Failure> {
    let mut texts = Vec::with_capacity(2 * count);
    for column in 0..count {
        for read in [kmb_query_result_column_name, kmb_query_result_column_type] {
            let (mut text, mut length) = (std::ptr::null(), 0);
            // SAFETY: the caller's promise; the text has that many bytes and lives with the result.
            let bytes = unsafe {
                call(|detail| read(result, column, &mut text, &mut length, detail))?;
                std::slice::from_raw_parts(text.cast::<u8>(), length)
            };
            texts.push(String::from_utf8_lossy(bytes).into_owned());
        }
    }
    Ok(texts)
}

/// A cursor's columns and position.
#[napi_derive::napi(object, object_from_js = false)]
pub struct Schema {
    /// Each column's name, followed by its declared type.
    pub columns: Vec<String>,
    /// The position that the rows reflect.
    pub position: U64,
}

/// Reads a result that has no rows, and frees it.
///
/// # Safety
/// It must be a result that was not freed yet.
pub unsafe fn schema(result: *mut KmbQueryResult) -> std::result::Result<Schema, Failure> {
    let mut position = 0;
    // SAFETY: the caller's promise.
    unsafe {
        let told = call(|detail| kmb_query_result_position(result, &mut position, detail));
        let columns = columns(result, (*result).column_count);
        kmb_query_result_free(result);
        told?;
        Ok(Schema { columns: columns?, position: U64(position) })
    }
}

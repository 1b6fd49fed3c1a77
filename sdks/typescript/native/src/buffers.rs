//! Copies bytes into memory that JavaScript owns.

use std::ptr::null_mut;

use napi::bindgen_prelude::ToNapiValue;
use napi::{Result, check_status, sys};

/// Bytes that become a Buffer that JavaScript owns.
pub struct Bytes(pub Vec<u8>);

impl ToNapiValue for Bytes {
    unsafe fn to_napi_value(env: sys::napi_env, value: Bytes) -> Result<sys::napi_value> {
        // SAFETY: the caller passes a live environment.
        unsafe { buffer(env, value.0.len(), |room| room.copy_from_slice(&value.0)) }
    }
}

/// Makes a Buffer and fills it.
///
/// # Safety
/// The environment must be live.
pub unsafe fn buffer(
    env: sys::napi_env,
    length: usize,
    fill: impl FnOnce(&mut [u8]),
) -> Result<sys::napi_value> {
    let (mut data, mut value) = (null_mut(), null_mut());
    // SAFETY: the caller's promise; the Buffer has that many bytes, which nobody else sees yet.
    unsafe {
        check_status!(sys::napi_create_buffer(env, length, &mut data, &mut value))?;
        if length > 0 {
            fill(std::slice::from_raw_parts_mut(data.cast(), length));
        }
    }
    Ok(value)
}

/// Fills the first bytes of an ArrayBuffer and returns a view of them; makes a Buffer if it is too
/// small.
///
/// # Safety
/// The environment must be live, and nobody else may look at the ArrayBuffer.
pub unsafe fn view(
    env: sys::napi_env,
    memory: sys::napi_value,
    length: usize,
    fill: impl FnOnce(&mut [u8]),
) -> Result<sys::napi_value> {
    let (mut data, mut size, mut value) = (null_mut(), 0, null_mut());
    // SAFETY: the caller's promise; the ArrayBuffer has as many bytes as it says.
    unsafe {
        check_status!(sys::napi_get_arraybuffer_info(env, memory, &mut data, &mut size))?;
        if size < length {
            return buffer(env, length, fill);
        }
        fill(std::slice::from_raw_parts_mut(data.cast(), length));
        let bytes = sys::TypedarrayType::uint8_array;
        check_status!(sys::napi_create_typedarray(env, bytes, length, memory, 0, &mut value))?;
    }
    Ok(value)
}

//! Passes bytes to JavaScript, as a copy or as a view of the library's memory.

use std::ffi::c_void;
use std::ptr::null_mut;
use std::sync::Arc;

use napi::bindgen_prelude::{JsValue, Object, ToNapiValue};
use napi::{Env, Result, check_status, sys};
use napi_derive::napi;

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

/// Creates a Buffer that views `bytes` and keeps their owner alive. Only the runtime knows when the
/// last view is gone, so only its finalizer releases the owner. The bytes are copied if the runtime
/// forbids external memory, as Electron does.
///
/// # Safety
/// The environment must be live. The bytes must be writable, live as long as `owner`, and not be
/// used by Rust again.
pub unsafe fn external<T: Send + Sync>(
    env: sys::napi_env,
    owner: &Arc<T>,
    bytes: &[u8],
) -> Result<sys::napi_value> {
    unsafe extern "C" fn release<T>(_env: sys::napi_env, _data: *mut c_void, owner: *mut c_void) {
        // SAFETY: this is the reference that was given to the runtime, which finalizes once.
        drop(unsafe { Arc::from_raw(owner.cast::<T>()) });
    }
    let owner = Arc::into_raw(Arc::clone(owner)).cast_mut().cast();
    let (data, length, mut value) = (bytes.as_ptr().cast_mut().cast(), bytes.len(), null_mut());
    // SAFETY: the caller's promise.
    unsafe {
        let status = sys::napi_create_external_buffer(
            env,
            length,
            data,
            Some(release::<T>),
            owner,
            &mut value,
        );
        if status == sys::Status::napi_no_external_buffers_allowed {
            release::<T>(env, data, owner);
            return buffer(env, length, |room| room.copy_from_slice(bytes));
        }
        // After any other failure, the runtime may have called the finalizer already.
        check_status!(status)?;
    }
    Ok(value)
}

/// Releases an ArrayBuffer's memory without waiting for the garbage collector.
#[napi]
pub fn detach(env: &Env, memory: Object<'_>) {
    // SAFETY: both values are live. A buffer that cannot be detached is left to the collector.
    unsafe { sys::napi_detach_arraybuffer(env.raw(), memory.raw()) };
}

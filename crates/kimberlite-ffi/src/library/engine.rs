//! Lets a wrapper supply the engine library when it is not in this library's directory.

use std::ffi::c_char;
use std::path::Path;

use crate::boundary::arguments::text;
use crate::boundary::{boundary, caught};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;

/// Whether connecting to an address would search for the engine library, which embedded databases
/// need. If so, a wrapper that has to extract that library does it now, and calls kmb_engine_load.
/// Returns false for a server's address or an invalid one, if the engine is linked or loaded, and
/// if the environment variable KIMBERLITE_ENGINE_LIBRARY is set.
///
/// address: address_len bytes of UTF-8.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_engine_is_needed(address: *const c_char, address_len: usize) -> bool {
    caught(|| {
        // SAFETY: the caller passes NULL or a pointer to that many bytes.
        let address = unsafe { text("address", address, address_len) }?;
        Ok(kimberlite_client::is_embedded_address(address) && kimberlite_local::needs_library())
    })
    .unwrap_or(false)
}

/// Loads the engine library from a file, which may be deleted afterwards if the system allows that.
/// Without this call, the first embedded database loads it from this library's directory. Does
/// nothing if the engine is linked or loaded, or if KIMBERLITE_ENGINE_LIBRARY is set. Fails with
/// KMB_ERR_VERSION_MISMATCH if the file is of another release, and with KMB_ERR_INVALID_ARGUMENT if
/// it cannot be loaded.
///
/// path: path_len bytes of UTF-8.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_engine_load(
    path: *const c_char,
    path_len: usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let path = text("path", path, path_len)?;
        // The engine library keeps pointers to this library's log functions.
        super::pin::pin_library();
        kimberlite_local::load_library(Path::new(path))
    })
}

//! Lets a bundle supply its copy of the engine library.

use kimberlite_ffi::{kmb_engine_is_needed, kmb_engine_load};
use napi_derive::napi;

use crate::failure::{Failure, call};

/// Whether connecting to this address would search for the engine library.
#[napi]
pub fn engine_is_needed(address: String) -> bool {
    // SAFETY: the text has this length.
    unsafe { kmb_engine_is_needed(address.as_ptr().cast(), address.len()) }
}

/// Loads the engine library from a file.
#[napi]
pub fn engine_load(path: String) -> Option<Failure> {
    // SAFETY: the text has this length.
    call(|detail| unsafe { kmb_engine_load(path.as_ptr().cast(), path.len(), detail) }).err()
}

//! A string argument that may be null, such as a stream's name.

use std::ffi::c_char;

use jni_sys::jbyteArray;

use crate::environment::Env;

/// UTF-8, copied out of a Java array.
pub struct OptionalText(Option<Vec<u8>>);

impl OptionalText {
    pub fn new(env: Env, text: jbyteArray) -> OptionalText {
        OptionalText((!text.is_null()).then(|| env.all_bytes(text)))
    }

    /// The pointer and the length. The pointer of an empty string is not NULL.
    pub fn raw(&self) -> (*const c_char, usize) {
        self.0.as_ref().map_or((std::ptr::null(), 0), |text| (text.as_ptr().cast(), text.len()))
    }
}

//! A stream that JavaScript selects by name or by id.

use std::ffi::c_char;

use napi::bindgen_prelude::FromNapiValue;
use napi::{Result, check_status, sys};

use crate::numbers::U64;

#[derive(Default)]
pub struct Stream {
    /// 0 if there is a name.
    pub id: u64,
    pub name: Option<String>,
}

impl Stream {
    /// The name and its length, or NULL.
    pub fn raw_name(&self) -> (*const c_char, usize) {
        self.name.as_ref().map_or((std::ptr::null(), 0), |name| (name.as_ptr().cast(), name.len()))
    }
}

impl FromNapiValue for Stream {
    unsafe fn from_napi_value(env: sys::napi_env, value: sys::napi_value) -> Result<Stream> {
        let mut kind = 0;
        // SAFETY: the caller passes a live environment and value.
        unsafe {
            check_status!(sys::napi_typeof(env, value, &mut kind))?;
            Ok(if kind == sys::ValueType::napi_string {
                Stream { id: 0, name: Some(String::from_napi_value(env, value)?) }
            } else {
                Stream { id: U64::from_napi_value(env, value)?.0, name: None }
            })
        }
    }
}

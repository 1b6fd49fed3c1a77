//! Process-wide functions: versions, the log callback and shutdown.

use std::ffi::{CStr, c_char, c_void};

use kimberlite_ffi::*;

use super::World;
use crate::input::Input;

impl World {
    pub(super) fn set_log_callback(&mut self, input: &mut Input<'_>) {
        let callback: KmbLogCallback = if input.flag() { None } else { Some(check_log_line) };
        let level = (input.number() as u32).wrapping_add(1);
        let user_data = std::ptr::null_mut();
        self.called(|detail| unsafe { kmb_log_set_callback(callback, user_data, level, detail) });
    }

    /// Makes every handle stale. Results stay valid, and the script continues.
    pub(super) fn shutdown(&mut self, timeout_ms: u64) -> KmbError {
        self.called(|detail| unsafe { kmb_shutdown(timeout_ms, detail) })
    }
}

pub(super) fn check_versions() {
    assert_eq!(kmb_abi_version(), KMB_ABI_VERSION);
    let version = unsafe { CStr::from_ptr(kmb_version()) };
    assert_eq!(version.to_str(), Ok(env!("CARGO_PKG_VERSION")));
    // The fuzzer links the engine, so there is nothing to load.
    assert!(!unsafe { kmb_engine_is_needed(c"memory:".as_ptr(), 7) });
    assert_eq!(unsafe { kmb_engine_load(std::ptr::null(), 0, std::ptr::null_mut()) }, KMB_OK);
}

unsafe extern "C" fn check_log_line(
    _: *mut c_void,
    _: u32,
    target: *const c_char,
    target_len: usize,
    message: *const c_char,
    message_len: usize,
) {
    for (text, len) in [(target, target_len), (message, message_len)] {
        let bytes = unsafe { std::slice::from_raw_parts(text.cast::<u8>(), len) };
        assert!(std::str::from_utf8(bytes).is_ok(), "a log line is not UTF-8");
    }
}

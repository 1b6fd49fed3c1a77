//! Shares the process's one log callback among Python interpreters; see `_logging.py`.

use std::ffi::{c_char, c_void};
use std::io::Write;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::detail::KmbDetail;
use crate::library::{KmbLogCallback, kmb_log_set_callback};
use crate::numbers::KmbError;

/// Calls kmb_log_set_callback, unless an earlier call had a higher priority.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_set_log(
    priority: u32,
    callback: KmbLogCallback,
    max_level: u32,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    static HIGHEST: AtomicU32 = AtomicU32::new(0);
    if HIGHEST.fetch_max(priority, Ordering::Relaxed) > priority {
        return 0;
    }
    // SAFETY: the caller follows this function's documentation.
    unsafe { kmb_log_set_callback(callback, null_mut(), max_level, detail_out) }
}

/// A log callback that needs no interpreter.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_log_to_stderr(
    _: *mut c_void,
    _: u32,
    target: *const c_char,
    target_len: usize,
    message: *const c_char,
    message_len: usize,
) {
    // SAFETY: a log callback's strings are valid during the call.
    let (target, message) = unsafe {
        let bytes = |text: *const c_char, len| std::slice::from_raw_parts(text.cast::<u8>(), len);
        (bytes(target, target_len), bytes(message, message_len))
    };
    // There is nowhere to report a failure.
    let _ = std::io::stderr().write_all(&[target, b": ", message, b"\n"].concat());
}

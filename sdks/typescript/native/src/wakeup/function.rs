//! Wakes the event loop from a thread of the library, which works in every runtime.

use std::ffi::c_void;
use std::ptr::null_mut;
use std::rc::Rc;

use kimberlite_ffi::{KmbQueue, kmb_queue_close, kmb_submit_callback};
use napi::bindgen_prelude::ToNapiValue;
use napi::{Result, check_status, sys};

use super::{OnWake, Wakeup};

pub struct FunctionWakeup {
    env: sys::napi_env,
    queue: *mut KmbQueue,
    function: sys::napi_threadsafe_function,
}

impl FunctionWakeup {
    pub fn new(env: sys::napi_env, queue: *mut KmbQueue, on_wake: OnWake) -> Result<Rc<Self>> {
        let (on_wake, mut function) = (Box::into_raw(Box::new(on_wake)).cast(), null_mut());
        // SAFETY: the environment is live, and the function's finalizer frees `on_wake`.
        unsafe {
            check_status!(sys::napi_create_threadsafe_function(
                env,
                null_mut(),
                null_mut(),
                <&str>::to_napi_value(env, "kimberlite")?,
                0,
                1,
                on_wake,
                Some(finalize),
                on_wake,
                Some(woken),
                &mut function,
            ))?;
        }
        let wakeup = FunctionWakeup { env, queue, function };
        wakeup.keep_alive(false);
        wakeup.set_quiet(false);
        Ok(Rc::new(wakeup))
    }
}

impl Wakeup for FunctionWakeup {
    fn keep_alive(&self, wanted: bool) {
        // SAFETY: the function lives as long as the environment.
        unsafe {
            if wanted {
                sys::napi_ref_threadsafe_function(self.env, self.function);
            } else {
                sys::napi_unref_threadsafe_function(self.env, self.function);
            }
        }
    }

    fn set_quiet(&self, quiet: bool) {
        // With a callback, the library would post even immediate completions from its own thread.
        let callback = (!quiet).then_some(wake as unsafe extern "C" fn(*mut c_void));
        // SAFETY: the function lives until the queue is closed. The call fails only then.
        unsafe { kmb_submit_callback(self.queue, callback, self.function.cast(), null_mut()) };
    }

    fn is_once_per_turn(&self) -> bool {
        false
    }

    fn close(&self) {
        // SAFETY: closing a handle is harmless at any time.
        unsafe { kmb_queue_close(self.queue, null_mut()) };
    }

    fn release(&self) {
        let mode = sys::ThreadsafeFunctionReleaseMode::release;
        // SAFETY: the queue is closed, so nothing uses the function afterwards.
        unsafe { sys::napi_release_threadsafe_function(self.function, mode) };
    }
}

/// Runs on a thread of the library.
unsafe extern "C" fn wake(function: *mut c_void) {
    // SAFETY: the function lives until the queue is closed, which waits for this call.
    unsafe {
        let mode = sys::ThreadsafeFunctionCallMode::nonblocking;
        sys::napi_call_threadsafe_function(function.cast(), null_mut(), mode);
    }
}

/// Runs on the JavaScript thread.
unsafe extern "C" fn woken(
    env: sys::napi_env,
    _function: sys::napi_value,
    on_wake: *mut c_void,
    _data: *mut c_void,
) {
    // A loop that ends calls once more, without an environment.
    if !env.is_null() {
        // SAFETY: the finalizer has not run yet.
        unsafe { (*on_wake.cast::<OnWake>())() };
    }
}

unsafe extern "C" fn finalize(_env: sys::napi_env, on_wake: *mut c_void, _hint: *mut c_void) {
    // SAFETY: this is the box from `new`, and the runtime finalizes once.
    drop(unsafe { Box::from_raw(on_wake.cast::<OnWake>()) });
}

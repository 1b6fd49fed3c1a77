//! Watches the queue's descriptor with libuv, so that the JavaScript thread receives responses
//! without a handoff from an I/O thread.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::ptr::null_mut;
use std::rc::Rc;

use kimberlite_ffi::{KmbQueue, kmb_queue_close, kmb_queue_loop_fd, kmb_queue_set_quiet};
use napi::bindgen_prelude::ToNapiValue;
use napi::{Error, Result, check_status, sys};

use super::{OnWake, Wakeup};
use crate::failure::call;

const UV_POLL: c_int = 8;
const UV_READABLE: c_int = 1;

/// A `uv_poll_t`, whose size is only known at run time.
type Handle = *mut c_void;
type OnReadable = unsafe extern "C" fn(Handle, c_int, c_int);

/// Functions of libuv 1.x. Linking them would prevent loading in runtimes that lack them.
pub struct Libuv {
    event_loop: unsafe extern "C" fn(sys::napi_env, *mut *mut c_void) -> sys::napi_status,
    handle_size: unsafe extern "C" fn(c_int) -> usize,
    poll_init: unsafe extern "C" fn(*mut c_void, Handle, c_int) -> c_int,
    poll_start: unsafe extern "C" fn(Handle, c_int, OnReadable) -> c_int,
    reference: unsafe extern "C" fn(Handle),
    unreference: unsafe extern "C" fn(Handle),
    close: unsafe extern "C" fn(Handle, unsafe extern "C" fn(Handle)),
}

impl Libuv {
    pub fn find() -> Option<Libuv> {
        // SAFETY: the types are those of uv.h, whose ABI is stable within a major version.
        unsafe {
            symbol::<extern "C" fn() -> u32>(c"uv_version")
                .filter(|version| version() >> 16 == 1)?;
            Some(Libuv {
                event_loop: symbol(c"napi_get_uv_event_loop")?,
                handle_size: symbol(c"uv_handle_size")?,
                poll_init: symbol(c"uv_poll_init")?,
                poll_start: symbol(c"uv_poll_start")?,
                reference: symbol(c"uv_ref")?,
                unreference: symbol(c"uv_unref")?,
                close: symbol(c"uv_close")?,
            })
        }
    }
}

/// # Safety
/// `F` must be the function's pointer type.
unsafe fn symbol<F>(name: &CStr) -> Option<F> {
    // SAFETY: the caller's promise.
    unsafe {
        let address = libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr());
        (!address.is_null()).then(|| std::mem::transmute_copy(&address))
    }
}

fn check(status: c_int) -> Result<()> {
    if status == 0 {
        return Ok(());
    }
    let cause = std::io::Error::from_raw_os_error(-status);
    Err(Error::from_reason(format!("the event loop cannot watch the completion queue: {cause}")))
}

pub struct DescriptorWakeup {
    env: sys::napi_env,
    libuv: Libuv,
    queue: *mut KmbQueue,
    on_wake: OnWake,
    context: sys::napi_async_context,
    /// The handle's memory. Its first field, `data`, holds a reference to this until it is closed.
    handle: Box<[Cell<*const DescriptorWakeup>]>,
    /// Delays the end of the environment until libuv has released the handle.
    cleanup: Cell<sys::napi_async_cleanup_hook_handle>,
    is_closing: Cell<bool>,
}

impl DescriptorWakeup {
    pub fn new(
        env: sys::napi_env,
        libuv: Libuv,
        queue: *mut KmbQueue,
        on_wake: OnWake,
    ) -> Result<Rc<Self>> {
        let (mut fd, mut event_loop, mut context) = (0, null_mut(), null_mut());
        // SAFETY: the environment is live, and every output is valid. The handle does not move, and
        // keeps its owner alive while libuv knows it.
        unsafe {
            call(|detail| kmb_queue_loop_fd(queue, &mut fd, detail))?;
            check_status!((libuv.event_loop)(env, &mut event_loop))?;
            let name = <&str>::to_napi_value(env, "kimberlite")?;
            check_status!(sys::napi_async_init(env, null_mut(), name, &mut context))?;
            let words = (libuv.handle_size)(UV_POLL).div_ceil(size_of::<usize>());
            let handle = vec![Cell::new(std::ptr::null()); words].into();
            let (cleanup, is_closing) = (Cell::new(null_mut()), Cell::new(false));
            let this =
                Rc::new(Self { env, libuv, queue, on_wake, context, handle, cleanup, is_closing });
            let (handle, cleanup) = (this.handle(), this.cleanup.as_ptr());
            check((this.libuv.poll_init)(event_loop, handle, fd))?;
            this.handle[0].set(Rc::into_raw(Rc::clone(&this)));
            check_status!(sys::napi_add_async_cleanup_hook(env, Some(ending), handle, cleanup))?;
            this.keep_alive(false);
            check((this.libuv.poll_start)(handle, UV_READABLE, readable))?;
            Ok(this)
        }
    }

    fn handle(&self) -> Handle {
        self.handle.as_ptr().cast_mut().cast()
    }
}

impl Wakeup for DescriptorWakeup {
    fn keep_alive(&self, wanted: bool) {
        let set = if wanted { self.libuv.reference } else { self.libuv.unreference };
        // SAFETY: the handle is initialized.
        unsafe { set(self.handle()) };
    }

    fn set_quiet(&self, quiet: bool) {
        // SAFETY: handles are looked up and never followed.
        unsafe { kmb_queue_set_quiet(self.queue, quiet, null_mut()) };
    }

    fn is_once_per_turn(&self) -> bool {
        true
    }

    fn close(&self) {
        if self.is_closing.replace(true) {
            return;
        }
        // SAFETY: the handle is closed once, and stops using the descriptor at once.
        unsafe {
            (self.libuv.close)(self.handle(), closed);
            kmb_queue_close(self.queue, null_mut());
        }
    }
}

/// # Safety
/// The handle must be that of a live [`DescriptorWakeup`].
unsafe fn owner(handle: Handle) -> *const DescriptorWakeup {
    // SAFETY: the caller's promise.
    unsafe { handle.cast::<*const DescriptorWakeup>().read() }
}

unsafe extern "C" fn readable(handle: Handle, _status: c_int, _events: c_int) {
    let (mut values, mut callback) = (null_mut(), null_mut());
    let (mut has_thrown, mut thrown) = (false, null_mut());
    // SAFETY: libuv calls this on the JavaScript thread, before the environment has ended.
    unsafe {
        let DescriptorWakeup { env, context, ref on_wake, .. } = *owner(handle);
        sys::napi_open_handle_scope(env, &mut values);
        sys::napi_open_callback_scope(env, null_mut(), context, &mut callback);
        on_wake();
        sys::napi_is_exception_pending(env, &mut has_thrown);
        if has_thrown {
            sys::napi_get_and_clear_last_exception(env, &mut thrown);
            sys::napi_fatal_exception(env, thrown);
        }
        // This runs the microtasks, and with them the code that awaits the results.
        sys::napi_close_callback_scope(env, callback);
        sys::napi_close_handle_scope(env, values);
    }
}

unsafe extern "C" fn ending(_cleanup: sys::napi_async_cleanup_hook_handle, handle: Handle) {
    // SAFETY: `closed` removes this hook.
    unsafe { (*owner(handle)).close() };
}

unsafe extern "C" fn closed(handle: Handle) {
    // SAFETY: libuv has released the handle, and the hook still keeps the environment alive.
    unsafe {
        let this = Rc::from_raw(owner(handle));
        sys::napi_async_destroy(this.env, this.context);
        sys::napi_remove_async_cleanup_hook(this.cleanup.get());
    }
}

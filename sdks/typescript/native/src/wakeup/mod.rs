//! Tells an event loop when its queue needs to be polled.

#[cfg(target_os = "linux")]
mod descriptor;
mod function;

use std::rc::Rc;

use kimberlite_ffi::{KmbQueue, kmb_queue_new};
use napi::{Result, sys};

use crate::failure::call;

/// Polls the queue on the JavaScript thread.
pub type OnWake = Box<dyn Fn()>;

/// A queue's connection to the event loop. It lasts until the environment ends, or until it is
/// closed and released.
pub trait Wakeup {
    /// Sets whether the event loop must stay alive, which it initially need not.
    fn keep_alive(&self, wanted: bool);

    /// Sets whether the caller polls after a submission, which then needs no wakeup.
    fn set_quiet(&self, quiet: bool);

    /// Whether timers and sockets always run between two wakeups.
    fn is_once_per_turn(&self) -> bool;

    /// Closes the queue; no wakeup follows.
    fn close(&self);

    /// After `close`, frees what would otherwise last until the environment ends.
    fn release(&self) {}
}

/// Creates a queue that calls `on_wake`. `has_libuv` allows the use of libuv's functions.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn open(
    env: sys::napi_env,
    has_libuv: bool,
    on_wake: OnWake,
) -> Result<(*mut KmbQueue, Rc<dyn Wakeup>)> {
    // Only on Linux can the queue's descriptor include the sockets.
    #[cfg(target_os = "linux")]
    if let Some(libuv) = has_libuv.then(descriptor::Libuv::find).flatten() {
        let queue = new_queue(true)?;
        return Ok((queue, descriptor::DescriptorWakeup::new(env, libuv, queue, on_wake)?));
    }
    let queue = new_queue(false)?;
    Ok((queue, function::FunctionWakeup::new(env, queue, on_wake)?))
}

fn new_queue(with_fd: bool) -> Result<*mut KmbQueue> {
    let mut queue = std::ptr::null_mut();
    // SAFETY: there is room for the queue.
    call(|detail| unsafe { kmb_queue_new(with_fd, &mut queue, detail) })?;
    Ok(queue)
}

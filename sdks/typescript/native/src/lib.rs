//! The native addon of @kimberlite/client: the part of calling the C ABI that JavaScript cannot do.
//!
//! Operations are submitted to a completion queue, one for each JavaScript thread. When the queue
//! needs attention, `wakeup` calls that thread, which takes all completions at once and passes
//! them to one function of `src/queue.ts`. Names, types and errors are made in TypeScript,
//! everything else in the core.
// Functions take numbers one by one: making an object would take JavaScript longer than the call.
#![allow(clippy::too_many_arguments)]
// In a build for tests napi exports nothing to Node, so nothing here is called.
#![cfg_attr(test, allow(dead_code))]

mod buffers;
mod calls;
mod cloud_events;
mod engine;
mod failure;
mod filters;
mod invoke;
mod js_thread;
mod log;
mod mask;
mod numbers;
mod open_clients;
mod pages;
mod params;
mod queries;
mod query_rows;
mod reads;
mod results;
mod stream;
mod subscriptions;
mod wakeup;
mod workers;
mod writes;

use std::ffi::CStr;

use napi_derive::napi;

// Rust exports the C functions of every dependency. Hiding them lets the linker remove those that
// the addon does not call, and keeps another copy of the library from replacing the rest.
#[cfg(all(target_os = "linux", not(test)))]
std::arch::global_asm!(include_str!(concat!(env!("OUT_DIR"), "/hidden.s")));

/// The library's version.
#[napi]
pub fn version() -> String {
    // SAFETY: a static text with a NUL at its end.
    unsafe { CStr::from_ptr(kimberlite_ffi::kmb_version()) }.to_string_lossy().into_owned()
}

/// The version of the C ABI.
#[napi]
pub fn abi_version() -> u32 {
    kimberlite_ffi::kmb_abi_version()
}

//! The functions that JavaScript calls.

use bytes::Bytes;
use kimberlite_client::host;
use kimberlite_wire::LogLevel;

use crate::calls;
use crate::cloud_events;
use crate::handles;
use crate::imports;
use crate::logging;
use crate::message::Arguments;
use crate::response::{ResponseRecord, put_response};
use crate::tasks;

/// Must be called first.
#[unsafe(no_mangle)]
pub extern "C" fn start_up() {
    host::install(imports::host());
    host::install_spawner(tasks::spawn);
    host::install_clock(|| imports::unix_time_ms() as u64);
    // After a panic JavaScript only sees that the module has ended, so the message is logged.
    std::panic::set_hook(Box::new(|panic| {
        imports::log(LogLevel::Error.number(), "panic", &panic.to_string())
    }));
}

/// Allocates memory for a message, which the function that receives it frees; null if there is not
/// enough.
#[unsafe(no_mangle)]
pub extern "C" fn allocate(bytes: usize) -> *mut u8 {
    let mut memory = Vec::<u8>::new();
    if memory.try_reserve_exact(bytes).is_err() {
        return std::ptr::null_mut();
    }
    let address = memory.as_mut_ptr();
    std::mem::forget(memory);
    address
}

/// Takes over memory that JavaScript has filled.
///
/// # Safety
/// `address` must be from `allocate(bytes)`, filled, and passed only once.
unsafe fn take_message(address: *mut u8, bytes: usize) -> Vec<u8> {
    // SAFETY: the caller's promise.
    unsafe { Vec::from_raw_parts(address, bytes, bytes) }
}

/// Starts an operation, which is a `CompletionKind`. Its tag can cancel it, and is returned with
/// its result.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn start(operation: u8, tag: u32, address: *mut u8, bytes: usize) {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    calls::start(operation, tag, Arguments::read(Bytes::from(message)));
}

/// Creates a reader and returns it at once.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn reader(address: *mut u8, bytes: usize) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    put_response(0, calls::reader(&mut Arguments::read(Bytes::from(message))))
}

/// Creates a client that acts for a person and returns it at once.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn acting_for(address: *mut u8, bytes: usize) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    put_response(0, calls::acting_for(&mut Arguments::read(Bytes::from(message))))
}

/// Returns the place of a subscription at once.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn place(address: *mut u8, bytes: usize) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    put_response(0, calls::subscription_place(&mut Arguments::read(Bytes::from(message))))
}

/// Polls a subscription and returns its delivery at once.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn poll(address: *mut u8, bytes: usize) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    let delivery = calls::subscription_poll(&mut Arguments::read(Bytes::from(message)));
    // A poll may wake other consumers and the subscription's own task.
    tasks::run();
    put_response(0, delivery)
}

/// Parses CloudEvents and returns a page at once. It needs no `start_up`.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn from_cloud_events(
    address: *mut u8,
    bytes: usize,
) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    put_response(0, cloud_events::parse(&mut Arguments::read(Bytes::from(message))))
}

/// Formats an event as a CloudEvent and returns it at once. It needs no `start_up`.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn to_cloud_event(address: *mut u8, bytes: usize) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    put_response(0, cloud_events::format(&mut Arguments::read(Bytes::from(message))))
}

/// Runs an offline administrative call and returns its result at once. It needs no `start_up`.
///
/// # Safety
/// The message must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn invoke_offline(address: *mut u8, bytes: usize) -> *const ResponseRecord {
    // SAFETY: the caller's promise.
    let message = unsafe { take_message(address, bytes) };
    put_response(0, calls::invoke_offline(&mut Arguments::read(Bytes::from(message))))
}

/// The next call that has ended; null if there is none. It is valid until the next call of a
/// function.
#[unsafe(no_mangle)]
pub extern "C" fn next_done() -> *const ResponseRecord {
    tasks::next_done().map_or(std::ptr::null(), |(tag, outcome)| put_response(tag, outcome))
}

/// Cancels an operation.
#[unsafe(no_mangle)]
pub extern "C" fn cancel(tag: u32) {
    tasks::cancel(tag);
}

/// Releases an object: a reader, cursor or subscription is closed, and a client closes by itself.
#[unsafe(no_mangle)]
pub extern "C" fn let_go(number: f64) {
    drop(handles::remove(number as u64));
    tasks::run();
}

/// Reports that a socket is open.
#[unsafe(no_mangle)]
pub extern "C" fn connected(socket: f64) {
    host::connected(socket as u64);
    tasks::run();
}

/// Reports received bytes.
///
/// # Safety
/// They must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn received(socket: f64, address: *mut u8, bytes: usize) {
    // SAFETY: the caller's promise.
    host::received(socket as u64, unsafe { take_message(address, bytes) });
    tasks::run();
}

/// Reports that a socket could not be opened or was lost, and why.
///
/// # Safety
/// The text must be in memory from `allocate`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn disconnected(socket: f64, address: *mut u8, bytes: usize) {
    // SAFETY: the caller's promise.
    let why = unsafe { take_message(address, bytes) };
    host::disconnected(socket as u64, &String::from_utf8_lossy(&why));
    tasks::run();
}

/// Lets timers fire and sessions act on deadlines.
#[unsafe(no_mangle)]
pub extern "C" fn tick() {
    host::tick();
    tasks::run();
}

/// When to call `tick` at the latest, on the clock of `now_ms`; infinite if nothing waits.
#[unsafe(no_mangle)]
pub extern "C" fn next_wake_ms() -> f64 {
    host::next_wake_ms().map_or(f64::INFINITY, |at_ms| at_ms as f64)
}

/// Passes log lines up to this level to JavaScript; 0 stops that.
#[unsafe(no_mangle)]
pub extern "C" fn set_log_level(level: u32) {
    logging::set_level(level);
}

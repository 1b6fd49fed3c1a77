//! Passes the library's log lines to a function of one JavaScript thread.

use std::ffi::{c_char, c_void};
use std::ptr::null_mut;
use std::sync::{Mutex, PoisonError};

use kimberlite_ffi::kmb_log_set_callback;
use napi::bindgen_prelude::{FnArgs, Function};
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Env, Result, Status};
use napi_derive::napi;

use crate::failure::{Failure, call};

/// Lines that may wait for the thread; further ones are dropped.
const WAITING_LINES: usize = 1_000;

/// Level, target and message.
type LogLine = FnArgs<(u32, String, String)>;
type LogFunction = ThreadsafeFunction<LogLine, (), LogLine, Status, false, true, WAITING_LINES>;

/// The function that gets the lines.
struct LogSink {
    function: LogFunction,
    /// The environment of that function.
    owner: usize,
}

struct LogState {
    sink: Option<Box<LogSink>>,
    /// Whether the program has turned the log off, including its default sink.
    is_silenced: bool,
}

/// The library has one log, which the last environment to ask for it gets. The callback never takes
/// this lock: replacing it waits for its last call.
static LOG: Mutex<LogState> = Mutex::new(LogState { sink: None, is_silenced: false });

unsafe extern "C" fn on_line(
    sink: *mut c_void,
    level: u32,
    target: *const c_char,
    target_len: usize,
    message: *const c_char,
    message_len: usize,
) {
    let text = |data: *const c_char, length| {
        // SAFETY: the library gives texts of these lengths, valid during the call.
        let bytes = unsafe { std::slice::from_raw_parts(data.cast::<u8>(), length) };
        String::from_utf8_lossy(bytes).into_owned()
    };
    let line = (level, text(target, target_len), text(message, message_len)).into();
    // SAFETY: the sink lives until the callback was replaced, which waits for this call.
    let sink = unsafe { &*sink.cast::<LogSink>() };
    // A line for which there is no room is dropped: logging must not block.
    sink.function.call(line, ThreadsafeFunctionCallMode::NonBlocking);
}

fn replace(
    level: u32,
    new: Option<Box<LogSink>>,
    kept: &mut Option<Box<LogSink>>,
) -> Option<Failure> {
    let told = call(|detail| match &new {
        Some(sink) => {
            let sink = (&raw const **sink).cast_mut().cast();
            // SAFETY: the sink stays in its box until another one replaces it.
            unsafe { kmb_log_set_callback(Some(on_line), sink, level, detail) }
        }
        // SAFETY: there is nothing to keep alive.
        None => unsafe { kmb_log_set_callback(None, null_mut(), 0, detail) },
    });
    match told {
        Ok(()) => {
            *kept = new;
            None
        }
        Err(failure) => Some(failure),
    }
}

fn sink_of(env: &Env, function: &Function<'_, LogLine, ()>) -> Result<Box<LogSink>> {
    let owner = env.raw().addr();
    let builder = function.build_threadsafe_function::<LogLine>();
    let builder = builder.callee_handled::<false>().weak::<true>();
    let function = builder.max_queue_size::<WAITING_LINES>().build()?;
    // It runs before the end of the function, which was made earlier.
    env.add_env_cleanup_hook(owner, end)?;
    Ok(Box::new(LogSink { function, owner }))
}

/// Sets the function of this thread that gets the log lines; `None` removes it.
#[napi]
pub fn set_log(
    env: &Env,
    level: u32,
    function: Option<Function<'_, LogLine, ()>>,
) -> Result<Option<Failure>> {
    let sink = function.map(|function| sink_of(env, &function)).transpose()?;
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    let failure = replace(level, sink, &mut log.sink);
    if failure.is_none() {
        log.is_silenced = log.sink.is_none();
    }
    Ok(failure)
}

/// Like [`set_log`], unless any thread already gets the lines or has turned them off.
#[napi]
pub fn set_default_log(env: &Env, level: u32, function: Function<'_, LogLine, ()>) -> Result<()> {
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    if log.sink.is_none() && !log.is_silenced {
        // A program that has not asked for a log must not fail without one.
        replace(level, Some(sink_of(env, &function)?), &mut log.sink);
    }
    Ok(())
}

/// Removes the function of a thread that ends.
fn end(owner: usize) {
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    if log.sink.as_ref().is_some_and(|sink| sink.owner == owner) {
        replace(0, None, &mut log.sink);
    }
}

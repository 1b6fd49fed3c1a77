//! Native versions of the Python SDK's hot functions, as CPython builtins.
//!
//! Each has a Python implementation with the same name and arguments, marked `@accelerated`, which
//! defines its behavior. The native version handles ordinary input and passes any other call on, so
//! that argument errors have one source. Classes arrive as constants with each call; no Python
//! object is stored here.
//!
//! The exports are private to the SDK's `_accelerator.py` and are not part of the C ABI. After a
//! release, change their version with any function's arguments, constants or result. A package that
//! does not find its version uses its Python implementations. The exports of `clock`, `exports`,
//! `import_lines`, `imports` and `log` have none.

mod api;
mod batches;
mod calls;
mod clock;
mod events;
mod exports;
mod generated_options;
mod import_lines;
mod imports;
mod log;
mod object;
mod pages;
mod rows;
mod strings;
mod workers;

use std::ffi::{CStr, c_char};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::null;

use api::{MethodDef, Object, Raw};
use object::{Failure, Outcome, Owned};

/// Takes the tuples of constants and of arguments. Addresses among them must be valid, as for the
/// Python implementation.
type Function = unsafe fn(&Object, &Object) -> Outcome;

macro_rules! builtins {
    ($($module:ident::$name:ident,)*) => {
        &[$({
            unsafe extern "C" fn builtin(context: &Object, arguments: &Object) -> Raw {
                // SAFETY: only CPython calls this, with the context that was bound.
                unsafe { dispatch($module::$name, context, arguments) }
            }
            let name = concat!(stringify!($name), "\0").as_ptr().cast();
            MethodDef { name, function: builtin, flags: api::METH_VARARGS, doc: null() }
        }),*]
    };
}

static BUILTINS: &[MethodDef] = builtins![
    batches::batch_of,
    batches::packed,
    batches::to_packed,
    calls::command_step,
    calls::completion_free,
    calls::queue_poll,
    calls::stream_append,
    calls::stream_read,
    clock::now,
    events::build_events,
    events::split,
    pages::decode_page,
    rows::build_rows,
    rows::describe_result,
    workers::next_in_page,
    workers::settle_handled,
];

#[inline(never)]
unsafe fn dispatch(function: Function, context: &Object, arguments: &Object) -> Raw {
    let Ok([fallback, constants, panic_error]) = context.unpack() else { return null() };
    // SAFETY: the GIL is held, and the SDK passes valid addresses.
    let outcome = unsafe {
        match catch_unwind(AssertUnwindSafe(|| function(constants, arguments))) {
            Ok(Err(Failure::Declined)) => {
                api::PyErr_Clear();
                fallback.call(arguments)
            }
            Ok(outcome) => outcome,
            Err(_) => {
                let message = c"in the Python accelerator: see standard error";
                api::PyErr_SetString(panic_error, message.as_ptr());
                Err(Failure::Raised)
            }
        }
    };
    outcome.map_or(null(), Owned::into_raw)
}

/// Returns the names of the CPython symbols that [`kmb_python_v1_bind`] needs.
#[unsafe(no_mangle)]
extern "C" fn kmb_python_v1_symbols() -> *const c_char {
    api::SYMBOLS.as_ptr().cast()
}

/// Returns a new reference to the builtin with this name, or to `None`. The caller holds the GIL.
///
/// context: a tuple of the Python implementation, the constants, and the exception for a panic.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_bind(
    addresses: &api::Addresses,
    name: *const c_char,
    context: &Object,
) -> Raw {
    api::link(addresses);
    // SAFETY: both names end with NUL, and the symbols are linked.
    unsafe {
        match BUILTINS.iter().find(|method| CStr::from_ptr(method.name) == CStr::from_ptr(name)) {
            Some(method) => api::PyCFunction_NewEx(method, context, null()),
            None => object::none().into_raw(),
        }
    }
}

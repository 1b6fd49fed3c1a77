//! Functions of SQL in Rust: how SQLite calls one, and what it can return.

use std::ffi::{CStr, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::{self, NonNull};
use std::slice;

use kimberlite_value::Scalar;
use kimberlite_wire::{Error, ErrorCode};
use rusqlite::ffi;

use crate::execution::UTF8;
use crate::execution::running::{QueryState, may_continue};

/// A function of SQL.
#[derive(Clone, Copy)]
pub(crate) struct FunctionDefinition {
    pub(super) name: &'static CStr,
    /// The number of its arguments; -1 for any.
    pub(super) arguments: c_int,
    pub(super) callback: RowCallback,
}

/// How SQLite passes one row's arguments to a function.
pub(super) type RowCallback =
    unsafe extern "C" fn(*mut ffi::sqlite3_context, c_int, *mut *mut ffi::sqlite3_value);

/// Defines a function by its body, a `fn` or a closure that captures nothing.
pub(crate) const fn function<F>(
    name: &'static CStr,
    arguments: c_int,
    _body: F,
) -> FunctionDefinition
where
    F: Fn(&FunctionCall<'_>) -> FunctionResult + Copy + 'static,
{
    FunctionDefinition { name, arguments, callback: callback::<F> }
}

/// # Safety
/// SQLite calls the function, which was registered with the query's state.
unsafe extern "C" fn callback<F>(
    context: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) where
    F: Fn(&FunctionCall<'_>) -> FunctionResult + Copy + 'static,
{
    const { assert!(size_of::<F>() == 0, "a body that captures nothing") };
    // SAFETY: a type without size has its value at every aligned address.
    let body: &F = unsafe { NonNull::dangling().as_ref() };
    // SAFETY: SQLite passes as many values as it says, and never a null pointer to them.
    let values = unsafe { slice::from_raw_parts(values, usize::try_from(count).unwrap_or(0)) };
    FunctionCall { context, values }.run(*body);
}

/// What a function returns.
pub(crate) enum FunctionResult {
    Null,
    Integer(i64),
    /// SQLite already has the result.
    Set,
    NoMemory,
    /// If it is about a value, that is the first argument.
    Failed(Error),
    /// QUERY_EXECUTION with this message. The value only serves to find its event.
    Rejected(&'static str, Vec<u8>),
    /// The query may not continue; its state says why.
    Interrupted,
}

impl FunctionResult {
    /// QUERY_EXECUTION, and why.
    pub(crate) fn refused(why: &str) -> FunctionResult {
        FunctionResult::Failed(Error::new(ErrorCode::QueryExecution, why))
    }

    /// QUERY_EXECUTION because of this value, which the message never shows.
    pub(crate) fn rejected(why: &'static str, value: Scalar<'_>) -> FunctionResult {
        let bytes = match value {
            Scalar::Integer(number) => number.to_string().into_bytes(),
            Scalar::Real(number) => number.to_string().into_bytes(),
            Scalar::Text(bytes) | Scalar::Bytes(bytes) => bytes.to_vec(),
        };
        FunctionResult::Rejected(why, bytes)
    }
}

/// The arguments of a call, which stay valid until it returns.
pub(crate) struct FunctionCall<'a> {
    pub(crate) context: *mut ffi::sqlite3_context,
    pub(crate) values: &'a [*mut ffi::sqlite3_value],
}

impl<'a> FunctionCall<'a> {
    /// Runs a function's body, and passes its result or its panic to SQLite.
    #[inline]
    pub(super) fn run(&self, body: impl FnOnce(&Self) -> FunctionResult) {
        let context = self.context;
        let result = catch_unwind(AssertUnwindSafe(|| body(self)))
            .unwrap_or_else(|_panic| FunctionResult::refused("an SQL function panicked"));
        // SAFETY: the context is that of this call, whose function was registered with the state.
        unsafe {
            match result {
                FunctionResult::Null => ffi::sqlite3_result_null(context),
                FunctionResult::Integer(value) => ffi::sqlite3_result_int64(context, value),
                FunctionResult::Set => {}
                FunctionResult::NoMemory => ffi::sqlite3_result_error_nomem(context),
                FunctionResult::Failed(error) => {
                    let first = self.values.first().and_then(|_| self.text(0));
                    self.fail(error, first.map(<[u8]>::to_vec));
                }
                FunctionResult::Rejected(why, value) => {
                    self.fail(Error::new(ErrorCode::QueryExecution, why), Some(value));
                }
                FunctionResult::Interrupted => {
                    ffi::sqlite3_result_error_code(context, ffi::SQLITE_INTERRUPT);
                }
            }
        }
    }

    #[cold]
    fn fail(&self, error: Error, value: Option<Vec<u8>>) {
        let state = self.state();
        let deferred = state.defer(error).map_err(|error| state.fail_for(error, value));
        // SAFETY: the context is that of this call.
        unsafe {
            match deferred {
                Ok(()) => ffi::sqlite3_result_null(self.context),
                Err(()) => ffi::sqlite3_result_error_code(self.context, ffi::SQLITE_ERROR),
            }
        }
    }

    /// Whether the query may continue; its state notes the reason if not.
    pub(super) fn may_continue(&self) -> bool {
        // SAFETY: a call exists only while SQLite has called this thread back.
        unsafe { may_continue(self.state()) }
    }

    /// The SQLite type of an argument.
    pub(crate) fn kind(&self, number: usize) -> c_int {
        // SAFETY: SQLite passes valid values.
        unsafe { ffi::sqlite3_value_type(self.values[number]) }
    }

    /// The subtype that SQLite has given an argument, as it marks JSON.
    pub(crate) fn subtype(&self, number: usize) -> u32 {
        // SAFETY: SQLite passes valid values.
        unsafe { ffi::sqlite3_value_subtype(self.values[number]) }
    }

    /// The bytes of an argument as text; `None` for NULL, or if memory ran out.
    pub(crate) fn text(&self, number: usize) -> Option<&'a [u8]> {
        let value = self.values[number];
        // SAFETY: the value is valid, the pointer is requested before the length, and no other
        // conversion of the value follows.
        unsafe { bytes_of(ffi::sqlite3_value_text(value), value) }
    }

    /// The bytes of a blob. An empty one has no pointer.
    pub(crate) fn blob(&self, number: usize) -> &'a [u8] {
        let value = self.values[number];
        // SAFETY: as above.
        unsafe { bytes_of(ffi::sqlite3_value_blob(value).cast(), value) }.unwrap_or(&[])
    }

    /// An argument as an integer.
    pub(crate) fn integer(&self, number: usize) -> i64 {
        // SAFETY: SQLite passes valid values.
        unsafe { ffi::sqlite3_value_int64(self.values[number]) }
    }

    /// An argument as a floating-point number.
    pub(crate) fn real(&self, number: usize) -> f64 {
        // SAFETY: SQLite passes valid values.
        unsafe { ffi::sqlite3_value_double(self.values[number]) }
    }

    /// The state of the query that calls.
    pub(crate) fn state(&self) -> &QueryState {
        // SAFETY: the functions were registered with the state, which outlives the connection.
        unsafe { &*ffi::sqlite3_user_data(self.context).cast::<QueryState>() }
    }

    /// Returns a floating-point number.
    pub(crate) fn return_real(&self, value: f64) -> FunctionResult {
        // SAFETY: the context is that of this call.
        unsafe { ffi::sqlite3_result_double(self.context, value) };
        FunctionResult::Set
    }

    /// Returns a copy of a text.
    pub(crate) fn return_text(&self, text: &[u8]) -> FunctionResult {
        // SAFETY: SQLite copies the bytes before the call returns.
        unsafe {
            let (start, length) = (text.as_ptr().cast(), text.len() as u64);
            let transient = ffi::SQLITE_TRANSIENT();
            ffi::sqlite3_result_text64(self.context, start, length, transient, UTF8);
        }
        FunctionResult::Set
    }

    /// Returns a copy of a blob.
    pub(crate) fn return_blob(&self, bytes: &[u8]) -> FunctionResult {
        self.return_written_blob(bytes.len(), |out| {
            out.copy_from_slice(bytes);
            Some(bytes.len())
        })
    }

    /// Returns an argument as it is.
    pub(crate) fn return_argument(&self, number: usize) -> FunctionResult {
        // SAFETY: the context and the value are those of this call; SQLite copies the value.
        unsafe { ffi::sqlite3_result_value(self.context, self.values[number]) };
        FunctionResult::Set
    }

    /// Marks the result, which is set already, with a subtype.
    pub(crate) fn set_subtype(&self, subtype: u32) {
        // SAFETY: the context is that of this call.
        unsafe { ffi::sqlite3_result_subtype(self.context, subtype) };
    }

    /// Returns a text of at most `max_bytes` that `write` writes; NULL if it returns `None`. The
    /// memory is SQLite's, so that the query is charged for it.
    pub(crate) fn return_written_text(
        &self,
        max_bytes: usize,
        write: impl FnOnce(&mut [u8]) -> Option<usize>,
    ) -> FunctionResult {
        self.return_written(max_bytes, write, |start, length, free| {
            // SAFETY: the context is that of this call, and SQLite frees the memory.
            unsafe { ffi::sqlite3_result_text64(self.context, start.cast(), length, free, UTF8) };
        })
    }

    /// The same for a blob.
    pub(crate) fn return_written_blob(
        &self,
        max_bytes: usize,
        write: impl FnOnce(&mut [u8]) -> Option<usize>,
    ) -> FunctionResult {
        self.return_written(max_bytes, write, |start, length, free| {
            // SAFETY: the context is that of this call, and SQLite frees the memory.
            unsafe { ffi::sqlite3_result_blob64(self.context, start, length, free) };
        })
    }

    fn return_written(
        &self,
        max_bytes: usize,
        write: impl FnOnce(&mut [u8]) -> Option<usize>,
        set_result: impl FnOnce(*const c_void, u64, Destructor),
    ) -> FunctionResult {
        // SAFETY: SQLite allocates one byte more than are written, and nobody else has the memory.
        unsafe {
            let start = ffi::sqlite3_malloc64(max_bytes as u64 + 1).cast::<u8>();
            if start.is_null() {
                return FunctionResult::NoMemory;
            }
            ptr::write_bytes(start, 0, max_bytes + 1);
            let Some(length) = write(slice::from_raw_parts_mut(start, max_bytes)) else {
                ffi::sqlite3_free(start.cast());
                return FunctionResult::Null;
            };
            set_result(start.cast(), length as u64, Some(ffi::sqlite3_free));
        }
        FunctionResult::Set
    }
}

/// How SQLite frees a result.
type Destructor = Option<unsafe extern "C" fn(*mut c_void)>;

/// # Safety
/// SQLite has just returned `start` for the value, which lives as long as the bytes are used.
unsafe fn bytes_of<'a>(start: *const u8, value: *mut ffi::sqlite3_value) -> Option<&'a [u8]> {
    if start.is_null() {
        return None;
    }
    // SAFETY: see above.
    unsafe {
        let length = ffi::sqlite3_value_bytes(value);
        Some(slice::from_raw_parts(start, usize::try_from(length).unwrap_or(0)))
    }
}

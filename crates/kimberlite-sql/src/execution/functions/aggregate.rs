//! Numeric aggregate and window functions in Rust: how SQLite calls one, and where its state lives.

use std::ffi::{CStr, c_int};
use std::mem::MaybeUninit;

use rusqlite::ffi;

use super::call::{FunctionCall, FunctionResult, RowCallback, function};
use super::number::Number;
use crate::execution::resources::MemoryAccount;

/// The state of a function for one group or window frame.
pub(super) trait Aggregate: Default {
    /// Adds the row whose arguments `call` holds.
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult>;

    /// Removes a row that was added and now leaves the frame.
    fn remove(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult>;

    /// Returns the current result; `None` for NULL.
    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult>;

    /// Releases the memory that the state has charged to the query.
    fn release(self, _account: &MemoryAccount) {}
}

/// An aggregate function that is also a window function.
pub(super) struct AggregateDefinition {
    pub(super) name: &'static CStr,
    pub(super) arguments: c_int,
    pub(super) step: RowCallback,
    pub(super) inverse: RowCallback,
    pub(super) value: unsafe extern "C" fn(*mut ffi::sqlite3_context),
    pub(super) finalize: unsafe extern "C" fn(*mut ffi::sqlite3_context),
}

/// Defines a function by the type of its state.
pub(super) const fn aggregate<A: Aggregate + 'static>(
    name: &'static CStr,
    arguments: c_int,
) -> AggregateDefinition {
    // SAFETY: all four callbacks are registered together, and they agree on `A`.
    let step = function(name, arguments, |call| unsafe { update(call, A::add) }).callback;
    // SAFETY: as above.
    let inverse = function(name, arguments, |call| unsafe { update(call, A::remove) }).callback;
    AggregateDefinition {
        name,
        arguments,
        step,
        inverse,
        value: value::<A>,
        finalize: finalize::<A>,
    }
}

/// The first argument; `None` for NULL. Anything else that is not a finite number is an error,
/// because skipping it or counting it as 0 would silently change the statistic.
pub(super) fn input(
    call: &FunctionCall<'_>,
    statistic: &str,
) -> Result<Option<Number>, FunctionResult> {
    match Number::from_argument(call, 0) {
        Some(number) if number.to_real().is_finite() => Ok(Some(number)),
        None if call.kind(0) == ffi::SQLITE_NULL => Ok(None),
        _ => Err(FunctionResult::refused(&format!(
            "an input to {statistic} is not a finite number (skip placeholders with \
             nullif(x, 'n/a'))"
        ))),
    }
}

/// SQLite's aggregate context, which starts zeroed and is charged to the query.
struct Slot<A> {
    is_initialized: bool,
    state: MaybeUninit<A>,
}

/// The current group's state, created on first use; `None` if memory ran out.
///
/// # Safety
/// SQLite is calling an aggregate whose state is an `A`. The result is used only during that call.
#[inline(always)]
unsafe fn state_of<'a, A: Aggregate>(context: *mut ffi::sqlite3_context) -> Option<&'a mut A> {
    const { assert!(align_of::<Slot<A>>() <= 8, "SQLite aligns memory to 8 bytes") };
    // SAFETY: see above; zeroed memory is a valid slot without a state.
    unsafe {
        let slot = ffi::sqlite3_aggregate_context(context, size_of::<Slot<A>>() as c_int);
        let slot = slot.cast::<Slot<A>>().as_mut()?;
        if !slot.is_initialized {
            slot.state.write(A::default());
            slot.is_initialized = true;
        }
        Some(slot.state.assume_init_mut())
    }
}

/// # Safety
/// SQLite is calling an aggregate whose state is an `A`.
#[inline(always)]
unsafe fn update<A: Aggregate>(
    call: &FunctionCall<'_>,
    change: fn(&mut A, &FunctionCall<'_>) -> Result<(), FunctionResult>,
) -> FunctionResult {
    // SAFETY: see above.
    match unsafe { state_of(call.context) } {
        Some(state) => match change(state, call) {
            Ok(()) => FunctionResult::Set,
            Err(failure) => failure,
        },
        None => FunctionResult::NoMemory,
    }
}

/// # Safety
/// As for [`update`].
unsafe extern "C" fn value<A: Aggregate>(context: *mut ffi::sqlite3_context) {
    FunctionCall { context, values: &[] }.run(|call| {
        // SAFETY: see above.
        let state = unsafe { state_of::<A>(context) };
        state.map_or(FunctionResult::NoMemory, |state| result(call, state))
    });
}

/// SQLite calls this once for every state, even if the statement fails or is abandoned.
///
/// # Safety
/// As for [`update`].
unsafe extern "C" fn finalize<A: Aggregate>(context: *mut ffi::sqlite3_context) {
    FunctionCall { context, values: &[] }.run(|call| {
        // SAFETY: see above. SQLite frees the slot next, so the state can be moved out of it.
        let state = unsafe { state_of::<A>(context).map(|state| std::ptr::read(state)) };
        let Some(mut state) = state else { return FunctionResult::NoMemory };
        let result = result(call, &mut state);
        state.release(&call.state().account);
        result
    });
}

fn result(call: &FunctionCall<'_>, state: &mut impl Aggregate) -> FunctionResult {
    state.value(call).unwrap_or(FunctionResult::Null)
}

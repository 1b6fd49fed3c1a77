//! The functions that generated joins call to fill [lookups](crate::Lookup) and to reuse
//! the results of subqueries. Users' statements cannot name them.

use kimberlite_value::Scalar;

use super::builtins::JSON_SUBTYPE;
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::{check, scalar};
use crate::execution::running::Field;

pub(super) const FUNCTIONS: [FunctionDefinition; 8] = [
    // Precedes the field at this position; -1 stops deferring errors.
    function(c"kimberlite_defer", 1, |call| {
        call.state().lookups().deferring = usize::try_from(call.integer(0)).ok();
        FunctionResult::Null
    }),
    // Takes the leading fields of a row that is too wide for one call.
    function(c"kimberlite_fields", -1, |call| {
        call.state().lookups().push(number(call), fields(call, 1));
        call.return_argument(0)
    }),
    function(c"kimberlite_row", -1, row),
    function(c"kimberlite_build", 2, |call| {
        let state = call.state();
        let built = state.lookups().build(number(call), &state.account, &|| check(call));
        built.map_or_else(FunctionResult::Failed, |()| call.return_argument(0))
    }),
    function(c"kimberlite_built", 1, |call| {
        let built = call.state().lookups().built(number(call));
        built.map_or(FunctionResult::Null, |_| call.return_argument(0))
    }),
    function(c"kimberlite_recalls", -1, |call| {
        let state = call.state();
        let is_known = state.lookups().results.start(fields(call, 0), state.lookup_rows());
        FunctionResult::Integer(is_known.into())
    }),
    function(c"kimberlite_recalled", 0, |call| match call.state().lookups().results.recall() {
        Some(result) => return_field(call, result),
        None => FunctionResult::refused("the result of a subquery was lost"),
    }),
    function(c"kimberlite_remember", 1, |call| {
        let state = call.state();
        state.lookups().results.remember(field(call, 0), state.lookup_rows(), &state.account);
        call.return_argument(0)
    }),
];

/// `kimberlite_row(lookup, key, fields…)`
fn row(call: &FunctionCall<'_>) -> FunctionResult {
    let (state, key) = (call.state(), scalar(call, 1));
    let (mut lookups, number) = (state.lookups(), number(call));
    lookups.push(number, fields(call, 2));
    match lookups.finish_row(number, key, &state.account, &|| state.temporary_file()) {
        Ok(true) => FunctionResult::Null,
        Ok(false) => FunctionResult::Failed(state.memory_exceeded()),
        Err(error) => FunctionResult::Failed(error),
    }
}

fn number(call: &FunctionCall<'_>) -> usize {
    call.integer(0) as usize
}

fn field<'a>(call: &FunctionCall<'a>, at: usize) -> Field<'a> {
    match scalar(call, at) {
        Some(Scalar::Text(text)) if call.subtype(at) == JSON_SUBTYPE => Field::Json(text),
        value => Field::Value(value),
    }
}

fn fields<'a>(call: &FunctionCall<'a>, first: usize) -> impl Iterator<Item = Field<'a>> {
    (first..call.values.len()).map(|at| field(call, at))
}

pub(super) fn return_field(call: &FunctionCall<'_>, field: Field<'_>) -> FunctionResult {
    match field {
        Field::Value(None) => FunctionResult::Null,
        Field::Value(Some(Scalar::Integer(value))) => FunctionResult::Integer(value),
        Field::Value(Some(Scalar::Real(value))) => call.return_real(value),
        Field::Value(Some(Scalar::Text(text))) => call.return_text(text),
        Field::Value(Some(Scalar::Bytes(bytes))) => call.return_blob(bytes),
        Field::Json(text) => {
            let result = call.return_text(text);
            call.set_subtype(JSON_SUBTYPE);
            result
        }
        Field::Failed(message) => FunctionResult::refused(&String::from_utf8_lossy(message)),
    }
}

//! The conditions on `time` and `time_ns` that a stream's scan passes to the index.
//!
//! In the plan's string, each is a word of `s` or `n` for its unit and the number of its operator.

use std::ffi::c_int;

use super::bounds::{Comparison, EventTimeBounds};
use super::columns::{COLUMN_TIME, COLUMN_TIME_NS};
use super::operands::Operands;
use super::scan_plan::{RowEstimate, comparison_of};
use super::virtual_table::PlanRequest;

/// Requests their values as operands from `first_operand` on, and returns their words.
pub(super) fn plan_times(
    request: &mut PlanRequest<'_>,
    first_operand: usize,
    estimate: &mut RowEstimate,
) -> String {
    let (mut words, mut operand) = (String::new(), first_operand as c_int);
    for (index, (column, operator, usable)) in request.conditions().into_iter().enumerate() {
        let unit = match column {
            COLUMN_TIME if usable => 's',
            COLUMN_TIME_NS if usable => 'n',
            _ => continue,
        };
        let Some(comparison) = comparison_of(operator) else { continue };
        // A list has no single range.
        if !request.is_list(index) && request.observe(index, operand) {
            words += &format!(" {unit}{operator}");
            operand += 1;
            estimate.search_times(if comparison == Comparison::Equal { 4 } else { 2 });
        }
    }
    words
}

/// The times that the conditions allow.
pub(super) fn planned_times<'a>(
    words: impl Iterator<Item = &'a str>,
    first_operand: usize,
    operands: &Operands<'_>,
) -> EventTimeBounds {
    let mut times = EventTimeBounds::default();
    for (word, operand) in words.zip(first_operand..) {
        let unit_ns = if word.starts_with('s') { 1_000_000_000 } else { 1 };
        if let Some(comparison) = word.get(1..).and_then(|op| comparison_of(op.parse().ok()?)) {
            times.narrow(unit_ns, comparison, operands.key(operand));
        }
    }
    times
}

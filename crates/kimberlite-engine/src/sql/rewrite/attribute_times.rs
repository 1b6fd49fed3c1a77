//! The attribute `time` where `timestamp` needs no rule: it may be near 1970, where the size of a
//! number does not tell its unit, and SQLite rather than the table compares it with a list.

use std::ops::Range;

use super::operands::OperandKind;
use super::rewriter::ComparisonRewriter;
use super::times::function_of;
use crate::sql::functions::is_unit_modifier;

impl ComparisonRewriter<'_, '_> {
    /// Makes a date function read its argument in the unit of the attribute in it.
    pub(super) fn date_argument(&mut self, time: &Range<usize>, modifier: Option<&Range<usize>>) {
        let Some(nanos) = self.unit_of_attribute(time) else { return };
        let modifier = modifier.and_then(|range| self.statement.constant(range.start));
        let (before, after) = match (modifier.is_some_and(is_unit_modifier), nanos) {
            (true, false) => return,
            (true, true) => ("(", ") / 1e9"),
            (false, false) => ("kimberlite_moment(", ", 1)"),
            (false, true) => ("kimberlite_moment(", ", 1e9)"),
        };
        self.edits.wrap(time, before, after);
    }

    /// Converts the times of `time IN (SELECT value FROM json_each(…))`; `value` is that word.
    pub(super) fn listed_times(&mut self, time: &Range<usize>, value: &Range<usize>) {
        if let Some(nanos) = self.unit_of_attribute(time) {
            self.edits.wrap(value, function_of(nanos), ")");
        }
    }

    /// Whether an operand counts nanoseconds, if it has the unit of an attribute in it.
    fn unit_of_attribute(&self, range: &Range<usize>) -> Option<bool> {
        let OperandKind::Time { nanos } = self.statement.side(range.clone()) else { return None };
        let has_attribute = range.clone().any(|at| self.statement.is_attribute(at));
        (has_attribute && self.has_known_unit(range)).then_some(nanos)
    }
}

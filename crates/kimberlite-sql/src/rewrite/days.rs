//! Turns a condition on `date(time)` into a range of the time itself, which has an index.

use kimberlite_value::NANOS_PER_DAY;

use super::operand::Operand;
use super::state::Rewriter;
use super::types::Type::Date;
use crate::interface::Comparison::{self, *};
use crate::tree::{Sql, call};

/// The first nanosecond of a day that is the same in every row.
fn start_of(day: &Operand) -> Option<Sql> {
    if let Some(time) = day.time() {
        return Some((time.local_nanos().div_euclid(NANOS_PER_DAY) * NANOS_PER_DAY).into());
    }
    let is_fixed = day.has_constant_arguments || day.sql.as_literal() == Some("CURRENT_DATE");
    (day.value_type == Date && is_fixed).then(|| call!("kimberlite_time", &day.sql, "1"))
}

impl Rewriter<'_> {
    /// `None` unless one operand is the date of a time column, and the other a fixed day.
    pub(super) fn day_range(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Option<Sql> {
        let sides = [(left, comparison, right), (right, comparison.mirrored(), left)];
        sides.into_iter().filter(|side| side.0.value_type == Date).find_map(
            |(date, comparison, day)| {
                let start = start_of(day)?;
                self.learned.needs_nanos |= date.nanos.is_none();
                let (nanos, end) = (date.nanos.as_ref()?, start.infix("+", NANOS_PER_DAY));
                Some(match comparison {
                    Equal => nanos.infix(">=", start).infix("AND", nanos.infix("<", end)),
                    Less | GreaterOrEqual => nanos.infix(comparison.symbol(), start),
                    LessOrEqual => nanos.infix("<", end),
                    Greater => nanos.infix(">=", end),
                    _ => return None,
                })
            },
        )
    }
}

//! Turns a condition on `date(time)` into a range of the time itself, which has an index.

use super::operand::{Kind, Operand};
use super::state::Rewriter;
use crate::interface::Comparison::{self, *};
use crate::time::NANOS_PER_DAY;

const DATE: Kind = Kind::Formatted("date");

/// The SQL for the first nanosecond of a day that is the same in every row.
fn start_of(day: &Operand) -> Option<String> {
    if let Some(time) = day.time() {
        return Some((time.local_nanos().div_euclid(NANOS_PER_DAY) * NANOS_PER_DAY).to_string());
    }
    let is_fixed = day.has_constant_arguments || day.sql == "CURRENT_DATE";
    (day.kind == DATE && is_fixed).then(|| format!("kimberlite_time({}, 1)", day.sql))
}

impl Rewriter<'_> {
    /// `None` unless one operand is the date of a time column, and the other a fixed day.
    pub(super) fn day_range(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Option<String> {
        let sides = [(left, comparison, right), (right, comparison.mirrored(), left)];
        sides.into_iter().filter(|side| side.0.kind == DATE).find_map(|(date, comparison, day)| {
            let start = start_of(day)?;
            self.learned.needs_nanos |= date.nanos_sql.is_none();
            let (nanos, end) = (date.nanos_sql.as_ref()?, format!("{start} + {NANOS_PER_DAY}"));
            Some(match comparison {
                Equal => format!("({nanos} >= {start} AND {nanos} < {end})"),
                Less | GreaterOrEqual => format!("({nanos} {} {start})", comparison.symbol()),
                LessOrEqual => format!("({nanos} < {end})"),
                Greater => format!("({nanos} >= {end})"),
                _ => return None,
            })
        })
    }
}

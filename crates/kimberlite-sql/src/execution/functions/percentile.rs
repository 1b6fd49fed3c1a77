//! `median` and the percentile functions, with the results of SQLite's percentile extension.
//!
//! A group or partition is collected in a vector and evaluated once, in linear time. A frame
//! that changes afterwards moves to [`RankedValues`], where each row takes logarithmic time.

use rusqlite::ffi;

use super::aggregate::{Aggregate, AggregateDefinition, aggregate, input};
use super::call::{FunctionCall, FunctionResult};
use super::number::Number;
use super::ranked_values::RankedValues;
use crate::execution::resources::MemoryAccount;
use crate::execution::running::may_continue;

pub(super) const FUNCTIONS: &[AggregateDefinition] = &[
    aggregate::<Percentile<1, true>>(c"median", 1),
    aggregate::<Percentile<100, true>>(c"percentile", 2),
    aggregate::<Percentile<1, true>>(c"percentile_cont", 2),
    aggregate::<Percentile<1, false>>(c"percentile_disc", 2),
];

/// The error message for an invalid second argument.
pub(crate) const INVALID_PERCENTILE: &str = "the second argument must be from 0 to 100 for \
    percentile(), from 0 to 1 for percentile_cont() and percentile_disc(), and the same in all rows";

const STATISTIC: &str = "a median or percentile";

/// How many values are ranked between two checks of the deadline.
const VALUES_PER_CHECK: usize = 1_024;

/// A percentile whose second argument ranges from 0 to `SCALE`.
#[derive(Default)]
struct Percentile<const SCALE: u8, const INTERPOLATES: bool>(Sample);

impl<const SCALE: u8, const INTERPOLATES: bool> Aggregate for Percentile<SCALE, INTERPOLATES> {
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        let fraction = match call.values.len() {
            1 => 0.5,
            _ => {
                Number::from_argument(call, 1).map_or(f64::NAN, Number::to_real) / f64::from(SCALE)
            }
        };
        if !(0.0..=1.0).contains(&fraction) || *self.0.fraction.get_or_insert(fraction) != fraction
        {
            let (text, length) = (INVALID_PERCENTILE.as_ptr(), INVALID_PERCENTILE.len() as i32);
            // SAFETY: the context is that of this call, and SQLite copies the message.
            unsafe { ffi::sqlite3_result_error(call.context, text.cast(), length) };
            return Err(FunctionResult::Set);
        }
        input(call, STATISTIC)?.map_or(Ok(()), |number| self.0.add(call, number.to_real()))
    }

    fn remove(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        input(call, STATISTIC)?.map_or(Ok(()), |number| self.0.remove(call, number.to_real()))
    }

    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult> {
        let (low, high) = self.0.neighbors()?;
        let Some(high) = high.filter(|_| INTERPOLATES) else { return Some(call.return_real(low)) };
        let weight = self.0.position().fract();
        Some(call.return_real(match (high - low).is_finite() {
            true => low + (high - low) * weight,
            false => low * (1.0 - weight) + high * weight,
        }))
    }

    fn release(self, account: &MemoryAccount) {
        account.release(self.0.charged_bytes);
    }
}

/// The values of a group or frame, which are either all in `unsorted` or all in `ranked`.
#[derive(Default)]
struct Sample {
    fraction: Option<f64>,
    unsorted: Vec<f64>,
    /// The result for `unsorted`, which a window may request for every row.
    selected: Option<(f64, Option<f64>)>,
    ranked: RankedValues,
    charged_bytes: usize,
}

impl Sample {
    /// The zero-based, fractional rank of the percentile.
    fn position(&self) -> f64 {
        let count = self.unsorted.len() + self.ranked.len();
        self.fraction.unwrap_or(0.0) * count.saturating_sub(1) as f64
    }

    /// The value at or before that position, and the next one.
    fn neighbors(&mut self) -> Option<(f64, Option<f64>)> {
        if self.unsorted.is_empty() {
            return self.ranked.at_split();
        }
        let rank = self.position() as usize;
        Some(*self.selected.get_or_insert_with(|| {
            let (_, value, above) = self.unsorted.select_nth_unstable_by(rank, f64::total_cmp);
            (*value, above.iter().copied().min_by(f64::total_cmp))
        }))
    }

    fn add(&mut self, call: &FunctionCall<'_>, value: f64) -> Result<(), FunctionResult> {
        if self.selected.is_some() || self.ranked.len() > 0 {
            self.rank_all(call)?;
            self.ranked.insert(value);
            return self.rebalance(call, 0);
        }
        let count = self.unsorted.len();
        if count == self.unsorted.capacity() {
            let more = count / 2 + 32;
            self.charge_total(call, (count + more) * size_of::<f64>())?;
            self.unsorted.try_reserve_exact(more).map_err(|_| FunctionResult::NoMemory)?;
        }
        self.unsorted.push(value);
        Ok(())
    }

    fn remove(&mut self, call: &FunctionCall<'_>, value: f64) -> Result<(), FunctionResult> {
        self.rank_all(call)?;
        self.ranked.remove(value);
        self.rebalance(call, 0)
    }

    /// Moves the unsorted values, if any, to `ranked`.
    fn rank_all(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        let unsorted = std::mem::take(&mut self.unsorted);
        self.selected = None;
        for chunk in unsorted.chunks(VALUES_PER_CHECK) {
            // SAFETY: SQLite has called back on the query's connection.
            if !unsafe { may_continue(call.state()) } {
                return Err(FunctionResult::Interrupted);
            }
            chunk.iter().for_each(|value| self.ranked.insert(*value));
            self.rebalance(call, unsorted.capacity() * size_of::<f64>())?;
        }
        Ok(())
    }

    /// Follows a change to `ranked`, and charges for it and for `other_bytes`.
    fn rebalance(
        &mut self,
        call: &FunctionCall<'_>,
        other_bytes: usize,
    ) -> Result<(), FunctionResult> {
        self.ranked.seek(self.position() as usize);
        self.charge_total(call, self.ranked.memory_bytes() + other_bytes)
    }

    fn charge_total(
        &mut self,
        call: &FunctionCall<'_>,
        bytes: usize,
    ) -> Result<(), FunctionResult> {
        let account = &call.state().account;
        if bytes <= self.charged_bytes {
            account.release(self.charged_bytes - bytes);
        } else if !account.charge(bytes - self.charged_bytes) {
            return Err(FunctionResult::NoMemory);
        }
        self.charged_bytes = bytes;
        Ok(())
    }
}

//! `sum`, `avg` and `total` of values that must spell numbers.
//!
//! These aggregates check their own argument, because a further function call in each row would
//! slow down the most common scan. Their results are SQLite's, bit for bit.

use kimberlite_value::Scalar;
use rusqlite::ffi;

use super::aggregate::{Aggregate, AggregateDefinition, aggregate};
use super::call::{FunctionCall, FunctionResult};
use super::strict::{not_a_number, number_in};

pub(super) const AGGREGATES: &[AggregateDefinition] = &[
    aggregate::<Sum<SUM>>(c"kimberlite_sum", 1),
    aggregate::<Sum<AVERAGE>>(c"kimberlite_avg", 1),
    aggregate::<Sum<TOTAL>>(c"kimberlite_total", 1),
];

const SUM: u8 = 0;
const AVERAGE: u8 = 1;
const TOTAL: u8 = 2;

/// From this size on, an integer is added in two parts, each of which a real holds exactly.
const LARGE_INTEGER: u64 = 1 << 52;

#[derive(Default)]
struct Sum<const RESULT: u8> {
    count: u64,
    /// The sum, until a real or an overflow makes it inexact.
    exact: i64,
    is_inexact: bool,
    has_real: bool,
    /// The inexact sum and its rounding error, as in Neumaier's algorithm.
    rounded: f64,
    error: f64,
}

impl<const RESULT: u8> Sum<RESULT> {
    #[inline(always)]
    fn add_integer(&mut self, number: i64) {
        if !self.is_inexact {
            if let Some(sum) = self.exact.checked_add(number) {
                self.exact = sum;
                return;
            }
            self.become_inexact();
        }
        let (high, low) = split(number);
        self.add_rounded(high);
        if low != 0.0 {
            self.add_rounded(low);
        }
    }

    #[inline(always)]
    fn add_real(&mut self, number: f64) {
        if !self.is_inexact {
            self.become_inexact();
        }
        self.has_real = true;
        self.add_rounded(number);
    }

    fn become_inexact(&mut self) {
        (self.rounded, self.error) = split(self.exact);
        self.is_inexact = true;
    }

    #[inline(always)]
    fn add_rounded(&mut self, number: f64) {
        let sum = self.rounded + number;
        if self.rounded.abs() > number.abs() {
            self.error += (self.rounded - sum) + number;
        } else {
            self.error += (number - sum) + self.rounded;
        }
        self.rounded = sum;
    }

    fn add_string(&mut self, text: &[u8], is_blob: bool) -> Result<(), FunctionResult> {
        match number_in(Scalar::Text(text)) {
            Some(Scalar::Integer(number)) if is_blob => self.add_real(number as f64),
            Some(Scalar::Integer(number)) => self.add_integer(number),
            Some(Scalar::Real(number)) => self.add_real(number),
            _ => return Err(not_a_number(Scalar::Text(text))),
        }
        Ok(())
    }

    fn real(&self) -> f64 {
        if !self.is_inexact {
            self.exact as f64
        } else if self.error.is_finite() {
            self.rounded + self.error
        } else {
            self.rounded
        }
    }
}

fn split(number: i64) -> (f64, f64) {
    let low = if number.unsigned_abs() >= LARGE_INTEGER { number % 16_384 } else { 0 };
    ((number - low) as f64, low as f64)
}

impl<const RESULT: u8> Aggregate for Sum<RESULT> {
    #[inline(always)]
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        match call.kind(0) {
            ffi::SQLITE_INTEGER => self.add_integer(call.integer(0)),
            ffi::SQLITE_FLOAT => self.add_real(call.real(0)),
            ffi::SQLITE_NULL => return Ok(()),
            kind => self.add_string(call.blob(0), kind == ffi::SQLITE_BLOB)?,
        }
        self.count += 1;
        Ok(())
    }

    fn remove(&mut self, _: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        Err(FunctionResult::refused("a window must use SQLite's own sum"))
    }

    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult> {
        Some(match RESULT {
            TOTAL => call.return_real(self.real()),
            _ if self.count == 0 => return None,
            AVERAGE => call.return_real(self.real() / self.count as f64),
            _ if self.has_real => call.return_real(self.real()),
            _ if self.is_inexact => FunctionResult::refused("integer overflow"),
            _ => FunctionResult::Integer(self.exact),
        })
    }
}

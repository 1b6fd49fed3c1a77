//! Variance and standard deviation.
//!
//! Floating-point updates such as Welford's cannot be undone: after an outlier leaves a moving
//! frame, its rounding error stays in every later result. The sums here are exact fixed-point
//! numbers instead, so they need constant memory and only the result is rounded.

use std::ffi::c_int;

use super::aggregate::{Aggregate, AggregateDefinition, aggregate, input};
use super::call::{FunctionCall, FunctionResult};
use super::number::Number;

// SAFETY: this is the C prototype, and the function accepts every value.
unsafe extern "C" {
    safe fn ldexp(x: f64, exponent: c_int) -> f64;
}

/// Without a suffix they are sample statistics, as in PostgreSQL.
pub(super) const FUNCTIONS: &[AggregateDefinition] = &[
    aggregate::<Variance<SAMPLE, true>>(c"stddev", 1),
    aggregate::<Variance<SAMPLE, true>>(c"stddev_samp", 1),
    aggregate::<Variance<POPULATION, true>>(c"stddev_pop", 1),
    aggregate::<Variance<SAMPLE, false>>(c"variance", 1),
    aggregate::<Variance<SAMPLE, false>>(c"var_samp", 1),
    aggregate::<Variance<POPULATION, false>>(c"var_pop", 1),
];

/// What is subtracted from the count in the divisor.
const SAMPLE: u64 = 1;
const POPULATION: u64 = 0;

/// Every finite `f64` is a multiple of 2^-1074, which is the unit of the sums.
const FRACTION_BITS: usize = 1_074;

/// Enough 64-bit limbs for the square of a sum of 2^64 values, each below 2^1024.
const LIMBS: usize = (2 * (FRACTION_BITS + 1_024 + 64)).div_ceil(64);

/// The variance or, with `ROOT`, its square root.
#[derive(Default)]
struct Variance<const CORRECTION: u64, const ROOT: bool>(Sums);

impl<const CORRECTION: u64, const ROOT: bool> Aggregate for Variance<CORRECTION, ROOT> {
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        self.0.update(call, 1)
    }

    fn remove(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        self.0.update(call, -1)
    }

    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult> {
        let count = self.0.count;
        if count <= CORRECTION {
            return None;
        }
        let (leading, shift) = self.0.numerator().leading_bits();
        let quotient = leading / (count as f64 * (count - CORRECTION) as f64);
        let exponent = shift as c_int - 2 * FRACTION_BITS as c_int;
        // The exponent is even. Scaling last avoids overflow where only the variance is too large.
        let (quotient, exponent) =
            if ROOT { (quotient.sqrt(), exponent / 2) } else { (quotient, exponent) };
        Some(call.return_real(ldexp(quotient, exponent)))
    }
}

#[derive(Default)]
struct Sums {
    count: u64,
    /// Summing each sign separately keeps most limbs zero.
    positive: WideInteger,
    negative: WideInteger,
    squares: WideInteger,
}

impl Sums {
    /// Adds a row if `sign` is 1, and removes it if `sign` is -1.
    fn update(&mut self, call: &FunctionCall<'_>, sign: i8) -> Result<(), FunctionResult> {
        let Some(number) = input(call, "a variance or standard deviation")? else { return Ok(()) };
        let (digits, shift) = magnitude(number);
        let sum = if number.to_real() < 0.0 { &mut self.negative } else { &mut self.positive };
        sum.add(sign, digits, shift);
        self.squares.add_product(sign, digits, digits, 2 * shift);
        self.count = self.count.wrapping_add_signed(sign.into());
        Ok(())
    }

    /// count × squares − (positive − negative)².
    fn numerator(&self) -> WideInteger {
        let Sums { count, positive, negative, squares } = self;
        let mut total = WideInteger::default();
        for (limb, shift) in squares.nonzero_limbs() {
            total.add_product(1, *count, limb, shift);
        }
        let terms = [(2, negative, positive), (-1, positive, positive), (-1, negative, negative)];
        for (factor, left, right) in terms {
            for (left_limb, left_shift) in left.nonzero_limbs() {
                for (right_limb, right_shift) in right.nonzero_limbs() {
                    total.add_product(factor, left_limb, right_limb, left_shift + right_shift);
                }
            }
        }
        total
    }
}

/// The absolute value of a finite number as `digits << shift` units.
fn magnitude(number: Number) -> (u64, usize) {
    let bits = match number {
        Number::Integer(value) => return (value.unsigned_abs(), FRACTION_BITS),
        Number::Real(value) => value.abs().to_bits(),
    };
    match (bits >> 52) as usize {
        0 => (bits, 0),
        exponent => (bits % (1 << 52) + (1 << 52), exponent - 1),
    }
}

/// An unsigned integer, least significant limb first.
struct WideInteger([u64; LIMBS]);

impl Default for WideInteger {
    fn default() -> WideInteger {
        WideInteger([0; LIMBS])
    }
}

impl WideInteger {
    /// Adds `factor × digits << shift`.
    fn add(&mut self, factor: i8, digits: u64, shift: usize) {
        let (mut rest, mut carry) = (u128::from(digits) << (shift % 64), 0);
        for limb in self.0.iter_mut().skip(shift / 64) {
            if rest == 0 && carry == 0 {
                break;
            }
            carry += i128::from(*limb) + i128::from(factor) * i128::from(rest as u64);
            *limb = carry as u64;
            (rest, carry) = (rest >> 64, carry >> 64);
        }
    }

    /// Adds `factor × left × right << shift`.
    fn add_product(&mut self, factor: i8, left: u64, right: u64, shift: usize) {
        let product = u128::from(left) * u128::from(right);
        self.add(factor, product as u64, shift);
        self.add(factor, (product >> 64) as u64, shift + 64);
    }

    /// Each with the position of its lowest bit.
    fn nonzero_limbs(&self) -> impl Iterator<Item = (u64, usize)> {
        self.0.iter().enumerate().filter(|(_, limb)| **limb != 0).map(|(at, limb)| (*limb, at * 64))
    }

    /// The two most significant limbs, and the position of their lowest bit.
    fn leading_bits(&self) -> (f64, usize) {
        let low = self.0.iter().rposition(|limb| *limb != 0).unwrap_or(0).saturating_sub(1);
        ((u128::from(self.0[low + 1]) << 64 | u128::from(self.0[low])) as f64, low * 64)
    }
}

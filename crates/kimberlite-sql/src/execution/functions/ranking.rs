//! `<`, `>`, `min` and `max` of values whose types only the rows can show.
//!
//! SQLite ranks strings by their bytes, and above all numbers. These functions fail where that
//! order would be a guess: "9" is after "100", "PT5M" after "PT10H", and "n/a" after every number.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use kimberlite_value::{Scalar, TimeError, TimePrecision};

use super::aggregate::{Aggregate, AggregateDefinition, aggregate};
use super::amounts::amount;
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::{not_a_time, scalar, time_value};
use super::convert::is_plain_date;
use super::strict::{duration_seconds, not_a_number, number_in};
use crate::execution::resources::MemoryAccount;
use crate::interface::RankChecks;

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
    function(c"kimberlite_rank", 3, |call| {
        let Some((a, b)) = scalar(call, 0).zip(scalar(call, 1)) else {
            return FunctionResult::Null;
        };
        let order = match (a, b) {
            (Scalar::Text(_), _) | (_, Scalar::Text(_)) => {
                rank(a, b, RankChecks::from_bits(call.integer(2) as u8))
            }
            _ => Ok(a.compare(b)),
        };
        order.map_or_else(|failure| failure, |order| FunctionResult::Integer(order as i64))
    }),
    function(c"kimberlite_extremes_of", -1, |call| {
        let mut extremes = Extremes::default();
        let values = (0..call.values.len()).filter_map(|at| time_value(call, at));
        values.for_each(|value| extremes.add_value(value));
        call.return_blob(&extremes.encode())
    }),
    function(c"kimberlite_extreme", 4, extreme),
];

pub(super) const AGGREGATES: &[AggregateDefinition] = &[
    aggregate::<Extremes>(c"kimberlite_extremes", 1),
    aggregate::<FrameExtremes>(c"kimberlite_frame_extremes", 1),
];

/// Longer numbers can differ although their reals are equal.
const EXACT_DIGITS: usize = 15;
/// So much of a string suffices to find its event.
const WORD_BYTES: usize = 256;
/// What a distinct value of a window's frame takes.
const ENTRY_BYTES: usize = 48;
/// Encoded [`Extremes`] begin with two reals for each [`Kind`].
const BOUNDS_BYTES: usize = 16 * Kind::ALL.len();

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Number,
    Duration,
    /// A formatted number, such as `$1,234.50`.
    Amount,
    Time,
    /// A date such as `01/02/2026`. Its size is a hash, which only tells it from other dates.
    AmbiguousDate,
}

impl Kind {
    const ALL: [Kind; 5] =
        [Kind::Number, Kind::Duration, Kind::Amount, Kind::Time, Kind::AmbiguousDate];

    /// The error for a value that text ranks differently.
    fn misranked(self, value: Scalar<'_>) -> FunctionResult {
        let why = match self {
            Kind::Number => {
                "strings that spell numbers have another order as text (write CAST(x AS NUMERIC) \
                 or CAST(x AS TEXT))"
            }
            Kind::Duration => {
                "strings that spell durations have another order as text (write \
                 parse_duration(x) or CAST(x AS TEXT))"
            }
            Kind::Amount => {
                "strings that spell formatted numbers have another order as text (remove currency \
                 signs and separators, as in CAST(replace(x, ',', '') AS NUMERIC), or write \
                 CAST(x AS TEXT))"
            }
            Kind::Time => {
                "strings that spell times have another order as text (write parse_time(x) or \
                 CAST(x AS TEXT))"
            }
            Kind::AmbiguousDate => return not_a_time(value, TimeError::DayOrMonth),
        };
        FunctionResult::rejected(why, value)
    }
}

/// The size of a value that is a number, or that spells a number, a duration or an amount.
fn quantity(value: Scalar<'_>) -> Option<(Kind, f64)> {
    match (number_in(value), value) {
        (Some(Scalar::Integer(number)), _) => Some((Kind::Number, number as f64)),
        (Some(Scalar::Real(number)), _) => Some((Kind::Number, number)),
        (_, Scalar::Text(text)) => match duration_seconds(text) {
            Some(seconds) => Some((Kind::Duration, seconds)),
            None => Some((Kind::Amount, amount(text)?)),
        },
        _ => None,
    }
}

/// Like [`quantity`], with the times that `<` converts but SQLite's `min` and `max` do not.
fn quantity_or_time(value: Scalar<'_>) -> Option<(Kind, f64)> {
    quantity(value).or_else(|| match value.time() {
        Ok(time) => Some((Kind::Time, time.nanos as f64)),
        Err(TimeError::DayOrMonth) => Some((Kind::AmbiguousDate, value.key() as f64)),
        Err(_) => None,
    })
}

/// The order of two values, of which at least one is a string.
fn rank(a: Scalar<'_>, b: Scalar<'_>, checks: RankChecks) -> Result<Ordering, FunctionResult> {
    let ambiguous = |error| not_a_time(if a.time().is_err() { a } else { b }, error);
    if let Some(order) = a.compare_times(b).map_err(ambiguous)? {
        for number in [a, b].into_iter().filter(|it| !matches!(it, Scalar::Text(_))) {
            number.certain_time().map_err(|error| not_a_time(number, error))?;
        }
        return Ok(if checks.has_date_prefix { a.compare(b) } else { order });
    }
    let order = a.compare_values(b);
    match (a, b) {
        (Scalar::Text(left), Scalar::Text(right)) => {
            if is_plain_date(a) && is_plain_date(b) {
                return Ok(order);
            }
            if checks.quantities {
                check_quantities(left, right, order)?;
            }
            if checks.dates {
                check_dates(a, b)?;
            }
        }
        (Scalar::Bytes(_), _) | (_, Scalar::Bytes(_)) => {}
        _ => {
            if let Some(word) = [a, b].into_iter().find(|it| it.number().is_none()) {
                return Err(not_a_number(word));
            }
        }
    }
    Ok(order)
}

/// Fails if two strings spell quantities whose order is not `order`, or a number and an amount.
fn check_quantities(left: &[u8], right: &[u8], order: Ordering) -> Result<(), FunctionResult> {
    let Some((kind, a)) = quantity(Scalar::Text(left)) else { return Ok(()) };
    let b = match (kind, quantity(Scalar::Text(right))) {
        (_, Some((other, b))) if other == kind => b,
        (Kind::Number, Some((Kind::Amount, _))) => {
            return Err(Kind::Amount.misranked(Scalar::Text(right)));
        }
        (Kind::Amount, Some((Kind::Number, _))) => return Err(kind.misranked(Scalar::Text(left))),
        _ => return Ok(()),
    };
    let may_be_rounded =
        a == b && kind == Kind::Number && left.len().min(right.len()) > EXACT_DIGITS;
    if a.partial_cmp(&b) == Some(order) || may_be_rounded {
        return Ok(());
    }
    Err(kind.misranked(Scalar::Text(left)))
}

/// Fails if one string is a date, and the other is no time at all.
fn check_dates(a: Scalar<'_>, b: Scalar<'_>) -> Result<(), FunctionResult> {
    let (date, time, other) = match [a.time(), b.time()] {
        [Ok(time), Err(TimeError::NotATime)] => (a, time, b),
        [Err(TimeError::NotATime), Ok(time)] => (b, time, a),
        _ => return Ok(()),
    };
    if time.precision >= TimePrecision::Day && date.number().is_none() {
        return Err(not_a_time(other, TimeError::NotATime));
    }
    Ok(())
}

/// `kimberlite_extreme(result, extremes, is_max, is_json)` returns the result of SQLite's `min` or
/// `max`, unless the [`Extremes`] of the same values contradict it.
fn extreme(call: &FunctionCall<'_>) -> FunctionResult {
    let Some((bounds, rest)) = call.blob(1).split_first_chunk::<BOUNDS_BYTES>() else {
        return call.return_argument(0);
    };
    let result = match scalar(call, 0) {
        None => return FunctionResult::Null,
        Some(Scalar::Text([b'"', string @ .., b'"'])) if call.integer(3) == 1 => {
            Scalar::Text(string)
        }
        Some(Scalar::Bytes(digits)) => Scalar::Text(digits),
        Some(result) => result,
    };
    if let [WORD, word @ ..] = rest {
        return not_a_number(Scalar::Text(word));
    }
    let Some((kind, size)) = quantity_or_time(result) else { return call.return_argument(0) };
    let bound = |kind: Kind, is_max: bool| {
        f64::from_le_bytes(bounds.as_chunks().0[2 * kind as usize + usize::from(is_max)])
    };
    let has = |kind| !bound(kind, false).is_nan();
    match (kind, rest) {
        (Kind::Number | Kind::Amount, [AMOUNT, amount @ ..]) => {
            Kind::Amount.misranked(Scalar::Text(amount))
        }
        (Kind::Time | Kind::AmbiguousDate, _) if has(Kind::Time) && has(Kind::AmbiguousDate) => {
            Kind::AmbiguousDate.misranked(result)
        }
        (Kind::AmbiguousDate, _) if bound(kind, false) != bound(kind, true) => {
            kind.misranked(result)
        }
        _ if bound(kind, call.integer(2) == 1) != size => kind.misranked(result),
        _ => call.return_argument(0),
    }
}

/// Markers for the string that ends encoded [`Extremes`].
const WORD: u8 = 1;
const AMOUNT: u8 = 2;

/// What decides whether SQLite's order of some values is right.
#[derive(Default)]
struct Extremes {
    /// The smallest and the largest size of each [`Kind`].
    bounds: [Option<[f64; 2]>; Kind::ALL.len()],
    /// Whether a value is an integer or a real, rather than a string.
    has_number: bool,
    /// The start of a string that is no number.
    word: Option<Vec<u8>>,
    /// The start of a formatted amount.
    amount: Option<Vec<u8>>,
}

impl Extremes {
    fn add_value(&mut self, value: Scalar<'_>) {
        let quantity = quantity_or_time(value);
        if let Some((kind, size)) = quantity {
            self.add_size(kind, size);
        }
        if let (Some((Kind::Amount, _)), Scalar::Text(text)) = (quantity, value) {
            self.amount.get_or_insert_with(|| text[..text.len().min(WORD_BYTES)].to_vec());
        }
        match value {
            Scalar::Text(text) if self.word.is_none() && is_word(quantity) => {
                self.word = Some(text[..text.len().min(WORD_BYTES)].to_vec());
            }
            Scalar::Integer(_) | Scalar::Real(_) => self.has_number = true,
            _ => {}
        }
    }

    fn add_size(&mut self, kind: Kind, size: f64) {
        let [least, most] = self.bounds[kind as usize].get_or_insert([size; 2]);
        *least = least.min(size);
        *most = most.max(size);
    }

    /// The bounds, or NaN. If a number has met a word or an amount, a marker and that one follow.
    fn encode(&self) -> Vec<u8> {
        let bounds = self.bounds.iter().flat_map(|bounds| bounds.unwrap_or([f64::NAN; 2]));
        let mut bytes = Vec::from_iter(bounds.flat_map(f64::to_le_bytes));
        if let Some(word) = self.word.as_ref().filter(|_| self.has_number) {
            bytes.push(WORD);
            bytes.extend(word);
        } else if let (Some(amount), Some(_)) = (&self.amount, self.bounds[Kind::Number as usize]) {
            bytes.push(AMOUNT);
            bytes.extend(amount);
        }
        bytes
    }
}

fn is_word(quantity: Option<(Kind, f64)>) -> bool {
    !matches!(quantity, Some((Kind::Number, _)))
}

impl Aggregate for Extremes {
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        time_value(call, 0).into_iter().for_each(|value| self.add_value(value));
        Ok(())
    }

    fn remove(&mut self, _: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        Err(FunctionResult::refused("a window must use kimberlite_frame_extremes"))
    }

    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult> {
        Some(call.return_blob(&self.encode()))
    }
}

/// The [`Extremes`] of a window's frame, from which rows also leave.
#[derive(Default)]
struct FrameExtremes {
    /// How many rows have each kind and [`sortable`] size.
    sizes: BTreeMap<(Kind, i64), u64>,
    numbers: u64,
    words: u64,
    last_word: Vec<u8>,
    last_amount: Vec<u8>,
}

/// Maps the bits of reals to integers with the same order, and those back to the bits.
fn sortable(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

impl FrameExtremes {
    fn update(&mut self, call: &FunctionCall<'_>, change: i64) -> Result<(), FunctionResult> {
        let Some(value) = time_value(call, 0) else { return Ok(()) };
        let quantity = quantity_or_time(value);
        match value {
            Scalar::Text(text) if is_word(quantity) => {
                self.words = self.words.wrapping_add_signed(change);
                if change > 0 {
                    text[..text.len().min(WORD_BYTES)].clone_into(&mut self.last_word);
                    if let Some((Kind::Amount, _)) = quantity {
                        self.last_amount.clone_from(&self.last_word);
                    }
                }
            }
            Scalar::Text(_) => {}
            _ => self.numbers = self.numbers.wrapping_add_signed(change),
        }
        let Some((kind, size)) = quantity else { return Ok(()) };
        let key = (kind, sortable(size.to_bits().cast_signed()));
        let state = call.state();
        if !self.sizes.contains_key(&key) && !state.account.charge(ENTRY_BYTES) {
            return Err(FunctionResult::Failed(state.memory_exceeded()));
        }
        let rows = self.sizes.entry(key).or_default();
        *rows = rows.wrapping_add_signed(change);
        if *rows == 0 {
            self.sizes.remove(&key);
            state.account.release(ENTRY_BYTES);
        }
        Ok(())
    }
}

impl Aggregate for FrameExtremes {
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        self.update(call, 1)
    }

    fn remove(&mut self, call: &FunctionCall<'_>) -> Result<(), FunctionResult> {
        self.update(call, -1)
    }

    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult> {
        let mut extremes = Extremes {
            has_number: self.numbers > 0,
            word: (self.words > 0).then(|| self.last_word.clone()),
            ..Extremes::default()
        };
        for kind in Kind::ALL {
            let mut sizes = self.sizes.range((kind, i64::MIN)..=(kind, i64::MAX));
            for ((_, size), _) in [sizes.next(), sizes.next_back()].into_iter().flatten() {
                extremes.add_size(kind, f64::from_bits(sortable(*size).cast_unsigned()));
            }
        }
        extremes.amount = extremes.bounds[Kind::Amount as usize].map(|_| self.last_amount.clone());
        extremes.value(call)
    }

    fn release(self, account: &MemoryAccount) {
        account.release(self.sizes.len() * ENTRY_BYTES);
    }
}

//! The range of ids that conditions on `id`, `timestamp` and `timestamp_ns` leave.
//!
//! SQLite does not check these conditions again, so that they must have SQLite's meaning: the three
//! columns have INTEGER affinity, so that text which looks like a number is compared as one (SQLite
//! converts it beforehand), any other text and every blob is greater than every number, and a
//! comparison with NULL is never true. There is one addition: the two columns of times can be
//! compared with a time in a text.

use std::ops::{Range, RangeInclusive};

use kimberlite_value::ParsedTime;
use kimberlite_wire::{Error, ErrorCode};

use crate::execution::EventTable;

/// A column that grows with the id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyColumn {
    /// `id` and `rowid`.
    Id,
    /// `timestamp`, in seconds.
    Seconds,
    /// `timestamp_ns`.
    Nanos,
}

/// A comparison with the column on the left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `=`
    Equal,
    /// `<`
    Below,
    /// `<=`
    AtMost,
    /// `>`
    Above,
    /// `>=`
    AtLeast,
}

/// What a column is compared with.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum KeyOperand {
    Null,
    Integer(i64),
    Real(f64),
    /// Text that is a time and not a number.
    Time(ParsedTime),
    /// Other text, or a blob: greater than every number.
    AboveNumbers,
}

/// The values from `low` to `high`, both included; empty if `low` is larger.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Interval {
    low: i128,
    high: i128,
}

const EVERYTHING: Interval = Interval { low: i128::MIN, high: i128::MAX };
const NOTHING: Interval = Interval { low: i128::MAX, high: i128::MIN };
const NANOS_PER_SECOND: i128 = 1_000_000_000;

impl Interval {
    fn of(comparison: Comparison, operand: KeyOperand) -> Interval {
        match operand {
            KeyOperand::Null => NOTHING,
            KeyOperand::Time(_) | KeyOperand::AboveNumbers => match comparison {
                Comparison::Below | Comparison::AtMost => EVERYTHING,
                _ => NOTHING,
            },
            KeyOperand::Integer(value) => {
                let value = i128::from(value);
                Interval::between(comparison, value, value)
            }
            KeyOperand::Real(value) if value.is_nan() => NOTHING,
            // The casts saturate far outside the range of a column.
            KeyOperand::Real(value) => {
                Interval::between(comparison, value.floor() as i128, value.ceil() as i128)
            }
        }
    }

    /// For a number between the integers `floor` and `ceil`, which are equal if it is an integer.
    fn between(comparison: Comparison, floor: i128, ceil: i128) -> Interval {
        match comparison {
            Comparison::Equal => Interval { low: ceil, high: floor },
            Comparison::Below => Interval { low: i128::MIN, high: ceil.saturating_sub(1) },
            Comparison::AtMost => Interval { low: i128::MIN, high: floor },
            Comparison::Above => Interval { low: floor.saturating_add(1), high: i128::MAX },
            Comparison::AtLeast => Interval { low: ceil, high: i128::MAX },
        }
    }

    fn intersect(&mut self, other: Interval) {
        self.low = self.low.max(other.low);
        self.high = self.high.min(other.high);
    }

    const fn is_empty(self) -> bool {
        self.low > self.high
    }
}

/// Conditions that are joined by AND.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct KeyBounds {
    ids: Interval,
    seconds: Interval,
    nanos: Interval,
}

impl KeyBounds {
    /// No condition.
    pub(crate) const fn new() -> KeyBounds {
        KeyBounds { ids: EVERYTHING, seconds: EVERYTHING, nanos: EVERYTHING }
    }

    /// Adds a condition.
    pub(crate) fn narrow(&mut self, key: KeyColumn, comparison: Comparison, operand: KeyOperand) {
        let (key, operand) = match (key, operand) {
            // A column of seconds is compared with a fraction of a second in nanoseconds.
            (KeyColumn::Seconds, KeyOperand::Time(time)) if !time.has_fraction() => {
                (key, integer(time.seconds()))
            }
            (KeyColumn::Seconds | KeyColumn::Nanos, KeyOperand::Time(time)) => {
                (KeyColumn::Nanos, integer(time.nanos))
            }
            other => other,
        };
        let interval = Interval::of(comparison, operand);
        match key {
            KeyColumn::Id => self.ids.intersect(interval),
            KeyColumn::Seconds => self.seconds.intersect(interval),
            KeyColumn::Nanos => self.nanos.intersect(interval),
        }
    }

    /// Adds a condition, unless it compares a time with a string that is not a time.
    pub(super) fn try_narrow(
        &mut self,
        key: KeyColumn,
        comparison: Comparison,
        operand: KeyOperand,
    ) -> Result<(), Error> {
        if key != KeyColumn::Id && operand == KeyOperand::AboveNumbers {
            let detail = "a time column is compared with a string that is not a time: write \
                '2026-01-31', '2026-01-31T12:00:00Z' or seconds since 1970";
            return Err(Error::new(ErrorCode::QueryExecution, detail));
        }
        self.narrow(key, comparison, operand);
        Ok(())
    }

    /// Whether an event fulfils every condition.
    pub(super) fn contains(&self, id: i64, timestamp_ns: i64) -> bool {
        let nanos = i128::from(timestamp_ns);
        [(self.ids, id.into()), (self.seconds, nanos / NANOS_PER_SECOND), (self.nanos, nanos)]
            .iter()
            .all(|(interval, value)| (interval.low..=interval.high).contains(value))
    }

    /// The commit times that the conditions allow. Without an upper bound, they end at `u64::MAX`.
    pub(super) fn timestamps_ns(&self) -> Range<u64> {
        let start = self.seconds.low.saturating_mul(NANOS_PER_SECOND).max(self.nanos.low);
        let seconds_end = self.seconds.high.saturating_add(1).saturating_mul(NANOS_PER_SECOND);
        let end = seconds_end.min(self.nanos.high.saturating_add(1));
        clamp(start, u64::MAX)..clamp(end, u64::MAX)
    }

    /// The ids of the events that fulfil every condition. They are one range, because timestamps in
    /// a stream never decrease.
    pub(crate) fn ids(&self, table: &dyn EventTable) -> Result<Range<u64>, Error> {
        if self.ids.is_empty() || self.seconds.is_empty() || self.nanos.is_empty() {
            return Ok(0..0);
        }
        let count = table.count();
        let mut first = clamp(self.ids.low, count).max(table.first_id());
        let mut end = clamp(self.ids.high.saturating_add(1), count);
        for (interval, unit) in [(self.seconds, NANOS_PER_SECOND), (self.nanos, 1)] {
            if interval.low != i128::MIN {
                let from_ns = interval.low.saturating_mul(unit);
                first = first.max(first_at_or_after(table, from_ns)?);
            }
            if interval.high != i128::MAX {
                let until_ns = interval.high.saturating_add(1).saturating_mul(unit);
                end = end.min(first_at_or_after(table, until_ns)?);
            }
        }
        Ok(if first < end { first..end } else { 0..0 })
    }
}

/// Conditions on the attributes `time` and `time_ns`, which have no order within a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct EventTimeBounds(Option<Interval>);

impl EventTimeBounds {
    /// Adds a condition on the time in a unit of so many nanoseconds.
    pub(super) fn narrow(&mut self, unit_ns: i128, comparison: Comparison, operand: KeyOperand) {
        let Interval { low, high } = Interval::of(comparison, operand);
        let high = high.saturating_mul(unit_ns).saturating_add(unit_ns - 1);
        let nanos = Interval { low: low.saturating_mul(unit_ns), high };
        self.0.get_or_insert(EVERYTHING).intersect(nanos);
    }

    /// The nanoseconds that an event can have, which may be none; `None` without a condition.
    pub(super) fn range(&self) -> Option<RangeInclusive<i64>> {
        let clamp = |nanos: i128| nanos.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        self.0.map(|Interval { low, high }| clamp(low)..=clamp(high))
    }

    pub(super) fn allows_all(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn contains(&self, time_ns: i64) -> bool {
        self.0.is_none_or(|Interval { low, high }| (low..=high).contains(&time_ns.into()))
    }
}

/// The part of a range whose values fulfil a condition.
pub fn narrow_range(range: Range<u64>, comparison: Comparison, operand: KeyOperand) -> Range<u64> {
    let Interval { low, high } = Interval::of(comparison, operand);
    clamp(low, range.end).max(range.start)..clamp(high.saturating_add(1), range.end)
}

fn integer(value: i128) -> KeyOperand {
    KeyOperand::Integer(i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX }))
}

fn clamp(value: i128, count: u64) -> u64 {
    u64::try_from(value.max(0)).unwrap_or(u64::MAX).min(count)
}

fn first_at_or_after(table: &dyn EventTable, timestamp_ns: i128) -> Result<u64, Error> {
    if timestamp_ns <= 0 {
        return Ok(0);
    }
    match u64::try_from(timestamp_ns) {
        Ok(timestamp_ns) => Ok(table.first_id_at_or_after(timestamp_ns)?.min(table.count())),
        Err(_) => Ok(table.count()),
    }
}

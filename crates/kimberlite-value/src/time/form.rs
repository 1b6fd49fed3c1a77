//! What the rewriter assumes about numbers in a statement, to track units and reject mistakes.

/// What a number means as a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum TimeForm {
    /// Nothing certain. Larger numbers than those below, such as the largest integer, stand for the
    /// end of all time.
    Other,
    /// The digits of a year, a month or a day and perhaps a time, such as 20260131.
    DateDigits,
    /// The time since 1970 in one of these units, if it is between 1980 and 2200.
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl TimeForm {
    #[doc(hidden)]
    pub fn of(number: f64) -> TimeForm {
        let is_recent = |unit: f64| (315_532_800.0..7_258_118_400.0).contains(&(number / unit));
        match number {
            _ if is_recent(1.0) => TimeForm::Seconds,
            _ if is_recent(1e3) => TimeForm::Milliseconds,
            _ if is_recent(1e6) => TimeForm::Microseconds,
            _ if is_recent(1e9) => TimeForm::Nanoseconds,
            _ if is_date(number) => TimeForm::DateDigits,
            _ => TimeForm::Other,
        }
    }

    /// The nanoseconds of the unit; `None` if the number is not a time since 1970.
    pub fn unit_ns(self) -> Option<i128> {
        match self {
            TimeForm::Seconds => Some(1_000_000_000),
            TimeForm::Milliseconds => Some(1_000_000),
            TimeForm::Microseconds => Some(1_000),
            TimeForm::Nanoseconds => Some(1),
            TimeForm::Other | TimeForm::DateDigits => None,
        }
    }
}

/// The units per second of a number that is computed from times; NaN if that is unknown.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TimeScale(pub f64);

impl TimeScale {
    /// The scale of Julian days.
    pub const DAYS: TimeScale = TimeScale(1.0 / 86_400.0);

    /// Whether the two are equal, apart from rounding.
    pub fn matches(self, other: TimeScale) -> bool {
        (self.0 / other.0 - 1.0).abs() < 1e-12
    }

    /// The scale of a sum of two numbers, or of a choice between them.
    pub fn or(self, other: TimeScale) -> TimeScale {
        match self.matches(other) {
            true => self,
            false if self == TimeScale::DAYS || other == TimeScale::DAYS => TimeScale::DAYS,
            false => TimeScale(f64::NAN),
        }
    }
}

/// Whether the digits of a number are a year from 1900 to 2199, optionally with a month, a day
/// and a time.
fn is_date(number: f64) -> bool {
    let digits = number as u64;
    let day = match digits {
        1_900..=2_199 => return digits as f64 == number,
        190_001..=219_912 => digits * 100 + 1,
        19_000_101..=21_991_231 => digits,
        190_001_010_000..=219_912_312_359 => digits / 10_000,
        19_000_101_000_000..=21_991_231_235_959 => digits / 1_000_000,
        _ => return false,
    };
    digits as f64 == number
        && (1..=12).contains(&(day / 100 % 100))
        && (1..=31).contains(&(day % 100))
}

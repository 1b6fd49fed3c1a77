//! A time and how it was written, or why a value is not one.

use chrono::{DateTime, FixedOffset, NaiveDate};

pub(crate) const NANOS_PER_SECOND: i128 = 1_000_000_000;
#[doc(hidden)]
pub const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;

/// The smallest unit that was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum TimePrecision {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    /// This many digits of a second, at most 32.
    Fraction(u8),
}

/// Why a value has no certain time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeError {
    /// It is in no known notation, or its date does not exist.
    NotATime,
    /// `01/02/2026`
    DayOrMonth,
    /// `1.2.26`
    Century,
    /// A number whose size does not reveal its unit.
    Unit,
    /// `2026011012`
    DigitsOrUnix,
    /// An abbreviation such as `CST`, which several zones share.
    Zone,
}

impl TimeError {
    /// The message of SQL for an ambiguous value, with the explicit form.
    pub fn advice(self) -> Option<&'static str> {
        Some(match self {
            TimeError::NotATime => return None,
            TimeError::DayOrMonth => {
                "a date's day and month are ambiguous (write parse_time(x, 'dmy') or \
                 parse_time(x, 'mdy'))"
            }
            TimeError::Century => {
                "a date's two-digit year is ambiguous (write parse_time(x, 'dmy', 1950) for the \
                 years 1950 to 2049)"
            }
            TimeError::Unit => {
                "a number is ambiguous as a time (write parse_time(x, 'ms') with 's', 'ms', 'us', \
                 'ns' or 'ymd', or datetime(x, 'julianday'))"
            }
            TimeError::DigitsOrUnix => {
                "a number is ambiguous: a date or Unix time (write parse_time(x, 'ymd') or \
                 parse_time(x, 's'))"
            }
            TimeError::Zone => {
                "a time zone's name is ambiguous (write replace(x, 'EST', '-05:00'))"
            }
        })
    }
}

/// What the user has said about a notation. None of it is ever guessed.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeHints {
    /// Whether `01/02/2026` is in February. Dates with dots begin with the day by default.
    pub day_first: Option<bool>,
    /// The first of the hundred years that two digits can mean.
    pub first_year: Option<i32>,
    /// Digits are never Unix time, but `YYYY[MM[DD[HH[MM[SS[.S]]]]]][+ZZZZ]`, as in HL7.
    pub digits_are_dates: bool,
}

/// A time, and how it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsedTime {
    /// The start of its period in nanoseconds since 1970. The default zone is UTC.
    pub nanos: i128,
    /// The length of that period.
    pub precision: TimePrecision,
    /// Seconds east of UTC, if a zone was written; 0 for Unix time.
    pub offset_seconds: Option<i32>,
}

impl ParsedTime {
    /// The start of a date, if it exists.
    pub(super) fn of_date([year, month, day]: [u32; 3], precision: TimePrecision) -> Option<Self> {
        let days = NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day)?.to_epoch_days();
        let nanos = i128::from(days) * NANOS_PER_DAY;
        Some(ParsedTime { nanos, precision, offset_seconds: None })
    }

    /// Whole seconds, rounded down.
    pub fn seconds(self) -> i128 {
        self.nanos.div_euclid(NANOS_PER_SECOND)
    }

    /// Whether it has a fraction of a second.
    pub fn has_fraction(self) -> bool {
        self.nanos.rem_euclid(NANOS_PER_SECOND) != 0
    }

    /// Whether it has no time of day.
    pub fn is_date(self) -> bool {
        self.precision <= TimePrecision::Day
    }

    /// The nanoseconds since 1970 on the clock of its own zone.
    pub fn local_nanos(self) -> i128 {
        self.nanos + i128::from(self.offset_seconds.unwrap_or(0)) * NANOS_PER_SECOND
    }

    /// The same instant at another offset. A date or a time without a zone is local to that offset.
    pub fn at_offset(self, seconds: i32) -> ParsedTime {
        let shift = if self.offset_seconds.is_some() { 0 } else { i128::from(seconds) };
        let nanos = self.nanos - shift * NANOS_PER_SECOND;
        ParsedTime { nanos, offset_seconds: Some(seconds), ..self }
    }

    /// Formats it on its own clock, if it has a time of day and an offset other than 0.
    pub fn local_text(self) -> Option<String> {
        let offset = self.offset_seconds.filter(|offset| *offset != 0 && !self.is_date())?;
        let fraction = self.nanos.rem_euclid(NANOS_PER_SECOND) as u32;
        let time = DateTime::from_timestamp(self.seconds().try_into().ok()?, fraction)?;
        let text = time.with_timezone(&FixedOffset::east_opt(offset)?).to_string();
        // An offset can move a time out of the years 0 to 9999, which cannot be parsed.
        Some(text).filter(|text| !text.starts_with(['+', '-']))
    }

    /// The nanoseconds of the unit in which its fraction was written; 1 without a fraction.
    pub fn unit_ns(self) -> i128 {
        match self.precision {
            // .NET times have 100 ns ticks, and are written with nine digits like all others.
            TimePrecision::Fraction(9) if self.nanos % 100 == 0 => 100,
            TimePrecision::Fraction(digits @ ..9) => 10_i128.pow(9 - u32::from(digits)),
            _ => 1,
        }
    }
}

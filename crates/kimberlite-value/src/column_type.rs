//! The types that a view can declare, and which values convert to them.

use chrono::{Datelike, NaiveDate};

use crate::scalar::Scalar::{self, Bytes, Integer, Real, Text};
use crate::time::{
    ImpliedUnits, NANOS_PER_DAY, ParsedTime, TimeError, TimeHints, TimeZone, is_certain_day,
    unit_near_1970,
};
use crate::word_list::is_one_of;

/// From here on, a real may be a rounded integer.
const EXACT_INTEGERS: f64 = (1_u64 << 53) as f64;

/// The declared type of a view's column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ColumnType {
    Integer,
    Real,
    Text,
    Boolean,
    Timestamp,
    TimestampNs,
    Date,
    Json,
    Blob,
}

/// How a column's values are written, as far as its declaration says.
#[derive(Clone, Debug, Default)]
pub struct Notation<'a> {
    /// The nanoseconds of the unit of a numeric time, or 0 if that is unknown.
    pub unit_ns: i64,
    /// `dmy`, `mdy`, `ymd` or a strftime pattern.
    pub format: Option<&'a str>,
    /// The zone of times without an offset, and of a date column's days. The default is UTC.
    pub zone: Option<TimeZone>,
    /// Whether a string such as `0416` is a code, and therefore not a number.
    pub is_strict: bool,
}

const AMBIGUOUS_NUMBER: &str = "a number is ambiguous as a time (declare its unit, as in \"date \
    unit days\", with days, s, ms, us or ns, or declare \"format 'ymd'\")";
const LEADING_ZERO: &str = "a value has a leading zero, which a number would lose (declare the \
    column as text, or without \"strict\")";

impl Notation<'_> {
    /// Reads a value as a time.
    pub fn read(&self, value: Scalar<'_>) -> Result<ParsedTime, TimeError> {
        let unit_ns = Some(i128::from(self.unit_ns)).filter(|unit| *unit > 0);
        let mut hints = TimeHints::default();
        match self.format.filter(|_| unit_ns.is_none() || value.number().is_none()) {
            None => {}
            Some("ymd") => hints.digits_are_dates = true,
            Some(order @ ("dmy" | "mdy")) => hints.day_first = Some(order == "dmy"),
            Some(pattern) => {
                let text = match value {
                    Integer(digits) => digits.to_string(),
                    Real(digits) => digits.to_string(),
                    Text(text) | Bytes(text) => String::from_utf8_lossy(text).into_owned(),
                };
                return ParsedTime::with_pattern(text.trim(), pattern, None);
            }
        }
        let time = value.time_in(unit_ns, hints)?;
        // A count of days is a calendar date, which no zone shifts.
        let is_day_count = unit_ns == Some(NANOS_PER_DAY) && value.number().is_some();
        Ok(if is_day_count { ParsedTime { offset_seconds: None, ..time } } else { time })
    }

    /// The whole part of a number whose meaning the declaration does not give.
    fn undeclared_number(&self, value: Scalar<'_>) -> Option<i64> {
        if self.unit_ns > 0 || self.format.is_some_and(|f| f != "dmy" && f != "mdy") {
            return None;
        }
        match value.number()? {
            Integer(number) => Some(number),
            Real(number) => Some(number as i64),
            _ => None,
        }
    }

    /// Whether reading a value as the day of `time` depends on a guess about a number.
    fn guesses_day(&self, value: Scalar<'_>, time: ParsedTime) -> bool {
        // FHIR writes a year as a string.
        let is_calendar_string = matches!(value, Text(_)) && time.offset_seconds.is_none();
        !is_calendar_string
            && self.undeclared_number(value).is_some_and(|number| !is_certain_day(number, time))
    }
}

/// The result of [`ColumnType::convert`].
#[derive(Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Converted {
    /// The value is valid, and a CAST does the rest.
    Unchanged,
    Integer(i64),
    Real(f64),
    Date(String),
    /// The value is valid if it is JSON text.
    IfJson,
    /// With advice, if the value is an ambiguous time.
    Invalid(Option<&'static str>),
    /// The value may well be valid, so it must not become NULL, but it needs a declared unit.
    Undeclared(&'static str),
}

impl ColumnType {
    /// Every type with its name, indexed by its discriminant.
    pub const ALL: [(ColumnType, &'static str); 9] = [
        (Self::Integer, "integer"),
        (Self::Real, "real"),
        (Self::Text, "text"),
        (Self::Boolean, "boolean"),
        (Self::Timestamp, "timestamp"),
        (Self::TimestampNs, "timestamp_ns"),
        (Self::Date, "date"),
        (Self::Json, "json"),
        (Self::Blob, "blob"),
    ];

    #[doc(hidden)]
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// For a time whose unit follows only from its size, the units that it may have.
    #[inline]
    pub fn implied_units(self, value: Scalar<'_>, notation: &Notation<'_>) -> Option<ImpliedUnits> {
        matches!(self, Self::Timestamp | Self::TimestampNs | Self::Date).then_some(())?;
        let spelled = if let Bytes(bytes) = value { Text(bytes) } else { value };
        ImpliedUnits::of(notation.undeclared_number(spelled)?)
    }

    /// Converts a value.
    #[inline]
    pub fn convert(self, value: Scalar<'_>, notation: &Notation<'_>) -> Converted {
        let spelled = if let Bytes(bytes) = value { Text(bytes) } else { value };
        let converted = match (self, spelled) {
            (Self::Integer | Self::Real, Text(text))
                if notation.is_strict && has_leading_zero(text) =>
            {
                return Converted::Invalid(Some(LEADING_ZERO));
            }
            (Self::Integer, _) => integer(spelled).map(Converted::Integer),
            (Self::Boolean, _) => boolean(spelled).map(|flag| Converted::Integer(flag.into())),
            (Self::Real, _) => match spelled.number() {
                Some(Integer(number)) => Some(Converted::Real(number as f64)),
                Some(Real(number)) if number.is_finite() => Some(Converted::Real(number)),
                _ => None,
            },
            (Self::Timestamp | Self::TimestampNs | Self::Date, _) => match notation.read(spelled) {
                Ok(time) if self != Self::Date || !notation.guesses_day(spelled, time) => {
                    self.time(time, notation.zone.as_ref())
                }
                Ok(_) | Err(TimeError::DigitsOrUnix) => {
                    return Converted::Undeclared(AMBIGUOUS_NUMBER);
                }
                Err(TimeError::Unit)
                    if self == Self::Date
                        && notation
                            .undeclared_number(spelled)
                            .and_then(unit_near_1970)
                            .is_some() =>
                {
                    return Converted::Undeclared(AMBIGUOUS_NUMBER);
                }
                Err(TimeError::Unit) => return Converted::Invalid(Some(AMBIGUOUS_NUMBER)),
                Err(error) => return Converted::Invalid(error.advice()),
            },
            (Self::Text, Text(text)) => str::from_utf8(text).ok().map(|_| Converted::Unchanged),
            (Self::Json, Text(text)) => str::from_utf8(text).ok().map(|_| Converted::IfJson),
            (Self::Text | Self::Json, _) | (Self::Blob, Text(_)) => Some(Converted::Unchanged),
            (Self::Blob, _) => None,
        };
        converted.unwrap_or(Converted::Invalid(None))
    }

    fn time(self, time: ParsedTime, zone: Option<&TimeZone>) -> Option<Converted> {
        let nanos = match (zone, self == Self::Date, time.offset_seconds) {
            (Some(zone), true, Some(_)) => zone.local_nanos(time)?,
            (Some(zone), false, None) => zone.utc_nanos(time.nanos)?,
            _ => time.nanos,
        };
        let date = NaiveDate::from_epoch_days(nanos.div_euclid(NANOS_PER_DAY).try_into().ok()?)?;
        match self {
            // Drivers cannot represent other years, and such dates would not sort as strings.
            _ if !(1..=9999).contains(&date.year()) => None,
            Self::Date => Some(Converted::Date(date.to_string())),
            Self::TimestampNs => nanos.try_into().ok().map(Converted::Integer),
            _ => Some(Converted::Integer(nanos.div_euclid(1_000_000_000) as i64)),
        }
    }
}

fn integer(value: Scalar<'_>) -> Option<i64> {
    match value.number()? {
        Integer(number) => Some(number),
        Real(real) if real.abs() < EXACT_INTEGERS && real.fract() == 0.0 => Some(real as i64),
        _ => None,
    }
}

#[doc(hidden)]
pub fn boolean(value: Scalar<'_>) -> Option<bool> {
    let word = if let Text(text) = value { str::from_utf8(text).ok()?.trim_ascii() } else { "" };
    match integer(value) {
        Some(number @ 0..=1) => Some(number == 1),
        _ if is_one_of(word, "true t yes y") => Some(true),
        _ => is_one_of(word, "false f no n").then_some(false),
    }
}

fn has_leading_zero(text: &[u8]) -> bool {
    matches!(text.trim_ascii(), [b'0', b'0'..=b'9', ..] | [b'+' | b'-', b'0', b'0'..=b'9', ..])
}

//! Interprets strings and numbers as times.

use chrono::NaiveDate;

pub(crate) const NANOS_PER_SECOND: i128 = 1_000_000_000;
pub(crate) const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;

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
    pub(crate) fn of(number: f64) -> TimeForm {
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
    pub(crate) fn or(self, other: TimeScale) -> TimeScale {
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

/// The seconds since midnight of a time of day, such as `8:00` or `17:30:00`.
pub(crate) fn time_of_day(text: &str) -> Option<i128> {
    let text = text.trim_ascii();
    let padded = if text.find(':') == Some(1) { format!("0{text}") } else { text.to_string() };
    let mut rest = TimeParser(padded.as_bytes());
    let (nanos, _) = rest.time_of_day()?;
    rest.0.is_empty().then_some(nanos / NANOS_PER_SECOND)
}

/// A time that was written as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsedTime {
    /// Nanoseconds since 1970, in UTC.
    pub nanos: i128,
    /// Whether only a day was written.
    pub(crate) is_day: bool,
    /// The nanoseconds of the unit in which its fraction was written; 1 without a fraction.
    pub(crate) unit_ns: i128,
}

impl ParsedTime {
    /// Parses `2026-01-31` or `20260131`, alone or followed by `T` or a blank, hours and minutes,
    /// and optionally seconds, a fraction and a zone. Without a zone the time is in UTC.
    pub fn parse(text: &[u8]) -> Option<ParsedTime> {
        let mut rest = TimeParser(text.trim_ascii());
        let year = rest.digits(4)?;
        let is_dashed = rest.take(b"-");
        let month = rest.digits(2)?;
        if is_dashed && !rest.take(b"-") {
            return None;
        }
        let day = rest.digits(2)?;
        let date = NaiveDate::from_ymd_opt(year as i32, month as u32, day as u32)?;
        let is_day = rest.0.is_empty();
        let mut nanos = i128::from(date.to_epoch_days()) * NANOS_PER_DAY;
        let mut unit_ns = 1;
        if !is_day {
            if !rest.take(b"T") && !rest.take(b"t") && !rest.take(b" ") {
                return None;
            }
            let (since_midnight, unit) = rest.time_of_day()?;
            unit_ns = unit;
            nanos += since_midnight - rest.zone()? * NANOS_PER_SECOND;
        }
        rest.0.is_empty().then_some(ParsedTime { nanos, is_day, unit_ns })
    }

    /// Whole seconds, rounded down.
    pub fn seconds(self) -> i128 {
        self.nanos.div_euclid(NANOS_PER_SECOND)
    }

    /// Whether it has a fraction of a second.
    pub fn has_fraction(self) -> bool {
        self.nanos.rem_euclid(NANOS_PER_SECOND) != 0
    }
}

/// The part of a text that is not parsed yet.
struct TimeParser<'a>(&'a [u8]);

impl TimeParser<'_> {
    fn take(&mut self, wanted: &[u8]) -> bool {
        match self.0.strip_prefix(wanted) {
            Some(rest) => {
                self.0 = rest;
                true
            }
            None => false,
        }
    }

    fn digits(&mut self, count: usize) -> Option<i128> {
        let digits = self.0.get(..count)?;
        if !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        self.0 = &self.0[count..];
        Some(digits.iter().fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0')))
    }

    /// Nanoseconds since midnight, and those of the unit in which the fraction is written.
    fn time_of_day(&mut self) -> Option<(i128, i128)> {
        let hours = self.digits(2).filter(|hours| *hours < 24)?;
        if !self.take(b":") {
            return None;
        }
        let minutes = self.digits(2).filter(|minutes| *minutes < 60)?;
        let mut nanos = (hours * 60 + minutes) * 60 * NANOS_PER_SECOND;
        if !self.take(b":") {
            return Some((nanos, 1));
        }
        nanos += self.digits(2).filter(|seconds| *seconds < 60)? * NANOS_PER_SECOND;
        if !self.take(b".") && !self.take(b",") {
            return Some((nanos, 1));
        }
        let mut unit = NANOS_PER_SECOND / 10;
        nanos += self.digits(1)? * unit;
        while let Some(digit) = self.digits(1) {
            unit /= 10;
            nanos += digit * unit;
        }
        // .NET times have 100 ns ticks, and are written with nine digits like all others.
        let is_of_dotnet = unit == 1 && nanos % 100 == 0;
        Some((nanos, if is_of_dotnet { 100 } else { unit.max(1) }))
    }

    /// Seconds east of Greenwich.
    fn zone(&mut self) -> Option<i128> {
        self.0 = self.0.trim_ascii_start();
        let utc: [&[u8]; 6] = [b"Z", b"z", b"UTC", b"utc", b"GMT", b"gmt"];
        if self.0.is_empty() || utc.iter().any(|name| self.take(name)) {
            return Some(0);
        }
        let sign = match self.0.first()? {
            b'+' => 1,
            b'-' => -1,
            _ => return None,
        };
        self.0 = &self.0[1..];
        let hours = self.digits(2).filter(|hours| *hours < 24)?;
        let has_minutes = self.take(b":") || !self.0.is_empty();
        let minutes =
            if has_minutes { self.digits(2).filter(|minutes| *minutes < 60)? } else { 0 };
        Some(sign * (hours * 60 + minutes) * 60)
    }
}

#[cfg(test)]
mod tests {
    use super::ParsedTime;

    /// The formats that people and programs write; those in one row are the same time.
    #[test]
    fn formats_of_times() {
        for (texts, nanos) in [
            (&["2026-01-31", "20260131", " 2026-01-31 ", "2026-01-31T00:00"][..], 0),
            (
                &[
                    "2026-01-31 10:30",
                    "2026-01-31T10:30:00Z",
                    "2026-01-31t10:30:00.000z",
                    "2026-01-31 11:30:00+01:00",
                    "2026-01-31T05:00-0530",
                    "2026-01-31 10:30 UTC",
                    "2026-01-31 12:30:00 +02",
                    "2026-01-31 10:30:00,0",
                ],
                37_800_000_000_000,
            ),
            (&["2026-01-31T00:00:00.1234567899Z", "2026-01-31 01:00:00.123456789+01"], 123_456_789),
            (&["2026-02-01T00:00:00+24:00"], i128::MIN),
        ] {
            for text in texts {
                let found = ParsedTime::parse(text.as_bytes()).map(|time| time.nanos);
                let wanted = 1_769_817_600_000_000_000 + nanos;
                assert_eq!(found, (nanos != i128::MIN).then_some(wanted), "{text}");
            }
        }
        let days =
            |text: &str| ParsedTime::parse(text.as_bytes()).map(|day| day.seconds() / 86_400);
        assert_eq!(days("1970-01-01"), Some(0));
        assert_eq!(days("2024-02-29"), Some(19_782));
        assert_eq!(days("2000-03-01"), Some(11_017));
        assert_eq!(days("1969-12-31"), Some(-1));
        for text in [
            "",
            "yesterday",
            "2026",
            "2026-01",
            "2026-13-01",
            "2026-02-29",
            "2026-00-10",
            "2026-1-5",
            "2026-01-31T",
            "2026-01-31T24:00",
            "2026-01-31 10",
            "2026-01-31 10:60",
            "1769817600",
            "2026-01-31x",
            "2026-01-31 10:30 CET",
            "31.01.2026",
            "2026-0131",
            "2026-01-31 10:30:00.",
        ] {
            assert_eq!(ParsedTime::parse(text.as_bytes()), None, "{text}");
        }
    }
}

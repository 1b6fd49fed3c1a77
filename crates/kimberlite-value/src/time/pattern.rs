//! Reads times with a strftime pattern that the user has given.

use chrono::format::{Parsed, StrftimeItems};
use chrono::{NaiveDateTime, Timelike};

use super::parsed::TimeError::{self, NotATime};
use super::parsed::{NANOS_PER_SECOND, ParsedTime, TimePrecision};

/// Whether a strftime pattern is supported. The library would ignore a zone's name.
pub fn is_time_pattern(pattern: &str) -> bool {
    StrftimeItems::new(pattern).parse().is_ok() && !pattern.contains("%Z")
}

impl ParsedTime {
    /// Reads a time that has at least a year and a month. `first_year` is the first of the hundred
    /// years that two digits can mean.
    pub fn with_pattern(
        text: &str,
        pattern: &str,
        first_year: Option<i32>,
    ) -> Result<ParsedTime, TimeError> {
        let (mut parsed, wrong) = (Parsed::new(), |_| NotATime);
        chrono::format::parse(&mut parsed, text, StrftimeItems::new(pattern)).map_err(wrong)?;
        if let (None, Some(year)) = (parsed.year_div_100(), parsed.year_mod_100()) {
            let first = first_year.ok_or(TimeError::Century)?;
            parsed.set_year((first + (year - first).rem_euclid(100)).into()).map_err(wrong)?;
        }
        // The library's %Y also takes two digits.
        if parsed.year().is_some_and(|year| year < 100) {
            return Err(NotATime);
        }
        if parsed.hour_mod_12().is_some() && parsed.minute().is_none() {
            parsed.set_minute(0).map_err(wrong)?;
        }
        let offset_seconds = parsed.offset().or(parsed.timestamp().map(|_| 0));
        let (time, precision) = if offset_seconds.is_some() {
            (parsed.to_datetime().map(|time| time.naive_utc()), TimePrecision::Second)
        } else if parsed.minute().is_some() {
            (parsed.to_naive_datetime_with_offset(0), TimePrecision::Second)
        } else if parsed.month().is_some()
            && parsed.to_naive_date().is_err()
            && parsed.day().is_none()
        {
            parsed.set_day(1).map_err(wrong)?;
            (parsed.to_naive_date().map(NaiveDateTime::from), TimePrecision::Month)
        } else {
            (parsed.to_naive_date().map(NaiveDateTime::from), TimePrecision::Day)
        };
        let time = time.map_err(wrong)?.and_utc();
        let nanos = i128::from(time.timestamp()) * NANOS_PER_SECOND + i128::from(time.nanosecond());
        Ok(ParsedTime { nanos, precision, offset_seconds })
    }
}

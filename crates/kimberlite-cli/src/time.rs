//! Formats and parses times: RFC 3339 and Unix seconds.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat, Utc};
use kimberlite::core::export::TimeText;
use kimberlite_value::{ParsedTime, TimeHints, TimePrecision};

/// Nanoseconds per second.
pub(crate) const NS: u64 = 1_000_000_000;

/// Formats nanoseconds since the Unix epoch as RFC 3339 in UTC, to the nanosecond.
pub(crate) fn rfc3339(timestamp_ns: u64) -> String {
    TimeText::of_commit(timestamp_ns).as_str().to_string()
}

/// The same for the time of an event, which may be before 1970.
pub(crate) fn rfc3339_signed(time_ns: i64) -> String {
    TimeText::of_attribute(time_ns).as_str().to_string()
}

/// The same for any time.
pub(crate) fn format(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Nanos, true)
}

/// The same to the millisecond, for people.
pub(crate) fn short(timestamp_ns: u64) -> String {
    let mut text = rfc3339(timestamp_ns);
    // The text ends in nine digits and a Z.
    text.truncate(text.len() - 7);
    text.push('Z');
    text
}

/// Parses RFC 3339 (`2026-03-01T12:00:00Z`, optionally with a fraction or an offset; a date alone
/// means its start in UTC) and Unix seconds (`1772366400`, `1772366400.25`).
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    let has_zone = |time: &ParsedTime| time.is_date() || time.offset_seconds.is_some();
    since_1970(text, any_time(text).filter(has_zone))
}

/// A time that is not a number of seconds. Digits count as a date where SQL reads them as one.
fn calendar_time(text: &str) -> Option<ParsedTime> {
    match is_digits(text) {
        true => ParsedTime::read(text.as_bytes(), TimeHints::default())
            .ok()
            .filter(|time| time.is_date()),
        false => ParsedTime::parse(text.as_bytes()),
    }
}

fn any_time(text: &str) -> Option<ParsedTime> {
    let time = calendar_time(text).or_else(|| ParsedTime::from_unix(text.as_bytes(), NS.into()));
    time.filter(|time| time.precision >= TimePrecision::Day)
}

fn since_1970(text: &str, time: Option<ParsedTime>) -> Result<u64, String> {
    let time = time.filter(|time| time.nanos >= 0).ok_or_else(|| {
        format!("{text:?} is not a time; use 2026-03-01T12:00:00Z or Unix seconds, from 1970")
    })?;
    u64::try_from(time.nanos).map_err(|_| format!("{text:?} is beyond the year 2554"))
}

/// Parses the time of an event: RFC 3339 with a zone, also before 1970.
pub(crate) fn parse_signed(text: &str) -> Result<i64, String> {
    let time = ParsedTime::parse(text.as_bytes()).filter(|time| time.offset_seconds.is_some());
    let ns = time.map(|time| time.nanos).ok_or_else(|| {
        format!("{text:?} is not a time with a zone; use RFC 3339, such as 2026-03-01T12:00:00Z")
    })?;
    i64::try_from(ns).map_err(|_| format!("{text:?} is not within the years 1678 to 2261"))
}

/// Whether a text begins like RFC 3339, up to the minute.
pub(crate) fn has_date_and_time(text: &str) -> bool {
    let pattern = b"0000-00-00T00:00";
    let fits = |(byte, wanted): (u8, &u8)| match wanted {
        b'0' => byte.is_ascii_digit(),
        b'T' => b"Tt ".contains(&byte),
        _ => byte == *wanted,
    };
    text.len() >= pattern.len() && text.bytes().zip(pattern).all(fits)
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// Parses a time like `parse`, or one without a zone, which is in UTC as in SQL.
fn parse_argument(text: &str) -> Result<u64, String> {
    since_1970(text, any_time(text))
}

/// Parses the time of a query of the past. It means the whole unit of its last digit, so that an
/// event's own time, as it was displayed, includes the event. Only a date with a time to the second
/// stays that moment, because midnight does not include the new day's first second.
pub(crate) fn parse_inclusive(text: &str) -> Result<u64, String> {
    let fraction = text.split_once('.').map_or("", |(_, rest)| rest);
    let digits = fraction.bytes().take_while(u8::is_ascii_digit).count();
    let rest = match digits {
        0 if is_digits(text) && calendar_time(text).is_none() => NS - 1,
        1..9 => 10u64.pow(9 - digits as u32) - 1,
        _ => 0,
    };
    parse_argument(text).map(|ns| ns.saturating_add(rest))
}

/// Parses `90s`, `15m`, `2h`, `7d` or `6y`. Years include every possible leap day.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let seconds = || {
        let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        let count: u64 = count.parse().ok()?;
        match unit {
            "s" => Some(count),
            "m" => count.checked_mul(60),
            "h" => count.checked_mul(3_600),
            "d" => count.checked_mul(86_400),
            "y" => count.checked_mul(1_461)?.div_ceil(4).checked_mul(86_400),
            _ => None,
        }
    };
    let nanos = seconds().and_then(|seconds| seconds.checked_mul(NS));
    let invalid = || format!("{text:?} is not a duration; use 90s, 15m, 2h, 7d or 6y");
    nanos.map(Duration::from_nanos).ok_or_else(invalid)
}

/// Parses the time of an option, or an age: `90s`, `15m`, `2h` or `7d`.
pub(crate) fn parse_since(text: &str) -> Result<u64, String> {
    if !text.ends_with(['s', 'm', 'h', 'd']) {
        return parse_argument(text);
    }
    let ago = parse_duration(text).ok().map(|ago| ago.as_secs() * NS);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos());
    let ago =
        ago.ok_or_else(|| format!("{text:?} is not a time; use 2h or 2026-03-01T12:00:00Z"))?;
    Ok(u64::try_from(now).unwrap_or(u64::MAX).saturating_sub(ago))
}

/// Like [`parse_since`], for the end of a period. It includes the whole day of a date, and
/// otherwise the whole second.
pub(crate) fn parse_until(text: &str) -> Result<u64, String> {
    let is_date = calendar_time(text).is_some_and(|time| time.is_date());
    let length_ns = if is_date { 86_400 * NS } else { NS };
    parse_since(text).map(|ns| (ns - ns % NS).saturating_add(length_ns - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Times survive formatting and parsing to the nanosecond, across leap days and centuries.
    #[test]
    fn round_trips() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00.000000000Z");
        assert_eq!(rfc3339(951_782_400 * NS + 5), "2000-02-29T00:00:00.000000005Z");
        assert_eq!(short(951_782_400 * NS + 5_000_000), "2000-02-29T00:00:00.005Z");
        for day in (0..200_000u64).step_by(17) {
            let ns = day * 86_400 * NS + 12_345 * NS + 678;
            assert_eq!(parse(&rfc3339(ns)), Ok(ns));
        }
        assert_eq!(parse(&rfc3339(u64::MAX)), Ok(u64::MAX));
    }

    /// The time of an event survives too, before 1970 and at both ends, beyond which it is refused.
    #[test]
    fn signed_times_round_trip() {
        for (ns, text) in [
            (-1, "1969-12-31T23:59:59.999999999Z"),
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
        ] {
            assert_eq!((rfc3339_signed(ns).as_str(), parse_signed(text)), (text, Ok(ns)));
        }
        for text in ["1677-09-21T00:12:43.145224191Z", "2262-04-11T23:47:16.854775808Z"] {
            assert!(parse_signed(text).is_err_and(|e| e.contains("years")), "{text}");
        }
    }

    /// Every documented format is accepted.
    #[test]
    fn parses_documented_formats() {
        let noon = 1_772_366_400 * NS;
        for text in [
            "1772366400",
            "1772366400.0",
            "2026-03-01T12:00:00Z",
            "2026-03-01 12:00:00z",
            "2026-03-01T14:30:00+02:30",
            "2026-03-01T14:30:00+0230",
            "2026-03-01 13:00:00+01",
            "2026-03-01T11:00:00.000-01:00",
        ] {
            assert_eq!(parse(text), Ok(noon), "{text}");
        }
        assert_eq!(parse("2026-03-01"), Ok(noon - 43_200 * NS));
        assert_eq!(parse_inclusive("20260301"), parse("2026-03-01"));
        assert_eq!(parse("1.5"), Ok(NS + NS / 2));
        assert_eq!(parse("2026-03-01T12:00:00.1234567891Z"), Ok(noon + 123_456_789));
    }

    /// A query of the past at an event's own time, as it was displayed, includes the event; at
    /// midnight it includes nothing of the new day.
    #[test]
    fn times_of_options_are_in_utc_and_whole_units() {
        let noon = 1_772_366_400 * NS;
        for (text, rest) in [
            ("1772366400", NS - 1),
            ("1772366400.0", NS / 10 - 1),
            ("2026-03-01T12:00:00.000Z", 999_999),
            ("2026-03-01 12:00:00.000000", 999),
            ("2026-03-01T12:00:00.000000000Z", 0),
            ("2026-03-01T14:00:00+02:00", 0),
            ("2026-03-01 12:00:00", 0),
            ("2026-03-01T12:00", 0),
        ] {
            assert_eq!(parse_inclusive(text), Ok(noon + rest), "{text}");
            assert_eq!(parse_since(text), Ok(noon), "{text}");
        }
        assert_eq!(parse_inclusive("2026-03-01"), parse("2026-03-01"));
        assert!(parse_since("noon").is_err_and(|e| e.contains("\"noon\"")));
    }

    /// Ages are relative to now.
    #[test]
    fn parses_ages() {
        let now = parse_since("0s").expect("now");
        assert!((now - 7_200 * NS - 60 * NS..=now).contains(&parse_since("2h").expect("a time")));
        assert_eq!(parse_since("2026-03-01"), parse("2026-03-01"));
        assert!(parse_since("h").is_err() && parse_since("2w").is_err());
    }

    /// Invalid times are refused, and the error contains them.
    #[test]
    fn refuses_others() {
        for text in [
            "",
            "now",
            "2026",
            "-1",
            "2026-02-29",
            "2026-13-01",
            "2026-03-01T24:00:00Z",
            "1e9",
            "2026-03-01T12:00:00",
            "2026-03-01T12:00:00+2",
            "1960-01-01",
            "2026-03-01T12:00:00+01000",
            "2026-03-01T12:00:00+0160",
            "2026-03-01T12:00:00+24",
            "99999999999999999999",
            "2026-03-01T12:00:00.Z",
            "2026-03-0１",
            "2026-03-01T12:00:00.5",
        ] {
            assert!(parse(text).is_err_and(|e| e.contains(&format!("{text:?}"))), "{text}");
        }
    }
}

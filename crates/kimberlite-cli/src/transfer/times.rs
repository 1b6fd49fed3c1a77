//! Parses dates and times as banks, health records and spreadsheets write them. The order of day
//! and month, the century and the time zone are never guessed.

use chrono::format::{Parsed, StrftimeItems};
use chrono::{
    DateTime, Datelike, Month, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Timelike, Utc,
};
use clap::ValueEnum;

use super::time_zone::TimeZone;
use crate::time::{self, is_digits};

/// The order of the parts of dates such as 01/02/2026.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DateOrder {
    /// Day, month, year
    Dmy,
    /// Month, day, year
    Mdy,
}

/// What the user says about the times in a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeSettings {
    pub(super) date_order: Option<DateOrder>,
    /// The first of the hundred years that two digits can mean.
    pub(super) first_year: Option<i32>,
    /// A strftime pattern, which replaces the detection.
    pub(super) format: Option<String>,
    pub(super) zone: Option<TimeZone>,
}

/// What is wrong with a time, and a hint.
pub(super) type TimeProblem = (&'static str, &'static str);

const NOT_A_TIME: TimeProblem = (
    "does not contain a time",
    "use 2026-03-01T08:15:00Z or 01.03.2026 08:15, or describe it, as in --time-format '%d%m%Y'",
);
const NOT_THE_FORMAT: TimeProblem =
    ("does not contain a time in the --time-format", "the format must match a complete date");
const NO_ORDER: TimeProblem = (
    "contains a date whose day and month are ambiguous",
    "use --date-order dmy or --date-order mdy",
);
const NO_CENTURY: TimeProblem =
    ("contains a two-digit year", "--first-year 1950 reads such years as 1950 to 2049");
const NO_ZONE: TimeProblem = (
    "contains a time without a time zone",
    "name it with --time-zone, such as UTC, +01:00 or Europe/Berlin",
);
const HOUR_OR_SECONDS: TimeProblem = (
    "contains either Unix seconds or a date with an hour",
    "use --time-format %s or --time-format %Y%m%d%H",
);
const OUT_OF_RANGE: TimeProblem = (
    "contains a time outside the years 1678 to 2261",
    "if it is a placeholder, name it with --null TEXT and use --allow-missing time",
);

/// A time with as much as the file says about it.
#[derive(Clone, Copy, Debug)]
pub(super) enum FileTime {
    Date(NaiveDate),
    /// With the number of digits in its fraction.
    Local(NaiveDateTime, usize),
    Instant(DateTime<Utc>),
}

impl FileTime {
    /// A form that SQL can compare and sort: RFC 3339 in UTC if the offset is known, otherwise
    /// without a zone, or just a date.
    pub(super) fn sortable(self) -> String {
        match self {
            FileTime::Date(date) => date.to_string(),
            FileTime::Local(time, 0) => format!("{time:?}"),
            FileTime::Local(time, digits) => {
                let fraction = format!("{:09}", time.nanosecond());
                format!("{}.{fraction:0<digits$.digits$}", time.format("%FT%T"))
            }
            FileTime::Instant(time) => time::format(time).replace(".000000000Z", "Z"),
        }
    }
}

impl TimeSettings {
    /// The time attribute in nanoseconds, and whether its offset is certain.
    pub(super) fn event_time(&self, text: &str) -> Result<(i64, bool), TimeProblem> {
        let has_year = text.starts_with("19") || text.starts_with("20");
        let may_be_hour = self.format.is_none() && text.len() == 10 && has_year && is_digits(text);
        if may_be_hour && compact(&format!("{text}00")).is_some() {
            return Err(HOUR_OR_SECONDS);
        }
        let (time, zone) = match self.parse(text)? {
            FileTime::Instant(time) => (time.naive_utc(), None),
            FileTime::Date(date) => (date.into(), self.zone.as_ref()),
            FileTime::Local(time, _) => (time, Some(self.zone.as_ref().ok_or(NO_ZONE)?)),
        };
        let offset = zone.map_or(Some((0, true)), |zone| zone.offset_at(time));
        let (offset, is_certain) = offset.ok_or(OUT_OF_RANGE)?;
        let utc = time.and_utc().checked_sub_signed(TimeDelta::seconds(offset));
        Ok((utc.and_then(|utc| utc.timestamp_nanos_opt()).ok_or(OUT_OF_RANGE)?, is_certain))
    }

    pub(super) fn parse(&self, text: &str) -> Result<FileTime, TimeProblem> {
        let text = text.trim();
        if let Some(format) = &self.format {
            return self.parse_as(text, format);
        }
        if let Some(time) = unix(text).or_else(|| compact(text)) {
            return Ok(time);
        }
        let Some((before, _)) = text.split_once(':') else {
            return self.date(text).map(FileTime::Date);
        };
        let date = before.trim_end_matches(|c: char| c.is_ascii_digit());
        let clock = &text[date.len()..];
        let date = date.strip_suffix(|c: char| c.is_whitespace() || "Tt".contains(c));
        let date = self.date(date.ok_or(NOT_A_TIME)?.trim_end_matches([' ', ',']))?;
        with_clock(date, clock).ok_or(NOT_A_TIME)
    }

    fn parse_as(&self, text: &str, format: &str) -> Result<FileTime, TimeProblem> {
        if format == "%s" {
            // The library's %s takes no sign.
            return since_epoch(text, 1).ok_or(NOT_THE_FORMAT);
        }
        let (mut parsed, wrong) = (Parsed::new(), |_| NOT_THE_FORMAT);
        chrono::format::parse(&mut parsed, text, StrftimeItems::new(format)).map_err(wrong)?;
        if let (None, Some(year)) = (parsed.year_div_100(), parsed.year_mod_100()) {
            parsed.set_year(self.full_year(year)?.into()).map_err(wrong)?;
        }
        // The library's %Y also takes two digits.
        if parsed.year().is_some_and(|year| year < 100) {
            return Err(NOT_THE_FORMAT);
        }
        if parsed.hour_mod_12().is_some() && parsed.minute().is_none() {
            parsed.set_minute(0).map_err(wrong)?;
        }
        let time = if parsed.offset().is_some() || parsed.timestamp().is_some() {
            parsed.to_datetime().map(|time| FileTime::Instant(time.to_utc()))
        } else if parsed.minute().is_some() {
            parsed.to_naive_datetime_with_offset(0).map(|time| FileTime::Local(time, 0))
        } else {
            parsed.to_naive_date().map(FileTime::Date)
        };
        time.map_err(wrong)
    }

    fn full_year(&self, two_digits: i32) -> Result<i32, TimeProblem> {
        let first = self.first_year.ok_or(NO_CENTURY)?;
        Ok(first + (two_digits - first).rem_euclid(100))
    }

    /// Parses three numbers, or two and an English month.
    fn date(&self, text: &str) -> Result<NaiveDate, TimeProblem> {
        let is_mark = |c: char| c.is_whitespace() || "-/.,".contains(c);
        let parts: Vec<&str> = text.split(is_mark).filter(|p| !p.is_empty()).take(4).collect();
        let [a, b, c] = parts[..] else { return Err(NOT_A_TIME) };
        let named = |part: &str| part.parse::<Month>().ok().map(|month| month.number_from_month());
        let number = |part: &str| part.parse().ok().filter(|_| is_digits(part) && part.len() <= 2);
        let has_marks = ['-', '/', '.'].iter().any(|mark| text.matches(*mark).count() == 2);
        let (year, month, day) = match self.date_order {
            _ if named(a).is_some() => (c, a, b),
            _ if named(b).is_none() && !has_marks => return Err(NOT_A_TIME),
            _ if a.len() == 4 => (a, b, c),
            _ if named(b).is_some() => (c, b, a),
            _ if number(a).and(number(b)).is_none() || !is_digits(c) => return Err(NOT_A_TIME),
            Some(DateOrder::Mdy) => (c, a, b),
            None if !text.contains('.') => return Err(NO_ORDER),
            _ => (c, b, a),
        };
        let (month, day) = named(month).or(number(month)).zip(number(day)).ok_or(NOT_A_TIME)?;
        let year = match (year.len(), year.parse().ok().filter(|_| is_digits(year))) {
            (4, Some(year)) => year,
            (2, Some(year)) => self.full_year(year)?,
            _ => return Err(NOT_A_TIME),
        };
        NaiveDate::from_ymd_opt(year, month, day).ok_or(NOT_A_TIME)
    }
}

/// Whether a cell is a date or a time, given the right options.
pub(super) fn is_time(text: &str) -> bool {
    !matches!(TimeSettings::default().parse(text), Err(NOT_A_TIME))
}

/// Validates the value of `--time-format`.
pub(super) fn check_format(format: &str) -> Result<String, String> {
    // The library would ignore the zone's name.
    match StrftimeItems::new(format).parse().is_ok() && !format.contains("%Z") {
        true => Ok(format.to_string()),
        false => Err("use a strftime pattern without %Z, such as '%d.%m.%Y %H.%M'".to_string()),
    }
}

/// Unix seconds or milliseconds, if the number of digits shows which.
fn unix(text: &str) -> Option<FileTime> {
    let digits = text.trim_start_matches('-').split('.').next()?.len();
    match (digits, text.starts_with('-')) {
        (9 | 10, _) => since_epoch(text, 1),
        (13, _) | (11 | 12, true) => since_epoch(text, 1_000),
        _ => None,
    }
}

fn since_epoch(text: &str, per_second: i128) -> Option<FileTime> {
    let (sign, size) = text.strip_prefix('-').map_or((1, text), |size| (-1, size));
    let (whole, fraction) = size.split_once('.').unwrap_or((size, "0"));
    let whole = i128::from(whole.parse::<u64>().ok().filter(|_| is_digits(whole))?);
    let second = i128::from(time::NS);
    let ns = sign * (whole * second + i128::from(time::fraction_ns(fraction)?)) / per_second;
    let seconds = ns.div_euclid(second).try_into().ok()?;
    DateTime::from_timestamp(seconds, ns.rem_euclid(second) as u32).map(FileTime::Instant)
}

/// A date and a time without separators, as in HL7: `20260301081500.25+0100`.
fn compact(text: &str) -> Option<FileTime> {
    let (date, rest) = text.split_at_checked(8).filter(|(date, _)| is_digits(date))?;
    // Other years suggest another order, or a number that is not a date.
    let is_likely = |date: &NaiveDate| (1678..=2554).contains(&date.year());
    let date = NaiveDate::parse_from_str(date, "%Y%m%d").ok().filter(is_likely)?;
    let clock = rest.strip_prefix(['T', ' ']).unwrap_or(rest);
    match clock.bytes().take_while(u8::is_ascii_digit).count() {
        0 if rest.is_empty() => Some(FileTime::Date(date)),
        1 | 2 if clock != rest => with_clock(date, clock),
        4 => with_clock(date, &format!("{}:{}", &clock[..2], &clock[2..])),
        6 => with_clock(date, &format!("{}:{}:{}", &clock[..2], &clock[2..4], &clock[4..])),
        _ => None,
    }
}

/// Adds a time of day, with optional seconds, fraction, AM or PM, and offset.
fn with_clock(date: NaiveDate, text: &str) -> Option<FileTime> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || ":.,".contains(c));
    let clock = &text[..text.len() - rest.len()];
    let (clock, ns, digits) = match clock.split_once(['.', ',']) {
        Some((clock, fraction)) => (clock, time::fraction_ns(fraction)?, fraction.len().min(32)),
        None => (clock, 0, 0),
    };
    let parts: Vec<u32> = clock.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (hour, minute, second) = match parts[..] {
        [hour, minute] if ns == 0 => (hour, minute, 0),
        // A leap second counts as the second before it.
        [hour, minute, second @ ..=60] => (hour, minute, second.min(59)),
        _ => return None,
    };
    let rest = rest.trim_start().to_ascii_uppercase();
    let (hour, zone) = match (hour, rest.split_at_checked(2)) {
        (1..=12, Some(("AM", zone))) => (hour % 12, zone),
        (1..=12, Some(("PM", zone))) => (hour % 12 + 12, zone),
        _ => (hour, rest.as_str()),
    };
    let local = date.and_time(NaiveTime::from_hms_nano_opt(hour, minute, second, ns as u32)?);
    Some(match zone.trim_start() {
        "" => FileTime::Local(local, digits),
        zone => FileTime::Instant(local.checked_sub_offset(time::offset(zone)?)?.and_utc()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_time(text: &str, date_order: Option<DateOrder>) -> Result<String, TimeProblem> {
        TimeSettings { date_order, ..TimeSettings::default() }.parse(text).map(FileTime::sortable)
    }

    /// Times in all notations become sortable; day and month are never guessed.
    #[test]
    fn times_are_converted() {
        let of = |text: &str| parse_time(text, None).ok();
        for (text, wanted) in [
            ("2026-03-01T08:15:00Z", "2026-03-01T08:15:00Z"),
            ("2026-03-01T08:15:00+01:00", "2026-03-01T07:15:00Z"),
            ("2026-03-01 8:15", "2026-03-01T08:15:00"),
            ("2026-03-01", "2026-03-01"),
            ("1.3.2026 08:15:30", "2026-03-01T08:15:30"),
            ("2026/03/01 8:15 PM", "2026-03-01T20:15:00"),
            ("20260301081500", "2026-03-01T08:15:00"),
            ("1968-05-04T10:00:00.5Z", "1968-05-04T10:00:00.500000000Z"),
            ("4.5.1931", "1931-05-04"),
            ("2026-01-10 10:00:00+01", "2026-01-10T09:00:00Z"),
            ("2026-01-10T10:00-0130", "2026-01-10T11:30:00Z"),
            ("2026-01-10 10:00:00.0500", "2026-01-10T10:00:00.0500"),
            ("2026-01-10 10:00:00 UTC", "2026-01-10T10:00:00Z"),
            ("19600301081500-0500", "1960-03-01T13:15:00Z"),
            ("14-OCT-2026", "2026-10-14"),
            ("March 4, 2026, 1:05\u{202f}pm", "2026-03-04T13:05:00"),
            ("-315619200", "1960-01-01T00:00:00Z"),
            ("-315619199750", "1960-01-01T00:00:00.250000000Z"),
            ("20260301", "2026-03-01"),
            ("1772366400", "2026-03-01T12:00:00Z"),
            ("1772366400000", "2026-03-01T12:00:00Z"),
        ] {
            assert_eq!(of(text).as_deref(), Some(wanted), "{text}");
        }
        for text in [
            "",
            "noon",
            "3/1/2026",
            "31.02.2026",
            "2026-03-01 25:00",
            "7",
            "1.2",
            "1.3.26",
            "2026-03-01 13:00 PM",
            "2026-03-01 8:00 EST",
            "01021210",
            "1,2.2026",
            "2026030é",
            "é:é",
            "2026-03-01+01:00",
        ] {
            assert_eq!(of(text), None, "{text}");
        }
        let ordered = |order| parse_time("3/1/2026 12:05 AM", Some(order)).ok();
        assert_eq!(ordered(DateOrder::Mdy).as_deref(), Some("2026-03-01T00:05:00"));
        assert_eq!(ordered(DateOrder::Dmy).as_deref(), Some("2026-01-03T00:05:00"));
    }
}

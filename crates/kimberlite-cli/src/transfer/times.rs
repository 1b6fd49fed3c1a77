//! Reads the times in a file with SQL's parser, and adds what the user says about them. The order
//! of day and month, the century and the time zone are never guessed.

use chrono::{DateTime, NaiveDateTime, Timelike};
use clap::ValueEnum;
use kimberlite_value::{
    ParsedTime, TimeError, TimeHints, TimePrecision, TimeZone, is_time_pattern,
};

use crate::time;

const SECOND_NS: i128 = time::NS as i128;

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
    "use 2026-03-01T08:15:00Z or 01.03.2026 08:15, or describe it, as in --time-format '%d%m%Y'\n  \
     for Unix time, --time-format takes the unit: s, ms, us or ns",
);
const NOT_THE_FORMAT: TimeProblem = (
    "does not contain a time in the --time-format",
    "the format must match a complete date, or a year and a month",
);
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
const ZONE_NAME: TimeProblem = (
    "contains a time zone abbreviation, which is ambiguous",
    "describe it, as in --time-format '%F %R EST' --time-zone -05:00",
);
const OUT_OF_RANGE: TimeProblem = (
    "contains a time outside the years 1678 to 2261",
    "if it is a placeholder, name it with --null TEXT and use --allow-missing time",
);

/// The time attribute of an event.
pub(super) struct EventTime {
    pub(super) ns: i64,
    /// Whether the file has only a year or a month, of which this is the start.
    pub(super) is_partial: bool,
    pub(super) has_certain_offset: bool,
}

fn calendar_time(nanos: i128) -> Result<NaiveDateTime, TimeProblem> {
    let seconds = nanos.div_euclid(SECOND_NS).try_into().map_err(|_| OUT_OF_RANGE)?;
    let time = DateTime::from_timestamp(seconds, nanos.rem_euclid(SECOND_NS) as u32);
    Ok(time.ok_or(OUT_OF_RANGE)?.naive_utc())
}

impl TimeSettings {
    /// A form that sorts as text: RFC 3339 in UTC if the offset is known, otherwise without a zone,
    /// or just a date, a month or a year.
    pub(super) fn sortable(&self, text: &str) -> Result<String, TimeProblem> {
        let parsed = self.parse(text, false)?;
        let time = calendar_time(parsed.nanos)?;
        Ok(match parsed.precision {
            _ if parsed.offset_seconds.is_some() => {
                time::format(time.and_utc()).replace(".000000000Z", "Z")
            }
            TimePrecision::Year => time.format("%Y").to_string(),
            TimePrecision::Month => time.format("%Y-%m").to_string(),
            TimePrecision::Day => time.date().to_string(),
            TimePrecision::Hour | TimePrecision::Minute | TimePrecision::Second => {
                format!("{time:?}")
            }
            TimePrecision::Fraction(digits) => {
                let (fraction, digits) = (format!("{:09}", time.nanosecond()), usize::from(digits));
                format!("{}.{fraction:0<digits$.digits$}", time.format("%FT%T"))
            }
        })
    }

    /// The options that SQL's `parse_time` also has.
    pub(crate) fn hints(&self) -> TimeHints {
        let day_first = self.date_order.map(|order| order == DateOrder::Dmy);
        TimeHints { day_first, first_year: self.first_year, digits_are_dates: false }
    }

    /// Whether the zone or the format gives a string another meaning than SQL does.
    pub(crate) fn contradicts(&self, text: &str, in_sql: ParsedTime) -> bool {
        let is_local = !in_sql.is_date() && in_sql.offset_seconds.is_none();
        let formatted =
            self.format.as_ref().and_then(|format| self.parse_as(text.trim(), format).ok());
        is_local && self.zone.as_ref().is_some_and(|zone| !zone.is_utc())
            || formatted.is_some_and(|time| time.nanos != in_sql.nanos)
    }

    pub(super) fn event_time(&self, text: &str) -> Result<EventTime, TimeProblem> {
        self.in_zone(self.parse(text, false)?, None)
    }

    /// The same in an HL7 message, which has no Unix times and may have a default offset.
    pub(super) fn hl7_time(
        &self,
        text: &str,
        offset_seconds: Option<i32>,
    ) -> Result<EventTime, TimeProblem> {
        self.in_zone(self.parse(text, true)?, offset_seconds)
    }

    fn in_zone(
        &self,
        time: ParsedTime,
        offset_seconds: Option<i32>,
    ) -> Result<EventTime, TimeProblem> {
        let has_clock = time.precision > TimePrecision::Day;
        let (offset, has_certain_offset) = match (offset_seconds, &self.zone) {
            _ if time.offset_seconds.is_some() => (0, true),
            (Some(offset), _) if has_clock => (i64::from(offset), true),
            (_, Some(zone)) => zone.offset_at(time.nanos).ok_or(OUT_OF_RANGE)?,
            _ if has_clock => return Err(NO_ZONE),
            _ => (0, true),
        };
        let ns =
            (time.nanos - i128::from(offset) * SECOND_NS).try_into().map_err(|_| OUT_OF_RANGE)?;
        Ok(EventTime { ns, is_partial: time.precision < TimePrecision::Day, has_certain_offset })
    }

    fn parse(&self, text: &str, digits_are_dates: bool) -> Result<ParsedTime, TimeProblem> {
        let text = text.trim();
        if let Some(format) = &self.format {
            return self.parse_as(text, format);
        }
        // Banks write 5 January 2020 as 200105, which must not be stored as May 2001.
        if !digits_are_dates && text.len() == 6 && time::is_digits(text) {
            return Err(NOT_A_TIME);
        }
        let hints = TimeHints { digits_are_dates, ..self.hints() };
        ParsedTime::read(text.as_bytes(), hints).map_err(|error| match error {
            TimeError::NotATime | TimeError::Unit => NOT_A_TIME,
            TimeError::DayOrMonth => NO_ORDER,
            TimeError::Century => NO_CENTURY,
            TimeError::DigitsOrUnix => HOUR_OR_SECONDS,
            TimeError::Zone => ZONE_NAME,
        })
    }

    fn parse_as(&self, text: &str, format: &str) -> Result<ParsedTime, TimeProblem> {
        // The library's %s takes no sign.
        let units =
            [("%s", SECOND_NS), ("s", SECOND_NS), ("ms", 1_000_000), ("us", 1_000), ("ns", 1)];
        if let Some((_, unit_ns)) = units.into_iter().find(|(name, _)| *name == format) {
            return ParsedTime::from_unix(text.as_bytes(), unit_ns).ok_or(NOT_THE_FORMAT);
        }
        ParsedTime::with_pattern(text, format, self.first_year)
            .map_err(|error| if error == TimeError::Century { NO_CENTURY } else { NOT_THE_FORMAT })
    }
}

/// Whether a cell is a complete date or a time, given the right options.
pub(super) fn is_time(text: &str) -> bool {
    match TimeSettings::default().parse(text, false) {
        Ok(time) => time.precision >= TimePrecision::Day,
        Err(problem) => problem != NOT_A_TIME,
    }
}

/// Validates the value of `--time-format`.
pub(super) fn check_format(format: &str) -> Result<String, String> {
    match is_time_pattern(format) {
        true => Ok(format.to_string()),
        false => Err("use a strftime pattern without %Z, such as '%d.%m.%Y %H.%M'".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_time(text: &str, date_order: Option<DateOrder>) -> Result<String, TimeProblem> {
        TimeSettings { date_order, ..TimeSettings::default() }.sortable(text)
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
            ("2019-05", "2019-05"),
            ("1985", "1985"),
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
            "200105",
            "1,2.2026",
            "2026030é",
            "é:é",
        ] {
            assert_eq!(of(text), None, "{text}");
        }
        let ordered = |order| parse_time("3/1/2026 12:05 AM", Some(order)).ok();
        assert_eq!(ordered(DateOrder::Mdy).as_deref(), Some("2026-03-01T00:05:00"));
        assert_eq!(ordered(DateOrder::Dmy).as_deref(), Some("2026-01-03T00:05:00"));
    }
}

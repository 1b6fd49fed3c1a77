//! Parses dates and times as programs, banks, health records and spreadsheets write them.

use super::numbers::{date_digits, unit_of};
use super::parsed::TimeError::{self, NotATime};
use super::parsed::TimePrecision::{self, Day, Fraction, Hour, Minute, Month, Second, Year};
use super::parsed::{NANOS_PER_SECOND, ParsedTime, TimeHints};

const NANOS_PER_HOUR: i128 = 3_600 * NANOS_PER_SECOND;
const MONTHS: &[&str] = &[
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: &[&str] =
    &["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

impl ParsedTime {
    /// Reads a time in data, in any notation.
    pub fn read(text: &[u8], hints: TimeHints) -> Result<ParsedTime, TimeError> {
        let text = text.trim_ascii();
        let mut rest = TimeParser(text);
        if let Some(date) = rest.iso_date() {
            return rest.after_date(date);
        }
        let mut rest = TimeParser(text);
        let (is_negative, digits) = (rest.take(b"-"), rest.run(u8::is_ascii_digit));
        let has_fraction = rest.fraction(b".").is_some();
        let is_number = !digits.is_empty() && rest.0.is_empty();
        if !is_number && digits.len() < 8 {
            let has_offset = hints.digits_are_dates && rest.0.len() == 5;
            let partial = TimeParser(text).partial(has_offset);
            return partial.map_or_else(|| TimeParser(text).regional(hints), Ok);
        } else if hints.digits_are_dates {
            return TimeParser(text).compact(true);
        }
        let size = value_of(digits).ok_or(NotATime)?;
        let date = date_digits(size).filter(|_| !is_negative && digits[0] != b'0');
        let unit_ns = match date.map(|date| date.precision) {
            Some(Hour) if is_number && !has_fraction => return Err(TimeError::DigitsOrUnix),
            Some(precision) if !has_fraction || precision == Second => {
                return TimeParser(text).compact(false);
            }
            _ if !is_number => return Err(NotATime),
            // Short strings of digits are more often dates in another order, or no times at all.
            _ if digits.len() < 9 && text != b"0" => return Err(TimeError::Unit),
            // Files have birth dates of 1968 in milliseconds, but no medieval ones in seconds.
            _ if is_negative && digits.len() == 11 => unit_of(-size).unwrap_or(1_000_000),
            _ => unit_of(if is_negative { -size } else { size })?,
        };
        ParsedTime::from_unix(text, unit_ns).ok_or(NotATime)
    }

    /// Reads a time in a statement or an option, which must begin with `2026-01-31` or `20260131`.
    pub fn parse(text: &[u8]) -> Option<ParsedTime> {
        let text = text.trim_ascii();
        let mut rest = TimeParser(text);
        match rest.iso_date() {
            Some(date) => rest.after_date(date).ok(),
            None if TimeParser(text).run(u8::is_ascii_digit).len() == 8 => {
                TimeParser(text).compact(false).ok()
            }
            // Configurations may omit leading zeros, as in `2030-1-5`.
            None if matches!(text, [_, _, _, b'0'..=b'9', b'-', b'0'..=b'9', _, _, ..]) => {
                TimeParser(text).regional(TimeHints::default()).ok()
            }
            None => None,
        }
    }

    /// Reads a decimal number as Unix time in a unit of so many nanoseconds, at most a second.
    pub fn from_unix(text: &[u8], unit_ns: i128) -> Option<ParsedTime> {
        let mut rest = TimeParser(text.trim_ascii());
        let sign = if rest.take(b"-") { -1 } else { 1 };
        let whole = i128::from(value_of(rest.run(u8::is_ascii_digit))?);
        let fraction = rest.fraction(b".").map(|(nanos, _)| nanos * unit_ns / NANOS_PER_SECOND);
        let nanos = sign * (whole * unit_ns + fraction.unwrap_or(0));
        let has_fraction = fraction.is_some() || unit_ns < NANOS_PER_SECOND;
        rest.0.is_empty().then(|| ParsedTime::unix(nanos, has_fraction))
    }
}

/// The seconds east of UTC of `Z`, `UTC`, `GMT`, `+01`, `+0100`, `+01:00` or `+01:00:30`.
pub fn parse_offset(text: &[u8]) -> Option<i32> {
    let mut rest = TimeParser(text);
    rest.offset().filter(|_| rest.0.is_empty())
}

/// The seconds since midnight of a time of day, such as `8:00` or `17:30:00`.
pub fn time_of_day(text: &str) -> Option<i128> {
    let mut rest = TimeParser(text.as_bytes().trim_ascii());
    let (nanos, _) = rest.clock(false)?;
    rest.0.is_empty().then_some(nanos / NANOS_PER_SECOND)
}

/// `None` unless there are digits only, and they fit.
fn value_of(digits: &[u8]) -> Option<i64> {
    digits.first()?;
    digits.iter().try_fold(0_i64, |sum, digit| {
        sum.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
    })
}

/// The number, from 1, of the English name that a word spells or abbreviates.
fn number_in(names: &[&str], word: &[u8]) -> Option<u32> {
    // Most words are no names, and three letters already tell all names apart.
    let first_letters = word.first_chunk::<3>()?.map(|letter| letter.to_ascii_lowercase());
    let index = names.iter().position(|name| name.as_bytes().starts_with(&first_letters))?;
    let spelled = names[index].as_bytes().get(..word.len())?;
    spelled.eq_ignore_ascii_case(word).then_some(index as u32 + 1)
}

/// The part of a string that is not parsed yet.
#[derive(Clone, Copy)]
struct TimeParser<'a>(&'a [u8]);

impl<'a> TimeParser<'a> {
    #[inline]
    fn take(&mut self, wanted: &[u8]) -> bool {
        let split = self.0.split_at_checked(wanted.len());
        let found = split.filter(|(start, _)| start.eq_ignore_ascii_case(wanted));
        found.inspect(|(_, rest)| self.0 = rest).is_some()
    }

    #[inline]
    fn run(&mut self, accepts: impl Fn(&u8) -> bool) -> &'a [u8] {
        let (run, rest) = self.0.split_at(self.0.iter().take_while(|byte| accepts(byte)).count());
        self.0 = rest;
        run
    }

    /// Skips white space, including the no-break spaces that locales write.
    fn spaces(&mut self) -> bool {
        let before = self.0.len();
        while let [b' ' | b'\t', rest @ ..]
        | [0xc2, 0xa0, rest @ ..]
        | [0xe2, 0x80, 0xaf, rest @ ..] = self.0
        {
            self.0 = rest;
        }
        self.0.len() < before
    }

    #[inline]
    fn digits(&mut self, count: usize) -> Option<u32> {
        let (digits, rest) = self.0.split_at_checked(count)?;
        digits.iter().all(u8::is_ascii_digit).then_some(())?;
        self.0 = rest;
        Some(digits.iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0')))
    }

    /// The billionths after one of these decimal marks. Further digits are ignored.
    fn fraction(&mut self, marks: &[u8]) -> Option<(i128, TimePrecision)> {
        let [mark, b'0'..=b'9', ..] = self.0 else { return None };
        self.0 = marks.contains(mark).then_some(&self.0[1..])?;
        let digits = self.run(u8::is_ascii_digit);
        let kept = digits.len().min(9);
        let nanos = value_of(&digits[..kept])? * 10_i64.pow(9 - kept as u32);
        Some((nanos.into(), Fraction(digits.len().min(32) as u8)))
    }

    fn iso_date(&mut self) -> Option<ParsedTime> {
        let year = self.digits(4).filter(|_| self.take(b"-"))?;
        let month = self.digits(2).filter(|_| self.take(b"-"))?;
        ParsedTime::of_date([year, month, self.digits(2)?], Day)
    }

    /// FHIR's `2026-01`, or HL7's `202601+0100`.
    fn partial(mut self, has_offset: bool) -> Option<ParsedTime> {
        if has_offset {
            return self.compact(true).ok();
        }
        let year = self.digits(4).filter(|_| self.take(b"-"))?;
        date_digits((year * 100 + self.digits(2).filter(|_| self.0.is_empty())?).into())
            .filter(|date| date.precision == Month)
    }

    /// A date without separators. Unless it is certain to be one, `20260131-0001` is an identifier.
    fn compact(mut self, is_certain: bool) -> Result<ParsedTime, TimeError> {
        let (year, month, day) = (self.digits(4).ok_or(NotATime)?, self.digits(2), self.digits(2));
        let precision = day.map(|_| Day).or(month.map(|_| Month)).unwrap_or(Year);
        let date = ParsedTime::of_date([year, month.unwrap_or(1), day.unwrap_or(1)], precision);
        let date = date.ok_or(NotATime)?;
        if self.0.is_empty() || is_certain && matches!(self.0[0], b'+' | b'-') {
            return self.with_zone(date);
        }
        let _ = self.take(b"T") || self.spaces();
        let has_colon = self.0.iter().take(3).any(|byte| *byte == b':');
        let time = self.with_clock(date, !has_colon)?;
        (precision == Day && (is_certain || time.precision > Hour)).then_some(time).ok_or(NotATime)
    }

    /// Three numbers, or two and an English month, perhaps after a weekday.
    fn regional(mut self, hints: TimeHints) -> Result<ParsedTime, TimeError> {
        let mut first = self.part();
        if matches!(self.0, [b',', b' ', ..] | [b' ', ..]) && number_in(WEEKDAYS, first).is_some() {
            self.separator();
            first = self.part();
        }
        let mark = self.separator().filter(|_| !first.is_empty()).ok_or(NotATime)?;
        let (second, next_mark) = (self.part(), self.separator().ok_or(NotATime)?);
        let (clock, third) = (self, self.run(u8::is_ascii_digit));
        third.first().ok_or(NotATime)?;
        let named = |part| number_in(MONTHS, part);
        let number = |part: &[u8]| value_of(part).filter(|_| part.len() <= 2).map(|n| n as u32);
        if third.len() <= 2 && self.0.starts_with(b":") {
            let (month, day) = named(first).zip(number(second)).ok_or(NotATime)?;
            return clock.with_clock_and_year(month, day);
        }
        let (mut doubt, has_marks) = (None, mark == next_mark && b"-/.".contains(&mark));
        let (year, month, day) = match hints.day_first {
            _ if named(first).is_some() => (third, first, second),
            _ if named(second).is_none() && !has_marks => return Err(NotATime),
            _ if first.len() == 4 => (first, second, third),
            _ if named(second).is_some() => (third, second, first),
            Some(false) => (third, first, second),
            order => {
                doubt = (order.is_none() && mark != b'.').then_some(TimeError::DayOrMonth);
                (third, second, first)
            }
        };
        let (month, day) = named(month).or(number(month)).zip(number(day)).ok_or(NotATime)?;
        // Either order that gives a date makes it ambiguous rather than invalid.
        let (month, day) = doubt.map_or((month, day), |_| (month.min(day), month.max(day)));
        let year = match (year.len(), value_of(year), hints.first_year.map(i64::from)) {
            (4, Some(year), _) => year,
            (2, Some(year), Some(first)) => first + (year - first).rem_euclid(100),
            (2, Some(_), None) => {
                doubt = doubt.or(Some(TimeError::Century));
                2000
            }
            _ => return Err(NotATime),
        };
        let date = ParsedTime::of_date([year as u32, month, day], Day).ok_or(NotATime)?;
        self.take(b".");
        // Web servers log `31/Jan/2026:13:30:00`.
        let has_colon = named(second).is_some() && self.take(b":");
        let time = if has_colon { self.with_clock(date, false) } else { self.after_date(date) }?;
        doubt.map_or(Ok(time), Err)
    }

    /// The end of C's `Sat Jan 31 13:30:00 2026`, perhaps with a zone on either side of the year.
    fn with_clock_and_year(self, month: u32, day: u32) -> Result<ParsedTime, TimeError> {
        let mut words: Vec<&[u8]> = self.0.splitn(5, |byte| *byte == b' ').collect();
        let at = words.iter().position(|word| word.len() == 4 && value_of(word).is_some());
        let year = TimeParser(words.remove(at.ok_or(NotATime)?)).digits(4).ok_or(NotATime)?;
        let date = ParsedTime::of_date([year, month, day], Day).ok_or(NotATime)?;
        TimeParser(&words.join(&b' ')).with_clock(date, false)
    }

    /// A number or a word.
    fn part(&mut self) -> &'a [u8] {
        self.run(u8::is_ascii_alphanumeric)
    }

    /// The mark between two parts of a date.
    fn separator(&mut self) -> Option<u8> {
        let space = self.spaces().then_some(b' ');
        let marks = self.run(|byte| matches!(byte, b'-' | b'/' | b'.' | b','));
        self.spaces();
        marks.first().copied().or(space)
    }

    fn after_date(mut self, date: ParsedTime) -> Result<ParsedTime, TimeError> {
        if self.0.is_empty() {
            return Ok(date);
        }
        self.take(b",");
        match self.spaces() | self.take(b"T") {
            true => self.with_clock(date, false),
            false => Err(NotATime),
        }
    }

    /// The nanoseconds since midnight.
    fn clock(&mut self, is_compact: bool) -> Option<(i128, TimePrecision)> {
        let (mut seconds, mut precision) = (0, Day);
        for (field, unit, limit) in [(Hour, 3_600, 23), (Minute, 60, 59), (Second, 1, 60)] {
            let continues = if is_compact {
                self.0.first().is_some_and(u8::is_ascii_digit)
            } else {
                field > Hour && self.take(b":")
            };
            if field > Hour && !continues {
                break;
            }
            let value = self.digits(2).or_else(|| self.digits(1).filter(|_| !is_compact));
            // A leap second counts as the second before it.
            seconds += unit * value.filter(|value| *value <= limit)?.min(59);
            precision = field;
        }
        let fraction = if precision == Second { self.fraction(b".,") } else { None };
        let (nanos, precision) = fraction.unwrap_or((0, precision));
        let nanos = i128::from(seconds) * NANOS_PER_SECOND + nanos;
        (is_compact || precision > Hour).then_some((nanos, precision))
    }

    fn with_clock(mut self, date: ParsedTime, is_compact: bool) -> Result<ParsedTime, TimeError> {
        let (mut nanos, precision) = self.clock(is_compact).ok_or(NotATime)?;
        self.spaces();
        let is_pm = self.take(b"PM");
        if is_pm || self.take(b"AM") {
            if !(NANOS_PER_HOUR..13 * NANOS_PER_HOUR).contains(&nanos) {
                return Err(NotATime);
            }
            nanos = nanos % (12 * NANOS_PER_HOUR) + i128::from(is_pm) * 12 * NANOS_PER_HOUR;
            self.spaces();
        }
        self.with_zone(ParsedTime { nanos: date.nanos + nanos, precision, ..date })
    }

    fn with_zone(mut self, local: ParsedTime) -> Result<ParsedTime, TimeError> {
        let is_name = |text: &[u8]| {
            (3..=5).contains(&text.len())
                && text.iter().all(u8::is_ascii_alphabetic)
                && text.last().is_some_and(|last| b"TtCcKk".contains(last))
        };
        let zone = self.0;
        // JavaScript writes `GMT+0100 (Central European Standard Time)`.
        if matches!(zone, [_, _, _, b'+' | b'-', _, _, b'0'..=b'9', ..])
            && self.take(b"GMT")
            && matches!(self.0.get(5..), Some([b' ', b'(', .., b')']))
        {
            self.0 = &self.0[..5];
        }
        match (self.offset(), self.0) {
            _ if zone.is_empty() => Ok(local),
            // Java and Go add the zone's name to its offset.
            (Some(_), [b' ', name @ ..]) if !is_name(name) => Err(NotATime),
            (Some(offset), [] | [b'[', b'A'..=b'z', .., b']'] | [b' ', ..]) => {
                let nanos = local.nanos - i128::from(offset) * NANOS_PER_SECOND;
                Ok(ParsedTime { nanos, offset_seconds: Some(offset), ..local })
            }
            _ => Err(if is_name(zone) { TimeError::Zone } else { NotATime }),
        }
    }

    fn offset(&mut self) -> Option<i32> {
        if self.take(b"Z") || self.take(b"UTC") || self.take(b"GMT") {
            return Some(0);
        }
        let sign = if self.take(b"+") { 1 } else { self.take(b"-").then_some(-1)? };
        let hours = self.digits(2).filter(|hours| *hours < 24)?;
        let has_colon = self.take(b":");
        let minutes = if has_colon { self.digits(2)? } else { self.digits(2).unwrap_or(0) };
        // Some zones had offsets with seconds until 1972.
        let seconds = if has_colon && self.take(b":") { self.digits(2)? } else { 0 };
        let total = hours * 3_600 + minutes * 60 + seconds;
        (minutes < 60 && seconds < 60).then_some(sign * total.cast_signed())
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    fn read(text: &str, hints: TimeHints) -> Result<i128, TimeError> {
        ParsedTime::read(text.as_bytes(), hints).map(|time| time.nanos)
    }

    fn utc(time: &str) -> Result<i128, TimeError> {
        let time = DateTime::parse_from_rfc3339(&format!("{time}Z")).expect(time);
        Ok(time.timestamp_nanos_opt().expect("a time in range").into())
    }

    /// The notations in one row are the same time, and the strict parser never disagrees.
    #[test]
    fn notations_of_times() {
        for (time, texts) in [
            ("1985-01-01T00:00:00", "1985|1985-01|198501| 19850101 |1985-1-1|1985/01/01 12:00 am"),
            ("2026-01-31T00:00:00", "31.1.2026|31. 1. 2026|31-JAN-2026|January 31, 2026"),
            (
                "2026-01-31T13:30:00",
                "2026-01-31 13:30|2026-01-31t13:30:00.000z|2026-01-31 13:30:00+00|\
                 2026-01-31T8:00-0530|2026-01-31 15:30:00,0 +02|2026-01-31 13:30 UTC|202601311330|\
                 20260131T133000Z|20260131083000.0-0500|Jan 31, 2026, 1:30\u{202f}PM|\
                 Sat, 31 Jan 2026 13:30:00 GMT|2026-01-31T14:30+01:00[Europe/Paris]|\
                 20260131 13:30|Sat Jan 31 13:30:00 2026|Sat Jan 31 13:30:00 UTC 2026|\
                 Sat Jan 31 14:30:00 2026 +0100|31/Jan/2026:08:30:00 -0500|\
                 Sat Jan 31 2026 14:30:00 GMT+0100 (Central European Standard Time)|\
                 2026-01-31 14:30:00 +0100 CET|1769866200|1769866200000|1769866200000000000",
            ),
            ("2016-12-31T23:59:59.123456789", "2016-12-31T23:59:60.1234567899Z"),
            ("1960-01-01T00:00:00.25", "-315619199750|-315619199.75|19600101000000.25"),
        ] {
            for text in texts.split('|') {
                assert_eq!(read(text, TimeHints::default()), utc(time), "{text}");
                let strict = ParsedTime::parse(text.as_bytes());
                assert!(strict.is_none_or(|strict| Ok(strict.nanos) == utc(time)), "{text}");
            }
        }
    }

    /// Nothing is guessed, and other strings are not mistaken for times.
    #[test]
    fn ambiguous_and_invalid_times() {
        for (error, texts) in [
            (TimeError::DayOrMonth, "01/02/2026|12-31-2026 10:00|1/2/26"),
            (TimeError::Century, "1.2.26|14-OCT-26"),
            (TimeError::Unit, "7|260110|01022026|170812860000|2461050.5"),
            (TimeError::DigitsOrUnix, "2026011012"),
            (TimeError::Zone, "2026-01-31 10:30 CET|Sat Jan  3 10:30:00 CET 2026"),
            (
                NotATime,
                "|-|yesterday|2026-13|0019-85|2026-02-29|2026-01-31T|2026-01-31T24:00|\
                 2026-01-31 10:60|2026-01-31x|2026-0131|2026-01-31 10:30:00.|20260131-0001|é:é|\
                 2026-01-31 13:00 PM|2026-02-01T00:00+24:00|10.1.20.4|40-47-84|1,2.2026|\
                 2026-01-31 10:30Z failed|2026-01-31 10|99999999999999999999|Jan 31 13:30:00",
            ),
        ] {
            for text in texts.split('|') {
                assert_eq!(read(text, TimeHints::default()), Err(error), "{text}");
            }
        }
    }

    /// Hints resolve the order, the century and HL7's digits.
    #[test]
    fn hints_resolve_ambiguity() {
        let hints =
            TimeHints { day_first: Some(false), first_year: Some(1950), digits_are_dates: true };
        for (text, time) in [
            ("1/2/49", "2049-01-02T00:00:00"),
            ("1.2.50", "1950-01-02T00:00:00"),
            ("2026011012", "2026-01-10T12:00:00"),
            ("20260110-0500", "2026-01-10T05:00:00"),
            ("202601+0100", "2025-12-31T23:00:00"),
        ] {
            assert_eq!(read(text, hints), utc(time), "{text}");
        }
        assert_eq!(read("1769866200", hints), Err(NotATime));
    }
}

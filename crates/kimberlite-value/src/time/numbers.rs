//! Reads numbers as times: the digits of a date, or Unix time in the unit that its size implies.

use super::parsed::{NANOS_PER_DAY, NANOS_PER_SECOND, ParsedTime, TimeError, TimePrecision};

/// Unix seconds that programs write for "never": 0001-01-01, and both ends of 9999-12-31.
const PLACEHOLDERS: [i64; 3] = [YEAR_1, 253_402_214_400, 253_402_300_799];
const YEAR_1: i64 = -62_135_596_800;
/// Time zones and the Julian calendar move the start of the year 1 by less than three days.
const EARLIEST: i64 = YEAR_1 - 3 * 86_400;
/// The years 1653 to 2286. In a smaller unit, these would be within four months of 1970.
const PLAUSIBLE_SECONDS: u64 = 10_000_000_000;
/// Units per second, and the seconds from which the next smaller unit applies. In that unit, they
/// are the years 1980, 1980 and 1973.
const UNITS: [(i64, i64); 3] =
    [(1, 315_532_800_000), (1_000, 315_532_800_000), (1_000_000, 100_000_000_000)];
/// The Julian days of the years 1800 to 2199.
const JULIAN_DAYS: std::ops::Range<i64> = 2_378_496..2_524_594;

/// The nanoseconds of the unit of a Unix time.
pub(super) fn unit_of(number: i64) -> Result<i128, TimeError> {
    for (per_second, next_unit) in UNITS {
        let seconds = number / per_second;
        if seconds.unsigned_abs() < PLAUSIBLE_SECONDS || PLACEHOLDERS.contains(&seconds) {
            return Ok((1_000_000_000 / per_second).into());
        } else if (EARLIEST..next_unit).contains(&seconds) {
            return Err(TimeError::Unit);
        }
    }
    Ok(1)
}

/// For a number that could be a time from 1968 to 1979 or another time, the nanoseconds of the unit
/// that puts it in those years. A row of nines is no time, because it marks a missing value.
pub(crate) fn unit_near_1970(number: i64) -> Option<i64> {
    let size = number.unsigned_abs();
    let is_ambiguous = unit_of(number).is_err() || JULIAN_DAYS.contains(&number);
    (is_ambiguous && (size + 1).ilog10() == size.ilog10()).then_some(())?;
    let is_before_1980 = |unit_ns: &i64| size < 315_532_800 * (1_000_000_000 / *unit_ns as u64);
    [1_000_000_000, 1_000_000, 1_000, 1].into_iter().find(is_before_1980)
}

/// Whether a number without a declared unit can mean only the day of `time`, its usual reading.
pub(crate) fn is_certain_day(number: i64, time: ParsedTime) -> bool {
    /// The years 1900 to 2099.
    const LIKELY_SECONDS: std::ops::Range<i64> = -2_208_988_800..4_102_444_800;
    // The digits of a year or a month could also be a count of days.
    if time.offset_seconds.is_none() {
        return time.precision >= TimePrecision::Day;
    }
    let (Ok(unit_ns), Ok(seconds)) = (unit_of(number), i64::try_from(time.seconds())) else {
        return false;
    };
    // As a count of days, the first midnight after 0 would be in the year 2206.
    let is_midnight = i128::from(number) * unit_ns % NANOS_PER_DAY == 0;
    let has_one_midnight = || ImpliedUnits::of(number).is_some_and(|it| it.alternatives == 0);
    if unit_ns < NANOS_PER_SECOND || LIKELY_SECONDS.contains(&seconds) {
        is_midnight || number.unsigned_abs() >= 100_000_000
    } else {
        PLACEHOLDERS.contains(&seconds) || is_midnight && has_one_midnight()
    }
}

/// The units that the sizes of a column's numbers imply, as sets of bits.
///
/// A date near 1970 has the size of a larger unit: 1209600000 is January 15, 1970 in milliseconds,
/// but 2008 in seconds. Only the column's other numbers can show that seconds would be a guess.
#[derive(Clone, Copy, Debug, Default)]
pub struct ImpliedUnits {
    used: u64,
    /// The smaller units in which one of the numbers is a midnight in some time zone.
    alternatives: u64,
}

impl ImpliedUnits {
    /// Returns `None` if the number says nothing about its column's unit.
    pub fn of(number: i64) -> Option<ImpliedUnits> {
        const QUARTER_HOUR_NS: i64 = 900_000_000_000;
        let bit = |unit_ns: i64| 1 << unit_ns.trailing_zeros();
        let Ok(time) = ParsedTime::from_integer(number) else {
            return Some(ImpliedUnits { used: bit(unit_near_1970(number)?), alternatives: 0 });
        };
        let is_placeholder = number == 0 || PLACEHOLDERS.contains(&(time.seconds() as i64));
        if is_placeholder || time.offset_seconds.is_none() {
            return None;
        }
        let implied_ns = unit_of(number).ok()? as i64;
        let smaller = [1, 1_000, 1_000_000].into_iter().filter(|unit_ns| *unit_ns < implied_ns);
        let alternatives = smaller.filter(|unit_ns| number % (QUARTER_HOUR_NS / unit_ns) == 0);
        Some(ImpliedUnits { used: bit(implied_ns), alternatives: alternatives.map(bit).sum() })
    }

    /// Adds another number of the column. Returns false if any of its numbers is now ambiguous.
    pub fn admit(&mut self, other: ImpliedUnits) -> bool {
        self.used |= other.used;
        self.alternatives |= other.alternatives;
        self.used & self.alternatives == 0
    }
}

/// Reads `YYYY[MM[DD[HH[MM[SS]]]]]`. Unlikely years suggest a number that is not a date.
pub(crate) fn date_digits(number: i64) -> Option<ParsedTime> {
    let (precision, padded) = match number {
        1678..2555 => (TimePrecision::Year, number * 10_000_000_000 + 101_000_000),
        167_800..255_500 => (TimePrecision::Month, number * 100_000_000 + 1_000_000),
        16_780_000..25_550_000 | 99_991_231 => (TimePrecision::Day, number * 1_000_000),
        1_900_000_000..2_100_000_000 => (TimePrecision::Hour, number * 10_000),
        167_800_000_000..255_500_000_000 => (TimePrecision::Minute, number * 100),
        16_780_000_000_000..25_550_000_000_000 => (TimePrecision::Second, number),
        _ => return None,
    };
    let split = |digits: i64| [digits / 10_000, digits / 100 % 100, digits % 100].map(|n| n as u32);
    let [hour @ ..24, minute @ ..60, second @ ..=60] = split(padded % 1_000_000) else {
        return None;
    };
    let mut time = ParsedTime::of_date(split(padded / 1_000_000), precision)?;
    time.nanos += i128::from(hour * 3_600 + minute * 60 + second.min(59)) * NANOS_PER_SECOND;
    Some(time)
}

impl ParsedTime {
    pub(crate) fn unix(nanos: i128, has_fraction: bool) -> ParsedTime {
        let precision =
            if has_fraction { TimePrecision::Fraction(9) } else { TimePrecision::Second };
        ParsedTime { nanos, precision, offset_seconds: Some(0) }
    }

    #[inline]
    pub(crate) fn from_integer(number: i64) -> Result<ParsedTime, TimeError> {
        // Ten digits are more often seconds, and twelve as often milliseconds.
        let is_certain =
            |time: &ParsedTime| time.is_date() || time.precision == TimePrecision::Second;
        match date_digits(number).filter(is_certain) {
            Some(time) => Ok(time),
            None if JULIAN_DAYS.contains(&number) => Err(TimeError::Unit),
            None => unit_of(number)
                .map(|unit| Self::unix(i128::from(number) * unit, unit < NANOS_PER_SECOND)),
        }
    }

    pub(crate) fn from_real(number: f64) -> Result<ParsedTime, TimeError> {
        let whole = number as i64;
        if whole as f64 == number {
            return Self::from_integer(whole);
        } else if JULIAN_DAYS.contains(&whole) {
            return Err(TimeError::Unit);
        }
        Ok(Self::from_real_in(number, unit_of(whole)?))
    }

    /// Unix time in a unit of so many nanoseconds. A real holds a recent time to the microsecond.
    pub(crate) fn from_real_in(number: f64, unit_ns: i128) -> ParsedTime {
        let number = number.clamp(-1e24, 1e24);
        let micros = (number.fract() * unit_ns as f64 / 1e3).round() as i128;
        Self::unix(number as i128 * unit_ns + micros * 1_000, true)
    }
}

//! The comparison rule for values whose types are known only at run time.

use std::cmp::Ordering;
use std::str::FromStr;

use kimberlite_wire::Value;

use crate::time::{ParsedTime, TimeError, TimeForm, TimeHints, TimePrecision, date_digits};

/// An SQL value other than NULL.
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Scalar<'a> {
    Integer(i64),
    Real(f64),
    Text(&'a [u8]),
    Bytes(&'a [u8]),
}

use Scalar::{Bytes, Integer, Real, Text};

impl<'a> Scalar<'a> {
    /// A parameter as SQLite sees it.
    pub fn of(value: &'a Value) -> Option<Scalar<'a>> {
        match value {
            Value::Null => None,
            Value::Bool(value) => Some(Integer(i64::from(*value))),
            Value::Int64(value) => Some(Integer(*value)),
            Value::Float64(value) => Some(Real(*value)),
            Value::String(value) => Some(Text(value.as_bytes())),
            Value::Bytes(value) => Some(Bytes(value)),
        }
    }

    /// The number that this value is or spells.
    #[inline]
    pub fn number(self) -> Option<Scalar<'static>> {
        match self {
            Integer(value) => Some(Integer(value)),
            Real(value) => Some(Real(value)),
            Text(text) => {
                let text = text.trim_ascii();
                let is_plain = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                text.iter().all(is_plain).then_some(())?;
                parse(text).map(Integer).or_else(|| parse(text).map(Real))
            }
            Bytes(_) => None,
        }
    }

    /// What its number means as a time.
    #[inline]
    pub fn time_form(self) -> TimeForm {
        match self.number() {
            Some(Integer(value)) => TimeForm::of(value as f64),
            Some(Real(value)) => TimeForm::of(value),
            _ => TimeForm::Other,
        }
    }

    /// The time that it is or spells.
    #[inline]
    pub fn time(self) -> Result<ParsedTime, TimeError> {
        match self {
            Integer(value) => ParsedTime::from_integer(value),
            Real(value) => ParsedTime::from_real(value),
            Text(text) => ParsedTime::read(text, TimeHints::default()),
            Bytes(_) => Err(TimeError::NotATime),
        }
    }

    /// Like [`Scalar::time`], but a number with fewer than nine digits is ambiguous as Unix time,
    /// as such a string is. It could as well count days, or milliseconds from 1970.
    #[inline]
    pub fn certain_time(self) -> Result<ParsedTime, TimeError> {
        let time = self.time()?;
        let size = match self {
            Integer(number) => number.unsigned_abs() as f64,
            Real(number) => number.abs(),
            Text(_) | Bytes(_) => return Ok(time),
        };
        let is_unix = time.offset_seconds.is_some();
        if is_unix && size > 0.0 && size < 1e8 { Err(TimeError::Unit) } else { Ok(time) }
    }

    /// Its time, given the unit of numbers or hints about strings.
    pub fn time_in(self, unit_ns: Option<i128>, hints: TimeHints) -> Result<ParsedTime, TimeError> {
        let read = |digits: String| ParsedTime::read(digits.as_bytes(), hints);
        match (self.number().zip(unit_ns), self) {
            (Some((Integer(count), unit)), _) => {
                Ok(ParsedTime::unix(i128::from(count) * unit, true))
            }
            // A real would round the last digits of a string, even up to the next day.
            (Some((Real(count), unit @ ..=1_000_000_000)), Text(text)) => {
                let exact = ParsedTime::from_unix(text, unit);
                Ok(exact.unwrap_or_else(|| ParsedTime::from_real_in(count, unit)))
            }
            (Some((Real(count), unit)), _) => Ok(ParsedTime::from_real_in(count, unit)),
            (_, Text(text)) => ParsedTime::read(text, hints),
            (_, Integer(digits)) if hints.digits_are_dates => read(digits.to_string()),
            (_, Real(digits)) if hints.digits_are_dates => read((digits as i64).to_string()),
            _ => self.time(),
        }
    }

    /// Compares a date string with any other time as times, and a number with a string that spells
    /// one as numbers. Otherwise, and for ambiguous times, SQLite's order applies.
    #[inline]
    pub fn compare(self, other: Scalar<'_>) -> Ordering {
        match self.times_with(other) {
            Ok(Some((a, b))) => order_of(a, b).then_with(|| self.break_tie(other, a, b)),
            _ => self.compare_values(other),
        }
    }

    /// Like [`Scalar::compare`] for equality, but the integers 1 and 0, which stand for JSON's
    /// booleans, also equal the strings `true` and `false`.
    #[inline]
    pub fn equals_with_booleans(self, other: Scalar<'_>) -> bool {
        match (self, other) {
            (Integer(1), Text(b"true")) | (Text(b"true"), Integer(1)) => true,
            (Integer(0), Text(b"false")) | (Text(b"false"), Integer(0)) => true,
            _ => self.compare(other).is_eq(),
        }
    }

    /// The order for `<` and `>`, if the values compare as times. Fails if a date meets an
    /// ambiguous time.
    #[inline]
    pub fn compare_times(self, other: Scalar<'_>) -> Result<Option<Ordering>, TimeError> {
        Ok(self.times_with(other)?.map(|(a, b)| order_of(a, b)))
    }

    /// Whether it begins like a date, with three numbers between two equal marks, even if no such
    /// day exists.
    pub fn resembles_date(self) -> bool {
        let Text(text) = self else { return false };
        let date = text.trim_ascii().split(|byte| b" T".contains(byte)).next().unwrap_or_default();
        b"-/.".iter().any(|mark| {
            let parts = date.split(|byte| byte == mark);
            parts.clone().count() == 3
                && parts.into_iter().all(|part| {
                    matches!(part.len(), 1 | 2 | 4) && part.iter().all(u8::is_ascii_digit)
                })
        })
    }

    /// Whether it is a string other than a number.
    fn is_words(self) -> bool {
        self.is_iso() || matches!(self, Text(_)) && self.number().is_none()
    }

    fn is_iso(self) -> bool {
        matches!(self, Text([b'0'..=b'9', _, _, b'0'..=b'9', b'-', _, _, b'-', _, b'0'..=b'9', ..]))
    }

    /// Both times, if the values compare as such. Digits alone never show that they are a time.
    #[inline]
    fn times_with(self, other: Scalar<'_>) -> Result<Option<(ParsedTime, ParsedTime)>, TimeError> {
        use TimeError::{DayOrMonth, NotATime, Zone};
        if !matches!((self, other), (Text(_), _) | (_, Text(_))) || self == other {
            return Ok(None);
        }
        // The most common case needs no parsing: an ISO date, and any time of another day.
        if let (Text(a), Text(b)) = (self, other)
            && a.len().min(b.len()) == 10
            && self.is_iso()
            && other.is_iso()
            && a[..10] != b[..10]
        {
            return Ok(None);
        }
        let (date, other, is_swapped) = match self.is_words() {
            true => (self, other, false),
            false if other.is_words() => (other, self, true),
            false => return Ok(None),
        };
        let first = date.time();
        if first == Err(NotATime) {
            return Ok(None);
        }
        let has_day = |time: ParsedTime| time.precision >= TimePrecision::Day;
        match (first, other.time()) {
            (Ok(a), Ok(b)) => Ok(Some(if is_swapped { (b, a) } else { (a, b) })),
            (_, Err(NotATime)) => Ok(None),
            // These sort by their own clocks.
            (Err(Zone), _) | (_, Err(Zone)) if date.is_iso() && other.is_iso() => Ok(None),
            (Ok(time), Err(error)) if has_day(time) => Err(error),
            (Err(error), Ok(time)) if has_day(time) && other.is_words() => Err(error),
            (Err(DayOrMonth), Err(DayOrMonth)) => Err(DayOrMonth),
            _ => Ok(None),
        }
    }

    /// Orders times that begin together. A year does not equal its first day, and two unusual
    /// spellings may be distinct identifiers.
    fn break_tie(self, other: Scalar<'_>, a: ParsedTime, b: ParsedTime) -> Ordering {
        let period = |time: ParsedTime| time.precision.min(TimePrecision::Day);
        let is_unusual =
            |value: Scalar<'_>| !value.is_iso() && matches!(value, Text(t) if !t.contains(&b':'));
        period(a).cmp(&period(b)).then_with(|| match is_unusual(self) && is_unusual(other) {
            true => self.compare_values(other),
            false => self.key().cmp(&other.key()),
        })
    }

    /// The order of values that do not compare as times.
    #[inline]
    pub fn compare_values(self, other: Scalar<'_>) -> Ordering {
        match (self, other) {
            (Integer(a), Integer(b)) => a.cmp(&b),
            (Real(a), Real(b)) => a.partial_cmp(&b).unwrap_or(Ordering::Equal),
            (Integer(a), Real(b)) => match (a as f64).partial_cmp(&b) {
                Some(order) if order.is_ne() => order,
                _ => i128::from(a).cmp(&(b as i128)),
            },
            (Text(a), Text(b)) => compare_strings(a, b),
            (Bytes(a), Bytes(b)) => a.cmp(b),
            (_, Bytes(_)) => Ordering::Less,
            (Integer(_) | Real(_), Text(_)) => {
                other.number().map_or(Ordering::Less, |number| self.compare_values(number))
            }
            _ => other.compare_values(self).reverse(),
        }
    }

    /// A hash for indexes. Values that are equal, under any collation, have the same one.
    #[inline]
    pub fn key(self) -> i64 {
        match self {
            Integer(small @ 0..1_000_000_000) if date_digits(small).is_none() => small,
            _ => self.general_key(),
        }
    }

    /// A hash for joins and sets, which also agrees with [`Scalar::equals_with_booleans`].
    #[inline]
    pub fn join_key(self) -> i64 {
        match self.key() {
            TRUE_KEY => 1,
            FALSE_KEY => 0,
            key => key,
        }
    }

    /// The other [`Scalar::key`] that has the same [`Scalar::join_key`], if there is one.
    pub fn boolean_key(self) -> Option<i64> {
        match self.key() {
            TRUE_KEY => Some(1),
            FALSE_KEY => Some(0),
            1 => Some(TRUE_KEY),
            0 => Some(FALSE_KEY),
            _ => None,
        }
    }

    #[inline]
    fn general_key(self) -> i64 {
        // With whole seconds in the low bits, consecutive integers have consecutive keys.
        let of_time = |ParsedTime { nanos, .. }| {
            (nanos as i64 / 1_000_000_000) ^ (nanos as i64 % 1_000_000_000) << 33
        };
        let value = match self.number().unwrap_or(self) {
            Real(whole) if whole as i64 as f64 == whole => Integer(whole as i64),
            Real(huge) if huge.abs() > 1e19 => return huge.to_bits().cast_signed(),
            value => value,
        };
        match (value.time(), value) {
            (Ok(time), _) => of_time(time),
            (_, Integer(number)) => date_digits(number).map_or(number, of_time),
            (_, Real(number)) => number.to_bits().cast_signed(),
            (_, Text(bytes) | Bytes(bytes)) => text_key(bytes.trim_ascii_end()),
        }
    }
}

const TRUE_KEY: i64 = text_key(b"true");
const FALSE_KEY: i64 = text_key(b"false");

/// The FNV hash of a string in lower case.
#[inline]
const fn text_key(mut text: &[u8]) -> i64 {
    let mut hash: i64 = 1;
    while let [byte, rest @ ..] = text {
        hash = (hash ^ byte.to_ascii_lowercase() as i64).wrapping_mul(0x100_0000_01b3);
        text = rest;
    }
    hash
}

/// A date has no zone, so it takes that of the other time.
fn order_of(a: ParsedTime, b: ParsedTime) -> Ordering {
    match a.is_date() || b.is_date() {
        true => a.local_nanos().cmp(&b.local_nanos()),
        false => a.nanos.cmp(&b.nanos),
    }
}

fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[inline]
fn compare_strings(left: &[u8], right: &[u8]) -> Ordering {
    // JSON integers beyond 64 bits arrive as strings.
    if left.len().max(right.len()) >= 19
        && let (Some(a), Some(b)) = (parse::<i128>(left), parse::<i128>(right))
        && (i64::try_from(a).is_err() || i64::try_from(b).is_err())
    {
        return a.cmp(&b).then(left.cmp(right));
    }
    left.cmp(right)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Orders are antisymmetric, and equal values have equal keys, which joins depend on.
    #[test]
    fn equal_values_have_equal_keys() {
        let texts = "2026|2026-01|2026-01-01|20260101|020260101|2026-01-01T00:00Z|1.1.2026|\
            2026-01-01T00:00+01:00|2025-12-31 23:00|202601010000|20260101000000.0|1767225600|\
            1767225600000|2026010100|-31536000000|1969-01-01|2461041.5|2461041|7|0|-0.0|1970-01-01|x|\
            1/1/2026|1|true|false|";
        let mut values: Vec<_> = texts.split('|').map(|text| Text(text.as_bytes())).collect();
        values.extend(texts.split('|').filter_map(|text| text.parse().ok().map(Integer)));
        values.extend(texts.split('|').filter_map(|text| text.parse().ok().map(Real)));
        for (a, b) in values.iter().flat_map(|a| values.iter().map(move |b| (*a, *b))) {
            assert_eq!(a.compare(b), b.compare(a).reverse(), "{a:?} {b:?}");
            let reversed = b.compare_times(a).map(|order| order.map(Ordering::reverse));
            assert_eq!(a.compare_times(b), reversed, "{a:?} {b:?}");
            assert!(a.compare(b).is_ne() || a.key() == b.key(), "{a:?} {b:?}");
            assert!(!a.equals_with_booleans(b) || a.join_key() == b.join_key(), "{a:?} {b:?}");
        }
    }
}

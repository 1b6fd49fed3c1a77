//! The comparison rule for values whose types are known only at run time.

use std::cmp::Ordering;
use std::str::FromStr;

use kimberlite_wire::Value;

use crate::time::{NANOS_PER_SECOND, ParsedTime, TimeForm};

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

    /// Its time in nanoseconds since 1970. A number's size implies its unit, by default seconds.
    #[inline]
    pub fn nanos(self) -> Option<i128> {
        let unit = || self.time_form().unit_ns().unwrap_or(NANOS_PER_SECOND);
        match self.number().unwrap_or(self) {
            Integer(value) => Some(i128::from(value) * unit()),
            Real(value) => {
                // A real holds a recent time to the microsecond.
                let micros = (value.fract() * unit() as f64 / 1e3).round() as i128;
                Some((value as i128).saturating_mul(unit()).saturating_add(micros * 1_000))
            }
            Text(text) => ParsedTime::parse(text).map(|time| time.nanos),
            Bytes(_) => None,
        }
    }

    /// Compares a number with a string as numbers or times if the string spells one, and two
    /// strings as times if both have a date and a time of day. Otherwise, SQLite's order applies.
    #[inline]
    pub fn compare(self, other: Scalar<'_>) -> Ordering {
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
            (Integer(_) | Real(_), Text(_)) => match other.number() {
                Some(number) => self.compare(number),
                None => self.nanos().zip(other.nanos()).map_or(Ordering::Less, |(a, b)| a.cmp(&b)),
            },
            _ => other.compare(self).reverse(),
        }
    }

    /// A hash for joins and sets. Values that are equal, under any collation, have the same one.
    #[inline]
    pub fn key(self) -> i64 {
        let fnv = |hash: i64, byte: &u8| {
            (hash ^ i64::from(byte.to_ascii_lowercase())).wrapping_mul(0x100_0000_01b3)
        };
        match (self.number(), self.nanos(), self) {
            (Some(Real(huge)), ..) if huge.abs() > 1e19 => huge.to_bits().cast_signed(),
            (_, None, Text(bytes) | Bytes(bytes)) => bytes.trim_ascii_end().iter().fold(1, fnv),
            (_, nanos, _) => nanos.unwrap_or(0) as i64,
        }
    }
}

fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[inline]
fn compare_strings(left: &[u8], right: &[u8]) -> Ordering {
    let time = |text| ParsedTime::parse(text).filter(|time| !time.is_day);
    if let Some(a) = time(left)
        && let Some(b) = time(right)
    {
        return a.nanos.cmp(&b.nanos);
    }
    // JSON integers beyond 64 bits arrive as strings.
    if left.len().max(right.len()) >= 19
        && let (Some(a), Some(b)) = (parse::<i128>(left), parse::<i128>(right))
        && (i64::try_from(a).is_err() || i64::try_from(b).is_err())
    {
        return a.cmp(&b).then(left.cmp(right));
    }
    left.cmp(right)
}

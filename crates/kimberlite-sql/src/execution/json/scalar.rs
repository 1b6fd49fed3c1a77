//! JSON values as SQL compares them.

use std::cmp::Ordering;

use super::scan::{self, is_real};

/// A value of strict JSON as `->>` returns it, in SQLite's order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum JsonScalar {
    Null,
    Integer(i64),
    /// The bits of a number with a fraction, or too large for an integer.
    Real(u64),
    Text(Box<[u8]>),
}

impl JsonScalar {
    /// The value of a part of strict JSON, which is NULL if it is empty. `None` for a string that
    /// only SQLite reads.
    pub(crate) fn of(value: &[u8]) -> Option<JsonScalar> {
        Some(match value.first() {
            None | Some(b'n') => JsonScalar::Null,
            Some(b't') => JsonScalar::Integer(1),
            Some(b'f') => JsonScalar::Integer(0),
            Some(b'"') => {
                let inner = &value[1..value.len() - 1];
                match memchr::memchr(b'\\', inner) {
                    None => JsonScalar::Text(inner.into()),
                    Some(_) => written(inner, scan::unescape)?,
                }
            }
            Some(b'{' | b'[') => written(value, scan::compact)?,
            _ => number(std::str::from_utf8(value).ok()?)?,
        })
    }

    fn kind(&self) -> u8 {
        match self {
            JsonScalar::Null => 0,
            JsonScalar::Integer(_) | JsonScalar::Real(_) => 1,
            JsonScalar::Text(_) => 2,
        }
    }
}

/// The text that `write` writes for a value; it is never longer than the value.
fn written(value: &[u8], write: fn(&[u8], &mut [u8]) -> Option<usize>) -> Option<JsonScalar> {
    let mut text = vec![0; value.len()];
    let length = write(value, &mut text)?;
    text.truncate(length);
    Some(JsonScalar::Text(text.into()))
}

fn number(text: &str) -> Option<JsonScalar> {
    if !is_real(text.as_bytes()) {
        let integer = text.parse().map(JsonScalar::Integer);
        return Some(integer.unwrap_or_else(|_| JsonScalar::Text(text.as_bytes().into())));
    }
    let real: f64 = text.parse().ok()?;
    // The bounds are powers of two and therefore exact; the lower one is an integer itself.
    let is_integer = real.fract() == 0.0 && (-LIMIT..LIMIT).contains(&real);
    Some(if is_integer {
        JsonScalar::Integer(real as i64)
    } else {
        JsonScalar::Real(real.to_bits())
    })
}

/// The smallest number that is too large for an integer.
const LIMIT: f64 = 9_223_372_036_854_775_808.0;

impl Ord for JsonScalar {
    fn cmp(&self, other: &JsonScalar) -> Ordering {
        match (self, other) {
            (JsonScalar::Integer(a), JsonScalar::Integer(b)) => a.cmp(b),
            (JsonScalar::Real(a), JsonScalar::Real(b)) => {
                f64::from_bits(*a).total_cmp(&f64::from_bits(*b))
            }
            (JsonScalar::Integer(a), JsonScalar::Real(b)) => compare_mixed(*a, f64::from_bits(*b)),
            (JsonScalar::Real(a), JsonScalar::Integer(b)) => {
                compare_mixed(*b, f64::from_bits(*a)).reverse()
            }
            (JsonScalar::Text(a), JsonScalar::Text(b)) => a.cmp(b),
            _ => self.kind().cmp(&other.kind()),
        }
    }
}

impl PartialOrd for JsonScalar {
    fn partial_cmp(&self, other: &JsonScalar) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares an integer with a number that is not one.
fn compare_mixed(integer: i64, real: f64) -> Ordering {
    let below = real.floor();
    if below >= LIMIT {
        Ordering::Less
    } else if below < -LIMIT || integer > below as i64 {
        Ordering::Greater
    } else {
        Ordering::Less
    }
}

#[cfg(test)]
mod tests {
    use super::JsonScalar;

    /// Values are in SQLite's order: NULL, numbers by their size, texts by their bytes. Values that
    /// are equal in SQL are equal here, however they are written.
    #[test]
    fn values_are_in_order() {
        let groups: [&[&str]; 17] = [
            &["", "null"],
            &["-1e400"],
            &["-9223372036854775809.5e3"],
            &["-9223372036854775808", "-9223372036854775808.0"],
            &["-1.5"],
            &["-1", "-1.0", "-10e-1"],
            &["0", "-0", "false", "-0.0", "0e7"],
            &["0.25", "25e-2"],
            &["1", "true", "1.0"],
            &["9007199254740993"],
            &["9223372036854775807"],
            &["9.223372036854775808e18"],
            &["\"\"", r#""""#],
            &["12345678901234567890", "\"12345678901234567890\""],
            &["12345678901234567999"],
            &["[1,2]", "[1, 2]", r#""[1,2]""#],
            &[r#""a""#, r#""\u0061""#],
        ];
        let scalars: Vec<Vec<JsonScalar>> = groups
            .iter()
            .map(|group| {
                group.iter().map(|value| JsonScalar::of(value.as_bytes()).unwrap()).collect()
            })
            .collect();
        for (at, group) in scalars.iter().enumerate() {
            assert!(group.iter().all(|scalar| *scalar == group[0]), "{:?}", groups[at]);
            for (other, other_group) in scalars.iter().enumerate() {
                assert_eq!(group[0].cmp(&other_group[0]), at.cmp(&other), "{:?}", groups[at]);
            }
        }
        assert_eq!(JsonScalar::of(br#""\ud800""#), None);
    }
}

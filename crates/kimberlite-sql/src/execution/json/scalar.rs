//! JSON values as SQL compares them.

use super::scan::{self, is_real};

/// The first bytes of sort keys, in SQLite's order of the types.
const NULL_KEY: u8 = 0;
const NUMBER_KEY: u8 = 1;
const TEXT_KEY: u8 = 2;

/// A value of strict JSON as `->>` returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// Appends bytes that sort as SQLite sorts the value of a part of strict JSON, and that are equal
/// if the values are. `None` for a string that only SQLite reads.
#[inline]
pub(crate) fn write_sort_key(value: &[u8], key: &mut Vec<u8>) -> Option<()> {
    if let [b'"', inner @ .., b'"'] = value
        && !inner.contains(&b'\\')
    {
        write_text_key(inner, key);
        return Some(());
    }
    match JsonScalar::of(value)? {
        JsonScalar::Null => key.push(NULL_KEY),
        JsonScalar::Integer(integer) => write_number_key(integer as f64, integer.into(), key),
        JsonScalar::Real(bits) => {
            let real = f64::from_bits(bits);
            write_number_key(real, real as i128, key);
        }
        JsonScalar::Text(text) => write_text_key(&text, key),
    }
    Some(())
}

/// Appends the sort key of a string.
#[inline]
pub(crate) fn write_text_key(text: &[u8], key: &mut Vec<u8>) {
    key.push(TEXT_KEY);
    key.extend_from_slice(text);
}

/// The nearest real orders numbers, and their integer part orders those that share it.
fn write_number_key(nearest: f64, whole: i128, key: &mut Vec<u8>) {
    let bits = nearest.to_bits();
    let sortable = if nearest.is_sign_negative() { !bits } else { bits | (1 << 63) };
    key.push(NUMBER_KEY);
    key.extend_from_slice(&sortable.to_be_bytes());
    key.extend_from_slice(&(whole ^ i128::MIN).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::{JsonScalar, write_sort_key};

    /// Values are in SQLite's order: NULL, numbers by their size, texts by their bytes. Values that
    /// are equal in SQL are equal here, however they are written.
    #[test]
    fn values_are_in_order() {
        let groups: [&[&str]; 19] = [
            &["", "null"],
            &["-1e400"],
            &["-9223372036854775809.5e3"],
            &["-9223372036854775808", "-9223372036854775808.0"],
            &["-1.5"],
            &["-1", "-1.0", "-10e-1"],
            &["0", "-0", "false", "-0.0", "0e7"],
            &["0.25", "25e-2"],
            &["1", "true", "1.0"],
            &["9007199254740992", "9007199254740992.0"],
            &["9007199254740993"],
            &["9223372036854775806"],
            &["9223372036854775807"],
            &["9.223372036854775808e18"],
            &["\"\"", r#""""#],
            &["12345678901234567890", "\"12345678901234567890\""],
            &["12345678901234567999"],
            &["[1,2]", "[1, 2]", r#""[1,2]""#],
            &[r#""a""#, r#""\u0061""#],
        ];
        let key_of = |value: &&str| {
            let mut key = Vec::new();
            write_sort_key(value.as_bytes(), &mut key).unwrap();
            key
        };
        let keys = groups.map(|group| Vec::from_iter(group.iter().map(key_of)));
        for (at, group) in keys.iter().enumerate() {
            assert!(group.iter().all(|key| *key == group[0]), "{:?}", groups[at]);
            for (other, other_group) in keys.iter().enumerate() {
                assert_eq!(group[0].cmp(&other_group[0]), at.cmp(&other), "{:?}", groups[at]);
            }
        }
        assert_eq!(JsonScalar::of(br#""\ud800""#), None);
    }
}

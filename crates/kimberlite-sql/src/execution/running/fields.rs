//! The encoding of SQL values in sets and lookups.
//!
//! A field starts with a byte for its kind and length. Integers take only the bytes that they need.

use std::iter;

use kimberlite_value::Scalar;

const LENGTH_BITS: u32 = 5;
/// This length means that the real one follows in four bytes.
const LONG: u8 = (1 << LENGTH_BITS) - 1;

const NULL: u8 = 0;
const INTEGER: u8 = 1;
const REAL: u8 = 2;
const TEXT: u8 = 3;
const BYTES: u8 = 4;
const JSON: u8 = 5;
const FAILED: u8 = 6;

#[derive(Clone, Copy)]
pub(crate) enum Field<'a> {
    Value(Option<Scalar<'a>>),
    /// A string that JSON functions embed without quoting it.
    Json(&'a [u8]),
    /// The message of the error that computing the value raised.
    Failed(&'a [u8]),
}

impl<'a> Field<'a> {
    pub(crate) fn encode(self, output: &mut Vec<u8>) {
        let (kind, bytes) = match self {
            Field::Value(None) => return output.push(NULL),
            Field::Value(Some(Scalar::Integer(n))) => return put_word(INTEGER, n as u64, output),
            Field::Value(Some(Scalar::Real(real))) => {
                return put_word(REAL, real.to_bits(), output);
            }
            Field::Value(Some(Scalar::Text(text))) => (TEXT, text),
            Field::Value(Some(Scalar::Bytes(bytes))) => (BYTES, bytes),
            Field::Json(text) => (JSON, text),
            Field::Failed(message) => (FAILED, message),
        };
        output.push(kind << LENGTH_BITS | bytes.len().min(LONG.into()) as u8);
        if bytes.len() >= LONG.into() {
            output.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        }
        output.extend_from_slice(bytes);
    }

    /// Skips this many fields, and removes and returns the next.
    #[inline]
    pub(crate) fn take(row: &mut &'a [u8], skipped: usize) -> Option<Field<'a>> {
        let (mut head, mut bytes) = (NULL, *row);
        for _ in 0..=skipped {
            head = *row.split_off_first()?;
            let length = match head & LONG {
                LONG => u32::from_le_bytes(row.split_off(..4)?.try_into().ok()?),
                length => length.into(),
            };
            bytes = row.split_off(..length as usize)?;
        }
        let word = || bytes.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        Some(match head >> LENGTH_BITS {
            INTEGER => Field::Value(Some(Scalar::Integer(word().cast_signed()))),
            REAL => Field::Value(Some(Scalar::Real(f64::from_bits(word())))),
            TEXT => Field::Value(Some(Scalar::Text(bytes))),
            BYTES => Field::Value(Some(Scalar::Bytes(bytes))),
            JSON => Field::Json(bytes),
            FAILED => Field::Failed(bytes),
            _ => Field::Value(None),
        })
    }
}

fn put_word(kind: u8, word: u64, output: &mut Vec<u8>) {
    let unused = word.leading_zeros() as u8 / 8;
    output.push(kind << LENGTH_BITS | (8 - unused));
    output.extend_from_slice(&word.to_le_bytes());
    output.truncate(output.len() - usize::from(unused));
}

/// Decodes plain values up to the end of the bytes, which may be past the end of their row.
pub(super) fn values(mut rest: &[u8]) -> impl Iterator<Item = Option<Scalar<'_>>> {
    iter::from_fn(move || match Field::take(&mut rest, 0)? {
        Field::Value(value) => Some(value),
        Field::Json(_) | Field::Failed(_) => None,
    })
}

/// Adds a field to the hash of the fields before it, which starts as 0.
#[inline]
pub(crate) fn extend_key(key: i64, field: Option<Scalar<'_>>) -> i64 {
    key.wrapping_mul(0x100_0000_01b3).rotate_left(23) ^ field.map_or(1, Scalar::join_key)
}

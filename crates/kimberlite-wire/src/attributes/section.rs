//! The attributes of packed events, behind their data: fields `number u8 | length u32 | bytes`, by
//! rising number. A field is a column with a code for each event, as a varint:
//!
//! - `2 × n`: a value of n bytes follows; 0 for an event without one.
//! - `2 × n + 1`: the same as value n of the column, of the first 64 that were written out.

use std::fmt;
use std::ops::Range;

use super::erased::SALT_FIELD;
use super::origin::Origin;
use super::value::check_value;
use crate::error::Error;
use crate::generated_contract::{Attribute, ErrorCode, constant, limit};
use crate::varint::put_varint;

const FIELD_HEADER_BYTES: usize = 5;
const MAX_CODE_BYTES: usize = 3;
/// How many values of a column can be referred to; each by one byte.
pub(crate) const REPEATABLE_VALUES: usize = 64;

/// The most that the attributes of one event may take, with room for fields of later versions.
pub(crate) const MAX_SECTION_BYTES_OF_ONE: usize = 2 * limit::METADATA_BYTES as usize;

/// At least as many bytes as such a column takes, whichever of its values are repeats.
pub(crate) const fn stored_bytes(count: usize, value_bytes: usize) -> usize {
    FIELD_HEADER_BYTES + count * MAX_CODE_BYTES + value_bytes
}

/// Appends a column of values that were checked, unless all are absent.
pub(crate) fn write_column<V: AsRef<[u8]>>(
    out: &mut Vec<u8>,
    attribute: Attribute,
    values: impl Iterator<Item = V>,
) {
    let start = out.len();
    out.extend_from_slice(&[attribute.number(), 0, 0, 0, 0]);
    // Looking for repeats pays only among types, which are few.
    let may_repeat = attribute == Attribute::Type && values.size_hint().1 != Some(1);
    let max_written = if may_repeat { REPEATABLE_VALUES } else { 0 };
    let (mut written, mut has_any) = (Vec::<V>::new(), false);
    for value in values {
        let bytes = value.as_ref();
        if let Some(earlier) = written.iter().position(|earlier| earlier.as_ref() == bytes) {
            out.push(2 * earlier as u8 + 1);
            continue;
        }
        put_value(out, bytes);
        has_any |= !bytes.is_empty();
        if !bytes.is_empty() && written.len() < max_written {
            written.push(value);
        }
    }
    let length = (out.len() - start - FIELD_HEADER_BYTES) as u32;
    out[start + 1..start + FIELD_HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
    if !has_any {
        out.truncate(start);
    }
}

/// Appends a value after its code.
#[inline]
pub(crate) fn put_value(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(2 * bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Splits the next code off a column.
#[inline(always)]
pub(crate) fn take_code(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let low = |byte: &u8| usize::from(byte & 0x7f);
    Some(match bytes {
        [a @ ..0x80, rest @ ..] => (low(a), rest),
        [a, b @ ..0x80, rest @ ..] => (low(a) | low(b) << 7, rest),
        [a, b, c @ ..0x80, rest @ ..] => (low(a) | low(b) << 7 | low(c) << 14, rest),
        _ => return None,
    })
}

/// Why bytes are not attributes that this version can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectionError {
    /// The fields do not fill the bytes, or their numbers do not rise.
    Malformed,
    /// A field of a later version may not be skipped.
    UnknownField(u8),
}

/// The attributes of some events, read in place.
#[derive(Clone, Copy, Default)]
pub struct AttributeSection<'a> {
    bytes: &'a [u8],
    count: u32,
    /// The [bits](bit_of) of the fields that it may have, which spare the search for a missing one.
    possible_fields: u32,
}

/// The fields of this version all have different bits.
const fn bit_of(number: u8) -> u32 {
    1 << (number % 32)
}

impl<'a> AttributeSection<'a> {
    /// Checks the fields of `count` events, but not what they contain.
    #[inline]
    pub fn parse(bytes: &'a [u8], count: u32) -> Result<AttributeSection<'a>, SectionError> {
        let mut section = AttributeSection { bytes, count, possible_fields: 0 };
        let (mut length, mut last) = (0, 0);
        for (number, field) in section.fields() {
            if std::mem::replace(&mut last, number) >= number {
                return Err(SectionError::Malformed);
            }
            length += FIELD_HEADER_BYTES + field.len();
            section.possible_fields |= bit_of(number);
        }
        match (length == bytes.len(), last >= constant::FIRST_REQUIRED_FIELD) {
            (false, _) => Err(SectionError::Malformed),
            (true, true) => Err(SectionError::UnknownField(last)),
            (true, false) => Ok(section),
        }
    }

    /// Takes bytes that were parsed before.
    #[doc(hidden)]
    pub const fn parsed(bytes: &'a [u8], count: u32) -> AttributeSection<'a> {
        AttributeSection { bytes, count, possible_fields: u32::MAX }
    }

    /// Whether no event has an attribute.
    pub const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (u8, &'a [u8])> + use<'a> {
        let mut rest = self.bytes;
        std::iter::from_fn(move || {
            let ([number, length @ ..], after) = rest.split_first_chunk::<FIELD_HEADER_BYTES>()?;
            let (field, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = after;
            Some((*number, field))
        })
    }

    #[inline]
    pub(crate) fn field(&self, number: u8) -> Option<&'a [u8]> {
        if self.possible_fields & bit_of(number) == 0 {
            return None;
        }
        self.fields().find(|(found, _)| *found == number).map(|(_, field)| field)
    }

    /// The columns that this version knows, in order.
    pub fn columns(&self) -> impl Iterator<Item = (Attribute, AttributeValues<'a>)> + use<'a> {
        let left = self.count;
        self.fields().filter_map(move |(number, rest)| {
            let attribute = Attribute::from_number(number)?;
            Some((attribute, AttributeValues { rest, left, written: Vec::new() }))
        })
    }

    /// The byte range of each column. A column on its own is also a valid section.
    pub fn column_ranges(&self) -> impl Iterator<Item = (Attribute, Range<usize>)> + use<'a> {
        let mut end = 0;
        self.fields().filter_map(move |(number, field)| {
            let start = end;
            end += FIELD_HEADER_BYTES + field.len();
            Some((Attribute::from_number(number)?, start..end))
        })
    }

    /// One column; `None` if no event has this attribute.
    #[inline]
    pub fn column(&self, attribute: Attribute) -> Option<AttributeValues<'a>> {
        let rest = self.field(attribute.number())?;
        Some(AttributeValues { rest, left: self.count, written: Vec::new() })
    }

    /// Whether the block has a salt.
    pub fn has_salt(&self) -> bool {
        self.salt().is_some()
    }

    /// The block's salt.
    #[doc(hidden)]
    pub fn salt(&self) -> Option<&'a [u8]> {
        self.field(SALT_FIELD)
    }

    /// Who wrote the events, if the block says so.
    pub fn origin(&self) -> Option<Origin<'a>> {
        Origin::take(self.field(constant::ORIGIN_FIELD)?)
    }

    /// Checks attributes that are to be stored, and returns the length of all values. A field of a
    /// later version is refused, because it could be neither checked nor split.
    pub(crate) fn check_new(&self) -> Result<usize, Error> {
        if let Some((number, _)) = self.fields().find(|(n, _)| Attribute::from_number(*n).is_none())
        {
            if number == constant::ORIGIN_FIELD {
                let detail = "payload of append: only the server may set the writer";
                return Err(Error::protocol(detail));
            }
            return Err(SectionError::UnknownField(number).into());
        }
        let mut value_bytes = 0;
        for (attribute, mut values) in self.columns() {
            for (index, value) in values.by_ref().enumerate() {
                check_value(attribute, index, value)?;
                value_bytes += value.len();
            }
            // A sum beyond all limits must not wrap around where sizes have 32 bits.
            value_bytes = value_bytes.min(1 << 30);
            if !values.is_complete() {
                return Err(SectionError::Malformed.into());
            }
        }
        Ok(value_bytes)
    }
}

impl fmt::Debug for AttributeSection<'_> {
    /// Shows the fields' numbers, never their values.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.fields().map(|(number, _)| number)).finish()
    }
}

impl From<SectionError> for Error {
    fn from(error: SectionError) -> Error {
        match error {
            SectionError::Malformed => {
                Error::protocol("payload of append: invalid attributes after the last event")
            }
            SectionError::UnknownField(number) => Error::new(
                ErrorCode::VersionMismatch,
                format!(
                    "events have the attribute {number} of a later version; upgrade Kimberlite"
                ),
            ),
        }
    }
}

/// The value of each event in one column, empty where it has none. It ends early if the column is
/// malformed.
#[derive(Clone)]
pub struct AttributeValues<'a> {
    rest: &'a [u8],
    left: u32,
    written: Vec<&'a [u8]>,
}

impl AttributeValues<'_> {
    /// Whether all events had a value, and nothing follows the last.
    pub const fn is_complete(&self) -> bool {
        self.left == 0 && self.rest.is_empty()
    }
}

impl<'a> Iterator for AttributeValues<'a> {
    type Item = &'a [u8];

    #[inline(always)]
    fn next(&mut self) -> Option<&'a [u8]> {
        let left = self.left.checked_sub(1)?;
        let (code, rest) = take_code(self.rest)?;
        let value = if code % 2 == 1 {
            // Only short values repeat, which bounds what few bytes can stand for.
            let value = self.written.get(code / 2).copied();
            let value = value.filter(|value| value.len() as u64 <= limit::ATTRIBUTE_BYTES)?;
            self.rest = rest;
            value
        } else {
            let (value, rest) = rest.split_at_checked(code / 2)?;
            if !value.is_empty() && left > 0 && self.written.len() < REPEATABLE_VALUES {
                self.written.push(value);
            }
            self.rest = rest;
            value
        };
        self.left = left;
        Some(value)
    }
}

impl fmt::Debug for AttributeValues<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttributeValues").field("left", &self.left).finish()
    }
}

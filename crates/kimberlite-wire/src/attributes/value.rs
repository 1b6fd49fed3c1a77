//! The rules for one value. Every attribute is bytes, and no bytes mean that it is absent.

use std::fmt::Arguments;

use crate::error::Error;
use crate::generated_contract::{Attribute, ErrorCode, limit};

impl Attribute {
    /// Its bit in a set of attributes.
    pub const fn bit(self) -> u32 {
        1 << self.number()
    }

    /// The attributes of a set, in order. INVALID_ARGUMENT if it has a bit that none has.
    pub fn of_set(set: u32) -> Result<impl Iterator<Item = Attribute> + Clone, Error> {
        let known: u32 = Attribute::ALL.iter().map(|attribute| attribute.bit()).sum();
        if set & !known != 0 {
            let detail = format!("attributes is {set:#x}; only the bits of {known:#x} are known");
            return Err(Error::invalid(detail));
        }
        Ok(Attribute::ALL.into_iter().filter(move |attribute| set & attribute.bit() != 0))
    }

    /// Its name in SQL and in errors.
    pub const fn column(self) -> &'static str {
        match self {
            Attribute::Type => "type",
            Attribute::Subject => "subject",
            Attribute::EventId => "event_id",
            Attribute::Time => "time",
            Attribute::Metadata => "metadata",
        }
    }
}

/// Checks a value of the event with this index. Whether metadata is JSON is left to the database.
#[inline]
pub(crate) fn check_value(attribute: Attribute, index: usize, value: &[u8]) -> Result<(), Error> {
    let is_plain = match attribute {
        Attribute::Time => matches!(value.len(), 0 | 8),
        _ => value.len() as u64 <= limit::ATTRIBUTE_BYTES && is_printable(value),
    };
    if is_plain { Ok(()) } else { check_unusual(attribute, format_args!("event {index}'s"), value) }
}

/// Whether all bytes are printable ASCII. Most values are too short for a vectorized loop, so this
/// checks eight bytes at a time.
#[inline]
fn is_printable(value: &[u8]) -> bool {
    const ONES: u64 = u64::MAX / 0xff;
    let Some(last) = value.last_chunk() else {
        return value.iter().all(|byte| matches!(byte, b' '..=b'~'));
    };
    // The lowest byte outside the range gets its high bit from one of the two terms.
    let is_valid = |bytes: &[u8; 8]| {
        let word = u64::from_le_bytes(*bytes);
        (word.wrapping_add(ONES) | word.wrapping_sub(0x20 * ONES)) & (0x80 * ONES) == 0
    };
    is_valid(last) && value.as_chunks().0.iter().all(is_valid)
}

/// The byte index of the first control character.
fn find_control(text: &str) -> Option<usize> {
    if is_printable(text.as_bytes()) { None } else { text.find(char::is_control) }
}

/// Checks a value that is not a valid time. In the error, `owner` precedes the attribute's name.
pub(super) fn check_unusual(
    attribute: Attribute,
    owner: Arguments<'_>,
    value: &[u8],
) -> Result<(), Error> {
    let (len, what) = (value.len() as u64, || format!("{owner} {}", attribute.column()));
    let bound = match attribute {
        Attribute::Time => {
            return Err(Error::invalid(format!("{} has {len} bytes; a time has 8", what())));
        }
        Attribute::Metadata => limit::METADATA_BYTES,
        Attribute::Type | Attribute::Subject | Attribute::EventId => limit::ATTRIBUTE_BYTES,
    };
    if len > bound {
        return Err(Error::limit(&format!("the length of {} in bytes", what()), len, bound));
    }
    let text = std::str::from_utf8(value).map_err(|e| {
        let detail = format!("{} is not valid UTF-8 at byte {}", what(), e.valid_up_to());
        Error::new(ErrorCode::InvalidUtf8, detail)
    })?;
    // Metadata is JSON, which may span lines.
    if attribute == Attribute::Metadata {
        return Ok(());
    }
    match find_control(text) {
        Some(at) => Err(Error::invalid(format!(
            "{} has a control character at byte {at}; remove it",
            what()
        ))),
        None => Ok(()),
    }
}

/// Checks a text that names something: a person, a reader, or a value in a filter.
pub fn check_name(what: &str, name: &str) -> Result<(), Error> {
    let (len, bound) = (name.len() as u64, limit::ATTRIBUTE_BYTES);
    if len > bound {
        return Err(Error::limit(&format!("the length of {what} in bytes"), len, bound));
    }
    let detail = match find_control(name) {
        Some(at) => format!("{what} has a control character at byte {at}; remove it"),
        None if name.is_empty() => format!("{what} is empty; give 1 to {bound} bytes"),
        None => return Ok(()),
    };
    Err(Error::invalid(detail))
}

#[cfg(test)]
mod tests {
    /// Every byte is classified correctly at every index, between the extreme valid ones.
    #[test]
    fn finds_every_unprintable_byte() {
        for (len, index) in (1..20).flat_map(|len| (0..len).map(move |index| (len, index))) {
            for (byte, other) in (0..=255).flat_map(|byte| [(byte, b' '), (byte, b'~')]) {
                let mut value = vec![other; len];
                value[index] = byte;
                assert_eq!(super::is_printable(&value), matches!(byte, b' '..=b'~'));
            }
        }
    }
}

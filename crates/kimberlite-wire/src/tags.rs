//! The optional fields at the end of a body, by which messages grow.
//!
//! They stay encoded, so that a member can relay those that it does not know.

use crate::codec::{DecodeError, Field, Reader};
use crate::field_tag::{REQUIRED, Tag, TaggedField};
use crate::generated_contract::Operation;
use crate::generated_traits::TAGGED_FIELDS;

/// The size of a field's tag and length.
const HEADER_BYTES: usize = 6;

fn known(number: u16) -> Option<&'static TaggedField> {
    TAGGED_FIELDS.iter().find(|field| field.number == number)
}

/// The tagged fields of one body, encoded in ascending order. Known fields have valid values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tags(Vec<u8>);

impl Tags {
    /// Validates the bytes that follow a body's fixed fields.
    pub fn decode(bytes: &[u8]) -> Result<Tags, DecodeError> {
        let (reader, mut previous) = (&mut Reader::new(bytes), 0);
        while !reader.is_empty() {
            let (number, value) = take_field(reader)?;
            if number <= previous {
                return Err(DecodeError::new("has tagged fields that are not in ascending order"));
            }
            if let Some(field) = known(number).filter(|field| !(field.is_valid)(value)) {
                return Err(DecodeError::in_field(field.name, "has an invalid value"));
            }
            previous = number;
        }
        Ok(Tags(bytes.to_vec()))
    }

    /// The encoded fields.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The field's value, if the body has it.
    pub fn get<T: Field>(&self, tag: Tag<T>) -> Option<T> {
        let (_, value) = self.fields().find(|(number, _)| *number == tag.number)?;
        T::take(&mut Reader::new(value)).ok()
    }

    /// The field's value, or else 0, false or empty.
    pub fn or_default<T: Field + Default>(&self, tag: Tag<T>) -> T {
        self.get(tag).unwrap_or_default()
    }

    /// Adds or replaces a field.
    pub fn set<T: Field>(&mut self, tag: Tag<T>, value: T) {
        let start = self.remove(tag.number);
        let following = self.0.split_off(start);
        // Fields of fixed size then need one allocation.
        self.0.reserve(HEADER_BYTES + 8 + following.len());
        tag.number.put(&mut self.0);
        0u32.put(&mut self.0);
        value.put(&mut self.0);
        // Bodies are bounded by the limits, far below 4 GiB.
        let len = (self.0.len() - start - HEADER_BYTES) as u32;
        self.0[start + 2..start + HEADER_BYTES].copy_from_slice(&len.to_le_bytes());
        self.0.extend(following);
    }

    /// Adds a field unless its value is 0, false or empty. A request then stays acceptable to
    /// servers that do not know the field.
    pub fn set_unless_default<T: Field + Default + PartialEq>(&mut self, tag: Tag<T>, value: T) {
        if value != T::default() {
            self.set(tag, value);
        }
    }

    /// The tag of a required field that the contract does not give to this operation's request.
    pub(crate) fn unknown_required(&self, operation: Operation) -> Option<u16> {
        let is_known = |number| known(number).is_some_and(|f| f.requests.contains(&operation));
        let mut numbers = self.fields().map(|(number, _)| number);
        numbers.find(|number| number & REQUIRED != 0 && !is_known(*number)).map(|n| n & !REQUIRED)
    }

    /// Removes a field if it is present. Returns the offset at which it belongs.
    fn remove(&mut self, number: u16) -> usize {
        let (mut start, mut end) = (0, 0);
        for (other, value) in self.fields().take_while(|(other, _)| *other <= number) {
            end += HEADER_BYTES + value.len();
            if other < number {
                start = end;
            }
        }
        self.0.drain(start..end);
        start
    }

    fn fields(&self) -> impl Iterator<Item = (u16, &[u8])> {
        let mut reader = Reader::new(&self.0);
        std::iter::from_fn(move || take_field(&mut reader).ok())
    }
}

fn take_field<'a>(reader: &mut Reader<'a>) -> Result<(u16, &'a [u8]), DecodeError> {
    let (number, len) = (u16::take(reader)?, u32::take(reader)?);
    Ok((number, reader.take(len as usize)?))
}

//! The types with which the generated code describes tagged fields.

use crate::codec::{Field, Reader};
use crate::generated_contract::Operation;
use crate::generated_contract::constant::REQUIRED_TAG_BIT;

/// The bit that marks a request field which the server must honor.
pub(crate) const REQUIRED: u16 = REQUIRED_TAG_BIT as u16;

/// Identifies a tagged field with a value of type `T`.
#[derive(Debug)]
pub struct Tag<T> {
    /// The tag on the wire, including the bit for a required field.
    pub(crate) number: u16,
    value: std::marker::PhantomData<fn() -> T>,
}

impl<T> Tag<T> {
    /// The field with this tag. The constants in `tag` are those of the contract.
    pub const fn new(tag: u16, is_required: bool) -> Tag<T> {
        let number = if is_required { tag | REQUIRED } else { tag };
        Tag { number, value: std::marker::PhantomData }
    }
}

/// What the contract says about a tagged field.
pub(crate) struct TaggedField {
    pub(crate) name: &'static str,
    pub(crate) number: u16,
    pub(crate) requests: &'static [Operation],
    pub(crate) is_valid: fn(&[u8]) -> bool,
}

/// Whether the bytes are exactly one value of the field's type.
pub(crate) fn is_valid<T: Field>(_: Tag<T>, bytes: &[u8]) -> bool {
    let reader = &mut Reader::new(bytes);
    T::take(reader).is_ok() && reader.is_empty()
}

//! Encodes the structs of commands and checkpoints.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

/// Encodes a struct as its fields and then its lists, in the order given.
macro_rules! fields {
    ($name:ident: $($field:ident),+ $(; $list:ident)*) => {
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
                $(put_list(self.$list.iter(), out);)*
            }

            fn take(reader: &mut Reader<'_>) -> Result<$name, DecodeError> {
                Ok($name { $($field: Field::take(reader)?,)+ $($list: take_list(reader)?),* })
            }
        }
    };
}
pub(super) use fields;

/// These lists can be longer than those in messages.
pub(super) fn put_list<'a, T: Field + 'a>(
    list: impl ExactSizeIterator<Item = &'a T>,
    out: &mut Vec<u8>,
) {
    (list.len() as u64).put(out);
    list.for_each(|element| element.put(out));
}

pub(super) fn take_list<T: Field, C: FromIterator<T>>(
    reader: &mut Reader<'_>,
) -> Result<C, DecodeError> {
    (0..u64::take(reader)?).map(|_| T::take(reader)).collect()
}

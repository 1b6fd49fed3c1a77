//! Encodes the structs of commands and checkpoints.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

/// Encodes a struct as its fields and then its lists, in the order given. After a final `..`, the
/// fields that are not named are encoded elsewhere, and decoded as their defaults.
macro_rules! fields {
    ($name:ident: $($field:ident),+ $(; $list:ident)*, ..) => {
        fields!(@codec $name: $($field),+ $(; $list)* => $name::default());
    };
    ($name:ident: $($field:ident),+ $(; $list:ident)*) => {
        fields!(@codec $name: $($field),+ $(; $list)* =>);
    };
    (@codec $name:ident: $($field:ident),+ $(; $list:ident)* => $($rest:expr)?) => {
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
                $(put_list(self.$list.iter(), out);)*
            }

            fn take(reader: &mut Reader<'_>) -> Result<$name, DecodeError> {
                Ok($name {
                    $($field: Field::take(reader)?,)+
                    $($list: take_list(reader)?,)*
                    $(..$rest)?
                })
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

/// Decodes an `Option` that was encoded as a list.
pub(super) fn take_optional<T: Field>(reader: &mut Reader<'_>) -> Result<Option<T>, DecodeError> {
    take_list(reader).map(|mut list: Vec<T>| list.pop())
}

pub(super) fn put_pairs<'a, T: Field + 'a>(
    pairs: impl ExactSizeIterator<Item = (&'a u64, &'a T)>,
    out: &mut Vec<u8>,
) {
    (pairs.len() as u64).put(out);
    for (number, value) in pairs {
        number.put(out);
        value.put(out);
    }
}

pub(super) fn take_pairs<T: Field, C: FromIterator<(u64, T)>>(
    reader: &mut Reader<'_>,
) -> Result<C, DecodeError> {
    (0..u64::take(reader)?).map(|_| Ok((u64::take(reader)?, T::take(reader)?))).collect()
}

//! Wraps a deserializer, to find the field that fails and to accept what other languages store.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::fmt;

use serde_core::de::value::{
    BorrowedStrDeserializer, MapDeserializer, SeqDeserializer, StrDeserializer,
};
use serde_core::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde_json::Map;

use super::formats;
use super::names::{fold, rename};
use super::path::{FieldPath, Step};

type Name = &'static str;
type Names = &'static [Name];

/// What one pass over an event does and finds.
#[derive(Default)]
pub(super) struct Pass {
    /// Whether to buffer each struct and rename its keys, which is slower.
    pub(super) renames: bool,
    /// Whether a key spelled a field's name differently.
    pub(super) saw_other_spelling: Cell<bool>,
    /// Whether a type read an object without declaring its fields.
    pub(super) saw_hidden_fields: Cell<bool>,
    pub(super) failed_at: RefCell<FieldPath>,
}

impl Pass {
    pub(super) fn watch<T>(&self, inner: T) -> Watched<'_, T> {
        self.expect(Expected::Other, inner)
    }

    fn expect<T>(&self, expected: Expected, inner: T) -> Watched<'_, T> {
        Watched { inner, pass: self, expected, step: Step::Index(0) }
    }

    fn locate<T, E>(&self, step: Step, result: Result<T, E>) -> Result<T, E> {
        result.inspect_err(|_| {
            self.failed_at.replace(self.failed_at.take().inside(step));
        })
    }
}

#[derive(Clone, Copy)]
enum Expected {
    Struct(Names),
    Bytes,
    Duration,
    Any,
    Other,
}

/// Compares names, because `TypeId` needs a static lifetime.
fn is_byte_vector<T>() -> bool {
    type_name::<T>() == type_name::<Vec<u8>>()
}

/// Includes the buffers of the crates `bytes` and `serde_bytes`. Other types that ask for bytes,
/// such as `CString`, expect the text of a string rather than Base64.
fn is_byte_buffer<T>() -> bool {
    is_byte_vector::<T>()
        || ["bytes::", "serde_bytes::"].iter().any(|p| type_name::<T>().starts_with(p))
}

/// Implements each of serde's deserialization traits for a `T` that does.
pub(super) struct Watched<'a, T> {
    inner: T,
    pass: &'a Pass,
    expected: Expected,
    /// The current position in a sequence or map.
    step: Step,
}

macro_rules! forward_requests {
    ($($method:ident($($name:ident: $kind:ty),*))*) => {$(
        fn $method<V>(self, $($name: $kind,)* visitor: V) -> Result<V::Value, D::Error>
        where
            V: Visitor<'de>,
        {
            self.inner.$method($($name,)* self.pass.watch(visitor))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    forward_requests! {
        deserialize_bool() deserialize_char() deserialize_str() deserialize_string()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_option() deserialize_unit()
        deserialize_map() deserialize_ignored_any() deserialize_unit_struct(name: Name)
        deserialize_newtype_struct(name: Name) deserialize_tuple(len: usize)
        deserialize_tuple_struct(name: Name, len: usize) deserialize_enum(name: Name, all: Names)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_any(self.pass.expect(Expected::Any, visitor))
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        if is_byte_buffer::<V::Value>() {
            return self.inner.deserialize_any(self.pass.expect(Expected::Bytes, visitor));
        }
        self.inner.deserialize_bytes(self.pass.watch(visitor))
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        if is_byte_vector::<V::Value>() {
            return self.deserialize_bytes(visitor);
        }
        self.inner.deserialize_seq(self.pass.watch(visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        if name == "Duration" && fields == ["secs", "nanos"] {
            return self.inner.deserialize_any(self.pass.expect(Expected::Duration, visitor));
        }
        let visitor = self.pass.expect(Expected::Struct(fields), visitor);
        self.inner.deserialize_struct(name, fields, visitor)
    }

    /// Only a struct with a flattened field reads the key of a map as an identifier.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.pass.saw_hidden_fields.set(true);
        self.inner.deserialize_identifier(visitor)
    }
}

macro_rules! forward_values {
    ($($method:ident($($name:ident: $kind:ty)?))*) => {$(
        fn $method<E: Error>(self, $($name: $kind)?) -> Result<V::Value, E> {
            self.inner.$method($($name)?)
        }
    )*};
}

macro_rules! forward_strings {
    ($($method:ident($kind:ty))*) => {$(
        fn $method<E: Error>(self, text: $kind) -> Result<V::Value, E> {
            match self.expected {
                Expected::Bytes | Expected::Duration => self.visit_encoded(&text),
                _ => self.inner.$method(text),
            }
        }
    )*};
}

impl<'de, V: Visitor<'de>> Watched<'_, V> {
    fn visit_encoded<E: Error>(self, text: &str) -> Result<V::Value, E> {
        let invalid = || E::custom("invalid format");
        if matches!(self.expected, Expected::Bytes) {
            let bytes = formats::base64(text).ok_or_else(invalid)?;
            if !is_byte_vector::<V::Value>() {
                return self.inner.visit_byte_buf(bytes);
            }
            return self.inner.visit_seq(SeqDeserializer::new(bytes.into_iter()));
        }
        let duration = formats::duration(text).ok_or_else(invalid)?;
        let parts = [duration.as_secs(), duration.subsec_nanos().into()];
        self.inner.visit_seq(SeqDeserializer::new(parts.into_iter()))
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    forward_values! {
        visit_i8(v: i8) visit_i16(v: i16) visit_i32(v: i32) visit_i64(v: i64) visit_i128(v: i128)
        visit_u8(v: u8) visit_u16(v: u16) visit_u32(v: u32) visit_u64(v: u64) visit_u128(v: u128)
        visit_borrowed_bytes(v: &'de [u8]) visit_bytes(v: &[u8]) visit_byte_buf(v: Vec<u8>)
        visit_bool(v: bool) visit_f32(v: f32) visit_f64(v: f64) visit_none() visit_unit()
    }

    forward_strings! { visit_str(&str) visit_borrowed_str(&'de str) visit_string(String) }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        self.inner.visit_some(self.pass.watch(inner))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        self.inner.visit_newtype_struct(self.pass.watch(inner))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(self.pass.watch(items))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.inner.visit_enum(self.pass.watch(variant))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<V::Value, A::Error> {
        let Watched { inner, pass, expected, .. } = self;
        match expected {
            Expected::Struct(fields) if pass.renames => {
                let mut object = Map::new();
                while let Some((key, value)) = entries.next_entry()? {
                    object.insert(key, value);
                }
                if let Err(path) = rename(&mut object, fields) {
                    pass.failed_at.replace(path);
                    return Err(Error::custom("ambiguous field"));
                }
                let entries = MapDeserializer::new(object.into_iter());
                return inner.visit_map(pass.expect(expected, entries)).map_err(Error::custom);
            }
            Expected::Any => pass.saw_hidden_fields.set(true),
            _ => {}
        }
        inner.visit_map(pass.expect(expected, entries))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Watched<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, inner: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(self.pass.watch(inner))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        let step = self.step;
        if let Step::Index(index) = &mut self.step {
            *index += 1;
        }
        self.pass.locate(step, self.inner.next_element_seed(self.pass.watch(seed)))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        self.step = Step::Entry;
        let Expected::Struct(fields) = self.expected else {
            return self.inner.next_key_seed(self.pass.watch(seed));
        };
        self.inner.next_key_seed(FieldKey { seed, fields, pass: self.pass, step: &mut self.step })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.pass.locate(self.step, self.inner.next_value_seed(self.pass.watch(seed)))
    }
}

/// Reads a key of a struct, and notes which field it names.
struct FieldKey<'a, S> {
    seed: S,
    fields: Names,
    pass: &'a Pass,
    step: &'a mut Step,
}

impl<S> FieldKey<'_, S> {
    fn note(self, key: &str) -> S {
        if let Some(field) = self.fields.iter().find(|field| **field == key) {
            *self.step = Step::Field(field);
        } else if self.fields.iter().any(|field| fold(field).eq(fold(key))) {
            self.pass.saw_other_spelling.set(true);
        }
        self.seed
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for FieldKey<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, key: D) -> Result<S::Value, D::Error> {
        key.deserialize_str(self)
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for FieldKey<'_, S> {
    type Value = S::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<S::Value, E> {
        self.note(key).deserialize(StrDeserializer::new(key))
    }

    /// A hand-written `Deserialize` may require a borrowed key.
    fn visit_borrowed_str<E: Error>(self, key: &'de str) -> Result<S::Value, E> {
        self.note(key).deserialize(BorrowedStrDeserializer::new(key))
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Watched<'a, A> {
    type Error = A::Error;
    type Variant = Watched<'a, A::Variant>;

    fn variant_seed<S>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        self.inner.variant_seed(seed).map(|(name, variant)| (name, self.pass.watch(variant)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.newtype_variant_seed(self.pass.watch(seed))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.inner.tuple_variant(len, self.pass.watch(visitor))
    }

    fn struct_variant<V>(self, fields: Names, visitor: V) -> Result<V::Value, A::Error>
    where
        V: Visitor<'de>,
    {
        self.inner.struct_variant(fields, self.pass.expect(Expected::Struct(fields), visitor))
    }
}

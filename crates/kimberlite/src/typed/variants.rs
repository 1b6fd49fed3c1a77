//! Finds the variant names of a serde enum.

use serde_core::de::value::Error;
use serde_core::de::{DeserializeOwned, Deserializer, Error as _, Visitor};

type Names = &'static [&'static str];

/// Returns the names, or none unless `E` is an externally tagged enum.
pub(super) fn variants_of<E: DeserializeOwned>() -> Names {
    let mut names: Names = &[];
    let _ = E::deserialize(Probe(&mut names));
    names
}

/// Records the variants that a type asks for, and then fails.
struct Probe<'a>(&'a mut Names);

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("a probe has no data"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde_core::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

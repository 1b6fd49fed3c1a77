//! Deserializes an enum whose variant name is stored apart from its JSON data.

use serde_core::de::value::{EnumAccessDeserializer, StrDeserializer};
use serde_core::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IgnoredAny, VariantAccess, Visitor,
};
use serde_core::{Deserialize, Serialize};
use serde_json::de::StrRead;
use serde_json::{Error, Result, Value};

use super::names::rename_like;
use super::path::FieldPath;
use super::tree::Node;
use super::watched::Pass;

type Decoded<E> = std::result::Result<E, FieldPath>;

/// Returns the event, or the path of the field that does not match.
pub(super) fn decode_variant<E>(name: &str, data: &[u8]) -> Decoded<E>
where
    E: Serialize + DeserializeOwned,
{
    // Validating UTF-8 once is faster than validating each key and string.
    let text = str::from_utf8(data).map_err(|_| FieldPath::default())?;
    let (mut event, has_hidden_fields) = decode_text(name, text)?;
    if has_hidden_fields && let Ok(mut json) = serde_json::from_str::<Value>(text) {
        // Each round reveals the fields of the objects that the previous round filled in.
        for _ in 0..MAX_DEPTH {
            if !Node::of_event(&event).map_or(Ok(false), |node| rename_like(&mut json, &node))? {
                break;
            }
            (event, _) = decode_text(name, &json.to_string())?;
        }
    }
    Ok(event)
}

/// serde_json rejects deeper nesting.
const MAX_DEPTH: usize = 128;

/// Returns the event, and whether some of its types hid their field names.
fn decode_text<E: DeserializeOwned>(name: &str, text: &str) -> Decoded<(E, bool)> {
    let mut pass = Pass::default();
    let mut result = run(&pass, name, text);
    if pass.saw_other_spelling.get() {
        pass = Pass { renames: true, ..Pass::default() };
        result = run(&pass, name, text);
    }
    result.map(|event| (event, pass.saw_hidden_fields.get())).map_err(|error| {
        // Only serde's message has the name of a missing field.
        let message = error.to_string();
        let missing = message.strip_prefix("missing field `").and_then(|rest| rest.split_once('`'));
        let inner = missing.map(|(name, _)| FieldPath::named(name));
        pass.failed_at.take().join(inner.unwrap_or_default())
    })
}

fn run<E: DeserializeOwned>(pass: &Pass, name: &str, text: &str) -> Result<E> {
    let json = &mut serde_json::Deserializer::from_str(text);
    let event = E::deserialize(EnumAccessDeserializer::new(pass.watch(Tagged { name, json })))?;
    json.end().map(|()| event)
}

struct Tagged<'a, 'de> {
    name: &'a str,
    json: &'a mut serde_json::Deserializer<StrRead<'de>>,
}

impl<'de> EnumAccess<'de> for Tagged<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(StrDeserializer::<Error>::new(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for Tagged<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        IgnoredAny::deserialize(self.json).map(|_| ())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.json)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        self.json.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value> {
        self.json.deserialize_map(visitor)
    }
}

//! Matches the keys that other languages store to the names of fields.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::path::{FieldPath, Step};
use super::tree::Node;

type Object = Map<String, Value>;

/// Returns a name without `_` and `-`, in ASCII lowercase.
pub(super) fn fold(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase())
}

/// Gives each absent field the key that spells its name differently. Returns whether there was
/// one, or the field that is ambiguous.
pub(super) fn rename(object: &mut Object, fields: &[&str]) -> Result<bool, FieldPath> {
    let exact: BTreeSet<_> = fields.iter().copied().collect();
    let mut candidates = BTreeMap::<Vec<u8>, Vec<String>>::new();
    for key in object.keys().filter(|key| !exact.contains(key.as_str())) {
        candidates.entry(fold(key).collect()).or_default().push(key.clone());
    }
    let mut is_changed = false;
    for &field in fields {
        let keys = candidates.get(&fold(field).collect::<Vec<_>>());
        if let Some(keys) = keys.filter(|_| !object.contains_key(field)) {
            let value = object.remove(&keys[0]).filter(|_| keys.len() == 1);
            object.insert(field.to_owned(), value.ok_or_else(|| FieldPath::named(field))?);
            is_changed = true;
        }
    }
    Ok(is_changed)
}

/// Renames keys to the fields of the value that was decoded from them, and returns whether any
/// changed. serde hides the field names of flattened structs and of tagged and untagged enums while
/// it deserializes them, but shows them when it serializes.
pub(super) fn rename_like(json: &mut Value, decoded: &Node) -> Result<bool, FieldPath> {
    let mut is_changed = false;
    match (json, decoded) {
        (json, Node::Wrapper(_, inner)) => return rename_like(json, inner),
        (Value::Object(object), Node::Variant(name, inner)) => {
            return object.get_mut(*name).map_or(Ok(false), |json| rename_like(json, inner));
        }
        (Value::Array(items), Node::List(nodes) | Node::Tuple(_, nodes)) => {
            for (index, (item, node)) in items.iter_mut().zip(nodes).enumerate() {
                is_changed |= rename_like(item, node).map_err(|p| p.inside(Step::Index(index)))?;
            }
        }
        (Value::Object(object), Node::Struct(_, fields)) => {
            is_changed = rename(object, &fields.iter().map(|field| field.0).collect::<Vec<_>>())?;
            for (name, node) in fields {
                if let Some(item) = object.get_mut(*name) {
                    is_changed |=
                        rename_like(item, node).map_err(|p| p.inside(Step::Field(name)))?;
                }
            }
        }
        (Value::Object(object), Node::Map(entries)) => return rename_entries(object, entries),
        _ => {}
    }
    Ok(is_changed)
}

/// A struct with a flattened field serializes as a map. A real map has exactly the stored keys, so
/// none of them changes.
fn rename_entries(object: &mut Object, entries: &[(Node, Node)]) -> Result<bool, FieldPath> {
    let mut nodes = BTreeMap::new();
    for (key, node) in entries {
        match key {
            Node::Text(key) => nodes.insert(key.as_str(), node),
            _ => return Ok(false),
        };
    }
    let mut is_changed = rename(object, &nodes.keys().copied().collect::<Vec<_>>())?;
    for (key, node) in &nodes {
        if let Some(item) = object.get_mut(*key) {
            is_changed |= rename_like(item, node).map_err(|path| path.inside(Step::Entry))?;
        }
    }
    // Such a struct does not show the fields that `skip_serializing_if` omits. A copy under the
    // customary name fills the field if there is one, and is otherwise ignored like the original.
    let mut copies = Object::new();
    for (key, item) in object.iter().filter(|(key, _)| !nodes.contains_key(key.as_str())) {
        if let Some(name) = snake_case(key).filter(|name| !object.contains_key(name))
            && copies.insert(name, item.clone()).is_some()
        {
            return Err(FieldPath::default().inside(Step::Entry));
        }
    }
    is_changed |= !copies.is_empty();
    object.append(&mut copies);
    Ok(is_changed)
}

/// Returns `None` for a key that cannot be a field's name.
fn snake_case(key: &str) -> Option<String> {
    let mut name = String::new();
    let mut is_in_word = false;
    for letter in key.chars() {
        if is_in_word && letter.is_ascii_uppercase() {
            name.push('_');
        }
        is_in_word = letter.is_ascii_lowercase() || letter.is_ascii_digit();
        name.push(if letter == '-' { '_' } else { letter.to_ascii_lowercase() });
    }
    let is_name =
        name.starts_with(char::is_alphabetic) && fold(key).all(|b| b.is_ascii_alphanumeric());
    is_name.then_some(name)
}

//! A second codec, which interprets spec/api.toml and therefore knows every current field.

use std::sync::LazyLock;

use kimberlite_wire::ValueType;
use toml::{Table, Value};

static SPEC: LazyLock<Table> =
    LazyLock::new(|| include_str!("../../../spec/api.toml").parse().expect("the spec is TOML"));

/// The field definitions under `key` in the named operation or struct.
pub(super) fn fields(section: &str, name: &str, key: &str) -> &'static [Value] {
    let mut items = SPEC[section].as_array().into_iter().flatten();
    let item = items.find(|item| item["name"].as_str() == Some(name));
    let fields = item.and_then(|item| item[key].as_array());
    fields.unwrap_or_else(|| panic!("the spec has no {section} {name}"))
}

/// What encoding a decoded body must produce: in the body and in each nested struct, missing
/// fields get their defaults and unknown trailing bytes are dropped. `None` if it is malformed.
pub(super) fn canonical(fields: &[Value], mut body: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    for field in fields {
        // Zeros decode to the default of every type.
        let mut zeros = &[0; 32][..];
        let source = if body.is_empty() { &mut zeros } else { &mut body };
        copy(field["type"].as_str()?, source, &mut out)?;
    }
    Some(out)
}

fn copy(kind: &str, source: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    if let Some(element) = kind.strip_prefix("list<").and_then(|rest| rest.strip_suffix('>')) {
        let count = length(source)?;
        copy("u64", source, out)?;
        return (0..count).try_for_each(|_| copy(element, source, out));
    }
    let width = match kind {
        "u8" | "bool" => 1,
        "u16" => 2,
        "u32" => 4,
        "u64" | "i64" => 8,
        "id16" => 16,
        "hash" => 32,
        "string" | "bytes" => length(source)?.checked_add(8)?,
        "value" => match ValueType::from_number(*source.first()?)? {
            ValueType::Null => 1,
            ValueType::Bool => 2,
            ValueType::Int64 | ValueType::Float64 => 9,
            ValueType::String | ValueType::Bytes => length(&source[1..])?.checked_add(9)?,
        },
        name => {
            let width = length(source)?.checked_add(8)?;
            let body = &source.split_off(..width)?[8..];
            let nested = canonical(fields("struct", name, "fields"), body)?;
            out.extend((nested.len() as u64).to_le_bytes());
            out.extend(nested);
            return Some(());
        }
    };
    out.extend(source.split_off(..width)?);
    Some(())
}

/// The length prefix at the start of `bytes`.
fn length(bytes: &[u8]) -> Option<usize> {
    u64::from_le_bytes(*bytes.first_chunk()?).try_into().ok()
}

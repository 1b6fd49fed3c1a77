//! What the types of the contract and of the C ABI are in each language.

use super::c_abi::{Abi, Argument, CType, Layout, LayoutField};
use super::spelling::{go_name, without_kmb};

/// A type that is passed by value, in each language.
pub struct Scalar {
    pub python: &'static str,
    pub ctypes: &'static str,
    /// For Python's `struct`.
    format: &'static str,
    go: &'static str,
    csharp: &'static str,
}

/// An address is a number, so that no garbage collector takes the library's memory for its own.
/// C#'s `bool` would have to be converted.
pub fn scalar(kind: &CType) -> Result<Scalar, String> {
    let [python, ctypes, format, go, csharp] = match kind {
        CType::Void => ["None", "None", "", "", "void"],
        CType::Bool => ["bool", "c_bool", "?", "bool", "byte"],
        CType::U8 => ["int", "c_uint8", "B", "uint8", "byte"],
        CType::I32 => ["int", "c_int32", "i", "int32", "int"],
        CType::U32 => ["int", "c_uint32", "I", "uint32", "uint"],
        CType::I64 => ["int", "c_int64", "q", "int64", "long"],
        CType::U64 => ["int", "c_uint64", "Q", "uint64", "ulong"],
        CType::F64 => ["float", "c_double", "d", "float64", "double"],
        CType::Size => ["int", "c_size_t", "Q", "uintptr", "UIntPtr"],
        CType::Pointer(_) | CType::Callback(_) => ["Any", "c_void_p", "Q", "uintptr", "IntPtr"],
        CType::Layout(name) => return Err(format!("pass a pointer to {name}, not the struct")),
    };
    Ok(Scalar { python, ctypes, format, go, csharp })
}

pub fn rust_type(kind: &str) -> String {
    if let Some(inner) = kind.strip_prefix("list<").and_then(|k| k.strip_suffix('>')) {
        return format!("Vec<{}>", rust_type(inner));
    }
    match kind {
        "string" => "String".into(),
        "bytes" => "Vec<u8>".into(),
        "hash" => "[u8; 32]".into(),
        "id16" => "[u8; 16]".into(),
        "value" => "Value".into(),
        "size" | "size_t" => "usize".into(),
        "uint8_t" => "u8".into(),
        "uint32_t" => "u32".into(),
        "uint64_t" => "u64".into(),
        other => other.into(),
    }
}

/// Handles are addresses of nothing, so they stay numbers.
pub fn csharp_type(abi: &Abi, kind: &CType) -> Result<String, String> {
    let CType::Pointer(target) = kind else { return Ok(scalar(kind)?.csharp.into()) };
    let target = target.trim_start_matches("const ");
    if let Some(inner) = target.strip_suffix('*') {
        let inner = inner.trim_end().trim_end_matches(" const");
        return Ok(csharp_type(abi, &CType::Pointer(inner.into()))? + "*");
    }
    Ok(match abi.value(target) {
        _ if target == "void" || abi.is_handle(target) => "IntPtr".into(),
        _ if target == "char" => "byte*".into(),
        Some(CType::Layout(name)) => name + "*",
        Some(plain) => format!("{}*", scalar(&plain)?.csharp),
        None => return Err(format!("C# takes no pointer to {target} yet")),
    })
}

/// The type of a result, or of an argument that is not a pointer.
pub fn go_type(kind: &CType) -> Result<&'static str, String> {
    match kind {
        CType::F64 => Err("without cgo, Go passes no double".into()),
        _ => Ok(scalar(kind)?.go),
    }
}

/// Memory of the library is an address; memory of the caller is a pointer, which keeps it in place.
fn go_pointer(abi: &Abi, target: &str) -> Result<String, String> {
    const OF_THE_CALLER: &[&str] = &[
        "KmbAppendOptions",
        "KmbReadOptions",
        "KmbSubscribeOptions",
        "KmbDelivery",
        "KmbCallOptions",
        "KmbQueryParam",
        "KmbCompletion",
        "KmbCells",
        "KmbAttributes",
        "KmbOrigins",
        "KmbFilter",
        "KmbPlace",
        "KmbStreamPart",
    ];
    Ok(match (target, abi.value(target)) {
        ("char" | "uint8_t", _) => "*byte".into(),
        _ if target.ends_with('*') => "*uintptr".into(),
        _ if OF_THE_CALLER.contains(&target) => format!("*{}", without_kmb(target)),
        _ if abi.is_handle(target) => "uintptr".into(),
        (_, Some(CType::Void | CType::Layout(_))) => "uintptr".into(),
        (_, Some(plain)) => format!("*{}", scalar(&plain)?.go),
        (_, None) => return Err(format!("Go takes no pointer to {target} yet")),
    })
}

/// How an argument is declared, and how it is passed on. `type` is a word of Go's own.
pub fn go_argument(abi: &Abi, argument: &Argument) -> Result<Vec<String>, String> {
    let (first, rest) = argument.name.split_once('_').unwrap_or((&argument.name, ""));
    let name = format!("{}{}", if first == "type" { "kind" } else { first }, go_name(rest));
    let kind = match &argument.kind {
        CType::Pointer(target) => go_pointer(abi, target.trim_start_matches("const "))?,
        plain => go_type(plain)?.into(),
    };
    let passed = match kind.as_str() {
        "uintptr" => name.clone(),
        "bool" => format!("truth({name})"),
        pointer if pointer.starts_with('*') => format!("uintptr(unsafe.Pointer({name}))"),
        _ => format!("uintptr({name})"),
    };
    Ok(vec![format!("{name} {kind}"), passed])
}

/// Name and type of each field, and of the gaps that C leaves. A union is an array of numbers.
pub fn go_fields(abi: &Abi, layout: &str) -> Result<Vec<Vec<String>>, String> {
    let layout = abi.layout_named(layout).ok_or("unknown struct")?;
    let gap = |bytes: u64| (bytes > 0).then(|| vec!["_".into(), format!("[{bytes}]byte")]);
    let (mut fields, mut at) = (Vec::new(), 0);
    for field in &layout.fields {
        let array = if field.count == 1 { String::new() } else { format!("[{}]", field.count) };
        let kind = match &field.kind {
            _ if union_of(abi, field).is_some() => format!("[{}]uint64", field.size / 8),
            CType::Layout(name) => array + &without_kmb(name),
            plain => array + scalar(plain)?.go,
        };
        fields.extend(gap(field.offset - at));
        fields.push(vec![go_name(&field.name), kind]);
        at = field.offset + field.size;
    }
    fields.extend(gap(layout.size - at));
    Ok(fields)
}

fn union_of<'a>(abi: &'a Abi, field: &LayoutField) -> Option<&'a Layout> {
    let CType::Layout(name) = &field.kind else { return None };
    abi.layout_named(name).filter(|inner| inner.is_union)
}

/// How Python's `struct` packs a layout: a name and a format for each member of a union inside it,
/// or one format without a name.
pub fn struct_formats(abi: &Abi, layout: &str) -> Result<Vec<Vec<String>>, String> {
    let layout = abi.layout_named(layout).ok_or("unknown struct")?;
    let Some(union) = layout.fields.iter().find_map(|field| union_of(abi, field)) else {
        return Ok(vec![vec![String::new(), struct_format(layout, None)?]]);
    };
    union.fields.iter().map(|m| Ok(vec![m.name.clone(), struct_format(layout, Some(m))?])).collect()
}

/// Fields of raw bytes are bytes, reserved ones among them are passed over.
fn struct_format(layout: &Layout, member: Option<&LayoutField>) -> Result<String, String> {
    let gap = |bytes: u64| if bytes > 0 { format!("{bytes}x") } else { String::new() };
    let (mut format, mut at) = (String::from("="), 0);
    for LayoutField { name, kind, count, offset, size, .. } in &layout.fields {
        let (code, size) = match (kind, member) {
            (CType::U8, _) if *count > 1 && name.starts_with("reserved") => (gap(*count), *size),
            (CType::U8, _) if *count > 1 => (format!("{count}s"), *size),
            (CType::Layout(_), Some(member)) => match &member.kind {
                CType::Layout(_) => ("QQ".into(), 16),
                plain => (scalar(plain)?.format.into(), member.size),
            },
            _ => (scalar(kind)?.format.repeat(*count as usize), *size),
        };
        format += &(gap(offset - at) + &code);
        at = offset + size;
    }
    Ok(format + &gap(layout.size - at))
}

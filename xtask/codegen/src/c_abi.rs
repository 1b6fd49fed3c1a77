//! The C ABI as the templates see it: its functions, structs and other types, read from the header
//! that cbindgen makes of kimberlite-ffi. This reads what cbindgen writes, not C at large: anything
//! else is an error that names it.

use serde::{Deserialize, Serialize};

/// What the header declares; each list in the order of names.
#[derive(Clone, Serialize, Default)]
pub struct Abi {
    pub functions: Vec<Function>,
    pub layouts: Vec<Layout>,
    pub named_types: Vec<NamedType>,
}

#[derive(Clone, Serialize)]
pub struct Function {
    pub name: String,
    /// The C declaration on one line.
    pub declaration: String,
    /// The doc comment of the source.
    pub doc: String,
    pub result: CType,
    pub arguments: Vec<Argument>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Argument {
    pub name: String,
    pub kind: CType,
}

/// A struct or union whose fields callers read or write, as it lies on a 64-bit machine.
#[derive(Clone, Serialize)]
pub struct Layout {
    pub name: String,
    pub doc: String,
    /// Whether its fields share their place.
    pub is_union: bool,
    pub fields: Vec<LayoutField>,
    pub size: u64,
    align: u64,
}

#[derive(Clone, Serialize)]
pub struct LayoutField {
    pub name: String,
    /// The C declaration, such as `uint8_t head[32]`.
    pub declaration: String,
    pub doc: String,
    pub kind: CType,
    /// The elements of an array; 1 for a plain field.
    pub count: u64,
    /// Where it begins.
    pub offset: u64,
    /// Bytes of the whole field.
    pub size: u64,
}

/// A type without fields: a handle, a callback, or a number with a name of its own.
#[derive(Clone, Serialize)]
pub struct NamedType {
    pub name: String,
    pub declaration: String,
    pub doc: String,
    /// What it is as an argument or a field; `None` for a handle, which only pointers name.
    value: Option<CType>,
}

/// A type of the C ABI.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CType {
    Void,
    Bool,
    U8,
    I32,
    U32,
    I64,
    U64,
    F64,
    /// A `size_t`.
    Size,
    /// A pointer, with the C text of what it points to: `const uint8_t`, `KmbPage *`.
    Pointer(String),
    /// A pointer to a function, by its name: `KmbLogCallback`.
    Callback(String),
    /// A layout inside another, by its name.
    Layout(String),
}

impl Abi {
    /// Reads the text of the header.
    pub fn parse(header: &str) -> Result<Abi, String> {
        let mut abi = Abi::default();
        let header = without_conditions(header);
        for (doc, code) in declarations(&header)? {
            match code.strip_prefix("typedef ") {
                None => abi.functions.push(abi.function(doc, code)?),
                Some(typedef) => match typedef.split_once(" {\n") {
                    Some((keyword, rest)) => {
                        abi.layouts.push(abi.layout(doc, keyword == "union", rest)?);
                    }
                    None => abi.named_types.push(abi.named_type(doc, typedef)?),
                },
            }
        }
        abi.functions.sort_by(|a, b| a.name.cmp(&b.name));
        abi.layouts.sort_by(|a, b| a.name.cmp(&b.name));
        abi.named_types.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(abi)
    }

    pub fn layout_named(&self, name: &str) -> Option<&Layout> {
        self.layouts.iter().find(|layout| layout.name == name)
    }

    /// Whether a type is a handle: something of the library's that callers only hold a pointer to.
    pub fn is_handle(&self, name: &str) -> bool {
        self.named_types.iter().any(|named| named.name == name && named.value.is_none())
    }

    /// Whether an SDK needs a function that waits in its own runtime: it submits what would wait
    /// inside the library, and needs neither Arrow's streams nor what only C programs call.
    pub fn is_for_runtimes(&self, function: &Function) -> bool {
        const FOR_C: [&str; 6] = [
            "kmb_last_error_detail",
            "kmb_read_into",
            "kmb_read_result_free",
            "kmb_record_get",
            "kmb_record_new",
            "kmb_shutdown",
        ];
        let name = function.name.as_str();
        let submitting = name.replacen("kmb_", "kmb_submit_", 1);
        let is_for_all = ["kmb_client_close", "kmb_client_acting_for"].contains(&name);
        let is_for_c = FOR_C.contains(&name) || name.starts_with("kmb_client_") && !is_for_all;
        !is_for_c
            && !function.declaration.contains("Arrow")
            && !self.functions.iter().any(|f| f.name == submitting)
    }

    fn function(&self, doc: String, code: &str) -> Result<Function, String> {
        let declaration = on_one_line(code);
        let (head, list) = declaration
            .strip_suffix(')')
            .and_then(|text| text.split_once('('))
            .ok_or_else(|| format!("cannot read {declaration:?}"))?;
        let (name, result) = self.variable(head)?;
        let mut arguments = Vec::new();
        for text in list.split(", ").filter(|_| list != "void") {
            let (argument, kind) = self.variable(text).map_err(|e| format!("{name}: {e}"))?;
            arguments.push(Argument { name: argument, kind });
        }
        Ok(Function { name, declaration, doc, result, arguments })
    }

    /// Places the fields as C does. `text` begins after the opening brace.
    fn layout(&self, doc: String, is_union: bool, text: &str) -> Result<Layout, String> {
        let (body, name) =
            text.rsplit_once("} ").ok_or_else(|| format!("cannot read the struct {text:?}"))?;
        let mut layout =
            Layout { name: name.into(), doc, is_union, fields: Vec::new(), size: 0, align: 1 };
        for (doc, code) in declarations(body)? {
            let declaration = on_one_line(code);
            let unreadable = || format!("{name}: cannot read {declaration:?}");
            let (text, count) = match declaration.strip_suffix(']') {
                Some(array) => {
                    let (text, count) = array.split_once('[').ok_or_else(unreadable)?;
                    (text, count.parse().map_err(|_| unreadable())?)
                }
                None => (declaration.as_str(), 1),
            };
            let (field, kind) = self.variable(text).map_err(|e| format!("{name}: {e}"))?;
            let (size, align) = self.measured(&kind).ok_or_else(unreadable)?;
            let size = size * count;
            let offset = if is_union { 0 } else { layout.size.next_multiple_of(align) };
            layout.size = layout.size.max(offset + size);
            layout.align = layout.align.max(align);
            layout.fields.push(LayoutField {
                name: field,
                declaration,
                doc,
                kind,
                count,
                offset,
                size,
            });
        }
        layout.size = layout.size.next_multiple_of(layout.align);
        Ok(layout)
    }

    /// Size and alignment.
    fn measured(&self, kind: &CType) -> Option<(u64, u64)> {
        let size = match kind {
            CType::Void => return None,
            CType::Bool | CType::U8 => 1,
            CType::I32 | CType::U32 => 4,
            CType::I64 | CType::U64 | CType::F64 | CType::Size => 8,
            CType::Pointer(_) | CType::Callback(_) => 8,
            CType::Layout(name) => {
                return self.layout_named(name).map(|inner| (inner.size, inner.align));
            }
        };
        Some((size, size))
    }

    fn named_type(&self, doc: String, code: &str) -> Result<NamedType, String> {
        let declaration = on_one_line(code);
        let (name, value) = if let Some((_, rest)) = declaration.split_once("(*") {
            let name = rest.split(')').next().unwrap_or_default().to_string();
            (name.clone(), Some(CType::Callback(name)))
        } else if let Some(opaque) = declaration.strip_prefix("struct ") {
            (opaque.split(' ').next().unwrap_or_default().to_string(), None)
        } else {
            let (name, kind) = self.variable(&declaration)?;
            (name, Some(kind))
        };
        Ok(NamedType { name, declaration: format!("typedef {declaration}"), doc, value })
    }

    /// The name and the type of `const uint8_t *const *events` or `uint64_t count`.
    fn variable(&self, text: &str) -> Result<(String, CType), String> {
        let unreadable = || format!("cannot read {text:?}");
        let (kind, starred) = text.rsplit_once(' ').ok_or_else(unreadable)?;
        let name = starred.trim_start_matches('*');
        if !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Err(unreadable());
        }
        let known = match starred.len() - name.len() {
            0 => self.value(kind),
            // The last star makes the pointer; what is before it is what it points to.
            stars => {
                let target = format!("{kind} {}", &starred[..stars - 1]);
                self.is_known(&target).then(|| CType::Pointer(target.trim_end().into()))
            }
        };
        let kind = known.ok_or_else(|| {
            format!("{text:?} has the unknown type {kind:?}; use a known one, or add it to CType")
        })?;
        Ok((name.into(), kind))
    }

    /// What a type is where it is without a pointer.
    pub fn value(&self, name: &str) -> Option<CType> {
        Some(match name {
            "void" => CType::Void,
            "bool" => CType::Bool,
            "uint8_t" => CType::U8,
            "int32_t" => CType::I32,
            "uint32_t" => CType::U32,
            "int64_t" => CType::I64,
            "uint64_t" => CType::U64,
            "double" => CType::F64,
            "size_t" => CType::Size,
            _ => match self.named_types.iter().find(|t| t.name == name) {
                Some(named) => named.value.clone()?,
                None => CType::Layout(self.layout_named(name)?.name.clone()),
            },
        })
    }

    /// Whether something that a pointer points to, such as `const KmbPage *`, is of a known type.
    fn is_known(&self, target: &str) -> bool {
        let name = target.trim_start_matches("const ").split([' ', '*']).next().unwrap_or_default();
        name == "char"
            || self.value(name).is_some()
            || self.named_types.iter().any(|named| named.name == name)
    }
}

/// The first paragraph of a doc comment, which says what a thing is, on one line.
pub fn summary(doc: &str) -> String {
    doc.split("\n\n").next().unwrap_or_default().replace('\n', " ")
}

/// The header without what is between `#if` and `#endif`, but for the guard around all of it:
/// that is Arrow's, or for C++ only.
fn without_conditions(header: &str) -> String {
    let mut kept = String::new();
    let mut depth = 0;
    for line in header.lines() {
        if line.starts_with("#if") {
            depth += 1;
        } else if line.starts_with("#endif") {
            depth -= 1;
        } else if depth <= 1 {
            kept.push_str(line);
            kept.push('\n');
        }
    }
    kept
}

/// Every declaration with the comment before it, without the semicolon.
fn declarations(text: &str) -> Result<Vec<(String, &str)>, String> {
    let mut found = Vec::new();
    let mut doc = String::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let unfinished = || format!("has no end: {:?}", rest.lines().next().unwrap_or_default());
        if rest.starts_with('#') {
            // A constant, which the contract has too, takes its comment with it.
            doc.clear();
            rest = rest.split_once('\n').map_or("", |(_, after)| after);
        } else if rest.starts_with("/*") {
            let (comment, after) = rest.split_once("*/").ok_or_else(unfinished)?;
            doc = comment_text(comment);
            rest = after;
        } else {
            // The fields of a struct end with semicolons too, but only its brace begins a line.
            let first_line = rest.lines().next().unwrap_or_default();
            let brace = if first_line.ends_with('{') { rest.find("\n}") } else { Some(0) };
            let brace = brace.ok_or_else(unfinished)?;
            let end = brace + rest[brace..].find(';').ok_or_else(unfinished)?;
            if doc.is_empty() {
                return Err(format!("{first_line:?} has no doc comment; write one in the source"));
            }
            found.push((std::mem::take(&mut doc), &rest[..end]));
            rest = &rest[end + 1..];
        }
        rest = rest.trim_start();
    }
    Ok(found)
}

/// What a comment says, without its stars.
fn comment_text(comment: &str) -> String {
    let lines = comment.lines().skip(1).map(|line| {
        let line = line.trim_start();
        line.strip_prefix("* ").unwrap_or(line.trim_start_matches('*')).trim_end()
    });
    lines.collect::<Vec<_>>().join("\n").trim().into()
}

/// A declaration that cbindgen broke over lines.
fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TYPES: &str = "/**\n * An error.\n */\ntypedef uint32_t KmbError;\n\n\
        /**\n * A handle.\n */\ntypedef struct KmbClient KmbClient;\n\n\
        /**\n * Called.\n */\ntypedef void (*KmbWakeCallback)(void *user_data);\n\n\
        /**\n * Bytes; or {none}.\n */\ntypedef struct {\n  /**\n   * Where; why.\n   */\n  \
        const uint8_t *data;\n  /**\n   * How many.\n   */\n  size_t len;\n} KmbBytes;\n\n";

    fn function(declaration: &str) -> Result<Function, String> {
        let header = format!("{TYPES}/**\n * Tests.\n *\n * More.\n */\n{declaration};\n");
        Abi::parse(&header).map(|mut abi| abi.functions.remove(0))
    }

    fn layout(keyword: &str, fields: &[&str]) -> Result<Layout, String> {
        let fields: String =
            fields.iter().map(|field| format!("  /**\n   * It.\n   */\n  {field};\n")).collect();
        let header =
            format!("{TYPES}/**\n * Tests.\n */\ntypedef {keyword} {{\n{fields}}} KmbTest;\n");
        Abi::parse(&header).map(|mut abi| abi.layouts.pop().unwrap())
    }

    /// Pointers keep what they point to, a function without arguments has none, and names of types
    /// become what they stand for.
    #[test]
    fn functions_are_read() {
        let kinds = |arguments: &str| {
            let function = function(&format!("KmbError kmb_test({arguments})")).unwrap();
            function.arguments.into_iter().map(|a| (a.name, a.kind)).collect::<Vec<_>>()
        };
        let pointer = |to: &str| CType::Pointer(to.into());
        assert_eq!(kinds("void"), []);
        assert_eq!(
            kinds("KmbClient *client,\n    const char *const *addresses, KmbBytes **out, size_t n"),
            [
                ("client".into(), pointer("KmbClient")),
                ("addresses".into(), pointer("const char *const")),
                ("out".into(), pointer("KmbBytes *")),
                ("n".into(), CType::Size),
            ]
        );
        assert_eq!(
            kinds("KmbError error, KmbWakeCallback callback"),
            [
                ("error".into(), CType::U32),
                ("callback".into(), CType::Callback("KmbWakeCallback".into())),
            ]
        );
        let function = function("const char *kmb_test(void)").unwrap();
        assert_eq!(function.result, pointer("const char"));
        assert_eq!(function.declaration, "const char *kmb_test(void)");
        assert_eq!(function.doc, "Tests.\n\nMore.");
        assert_eq!(summary(&function.doc), "Tests.");
    }

    /// An unknown type is refused with the function's name and its own; so is a function without a
    /// doc comment.
    #[test]
    fn unknown_types_are_refused() {
        for argument in ["float x", "KmbOther *x", "KmbClient x", "void (*x)(void)"] {
            let error = function(&format!("void kmb_test({argument})")).err().unwrap();
            assert!(error.contains("kmb_test") && error.contains(argument), "{error}");
        }
        let error = layout("struct", &["float f"]).err().unwrap();
        assert!(error.contains("KmbTest") && error.contains("float f"), "{error}");
        let error = Abi::parse("void kmb_test(void);\n").err().unwrap();
        assert!(error.contains("kmb_test") && error.contains("no doc comment"), "{error}");
    }

    /// Fields are aligned as C aligns them, arrays and nested layouts included; those of a union
    /// share their place.
    #[test]
    fn fields_are_placed() {
        let fields = ["bool a", "uint8_t b[3]", "uint32_t c", "uint8_t d", "KmbBytes e"];
        let offsets = |keyword: &str| {
            let layout = layout(keyword, &fields).unwrap();
            let offsets: Vec<u64> = layout.fields.iter().map(|f| f.offset).collect();
            (offsets, layout.size)
        };
        assert_eq!(offsets("struct"), (vec![0, 1, 4, 8, 16], 32));
        assert_eq!(offsets("union"), (vec![0; 5], 16));
    }
}

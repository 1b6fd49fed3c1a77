//! The contract, spec/api.toml, as the templates see it.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::calls::{Call, CallResult};
use crate::files;
use crate::operations::{Field, Operation, TaggedField};
use crate::request_options::{OptionType, RequestOption};

/// The whole contract.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Contract {
    pub protocol: Protocol,
    #[serde(rename = "operation")]
    pub operations: Vec<Operation>,
    #[serde(default, rename = "tagged_field")]
    pub tagged_fields: Vec<TaggedField>,
    #[serde(rename = "struct")]
    pub structs: Vec<Struct>,
    #[serde(rename = "enum")]
    pub enums: Vec<Enum>,
    #[serde(rename = "error")]
    pub errors: Vec<ErrorSpec>,
    #[serde(rename = "constant")]
    pub constants: Vec<Constant>,
    #[serde(rename = "limit")]
    pub limits: Vec<Limit>,
    #[serde(rename = "option")]
    pub options: Vec<ClientOption>,
    #[serde(default, rename = "read_option")]
    pub read_options: Vec<RequestOption>,
    #[serde(default, rename = "subscribe_option")]
    pub subscribe_options: Vec<RequestOption>,
    #[serde(default, rename = "append_option")]
    pub append_options: Vec<RequestOption>,
    #[serde(default, rename = "call")]
    pub calls: Vec<Call>,
    #[serde(default, rename = "result")]
    pub results: Vec<CallResult>,
    #[serde(default, rename = "system_event_type")]
    pub system_event_types: Vec<SystemEventType>,
    #[serde(default)]
    pub stream_table: SqlTable,
    #[serde(default, rename = "system_table")]
    pub system_tables: BTreeMap<String, SqlTable>,
}

/// An event type that Kimberlite itself writes.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SystemEventType {
    pub name: String,
    pub value: String,
    pub doc: String,
}

/// The column names of a SQL table.
#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SqlTable {
    pub columns: Vec<String>,
    pub hidden: Vec<String>,
    pub key: Vec<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Protocol {
    pub version: u16,
    pub minimum_version: u16,
    pub default_port: u16,
    pub abi_version: u32,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Struct {
    pub name: String,
    pub doc: String,
    pub fields: Vec<Field>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Enum {
    pub name: String,
    pub doc: String,
    /// Whether SDKs show it; the others exist only on the wire.
    pub public: bool,
    /// Only Rust has it.
    #[serde(default)]
    pub for_operators: bool,
    /// What its constants are called in the C ABI; none where C never sees it.
    pub c_prefix: Option<String>,
    /// The C type of those.
    pub c_type: Option<String>,
    pub values: Vec<EnumValue>,
}

/// A number that two sides must agree on, beside enums, errors, limits and options.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Constant {
    pub name: String,
    pub part: Part,
    /// u8, u32, u64, size or KmbParamType.
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(deserialize_with = "number")]
    pub value: u64,
    pub doc: String,
}

/// Who needs a constant.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Part {
    /// Every SDK.
    Abi,
    /// Only who speaks the protocol.
    Protocol,
}

/// A number, or `2^N - 1`, which TOML cannot say for 64 bits.
fn number<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    use serde::de::Error;
    match toml::Value::deserialize(deserializer)? {
        toml::Value::Integer(value) => {
            u64::try_from(value).map_err(|_| D::Error::custom(format!("{value} is negative")))
        }
        toml::Value::String(text) => text
            .strip_prefix("2^")
            .and_then(|rest| rest.strip_suffix(" - 1"))
            .and_then(|bits| bits.parse::<u32>().ok())
            .filter(|bits| (1..=64).contains(bits))
            .map(|bits| u64::MAX >> (64 - bits))
            .ok_or_else(|| {
                D::Error::custom(format!("{text:?} is neither a number nor \"2^N - 1\""))
            }),
        other => Err(D::Error::custom(format!("{other} is not a number"))),
    }
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct EnumValue {
    pub name: String,
    pub number: u32,
    pub doc: String,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ErrorSpec {
    pub name: String,
    pub number: u32,
    pub retryable: bool,
    pub proof: String,
    pub message: String,
    pub remedy: String,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Limit {
    pub name: String,
    pub value: u64,
    pub doc: String,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ClientOption {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub default: toml::Value,
    pub minimum: Option<u64>,
    pub maximum: Option<u64>,
    pub unit: Option<String>,
    pub doc: String,
}

impl Contract {
    /// Reads and checks spec/api.toml below `root`.
    pub fn load(root: &Path) -> Result<Contract, String> {
        let path = root.join("spec/api.toml");
        Contract::parse(&files::read(&path)?).map_err(|e| format!("{}: {e}", path.display()))
    }

    /// Parses and checks a contract's text.
    pub fn parse(text: &str) -> Result<Contract, String> {
        let mut contract: Contract = toml::from_str(text).map_err(|e| e.to_string())?;
        contract.add_option_flags()?;
        contract.check()?;
        Ok(contract)
    }

    /// The errors without OK.
    pub fn failures(&self) -> impl Iterator<Item = &ErrorSpec> {
        self.errors.iter().filter(|error| error.number != 0)
    }

    /// Checks the options of requests, and adds their flags to the constants.
    fn add_option_flags(&mut self) -> Result<(), String> {
        for (request, options) in [
            ("Read", &self.read_options),
            ("Subscribe", &self.subscribe_options),
            ("Append", &self.append_options),
        ] {
            unique("option", options.iter().map(|o| &o.name))?;
            let label = format!("Kmb{request}Options flag:");
            for option @ RequestOption { name, kind, flag, doc, .. } in options {
                let flags = self.constants.iter().filter(|c| c.doc.starts_with(&label));
                let used_flags = flags.fold(0, |bits, c| bits | c.value);
                option
                    .check(used_flags, request == "Append")
                    .map_err(|e| format!("option {name}: {e}"))?;
                self.constants.extend(flag.map(|bit| Constant {
                    name: format!("{request}_{name}").to_uppercase(),
                    part: Part::Abi,
                    kind: "u32".into(),
                    value: bit.into(),
                    doc: match kind {
                        OptionType::Bool => format!("{label} {}", doc.replace('`', "")),
                        _ => format!("{label} {name} is set."),
                    },
                }));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        unique("operation number", self.operations.iter().map(|o| o.number))?;
        unique("operation name", self.operations.iter().map(|o| &o.name))?;
        unique("error number", self.errors.iter().map(|e| e.number))?;
        unique("error name", self.errors.iter().map(|e| &e.name))?;
        unique("system event type", self.system_event_types.iter().map(|t| &t.name))?;
        unique("constant", self.constants.iter().map(|c| &c.name))?;
        unique("limit", self.limits.iter().map(|l| &l.name))?;
        unique("option", self.options.iter().map(|o| &o.name))?;
        for e in &self.enums {
            unique(&format!("number in {}", e.name), e.values.iter().map(|v| v.number))?;
        }
        self.check_c()?;
        self.check_calls()?;
        for error in &self.errors {
            if !["scenario", "c", "fault", "cluster"].contains(&error.proof.as_str()) {
                return Err(format!("error {}: unknown proof {:?}", error.name, error.proof));
            }
        }
        for operation in &self.operations {
            operation.check().map_err(|e| format!("operation {}: {e}", operation.name))?;
            for field in operation.request.iter().chain(&operation.response) {
                self.check_type(&field.kind)
                    .map_err(|e| format!("{}.{}: {e}", operation.name, field.name))?;
            }
        }
        unique("tag", self.tagged_fields.iter().map(|f| f.tag))?;
        unique("tagged field", self.tagged_fields.iter().map(|f| &f.name))?;
        for field in &self.tagged_fields {
            self.check_type(&field.kind)
                .and_then(|()| field.check(&self.operations))
                .map_err(|e| format!("tagged field {}: {e}", field.name))?;
        }
        for s in &self.structs {
            for field in &s.fields {
                self.check_type(&field.kind)
                    .map_err(|e| format!("{}.{}: {e}", s.name, field.name))?;
            }
        }
        Ok(())
    }

    fn check_calls(&self) -> Result<(), String> {
        unique("call number", self.calls.iter().map(|c| c.number))?;
        unique("call name", self.calls.iter().map(|c| &c.name))?;
        unique("result", self.results.iter().map(|r| &r.name))?;
        let operations = Vec::from_iter(self.operations.iter().map(|o| o.name.as_str()));
        for call in &self.calls {
            let names = call.arguments.iter().chain(&call.options).map(|field| &field.key);
            unique("argument", names)
                .and_then(|()| call.check(&self.results, &operations))
                .map_err(|e| format!("call {}: {e}", call.name))?;
        }
        for (index, result) in self.results.iter().enumerate() {
            result.check(&self.results[..index]).map_err(|e| format!("{}: {e}", result.name))?;
        }
        Ok(())
    }

    /// Every constant has a type that holds it, and enums of the C ABI have both prefix and type.
    fn check_c(&self) -> Result<(), String> {
        for constant in &self.constants {
            let largest = match constant.kind.as_str() {
                "u8" => u64::from(u8::MAX),
                "u32" | "KmbParamType" => u64::from(u32::MAX),
                "u64" => u64::MAX,
                // A size_t has 32 bits on small machines.
                "size" => u64::from(u32::MAX),
                other => return Err(format!("constant {}: unknown type {other:?}", constant.name)),
            };
            if constant.value > largest {
                return Err(format!(
                    "constant {}: {} is more than a {} holds",
                    constant.name, constant.value, constant.kind
                ));
            }
        }
        for e in &self.enums {
            if e.c_prefix.is_some() != e.c_type.is_some() {
                return Err(format!("enum {}: c_prefix and c_type belong together", e.name));
            }
        }
        Ok(())
    }

    fn check_type(&self, kind: &str) -> Result<(), String> {
        const PLAIN: [&str; 12] = [
            "u8", "u16", "u32", "u64", "i64", "f64", "bool", "string", "bytes", "hash", "id16",
            "value",
        ];
        let inner = kind.strip_prefix("list<").and_then(|k| k.strip_suffix('>')).unwrap_or(kind);
        if PLAIN.contains(&inner) || self.structs.iter().any(|s| s.name == inner) {
            Ok(())
        } else {
            Err(format!("unknown type {kind:?}"))
        }
    }
}

fn unique(what: &str, items: impl Iterator<Item: std::fmt::Display>) -> Result<(), String> {
    let mut seen = HashSet::new();
    for item in items {
        if !seen.insert(item.to_string()) {
            return Err(format!("duplicate {what}: {item}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error for the contract with one change.
    fn rejection(old: &str, new: &str) -> String {
        let text = files::read(&crate::root().join("spec/api.toml")).unwrap();
        assert!(text.contains(old), "{old}");
        Contract::parse(&text.replacen(old, new, 1)).err().unwrap_or_default()
    }

    /// An operation cannot omit a decision about access, or the stream that its denials report.
    #[test]
    fn traits_must_be_declared() {
        for (old, new, expected) in [
            ("needs_actor = true\n", "", "needs_actor"),
            ("grant = \"read\"\n", "", "grant"),
            ("routing = \"direct\"", "routing = \"anywhere\"", "anywhere"),
            ("stream_field = \"stream_id\"\n", "", "declare stream_field"),
            ("tenant_field = \"tenant_id\"", "tenant_field = \"other\"", "names other"),
        ] {
            let error = rejection(old, new);
            assert!(error.contains(expected), "{old}: {error}");
        }
    }

    /// A tagged field has its own tag and known operations, and says whether it is required.
    #[test]
    fn tagged_fields_are_validated() {
        for (old, new, expected) in [
            ("tag = 2\n", "tag = 1\n", "duplicate tag"),
            ("tag = 2\n", "tag = 32768\n", "from 1 to 32767"),
            ("requests = [\"read\"]", "requests = [\"peek\"]", "is not an operation"),
            ("[\"read\"]\nrequired = true", "[\"read\"]", "must set required"),
        ] {
            let error = rejection(old, new);
            assert!(error.contains(expected), "{old}: {error}");
        }
    }
}

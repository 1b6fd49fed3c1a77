//! The administrative calls of the contract, and their result types.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

const ARGUMENT_TYPES: [&str; 8] =
    ["bool", "u64", "offset", "stream", "string", "duration", "list<offset>", "list<string>"];
const FIELD_TYPES: [&str; 8] =
    ["bool", "u64", "offset", "position", "stream", "string", "bytes", "time"];
const BASIC_RESULTS: [&str; 6] =
    ["nothing", "bool", "u64", "ReaderInfo", "StreamInfo", "Verification"];
const LANGUAGES: [&str; 5] = ["cpp", "go", "java", "python", "typescript"];

/// A `[[call]]` table.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Call {
    pub name: String,
    pub number: u32,
    /// The module of `kimberlite_client::admin` that implements it.
    #[serde(default)]
    pub module: String,
    /// Whether Rust and C have hand-written functions for it, instead of a module.
    #[serde(default)]
    pub basic: bool,
    /// The method's name in the languages where it differs.
    #[serde(default)]
    pub names: BTreeMap<String, String>,
    #[serde(default)]
    pub offline: bool,
    /// The wire operations that it sends.
    #[serde(default)]
    pub operations: Vec<String>,
    pub doc: String,
    #[serde(default)]
    pub arguments: Vec<CallField>,
    #[serde(default)]
    pub options: Vec<CallField>,
    /// Whether it was released without options, so that every language keeps that form.
    #[serde(default)]
    pub gained_options: bool,
    /// The number of options, if they were released as a C++ aggregate.
    pub positional: Option<usize>,
    pub returns: String,
    #[serde(default)]
    pub returns_list: bool,
    #[serde(default)]
    pub observed: Vec<Observation>,
}

/// A part of a basic call's result that scenarios can compare.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Observation {
    pub name: String,
    /// A field of the result or of each element, `length`, or empty for the result itself.
    #[serde(default)]
    pub field: String,
    /// A `Kind` of the scenario language.
    pub kind: String,
}

/// A `[[result]]` table.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct CallResult {
    pub name: String,
    /// The number of fields, if it was released as a Java record and a C++ aggregate.
    pub positional: Option<usize>,
    pub doc: String,
    pub fields: Vec<CallField>,
}

/// An argument, an option or a field of a result.
#[derive(Deserialize, Serialize)]
#[serde(from = "FieldTable")]
pub struct CallField {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub doc: String,
    /// Whether omitting this option widens the call.
    pub scope: bool,
    /// Whether its result was released without it, so that constructors must not require it.
    pub added: bool,
    /// The name in encoded records, where a duration is a number of milliseconds.
    pub key: String,
    /// The name of an argument in scenarios.
    pub step_key: String,
    /// The name in a scenario's expectations, where `expected_offset` is taken.
    pub expectation: String,
    /// The element type of a list, otherwise the type itself.
    pub item: String,
    pub is_list: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FieldTable {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    doc: String,
    #[serde(default)]
    scope: bool,
    #[serde(default)]
    added: bool,
    step_key: Option<String>,
}

impl From<FieldTable> for CallField {
    fn from(FieldTable { name, kind, doc, scope, added, step_key }: FieldTable) -> CallField {
        let element = kind.strip_prefix("list<").and_then(|rest| rest.strip_suffix('>'));
        let (item, is_list) = (element.unwrap_or(&kind).to_string(), element.is_some());
        let key = if kind == "duration" { format!("{name}_ms") } else { name.clone() };
        let expectation = if name == "offset" { "event_offset".into() } else { name.clone() };
        let step_key = step_key.unwrap_or_else(|| key.clone());
        CallField { name, kind, doc, scope, added, key, step_key, expectation, item, is_list }
    }
}

impl Call {
    /// Rejects what the templates cannot generate.
    pub fn check(&self, results: &[CallResult], operations: &[&str]) -> Result<(), String> {
        let mut fields = self.arguments.iter().chain(&self.options);
        if let Some(field) = fields.find(|field| !ARGUMENT_TYPES.contains(&field.kind.as_str())) {
            return Err(format!("{} must have one of the types {ARGUMENT_TYPES:?}", field.name));
        }
        if let Some(name) = self.operations.iter().find(|o| !operations.contains(&o.as_str())) {
            return Err(format!("unknown operation {name:?}"));
        }
        if let Some(name) = self.names.keys().find(|name| !LANGUAGES.contains(&name.as_str())) {
            return Err(format!("names has {name:?}, which is not one of {LANGUAGES:?}"));
        }
        if self.basic != self.module.is_empty() {
            return Err("a call must either be basic or name its module".into());
        }
        if !self.basic && (self.returns_list || !self.observed.is_empty()) {
            return Err("only a basic call has returns_list and observed".into());
        }
        let is_known = if self.basic {
            BASIC_RESULTS.contains(&self.returns.as_str())
        } else {
            self.returns == "string" || results.iter().any(|result| result.name == self.returns)
        };
        if !is_known {
            return Err(format!("unknown result {:?}", self.returns));
        }
        self.check_stream()?;
        if self.offline && !(self.options.is_empty() && self.operations.is_empty()) {
            return Err("an offline call has neither options nor operations".into());
        }
        if self.gained_options && self.options.iter().any(|option| option.scope) {
            return Err("a call cannot gain a scope option, which callers must pass".into());
        }
        self.positional.map_or(Ok(()), |count| self.check_released_options(count))
    }

    /// Makes sure that a call which takes a stream's id also takes its name.
    fn check_stream(&self) -> Result<(), String> {
        let fields = self.arguments.iter().chain(&self.options);
        let streams = Vec::from_iter(fields.clone().filter(|field| field.kind == "stream"));
        let is_number = |f: &&CallField| f.kind == "u64" && f.name.contains("stream");
        if let Some(CallField { name, .. }) = fields.clone().find(is_number) {
            return Err(format!("{name} must have the type stream, which also accepts a name"));
        }
        if streams.len() > usize::from(!self.offline) {
            return Err("a call takes at most one stream, and needs a client for it".into());
        }
        let has_option = |name: &str, kind: &str| {
            self.options.iter().any(|f| f.name == name && f.kind == kind && f.scope)
        };
        let is_option = self.options.iter().any(|field| field.kind == "stream");
        let has_name = fields.clone().any(|field| field.name == "stream_name");
        if (is_option || has_name)
            && !(has_option("stream", "stream") && has_option("stream_name", "string"))
        {
            return Err("the scope options stream and stream_name require each other".into());
        }
        Ok(())
    }

    fn check_released_options(&self, count: usize) -> Result<(), String> {
        let (released, later) = (self.options.split_at_checked(count))
            .ok_or(format!("it was released with {count} options, which cannot be removed"))?;
        let is_slice = |field: &&CallField| field.is_list && !field.scope;
        match later.iter().find(is_slice) {
            Some(list) if !released.iter().any(|field| is_slice(&field)) => Err(format!(
                "the list {} would break Go programs that compare these options with ==; add a \
                 new [[call]] that takes it",
                list.name
            )),
            _ => Ok(()),
        }
    }
}

impl CallResult {
    /// Rejects what the templates cannot generate. C++ needs a type's definition before its use.
    pub fn check(&self, earlier: &[CallResult]) -> Result<(), String> {
        if let Some(count) = self.positional.filter(|count| *count != self.fields.len()) {
            return Err(format!(
                "it was released with {count} fields, and another number breaks Java record \
                 patterns and C++ structured bindings. Add a [[call]] that returns a new \
                 [[result]], which can contain this one and can gain fields later"
            ));
        }
        let has_default = |f: &CallField| f.is_list || FIELD_TYPES.contains(&f.kind.as_str());
        let mut trailing = self.fields.iter().skip_while(|field| !field.added);
        if let Some(CallField { name, .. }) = trailing.find(|f| !f.added || !has_default(f)) {
            return Err(format!("{name}: added fields come last, and cannot be a single result"));
        }
        for CallField { name, item, is_list, .. } in &self.fields {
            if !FIELD_TYPES.contains(&item.as_str()) && !earlier.iter().any(|r| r.name == *item) {
                return Err(format!("{name} must be an earlier result or one of {FIELD_TYPES:?}"));
            }
            if item == "time" && (*is_list || !name.ends_with("_ns")) {
                return Err(format!("{name} must be a single time whose name ends with _ns"));
            }
        }
        Ok(())
    }
}

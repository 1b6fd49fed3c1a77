//! Converts the YAML values of a step to the JSON that drivers receive, and compares results.

use std::collections::HashMap;
use std::iter::repeat_n;
use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use serde_yaml_ng::{Mapping, Value as Yaml};

use super::check::Names;
use super::language::{Kind, Role};
use crate::files::{self, hex};
use crate::process::{cmd, quiet};

/// Each run of a scenario has this many tenant numbers to itself.
const TENANTS_EACH: u64 = 100;

pub fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("test-fixtures").join(name)
}

/// Returns the id of the tenant that the run at `index` calls `number`. Zero stays invalid.
pub fn tenant(index: u64, number: u64) -> u64 {
    if number == 0 { 0 } else { (index + 1) * TENANTS_EACH + number }
}

/// The meaning of names in one run of a scenario.
pub struct Scope<'a> {
    pub names: &'a Names,
    /// The index of the run, which selects its tenants.
    pub index: u64,
    /// The server's tokens by name. An embedded database has none.
    pub tokens: Option<&'a HashMap<String, String>>,
    pub saved: HashMap<String, Json>,
    /// Stream ids by name.
    pub streams: HashMap<String, Json>,
}

impl Scope<'_> {
    /// Converts a value, and resolves its references and names.
    pub fn value(&self, kind: Kind, value: &Yaml) -> Result<Json, String> {
        if let Some(reference) = value.as_str().and_then(|text| text.strip_prefix('$')) {
            return self.reference(reference);
        }
        match (kind, value) {
            (_, Yaml::Null) => Ok(Json::Null),
            (Kind::Text, _) => Ok(text(value)?.into()),
            (Kind::Token, _) => {
                let name = text(value)?;
                Ok(self.tokens.map_or("", |tokens| tokens.get(&name).unwrap_or(&name)).into())
            }
            (Kind::Tenant, _) => {
                let number = value.as_u64().filter(|number| *number < TENANTS_EACH);
                Ok(tenant(self.index, number.ok_or("a tenant is a number from 0 to 99")?).into())
            }
            (Kind::Stream, Yaml::String(name)) => {
                let id = self.streams.get(name).cloned();
                id.ok_or_else(|| format!("no earlier step created the stream {name:?}"))
            }
            (Kind::Stream, Yaml::Mapping(map)) => {
                only(map, &["name"])?;
                let name = text(map.get("name").ok_or("a stream needs `name`")?)?;
                Ok(Json::from_iter([("name", name)]))
            }
            (Kind::DataClass, Yaml::String(name)) => {
                let number = self.names.data_classes.iter().position(|class| class == name);
                number.map(Json::from).ok_or_else(|| format!("unknown data class {name:?}"))
            }
            (Kind::Number | Kind::Stream | Kind::DataClass, _) if !value.is_number() => {
                Err("it must be a number or a reference".into())
            }
            (Kind::Bool, _) if !value.is_bool() => Err("it must be true or false".into()),
            (Kind::Data, _) => data(value),
            (Kind::Options, Yaml::Mapping(options)) => {
                options.iter().map(|(name, value)| Ok((text(name)?, plain(value)?))).collect()
            }
            (Kind::Options, _) => Err("it must be a map of options".into()),
            (Kind::List(&inner), Yaml::Sequence(items)) => {
                items.iter().map(|item| self.element(inner, item)).collect()
            }
            (Kind::List(_), _) => Err("it must be a list".into()),
            (Kind::Record, Yaml::Sequence(_)) => self.value(Kind::List(&Kind::Record), value),
            (_, Yaml::Mapping(map)) if map.contains_key("repeat") => Ok(text(value)?.into()),
            (_, Yaml::Mapping(_)) => data(value),
            _ => plain(value),
        }
    }

    fn element(&self, kind: Kind, item: &Yaml) -> Result<Json, String> {
        let map = item.as_mapping().filter(|map| kind == Kind::Data && map.contains_key("copies"));
        let Some(map) = map else { return self.value(kind, item) };
        only(map, &["copies", "of"])?;
        let copies = map["copies"].as_u64().filter(|copies| *copies <= 1_000_000);
        let mut element = data(map.get("of").ok_or("copies needs `of`")?)?;
        element["copies"] = copies.ok_or("copies is a number up to 1000000")?.into();
        Ok(element)
    }

    /// Resolves `name`, `name+1` or `name-1`.
    fn reference(&self, text: &str) -> Result<Json, String> {
        let (name, change) = text.split_at(text.find(['+', '-']).unwrap_or(text.len()));
        let value = self.saved.get(name).ok_or_else(|| format!("nothing was saved as {name}"))?;
        if change.is_empty() {
            return Ok(value.clone());
        }
        let sum = integer(value).zip(change.parse::<i128>().ok()).map(|(a, b)| a + b);
        sum.and_then(number).ok_or_else(|| format!("${text} is not a 64-bit integer"))
    }
}

pub fn integer(value: &Json) -> Option<i128> {
    value.as_number()?.as_i128()
}

pub fn number(integer: i128) -> Option<Json> {
    serde_json::Number::from_i128(integer).map(Json::Number)
}

/// A float is a string, because JSON libraries do not preserve its last digit.
pub fn float(value: f64) -> Json {
    json!({ "float": format!("{value:?}") })
}

/// Iterates over a list, and repeats each element that has `copies`.
pub fn elements(list: &Json) -> impl Iterator<Item = &Json> {
    let items = list.as_array().into_iter().flatten();
    items.flat_map(|item| repeat_n(item, item["copies"].as_u64().unwrap_or(1) as usize))
}

/// Converts a value to the form that results have, in which nothing is abbreviated.
pub fn expanded(value: &Json) -> Json {
    match (value["hex"].as_str(), value["times"].as_u64()) {
        (Some(digits), Some(times)) => json!({ "hex": digits.repeat(times as usize) }),
        _ if value.is_array() => elements(value).map(expanded).collect(),
        _ => value.clone(),
    }
}

/// Whether a result field meets an expectation.
pub fn meets(role: Role, expected: &Json, actual: &Json) -> bool {
    match (role, actual) {
        (Role::Contains(_), Json::Array(items)) => items.contains(expected),
        (Role::Contains(_), Json::String(text)) => {
            expected.as_str().is_some_and(|part| text.contains(part))
        }
        (Role::AtLeast, _) => integer(expected).zip(integer(actual)).is_some_and(|(a, b)| a <= b),
        (Role::Equal(_), _) => expected == actual,
        _ => false,
    }
}

/// Shortens a value for a message.
pub fn abbreviated(text: &impl ToString) -> String {
    let text = text.to_string();
    match text.char_indices().nth(300) {
        Some((end, _)) => format!("{}… ({} bytes)", &text[..end], text.len()),
        None => text,
    }
}

/// Converts a scalar.
fn plain(value: &Yaml) -> Result<Json, String> {
    match value {
        Yaml::Null => Ok(Json::Null),
        Yaml::Bool(b) => Ok((*b).into()),
        Yaml::String(s) => Ok(s.clone().into()),
        Yaml::Number(n) => match (n.as_i64(), n.as_u64(), n.as_f64()) {
            (Some(n), _, _) => Ok(n.into()),
            (_, Some(n), _) => Ok(n.into()),
            (_, _, Some(f)) if f.is_finite() => Ok(float(f)),
            _ => Err(format!("{n} is not finite")),
        },
        _ => Err("it must be a string, a number, a boolean or null".into()),
    }
}

/// A text, written out where it repeats.
fn text(value: &Yaml) -> Result<String, String> {
    if let Some((repeat, times)) = repeated(value)? {
        return Ok(repeat.repeat(times));
    }
    if let Some(map) = value.as_mapping().filter(|map| map.contains_key("file")) {
        return fixture_text(map);
    }
    if value.get("date").is_some_and(|date| date == "today") {
        return Ok(quiet(cmd!("date -u +%F"))?.trim().to_string());
    }
    value.as_str().map(str::to_string).ok_or_else(|| "it must be a text".into())
}

/// The text of a fixture, or one `line` of it, with the character at index `alter` changed.
fn fixture_text(map: &Mapping) -> Result<String, String> {
    only(map, &["file", "line", "alter"])?;
    let mut text = files::read(&fixture(map["file"].as_str().ok_or("file needs a path")?))?;
    if let Some(line) = map.get("line") {
        let found = line.as_u64().and_then(|n| text.lines().nth(n.checked_sub(1)? as usize));
        text = found.ok_or("the file has no such line")?.to_string();
    }
    if let Some(index) = map.get("alter") {
        let found = index.as_u64().and_then(|n| text.char_indices().nth(n as usize));
        let (at, old) = found.ok_or("alter must be the index of a character")?;
        text.replace_range(at..at + old.len_utf8(), if old == 'A' { "B" } else { "A" });
    }
    Ok(text)
}

fn repeated(value: &Yaml) -> Result<Option<(&str, usize)>, String> {
    let Some(map) = value.as_mapping().filter(|map| map.contains_key("repeat")) else {
        return Ok(None);
    };
    only(map, &["repeat", "times"])?;
    let repeat = map.get("repeat").and_then(Yaml::as_str).ok_or("repeat needs a text")?;
    let times = map.get("times").and_then(Yaml::as_u64).filter(|n| *n <= 100_000_000);
    let times = times.ok_or("repeat needs `times`, a number up to 100000000")?;
    Ok(Some((repeat, usize::try_from(times).unwrap_or(0))))
}

/// Fails on a key that a value of this form does not have.
fn only(map: &Mapping, known: &[&str]) -> Result<(), String> {
    let mut names = map.keys().map(|key| key.as_str().unwrap_or("a key that is not a string"));
    match names.find(|name| !known.contains(name)) {
        Some(name) => Err(format!("unknown key {name:?}; allowed are {}", known.join(" and "))),
        None => Ok(()),
    }
}

fn data(value: &Yaml) -> Result<Json, String> {
    if let Some((repeat, times)) = repeated(value)? {
        return Ok(json!({ "hex": hex(repeat.as_bytes()), "times": times }));
    }
    if let Some((map, digits)) = value.as_mapping().and_then(|map| Some((map, map.get("hex")?))) {
        only(map, &["hex"])?;
        let digits = digits.as_str().ok_or("hex needs a text in quotes")?;
        let fits =
            digits.len() % 2 == 0 && digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        return if fits {
            Ok(json!({ "hex": digits, "times": 1 }))
        } else {
            Err(format!("{digits:?} is not an even number of hexadecimal digits in lower case"))
        };
    }
    let text = value.as_str().ok_or("data is a text, {hex: …} or {repeat: …, times: …}")?;
    Ok(json!({ "hex": hex(text.as_bytes()), "times": 1 }))
}

//! Named parameters. The protocol carries only a list of values, so the client orders them as
//! SQLite numbers the placeholders: by first appearance.

use std::collections::{BTreeSet, HashMap};

use kimberlite_wire::sql_text::{in_name, tokens};
use kimberlite_wire::{Error, Value, limit};

const PREFIXES: [char; 4] = [':', '@', '$', '#'];

/// Returns a statement's parameter values in the order that [`Client::query`](crate::Client::query)
/// takes.
///
/// `names` has a name for each value, or is empty if the values are positional. The name `a` binds
/// `:a`, `@a` and `$a`, and may itself have one of these prefixes. Names are case-sensitive.
///
/// INVALID_ARGUMENT if a name is missing, unknown or repeated, or if named and positional
/// parameters are mixed.
pub fn bind_params(sql: &str, names: &[String], values: Vec<Value>) -> Result<Vec<Value>, Error> {
    if values.len() as u64 > limit::QUERY_PARAMS {
        return Err(Error::limit("the number of params", values.len() as u64, limit::QUERY_PARAMS));
    }
    if names.is_empty() {
        // SQLite would bind the first value to `$2` in `SELECT $2, $1`.
        if !values.is_empty()
            && let Some(placeholder) = placeholders(sql).find(|found| *found != "?")
        {
            return Err(Error::invalid(format!(
                "the statement has the named parameter {}, but the values are positional. Name \
                 every parameter and value, or use only ? or ?1, ?2 and so on",
                quoted(placeholder)
            )));
        }
        return Ok(values);
    }
    let indexes = index_by_name(names, values.len())?;
    // SQLite numbers each prefix of a name separately.
    let mut prefixes_seen: Vec<Vec<u8>> = vec![Vec::new(); values.len()];
    let mut ordered = Vec::with_capacity(values.len());
    for placeholder in placeholders(sql) {
        if placeholder == "?" {
            return Err(Error::invalid(
                "the statement has a positional parameter, but the values are named. Replace \
                 each ? with :name",
            ));
        }
        let name = without_prefix(placeholder);
        let index = *indexes.get(name).ok_or_else(|| missing(placeholder))?;
        let prefix = placeholder.as_bytes()[0];
        if !prefixes_seen[index].contains(&prefix) {
            prefixes_seen[index].push(prefix);
            ordered.push(values[index].clone());
        }
    }
    match prefixes_seen.iter().position(Vec::is_empty).map(|index| &names[index]) {
        Some(name) => {
            Err(Error::invalid(format!("the statement has no parameter named {}", quoted(name))))
        }
        None => Ok(ordered),
    }
}

/// The names of a statement's named parameters, without their prefixes.
pub fn param_names(sql: &str) -> BTreeSet<&str> {
    placeholders(sql).filter(|found| *found != "?").map(without_prefix).collect()
}

fn index_by_name(names: &[String], value_count: usize) -> Result<HashMap<&str, usize>, Error> {
    if names.len() != value_count {
        return Err(Error::invalid(format!(
            "params has {value_count} values and names for {}. Name all values or none",
            names.len()
        )));
    }
    let mut by_name = HashMap::new();
    for (index, name) in names.iter().enumerate() {
        if by_name.insert(without_prefix(name), index).is_some() {
            return Err(Error::invalid(format!("the parameter {} is given twice", quoted(name))));
        }
    }
    Ok(by_name)
}

fn missing(placeholder: &str) -> Error {
    let hint =
        if placeholder.contains("::") { ". For a cast, write CAST(… AS type)" } else { "" };
    Error::invalid(format!("the parameter {} has no value{hint}", quoted(placeholder)))
}

fn without_prefix(name: &str) -> &str {
    name.strip_prefix(PREFIXES).unwrap_or(name)
}

/// A name for an error message, escaped and truncated.
fn quoted(name: &str) -> String {
    format!("{:?}", name.chars().take(100).collect::<String>())
}

/// The placeholders in order: `?` for each positional one, and named ones with their prefix.
fn placeholders(sql: &str) -> impl Iterator<Item = &str> {
    tokens(sql).filter(|token| {
        *token == "?" || token.strip_prefix(PREFIXES).is_some_and(|name| name.bytes().any(in_name))
    })
}

//! Rewrites statements before SQLite compiles them: the names of attributes, comparisons of
//! different types, and JSON paths that are read as columns.
//!
//! [`AttributeNames`] and then [`rewrite`] are the ways in. Invariant: a rewritten statement has
//! the column names and the order of the original, and if none of its forms compiles, the original
//! is used.

mod attribute_names;
mod attribute_places;
mod attribute_scopes;
mod attribute_times;
mod comparisons;
mod edits;
mod grouping;
mod modifiers;
mod operands;
mod paths;
mod rewriter;
mod subjects;
mod times;

use kimberlite_wire::{Error, Value};
use memchr::memmem;

pub(crate) use self::attribute_names::AttributeNames;
pub(crate) use self::edits::Rewritten;
use self::edits::{Edits, apply};
use self::grouping::Grouping;
use self::operands::{StatementTokens, number_of_param};
pub(crate) use self::subjects::confining_subjects;
use crate::sql::tables::ATTRIBUTE_PREFIX;
use crate::sql::values::TimeForm;

/// What a parameter means as a time. Comparisons depend on it.
pub(crate) fn time_form(param: &Value) -> TimeForm {
    number_of_param(param).map_or(TimeForm::Other, TimeForm::of)
}

/// Whether a statement may compare anything but plain numbers. One that does not may be long, so it
/// goes to SQLite unchanged.
fn may_compare(sql: &str, params: &[Value]) -> bool {
    let lower = sql.to_ascii_lowercase();
    let signs =
        ["'", "->", "json", "data", "date", "time(", "timestamp", "created", "text", "current"];
    params.iter().any(|value| matches!(value, Value::String(_) | Value::Bytes(_)))
        || sql.contains(ATTRIBUTE_PREFIX)
        || signs.iter().any(|sign| memmem::find(lower.as_bytes(), sign.as_bytes()).is_some())
}

/// The forms to compile instead of the statement, the best first. If none compiles, the statement
/// itself is used. QUERY_SYNTAX or INVALID_ARGUMENT for operands that cannot be compared.
pub(crate) fn rewrite(sql: &str, params: &[Value]) -> Result<Vec<Rewritten>, Error> {
    if !may_compare(sql, params) {
        return Ok(Vec::new());
    }
    let statement = StatementTokens::new(sql, params);
    let grouping = Grouping::of(&statement);
    let mut forms = Vec::new();
    for has_paths in [true, false] {
        let mut edits = Edits { statement: &statement, all: Vec::new() };
        let paths =
            if has_paths { paths::change(&mut edits, grouping.as_ref()) } else { Vec::new() };
        if has_paths && paths.is_empty() {
            continue;
        }
        comparisons::change(&mut edits)?;
        if !edits.all.is_empty() {
            let may_group = has_paths && grouping.is_some();
            forms.push(apply(sql, edits.all, paths, may_group));
        }
    }
    Ok(forms)
}

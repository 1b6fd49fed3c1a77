//! Finds the names that SQL's rules give to a stream of their own SELECT, although SQLite is content
//! with a column of the statement, because it does not see the attribute.

use std::collections::{HashMap, HashSet};

use super::comparisons::TABLES;
use super::operands::StatementTokens;
use crate::sql::STREAM_LIST;
use crate::sql::tables::{ATTRIBUTE_NAMES, is_column_of};
use crate::state::stream_names::is_audit;

/// The columns that streams had before they had attributes.
const PLAIN_COLUMNS: [&str; 6] = ["id", "rowid", "timestamp", "timestamp_ns", "data", "text"];
const AGGREGATES: [&str; 5] = ["min", "max", "count", "group_concat", "json_group_array"];

/// The position of a name in [`ATTRIBUTE_NAMES`].
pub(super) fn attribute_number(name: &str) -> Option<usize> {
    ATTRIBUTE_NAMES.iter().position(|known| known.eq_ignore_ascii_case(name))
}

/// A name without a table, in a SELECT that reads a stream with this attribute.
#[derive(Clone, Copy)]
pub(super) struct Claim {
    /// Whether another table of that SELECT has the name too.
    pub(super) is_ambiguous: bool,
    /// Whether it makes no sense as anything but the attribute. Otherwise it may be what a
    /// statement that knows nothing of attributes wants.
    pub(super) is_evident: bool,
}

/// What one SELECT has, without those inside it.
#[derive(Default)]
struct Select {
    reads_stream: bool,
    reads_audit: bool,
    reads_json: bool,
    /// Whether it reads a subquery or a common table expression, whose columns are unknown.
    reads_other: bool,
    /// The names in its FROM and JOIN, in lower case.
    tables: HashSet<String>,
    /// The attributes' names that it has as aliases; true for that of a constant text.
    aliases: HashMap<usize, bool>,
}

/// Where a token stands.
#[derive(Clone, Copy)]
pub(super) struct Position {
    /// The token that began its SELECT.
    pub(super) select: usize,
    /// The token that began its clause.
    pub(super) clause: usize,
}

/// The SELECTs of a statement, collected token by token.
#[derive(Default)]
pub(super) struct Selects {
    selects: HashMap<usize, Select>,
    /// The names of common table expressions, in lower case.
    defined: HashSet<String>,
    /// The clauses that name a plain column.
    plain_clauses: HashSet<usize>,
}

impl Selects {
    /// Notes a token. `is_table` says that it stands where a table belongs.
    pub(super) fn note(
        &mut self,
        statement: &StatementTokens<'_>,
        at: usize,
        position: Position,
        is_table: bool,
    ) {
        let select = self.selects.entry(position.select).or_default();
        let Some(name) = statement.name(at).map(|name| name.to_ascii_lowercase()) else {
            select.reads_other |= is_table;
            return;
        };
        if statement.is_word(position.clause, "FROM") || statement.is_word(position.clause, "JOIN")
        {
            select.tables.insert(name.clone());
        }
        if is_table {
            let is_json = TABLES.contains(&name.as_str());
            let is_other = self.defined.contains(&name)
                || [STREAM_LIST, "_access", "_events", "select", "values", "with"]
                    .contains(&name.as_str());
            select.reads_json |= is_json;
            select.reads_other |= is_other;
            select.reads_audit |= is_audit(&name);
            select.reads_stream |= !is_json && !is_other && !is_audit(&name);
        } else if PLAIN_COLUMNS.contains(&name.as_str()) {
            self.plain_clauses.insert(position.clause);
        }
        let is_defined = (statement.is_word(at + 1, "AS") && statement.begins_definition(at + 2))
            || (statement.is(at + 1, "(") && statement.names_columns(at + 1));
        if is_defined {
            self.defined.insert(name);
        }
    }

    /// Notes that a SELECT has the attribute's name at this token as an alias.
    pub(super) fn note_alias(
        &mut self,
        statement: &StatementTokens<'_>,
        at: usize,
        position: Position,
        name: usize,
    ) {
        let value = at.wrapping_sub(1 + usize::from(statement.is_word(at.wrapping_sub(1), "AS")));
        let is_constant = statement.constant(value).is_some() && begins_result(statement, value);
        self.selects.entry(position.select).or_default().aliases.insert(name, is_constant);
    }

    /// The claim of an attribute to a name that is used at this token.
    pub(super) fn claim(
        &self,
        statement: &StatementTokens<'_>,
        at: usize,
        position: Position,
    ) -> Option<Claim> {
        let select = self.selects.get(&position.select)?;
        let name = statement.name(at)?.to_ascii_lowercase();
        let has_attribute = (select.reads_stream && is_column_of(&name, false))
            || (select.reads_audit && is_column_of(&name, true));
        if !has_attribute || statement.is(at.wrapping_sub(1), ".") {
            return None;
        }
        let is_condition = statement.is_word(position.clause, "WHERE");
        let is_json_column = select.reads_json && name == "type";
        let alias = select.aliases.get(&attribute_number(&name)?);
        let compared = compared_table(statement, at, &name);
        if select.reads_other || is_json_column {
            // With a table of the same SELECT, the name would be compared with itself.
            let is_evident = compared.is_some_and(|table| select.tables.contains(&table));
            let is_ambiguous = is_evident || (is_json_column && alias.is_none());
            return is_ambiguous.then_some(Claim { is_ambiguous, is_evident });
        }
        let is_evident = match alias {
            // Few filter by a constant. Other aliases come first, as their authors expect.
            Some(true) if is_condition => false,
            Some(_) => return None,
            None => {
                compared.is_some()
                    || is_only_result(statement, at)
                    || (is_condition && !self.plain_clauses.contains(&position.clause))
            }
        };
        Some(Claim { is_ambiguous: false, is_evident })
    }
}

fn begins_result(statement: &StatementTokens<'_>, at: usize) -> bool {
    statement.is(at.wrapping_sub(1), ",") || begins_results(statement, at)
}

fn begins_results(statement: &StatementTokens<'_>, at: usize) -> bool {
    ["SELECT", "DISTINCT"].iter().any(|word| statement.is_word(at.wrapping_sub(1), word))
}

/// Whether a SELECT returns nothing but this name, or an aggregate of it.
fn is_only_result(statement: &StatementTokens<'_>, at: usize) -> bool {
    let open = at.wrapping_sub(1 + usize::from(statement.is_word(at.wrapping_sub(1), "DISTINCT")));
    let function = open.wrapping_sub(1);
    let is_aggregate = statement.is(open, "(")
        && statement.is(at + 1, ")")
        && AGGREGATES.iter().any(|name| statement.is_word(function, name));
    let (first, last) = if is_aggregate { (function, at + 1) } else { (at, at) };
    begins_results(statement, first) && statement.is_word(last + 1, "FROM")
}

/// The table `t`, in lower case, if the name is compared with `t.name`.
fn compared_table(statement: &StatementTokens<'_>, at: usize, name: &str) -> Option<String> {
    let sides = [(at + 1, at + 2), (at.wrapping_sub(1), at.wrapping_sub(4))];
    sides.into_iter().find_map(|(operator, table)| {
        let is_same = statement.is(table.wrapping_add(1), ".")
            && statement.name(table.wrapping_add(2))?.eq_ignore_ascii_case(name);
        let is_compared = statement.is_comparison(operator) || statement.is_word(operator, "IS");
        Some(statement.name(table)?.to_ascii_lowercase()).filter(|_| is_same && is_compared)
    })
}

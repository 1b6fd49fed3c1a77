//! Finds the places where a statement may name an attribute, and groups those that mean the same.
//!
//! SQLite decides what a name means. The groups only let one of its answers stand for many places.

use std::borrow::Cow;
use std::collections::HashMap;

use kimberlite_wire::Attribute;

use super::attribute_scopes::{Claim, Position, Selects, attribute_number};
use super::comparisons::TABLES;
use super::operands::StatementTokens;
use crate::sql::tables::ATTRIBUTE_NAMES;
use crate::sql::tokens::{TokenKind, tokens};

/// Words that begin a part of a statement, in which names may mean something else than before it.
const CLAUSES: [&str; 13] = [
    "SELECT", "FROM", "JOIN", "ON", "USING", "WHERE", "GROUP", "HAVING", "WINDOW", "ORDER",
    "LIMIT", "VALUES", "WITH",
];

/// Words after which a name cannot be an alias.
const BEFORE_VALUES: [&str; 20] = [
    "SELECT", "DISTINCT", "ALL", "FROM", "ON", "WHERE", "BY", "HAVING", "AND", "OR", "NOT", "IS",
    "BETWEEN", "LIKE", "GLOB", "ESCAPE", "CASE", "WHEN", "THEN", "ELSE",
];

/// A place where the name of an attribute stands.
pub(super) struct Place {
    /// Its position in [`ATTRIBUTE_NAMES`].
    pub(super) name: usize,
    /// The byte of its first letter.
    pub(super) at: usize,
    /// The position of the first place that means the same.
    pub(super) group: usize,
    /// Whether the statement may have a column of its own with this name.
    pub(super) is_contested: bool,
    /// Whether the statement stays the same if the name is changed in all its places.
    pub(super) can_be_renamed: bool,
    /// The number, from 1, of its term in the ORDER BY of a compound SELECT.
    pub(super) order_term: Option<usize>,
    /// Whether it may be the column of a subquery by which a NATURAL join goes.
    pub(super) may_join: bool,
    /// Set if a stream of its own SELECT has the attribute.
    pub(super) claim: Option<Claim>,
}

/// What is known of the tokens within a pair of brackets, or outside all.
#[derive(Clone, Copy, Default)]
struct Scope {
    /// The token that began the SELECT.
    select: usize,
    /// The token that began the clause.
    clause: usize,
    lists_tables: bool,
    /// Whether these are the column names of a common table expression.
    names_columns: bool,
    is_compound: bool,
    order_term: Option<usize>,
}

/// The places of a statement, in order.
pub(super) fn find_places(sql: &str) -> Vec<Place> {
    if !tokens(sql, 0).any(|token| token.name(sql).is_some_and(|n| attribute_number(&n).is_some()))
    {
        return Vec::new();
    }
    let statement = StatementTokens::new(sql, &[]);
    let is_natural = (0..statement.tokens.len()).any(|at| statement.is_word(at, "NATURAL"));
    let (mut scope, mut outer) = (Scope::default(), Vec::new());
    let mut is_contested = [statement.lists_events; ATTRIBUTE_NAMES.len()];
    // Comparisons are rewritten by name, so a time needs another one than a subquery's own column.
    let is_time = |name: &str| name == Attribute::Time.column() || name.ends_with("_ns");
    let mut can_be_renamed = ATTRIBUTE_NAMES
        .map(|name| !statement.lists_events && (statement.reads_tables_only || !is_time(name)));
    let (mut found, mut selects) = (Vec::new(), Selects::default());
    for at in 0..statement.tokens.len() {
        selects.note(&statement, at, scope.position(), scope.begins_table(&statement, at));
        scope.advance(&statement, at, &mut outer);
        let Some(text) = name_or_text(&statement, at) else { continue };
        // The tables of JSON have a column `type`.
        let is_json_table = TABLES.iter().any(|table| table.eq_ignore_ascii_case(&text));
        if let Some(name) = attribute_number("type").filter(|_| is_json_table) {
            (is_contested[name], can_be_renamed[name]) = (true, false);
        }
        let Some(name) = attribute_number(&text) else { continue };
        let is_table = statement.is(at + 1, ".") || scope.is_table(&statement, at);
        can_be_renamed[name] &= !is_table;
        if is_table || statement.is(at + 1, "(") {
            continue;
        }
        let is_use = !scope.names_columns && is_use(&statement, at);
        is_contested[name] |= !is_use;
        if !is_use && !scope.names_columns {
            selects.note_alias(&statement, at, scope.position(), name);
        }
        if statement.tokens[at].kind == TokenKind::Text {
            can_be_renamed[name] &= is_use;
        } else {
            let is_result = statement.is_word(scope.clause, "SELECT")
                && (statement.is(at + 1, ",") || statement.is_word(at + 1, "FROM"));
            let may_join = is_natural && is_result && !outer.is_empty();
            let clause = if is_use { scope.clause } else { at };
            let position = (is_use && scope.order_term.is_none()).then(|| scope.position());
            found.push((name, at, clause, scope.order_term, may_join, position));
        }
    }
    let mut groups = HashMap::new();
    let mut places = Vec::with_capacity(found.len());
    for (name, at, clause, order_term, may_join, position) in found {
        let claim = position.and_then(|position| selects.claim(&statement, at, position));
        let is_contested = is_contested[name];
        let meaning = (name, is_contested.then(|| (clause, qualifier(&statement, at))));
        let group = *groups.entry(meaning).or_insert(places.len());
        let token = &statement.tokens[at];
        let at = token.span.start + usize::from(token.kind == TokenKind::QuotedName);
        let can_be_renamed = can_be_renamed[name];
        places.push(Place {
            name,
            at,
            group,
            is_contested,
            can_be_renamed,
            order_term,
            may_join,
            claim,
        });
    }
    places
}

impl Scope {
    const fn position(&self) -> Position {
        Position { select: self.select, clause: self.clause }
    }

    /// Goes to the next token. `outer` has the scopes around this one.
    fn advance(&mut self, statement: &StatementTokens<'_>, at: usize, outer: &mut Vec<Scope>) {
        let is = |word: &str| statement.is_word(at, word);
        if statement.is(at, "(") {
            outer.push(*self);
            self.lists_tables = self.begins_table(statement, at);
            self.names_columns = statement.names_columns(at);
            self.is_compound = false;
        } else if statement.is(at, ")") {
            *self = outer.pop().unwrap_or_default();
        } else if statement.is(at, ",") && self.is_compound {
            self.order_term = self.order_term.map(|term| term + 1);
        } else if ["UNION", "INTERSECT", "EXCEPT"].into_iter().any(is) {
            self.is_compound = true;
        } else if CLAUSES.into_iter().any(is) && !is_distinct_from(statement, at) {
            self.clause = at;
            if is("SELECT") || is("VALUES") {
                self.select = at;
            }
            self.lists_tables = ["FROM", "JOIN", "ON", "USING"].into_iter().any(is);
            self.order_term = (self.is_compound && is("ORDER")).then_some(1);
        }
    }

    /// Whether this token is where a table belongs.
    fn begins_table(&self, statement: &StatementTokens<'_>, at: usize) -> bool {
        let before = at.wrapping_sub(1);
        let follows_word = statement.is_word(before, "JOIN")
            || (statement.is_word(before, "FROM") && !is_distinct_from(statement, before));
        self.lists_tables
            && (follows_word || statement.is(before, ",") || statement.is(before, "("))
    }

    /// Whether the name here is that of a table, a common table expression or a window.
    fn is_table(&self, statement: &StatementTokens<'_>, at: usize) -> bool {
        let start = if statement.is(at.wrapping_sub(1), ".") { at.wrapping_sub(2) } else { at };
        let is_defined = statement.is_word(at + 1, "AS") && statement.begins_definition(at + 2);
        is_defined
            || self.begins_table(statement, start)
            || statement.is_word(start.wrapping_sub(1), "IN")
    }
}

/// Whether this is the last word of the operator `IS DISTINCT FROM`.
fn is_distinct_from(statement: &StatementTokens<'_>, at: usize) -> bool {
    statement.is_word(at, "FROM") && statement.is_word(at.wrapping_sub(1), "DISTINCT")
}

/// Whether the name here can only be the use of a column, and neither an alias nor a window.
fn is_use(statement: &StatementTokens<'_>, at: usize) -> bool {
    let before = at.wrapping_sub(1);
    if statement.is(before, "(") {
        return !["OVER", "AS"].iter().any(|word| statement.is_word(at.wrapping_sub(2), word));
    }
    match statement.tokens.get(before).map(|token| token.kind) {
        Some(TokenKind::Symbol) => !statement.is(before, ")"),
        _ => BEFORE_VALUES.iter().any(|word| statement.is_word(before, word)),
    }
}

/// SQLite takes a text for a name where only a name can stand.
fn name_or_text<'a>(statement: &StatementTokens<'a>, at: usize) -> Option<Cow<'a, str>> {
    statement.name(at).or_else(|| statement.constant(at).map(Cow::Borrowed))
}

/// The table and the database before a name, as they are written.
fn qualifier<'a>(statement: &StatementTokens<'a>, at: usize) -> [&'a str; 2] {
    let has_dot = |back| statement.is(at.wrapping_sub(back), ".");
    let part = |is_there, back| if is_there { statement.text(at.wrapping_sub(back)) } else { "" };
    [part(has_dot(1), 2), part(has_dot(1) && has_dot(3), 4)]
}

//! Decides which tables may group their rows themselves, so that SQLite need not sort them.
//!
//! A table copies each row before SQLite can test it, and cannot see all conditions. The statement
//! therefore tells it when copying pays, with a hint that is always true. It has that hint if it
//! groups or partitions one table by its type or its subject, and the table applies all conditions
//! itself.

use super::operand::Operand;
use super::state::{Column, Rank, Scope};
use crate::tree::{Shape, Sql, Trait, call};

const TYPE: &str = "kimberlite$type";
const SUBJECT: &str = "kimberlite$subject";

/// The expression by which a GROUP BY clause groups; empty if it has several.
pub(super) fn only_key(groups: &[Operand], results: &[Column]) -> Sql {
    let [term] = groups else { return Sql::default() };
    for (index, column) in results.iter().enumerate() {
        let position = (index + 1).to_string();
        if term.sql == Sql::name(&column.alias) || term.sql.as_literal() == Some(&*position) {
            return column.value.sql.clone();
        }
    }
    term.sql.clone()
}

impl Scope {
    /// Notes the terms of a PARTITION BY clause. SQLite sorts the table's rows only for GROUP BY,
    /// or else for one window.
    pub(super) fn note_partition(&mut self, terms: &[Operand]) {
        if let ([term], None) = (terms, &self.group_key) {
            self.group_key = Some(term.sql.clone());
        }
    }

    /// The condition that lets its table group the rows, if that pays.
    pub(super) fn group_hint(&self) -> Option<Sql> {
        let [source] = &self.block.sources[..] else { return None };
        let key = self.group_key.as_ref()?;
        let column = key.as_column().filter(|column| column.table == source.alias)?;
        let is_attribute = column.name == TYPE || column.name == SUBJECT;
        let mut terms = self.block.filter.iter().flat_map(Sql::conjuncts);
        if !is_attribute || self.may_read_row_id() || !terms.all(|term| narrows_scan(term, key)) {
            return None;
        }
        Some(call!("kimberlite_group", key, "0"))
    }

    /// SQLite does not tell a table whether it needs row ids, so grouped rows have none.
    pub(super) fn may_read_row_id(&self) -> bool {
        self.columns.iter().any(|column| column.rank == Rank::RowId)
    }
}

/// Whether a table applies a condition before it copies rows, or the condition only excludes one
/// group.
fn narrows_scan(term: &Sql, key: &Sql) -> bool {
    let is_constant = |sql: &Sql| !sql.has_mentions() && !sql.has(Trait::Random);
    let (operator, operand) = match (term.shape(), term.children()) {
        (Shape::Syntax("({} NOTNULL)"), [operand]) => return operand == key,
        (Shape::Infix(operator), [left, right]) if is_constant(right) => (operator, left),
        (Shape::Infix(operator), [left, right]) if is_constant(left) => (operator, right),
        _ => return false,
    };
    let Some(column) = operand.as_column() else { return false };
    match (&**operator, column.name.as_str()) {
        ("<>" | "IS NOT", _) => operand == key,
        ("=" | "IN", TYPE | SUBJECT | "stream") | ("LIKE" | "GLOB", "stream") => true,
        ("<" | "<=" | ">" | ">=", "id" | "timestamp" | "timestamp_ns" | "position") => true,
        _ => false,
    }
}

//! The planner's input: FROM and WHERE clauses, and what is known about their tables.

use crate::interface::JoinKey;
use crate::tree::{Sql, sql};

/// The function that passes the keys of a field to its table.
pub(super) const HINT: &str = "kimberlite_seek";

#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
pub(crate) enum Join {
    #[default]
    Inner,
    /// As in SQLite, its table is read after those on its left.
    Cross,
    Left,
    Right,
    Full,
}

impl Join {
    pub(super) fn keyword(self) -> &'static str {
        ["INNER", "CROSS", "LEFT", "RIGHT", "FULL"][self as usize]
    }
}

/// What is known about the rows of a table or query.
#[derive(Clone, Copy, Default)]
pub(crate) struct Estimate {
    /// How many it reads, and how many of those its conditions keep.
    pub(crate) read: f64,
    pub(crate) kept: f64,
    /// Whether SQLite computes it as a whole, so that a join cannot reach its tables' indexes.
    pub(crate) is_materialized: bool,
    /// Whether it is an aggregate without groups, or has a LIMIT.
    pub(crate) has_few_rows: bool,
    /// Whether it has a join in a fixed order, which SQLite cannot combine with other tables well.
    pub(crate) is_ordered: bool,
    /// See [`Catalog::is_audited`](crate::Catalog::is_audited).
    pub(crate) is_audited: bool,
    /// Whether it calls `random` or `randomblob`.
    pub(crate) is_volatile: bool,
    /// Whether it only computes columns from each row of one table.
    pub(crate) is_projection: bool,
}

/// A table in a FROM clause.
#[derive(Clone, Default)]
pub(crate) struct Source {
    pub(crate) join: Join,
    pub(crate) sql: Sql,
    pub(crate) alias: String,
    pub(crate) on: Vec<Sql>,
    pub(crate) estimate: Estimate,
    /// Whether a common table expression reads its columns, so that it cannot be replaced.
    pub(crate) is_pinned: bool,
}

/// The FROM and WHERE clauses of one SELECT.
#[derive(Clone, Default)]
pub(crate) struct Block {
    pub(crate) sources: Vec<Source>,
    pub(crate) filter: Vec<Sql>,
}

impl Block {
    pub(crate) fn sql(&self) -> Sql {
        let mut clauses = Vec::new();
        for Source { join, sql, alias, on, .. } in &self.sources {
            clauses.push(match clauses.is_empty() {
                true => sql!(" FROM {} AS {}", sql, alias),
                false => sql!(" {} JOIN {} AS {}", join.keyword(), sql, alias),
            });
            if !on.is_empty() {
                clauses.push(sql!(" ON {}", Sql::balanced(on, "AND")));
            }
        }
        if !self.filter.is_empty() {
            clauses.push(sql!(" WHERE {}", Sql::balanced(&self.filter, "AND")));
        }
        Sql::list("", clauses)
    }
}

/// The meaning of the names in a block.
pub(crate) struct Context<'a> {
    /// The block's number in its statement.
    pub(crate) block: usize,
    /// Whether it is ordered by several terms, which a lookup cannot do for it.
    pub(crate) has_tie_breaker: bool,
    /// Whether it is a subquery in FROM, to which SQLite may add conditions.
    pub(crate) has_outer_conditions: bool,
    /// See [`Catalog::is_crowded`](crate::Catalog::is_crowded).
    pub(crate) is_crowded: &'a dyn Fn(JoinKey) -> bool,
    /// The expression of a result column's alias, which conditions may use.
    pub(crate) result: &'a dyn Fn(&str) -> Option<Sql>,
    /// Whether an enclosing query defines this table or alias.
    pub(crate) is_outer: &'a dyn Fn(&str) -> bool,
    /// The common table expressions whose rows change while the statement runs.
    pub(crate) varying_ctes: &'a [String],
}

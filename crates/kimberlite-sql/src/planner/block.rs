//! The planner's input: FROM and WHERE clauses, and what is known about their tables.

use std::collections::HashMap;

use super::text::Mention;
use crate::interface::{Comparison, Index, SortType};
use crate::syntax::balanced;

/// The start of a condition that passes the keys of a field to its table.
pub(super) const HINT: &str = "kimberlite_seek(";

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
    /// Whether it has a join in a fixed order, which SQLite cannot combine with other tables well.
    pub(crate) is_ordered: bool,
    /// Whether it calls `random` or `randomblob`.
    pub(crate) is_volatile: bool,
    /// Whether it only computes columns from each row of one table.
    pub(crate) is_projection: bool,
}

/// What reading a column involves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Evaluation {
    Stored,
    /// All of it is computed for each row, so an error concerns only that row.
    PerRow,
    /// SQLite may reuse a part of it for other rows.
    #[default]
    Shared,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ColumnFacts {
    pub(crate) index: Index,
    pub(crate) evaluation: Evaluation,
}

#[derive(Clone, Copy)]
pub(crate) struct SourceColumn {
    pub(crate) declared_type: &'static str,
    pub(crate) collation: &'static str,
    pub(crate) facts: ColumnFacts,
}

/// A table in a FROM clause.
#[derive(Clone, Default)]
pub(crate) struct Source {
    pub(crate) join: Join,
    pub(crate) sql: String,
    pub(crate) alias: String,
    /// By their unqualified names, except for those of JSON paths.
    pub(crate) columns: Vec<(String, SourceColumn)>,
    pub(crate) on: Vec<String>,
    pub(crate) estimate: Estimate,
    /// Whether a common table expression reads its columns, so that it cannot be replaced.
    pub(crate) is_pinned: bool,
}

/// The FROM and WHERE clauses of one SELECT.
#[derive(Clone, Default)]
pub(crate) struct Block {
    pub(crate) sources: Vec<Source>,
    pub(crate) filter: Vec<String>,
}

impl Block {
    pub(crate) fn column(&self, mention: &Mention<'_>) -> SourceColumn {
        let source = self.sources.iter().find(|source| source.alias == mention.name);
        let name = mention.text.get(mention.name.len() + 1..).unwrap_or_default();
        let facts = ColumnFacts { index: Index::None, evaluation: Evaluation::Stored };
        let path = SourceColumn { declared_type: "", collation: "BINARY", facts };
        let found = source.and_then(|source| source.columns.iter().find(|(own, _)| own == name));
        found.map_or(path, |(_, column)| *column)
    }

    pub(crate) fn sql(&self) -> String {
        let mut sql = String::new();
        for source in &self.sources {
            match sql.is_empty() {
                true => sql += " FROM ",
                false => sql += &format!(" {} JOIN ", source.join.keyword()),
            }
            sql += &format!("{} AS {}", source.sql, source.alias);
            if !source.on.is_empty() {
                sql += &format!(" ON {}", balanced(&source.on, "AND"));
            }
        }
        if !self.filter.is_empty() {
            sql += &format!(" WHERE {}", balanced(&self.filter, "AND"));
        }
        sql
    }
}

/// A generated comparison, with its operands after conversion.
pub(crate) struct Compared {
    pub(crate) sides: [String; 2],
    pub(crate) comparison: Comparison,
    /// Whether it uses SQLite's operator, which tables can see.
    pub(crate) is_direct: bool,
    /// Whether it agrees with [`Scalar::compare`](crate::Scalar::compare).
    pub(crate) is_by_value: bool,
    pub(crate) sortable: [Option<Sortable>; 2],
}

/// An operand whose type lets a lookup sort by it.
#[derive(Clone, Copy)]
pub(crate) struct Sortable {
    pub(crate) sort_type: SortType,
    /// Whether it is one column of a view, converted to its declared type.
    pub(crate) is_converted: bool,
}

/// A generated IN, which holds only if the operands of one of its pairs are equal.
pub(crate) struct Membership {
    pub(crate) pairs: Vec<[String; 2]>,
    /// The subquery whose rows the right operand reads.
    pub(crate) query: Option<String>,
}

/// Leads from a JSON value to the index on it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IndexedField {
    /// Any column of the value's table, possibly through subqueries.
    pub(crate) column: String,
    /// The number of the JSON path.
    pub(crate) path: usize,
    /// Whether a value that is not an integer is an error.
    pub(crate) is_integer: bool,
}

#[derive(Clone)]
pub(crate) enum Sought {
    Values(Vec<String>),
    /// An expression for each row of what follows FROM.
    Query {
        value: String,
        from: String,
    },
}

/// A condition that holds only if an indexed field has one of the sought values.
#[derive(Clone)]
pub(crate) struct Seek {
    pub(crate) field: IndexedField,
    pub(crate) sought: Sought,
}

/// The meaning of the names in a block.
pub(crate) struct Context<'a> {
    /// Every comparison, by its SQL.
    pub(crate) comparisons: &'a HashMap<String, Compared>,
    pub(crate) memberships: &'a HashMap<String, Membership>,
    pub(crate) seeks: &'a HashMap<String, Vec<Seek>>,
    /// The expression of a result column's alias, which conditions may use.
    pub(crate) result: &'a dyn Fn(&str) -> Option<String>,
    /// Whether an enclosing query defines this table or alias.
    pub(crate) is_outer: &'a dyn Fn(&str) -> bool,
    /// The common table expressions whose rows change while the statement runs.
    pub(crate) varying_ctes: &'a [String],
}

//! Finds the statements whose rows or groups a table can count itself.

use std::ops::Range;

use kimberlite_value::is_one_of;
use kimberlite_wire::Value;
use sqlite3_parser::ast::{Expr, Literal, OneSelect, ResultColumn, Select, SelectTable};

use super::expressions::{comparison_of, conjuncts, unparenthesized};
use super::operand::Operand;
use super::state::{Column, Rewriter};
use crate::interface::Comparison::{self, GreaterOrEqual, LessOrEqual};
use crate::interface::{Condition, Constant};
use crate::tree::Shape;

impl<'a> Rewriter<'a> {
    /// Finds the conditions of the statement or a view, and whether it only counts rows.
    pub(super) fn analyze(&mut self, select: &'a Select<'a>, results: &[Column]) {
        let conditions = self.whole_filter(select);
        if self.views.open.is_empty() {
            self.plan.is_count = conditions.is_some() && self.is_count(select);
            self.plan.conditions = conditions.unwrap_or_default();
        } else if let Some(conditions) = conditions.filter(|_| self.statement.is_row_by_row()) {
            // A sign or a collation around the column would change comparisons.
            let source = |c: &Column| c.value.sql.as_column().and(c.value.table_column);
            self.views.sources = results.iter().map(source).collect();
            self.views.simple += 1;
            self.views.conditions = conditions;
        }
    }

    /// The filter of a query of one table, if each term compares a column with a constant.
    fn whole_filter(&mut self, select: &'a Select<'a>) -> Option<Vec<Condition>> {
        let mut conditions = std::mem::take(&mut self.views.conditions);
        let OneSelect::Select { from: Some(from), where_clause, .. } = &select.body.select else {
            return None;
        };
        let is_one_table =
            matches!(from.select, Some(SelectTable::Table(..))) && from.joins.is_none();
        let has_subquery = self.queries > 1 + self.views.open.len() + self.views.simple;
        (is_one_table && !has_subquery && select.limit.is_none()).then_some(())?;
        for term in where_clause.map_or_else(Vec::new, conjuncts) {
            match term {
                Expr::Binary(left, operator, right) => {
                    let comparison = comparison_of(*operator)?;
                    let found = self.condition(left, comparison, right);
                    conditions.push(
                        found.or_else(|| self.condition(right, comparison.mirrored(), left))?,
                    );
                }
                Expr::Between { lhs, not: false, start, end } => {
                    conditions.push(self.condition(lhs, GreaterOrEqual, start)?);
                    conditions.push(self.condition(lhs, LessOrEqual, end)?);
                }
                _ => return None,
            }
        }
        Some(conditions)
    }

    fn is_count(&self, select: &'a Select<'a>) -> bool {
        let OneSelect::Select { columns, group_by: None, having: None, .. } = &select.body.select
        else {
            return false;
        };
        let [_, ResultColumn::Expr(Expr::FunctionCallStar { name, filter_over: None }, _)] =
            columns
        else {
            return false;
        };
        is_one_of(self.statement.name(name.0).written, "count")
    }

    fn condition(
        &mut self,
        column: &'a Expr<'a>,
        comparison: Comparison,
        value: &'a Expr<'a>,
    ) -> Option<Condition> {
        matches!(column, Expr::Id(_) | Expr::Qualified(..)).then_some(())?;
        let column = self.expr(column).ok()?.table_column?;
        let constant = match unparenthesized(value) {
            Expr::Literal(Literal::Null) => Constant::Literal(Value::Null),
            Expr::Literal(Literal::Numeric(leaf) | Literal::String(leaf)) => {
                self.statement.token(leaf)?.constant()
            }
            _ => return None,
        };
        Some(Condition { column, comparison, values: vec![constant] })
    }

    /// Lets the table count groups if the statement reads only JSON paths, apart from ids and
    /// times in its WHERE clause, whose references are `filter`. The table detects any other use.
    pub(super) fn offer_grouping<'t>(
        &mut self,
        filter: Range<usize>,
        terms: impl Iterator<Item = &'t mut Operand>,
    ) {
        let reads_only_paths = self.references.iter().enumerate().all(|(index, used)| {
            is_one_of(&used.name, "data *")
                || filter.contains(&index) && is_one_of(&used.name, "id timestamp timestamp_ns")
        });
        let is_one_table = self.queries == 1 && self.table_aliases.len() == 1;
        // The column's affinity would change values in a window's temporary table.
        let has_window = self.statement.words.contains_key("over");
        if reads_only_paths && is_one_table && !has_window && !self.scope().may_read_row_id() {
            for term in terms.filter(|term| *term.sql.shape() == Shape::Bare) {
                term.sql = term.sql.with_affinity().clone();
                self.plan.may_group = true;
            }
        }
    }
}

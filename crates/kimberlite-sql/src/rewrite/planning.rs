//! Passes each SELECT to the planner, and keeps what enclosing queries need to know about it.

use super::operand::Operand;
use super::state::{Column, Relation, Rewriter, Scope};
use crate::errors::Result;
use crate::interface::{Comparison, Index};
use crate::planner::{
    Block, ColumnFacts, Context, Evaluation, Graph, Rendered, SourceColumn, choose_order,
    has_constant_part, mentions, render, with_index_hints,
};
use crate::syntax::is_volatile;

impl Scope {
    fn defines(&self, name: &str) -> bool {
        self.block.sources.iter().any(|source| source.alias == name)
            || self.aliases.iter().any(|alias| alias.value.sql == name)
    }

    /// What is known about a result column with this expression.
    fn facts(&self, sql: &str) -> ColumnFacts {
        let (mut index, mut evaluation) = (Index::None, None);
        for mention in mentions(sql) {
            let facts = self.block.column(&mention).facts;
            index = if mention.text == sql { facts.index } else { index };
            evaluation = evaluation.max(Some(match mention.text == sql.trim_start_matches('+') {
                true => facts.evaluation,
                false => facts.evaluation.max(Evaluation::PerRow),
            }));
        }
        let most = if self.block.sources.len() == 1 { Index::Unique } else { Index::Selective };
        let evaluation = evaluation.filter(|_| !has_constant_part(sql)).unwrap_or_default();
        ColumnFacts { index: index.min(most), evaluation }
    }
}

/// Describes a table's columns before they are qualified and converted.
pub(super) fn source_columns(columns: &[Column]) -> Vec<(String, SourceColumn)> {
    let mut all = Vec::new();
    for Column { value, facts, .. } in columns {
        let collation = value.column_collation.unwrap_or("BINARY");
        let column = SourceColumn { declared_type: value.declared_type, collation, facts: *facts };
        all.push((value.sql.clone(), column));
        if let Some(nanos) = &value.nanos_sql {
            all.push((nanos.clone(), SourceColumn { declared_type: "INTEGER", ..column }));
        }
    }
    all
}

impl Rewriter<'_> {
    /// Generates the FROM and WHERE clauses of a closed scope, and adapts its result columns and
    /// other `clauses` to them. The result has no columns.
    pub(super) fn plan_scope(
        &mut self,
        scope: &Scope,
        results: &mut [Column],
        clauses: &mut [String],
    ) -> Result<Relation> {
        let (sql, tables) = (scope.block.sql(), scope.block.sources.len());
        if tables == 0 || tables == 1 && self.queries == 1 && self.seeks.is_empty() {
            return Ok(Relation { sql, ..Relation::default() });
        }
        let mut uses = clauses.to_vec();
        for Column { value, .. } in results.iter_mut() {
            value.nanos_sql.take_if(|_| !self.hints.needs_nanos);
            uses.extend([value.sql.clone(), value.nanos_sql.clone().unwrap_or_default()]);
        }
        let result = |name: &str| results.iter().find(|c| c.alias == name).map(|c| &c.value.sql);
        let mut bytes = sql.len() + uses.iter().map(String::len).sum::<usize>();
        self.charge(bytes * (4 + results.len() / 64))?;
        bytes +=
            mentions(&sql).iter().filter_map(|m| result(m.name)).map(String::len).sum::<usize>();
        self.charge(bytes.saturating_mul(4 + scope.columns.len() / 64))?;
        self.catalog.check_deadline()?;
        let context = Context {
            comparisons: &self.comparisons,
            memberships: &self.memberships,
            seeks: &self.seeks,
            result: &|name| result(name).cloned(),
            is_outer: &|name| self.scopes.iter().any(|outer| outer.defines(name)),
            varying_ctes: &self.varying_ctes,
        };
        let hinted = with_index_hints(&scope.block, &context, &mut self.hint_count);
        let sql = hinted.as_ref().map_or(sql, Block::sql);
        let graph = Graph::new(hinted.as_ref().unwrap_or(&scope.block), &context);
        let (mut estimate, order) = (graph.estimate(), choose_order(&graph));
        estimate.is_ordered |= !order.steps.is_empty();
        let Rendered { sql, outer_probes } = match &order.steps[..] {
            [] => Rendered { sql, ..Rendered::default() },
            steps => render(&graph, steps, &mut uses, &mut self.plan.lookups),
        };
        self.plan.warnings.extend(order.quadratic.iter().map(|alias| {
            format!("QUADRATIC: no equality finds the rows of {alias}, so each outer row reads all")
        }));
        let starts: Vec<String> = order.starts.iter().map(|alias| format!("{alias}.")).collect();
        let (new_clauses, values) = uses.split_at_mut(clauses.len());
        clauses.swap_with_slice(new_clauses);
        for (Column { value, facts, .. }, new) in results.iter_mut().zip(values.chunks_mut(2)) {
            *facts = scope.facts(&value.sql);
            if !starts.iter().any(|table| value.sql.starts_with(table)) {
                facts.index = Index::None;
            }
            let column = value.field.as_ref().map_or(&value.sql, |field| &field.column);
            if !starts.iter().any(|table| column.starts_with(table)) {
                value.forget_index();
            }
            value.sql = std::mem::take(&mut new[0]);
            value.nanos_sql = Some(std::mem::take(&mut new[1])).filter(|sql| !sql.is_empty());
        }
        Ok(Relation { sql, estimate, outer_probes, columns: Vec::new() })
    }

    /// How often `sql` uses something that changes with the rows of the open scopes.
    fn outer_uses(&self, sql: &str) -> usize {
        let is_outer = |name: &str| {
            self.scopes.iter().any(|scope| scope.defines(name))
                || self.varying_ctes.iter().any(|cte| cte == name)
        };
        mentions(sql).iter().filter(|mention| is_outer(mention.name)).count()
    }

    /// Adds `x = y` to the subquery of a condition `x IN (SELECT y …)` if that runs for each `x`
    /// anyway, so that it probes for one row instead of listing all. Returns whether it did.
    pub(super) fn narrow_to_sought(
        &mut self,
        scope: &mut Scope,
        results: &[Column],
        is_negated: bool,
    ) -> Result<bool> {
        let (Some(sought), [Column { value, .. }]) = (self.sought.last().cloned(), results) else {
            return Ok(false);
        };
        let sql = scope.block.sql();
        let (used, needed) = (mentions(&sql), mentions(&sought.sql));
        self.charge(sql.len() + used.len() * needed.len())?;
        let is_plain = |side: &Operand| {
            side.fields.is_empty() && !side.is_volatile() && !mentions(&side.sql).is_empty()
        };
        let is_correlated = needed.iter().all(|a| used.iter().any(|b| a.name == b.name));
        if !(is_correlated && is_plain(&sought) && is_plain(value)) {
            return Ok(false);
        }
        let mut condition = self.compare(&sought, Comparison::Equal, value)?;
        if is_negated {
            // A NULL on either side also keeps NOT IN from being true.
            let Some(compared) = self.comparisons.get(&condition) else { return Ok(false) };
            let [x, y] = &compared.sides;
            condition = format!("({condition} OR (({x} ISNULL) OR ({y} ISNULL)))");
        }
        scope.block.filter.push(condition);
        Ok(true)
    }

    /// Notes whether a common table expression that has just been resolved is correlated.
    pub(super) fn finish_cte(&mut self, alias: String, sql: &str) {
        self.varying_ctes.retain(|cte| *cte != alias);
        if self.outer_uses(sql) == 0 {
            return;
        }
        self.varying_ctes.push(alias);
        // Its SQL is outside the queries that merely use it, where redirecting would miss it.
        let used = mentions(sql);
        for scope in self.scopes.iter_mut().filter(|scope| scope.outside_ctes > 0) {
            if used.iter().any(|mention| scope.defines(mention.name)) {
                scope.block.sources.iter_mut().for_each(|source| source.is_pinned = true);
            }
        }
    }

    /// The SQL of a scalar subquery. If only its keys correlate it, results are reused: comparing
    /// each order with its region's average would otherwise read the region for every order.
    pub(super) fn scalar_subquery(&mut self, query: &Relation) -> String {
        let (sql, probes) = (format!("({})", query.sql), query.outer_probes.join(", "));
        let [Column { value: Operand { declared_type, .. }, .. }] = query.columns[..] else {
            return sql;
        };
        if !(1..100).contains(&query.outer_probes.len())
            || query.estimate.is_volatile
            || is_volatile(&sql)
            || self.outer_uses(&sql) != self.outer_uses(&probes)
        {
            return sql;
        }
        let mut recalls = format!("kimberlite_recalls({}, {probes})", self.next_id());
        if probes.contains(" COLLATE ") {
            // Outside a subquery, the collation would pass on to the result.
            recalls = format!("(SELECT {recalls})");
        }
        let sql = format!("iif({recalls}, kimberlite_recalled(), kimberlite_remember({sql}))");
        // This restores the subquery's affinity.
        if declared_type.is_empty() { sql } else { format!("CAST({sql} AS {declared_type})") }
    }
}

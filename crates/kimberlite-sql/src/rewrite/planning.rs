//! Passes each SELECT to the planner, and keeps what enclosing queries need to know about it.

use super::digits::opened;
use super::operand::Operand;
use super::state::{Column, Relation, Rewriter, Scope};
use crate::errors::Result;
use crate::interface::{Comparison, Index};
use crate::planner::{Block, Context, Graph, Rendered, choose_order, render, with_index_hints};
use crate::tree::{ColumnFacts, ColumnInfo, Evaluation, Shape, Sql, Trait, call, sql};

impl Scope {
    pub(super) fn has_table(&self, name: &str) -> bool {
        self.block.sources.iter().any(|source| source.alias == name)
    }

    pub(super) fn defines(&self, name: &str) -> bool {
        let is_it = |sql: &Sql| matches!(sql.shape(), Shape::Name(own) if own == name);
        self.has_table(name) || self.aliases.iter().any(|alias| is_it(&alias.value.sql))
    }

    /// What is known about a result column with this expression.
    fn facts(&self, sql: &Sql) -> ColumnFacts {
        let (mut index, mut evaluation) = (Index::None, None);
        for mention in sql.mentions() {
            let own = mention.sql.as_column().filter(|column| self.has_table(&column.table));
            let facts = own.map_or(ColumnInfo::PLAIN, |column| column.info).facts;
            index = if mention.sql == sql { facts.index } else { index };
            evaluation = evaluation.max(Some(match mention.sql == sql.with_affinity() {
                true => facts.evaluation,
                false => facts.evaluation.max(Evaluation::PerRow),
            }));
        }
        let most = if self.block.sources.len() == 1 { Index::Unique } else { Index::Selective };
        let is_shared = sql.has(Trait::Query) || sql.has(Trait::ConstantPart);
        let evaluation = evaluation.filter(|_| !is_shared).unwrap_or_default();
        ColumnFacts { index: index.min(most), evaluation, may_fail: sql.has(Trait::Fallible) }
    }
}

/// The clauses of a block that keeps its order. An alias must not hide that a condition can fail.
fn guarded(
    block: &Block,
    group_hint: Option<Sql>,
    results: &[Column],
    has_outer_conditions: bool,
) -> Sql {
    let result = |name: &str| {
        let column = results.iter().find(|column| column.alias == name)?;
        Some(column.value.sql.clone())
    };
    let mut block = block.clone();
    block.filter.extend(group_hint);
    let clauses = block.sources.iter_mut().map(|source| &mut source.on).chain([&mut block.filter]);
    for condition in clauses.flatten().filter(|condition| condition.has(Trait::Name)) {
        let inlined = condition.inline(&result);
        if inlined.has(Trait::Fallible) {
            *condition = inlined;
        }
    }
    block.guarded(has_outer_conditions).sql()
}

impl Rewriter<'_> {
    /// Generates the FROM and WHERE clauses of a closed scope, and adapts its result columns and
    /// other `clauses` to them. The result has no columns.
    pub(super) fn plan_scope(
        &mut self,
        scope: &Scope,
        results: &mut [Column],
        clauses: &mut [Sql],
        has_outer_conditions: bool,
    ) -> Result<Relation> {
        let (sql, tables) = (scope.block.sql(), scope.block.sources.len());
        if tables == 0 || tables == 1 && self.queries == 1 && !self.has_seeks {
            let selections = self.select_in(scope, results, &[]);
            let widest = results.iter().map(|column| column.value.sql.size()).max().unwrap_or(0);
            let aliases = sql.mentions().into_iter().filter(|it| it.sql.as_column().is_none());
            self.charge(aliases.count().saturating_mul(widest + results.len()))?;
            let sql = guarded(&scope.block, scope.group_hint(), results, has_outer_conditions);
            return Ok(Relation { sql, selections, ..Relation::default() });
        }
        let mut uses = clauses.to_vec();
        for Column { value, .. } in results.iter_mut() {
            value.nanos.take_if(|_| !self.hints.needs_nanos);
            // A lookup then stores the field once.
            if let Some(written) = &value.digits.written
                && *value.sql.shape() == Shape::Bare
            {
                value.sql = opened(written);
            }
            let extras =
                [&value.nanos, &value.digits.written].map(|it| it.clone().unwrap_or_default());
            uses.push(value.sql.clone());
            uses.extend(extras);
        }
        let result = |name: &str| results.iter().find(|c| c.alias == name).map(|c| &c.value.sql);
        let mut bytes = sql.size() + uses.iter().map(Sql::size).sum::<usize>();
        self.charge(bytes * (4 + results.len() / 64))?;
        let aliases = sql.mentions().into_iter().filter_map(|mention| result(mention.name));
        bytes += aliases.map(Sql::size).sum::<usize>();
        self.charge(bytes.saturating_mul(4 + scope.columns.len() / 64))?;
        self.catalog.check_deadline()?;
        self.blocks += 1;
        let context = Context {
            block: self.blocks,
            // The last clause is not a term of ORDER BY.
            has_tie_breaker: clauses.len() > 2,
            has_outer_conditions,
            is_crowded: &|key| self.catalog.is_crowded(key),
            result: &|name| result(name).cloned(),
            is_outer: &|name| self.scopes.iter().any(|outer| outer.defines(name)),
            varying_ctes: &self.varying_ctes,
        };
        let hinted = (self.has_seeks)
            .then(|| with_index_hints(&scope.block, &context, &mut self.hint_count))
            .flatten();
        let block = hinted.as_ref().unwrap_or(&scope.block);
        let graph = Graph::new(block, &context);
        let (mut estimate, order) = (graph.estimate(), choose_order(&graph));
        estimate.is_ordered |= !order.steps.is_empty();
        let Rendered { sql, outer_probes } = match &order.steps[..] {
            [] => Rendered {
                sql: guarded(block, scope.group_hint(), results, has_outer_conditions),
                ..Rendered::default()
            },
            steps => render(&graph, steps, &mut uses, &mut self.plan.lookups),
        };
        let lookups = order.lookups(&graph);
        self.plan.warnings.extend(order.warnings);
        self.plan.has_avoidable_index |= order.has_avoidable_index;
        let starts = order.starts;
        let selections = self.select_in(scope, results, &lookups);
        let is_first = |sql: &Sql| sql.as_column().is_some_and(|it| starts.contains(&it.table));
        let (new_clauses, values) = uses.split_at_mut(clauses.len());
        clauses.swap_with_slice(new_clauses);
        for (Column { value, facts, .. }, new) in results.iter_mut().zip(values.chunks_mut(3)) {
            *facts = scope.facts(&value.written());
            if !is_first(&value.sql) {
                facts.index = Index::None;
            }
            let column = value.field.as_ref().map_or(&value.sql, |field| &field.column);
            if !is_first(column) {
                value.forget_index();
            }
            value.sql = std::mem::take(&mut new[0]);
            [value.nanos, value.digits.written] =
                [1, 2].map(|at| Some(std::mem::take(&mut new[at])).filter(|sql| !sql.is_empty()));
        }
        Ok(Relation { sql, estimate, outer_probes, selections, columns: Vec::new() })
    }

    /// How often `sql` uses something that changes with the rows of the open scopes.
    pub(super) fn outer_uses(&self, sql: &Sql) -> usize {
        let is_outer = |name: &str| {
            self.scopes.iter().any(|scope| scope.defines(name))
                || self.varying_ctes.iter().any(|cte| cte == name)
        };
        sql.mentions().iter().filter(|mention| is_outer(mention.name)).count()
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
        let (used, needed) = (sql.mentions(), sought.sql.mentions());
        self.charge(sql.size() + used.len() * needed.len())?;
        let is_plain = |side: &Operand| {
            side.fields.is_empty() && !side.is_volatile() && side.sql.has_mentions()
        };
        let is_correlated = needed.iter().all(|a| used.iter().any(|b| a.name == b.name));
        if !(is_correlated && is_plain(&sought) && is_plain(value)) {
            return Ok(false);
        }
        let mut condition = self.compare(&sought, Comparison::Equal, value)?;
        if is_negated {
            // A NULL on either side also keeps NOT IN from being true.
            let Some(compared) = condition.compared() else { return Ok(false) };
            let [x, y] = compared.sides.each_ref().map(|side| sql!("({} ISNULL)", side));
            condition = condition.infix("OR", x.infix("OR", y));
        }
        scope.block.filter.push(condition);
        Ok(true)
    }

    /// Notes whether a common table expression that has just been resolved is correlated.
    pub(super) fn finish_cte(&mut self, alias: String, sql: &Sql) {
        self.varying_ctes.retain(|cte| *cte != alias);
        if self.outer_uses(sql) == 0 {
            return;
        }
        self.varying_ctes.push(alias);
        // Its SQL is outside the queries that merely use it, where redirecting would miss it.
        let used = sql.mentions();
        for scope in self.scopes.iter_mut().filter(|scope| scope.outside_ctes > 0) {
            if used.iter().any(|mention| scope.defines(mention.name)) {
                scope.block.sources.iter_mut().for_each(|source| source.is_pinned = true);
            }
        }
    }

    /// A scalar subquery. If only its keys correlate it, results are reused: comparing
    /// each order with its region's average would otherwise read the region for every order.
    pub(super) fn scalar_subquery(&mut self, query: &Relation) -> Sql {
        let (sql, probes) = (query.sql.subquery(), Sql::list(", ", query.outer_probes.clone()));
        let [Column { value: Operand { declared_type, .. }, .. }] = query.columns[..] else {
            return sql;
        };
        if !(1..100).contains(&query.outer_probes.len())
            || query.estimate.is_volatile
            || sql.has(Trait::Random)
            || self.outer_uses(&sql) != self.outer_uses(&probes)
        {
            return sql;
        }
        let mut recalls = call!("kimberlite_recalls", self.next_id(), &probes);
        if probes.has(Trait::Collation) {
            // Outside a subquery, the collation would pass on to the result.
            recalls = sql!("SELECT {}", recalls).subquery();
        }
        let remembered = call!("kimberlite_remember", sql);
        let sql = call!("iif", recalls, call!("kimberlite_recalled"), remembered);
        // This restores the subquery's affinity.
        if declared_type.is_empty() { sql } else { sql.cast(declared_type) }
    }
}

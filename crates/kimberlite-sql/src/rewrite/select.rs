//! Queries: their clauses, compound operators, and the columns that they pass on.

use sqlite3_parser::ast::{
    As, CompoundOperator, Distinctness, Expr, Limit, Literal, Materialized, OneSelect, Operator,
    ResultColumn, Select, SortedColumn,
};

use super::branches::{Choice, sort_key, unify};
use super::expressions::{direction, keywords, unparenthesized};
use super::field_indexes::exported_data;
use super::operand::{Kind, Operand, comma_separated};
use super::state::{Alias, Column, Cte, Rank, Relation, Rewriter, Scope, Usage};
use super::types::ValueType;
use crate::errors::{Result, syntax_error, unknown_table};
use crate::interface::Index;
use crate::planner::{ColumnFacts, Estimate, Evaluation, inline_alias};
use crate::syntax::{LIMIT_COMMA, is_same_sql, is_volatile, quote};

/// The name of every aggregate function starts with one of these.
const AGGREGATES: &str =
    "avg count group json_group max median min percentile stddev string_agg sum total var";

/// One SELECT of a possibly compound query.
#[derive(Default)]
struct Arm {
    /// The SQL before and after the result columns. Planning adds FROM and WHERE to the tail.
    head: String,
    tail: String,
    columns: Vec<Column>,
    /// The hidden columns of the tables in `*`.
    hidden: Vec<Column>,
    scope: Scope,
}

impl Arm {
    /// Whether it may have groups, aggregates or windows. This is valid until it is planned.
    fn combines_rows(&self) -> bool {
        let is_aggregate = |call: &str| AGGREGATES.split(' ').any(|name| call.starts_with(name));
        let combines = |sql: &str| sql.contains(" OVER ") || sql.split("*/\"").any(is_aggregate);
        !self.tail.is_empty() || self.columns.iter().any(|column| combines(&column.value.sql))
    }
}

impl<'a> Rewriter<'a> {
    pub(super) fn select(&mut self, select: &'a Select<'a>, usage: Usage) -> Result<Relation> {
        self.catalog.check_deadline()?;
        self.queries += 1;
        let (start, collation) = (self.ctes.len(), self.collation);
        let definitions = select.with.as_ref().map_or(&[][..], |with| with.ctes);
        self.charge(definitions.len().saturating_pow(2))?;
        for syntax in definitions {
            let name = self.statement.name(syntax.tbl_name.0);
            if self.ctes[start..].iter().any(|cte| cte.name.eq_ignore_ascii_case(&name.text)) {
                let message = format!("duplicate WITH table name: {}", name.text);
                return Err(syntax_error(&message, Some(name.at)));
            }
            let (visible, query) = (start + definitions.len(), Relation::default());
            let depth = self.scopes.len();
            self.ctes.push(Cte { name: name.text, syntax, visible, depth, alias: None, query });
        }
        let mut query = self.nested(|rewriter| rewriter.compound(select, usage))?;
        query.sql += &select.limit.map_or(Ok(String::new()), |limit| self.limit(limit))?;
        query.estimate.is_materialized |= select.limit.is_some();
        query.estimate.is_volatile |= is_volatile(&query.sql);
        let used = self.ctes.drain(start..).filter_map(|cte| {
            self.varying_ctes.retain(|alias| Some(alias) != cte.alias.as_ref());
            let Estimate { is_projection, is_materialized, is_volatile, .. } = cte.query.estimate;
            let is_cheap = is_projection && !is_materialized && !is_volatile;
            let hint = match cte.syntax.materialized {
                // For two uses, SQLite would store all its columns, of which lookups copy a few.
                Materialized::Any if is_cheap && !self.plan.lookups.is_empty() => {
                    "NOT MATERIALIZED"
                }
                Materialized::Any => "",
                Materialized::Yes => "MATERIALIZED",
                Materialized::No => "NOT MATERIALIZED",
            };
            Some(format!("{} AS {hint}({})", cte.alias?, cte.query.sql))
        });
        let used: Vec<String> = used.collect();
        if !used.is_empty() {
            query.sql = format!("WITH {} {}", used.join(", "), query.sql);
        }
        self.collation = collation;
        Ok(query)
    }

    fn compound(&mut self, select: &'a Select<'a>, usage: Usage) -> Result<Relation> {
        let others = select.body.compounds.as_deref().unwrap_or_default();
        self.queries += others.len();
        let mut arms = vec![self.arm(&select.body.select, usage)?];
        if let Usage::Table(Some(index)) = usage {
            // A recursive reference has the first SELECT's columns, but any values.
            let column = |column: &Column| {
                let sql = if column.is_hidden { String::new() } else { column.alias.clone() };
                let value = Operand::new(sql, column.value.kind.or(Kind::Any));
                Column {
                    value: value.scaled_like([&column.value]),
                    facts: ColumnFacts::default(),
                    ..column.clone()
                }
            };
            let all = arms[0].columns.iter().chain(&arms[0].hidden);
            self.ctes[index].query.columns = all.map(column).collect();
        }
        for other in others {
            let word = keywords(&other.operator);
            let arm = self.arm(&other.select, usage)?;
            if arm.columns.len() != arms[0].columns.len() {
                let message = format!("the SELECTs of {word} have different numbers of columns");
                return Err(syntax_error(&message, None));
            }
            arms.push(Arm { head: format!(" {word} {}", arm.head), ..arm });
        }
        let terms = select.order_by.unwrap_or_default().iter();
        let (mut order, positions): (Vec<_>, Vec<_>) =
            terms.map(|term| self.order_term(term, &mut arms)).collect::<Result<_>>()?;
        let keeps_duplicates = others.iter().all(|o| o.operator == CompoundOperator::UnionAll);
        if let ([arm], Usage::Membership { is_negated }, None, None) =
            (&mut arms[..], usage, select.order_by, select.limit)
            && !arm.combines_rows()
            && self.narrow_to_sought(&mut arm.scope, &arm.columns, is_negated)?
        {
            arm.tail += " LIMIT 1";
        }
        let mut planned = self.plan_arm(&mut arms[0], usage, &mut order)?;
        for arm in &mut arms[1..] {
            let (all, other) =
                (&mut planned.estimate, self.plan_arm(arm, usage, &mut Vec::new())?.estimate);
            (all.read, all.kept) = (all.read + other.read, all.kept + other.kept);
            all.is_ordered |= other.is_ordered;
            all.is_volatile |= other.is_volatile;
            all.is_materialized |= other.is_materialized || !keeps_duplicates;
            all.is_projection = false;
        }
        if usage == Usage::Result
            || self.views.open.last().is_some_and(|view| std::ptr::eq(*view, select))
        {
            self.scopes.push(std::mem::take(&mut arms[0].scope));
            self.analyze(select, &arms[0].columns);
            self.scopes.pop();
        }
        self.unify_arms(&mut arms)?;
        let mut query = self.combine(arms, usage, keeps_duplicates)?;
        let terms = select.order_by.unwrap_or_default().iter().zip(positions);
        let mut has_keys = false;
        for (sql, (term, position)) in order.iter_mut().zip(terms).filter(|_| !others.is_empty()) {
            if let Some(key) = position.and_then(|index| sort_key(&query.columns[index].value)) {
                *sql = format!("{key}{}, {sql}", direction(term));
                has_keys = true;
            }
        }
        if has_keys {
            // A compound query cannot sort by an expression, and a recursive one cannot be nested.
            if matches!(usage, Usage::Table(Some(_))) {
                let message = "ORDER BY would rank times below strings; convert the other SELECTs \
                    with unixepoch(x), or sort outside the WITH clause";
                return Err(syntax_error(message, None));
            }
            query.sql = format!("SELECT * FROM ({})", query.sql);
        }
        if !order.is_empty() {
            query.sql += &format!(" ORDER BY {}", order.join(", "));
        }
        Ok(Relation { sql: query.sql, columns: query.columns, ..planned })
    }

    /// Converts the corresponding columns of planned SELECTs to one type.
    fn unify_arms(&mut self, arms: &mut [Arm]) -> Result<()> {
        let width = if arms.len() > 1 { arms[0].columns.len() } else { 0 };
        for index in 0..width {
            let mut values =
                Vec::from_iter(arms.iter().map(|arm| arm.columns[index].value.clone()));
            unify(&mut Vec::from_iter(&mut values), Choice::Conditional)?;
            for (arm, value) in arms.iter_mut().zip(values) {
                let column = &mut arm.columns[index];
                if value.sql != column.value.sql {
                    // In the SELECT's own clauses, the alias still means the original value. GROUP
                    // BY would take a bare integer for a position.
                    let original = match column.value.is_constant {
                        true => format!("ifnull({}, NULL)", column.value.sql),
                        false => column.value.sql.clone(),
                    };
                    let uses = arm.tail.len() / column.alias.len().max(1);
                    self.charge(uses.saturating_mul(original.len()))?;
                    arm.tail = inline_alias(&arm.tail, &column.alias, &original);
                    column.facts = ColumnFacts::default();
                }
                column.value = value;
            }
        }
        Ok(())
    }

    /// Plans the joins of a SELECT once all uses of its tables are known.
    fn plan_arm(
        &mut self,
        arm: &mut Arm,
        usage: Usage,
        order: &mut Vec<String>,
    ) -> Result<Relation> {
        let width = arm.columns.len();
        if let Usage::Table(_) = usage {
            arm.columns.append(&mut arm.hidden);
        }
        let is_grouped = arm.combines_rows() || arm.head.contains("DISTINCT");
        order.push(std::mem::take(&mut arm.tail));
        let mut planned = self.plan_scope(&arm.scope, &mut arm.columns, order)?;
        arm.tail = std::mem::take(&mut planned.sql) + &order.pop().unwrap_or_default();
        arm.hidden = arm.columns.split_off(width);
        if is_grouped || !matches!(usage, Usage::Table(_)) {
            arm.columns.iter_mut().chain(&mut arm.hidden).for_each(|it| it.value.forget_index());
        }
        let estimate = &mut planned.estimate;
        if is_grouped {
            (estimate.read, estimate.kept) = (estimate.read / 4.0, estimate.kept / 4.0);
        }
        estimate.is_materialized |= is_grouped;
        estimate.is_projection &=
            order.is_empty() && !arm.columns.iter().any(|c| c.value.sql.contains("SELECT "));
        Ok(planned)
    }

    fn combine(
        &mut self,
        mut arms: Vec<Arm>,
        usage: Usage,
        keeps_duplicates: bool,
    ) -> Result<Relation> {
        let is_table = matches!(usage, Usage::Table(_));
        for column in arms.iter_mut().flat_map(|arm| &mut arm.columns) {
            column.value.nanos_sql.take_if(|_| !keeps_duplicates);
            if !keeps_duplicates {
                column.value.forget_index();
            }
        }
        let (mut lists, mut extras) = (vec![Vec::new(); arms.len()], vec![Vec::new(); arms.len()]);
        let mut columns = Vec::new();
        let hidden = arms[0].hidden.iter().filter(|_| is_table);
        for (index, first) in arms[0].columns.iter().chain(hidden).enumerate() {
            self.charge(arms.iter().map(|arm| arm.hidden.len()).sum())?;
            // Another stream's attributes would change which rows count as duplicates.
            let corresponds = |other: &&Column| {
                other.name == first.name
                    && !other.value.sql.is_empty()
                    && (keeps_duplicates || other.stream == first.stream)
            };
            let others = arms[1..]
                .iter()
                .map(|arm| arm.columns.get(index).or_else(|| arm.hidden.iter().find(corresponds)));
            let parts: Option<Vec<_>> =
                [Some(first).filter(corresponds)].into_iter().chain(others).collect();
            let mut facts = first.facts;
            for other in parts.iter().flatten().skip(1) {
                let index = facts.index.min(other.facts.index).min(Index::Selective);
                facts = ColumnFacts { index, evaluation: Evaluation::Shared };
            }
            let value = parts.map_or_else(Operand::default, |parts| {
                let mut exported = vec![Vec::new(); arms.len()];
                let value = self.export(&parts, &mut exported);
                for (arm, mut exported) in exported.into_iter().enumerate() {
                    lists[arm].push(exported.remove(0));
                    extras[arm].extend(exported.into_iter().filter(|_| is_table));
                }
                match is_table {
                    true => value,
                    false => Operand {
                        explicit_collation: parts[parts.len() - 1].value.explicit_collation,
                        is_exported: false,
                        nanos_sql: None,
                        ..value
                    },
                }
            });
            let is_literal = arms.len() == 1 && first.value.sql.starts_with('\'');
            let literal = is_literal.then(|| first.value.sql.as_str().into());
            columns.push(Column { value, facts, literal, ..first.clone() });
        }
        // A name that only a later SELECT has must not resolve to an enclosing query either.
        for later in arms[1..].iter().flat_map(|arm| &arm.hidden).filter(|_| is_table) {
            if !columns.iter().any(|column| column.name == later.name) {
                columns.push(Column { value: Operand::default(), ..later.clone() });
            }
        }
        let arms = arms.iter().zip(lists.into_iter().zip(extras));
        let sql = arms.map(|(arm, (list, extras))| {
            format!("{}{}{}", arm.head, [list, extras].concat().join(", "), arm.tail)
        });
        let sql: String = sql.collect();
        self.charge(sql.len())?;
        Ok(Relation { sql, columns, ..Relation::default() })
    }

    /// Adds a column to each SELECT's result list, followed by its nanoseconds if an enclosing
    /// query needs them. Returns the column as that query sees it.
    pub(super) fn export(&mut self, parts: &[&Column], lists: &mut [Vec<String>]) -> Operand {
        let (first, id) = (&parts[0].value, self.next_id());
        let values = || parts.iter().map(|part| &part.value);
        let has_nanos = self.hints.needs_nanos && values().all(|value| value.nanos_sql.is_some());
        let nanos_sql = has_nanos.then(|| quote(&format!("nanos#{id}")));
        for (Column { value, alias, .. }, list) in parts.iter().zip(&mut *lists) {
            list.push(format!("{} AS {alias}", value.sql));
            let nanos = value.nanos_sql.iter().zip(&nanos_sql);
            list.extend(nanos.map(|(sql, alias)| format!("{sql} AS {alias}")));
        }
        let operands = Vec::from_iter(values());
        let (field, data_of) = (self.export_field(&operands, lists), exported_data(&operands));
        let agrees = values().all(|value| value.declared_type == first.declared_type);
        let merged = Operand::one_of(parts[0].alias.clone(), values());
        let has_one_kind = values().all(|value| value.kind == first.kind);
        Operand {
            kind: if has_one_kind { first.kind } else { merged.kind },
            declared_type: if agrees { first.declared_type } else { "" },
            column_collation: first
                .explicit_collation
                .or(first.column_collation)
                .or(Some("BINARY")),
            is_exported: true,
            field,
            data_of,
            nanos_sql,
            ..merged
        }
    }

    fn arm(&mut self, select: &'a OneSelect<'a>, usage: Usage) -> Result<Arm> {
        let mut arm = Arm { head: "SELECT ".into(), ..Arm::default() };
        match select {
            OneSelect::Values(rows) => {
                self.enter(None)?;
                let values = self.values(rows.iter().map(|row| &row[..]))?;
                (arm.tail, arm.columns) = (format!(" FROM ({})", values.sql), values.columns);
            }
            OneSelect::Select {
                distinctness,
                columns,
                from,
                where_clause,
                group_by,
                having,
                window_clause,
            } => {
                let pieces = self.enter(from.as_ref())?;
                self.results(columns, usage, &mut arm)?;
                if usage == Usage::Existence
                    && group_by.is_none()
                    && let [_, ResultColumn::Star] = columns
                {
                    // Otherwise, a lookup would store every column.
                    arm.columns.iter_mut().for_each(|column| column.value.sql = "NULL".into());
                }
                let results_end = self.references.len();
                self.scope().is_filtering = true;
                self.finish_from(pieces)?;
                if let Some(condition) = where_clause {
                    let condition = self.filter(condition)?;
                    self.scope().block.filter.push(condition);
                }
                self.scope().is_filtering = false;
                let filter = results_end..self.references.len();
                let mut groups = self.exprs(group_by.unwrap_or_default())?;
                let having = having.map(|condition| self.filter(condition)).transpose()?;
                if !groups.is_empty() {
                    if usage == Usage::Result {
                        let results = arm.columns.iter_mut().map(|column| &mut column.value);
                        self.offer_grouping(filter, results.chain(&mut groups));
                    }
                    arm.tail += &format!(" GROUP BY {}", comma_separated(&groups));
                }
                arm.tail.extend(having.map(|condition| format!(" HAVING {condition}")));
                arm.tail += &self.named_windows(window_clause.unwrap_or_default())?;
                let is_distinct = *distinctness == Some(Distinctness::Distinct);
                arm.head += if is_distinct { "DISTINCT " } else { "" };
                // A row that stands for several events has no single time in nanoseconds.
                for column in arm.columns.iter_mut().filter(|_| is_distinct || group_by.is_some()) {
                    column.value.nanos_sql = None;
                }
            }
        }
        arm.scope = self.scopes.pop().unwrap_or_default();
        Ok(arm)
    }

    pub(super) fn values(
        &mut self,
        rows: impl Iterator<Item = &'a [Expr<'a>]>,
    ) -> Result<Relation> {
        let mut rows = rows.map(|row| self.exprs(row)).collect::<Result<Vec<_>>>()?;
        if rows.iter().any(|row| row.len() != rows[0].len()) {
            return Err(syntax_error("all VALUES must have the same number of terms", None));
        }
        for index in 0..rows[0].len() {
            let mut branches = Vec::from_iter(rows.iter_mut().map(|row| &mut row[index]));
            unify(&mut branches, Choice::Conditional)?;
        }
        let column = |index: usize| {
            let name = format!("column{}", index + 1);
            let mut value = Operand::one_of(name.clone(), rows.iter().map(|row| &row[index]));
            value.column_collation = rows[0][index].explicit_collation;
            Column { name, value, alias: self.unique_name(""), ..Column::default() }
        };
        let columns = (0..rows[0].len()).map(column).collect();
        let rows: Vec<String> = rows.iter().map(|row| comma_separated(row)).collect();
        Ok(Relation {
            sql: format!("VALUES ({})", rows.join("), (")),
            columns,
            ..Relation::default()
        })
    }

    fn results(
        &mut self,
        results: &'a [ResultColumn<'a>],
        usage: Usage,
        arm: &mut Arm,
    ) -> Result<()> {
        let (mut aliases, start) = (Vec::new(), self.references.len());
        for (result, text) in self.statement.results(results) {
            match result {
                ResultColumn::Star => self.star(None, arm)?,
                ResultColumn::TableStar(table) => self.star(Some(table.0), arm)?,
                ResultColumn::Expr(expr, None) => {
                    let (value, alias) = (self.term(expr)?, self.unique_name(""));
                    let name = self.column_name(expr, usage)?.unwrap_or_else(|| text.to_string());
                    arm.columns.push(Column { name, value, alias, ..Column::default() });
                }
                ResultColumn::Expr(expr, Some(As::As(name) | As::Elided(name))) => {
                    let name = self.statement.name(name.0).text;
                    let (value, alias) = (self.term(expr)?, self.unique_name(&name));
                    aliases.push(Alias {
                        name: name.clone(),
                        value: Operand {
                            sql: alias.clone(),
                            table_column: None,
                            data_of: None,
                            is_constant: false,
                            fields: Vec::new(),
                            ..value.clone()
                        },
                    });
                    arm.columns.push(Column { name, value, alias, ..Column::default() });
                }
            }
        }
        let selected = self.references[start..].iter().filter(|used| used.is_attribute);
        self.scope().selected_attributes = selected.map(|used| used.name.clone()).collect();
        self.scope().aliases = aliases;
        Ok(())
    }

    /// The name of a result that is a plain column.
    fn column_name(&mut self, expr: &'a Expr<'a>, usage: Usage) -> Result<Option<String>> {
        let (table, name) = match unparenthesized(expr) {
            Expr::Collate(inner, _) if usage != Usage::Result => {
                return self.column_name(inner, usage);
            }
            Expr::Id(name) => (None, name.0),
            Expr::Qualified(table, name) | Expr::DoublyQualified(_, table, name) => {
                (Some(table.0), name.0)
            }
            _ => return Ok(None),
        };
        match usage {
            Usage::Result => Ok(self.column(table, name)?.1),
            _ => Ok(Some(self.statement.name(name).text)),
        }
    }

    fn star(&mut self, table: Option<&'a str>, arm: &mut Arm) -> Result<()> {
        let table = table.map(|table| self.statement.name(table));
        let mut columns = self.scope().columns.clone();
        self.charge_columns(&columns)?;
        columns.retain(|column| match &table {
            _ if column.rank == Rank::RowId => false,
            Some(table) => column.table.eq_ignore_ascii_case(&table.text),
            None => !column.is_merged,
        });
        if let Some(table) = table.filter(|_| columns.is_empty()) {
            return Err(unknown_table(&table.text, table.at));
        }
        for mut column in columns {
            column.name = column.title.take().unwrap_or(column.name);
            let (list, rank) = match column.is_hidden {
                true => (&mut arm.hidden, Rank::Inherited),
                false => (&mut arm.columns, Rank::Ordinary),
            };
            let alias = self.unique_name("");
            list.push(Column { table: String::new(), is_merged: false, rank, alias, ..column });
        }
        Ok(())
    }

    /// In ORDER BY, result columns come first. A compound query can sort by nothing else.
    /// Also returns the index of the result column that the term names.
    fn order_term(
        &mut self,
        term: &'a SortedColumn<'a>,
        arms: &mut [Arm],
    ) -> Result<(String, Option<usize>)> {
        let (expr, collation) = match unparenthesized(&term.expr) {
            Expr::Collate(inner, name) => {
                (unparenthesized(inner), format!(" COLLATE {}", self.collation_name(name)?))
            }
            expr => (expr, String::new()),
        };
        let suffix = collation + &direction(term);
        let is_direct = arms.len() == 1 || matches!(expr, Expr::Literal(Literal::Numeric(_)));
        let is_compound = arms.len() > 1;
        let by_column = |arm: &Arm, index: usize| {
            let key = sort_key(&arm.columns[index].value).filter(|_| !is_compound);
            (key.unwrap_or_else(|| (index + 1).to_string()) + &suffix, Some(index))
        };
        for arm in arms {
            self.charge(arm.columns.iter().map(|column| column.value.sql.len()).sum())?;
            if let Expr::Id(name) = expr {
                let name = self.statement.name(name.0).text;
                let alias = arm.scope.aliases.iter().find(|a| a.name.eq_ignore_ascii_case(&name));
                let is_named = |column: &Column| match alias {
                    Some(alias) => column.alias == alias.value.sql,
                    None => column.name.eq_ignore_ascii_case(&name),
                };
                if let Some(index) = arm.columns.iter().position(is_named) {
                    return Ok(by_column(arm, index));
                }
            }
            let (depth, ctes) = (self.scopes.len(), self.ctes.len());
            self.scopes.push(std::mem::take(&mut arm.scope));
            let value = self.expr(expr);
            arm.scope = self.scopes.drain(depth..).next().unwrap_or_default();
            self.ctes.truncate(ctes);
            if is_direct {
                let value = value?;
                let position = match (expr, value.value_type) {
                    (
                        Expr::Literal(_),
                        ValueType::Constant { value: number, is_integer: true, .. },
                    ) if !value.sql.starts_with('?') => {
                        (number as usize).checked_sub(1).filter(|index| *index < arm.columns.len())
                    }
                    _ => None,
                };
                return Ok(match position {
                    Some(index) => by_column(arm, index),
                    None => (sort_key(&value).unwrap_or(value.sql) + &suffix, None),
                });
            }
            let Ok(value) = value else { continue };
            self.charge(value.sql.len() * arm.columns.len())?;
            if let Some(index) =
                arm.columns.iter().position(|c| is_same_sql(&c.value.sql, &value.sql))
            {
                return Ok(by_column(arm, index));
            }
        }
        Err(syntax_error("an ORDER BY term does not match any column in the result set", None))
    }

    pub(super) fn limit(&mut self, limit: &'a Limit<'a>) -> Result<String> {
        let (first, separator) = match &limit.expr {
            Expr::Binary(first, Operator::Or, Expr::Id(id)) if id.0 == LIMIT_COMMA => (*first, ","),
            first => (first, " OFFSET"),
        };
        let mut sql = format!(" LIMIT {}", self.expr(first)?.sql);
        if let Some(second) = &limit.offset {
            sql += &format!("{separator} {}", self.expr(second)?.sql);
        }
        Ok(sql)
    }
}

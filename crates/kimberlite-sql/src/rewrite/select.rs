//! Queries: their clauses, compound operators, and the columns that they pass on.

use sqlite3_parser::ast::{
    As, CompoundOperator, Distinctness, Expr, Limit, Literal, Materialized, OneSelect, Operator,
    ResultColumn, Select, SortedColumn,
};

use super::branches::{Choice, sort_key, unify};
use super::decimals::{as_number, decimal};
use super::digits::{Digits, Need, comparable, opened};
use super::expressions::{direction, keywords, site, unparenthesized};
use super::field_indexes::exported_data;
use super::grouping::only_key;
use super::operand::{Operand, trees};
use super::selections::Selection;
use super::state::{Alias, Column, Cte, Rank, Relation, Rewriter, Scope, Usage};
use super::types::Type;
use crate::errors::{Result, syntax_error, unknown_table};
use crate::interface::Index;
use crate::planner::Estimate;
use crate::syntax::{LIMIT_COMMA, quote};
use crate::tree::{ColumnFacts, Evaluation, Shape, Sql, Trait, call, sql};

/// One SELECT of a possibly compound query.
#[derive(Default)]
struct Arm {
    /// The compound operator before it.
    operator: String,
    is_distinct: bool,
    /// The clauses after the result columns. Planning adds FROM and WHERE.
    tail: Sql,
    columns: Vec<Column>,
    /// The hidden columns of the tables in `*`.
    hidden: Vec<Column>,
    scope: Scope,
}

impl Arm {
    /// Whether it may have groups, aggregates or windows. This is valid until it is planned.
    fn combines_rows(&self) -> bool {
        !self.tail.is_empty() || self.columns.iter().any(|it| it.value.sql.has(Trait::Aggregate))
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
        if let Some(limit) = select.limit {
            let limit = self.limit(limit)?;
            for selection in &mut query.selections {
                selection.qualify(None);
                selection.stops_at_data |= !self.is_supplied(&limit);
            }
            query.sql.append(limit);
        }
        if !matches!(usage, Usage::Table(_)) {
            self.keep_selections(std::mem::take(&mut query.selections));
        }
        query.estimate.is_materialized |= select.limit.is_some();
        query.estimate.has_few_rows |= select.limit.is_some();
        query.estimate.is_volatile |= query.sql.has(Trait::Random);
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
            Some(sql!("{} AS {}({})", cte.alias?, hint, cte.query.sql))
        });
        let used: Vec<Sql> = used.collect();
        if !used.is_empty() {
            query.sql = sql!("WITH {} {}", Sql::list(", ", used), query.sql);
        }
        self.collation = collation;
        Ok(query)
    }

    fn compound(&mut self, select: &'a Select<'a>, usage: Usage) -> Result<Relation> {
        let others = select.body.compounds.as_deref().unwrap_or_default();
        self.queries += others.len();
        let is_view = self.views.open.last().is_some_and(|view| std::ptr::eq(*view, select));
        // Knowing what a view's own columns need saves most statements a second walk.
        let needs = if is_view { self.views.digit_columns.clone() } else { Default::default() };
        let need_of =
            |name: &str| needs.iter().find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1);
        let mut arms = vec![self.arm(&select.body.select, usage, &|_, name| need_of(name))?];
        // The ORDER BY of a recursive query cannot have the expression that sorts written forms.
        let may_recur_written = select.order_by.is_none();
        if let Usage::Table(Some(index)) = usage {
            let has_digits = may_recur_written && !self.marks.assumed.is_empty();
            self.ctes[index].query.columns = recursive_columns(&arms[0], has_digits);
            self.widen_recursive_columns(index);
        }
        for other in others {
            let word = keywords(&other.operator);
            let need_at = |index, _: &str| {
                arms[0].columns.get(index).and_then(|it: &Column| need_of(&it.name))
            };
            let arm = self.arm(&other.select, usage, &need_at)?;
            if arm.columns.len() != arms[0].columns.len() {
                let message = format!("the SELECTs of {word} have different numbers of columns");
                return Err(syntax_error(&message, None));
            }
            arms.push(Arm { operator: format!(" {word} "), ..arm });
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
            arm.tail.append(" LIMIT 1");
        }
        let mut planned = self.plan_arm(&mut arms[0], usage, &mut order)?;
        for arm in &mut arms[1..] {
            let mut other = self.plan_arm(arm, usage, &mut Vec::new())?;
            planned.selections.append(&mut other.selections);
            planned.selections.iter_mut().for_each(|selection| selection.stops_at_data = true);
            let (all, other) = (&mut planned.estimate, other.estimate);
            (all.read, all.kept) = (all.read + other.read, all.kept + other.kept);
            all.is_ordered |= other.is_ordered;
            all.is_audited |= other.is_audited;
            all.is_volatile |= other.is_volatile;
            all.is_materialized |= other.is_materialized || !keeps_duplicates;
            all.is_projection = false;
            all.has_few_rows &= other.has_few_rows;
        }
        if usage == Usage::Result || is_view {
            self.scopes.push(std::mem::take(&mut arms[0].scope));
            self.analyze(select, &arms[0].columns);
            self.scopes.pop();
        }
        let matches_rows = others
            .iter()
            .any(|o| matches!(o.operator, CompoundOperator::Intersect | CompoundOperator::Except));
        let choice = if matches_rows { Choice::Matched } else { Choice::Conditional };
        self.unify_arms(&mut arms, usage, choice)?;
        let is_recursive = match usage {
            Usage::Table(Some(index)) => check_recursion(&self.ctes[index], &arms)?,
            _ => false,
        };
        let carries_digits = match usage {
            Usage::Result | Usage::Existence => false,
            Usage::Table(_) => may_recur_written || !is_recursive,
            _ => arms[0].columns.len() == 1,
        };
        for index in 0..arms[0].columns.len() {
            self.prepare_column(&mut arms, &mut order, index, keeps_duplicates, carries_digits)?;
        }
        let mut query = self.combine(arms, usage, keeps_duplicates, &mut planned.selections)?;
        self.learn_recursive_text(usage, is_recursive, &query.columns);
        let terms = select.order_by.unwrap_or_default().iter().zip(positions);
        let mut has_keys = false;
        for (sql, (term, position)) in order.iter_mut().zip(terms).filter(|_| !others.is_empty()) {
            if let Some(key) = position.and_then(|index| result_key(&query.columns[index].value)) {
                *sql = sql!("{}{}, {}", key, direction(term), &*sql);
                has_keys = true;
            }
        }
        if has_keys {
            // A compound query cannot sort by an expression, and a recursive one cannot be nested.
            if is_recursive {
                let message = "a recursive query cannot be ordered by decimals, or by times mixed \
                    with strings; sort outside the WITH clause";
                return Err(syntax_error(message, None));
            }
            query.sql = sql!("SELECT * FROM ({})", query.sql);
        }
        if !order.is_empty() {
            query.sql.append(sql!(" ORDER BY {}", Sql::list(", ", order)));
        }
        Ok(Relation { sql: query.sql, columns: query.columns, ..planned })
    }

    /// Converts the corresponding columns of planned SELECTs to one type.
    fn unify_arms(&mut self, arms: &mut [Arm], usage: Usage, choice: Choice) -> Result<()> {
        for index in 0..arms[0].columns.len() {
            if arms.len() == 1 && arms[0].columns[index].value.decimal_type().is_none() {
                continue;
            }
            let mut values =
                Vec::from_iter(arms.iter().map(|arm| arm.columns[index].value.clone()));
            unify(&mut Vec::from_iter(&mut values), choice)?;
            for (arm, value) in arms.iter_mut().zip(values) {
                let value = as_number(&value).filter(|_| usage == Usage::Result).unwrap_or(value);
                arm.columns[index].facts = match value.sql == arm.columns[index].value.sql {
                    true => arm.columns[index].facts,
                    false => ColumnFacts::default(),
                };
                self.replace_result(arm, &mut [], index, value)?;
            }
        }
        Ok(())
    }

    /// Gives a result column of a planned SELECT another value.
    fn replace_result(
        &mut self,
        arm: &mut Arm,
        order: &mut [Sql],
        index: usize,
        value: Operand,
    ) -> Result<()> {
        let column = &mut arm.columns[index];
        if value.sql != column.value.sql {
            // In the SELECT's own clauses, the alias still means the original value. GROUP BY would
            // take a bare integer for a position.
            let original = match column.value.is_constant {
                true => call!("ifnull", &column.value.sql, "NULL"),
                false => column.value.sql.clone(),
            };
            for clause in order.iter_mut().chain([&mut arm.tail]).filter(|it| it.has(Trait::Name)) {
                let uses = clause.size() / column.alias.len().max(1);
                self.charge(uses.saturating_mul(original.size()))?;
                *clause = clause.inline(&|it| (it == column.alias).then(|| original.clone()));
            }
        }
        column.value = value;
        Ok(())
    }

    /// Replaces a column by its written form if an enclosing query needs that, and decides how the
    /// column takes part in the search for duplicate rows.
    fn prepare_column(
        &mut self,
        arms: &mut [Arm],
        order: &mut [Sql],
        index: usize,
        keeps_duplicates: bool,
        carries_digits: bool,
    ) -> Result<()> {
        let values = || arms.iter().map(|arm| &arm.columns[index].value);
        // A real blob could not be told from the digits of a number.
        let carries_digits = carries_digits && values().all(|it| it.value_type != Type::Blob);
        let need = values().filter_map(|value| value.digits.need).max().filter(|_| carries_digits);
        let collation = values().find_map(Operand::collation);
        for arm in arms {
            let mut value = arm.columns[index].value.clone();
            let is_compared = arm.is_distinct || !keeps_duplicates;
            if !carries_digits {
                value.digits = Digits::default();
            }
            value.sql = match need.filter(|_| is_compared) {
                Some(need) => comparable(&value.written(), need, collation),
                None => value.written(),
            };
            value.sources.has_real |= is_compared && matches!(need, Some(Need::Value(_)));
            value.nanos.take_if(|_| is_compared);
            if !keeps_duplicates {
                value.forget_index();
            }
            self.replace_result(arm, order, index, value)?;
        }
        Ok(())
    }

    /// Plans the joins of a SELECT once all uses of its tables are known.
    fn plan_arm(&mut self, arm: &mut Arm, usage: Usage, order: &mut Vec<Sql>) -> Result<Relation> {
        let width = arm.columns.len();
        if let Usage::Table(_) = usage {
            arm.columns.append(&mut arm.hidden);
        }
        let is_grouped = arm.combines_rows() || arm.is_distinct;
        let is_total =
            |it: &Column| it.value.sql.has(Trait::Aggregate) && !it.value.sql.has(Trait::Query);
        let is_one_row = arm.tail.is_empty() && arm.columns.iter().any(is_total);
        let has_groups =
            !arm.tail.is_empty() || arm.is_distinct || self.statement.words.contains_key("over");
        order.push(std::mem::take(&mut arm.tail));
        let is_table = matches!(usage, Usage::Table(_));
        let mut planned = self.plan_scope(&arm.scope, &mut arm.columns, order, is_table)?;
        arm.tail = sql!("{}{}", std::mem::take(&mut planned.sql), order.pop().unwrap_or_default());
        planned.selections.iter_mut().for_each(|selection| selection.stops_at_data |= has_groups);
        arm.hidden = arm.columns.split_off(width);
        if is_grouped || !is_table {
            arm.columns.iter_mut().chain(&mut arm.hidden).for_each(|it| it.value.forget_index());
        }
        let estimate = &mut planned.estimate;
        if is_grouped {
            (estimate.read, estimate.kept) = (estimate.read / 4.0, estimate.kept / 4.0);
        }
        estimate.is_materialized |= is_grouped;
        estimate.has_few_rows |= is_one_row;
        estimate.is_projection &=
            order.is_empty() && !arm.columns.iter().any(|c| c.value.sql.has(Trait::Query));
        Ok(planned)
    }

    fn combine(
        &mut self,
        arms: Vec<Arm>,
        usage: Usage,
        keeps_duplicates: bool,
        selections: &mut [Selection],
    ) -> Result<Relation> {
        let is_table = matches!(usage, Usage::Table(_));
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
                self.charge(selections.len())?;
                selections.iter_mut().for_each(|it| it.rename(&other.alias, &first.alias));
                let index = facts.index.min(other.facts.index).min(Index::Selective);
                let may_fail = facts.may_fail || other.facts.may_fail;
                facts = ColumnFacts { index, evaluation: Evaluation::Shared, may_fail };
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
                        nanos: None,
                        ..value
                    },
                }
            });
            let literal =
                Some(first.value.sql.clone()).filter(|it| arms.len() == 1 && it.is_string());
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
            let distinct = if arm.is_distinct { "DISTINCT " } else { "" };
            let list = Sql::list(", ", list.into_iter().chain(extras));
            sql!("{}SELECT {}{}{}", &arm.operator, distinct, list, &arm.tail)
        });
        let sql = Sql::list("", sql);
        self.charge(sql.size())?;
        Ok(Relation { sql, columns, ..Relation::default() })
    }

    /// Adds a column to each SELECT's result list, followed by its time in nanoseconds if an
    /// enclosing query needs that. Returns the column, which [`Column::convert`] must complete.
    pub(super) fn export(&mut self, parts: &[&Column], lists: &mut [Vec<Sql>]) -> Operand {
        let (first, id) = (&parts[0].value, self.next_id());
        let values = || parts.iter().map(|part| &part.value);
        let has_one_type = values().all(|value| value.value_type == first.value_type);
        let has_nanos =
            self.hints.needs_nanos && has_one_type && values().all(|it| it.nanos.is_some());
        let nanos = has_nanos.then(|| Sql::from(quote(&format!("precise#{id}"))));
        for (Column { value, alias, .. }, list) in parts.iter().zip(&mut *lists) {
            list.push(sql!("{} AS {}", &value.sql, alias));
            let named = value.nanos.iter().zip(&nanos);
            list.extend(named.map(|(sql, alias)| sql!("{} AS {}", sql, alias)));
        }
        let operands = Vec::from_iter(values());
        let (field, data_of) = (self.export_field(&operands, lists), exported_data(&operands));
        let agrees = values().all(|value| value.declared_type == first.declared_type);
        let name = || Sql::from(&parts[0].alias);
        let merged = Operand::one_of(name(), values(), name);
        let is_stored = has_one_type && first.value_type == Type::StoredInteger;
        Operand {
            value_type: if is_stored { first.value_type } else { merged.value_type },
            declared_type: if agrees { first.declared_type } else { "" },
            column_collation: first.collation().or(Some("BINARY")),
            is_exported: true,
            field,
            data_of,
            nanos,
            ..merged
        }
    }

    /// `need_of` says what a view needs the digits of a result for, given its index and alias.
    fn arm(
        &mut self,
        select: &'a OneSelect<'a>,
        usage: Usage,
        need_of: &dyn Fn(usize, &str) -> Option<Need>,
    ) -> Result<Arm> {
        let mut arm = Arm::default();
        match select {
            OneSelect::Values(rows) => {
                self.enter(None)?;
                let values = self.values(rows.iter().map(|row| &row[..]))?;
                (arm.tail, arm.columns) = (sql!(" FROM ({})", values.sql), values.columns);
                arm.columns.iter_mut().for_each(Column::convert);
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
                self.results(columns, usage, need_of, &mut arm)?;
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
                    arm.columns.iter().enumerate().for_each(|it| group_by_digits(&mut groups, it));
                    if usage == Usage::Result {
                        let results = arm.columns.iter_mut().map(|column| &mut column.value);
                        self.offer_grouping(filter, results.chain(&mut groups));
                    }
                    self.scope().group_key = Some(only_key(&groups, &arm.columns));
                    arm.tail.append(sql!(" GROUP BY {}", Sql::list(", ", trees(&groups))));
                }
                if let Some(condition) = having {
                    arm.tail.append(sql!(" HAVING {}", condition));
                }
                if let Some(windows) = window_clause {
                    arm.tail.append(self.named_windows(windows)?);
                }
                arm.is_distinct = *distinctness == Some(Distinctness::Distinct);
                // A row that stands for several events has no single time in nanoseconds.
                for Column { value, .. } in &mut arm.columns {
                    value.nanos.take_if(|_| arm.is_distinct || group_by.is_some());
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
            let (sql, all) = (Sql::from(&name), rows.iter().map(|row| &row[index]));
            let mut value = Operand::one_of(sql.clone(), all, || sql);
            value.column_collation = rows[0][index].explicit_collation;
            Column { name, value, alias: self.unique_name(""), ..Column::default() }
        };
        let columns: Vec<Column> = (0..rows[0].len()).map(column).collect();
        let cell = |(value, column): (&Operand, &Column)| match column.value.digits.written {
            Some(_) => value.written(),
            None => value.sql.clone(),
        };
        let rows =
            Sql::list(", ", rows.iter().map(|row| Sql::row(row.iter().zip(&columns).map(cell))));
        Ok(Relation { sql: sql!("VALUES {}", rows), columns, ..Relation::default() })
    }

    fn results(
        &mut self,
        results: &'a [ResultColumn<'a>],
        usage: Usage,
        need_of: &dyn Fn(usize, &str) -> Option<Need>,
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
                    let need = need_of(arm.columns.len(), &name);
                    self.marks.assumed.extend(need.map(|need| (site(unparenthesized(expr)), need)));
                    let (value, alias) = (self.term(expr)?, self.unique_name(&name));
                    aliases.push(Alias {
                        name: name.clone(),
                        value: Operand {
                            sql: Sql::name(&alias),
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
    ) -> Result<(Sql, Option<usize>)> {
        let (expr, collation) = match unparenthesized(&term.expr) {
            Expr::Collate(inner, name) => {
                (unparenthesized(inner), Some(self.collation_name(name)?))
            }
            expr => (expr, None),
        };
        let sorted = |key: Sql| {
            let collated = collation.map(|name| key.within(Shape::Collate(name)));
            sql!("{}{}", collated.unwrap_or(key), direction(term))
        };
        let is_direct = arms.len() == 1 || matches!(expr, Expr::Literal(Literal::Numeric(_)));
        let is_compound = arms.len() > 1;
        let by_column = |arm: &Arm, index: usize| {
            let value = &arm.columns[index].value;
            // The column will hold its written form, unless DISTINCT turns that into text.
            let is_text = arm.is_distinct && value.digits.need == Some(Need::Text);
            let own = (value.digits.written.is_some() && !is_text).then(|| value.sql.clone());
            let key = sort_key(value).or(own).filter(|_| !is_compound);
            (sorted(key.unwrap_or_else(|| (index + 1).into())), Some(index))
        };
        for arm in arms {
            self.charge(arm.columns.iter().map(|column| column.value.sql.size()).sum())?;
            if let Expr::Id(name) = expr {
                let name = self.statement.name(name.0).text;
                let alias = arm.scope.aliases.iter().find(|a| a.name.eq_ignore_ascii_case(&name));
                let is_named = |column: &Column| match alias {
                    Some(alias) => Sql::name(&column.alias) == alias.value.sql,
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
                    (Expr::Literal(_), Type::Constant(number))
                        if number.is_integer && value.sql.as_parameter().is_none() =>
                    {
                        (number.value as usize)
                            .checked_sub(1)
                            .filter(|index| *index < arm.columns.len())
                    }
                    _ => None,
                };
                return Ok(match position {
                    Some(index) => by_column(arm, index),
                    None => (sorted(sort_key(&value).unwrap_or(value.sql)), None),
                });
            }
            let Ok(value) = value else { continue };
            self.charge(value.sql.size() * arm.columns.len())?;
            if let Some(index) = arm.columns.iter().position(|c| c.value.sql == value.sql) {
                return Ok(by_column(arm, index));
            }
        }
        Err(syntax_error("an ORDER BY term does not match any column in the result set", None))
    }

    pub(super) fn limit(&mut self, limit: &'a Limit<'a>) -> Result<Sql> {
        let (first, separator) = match &limit.expr {
            Expr::Binary(first, Operator::Or, Expr::Id(id)) if id.0 == LIMIT_COMMA => (*first, ","),
            first => (first, " OFFSET"),
        };
        let mut sql = sql!(" LIMIT {}", self.expr(first)?.sql);
        if let Some(second) = &limit.offset {
            sql.append(sql!("{} {}", separator, self.expr(second)?.sql));
        }
        Ok(sql)
    }
}

/// The key by which a compound query sorts a result column before the column itself decides.
fn result_key(column: &Operand) -> Option<Sql> {
    let mut value = column.clone();
    value.open();
    // A written real is a blob, which would sort after strings, so this key sorts the numbers. It
    // is infinity for every string, which leaves their order to the ORDER BY term's collation.
    let number = column.digits.written.as_ref().map(|_| call!("min", opened(&column.sql), "9e999"));
    sort_key(&value).or(number)
}

/// Makes the GROUP BY terms that denote a result column keep apart what its written form does.
fn group_by_digits(groups: &mut [Operand], (index, Column { value, alias, .. }): (usize, &Column)) {
    let Some(written) = &value.digits.written else { return };
    let (alias, position) = (Sql::name(alias), (index + 1).to_string());
    for key in groups {
        if key.sql == value.sql || key.sql == alias || key.sql.as_literal() == Some(&position) {
            let need = value.digits.need.unwrap_or(Need::Value(0));
            key.sql = comparable(written, need, value.collation());
        }
    }
}

/// A recursive reference has the first SELECT's columns, but any values, except for the decimals
/// of views. If the statement `has_digits`, these values may be written forms.
fn recursive_columns(first: &Arm, has_digits: bool) -> Vec<Column> {
    let column = |column: &Column| {
        let (sql, own) = (
            if column.is_hidden { Sql::default() } else { Sql::from(&column.alias) },
            &column.value,
        );
        let value = match own.decimal_type().filter(|_| as_number(own).is_none()) {
            Some(own) => decimal(sql, own),
            None if own.value_type == Type::Blob => Operand::new(sql, Type::Blob),
            None => {
                let mut digits = own.digits.clone();
                digits.written = (has_digits && !column.is_hidden).then(|| sql.clone());
                let value_type = own.value_type.or(Type::Untyped);
                Operand { digits, ..Operand::new(sql, value_type).scaled_like([own]) }
            }
        };
        let value = Operand { sources: own.sources, ..value };
        Column { value, facts: ColumnFacts::default(), ..column.clone() }
    };
    first.columns.iter().chain(&first.hidden).map(column).collect()
}

/// Returns whether a common table expression reads itself. If so, its decimals must keep the scale
/// that its [`recursive_columns`] have.
fn check_recursion(cte: &Cte<'_>, arms: &[Arm]) -> Result<bool> {
    let own = cte.alias.as_deref().map(Sql::name).unwrap_or_default();
    let is_recursive = arms.iter().flat_map(|arm| &arm.scope.block.sources).any(|it| it.sql == own);
    let scale = |column: &Column| column.value.decimal_type().map(|own| own.scale);
    let mut pairs = cte.query.columns.iter().zip(&arms[0].columns).filter(|_| is_recursive);
    match pairs.find(|(assumed, found)| scale(assumed).is_some_and(|it| Some(it) != scale(found))) {
        None => Ok(is_recursive),
        Some((Column { name, .. }, _)) => {
            let advice = "gains digits in each step of the recursion; round it to its first scale";
            Err(syntax_error(&format!("the decimal {name} {advice}"), None))
        }
    }
}

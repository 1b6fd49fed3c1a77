//! Generates comparisons. BETWEEN, IN, CASE and row values are defined by their expansions, and
//! keep their short form where that means the same.

use std::borrow::Cow;
use std::slice;

use sqlite3_parser::ast::Expr;

use super::branches::{Choice, sort_key, unify};
use super::bytes;
use super::coercion::{
    Method, Pair, coerce, collated, is_date_prefix, is_text_and_id, may_have_booleans, whole_day,
};
use super::expressions::unparenthesized;
use super::field_indexes::keeps_key;
use super::labels;
use super::operand::{Operand, labeled_in, trees};
use super::state::{Column, Relation, Rewriter, Usage};
use super::strict;
use super::types::Type;
use crate::errors::{Result, syntax_error};
use crate::interface::Comparison::{self, *};
use crate::interface::SortType;
use crate::planner::MAX_ALTERNATIVES;
use crate::tree::{Compared, Membership, Shape, Sortable, Sought, Sql, Trait, call, sql};

/// How the items of a list are compared.
#[derive(Clone, Copy, PartialEq)]
enum Search {
    Direct,
    ByValue { has_booleans: bool },
}

/// Adds items of IN to the list for a converted left operand and a kind of search.
fn add_to_list(lists: &mut Vec<((Sql, Search), Vec<Sql>)>, key: (Sql, Search), items: Vec<Sql>) {
    // Unusual lists may convert it in many ways, and earlier ones need not be shared.
    match lists.iter_mut().rev().take(MAX_ALTERNATIVES).find(|list| list.0 == key) {
        Some((_, values)) => values.extend(items),
        None => lists.push((key, items)),
    }
}

impl<'a> Rewriter<'a> {
    fn pair(&mut self, left: &Operand, comparison: Comparison, right: &Operand) -> Result<Pair> {
        self.charge(left.sql.size() + right.sql.size())?;
        for (column, constant) in [(left, right), (right, left)] {
            let has_fraction = || constant.time().is_some_and(|time| time.has_fraction());
            self.learned.needs_nanos |= column.is_exported && has_fraction();
        }
        let labeled = labeled_in([left, right]);
        if labeled.is_empty() {
            return coerce(left, comparison, right);
        }
        let [left, right] = [left, right].map(|side| labels::resolved(side, comparison, &labeled));
        self.charge(left.sql.size() + right.sql.size())?;
        coerce(&left, comparison, &right)
    }

    /// A parameter that is compared with a string attribute has the same plan for every string.
    pub(super) fn note_plain_string(&mut self, column: &Operand, value: &Operand) {
        let is_parameter = value.string.is_some() && value.sql.as_parameter().is_some();
        self.plan.interpreted_strings -=
            usize::from(is_parameter && column.value_type == Type::Label);
    }

    pub(super) fn compare(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Result<Sql> {
        if !left.fields.is_empty() || !right.fields.is_empty() {
            return self.compare_rows(left, comparison, right);
        } else if let (Is | IsNot, Some("true" | "false")) = (comparison, right.sql.as_literal()) {
            return Ok(left.checked().infix(comparison.symbol(), &right.sql));
        } else if let Some(sql) = self.equals_labeled(left, comparison, right) {
            self.charge(sql.size())?;
            return Ok(sql);
        } else if comparison.is_equality()
            && let Some(pairs) = bytes::alternatives(left, right)?
        {
            return self.compare_each(pairs.iter().map(|[a, b]| (a, b)), comparison, ["OR", "AND"]);
        } else if comparison == Equal && is_text_and_id(left, right) {
            return self.equals_id(left, right);
        } else if comparison == Equal && is_text_and_id(right, left) {
            return self.equals_id(right, left);
        }
        let pair = self.pair(left, comparison, right)?;
        if let Some(range) = self.day_range(left, comparison, right) {
            return Ok(range);
        }
        let is_direct = pair.method == Method::Direct;
        let has_booleans = may_have_booleans(left, right);
        let mut sql = match pair.method {
            Method::Range(_) => return Ok(pair.condition(comparison, false)),
            Method::ByValue if !comparison.is_equality() => {
                let has_date_prefix = is_date_prefix(left) || is_date_prefix(right);
                let checks = strict::rank_checks(left, right, has_date_prefix).bits();
                let order = call!("kimberlite_rank", &pair.left, &pair.right, checks);
                order.infix(comparison.symbol(), "0")
            }
            _ => pair.condition(comparison, has_booleans),
        };
        if comparison == Equal {
            self.note_seek(&mut sql, left, &pair.left, Sought::Values(vec![pair.right.clone()]));
            self.note_seek(&mut sql, right, &pair.right, Sought::Values(vec![pair.left.clone()]));
        }
        let sortable = [(left, &pair.left), (right, &pair.right)].map(|(operand, sql)| {
            let sort_type = operand.sort_type().filter(|_| operand.sql == *sql)?;
            Some(Sortable { sort_type, is_converted: operand.is_converted })
        });
        let is_numeric = left.value_type.is_numeric() && right.value_type.is_numeric();
        // A lookup that replaces the test lets booleans equal their words.
        let is_by_value = !is_direct && has_booleans || is_numeric;
        let is_dated = [left, right].iter().all(|side| side.value_type == Type::Date);
        let order = is_numeric.then_some(SortType::Real).or(is_dated.then_some(SortType::Date));
        let order = order.filter(|_| is_direct);
        let sides = [pair.left, pair.right];
        let operands = [left.sql.clone(), right.sql.clone()];
        sql.meaning_mut().compared =
            Some(Compared { sides, operands, comparison, is_direct, is_by_value, sortable, order });
        Ok(sql)
    }

    /// `text = id`. Either index can serve SQLite's own test, for which `007` is also 7.
    fn equals_id(&mut self, text: &Operand, id: &Operand) -> Result<Sql> {
        let untyped = Operand { value_type: Type::Untyped, ..text.clone() };
        let as_numbers = self.compare(&untyped, Equal, id)?;
        let as_strings = text.sql.within(Shape::Bare).infix("=", id.as_written());
        Ok(as_numbers.infix("AND", as_strings))
    }

    /// Joins tests for equality with the first operator, and tests for inequality with the second.
    fn compare_each<'o>(
        &mut self,
        pairs: impl Iterator<Item = (&'o Operand, &'o Operand)>,
        comparison: Comparison,
        operators: [&'static str; 2],
    ) -> Result<Sql> {
        let terms = pairs.map(|(a, b)| self.compare(a, comparison, b));
        let operator = operators[usize::from(!matches!(comparison, Equal | Is))];
        Ok(Sql::balanced(&terms.collect::<Result<Vec<_>>>()?, operator))
    }

    fn compare_rows(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Result<Sql> {
        if left.fields.len() != right.fields.len() {
            return Err(syntax_error("row value misused", Some(left.at)));
        }
        let fields = || left.fields.iter().zip(&right.fields);
        // The planner finds keys only in comparisons of single values.
        let may_join = matches!(comparison, Equal | Is)
            && [left, right].iter().all(|row| row.sql.has_mentions() && !row.sql.has(Trait::Query));
        let mut is_plain = !may_join;
        for (a, b) in fields() {
            let pair = self.pair(a, comparison, b)?;
            is_plain &= pair.method == Method::Direct && pair.left == a.sql && pair.right == b.sql;
            is_plain &= !comparison.is_equality() || bytes::alternatives(a, b)?.is_none();
        }
        if is_plain || left.is_volatile() || right.is_volatile() {
            if !is_plain && fields().any(|(a, b)| a.decimal_type().or(b.decimal_type()).is_some()) {
                let message = "a row value with a decimal cannot call random; compare its fields";
                return Err(syntax_error(message, Some(left.at)));
            }
            return Ok(left.sql.infix(comparison.symbol(), &right.sql));
        }
        let (strict, weak) = match comparison {
            Less | LessOrEqual => (Less, LessOrEqual),
            Greater | GreaterOrEqual => (Greater, GreaterOrEqual),
            _ => return self.compare_each(fields(), comparison, ["AND", "OR"]),
        };
        let mut sql = Sql::default();
        for (a, b) in fields().rev() {
            self.charge(sql.size())?;
            sql = if sql.is_empty() {
                self.compare(a, comparison, b)?
            } else {
                // A NULL field makes the result NULL, whatever follows. `weak` allows a range scan.
                let (weak, strict) = (self.compare(a, weak, b)?, self.compare(a, strict, b)?);
                weak.infix("AND", sql!("CASE {} WHEN 1 THEN 1 WHEN 0 THEN {} END", strict, sql))
            };
        }
        Ok(sql)
    }

    pub(super) fn between(
        &mut self,
        value: &'a Expr<'a>,
        low: &'a Expr<'a>,
        high: &'a Expr<'a>,
    ) -> Result<Sql> {
        let (value, low, high) = (self.expr(value)?, self.expr(low)?, self.expr(high)?);
        let is_one_day = low.time().is_some_and(|low| low.is_date() && Some(low) == high.time());
        if is_one_day && value.value_type.instant().is_some() {
            return Err(whole_day(&value, &low));
        } else if value.is_volatile() {
            let are_numbers = [&low, &high].iter().all(|it| it.value_type.is_plain_number());
            let value = if are_numbers && value.may_be_no_number() {
                Operand::new(value.checked().cast("NUMERIC"), Type::Number)
            } else {
                value
            };
            let (low, high) =
                (self.pair(&value, GreaterOrEqual, &low)?, self.pair(&value, LessOrEqual, &high)?);
            let value = if value.decimal_type().is_some() { low.left } else { value.sql };
            return Ok(sql!("({} BETWEEN {} AND {})", value, low.right, high.right));
        }
        let low = self.compare(&value, GreaterOrEqual, &low)?;
        Ok(low.infix("AND", self.compare(&value, LessOrEqual, &high)?))
    }

    pub(super) fn case(
        &mut self,
        base: Option<&'a Expr<'a>>,
        branches: &'a [(Expr<'a>, Expr<'a>)],
        otherwise: Option<&'a Expr<'a>>,
    ) -> Result<Operand> {
        let mut base = base.map(|base| self.expr(base)).transpose()?;
        let volatile = base.take_if(|base| base.is_volatile()).unwrap_or_default();
        let (mut keywords, mut results) = (Vec::new(), Vec::new());
        for (when, then) in branches {
            let (when, then) = (self.expr(when)?, self.expr(then)?);
            let condition = match &base {
                Some(base) => self.compare(base, Equal, &when)?,
                None if volatile.decimal_type().is_some() => {
                    self.pair(&volatile, Equal, &when)?.right
                }
                None if volatile.sql.is_empty() => when.checked(),
                None => when.sql,
            };
            keywords.push(Sql::list(" ", ["WHEN".into(), condition, "THEN".into()]));
            results.push(then);
        }
        if let Some(otherwise) = otherwise {
            keywords.push("ELSE".into());
            results.push(self.expr(otherwise)?);
        }
        unify(&mut Vec::from_iter(&mut results), Choice::Conditional)?;
        let operand = sort_key(&volatile).unwrap_or(volatile.sql);
        let choose = |values: Vec<Sql>| {
            let mut parts = vec!["CASE".into(), operand.clone()];
            parts.extend(keywords.iter().cloned().zip(values).flat_map(<[Sql; 2]>::from));
            parts.push("END".into());
            Sql::list(" ", parts)
        };
        let write = || choose(results.iter().map(Operand::written).collect());
        Ok(Operand::one_of(choose(trees(&results)), results.iter(), write))
    }

    pub(super) fn in_list(&mut self, left: &'a Expr<'a>, items: &'a [Expr<'a>]) -> Result<Sql> {
        let left = self.expr(left)?;
        if let [only] = items
            && let Expr::Subquery(select) = unparenthesized(only)
        {
            let query = self.select(select, Usage::Value)?;
            return self.in_query(&left, query);
        } else if !left.fields.is_empty() && !items.is_empty() {
            let rows = self.values(items.iter().map(|item| match unparenthesized(item) {
                Expr::Parenthesized(fields) => &fields[..],
                other => slice::from_ref(other),
            }))?;
            return self.in_query(&left, rows);
        }
        // Items that convert the left operand in the same way share one list.
        let (mut lists, mut terms) = (Vec::new(), Vec::new());
        let (mut pairs, mut may_join) = (Vec::new(), false);
        let mut sought = left.field.as_ref().map(|_| Vec::new());
        let mut tests = Vec::new();
        for item in self.exprs(items)? {
            if items.len() == 1 && !item.is_constant {
                return self.compare(&left, Equal, &item);
            }
            match bytes::alternatives(&left, &item)? {
                Some(all) => {
                    tests.extend(all.into_iter().map(|[value, item]| (Cow::Owned(value), item)))
                }
                None => tests.push((Cow::Borrowed(&left), item)),
            }
        }
        let count = tests.len();
        for (value, item) in tests {
            if let Some((tested, forms)) = labels::forms(&left, &item) {
                self.charge(tested.size() + forms.iter().map(Sql::size).sum::<usize>())?;
                sought.iter_mut().for_each(|values| values.extend_from_slice(&forms));
                add_to_list(&mut lists, (tested, Search::Direct), forms);
                continue;
            }
            self.note_plain_string(&left, &item);
            self.note_sought_string(&left, &item);
            // Text is checked once for all integers of a long list, instead of once for each.
            let is_shared = count > MAX_ALTERNATIVES
                && left.value_type.has_text()
                && item.value_type.is_whole();
            let any_integer = is_shared.then(|| Operand { is_constant: false, ..item.clone() });
            let pair = self.pair(&value, Equal, any_integer.as_ref().unwrap_or(&item))?;
            sought.take_if(|_| !keeps_key(&left, &pair.left));
            sought.iter_mut().for_each(|values| values.push(pair.right.clone()));
            if count <= MAX_ALTERNATIVES && !matches!(pair.method, Method::Range(_)) {
                pairs.push([pair.left.clone(), pair.right.clone()]);
                may_join |= !item.is_constant;
            }
            // In a list, SQLite ignores the affinity and collation of the items.
            let is_plain = item.explicit_collation.is_none()
                && matches!(item.column_collation, None | Some("BINARY"))
                && (item.is_constant
                    || pair.method == Method::Direct
                        && (!item.value_type.is_numeric() || left.value_type.is_numeric()));
            let has_booleans = may_have_booleans(&value, &item);
            if is_plain && !matches!(pair.method, Method::Range(_)) {
                let search = match pair.method {
                    Method::Direct => Search::Direct,
                    // Strings share the set of the numbers, because none of them is a boolean.
                    _ => Search::ByValue { has_booleans: has_booleans && item.string.is_none() },
                };
                add_to_list(&mut lists, (pair.left, search), vec![pair.right]);
            } else {
                terms.push(pair.condition(Equal, has_booleans));
            }
        }
        for ((left, search), values) in lists {
            terms.push(match search {
                Search::Direct => left.infix("IN", Sql::row(values)),
                Search::ByValue { has_booleans } => {
                    let rows = sql!("VALUES ({})", Sql::list("), (", values));
                    self.in_set(vec![left], vec!["column1".into()], &rows, has_booleans)
                }
            });
        }
        let mut sql = match terms.is_empty() {
            true => left.sql.infix("IN", Sql::row([])),
            false => Sql::balanced(&terms, "OR"),
        };
        if let Some(values) = sought.filter(|values| !values.is_empty()) {
            self.note_seek(&mut sql, &left, &left.sql, Sought::Values(values));
        }
        if may_join && pairs.len() == count {
            sql.meaning_mut().membership = Some(Membership { pairs, query: None });
        }
        Ok(sql)
    }

    pub(super) fn in_query(&mut self, left: &Operand, mut query: Relation) -> Result<Sql> {
        let fields = if left.fields.is_empty() { slice::from_ref(left) } else { &left.fields };
        let (found, expected) = (query.columns.len(), fields.len());
        if found != expected {
            let message = format!("sub-select returns {found} columns - expected {expected}");
            return Err(syntax_error(&message, Some(left.at)));
        }
        self.plan.has_row_in |= expected > 1;
        let stored = Vec::from_iter(query.columns.iter().map(|column| column.value.sql.clone()));
        let mut columns = std::mem::take(&mut query.columns);
        columns.iter_mut().for_each(Column::convert);
        let columns =
            Vec::from_iter(columns.into_iter().map(|c| Operand { nanos: None, ..c.value }));
        self.in_columns(fields, &columns, &stored, &query)
    }

    /// IN for the converted `columns` of a query, whose own results are `stored`.
    fn in_columns(
        &mut self,
        fields: &[Operand],
        columns: &[Operand],
        stored: &[Sql],
        query: &Relation,
    ) -> Result<Sql> {
        let operands = || fields.iter().zip(columns);
        for (index, (field, column)) in operands().enumerate() {
            let Some(alternatives) = bytes::alternatives(field, column)? else { continue };
            if query.estimate.is_volatile || fields.iter().any(Operand::is_volatile) {
                return Err(bytes::with_random(field));
            }
            let (mut fields, mut columns) = (fields.to_vec(), columns.to_vec());
            let terms = alternatives.into_iter().map(|alternative| {
                self.charge(query.sql.size())?;
                [fields[index], columns[index]] = alternative;
                self.in_columns(&fields, &columns, stored, query)
            });
            return Ok(Sql::balanced(&terms.collect::<Result<Vec<_>>>()?, "OR"));
        }
        let mut pairs = Vec::new();
        let mut has_booleans = false;
        for (field, column) in operands() {
            let mut pair = self.pair(field, Equal, column)?;
            has_booleans |= pair.method == Method::ByValue && may_have_booleans(field, column);
            if let Method::Range(_) = pair.method {
                let right = pair.condition(Equal, false);
                pair = Pair { left: "1".into(), right, method: Method::Direct };
            }
            if let Some(name) = column.explicit_collation {
                pair.right = pair.right.within(Shape::Collate(name));
            }
            pairs.push(pair);
        }
        let is_by_value = pairs.iter().any(|pair| pair.method == Method::ByValue);
        if is_by_value {
            pairs = pairs
                .into_iter()
                .zip(operands())
                .map(|(pair, (a, b))| collated(pair, a, b))
                .collect();
        }
        let (lefts, rights): (Vec<_>, Vec<_>) =
            pairs.into_iter().map(|p| (p.left, p.right)).unzip();
        let first = [lefts[0].clone(), rights[0].clone()];
        let mut sql = if is_by_value {
            self.in_set(lefts, rights, &query.sql, has_booleans)
        } else if rights == stored {
            Sql::row(lefts).infix("IN", query.sql.subquery())
        } else {
            let converted = sql!("SELECT {} FROM ({})", Sql::list(", ", rights), &query.sql);
            Sql::row(lefts).infix("IN", converted.subquery())
        };
        if let ([left], false) = (fields, query.estimate.is_volatile) {
            self.charge(sql.size())?;
            let sought = Sought::Query { value: first[1].clone(), from: query.sql.subquery() };
            self.note_seek(&mut sql, left, &first[0], sought);
            let membership = Membership { pairs: vec![first], query: Some(query.sql.clone()) };
            sql.meaning_mut().membership = Some(membership);
        }
        Ok(sql)
    }

    /// IN by value. The subquery fills a numbered set, once unless it is correlated.
    fn in_set(
        &mut self,
        mut fields: Vec<Sql>,
        columns: Vec<Sql>,
        query: &Sql,
        has_booleans: bool,
    ) -> Sql {
        let id = self.next_id() as i64;
        let set = if has_booleans { id } else { -id };
        let add = call!("kimberlite_add", set, Sql::list(", ", columns));
        let fill = call!("kimberlite_set", set, call!("count", add));
        fields.push(sql!("SELECT {} FROM ({})", fill, query).subquery());
        Sql::call("kimberlite_in", fields)
    }
}

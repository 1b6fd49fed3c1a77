//! Generates comparisons. BETWEEN, IN, CASE and row values are defined by their expansions, and
//! keep their short form where that means the same.

use std::collections::BTreeMap;
use std::slice;

use sqlite3_parser::ast::Expr;

use super::branches::{Choice, unify};
use super::coercion::{Method, Pair, coerce, collated, is_date_prefix, whole_day};
use super::expressions::unparenthesized;
use super::field_indexes::keeps_key;
use super::operand::{Kind, Operand};
use super::state::{Relation, Rewriter, Usage};
use crate::errors::{Result, syntax_error};
use crate::interface::Comparison::{self, *};
use crate::planner::{Compared, MAX_ALTERNATIVES, Membership, Sortable, Sought};
use crate::syntax::balanced;

fn render(Pair { left, right, method }: &Pair, comparison: Comparison) -> String {
    let symbol = comparison.symbol();
    match (method, comparison) {
        (Method::Direct, _) => format!("({left} {symbol} {right})"),
        (Method::ByValue, Is | IsNot) => format!("(kimberlite_is({left}, {right}) {symbol} 1)"),
        (Method::ByValue, _) => format!("(kimberlite_order({left}, {right}) {symbol} 0)"),
        (Method::Range(last), Equal) => format!("({left} BETWEEN {right} AND {last})"),
        (Method::Range(last), _) => format!("(({left} BETWEEN {right} AND {last}) {symbol} 1)"),
    }
}

/// The left and the right operands as comma-separated lists.
fn sides(pairs: &[Pair]) -> (String, String) {
    let (left, right): (Vec<_>, Vec<_>) = pairs.iter().map(|p| (&*p.left, &*p.right)).unzip();
    (left.join(", "), right.join(", "))
}

impl<'a> Rewriter<'a> {
    fn pair(&mut self, left: &Operand, comparison: Comparison, right: &Operand) -> Result<Pair> {
        self.charge(left.sql.len() + right.sql.len())?;
        for (column, constant) in [(left, right), (right, left)] {
            let has_fraction = || constant.time().is_some_and(|time| time.has_fraction());
            self.learned.needs_nanos |= column.is_exported && has_fraction();
        }
        coerce(left, comparison, right)
    }

    /// A parameter that is compared with a string attribute has the same plan for every string.
    pub(super) fn note_plain_string(&mut self, column: &Operand, value: &Operand) {
        let is_parameter = value.string.is_some() && value.sql.starts_with('?');
        self.plan.interpreted_strings -= usize::from(is_parameter && column.kind == Kind::Label);
    }

    pub(super) fn compare(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Result<String> {
        if !left.fields.is_empty() || !right.fields.is_empty() {
            return self.compare_rows(left, comparison, right);
        } else if matches!((comparison, &*right.sql), (Is | IsNot, "true" | "false")) {
            return Ok(format!("({} {} {})", left.sql, comparison.symbol(), right.sql));
        }
        let pair = self.pair(left, comparison, right)?;
        if let Some(range) = self.day_range(left, comparison, right) {
            return Ok(range);
        }
        if pair.method == Method::ByValue
            && !comparison.is_equality()
            && !is_date_prefix(left)
            && !is_date_prefix(right)
        {
            let symbol = comparison.symbol();
            return Ok(format!("(kimberlite_rank({}, {}) {symbol} 0)", pair.left, pair.right));
        }
        let sql = render(&pair, comparison);
        if !matches!(pair.method, Method::Range(_)) {
            if comparison == Equal {
                self.note_seek(&sql, left, &pair.left, Sought::Values(vec![pair.right.clone()]));
                self.note_seek(&sql, right, &pair.right, Sought::Values(vec![pair.left.clone()]));
            }
            let sortable = [(left, &pair.left), (right, &pair.right)].map(|(operand, sql)| {
                let sort_type = operand.sort_type().filter(|_| operand.sql == *sql)?;
                Some(Sortable { sort_type, is_converted: operand.is_converted })
            });
            let (sides, is_direct) = ([pair.left, pair.right], pair.method == Method::Direct);
            let is_by_value = !is_direct || left.kind.is_numeric() && right.kind.is_numeric();
            self.charge(sql.len())?;
            self.comparisons.insert(
                sql.clone(),
                Compared { sides, comparison, is_direct, is_by_value, sortable },
            );
        }
        Ok(sql)
    }

    fn compare_rows(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Result<String> {
        if left.fields.len() != right.fields.len() {
            return Err(syntax_error("row value misused", Some(left.at)));
        }
        let fields = || left.fields.iter().zip(&right.fields);
        // The planner finds keys only in comparisons of single values.
        let may_join = matches!(comparison, Equal | Is)
            && [left, right]
                .iter()
                .all(|row| row.sql.contains('"') && !row.sql.contains("SELECT "));
        let mut is_plain = !may_join;
        for (a, b) in fields() {
            let pair = self.pair(a, comparison, b)?;
            is_plain &= pair.method == Method::Direct && pair.left == a.sql && pair.right == b.sql;
        }
        if is_plain || left.is_volatile() || right.is_volatile() {
            return Ok(format!("({} {} {})", left.sql, comparison.symbol(), right.sql));
        }
        let (strict, weak) = match comparison {
            Less | LessOrEqual => (Less, LessOrEqual),
            Greater | GreaterOrEqual => (Greater, GreaterOrEqual),
            _ => {
                let terms = fields().map(|(a, b)| self.compare(a, comparison, b));
                let operator = if matches!(comparison, Equal | Is) { "AND" } else { "OR" };
                return Ok(balanced(&terms.collect::<Result<Vec<_>>>()?, operator));
            }
        };
        let mut sql = String::new();
        for (a, b) in fields().rev() {
            self.charge(sql.len())?;
            sql = if sql.is_empty() {
                self.compare(a, comparison, b)?
            } else {
                // A NULL field makes the result NULL, whatever follows. `weak` allows a range scan.
                let (weak, strict) = (self.compare(a, weak, b)?, self.compare(a, strict, b)?);
                format!("({weak} AND CASE {strict} WHEN 1 THEN 1 WHEN 0 THEN {sql} END)")
            };
        }
        Ok(sql)
    }

    pub(super) fn between(
        &mut self,
        value: &'a Expr<'a>,
        low: &'a Expr<'a>,
        high: &'a Expr<'a>,
    ) -> Result<String> {
        let (value, low, high) = (self.expr(value)?, self.expr(low)?, self.expr(high)?);
        let is_one_day = low.time().is_some_and(|low| low.is_date() && Some(low) == high.time());
        if is_one_day && matches!(value.kind, Kind::Time { .. }) {
            return Err(whole_day(&value, &low));
        } else if value.is_volatile() {
            let (low, high) =
                (self.pair(&value, GreaterOrEqual, &low)?, self.pair(&value, LessOrEqual, &high)?);
            return Ok(format!("({} BETWEEN {} AND {})", value.sql, low.right, high.right));
        }
        let low = self.compare(&value, GreaterOrEqual, &low)?;
        Ok(format!("({low} AND {})", self.compare(&value, LessOrEqual, &high)?))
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
                None => when.sql,
            };
            keywords.push(format!("WHEN {condition} THEN"));
            results.push(then);
        }
        if let Some(otherwise) = otherwise {
            keywords.push("ELSE".into());
            results.push(self.expr(otherwise)?);
        }
        unify(&mut Vec::from_iter(&mut results), Choice::Conditional)?;
        let mut sql = format!("CASE {}", volatile.sql);
        for (keyword, result) in keywords.iter().zip(&results) {
            sql += &format!(" {keyword} {}", result.sql);
        }
        Ok(Operand::one_of(sql + " END", results.iter()))
    }

    pub(super) fn in_list(&mut self, left: &'a Expr<'a>, items: &'a [Expr<'a>]) -> Result<String> {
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
        let (mut lists, mut terms) = (BTreeMap::<_, Vec<String>>::new(), Vec::new());
        let (mut pairs, mut may_join) = (Vec::new(), false);
        let mut sought = left.field.as_ref().map(|_| Vec::new());
        for item in items {
            let item = self.expr(item)?;
            if items.len() == 1 && !item.is_constant {
                return self.compare(&left, Equal, &item);
            }
            self.note_plain_string(&left, &item);
            self.note_sought_string(&left, &item);
            let pair = self.pair(&left, Equal, &item)?;
            sought.take_if(|_| !keeps_key(&left, &pair.left));
            sought.iter_mut().for_each(|values| values.push(pair.right.clone()));
            if items.len() <= MAX_ALTERNATIVES && !matches!(pair.method, Method::Range(_)) {
                pairs.push([pair.left.clone(), pair.right.clone()]);
                may_join |= !item.is_constant;
            }
            // In a list, SQLite ignores the affinity and collation of the items.
            let is_plain = item.explicit_collation.is_none()
                && (item.is_constant
                    || pair.method == Method::Direct
                        && (!item.kind.is_numeric() || left.kind.is_numeric()));
            if is_plain && !matches!(pair.method, Method::Range(_)) {
                let list = lists.entry((pair.left, pair.method == Method::Direct));
                list.or_default().push(pair.right);
            } else {
                terms.push(render(&pair, Equal));
            }
        }
        for ((left, is_direct), values) in lists {
            terms.push(match is_direct {
                true => format!("({left} IN ({}))", values.join(", ")),
                false => {
                    self.in_set(&left, "column1", &format!("VALUES ({})", values.join("), (")))
                }
            });
        }
        let sql =
            if terms.is_empty() { format!("({} IN ())", left.sql) } else { balanced(&terms, "OR") };
        if let Some(values) = sought.filter(|values| !values.is_empty()) {
            self.note_seek(&sql, &left, &left.sql, Sought::Values(values));
        }
        if may_join && pairs.len() == items.len() {
            self.charge(sql.len())?;
            self.memberships.insert(sql.clone(), Membership { pairs, query: None });
        }
        Ok(sql)
    }

    pub(super) fn in_query(&mut self, left: &Operand, query: Relation) -> Result<String> {
        let fields = if left.fields.is_empty() { slice::from_ref(left) } else { &left.fields };
        let (found, expected) = (query.columns.len(), fields.len());
        if found != expected {
            let message = format!("sub-select returns {found} columns - expected {expected}");
            return Err(syntax_error(&message, Some(left.at)));
        }
        self.plan.has_row_in |= expected > 1;
        let columns: Vec<_> =
            query.columns.into_iter().map(|c| Operand { nanos_sql: None, ..c.value }).collect();
        let operands = || fields.iter().zip(&columns);
        let mut pairs = Vec::new();
        for (field, column) in operands() {
            let mut pair = self.pair(field, Equal, column)?;
            if let Method::Range(last) = pair.method {
                let right = format!("({} BETWEEN {} AND {last})", pair.left, pair.right);
                pair = Pair { left: "1".into(), right, method: Method::Direct };
            }
            pair.right.extend(column.explicit_collation.map(|name| format!(" COLLATE {name}")));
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
        let (operand, (left, right)) = (left, sides(&pairs));
        let sql = match pairs.iter().zip(&columns).all(|(pair, column)| pair.right == column.sql) {
            _ if is_by_value => self.in_set(&left, &right, &query.sql),
            true => format!("(({left}) IN ({}))", query.sql),
            false => format!("(({left}) IN (SELECT {right} FROM ({})))", query.sql),
        };
        if expected == 1 && !query.estimate.is_volatile {
            self.charge(sql.len())?;
            if operand.field.is_some() {
                let sought =
                    Sought::Query { value: right.clone(), from: format!("({})", query.sql) };
                self.note_seek(&sql, operand, &left, sought);
            }
            let membership = Membership { pairs: vec![[left, right]], query: Some(query.sql) };
            self.memberships.insert(sql.clone(), membership);
        }
        Ok(sql)
    }

    /// IN by value. The subquery fills a numbered set, once unless it is correlated.
    fn in_set(&mut self, left: &str, columns: &str, query: &str) -> String {
        let set = self.next_id();
        let fill = format!("kimberlite_set({set}, count(kimberlite_add({set}, {columns})))");
        format!("kimberlite_in({left}, (SELECT {fill} FROM ({query})))")
    }
}

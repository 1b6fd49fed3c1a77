//! Expressions, and the kinds of their values.

use std::fmt;

use sqlite3_parser::ast::fmt::ToTokens;
use sqlite3_parser::ast::{
    Expr, Literal, Operator, Select, SortedColumn, Type, TypeSize, UnaryOperator,
};

use super::arithmetic::{product, sum};
use super::branches::written_choice;
use super::decimals;
use super::field_indexes::path_column;
use super::operand::{Kind, NUMBER, Operand, trees};
use super::state::{Column, Rewriter, Usage};
use super::types::ValueType;
use crate::decimal::{Decimal, DecimalType};
use crate::errors::{Result, is_one_of, syntax_error};
use crate::interface::Comparison;
use crate::scalar::Scalar;
use crate::tree::{Shape, Sql, call, sql};

/// Types of other dialects, and what to write instead. SQLite would cast to a number.
const FOREIGN_TYPES: [(&str, &str); 6] = [
    ("DATE", "date(x)"),
    ("TIME", "time(x)"),
    ("DATETIME DATETIME2 TIMESTAMP TIMESTAMPTZ", "datetime(x)"),
    ("INTERVAL", "datetime(x, '-7 days')"),
    ("STRING UUID JSON JSONB", "CAST(x AS TEXT)"),
    ("BYTEA BYTES BINARY VARBINARY", "CAST(x AS BLOB)"),
];

pub(super) fn unparenthesized<'a>(mut expr: &'a Expr<'a>) -> &'a Expr<'a> {
    while let Expr::Parenthesized(inner) = expr
        && let [only] = &inner[..]
    {
        expr = only;
    }
    expr
}

/// The operands of a tree of ANDs, from left to right.
pub(super) fn conjuncts<'a>(expr: &'a Expr<'a>) -> Vec<&'a Expr<'a>> {
    let (mut terms, mut pending) = (Vec::new(), vec![expr]);
    while let Some(expr) = pending.pop() {
        match unparenthesized(expr) {
            Expr::Binary(left, Operator::And, right) => pending.extend([*right, *left]),
            term => terms.push(term),
        }
    }
    terms
}

pub(super) fn comparison_of(operator: Operator) -> Option<Comparison> {
    Some(match operator {
        Operator::Equals => Comparison::Equal,
        Operator::NotEquals => Comparison::NotEqual,
        Operator::Is => Comparison::Is,
        Operator::IsNot => Comparison::IsNot,
        Operator::Less => Comparison::Less,
        Operator::LessEquals => Comparison::LessOrEqual,
        Operator::Greater => Comparison::Greater,
        Operator::GreaterEquals => Comparison::GreaterOrEqual,
        _ => return None,
    })
}

pub(super) fn direction(term: &SortedColumn<'_>) -> String {
    let words = term.order.iter().map(keywords).chain(term.nulls.iter().map(keywords));
    words.map(|word| format!(" {word}")).collect()
}

/// The SQL for a node that contains no names or constants, such as an operator.
pub(super) fn keywords(node: &impl ToTokens) -> String {
    struct Node<'n, T>(&'n T);
    impl<T: ToTokens> fmt::Display for Node<'_, T> {
        fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.0.to_fmt(formatter)
        }
    }
    Node(node).to_string()
}

fn predicate(sql: Sql, is_negated: bool) -> Operand {
    let sql = if is_negated { sql!("(NOT {})", sql) } else { sql };
    Operand { value_type: ValueType::Whole, ..Operand::new(sql, NUMBER) }
}

impl<'a> Rewriter<'a> {
    pub(super) fn expr(&mut self, expr: &'a Expr<'a>) -> Result<Operand> {
        let (earlier_at, earlier_collation) = (self.first_at.take(), self.collation.take());
        let mut operand = self.nested(|rewriter| rewriter.node(unparenthesized(expr)))?;
        self.charge(size_of::<Operand>() + operand.string.as_ref().map_or(0, String::len))?;
        operand.at = self.first_at.or(earlier_at).unwrap_or(0);
        operand.explicit_collation = operand.explicit_collation.or(self.collation);
        self.first_at = earlier_at.or(self.first_at);
        self.collation = earlier_collation.or(operand.explicit_collation);
        Ok(operand)
    }

    pub(super) fn exprs(&mut self, exprs: &'a [Expr<'a>]) -> Result<Vec<Operand>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    /// The condition of ON, WHERE or HAVING.
    pub(super) fn filter(&mut self, condition: &'a Expr<'a>) -> Result<Sql> {
        let terms = conjuncts(condition).into_iter().map(|term| {
            self.condition = self.scope().is_filtering.then_some(term);
            // Here NULL and false have the same effect, so IN need not tell them apart.
            let found_values = self.found_values;
            let mut sql = self.term(term)?.sql;
            if sql.function() == Some("kimberlite_in") {
                sql.set_function("kimberlite_has");
            }
            // A conversion may have replaced the marked parameter with a constant.
            Ok(if self.found_values > found_values { sql.found() } else { sql })
        });
        Ok(Sql::balanced(&terms.collect::<Result<Vec<_>>>()?, "AND"))
    }

    fn node(&mut self, expr: &'a Expr<'a>) -> Result<Operand> {
        match expr {
            Expr::Literal(literal) => Ok(self.literal(literal)),
            Expr::Id(name) => self.column(None, name.0).map(|found| found.0),
            Expr::Qualified(table, name) | Expr::DoublyQualified(_, table, name) => {
                self.column(Some(table.0), name.0).map(|found| found.0)
            }
            Expr::Unary(operator, inner) => self.expr(inner).map(|inner| unary(*operator, inner)),
            Expr::Binary(left, operator, right) => self.binary(left, *operator, right),
            Expr::Parenthesized(fields) => self.exprs(fields).map(|fields| Operand {
                sql: Sql::row(trees(&fields)),
                fields,
                ..Operand::default()
            }),
            Expr::Collate(inner, name) => {
                let name = self.collation_name(name)?;
                self.expr(inner).map(|inner| {
                    let sql = inner.sql.within(Shape::Collate(name)).within(Shape::Row);
                    Operand { sql, explicit_collation: Some(name), data_of: None, ..inner }
                })
            }
            Expr::Cast { expr, type_name } => self.cast(expr, type_name.as_ref()),
            Expr::Case { base, when_then_pairs, else_expr } => {
                self.case(*base, when_then_pairs, *else_expr)
            }
            Expr::FunctionCall { name, distinctness, args, order_by, filter_over } => {
                let arguments = Some(args.unwrap_or_default());
                self.call(name.0, *distinctness, arguments, order_by.as_ref(), filter_over.as_ref())
            }
            Expr::FunctionCallStar { name, filter_over } => {
                self.call(name.0, None, None, None, filter_over.as_ref())
            }
            Expr::Subquery(select) => self.subquery(select),
            _ => self.test(expr).map(|(sql, is_negated)| predicate(sql, is_negated)),
        }
    }

    /// A predicate without its NOT, and whether it has one.
    fn test(&mut self, expr: &'a Expr<'a>) -> Result<(Sql, bool)> {
        Ok(match expr {
            Expr::IsNull(inner) => (sql!("({} ISNULL)", self.expr(inner)?.sql), false),
            Expr::NotNull(inner) => (sql!("({} NOTNULL)", self.expr(inner)?.sql), false),
            Expr::Exists(select) => {
                let is_plain = select.body.compounds.is_none()
                    && select.limit.is_none_or(|limit| {
                        matches!((&limit.expr, &limit.offset), (Expr::Literal(_), None))
                    });
                let usage = if is_plain { Usage::Existence } else { Usage::Value };
                (sql!("EXISTS {}", self.select(select, usage)?.sql.subquery()), false)
            }
            Expr::Between { lhs, not, start, end } => (self.between(lhs, start, end)?, *not),
            Expr::InList { lhs, not, rhs } => (self.in_list(lhs, rhs.unwrap_or_default())?, *not),
            Expr::InSelect { lhs, not, rhs } => {
                let is_condition = self.condition.is_some_and(|c| std::ptr::eq(c, expr));
                let left = self.expr(lhs)?;
                self.sought.push(left);
                let membership = Usage::Membership { is_negated: *not };
                let query = self.select(rhs, if is_condition { membership } else { Usage::Value });
                let (left, query) = (self.sought.pop().unwrap_or_default(), query?);
                // In `subject IN (SELECT … subject …)`, the two names cannot mean the same column.
                self.learned
                    .names
                    .outer_names
                    .retain(|name| !left.label.to_lowercase().ends_with(name));
                (self.in_query(&left, query)?, *not)
            }
            Expr::InTable { lhs, not, rhs, args } => {
                self.queries += 1;
                let (left, mut table) = (self.expr(lhs)?, self.table(rhs)?);
                self.keep_selections(std::mem::take(&mut table.selections));
                table.columns.retain(|column| !column.is_hidden);
                table.columns.iter_mut().for_each(Column::convert);
                let mut list = Vec::new();
                for Column { value, .. } in &mut table.columns {
                    let alias = self.unique_name("");
                    list.push(sql!("{} AS {}", &value.sql, &alias));
                    value.sql = alias.into();
                }
                let from = self.table_call(&table.sql, args.unwrap_or_default())?;
                table.sql = sql!("SELECT {} FROM {}", Sql::list(", ", list), from);
                (self.in_query(&left, table)?, *not)
            }
            Expr::Like { lhs, not, op, rhs, escape } => {
                let (left, pattern) = (self.expr(lhs)?, self.expr(rhs)?);
                check_pattern(&left, &pattern)?;
                let escape = escape.map(|escape| self.expr(escape)).transpose()?;
                let escape = escape.map_or_else(Sql::default, |it| sql!(" ESCAPE {}", it.sql));
                (sql!("({} {} {}{})", left.sql, keywords(op), pattern.sql, escape), *not)
            }
            _ => return Err(syntax_error("RAISE() may only be used within a trigger", None)),
        })
    }

    fn literal(&mut self, literal: &Literal<'a>) -> Operand {
        let (token, kind) = match literal {
            Literal::Numeric(leaf) | Literal::String(leaf) => {
                (self.statement.token(leaf), Kind::Any)
            }
            Literal::CurrentDate => (None, Kind::Formatted("date")),
            Literal::CurrentTime => (None, Kind::Formatted("time")),
            Literal::CurrentTimestamp => (None, Kind::Formatted("datetime")),
            _ => (None, Kind::Null),
        };
        let written = |text: String| Sql::leaf(Shape::Literal(text));
        let Some(token) = token else { return Operand::new(written(keywords(literal)), kind) };
        self.first_at = Some(token.at);
        let (kind, string) = match Scalar::of(token.constant().value(self.params)) {
            None => (Kind::Null, None),
            Some(Scalar::Bytes(_)) => (Kind::Bytes, None),
            Some(Scalar::Text(text)) => (Kind::Any, Some(String::from_utf8_lossy(text).into())),
            Some(number) => (Kind::Number(number.time_form()), None),
        };
        self.plan.interpreted_strings += usize::from(token.parameter > 0 && string.is_some());
        let sql = match token.parameter {
            0 => written(token.text.into()),
            number => Sql::leaf(Shape::Parameter(number)),
        };
        self.found_values += usize::from(token.is_found);
        let sql = if token.is_found { sql.found() } else { sql };
        let is_number = token.parameter == 0 && kind.is_numeric();
        let digits = is_number.then(|| token.text.replace('_', ""));
        let exact = digits.and_then(|digits| Decimal::of(Scalar::Text(digits.as_bytes()), 0).ok());
        let value_type = match Scalar::of(token.constant().value(self.params)) {
            Some(Scalar::Integer(number)) => ValueType::constant(number as f64, true),
            Some(Scalar::Real(number)) => ValueType::constant(number, false),
            _ => ValueType::Unknown,
        };
        let utc_offset = self.statement.utc_offsets.get(&token.parameter).copied();
        let constant = Operand::new(sql, kind);
        Operand { is_constant: true, value_type, string, exact, utc_offset, ..constant }
    }

    fn binary(
        &mut self,
        left: &'a Expr<'a>,
        operator: Operator,
        right: &'a Expr<'a>,
    ) -> Result<Operand> {
        let [left, right] = self.operand_pair([left, right])?;
        if let Some(comparison) = comparison_of(operator) {
            self.note_plain_string(&left, &right);
            self.note_plain_string(&right, &left);
            if comparison == Comparison::Equal {
                self.note_sought_string(&left, &right);
                self.note_sought_string(&right, &left);
            }
            return Ok(predicate(self.compare(&left, comparison, &right)?, false));
        }
        let sql = || left.sql.infix(keywords(&operator), &right.sql);
        let symbol = match operator {
            Operator::Add => "+",
            Operator::Subtract => "-",
            Operator::Multiply => "*",
            Operator::Divide => "/",
            Operator::Modulus => "%",
            Operator::ArrowRight => return Ok(Operand::new(sql(), Kind::Json)),
            Operator::ArrowRightShift => return Ok(self.extraction(&left, &right)),
            Operator::Concat => return Ok(concatenation(sql(), &left, &right)),
            _ => return Ok(predicate(sql(), false)),
        };
        if left.kind == Kind::Decimal || right.kind == Kind::Decimal {
            return decimals::arithmetic(&left, symbol, &right);
        }
        let result = match symbol {
            "*" => product(sql(), &left, 1, &right),
            "/" => product(sql(), &left, -1, &right),
            "%" => Operand::new(sql(), NUMBER),
            _ => {
                self.charge(if left.kind == NUMBER { 0 } else { left.sql.size() })?;
                sum(&left, symbol == "+", &right)?
            }
        };
        // The type may depend on the values of parameters, as in `time / ? * ?`.
        let is_described = self.statement.is_describe && !self.params.is_empty();
        self.plan.interpreted_strings += usize::from(is_described);
        let value_type = left.numeric_type().arithmetic(symbol, right.numeric_type());
        Ok(Operand { value_type, exact: decimals::folded(&left, symbol, &right), ..result })
    }

    /// `json ->> path`
    fn extraction(&mut self, json: &Operand, path: &Operand) -> Operand {
        let field = self.indexed_field(json, path);
        let constant = path.string.as_ref().filter(|_| json.paths_of.is_some());
        let number = constant.and_then(|path| self.catalog.path_column(path));
        // The table finds the value without copying the event.
        let column = number.filter(|_| self.collation.is_none()).and_then(|n| path_column(json, n));
        let sql = match column {
            Some(column) => column.within(Shape::Bare),
            None => json.sql.infix("->>", &path.sql),
        };
        let precise = Some(decimals::as_written(json, path, &sql));
        Operand { field, precise, ..Operand::new(sql, Kind::Any) }
    }

    /// The type in `CAST(x AS DECIMAL(12, 2))`.
    fn decimal_size(&mut self, size: &'a TypeSize<'a>) -> Result<DecimalType> {
        let (precision, scale) = match size {
            TypeSize::MaxSize(precision) => (self.expr(precision)?, None),
            TypeSize::TypeSize(precision, scale) => {
                (self.expr(precision)?, Some(self.expr(scale)?))
            }
        };
        decimals::sized(&precision, scale.as_ref())
    }

    fn cast(&mut self, expr: &'a Expr<'a>, target: Option<&'a Type<'a>>) -> Result<Operand> {
        let mut inner = self.expr(expr)?;
        let mut name = String::new();
        for word in target.iter().flat_map(|target| target.name.split(' ')) {
            let word = self.statement.name(word);
            let foreign = FOREIGN_TYPES.iter().find(|(names, _)| is_one_of(&word.text, names));
            if let Some((_, advice)) = foreign.filter(|_| name.is_empty()) {
                let message = format!("there is no type {}; write {advice}", word.text);
                return Err(syntax_error(&message, Some(word.at)));
            }
            name += &format!("{} ", word.text.to_ascii_uppercase());
        }
        let has = |parts: &str| parts.split(' ').any(|part| name.contains(part));
        let size = target.and_then(|target| target.size.as_ref());
        match (name.trim_end(), size, inner.kind) {
            ("DECIMAL" | "NUMERIC", None, Kind::Decimal) => return Ok(inner),
            ("DECIMAL", ..) | ("NUMERIC", Some(_), _) => {
                self.learned.needs_digits |=
                    inner.as_written().is_none() && inner.kind == Kind::Any;
                let to = size.map_or(Ok(DecimalType::UNSIZED), |size| self.decimal_size(size))?;
                return decimals::cast(&inner, to);
            }
            (.., Kind::Decimal) if has("INT") => {
                inner.sql = call!("kimberlite_decimal_integer", inner.sql);
            }
            _ if has("BOOL") && !inner.kind.is_numeric() => {
                self.charge(inner.sql.size())?;
                let is_true = sql!("lower({}) IN ('true', 't', 'yes', 'y')", &inner.sql);
                inner.sql = call!("iif", is_true, "1", inner.sql);
            }
            _ => {}
        }
        let is_time = matches!(inner.kind, Kind::Time { .. });
        let number = if is_time { inner.kind } else { NUMBER };
        let (declared_type, kind) = match () {
            () if has("INT") => ("INTEGER", number),
            () if has("CHAR CLOB TEXT") => {
                ("TEXT", if is_time { Kind::TimeDigits } else { Kind::Any })
            }
            () if has("BLOB") => ("BLOB", Kind::Bytes),
            () if has("REAL FLOA DOUB") => ("REAL", number),
            () => ("NUMERIC", number),
        };
        let precise = inner.as_written().filter(|_| kind == Kind::Any).map(|it| it.cast("TEXT"));
        let cast = Operand { precise, ..Operand::new(inner.sql.cast(declared_type), kind) };
        let value_type = match declared_type {
            _ if kind.is_numeric() => inner.value_type.cast(declared_type == "REAL"),
            "TEXT" if inner.is_from_text() => ValueType::Text,
            _ => ValueType::Unknown,
        };
        let cast = Operand { value_type, ..cast.scaled_like([&inner]) };
        let field = inner.field.filter(|_| declared_type == "TEXT" && !name.contains("BOOL"));
        Ok(Operand { declared_type, column_collation: inner.column_collation, field, ..cast })
    }

    fn subquery(&mut self, select: &'a Select<'a>) -> Result<Operand> {
        let query = self.select(select, Usage::Value)?;
        let value = |sql: Sql, Column { value, .. }: &Column| Operand {
            declared_type: value.declared_type,
            value_type: value.value_type,
            ..Operand::new(sql, value.kind).scaled_like([value])
        };
        let mut operand = value(self.scalar_subquery(&query), &query.columns[0]);
        if query.columns.len() > 1 {
            self.charge(query.columns.len() * query.sql.size())?;
            let field = |c: &Column| {
                value(sql!("SELECT {} FROM ({})", &c.value.sql, &query.sql).subquery(), c)
            };
            operand.fields = query.columns.iter().map(field).collect();
        }
        Ok(operand)
    }

    pub(super) fn collation_name(&self, leaf: &'a str) -> Result<&'static str> {
        let name = self.statement.name(leaf);
        let known = ["BINARY", "NOCASE", "RTRIM"].into_iter().find(|c| is_one_of(&name.text, c));
        let message = || format!("no such collation sequence: {}", name.text);
        known.ok_or_else(|| syntax_error(&message(), Some(name.at)))
    }
}

/// `left || right` is text if a part is, unless it may build a time, as `day || ' ' || clock` does.
fn concatenation(sql: Sql, left: &Operand, right: &Operand) -> Operand {
    let is_chain = matches!(left.sql.shape(), Shape::Infix(symbol) if symbol == "||");
    let may_be_time =
        matches!(right.string.as_deref(), Some(" " | "T")) || is_chain && !left.is_from_text();
    let is_text = (left.is_from_text() || right.is_from_text()) && !may_be_time;
    let value_type = if is_text { ValueType::Text } else { ValueType::Unknown };
    let result = Operand { value_type, ..Operand::new(sql, Kind::Any) };
    let parts = [left.clone(), right.clone()];
    Operand { precise: written_choice(&result, &parts, |it| it[0].infix("||", &it[1])), ..result }
}

fn unary(operator: UnaryOperator, inner: Operand) -> Operand {
    let sql = sql!("({} {})", keywords(&operator), &inner.sql);
    let number = Operand { is_constant: inner.is_constant, ..Operand::new(&sql, NUMBER) };
    match (operator, inner.decimal_type()) {
        (UnaryOperator::Positive, _) if inner.kind != Kind::Integer => {
            Operand { sql, declared_type: "", data_of: None, ..inner }
        }
        (UnaryOperator::Negative, Some(own)) => decimals::negated(&inner, own),
        (UnaryOperator::Negative, None) => Operand {
            value_type: ValueType::constant(-1.0, true).arithmetic("*", inner.numeric_type()),
            exact: inner.exact.map(Decimal::negated),
            ..number
        },
        _ => Operand { value_type: ValueType::Whole, ..number },
    }
}

/// Rejects `timestamp LIKE '2026-01%'`.
fn check_pattern(value: &Operand, pattern: &Operand) -> Result<()> {
    let text = pattern.string.as_deref().unwrap_or("");
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let is_date = digits > 0 && text.contains('-') || digits == 4 && text.len() > 4;
    if is_date && matches!(value.kind, Kind::Time { .. } | Kind::TimeDigits) {
        let advice = "use datetime(timestamp) LIKE '2026-01%'";
        let problem = "is a pattern for dates and never matches";
        return Err(pattern.rejected(problem, &value.label, advice));
    }
    Ok(())
}

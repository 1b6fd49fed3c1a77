//! Expressions, and the types of their values.

use std::fmt;

use kimberlite_value::{Decimal, DecimalType, Scalar, is_one_of, time_of_day};
use kimberlite_wire::Value;
use sqlite3_parser::ast::fmt::ToTokens;
use sqlite3_parser::ast::{
    self, Expr, Literal, Operator, Select, SortedColumn, TypeSize, UnaryOperator,
};

use super::call::Call;
use super::decimals;
use super::digits::{self, Digits, Need, Site};
use super::field_indexes::path_column;
use super::operand::{Labeled, Operand, Sources, trees};
use super::state::{Column, Rewriter, Usage};
use super::types::{Constant, Role, Type};
use crate::errors::{Result, syntax_error};
use crate::interface::Comparison;
use crate::tree::{Shape, Sql, Trait, call, sql};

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
    Operand::new(sql, Type::Whole)
}

pub(super) fn site(expr: &Expr<'_>) -> Site {
    std::ptr::from_ref(expr).addr()
}

impl<'a> Rewriter<'a> {
    pub(super) fn expr(&mut self, expr: &'a Expr<'a>) -> Result<Operand> {
        let (earlier_at, earlier_collation) = (self.first_at.take(), self.collation.take());
        let expr = unparenthesized(expr);
        let mut operand = self.nested(|rewriter| rewriter.node(expr))?;
        self.marks.visit(site(expr), &mut operand.digits);
        let held = operand.string.as_ref().map_or(0, String::len) + size_of_val(&*operand.labeled);
        self.charge(size_of::<Operand>() + held)?;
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
            let mut sql = self.term(term)?.checked();
            if sql.function() == Some("kimberlite_in") {
                sql.set_function("kimberlite_has");
            }
            // A conversion may have replaced the marked parameter with a constant.
            Ok(if self.found_values > found_values { sql.found() } else { sql })
        });
        let mut terms = terms.collect::<Result<Vec<_>>>()?;
        terms.sort_by_key(|term| term.has(Trait::Fallible));
        Ok(Sql::balanced(&terms, "AND"))
    }

    fn node(&mut self, expr: &'a Expr<'a>) -> Result<Operand> {
        let keeps_digits = self.marks.assumed.contains_key(&site(expr));
        match expr {
            Expr::Literal(literal) => Ok(self.literal(literal)),
            Expr::Id(name) => self.column(None, name.0).map(|found| found.0),
            Expr::Qualified(table, name) | Expr::DoublyQualified(_, table, name) => {
                self.column(Some(table.0), name.0).map(|found| found.0)
            }
            Expr::Unary(operator, inner) => self.unary(*operator, inner),
            Expr::Binary(left, operator, right) => {
                self.binary([left, right], *operator, keeps_digits)
            }
            Expr::Parenthesized(fields) => self.exprs(fields).map(|fields| Operand {
                sql: Sql::row(trees(&fields)),
                fields,
                ..Operand::default()
            }),
            Expr::Collate(inner, name) => {
                let name = self.collation_name(name)?;
                let mut inner = self.expr(inner)?;
                // A comparison with text uses the written form in place of the value.
                for sql in inner.digits.written.iter_mut().chain([&mut inner.sql]) {
                    *sql = sql.within(Shape::Collate(name)).within(Shape::Row);
                }
                Ok(Operand { explicit_collation: Some(name), data_of: None, ..inner })
            }
            Expr::Cast { expr, type_name } => self.cast(expr, type_name.as_ref()),
            Expr::Case { base, when_then_pairs, else_expr } => {
                self.case(*base, when_then_pairs, *else_expr)
            }
            Expr::FunctionCall { name, distinctness, args, order_by, filter_over } => {
                let arguments = Some(args.unwrap_or_default());
                let (order, tail) = (order_by.as_ref(), filter_over.as_ref());
                self.call((name.0, keeps_digits), *distinctness, arguments, order, tail)
            }
            Expr::FunctionCallStar { name, filter_over } => {
                self.call((name.0, false), None, None, None, filter_over.as_ref())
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
                    (value.sql, value.digits) = (alias.into(), Digits::default());
                }
                let from = self.table_call(&table.sql, args.unwrap_or_default())?;
                table.sql = sql!("SELECT {} FROM {}", Sql::list(", ", list), from);
                (self.in_query(&left, table)?, *not)
            }
            Expr::Like { lhs, not, op, rhs, escape } => {
                let (left, pattern) = (self.expr(lhs)?, self.expr(rhs)?);
                check_pattern(&left, &pattern)?;
                let needs_written = escape.is_some() || may_match_non_strings(&pattern);
                let value = if needs_written { left.as_string() } else { left.sql };
                let escape = escape.map(|escape| self.expr(escape)).transpose()?;
                let escape = escape.map_or_else(Sql::default, |it| sql!(" ESCAPE {}", it.sql));
                (sql!("({} {} {}{})", value, keywords(op), pattern.as_string(), escape), *not)
            }
            _ => return Err(syntax_error("RAISE() may only be used within a trigger", None)),
        })
    }

    fn literal(&mut self, literal: &Literal<'a>) -> Operand {
        let (token, value_type) = match literal {
            Literal::Numeric(leaf) | Literal::String(leaf) => {
                (self.statement.token(leaf), Type::Untyped)
            }
            Literal::CurrentDate => (None, Type::Date),
            Literal::CurrentTime => (None, Type::Clock),
            Literal::CurrentTimestamp => (None, Type::DateTime),
            _ => (None, Type::Null),
        };
        let written = |text: String| Sql::leaf(Shape::Literal(text));
        let Some(token) = token else {
            return Operand::new(written(keywords(literal)), value_type);
        };
        self.first_at = Some(token.at);
        let number = |value, is_integer| (Type::Constant(Constant::new(value, is_integer)), None);
        let (value_type, string) = match Scalar::of(token.constant().value(self.params)) {
            None => (Type::Null, None),
            Some(Scalar::Bytes(_)) => (Type::Blob, None),
            Some(Scalar::Text(text)) => (Type::Untyped, Some(String::from_utf8_lossy(text).into())),
            Some(Scalar::Integer(value)) => number(value as f64, true),
            Some(Scalar::Real(value)) => number(value, false),
        };
        self.plan.interpreted_strings += usize::from(token.parameter > 0 && string.is_some());
        let sql = match token.parameter {
            0 => written(token.text.into()),
            number => Sql::leaf(Shape::Parameter(number)),
        };
        self.found_values += usize::from(token.is_found);
        let sql = if token.is_found { sql.found() } else { sql };
        let is_number = token.parameter == 0 && value_type.is_numeric();
        let digits = is_number.then(|| token.text.replace('_', ""));
        let exact = digits.and_then(|digits| Decimal::of(Scalar::Text(digits.as_bytes()), 0).ok());
        let utc_offset = self.statement.utc_offsets.get(&token.parameter).copied();
        let labels = self.statement.labels.get(&token.parameter).cloned();
        let mut labels = labels.filter(|_| value_type != Type::Null);
        let spelling = match token.constant().value(self.params) {
            Value::Float64(_) if token.parameter == 0 => {
                Some(written(format!("'{}'", token.text.replace('_', ""))))
            }
            Value::Float64(real) => self.take_spelling(*real, &mut labels),
            _ => None,
        };
        // Only a UTC offset can follow the clock.
        let is_ordered = |text: &String| text.get(..8).and_then(time_of_day).is_some();
        let labeled = Vec::from_iter(labels.map(|labels| Labeled {
            parameter: token.parameter,
            labels,
            is_ordered: string.as_ref().is_some_and(is_ordered),
        }));
        let sources = Sources { has_bytes: value_type == Type::Blob, ..Sources::default() };
        let mut constant = Operand { spelling, ..Operand::new(sql, value_type) };
        constant.is_boolean_parameter =
            matches!(token.constant().value(self.params), Value::Bool(_));
        Operand { is_constant: true, string, exact, utc_offset, labeled, sources, ..constant }
    }

    fn unary(&mut self, operator: UnaryOperator, inner: &'a Expr<'a>) -> Result<Operand> {
        let name = match operator {
            UnaryOperator::BitwiseNot => "~x",
            UnaryOperator::Negative => "-x",
            UnaryOperator::Not => "NOT",
            UnaryOperator::Positive => "+x",
        };
        let arguments = vec![self.expr(inner)?];
        self.apply(&mut Call { name, arguments, syntax: None })
    }

    fn binary(
        &mut self,
        operands: [&'a Expr<'a>; 2],
        operator: Operator,
        keeps_digits: bool,
    ) -> Result<Operand> {
        let [left, right] = self.operand_pair(operands)?;
        if let Some(comparison) = comparison_of(operator) {
            self.note_plain_string(&left, &right);
            self.note_plain_string(&right, &left);
            if comparison == Comparison::Equal {
                self.note_sought_string(&left, &right);
                self.note_sought_string(&right, &left);
            }
            return Ok(predicate(self.compare(&left, comparison, &right)?, false));
        }
        let name = keywords(&operator);
        // The type may depend on the values of parameters, as in `time / ? * ?`.
        let is_described = self.statement.is_describe && !self.params.is_empty();
        self.plan.interpreted_strings += usize::from(is_described && is_one_of(&name, "+ - * / %"));
        let mut call = Call { name: &name, arguments: vec![left, right], syntax: None };
        let mut result = self.apply(&mut call)?;
        if let (Operator::ArrowRightShift, [json, path]) = (operator, &call.arguments[..]) {
            result.field = self.indexed_field(json, path);
            result.json_path.clone_from(&path.string);
            result.sql = self.table_path(json, path, false).unwrap_or(result.sql);
            result.digits = self.field_digits(json, path, keeps_digits);
        }
        Ok(result)
    }

    /// The column in which a table returns `json ->> path` without copying the event.
    fn table_path(&mut self, json: &Operand, path: &Operand, is_written: bool) -> Option<Sql> {
        let path = path.string.as_ref().filter(|_| json.paths_of.is_some())?;
        let number =
            self.catalog.path_column(path, is_written).filter(|_| self.collation.is_none());
        Some(path_column(json, number?)?.within(Shape::Bare))
    }

    /// The digits of `json ->> path`.
    pub(super) fn field_digits(
        &mut self,
        json: &Operand,
        path: &Operand,
        are_kept: bool,
    ) -> Digits {
        Digits::of_field(are_kept.then(|| {
            let column = self.table_path(json, path, true);
            column.unwrap_or_else(|| digits::extracted(&json.sql, &path.sql))
        }))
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

    fn cast(&mut self, expr: &'a Expr<'a>, target: Option<&'a ast::Type<'a>>) -> Result<Operand> {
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
        match (name.trim_end(), size, inner.value_type) {
            ("DECIMAL" | "NUMERIC", None, Type::Decimal(_)) => return Ok(inner),
            ("DECIMAL", ..) | ("NUMERIC", Some(_), _) => {
                let to = size.map_or(Ok(DecimalType::UNSIZED), |size| self.decimal_size(size))?;
                return decimals::cast(&inner, to);
            }
            (.., Type::Decimal(_)) if has("INT") => {
                inner.sql = call!("kimberlite_decimal_integer", inner.sql);
            }
            _ if has("BOOL") && inner.may_be_no_number() => {
                inner.sql = call!("kimberlite_boolean", inner.unquoted());
            }
            _ if has("INT") => inner.sql = inner.checked_integer(),
            _ if has("CHAR CLOB TEXT") => {
                inner.digits.require(Need::Characters);
                inner.sql = inner.written();
            }
            _ if has("BLOB") => {}
            _ => inner.sql = inner.checked(),
        }
        let declared_type = match () {
            () if has("INT") => "INTEGER",
            () if has("CHAR CLOB TEXT") => "TEXT",
            () if has("BLOB") => "BLOB",
            () if has("REAL FLOA DOUB") => "REAL",
            () => "NUMERIC",
        };
        let value_type = cast_type(&inner, declared_type);
        let inputs = [&inner.digits].into_iter().filter(|_| value_type.is_open());
        let digits = Digits::of_string(inputs);
        let cast = Operand::new(inner.sql.cast(declared_type), value_type).scaled_like([&inner]);
        let field = inner.field.filter(|_| declared_type == "TEXT" && !name.contains("BOOL"));
        // The bytes of a string are no longer a JSON value, which a codec may have encoded.
        inner.sources.has_json &= declared_type != "BLOB";
        Ok(Operand {
            declared_type,
            json_path: inner.json_path.filter(|_| declared_type == "TEXT"),
            column_collation: inner.column_collation,
            field,
            digits,
            labeled: inner.labeled,
            sources: inner.sources,
            ..cast
        })
    }

    fn subquery(&mut self, select: &'a Select<'a>) -> Result<Operand> {
        let query = self.select(select, Usage::Value)?;
        let value = |sql: Sql, Column { value, .. }: &Column| {
            let Operand { declared_type, is_declared, sources, .. } = *value;
            let result = Operand::new(sql, value.value_type).scaled_like([value]);
            let mut result = Operand {
                declared_type,
                is_declared,
                sources,
                digits: value.digits.clone(),
                labeled: value.labeled.clone(),
                ..result
            };
            result.open();
            result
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

/// The type of a CAST, which may round as in `CAST(time / 60.0 AS INTEGER) * 60`.
fn cast_type(inner: &Operand, to: &str) -> Type {
    let is_integer = to == "INTEGER";
    match (to, inner.value_type, inner.value_type.instant()) {
        ("BLOB", ..) => Type::Blob,
        ("TEXT", _, Some(_)) => Type::TimeDigits,
        ("TEXT", ..) if inner.is_from_text() => Type::Text,
        ("TEXT", Type::TextOrUntyped, _) => Type::TextOrUntyped,
        ("TEXT", ..) => Type::Untyped,
        (.., Some(unit)) => Type::Time(Role::Numeric { is_integer }, unit),
        (_, own @ Type::Periods(..), _) => own,
        (_, Type::Constant(own), _) => Type::Constant(Constant { is_integer: false, ..own }),
        ("REAL", Type::Real | Type::Decimal(_), _) => Type::Real,
        ("REAL", Type::Integer | Type::StoredInteger, _) if inner.is_declared => Type::Real,
        _ if is_integer => Type::Whole,
        _ => inner.unit().map_or(Type::Number, |unit| Type::Time(Role::TimestampOrDuration, unit)),
    }
}

/// Whether a pattern could match a JSON boolean or number. Most patterns have other characters.
fn may_match_non_strings(pattern: &Operand) -> bool {
    let Some(text) = &pattern.string else { return true };
    let has_only = |characters: &str| {
        text.chars().all(|it| "%_*?".contains(it) || characters.contains(it.to_ascii_lowercase()))
    };
    text.contains('[') || ["true", "false", "0123456789+-.e"].into_iter().any(has_only)
}

/// Rejects `timestamp LIKE '2026-01%'`.
fn check_pattern(value: &Operand, pattern: &Operand) -> Result<()> {
    let text = pattern.string.as_deref().unwrap_or("");
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let is_date = digits > 0 && text.contains('-') || digits == 4 && text.len() > 4;
    if is_date && (value.value_type.instant().is_some() || value.value_type == Type::TimeDigits) {
        let advice = "use datetime(timestamp) LIKE '2026-01%'";
        let problem = "is a pattern for dates and never matches";
        return Err(pattern.rejected(problem, &value.label, advice));
    }
    Ok(())
}

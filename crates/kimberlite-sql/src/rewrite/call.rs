//! One use of an operator or a function, while its row of the table is applied.

use super::digits::Digits;
use super::operand::{Operand, trees};
use super::types::Type;
use crate::errors::Result;
use crate::tree::{Shape, Sql, Trait, call, sql};

/// Builds the SQL of a call. The type that it returns counts only if the call's row in the table
/// of signatures says `Derived`; any other row states the type itself.
pub(super) type Implementation = fn(&mut Call<'_>) -> Result<Operand>;

#[derive(Default)]
pub(super) struct Call<'a> {
    /// The name in the table: a function in lower case, an operator, or `-x` for a prefix.
    pub(super) name: &'a str,
    pub(super) arguments: Vec<Operand>,
    /// `None` for an operator.
    pub(super) syntax: Option<FunctionSyntax>,
}

/// The parts of a function call other than its name and arguments.
#[derive(Default)]
pub(super) struct FunctionSyntax {
    pub(super) at: usize,
    pub(super) is_star: bool,
    pub(super) is_distinct: bool,
    pub(super) order: Option<Sql>,
    pub(super) filter: Option<Sql>,
    pub(super) window: Option<Sql>,
    /// Set for an aggregate, and for a function whose value changes with each call.
    pub(super) class: Option<Trait>,
}

impl Call<'_> {
    /// The call with its current arguments.
    pub(super) fn sql(&self) -> Sql {
        self.sql_with(self.name, trees(&self.arguments))
    }

    /// The same syntax with another name or other arguments.
    pub(super) fn sql_with(&self, name: &str, mut list: Vec<Sql>) -> Sql {
        let Some(syntax) = &self.syntax else {
            return match &list[..] {
                [left, right] => left.infix(name.to_string(), right),
                _ => sql!("({} {})", name.trim_end_matches(['x', ' ']), Sql::list("", list)),
            };
        };
        list.extend(syntax.is_star.then(|| "*".into()));
        if syntax.is_distinct {
            list = vec![sql!("DISTINCT {}", Sql::list(", ", list))];
        }
        if let Some(order) = &syntax.order {
            list = vec![sql!("{}{}", Sql::list(", ", list), order)];
        }
        let mut sql = Sql::user_call(name.to_string(), list, syntax.at, syntax.class);
        if let Some(condition) = &syntax.filter {
            sql = sql!("{} FILTER (WHERE {})", sql, condition);
        }
        match &syntax.window {
            Some(window) => Sql::new(Shape::Over, vec![sql, window.clone()]),
            None => sql,
        }
    }

    /// Whether it has none of the clauses of an aggregate.
    pub(super) fn is_plain(&self) -> bool {
        self.syntax.as_ref().is_none_or(|it| {
            !it.is_distinct && it.order.is_none() && it.filter.is_none() && it.window.is_none()
        })
    }

    pub(super) fn at(&self) -> Option<usize> {
        self.syntax.as_ref().map(|syntax| syntax.at)
    }
}

/// SQLite's operator, or the function of that name which the engine registers.
pub(super) fn direct(call: &mut Call<'_>) -> Result<Operand> {
    Ok(Operand::new(call.sql(), Type::Untyped))
}

/// Like [`direct`], for a result in the unit of its arguments.
pub(super) fn scaled(call: &mut Call<'_>) -> Result<Operand> {
    Ok(direct(call)?.scaled_like(&call.arguments))
}

/// Like [`scaled`], for a function that reads numbers as strings, as `replace(x, '.', ',')` does.
/// The text of an attribute or a column stays text in its result.
pub(super) fn textual(call: &mut Call<'_>) -> Result<Operand> {
    let digits = Digits::of_string(call.arguments.iter().map(|it| &it.digits));
    let has_text = call.arguments.iter().any(|it| it.value_type.has_text());
    let value_type = if has_text { Type::TextOrUntyped } else { Type::Untyped };
    Ok(Operand { value_type, digits, ..scaled(call)? })
}

/// `left || right` is text if a part is, unless it may build a time, as `day || ' ' || clock` does.
pub(super) fn concatenation(call: &mut Call<'_>) -> Result<Operand> {
    let result = textual(call)?;
    let (left, right) = (&call.arguments[0], &call.arguments[1]);
    let is_chain = matches!(left.sql.shape(), Shape::Infix(symbol) if symbol == "||");
    let may_be_time =
        matches!(right.string.as_deref(), Some(" " | "T")) || is_chain && !left.is_from_text();
    let is_text = (left.is_from_text() || right.is_from_text()) && !may_be_time;
    let value_type = if is_text { Type::Text } else { result.value_type };
    Ok(Operand { value_type, scale: None, ..result })
}

/// The JSON functions, in whose results a decimal is a number with all its digits.
pub(super) fn json(call: &mut Call<'_>) -> Result<Operand> {
    let is_aggregate = call.syntax.as_ref().is_some_and(|syntax| syntax.class.is_some());
    for value in &mut call.arguments {
        if let Some(own) = value.decimal_type() {
            // The conversion rejects a non-number that a branch has kept.
            let checked = call!("kimberlite_to_decimal", &value.sql, 38_u8, own.scale);
            value.sql = call!("json", if own.is_rounded { &checked } else { &value.sql });
        }
        if is_aggregate {
            value.sql = call!("kimberlite_value", &value.sql);
        }
    }
    let name = if is_aggregate { call.name.replace("jsonb", "json") } else { call.name.into() };
    Ok(Operand::new(call.sql_with(&name, trees(&call.arguments)), Type::Untyped))
}

/// `a AND b` tests an operand that can fail last, so that the other one can exclude the row.
pub(super) fn conjunction(call: &mut Call<'_>) -> Result<Operand> {
    let sql = call.sql();
    if !sql.has(Trait::Fallible) {
        return Ok(Operand::new(sql, Type::Whole));
    }
    let mut terms = Vec::from_iter(sql.conjuncts().into_iter().cloned());
    terms.sort_by_key(|term| term.has(Trait::Fallible));
    Ok(Operand::new(Sql::balanced(&terms, "AND"), Type::Whole))
}

/// `+x` removes a column's affinity, and so keeps SQLite from using its index.
pub(super) fn positive(call: &mut Call<'_>) -> Result<Operand> {
    let (sql, inner) = (call.sql(), call.arguments[0].clone());
    Ok(match inner.value_type {
        Type::StoredInteger => Operand::new(sql, Type::Whole),
        _ => Operand { sql, declared_type: "", data_of: None, ..inner },
    })
}

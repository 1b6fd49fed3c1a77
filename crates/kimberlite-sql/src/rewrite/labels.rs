//! Parameters with labels: the strings that stand for the same value, such as an enum's names.
//!
//! Events hold an enum as a number or as a name, depending on who wrote them. A parameter has the
//! number, and equals a string only if that is exactly one of its labels.

use std::ops::RangeInclusive;

use kimberlite_wire::Value;

use super::operand::{Labeled, Operand};
use super::state::Rewriter;
use super::types::Type;
use crate::interface::Comparison;
use crate::tree::{Shape, Sought, Sql, call, sql};

fn parameter(number: u16) -> Sql {
    Sql::leaf(Shape::Parameter(number))
}

impl Labeled {
    fn labels(&self) -> impl Iterator<Item = Sql> {
        self.labels.clone().map(parameter)
    }
}

/// The SQL in which an operand's strings can be labels. Other types hold only numbers or times.
fn strings(operand: &Operand) -> Option<Sql> {
    match operand.value_type {
        Type::Json => Some(operand.sql.infix("->>", "'$'")),
        own => (own.is_open() || own == Type::Label).then(|| operand.sql.clone()),
    }
}

/// If `item` is a labeled parameter itself, returns the operands of the IN that `value = item`
/// stands for. Unlike [`resolved`], this keeps indexes usable.
pub(super) fn forms(value: &Operand, item: &Operand) -> Option<(Sql, Vec<Sql>)> {
    let own = item.labeled.first().filter(|_| item.is_constant && value.labeled.is_empty())?;
    let left = strings(value).filter(|_| item.explicit_collation.is_none())?;
    let number = if value.is_text() { item.sql.cast("TEXT") } else { item.sql.clone() };
    Some((left, [number].into_iter().chain(own.labels()).collect()))
}

/// Prepares an operand for a comparison in which either side may be one of these parameters.
pub(super) fn resolved(operand: &Operand, comparison: Comparison, all: &[Labeled]) -> Operand {
    let Some(value) = strings(operand) else { return operand.clone() };
    let stays_text = comparison.is_equality() && operand.value_type.has_text();
    let value_of = |labeled: &Labeled| {
        let own = parameter(labeled.parameter);
        if stays_text { own.cast("TEXT") } else { own }
    };
    let sql = if comparison.is_equality() || all.iter().all(|it| it.is_ordered) {
        let branches = all.iter().flat_map(|it| {
            it.labels().map(move |label| sql!("WHEN {} THEN {}", label, value_of(it)))
        });
        sql!("(CASE {} {} ELSE {} END)", &value, Sql::list(" ", Vec::from_iter(branches)), &value)
    } else {
        call!("kimberlite_ordinal", value)
    };
    let mut result = Operand::new(sql, Type::Untyped);
    if stays_text {
        result.value_type = operand.value_type;
        result.is_declared = operand.is_declared;
    }
    Operand { label: operand.label.clone(), at: operand.at, ..result }
}

impl Rewriter<'_> {
    /// If a real's only label is that number, it is no name, but the digits as they were written.
    pub(super) fn take_spelling(
        &mut self,
        real: f64,
        labels: &mut Option<RangeInclusive<u16>>,
    ) -> Option<Sql> {
        let number = *labels.as_ref().filter(|labels| labels.len() == 1)?.start();
        self.plan.interpreted_strings += 1;
        let Some(Value::String(label)) = self.params.get(usize::from(number) - 1) else {
            return None;
        };
        labels.take_if(|_| label.parse() == Ok(real)).map(|_| parameter(number))
    }

    /// A test for equality of which one side is a labeled parameter itself.
    pub(super) fn equals_labeled(
        &mut self,
        left: &Operand,
        comparison: Comparison,
        right: &Operand,
    ) -> Option<Sql> {
        let sides = [(left, right), (right, left)].into_iter().filter(|_| comparison.is_equality());
        let (value, (tested, forms)) =
            sides.into_iter().find_map(|(value, item)| Some((value, forms(value, item)?)))?;
        let mut sql = tested.infix("IN", Sql::row(forms.clone()));
        Some(match comparison {
            Comparison::Equal => {
                self.note_seek(&mut sql, value, &tested, Sought::Values(forms));
                sql
            }
            Comparison::NotEqual => sql!("(NOT {})", sql),
            _ => sql.infix(comparison.symbol(), "1"),
        })
    }
}

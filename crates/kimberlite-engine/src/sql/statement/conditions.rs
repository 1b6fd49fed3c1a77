//! What a statement's simple conditions imply: the subjects that it can see, and its range of ids.

use kimberlite_sql::{Comparison as Operator, Condition, Constant, Scalar};
use kimberlite_wire::Value;

use crate::sql::tables::{Comparison, KeyBounds, KeyColumn, KeyOperand};

/// The subjects to which the conditions confine a statement; empty if they do not.
pub(super) fn confining_subjects(conditions: &[Condition], params: &[Value]) -> Vec<String> {
    let subject = |constant: &Constant| match constant.value(params) {
        Value::String(subject) => Some(subject.clone()),
        _ => None,
    };
    let mut equalities =
        conditions.iter().filter(|c| c.column == "subject" && c.comparison == Operator::Equal);
    equalities.find_map(|c| c.values.iter().map(subject).collect()).unwrap_or_default()
}

/// The conditions as a range; `None` unless they all compare an id or a timestamp with a number.
pub(super) fn key_bounds(conditions: &[Condition], params: &[Value]) -> Option<KeyBounds> {
    let mut bounds = KeyBounds::new();
    for condition in conditions {
        let key = match condition.column {
            "id" | "rowid" => KeyColumn::Id,
            "timestamp" => KeyColumn::Seconds,
            "timestamp_ns" => KeyColumn::Nanos,
            _ => return None,
        };
        let comparison = match condition.comparison {
            Operator::Equal => Comparison::Equal,
            Operator::Less => Comparison::Below,
            Operator::LessOrEqual => Comparison::AtMost,
            Operator::Greater => Comparison::Above,
            Operator::GreaterOrEqual => Comparison::AtLeast,
            Operator::NotEqual | Operator::Is | Operator::IsNot => return None,
        };
        let [constant] = &condition.values[..] else { return None };
        let operand = match Scalar::of(constant.value(params)) {
            None => KeyOperand::Null,
            Some(Scalar::Integer(value)) => KeyOperand::Integer(value),
            Some(Scalar::Real(value)) => KeyOperand::Real(value),
            Some(Scalar::Text(_) | Scalar::Bytes(_)) => return None,
        };
        bounds.narrow(key, comparison, operand);
    }
    Some(bounds)
}

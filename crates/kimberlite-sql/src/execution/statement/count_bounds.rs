//! The range of ids that a statement counts, if it needs no event for that.

use kimberlite_value::Scalar;
use kimberlite_wire::Value;

use crate::execution::tables::{Comparison, KeyBounds, KeyColumn, KeyOperand};
use crate::{Comparison as Operator, Condition};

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

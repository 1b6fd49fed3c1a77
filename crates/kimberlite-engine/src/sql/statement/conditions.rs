//! What a statement's simple conditions imply: the events that it can see, and its range of ids.

use std::ops::Range;

use kimberlite_sql::{Comparison as Operator, Condition, Constant, Scalar};
use kimberlite_wire::Value;

use crate::sql::tables::{Comparison, KeyBounds, KeyColumn, KeyOperand};

/// Bounds on the events that can affect a statement's outcome, for its audit record.
#[derive(Debug)]
pub(crate) struct EventScope {
    /// Empty for all subjects.
    pub(crate) subjects: Vec<String>,
    /// Empty for all types.
    pub(crate) types: Vec<String>,
    pub(crate) offsets: Range<u64>,
}

impl EventScope {
    pub(super) fn new(conditions: &[Condition], params: &[Value]) -> EventScope {
        let ranges = conditions.iter().filter_map(|condition| offsets(condition, params));
        EventScope {
            subjects: required_strings("subject", conditions, params),
            types: required_strings("type", conditions, params),
            offsets: ranges.fold(0..u64::MAX, |a, b| a.start.max(b.start)..a.end.min(b.end)),
        }
    }
}

/// The strings to which the conditions confine a column; empty if they do not.
fn required_strings(column: &str, conditions: &[Condition], params: &[Value]) -> Vec<String> {
    let string = |constant: &Constant| match constant.value(params) {
        Value::String(string) => Some(string.clone()),
        _ => None,
    };
    let mut equalities =
        conditions.iter().filter(|c| c.column == column && c.comparison == Operator::Equal);
    equalities.find_map(|c| c.values.iter().map(string).collect()).unwrap_or_default()
}

/// A range with every offset that satisfies a comparison of `id` with nonnegative integers.
fn offsets(condition: &Condition, params: &[Value]) -> Option<Range<u64>> {
    (condition.column == "id").then_some(())?;
    let offset = |constant: &Constant| match constant.value(params) {
        Value::Int64(offset) => u64::try_from(*offset).ok(),
        _ => None,
    };
    let values: Vec<u64> = condition.values.iter().map(offset).collect::<Option<_>>()?;
    let (low, high) = (*values.iter().min()?, *values.iter().max()?);
    match condition.comparison {
        Operator::Equal | Operator::Is => Some(low..high + 1),
        Operator::Less => Some(0..high),
        Operator::LessOrEqual => Some(0..high + 1),
        Operator::Greater => Some(low + 1..u64::MAX),
        Operator::GreaterOrEqual => Some(low..u64::MAX),
        Operator::NotEqual | Operator::IsNot => None,
    }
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

//! Kimberlite's SQL front end. This crate is internal and has no stable API.
//!
//! [`plan`] parses a statement, resolves its names and types into a `tree`, orders its joins, and
//! renders the statement that SQLite executes. Invariants: SQLite never sees the user's text and
//! never chooses between two meanings of a name, every comparison goes through
//! `rewrite::coercion`, and no code reads the rendered text.
#![forbid(unsafe_code)]

mod errors;
mod interface;
#[cfg(test)]
mod plan_snapshots;
mod planner;
mod rewrite;
mod syntax;
mod tree;

pub use errors::not_allowed;
pub use interface::{
    ATTRIBUTE_PREFIX, AUDIT_STREAM, Catalog, Comparison, Condition, Constant, FOUND_MARK, Index,
    JoinKey, Lookup, Plan, SortType, ViewDefinition, is_audit,
};
pub use kimberlite_value::{
    ArrowType, ColumnType, Converted, Decimal, DecimalError, DecimalSum, DecimalType, ImpliedUnits,
    Modifier, Notation, ParsedTime, Period, Scalar, TimeError, TimeForm, TimeHints, TimePrecision,
    TimeScale, TimeZone, is_time_pattern, parse_offset,
};
pub use rewrite::{StringForm, function_names, plan};
pub use syntax::quote;

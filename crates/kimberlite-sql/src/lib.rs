//! Kimberlite's SQL front end. This crate is internal and has no stable API.
//!
//! [`plan`] parses a statement, resolves its names and types into a `tree`, orders its joins, and
//! renders the statement that SQLite executes. Invariants: SQLite never sees the user's text and
//! never chooses between two meanings of a name, every comparison goes through
//! `rewrite::coercion`, and no code reads the rendered text.
#![forbid(unsafe_code)]

mod arrow_type;
mod column_type;
mod decimal;
mod errors;
mod interface;
#[cfg(test)]
mod plan_snapshots;
mod planner;
mod rewrite;
mod scalar;
mod syntax;
mod time;
mod tree;
mod word_list;

pub use arrow_type::ArrowType;
pub use column_type::{ColumnType, Converted, Notation};
pub use decimal::{Decimal, DecimalError, DecimalSum, DecimalType};
pub use errors::not_allowed;
pub use interface::{
    ATTRIBUTE_PREFIX, Catalog, Comparison, Condition, Constant, FOUND_MARK, Index, JoinKey, Lookup,
    Plan, SortType, ViewDefinition,
};
pub use rewrite::{StringForm, function_names, plan};
pub use scalar::Scalar;
pub use syntax::quote;
pub use time::{
    ImpliedUnits, Modifier, ParsedTime, Period, TimeError, TimeForm, TimeHints, TimePrecision,
    TimeScale, TimeZone, is_time_pattern, parse_offset,
};

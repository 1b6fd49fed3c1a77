//! Kimberlite's SQL front end and execution. This crate is internal and has no stable API.
//!
//! [`plan`] parses a statement, resolves its names and types into a `tree`, orders its joins, and
//! renders the statement that SQLite executes. Invariants: SQLite never sees the user's text and
//! never chooses between two meanings of a name, every comparison goes through
//! `rewrite::coercion`, and no code reads the rendered text.
//!
//! Execution runs that statement on virtual tables over a [`Snapshot`], which the engine supplies.
//! The front end does not use execution, and has no unsafe code.
#![deny(unsafe_code)]

#[forbid(unsafe_code)]
mod errors;
#[doc(hidden)]
pub mod execution;
#[forbid(unsafe_code)]
mod interface;
#[cfg(test)]
mod plan_snapshots;
#[forbid(unsafe_code)]
mod planner;
#[forbid(unsafe_code)]
mod rewrite;
#[forbid(unsafe_code)]
mod syntax;
#[forbid(unsafe_code)]
mod tree;

pub use errors::not_allowed;
pub use execution::resources::limits::QueryLimits;
pub use execution::resources::shared_memory::SharedMemory;
pub use execution::resources::temporary_space::TemporarySpace;
pub use execution::snapshot::{EventTable, Snapshot, TableRead};
pub use execution::statement::prepared::PreparedStatement;
pub use interface::{
    ATTRIBUTE_PREFIX, AUDIT_STREAM, Catalog, Comparison, Condition, Constant, Index, JoinKey,
    Lookup, Plan, SortType, ViewDefinition, has_found_mark, is_audit,
};
pub use kimberlite_value::{
    ArrowType, ColumnType, Converted, Decimal, DecimalError, DecimalSum, DecimalType, ImpliedUnits,
    Modifier, Notation, ParsedTime, Period, Scalar, TimeError, TimeForm, TimeHints, TimePrecision,
    TimeScale, TimeZone, is_time_pattern, parse_offset,
};
pub use rewrite::{StringForm, function_names, plan};
pub use syntax::{is_keyword, quote};

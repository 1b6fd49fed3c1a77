//! Kimberlite's SQL front end. This crate is internal and has no stable API.
//!
//! [`plan`] parses a statement, resolves its names, and generates the statement that SQLite
//! executes. Invariants: SQLite never sees the user's text and never chooses between two meanings
//! of a name, and every comparison goes through `rewrite::coercion`.
#![forbid(unsafe_code)]

mod column_type;
mod errors;
mod interface;
mod planner;
mod rewrite;
mod scalar;
mod syntax;
mod time;

pub use column_type::{ColumnType, Converted, Notation};
pub use errors::not_allowed;
pub use interface::{
    ATTRIBUTE_PREFIX, Catalog, Comparison, Condition, Constant, Index, Lookup, Plan, SortType,
    ViewDefinition,
};
pub use rewrite::{StringForm, plan};
pub use scalar::Scalar;
pub use syntax::quote;
pub use time::{
    ParsedTime, Period, TimeError, TimeForm, TimeHints, TimePrecision, TimeScale, TimeZone,
    is_time_pattern, parse_offset,
};

//! Running SQL statements: on the pool or, where they are short, on the caller's thread.
//!
//! [`run_query`] answers a request. Invariant: a statement reads one snapshot, and only after its
//! caller's rights were checked and, for health data, its audit record is durable.

pub(crate) mod as_of;
mod audit;
mod findings;
mod indexes;
mod query_path;
mod run;
mod views;

pub(crate) use self::indexes::set_index;
pub(crate) use self::query_path::QueryPath;
pub(crate) use self::run::{run_audited_query, run_query};
pub(crate) use self::views::set_view;

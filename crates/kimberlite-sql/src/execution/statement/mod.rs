//! A statement from its text to its rows: compiled on a connection of its own, run, and cached.
//!
//! [`prepared::prepare`] and [`cache::StatementCache`] are the ways in. Invariant: a statement only
//! reads, and between two queries it holds nothing that belongs to either of them.

#[allow(unsafe_code)]
mod authorizer;
mod bound_stream;
pub mod cache;
mod compiled;
pub mod compiler;
#[allow(unsafe_code)]
mod connection;
mod count_bounds;
mod errors;
mod idle;
pub mod prepared;
#[allow(unsafe_code)]
mod sqlite_statement;

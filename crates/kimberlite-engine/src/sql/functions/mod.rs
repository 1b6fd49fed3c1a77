//! The SQL functions that replace SQLite's own: bounded in time, and strict about types.
//!
//! A connection calls [`register`], and tables call [`return_path_column`]. Invariant: no function
//! runs for long within one step of SQLite without checking whether the query may continue, none
//! panics into SQLite, and none takes bytes for SQLite's binary JSON.

#[allow(unsafe_code)]
mod builtins;
#[allow(unsafe_code)]
mod call;
mod characters;
#[allow(unsafe_code)]
mod compare;
#[allow(unsafe_code)]
mod json;
#[allow(unsafe_code)]
mod json_patch;
#[allow(unsafe_code)]
mod json_result;
#[allow(unsafe_code)]
mod registry;
#[allow(unsafe_code)]
mod text;
mod text_search;
#[allow(unsafe_code)]
mod times;
mod wildcards;

pub(crate) use self::json_result::return_path_column;
pub(crate) use self::registry::register;
pub(crate) use self::times::is_unit_modifier;

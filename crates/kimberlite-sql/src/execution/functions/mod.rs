//! The SQL functions that replace or extend SQLite's own: bounded in time, and strict about types.
//!
//! A connection calls [`register`], and tables call [`return_path_column`]. Invariant: no function
//! runs for long within one step of SQLite without checking whether the query may continue, none
//! panics into SQLite, and none takes bytes for SQLite's binary JSON.

#[allow(unsafe_code)]
mod aggregate;
mod amounts;
#[allow(unsafe_code)]
mod builtins;
#[allow(unsafe_code)]
mod call;
mod characters;
#[allow(unsafe_code)]
mod compare;
mod convert;
mod decimals;
mod encodings;
#[allow(unsafe_code)]
mod json;
#[allow(unsafe_code)]
mod json_patch;
#[allow(unsafe_code)]
mod json_result;
mod lookups;
#[allow(unsafe_code)]
mod math;
mod number;
#[allow(unsafe_code)]
mod percentile;
mod ranked_values;
mod ranking;
#[allow(unsafe_code)]
mod registry;
mod strict;
mod sums;
#[allow(unsafe_code)]
mod text;
mod text_and_numbers;
mod text_search;
mod time_format;
#[allow(unsafe_code)]
mod times;
#[allow(unsafe_code)]
mod variance;
mod wildcards;
mod written;

pub(crate) use self::compare::operand_scalar;
pub(crate) use self::json_result::{return_field_column, return_path_column};
pub(crate) use self::percentile::INVALID_PERCENTILE;
pub(crate) use self::registry::{register, register_called, register_lookups};

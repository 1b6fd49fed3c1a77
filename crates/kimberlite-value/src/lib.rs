//! Kimberlite's times, decimals and scalars. This crate is internal and has no stable API.
//!
//! Queries, imports, options and the SDKs share these types, so they read a value by the same
//! rules. The crate depends on neither the SQL parser nor SQLite.
#![forbid(unsafe_code)]

mod arrow_type;
mod column_type;
mod decimal;
mod scalar;
mod time;
mod word_list;

pub use arrow_type::ArrowType;
pub use column_type::{ColumnType, Converted, Notation, boolean};
pub use decimal::{Decimal, DecimalError, DecimalSum, DecimalType, Returned};
pub use scalar::Scalar;
pub use time::{
    ImpliedUnits, Modifier, NANOS_PER_DAY, ParsedTime, Period, TimeError, TimeForm, TimeHints,
    TimePrecision, TimeScale, TimeZone, duration_notations, is_time_pattern, parse_duration,
    parse_offset, parse_stored_duration, time_of_day, time_of_day_notations,
};
pub use word_list::is_one_of;

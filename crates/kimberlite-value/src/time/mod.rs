//! The one interpretation of strings and numbers as times, for SQL, imports, options and the SDKs.

mod form;
mod modifier;
mod notations;
mod numbers;
mod parsed;
mod pattern;
mod text;
mod zone;

pub use form::{TimeForm, TimeScale};
pub use modifier::Modifier;
pub use notations::{
    duration_notations, parse_duration, parse_stored_duration, time_of_day_notations,
};
pub use numbers::ImpliedUnits;
pub(crate) use numbers::{date_digits, is_certain_day, unit_near_1970};
pub use parsed::{NANOS_PER_DAY, ParsedTime, TimeError, TimeHints, TimePrecision};
pub use pattern::is_time_pattern;
pub use text::{parse_offset, time_of_day};
pub use zone::{Period, TimeZone};

//! The date and time functions.
//!
//! A stream's `timestamp` is a number of seconds. SQLite's functions take a number for a Julian day
//! unless a modifier says otherwise, and every text is greater than every number. Here a number
//! above every Julian day is Unix time, in seconds or, from `timestamp_ns`, in nanoseconds; and a
//! text that is compared with a column of times is parsed by [`ParsedTime::parse`].

use rusqlite::ffi;

use super::builtins::{BuiltinArgument, call_builtin};
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use crate::clock::date_of;
use crate::sql::values::{ParsedTime, SECONDS_PER_DAY, number_of};

/// Numbers from here on are not Julian days.
const AFTER_JULIAN_DAYS: f64 = 5_373_484.5;

/// The Julian day of the beginning of 1970.
const EPOCH_JULIAN_DAY: f64 = 2_440_587.5;

/// Numbers from here on are nanoseconds: from a day in 1973 on. In seconds they would be three
/// billion years.
const FIRST_NANOS: f64 = 1e17;

/// The result of `date`, `time` or `datetime` for a number without modifiers; `None` for other
/// functions, and for years that SQLite formats differently.
fn format_time(name: &str, seconds: f64) -> Option<String> {
    // These functions drop fractions of a second, after SQLite has rounded to milliseconds.
    let seconds = ((seconds * 1e3).round() as i128).div_euclid(1_000);
    let (days, time) = (seconds.div_euclid(SECONDS_PER_DAY), seconds.rem_euclid(SECONDS_PER_DAY));
    let (year, month, day) = date_of(days);
    if !(0..=9_999).contains(&year) {
        return None;
    }
    let date = format!("{year:04}-{month:02}-{day:02}");
    let time = format!("{:02}:{:02}:{:02}", time / 3_600, time / 60 % 60, time % 60);
    match name {
        "date" => Some(date),
        "time" => Some(time),
        "datetime" => Some(format!("{date} {time}")),
        _ => None,
    }
}

/// SQLite's date functions, and those that rewritten comparisons call.
pub(super) const FUNCTIONS: [FunctionDefinition; 11] = [
    function(c"date", -1, |call| date_function(call, "date")),
    function(c"time", -1, |call| date_function(call, "time")),
    function(c"datetime", -1, |call| date_function(call, "datetime")),
    function(c"julianday", -1, |call| date_function(call, "julianday")),
    function(c"unixepoch", -1, |call| date_function(call, "unixepoch")),
    function(c"strftime", -1, |call| date_function(call, "strftime")),
    function(c"timediff", 2, time_difference),
    function(c"kimberlite_seconds", 1, |call| time_column_value(call, ParsedTime::seconds)),
    function(c"kimberlite_nanos", 1, |call| time_column_value(call, |time| time.nanos)),
    function(c"kimberlite_moment", 2, moment),
    function(c"kimberlite_unit", 3, first_of_unit),
];

/// Calls SQLite's own function, with a number that is Unix time as such.
fn date_function(call: &FunctionCall<'_>, name: &str) -> FunctionResult {
    let mut arguments = own_arguments(call);
    let at = usize::from(name == "strftime");
    if at >= arguments.len() {
        arguments.push(BuiltinArgument::Seconds(call.state().now_seconds()));
    } else if let Some(seconds) = seconds_of(call, at).filter(|_| !says_unit(call, at)) {
        if has_unit(call, at + 1) {
            arguments.remove(at + 1);
        }
        if let Some(text) = format_time(name, seconds).filter(|_| arguments.len() == 1) {
            return call.return_text(text.as_bytes());
        }
        arguments[at] = BuiltinArgument::Seconds(seconds);
    }
    // SAFETY: SQLite has called back, and the arguments are made of its values.
    unsafe { call_builtin(call, name, &arguments, || FunctionResult::Null) }
}

fn time_difference(call: &FunctionCall<'_>) -> FunctionResult {
    let mut arguments = own_arguments(call);
    for (at, argument) in arguments.iter_mut().enumerate() {
        if let Some(seconds) = seconds_of(call, at) {
            *argument = BuiltinArgument::SecondsAsText(seconds);
        }
    }
    // SAFETY: SQLite has called back, and the arguments are made of its values.
    unsafe { call_builtin(call, "timediff", &arguments, || FunctionResult::Null) }
}

fn own_arguments<'a>(call: &FunctionCall<'a>) -> Vec<BuiltinArgument<'a>> {
    call.values.iter().map(|value| BuiltinArgument::Value(*value)).collect()
}

/// A number that is Unix time, or `now`, in seconds.
fn seconds_of(call: &FunctionCall<'_>, at: usize) -> Option<f64> {
    match call.kind(at) {
        ffi::SQLITE_INTEGER | ffi::SQLITE_FLOAT => {
            let number = call.real(at);
            match number.abs() {
                AFTER_JULIAN_DAYS..FIRST_NANOS => Some(number),
                FIRST_NANOS.. => Some(number / 1e9),
                _ => None,
            }
        }
        ffi::SQLITE_TEXT if call.text(at)?.eq_ignore_ascii_case(b"now") => {
            Some(call.state().now_seconds())
        }
        _ => None,
    }
}

/// Whether the first modifier tells SQLite what a number is. It has none for nanoseconds.
fn says_unit(call: &FunctionCall<'_>, at: usize) -> bool {
    has_unit(call, at + 1) && call.real(at).abs() < FIRST_NANOS
}

/// Whether the first modifier already says what the number is.
fn has_unit(call: &FunctionCall<'_>, at: usize) -> bool {
    if at >= call.values.len() || call.kind(at) != ffi::SQLITE_TEXT {
        return false;
    }
    call.text(at).is_some_and(is_unit_modifier)
}

/// Whether a modifier says what the number before it is.
pub(crate) fn is_unit_modifier(modifier: impl AsRef<[u8]>) -> bool {
    let units = ["unixepoch", "julianday", "auto"];
    units.iter().any(|unit| modifier.as_ref().eq_ignore_ascii_case(unit.as_bytes()))
}

/// `kimberlite_moment(time, per_second)` returns Unix time as a number that the date functions take
/// for that time: seconds, or a Julian day where they would take the seconds for one.
fn moment(call: &FunctionCall<'_>) -> FunctionResult {
    if !matches!(call.kind(0), ffi::SQLITE_INTEGER | ffi::SQLITE_FLOAT) {
        return call.return_argument(0);
    }
    let seconds = call.real(0) / call.real(1);
    if seconds.abs() >= AFTER_JULIAN_DAYS {
        return call.return_real(seconds);
    }
    call.return_real(EPOCH_JULIAN_DAY + seconds / SECONDS_PER_DAY as f64)
}

/// Converts a value for comparison with a time column. A text becomes a time, a number or NULL.
fn time_column_value(call: &FunctionCall<'_>, unit: fn(ParsedTime) -> i128) -> FunctionResult {
    let text = match call.kind(0) {
        ffi::SQLITE_BLOB => Some(call.blob(0)),
        ffi::SQLITE_TEXT => call.text(0),
        _ => return call.return_argument(0),
    };
    let Some(text) = text else { return FunctionResult::NoMemory };
    if let Some(time) = ParsedTime::parse(text) {
        // Nanoseconds of the year 9999 fit no integer, but must be greater than every time.
        let far = |_| call.return_real(unit(time) as f64);
        return i64::try_from(unit(time)).map_or_else(far, FunctionResult::Integer);
    }
    number_of(text).map_or(FunctionResult::Null, |number| call.return_real(number))
}

/// `kimberlite_unit(time, first, last)` returns `first` if `time` lies between `first` and `last`,
/// the bounds of one unit of time, and `time` otherwise.
fn first_of_unit(call: &FunctionCall<'_>) -> FunctionResult {
    let is_within = call.kind(0) == ffi::SQLITE_INTEGER
        && (call.integer(1)..=call.integer(2)).contains(&call.integer(0));
    call.return_argument(usize::from(is_within))
}

#[cfg(test)]
mod tests {
    use super::format_time;
    use crate::clock::date_of;
    use crate::sql::values::days_since_1970;

    /// Every day in SQLite's range is formatted as it is parsed, and so are the seconds around
    /// midnight.
    #[test]
    fn days_are_formatted_as_they_are_parsed() {
        for days in -719_528..2_932_897 {
            let (year, month, day) = date_of(days);
            assert_eq!(days_since_1970(year, month, day), Some(days), "{year}-{month}-{day}");
        }
        assert_eq!(format_time("datetime", 951_782_399.9).as_deref(), Some("2000-02-28 23:59:59"));
        assert_eq!(format_time("date", -1.0).as_deref(), Some("1969-12-31"));
        assert_eq!(format_time("time", 86_399.0).as_deref(), Some("23:59:59"));
        assert_eq!(format_time("strftime", 0.0), None);
    }
}

//! The date and time functions.
//!
//! SQLite takes a number for a Julian day unless a modifier says otherwise. Here, a number above
//! every Julian day is Unix time in the unit that its size implies.

use kimberlite_sql::TimeScale;
use rusqlite::ffi;

use super::builtins::{BuiltinArgument, call_builtin};
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::time_format::{FormattedTime, format_date};

/// Numbers from here on are not Julian days.
const AFTER_JULIAN_DAYS: f64 = 5_373_484.5;

/// The start of 1970 on SQLite's internal scale: milliseconds since Julian day 0.
const EPOCH_JULIAN_MS: i64 = 210_866_760_000_000;

const MS_PER_DAY: f64 = 86_400_000.0;

/// The start of 1980. In seconds, these would be after the year 9999.
const FIRST_MILLIS: f64 = 315_532_800e3;
const FIRST_MICROS: f64 = 315_532_800e6;

/// Numbers from here on are nanoseconds: from a day in 1973 on. In seconds they would be three
/// billion years.
const FIRST_NANOS: f64 = 1e17;

/// SQLite's date functions, and a conversion that the front end inserts.
pub(super) const FUNCTIONS: [FunctionDefinition; 8] = [
    function(c"date", -1, |call| date_function(call, "date")),
    function(c"time", -1, |call| date_function(call, "time")),
    function(c"datetime", -1, |call| date_function(call, "datetime")),
    function(c"julianday", -1, |call| date_function(call, "julianday")),
    function(c"unixepoch", -1, |call| date_function(call, "unixepoch")),
    function(c"strftime", -1, |call| date_function(call, "strftime")),
    function(c"timediff", 2, time_difference),
    function(c"kimberlite_moment", 2, moment),
];

/// Computes common calls directly and leaves the others to SQLite. Inlining resolves `name` at
/// compile time.
#[inline(always)]
fn date_function(call: &FunctionCall<'_>, name: &str) -> FunctionResult {
    let at = usize::from(name == "strftime");
    let Some(julian_ms) = unmodified_julian_ms(call, at) else { return delegate(call, name, at) };
    let unix_ms = julian_ms - EPOCH_JULIAN_MS;
    let format: Option<&[u8]> = match name {
        "julianday" => return call.return_real(julian_ms as f64 / MS_PER_DAY),
        "unixepoch" => return FunctionResult::Integer(unix_ms.div_euclid(1_000)),
        "date" => match format_date(unix_ms) {
            Some(text) => return call.return_text(&text),
            None => None,
        },
        "time" => Some(b"%H:%M:%S"),
        "datetime" => Some(b"%Y-%m-%d %H:%M:%S"),
        _ => call.text(0),
    };
    match format.and_then(|format| FormattedTime::new(format, unix_ms)) {
        Some(text) => call.return_text(text.as_bytes()),
        None => delegate(call, name, at),
    }
}

/// The time of a numeric argument in SQLite's range that has no modifier other than `unixepoch`.
/// It is rounded with the same floating-point operations as in SQLite.
fn unmodified_julian_ms(call: &FunctionCall<'_>, at: usize) -> Option<i64> {
    let is_unix = match call.values.len().checked_sub(at)? {
        1 => false,
        2 if call.kind(at + 1) == ffi::SQLITE_TEXT
            && call.text(at + 1)?.eq_ignore_ascii_case(b"unixepoch") =>
        {
            true
        }
        _ => return None,
    };
    if !is_number(call, at) {
        return None;
    }
    let ms = match seconds_of(call, at).or_else(|| is_unix.then(|| call.real(at))) {
        Some(seconds) => julian_ms_of(seconds),
        None => call.real(at) * MS_PER_DAY,
    };
    (ms >= 0.0 && ms + 0.5 < AFTER_JULIAN_DAYS * MS_PER_DAY).then_some((ms + 0.5) as i64)
}

fn julian_ms_of(unix_seconds: f64) -> f64 {
    unix_seconds * 1e3 + EPOCH_JULIAN_MS as f64
}

fn is_number(call: &FunctionCall<'_>, at: usize) -> bool {
    matches!(call.kind(at), ffi::SQLITE_INTEGER | ffi::SQLITE_FLOAT)
}

/// Converts nanoseconds to seconds, rounded down to a millisecond. SQLite would round to the
/// nearest one, which moves 23:59:59.9999 into the next day.
fn seconds_from_nanos(call: &FunctionCall<'_>, at: usize) -> f64 {
    let ms = match call.kind(at) {
        ffi::SQLITE_INTEGER => call.integer(at).div_euclid(1_000_000) as f64,
        // A real of this size can be a fraction of a microsecond below the time that it stands for.
        _ => ((call.real(at) / 1e3).round() / 1e3).floor(),
    };
    ms / 1e3
}

/// Calls SQLite's own function, marking the argument `at` if it is Unix time.
fn delegate(call: &FunctionCall<'_>, name: &str, at: usize) -> FunctionResult {
    let mut arguments = own_arguments(call);
    if at >= arguments.len() {
        arguments.push(BuiltinArgument::Seconds(call.state().now_seconds()));
    } else if let Some(seconds) = seconds_of(call, at).filter(|_| !says_unit(call, at)) {
        if has_unit(call, at + 1) {
            arguments.remove(at + 1);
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
                AFTER_JULIAN_DAYS..FIRST_MILLIS => Some(number),
                FIRST_MILLIS..FIRST_MICROS => Some(number.floor() / 1e3),
                FIRST_MICROS..FIRST_NANOS => Some((number / 1e3).floor() / 1e3),
                FIRST_NANOS.. => Some(seconds_from_nanos(call, at)),
                _ => None,
            }
        }
        ffi::SQLITE_TEXT if call.text(at)?.eq_ignore_ascii_case(b"now") => {
            Some(call.state().now_seconds())
        }
        _ => None,
    }
}

/// Whether the first modifier tells SQLite what a number is. It has none for smaller units.
fn says_unit(call: &FunctionCall<'_>, at: usize) -> bool {
    has_unit(call, at + 1) && call.real(at).abs() < FIRST_MILLIS
}

/// Whether the first modifier already says what the number is.
fn has_unit(call: &FunctionCall<'_>, at: usize) -> bool {
    if at >= call.values.len() || call.kind(at) != ffi::SQLITE_TEXT {
        return false;
    }
    call.text(at).is_some_and(is_unit_modifier)
}

/// Whether a modifier says what the number before it is.
fn is_unit_modifier(modifier: impl AsRef<[u8]>) -> bool {
    let units = ["unixepoch", "julianday", "auto"];
    units.iter().any(|unit| modifier.as_ref().eq_ignore_ascii_case(unit.as_bytes()))
}

/// `kimberlite_moment(time, per_second)` returns Unix time as a number that the date functions take
/// for that time: seconds, or a Julian day where they would take the seconds for one.
/// `per_second` is 0 if unknown. Both forms preserve the millisecond; no unit modifier may follow.
fn moment(call: &FunctionCall<'_>) -> FunctionResult {
    let has_scale = |scale: f64| TimeScale(call.real(1)).matches(TimeScale(scale));
    if !is_number(call, 0) || has_scale(TimeScale::DAYS.0) {
        return call.return_argument(0);
    }
    let seconds = match call.real(0) {
        seconds if has_scale(1.0) => seconds,
        millis if has_scale(1e3) => millis.floor() / 1e3,
        micros if has_scale(1e6) => (micros / 1e3).floor() / 1e3,
        _ if has_scale(1e9) => seconds_from_nanos(call, 0),
        number if number.abs() >= AFTER_JULIAN_DAYS => return call.return_argument(0),
        _ => {
            return FunctionResult::refused(
                "a computed time could be Unix time or a Julian day (write date(x, 'unixepoch') \
                 or date(x, 'julianday'))",
            );
        }
    };
    if seconds.abs() >= AFTER_JULIAN_DAYS {
        return call.return_real(seconds);
    }
    call.return_real(julian_ms_of(seconds).round() / MS_PER_DAY)
}

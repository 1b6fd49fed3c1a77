//! The date and time functions.
//!
//! They read their argument as comparisons do. SQLite keeps Julian days, numbers whose unit a
//! modifier states, times of day, and the modifiers themselves.

use kimberlite_value::{
    ParsedTime, Scalar, TimeError, TimeHints, TimeScale, parse_offset, time_of_day,
};
use rusqlite::ffi;

use super::builtins::{BuiltinArgument, call_builtin};
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::{not_a_time, time_value};
use super::time_format::{FormattedTime, format_date};

/// Numbers from here on are not Julian days.
const AFTER_JULIAN_DAYS: f64 = 5_373_484.5;

/// The start of 1970 on SQLite's internal scale: milliseconds since Julian day 0.
const EPOCH_JULIAN_MS: i64 = 210_866_760_000_000;

const MS_PER_DAY: f64 = 86_400_000.0;

/// The start of 1980. In seconds, these would be after the year 9999.
const FIRST_MILLIS: f64 = 315_532_800e3;

/// The Julian day of 0001-01-01. A smaller integer is more likely Unix time or part of a date.
const YEAR_1_JULIAN_DAY: f64 = 1_721_425.5;

/// SQLite's date functions, `parse_time`, and a conversion that the front end inserts.
pub(super) const FUNCTIONS: [FunctionDefinition; 9] = [
    function(c"date", -1, |call| date_function(call, "date")),
    function(c"time", -1, |call| date_function(call, "time")),
    function(c"datetime", -1, |call| date_function(call, "datetime")),
    function(c"julianday", -1, |call| date_function(call, "julianday")),
    function(c"unixepoch", -1, |call| date_function(call, "unixepoch")),
    function(c"strftime", -1, |call| date_function(call, "strftime")),
    function(c"timediff", 2, time_difference),
    function(c"parse_time", -1, parse_time),
    function(c"kimberlite_moment", 2, moment),
];

/// What the time argument of a function means.
#[derive(Clone, Copy)]
enum TimeArgument {
    /// Whatever it means to SQLite.
    Unchanged,
    UnixSeconds(f64),
    /// A date in Unix milliseconds. The modifier `utc` shifts it unless it has a zone.
    Calendar {
        unix_ms: i64,
        has_zone: bool,
    },
}

impl TimeArgument {
    /// `has_unit` says whether a modifier states what a number is.
    #[inline]
    fn new(call: &FunctionCall<'_>, at: usize, has_unit: bool) -> Result<Self, FunctionResult> {
        let value =
            if at < call.values.len() { time_value(call, at) } else { Some(Scalar::Text(b"now")) };
        let Some(value) = value else { return Ok(TimeArgument::Unchanged) };
        Self::of(call, value, has_unit).map_err(|error| not_a_time(value, error))
    }

    #[inline]
    fn of(call: &FunctionCall<'_>, value: Scalar<'_>, has_unit: bool) -> Result<Self, TimeError> {
        let (number, is_real) = match (value.number(), value) {
            (Some(Scalar::Integer(number)), _) => (number as f64, false),
            (Some(Scalar::Real(number)), _) => (number, true),
            (_, Scalar::Text(text)) if !has_unit && text.eq_ignore_ascii_case(b"now") => {
                return Ok(TimeArgument::UnixSeconds(call.state().now_seconds()));
            }
            (_, Scalar::Text(text)) if is_read_by_sqlite(text) => {
                return Ok(TimeArgument::Unchanged);
            }
            _ => return Self::calendar(value.time()),
        };
        let is_small = number.abs() < AFTER_JULIAN_DAYS;
        let is_julian = is_small && (is_real || number == 0.0 || number > YEAR_1_JULIAN_DAY);
        // SQLite has no modifier for units below a second.
        if is_julian || has_unit && number.abs() < FIRST_MILLIS {
            return Ok(TimeArgument::Unchanged);
        }
        let time = match value.time() {
            Ok(time) if time.offset_seconds.is_some() => time,
            date => return Self::calendar(date),
        };
        if is_small {
            return Err(TimeError::Unit);
        } else if (time.nanos as f64 / 1e9 - number).abs() < 1.0 {
            return Ok(TimeArgument::UnixSeconds(number));
        }
        Ok(TimeArgument::UnixSeconds(seconds_from_nanos(time.nanos, is_real)))
    }

    fn calendar(time: Result<ParsedTime, TimeError>) -> Result<TimeArgument, TimeError> {
        let (time, seconds) = (time?, time?.seconds());
        // SQLite rounds the fraction of a string, but never into the next second.
        let millis = ((time.nanos - seconds * 1_000_000_000) as i64 + 500_000) / 1_000_000;
        let unix_ms = seconds as i64 * 1_000 + millis.min(999);
        Ok(TimeArgument::Calendar { unix_ms, has_zone: time.offset_seconds.is_some() })
    }

    /// A date in SQLite's notation.
    fn text(self) -> Option<FormattedTime> {
        let TimeArgument::Calendar { unix_ms, has_zone } = self else { return None };
        FormattedTime::new(if has_zone { b"%F %R:%fZ" } else { b"%F %R:%f" }, unix_ms)
    }
}

/// Whether a string is a time of day, or one of SQLite's words for the present.
#[inline]
fn is_read_by_sqlite(text: &[u8]) -> bool {
    if text.get(2) != Some(&b':') {
        let words: [&[u8]; 3] = [b"now", b"subsec", b"subsecond"];
        return words.iter().any(|word| word.eq_ignore_ascii_case(text));
    }
    let end = text.iter().position(|byte| b"Zz+-".contains(byte)).unwrap_or(text.len());
    let (clock, offset) = text.split_at(end);
    let has_valid_offset =
        offset.is_empty() || matches!(offset.len(), 1 | 6) && parse_offset(offset).is_some();
    // SQLite needs two digits for each field, and a point before a fraction.
    let is_padded = matches!(
        clock.trim_ascii_end(),
        [_, _, _, _, _] | [_, _, _, _, _, b':', _, _] | [_, _, _, _, _, b':', _, _, b'.', ..]
    );
    has_valid_offset && is_padded && str::from_utf8(clock).ok().and_then(time_of_day).is_some()
}

/// Computes common calls directly and leaves the others to SQLite. Inlining resolves `name` at
/// compile time.
#[inline(always)]
fn date_function(call: &FunctionCall<'_>, name: &str) -> FunctionResult {
    let at = usize::from(name == "strftime");
    let time = match TimeArgument::new(call, at, has_unit(call, at + 1)) {
        Ok(time) => time,
        Err(failure) => return failure,
    };
    let Some(julian_ms) = unmodified_julian_ms(call, at, time) else {
        return delegate(call, name, at, time);
    };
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
        None => delegate(call, name, at, time),
    }
}

/// The time of an argument in SQLite's range that has no modifier other than `unixepoch`.
/// It is rounded with the same floating-point operations as in SQLite.
fn unmodified_julian_ms(call: &FunctionCall<'_>, at: usize, time: TimeArgument) -> Option<i64> {
    let is_unix = match call.values.len().checked_sub(at)? {
        1 => false,
        2 if call.kind(at + 1) == ffi::SQLITE_TEXT
            && call.text(at + 1)?.eq_ignore_ascii_case(b"unixepoch") =>
        {
            true
        }
        _ => return None,
    };
    let ms = match time {
        TimeArgument::UnixSeconds(seconds) => julian_ms_of(seconds),
        TimeArgument::Calendar { unix_ms, .. } if !is_unix => (unix_ms + EPOCH_JULIAN_MS) as f64,
        _ if !is_number(call, at) => return None,
        _ if is_unix => julian_ms_of(call.real(at)),
        _ => call.real(at) * MS_PER_DAY,
    };
    rounded(ms)
}

/// `None` outside SQLite's range.
fn rounded(ms: f64) -> Option<i64> {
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
fn seconds_from_nanos(nanos: i128, is_real: bool) -> f64 {
    // A real of this size can be a fraction of a microsecond below the time that it stands for.
    nanos.saturating_add(if is_real { 500 } else { 0 }).div_euclid(1_000_000) as f64 / 1e3
}

/// Calls SQLite's own function, with the argument `at` in a form that it understands.
fn delegate(call: &FunctionCall<'_>, name: &str, at: usize, time: TimeArgument) -> FunctionResult {
    let text = time.text();
    let mut arguments = own_arguments(call);
    if let Some(text) = &text {
        arguments[at] = BuiltinArgument::Text(text.as_bytes());
    } else if at >= arguments.len() {
        arguments.push(BuiltinArgument::Seconds(call.state().now_seconds()));
    } else if let TimeArgument::UnixSeconds(seconds) = time {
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
        *argument = BuiltinArgument::SecondsAsText(match TimeArgument::new(call, at, false) {
            Ok(TimeArgument::Unchanged) => continue,
            Ok(TimeArgument::UnixSeconds(seconds)) => seconds,
            Ok(TimeArgument::Calendar { unix_ms, .. }) => unix_ms as f64 / 1e3,
            Err(failure) => return failure,
        });
    }
    // SAFETY: SQLite has called back, and the arguments are made of its values.
    unsafe { call_builtin(call, "timediff", &arguments, || FunctionResult::Null) }
}

fn own_arguments<'a>(call: &FunctionCall<'a>) -> Vec<BuiltinArgument<'a>> {
    call.values.iter().map(|value| BuiltinArgument::Value(*value)).collect()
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
/// for that time: a Julian day, which preserves the millisecond. `per_second` is 0 if unknown.
fn moment(call: &FunctionCall<'_>) -> FunctionResult {
    let has_scale = |scale: f64| TimeScale(call.real(1)).matches(TimeScale(scale));
    if !is_number(call, 0) {
        return call.return_argument(0);
    } else if has_scale(TimeScale::DAYS.0) {
        return call.return_real(call.real(0));
    }
    let is_real = call.kind(0) == ffi::SQLITE_FLOAT;
    let seconds = match call.real(0) {
        seconds if has_scale(1.0) => seconds,
        millis if has_scale(1e3) => millis.floor() / 1e3,
        micros if has_scale(1e6) => (micros / 1e3).floor() / 1e3,
        nanos if has_scale(1e9) && is_real => seconds_from_nanos(nanos as i128, true),
        _ if has_scale(1e9) => seconds_from_nanos(call.integer(0).into(), false),
        number if number.abs() >= AFTER_JULIAN_DAYS => return call.return_argument(0),
        _ => {
            return FunctionResult::refused(
                "a computed time could be Unix time or a Julian day (write date(x, 'unixepoch') \
                 or date(x, 'julianday'))",
            );
        }
    };
    match rounded(julian_ms_of(seconds)) {
        Some(julian_ms) => call.return_real(julian_ms as f64 / MS_PER_DAY),
        // In `coalesce(time, x)`, x may have a smaller unit.
        None if seconds.abs() >= FIRST_MILLIS => call.return_argument(0),
        None => FunctionResult::Null,
    }
}

/// `parse_time(x, notation, first_year)` returns a date, or a time in UTC, as a string that sorts
/// correctly. The optional arguments resolve what would be ambiguous.
fn parse_time(call: &FunctionCall<'_>) -> FunctionResult {
    let usage = || {
        FunctionResult::refused(
            "parse_time takes a value, optionally 's', 'ms', 'us', 'ns', 'dmy', 'mdy' or 'ymd', \
             and optionally the first year for two-digit years",
        )
    };
    let (notation, first_year) = match call.values.len() {
        1 => (Some(&b""[..]), None),
        2 => (call.text(1), None),
        3 if (1..=9_900).contains(&call.integer(2)) => (call.text(1), Some(call.integer(2) as i32)),
        _ => return usage(),
    };
    let (unit_ns, day_first) = match notation {
        Some(b"s") => (Some(1_000_000_000), None),
        Some(b"ms") => (Some(1_000_000), None),
        Some(b"us") => (Some(1_000), None),
        Some(b"ns") => (Some(1), None),
        Some(b"dmy") => (None, Some(true)),
        Some(b"mdy") => (None, Some(false)),
        Some(b"ymd" | b"") => (None, None),
        _ => return usage(),
    };
    let hints =
        TimeHints { day_first, first_year, digits_are_dates: matches!(notation, Some(b"ymd")) };
    let Some(value) = time_value(call, 0) else { return FunctionResult::Null };
    let is_undeclared_number =
        value.number() == Some(value) && unit_ns.is_none() && !hints.digits_are_dates;
    let time =
        if is_undeclared_number { value.certain_time() } else { value.time_in(unit_ns, hints) };
    let time = match time {
        Ok(time) => time,
        // Views that the CLI has proposed rely on this, so that their column's type can decide.
        Err(TimeError::NotATime) if !value.resembles_date() => return FunctionResult::Null,
        Err(error) => return not_a_time(value, error),
    };
    let format: &[u8] = if time.is_date() { b"%F" } else { b"%F %T" };
    let unix_ms = i64::try_from(time.seconds() * 1_000).ok();
    let Some(text) = unix_ms.and_then(|unix_ms| FormattedTime::new(format, unix_ms)) else {
        return FunctionResult::Null;
    };
    let fraction = format!(".{:09}", time.nanos.rem_euclid(1_000_000_000) as u32);
    call.return_text(&[text.as_bytes(), fraction.trim_end_matches(['0', '.']).as_bytes()].concat())
}

//! Converts the cells of a table. They stay text unless an option says otherwise: a key such as 007
//! must not change, and nothing that was stored can be corrected.

use clap::ValueEnum;

use crate::output::events::json_string;
use crate::time;

/// A cell as written in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cell {
    pub(super) text: String,
    pub(super) is_quoted: bool,
}

/// The decimal separator of numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Decimal {
    /// 1,234.50: decimal point; commas separate thousands
    Point,
    /// 1.234,50: decimal comma; points separate thousands
    Comma,
    /// Leaves numbers as written
    Text,
}

/// The order of the parts of dates such as 01/02/2026.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DateOrder {
    /// Day, month, year
    Dmy,
    /// Month, day, year
    Mdy,
}

/// The options for cells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CellSettings {
    /// Columns whose cells become numbers.
    pub(crate) numbers: Vec<String>,
    /// What those columns have where there is no number, such as n/a.
    pub(crate) nulls: Vec<String>,
    pub(crate) decimal: Option<Decimal>,
    /// The column, or the field, with the time of each event.
    pub(crate) time: Option<String>,
    pub(crate) date_order: Option<DateOrder>,
}

/// What is wrong with a cell, and a hint. Neither repeats its content.
type CellProblem = (String, String);

fn problem(what: &str, hint: &str) -> CellProblem {
    (what.to_string(), hint.to_string())
}

/// Converts a cell to JSON.
pub(super) fn json(
    cell: &Cell,
    column: &str,
    separator: u8,
    settings: &CellSettings,
) -> Result<String, CellProblem> {
    let is_time = settings.time.as_deref() == Some(column);
    if cell.text.is_empty() && !is_time {
        // As in the CSV that `query` writes, an empty cell without quotes is NULL.
        return Ok(if cell.is_quoted { "\"\"" } else { "null" }.to_string());
    }
    if is_time {
        return parse_time(&cell.text, settings.date_order).map(|text| json_string(&text));
    }
    let is_number = settings.numbers.iter().any(|name| name == column);
    if !is_number && !settings.numbers.is_empty() {
        // If some columns are declared as numbers, the others are not.
        return Ok(json_string(&cell.text));
    }
    let text = cell.text.trim();
    if is_number && settings.nulls.iter().any(|null| null.trim() == text) {
        return Ok("null".to_string());
    }
    // Spreadsheets write large and small numbers as 1.1E+02.
    let (text, exponent) = if is_number { split_exponent(text) } else { (text, "") };
    match (number(text, separator, settings.decimal), is_number) {
        (Err(_), false) if settings.decimal == Some(Decimal::Text) => Ok(json_string(&cell.text)),
        (Err(problem), _) => Err(problem),
        (Ok(Some(number)), true) => Ok(as_json_number(&number) + exponent),
        (Ok(None), true) => Err(problem(
            "must contain numbers, but this is not one",
            "--null TEXT stores null for cells with a text such as n/a; without --number the \
             column stays text",
        )),
        (Ok(Some(number)), false) if settings.decimal.is_some_and(|d| d != Decimal::Text) => {
            // Grouped digits without decimals may also be a code or an address.
            if number != cell.text.trim() && !number.contains('.') {
                return Err(problem(
                    "contains numbers with thousands separators, or something else",
                    "use --number COLUMN for each numeric column; the others stay as they are",
                ));
            }
            Ok(json_string(&number))
        }
        _ => Ok(json_string(&cell.text)),
    }
}

/// Divides a number from its exponent, if it has one.
fn split_exponent(text: &str) -> (&str, &str) {
    let (number, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let digits = exponent.get(1..).map_or("", |rest| rest.strip_prefix(['+', '-']).unwrap_or(rest));
    let is_exponent = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    if is_exponent { (number, exponent) } else { (text, "") }
}

/// Whether a text is a number that would not lose anything as one: a key such as 007 or a long one
/// would.
pub(super) fn is_plain_number(text: &str) -> bool {
    let is_short = text.bytes().filter(u8::is_ascii_digit).count() <= 15;
    is_short && serde_json::from_str::<serde_json::Number>(text).is_ok()
}

/// Thousands separators other than points and commas: spaces of several widths, apostrophes.
const THOUSANDS_SEPARATORS: [char; 6] = [' ', '\u{a0}', '\u{2009}', '\u{202f}', '\'', '’'];

/// Normalizes a number to a decimal point and no thousands separators; `None` for anything else.
/// Ambiguous numbers are a problem.
fn number(
    text: &str,
    separator: u8,
    decimal: Option<Decimal>,
) -> Result<Option<String>, CellProblem> {
    let (sign, size) = match text.strip_prefix('-') {
        Some(size) => ("-", size),
        None => ("", text),
    };
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    if is_digits(size) {
        return Ok(Some(text.to_string()));
    }
    let (whole, decimals) = size.split_at(size.find([',', '.']).unwrap_or(size.len()));
    if whole.contains(THOUSANDS_SEPARATORS) {
        let groups: Vec<&str> = whole.split(THOUSANDS_SEPARATORS).collect();
        let is_grouped = (1..=3).contains(&groups[0].len())
            && groups[1..].iter().all(|group| group.len() == 3)
            && groups.iter().all(|group| is_digits(group));
        let plain = format!("{sign}{}{decimals}", groups.concat());
        return if is_grouped { number(&plain, separator, decimal) } else { Ok(None) };
    }
    let with = |mark: char, thousands: char| {
        let (whole, decimals) = match size.split_once(mark) {
            Some((whole, decimals)) => (whole, Some(decimals)),
            None => (size, None),
        };
        let groups: Vec<&str> = whole.split(thousands).collect();
        let is_grouped = groups.len() == 1
            || (1..=3).contains(&groups[0].len()) && groups[1..].iter().all(|g| g.len() == 3);
        let is_number =
            is_grouped && groups.iter().all(|g| is_digits(g)) && decimals.is_none_or(is_digits);
        let point = if decimals.is_some() { "." } else { "" };
        is_number.then(|| format!("{sign}{}{point}{}", groups.concat(), decimals.unwrap_or("")))
    };
    let (point, comma) = (with('.', ','), with(',', '.'));
    match decimal {
        Some(Decimal::Point) => Ok(point),
        Some(Decimal::Comma) => Ok(comma),
        _ => match (point, comma) {
            (None, None) => Ok(None),
            // If commas separate cells, a point can only be the decimal separator.
            (Some(point), _) if !size.contains(',') && separator != b';' => Ok(Some(point)),
            (Some(point), None) if !size.contains(',') => Ok(Some(point)),
            _ => Err(problem(
                "contains a number with a comma, or with a point that may separate thousands",
                "--decimal comma reads 1.234,50 as 1234.50, --decimal point reads 1,234.50; \
                 --decimal text keeps them as they are",
            )),
        },
    }
}

/// Whether a cell contains a number or a time that is unlikely to be a column name. Years, and
/// numbers of months and days, are likely ones.
pub(super) fn is_value(text: &str) -> bool {
    let text = text.trim();
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().is_ok_and(|n: u64| n > 31 && !(1_900..=2_100).contains(&n));
    }
    let is_number = text.contains(|c: char| c.is_ascii_digit())
        && text.parse::<f64>().is_ok_and(f64::is_finite);
    is_number || parse_time(text, Some(DateOrder::Dmy)).is_ok()
}

/// A number in JSON syntax, which has no leading zeros.
fn as_json_number(number: &str) -> String {
    let (sign, size) = match number.strip_prefix('-') {
        Some(size) => ("-", size),
        None => ("", number),
    };
    let size = size.trim_start_matches('0');
    let zero = if size.is_empty() || size.starts_with('.') { "0" } else { "" };
    format!("{sign}{zero}{size}")
}

/// Converts a time to a form that SQL can compare and sort: RFC 3339 in UTC if the time zone is
/// known, otherwise without a zone, or just a date.
pub(super) fn parse_time(text: &str, order: Option<DateOrder>) -> Result<String, CellProblem> {
    let text = text.trim();
    let wrong =
        || problem("does not contain a time", "use 2026-03-01T08:15:00Z or 01.03.2026 08:15");
    if text.bytes().all(|b| b.is_ascii_digit()) {
        return of_digits(text).ok_or_else(wrong);
    }
    // Beyond a plain date it only accepts times with a zone.
    if let (11.., Ok(ns)) = (text.len(), time::parse(text)) {
        return Ok(time::rfc3339(ns).replace(".000000000Z", "Z"));
    }
    let (date, clock) = match text.split_once([' ', 'T']) {
        Some((date, clock)) => (date, Some(clock)),
        None => (text, None),
    };
    let date = date_of(date, order)?.filter(|date| time::parse(date).is_ok()).ok_or_else(wrong)?;
    match clock {
        None => Ok(date),
        Some(clock) => Ok(format!("{date}T{}", clock_of(clock).ok_or_else(wrong)?)),
    }
}

/// Only digits: Unix seconds or milliseconds, or date and time as in HL7.
fn of_digits(text: &str) -> Option<String> {
    let part = |from: usize, to: usize| text.get(from..to);
    let utc = |ns: u64| time::rfc3339(ns).replace(".000000000Z", "Z");
    match text.len() {
        9 | 10 => time::parse(text).ok().map(utc),
        13 => text.parse::<u64>().ok()?.checked_mul(1_000_000).map(utc),
        length @ (8 | 12 | 14) => {
            let date = format!("{}-{}-{}", part(0, 4)?, part(4, 6)?, part(6, 8)?);
            time::parse(&date).ok()?;
            if length == 8 {
                return Some(date);
            }
            let second = part(12, 14).unwrap_or("00");
            let clock = clock_of(&format!("{}:{}:{second}", part(8, 10)?, part(10, 12)?))?;
            Some(format!("{date}T{clock}"))
        }
        _ => None,
    }
}

/// The error for a line without a time.
pub(super) const NO_TIME: &str = "has no time";

/// Checks that a field of a JSON line is a time that SQL can compare. The line itself is not
/// changed.
pub(super) fn check_time(line: &[u8], field: &str) -> Result<(), String> {
    let value: serde_json::Value = serde_json::from_slice(line)
        .map_err(|e| format!("is not one JSON value (column {})", e.column()))?;
    let is_time = match value.get(field) {
        Some(serde_json::Value::String(text)) => {
            text.get(4..5) == Some("-") && parse_time(text, None).is_ok()
        }
        Some(serde_json::Value::Number(number)) => number.as_f64().is_some_and(|n| n >= 0.0),
        _ => false,
    };
    let wanted = || format!("{NO_TIME} such as 2026-03-01T08:15:00Z in the field {field:?}");
    is_time.then_some(()).ok_or_else(wanted)
}

/// Converts a date to year-month-day.
fn date_of(text: &str, order: Option<DateOrder>) -> Result<Option<String>, CellProblem> {
    let mark = text.chars().find(|c| !c.is_ascii_digit()).unwrap_or('-');
    let parts: Vec<&str> = text.split(mark).collect();
    let [a, b, c] = parts.as_slice() else { return Ok(None) };
    if !parts.iter().all(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit())) {
        return Ok(None);
    }
    let (year, month, day) = match (mark, a.len(), order) {
        ('-' | '/' | '.', 4, _) => (a, b, c),
        ('.', _, None) | ('.' | '/' | '-', _, Some(DateOrder::Dmy)) => (c, b, a),
        ('.' | '/' | '-', _, Some(DateOrder::Mdy)) => (c, a, b),
        ('/' | '-', _, None) => {
            return Err(problem(
                "contains a date whose day and month are ambiguous",
                "use --date-order dmy or --date-order mdy",
            ));
        }
        _ => return Ok(None),
    };
    let is_date = year.len() == 4 && month.len() <= 2 && day.len() <= 2;
    Ok(is_date.then(|| format!("{year}-{month:0>2}-{day:0>2}")))
}

/// Converts a time of day to 24 hours with seconds.
fn clock_of(text: &str) -> Option<String> {
    let upper = text.trim().to_ascii_uppercase();
    let (text, half) = match (upper.strip_suffix("AM"), upper.strip_suffix("PM")) {
        (Some(text), _) => (text.trim(), Some(0)),
        (_, Some(text)) => (text.trim(), Some(12)),
        _ => (upper.as_str(), None),
    };
    let (text, fraction) = match text.split_once('.') {
        Some((text, fraction)) => (text, Some(fraction)),
        None => (text, None),
    };
    let parts: Vec<u32> = text.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (hour, minute, second) = match parts.as_slice() {
        [hour, minute] => (*hour, *minute, 0),
        [hour, minute, second] => (*hour, *minute, *second),
        _ => return None,
    };
    let hour = match half {
        None => hour,
        Some(half) if (1..=12).contains(&hour) => hour % 12 + half,
        Some(_) => return None,
    };
    let is_clock = hour < 24 && minute < 60 && second < 60;
    let is_fraction = |f: &str| !f.is_empty() && f.bytes().all(|b| b.is_ascii_digit());
    let fraction = match fraction {
        Some(fraction) if is_fraction(fraction) => format!(".{fraction}"),
        Some(_) => return None,
        None => String::new(),
    };
    is_clock.then(|| format!("{hour:02}:{minute:02}:{second:02}{fraction}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(text: &str) -> Cell {
        Cell { text: text.to_string(), is_quoted: false }
    }

    /// Numbers with commas are refused unless an option explains them; other cells are unchanged.
    #[test]
    fn numbers_are_converted() {
        let of = |text: &str, separator, decimal, is_number: bool| {
            let numbers = if is_number { vec!["n".to_string()] } else { Vec::new() };
            let settings = CellSettings { numbers, decimal, ..CellSettings::default() };
            json(&cell(text), "n", separator, &settings).ok()
        };
        let text = |text: &str| Some(format!("{text:?}"));
        for same in ["007", "12.50", "10.1.2.3", "1,2,3", "A,5", "+1", "1e3", "-", " 7 "] {
            assert_eq!(of(same, b',', None, false), text(same), "{same}");
        }
        for unclear in ["12,50", "1,234", "1.234,50", "1,234.50", "-0,5"] {
            assert_eq!(of(unclear, b';', None, false), None, "{unclear}");
            assert_eq!(of(unclear, b',', None, false), None, "{unclear}");
            assert_eq!(of(unclear, b',', Some(Decimal::Text), false), text(unclear));
        }
        assert_eq!(of("1.234", b';', None, false), None);
        assert_eq!(of("1.234", b';', Some(Decimal::Comma), false), None);
        assert_eq!(of("1.234", b';', Some(Decimal::Comma), true).as_deref(), Some("1234"));
        assert_eq!(of("-1.234,50", b';', Some(Decimal::Comma), false), text("-1234.50"));
        assert_eq!(of("1,234.50", b',', Some(Decimal::Point), false), text("1234.50"));
        assert_eq!(of("0012,50", b';', Some(Decimal::Comma), true).as_deref(), Some("12.50"));
        assert_eq!(of("-00.5", b',', None, true).as_deref(), Some("-0.5"));
        assert_eq!(of("000", b',', None, true).as_deref(), Some("0"));
        for written in ["1.1E+02", "5e3", "-2.5E-07"] {
            assert_eq!(of(written, b',', None, true).as_deref(), Some(written));
        }
        assert_eq!(of("1,1E+02", b';', Some(Decimal::Comma), true).as_deref(), Some("1.1E+02"));
        for other in ["seven", "E", "1E", "1E+", "E5", "1E5x"] {
            assert_eq!(of(other, b',', None, true), None, "{other}");
        }
        assert_eq!(of("", b',', None, true).as_deref(), Some("null"));
    }

    /// Times in all notations become sortable; day and month are never guessed.
    #[test]
    fn times_are_converted() {
        let of = |text: &str| parse_time(text, None).ok();
        for (text, wanted) in [
            ("2026-03-01T08:15:00Z", "2026-03-01T08:15:00Z"),
            ("2026-03-01T08:15:00+01:00", "2026-03-01T07:15:00Z"),
            ("2026-03-01 8:15", "2026-03-01T08:15:00"),
            ("2026-03-01", "2026-03-01"),
            ("1.3.2026 08:15:30", "2026-03-01T08:15:30"),
            ("2026/03/01 8:15 PM", "2026-03-01T20:15:00"),
            ("20260301081500", "2026-03-01T08:15:00"),
            ("20260301", "2026-03-01"),
            ("1772366400", "2026-03-01T12:00:00Z"),
            ("1772366400000", "2026-03-01T12:00:00Z"),
        ] {
            assert_eq!(of(text).as_deref(), Some(wanted), "{text}");
        }
        for text in ["", "noon", "3/1/2026", "31.02.2026", "2026-03-01 25:00", "7", "1.2"] {
            assert_eq!(of(text), None, "{text}");
        }
        let ordered = |order| parse_time("3/1/2026 12:05 AM", Some(order)).ok();
        assert_eq!(ordered(DateOrder::Mdy).as_deref(), Some("2026-03-01T00:05:00"));
        assert_eq!(ordered(DateOrder::Dmy).as_deref(), Some("2026-01-03T00:05:00"));
    }
}

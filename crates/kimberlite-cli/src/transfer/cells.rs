//! Converts the cells of a table. They stay text unless an option says otherwise: a key such as 007
//! must not change, and nothing that was stored can be corrected.

use clap::ValueEnum;

use super::times::{self, TimeSettings};
use crate::output::events::json_string;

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

/// The options for cells.
#[derive(Clone, Debug, Default)]
pub(crate) struct CellSettings {
    /// Columns whose cells become numbers.
    pub(crate) numbers: Vec<String>,
    /// What those columns have where there is no number, such as n/a.
    pub(crate) nulls: Vec<String>,
    pub(crate) decimal: Option<Decimal>,
    /// The column, or the field, with the time of each event.
    pub(crate) time: Option<String>,
    pub(crate) times: TimeSettings,
    /// Whether one cell becomes the data, so that the row is not converted.
    pub(crate) skips_json: bool,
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
        let time =
            settings.times.sortable(&cell.text).map_err(|(what, hint)| problem(what, hint))?;
        return Ok(json_string(&time));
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
    let is_converted = settings.decimal.is_some_and(|decimal| decimal != Decimal::Text);
    // Without a point or a comma, +4917123 may be a phone number and (12) a footnote.
    let has_sign = is_number || is_converted && text.contains(['.', ',']);
    let plus = if text.starts_with('+') { "+" } else { "" };
    let signed = if has_sign { with_plain_sign(text) } else { None };
    let text = signed.as_deref().unwrap_or(text);
    // Spreadsheets write large and small numbers as 1.1E+02.
    let (text, exponent) = if is_number { split_exponent(text) } else { (text, "") };
    match (number(text, separator, settings.decimal), is_number) {
        (Err(_), false) if settings.decimal == Some(Decimal::Text) => Ok(json_string(&cell.text)),
        (Err(problem), _) => Err(problem),
        (Ok(Some(number)), true) => Ok(as_json_number(&number) + exponent),
        (Ok(None), true) if is_converted && number(text, separator, None) != Ok(None) => {
            Err(problem(
                "contains a number with another decimal separator than --decimal names",
                "write all numbers with the same one, or omit --number to keep this column as text",
            ))
        }
        (Ok(None), true) => Err(problem(
            "must contain numbers, but this is not one",
            "--null TEXT stores null for cells with a text such as n/a; without --number the \
             column stays text",
        )),
        (Ok(Some(number)), false) if is_converted => {
            // Grouped digits without decimals may also be a code or an address.
            if number != cell.text.trim() && !number.contains('.') {
                return Err(problem(
                    "contains numbers with thousands separators, or something else",
                    "use --number COLUMN for each numeric column; the others stay as they are",
                ));
            }
            Ok(json_string(&format!("{plus}{number}")))
        }
        _ => Ok(json_string(&cell.text)),
    }
}

/// Whether a cell is empty, or has what people and programs write for a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    let words = [
        "", "null", "\\N", "(null)", "<null>", "[null]", "n/a", "#n/a", "na", "<na>", "nan",
        "none", "-",
    ];
    words.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// The same, with the placeholders that could be a column's name, but not a key or a time.
pub(crate) fn is_null_marker(text: &str) -> bool {
    let words = [
        "undefined",
        "unknown",
        "unk",
        "nil",
        "#div/0!",
        "#name?",
        "#num!",
        "#ref!",
        "#value!",
        "#null!",
        ".",
    ];
    let is_filler = text.chars().all(|c| "-#?*".contains(c));
    is_missing(text)
        || is_filler
        || text == "NaT"
        || words.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Rewrites the signs of bank statements: `+4`, `4+`, `−4`, `- 4`, `4-` and `(4)`.
fn with_plain_sign(text: &str) -> Option<String> {
    let in_parentheses = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let negative = in_parentheses.or(text.strip_prefix('−')).or(text.strip_suffix('-'));
    let negative = negative.or(text.strip_prefix("- "));
    let positive = text.strip_prefix('+').or(text.strip_suffix('+'));
    let positive = positive.map(str::trim).filter(|size| !size.starts_with('-'));
    negative.map(|size| format!("-{}", size.trim())).or(positive.map(str::to_string))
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
pub(crate) fn is_plain_number(text: &str) -> bool {
    let is_short = text.bytes().filter(u8::is_ascii_digit).count() <= 15;
    is_short && serde_json::from_str::<serde_json::Number>(text).is_ok()
}

/// Thousands separators other than points and commas: spaces of several widths, apostrophes.
const THOUSANDS_SEPARATORS: [char; 6] = [' ', '\u{a0}', '\u{2009}', '\u{202f}', '\'', '’'];

/// Whether digits are divided into thousands. The first group never starts with zero, so 0.875 is
/// not 875 in any notation.
fn are_thousands(groups: &[&str]) -> bool {
    let Some((first, rest)) = groups.split_first() else { return false };
    (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && rest.iter().all(|group| group.len() == 3)
}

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
    // Some databases export 0,50 as ,50.
    if whole.is_empty() && !size.is_empty() && decimal.is_some_and(|it| it != Decimal::Text) {
        let is_fraction = size.starts_with(',') == (decimal == Some(Decimal::Comma));
        return Ok(
            (is_fraction && is_digits(&size[1..])).then(|| format!("{sign}0.{}", &size[1..]))
        );
    }
    if whole.contains(THOUSANDS_SEPARATORS) {
        let groups: Vec<&str> = whole.split(THOUSANDS_SEPARATORS).collect();
        let is_grouped = are_thousands(&groups) && groups.iter().all(|group| is_digits(group));
        let plain = format!("{sign}{}{decimals}", groups.concat());
        return if is_grouped { number(&plain, separator, decimal) } else { Ok(None) };
    }
    let with = |mark: char, thousands: char| {
        let (whole, decimals) = match size.split_once(mark) {
            Some((whole, decimals)) => (whole, Some(decimals)),
            None => (size, None),
        };
        let groups: Vec<&str> = whole.split(thousands).collect();
        let is_grouped = groups.len() == 1 || are_thousands(&groups);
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

/// Whether a cell contains an amount, a time or an identifier that is unlikely to be a column name.
/// Years, and numbers of months and days, are likely ones.
pub(super) fn is_value(text: &str) -> bool {
    let text = text.trim();
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().is_ok_and(|n: u64| n > 31 && !(1_900..=2_100).contains(&n));
    }
    let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
    let amount = text.trim_matches(|c: char| c.is_whitespace() || "+-−()$€£¥₹".contains(c));
    // Without decimals it may name a range, such as 65+.
    let is_amount = text.contains(['.', ',', '$', '€', '£', '¥', '₹'])
        && number(amount, b',', None) != Ok(None);
    let is_uuid = text.len() == 36 && text.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-');
    let has_digit = text.contains(|c: char| c.is_ascii_digit());
    has_digit && (is_number || is_amount || is_uuid || times::is_time(text))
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

/// The error for a line without a time.
pub(super) const NO_TIME: &str = "has no time";

/// Checks that a field of a JSON line is a time that SQL can compare. The line itself is not
/// changed.
pub(super) fn check_time(line: &[u8], field: &str) -> Result<(), String> {
    let value: serde_json::Value = serde_json::from_slice(line)
        .map_err(|e| format!("is not one JSON value (column {})", e.column()))?;
    let is_time = match value.get(field) {
        Some(serde_json::Value::String(text)) => {
            matches!(text.get(4..5), Some("-") | None)
                && TimeSettings::default().sortable(text).is_ok()
        }
        Some(serde_json::Value::Number(_)) => true,
        _ => false,
    };
    let wanted = || format!("{NO_TIME} such as 2026-03-01T08:15:00Z in the field {field:?}");
    is_time.then_some(()).ok_or_else(wanted)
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
        for (signed, plain) in [("+4", "4"), ("−4", "-4"), ("4.5-", "-4.5"), ("(4)", "-4")] {
            assert_eq!(of(signed, b',', None, true).as_deref(), Some(plain));
        }
        for other in ["seven", "(-4)", "+-4", "+4-", "-", "E", "1E", "1E+", "E5", "1E5x"] {
            assert_eq!(of(other, b',', None, true), None, "{other}");
        }
        assert_eq!(of("", b',', None, true).as_deref(), Some("null"));
    }

    /// A fraction with three digits is never read as thousands, in either notation.
    #[test]
    fn thousands_never_start_with_zero() {
        let of = |text: &str, decimal, numbers: &[String]| {
            let settings =
                CellSettings { numbers: numbers.to_vec(), decimal, ..Default::default() };
            json(&cell(text), "n", b';', &settings)
        };
        let column = ["n".to_string()];
        for (decimal, mark, thousands) in [(Decimal::Comma, ",", "."), (Decimal::Point, ".", ",")] {
            let written = |form: &str| form.replace('_', thousands).replace('#', mark);
            for form in ["0_875", "-0_875", "(0_875)", "00_875", "012_345", "0_875#5", "0 875#5"] {
                let text = written(form);
                assert!(of(&text, Some(decimal), &column).is_err(), "{text}");
                assert_eq!(of(&text, Some(decimal), &[]), Ok(json_string(&text)));
            }
            let (what, _) = of(&written("0_875"), Some(decimal), &column).unwrap_err();
            assert!(what.contains("another decimal separator"), "{what}");
            for (form, number) in [("0#875", "0.875"), ("10_875", "10875"), ("1_000#5", "1000.5")] {
                assert_eq!(of(&written(form), Some(decimal), &column).as_deref(), Ok(number));
            }
        }
        assert_eq!(of("0.875", None, &column).as_deref(), Ok("0.875"));
        assert!(of("0,875", None, &column).is_err());
    }

    /// With --decimal alone, an amount is converted whatever its sign. Other signed cells are not.
    #[test]
    fn signed_amounts_are_converted() {
        let of = |text: &str, decimal| {
            let settings = CellSettings { decimal, ..CellSettings::default() };
            json(&cell(text), "n", b';', &settings).ok()
        };
        let forms = [
            ("+#", "+"),
            ("-#", "-"),
            ("−#", "-"),
            ("#-", "-"),
            ("(#)", "-"),
            (" +# ", "+"),
            ("+ #", "+"),
            ("- #", "-"),
            ("#+", ""),
        ];
        let marks = [
            (Decimal::Comma, ["1250,75", "1.250,75", "1 250,75"], "1.250"),
            (Decimal::Point, ["1250.75", "1,250.75", "1'250.75"], "1,250"),
        ];
        for (decimal, amounts, grouped) in marks {
            for (form, sign) in forms {
                for written in amounts.map(|amount| form.replace('#', amount)) {
                    assert_eq!(of(&written, Some(decimal)), Some(format!("\"{sign}1250.75\"")));
                    assert_eq!(of(&written, Some(Decimal::Text)), Some(json_string(&written)));
                }
                assert_eq!(of(&form.replace('#', grouped), Some(decimal)), None, "{form}");
                let [own, other] =
                    [&amounts[0][4..], &grouped[1..]].map(|it| form.replace('#', it));
                assert_eq!(of(&own, Some(decimal)), Some(format!("\"{sign}0.75\"")));
                assert_eq!(of(&other, Some(decimal)), Some(json_string(&other)));
            }
            for same in
                ["+4917123", "+49 171 234", "(12)", "12-", "−12", "(a,b)", "+-1,5", "(-1.5)"]
            {
                assert_eq!(of(same, Some(decimal)), Some(json_string(same)));
            }
        }
    }
}

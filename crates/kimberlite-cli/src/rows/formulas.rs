//! Keeps a spreadsheet from evaluating a string in a CSV file.

use std::borrow::Cow;

/// The characters that start a formula. East Asian spreadsheets also accept the full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// A spreadsheet whose separator is not a comma ignores the quotes around a cell, and starts
/// another cell after these characters.
const CELL_BREAKS: [char; 4] = [';', '\t', '\r', '\n'];
const CURRENCIES: [char; 4] = ['$', '€', '£', '¥'];

/// Returns the string with an apostrophe wherever a formula could start. A signed number is
/// unchanged, because a sum would skip it otherwise.
pub(super) fn guarded(text: &str) -> Cow<'_, str> {
    let inner = guarded_after_breaks(text);
    if starts_formula(text) { Cow::Owned(format!("'{inner}")) } else { inner }
}

/// Whether a cell with this string could be a formula.
pub(super) fn starts_formula(text: &str) -> bool {
    let is_blank = |c: char| c.is_whitespace() || c.is_control() || c == '\u{feff}';
    text.starts_with(['\t', '\r', '\n'])
        || text.trim_start_matches(is_blank).starts_with(FORMULA_STARTS) && !is_signed_number(text)
}

/// Like [`guarded`], but leaves the start of the string to the caller.
pub(super) fn guarded_after_breaks(text: &str) -> Cow<'_, str> {
    if !text.contains(CELL_BREAKS) {
        return Cow::Borrowed(text);
    }
    let mut guarded = String::with_capacity(text.len());
    for (index, part) in text.split_inclusive(CELL_BREAKS).enumerate() {
        if index > 0 && part.trim_start_matches('"').starts_with(FORMULA_STARTS) {
            guarded.push('\'');
        }
        guarded.push_str(part);
    }
    Cow::Owned(guarded)
}

/// Whether a string is a number such as `-40.00`, `+1e3`, `-$5` or `-1.234,50 €`. None of these has
/// an operator, a function or a cell reference after its sign.
fn is_signed_number(text: &str) -> bool {
    let Some(text) = text.trim_matches(' ').strip_prefix(['+', '-']) else { return false };
    let text = text.strip_prefix(CURRENCIES).unwrap_or(text);
    let text = text.strip_suffix(|c| c == '%' || CURRENCIES.contains(&c)).unwrap_or(text);
    let text = text.trim_end_matches(' ');
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let digits = digits.strip_prefix(['.', ',']).unwrap_or(digits);
    let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.chars().all(|c| c.is_ascii_digit() || ".,\u{a0}\u{202f}".contains(c))
        && !exponent.is_empty()
        && exponent.bytes().all(|byte| byte.is_ascii_digit())
}

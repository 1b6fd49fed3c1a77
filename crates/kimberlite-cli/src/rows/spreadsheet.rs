//! Writes texts so that a spreadsheet shows them as they are when it opens a CSV file.
//!
//! Quotes do not help: Excel and LibreOffice read `"007"` as 7. Both keep a text after a tab, which
//! they do not show. They show an apostrophe, and LibreOffice also shows `="007"` as it stands.
//! The console has the same rules, and both are tested with test-fixtures/spreadsheet-cells.json.

use std::borrow::Cow;

use super::formulas;

/// The first letters of the months' names in the languages of many spreadsheets, and of nothing
/// else that often stands beside a number.
const MONTHS: &str = "jan feb mar apr may jun jul aug sep oct nov dec jän mär mrz mai okt dez fév \
                      fev avr jui aoû déc ene abr ago dic gen mag giu lug set ott out maa mei maj \
                      sty lut kwi cze lip sie wrz paź lis gru";

/// The text, after an apostrophe if it could run as a formula, and after a tab if it reads as a
/// number, a date or a time.
pub(super) fn protected(text: &str) -> Cow<'_, str> {
    let is_converted = match text.chars().next() {
        Some('+' | '-') => !text.contains(char::is_alphabetic) || is_value(text),
        _ => is_value(text),
    };
    // A tab suffices before a sign. Other formulas can consist of digits too, as `=1` does.
    if is_converted && (text.starts_with(['+', '-']) || !formulas::starts_formula(text)) {
        Cow::Owned(format!("\t{}", formulas::guarded_after_breaks(text)))
    } else {
        formulas::guarded(text)
    }
}

/// Whether a spreadsheet in some language reads a text as a number, a date, a time or a boolean.
/// That is so for digits and signs of any kind, together with the few words in such values.
fn is_value(text: &str) -> bool {
    if ["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return true;
    }
    if !text.contains(|c: char| c.is_ascii_digit()) {
        return false;
    }
    let mut rest = text;
    while let Some(start) = rest.find(char::is_alphabetic) {
        let (before, word) = rest.split_at(start);
        let end = word.find(|c: char| !c.is_alphabetic()).unwrap_or(word.len());
        let (word, after) = word.split_at(end);
        if !is_value_word(before, word, after) {
            return false;
        }
        rest = after;
    }
    true
}

/// Whether a word is a part of a value: `1e5`, `9 a`, `9:00 PM`, `2026-01-05T09:00` or `5 March`.
fn is_value_word(before: &str, word: &str, after: &str) -> bool {
    let follows_digit = before.ends_with(|c: char| c.is_ascii_digit() || c == '.' || c == ',');
    match word.to_lowercase().as_str() {
        "e" => follows_digit && after.starts_with(|c: char| c.is_ascii_digit() || "+-".contains(c)),
        "t" => follows_digit && after.contains(':'),
        "a" | "p" => before.ends_with(' '),
        "am" | "pm" => !before.is_empty(),
        word => MONTHS.split(' ').any(|month| word.starts_with(month)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The CLI writes every shared example as the fixture says, for reports and for spreadsheets.
    #[test]
    fn shared_examples() {
        let path = "/../../test-fixtures/spreadsheet-cells.json";
        let text = std::fs::read(format!("{}{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let examples: Vec<[String; 3]> = serde_json::from_slice(&text).unwrap();
        assert!(!examples.is_empty());
        for [text, in_report, in_spreadsheet] in examples {
            assert_eq!(formulas::guarded(&text), in_report);
            assert_eq!(protected(&text), in_spreadsheet);
        }
    }
}

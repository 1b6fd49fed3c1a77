//! Writes texts so that a spreadsheet shows them as they are when it opens a CSV file.
//!
//! Quotes do not help: Excel and LibreOffice read `"007"` as 7. Both keep a text after a tab, which
//! they do not show. They show an apostrophe, and LibreOffice also shows `="007"` as it stands.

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

    /// What a spreadsheet would change gets a tab, what it would run an apostrophe, and everything
    /// else stays as it is.
    #[test]
    fn texts_are_shown_as_they_are() {
        let values = [
            "007",
            "12",
            "1e5",
            "1.5E+3",
            "12345678901234567890",
            "1,5",
            "-5",
            "+49 30 1234-5",
            "2026-01-05",
            "5.1.2026",
            "1/2",
            "1 1/2",
            "5-Jan",
            "March 2026",
            "5. März",
            "SEPT2",
            "9:00",
            "9 a",
            "9:00 PM",
            "2026-01-05T09:00",
            "5%",
            "$5",
            "(5)",
            " 5",
            "true",
            "FALSE",
            "-",
            "-1e5",
        ];
        for text in values {
            assert_eq!(protected(text), format!("\t{text}"));
        }
        for text in ["=1+1", "@SUM(1)", "+A1", "-cmd|' /C calc'!A0", "-x", "\tx", " =1", "＝1"] {
            assert_eq!(protected(text), format!("'{text}"));
        }
        let others = [
            "",
            "Zoë",
            "A12",
            "E11.9",
            "1a",
            "3E",
            "12 kg",
            "Room 12",
            "2026-01-05T09:00:00Z",
            "9ebc49b9-c651-41a3-a2c1-7f8a55374fbe",
            "true story",
            "a-b",
        ];
        for text in others {
            assert_eq!(protected(text), text);
        }
    }
}

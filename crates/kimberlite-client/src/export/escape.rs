//! Finds the characters that must not reach a terminal, and writes JSON strings without them.

use std::fmt::Write;

/// Whether a character has to be escaped: it controls the terminal, or changes the order or
/// visibility of surrounding text. Joiners (U+200C, U+200D) belong to words and emoji and are kept.
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{200B}' | '\u{200E}' | '\u{200F}'
                | '\u{2028}'..='\u{202E}'
                | '\u{2060}'..='\u{2069}'
                | '\u{FEFF}')
}

/// Whether a byte of UTF-8 can start a quote, a backslash or an unsafe character. A lookup of each
/// byte is much cheaper than decoding and classifying each character.
static MAY_NEED_ESCAPE: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < table.len() {
        table[byte] = matches!(byte as u8, 0..=0x1F | b'"' | b'\\' | 0x7F | 0xC2 | 0xE2 | 0xEF);
        byte += 1;
    }
    table
};

/// Appends a text. For each unsafe character, it calls `escape` instead.
pub fn push_escaped(out: &mut String, text: &str, escape: impl Fn(&mut String, char)) {
    push_replacing(out, text, is_unsafe, escape);
}

/// Appends a JSON string, with its quotes, that is safe for a terminal.
pub fn push_json_string(out: &mut String, text: &str) {
    out.push('"');
    push_replacing(out, text, |c| matches!(c, '"' | '\\') || is_unsafe(c), push_json_escape);
    out.push('"');
}

fn push_json_escape(out: &mut String, c: char) {
    match c {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\u{8}' => out.push_str("\\b"),
        '\t' => out.push_str("\\t"),
        '\n' => out.push_str("\\n"),
        '\u{c}' => out.push_str("\\f"),
        '\r' => out.push_str("\\r"),
        _ => {
            debug_assert_eq!(c.len_utf16(), 1);
            // Writing to a string cannot fail.
            let _ = write!(out, "\\u{:04x}", u32::from(c));
        }
    }
}

/// `is_replaced` may select only characters whose first byte is in [`MAY_NEED_ESCAPE`].
fn push_replacing(
    out: &mut String,
    text: &str,
    is_replaced: impl Fn(char) -> bool,
    replace: impl Fn(&mut String, char),
) {
    let mut copied = 0;
    for (at, byte) in text.bytes().enumerate() {
        if MAY_NEED_ESCAPE[usize::from(byte)]
            && let Some(c) = text[at..].chars().next()
            && is_replaced(c)
        {
            out.push_str(&text[copied..at]);
            replace(out, c);
            copied = at + c.len_utf8();
        }
    }
    out.push_str(&text[copied..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every unsafe character, among ordinary ones of every length.
    fn characters() -> String {
        ('\0'..=char::MAX).filter(|c| *c <= '\u{100ff}' || is_unsafe(*c)).collect()
    }

    /// The search by bytes finds every unsafe character, and no other.
    #[test]
    fn exactly_the_unsafe_characters_are_escaped() {
        let text = characters();
        let mut written = String::new();
        push_escaped(&mut written, &text, |out, _| out.push_str("<>"));
        assert!(written == text.replace(is_unsafe, "<>"));
    }

    /// Strings keep the notation of serde_json, because a resumed export compares its last line
    /// byte for byte with one that an earlier release may have written.
    #[test]
    fn json_strings_add_only_the_escapes_of_unsafe_characters() {
        let text = characters();
        let mut expected = String::new();
        for c in serde_json::Value::from(text.as_str()).to_string().chars() {
            if is_unsafe(c) {
                expected.push_str(&format!("\\u{:04x}", u32::from(c)));
            } else {
                expected.push(c);
            }
        }
        let mut written = String::new();
        push_json_string(&mut written, &text);
        assert!(written == expected);
        assert!(serde_json::from_str::<String>(&written).expect("JSON") == text);
    }
}

//! Escapes control characters in data: an event must not be able to move the cursor, overwrite
//! other output, change the title, or make the terminal type something.

use std::fmt::Write;

pub(crate) use kimberlite::core::export::is_unsafe;
use kimberlite::core::export::push_escaped;

/// Appends the escape sequence of one character.
fn push(out: &mut String, c: char) {
    match c {
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        c if (c as u32) < 0x100 => write_code(out, format_args!("\\x{:02x}", c as u32)),
        c => write_code(out, format_args!("\\u{{{:x}}}", c as u32)),
    }
}

fn write_code(out: &mut String, code: std::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _ = out.write_fmt(code);
}

/// Appends text with its unsafe characters escaped.
pub(crate) fn push_text(out: &mut String, text: &str) {
    push_escaped(out, text, push);
}

/// Escapes the unsafe characters of a text.
pub(crate) fn text(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    push_text(&mut out, text);
    out
}

/// Appends bytes as text; invalid UTF-8 is escaped byte by byte.
pub(crate) fn push_bytes(out: &mut String, bytes: &[u8]) {
    for chunk in bytes.utf8_chunks() {
        push_text(out, chunk.valid());
        for byte in chunk.invalid() {
            write_code(out, format_args!("\\x{byte:02x}"));
        }
    }
}

/// Escapes the unsafe characters of a text except line ends and tabs.
pub(crate) fn lines(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    push_escaped(&mut out, text, |out, c| match c {
        '\n' | '\t' => out.push(c),
        c => push(out, c),
    });
    out
}

/// Escapes unsafe characters in JSON. Those that JSON leaves alone (DEL, C1 controls, direction
/// changes) become the equivalent `\u…`. Line ends and tabs stand between tokens, where JSON has no
/// escapes.
pub(crate) fn json(encoded: &str) -> String {
    let mut out = String::with_capacity(encoded.len());
    push_escaped(&mut out, encoded, |out, c| match c {
        '\n' | '\t' => out.push(c),
        c => write_code(out, format_args!("\\u{:04x}", c as u32)),
    });
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Escape sequences of 7 and 8 bits, line ends and direction changes are escaped.
    #[test]
    fn escapes_control_characters() {
        assert_eq!(
            text("a\x1b[31mb\u{9b}2Jc\u{202e}d\n\t\r\x7f\0"),
            "a\\x1b[31mb\\x9b2Jc\\u{202e}d\\n\\t\\r\\x7f\\x00"
        );
        assert_eq!(text("grüße 👋"), "grüße 👋");
        let mut out = String::new();
        push_bytes(&mut out, b"a\xff\x1b\xc3");
        assert_eq!(out, "a\\xff\\x1b\\xc3");
        assert_eq!(lines("a\n\tb\x1b"), "a\n\tb\\x1b");
        assert_eq!(json("\"a\u{9b}\u{7f}\u{2028}\""), "\"a\\u009b\\u007f\\u2028\"");
        assert_eq!(json("[1,\t2]\n"), "[1,\t2]\n");
    }
}

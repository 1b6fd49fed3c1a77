//! Integers of JSON that SQL's 64 bits do not hold.

use std::ops::Range;

use super::scan::{self, is_real};

/// The fewest digits of such an integer.
const DIGITS: usize = 19;

/// Whether a text has that many digits in a row. Checking every 19th byte finds any such run.
pub(crate) fn may_have_some(text: &[u8]) -> bool {
    let is_digit = |byte: &&u8| byte.is_ascii_digit();
    (DIGITS - 1..text.len()).step_by(DIGITS).filter(|at| text[*at].is_ascii_digit()).any(|at| {
        let before = text[..at].iter().rev().take(DIGITS).take_while(is_digit).count();
        let after = text[at..].iter().take(DIGITS).take_while(is_digit).count();
        before + after >= DIGITS
    })
}

/// The most bytes that a text of this length has once such integers are quoted.
pub(crate) fn quoted_bytes(length: usize) -> usize {
    length + 2 * (length / DIGITS)
}

/// Writes strict JSON with such integers as strings, and returns its length. Changes only the part
/// in the range, and there only what is nested at most so deeply.
pub(crate) fn quote(
    text: &[u8],
    range: Range<usize>,
    max_depth: usize,
    out: &mut [u8],
) -> Option<usize> {
    let (mut written, mut copied, mut at, mut depth) = (0, 0, range.start, 0);
    let mut write = |part: &[u8]| {
        out[written..written + part.len()].copy_from_slice(part);
        written += part.len();
        written
    };
    while at < range.end {
        let end = match text[at] {
            b'"' | b'-' | b'0'..=b'9' => scan::value(text, at)?,
            _ => at + 1,
        };
        match text[at] {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            b'-' | b'0'..=b'9' if depth <= max_depth && is_long(&text[at..end]) => {
                for part in [&text[copied..at], b"\"", &text[at..end], b"\""] {
                    write(part);
                }
                copied = end;
            }
            _ => {}
        }
        at = end;
    }
    Some(write(&text[copied..]))
}

/// Whether a number is such an integer.
fn is_long(number: &[u8]) -> bool {
    let is_held = || std::str::from_utf8(number).is_ok_and(|text| text.parse::<i64>().is_ok());
    number.len() >= DIGITS && !is_real(number) && !is_held()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only integers beyond 64 bits are quoted, in the part and as deeply as wanted.
    #[test]
    fn quotes_integers_beyond_64_bits() {
        let quoted = |text: &str, range: Range<usize>, depth| {
            let mut out = vec![0; quoted_bytes(text.len())];
            let length = quote(text.as_bytes(), range, depth, &mut out).unwrap();
            String::from_utf8(out[..length].to_vec()).unwrap()
        };
        let long = "12345678901234567890";
        assert_eq!(quoted(long, 0..20, 0), format!("\"{long}\""));
        let text = format!(r#"[{long},9223372036854775807,[-{long}],"{long}",{long}.5,{{"a":1}}]"#);
        let all = text.replacen(long, &format!("\"{long}\""), 1);
        assert_eq!(quoted(&text, 0..text.len(), 1), all);
        let deep = all.replace(&format!("-{long}"), &format!("\"-{long}\""));
        assert_eq!(quoted(&text, 0..text.len(), 2), deep);
        assert_eq!(quoted(&text, 1..1, 2), text);
        for before in 0..40 {
            let text = |digits| [vec![b' '; before], vec![b'7'; digits], vec![b']'; 3]].concat();
            assert!(may_have_some(&text(DIGITS)) && !may_have_some(&text(DIGITS - 1)), "{before}");
        }
    }
}

//! Finds a value in a JSON text without building a document.
//!
//! Every byte is read once and checked, so that a value is only found in a text that is JSON as a
//! whole. `None` means that the text is not strict JSON (RFC 8259), or is nested too deeply for
//! this module: then SQLite's own functions decide, which also read JSON5.

use std::ops::Range;

use super::path::PathStep;

/// How deeply values may be nested: each level is one bit.
const DEPTH: u32 = 64;

const ONES: u64 = 0x0101_0101_0101_0101;
const HIGHS: u64 = 0x8080_8080_8080_8080;

/// The bytes of the value at a path; `None` if there is none.
pub(crate) type FoundValue = Option<Range<usize>>;

/// Whether a JSON number has a fraction or an exponent.
pub(crate) fn is_real(number: &[u8]) -> bool {
    number.iter().any(|byte| matches!(byte, b'.' | b'e' | b'E'))
}

/// Finds the value to which the steps lead.
pub(crate) fn find(text: &[u8], steps: &[PathStep]) -> Option<FoundValue> {
    let (found, mut at, entered) = follow(text, space(text, 0), steps)?;
    for step in steps[..entered].iter().rev() {
        at = rest(text, at, matches!(step, PathStep::Key(_)))?;
    }
    (space(text, at) == text.len()).then_some(found)
}

/// Finds it from the value at `at` on, without checking the rest of the text. Also returns where
/// the search ended, and in how many containers.
pub(crate) fn follow(
    text: &[u8],
    mut at: usize,
    steps: &[PathStep],
) -> Option<(FoundValue, usize, usize)> {
    for (entered, step) in steps.iter().enumerate() {
        match enter(text, at, step)? {
            StepTarget::Value(value) => at = value,
            StepTarget::End(end) => return Some((None, end, entered)),
        }
    }
    let end = value(text, at)?;
    Some((Some(at..end), end, steps.len()))
}

/// Whether the whole text is strict JSON.
pub(crate) fn is_strict(text: &[u8]) -> bool {
    find(text, &[]).is_some()
}

/// Where a step leads: to the first byte of a value or, if there is none, to the byte after what
/// was read.
enum StepTarget {
    Value(usize),
    End(usize),
}

fn enter(text: &[u8], at: usize, step: &PathStep) -> Option<StepTarget> {
    match (step, text.get(at)?) {
        (PathStep::Key(key), b'{') => member(text, at, key),
        (PathStep::Index(index), b'[') => element(text, at, *index),
        (PathStep::FromEnd(back), b'[') => {
            let (count, end) = elements(text, at)?;
            match count.checked_sub(*back) {
                Some(index) if index < count => element(text, at, index),
                _ => Some(StepTarget::End(end)),
            }
        }
        _ => Some(StepTarget::End(value(text, at)?)),
    }
}

/// The value of the first member with this key.
fn member(text: &[u8], open: usize, key: &[u8]) -> Option<StepTarget> {
    let mut at = space(text, open + 1);
    if text.get(at) == Some(&b'}') {
        return Some(StepTarget::End(at + 1));
    }
    loop {
        if text.get(at) != Some(&b'"') {
            return None;
        }
        let start = at + 1;
        let mut is_escaped = false;
        at = string(text, start, &mut is_escaped)?;
        let label = &text[start..at - 1];
        let is_it = if is_escaped { is_label(label, key)? } else { label == key };
        at = colon(text, at)?;
        if is_it {
            return Some(StepTarget::Value(at));
        }
        at = space(text, value(text, at)?);
        match text.get(at)? {
            b',' => at = space(text, at + 1),
            b'}' => return Some(StepTarget::End(at + 1)),
            _ => return None,
        }
    }
}

/// The element with this number.
fn element(text: &[u8], open: usize, index: usize) -> Option<StepTarget> {
    let mut at = space(text, open + 1);
    if text.get(at) == Some(&b']') {
        return Some(StepTarget::End(at + 1));
    }
    for _ in 0..index {
        at = space(text, value(text, at)?);
        match text.get(at)? {
            b',' => at = space(text, at + 1),
            b']' => return Some(StepTarget::End(at + 1)),
            _ => return None,
        }
    }
    Some(StepTarget::Value(at))
}

/// How many elements an array has, and the byte after it.
fn elements(text: &[u8], open: usize) -> Option<(usize, usize)> {
    let mut at = space(text, open + 1);
    if text.get(at) == Some(&b']') {
        return Some((0, at + 1));
    }
    let mut count = 1;
    loop {
        at = space(text, value(text, at)?);
        match text.get(at)? {
            b',' => at = space(text, at + 1),
            b']' => return Some((count, at + 1)),
            _ => return None,
        }
        count += 1;
    }
}

/// The byte after the container of a value that ends at `at`.
fn rest(text: &[u8], mut at: usize, is_object: bool) -> Option<usize> {
    loop {
        at = space(text, at);
        match (text.get(at)?, is_object) {
            (b',', true) => at = label(text, space(text, at + 1))?,
            (b',', false) => at = space(text, at + 1),
            (b'}', true) | (b']', false) => return Some(at + 1),
            _ => return None,
        }
        at = value(text, at)?;
    }
}

/// The first byte that is not space.
#[inline]
pub(crate) fn space(text: &[u8], mut at: usize) -> usize {
    while matches!(byte(text, at), b' ' | b'\n' | b'\r' | b'\t') {
        at += 1;
    }
    at
}

/// The first byte of the value of the member whose key begins here.
#[inline]
fn label(text: &[u8], at: usize) -> Option<usize> {
    if byte(text, at) != b'"' {
        return None;
    }
    colon(text, string(text, at + 1, &mut false)?)
}

#[inline]
fn colon(text: &[u8], at: usize) -> Option<usize> {
    let mut at = at;
    if byte(text, at) != b':' {
        at = space(text, at);
        if byte(text, at) != b':' {
            return None;
        }
    }
    Some(if byte(text, at + 1) > b' ' { at + 1 } else { space(text, at + 1) })
}

/// The byte after the value that begins here.
#[inline(always)]
pub(crate) fn value(text: &[u8], at: usize) -> Option<usize> {
    match text.get(at)? {
        b'{' | b'[' => container(text, at),
        _ => scalar(text, at),
    }
}

#[inline]
fn scalar(text: &[u8], at: usize) -> Option<usize> {
    let word = |word: &[u8]| text[at..].starts_with(word).then_some(at + word.len());
    match byte(text, at) {
        b'"' => string(text, at + 1, &mut false),
        b'-' | b'0'..=b'9' => number(text, at),
        b't' => word(b"true"),
        b'f' => word(b"false"),
        b'n' => word(b"null"),
        _ => None,
    }
}

/// The byte here, or 0, which is never valid.
#[inline(always)]
fn byte(text: &[u8], at: usize) -> u8 {
    text.get(at).copied().unwrap_or(0)
}

/// The byte after an object or an array. Each level of nesting is a bit: 1 for an object.
fn container(text: &[u8], mut at: usize) -> Option<usize> {
    let mut kinds: u64 = 0;
    let mut depth: u32 = 0;
    let mut first = byte(text, at);
    loop {
        // A value begins here.
        at = match first {
            b'"' => string(text, at + 1, &mut false)?,
            b'{' | b'[' => {
                if depth == DEPTH {
                    return None;
                }
                depth += 1;
                kinds = kinds << 1 | u64::from(first == b'{');
                at = space(text, at + 1);
                first = byte(text, at);
                if first != b'}' && first != b']' {
                    if kinds & 1 == 1 {
                        at = label(text, at)?;
                        first = byte(text, at);
                    }
                    continue;
                }
                at
            }
            _ => scalar(text, at)?,
        };
        // Before this byte a value has ended, or an empty container has begun.
        loop {
            let mut next = byte(text, at);
            if next <= b' ' {
                at = space(text, at);
                next = byte(text, at);
            }
            let is_object = kinds & 1 == 1;
            if next == b',' {
                at = space(text, at + 1);
                if is_object {
                    at = label(text, at)?;
                }
                first = byte(text, at);
                break;
            }
            if next != if is_object { b'}' } else { b']' } {
                return None;
            }
            depth -= 1;
            kinds >>= 1;
            at += 1;
            if depth == 0 {
                return Some(at);
            }
        }
    }
}

/// The byte after a string whose first character is here, and whether it has escapes. Reads eight
/// bytes at a time.
#[inline(always)]
fn string(text: &[u8], mut at: usize, is_escaped: &mut bool) -> Option<usize> {
    while let Some(eight) = text.get(at..).and_then(|rest| rest.first_chunk::<8>()) {
        let eight = u64::from_le_bytes(*eight);
        let control = eight.wrapping_sub(ONES * 0x20);
        let quote = (eight ^ (ONES * 0x22)).wrapping_sub(ONES);
        let backslash = (eight ^ (ONES * 0x5c)).wrapping_sub(ONES);
        let stops = (control | quote | backslash) & !eight & HIGHS;
        if stops == 0 {
            at += 8;
            continue;
        }
        let place = stops.trailing_zeros() & 56;
        at += (place / 8) as usize;
        if (eight >> place) as u8 == b'"' {
            return Some(at + 1);
        }
        *is_escaped = true;
        at = escape(text, at)?;
    }
    end_of_string(text, at, is_escaped)
}

/// The same near the end of the text.
#[cold]
fn end_of_string(text: &[u8], mut at: usize, is_escaped: &mut bool) -> Option<usize> {
    loop {
        match byte(text, at) {
            b'"' => return Some(at + 1),
            b'\\' => {
                *is_escaped = true;
                at = escape(text, at)?;
            }
            0..0x20 => return None,
            _ => at += 1,
        }
    }
}

/// The byte after an escape that begins here.
#[inline(never)]
fn escape(text: &[u8], at: usize) -> Option<usize> {
    match (byte(text, at), byte(text, at + 1)) {
        (b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => Some(at + 2),
        (b'\\', b'u') => {
            let digits = text.get(at + 2..at + 6)?;
            digits.iter().all(u8::is_ascii_hexdigit).then_some(at + 6)
        }
        _ => None,
    }
}

#[inline]
fn digits(text: &[u8], mut at: usize) -> usize {
    while text.get(at).is_some_and(u8::is_ascii_digit) {
        at += 1;
    }
    at
}

#[inline]
fn number(text: &[u8], at: usize) -> Option<usize> {
    let start = at + usize::from(text[at] == b'-');
    let mut end = digits(text, start);
    if end == start || (text[start] == b'0' && end > start + 1) {
        return None;
    }
    if text.get(end) == Some(&b'.') {
        let fraction = end + 1;
        end = digits(text, fraction);
        if end == fraction {
            return None;
        }
    }
    if let Some(b'e' | b'E') = text.get(end) {
        let exponent = end + 1 + usize::from(matches!(text.get(end + 1), Some(b'+' | b'-')));
        end = digits(text, exponent);
        if end == exponent {
            return None;
        }
    }
    Some(end)
}

/// Whether a label with escapes is this key; `None` if only SQLite can decide.
fn is_label(label: &[u8], key: &[u8]) -> Option<bool> {
    // After an escape, SQLite takes some invalid UTF-8 for the end.
    std::str::from_utf8(label).ok()?;
    let mut plain = vec![0; label.len()];
    let length = unescape(label, &mut plain)?;
    Some(plain[..length] == *key)
}

/// Writes a string without its escapes, which is never longer, and returns its length. `None` for
/// half a surrogate pair and for NUL.
pub(crate) fn unescape(string: &[u8], out: &mut [u8]) -> Option<usize> {
    let (mut at, mut written) = (0, 0);
    while let Some(byte) = string.get(at) {
        if *byte != b'\\' {
            out[written] = *byte;
            (at, written) = (at + 1, written + 1);
            continue;
        }
        let plain = match string.get(at + 1)? {
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                let (character, length) = code_point(&string[at..])?;
                written += character.encode_utf8(&mut out[written..]).len();
                at += length;
                continue;
            }
            other => *other,
        };
        out[written] = plain;
        (at, written) = (at + 2, written + 1);
    }
    Some(written)
}

/// The character of `\uXXXX`, or of two that form a surrogate pair, and the length of the escape.
fn code_point(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    let first = unit(0)?;
    if first == 0 {
        return None;
    }
    if let Some(character) = char::from_u32(first) {
        return Some((character, 6));
    }
    let second = unit(6).filter(|second| (0xdc00..0xe000).contains(second))?;
    let joined = 0x1_0000 + (first.checked_sub(0xd800)? << 10) + (second - 0xdc00);
    Some((char::from_u32(joined)?, 12))
}

/// Writes a value without space between its tokens, and returns its length.
pub(crate) fn compact(value: &[u8], out: &mut [u8]) -> Option<usize> {
    let (mut at, mut written) = (0, 0);
    while at < value.len() {
        let start = space(value, at);
        let mut end = start;
        // Copies up to the next space outside strings.
        while let Some(byte) = value.get(end) {
            match byte {
                b'"' => end = string(value, end + 1, &mut false)?,
                b' ' | b'\n' | b'\r' | b'\t' => break,
                _ => end += 1,
            }
        }
        let length = end - start;
        out[written..written + length].copy_from_slice(&value[start..end]);
        written += length;
        at = end;
    }
    Some(written)
}

#[cfg(test)]
mod tests {
    use super::is_strict;

    /// Strict JSON is accepted, and what is similar is not.
    #[test]
    fn only_strict_json_is_taken() {
        for text in [
            "0",
            " -0 ",
            "1.5e+3",
            "\"\"",
            "[]",
            "{}",
            " { } ",
            "[1,[2,{\"a\":[]}],{}]",
            "{\"a\":1,\"a\":{\"b\":null}}",
            "\"\\u00e9\\\"\\/ longer than eight bytes\"",
        ] {
            assert!(is_strict(text.as_bytes()), "{text}");
        }
        for text in [
            "",
            " ",
            "01",
            "+1",
            ".5",
            "1.",
            "1e",
            "-",
            "truex",
            "nul",
            "'a'",
            "[1,]",
            "{\"a\":1,}",
            "{a:1}",
            "[1 2]",
            "[1}",
            "{\"a\"}",
            "{\"a\":}",
            "{1:2}",
            "\"a",
            "\"a\tb\"",
            "\"\\x41\"",
            "\"\\u12g4\"",
            "[",
            "{",
            "]",
            "1 1",
            "[]]",
            "{\"a\":1]",
            "// c\n1",
            "\u{feff}1",
        ] {
            assert!(!is_strict(text.as_bytes()), "{text}");
        }
        assert!(!is_strict("[".repeat(64).as_bytes()));
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(is_strict(nested(64).as_bytes()) && !is_strict(nested(65).as_bytes()));
    }
}

//! Decides whether stored JSON can be embedded in a larger document.
//!
//! RFC 8259 lets parsers reject some valid JSON, and they then reject the whole document. Such a
//! value must be sent as bytes, so that it cannot make other events unreadable.

use std::borrow::Cow;
use std::collections::HashMap;

use serde_json::value::RawValue;

/// .NET accepts 64 levels, of which the enclosing document needs a few.
const MAX_DEPTH: usize = 60;
/// Jackson's limits.
const MAX_NUMBER_BYTES: usize = 1_000;
const MAX_NAME_BYTES: usize = 50_000;
/// Comparing all pairs of this many names is faster than hashing them.
const MAX_COMPARED_NAMES: usize = 32;

/// Whether the text is JSON that common parsers accept with their default settings.
pub fn is_portable_json(text: &str) -> bool {
    // Go and serde reject a number beyond the range of a double.
    let is_number = |digits: &str| {
        let is_small = digits.len() < 300 && !digits.contains(['e', 'E']);
        is_small || digits.len() < MAX_NUMBER_BYTES && digits.parse().is_ok_and(f64::is_finite)
    };
    check(text, is_number).is_some()
}

/// The same with any numbers, which a CloudEvent returns as they were written.
pub(crate) fn has_portable_structure(text: &str) -> bool {
    check(text, |_| true).is_some()
}

/// `is_number` gets each number without its sign.
fn check(json: &str, is_number: impl Fn(&str) -> bool) -> Option<()> {
    serde_json::from_str::<&RawValue>(json).ok()?;
    let bytes = json.as_bytes();
    // The names in all open objects, and the index of the first one at each depth.
    let mut names: Vec<Cow<'_, str>> = Vec::new();
    let mut first_names = [0; MAX_DEPTH];
    let mut depth = 0;
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        let mut len = 1;
        match byte {
            b'[' | b'{' => {
                *first_names.get_mut(depth)? = names.len();
                depth += 1;
            }
            b']' | b'}' => {
                depth -= 1;
                // Gson and org.json reject a repeated name.
                are_distinct(&names[first_names[depth]..]).then_some(())?;
                names.truncate(first_names[depth]);
            }
            b'"' => {
                let text;
                (text, len) = leading_string(&json[at..])?;
                if bytes[at + len..].trim_ascii_start().starts_with(b":") {
                    // PHP rejects a name that begins with NUL.
                    (!text.starts_with('\0') && text.len() <= MAX_NAME_BYTES).then_some(())?;
                    names.push(text);
                }
            }
            b'0'..=b'9' => {
                let is_part = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                len = bytes[at..].iter().take_while(is_part).count();
                is_number(&json[at..at + len]).then_some(())?;
            }
            _ => {}
        }
        at += len;
    }
    Some(())
}

/// The browser package already has this type of map, whereas a sort would enlarge it.
fn are_distinct(names: &[Cow<'_, str>]) -> bool {
    let mut indexed = names.iter().map(|name| &**name).enumerate();
    if names.len() <= MAX_COMPARED_NAMES {
        return indexed.all(|(index, name)| names[..index].iter().all(|earlier| earlier != name));
    }
    let mut seen: HashMap<&str, usize> = HashMap::new();
    indexed.all(|(index, name)| seen.insert(name, index).is_none())
}

/// Returns the string at the start of the JSON, and the length of its token. `None` if it has an
/// unpaired surrogate, which PHP and jq reject.
fn leading_string(json: &str) -> Option<(Cow<'_, str>, usize)> {
    let (bytes, mut end, mut has_escapes) = (json.as_bytes(), 1, false);
    loop {
        end += bytes.get(end..)?.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
        if bytes[end] == b'"' {
            break;
        }
        has_escapes = true;
        end += 2;
    }
    let text = match has_escapes {
        true => serde_json::from_str::<String>(&json[..=end]).ok()?.into(),
        false => json[1..end].into(),
    };
    Some((text, end + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each rule accepts the value next to the one that it rejects.
    #[test]
    fn only_what_parsers_reject_is_excluded() {
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        let named = |bytes| format!("{{\"{}\":1}}", "n".repeat(bytes));
        let fraction = |digits| format!("-0.{}", "1".repeat(digits));
        let wide = |last| {
            let members = Vec::from_iter((0..40).map(|name| format!("\"{name}\":1")));
            format!("{{{},\"{last}\":1}}", members.join(","))
        };
        for (portable, other) in [
            (r#""\ud83d\ude00""#, r#""\ud83d""#),
            (r#""\\ud83d""#, r#""\\\ude00""#),
            (r#"{"\uD83D\uDE00":1}"#, r#"{"\uD83Dx":1}"#),
            (r#"{"a\u0000":"\u0000"}"#, r#"{"\u0000a" :1}"#),
            (r#"{"a":{"a":"a"},"b":[{"a":1},{"a":1}]}"#, r#"{"a":{"b":1},"c":2,"\u0061":1}"#),
            (r#"["1e999","\"[",1e-999,0e999,true,false]"#, "[1,-1E+999]"),
            ("1.7976931348623157e308", "1.7976931348623159e308"),
            (&"9".repeat(308), &"9".repeat(309)),
            (&wide(40), &wide(7)),
            (&fraction(997), &fraction(998)),
            (&nested(MAX_DEPTH), &nested(MAX_DEPTH + 1)),
            (&named(MAX_NAME_BYTES), &named(MAX_NAME_BYTES + 1)),
            (" null\n", "]"),
        ] {
            assert!(is_portable_json(portable), "{portable}");
            assert!(!is_portable_json(other), "{other}");
        }
    }
}

//! Recognizes formatted amounts, such as `$1,234.50` and `1.234,50`, whose order as text is wrong.
//!
//! Their sizes only decide whether a query fails. No result is ever computed from them.

const CURRENCY_SIGNS: &str = "$€£¥₹₩₽₪₺₫₴₱₦฿¢";
/// Separators of thousands other than the point and the comma.
const SPACERS: &str = " '’\u{a0}\u{202f}";

/// The size of a string that is a number apart from a currency sign, separators of thousands or a
/// decimal comma. A mark that may be either separator, as in `1,234`, counts as one of thousands.
pub(super) fn amount(text: &[u8]) -> Option<f64> {
    // Most other strings end here.
    if text.iter().any(u8::is_ascii_alphabetic) {
        return None;
    }
    let is_padding = |c: char| c.is_whitespace() || CURRENCY_SIGNS.contains(c);
    let text = str::from_utf8(text).ok()?.trim_matches(is_padding);
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text).trim_matches(is_padding);
    let size = whole_number(digits).or_else(|| with_fraction(digits))?;
    Some(if text.starts_with('-') { -size } else { size })
}

fn with_fraction(digits: &str) -> Option<f64> {
    let (whole, rest) = digits.split_at(digits.rfind(['.', ','])?);
    let (mark, fraction) = rest.split_at(1);
    if whole.contains(mark) || !is_digits(fraction) {
        return None;
    }
    let scale = 10_f64.powi(fraction.len().try_into().ok()?);
    let size = whole_number(whole)? + fraction.parse::<f64>().ok()? / scale;
    size.is_finite().then_some(size)
}

/// Reads digits, which one kind of separator may divide into thousands.
fn whole_number(digits: &str) -> Option<f64> {
    let Some(mark) = digits.chars().find(|c| !c.is_ascii_digit()) else {
        return digits.parse().ok();
    };
    let (first, rest) = digits.split_once(mark)?;
    let groups = rest.split(mark);
    // India has groups of two before the last one.
    let is_group =
        |group: &str| is_digits(group) && (group.len() == 3 || mark == ',' && group.len() == 2);
    // Three points are more often an IP address.
    let is_separator =
        mark == ',' || SPACERS.contains(mark) || mark == '.' && groups.clone().count() < 3;
    let is_grouped = is_separator
        && (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && groups.clone().all(is_group)
        && groups.clone().next_back()?.len() == 3;
    if !is_grouped {
        return None;
    }
    let digits = digits.bytes().filter(u8::is_ascii_digit);
    Some(digits.fold(0.0, |size, digit| size * 10.0 + f64::from(digit - b'0')))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

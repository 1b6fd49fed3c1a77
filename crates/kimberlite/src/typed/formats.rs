//! Parses the strings in which other languages store bytes and durations.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Decodes standard Base64 with padding.
pub(super) fn base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Parses ISO 8601 without years and months, or .NET's `[d.]hh:mm:ss[.f]`.
pub(super) fn duration(text: &str) -> Option<Duration> {
    let [weeks, days, hours, minutes, seconds] = match text.strip_prefix('P') {
        Some(rest) => iso_parts(rest)?,
        None => {
            let [first, minutes, seconds] = text.splitn(4, ':').collect::<Vec<_>>()[..] else {
                return None;
            };
            let (days, hours) = first.split_once('.').unwrap_or(("0", first));
            ["0", days, hours, minutes, seconds]
        }
    };
    let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let nanos = number(&format!("{:0<9}", fraction.trim_end_matches('0')))?;
    let mut total = 0_u64;
    for (part, factor) in [(weeks, 1), (days, 7), (hours, 24), (minutes, 60), (seconds, 60)] {
        total = total.checked_mul(factor)?.checked_add(number(part)?)?;
    }
    let is_exact = fraction.trim_end_matches('0').len() <= 9;
    is_exact.then(|| Duration::new(total, nanos as u32))
}

fn iso_parts(text: &str) -> Option<[&str; 5]> {
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut rests = [date, time];
    let parts = [(0, 'W'), (0, 'D'), (1, 'H'), (1, 'M'), (1, 'S')].map(|(half, unit)| {
        let (part, rest) = rests[half].split_once(unit).unwrap_or(("0", rests[half]));
        rests[half] = rest;
        part
    });
    (rests == ["", ""] && !text.is_empty() && !text.ends_with('T')).then_some(parts)
}

fn number(digits: &str) -> Option<u64> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

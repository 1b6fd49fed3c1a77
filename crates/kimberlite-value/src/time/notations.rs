//! The strings with which the SDKs' codecs store a duration or a time of day.

use super::parsed::NANOS_PER_SECOND;
use super::text::time_of_day;

/// The nanoseconds in an ISO 8601 duration with days as its largest unit, such as `-P1DT0.5S`. Each
/// number may have a sign of its own, as in Java.
pub fn parse_duration(text: &str) -> Option<i128> {
    let (sign, text) = signed(text);
    let text = text.strip_prefix('P').filter(|text| text.ends_with(['D', 'H', 'M', 'S']))?;
    let (days, clock) = text.split_once('T').unwrap_or((text, ""));
    let clock_units = [('H', 3_600), ('M', 60), ('S', 1)];
    let mut total = 0;
    for (mut rest, units) in [(days, &[('D', 86_400)][..]), (clock, &clock_units)] {
        for &(unit, seconds) in units {
            let Some((number, after)) = rest.split_once(unit) else { continue };
            let (sign, number) = signed(number);
            total += sign * billionths(number)? * seconds;
            rest = after;
        }
        rest.is_empty().then_some(())?;
    }
    Some(sign * total)
}

/// The nanoseconds of a duration in any of the [`duration_notations`].
pub fn parse_stored_duration(text: &str) -> Option<i128> {
    let (sign, unsigned) = signed(text);
    let Some(iso) = unsigned.strip_prefix('P') else { return Some(sign * dotnet_nanos(unsigned)?) };
    let Some((years, rest)) = iso.split_once('Y') else { return parse_duration(text) };
    let rest = if rest.is_empty() { 0 } else { parse_duration(&format!("P{rest}"))? };
    // Pydantic writes 365 days as a year.
    Some(sign * (billionths(years)? * 365 * 86_400 + rest))
}

/// Reads .NET's `[days.]HH:MM:SS[.fraction]`.
fn dotnet_nanos(text: &str) -> Option<i128> {
    let (start, rest) = text.split_once(':')?;
    let (days, hours) = start.split_once('.').unwrap_or(("0", start));
    let (minutes, seconds) = rest.split_once(':')?;
    let mut total = billionths(days)? * 86_400;
    for (field, limit, unit) in [(hours, 24, 3_600), (minutes, 60, 60), (seconds, 60, 1)] {
        let has_two_digits = field.find('.').filter(|_| unit == 1).unwrap_or(field.len()) == 2;
        let count = billionths(field).filter(|count| *count < limit * NANOS_PER_SECOND);
        total += count.filter(|_| has_two_digits)? * unit;
    }
    Some(total)
}

/// The distinct notations of a duration in nanoseconds.
pub fn duration_notations(nanos: i128) -> Vec<String> {
    let sign = if nanos < 0 { "-" } else { "" };
    let (seconds, fraction) = (nanos.abs() / NANOS_PER_SECOND, nanos.abs() % NANOS_PER_SECOND);
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3_600, seconds / 60 % 60);
    let rest = format!("{}.{fraction:09}", seconds % 60);
    let rest = rest.trim_end_matches('0').trim_end_matches('.');
    let iso = |[years, days, hours]: [i128; 3], sign: &str| {
        let part = |number: &str, unit| match number {
            "0" => String::new(),
            _ => format!("{sign}{number}{unit}"),
        };
        let date = part(&years.to_string(), 'Y') + &part(&days.to_string(), 'D');
        let clock = part(&hours.to_string(), 'H') + &part(&minutes.to_string(), 'M');
        let text = format!("P{date}T{clock}{}", part(rest, 'S'));
        if nanos == 0 { "PT0S".into() } else { text.trim_end_matches('T').to_string() }
    };
    // Pydantic writes 365 days as a year.
    let largest_units =
        [[0, 0, hours], [0, days, hours % 24], [days / 365, days % 365, hours % 24]];
    let mut all = Vec::from(largest_units.map(|units| format!("{sign}{}", iso(units, ""))));
    // Java puts the sign on each number.
    all.push(iso([0, 0, hours], sign));
    // .NET counts in ticks of 100 ns.
    if fraction % 100 == 0 {
        let days = if days == 0 { String::new() } else { format!("{days}.") };
        let ticks = if fraction == 0 { String::new() } else { format!(".{:07}", fraction / 100) };
        all.push(format!("{sign}{days}{:02}:{minutes:02}:{:02}{ticks}", hours % 24, seconds % 60));
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// The distinct notations of `HH:MM:SS`, which may have a fraction and a UTC offset.
pub fn time_of_day_notations(text: &str) -> Option<Vec<String>> {
    let (clock, offset) = text.split_at(text.find(['Z', '+', '-']).unwrap_or(text.len()));
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    time_of_day(clock).filter(|_| clock.len() == 8)?;
    let digits = format!("{:09}", billionths(&format!("0.{fraction}"))?);
    let needed = digits.trim_end_matches('0').len();
    let widths = (needed..=9).filter(|width| *width == needed || [3, 6, 7, 9].contains(width));
    let with_width = |width| format!("{clock}.{}", &digits[..width]).trim_end_matches('.').into();
    let mut clocks: Vec<String> = widths.map(with_width).collect();
    // Java omits zero seconds.
    clocks.extend(clock.strip_suffix(":00").filter(|_| needed == 0).map(String::from));
    let utc = ["Z", "+00:00"];
    let offsets = if utc.contains(&offset) { &utc[..] } else { &[offset] };
    Some(offsets.iter().flat_map(|end| clocks.iter().map(move |it| format!("{it}{end}"))).collect())
}

fn signed(text: &str) -> (i128, &str) {
    text.strip_prefix('-').map_or((1, text), |rest| (-1, rest))
}

/// Parses an unsigned number with up to nine decimal places.
fn billionths(number: &str) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let digits = |text: &str| text.parse::<u64>().ok().filter(|_| !text.starts_with('+'));
    let scale = 10_i128.pow(9_usize.checked_sub(fraction.len())? as u32);
    Some(i128::from(digits(whole)?) * NANOS_PER_SECOND + i128::from(digits(fraction)?) * scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every ISO notation without years leads to the same list.
    #[test]
    fn durations() {
        for row in [
            "00:00:00 PT0S",
            "2.00:00:00 P2D PT48H",
            "1.01:00:10.5000000 P1DT1H10.5S PT25H10.5S",
            "-01:30:00 -PT1H30M PT-1H-30M",
            "-PT0.000000001S PT-0.000000001S",
            "400.00:00:05 P1Y35DT5S P400DT5S PT9600H5S",
        ] {
            for text in row.split(' ').filter(|text| !text.contains([':', 'Y'])) {
                assert_eq!(duration_notations(parse_duration(text).unwrap()).join(" "), row);
            }
            for text in row.split(' ') {
                assert_eq!(duration_notations(parse_stored_duration(text).unwrap()).join(" "), row);
            }
        }
        for text in ["", "P", "PT", "P1M", "P1Y", "PT1S1H", "PT0.0000000001S", "PT+1S", "PTé1S"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn other_strings_are_not_stored_durations() {
        for text in ["", "5", "P1M", "PY", "P1Y2M", "24:00:00", "1:00:00", "10:00", "10:00:60"] {
            assert_eq!(parse_stored_duration(text), None, "{text}");
        }
    }

    #[test]
    fn times_of_day() {
        let all = |text| time_of_day_notations(text).map(|all| all.join(" "));
        let expected =
            "23:59:59.25 23:59:59.250 23:59:59.250000 23:59:59.2500000 23:59:59.250000000";
        assert_eq!(all("23:59:59.250000").unwrap(), expected);
        assert_eq!(all("08:30:00.123456789+02:00").unwrap(), "08:30:00.123456789+02:00");
        let utc = time_of_day_notations("08:30:00+00:00").unwrap();
        assert!(
            ["08:30Z", "08:30:00Z", "08:30:00+00:00"].iter().all(|it| utc.contains(&(*it).into()))
        );
        for text in ["", "8:30", "25:00:00", "08:30:00.", "08:30:00.é", "PT1H"] {
            assert_eq!(all(text), None, "{text}");
        }
    }
}

//! The modifiers of the date functions, such as `'-7 days'`.

use crate::word_list::is_one_of;

const WORDS: &str = "ceiling,floor,julianday,localtime,start of day,start of month,start of year,\
    end of day,end of month,end of year,subsec,subsecond";

/// A modifier that SQLite accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Modifier {
    /// It says that the time is Unix time.
    Unit,
    /// It converts the server's local time to UTC.
    Utc,
    /// Any other word, or a shift such as `weekday 1`, `-7 days` or `+01:30`.
    Other,
}

impl Modifier {
    /// What to write instead of an invalid modifier.
    pub const ADVICE: &str = "use '-7 days', '+01:00', 'start of month', 'localtime', the server's \
        zone, or a zone such as 'Europe/Berlin' as the first modifier";

    /// `None` if SQLite does not accept it.
    pub fn of(text: &str) -> Option<Modifier> {
        match &*text.to_ascii_lowercase() {
            "unixepoch" | "auto" => Some(Modifier::Unit),
            "utc" => Some(Modifier::Utc),
            text => (WORDS.split(',').any(|word| word == text) || is_shift(text))
                .then_some(Modifier::Other),
        }
    }
}

fn is_shift(text: &str) -> bool {
    if let Some(day) = text.strip_prefix("weekday ") {
        return day.trim().parse::<f64>().is_ok_and(|day| day.abs() < 7.0 && day.fract() == 0.0);
    }
    let size = text.strip_prefix(['+', '-']).unwrap_or(text);
    let unit = size.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    if size[..size.len() - unit.len()].parse::<f64>().is_err() {
        return false;
    } else if unit.starts_with([':', '-']) {
        return unit.chars().all(|c| c.is_ascii_digit() || ":.- ".contains(c));
    }
    // A computed real, as in `n / 1e6 || ' days'`, may have an exponent.
    let unit = unit.strip_prefix("e+").or(unit.strip_prefix("e-")).unwrap_or(unit);
    let unit = unit.trim_start_matches(|c: char| c.is_ascii_digit());
    let word = unit.strip_suffix('s').unwrap_or(unit).trim_start();
    unit.starts_with(char::is_whitespace) && is_one_of(word, "second minute hour day month year")
}

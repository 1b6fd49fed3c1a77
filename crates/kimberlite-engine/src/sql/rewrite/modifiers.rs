//! The modifiers of date functions. SQLite returns NULL for one that it does not know, and a
//! condition with it silently finds nothing.

use std::ops::Range;

use kimberlite_wire::Error;

use super::operands::OperandKind;
use super::rewriter::ComparisonRewriter;

const FUNCTIONS: [&str; 6] = ["date", "time", "datetime", "julianday", "unixepoch", "strftime"];

/// The modifiers without a number.
const WORDS: [&str; 12] = [
    "auto",
    "ceiling",
    "floor",
    "julianday",
    "localtime",
    "start of day",
    "start of month",
    "start of year",
    "subsec",
    "subsecond",
    "unixepoch",
    "utc",
];

const UNITS: [&str; 6] = ["day", "hour", "minute", "month", "second", "year"];

/// Whether SQLite knows a modifier: one of the words, `weekday 1`, `-7 days`, or a shift such as
/// `+01:30` or `-0001-00-00`.
fn is_modifier(text: &str) -> bool {
    let text = text.trim_end().to_ascii_lowercase();
    if WORDS.contains(&&*text) {
        return true;
    }
    if let Some(day) = text.strip_prefix("weekday ") {
        return day.trim().parse::<f64>().is_ok_and(|day| (0.0..7.0).contains(&day));
    }
    let size = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let end = size.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(size.len());
    let (number, unit) = size.split_at(end);
    if number.parse::<f64>().is_err() {
        return false;
    }
    if unit.starts_with([':', '-']) {
        return unit.chars().all(|c| c.is_ascii_digit() || ":.- ".contains(c));
    }
    let unit = unit.trim_start();
    UNITS.contains(&unit.strip_suffix('s').unwrap_or(unit))
}

impl ComparisonRewriter<'_, '_> {
    /// Refuses unknown modifiers of a date function. A column of times is in UTC already, from
    /// which `utc` would subtract the server's zone.
    pub(super) fn modifiers(&mut self, at: usize) -> Result<(), Error> {
        let statement = self.statement;
        let Some(close) = statement.close(at + 1).filter(|_| statement.is(at + 1, "(")) else {
            return Ok(());
        };
        if statement.is_word(at, "timediff") {
            self.arguments(at + 2, close).iter().for_each(|time| self.date_argument(time, None));
        }
        if !FUNCTIONS.iter().any(|name| statement.is_word(at, name)) {
            return Ok(());
        }
        let has_format = statement.is_word(at, "strftime");
        let arguments = self.arguments(at + 2, close);
        let Some((time, modifiers)) =
            arguments.get(usize::from(has_format)..).and_then(<[_]>::split_first)
        else {
            return Ok(());
        };
        self.date_argument(time, modifiers.first());
        let is_utc = matches!(statement.side(time.clone()), OperandKind::Time { .. });
        for range in modifiers.iter().filter(|range| range.len() == 1) {
            let Some(text) = statement.constant(range.start) else { continue };
            if !is_modifier(text) {
                let function = at..at + 1;
                let what = "is not a valid modifier for";
                let cure = "use '-7 days', '+01:00', 'start of month' or 'localtime', the zone of \
                            the server";
                return Err(self.refused(range, &function, what, cure));
            }
            if is_utc
                && text.eq_ignore_ascii_case("utc")
                && statement.parameter(range.start).is_none()
            {
                self.edits.replace(range, "'+0 days'");
            }
        }
        Ok(())
    }

    /// The arguments between two brackets.
    fn arguments(&self, mut start: usize, close: usize) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        while start < close {
            let end = self.argument(start, close);
            found.push(start..end);
            start = end + 1;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::is_modifier;

    /// SQLite returns NULL exactly for the invalid modifiers.
    #[test]
    fn modifiers_are_those_of_sqlite() {
        let sqlite = rusqlite::Connection::open_in_memory().unwrap();
        for modifier in [
            "-7 days",
            "+1 day",
            "1 hour",
            "-1.5 months",
            "+01:30",
            "-02:00",
            "+01:30:15.5",
            "-0001-01-01",
            "+0001-01-01 12:30",
            "start of month",
            "START OF YEAR",
            "weekday 1",
            "localtime",
            "utc",
            "subsec",
            "floor",
            "ceiling",
            "10 seconds",
            "1 minutes",
            "+2 years",
            "-7 days ago",
            "-1 dya",
            "CET",
            "Europe/Berlin",
            "weekday 8",
            "weekday",
            "days",
            "",
            "7",
            "+1 week",
            "start of week",
            "now",
            "1 day 2 hours",
        ] {
            let sql = "SELECT datetime('2026-01-05 10:00', ?) IS NOT NULL";
            let known: bool = sqlite.query_row(sql, [modifier], |row| row.get(0)).unwrap();
            assert_eq!(is_modifier(modifier), known, "{modifier}");
        }
    }
}

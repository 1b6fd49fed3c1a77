//! Comparisons with times: a column of them, and the texts that `date`, `time` and `datetime` make.
//!
//! A constant means the time that people read in it, and a fraction of a second its whole unit. One
//! that could only find everything or nothing is refused with an error that shows the right form.

use std::ops::Range;

use kimberlite_wire::Error;

use super::operands::{OperandKind, StatementTokens, columns_in_seconds};
use super::rewriter::{ComparisonKind, ComparisonRewriter};
use crate::sql::values::{ParsedTime, TimeForm, is_time_of_day};

const DAY_NS: i128 = 86_400_000_000_000;

/// Whether a text begins like those that a function makes, so that it has the right place in their
/// order: `'2026-12'`, or `'2026-02-31'` for the end of a month. One digit may be an hour.
fn begins_like(function: &str, text: &str) -> bool {
    let format = if function == "time" { "00:00:00" } else { "0000-00-00 00:00:00" };
    let fits = |(byte, wanted): (u8, u8)| match wanted {
        b'0' => byte.is_ascii_digit(),
        mark => byte == mark,
    };
    text.len() != 1 && text.len() <= format.len() && text.bytes().zip(format.bytes()).all(fits)
}

impl ComparisonRewriter<'_, '_> {
    /// Converts what is compared with a column of times.
    pub(super) fn time(
        &mut self,
        column: &Range<usize>,
        nanos: bool,
        range: &Range<usize>,
        side: OperandKind,
        test: ComparisonKind,
    ) -> Result<(), Error> {
        self.check_numbers(column, nanos, range, side)?;
        match side {
            OperandKind::Time { nanos: other } if nanos != other => {
                if self.has_known_unit(column) && self.has_known_unit(range) {
                    let what = "is in a different unit from";
                    let cure = "compare seconds with seconds, or nanoseconds with nanoseconds";
                    return Err(self.refused(range, column, what, cure));
                }
                return Ok(());
            }
            OperandKind::OtherTime => {
                let what = "is not in seconds since 1970, and does not compare with";
                let cure = "write a time such as datetime('now', '-7 days')";
                return Err(self.refused(range, column, what, cure));
            }
            OperandKind::Number
            | OperandKind::Time { .. }
            | OperandKind::Typed
            | OperandKind::Word
            | OperandKind::Nothing => {
                return Ok(());
            }
            OperandKind::Formatted("date") if test.is_equality() => {
                return Err(self.whole_day(range, column));
            }
            OperandKind::Calculated if self.statement.adds_to_date(range) => {
                return Err(self.sum_with_date(range, column));
            }
            OperandKind::Text { time: Some(time), .. } => {
                return self.constant_time(column, nanos, range, time, test);
            }
            OperandKind::Text { is_number: true, .. } => return Ok(()),
            OperandKind::Text { .. } | OperandKind::Bytes | OperandKind::Formatted("time") => {
                return Err(self.refused(
                    range,
                    column,
                    "is not a time and cannot be compared with",
                    "write '2026-01-31', '2026-01-31T12:00:00Z' or seconds since 1970",
                ));
            }
            _ => {}
        }
        self.edits.wrap(range, function_of(nanos), ")");
        Ok(())
    }

    /// Converts a constant time. A fraction of a second means its whole unit, because the time of
    /// an event was cut to that unit wherever it is shown.
    fn constant_time(
        &mut self,
        column: &Range<usize>,
        nanos: bool,
        range: &Range<usize>,
        time: ParsedTime,
        test: ComparisonKind,
    ) -> Result<(), Error> {
        if test.is_equality() && time.is_day {
            return Err(self.whole_day(range, column));
        }
        let mut nanos = nanos;
        if time.has_fraction() && !nanos {
            if test != ComparisonKind::Listed && self.is_plain_column(column) {
                let name = column.end - 1..column.end;
                let by = format!("{}_ns", self.statement.text(name.start));
                self.edits.replace(&name, by);
                nanos = true;
            } else if test.is_equality() {
                let cure = "leave the fraction out, or compare timestamp_ns";
                let what = "has a fraction of a second, and never equals";
                return Err(self.refused(range, column, what, cure));
            }
        }
        let mut end = String::from(")");
        if nanos && time.unit_ns > 1 {
            let (first, last) = (time.nanos, time.nanos + time.unit_ns - 1);
            let sign = column.end..range.start;
            let is_equal = ["=", "=="].iter().any(|symbol| self.statement.is(sign.start, symbol));
            match test {
                ComparisonKind::Order { with_last: true, .. } => {
                    end = format!(") + {}", last - first)
                }
                ComparisonKind::Order { .. } => {}
                // As a range, the condition limits the events that are read.
                ComparisonKind::Equal if is_equal && sign.len() == 1 => {
                    self.edits.replace(&sign, "BETWEEN");
                    end = format!(") AND {last}");
                }
                _ => self.edits.wrap(column, "kimberlite_unit(", format!(", {first}, {last})")),
            }
        }
        self.edits.wrap(range, function_of(nanos), end);
        Ok(())
    }

    /// Makes two comparisons of `column BETWEEN low AND high`, because each end decides in which
    /// unit the column is compared. `high` begins with the word AND.
    pub(super) fn split_range(
        &mut self,
        column: &Range<usize>,
        between: &Range<usize>,
        high: &Range<usize>,
        high_side: OperandKind,
    ) {
        let is_negated = between.len() > 1;
        let name = &self.statement.sql[self.edits.span(column)];
        let unit = if high_side.has_fraction() { "_ns" } else { "" };
        let open = if is_negated { "(NOT (" } else { "((" };
        self.edits.wrap(&(column.start..high.end), open, "))");
        self.edits.replace(between, ">=");
        self.edits.replace(&(high.start..high.start + 1), format!("AND {name}{unit} <="));
    }

    /// Converts what is compared with a text that `date`, `time` or `datetime` makes; false if it
    /// can stay as it is.
    pub(super) fn formatted_time(
        &mut self,
        column: &Range<usize>,
        function: &'static str,
        range: &Range<usize>,
        side: OperandKind,
        test: ComparisonKind,
    ) -> Result<bool, Error> {
        let time = match side {
            OperandKind::Text { time, .. } => time,
            OperandKind::Number => None,
            OperandKind::Calculated if self.statement.adds_to_date(range) => {
                return Err(self.sum_with_date(range, column));
            }
            _ => return Ok(false),
        };
        let constant = self.statement.without_brackets(range).start;
        let text = self.statement.constant(constant);
        let has_its_form = text.is_some_and(|text| begins_like(function, text));
        match time {
            _ if function == "time" && text.is_some_and(is_time_of_day) => {
                let is_short = text.is_some_and(|text| text.trim().find(':') == Some(1));
                let before = if is_short { "time('0' || trim(" } else { "time(trim(" };
                self.edits.wrap(range, before, "))");
                return Ok(true);
            }
            Some(time) if function != "time" => {
                if time.is_day && function == "datetime" && test.is_equality() {
                    return Err(self.whole_day(range, column));
                }
                let is_strict = matches!(test, ComparisonKind::Order { is_strict: true, .. });
                if is_strict && function == "date" && time.nanos.rem_euclid(DAY_NS) != 0 {
                    let what = "has a time of day, and its day would be missing in a comparison of";
                    let cure = "use a day such as '2026-01-31', or compare timestamp itself";
                    return Err(self.refused(range, column, what, cure));
                }
                if function != "date" || !time.is_day || !has_its_form {
                    let before = format!("{function}(kimberlite_seconds(");
                    self.edits.wrap(range, before, "), 'unixepoch')");
                }
                return Ok(true);
            }
            _ if has_its_form && (!test.is_equality() || text == Some("")) => return Ok(false),
            _ => {}
        }
        let cure = match function {
            "date" => "write a day such as '2026-01-31'",
            "time" => "write '08:00' or '17:30:00'",
            _ => "write '2026-01-31 12:00:00'",
        };
        let what = "is not written like";
        Err(self.refused(range, column, what, cure))
    }

    /// Refuses numbers in an operand that are times in a different format from a column's. After a
    /// multiplication or division the unit is not known, and in a difference of times anything but
    /// a time in a smaller unit may be a duration.
    fn check_numbers(
        &self,
        column: &Range<usize>,
        nanos: bool,
        range: &Range<usize>,
        side: OperandKind,
    ) -> Result<(), Error> {
        let statement = self.statement;
        if !self.has_known_unit(column)
            || statement.outer_tokens(range).any(|at| is_factor(statement, at))
        {
            return Ok(());
        }
        let is_number =
            matches!(side, OperandKind::Number | OperandKind::Text { time: None, is_number: true });
        let is_alone = is_number && is_column(statement, column);
        let forms = statement.outer_tokens(range).filter_map(|at| statement.number(at));
        for form in forms.map(TimeForm::of).filter(|form| !form.fits(nanos)) {
            match form {
                TimeForm::DateDigits if is_alone => {
                    let what = "would be a time since 1970 when compared with";
                    let cure = "write a day, such as '2026-01-01' for the beginning of a year";
                    return Err(self.refused(range, column, what, cure));
                }
                _ if nanos && is_alone => {
                    let what = "is not in nanoseconds, and does not compare with";
                    let cure = "write a time such as '2026-01-31T12:00:00Z', or compare timestamp";
                    return Err(self.refused(range, column, what, cure));
                }
                TimeForm::Milliseconds | TimeForm::Microseconds | TimeForm::Nanoseconds
                    if !nanos =>
                {
                    let what =
                        "is in milliseconds or less, and does not compare with the seconds of";
                    let cure = "divide it by 1000, or write a time such as '2026-01-31T12:00:00Z'";
                    return Err(self.refused(range, column, what, cure));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether an operand is in the unit of the columns of times in it: it neither multiplies nor
    /// divides, and the statement gives their names no other meaning.
    pub(super) fn has_known_unit(&self, range: &Range<usize>) -> bool {
        let statement = self.statement;
        range.clone().any(|at| statement.is_time_column(at) || statement.is_word(at, "unixepoch"))
            && !range.clone().any(|at| is_factor(statement, at))
    }

    /// Whether an operand is a column with a counterpart in nanoseconds: it is named without
    /// quotes, and no subquery stands in place of its table.
    pub(super) fn is_plain_column(&self, range: &Range<usize>) -> bool {
        let Some(last) = range.end.checked_sub(1) else { return false };
        columns_in_seconds().any(|name| self.statement.is_word(last, name))
            && self.statement.reads_tables_only
            && (range.len() == 1 || self.statement.is(last - 1, "."))
    }

    pub(super) fn whole_day(&self, range: &Range<usize>, column: &Range<usize>) -> Error {
        let cure = "use date(timestamp) = '2026-01-31', or >= that day and < the next";
        self.refused(range, column, "is a whole day, and never equals", cure)
    }

    fn sum_with_date(&self, range: &Range<usize>, column: &Range<usize>) -> Error {
        let what = "adds to the year of a date alone, and cannot be compared with";
        self.refused(range, column, what, "write date('now', '-7 days') or '2026-01-31'")
    }
}

/// Whether a token multiplies or divides, which may change the unit of a time.
fn is_factor(statement: &StatementTokens<'_>, at: usize) -> bool {
    ["*", "/", "%"].iter().any(|symbol| statement.is(at, symbol))
}

/// Whether an operand is a column alone, perhaps after its table's name.
fn is_column(statement: &StatementTokens<'_>, range: &Range<usize>) -> bool {
    let range = statement.without_brackets(range);
    range.len() == 1 || (range.len() == 3 && statement.is(range.start + 1, "."))
}

/// The beginning of a call that converts to the unit of a column.
pub(super) fn function_of(nanos: bool) -> &'static str {
    if nanos { "kimberlite_nanos(" } else { "kimberlite_seconds(" }
}

//! Rewrites comparisons so that their operands can be compared.
//!
//! SQLite compares a text and a number by their types alone, and bytes never equal a text. So
//! `timestamp > '2026-01-31'`, `data = 'text'` and, for the JSON `{"id": "7"}`, `data ->> '$.id' =
//! 7` silently find everything or nothing. Here a text compared with a column of times becomes a
//! time, one compared with `data` becomes bytes, and a number and a text that reads as a number are
//! compared as numbers. Operands that cannot be compared are refused with an error that shows a
//! form that works.

use std::ops::Range;

use kimberlite_wire::Error;

use super::edits::Edits;
use super::operands::OperandKind;
use super::rewriter::{ComparisonKind, ComparisonRewriter};
use crate::sql::tokens::TokenKind;

/// Table-valued and aggregate JSON functions whose arguments may be bytes.
pub(super) const TABLES: [&str; 4] = ["json_each", "json_tree", "jsonb_each", "jsonb_tree"];
const GROUPS: [&str; 4] =
    ["json_group_array", "json_group_object", "jsonb_group_array", "jsonb_group_object"];

const AT_LEAST: ComparisonKind = ComparisonKind::Order { with_last: false, is_strict: false };
const AT_MOST: ComparisonKind = ComparisonKind::Order { with_last: true, is_strict: false };

/// Makes the operands of every comparison comparable.
pub(crate) fn change(edits: &mut Edits<'_>) -> Result<(), Error> {
    let statement = edits.statement;
    let mut rules = ComparisonRewriter { statement, edits };
    for (at, token) in statement.tokens.iter().enumerate() {
        match token.kind {
            TokenKind::Symbol if statement.is_comparison(at) => rules.comparison(at)?,
            TokenKind::Word => rules.word(at)?,
            TokenKind::QuotedName => rules.json(at),
            _ => {}
        }
    }
    Ok(())
}

/// Whether an operand is, or reads as, a number or a time with hours, and only the rows tell what
/// it is compared with.
fn has_several_forms(side: OperandKind) -> bool {
    match side {
        OperandKind::Text { time, is_number } => is_number || time.is_some_and(|time| !time.is_day),
        other => other == OperandKind::Calculated,
    }
}

/// Whether the types of two operands in each row decide how they are compared.
fn depends_on_row(a: OperandKind, b: OperandKind) -> bool {
    let is_loose = |side| matches!(side, OperandKind::Json | OperandKind::Name);
    (is_loose(a) && has_several_forms(b)) || (is_loose(b) && has_several_forms(a))
}

impl ComparisonRewriter<'_, '_> {
    /// A comparison or function that begins with this word.
    fn word(&mut self, at: usize) -> Result<(), Error> {
        match self.statement.text(at).to_ascii_uppercase().as_str() {
            "BETWEEN" => self.between(at)?,
            "IN" => self.list(at)?,
            "IS" => self.is(at)?,
            "WHEN" => self.case(at),
            "LIKE" | "GLOB" => self.pattern(at)?,
            word if word.starts_with("JSON") => self.json(at),
            _ => self.modifiers(at)?,
        }
        Ok(())
    }

    /// `left < right` and the like.
    fn comparison(&mut self, at: usize) -> Result<(), Error> {
        let statement = self.statement;
        let symbol = statement.text(at);
        let test = ComparisonKind::of(symbol);
        let (left, right) = (statement.before(at), statement.after(at + 1));
        let rows = (statement.row(&left), statement.row(&right));
        if rows.0.len() > 1 && rows.0.len() == rows.1.len() {
            let test = if test.is_equality() { test } else { ComparisonKind::RowOrder };
            for (left, right) in rows.0.iter().zip(&rows.1) {
                let (a, b) = (statement.side(left.clone()), statement.side(right.clone()));
                if !self.convert(left, a, right, b, test)? {
                    self.convert(right, b, left, a, test)?;
                }
            }
            return Ok(());
        }
        let (a, b) = self.sides(&left, &right);
        if a == OperandKind::Nothing || b == OperandKind::Nothing {
            return Ok(());
        }
        if self.convert(&left, a, &right, b, test)?
            || self.convert(&right, b, &left, a, test.mirrored())?
        {
            return Ok(());
        }
        let by_row = (a == OperandKind::Json && b == OperandKind::Json) || depends_on_row(a, b);
        let is_chain = statement.is_comparison(right.end)
            || left.start.checked_sub(1).is_some_and(|at| statement.is_comparison(at));
        if by_row && !is_chain {
            let symbol = symbol.to_string();
            self.edits.replace(&(at..at + 1), ",");
            let after = format!(") {symbol} 0)");
            self.edits.wrap(&(left.start..right.end), "(kimberlite_order(", after);
        }
        Ok(())
    }

    /// The kinds of two operands that are compared.
    fn sides(&mut self, left: &Range<usize>, right: &Range<usize>) -> (OperandKind, OperandKind) {
        let a = self.statement.side(left.clone());
        let b = self.side_beside(a, right);
        (self.side_beside(b, left), b)
    }

    /// The kind of an operand that is compared with `side`. Beside a JSON value, an integer that
    /// 64 bits do not hold becomes a text: SQLite would round it to a real.
    fn side_beside(&mut self, side: OperandKind, range: &Range<usize>) -> OperandKind {
        let statement = self.statement;
        let text = statement.text(range.start);
        let is_long = range.len() == 1
            && statement.tokens[range.start].kind == TokenKind::Digits
            && text.parse::<i64>().is_err();
        if !is_long || !matches!(side, OperandKind::Json | OperandKind::Name) {
            return statement.side(range.clone());
        }
        self.edits.replace(range, format!("'{text}'"));
        OperandKind::Text { time: None, is_number: true }
    }

    /// Makes `other` comparable with `side` if the kind of `side` alone decides how; false if not.
    fn convert(
        &mut self,
        range: &Range<usize>,
        side: OperandKind,
        other_range: &Range<usize>,
        other: OperandKind,
        test: ComparisonKind,
    ) -> Result<bool, Error> {
        match (side, other) {
            (_, OperandKind::Word) => Ok(true),
            (OperandKind::Time { nanos }, _) => {
                self.time(range, nanos, other_range, other, test)?;
                Ok(true)
            }
            (OperandKind::OtherTime, OperandKind::Text { time: Some(_), .. }) => {
                let what = "is a time in a different format from";
                let cure = "compare timestamp itself, or date(timestamp)";
                Err(self.refused(other_range, range, what, cure))
            }
            (OperandKind::Data, other) if !other.is_of_bytes_or_times() => {
                self.edits.wrap(other_range, "CAST(", " AS BLOB)");
                Ok(true)
            }
            (OperandKind::Formatted(function), _) => {
                self.formatted_time(range, function, other_range, other, test)
            }
            (OperandKind::Json, OperandKind::Text { .. })
                if self.is_quoted_json(range, other_range) =>
            {
                let what = "is not JSON, so it never equals";
                let cure = "use ->>, which gives a text without its quotes";
                Err(self.refused(other_range, range, what, cure))
            }
            (OperandKind::Json, OperandKind::Bytes) => {
                self.edits.wrap(other_range, "CAST(", " AS TEXT)");
                Ok(true)
            }
            (side, OperandKind::Number) if side.is_loose() => {
                self.edits.wrap(other_range, "CAST(", " AS NUMERIC)");
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Whether an operand is a value as JSON, by the arrow `->`, and the other one a text that no
    /// JSON can equal.
    fn is_quoted_json(&self, range: &Range<usize>, text: &Range<usize>) -> bool {
        let statement = self.statement;
        let arrows =
            |sign| statement.outer_tokens(range).filter(move |at| statement.is(*at, sign)).last();
        arrows("->") > arrows("->>")
            && statement.constant(statement.without_brackets(text).start).is_some_and(|text| {
                let begins = text.starts_with(['"', '{', '[', '-'])
                    || text.starts_with(|c: char| c.is_ascii_digit());
                !begins && !["true", "false", "null"].contains(&text)
            })
    }

    /// `value BETWEEN low AND high`
    fn between(&mut self, at: usize) -> Result<(), Error> {
        let statement = self.statement;
        let is_negated = at > 0 && statement.is_word(at - 1, "NOT");
        let value = statement.before(at - usize::from(is_negated));
        let low = statement.after(at + 1);
        let high = statement.after(low.end + 1);
        if !statement.is_word(low.end, "AND") || high.is_empty() || value.is_empty() {
            return Ok(());
        }
        let side = statement.side(value.clone());
        let ends = [low.clone(), high.clone()].map(|range| (self.side_beside(side, &range), range));
        let by_row = |(side, _): &(OperandKind, _)| has_several_forms(*side);
        if matches!(side, OperandKind::Json | OperandKind::Name) && ends.iter().any(by_row) {
            let all = value.start..high.end;
            self.edits.wrap(
                &all,
                if is_negated { "(NOT kimberlite_between(" } else { "(kimberlite_between(" },
                "))",
            );
            self.edits.replace(&(at - usize::from(is_negated)..at + 1), ",");
            self.edits.replace(&(low.end..low.end + 1), ",");
            return Ok(());
        }
        let [(low_side, _), (high_side, _)] = ends;
        if let (OperandKind::Time { .. }, OperandKind::Text { time: Some(first), .. }) =
            (side, low_side)
            && high_side == low_side
            && first.is_day
        {
            return Err(self.whole_day(&low, &value));
        }
        let mut high_value = side;
        if self.is_plain_column(&value) && (low_side.has_fraction() || high_side.has_fraction()) {
            let word = at - usize::from(is_negated)..at + 1;
            self.split_range(&value, &word, &(low.end..high.end), high_side);
            high_value = OperandKind::Time { nanos: high_side.has_fraction() };
        }
        self.convert(&value, side, &low, low_side, AT_LEAST)?;
        self.convert(&value, high_value, &high, high_side, AT_MOST)?;
        Ok(())
    }

    /// `value IN (one, other)`
    fn list(&mut self, at: usize) -> Result<(), Error> {
        let statement = self.statement;
        let is_negated = at > 0 && statement.is_word(at - 1, "NOT");
        let value = statement.before(at.saturating_sub(usize::from(is_negated)));
        let Some(close) = statement.close(at + 1).filter(|_| statement.is(at + 1, "(")) else {
            return Ok(());
        };
        let side = statement.side(value.clone());
        if matches!(side, OperandKind::Json | OperandKind::Name)
            && let Some(list) = self.values_of_list(at + 1, close)
        {
            self.in_values(&value, is_negated, at, &(at + 1..close + 1), &list);
            return Ok(());
        }
        if self.values_of_list(at + 1, close).is_some() {
            self.listed_times(&value, &(at + 3..at + 4));
        }
        if side == OperandKind::Nothing
            || ["SELECT", "WITH", "VALUES"].iter().any(|word| statement.is_word(at + 2, word))
        {
            return Ok(());
        }
        let mut has_numbers = false;
        let mut start = at + 2;
        while start < close {
            let item = statement.after(start);
            let found = self.side_beside(side, &item);
            match (side, found) {
                (side, OperandKind::Number | OperandKind::Calculated) if side.is_loose() => {
                    has_numbers = true
                }
                (
                    OperandKind::Json | OperandKind::Name,
                    OperandKind::Text { is_number: true, .. },
                ) => {
                    // The text as a number as well.
                    let text = self.repeated(&item);
                    self.edits.push_after(&item, format!(", CAST({text} AS NUMERIC)"));
                }
                _ if item.is_empty() => {}
                _ => {
                    self.convert(&value, side, &item, found, ComparisonKind::Listed)?;
                }
            }
            start = item.end.max(start) + 1;
        }
        if has_numbers {
            self.edits.wrap(&value, "kimberlite_number(", ")");
        }
        Ok(())
    }

    /// The argument of `(SELECT value FROM json_each(…))`, which passes a list as one parameter.
    fn values_of_list(&self, open: usize, close: usize) -> Option<Range<usize>> {
        let statement = self.statement;
        let words = ["SELECT", "value", "FROM", "json_each"];
        let is_it = words.iter().zip(open + 1..).all(|(word, at)| statement.is_word(at, word));
        let list = open + 6..close.checked_sub(1)?;
        let is_whole = statement.close(open + 5) == Some(list.end) && list.len() == 1;
        (is_it && is_whole).then_some(list)
    }

    /// Makes `value IN (SELECT value FROM json_each(…))` work like `IN (one, other)`: a number
    /// equals a text that reads as that number.
    fn in_values(
        &mut self,
        value: &Range<usize>,
        is_negated: bool,
        at: usize,
        list: &Range<usize>,
        source: &Range<usize>,
    ) {
        let each = format!("json_each(kimberlite_document({}))", self.repeated(source));
        let texts = format!(
            "(SELECT value FROM {each} UNION ALL SELECT kimberlite_number(value) FROM {each})"
        );
        let numbers = format!("(SELECT value FROM {each} WHERE typeof(value) <> 'text')");
        let value_again = self.statement.sql[self.edits.span(value)].to_string();
        let by = format!("IN {texts} OR kimberlite_number({value_again}) IN {numbers}))");
        self.edits.push_before(value, if is_negated { "(NOT (" } else { "((" });
        let words = at - usize::from(is_negated)..list.end;
        self.edits.replace(&words, by);
    }

    /// The text of a constant, to be used once more.
    fn repeated(&self, range: &Range<usize>) -> String {
        match self.statement.parameter(range.start) {
            Some(number) => format!("?{number}"),
            None => self.statement.sql[self.edits.span(range)].to_string(),
        }
    }

    /// `left IS right`, `left IS NOT DISTINCT FROM right`
    fn is(&mut self, at: usize) -> Result<(), Error> {
        let statement = self.statement;
        let mut start = at + 1;
        while ["NOT", "DISTINCT", "FROM"].iter().any(|word| statement.is_word(start, word)) {
            start += 1;
        }
        let (left, right) = (statement.before(at), statement.after(start));
        let (a, b) = self.sides(&left, &right);
        if a == OperandKind::Nothing
            || b == OperandKind::Nothing
            || self.convert(&left, a, &right, b, ComparisonKind::Equal)?
            || self.convert(&right, b, &left, a, ComparisonKind::Equal)?
            || !depends_on_row(a, b)
        {
            return Ok(());
        }
        let is_not = statement.is_word(at + 1, "NOT") != statement.is_word(start - 2, "DISTINCT");
        let test = if is_not { "IS NOT" } else { "IS" };
        self.edits.replace(&(at..start), ",");
        self.edits.wrap(&(left.start..right.end), "(kimberlite_order(", format!(") {test} 0)"));
        Ok(())
    }

    /// `CASE value WHEN 7`
    fn case(&mut self, at: usize) {
        let value = self.statement.after(at + 1);
        if self.statement.is_word(value.end, "THEN")
            && self.statement.side(value.clone()) == OperandKind::Number
        {
            self.edits.wrap(&value, "CAST(", " AS NUMERIC)");
        }
    }

    /// `timestamp LIKE '2026-01%'`
    fn pattern(&self, at: usize) -> Result<(), Error> {
        let statement = self.statement;
        let is_negated = at > 0 && statement.is_word(at - 1, "NOT");
        let value = statement.before(at - usize::from(is_negated));
        let pattern = statement.after(at + 1);
        let is_date = statement.constant(pattern.start).is_some_and(|text| {
            let digits = text.bytes().take_while(u8::is_ascii_digit).count();
            digits > 0 && text.contains('-') || digits == 4 && text.len() > 4
        });
        match statement.side(value.clone()) {
            OperandKind::Time { .. } if is_date => Err(self.refused(
                &pattern,
                &value,
                "is a pattern for dates and never matches",
                "use datetime(timestamp) LIKE '2026-01%'",
            )),
            _ => Ok(()),
        }
    }

    /// `json_each(data)`, `json_group_array(data)` and the like, whose arguments may be bytes.
    fn json(&mut self, at: usize) {
        let statement = self.statement;
        let Some(name) = statement.name(at) else { return };
        let name = name.to_ascii_lowercase();
        let (is_table, is_group) = (TABLES.contains(&&*name), GROUPS.contains(&&*name));
        if !is_table && !is_group {
            return;
        }
        if let Some(rest) = name.strip_prefix("jsonb") {
            self.edits.replace(&(at..at + 1), format!("json{rest}"));
        }
        let Some(close) = statement.close(at + 1).filter(|_| statement.is(at + 1, "(")) else {
            return;
        };
        let mut start = at + 2 + usize::from(statement.is_word(at + 2, "DISTINCT"));
        while start < close {
            let end = self.argument(start, close);
            let range = start..end;
            if range.is_empty() {
                return;
            }
            if is_table {
                self.document(name.ends_with("each"), &range, end + 1..close);
                return;
            }
            self.edits.wrap(&range, "kimberlite_value(", ")");
            if !statement.is(end, ",") {
                return;
            }
            start = end + 1;
        }
    }

    /// The document of `json_each` and `json_tree`, and behind it perhaps a path.
    fn document(&mut self, is_each: bool, document: &Range<usize>, path: Range<usize>) {
        let is_constant = path.len() == 1
            && matches!(
                self.statement.tokens[path.start].kind,
                TokenKind::Text | TokenKind::Parameter
            );
        if is_each && is_constant {
            let text = self.repeated(&path);
            self.edits.wrap(document, "kimberlite_elements(", format!(", {text})"));
            // Behind a numbered parameter, one without a number would be the next.
            self.edits.replace(&path, text);
        } else if is_each && path.is_empty() {
            self.edits.wrap(document, "kimberlite_elements(", ")");
        } else {
            self.edits.wrap(document, "kimberlite_document(", ")");
        }
    }
}

//! Finds the subjects to which a statement is confined, for its audit record.
//!
//! Invariant: the statement learns nothing of other subjects' events, not even by an error that
//! depends on them. Whoever writes it may want to hide what they read, so every doubt ends with no
//! subjects, which stands for all.

use std::ops::Range;

use kimberlite_wire::{Attribute, Value};

use super::operands::StatementTokens;
use crate::sql::tables::ATTRIBUTE_PREFIX;
use crate::sql::tokens::TokenKind;

/// The words that end a WHERE and cannot be names.
const AFTER_WHERE: [&str; 4] = ["GROUP", "HAVING", "ORDER", "LIMIT"];

/// The subjects of `SELECT … FROM stream WHERE subject = ? AND …` or the same with `IN`; empty for
/// any other statement. `sql` has compiled, with the prefix before its attributes.
pub(crate) fn confining_subjects(sql: &str, params: &[Value]) -> Vec<String> {
    // SQLite takes a byte order mark for a space wherever it stands.
    if !sql.contains(ATTRIBUTE_PREFIX) || sql.contains('\u{feff}') {
        return Vec::new();
    }
    let statement = StatementTokens::new(sql, params);
    for condition in where_clause(&statement).map_or_else(Vec::new, |at| conjuncts(&statement, at))
    {
        if let Some(subjects) = subjects_of(&statement, &condition) {
            return subjects;
        }
        // SQLite evaluates this one for the events of all subjects.
        if !compares_with_constants(&statement, &condition) {
            break;
        }
    }
    Vec::new()
}

/// The token after the WHERE of a statement that reads one table once and has only conditions that
/// are evaluated in their order.
fn where_clause(statement: &StatementTokens<'_>) -> Option<usize> {
    let all = 0..statement.tokens.len();
    let mut froms = all.clone().filter(|at| statement.is_word(*at, "FROM"));
    let from = froms.next().filter(|_| froms.next().is_none() && statement.selects == 1)?;
    let is_unclear = |at: usize| {
        statement.tokens[at].kind == TokenKind::Other
            // `IN` before a name reads that table.
            || (statement.is_word(at, "IN") && !statement.is(at + 1, "("))
            || (at > from && ["OR", "CASE"].iter().any(|word| statement.is_word(at, word)))
    };
    if !statement.is_word(0, "SELECT") || all.clone().any(is_unclear) {
        return None;
    }
    let word = (from + 2..from + 5).find(|at| statement.is_word(*at, "WHERE"))?;
    let has_only_names = (from + 1..word).all(|at| statement.name(at).is_some());
    let is_one_table = word < from + 4 || statement.is_word(from + 2, "AS");
    (has_only_names && is_one_table).then_some(word + 1)
}

/// The conditions between the ANDs of a WHERE.
fn conjuncts(statement: &StatementTokens<'_>, mut at: usize) -> Vec<Range<usize>> {
    let is_end = |at| {
        at >= statement.tokens.len()
            || statement.is(at, ";")
            || AFTER_WHERE.iter().any(|word| statement.is_word(at, word))
    };
    let (mut found, mut start, mut open_betweens) = (Vec::new(), at, 0);
    while !is_end(at) {
        if statement.is_word(at, "BETWEEN") {
            open_betweens += 1;
        } else if statement.is_word(at, "AND") && open_betweens > 0 {
            open_betweens -= 1;
        } else if statement.is_word(at, "AND") {
            found.push(start..at);
            start = at + 1;
        } else if statement.is(at, "(") {
            // A column named `end` is taken for the bracket's counterpart.
            let Some(close) = statement.close(at).filter(|close| statement.is(*close, ")")) else {
                return Vec::new();
            };
            at = close;
        }
        at += 1;
    }
    found.push(start..at);
    found
}

/// The token of the column with which a condition begins, after its table.
fn first_column(statement: &StatementTokens<'_>, condition: &Range<usize>) -> Option<usize> {
    let at = condition.start + if statement.is(condition.start + 1, ".") { 2 } else { 0 };
    // Any other name may be an alias for a calculation.
    (at < condition.end && statement.is_stream_column(at)).then_some(at)
}

/// The texts of `subject = 'a'` or `subject IN ('a', ?)`.
fn subjects_of(statement: &StatementTokens<'_>, condition: &Range<usize>) -> Option<Vec<String>> {
    let column = first_column(statement, condition)?;
    let name = statement.name(column)?;
    let attribute = name.strip_prefix(ATTRIBUTE_PREFIX)?;
    attribute.eq_ignore_ascii_case(Attribute::Subject.column()).then_some(())?;
    let (operator, last) = (column + 1, condition.end - 1);
    let values = if statement.is(operator, "=") || statement.is(operator, "==") {
        (last == operator + 1).then_some(last..last + 1)?
    } else {
        let is_list =
            statement.is_word(operator, "IN") && statement.close(operator + 1) == Some(last);
        is_list.then_some(operator + 2..last)?
    };
    values.clone().skip(1).step_by(2).all(|at| statement.is(at, ",")).then_some(())?;
    let text = |at| match (statement.constant(at)?, statement.parameter(at)) {
        (text, Some(_)) => Some(text.to_string()),
        (quoted, None) => Some(quoted.replace("''", "'")),
    };
    values.step_by(2).map(text).collect()
}

/// Whether a condition compares a column with constants, which cannot fail for some events only.
fn compares_with_constants(statement: &StatementTokens<'_>, condition: &Range<usize>) -> bool {
    let is_plain = |at: usize| match statement.tokens[at].kind {
        TokenKind::Digits | TokenKind::Number | TokenKind::Text | TokenKind::Parameter => true,
        TokenKind::Symbol => {
            statement.is_comparison(at) || ["(", ")", ","].iter().any(|s| statement.is(at, s))
        }
        _ => ["IN", "BETWEEN", "AND", "NOT", "IS", "NULL"].iter().any(|w| statement.is_word(at, w)),
    };
    first_column(statement, condition)
        .is_some_and(|column| (column + 1..condition.end).all(is_plain))
}

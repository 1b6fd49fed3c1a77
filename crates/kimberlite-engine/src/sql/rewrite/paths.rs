//! Replaces `data ->> '$.path'` by a column of the stream.
//!
//! The table looks up such a column in the loaded block, without a copy of the event, and when
//! SQLite sorts rows it keeps the value instead of the whole event.

use std::ops::Range;

use super::edits::{Edits, WITHIN};
use super::grouping::Grouping;
use super::operands::{OperandKind, StatementTokens};
use crate::sql::json::PathColumn;
use crate::sql::tables::{PATH_COLUMN_PREFIX, PATH_COLUMNS};
use crate::sql::tokens::TokenKind;

/// Replaces paths by columns, and returns the paths.
pub(crate) fn change(edits: &mut Edits<'_>, grouping: Option<&Grouping>) -> Vec<PathColumn> {
    let statement = edits.statement;
    let mut paths = Vec::new();
    let mut texts: Vec<&str> = Vec::new();
    // With only one SELECT, every table is in its scope.
    if statement.selects != 1 {
        return paths;
    }
    for at in 0..statement.tokens.len() {
        let Some(range) = path_at(statement, at) else { continue };
        let text = statement.text(at + 2);
        let known = texts.iter().position(|known| *known == text);
        let number = match known {
            Some(number) => number,
            None if texts.len() == PATH_COLUMNS => continue,
            None => {
                let Some(path) = PathColumn::new(unquoted(text).as_bytes()) else { continue };
                paths.push(path);
                texts.push(text);
                texts.len() - 1
            }
        };
        let table = if range.start < at { statement.text(range.start) } else { "" };
        let dot = if table.is_empty() { "" } else { "." };
        let column = format!("{WITHIN}*/{table}{dot}{PATH_COLUMN_PREFIX}{number}");
        let result = grouping.and_then(|grouping| grouping.result(statement, &range));
        let is_group = grouping.is_some_and(|grouping| grouping.is_group(statement, &range));
        let text = match result {
            // Without a name, SQLite would name the result after the column.
            Some(true) => {
                let span = edits.span(&range);
                let name = statement.sql[span].replace('"', "\"\"");
                format!("{column} AS \"{name}\"")
            }
            Some(false) => column,
            None if is_group => column,
            // The sign removes the column's affinity from comparisons, because a path has none.
            None => format!("+{column}"),
        };
        edits.replace(&range, text);
    }
    paths
}

fn unquoted(text: &str) -> String {
    text[1..text.len() - 1].replace("''", "'")
}

/// The tokens of `data ->> '$.path'` or `t.data ->> '$.path'` if `data` is at this token.
fn path_at(statement: &StatementTokens<'_>, at: usize) -> Option<Range<usize>> {
    let is_path = statement.is(at + 1, "->>")
        && statement.tokens.get(at + 2)?.kind == TokenKind::Text
        && statement.side(at..at + 1) == OperandKind::Data;
    if !is_path {
        return None;
    }
    let start = match at.checked_sub(2) {
        Some(table) if statement.is(at - 1, ".") => {
            if statement.is(table.wrapping_sub(1), ".") {
                return None;
            }
            table
        }
        _ => at,
    };
    // An operator before it may bind to `data` alone.
    let before = start.checked_sub(1)?;
    let binds = ["||", "->", "->>", "~", "-", "+"];
    let has_sign = binds.iter().any(|symbol| statement.is(before, symbol));
    (!has_sign).then_some(start..at + 3)
}

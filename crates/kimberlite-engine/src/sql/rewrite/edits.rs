//! Edits of a statement's text, marked so that the original names of its columns can be restored.

use std::borrow::Cow;
use std::ops::Range;

use super::operands::StatementTokens;
use crate::sql::json::PathColumn;
use crate::sql::tables::PATH_COLUMN_PREFIX;

/// Comments that mark the rewritten parts, each with the number of its edit, so that the original
/// name of a column can be restored: before and after an inserted text, and within one that
/// replaces a whole expression.
const BEGIN: &str = "/*k<";
const END: &str = "/*k>";
pub(super) const WITHIN: &str = "/*k!";

/// A statement with comparable operands.
pub(crate) struct Rewritten {
    /// What SQLite compiles.
    pub(crate) sql: String,
    /// The JSON paths that it reads as columns.
    pub(crate) paths: Vec<PathColumn>,
    /// Whether its groups may need nothing of their rows but a path.
    pub(crate) may_group: bool,
    /// The original text at each edit.
    removed: Vec<String>,
}

impl Rewritten {
    /// The name of a column in the original statement. SQLite names a column by the text from the
    /// first to the last token of its expression, so that the mark at either end may be missing.
    pub(crate) fn original_name(&self, name: &str) -> String {
        let (mut original, mut rest) = (String::new(), name);
        while let Some(at) = rest.find("/*k") {
            let (before, mark) = rest.split_at(at);
            let Some((number, after)) = number_of_mark(mark) else {
                // A comment of the original statement.
                original.push_str(&rest[..at + 3]);
                rest = &rest[at + 3..];
                continue;
            };
            let removed = self.removed.get(number).map_or("", |removed| removed);
            if mark.starts_with(BEGIN) {
                original.push_str(before);
                let end = after.find(END).and_then(|end| after[end..].split_once("*/"));
                rest = end.map_or("", |(_, rest)| rest);
            } else if mark.starts_with(WITHIN) {
                // The inserted text ends with the column's number.
                let column = after.split_once(PATH_COLUMN_PREFIX).map_or("", |(_, rest)| rest);
                rest = column.trim_start_matches(|digit: char| digit.is_ascii_digit());
                let end = rest.strip_prefix(END).and_then(|mark| mark.split_once("*/"));
                rest = end.map_or(rest, |(_, rest)| rest);
            } else {
                rest = after;
            }
            original.push_str(removed);
        }
        original.push_str(rest);
        original
    }
}

/// The number of the mark at the beginning of a text, and what follows it.
fn number_of_mark(text: &str) -> Option<(usize, &str)> {
    let is_one = [BEGIN, END, WITHIN].iter().any(|mark| text.starts_with(mark));
    let (number, after) = text.get(BEGIN.len()..).filter(|_| is_one)?.split_once("*/")?;
    Some((number.parse().ok()?, after))
}

/// An edit of a statement's text.
pub(super) struct Edit {
    at: usize,
    order: EditOrder,
    removes: usize,
    inserts: Cow<'static, str>,
}

/// The order of edits at the same place. Among those that close an operand there, the shortest
/// operand comes first; among those that open one, the longest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EditOrder {
    Closes(usize),
    Follows,
    Opens(std::cmp::Reverse<usize>),
    Replaces,
}

/// The edits of a statement, whose places are given by its tokens.
pub(super) struct Edits<'a> {
    pub(super) statement: &'a StatementTokens<'a>,
    pub(super) all: Vec<Edit>,
}

impl Edits<'_> {
    pub(super) fn span(&self, range: &Range<usize>) -> Range<usize> {
        let tokens = &self.statement.tokens;
        tokens[range.start].span.start..tokens[range.end - 1].span.end
    }

    fn push(&mut self, at: usize, order: EditOrder, inserts: impl Into<Cow<'static, str>>) {
        self.all.push(Edit { at, order, removes: 0, inserts: inserts.into() });
    }

    /// Inserts text around tokens.
    pub(super) fn wrap(
        &mut self,
        range: &Range<usize>,
        before: impl Into<Cow<'static, str>>,
        after: impl Into<Cow<'static, str>>,
    ) {
        let span = self.span(range);
        self.push(span.start, EditOrder::Opens(std::cmp::Reverse(span.len())), before);
        self.push(span.end, EditOrder::Closes(span.len()), after);
    }

    /// Inserts text before tokens.
    pub(super) fn push_before(
        &mut self,
        range: &Range<usize>,
        before: impl Into<Cow<'static, str>>,
    ) {
        let span = self.span(range);
        self.push(span.start, EditOrder::Opens(std::cmp::Reverse(span.len() + 1)), before);
    }

    /// Inserts text after tokens.
    pub(super) fn push_after(&mut self, range: &Range<usize>, by: impl Into<Cow<'static, str>>) {
        self.push(self.span(range).end, EditOrder::Follows, by);
    }

    /// Replaces tokens.
    pub(super) fn replace(&mut self, range: &Range<usize>, by: impl Into<Cow<'static, str>>) {
        let span = self.span(range);
        let (order, removes) = (EditOrder::Replaces, span.len());
        self.all.push(Edit { at: span.start, order, removes, inserts: by.into() });
    }
}

/// Applies the edits to a statement.
pub(super) fn apply(
    sql: &str,
    mut edits: Vec<Edit>,
    paths: Vec<PathColumn>,
    may_group: bool,
) -> Rewritten {
    edits.sort_by_key(|edit| (edit.at, edit.order));
    let (mut text, mut removed, mut done) = (String::with_capacity(sql.len() * 2), Vec::new(), 0);
    for edit in &edits {
        // Edits within a part that is replaced are dropped.
        let Some(kept) = sql.get(done..edit.at) else { continue };
        done = edit.at + edit.removes;
        text.push_str(kept);
        let number = removed.len();
        let inserts = edit.inserts.replace(WITHIN, &format!("{WITHIN}{number}"));
        text.push_str(&format!("{BEGIN}{number}*/{inserts}{END}{number}*/"));
        removed.push(sql.get(edit.at..done).unwrap_or("").to_string());
    }
    text.push_str(sql.get(done..).unwrap_or(""));
    Rewritten { sql: text, paths, may_group, removed }
}

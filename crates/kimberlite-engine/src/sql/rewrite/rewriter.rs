//! What the rules in `times`, `modifiers` and `comparisons` share.

use std::ops::Range;

use kimberlite_wire::{Error, ErrorCode};

use super::edits::Edits;
use super::operands::StatementTokens;

/// How a comparison compares, seen from a column on its left.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ComparisonKind {
    Equal,
    /// `IN`
    Listed,
    /// The order of rows of values.
    RowOrder,
    Order {
        /// Whether the column is compared with the last moment of a time's unit, by `<=` and `>`,
        /// rather than with the first one.
        with_last: bool,
        /// Whether equal values fail.
        is_strict: bool,
    },
}

impl ComparisonKind {
    pub(super) fn of(symbol: &str) -> ComparisonKind {
        match symbol {
            "=" | "==" | "<>" | "!=" => ComparisonKind::Equal,
            _ => ComparisonKind::Order {
                with_last: matches!(symbol, "<=" | ">"),
                is_strict: symbol.len() == 1,
            },
        }
    }

    /// The same comparison, seen from a column on its right.
    pub(super) fn mirrored(self) -> ComparisonKind {
        match self {
            ComparisonKind::Order { with_last, is_strict } => {
                ComparisonKind::Order { with_last: !with_last, is_strict }
            }
            other => other,
        }
    }

    /// Whether only equal values match.
    pub(super) fn is_equality(self) -> bool {
        matches!(self, ComparisonKind::Equal | ComparisonKind::Listed)
    }
}

/// A statement and its edits so far. Each rule is a method.
pub(super) struct ComparisonRewriter<'a, 'b> {
    pub(super) statement: &'a StatementTokens<'a>,
    pub(super) edits: &'b mut Edits<'a>,
}

impl ComparisonRewriter<'_, '_> {
    /// The error for an operand that cannot be compared with `column`.
    pub(super) fn refused(
        &self,
        range: &Range<usize>,
        column: &Range<usize>,
        what: &str,
        cure: &str,
    ) -> Error {
        let column = &self.statement.sql[self.edits.span(column)];
        let column = if column.len() > 100 { "a time" } else { column };
        if let Some(number) = self.statement.parameter(range.start) {
            let detail = format!("parameter {number} {what} {column}: {cure}");
            return Error::invalid(detail).with_value(number as u64);
        }
        let at = self.edits.span(range).start;
        let detail = format!("the value at byte {at} of the statement {what} {column}: {cure}");
        Error::new(ErrorCode::QuerySyntax, detail).with_value(at as u64)
    }

    /// The end of an argument, which may be a whole condition.
    pub(super) fn argument(&self, start: usize, close: usize) -> usize {
        let mut at = start;
        while at < close && !self.statement.is(at, ",") && !self.statement.is_word(at, "ORDER") {
            at = self.statement.after_bracket(at);
        }
        at
    }
}

//! Inspects generated SQL. Its names are quoted and unique, and each operator has its own
//! parentheses, so tokens are enough to tell what an expression reads.

use std::ops::Range;

use sqlite3_parser::lexer::sql::TokenType::*;

use crate::syntax::{Token, tokenize};

/// A use of a table, an alias or a common table expression.
pub(crate) struct Mention<'a> {
    pub(crate) name: &'a str,
    /// The name, followed by the column if it qualifies one.
    pub(crate) text: &'a str,
    pub(super) range: Range<usize>,
    /// The enclosing expression, if that extracts a constant JSON path from the column.
    pub(super) extraction: Option<Range<usize>>,
    pub(super) is_in_subquery: bool,
}

fn tokens(sql: &str) -> Vec<Token<'_>> {
    tokenize(sql).expect("generated SQL consists of valid tokens").0
}

fn end(token: &Token<'_>) -> usize {
    token.at + token.text.len()
}

pub(crate) fn mentions(sql: &str) -> Vec<Mention<'_>> {
    let tokens = tokens(sql);
    let (mut found, mut depth, mut subquery) = (Vec::new(), 0, None);
    for (at, token) in tokens.iter().enumerate() {
        let near = |by: isize| tokens.get(at.wrapping_add_signed(by));
        let kind = |by: isize| near(by).map_or(TK_EOF, |token| token.kind);
        match token.kind {
            TK_LP => depth += 1,
            TK_RP => (subquery, depth) = (subquery.filter(|start| *start < depth), depth - 1),
            TK_SELECT => subquery = subquery.or(Some(depth)),
            TK_ID if token.text.starts_with('"') && kind(-1) != TK_DOT => {
                let column = near(2).filter(|_| kind(1) == TK_DOT);
                if kind(-1) == TK_AS || column.is_none() && !token.text.contains('#') {
                    continue;
                }
                let first = match [-1, 1, 3, 4, 5].map(kind) {
                    [TK_LP, TK_DOT, TK_PTR, TK_STRING, TK_RP] => near(-1),
                    [TK_LP, TK_DOT, TK_COMMA, TK_STRING, TK_RP] => {
                        near(-2).filter(|function| function.text == "\"json_extract\"")
                    }
                    _ => None,
                };
                let range = token.at..end(column.unwrap_or(token));
                found.push(Mention {
                    name: token.text,
                    text: &sql[range.clone()],
                    range,
                    extraction: first.zip(near(5)).map(|(first, last)| first.at..end(last)),
                    is_in_subquery: subquery.is_some(),
                });
            }
            _ => {}
        }
    }
    found
}

/// A range of SQL and its new text.
pub(super) type Edit = (Range<usize>, String);

pub(super) fn replace(sql: &str, edit: &mut dyn FnMut(Mention<'_>) -> Option<Edit>) -> String {
    let (mut result, mut copied) = (String::new(), 0);
    for (range, text) in mentions(sql).into_iter().filter_map(edit) {
        result += &sql[copied..range.start];
        result += &text;
        copied = range.end;
    }
    result + &sql[copied..]
}

/// Replaces the uses of a result column's alias with an expression.
pub(crate) fn inline_alias(sql: &str, alias: &str, expression: &str) -> String {
    replace(sql, &mut |used| (used.name == alias).then(|| (used.range, expression.to_string())))
}

/// Whether an expression has a subquery, or an operation that reads no column.
pub(crate) fn has_constant_part(sql: &str) -> bool {
    // This counts the innermost open parentheses in which no column has appeared.
    let (mut without_column, mut previous) = (0, TK_EOF);
    for token in tokens(sql) {
        match token.kind {
            TK_SELECT => return true,
            TK_RP if without_column > 0 => return true,
            TK_LP if previous != TK_IN => without_column += 1,
            TK_DOT => without_column = 0,
            _ => {}
        }
        previous = token.kind;
    }
    false
}

/// A term of a conjunction. If it is an OR, this includes the terms of each branch.
pub(super) struct Conjunct<'a> {
    pub(super) sql: &'a str,
    pub(super) branches: Vec<Vec<Conjunct<'a>>>,
}

pub(super) fn conjuncts(sql: &str) -> Vec<Conjunct<'_>> {
    split(sql, 0..sql.len(), &tokens(sql))
}

fn split<'a>(sql: &'a str, range: Range<usize>, tokens: &[Token<'_>]) -> Vec<Conjunct<'a>> {
    let mut branches = Vec::new();
    if let Some(at) = logical_operator(tokens) {
        let part = |before: usize, after: usize| {
            split(sql, end(&tokens[before])..tokens[after].at, &tokens[before + 1..after])
        };
        let (mut left, mut right) = (part(0, at), part(at, tokens.len() - 1));
        if tokens[at].kind == TK_AND {
            left.append(&mut right);
            return left;
        }
        branches = vec![left, right];
    }
    vec![Conjunct { sql: sql[range].trim(), branches }]
}

/// The index of the operator in `(a AND b)` or `(a OR b)`.
fn logical_operator(tokens: &[Token<'_>]) -> Option<usize> {
    let (mut depth, mut found) = (0, None);
    for (at, token) in tokens.iter().enumerate() {
        match token.kind {
            kind if depth == 0 && (at > 0 || kind != TK_LP) => return None,
            TK_LP | TK_CASE => depth += 1,
            TK_RP | TK_END => depth -= 1,
            TK_AND | TK_OR if depth == 1 && found.is_none() => found = Some(at),
            TK_AND | TK_OR | TK_BETWEEN | TK_SELECT | TK_COMMA if depth == 1 => return None,
            _ => {}
        }
    }
    found
}

//! Builds the syntax tree and links it to the user's text.
//!
//! The library's tree has no positions, so it parses an outline of the statement: one token per
//! line, with each name and constant replaced by its token's index. `SELECT a + 1 FROM t` becomes
//! `SELECT 0, _1 + 3 FROM _5`, where the extra first column identifies the SELECT.

use std::collections::HashMap;
use std::fmt::Write;
use std::ops::RangeInclusive;

use kimberlite_value::{ParsedTime, is_one_of};
use kimberlite_wire::{Error, limit};
use sqlite3_parser::ast::{Cmd, Expr, Literal, ResultColumn, Select, Stmt};
use sqlite3_parser::lexer::sql::TokenType::*;
use sqlite3_parser::lexer::sql::{self, Parser, ParserError};
use sqlite3_parser::{Bump, FallibleIterator};

use super::tokens::{
    Token, number_parameters, parameter_labels, parameter_offsets, tokenize, unquote,
};
use crate::errors::{Result, dialect_hint, not_allowed, syntax_error};

/// The maximum nesting of parentheses, expressions and queries.
pub(crate) const MAX_DEPTH: usize = 1_000;

/// The library parses `LIMIT a, b` like `LIMIT a OFFSET b`, which means the opposite. In the
/// outline, the former is `LIMIT a OR comma, b`.
pub(crate) const LIMIT_COMMA: &str = "comma";

const COMMON_SCALAR_FUNCTIONS: &str = "abs coalesce date datetime ifnull iif json_extract length \
    lower nullif parse_time round strftime substr trim unixepoch upper";

pub(crate) fn too_deep(at: Option<usize>) -> Error {
    syntax_error(&format!("the statement is nested more than {MAX_DEPTH} levels deep"), at)
}

/// An identifier.
pub(crate) struct Name<'a> {
    /// Without quotes.
    pub(crate) text: String,
    pub(crate) written: &'a str,
    pub(crate) at: usize,
}

/// The clause that is open at one level of parentheses.
#[derive(Clone, Copy)]
enum Clause {
    Results { select: usize, start: usize },
    Using { first_token: usize },
    Limit,
    Other,
}

#[derive(Default)]
pub(crate) struct Statement<'a> {
    pub(crate) tokens: Vec<Token<'a>>,
    pub(crate) parameters: usize,
    /// The seconds east of UTC that the caller has stated for parameters, by their numbers.
    pub(crate) utc_offsets: HashMap<u16, i32>,
    /// For each parameter that has labels, the numbers of the values that hold them.
    pub(crate) labels: HashMap<u16, RangeInclusive<u16>>,
    /// Whether `DESCRIBE` precedes the tokens.
    pub(crate) is_describe: bool,
    /// The first position of each word, in lower case.
    pub(crate) words: HashMap<String, usize>,
    /// The text of each result column of each SELECT.
    results: Vec<Vec<&'a str>>,
    outline: String,
}

impl<'a> Statement<'a> {
    pub(crate) fn new(sql: &'a str) -> Result<Statement<'a>> {
        if sql.len() as u64 > limit::SQL_BYTES {
            let actual = sql.len() as u64;
            return Err(Error::limit("the statement's length in bytes", actual, limit::SQL_BYTES));
        }
        if let Some(at) = sql.find('\0') {
            return Err(syntax_error("the statement contains a NUL character", Some(at)));
        }
        let (mut tokens, end) = tokenize(sql)?;
        let is_describe = tokens.len() > 1 && is_one_of(tokens[0].text, "describe");
        if is_describe {
            tokens.remove(0);
            if !matches!(tokens[0].kind, TK_SELECT | TK_WITH | TK_VALUES) {
                let message = "DESCRIBE takes a query, as in DESCRIBE SELECT * FROM visits";
                return Err(syntax_error(message, Some(tokens[0].at)));
            }
        } else if tokens.is_empty() {
            return Err(syntax_error("the statement is empty", Some(0)));
        }
        let parameters = number_parameters(&mut tokens)?;
        tokens.push(Token { kind: TK_SEMI, text: ";", at: end, parameter: 0, is_found: false });
        let mut statement = Statement { tokens, parameters, is_describe, ..Statement::default() };
        statement.utc_offsets = parameter_offsets(sql, end)?;
        statement.labels = parameter_labels(sql, end, parameters)?;
        statement.reject_foreign_keywords()?;
        statement.write_outline(sql)?;
        Ok(statement)
    }

    /// SQLite would take `a ANTI JOIN b` and `TIMESTAMP '2026-01-31'` for aliases.
    fn reject_foreign_keywords(&self) -> Result<()> {
        let foreign = self.tokens.windows(3).find(|near| match (near[0].kind, near[2].kind) {
            (TK_ID | TK_RP, TK_JOIN | TK_JOIN_KW) => is_one_of(near[1].text, "anti semi asof"),
            (_, TK_STRING) if is_one_of(near[1].text, "date timestamp") => {
                ParsedTime::parse(unquote(near[2].text).as_bytes()).is_some()
            }
            _ => false,
        });
        let Some([_, word, _]) = foreign else { return Ok(()) };
        let hint = dialect_hint(word.text).unwrap_or_default();
        Err(syntax_error(&format!("{} is not supported here{hint}", word.text), Some(word.at)))
    }

    fn write_outline(&mut self, sql: &'a str) -> Result<()> {
        let (mut clause, mut enclosing, mut signs) = (Clause::Other, Vec::new(), 0);
        let kind_at = |index: usize| self.tokens.get(index).map_or(TK_EOF, |token| token.kind);
        for (index, &Token { kind, text, at, .. }) in self.tokens.iter().enumerate() {
            let previous = kind_at(index.wrapping_sub(1));
            let next_at = self.tokens.get(index + 1).map_or(at, |next| next.at);
            let ends_result = match kind {
                TK_FROM => previous != TK_DISTINCT,
                TK_WINDOW => kind_at(index + 2) == TK_AS && kind_at(index + 3) == TK_LP,
                TK_WHERE | TK_GROUP | TK_HAVING | TK_ORDER | TK_LIMIT => true,
                TK_UNION | TK_EXCEPT | TK_INTERSECT | TK_COMMA | TK_RP | TK_SEMI => true,
                _ => false,
            };
            if ends_result && let Clause::Results { select, start } = clause {
                self.results[select].push(sql[start..at].trim_ascii_end());
                let next = Clause::Results { select, start: next_at };
                clause = if kind == TK_COMMA { next } else { Clause::Other };
            }
            let _ = match (kind, clause) {
                (TK_ID, _) => write!(self.outline, "_{index}"),
                (TK_STRING, _) => write!(self.outline, "'{index}'"),
                (TK_INTEGER | TK_FLOAT | TK_BLOB | TK_VARIABLE, _) => {
                    write!(self.outline, "{index}")
                }
                (TK_COMMA, Clause::Limit) => write!(self.outline, "OR {LIMIT_COMMA},"),
                // The library takes quadratic time for lists of names.
                (_, Clause::Using { first_token }) if index - first_token > 4_000 => {
                    return Err(syntax_error("too many columns in USING", Some(at)));
                }
                (TK_INTO | TK_UPDATE, _) if kind_at(0) != TK_SELECT => {
                    return Err(not_allowed("a change"));
                }
                _ => write!(self.outline, "{text}"),
            };
            match (previous, kind, kind_at(index + 1)) {
                (_, TK_SELECT, TK_DISTINCT | TK_ALL) => {}
                (_, TK_SELECT, _) | (TK_SELECT, TK_DISTINCT | TK_ALL, _) => {
                    clause = Clause::Results { select: self.results.len(), start: next_at };
                    let _ = write!(self.outline, " {},", self.results.len());
                    self.results.push(Vec::new());
                }
                (_, TK_LIMIT, _) => clause = Clause::Limit,
                (_, TK_LP, _) => {
                    enclosing.push(clause);
                    let using = Clause::Using { first_token: index };
                    clause = if previous == TK_USING { using } else { Clause::Other };
                }
                (_, TK_RP, _) => clause = enclosing.pop().unwrap_or(Clause::Other),
                _ => {}
            }
            self.outline.push('\n');
            signs = if matches!(kind, TK_PLUS | TK_MINUS | TK_BITNOT) { signs + 1 } else { 0 };
            if enclosing.len() + signs > MAX_DEPTH {
                return Err(too_deep(Some(at)));
            }
            if text.len() < 64 && text.bytes().any(|byte| byte.is_ascii_alphabetic()) {
                self.words.entry(unquote(text).to_ascii_lowercase()).or_insert(at);
            }
        }
        Ok(())
    }

    /// Returns the query, and whether it follows `EXPLAIN QUERY PLAN`.
    pub(crate) fn parse<'t>(&'t self, arena: &'t Bump) -> Result<(&'t Select<'t>, bool)> {
        match Parser::new(arena, self.outline.as_bytes()).next() {
            Ok(Some(Cmd::Stmt(Stmt::Select(select)))) => Ok((select, false)),
            Ok(Some(Cmd::ExplainQueryPlan(Stmt::Select(select)))) => Ok((select, true)),
            Ok(_) => Err(not_allowed("this statement")),
            Err(sql::Error::ParserError(error, Some(position))) => {
                Err(self.parse_error(error, position.line.min(self.tokens.len()) - 1))
            }
            Err(error) => Err(syntax_error(&error.to_string(), None)),
        }
    }

    fn parse_error(&self, error: ParserError, index: usize) -> Error {
        let token = &self.tokens[index];
        // Another dialect's keyword is parsed as a name, so the error comes a little later.
        let mut nearby = self.tokens[index.saturating_sub(3)..=index].iter().map(|near| near.text);
        let keyword =
            nearby.find(|word| is_one_of(word, "interval extract ilike qualify top fetch within"));
        let hint = keyword.and_then(dialect_hint).unwrap_or_default();
        let message = match error {
            ParserError::Custom(message)
                if !message.contains("_") && !message.contains("tables") =>
            {
                message
            }
            _ if token.kind == TK_SEMI => "incomplete input".to_string(),
            _ => format!("near \"{}\": syntax error{hint}", token.text),
        };
        syntax_error(&message, Some(token.at))
    }

    /// Whether each result row of a query on one table certainly comes from one of its rows.
    pub(crate) fn is_row_by_row(&self) -> bool {
        self.tokens.windows(2).all(|near| match (near[0].kind, near[1].kind) {
            (TK_DISTINCT | TK_GROUP | TK_HAVING | TK_LIMIT | TK_ORDER, _) => false,
            (TK_ID, TK_LP) => is_one_of(near[0].text, COMMON_SCALAR_FUNCTIONS),
            _ => true,
        })
    }

    /// The token for a name or constant in the tree; `None` for a keyword that is used as a name.
    pub(crate) fn token(&self, leaf: &str) -> Option<&Token<'a>> {
        self.tokens.get(leaf.trim_matches(['_', '\'']).parse::<usize>().ok()?)
    }

    pub(crate) fn name(&self, leaf: &'a str) -> Name<'a> {
        let first_use = || self.words.get(&leaf.to_ascii_lowercase()).copied().unwrap_or(0);
        let (written, at) =
            self.token(leaf).map_or_else(|| (leaf, first_use()), |t| (t.text, t.at));
        Name { text: unquote(written), written, at }
    }

    /// The user's result columns of a SELECT, each with its text.
    pub(crate) fn results<'t>(
        &self,
        columns: &'t [ResultColumn<'t>],
    ) -> impl Iterator<Item = (&'t ResultColumn<'t>, &'a str)> {
        let texts = match &columns[0] {
            ResultColumn::Expr(Expr::Literal(Literal::Numeric(select)), _) => {
                select.parse().ok().and_then(|select: usize| self.results.get(select))
            }
            _ => None,
        };
        columns[1..].iter().zip(texts.into_iter().flatten().copied().chain(std::iter::repeat("")))
    }
}

//! Finds the operands of comparisons among a statement's tokens, and their kinds.

use std::borrow::Cow;
use std::ffi::CStr;
use std::ops::Range;

use kimberlite_wire::Value;

use crate::sql::STREAM_LIST;
use crate::sql::tables::virtual_table::VirtualTable;
use crate::sql::tables::{
    ATTRIBUTE_PREFIX, AUDIT_FIELDS, AuditTable, INTEGER, NANOS, StreamListTable, StreamTable,
};
use crate::sql::tokens::{Token, TokenKind, tokens};
use crate::sql::values::{ParsedTime, number_of};

/// Words that separate expressions, sorted.
const BOUNDARIES: [&str; 48] = [
    "ALL",
    "AND",
    "AS",
    "ASC",
    "BETWEEN",
    "BY",
    "CROSS",
    "DESC",
    "DISTINCT",
    "ELSE",
    "ESCAPE",
    "EXCEPT",
    "FROM",
    "FULL",
    "GLOB",
    "GROUP",
    "HAVING",
    "IN",
    "INNER",
    "INTERSECT",
    "IS",
    "ISNULL",
    "JOIN",
    "LEFT",
    "LIKE",
    "LIMIT",
    "MATCH",
    "MATERIALIZED",
    "NATURAL",
    "NOT",
    "NOTNULL",
    "NULLS",
    "OFFSET",
    "ON",
    "OR",
    "ORDER",
    "OUTER",
    "REGEXP",
    "RIGHT",
    "SELECT",
    "THEN",
    "UNION",
    "USING",
    "VALUES",
    "WHEN",
    "WHERE",
    "WINDOW",
    "WITH",
];

/// The comparisons that are symbols.
const COMPARISONS: [&str; 8] = ["=", "==", "<>", "!=", "<", "<=", ">", ">="];

/// Functions that return a time if their arguments are times.
const KEEP_TIME: [&str; 10] = [
    "max",
    "min",
    "coalesce",
    "ifnull",
    "first_value",
    "last_value",
    "nth_value",
    "lag",
    "lead",
    "over",
];

/// Functions that format a time as text.
const FORMATTERS: [&str; 3] = ["date", "datetime", "time"];

/// The words that stand for a call of one of them.
const CURRENT_TIMES: [(&str, &str); 3] =
    [("CURRENT_DATE", "date"), ("CURRENT_TIMESTAMP", "datetime"), ("CURRENT_TIME", "time")];

/// The kind of an operand.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum OperandKind {
    /// A column of times, or a calculation with one.
    Time {
        /// Whether it counts nanoseconds rather than seconds.
        nanos: bool,
    },
    /// An event's bytes.
    Data,
    /// Any other column of numbers or bytes.
    Typed,
    /// A column of texts.
    Label,
    /// A time that this function has formatted as text.
    Formatted(&'static str),
    /// A time in a form that no constant has: the days of `julianday`, or a column's digits.
    OtherTime,
    /// The value at a JSON path.
    Json,
    /// Another column, which may come from JSON.
    Name,
    /// A calculation or a subquery.
    Calculated,
    /// A constant number.
    Number,
    /// A constant text, the time that it reads as, if any, and whether it reads as a number.
    Text { time: Option<ParsedTime>, is_number: bool },
    /// Constant bytes.
    Bytes,
    /// `NULL`, `TRUE` and `FALSE`.
    Word,
    /// Anything else.
    Other,
    /// No expression.
    Nothing,
}

impl OperandKind {
    /// Whether it can be compared with an event's bytes without a conversion.
    pub(crate) fn is_of_bytes_or_times(self) -> bool {
        matches!(
            self,
            OperandKind::Data
                | OperandKind::Bytes
                | OperandKind::Typed
                | OperandKind::Time { .. }
                | OperandKind::Nothing
        )
    }

    /// Whether it is a constant time with a fraction of a second.
    pub(crate) fn has_fraction(self) -> bool {
        matches!(self, OperandKind::Text { time: Some(time), .. } if time.has_fraction())
    }

    /// Whether its type may differ from row to row.
    pub(crate) fn is_loose(self) -> bool {
        let is_known =
            matches!(self, OperandKind::Json | OperandKind::Name | OperandKind::Calculated);
        is_known || matches!(self, OperandKind::Formatted(_) | OperandKind::Other)
    }
}

/// A statement's tokens, and which of them belong together.
pub(crate) struct StatementTokens<'a> {
    pub(crate) sql: &'a str,
    params: &'a [Value],
    pub(crate) tokens: Vec<Token>,
    /// For brackets, `CASE` and `END` the position of the counterpart, if any; for parameters their
    /// number.
    partners: Vec<usize>,
    /// Names to which the statement gives another meaning than usual.
    renamed: Vec<(Cow<'a, str>, OperandKind)>,
    /// The number of its SELECTs.
    pub(crate) selects: usize,
    /// Whether it reads from tables alone. Then every name of a table's column means that column,
    /// also where a result has the same name.
    pub(crate) reads_tables_only: bool,
    /// Whether it names the list of streams.
    lists_streams: bool,
    /// Whether it reads `_events`, whose attributes have no prefix.
    pub(super) lists_events: bool,
}

const NONE: usize = usize::MAX;

/// How many tokens of an operand are read, and how many names are kept, so that a statement is read
/// in time linear in its length. Longer operands are not rewritten.
const LONGEST: usize = 100;

impl<'a> StatementTokens<'a> {
    pub(crate) fn new(sql: &'a str, params: &'a [Value]) -> StatementTokens<'a> {
        let tokens: Vec<Token> = tokens(sql, 0).collect();
        let (partners, renamed) = (vec![NONE; tokens.len()], Vec::new());
        let mut statement = StatementTokens {
            sql,
            params,
            tokens,
            partners,
            renamed,
            selects: 0,
            reads_tables_only: true,
            lists_streams: false,
            lists_events: false,
        };
        statement.find_tables();
        statement.pair();
        statement.rename();
        statement
    }

    fn pair(&mut self) {
        let mut open: Vec<usize> = Vec::new();
        let mut largest: usize = 0;
        for at in 0..self.tokens.len() {
            let text = self.text(at);
            let (opens, closes) = match self.tokens[at].kind {
                TokenKind::Symbol => (text == "(", text == ")"),
                TokenKind::Word if text.len() == 6 && text.eq_ignore_ascii_case("SELECT") => {
                    self.selects += 1;
                    continue;
                }
                TokenKind::Word => {
                    (text.eq_ignore_ascii_case("CASE"), text.eq_ignore_ascii_case("END"))
                }
                TokenKind::Parameter => {
                    let digits = &text[1..];
                    let next = largest.saturating_add(1);
                    let number = if digits.is_empty() { next } else { digits.parse().unwrap_or(0) };
                    largest = largest.max(number);
                    self.partners[at] = number;
                    continue;
                }
                _ => continue,
            };
            if opens {
                open.push(at);
            } else if closes && let Some(first) = open.pop() {
                (self.partners[at], self.partners[first]) = (first, at);
            }
        }
    }

    /// Notes whether a common table expression or a subquery stands in place of a table.
    fn find_tables(&mut self) {
        let mut names_tables = false;
        for at in 0..self.tokens.len() {
            if self.is_word(at, "FROM") {
                names_tables = true;
            } else if self.is_word(at, "WHERE") {
                names_tables = false;
            } else if self.is_word(at, "SELECT") {
                self.reads_tables_only &= !names_tables || !self.is(at.wrapping_sub(1), "(");
                names_tables = false;
            }
            self.reads_tables_only &= !self.is_word(at, "WITH");
            self.lists_streams |= self.is_name(at, &[STREAM_LIST]);
            self.lists_events |= self.is_name(at, &[crate::sql::ALL_EVENTS]);
        }
    }

    /// Notes the names that the statement gives to columns, as far as they matter here.
    fn rename(&mut self) {
        for at in 1..self.tokens.len() {
            if self.is(at, "(") && self.names_columns(at) {
                for inner in (at + 1..self.partners[at]).take(LONGEST) {
                    self.give_name(inner, OperandKind::Name);
                }
            }
            // Most names follow a symbol, and are not aliases.
            let is_behind_symbol =
                self.tokens[at - 1].kind == TokenKind::Symbol && !self.is(at - 1, ")");
            if is_behind_symbol || self.name(at).is_none() || self.is_boundary(at) {
                continue;
            }
            let end = match self.tokens[at - 1].kind {
                TokenKind::Word if self.is_word(at - 1, "AS") => at - 1,
                TokenKind::Word
                    if matches!(
                        self.column(at - 1),
                        OperandKind::Time { .. } | OperandKind::Data
                    ) =>
                {
                    at
                }
                TokenKind::Word => continue,
                _ => at,
            };
            let side = match self.side(self.before(end)) {
                side @ (OperandKind::Time { .. }
                | OperandKind::Data
                | OperandKind::Formatted(_)) => side,
                _ => OperandKind::Name,
            };
            self.give_name(at, side);
        }
    }

    /// Whether the tables of the statement have a column with this name.
    fn is_column(&self, name: &str) -> bool {
        let has = |schema| names_of(schema).any(|column| column.eq_ignore_ascii_case(name));
        match self.lists_streams {
            true => has(StreamListTable::schema()),
            false => has(StreamTable::schema()) || has(AuditTable::schema()),
        }
    }

    /// Whether a token is a column that every stream has, and is compared as that.
    pub(super) fn is_stream_column(&self, at: usize) -> bool {
        self.name(at).is_some_and(|name| {
            names_of(StreamTable::schema()).any(|column| column.eq_ignore_ascii_case(&name))
                && self.column(at) == column(&name)
        })
    }

    /// Whether a bracket opens the column names of a common table expression.
    pub(super) fn names_columns(&self, open: usize) -> bool {
        let Some(close) = self.close(open) else { return false };
        self.is_word(close + 1, "AS") && self.begins_definition(close + 2)
    }

    /// Whether this token after `AS` begins a common table expression or a window.
    pub(super) fn begins_definition(&self, at: usize) -> bool {
        self.is(at, "(") || self.is_word(at, "MATERIALIZED") || self.is_word(at, "NOT")
    }

    /// Whether a token is the column of an attribute.
    pub(super) fn is_attribute(&self, at: usize) -> bool {
        self.name(at).is_some_and(|name| name.starts_with(ATTRIBUTE_PREFIX))
    }

    fn give_name(&mut self, at: usize, side: OperandKind) {
        let Some(name) = self.name(at) else { return };
        let is_of_table = self.reads_tables_only && self.is_column(&name);
        if !is_of_table && column(&name) != side && self.renamed.len() < LONGEST {
            self.renamed.push((name, side));
        }
    }

    pub(crate) fn text(&self, at: usize) -> &'a str {
        self.tokens.get(at).map_or("", |token| token.text(self.sql))
    }

    pub(crate) fn is(&self, at: usize, symbol: &str) -> bool {
        self.tokens.get(at).is_some_and(|token| token.is_symbol(self.sql, symbol))
    }

    pub(crate) fn is_word(&self, at: usize, word: &str) -> bool {
        self.tokens.get(at).is_some_and(|token| token.is_word(self.sql, word))
    }

    /// The name at a token, if it is one.
    pub(crate) fn name(&self, at: usize) -> Option<Cow<'a, str>> {
        self.tokens.get(at)?.name(self.sql)
    }

    fn is_name(&self, at: usize, names: &[&str]) -> bool {
        self.name(at).is_some_and(|name| names.iter().any(|one| name.eq_ignore_ascii_case(one)))
    }

    /// The closing bracket for the one here.
    pub(crate) fn close(&self, open: usize) -> Option<usize> {
        self.partners.get(open).copied().filter(|close| *close != NONE && *close > open)
    }

    pub(crate) fn is_comparison(&self, at: usize) -> bool {
        self.tokens.get(at).is_some_and(|token| {
            token.kind == TokenKind::Symbol && COMPARISONS.contains(&token.text(self.sql))
        })
    }

    fn is_boundary(&self, at: usize) -> bool {
        let Some(token) = self.tokens.get(at) else { return true };
        let text = token.text(self.sql);
        match token.kind {
            TokenKind::Symbol => {
                matches!(text, "(" | ")" | "," | ";") || COMPARISONS.contains(&text)
            }
            TokenKind::Word => {
                let mut upper = [0; 12];
                let Some(upper) = upper.get_mut(..text.len()) else { return false };
                upper.copy_from_slice(text.as_bytes());
                upper.make_ascii_uppercase();
                BOUNDARIES.binary_search_by(|word| word.as_bytes().cmp(upper)).is_ok()
            }
            _ => false,
        }
    }

    /// The tokens of the operand that ends before this token.
    pub(crate) fn before(&self, end: usize) -> Range<usize> {
        let mut start = end;
        for _ in 0..=LONGEST {
            let Some(at) = start.checked_sub(1) else { return start..end };
            start = if self.is(at, ")") || self.is_word(at, "END") {
                match self.partners[at] {
                    NONE => return start..end,
                    open => open,
                }
            } else if self.is_boundary(at) || self.is_word(at, "CASE") {
                return start..end;
            } else {
                at
            };
        }
        end..end
    }

    /// The tokens of the operand that begins at this token.
    pub(crate) fn after(&self, start: usize) -> Range<usize> {
        let mut end = start;
        for _ in 0..=LONGEST {
            if self.is(end, "(") || self.is_word(end, "CASE") {
                match self.close(end) {
                    Some(close) => end = close,
                    None => return start..end,
                }
            } else if self.is_boundary(end)
                || self.is_word(end, "END")
                || (end > start && self.is_alias(end))
            {
                return start..end;
            }
            end += 1;
        }
        start..start
    }

    /// Whether a name follows a complete operand and is its alias.
    fn is_alias(&self, at: usize) -> bool {
        let before = at - 1;
        let follows_value = match self.tokens[before].kind {
            TokenKind::Symbol => self.is(before, ")"),
            TokenKind::Word => !self.is_word(before, "COLLATE") && !self.is_word(before, "CASE"),
            _ => true,
        };
        follows_value && self.name(at).is_some() && !self.is_word(at, "COLLATE")
    }

    /// The operands in brackets, if these tokens are a row of values.
    pub(crate) fn row(&self, range: &Range<usize>) -> Vec<Range<usize>> {
        let mut items = Vec::new();
        if range.is_empty()
            || !self.is(range.start, "(")
            || self.close(range.start) != Some(range.end - 1)
        {
            return items;
        }
        let (mut start, mut at) = (range.start + 1, range.start + 1);
        while at < range.end && items.len() < LONGEST {
            if self.is(at, ",") || at == range.end - 1 {
                items.push(start..at);
                start = at + 1;
            }
            at = self.after_bracket(at);
        }
        items
    }

    /// The token after this one, or after its closing bracket.
    pub(crate) fn after_bracket(&self, at: usize) -> usize {
        match self.close(at) {
            Some(close) if self.is(at, "(") => close + 1,
            _ => at + 1,
        }
    }

    /// An operand without the brackets around it.
    pub(crate) fn without_brackets(&self, range: &Range<usize>) -> Range<usize> {
        let (mut start, mut end) = (range.start, range.end);
        while end > start + 2
            && range.end - end < LONGEST
            && self.is(start, "(")
            && self.close(start) == Some(end - 1)
            && !self.is_word(start + 1, "SELECT")
        {
            (start, end) = (start + 1, end - 1);
        }
        start..end
    }

    /// The tokens of an operand that are not in brackets.
    pub(crate) fn outer_tokens(&self, range: &Range<usize>) -> impl Iterator<Item = usize> {
        let Range { start, end } = self.without_brackets(range);
        std::iter::successors(Some(start), |at| Some(self.after_bracket(*at)))
            .take_while(move |at| *at < end)
    }

    /// Whether an operand adds a number to a date in a text, of which SQLite takes the year alone.
    pub(crate) fn adds_to_date(&self, range: &Range<usize>) -> bool {
        let is_sign = |at: &usize| self.is(*at, "+") || self.is(*at, "-");
        let signs: Vec<usize> = self.outer_tokens(range).filter(is_sign).collect();
        let Range { mut start, end } = self.without_brackets(range);
        !signs.is_empty()
            && signs.into_iter().chain([end]).any(|sign| {
                let part = self.side(start..sign);
                start = sign + 1;
                matches!(part, OperandKind::Formatted(_) | OperandKind::Text { time: Some(_), .. })
            })
    }

    /// The kind of an operand.
    pub(crate) fn side(&self, range: Range<usize>) -> OperandKind {
        let Range { start, end } = self.without_brackets(&range);
        match end - start {
            0 => return OperandKind::Nothing,
            1 => return self.single(start),
            2 if (self.is(start, "-") || self.is(start, "+"))
                && self.single(start + 1) == OperandKind::Number =>
            {
                return OperandKind::Number;
            }
            _ => {}
        }
        // A column, perhaps with its table and database.
        let is_qualified = end - start <= 5
            && (start..end).all(|at| {
                if (at - start) % 2 == 1 { self.is(at, ".") } else { self.name(at).is_some() }
            });
        if is_qualified && (end - start) % 2 == 1 {
            return self.column(end - 1);
        }
        if end - start > LONGEST {
            return OperandKind::Other;
        }
        if let Some(nanos) = self.time_in(start..end) {
            return OperandKind::Time { nanos };
        }
        if self.is(start + 1, "(") && self.close(start + 1) == Some(end - 1) {
            if self.is_name(start, &["json_extract", "jsonb_extract"]) {
                return OperandKind::Json;
            }
            // Parts of bytes are bytes.
            if self.is_name(start, &["substr", "substring", "max", "min", "coalesce", "ifnull"])
                && self.side(self.after(start + 2)) == OperandKind::Data
            {
                return OperandKind::Data;
            }
            if let Some(function) = FORMATTERS.iter().find(|name| self.is_name(start, &[name])) {
                return OperandKind::Formatted(function);
            }
            if self.is_name(start, &["unixepoch"]) {
                return OperandKind::Time { nanos: false };
            }
            let is_time = |at| matches!(self.side(at..at + 1), OperandKind::Time { .. });
            if self.is_name(start, &["julianday"])
                || (self.is_name(start, &["substr", "substring"]) && is_time(start + 2))
                || (self.is_word(start, "CAST")
                    && is_time(start + 2)
                    && self.is_word(end - 2, "TEXT"))
            {
                return OperandKind::OtherTime;
            }
        }
        let mut side = OperandKind::Other;
        if self.is(start, "(") && self.close(start) == Some(end - 1) {
            side = OperandKind::Calculated;
        }
        let mut at = start;
        while at < end {
            if self.is(at, "->>") || self.is(at, "->") {
                return OperandKind::Json;
            }
            if ["+", "-", "*", "/", "%"].iter().any(|symbol| self.is(at, symbol)) {
                side = OperandKind::Calculated;
            }
            at = self.after_bracket(at);
        }
        side
    }

    fn single(&self, at: usize) -> OperandKind {
        let token = &self.tokens[at];
        match token.kind {
            TokenKind::Digits | TokenKind::Number => OperandKind::Number,
            TokenKind::Text => {
                let text = token.text(self.sql);
                text_side(&text[1..text.len() - 1])
            }
            TokenKind::Parameter => {
                match self.partners[at].checked_sub(1).map(|at| self.params.get(at)) {
                    Some(Some(Value::Int64(_) | Value::Float64(_) | Value::Bool(_))) => {
                        OperandKind::Number
                    }
                    Some(Some(Value::String(text))) => text_side(text),
                    Some(Some(Value::Bytes(_))) => OperandKind::Bytes,
                    _ => OperandKind::Word,
                }
            }
            TokenKind::Other if self.text(at).starts_with(['x', 'X']) => OperandKind::Bytes,
            TokenKind::Word
                if ["NULL", "TRUE", "FALSE"].iter().any(|word| self.is_word(at, word)) =>
            {
                OperandKind::Word
            }
            TokenKind::Word | TokenKind::QuotedName => {
                let current = CURRENT_TIMES.iter().find(|(word, _)| self.is_word(at, word));
                current.map_or_else(|| self.column(at), |(_, by)| OperandKind::Formatted(by))
            }
            _ => OperandKind::Other,
        }
    }

    /// The text of a constant or parameter.
    pub(crate) fn constant(&self, at: usize) -> Option<&'a str> {
        match self.tokens.get(at)?.kind {
            TokenKind::Text => self.text(at).get(1..)?.strip_suffix('\''),
            TokenKind::Parameter => match self.params.get(self.partners[at].checked_sub(1)?)? {
                Value::String(text) => Some(text),
                _ => None,
            },
            _ => None,
        }
    }

    /// The number that a constant or parameter is or reads as.
    pub(crate) fn number(&self, at: usize) -> Option<f64> {
        let token = self.tokens.get(at)?;
        if matches!(token.kind, TokenKind::Digits | TokenKind::Number) {
            return self.text(at).parse().ok();
        }
        if let Some(text) = self.constant(at) {
            return number_of(text.as_bytes());
        }
        let number = self.parameter(at)?.checked_sub(1)?;
        number_of_param(self.params.get(number)?)
    }

    /// The number of a parameter here, for errors.
    pub(crate) fn parameter(&self, at: usize) -> Option<usize> {
        let is_one = self.tokens.get(at)?.kind == TokenKind::Parameter;
        is_one.then(|| self.partners[at])
    }

    fn column(&self, at: usize) -> OperandKind {
        let Some(name) = self.name(at) else { return OperandKind::Other };
        let is_it = |renamed: &&(Cow<'_, str>, OperandKind)| renamed.0.eq_ignore_ascii_case(&name);
        match self.renamed.iter().rfind(is_it) {
            Some((_, side)) => *side,
            None if self.lists_events && column(&name) == OperandKind::Name => {
                let is_position = name.eq_ignore_ascii_case("position");
                column(&if is_position { "id".into() } else { format!("{ATTRIBUTE_PREFIX}{name}") })
            }
            None => column(&name),
        }
    }

    /// Whether a token is a table's column of times, to which the statement gives no other meaning.
    pub(crate) fn is_time_column(&self, at: usize) -> bool {
        self.name(at).is_some_and(|name| {
            matches!(column(&name), OperandKind::Time { .. })
                && !self.renamed.iter().any(|(other, _)| other.eq_ignore_ascii_case(&name))
        })
    }

    /// Whether these tokens only calculate with columns of times, and if so, whether in
    /// nanoseconds.
    fn time_in(&self, range: Range<usize>) -> Option<bool> {
        let mut found = None;
        for at in range {
            match self.tokens[at].kind {
                TokenKind::Digits | TokenKind::Number | TokenKind::Parameter => {}
                TokenKind::Symbol if self.is(at, "->") || self.is(at, "->>") => return None,
                TokenKind::Symbol => {}
                TokenKind::Word | TokenKind::QuotedName if self.is(at + 1, "(") => {
                    self.is_name(at, &KEEP_TIME).then_some(())?;
                }
                TokenKind::Word | TokenKind::QuotedName if self.is(at + 1, ".") => {}
                TokenKind::Word | TokenKind::QuotedName => match self.column(at) {
                    OperandKind::Time { nanos } => found = Some(nanos),
                    _ => return None,
                },
                _ => return None,
            }
        }
        found
    }
}

/// The number that a parameter holds.
pub(crate) fn number_of_param(param: &Value) -> Option<f64> {
    match param {
        Value::Int64(number) => Some(*number as f64),
        Value::Float64(number) => Some(*number),
        _ => None,
    }
}

fn text_side(text: &str) -> OperandKind {
    let text = text.as_bytes();
    OperandKind::Text { time: ParsedTime::parse(text), is_number: number_of(text).is_some() }
}

/// The columns of streams and of `_streams`.
const COLUMNS: [(&str, OperandKind); 26] = [
    ("timestamp", OperandKind::Time { nanos: false }),
    ("created", OperandKind::Time { nanos: false }),
    ("last_timestamp", OperandKind::Time { nanos: false }),
    ("timestamp_ns", OperandKind::Time { nanos: true }),
    ("created_ns", OperandKind::Time { nanos: true }),
    ("last_timestamp_ns", OperandKind::Time { nanos: true }),
    ("data", OperandKind::Data),
    ("id", OperandKind::Typed),
    ("rowid", OperandKind::Typed),
    ("oid", OperandKind::Typed),
    ("_rowid_", OperandKind::Typed),
    ("next_offset", OperandKind::Typed),
    ("data_bytes", OperandKind::Typed),
    ("head", OperandKind::Typed),
    ("text", OperandKind::Label),
    ("name", OperandKind::Label),
    ("data_class", OperandKind::Label),
    ("kimberlite$type", OperandKind::Label),
    ("kimberlite$subject", OperandKind::Label),
    ("kimberlite$event_id", OperandKind::Label),
    ("kimberlite$time", OperandKind::Time { nanos: false }),
    ("kimberlite$time_ns", OperandKind::Time { nanos: true }),
    ("kimberlite$metadata", OperandKind::Label),
    ("kimberlite$written_by", OperandKind::Label),
    ("kimberlite$acting_for", OperandKind::Label),
    ("kimberlite$purpose", OperandKind::Label),
];

/// The times in seconds. Each has a counterpart in nanoseconds, with `_ns` after the name.
pub(super) fn columns_in_seconds() -> impl Iterator<Item = &'static str> {
    let times =
        COLUMNS.iter().filter(|(_, kind)| matches!(kind, OperandKind::Time { nanos: false }));
    times.map(|(name, _)| *name)
}

/// The names of a table's columns.
fn names_of(schema: &'static CStr) -> impl Iterator<Item = &'static str> {
    let columns = schema.to_str().ok().and_then(|schema| schema.split_once('('));
    let columns = columns.map_or("", |(_, columns)| columns).split(", ");
    columns.filter_map(|column| column.split(' ').next())
}

fn column(name: &str) -> OperandKind {
    let found = COLUMNS.iter().find(|(column, _)| column.eq_ignore_ascii_case(name));
    found.map(|(_, side)| *side).or_else(|| audit_field(name)).unwrap_or(OperandKind::Name)
}

fn audit_field(column: &str) -> Option<OperandKind> {
    let name = column.strip_prefix(ATTRIBUTE_PREFIX)?;
    Some(match AUDIT_FIELDS.iter().find(|(field, _)| field.eq_ignore_ascii_case(name))?.1 {
        INTEGER => OperandKind::Typed,
        NANOS => OperandKind::Time { nanos: true },
        _ => OperandKind::Label,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every column that users see has its row in `COLUMNS`, which decides how it is compared.
    #[test]
    fn knows_every_column() {
        for schema in [AuditTable::schema(), StreamListTable::schema()] {
            assert!(names_of(schema).count() > 5);
            for name in names_of(schema) {
                let is_known = !matches!(column(name), OperandKind::Name);
                let is_internal =
                    name.starts_with("kimberlite_") || name.starts_with("kimberlite$absent_");
                assert!(is_known || is_internal, "COLUMNS lacks {name}");
            }
        }
        for name in columns_in_seconds().map(|name| format!("{name}_ns")) {
            assert!(matches!(column(&name), OperandKind::Time { nanos: true }), "add {name}");
        }
    }
}

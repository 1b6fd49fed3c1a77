//! Finds statements that group a stream's rows by a JSON path and may use nothing else of them.

use std::ops::Range;

use super::operands::StatementTokens;

/// Names with which a path's column differs from the path, because texts convert what they are
/// compared with, and names that belong to other tables.
const TEXTS: [&str; 4] = ["text", "cast", "_streams", "join"];
/// Columns that differ between the rows of a group.
const KEYS: [&str; 6] = ["id", "rowid", "oid", "_rowid_", "timestamp", "timestamp_ns"];

/// The clauses of such a statement, as ranges of its tokens.
pub(crate) struct Grouping {
    results: Range<usize>,
    groups: Range<usize>,
    /// The tokens outside brackets, in order.
    top: Vec<usize>,
}

impl Grouping {
    /// `None` if SQLite has to read every row. If a statement uses more than the path after all,
    /// reading its rows finds out.
    pub(crate) fn of(statement: &StatementTokens<'_>) -> Option<Grouping> {
        if statement.selects != 1 {
            return None;
        }
        let length = statement.tokens.len();
        let mut top = Vec::new();
        let (mut select, mut from, mut filter, mut group, mut end) = (None, None, None, None, None);
        let mut at = 0;
        while at < length {
            top.push(at);
            let is = |word| statement.is_word(at, word);
            if is("SELECT") {
                select = Some(at + 1);
            } else if is("FROM") {
                from = Some(at);
            } else if is("WHERE") {
                filter = Some(at);
            } else if is("GROUP") {
                group = Some(at);
            } else if ["HAVING", "ORDER", "LIMIT", "WINDOW"].into_iter().any(is) {
                end = end.or(Some(at));
            }
            at = statement.after_bracket(at);
        }
        let (select, from, group) = (select?, from?, group?);
        let (filter, end) = (filter.unwrap_or(group), end.unwrap_or(length));
        let is_one_table = !(from..filter).any(|at| statement.is(at, ",") || statement.is(at, "("));
        let is_named = |at: usize, names: &[&str]| {
            let name = statement.name(at);
            name.is_some_and(|name| names.iter().any(|one| name.eq_ignore_ascii_case(one)))
        };
        let uses_more = (0..length).any(|at| {
            is_named(at, &TEXTS)
                || statement.is_attribute(at)
                || (!(filter..group).contains(&at) && is_named(at, &KEYS))
        });
        let fits = select <= from && from < filter && filter <= group && group < end;
        (fits && is_one_table && !uses_more).then_some(Grouping {
            results: select..from,
            groups: group + 2..end,
            top,
        })
    }

    /// Whether these tokens are a whole result column, and if so, whether it has no name.
    pub(crate) fn result(
        &self,
        statement: &StatementTokens<'_>,
        range: &Range<usize>,
    ) -> Option<bool> {
        let is_one = self.is_term(statement, range, &self.results);
        let ends = |at| at == self.results.end || statement.is(at, ",");
        let is_nameless = ends(range.end);
        let is_named = statement.is_word(range.end, "AS") || ends(range.end + 1);
        (is_one && (is_nameless || is_named)).then_some(is_nameless)
    }

    /// Whether these tokens are a whole term of GROUP BY.
    pub(crate) fn is_group(&self, statement: &StatementTokens<'_>, range: &Range<usize>) -> bool {
        let next = range.end;
        let is_last = next == self.groups.end || statement.is(next, ",") || statement.is(next, ";");
        is_last && self.is_term(statement, range, &self.groups)
    }

    fn is_term(
        &self,
        statement: &StatementTokens<'_>,
        range: &Range<usize>,
        of: &Range<usize>,
    ) -> bool {
        let begins = range.start == of.start || statement.is(range.start.wrapping_sub(1), ",");
        begins && of.contains(&range.start) && self.top.binary_search(&range.start).is_ok()
    }
}

//! Resolves column names.
//!
//! SQLite's rules apply: the innermost query comes first, and in it columns before aliases. The
//! exceptions keep the meaning of statements that were written before streams had attributes.

use std::collections::HashSet;

use kimberlite_value::is_one_of;
use kimberlite_wire::Error;
use sqlite3_parser::ast::Expr;

use super::operand::Operand;
use super::state::{Column, Rank, Reference, Rewriter, Scope};
use super::types::Type;
use crate::errors::{Result, syntax_error};
use crate::interface::ATTRIBUTE_PREFIX;
use crate::syntax::quote;
use crate::tree::{Shape, Sql, call, sql};

fn ambiguous(name: &str, at: usize) -> Error {
    syntax_error(&format!("ambiguous column name: {name}; qualify it with its table"), Some(at))
}

/// The indexes of the columns that a name may refer to, by precedence.
pub(super) fn candidates(columns: &[Column], table: Option<&str>, name: &str) -> Vec<usize> {
    let matches = |index: &usize| {
        let column = &columns[*index];
        column.name.eq_ignore_ascii_case(name)
            && table.map_or(!column.is_merged, |table| column.table.eq_ignore_ascii_case(table))
    };
    let mut found: Vec<usize> = (0..columns.len()).filter(matches).collect();
    found.sort_by_key(|index| columns[*index].rank);
    found
}

/// Whether a name is an alias or an ordinary column. A query that merely uses a common table
/// expression hides none of its attributes.
fn defines(scope: &Scope, name: &str) -> bool {
    let columns = scope.columns.iter().filter(|column| column.rank == Rank::Ordinary);
    let mut names = columns.map(|c| &c.name).chain(scope.aliases.iter().map(|alias| &alias.name));
    scope.outside_ctes == 0 && names.any(|defined| defined.eq_ignore_ascii_case(name))
}

impl Column {
    pub(super) fn operand(&self, at: usize) -> Result<Operand> {
        if self.value.sql.is_empty() {
            let advice = "does not pass through * in this compound query; list it in each SELECT";
            return Err(syntax_error(&format!("the column {} {advice}", self.name), Some(at)));
        }
        Ok(self.value.clone())
    }

    /// Whether it is an attribute of events, whose value may differ from that of an alias.
    fn is_attribute_other_than(&self, alias: &Operand) -> bool {
        let field = alias.json_path.as_deref().map(|path| path.trim_start_matches("$."));
        match &*self.stream {
            "_streams" | "_access" => false,
            // These columns repeat the records' JSON fields.
            "_audit" if field == Some(&self.name) => false,
            _ => self.stored.starts_with(ATTRIBUTE_PREFIX),
        }
    }

    /// SQL that is NULL, but fails as ambiguous if this attribute passes `test` in any event.
    pub(super) fn guard(&self, test: Sql, advice: &str) -> Sql {
        let (stream, Column { name, stored, .. }) = (quote(&self.stream), self);
        let error = call!("kimberlite_fail", format!("'ambiguous column name: {name}; {advice}'"));
        sql!("SELECT {} FROM main.{} WHERE {} {}", error, stream, *stored, test).subquery()
    }
}

impl Scope {
    /// Makes the query fail if any event has one of these attributes, which an alias hides from a
    /// condition. Other databases would test the attribute there.
    fn guard_hidden_attributes(&mut self, columns: &[usize], alias: &Operand) {
        let hidden = columns.iter().map(|index| &self.columns[*index]);
        for column in hidden.filter(|column| column.is_attribute_other_than(alias)) {
            let advice = "rename the alias, or qualify the attribute with its table";
            let guard = sql!("({} ISNULL)", column.guard("NOTNULL".into(), advice));
            if !self.block.filter.contains(&guard) {
                self.block.filter.push(guard);
            }
        }
    }
}

impl<'a> Rewriter<'a> {
    /// Resolves `name` or `table.name`, and also returns the column's name as it was declared.
    pub(super) fn column(
        &mut self,
        table: Option<&'a str>,
        name: &'a str,
    ) -> Result<(Operand, Option<String>)> {
        let (table, name) = (table.map(|t| self.statement.name(t)), self.statement.name(name));
        let (at, label) = match &table {
            Some(table) => (table.at, format!("{}.{}", table.text, name.text)),
            None => (name.at, name.written.to_string()),
        };
        self.first_at.get_or_insert(at);
        self.charge(self.scopes.iter().map(|s| 1 + s.columns.len() + s.aliases.len()).sum())?;
        let (table, name) = (table.as_ref().map(|t| &*t.text), name.text.to_ascii_lowercase());
        if let Some((value, name)) = self.find(self.scopes.len(), table, &name, at)? {
            self.charge(value.sql.size() + name.len())?;
            return Ok((Operand { label, at, ..value }, Some(name)));
        }
        if is_one_of(&label, "true false") {
            let truth = Operand::new(Sql::leaf(Shape::Literal(name)), Type::Boolean);
            return Ok((Operand { is_constant: true, ..truth }, None));
        }
        let hint = if label.starts_with('"') { "; strings take single quotes" } else { "" };
        Err(syntax_error(&format!("no such column: {label}{hint}"), Some(at)))
    }

    fn find(
        &mut self,
        scopes: usize,
        table: Option<&str>,
        name: &str,
        at: usize,
    ) -> Result<Option<(Operand, String)>> {
        let Some(level) = scopes.checked_sub(1) else { return Ok(None) };
        let (scope, is_qualified) = (&self.scopes[level], table.is_some());
        let found = candidates(&scope.columns, table, name);
        let [column, second] = [0, 1].map(|n| found.get(n).map(|index| &scope.columns[*index]));
        let is_attribute =
            column.is_some_and(|c| matches!(c.rank, Rank::Attribute | Rank::Inherited));
        let mut aliases = scope.aliases.iter().filter(|_| !is_qualified);
        if let Some(alias) = aliases.find(|alias| alias.name.eq_ignore_ascii_case(name)) {
            // Nobody filters by a constant label, as in `SELECT 'lab' AS type … WHERE type = ?`.
            let is_label = scope.is_filtering
                && (alias.value.string.is_some() || alias.value.value_type == Type::Null);
            if column.is_none()
                || (is_attribute && !scope.selected_attributes.contains(name) && !is_label)
            {
                let resolved = (alias.value.clone(), alias.name.clone());
                if scope.is_filtering {
                    self.scopes[level].guard_hidden_attributes(&found, &resolved.0);
                }
                return Ok(Some(resolved));
            }
        }
        let Some(column) = column else { return self.find(level, table, name, at) };
        let is_outer = self.hints.names.is_outer.get(&at).copied();
        let may_yield = !is_qualified && column.is_hidden && is_outer != Some(false);
        let is_contested = match is_attribute {
            true => may_yield && self.scopes[..level].iter().any(|outer| defines(outer, name)),
            false => second.is_some_and(|second| second.rank == Rank::Attribute),
        };
        if is_attribute && is_contested && self.hints.names.outer_names.contains(name) {
            let guard = column.guard("NOTNULL".into(), "qualify it with its table");
            let mut outer = self.find(level, table, name, at)?;
            if let Some((value, _)) = outer.as_mut().filter(|_| is_outer.is_none()) {
                let guarded = |sql: Sql| call!("coalesce", &guard, sql);
                let write = || guarded(value.written());
                *value = Operand::one_of(guarded(value.sql.clone()), [&*value].into_iter(), write);
            }
            return Ok(outer);
        }
        if second.is_some_and(|second| second.rank == column.rank) {
            return Err(ambiguous(name, at));
        }
        let reference = Reference { name: name.to_string(), at, level, ..Reference::default() };
        self.references.push(Reference { is_qualified, is_attribute, is_contested, ..reference });
        let declared = if column.rank == Rank::RowId { "rowid" } else { &column.name };
        Ok(Some((column.operand(at)?, column.title.as_deref().unwrap_or(declared).to_string())))
    }

    /// Rewrites both operands of an operator, and notes a contested name that it pairs.
    pub(super) fn operand_pair(&mut self, exprs: [&'a Expr<'a>; 2]) -> Result<[Operand; 2]> {
        let (start, left) = (self.references.len(), self.expr(exprs[0])?);
        let (middle, right) = (self.references.len(), self.expr(exprs[1])?);
        let (a, b) = self.references[start..].split_at_mut(middle - start);
        let (own, others, types) = match a.first().is_some_and(|used| used.is_contested) {
            true => (a, b, (left.value_type, right.value_type)),
            false => (b, a, (right.value_type, left.value_type)),
        };
        // `type = 'a' OR id = 7` and `timestamp - time` are just as likely to mean the attribute.
        let is_clear = !types.0.is_plain_number() && types.1.instant().is_none();
        if let ([used @ Reference { is_contested: true, .. }], true) = (own, is_clear) {
            used.is_paired |= others.iter().any(|r| !r.is_attribute && r.level == used.level);
        }
        Ok([left, right])
    }

    /// Rewrites a result column or an operand of AND, and notes how it uses contested names.
    pub(super) fn term(&mut self, expr: &'a Expr<'a>) -> Result<Operand> {
        let start = self.references.len();
        let operand = self.expr(expr)?;
        let contested = self.references[start..].iter().filter(|r| r.is_contested).count();
        self.charge((1 + contested) * (self.references.len() - start))?;
        let (references, level) = (&self.references[start..], self.scopes.len() - 1);
        for used in references.iter().filter(|r| r.is_contested && r.level == level) {
            let mut others = references.iter().filter(|other| !other.is_attribute);
            // In `subject = c.subject`, the two names cannot mean the same column.
            if others.clone().any(|other| other.is_qualified && other.name == used.name) {
                if !used.is_attribute {
                    return Err(ambiguous(&used.name, used.at));
                }
                self.learned.names.is_outer.insert(used.at, false);
            // `data ->> 'type' = type` correlates a subquery with the enclosing query.
            } else if used.is_attribute && others.any(|other| other.level == level) {
                self.learned.names.outer_names.insert(used.name.clone());
                let is_paired = references.iter().any(|r| r.is_paired && r.name == used.name);
                self.learned.names.is_outer.extend(is_paired.then_some((used.at, true)));
            }
        }
        Ok(operand)
    }

    /// Settles contested names. A statement with a view or any attribute does not predate them.
    pub(super) fn finish_names(&mut self) -> Result<()> {
        let needed = self.references.iter().filter(|r| r.is_attribute && !r.is_contested);
        let needed: HashSet<&String> = needed.map(|reference| &reference.name).collect();
        if !needed.is_empty() || !self.plan.views.is_empty() {
            self.learned.names.outer_names.clear();
        }
        if !needed.is_empty() {
            let mut hiding = self.references.iter().filter(|r| r.is_contested && !r.is_attribute);
            if let Some(reference) = hiding.find(|reference| !needed.contains(&reference.name)) {
                return Err(ambiguous(&reference.name, reference.at));
            }
        }
        Ok(())
    }

    /// No view predates attributes, so a name that would need the older meaning is rejected.
    pub(super) fn finish_view_names(&mut self) -> Result<()> {
        self.finish_names()?;
        let outer = &self.learned.names.outer_names;
        let unclear = self.references.iter().find(|r| r.is_contested && outer.contains(&r.name));
        unclear.map_or(Ok(()), |reference| Err(ambiguous(&reference.name, reference.at)))
    }
}

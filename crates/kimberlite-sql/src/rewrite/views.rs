//! Expands a saved view into a subquery, so that grants, auditing and indexes see only streams.
//!
//! The view is resolved without the scopes and common table expressions of the query that uses it.

use std::cell::OnceCell;
use std::mem::{replace, take};

use kimberlite_value::ColumnType::Text;
use kimberlite_wire::{Error, ErrorCode, limit};
use sqlite3_parser::ast::Select;

use super::conversion::Conversion;
use super::digits::Need;
use super::state::{Column, ParsedView, Relation, Rewriter, Usage};
use crate::errors::{Result, syntax_error};
use crate::interface::ViewDefinition;
use crate::syntax::{Declaration, Statement, parse_declarations};

/// How many different views one statement may use.
pub(super) const MAX_VIEWS: usize = 64;
const MAX_NESTING: usize = 16;

impl<'a> Rewriter<'a> {
    /// Expands the view named at byte `at`.
    pub(super) fn view(
        &mut self,
        name: &str,
        at: usize,
        saved: &ViewDefinition,
    ) -> Result<Relation> {
        self.views.expanded_bytes += saved.sql.len() as u64;
        if self.views.expanded_bytes > limit::SQL_BYTES {
            let what = "the length of the expanded views in bytes";
            return Err(Error::limit(what, self.views.expanded_bytes, limit::SQL_BYTES));
        } else if self.views.open.len() == MAX_NESTING {
            let most = MAX_NESTING as u64;
            return Err(Error::limit("the nesting of views", most + 1, most));
        }
        let folded = name.to_ascii_lowercase();
        let declarations = parse_declarations(&saved.columns)?;
        let expanded = self.parse_view(&folded, &saved.sql).and_then(|(statement, select)| {
            if self.views.open.iter().any(|open| std::ptr::eq(*open, select)) {
                return Err(syntax_error("the view refers to itself", None));
            }
            self.views.open.push(select);
            let needs = declarations.iter().filter_map(|it| {
                let need = it.decimal.map(|own| Need::Value(own.scale));
                let need = need.or((it.column_type == Text).then_some(Need::Text));
                Some((it.name.to_ascii_lowercase(), need?))
            });
            let outer_needs = replace(&mut self.views.digit_columns, needs.collect());
            let query = self.isolated(statement, select);
            self.views.digit_columns = outer_needs;
            self.views.open.pop();
            query
        });
        let mut query = expanded.map_err(|error| in_view(error, name, at))?;
        query.columns.retain(|column| !column.is_hidden);
        for (column, source) in query.columns.iter_mut().zip(take(&mut self.views.sources)) {
            column.value.table_column = source;
        }
        self.charge(query.columns.len().pow(2))?;
        declare(name, &declarations, &mut query.columns)?;
        if !self.plan.views.contains(&folded) {
            self.plan.views.push(folded);
        }
        query.sql = query.sql.subquery();
        Ok(query)
    }

    /// Parses a view when the statement first uses it.
    fn parse_view(&self, name: &str, sql: &str) -> Result<(&'a Statement<'a>, &'a Select<'a>)> {
        let (arena, slots) = self.view_storage;
        let is_its = |slot: &&OnceCell<ParsedView<'a>>| slot.get().is_none_or(|v| v.name == name);
        let Some(slot) = slots.iter().find(is_its) else {
            let most = MAX_VIEWS as u64;
            return Err(Error::limit("the number of views in the statement", most + 1, most));
        };
        let view = match slot.get() {
            Some(view) => view,
            None => {
                let (name, statement) = (name.to_string(), Statement::new(arena.alloc_str(sql))?);
                slot.get_or_init(|| ParsedView { name, statement, select: OnceCell::new() })
            }
        };
        let statement = &view.statement;
        if let Some(select) = view.select.get() {
            return Ok((statement, select));
        }
        let (select, is_explain) = statement.parse(arena)?;
        if is_explain || statement.is_describe || statement.parameters > 0 {
            return Err(Error::invalid("a view's sql must be one SELECT without parameters"));
        }
        Ok((statement, view.select.get_or_init(|| select)))
    }

    /// Resolves another statement's query, which can neither see nor affect this one's names.
    fn isolated(
        &mut self,
        statement: &'a Statement<'a>,
        select: &'a Select<'a>,
    ) -> Result<Relation> {
        let outer =
            (replace(&mut self.statement, statement), self.first_at.take(), self.collation.take());
        let visible = (take(&mut self.scopes), take(&mut self.ctes), take(&mut self.references));
        let names = (take(&mut self.hints.names), take(&mut self.learned.names));
        let query = self.select(select, Usage::Table(None));
        let query = query.and_then(|query| self.finish_view_names().map(|()| query));
        (self.statement, self.first_at, self.collation) = outer;
        (self.scopes, self.ctes, self.references) = visible;
        (self.hints.names, self.learned.names) = names;
        query
    }
}

/// Attaches the declarations to a view's columns.
fn declare(view: &str, declarations: &[Declaration], columns: &mut [Column]) -> Result<()> {
    let invalid = |name: &str, problem: &str| {
        Err(Error::invalid(format!("the column \"{name:.100}\" of view {view:?} {problem}")))
    };
    for (index, column) in columns.iter().enumerate() {
        if columns[..index].iter().any(|other| other.name.eq_ignore_ascii_case(&column.name)) {
            return invalid(&column.name, "is selected twice; rename one with AS");
        }
    }
    for declared in declarations {
        match columns.iter_mut().find(|column| column.name.eq_ignore_ascii_case(&declared.name)) {
            None => {
                return invalid(&declared.name, "is declared but not selected; name it with AS");
            }
            Some(Column { conversion: Some(_), .. }) => {
                return invalid(&declared.name, "is declared twice");
            }
            Some(column) => column.conversion = Some(Conversion::new(view, declared)),
        }
    }
    Ok(())
}

/// Makes an error in a view's text refer to the view's name in the enclosing statement.
fn in_view(mut error: Error, name: &str, at: usize) -> Error {
    error.detail = format!("view {name:?} has an invalid statement: {}", error.detail);
    if error.code == ErrorCode::QuerySyntax { error.with_value(at as u64) } else { error }
}

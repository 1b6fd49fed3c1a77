//! FROM clauses. USING and NATURAL become ON, so that they compare like any other condition.

use std::mem::take;

use kimberlite_value::is_one_of;
use sqlite3_parser::ast::{
    As, Expr, FromClause, JoinConstraint, JoinOperator, JoinType, SelectTable,
};

use super::branches::{Choice, unify};
use super::digits::{Digits, Site};
use super::names::candidates;
use super::operand::{Operand, trees};
use super::selections::Selection;
use super::state::{Column, Rank, Reference, Relation, Rewriter, Scope, Usage};
use super::tables::number_duplicates;
use crate::errors::{Result, syntax_error};
use crate::interface::{ATTRIBUTE_PREFIX, Comparison};
use crate::planner::{Join, Source};
use crate::tree::{ColumnInfo, Sql, call, sql};

/// SQLite's limit.
const MAX_JOINED_TABLES: usize = 64;

/// A table in a FROM clause. Its expressions are resolved later, when all names are in scope.
pub(super) struct Piece<'a> {
    source: Source,
    arguments: &'a [Expr<'a>],
    on: Option<&'a Expr<'a>>,
    selections: Vec<Selection>,
}

impl<'a> Rewriter<'a> {
    /// Opens the scope of a SELECT with the columns of its FROM clause.
    pub(super) fn enter(&mut self, from: Option<&'a FromClause<'a>>) -> Result<Vec<Piece<'a>>> {
        let (mut pieces, mut columns) = (Vec::new(), Vec::new());
        if let Some(from) = from {
            columns = self.joined_tables(from, &mut pieces)?;
        }
        if pieces.len() > MAX_JOINED_TABLES {
            return Err(too_many_tables());
        }
        let mut scope = Scope { columns, ..Scope::default() };
        scope.block.sources.extend(pieces.iter_mut().map(|piece| take(&mut piece.source)));
        for (at, piece) in pieces.iter_mut().enumerate() {
            scope.selections.extend(piece.selections.drain(..).map(|it| (Some(at), it)));
        }
        self.scopes.push(scope);
        Ok(pieces)
    }

    pub(super) fn finish_from(&mut self, pieces: Vec<Piece<'a>>) -> Result<()> {
        for (index, Piece { arguments, on, .. }) in pieces.into_iter().enumerate() {
            let table = take(&mut self.scope().block.sources[index].sql);
            let sql = self.table_call(&table, arguments)?;
            let on = on.map(|condition| self.filter(condition)).transpose()?;
            let source = &mut self.scope().block.sources[index];
            source.sql = sql;
            source.on.extend(on);
        }
        Ok(())
    }

    pub(super) fn table_call(&mut self, table: &Sql, arguments: &'a [Expr<'a>]) -> Result<Sql> {
        let operands = self.exprs(arguments)?;
        let mut arguments = trees(&operands);
        // These functions make SQLite read bytes as JSON text, and skip malformed events.
        arguments[0] = match (table.function(), &operands[..]) {
            (_, []) => return Ok(table.clone()),
            (None, _) => return Ok(sql!("{}{}", table, Sql::row(arguments))),
            (Some("json_each"), [_] | [_, Operand { is_constant: true, .. }]) => {
                Sql::call("kimberlite_elements", arguments.clone())
            }
            (Some(_), [json, ..]) => call!("kimberlite_document", &json.sql),
        };
        Ok(Sql::new(table.shape().clone(), arguments))
    }

    fn joined_tables(
        &mut self,
        from: &'a FromClause<'a>,
        pieces: &mut Vec<Piece<'a>>,
    ) -> Result<Vec<Column>> {
        let joins = from.joins.as_deref().unwrap_or_default();
        if joins.len() >= MAX_JOINED_TABLES {
            return Err(too_many_tables());
        }
        let mut columns = match from.select {
            Some(SelectTable::Sub(inner, None)) => {
                self.nested(|r| r.joined_tables(inner, pieces))?
            }
            Some(first) => {
                let (piece, columns) = self.source(first)?;
                pieces.push(piece);
                columns
            }
            None => Vec::new(),
        };
        for join in joins {
            let kind = match join.operator {
                JoinOperator::TypedJoin(Some(kind)) => kind,
                _ => JoinType::INNER,
            };
            let (mut piece, mut right) = self.source(&join.table)?;
            piece.source.join =
                match (kind.contains(JoinType::LEFT), kind.contains(JoinType::RIGHT)) {
                    (true, true) => Join::Full,
                    (true, false) => Join::Left,
                    (false, true) => Join::Right,
                    _ if kind.contains(JoinType::CROSS) => Join::Cross,
                    _ => Join::Inner,
                };
            self.charge(columns.len() * right.len())?;
            let (mut shared, mut terms) = (Vec::new(), Vec::new());
            match &join.constraint {
                Some(JoinConstraint::On(condition)) => piece.on = Some(condition),
                Some(JoinConstraint::Using(names)) => {
                    let names = names.iter().map(|name| self.statement.name(name.0));
                    shared.extend(names.map(|name| (name.text, name.at)));
                }
                None if kind.contains(JoinType::NATURAL) => {
                    (shared, terms) = self.natural(&columns, &right)
                }
                None => {}
            }
            for (name, at) in shared {
                terms.push(self.using(&mut columns, &mut right, piece.source.join, &name, at)?);
            }
            piece.source.on = terms;
            pieces.push(piece);
            columns.extend(right);
        }
        Ok(columns)
    }

    /// The columns of a natural join, and guards for the attributes that it leaves out. It uses an
    /// attribute that one side selects by name, or that is all that the sides have in common.
    fn natural(&self, left: &[Column], right: &[Column]) -> (Vec<(String, usize)>, Vec<Sql>) {
        let (mut shared, mut unclear, mut guards) = (Vec::new(), Vec::new(), Vec::new());
        for b in right.iter().filter(|column| !column.is_merged) {
            let found = candidates(left, None, &b.name).into_iter().map(|index| &left[index]);
            let Some(a) = found.min_by_key(|column| column.is_hidden) else { continue };
            let (own, other) = if a.is_hidden { (b, a) } else { (a, b) };
            let is_it = |r: &Reference| r.is_attribute && r.name.eq_ignore_ascii_case(&b.name);
            if !other.is_hidden || !own.is_hidden && self.references.iter().any(is_it) {
                shared.push((b.name.clone(), 0));
            } else if !own.is_hidden && other.stored.starts_with(ATTRIBUTE_PREFIX) {
                unclear.push((own, other));
            }
        }
        let has_others = !shared.is_empty();
        unclear.retain(|_| !shared.iter().any(|(name, _)| is_one_of(name, "id")));
        for (own, attribute) in unclear {
            let guard = |test| sql!("{} ISNULL", attribute.guard(test, "use USING or CROSS JOIN"));
            // `SELECT 'lab' AS type` may just label the rows.
            match own.literal.as_ref().filter(|_| attribute.name == "type") {
                Some(label) => guards.push(guard(sql!("= {}", label))),
                None if has_others => guards.push(guard("NOTNULL".into())),
                None => shared.push((own.name.clone(), 0)),
            }
        }
        (shared, guards)
    }

    /// Merges the two columns with this name, and returns the join condition.
    fn using(
        &mut self,
        left: &mut Vec<Column>,
        right: &mut [Column],
        join: Join,
        name: &str,
        at: usize,
    ) -> Result<Sql> {
        let first = |columns: &[Column]| candidates(columns, None, name).first().copied();
        let (Some(l), Some(r)) = (first(left), first(right)) else {
            let message = format!("cannot join using column {name}: it is not in both tables");
            return Err(syntax_error(&message, Some(at)));
        };
        let (mut a, mut b) = (left[l].operand(at)?, right[r].operand(at)?);
        let condition = self.compare(&a, Comparison::Equal, &b)?;
        let is_attribute = left[l].rank.max(right[r].rank) != Rank::Ordinary;
        self.references.push(Reference { name: name.into(), is_attribute, ..Reference::default() });
        let value = match join {
            Join::Full => {
                unify(&mut [&mut a, &mut b], Choice::Conditional)?;
                let write = || call!("coalesce", a.written(), b.written());
                Operand::one_of(call!("coalesce", &a.sql, &b.sql), [&a, &b].into_iter(), write)
            }
            Join::Right => b,
            _ => a,
        };
        let merged =
            Column { table: String::new(), value, rank: Rank::Ordinary, ..left[l].clone() };
        (left[l].is_merged, right[r].is_merged) = (true, true);
        left.insert(l, merged);
        Ok(condition)
    }

    fn source(&mut self, source: &'a SelectTable<'a>) -> Result<(Piece<'a>, Vec<Column>)> {
        let (mut table, name, alias, arguments) = match source {
            SelectTable::Table(name, alias, _) => {
                (self.table(name)?, Some(&name.name), alias, None)
            }
            SelectTable::TableCall(name, arguments, alias) => {
                (self.table(name)?, Some(&name.name), alias, *arguments)
            }
            SelectTable::Select(select, alias) => {
                let mut query = self.select(select, Usage::Table(None))?;
                number_duplicates(&mut query.columns);
                (Relation { sql: query.sql.subquery(), ..query }, None, alias, None)
            }
            SelectTable::Sub(from, alias) => {
                (self.nested(|r| r.nested_join(from))?, None, alias, None)
            }
        };
        let name = alias.as_ref().map(|(As::As(alias) | As::Elided(alias))| alias).or(name);
        let name = name.map(|name| self.statement.name(name.0).text);
        let alias = self.qualify(&mut table.columns, name.as_deref())?;
        if table.sql.function().is_some() {
            self.keep_element_digits(std::ptr::from_ref(source).addr(), &alias, &mut table.columns);
        }
        if name.is_some() {
            table.columns.retain(|column| !column.is_merged);
        }
        let (mut selections, arguments) = (table.selections, arguments.unwrap_or_default());
        selections.iter_mut().for_each(|selection| selection.qualify(Some(&alias)));
        let source =
            Source { sql: table.sql, alias, estimate: table.estimate, ..Source::default() };
        Ok((Piece { source, arguments, on: None, selections }, table.columns))
    }

    /// Gives the values that `json_each` and `json_tree` return their written form, if needed.
    fn keep_element_digits(&mut self, site: Site, alias: &str, columns: &mut [Column]) {
        let [json, path] = ["json", "fullkey"].map(|it| Sql::column(alias, it, ColumnInfo::PLAIN));
        let values = columns.iter_mut().filter(|it| matches!(it.stored, "value" | "atom"));
        for Column { value, .. } in values {
            // The path of a repeated key leads to another value.
            let is_real = call!("typeof", &value.sql).infix("=", "'real'");
            let is_found = is_real.infix("AND", json.infix("->>", &path).infix("=", &value.sql));
            let written = call!("iif", is_found, json.infix("->", &path).cast("BLOB"), &value.sql);
            let json_type = Sql::column(alias, "type", ColumnInfo::PLAIN);
            let is_boolean = json_type.infix("IN", "('true', 'false')");
            let written = call!("iif", is_boolean, json_type.cast("BLOB"), written);
            value.digits = Digits::of_field(Some(written));
            self.marks.visit(site, &mut value.digits);
        }
    }

    /// A join in parentheses is a subquery whose columns keep their tables' names.
    fn nested_join(&mut self, from: &'a FromClause<'a>) -> Result<Relation> {
        let pieces = self.enter(Some(from))?;
        self.finish_from(pieces)?;
        let scope = self.scopes.pop().unwrap_or_default();
        let mut columns = scope.columns.clone();
        columns.iter_mut().for_each(|column| column.alias = self.unique_name(""));
        let from = self.plan_scope(&scope, &mut columns, &mut [], true)?;
        let mut lists = [Vec::new()];
        let mut numbered = columns.clone();
        number_duplicates(&mut numbered);
        let pairs = columns.iter_mut().zip(numbered);
        for (column, numbered) in pairs.filter(|(column, _)| !column.value.sql.is_empty()) {
            column.title = Some(numbered.name);
            column.value.sql = column.value.written();
            column.value = self.export(&[column], &mut lists);
        }
        let [list] = lists;
        let sql = sql!("SELECT {}{}", Sql::list(", ", list), &from.sql).subquery();
        Ok(Relation { sql, columns, ..from })
    }
}

fn too_many_tables() -> kimberlite_wire::Error {
    syntax_error(&format!("at most {MAX_JOINED_TABLES} tables in a join"), None)
}

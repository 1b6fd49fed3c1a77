//! Resolves names and types in one walk of the syntax, which builds the statement's `tree`.
//!
//! `select`, `tables` and `joins` build scopes, which `names` searches. `expressions` and
//! `functions` give each operand its one `types::Type`, by the table in `signatures`, and
//! `branches` unifies the types of alternatives. `comparisons` reduces BETWEEN, IN, CASE and row
//! values to pairs of operands, and `coercion` decides how each pair is compared. `digits` keeps a
//! JSON number as it was written, and `planning` passes each SELECT to the join planner.
//! `strict` converts untyped operands, and `selecting` predicts the scans for the audit trail.

mod arithmetic;
mod branches;
mod bytes;
mod call;
mod choices;
mod coercion;
mod comparisons;
mod conversion;
mod counts;
mod dates;
mod days;
mod decimals;
mod describe;
mod digits;
mod expressions;
mod field_indexes;
mod functions;
mod grouping;
mod joins;
mod labels;
mod names;
mod operand;
mod planning;
mod recursion;
#[cfg(test)]
mod reference;
mod select;
mod selecting;
mod selections;
mod signatures;
mod state;
mod strict;
mod tables;
mod types;
mod views;

use std::cell::OnceCell;
use std::thread;

use kimberlite_wire::{Column, Error, ErrorCode, Value};
use sqlite3_parser::Bump;

pub use self::coercion::StringForm;
pub use self::signatures::function_names;
use self::state::{Hints, Rewriter, Usage};
use crate::interface::{Catalog, Plan};
use crate::syntax::{Statement, unquote};
use crate::tree::{render, sql};

/// A longer statement, or one with a view, could be nested too deeply for the caller's stack.
const MAX_INLINE_TOKENS: usize = 128;
/// Enough for the deepest statement in an unoptimized build.
const STACK_BYTES: usize = 64 << 20;

/// Rewrites a query for SQLite.
///
/// QUERY_SYNTAX if it is invalid, QUERY_EXECUTION if it would do more than read, INVALID_ARGUMENT
/// for unsuitable parameters, LIMIT_EXCEEDED, or the catalog's error.
pub fn plan(sql: &str, params: &[Value], catalog: &mut dyn Catalog) -> Result<Plan, Error> {
    let statement = Statement::new(sql)?;
    let mut words = statement.tokens.iter().map(|token| unquote(token.text));
    if words.len() <= MAX_INLINE_TOKENS && words.all(|word| catalog.view(&word).is_none()) {
        return rewrite(&statement, params, catalog, 0);
    }
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("kimberlite-sql".into()).stack_size(STACK_BYTES);
        let worker =
            builder.spawn_scoped(scope, || rewrite(&statement, params, catalog, views::MAX_VIEWS));
        let worker = worker.map_err(|error| {
            Error::new(ErrorCode::QueryExecution, format!("cannot start the SQL parser: {error}"))
        })?;
        worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn rewrite(
    statement: &Statement<'_>,
    params: &[Value],
    catalog: &mut dyn Catalog,
    max_views: usize,
) -> Result<Plan, Error> {
    let arena = Bump::new();
    let (select, is_explain) = statement.parse(&arena)?;
    let views: Vec<_> = (0..max_views).map(|_| OnceCell::new()).collect();
    let storage = (&arena, &views[..]);
    let mut rewriter = Rewriter::new(statement, params, catalog, storage, Default::default());
    let mut query = rewriter.select(select, Usage::Result)?;
    rewriter.finish_names()?;
    let mut hints = std::mem::take(&mut rewriter.learned);
    let mut needs_walk = rewriter.marks.learn() || hints != Hints::default();
    while needs_walk {
        let learned = (hints, rewriter.marks);
        rewriter = Rewriter::new(statement, params, rewriter.catalog, storage, learned);
        query = rewriter.select(select, Usage::Result)?;
        // Text can pass from one column of a recursive query to another, and each walk finds more.
        needs_walk = !rewriter.learned.recursive_text.is_empty();
        hints = std::mem::take(&mut rewriter.hints);
        hints.recursive_text.extend(rewriter.learned.recursive_text.drain());
    }
    let labels: usize = statement.labels.values().map(ExactSizeIterator::len).sum();
    let (given, expected) = (params.len().saturating_sub(labels), statement.parameters);
    if given != expected {
        let detail = format!("params holds {given} values; the statement takes {expected}");
        return Err(Error::invalid(detail));
    }
    let selections = rewriter.selections_sql();
    let mut plan = rewriter.plan;
    plan.is_positional = matches!(&rewriter.selections[..], [only] if !only.stops_at_data);
    if statement.is_describe {
        let Plan { interpreted_strings, views, .. } = plan;
        plan = Plan { interpreted_strings, views, is_describe: true, ..Plan::default() };
        query.sql = describe::describe(query.columns.iter().map(|c| (&*c.name, &c.value)));
    } else if is_explain {
        (query.sql, plan.is_count) = (sql!("EXPLAIN QUERY PLAN {}", query.sql), false);
    } else {
        let columns = query.columns.into_iter().map(|column| Column {
            name: column.name,
            declared_type: describe::declared_type(&column.value),
        });
        (plan.columns, plan.warnings) = (columns.collect(), Vec::new());
        render(&selections, &mut plan);
        plan.selections = std::mem::take(&mut plan.sql);
    }
    render(&query.sql, &mut plan);
    Ok(plan)
}

//! Keeps a row that its own table's conditions exclude from failing the query.
//!
//! SQLite tests conditions in their written order, and those with a correlated subquery last. It is
//! usually enough to put a condition that can fail after the others. Otherwise, that condition is
//! first *tried*, which lets a row pass if it fails. A correlated subquery then repeats it for the
//! rows that all other conditions have kept, but only once some trial has failed.

use super::block::{Block, Join};
use crate::interface::Index;
use crate::tree::{Evaluation, Shape, Sql, TRIED, Trait, call, sql};

/// A function takes at most 127 arguments.
const MAX_CONSTANTS: usize = 100;

/// When a condition is tested.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    CannotFail,
    Tried,
    OfOneTable,
    OfSeveralTables,
    Repeated,
}

/// What the conditions of a single table have in common.
#[derive(Clone, Default)]
struct OwnConditions<'a> {
    clause: Option<usize>,
    /// The values on which they can fail.
    inputs: Option<Vec<&'a Sql>>,
    /// Whether no order of them is safe.
    needs_trials: bool,
}

impl Block {
    /// Orders and guards the conditions. `has_outer_conditions` says whether SQLite may merge them
    /// with those of an enclosing query.
    pub(crate) fn guarded(&self, has_outer_conditions: bool) -> Block {
        let clauses = self.sources.iter().map(|source| &source.on).chain([&self.filter]);
        let mut clauses: Vec<Vec<&Sql>> =
            clauses.map(|terms| terms.iter().flat_map(Sql::conjuncts).collect()).collect();
        let mut guarded = self.clone();
        if !clauses.iter().flatten().any(|term| term.has(Trait::Fallible)) {
            return guarded;
        }
        self.move_subqueries_to_where(&mut clauses);
        let mut tables = vec![OwnConditions::default(); self.sources.len()];
        for (clause, terms) in clauses.iter().enumerate() {
            for term in terms {
                if let Some(table) = self.only_table(term) {
                    tables[table].add(clause, term);
                }
            }
        }
        let targets = guarded.sources.iter_mut().map(|it| &mut it.on).chain([&mut guarded.filter]);
        for (terms, target) in clauses.into_iter().zip(targets) {
            let mut staged = Vec::new();
            for term in terms {
                // SQLite would turn EXISTS into a join, which follows the table's conditions.
                let is_exists = *term.shape() == Shape::Syntax("EXISTS {}");
                if is_exists && self.only_table(term).is_some_and(|at| tables[at].inputs.is_some())
                {
                    staged.push((Stage::OfOneTable, when_true(term)));
                    continue;
                }
                if !term.has(Trait::Fallible) {
                    staged.push((Stage::CannotFail, term.clone()));
                    continue;
                }
                let Some(table) = self.only_table(term) else {
                    staged.push((Stage::OfSeveralTables, term.clone()));
                    continue;
                };
                let needs_trial = has_outer_conditions || tables[table].needs_trials;
                match tried(term).filter(|_| needs_trial) {
                    Some(trial) => {
                        staged.extend([(Stage::Tried, trial), (Stage::Repeated, repeated(term))]);
                    }
                    None => staged.push((Stage::OfOneTable, term.clone())),
                }
            }
            staged.sort_by_key(|(stage, _)| *stage);
            *target = staged.into_iter().map(|(_, term)| term).collect();
        }
        guarded
    }

    /// Whether a condition has a subquery.
    pub(super) fn tests_subqueries(&self) -> bool {
        let joins = self.sources.iter().flat_map(|source| &source.on);
        joins.chain(&self.filter).any(|term| term.has(Trait::Query))
    }

    /// SQLite tests ON after WHERE, where a repeated condition would precede a subquery of ON. In
    /// an inner join, both clauses mean the same. `clauses` has each ON, and then WHERE.
    fn move_subqueries_to_where(&self, clauses: &mut [Vec<&Sql>]) {
        let Some((filter, joins)) = clauses.split_last_mut() else { return };
        if self.sources.iter().any(|source| source.join > Join::Left) {
            return;
        }
        for (on, _) in joins.iter_mut().zip(&self.sources).filter(|(_, it)| it.join < Join::Left) {
            filter.extend(on.extract_if(.., |term| term.has(Trait::Query)));
        }
    }

    /// The position of the only table of this block that a condition reads.
    fn only_table(&self, term: &Sql) -> Option<usize> {
        let position = |name: &str| self.sources.iter().position(|source| source.alias == name);
        let mut tables = term.mentions().into_iter().filter_map(|mention| position(mention.name));
        let first = tables.next()?;
        tables.all(|other| other == first).then_some(first)
    }
}

impl<'a> OwnConditions<'a> {
    fn add(&mut self, clause: usize, term: &'a Sql) {
        self.needs_trials |= *self.clause.get_or_insert(clause) != clause || term.has(Trait::Query);
        if term.has(Trait::Fallible) {
            // Both halves of a BETWEEN fail for the same rows.
            let inputs = fallible_inputs(term);
            self.needs_trials |= *self.inputs.get_or_insert_with(|| inputs.clone()) != inputs;
        }
    }
}

/// The varying operands of the outermost parts that can fail.
fn fallible_inputs(term: &Sql) -> Vec<&Sql> {
    let mut inputs = Vec::new();
    let mut pending = vec![term];
    while let Some(part) = pending.pop() {
        if part.as_column().is_some() {
            inputs.push(part);
        } else if part.is_fallible_call() {
            inputs.extend(part.children().iter().filter(|it| it.has_mentions()));
        } else {
            pending.extend(part.children().iter().filter(|it| it.has(Trait::Fallible)));
        }
    }
    inputs
}

/// A condition that holds if `term` holds or fails. `None` if SQLite could keep the NULL of a
/// failed part for later rows, or if an index could serve the term itself.
pub(super) fn tried(term: &Sql) -> Option<Sql> {
    if term.has(Trait::Query) || term.has(Trait::Random) || term.has(Trait::Name) {
        return None;
    }
    let mentions = term.mentions();
    let table = mentions.first()?.name;
    for mention in &mentions {
        let facts = mention.sql.as_column()?.info.facts;
        let is_shared = facts.may_fail && facts.evaluation == Evaluation::Shared;
        let may_use_index = facts.index != Index::None && term.branches().is_some();
        if mention.name != table || is_shared || may_use_index {
            return None;
        }
    }
    // As arguments, the constant calls run before the trial starts.
    let constants = constant_calls(term);
    if constants.len() > MAX_CONSTANTS {
        return None;
    }
    Some(call!(TRIED, Sql::call("kimberlite_try", constants), when_true(term)))
}

/// Tests a tried condition again, so that its error is raised.
fn repeated(term: &Sql) -> Sql {
    let test = sql!("SELECT {}", when_true(term)).subquery();
    sql!("CASE WHEN {} THEN {} ELSE 1 END", call!("kimberlite_has_failed"), test)
}

/// Outside WHERE and WHEN, SQLite would evaluate both operands of every AND.
fn when_true(term: &Sql) -> Sql {
    sql!("CASE WHEN {} THEN 1 END", term)
}

fn constant_calls(term: &Sql) -> Vec<Sql> {
    let mut calls = Vec::new();
    let mut pending = vec![term];
    while let Some(part) = pending.pop() {
        if matches!(part.shape(), Shape::Call(_)) && !part.has_mentions() {
            calls.push(part.clone());
        } else {
            pending.extend(part.children());
        }
    }
    calls
}

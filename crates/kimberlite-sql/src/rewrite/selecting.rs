//! Applies the conditions of each SELECT to the [`Selection`]s of its tables and subqueries.

use super::selections::Selection;
use super::state::{Column, Rewriter, Scope};
use crate::planner::{Join, Source};
use crate::tree::{Sql, Trait, sql};

/// After this many bytes of conditions, further ones narrow no selection.
const MAX_WORK: usize = 16 << 20;

impl Rewriter<'_> {
    /// Whether a table or query has the same rows whatever the database contains.
    pub(super) fn is_supplied(&self, sql: &Sql) -> bool {
        !sql.has(Trait::Found) && !sql.has(Trait::Random) && self.outer_uses(sql) == 0
    }

    /// Applies the conditions of a closed scope to its selections. `lookups` are the positions of
    /// the tables that are copied with only their own conditions.
    pub(super) fn select_in(
        &mut self,
        scope: &Scope,
        results: &[Column],
        lookups: &[usize],
    ) -> Vec<Selection> {
        let (sources, mut all) = (&scope.block.sources, Vec::new());
        let size = if scope.selections.is_empty() { 0 } else { scope.block.sql().size() };
        for (at, mut selection) in scope.selections.iter().cloned() {
            self.selection_work += size;
            selection.stops_at_data |= sources.len() > 1 || at.is_none();
            let is_lookup = at.is_some_and(|at| lookups.contains(&at));
            if self.selection_work > MAX_WORK {
                selection.close();
            } else {
                self.narrow(&mut selection, scope, results, (at, is_lookup));
            }
            if is_lookup {
                selection.close();
            }
            all.push(selection);
        }
        all
    }

    fn narrow(
        &self,
        selection: &mut Selection,
        scope: &Scope,
        results: &[Column],
        (at, is_lookup): (Option<usize>, bool),
    ) {
        let (sources, own) = (&scope.block.sources, at.map(|at| &scope.block.sources[at]));
        let is_alone = is_lookup || own.is_some_and(|own| own.estimate.is_materialized);
        let is_list = |source: &&Source| {
            let is_lateral = || source.sql.mentions().iter().any(|it| scope.defines(it.name));
            !is_alone
                && source.join <= Join::Cross
                && self.is_supplied(&source.sql)
                && !is_lateral()
        };
        let lists = Vec::from_iter(sources.iter().filter(is_list));
        let is_listed = |name: &str| lists.iter().any(|list| list.alias == name);
        let joins = sources.iter().enumerate().filter(|(index, source)| {
            source.join <= Join::Cross || (source.join == Join::Left && Some(*index) == at)
        });
        let has_filter = !(is_lookup && own.is_some_and(|own| own.join == Join::Left));
        let pending = std::mem::take(&mut selection.pending);
        let conditions = joins.flat_map(|(_, source)| &source.on).chain(&pending);
        let conditions = conditions.chain(scope.block.filter.iter().filter(|_| has_filter));
        let terms = Vec::from_iter(conditions.flat_map(Sql::conjuncts));
        let is_stored = |name: &str| !is_alone && scope.has_table(name) && !is_listed(name);
        while terms.iter().any(|term| selection.link(term, &is_stored)) {}
        results.iter().for_each(|column| selection.export(&column.value.sql, &column.alias));
        let is_supplied = |selection: &Selection, term: &Sql| {
            self.is_supplied(term)
                && term.mentions().iter().all(|it| {
                    let is_inner = it.is_in_subquery && !scope.defines(it.name);
                    is_inner || is_listed(it.name) || selection.key(it.sql).is_some()
                })
        };
        for term in terms {
            selection.stops_at_data |= !is_supplied(selection, term);
            if let Some(supplied) = selection.weaken(term, &is_supplied) {
                selection.add(&supplied, &lists);
            } else if !is_alone && !term.has(Trait::Query) && self.outer_uses(term) > 0 {
                selection.pending.push(term.clone());
            }
        }
    }

    /// Keeps the selections of a query whose columns no enclosing condition can name.
    pub(super) fn keep_selections(&mut self, selections: Vec<Selection>) {
        for mut selection in selections {
            selection.qualify(None);
            match self.scopes.last_mut() {
                Some(scope) => scope.selections.push((None, selection)),
                None => self.selections.push(selection),
            }
        }
    }

    /// The statement that starts a scan for every selection; empty if there is none.
    pub(super) fn selections_sql(&self) -> Sql {
        let scans = Vec::from_iter(self.selections.iter().map(Selection::sql));
        let select = sql!("SELECT {}", Sql::balanced(&scans, "IS"));
        match &self.supplied_ctes[..] {
            _ if scans.is_empty() => Sql::default(),
            [] => select,
            ctes => sql!("WITH {} {}", Sql::list(", ", ctes.to_vec()), select),
        }
    }
}

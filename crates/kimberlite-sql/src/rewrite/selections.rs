//! Derives what the caller's own values select of each audited table, for [`Plan::selections`].
//!
//! A selection follows its table outward through subqueries and views, and collects the conditions
//! that compare its key columns with supplied values. It only predicts the scans: the engine widens
//! the audit record if one exceeds it, so a wrong prediction never hides an access.
//!
//! [`Plan::selections`]: crate::Plan::selections

use super::state::{Column, Rewriter, Scope};
use crate::interface::Comparison;
use crate::planner::{Join, Source};
use crate::tree::{ColumnInfo, Shape, Sql, Trait, sql};

/// The columns that locate an event whatever it contains.
const PLACES: [&str; 8] =
    ["id", "rowid", "oid", "_rowid_", "timestamp", "timestamp_ns", "position", "stream"];
const SUBJECT: &str = "kimberlite$subject";
const TYPE: &str = "kimberlite$type";
/// No table of the statement has this alias.
const ALIAS: &str = "\"#selected\"";
/// After this many bytes of conditions, further ones narrow no selection.
const MAX_WORK: usize = 16 << 20;
/// A selection with this many names follows no further equality.
const MAX_KEYS: usize = 128;

/// A name under which a statement sees a key column.
#[derive(Clone)]
struct Key {
    /// Empty for a result column that no FROM clause has qualified yet.
    table: String,
    name: String,
    stored: &'static str,
}

/// One use of an audited table.
#[derive(Clone, Default)]
pub(super) struct Selection {
    table: Sql,
    keys: Vec<Key>,
    /// The supplied conditions, and the lists of supplied values that they join.
    terms: Vec<Sql>,
    lists: Vec<Sql>,
    /// Conditions that an enclosing query may turn out to supply.
    pending: Vec<Sql>,
    /// Whether the contents of events can decide where its scan ends.
    pub(super) stops_at_data: bool,
}

impl Selection {
    pub(super) fn new(table: &Sql, is_report: bool) -> Selection {
        let all = [&PLACES[..], &[SUBJECT, TYPE]].concat();
        let key =
            |&stored: &&'static str| Key { table: String::new(), name: stored.into(), stored };
        let keys = if is_report { &["subject"] } else { &all[..] }.iter().map(key).collect();
        Selection { table: table.clone(), keys, stops_at_data: is_report, ..Selection::default() }
    }

    /// Gives its result columns a table's alias, or hides them from enclosing queries.
    pub(super) fn qualify(&mut self, alias: Option<&str>) {
        self.keys.retain(|key| alias.is_some() || !key.table.is_empty());
        let exported = self.keys.iter_mut().filter(|key| key.table.is_empty());
        exported.for_each(|key| key.table = alias.unwrap_or_default().into());
    }

    /// Follows a result column to the name that a compound query gives it.
    pub(super) fn rename(&mut self, from: &str, to: &str) {
        self.keys.iter_mut().filter(|key| key.name == from).for_each(|key| key.name = to.into());
    }

    /// A copy that no further condition narrows, unless it is such a copy already.
    pub(super) fn closed(&self) -> Option<Selection> {
        let copy = || Selection { keys: Vec::new(), stops_at_data: true, ..self.clone() };
        (!self.keys.is_empty()).then(copy)
    }

    fn key(&self, sql: &Sql) -> Option<&'static str> {
        let (table, name) = match sql.shape() {
            Shape::Column(column) => (&*column.table, &column.name),
            Shape::Name(alias) => ("", alias),
            _ => return None,
        };
        self.keys.iter().find(|key| key.table == table && key.name == *name).map(|key| key.stored)
    }

    /// Adds the column of one of these tables that a condition equates with its subject.
    fn link(&mut self, term: &Sql, is_stored: &dyn Fn(&str) -> bool) -> bool {
        let compared = term.compared().filter(|it| it.is_direct);
        let Some(compared) = compared.filter(|it| it.comparison == Comparison::Equal) else {
            return false;
        };
        let [a, b] = &compared.sides;
        let linked = [(a, b), (b, a)].into_iter().find_map(|(own, other)| {
            let stored = self.key(own).filter(|stored| stored.ends_with("subject"))?;
            let column = other.as_column().filter(|column| is_stored(&column.table))?;
            let (table, name) = (column.table.clone(), column.name.clone());
            self.key(other).is_none().then_some(Key { table, name, stored })
        });
        linked.map(|key| self.keys.push(key)).is_some()
    }

    /// The strongest condition that a term implies and whose parts are all supplied.
    fn weaken(&self, term: &Sql, is_supplied: &dyn Fn(&Selection, &Sql) -> bool) -> Option<Sql> {
        if is_supplied(self, term) {
            return Some(term.clone());
        }
        let [left, right] = term.branches()?.map(|terms| {
            let kept = Vec::from_iter(terms.iter().filter_map(|it| self.weaken(it, is_supplied)));
            (!kept.is_empty()).then(|| Sql::balanced(&kept, "AND"))
        });
        Some(left?.infix("OR", right?))
    }

    fn add(&mut self, term: &Sql, lists: &[&Source]) {
        for mention in term.mentions() {
            self.stops_at_data |= self.key(mention.sql).is_some_and(|it| !PLACES.contains(&it));
            let list = lists.iter().find(|list| list.alias == mention.name);
            let list = list.map(|list| sql!("{} AS {}", &list.sql, &list.alias));
            self.lists.extend(list.filter(|list| !self.lists.contains(list)));
        }
        let own = |stored| Sql::column(ALIAS, stored, ColumnInfo::PLAIN);
        self.terms.push(term.replace(&mut |sql| self.key(sql).map(own)));
    }

    fn sql(&self) -> Sql {
        let tables = self.lists.iter().cloned().chain([sql!("{} AS {}", &self.table, ALIAS)]);
        let (tables, filter) =
            (Sql::list(" CROSS JOIN ", tables), Sql::balanced(&self.terms, "AND"));
        sql!("(SELECT 1 FROM {} WHERE {})", tables, filter)
    }
}

fn without_collation(sql: &Sql) -> &Sql {
    match (sql.shape(), sql.children()) {
        (Shape::Row | Shape::Collate(_), [only]) => without_collation(only),
        _ => sql,
    }
}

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
                (selection.keys, selection.stops_at_data) = (Vec::new(), true);
            } else {
                self.narrow(&mut selection, scope, results, (at, is_lookup));
            }
            if is_lookup {
                selection.keys.clear();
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
        while selection.keys.len() < MAX_KEYS
            && terms.iter().any(|term| selection.link(term, &is_stored))
        {}
        for Column { value, alias, .. } in results {
            let key = |stored| Key { table: String::new(), name: alias.clone(), stored };
            selection.keys.extend(selection.key(without_collation(&value.sql)).map(key));
        }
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

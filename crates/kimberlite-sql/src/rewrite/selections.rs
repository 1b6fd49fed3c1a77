//! Derives what the caller's own values select of each audited table, for [`Plan::selections`].
//!
//! A selection follows its table outward through subqueries and views, and collects the conditions
//! that compare its key columns with supplied values. It only predicts the scans: the engine widens
//! the audit record if one exceeds it, so a wrong prediction never hides an access.
//!
//! [`Plan::selections`]: crate::Plan::selections

use crate::interface::Comparison;
use crate::planner::Source;
use crate::tree::{ColumnInfo, Shape, Sql, sql};

/// The columns that locate an event whatever it contains.
const PLACES: [&str; 8] =
    ["id", "rowid", "oid", "_rowid_", "timestamp", "timestamp_ns", "position", "stream"];
const SUBJECT: &str = "kimberlite$subject";
const TYPE: &str = "kimberlite$type";
/// No table of the statement has this alias.
const ALIAS: &str = "\"#selected\"";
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
    pub(super) pending: Vec<Sql>,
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

    /// Adds a result column's alias, if its value is a key column.
    pub(super) fn export(&mut self, value: &Sql, alias: &str) {
        let key = |stored| Key { table: String::new(), name: alias.into(), stored };
        self.keys.extend(self.key(without_collation(value)).map(key));
    }

    /// Lets no further condition narrow it.
    pub(super) fn close(&mut self) {
        (self.keys, self.stops_at_data) = (Vec::new(), true);
    }

    /// A closed copy, unless it is closed already.
    pub(super) fn closed(&self) -> Option<Selection> {
        let copy = || Selection { keys: Vec::new(), stops_at_data: true, ..self.clone() };
        (!self.keys.is_empty()).then(copy)
    }

    pub(super) fn key(&self, sql: &Sql) -> Option<&'static str> {
        let (table, name) = match sql.shape() {
            Shape::Column(column) => (&*column.table, &column.name),
            Shape::Name(alias) => ("", alias),
            _ => return None,
        };
        self.keys.iter().find(|key| key.table == table && key.name == *name).map(|key| key.stored)
    }

    /// Adds the column of one of these tables that a condition equates with its subject.
    pub(super) fn link(&mut self, term: &Sql, is_stored: &dyn Fn(&str) -> bool) -> bool {
        let compared = term.compared().filter(|it| it.is_direct && self.keys.len() < MAX_KEYS);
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
    pub(super) fn weaken(
        &self,
        term: &Sql,
        is_supplied: &dyn Fn(&Selection, &Sql) -> bool,
    ) -> Option<Sql> {
        if is_supplied(self, term) {
            return Some(term.clone());
        }
        let [left, right] = term.branches()?.map(|terms| {
            let kept = Vec::from_iter(terms.iter().filter_map(|it| self.weaken(it, is_supplied)));
            (!kept.is_empty()).then(|| Sql::balanced(&kept, "AND"))
        });
        Some(left?.infix("OR", right?))
    }

    pub(super) fn add(&mut self, term: &Sql, lists: &[&Source]) {
        for mention in term.mentions() {
            self.stops_at_data |= self.key(mention.sql).is_some_and(|it| !PLACES.contains(&it));
            let list = lists.iter().find(|list| list.alias == mention.name);
            let list = list.map(|list| sql!("{} AS {}", &list.sql, &list.alias));
            self.lists.extend(list.filter(|list| !self.lists.contains(list)));
        }
        let own = |stored| Sql::column(ALIAS, stored, ColumnInfo::PLAIN);
        self.terms.push(term.replace(&mut |sql| self.key(sql).map(own)));
    }

    pub(super) fn sql(&self) -> Sql {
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

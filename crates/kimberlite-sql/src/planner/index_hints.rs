//! Adds the conditions through which tables use their indexes on JSON fields.
//!
//! A hint is always true, so it changes nothing where SQLite cannot pass it to a table. It never
//! depends on another table's current row: in a join, it lists the values of all rows that the
//! other table's own conditions leave. A join therefore stays linear, whatever order SQLite
//! chooses.

use super::block::{Block, Context, HINT, Join, Source};
use super::graph::Graph;
use crate::tree::{IndexedField, Seek, Sought, Sql, call, sql};

/// With more values, a table is scanned.
const MAX_VALUES: usize = 10_000;
/// A join's hint repeats the other table's SQL, which could otherwise double with each nested view.
const MAX_REPEATED_BYTES: usize = 8 << 10;
/// A join gets a hint if the other table is estimated to be at least this much smaller.
const MIN_SIZE_RATIO: f64 = 4.0;

/// A seek of one node, and the table in whose ON clause it must stay.
struct Candidate {
    node: usize,
    owner: Option<usize>,
    seek: Seek,
}

/// The block with its hints; `None` if it needs none. `count` numbers aliases.
pub(crate) fn with_index_hints(
    block: &Block,
    context: &Context<'_>,
    count: &mut usize,
) -> Option<Block> {
    if block.sources.iter().any(|source| source.join > Join::Left) {
        return None;
    }
    let graph = Graph::new(block, context);
    let mut candidates = graph.candidates();
    // For each node: its hint, and the estimated number of its rows.
    let mut hints: Vec<Option<Sql>> = vec![None; graph.nodes.len()];
    let mut rows = Vec::from_iter(graph.nodes.iter().map(|node| node.estimate.kept));
    let mut hinted = block.clone();
    loop {
        let options = candidates.iter().enumerate().filter(|(_, it)| hints[it.node].is_none());
        let options = options.filter_map(|(at, it)| Some((at, graph.source_of(it, &rows)?)));
        let size = |source: Option<usize>| source.map_or(0.0, |node| rows[node]);
        let Some((at, source)) = options.min_by(|a, b| size(a.1).total_cmp(&size(b.1))) else {
            break;
        };
        let Candidate { node, owner, seek } = candidates.swap_remove(at);
        let sought = match (source, seek.sought) {
            (Some(source), Sought::Values(values)) => {
                *count += 1;
                let Some(query) = graph.values_of(source, &values[0], &hints[source], *count)
                else {
                    continue;
                };
                query
            }
            (_, sought) => sought,
        };
        rows[node] = rows[node].min(size(source).max(1.0) * MIN_SIZE_RATIO);
        let hint = hints[node].insert(hint_for(&seek.field, &sought)).clone();
        match owner {
            Some(table) => hinted.sources[table].on.push(hint),
            None => hinted.filter.push(hint),
        }
    }
    hints.iter().any(Option::is_some).then_some(hinted)
}

impl Graph<'_> {
    fn candidates(&self) -> Vec<Candidate> {
        let mut all = Vec::new();
        let of_joins = self.block.sources.iter().enumerate().map(|(at, source)| {
            let owner = self.nodes.iter().find(|node| node.first == at).and_then(|node| node.owner);
            (owner, &source.on)
        });
        for (owner, conditions) in of_joins.chain([(None, &self.block.filter)]) {
            for term in conditions.iter().flat_map(Sql::conjuncts) {
                for mut seek in seeks_of(term) {
                    match &mut seek.sought {
                        Sought::Values(values) => {
                            values.iter_mut().for_each(|it| *it = self.without_aliases(it))
                        }
                        Sought::Query { from, .. } => *from = self.without_aliases(from),
                    }
                    let node = self.node_of(self.reads(&seek.field.column).0, owner);
                    all.extend(node.map(|node| Candidate { node, owner, seek }));
                }
            }
        }
        all
    }

    /// The node from which a seek's values come, or `Some(None)` if they are the same for all rows.
    /// `None` if a hint is impossible or unlikely to help.
    fn source_of(&self, candidate: &Candidate, rows: &[f64]) -> Option<Option<usize>> {
        let reads = match &candidate.seek.sought {
            Sought::Values(values) => values.iter().fold(0, |all, it| all | self.reads(it).0),
            Sought::Query { from, .. } => return (self.reads(from).0 == 0).then_some(None),
        };
        if reads == 0 {
            return Some(None);
        }
        let source = self.node_of(reads, None).filter(|source| *source != candidate.node)?;
        let node = &self.nodes[source];
        let is_repeatable =
            node.tables.is_power_of_two() && !node.is_lateral && !node.estimate.is_volatile;
        let is_single =
            matches!(&candidate.seek.sought, Sought::Values(values) if values.len() == 1);
        let is_smaller = rows[source] * MIN_SIZE_RATIO <= self.nodes[candidate.node].estimate.read;
        (is_repeatable && is_single && is_smaller).then_some(Some(source))
    }

    /// An expression's values in all rows that a node's own conditions leave.
    fn values_of(&self, node: usize, value: &Sql, hint: &Option<Sql>, id: usize) -> Option<Sought> {
        let source = &self.block.sources[self.nodes[node].first];
        let alias = format!("\"hint#h{id}\"");
        let rename = |sql: &Sql| {
            sql.replace(&mut |sql| {
                let column = sql.as_column().filter(|column| column.table == source.alias)?;
                Some(Sql::column(&alias, &column.name, column.info))
            })
        };
        let filter = self.own_conditions(node).iter().chain(hint).map(rename).collect();
        let renamed = Source { alias: alias.clone(), ..Source::default() };
        let terms = Block { sources: vec![renamed], filter }.guarded(false).filter;
        let mut from = sql!("{} AS {}", &source.sql, &alias);
        if !terms.is_empty() {
            from.append(sql!(" WHERE {}", Sql::balanced(&terms, "AND")));
        }
        let is_usable =
            from.size() + value.size() <= MAX_REPEATED_BYTES && source.sql.function().is_none();
        is_usable.then(|| Sought::Query { value: rename(value), from })
    }
}

/// The seeks that a term implies. Those of an OR combine if its branches have the same field.
fn seeks_of(term: &Sql) -> Vec<Seek> {
    let ([], Some(branches)) = (term.seeks(), term.branches()) else {
        return term.seeks().to_vec();
    };
    let [left, right] =
        branches.map(|terms| Vec::from_iter(terms.into_iter().flat_map(seeks_of).take(8)));
    let union = |a: Seek| {
        let b = right.iter().find(|b| b.field == a.field)?;
        let (Sought::Values(own), Sought::Values(other)) = (a.sought, &b.sought) else {
            return None;
        };
        Some(Seek { field: a.field, sought: Sought::Values([&own[..], other].concat()) })
    };
    left.into_iter().filter_map(union).collect()
}

fn hint_for(IndexedField { column, path, is_integer }: &IndexedField, sought: &Sought) -> Sql {
    let keys_of = |value: &Sql| call!("kimberlite_field_keys", value, u8::from(*is_integer));
    let of_rows = |value: &Sql, from: &Sql| {
        let rows =
            sql!("SELECT DISTINCT {} AS k FROM {} LIMIT {}", keys_of(value), from, MAX_VALUES + 1);
        let keys = sql!("iif(count(*) > {}, NULL, ifnull(group_concat(k), ''))", MAX_VALUES);
        sql!("SELECT {} FROM ({})", keys, rows).subquery()
    };
    let keys = match sought {
        Sought::Values(values) if values.len() == 1 => keys_of(&values[0]),
        Sought::Values(values) => {
            of_rows(&"column1".into(), &sql!("(VALUES ({}))", Sql::list("), (", values.clone())))
        }
        Sought::Query { value, from } => of_rows(value, from),
    };
    call!(HINT, column, Sql::from(format!("'{path},'")).infix("||", keys))
}

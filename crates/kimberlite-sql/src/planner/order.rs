//! Chooses the order of a join's loops, and how each finds its rows.
//!
//! Planning reads no events, so it knows the sizes of tables but not the distribution of keys.
//! Scanning the largest table and probing the smaller ones needs the least memory, and usually
//! follows foreign keys in the direction in which rows do not multiply.

use super::graph::{Alternatives, Graph, Link, MIN_ROWS, Node, OUTER, Tables};
use crate::interface::Index;

/// The cost of copying a row into a lookup, relative to scanning it.
const COPY_COST: f64 = 3.0;
/// How much more work an order may need, if it avoids a key that probably matches many rows.
const PARTIAL_KEY_COST: f64 = 2.0;
/// How often a correlated subquery is assumed to run.
const REPETITIONS: f64 = 1_000.0;
/// A larger join starts only at its first table or at much larger ones, to bound planning.
const MAX_SEARCHED_TABLES: usize = 16;

pub(crate) struct Step<'a> {
    pub(super) node: usize,
    /// The tables of the enclosing loops.
    pub(super) placed: Tables,
    pub(super) is_lookup: bool,
    pub(super) keys: Vec<&'a Link>,
    pub(super) alternatives: Option<&'a Alternatives>,
    /// Whether it reads only the rows that belong to the enclosing loops' row.
    is_connected: bool,
    /// Whether its keys only supplement others that cannot be used yet.
    has_partial_keys: bool,
    /// The estimated number of rows for each such row.
    fanout: f64,
}

impl Step<'_> {
    /// The term that its lookup evaluates, if it compares values instead of hashes.
    pub(super) fn replaces(&self) -> Option<usize> {
        let [only] = self.keys[..] else { return None };
        only.replaces.filter(|_| self.is_lookup && self.alternatives.is_none())
    }
}

/// The number of cross products, and then the work for everything else.
type Cost = (usize, f64);

#[derive(Default)]
pub(crate) struct Order<'a> {
    /// Empty if the tables' own indexes suffice, which leaves the order to SQLite.
    pub(crate) steps: Vec<Step<'a>>,
    /// The tables at which the join can start. An enclosing query can use only their indexes.
    pub(crate) starts: Vec<&'a str>,
    /// The tables whose rows are all read for each row of another large table.
    pub(crate) quadratic: Vec<&'a str>,
}

pub(crate) fn choose_order<'a>(graph: &'a Graph<'_>) -> Order<'a> {
    // A table function without arguments takes them from conditions.
    let lacks_arguments =
        graph.block.sources.iter().any(|s| matches!(&*s.sql, "json_each" | "json_tree"));
    if lacks_arguments {
        return Order::default();
    }
    let alias = |step: &Step<'_>| &*graph.block.sources[graph.nodes[step.node].first].alias;
    let (mut starts, mut largest) = (Vec::new(), 0.0);
    let mut best = order_from(graph, None).filter(|_| graph.is_repeated);
    for (first, node) in graph.nodes.iter().enumerate() {
        if graph.nodes.len() > MAX_SEARCHED_TABLES && node.estimate.read <= largest {
            continue;
        }
        largest = node.estimate.read * 2.0;
        let Some((cost, steps)) = order_from(graph, Some(first)) else { continue };
        if steps[1..].iter().all(|step| !step.is_lookup) {
            starts.push(alias(&steps[0]));
        }
        // Rounding must not decide between equal orders.
        if best.as_ref().is_none_or(|(least, _)| (cost.0, cost.1 * 1.000_001) < *least) {
            best = Some((cost, steps));
        }
    }
    let steps = best.map_or_else(Vec::new, |(_, steps)| steps);
    let quadratic =
        Vec::from_iter(steps.iter().filter(|step| is_quadratic(graph, step)).map(alias));
    let is_ordered = graph.estimate().is_ordered;
    match steps.iter().any(|step| step.is_connected && (step.is_lookup || is_ordered)) {
        true if steps[0].is_lookup => Order { starts: Vec::new(), steps, quadratic },
        true => Order { starts: vec![alias(&steps[0])], steps, quadratic },
        false => Order { starts, steps: Vec::new(), quadratic },
    }
}

fn is_quadratic(graph: &Graph<'_>, step: &Step<'_>) -> bool {
    let is_large = |node: &Node| {
        node.estimate.read > MIN_ROWS && !node.is_single && !node.estimate.is_materialized
    };
    let node = &graph.nodes[step.node];
    let repeats = graph.is_repeated
        || graph.nodes.iter().any(|outer| outer.tables & step.placed != 0 && is_large(outer));
    repeats && is_large(node) && !step.is_connected && step.keys.is_empty() && !node.may_use_index
}

/// Whether the statement suggests that a key is not meant to join tables by itself, like the
/// currency in `JOIN p ON p.no = m.payment AND p.currency = i.currency`. Such a key closes a cycle,
/// and shares its ON clause with a key to a third table, or is added in WHERE.
fn is_partial(graph: &Graph<'_>, key: &Link, own: Tables, placed: Tables) -> bool {
    let all_joined = graph.joined.iter().fold(0, |all, tables| all | tables);
    key.index < Index::Selective
        && match key.clause {
            Some(at) => graph.joined[at] & !(own | placed) != 0,
            None => (key.needs | own) & !all_joined == 0,
        }
}

fn order_from<'a>(graph: &'a Graph<'_>, mut first: Option<usize>) -> Option<(Cost, Vec<Step<'a>>)> {
    let (mut steps, mut placed, mut cost) = (Vec::new(), OUTER, (0, 0.0));
    let mut runs_once = !graph.is_repeated;
    let mut rows = if runs_once { 1.0 } else { REPETITIONS };
    while steps.len() < graph.nodes.len() {
        let mut candidates = Vec::new();
        for (at, node) in graph.nodes.iter().enumerate() {
            let is_ready = node.tables & placed == 0 && node.needs & !placed == 0;
            if is_ready && first.is_none_or(|first| first == at) {
                candidates.push(step(graph, at, placed, runs_once));
            }
        }
        let step = candidates.swap_remove(best_candidate(graph, &candidates)?);
        let node = &graph.nodes[step.node];
        cost.0 += usize::from(!step.is_connected && !runs_once && !node.is_single);
        cost.1 += match step.is_lookup {
            true => COPY_COST * node.estimate.read,
            false if step.is_connected => node.estimate.read.min(rows),
            false => node.estimate.read,
        };
        rows *= step.fanout;
        runs_once &= node.is_single;
        (placed, first) = (placed | node.tables, None);
        steps.push(step);
    }
    if steps.iter().any(|step| step.has_partial_keys) {
        cost.1 *= PARTIAL_KEY_COST;
    }
    Some((cost, steps))
}

fn step<'a>(graph: &'a Graph<'_>, at: usize, placed: Tables, runs_once: bool) -> Step<'a> {
    let node = &graph.nodes[at];
    let mut keys: Vec<&Link> = node.keys.iter().filter(|key| key.needs & !placed == 0).collect();
    // SQLite indexes a materialized subquery itself, but again for each run of the block.
    let has_index = !(keys.is_empty() || node.estimate.is_materialized && graph.is_repeated)
        && (keys.iter().any(|key| key.index >= Index::Selective)
            || keys.iter().all(|key| key.index == Index::Coarse));
    if keys.iter().any(|key| !key.is_costly) {
        keys.retain(|key| !key.is_costly);
    }
    let stays = has_index || runs_once || node.is_lateral || node.is_pinned || node.is_single;
    let alternatives = node.alternatives.iter().find(|alternatives| {
        alternatives.needs & !placed == 0 && (alternatives.query.is_none() || keys.is_empty())
    });
    let has_key = !keys.is_empty() || alternatives.is_some();
    let is_lookup = !(stays || !has_key && node.may_use_index);
    // A key is assumed to be unique in the smaller of its two tables.
    let needs = keys.iter().fold(alternatives.map_or(0, |a| a.needs), |all, key| all | key.needs);
    let mut distinct = if needs & OUTER == 0 { 1.0 } else { f64::MAX };
    for other in graph.nodes.iter().filter(|other| other.tables & needs != 0) {
        distinct = other.estimate.read.max(distinct);
    }
    let fanout = node.estimate.kept / node.estimate.read.min(distinct);
    let fanout = if node.owner.is_some() { fanout.max(1.0) } else { fanout };
    let is_connected = has_index || node.is_lateral || is_lookup && has_key;
    let has_partial_keys =
        !keys.is_empty() && keys.iter().all(|key| is_partial(graph, key, node.tables, placed));
    Step { node: at, placed, is_lookup, keys, alternatives, is_connected, has_partial_keys, fanout }
}

/// Prefers the table that leaves the fewest rows.
fn best_candidate(graph: &Graph<'_>, candidates: &[Step<'_>]) -> Option<usize> {
    let rank = |step: &Step<'_>| {
        let Node { keys, estimate, .. } = &graph.nodes[step.node];
        let linked = keys.iter().fold(0, |all, key| all | key.needs);
        // In a cycle, one link may match many rows, so the smaller table waits for both its keys.
        let waits = candidates.iter().filter(|other| other.is_connected).any(|other| {
            let other = &graph.nodes[other.node];
            other.tables & linked != 0 && other.estimate.read > estimate.read
        });
        // The way to a filtered table comes before tables that exclude nothing.
        let mut fanout = step.fanout;
        for next in graph.nodes.iter().filter(|next| next.tables & linked & !step.placed != 0) {
            if step.fanout <= 1.0 {
                fanout *= (1.0 + next.estimate.kept / next.estimate.read) / 2.0;
            }
        }
        (!step.is_connected && step.keys.is_empty(), step.has_partial_keys, waits, fanout)
    };
    let ranked = candidates.iter().map(rank).enumerate();
    ranked.reduce(|best, next| if next.1 < best.1 { next } else { best }).map(|(at, _)| at)
}

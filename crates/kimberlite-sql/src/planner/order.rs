//! Chooses the order of a join's loops, and how each finds its rows.
//!
//! Planning reads no events, so it knows the sizes of tables but not the distribution of keys.
//! Scanning the largest table and probing the smaller ones needs the least memory, and usually
//! follows foreign keys in the direction in which rows do not multiply. A plan lists the keys that
//! it could have avoided. If one of them matches many rows, the engine plans the query again.

use super::graph::{Alternatives, Bound, Graph, Link, MIN_ROWS, Node, OUTER, Tables};
use crate::interface::{Index, JoinKey};

/// The cost of copying a row into a lookup, relative to scanning it.
const COPY_COST: f64 = 3.0;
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
    /// Whether an earlier run found that its keys match many rows.
    is_crowded: bool,
    /// Its keys, if they lie on a cycle of the join.
    pub(super) avoidable_keys: Vec<JoinKey>,
    /// The inequalities that the enclosing loops can supply.
    pub(super) bounds: Vec<&'a Bound>,
    /// The estimated number of rows for each such row.
    fanout: f64,
}

impl Step<'_> {
    /// The term that its lookup evaluates, if it compares values instead of hashes.
    pub(super) fn replaces(&self) -> Option<usize> {
        let [only] = self.keys[..] else { return None };
        only.replaces.filter(|_| self.is_lookup && self.alternatives.is_none())
    }

    /// Whether it uses its table's own index, although a lookup could use more conditions.
    fn has_avoidable_index(&self) -> bool {
        let has_more = self.keys.len() + self.bounds.len() > 1 || !self.avoidable_keys.is_empty();
        !self.is_lookup && !self.keys.is_empty() && has_more
    }
}

/// The numbers of cross products and of crowded keys, and then the work for everything else.
type Cost = ([usize; 2], f64);

#[derive(Default)]
pub(crate) struct Order<'a> {
    /// Empty if the tables' own indexes suffice, which leaves the order to SQLite.
    pub(crate) steps: Vec<Step<'a>>,
    /// The tables at which the join can start. An enclosing query can use only their indexes.
    pub(crate) starts: Vec<String>,
    /// See [`Plan::has_avoidable_index`](crate::Plan::has_avoidable_index).
    pub(crate) has_avoidable_index: bool,
    /// Names the tables whose rows may all be read for each row of another large table.
    pub(crate) warnings: Vec<String>,
}

impl Order<'_> {
    /// The positions of the tables that lookups replace.
    pub(crate) fn lookups(&self, graph: &Graph<'_>) -> Vec<usize> {
        let steps = self.steps.iter().filter(|step| step.is_lookup);
        let tables = steps.fold(0, |all, step| all | graph.nodes[step.node].tables);
        (0..graph.block.sources.len()).filter(|at| tables >> at & 1 == 1).collect()
    }
}

pub(crate) fn choose_order<'a>(graph: &'a Graph<'_>) -> Order<'a> {
    // A table function without arguments takes them from conditions.
    if graph.block.sources.iter().any(|s| s.sql.function().is_some() && s.sql.children().is_empty())
    {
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
            starts.push(alias(&steps[0]).to_string());
        }
        // Rounding must not decide between equal orders.
        if best.as_ref().is_none_or(|(least, _)| (cost.0, cost.1 * 1.000_001) < *least) {
            best = Some((cost, steps));
        }
    }
    let mut steps = best.map_or_else(Vec::new, |(_, steps)| steps);
    // A table with keys from two others closes a cycle, which could also be entered elsewhere.
    let closes = |step: &Step<'_>| step.keys.iter().any(|key| key.needs != step.keys[0].needs);
    let cycle_end = steps.iter().rposition(closes).unwrap_or(0);
    for step in steps[..cycle_end].iter_mut().filter(|step| !step.is_crowded) {
        step.avoidable_keys = step.keys.iter().map(|key| key.id).collect();
    }
    let has_avoidable_index = steps.iter().any(Step::has_avoidable_index);
    let warnings = steps.iter().filter_map(|step| warning(graph, step, alias(step))).collect();
    let is_ordered = graph.estimate().is_ordered || steps.iter().any(|step| step.is_crowded);
    match steps.iter().any(|step| step.is_connected && (step.is_lookup || is_ordered)) {
        true => starts = Vec::from_iter((!steps[0].is_lookup).then(|| alias(&steps[0]).into())),
        false => steps.clear(),
    }
    Order { steps, starts, has_avoidable_index, warnings }
}

/// Whether the bounds restrict rows from both sides.
fn is_window<'a>(mut bounds: impl Iterator<Item = &'a Bound>) -> bool {
    bounds.next().is_some_and(|first| bounds.any(|other| other.is_upper != first.is_upper))
}

/// The row that `EXPLAIN QUERY PLAN` adds if a step may be quadratic.
fn warning(graph: &Graph<'_>, step: &Step<'_>, alias: &str) -> Option<String> {
    let is_large = |node: &Node| {
        node.estimate.read > MIN_ROWS && !node.is_single && !node.estimate.has_few_rows
    };
    let node = &graph.nodes[step.node];
    let repeats = graph.is_repeated
        || graph.nodes.iter().any(|outer| outer.tables & step.placed != 0 && is_large(outer));
    (repeats && is_large(node)).then_some(())?;
    let mut indexed = node.bounds.iter().filter(|bound| {
        let column = bound.own.as_column().filter(|_| bound.needs & !step.placed == 0);
        column.is_some_and(|column| column.info.facts.index != Index::None)
    });
    // A subquery may stop at the first row of a range, whereas a join reads all of it.
    let seeks = if graph.is_repeated { indexed.next().is_some() } else { is_window(indexed) };
    let has_key = !step.keys.is_empty()
        || node.may_use_index && (node.has_indexed_alternatives || step.alternatives.is_some());
    if !step.is_connected && !has_key && !seeks {
        return Some(format!(
            "QUADRATIC: no equality finds the rows of {alias}, so each outer row reads all"
        ));
    }
    let is_latest = step.is_lookup && step.bounds.len() == 1 && step.bounds[0].needs == OUTER;
    if is_latest && graph.context.has_tie_breaker {
        return Some(format!(
            "QUADRATIC if many rows of {alias} share a key: ORDER BY has several terms, so each \
             outer row sorts its whole range; first find the range's max() or min() in a subquery"
        ));
    }
    let is_unique = step.keys.iter().any(|key| key.index == Index::Unique);
    if step.has_avoidable_index() && node.estimate.is_audited && !is_unique {
        return Some(format!(
            "QUADRATIC if many rows of {alias} share a subject or type: PHI is searched by that \
             alone; comparing +subject or +type scans it once, but is audited as a read of all rows"
        ));
    }
    let is_narrow = is_unique || step.is_lookup && is_window(step.bounds.iter().copied());
    (node.unsorted_ranges & step.placed != 0 && !step.keys.is_empty() && !is_narrow).then(|| {
        format!(
            "QUADRATIC if many rows of {alias} share a key: a range narrows them only on a column \
             that is declared as integer, real, date or timestamp, or in a window such as \
             b.at BETWEEN a.at AND a.at + 60"
        )
    })
}

fn order_from<'a>(graph: &'a Graph<'_>, mut first: Option<usize>) -> Option<(Cost, Vec<Step<'a>>)> {
    let (mut steps, mut placed, mut cost) = (Vec::new(), OUTER, ([0; 2], 0.0));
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
        cost.0[0] += usize::from(!step.is_connected && !runs_once && !node.is_single);
        cost.0[1] += usize::from(step.is_crowded);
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
    let is_crowded = !keys.is_empty() && keys.iter().all(|key| (graph.context.is_crowded)(key.id));
    let ready = || node.bounds.iter().filter(|bound| has_key && bound.needs & !placed == 0);
    // An expression is computed for all rows, which pays only if it closes a window.
    let closes = |bound: &Bound| {
        is_window(ready()) && ready().all(|it| it.is_computed || it.is_upper != bound.is_upper)
    };
    let bounds = ready().filter(|bound| !bound.is_computed || closes(bound)).collect();
    let (node, avoidable_keys) = (at, Vec::new());
    Step {
        node,
        placed,
        is_lookup,
        keys,
        alternatives,
        is_connected,
        is_crowded,
        avoidable_keys,
        bounds,
        fanout,
    }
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
        (!step.is_connected && step.keys.is_empty(), step.is_crowded, waits, fanout)
    };
    let ranked = candidates.iter().map(rank).enumerate();
    ranked.reduce(|best, next| if next.1 < best.1 { next } else { best }).map(|(at, _)| at)
}

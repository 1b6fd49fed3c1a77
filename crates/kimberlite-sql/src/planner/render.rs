//! Rebuilds a block in its chosen order, with lookups in place of tables.
//!
//! In short, `SELECT b.y FROM a JOIN b ON b.k = a.k WHERE b.x > 0` becomes:
//!
//! ```sql
//! SELECT b.c0 FROM a
//! CROSS JOIN lookup((SELECT build(total(row(b.k, b.y))) FROM b WHERE b.x > 0)) AS b
//! WHERE b.key = a.k
//! ```
//!
//! The argument is not correlated, so SQLite evaluates it once, at the first probe.

use super::block::{Block, Join, Source};
use super::graph::{Alternatives, Bound, Graph, Link, OUTER};
use super::order::Step;
use crate::interface::{Lookup, SortType};
use crate::tree::{ColumnInfo, Evaluation, Shape, Sql, call, sql};

/// A function takes at most 127 arguments.
const FIELDS_PER_CALL: usize = 120;
/// The table that numbers the copies of a row, one for each alternative key.
const COPIES: &str = "kimberlite_copies";

#[derive(Default)]
pub(crate) struct Rendered {
    pub(crate) sql: Sql,
    /// The keys that come from enclosing queries, once for each time that they appear.
    pub(crate) outer_probes: Vec<Sql>,
}

/// An expression that a lookup stores.
struct Field {
    sql: Sql,
    column: ColumnInfo,
    /// Whether the lookup searches by it.
    is_bound: bool,
}

struct Renderer<'a> {
    graph: &'a Graph<'a>,
    steps: &'a [Step<'a>],
    /// The fields of each step.
    fields: Vec<Vec<Field>>,
}

/// Also redirects `uses`, the SELECT's other expressions, to the lookups that it adds.
pub(crate) fn render(
    graph: &Graph<'_>,
    steps: &[Step<'_>],
    uses: &mut [Sql],
    lookups: &mut Vec<Lookup>,
) -> Rendered {
    let fields = steps.iter().map(|_| Vec::new()).collect();
    let mut renderer = Renderer { graph, steps, fields };
    for (at, step) in steps.iter().enumerate() {
        renderer.fields[at].extend(sorted_fields(step).into_iter().flatten().map(bound_field));
    }
    let mut block = Block { sources: Vec::new(), filter: renderer.conditions(None) };
    let (mut outer_probes, mut positions) = (Vec::new(), Vec::new());
    for (at, step) in steps.iter().enumerate() {
        let (node, mut sources) = (&graph.nodes[step.node], sources_of(graph, step));
        sources.truncate(if step.is_lookup { 1 } else { usize::MAX });
        for source in sources.iter_mut().filter(|_| !step.is_lookup) {
            source.sql = renderer.redirect(&source.sql);
        }
        let Source { on, alias, .. } = &mut sources[0];
        if node.owner.is_some() {
            *on = renderer.conditions(node.owner);
        }
        if step.is_lookup && (!step.keys.is_empty() || step.alternatives.is_some()) {
            let terms = if node.owner.is_some() { on } else { &mut block.filter };
            terms.insert(0, renderer.probe(at, alias));
            for bound in sorting_bounds(step).into_iter().flatten().filter(|it| it.is_open) {
                // The statement's own condition implies this one, but a table cannot see an OR.
                let operator = if bound.is_upper { "<=" } else { ">=" };
                terms.push(renderer.redirect(&bound.own.infix(operator, &bound.probe)));
            }
            let uses = step.alternatives.map_or(1, |alternatives| alternatives.keys.len());
            for key in step.keys.iter().filter(|key| key.needs == OUTER) {
                outer_probes.extend(std::iter::repeat_n(key.probe.clone(), uses));
                outer_probes.extend(step.replaces().is_none().then(|| key.probe.clone()));
            }
        }
        positions.push(block.sources.len());
        block.sources.append(&mut sources);
    }
    uses.iter_mut().for_each(|sql| *sql = renderer.redirect(sql));
    for (at, position) in positions.into_iter().enumerate().filter(|(at, _)| steps[*at].is_lookup) {
        block.sources[position].sql = renderer.lookup(at, lookups);
    }
    Rendered { sql: block.guarded(graph.context.has_outer_conditions).sql(), outer_probes }
}

/// A step's tables, without their conditions.
fn sources_of(graph: &Graph<'_>, step: &Step<'_>) -> Vec<Source> {
    let mut sources = Vec::new();
    for (at, source) in graph.block.sources.iter().enumerate() {
        if graph.nodes[step.node].tables >> at & 1 == 1 {
            let is_inner = source.join == Join::Inner || graph.nodes[step.node].owner.is_none();
            let join = if is_inner { Join::Cross } else { source.join };
            let sql = match source.estimate.is_volatile {
                // This prevents inlining, so that the key and its check see the same value.
                true => sql!("SELECT * FROM {} LIMIT -1 OFFSET 0", &source.sql).subquery(),
                false => graph.without_aliases(&source.sql),
            };
            sources.push(Source { join, sql, alias: source.alias.clone(), ..Source::default() });
        }
    }
    sources
}

/// The inequalities by which a lookup searches the rows of each key: an upper and a lower bound, or
/// a single one.
fn sorting_bounds<'a>(step: &Step<'a>) -> [Option<&'a Bound>; 2] {
    let all = || step.bounds.iter().copied().filter(|_| step.is_lookup);
    let has_value = |bound: &Bound| all().any(|other| !other.is_open && other.own == bound.own);
    let bounds = Vec::from_iter(all().filter(|bound| !bound.needs_value || has_value(bound)));
    let side = |is_upper| bounds.iter().copied().filter(move |bound| bound.is_upper == is_upper);
    let pairs = side(true).flat_map(|upper| side(false).map(move |lower| (upper, lower)));
    match pairs.min_by_key(|(upper, lower)| (upper.own != lower.own, upper.is_open)) {
        Some((upper, lower)) => [Some(upper), Some(lower)],
        None => [bounds.iter().copied().min_by_key(|it| (it.is_open, !it.is_stored)), None],
    }
}

/// The bound by whose column a lookup sorts the rows of each key. If each row is an interval that
/// must contain a value, that column is its start, and the second bound has its end.
fn sorted_fields<'a>(step: &Step<'a>) -> [Option<&'a Bound>; 2] {
    let [first, second] = sorting_bounds(step);
    [first, second.filter(|second| first.is_some_and(|first| first.own != second.own))]
}

/// The field of a column by which a lookup searches. It is stored after its conversion.
fn bound_field(bound: &Bound) -> Field {
    let declared_type = match bound.sort_type {
        SortType::Integer => "INTEGER",
        SortType::Real => "REAL",
        SortType::Date => "",
    };
    let converted = ColumnInfo { declared_type, ..ColumnInfo::PLAIN };
    let mut column = bound.own.as_column().map_or(converted, |column| column.info);
    // A range would skip a row that stored an error instead of its value.
    column.facts.evaluation = Evaluation::Stored;
    Field { sql: bound.own.clone(), column, is_bound: true }
}

fn key(step: &Step<'_>, side: fn(&Link) -> &Sql) -> Sql {
    if step.replaces().is_some() {
        // The sign keeps SQLite from inferring that two columns are interchangeable.
        return side(step.keys[0]).within(Shape::Bare);
    }
    hashed_key(step, side, None)
}

fn hash(operands: &[Sql]) -> Sql {
    Sql::call("kimberlite_key", operands.to_vec())
}

/// The hash of a step's keys, and of the operands of a numbered alternative.
fn hashed_key(
    step: &Step<'_>,
    side: fn(&Link) -> &Sql,
    alternative: Option<(usize, &[Sql])>,
) -> Sql {
    let part = |key: &&Link| match key.matches_null {
        true => call!("ifnull", side(key), "x'00'"),
        false => side(key).clone(),
    };
    let mut parts: Vec<Sql> = step.keys.iter().map(part).collect();
    parts.extend(alternative.into_iter().flat_map(|(copy, list)| [copy.into(), hash(list)]));
    hash(&parts)
}

fn field_of(alias: &str, number: usize) -> Sql {
    Sql::column(alias, &format!("c{number}"), ColumnInfo::PLAIN)
}

impl Renderer<'_> {
    /// The condition that finds the rows of a step's lookup.
    fn probe(&mut self, at: usize, alias: &str) -> Sql {
        let steps = self.steps;
        let (step, stored) = (&steps[at], Sql::column(alias, "kimberlite_key", ColumnInfo::PLAIN));
        let Some(Alternatives { keys, query, .. }) = step.alternatives else {
            return stored.infix("=", self.redirect(&key(step, |key| &key.probe)));
        };
        let (mut probes, mut first) = (Vec::new(), Vec::new());
        for (copy, [own, probe]) in keys.iter().enumerate() {
            probes.push(hashed_key(step, |key| &key.probe, Some((copy, probe))));
            first.push(sql!(" WHEN {} = {} THEN {}", hash(own), hash(probe), copy));
        }
        let probes = self.redirect(&Sql::list(", ", probes));
        if let Some(query) = query {
            let query = self.redirect(query);
            return stored.infix("IN", sql!("SELECT {} FROM ({})", probes, query).subquery());
        }
        // If several alternatives find a row, only the first one's copy counts.
        let first = sql!("CASE{} END", self.redirect(&Sql::list("", first)));
        let is_first = field_of(alias, self.fields[at].len()).infix("=", first);
        self.fields[at].push(Field {
            sql: sql!("{}.column1", COPIES),
            column: ColumnInfo::PLAIN,
            is_bound: false,
        });
        stored.infix("IN", Sql::row([probes])).infix("AND", is_first)
    }

    /// The conditions of an ON or WHERE clause, except those that lookups have applied.
    fn conditions(&mut self, owner: Option<usize>) -> Vec<Sql> {
        let mut remaining = Vec::new();
        for (at, term) in self.graph.terms.iter().enumerate() {
            let applies = |step: &Step<'_>| {
                step.is_lookup && term.filters == Some(step.node) || step.replaces() == Some(at)
            };
            if term.owner == owner && !self.steps.iter().any(applies) {
                remaining.push(self.redirect(&term.sql));
            }
        }
        remaining
    }

    /// Replaces columns by the fields of lookups, which it adds as needed.
    fn redirect(&mut self, sql: &Sql) -> Sql {
        let Graph { nodes, block, .. } = self.graph;
        let alias = |step: &Step<'_>| &block.sources[nodes[step.node].first].alias;
        sql.replace(&mut |sql| {
            for (step, fields) in self.steps.iter().zip(&self.fields) {
                let mut bounds = fields.iter().take_while(|field| field.is_bound);
                if let Some(number) = bounds.position(|field| field.sql == *sql) {
                    return Some(field_of(alias(step), number));
                }
            }
            // Storing a value takes less space than storing its event.
            let event = sql.extracts_from().and_then(Sql::as_column);
            let event = event.filter(|column| column.info.declared_type == "BLOB");
            let source = event.or(sql.as_column())?;
            let table = self.graph.table_named(&source.table);
            let has_it = |step: &Step<'_>| step.is_lookup && nodes[step.node].tables & table != 0;
            let at = self.steps.iter().position(has_it)?;
            let fields = &mut self.fields[at];
            let number = fields.iter().position(|field| field.sql == *sql).unwrap_or_else(|| {
                let declared_type = if event.is_some() { "" } else { source.info.declared_type };
                let column = ColumnInfo { declared_type, ..source.info };
                fields.push(Field { sql: sql.clone(), column, is_bound: false });
                fields.len() - 1
            });
            let field = field_of(alias(&self.steps[at]), number);
            // Unlike a column, the result of a function has no affinity or collation.
            Some(if event.is_some() { call!("ifnull", field, "NULL") } else { field })
        })
    }

    /// Declares a step's lookup, and returns the table function that builds it.
    fn lookup(&self, at: usize, lookups: &mut Vec<Lookup>) -> Sql {
        let (graph, step, number) = (self.graph, &self.steps[at], lookups.len());
        let filter = graph.own_conditions(step.node);
        let mut input = Block { sources: sources_of(graph, step), filter }.guarded(false);
        let mut key = key(step, |key| &key.own);
        if let Some(Alternatives { keys, .. }) = step.alternatives {
            let cases = keys.iter().enumerate().map(|(copy, [own, _])| {
                sql!(" WHEN {} THEN {}", copy, hashed_key(step, |key| &key.own, Some((copy, own))))
            });
            key = sql!("CASE {}.column1{} END", COPIES, Sql::list("", cases));
            let sql = sql!("(VALUES ({}))", Sql::list("), (", (0..keys.len()).map(Sql::from)));
            let alias = COPIES.to_string();
            input.sources.push(Source { join: Join::Cross, sql, alias, ..Source::default() });
        } else if input.sources[0].join > Join::Left {
            // The result includes rows that can have no match.
            key = call!("ifnull", key, "-1");
        }
        let (mut columns, mut arguments) = (String::new(), vec![Sql::from(number)]);
        let mut is_deferring = false;
        for (index, Field { sql, column, .. }) in self.fields[at].iter().enumerate() {
            let position = index % FIELDS_PER_CALL;
            if index > 0 && position == 0 {
                arguments = vec![Sql::call("kimberlite_fields", arguments)];
            }
            columns += &format!(", c{index} {} COLLATE {}", column.declared_type, column.collation);
            // The join may never reach this row, so its error waits until the field is read.
            let defers = column.facts.evaluation == Evaluation::PerRow;
            arguments.push(match (defers, std::mem::replace(&mut is_deferring, defers)) {
                (true, _) => call!("ifnull", call!("kimberlite_defer", position), sql),
                (false, true) => call!("ifnull", call!("kimberlite_defer", "-1"), sql),
                (false, false) => sql.clone(),
            });
        }
        arguments.insert(1, key);
        // With `count` instead of `total`, SQLite would ignore the order of a subquery.
        let rows = call!("total", Sql::call("kimberlite_row", arguments));
        let build = sql!("SELECT {}{}", call!("kimberlite_build", number, rows), input.sql());
        // Both the rewriter and SQLite may copy this expression.
        let built = call!("ifnull", call!("kimberlite_built", number), build.subquery());
        let name = format!("_lookup#{number}");
        let sql = sql!("main.\"{}\"({})", &name, sql!("SELECT {}", built).subquery());
        let [sorted_by, interval_end] = sorted_fields(step).map(|bound| Some(bound?.sort_type));
        let (avoidable_keys, is_hashed) = (step.avoidable_keys.clone(), step.replaces().is_none());
        lookups.push(Lookup { name, columns, sorted_by, interval_end, avoidable_keys, is_hashed });
        sql
    }
}

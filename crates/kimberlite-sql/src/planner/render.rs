//! Writes a block in its chosen order, with lookups in place of tables.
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

use super::block::{Block, ColumnFacts, Evaluation, Join, Source, SourceColumn};
use super::graph::{Alternatives, Bound, Graph, Link, OUTER};
use super::order::Step;
use super::text::{mentions, replace};
use crate::interface::{Lookup, SortType};

/// A function takes at most 127 arguments.
const FIELDS_PER_CALL: usize = 120;
/// The table that numbers the copies of a row, one for each alternative key.
const COPIES: &str = "kimberlite_copies";

#[derive(Default)]
pub(crate) struct Rendered {
    pub(crate) sql: String,
    /// The keys that come from enclosing queries, once for each time that they appear.
    pub(crate) outer_probes: Vec<String>,
}

/// An expression that a lookup stores.
struct Field {
    sql: String,
    column: SourceColumn,
}

struct Renderer<'a> {
    graph: &'a Graph<'a>,
    steps: &'a [Step<'a>],
    /// The fields of each step.
    fields: Vec<Vec<Field>>,
    /// For each step whose first field converts a column, where that column starts in its SQL.
    converted_at: Vec<Option<usize>>,
}

/// Also redirects `uses`, the SELECT's other expressions, to the lookups that it adds.
pub(crate) fn render(
    graph: &Graph<'_>,
    steps: &[Step<'_>],
    uses: &mut [String],
    lookups: &mut Vec<Lookup>,
) -> Rendered {
    let fields = steps.iter().map(|_| Vec::new()).collect();
    let mut renderer = Renderer { graph, steps, fields, converted_at: vec![None; steps.len()] };
    for (at, step) in steps.iter().enumerate() {
        if let Some(bound) = sorting_bound(graph, step) {
            renderer.store_first(at, bound);
        }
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
    Rendered { sql: block.sql(), outer_probes }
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
                true => format!("(SELECT * FROM {} LIMIT -1 OFFSET 0)", source.sql),
                false => graph.without_aliases(&source.sql),
            };
            sources.push(Source { join, sql, alias: source.alias.clone(), ..Source::default() });
        }
    }
    sources
}

/// The inequality by whose column a lookup sorts the rows of each key.
fn sorting_bound<'a>(graph: &'a Graph<'_>, step: &Step<'_>) -> Option<&'a Bound> {
    let has_key = !step.keys.is_empty() || step.alternatives.is_some();
    let bounds = graph.nodes[step.node].bounds.iter().filter(|_| step.is_lookup && has_key);
    bounds.filter(|bound| bound.needs & !step.placed == 0).min_by_key(|bound| !bound.is_stored)
}

fn key(step: &Step<'_>, side: fn(&Link) -> &String) -> String {
    if step.replaces().is_some() {
        // The sign keeps SQLite from inferring that two columns are interchangeable.
        return format!("+{}", side(step.keys[0]));
    }
    hashed_key(step, side, None)
}

/// The hash of a step's keys, and of the operands of a numbered alternative.
fn hashed_key(
    step: &Step<'_>,
    side: fn(&Link) -> &String,
    alternative: Option<(usize, &String)>,
) -> String {
    let part = |key: &&Link| match key.matches_null {
        true => format!("ifnull({}, x'00')", side(key)),
        false => side(key).clone(),
    };
    let mut parts: Vec<String> = step.keys.iter().map(part).collect();
    parts.extend(alternative.map(|(copy, list)| format!("{copy}, kimberlite_key({list})")));
    format!("kimberlite_key({})", parts.join(", "))
}

impl Renderer<'_> {
    /// Makes a bound's column the first field of a step's lookup, which sorts by that field.
    fn store_first(&mut self, at: usize, bound: &Bound) {
        let used = mentions(&bound.own);
        debug_assert_eq!(used.len(), 1, "a bound reads one column");
        let mut column = self.graph.block.column(&used[0]);
        if used[0].text != bound.own {
            self.converted_at[at] = Some(used[0].range.start);
            column.declared_type = match bound.sort_type {
                SortType::Integer => "INTEGER",
                SortType::Real => "REAL",
                SortType::Date => "",
            };
        }
        // A range would skip a row that stored an error instead of its value.
        column.facts.evaluation = Evaluation::Stored;
        self.fields[at].push(Field { sql: bound.own.clone(), column });
    }

    /// The condition that finds the rows of a step's lookup.
    fn probe(&mut self, at: usize, alias: &str) -> String {
        let steps = self.steps;
        let step = &steps[at];
        let Some(Alternatives { keys, query, .. }) = step.alternatives else {
            let probe = self.redirect(&key(step, |key| &key.probe));
            return format!("({alias}.kimberlite_key = {probe})");
        };
        let (mut probes, mut first) = (Vec::new(), String::new());
        for (copy, [own, probe]) in keys.iter().enumerate() {
            probes.push(hashed_key(step, |key| &key.probe, Some((copy, probe))));
            first += &format!(" WHEN kimberlite_key({own}) = kimberlite_key({probe}) THEN {copy}");
        }
        let probes = self.redirect(&probes.join(", "));
        if let Some(query) = query {
            let query = self.redirect(query);
            return format!("({alias}.kimberlite_key IN (SELECT {probes} FROM ({query})))");
        }
        // If several alternatives find a row, only the first one's copy counts.
        let (first, field) = (self.redirect(&first), self.fields[at].len());
        let facts = ColumnFacts { evaluation: Evaluation::Stored, ..ColumnFacts::default() };
        let column = SourceColumn { declared_type: "", collation: "BINARY", facts };
        self.fields[at].push(Field { sql: format!("{COPIES}.column1"), column });
        format!("(({alias}.kimberlite_key IN ({probes})) AND ({alias}.c{field} = CASE{first} END))")
    }

    /// The conditions of an ON or WHERE clause, except those that lookups have applied.
    fn conditions(&mut self, owner: Option<usize>) -> Vec<String> {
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
    fn redirect(&mut self, sql: &str) -> String {
        let Graph { nodes, block, .. } = self.graph;
        replace(sql, &mut |mention| {
            let table = self.graph.table_named(mention.name);
            let has_it = |step: &Step<'_>| step.is_lookup && nodes[step.node].tables & table != 0;
            let at = self.steps.iter().position(has_it)?;
            let alias = &block.sources[nodes[self.steps[at].node].first].alias;
            if let Some(start) =
                self.converted_at[at].and_then(|by| mention.range.start.checked_sub(by))
                && let range = (start..start + self.fields[at][0].sql.len())
                && sql.get(range.clone()) == Some(&*self.fields[at][0].sql)
            {
                return Some((range, format!("{alias}.c0")));
            }
            let mut column = block.column(&mention);
            // Storing a value takes less space than storing its event.
            let extraction = mention.extraction.filter(|_| column.declared_type == "BLOB");
            let is_extracted = extraction.is_some();
            let (range, fields) = (extraction.unwrap_or(mention.range), &mut self.fields[at]);
            let sql = &sql[range.clone()];
            let number = fields.iter().position(|field| field.sql == sql).unwrap_or_else(|| {
                column.declared_type = if is_extracted { "" } else { column.declared_type };
                fields.push(Field { sql: sql.to_string(), column });
                fields.len() - 1
            });
            let field = format!("{alias}.c{number}");
            // Unlike a column, the result of a function has no affinity or collation.
            Some((range, if is_extracted { format!("ifnull({field}, NULL)") } else { field }))
        })
    }

    /// Declares a step's lookup, and returns the table function that builds it.
    fn lookup(&self, at: usize, lookups: &mut Vec<Lookup>) -> String {
        let (graph, step, number) = (self.graph, &self.steps[at], lookups.len());
        let mut input = Block { sources: sources_of(graph, step), filter: Vec::new() };
        for term in graph.terms.iter().filter(|term| term.filters == Some(step.node)) {
            input.filter.push(term.sql.clone());
        }
        let mut key = key(step, |key| &key.own);
        if let Some(Alternatives { keys, .. }) = step.alternatives {
            let (mut copies, mut cases) = (Vec::new(), String::new());
            for (copy, [own, _]) in keys.iter().enumerate() {
                let key = hashed_key(step, |key| &key.own, Some((copy, own)));
                cases += &format!(" WHEN {copy} THEN {key}");
                copies.push(format!("({copy})"));
            }
            key = format!("CASE {COPIES}.column1{cases} END");
            let (sql, alias) = (format!("(VALUES {})", copies.join(", ")), COPIES.to_string());
            input.sources.push(Source { join: Join::Cross, sql, alias, ..Source::default() });
        } else if input.sources[0].join > Join::Left {
            // The result includes rows that can have no match.
            key = format!("ifnull({key}, -1)");
        }
        let (mut columns, mut target, mut list) =
            (String::new(), number.to_string(), String::new());
        let mut is_deferring = false;
        for (index, Field { sql, column }) in self.fields[at].iter().enumerate() {
            let position = index % FIELDS_PER_CALL;
            if index > 0 && position == 0 {
                target = format!("kimberlite_fields({target}{})", std::mem::take(&mut list));
            }
            columns += &format!(", c{index} {} COLLATE {}", column.declared_type, column.collation);
            // The join may never reach this row, so its error waits until the field is read.
            let defers = column.facts.evaluation == Evaluation::PerRow;
            list += &match (defers, std::mem::replace(&mut is_deferring, defers)) {
                (true, _) => format!(", ifnull(kimberlite_defer({position}), {sql})"),
                (false, true) => format!(", ifnull(kimberlite_defer(-1), {sql})"),
                (false, false) => format!(", {sql}"),
            };
        }
        let name = format!("_lookup#{number}");
        // With `count` instead of `total`, SQLite would ignore the order of a subquery.
        let rows = format!("total(kimberlite_row({target}, {key}{list}))");
        let build = format!("SELECT kimberlite_build({number}, {rows}){}", input.sql());
        // Both the rewriter and SQLite may copy this expression.
        let sql =
            format!("main.\"{name}\"((SELECT ifnull(kimberlite_built({number}), ({build}))))");
        lookups.push(Lookup {
            name,
            columns,
            sorted_by: sorting_bound(graph, step).map(|bound| bound.sort_type),
            is_hashed: step.replaces().is_none(),
        });
        sql
    }
}

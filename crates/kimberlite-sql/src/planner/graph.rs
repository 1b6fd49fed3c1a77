//! Finds which tables each condition reads, and the keys by which each table can be probed.

use super::block::{Block, Context, Estimate, HINT, Join, Source};
use super::guards::tried;
use crate::interface::Comparison::{Equal, Is, Less, LessOrEqual};
use crate::interface::{Index, JoinKey, SortType};
use crate::tree::{Compared, Evaluation, Shape, Sortable, Sql, Trait, call, sql};

/// A set of a block's tables, with a bit for each of at most 64.
pub(super) type Tables = u128;
/// The rows of enclosing queries.
pub(super) const OUTER: Tables = 1 << 64;
/// Marks an expression that may be neither moved nor repeated.
const IMMOVABLE: Tables = 1 << 65;

/// Further comparisons of one table are checked, but not used to find rows.
const MAX_LINKS: usize = 64;
/// A cached plan outlives some growth, so differences between smaller tables mean nothing.
pub(super) const MIN_ROWS: f64 = 16.0;

pub(super) struct Term {
    pub(super) sql: Sql,
    /// The table in whose ON clause it must stay.
    pub(super) owner: Option<usize>,
    /// The node that can apply it before any join.
    pub(super) filters: Option<usize>,
    /// The node that can only [try](super::guards::tried) it before any join.
    pub(super) prefilters: Option<usize>,
}

/// A comparison between an expression of one node and a `probe` from other tables.
pub(super) struct Link {
    pub(super) own: Sql,
    pub(super) probe: Sql,
    pub(super) needs: Tables,
    pub(super) matches_null: bool,
    /// The term that a lookup by this key alone makes redundant.
    pub(super) replaces: Option<usize>,
    pub(super) index: Index,
    /// Whether it has a correlated subquery.
    pub(super) is_costly: bool,
    pub(super) id: JoinKey,
}

/// An inequality between one column of a node and other tables.
pub(super) struct Bound {
    /// The column, perhaps converted to a view's declared type.
    pub(super) own: Sql,
    pub(super) needs: Tables,
    pub(super) sort_type: SortType,
    /// Whether the column must be below the other operand, rather than above it.
    pub(super) is_upper: bool,
    /// The other operand.
    pub(super) probe: Sql,
    /// Whether the statement only implies it, as by an OR that lets an interval's limit be NULL.
    pub(super) is_open: bool,
    /// Whether the bound is valid only if another bound rejects a NULL in the same column.
    pub(super) needs_value: bool,
    /// Whether reading it involves no computation that could fail.
    pub(super) is_stored: bool,
    /// Whether `own` is an expression, such as the end of a time window.
    pub(super) is_computed: bool,
}

/// Keys of which a joined row matches at least one.
pub(super) struct Alternatives {
    /// The node's own expressions and their probes.
    pub(super) keys: Vec<[Vec<Sql>; 2]>,
    /// If set, there is one key, with a probe for each row of this query.
    pub(super) query: Option<Sql>,
    pub(super) needs: Tables,
}

/// A table, together with the table functions that expand its rows.
#[derive(Default)]
pub(super) struct Node {
    pub(super) first: usize,
    pub(super) tables: Tables,
    /// The tables that must be read before it.
    pub(super) needs: Tables,
    /// Set if only its own ON clause restricts it.
    pub(super) owner: Option<usize>,
    /// Whether its rows depend on other rows.
    pub(super) is_lateral: bool,
    pub(super) is_pinned: bool,
    /// Whether it is certain to have at most one row.
    pub(super) is_single: bool,
    /// Whether a join condition reads one of its indexed columns.
    pub(super) may_use_index: bool,
    /// Whether it is joined by an OR, each branch of which has an index.
    pub(super) has_indexed_alternatives: bool,
    pub(super) estimate: Estimate,
    pub(super) keys: Vec<Link>,
    pub(super) alternatives: Vec<Alternatives>,
    pub(super) bounds: Vec<Bound>,
    /// The tables with which it has an inequality that no index can serve.
    pub(super) unsorted_ranges: Tables,
}

pub(crate) struct Graph<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) block: &'a Block,
    pub(super) nodes: Vec<Node>,
    pub(super) terms: Vec<Term>,
    /// Whether the block runs for each row of another query.
    pub(super) is_repeated: bool,
}

impl<'a> Graph<'a> {
    pub(crate) fn new(block: &'a Block, context: &'a Context<'a>) -> Graph<'a> {
        let (nodes, terms) = (Vec::new(), Vec::new());
        let mut graph = Graph { context, block, nodes, terms, is_repeated: false };
        // Neither tables nor conditions can move across a RIGHT or FULL JOIN.
        let fixed = block.sources.iter().rposition(|s| s.join > Join::Left).map_or(0, |at| at + 1);
        let matched = graph.required_tables();
        let owner = |at: usize| {
            (at < fixed || block.sources[at].join == Join::Left && matched >> at & 1 == 0)
                .then_some(at)
        };
        for at in 0..block.sources.len() {
            graph.add_source(at, owner(at), fixed);
        }
        graph.add_conditions(&block.filter, None);
        for (at, source) in block.sources.iter().enumerate() {
            graph.add_conditions(&source.on, owner(at));
        }
        graph
    }

    /// The tables that have a column in an equality of WHERE, which makes their LEFT JOIN inner.
    fn required_tables(&self) -> Tables {
        let (mut tables, Block { sources, filter }) = (0, self.block);
        let filter = filter.iter().filter(|_| sources.iter().any(|s| s.join == Join::Left));
        for term in filter.flat_map(Sql::conjuncts) {
            let equality = term.compared().filter(|compared| compared.comparison == Equal);
            for side in equality.map_or(&[][..], |equality| &equality.sides) {
                let side = if opens_written_form(side) { &side.children()[0] } else { side };
                let column = side.with_affinity().as_column();
                tables |= column.map_or(0, |column| self.table_named(&column.table));
            }
        }
        tables
    }

    /// Assumes that each row of the largest table has one match in the others.
    pub(crate) fn estimate(&self) -> Estimate {
        let (mut all, mut share) = (Estimate::default(), 1.0);
        for Node { estimate, owner, .. } in &self.nodes {
            all.read = all.read.max(estimate.read);
            all.is_materialized |= estimate.is_materialized;
            all.is_ordered |= estimate.is_ordered;
            all.is_audited |= estimate.is_audited;
            all.is_volatile |= estimate.is_volatile;
            all.is_projection = estimate.is_projection;
            all.has_few_rows = estimate.has_few_rows && self.nodes.len() == 1;
            share *= if owner.is_none() { estimate.kept / estimate.read } else { 1.0 };
        }
        all.is_projection &= self.block.sources.len() == 1 && self.terms.is_empty();
        Estimate { kept: all.read * share, ..all }
    }

    pub(super) fn table_named(&self, name: &str) -> Tables {
        match self.block.sources.iter().position(|source| source.alias == name) {
            Some(at) => 1 << at,
            None if self.context.varying_ctes.iter().any(|cte| cte == name) => OUTER | IMMOVABLE,
            None if (self.context.is_outer)(name) => OUTER,
            None => 0,
        }
    }

    /// The tables that an expression reads, and whether it reads any of them in a subquery.
    pub(super) fn reads(&self, sql: &Sql) -> (Tables, bool) {
        let (mut all, mut is_costly) = (if sql.has(Trait::Random) { IMMOVABLE } else { 0 }, false);
        for mention in sql.mentions() {
            let table = self.table_named(mention.name);
            all |= table;
            is_costly |= table != 0 && mention.is_in_subquery;
        }
        (all, is_costly)
    }

    pub(super) fn without_aliases(&self, sql: &Sql) -> Sql {
        if sql.has(Trait::Name) { sql.inline(self.context.result) } else { sql.clone() }
    }

    fn add_source(&mut self, at: usize, owner: Option<usize>, fixed: usize) {
        let Source { join, ref sql, mut estimate, is_pinned, .. } = self.block.sources[at];
        let (mut reads, _) = self.reads(&self.without_aliases(sql));
        reads &= if reads & OUTER == 0 { !IMMOVABLE } else { Tables::MAX };
        self.is_repeated |= reads & OUTER != 0;
        let expands = |node: &&mut Node| reads != 0 && reads & !node.tables == 0;
        if let Some(node) = self.nodes.iter_mut().find(expands)
            && node.owner.or(owner).is_none()
        {
            node.tables |= 1 << at;
            node.is_pinned |= is_pinned;
            node.estimate.read *= 4.0;
            node.estimate.kept *= 4.0;
            return;
        }
        // A common table expression may hide which tables the arguments of a function read.
        let hides_tables = reads & IMMOVABLE != 0 && self.block.sources.iter().any(|s| s.is_pinned);
        let may_move = join != Join::Cross && owner.is_none() && !hides_tables;
        // SQLite may not notice that a LEFT JOIN is inner.
        estimate.is_ordered |= may_move && join == Join::Left;
        let after = if may_move { fixed.min(at) } else { at };
        if estimate.read < MIN_ROWS {
            (estimate.read, estimate.kept) = (MIN_ROWS, MIN_ROWS);
        }
        self.nodes.push(Node {
            first: at,
            tables: 1 << at,
            needs: reads & (OUTER - 1) | ((1 << after) - 1),
            owner,
            is_lateral: reads != 0,
            is_pinned,
            estimate,
            ..Node::default()
        });
    }

    fn add_conditions(&mut self, conditions: &[Sql], owner: Option<usize>) {
        // A RIGHT or FULL JOIN would return the unmatched copies of a row.
        let allows_copies = self.block.sources.iter().all(|source| source.join <= Join::Left);
        for term in conditions.iter().flat_map(Sql::conjuncts) {
            self.add_term(term, owner);
            let implied = implied(term);
            if self.add_open_limit(term, owner).is_none() && term.compared().is_none() {
                let mut pending = vec![term];
                // No table can be searched by a range within an OR, a NOT or a CASE.
                while let Some(part) = pending.pop() {
                    if part.compared().is_some_and(|it| !it.comparison.is_equality()) {
                        self.add_unsorted_range(self.reads(&self.without_aliases(part)).0);
                    } else if *part.shape() != Shape::Query {
                        pending.extend(part.children());
                    }
                }
            }
            if let Some(compared) = null_safe_equality(term) {
                self.add_links(&compared, owner, false);
            } else if implied.is_empty() && allows_copies {
                self.add_alternatives(term, owner);
            }
            for compared in implied {
                self.add_links(compared, owner, term.compared().is_some());
            }
        }
    }

    /// Notes an inequality between these tables that compares all pairs of their rows.
    fn add_unsorted_range(&mut self, tables: Tables) {
        for node in self.nodes.iter_mut().filter(|node| node.tables & tables != 0) {
            node.unsorted_ranges |= tables & !node.tables;
        }
    }

    /// Recognizes `end IS NULL OR x < end` and `start IS NULL OR start < x`. Each implies an
    /// inequality once NULL is replaced by an extreme value, and either side can be searched by it.
    fn add_open_limit(&mut self, term: &Sql, owner: Option<usize>) -> Option<()> {
        let [left, right] = term.branches()?;
        let ([a], [b]) = (&left[..], &right[..]) else { return None };
        let (compared, test) = [(a, b), (b, a)].into_iter().find_map(|(range, test)| {
            Some((
                range.compared().filter(|it| it.is_direct && !it.comparison.is_equality())?,
                test,
            ))
        })?;
        let [Some(first), Some(second)] = compared.sortable else { return None };
        let limit = compared.sides.iter().position(|side| tests_null(test, side))?;
        let [smallest, largest] = match first.sort_type {
            sort_type if sort_type != second.sort_type => return None,
            SortType::Integer => ["-9223372036854775808", "9223372036854775807"],
            SortType::Real => ["-9e999", "9e999"],
            SortType::Date => ["'0000-00-00'", "'9999-12-31'"],
        };
        let lower = usize::from(!matches!(compared.comparison, Less | LessOrEqual));
        let sides = compared.sides.each_ref().map(|side| self.without_aliases(side));
        let is_end = |side: usize| side == limit && side != lower;
        let filled = [0, 1].map(|side| {
            call!("ifnull", &sides[side], if is_end(side) { largest } else { smallest })
        });
        for (side, Sortable { sort_type, is_converted }) in [first, second].into_iter().enumerate()
        {
            let (column, needs) = (&sides[side], self.reads(&sides[1 - side]).0);
            let Some(node) = self.node_of(self.reads(column).0, owner) else { continue };
            let node = &mut self.nodes[node];
            let is_column = is_converted || column.as_column().is_some();
            if !is_column
                || needs == 0
                || needs & node.tables != 0
                || node.bounds.len() >= MAX_LINKS
            {
                continue;
            }
            let bound = |own: &Sql, needs_value| Bound {
                own: own.clone(),
                needs,
                sort_type,
                is_upper: side == lower,
                probe: filled[1 - side].clone(),
                is_open: true,
                needs_value,
                is_stored: false,
                is_computed: false,
            };
            node.bounds.push(bound(&filled[side], false));
            node.bounds.extend((side != limit).then(|| bound(column, true)));
        }
        Some(())
    }

    /// The node that has all these tables, if a condition with this owner restricts it.
    pub(super) fn node_of(&self, tables: Tables, owner: Option<usize>) -> Option<usize> {
        self.nodes.iter().position(|n| tables != 0 && tables & !n.tables == 0 && n.owner == owner)
    }

    fn add_term(&mut self, sql: &Sql, owner: Option<usize>) {
        let is_equality = sql.compared().map_or(sql.has(Trait::In), |it| it.comparison == Equal);
        let sql = self.without_aliases(sql);
        let (reads, is_costly) = self.reads(&sql);
        self.is_repeated |= reads & OUTER != 0;
        let keeps_all_rows = owner.is_some_and(|at| self.block.sources[at].join > Join::Left);
        let own = self.node_of(reads, owner).filter(|_| !is_costly && !keeps_all_rows);
        // A lookup would check rows that the join never reaches, or that a subquery excludes later.
        let must_wait =
            sql.has(Trait::Check) || sql.has(Trait::Fallible) && self.block.tests_subqueries();
        let (filters, prefilters) = if must_wait { (None, own) } else { (own, None) };
        let is_hint = sql.function() == Some(HINT);
        let mut index = if is_hint { Index::Selective } else { Index::None };
        for column in sql.mentions().iter().filter_map(|mention| mention.sql.as_column()) {
            let Some(node) = self.node_of(self.table_named(&column.table), owner) else { continue };
            let found = column.info.facts.index;
            self.nodes[node].may_use_index |= own.is_none() && found != Index::None;
            index = index.max(found);
        }
        if let Some(node) = own {
            let share = match (is_equality || is_hint, index) {
                (true, Index::Selective | Index::Unique) => 0.001,
                (true, _) => 0.1,
                (false, _) => 0.4,
            };
            let estimate = &mut self.nodes[node].estimate;
            estimate.kept *= share;
            if index != Index::None {
                estimate.read = (estimate.read * share).max(1.0);
            }
        }
        self.terms.push(Term { sql, owner, filters, prefilters });
    }

    /// The conditions that restrict a node's rows before any join.
    pub(super) fn own_conditions(&self, node: usize) -> Vec<Sql> {
        let own = self.terms.iter().filter_map(|term| match term {
            Term { filters, sql, .. } if *filters == Some(node) => Some(sql.clone()),
            Term { prefilters, sql, .. } if *prefilters == Some(node) => tried(sql),
            _ => None,
        });
        own.collect()
    }

    /// Tables see a comparison only if it `is_term` by itself.
    fn add_links(&mut self, compared: &Compared, owner: Option<usize>, is_term: bool) {
        let Compared {
            sides: [left, right],
            comparison,
            is_direct,
            is_by_value,
            sortable,
            order,
            ..
        } = compared;
        // In a RIGHT or FULL JOIN, SQLite checks some conditions again with its own operator.
        let is_exact = is_term
            && *is_by_value
            && *comparison == Equal
            && self.block.sources.iter().all(|source| source.join <= Join::Left);
        let replaces = is_exact.then_some(self.terms.len() - 1);
        let id = JoinKey { block: self.context.block, term: self.terms.len() - 1 };
        for (own, comparison, probe, sortable) in [
            (left, comparison, right, sortable[0]),
            (right, &comparison.mirrored(), left, sortable[1]),
        ] {
            let (own, probe) = (self.without_aliases(own), self.without_aliases(probe));
            let (reads, (needs, is_costly)) = (self.reads(&own), self.reads(&probe));
            let Some(node) = self.node_of(reads.0, owner) else {
                // No table can be searched by an operand such as `a.at - b.at`.
                self.add_unsorted_range(if comparison.is_equality() { 0 } else { reads.0 });
                continue;
            };
            let column = own.as_column().filter(|_| *is_direct && is_term).map(|it| it.info);
            let index = column.filter(|_| *comparison == Equal).map(|column| column.facts.index);
            let is_stored = column.is_some_and(|it| it.facts.evaluation == Evaluation::Stored);
            let sortable =
                sortable.filter(|it| column.is_some() || it.is_converted && *is_direct && is_term);
            let (node, index) = (&mut self.nodes[node], index.unwrap_or_default());
            let is_table = node.tables.is_power_of_two() && owner.is_none();
            node.is_single |= needs == 0 && index == Index::Unique && is_table;
            if needs == 0 || needs & node.tables != 0 {
                continue;
            }
            if matches!(comparison, Equal | Is) && node.keys.len() < MAX_LINKS {
                let (matches_null, is_costly) = (*comparison == Is, is_costly || reads.1);
                let link = Link { own, probe, needs, matches_null, replaces, index, is_costly, id };
                node.keys.push(link);
            } else if !comparison.is_equality() {
                let is_computed = sortable.is_none();
                let order = order.filter(|_| is_term && !reads.1 && !is_costly);
                let sort_type = sortable.map(|it| it.sort_type).or(order);
                let sort_type = sort_type.filter(|_| node.bounds.len() < MAX_LINKS);
                node.unsorted_ranges |= if is_computed || sort_type.is_none() { needs } else { 0 };
                let Some(sort_type) = sort_type else { continue };
                // A computed number may be an integer or a real. Rounding keeps the order.
                let is_rounded = is_computed && sort_type == SortType::Real;
                let [own, probe] =
                    [own, probe].map(|sql| if is_rounded { sql.cast("REAL") } else { sql });
                node.bounds.push(Bound {
                    own,
                    needs,
                    sort_type,
                    is_upper: matches!(comparison, Less | LessOrEqual),
                    probe,
                    is_open: is_computed,
                    needs_value: false,
                    is_stored,
                    is_computed,
                });
            }
        }
    }
}

/// The comparisons that hold whenever a term does.
fn implied(term: &Sql) -> Vec<&Compared> {
    let Some(branches) = term.branches() else { return Vec::from_iter(term.compared()) };
    let [mut left, right] = branches.map(|terms| {
        let is_key = |c: &&Compared| c.comparison == Equal && c.sides.iter().all(Sql::has_mentions);
        Vec::from_iter(terms.into_iter().flat_map(implied).filter(is_key).take(8))
    });
    let is_same = |[a, b]: &[Sql; 2], [c, d]: &[Sql; 2]| (a, b) == (c, d) || (a, b) == (d, c);
    left.retain(|a| right.iter().any(|b| is_same(&a.sides, &b.sides)));
    left
}

/// Whether it returns the value of a written form, which is NULL exactly if that form is.
fn opens_written_form(sql: &Sql) -> bool {
    let names = ["kimberlite_from_written", "kimberlite_worded", "kimberlite_distinguished"];
    sql.function().is_some_and(|name| names.contains(&name))
}

/// Whether a term is `value IS NULL`.
fn tests_null(term: &Sql, value: &Sql) -> bool {
    let null = Sql::leaf(Shape::Literal("NULL".into()));
    *term == sql!("({} ISNULL)", value) || *term == value.infix("IS", null)
}

/// Recognizes `x = y OR x IS NULL AND y IS NULL`, which has the key of `x IS y`.
fn null_safe_equality(term: &Sql) -> Option<Compared> {
    let [left, right] = term.branches()?;
    let (([equality], nulls) | (nulls, [equality])) = (&left[..], &right[..]) else { return None };
    let compared = equality.compared().filter(|compared| compared.comparison == Equal)?;
    // A conversion keeps NULL, so the test may be on the operand inside it.
    let is_tested = |value: &Sql| nulls.iter().any(|term| tests_null(term, value));
    let is_null = |(side, operand): (&Sql, &Sql)| {
        let is_key = side.function() == Some("kimberlite_decimal_key");
        let inner = if is_key { &side.children()[0] } else { side };
        is_tested(inner) || opens_written_form(side) && is_tested(operand)
    };
    let are_null = compared.sides.iter().zip(&compared.operands).all(is_null);
    are_null.then(|| Compared { comparison: Is, ..compared.clone() })
}

//! Finds keys in conditions such as `a.email = b.email OR a.phone = b.phone`, of which any one may
//! match. A lookup stores a row once for each of them, and is probed with all of them.

use super::graph::{Alternatives, Graph, Tables};
use crate::interface::Comparison::Equal;
use crate::interface::Index;
use crate::tree::{Sql, sql};

/// Bounds the copies of a row.
pub(crate) const MAX_ALTERNATIVES: usize = 8;

/// One way in which a condition can hold: all of these do.
#[derive(Default)]
struct Branch {
    equalities: Vec<[Sql; 2]>,
    terms: Vec<Sql>,
}

impl Graph<'_> {
    pub(super) fn add_alternatives(&mut self, term: &Sql, owner: Option<usize>) {
        let membership = term.membership();
        if membership.is_none() && term.branches().is_none() {
            return;
        }
        let query = membership.and_then(|m| m.query.as_ref()).map(|sql| self.without_aliases(sql));
        let (tables, _) = self.reads(&self.without_aliases(term));
        let mut branches = Vec::new();
        self.add_branches(&[term], query.is_some(), &mut branches);
        if branches.len() > MAX_ALTERNATIVES {
            return;
        }
        let mut all = Vec::new();
        for (at, node) in self.nodes.iter().enumerate() {
            if node.owner == owner && node.tables & tables != 0 {
                let found = self.alternatives(node.tables, &branches, query.as_ref());
                all.extend(found.map(|found| (at, found)));
            }
        }
        // SQLite combines a table's own indexes itself, which a lookup on either side prevents.
        if !all.iter().any(|(_, found)| found.keys.iter().all(|[own, _]| has_index(own))) {
            all.into_iter().for_each(|(at, found)| self.nodes[at].alternatives.push(found));
        } else {
            let joined = self.nodes.iter_mut().filter(|node| node.tables & tables != 0);
            joined.for_each(|node| node.has_indexed_alternatives = true);
        }
    }

    fn add_branches(&self, terms: &[&Sql], allows_query: bool, all: &mut Vec<Branch>) {
        let resolved = |sides: &[Sql; 2]| sides.each_ref().map(|sql| self.without_aliases(sql));
        if let [only] = terms {
            if let Some(membership) =
                only.membership().filter(|m| allows_query || m.query.is_none())
            {
                for sides in &membership.pairs {
                    all.push(Branch { equalities: vec![resolved(sides)], terms: Vec::new() });
                }
                return;
            } else if let Some(branches) = only.branches() {
                branches.iter().for_each(|terms| self.add_branches(terms, false, all));
                return;
            }
        }
        let mut branch = Branch::default();
        // A branch's further terms are checked, but not used to find rows.
        for term in terms.iter().take(MAX_ALTERNATIVES) {
            let equality = term.compared().filter(|c| c.comparison == Equal);
            branch.equalities.extend(equality.map(|equality| resolved(&equality.sides)));
            branch.terms.push(self.without_aliases(term));
        }
        all.push(branch);
    }

    /// The keys of the node with these tables, if every branch has one.
    fn alternatives(
        &self,
        tables: Tables,
        branches: &[Branch],
        query: Option<&Sql>,
    ) -> Option<Alternatives> {
        let is_own = |sql: &Sql| {
            let (reads, is_costly) = self.reads(sql);
            reads != 0 && reads & !tables == 0 && !is_costly
        };
        let is_probe = |sql: &Sql| self.reads(sql).0 & tables == 0;
        let mut needs = query.map_or(0, |sql| self.reads(sql).0);
        let (mut keys, mut is_join) = (Vec::new(), needs != 0);
        for Branch { equalities, terms } in branches {
            let pairs = equalities.iter().flat_map(|[a, b]| [(a, b), (b, a)]);
            let pairs = pairs.filter(|(own, probe)| is_own(own) && is_probe(probe));
            let (own, probes): (Vec<_>, Vec<_>) =
                pairs.map(|(a, b)| (a.clone(), b.clone())).unzip();
            is_join |= probes.iter().any(|probe| self.reads(probe).0 != 0);
            let key = match own.is_empty() {
                true => [vec![key_of_terms(terms, &is_own)], vec![key_of_terms(terms, &is_probe)]],
                false => [own, probes],
            };
            if key[0] == key[1] {
                return None;
            }
            needs = key[1].iter().fold(needs, |needs, probe| needs | self.reads(probe).0);
            keys.push(key);
        }
        is_join.then_some(Alternatives { keys, query: query.cloned(), needs })
    }
}

/// Whether any of these expressions is an indexed column.
fn has_index(list: &[Sql]) -> bool {
    list.iter().filter_map(Sql::as_column).any(|it| it.info.facts.index >= Index::Selective)
}

/// A key that is NULL unless the selected terms hold, for a branch such as `b.ward IS NULL`.
fn key_of_terms(terms: &[Sql], selects: &dyn Fn(&Sql) -> bool) -> Sql {
    let terms: Vec<Sql> = terms.iter().filter(|term| selects(term)).cloned().collect();
    match terms.is_empty() {
        true => "1".into(),
        false => sql!("CASE WHEN {} THEN 1 END", Sql::balanced(&terms, "AND")),
    }
}

//! Chooses commands, and predicts what the programs must report.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::EVENTS;
use super::aged_database::is_for;
use super::service::{Kind, Totals, amount};

/// Work that both programs get.
pub struct Turn {
    pub line: String,
    /// The number of commands.
    pub count: usize,
    pub expected: Totals,
}

pub struct Turns {
    aggregates: usize,
    /// The number of commands so far, by table and aggregate.
    appended: HashMap<(&'static str, usize), usize>,
    /// The number of random choices so far.
    draws: u64,
}

impl Turns {
    /// Each kind of command gets its own aggregates.
    pub fn new(aggregates: usize) -> Turns {
        Turns { aggregates, appended: HashMap::new(), draws: 0 }
    }

    /// Commands for random aggregates. These are distinct, so that no callers conflict.
    pub fn commands(&mut self, kind: Kind, callers: usize, count: usize) -> Turn {
        let (mut line, mut expected) = (format!("{} {callers}", kind.word()), Totals::default());
        let mut chosen = HashSet::new();
        while chosen.len() < count {
            self.draws += 1;
            let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(self.draws);
            let aggregate = random as usize % self.aggregates;
            if is_for(kind, aggregate) && chosen.insert(aggregate) {
                let appended = self.appended.entry((kind.table(), aggregate)).or_default();
                expected.events += EVENTS + *appended;
                expected.amount += balance(aggregate, EVENTS + *appended);
                *appended += 1;
                line += &format!(" {aggregate}");
            }
        }
        Turn { line, count, expected }
    }
}

fn balance(aggregate: usize, events: usize) -> usize {
    (0..events).map(|version| amount(aggregate, version)).sum()
}

//! Chooses commands, and predicts what the programs must report.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

use super::service::{Kind, Totals, amount};
use super::workload::EVENTS;

/// Work that both programs get.
pub struct Turn {
    pub line: String,
    /// The number of commands, or of events in a catch-up.
    pub count: usize,
    pub expected: Totals,
}

pub struct Turns {
    aggregates: Range<usize>,
    /// Whether a kind of command works on an aggregate.
    is_for: fn(Kind, usize) -> bool,
    /// The number of commands so far, by table and aggregate.
    pub appended: HashMap<(&'static str, usize), usize>,
    /// The number of random choices so far.
    draws: u64,
}

impl Turns {
    pub fn new(aggregates: Range<usize>) -> Turns {
        Turns { aggregates, is_for: |_, _| true, appended: HashMap::new(), draws: 0 }
    }

    /// Gives each kind of command its own aggregates.
    pub fn among(self, is_for: fn(Kind, usize) -> bool) -> Turns {
        Turns { is_for, ..self }
    }

    /// Commands for random aggregates. These are distinct, so that no callers conflict.
    pub fn commands(&mut self, kind: Kind, callers: usize, count: usize) -> Turn {
        let (mut line, mut expected) = (format!("{} {callers}", kind.word()), Totals::default());
        let mut chosen = HashSet::new();
        while chosen.len() < count {
            self.draws += 1;
            let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(self.draws);
            let aggregate = self.aggregates.start + random as usize % self.aggregates.len();
            if (self.is_for)(kind, aggregate) && chosen.insert(aggregate) {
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

pub fn balance(aggregate: usize, events: usize) -> usize {
    (0..events).map(|version| amount(aggregate, version)).sum()
}

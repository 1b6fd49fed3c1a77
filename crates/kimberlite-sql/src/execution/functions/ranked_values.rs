//! A multiset of numbers that finds the value at a slowly moving rank in logarithmic time.

use std::cmp::Ordering;
use std::collections::btree_map::{BTreeMap, Entry};

/// An upper bound on the memory per entry, reached when all B-tree nodes are minimally filled.
const ENTRY_BYTES: usize = 48;

/// The values, split at the rank that was last requested.
#[derive(Default)]
pub(super) struct RankedValues {
    /// No value here is greater than any in `upper`.
    lower: Multiset,
    upper: Multiset,
}

impl RankedValues {
    pub(super) fn len(&self) -> usize {
        self.lower.len + self.upper.len
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.lower.counts.len() + self.upper.counts.len()) * ENTRY_BYTES
    }

    pub(super) fn insert(&mut self, value: f64) {
        self.side_of(Key(value)).insert(Key(value));
    }

    pub(super) fn remove(&mut self, value: f64) {
        self.side_of(Key(value)).remove(Key(value));
    }

    fn side_of(&mut self, key: Key) -> &mut Multiset {
        if Some(key) <= self.lower.last() { &mut self.lower } else { &mut self.upper }
    }

    /// Moves the split to just after a zero-based rank, one value at a time.
    pub(super) fn seek(&mut self, rank: usize) {
        while self.lower.len > rank + 1
            && let Some(key) = self.lower.last()
        {
            self.lower.remove(key);
            self.upper.insert(key);
        }
        while self.lower.len <= rank
            && let Some(key) = self.upper.first()
        {
            self.upper.remove(key);
            self.lower.insert(key);
        }
    }

    /// The value at that rank, and the next one.
    pub(super) fn at_split(&self) -> Option<(f64, Option<f64>)> {
        Some((self.lower.last()?.0, self.upper.first().map(|key| key.0)))
    }
}

#[derive(Default)]
struct Multiset {
    counts: BTreeMap<Key, usize>,
    len: usize,
}

impl Multiset {
    fn first(&self) -> Option<Key> {
        self.counts.first_key_value().map(|(key, _)| *key)
    }

    fn last(&self) -> Option<Key> {
        self.counts.last_key_value().map(|(key, _)| *key)
    }

    fn insert(&mut self, key: Key) {
        *self.counts.entry(key).or_default() += 1;
        self.len += 1;
    }

    fn remove(&mut self, key: Key) {
        let Entry::Occupied(mut count) = self.counts.entry(key) else { return };
        self.len -= 1;
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
    }
}

/// A totally ordered `f64`.
#[derive(Clone, Copy)]
struct Key(f64);

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

//! Counts a stream's events by their value at one JSON path.
//!
//! To group rows, SQLite sorts them all. If a statement uses nothing but the path itself, the rows
//! of a group are identical: one scan counts them, and the table returns them group by group, in
//! the order in which SQLite would sort them.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::execution::json::JsonScalar;

/// With more groups or longer values, SQLite has to sort.
const MAX_GROUPS: usize = 10_000;
const MAX_BYTES: usize = 1 << 20;
/// What a group takes besides its value.
const GROUP_BYTES: usize = 256;

/// Counts the rows of each value.
#[derive(Default)]
pub(crate) struct GroupCounter {
    /// The group of each value by its JSON text; numbers and strings can be written in several
    /// ways.
    by_text: HashMap<Box<[u8]>, usize>,
    groups: Vec<ValueGroup>,
    by_scalar: HashMap<JsonScalar, usize>,
    bytes: usize,
    /// The group of the last value, because neighbours are often equal.
    last: Option<usize>,
}

/// Rows with the same value.
struct ValueGroup {
    scalar: JsonScalar,
    /// The JSON text of the first of them.
    value: Box<[u8]>,
    rows: u64,
}

impl GroupCounter {
    /// Counts a value of strict JSON, or an empty one for a row without a value. `None` if there
    /// are too many groups, or for a value that only SQLite reads.
    pub(crate) fn count(&mut self, value: &[u8]) -> Option<()> {
        if let Some(group) = self.last.and_then(|last| self.groups.get_mut(last))
            && *group.value == *value
        {
            group.rows += 1;
            return Some(());
        }
        let group = match self.by_text.get(value) {
            Some(group) => *group,
            None => self.add(value)?,
        };
        self.groups[group].rows += 1;
        self.last = Some(group);
        Some(())
    }

    fn add(&mut self, value: &[u8]) -> Option<usize> {
        // The value is kept as text and as a scalar, each in a table and in its group.
        self.bytes += 4 * value.len();
        if self.by_text.len() >= MAX_GROUPS || self.bytes > MAX_BYTES {
            return None;
        }
        let scalar = JsonScalar::of(value)?;
        let group = match self.by_scalar.entry(scalar) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                let scalar = new.key().clone();
                self.groups.push(ValueGroup { scalar, value: value.into(), rows: 0 });
                *new.insert(self.groups.len() - 1)
            }
        };
        self.by_text.insert(value.into(), group);
        Some(group)
    }

    /// About how many bytes this takes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.by_text.len() * GROUP_BYTES
    }

    /// The groups in SQLite's order of their values.
    pub(crate) fn finish(self, descends: bool) -> GroupedRows {
        let mut groups = self.groups;
        groups.sort_unstable_by(|a, b| match descends {
            false => a.scalar.cmp(&b.scalar),
            true => b.scalar.cmp(&a.scalar),
        });
        let left = groups.first().map_or(0, |group| group.rows);
        GroupedRows { groups, at: 0, left }
    }
}

/// The rows of all groups, one after the other.
pub(crate) struct GroupedRows {
    groups: Vec<ValueGroup>,
    at: usize,
    /// How many rows of the current group are left, including the current one.
    left: u64,
}

impl GroupedRows {
    /// Goes to the next row.
    pub(crate) fn advance(&mut self) {
        self.left = self.left.saturating_sub(1);
        if self.left == 0 {
            self.at += 1;
            self.left = self.groups.get(self.at).map_or(0, |group| group.rows);
        }
    }

    /// The JSON text of the current row's value; empty if it has none.
    pub(crate) fn value(&self) -> &[u8] {
        self.groups.get(self.at).map_or(&[], |group| &group.value)
    }
}

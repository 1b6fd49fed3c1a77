//! A sliding window over one attribute of a stream's events, searchable by value.

use std::collections::VecDeque;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::ops::Range;
use std::sync::LazyLock;

use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::{Attribute, Error, ErrorCode};

/// A 96-bit hash of an attribute's value. Its key is random, so callers cannot construct
/// collisions. A collision could only reject a write, never admit one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ValueHash([u32; 3]);

impl ValueHash {
    /// The event lacks the attribute.
    pub(crate) const ABSENT: ValueHash = ValueHash([0; 3]);

    pub(crate) fn of(value: &[u8]) -> ValueHash {
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        if value.is_empty() {
            return ValueHash::ABSENT;
        }
        let mut hasher = KEY.build_hasher();
        hasher.write(value);
        let low = hasher.finish();
        hasher.write_u8(0xff);
        ValueHash([low as u32, (low >> 32) as u32, hasher.finish() as u32 | 1])
    }

    /// One hash for each of a section's `count` events.
    pub(crate) fn of_column(
        section: AttributeSection<'_>,
        attribute: Attribute,
        count: u32,
    ) -> Result<Vec<ValueHash>, Error> {
        Ok(column_values(section, attribute, count)?.into_iter().map(ValueHash::of).collect())
    }
}

/// One value for each of a section's `count` events; empty where an event has none.
pub(crate) fn column_values(
    section: AttributeSection<'_>,
    attribute: Attribute,
    count: u32,
) -> Result<Vec<&[u8]>, Error> {
    let Some(column) = section.column(attribute) else { return Ok(vec![&[]; count as usize]) };
    let mut values = Vec::with_capacity(count as usize);
    values.extend(column);
    if values.len() != count as usize {
        return Err(Error::new(ErrorCode::Corruption, "a block's attribute column is malformed"));
    }
    Ok(values)
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: ValueHash,
    /// The distance to the previous event in the same bucket; 0 for none.
    previous: u32,
}

/// A hash table whose buckets are chained from newer to older events. A chain ends where it leaves
/// the window, so sliding deletes nothing from the table.
#[derive(Debug)]
pub(crate) struct ValueWindow {
    start: u64,
    max_events: usize,
    /// The window grows beyond `max_events` rather than drop this offset.
    pub(super) keep_from: u64,
    slots: VecDeque<Slot>,
    /// One more than the newest offset in each bucket, or 0. The length is a power of two.
    buckets: Vec<u64>,
}

impl ValueWindow {
    /// An empty window at an offset.
    pub(crate) fn new(start: u64, max_events: u32) -> ValueWindow {
        ValueWindow {
            start,
            max_events: max_events as usize,
            keep_from: u64::MAX,
            slots: VecDeque::new(),
            buckets: vec![0],
        }
    }

    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    pub(crate) fn end(&self) -> u64 {
        self.start + self.slots.len() as u64
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slots.capacity() * size_of::<Slot>() + self.buckets.len() * size_of::<u64>()
    }

    /// Adds the next event.
    pub(crate) fn push(&mut self, hash: ValueHash) {
        while self.slots.len() >= self.max_events && self.start < self.keep_from {
            self.slots.pop_front();
            self.start += 1;
        }
        self.reserve();
        self.slots.push_back(Slot { hash, previous: 0 });
        if self.slots.len() > 2 * self.buckets.len() {
            self.reindex();
        } else {
            self.link(self.slots.len() - 1);
        }
    }

    /// Forgets the values of these events. Their slots stay in the buckets' chains.
    pub(super) fn forget(&mut self, offsets: &Range<u64>) {
        for offset in offsets.start.max(self.start)..offsets.end.min(self.end()) {
            self.slots[(offset - self.start) as usize].hash = ValueHash::ABSENT;
        }
    }

    fn reindex(&mut self) {
        self.buckets = vec![0; self.slots.len().div_ceil(2).next_power_of_two()];
        (0..self.slots.len()).for_each(|index| self.link(index));
    }

    /// The offsets with this value, newest first.
    pub(crate) fn offsets(&self, hash: ValueHash) -> impl Iterator<Item = u64> + '_ {
        let newest = self.buckets[self.bucket(hash)].checked_sub(self.start + 1);
        let chain = std::iter::successors(newest.map(|index| index as usize), |&index| {
            let distance = self.slots[index].previous as usize;
            index.checked_sub(distance).filter(|_| distance > 0)
        });
        chain.filter(move |&index| self.slots[index].hash == hash).map(|i| self.start + i as u64)
    }

    /// The offsets and values, oldest first.
    pub(crate) fn values(&self) -> impl Iterator<Item = (u64, ValueHash)> + '_ {
        (self.start..).zip(self.slots.iter().map(|slot| slot.hash))
    }

    fn bucket(&self, hash: ValueHash) -> usize {
        hash.0[0] as usize & (self.buckets.len() - 1)
    }

    fn link(&mut self, index: usize) {
        let hash = self.slots[index].hash;
        if hash != ValueHash::ABSENT {
            let (bucket, after) = (self.bucket(hash), self.start + index as u64 + 1);
            let older = std::mem::replace(&mut self.buckets[bucket], after);
            self.slots[index].previous =
                if older > self.start { (after - older) as u32 } else { 0 };
        }
    }

    /// Doubles the capacity if necessary, but exceeds the window's size only in small steps.
    fn reserve(&mut self) {
        let len = self.slots.len();
        if len == self.slots.capacity() {
            let room = if len < self.max_events { self.max_events - len } else { len.div_ceil(16) };
            self.slots.reserve_exact(len.max(4).min(room));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A window that starts late, grows and slides finds what a linear search finds.
    #[test]
    fn matches_a_linear_search() {
        let hash =
            |n: u64| if n == 0 { ValueHash::ABSENT } else { ValueHash::of(&n.to_le_bytes()) };
        let all: Vec<ValueHash> = (0..300).map(|n| hash(n * n / 7 % 23)).collect();
        for start in [0, 1, 20, 49, 50, 120] {
            let mut window = ValueWindow::new(start as u64, 50);
            window.push(all[start]);
            for last in start + 1..all.len() {
                window.push(all[last]);
                for wanted in (1..24).map(hash) {
                    let expected = (start..=last).rev().take(50).filter(|at| all[*at] == wanted);
                    assert!(window.offsets(wanted).eq(expected.map(|at| at as u64)));
                }
            }
            assert!(window.bytes() <= 50 * 24);
        }
    }
}

//! The result of a search by event time, as the footer cache stores it.

use std::ops::Range;

/// A bit for each block of a segment.
#[derive(Debug, Default)]
pub(super) struct TimeMatches(Vec<u64>);

impl TimeMatches {
    pub(super) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<u64>()
    }

    pub(super) fn insert(&mut self, number: u32) {
        let word = number as usize / 64;
        self.0.resize(self.0.len().max(word + 1), 0);
        self.0[word] |= 1 << (number % 64);
    }

    pub(super) fn contains(&self, number: u32) -> bool {
        self.0.get(number as usize / 64).is_some_and(|word| (word >> (number % 64)) & 1 == 1)
    }

    /// The first `limit` matches from one end of `numbers`, in ascending order.
    pub(super) fn among(&self, numbers: &Range<u32>, limit: usize, backwards: bool) -> Vec<u32> {
        let mut rest = numbers.start..numbers.end.min(64 * self.0.len() as u32);
        let mut found = Vec::new();
        while found.len() < limit
            && let Some(number) = if backwards { rest.next_back() } else { rest.next() }
        {
            match self.0[number as usize / 64] {
                0 if backwards => rest.end = number & !63,
                0 => rest.start = (number | 63) + 1,
                _ => found.extend(self.contains(number).then_some(number)),
            }
        }
        if backwards {
            found.reverse();
        }
        found
    }
}

//! Finds the next interval that reaches a value, without visiting those that end before it.

/// How many entries of one level an entry of the next summarizes.
const FANOUT: usize = 16;

/// A tree of maxima. The first level has the latest end of each row or page.
#[derive(Default)]
pub(super) struct IntervalEnds {
    levels: Vec<Vec<i64>>,
}

impl IntervalEnds {
    /// An upper bound on the memory for each row or page.
    pub(super) const ENTRY_BYTES: usize = 9;

    pub(super) fn new(ends: Vec<i64>) -> IntervalEnds {
        let mut levels = vec![ends];
        while let Some(last) = levels.last().filter(|last| last.len() > FANOUT) {
            let latest = |group: &[i64]| group.iter().copied().fold(i64::MIN, i64::max);
            levels.push(last.chunks(FANOUT).map(latest).collect());
        }
        IntervalEnds { levels }
    }

    /// The first entry from `start` on that ends at or after `min_end`, or else the number of
    /// entries.
    pub(super) fn next(&self, start: usize, min_end: i64) -> usize {
        self.search(0, start, min_end)
    }

    fn search(&self, level: usize, start: usize, min_end: i64) -> usize {
        let Some(ends) = self.levels.get(level) else { return start };
        let in_group = |first: usize| {
            (first..ends.len().min((first / FANOUT + 1) * FANOUT)).find(|at| ends[*at] >= min_end)
        };
        let in_later = || in_group(self.search(level + 1, start / FANOUT + 1, min_end) * FANOUT);
        in_group(start).or_else(in_later).unwrap_or(ends.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At every size around a new level, the tree finds what a scan finds.
    #[test]
    fn a_search_equals_a_scan() {
        for count in [0, 1, 16, 17, 256, 257, 700] {
            let ends = Vec::from_iter((0..count).map(|n| (n * n * 31 % 701) as i64));
            let tree = IntervalEnds::new(ends.clone());
            for (start, min_end) in (0..=count).flat_map(|n| [0, 650, 699, 701].map(|end| (n, end)))
            {
                let expected = (start..count).find(|at| ends[*at] >= min_end).unwrap_or(count);
                assert_eq!(tree.next(start, min_end), expected, "{count} {start} {min_end}");
            }
        }
    }
}

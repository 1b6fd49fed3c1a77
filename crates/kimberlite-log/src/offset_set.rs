//! A set of offsets, stored as ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use kimberlite_wire::codec::{DecodeError, Field, Reader};

/// Maps the start of each range to its end. Ranges are not empty and do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSet(BTreeMap<u64, u64>);

impl OffsetSet {
    /// Every offset.
    pub fn all() -> OffsetSet {
        OffsetSet(BTreeMap::from([(0, u64::MAX)]))
    }

    /// The number of offsets.
    pub fn count(&self) -> u64 {
        self.ranges().map(|range| range.end - range.start).sum()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn insert(&mut self, mut range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        while let Some((&start, &end)) = self.0.range(..=range.end).next_back()
            && end >= range.start
        {
            self.0.remove(&start);
            range = range.start.min(start)..range.end.max(end);
        }
        self.0.insert(range.start, range.end);
    }

    pub fn remove(&mut self, range: Range<u64>) {
        while let Some((&start, &end)) = self.0.range(..range.end).next_back()
            && end > range.start
            && !range.is_empty()
        {
            self.0.remove(&start);
            self.insert(start..range.start);
            self.insert(range.end..end);
        }
    }

    /// The intersection with a range, in ascending order.
    #[inline]
    pub fn within(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let Range { start: low, end: high } = range;
        let first = self.0.range(..=low).next_back().map_or(low, |(start, _)| *start);
        let near = self.0.range(first..high.max(first));
        near.map(move |(start, end)| low.max(*start)..high.min(*end)).filter(|r| !r.is_empty())
    }

    /// The last part of the intersection with a range.
    pub fn last_within(&self, range: Range<u64>) -> Option<Range<u64>> {
        let (start, end) = self.0.range(..range.end).next_back()?;
        Some(range.start.max(*start)..range.end.min(*end)).filter(|part| !part.is_empty())
    }

    /// The whole range that contains an offset.
    pub fn range_at(&self, offset: u64) -> Option<Range<u64>> {
        let (start, end) = self.0.range(..=offset).next_back()?;
        (offset < *end).then_some(*start..*end)
    }

    /// Returns the first consecutive offsets of `rest` that are not in the set, or if `backwards`
    /// the last ones, and leaves those beyond them in `rest`. Empty if there are none.
    pub fn take_outside(&self, rest: &mut Range<u64>, backwards: bool) -> Range<u64> {
        let Range { start: low, end: high } = *rest;
        if low >= high {
            return high..high;
        }
        if backwards {
            let end = self.range_at(high - 1).map_or(high, |range| range.start.max(low));
            rest.end = self.last_within(low..end).map_or(low, |range| range.end);
            return rest.end..end;
        }
        let start = self.range_at(low).map_or(low, |range| range.end.min(high));
        rest.start = self.within(start..high).next().map_or(high, |range| range.start);
        start..rest.start
    }

    #[inline]
    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    #[inline]
    pub fn covers(&self, range: Range<u64>) -> bool {
        self.0.range(..=range.start).next_back().is_some_and(|(_, end)| range.end <= *end)
    }

    #[inline]
    pub fn contains(&self, offset: u64) -> bool {
        self.covers(offset..offset + 1)
    }
}

impl FromIterator<Range<u64>> for OffsetSet {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> OffsetSet {
        let mut set = OffsetSet::default();
        ranges.into_iter().for_each(|range| set.insert(range));
        set
    }
}

impl Field for OffsetSet {
    fn put(&self, out: &mut Vec<u8>) {
        (self.0.len() as u64).put(out);
        self.0.iter().flat_map(|(start, end)| [start, end]).for_each(|offset| offset.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<OffsetSet, DecodeError> {
        (0..u64::take(reader)?).map(|_| Ok(u64::take(reader)?..u64::take(reader)?)).collect()
    }
}

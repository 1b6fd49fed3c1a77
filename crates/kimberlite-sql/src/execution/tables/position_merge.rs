//! Merges the streams of `_events` by position, so that a statement with a LIMIT reads only the
//! blocks that it returns.
//!
//! A stream starts with a bound that is known in memory. Its index is consulted only once that
//! bound comes first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::Error;

use crate::execution::PositionedTable;

/// The order of streams within one position.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum TieOrder {
    Creation,
    Name,
}

pub(super) struct PositionMerge {
    backwards: bool,
    /// Each stream's id, and its remaining events once it has been opened.
    streams: Vec<(u64, Option<Range<u64>>)>,
    /// A lower bound on each stream's next [key](PositionMerge::key), and its index in `streams`.
    order: BinaryHeap<Reverse<(u64, usize)>>,
}

impl PositionMerge {
    /// `spans` are the streams in ascending tie order, with the positions that each may have.
    pub(super) fn new(
        mut spans: Vec<(u64, Range<u64>)>,
        positions: &Range<u64>,
        backwards: bool,
    ) -> PositionMerge {
        let mut merge = PositionMerge { backwards, streams: Vec::new(), order: BinaryHeap::new() };
        if backwards {
            spans.reverse();
        }
        for (stream_id, span) in spans {
            let span = span.start.max(positions.start)..span.end.min(positions.end);
            if !span.is_empty() {
                merge.order.push(Reverse((merge.key(merge.first_of(&span)), merge.streams.len())));
                merge.streams.push((stream_id, None));
            }
        }
        merge
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.streams[..]) + size_of_val(self.order.as_slice())
    }

    /// Converts between positions and keys, which ascend in either direction.
    fn key(&self, position: u64) -> u64 {
        if self.backwards { !position } else { position }
    }

    fn first_of(&self, range: &Range<u64>) -> u64 {
        if self.backwards { range.end - 1 } else { range.start }
    }

    /// Removes the stream that may have the next event, and returns its slot and its id.
    pub(super) fn pop(&mut self) -> Option<(usize, u64)> {
        self.order.pop().map(|Reverse((_, slot))| (slot, self.streams[slot].0))
    }

    /// Returns the events of a popped stream that precede those of all other streams, and an
    /// estimate of their stored size. The stream returns to the merge if it has more.
    pub(super) fn take(
        &mut self,
        slot: usize,
        table: &dyn PositionedTable,
        filter: Option<&AttributeFilter>,
        ids_in_scope: &dyn Fn() -> Result<Range<u64>, Error>,
    ) -> Result<(Range<u64>, usize), Error> {
        let remaining = self.streams[slot].1.take();
        let is_new = remaining.is_none();
        let ids = remaining.map_or_else(ids_in_scope, Ok)?;
        if ids.is_empty() {
            return Ok((0..0, 0));
        }
        // A new stream has only a bound, so it usually just takes its place in the order.
        let (taken, rest) = if is_new { (0..0, ids) } else { self.split(slot, table, ids)? };
        let rest = self.skip_unmatched(table, filter, rest)?;
        if !rest.is_empty() {
            let next = table.block_of(self.first_of(&rest))?;
            self.order.push(Reverse((self.key(next.index), slot)));
            self.streams[slot].1 = Some(rest);
        }
        if taken.is_empty() {
            return Ok((0..0, 0));
        }
        let first = table.block_of(self.first_of(&taken))?;
        let blocks = (taken.end - taken.start).div_ceil(u64::from(first.count).max(1));
        Ok((taken, first.len().saturating_mul(blocks as usize)))
    }

    /// The events that precede the bound of the next stream, and the others.
    fn split(
        &self,
        slot: usize,
        table: &dyn PositionedTable,
        ids: Range<u64>,
    ) -> Result<(Range<u64>, Range<u64>), Error> {
        let Some(&Reverse((key, other))) = self.order.peek() else { return Ok((ids, 0..0)) };
        let is_tie_below = (slot < other) != self.backwards;
        let at =
            table.count_at(self.key(key) - u64::from(!is_tie_below))?.clamp(ids.start, ids.end);
        let (below, above) = (ids.start..at, at..ids.end);
        Ok(if self.backwards { (above, below) } else { (below, above) })
    }

    /// Drops the first events, as far as they have expired or one step of the index rules them out.
    fn skip_unmatched(
        &self,
        table: &dyn PositionedTable,
        filter: Option<&AttributeFilter>,
        ids: Range<u64>,
    ) -> Result<Range<u64>, Error> {
        let first = table.take_retained(&mut ids.clone(), self.backwards);
        let ids = if self.backwards { ids.start..first.end } else { first.start..ids.end };
        let Some(filter) = filter else { return Ok(ids) };
        let Some(found) = table.candidates(filter, ids.clone(), self.backwards)? else {
            return Ok(ids);
        };
        Ok(match found.blocks.first() {
            None => found.rest,
            Some(block) if self.backwards => ids.start..block.end_offset().min(ids.end),
            Some(block) => block.first_offset.max(ids.start)..ids.end,
        })
    }
}

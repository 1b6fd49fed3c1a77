//! Merges the streams of `_events` by position, so that a statement with a LIMIT reads only the
//! blocks that it returns.
//!
//! A stream starts with a bound that is known in memory. Its index is consulted only once that
//! bound comes first. The streams that are not listed yet share one such bound, so they too are
//! listed only once it comes first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::Error;

use super::directed::Directed;
use crate::execution::PositionedTable;

/// The order of streams within one position.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum TieOrder {
    Creation,
    Name,
}

/// A stream that a scan has to open.
pub(super) struct ListedStream {
    pub(super) stream_id: u64,
    /// It is empty unless ties are ordered by name.
    pub(super) name: String,
    /// A range that contains the positions of its wanted events, and is not empty.
    pub(super) positions: Range<u64>,
}

/// A stream in the merge. Its first two fields decide its place.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitingStream {
    /// A lower bound on the [key](PositionMerge::key) of its next event.
    key: u64,
    tie: Directed<(String, u64)>,
    pub(super) stream_id: u64,
    /// The start and the end of its remaining events, once it has been opened.
    ids: Option<(u64, u64)>,
}

pub(super) struct PositionMerge {
    backwards: bool,
    waiting: BinaryHeap<Reverse<WaitingStream>>,
    /// A lower bound on the keys of the streams that are not listed yet, if there are any.
    unlisted: Option<u64>,
    name_bytes: usize,
}

impl PositionMerge {
    /// A merge of which no stream is listed yet.
    pub(super) fn new(backwards: bool) -> PositionMerge {
        PositionMerge { backwards, waiting: BinaryHeap::new(), unlisted: Some(0), name_bytes: 0 }
    }

    /// Adds streams. All others can have events only at the `unlisted` positions.
    pub(super) fn add(&mut self, streams: Vec<ListedStream>, unlisted: &Range<u64>) {
        for ListedStream { stream_id, name, positions } in streams {
            self.name_bytes += name.len();
            let key = self.key(self.first_of(&positions));
            let tie = Directed::new((name, stream_id), self.backwards);
            self.waiting.push(Reverse(WaitingStream { key, tie, stream_id, ids: None }));
        }
        self.unlisted = (!unlisted.is_empty()).then(|| self.key(self.first_of(unlisted)));
    }

    /// The most memory that its streams hold.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(self.waiting.as_slice()) + self.name_bytes
    }

    /// Converts between positions and keys, which ascend in either direction.
    fn key(&self, position: u64) -> u64 {
        if self.backwards { !position } else { position }
    }

    fn first_of(&self, range: &Range<u64>) -> u64 {
        if self.backwards { range.end - 1 } else { range.start }
    }

    /// Removes the stream that may have the next event. `None` if no stream remains, or if that may
    /// be one which is not listed yet.
    pub(super) fn pop(&mut self) -> Option<WaitingStream> {
        let Reverse(next) = self.waiting.peek()?;
        if self.unlisted.is_some_and(|key| key <= next.key) {
            return None;
        }
        self.waiting.pop().map(|Reverse(stream)| stream)
    }

    /// Returns the events of a popped stream that precede those of all other streams, and an
    /// estimate of their stored size. The stream returns to the merge if it has more.
    pub(super) fn take(
        &mut self,
        stream: WaitingStream,
        table: &dyn PositionedTable,
        filter: Option<&AttributeFilter>,
        ids_in_scope: &dyn Fn() -> Result<Range<u64>, Error>,
    ) -> Result<(Range<u64>, usize), Error> {
        let Some((start, end)) = stream.ids else {
            // A new stream has only a bound, so it just takes its place in the order.
            self.put_back(stream, table, filter, ids_in_scope()?)?;
            return Ok((0..0, 0));
        };
        let first = table.block_of(self.first_of(&(start..end)))?;
        // With many streams, most have one block left, which needs no search for where to stop.
        let (taken, rest) = if first.first_offset <= start && end <= first.end_offset() {
            (start..end, 0..0)
        } else {
            self.split(&stream, table, start..end)?
        };
        debug_assert!(!taken.is_empty(), "the stream's key is that of its first block");
        self.put_back(stream, table, filter, rest)?;
        let blocks = (taken.end - taken.start).div_ceil(u64::from(first.count).max(1));
        Ok((taken, first.len().saturating_mul(blocks as usize)))
    }

    /// Places a stream by the first of these events that can match, if there is one.
    fn put_back(
        &mut self,
        mut stream: WaitingStream,
        table: &dyn PositionedTable,
        filter: Option<&AttributeFilter>,
        ids: Range<u64>,
    ) -> Result<(), Error> {
        if ids.is_empty() {
            return Ok(());
        }
        let ids = self.skip_unmatched(table, filter, ids)?;
        if !ids.is_empty() {
            stream.key = self.key(table.block_of(self.first_of(&ids))?.index);
            stream.ids = Some((ids.start, ids.end));
            self.waiting.push(Reverse(stream));
        }
        Ok(())
    }

    /// The events that precede the bounds of all other streams, and the others.
    fn split(
        &self,
        stream: &WaitingStream,
        table: &dyn PositionedTable,
        ids: Range<u64>,
    ) -> Result<(Range<u64>, Range<u64>), Error> {
        let of_listed = self.waiting.peek().map(|Reverse(next)| (next.key, stream.tie < next.tie));
        let of_unlisted = self.unlisted.map(|key| (key, false));
        let Some((key, wins_tie)) = of_listed.into_iter().chain(of_unlisted).min() else {
            return Ok((ids, 0..0));
        };
        let is_tie_below = wins_tie != self.backwards;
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

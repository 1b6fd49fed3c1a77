//! The ids that conditions on attributes leave: those of the blocks that the index names.
//!
//! SQLite checks these conditions for every row, so a scan may return too many rows but never too
//! few. The index takes all values for equal that a collation or an affinity can make so.

use std::iter::Peekable;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_log::partial_reads::PartialReads;
use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::{Error, ErrorCode};

use super::block_reader::{BlockReader, READ_COST};
use super::wanted::EventMatcher;

/// With a smaller gap between two candidates, reading its blocks is cheaper than another read.
const MAX_GAP_BYTES: u64 = 2 << 10;
/// A field's candidates with at most so many events between them are read together.
const MAX_GAP_EVENTS: u64 = 16;
/// How long a short run may search for its next rows.
const SHORT_SEARCH: Duration = Duration::from_millis(1);

/// A search that is under way.
pub(super) struct AttributeScan {
    matcher: Arc<EventMatcher>,
    /// The filter for the stream's index on a field, and the least that a step should cover.
    field: Option<(Arc<AttributeFilter>, u64)>,
    /// How many events to scan before the next step, because the last one found too many.
    unsearched_events: u64,
    backwards: bool,
    /// The ids that the index was asked about last, and the blocks that are left of its answer.
    asked: Range<u64>,
    blocks: Peekable<std::vec::IntoIter<BlockLocation>>,
    rest: Range<u64>,
    /// Events of candidate blocks, some of which may have expired.
    candidates: Range<u64>,
    /// The rows that precede them, whose subjects have not been compared yet.
    rows: Range<u64>,
}

impl AttributeScan {
    pub(super) fn new(
        matcher: Arc<EventMatcher>,
        stream: &str,
        ids: Range<u64>,
        backwards: bool,
    ) -> AttributeScan {
        let blocks = Vec::new().into_iter().peekable();
        // A long list costs more to look up in each of many short streams than they cost to read.
        let is_short = matcher.values > 16 * (ids.end - ids.start);
        let field = matcher.field.as_ref();
        let field = field.and_then(|it| Some((it.filter_for(stream)?.clone(), it.step_events)));
        let is_short = match &field {
            Some((_, step_events)) => *step_events > ids.end - ids.start,
            None => is_short || matcher.filter.allows_all(),
        };
        let (rest, candidates) = if is_short { (0..0, ids) } else { (ids, 0..0) };
        AttributeScan {
            matcher,
            field,
            unsearched_events: 0,
            backwards,
            asked: 0..0,
            blocks,
            rest,
            candidates,
            rows: 0..0,
        }
    }

    /// The next consecutive events in the direction of the scan; `None` at its end.
    pub(super) fn next_run(
        &mut self,
        reader: &mut BlockReader,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Option<Range<u64>>, Error> {
        let short_until = reader.state().is_short().then(|| Instant::now() + SHORT_SEARCH);
        loop {
            if self.rows.is_empty() && !self.candidates.is_empty() {
                self.rows = reader.table().take_retained(&mut self.candidates, self.backwards);
            }
            if !self.rows.is_empty() {
                let run = match &self.matcher.subjects {
                    Some(wanted) => reader.take_matches(&mut self.rows, wanted)?,
                    None => std::mem::take(&mut self.rows),
                };
                if !run.is_empty() {
                    return Ok(Some(run));
                }
            } else if let Some(first) = self.blocks.next() {
                self.take_blocks(first, reader)?;
                continue;
            } else if self.rest.is_empty() {
                return Ok(None);
            } else if self.unsearched_events > 0 {
                let Range { start, end } = self.rest;
                let count = std::mem::take(&mut self.unsearched_events).min(end - start);
                (self.candidates, self.rest) = match self.backwards {
                    false => (start..start + count, start + count..end),
                    true => (end - count..end, start..end - count),
                };
                reader.expect_events(count);
            } else {
                self.ask_index(reader)?;
            }
            // SQLite counts no steps meanwhile, so it would never check.
            check(may_continue() && short_until.is_none_or(|until| Instant::now() <= until))?;
        }
    }

    fn ask_index(&mut self, reader: &mut BlockReader) -> Result<(), Error> {
        self.asked = std::mem::take(&mut self.rest);
        reader.effort.cost += READ_COST;
        let filter = self.field.as_ref().map_or(&self.matcher.filter, |(filter, _)| filter);
        match reader.table().candidates(filter, self.asked.clone(), self.backwards)? {
            Some(found) => {
                let covered =
                    (self.asked.end - self.asked.start) - (found.rest.end - found.rest.start);
                let least = self.field.as_ref().map_or(0, |(_, step_events)| *step_events);
                self.unsearched_events = least.saturating_sub(covered);
                (self.blocks, self.rest) = (found.blocks.into_iter().peekable(), found.rest);
            }
            None => self.candidates = self.asked.clone(),
        }
        Ok(())
    }

    /// Continues with a block and, unless it is read in part, the candidates close to it.
    fn take_blocks(&mut self, first: BlockLocation, reader: &mut BlockReader) -> Result<(), Error> {
        if self.field.is_some() {
            self.take_events(first.first_offset..first.end_offset(), reader);
            return Ok(());
        }
        let (mut low, mut high) = (first, first);
        if self.matcher.subjects.is_some() && PartialReads::suits(&first) {
            reader.open_in_part(&first)?;
        } else if self.backwards {
            while let Some(block) = self.blocks.next_if(|block| are_close(block, &low)) {
                low = block;
            }
        } else {
            while let Some(block) = self.blocks.next_if(|block| are_close(&high, block)) {
                high = block;
            }
        }
        self.candidates =
            low.first_offset.max(self.asked.start)..high.end_offset().min(self.asked.end);
        reader.expect_bytes((high.start - low.start) as usize + high.len());
        Ok(())
    }

    /// Continues with a field's candidates, and those close to them.
    fn take_events(&mut self, mut ids: Range<u64>, reader: &mut BlockReader) {
        while let Some(next) = self.blocks.next_if(|next| {
            next.first_offset <= ids.end + MAX_GAP_EVENTS
                && ids.start <= next.end_offset() + MAX_GAP_EVENTS
        }) {
            ids = ids.start.min(next.first_offset)..ids.end.max(next.end_offset());
        }
        self.candidates = ids.start.max(self.asked.start)..ids.end.min(self.asked.end);
        reader.expect_events(ids.end - ids.start);
    }
}

/// Stops a query that may not continue. A timeout that was noted before takes precedence.
#[inline]
pub fn check(may_continue: bool) -> Result<(), Error> {
    match may_continue {
        true => Ok(()),
        false => Err(Error::new(ErrorCode::Cancelled, "the query was cancelled")),
    }
}

fn are_close(low: &BlockLocation, high: &BlockLocation) -> bool {
    let gap = u64::from(high.start).checked_sub(u64::from(low.start) + low.len() as u64);
    low.segment == high.segment && gap.is_some_and(|gap| gap <= MAX_GAP_BYTES)
}

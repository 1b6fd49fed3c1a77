//! The ids that conditions on `type` and `subject` leave: those of the blocks that the index names.
//!
//! SQLite checks these conditions for every row, so a scan may return too many rows but never too
//! few. The index takes all values for equal that a collation or an affinity can make so.

use std::iter::Peekable;
use std::ops::Range;
use std::time::{Duration, Instant};

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::{Error, ErrorCode};

use crate::sql::EventTable;
use crate::sql::running::QueryState;
use crate::sql::tokens::{TokenKind, tokens};

/// With a smaller gap between two candidates, reading its blocks is cheaper than another read.
const MAX_GAP_BYTES: u64 = 2 << 10;
/// How long a short run may search for its next rows.
const SHORT_SEARCH: Duration = Duration::from_millis(1);

/// Consecutive events to scan.
pub(super) struct IdRun {
    pub(super) ids: Range<u64>,
    /// About the length of their blocks.
    pub(super) bytes: usize,
}

/// A search that is under way.
pub(super) struct AttributeScan {
    filter: AttributeFilter,
    backwards: bool,
    /// The ids that the index was asked about last, and the blocks that are left of its answer.
    asked: Range<u64>,
    blocks: Peekable<std::vec::IntoIter<BlockLocation>>,
    rest: Range<u64>,
}

impl AttributeScan {
    pub(super) fn new(filter: AttributeFilter, ids: Range<u64>, backwards: bool) -> AttributeScan {
        let blocks = Vec::new().into_iter().peekable();
        AttributeScan { filter, backwards, asked: 0..0, blocks, rest: ids }
    }

    /// The next events in the direction of the scan; `None` at its end.
    pub(super) fn next_run(
        &mut self,
        table: &dyn EventTable,
        state: &QueryState,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Option<IdRun>, Error> {
        let short_until = state.is_short().then(|| Instant::now() + SHORT_SEARCH);
        loop {
            if let Some(first) = self.blocks.next() {
                return Ok(Some(self.run_from(first)));
            }
            if self.rest.is_empty() {
                return Ok(None);
            }
            // SQLite counts no steps meanwhile, so it would never check.
            if !may_continue() || short_until.is_some_and(|until| Instant::now() > until) {
                return Err(Error::new(ErrorCode::Cancelled, "the query was cancelled"));
            }
            self.asked = std::mem::take(&mut self.rest);
            match table.candidates(&self.filter, self.asked.clone(), self.backwards)? {
                Some(found) => {
                    (self.blocks, self.rest) = (found.blocks.into_iter().peekable(), found.rest)
                }
                None => return Ok(Some(IdRun { ids: self.asked.clone(), bytes: usize::MAX })),
            }
        }
    }

    /// The events of a block and of the candidates close behind it.
    fn run_from(&mut self, first: BlockLocation) -> IdRun {
        let (mut low, mut high) = (first, first);
        if self.backwards {
            while let Some(block) = self.blocks.next_if(|block| are_close(block, &low)) {
                low = block;
            }
        } else {
            while let Some(block) = self.blocks.next_if(|block| are_close(&high, block)) {
                high = block;
            }
        }
        let ids = low.first_offset.max(self.asked.start)..high.end_offset().min(self.asked.end);
        IdRun { ids, bytes: (high.start - low.start) as usize + high.len() }
    }
}

fn are_close(low: &BlockLocation, high: &BlockLocation) -> bool {
    let gap = u64::from(high.start).checked_sub(u64::from(low.start) + low.len() as u64);
    low.segment == high.segment && gap.is_some_and(|gap| gap <= MAX_GAP_BYTES)
}

/// Whether a statement may have `(a, b) IN …`. SQLite offers a table the parts of that like plain
/// conditions, but then checks them without the collation and affinity of their right side.
pub(crate) fn has_row_in_list(sql: &str) -> bool {
    // For each open bracket, whether it has had a comma.
    let (mut open, mut follows_row) = (Vec::new(), false);
    for token in tokens(sql, 0) {
        if follows_row && token.is_word(sql, "IN") {
            return true;
        }
        let symbol = if token.kind == TokenKind::Symbol { token.text(sql) } else { "" };
        match (symbol, open.last_mut()) {
            ("(", _) => open.push(false),
            (",", Some(has_comma)) => *has_comma = true,
            _ => {}
        }
        // Further brackets around a row leave it one.
        follows_row = symbol == ")" && (open.pop() == Some(true) || follows_row);
    }
    false
}

//! Compresses cold segments, the oldest first, as copies without removals. It stores no progress:
//! the files' headers say what remains.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};

use super::segment_copy::SegmentCopy;
use crate::index::segment_index::SegmentIndex;
use crate::maintenance::job::JobStep;

/// How many headers one step reads in search of an uncompressed segment.
const HEADERS_PER_STEP: usize = 32;
/// The pause while compaction runs.
pub(super) const YIELD_PAUSE: Duration = Duration::from_millis(100);
/// How often the clock is compared with the oldest uncompressed segment.
const CLOCK_PAUSE: Duration = Duration::from_secs(10);

/// Where compression stands.
#[derive(Debug, Default)]
pub(super) struct Compression {
    /// The segments up to this one are compressed or damaged.
    done: u64,
    /// The copy of the next segment.
    pub copy: Option<SegmentCopy>,
    /// The length of the cold segments after `done`, when the copy began.
    pending_bytes: u64,
    /// The last failure, until a segment is compressed.
    obstacle: Option<Error>,
}

impl Compression {
    /// Takes a step. If it must yield, it discards its copy and starts none.
    pub(super) fn step(
        &mut self,
        index: &Arc<SegmentIndex>,
        must_yield: bool,
        bytes_per_second: u64,
    ) -> Result<JobStep, Error> {
        self.copy.take_if(|_| must_yield);
        let was_idle = self.pending_bytes == 0;
        let pause = self.copy.is_none().then(|| self.find_uncompressed(index, must_yield));
        let step = match pause.flatten() {
            Some(pause) => pause,
            // A failing step cannot report how much is waiting.
            None if was_idle => JobStep::again_after(Duration::ZERO),
            None => JobStep::processed(self.advance(index)?, bytes_per_second),
        };
        self.obstacle.take_if(|_| self.pending_bytes == 0);
        let copied = self.copy.as_ref().map_or(0, |copy| copy.position);
        let step = step.with_pending(self.pending_bytes.saturating_sub(copied));
        Ok(step.with_obstacle(self.obstacle.clone()))
    }

    /// Copies a part of the next segment, and returns its length.
    fn advance(&mut self, index: &Arc<SegmentIndex>) -> Result<u64, Error> {
        let bytes = match SegmentCopy::repack(index, self.done + 1, &mut self.copy) {
            Ok(bytes) => bytes,
            // The damage is reported, and a repair makes the search start again.
            Err(error) if error.code == ErrorCode::Corruption => 0,
            Err(error) => return Err(self.obstacle.insert(error).clone()),
        };
        if self.copy.is_none() {
            (self.done, self.obstacle) = (self.done + 1, None);
        }
        Ok(bytes)
    }

    /// Moves on to a segment that can be compressed now, or returns the pause before the next try.
    fn find_uncompressed(&mut self, index: &SegmentIndex, must_yield: bool) -> Option<JobStep> {
        let (last, mut is_found) = (index.last_cold().min(index.indexed()), false);
        for segment in (self.done + 1..=last).take(HEADERS_PER_STEP) {
            // The copy reports a header that cannot be read.
            let header = index.files.packing().packed_header(segment).ok().flatten();
            is_found = !header.is_some_and(|header| header.is_compressed);
            if is_found {
                break;
            }
            self.done = segment;
        }
        let summaries = (self.done + 1..=last).filter_map(|segment| index.summary(segment));
        self.pending_bytes = summaries.map(|summary| summary.end).sum();
        match is_found {
            true => must_yield.then(|| JobStep::again_after(YIELD_PAUSE)),
            false if self.done < last => Some(JobStep::again_after(Duration::ZERO)),
            false if self.done < index.indexed() => Some(JobStep::again_after(CLOCK_PAUSE)),
            false => Some(JobStep::IDLE),
        }
    }
}

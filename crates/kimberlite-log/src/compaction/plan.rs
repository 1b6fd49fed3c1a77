//! Decides which segments a pass reads, and what it removes from them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use kimberlite_wire::Error;

use super::progress::Progress;
use super::removals::{Removal, Removals, StreamRemovals};
use super::void_entries;
use crate::index::segment_index::SegmentIndex;

/// A segment that was completed early is packed if more preallocated space than this, and than a
/// quarter of its content, is unused.
const MAX_UNUSED_BYTES: u64 = 64 << 10;

/// What to do with a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SegmentTask {
    /// Read it, and rewrite it only if it has something to remove.
    Inspect,
    Rewrite,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub position: u64,
    /// Whether it includes the removals of earlier passes, which stale segments need.
    pub is_cumulative: bool,
    pub segments: BTreeMap<u64, SegmentTask>,
    streams: HashMap<u64, StreamRemovals>,
}

impl Plan {
    /// All removed events must be in complete segments. `stale` segments are compacted from the
    /// start.
    pub(super) fn new(
        index: &SegmentIndex,
        source: &dyn Removals,
        progress: &Progress,
        position: u64,
        stale: &BTreeSet<u64>,
    ) -> Result<Plan, Error> {
        let after = if stale.is_empty() { progress.through } else { 0 };
        let mut removals = Vec::new();
        source.visit(after, &mut |removal| removals.push(removal))?;
        removals.retain(|removal| removal.position <= position && !removal.offsets.is_empty());
        removals.sort_by_key(|removal| (removal.stream_id, removal.offsets.start));

        let mut plan = Plan { position, is_cumulative: after == 0, ..Plan::default() };
        let is_done = |segment, at| progress.segments.get(&segment).is_some_and(|done| *done >= at);
        let mut is_located = true;
        let mut page = None;
        for removal in removals {
            if is_located && removal.position > progress.through {
                let found =
                    index.segments_with(removal.stream_id, removal.offsets.clone(), &mut page);
                is_located = found.is_some();
                let due = found.into_iter().flatten().filter(|n| !is_done(*n, removal.position));
                plan.segments.extend(due.map(|segment| (segment, SegmentTask::Rewrite)));
            }
            plan.add(removal);
        }
        let first_new = index.segment_to_search(progress.through.saturating_add(1));
        for segment in 1..=index.segment_to_search(position) {
            let is_new = segment >= first_new && !is_done(segment, 0);
            if stale.contains(&segment) || (is_new && wastes_space(index, segment)) {
                plan.segments.insert(segment, SegmentTask::Rewrite);
            } else if (is_new && void_entries::are_possible(index, segment))
                || !(is_located || is_done(segment, position))
            {
                plan.segments.entry(segment).or_insert(SegmentTask::Inspect);
            }
        }
        Ok(plan)
    }

    /// A stream's removals must be added in the order of their first offsets.
    fn add(&mut self, Removal { stream_id, offsets, is_expiry, keeps_hashes, .. }: Removal) {
        let stream = self.streams.entry(stream_id).or_default();
        match stream.erased.last_mut() {
            _ if is_expiry && !keeps_hashes => {
                stream.expired_below = stream.expired_below.max(offsets.end)
            }
            Some(last) if offsets.start <= last.end => last.end = last.end.max(offsets.end),
            _ => stream.erased.push(offsets),
        }
    }

    pub(super) fn find(&self, stream_id: u64, offsets: Range<u64>) -> StreamRemovals {
        self.streams.get(&stream_id).map(|stream| stream.within(offsets)).unwrap_or_default()
    }
}

fn wastes_space(index: &SegmentIndex, segment: u64) -> bool {
    let len = index.files.segment(segment).and_then(|file| file.len()).unwrap_or(0);
    let end = index.summary(segment).map_or(len, |summary| summary.end);
    len.saturating_sub(end) > MAX_UNUSED_BYTES.max(end / 4)
}

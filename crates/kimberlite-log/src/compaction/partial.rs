//! Finds the tenants that a pass's skipped segments concern.

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_wire::Error;

use super::progress::{PartialPass, Progress, StuckRemoval};
use super::removals::{Removal, Removals};
use super::void_entries;
use crate::index::segment_index::SegmentIndex;

/// Describes a pass up to `position` that has compacted everything except the `skipped` segments.
/// `None` if they may contain the removed events of any tenant.
pub(super) fn describe(
    index: &SegmentIndex,
    source: &dyn Removals,
    progress: &Progress,
    position: u64,
    skipped: &BTreeSet<u64>,
) -> Result<Option<PartialPass>, Error> {
    let stale = progress.stale(index);
    if !stale.is_subset(skipped) {
        return Ok(None);
    }
    let first_new = index.segment_to_search(progress.through.saturating_add(1));
    // By skipped segment: the position up to which it has no removed events.
    let mut clean_through = BTreeMap::new();
    for &segment in skipped {
        let rewritten_at = progress.segments.get(&segment).copied();
        let is_stale = stale.contains(&segment);
        let is_unexamined = is_stale || (segment >= first_new && rewritten_at.is_none());
        // A void entry can hold a copy of an event that was erased in any other segment.
        if is_unexamined && void_entries::may_have_events(index, segment) {
            return Ok(None);
        }
        let through = if is_stale { 0 } else { progress.through.max(rewritten_at.unwrap_or(0)) };
        clean_through.insert(segment, through);
    }
    let mut stuck = BTreeMap::<u64, StuckRemoval>::new();
    let mut removals = Vec::new();
    let after = clean_through.values().copied().min().unwrap_or(position);
    source.visit(after, &mut |removal| removals.push(removal))?;
    removals.retain(|removal| removal.position <= position);
    removals.sort_by_key(|removal| removal.position);
    for removal in removals {
        if !stuck.contains_key(&removal.tenant_id)
            && let Some(segment) = segment_with_events(index, &clean_through, &removal)
        {
            stuck.insert(removal.tenant_id, StuckRemoval { position: removal.position, segment });
        }
    }
    Ok(Some(PartialPass { position, stale, stuck }))
}

/// The first skipped segment that may still contain events of the removal.
fn segment_with_events(
    index: &SegmentIndex,
    clean_through: &BTreeMap<u64, u64>,
    removal: &Removal,
) -> Option<u64> {
    // If a footer is lost, the events may be in any segment.
    let located = index.segments_with(removal.stream_id, removal.offsets.clone(), &mut None);
    let pending = clean_through.iter().filter(|(_, through)| **through < removal.position);
    let mut segments = pending.map(|(segment, _)| *segment);
    segments.find(|segment| located.as_ref().is_none_or(|located| located.contains(segment)))
}

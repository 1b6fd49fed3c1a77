//! Finds the values that a removed event may have replaced, for an index that becomes unique.
//!
//! Only a removal under the index notes which values it would revive. Other removals leave just
//! their marks, which show that a subject has lost a later event, but not whether that event
//! had the field.

use std::sync::Arc;

use kimberlite_wire::Error;

use crate::read::ReadPath;
use crate::state::Stream;

pub(super) struct RemovalDoubts {
    stream: Arc<Stream>,
    /// The last event that an erasure by offset may have taken; 0 for none. Every other erasure
    /// takes a subject's oldest events first.
    last_erased: u64,
    /// Whether an erasure has marked nothing, because it could not see the subjects.
    has_unmarked_erasure: bool,
    /// The events before this offset precede ranges that may have expired without marks.
    unmarked_expiry_end: u64,
}

impl RemovalDoubts {
    pub(super) fn of(reads: &ReadPath, stream: &Arc<Stream>) -> Result<RemovalDoubts, Error> {
        let mut doubts = RemovalDoubts {
            stream: stream.clone(),
            last_erased: 0,
            has_unmarked_erasure: false,
            unmarked_expiry_end: 0,
        };
        let Some(removed) = stream.removed() else { return Ok(doubts) };
        let erased = removed.erased.last_within(0..u64::MAX);
        let expired = removed.expired_ranges.last_within(0..u64::MAX);
        let unmarked_at = removed.gaps.interruptions.unmarked_at;
        // An erasure that has merely raced appends has searched the events before its own.
        doubts.has_unmarked_erasure = removed.gaps.may_lack_mark(0, 0);
        drop(removed);
        if let Some(erased) = erased {
            doubts.last_erased = erased.end.min(selected_end(reads, stream)).saturating_sub(1);
        }
        if let Some(expired) = expired.filter(|_| unmarked_at > 0) {
            let end = stream.end_at(reads.loader.index(), unmarked_at)?;
            doubts.unmarked_expiry_end = end.min(expired.start);
        }
        Ok(doubts)
    }

    /// Whether a mark says that the subject of this event may have lost a later one.
    pub(super) fn is_marked(&self, offset: u64) -> bool {
        self.stream.removed().is_some_and(|removed| {
            (offset < self.last_erased && removed.gaps.marks.contains(offset))
                || removed.gaps.interruptions.contains(offset)
        })
    }

    /// Whether a removal that has set no marks may have taken a later event of the same subject.
    pub(super) fn may_lack_mark(&self, offset: u64) -> bool {
        if offset < self.unmarked_expiry_end {
            return true;
        }
        self.has_unmarked_erasure
            && offset < self.last_erased
            && self.stream.removed().is_some_and(|removed| removed.gaps.may_lack_mark(offset, 0))
    }
}

/// The offset after the last one that an erasure has selected by offset in a stream.
fn selected_end(reads: &ReadPath, stream: &Stream) -> u64 {
    let tenant_id = stream.identity.tenant_id;
    let hashes = reads.applied.catalogue().removals.requests().hashes(tenant_id);
    let mut end = 0;
    for hash in hashes {
        let request = reads.applied.catalogue().removals.requests().get(tenant_id, &hash);
        let Some(request) = request else { continue };
        for filing in request.filings.iter().filter(|filing| !filing.is_of_kept) {
            let selection = &filing.selection;
            if selection.is_by_offset()
                && [0, stream.identity.stream_id].contains(&selection.stream_id)
            {
                // A filing that a restore has lost no longer says what it selected.
                let last = selection.offsets.last_within(0..u64::MAX);
                end = end.max(last.map_or(u64::MAX, |last| last.end));
            }
        }
    }
    end
}

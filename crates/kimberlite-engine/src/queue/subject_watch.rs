//! What an expiry has found about its survivors, and what was appended since its search.

use std::collections::HashSet;
use std::sync::Arc;

use kimberlite_wire::Attribute;

use crate::state::{AppliedState, ExpiryNote, FirstOffsets, SortedOffsets, Stream, ValueHash};
use crate::sync::lock;

/// Notes the first event of each subject that is appended to a stream, until it is dropped.
#[derive(Debug)]
pub(crate) struct SubjectWatch {
    pub(crate) applied: Arc<AppliedState>,
    stream_id: u64,
    /// The first offset that it sees.
    pub(crate) start: u64,
    pub(crate) first_offsets: FirstOffsets,
}

impl SubjectWatch {
    pub(crate) fn start(applied: &Arc<AppliedState>, stream: &Stream) -> SubjectWatch {
        let stream_id = stream.identity.stream_id;
        let mut tails = lock(&applied.tails);
        let start = stream.head().0;
        let first_offsets = tails.watch((stream_id, Attribute::Subject), start);
        SubjectWatch { applied: applied.clone(), stream_id, start, first_offsets }
    }
}

impl Drop for SubjectWatch {
    fn drop(&mut self) {
        let key = (self.stream_id, Attribute::Subject);
        lock(&self.applied.tails).unwatch(key, &self.first_offsets);
    }
}

/// The survivors of one expiry record, which the committer completes.
#[derive(Debug)]
pub(crate) struct ExpirySurvivors {
    /// Has the survivors before the start of `watch`.
    pub(crate) note: ExpiryNote,
    /// For each subject that has one, the newest survivor before its last expiring event.
    pub(crate) interruptions: SortedOffsets,
    /// The subjects that lose events, and have no such survivor.
    pub(crate) emptied: HashSet<ValueHash>,
    pub(crate) watch: SubjectWatch,
}

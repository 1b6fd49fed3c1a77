//! Counts the events without a subject from the runs alone.

use kimberlite_wire::Error;

use super::runs::search::offsets_in;
use super::segment_index::SegmentIndex;
use crate::format::run_key::{NO_SUBJECT, RunKey, SPELLINGS_ID};
use crate::offset_set::OffsetSet;

impl SegmentIndex {
    /// See [`crate::LogIndex::count_without_subject`].
    pub(super) fn count_without_subject(
        &self,
        stream_id: u64,
        offsets: &OffsetSet,
    ) -> Result<(u64, OffsetSet), Error> {
        let key = RunKey { major: NO_SUBJECT, minor: stream_id };
        self.with_rebuilds(|| {
            let mut count = 0;
            let mut unlisted = offsets.clone();
            for reader in self.roots().iter().filter_map(|part| part.reader(self)) {
                if !reader.has_field(SPELLINGS_ID)? {
                    continue;
                }
                let Some(listed) = reader.offsets_of(stream_id)? else { continue };
                reader.visit(key, (&listed, false), &mut |posting| {
                    let wanted = offsets.within(offsets_in(&posting));
                    count += wanted.map(|range| range.end - range.start).sum::<u64>();
                    true
                })?;
                unlisted.remove(listed);
            }
            Ok((count, unlisted))
        })
    }
}

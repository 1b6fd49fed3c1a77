//! Finds the segments whose runs lack the keys of a declared field or of spellings, or copies of
//! events.

use std::collections::BTreeSet;

use super::reader::RunReader;
use crate::format::run_key::{COPIES_ID, RunKey, SPELLINGS_ID};
use crate::index::rebuild::IndexResult;
use crate::index::run_set::{Run, RunSet};
use crate::index::segment_index::SegmentIndex;

/// The fields that every run should have.
pub(super) struct DeclaredFields<'a> {
    index: &'a SegmentIndex,
    pub(super) ids: Vec<u64>,
    /// The last segment whose streams the database knows.
    last_segment: u64,
}

impl<'a> DeclaredFields<'a> {
    /// `None` if the log has no open database.
    pub(super) fn of(index: &'a SegmentIndex) -> Option<DeclaredFields<'a>> {
        let (position, fields) = index.field_source.get()?.fields()?;
        let copies = index.has_copies().then_some(COPIES_ID);
        let ids =
            fields.iter().map(|field| field.id()).chain(copies).chain([SPELLINGS_ID]).collect();
        Some(DeclaredFields { index, ids, last_segment: index.segment_to_search(position + 1) - 1 })
    }

    /// Whether the database has seen the declarations that a run can know of.
    pub(super) fn is_current(&self) -> bool {
        self.last_segment >= self.index.indexed()
    }

    /// Whether a run has the keys of a field that was dropped.
    pub(super) fn has_dropped(&self, run: &Run) -> IndexResult<bool> {
        let fields = RunReader { index: self.index, run }.fields()?;
        Ok(self.is_current() && fields.iter().any(|(id, _)| !self.ids.contains(id)))
    }

    /// The newest segment of a run that lacks a field, also in its patch.
    pub(super) fn next_lacking(
        &self,
        set: &RunSet,
        run: &Run,
        is_skipped: &dyn Fn(u64) -> bool,
    ) -> IndexResult<Option<u64>> {
        let mut lacking = self.lacking_in(run)?;
        for patch in set.patches_of(run.id) {
            lacking.remove(&patch.id.first);
            lacking.append(&mut self.lacking_in(patch)?);
        }
        Ok(lacking.range(..=self.last_segment).rev().copied().find(|segment| !is_skipped(*segment)))
    }

    fn lacking_in(&self, run: &Run) -> IndexResult<BTreeSet<u64>> {
        let (reader, mut lacking) = (RunReader { index: self.index, run }, BTreeSet::new());
        for id in &self.ids {
            if reader.has_field(*id)? {
                continue;
            }
            let (key, mut segments) =
                (RunKey::of_coverage(*id), BTreeSet::from_iter(run.id.segments()));
            reader.visit_keys(key..=key, false, &mut |covered| {
                covered.for_each(|posting| _ = segments.remove(&posting.first_offset));
            })?;
            lacking.append(&mut segments);
        }
        Ok(lacking)
    }
}

impl SegmentIndex {
    /// See [`crate::LogIndex::has_field`].
    pub(crate) fn has_field(&self, id: u64) -> bool {
        let has_it = self.with_rebuilds(|| {
            self.roots().iter().try_fold(true, |has_it, part| match part.reader(self) {
                Some(reader) if has_it => reader.has_field(id),
                _ => Ok(false),
            })
        });
        if has_it != Ok(true) && !self.has_run_work() {
            self.wake_for_runs();
        }
        has_it == Ok(true)
    }
}
